//! Leader transfer: a leader passes its role to a better server.
//!
//! The [election](crate::election) chooses by history, and one rule improves that choice
//! afterwards. If a [reason](TransferReason) lasts, the leader names a *successor* in its status.
//! The successor confirms this in its own status, which raises its rank. The leader then steps
//! down, and an ordinary election follows.
//!
//! A leader that works compares servers by [one strict order](Facts::advantage_over), so constant
//! measurements cannot move the leadership in a circle. Each such move doubles its next wait, so
//! changing measurements move it less and less often.
//!
//! The measurements may be late or wrong. They affect only who leads, so safety does not depend on
//! them.
//!
//! Spec: `spec/extensions/leader-transfer.md`. Departs from ZooKeeper: D88, D140 in
//! `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::history::Payload;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::State;
use crate::status::{
    DiskHealth, Facts, Fitness, LeaderTransfer, Placement, RoundTrip, RoundTrips, Status,
    TransferReason,
};
use crate::step::Step;
use TransferReason::{
    Behind, Distance, Loss, Members, Priority, Requested, SlowDisk, StalledDisk, Stopping,
};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::cmp::Reverse;
use std::time::Duration;

/// A round trip is much longer than another if it exceeds twice that one by this margin. The zones
/// of one region differ by less.
const DISTANCE_MARGIN: Duration = Duration::from_millis(10);
/// The loss from which a leader hands over to a server with reliable links. The gap between the two
/// limits keeps a leader whose links are about as bad as all others.
const LOSSY_PERCENT: u8 = 25;
/// The number of moves after which the wait stops growing.
const MAX_DOUBLINGS: u8 = 8;
/// The additional wait for a slow disk, in units of the disk timeout. It is twice the time for
/// which one slow save marks an idle disk as slow.
const SLOW_DISK_TIMEOUTS: u32 = 40;
/// The wait for a stalled disk without which the followers commit, in units of the disk timeout.
/// The wait is long, because the server cannot save another epoch, and thus cannot follow.
const TOLERATED_DISK_TIMEOUTS: u32 = 60;
/// The time within which the successor of a working leader must save what is committed.
const MAX_LAG: Duration = Duration::from_secs(1);

impl Facts {
    /// Returns the reason why this server would be a better leader than `other`. Packet loss takes
    /// precedence over the disk, the disk over the priority, and that over the distance to a quorum.
    pub fn advantage_over(&self, other: &Self) -> Option<TransferReason> {
        let loss = self.placement.loss_percent;
        if loss <= RoundTrip::RELIABLE_PERCENT && other.placement.loss_percent >= LOSSY_PERCENT {
            return Some(Loss);
        }
        if loss
            > other
                .placement
                .loss_percent
                .max(RoundTrip::RELIABLE_PERCENT)
        {
            return None;
        }
        let is_healthy = self.disk_health == DiskHealth::Healthy;
        if is_healthy != (other.disk_health == DiskHealth::Healthy) {
            return is_healthy.then_some(SlowDisk);
        }
        if self.placement.priority != other.placement.priority {
            return (self.placement.priority > other.placement.priority).then_some(Priority);
        }
        let doubled = self.placement.round_trip?.saturating_mul(2);
        (doubled.saturating_add(DISTANCE_MARGIN) < other.placement.round_trip?).then_some(Distance)
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the priority of a server and the quality of its links to a quorum.
    pub(crate) fn placement(&self, state: &State<P>) -> Placement {
        let all = &state.election.round_trips;
        let is_measured = all.values().all(|it| it.time.is_some());
        let time = self.best_quorum(state, |it| it.time).flatten();
        let loss = self.best_quorum(state, |it| it.loss_percent);
        Placement {
            priority: self.config.priority,
            round_trip: time.filter(|_| is_measured),
            loss_percent: loss.unwrap_or_default(),
            reached: all.keys().copied().collect(),
        }
    }

    /// Returns the lowest `cost` that the links to some quorum do not exceed.
    fn best_quorum<T: Ord>(&self, state: &State<P>, cost: fn(&RoundTrip) -> T) -> Option<T> {
        let all = &state.election.round_trips;
        let has_quorum = |limit: &T| {
            let good = all.iter().filter(|(_, it)| cost(it) <= *limit);
            let good: ServerSet = good.map(|(id, _)| *id).collect();
            self.voter_config(state).is_quorum(&good)
        };
        all.values().map(cost).filter(has_quorum).min()
    }
}

/// The stages of a leader transfer.
impl<P: Payload> Step<'_, '_, P> {
    /// Returns the reason to step down if the successor has confirmed the offer. A leader that is
    /// itself still named as a successor waits, because it could win again.
    pub(crate) fn confirmed_leader_transfer(&self) -> Option<ElectionReason> {
        let (peer, reason) = self.state.successor()?;
        let is_due = self.state.is_leading()
            && self.state.status_of(peer)?.is_successor
            && !self.state.is_successor(self.me)
            && self.would_win(peer);
        is_due.then_some(ElectionReason::LeaderTransfer(peer, reason))
    }

