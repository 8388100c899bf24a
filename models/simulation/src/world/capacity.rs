//! Gives the machines small memories and disks, and checks the promise `capacity`.
//!
//! A runaway client fills the ensemble while the faults of the plan occur, and another
//! application must still get its lock. The run then restarts all servers, a client with a new
//! session deletes the data, and the ensemble must accept data again.

use super::{World, millis};
use crate::overload::Phase;
use crate::promises::Promise;
use crate::promises::client::{LOCKS, Workload, persistent_create};
use crate::subject::CapacityMutant;
use crate::witness::Witness;
use keepright_data::jute::Request;
use keepright_engine::explore::display::svg::Mark;
use keepright_server::runtime::Event;
use keepright_service::Input;
use keepright_service::capacity::{REFUSED, Resources};
use keepright_types::quorum::ServerSet;
use keepright_types::storage::DiskSpace;
use std::time::Duration;

/// The znode whose creation ends a run.
const LAST_PATH: &str = "/last";
/// The time that each phase may take after the ensemble has recovered from the faults.
const PHASE_LIMIT: Duration = Duration::from_secs(120);

impl World<'_> {
    /// Passes the resources of a machine to its server if they have changed.
    pub(super) fn report_resources(&mut self, index: usize) {
        let (Some(overload), Some(process)) =
            (&self.overload, self.machines[index].awake(self.now))
        else {
            return;
        };
        let hardware = overload.hardware[index];
        let has_space_again = overload.phase == Phase::Creating
            && self.subject.bug.capacity != Some(CapacityMutant::LowSpaceNeverClears);
        let is_low = hardware.low_at <= self.now && !has_space_again;
        let resources = Resources {
            memory_bytes: Some(hardware.memory_bytes),
            data_bytes: None,
            pressure: hardware.pressure(self.now),
            disk: Some(DiskSpace {
                is_log_space_low: is_low,
                needs_snapshot: is_low && index.is_multiple_of(2),
                ..hardware.disk
            }),
        };
        if process.state().service().resources() == resources {
            return;
        }
        if !self.setup.runs_servers {
            return self.step(index, Input::Resources(resources));
        }
        let events = resources.disk.map(Event::DiskSpace).into_iter().chain([
            Event::MemoryLimit(hardware.memory_bytes),
            Event::MemoryPressure(resources.pressure),
        ]);
        self.iterate(index, |server| {
            events.for_each(|it| server.event_loop.on_event(it))
        });
    }

    /// Checks that the servers which have not run out of memory or disk space are a quorum.
    pub(super) fn check_capacity(&mut self) {
        let Some(mut overload) = self.overload.take() else {
            return;
        };
        self.checks.on_checked(Promise::Capacity, "the data fits");
        let membership = self.view().members().membership();
        if !overload.memberships.contains(membership) {
            overload.memberships.push(membership.clone());
        }
        if self.now.subsec_millis() == 0 {
            let machines = self.machines.iter().zip(&overload.hardware);
            let fitting = machines.filter(|(machine, hardware)| {
                machine
                    .process
                    .as_ref()
                    .is_none_or(|it| hardware.holds(it.state()))
            });
            let fitting: ServerSet = fitting.map(|(machine, _)| machine.id).collect();
            if !overload.memberships.iter().any(|it| it.is_quorum(&fitting)) {
                let exhausted = membership.voters.difference(&fitting);
                self.fail(Promise::Capacity.violation(format!(
                    "the servers {exhausted:?} have more data than their memory or disk can hold"
                )));
            }
        }
        self.overload = Some(overload);
        self.check_locks();
        self.indices()
            .for_each(|index| self.report_resources(index));
    }

    /// Checks that the data of other clients does not keep an application from taking a lock.
    fn check_locks(&mut self) {
        let attempts = self.users.iter_mut();
        let attempts = Vec::from_iter(attempts.flat_map(|it| it.client.lock_attempts.drain(..)));
        for (zxid, error) in attempts {
            // The parent of a lock is persistent, so a runaway client can keep it from being created.
            let has_parent = self.oracle.tree(zxid).is_some_and(|it| it.contains(LOCKS));
            if error == Some(REFUSED) && has_parent {
                let problem = format!("the leader has refused a lock at {zxid}");
                self.fail(Promise::Capacity.violation(problem));
            } else if error.is_none() && self.oracle.last_rejection + millis(1000) > self.now {
                self.count(Witness::LockWhileFull);
            }
        }
    }

    /// Continues a run whose ensemble has recovered from all faults. Returns whether it may end.
    pub(super) fn clean_up(&mut self) -> bool {
        let (Some(overload), Some(tree)) =
            (&mut self.overload, self.oracle.tree(self.oracle.last()))
        else {
            return true;
        };
        let phase = overload.phase;
        if self.now > overload.phase_began.max(self.faults_end) + PHASE_LIMIT {
            let problem = match phase {
                Phase::Filling => "the leader has not stopped a runaway client",
                Phase::Deleting => "a new client has not been able to delete the data",
                Phase::Creating => "the leader has rejected new data after the cleanup",
            };
            self.fail(Promise::Capacity.violation(format!("{problem} for {PHASE_LIMIT:?}")));
            return true;
        }
        let [others @ .., cleaner] = &mut self.users[..] else {
            unreachable!("the cleaner is the last client");
        };
        let cleaner = &mut cleaner.client;
        match phase {
            Phase::Filling if self.oracle.last_rejection > self.faults_end => {
                (overload.phase, overload.phase_began) = (Phase::Deleting, self.now);
                for user in others.iter_mut().filter(|it| it.probes.is_none()) {
                    user.client.workload = Workload::Pings;
                }
                cleaner.is_absent = false;
                self.restart_full_ensemble();
            }
            Phase::Deleting if cleaner.burst.is_empty() => {
                let paths = tree.walk().skip(1).map(|(path, _)| path);
                let paths = paths.filter(|path| !path.starts_with("/zookeeper"));
                cleaner.burst = paths
                    .map(|path| Request::Delete { path, version: -1 })
                    .collect();
                cleaner.burst.reverse();
                if cleaner.burst.is_empty() {
                    (overload.phase, overload.phase_began) = (Phase::Creating, self.now);
                }
            }
            Phase::Creating if tree.contains(LAST_PATH) => {
                self.count(Witness::Cleanup);
                return true;
            }
            Phase::Creating => cleaner.burst = vec![persistent_create(LAST_PATH.to_owned(), 4000)],
            Phase::Filling | Phase::Deleting => {}
        }
        false
    }

    fn restart_full_ensemble(&mut self) {
        let downtime = millis(100);
        self.indices().for_each(|index| self.crash(index, downtime));
        self.faults_end = self.now + downtime;
        self.note(None, Mark::Fault, |_| {
            "the ensemble is full, and all servers are killed".to_owned()
        });
    }
}
