//! Splits the runs of one model into batches, executes them, and reports the result.

use super::merge::{Settings, ShardResult};
use super::stats::Stats;
use super::workers::{self, Progress};
use super::{DEFAULT_STEPS, Options, Simulation, find, report};
use console::outln;
use explore::output::OutputFiles;
use explore::run;
use search::engine::Limits;
use std::fmt;
use std::io::Write as _;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

/// The verdict of a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimulationVerdict {
    Passed,
    /// A run of a mutant failed, as expected.
    Found,
    /// All runs of a mutant finished without a failure.
    NotFound,
    /// The simulation of a mutant stopped early without a failure.
    NotFoundYet,
    /// A run of the unmodified code failed.
    Failed,
    /// An expected kind of event never occurred, so part of the code was not tested.
    MissingEvents,
    /// The simulation stopped before its last run.
    Stopped,
}

impl SimulationVerdict {
    pub fn of(stats: &Stats, planned: u64, has_missing_events: bool, is_mutant: bool) -> Self {
        match stats.failed_seed {
            Some(_) if is_mutant => Self::Found,
            Some(_) => Self::Failed,
            None if is_mutant && stats.runs < planned => Self::NotFoundYet,
            None if is_mutant => Self::NotFound,
            None if stats.runs < planned => Self::Stopped,
            None if has_missing_events => Self::MissingEvents,
            None => Self::Passed,
        }
    }

    pub fn is_success(self) -> bool {
        match self {
            Self::Passed | Self::Found | Self::Stopped => true,
            Self::Failed | Self::NotFound | Self::NotFoundYet | Self::MissingEvents => false,
        }
    }
}

impl fmt::Display for SimulationVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed => "PASSED",
            Self::Found => "PASSED (the mutant was caught)",
            Self::NotFound => "FAILED (the mutant was not caught; try more --runs)",
            Self::NotFoundYet => "INCOMPLETE (the mutant was not caught so far)",
            Self::Failed => "FAILED",
            Self::MissingEvents => "FAILED (an expected event never occurred)",
            Self::Stopped => "STOPPED",
        })
    }
}

/// The runs of one model.
pub struct Plan<'a> {
    model: &'static str,
    simulation: Box<dyn Simulation>,
    options: &'a Options,
    seeds: Range<u64>,
    /// The seeds of all shards.
    all: Range<u64>,
    /// Whether the simulation has no mutant, is not a shard, and has at least the default numbers
    /// of runs and steps. Only then must every expected kind of event occur.
    is_full_size: bool,
    limits: Limits,
    started: Instant,
}

/// The limits for one child process. A step needs about 2 KB and a run of the service about 500 KB,
/// so a process stays within a few hundred megabytes.
const MAX_STEPS_PER_PROCESS: u64 = 100_000;
const MAX_RUNS_PER_PROCESS: u64 = 200;

impl<'a> Plan<'a> {
    pub fn new(
        options: &'a Options,
        model: &'static str,
        default_runs: u64,
        limits: Limits,
    ) -> Result<Self, String> {
        let runs = options.runs.unwrap_or(default_runs);
        let end = options
            .seed
            .checked_add(runs)
            .ok_or("--seed plus --runs exceeds the largest seed")?;
        let all = options.seed..end;
        let is_all = options.mutant.is_none() && options.shard.is_none();
        let is_full_size = is_all && runs >= default_runs && options.steps >= DEFAULT_STEPS;
        Ok(Self {
            model,
            simulation: find(
                model,
                options.mutant.as_deref(),
                options.invariant.as_deref(),
            )?,
            options,
            seeds: options.shard.map_or(all.clone(), |shard| shard.part(&all)),
            all,
            is_full_size,
            limits,
            started: Instant::now(),
        })
    }

    fn is_over(&self) -> bool {
        let elapsed = self.started.elapsed();
        run::interrupted() || self.limits.max_time.is_some_and(|max| elapsed >= max)
    }

    /// Makes the runs in this process and writes their statistics to standard output, for the
    /// parent process to read.
    pub fn run_batch(&self) -> Result<(), String> {
        let (seeds, steps) = (self.seeds.clone(), self.options.steps);
        let stats = self.simulation.batch(seeds, steps, &|| self.is_over());
        let bytes = postcard::to_stdvec(&stats).map_err(|error| error.to_string())?;
        let written = std::io::stdout().lock().write_all(&bytes);
        written.map_err(|error| format!("cannot write the statistics: {error}"))
    }