    /// Ends a stage whose reason has ended, and looks for a better server.
    pub(crate) fn review_leader_transfer(&mut self) {
        let is_valid = match self.state.election.leader_transfer {
            LeaderTransfer::None => !self.state.is_leading(),
            stage @ (LeaderTransfer::Tolerated(peer) | LeaderTransfer::Considered(peer, _)) => {
                // A counter rollover ends the wait, because it needs the leader's disk.
                self.state.broadcast().is_some()
                    && self.reason_for(peer).map(|it| self.first_stage(peer, it)) == Some(stage)
            }
            LeaderTransfer::CatchingUp(peer, reason, _) => self.reason_for(peer) == Some(reason),
            // The operator's choice suspends its penalty when it receives the offer.
            LeaderTransfer::Offered(peer, Requested) => {
                self.is_able(peer) || self.may_become_able(peer)
            }
            LeaderTransfer::Offered(peer, _) => self.would_win(peer),
        };
        if is_valid {
            return;
        }
        let best = self.best_successor(|peer| self.reason_for(peer).is_some());
        self.set_leader_transfer(match best.and_then(|it| Some((it, self.reason_for(it)?))) {
            None => LeaderTransfer::None,
            // Nothing is committed during discovery, so waiting would only prolong the outage.
            Some((peer, reason)) if reason == Stopping || self.state.broadcast().is_none() => {
                LeaderTransfer::Offered(peer, reason)
            }
            Some((peer, reason)) => self.first_stage(peer, reason),
        });
    }

    /// Returns the stage in which a leader waits for a reason to end.
    fn first_stage(&self, peer: ServerId, reason: TransferReason) -> LeaderTransfer {
        if reason == StalledDisk && self.commits_without_own_disk() {
            LeaderTransfer::Tolerated(peer)
        } else {
            LeaderTransfer::Considered(peer, reason)
        }
    }

    /// Returns whether followers with working disks are a quorum without this established leader,
    /// and the leader's unsaved transactions are within the limit of flow control. A leader that is
    /// still recovering needs its own disk, because it accepts no write before that save.
    fn commits_without_own_disk(&self) -> bool {
        let state = &**self.state;
        let followers = state
            .learners()
            .intersection(&state.counted_servers(self.me));
        let followers = followers.difference(&state.stalled_servers(self.me));
        let mut unsaved = state.storage.history.after(state.durable.last_zxid);
        let mut fits = |limit| {
            unsaved.try_fold(limit, |left: usize, it| {
                left.checked_sub(P::weight(&it.txn))
            })
        };
        let flow = self.zab.config.flow_control;
        state.broadcast().is_some_and(|it| it.established)
            && state.is_ready()
            && self.is_quorum(&followers)
            && flow.is_none_or(|it| fits(it.unsaved_bytes).is_some())
    }

    /// Ends the current stage, which has lasted for [`Self::leader_transfer_wait`].
    pub(crate) fn on_leader_transfer_timeout(&mut self) -> StepOutcome {
        let moves = self.state.election.moves;
        let next = match self.state.election.leader_transfer {
            LeaderTransfer::None if moves == 0 => return StepOutcome::Ignored(Ignored::Obsolete),
            LeaderTransfer::None => {
                self.state.to_mut().election.moves = 0;
                LeaderTransfer::None
            }
            LeaderTransfer::Tolerated(peer) | LeaderTransfer::Considered(peer, StalledDisk) => {
                LeaderTransfer::Offered(peer, StalledDisk)
            }
            LeaderTransfer::Considered(peer, reason) => {
                LeaderTransfer::CatchingUp(peer, reason, self.state.committed)
            }
            LeaderTransfer::CatchingUp(peer, reason, zxid)
                if !self.state.servers_behind(self.me, zxid).contains(peer) =>
            {
                self.state.to_mut().election.moves = MAX_DOUBLINGS.min(moves + 1);
                LeaderTransfer::Offered(peer, reason)
            }
            LeaderTransfer::CatchingUp(..) | LeaderTransfer::Offered(..) => LeaderTransfer::None,
        };
        self.set_leader_transfer(next);
        StepOutcome::Handled
    }

