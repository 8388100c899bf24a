//! Decides when a server retransmits its clients' forwarded writes to the leader.
//!
//! The transport repeats lost packets, so a write is rarely missing. It is retransmitted if the
//! leader reports a gap, or has acknowledged nothing for [`TIMEOUT`]. The model checker covers every
//! schedule, because its timers may fire at any time.
//!
//! Spec: `spec/server/server.md`.

use crate::Service;
use crate::requests::forward::StreamId;
use std::time::Duration;

/// The period of the timer `Retransmit`.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// The stream and the sequence number of a forwarded write.
pub type Position = (StreamId, u64);

/// The retransmission state for forwarded writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resend {
    /// The first unacknowledged write when the timer was last set.
    awaited: Option<Position>,
    /// The end of the writes that were in flight when a loss was noticed, and thus count as lost.
    lost_before: Option<Position>,
}

impl Resend {
    /// Records that the actor sets the timer.
    pub fn on_set(&mut self, service: &Service) {
        self.awaited = first_missing(service);
    }

    /// Handles the expiry of the timer. Returns `true` if it should fire, because the leader has
    /// acknowledged nothing since it was set. Otherwise the caller must set it again.
    pub fn on_due(&mut self, service: &Service) -> bool {
        let first = first_missing(service);
        if first.is_some() && first != self.awaited {
            return false;
        }
        self.on_loss(service);
        true
    }

    /// Handles an acknowledgement, and returns whether to retransmit. `before` is the result of
    /// [`first_missing`] before the service has received it.
    pub fn on_ack(&mut self, before: Option<Position>, service: &Service) -> bool {
        let Some((stream, first)) = first_missing(service) else {
            return false;
        };
        let is_lost = (self.lost_before).is_some_and(|(lost, end)| stream == lost && first < end);
        if before != Some((stream, first)) {
            // A retransmission has a limited size, and the rest must not wait for a timeout.
            return is_lost;
        }
        // The leader has received a write out of order. Further such reports concern the same gap.
        if !is_lost {
            self.on_loss(service);
        }
        !is_lost
    }

    fn on_loss(&mut self, service: &Service) {
        let in_flight = first_missing(service).and(service.forwarded_in_flight());
        self.lost_before = in_flight.map(|(stream, _, end)| (stream, end));
    }
}

/// Returns the first write that has been sent, but not acknowledged.
pub fn first_missing(service: &Service) -> Option<Position> {
    let (stream, first, end) = service.forwarded_in_flight()?;
    (first < end).then_some((stream, first))
}
