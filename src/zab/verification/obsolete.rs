//! Which messages can never again have an effect on their recipient.
//!
//! Spec: `spec/0-assumptions.md`, "Obsolete messages". The checker drops them from its network, which
//! makes the space of states much smaller. What it must never do: call a message obsolete that could
//! have an effect after more steps, whatever they are (a property test holds that).

use crate::{
    Difference, DurableMark, Election, Elections, Message, Notification, Payload, Role, Stage,
};
use crate::{Mutant, PeerState, State, Zab};
use std::cmp::Ordering;
use types::{Epoch, Round, ServerId};

/// What is known of a server to judge the messages from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sender {
    pub id: ServerId,
    /// What is durable: after a crash, that is what is left.
    pub durable: DurableMark,
    /// Whether it follows another server.
    pub follows: bool,
}

/// What is known of a server to judge the messages to it.
#[derive(Debug)]
pub struct Peer<'a, P: Payload> {
    pub id: ServerId,
    /// What is durable: after a crash, that is what is left.
    pub durable: DurableMark,
    /// Its state, unless it is down.
    pub state: Option<&'a State<P>>,
}

/// What may happen to an ensemble. The more, the less is obsolete.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hazards {
    /// A service may take a snapshot and drop transactions before it, or has done so.
    pub compacts: bool,
    /// A server may fail, and go on with what is durable.
    pub fails: bool,
    /// A server may hear nothing for so long that it gives up its role.
    pub gives_up: bool,
    /// A leader may give up one learner and go on with the others, or has done so.
    pub parts: bool,
    /// A server may lose its vote.
    pub reconfigures: bool,
    /// A disk may be taken for one that has forgotten what it promised.
    pub forgets: bool,
}

impl Hazards {
    /// Whether who follows will do so for ever: a follower looks for another leader only if it hears
    /// nothing for long, or fails.
    fn spare_followers(self) -> bool {
        !self.fails && !self.gives_up
    }
}

impl<'a, P: Payload> Peer<'a, P> {
    fn has_the_same_term(&self, other: &Self) -> bool {
        let leads = |peer: &Self| {
            let state = peer.state?;
            let history = &state.storage().history;
            match state.role() {
                Role::Leading(leader) => Some((
                    leader.stage.clone(),
                    history.start(),
                    history.snapshot().zxid,
                )),
                Role::Looking(_) | Role::Following(_) => None,
            }
        };
        self.durable == other.durable && leads(self) == leads(other)
    }

    /// What decides which votes can still count: the least round in which it may be LOOKING, and the
    /// election of that round if it has begun.
    fn election(&self, hazards: Hazards) -> (Round, Option<&'a Election>) {
        let accepted = self.durable.accepted_epoch;
        match self.state.map(State::role).filter(|_| !hazards.fails) {
            None => (Round::first(accepted), None),
            Some(Role::Looking(election)) => (election.round, Some(election)),
            Some(Role::Following(follower)) => (follower.round.next(accepted), None),
            Some(Role::Leading(leader)) => (leader.round.next(accepted), None),
        }
    }

    /// Whom it follows.
    fn leader(&self) -> Option<ServerId> {
        self.state.and_then(State::following)
    }
}

