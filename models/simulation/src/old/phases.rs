//! The phases of a run: startup, fault injection, recovery and the final checks.
//!
//! A run passes only if every member serves and every client is served after the faults end.
//!
//! Spec: `spec/verification/simulation.md`.

use super::machine::Machine;
use super::scripts::create;
use super::{Coverage, FaultKind, THINK_TIMES_MS, World};
use crate::promises;
use crate::promises::client::Client;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::znode::{Lifetime, Node, SessionId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of requests that each client must complete after the faults have ended.
const RECOVERY_REQUESTS: u64 = 20;

/// The limit on the data that a server buffers for one peer. It is about ten times the size of the
/// tree, or of one second of writes.
const MAX_PEER_BUFFER_BYTES: usize = 4 << 20;

/// The time within which a new ensemble must commit its first transaction.
const FIRST_START_LIMIT: Duration = Duration::from_secs(10);

/// The maximum size of a value in the runs without large values.
const SMALL_VALUE_BYTES: u64 = 3000;

/// The size of a znode that makes a snapshot take seconds on a narrow link.
const BALLAST_BYTES: usize = 300_000;

/// The client that disappears at the end of a run, so that its session expires.
const VANISHING_CLIENT: usize = 0;

/// The statistics of a successful run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The total simulated time.
    pub simulated: Duration,
    /// The number of completed client requests.
    pub completed: u64,
    /// The number of session expirations that clients observed.
    pub expirations: u64,
    /// The number of injected faults of each kind.
    pub faults: BTreeMap<FaultKind, u64>,
    /// The time from the end of the faults until every client was served again.
    pub recovered: Duration,
    /// The time from the end of the faults until a server served again, in ticks.
    pub leaderless: u64,
    /// The most bytes that a server buffered for one peer.
    pub kept: usize,
    /// The number of times that the run reached each coverage mark.
    pub marks: BTreeMap<&'static str, u64>,
    /// The time that the progress check covered.
    pub coverage: Coverage,
    /// The number of elections in a row that the run forced.
    pub elections: u64,
    /// A hash of the delivered datagrams. Identical runs have the same fingerprint.
    pub fingerprint: u64,
}

impl World {
    pub(super) fn run(&mut self, fault_duration: Duration) {
        self.oracle = promises::oracle::Oracle::with_specification();
        // Clients must act often enough to keep their sessions alive.
        let longest = self.session_timeout.as_millis() as u64 / 4;
        self.think_time_ms = THINK_TIMES_MS[self.rng.below(3) as usize].min(longest);
        let mut kinds = self.draw_kinds();
        self.note(|| format!("enabled faults: {kinds:?}"));
        if self
            .subset
            .required
            .is_some_and(|kind| !kinds.contains(&kind))
        {
            return;
        }
        // In these runs, the leader takes several snapshots while it transfers one.
        let has_slow_transfers =
            kinds.contains(&FaultKind::NarrowLinks) && self.settings.snap_count == 50;
        self.has_steady_load = has_slow_transfers
            || kinds.contains(&FaultKind::HungDisk) && self.settings.snap_count == 50;
        let has_large_values = self.plan.below(3) == 0 && !has_slow_transfers;
        if !has_large_values {
            for client in &mut self.clients {
                client.max_value_bytes = SMALL_VALUE_BYTES;
            }
        }
        if self.has_steady_load {
            self.think_time_ms = THINK_TIMES_MS[0];
        }
        if has_slow_transfers {
            kinds.extend([FaultKind::NarrowLinks; 2]);
            self.ask(0, create("/ballast".to_owned(), vec![0; BALLAST_BYTES]));
        }
        let restores = self.plan.below(16) == 0 && !has_large_values;
        // Empty servers first search for an existing ensemble.
        while self.failure.is_none() && self.oracle.last() == Zxid::ZERO {
            self.advance(Duration::from_millis(50));
            if self.now - self.began > FIRST_START_LIMIT {
                self.fail("the first start takes too long".to_owned());
            }
        }
        self.start_monitoring();
        self.advance(Duration::from_millis(500));
        self.health.is_measured = true;
        self.inject_faults(kinds, fault_duration);
        self.health.is_measured = false;
        if self.kept > MAX_PEER_BUFFER_BYTES {
            let kept = self.kept;
            self.fail(format!("a server buffered {kept} bytes for one peer"));
        }
        self.heal();
        self.recover();
        self.stop_monitoring();
        self.finish();
        if restores && self.failure.is_none() {
            self.restore_backup();
        }
    }

