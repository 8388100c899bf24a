//! Tests of the checker: comparison with stateright's search, recorded counts, and mutants.

mod distributed;
mod exploration;
mod reductions;

use crate::bounded::bounds::{Bounds, Reconfiguration, Weights};
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::model::{Environment, Setting};
use crate::bounded::state::World;
use crate::liveness::recovery_time;
use crate::mutants::{self, cases};
use keepright_engine::search::engine::{self, End, Limits, Outcome, Progress};
use keepright_properties::Mutant;
use keepright_zab::{Elections, State};
use stateright::{Checker, HasDiscoveries, Model};
use std::collections::{BTreeSet, VecDeque};

fn limits(threads: usize) -> Limits {
    Limits::none_in_tests(threads)
}

fn explore(environment: &Environment, threads: usize) -> Outcome {
    engine::search(environment, limits(threads), &Progress::default())
}

fn zab() -> &'static Spec {
    catalogue::find("zab").expect("zab is in the catalogue")
}

/// Builds the model `zab` with a modified setting.
fn zab_with(bounds: Bounds, change: impl FnOnce(&mut Setting)) -> Environment {
    let mut setting = zab().setting;
    change(&mut setting);
    Environment::new(
        setting,
        bounds,
        Mutant::Unmodified,
        &zab().invariants(),
        true,
    )
}

#[test]
fn the_engine_counts_what_stateright_counts() {
    for spec in catalogue::ALL {
        // With the real election, each fault starts an epoch, and two would make the test slow.
        let timeouts = u8::from(spec.setting.elections == Elections::External);
        let bounds = Bounds::new(2, 1, timeouts, 1);
        let ours = explore(&spec.unmodified(bounds), 2);
        let theirs = spec
            .unmodified(bounds)
            .checker()
            .finish_when(HasDiscoveries::AnyFailures)
            .spawn_bfs()
            .join();
        assert_eq!(ours.end, End::Complete);
        assert_eq!(
            ours.distinct,
            theirs.unique_state_count(),
            "{}",
            spec.setting.name
        );
        assert_eq!(
            ours.generated,
            theirs.state_count(),
            "{}",
            spec.setting.name
        );
        assert_eq!(ours.depth, theirs.max_depth(), "{}", spec.setting.name);
    }
}

#[test]
fn a_search_ends_when_it_has_used_its_memory() {
    let limits = Limits {
        max_memory: Some(1),
        ..limits(1)
    };
    let environment = zab().unmodified(Bounds::new(3, 1, 1, 0));
    let outcome = engine::search(&environment, limits, &Progress::default());
    assert_eq!(outcome.end, End::OutOfMemory);
    assert!(outcome.distinct > 0 && outcome.queue > 0);
}

#[test]
fn a_counterexample_does_not_depend_on_the_number_of_threads() {
    let mut mutants = mutants::ALL.iter();
    let mutant = mutants.find(|m| m.name == "keep_own_history");
    let case = mutant.expect("the name is known");
    let address = |threads| {
        let environment = case.environment();
        let outcome = explore(&environment, threads);
        let path = outcome.path(&environment, &outcome.discoveries[0]);
        path.steps
            .iter()
            .map(|step| format!("{:?}", step.action))
            .collect::<Vec<_>>()
    };
    assert_eq!(address(1), address(4));
}

#[test]
fn the_counts_do_not_depend_on_the_number_of_threads() {
    let environment = || zab().unmodified(Bounds::new(3, 1, 1, 0));
    let one = explore(&environment(), 1);
    let four = explore(&environment(), 4);
    assert_eq!(
        (one.distinct, one.generated, one.depth),
        (four.distinct, four.generated, four.depth)
    );
}

