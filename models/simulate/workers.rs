//! Executes batches of runs in child processes.
//!
//! A model interns the parts of its states for the lifetime of the process. That helps a search,
//! but a random walk keeps reaching new states and would fill the memory. Each child process
//! therefore makes only one small batch of runs. The result does not depend on the number or the
//! speed of the processes.

use super::error::Error;
use super::plan::Plan;
use super::stats::Stats;
use display::table::{grouped, rate, seconds};
use explore::run;
use search::engine::Limits;
use std::collections::BTreeMap;
use std::ops::Range;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The limits for one child process. A step needs about 2 KB and a run of the service about 500 KB,
/// so a process stays within a few hundred megabytes.
const MAX_STEPS_PER_PROCESS: u64 = 100_000;
const MAX_RUNS_PER_PROCESS: u64 = 200;

/// The state that the threads of [`run`] share.
struct Queue {
    /// The seeds that are not in a batch yet.
    waiting: Range<u64>,
    /// The result of each finished batch, by its first seed.
    finished: BTreeMap<u64, Result<Stats, Error>>,
}

/// Removes and returns the next batch of at most `size` seeds, or of one seed if `size` is 0.
pub fn next_batch(seeds: &mut Range<u64>, size: u64) -> Option<Range<u64>> {
    let first = seeds.next()?;
    seeds.start = first.saturating_add(size).clamp(seeds.start, seeds.end);
    Some(first..seeds.start)
}

/// Makes the runs of `plan` in `limits.threads` processes at a time, until a run fails or `is_over`
/// returns `true`.
///
/// Batches start in order, and every started batch is awaited. Batches after the first failed seed
/// are discarded, so the result does not depend on the number of processes.
pub fn run(
    plan: &Plan,
    limits: Limits,
    is_over: &(dyn Fn() -> bool + Sync),
) -> Result<Stats, Error> {
    run::listen_for_interrupt();
    let started = Instant::now();
    let size =
        (MAX_STEPS_PER_PROCESS / plan.settings.steps.max(1) as u64).min(MAX_RUNS_PER_PROCESS);
    let queue = Mutex::new(Queue {
        waiting: plan.seeds.clone(),
        finished: BTreeMap::new(),
    });
    let lock = || queue.lock().unwrap_or_else(PoisonError::into_inner);
    let next = || next_batch(&mut lock().waiting, size);
    let work = || {
        while !is_over()
            && let Some(seeds) = next()
        {
            let max_time = limits
                .max_time
                .map(|max| max.saturating_sub(started.elapsed()));
            let Some(batch) = run_batch(plan, &seeds, max_time).transpose() else {
                break;
            };
            let mut queue = lock();
            if !batch
                .as_ref()
                .is_ok_and(|stats| stats.failed_seed.is_none())
            {
                queue.waiting = 0..0;
            }
            queue.finished.insert(seeds.start, batch);
        }
    };
    let progress_line = || {
        let (mut runs, mut steps) = (0, 0);
        for batch in lock().finished.values().flatten() {
            runs += batch.runs as usize;
            steps += batch.steps as usize;
        }
        let (time, rate) = (seconds(started.elapsed()), rate(steps, started.elapsed()));
        let (model, runs, steps) = (&plan.settings.model, grouped(runs), grouped(steps));
        format!("simulate {model}: {runs} runs, {steps} steps, {rate}/s, {time}")
    };
    let work_in_parallel = || {
        std::thread::scope(|scope| {
            for _ in 0..limits.threads.max(1) {
                scope.spawn(work);
            }
        });
    };
    run::with_progress_line(work_in_parallel, progress_line);
    let mut stats = Stats::new(&*plan.simulation);
    for batch in std::mem::take(&mut lock().finished).into_values() {
        if stats.failed_seed.is_none() {
            stats.add(&batch?);
        }
    }
    Ok(stats)
}

/// Runs one batch in a child process. Returns `None` if a signal ended the child, as Ctrl-C does
/// for the whole process group.
fn run_batch(
    plan: &Plan,
    seeds: &Range<u64>,
    max_time: Option<Duration>,
) -> Result<Option<Stats>, Error> {
    let mut command = Command::new(std::env::current_exe().map_err(Error::Process)?);
    command
        .args(plan.arguments(seeds).split(' '))
        .arg("--batch");
    if let Some(max_time) = max_time {
        command.args(["--max-time", &max_time.as_secs().max(1).to_string()]);
    }
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .map_err(Error::Process)?;
    if was_interrupted(output.status) {
        Ok(None)
    } else if output.status.success() {
        Ok(Some(postcard::from_bytes(&output.stdout)?))
    } else {
        Err(Error::Crashed(seeds.start..=seeds.end - 1, output.status))
    }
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
