//! Measures one exhaustive search with one engine. `main.rs` runs this in a new process.
//!
//! Every engine checks the same model and properties. Only complete searches are reported.

use search::engine::{self, End, Limits, Progress};
use search::memory;
use serde::{Deserialize, Serialize};
use stateright::{Checker, DiscoveryClassification, HasDiscoveries, Model};
use std::error::Error;
use std::time::Instant;
use zab_models::bounded::model::Environment;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The engine to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    /// keepright's parallel breadth-first search.
    Check,
    /// Stateright's breadth-first search.
    Bfs,
    /// Stateright's depth-first search.
    Dfs,
}

/// The size and the cost of a search.
#[derive(Debug, Deserialize, Serialize)]
pub struct Measurement {
    /// The number of distinct states.
    pub distinct: usize,
    /// The number of states, including duplicates.
    pub generated: usize,
    /// The number of states on the longest path followed. Only breadth-first search uses shortest
    /// paths.
    pub depth: usize,
    /// The duration of the search, excluding the construction of the model.
    pub seconds: f64,
    /// The peak memory of the process, including the model's caches.
    pub peak_bytes: u64,
}

/// Searches a model without limits and measures the search.
///
/// # Errors
/// Fails if an invariant is violated or the peak memory is unknown.
pub fn measure(model: Environment, engine: Engine, threads: usize) -> Result<Measurement> {
    let started = Instant::now();
    let measured = |distinct, generated, depth| {
        let seconds = started.elapsed().as_secs_f64();
        Ok(Measurement {
            distinct,
            generated,
            depth,
            seconds,
            peak_bytes: memory::peak()?,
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

fn incomplete() -> Box<dyn Error> {
    "an invariant is violated, so the search is incomplete; see check run".into()
}
