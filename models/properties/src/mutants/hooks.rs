//! The wrong decisions of all mutants.
//!
//! [`Hooks`] documents each method. A method changes the decision only for the mutants that it
//! names, and passes the `real` decision through for all others.

use super::Mutant;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::hooks::Hooks;
use keepright_zab::{
    Ack, Broadcast, Decision, Difference, DurableMark, ElectionReason, Fitness, History, Message,
    Payload, PeerRole, Rank, Role, Snapshot, State, StateSummary, Status, Step, StepOutcome,
    Storage, Timer, VoterConfig, Zab,
};

impl<P: Payload> Hooks<P> for Mutant {
    // General

    fn assertion(&self, _real: bool) -> bool {
        true
    }

    fn restored_storage(&self, real: Storage<P>) -> Storage<P> {
        match self {
            Self::EpochsFromLog => {
                let epoch = real.history.last_zxid().epoch();
                Storage {
                    accepted_epoch: epoch,
                    current_epoch: epoch,
                    ..real
                }
            }
            _ => real,
        }
    }

    fn saved_storage(&self, real: Storage<P>, state: &State<P>) -> Storage<P> {
        match (self, state.follower()) {
            (Self::CurrentAtUpToDate, Some(follower)) if !follower.serving => Storage {
                current_epoch: state.pending.back().unwrap_or(&state.durable).current_epoch,
                ..real
            },
            _ => real,
        }
    }

    fn skip_timeout(&self, state: &State<P>, timer: Timer) -> Option<StepOutcome> {
        let is_synchronizing = state
            .follower()
            .is_some_and(|own| own.epoch.is_some() && !own.serving);
        let waits = *self == Self::LearnerWaitsForever && is_synchronizing;
        (waits && timer != Timer::Heartbeat).then_some(StepOutcome::Handled)
    }

    fn is_quorum(&self, real: bool, voters: VoterConfig<'_>, servers: &ServerSet) -> bool {
        let mut memberships = voters.memberships();
        match self {
            Self::HalfIsQuorum => memberships.all(|membership| {
                // Count one absent voter as present.
                let absent = membership.voters.iter().find(|id| !servers.contains(*id));
                membership.is_quorum(&servers.iter().chain(absent).collect())
            }),
            Self::UnionIsQuorum if voters.next.is_some() => {
                servers.is_majority_of(&voters.voters())
            }
            Self::WeightsIgnored => {
                memberships.all(|membership| servers.is_majority_of(&membership.voters))
            }
            _ => real,
        }
    }

    // Election

    fn stepping_down(&self, step: &mut Step<'_, '_, P>) {
        let history = &step.state.storage.history;
        let committed = step.state.committed.max(history.snapshot().zxid);
        if *self == Self::RemovedDropsLog && !step.voter_config().votes(step.me) {
            step.state.to_mut().storage.history = History::default();
            step.save();
        } else if *self == Self::TruncateToCommitted && committed < history.last_zxid() {
            step.state.to_mut().storage.history.truncate(committed);
            step.save();
        }
    }

    fn vote_is_valid(&self, real: bool, is_voter: bool) -> bool {
        real && (is_voter || *self != Self::RemovedGivesNoSupport)
    }

    fn fitness(&self, real: Fitness, state: &State<P>) -> Fitness {
        let knows_successor = || state.election.statuses.values().any(|it| it.is_successor);
        match (self, real) {
            (Self::OnlySuccessorStands, _) if knows_successor() => Fitness::Unable,
            (Self::UnfitServerStands, Fitness::Unable)
            | (Self::StalledDiskLeads, Fitness::Stalled) => Fitness::Able,
            _ => real,
        }
    }

    fn rank(&self, mut real: Rank) -> Rank {
        match self {
            Self::ZxidOnly => real.history.current_epoch = Epoch(0),
            Self::LeaderNotPreferred => real.is_leading = false,
            Self::PenaltyIgnored => real.penalty.0 = 0,
            Self::SuccessorNotPreferred => real.is_successor = false,
            _ => {}
        }
        real
    }