    /// Waits until all members serve and all clients make progress. Fails the run after a time
    /// limit.
    pub(super) fn recover(&mut self) {
        // Allow four session timeouts, plus 30 seconds for servers to catch up.
        let limit = self.session_timeout * 4 + Duration::from_secs(30);
        let since = self.now;
        let before: Vec<u64> = self.clients.iter().map(|client| client.completed).collect();
        while self.failure.is_none() {
            self.advance(Duration::from_millis(20));
            let is_served = |(client, before): (&Client, &u64)| {
                client.is_absent || client.completed >= before + RECOVERY_REQUESTS
            };
            let served = self.clients.iter().zip(&before).all(is_served);
            let members = self.members();
            let counts = |machine: &&Machine| {
                members
                    .servers()
                    .contains_key(&ServerId(u64::from(machine.sid)))
            };
            let serving = self.machines.values().filter(counts).all(Machine::serves);
            self.recovered = self.now - since;
            if !self.machines.values().any(Machine::serves) {
                self.leaderless = self.recovered;
            }
            if served && serving {
                return self.note(|| "the ensemble has recovered".to_owned());
            }
            if self.recovered > limit {
                let idle: Vec<u8> = self
                    .machines
                    .values()
                    .filter(counts)
                    .filter(|m| !m.serves())
                    .map(|m| m.sid)
                    .collect();
                let waits = self
                    .clients
                    .iter()
                    .zip(&before)
                    .filter(|pair| !is_served(*pair));
                let waits: Vec<usize> = waits.map(|(client, _)| client.number).collect();
                self.fail(format!(
                    "{:?} after the last fault servers {idle:?} do not serve, and clients {waits:?} are not served",
                    self.recovered
                ));
            }
        }
    }

    /// Stops the workload, lets one session expire, and runs the final checks.
    pub(super) fn finish(&mut self) {
        if self.failure.is_some() {
            return;
        }
        for client in &mut self.clients {
            client.only_pings = true;
        }
        // Let the leader learn that all sessions are alive. Followers report them at session ticks,
        // of which there are eight per timeout.
        self.advance(self.session_timeout / 4);
        // One client disappears without closing its session.
        self.clients[VANISHING_CLIENT].paused_until = self.now + Duration::from_secs(3600);
        // The others send pings at a low rate.
        self.think_time_ms = self.session_timeout.as_millis() as u64 / 4;
        // A session may have expired without its client knowing yet.
        let there = self.sessions();
        let used = self.clients.iter().map(Client::session);
        let before: Vec<SessionId> = used.filter(|session| there.contains(session)).collect();
        let time = self.oracle.time();
        // A replaced leader may need `syncLimit` (five ticks) to notice. A session lasts four
        // ticks.
        self.advance(self.session_timeout * 2 + Duration::from_secs(3));
        // A transaction for a TTL znode may be in flight.
        for _ in 0..5 {
            if self.check_servers().is_err() {
                self.advance(Duration::from_millis(7));
            }
        }
        let checks = [
            self.check_sessions(&before),
            self.check_time(&before, time),
            self.check_unused(),
            self.check_servers(),
            self.check_clients(),
            self.check_leaks(),
        ];
        if let Some(error) = checks.into_iter().find_map(Result::err) {
            self.fail(error);
        }
        self.examine_disks();
    }

    /// Checks that all members have applied the whole history.
    fn check_servers(&self) -> Result<(), String> {
        let last = self.oracle.last();
        let members = self.members();
        for (sid, machine) in &self.machines {
            if !members.servers().contains_key(&ServerId(u64::from(*sid))) {
                continue;
            }
            let process = machine.process.as_ref();
            let state = process.map(|process| process.event_loop.state());
            let applied = state.map(|state| state.service().applied());
            let logged = state.map(|state| state.zab().storage().history.last_zxid());
            if applied != Some(last) || logged != Some(last) {
                return Err(format!(
                    "in the end server {sid} has applied {applied:?} and logged {logged:?}, and the ensemble is at {last}"
                ));
            }
        }
        Ok(())
    }

    fn check_clients(&self) -> Result<(), String> {
        let mut clients = self.clients.iter();
        clients.try_for_each(|client| Ok(client.check_history(&self.oracle)?))
    }

