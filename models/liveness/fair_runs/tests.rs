//! The protocol gets to work, protocols that never do are noticed, and everything is asked about that faults can leave behind.

use super::report::SERVES;
use super::{Live, LiveCache, LiveState, Nodes, Report, check};
use crate::unbounded::Unbounded;
use crate::unbounded::bounds::Bounds;
use crate::unbounded::model::spec;
use crate::zab::bounds as budgets;
use crate::zab::state::World;
use search::engine::{self, Expand, Limits, Progress};
use search::fair::Branching;
use std::collections::HashSet;
use std::sync::Mutex;
use types::ServerId;
use zab::{Mutant, Storage};

const LIMITS: Limits = Limits::none_in_tests(2);

/// Without transactions.
fn model(variant: Mutant) -> Unbounded {
    Unbounded::for_liveness(Bounds::new(3, 0), variant)
}

fn report(variant: Mutant, max_states: Option<usize>) -> Report {
    let limits = Limits {
        max_states,
        ..LIMITS
    };
    check(&model(variant), limits)
}

/// Every state of a model.
fn all<M>(model: &M) -> Vec<World>
where
    M: Expand<State = World> + Sync,
{
    let found = Mutex::new(Vec::new());
    let note = |world: &World, _| found.lock().expect("no thread panics").push(world.clone());
    engine::search_and_visit(model, LIMITS, &Progress::default(), &note);
    found.into_inner().expect("no thread panics")
}

#[test]
fn the_ensemble_gets_to_work_whatever_has_happened() {
    let report = report(Mutant::Unmodified, None);
    assert!(report.is_complete);
    assert!(report.against.is_none());
    assert_eq!(report.faults, 1_082);
}

#[test]
fn protocols_that_never_get_to_work_are_noticed() {
    for variant in [
        Mutant::NoNewEpoch,
        Mutant::LaterPromiseIgnored,
        Mutant::StaleEpochAccepted,
        Mutant::LeaderPromisesNothing,
        Mutant::HalfIsQuorum,
    ] {
        let report = report(variant, Some(300));
        let (property, run) = report.against.unwrap_or_else(|| panic!("{variant:?}"));
        assert_eq!(property, SERVES, "{variant:?}");
        let why = run.trace.explanation.expect("it is told");
        let is_lasso = why.contains("for ever") || why.contains("nothing has to happen any more");
        assert!(is_lasso, "{variant:?}: {why}");
        assert_eq!(run.diagram.rows.len(), run.trace.steps.len() + 1);
    }
}

/// With the election that the servers hold, and one epoch at a time as long as the faults go on.
fn with_elections(variant: Mutant, max_states: Option<usize>) -> Report {
    let model = Unbounded::for_liveness(Bounds::ELECTION.with_epochs(1), variant);
    check(
        &model,
        Limits {
            max_states,
            ..LIMITS
        },
    )
}

#[test]
fn the_servers_find_a_leader_by_themselves_whatever_has_happened() {
    let report = with_elections(Mutant::Unmodified, None);
    assert!(report.is_complete);
    assert!(report.against.is_none());
    assert_eq!(report.faults, 119_410);
}

/// ZOOKEEPER-1419, 1514, 3769 and 975.
#[test]
fn elections_that_never_end_are_noticed_with_no_schedule_being_named() {
    for (variant, goes_round) in [
        (Mutant::VotesCycle, true),
        (Mutant::JoinInsistsOnRound, false),
        (Mutant::MalformedVoteHaltsElection, false),
        (Mutant::AnyNotificationSupports, true),
    ] {
        let report = with_elections(variant, Some(150_000));
        let (_, run) = report.against.unwrap_or_else(|| panic!("{variant:?}"));
        let why = run.trace.explanation.expect("it is told");
        assert_eq!(why.contains("for ever"), goes_round, "{variant:?}: {why}");
    }
}

/// Only the states in which the faults end are renamed. With all names there are more of them, and the same is found.
#[test]
fn what_the_servers_are_called_makes_no_difference() {
    for (variant, holds) in [
        (Mutant::Unmodified, true),
        (Mutant::LaterPromiseIgnored, false),
    ] {
        let model = model(variant);
        let worlds = all(&model);
        let asked = [true, false].map(|renames| {
            let live = Live::new(&model, renames);
            let explored = live.explore(worlds.iter().take(200), LIMITS);
            let against = live.against(&explored);
            let found = against.map(|(_, lasso, _)| lasso.is_none());
            (found, explored.states.len())
        });
        let [(renamed, few), (plain, many)] = asked;
        assert_eq!((renamed, plain[0]), (plain, holds), "{variant:?}");
        assert!(few < many, "{few} of {many}");
    }
}

/// A state of the model without budgets forgets what was promised in vain. Whatever budgets leave on the disks when all servers
/// have lost their roles must be among the states in which the faults can end.
#[test]
fn what_is_left_on_the_disks_is_asked_about() {
    let model = model(Mutant::Unmodified);
    let live = Live::new(&model, true);
    let explored = live.explore(all(&model).iter(), LIMITS);
    let known: HashSet<u64> = explored.states.iter().map(engine::fingerprint).collect();
    let mut cache = LiveCache::default();
    Live::grow_caches(&mut cache);
    let mut compared = 0;
    for world in all(&spec(model.bounds).unmodified(budgets::Bounds::new(3, 0, 2, 0))) {
        let disks = || world.ids().map(|id| &world.server(id).get().process.disk);
        let begun = disks().map(|disk| disk.current_epoch).max();
        // A promise that lies before an epoch that has begun keeps nobody from anything.
        let mut late = disks().filter(|disk| Some(disk.accepted_epoch) < begun);
        if late.any(|disk| disk.accepted_epoch > disk.current_epoch) {
            continue;
        }
        let started = |(id, disk)| {
            let step = model
                .environment
                .start(id, &Storage::clone(disk).without_hearsay())
                .expect("nothing is missing");
            live.node(id, model.environment.intern_process(step.process))
        };
        let nodes: Nodes = world.ids().zip(disks()).map(started).collect();
        let (nodes, _) = live.canonical(&cache.memory, &nodes);
        for leader in world.ids() {
            let mut images = live.images(&cache, leader, &nodes);
            let is_known = |nodes| {
                known.contains(&engine::fingerprint(&LiveState::Suffix {
                    leader: ServerId(1),
                    faulty: None,
                    nodes,
                }))
            };
            assert!(images.any(is_known), "{world:?}");
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared}");
}
