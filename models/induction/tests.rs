//! Tests that the induction holds, that its enumeration is complete, and that it fails for mutants.

use crate::induct::check;
use crate::lemmas::{GHOST_LEMMAS, MESSAGE_LEMMAS, SERVER_LEMMAS};
use crate::options::Options;
use crate::report::Report;
use crate::universe::Universe;
use std::collections::BTreeSet;
use verification::Mutant;

const SMALL: Universe = Universe {
    epochs: 2,
    max_history: 1,
    pending_saves: false,
    snapshots: false,
};

/// A universe with pending saves. One epoch is enough for most durability bugs.
const SLOW: Universe = Universe {
    epochs: 1,
    max_history: 1,
    pending_saves: true,
    snapshots: false,
};

/// A universe with snapshots, in which a leader may have discarded transactions that a follower
/// needs.
const WITH_SNAPSHOTS: Universe = Universe {
    snapshots: true,
    ..SMALL
};

/// The historical bugs that the tests and the lemma tables in the spec refer to.
const BUGS: [(&str, Mutant); 5] = [
    ("zk1154", Mutant::DiffWithinRange),
    ("zk1264", Mutant::CurrentAtUpToDate),
    ("zk1291", Mutant::LeaderPromisesNothing),
    ("zk1319", Mutant::DiffForSnap),
    ("zk3911", Mutant::SaveAtUpToDate),
];

fn run(options: Options<'_>) -> Report {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    check(Options { threads, ..options })
}

fn assert_holds(report: &Report) {
    let violated = report
        .violations
        .values()
        .map(|(_, first)| first.to_string());
    assert_eq!(violated.collect::<Vec<_>>(), Vec::<String>::new());
    assert!(report.is_complete && report.steps > 10_000, "{report:?}");
}

#[test]
fn lemmas_are_inductive() {
    assert_holds(&run(Options::of(SMALL)));
}

#[test]
fn lemmas_are_inductive_with_pending_saves() {
    for (epochs, max_history) in [(1, 2), (2, 0)] {
        assert_holds(&run(Options::of(Universe {
            epochs,
            max_history,
            ..SLOW
        })));
    }
}

#[test]
fn lemmas_are_inductive_with_snapshots() {
    assert_holds(&run(Options::of(WITH_SNAPSHOTS)));
}

/// The induction is sound only if it enumerates every state that satisfies the lemmas.
#[test]
#[ignore = "slow; tests/all.sh runs it"]
fn enumeration_contains_the_result_of_every_step() {
    let of_two = Universe {
        epochs: 1,
        max_history: 2,
        ..SMALL
    };
    let of_snapshots = Universe {
        snapshots: true,
        ..of_two
    };
    for universe in [of_two, SMALL, SLOW, of_snapshots] {
        assert_holds(&run(Options {
            is_thorough: true,
            ..Options::of(universe)
        }));
    }
}

/// Enumerating a large universe takes long, so the enumeration itself must be cancellable.
#[test]
fn stops_when_cancelled() {
    let report = run(Options {
        is_cancelled: &|| true,
        ..Options::of(Universe {
            epochs: 3,
            max_history: 4,
            pending_saves: false,
            snapshots: false,
        })
    });
    assert!(!report.is_complete && report.steps == 0, "{report:?}");
}

/// Returns the ids that a mutant violates in the first batch that has a violation.
fn violated_by(mutant: Mutant, universe: Universe) -> BTreeSet<&'static str> {
    let report = run(Options {
        mutant,
        finds_all: false,
        ..Options::of(universe)
    });
    report.violations.into_keys().collect()
}

/// Returns the mutant or historical bug with this name.
fn mutant_named(name: &str) -> Mutant {
    let letters = name.split('_').flat_map(|word| {
        let mut letters = word.chars();
        let first = letters.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(letters)
    });
    let letters: String = letters.collect();
    let mut all = Mutant::ALL.iter().copied();
    let bug = BUGS.into_iter().find(|(bug, _)| *bug == name);
    let mutant = all.find(|mutant| format!("{mutant:?}") == letters);
    mutant.or(bug.map(|(_, mutant)| mutant)).expect(name)
}

#[test]
fn every_lemma_is_in_the_spec_with_a_mutant_that_breaks_it() {
    let chapter = include_str!("../../spec/verification/induction.md");
    let rows = chapter.lines().filter_map(|line| {
        let (id, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
        let (_, mutant) = rest.strip_suffix("` |")?.rsplit_once(" | `")?;
        Some((id, mutant))
    });
    let rows: Vec<_> = rows.collect();
    let found: Vec<_> = rows.iter().map(|(id, _)| *id).collect();
    let of_ghost = GHOST_LEMMAS.iter().map(|(id, _)| *id);
    let of_servers = SERVER_LEMMAS.iter().map(|(id, _)| *id);
    let of_messages = MESSAGE_LEMMAS.iter().map(|(id, _)| *id);
    let known: Vec<_> = of_ghost.chain(of_servers).chain(of_messages).collect();
    assert_eq!(found, known);
    let mutants: BTreeSet<_> = rows.iter().map(|(_, mutant)| *mutant).collect();
    for mutant in mutants {
        let mut violated = violated_by(mutant_named(mutant), SMALL);
        violated.extend(violated_by(mutant_named(mutant), SLOW));
        for (id, _) in rows.iter().filter(|(_, by)| *by == mutant) {
            if !violated.contains(id) {
                // The mutant violates other lemmas in an earlier batch.
                let report = run(Options {
                    mutant: mutant_named(mutant),
                    ..Options::of(SMALL)
                });
                violated.extend(report.violations.into_keys());
            }
            assert!(
                violated.contains(id),
                "{mutant} breaks {violated:?}, not {id}"
            );
        }
    }
}

#[test]
fn a_step_that_the_specification_forbids_breaks_the_induction() {
    let violated = violated_by(Mutant::CurrentWithoutAccepted, SMALL);
    assert!(violated.contains("refinement"), "{violated:?}");
}

#[test]
fn other_mutants_break_the_induction_too() {
    let of_two = Universe {
        epochs: 1,
        max_history: 2,
        pending_saves: false,
        snapshots: false,
    };
    for (name, universe) in [
        ("serve_before_quorum", SMALL),
        ("stale_proposal_accepted", SMALL),
        ("gap_accepted", of_two),
        ("ack_before_saved", SLOW),
        ("promise_before_saved", SLOW),
        ("directory_not_flushed", SLOW),
        ("zk1319", WITH_SNAPSHOTS),
    ] {
        assert!(
            !violated_by(mutant_named(name), universe).is_empty(),
            "{name}"
        );
    }
}
