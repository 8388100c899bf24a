//! Tests that the unbounded model reaches every outcome of the bounded models.

use crate::bounded::bounds::{self as budgets, Reconfiguration, Weights};
use crate::bounded::model::{Action, Environment};
use crate::bounded::state::{Budget, HashSums, Inbox, Process, World, Writes};
use crate::bounded::{catalogue, transaction};
use crate::unbounded::bounds::Bounds;
use crate::unbounded::cache::SearchCache;
use crate::unbounded::model::spec;
use crate::unbounded::quotient::Retain;
use crate::unbounded::{Unbounded, unmodified};
use search::engine::{self, End, Expand, Limits, Progress};
use search::intern::fingerprint;
use stateright::Model;
use std::collections::{HashMap, HashSet};
use std::sync::Mutex;
use types::{Epoch, Round, Zxid};
use verification::invariants::Record;
use zab::{Entry, History, Lineage, Message, Role, Snapshot, Stage, Storage};

/// Explores a model and returns one state for each value of `key`.
fn one_of_each<M>(model: &M, key: impl Fn(&World) -> u64 + Sync) -> Vec<World>
where
    M: Expand<State = World> + Sync,
{
    let found = Mutex::new(HashMap::new());
    let note = |world: &World, _| {
        let key = key(world);
        let mut found = found.lock().expect("no thread panics");
        found.entry(key).or_insert_with(|| world.clone());
    };
    let outcome = engine::search_and_visit(model, Limits::none(2), &Progress::default(), &note);
    assert_eq!(outcome.end, End::Complete);
    let found = found.into_inner().expect("no thread panics");
    found.into_values().collect()
}

/// Hashes the disks and the delivered transactions without renumbering.
fn disks(world: &World) -> u64 {
    let disks: Vec<_> = world.nodes.iter().map(|node| &node.process.disk).collect();
    fingerprint(&(disks, &world.record.delivered))
}

/// Hashes the disks and the delivered transactions in canonical form. Ignores server ids, write
/// payloads and accepted epochs.
fn outcome(model: &Unbounded, world: &World) -> u64 {
    let environment = &model.environment;
    let alike = |entry: &Entry<u8>| Entry {
        txn: if transaction::is_change(entry.txn) {
            entry.txn
        } else {
            1
        },
        ..*entry
    };
    let down = |id| {
        let disk = &world.server(id).get().disk;
        let history = &disk.history;
        let snapshot = disk.history.snapshot();
        let snapshot = Snapshot {
            zxid: snapshot.zxid,
            state: snapshot.state.iter().map(alike).collect(),
        };
        let entries = history.entries().iter().map(alike).collect();
        let disk = Storage::<Writes> {
            corruption: None,
            accepted_epoch: disk.current_epoch,
            history: History::from_parts(history.start(), entries, snapshot)
                .expect("the history is valid"),
            lineage: Lineage::default(),
            ..*disk
        };
        let process = environment.intern_process(Process {
            disk,
            unsaved: Vec::new(),
            state: None,
        });
        environment.intern_node(id, process, Inbox::new())
    };
    let delivered = world.record.delivered.iter();
    let record = Record {
        delivered: delivered
            .filter(|entry| entry.zxid > Zxid::ZERO)
            .map(alike)
            .collect(),
        ..Record::default()
    };
    let world = World {
        nodes: world.ids().map(down).collect(),
        record: environment.intern_record(record),
        ..*world
    };
    let memory = SearchCache::default();
    let quotient = model.quotient(&memory);
    let mut draft = quotient.draft(&world);
    quotient.canonical(&mut draft, Retain::MINIMAL);
    HashSums::of(&quotient.world(&draft)).seal(Budget::default())
}

/// Asserts that the unbounded model, limited to `epochs` epochs per state, reaches every
/// combination of disks and delivered transactions that the bounded model reaches.
fn assert_contained(budgets: budgets::Bounds, epochs: u8) {
    let entries = budgets.writes + u8::from(budgets.reconfigure.is_some() && budgets.writes > 1);
    let model = unmodified(Bounds::like(budgets, entries).with_epochs(epochs));
    let without = one_of_each(&model, disks);
    let reached: HashSet<_> = without.iter().map(|world| outcome(&model, world)).collect();
    let with = one_of_each(&spec(model.bounds).unmodified(budgets), disks);
    let mut compared = HashSet::new();
    for world in with {
        let outcome = outcome(&model, &world);
        assert!(reached.contains(&outcome), "{budgets}:\n{world:?}");
        compared.insert(outcome);
    }
    assert!(compared.len() > 10, "{budgets}: {}", compared.len());
}

#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn sorted_runs_reach_all_outcomes_of_overlapping_epochs() {
    assert_contained(budgets::Bounds::new(3, 2, 2, 0).with_por(), 3);
    assert_contained(budgets::Bounds::new(3, 1, 1, 1), 3);
    assert_contained(budgets::Bounds::new(4, 1, 1, 0), 2);
    let weights = Weights::of_three([3, 1, 1]);
    let bounds = budgets::Bounds::new(3, 1, 1, 1);
    assert_contained(budgets::Bounds { weights, ..bounds }, 4);
}

#[test]
fn contains_outcomes_with_pending_saves() {
    assert_contained(
        budgets::Bounds::new(3, 1, 1, 1)
            .with_pending_saves()
            .with_por(),
        3,
    );
}

