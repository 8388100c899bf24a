//! The learner's end of repair: what lies beyond a gap is kept, and what is missing is asked for.
//!
//! Spec: `spec/6-server.md`, "Repair". What it must never do: hand a message on that has not come, keep more than a bounded
//! amount, or ask for more than has been answered.
//!
//! To the actor this is a part of the network: one that delays what comes too early, and repeats what was lost. So it
//! needs no place in the actor's state, and the checker explores all that it may do.
//!
//! A learner that lacks transactions says which, and how many bytes it is ready for: its window. The leader sends
//! these at once and keeps nothing in mind. When the whole window has come the next one is asked for, twice as large;
//! when some of it stays out, one half as large, and from there on it grows by small steps. So what is missing comes as
//! fast as the network and the learner take it, and a learner that asks for nothing costs nothing.
//!
//! Departs from ZooKeeper: D15 in `spec/deviations.toml`.

use crate::transport::{Request, Timing};
use service::{PeerMsg, ZooKeeper};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use types::{Epoch, ServerId, Zxid};
use zab::{Message, State};

/// What is kept beyond a gap, in bytes.
const KEPT: usize = 32 << 20;
/// Bounds of the window, in bytes. The least is what the buffer of a socket holds.
const LEAST_WINDOW: u32 = 128 << 10;
const MOST_WINDOW: u32 = 1 << 20;
/// By how much it grows once it has been too large: a queue on the way that has overflowed would do so with every other answer.
const STEP: u32 = 8 << 10;
/// How long the whole of an answer may take, in timeouts of its parts.
const LONGEST: u32 = 4;
/// Datagrams overtake each other, and small messages overtake large ones: what is missing for less is no gap yet.
const PATIENCE: Duration = Duration::from_millis(5);

/// Where a learner stands in the epoch of its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LearnerPosition {
    leader: ServerId,
    epoch: Epoch,
    last: Zxid,
}

impl LearnerPosition {
    /// The standing of a server that has taken an epoch over from the leader that it follows.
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

/// A message, with its length as it was sent.
type Sized = (PeerMsg, usize);

/// What a learner has heard of and cannot append yet.
pub struct Gap {
    /// The term that all this belongs to.
    term: Option<(ServerId, Epoch)>,
    /// What came too early, by the zxid before it.
    kept: BTreeMap<Zxid, Sized>,
    bytes: usize,
    /// The last transaction that the leader has spoken of.
    heard: Zxid,
    since: Option<Instant>,
    asked: Option<Asked>,
    window: u32,
    /// Whether an answer has stayed out since the learner last lacked nothing.
    has_overrun: bool,
    timing: Timing,
}

/// A request that was not answered in full yet.
struct Asked {
    at: Instant,
    /// When something of the answer came.
    progress: Instant,
    through: Zxid,
    /// How many bytes are still to come, at most.
    missing: u32,
}

impl Asked {
    /// When it is to be asked for again. Not only when nothing comes any more: the leader's actor repeats one transaction with each
    /// heartbeat, so something comes even if nobody has heard the request.
    fn deadline(&self, timing: &Timing) -> Instant {
        let timeout = timing.timeout();
        (self.progress + timeout).min(self.at + LONGEST * timeout)
    }
}

impl Gap {
    pub fn new() -> Self {
        Self {
            term: None,
            kept: BTreeMap::new(),
            bytes: 0,
            heard: Zxid::ZERO,
            since: None,
            asked: None,
            window: LEAST_WINDOW,
            has_overrun: false,
            timing: Timing::default(),
        }
    }

    /// A message has come from a peer. Returns it if it is for the actor now.
    pub fn on_message(
        &mut self,
        now: Instant,
        standing: Option<LearnerPosition>,
        peer: ServerId,
        message: PeerMsg,
        length: usize,
    ) -> Option<PeerMsg> {
        self.enter(standing);
        let (Some(standing), PeerMsg::Zab(content)) = (standing, &message) else {
            return Some(message);
        };
        if standing.leader != peer || content.epoch() != Some(standing.epoch) {
            return Some(message);
        }
        let (after, zxid) = match content {
            Message::Propose(zab::Proposal { after, entry, .. })
            | Message::Inform(zab::Inform { after, entry, .. }) => (*after, entry.zxid),
            Message::Commit(zab::Commit { zxid, .. }) => {
                self.heard = self.heard.max(*zxid);
                return Some(message);
            }
            Message::Sync(_) => {
                self.asked = None; // That was for what is in it.
                return Some(message);
            }
            Message::Notification(_)
            | Message::FollowerInfo(_)
            | Message::NewEpoch(_)
            | Message::Reject(_)
            | Message::AckEpoch(_)
            | Message::NewLeader(_)
            | Message::Ack(_) => return Some(message),
        };
        self.heard = self.heard.max(zxid);
        if after > standing.last {
            self.keep(after, (message, length));
            return None;
        }
        if after == standing.last {
            self.count(now, length);
        }
        Some(message)
    }

