//! Applies the checks of the module `promises`, and decides when a run has ended.

use super::catch_up::Lag;
use super::leadership::Leadership;
use super::{World, millis};
use crate::promises::progress::{PROBE_AFTER, Progress, StallLimits, connected_sets};
use crate::promises::{Promise, Violation};
use crate::witness::Witness;
use keepright_engine::explore::display::svg::Mark;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use std::time::Duration;

/// The round trips of an election, discovery, synchronization, a new session and its first write.
const ROUND_TRIPS: u32 = 12;

/// The least time that a lost packet costs ZooKeeper, which is the shortest timeout of Linux's TCP.
const TCP_RETRANSMISSION: Duration = Duration::from_millis(200);

/// The time for which a path that silently drops large packets can delay a request and its response.
/// Nothing shows that limit before the first large message, which can come long after the fault.
const BLACK_HOLE_DELAY: Duration = Duration::from_millis(1200);

/// The time for which the actor's timers can leave a message unrepaired, in a run without a transport.
const MESSAGE_RETRANSMISSION: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Checks {
    pub has_ended: bool,
    pub progress: Progress,
    /// The same check for the quorums that include servers which need a large snapshot.
    progress_after_transfers: Progress,
    lagging_quorums: Vec<ServerSet>,
    conditions: Conditions,
    pub quorums: Vec<ServerSet>,
    /// The last time at which a fault began or ended, or the operator changed the ensemble.
    pub changed_at: Duration,
    /// The last time at which the ensemble had a reason to elect another leader.
    unsettled_at: Duration,
    /// The longest recent round trip between two voters, and the last time at which it applied.
    round_trip: (Duration, Duration),
    pub lags: VecMap<usize, Lag>,
    pub leadership: Leadership,
    /// The members that must serve, because they have been in a healthy quorum with the leader for
    /// long enough.
    pub settled: ServerSet,
    has_rivals: bool,
}

/// The facts that determine the healthy, connected quorums.
#[derive(Default, PartialEq)]
struct Conditions {
    healthy: Vec<ServerId>,
    cut: Vec<(ServerId, ServerId)>,
    with_data: ServerSet,
    lagging: ServerSet,
    memberships: Vec<Membership>,
    /// The lists that the voters which are a quorum by themselves have in their edited files.
    awaited: Vec<Membership>,
}