/// A change in these numbers means that the protocol or its environment changed. Explain it in the
/// commit message.
#[test]
fn the_numbers_of_states_are_as_recorded() {
    let recorded = [
        (Bounds::new(3, 2, 0, 0), 877, 25),
        (Bounds::new(3, 1, 1, 0), 11_101, 33),
        (Bounds::new(3, 1, 0, 1), 11_270, 34),
        (Bounds::new(3, 1, 0, 0).with_pending_saves(), 461, 30),
        (
            Bounds {
                outages: 1,
                ..Bounds::new(3, 1, 0, 0)
            },
            77_248,
            39,
        ),
        (
            Bounds {
                disk_errors: 1,
                ..Bounds::new(3, 1, 0, 0).with_pending_saves()
            },
            57_068,
            49,
        ),
        (
            Bounds {
                link_failures: 1,
                ..Bounds::new(3, 1, 0, 0)
            },
            1_604,
            28,
        ),
        (
            Bounds {
                observers: 1,
                wipes: 1,
                ..Bounds::new(3, 1, 0, 0)
            },
            17_997,
            36,
        ),
        (
            Bounds {
                snapshots: 1,
                ..Bounds::new(3, 2, 0, 0)
            },
            10_462,
            29,
        ),
        (
            Bounds {
                max_counter: 1,
                ..Bounds::new(3, 2, 0, 0)
            },
            47_432,
            38,
        ),
    ];
    let mut changed = Vec::new();
    for (bounds, distinct, depth) in recorded {
        let outcome = explore(&zab().unmodified(bounds), 2);
        assert_eq!(outcome.end, End::Complete, "{bounds}");
        let found = (outcome.distinct, outcome.depth);
        if found != (distinct, depth) {
            changed.push(format!("{bounds}: {found:?}, not {:?}", (distinct, depth)));
        }
    }
    assert!(changed.is_empty(), "{changed:#?}");
}

/// Covers a server that is a quorum by itself, and a server with weight 0.
#[test]
fn invariants_hold_with_weighted_votes() {
    let mut counts = String::new();
    for (model, weights) in [
        ("zab", [1, 1, 0]),
        ("ensemble", [3, 1, 1]),
        ("ensemble", [0, 1, 1]),
    ] {
        let bounds = Bounds {
            weights: Weights::of_three(weights),
            ..Bounds::new(3, u8::from(model == "zab"), 1, 0)
        };
        let spec = catalogue::find(model).expect("it is in the catalogue");
        let outcome = explore(&spec.unmodified(bounds), 2);
        assert_eq!(outcome.end, End::Complete, "{model} {bounds}");
        counts += &format!("{model} {bounds} {} {}\n", outcome.distinct, outcome.depth);
    }
    let recorded = "zab (3,1,1,0) weights 1,1,0 17926 33
ensemble (3,0,1,0) weights 3 169447 38
ensemble (3,0,1,0) weights 0 53943 33
";
    assert_eq!(counts, recorded);
}

#[test]
fn renaming_servers_changes_no_verdict_and_no_depth() {
    for bounds in [
        Bounds::new(3, 2, 0, 0),
        Bounds::new(3, 1, 1, 0),
        Bounds::new(3, 1, 0, 1),
    ] {
        let reduced = explore(&zab_with(bounds, |_| {}), 2);
        let full = explore(&zab_with(bounds, |setting| setting.symmetry = false), 2);
        assert_eq!(
            (reduced.end, reduced.depth),
            (full.end, full.depth),
            "{bounds}"
        );
        assert_eq!(found(&reduced), found(&full), "{bounds}");
        assert!(
            reduced.distinct * 5 < full.distinct,
            "{bounds}: nearly six times fewer states"
        );
    }
}

#[test]
fn renaming_servers_hides_no_mutant() {
    for case in mutants::ALL.iter().filter(|case| case.model == "zab") {
        if case.bounds.timeouts > 1 || case.bounds.crashes > 0 {
            continue; // Too many states without the reduction.
        }
        let explore_with = |symmetry| {
            let setting = Setting {
                symmetry,
                ..zab().setting
            };
            let ids = &[case.invariant];
            let model = cases::environment(setting, case.bounds, case.mutant, ids, false);
            explore(&model, 2)
        };
        let reduced = explore_with(true);
        let full = explore_with(false);
        assert_eq!(reduced.end, End::Violation, "{}", case.name);
        assert_eq!(
            reduced.depth, full.depth,
            "{}: {}",
            case.name, case.invariant
        );
    }
}

