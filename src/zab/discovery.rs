//! Phase 1, discovery: a new epoch, promised by a quorum, and the most recent history of the quorum.
//!
//! Spec: `spec/2-discovery.md`. What it must never do: let two leaders have the promise of a quorum
//! for one epoch, or begin an epoch without everything that an earlier one may have committed.

#[cfg(test)]
mod tests;

use super::lineage::HistoryId;
use super::recovering::remembers;
use super::{Difference, DurableMark, Follower, History, Ignored, Leader, Lineage, Message, Out};
use super::{
    ElectionReason, Payload, Report, Role, Stage, State, StateSummary, StepOutcome, Zab, send,
};
use std::borrow::Cow;
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, Round, ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// Becomes a follower of `leader`, or an observer of it.
    pub(super) fn follow(
        &self,
        me: ServerId,
        s: &mut State<P>,
        leader: ServerId,
        round: Round,
        o: &mut Out<P>,
    ) {
        s.role = Role::Following(Follower {
            leader,
            round,
            epoch: None,
            promised: false,
            leader_summary: StateSummary::default(),
            serving: false,
        });
        self.restart_peer_timer(leader, o);
        self.send_status(me, s, o);
    }

    /// Becomes a prospective leader.
    pub(super) fn lead(&self, me: ServerId, s: &mut State<P>, round: Round, o: &mut Out<P>) {
        s.role = Role::Leading(Leader {
            round,
            active: ServerSet::EMPTY,
            serving: false,
            own_summary: StateSummary::default(),
            own_lineage: Lineage::default(),
            stage: Stage::Discovery {
                highest: s.storage.accepted_epoch,
            },
        });
        self.variant_leads(s);
        self.choose_epoch(me, s, o);
    }

    /// Leader: a server follows us.
    ///
    /// Departs from ZooKeeper: D06, D51 in `spec/deviations.toml`.
    pub(super) fn on_follower_info(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        accepted_epoch: Epoch,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let Some(leader) = s.leading() else {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        };
        if s.diverged.contains_key(&peer) {
            // Neither its epoch nor its vote counts here. But it may have another history by now, and its answer will tell.
            self.announce_epoch(me, s, ServerSet::of(peer), o);
            return StepOutcome::Ignored(Ignored::Diverged);
        }
        let votes = self.voter_config(s).votes(peer);
        let is_passed = votes && leader.epoch().is_some_and(|epoch| accepted_epoch > epoch);
        let is_passed = self.variant_gives_way(is_passed);
        if is_passed && s.broadcast().is_some() {
            // It can never accept our epoch. A new election will find one that it can.
            return self.go_looking(me, s.to_mut(), ElectionReason::HigherEpoch(peer), o);
        }
        self.restart_peer_timer(peer, o);
        let discovering = matches!(leader.stage, Stage::Discovery { .. });
        if (discovering || is_passed || !leader.active.contains(peer))
            && let Some(leader) = s.to_mut().leading_mut()
        {
            leader.active.insert(peer);
            if let Stage::Discovery { highest } = &mut leader.stage {
                // Whoever has no vote promises nothing that counts, and may have seen any epoch.
                if votes {
                    *highest = accepted_epoch.max(*highest);
                }
                self.choose_epoch(me, s.to_mut(), o);
                return StepOutcome::Handled;
            }
            if is_passed {
                // It can promise a later one only.
                self.propose_epoch(s.to_mut(), accepted_epoch, o);
                return StepOutcome::Handled;
            }
        }
        self.announce_epoch(me, s, ServerSet::of(peer), o);
        StepOutcome::Handled
    }

    /// Leader: with the accepted epochs of a quorum known, propose one above them all.
    fn choose_epoch(&self, me: ServerId, s: &mut State<P>, o: &mut Out<P>) {
        if let Some(leader) = s.leading()
            && let Stage::Discovery { highest } = leader.stage
            && self.is_quorum_with(self.voter_config(s), me, &leader.active)
        {
            self.propose_epoch(s, highest, o);
        }
    }

    /// Leader: proposes the epoch after `highest`, once it is durable here.
    ///
    /// Departs from ZooKeeper: D03 in `spec/deviations.toml`.
    pub(super) fn propose_epoch(&self, s: &mut State<P>, highest: Epoch, o: &mut Out<P>) {
        let (had, own_lineage) = (StateSummary::of(&s.storage), s.storage.known_lineage());
        // After the last epoch that fits in 32 bits there is no other: such a server leads no more.
        if let Some(epoch) = self.variant_next_epoch(highest.next(), highest)
            && let Some(leader) = s.leading_mut()
        {
            let reports = BTreeMap::new();
            leader.stage = Stage::NewEpoch { epoch, reports };
            leader.own_summary = had;
            leader.own_lineage = own_lineage;
            s.storage.accepted_epoch = self.variant_own_promise(epoch, s);
            self.save(s, o);
        }
    }

    /// Leader: the promise of the leader itself is durable, so the epoch may be proposed.
    pub(super) fn announce_epoch(&self, me: ServerId, s: &State<P>, to: ServerSet, o: &mut Out<P>) {
        let Some(leader) = s.leading() else { return };
        let epoch = leader.epoch();
        let Some(epoch) = epoch.filter(|epoch| self.has_promised(s.durable, *epoch)) else {
            return; // Said as soon as it is durable.
        };
        for peer in to.iter() {
            let new_epoch = Message::NewEpoch(crate::NewEpoch {
                epoch,
                id: s.storage.epoch_id(me),
                current_epoch: leader.own_summary.current_epoch,
                last_zxid: leader.own_summary.last_zxid,
                lineage: leader.own_lineage.clone(),
            });
            send(peer, new_epoch, o);
        }
    }

    /// Leader: whether its own promise of the epoch that it proposes is durable.
    fn has_promised(&self, durable: DurableMark, epoch: Epoch) -> bool {
        self.variant_has_promised(durable.accepted_epoch == epoch)
    }

    /// Learner: promise the epoch, unless a later one is promised already.
    ///
    /// Departs from ZooKeeper: D05, D50 in `spec/deviations.toml`.
    #[allow(clippy::too_many_arguments)] // One for each field of the message.
    pub(super) fn on_new_epoch(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        (epoch, name): (Epoch, EpochId),
        leader_summary: StateSummary,
        lineage: &Lineage,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let Some(follower) = s.follower().filter(|follower| follower.leader == peer) else {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        };
        if self.variant_refuses_epoch(self.is_promised_away(me, s, epoch)) {
            // Promised to somebody else, who is later. Our FollowerInfo will tell.
            return StepOutcome::Ignored(Ignored::LaterEpochAccepted);
        }
        self.restart_peer_timer(peer, o);
        if follower.epoch == Some(epoch) {
            self.send_status(me, s, o); // The leader has not heard our answer.
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        if self.variant_refuses_epoch(follower.epoch > Some(epoch)) {
            return StepOutcome::Ignored(Ignored::StaleEpoch); // Of this leader, but earlier.
        }
        // What the leader had before its epoch says nothing of a history that has a part of the epoch.
        let compared = self
            .is_epoch(s, epoch, name, leader_summary)
            .and_then(|()| match s.storage.has_entries_of(epoch, name) {
                true => Ok(()),
                false => self.compare(me, s, leader_summary, lineage),
            });
        if let Err(divergence) = compared {
            return self.refuse(me, s.to_mut(), peer, epoch, leader_summary, divergence, o);
        }
        let promised = self.variant_promises(epoch > s.storage.accepted_epoch);
        if !promised && epoch < s.storage.current_epoch {
            // Epochs do not go back: the leader's has to pass this one.
            return StepOutcome::Ignored(Ignored::LaterEpochAccepted);
        }
        let s = s.to_mut();
        if let Some(follower) = s.follower_mut() {
            follower.epoch = Some(epoch);
            follower.promised = promised;
            follower.leader_summary = leader_summary;
        }
        if promised {
            s.storage.accepted_epoch = self.variant_accepted(epoch, s);
            self.save(s, o);
        }
        self.send_status(me, s, o);
        StepOutcome::Handled
    }

    /// Whether this server has promised to have no part in an epoch, because it has accepted a later one. Without a vote
    /// it may follow all the same, as long as nothing that it says counts.
    pub(super) fn is_promised_away(&self, me: ServerId, s: &State<P>, epoch: Epoch) -> bool {
        epoch < s.storage.accepted_epoch && self.voter_config(s).votes(me)
    }

    /// Learner: the promise and where the history ends, once both are durable.
    ///
    /// Departs from ZooKeeper: D04 in `spec/deviations.toml`.
    pub(super) fn ack_epoch(
        &self,
        s: &State<P>,
        follower: &Follower,
        epoch: Epoch,
        o: &mut Out<P>,
    ) {
        if self.variant_waits(!s.pending.is_empty()) {
            return; // Said as soon as it is durable.
        }
        let summary = self.reported_recency(s);
        let StateSummary {
            current_epoch,
            last_zxid,
        } = summary;
        let newer = (summary > follower.leader_summary).then(|| {
            let history = &s.storage.history;
            match history.difference(follower.leader_summary.last_zxid, last_zxid) {
                // The leader has parts that this history lacks: it gets everything.
                Some(Difference::Trunc { .. }) | None => Box::new(history.whole()),
                Some(step @ (Difference::Diff { .. } | Difference::Snap { .. })) => Box::new(step),
            }
        });
        let promise = follower.promised;
        let ack = Message::AckEpoch(crate::AckEpoch {
            epoch,
            current_epoch,
            last_zxid,
            promise,
            lineage: s.storage.known_lineage(),
            disk_state: s.storage.disk_state,
            incarnation: s.storage.incarnation,
            newer,
        });
        send(follower.leader, ack, o);
    }

    /// Leader: a learner has said where its history ends, and mostly has promised the epoch.
    pub(super) fn on_ack_epoch(
        &self,
        me: ServerId,
        s: &mut Cow<State<P>>,
        peer: ServerId,
        epoch: Epoch,
        report: Report<P>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        if s.leading().and_then(Leader::epoch) != Some(epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        if let Err(divergence) = self.compare(me, s, report.summary(), &report.lineage) {
            let has = report.summary();
            return self.refuse(me, s.to_mut(), peer, epoch, has, divergence, o);
        }
        self.restart_peer_timer(peer, o);
        if s.diverged.contains_key(&peer) {
            s.to_mut().let_in_to_follow(peer);
        }
        let Some(leader) = s.leading() else {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        };
        match &leader.stage {
            Stage::Discovery { .. } => StepOutcome::Ignored(Ignored::StaleEpoch),
            // If it says so without a promise it has restarted since: the one that it gave stands, and so does its history.
            Stage::NewEpoch { reports, .. } if reports.contains_key(&peer) => {
                StepOutcome::Ignored(Ignored::Duplicate)
            }
            // It may have a vote by a history that is yet to be taken over, and does not promise.
            Stage::NewEpoch { .. }
                if !report.promised
                    && !self.voter_config(s).votes(peer)
                    && !self.voter_config(s).observers().contains(peer) =>
            {
                StepOutcome::Ignored(Ignored::NoVote)
            }
            Stage::NewEpoch { .. } => {
                let s = s.to_mut();
                if let Some(leader) = s.leading_mut()
                    && let Stage::NewEpoch { reports, .. } = &mut leader.stage
                {
                    leader.active.insert(peer);
                    reports.insert(peer, report);
                }
                self.replace_refused_epoch(me, s, o);
                self.conclude_discovery(me, s, o)
            }
            Stage::Broadcast(_) => {
                if !self.variant_remembers(report.remembers()) {
                    self.note_newcomer(s, peer, report.incarnation);
                }
                self.variant_reported(s, peer, report.last_zxid);
                self.synchronize(s, peer, report.last_zxid, o);
                StepOutcome::Handled
            }
        }
    }

    /// Leader: who has promised this epoch before, to somebody or to an earlier self of ours, cannot promise it again. If
    /// those who follow and still can are too few, a later one is proposed.
    ///
    /// Departs from ZooKeeper: D06 in `spec/deviations.toml`.
    pub(super) fn replace_refused_epoch(&self, me: ServerId, s: &mut State<P>, o: &mut Out<P>) {
        if let Some(leader) = s.leading()
            && let Stage::NewEpoch { epoch, reports } = &leader.stage
        {
            let voter_config = self.voter_config(s);
            let refuses = |(peer, report): &(&ServerId, &Report<P>)| {
                !report.promised && voter_config.votes(**peer)
            };
            let refused = reports.iter().filter(refuses).map(|(peer, _)| *peer);
            let refused: ServerSet = refused.collect();
            let known: ServerSet = reports.keys().copied().collect();
            let possible = leader.active.union(&known).difference(&refused);
            if !refused.is_empty() && !self.is_quorum_with(voter_config, me, &possible) {
                self.propose_epoch(s, *epoch, o);
            }
        }
    }

    /// Leader: with the promises of a quorum, take over its most recent history and go on to
    /// synchronization. What a quorum is, that history says.
    ///
    /// Where two histories cannot be one, it begins with the most recent one that a quorum can go on with: what is
    /// committed, each of them has.
    pub(super) fn conclude_discovery(
        &self,
        me: ServerId,
        s: &mut State<P>,
        o: &mut Out<P>,
    ) -> StepOutcome {
        let Some(leader) = s.leading() else {
            return StepOutcome::Handled;
        };
        let (epoch, reports) = match &leader.stage {
            Stage::NewEpoch { epoch, reports } if self.has_promised(s.durable, *epoch) => {
                (*epoch, reports)
            }
            Stage::Discovery { .. } | Stage::NewEpoch { .. } | Stage::Broadcast(_) => {
                return StepOutcome::Handled;
            }
        };
        // Whether observers have promised was not asked.
        let observers = self.voter_config(s).observers();
        let mut promised = reports.clone();
        promised.retain(|peer, report| report.promised && !observers.contains(*peer));
        let own = leader.own_summary; // Its history has not changed since.
        let is_newer = |(peer, report): &(&ServerId, &Report<P>)| {
            let newer = report.summary() > own && self.may_be_taken_over(s, **peer, report);
            self.variant_takes_over(newer)
        };
        let newer = promised.iter().filter(is_newer);
        let mut sources = vec![Source::Leader(own)];
        sources.extend(newer.map(|(_, report)| Source::Learner(report)));
        sources.sort_by_key(Source::summary);
        for source in sources.iter().rev() {
            let agreed = self.agreed(source, &promised);
            match self.beginning(me, s, epoch, source, &agreed) {
                Some(beginning) => {
                    let reports = reports.clone();
                    self.begin(me, s, epoch, &reports, beginning, o);
                    return StepOutcome::Handled;
                }
                None if agreed.len() == promised.len() => break, // It needs more promises.
                None => {}
            }
        }
        StepOutcome::Handled
    }

    /// Leader: those of the reports whose history may go on with the chosen one.
    fn agreed<'a>(
        &self,
        source: &Source<'_, P>,
        promised: &'a BTreeMap<ServerId, Report<P>>,
    ) -> Vec<(&'a ServerId, &'a Report<P>)> {
        let agrees = |report: &Report<P>| match source {
            // It was compared when it came.
            Source::Leader(own) => self.variant_agrees(report.summary() <= *own),
            Source::Learner(best) => {
                let follows = report.line().may_follow(best.line(), Zxid::ZERO);
                report.summary() <= best.summary() && self.variant_names(follows).is_ok()
            }
        };
        promised.iter().filter(|(_, r)| agrees(r)).collect()
    }

    /// Leader: how the epoch begins with the chosen history, if enough servers agree on that.
    fn beginning(
        &self,
        me: ServerId,
        s: &State<P>,
        epoch: Epoch,
        source: &Source<'_, P>,
        agreed: &[(&ServerId, &Report<P>)],
    ) -> Option<Beginning<P>> {
        let adopted = match source {
            Source::Leader(_) => None,
            Source::Learner(best) => {
                let history = s.storage.history.apply(best.newer.as_ref()?, s.committed)?;
                // A history of the future is malformed. Timer::Establish ends the wait.
                let is_possible = history.last_zxid().epoch() <= epoch;
                Some(is_possible.then(|| (history, best.lineage.clone()))?)
            }
        };
        let (history, lineage) = match &adopted {
            None => (&s.storage.history, &s.storage.lineage),
            Some((history, lineage)) => (history, lineage),
        };
        let promised: ServerSet = agreed.iter().map(|(peer, _)| **peer).collect();
        if !self.is_quorum_with(self.electorate_by(history), me, &promised) {
            return None;
        }
        let present = self.present(me, s, agreed.iter().copied());
        // If too few remember to know of everything, Timer::Establish ends the wait.
        let recovering = self.newcomers_among(history, lineage, present)?;
        Some(Beginning {
            adopted,
            recovering,
        })
    }

    /// Leader: begins the epoch. Servers with another history are told.
    fn begin(
        &self,
        me: ServerId,
        s: &mut State<P>,
        epoch: Epoch,
        reports: &BTreeMap<ServerId, Report<P>>,
        Beginning {
            adopted,
            recovering,
        }: Beginning<P>,
        o: &mut Out<P>,
    ) {
        if let Some((history, lineage)) = adopted {
            s.storage.lineage = lineage;
            self.replace_history(s, epoch, history, o);
        }
        let forgetful = reports.iter().filter(|(_, report)| !report.remembers());
        let incarnations = forgetful.map(|(peer, report)| (*peer, report.incarnation));
        self.begin_synchronization(me, s, epoch, recovering, incarnations.collect(), o);
        for (peer, report) in reports {
            let has = report.summary();
            match self.compare(me, s, has, &report.lineage) {
                Ok(()) => self.synchronize(s, *peer, report.last_zxid, o),
                Err(divergence) => {
                    // A quorum goes on with this history, so no role ends by it.
                    let _ = self.refuse(me, s, *peer, epoch, has, divergence, o);
                }
            }
        }
    }

    /// Leader: whether a history may be taken over: that of a server with a vote, be it by this very history.
    fn may_be_taken_over(&self, s: &State<P>, peer: ServerId, report: &Report<P>) -> bool {
        self.voter_config(s).votes(peer) || {
            let newer = report.newer.as_ref();
            let history = newer.and_then(|step| s.storage.history.apply(step, s.committed));
            history.is_some_and(|history| self.electorate_by(&history).votes(peer))
        }
    }
}

/// Whose history an epoch may begin with.
enum Source<'a, P: Payload> {
    /// That of the leader, which is this recent.
    Leader(StateSummary),
    /// That of the learner who has reported this.
    Learner(&'a Report<P>),
}

impl<P: Payload> Source<'_, P> {
    fn summary(&self) -> StateSummary {
        match self {
            Self::Leader(own) => *own,
            Self::Learner(report) => report.summary(),
        }
    }
}

/// How an epoch begins.
struct Beginning<P: Payload> {
    /// The history that it goes on from, if it is not the leader's own.
    adopted: Option<(History<P>, Lineage)>,
    /// Whose acknowledgements are not to count at first.
    recovering: ServerSet,
}

impl<P: Payload> Report<P> {
    /// Whether its sender remembers what it has promised: see [`DiskState`](super::DiskState).
    pub(super) fn remembers(&self) -> bool {
        remembers(self.disk_state, self.current_epoch)
    }

    fn line(&self) -> HistoryId<'_> {
        HistoryId {
            lineage: &self.lineage,
            last: self.last_zxid,
        }
    }

    pub(super) fn summary(&self) -> StateSummary {
        StateSummary {
            current_epoch: self.current_epoch,
            last_zxid: self.last_zxid,
        }
    }
}
