//! The runs of one model: cut into batches, carried out, and reported.
//!
//! What it must never do: call a simulation well in which something fell, or what should happen never did.

use super::merge::{Part, What};
use super::stats::Stats;
use super::workers::{self, Progress};
use super::{Options, STEPS, Simulation, find, report};
use console::outln;
use explore::output::OutputFiles;
use explore::run;
use search::engine::Limits;
use std::fmt;
use std::io::Write as _;
use std::ops::Range;
use std::process::Command;
use std::time::{Duration, Instant};

/// What becomes of a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Passed,
    /// Something has gone wrong, as it should in a broken variant.
    Found,
    /// Nothing has gone wrong, although the variant is broken.
    NotFound,
    /// Something has gone wrong.
    Fell,
    /// Something never happened that should happen now and then: what was asked there is not known.
    Dull,
    /// The time was over before the last run.
    Stopped,
}

impl Ending {
    pub fn of(stats: &Stats, planned: u64, is_dull: bool, is_broken: bool) -> Self {
        match stats.fell {
            Some(_) if is_broken => Self::Found,
            Some(_) => Self::Fell,
            None if is_broken => Self::NotFound,
            None if stats.runs < planned => Self::Stopped,
            None if is_dull => Self::Dull,
            None => Self::Passed,
        }
    }

    pub fn is_well(self) -> bool {
        match self {
            Self::Passed | Self::Found | Self::Stopped => true,
            Self::Fell | Self::NotFound | Self::Dull => false,
        }
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed => "PASSED",
            Self::Found => "PASSED, since the bug of this mutant was found, as it should be",
            Self::NotFound => "FAILED, since the bug of this mutant was not found: try more --runs",
            Self::Fell => "FAILED",
            Self::Dull => "FAILED, since something never happened",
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
    /// Those of the other shards, too.
    all: Range<u64>,
    /// Whether these are all the runs that there are by default, so that everything should happen.
    is_whole: bool,
    limits: Limits,
    started: Instant,
}

/// About how many steps one process takes at most, and how many runs it makes: with two kilobytes for a step, and half a megabyte for a
/// run of the service, a few hundred megabytes.
const STEPS_OF_A_PROCESS: u64 = 100_000;
const RUNS_OF_A_PROCESS: u64 = 200;

impl<'a> Plan<'a> {
    pub fn new(
        options: &'a Options,
        model: &'static str,
        usual: u64,
        limits: Limits,
    ) -> Result<Self, String> {
        let runs = options.runs.unwrap_or(usual);
        let end = options
            .seed
            .checked_add(runs)
            .ok_or("no room for so many seeds after this one")?;
        let all = options.seed..end;
        let is_all = options.mutant.is_none() && options.shard.is_none();
        let is_whole = is_all && runs >= usual && options.steps >= STEPS;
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
            is_whole,
            limits,
            started: Instant::now(),
        })
    }

    fn is_over(&self) -> bool {
        let elapsed = self.started.elapsed();
        run::interrupted() || self.limits.max_time.is_some_and(|max| elapsed >= max)
    }

    /// Makes the runs in this process.
    pub fn make_batch(&self) -> Result<(), String> {
        let (seeds, steps) = (self.seeds.clone(), self.options.steps);
        let stats = self.simulation.batch(seeds, steps, &|| self.is_over());
        let bytes = postcard::to_stdvec(&stats).map_err(|error| error.to_string())?;
        let written = std::io::stdout().lock().write_all(&bytes);
        written.map_err(|error| format!("cannot write the tally: {error}"))
    }

    /// Makes the runs in other processes, and prints what has happened in them.
    pub fn carry_out(&self, files: &OutputFiles) -> Result<bool, String> {
        run::listen_for_interrupt();
        let program = std::env::current_exe()
            .map_err(|error| format!("cannot find this program to start it again: {error}"))?;
        let command = |seeds: &Range<u64>| {
            let mut command = Command::new(&program);
            command.args(["simulate", "--batch"]).args(self.what());
            command.args(["--seed", &seeds.start.to_string()]);
            command.args(["--runs", &(seeds.end - seeds.start).to_string()]);
            if let Some(max) = self.limits.max_time {
                let left = max.saturating_sub(self.started.elapsed());
                command.args(["--max-time", &left.as_secs().max(1).to_string()]);
            }
            command
        };
        let steps = self.options.steps.max(1) as u64;
        let size = (STEPS_OF_A_PROCESS / steps).min(RUNS_OF_A_PROCESS);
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
        if let Some(file) = &self.options.tally {
            let Options {
                mutant,
                invariant,
                steps,
                ..
            } = self.options;
            let part = Part {
                first: self.seeds.start,
                end: self.seeds.end,
                of: self.all.clone(),
                seconds: self.started.elapsed().as_secs_f64(),
                what: What {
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

    /// Nothing has happened yet.
    pub fn no_stats(&self) -> Stats {
        self.simulation.stats()
    }

    /// Prints what has happened in this time. Whether all is well.
    pub fn report(
        &self,
        stats: &Stats,
        elapsed: Duration,
        files: &OutputFiles,
    ) -> Result<bool, String> {
        console::write_stdout(format_args!("{}", report::tables(&*self.simulation, stats)));
        let missing = report::missing(&*self.simulation, stats);
        if !missing.is_empty() {
            outln!("never happened: {}", missing.join(", "));
        }
        let unseen = report::unseen(stats);
        if !unseen.is_empty() {
            outln!("never witnessed: {}", unseen.join(", "));
        }
        if let Some(seed) = stats.fell {
            let steps = self.options.steps;
            let fell = self.simulation.describe(seed, steps);
            match &fell {
                Some(fell) => outln!("\nseed {seed}: {fell}"),
                None => {
                    outln!(
                        "\nseed {seed} went wrong once, but not again: this is a bug of the simulator"
                    )
                }
            }
            files.write(fell.as_ref().map(|fell| &fell.told))?;
            outln!("To repeat this run: {}", self.replay(seed));
        }
        let planned = self.seeds.end - self.seeds.start;
        let is_dull = self.is_whole && !missing.is_empty();
        let verdict = Ending::of(stats, planned, is_dull, self.options.mutant.is_some());
        let line = report::conclusion(&self.heading(), stats, planned, elapsed);
        outln!("{verdict}: {line}\n");
        Ok(verdict.is_well())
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

    /// The command that makes the run of one seed again.
    fn replay(&self, seed: u64) -> String {
        let what = self.what().join(" ");
        format!("check simulate {what} --seed {seed} --runs 1")
    }

    /// The arguments that say what is simulated, and how far.
    fn what(&self) -> Vec<String> {
        let mut what = vec![self.model.to_owned()];
        let Options {
            mutant, invariant, ..
        } = self.options;
        for (option, value) in [("--mutant", mutant), ("--invariant", invariant)] {
            what.extend(
                value
                    .iter()
                    .flat_map(|value| [option.to_owned(), value.clone()]),
            );
        }
        if self.options.steps != STEPS {
            what.extend(["--steps".to_owned(), self.options.steps.to_string()]);
        }
        what
    }
}
