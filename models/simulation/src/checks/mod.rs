//! The checks of the [promises](crate::promises), as a run applies them.
//!
//! They read the world through a [`View`], and change only their own state. [`Checks::is_exempt`]
//! decides every case in which a check does not apply.
//!
//! Spec: `spec/promises.md`.

mod catch_up;
mod durability;
mod exemptions;
mod leadership;
mod limits;
mod service;
mod sessions;
mod view;

pub use exemptions::Exemption;
pub use limits::LIMITS;
pub use view::View;

use crate::promises::progress::{PROBE_AFTER, Progress, StallLimits, connected_sets};
use crate::promises::{Promise, Violation};
use crate::witness::Witness;
use crate::world::millis;
use catch_up::Lag;
use exemptions::Party;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use leadership::Leadership;
use std::time::Duration;

/// The check that applies whenever a healthy quorum exists.
pub const QUORUM_CHECK: (Promise, &str) = (Promise::Availability, "a quorum commits");

/// The round trips of an election, discovery, synchronization, a new session and its first write.
const ROUND_TRIPS: u32 = 12;

#[derive(Default)]
pub struct Checks {
    /// The violations and the witnesses that the world has not collected yet.
    pub violations: Vec<Violation>,
    pub witnesses: Vec<Witness>,
    /// For each check, the number of samples at which it has applied.
    pub checked: VecMap<(Promise, &'static str), u64>,
    /// For each exemption, the number of samples at which it has applied to a member or a client.
    pub exempted: VecMap<Exemption, u64>,
    /// Whether a healthy quorum has committed nothing for so long that the probes must write.
    pub is_stalled: bool,
    pub sessions: sessions::Sessions,
    service: service::Service,
    limits: limits::Limits,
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
    /// The machines that had accepted a later epoch than the last healthy leader.
    ahead: Vec<usize>,
    /// The longest recent round trip between two voters, and the last time at which it applied.
    round_trip: (Duration, Duration),
    pub lags: VecMap<usize, Lag>,
    pub leadership: Leadership,
    /// The members that must serve, because they have been in a healthy quorum with the leader for
    /// long enough.
    pub settled: ServerSet,
    has_rivals: bool,
    has_disk_behind: bool,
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

impl Checks {
    fn check(&mut self, result: Result<(), Violation>) {
        self.violations.extend(result.err());
    }

    fn fail(&mut self, violation: Violation) {
        self.violations.push(violation);
    }

    fn count(&mut self, witness: Witness) {
        self.witnesses.push(witness);
    }

    /// Records that a check applies at this sample. Call it at most once for each sample.
    pub fn on_checked(&mut self, promise: Promise, check: &'static str) {
        *self.checked.entry((promise, check)).or_default() += 1;
    }

    /// Applies the periodic checks.
    pub fn on_sample(&mut self, view: &View) {
        self.check_limits(view);
        self.check_progress(view);
        self.check_leases(view);
        let serving = self.serving_quorum(view);
        self.check_expiry(view, &serving);
        self.check_events(view, &serving);
        self.check_service(view, &serving);
        self.count_exemptions(view);
    }

    /// Records a change of the paths between the servers, which they notice only after a while.
    pub fn on_path_change(&mut self, view: &View) {
        self.on_planned_change(view);
        self.service.paths_changed_at = Some(view.now);
    }

    pub fn on_failure(&mut self, view: &View, index: usize) {
        let voters = view.members().membership().voters.clone();
        let mut machines = view.machines.iter().filter(|it| voters.contains(it.id));
        let was_ready = machines.all(|it| it.serves());
        if was_ready {
            self.count(Witness::FailureWhileReady);
        }
        let id = view.setup.ids[index];
        self.progress.on_failure(id, view.now, was_ready);
        self.progress_after_transfers
            .on_failure(id, view.now, was_ready);
        self.changed_at = view.now;
        if !self.has_healthy_leader(view) {
            self.unsettled_at = view.now;
        }
        // The next sample determines which quorums the failure has left.
        self.settled = ServerSet::EMPTY;
    }

    /// Records a change after which servers may stop serving briefly.
    pub fn on_planned_change(&mut self, view: &View) {
        self.changed_at = view.now;
        self.expect_election(view);
    }

    /// Allows servers to stop serving briefly. The election still counts for `stable_leader`.
    pub fn expect_election(&mut self, view: &View) {
        self.leadership.has_paused = false;
        self.unsettled_at = view.now;
        self.settled = ServerSet::EMPTY;
        self.service.interrupt();
    }

    pub fn check_sessions(&mut self, view: &View) {
        let mut clients = view.users.iter().map(|user| &user.client);
        self.check(
            clients.try_for_each(|client| client.check_session(view.instant(), view.oracle)),
        );
    }

    /// Returns the longest recent round trip between two sites or voters.
    pub fn round_trip(&self) -> Duration {
        self.round_trip.0
    }

    fn update_round_trip(&mut self, view: &View) {
        let mut longest = view.setup.sites.max_round_trip();
        if view.network.is_degraded(view.now) {
            let memberships = &self.conditions.memberships;
            let votes = |index: &usize| {
                memberships
                    .iter()
                    .any(|it| it.voters.contains(view.setup.ids[*index]))
            };
            for voter in view.indices().filter(votes) {
                let latencies = view
                    .indices()
                    .filter(votes)
                    .map(|it| view.network.latency(view.now, voter, it));
                longest = longest.max(2 * latencies.max().unwrap_or_default());
            }
            if view.now < view.network.degraded_until {
                longest += millis(2 * view.network.jitter_ms.min(50));
            }
        }
        // An election that began on slow links may still be in progress.
        let (recent, at) = self.round_trip;
        if longest >= recent || view.now > at + self.limits(view).undisturbed {
            self.round_trip = (longest, view.now);
        }
    }

    /// Returns the time within which a healthy server must join a leader, apart from transfers.
    pub fn time_to_join(&self, view: &View, index: usize) -> Duration {
        // An empty server first waits for the voters that do not respond.
        let search = view.setup.sync_limit() * (!view.machines[index].has_data).into();
        self.limits(view).undisturbed + search
    }

    pub fn limits(&self, view: &View) -> StallLimits {
        let undisturbed = millis(2500) + view.setup.link_timeout + ROUND_TRIPS * self.round_trip();
        let init_limit = view.setup.settings.tick * view.setup.settings.init_limit;
        StallLimits {
            undisturbed,
            disturbed: 3 * undisturbed + init_limit,
        }
    }

    pub fn check_progress(&mut self, view: &View) {
        self.on_checked(Promise::Consistency, "all commits and responses");
        self.on_checked(Promise::Sessions, "no connected session expires");
        self.on_checked(Promise::OneEnsemble, "all leaders");
        self.on_checked(Promise::Durability, "all flushes and crashes");
        let processes = view.machines.iter().filter_map(|it| it.process.as_ref());
        let last_start = processes.map(|it| it.started_at).max().unwrap_or_default();
        for index in view.indices() {
            if view.network.lossy[index].is_changing(view.now, last_start) {
                self.on_failure(view, index);
            }
        }
        self.update_quorums(view);
        self.update_round_trip(view);
        self.check_leadership(view);
        self.check_catch_up(view);
        let is_excused = |index| {
            (Exemption::OF_LEADERS.iter()).any(|it| self.is_exempt(view, *it, Party::server(index)))
        };
        if view.indices().any(is_excused) {
            self.progress.on_disturbance(view.now, false);
            self.progress_after_transfers
                .on_disturbance(view.now, false);
            self.unsettled_at = view.now;
        }
        let stall = self.check_commits(view);
        self.is_stalled = stall.max(self.check_commits_after_transfers(view)) >= PROBE_AFTER;
        self.check_members(view);
        let leaders = view.machines.iter().filter(|it| it.leader() == Some(it.id));
        let has_rivals = leaders.count() > 1;
        if !std::mem::replace(&mut self.has_rivals, has_rivals) && has_rivals {
            self.count(Witness::Rivals);
        }
    }

    /// Checks that a healthy, connected quorum commits writes. Returns the length of its stall.
    fn check_commits(&mut self, view: &View) -> Duration {
        let limits = self.limits(view);
        let quorums = self.quorums.clone();
        if !quorums.is_empty() {
            self.on_checked(QUORUM_CHECK.0, QUORUM_CHECK.1);
        }
        self.progress.update(view.now, &quorums);
        let committed = view.oracle.last_acknowledged;
        let stall = self.progress.check(view.now, committed, limits);
        let stall = stall.map_err(|it| self.fail(it));
        stall.unwrap_or_default()
    }

    /// Applies the same check to the quorums that must first transfer a large snapshot: to the
    /// leader, and then to its learners.
    fn check_commits_after_transfers(&mut self, view: &View) -> Duration {
        let transfers = 2 * view.setup.sites.max_transfer_time();
        if transfers.is_zero() {
            return Duration::ZERO;
        }
        let limits = StallLimits {
            undisturbed: self.limits(view).disturbed + transfers,
            disturbed: Duration::MAX,
        };
        let progress = &mut self.progress_after_transfers;
        progress.update(view.now, &self.lagging_quorums);
        let stall = progress.check(view.now, view.oracle.last_acknowledged, limits);
        stall.map_err(|it| self.fail(it)).unwrap_or_default()
    }

    fn has_healthy_leader(&self, view: &View) -> bool {
        let mut quorums = self.progress.quorums();
        view.leader()
            .is_some_and(|leader| quorums.any(|it| it.0.contains(view.setup.ids[leader])))
    }

    fn update_quorums(&mut self, view: &View) {
        let healthy = view.indices().filter(|it| self.is_healthy(view, *it));
        let lagging = view
            .indices()
            .filter(|it| self.is_exempt(view, Exemption::LargeSnapshot, Party::server(*it)));
        let pairs = view
            .indices()
            .flat_map(|one| (0..one).map(move |other| (one, other)));
        let cut = pairs.filter(|(one, other)| view.network.is_partitioned(view.now, *one, *other));
        let ids = &view.setup.ids;
        let conditions = Conditions {
            healthy: healthy.map(|it| ids[it]).collect(),
            lagging: lagging.map(|it| ids[it]).collect(),
            cut: cut.map(|(one, other)| (ids[one], ids[other])).collect(),
            with_data: view.servers_with_data(),
            memberships: view.deciding_memberships(),
            awaited: view.awaited_memberships(),
        };
        if conditions != self.conditions {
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
            self.lagging_quorums = sets.clone();
            sets.retain(|set| set.intersection(lagging).is_empty());
            self.quorums = sets;
            self.changed_at = view.now;
            if *memberships != self.conditions.memberships {
                self.on_planned_change(view);
                for id in &view.setup.ids {
                    self.sessions.silences.forget(*id);
                }
            }
            self.conditions = conditions;
        }
    }

    /// Records whether the ensemble has a reason for an election now.
    fn update_unsettled(&mut self, view: &View) {
        let Some(leader) = view.leader().filter(|_| self.has_healthy_leader(view)) else {
            self.unsettled_at = view.now;
            return;
        };
        // A server that has promised a later epoch can join only after an election.
        let epoch = |index: usize| {
            let machine = &view.machines[index];
            let storage = machine.zab().map_or(&machine.disk, |it| it.storage());
            storage.accepted_epoch
        };
        let is_ahead =
            |index: &usize| view.machines[leader].zab().is_some() && epoch(*index) > epoch(leader);
        let ahead = Vec::from_iter(view.indices().filter(is_ahead));
        // That election can choose its epoch between two samples.
        let earlier = std::mem::replace(&mut self.ahead, ahead.clone());
        for index in earlier.into_iter().chain(ahead) {
            if view.machines[index].is_awake(view.now)
                && !view.network.is_partitioned(view.now, leader, index)
            {
                let at = if self.is_healthy(view, index) {
                    self.changed_at
                } else {
                    view.now
                };
                self.unsettled_at = self.unsettled_at.max(at);
            }
        }
    }

    /// Returns the servers that have been in a healthy quorum with the leader for `time`, during
    /// which there was no reason for an election.
    fn with_leader_for(&self, view: &View, time: Duration) -> ServerSet {
        let leader = view.leader().map(|it| view.setup.ids[it]);
        let mut servers = ServerSet::EMPTY;
        for (quorum, since) in self.progress.quorums() {
            let age = view.now - self.unsettled_at.max(*since);
            if age >= time && leader.is_some_and(|it| quorum.contains(it)) {
                servers = servers.union(quorum);
            }
        }
        servers
    }

    /// Checks that the members in a healthy quorum with the leader serve, whatever the others do.
    fn check_members(&mut self, view: &View) {
        self.update_unsettled(view);
        let limit = self.limits(view).undisturbed;
        let quorum = self.with_leader_for(view, limit);
        let is_due = |index: &usize| {
            let machine = &view.machines[*index];
            quorum.contains(machine.id)
                && view.members().servers().contains_key(&machine.id)
                && !self.is_exempt(view, Exemption::EmptyDisk, Party::server(*index))
        };
        let settled =
            ServerSet::from_iter(view.indices().filter(is_due).map(|it| view.setup.ids[it]));
        if settled.is_empty() {
            self.settled = settled;
            return;
        }
        self.on_checked(Promise::Availability, "its members serve");
        let is_new = std::mem::replace(&mut self.settled, settled.clone()) != settled;
        if is_new
            && !view
                .members()
                .membership()
                .voters
                .difference(&quorum)
                .is_empty()
        {
            self.count(Witness::DegradedQuorum);
        }
        if let Some(idle) = view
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
}