    /// Returns the duration of the current stage.
    pub(crate) fn leader_transfer_wait(&self) -> Duration {
        let config = &self.zab.config;
        let wait = config.leader_transfer_wait.unwrap_or_default();
        let backoff = 1 << self.state.election.moves;
        match self.state.election.leader_transfer {
            // The server forgets its moves after four times the longest wait without a reason.
            LeaderTransfer::None => wait * (4 << MAX_DOUBLINGS),
            LeaderTransfer::Tolerated(_) => config.disk_timeout * TOLERATED_DISK_TIMEOUTS,
            LeaderTransfer::Considered(_, StalledDisk) => config.disk_timeout,
            LeaderTransfer::Considered(_, SlowDisk) => {
                wait * backoff + config.disk_timeout * SLOW_DISK_TIMEOUTS
            }
            LeaderTransfer::Considered(..) => wait * backoff,
            LeaderTransfer::CatchingUp(..) => MAX_LAG,
            LeaderTransfer::Offered(..) => config.discovery_timeout,
        }
    }

    /// Leader: names the successor `to`, or the best one, at an operator's request.
    pub(crate) fn on_leader_transfer_request(&mut self, to: Option<ServerId>) -> StepOutcome {
        let successor = to.or_else(|| self.best_successor(|_| true));
        let is_valid = |peer: &ServerId| self.may_become_able(*peer);
        let Some(successor) = successor.filter(is_valid) else {
            return StepOutcome::Ignored(Ignored::Obsolete);
        };
        self.set_leader_transfer(LeaderTransfer::Offered(successor, Requested));
        StepOutcome::Handled
    }

    /// Records that this server is about to exit.
    pub(crate) fn on_stopping(&mut self) -> StepOutcome {
        self.state.to_mut().election.is_stopping = true;
        StepOutcome::Handled
    }

    /// Handles new measurements of the network.
    pub(crate) fn on_round_trips(&mut self, round_trips: RoundTrips) -> StepOutcome {
        self.state.to_mut().election.round_trips = round_trips;
        StepOutcome::Handled
    }

    /// Ends any leader transfer, because an election has ended.
    pub(crate) fn end_leader_transfer(&mut self) {
        self.state.to_mut().election.is_pinned = self.state.is_operators_choice(self.me);
        self.set_leader_transfer(LeaderTransfer::None);
    }

    fn set_leader_transfer(&mut self, next: LeaderTransfer) {
        if self.state.election.leader_transfer == next {
            return;
        }
        self.state.to_mut().election.leader_transfer = next;
        if next == LeaderTransfer::None && self.state.election.moves == 0 {
            self.out.cancel_timer(Timer::LeaderTransfer);
        } else {
            self.set_timer(Timer::LeaderTransfer);
        }
    }
}

/// The choice of a successor.
impl<P: Payload> Step<'_, '_, P> {
    /// Returns the reason why `peer` should replace this leader.
    fn reason_for(&self, peer: ServerId) -> Option<TransferReason> {
        let state = &**self.state;
        state.leading()?;
        let status = state.status_of(peer)?;
        let has_stalls = !state.stalled_servers(self.me).is_empty();
        let reason = if state.election.is_stopping {
            let mut others = self.zab.up_to_date_servers(state, self.me);
            others.remove(self.me);
            (others.contains(peer) && self.is_quorum(&others)).then_some(Stopping)
        } else if has_stalls && self.zab.fitness(self.me, state) == Fitness::Stalled {
            // A peer that is still receiving the history would have to download it as the leader.
            (!state.transferring.contains(peer)).then_some(StalledDisk)
        } else if state.broadcast().is_some() {
            self.improvement(peer, status)
        } else if !self.transfer_peers().is_empty() {
            (status.facts.committed > state.summary().last_zxid).then_some(Behind)
        } else {
            // The other disks that the successor needs may only have been slow in the past.
            let is_faster = state.disk_health == DiskHealth::Slow
                && status.facts.disk_health == DiskHealth::Healthy;
            (is_faster && self.has_all_commits(status)).then_some(SlowDisk)
        };
        reason.filter(|_| self.would_win(peer))
    }