    /// Whether [`Self::next`] has a message.
    pub fn has_next(&self, standing: Option<LearnerPosition>) -> bool {
        let first = self.kept.first_key_value();
        first
            .zip(standing)
            .is_some_and(|((after, _), standing)| *after <= standing.last)
    }

    /// The message of the leader that was kept until now and follows what is there.
    pub fn next(&mut self, standing: Option<LearnerPosition>) -> Option<(ServerId, PeerMsg)> {
        self.enter(standing);
        let standing = standing?;
        while let Some(first) = self.kept.first_entry() {
            if *first.key() > standing.last {
                return None;
            }
            let (after, (message, length)) = first.remove_entry();
            self.bytes -= length;
            if after == standing.last {
                // A part of the answer that has overtaken another one has come, too.
                if let Some(asked) = self.asked.as_mut().filter(|asked| after < asked.through) {
                    asked.missing = asked.missing.saturating_sub(length as u32);
                }
                return Some((standing.leader, message));
            }
        }
        None
    }

    /// What is to be asked for now, if anything.
    pub fn request(
        &mut self,
        now: Instant,
        standing: Option<LearnerPosition>,
    ) -> Option<(ServerId, Request)> {
        self.enter(standing);
        let standing = standing?;
        let through = match self.kept.first_key_value() {
            Some((before_kept, _)) => *before_kept,
            None => self.heard,
        };
        if through <= standing.last {
            self.since = None;
            self.asked = None;
            self.has_overrun = false;
            return None;
        }
        let since = *self.since.get_or_insert(now);
        match &self.asked {
            None if now < since + PATIENCE => return None,
            None => {}
            Some(asked) if asked.missing == 0 || standing.last >= asked.through => {
                let more = if self.has_overrun { STEP } else { self.window };
                self.window = (self.window + more).min(MOST_WINDOW);
            }
            Some(asked) if now < asked.deadline(&self.timing) => return None,
            Some(_) => {
                self.window = (self.window / 2).max(LEAST_WINDOW);
                self.has_overrun = true;
                self.timing.on_timeout();
            }
        }
        self.asked = Some(Asked {
            at: now,
            progress: now,
            through,
            missing: self.window,
        });
        let request = Request {
            epoch: standing.epoch,
            after: standing.last,
            through,
            room: self.window,
        };
        Some((standing.leader, request))
    }

    /// When [`Self::request`] has something to say even if nothing comes.
    pub fn deadline(&self) -> Option<Instant> {
        let since = self.since?;
        Some(match &self.asked {
            None => since + PATIENCE,
            Some(asked) => asked.deadline(&self.timing),
        })
    }

    /// Forgets what belongs to another term.
    fn enter(&mut self, standing: Option<LearnerPosition>) {
        let term = standing.map(|standing| (standing.leader, standing.epoch));
        if self.term != term {
            *self = Self {
                term,
                ..Self::new()
            };
        }
    }

    /// Keeps a message, if there is room for it or for it rather than for later ones.
    fn keep(&mut self, after: Zxid, message: Sized) {
        self.bytes += message.1;
        if let Some((_, known)) = self.kept.insert(after, message) {
            self.bytes -= known;
        }
        while self.bytes > KEPT
            && let Some((_, (_, length))) = self.kept.pop_last()
        {
            self.bytes -= length;
        }
    }

