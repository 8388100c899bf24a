//! `check simulate`: seeded random walks, for depths that exhaustive search cannot reach.
//!
//! Spec: `spec/0-assumptions.md`, "Simulation". What it must never do: pass for a proof. What was not walked is
//! not known. May use: `mutants`, `bugs`, `liveness`, `zab`, `service`, and below.

mod clients;
mod merge;
mod plan;
mod protocol;
mod report;
pub mod rng;
mod shrink;
mod stats;
mod swarm;
#[cfg(test)]
mod tests;
mod walk;
mod workers;

use crate::liveness::convergence;
use crate::mutants::cases;
use crate::service;
use crate::zab::catalogue;
use clap::Args;
use clients::Clients;
use display::style::Palette;
use display::unknown::unknown;
use explore::output::OutputFiles;
use explore::run;
use explore::trace::TraceReport;
pub use merge::merge;
use plan::Plan;
use protocol::Protocol;
use search::engine::Limits;
use stateright::Model as _;
use stats::Stats;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use swarm::{Kind, Swarm, Walked};
use types::shard::Shard;
use walk::Fall;

/// What to simulate.
#[derive(Args, Clone)]
pub struct Options {
    /// The model: election, zab, ensemble, replaced, alone or service; all of them if none is given
    model: Option<String>,
    /// The seed of the first run; the next run has the next seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,
    /// How many runs of each model [default: some thousands]
    #[arg(long, value_name = "N")]
    runs: Option<u64>,
    /// The most steps of a run
    #[arg(long, value_name = "N", default_value_t = STEPS)]
    steps: usize,
    /// Only the part I of N of the runs, 1/N to N/N
    #[arg(long, value_name = "I/N")]
    shard: Option<Shard>,
    /// A mutant or a bug instead of the unmodified protocol: it should be found
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    /// Evaluate only this invariant
    #[arg(long, value_name = "ID")]
    invariant: Option<String>,
    /// Add what has happened to this file, a line for each model: check merge adds up such files
    #[arg(long = "results", value_name = "FILE")]
    tally: Option<PathBuf>,
    /// Make the runs in this process and write their tally, in bytes, to standard output
    #[arg(long, hide = true)]
    batch: bool,
}

/// The most steps of a run, by default.
const STEPS: usize = 1000;

/// What goes wrong in a run.
struct Fell {
    /// How many steps the run took until then.
    steps: usize,
    /// The shortest way to it that was found.
    told: TraceReport,
    /// The step after that in which a handler panics, and its words.
    panic: Option<String>,
}

impl fmt::Display for Fell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shrunk = self.told.trace.steps.len();
        writeln!(f, "shrunk from {} steps to {shrunk}", self.steps)?;
        let panic = self.panic.as_deref().unwrap_or_default();
        write!(f, "{}{panic}", self.told.text(Palette::of_stdout()))
    }
}

/// A swarm, whatever its states are.
trait Simulation: Sync {
    /// Makes the runs of these seeds until one goes wrong or `is_over` says so.
    fn batch(&self, seeds: Range<u64>, steps: usize, is_over: &dyn Fn() -> bool) -> Stats;
    /// What goes wrong in the run of a seed, by the shortest way that was found to it.
    fn describe(&self, seed: u64, steps: usize) -> Option<Fell>;
    fn kinds(&self) -> &'static [Kind];
    /// Whether events of this kind happen in the model at all.
    fn expects(&self, kind: usize) -> bool;
    fn goals(&self) -> &'static [&'static str];
    /// Stats in which nothing has happened.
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
            if walk::walk(self, seed, steps, &mut stats).fall.is_some() {
                stats.fell = Some(seed);
                break;
            }
        }
        stats
    }

    fn describe(&self, seed: u64, steps: usize) -> Option<Fell> {
        let walk = walk::walk(self, seed, steps, &mut self.stats());
        let fall = walk.fall.as_ref()?;
        let (path, panicking) = shrink::shrink(&walk, fall);
        let (invariant, panic) = match fall {
            Fall::Invariant(id) => (Some(*id), None),
            Fall::Panic(words) => {
                let sentence = panicking.map(|action| walk.model.format_action(&action));
                let last = sentence.map_or(String::new(), |words| format!("then {words}\n"));
                (None, Some(format!("{last}  PANIC: {words}\n")))
            }
        };
        Some(Fell {
            steps: walk.actions.len(),
            told: TraceReport::of(&walk.model, &path, invariant),
            panic,
        })
    }

    fn kinds(&self) -> &'static [Kind] {
        <S::Model as Walked>::kinds()
    }

    fn expects(&self, kind: usize) -> bool {
        Swarm::expects(self, kind)
    }

    fn goals(&self) -> &'static [&'static str] {
        Swarm::goals(self)
    }
}

