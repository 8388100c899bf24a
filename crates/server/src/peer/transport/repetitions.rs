//! Holds back the statuses that the actor only repeats, so that an idle ensemble sends few packets.
//!
//! A repeated Commit, Ack or Capacity waits for the next [report](super::pace), or for any other
//! message. So does the election status of a serving server, if only its zxids have changed. Safety
//! does not depend on this, because the network may delay any message.
//!
//! Spec: `spec/server/server.md`.

use keepright_service::PeerMsg;
use keepright_zab::Message;
use std::sync::Arc;

/// The commits per tick from which they lengthen round trips.
const FREQUENT_COMMITS: u32 = 4;

/// The waiting messages of one connection.
#[derive(Default)]
pub(crate) struct Repetitions {
    /// Whether the actor has queued other messages since the last [`Self::finish`].
    pub(super) has_messages: bool,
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
    is_waiting: bool,
}

impl Repetitions {
    /// Advances time by one tick.
    pub(super) fn tick(&mut self) {
        self.previous_commits = std::mem::take(&mut self.commits);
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
        let status = match message {
            PeerMsg::Zab(Message::Commit(_) | Message::Ack(_)) => Some(protocol),
            PeerMsg::Capacity(_) => Some(service),
            _ => None,
        };
        if let Some(status) = status {
            let is_new = status.frame != frame;
            if is_new {
                frame.clone_into(&mut status.frame);
                self.commits += u32::from(matches!(message, PeerMsg::Zab(Message::Commit(_))));
            }
            status.is_waiting = may_hold && !is_new;
            if status.is_waiting {
                return false;
            }
        }
        self.has_messages = true;
        true
    }

    /// Lets the waiting repetitions leave with the next packet.
    pub(super) fn release(&mut self) {
        self.is_released =
            self.election_frame.is_some() || self.statuses.iter().any(|it| it.is_waiting);
    }

    /// Returns whether there is anything to send.
    pub(super) fn has_work(&self) -> bool {
        self.has_messages || self.is_released
    }

    /// Returns whether this server has sent many commits in the previous tick.
    pub(super) fn has_frequent_commits(&self) -> bool {
        self.previous_commits >= FREQUENT_COMMITS
    }

    /// Removes the frame of the waiting election status if it is due.
    pub(super) fn take_election_status(&mut self) -> Option<Vec<u8>> {
        self.election_frame.take_if(|_| self.is_released)
    }

    /// Ends all waits, and returns the frames of the repetitions.
    pub(super) fn finish(&mut self) -> impl Iterator<Item = &[u8]> {
        self.has_messages = false;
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
