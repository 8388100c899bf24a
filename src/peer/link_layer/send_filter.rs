//! Flow control for the actor's outgoing messages, and retransmission on request.
//!
//! The actor retransmits on timers, and it sends to every learner that it has ever synchronized.
//! The protocol tolerates the loss of any message, so this filter drops those that would be
//! duplicates or would not arrive. A peer that is down, slow or busy with large messages then costs
//! only a few small messages.
//!
//! The filter never drops the small control messages that keep an epoch alive for its active
//! participants.
//!
//! Spec: `spec/6-server.md`.

use crate::encoding::encode;
use crate::transport::{Request, Transport};
use service::{PeerMsg, ZooKeeper};
use std::collections::BTreeMap;
use std::time::Instant;
use types::{Epoch, ServerId, Zxid};
use zab::{Message, Role, State, Zab};

/// No further synchronization message is encoded for a peer whose queue exceeds this size.
const BUSY_QUEUE_BYTES: usize = 4 << 20;
/// The limit on small messages that one retransmission request gets, whatever its window.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Tracks the progress of a leader's learners in order to drop redundant messages.
#[derive(Default)]
pub struct SendFilter {
    /// The zxid that each learner had acknowledged at the previous retransmission.
    acked: BTreeMap<ServerId, Zxid>,
    /// The learners that are rejoining after the leader dropped or rejected them, each with the
    /// epoch that it is joining. Such a learner becomes active only after it acknowledges its
    /// synchronization.
    rejoining: BTreeMap<ServerId, Epoch>,
}

impl SendFilter {
    /// Returns whether a message is worth sending. `is_retransmission` is true if a retransmission
    /// timer produced it.
    pub fn passes(
        &self,
        state: &State<ZooKeeper>,
        transport: &Transport,
        to: ServerId,
        message: &PeerMsg,
        is_retransmission: bool,
    ) -> bool {
        let is_in_flight = || is_retransmission && transport.queued(to) > 0;
        let message = match message {
            PeerMsg::Zab(message) => message,
            PeerMsg::Forward(_) => return transport.has_capacity(to) && !is_in_flight(),
            PeerMsg::Accepted { .. }
            | PeerMsg::StreamRejected { .. }
            | PeerMsg::Touch { .. }
            | PeerMsg::DeclineLeadership { .. }
            | PeerMsg::DigestMismatch { .. } => return true,
        };
        match message {
            Message::Propose(zab::Proposal { entry, .. })
            | Message::Inform(zab::Inform { entry, .. }) => {
                is_active(state, to)
                    && transport.has_capacity(to)
                    && !transport.is_in_flight(to, entry.zxid.0)
                    && !(is_retransmission && (is_in_flight() || self.makes_progress(state, to)))
            }
            Message::Commit(_) => is_active(state, to),
            // The actor repeats these until they arrive. Encoding them again while they are in
            // flight would occupy the event loop completely.
            Message::Sync(_) | Message::AckEpoch(zab::AckEpoch { newer: Some(_), .. }) => {
                transport.queued(to) <= BUSY_QUEUE_BYTES
            }
            Message::Notification(_)
            | Message::FollowerInfo(_)
            | Message::NewEpoch(_)
            | Message::Reject(_) | Message::Notice(_)
            | Message::AckEpoch(zab::AckEpoch { newer: None, .. })
            | Message::NewLeader(_)
            | Message::Ack(_) => true,
        }
    }

    /// Updates the set of rejoining learners from a received message.
    pub fn on_message(&mut self, state: &State<ZooKeeper>, peer: ServerId, message: &PeerMsg) {
        match message {
            PeerMsg::Zab(Message::AckEpoch(zab::AckEpoch { epoch, .. }))
                if !is_active(state, peer) =>
            {
                self.rejoining.insert(peer, *epoch);
            }
            // The response contains the epoch and its lineage, which may exceed one datagram.
            PeerMsg::Zab(Message::FollowerInfo(_)) if !is_active(state, peer) => {
                let epoch = state.broadcast().map(|ours| ours.epoch);
                self.rejoining.extend(epoch.map(|epoch| (peer, epoch)));
            }
            PeerMsg::Zab(Message::Ack(_)) => {
                self.rejoining.remove(&peer);
            }
            _ => {}
        }
    }

