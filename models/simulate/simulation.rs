//! Selects the swarm of a model, and hides the type of that model.

use super::error::Error;
use super::service_swarm::ServiceSwarm;
use super::shrink::shrink;
use super::stats::Stats;
use super::swarm::{Labels, Swarm};
use super::walk::{Failure, walk};
use super::zab_swarm::ZabSwarm;
use crate::liveness::convergence;
use crate::mutants::cases;
use crate::service;
use crate::zab::catalogue;
use display::style::Palette;
use display::unknown::unknown;
use explore::trace::TraceReport;
use stateright::Model as _;
use std::collections::BTreeMap;
use std::ops::Range;

/// A [`Swarm`] whose model type is hidden.
pub trait Simulation: Labels {
    /// Makes one run per seed, until a run fails or `is_over` returns `true`.
    fn batch(&self, seeds: Range<u64>, steps: usize, is_over: &dyn Fn() -> bool) -> Stats;
    /// Repeats the run for `seed` and shrinks its failure. Returns the text to print and the shrunk
    /// trace, or `None` if the run does not fail.
    fn describe(&self, seed: u64, steps: usize) -> Option<(String, TraceReport)>;
}

impl<S: Swarm> Simulation for S {
    fn batch(&self, seeds: Range<u64>, steps: usize, is_over: &dyn Fn() -> bool) -> Stats {
        let mut stats = Stats::new(self);
        for seed in seeds {
            if stats.failed_seed.is_some() || is_over() {
                break;
            }
            stats.add(&walk(self, seed, steps).stats);
        }
        stats
    }

    fn describe(&self, seed: u64, steps: usize) -> Option<(String, TraceReport)> {
        let walk = walk(self, seed, steps);
        let failure = walk.failure.as_ref()?;
        let (path, panicking) = shrink(&walk, failure);
        let (invariant, panic) = match failure {
            Failure::Invariant(id) => (Some(*id), String::new()),
            Failure::Panic(message) => {
                let last =
                    panicking.map(|action| format!("then {}\n", walk.model.format_action(&action)));
                (
                    None,
                    format!("{}  PANIC: {message}\n", last.unwrap_or_default()),
                )
            }
        };
        let report = TraceReport::of(&walk.model, &path, invariant);
        let (before, after) = (walk.actions.len(), path.steps.len());
        let trace = report.text(Palette::of_stdout());
        Some((
            format!("shrunk from {before} steps to {after}\n{trace}{panic}"),
            report,
        ))
    }
}

/// Builds the simulation of a model, optionally with a mutant and with only one invariant. Any name
/// that is not in the Zab catalogue selects the service model.
pub fn find(
    model: &str,
    mutant: Option<&str>,
    invariant: Option<&str>,
) -> Result<Box<dyn Simulation>, Error> {
    let select = |all: Vec<&'static str>| match invariant {
        None => Ok(all),
        Some(name) => match all.iter().find(|id| **id == name) {
            Some(id) => Ok(vec![*id]),
            None => Err(Error::UnknownName(unknown(
                &format!("invariant of {model}"),
                name,
                all,
            ))),
        },
    };
    let Some(spec) = catalogue::find(model) else {
        let mutants = service::mutants::ALL.iter();
        let mutants = mutants.map(|known| (known.name, known.mutant));
        let ids = service::invariants::ALL.iter().map(|known| known.id);
        return Ok(Box::new(ServiceSwarm {
            mutant: find_mutant(model, mutant, mutants.collect())?,
            invariants: select(ids.collect())?,
        }));
    };
    let mutants = cases::all()
        .filter(|case| !convergence::IDS.contains(&case.invariant))
        .map(|case| (case.name, case.mutant));
    Ok(Box::new(ZabSwarm {
        spec,
        mutant: find_mutant(model, mutant, mutants.collect())?,
        invariants: select(spec.invariants())?,
    }))
}

/// Looks up a mutant by name. Without a name, returns the unmodified code, which is the default.
fn find_mutant<M: Copy + Default>(
    model: &str,
    name: Option<&str>,
    mutants: BTreeMap<&str, M>,
) -> Result<M, Error> {
    let Some(name) = name else {
        return Ok(M::default());
    };
    let message = || unknown(&format!("{model} mutant"), name, mutants.keys().copied());
    mutants
        .get(name)
        .copied()
        .ok_or_else(|| Error::UnknownName(message()))
}