/// A phase delivers its messages in one order, which must not depend on the ids.
#[test]
fn phases_commute_with_renaming() {
    let spec = catalogue::find("reconfig").expect("it is in the catalogue");
    for bounds in [
        Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 2),
        Bounds::new(2, 1, 1, 0).with_reconfiguration(1, 1, 4),
    ] {
        let reduced = spec.unmodified(bounds);
        let classes = explore(&reduced, 1).distinct;
        // Without merging any states, count the classes that a search reaches.
        // The caches inside a state do not affect its hash.
        #[allow(clippy::mutable_key_type)]
        let mut known = std::collections::HashSet::new();
        let mut fingerprints = BTreeSet::new();
        let mut queue = reduced.init_states();
        while let Some(world) = queue.pop() {
            fingerprints.insert(world.fingerprint);
            let next = reduced.next_states(&world).into_iter();
            queue.extend(next.filter(|next| known.insert(next.clone())));
        }
        assert_eq!(fingerprints.len(), classes, "{bounds}");
        assert!(known.len() > classes * 3 / 2, "{bounds}");
    }
}

/// A change in these lengths means that the protocol, its environment or a witness changed. Explain
/// it in the commit message.
#[test]
fn every_witness_is_found_after_as_many_steps_as_recorded() {
    let recorded = [
        (
            "election",
            Bounds::new(3, 0, 0, 1),
            "leader_supported 6, leader_elected 5",
        ),
        (
            "zab",
            Bounds::new(3, 2, 1, 0),
            "leader_established 8, epoch_promised 9, leader_is_ahead 9, late_joiner_behind 9, \
             histories_fork 11, transaction_acknowledged 11, follower_delivered 12, \
             two_of_one_epoch_delivered 13, two_have_delivered_two 14, \
             serving_adopted_history 15, two_epochs_led 15, two_have_delivered 15, \
             history_adopted 16, two_leaders_at_once 16, leader_after_delivery 17, \
             proposal_after_older_delivery 18, two_epochs_delivered 20",
        ),
        (
            "zab",
            Bounds {
                reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
                ..Bounds::new(2, 1, 0, 0)
            },
            "leader_established 8, leader_is_ahead 9, late_joiner_behind 9, transaction_acknowledged 11, \
             histories_fork 19, membership_activated 19, reconfiguration_delivered 19, follower_delivered 20, \
             two_of_one_epoch_delivered 21, two_have_delivered 22, two_have_delivered_two 22",
        ),
    ];
    for (model, bounds, witnesses) in recorded {
        let spec = catalogue::find(model).expect("it is in the catalogue");
        let outcome = explore(&spec.unmodified(bounds), 2);
        let found = outcome.discoveries.iter();
        let found: BTreeSet<_> = found
            .map(|d| format!("{} {}", d.property, d.depth))
            .collect();
        let expected: BTreeSet<_> = witnesses.split(", ").map(str::to_owned).collect();
        assert_eq!(found, expected, "{model} {bounds}");
    }
}

/// The unmodified protocol passes in the recorded bounds, so each violation is caused by the
/// mutation.
#[test]
fn the_default_bounds_would_have_caught_every_mutant_and_every_bug() {
    for case in cases::all() {
        let name = case.name;
        let spec = case.spec();
        let for_convergence = recovery_time::DEFAULT.iter();
        let mut for_convergence = for_convergence.filter(|(model, _)| *model == case.model);
        assert!(
            if recovery_time::IDS.contains(&case.invariant) {
                for_convergence.any(|(_, bounds)| bounds.covers(&case.bounds))
            } else {
                spec.bounds.iter().any(|bounds| bounds.covers(&case.bounds))
            },
            "{name}: no default bounds of {} cover {}",
            case.model,
            case.bounds
        );
    }
}

