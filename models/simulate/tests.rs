//! Tests the simulator on a toy model, on the protocol and on mutants.

use super::plan::verdict;
use super::rng::Rng;
use super::service_swarm::ServiceSwarm;
use super::shrink;
use super::simulation::{Simulation, find};
use super::stats::Stats;
use super::swarm::{EventKind, Goals, Labels, RandomWalk, Swarm, kinds};
use super::walk::{Failure, evaluate, walk};
use super::workers::next_batch;
use super::zab_swarm::ZabSwarm;
use crate::service::Mutant as ServiceMutant;
use crate::zab::catalogue;
use display::conclusion::Verdict;
use display::svg::Diagram;
use explore::checked::StateLine;
use explore::checked::{Checked, ModelInfo};
use search::engine::Expand;
use smallvec::smallvec;
use stateright::{Model, Property};
use std::collections::BTreeSet;
use std::ops::Range;
use verification::Mutant;

fn batches(mut seeds: Range<u64>, size: u64) -> impl Iterator<Item = Range<u64>> {
    std::iter::from_fn(move || next_batch(&mut seeds, size))
}

#[test]
fn every_seed_is_in_exactly_one_batch() {
    for (seeds, size) in [
        (1..101, 10),
        (1..102, 10),
        (7..8, 100),
        (3..3, 5),
        (0..9, 0),
    ] {
        let all: Vec<_> = batches(seeds.clone(), size).flatten().collect();
        assert_eq!(all, seeds.collect::<Vec<_>>());
    }
}

#[test]
fn batches_add_up_to_the_whole() {
    let simulation = protocol("zab", Mutant::Unmodified);
    let whole = simulation.batch(1..31, 300, &|| false);
    let mut sum = Stats::new(&simulation);
    for batch in batches(1..31, 7) {
        sum.add(&simulation.batch(batch, 300, &|| false));
    }
    assert_eq!(sum, whole);
    assert_eq!(whole.runs, 30);
}

fn protocol(model: &str, mutant: Mutant) -> ZabSwarm {
    let spec = catalogue::find(model).expect("a model of the catalogue");
    // The refinement check would end the run of a mutant before its consequences show.
    let mut invariants = spec.invariants();
    invariants.retain(|id| *id != verification::refinement::ID);
    ZabSwarm {
        spec,
        mutant,
        invariants,
    }
}

/// Returns the description of each step of a run.
fn steps_of(swarm: &impl Swarm, seed: u64) -> Vec<String> {
    let walk = walk(swarm, seed, 300);
    let actions = walk.actions.iter();
    actions
        .map(|action| walk.model.format_action(action))
        .collect()
}

#[test]
fn a_run_is_a_function_of_its_seed() {
    for model in ["election", "zab", "ensemble", "replaced", "alone"] {
        let swarm = protocol(model, Mutant::Unmodified);
        let first = steps_of(&swarm, 3);
        // Another run in between must not affect the result.
        assert_ne!(steps_of(&swarm, 4), first);
        assert_eq!(steps_of(&swarm, 3), first);
    }
    let swarm = ServiceSwarm {
        mutant: ServiceMutant::Unmodified,
        invariants: vec!["same_tree"],
    };
    assert_eq!(steps_of(&swarm, 3), steps_of(&swarm, 3));
}

/// Mutants that are caught quickly: the model, the mutant, and the invariant that it violates.
const FOUND: &[(&str, &str, &str)] = &[
    ("zab", "commit_without_quorum", "committed_survives"),
    ("zab", "ack_before_saved", "durable_before_sent"),
    ("zab", "gap_accepted", "history_identified"),
    ("zab", "follower_assigns_zxids", "history_consistency"),
    ("zab", "deliver_proposal", "committed_survives"),
    ("zab", "zk4643", "initial_history"),
    ("ensemble", "serve_before_quorum", "committed_survives"),
    ("election", "zxid_only", "highest_vote_wins"),
    ("service", "read_overtakes_write", "requests_in_order"),
    ("service", "origin_skips_write", "requests_complete"),
    ("service", "watch_kept", "no_session_leaks"),
];

/// The maximum number of runs needed to catch each of them.
const MAX_RUNS: u64 = 150;

#[test]
fn mutants_are_caught_within_a_few_runs() {
    for (model, mutant, invariant) in FOUND {
        let simulation = find(model, Some(mutant), Some(invariant)).expect("a mutant of the model");
        let stats = simulation.batch(1..1 + MAX_RUNS, 1000, &|| false);
        let seed = stats
            .failed_seed
            .unwrap_or_else(|| panic!("{mutant} is not found"));
        let (text, _) = simulation
            .describe(seed, 1000)
            .expect("the run fails again");
        assert!(
            text.contains(&format!("{invariant} is violated after ")),
            "{mutant}: {text}"
        );
        assert!(text.contains("BROKEN: "), "{mutant}: {text}");
    }
}

