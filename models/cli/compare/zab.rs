//! The row for Zab in `check compare`.
//!
//! It uses the production actor in the model of `check run zab`, and checks the same kinds of
//! properties as for the other protocols.
//!
//! Spec: `spec/consensus.md`.

use explore::exploration::Exploration;
use models::zab::action::CrashOutcome;
use models::zab::bounds::Bounds;
use models::zab::catalogue;
use models::zab::model::{Action, Environment, Setting};
use models::zab::state::World;
use protocols::cost::Cost;
use protocols::protocol::PropertyKind;
use search::engine::fingerprint;
use stateright::Model;
use std::collections::HashSet;
use types::{ServerId, Zxid};
use verification::Mutant;

pub const NAME: &str = "zab";

pub const DURABLE: &str = "Every server saves its accepted epoch, its history and its current epoch before it acknowledges them.";

/// The invariants of Zab for each kind of property.
pub const PROPERTIES: &[(PropertyKind, &[&str])] = &[
    (PropertyKind::Agreement, &["agreement", "total_order"]),
    (PropertyKind::Validity, &["integrity"]),
    (PropertyKind::Stability, &["committed_survives"]),
    (PropertyKind::Leadership, &["leadership1", "leadership2"]),
];

/// The bounds for the comparison. `check` uses larger ones.
const BOUNDS: Bounds = Bounds::new(3, 1, 1, 1);

const LEADER: ServerId = ServerId(1);

/// Builds the model that checks the invariants in [`PROPERTIES`].
pub fn exploration() -> Box<dyn Exploration> {
    let ids: Vec<_> = PROPERTIES
        .iter()
        .flat_map(|(_, ids)| ids.iter().copied())
        .collect();
    let spec = catalogue::find(NAME).expect("zab is in the catalogue");
    Environment::new(spec.setting, BOUNDS, Mutant::Unmodified, &ids, false).into()
}

/// Returns whether a write can be committed while `down` of three servers stay down.
pub fn commits_without(down: u8) -> bool {
    let model = model(Bounds::new(3, 1, 1, down));
    let mut world = model.init_states().swap_remove(0);
    for server in (1..=down).map(|index| ServerId(4 - index)) {
        let crash = Action::Crash {
            server,
            left: CrashOutcome::default(),
        };
        world = model
            .next_state(&world, crash)
            .expect("the server is running");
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
    let model = model(Bounds::new(3, 2, 0, 0));
    let mut world = model.init_states().swap_remove(0);
    let mut known = HashSet::new();
    let mut first = Cost::default();
    for server in world.ids() {
        let elect = Action::Elect {
            server,
            leader: LEADER,
        };
        take(&model, &mut world, elect, &mut first);
    }
    settle(&model, &mut world, &mut known, &mut first);
    let mut write = |cost: &mut Cost| {
        let before = committed(&world, LEADER);
        take(&model, &mut world, Action::Write(LEADER), cost);
        let mut delays = 0;
        while committed(&world, LEADER) == before {
            delays += 1;
            let delivered = round(&model, &mut world, &mut known, cost);
            assert!(delivered, "without faults a write is committed");
        }
        cost.delays = delays;
        settle(&model, &mut world, &mut known, cost);
    };
    let mut next = Cost::default();
    write(&mut first);
    write(&mut next);
    (first, Some(next))
}

fn model(bounds: Bounds) -> Environment {
    let spec = catalogue::find(NAME).expect("zab is in the catalogue");
    let setting = Setting {
        keeps_obsolete: true,
        symmetry: false,
        ..spec.setting
    };
    Environment::new(setting, bounds, Mutant::Unmodified, &[], false)
}

fn committed(world: &World, id: ServerId) -> Zxid {
    let state = world.server(id).get().state.as_ref();
    state.map_or(Zxid::ZERO, |state| state.committed())
}

/// Delivers messages until none are in flight.
fn settle(model: &Environment, world: &mut World, known: &mut HashSet<usize>, cost: &mut Cost) {
    while round(model, world, known, cost) {}
}

/// Delivers the messages that are in flight now, but not the responses to them. Returns `false` if
/// there are none.
fn round(
    model: &Environment,
    world: &mut World,
    known: &mut HashSet<usize>,
    cost: &mut Cost,
) -> bool {
    let all: Vec<_> = world.network().collect();
    let new: Vec<_> = all
        .into_iter()
        .filter(|envelope| known.insert(envelope.address()))
        .collect();
    for envelope in &new {
        take(model, world, Action::Deliver(*envelope), cost);
    }
    !new.is_empty()
}

fn take(model: &Environment, world: &mut World, action: Action, cost: &mut Cost) {
    let Some(next) = model.next_state(world, action) else {
        return;
    };
    cost.messages += next.network().count() - world.network().count();
    for id in world.ids() {
        let disk = |world: &World| world.server(id).get().process.disk.clone();
        cost.saves += usize::from(disk(world) != disk(&next));
    }
    *world = next;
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
