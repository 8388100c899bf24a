//! `check simulate`: seeded random walks, which reach depths that an exhaustive search cannot.
//!
//! A passing simulation is not a proof. It gives no information about the executions that it did
//! not sample.
//!
//! Spec: `spec/0-assumptions.md`.

mod merge;
mod plan;
mod report;
pub mod rng;
mod service_swarm;
mod shrink;
mod stats;
mod swarm;
#[cfg(test)]
mod tests;
mod walk;
mod workers;
mod zab_swarm;

use crate::liveness::convergence;
use crate::mutants::cases;
use crate::service;
use crate::zab::catalogue;
use clap::Args;
use display::style::Palette;
use display::unknown::unknown;
use explore::output::OutputFiles;
use explore::run;
use explore::trace::TraceReport;
pub use merge::merge;
use plan::Plan;
use search::engine::Limits;
use service_swarm::ServiceSwarm;
use stateright::Model as _;
use stats::Stats;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use swarm::{EventKind, RandomWalk, Swarm};
use types::shard::Shard;
use walk::Failure;
use zab_swarm::ZabSwarm;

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

/// The default for `--steps`.
const DEFAULT_STEPS: usize = 1000;

/// The description of a failed run.
struct FailureReport {
    /// The number of steps before shrinking.
    steps: usize,
    /// The shrunk trace.
    report: TraceReport,
    /// If a handler panicked: the step that follows the trace, and the panic message.
    panic: Option<String>,
}

impl fmt::Display for FailureReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shrunk = self.report.trace.steps.len();
        writeln!(f, "shrunk from {} steps to {shrunk}", self.steps)?;
        let panic = self.panic.as_deref().unwrap_or_default();
        write!(f, "{}{panic}", self.report.text(Palette::of_stdout()))
    }
}

/// A [`Swarm`] whose model type is hidden.
trait Simulation: Sync {
    /// Makes one run per seed, until a run fails or `is_over` returns `true`.
    fn batch(&self, seeds: Range<u64>, steps: usize, is_over: &dyn Fn() -> bool) -> Stats;
    /// Repeats the run for `seed` and shrinks its failure. Returns `None` if the run does not fail.
    fn describe(&self, seed: u64, steps: usize) -> Option<FailureReport>;
    fn kinds(&self) -> &'static [EventKind];
    /// See [`Swarm::expects`].
    fn expects(&self, kind: usize) -> bool;
    fn goals(&self) -> &'static [&'static str];
    /// Returns empty statistics.
    fn stats(&self) -> Stats {
        Stats::new(self.kinds(), self.goals())
    }
}

impl<S: Swarm> Simulation for S {
    fn batch(&self, seeds: Range<u64>, steps: usize, is_over: &dyn Fn() -> bool) -> Stats {
        let mut stats = self.stats();
        for seed in seeds {
            if is_over() {
                break;
            }
            if walk::walk(self, seed, steps, &mut stats).failure.is_some() {
                stats.failed_seed = Some(seed);
                break;
            }
        }
        stats
    }

    fn describe(&self, seed: u64, steps: usize) -> Option<FailureReport> {
        let walk = walk::walk(self, seed, steps, &mut self.stats());
        let failure = walk.failure.as_ref()?;
        let (path, panicking) = shrink::shrink(&walk, failure);
        let (invariant, panic) = match failure {
            Failure::Invariant(id) => (Some(*id), None),
            Failure::Panic(message) => {
                let description = panicking.map(|action| walk.model.format_action(&action));
                let last = description.map_or(String::new(), |message| format!("then {message}\n"));
                (None, Some(format!("{last}  PANIC: {message}\n")))
            }
        };
        Some(FailureReport {
            steps: walk.actions.len(),
            report: TraceReport::of(&walk.model, &path, invariant),
            panic,
        })
    }

    fn kinds(&self) -> &'static [EventKind] {
        <S::Model as RandomWalk>::kinds()
    }

    fn expects(&self, kind: usize) -> bool {
        Swarm::expects(self, kind)
    }

    fn goals(&self) -> &'static [&'static str] {
        Swarm::goals(self)
    }
}

/// The models that can be simulated, each with its default number of runs.
const MODELS: &[(&str, u64)] = &[
    ("election", 10_000),
    ("zab", 8_000),
    ("ensemble", 4_000),
    ("replaced", 4_000),
    ("alone", 4_000),
    (service::NAME, 30_000),
];

/// Runs the simulations that `options` select. Returns `Ok(false)` if a run fails, an expected kind
/// of event never occurs in a full-size simulation, or a signal interrupts the command. With a
/// mutant, the simulation passes only if a run fails.
pub fn simulate(options: &Options, limits: Limits, files: &OutputFiles) -> Result<bool, String> {
    let chosen =
        |(name, _): &&(&str, u64)| options.model.as_deref().is_none_or(|model| model == *name);
    let models: Vec<_> = MODELS.iter().filter(chosen).collect();
    if models.is_empty() {
        let name = options.model.as_deref().unwrap_or_default();
        let known = MODELS.iter().map(|(name, _)| *name);
        return Err(unknown("model", name, known));
    }
    if options.model.is_none() && (options.mutant.is_some() || options.invariant.is_some()) {
        return Err("a mutant or an invariant needs a model: check simulate MODEL ...".to_owned());
    }
    let mut passed = true;
    for (model, default_runs) in models {
        let plan = Plan::new(options, model, *default_runs, limits)?;
        if options.batch {
            plan.run_batch()?;
        } else {
            passed &= plan.execute(files)?;
        }
        if run::interrupted() {
            return Ok(false);
        }
    }
    Ok(passed)
}

/// Builds the simulation of a model, optionally with a mutant and with only one invariant.
fn find(
    model: &str,
    mutant: Option<&str>,
    invariant: Option<&str>,
) -> Result<Box<dyn Simulation>, String> {
    if model == service::NAME {
        let mutants = service::mutants::ALL
            .iter()
            .map(|m| (m.name, m.mutant));
        let ids = service::invariants::ALL
            .iter()
            .map(|invariant| invariant.id);
        return Ok(Box::new(ServiceSwarm {
            variant: variant(model, mutant, mutants.collect())?,
            invariants: select_invariants(model, invariant, ids.collect())?,
        }));
    }
    let spec = catalogue::find(model).ok_or_else(|| format!("no model {model}"))?;
    let mutants = cases::all()
        .filter(|(_, case)| !convergence::IDS.contains(&case.invariant))
        .map(|(name, case)| (name, case.variant));
    Ok(Box::new(ZabSwarm {
        spec,
        variant: variant(model, mutant, mutants.collect())?,
        invariants: select_invariants(model, invariant, spec.invariants())?,
    }))
}

/// Looks up a mutant by name. Without a name, returns the unmodified code, which is the default.
fn variant<V: Copy + Default>(
    model: &str,
    mutant: Option<&str>,
    mutants: BTreeMap<&str, V>,
) -> Result<V, String> {
    let Some(name) = mutant else {
        return Ok(V::default());
    };
    mutants.get(name).copied().ok_or_else(|| {
        let what = format!("{model} mutant");
        unknown(&what, name, mutants.keys().copied())
    })
}

/// Returns `all`, or only `invariant` if it is given.
fn select_invariants(
    model: &str,
    invariant: Option<&str>,
    mut all: Vec<&'static str>,
) -> Result<Vec<&'static str>, String> {
    let Some(name) = invariant else {
        return Ok(all);
    };
    if !all.contains(&name) {
        return Err(unknown(&format!("invariant of {model}"), name, all));
    }
    all.retain(|id| *id == name);
    Ok(all)
}
