//! Runs models and shows how they get on.

use super::checked::{About, Checked, Named};
use super::coverage::Tally;
use super::progress::Gauge;
use super::trace::Told;
use search::engine::{self, Discovery, Limits, Outcome, Progress};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Instant;

/// One model within one set of bounds, explored.
pub struct Run {
    /// The model, by name.
    pub name: &'static str,
    pub bounds: String,
    pub invariants: Vec<Named>,
    pub outcome: Outcome,
    /// Step by step, if there is one.
    pub counterexample: Option<Told>,
    /// Which kinds of input it exercised, if the model counts that.
    pub tally: Option<Tally>,
    /// What there is to say of it beside.
    pub remark: Option<String>,
    /// See [`Checked::beyond_budgets`].
    pub beyond_budgets: Option<String>,
}

impl Run {
    /// What has come of the exploration of a model.
    pub fn of<M: Checked>(model: &M, outcome: Outcome) -> Self {
        let About {
            name,
            bounds,
            invariants,
            ..
        } = model.about();
        let mut run = Self {
            name,
            bounds,
            invariants,
            outcome,
            counterexample: None,
            tally: model.tally().map(Tally::so_far),
            remark: model.remark(),
            beyond_budgets: model.beyond_budgets(),
        };
        run.counterexample = run
            .violation()
            .filter(|violation| run.outcome.knows_way(violation))
            .map(|violation| tell(model, &run.outcome, violation));
        run
    }

    /// The violation that was found, if any.
    pub fn violation(&self) -> Option<&Discovery> {
        self.discoveries().find(|d| self.is_invariant(d.property))
    }

    /// Whether a property was discovered: an invariant violated, a witness found.
    pub fn found(&self, property: &str) -> bool {
        self.discoveries().any(|d| d.property == property)
    }

    fn discoveries(&self) -> impl Iterator<Item = &Discovery> {
        self.outcome.discoveries.iter()
    }

    fn is_invariant(&self, property: &str) -> bool {
        self.invariants
            .iter()
            .any(|invariant| invariant.id == property)
    }
}

/// Explores one model with a live line on the terminal, and lets `look` see each state with its
/// depth. Control-C ends it early.
pub fn explore<M: Checked>(
    title: &str,
    model: &M,
    limits: Limits,
    look: &(dyn Fn(&M::State, usize) + Sync),
) -> Outcome {
    let progress = Arc::new(Progress::default());
    stop_on_interrupt(&progress);
    let started = Instant::now();
    let mut gauge = Gauge::new(title);
    with_live_line(
        || engine::search_and_look(model, limits, &progress, look),
        || gauge.line(&progress, started.elapsed()),
    )
}

/// Runs `work` with a live line on the terminal, or a line now and then where there is none.
#[cfg(not(target_family = "wasm"))]
pub fn with_live_line<R>(work: impl FnOnce() -> R, mut line: impl FnMut() -> String + Send) -> R {
    use console::errln;
    use indicatif::{ProgressBar, ProgressStyle};
    use std::io::IsTerminal as _;
    use std::time::Duration;

    let bar = ProgressBar::new_spinner();
    bar.set_style(
        ProgressStyle::with_template("{spinner} {msg}").expect("the template is a constant"),
    );
    let mut last_line = Instant::now();
    let result = engine::with_reports(work, || {
        if std::io::stderr().is_terminal() {
            bar.set_message(line());
            bar.tick();
        } else if last_line.elapsed() >= Duration::from_secs(10) {
            last_line = Instant::now();
            errln!("{}", line());
        }
    });
    bar.finish_and_clear();
    result
}

/// The same where there is no other thread to write it.
#[cfg(target_family = "wasm")]
pub fn with_live_line<R>(work: impl FnOnce() -> R, _: impl FnMut() -> String + Send) -> R {
    work()
}

/// The search that Control-C is to stop, and SIGTERM, by which batch systems and containers end what takes too long.
fn current() -> &'static Mutex<Option<Arc<Progress>>> {
    static CURRENT: OnceLock<Mutex<Option<Arc<Progress>>>> = OnceLock::new();
    CURRENT.get_or_init(|| {
        listen();
        Mutex::new(None)
    })
}

/// Without this a signal ends the program at once, as it always does.
#[cfg(unix)]
fn listen() {
    use console::errln;
    use signal_hook::consts::{SIGINT, SIGTERM};
    match signal_hook::iterator::Signals::new([SIGINT, SIGTERM]) {
        Ok(mut signals) => drop(std::thread::spawn(move || {
            signals.forever().for_each(|_| stop_current());
        })),
        Err(error) => {
            errln!("check: Control-C will not print what is known so far: {error}");
        }
    }
}

/// Where there are no signals.
#[cfg(not(unix))]
fn listen() {}

fn stop_on_interrupt(progress: &Arc<Progress>) {
    *current().lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(progress));
}

/// From now on Control-C is noted: see [`interrupted`].
pub fn listen_for_interrupt() {
    stop_on_interrupt(&Arc::default());
}

#[cfg(unix)]
fn stop_current() {
    static PRESSED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);
    if PRESSED.swap(true, Relaxed) {
        std::process::exit(130); // Asked twice: at once.
    }
    INTERRUPTED.store(true, Relaxed);
    if let Some(progress) = &*current().lock().unwrap_or_else(PoisonError::into_inner) {
        progress.stop.store(true, Relaxed);
    }
}

static INTERRUPTED: std::sync::atomic::AtomicBool = std::sync::atomic::AtomicBool::new(false);

pub fn interrupted() -> bool {
    INTERRUPTED.load(Relaxed)
}

/// The trace of a counterexample.
pub fn tell<M: Checked>(model: &M, outcome: &Outcome, discovery: &Discovery) -> Told {
    Told::of(
        model,
        &outcome.path(model, discovery),
        Some(discovery.property),
    )
}
