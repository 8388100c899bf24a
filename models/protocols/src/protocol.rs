//! The traits that a protocol implements in addition to its handlers: requests, invariants, known
//! weaknesses and mutants.

use super::bounds::Bounds;
use super::environment::{Ensemble, Envelope, World};
use keepright_engine::explore::display::svg::LaneRole;
use stateright::actor::{Actor, Id};
use std::fmt::Debug;
use std::hash::Hash;

/// The configuration of an ensemble, which assigns a role to each server.
pub trait Roles {
    /// The rules that a mutant can disable.
    type Rule: Copy + 'static;

    /// Creates the configuration, with the rule `broken` disabled if given.
    fn new(bounds: &Bounds, broken: Option<Self::Rule>) -> Self;
    /// Returns the name of a server, such as "proposer 1".
    fn name_of(&self, id: Id) -> String {
        format!("server {}", number(id))
    }
}

/// Describes the states and messages of an actor in traces. By default, it uses their `Debug` text.
pub trait Describe: Actor {
    /// Describes the volatile state of a server in a few words, and returns the style of its lane
    /// in a sequence diagram.
    fn state(state: &Self::State) -> (LaneRole, String) {
        (LaneRole::Idle, format!("{state:?}"))
    }
    /// Describes the durable state of a server.
    fn disk(disk: &Self::Storage) -> String {
        format!("{disk:?}")
    }
    /// Describes a message.
    fn message(message: &Self::Msg) -> String {
        format!("{message:?}")
    }
    /// Describes a timeout as a phrase that follows the server's name.
    fn timeout(_timer: &Self::Timer) -> &'static str {
        "times out"
    }

    /// Returns the label of a server's lane, which may be shorter than the description of its
    /// state.
    fn label(state: &Self::State) -> String {
        Self::state(state).1
    }
}

/// An actor that the checker can explore and describe. One value configures all servers.
///
/// The ids of the servers start at 0. A handler must be deterministic, because the model runs it
/// once for each state and input. A save is durable at once. To respond to a request, send a
/// message to [`client`](crate::environment::client).
pub trait Protocol:
    Actor<
        Msg: Ord + Send + Sync,
        Timer: Ord + Send + Sync,
        State: Eq + Send + Sync,
        Storage: Eq + Send + Sync,
        Random = (),
    > + Roles
    + Describe
    + Clone
    + Debug
    + Eq
    + Hash
    + Send
    + Sync
    + 'static
{
    /// The ghost state: history that the invariants need but no server or message keeps.
    type Ghost: Clone + Debug + Default + Eq + Hash + Send + Sync;

    /// Whether the protocol decides a sequence of commands rather than a single value.
    const LOG: bool = true;
    /// Whether all servers are interchangeable and idle until the first timeout or fault. The model
    /// then lets that event happen only on server 1, because all other runs are symmetric.
    const SYMMETRIC: bool = false;
    /// The smallest number of servers with which the protocol works.
    const MIN_SERVERS: u8 = 1;
    /// The largest number of commands that [`Self::requests`] supports.
    const MAX_WRITES: u8 = u8::MAX;
    /// The name, description and default bounds.
    const INFO: ProtocolInfo;
    /// The invariants, which must hold in every state. Together with the claims, there may be up to
    /// [`MAX_INVARIANTS`](keepright_engine::explore::properties::MAX_INVARIANTS).
    const INVARIANTS: &'static [Invariant<Self>];
    /// The known weaknesses, which the search must find.
    const CLAIMS: &'static [Claim<Self>] = &[];

    /// Returns the client's requests for `writes` commands. A command may be sent to several
    /// servers.
    fn requests(&self, writes: u8) -> Vec<(Id, Self::Msg)>;

    /// Returns whether a message can never affect its receiver again, even after a crash. The model
    /// removes such messages.
    fn is_obsolete(&self, _receiver: &Self::State, _: &Envelope<Self::Msg>) -> bool {
        false
    }

    /// Updates the ghost state after a step. The result is cached, so it must depend only on the
    /// servers of `world` and on `ghost`.
    fn update_ghost(&self, _world: &World<Self>, _ghost: &mut Self::Ghost) {}
}

/// The description of a protocol.
#[derive(Clone)]
pub struct ProtocolInfo {
    /// The name of the model on the command line.
    pub name: &'static str,
    /// A one-line summary.
    pub about: &'static str,
    /// The default bounds, one for each search. There must be at least one.
    pub bounds: &'static [Bounds],
    /// A description of the state that must be durable, and of when it is saved.
    pub durable: &'static str,
}

/// The category of a property, by which `check compare` compares protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropertyKind {
    /// No two servers decide differently.
    Agreement,
    /// Only requested values are decided.
    Validity,
    /// A decision never changes.
    Stability,
    /// Each ballot, term or epoch has at most one leader.
    Leadership,
    /// The protocol can complete requests despite the stated faults.
    Progress,
}

/// A property that must hold in every state.
pub struct Invariant<P: Protocol> {
    /// The name of the invariant.
    pub id: &'static str,
    /// The category of the invariant.
    pub category: PropertyKind,
    /// A one-sentence explanation.
    pub prose: &'static str,
    /// Describes how a state violates the invariant, or returns `None` if the invariant holds.
    pub broken: fn(&Ensemble<P>, &World<P>) -> Option<String>,
    /// The name of the witness.
    pub witness_id: &'static str,
    /// Returns whether the invariant's premise holds in a state, which shows that it is not
    /// vacuous.
    pub witness: fn(&Ensemble<P>, &World<P>) -> bool,
    /// The mutants that must violate the invariant.
    pub mutants: &'static [Mutant<P::Rule>],
}

/// A known weakness of a protocol. The check fails if no state shows it.
pub struct Claim<P: Protocol> {
    /// The name of the claim.
    pub id: &'static str,
    /// The category of the property that the protocol lacks.
    pub category: PropertyKind,
    /// A one-sentence explanation.
    pub prose: &'static str,
    /// Bounds within which the weakness appears.
    pub bounds: Bounds,
    /// Describes how a state shows the weakness, or returns `None` if it does not.
    pub found: fn(&Ensemble<P>, &World<P>) -> Option<String>,
}

/// A protocol with one rule disabled: its name on the command line, the rule, and bounds within
/// which the violation appears.
pub type Mutant<Rule> = (&'static str, Rule, Bounds);

/// Returns whether `count` is more than half of `size`.
pub fn is_majority(count: usize, size: usize) -> bool {
    count * 2 > size
}

/// Iterates over each pair of consecutive items.
pub fn neighbours<I: Iterator + Clone>(items: I) -> impl Iterator<Item = (I::Item, I::Item)> {
    items.clone().zip(items.skip(1))
}

/// Returns the number of a server in traces, which starts at 1.
pub fn number(id: Id) -> usize {
    usize::from(id) + 1
}

/// Separates items by commas. Returns `if_empty` if there are none.
pub fn list(items: impl Iterator<Item: ToString>, if_empty: &str) -> String {
    let texts = items.map(|item| item.to_string());
    let joined = texts.reduce(|all, text| all + ", " + &text);
    joined.unwrap_or_else(|| if_empty.to_owned())
}
