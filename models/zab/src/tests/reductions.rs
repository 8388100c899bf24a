//! Tests that reduced and unreduced searches reach the same verdicts.
//!
//! The tests use small bounds. They cover the unmodified protocol in each model and most mutants.
//! Cases that are too large for an unreduced search are counted, so that the coverage cannot shrink
//! unnoticed.
//!
//! Spec: `spec/verification/zab-models.md`.

#![allow(clippy::disallowed_macros)] // The test harness captures the output.

use crate::bounded::bounds::{Bounds, Reconfiguration};
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::features::{BATCHES, LINK_FAILURE, PENDING};
use crate::bounded::model::{Environment, Setting};
use crate::bounded::state::World;
use crate::bounded::successors::SuccessorCache;
use crate::bugs::case::Case;
use crate::liveness::convergence::environment;
use crate::mutants::cases;
use keepright_engine::search::engine::{self, End, Expand as _, Limits, Progress};
use keepright_engine::search::intern::fingerprint;
use keepright_properties::Mutant;
use keepright_zab::{Message, State};
use stateright::Model as _;
use std::collections::{BTreeSet, HashSet};

/// Returns the setting with each reduction disabled in turn, and finally with all disabled.
fn less_reduced_settings(reduced: Setting) -> [(&'static str, Setting); 4] {
    let keeps_obsolete = true;
    let symmetry = false;
    let heartbeats = true;
    [
        (
            "with obsolete datagrams",
            Setting {
                keeps_obsolete,
                ..reduced
            },
        ),
        (
            "without symmetry",
            Setting {
                symmetry,
                ..reduced
            },
        ),
        (
            "with heartbeats",
            Setting {
                heartbeats,
                ..reduced
            },
        ),
        (
            "without any reduction",
            Setting {
                keeps_obsolete,
                symmetry,
                heartbeats,
                ..reduced
            },
        ),
    ]
}

/// The result of a search: how it ended, and the depth of each violation and witness. The total
/// depth is excluded, because delivering an obsolete message can make an unreduced search deeper.
#[derive(Debug, PartialEq)]
struct Verdict {
    end: End,
    discoveries: Vec<(&'static str, usize)>,
}

/// The maximum number of states per search.
const MANY: usize = 100_000;

/// The parameters of a search, except for the reductions.
struct Search<'a> {
    bounds: Bounds,
    mutant: Mutant,
    ids: &'a [&'static str],
    /// Whether to look for witnesses too.
    witnesses: bool,
    /// Whether to stop at the first violation.
    stop_at_first: bool,
}

impl Search<'_> {
    /// Runs the search and returns its verdict and number of states, or `None` if it exceeds the
    /// limit.
    fn run(&self, setting: Setting) -> Option<(Verdict, usize)> {
        self.run_within(setting, MANY)
    }

    fn run_within(&self, setting: Setting, max_states: usize) -> Option<(Verdict, usize)> {
        let environment = environment(setting, self.bounds, self.mutant, self.ids, self.witnesses);
        let limits = Limits {
            stop_at_first: self.stop_at_first,
            max_states: Some(max_states),
            ..Limits::none_in_tests(1)
        };
        let outcome = engine::search(&environment, limits, &Progress::default());
        let found = outcome.discoveries.iter();
        let verdict = Verdict {
            end: outcome.end,
            discoveries: found.map(|d| (d.property, d.depth)).collect(),
        };
        (outcome.end != End::Stopped).then_some((verdict, outcome.distinct))
    }

    /// Asserts that all settings give the same verdict. Returns `false` if the unreduced search
    /// exceeds the limit.
    fn compare(&self, what: &str, spec: &Spec) -> bool {
        let settings = less_reduced_settings(spec.setting);
        let (_, none) = settings[settings.len() - 1];
        let Some((full, states)) = self.run(none) else {
            return false;
        };
        let reduced = self
            .run(spec.setting)
            .expect("a reduced search is within the limit");
        let reductions = |it: &Setting| (it.keeps_obsolete, it.symmetry, it.heartbeats);
        for (name, setting) in &settings[..settings.len() - 1] {
            if [spec.setting, none]
                .iter()
                .any(|done| reductions(done) == reductions(setting))
            {
                continue; // The model does not use every reduction, so this search has already run.
            }
            let (verdict, _) = self
                .run(*setting)
                .expect("a reduced search is within the limit");
            assert_eq!(verdict, reduced.0, "{what} {name}");
        }
        assert_eq!(full, reduced.0, "{what} without any reduction");
        println!("{what}: {} of {states} states", reduced.1);
        true
    }
}