    fn vote(&self, real: Option<ServerId>, me: ServerId, state: &State<P>) -> Option<ServerId> {
        if *self != Self::VotesCycle || real != Some(me) {
            return real;
        }
        // These peers vote for this server because of its epoch.
        let higher = state.peers_with(|id, status| {
            let has_same_zxid = status.facts.history.last_zxid == state.summary().last_zxid;
            status.fitness == Fitness::Able && has_same_zxid && id > me
        });
        higher.iter().max().or(real)
    }

    fn status(&self, mut real: Status) -> Status {
        match self {
            Self::VetoesNotReported => real.vetoes = ServerSet::EMPTY,
            Self::SuccessorNeverConfirms => real.is_successor = false,
            _ => {}
        }
        real
    }

    fn skip_status(&self, zab: &Zab<P>, state: &State<P>) -> Option<StepOutcome> {
        let is_malformed = |role| matches!(role, PeerRole::Looking(Some(id)) if !zab.voter_config(state).votes(id));
        let has_halted = *self == Self::MalformedVoteHaltsElection
            && matches!(state.role, Role::Looking)
            && (state.election.statuses.values()).any(|it| is_malformed(it.role));
        has_halted.then_some(StepOutcome::Handled)
    }

    fn decision(&self, real: Decision, zab: &Zab<P>, me: ServerId, state: &State<P>) -> Decision {
        use ElectionReason::{LeaderSteppedDown, Unsupported};
        let is_looking = matches!(state.role, Role::Looking);
        let wins_with = |votes: ServerSet| {
            let votes = votes.intersection(&zab.available_peers(me, state));
            is_looking && zab.vote(me, state) == Some(me) && zab.can_start_epoch(me, state, &votes)
        };
        let senders = || state.peers_with(|_, _| true);
        let followers = || state.peers_with(|_, it| it.role == PeerRole::Following(me));
        let starts = match (self, &real) {
            (Self::FollowsFormerLeader, Decision::StepDown(LeaderSteppedDown(_)))
            | (Self::StartWaitsForAll, Decision::Finalize)
            | (Self::LeaderNeverStops, Decision::StepDown(Unsupported)) => return Decision::Stay,
            (Self::StartWithoutVotes, Decision::Stay) => wins_with(senders()),
            (Self::StartIgnoresOtherPeers, Decision::Stay) => wins_with(state.supporters(me)),
            (Self::FollowersCountAsVotes, Decision::Stay) => {
                wins_with(state.supporters(me).union(&followers())) && wins_with(senders())
            }
            (Self::AnyNotificationSupports, _) if is_looking => {
                senders().iter().all(|peer| peer < me) && zab.can_start_epoch(me, state, &senders())
            }
            _ => false,
        };
        if starts { Decision::Lead } else { real }
    }

    // Discovery

    fn started_leading(&self, step: &mut Step<'_, '_, P>) {
        if *self == Self::LogTakenForCommitted {
            step.state.to_mut().committed = step.state.storage.history.last_zxid();
        }
    }

    fn voter_is_ahead(&self, real: bool) -> bool {
        real && *self != Self::LaterPromiseIgnored
    }

    fn next_epoch(&self, real: Option<Epoch>, highest: Epoch) -> Option<Epoch> {
        match self {
            Self::NoNewEpoch if highest > Epoch(0) => Some(highest),
            Self::EpochSaturates if highest >= Epoch(u16::MAX.into()) => Some(highest),
            _ => real,
        }
    }

    fn leader_accepted_epoch(&self, real: Epoch, step: &mut Step<'_, '_, P>) -> Epoch {
        match self {
            Self::LeaderPromisesNothing => return step.state.storage.accepted_epoch,
            Self::CurrentWhenProposed => step.state.to_mut().storage.current_epoch = real,
            _ => {}
        }
        real
    }

