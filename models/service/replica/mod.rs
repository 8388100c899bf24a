//! The replica model: whole servers with scripted clients.
//!
//! Each server is the production [`service::Replica`], which is the service on top of Zab with its
//! own election. The model drives it through [`service::Input::run`], as the server's event loop
//! does. The clients and their sequential specification are those of the service model.
//!
//! | module | contents |
//! | --- | --- |
//! | [`scenario`], [`catalogue`] | the configurations, their networks and their budgets |
//! | `state`, `actions` | the state of the model and its transitions |
//! | `step` | one step of one server |
//! | `monitor` | the rules that each step of a server must obey |
//! | `observer` | the committed history and the clients, which check each response |
//! | `protocol` | Zab's own invariants |
//! | `time` | real time, for the bound on holding a connection |
//! | `walk` | samples of long runs |
//! | `suffix` | the fault-free run that must lead to a working ensemble |
//! | [`invariants`], [`mutants`] | the list of invariants, and the bugs that they must detect |
//!
//! Spec: `spec/verification/replica-model.md`.

mod actions;
mod actor;
pub mod catalogue;
mod definition;
mod explain;
pub mod fixtures;
pub mod invariants;
mod model;
mod monitor;
pub mod mutants;
mod observer;
mod protocol;
pub mod scenario;
mod state;
mod step;
mod suffix;
mod time;
mod violation;
mod walk;

pub use actions::Action;
pub use state::World;

pub use definition::entry;
use mutants::Mutant;
use scenario::{Bounds, Scenario};

/// The name of the model on the command line.
pub const NAME: &str = "replica";

/// The replica model for one set of bounds.
pub struct Model {
    bounds: Bounds,
    mutant: Option<Mutant>,
    /// The invariants that are checked, in the order of their properties.
    checked: Vec<&'static invariants::Invariant>,
    /// Whether the search also looks for the witness of each invariant.
    has_witnesses: bool,
    steps: step::Cache,
    network: actions::Cache,
    observers: observer::Cache,
    protocol: protocol::Cache,
    suffixes: suffix::Cache,
    /// The verdicts with and without the fault-free suffix.
    verdicts: [search::memo::Memo<model::Verdict>; 2],
}

impl Model {
    /// Creates the model of the unmodified replica, with all invariants and witnesses.
    pub fn unmodified(bounds: Bounds) -> Self {
        Self {
            has_witnesses: true,
            ..Self::new(bounds, None, &invariants::ids())
        }
    }

    /// Creates a model that checks the invariants `ids`, with `mutant` injected.
    pub fn new(bounds: Bounds, mutant: Option<Mutant>, ids: &[&str]) -> Self {
        let all = invariants::ALL.iter();
        Self {
            bounds,
            mutant,
            checked: all.filter(|each| ids.contains(&each.id)).collect(),
            has_witnesses: false,
            steps: Default::default(),
            network: Default::default(),
            observers: Default::default(),
            protocol: Default::default(),
            suffixes: Default::default(),
            verdicts: Default::default(),
        }
    }

    fn scenario(&self) -> &'static Scenario {
        self.bounds.scenario
    }

    fn checks(&self, id: &str) -> bool {
        self.checked.iter().any(|invariant| invariant.id == id)
    }
}
