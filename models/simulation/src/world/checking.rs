//! Applies the [`Checks`], and decides when a run has ended.

use super::World;
use crate::checks::{Checks, View};
use crate::machine::Machine;
use crate::promises::{Promise, Violation};
use crate::witness::Witness;
use keepright_engine::explore::display::svg::Mark;
use keepright_types::quorum::ServerSet;

/// Borrows all that a view needs, which excludes the checks themselves.
macro_rules! view {
    ($world:ident) => {
        View {
            origin: $world.origin,
            now: $world.now,
            setup: &$world.setup,
            machines: &$world.machines,
            network: &$world.network,
            payload_limits: &$world.udp.payload_limits,
            users: &$world.users,
            connections: &$world.connections,
            oracle: &$world.oracle,
            replaced: &$world.operator.lost,
            ended_sessions: $world.tenants.as_ref().map_or(&[], |it| &it.ended),
        }
    };
}

impl World<'_> {
    pub(super) fn view(&self) -> View<'_> {
        view!(self)
    }

    /// Lets the checks observe the world, and collects what they find.
    pub(super) fn inspect(&mut self, check: impl FnOnce(&mut Checks, &View)) {
        check(&mut self.checks, &view!(self));
        while let Some(witness) = self.checks.witnesses.pop() {
            self.count(witness);
        }
        for violation in std::mem::take(&mut self.checks.violations) {
            self.fail(violation);
        }
    }

    pub(super) fn on_failure(&mut self, index: usize) {
        self.inspect(|checks, view| checks.on_failure(view, index));
    }

    /// Applies the periodic checks, and lets the probes write during a stall.
    pub(super) fn sample(&mut self) {
        self.inspect(Checks::on_sample);
        let is_stalled = self.checks.is_stalled;
        for number in 0..self.users.len() {
            let user = &mut self.users[number];
            if user.probes.is_some()
                && std::mem::replace(&mut user.client.is_absent, !is_stalled) == is_stalled
            {
                self.disconnect(number);
            }
        }
        if self.now > self.faults_end {
            self.check_recovery();
        }
    }

    pub(super) fn check(&mut self, result: Result<(), Violation>) {
        if let Err(violation) = result {
            self.fail(violation);
        }
    }

    /// Ends the run, unless the violation belongs to a check that the user has not selected.
    pub(super) fn fail(&mut self, violation: Violation) {
        if self.has_ended || !self.subject.checks(violation.id) {
            return;
        }
        self.note(None, Mark::Step, |_| {
            format!("the check {} fails", violation.id)
        });
        self.outcome.violation = Some(violation);
        self.has_ended = true;
    }

    /// Checks the disks that a crash could leave during a flush that adopts an epoch. Few crashes
    /// occur in that millisecond.
    pub(super) fn check_partial_flush(&mut self, index: usize) {
        let Machine { process, disk, .. } = &self.machines[index];
        let saves = process.iter().flat_map(|it| &it.pending);
        let saves = saves.filter(|it| it.current_epoch != disk.current_epoch);
        for save in Vec::from_iter(saves.cloned()) {
            let durable = std::mem::replace(&mut self.machines[index].disk, save);
            self.inspect(Checks::check_durability);
            self.machines[index].disk = durable;
        }
    }

    /// Ends the run once all members serve and a write has succeeded after the last fault.
    fn check_recovery(&mut self) {
        let members = self.view().members().servers();
        let idle = self
            .machines
            .iter()
            .filter(|it| members.contains_key(&it.id) && !it.serves());
        let idle = ServerSet::from_iter(idle.map(|it| it.id));
        let limit = self.checks.limits(&self.view()).disturbed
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
        self.has_ended = true;
    }
}
