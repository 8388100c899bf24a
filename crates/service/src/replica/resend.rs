//! Decides when a server retransmits its clients' forwarded writes to the leader.
//!
//! The service retransmits a limited number of writes whenever its `Retransmit` timer fires. A
//! fixed period would repeat writes that are only slow, and each gap would cost a whole period.
//! This module therefore schedules the timer from the leader's acknowledgements and their latency,
//! like TCP. The model checker covers every schedule, because its timers may fire at any time. A
//! timeout always applies, so a lost acknowledgement cannot stall the stream.
//!
//! Spec: `spec/server/server.md`.

use crate::Service;
use crate::requests::forward::StreamId;
use keepright_types::rtt::RttEstimator;
use std::time::Duration;

/// The number of duplicate acknowledgements that indicates a loss. Reordering rarely causes as
/// many.
const DUPLICATE_ACK_THRESHOLD: u32 = 3;
/// The minimum timeout. The transport repairs a lost packet sooner, and each expiry wakes the server.
const MIN_TIMEOUT: Duration = Duration::from_millis(50);

/// The range of forwarded writes that the leader has not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unaccepted {
    /// The stream to which the sequence numbers belong.
    pub stream: StreamId,
    /// The sequence number of the first unacknowledged write.
    pub first: u64,
    /// The sequence number after the last write that was sent.
    pub end: u64,
}

impl Unaccepted {
    /// Returns the range of a learner, or `None` for any other server.
    pub fn of(service: &Service) -> Option<Self> {
        let (stream, first, end) = service.forwarded_in_flight()?;
        Some(Self { stream, first, end })
    }
}

/// The retransmission state for forwarded writes. Times are readings of the monotonic clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resend {
    /// The estimate of the round-trip time.
    rtt: RttEstimator,
    /// The start of the current round-trip measurement. It is `None` after an acknowledgement and
    /// for retransmitted writes.
    sample_start: Option<Duration>,
    stream: StreamId,
    /// The first missing write in the latest acknowledgement, and the number of duplicates of it.
    first: u64,
    duplicates: u32,
    /// The first missing write at the time when the timer was last set.
    first_when_set: u64,
    /// Unacknowledged writes below this sequence number count as lost.
    lost_before: u64,
}

impl Resend {
    /// Processes an acknowledgement from the leader. Returns whether to retransmit immediately.
    pub fn on_ack(&mut self, at: Duration, pending: Option<Unaccepted>) -> bool {
        if pending.is_none_or(|pending| pending.first != self.first_when_set) {
            self.rtt.on_progress();
            if let Some(sample_start) = self.sample_start.take() {
                self.rtt.on_sample(at.saturating_sub(sample_start));
            }
        }
        let Some(pending) = self.track_stream(pending) else {
            return false;
        };
        if pending.first != self.first {
            (self.first, self.duplicates) = (pending.first, 0);
            return pending.first < self.lost_before;
        }
        // Counting stops after the threshold, which keeps the states of a model finite.
        self.duplicates = (self.duplicates + 1).min(DUPLICATE_ACK_THRESHOLD + 1);
        let is_lost =
            self.duplicates == DUPLICATE_ACK_THRESHOLD && pending.first >= self.lost_before;
        if is_lost {
            self.lost_before = pending.end;
        }
        is_lost
    }

    /// Records that the actor sets the timer. Returns the timeout to use.
    pub fn on_set(&mut self, at: Duration, pending: Option<Unaccepted>) -> Duration {
        if let Some(pending) = self.track_stream(pending) {
            self.first_when_set = pending.first;
            // The acknowledgement of a retransmitted write is not a valid round-trip sample.
            self.sample_start = (pending.first >= self.lost_before).then_some(at);
        }
        self.rtt.timeout(MIN_TIMEOUT)
    }

    /// Handles the expiry of the timer. Returns `true` if it should fire, because the leader has
    /// acknowledged nothing since it was set. Otherwise the caller must set it again.
    pub fn on_due(&mut self, pending: Option<Unaccepted>) -> bool {
        let Some(pending) = self.track_stream(pending) else {
            return true;
        };
        let is_stuck = self.first_when_set == pending.first;
        if is_stuck {
            self.rtt.on_timeout();
            self.lost_before = pending.end;
        }
        is_stuck
    }

