//! Builds `check` with counters, lets it explore, and reads the counters.

use llvm_profparser::{CoverageMapping, merge_profiles};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

/// A place in a file: line and column, from 1.
pub type Place = (usize, usize);

/// A region of a file, and how often it was executed.
#[derive(Clone, Copy, Debug)]
pub struct Region {
    pub from: Place,
    /// The place after its last character.
    pub to: Place,
    pub count: usize,
}

/// The regions of each file of `src/zab`, by its path in the repository, in order.
pub type Counts = BTreeMap<String, Vec<Region>>;

/// How many states of each default model are explored, breadth first. A part of what `check` explores
/// reaches no more than the whole, and much less time suffices to reach as much.
const STATES: &str = "150000";
/// A state of the model without budgets takes ten times as long.
const UNBOUNDED_STATES: &str = "30000";

/// What is explored, the largest first. One thread each: two of them would lose counts.
const RUNS: [&[&str]; 11] = [
    &["run", "zab"],
    &["run", "unbounded"],
    &["run", "ensemble"],
    &["run", "election"],
    &["run", "replaced"],
    &["run", "alone"],
    &["live", "zab"],
    &["live", "ensemble"],
    &["live", "election"],
    &["live", "replaced"],
    &["live", "links"],
];

/// Builds, explores and reads.
pub fn explore(root: &Path) -> Result<Counts, String> {
    let out = root.join("target/coverage");
    let profiles = out.join("profiles");
    if profiles.exists() {
        fs::remove_dir_all(&profiles).map_err(|e| format!("{}: {e}", profiles.display()))?;
    }
    fs::create_dir_all(&profiles).map_err(|e| format!("{}: {e}", profiles.display()))?;
    println!("building check with counters");
    // In the folder of all other builds, where the dependencies are: a test is named because they have other features
    // where none is built.
    let built = Command::new("cargo")
        .args(["test", "--workspace", "--locked", "--quiet", "--no-run"])
        .args(["--test", "spawn"])
        .env(
            "RUSTC_WORKSPACE_WRAPPER",
            root.join("tests/coverage/instrument.sh"),
        )
        // What is never called is left out of some incremental builds.
        .env("CARGO_INCREMENTAL", "0")
        .current_dir(root)
        .status();
    match built {
        Ok(status) if status.success() => {}
        Ok(_) => return Err("check does not compile".to_owned()),
        Err(error) => return Err(format!("cannot run cargo: {error}")),
    }
    let target = std::env::var_os("CARGO_TARGET_DIR").map_or(root.join("target"), PathBuf::from);
    let built = target.join("debug/check");
    // Nobody is to take it for the `check` without counters, which the next build puts there.
    fs::copy(&built, binary(root))
        .and_then(|_| fs::remove_file(&built))
        .map_err(|e| format!("{}: {e}", built.display()))?;
    // Each counts by itself, so as many run at a time as there are processors.
    let next = AtomicUsize::new(0);
    let work = || {
        while let Some(run) = RUNS.get(next.fetch_add(1, Relaxed)) {
            count(root, &profiles, run)?;
        }
        Ok(())
    };
    let workers = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| {
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let ended = workers.into_iter().map(|worker| match worker.join() {
            Ok(ended) => ended,
            Err(panic) => std::panic::resume_unwind(panic),
        });
        ended.collect::<Result<(), String>>()
    })?;
    read(root)
}

/// Lets `check` explore, and leaves what it has counted among the profiles.
fn count(root: &Path, profiles: &Path, run: &[&str]) -> Result<(), String> {
    println!("check {}", run.join(" "));
    let profile = profiles.join(format!("{}.profraw", run.join("-")));
    let output = Command::new(binary(root))
        .args(run)
        .args(["--threads", "1", "--max-states"])
        .arg(match run.contains(&"unbounded") {
            true => UNBOUNDED_STATES,
            false => STATES,
        })
        .env("LLVM_PROFILE_FILE", &profile)
        .output()
        .map_err(|error| format!("cannot run check: {error}"))?;
    let said = String::from_utf8_lossy(&output.stdout);
    // The larger models stop early, as they are told to; that is no failure here.
    let last = said.lines().rev().find(|line| !line.trim().is_empty());
    let expected = [
        "PASSED",
        "INCOMPLETE",
        "CONVERGES",
        "FAILED: no state witnesses",
    ];
    match last.is_some_and(|last| expected.iter().any(|word| last.starts_with(word))) {
        true => Ok(()),
        false => Err(format!("check {} went wrong:\n{said}", run.join(" "))),
    }
}

fn binary(root: &Path) -> PathBuf {
    root.join("target/coverage/check")
}

/// Reads what the last exploration has counted.
pub fn read(root: &Path) -> Result<Counts, String> {
    let folder = root.join("target/coverage/profiles");
    let entries = fs::read_dir(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let profiles: Vec<PathBuf> = entries.filter_map(|e| Some(e.ok()?.path())).collect();
    if profiles.len() != RUNS.len() {
        let (there, folder) = (profiles.len(), folder.display());
        return Err(format!(
            "{there} profiles in {folder}, and not {}: run without --again",
            RUNS.len()
        ));
    }
    let profile = merge_profiles(&profiles).map_err(|e| format!("{}: {e}", folder.display()))?;
    let binaries = [binary(root)];
    let zab = root.join("src/zab");
    let report = CoverageMapping::new(&binaries, &profile, false)
        .and_then(|mapping| {
            mapping.generate_subreport(|paths| paths.iter().any(|path| path.starts_with(&zab)))
        })
        .map_err(|error| format!("{}: {error}", binaries[0].display()))?;
    let mut counts = Counts::new();
    for (path, result) in report.files {
        if !path.starts_with(&zab) {
            continue;
        }
        let name = path
            .strip_prefix(root)
            .unwrap_or(&path)
            .display()
            .to_string();
        let region = |(at, count): (&llvm_profparser::SourceLocation, &usize)| Region {
            from: (at.line_start, at.column_start),
            to: (at.line_end, at.column_end),
            count: *count,
        };
        let mut regions: Vec<_> = result.hits.iter().map(region).collect();
        regions.sort_by_key(|region| (region.from, std::cmp::Reverse(region.to)));
        counts.insert(name, regions);
    }
    match counts.is_empty() {
        true => Err(format!(
            "{} has no counters for src/zab",
            binaries[0].display()
        )),
        false => Ok(counts),
    }
}