/// Returns small bounds for each optional kind of event.
fn of_each_kind() -> [(&'static str, Bounds); 10] {
    let joining = Some(Reconfiguration::of_range(1, 2, 3));
    let one = Bounds::new(2, 1, 0, 0);
    let two = Bounds::new(2, 2, 1, 0);
    let pending = one.with_pending_saves();
    let with = |bounds: Bounds, change: fn(&mut Bounds)| {
        let mut bounds = bounds;
        change(&mut bounds);
        bounds
    };
    let reconfigure = |bounds| Bounds {
        reconfigure: joining,
        ..bounds
    };
    [
        ("zab", with(one, |b| (b.observers, b.wipes) = (1, 1))),
        ("zab", with(two, |b| b.snapshots = 1)),
        ("zab", with(two, |b| b.link_failures = 1)),
        ("zab", with(two, |b| b.max_counter = 1)),
        ("zab", with(pending, |b| b.outages = 1)),
        ("zab", with(pending, |b| b.disk_errors = 1)),
        ("zab", reconfigure(Bounds::new(2, 1, 1, 0))),
        (
            "zab",
            reconfigure(with(one, |b| (b.writes, b.snapshots) = (2, 1))),
        ),
        ("replaced", with(Bounds::new(3, 1, 0, 0), |b| b.wipes = 1)),
        ("links", with(one, |b| b.link_failures = 1)),
    ]
}

#[test]
fn reductions_preserve_verdicts_and_depths() {
    for (model, bounds) in [
        ("election", Bounds::new(3, 0, 0, 0)),
        ("election", Bounds::new(2, 0, 1, 1)),
        ("zab", Bounds::new(3, 1, 0, 0)),
        ("zab", Bounds::new(3, 2, 0, 0)),
        ("zab", Bounds::new(3, 0, 1, 0)),
        ("zab", Bounds::new(3, 1, 1, 0)),
        ("zab", Bounds::new(3, 0, 0, 1)),
        ("zab", Bounds::new(3, 1, 0, 0).with_pending_saves()),
        ("zab", Bounds::new(2, 1, 1, 0).with_pending_saves()),
        ("ensemble", Bounds::new(3, 0, 0, 0)),
        ("ensemble", Bounds::new(2, 1, 1, 0)),
        ("ensemble", Bounds::new(2, 0, 1, 1)),
        ("ensemble", Bounds::new(2, 1, 1, 0).with_pending_saves()),
    ]
    .into_iter()
    .chain(of_each_kind())
    {
        let spec = catalogue::find(model).expect("it is in the catalogue");
        let search_case = Search {
            bounds,
            mutant: Mutant::Unmodified,
            ids: &spec.invariants(),
            witnesses: true,
            stop_at_first: false,
        };
        let what = format!("{model} {bounds}");
        assert!(search_case.compare(&what, spec), "{what} is too large");
    }
}

/// Returns the ids of the violations and witnesses, without their depths.
fn found(search_case: &Search, spec: &Spec) -> Option<BTreeSet<&'static str>> {
    let (verdict, _) = search_case.run(spec.setting)?;
    Some(verdict.discoveries.into_iter().map(|(id, _)| id).collect())
}

#[test]
fn por_preserves_verdicts() {
    let spec = catalogue::find("zab").expect("it is in the catalogue");
    let pending = Bounds::new(3, 1, 0, 1).with_pending_saves();
    let ids = spec.invariants();
    for bounds in [
        Bounds::new(3, 2, 1, 0),
        Bounds::new(3, 0, 2, 0),
        Bounds::new(3, 1, 0, 1),
        Bounds::new(2, 2, 1, 1),
        Bounds::new(4, 1, 1, 0),
        pending,
        // A server that is a quorum by itself can time out only before its epoch starts.
        Bounds::new(1, 1, 1, 1).with_pending_saves(),
        Bounds::new(2, 2, 1, 1).with_pending_saves(),
        Bounds {
            outages: 1,
            ..Bounds::new(2, 1, 0, 0).with_pending_saves()
        },
        Bounds {
            disk_errors: 1,
            ..Bounds::new(2, 1, 1, 0).with_pending_saves()
        },
    ] {
        let search_case = |bounds| Search {
            bounds,
            mutant: Mutant::Unmodified,
            ids: &ids,
            witnesses: true,
            stop_at_first: false,
        };
        let all = found(&search_case(bounds), spec).expect("the search is within the limit");
        let por = found(&search_case(bounds.with_por()), spec)
            .expect("a reduced search is within the limit");
        assert_eq!(por, all, "{bounds}");
    }
}

/// Returns every reachable combination of storage contents and remaining budget, ignoring server
/// ids.
fn storage_contents(bounds: Bounds) -> HashSet<(Vec<u64>, u64)> {
    let spec = catalogue::find("zab").expect("it is in the catalogue");
    let environment = environment(spec.setting, bounds, Mutant::Unmodified, &[], false);
    let mut memory = SuccessorCache::default();
    Environment::grow_caches(&mut memory);
    let mut next = environment.init_states();
    let mut known: HashSet<u64> = next.iter().map(|world| world.fingerprint).collect();
    let mut storage_contents = HashSet::new();
    while !next.is_empty() {
        let mut note = |world: &World| {
            let written = |id| {
                let process = world.server(id).get();
                let newest = process.state.as_ref().map(State::storage);
                fingerprint(newest.unwrap_or(&process.disk))
            };
            let mut written: Vec<_> = world.ids().map(written).collect();
            written.sort_unstable();
            storage_contents.insert((written, world.budget.code()));
        };
        for world in &next {
            note(world);
            if bounds.por {
                environment.each_macro_step(&memory, world, |way| way.iter().for_each(&mut note));
            }
        }
        let mut found = Vec::new();
        for worlds in next.chunks(64) {
            environment.successors(&memory, worlds, &mut found);
        }
        let states = found.into_iter().map(|next| next.state);
        next = states
            .filter(|world| known.insert(world.fingerprint))
            .collect();
        Environment::grow_caches(&mut memory);
    }
    storage_contents
}

