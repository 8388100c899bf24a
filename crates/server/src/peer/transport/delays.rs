//! Delays the messages for which no client waits, so that they share packets and wake-ups.
//!
//! | message | waits if | until |
//! | --- | --- | --- |
//! | Commit | writes are frequent, and the follower has no clients | the next proposal |
//! | Propose | writes are very frequent, and the quorum does not need that follower either | 2 ms |
//! | a repeated status | there are no writes | the next [report](super::pace) |
//! | an election status | all servers serve, and only its zxids have changed | the next report |
//!
//! Any other message takes the first three kinds along. The actors decide which followers are
//! eligible. Safety does not depend on these rules, because the network may delay any message.
//!
//! Spec: `spec/server/server.md`.

use keepright_service::PeerMsg;
use keepright_zab::Message;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The longest delay of a new commit or proposal.
const MAX_DELAY: Duration = Duration::from_millis(2);
/// The commits per tick from which a commit waits. A few isolated writes would gain nothing.
const FREQUENT_COMMITS: u32 = 4;
/// The commits per tick from which a proposal waits. This is one commit per [`MAX_DELAY`].
const VERY_FREQUENT_COMMITS: u32 = 25;
/// The ticks after a new Commit or Ack in which its repetitions do not wait. They reveal a loss or
/// the end of the peer's process.
const RECENT_TICKS: u32 = 2;

/// The kinds of message, from the least to the most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    Commit,
    Proposal,
    Other,
}

/// The waiting messages of one connection.
#[derive(Default)]
pub(crate) struct Delays {
    /// The highest urgency of the queued messages, and the end of their delay.
    urgency: Option<Urgency>,
    pub(crate) deadline: Option<Instant>,
    /// Whether the repetitions should be sent now.
    is_released: bool,
    /// The number of new commits in this tick and in the previous one.
    commits: u32,
    previous_commits: u32,
    /// The latest Commit or Ack, and the latest status of the service.
    statuses: [Status; 2],
    /// The latest status of the election, and its frame if it waits.
    election: Option<Arc<keepright_zab::Status>>,
    election_frame: Option<Vec<u8>>,
}

/// A message that the actor repeats periodically.
#[derive(Default)]
struct Status {
    frame: Vec<u8>,
    /// The ticks since the frame has changed.
    age: u32,
    is_waiting: bool,
}

impl Delays {
    /// Advances time by one tick.
    pub(super) fn tick(&mut self) {
        self.previous_commits = std::mem::take(&mut self.commits);
        for status in &mut self.statuses {
            status.age = status.age.saturating_add(1);
        }
    }

    /// Records a message and its frame. Returns `false` if it is a repetition that waits here
    /// instead of in a queue, which requires `may_hold`.
    pub(super) fn admit(&mut self, message: &PeerMsg, frame: &[u8], may_hold: bool) -> bool {
        if let PeerMsg::Zab(Message::Status(status)) = message {
            let previous = self.election.replace(Arc::clone(status));
            let waits = may_hold && previous.is_some_and(|it| is_routine(&it, status));
            self.election_frame = waits.then(|| frame.to_vec());
            if waits {
                return false;
            }
        }
        let [protocol, service] = &mut self.statuses;
        let (urgency, status) = match message {
            PeerMsg::Zab(Message::Commit(_)) => (Urgency::Commit, Some(protocol)),
            PeerMsg::Zab(Message::Ack(_)) => (Urgency::Other, Some(protocol)),
            PeerMsg::Zab(Message::Propose(_)) => (Urgency::Proposal, None),
            PeerMsg::Capacity(_) => (Urgency::Other, Some(service)),
            _ => (Urgency::Other, None),
        };
        if let Some(status) = status {
            if status.frame != frame {
                frame.clone_into(&mut status.frame);
                status.age = 0;
                self.commits += u32::from(urgency == Urgency::Commit);
            }
            status.is_waiting = may_hold && status.age > RECENT_TICKS;
            if status.is_waiting {
                return false;
            }
        }
        self.urgency = self.urgency.max(Some(urgency));
        true
    }

    /// Lets the waiting repetitions leave with the next packet.
    pub(super) fn release_repetitions(&mut self) {
        self.is_released =
            self.election_frame.is_some() || self.statuses.iter().any(|it| it.is_waiting);
    }

    /// Returns whether the actor has queued messages since the last [`Self::finish`].
    pub(super) fn has_messages(&self) -> bool {
        self.urgency.is_some()
    }

    /// Returns whether there is anything to send, now or after a delay.
    pub(super) fn has_work(&self) -> bool {
        self.has_messages() || self.is_released
    }

    /// Returns whether the queued messages wait. The peer needs the urgency `needed` at once.
    pub(super) fn waits(&mut self, now: Instant, needed: Urgency) -> bool {
        // All followers get the first proposal of a tick at once, so that the fastest ones form the
        // quorum.
        let by_rate = match self.previous_commits {
            VERY_FREQUENT_COMMITS.. if self.commits > 0 => Urgency::Other,
            FREQUENT_COMMITS.. => Urgency::Proposal,
            _ => Urgency::Commit,
        };
        self.urgency.is_some_and(|it| it < needed.min(by_rate))
            && now < *self.deadline.get_or_insert(now + MAX_DELAY)
    }

    /// Returns whether this server has sent many commits in the previous tick.
    pub(super) fn has_frequent_commits(&self) -> bool {
        self.previous_commits >= FREQUENT_COMMITS
    }

    /// Removes the frame of the waiting election status if it is due.
    pub(super) fn take_election_status(&mut self) -> Option<Vec<u8>> {
        self.election_frame.take_if(|_| self.is_released)
    }

    /// Ends all delays, and returns the frames of the repetitions.
    pub(super) fn finish(&mut self) -> impl Iterator<Item = &[u8]> {
        self.urgency = None;
        self.deadline = None;
        self.is_released = false;
        let statuses = self.statuses.iter_mut();
        statuses.filter_map(|it| std::mem::take(&mut it.is_waiting).then_some(&it.frame[..]))
    }
}

/// Returns whether the sender of `next` still serves, and reports nothing new except its zxids.
fn is_routine(previous: &keepright_zab::Status, next: &keepright_zab::Status) -> bool {
    let mut advanced = previous.clone();
    advanced.sequence = next.sequence;
    advanced.facts.history.last_zxid = next.facts.history.last_zxid;
    advanced.facts.committed = next.facts.committed;
    next.is_serving && advanced == *next
}
