//! Phase 1, discovery: a quorum promises a new epoch, and the prospective leader adopts the most
//! recent history of that quorum.
//!
//! | paper | action | handler |
//! | --- | --- | --- |
//! | f.1.1 | The learner sends its accepted epoch. | `follow` |
//! | l.1.1 | The leader proposes an epoch above those of a quorum. | `on_follower_info` |
//! | f.1.2 | The learner promises the epoch and describes its history. | `on_new_epoch` |
//! | l.1.2 | The leader selects the most recent history of a quorum. | `on_ack_epoch` |
//!
//! This phase gives two guarantees:
//!
//! 1. **An epoch has at most one leader.** A server promises only an epoch above its accepted
//!    epoch, so it promises each epoch once. Two leaders cannot both collect a quorum.
//! 2. **The new epoch contains every committed transaction.** Such a transaction is durable on a
//!    quorum, which shares a server with the quorum that promised.
//!
//! Spec: `spec/protocol/discovery.md`.

use crate::actor::Timer;
use crate::history::{Difference, History, Lineage, Payload, StateSummary};
use crate::message::{AckEpoch, FollowerInfo, Message, NewEpoch};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Follower, Leader, Report, Role, Stage};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, Round, ServerId, Zxid};

/// The learner's side of discovery.
impl<P: Payload> Step<'_, '_, P> {
    /// Step f.1.1: becomes a learner of `leader` and sends it FollowerInfo.
    pub(crate) fn follow(&mut self, leader: ServerId, round: Round) {
        self.state.to_mut().role = Role::Following(Follower {
            leader,
            round,
            epoch: None,
            promised: false,
            leader_summary: StateSummary::default(),
            serving: false,
        });
        self.set_timer(Timer::Peer(leader));
        self.send_follower_info();
    }

    /// Sends the accepted epoch, so that the leader can propose a later one.
    pub(crate) fn send_follower_info(&mut self) {
        let info = FollowerInfo {
            accepted_epoch: self.state.storage.accepted_epoch,
            is_voter: self.is_voter(self.me),
            disk_id: self.state.storage.disk_id,
        };
        self.send(self.follower().leader, Message::FollowerInfo(info));
    }

