//! How leaders and followers learn at once that they have lost each other.
//!
//! Spec: `spec/6-server.md`, "Peers". What it must never do: take a leader's word from before its term for one from after.
//!
//! A leader that has given up, or was restarted before anybody missed it, is still there: its host does not say that nobody
//! listens, and its datagrams come. The actor would follow it until syncLimit has passed, answer its vote with "I follow
//! you", and so make it lead without followers. With TCP a closed connection tells them. Here three things do: the leader's own
//! vote, its answer to a learner that goes on acknowledging, and its word that it follows another server. Then the timer `Peer`
//! fires, which may happen at any time.
//!
//! The other way round, a leader that is not established yet waits for its followers until initLimit has passed, and takes no part
//! in elections meanwhile. When too many of them are in a later round there is nobody to wait for.

use service::{PeerMsg, ZooKeeper};
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId};
use zab::{Message, Notification, PeerState, Role, State, Zab};

/// Whether this message says that the leader that this server follows looks for a leader itself, or has found another one.
///
/// Votes from before its term may come late. Who has accepted an epoch enters no round before the first one of that
/// epoch, and the leader was the first to accept its epoch: so a vote in such a round was cast after the term.
pub fn is_said_by(state: &State<ZooKeeper>, peer: ServerId, message: &PeerMsg) -> bool {
    let (Role::Following(follower), PeerMsg::Zab(Message::Notification(word))) =
        (state.role(), message)
    else {
        return false;
    };
    let is_of_the_epoch = |epoch| word.round >= Round::first(epoch);
    let looks = match word.peer_state {
        PeerState::Looking(_) | PeerState::Asking if word.round > follower.round => true,
        PeerState::Looking(_) => follower.epoch.is_some_and(is_of_the_epoch),
        // It may bear no round. Who serves has a leader that had a vote, and has none any more.
        PeerState::Asking => follower.serving,
        PeerState::Following(_) => word.round >= follower.round,
        PeerState::Leading { .. } => false,
    };
    follower.leader == peer && looks
}

/// What to answer a server that takes this one for its leader, although this one has found another: who starts last may be
/// preferred by all but those who have agreed already.
pub fn correction(state: &State<ZooKeeper>, message: &PeerMsg) -> Option<PeerMsg> {
    let (Role::Following(follower), PeerMsg::Zab(Message::FollowerInfo(_))) =
        (state.role(), message)
    else {
        return None;
    };
    Some(PeerMsg::Zab(Message::Notification(Notification {
        round: follower.round,
        peer_state: PeerState::Following(follower.leader),
    })))
}

/// The voters that are in a later round than a leader that is not established yet. They do not join it any more.
#[derive(Debug, Default)]
pub struct Ahead {
    /// The round of the leader.
    round: Round,
    voters: ServerSet,
}

impl Ahead {
    /// Whether this message leaves such a leader alone: it says that its sender is in a later round, and those who can still
    /// join are no quorum.
    pub fn leaves_alone(
        &mut self,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
        me: ServerId,
        peer: ServerId,
        message: &PeerMsg,
    ) -> bool {
        let (Role::Leading(leader), PeerMsg::Zab(Message::Notification(word))) =
            (state.role(), message)
        else {
            return false;
        };
        let looks = matches!(word.peer_state, PeerState::Looking(_) | PeerState::Asking);
        if leader.serving || !looks || word.round <= leader.round {
            return false;
        }
        if self.round != leader.round {
            *self = Self {
                round: leader.round,
                voters: ServerSet::EMPTY,
            };
        }
        self.voters.insert(peer);
        let voter_config = zab.voter_config(state);
        let voters = voter_config.voters();
        let within_reach = state
            .links()
            .map_or(voters, |links| voters.intersection(&links));
        let may_join = within_reach.difference(&self.voters);
        !voter_config.is_quorum(&may_join.union(&ServerSet::of(me)))
    }
}

/// The epoch that a learner's message belongs to, if this server has led it and does not any more.
pub fn is_due(state: &State<ZooKeeper>, peer: ServerId, message: &PeerMsg) -> Option<Epoch> {
    let PeerMsg::Zab(
        Message::Ack(zab::Ack { epoch, .. }) | Message::AckEpoch(zab::AckEpoch { epoch, .. }),
    ) = message
    else {
        return None;
    };
    let goes_on = match state.role() {
        // A leader may go on to the next epoch with those who follow it.
        Role::Leading(leader) => leader.epoch() == Some(*epoch) || leader.active.contains(peer),
        Role::Looking(_) | Role::Following(_) => false,
    };
    (!goes_on).then_some(*epoch)
}

/// Whether this server still follows `peer` in an epoch that is over.
pub fn concerns(state: &State<ZooKeeper>, peer: ServerId, over: Epoch) -> bool {
    state.following() == Some(peer) && state.epoch() == Some(over)
}
