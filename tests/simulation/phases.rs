//! The course of a run: the ensemble starts, suffers, and has to be well again.
//!
//! Spec: `spec/11-simulation.md`, "Judges". What it must never do: call a run good in which somebody was not served in the end.

use super::client::Client;
use super::machine::Machine;
use super::{PACES_MS, Report, World};
use std::collections::BTreeMap;
use std::time::Duration;
use types::{Epoch, ServerId};
use znode::{Lifetime, Node, SessionId};

/// How many requests each client must have answered when the faults have ended.
const PROOFS: u64 = 20;

/// What a server may keep because of another one, in bytes: the tree has a tenth of that, and so has what clients write in a second.
const KEPT: usize = 4 << 20;

/// The client that is gone in the end.
const GONE: usize = 0;

impl World {
    pub(super) fn run(&mut self, turmoil: Duration) {
        // A session wants to hear of its client.
        let longest = self.session_timeout.as_millis() as u64 / 4;
        self.thinks_ms = PACES_MS[self.rng.below(3) as usize].min(longest);
        self.go(Duration::from_secs(2));
        let kinds = self.draw_kinds();
        self.note(|| format!("what may go wrong: {kinds:?}"));
        self.suffer(kinds, turmoil);
        if self.kept > KEPT {
            let kept = self.kept;
            self.fail(format!(
                "a server has kept {kept} bytes because of another one"
            ));
        }
        self.heal();
        self.recover();
        self.finish();
    }