/// The models, and how many runs of each are made by default.
const MODELS: &[(&str, u64)] = &[
    ("election", 10_000),
    ("zab", 8_000),
    ("ensemble", 4_000),
    ("replaced", 4_000),
    ("alone", 4_000),
    (service::NAME, 30_000),
];

/// Simulates what the options ask for. `Ok(false)` if something went wrong, or if what should happen
/// now and then never did.
pub fn simulate(options: &Options, limits: Limits, files: &OutputFiles) -> Result<bool, String> {
    let chosen =
        |(name, _): &&(&str, u64)| options.model.as_deref().is_none_or(|model| model == *name);
    let models: Vec<_> = MODELS.iter().filter(chosen).collect();
    if models.is_empty() {
        let name = options.model.as_deref().unwrap_or_default();
        let known = MODELS.iter().map(|(name, _)| *name);
        return Err(unknown("model to simulate", name, known));
    }
    if options.model.is_none() && (options.mutant.is_some() || options.invariant.is_some()) {
        return Err("a mutant or an invariant needs a model: check simulate MODEL ...".to_owned());
    }
    let mut passed = true;
    for (model, usual) in models {
        let plan = Plan::new(options, model, *usual, limits)?;
        match options.batch {
            true => plan.make_batch()?,
            false => passed &= plan.carry_out(files)?,
        }
        if run::interrupted() {
            return Ok(false);
        }
    }
    Ok(passed)
}

/// The simulation of a model: of a broken variant if one is named, and asking one invariant if one is named.
fn find(
    model: &str,
    mutant: Option<&str>,
    invariant: Option<&str>,
) -> Result<Box<dyn Simulation>, String> {
    if model == service::NAME {
        let broken = service::mutants::ALL
            .iter()
            .map(|m| (m.name, m.case().mutant));
        let ids = service::invariants::ALL
            .iter()
            .map(|invariant| invariant.id);
        return Ok(Box::new(Clients {
            variant: variant(model, mutant, broken.collect())?,
            invariants: asked(model, invariant, ids.collect())?,
        }));
    }
    let spec = catalogue::find(model).ok_or_else(|| format!("no model {model}"))?;
    let broken = cases::all()
        .filter(|(_, case)| !convergence::IDS.contains(&case.invariant))
        .map(|(name, case)| (name, case.variant));
    Ok(Box::new(Protocol {
        spec,
        variant: variant(model, mutant, broken.collect())?,
        invariants: asked(model, invariant, spec.invariants())?,
    }))
}

/// The variant with this name; without one the faithful variant, which is the default.
fn variant<V: Copy + Default>(
    model: &str,
    mutant: Option<&str>,
    broken: BTreeMap<&str, V>,
) -> Result<V, String> {
    let Some(name) = mutant else {
        return Ok(V::default());
    };
    broken.get(name).copied().ok_or_else(|| {
        let what = format!("mutant to simulate in {model}");
        unknown(&what, name, broken.keys().copied())
    })
}

/// The invariants that are asked: all of the model, or one of them.
fn asked(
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
