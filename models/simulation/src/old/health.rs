//! The progress check: a healthy, connected quorum must commit a write within two seconds.
//!
//! "Healthy" and "connected" follow from the faults that the simulator has injected, and not from
//! what the servers believe. If the clients are idle or stuck on faulty servers, the check submits
//! writes of its own.
//!
//! Spec: `spec/verification/simulation.md`.

use super::machine::Machine;
use super::{Event, FLUSH, World};
use crate::promises::progress::{PROBE_AFTER, Progress, StallLimits, connected_sets};
use bytes::Bytes;
use keepright_service::{ClientInput, Input};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{ServerId, Zxid};
use keepright_wire::jute::ConnectRequest;
use keepright_wire::znode::SessionId;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// The longest time for which a healthy, connected quorum may commit no write.
pub const MAX_STALL: Duration = Duration::from_secs(2);
/// The interval at which the check runs.
pub const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// The simulated time that the progress check has covered while faults were injected.
#[derive(Clone, Copy, Debug, Default)]
pub struct Coverage {
    /// The time during which faults were injected.
    pub total: Duration,
    /// The part of `total` in which a healthy, connected quorum existed.
    pub with_quorum: Duration,
    /// The part of `with_quorum` in which the last failure was at least two seconds old. A stall at
    /// such a time fails the run.
    pub enforced: Duration,
    /// The part of `enforced` in which a voter was unhealthy or a link had failed.
    pub enforced_with_fault: Duration,
    /// The longest time for which such a quorum committed nothing.
    pub longest_stall: Duration,
}

impl std::ops::AddAssign for Coverage {
    fn add_assign(&mut self, other: Self) {
        self.total += other.total;
        self.with_quorum += other.with_quorum;
        self.enforced += other.enforced;
        self.enforced_with_fault += other.enforced_with_fault;
        self.longest_stall = self.longest_stall.max(other.longest_stall);
    }
}

/// The state of the progress check.
#[derive(Default)]
pub struct Health {
    /// Whether the checks of a random run apply. Scenarios and tests have their own limits.
    pub is_monitored: bool,
    /// Whether faults are being injected, so that the time counts toward the coverage.
    pub is_measured: bool,
    progress: Progress,
    /// The time at which each server's datagrams in transit have all arrived.
    last_arrivals: BTreeMap<u8, Instant>,
    /// The open connections of the check's own writes, as server, process id and connection id.
    probes: Vec<(u8, u64, u64)>,
    pub coverage: Coverage,
}

impl Health {
    /// Records that a datagram from the server `sid` will arrive at the time `at`.
    pub fn on_datagram_sent(&mut self, sid: u8, at: Instant) {
        let last = self.last_arrivals.entry(sid).or_insert(at);
        *last = at.max(*last);
    }
}

impl Machine {
    /// Returns why this machine cannot do its work at `now`, or `None` if it can.
    pub(super) fn defect(&self, now: Instant) -> Option<&'static str> {
        self.outage(now)
            .or(self.is_repairing().then_some("has a corrupt history"))
            .or(self.foreign_data.is_some().then_some("has foreign data"))
    }

    /// Like [`Self::defect`], but ignores the content of the disk.
    pub(super) fn outage(&self, now: Instant) -> Option<&'static str> {
        if self.process.is_none() {
            Some("is down")
        } else if now < self.paused_until {
            Some("is paused")
        } else if now < self.disk_hangs_until {
            Some("has a hung disk")
        } else if self.flush > FLUSH || now < self.slow_flush_ends {
            Some("has a slow disk")
        } else {
            None
        }
    }
}

impl World {
    /// Records that a server or its links have failed. Its peers cannot detect that before its last
    /// datagram has arrived.
    pub(super) fn on_failure(&mut self, sid: u8) {
        let last_arrival = self.health.last_arrivals.get(&sid).copied();
        let at = last_arrival.unwrap_or(self.now).max(self.now) - self.began;
        let was_ready = self.machines.values().all(Machine::serves);
        self.health
            .progress
            .on_failure(ServerId(u64::from(sid)), at, was_ready);
    }