/// The book shows this command. The loss needs a crash between two particular saves.
#[test]
fn zookeeper_4643_loses_a_committed_transaction_within_a_thousand_runs() {
    let simulation =
        find("zab", Some("zk4643"), Some("committed_survives")).expect("a mutant of the model");
    assert!(
        simulation
            .batch(1..1001, 1000, &|| false)
            .failed_seed
            .is_some()
    );
}

#[test]
fn a_single_invariant_can_be_selected() {
    let one = find("zab", Some("zk4643"), Some("durable_before_sent"))
        .expect("the model has this invariant");
    // Some of these seeds violate a different invariant.
    assert_eq!(
        one.batch(1..1 + MAX_RUNS, 1000, &|| false).failed_seed,
        None
    );
    let error = find("zab", None, Some("watch_fires_once")).err();
    assert!(error.is_some_and(|error| error.to_string().contains("expected one of: leadership1")));
}

/// CI runs many more seeds with `check simulate`.
#[test]
fn unmodified_models_pass_and_make_progress() {
    const RUNS: u64 = 50;
    for model in [
        "election", "zab", "ensemble", "replaced", "alone", "service",
    ] {
        let simulation = find(model, None, None).expect("a model");
        let stats = simulation.batch(1..1 + RUNS, 1000, &|| false);
        assert_eq!((stats.failed_seed, stats.runs), (None, RUNS), "{model}");
        for (label, reached) in simulation.goals().iter().zip(&stats.goals) {
            assert!(
                3 * reached.runs > 2 * RUNS,
                "{model}: {label} in {reached:?}"
            );
        }
    }
}

#[test]
fn shrunk_walk_has_the_same_failure_and_is_minimal() {
    let swarm = protocol("zab", Mutant::CommitWithoutQuorum);
    let walk = walk(&swarm, 1, 1000);
    let failure = walk.failure.clone().expect("seed 1 finds this mutant");
    let (path, _) = shrink::shrink(&walk, &failure);
    let properties = walk.model.properties();
    let last = path.steps.last().expect("some steps");
    assert_eq!(
        evaluate(&walk.model, &properties, &last.state).1,
        Some(failure.clone())
    );
    // The shortest counterexample has 8 steps.
    assert!(path.steps.len() <= 12, "{} steps", path.steps.len());
    let actions: Vec<_> = path.steps.iter().map(|step| step.action).collect();
    for left_out in 0..actions.len() {
        let mut state = path.init.clone();
        let mut others = actions.clone();
        others.remove(left_out);
        for action in others {
            if walk.model.is_possible(&state, &action) {
                state = walk.model.next_state(&state, action).unwrap_or(state);
            }
            assert_ne!(
                evaluate(&walk.model, &properties, &state).1,
                Some(failure.clone())
            );
        }
    }
    // The indices of the actions are the ones that the explorer uses.
    let mut state = path.init.clone();
    for step in &path.steps {
        let mut all = Vec::new();
        walk.model.actions(&state, &mut all);
        assert_eq!(all[step.index], step.action);
        state = walk.model.next_state(&state, step.action).expect("a step");
    }
}

/// A toy model of switches, numbered from 0. Its invariant is violated when all `bad` switches are
/// on. Turning on switch 63 panics if switch 62 is on.
struct Switches {
    count: u8,
    bad: &'static [u8],
}

kinds! {
    step Even: "an even switch",
    step Odd: "an odd switch",
    fault Lightning: "lightning",
}

impl Model for Switches {
    type State = u64;
    type Action = u8;

    fn init_states(&self) -> Vec<u64> {
        vec![0]
    }

    fn actions(&self, _: &u64, actions: &mut Vec<u8>) {
        actions.extend(0..self.count);
    }

    fn next_state(&self, state: &u64, action: u8) -> Option<u64> {
        let panics = action == 63 && state & (1 << 62) != 0;
        assert!(!panics, "short circuit");
        let next = state | 1 << action;
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        fn dark(model: &Switches, state: &u64) -> bool {
            let all = model.bad.iter().all(|bad| state & (1 << bad) != 0);
            model.bad.is_empty() || !all
        }
        vec![
            Property::always("dark", dark),
            Property::sometimes("first", |_, state| state & 1 != 0),
            Property::sometimes("dawn", |_, _| false),
        ]
    }
}

impl Expand for Switches {
    type Memory = ();
}

impl Checked for Switches {
    fn info(&self) -> ModelInfo {
        ModelInfo::unmodified("switches", self.count.to_string(), String::new())
    }

    fn lines(&self, _: Option<&u64>, state: &u64) -> Vec<StateLine> {
        vec![StateLine {
            text: format!("{state:b}"),
            changed: true,
        }]
    }

    fn sent(&self, _: &u64, _: &u64) -> Vec<String> {
        Vec::new()
    }

    fn action_to_json(&self, action: &u8) -> serde_json::Value {
        (*action).into()
    }

