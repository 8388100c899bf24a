//! Compares our search engine with stateright's independent checkers.

use keepright_engine::search::engine::{self, End, Limits, Progress};
use keepright_zab_models::bounded::bounds::Bounds;
use keepright_zab_models::bounded::catalogue;
use keepright_zab_models::bounded::model::Environment;
use keepright_zab_models::mutants;
use stateright::{Checker, DiscoveryClassification, HasDiscoveries, Model};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Complete { distinct: usize, generated: usize },
    Violation,
}

#[test]
fn all_engines_count_the_same_states() {
    let zab = catalogue::find("zab").expect("zab is in the catalogue");
    let found = with_all_engines(|| zab.unmodified(Bounds::new(3, 1, 0, 1)));
    let is_large = matches!(found[0], Verdict::Complete { distinct, .. } if distinct > 1000);
    assert!(is_large, "{found:?}");
    assert_eq!(found, [found[0]; 5]);
}

#[test]
fn all_engines_find_a_violation() {
    let found = with_all_engines(|| mutants::ALL[0].environment());
    assert_eq!(found, [Verdict::Violation; 5]);
}

fn with_all_engines(model: impl Fn() -> Environment) -> [Verdict; 5] {
    let checker = || model().checker().finish_when(HasDiscoveries::AnyFailures);
    [
        with_our_engine(&model(), 1),
        with_our_engine(&model(), 2),
        with_stateright(checker().spawn_bfs()),
        with_stateright(checker().threads(2).spawn_bfs()),
        with_stateright(checker().spawn_dfs()),
    ]
}

fn with_our_engine(model: &Environment, threads: usize) -> Verdict {
    let outcome = engine::search(model, Limits::none(threads), &Progress::default());
    if outcome.end == End::Violation {
        return Verdict::Violation;
    }
    assert_eq!(outcome.end, End::Complete);
    Verdict::Complete {
        distinct: outcome.distinct,
        generated: outcome.generated,
    }
}

fn with_stateright(checker: impl Checker<Environment>) -> Verdict {
    let done = checker.join();
    let is_violation = |name| {
        matches!(
            done.discovery_classification(name),
            DiscoveryClassification::Counterexample
        )
    };
    if done.discoveries().into_keys().any(is_violation) {
        return Verdict::Violation;
    }
    Verdict::Complete {
        distinct: done.unique_state_count(),
        generated: done.state_count(),
    }
}