impl<P: Payload> Zab<P> {
    /// Whether `message` can never again have an effect on `to`, however the two go on.
    ///
    /// Epochs that are durable never go back, within an epoch a durable history only grows, and rounds never go
    /// back but by a failure, and then not behind the first one of the epoch that is accepted. A follower gives its role up
    /// only if it hears nothing for long, or fails. Everything below follows from these four.
    pub fn is_obsolete(
        &self,
        from: Sender,
        to: &Peer<'_, P>,
        message: &Message<P>,
        hazards: Hazards,
    ) -> bool {
        if !self.config.variant.keeps_epochs() {
            return false; // Nothing is certain where epochs go back.
        }
        if hazards.spare_followers()
            && let Some(leader) = to.leader()
            && is_lost_on_follower(leader, from, message)
        {
            return true;
        }
        let least = self.least_epoch(to.id, to.durable, hazards);
        // Without a vote a server may be cut by a later leader, and go back to the one before.
        let grows = !hazards.reconfigures;
        let current = match self.config.variant.keeps_histories() {
            true => to.durable.current_epoch,
            false => Epoch(0), // Nothing follows from it.
        };
        match message {
            Message::Notification(n) => match self.config.elections {
                Elections::External => true,
                Elections::Held => self.is_over(from, to, n, hazards),
            },
            // It may be counted in any later term of the recipient.
            Message::FollowerInfo(_) => false,
            Message::NewEpoch(crate::NewEpoch { epoch, .. })
            | Message::Commit(crate::Commit { epoch, .. }) => least > *epoch,
            Message::NewLeader(crate::NewLeader { epoch, counts, .. }) => {
                let may_admit = hazards.forgets && *counts && current == *epoch;
                least > *epoch || (current >= *epoch && !may_admit)
            }
            Message::Sync(crate::SyncStep { epoch, step, .. }) => {
                // Within an epoch only a snapshot that is ahead of everything is still taken.
                let news = match step {
                    Difference::Diff { .. } | Difference::Trunc { .. } => false,
                    Difference::Snap { snapshot, .. } => {
                        !grows || snapshot.zxid > to.durable.last_zxid
                    }
                };
                least > *epoch || (current >= *epoch && !news)
            }
            Message::Propose(crate::Proposal { epoch, entry, .. })
            | Message::Inform(crate::Inform { epoch, entry, .. }) => {
                let has_it = grows && to.durable.last_zxid >= entry.zxid;
                least > *epoch || (current >= *epoch && has_it)
            }
            // It may still remind a leader that gave its sender up. So may the sender's FollowerInfo.
            Message::Ack(crate::Ack { epoch, zxid }) => match stage(to, *epoch) {
                EpochRecord::Obsolete => true,
                EpochRecord::Possible => false,
                EpochRecord::Now(Stage::Broadcast(ours)) => {
                    // It is answered with what comes next: what was sent before; or a snapshot, if the rest is not kept any more;
                    // or proposals, if its sender has a vote by now, or was given up when they were made.
                    let snapshot_helps = to.state.is_some_and(|leader| {
                        let history = &leader.storage().history;
                        *zxid < history.start() && from.durable.last_zxid < history.snapshot().zxid
                    });
                    let known = ours.acked.get(&from.id).is_some_and(|known| known >= zxid);
                    let misses_none = !hazards.compacts && !hazards.reconfigures && !hazards.parts;
                    known && misses_none && !snapshot_helps
                }
                EpochRecord::Now(Stage::Discovery { .. } | Stage::NewEpoch { .. }) => false,
            },
            // It is said once, where something is wrong already.
            Message::Reject(_) => false,
            Message::AckEpoch(crate::AckEpoch { epoch, .. }) => match stage(to, *epoch) {
                EpochRecord::Obsolete => true,
                // Until discovery ends it counts, even if its sender has gone on to a later epoch;
                // even counted, it will be answered once discovery has ended.
                EpochRecord::Possible
                | EpochRecord::Now(Stage::Discovery { .. } | Stage::NewEpoch { .. }) => false,
                // Who has gone on to a later epoch does not take the answer. Who has taken over this
                // one still may: a snapshot, if the leader keeps the rest no more.
                EpochRecord::Now(Stage::Broadcast(_)) => {
                    self.least_epoch(from.id, from.durable, hazards) > *epoch
                }
            },
        }
    }

    /// The least epoch in which a server may still follow: the one that it has accepted, as long as it has a vote. Without one it may
    /// follow in an earlier one.
    fn least_epoch(&self, id: ServerId, durable: DurableMark, hazards: Hazards) -> Epoch {
        let has_vote = self.config.membership.voters.contains(id) && !durable.has_membership;
        match has_vote && !hazards.reconfigures {
            true => durable.accepted_epoch,
            false => durable.current_epoch,
        }
    }

    /// Whether a word on who leads is about a round that the recipient has left behind for ever. (A vote
    /// never is, while the answer that it gets may be of use.)
    fn is_over(&self, from: Sender, to: &Peer<'_, P>, n: &Notification, hazards: Hazards) -> bool {
        // Who is told of a leader that it did not know by its own membership votes anew, to that one as well.
        if !self.config.variant.keeps_rounds() || hazards.reconfigures {
            return false;
        }
        let (least, _) = to.election(hazards);
        let answered = !(hazards.spare_followers() && from.follows);
        match n.peer_state {
            PeerState::Looking(_) => !answered && n.round < least,
            PeerState::Asking => !answered && n.round <= least,
            PeerState::Leading { established: true } => false,
            PeerState::Following(_) | PeerState::Leading { established: false } => n.round < least,
        }
    }