    fn own_promise_is_durable(&self, real: bool) -> bool {
        real || *self == Self::LeaderPromisesNothing
    }

    fn epoch_is_stale(&self, real: bool) -> bool {
        real && *self != Self::StaleEpochAccepted
    }

    fn learner_promises(&self, real: bool) -> bool {
        real || matches!(self, Self::StaleEpochAccepted | Self::NoNewEpoch)
    }

    fn promise_waits_for_save(&self, real: bool) -> bool {
        real && !matches!(self, Self::PromiseBeforeSaved | Self::QueueKept)
    }

    fn reported_summary(&self, real: StateSummary, state: &State<P>) -> StateSummary {
        let last_zxid = match self {
            Self::MemoryKept => state.committed,
            Self::QueueKept => state.durable.last_zxid,
            _ => real.last_zxid,
        };
        StateSummary { last_zxid, ..real }
    }

    fn adopts_newer_history(&self, real: bool) -> bool {
        real && *self != Self::KeepOwnHistory
    }

    fn accepts_leader_history(&self, real: bool) -> bool {
        real || *self == Self::KeepOwnHistory
    }

    fn late_report_received(&self, step: &mut Step<'_, '_, P>, peer: ServerId, last: Zxid) {
        if *self == Self::ReportCountsAsAck
            && let Some(broadcast) = step.state.to_mut().broadcast_mut()
        {
            let acked = broadcast.acked.entry(peer).or_default();
            *acked = last.max(*acked);
        }
    }

    // Synchronization

    fn skip_synchronization(&self, step: &mut Step<'_, '_, P>, peer: ServerId) -> Option<()> {
        if *self != Self::SyncSentOnce {
            return None;
        }
        // The entry marks the learner. The map has no other use while all disks are intact.
        let broadcast = step.state.to_mut().broadcast_mut()?;
        broadcast.incarnations.insert(peer, 0).map(|_| ())
    }

    fn leader_has_zxid(&self, real: bool, history: &History<P>, zxid: Zxid) -> bool {
        let is_in_range = (history.start()..=history.last_zxid()).contains(&zxid);
        real || (*self == Self::DiffWithinRange && is_in_range)
    }

    fn sync_step(
        &self,
        real: Option<Difference<P>>,
        state: &State<P>,
        last: Zxid,
        end: Zxid,
    ) -> Option<Difference<P>> {
        let history = &state.storage.history;
        let retained = || {
            let entries = history.after(last);
            entries.take_while(|entry| entry.zxid <= end).cloned()
        };
        let entries = match (self, real) {
            (Self::NoTrunc, Some(Difference::Trunc { .. })) => return None,
            (Self::DiffForSnap, Some(Difference::Snap { .. })) => retained().collect(),
            (Self::DiffWithinRange, Some(Difference::Trunc { .. }))
                if self.leader_has_zxid(false, history, last) =>
            {
                retained().collect()
            }
            (Self::DiffWithHole, Some(Difference::Diff { mut entries, .. })) => {
                let own_epoch = state
                    .leading()
                    .map(|leader| leader.own_summary.current_epoch);
                entries.retain(|entry| Some(entry.zxid.epoch()) >= own_epoch);
                entries
            }
            (_, real) => return real,
        };
        let after = last;
        Some(Difference::Diff { after, entries })
    }