    /// Checks that no client is still connected to a session that has expired.
    pub(super) fn check_connected_sessions(&mut self) {
        let mut clients = self.clients.iter();
        if let Err(violation) = clients.try_for_each(|it| it.check_session(self.now, &self.oracle))
        {
            self.fail(violation.what);
        }
    }

    /// Starts the checks of a random run.
    pub(super) fn start_monitoring(&mut self) {
        self.health.is_monitored = true;
        self.schedule(SAMPLE_INTERVAL, Event::Sample);
    }

    /// Stops the checks of a random run.
    pub(super) fn stop_monitoring(&mut self) {
        self.health.is_monitored = false;
        self.close_probes();
    }

    /// Runs the periodic checks.
    pub(super) fn on_sample(&mut self) {
        if !self.health.is_monitored {
            return;
        }
        self.schedule(SAMPLE_INTERVAL, Event::Sample);
        self.machines.values_mut().for_each(Machine::update_data);
        self.check_repairs();
        let memberships = self.deciding_memberships();
        let quorums = self.healthy_quorums(&memberships);
        let quorum = quorums.first().cloned();
        self.health.progress.update(self.now - self.began, &quorums);
        let stable_for = self.health.progress.stable_for(self.now - self.began);
        let is_enforced = stable_for.is_some_and(|time| time >= MAX_STALL);
        if self.health.is_measured {
            let is_whole = |quorum: ServerSet| {
                let mut voters = memberships
                    .iter()
                    .map(|membership| membership.voters.clone());
                voters.all(|voters| voters.difference(&quorum).is_empty())
            };
            let has_fault = !quorum.clone().is_some_and(is_whole);
            let time = |counts: bool| SAMPLE_INTERVAL * u32::from(counts);
            let coverage = &mut self.health.coverage;
            coverage.total += SAMPLE_INTERVAL;
            coverage.with_quorum += time(quorum.is_some());
            coverage.enforced += time(is_enforced);
            coverage.enforced_with_fault += time(is_enforced && has_fault);
        }
        self.check_lease(quorum.is_some(), is_enforced);
        self.excuse_snapshots();
        self.close_probes();
        if let (Some(quorum), Some(stable_for)) = (quorum, stable_for) {
            self.check_progress(quorum, stable_for);
        }
    }

    fn check_progress(&mut self, quorum: ServerSet, stable_for: Duration) {
        let stall = stable_for.min(self.now - self.began - self.oracle.last_write);
        let longest = &mut self.health.coverage.longest_stall;
        *longest = stall.max(*longest);
        let init_limit = Duration::from_millis(10 * self.settings.tick_ms);
        let limits = StallLimits {
            undisturbed: MAX_STALL,
            disturbed: 4 * MAX_STALL + init_limit,
        };
        match self
            .health
            .progress
            .check(self.now - self.began, self.oracle.last_write, limits)
        {
            Err(violation) => self.fail(violation.what + &self.describe_faults()),
            Ok(stall) if stall >= PROBE_AFTER => {
                quorum.iter().for_each(|sid| self.probe(sid.0 as u8))
            }
            Ok(_) => {}
        }
    }

    /// Returns the memberships of which a commit may need a quorum: the committed ones, and those
    /// that a running server has logged since.
    fn deciding_memberships(&self) -> Vec<Membership> {
        let running = self.machines.values().filter(|m| m.foreign_data.is_none());
        let processes = running.filter_map(|machine| machine.process.as_ref());
        let histories = processes.map(|it| &it.event_loop.state().zab().storage().history);
        self.oracle
            .deciding_memberships(&self.initial_members, histories)
    }