    /// Whether `message` can never again have another effect on `to` than `other` has, which is from the same
    /// sender. Of messages that are all the same in this, one is left: the one of the latest round.
    pub fn is_superseded(
        &self,
        to: &Peer<'_, P>,
        message: &Message<P>,
        other: &Message<P>,
        hazards: Hazards,
    ) -> bool {
        let (Message::Notification(n), Message::Notification(other)) = (message, other) else {
            return false;
        };
        if !self.config.variant.keeps_rounds() {
            return false;
        }
        let (least, election) = to.election(hazards);
        match (n.peer_state, other.peer_state) {
            // One that cannot win the recipient any more brings about an answer, as any other does, once
            // the recipient follows or leads. While it is LOOKING, it has said all that it could answer.
            (PeerState::Looking(vote), PeerState::Looking(late)) => {
                let order = n.round.cmp(&other.round);
                let is_earlier = order.then_with(|| vote.order(&late)) == Ordering::Less;
                let is_lost = match election {
                    Some(election) if n.round == least => {
                        let is_void = election.vote.leader == to.id && !self.stands(to);
                        !is_void && vote.order(&election.vote) == Ordering::Less
                    }
                    Some(_) | None => {
                        let only_answers = hazards.spare_followers() && to.leader().is_some();
                        only_answers || n.round < least
                    }
                };
                is_earlier && is_lost
            }
            (PeerState::Leading { established }, PeerState::Leading { established: true }) => {
                let is_earlier = (n.round, established) < (other.round, true);
                // Who follows it is in the later round of the two.
                is_earlier && (n.round == other.round || other.round <= least)
            }
            (
                PeerState::Looking(_)
                | PeerState::Asking
                | PeerState::Following(_)
                | PeerState::Leading { .. },
                _,
            ) => false,
        }
    }

    /// Whether two states of one server are the same to [`Self::is_obsolete`] and [`Self::is_superseded`],
    /// whatever the message.
    pub fn is_alike(&self, one: &Peer<'_, P>, other: &Peer<'_, P>) -> bool {
        let external = self.config.elections == Elections::External;
        let calm = Hazards::default();
        one.has_the_same_term(other)
            && one.leader() == other.leader()
            && (external
                || one.election(calm) == other.election(calm)
                    && self.stands(one) == self.stands(other))
    }

    /// Whether a server may stand for election. One that may not gives up its vote for any other.
    fn stands(&self, peer: &Peer<'_, P>) -> bool {
        peer.state
            .is_some_and(|state| self.may_lead(peer.id, state))
    }
}

/// Whether a message can have no effect on who follows `leader` and will do so for ever.
fn is_lost_on_follower<P: Payload>(leader: ServerId, from: Sender, message: &Message<P>) -> bool {
    match message {
        Message::Notification(n) => match n.peer_state {
            // The answer is of no use to who follows for ever, too.
            PeerState::Looking(_) | PeerState::Asking => from.follows,
            PeerState::Following(_) | PeerState::Leading { .. } => true,
        },
        // For leaders.
        Message::FollowerInfo(_) | Message::AckEpoch(_) | Message::Ack(_) => true,
        Message::Reject(_) => false,
        // From its leader.
        Message::NewEpoch(_)
        | Message::Sync(_)
        | Message::NewLeader(_)
        | Message::Propose(_)
        | Message::Commit(_)
        | Message::Inform(_) => from.id != leader,
    }
}

/// Whether a server leads an epoch, or may still come to.
enum EpochRecord<'a, P: Payload> {
    /// It has promised a later epoch, or this one without leading it: it never will.
    Obsolete,
    Possible,
    Now(&'a Stage<P>),
}

fn stage<'a, P: Payload>(server: &Peer<'a, P>, epoch: Epoch) -> EpochRecord<'a, P> {
    if let Some(Role::Leading(leader)) = server.state.map(State::role)
        && leader.epoch() == Some(epoch)
    {
        return EpochRecord::Now(&leader.stage);
    }
    if server.durable.accepted_epoch >= epoch {
        EpochRecord::Obsolete
    } else {
        EpochRecord::Possible
    }
}

impl Mutant {
    /// Whether a server of this variant holds elections as it should: it gives its vote to ever
    /// better ones, and an earlier round means nothing to it.
    fn keeps_rounds(self) -> bool {
        !matches!(
            self,
            Self::ZxidOnly
                | Self::VotesCycle
                | Self::AnyNotificationSupports
                | Self::MalformedVoteHaltsElection
                | Self::JoinInsistsOnRound
        )
    }

    /// Whether a server of this variant keeps the promise that within an epoch a durable history holds
    /// the initial one and only grows.
    fn keeps_histories(self) -> bool {
        !matches!(
            self,
            Self::EpochBeforeHistory | Self::ProposalTwice | Self::TruncateToCommitted
        )
    }

    /// Whether a server of this variant keeps the promise that epochs and, but for
    /// [`Self::keeps_histories`], the history within an epoch never go back.
    fn keeps_epochs(self) -> bool {
        !matches!(
            self,
            Self::NoNewEpoch
                | Self::StaleEpochAccepted
                | Self::StaleProposalAccepted
                | Self::CurrentWithoutAccepted
                | Self::FollowerAssignsZxids
                | Self::GapAccepted
                | Self::EpochsFromLog
                | Self::LeaderPromisesNothing
        )
    }
}