    fn violated(&self, _: &u64) -> Vec<&'static str> {
        Vec::new()
    }

    fn explain(&self, _: &str, _: Option<(&u64, &u8)>, _: &u64) -> Option<String> {
        None
    }

    fn diagram(&self, _: &[(u64, Option<u8>)]) -> Diagram {
        Diagram {
            title: String::new(),
            lanes: Vec::new(),
            rows: Vec::new(),
            undelivered: Vec::new(),
            violation: None,
        }
    }
}

impl RandomWalk for Switches {
    fn kind(action: &u8) -> usize {
        let name = match *action {
            u8::MAX => Event::Lightning, // No switch has this number.
            even if even.is_multiple_of(2) => Event::Even,
            _ => Event::Odd,
        };
        name as usize
    }

    fn parties(_: &u8) -> [u8; 2] {
        [0, 0]
    }

    fn message(_: &u8) -> Option<u32> {
        None
    }

    fn goals(&self, state: &u64) -> Goals {
        smallvec![u64::from(state.count_ones())]
    }
}

/// Draws the same switches for each run.
struct Same {
    count: u8,
    bad: &'static [u8],
}

impl Swarm for Same {
    type Model = Switches;

    fn draw(&self, _: &mut Rng) -> Switches {
        let Self { count, bad } = *self;
        Switches { count, bad }
    }
}

impl Labels for Same {
    fn kinds(&self) -> &'static [EventKind] {
        KINDS
    }

    fn expects(&self, kind: usize) -> bool {
        !matches!(EVENTS[kind], Event::Odd)
    }

    fn goals(&self) -> &'static [&'static str] {
        &["switches on"]
    }
}

#[test]
fn a_walk_is_shrunk_to_the_steps_that_matter() {
    let bad = &[3, 17, 40];
    let swarm = Same { count: 60, bad };
    for seed in 1..20 {
        let walk = walk(&swarm, seed, 1000);
        assert_eq!(walk.failure, Some(Failure::Invariant("dark")));
        let (path, panicking) = shrink::shrink(&walk, &Failure::Invariant("dark"));
        let taken: BTreeSet<_> = path.steps.iter().map(|step| step.action).collect();
        assert_eq!(taken, BTreeSet::from(*bad));
        assert_eq!((path.steps.len(), panicking), (3, None));
    }
}

#[test]
fn panic_is_found_shrunk_and_reported_with_its_message() {
    let swarm = Same {
        count: 64,
        bad: &[],
    };
    let stats = swarm.batch(1..50, 1000, &|| false);
    let seed = stats
        .failed_seed
        .expect("one of them has switch 62 on before 63");
    let (text, report) = swarm.describe(seed, 1000).expect("it panics again");
    assert!(text.contains("shrunk from "), "{text}");
    assert_eq!(report.trace.steps.len(), 1);
    assert!(text.contains("then 63\n  PANIC: short circuit"), "{text}");
}

#[test]
fn expected_events_that_never_occur_are_reported() {
    let swarm = Same { count: 9, bad: &[] };
    let stats = swarm.batch(1..5, 1000, &|| false);
    // Odd switches occur although they are not expected. Lightning is expected but never occurs.
    assert_eq!(stats.kinds, [20, 16, 0]);
    assert_eq!(stats.missing_events(&swarm), ["lightning"]);
    assert_eq!(stats.missing_witnesses(), ["dawn"]);
    assert_eq!((stats.steps, stats.longest), (36, 9));
    assert_eq!(stats.witnesses["first"], 4);
    let reached = stats.goals[0];
    assert_eq!((reached.runs, reached.total, reached.most), (4, 36, 9));
}

#[test]
fn failed_run_or_missing_event_fails_the_simulation() {
    let made = |runs, failed_seed| Stats {
        runs,
        failed_seed,
        ..Stats::default()
    };
    for (stats, has_missing_events, expected) in [
        (made(10, None), false, Verdict::Passed),
        (made(10, None), true, Verdict::Failed),
        (made(9, None), true, Verdict::Incomplete),
        (made(9, Some(9)), false, Verdict::Failed),
        (made(10, Some(10)), true, Verdict::Failed),
    ] {
        assert_eq!(verdict(&stats, 10, has_missing_events, false).0, expected);
    }
    // With a mutant, a failed run is the expected result.
    let with_mutant = |stats| verdict(&stats, 10, false, true).0;
    assert_eq!(with_mutant(made(9, Some(9))), Verdict::Passed);
    assert_eq!(with_mutant(made(9, None)), Verdict::Incomplete);
    assert_eq!(with_mutant(made(10, None)), Verdict::Failed);
}

#[test]
fn lowest_failed_seed_is_reported() {
    let failed_seed = |failed_seed| Stats {
        failed_seed,
        ..Stats::default()
    };
    let mut stats = failed_seed(None);
    for other in [Some(9), None, Some(4), Some(7)] {
        stats.add(&failed_seed(other));
    }
    assert_eq!(stats.failed_seed, Some(4));
}