    /// Returns each set of healthy servers that are connected and suffice for a commit.
    pub(super) fn healthy_quorums(&self, memberships: &[Membership]) -> Vec<ServerSet> {
        if self.network.is_degraded() {
            return Vec::new();
        }
        let is_healthy = |machine: &&Machine| {
            machine.defect(self.now).is_none()
                && !self.network.narrow.contains_key(&machine.sid)
                && !self.synchronizes_over_narrow_links(machine)
                && !self.routes.is_moving(machine.sid)
        };
        let healthy = self.machines.values().filter(is_healthy);
        let healthy: Vec<ServerId> = healthy
            .map(|machine| ServerId(u64::from(machine.sid)))
            .collect();
        let blank = self.blank_servers();
        let suffices = |servers: &ServerSet| {
            let with_data = servers.difference(&blank);
            memberships.iter().all(|membership| {
                // One of two voters was in every quorum, so it has every committed transaction.
                let is_pair = memberships.len() == 1
                    && membership.voters.len() == 2
                    && membership.is_quorum(servers)
                    && !membership.voters.intersection(&with_data).is_empty()
                    && membership
                        .voters
                        .iter()
                        .all(|sid| self.knows_voters(sid.0 as u8));
                membership.is_quorum(&with_data) || is_pair
            })
        };
        let mut sets = connected_sets(&healthy, |from, to| {
            self.network.cut.contains(&(from.0 as u8, to.0 as u8))
        });
        sets.retain(suffices);
        sets
    }

    /// Returns whether a learner is receiving the history of a leader whose links are narrow. It
    /// keeps that leader as long as the transfer makes progress.
    fn synchronizes_over_narrow_links(&self, machine: &Machine) -> bool {
        machine.process.as_ref().is_some_and(|process| {
            let zab = process.event_loop.state().zab();
            let is_narrow = |leader: ServerId| self.network.narrow.contains_key(&(leader.0 as u8));
            !zab.serving() && zab.following().is_some_and(is_narrow)
        })
    }

    /// Describes the current faults and the latest injected one, for failure messages.
    fn describe_faults(&self) -> String {
        let mut text = String::new();
        for machine in self.machines.values() {
            let is_narrow = self.network.narrow.contains_key(&machine.sid);
            let defect = machine
                .defect(self.now)
                .or(is_narrow.then_some("has narrow links"))
                .or(self.routes.is_moving(machine.sid).then_some("has moved"))
                .or((!machine.has_data).then_some("has lost its data or is new"));
            if let Some(defect) = defect {
                text += &format!("; server {} {defect}", machine.sid);
            }
        }
        if !self.network.cut.is_empty() {
            text += &format!("; failed links: {:?}", self.network.cut);
        }
        if let Some(kind) = self.last_fault {
            text += &format!("; last fault: {kind:?}");
        }
        text
    }

    /// Asks a server for a new session, which is a write. Does nothing if it does not serve.
    pub(super) fn probe(&mut self, sid: u8) {
        let machine = &self.machines[&sid];
        let Some(process) = machine.process.as_ref().filter(|_| machine.serves()) else {
            return;
        };
        self.next_stream += 1;
        let stream = self.next_stream;
        self.health.probes.push((sid, process.process_id, stream));
        let input = ClientInput::Connect {
            request: ConnectRequest {
                protocol_version: 0,
                last_zxid_seen: Zxid::ZERO,
                timeout_ms: 1,
                session: SessionId(0),
                password: Bytes::from_static(&[0; 16]),
                read_only: None,
            },
            from: Ipv4Addr::LOCALHOST.into(),
            auth_ids: Vec::new(),
        };
        self.submit(sid, stream, input);
    }

    /// Closes the connections of earlier probes. Their sessions then expire.
    fn close_probes(&mut self) {
        for (sid, process_id, stream) in std::mem::take(&mut self.health.probes) {
            if !self.is_running(sid, process_id) {
                continue;
            }
            if self.remaining_pause(sid).is_some() {
                self.health.probes.push((sid, process_id, stream));
            } else {
                self.submit(sid, stream, ClientInput::Disconnected);
            }
        }
    }

    fn submit(&mut self, sid: u8, stream: u64, input: ClientInput) {
        self.iterate(sid, |server| {
            server.update_clock();
            server.step(Input::Client(stream, input));
        });
    }
}