    /// Resets the state for a new stream. Returns `None` if no write is unacknowledged.
    fn track_stream(&mut self, pending: Option<Unaccepted>) -> Option<Unaccepted> {
        let pending = pending.filter(|pending| pending.first < pending.end)?;
        if pending.stream != self.stream {
            *self = Self {
                stream: pending.stream,
                rtt: std::mem::take(&mut self.rtt),
                ..Self::default()
            };
        }
        Some(pending)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(first: u64, end: u64) -> Option<Unaccepted> {
        let stream = StreamId {
            incarnation: 1,
            period: 1,
        };
        Some(Unaccepted { stream, first, end })
    }

    #[test]
    fn slowly_acknowledged_writes_are_not_retransmitted() {
        let mut resend = Resend::default();
        let now = Duration::ZERO;
        for first in 1..100 {
            resend.on_set(now, at(first, first + 50));
            assert!(!resend.on_ack(now, at(first + 1, first + 50)));
            assert!(!resend.on_due(at(first + 1, first + 50)));
        }
        assert!(!resend.on_ack(now, at(100, 100)), "nothing is missing");
    }

    #[test]
    fn timeout_is_slightly_longer_than_the_round_trip() {
        let mut resend = Resend::default();
        let mut now = Duration::ZERO;
        let mut request_retransmission = |number, takes: u64| {
            let timeout = resend.on_set(now, at(number, number + 1));
            now += Duration::from_millis(takes);
            resend.on_ack(now, at(number + 1, number + 1));
            timeout.as_millis()
        };
        let near: Vec<u128> = (0..20)
            .map(|number| request_retransmission(number, 1))
            .collect();
        let far: Vec<u128> = (20..80)
            .map(|number| request_retransmission(number, 80))
            .collect();
        assert_eq!((near[0], near[19]), (200, 50));
        assert!((80..100).contains(&far[59]), "{far:?}");
    }

    #[test]
    fn retransmitted_write_gives_no_round_trip_sample() {
        let mut resend = Resend::default();
        let now = Duration::ZERO;
        resend.on_set(now, at(1, 9));
        assert!(resend.on_due(at(1, 9)), "nothing was acknowledged");
        resend.on_set(now, at(1, 9));
        resend.on_ack(now + Duration::from_millis(1), at(9, 9));
        assert_eq!(resend.on_set(now, at(9, 10)).as_millis(), 200);
    }

    #[test]
    fn each_gap_is_retransmitted_as_acknowledgements_reveal_it() {
        let mut resend = Resend::default();
        let now = Duration::ZERO;
        assert!(!resend.on_ack(now, at(10, 50)));
        let repeated = [50, 55, 60, 65].map(|end| resend.on_ack(now, at(10, end)));
        assert_eq!(repeated, [false, false, true, false]);
        assert!(resend.on_ack(now, at(30, 70)), "the next gap");
        assert!(
            !resend.on_ack(now, at(60, 70)),
            "these writes are in flight"
        );
    }

    #[test]
    fn timer_fires_without_an_acknowledgement() {
        let mut resend = Resend::default();
        let now = Duration::ZERO;
        resend.on_set(now, at(1, 9));
        let fires = [1, 1, 5].map(|first| resend.on_due(at(first, 9)));
        assert_eq!(fires, [true, true, false]);
        assert!(resend.on_ack(now, at(7, 9)), "the rest is lost as well");
        assert!(
            resend.on_due(None),
            "the timer belongs to an earlier serving period"
        );
    }

    #[test]
    fn duplicate_acknowledgements_after_a_timeout_cause_no_second_retransmission() {
        let mut resend = Resend::default();
        let now = Duration::ZERO;
        resend.on_ack(now, at(1, 9));
        resend.on_set(now, at(1, 9));
        assert!(resend.on_due(at(1, 9)));
        assert!((0..9).all(|_| !resend.on_ack(now, at(1, 9))));
        assert!(
            (0..9).all(|_| !resend.on_ack(now, at(9, 9))),
            "nothing is missing"
        );
    }

    #[test]
    fn new_stream_resets_losses_and_keeps_the_timeout() {
        let mut resend = Resend::default();
        let now = Duration::ZERO;
        resend.on_set(now, at(1, 9));
        assert!(resend.on_due(at(1, 9)));
        let mut next = at(2, 5).unwrap();
        next.stream.period += 1;
        assert_eq!(resend.on_set(now, Some(next)).as_millis(), 400);
        assert!(!resend.on_ack(now, Some(next)));
    }
}
