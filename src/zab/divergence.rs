//! What happens where two histories turn out not to be one.
//!
//! Spec: `spec/10-lineage.md`. What it must never do: let a server into a quorum, or follow one, whose history has gone
//! another way; or keep it to itself.

use super::lineage::{HistoryId, Reason};
use super::{
    Diverged, Divergence, Ignored, Lineage, Message, Out, Payload, Role, StateSummary, StepOutcome,
};
use super::{ElectionReason, Stage, State, Vote, Zab, send};
use std::borrow::Cow;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Round, ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// Whether the less recent one of this history and another may be cut to go on with the other.
    ///
    /// # Errors
    /// Why not.
    pub(super) fn compare(
        &self,
        me: ServerId,
        s: &State<P>,
        has: StateSummary,
        lineage: &Lineage,
    ) -> Result<(), Divergence> {
        let (ours, last) = (s.storage.line(), has.last_zxid);
        let theirs = HistoryId { lineage, last };
        self.variant_names(match has >= s.summary() {
            true => ours.may_follow(theirs, self.known_committed(me, s)),
            false => theirs.may_follow(ours, Zxid::ZERO),
        })
    }

    /// Whether an epoch of the number that this server is in is that very epoch.
    ///
    /// # Errors
    /// If another leader has begun it.
    pub(super) fn is_epoch(
        &self,
        s: &State<P>,
        epoch: Epoch,
        name: EpochId,
        has: StateSummary,
    ) -> Result<(), Divergence> {
        let storage = &s.storage;
        let own = storage.lineage.last();
        let own = own.filter(|term| storage.current_epoch == epoch && term.epoch == epoch);
        let own_name = own.map_or(EpochId::NONE, |term| term.id);
        let known = own_name != EpochId::NONE && name != EpochId::NONE;
        self.variant_names(match known && own_name != name {
            false => Ok(()),
            true => Err(Divergence {
                reason: Reason::DuplicateEpoch(epoch),
                common: has.last_zxid.min(own.map_or(Zxid::ZERO, |term| term.after)),
                last: storage.history.last_zxid(),
                other: has.last_zxid,
            }),
        })
    }

    /// Whether what this history has may be cut to go on with that of a leader.
    ///
    /// # Errors
    /// Why not.
    pub(super) fn may_be_cut(
        &self,
        me: ServerId,
        s: &State<P>,
        lineage: &Lineage,
    ) -> Result<(), Divergence> {
        let last = Zxid(u64::MAX);
        let theirs = HistoryId { lineage, last };
        let ours = s.storage.line();
        self.variant_names(ours.may_follow(theirs, self.known_committed(me, s)))
    }

    /// What this server knows to be committed. A server that decides alone has committed everything that it has.
    fn known_committed(&self, me: ServerId, s: &State<P>) -> Zxid {
        let history = &s.storage.history;
        let term = s.storage.lineage.records().iter();
        let term = term.rev().find(|term| term.after < history.last_zxid());
        let alone = term.is_some_and(|term| term.voters == ServerSet::of(me));
        match alone && !history.has_membership() {
            true => history.last_zxid(),
            false => s.committed,
        }
    }

    /// Says to a server that its history is another one, and has nothing to do with it as long as it has that.
    #[allow(clippy::too_many_arguments)]
    pub(super) fn refuse(
        &self,
        me: ServerId,
        s: &mut State<P>,
        peer: ServerId,
        epoch: Epoch,
        has: StateSummary,
        divergence: Divergence,
        o: &mut Out<P>,
    ) -> StepOutcome {
        self.send_refusal(s, peer, epoch, divergence, o);
        self.keep_out(me, s, peer, has, divergence, o)
    }

    fn send_refusal(
        &self,
        s: &State<P>,
        peer: ServerId,
        epoch: Epoch,
        divergence: Divergence,
        o: &mut Out<P>,
    ) {
        let StateSummary {
            current_epoch,
            last_zxid,
        } = s.summary();
        let message = Message::Reject(crate::Rejection {
            epoch,
            current_epoch,
            last_zxid,
            divergence,
        });
        send(peer, message, o);
    }

    /// A server says that this one's history is another one.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_refuse(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        has: StateSummary,
        divergence: Divergence,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let concerned = match &s.role {
            Role::Looking(_) => false,
            Role::Following(follower) => follower.leader == peer && !follower.serving,
            Role::Leading(leader) => leader.epoch() == Some(epoch),
        };
        if !concerned {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        if s.diverged.contains_key(&peer) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        self.keep_out(me, s.to_mut(), peer, has, divergence, o)
    }

    fn keep_out(
        &self,
        me: ServerId,
        s: &mut State<P>,
        peer: ServerId,
        had: StateSummary,
        divergence: Divergence,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let round = s.role.round();
        let diverged = Diverged {
            divergence,
            had,
            round,
        };
        s.diverged.insert(peer, diverged);
        let is_needed = match &mut s.role {
            Role::Looking(_) => false,
            Role::Following(follower) => follower.leader == peer,
            Role::Leading(leader) => {
                let followed = leader.active.remove(peer);
                match &mut leader.stage {
                    Stage::Discovery { .. } => {}
                    Stage::NewEpoch { reports, .. } => {
                        reports.remove(&peer);
                    }
                    Stage::Broadcast(ours) => {
                        ours.acked.remove(&peer);
                    }
                }
                let peer_rejected: ServerSet = s.diverged.keys().copied().collect();
                let possible = self.voter_config(s).voters().difference(&peer_rejected);
                let is_possible = self.is_quorum(self.voter_config(s), &possible);
                !is_possible || followed && self.has_lost_quorum(me, s)
            }
        };
        match is_needed {
            true => self.go_looking(me, s, ElectionReason::Diverged(peer), o),
            false => StepOutcome::Handled,
        }
    }

    /// Whether a vote is for a server that is kept out.
    pub(super) fn is_kept_out(&self, s: &State<P>, vote: &Vote) -> bool {
        s.diverged.contains_key(&vote.leader)
    }

    /// A server that votes for itself with another history than the one for which it is kept out is let in again.
    pub(super) fn let_in(&self, s: &mut Cow<State<P>>, peer: ServerId, vote: &Vote) {
        let had = s.diverged.get(&peer).map(|diverged| diverged.had);
        if vote.leader == peer && had.is_some_and(|had| had != StateSummary::from(*vote)) {
            s.to_mut().diverged.remove(&peer);
        }
    }

    /// LOOKING: whether a leader is kept out. In another round it is asked again: its history may be another one.
    pub(super) fn is_kept_out_in(
        &self,
        s: &mut Cow<State<P>>,
        leader: ServerId,
        round: Round,
    ) -> bool {
        let peer_rejected = s.diverged.get(&leader).map(|diverged| diverged.round);
        if peer_rejected.is_some_and(|since| since < round) {
            s.to_mut().diverged.remove(&leader);
            return false;
        }
        peer_rejected.is_some()
    }
}

