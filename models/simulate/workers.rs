//! Executes batches of runs in child processes.
//!
//! A model interns the parts of its states for the lifetime of the process. That helps a search,
//! but a random walk keeps reaching new states and would fill the memory. Each child process
//! therefore makes only one small batch of runs. The result does not depend on the number or the
//! speed of the processes.

use super::stats::Stats;
use std::ops::Range;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

/// Counters that the progress line reads while the batches run.
#[derive(Default)]
pub struct Progress {
    pub runs: AtomicU64,
    pub steps: AtomicU64,
    /// Set after a failure, so that no further batch starts.
    stop: AtomicBool,
}

/// Splits `seeds` into batches of at most `size` seeds.
pub fn batches(seeds: Range<u64>, size: u64) -> impl Iterator<Item = Range<u64>> {
    let size = size.max(1);
    let starts = seeds
        .clone()
        .step_by(usize::try_from(size).unwrap_or(usize::MAX));
    starts.map(move |first| first..first.saturating_add(size).min(seeds.end))
}

/// Runs the batches, `processes` at a time, until one fails or `is_over` returns `true`, and adds
/// their statistics to `stats`. `command` builds the command that runs a batch and writes its
/// statistics to standard output.
///
/// Batches start in order, and every started batch is awaited. Batches after the first failed seed
/// are discarded, so the result does not depend on the number of processes.
pub fn run(
    batches: impl Iterator<Item = Range<u64>> + Send,
    processes: usize,
    mut stats: Stats,
    progress: &Progress,
    is_over: impl Fn() -> bool + Sync,
    command: impl Fn(&Range<u64>) -> Command + Sync,
) -> Result<Stats, String> {
    let waiting = Mutex::new(batches);
    let next = || {
        waiting
            .lock()
            .expect("no thread panics with this lock")
            .next()
    };
    let work = || {
        let mut made = Vec::new();
        while !progress.stop.load(Relaxed) && !is_over() {
            let Some(seeds) = next() else { break };
            let first = seeds.start;
            let batch = make(command(&seeds), &seeds)
                .inspect_err(|_| progress.stop.store(true, Relaxed))?;
            let Some(batch) = batch else { break };
            progress.runs.fetch_add(batch.runs, Relaxed);
            progress.steps.fetch_add(batch.steps, Relaxed);
            progress.stop.fetch_or(batch.failed_seed.is_some(), Relaxed);
            made.push((first, batch));
        }
        Ok(made)
    };
    let made: Result<Vec<_>, String> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..processes.max(1)).map(|_| scope.spawn(work)).collect();
        let bug = "a thread that waits for processes does not panic";
        threads
            .into_iter()
            .map(|thread| thread.join().expect(bug))
            .collect()
    });
    let made = made?.concat();
    let failed_seed = made.iter().filter_map(|(_, batch)| batch.failed_seed).min();
    for (_, batch) in made
        .iter()
        .filter(|(first, _)| failed_seed.is_none_or(|failed_seed| *first <= failed_seed))
    {
        stats.add(batch);
    }
    Ok(stats)
}

/// Runs one batch. Returns `None` if a signal ended the child, as Ctrl-C does for the whole process
/// group.
fn make(mut command: Command, seeds: &Range<u64>) -> Result<Option<Stats>, String> {
    let (first, last) = (seeds.start, seeds.end - 1);
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let output = child.and_then(std::process::Child::wait_with_output);
    let output = output.map_err(|error| format!("cannot start {command:?}: {error}"))?;
    if was_interrupted(output.status) {
        return Ok(None);
    }
    if !output.status.success() {
        return Err(format!(
            "the process for seeds {first} to {last} exited with {}; to find the seed, repeat them one at a \
 time with --runs 1",
            output.status
        ));
    }
    postcard::from_bytes(&output.stdout)
        .map(Some)
        .map_err(|error| {
            format!("seeds {first} to {last}: {command:?} returned no statistics: {error}")
        })
}

/// Returns whether the process was ended by SIGINT or SIGTERM.
#[cfg(unix)]
fn was_interrupted(status: ExitStatus) -> bool {
    use nix::sys::signal::Signal;
    use std::os::unix::process::ExitStatusExt as _;
    let ends = [Signal::SIGINT, Signal::SIGTERM].map(|signal| Some(signal as i32));
    ends.contains(&status.signal())
}

/// Returns `false`, because this platform has no signals.
#[cfg(not(unix))]
fn was_interrupted(_: ExitStatus) -> bool {
    false
}