    /// Returns the advantage of `peer` over this working leader, unless a move could do harm.
    fn improvement(&self, peer: ServerId, status: &Status) -> Option<TransferReason> {
        self.zab.config.leader_transfer_wait?;
        let state = &**self.state;
        let own = self.zab.facts(state);
        // Only a server that has a member list in its file can propose it.
        let agreed = self.zab.agreed_request(self.me, state);
        let has_list = |it: &Facts| agreed.is_some_and(|list| it.presents(list));
        let reason = match (has_list(&own), has_list(&status.facts)) {
            (false, true) => Members,
            (true, false) => return None,
            (false, false) | (true, true) => status.facts.advantage_over(&own)?,
        };
        let healthy = state.servers_with_disk(self.me, |it| it == DiskHealth::Healthy);
        let ready = self.zab.up_to_date_servers(state, self.me);
        let ready = ready.intersection(&healthy);
        // The successor must reach every server that works with this leader.
        let stranded = own.placement.reached.intersection(&state.partners());
        let mut stranded = stranded.difference(&status.facts.placement.reached);
        if let Some(list) = agreed.filter(|_| reason == Members) {
            // The new files need not admit the servers that they omit.
            stranded = stranded.intersection(&list.voters.union(&list.observers));
        }
        let is_harmless = status.is_serving
            && self.is_voter(peer)
            && ready.contains(peer)
            && self.is_quorum(&ready)
            && stranded.is_empty()
            // A transfer over a lossy link may never end.
            && (reason == Loss || state.transferring.difference(&state.learners()).is_empty())
            && self.voter_config().next.is_none();
        let is_due = matches!(reason, Loss | SlowDisk | Members) || !state.election.is_pinned;
        (is_harmless && is_due).then_some(reason)
    }

    /// Returns whether a quorum is not ahead of the sender of `status`, which therefore has every
    /// committed transaction.
    fn has_all_commits(&self, status: &Status) -> bool {
        let history = status.facts.history;
        let behind = self.state.peers_with(|_, it| it.facts.history <= history);
        history >= self.state.summary() || self.is_quorum(&behind)
    }

    /// Returns the best of the possible successors that pass `filter`. Servers that have the
    /// commits up to this leader's last status count as equally up to date.
    fn best_successor(&self, filter: impl Fn(ServerId) -> bool) -> Option<ServerId> {
        let state = &**self.state;
        let recent = state.election.sent.as_ref().map(|it| it.facts.committed);
        let peers = state.statuses();
        let peers = Vec::from_iter(peers.filter(|(id, _)| filter(*id) && self.would_win(*id)));
        let best = peers.iter().max_by_key(|(id, status)| {
            let acked = state.broadcast().and_then(|it| it.acked.get(id).copied());
            let others = peers.iter().map(|(_, it)| &it.facts);
            let better = others.filter_map(|it| it.advantage_over(&status.facts));
            let merit = acked.map(|_| Reverse(better.count()));
            (acked.min(recent), merit, acked, self.zab.rank(*id, status))
        });
        best.map(|(id, _)| *id)
    }

    /// Returns whether `peer` would beat this server in an election as its successor.
    fn would_win(&self, peer: ServerId) -> bool {
        // A leader that has started its epoch has shown that its own penalty is outdated.
        let tolerated = match self.state.broadcast() {
            Some(_) => 0,
            None => self.zab.penalty(self.me, self.state),
        };
        let status = self.state.status_of(peer);
        let has_penalty = status.is_some_and(|it| it.penalty > tolerated);
        let is_unfit = || self.zab.fitness(self.me, self.state) < Fitness::Able;
        self.is_able(peer) && (!has_penalty || is_unfit())
    }

    /// Returns whether this leader waits for the operator's choice. The status of a voter that has
    /// just been added or promoted does not show yet that it can lead.
    fn may_become_able(&self, peer: ServerId) -> bool {
        self.state.is_leading() && self.is_voter(peer) && self.state.status_of(peer).is_some()
    }

    fn is_able(&self, peer: ServerId) -> bool {
        let status = self.state.status_of(peer);
        status.is_some_and(|it| it.fitness == Fitness::Able)
            && !self.zab.vetoes(self.me, self.state).contains(peer)
    }
}
