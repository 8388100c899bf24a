//! The error type of the simulator.

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitStatus;

/// The reason why a simulation cannot run or be merged. A failed run is not an error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A model, mutant or invariant does not exist. The message suggests other names.
    #[error("{0}")]
    UnknownName(String),
    /// A mutant or an invariant was selected for all models.
    #[error("a mutant or an invariant needs a model: check simulate MODEL ...")]
    NoModel,
    /// The last seed does not fit in 64 bits.
    #[error("--seed plus --runs exceeds the largest seed")]
    SeedOverflow,
    /// There is nothing to merge.
    #[error(
        "these files contain no simulation results; create them with check simulate --results FILE"
    )]
    NoResults,
    /// Two shards of this model have seeds in common.
    #[error("seed {} of {} occurs twice: in seeds {:?}, and in {:?}", .2.start(), .0, .1, .2)]
    Overlap(String, RangeInclusive<u64>, RangeInclusive<u64>),
    /// A results file cannot be read or written.
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, #[source] io::Error),
    /// The line with this number in a results file is invalid.
    #[error("{}, line {}: {}", .0.display(), .1, .2)]
    Line(PathBuf, usize, #[source] serde_json::Error),
    /// A child process cannot be started, or cannot write its statistics.
    #[error("cannot run a batch in a child process: {0}")]
    Process(#[source] io::Error),
    /// The child process for these seeds failed.
    #[error(
        "the process for seeds {0:?} exited with {1}; to find the seed, repeat them one at a time with --runs 1"
    )]
    Crashed(RangeInclusive<u64>, ExitStatus),
    /// The output of a child process cannot be encoded or decoded.
    #[error("a child process returned no statistics: {0}")]
    Statistics(#[from] postcard::Error),
    /// The counterexample cannot be saved.
    #[error(transparent)]
    Output(#[from] explore::Error),
}
