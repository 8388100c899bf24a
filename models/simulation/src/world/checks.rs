//! Applies the checks of the module `promises`, and decides when a run has ended.

use super::{World, millis};
use crate::overload::CLEANUPS;
use crate::promises::progress::{PROBE_AFTER, Progress, StallLimits, connected_sets};
use crate::promises::{Promise, Violation, known};
use keepright_engine::explore::display::svg::Mark;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use std::time::Duration;

const WRITES: &str = "acknowledged writes";
const EXPIRIES: &str = "expired sessions";
const EVENTS: &str = "delivered watch events";
const DEGRADED: &str = "quorums that served while a voter was faulty";
const READY: &str = "failures while all voters served";
const RIVALS: &str = "periods with two leading servers";

/// For each of [`Promise::ALL`], the situations that test it.
pub const WITNESSES: [&str; 8] = [
    WRITES, EXPIRIES, DEGRADED, READY, RIVALS, CLEANUPS, EXPIRIES, EVENTS,
];

#[derive(Default)]
pub struct Checks {
    pub has_ended: bool,
    progress: Progress,
    conditions: Conditions,
    pub quorums: Vec<ServerSet>,
    /// The last time at which a fault began or ended, or the operator changed the ensemble.
    changed_at: Duration,
    /// The members that must serve, because they have been part of a healthy quorum for long
    /// enough, and no faulty server can reach that quorum.
    pub settled: ServerSet,
    has_rivals: bool,
}

/// The facts that determine the healthy, connected quorums.
#[derive(Default, PartialEq)]
struct Conditions {
    healthy: Vec<ServerId>,
    cut: Vec<(ServerId, ServerId)>,
    with_data: ServerSet,
    memberships: Vec<Membership>,
}

