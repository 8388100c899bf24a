//! Combines the results of a simulation that was split into shards.
//!
//! `check simulate --results FILE` appends one line per model to a file, and `check merge` adds up
//! the lines of several files. Overlapping shards are an error. If a shard is missing, the
//! simulation is reported as incomplete.

use super::error::Error;
use super::plan::{Plan, Settings};
use super::stats::Stats;
use explore::output::OutputFiles;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The result of one shard.
#[derive(Serialize, Deserialize)]
pub struct ShardResult {
    /// The shard covers the seeds `first..end`.
    first: u64,
    end: u64,
    /// The seeds of the whole simulation.
    of: Range<u64>,
    seconds: f64,
    #[serde(flatten)]
    settings: Settings,
    stats: Stats,
}

/// One line of a results file. Lines that do not contain [`LINE_PREFIX`] are ignored.
#[derive(Serialize, Deserialize)]
struct ResultLine {
    simulated: ShardResult,
}

const LINE_PREFIX: &str = "{\"simulated\":";

impl ShardResult {
    pub fn new(plan: &Plan, stats: &Stats, elapsed: Duration) -> Self {
        Self {
            first: plan.seeds.start,
            end: plan.seeds.end,
            of: plan.all_seeds.clone(),
            seconds: elapsed.as_secs_f64(),
            settings: plan.settings.clone(),
            stats: stats.clone(),
        }
    }

    pub fn append_to(self, file: &Path) -> Result<(), Error> {
        let write = || {
            let line = serde_json::to_string(&ResultLine { simulated: self })?;
            let mut file = File::options().create(true).append(true).open(file)?;
            writeln!(file, "{line}")
        };
        write().map_err(|error| Error::File(file.to_owned(), error))
    }
}

/// Reports the results in `files` as if one machine had made all runs. The file `-` is the standard
/// input. Returns whether all simulations are complete and have passed.
///
/// # Errors
///
/// Fails if a file cannot be read or written, if there are no valid results, or if shards overlap.
pub fn merge(files: &[PathBuf], output: &OutputFiles) -> Result<bool, Error> {
    let mut shards = Vec::new();
    for file in files {
        let text = if file.as_os_str() == "-" {
            io::read_to_string(io::stdin())
        } else {
            fs::read_to_string(file)
        };
        let text = text.map_err(|error| Error::File(file.clone(), error))?;
        for (number, line) in (1..).zip(text.lines()) {
            // A log can add a prefix to the line.
            if let Some(start) = line.find(LINE_PREFIX) {
                let line = serde_json::from_str::<ResultLine>(&line[start..]);
                let line = line.map_err(|error| Error::Line(file.clone(), number, error))?;
                shards.push(line.simulated);
            }
        }
    }
    if shards.is_empty() {
        return Err(Error::NoResults);
    }
    let mut passed = true;
    while let Some(first) = shards.first() {
        let settings = first.settings.clone();
        let same = shards
            .extract_if(.., |shard| shard.settings == settings)
            .collect();
        passed &= report(settings, same, output)?;
    }
    Ok(passed)
}

/// Reports the shards of one simulation.
fn report(
    settings: Settings,
    mut shards: Vec<ShardResult>,
    output: &OutputFiles,
) -> Result<bool, Error> {
    shards.sort_by_key(|shard| shard.first);
    let mut neighbours = shards.iter().zip(&shards[1..]);
    if let Some((one, other)) = neighbours.find(|(one, other)| other.first < one.end) {
        let seeds = |shard: &ShardResult| shard.first..=shard.end.saturating_sub(1);
        return Err(Error::Overlap(settings.model, seeds(one), seeds(other)));
    }
    let first = shards.iter().map(|shard| shard.of.start).min().unwrap_or(0);
    let end = shards.iter().map(|shard| shard.of.end).max().unwrap_or(0);
    let plan = Plan::new(settings, first, Some(end.saturating_sub(first)), None)?;
    let mut stats = Stats::new(&*plan.simulation);
    shards.iter().for_each(|shard| stats.add(&shard.stats));
    let longest = shards.iter().map(|shard| shard.seconds).fold(0.0, f64::max);
    let elapsed = Duration::try_from_secs_f64(longest).unwrap_or_default();
    plan.report(&stats, elapsed, output)
}
