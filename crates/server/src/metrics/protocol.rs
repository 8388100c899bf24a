//! Protocol metrics: elections, synchronization, and the latency of each transaction's stages.
//!
//! The tracker only observes the actor. As in ZooKeeper, latencies are measured from the timestamp
//! that the leader gave the transaction. On other servers they therefore include clock skew.
//!
//! Spec: `spec/server/monitoring.md`.

use super::{Aggregate, Distribution, Sizes};
use keepright_data::znode::{Txn, TxnBody};
use keepright_service::leader::NO_CXID;
use keepright_service::replica::State;
use keepright_service::{PeerMsg, Replica, TreePayload};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Difference, ElectionReason, Entry, History, Message, Role, StepOutcome};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The protocol metrics since the server started. Durations are in milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtocolMetrics {
    /// The number of times that the server entered the LOOKING state.
    pub looking_count: u64,
    /// The time from entering LOOKING until a leader was found.
    pub elections: Distribution,
    /// The length of each period in which the server did not serve.
    pub unavailable: Distribution,
    /// The periods of `unavailable` after which this server was the leader.
    pub leader_unavailable: Distribution,
    /// The time from finding a leader until serving as a follower.
    pub follower_syncs: Distribution,
    /// The time from finding a leader until serving as an observer.
    pub observer_syncs: Distribution,
    /// The time at which the server started to serve in its current role.
    pub serving_since: Option<Instant>,
    /// The number of times that the server stepped down as the leader because a voter had accepted
    /// a later epoch.
    pub disloyal_voters: u64,
    /// One sample for each DIFF synchronization: the number of DIFFs in progress at its start.
    pub diffs: Distribution,
    /// One sample for each SNAP synchronization: the number of SNAPs in progress at its start.
    pub snaps: Distribution,
    /// The transactions that the server proposed as the leader.
    pub proposed: u64,
    /// The transactions that the server committed as the leader.
    pub committed: u64,
    /// The sizes of the server's proposals.
    pub proposals: Sizes,
    /// The sessions that the server expired as the leader.
    pub expired_sessions: u64,
    /// The proposals that the server received as a follower.
    pub proposals_received: u64,
    /// The commits that the server received as a learner.
    pub commits_received: u64,
    /// The time from a transaction's creation until this follower received it.
    pub proposal_latency: Distribution,
    /// The time from a transaction's creation until it was durable on this server.
    pub durable: Distribution,
    /// The time from a transaction's creation until this leader committed it.
    pub quorum: Distribution,
    /// The time from a transaction's creation until this learner received its commit.
    pub commit_latency: Distribution,
    /// The time from a transaction's creation until this server applied it.
    pub applied: Distribution,
    /// The number of transactions that each flush has made durable.
    pub batches: Distribution,
    /// The time from a proposal of this leader until each learner acknowledged it. One proposal for
    /// each learner is measured at a time.
    pub acks: VecMap<ServerId, Aggregate>,
}

/// The server's role at the end of an event loop iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Looking,
    /// The server has found a leader, but does not serve yet.
    Joining,
    Leading,
    Following,
    Observing,
}

impl Phase {
    fn serves(self) -> bool {
        matches!(self, Self::Leading | Self::Following | Self::Observing)
    }
}

/// The last zxid that has reached each stage on this server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Positions {
    /// The last transaction in the history.
    pub last: Zxid,
    /// The last durable transaction.
    pub durable: Zxid,
    /// The last committed transaction.
    pub committed: Zxid,
    applied: Zxid,
}

/// The progress of a serving server during one event loop iteration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advance {
    /// Whether the server is the leader.
    pub leads: bool,
    /// The positions before the iteration.
    pub from: Positions,
    /// The positions after the iteration.
    pub to: Positions,
}

impl Positions {
    /// Returns the positions of a server, raised to at least `begin`. Earlier transactions are not
    /// measured, because the tracker did not see them arrive.
    fn of(state: &State, begin: Zxid) -> Self {
        let zab = state.zab();
        Self {
            last: zab.storage().history.last_zxid().max(begin),
            durable: zab.durable().last_zxid.max(begin),
            committed: zab.committed().max(begin),
            applied: state.service().applied().max(begin),
        }
    }

    /// Returns the last zxid that has passed every stage.
    fn completed(self) -> Zxid {
        self.durable.min(self.committed).min(self.applied)
    }
}

/// The method by which a learner is synchronized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SyncMode {
    Diff,
    Trunc,
    Snap,
}

/// Transactions with consecutive zxids and the same timestamp.
#[derive(Debug)]
struct Run {
    first: Zxid,
    last: Zxid,
    time: i64,
}

/// Appends a transaction to the last run, or starts a new run.
fn track(runs: &mut VecDeque<Run>, zxid: Zxid, time: i64) {
    match runs.back_mut() {
        Some(run) if run.time == time && run.last.0 == zxid.0 - 1 => run.last = zxid,
        _ => runs.push_back(Run {
            first: zxid,
            last: zxid,
            time,
        }),
    }
}

