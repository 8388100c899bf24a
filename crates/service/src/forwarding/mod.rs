//! Forwards the writes of a learner's clients to the leader.
//!
//! A stream delivers them at most once and in order. This file decides when its messages are sent.
//! The transport repeats lost packets, so a write is rarely missing. It is retransmitted if the
//! leader reports a gap, or has acknowledged nothing for a second. The model checker covers every
//! schedule, because its timers may fire at any time.
//!
//! Spec: `spec/service/service.md` and `spec/server/server.md`.

mod forwarder;
mod runs;
mod stream;

pub(crate) use forwarder::Forwarder;
pub use stream::{Forward, Inbox, Limits, Outbox, StreamId, WINDOW_WRITES};

use crate::PeerMsg;
use keepright_types::ServerId;
use keepright_types::small::VecMap;
use std::time::Duration;

/// The time after which unacknowledged writes count as lost.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The stream and the sequence number of a forwarded write.
type Position = (StreamId, u64);

/// A stream, and the half-open range of its sequence numbers that lack an acknowledgement.
pub(crate) type InFlight = Option<(StreamId, u64, u64)>;

/// The timing of forwarded writes and of their acknowledgements on one server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Forwarding {
    /// The first unacknowledged write when the wait began.
    awaited: Option<Position>,
    /// The end of the writes that were in flight when a loss was noticed, and thus count as lost.
    lost_before: Option<Position>,
    /// On the leader, the latest acknowledgement for each origin that has not been sent.
    accepted: VecMap<ServerId, PeerMsg>,
}

/// What an origin must do about its unacknowledged writes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Nothing,
    /// Call [`Forwarding::start_wait`].
    Wait,
    Retransmit,
}

impl Forwarding {
    /// Begins to wait for an acknowledgement. Returns the time until [`Self::on_timeout`] is due.
    pub(crate) fn start_wait(&mut self, in_flight: InFlight) -> Duration {
        self.awaited = first_missing(in_flight);
        TIMEOUT
    }

    /// Ends the wait. `is_congested` is whether earlier data still occupies the link to the leader.
    pub(crate) fn on_timeout(&mut self, in_flight: InFlight, is_congested: bool) -> Action {
        let first = first_missing(in_flight);
        if first.is_some() && first != self.awaited {
            return Action::Wait;
        }
        self.on_loss(in_flight);
        repair(is_congested)
    }

    /// Handles an acknowledgement, which has changed the writes in flight from `before` to `after`.
    pub(crate) fn on_ack(
        &mut self,
        before: InFlight,
        after: InFlight,
        is_congested: bool,
    ) -> Action {
        let Some((stream, first)) = first_missing(after) else {
            return Action::Nothing;
        };
        let is_lost = (self.lost_before).is_some_and(|(lost, end)| stream == lost && first < end);
        let has_advanced = first_missing(before) != Some((stream, first));
        match (has_advanced, is_lost) {
            // A retransmission has a limited size, and the rest must not wait for a timeout.
            (true, true) => repair(is_congested),
            // The leader has received a write out of order. Further reports concern the same gap.
            (false, false) => {
                self.on_loss(after);
                repair(is_congested)
            }
            (true, false) | (false, true) => Action::Nothing,
        }
    }

    /// Leader: holds an acknowledgement, because a later one replaces it. If it is the first, returns
    /// the time until [`Self::take_acks`] is due.
    pub(crate) fn hold_ack(&mut self, origin: ServerId, message: PeerMsg) -> Option<Duration> {
        let is_first = self.accepted.is_empty();
        self.accepted.insert(origin, message);
        is_first.then_some(Duration::ZERO)
    }

    /// Leader: returns the acknowledgements to send, with their recipients.
    pub(crate) fn take_acks(&mut self) -> VecMap<ServerId, PeerMsg> {
        std::mem::take(&mut self.accepted)
    }

    fn on_loss(&mut self, in_flight: InFlight) {
        let in_flight = first_missing(in_flight).and(in_flight);
        self.lost_before = in_flight.map(|(stream, _, end)| (stream, end));
    }
}

/// On a congested link, the writes are probably still in transit.
fn repair(is_congested: bool) -> Action {
    if is_congested {
        Action::Wait
    } else {
        Action::Retransmit
    }
}

/// Returns the first write that has been sent, but not acknowledged.
fn first_missing(in_flight: InFlight) -> Option<Position> {
    let (stream, first, end) = in_flight?;
    (first < end).then_some((stream, first))
}
