//! Gap repair on the learner: buffers transactions that arrive out of order, and requests the
//! missing ones.
//!
//! To the actor this looks like a network that delays early messages and duplicates lost ones. It
//! needs no actor state, and the model checker's network includes all of its behaviours. The buffer
//! is bounded, and only received messages are delivered.
//!
//! A request names the missing zxids and a window in bytes. The leader sends that much immediately
//! and keeps no state. When the whole window has arrived, the learner requests one twice as large.
//! After a timeout it halves the window, which then grows only in small steps. Missing transactions
//! thus arrive as fast as the network and the learner allow, and a learner without gaps costs
//! nothing.
//!
//! Spec: `spec/6-server.md`. Differs from ZooKeeper: D15 in `spec/deviations.toml`.

use crate::transport::{Request, RttEstimator};
use service::{PeerMsg, ZooKeeper};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use types::{Epoch, ServerId, Zxid};
use zab::{Message, State};

/// The capacity of the buffer for messages after a gap.
const MAX_BUFFERED_BYTES: usize = 32 << 20;
/// The bounds of the window. The minimum fits in a socket buffer.
const MIN_WINDOW_BYTES: u32 = 128 << 10;
const MAX_WINDOW_BYTES: u32 = 1 << 20;
/// The growth of the window after a timeout. If it doubled again, the queue that overflowed would
/// overflow on every second response.
const WINDOW_STEP_BYTES: u32 = 8 << 10;
/// The time limit for a whole response, as a multiple of the timeout between its messages.
const RESPONSE_TIMEOUTS: u32 = 4;
/// The delay before a gap is requested. Datagrams get reordered, and small messages overtake large
/// ones.
const REORDER_DELAY: Duration = Duration::from_millis(5);

/// The position of a learner in its leader's epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerPosition {
    leader: ServerId,
    epoch: Epoch,
    last: Zxid,
}

impl LearnerPosition {
    /// Returns the position of a learner that has adopted its leader's epoch, or `None` in any
    /// other state.
    pub fn of(state: &State<ZooKeeper>) -> Option<Self> {
        let (leader, epoch) = (state.following()?, state.epoch()?);
        let storage = state.storage();
        let last = storage.history.last_zxid();
        (storage.current_epoch == epoch).then_some(Self {
            leader,
            epoch,
            last,
        })
    }
}

/// A message and its encoded length.
type SizedMessage = (PeerMsg, usize);

/// Tracks the transactions that a learner knows about but cannot append yet.
pub struct GapRepair {
    /// The leader and the epoch to which this state belongs.
    leader_epoch: Option<(ServerId, Epoch)>,
    /// The messages that arrived early, keyed by the zxid that precedes each.
    buffered: BTreeMap<Zxid, SizedMessage>,
    bytes: usize,
    /// The highest zxid that any message from the leader has mentioned.
    highest_seen: Zxid,
    since: Option<Instant>,
    pending: Option<PendingRequest>,
    window: u32,
    /// Whether a request has timed out since the learner was last caught up.
    has_overrun: bool,
    rtt: RttEstimator,
}

/// A request whose response is incomplete.
struct PendingRequest {
    at: Instant,
    /// The last time at which part of the response arrived.
    progress: Instant,
    through: Zxid,
    /// The maximum number of bytes that are still expected.
    missing: u32,
}

impl PendingRequest {
    /// Returns the time at which to repeat the request.
    ///
    /// The total time is limited too. The leader's actor retransmits one transaction with each
    /// heartbeat, so messages keep arriving even if the request was lost.
    fn deadline(&self, rtt: &RttEstimator) -> Instant {
        let timeout = rtt.timeout();
        (self.progress + timeout).min(self.at + RESPONSE_TIMEOUTS * timeout)
    }
}

impl GapRepair {
    pub fn new() -> Self {
        Self {
            leader_epoch: None,
            buffered: BTreeMap::new(),
            bytes: 0,
            highest_seen: Zxid::ZERO,
            since: None,
            pending: None,
            window: MIN_WINDOW_BYTES,
            has_overrun: false,
            rtt: RttEstimator::default(),
        }
    }