impl<P: Payload> State<P> {
    /// Leader: a server that was kept out has reported a history that can go on with this one.
    pub(super) fn let_in_to_follow(&mut self, peer: ServerId) {
        self.diverged.remove(&peer);
        if let Some(leader) = self.leading_mut() {
            leader.active.insert(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Broadcast;
    use crate::testing::{ALL, Numbers, at, history, set, started, term};
    use std::collections::BTreeMap;

    const DIVERGENCE: Divergence = Divergence {
        reason: Reason::DuplicateEpoch(Epoch(1)),
        common: Zxid::ZERO,
        last: Zxid::ZERO,
        other: Zxid::ZERO,
    };
    const HAD: StateSummary = StateSummary {
        current_epoch: Epoch(1),
        last_zxid: Zxid(5),
    };

    fn round(number: u32) -> Round {
        (0..number).fold(Round::default(), |round, _| round.next(Epoch(0)))
    }

    /// Server 1 has kept out server 2 since round 3.
    fn keeping_out_2() -> (Zab<Numbers>, State<Numbers>) {
        let (zab, mut s) = started();
        let diverged = Diverged {
            divergence: DIVERGENCE,
            had: HAD,
            round: round(3),
        };
        s.diverged.insert(ServerId(2), diverged);
        (zab, s)
    }

    fn vote(leader: u8, has: StateSummary) -> Vote {
        Vote::for_self(ServerId(leader), has, Zxid::ZERO, false)
    }

    #[test]
    fn who_is_kept_out_is_let_in_with_another_history_alone() {
        let stays = |peer, vote| {
            let (zab, s) = keeping_out_2();
            let mut s = Cow::Owned(s);
            zab.let_in(&mut s, ServerId(peer), &vote);
            s.diverged.contains_key(&ServerId(2))
        };
        assert!(!stays(2, vote(2, StateSummary::default())));
        assert!(stays(2, vote(2, HAD)));
        assert!(
            stays(2, vote(3, StateSummary::default())),
            "it speaks for another"
        );
        assert!(stays(3, vote(3, StateSummary::default())));
        let (zab, s) = keeping_out_2();
        assert!(zab.is_kept_out(&s, &vote(2, HAD)) && !zab.is_kept_out(&s, &vote(3, HAD)));
    }

    #[test]
    fn a_leader_that_is_kept_out_is_asked_again_in_a_later_round() {
        let asks = |leader, since| {
            let (zab, s) = keeping_out_2();
            let mut s = Cow::Owned(s);
            let is_kept_out = zab.is_kept_out_in(&mut s, ServerId(leader), round(since));
            (is_kept_out, s.diverged.len())
        };
        assert_eq!(asks(2, 2), (true, 1));
        assert_eq!(asks(2, 3), (true, 1));
        assert_eq!(asks(2, 4), (false, 0));
        assert_eq!(asks(3, 4), (false, 1));
    }

    #[test]
    fn who_decided_alone_has_committed_everything() {
        let committed = |terms: Vec<_>| {
            let (zab, mut s) = started();
            s.storage.history = history(&[1, 2]);
            s.storage.lineage = Lineage::of(terms);
            zab.known_committed(ServerId(1), &s)
        };
        let together = term(1, Zxid::ZERO, &[1, 2, 3]);
        assert_eq!(committed(vec![term(1, Zxid::ZERO, &[1])]), at(2));
        assert_eq!(committed(vec![together]), Zxid::ZERO);
        let nothing_decided = term(2, at(2), &[1]);
        assert_eq!(committed(vec![together, nothing_decided]), Zxid::ZERO);
        // It had decided alone until it named others.
        let (zab, mut s) = started();
        s.storage.history = history(&[1, ALL]);
        s.storage.lineage = Lineage::of(vec![term(1, Zxid::ZERO, &[1])]);
        assert_eq!(zab.known_committed(ServerId(1), &s), Zxid::ZERO);
    }

    #[test]
    fn what_is_committed_is_not_cut_to_go_on_with_a_leader_and_it_is_told() {
        let (zab, mut s) = started();
        s.storage.history = history(&[1, 2]);
        s.storage.lineage = Lineage::of(vec![term(1, Zxid::ZERO, &[1, 2, 3])]);
        let theirs = Lineage::of(vec![term(2, at(1), &[1, 2, 3])]);
        assert!(zab.may_be_cut(ServerId(1), &s, &s.storage.lineage).is_ok());
        s.committed = at(2);
        let divergence = zab.may_be_cut(ServerId(1), &s, &theirs);
        let divergence = divergence.expect_err("it would lose what is committed");
        let (mut s, mut out) = (Cow::Owned(s), Out::new());
        let leader = ServerId(2);
        let _ = zab.refuse_leader(ServerId(1), &mut s, leader, Epoch(2), divergence, &mut out);
        assert!(s.diverged().contains_key(&leader) && out.iter().count() > 0);
    }

    #[test]
    fn an_epoch_is_one_by_its_name_where_both_are_known() {
        let (zab, mut s) = started();
        s.storage.lineage = Lineage::of(vec![term(1, Zxid::ZERO, &[1, 2, 3])]);
        s.storage.current_epoch = Epoch(1);
        let is_one = |s: &State<Numbers>, epoch, incarnation| {
            let name = EpochId {
                leader: ServerId(1),
                incarnation,
            };
            zab.is_epoch(s, Epoch(epoch), name, HAD).is_ok()
        };
        assert!(is_one(&s, 1, 7) && !is_one(&s, 1, 8) && is_one(&s, 2, 8));
        assert!(zab.is_epoch(&s, Epoch(1), EpochId::NONE, HAD).is_ok());
        let other = EpochId {
            leader: ServerId(2),
            incarnation: 7,
        };
        let divergence = zab.is_epoch(&s, Epoch(1), other, HAD);
        let divergence = divergence.expect_err("another server has begun it");
        assert_eq!(divergence.reason, Reason::DuplicateEpoch(Epoch(1)));
        s.storage.current_epoch = Epoch(2);
        assert!(is_one(&s, 1, 8), "it is in another one");
        assert!(is_one(&s, 2, 8), "nobody knows who has begun that");
    }

    /// It would serve for ever what others may have replaced: nobody's silence tells it any more.
    #[test]
    fn an_established_leader_gives_up_when_too_few_follow_it_without_who_is_kept_out() {
        let keeps_out = |established, followers: &[u8], peer| {
            let (zab, mut s) = started();
            zab.lead(ServerId(1), &mut s, round(1), &mut Out::new());
            if let Some(leader) = s.leading_mut() {
                leader.active = set(followers);
                leader.stage = Stage::Broadcast(Broadcast {
                    epoch: Epoch(1),
                    initial: Zxid::ZERO,
                    acked: BTreeMap::new(),
                    recovering: BTreeMap::new(),
                    incarnations: BTreeMap::new(),
                    established,
                });
            }
            let peer = ServerId(peer);
            zab.keep_out(ServerId(1), &mut s, peer, HAD, DIVERGENCE, &mut Out::new())
        };
        let lost = StepOutcome::StartedElection(ElectionReason::Diverged(ServerId(2)));
        assert_eq!(keeps_out(true, &[2], 2), lost);
        assert_eq!(keeps_out(true, &[2, 3], 2), StepOutcome::Handled);
        assert_eq!(
            keeps_out(true, &[2, 4], 4),
            StepOutcome::Handled,
            "who has no vote is not missed"
        );
        assert_eq!(
            keeps_out(true, &[], 2),
            StepOutcome::Handled,
            "it costs nothing"
        );
        assert_eq!(
            keeps_out(false, &[2], 2),
            StepOutcome::Handled,
            "it may find others"
        );
    }

    #[test]
    fn a_role_ends_when_who_is_kept_out_is_needed() {
        let (zab, mut s) = started();
        let keep_out = |s: &mut State<Numbers>, peer| {
            let mut out = Out::new();
            let peer = ServerId(peer);
            zab.keep_out(ServerId(1), s, peer, HAD, DIVERGENCE, &mut out)
        };
        let needed = |peer| StepOutcome::StartedElection(ElectionReason::Diverged(ServerId(peer)));
        zab.lead(ServerId(1), &mut s, round(1), &mut Out::new());
        assert_eq!(keep_out(&mut s, 2), StepOutcome::Handled);
        assert_eq!(keep_out(&mut s, 3), needed(3), "alone it is no quorum");
        zab.follow(ServerId(1), &mut s, ServerId(2), round(2), &mut Out::new());
        assert_eq!(keep_out(&mut s, 3), StepOutcome::Handled);
        assert_eq!(keep_out(&mut s, 2), needed(2));
        assert_eq!(
            s.diverged.keys().copied().collect::<ServerSet>(),
            set(&[2, 3])
        );
    }
}
