//! Chooses how `check run` searches: with which engine, and in one process or in several.

#[cfg(feature = "distributed")]
mod distributed;

use super::checkpoint::CheckpointOptions;
use super::limits::SearchLimits;
use super::run::{self, Engine, Format, Results};
use super::select::Plan;
use crate::error::Result;
use clap::Args;
use keepright_engine::explore::output::OutputOptions;
use keepright_engine::search::engine::Limits;
use keepright_engine::search::workers::SingleWorker;

/// Above this number of states, a search drops its parent links to save memory. If it then finds a
/// violation, it searches again to reconstruct the path.
const MAX_STATES_WITH_PARENTS: usize = 1 << 22;

/// The options that choose the engine and the worker processes.
#[derive(Args)]
pub struct WorkerOptions {
    /// The search engine
    #[arg(long, value_enum, default_value_t, conflicts_with_all = ["workers", "hosts", "checkpoint", "resume"])]
    engine: Engine,
    /// Search with N processes on this machine. This and --hosts need the Cargo feature
    /// `distributed`
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..), conflicts_with = "hosts")]
    workers: Option<u16>,
    /// Search with processes on several machines. Takes HOST:PORT,HOST:PORT or a file with one
    /// address per line. Start every process with the same options. The ports are not authenticated
    #[arg(long, value_name = "FILE", requires = "process")]
    hosts: Option<String>,
    /// The index of this process in --hosts, starting at 0
    #[arg(long, value_name = "I", requires = "hosts", conflicts_with = "workers")]
    process: Option<usize>,
    #[command(flatten)]
    checkpoints: CheckpointOptions,
}

impl WorkerOptions {
    /// Runs `plan`, together with the other worker processes if there are any.
    pub fn run(
        &self,
        plan: Plan,
        limits: &SearchLimits,
        output: &OutputOptions,
    ) -> Result<Results> {
        if self.workers.is_some() || self.hosts.is_some() {
            #[cfg(feature = "distributed")]
            return self.run_distributed(plan, limits, output);
            #[cfg(not(feature = "distributed"))]
            return Err(crate::error::Error::usage(
                "--workers and --hosts need the distributed mode, which this build lacks; \
                 build check with `--features distributed`, or use --threads",
            ));
        }
        let planned: Vec<String> = plan.runs.iter().map(|run| run.command()).collect();
        let mut limits = Limits {
            checkpoint: self.checkpoints.config(&planned, 1)?,
            max_states_with_parents: MAX_STATES_WITH_PARENTS,
            ..limits.get()
        };
        if limits.checkpoint.is_some() {
            limits.workers = Some(Box::leak(Box::<SingleWorker>::default()));
            // Parent links double the size of the visited states in a checkpoint.
            limits.max_states_with_parents = 0;
        }
        let format = Format::detailed(output);
        run::run_all(plan, self.engine, limits, format, &output.files)
    }
}