impl World<'_> {
    pub(super) fn check(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.fail(violation);
        }
    }

    /// Ends the run, unless the violation is a known failure, or belongs to a check that the user
    /// has not selected.
    pub(super) fn fail(&mut self, violation: Violation) {
        if self.checks.has_ended || !self.subject.checks(violation.id) {
            return;
        }
        let known = known::find(&violation).map(|it| it.id.as_str());
        match known.filter(|id| self.subject.known != Some(*id)) {
            Some(id) if self.outcome.known.contains(&id) => {}
            Some(id) => {
                self.outcome.known.push(id);
                self.note(None, Mark::Step, |_| {
                    format!("known failure {id}: {violation}")
                });
            }
            None => {
                self.note(None, Mark::Step, |_| {
                    format!("the check {} fails", violation.id)
                });
                self.outcome.violation = Some(violation);
                self.checks.has_ended = true;
            }
        }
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
            self.count(READY);
        }
        self.checks
            .progress
            .on_failure(self.setup.ids[index], self.now, was_ready);
        self.on_planned_change();
    }

    /// Records a change after which servers may stop serving briefly.
    pub(super) fn on_planned_change(&mut self) {
        self.checks.changed_at = self.now;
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
        if self.checks.settled.contains(id) && !is_ended {
            self.check(self.users[number].client.check_loss_on_healthy_server(id));
        }
    }

    fn limits(&self) -> StallLimits {
        let mut undisturbed = millis(2500) + self.setup.link_timeout;
        let init_limit = self.setup.settings.tick * self.setup.settings.init_limit;
        if self.setup.is_mixed() {
            // ZooKeeper detects a failure only after syncLimit, and each failed attempt takes
            // initLimit.
            undisturbed += self.setup.sync_limit() + 2 * init_limit + millis(8000);
        }
        StallLimits {
            undisturbed,
            disturbed: 3 * undisturbed + init_limit,
        }
    }

    pub(super) fn check_progress(&mut self) {
        self.on_checked(Promise::Consistency, "all commits and responses");
        self.on_checked(Promise::Sessions, "no connected session expires");
        self.on_checked(Promise::OneEnsemble, "all leaders");
        self.update_quorums();
        if let Some(faulty) = self.disk_behind_partition() {
            self.checks.progress.on_failure(faulty, self.now, false);
        }
        let limits = self.limits();
        let mut quorums = self.checks.quorums.clone();
        quorums.retain(|it| !self.setup.is_mixed() || self.must_commit(it));
        if !quorums.is_empty() {
            self.on_checked(Promise::Availability, "a quorum commits");
        }
        let progress = &mut self.checks.progress;
        progress.update(self.now, &quorums);
        let stall = progress.check(self.now, self.oracle.last_acknowledged, limits);
        let is_ending = self.now > self.faults_end;
        let is_stalled = stall.as_ref().is_ok_and(|stall| *stall >= PROBE_AFTER);
        self.check(stall.map(drop));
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
            self.count(RIVALS);
        }
        if is_ending {
            self.check_recovery();
        }
    }

    /// Returns a server with a faulty disk that a serving leader needs, because that leader is cut
    /// off from a part of every healthy quorum. The leader cannot distinguish this from an ensemble
    /// that has no better quorum, so it waits for that disk, and the longer limit applies.
    fn disk_behind_partition(&self) -> Option<ServerId> {
        self.indices().find_map(|index| {
            let leader = &self.machines[index];
            let status = leader.awake(self.now)?.status;
            if !status.serves || status.leader != Some(leader.id) || self.now < leader.hung_until {
                return None;
            }
            let mut reached = self
                .indices()
                .filter(|other| !self.network.is_cut(self.now, index, *other))
                .map(|other| &self.machines[other])
                .filter(|it| it.awake(self.now).is_some());
            let ids: ServerSet = reached.clone().map(|it| it.id).collect();
            let faulty = reached.find(|it| self.now < it.hung_until.max(it.slow_until))?;
            let mut quorums = self.checks.quorums.iter();
            quorums
                .all(|it| !it.difference(&ids).is_empty())
                .then_some(faulty.id)
        })
    }

    fn update_quorums(&mut self) {
        let is_degraded = self.network.is_degraded(self.now);
        let healthy = self
            .indices()
            .filter(|it| !is_degraded && self.can_complete_history(*it))
            .map(|it| &self.machines[it])
            .filter(|it| it.is_responsive(self.now));
        let pairs = self
            .indices()
            .flat_map(|one| (0..one).map(move |other| (one, other)));
        let cut = pairs.filter(|(one, other)| self.network.is_cut(self.now, *one, *other));
        let ids = &self.setup.ids;
        let conditions = Conditions {
            healthy: healthy.map(|it| it.id).collect(),
            cut: cut.map(|(one, other)| (ids[one], ids[other])).collect(),
            with_data: self.servers_with_data(),
            memberships: self.deciding_memberships(),
        };
        if conditions != self.checks.conditions {
            let Conditions {
                healthy,
                cut,
                with_data,
                memberships,
            } = &conditions;
            let mut sets = connected_sets(healthy, |from, to| cut.contains(&(from, to)));
            sets.retain(|set| {
                memberships
                    .iter()
                    .all(|it| it.is_quorum(&set.intersection(with_data)))
            });
            self.checks.quorums = sets;
            self.checks.conditions = conditions;
            self.on_planned_change();
        }
    }

    /// Checks that each member of a quorum serves, if no faulty server can reach that quorum.
    fn check_members(&mut self) {
        let limit = self.limits().undisturbed + self.setup.sync_limit();
        let Some(quorum) = self.checks.quorums.first().cloned() else {
            return;
        };
        if self.now < self.checks.changed_at + limit {
            return;
        }
        let inside = self
            .indices()
            .filter(|it| quorum.contains(self.setup.ids[*it]));
        let interferes = |other: usize| {
            !quorum.contains(self.setup.ids[other])
                && self.machines[other].is_awake(self.now)
                && inside
                    .clone()
                    .any(|it| !self.network.is_cut(self.now, it, other))
        };
        if self.indices().any(interferes) || self.setup.is_mixed() && !self.must_commit(&quorum) {
            return;
        }
        self.on_checked(Promise::Availability, "its members serve");
        let members: ServerSet = self.members().servers().keys().copied().collect();
        let settled = quorum
            .intersection(&members)
            .difference(&self.excluded_servers());
        let is_new = std::mem::replace(&mut self.checks.settled, settled.clone()) != settled;
        if is_new
            && !self
                .members()
                .membership()
                .voters
                .difference(&quorum)
                .is_empty()
        {
            self.count(DEGRADED);
        }
        if let Some(idle) = self
            .machines
            .iter()
            .find(|it| settled.contains(it.id) && !it.serves())
        {
            self.fail(Promise::Availability.violation(format!(
                "server {} does not serve, although the servers {quorum:?} have been a healthy, \
                 connected quorum for {limit:?}",
                idle.id
            )));
        }
    }

    /// Checks that no running server keeps a client away from a healthy quorum.
    fn check_waiting_clients(&mut self) {
        let limit = self.setup.sync_limit() + self.setup.settings.tick + self.limits().undisturbed;
        if self.checks.progress.stable_for(self.now) < Some(limit) {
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
        let idle = ServerSet::from_iter(idle.map(|it| it.id)).difference(&self.excluded_servers());
        let has_recovered = idle.is_empty()
            && self.oracle.last_acknowledged > self.faults_end
            && self.oracle.is_membership_active();
        if !has_recovered {
            let limit = self.limits().disturbed + self.setup.sync_limit();
            if self.now < self.faults_end + limit {
                return;
            }
            self.fail(Promise::Availability.violation(format!(
                "the ensemble has not recovered {limit:?} after the last fault; members that do \
                 not serve: {idle:?}"
            )));
        } else if !self.clean_up() {
            return;
        }
        let mut clients = self.users.iter().map(|user| &user.client);
        self.check(clients.try_for_each(|client| client.check_history(&self.oracle)));
        let events = &mut self.outcome.events;
        events.insert(WRITES.to_owned(), self.oracle.acknowledged);
        events.insert(EVENTS.to_owned(), self.oracle.events);
        events.insert(EXPIRIES.to_owned(), self.oracle.expiries() as u64);
        self.checks.has_ended = true;
    }
}
