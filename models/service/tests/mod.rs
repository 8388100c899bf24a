//! Tests of the service model: its mutants, its state counts and its reductions.
//!
//! [`tables`] and [`walks`] use parts of the model to test the service without a search.

/// Returns an error with the formatted message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}

mod alone;
mod reductions;
mod tables;
mod walks;

use crate::alone::Alone;
use crate::bounds::Bounds;
use crate::script::{EMPTY, Op, Scenario, without_reconnect};
use crate::{BOUNDS, Model, NAME, diagnosis, mutants, record, unmodified};
use search::engine::{self, End, Limits, Outcome, Progress};
use service::Config;
use stateright::Model as _;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Set once a read view has served a request and was compared with the service.
pub(super) static VIEWED: AtomicBool = AtomicBool::new(false);

/// The result of a check. An error describes what the server does wrong.
type Verdict = Result<(), String>;

/// Returns a server that leads alone, and whose only session has been closed.
fn lone_server() -> Alone {
    const CLOSES: Scenario = Scenario {
        clients: &[without_reconnect(1, 1).sends(&[Op::Close])],
        ..EMPTY
    };
    let model = unmodified(Bounds::new(&CLOSES).on(1));
    let mut world = model.init_states().remove(0);
    while let Some(next) = model
        .next_states(&world)
        .into_iter()
        .find(|it| *it != world)
    {
        world = next;
    }
    let server = world.server(crate::FIRST_LEADER);
    let config = Config {
        hold_connections: true,
        extended_types: true,
        ..model.config(&server)
    };
    Alone::new(&server, &config, 0).expect("the server has applied a transaction")
}

fn explore(model: &Model, threads: usize) -> Outcome {
    let limits = Limits {
        max_states: Some(2_000_000),
        ..Limits::none_in_tests(threads)
    };
    engine::search(model, limits, &Progress::default())
}

fn of(scenario: &str) -> Bounds {
    Bounds::of(scenario, &[])
}

impl Bounds {
    /// Returns these bounds with the reductions disabled.
    fn without_reductions(self) -> Self {
        Self {
            unreduced: true,
            ..self
        }
    }

    /// Returns whether these bounds include every run that `other` includes.
    fn covers(&self, other: &Self) -> bool {
        self.scenario == other.scenario
            && self.servers == other.servers
            && self.unreduced == other.unreduced
            && self.operations >= other.operations
            && self.elections >= other.elections
            && self.crashes >= other.crashes
            && self.reconnects >= other.reconnects
            && self.expirations >= other.expirations
            && self.snapshots >= other.snapshots
            && self.sweeps >= other.sweeps
    }
}

#[test]
fn default_bounds_cover_every_service_mutant() {
    for mutant in mutants::ALL {
        let bounds = mutant.bounds;
        let covered = BOUNDS.iter().any(|default| default.covers(&bounds));
        assert!(covered, "{}: no default bounds cover {bounds}", mutant.name);
    }
}

#[test]
fn linearizability_violation_names_the_deletion_of_an_unused_znode() {
    let model = unmodified(of("ttl"));
    let mut world = model.init_states().remove(0);
    let mut requests = record::RequestLog::new(2);
    requests.sent(record::deletion(0));
    requests.sent(record::expiry(1));
    requests.sent(record::slot(0, 0));
    requests.returned(record::slot(0, 0), record::Ret::Version(7));
    world.record = model.records.share(requests);
    let why = diagnosis::writes_linearizable(&model, &world).expect("no set returns version 7");
    assert!(
        why.contains("the leader's deletion of the unused /t"),
        "{why}"
    );
    assert!(why.contains("client 2's expiry"), "{why}");
}

#[test]
fn service_state_counts_do_not_depend_on_the_number_of_threads() {
    let bounds = of("watches").with(1, 0, 0, 0);
    let one = explore(&unmodified(bounds), 1);
    let four = explore(&unmodified(bounds), 4);
    assert_eq!(
        (one.distinct, one.generated, one.depth),
        (four.distinct, four.generated, four.depth)
    );
}

/// A change in these counts means that the service or its model has changed. Explain why in the
/// commit message.
#[test]
fn service_state_counts_are_as_recorded() {
    let recorded = [
        (of("moves"), 13, 10),
        (of("streams"), 204, 12),
        (of("watches"), 183, 13),
        (of("ephemerals").with(0, 0, 0, 1), 2_463, 17),
    ];
    for (bounds, distinct, depth) in recorded {
        let outcome = explore(&unmodified(bounds), 2);
        assert_eq!(outcome.end, End::Complete, "{bounds}");
        let found = (outcome.distinct, outcome.depth);
        assert_eq!(found, (distinct, depth), "service {bounds}");
    }
}

#[test]
fn recorded_service_rows_match_the_default_bounds_and_small_counts() {
    let record = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../spec/checked.txt"
    ))
    .unwrap();
    let mut rows = record.lines().filter(|line| line.starts_with(NAME));
    for bounds in BOUNDS {
        let row = rows.next().expect("a row for each of the default bounds");
        let start = format!("{NAME} | {bounds} | ");
        let counts = row.strip_prefix(&start);
        let counts = counts.unwrap_or_else(|| panic!("{row} does not start with {start}"));
        let distinct = counts.split(' ').next().and_then(|word| word.parse().ok());
        if distinct.is_none_or(|distinct: usize| distinct < 10_000) {
            let outcome = explore(&unmodified(*bounds), 2);
            let found = format!("{} | {}", outcome.distinct, outcome.depth);
            assert_eq!(found, counts, "{start}");
        }
    }
    assert_eq!(rows.next(), None, "no row of other bounds");
    assert!(VIEWED.load(Relaxed));
}

#[test]
fn hashed_and_exact_state_counts_agree() {
    for (scenario, elections, reconnects) in [("moves", 0, 1), ("locks", 0, 0), ("registers", 1, 0)]
    {
        let bounds = of(scenario).with(elections, 0, reconnects, 0).sending(1);
        let compared = Box::<dyn explore::exploration::Exploration>::from(unmodified(bounds))
            .compare(Limits::none_in_tests(1));
        assert!(compared.agree(), "{}", compared.line());
    }
}
