//! Tests the measurements of the benchmark.

mod measure;

use measure::{Engine, measure};
use zab_models::bounded::bounds::Bounds;
use zab_models::bounded::catalogue;
use zab_models::mutants;

const ENGINES: [(Engine, usize); 5] = [
    (Engine::Check, 1),
    (Engine::Check, 2),
    (Engine::Bfs, 1),
    (Engine::Bfs, 2),
    (Engine::Dfs, 1),
];

#[test]
fn all_engines_count_the_same_states() {
    let zab = catalogue::find("zab").expect("zab is in the catalogue");
    let bounds = Bounds::new(3, 1, 0, 1);
    for (engine, threads) in ENGINES {
        let measured =
            measure(zab.unmodified(bounds), engine, threads).expect("the invariants hold");
        let counts = (measured.distinct, measured.generated);
        assert_eq!(counts, (6_073, 15_912), "{engine:?} {threads}");
        assert!(measured.seconds > 0.0 && measured.peak_bytes > 1 << 20);
    }
}

#[test]
fn search_with_a_violation_is_not_measured() {
    for (engine, threads) in ENGINES {
        let broken = mutants::ALL[0].environment();
        let error = measure(broken, engine, threads).expect_err("the mutant is caught");
        assert!(
            error.to_string().contains("an invariant is violated"),
            "{engine:?}: {error}"
        );
    }
}