    /// Checks for leaks: servers hold only the connections and watches of connected clients, and no
    /// requests.
    fn check_leaks(&self) -> Result<(), String> {
        for machine in self.machines.values() {
            let Some(process) = &machine.process else {
                continue;
            };
            let service = process.event_loop.state().service();
            let there = self
                .streams
                .values()
                .filter(|stream| stream.sid == machine.sid);
            let (streams, watches) = there.fold((0, 0), |(streams, watches), stream| {
                (
                    streams + 1,
                    watches + self.clients[stream.client].watch_count(),
                )
            });
            let waiting: usize = service.connections().map(|it| it.outstanding).sum();
            let kept = (
                service.connections().count(),
                service.watch_count(),
                waiting,
            );
            if kept.0 > streams
                || kept.1 > watches && self.oracle.specification().is_some()
                || kept.2 > 0
                || process.port.scheduler.count() > streams
            {
                return Err(format!(
                    "in the end server {} holds {kept:?} connections, watches and requests, and {} queues; its clients have {streams} connections and {watches} watches",
                    machine.sid,
                    process.port.scheduler.count()
                ));
            }
        }
        Ok(())
    }

    fn expirations(&self) -> u64 {
        self.clients.iter().map(|client| client.expirations).sum()
    }

    /// Returns the open sessions in the committed tree.
    fn sessions(&self) -> Vec<SessionId> {
        let tree = self.oracle.tree(self.oracle.last());
        tree.map_or(Vec::new(), |tree| tree.sessions().keys().copied().collect())
    }

    /// Checks that live clients kept their sessions from `before`, that all other sessions expired,
    /// and that no ephemeral znode outlived its session.
    fn check_sessions(&self, before: &[SessionId]) -> Result<(), String> {
        let Some(tree) = self.oracle.tree(self.oracle.last()) else {
            return Ok(());
        };
        let sessions = tree.sessions();
        let present = self
            .clients
            .iter()
            .filter(|client| client.number != VANISHING_CLIENT);
        let used: Vec<SessionId> = present.map(Client::session).collect();
        let gone = self.clients[VANISHING_CLIENT].session();
        let mut kept = before.iter().filter(|session| **session != gone);
        if kept.any(|session| !sessions.contains_key(session)) {
            return Err("a session expired although its client sent pings".to_owned());
        }
        if let Some(unused) = sessions.keys().find(|session| !used.contains(session)) {
            return Err(format!(
                "session {unused} does not expire, although no client uses it"
            ));
        }
        let mut ephemerals = tree.walk().filter(|(_, node)| node.is_ephemeral());
        match ephemerals.find(|(_, node)| !sessions.contains_key(&node.ephemeral_owner)) {
            Some((path, node)) => Err(format!(
                "ephemeral znode {path} outlives its session {}",
                node.ephemeral_owner
            )),
            None => Ok(()),
        }
    }

    /// Checks that expired TTL znodes and emptied containers were deleted.
    fn check_unused(&self) -> Result<(), String> {
        let Some(tree) = self.oracle.tree(self.oracle.last()) else {
            return Ok(());
        };
        let is_unused = |node: &Node<'_>| match node.lifetime() {
            Lifetime::Ttl(ttl) => node.num_children == 0 && ttl.ms() < 1000,
            Lifetime::Container => node.num_children == 0 && node.cversion > 0,
            Lifetime::Persistent | Lifetime::Ephemeral => false,
        };
        let mut mortals = tree.containers_and_ttl_znodes();
        match mortals.find(|path| tree.node(path).is_some_and(|node| is_unused(&node))) {
            Some(path) => Err(format!("unused znode {path} was not deleted")),
            None => Ok(()),
        }
    }

    /// Checks that transaction timestamps advance. The last transaction expired a session, so the
    /// leader's time must have moved since the earlier transaction `then`.
    fn check_time(&self, sessions: &[SessionId], then: Option<(Epoch, i64)>) -> Result<(), String> {
        let (Some((epoch, before)), Some((same, after))) = (then, self.oracle.time()) else {
            return Ok(());
        };
        let has_expired = sessions.contains(&self.clients[VANISHING_CLIENT].session());
        let least = self.session_timeout.as_millis() as i64 / 4;
        if epoch == same && has_expired && after - before < least {
            return Err(format!(
                "timestamps do not advance: {before} ms, and then {after} ms; last transactions: {}",
                self.oracle.latest()
            ));
        }
        Ok(())
    }

    pub(super) fn report(&mut self) -> Report {
        Report {
            simulated: self.now - self.began,
            completed: self.clients.iter().map(|client| client.completed).sum(),
            expirations: self.expirations(),
            faults: std::mem::take(&mut self.faults),
            recovered: self.recovered,
            leaderless: self.leaderless.as_millis() as u64 / self.settings.tick_ms,
            kept: self.kept,
            marks: BTreeMap::new(),
            coverage: self.health.coverage,
            elections: self.elections,
            fingerprint: self.fingerprint,
        }
    }
}
