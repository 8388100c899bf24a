//! Phase 1, discovery: a quorum promises a new epoch, and the prospective leader adopts the most
//! recent history of that quorum.
//!
//! | paper | action | function |
//! | --- | --- | --- |
//! | f.1.1 | The learner sends its accepted epoch. | `send_follower_info` |
//! | l.1.1 | The leader proposes an epoch above those of a quorum. | `choose_epoch` |
//! | f.1.2 | The learner promises the epoch and describes its history. | `accept_epoch` |
//! | l.1.2 | The leader selects the most recent history of a quorum. | `conclude_discovery` |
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
use crate::config::Elections;
use crate::extensions::disk_identity::Disk;
use crate::handler::{Handler, LeaderHandler, Leads, LearnerHandler};
use crate::history::lineage::Reason;
use crate::history::{Difference, EnsembleId, History, Lineage, Payload, StateSummary};
use crate::initial_history::{Plan, Promise};
use crate::message::{AckEpoch, FollowerInfo, Message, NewEpoch};
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Follower, Leader, Report, Stage};
use crate::status::{DiskHealth, PeerRole, Status};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};

/// The start of discovery.
impl<P: Payload> Step<'_, '_, P> {
    /// Becomes a learner of `leader` and sends it FollowerInfo.
    pub(crate) fn follow(&mut self, leader: ServerId) {
        let mut learner = self.become_learner(Follower {
            leader,
            epoch: None,
            proposer: 0,
            promised: false,
            leader_summary: StateSummary::default(),
            serving: false,
        });
        learner.set_timer(Timer::Peer(leader));
        learner.send_follower_info();
    }

    /// Becomes a prospective leader, which needs the accepted epochs of a quorum. A vote contains
    /// one, so the winner of an election usually does not have to wait for FollowerInfo.
    pub(crate) fn lead(&mut self) {
        // An epoch that a voter cannot promise would make the leader depend on the others, whose
        // disks may hang. A voter that is unavailable now would end that epoch when it joins.
        let accepted = self.state.storage.accepted_epoch;
        let voters = self.zab.voters_for_discovery(self.state);
        let may_join = voters.difference(&self.state.rejected_peers());
        let statuses = may_join
            .iter()
            .filter_map(|peer| self.state.status_of(peer));
        let highest = statuses.fold(accepted, |max, it| max.max(it.facts.accepted_epoch));
        let voters = voters.intersection(&self.zab.available_peers(self.me, self.state));
        let active = self.state.supporters(self.me).intersection(&voters);
        for peer in active.iter() {
            self.set_timer(Timer::Peer(peer));
        }
        let mut leader = self.become_leader(Leader {
            after: match self.zab.config.elections {
                Elections::Held => accepted,
                Elections::External => Epoch(0),
            },
            active,
            serving: false,
            own_summary: StateSummary::default(),
            own_lineage: Lineage::default(),
            stage: Stage::Discovery { highest },
        });
        leader.set_timer(Timer::Discovery);
        mutant!(leader.hooks, started_leading(leader.for_hook()));
        leader.choose_epoch(highest);
    }
}

