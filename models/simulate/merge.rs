//! Simulations that were shared out, reported as one.
//!
//! `check simulate --results FILE` adds a line to a file for each model; `check merge` adds up the lines of many files. What it must never do:
//! count a run twice, or call a simulation whole of which a part is missing.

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

/// What was simulated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct What {
    pub model: String,
    pub mutant: Option<String>,
    pub invariant: Option<String>,
    /// The most steps of a run.
    pub steps: usize,
}

/// What has happened in some runs of it.
#[derive(Serialize, Deserialize)]
pub struct Part {
    /// The seed of the first run, and that after the last one.
    pub first: u64,
    pub end: u64,
    /// The seeds of all parts.
    pub of: Range<u64>,
    pub seconds: f64,
    #[serde(flatten)]
    pub what: What,
    pub stats: Stats,
}

/// A line of a file; other lines, as logs have them, do not count.
#[derive(Serialize, Deserialize)]
struct Line {
    simulated: Part,
}

const BEGINNING: &str = "{\"simulated\":";

impl Part {
    /// Adds it to a file.
    pub fn write(self, file: &Path) -> Result<(), String> {
        let write = || {
            let line = serde_json::to_string(&Line { simulated: self })?;
            let mut file = File::options().create(true).append(true).open(file)?;
            writeln!(file, "{line}")
        };
        write().map_err(|error: io::Error| format!("{}: {error}", file.display()))
    }
}

/// The parts that a file tells of; `-` is the standard input.
fn read(file: &Path) -> Result<Vec<Part>, String> {
    let text = match file.as_os_str() == "-" {
        true => {
            let mut text = String::new();
            io::stdin().read_to_string(&mut text).map(|_| text)
        }
        false => fs::read_to_string(file),
    };
    let name = file.display();
    let text = text.map_err(|error| format!("{name}: {error}"))?;
    let lines = (1..).zip(text.lines());
    let parts = lines.filter_map(|(number, line)| {
        let line = &line[line.find(BEGINNING)?..]; // A log may have something before it.
        let parsed = serde_json::from_str::<Line>(line);
        Some(parsed.map_err(|error| format!("{name}, line {number}: {error}")))
    });
    parts.map(|line| line.map(|line| line.simulated)).collect()
}

/// Reports what files tell, as if one machine had simulated all of it. `Ok(false)` if something went wrong.
pub fn merge(files: &[PathBuf], limits: Limits, output: &OutputFiles) -> Result<bool, String> {
    let mut parts = Vec::new();
    for file in files {
        parts.extend(read(file)?);
    }
    if parts.is_empty() {
        return Err(
            "none of these files tells of a simulation: make some with check simulate --results FILE"
                .to_owned(),
        );
    }
    let mut passed = true;
    while let Some(first) = parts.first() {
        let what = first.what.clone();
        let (mut same, others) = parts.into_iter().partition(|part: &Part| part.what == what);
        parts = others;
        same.sort_by_key(|part| part.first);
        passed &= report(&what, &same, limits, output)?;
    }
    Ok(passed)
}

/// Reports the parts of one simulation, in the order of their seeds.
fn report(
    what: &What,
    parts: &[Part],
    limits: Limits,
    output: &OutputFiles,
) -> Result<bool, String> {
    if let Some([one, other]) = parts
        .windows(2)
        .find(|pair| matches!(pair, [one, other] if other.first < one.end))
    {
        return Err(format!(
            "the run of seed {} of {} is there twice: in seeds {} to {}, and in {} to {}",
            other.first,
            what.model,
            one.first,
            one.end - 1,
            other.first,
            other.end - 1
        ));
    }
    let known = MODELS.iter().find(|(name, _)| *name == what.model);
    let (model, usual) = known.ok_or_else(|| {
        unknown(
            "model to simulate",
            &what.model,
            MODELS.iter().map(|(name, _)| *name),
        )
    })?;
    let first = parts.iter().map(|part| part.of.start).min().unwrap_or(0);
    let end = parts.iter().map(|part| part.of.end).max().unwrap_or(0);
    let options = Options {
        model: Some(what.model.clone()),
        seed: first,
        runs: Some(end - first),
        steps: what.steps,
        shard: None,
        mutant: what.mutant.clone(),
        invariant: what.invariant.clone(),
        tally: None,
        batch: false,
    };
    let plan = Plan::new(&options, model, *usual, limits)?;
    let mut stats = plan.no_stats();
    parts.iter().for_each(|part| stats.add(&part.stats));
    let longest = parts.iter().map(|part| part.seconds).fold(0.0, f64::max);
    plan.report(
        &stats,
        Duration::try_from_secs_f64(longest).unwrap_or_default(),
        output,
    )
}
