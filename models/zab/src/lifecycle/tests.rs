//! Tests of the delay-bounded search.

use super::bounds::Bounds;
use super::life;
use super::model::{Lifecycle, RECOVERS, STABLE, safety};
use super::server::Input;
use super::world::World;
use keepright_engine::explore::checked::Checked as _;
use keepright_engine::explore::exploration::Exploration as _;
use keepright_engine::search::engine::{End, Limits};
use keepright_properties::Mutant;
use keepright_zab::{Difference, Message};
use std::collections::BTreeSet;

fn model(bounds: Bounds, mutant: Mutant) -> Lifecycle {
    let safety = safety().into_iter().map(|it| it.id);
    let ids = Vec::from_iter(safety.chain([RECOVERS.id, STABLE.id]));
    let mutant = (mutant != Mutant::Unmodified).then_some(("mutant", mutant));
    Lifecycle::new(bounds, mutant, &ids)
}

/// Returns the state before each step of the run without deviations, and its last state.
fn states(model: &Lifecycle) -> Vec<World> {
    let mut all = vec![model.start()];
    while let Some(mut world) = all.last().filter(|it| !model.has_ended(it)).cloned() {
        model.step(&mut world);
        all.push(world);
    }
    all
}

#[test]
fn only_sizes_differ_from_the_configuration_of_a_server() {
    for life in life::ALL {
        let bounds = Bounds::new(life.name, 3, 0, 0);
        let differences = model(bounds, Mutant::Unmodified)
            .info()
            .differences
            .unwrap();
        let setting = life.reconfigures().then_some("reconfig_enabled=on (off)");
        assert_eq!(differences.features, Vec::from_iter(setting));
        // A duration ends with its unit.
        let is_size = |it: &String| {
            it.trim_end_matches(')')
                .ends_with(|c: char| c.is_ascii_digit())
        };
        assert!(differences.limits.iter().all(is_size), "{differences:?}");
    }
}

#[test]
fn every_life_completes_with_each_number_of_servers() {
    for life in life::ALL {
        for voters in life.min_voters..=life.max_members {
            for observers in 0..=u8::from(voters < life.max_members) {
                let bounds = Bounds::new(life.name, voters, observers, 0);
                let run = model(bounds, Mutant::Unmodified).run(Limits::none(1), "");
                let why = run.counterexample.as_ref().map(|it| &it.trace.explanation);
                assert!(run.found(RECOVERS.witness_id), "{bounds}: {why:?}");
            }
        }
    }
}

#[test]
fn lives_use_each_kind_of_synchronization_and_flow_control() {
    let mut kinds = BTreeSet::new();
    for life in ["long", "backlog"] {
        let model = model(Bounds::new(life, 3, 1, 0), Mutant::Unmodified);
        for next in states(&model).iter().filter_map(|it| model.next(it)) {
            let Input::Deliver(envelope) = next.input else {
                continue;
            };
            kinds.extend(match &envelope.message {
                Message::Sync(sync) => Some(match sync.step {
                    Difference::Diff { .. } => "DIFF",
                    Difference::Trunc { .. } => "TRUNC",
                    Difference::Snap { .. } => "SNAP",
                }),
                Message::Fetch(_) => Some("Fetch"),
                Message::Inform(_) => Some("Inform"),
                _ => None,
            });
        }
    }
    assert_eq!(
        Vec::from_iter(kinds),
        ["DIFF", "Fetch", "Inform", "SNAP", "TRUNC"]
    );
}

#[test]
fn search_takes_each_kind_of_deviation() {
    let model = model(Bounds::new("long", 3, 0, 1), Mutant::Unmodified);
    let mut kinds = BTreeSet::new();
    for world in states(&model).iter().filter(|it| it.stage == 1) {
        for deviation in model.deviations(world, &model.next(world).unwrap()) {
            let text = format!("{deviation:?}");
            kinds.extend(text.split(['(', ' ']).next().map(str::to_owned));
        }
    }
    assert_eq!(kinds.len(), 14, "{kinds:?}");
}

#[test]
fn caches_and_jumps_of_the_clock_change_no_state() {
    let bounds = Bounds::new("short", 3, 0, 0);
    let expected = states(&model(bounds, Mutant::Unmodified));
    let mut plain = model(bounds, Mutant::Unmodified);
    plain.disable_caches();
    assert!(states(&plain) == expected);
}

#[test]
fn bug_that_needs_a_deviation_is_found_only_with_one() {
    let end = |deviations| {
        let model = model(Bounds::new("short", 3, 0, deviations), Mutant::GapAccepted);
        model.run(Limits::none(1), "").outcome.end
    };
    assert_eq!([end(0), end(1)], [End::Complete, End::Violation]);
}

#[test]
fn stall_is_explained_by_its_phase_and_its_messages() {
    let model = model(Bounds::new("backlog", 3, 0, 0), Mutant::SnapshotNotSent);
    let trace = model.run(Limits::none(1), "").counterexample.unwrap().trace;
    let why = trace.explanation.unwrap();
    assert!(why.contains("server 1 is in the broadcast phase"), "{why}");
    assert!(why.contains("s1 to s3: Fetch("), "{why}");
    assert!(trace.steps.len() < 40, "{}", trace.steps.len());
}
