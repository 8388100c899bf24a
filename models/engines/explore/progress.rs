//! Reports the progress of a search and estimates the remaining work.
//!
//! If `spec/checked.txt` records the size of the search, progress is measured against that size.
//! Otherwise the estimate uses the shape of a breadth-first search: its levels grow and then
//! shrink, and the ratio between consecutive levels falls slowly. Once the levels shrink, the rest
//! is the sum of a series. Before that, no estimate is shown.

use crate::display::table::{grouped, seconds};
use search::engine::Progress;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

/// The window over which the rate of new states is measured.
const RATE_WINDOW: Duration = Duration::from_secs(5);

/// The total number of states in a series of searches, or zero outside of a series.
static PLANNED_STATES: AtomicUsize = AtomicUsize::new(0);

/// The number of states in the finished searches of the series.
static FINISHED_STATES: AtomicUsize = AtomicUsize::new(0);

/// Makes the progress bar span the following searches, which have `states` distinct states in
/// total. With zero, each search has its own bar again.
pub fn set_planned_states(states: usize) {
    PLANNED_STATES.store(states, Relaxed);
    FINISHED_STATES.store(0, Relaxed);
}

pub(crate) fn add_finished_states(states: usize) {
    FINISHED_STATES.fetch_add(states, Relaxed);
}

/// Returns the number of distinct states that `spec/checked.txt` records for a search. `heading`
/// is the model's name followed by its bounds.
pub fn recorded_states(heading: &str) -> Option<usize> {
    let rows = spec::CHECKED.lines();
    rows.filter(|row| !row.starts_with('#')).find_map(|row| {
        let parts: Vec<&str> = row.split(" | ").collect();
        let [model, bounds, distinct, _depth] = parts[..] else {
            return None;
        };
        (heading == format!("{model} {bounds}")).then(|| distinct.parse().ok())?
    })
}

/// A status line, and the position and length of the progress bar if the total is known.
type Status = (String, Option<(usize, usize)>);

/// Runs `work` and shows its status on standard error: as a progress bar on a terminal, otherwise
/// as a line every ten seconds.
pub(crate) fn report_while<R>(
    work: impl FnOnce() -> R,
    mut status: impl FnMut() -> Status + Send,
) -> R {
    use indicatif::{ProgressBar, ProgressStyle};
    use std::io::IsTerminal as _;
    use std::time::Instant;

    let style = |template| ProgressStyle::with_template(template).expect("the template is valid");
    let bar = ProgressBar::new_spinner();
    let mut last_line = Instant::now();
    let result = search::engine::with_reports(work, || {
        if std::io::stderr().is_terminal() {
            let (line, extent) = status();
            if let Some((position, length)) = extent {
                bar.set_style(style("[{bar:20}] {percent:>3}% {wide_msg}").progress_chars("=> "));
                bar.set_length(length as u64);
                bar.set_position(position.min(length) as u64);
            } else {
                bar.set_style(style("{spinner} {msg}"));
            }
            bar.set_message(line);
            bar.tick();
        } else if last_line.elapsed() >= Duration::from_secs(10) {
            last_line = Instant::now();
            console::errln!("{}", status().0);
        }
    });
    bar.finish_and_clear();
    result
}

/// Computes the status line of one search.
pub(crate) struct ProgressTracker {
    title: String,
    /// The number of states that `spec/checked.txt` records for this search.
    recorded: Option<usize>,
    /// Samples of the elapsed time and the number of distinct states, oldest first.
    samples: VecDeque<(Duration, usize)>,
    levels: LevelSizes,
}

impl ProgressTracker {
    pub(crate) fn new(title: &str) -> Self {
        Self {
            title: title.to_owned(),
            recorded: recorded_states(title),
            samples: VecDeque::new(),
            levels: LevelSizes::default(),
        }
    }

    /// Takes a sample and returns the current status.
    pub(crate) fn status(&mut self, progress: &Progress, elapsed: Duration) -> Status {
        let distinct = progress.distinct.load(Relaxed);
        let depth = progress.depth.load(Relaxed);
        if distinct < self.levels.distinct {
            // The engine has restarted the search to reconstruct the path to a violation.
            (self.samples, self.levels) = Default::default();
        }
        self.levels.record(depth, distinct);
        let rate = self.rate(elapsed, distinct);
        let line = format!(
            "{}: {} distinct, {}/s, depth {depth}, queue {}, {}; {}",
            self.title,
            grouped(distinct),
            grouped(rate as usize),
            grouped(progress.queue.load(Relaxed)),
            seconds(elapsed),
            self.estimate(distinct, elapsed),
        );
        let extent = match PLANNED_STATES.load(Relaxed) {
            0 => self.recorded.map(|total| (distinct, total)),
            total => Some((FINISHED_STATES.load(Relaxed) + distinct, total)),
        };
        (line, extent)
    }

