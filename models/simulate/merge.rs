//! Combines the results of a simulation that was split into shards.
//!
//! `check simulate --results FILE` appends one line per model to a file, and `check merge` adds up
//! the lines of several files. Overlapping shards are an error. If a shard is missing, the
//! simulation is reported as stopped.

use super::plan::Plan;
use super::stats::Stats;
use super::{MODELS, Options};
use display::unknown::unknown;
use explore::output::OutputFiles;
use search::engine::Limits;
use serde::{Deserialize, Serialize};
use std::fs::{self, File};
use std::io::{self, Read, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The settings that all shards of a simulation share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub model: String,
    pub mutant: Option<String>,
    pub invariant: Option<String>,
    /// The maximum number of steps in a run.
    pub steps: usize,
}

/// The result of one shard.
#[derive(Serialize, Deserialize)]
pub struct ShardResult {
    /// The shard covers the seeds `first..end`.
    pub first: u64,
    pub end: u64,
    /// The seeds of the whole simulation.
    pub of: Range<u64>,
    pub seconds: f64,
    #[serde(flatten)]
    pub settings: Settings,
    pub stats: Stats,
}

/// One line of a results file. Lines that do not contain [`LINE_PREFIX`] are ignored.
#[derive(Serialize, Deserialize)]
struct ResultLine {
    simulated: ShardResult,
}

const LINE_PREFIX: &str = "{\"simulated\":";

impl ShardResult {
    /// Appends this result to `file`.
    pub fn write(self, file: &Path) -> Result<(), String> {
        let write = || {
            let line = serde_json::to_string(&ResultLine { simulated: self })?;
            let mut file = File::options().create(true).append(true).open(file)?;
            writeln!(file, "{line}")
        };
        write().map_err(|error: io::Error| format!("{}: {error}", file.display()))
    }
}

/// Reads the results in `file`, or on standard input if it is `-`.
fn read(file: &Path) -> Result<Vec<ShardResult>, String> {
    let text = if file.as_os_str() == "-" {
        let mut text = String::new();
        io::stdin().read_to_string(&mut text).map(|_| text)
    } else {
        fs::read_to_string(file)
    };
    let name = file.display();
    let text = text.map_err(|error| format!("{name}: {error}"))?;
    let lines = (1..).zip(text.lines());
    let parts = lines.filter_map(|(number, line)| {
        let line = &line[line.find(LINE_PREFIX)?..]; // A log can add a prefix to the line.
        let parsed = serde_json::from_str::<ResultLine>(line);
        Some(parsed.map_err(|error| format!("{name}, line {number}: {error}")))
    });
    parts.map(|line| line.map(|line| line.simulated)).collect()
}

/// Reports the results in `files` as if one machine had made all runs. Returns `Ok(false)` if a
/// simulation failed.
pub fn merge(files: &[PathBuf], limits: Limits, output: &OutputFiles) -> Result<bool, String> {
    let mut parts = Vec::new();
    for file in files {
        parts.extend(read(file)?);
    }
    if parts.is_empty() {
        return Err(
            "these files contain no simulation results; create them with check simulate --results FILE"
                .to_owned(),
        );
    }
    let mut passed = true;
    while let Some(first) = parts.first() {
        let settings = first.settings.clone();
        let (mut same, others) = parts
            .into_iter()
            .partition(|part: &ShardResult| part.settings == settings);
        parts = others;
        same.sort_by_key(|part| part.first);
        passed &= report(&settings, &same, limits, output)?;
    }
    Ok(passed)
}

/// Reports one simulation. `parts` must be sorted by seed.
fn report(
    settings: &Settings,
    parts: &[ShardResult],
    limits: Limits,
    output: &OutputFiles,
) -> Result<bool, String> {
    if let Some([one, other]) = parts
        .windows(2)
        .find(|pair| matches!(pair, [one, other] if other.first < one.end))
    {
        return Err(format!(
            "seed {} of {} occurs twice: in seeds {} to {}, and in {} to {}",
            other.first,
            settings.model,
            one.first,
            one.end - 1,
            other.first,
            other.end - 1
        ));
    }
    let known = MODELS.iter().find(|(name, _)| *name == settings.model);
    let (model, default_runs) = known.ok_or_else(|| {
        unknown(
            "model",
            &settings.model,
            MODELS.iter().map(|(name, _)| *name),
        )
    })?;
    let first = parts.iter().map(|part| part.of.start).min().unwrap_or(0);
    let end = parts.iter().map(|part| part.of.end).max().unwrap_or(0);
    let options = Options {
        model: Some(settings.model.clone()),
        seed: first,
        runs: Some(end - first),
        steps: settings.steps,
        shard: None,
        mutant: settings.mutant.clone(),
        invariant: settings.invariant.clone(),
        results: None,
        batch: false,
    };
    let plan = Plan::new(&options, model, *default_runs, limits)?;
    let mut stats = plan.empty_stats();
    parts.iter().for_each(|part| stats.add(&part.stats));
    let longest = parts.iter().map(|part| part.seconds).fold(0.0, f64::max);
    plan.report(
        &stats,
        Duration::try_from_secs_f64(longest).unwrap_or_default(),
        output,
    )
}
