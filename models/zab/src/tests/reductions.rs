//! Tests that reduced and unreduced searches reach the same verdicts.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::bounded::bounds::{Bounds, Weights};
use crate::bounded::catalogue;
use crate::bounded::features::*;
use crate::bounded::model::Environment;
use crate::bounded::state::World;
use crate::bounded::successors::SuccessorCache;
use crate::liveness::recovery_time::environment;
use crate::mutants::cases;
use keepright_engine::search::engine::{self, End, Limits, Outcome, Progress};
use keepright_engine::search::intern::fingerprint;
use keepright_zab::Message;
use stateright::Model as _;
use std::collections::BTreeSet;

fn search(model: &Environment) -> Outcome {
    engine::search(model, Limits::none_in_tests(1), &Progress::default())
}

#[test]
fn symmetry_preserves_verdicts_and_depths_with_each_kind_of_event() {
    let one = Bounds::new(2, 1, 0, 0);
    let two = Bounds::new(2, 2, 1, 0);
    for (name, bounds) in [
        ("zab", one.with(OBSERVER | WIPE)),
        ("zab", two.with(SNAPSHOT)),
        ("zab", two.with(LINK_FAILURE)),
        ("zab", two.with(COUNTER)),
        ("zab", one.with(PENDING | OUTAGE)),
        ("zab", one.with(DISK_ERROR)),
        ("replaced", Bounds::new(3, 0, 0, 0).with(WIPE)),
    ] {
        let spec = catalogue::find(name).expect("it is in the catalogue");
        let [reduced, full] = [bounds, bounds.without_reductions()].map(|bounds| {
            let outcome = search(&spec.unmodified(bounds));
            let found = outcome.discoveries.iter().map(|it| (it.property, it.depth));
            (outcome.end, outcome.depth, Vec::from_iter(found))
        });
        assert_eq!(reduced, full, "{name} {bounds}");
    }
}

#[test]
#[should_panic(expected = "the symmetry reduction is not valid")]
fn search_detects_handlers_that_are_not_symmetric() {
    let spec = catalogue::find("zab").expect("it is in the catalogue");
    let mut model = spec.unmodified(Bounds::new(3, 1, 0, 0));
    let weighted = Bounds {
        weights: Weights::of_three([3, 1, 1]),
        ..model.bounds
    };
    model.zab.config.membership = weighted.membership();
    search(&model);
}

#[test]
fn stale_messages_reach_their_handlers() {
    let spec = catalogue::find("zab").expect("it is in the catalogue");
    let worlds = all_states(&spec.unmodified(Bounds::new(2, 1, 1, 0)));
    let has_stale_ack = |world: &World| {
        world.network().any(|it| {
            let epoch = world.state(it.dst).and_then(|state| state.broadcast());
            matches!(it.message, Message::Ack(ack) if epoch.is_some_and(|it| it.epoch > ack.epoch))
        })
    };
    assert!(worlds.iter().any(has_stale_ack));
}

/// Returns all states of a search, including those within macro steps.
fn all_states(model: &Environment) -> Vec<World> {
    let all = std::sync::Mutex::new(Vec::new());
    let memory = SuccessorCache::default();
    let visit = |world: &World, _| {
        let mut all = all.lock().expect("no thread panics");
        all.push(world.clone());
        if model.bounds.por {
            model.each_macro_step(&memory, world, |path| all.extend_from_slice(path));
        }
    };
    let outcome = engine::search_and_visit(
        model,
        Limits::none_in_tests(1),
        &Progress::default(),
        &visit,
    );
    assert_eq!(outcome.end, End::Complete);
    all.into_inner().expect("no thread panics")
}

#[test]
fn por_preserves_the_states_of_running_servers() {
    for (name, bounds) in [
        ("zab", Bounds::new(2, 1, 1, 1).with(PENDING)),
        ("zab", Bounds::new(3, 1, 0, 0).with(SNAPSHOT)),
        ("production", Bounds::new(2, 1, 1, 0).with(BATCHES)),
        ("fresh", Bounds::new(2, 1, 0, 1).with(LINK_FAILURE)),
    ] {
        let spec = catalogue::find(name).expect("it is in the catalogue");
        let bounds = bounds.without_reductions();
        let [all, reduced] = [bounds, bounds.with_por()].map(|bounds| {
            let servers = |world: &World| {
                let hashes = world.ids().map(|id| world.state(id).map(fingerprint));
                Some((hashes.collect::<Option<Vec<_>>>()?, world.budget.code()))
            };
            BTreeSet::from_iter(
                all_states(&spec.unmodified(bounds))
                    .iter()
                    .filter_map(servers),
            )
        });
        assert!(
            all == reduced,
            "{name} {bounds}: {} of {}",
            reduced.len(),
            all.len()
        );
    }
}

#[test]
fn one_batch_and_one_delay_exercise_flow_control() {
    let spec = catalogue::find("production").expect("it is in the catalogue");
    let model = spec.unmodified(spec.bounds[0]);
    let worlds = all_states(&model);
    let servers = || {
        worlds
            .iter()
            .flat_map(|it| it.ids().filter_map(|id| it.state(id)))
    };
    let early = || servers().filter_map(|it| it.receive_window.early());
    assert!(early().any(|it| it.commit.is_some() && !it.proposals.is_empty()));
    assert!(servers().any(|it| it.progress(keepright_types::ServerId(1)).is_stalled));
    assert!(
        servers().any(|it| it.committed().counter() == 1),
        "half of the batch is committed"
    );
    let mut messages = worlds.iter().flat_map(World::network);
    assert!(messages.any(|it| matches!(it.message, Message::Fetch(_))));
}

#[test]
fn por_hides_no_mutant_or_bug() {
    // The other cases take too long.
    let is_small = |it: Bounds| it.writes + it.timeouts + it.crashes <= 2;
    for case in cases::all().filter(|case| case.model == "zab" && is_small(case.bounds)) {
        let bounds = case.bounds.with_por();
        let model = environment(
            case.spec().setting,
            bounds,
            case.mutant,
            &[case.invariant],
            false,
        );
        let outcome = search(&model);
        assert_eq!(outcome.end, End::Violation, "{} is hidden", case.name);
        // The counterexample is expanded into single steps of the unreduced model.
        let path = outcome.path(&model, &outcome.discoveries[0]);
        let violated = model.property(case.invariant);
        assert!(!(violated.condition)(&model, path.last()), "{}", case.name);
    }
}