    /// Makes the runs in child processes and prints the report. Returns whether the simulation
    /// passed.
    pub fn execute(&self, files: &OutputFiles) -> Result<bool, String> {
        run::listen_for_interrupt();
        let program = std::env::current_exe()
            .map_err(|error| format!("cannot find this program's executable: {error}"))?;
        let command = |seeds: &Range<u64>| {
            let mut command = Command::new(&program);
            command.args(["simulate", "--batch"]).args(self.settings());
            command.args(["--seed", &seeds.start.to_string()]);
            command.args(["--runs", &(seeds.end - seeds.start).to_string()]);
            if let Some(max) = self.limits.max_time {
                let left = max.saturating_sub(self.started.elapsed());
                command.args(["--max-time", &left.as_secs().max(1).to_string()]);
            }
            command
        };
        let steps = self.options.steps.max(1) as u64;
        let size = (MAX_STEPS_PER_PROCESS / steps).min(MAX_RUNS_PER_PROCESS);
        let progress = Progress::default();
        let stats = run::with_progress_line(
            || {
                workers::run(
                    workers::batches(self.seeds.clone(), size),
                    self.limits.threads,
                    self.simulation.stats(),
                    &progress,
                    || self.is_over(),
                    command,
                )
            },
            || report::progress_line(self.model, &progress, self.started.elapsed()),
        )?;
        if let Some(file) = &self.options.results {
            let Options {
                mutant,
                invariant,
                steps,
                ..
            } = self.options;
            let part = ShardResult {
                first: self.seeds.start,
                end: self.seeds.end,
                of: self.all.clone(),
                seconds: self.started.elapsed().as_secs_f64(),
                settings: Settings {
                    model: self.model.to_owned(),
                    mutant: mutant.clone(),
                    invariant: invariant.clone(),
                    steps: *steps,
                },
                stats: stats.clone(),
            };
            part.write(file)?;
        }
        self.report(&stats, self.started.elapsed(), files)
    }

    /// Returns empty statistics.
    pub fn empty_stats(&self) -> Stats {
        self.simulation.stats()
    }

    /// Prints the report for `stats`. Returns whether the simulation passed.
    pub fn report(
        &self,
        stats: &Stats,
        elapsed: Duration,
        files: &OutputFiles,
    ) -> Result<bool, String> {
        console::write_stdout(format_args!("{}", report::tables(&*self.simulation, stats)));
        let missing_events = report::missing_events(&*self.simulation, stats);
        if !missing_events.is_empty() {
            outln!("events that never occurred: {}", missing_events.join(", "));
        }
        let missing_witnesses = report::missing_witnesses(stats);
        if !missing_witnesses.is_empty() {
            outln!(
                "witnesses that were never found: {}",
                missing_witnesses.join(", ")
            );
        }
        if let Some(seed) = stats.failed_seed {
            let steps = self.options.steps;
            let failure = self.simulation.describe(seed, steps);
            match &failure {
                Some(failure) => outln!("\nseed {seed}: {failure}"),
                None => {
                    outln!(
                        "\nseed {seed} failed once but not when repeated; this is a bug in the simulator"
                    )
                }
            }
            files.write(failure.as_ref().map(|failure| &failure.report))?;
            outln!("To repeat this run: {}", self.replay(seed));
        }
        let planned = self.seeds.end - self.seeds.start;
        let has_missing_events = self.is_full_size && !missing_events.is_empty();
        let verdict = SimulationVerdict::of(
            stats,
            planned,
            has_missing_events,
            self.options.mutant.is_some(),
        );
        let line = report::conclusion(&self.heading(), stats, planned, elapsed);
        outln!("{verdict}: {line}\n");
        Ok(verdict.is_success())
    }

    fn heading(&self) -> String {
        let mutant = self.options.mutant.as_deref();
        let mutant = mutant.map_or(String::new(), |name| format!(" with mutant {name}"));
        let seeds = match &self.seeds {
            none if none.is_empty() => "no seeds".to_owned(),
            Range { start, end } => format!("seeds {start} to {}", end - 1),
        };
        format!("{}{mutant}, {seeds}", self.model)
    }

    /// Returns the command that repeats the run for `seed`.
    fn replay(&self, seed: u64) -> String {
        let settings = self.settings().join(" ");
        format!("check simulate {settings} --seed {seed} --runs 1")
    }

    /// Returns the arguments that select the model, the mutant, the invariant and the step limit.
    fn settings(&self) -> Vec<String> {
        let mut settings = vec![self.model.to_owned()];
        let Options {
            mutant, invariant, ..
        } = self.options;
        for (option, value) in [("--mutant", mutant), ("--invariant", invariant)] {
            settings.extend(
                value
                    .iter()
                    .flat_map(|value| [option.to_owned(), value.clone()]),
            );
        }
        if self.options.steps != DEFAULT_STEPS {
            settings.extend(["--steps".to_owned(), self.options.steps.to_string()]);
        }
        settings
    }
}