    /// Step f.1.2: joins the proposed epoch, and promises it if it is above the accepted epoch. A
    /// voter ignores the proposal if it has promised a later epoch.
    ///
    /// Departs from ZooKeeper: D05, D50 in `spec/deviations.toml`.
    pub(crate) fn on_new_epoch(&mut self, peer: ServerId, proposal: NewEpoch) -> StepOutcome {
        let epoch = proposal.epoch;
        if self.state.following() != Some(peer) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        let breaks_promise = self.has_promised_later_epoch(epoch);
        mutant!(self.hooks, breaks_promise = epoch_is_stale());
        if breaks_promise {
            // The leader learns of the later epoch from our next FollowerInfo.
            return StepOutcome::Ignored(Ignored::LaterEpochAccepted);
        }
        self.set_timer(Timer::Peer(peer));
        if self.follower().epoch == Some(epoch) {
            // The leader repeats its proposal because it has not received our response.
            self.send_status();
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        // A leader may propose several epochs in turn, and the proposals may be reordered.
        let is_superseded = self.follower().epoch > Some(epoch);
        mutant!(self.hooks, is_superseded = epoch_is_stale());
        if is_superseded {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        if let Err(divergence) = self.check_proposed_epoch(&proposal) {
            return self.reject(peer, epoch, proposal.summary(), divergence);
        }
        let checked_id = self.check_epoch_id(epoch, proposal.id, proposal.last_zxid);
        if checked_id.is_err() {
            return self.decline_epoch(peer, epoch);
        }

        // If the epoch equals the accepted epoch, this server has promised it before, possibly to
        // another leader. It joins without a promise, so that it is not counted twice.
        let promised = epoch > self.state.storage.accepted_epoch;
        mutant!(self.hooks, promised = learner_promises());
        if !promised && epoch < self.state.storage.current_epoch {
            // Only a non-voter gets here. Even its current epoch must never decrease.
            return StepOutcome::Ignored(Ignored::LaterEpochAccepted);
        }
        let follower = self.follower_mut();
        follower.epoch = Some(epoch);
        follower.promised = promised;
        follower.leader_summary = proposal.summary();
        if promised {
            self.storage_mut().accepted_epoch = epoch;
            self.save();
        }
        self.send_status();
        StepOutcome::Handled
    }

    /// Returns whether this server has promised not to take part in `epoch`. A non-voter may still
    /// follow in an earlier epoch, because no quorum counts its messages.
    pub(crate) fn has_promised_later_epoch(&self, epoch: Epoch) -> bool {
        epoch < self.state.storage.accepted_epoch && self.is_voter(self.me)
    }

    /// Sends AckEpoch with the promise and the end of the history, once both are durable.
    ///
    /// Departs from ZooKeeper: D04 in `spec/deviations.toml`.
    pub(crate) fn ack_epoch(&mut self, epoch: Epoch) {
        // A promise that a crash could erase would let this server promise the epoch twice.
        let must_wait = !self.state.pending.is_empty();
        mutant!(self.hooks, must_wait = promise_waits_for_save());
        if must_wait {
            return; // `on_saved` sends it.
        }
        let follower = self.follower();
        let storage = &self.state.storage;
        let summary = self.reported_summary();
        let is_ahead = summary > follower.leader_summary;
        if is_ahead && self.state.congested.contains(follower.leader) {
            return; // The previous copy of the history is still in transit.
        }
        // In the paper, every learner sends its whole history. Here, only a learner that is ahead
        // of the leader sends data, and usually only the transactions that the leader lacks.
        let newer = is_ahead.then(|| {
            let history = &storage.history;
            match history.difference(follower.leader_summary.last_zxid, summary.last_zxid) {
                // The leader has transactions that this history lacks, so it needs all of it.
                Some(Difference::Trunc { .. }) | None => history.whole(),
                Some(step @ (Difference::Diff { .. } | Difference::Snap { .. })) => step,
            }
        });
        let ack = AckEpoch {
            epoch,
            current_epoch: summary.current_epoch,
            last_zxid: summary.last_zxid,
            promise: follower.promised,
            lineage: storage.known_lineage(),
            disk_state: storage.disk_state,
            disk_id: storage.disk_id,
            incarnation: storage.incarnation,
            newer: newer.map(Box::new),
        };
        self.send(follower.leader, Message::AckEpoch(ack));
    }

    /// Returns the current epoch and last zxid that this learner reports to its leader.
    pub(crate) fn reported_summary(&self) -> StateSummary {
        let summary = self.state.summary();
        mutant!(self.hooks, summary = reported_summary(self.state));
        summary
    }
}

/// The leader's side of discovery.
impl<P: Payload> Step<'_, '_, P> {
    /// Becomes a prospective leader, which waits for the accepted epochs of a quorum.
    pub(crate) fn lead(&mut self, round: Round) {
        // No voter of this round had accepted an epoch above the round's. An epoch that one of them
        // cannot promise would make the leader depend on the others, whose disks may hang.
        let highest = self.state.storage.accepted_epoch.max(round.epoch);
        self.state.to_mut().role = Role::Leading(Leader {
            round,
            active: ServerSet::EMPTY,
            serving: false,
            own_summary: StateSummary::default(),
            own_lineage: Lineage::default(),
            is_overdue: false,
            stage: Stage::Discovery { highest },
        });
        self.set_timer(Timer::Overdue);
        mutant!(self.hooks, started_leading(self));
        self.choose_epoch(highest);
    }

    /// Step l.1.1: registers a learner and its accepted epoch.
    ///
    /// Departs from ZooKeeper: D06, D51 in `spec/deviations.toml`.
    pub(crate) fn on_follower_info(&mut self, peer: ServerId, info: FollowerInfo) -> StepOutcome {
        let Some(leader) = self.state.leading() else {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        };
        if self.state.diverged.contains_key(&peer) {
            // A rejected peer does not count. Its history may have been replaced since, and its
            // response to NewEpoch will show that.
            self.announce_epoch(ServerSet::of(peer));
            return StepOutcome::Ignored(Ignored::Diverged);
        }
        // The accepted epoch of a non-voter is irrelevant, because no quorum needs its promise.
        // The exception is an observer that has missed its demotion and still keeps its promise.
        let is_demoted = info.is_voter && self.voter_config().observers().contains(peer);
        let is_voter = self.is_voter(peer) || is_demoted;
        let is_ahead = is_voter && leader.epoch().is_some_and(|it| info.accepted_epoch > it);
        mutant!(self.hooks, is_ahead = voter_is_ahead());
        if is_ahead && self.state.broadcast().is_some() {
            // This voter can never join the epoch. A new election leads to a later epoch.
            return self.step_down(ElectionReason::HigherEpoch(peer));
        }
        self.set_timer(Timer::Peer(peer));

        if let Stage::Discovery { mut highest } = self.leader().stage {
            if is_voter {
                highest = highest.max(info.accepted_epoch);
            }
            let leader = self.leader_mut();
            leader.active.insert(peer);
            leader.stage = Stage::Discovery { highest };
            self.choose_epoch(highest);
            return StepOutcome::Handled;
        }
        // The learner is late: an epoch has already been proposed.
        if is_ahead {
            self.propose_epoch(info.accepted_epoch);
        } else {
            self.announce_epoch(ServerSet::of(peer));
        }
        if self.state.broadcast().is_some() && self.is_replaced(peer, info.disk_id) {
            // The Acks of the recorded disk must not let another disk serve.
            self.broadcast_mut().acked.remove(&peer);
        }
        self.activate(peer);
        StepOutcome::Handled
    }

    /// Proposes an epoch if a quorum has reported accepted epochs, of which `highest` is the
    /// maximum.
    fn choose_epoch(&mut self, highest: Epoch) {
        if self.is_quorum_with_me(&self.leader().active) {
            self.propose_epoch(highest);
        }
    }

    /// Makes the leader's own promise for the epoch after `highest`. NewEpoch is sent when the
    /// promise is durable, so that the leader cannot propose the same epoch again after a crash.
    ///
    /// Departs from ZooKeeper: D03 in `spec/deviations.toml`.
    pub(crate) fn propose_epoch(&mut self, highest: Epoch) {
        let next = highest.next();
        mutant!(self.hooks, next = next_epoch(highest));
        let Some(epoch) = next else {
            return; // All 32-bit epochs are used up. `Timer::Establish` ends the role.
        };
        let summary = self.state.summary();
        let lineage = self.state.storage.known_lineage();
        let leader = self.leader_mut();
        let reports = VecMap::new();
        leader.stage = Stage::NewEpoch { epoch, reports };
        leader.own_summary = summary;
        leader.own_lineage = lineage;
        mutant!(self.hooks, epoch = leader_accepted_epoch(self));
        self.storage_mut().accepted_epoch = epoch;
        self.save();
    }

    /// Sends NewEpoch to `learners` if the leader's own promise is durable.
    pub(crate) fn announce_epoch(&mut self, learners: ServerSet) {
        let leader = self.leader();
        let Some(epoch) = leader.epoch().filter(|it| self.own_promise_is_durable(*it)) else {
            return; // `on_leader_saved` sends it.
        };
        let proposal = NewEpoch {
            epoch,
            id: self.state.storage.epoch_id(self.me),
            current_epoch: leader.own_summary.current_epoch,
            last_zxid: leader.own_summary.last_zxid,
            lineage: leader.own_lineage.clone(),
        };
        for peer in learners.iter() {
            self.send(peer, Message::NewEpoch(proposal.clone()));
        }
    }

    fn own_promise_is_durable(&self, epoch: Epoch) -> bool {
        let is_durable = self.state.durable.accepted_epoch == epoch;
        mutant!(self.hooks, is_durable = own_promise_is_durable());
        is_durable
    }

    /// Step l.1.2: handles a learner's report of its history. During discovery the leader collects
    /// reports. Afterwards it responds to each report with the next synchronization step.
    pub(crate) fn on_ack_epoch(&mut self, peer: ServerId, ack: AckEpoch<P>) -> StepOutcome {
        let epoch = ack.epoch;
        if self.state.leading().and_then(Leader::epoch) != Some(epoch) {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        let report = Report::from(ack);
        if let Err(divergence) = self.check_compatible(report.summary(), &report.lineage) {
            return self.reject(peer, epoch, report.summary(), divergence);
        }
        self.set_timer(Timer::Peer(peer));
        self.readmit_learner(peer);

        let is_member = self.is_voter(peer) || self.voter_config().observers().contains(peer);
        match &self.leader().stage {
            Stage::Discovery { .. } => unreachable!("the leader has proposed an epoch"),
            // The first report stands. If a later one lacks the promise, the learner has restarted,
            // but its promise and its history are still valid.
            Stage::NewEpoch { reports, .. } if reports.contains_key(&peer) => {
                StepOutcome::Ignored(Ignored::Duplicate)
            }
            // A non-member matters only with a promise: the history that the leader is about to
            // adopt may make it a voter.
            Stage::NewEpoch { .. } if !report.promised && !is_member => {
                StepOutcome::Ignored(Ignored::NoVote)
            }
            Stage::NewEpoch { .. } => {
                let leader = self.leader_mut();
                leader.active.insert(peer);
                let Stage::NewEpoch { reports, .. } = &mut leader.stage else {
                    unreachable!("the stage has not changed");
                };
                reports.insert(peer, report);
                self.retry_epoch_if_needed();
                self.conclude_discovery();
                StepOutcome::Handled
            }
            Stage::Broadcast(_) => {
                if let Err(outcome) = self.admit_disk(peer, &report) {
                    return outcome;
                }
                self.activate(peer);
                if !self.state.counts_toward_quorum(peer) && self.has_lost_quorum() {
                    // No commit could readmit this voter, but the next discovery may count it.
                    return self.step_down(ElectionReason::QuorumLost(peer));
                }
                mutant!(
                    self.hooks,
                    late_report_received(self, peer, report.last_zxid)
                );
                self.synchronize(peer, report.last_zxid);
                StepOutcome::Handled
            }
        }
    }

    /// Proposes a later epoch if the learners that are in contact cannot give the current proposal
    /// a quorum of promises. This happens when too many voters had already accepted the epoch and
    /// therefore cannot promise it again.
    ///
    /// Departs from ZooKeeper: D06 in `spec/deviations.toml`.
    pub(crate) fn retry_epoch_if_needed(&mut self) {
        let leader = self.leader();
        if let Stage::NewEpoch { epoch, reports } = &leader.stage {
            let responded: ServerSet = reports.keys().copied().collect();
            let cannot_promise = |peer: &ServerId| !reports[peer].promised && self.is_voter(*peer);
            let declined: ServerSet = responded.iter().filter(cannot_promise).collect();
            let remaining = leader.active.union(&responded).difference(&declined);
            if !declined.is_empty() && !self.is_quorum_with_me(&remaining) {
                self.propose_epoch(*epoch);
            }
        }
    }

    /// Selects the initial history and starts synchronization, if a quorum has promised the epoch.
    ///
    /// In the paper, the leader simply selects the most recent history. The same happens here
    /// unless histories have diverged. In that case the leader selects the most recent history that
    /// is compatible with a quorum. Every committed transaction is held by a member of that quorum,
    /// so it is in the selected history.
    pub(crate) fn conclude_discovery(&mut self) {
        let leader = self.leader();
        let (epoch, reports) = match &leader.stage {
            Stage::NewEpoch { epoch, reports } if self.own_promise_is_durable(*epoch) => {
                (*epoch, reports)
            }
            Stage::Discovery { .. } | Stage::NewEpoch { .. } | Stage::Broadcast(_) => return,
        };
        let mut observers = self.voter_config().observers();
        if !observers.is_empty() {
            // A more recent history may have promoted an observer, and then needs its promise.
            observers = observers.difference(&self.possible_voters());
        }
        let promises: Vec<Promise<'_, P>> = reports
            .iter()
            .filter(|(peer, report)| report.promised && !observers.contains(**peer))
            .collect();

        // The leader's history has not changed since it proposed the epoch.
        let mut sources = vec![Source::Leader(leader.own_summary)];
        for (peer, report) in &promises {
            let is_newer = report.summary() > leader.own_summary && self.may_adopt(**peer, report);
            mutant!(self.hooks, is_newer = adopts_newer_history());
            if is_newer {
                sources.push(Source::Learner(report));
            }
        }
        sources.sort_by_key(Source::summary);

        for source in sources.iter().rev() {
            let mut supporters = promises.clone();
            supporters.retain(|(_, report)| self.can_follow(report, source));
            if let Some(start) = self.plan_epoch(epoch, source, &supporters) {
                let reports = reports.clone();
                return self.start_epoch(epoch, start, &reports);
            }
            if supporters.len() == promises.len() {
                // No history has diverged, so the leader needs more promises. It must not fall back
                // to an older history, which may lack committed transactions.
                return;
            }
        }
    }

    /// Returns whether the leader may adopt the history of `peer`. The peer must be a voter, either
    /// in the leader's membership or in the membership of that history.
    fn may_adopt(&self, peer: ServerId, report: &Report<P>) -> bool {
        self.is_voter(peer)
            || self
                .reported_history(report)
                .is_some_and(|history| self.zab.voter_config_of(&history).votes(peer))
    }

    /// Rebuilds a learner's history from the leader's history and the difference in the report.
    /// Returns `None` if the report has no difference or the difference does not apply.
    pub(crate) fn reported_history(&self, report: &Report<P>) -> Option<History<P>> {
        let history = &self.state.storage.history;
        history.apply(report.newer.as_ref()?, self.state.committed)
    }

    /// Returns whether the learner that sent `report` can be synchronized to the history of
    /// `source`.
    fn can_follow(&self, report: &Report<P>, source: &Source<'_, P>) -> bool {
        match source {
            // `on_ack_epoch` has already compared the report with the leader's lineage.
            Source::Leader(summary) => {
                let is_not_newer = report.summary() <= *summary;
                mutant!(self.hooks, is_not_newer = accepts_leader_history());
                is_not_newer
            }
            Source::Learner(best) => {
                let compatible = report
                    .history_id()
                    .may_follow(best.history_id(), Zxid::ZERO);
                report.summary() <= best.summary() && compatible.is_ok()
            }
        }
    }

    /// Plans to start `epoch` with the history of `source`. Returns `None` if the leader and
    /// `supporters` are not a sufficient quorum, or if the history is malformed. The leader then
    /// waits for more reports or for `Timer::Establish`.
    fn plan_epoch(
        &self,
        epoch: Epoch,
        source: &Source<'_, P>,
        supporters: &[Promise<'_, P>],
    ) -> Option<EpochStart<P>> {
        let adopted = match source {
            Source::Leader(_) => None,
            Source::Learner(best) => {
                let history = self.reported_history(best)?;
                if history.last_zxid().epoch() > epoch {
                    return None;
                }
                Some((history, best.lineage.clone()))
            }
        };
        let (history, lineage) = match &adopted {
            None => (&self.state.storage.history, &self.state.storage.lineage),
            Some((history, lineage)) => (history, lineage),
        };
        let disks = self.group_by_disk_state(lineage, supporters.iter().copied());
        let counted = self.zab.counted_disks(history, lineage, disks.clone());
        // The selected history defines the membership, and therefore the quorum. The leader's own
        // history may lack a reconfiguration, whose voters may have committed more since.
        let voters = self.zab.voter_config_of(history);
        if !self.zab.is_quorum(voters, &counted) {
            return None;
        }
        Some(EpochStart {
            recovering: disks.empty().difference(&counted),
            is_leader_replaced: !counted.contains(self.me)
                && lineage
                    .disks()
                    .is_replaced(self.me, self.state.storage.disk_id),
            counted,
            adopted,
        })
    }

    /// Adopts the selected history and responds to all reports. Learners with a compatible history
    /// are synchronized, and the others are rejected.
    fn start_epoch(
        &mut self,
        epoch: Epoch,
        start: EpochStart<P>,
        reports: &VecMap<ServerId, Report<P>>,
    ) {
        if start.is_leader_replaced && !self.state.durable.is_wiped {
            return self.mark_disk_wiped(); // `on_leader_saved` concludes the discovery again.
        }
        if let Some((history, lineage)) = start.adopted {
            self.storage_mut().lineage = lineage;
            self.replace_history(epoch, history);
        }
        self.record_disk(self.me, self.state.storage.disk_id);
        let mut recovering = start.recovering;
        for (&peer, report) in reports {
            if start.counted.contains(peer) {
                self.record_disk(peer, report.disk_id);
            } else if !report.has_all_promises() && self.is_voter(peer) {
                // The plan covers only the servers that have promised the epoch.
                recovering.insert(peer);
            }
        }
        let lost_disks = reports
            .iter()
            .filter(|(_, report)| !report.has_all_promises());
        let incarnations = lost_disks.map(|(peer, report)| (*peer, report.incarnation));
        self.begin_synchronization(epoch, recovering, incarnations.collect());
        for (&peer, report) in reports {
            if let Err(divergence) = self.check_compatible(report.summary(), &report.lineage) {
                // A quorum supports the selected history, so a rejection should not end the role.
                // Reports come from the network, so the other branch still checks that this server
                // leads.
                let _ = self.reject(peer, epoch, report.summary(), divergence);
            } else if self.state.broadcast().is_some() && self.admit_disk(peer, report).is_ok() {
                self.synchronize(peer, report.last_zxid);
            }
        }
    }
}

/// A learner that has promised the epoch, with its report.
type Promise<'a, P> = (&'a ServerId, &'a Report<P>);

/// A server whose history could become the initial history of the epoch.
enum Source<'a, P: Payload> {
    /// The leader itself, with the summary of its history.
    Leader(StateSummary),
    /// The learner that sent this report.
    Learner(&'a Report<P>),
}

impl<P: Payload> Source<'_, P> {
    fn summary(&self) -> StateSummary {
        match self {
            Self::Leader(summary) => *summary,
            Self::Learner(report) => report.summary(),
        }
    }
}

/// The result of discovery.
struct EpochStart<P: Payload> {
    /// The initial history and its lineage, unless the leader keeps its own.
    adopted: Option<(History<P>, Lineage)>,
    /// The servers that do not count toward a quorum yet, because they have lost their disks.
    recovering: ServerSet,
    /// The servers whose promises count.
    counted: ServerSet,
    /// Whether the leader does not count, and the initial history records another disk for it.
    is_leader_replaced: bool,
}

#[cfg(test)]
mod tests;