    /// Returns whether `peer` is neither this server's leader nor one of its learners. Large
    /// messages for such a peer are useless.
    pub fn is_unrelated(&self, state: &State<ZooKeeper>, peer: ServerId) -> bool {
        let epoch = state.broadcast().map(|ours| ours.epoch);
        let is_rejoining = epoch.is_some() && self.rejoining.get(&peer).copied() == epoch;
        !is_active(state, peer) && state.following() != Some(peer) && !is_rejoining
    }

    /// Records the learners' acknowledgements at the time of a retransmission.
    pub fn on_repeated(&mut self, state: &State<ZooKeeper>) {
        self.acked.clear();
        self.acked.extend(acked(state).into_iter().flatten());
    }

    /// Returns whether a learner has acknowledged more since the previous retransmission. If so,
    /// the proposals that it lacks are probably in flight.
    fn makes_progress(&self, state: &State<ZooKeeper>, learner: ServerId) -> bool {
        let now = acked(state).and_then(|acked| acked.get(&learner));
        now.is_some() && now != self.acked.get(&learner)
    }
}

/// Retransmits the transactions that a learner has requested. Small messages are limited by the
/// request's window. Large messages are paced by the transport and limited only by its queue.
pub fn retransmit(
    zab: &Zab<ZooKeeper>,
    state: &State<ZooKeeper>,
    transport: &mut Transport,
    now: Instant,
    to: ServerId,
    request: Request,
) {
    if !was_sent(state, to, &request) {
        return;
    }
    let mut window_bytes = MAX_RESPONSE_BYTES.min(request.window_bytes as usize);
    for message in zab.entries(state, to, request.epoch, request.after) {
        let Some(zxid) = zxid(&message).filter(|zxid| *zxid <= request.through) else {
            return;
        };
        if window_bytes == 0 || !transport.has_capacity(to) {
            return;
        }
        if transport.is_in_flight(to, zxid.0) {
            continue;
        }
        let Ok(bytes) = encode(&PeerMsg::Zab(message)) else {
            return; // The first attempt to send it failed in the same way.
        };
        if !transport.is_paced(to, bytes.len()) {
            window_bytes = window_bytes.saturating_sub(bytes.len());
        }
        transport.send(now, to, Some(zxid.0), bytes);
    }
}

/// Returns whether the actor has already sent all requested transactions to this learner in this
/// epoch, and still has them. The actor sends a learner every transaction after its first
/// acknowledgement.
fn was_sent(state: &State<ZooKeeper>, to: ServerId, request: &Request) -> bool {
    let is_ours = state.is_leading() && state.epoch() == Some(request.epoch);
    let sent_after = acked(state).and_then(|acked| acked.get(&to));
    is_ours
        && is_active(state, to)
        && sent_after.is_some_and(|sent_after| *sent_after <= request.after)
        && request.after >= state.storage().history.start()
}

/// Returns the tag that identifies a message in the transport's queue: the zxid of its transaction.
pub fn tag(message: &PeerMsg) -> Option<u64> {
    match message {
        PeerMsg::Zab(message) => zxid(message).map(|zxid| zxid.0),
        _ => None,
    }
}

/// Returns the zxid of the transaction in a message.
fn zxid(message: &Message<ZooKeeper>) -> Option<Zxid> {
    match message {
        Message::Propose(zab::Proposal { entry, .. })
        | Message::Inform(zab::Inform { entry, .. }) => Some(entry.zxid),
        _ => None,
    }
}

/// Returns whether this server leads and has recent contact with `peer` as its learner.
fn is_active(state: &State<ZooKeeper>, peer: ServerId) -> bool {
    matches!(state.role(), Role::Leading(leader) if leader.active.contains(peer))
}

/// Returns the last zxid that each learner has acknowledged, if this server is in the broadcast
/// phase.
fn acked(state: &State<ZooKeeper>) -> Option<&BTreeMap<ServerId, Zxid>> {
    state.broadcast().map(|epoch| &epoch.acked)
}
