//! Reports the progress of a search and estimates the remaining work.
//!
//! The estimate uses the shape of a breadth-first search: its levels grow and then shrink, and the
//! ratio between consecutive levels falls slowly. Once the levels shrink, the rest is the sum of a
//! series. Before that, no estimate is shown.

use crate::explore::display::table::{grouped, seconds};
use crate::search::engine::Progress;
use std::collections::VecDeque;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

/// The window over which the rate of new states is measured.
const RATE_WINDOW: Duration = Duration::from_secs(5);

/// Runs `work` and shows its status on standard error: continuously on a terminal, otherwise as a
/// line every ten seconds.
pub(crate) fn report_while<R>(
    work: impl FnOnce() -> R,
    mut status: impl FnMut() -> String + Send,
) -> R {
    let mut last_line = Instant::now();
    let result = crate::search::engine::with_reports(work, || {
        if io::stderr().is_terminal() {
            overwrite_line(&status());
        } else if last_line.elapsed() >= Duration::from_secs(10) {
            last_line = Instant::now();
            keepright_platform::errln!("{}", status());
        }
    });
    if io::stderr().is_terminal() {
        overwrite_line("");
    }
    result
}

/// Replaces the terminal's current line with as much of `text` as fits.
fn overwrite_line(text: &str) {
    let size = terminal_size::terminal_size();
    let width = size.map_or(80, |(width, _)| usize::from(width.0)) - 1;
    let line = format!("\r{text:width$.width$}\r");
    // The search continues even if its status cannot be shown.
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Computes the status line of one search.
pub(crate) struct ProgressTracker {
    title: String,
    /// Samples of the elapsed time and the number of distinct states, oldest first.
    samples: VecDeque<(Duration, usize)>,
    levels: LevelSizes,
}

impl ProgressTracker {
    pub(crate) fn new(title: &str) -> Self {
        Self {
            title: title.to_owned(),
            samples: VecDeque::new(),
            levels: LevelSizes::default(),
        }
    }

    /// Takes a sample and returns the current status.
    pub(crate) fn status(&mut self, progress: &Progress, elapsed: Duration) -> String {
        let distinct = progress.distinct.load(Relaxed);
        let depth = progress.depth.load(Relaxed);
        if distinct < self.levels.distinct {
            // The engine has restarted the search to reconstruct the path to a violation.
            (self.samples, self.levels) = Default::default();
        }
        self.levels.record(depth, distinct);
        let rate = self.rate(elapsed, distinct);
        format!(
            "{}: {} distinct, {}/s, depth {depth}, queue {}, {}; {}",
            self.title,
            grouped(distinct),
            grouped(rate as usize),
            grouped(progress.queue.load(Relaxed)),
            seconds(elapsed),
            self.estimate(distinct, elapsed),
        )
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
        match self.levels.remaining() {
            None => "growing".to_owned(),
            Some(remaining) => {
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
}