#[test]
fn a_counterexample_leads_to_a_state_that_breaks_its_invariant() {
    let mutant = mutants::ALL
        .iter()
        .find(|m| m.name == "keep_own_history")
        .expect("the name is known");
    let environment = mutant.environment();
    let outcome = explore(&environment, 2);
    let path = outcome.path(&environment, &outcome.discoveries[0]);
    assert_eq!(
        path.steps.len() + 1,
        outcome.depth,
        "the path is a shortest one"
    );
    let (last, before) = path.steps.split_last().expect("it takes steps");
    assert!(environment.broken(&last.state).eq([mutant.invariant]));
    assert!(
        before
            .iter()
            .all(|step| environment.broken(&step.state).next().is_none())
    );
}

/// Searches breadth first from `start` and returns the first state that satisfies `goal`.
fn reach(
    environment: &Environment,
    start: Vec<World>,
    goal: impl Fn(&World) -> bool,
) -> Option<World> {
    let mut known: BTreeSet<u64> = start.iter().map(|world| world.fingerprint).collect();
    let mut queue = VecDeque::from(start);
    while let Some(world) = queue.pop_front() {
        if goal(&world) {
            return Some(world);
        }
        let mut actions = Vec::new();
        environment.actions(&world, &mut actions);
        let next = actions
            .into_iter()
            .filter_map(|action| environment.next_state(&world, action));
        queue.extend(next.filter(|next| known.insert(next.fingerprint)));
    }
    None
}

/// ZOOKEEPER-1653 does not apply: a server whose history is ahead of its current epoch starts and
/// can serve again.
#[test]
fn server_recovers_with_a_history_ahead_of_its_current_epoch() {
    let environment = zab().unmodified(Bounds {
        max_counter: 1,
        ..Bounds::new(3, 1, 0, 1).with_pending_saves()
    });
    let ahead = |world: &World, id| {
        let disk = &world.server(id).get().disk;
        disk.history.last_zxid().epoch() > disk.current_epoch
    };
    let up = |world: &World, id| world.server(id).get().state.is_some();
    let serves = |world: &World, id| {
        let state = world.server(id).get().state.as_ref();
        state.is_some_and(State::serving)
    };
    let crashed = reach(&environment, environment.init_states(), |world| {
        world.ids().any(|id| !up(world, id) && ahead(world, id))
    });
    let crashed = crashed.expect("a crash between the history and the epoch");
    let server = crashed
        .ids()
        .find(|id| !up(&crashed, *id))
        .expect("it is down");
    let healed = reach(&environment, vec![crashed], |world| {
        serves(world, server) && !ahead(world, server)
    });
    assert!(healed.is_some());
}

#[test]
fn search_reports_that_it_stopped_at_the_state_limit() {
    let environment = zab().unmodified(Bounds::new(3, 2, 1, 0));
    let limits = Limits {
        max_states: Some(1000),
        ..limits(1)
    };
    let outcome = engine::search(&environment, limits, &Progress::default());
    assert_eq!(outcome.end, End::Stopped);
    assert!(outcome.distinct >= 1000 && outcome.queue > 0);
}

fn found(outcome: &Outcome) -> Vec<&'static str> {
    let mut found: Vec<_> = outcome.discoveries.iter().map(|d| d.property).collect();
    found.sort();
    found
}

/// A change in these counts means that the protocol, its environment or a reduction has changed.
/// Explain it in the commit message.
#[test]
fn three_searches_have_exact_state_counts() {
    for (model, bounds, distinct) in [
        ("election", Bounds::new(3, 0, 0, 1), 1_003),
        ("zab", Bounds::new(3, 1, 1, 0), 11_101),
        ("ensemble", Bounds::new(2, 2, 1, 1), 40_648),
    ] {
        let outcome = explore(&catalogue::find(model).unwrap().unmodified(bounds), 2);
        assert_eq!(outcome.end, End::Complete, "{model}");
        assert_eq!(outcome.distinct, distinct, "{model}");
    }
}