#[test]
fn contains_outcomes_with_snapshots() {
    let bounds = budgets::Bounds {
        snapshots: 2,
        link_failures: 1,
        ..budgets::Bounds::new(3, 2, 0, 0)
    };
    assert_contained(bounds, 2);
    let bounds = budgets::Bounds {
        snapshots: 1,
        ..budgets::Bounds::new(3, 2, 1, 0)
    };
    assert_contained(bounds, 2);
}

#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn contains_outcomes_with_observers_and_reconfiguration() {
    let observed = budgets::Bounds {
        observers: 1,
        ..budgets::Bounds::new(2, 1, 1, 1)
    };
    assert_contained(observed, 3);
    let replaced = budgets::Bounds {
        reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
        ..budgets::Bounds::new(2, 1, 1, 0)
    };
    assert_contained(replaced, 2);
}

/// Returns the highest epoch known to a prospective leader that has received no FollowerInfo. It
/// comes from the leader's own promise or from the round of its election.
fn epoch_from_election(process: &Process) -> Option<Epoch> {
    let leader = process.state.as_ref()?.leading()?;
    match leader.stage {
        Stage::Discovery { highest } if leader.active.is_empty() => Some(highest),
        _ => None,
    }
}

/// Returns the action with which the oracle's server matches an action of `process`. A prospective
/// leader learns the epoch of its election round from the first FollowerInfo instead.
fn with_reported_epoch(oracle: &Environment, process: &Process, action: Action) -> Action {
    let (Action::Deliver(by), Some(highest)) = (action, epoch_from_election(process)) else {
        return action;
    };
    let mut envelope = (*by).clone();
    if let Message::FollowerInfo(info) = &mut envelope.message {
        *info = zab::FollowerInfo::new(info.accepted_epoch.max(highest));
    }
    Action::Deliver(oracle.intern_envelopes(smallvec::smallvec![envelope])[0])
}

/// Clears the fields of a server that only the election reads, and the epoch that a prospective
/// leader has taken from its election round.
fn without_election(process: &Process, looking: &Role<Writes>) -> Process {
    let mut process = process.clone();
    if let Some(known) = epoch_from_election(&process) {
        let state = process.state.as_ref().expect("it is up");
        let highest = state.storage().accepted_epoch;
        assert!(known >= highest, "the round can only raise the epoch");
        if let Some(Role::Leading(leader)) = process.role_mut() {
            leader.stage = Stage::Discovery { highest };
        }
    }
    match process.role_mut() {
        Some(Role::Following(follower)) => follower.round = Round::default(),
        Some(Role::Leading(leader)) => leader.round = Round::default(),
        Some(role) => role.clone_from(looking),
        None => {}
    }
    process
}

/// This refinement implies that invariants checked with the oracle also hold with the real
/// election, if the check lets a FollowerInfo report any epoch. The unbounded model does.
#[test]
fn real_election_refines_the_oracle() {
    let replaced = budgets::Bounds {
        reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
        ..budgets::Bounds::new(2, 1, 1, 0)
    };
    let slow = budgets::Bounds::new(2, 2, 1, 1).with_pending_saves();
    for bounds in [budgets::Bounds::new(3, 1, 0, 1), slow, replaced] {
        let model = |name| {
            catalogue::find(name)
                .expect("it is known")
                .unmodified(bounds)
        };
        let held = model("ensemble");
        let oracle = model("zab");
        let first = oracle.init_states().remove(0).nodes[0].get().process.get();
        let looking = first.state.as_ref().expect("it is up").role();
        let mut compared = HashSet::new();
        let mut elected = 0;
        for world in one_of_each(&held, |world| world.fingerprint) {
            let mut actions = Vec::new();
            held.actions_of_servers(&world, &mut actions);
            for action in actions {
                let step = held.step_of(&world, action);
                let Some(step) = step.filter(|step| compared.insert(step.number)) else {
                    continue;
                };
                let before = without_election(&world.server(step.server), looking);
                let after = without_election(&step.after, looking);
                let leader = after
                    .state
                    .as_ref()
                    .and_then(|state| state.leader(step.server));
                let is_of_election = match action {
                    Action::Deliver(by) => matches!(by.message, Message::Notification(_)),
                    _ => matches!(action, Action::Finalize(_)),
                };
                let same = match leader {
                    _ if !is_of_election => Some(with_reported_epoch(
                        &oracle,
                        &world.server(step.server),
                        action,
                    )),
                    Some(leader) if before != after => {
                        elected += 1;
                        let server = step.server;
                        Some(Action::Elect { server, leader })
                    }
                    Some(_) | None => None,
                };
                let same = same.and_then(|same| oracle.local_step(&before, &world.budget, same));
                let (then, expected_sent) = same.map_or((before, Vec::new()), |step| {
                    (step.process, step.sent.into_vec())
                });
                assert!(
                    without_election(&then, looking) == after,
                    "{action:?} in\n{world:?}"
                );
                let mut sent = step
                    .remote_effects
                    .iter()
                    .flat_map(|reach| &reach.effect.get().sent);
                let is_sent = sent.all(|sent| {
                    matches!(sent.message, Message::Notification(_)) || expected_sent.contains(sent)
                });
                assert!(is_sent, "{action:?} in\n{world:?}");
            }
        }
        assert!(elected > 10, "{bounds}: {elected}");
    }
}