impl World<'_> {
    pub(super) fn check(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.fail(violation);
        }
    }

    /// Ends the run, unless the violation belongs to a check that the user has not selected.
    pub(super) fn fail(&mut self, violation: Violation) {
        if self.checks.has_ended || !self.subject.checks(violation.id) {
            return;
        }
        self.note(None, Mark::Step, |_| {
            format!("the check {} fails", violation.id)
        });
        self.outcome.violation = Some(violation);
        self.checks.has_ended = true;
    }

    /// Records that a check applies at this sample. Call it at most once for each sample.
    pub(super) fn on_checked(&mut self, promise: Promise, check: &'static str) {
        *self.outcome.checked.entry((promise, check)).or_default() += 1;
    }

    pub(super) fn on_failure(&mut self, index: usize) {
        let voters = self.members().membership().voters.clone();
        let mut machines = self.machines.iter().filter(|it| voters.contains(it.id));
        let was_ready = machines.all(|it| it.serves());
        if was_ready {
            self.count(Witness::FailureWhileReady);
        }
        let id = self.setup.ids[index];
        let checks = &mut self.checks;
        checks.progress.on_failure(id, self.now, was_ready);
        checks
            .progress_after_transfers
            .on_failure(id, self.now, was_ready);
        checks.changed_at = self.now;
        if !self.has_healthy_leader() {
            self.checks.unsettled_at = self.now;
        }
        // The next sample determines which quorums the failure has left.
        self.checks.settled = ServerSet::EMPTY;
    }

    /// Records a change after which servers may stop serving briefly.
    pub(super) fn on_planned_change(&mut self) {
        self.checks.changed_at = self.now;
        self.expect_election();
    }

    /// Allows servers to stop serving briefly. The election still counts for `stable_leader`.
    pub(super) fn expect_election(&mut self) {
        self.checks.leadership.has_paused = false;
        self.checks.unsettled_at = self.now;
        self.checks.settled = ServerSet::EMPTY;
    }

    pub(super) fn check_sessions(&mut self) {
        let mut clients = self.users.iter().map(|user| &user.client);
        self.check(
            clients.try_for_each(|client| client.check_session(self.instant(), &self.oracle)),
        );
    }

    pub(super) fn check_lost_connection(&mut self, number: usize, machine: usize) {
        let id = self.setup.ids[machine];
        let session = self.users[number].client.session();
        let is_ended = self.tenants.iter().any(|it| it.ended.contains(&session));
        let client = &self.users[number].client;
        // Retransmissions may then take more than a third of the timeout.
        let is_lossy = self.network.is_degraded(self.now) && self.network.loss_percent > 0;
        let has_black_hole = self.udp.payload_limits.iter().any(|it| self.now < it.1);
        let degraded_until = self.network.degraded_until;
        let is_degraded =
            !degraded_until.is_zero() && self.now < degraded_until + MESSAGE_RETRANSMISSION;
        let delay = if !self.setup.runs_servers && (is_degraded || self.setup.sites.reorders()) {
            Some(MESSAGE_RETRANSMISSION)
        } else if has_black_hole {
            Some(BLACK_HOLE_DELAY)
        } else {
            is_lossy.then_some(TCP_RETRANSMISSION)
        };
        let is_too_short = delay.is_some_and(|it| client.timeout < 6 * self.round_trip() + 3 * it);
        // A sync that a counter rollover has interrupted waits for the next heartbeat.
        let leader = self.leader().and_then(|it| self.machines[it].zab());
        let rolls_over = leader.is_some_and(|it| it.storage.accepted_epoch > self.oracle.epoch());
        let has_rolled_over =
            (self.checks.leadership.rollover).is_some_and(|at| self.now < at + client.timeout);
        let is_interrupted =
            client.timeout <= 2 * self.setup.settings.tick && (rolls_over || has_rolled_over);
        if self.checks.settled.contains(id) && !is_ended && !is_too_short && !is_interrupted {
            self.check(client.check_loss_on_healthy_server(
                self.instant(),
                id,
                self.prompt_limit() + self.setup.sync_limit(),
            ));
        }
    }

    /// Returns the longest recent round trip between two sites or voters.
    pub(super) fn round_trip(&self) -> Duration {
        self.checks.round_trip.0
    }

    fn update_round_trip(&mut self) {
        let mut longest = self.setup.sites.max_round_trip();
        if self.network.is_degraded(self.now) {
            let memberships = &self.checks.conditions.memberships;
            let votes = |index: &usize| {
                memberships
                    .iter()
                    .any(|it| it.voters.contains(self.setup.ids[*index]))
            };
            for voter in self.indices().filter(votes) {
                let latencies = self
                    .indices()
                    .filter(votes)
                    .map(|it| self.network.latency(self.now, voter, it));
                longest = longest.max(2 * latencies.max().unwrap_or_default());
            }
            if self.now < self.network.degraded_until {
                longest += millis(2 * self.network.jitter_ms.min(50));
            }
        }
        // An election that began on slow links may still be in progress.
        let (recent, at) = self.checks.round_trip;
        if longest >= recent || self.now > at + self.limits().undisturbed {
            self.checks.round_trip = (longest, self.now);
        }
    }

    /// Returns the time within which a healthy server must join a leader, apart from transfers.
    pub(super) fn time_to_join(&self, index: usize) -> Duration {
        // An empty server first waits for the voters that do not respond.
        let search = self.setup.sync_limit() * (!self.machines[index].has_data).into();
        self.limits().undisturbed + search
    }

    pub(super) fn limits(&self) -> StallLimits {
        let undisturbed = millis(2500) + self.setup.link_timeout + ROUND_TRIPS * self.round_trip();
        let init_limit = self.setup.settings.tick * self.setup.settings.init_limit;
        StallLimits {
            undisturbed,
            disturbed: 3 * undisturbed + init_limit,
        }
    }

    pub(super) fn check_progress(&mut self) {
        self.on_checked(Promise::Consistency, "all commits and responses");
        self.on_checked(Promise::Sessions, "no connected session expires");
        self.on_checked(Promise::OneEnsemble, "all leaders");
        self.on_checked(Promise::Durability, "all flushes and crashes");
        for index in self.indices() {
            if self.network.lossy[index].is_changing(self.now) {
                self.on_failure(index);
            }
        }
        self.update_quorums();
        self.update_round_trip();
        self.check_leadership();
        self.check_catch_up();
        if let Some(faulty) = self.disk_behind_partition() {
            self.checks.progress.on_failure(faulty, self.now, false);
            self.checks
                .progress_after_transfers
                .on_failure(faulty, self.now, false);
        }
        let is_ending = self.now > self.faults_end;
        let is_stalled = self
            .check_commits()
            .max(self.check_commits_after_transfers())
            >= PROBE_AFTER;
        for number in 0..self.users.len() {
            let user = &mut self.users[number];
            if user.probes.is_some()
                && std::mem::replace(&mut user.client.is_absent, !is_stalled) == is_stalled
            {
                self.disconnect(number);
            }
        }
        self.check_members();
        self.check_waiting_clients();
        let leaders = self.machines.iter().filter(|it| it.leader() == Some(it.id));
        let has_rivals = leaders.count() > 1;
        if !std::mem::replace(&mut self.checks.has_rivals, has_rivals) && has_rivals {
            self.count(Witness::Rivals);
        }
        if is_ending {
            self.check_recovery();
        }
    }

    /// Checks that a healthy, connected quorum commits writes. Returns the length of its stall.
    fn check_commits(&mut self) -> Duration {
        let limits = self.limits();
        let quorums = self.checks.quorums.clone();
        if !quorums.is_empty() {
            self.on_checked(Promise::Availability, "a quorum commits");
        }
        let checks = &mut self.checks;
        checks.progress.update(self.now, &quorums);
        // Over congested links, an epoch of a few transactions may suffice only for opening sessions.
        let committed = (self.oracle.last_acknowledged).max(checks.leadership.congested_rollover);
        let stall = checks.progress.check(self.now, committed, limits);
        let stall = stall.map_err(|it| self.fail(it));
        stall.unwrap_or_default()
    }

    /// Applies the same check to the quorums that must first transfer a large snapshot: to the
    /// leader, and then to its learners.
    fn check_commits_after_transfers(&mut self) -> Duration {
        let transfers = 2 * self.setup.sites.max_transfer_time();
        if transfers.is_zero() {
            return Duration::ZERO;
        }
        let limits = StallLimits {
            undisturbed: self.limits().disturbed + transfers,
            disturbed: Duration::MAX,
        };
        let progress = &mut self.checks.progress_after_transfers;
        progress.update(self.now, &self.checks.lagging_quorums);
        let stall = progress.check(self.now, self.oracle.last_acknowledged, limits);
        stall.map_err(|it| self.fail(it)).unwrap_or_default()
    }

    /// Returns whether no fault affects a server or the quality of its links.
    pub(super) fn is_healthy(&self, index: usize) -> bool {
        self.machines[index].is_responsive(self.now)
            && !self.network.is_unusable(self.now)
            && self.network.narrow_until[index] <= self.now
            && !self.network.lossy[index].has_effect(self.now)
            && self.can_complete_history(index)
    }

    fn has_healthy_leader(&self) -> bool {
        let mut quorums = self.checks.progress.quorums();
        self.leader()
            .is_some_and(|leader| quorums.any(|it| it.0.contains(self.setup.ids[leader])))
    }

    /// Returns a server with a faulty disk that a serving leader needs, because that leader is cut
    /// off from a part of every healthy quorum. The leader cannot distinguish this from an ensemble
    /// that has no better quorum, so it waits for that disk, and the longer limit applies. The same
    /// holds for a new leader and a server that needs a snapshot.
    fn disk_behind_partition(&self) -> Option<ServerId> {
        self.indices().find_map(|index| {
            let leader = &self.machines[index];
            let status = leader.awake(self.now)?.status;
            if status.leader != Some(leader.id) || self.now < leader.hung_until {
                return None;
            }
            let mut reached = self.indices().filter(|other| {
                !self.network.is_cut(self.now, index, *other)
                    && self.machines[*other].awake(self.now).is_some()
            });
            let ids: ServerSet = reached.clone().map(|it| self.setup.ids[it]).collect();
            let faulty = reached.find(|other| {
                let machine = &self.machines[*other];
                if status.serves {
                    self.now < machine.hung_until.max(machine.slow_until)
                } else {
                    *other != index && self.needs_snapshot(*other)
                }
            })?;
            let mut quorums = self.checks.quorums.iter();
            quorums
                .all(|it| !it.difference(&ids).is_empty())
                .then_some(self.setup.ids[faulty])
        })
    }

    fn update_quorums(&mut self) {
        let healthy = self.indices().filter(|it| self.is_healthy(*it));
        let lagging = self.indices().filter(|it| self.needs_snapshot(*it));
        let pairs = self
            .indices()
            .flat_map(|one| (0..one).map(move |other| (one, other)));
        let cut = pairs.filter(|(one, other)| self.network.is_cut(self.now, *one, *other));
        let ids = &self.setup.ids;
        let conditions = Conditions {
            healthy: healthy.map(|it| ids[it]).collect(),
            lagging: lagging.map(|it| ids[it]).collect(),
            cut: cut.map(|(one, other)| (ids[one], ids[other])).collect(),
            with_data: self.servers_with_data(),
            memberships: self.deciding_memberships(),
            awaited: self.awaited_memberships(),
        };
        if conditions != self.checks.conditions {
            let Conditions {
                healthy,
                cut,
                with_data,
                lagging,
                memberships,
                awaited,
            } = &conditions;
            let mut sets = connected_sets(healthy, |from, to| cut.contains(&(from, to)));
            sets.retain(|set| {
                memberships
                    .iter()
                    .all(|it| it.is_quorum(&set.intersection(with_data)))
            });
            sets.retain(|set| awaited.iter().all(|it| it.is_quorum(set)));
            self.checks.lagging_quorums = sets.clone();
            sets.retain(|set| set.intersection(lagging).is_empty());
            self.checks.quorums = sets;
            self.checks.changed_at = self.now;
            if *memberships != self.checks.conditions.memberships {
                self.on_planned_change();
                for id in &self.setup.ids {
                    self.sessions.silences.forget(*id);
                }
            }
            self.checks.conditions = conditions;
        }
    }

    /// Records whether the ensemble has a reason for an election now.
    fn update_unsettled(&mut self) {
        let Some(leader) = self.leader().filter(|_| self.has_healthy_leader()) else {
            self.checks.unsettled_at = self.now;
            return;
        };
        // A server that has promised a later epoch can join only after an election.
        let epoch = |index: usize| {
            self.machines[index]
                .zab()
                .map(|it| it.storage().accepted_epoch)
        };
        for index in self
            .indices()
            .filter(|it| epoch(leader).is_some() && epoch(*it) > epoch(leader))
        {
            if self.machines[index].is_awake(self.now)
                && !self.network.is_cut(self.now, leader, index)
            {
                let at = if self.is_healthy(index) {
                    self.checks.changed_at
                } else {
                    self.now
                };
                self.checks.unsettled_at = self.checks.unsettled_at.max(at);
            }
        }
    }

    /// Returns the servers that have been in a healthy quorum with the leader for `time`, during
    /// which there was no reason for an election.
    fn with_leader_for(&self, time: Duration) -> ServerSet {
        let leader = self.leader().map(|it| self.setup.ids[it]);
        let mut servers = ServerSet::EMPTY;
        for (quorum, since) in self.checks.progress.quorums() {
            let age = self.now - self.checks.unsettled_at.max(*since);
            if age >= time && leader.is_some_and(|it| quorum.contains(it)) {
                servers = servers.union(quorum);
            }
        }
        servers
    }

    /// Checks that the members in a healthy quorum with the leader serve, whatever the others do.
    fn check_members(&mut self) {
        self.update_unsettled();
        let limit = self.limits().undisturbed;
        let quorum = self.with_leader_for(limit);
        let is_due = |index: &usize| {
            let machine = &self.machines[*index];
            quorum.contains(machine.id)
                && self.members().servers().contains_key(&machine.id)
                && (machine.has_data
                    || self.now >= self.checks.changed_at + self.time_to_join(*index))
        };
        let settled =
            ServerSet::from_iter(self.indices().filter(is_due).map(|it| self.setup.ids[it]));
        if settled.is_empty() {
            self.checks.settled = settled;
            return;
        }
        self.on_checked(Promise::Availability, "its members serve");
        self.on_checked(Promise::Sessions, "no client is dropped");
        let is_new = std::mem::replace(&mut self.checks.settled, settled.clone()) != settled;
        if is_new
            && !self
                .members()
                .membership()
                .voters
                .difference(&quorum)
                .is_empty()
        {
            self.count(Witness::DegradedQuorum);
        }
        if let Some(idle) = self
            .machines
            .iter()
            .find(|it| settled.contains(it.id) && !it.serves())
        {
            let violation = Promise::Availability.violation(format!(
                "server {} does not serve, although the servers {quorum:?} have been a healthy, \
                 connected quorum for {limit:?}",
                idle.id
            ));
            self.fail(violation);
        }
    }

    /// Checks that no running server keeps a client away from a healthy quorum.
    fn check_waiting_clients(&mut self) {
        let limit = self.setup.sync_limit() + self.setup.settings.tick + self.limits().undisturbed;
        if self.checks.progress.stable_for(self.now) < Some(limit)
            && self.with_leader_for(limit).is_empty()
        {
            return;
        }
        self.on_checked(Promise::Availability, "no client is kept waiting");
        let result = self.connections.values().try_for_each(|connection| {
            let machine = &self.machines[connection.machine];
            if self.now < machine.paused_until + limit {
                return Ok(());
            }
            self.users[connection.user]
                .client
                .check_wait(self.instant(), limit, machine.id)
        });
        self.check(result);
    }

    /// Ends the run once all members serve and a write has succeeded after the last fault.
    fn check_recovery(&mut self) {
        let members = self.members().servers();
        let idle = self
            .machines
            .iter()
            .filter(|it| members.contains_key(&it.id) && !it.serves());
        let idle = ServerSet::from_iter(idle.map(|it| it.id));
        let limit = self.limits().disturbed
            + self.setup.sync_limit()
            + 3 * self.setup.sites.max_transfer_time();
        let is_due = self.now >= self.faults_end + limit;
        let has_recovered = idle.is_empty()
            && self.oracle.last_acknowledged > self.faults_end
            && self.oracle.is_membership_active();
        if !has_recovered {
            if !is_due {
                return;
            }
            let violation = Promise::Availability.violation(format!(
                "the ensemble has not recovered {limit:?} after the last fault; members that do \
                 not serve: {idle:?}"
            ));
            self.fail(violation);
        } else if !self.clean_up() {
            return;
        }
        let mut clients = self.users.iter().map(|user| &user.client);
        self.check(clients.try_for_each(|client| client.check_history(&self.oracle)));
        self.outcome.witnesses.extend([
            (Witness::Write, self.oracle.acknowledged),
            (Witness::Event, self.oracle.events),
            (Witness::Expiry, self.oracle.expiries() as u64),
        ]);
        self.checks.has_ended = true;
    }
}