    /// Returns the number of new distinct states per second within the last [`RATE_WINDOW`].
    fn rate(&mut self, elapsed: Duration, distinct: usize) -> f64 {
        self.samples.push_back((elapsed, distinct));
        // Keep one sample from before the window as the baseline.
        while self
            .samples
            .get(1)
            .is_some_and(|(time, _)| *time + RATE_WINDOW <= elapsed)
        {
            self.samples.pop_front();
        }
        // The first sample is compared with the start of the search.
        let baseline = self.samples.front().filter(|(time, _)| *time != elapsed);
        let (time, before) = baseline.copied().unwrap_or_default();
        (distinct - before) as f64 / (elapsed - time).as_secs_f64().max(1e-3)
    }

    /// Describes the remaining work, as far as it is known.
    fn estimate(&self, distinct: usize, elapsed: Duration) -> String {
        match (self.recorded, self.levels.remaining()) {
            (Some(total), _) if distinct <= total => {
                format!(
                    "{} % of {} recorded states",
                    100 * distinct / total,
                    grouped(total)
                )
            }
            (Some(total), _) => format!("more than the {} recorded states", grouped(total)),
            (None, None) => "growing".to_owned(),
            (None, Some(remaining)) => {
                // Use the average rate: the recent rate varies tenfold while hash tables grow.
                let time = remaining / distinct.max(1) as f64 * elapsed.as_secs_f64();
                format!(
                    "shrinking: about {} left, {time:.0} s",
                    two_digits(remaining)
                )
            }
        }
    }
}

/// The observed sizes of the most recent levels of a breadth-first search.
#[derive(Default)]
pub struct LevelSizes {
    depth: usize,
    /// The number of distinct states in the latest sample.
    distinct: usize,
    /// For each level, the number of distinct states in the last sample before its expansion began.
    /// That number includes the level itself and all earlier levels.
    totals: VecDeque<usize>,
}

/// The growth ratio is noisy, so it is averaged over two consecutive windows of this many levels.
const WINDOW_LEVELS: usize = 5;

impl LevelSizes {
    /// Records that the search had found `distinct` states while expanding the level at `depth`.
    pub fn record(&mut self, depth: usize, distinct: usize) {
        if depth > self.depth + 1 {
            self.totals.clear(); // Whole levels passed between samples, so their sizes are unknown.
        } else if depth > self.depth {
            self.totals.push_back(self.distinct);
        }
        if self.totals.len() > 2 * WINDOW_LEVELS + 2 {
            self.totals.pop_front();
        }
        (self.depth, self.distinct) = (depth, distinct);
    }

    /// Estimates how many states remain to be found. Returns `None` until the levels shrink.
    pub fn remaining(&self) -> Option<f64> {
        let totals = || self.totals.iter().map(|total| *total as f64);
        let sizes: Vec<f64> = totals().skip(1).zip(totals()).map(|(b, a)| b - a).collect();
        let ratios: Vec<f64> = sizes.windows(2).map(|pair| pair[1] / pair[0]).collect();
        let (older, recent) = ratios.split_at_checked(WINDOW_LEVELS)?;
        if recent.len() < WINDOW_LEVELS || *recent.last()? >= 1.0 {
            return None;
        }
        let mean = |ratios: &[f64]| {
            ratios
                .iter()
                .product::<f64>()
                .powf(1.0 / ratios.len() as f64)
        };
        // The factor by which the ratio changes per level. The mean of `recent` describes the
        // middle of that window, so it is extrapolated by half a window.
        let change = (mean(recent) / mean(older))
            .powf(1.0 / WINDOW_LEVELS as f64)
            .min(1.0);
        let mut ratio = mean(recent) * change.powi(WINDOW_LEVELS as i32 / 2);
        if ratio >= 1.0 {
            return None;
        }
        let mut size = *sizes.last()?;
        let mut total = *self.totals.back()? as f64;
        while size >= 1.0 {
            ratio *= change;
            size *= ratio;
            total += size;
        }
        Some((total - self.distinct as f64).max(0.0))
    }
}

/// Formats an estimate with two significant digits.
fn two_digits(number: f64) -> String {
    let digits = number.max(1.0).log10().floor() as i32;
    let unit = 10f64.powi((digits - 1).max(0));
    grouped(((number / unit).round() * unit) as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_only_the_recent_window() {
        let mut tracker = ProgressTracker::new("a model");
        for second in 1..=20 {
            let distinct = if second <= 10 {
                1000 * second
            } else {
                10_000 + 10 * (second - 10)
            };
            let rate = tracker.rate(Duration::from_secs(second as u64), distinct);
            let expected = match second {
                ..=10 => 1000.0,
                15.. => 10.0,
                _ => continue,
            };
            assert_eq!(rate, expected, "after {second} s");
        }
    }

    #[test]
    fn recorded_search_has_a_progress_bar_and_an_unrecorded_one_does_not() {
        let progress = Progress::default();
        progress.distinct.store(1_000, Relaxed);
        let status = |title| ProgressTracker::new(title).status(&progress, Duration::from_secs(1));
        let (line, extent) = status("zab (3,2,1,1)");
        assert!(line.ends_with("recorded states"), "{line}");
        assert_eq!(
            extent,
            Some((1_000, recorded_states("zab (3,2,1,1)").unwrap()))
        );
        let (line, extent) = status("zab (3,9,9,9)");
        assert!(line.ends_with("; growing") && extent.is_none(), "{line}");
    }
}
