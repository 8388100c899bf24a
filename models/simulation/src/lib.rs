//! `check-server simulate`: a random explorer of replicas and of whole servers.
//!
//! Each run starts the production actor with the production features on empty disks. It draws the
//! limits, the memberships, the requests and the faults at random, and checks the
//! [`crate::promises`]. The explorer keeps the [plans](Plan) that reach new behaviour, and shrinks
//! a plan that fails.
//!
//! A simulation that passes is not a proof. It shows nothing about the runs that it did not make.
//!
//! Spec: `spec/promises.md`.

mod campaign;
mod checks;
mod export;
mod features;
mod machine;
mod network;
mod observer;
mod overload;
mod plan;
pub mod promises;
mod report;
mod server;
mod setup;
mod sites;
mod subject;
mod trace;
mod user;
mod witness;
mod world;

pub use plan::{ParsePlanError, Plan};
pub use report::merge;
pub use subject::{Bug, CapacityMutant};
pub use trace::Recording;
pub use world::{Script, Settings};

use crate::promises::Promise;
use campaign::Campaign;
use clap::Args;
use keepright_engine::explore;
use keepright_engine::explore::display::unknown::unknown;
use keepright_engine::explore::output::OutputFiles;
use keepright_engine::explore::run;
use keepright_engine::search;
use keepright_engine::search::engine::Limits;
use keepright_properties::refinement;
use keepright_types::shard::Shard;
use report::Report;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::PathBuf;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;
use subject::Subject;

/// The name of a recorded run in trace files and for `check explore`.
pub const NAME: &str = "simulation";

/// The options of `check-server simulate`.
#[derive(Args, Clone)]
pub struct Options {
    /// The seed of the first run. Each further run uses the next seed
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "plan")]
    seed: u64,
    /// The number of runs
    #[arg(
        long,
        value_name = "N",
        default_value = "2000",
        conflicts_with = "plan"
    )]
    runs: NonZeroU64,
    /// Split the runs into N shards and make only shard I, where I is from 1 to N
    #[arg(long, value_name = "I/N", conflicts_with = "plan")]
    shard: Option<Shard>,

    /// Make no run, but print a plan for real processes as JSON. It depends only on --seed
    #[arg(long, conflicts_with_all = ["plan", "runs", "with", "without", "mutant"])]
    print_plan: bool,
    #[command(flatten)]
    selection: features::Selection,
    /// Stop after this many failed runs
    #[arg(long, value_name = "N", default_value = "1")]
    max_failures: NonZeroUsize,
    /// Simulate this mutant or historical bug. The command passes if it finds a violation
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    #[command(flatten)]
    run: RunOptions,
    /// Append one line of results to this file, for use with check-server merge
    #[arg(long, value_name = "FILE", conflicts_with = "plan")]
    results: Option<PathBuf>,
}

/// The options that identify a recorded run.
#[derive(Args, Clone, Default, PartialEq)]
pub struct RunOptions {
    /// Make only the run with this plan, which check-server simulate prints after a failure
    #[arg(long, value_name = "PLAN")]
    plan: Option<Plan>,
    /// Apply only this check: a promise of spec/promises.md, limits, refinement or no_panic. A panic
    /// always fails a run
    #[arg(long, value_name = "CHECK")]
    only: Option<String>,
    /// Show every step of the run, and not only faults and changes of status
    #[arg(long, requires = "plan")]
    all_steps: bool,
}

/// The reason why a simulation cannot run or be reported.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The options or the merged results are invalid.
    #[error("{0}")]
    Usage(String),
    /// A results file has an invalid plan.
    #[error(transparent)]
    Plan(#[from] ParsePlanError),
    /// A results file cannot be read or written.
    #[error("{}: {}", .0.display(), .1)]
    File(PathBuf, std::io::Error),
    /// A trace or a diagram cannot be written.
    #[error(transparent)]
    Output(#[from] explore::Error),
}

/// Runs a simulation, prints its report, and returns whether it has passed. `bugs` has the choices
/// for `--mutant`.
///
/// # Errors
///
/// Fails if the options are invalid, or if a file cannot be written.
pub fn simulate(
    options: &Options,
    bugs: &[Bug],
    limits: Limits,
    files: &OutputFiles,
) -> Result<bool, Error> {
    if options.print_plan {
        keepright_platform::outln!("{}", export::plan(options.seed));
        return Ok(true);
    }
    let subject = options.run.subject(options.mutant.as_deref(), bugs)?;
    if let Some(plan) = &options.run.plan {
        return report::print_run(plan, &subject, files);
    }
    if !options.selection.is_possible() {
        return Err(Error::Usage(
            "no plan satisfies --with and --without; remove one of the names".to_owned(),
        ));
    }
    let end = options.seed.checked_add(options.runs.get());
    let end =
        end.ok_or_else(|| Error::Usage("the last seed is too large; reduce --seed".to_owned()))?;
    let all_seeds = options.seed..end;
    let seeds = options.shard.unwrap_or(Shard::ALL).part(&all_seeds);
    if seeds.is_empty() {
        return Err(Error::Usage(
            "this shard has no runs; raise --runs, or use fewer shards".to_owned(),
        ));
    }
    let started = Instant::now();
    run::listen_for_interrupt();
    let campaign = Campaign {
        subject: &subject,
        threads: limits.threads,
        selection: &options.selection,
        max_failures: options.max_failures.get(),
        is_over: &|| {
            run::interrupted() || limits.max_time.is_some_and(|max| started.elapsed() >= max)
        },
        completed: 0.into(),
    };
    let progress = || {
        format!(
            "{} of {} runs",
            campaign.completed.load(Relaxed),
            seeds.end - seeds.start
        )
    };
    let report = Report {
        stats: run::with_progress_line(|| campaign.run(seeds.clone()), progress),
        elapsed: started.elapsed(),
        mutant: options.mutant.clone(),
        only: options.run.only.clone(),
        selection: options.selection.clone(),
        seeds,
        all_seeds,
    };
    if let Some(file) = &options.results {
        report.append_to(file)?;
    }
    report.print(&subject, files)
}

impl RunOptions {
    /// Makes and records the run that the options identify.
    ///
    /// # Errors
    ///
    /// Fails if there is no plan, or if a name is unknown.
    pub fn record(&self, mutant: Option<&str>, bugs: &[Bug]) -> Result<Recording, Error> {
        let missing =
            "a simulation needs --plan, which check-server simulate prints after a failure";
        let plan = self
            .plan
            .as_ref()
            .ok_or_else(|| Error::Usage(missing.to_owned()))?;
        Ok(Recording::new(plan, &self.subject(mutant, bugs)?))
    }

    fn subject(&self, mutant: Option<&str>, bugs: &[Bug]) -> Result<Subject, Error> {
        let mut subject = Subject {
            records_all_steps: self.all_steps,
            ..Subject::default()
        };
        if let Some(name) = mutant {
            let names = bugs.iter().filter_map(|bug| bug.name);
            let found = bugs.iter().find(|bug| bug.name == Some(name));
            subject.bug = *found.ok_or_else(|| Error::Usage(unknown("mutant", name, names)))?;
        }
        if let Some(name) = &self.only {
            let ids = Promise::ALL.map(Promise::id).into_iter().chain([
                checks::LIMITS,
                refinement::ID,
                search::panics::NO_PANIC,
            ]);
            let found = ids.clone().find(|id| id == name);
            subject.only = Some(found.ok_or_else(|| Error::Usage(unknown("check", name, ids)))?);
        }
        Ok(subject)
    }
}
