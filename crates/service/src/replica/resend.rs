//! Decides when a server retransmits its clients' forwarded writes to the leader.
//!
//! The transport repeats lost packets, so a write is rarely missing. It is retransmitted if the
//! leader has acknowledged nothing for [`TIMEOUT`]. The model checker covers every schedule, because
//! its timers may fire at any time.
//!
//! Spec: `spec/server/server.md`.

use crate::Service;
use crate::requests::forward::StreamId;
use std::time::Duration;

/// The period of the timer `Retransmit`.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// The stream and the sequence number of a forwarded write.
type Position = (StreamId, u64);

/// The retransmission state for forwarded writes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Resend {
    /// The first unacknowledged write at the last retransmission or start of the timer.
    awaited: Option<Position>,
    /// The end of the writes that were in flight at the last timeout, and thus count as lost.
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
        let in_flight = first.and(service.forwarded_in_flight());
        self.lost_before = in_flight.map(|(stream, _, end)| (stream, end));
        true
    }

    /// Returns whether an acknowledgement calls for the next retransmission. Each one has a limited
    /// size, so the rest of the lost writes must not wait for further timeouts.
    pub fn continues(&self, service: &Service) -> bool {
        let first = first_missing(service).filter(|it| Some(*it) != self.awaited);
        let lost = first.zip(self.lost_before);
        lost.is_some_and(|((stream, first), (lost, end))| stream == lost && first < end)
    }
}

/// Returns the first write that has been sent, but not acknowledged.
fn first_missing(service: &Service) -> Option<Position> {
    let (stream, first, end) = service.forwarded_in_flight()?;
    (first < end).then_some((stream, first))
}
