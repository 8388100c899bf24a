//! Runs a search with progress reports, and stops it on SIGINT or SIGTERM.

use super::checked::{Checked, InvariantIds};
use super::coverage::Coverage;
use super::differences::Differences;
use super::guarded::Guarded;
use super::progress::{self, ProgressTracker};
use super::trace::TraceReport;
use crate::search::engine::{self, Discovery, Limits, Outcome, Progress};
use crate::search::panics::NO_PANIC;
use crate::search::watchdog::Watchdog;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The result of searching one model within one set of bounds.
pub struct Run {
    /// The name of the model.
    pub name: &'static str,
    /// The bounds in the short form that tables use.
    pub bounds: String,
    /// The invariants that were checked.
    pub invariants: Vec<InvariantIds>,
    /// The differences from a server, if the model runs the Zab actor.
    pub differences: Option<Differences>,
    /// The state counts and discoveries of the search.
    pub outcome: Outcome,
    /// The trace to the violation, if there is one.
    pub counterexample: Option<TraceReport>,
    /// The kinds of input that the search exercised, if the model counts them.
    pub coverage: Option<Coverage>,
}

impl Run {
    /// Combines the outcome of a search with the description of its model.
    pub fn of<M: Checked>(model: &M, outcome: Outcome) -> Self {
        let info = model.info();
        let mut run = Self {
            name: info.name,
            bounds: info.bounds,
            invariants: info.invariants,
            differences: info.differences,
            outcome,
            counterexample: None,
            coverage: model.coverage().map(Coverage::snapshot),
        };
        run.counterexample = run
            .violation()
            .filter(|violation| run.outcome.has_path(violation))
            .map(|violation| counterexample(model, &run.outcome, violation));
        run
    }

    /// Returns the first violation of an invariant, if the search found one.
    pub fn violation(&self) -> Option<&Discovery> {
        let mut discoveries = self.outcome.discoveries.iter();
        let is_invariant = |id| id == NO_PANIC || self.invariants.iter().any(|ids| ids.id == id);
        discoveries.find(|found| is_invariant(found.property))
    }

    /// Returns whether the search found a counterexample or a witness for `property`.
    pub fn found(&self, property: &str) -> bool {
        let mut discoveries = self.outcome.discoveries.iter();
        discoveries.any(|found| found.property == property)
    }
}

/// Searches a model and reports progress under `title`. Calls `visit` with each state and its
/// depth. SIGINT and SIGTERM stop the search early. If a step exceeds
/// [`Limits::max_call_time`], the process prints an error and exits with code 1. A panic
/// of the model or of `visit` is a violation of [`NO_PANIC`].
pub fn explore<M: Checked>(
    title: &str,
    model: &M,
    limits: Limits,
    visit: &(dyn Fn(&M::State, usize) + Sync),
) -> Outcome {
    let progress = Arc::new(Progress::default());
    stop_on_interrupt(&progress);
    let started = Instant::now();
    let mut tracker = ProgressTracker::new(title);
    let mut exit_if_stuck = watch(title, &progress, limits.max_call_time);
    progress::report_while(
        || engine::search_catching_panics(model, limits, &progress, visit),
        || {
            exit_if_stuck();
            tracker.status(&progress, started.elapsed())
        },
    )
}

/// Returns a function that ends the process if a call into the model has used `limit` of CPU time.
/// A thread cannot be stopped from outside, so the search cannot return a result.
fn watch(title: &str, progress: &Progress, limit: Option<Duration>) -> impl FnMut() + Send {
    let mut watchdog = limit.map(Watchdog::new);
    move || {
        if let (Some(watchdog), Some(limit)) = (&mut watchdog, limit)
            && watchdog.is_stuck(&progress.activity)
        {
            keepright_platform::errln!(
                "\n{title}: a step at depth {} has not returned after {} s of CPU time, so \
                 a handler probably loops forever. To find it, repeat the search in a debugger and \
                 interrupt it.",
                progress.depth.load(Relaxed),
                limit.as_secs()
            );
            std::process::exit(1);
        }
    }
}

/// Runs `work` while showing the text from `line`: continuously on a terminal, otherwise every ten
/// seconds.
pub fn with_progress_line<R>(work: impl FnOnce() -> R, line: impl FnMut() -> String + Send) -> R {
    progress::report_while(work, line)
}

/// Builds the trace that leads to `discovery`.
pub fn counterexample<M: Checked>(
    model: &M,
    outcome: &Outcome,
    discovery: &Discovery,
) -> TraceReport {
    Guarded::new(model).counterexample(outcome, discovery)
}

/// The search that a signal stops. `None` until the signal handler is installed.
static CURRENT_SEARCH: Mutex<Option<Arc<Progress>>> = Mutex::new(None);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Catches SIGINT and SIGTERM from now on. [`interrupted`] reports whether one has arrived.
pub fn listen_for_interrupt() {
    stop_on_interrupt(&Arc::default());
}

/// Makes the next signal end the process, because no further search will report a result.
pub(crate) fn exit_on_interrupt() {
    INTERRUPTED.store(true, Relaxed);
}

/// Returns whether the process has received SIGINT or SIGTERM.
pub fn interrupted() -> bool {
    INTERRUPTED.load(Relaxed)
}

fn stop_on_interrupt(progress: &Arc<Progress>) {
    let mut current = CURRENT_SEARCH
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    if current.replace(Arc::clone(progress)).is_none() {
        install_signal_handler();
    }
}

/// Makes the first signal stop the current search, so that its partial result is printed. A second
/// signal exits immediately. Batch systems and container runtimes send SIGTERM at a time limit.
fn install_signal_handler() {
    let on_signal = || {
        if INTERRUPTED.swap(true, Relaxed) {
            std::process::exit(130);
        }
        if let Some(progress) = &*CURRENT_SEARCH
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
        {
            progress.stop.store(true, Relaxed);
        }
    };
    if let Err(error) = keepright_platform::process::on_stop_signal(on_signal) {
        keepright_platform::errln!("Ctrl-C will exit without a partial report: {error}");
    }
}