/// Derives the protocol metrics from the actor's state after each event loop iteration.
#[derive(Debug)]
pub struct ProtocolTracker {
    metrics: ProtocolMetrics,
    phase: Phase,
    /// Whether an election has started in this iteration.
    has_left_role: bool,
    /// The start of the current role.
    since: Instant,
    /// The time at which the server last stopped serving.
    unavailable_since: Instant,
    positions: Option<Positions>,
    /// The last zxid of the history when the server started to serve.
    begin: Zxid,
    /// The transactions that have not passed every stage, with their timestamps. Looking them up in
    /// the history at each stage would dominate the tracker's cost.
    in_flight: VecDeque<Run>,
    /// The learners that are synchronizing.
    learners: VecMap<ServerId, (Epoch, SyncMode)>,
    /// For each learner, the proposal whose acknowledgement is being timed.
    timed: VecMap<ServerId, (Zxid, Instant)>,
}

impl ProtocolTracker {
    /// Creates the tracker of a starting server, which is LOOKING.
    pub fn new(now: Instant) -> Self {
        Self {
            metrics: ProtocolMetrics {
                looking_count: 1,
                ..ProtocolMetrics::default()
            },
            phase: Phase::Looking,
            has_left_role: false,
            since: now,
            unavailable_since: now,
            positions: None,
            begin: Zxid::ZERO,
            in_flight: VecDeque::new(),
            learners: VecMap::new(),
            timed: VecMap::new(),
        }
    }

    /// Returns the metrics so far.
    pub fn metrics(&self) -> &ProtocolMetrics {
        &self.metrics
    }

    /// Updates the metrics at the end of an iteration. `time` is the wall-clock time since the Unix
    /// epoch. Returns the iteration's progress, or `None` if the server is not serving.
    pub fn on_iteration(
        &mut self,
        now: Instant,
        time: Duration,
        replica: &Replica,
        state: &State,
    ) -> Option<Advance> {
        self.update_phase(now, replica, state);
        if !self.learners.is_empty() {
            let learners = state.zab().learners();
            let leads = state.zab().is_leading();
            self.learners
                .retain(|peer, _| leads && !learners.contains(*peer));
        }
        self.time_acks(now, state);
        let history = &state.zab().storage().history;
        if self.positions.is_none() {
            self.begin = history.last_zxid();
        }
        let positions = self
            .phase
            .serves()
            .then(|| Positions::of(state, self.begin));
        let former = std::mem::replace(&mut self.positions, positions);
        match (former, positions) {
            (Some(former), Some(positions)) if former != positions => {
                let millis = i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
                self.record_progress(millis, history, former, positions);
            }
            (None, Some(positions)) => {
                let entries = between(history, positions.completed(), positions.last);
                entries.for_each(|entry| track(&mut self.in_flight, entry.zxid, entry.txn.time));
            }
            (_, None) => self.in_flight.clear(),
            (Some(_), Some(_)) => {}
        }
        positions.map(|to| Advance {
            leads: self.phase == Phase::Leading,
            from: former.unwrap_or(to),
            to,
        })
    }

    fn time_acks(&mut self, now: Instant, state: &State) {
        let Some(broadcast) = state.zab().broadcast() else {
            return self.timed.clear();
        };
        let last = state.zab().storage().history.last_zxid();
        for (peer, acked) in &broadcast.acked {
            match self.timed.get(peer) {
                Some(&(zxid, since)) if zxid <= *acked => {
                    let acks = self.metrics.acks.entry(*peer).or_default();
                    acks.add(now.duration_since(since).as_millis() as u64);
                    self.timed.remove(peer);
                }
                None if self.positions.is_some_and(|it| it.last < last) => {
                    self.timed.insert(*peer, (last, now));
                }
                Some(_) | None => {}
            }
        }
    }

    fn update_phase(&mut self, now: Instant, replica: &Replica, state: &State) {
        let phase = match state.zab().role() {
            Role::Looking => Phase::Looking,
            _ if !state.serving() => Phase::Joining,
            Role::Leading(_) => Phase::Leading,
            Role::Following(_) if self.phase.serves() => self.phase,
            Role::Following(_) => {
                let observers = replica.zab().voter_config(state.zab()).observers();
                if observers.contains(replica.config().sid) {
                    Phase::Observing
                } else {
                    Phase::Following
                }
            }
        };
        // A server can leave one role and take the next within an iteration.
        if std::mem::take(&mut self.has_left_role) {
            self.enter(now, Phase::Looking);
        }
        self.enter(now, phase);
    }

