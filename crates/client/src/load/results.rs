//! The measurements of a load test.

use hdrhistogram::Histogram;
use std::time::{Duration, Instant};

/// The largest latency that the histograms distinguish: one hour.
const MAX_LATENCY_MICROS: u64 = 3_600_000_000;

/// The results of a load test. The histograms contain only successful requests.
#[derive(Clone, Debug)]
pub struct Results {
    /// How long the clients sent requests.
    pub duration: Duration,
    /// The latencies of reads in microseconds, to three significant digits. With a fixed rate,
    /// latency counts from the time at which the request was due.
    pub reads: Histogram<u64>,
    /// The latencies of writes, measured like those of reads.
    pub writes: Histogram<u64>,
    /// The number of requests to which the server replied with an error.
    pub rejected: u64,
    /// The number of requests whose connection broke before the reply arrived. They may or may not
    /// have taken effect.
    pub lost: u64,
    /// The longest time for which a client with requests in flight received no reply.
    pub longest_pause: Duration,
    /// The last reason why a connection broke or could not be opened.
    pub last_error: Option<String>,
}

impl Results {
    pub(super) fn new() -> Self {
        let empty = Histogram::new_with_bounds(1, MAX_LATENCY_MICROS, 3);
        let empty = empty.expect("the bounds are valid");
        Self {
            duration: Duration::ZERO,
            reads: empty.clone(),
            writes: empty,
            rejected: 0,
            lost: 0,
            longest_pause: Duration::ZERO,
            last_error: None,
        }
    }

    /// Adds the results of another thread.
    pub(super) fn merge(&mut self, other: Self) {
        self.reads += other.reads;
        self.writes += other.writes;
        self.rejected += other.rejected;
        self.lost += other.lost;
        self.longest_pause = self.longest_pause.max(other.longest_pause);
        self.last_error = self.last_error.take().or(other.last_error);
    }

    /// Records a request that was due at `due` and succeeded at `now`.
    pub(super) fn on_success(&mut self, now: Instant, due: Instant, is_read: bool) {
        let Self { reads, writes, .. } = self;
        let latencies = if is_read { reads } else { writes };
        let micros = now.duration_since(due).as_micros();
        latencies.saturating_record(u64::try_from(micros).unwrap_or(MAX_LATENCY_MICROS));
    }
}
