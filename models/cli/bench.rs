//! Measures one exhaustive search with one engine. `benches/engines.rs` runs this in a new process.
//!
//! Every engine checks the same model and properties. Only complete searches are reported.

use crate::error::{Error, Result};
use clap::ValueEnum;
use models::zab::model::Environment;
use search::engine::{self, End, Limits, Progress};
use search::memory;
use serde::Serialize;
use stateright::{Checker, DiscoveryClassification, HasDiscoveries, Model};
use std::time::Instant;

/// The engine to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    /// keepright's parallel breadth-first search
    Check,
    /// Stateright's breadth-first search
    Bfs,
    /// Stateright's depth-first search
    Dfs,
}

/// The size and the cost of a search.
#[derive(Debug, Serialize)]
pub struct Measurement {
    pub engine: Engine,
    pub threads: usize,
    pub distinct: usize,
    pub generated: usize,
    /// The number of states on the longest path followed. Only breadth-first search uses shortest
    /// paths.
    pub depth: usize,
    /// The duration of the search, excluding the construction of the model.
    pub seconds: f64,
    /// The peak memory of the process, including the model's caches.
    pub peak_bytes: u64,
}

/// Searches a model without limits and measures the search. Fails if an invariant is violated.
pub fn measure(model: Environment, engine: Engine, threads: usize) -> Result<Measurement> {
    let started = Instant::now();
    let measured = |distinct, generated, depth| {
        let seconds = started.elapsed().as_secs_f64();
        Ok(Measurement {
            engine,
            threads,
            distinct,
            generated,
            depth,
            seconds,
            peak_bytes: memory::peak().map_err(Error::io("cannot measure the peak memory"))?,
        })
    };
    let stateright = |model: Environment| {
        let checker = model.checker().threads(threads);
        checker.finish_when(HasDiscoveries::AnyFailures)
    };
    match engine {
        Engine::Check => {
            let limits = Limits::none(threads);
            let progress = Progress::default();
            let outcome = engine::search_and_visit(&model, limits, &progress, &|_, _| {});
            match outcome.end {
                End::Complete => measured(outcome.distinct, outcome.generated, outcome.depth),
                End::Violation | End::Stopped | End::OutOfMemory | End::Failed => Err(incomplete()),
            }
        }
        Engine::Bfs => by_stateright(stateright(model).spawn_bfs().join(), measured),
        Engine::Dfs => by_stateright(stateright(model).spawn_dfs().join(), measured),
    }
}

fn by_stateright(
    done: impl Checker<Environment>,
    measured: impl Fn(usize, usize, usize) -> Result<Measurement>,
) -> Result<Measurement> {
    // Measure first, because reconstructing the paths of the discoveries is not part of the search.
    let measured = measured(
        done.unique_state_count(),
        done.state_count(),
        done.max_depth(),
    );
    let is_witness = |name: &&'static str| match done.discovery_classification(name) {
        DiscoveryClassification::Example => true,
        DiscoveryClassification::Counterexample => false,
    };
    if done.discoveries().keys().all(is_witness) {
        measured
    } else {
        Err(incomplete())
    }
}

fn incomplete() -> Error {
    Error::usage("an invariant is violated, so the search is incomplete; see check run")
}

#[cfg(test)]
mod tests {
    use super::*;
    use models::mutants;
    use models::zab::bounds::Bounds;
    use models::zab::catalogue;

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
            let broken = mutants::ALL[0].case.environment();
            let error = measure(broken, engine, threads).expect_err("the mutant is caught");
            assert!(
                error.to_string().contains("an invariant is violated"),
                "{engine:?}: {error}"
            );
        }
    }
}
