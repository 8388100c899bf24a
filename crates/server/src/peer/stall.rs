//! Decides whether an event loop that is late has stalled.
//!
//! Elapsed time cannot decide that, because a loop on a busy machine may only be waiting for a
//! processor. The keepalive thread therefore asks the kernel what the loop's thread is doing. A
//! leader has stalled if one iteration blocks for too long, or uses more processor time than any
//! transaction needs. Its heartbeats then stop, so that the other servers replace it.
//!
//! Spec: `spec/server/server.md`.

use keepright_platform::usage::Thread;
use std::time::{Duration, Instant};

/// The number of samples in which the thread may be blocked. They take about a second.
const MAX_BLOCKED_SAMPLES: u32 = 13;

/// The report of an event loop at the end of an iteration.
#[derive(Clone, Copy, Debug)]
pub struct Iteration {
    /// The time at which the iteration ended.
    pub ended_at: Instant,
    /// The processor time that the next iteration may use, or `None` if only syncLimit limits it.
    pub cpu_limit: Option<Duration>,
}

/// The state of a thread at one moment.
#[derive(Clone, Copy)]
struct Sample {
    /// Whether the thread waits for anything other than a processor.
    is_blocked: bool,
    cpu: Duration,
}

/// Observes the thread of an event loop from another thread.
pub(crate) struct StallDetector {
    /// The thread, if the system lets it be observed.
    thread: Option<Thread>,
    late: Option<Late>,
}

/// The observations of one iteration that is late.
struct Late {
    began_at: Instant,
    first_cpu: Duration,
    blocked_samples: u32,
    has_stalled: bool,
}

impl StallDetector {
    /// Creates a detector for the calling thread.
    pub(crate) fn new() -> Self {
        let thread = Thread::current();
        Self { thread, late: None }
    }

    /// Takes a sample, and returns whether the loop has stalled since the iteration `last`.
    pub(crate) fn has_stalled(&mut self, last: Iteration) -> bool {
        let Some(cpu_limit) = last.cpu_limit else {
            return false;
        };
        self.sample()
            .is_some_and(|sample| self.on_sample(last.ended_at, cpu_limit, sample))
    }

    fn sample(&self) -> Option<Sample> {
        let status = self.thread.as_ref()?.status()?;
        Some(Sample {
            is_blocked: status.state != 'R',
            cpu: status.cpu,
        })
    }

    fn on_sample(&mut self, began_at: Instant, cpu_limit: Duration, sample: Sample) -> bool {
        self.late.take_if(|late| late.began_at != began_at);
        let late = self.late.get_or_insert(Late {
            began_at,
            first_cpu: sample.cpu,
            blocked_samples: 0,
            has_stalled: false,
        });
        late.blocked_samples += u32::from(sample.is_blocked);
        let cpu = sample.cpu.saturating_sub(late.first_cpu);
        if !late.has_stalled && (late.blocked_samples > MAX_BLOCKED_SAMPLES || cpu > cpu_limit) {
            late.has_stalled = true;
            tracing::warn!(
                duration_ms = began_at.elapsed().as_millis() as u64,
                cpu_ms = cpu.as_millis() as u64,
                "event loop of the leader has stalled; stopping heartbeats"
            );
        }
        late.has_stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(1);

    #[test]
    fn blocking_and_computing_count_but_waiting_for_a_processor_does_not() {
        let mut detector = StallDetector::new();
        let mut began_at = Instant::now();
        for (is_blocked, ticks, expected) in [
            (true, 0, Some(MAX_BLOCKED_SAMPLES)),
            (false, 5, Some(21)),
            (false, 0, None),
        ] {
            began_at += LIMIT;
            let stalled = (0..1000).find(|number| {
                let cpu = 7 * LIMIT + Duration::from_millis(10) * ticks * *number;
                detector.on_sample(began_at, LIMIT, Sample { is_blocked, cpu })
            });
            assert_eq!(stalled, expected);
        }
    }

    #[test]
    #[cfg(target_os = "linux")]
    fn kernel_reports_a_running_and_a_blocked_thread() {
        let detector = StallDetector::new();
        let sample = move || detector.sample().unwrap();
        let first = sample();
        assert!(!first.is_blocked);
        assert!((0..1_000_000).any(|_| sample().cpu > first.cpu));
        let observer = std::thread::spawn(move || (0..1_000_000).any(|_| sample().is_blocked));
        assert!(observer.join().unwrap());
    }
}