    /// Processes a received message. Returns it for immediate delivery, or `None` if it was
    /// buffered.
    pub fn on_message(
        &mut self,
        now: Instant,
        position: Option<LearnerPosition>,
        peer: ServerId,
        message: PeerMsg,
        length: usize,
    ) -> Option<PeerMsg> {
        self.track_epoch(position);
        let (Some(position), PeerMsg::Zab(content)) = (position, &message) else {
            return Some(message);
        };
        if position.leader != peer || content.epoch() != Some(position.epoch) {
            return Some(message);
        }
        let (after, zxid) = match content {
            Message::Propose(zab::Proposal { after, entry, .. })
            | Message::Inform(zab::Inform { after, entry, .. }) => (*after, entry.zxid),
            Message::Commit(zab::Commit { zxid, .. }) => {
                self.highest_seen = self.highest_seen.max(*zxid);
                return Some(message);
            }
            Message::Sync(_) => {
                self.pending = None; // This message covers the requested transactions.
                return Some(message);
            }
            Message::Notification(_)
            | Message::FollowerInfo(_)
            | Message::NewEpoch(_)
            | Message::Reject(_) | Message::Notice(_)
            | Message::AckEpoch(_)
            | Message::NewLeader(_)
            | Message::Ack(_) => return Some(message),
        };
        self.highest_seen = self.highest_seen.max(zxid);
        if after > position.last {
            self.buffer(after, (message, length));
            return None;
        }
        if after == position.last {
            self.count_response(now, length);
        }
        Some(message)
    }

    /// Returns whether [`Self::next`] has a message.
    pub fn has_next(&self, position: Option<LearnerPosition>) -> bool {
        let first = self.buffered.first_key_value();
        first
            .zip(position)
            .is_some_and(|((after, _), position)| *after <= position.last)
    }

    /// Returns the buffered message that continues the history, if there is one.
    pub fn next(&mut self, position: Option<LearnerPosition>) -> Option<(ServerId, PeerMsg)> {
        self.track_epoch(position);
        let position = position?;
        while let Some(first) = self.buffered.first_entry() {
            if *first.key() > position.last {
                return None;
            }
            let (after, (message, length)) = first.remove_entry();
            self.bytes -= length;
            if after == position.last {
                // A message that arrived early also counts toward the response.
                if let Some(pending) = &mut self.pending
                    && after < pending.through
                {
                    pending.missing = pending.missing.saturating_sub(length as u32);
                }
                return Some((position.leader, message));
            }
        }
        None
    }

    /// Returns the request to send now and its recipient, if one is due.
    pub fn request(
        &mut self,
        now: Instant,
        position: Option<LearnerPosition>,
    ) -> Option<(ServerId, Request)> {
        self.track_epoch(position);
        let position = position?;
        let through = match self.buffered.first_key_value() {
            Some((before_kept, _)) => *before_kept,
            None => self.highest_seen,
        };
        if through <= position.last {
            self.since = None;
            self.pending = None;
            self.has_overrun = false;
            return None;
        }
        let since = *self.since.get_or_insert(now);
        match &self.pending {
            None if now < since + REORDER_DELAY => return None,
            None => {}
            Some(pending) if pending.missing == 0 || position.last >= pending.through => {
                let more = if self.has_overrun {
                    WINDOW_STEP_BYTES
                } else {
                    self.window
                };
                self.window = (self.window + more).min(MAX_WINDOW_BYTES);
            }
            Some(pending) if now < pending.deadline(&self.rtt) => return None,
            Some(_) => {
                self.window = (self.window / 2).max(MIN_WINDOW_BYTES);
                self.has_overrun = true;
                self.rtt.on_timeout();
            }
        }
        self.pending = Some(PendingRequest {
            at: now,
            progress: now,
            through,
            missing: self.window,
        });
        let request = Request {
            epoch: position.epoch,
            after: position.last,
            through,
            window_bytes: self.window,
        };
        Some((position.leader, request))
    }

    /// Returns the time at which [`Self::request`] is due even if no message arrives.
    pub fn deadline(&self) -> Option<Instant> {
        let since = self.since?;
        Some(match &self.pending {
            None => since + REORDER_DELAY,
            Some(pending) => pending.deadline(&self.rtt),
        })
    }

    /// Resets the state if the leader or the epoch has changed.
    fn track_epoch(&mut self, position: Option<LearnerPosition>) {
        let leader_epoch = position.map(|position| (position.leader, position.epoch));
        if self.leader_epoch != leader_epoch {
            *self = Self {
                leader_epoch,
                ..Self::new()
            };
        }
    }