    /// Something has come that follows what is there: an answer, if there was a request.
    fn count(&mut self, now: Instant, length: usize) {
        let Some(asked) = &mut self.asked else { return };
        if asked.progress == asked.at {
            self.timing
                .on_sample(now.saturating_duration_since(asked.at));
        }
        self.timing.on_progress();
        asked.progress = now;
        asked.missing = asked.missing.saturating_sub(length as u32);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use zab::{Difference, Entry, Lineage};
    use znode::{SessionId, Txn, TxnBody};

    const LEADER: ServerId = ServerId(1);

    /// A learner whose last transaction has this counter.
    fn at(counter: u32) -> Option<LearnerPosition> {
        Some(LearnerPosition {
            leader: LEADER,
            epoch: Epoch(1),
            last: Zxid::new(Epoch(1), counter),
        })
    }

    /// The transaction with this counter, as the leader proposes it.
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
    fn of_more_than_there_is_room_for_the_first_is_kept() {
        let (leader, now) = (ServerId(1), Instant::now());
        let mut gap = Gap::new();
        // What comes twice takes its room once.
        for counter in [5, 5, 6, 6, 7] {
            let kept = gap.on_message(now, at(1), leader, proposal(counter), KEPT / 2);
            assert!(kept.is_none());
        }
        assert_eq!(gap.next(at(4)), Some((leader, proposal(5))));
        assert_eq!(gap.bytes, KEPT / 2);
        assert_eq!(gap.next(at(5)), Some((leader, proposal(6))));
        assert_eq!(gap.next(at(6)), None, "it is asked for again");
        gap.request(now, at(6));
        assert_eq!((gap.bytes, gap.deadline()), (0, Some(now + PATIENCE)));
    }

    #[test]
    fn what_is_missing_of_one_epoch_is_not_asked_for_in_the_next() {
        let (leader, now) = (ServerId(1), Instant::now());
        let in_epoch = |epoch| {
            Some(LearnerPosition {
                leader,
                epoch: Epoch(epoch),
                last: Zxid::new(Epoch(1), 1),
            })
        };
        let mut gap = Gap::new();
        let kept = gap.on_message(now, in_epoch(1), leader, proposal(9), 1000);
        assert!(kept.is_none());
        let later = now + Duration::from_secs(1);
        assert!(gap.request(now, in_epoch(1)).is_none(), "it may come yet");
        assert!(gap.request(later, in_epoch(1)).is_some());
        assert!(gap.request(later, in_epoch(1)).is_none(), "it is asked for");
        // A step towards the leader's history comes in the place of an answer.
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
    fn a_request_that_nobody_has_heard_is_repeated_though_heartbeats_bring_something() {
        let (leader, mut now) = (ServerId(1), Instant::now());
        let mut gap = Gap::new();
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
    fn only_what_the_leader_says_in_this_epoch_is_kept_and_only_until_its_turn() {
        let (mut gap, now) = (Gap::new(), Instant::now());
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

    /// The leader says up to where it has committed.
    fn commit(gap: &mut Gap, now: Instant, counter: u32) {
        let (epoch, zxid, counts) = (Epoch(1), Zxid::new(Epoch(1), counter), true);
        let message = PeerMsg::Zab(Message::Commit(zab::Commit {
            epoch,
            zxid,
            counts,
        }));
        gap.on_message(now, at(1), LEADER, message, 1);
    }

    /// A learner that has just asked for the transactions from 2 to 9.
    fn asking() -> (Gap, Instant) {
        let (mut gap, now) = (Gap::new(), Instant::now());
        commit(&mut gap, now, 9);
        assert_eq!(gap.request(now, at(1)), None);
        assert!(gap.request(now + PATIENCE, at(1)).is_some());
        (gap, now + PATIENCE)
    }

    #[test]
    fn the_window_doubles_when_all_has_come_and_halves_when_it_has_not() {
        let (mut gap, now) = asking();
        let room = |gap: &mut Gap, now, last| gap.request(now, at(last)).unwrap().1.room;
        gap.on_message(now, at(1), LEADER, proposal(2), LEAST_WINDOW as usize);
        assert_eq!(room(&mut gap, now, 2), 2 * LEAST_WINDOW);
        commit(&mut gap, now, 20);
        assert_eq!(room(&mut gap, now, 9), 4 * LEAST_WINDOW);
        let late = gap.deadline().unwrap();
        assert_eq!(room(&mut gap, late, 9), 2 * LEAST_WINDOW);
        commit(&mut gap, late, 30);
        assert_eq!(room(&mut gap, late, 20), 2 * LEAST_WINDOW + STEP);
    }

    #[test]
    fn an_answer_is_complete_in_whatever_order_it_has_come() {
        let (mut gap, now) = asking();
        let half = LEAST_WINDOW as usize / 2;
        gap.on_message(now, at(1), LEADER, proposal(3), half);
        gap.on_message(now, at(1), LEADER, proposal(2), half);
        assert_eq!(gap.next(at(2)), Some((LEADER, proposal(3))));
        assert!(gap.request(now, at(3)).is_some());
    }

    #[test]
    fn the_rest_of_an_answer_is_waited_for_by_how_long_its_beginning_took() {
        let (mut gap, start) = asking();
        let ms = |ms| start + Duration::from_millis(ms);
        assert!(gap.request(ms(200), at(1)).is_some());
        assert_eq!(gap.deadline(), Some(ms(600)));
        for (counter, comes) in [(2, 210), (3, 230)] {
            gap.on_message(ms(comes), at(counter - 1), LEADER, proposal(counter), 1);
            assert_eq!(gap.deadline(), Some(ms(comes + 30)));
        }
    }

    #[test]
    fn the_next_gap_is_given_time_to_close_as_the_first_one_was() {
        let (mut gap, now) = asking();
        assert_eq!((gap.request(now, at(9)), gap.deadline()), (None, None));
        commit(&mut gap, now, 20);
        assert_eq!(gap.request(now, at(9)), None);
    }
}