/// This is stronger than equal verdicts: the reduction reaches the same storage contents with the
/// same budgets.
#[test]
fn por_preserves_reachable_storage_contents() {
    for bounds in [
        Bounds::new(3, 1, 1, 0),
        Bounds::new(3, 0, 2, 0),
        Bounds::new(3, 1, 0, 1),
        Bounds::new(3, 1, 0, 0).with_pending_saves(),
        Bounds::new(2, 2, 2, 1),
        Bounds::new(2, 1, 1, 1).with_pending_saves(),
    ] {
        let all = storage_contents(bounds);
        let por = storage_contents(bounds.with_por());
        assert!(all.len() > 10, "{bounds}");
        println!("{bounds}: {} of {}", por.len(), all.len());
        assert_eq!(por, all, "{bounds}");
    }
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
fn reductions_with_flow_control_preserve_the_states_of_running_servers() {
    for (name, bounds) in [
        ("production", Bounds::new(2, 1, 1, 0)),
        ("production", Bounds::new(2, 1, 0, 1).with(PENDING)),
        ("fresh", Bounds::new(2, 1, 0, 1)),
    ] {
        let spec = catalogue::find(name).expect("it is in the catalogue");
        let bounds = bounds.with(BATCHES | LINK_FAILURE);
        let [all, reduced] = [bounds.without_reductions(), bounds.with_por()].map(|bounds| {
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
    let early = || servers().filter_map(|it| it.inflow.early());
    assert!(early().any(|it| it.commit.is_some() && !it.proposals.is_empty()));
    assert!(servers().any(|it| it.progress(keepright_types::ServerId(1)).is_stalled));
    assert!(
        servers().any(|it| it.committed().counter() == 1),
        "half of the batch is committed"
    );
    let mut messages = worlds.iter().flat_map(World::network);
    assert!(messages.any(|it| matches!(it.message, Message::Fetch(_))));
}

/// A different invariant may be violated first, because a server that learns of a commit earlier
/// rejects its truncation.
#[test]
fn por_hides_no_mutant_or_bug() {
    let cases = cases::all().filter(|case| case.model == "zab");
    let spec = catalogue::find("zab").expect("it is in the catalogue");
    let mut compared = 0;
    let mut passed = 0;
    let mut searched = Vec::new();
    for case in cases {
        let name = case.name;
        let mut ids = spec.invariants();
        ids.retain(|id| *id != keepright_properties::refinement::ID);
        ids.push(case.invariant);
        ids.sort_unstable();
        ids.dedup();
        let Ok(bounds) = spec.validate(case.bounds.with_por()) else {
            continue; // The reduction does not support these kinds of events.
        };
        compared += 1;
        let search = (case.mutant, bounds, ids.clone());
        if searched.contains(&search) {
            continue;
        }
        searched.push(search);
        let model = environment(spec.setting, bounds, case.mutant, &ids, false);
        let limits = Limits {
            max_states: Some(3 * MANY),
            ..Limits::none_in_tests(1)
        };
        let outcome = engine::search(&model, limits, &Progress::default());
        assert_eq!(outcome.end, End::Violation, "{name} is hidden in {bounds}");
        // The counterexample is expanded into single steps of the unreduced model.
        let path = outcome.path(&model, &outcome.discoveries[0]);
        let last = &path.steps.last().expect("there are steps").state;
        let violated = model.property(outcome.discoveries[0].property);
        assert!(!(violated.condition)(&model, last), "{name}");
        passed += path.steps.len() + 1 - outcome.discoveries[0].depth;
    }
    assert!(compared >= 47 && passed > 0, "{compared} {passed}");
}

#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn reductions_preserve_counterexample_lengths() {
    let cases: Vec<_> = cases::all().collect();
    let mut compared = 0;
    for case in &cases {
        let Case {
            name,
            mutant,
            model,
            bounds,
            invariant,
        } = **case;
        let spec = catalogue::find(model).expect("a case names a model");
        let search_case = Search {
            bounds,
            mutant,
            ids: &[invariant],
            witnesses: true,
            stop_at_first: true,
        };
        // An unreduced search of three servers is about six times as large, so this avoids most
        // of the searches that would only reach the limit.
        if search_case.run_within(spec.setting, MANY / 5).is_some() {
            compared += usize::from(search_case.compare(&format!("{name} {invariant}"), spec));
        }
    }
    println!("{compared} of {} were compared", cases.len());
    assert!(
        cases.len() - compared <= 23,
        "too many searches are too large"
    );
}