    /// Buffers a message. If the buffer is full, the messages with the highest zxids are dropped.
    fn buffer(&mut self, after: Zxid, message: SizedMessage) {
        self.bytes += message.1;
        if let Some((_, known)) = self.buffered.insert(after, message) {
            self.bytes -= known;
        }
        while self.bytes > MAX_BUFFERED_BYTES
            && let Some((_, (_, length))) = self.buffered.pop_last()
        {
            self.bytes -= length;
        }
    }

    /// Counts a message that continues the history toward the pending request.
    fn count_response(&mut self, now: Instant, length: usize) {
        let Some(pending) = &mut self.pending else {
            return;
        };
        if pending.progress == pending.at {
            self.rtt
                .on_sample(now.saturating_duration_since(pending.at));
        }
        self.rtt.on_progress();
        pending.progress = now;
        pending.missing = pending.missing.saturating_sub(length as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use zab::{Difference, Entry, Lineage};
    use znode::{SessionId, Txn, TxnBody};

    const LEADER: ServerId = ServerId(1);

    /// Returns the position of a learner whose last transaction has this counter.
    fn at(counter: u32) -> Option<LearnerPosition> {
        Some(LearnerPosition {
            leader: LEADER,
            epoch: Epoch(1),
            last: Zxid::new(Epoch(1), counter),
        })
    }

    /// Returns the leader's proposal for the transaction with this counter.
    fn proposal(counter: u32) -> PeerMsg {
        let zxid = |counter| Zxid::new(Epoch(1), counter);
        let txn = Txn {
            session: SessionId(1),
            cxid: 1,
            time: 1,
            body: TxnBody::Error(None),
            digest: None,
        };
        PeerMsg::Zab(Message::Propose(zab::Proposal {
            epoch: Epoch(1),
            after: zxid(counter - 1),
            entry: Entry {
                zxid: zxid(counter),
                txn: Arc::new(txn),
            },
        }))
    }

    #[test]
    fn full_buffer_keeps_the_lowest_zxids() {
        let (leader, now) = (ServerId(1), Instant::now());
        let mut gap = GapRepair::new();
        // A duplicate is counted only once.
        for counter in [5, 5, 6, 6, 7] {
            let buffered = gap.on_message(
                now,
                at(1),
                leader,
                proposal(counter),
                MAX_BUFFERED_BYTES / 2,
            );
            assert!(buffered.is_none());
        }
        assert_eq!(gap.next(at(4)), Some((leader, proposal(5))));
        assert_eq!(gap.bytes, MAX_BUFFERED_BYTES / 2);
        assert_eq!(gap.next(at(5)), Some((leader, proposal(6))));
        assert_eq!(
            gap.next(at(6)),
            None,
            "it was dropped and must be requested"
        );
        gap.request(now, at(6));
        assert_eq!((gap.bytes, gap.deadline()), (0, Some(now + REORDER_DELAY)));
    }

    #[test]
    fn gap_in_one_epoch_is_not_requested_in_the_next() {
        let (leader, now) = (ServerId(1), Instant::now());
        let in_epoch = |epoch| {
            Some(LearnerPosition {
                leader,
                epoch: Epoch(epoch),
                last: Zxid::new(Epoch(1), 1),
            })
        };
        let mut gap = GapRepair::new();
        let buffered = gap.on_message(now, in_epoch(1), leader, proposal(9), 1000);
        assert!(buffered.is_none());
        let later = now + Duration::from_secs(1);
        assert!(
            gap.request(now, in_epoch(1)).is_none(),
            "the message may only be delayed"
        );
        assert!(gap.request(later, in_epoch(1)).is_some());
        assert!(
            gap.request(later, in_epoch(1)).is_none(),
            "a request is pending"
        );
        // A synchronization message arrives instead of the response.
        let entries = Vec::new();
        let after = Zxid::ZERO;
        let sync = PeerMsg::Zab(Message::Sync(zab::SyncStep {
            epoch: Epoch(1),
            step: Difference::Diff { after, entries },
            lineage: Lineage::default(),
        }));
        assert!(
            gap.on_message(later, in_epoch(1), leader, sync, 1000)
                .is_some()
        );
        assert!(gap.request(later, in_epoch(1)).is_some());
        assert!(gap.request(later, in_epoch(2)).is_none());
        assert_eq!(gap.deadline(), None);
    }

    #[test]
    fn lost_request_is_repeated_although_heartbeats_deliver_transactions() {
        let (leader, mut now) = (ServerId(1), Instant::now());
        let mut gap = GapRepair::new();
        assert!(
            gap.on_message(now, at(1), leader, proposal(1000), 1000)
                .is_none()
        );
        let mut requests = 0;
        for counter in 2..32 {
            for _ in 0..20 {
                now += Duration::from_millis(5);
                requests += usize::from(gap.request(now, at(counter - 1)).is_some());
            }
            let message = gap.on_message(now, at(counter - 1), leader, proposal(counter), 1000);
            assert!(message.is_some());
        }
        assert!(requests > 1, "{requests} requests in 3 s");
    }

    #[test]
    fn only_messages_from_the_current_leader_and_epoch_are_buffered() {
        let (mut gap, now) = (GapRepair::new(), Instant::now());
        let later = at(4).map(|at| LearnerPosition {
            epoch: Epoch(2),
            ..at
        });
        assert!(gap.on_message(now, later, LEADER, proposal(9), 1).is_some());
        assert!(
            gap.on_message(now, at(1), ServerId(2), proposal(5), 1)
                .is_some()
        );
        assert!(gap.on_message(now, at(1), LEADER, proposal(5), 1).is_none());
        assert_eq!(gap.next(at(3)), None);
        assert!(!gap.has_next(at(3)) && gap.has_next(at(4)));
        assert_eq!(gap.next(later), None);
    }

    /// Delivers a commit from the leader.
    fn commit(gap: &mut GapRepair, now: Instant, counter: u32) {
        let (epoch, zxid, counts) = (Epoch(1), Zxid::new(Epoch(1), counter), true);
        let message = PeerMsg::Zab(Message::Commit(zab::Commit {
            epoch,
            zxid,
            counts,
        }));
        gap.on_message(now, at(1), LEADER, message, 1);
    }

    /// Returns a learner that has just requested the transactions from 2 to 9.
    fn requesting() -> (GapRepair, Instant) {
        let (mut gap, now) = (GapRepair::new(), Instant::now());
        commit(&mut gap, now, 9);
        assert_eq!(gap.request(now, at(1)), None);
        assert!(gap.request(now + REORDER_DELAY, at(1)).is_some());
        (gap, now + REORDER_DELAY)
    }

    #[test]
    fn window_doubles_after_a_full_response_and_halves_after_a_timeout() {
        let (mut gap, now) = requesting();
        let window_bytes =
            |gap: &mut GapRepair, now, last| gap.request(now, at(last)).unwrap().1.window_bytes;
        gap.on_message(now, at(1), LEADER, proposal(2), MIN_WINDOW_BYTES as usize);
        assert_eq!(window_bytes(&mut gap, now, 2), 2 * MIN_WINDOW_BYTES);
        commit(&mut gap, now, 20);
        assert_eq!(window_bytes(&mut gap, now, 9), 4 * MIN_WINDOW_BYTES);
        let late = gap.deadline().unwrap();
        assert_eq!(window_bytes(&mut gap, late, 9), 2 * MIN_WINDOW_BYTES);
        commit(&mut gap, late, 30);
        assert_eq!(
            window_bytes(&mut gap, late, 20),
            2 * MIN_WINDOW_BYTES + WINDOW_STEP_BYTES
        );
    }

    #[test]
    fn response_is_complete_in_any_order() {
        let (mut gap, now) = requesting();
        let half = MIN_WINDOW_BYTES as usize / 2;
        gap.on_message(now, at(1), LEADER, proposal(3), half);
        gap.on_message(now, at(1), LEADER, proposal(2), half);
        assert_eq!(gap.next(at(2)), Some((LEADER, proposal(3))));
        assert!(gap.request(now, at(3)).is_some());
    }

    #[test]
    fn timeout_depends_on_the_latency_of_the_first_response() {
        let (mut gap, start) = requesting();
        let ms = |ms| start + Duration::from_millis(ms);
        assert!(gap.request(ms(200), at(1)).is_some());
        assert_eq!(gap.deadline(), Some(ms(600)));
        for (counter, comes) in [(2, 210), (3, 230)] {
            gap.on_message(ms(comes), at(counter - 1), LEADER, proposal(counter), 1);
            assert_eq!(gap.deadline(), Some(ms(comes + 30)));
        }
    }

    #[test]
    fn each_new_gap_gets_the_reordering_delay() {
        let (mut gap, now) = requesting();
        assert_eq!((gap.request(now, at(9)), gap.deadline()), (None, None));
        commit(&mut gap, now, 20);
        assert_eq!(gap.request(now, at(9)), None);
    }
}
