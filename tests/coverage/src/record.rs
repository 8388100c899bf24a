//! Builds `check` with coverage counters, runs it, and reads the counters.

use llvm_profparser::{CoverageMapping, merge_profiles};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

/// A line and a column in a file, both counted from 1.
pub type Position = (usize, usize);

/// A region of a file, with the number of times that it was executed.
#[derive(Clone, Copy, Debug)]
pub struct Region {
    pub from: Position,
    /// The position after the region's last character.
    pub to: Position,
    pub count: usize,
}

/// The sorted regions of each measured file, by its path in the repository.
pub type Counts = BTreeMap<String, Vec<Region>>;

/// The directories whose coverage is measured.
const MEASURED: [&str; 2] = ["src/zab", "models/properties/verification"];
/// The files in those directories that belong to the simulated server, which is not measured.
const NOT_MEASURED: [&str; 3] = ["process.rs", "runtime.rs", "transaction.rs"];

/// The number of states to explore in each model. This is much faster than a full search, and
/// reaches the same code.
const STATES: &str = "150000";
/// The limit for the unbounded model, in which each state takes ten times as long.
const UNBOUNDED_STATES: &str = "30000";

/// The arguments of each run, longest run first. Each run uses one thread, because concurrent
/// threads would lose counts.
const RUNS: &[&[&str]] = &[
    &["run", "zab"],
    &["run", "unbounded"],
    &["live", "zab"],
    &["run", "ensemble"],
    &["run", "reconfig"],
    &["run", "election"],
    &["run", "replaced"],
    &["run", "joining"],
    &["run", "alone"],
    &["run", "bootstrap"],
    &["run", "strict"],
    &["run", "progress"],
    &["run", "production"],
    &["run", "fresh"],
    &["live", "health"],
    &["live", "ensemble"],
    &["live", "election"],
    &["live", "replaced"],
    &["live", "links"],
];

/// Builds `check`, runs all models, and returns the counters.
pub fn explore(root: &Path) -> Result<Counts, String> {
    let out = root.join("target/coverage");
    let profiles = out.join("profiles");
    if profiles.exists() {
        fs::remove_dir_all(&profiles).map_err(|e| format!("{}: {e}", profiles.display()))?;
    }
    fs::create_dir_all(&profiles).map_err(|e| format!("{}: {e}", profiles.display()))?;
    println!("building check with counters");
    // Build in the usual target directory, to reuse the dependencies.
    let built = Command::new("cargo")
        .args(["build", "--locked", "--quiet", "--bin", "check"])
        .env(
            "RUSTC_WORKSPACE_WRAPPER",
            root.join("tests/coverage/instrument.sh"),
        )
        // Some incremental builds omit the counters of functions that are never called.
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
    // Move the binary away, so that it is not mistaken for an uninstrumented `check`.
    fs::copy(&built, binary(root))
        .and_then(|_| fs::remove_file(&built))
        .map_err(|e| format!("{}: {e}", built.display()))?;
    // Each run writes its own profile, so one run per processor can proceed in parallel.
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

/// Runs `check` once and stores its counters in `profiles`.
fn count(root: &Path, profiles: &Path, run: &[&str]) -> Result<(), String> {
    println!("check {}", run.join(" "));
    let profile = profiles.join(format!("{}.profraw", run.join("-")));
    let output = Command::new(binary(root))
        .args(run)
        .args(["--threads", "1", "--max-states"])
        .arg(if run.contains(&"unbounded") {
            UNBOUNDED_STATES
        } else {
            STATES
        })
        .env("LLVM_PROFILE_FILE", &profile)
        .output()
        .map_err(|error| format!("cannot run check: {error}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    // The larger models stop at the state limit, which is not a failure here.
    let last = stdout.lines().rev().find(|line| !line.trim().is_empty());
    let expected = [
        "PASSED",
        "INCOMPLETE",
        "CONVERGES",
        "FAILED: no state witnesses",
    ];
    if last.is_some_and(|last| expected.iter().any(|word| last.starts_with(word))) {
        Ok(())
    } else {
        Err(format!("check {} went wrong:\n{stdout}", run.join(" ")))
    }
}

fn binary(root: &Path) -> PathBuf {
    root.join("target/coverage/check")
}

/// Reads the counters of the previous run.
pub fn read(root: &Path) -> Result<Counts, String> {
    let folder = root.join("target/coverage/profiles");
    let entries = fs::read_dir(&folder).map_err(|e| format!("{}: {e}", folder.display()))?;
    let profiles: Vec<PathBuf> = entries.filter_map(|e| Some(e.ok()?.path())).collect();
    if profiles.len() != RUNS.len() {
        let there = profiles.len();
        let folder = folder.display();
        return Err(format!(
            "found {there} profiles in {folder}, expected {}; run without --again",
            RUNS.len()
        ));
    }
    let profile = merge_profiles(&profiles).map_err(|e| format!("{}: {e}", folder.display()))?;
    let binaries = [binary(root)];
    let measured = MEASURED.map(|directory| root.join(directory));
    let is_measured = |path: &PathBuf| {
        measured.iter().any(|directory| path.starts_with(directory))
            && !NOT_MEASURED.iter().any(|file| path.ends_with(file))
    };
    let report = CoverageMapping::new(&binaries, &profile, false)
        .and_then(|mapping| mapping.generate_subreport(|paths| paths.iter().any(is_measured)))
        .map_err(|error| format!("{}: {error}", binaries[0].display()))?;
    let mut counts = Counts::new();
    for (path, result) in report.files {
        if !is_measured(&path) {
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
    if counts.is_empty() {
        Err(format!(
            "{} has no counters for src/zab",
            binaries[0].display()
        ))
    } else {
        Ok(counts)
    }
}