    fn history_replaced(&self, step: &mut Step<'_, '_, P>, old: History<P>, epoch: Epoch) {
        let state = step.state.to_mut();
        let has_new_snapshot = state.storage.history.snapshot().zxid > old.snapshot().zxid;
        if *self == Self::SnapshotKeepsLog
            && let Some(entry) = old.entries().last()
            && entry.zxid < state.storage.history.snapshot().zxid
        {
            state.storage.history.append_unchecked(entry.clone());
        }
        // These mutants insert an additional save, which a crash can leave on the disk.
        let (mark, early) = match self {
            Self::EpochBeforeHistory if state.following().is_some() => {
                let mut early = Storage {
                    history: old,
                    ..state.storage.clone()
                };
                // The mark omits the new epoch, so the learner still acknowledges nothing before
                // the history is durable.
                let mark = DurableMark::from(&early);
                early.current_epoch = epoch;
                (mark, early)
            }
            Self::SnapInParts | Self::NewLeaderBeforeSnap if has_new_snapshot => {
                if *self == Self::NewLeaderBeforeSnap {
                    state.storage.current_epoch = epoch;
                }
                let early = Storage {
                    history: with_empty_snapshot(&state.storage.history),
                    ..state.storage.clone()
                };
                (DurableMark::from(&early), early)
            }
            _ => return,
        };
        state.pending.push_back(mark);
        step.out.save(early);
    }

    fn skip_sync_save(&self) -> Option<()> {
        (*self == Self::SaveAtUpToDate).then_some(())
    }

    fn history_is_complete(&self, real: bool, state: &State<P>, end: Zxid) -> bool {
        real || (*self == Self::NoTrunc && state.storage.history.contains(end))
    }

    fn epoch_adopted(&self, step: &mut Step<'_, '_, P>, leader: ServerId, zxid: Zxid) {
        if *self == Self::AckNewLeaderBeforeSaved {
            let epoch = step.state.storage.current_epoch;
            step.send(leader, Message::Ack(Ack::new(epoch, zxid)));
        }
    }

    // Broadcast

    fn transaction_proposed(&self, step: &mut Step<'_, '_, P>) {
        if *self == Self::ActivatedWhenProposed
            && step.voter_config().next.is_some()
            && let Some(activation) = P::activation()
            && let Some(leader) = step.as_broadcaster()
        {
            leader.propose(activation);
        }
    }

    fn intercept_proposal(
        &self,
        step: &mut Step<'_, '_, P>,
        peer: ServerId,
        message: &Message<P>,
    ) -> Option<StepOutcome> {
        let Message::Propose(proposal) = message else {
            return None;
        };
        let epoch = &proposal.epoch;
        let entry = &proposal.batch[0];
        let storage = &step.state.storage;
        let is_logged = || storage.history.entries().contains(entry);
        let appends = match self {
            Self::StaleProposalAccepted => *epoch < storage.current_epoch && !is_logged(),
            Self::LateGapAccepted => {
                let last = storage.history.last_zxid();
                let is_gap = proposal.after > last && last.counter() >= 3;
                step.is_synchronized(peer, *epoch) && is_gap
            }
            Self::BatchOverlapLogged => {
                let is_new = proposal.batch.last_zxid() > storage.history.last_zxid();
                step.is_synchronized(peer, *epoch) && is_logged() && is_new
            }
            Self::ProposalTwice => step.is_synchronized(peer, *epoch) && is_logged(),
            _ => false,
        };
        appends.then(|| {
            let history = &mut step.state.to_mut().storage.history;
            for entry in proposal.batch.iter() {
                history.append_unchecked(entry.clone());
            }
            step.save();
            StepOutcome::Handled
        })
    }

    fn proposal_is_next(&self, real: bool) -> bool {
        real || *self == Self::GapAccepted
    }

    fn proposal_logged(&self, step: &mut Step<'_, '_, P>) {
        match self {
            Self::DeliverProposal => {
                step.state.to_mut().committed = step.state.storage.history.last_zxid();
            }
            Self::AckBeforeSaved => {
                if let Some(mut learner) = step.as_learner() {
                    learner.report_progress();
                }
            }
            _ => {}
        }
    }

    fn acknowledged_zxid(&self, real: Option<Zxid>, state: &State<P>) -> Option<Zxid> {
        let history = &state.storage.history;
        let durable = state.durable.last_zxid;
        match self {
            Self::AckBeforeSaved | Self::SaveAtUpToDate => Some(history.last_zxid()),
            Self::AckBeforeEpoch if durable > Zxid::ZERO => Some(durable),
            Self::CurrentAtUpToDate => Some(durable),
            _ => real,
        }
    }

