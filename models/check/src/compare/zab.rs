//! The row for Zab in `check compare`.
//!
//! It uses the production actor in the model of `check run zab`, and checks the same kinds of
//! properties as for the other protocols.
//!
//! Spec: `spec/introduction/consensus.md`.

use keepright_engine::explore::exploration::Exploration;
use keepright_engine::search::engine::fingerprint;
use keepright_properties::Mutant;
use keepright_protocols::cost::Cost;
use keepright_protocols::protocol::PropertyKind;
use keepright_types::{ServerId, Zxid};
use keepright_zab_models::bounded::action::CrashOutcome;
use keepright_zab_models::bounded::bounds::Bounds;
use keepright_zab_models::bounded::catalogue;
use keepright_zab_models::bounded::model::{Action, Environment, Setting};
use keepright_zab_models::bounded::state::World;
use stateright::Model;
use std::collections::HashSet;

pub const NAME: &str = "zab";

pub const DURABLE: &str = "Every server saves its accepted epoch, its history and its current epoch before it acknowledges them.";

/// Returns the invariants of Zab in a category. [`commits_without`] checks progress instead.
pub fn invariants(category: PropertyKind) -> &'static [&'static str] {
    match category {
        PropertyKind::Agreement => &["agreement", "total_order"],
        PropertyKind::Validity => &["integrity"],
        PropertyKind::Stability => &["committed_survives"],
        PropertyKind::Leadership => &["leadership1", "leadership2"],
        PropertyKind::Progress => &[],
    }
}

/// The bounds for the comparison. `check` uses larger ones.
const BOUNDS: Bounds = Bounds::new(3, 1, 1, 1);

const LEADER: ServerId = ServerId(1);

/// Builds the model that checks the invariants of these categories.
pub fn exploration(categories: &[PropertyKind]) -> Box<dyn Exploration> {
    let ids = categories.iter().flat_map(|category| invariants(*category));
    let ids: Vec<_> = ids.copied().collect();
    let spec = catalogue::find(NAME).expect("zab is in the catalogue");
    Environment::new(spec.setting, BOUNDS, Mutant::Unmodified, &ids, false).into()
}

/// Returns whether a write can be committed while `down` of three servers stay down.
pub fn commits_without(down: u8) -> bool {
    let start = Execution::new(Bounds::new(3, 1, 1, down));
    let model = start.model;
    let mut world = start.world;
    for server in (1..=down).map(|index| ServerId(u64::from(4 - index))) {
        let left = CrashOutcome::default();
        let next = model.next_state(&world, Action::Crash { server, left });
        world = next.expect("the server is running");
    }
    let keeps_servers_down =
        |action: &Action| !matches!(action, Action::Restart(_) | Action::Crash { .. });
    let mut known = HashSet::from([fingerprint(&world)]);
    let mut frontier = vec![world];
    while let Some(world) = frontier.pop() {
        if world.ids().any(|id| committed(&world, id) > Zxid::ZERO) {
            return true;
        }
        let mut actions = Vec::new();
        model.actions(&world, &mut actions);
        let next = actions.into_iter().filter(keeps_servers_down);
        let next = next.filter_map(|action| model.next_state(&world, action));
        frontier.extend(next.filter(|world| known.insert(fingerprint(world))));
    }
    false
}

/// Returns the cost of the first write, including discovery and synchronization, and of the next
/// one.
pub fn measure() -> (Cost, Option<Cost>) {
    let mut run = Execution::new(Bounds::new(3, 2, 0, 0));
    let leader = LEADER;
    for server in run.world.ids() {
        run.take(Action::Elect { server, leader });
    }
    while run.round() {}
    (run.write(), Some(run.write()))
}

fn committed(world: &World, id: ServerId) -> Zxid {
    world
        .state(id)
        .map_or(Zxid::ZERO, keepright_zab::State::committed)
}

/// One execution of the model, in which a message is delivered at most once.
struct Execution {
    model: Environment,
    world: World,
    /// The addresses of the delivered messages.
    delivered: HashSet<usize>,
    /// The cost of the steps since the last write completed.
    cost: Cost,
}

impl Execution {
    fn new(bounds: Bounds) -> Self {
        let spec = catalogue::find(NAME).expect("zab is in the catalogue");
        let setting = Setting {
            symmetry: false,
            ..spec.setting
        };
        let model = Environment::new(setting, bounds, Mutant::Unmodified, &[], false);
        Self {
            world: model.init_states().swap_remove(0),
            model,
            delivered: HashSet::new(),
            cost: Cost::default(),
        }
    }

    /// Commits a write, delivers all remaining messages, and returns the cost.
    fn write(&mut self) -> Cost {
        let before = committed(&self.world, LEADER);
        self.take(Action::Write(LEADER));
        while committed(&self.world, LEADER) == before {
            self.cost.delays += 1;
            assert!(self.round(), "without faults a write is committed");
        }
        while self.round() {}
        std::mem::take(&mut self.cost)
    }

    /// Delivers the messages that are in flight now, but not the responses to them. Returns `false`
    /// if there are none.
    fn round(&mut self) -> bool {
        let mut new: Vec<_> = self.world.network().collect();
        new.retain(|envelope| self.delivered.insert(envelope.address()));
        for envelope in &new {
            self.take(Action::Deliver(*envelope));
        }
        !new.is_empty()
    }

    fn take(&mut self, action: Action) {
        if let Some(next) = self.model.next_state(&self.world, action) {
            self.cost.messages += next.network().count() - self.world.network().count();
            for id in next.ids() {
                let disk = |world: &World| &world.server(id).get().process.disk;
                self.cost.saves += usize::from(disk(&self.world) != disk(&next));
            }
            self.world = next;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broadcast_costs_six_messages_and_two_delays() {
        // Each of the two followers accounts for one Propose, one Ack and one Commit.
        let (first, next) = measure();
        let next = next.expect("Zab has a log");
        assert_eq!((next.messages, next.delays), (6, 2));
        assert!(
            first.messages > next.messages,
            "the first write includes discovery and synchronization"
        );
    }

    #[test]
    fn zab_commits_without_a_minority_but_not_without_a_majority() {
        assert!(commits_without(0));
        assert!(commits_without(1));
        assert!(!commits_without(2));
    }
}