    /// Everybody serves and is served again, and soon.
    pub(super) fn recover(&mut self) {
        // Four times what a session lasts, and a half of a minute for those who have to catch up.
        let limit = self.session_timeout * 4 + Duration::from_secs(30);
        let since = self.now;
        let before: Vec<u64> = self.clients.iter().map(|client| client.answered).collect();
        while self.failure.is_none() {
            self.go(Duration::from_millis(20));
            let is_served = |(client, before): (&Client, &u64)| {
                client.is_absent || client.answered >= before + PROOFS
            };
            let served = self.clients.iter().zip(&before).all(is_served);
            let members = self.members();
            let counts =
                |machine: &&Machine| members.servers().contains_key(&ServerId(machine.sid));
            let serving = self.machines.values().filter(counts).all(Machine::serves);
            self.recovered = self.now - since;
            if !self.machines.values().any(Machine::serves) {
                self.leaderless = self.recovered;
            }
            if served && serving {
                return self.note(|| "everybody serves and is served".to_owned());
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

    /// When nobody asks for anything any more, all servers have the same, and all of it.
    pub(super) fn finish(&mut self) {
        if self.failure.is_some() {
            return;
        }
        for client in &mut self.clients {
            client.rests = true;
        }
        // The leader is to hear that everybody is there: others tell it at their session ticks, of which a session's time has eight.
        self.go(self.session_timeout / 4);
        // One of them is gone, without a word.
        self.clients[GONE].stands_still_until = self.now + Duration::from_secs(3600);
        // Whoever only says that it is there says it seldom.
        self.thinks_ms = self.session_timeout.as_millis() as u64 / 4;
        // A session may be over whose client has not heard of it yet.
        let there = self.sessions();
        let used = self.clients.iter().map(Client::session);
        let before: Vec<SessionId> = used.filter(|session| there.contains(session)).collect();
        let time = self.chronicle.time();
        // A leader that has been replaced may need syncLimit, five ticks, to notice: a session lasts four.
        self.go(self.session_timeout * 2 + Duration::from_secs(3));
        let checks = [
            self.check_sessions(&before),
            self.check_time(&before, time),
            self.check_unused(),
            self.check_servers(),
            self.check_clients(),
            self.check_kept(),
        ];
        if let Some(error) = checks.into_iter().find_map(Result::err) {
            self.fail(error);
        }
        self.examine_disks();
    }

    /// All members have the whole history.
    fn check_servers(&self) -> Result<(), String> {
        let (last, members) = (self.chronicle.last(), self.members());
        for (sid, machine) in &self.machines {
            if !members.servers().contains_key(&ServerId(*sid)) {
                continue;
            }
            let process = machine.process.as_ref();
            let applied = process.map(|process| process.event_loop.state().service().applied());
            if applied != Some(last) {
                return Err(format!(
                    "in the end server {sid} is at {applied:?}, and the ensemble at {last}"
                ));
            }
        }
        Ok(())
    }

    fn check_clients(&self) -> Result<(), String> {
        let mut clients = self.clients.iter();
        clients.try_for_each(|client| client.check_past(&self.chronicle))
    }

    /// Nothing is kept for clients but what those have who are there: connections, watches, and no request.
    fn check_kept(&self) -> Result<(), String> {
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
                || kept.1 > watches
                || kept.2 > 0
                || process.port.scheduler.count() > streams
            {
                return Err(format!(
                    "in the end server {} keeps {kept:?} connections, watches and requests, and {} lines; its clients have {streams} and {watches}",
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

    /// The sessions that there are.
    fn sessions(&self) -> Vec<SessionId> {
        let tree = self.chronicle.tree(self.chronicle.last());
        tree.map_or(Vec::new(), |tree| tree.sessions().keys().copied().collect())
    }

    /// Only who is still there has a session, and the one that it had `before`. With a session its ephemeral znodes go.
    fn check_sessions(&self, before: &[SessionId]) -> Result<(), String> {
        let Some(tree) = self.chronicle.tree(self.chronicle.last()) else {
            return Ok(());
        };
        let sessions = tree.sessions();
        let present = self.clients.iter().filter(|client| client.number != GONE);
        let used: Vec<SessionId> = present.map(Client::session).collect();
        let gone = self.clients[GONE].session();
        let mut kept = before.iter().filter(|session| **session != gone);
        if kept.any(|session| !sessions.contains_key(session)) {
            return Err("a session has expired whose client says that it is there".to_owned());
        }
        if let Some(unused) = sessions.keys().find(|session| !used.contains(session)) {
            return Err(format!(
                "session {unused} does not expire, which no client uses any more"
            ));
        }
        let mut ephemerals = tree.walk().filter(|(_, node)| node.is_ephemeral());
        match ephemerals.find(|(_, node)| !sessions.contains_key(&node.ephemeral_owner)) {
            Some((path, node)) => Err(format!(
                "{path} is left of session {}, which is over",
                node.ephemeral_owner
            )),
            None => Ok(()),
        }
    }

    /// Of the znodes that end when nobody uses them none is left, but for those that may go unused for long.
    fn check_unused(&self) -> Result<(), String> {
        let Some(tree) = self.chronicle.tree(self.chronicle.last()) else {
            return Ok(());
        };
        let is_unused = |node: &Node<'_>| match node.lifetime() {
            Lifetime::Ttl(ttl) => node.num_children == 0 && ttl.ms() < 1000,
            Lifetime::Container => node.num_children == 0 && node.cversion > 0,
            Lifetime::Persistent | Lifetime::Ephemeral => false,
        };
        let mut mortals = tree.containers_and_ttl_znodes();
        match mortals.find(|path| tree.node(path).is_some_and(|node| is_unused(&node))) {
            Some(path) => Err(format!("{path} is left, and nobody uses it")),
            None => Ok(()),
        }
    }

    /// The last transaction has ended the session of who is gone, so the leader's time has passed since the one before. A clock that is
    /// wrong may go at half the speed.
    fn check_time(&self, sessions: &[SessionId], then: Option<(Epoch, i64)>) -> Result<(), String> {
        let (Some((epoch, before)), Some((same, after))) = (then, self.chronicle.time()) else {
            return Ok(());
        };
        let has_expired = sessions.contains(&self.clients[GONE].session());
        let least = self.session_timeout.as_millis() as i64 / 4;
        match epoch == same && has_expired && after - before < least {
            true => Err(format!(
                "time stands still: {before} ms, and then {after} ms; the last transactions: {}",
                self.chronicle.latest()
            )),
            false => Ok(()),
        }
    }

    pub(super) fn report(&mut self) -> Report {
        Report {
            simulated: self.now - self.began,
            answered: self.clients.iter().map(|client| client.answered).sum(),
            expirations: self.expirations(),
            faults: std::mem::take(&mut self.faults),
            recovered: self.recovered,
            leaderless: self.leaderless.as_millis() as u64 / self.settings.tick_ms,
            kept: self.kept,
            marks: BTreeMap::new(),
            fingerprint: self.fingerprint,
        }
    }
}
