//! Describes the runs of one model, and reports their result.

use super::error::Error;
use super::simulation::{self, Simulation};
use super::stats::Stats;
use crate::service;
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use display::table::{grouped, rate, seconds};
use display::unknown::unknown;
use explore::output::OutputFiles;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;
use types::shard::Shard;

/// The models that can be simulated, each with its default number of runs.
pub const MODELS: &[(&str, u64)] = &[
    ("election", 10_000),
    ("zab", 8_000),
    ("ensemble", 4_000),
    ("replaced", 4_000),
    ("alone", 4_000),
    (service::NAME, 30_000),
];

/// The default for `--steps`.
pub const DEFAULT_STEPS: usize = 1000;

/// The settings that all shards of a simulation share.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Settings {
    pub model: String,
    pub mutant: Option<String>,
    pub invariant: Option<String>,
    /// The maximum number of steps in a run.
    pub steps: usize,
}

/// The runs of one model.
pub struct Plan {
    pub settings: Settings,
    pub simulation: Box<dyn Simulation>,
    pub seeds: Range<u64>,
    /// The seeds of all shards.
    pub all_seeds: Range<u64>,
    /// Whether the simulation is not a shard, and has at least the default numbers of runs and
    /// steps. Only then must every expected kind of event occur.
    is_full_size: bool,
}

impl Plan {
    /// Plans `runs` runs or the default number, starting with `seed`, or one shard of them.
    pub fn new(
        settings: Settings,
        seed: u64,
        runs: Option<u64>,
        shard: Option<Shard>,
    ) -> Result<Self, Error> {
        let Settings {
            model,
            mutant,
            invariant,
            steps,
        } = &settings;
        let Some(&(_, default_runs)) = MODELS.iter().find(|(name, _)| name == model) else {
            let known = MODELS.iter().map(|(name, _)| *name);
            return Err(Error::UnknownName(unknown("model", model, known)));
        };
        let runs = runs.unwrap_or(default_runs);
        let all_seeds = seed..seed.checked_add(runs).ok_or(Error::SeedOverflow)?;
        Ok(Self {
            simulation: simulation::find(model, mutant.as_deref(), invariant.as_deref())?,
            is_full_size: shard.is_none() && runs >= default_runs && *steps >= DEFAULT_STEPS,
            seeds: shard.map_or(all_seeds.clone(), |shard| shard.part(&all_seeds)),
            all_seeds,
            settings,
        })
    }

    /// Returns the arguments of `check` that make the runs for `seeds`.
    pub fn arguments(&self, seeds: &Range<u64>) -> String {
        let mut arguments = format!("simulate {}", self.settings.model);
        if let Some(mutant) = &self.settings.mutant {
            arguments += &format!(" --mutant {mutant}");
        }
        if let Some(invariant) = &self.settings.invariant {
            arguments += &format!(" --invariant {invariant}");
        }
        if self.settings.steps != DEFAULT_STEPS {
            arguments += &format!(" --steps {}", self.settings.steps);
        }
        let (seed, runs) = (seeds.start, seeds.end - seeds.start);
        format!("{arguments} --seed {seed} --runs {runs}")
    }

    /// Prints the report for `stats`. Returns whether the simulation passed.
    pub fn report(
        &self,
        stats: &Stats,
        elapsed: Duration,
        files: &OutputFiles,
    ) -> Result<bool, Error> {
        outln!("{}\n", stats.tables(&*self.simulation));
        let missing_events = stats.missing_events(&*self.simulation);
        if !missing_events.is_empty() {
            outln!("events that never occurred: {}", missing_events.join(", "));
        }
        let missing_witnesses = stats.missing_witnesses().join(", ");
        if !missing_witnesses.is_empty() {
            outln!("witnesses that were never found: {missing_witnesses}");
        }
        if let Some(seed) = stats.failed_seed {
            let (text, trace) = self.simulation.describe(seed, self.settings.steps).unzip();
            let text = text.as_deref().unwrap_or(
                "the run failed once but not when repeated; this is a bug in the simulator",
            );
            outln!("\nseed {seed}: {text}");
            files.write(trace.as_ref())?;
            let arguments = self.arguments(&(seed..seed.saturating_add(1)));
            outln!("To repeat this run: check {arguments}");
        }
        let planned = self.seeds.end - self.seeds.start;
        let has_missing_events = self.is_full_size && !missing_events.is_empty();
        let (verdict, remark) = verdict(
            stats,
            planned,
            has_missing_events,
            self.settings.mutant.is_some(),
        );
        let conclusion = Conclusion::new(verdict, self.totals(stats, planned, elapsed) + remark);
        conclusion.print();
        outln!();
        Ok(conclusion.is_passed())
    }

    /// Describes the runs that were made.
    fn totals(&self, stats: &Stats, planned: u64, elapsed: Duration) -> String {
        let mut heading = self.settings.model.clone();
        if let Some(mutant) = &self.settings.mutant {
            heading += &format!(" with mutant {mutant}");
        }
        let seeds = match planned {
            0 => "no seeds".to_owned(),
            _ => format!("seeds {} to {}", self.seeds.start, self.seeds.end - 1),
        };
        let [mut runs, steps, longest] =
            [stats.runs, stats.steps, stats.longest].map(|count| grouped(count as usize));
        if stats.runs != planned {
            runs += &format!(" of {}", grouped(planned as usize));
        }
        let (time, rate) = (seconds(elapsed), rate(stats.steps as usize, elapsed));
        format!(
            "{heading}, {seeds}: {runs} runs, {steps} steps in {time} ({rate} steps/s), {longest} steps in the longest run"
        )
    }
}

/// Returns the verdict of a simulation, and a remark to append to its totals.
pub fn verdict(
    stats: &Stats,
    planned: u64,
    has_missing_events: bool,
    is_mutant: bool,
) -> (Verdict, &'static str) {
    match stats.failed_seed {
        Some(_) if is_mutant => (Verdict::Passed, "; the mutant was caught"),
        Some(_) => (Verdict::Failed, ""),
        None if stats.runs < planned => (Verdict::Incomplete, "; no run has failed so far"),
        None if is_mutant => (
            Verdict::Failed,
            "; the mutant was not caught; try more --runs",
        ),
        None if has_missing_events => (Verdict::Failed, "; an expected event never occurred"),
        None => (Verdict::Passed, ""),
    }
}