/// The learner's side of discovery.
impl<P: Payload> LearnerHandler<'_, '_, '_, P> {
    /// Step f.1.1: sends the accepted epoch, so that the leader can propose a later one.
    pub(crate) fn send_follower_info(&mut self) {
        let info = FollowerInfo {
            accepted_epoch: self.state.storage.accepted_epoch,
            is_voter: self.is_voter(self.me),
            disk_id: self.state.storage.disk_id,
        };
        self.send(self.follower().leader, Message::FollowerInfo(info));
    }

    /// Handles the proposal of an epoch. A voter ignores it if it has promised a later epoch.
    ///
    /// Departs from ZooKeeper: D05, D50 in `spec/deviations.toml`.
    pub(crate) fn on_new_epoch(mut self, peer: ServerId, proposal: NewEpoch) -> StepOutcome {
        let epoch = proposal.epoch;
        if peer != self.follower().leader {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        let checked = self.check_proposed_epoch(&proposal);
        let checked = checked.and_then(|()| self.check_ensemble_of(peer));
        // A leader of another ensemble is rejected in any epoch, so that the operator learns of it.
        let is_foreign =
            matches!(&checked, Err(it) if matches!(it.reason, Reason::OtherEnsemble(..)));
        let breaks_promise = self.has_promised_later_epoch(epoch) && !is_foreign;
        mutant!(self.hooks, breaks_promise = epoch_is_stale());
        if breaks_promise {
            // The leader learns of the later epoch from our next FollowerInfo.
            return StepOutcome::Ignored(Ignored::LaterEpochAccepted);
        }
        self.set_timer(Timer::Peer(peer));
        let proposer = proposal.id.incarnation;
        if self.follower().epoch == Some(epoch) && self.follower().proposer == proposer {
            // The leader repeats its proposal because it has not received our response.
            self.report_progress();
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        // A leader may propose several epochs in turn, and the proposals may be reordered.
        let is_superseded = self.follower().epoch > Some(epoch);
        mutant!(self.hooks, is_superseded = epoch_is_stale());
        if is_superseded {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        if let Err(divergence) = checked {
            return self
                .into_step()
                .reject(peer, epoch, proposal.summary(), divergence);
        }
        let checked_id = self.check_epoch_id(epoch, proposal.id, proposal.last_zxid);
        if checked_id.is_err() {
            return self.decline_epoch(peer, &proposal);
        }
        self.accept_epoch(&proposal)
    }

    /// Step f.1.2: joins the proposed epoch, and promises it if it is above the accepted epoch.
    fn accept_epoch(&mut self, proposal: &NewEpoch) -> StepOutcome {
        let epoch = proposal.epoch;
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
        follower.proposer = proposal.id.incarnation;
        follower.promised = promised;
        follower.leader_summary = proposal.summary();
        if promised {
            self.storage_mut().accepted_epoch = epoch;
            self.save();
        }
        self.report_progress();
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
        // A leader that has adopted the epoch has selected its history, and needs no other one.
        let leader = self.state.status_of(follower.leader);
        let is_selecting = leader.is_none_or(|it| it.facts.history.current_epoch < epoch);
        let is_ahead = is_selecting && summary > follower.leader_summary;
        if is_ahead && self.state.congested.contains(follower.leader) {
            return; // The previous copy of the history is still in transit.
        }
        let newer = is_ahead.then(|| self.missing_history(follower.leader_summary.last_zxid));
        let ack = AckEpoch {
            epoch,
            proposer: follower.proposer,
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

    /// Returns the part of the history that a leader lacks whose history is less recent and ends at
    /// `last`. In the paper, every learner sends its whole history.
    fn missing_history(&self, last: Zxid) -> Difference<P> {
        let history = &self.state.storage.history;
        // This history continues the initial history of the epoch that proposed `last`. The leader
        // therefore has all of its transactions up to `last`, and truncates any others.
        match history.floor(last) {
            Some(after) => {
                let entries = history.after(after).cloned().collect();
                Difference::Diff { after, entries }
            }
            None => history.whole(),
        }
    }

    /// Returns the current epoch and last zxid that this learner reports to its leader.
    pub(crate) fn reported_summary(&self) -> StateSummary {
        let summary = self.state.summary();
        mutant!(self.hooks, summary = reported_summary(self.state));
        summary
    }
}

/// The leader's side of discovery.
impl<P: Payload> LeaderHandler<'_, '_, '_, P> {
    /// Registers a learner and its accepted epoch.
    ///
    /// Departs from ZooKeeper: D06, D51 in `spec/deviations.toml`.
    pub(crate) fn on_follower_info(mut self, peer: ServerId, info: FollowerInfo) -> StepOutcome {
        if self.state.diverged.contains_key(&peer) {
            // A rejected peer does not count. Its history may have been replaced since, and its
            // response to NewEpoch will show that.
            self.announce_epoch(ServerSet::of(peer));
            return StepOutcome::Ignored(Ignored::Diverged);
        }
        // The accepted epoch of a non-voter is irrelevant, because no quorum needs its promise.
        // The exception is an observer that has missed its demotion and still keeps its promise.
        let is_demoted = info.is_voter && self.voter_config().observers().contains(peer);
        // The epochs of another ensemble are unrelated, and no election would reconcile them.
        let ensemble = self.state.storage.ensemble();
        let status = self.state.status_of(peer);
        let is_foreign = status.is_some_and(|it| !it.facts.may_belong_to(ensemble));
        let is_voter = (self.is_voter(peer) || is_demoted) && !is_foreign;
        let is_ahead = is_voter
            && self
                .state
                .epoch()
                .is_some_and(|it| info.accepted_epoch > it);
        mutant!(self.hooks, is_ahead = voter_is_ahead());
        if is_ahead && self.state.broadcast().is_some() {
            // On a new link, this message can precede the status. The learner will repeat it.
            if status.is_none() && self.zab.config.elections == Elections::Held {
                return StepOutcome::Ignored(Ignored::Gap);
            }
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
        // An epoch has already been proposed, and is on its way to the active learners.
        if is_ahead {
            self.propose_epoch(info.accepted_epoch);
        } else if self.state.broadcast().is_some() || !self.leader().active.contains(peer) {
            self.announce_epoch(ServerSet::of(peer));
        }
        match self.into_broadcaster() {
            Ok(mut leader) => {
                leader.forget_replaced_acks(peer, info.disk_id);
                leader.activate(peer);
            }
            Err(mut leader) if !leader.leader().active.contains(peer) => {
                leader.active_mut().insert(peer);
            }
            Err(_) => {}
        }
        StepOutcome::Handled
    }

    /// Handles a status that may show that a learner cannot promise the epoch, or has missed it.
    pub(crate) fn on_learner_status(&mut self, peer: ServerId, status: &Status) {
        if status.facts.disk_health == DiskHealth::Stalled {
            self.retry_epoch_if_needed();
        }
        if status.role != PeerRole::Following(self.me) {
            return;
        }
        // A vote can be outdated, and another leader can have started the proposed epoch since.
        if let Stage::NewEpoch { epoch, .. } = self.leader().stage
            && status.facts.history.current_epoch == epoch
            && self.is_voter(peer)
        {
            self.propose_epoch(epoch);
        }
        // A learner that has joined an epoch sends no FollowerInfo. If the leader has dropped it,
        // it has missed any later epoch, such as that of a counter rollover.
        let has_joined = status.facts.accepted_epoch > self.leader().after;
        if has_joined && !self.leader().active.contains(peer) {
            self.announce_epoch(ServerSet::of(peer));
        }
    }

    /// Step l.1.1: proposes an epoch if a quorum has reported accepted epochs, of which `highest`
    /// is the maximum.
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
            return; // All 32-bit epochs are used up. A timeout ends the role.
        };
        let summary = self.state.summary();
        let lineage = self.state.storage.known_lineage();
        let leader = self.leader_mut();
        let reports = VecMap::new();
        leader.stage = Stage::NewEpoch { epoch, reports };
        leader.own_summary = summary;
        leader.own_lineage = lineage;
        mutant!(self.hooks, epoch = leader_accepted_epoch(self.for_hook()));
        self.storage_mut().accepted_epoch = epoch;
        self.save();
    }

    /// Handles a learner's report of its history. During discovery the leader collects reports.
    /// Afterwards it responds to each report with the next synchronization step.
    pub(crate) fn on_ack_epoch(mut self, peer: ServerId, ack: AckEpoch<P>) -> StepOutcome {
        let epoch = ack.epoch;
        if self.leader().epoch() != Some(epoch) || ack.proposer != self.state.storage.incarnation {
            return StepOutcome::Ignored(Ignored::StaleEpoch);
        }
        let report = Report::from(ack);
        if let Err(divergence) = self.check_compatible(report.summary(), &report.lineage) {
            return self
                .into_step()
                .reject(peer, epoch, report.summary(), divergence);
        }
        self.set_timer(Timer::Peer(peer));
        self.readmit_learner(peer);
        match self.into_broadcaster() {
            Ok(leader) => leader.on_late_report(peer, &report),
            Err(leader) => leader.collect_report(peer, report),
        }
    }

    /// Stores a report that arrives during discovery.
    fn collect_report(mut self, peer: ServerId, report: Report<P>) -> StepOutcome {
        // The first report stands. If a later one lacks the promise, the learner has restarted,
        // but its promise and its history are still valid.
        if let Stage::NewEpoch { reports, .. } = &self.leader().stage
            && reports.contains_key(&peer)
        {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        // A non-member matters only with a promise: the history that the leader is about to adopt
        // may make it a voter.
        let is_member = self.is_voter(peer) || self.voter_config().observers().contains(peer);
        if !report.promised && !is_member {
            return StepOutcome::Ignored(Ignored::NoVote);
        }
        self.active_mut().insert(peer);
        if let Stage::NewEpoch { reports, .. } = &mut self.leader_mut().stage {
            reports.insert(peer, report);
        }
        self.retry_epoch_if_needed();
        self.conclude_discovery();
        StepOutcome::Handled
    }

    /// Proposes a later epoch if the learners that are in contact cannot give the current proposal
    /// a quorum of promises. This happens when too many voters had already accepted the epoch and
    /// therefore cannot promise it again. A learner with a stalled disk may never promise it.
    ///
    /// Departs from ZooKeeper: D06 in `spec/deviations.toml`.
    pub(crate) fn retry_epoch_if_needed(&mut self) {
        let leader = self.leader();
        if let Stage::NewEpoch { epoch, reports } = &leader.stage {
            let responded: ServerSet = reports.keys().copied().collect();
            let cannot_promise = |peer: &ServerId| !reports[peer].promised && self.is_voter(*peer);
            let declined: ServerSet = responded.iter().filter(cannot_promise).collect();
            let remaining = leader.active.union(&responded).difference(&declined);
            let remaining = remaining.difference(&self.state.stalled_servers(self.me));
            // The statuses also show whose promises would not count. Only the reports show whether
            // a history has diverged.
            let is_complete = remaining.difference(&responded).is_empty();
            let suffices = || match self.zab.config.elections {
                Elections::Held if is_complete => self.plan_epoch(*epoch, reports).is_some(),
                Elections::Held => self.zab.can_start_epoch(self.me, self.state, &remaining),
                Elections::External => self.is_quorum_with_me(&remaining),
            };
            if !declined.is_empty() && !suffices() {
                self.propose_epoch(*epoch);
            }
        }
    }

    /// Step l.1.2: selects the initial history and starts synchronization, if a quorum has promised
    /// the epoch.
    pub(crate) fn conclude_discovery(self) {
        let leader = self.leader();
        let (epoch, reports) = match &leader.stage {
            Stage::NewEpoch { epoch, reports } if self.own_promise_is_durable(*epoch) => {
                (*epoch, reports)
            }
            Stage::Discovery { .. } | Stage::NewEpoch { .. } | Stage::Broadcast(_) => return,
        };
        if let Some(plan) = self.plan_epoch(epoch, reports) {
            let reports = reports.clone();
            self.start_epoch(epoch, plan, &reports);
        }
    }

    /// Returns how the epoch can start, if the promises among `reports` are enough.
    fn plan_epoch(&self, epoch: Epoch, reports: &VecMap<ServerId, Report<P>>) -> Option<Plan> {
        let promised = reports.iter().filter(|(_, report)| report.promised);
        let promises = Vec::from_iter(promised.map(|(peer, it)| self.promise(epoch, *peer, it)));
        // `on_ack_epoch` has already compared each report with the leader's own lineage.
        let may_follow = |learner: ServerId, source: ServerId| {
            let history = reports[&learner].history_id();
            let source = reports.get(&source);
            source.is_none_or(|it| history.may_follow(it.history_id(), Zxid::ZERO).is_ok())
        };
        self.zab.plan(self.me, self.state, &promises, may_follow)
    }

    /// Describes the promise in the report of `peer`. The leader cannot adopt a malformed history.
    fn promise(&self, epoch: Epoch, peer: ServerId, report: &Report<P>) -> Promise {
        let is_newer = report.summary() > self.state.summary();
        let history = self.reported_history(report);
        let history = history.filter(|it| is_newer && it.last_zxid().epoch() <= epoch);
        Promise {
            disk: Disk {
                server: peer,
                id: report.disk_id,
                state: report.disk_state,
                history: report.summary(),
            },
            newer: history.map(|it| self.zab.voter_info(&it, &report.lineage)),
        }
    }

    /// Rebuilds a learner's history from the leader's history and the difference in the report.
    /// Returns `None` if the report has no difference or the difference does not apply.
    pub(crate) fn reported_history(&self, report: &Report<P>) -> Option<History<P>> {
        let (history, committed) = (&self.state.storage.history, self.state.committed);
        let (step, from) = (report.newer.as_deref()?, history.last_zxid());
        match *step {
            Difference::Diff { after: to, .. } if to < from => {
                let common = history.apply(&Difference::Trunc { from, to }, committed)?;
                common.apply(step, committed)
            }
            _ => history.apply(step, committed),
        }
    }

    /// Gives an imported history, which has no ensemble id, the id that its quorum already knows.
    /// With a new id, the leader would reject each absent server that has the known one.
    fn identify_import(&mut self, mut known: impl Iterator<Item = EnsembleId>) {
        let lineage = &self.state.storage.lineage;
        if lineage.ensemble() == EnsembleId::NONE
            && let Some(id) = known.find(|it| *it != EnsembleId::NONE)
        {
            self.storage_mut().lineage = lineage.with_ensemble(id);
        }
    }

    /// Adopts the selected history and responds to all reports. Learners with a compatible history
    /// are synchronized, and the others are rejected.
    fn start_epoch(mut self, epoch: Epoch, start: Plan, reports: &VecMap<ServerId, Report<P>>) {
        let source = reports.get(&start.source);
        let lineage = source.map_or(&self.state.storage.lineage, |it| &it.lineage);
        let is_leader_replaced = !start.counted.contains(self.me)
            && lineage
                .disks()
                .is_replaced(self.me, self.state.storage.disk_id);
        if is_leader_replaced && !self.state.durable.is_wiped {
            return self.mark_disk_wiped(); // `on_saved` concludes the discovery again.
        }
        let own_ensemble = self.state.storage.lineage.ensemble();
        if let Some(history) = source.and_then(|it| self.reported_history(it)) {
            self.storage_mut().lineage = lineage.clone();
            self.replace_history(epoch, history);
        }
        let ensembles = reports.values().map(|it| it.lineage.ensemble());
        self.identify_import(ensembles.chain([own_ensemble]));
        let recovering = self.record_disks(start, reports);
        let lost_disks = reports
            .iter()
            .filter(|(_, report)| !report.has_all_promises());
        let incarnations = lost_disks.map(|(peer, report)| (*peer, report.incarnation));
        self.begin_synchronization(epoch, recovering, incarnations.collect());
        // A quorum supports the selected history, so a rejection should not end the role. Reports
        // come from the network, so each response still checks that this server leads.
        let step = self.into_step();
        for (&peer, report) in reports {
            if let Err(divergence) = step.check_compatible(report.summary(), &report.lineage) {
                let _ = step.reject(peer, epoch, report.summary(), divergence);
            } else if let Some(mut leader) = step.as_broadcaster()
                && leader.admit_disk(peer, report).is_ok()
            {
                leader.synchronize(peer, report.last_zxid);
            }
        }
    }
}

/// The proposal of the epoch, which the leader also sends to late learners.
impl<P: Payload, R: Leads> Handler<'_, '_, '_, P, R> {
    /// Sends NewEpoch to `learners` if the leader's own promise is durable.
    pub(crate) fn announce_epoch(&mut self, learners: ServerSet) {
        let leader = self.leader();
        let Some(epoch) = leader.epoch().filter(|it| self.own_promise_is_durable(*it)) else {
            return; // `on_saved` sends it.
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
}

#[cfg(test)]
mod tests;
