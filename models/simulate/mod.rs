//! `check simulate`: seeded random walks, which reach depths that an exhaustive search cannot.
//!
//! A passing simulation is not a proof. It gives no information about the executions that it did
//! not sample.
//!
//! Spec: `spec/0-assumptions.md`.

mod error;
mod merge;
mod plan;
pub(crate) mod rng;
mod service_swarm;
mod shrink;
mod simulation;
mod stats;
mod swarm;
#[cfg(test)]
mod tests;
mod walk;
mod workers;
mod zab_swarm;

pub use error::Error;
pub use merge::merge;

use clap::Args;
use explore::output::OutputFiles;
use explore::run;
use merge::ShardResult;
use plan::{DEFAULT_STEPS, MODELS, Plan, Settings};
use search::engine::Limits;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Instant;
use types::shard::Shard;

/// The options of `check simulate`.
#[derive(Args, Clone)]
pub struct Options {
    /// The model: election, zab, ensemble, replaced, alone or service [default: all of them]
    model: Option<String>,
    /// The seed of the first run. Each further run uses the next seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// The number of runs per model [default: 4,000 to 30,000, depending on the model]
    #[arg(long, value_name = "N")]
    runs: Option<u64>,
    /// The maximum number of steps in a run
    #[arg(long, value_name = "N", default_value_t = DEFAULT_STEPS)]
    steps: usize,
    /// Split the runs into N shards and make only shard I, where I is from 1 to N
    #[arg(long, value_name = "I/N")]
    shard: Option<Shard>,
    /// Simulate this mutant or historical bug. The command passes if it finds a violation
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    /// Check only this invariant
    #[arg(long, value_name = "ID")]
    invariant: Option<String>,
    /// Append one line of results per model to this file, for use with check merge
    #[arg(long, value_name = "FILE")]
    results: Option<PathBuf>,
    /// Make the runs in this process and write their statistics to standard output in binary form
    #[arg(long, hide = true)]
    batch: bool,
}

/// Runs the simulations that `options` select, and returns whether all of them passed.
///
/// A simulation does not pass if a run fails, if an expected kind of event never occurs at full
/// size, or if a limit or a signal stops it early. With a mutant, it passes only if a run fails.
///
/// # Errors
///
/// Fails if the options are invalid, if a child process fails, or if a file cannot be written.
pub fn simulate(options: &Options, limits: Limits, files: &OutputFiles) -> Result<bool, Error> {
    let models = match &options.model {
        Some(model) => vec![model.as_str()],
        None if options.mutant.is_some() || options.invariant.is_some() => {
            return Err(Error::NoModel);
        }
        None => MODELS.iter().map(|(name, _)| *name).collect(),
    };
    let mut passed = true;
    for model in models {
        let settings = Settings {
            model: model.to_owned(),
            mutant: options.mutant.clone(),
            invariant: options.invariant.clone(),
            steps: options.steps,
        };
        let plan = Plan::new(settings, options.seed, options.runs, options.shard)?;
        let started = Instant::now();
        let is_over =
            || run::interrupted() || limits.max_time.is_some_and(|max| started.elapsed() >= max);
        if options.batch {
            let stats = plan.simulation.batch(plan.seeds, options.steps, &is_over);
            let written = std::io::stdout().write_all(&postcard::to_stdvec(&stats)?);
            written.map_err(Error::Process)?;
            continue;
        }
        let stats = workers::run(&plan, limits, &is_over)?;
        let elapsed = started.elapsed();
        if let Some(file) = &options.results {
            ShardResult::new(&plan, &stats, elapsed).append_to(file)?;
        }
        passed &= plan.report(&stats, elapsed, files)?;
        if run::interrupted() {
            return Ok(false);
        }
    }
    Ok(passed)
}
