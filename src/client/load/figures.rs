//! What the clients have measured.
//!
//! What it must never do: let a request that was lost look as if it had been answered.

use hdrhistogram::Histogram;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The longest time that is told from longer ones, in microseconds: an hour. Times are right to a thousandth.
const LONGEST: u64 = 3_600_000_000;

/// What a run came to.
#[derive(Clone, Debug)]
pub struct Figures {
    /// How long requests were made.
    pub took: Duration,
    /// From a request to its answer, in microseconds. With a rate it counts from when the request was due.
    pub reads: Histogram<u64>,
    pub writes: Histogram<u64>,
    /// Requests that were answered by an error.
    pub refused: u64,
    /// Those whose answer never came, because the connection broke: they may have been done, or not.
    pub lost: u64,
    /// The longest time in which a client that waited heard nothing.
    pub longest_pause: Duration,
    /// The last reason why a connection broke or could not be had.
    pub problem: Option<String>,
}

impl Figures {
    pub(super) fn new() -> io::Result<Self> {
        let times = || Histogram::new_with_bounds(1, LONGEST, 3).map_err(io::Error::other);
        Ok(Self {
            took: Duration::ZERO,
            reads: times()?,
            writes: times()?,
            refused: 0,
            lost: 0,
            longest_pause: Duration::ZERO,
            problem: None,
        })
    }

    pub(super) fn add(&mut self, other: &Self) {
        // All have the same bounds.
        let _ = self.reads.add(&other.reads);
        let _ = self.writes.add(&other.writes);
        self.refused += other.refused;
        self.lost += other.lost;
        self.longest_pause = self.longest_pause.max(other.longest_pause);
        self.problem = self.problem.take().or_else(|| other.problem.clone());
    }
}

/// Where the clients of one thread write down what happens.
pub(super) struct Tally {
    pub(super) figures: Figures,
    answered: Arc<AtomicU64>,
}

impl Tally {
    pub(super) fn new(answered: Arc<AtomicU64>) -> io::Result<Self> {
        let figures = Figures::new()?;
        Ok(Self { figures, answered })
    }

    /// A request was done that was due at `since`.
    pub(super) fn on_answer(&mut self, now: Instant, since: Instant, is_read: bool) {
        let times = match is_read {
            true => &mut self.figures.reads,
            false => &mut self.figures.writes,
        };
        let micros = now.duration_since(since).as_micros();
        times.saturating_record(u64::try_from(micros).unwrap_or(LONGEST));
        self.answered.fetch_add(1, Ordering::Relaxed);
    }
}
