//! Detects without a timeout that a leader and its followers have lost each other.
//!
//! A leader that has stepped down, or that restarted quickly, is still reachable. Its followers
//! would keep following it until `syncLimit` expires. They would also respond to its vote with "I
//! follow you", which makes it a leader without followers. In ZooKeeper, a closed TCP connection
//! prevents this. Over UDP, a follower uses three signals instead:
//!
//! * a vote that the leader cast after it was elected;
//! * an epoch-ended notice, which a former leader sends in response to an acknowledgement;
//! * a notification that the leader now follows another server.
//!
//! Each of them fires the follower's `Peer` timer, which the protocol allows at any time. A delayed
//! message from before the leader's election must never count as such a signal.
//!
//! Conversely, a prospective leader waits for its followers until `initLimit` expires, and
//! meanwhile takes no part in elections. A voter in a later round will not join it, so it stops
//! waiting when the remaining voters are not a quorum.
//!
//! Spec: `spec/6-server.md`.

use service::{PeerMsg, ZooKeeper};
use types::quorum::ServerSet;
use types::{Epoch, Round, ServerId};
use zab::{Message, Notification, PeerState, Role, State, Zab};

/// Returns whether `message` shows that this server's leader is in an election or follows another
/// server.
///
/// Votes from before its election may arrive late. A server that has accepted an epoch enters no
/// round below the first round of that epoch, and the leader accepted its own epoch first. A vote
/// in such a round was therefore cast after the leader stepped down.
pub fn signals_leader_loss(state: &State<ZooKeeper>, peer: ServerId, message: &PeerMsg) -> bool {
    let (Role::Following(follower), PeerMsg::Zab(Message::Notification(notification))) =
        (state.role(), message)
    else {
        return false;
    };
    let is_in_epoch = |epoch| notification.round >= Round::first(epoch);
    let has_left = match notification.peer_state {
        PeerState::Looking(_) | PeerState::Asking if notification.round > follower.round => true,
        PeerState::Looking(_) => follower.epoch.is_some_and(is_in_epoch),
        // A non-voter may report round zero, so the round proves nothing. But this follower serves,
        // so its leader was a voter when it was elected and has become a non-voter since.
        PeerState::Asking => follower.serving,
        PeerState::Following(_) => notification.round >= follower.round,
        PeerState::Leading { .. } => false,
    };
    follower.leader == peer && has_left
}

/// Creates the response to a server that tries to follow this server, which is itself a follower.
///
/// This can happen to a server that starts just as the others finish an election: it elects this
/// server, which then decides for another one. The response names the actual leader. It is the only
/// protocol message that the actor does not create.
pub fn redirect(state: &State<ZooKeeper>, message: &PeerMsg) -> Option<PeerMsg> {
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

/// The voters that are in a later election round than this prospective leader, and so will not join
/// it.
#[derive(Debug, Default)]
pub struct VotersAhead {
    /// The round in which this server was elected.
    round: Round,
    voters: ServerSet,
}

impl VotersAhead {
    /// Records a message. Returns whether it shows that its sender is in a later round, and that
    /// the voters that can still join this prospective leader are not a quorum.
    pub fn loses_quorum(
        &mut self,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
        me: ServerId,
        peer: ServerId,
        message: &PeerMsg,
    ) -> bool {
        let (Role::Leading(leader), PeerMsg::Zab(Message::Notification(notification))) =
            (state.role(), message)
        else {
            return false;
        };
        let has_left = matches!(
            notification.peer_state,
            PeerState::Looking(_) | PeerState::Asking
        );
        if leader.serving || !has_left || notification.round <= leader.round {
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
        let reachable = state
            .links()
            .map_or(voters, |links| voters.intersection(&links));
        let may_join = reachable.difference(&self.voters);
        !voter_config.is_quorum(&may_join.union(&ServerSet::of(me)))
    }
}

/// Returns the epoch of a learner's acknowledgement if this server no longer leads that epoch.
pub fn ended_epoch(state: &State<ZooKeeper>, peer: ServerId, message: &PeerMsg) -> Option<Epoch> {
    let PeerMsg::Zab(
        Message::Ack(zab::Ack { epoch, .. }) | Message::AckEpoch(zab::AckEpoch { epoch, .. }),
    ) = message
    else {
        return None;
    };
    let still_leads = match state.role() {
        // A leader may move to the next epoch and keep its active learners.
        Role::Leading(leader) => leader.epoch() == Some(*epoch) || leader.active.contains(peer),
        Role::Looking(_) | Role::Following(_) => false,
    };
    (!still_leads).then_some(*epoch)
}

/// Returns whether this server still follows `peer` in the epoch that has ended.
pub fn follows_in_epoch(state: &State<ZooKeeper>, peer: ServerId, over: Epoch) -> bool {
    state.following() == Some(peer) && state.epoch() == Some(over)
}