    fn enter(&mut self, now: Instant, phase: Phase) {
        let former = std::mem::replace(&mut self.phase, phase);
        if former == phase {
            return;
        }
        let millis = |since: Instant| now.duration_since(since).as_millis() as u64;
        let lasted = millis(self.since);
        let metrics = &mut self.metrics;
        if former == Phase::Looking {
            metrics.elections.add(lasted);
        }
        if phase == Phase::Looking {
            metrics.looking_count += 1;
        }
        if former.serves() {
            self.unavailable_since = now;
        }
        if phase.serves() {
            // The time before a leader was found belongs to the election.
            let synced = if former == Phase::Joining { lasted } else { 0 };
            let missed = millis(self.unavailable_since);
            metrics.unavailable.add(missed);
            match phase {
                Phase::Leading => metrics.leader_unavailable.add(missed),
                Phase::Observing => metrics.observer_syncs.add(synced),
                _ => metrics.follower_syncs.add(synced),
            }
        }
        metrics.serving_since = phase.serves().then_some(now);
        self.since = now;
    }

    /// Records the transactions that reached a new stage between `from` and `to`.
    fn record_progress(
        &mut self,
        now: i64,
        history: &History<TreePayload>,
        from: Positions,
        to: Positions,
    ) {
        let phase = self.phase;
        let metrics = &mut self.metrics;
        for Entry { zxid, txn } in between(history, from.last, to.last) {
            track(&mut self.in_flight, *zxid, txn.time);
            if phase == Phase::Leading {
                metrics.proposed += 1;
                metrics.proposals.add(txn.body.weight() as u64);
                let is_end = matches!(txn.body, TxnBody::CloseSession { .. });
                metrics.expired_sessions += u64::from(is_end && txn.cxid == NO_CXID);
            }
        }
        // Records the age of each transaction in a range of zxids, and returns their number.
        let record = |ages: &mut Distribution, after: Zxid, through: Zxid| -> u64 {
            let runs = self
                .in_flight
                .range(self.in_flight.partition_point(|run| run.last <= after)..);
            let mut total = 0;
            for run in runs.take_while(|run| after < through && run.first <= through) {
                let count = run.last.min(through).0 - after.0.max(run.first.0 - 1);
                total += count;
                // Activations, no-ops and the creation of the ensemble's secret have no timestamp.
                if run.time > 0 {
                    ages.add_many(
                        u64::try_from(now.saturating_sub(run.time)).unwrap_or(0),
                        count,
                    );
                }
            }
            total
        };
        // An observer receives only committed transactions.
        if phase == Phase::Following {
            metrics.proposals_received += record(&mut metrics.proposal_latency, from.last, to.last);
        }
        if phase != Phase::Observing {
            let count = record(&mut metrics.durable, from.durable, to.durable);
            if count > 0 {
                metrics.batches.add(count);
            }
        }
        let (count, ages) = match phase {
            Phase::Leading => (&mut metrics.committed, &mut metrics.quorum),
            _ => (&mut metrics.commits_received, &mut metrics.commit_latency),
        };
        *count += record(ages, from.committed, to.committed);
        record(&mut metrics.applied, from.applied, to.applied);
        let arrived = |run: &Run| run.last <= to.completed();
        while self.in_flight.front().is_some_and(arrived) {
            self.in_flight.pop_front();
        }
    }

    /// Inspects an outgoing message to count the synchronizations that this leader starts.
    pub fn on_send(&mut self, to: ServerId, message: &PeerMsg) {
        let (epoch, mode) = match message {
            PeerMsg::Zab(Message::Sync(keepright_zab::SyncStep { epoch, step, .. })) => {
                match step {
                    Difference::Diff { .. } => (*epoch, SyncMode::Diff),
                    Difference::Trunc { .. } => (*epoch, SyncMode::Trunc),
                    Difference::Snap { .. } => (*epoch, SyncMode::Snap),
                }
            }
            // Without an earlier `Sync`, the learner is up to date. This counts as an empty DIFF.
            PeerMsg::Zab(Message::NewLeader(keepright_zab::NewLeader { epoch, .. })) => {
                (*epoch, SyncMode::Diff)
            }
            _ => return,
        };
        let known = self.learners.get(&to);
        if known.is_some_and(|(known, _)| *known == epoch) {
            return; // The message continues or repeats a synchronization that was counted.
        }
        self.learners.insert(to, (epoch, mode));
        let alike = self.learners.values().filter(|(_, other)| *other == mode);
        let alike = alike.count() as u64;
        match mode {
            SyncMode::Diff => self.metrics.diffs.add(alike),
            SyncMode::Snap => self.metrics.snaps.add(alike),
            SyncMode::Trunc => {}
        }
    }

    /// Inspects the outcome of a protocol step to count the elections.
    pub fn on_step_outcome(&mut self, outcome: StepOutcome) {
        self.has_left_role |= matches!(outcome, StepOutcome::StartedElection(_));
        if let StepOutcome::StartedElection(ElectionReason::HigherEpoch(_)) = outcome {
            self.metrics.disloyal_voters += 1;
        }
    }
}

/// Returns the transactions with `after < zxid <= through`.
pub fn between(
    history: &History<TreePayload>,
    after: Zxid,
    through: Zxid,
) -> impl Iterator<Item = &Entry<Arc<Txn>>> {
    let entries = (after < through).then(|| history.after(after));
    let entries = entries.into_iter().flatten();
    entries.take_while(move |entry| entry.zxid <= through)
}