    fn ack_is_stale(&self, real: bool, epoch: Epoch, leader_epoch: Epoch) -> bool {
        real && !(*self == Self::StaleAckCounts && epoch < leader_epoch)
    }

    fn ack_is_in_history(&self, real: bool, history: &History<P>, zxid: Zxid) -> bool {
        self.leader_has_zxid(real, history, zxid) || *self == Self::NoTrunc
    }

    fn skip_missed_proposals(&self) -> Option<()> {
        (*self == Self::LateJoinerNotCaughtUp).then_some(())
    }

    fn skip_snapshot(&self) -> Option<()> {
        (*self == Self::SnapshotNotSent).then_some(())
    }

    fn first_commit(&self, real: Zxid, broadcast: &Broadcast) -> Zxid {
        match self {
            Self::LateJoinerStaleCommit => broadcast.initial,
            _ => real,
        }
    }

    fn commit_point(
        &self,
        real: Option<Zxid>,
        state: &State<P>,
        broadcast: &Broadcast,
    ) -> Option<Zxid> {
        match self {
            Self::CommitWithoutQuorum if broadcast.established => {
                Some(state.storage.history.last_zxid())
            }
            Self::CommitWaitsForAll => {
                real.map(|zxid| broadcast.acked.values().copied().fold(zxid, Zxid::min))
            }
            Self::ServeBeforeQuorum if !broadcast.established => Some(broadcast.initial),
            _ => real,
        }
    }

    fn delivered_zxid(&self, real: Zxid, state: &State<P>, committed: Zxid) -> Zxid {
        match self {
            Self::CommitUnheld => committed,
            Self::ServeUndelivered if !state.serving() => state.committed,
            _ => real,
        }
    }

    fn learner_commit_point(&self, real: Zxid, committed: Zxid) -> Zxid {
        match self {
            Self::CommitPointLowered => committed,
            _ => real,
        }
    }

    fn commit_received(&self, step: &mut Step<'_, '_, P>, was_serving: bool) {
        match self {
            Self::SaveAtUpToDate if !was_serving => step.save(),
            Self::CurrentAtUpToDate => step.save(),
            _ => {}
        }
    }

    // Extensions

    fn counted_disks(&self, real: ServerSet, all: ServerSet) -> ServerSet {
        match self {
            Self::EmptyDisksVote => all,
            _ => real,
        }
    }

    fn disk_has_all_promises(&self, real: bool) -> bool {
        real || *self == Self::EmptyDisksVote
    }

    fn readmission_point(&self, real: Zxid) -> Zxid {
        Zxid(real.0 + u64::from(*self == Self::ReadmittedEarly))
    }

    fn voter_config<'a>(&self, real: VoterConfig<'a>) -> VoterConfig<'a> {
        match self {
            Self::ElectedByOld => VoterConfig::single(real.now),
            _ => real,
        }
    }

    fn commit_voters<'a>(
        &self,
        real: VoterConfig<'a>,
        configured: &'a Membership,
    ) -> VoterConfig<'a> {
        match (self, real.next) {
            (Self::ReconfiguredByOld, Some(_)) => VoterConfig::single(real.now),
            (Self::ReconfiguredByNew, Some((_, next))) => VoterConfig::single(next),
            (Self::AcknowledgedByOld, None) => VoterConfig::single(configured),
            _ => real,
        }
    }
}

/// Returns the history as a disk holds it if only the zxid of its snapshot was written.
fn with_empty_snapshot<P: Payload>(history: &History<P>) -> History<P> {
    let snapshot = Snapshot {
        zxid: history.snapshot().zxid,
        state: P::Snapshot::default(),
    };
    History::from_parts(history.start(), history.entries().clone(), snapshot)
        .expect("only the content of the snapshot has changed")
}
