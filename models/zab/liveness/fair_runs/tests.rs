//! Tests that the protocol is live, that non-live mutants are caught, and that the check starts
//! from all relevant states.

use super::check::{SERVES, check, violations};
use super::graph::{Live, LiveState, Nodes, Stage, Target};
use crate::bounded::bounds as budgets;
use crate::bounded::state::World;
use crate::liveness::outcome::{Outcome, Runs};
use crate::unbounded::Unbounded;
use crate::unbounded::bounds::Bounds;
use crate::unbounded::model::spec;
use search::engine::{self, Expand, Limits, Progress};
use std::collections::HashSet;
use std::sync::Mutex;
use types::ServerId;
use verification::Mutant;

const LIMITS: Limits = Limits::none_in_tests(2);

/// Returns a model of three servers without writes.
fn model(mutant: Mutant) -> Unbounded {
    Unbounded::for_liveness(Bounds::new(3, 0), mutant)
}

fn report(mutant: Mutant, max_states: Option<usize>) -> Outcome {
    let limits = Limits {
        max_states,
        ..LIMITS
    };
    check(&model(mutant), limits)
}

/// Returns every state of a model.
fn all<M>(model: &M) -> Vec<World>
where
    M: Expand<State = World> + Sync,
{
    let found = Mutex::new(Vec::new());
    let note = |world: &World, _| found.lock().expect("no thread panics").push(world.clone());
    engine::search_and_visit(model, LIMITS, &Progress::default(), &note);
    found.into_inner().expect("no thread panics")
}

/// Asserts that a complete search found no violation. Returns the numbers of start states, of
/// fault-free states and of steps.
fn sizes(outcome: Outcome) -> [usize; 3] {
    assert!(outcome.is_complete);
    assert_eq!(outcome.failure, None);
    let Runs::AllFair {
        start_states,
        suffix_states,
        steps,
        ..
    } = outcome.runs
    else {
        panic!("the check covers all fair runs");
    };
    [start_states, suffix_states, steps]
}

#[test]
fn unmodified_protocol_is_live() {
    assert_eq!(
        sizes(report(Mutant::Unmodified, None)),
        [1_062, 191_177, 648_337]
    );
}

#[test]
fn catches_mutants_that_are_not_live() {
    for mutant in [
        Mutant::NoNewEpoch,
        Mutant::LaterPromiseIgnored,
        Mutant::StaleEpochAccepted,
        Mutant::LeaderPromisesNothing,
        Mutant::HalfIsQuorum,
    ] {
        let Outcome {
            failure,
            trace,
            diagram,
            ..
        } = report(mutant, Some(300));
        assert_eq!(failure, Some(format!("{SERVES} is violated")), "{mutant:?}");
        let is_lasso = trace.contains("forever") || trace.contains("no fair step is enabled");
        assert!(is_lasso && diagram.is_some(), "{mutant:?}: {trace}");
    }
}

/// `check --all` runs the unmodified protocol within the same bounds.
#[test]
fn catches_a_write_that_is_never_committed() {
    let bounds = Bounds::new(3, 1).with_epochs(1);
    let model = Unbounded::for_liveness(bounds, Mutant::CommitWaitsForAll);
    let failure = check(&model, LIMITS).failure;
    assert_eq!(failure.as_deref(), Some("eventually_delivers is violated"));
}

/// Checks liveness with the real election and at most one epoch per state during the faults.
fn with_elections(mutant: Mutant, max_states: Option<usize>) -> Outcome {
    let model = Unbounded::for_liveness(Bounds::ELECTION.with_epochs(1), mutant);
    check(
        &model,
        Limits {
            max_states,
            ..LIMITS
        },
    )
}

#[test]
fn unmodified_protocol_is_live_with_the_real_election() {
    let outcome = with_elections(Mutant::Unmodified, None);
    assert_eq!(sizes(outcome), [99_556, 148_765, 1_287_619]);
}

/// Covers ZOOKEEPER-1419, ZOOKEEPER-1514, ZOOKEEPER-3769 and ZOOKEEPER-975.
#[test]
fn catches_elections_that_never_end() {
    for (mutant, goes_round) in [
        (Mutant::VotesCycle, true),
        (Mutant::JoinInsistsOnRound, false),
        (Mutant::MalformedVoteHaltsElection, false),
        (Mutant::AnyNotificationSupports, true),
    ] {
        let Outcome { failure, trace, .. } = with_elections(mutant, Some(150_000));
        assert!(failure.is_some(), "{mutant:?}");
        assert_eq!(trace.contains("forever"), goes_round, "{mutant:?}: {trace}");
    }
}

/// Without renaming, the graph is larger and the verdicts are the same.
#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn renaming_servers_changes_no_verdict() {
    for (mutant, holds) in [
        (Mutant::Unmodified, true),
        (Mutant::LaterPromiseIgnored, false),
    ] {
        let model = model(mutant);
        let worlds = all(&model);
        let asked = [true, false].map(|renames| {
            let explored = Live::new(&model, renames).explore(&worlds[..200], LIMITS);
            let violated: Vec<_> = violations(&explored)
                .map(|(property, _)| property)
                .collect();
            (violated, explored.states.len())
        });
        let [(renamed, few), (plain, many)] = asked;
        assert_eq!(renamed, plain, "{mutant:?}");
        assert_eq!(!plain.contains(&SERVES), holds, "{mutant:?}");
        assert!(few < many, "{few} of {many}");
    }
}

/// The unbounded model omits promises for epochs that never start. Every combination of disks that
/// the bounded model reaches must still be a start state of the suffix, with all servers LOOKING.
#[test]
fn suffix_starts_from_every_reachable_disk_state() {
    let model = model(Mutant::Unmodified);
    let mut live = Live::new(&model, true);
    let explored = live.explore(&all(&model), LIMITS);
    let known: HashSet<u64> = explored.states.iter().map(engine::fingerprint).collect();
    let mut compared = 0;
    for world in all(&spec(model.bounds).unmodified(budgets::Bounds::new(3, 0, 2, 0))) {
        let disks = || world.ids().map(|id| &world.server(id).get().process.disk);
        let begun = disks().map(|disk| disk.current_epoch).max();
        // A promise below an epoch that has started cannot block a leader, so the suffix omits it.
        let mut late = disks().filter(|disk| Some(disk.accepted_epoch) < begun);
        if late.any(|disk| disk.accepted_epoch > disk.current_epoch) {
            continue;
        }
        let started = |(id, disk): (_, &zab::Storage<_>)| {
            let down = verification::Process::down(disk.clone()).without_dead_fields();
            let step = model.environment.start(id, &down.disk);
            let step = step.expect("the disk has a complete history");
            live.node(id, model.environment.intern_process(step.process))
        };
        let nodes: Nodes = world.ids().zip(disks()).map(started).collect();
        let (nodes, _) = live.canonical(&nodes);
        for leader in world.ids() {
            let mut images = live.images(leader, &nodes);
            let stage = Stage::Suffix(Target {
                leader: ServerId(1),
                faulty: None,
            });
            let is_known =
                |nodes| known.contains(&engine::fingerprint(&LiveState { stage, nodes }));
            assert!(images.any(is_known), "{world:?}");
            compared += 1;
        }
    }
    assert!(compared > 100, "{compared}");
}
