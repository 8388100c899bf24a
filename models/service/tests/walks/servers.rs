//! The actions of servers: replication, elections, restarts and ticks.

use super::clients::EARLY_XIDS;
use super::connection::{Closing, Kind, Stage};
use super::ensemble::{Ensemble, HANDSHAKE_TICKS, Process, TICK_MS};
use crate::committed::CommittedTxn;
use crate::oracle::{BelievedRole, Transaction};
use crate::tests::Verdict;
use promises::reference::Caller;
use service::leader::NO_CXID;
use service::{PeerMsg, Service};
use zab::{History, Snapshot};
use znode::{ErrorCode, SessionId, Txn, TxnBody};

impl Ensemble {
    pub fn next_proposal(&self) -> Option<Transaction> {
        let history = &self.servers[self.leader].node.copy.history;
        history.after(self.committed()).next().cloned()
    }

    /// Commits the next proposal, and executes its request in the sequential specification.
    pub fn commit(&mut self) -> Verdict {
        let Some(entry) = self.next_proposal() else {
            return Ok(());
        };
        let Txn { session, cxid, .. } = *entry.txn;
        let mut writes = self.connections.iter_mut().filter_map(|it| it.next_write());
        let call =
            writes.find(|it| it.xid == cxid && (it.caller.session == session || cxid > EARLY_XIDS));
        ensure!(
            call.is_some() || cxid < 0,
            "proposes {entry:?} twice, out of order or after its failure"
        );
        let cause = call.map(|call| {
            call.committed = Some(entry.zxid);
            (
                Caller {
                    session,
                    ..call.caller
                },
                call.request.clone(),
            )
        });
        let txn = CommittedTxn::after(self.log.last(), &entry, cause);
        let problem = txn
            .difference
            .clone()
            .or(txn.deletion.clone().and_then(Result::err));
        if let Some(problem) = problem {
            return Err(format!("proposes {entry:?}, after which {problem}"));
        }
        self.entries.push(entry);
        self.log.push(txn);
        Ok(())
    }

    /// Lets a server apply the next committed transaction, if it can learn of one.
    pub fn apply(&mut self, at: usize) -> Verdict {
        let server = &mut self.servers[at];
        let entry = self.entries.get(server.applied);
        let entry =
            entry.filter(|it| !server.is_serving() || it.zxid.epoch() <= server.node.copy.epoch);
        let Some(Transaction { zxid, txn }) = entry.cloned() else {
            return Ok(());
        };
        let copy = &mut server.node.copy;
        if copy.history.last_zxid() < zxid {
            copy.history.append(zxid, txn.clone());
        }
        (copy.committed, server.applied) = (zxid, server.applied + 1);
        let is_global = server
            .node
            .service
            .tree()
            .sessions()
            .contains_key(&txn.session);
        if at == self.leader && matches!(txn.body, TxnBody::CreateSession { .. }) {
            self.refreshed_at.insert(txn.session, self.now);
        }
        let is_rejection =
            txn.session == SessionId::default() && matches!(txn.body, TxnBody::Error(Some(_)));
        for it in self
            .connections_of(at)
            .filter(|it| matches!(it.stage, Stage::Open | Stage::Abandoned))
        {
            let is_of_session = it.holds(txn.session);
            // A client that takes its read-only session to another server has left this one.
            if it.has_gap && is_rejection || is_of_session && (it.has_gap || it.is_read_only) {
                it.expect(Closing::Allowed);
            }
            if is_of_session && is_global && it.pending.iter().all(|it| it.committed != Some(zxid))
            {
                it.expect(Closing::Required);
                it.failure = Some(match txn.body {
                    TxnBody::CloseSession { .. } => ErrorCode::SessionExpired,
                    _ => ErrorCode::SessionMoved,
                });
            }
        }
        self.step(at, &|_, _| {})
    }

    /// Delivers a message. The rejection of the current stream starts a new serving period.
    pub fn deliver(&mut self, (from, to, message): (usize, usize, PeerMsg)) -> Verdict {
        let from = self.servers[from].node.config.sid;
        let node = &self.servers[to].node;
        let before = node.service.stream();
        let restarts = matches!(message, PeerMsg::StreamRejected { stream, began }
            if Some(stream) == before && (began <= node.copy.epoch || !node.config.hold_connections));
        if restarts {
            self.interrupt(to);
        }
        self.step(to, &|service, env| {
            service.on_peer(env, from, message.clone())
        })?;
        let has_restarted = self.servers[to].node.service.stream() != before;
        ensure!(
            has_restarted == restarts,
            "mishandles its stream after {message}"
        );
        Ok(())
    }

    pub fn retransmit(&mut self, at: usize) -> Verdict {
        if std::mem::take(&mut self.servers[at].process.has_retransmit_timer) {
            self.step(at, &Service::on_retransmit_timeout)?;
        }
        Ok(())
    }

    /// Delivers the read index of the latest round, or of one that is `age` rounds older.
    pub fn confirm(&mut self, at: usize, age: usize) -> Verdict {
        let Some(&(round, index)) = self.servers[at].process.rounds.iter().nth_back(age) else {
            return Ok(());
        };
        self.step(at, &|service, env| service.on_read_index(env, round, index))
    }

    /// Specifies the step in which a serving period or read-only mode ends.
    fn interrupt(&mut self, at: usize) {
        let server = &mut self.servers[at];
        let has_clients = server.is_serving() || server.process.held_ticks.is_some();
        server.process.leaderless_ticks = server.process.leaderless_ticks.map(|_| 0);
        if !server.node.config.hold_connections || !has_clients {
            return self.end_hold(at);
        }
        server.process.held_ticks.get_or_insert(0);
        for it in self
            .connections_of(at)
            .filter(|it| matches!(it.stage, Stage::Opening | Stage::Abandoned))
        {
            it.expect(Closing::Required);
        }
    }

    /// Specifies a step in which a server closes all connections.
    fn end_hold(&mut self, at: usize) {
        let process = &mut self.servers[at].process;
        process.held_ticks = None;
        (process.unreported, process.local) = Default::default();
        self.connections_of(at)
            .for_each(|it| it.expect(Closing::Required));
    }

    /// Lets a server lose its leader or step down. Its uncommitted proposals are lost.
    pub fn leave(&mut self, at: usize) -> Verdict {
        if !self.servers[at].is_serving() {
            return Ok(());
        }
        self.interrupt(at);
        let copy = &mut self.servers[at].node.copy;
        copy.history.truncate(copy.committed);
        copy.role = BelievedRole::Looking;
        self.step(at, &|_, _| {})
    }

    /// Replaces the leader. The other servers do not notice yet.
    pub fn elect(&mut self, at: usize) -> Verdict {
        self.leave(self.leader)?;
        self.leave(at)?;
        self.servers[at].node.copy.epoch.0 = self.servers[self.leader].node.copy.epoch.0 + 1;
        self.leader = at;
        self.catch_up(at)?;
        let sessions = self.servers[at].node.service.tree().sessions().keys();
        self.refreshed_at = sessions.map(|session| (*session, self.now)).collect();
        self.serve(at, BelievedRole::Leading)
    }

    /// Lets a server follow the current leader, unless it does so already.
    pub fn join(&mut self, at: usize) -> Verdict {
        if !self.servers[self.leader].is_serving() {
            return self.elect(at);
        }
        let leader = &self.servers[self.leader].node;
        let epoch = leader.copy.epoch;
        let sid = leader.config.sid;
        if self.servers[at].is_serving() && self.servers[at].node.copy.epoch == epoch {
            return Ok(());
        }
        self.leave(at)?;
        self.catch_up(at)?;
        self.servers[at].node.copy.epoch = epoch;
        self.serve(at, BelievedRole::Following(sid))
    }

    pub fn catch_up(&mut self, at: usize) -> Verdict {
        (self.servers[at].applied..self.log.len()).try_for_each(|_| self.apply(at))
    }

    fn serve(&mut self, at: usize, role: BelievedRole) -> Verdict {
        let server = &mut self.servers[at];
        (server.node.copy.role, server.process.leaderless_ticks) = (role, Some(0));
        if server.process.held_ticks.is_none()
            || at == self.leader && !server.node.config.leader_serves
        {
            self.end_hold(at);
        }
        for index in 0..self.connections.len() {
            if (
                self.connections[index].server,
                self.connections[index].stage,
            ) == (at, Stage::Held)
            {
                self.admit(index);
            }
        }
        self.step(at, &|_, _| {})
    }

    /// Sends a snapshot of all committed transactions to a server that lacks some.
    pub fn install_snapshot(&mut self, at: usize) -> Verdict {
        let applied = self.servers[at].applied;
        if applied == self.log.len() {
            return Ok(());
        }
        self.leave(at)?;
        self.interrupt(at);
        let server = &mut self.servers[at];
        let last = &self.log[self.log.len() - 1];
        let local = server.node.service.local_sessions();
        let has_changes = self.log[applied..]
            .iter()
            .any(|txn| !txn.reference.changes.is_empty());
        for it in self
            .connections
            .iter_mut()
            .filter(|it| it.server == at && it.stage == Stage::Open)
        {
            let session = it.caller.session;
            it.has_gap = local.timeout_ms(session).is_none();
            let is_certain = if it.has_gap {
                last.tree.sessions().contains_key(&session)
            } else {
                local.contains(session) && it.pending.iter().all(|it| it.kind != Kind::Write)
            };
            if !is_certain || has_changes && !it.watcher.watches.is_empty() {
                it.expect(Closing::Allowed);
            }
        }
        let snapshot = Snapshot {
            zxid: last.zxid,
            state: last.tree.clone(),
        };
        server.node.copy.history = History::from_snapshot(snapshot);
        (server.node.copy.committed, server.applied) = (last.zxid, self.log.len());
        self.run(at, &|_, _| {})?;
        for it in self
            .connections
            .iter_mut()
            .filter(|it| it.server == at && it.is_connected())
        {
            it.watcher.on_snapshot(it.caller, &self.log[applied..])?;
        }
        self.check_complete(at)
    }

    pub fn restart(&mut self, at: usize) -> Verdict {
        self.leave(at)?;
        self.connections_of(at)
            .for_each(|it| it.stage = Stage::Closed);
        let server = &mut self.servers[at];
        server.node.config.incarnation = self.rng.below(u64::MAX);
        server.node.service = Service::recover(&server.node.copy.history);
        server.node.wait(0);
        server.process = Process::default();
        self.step(at, &|_, _| {})
    }

    /// Lets one session tick pass on all servers, starting with the leader. Reports of activity
    /// arrive at once, so the earliest tick at which a session may expire is known.
    pub fn tick(&mut self) -> Verdict {
        self.now += 1;
        let leader = self.leader;
        let count = self.servers.len();
        let proposed = self.servers[leader].node.copy.history.last_zxid();
        self.tick_server(leader)?;
        for entry in self.servers[leader].node.copy.history.after(proposed) {
            let Txn { session, cxid, .. } = *entry.txn;
            if cxid == NO_CXID && matches!(entry.txn.body, TxnBody::CloseSession { .. }) {
                let idle = self.now - self.refreshed_at.get(&session).unwrap_or(&self.now);
                let timeout_ms = self.servers[leader].timeout_ms(session);
                // A tick can follow a request at once, and a learner's report takes another one.
                ensure!(
                    Some((idle - 2) * TICK_MS) >= timeout_ms,
                    "expires {session} after {idle} ticks"
                );
            }
        }
        (0..count)
            .filter(|at| *at != leader)
            .try_for_each(|at| self.tick_server(at))
    }

    fn tick_server(&mut self, at: usize) -> Verdict {
        let follower = BelievedRole::Following(self.servers[self.leader].node.config.sid);
        let server = &mut self.servers[at];
        server.node.wait(TICK_MS.into());
        let is_serving = server.is_serving();
        let was_read_only = server.is_read_only();
        let process = &mut server.process;
        process.held_ticks = process.held_ticks.filter(|_| !is_serving).map(|it| it + 1);
        process.leaderless_ticks = process
            .leaderless_ticks
            .map(|it| it + i32::from(!is_serving));
        if server.node.copy.role == follower {
            self.refreshed_at.extend(
                process
                    .unreported
                    .iter()
                    .map(|session| (*session, self.now)),
            );
        }
        if is_serving {
            process.unreported.clear();
        }
        let held = process.held_ticks.unwrap_or(0);
        let is_at_limit = (held * TICK_MS) as u128 >= server.node.config.max_hold.as_millis();
        let (expired, kept): (Vec<_>, Vec<_>) =
            server.node.service.local_sessions().ids().partition(|it| {
                let idle = self.now - server.process.active_at.get(it).unwrap_or(&0);
                Some((idle - 1) * TICK_MS) >= server.timeout_ms(*it)
            });
        for it in self.connections.iter_mut().filter(|it| it.server == at) {
            let timeout_ms = server.timeout_ms(it.caller.session).unwrap_or(0);
            let has_ended = match it.stage {
                Stage::Held => held >= HANDSHAKE_TICKS,
                _ => {
                    expired.contains(&it.caller.session)
                        || 3 * held * TICK_MS > timeout_ms
                        || is_at_limit
                }
            };
            if has_ended {
                it.expect(Closing::Required);
            }
        }
        server.process.local.retain(|it| !expired.contains(it));
        if server.is_read_only() && !was_read_only {
            self.end_hold(at);
        }
        let sent = self.network.len();
        self.run(at, &Service::on_session_timeout)?;
        let service = &self.servers[at].node.service;
        let found = Vec::from_iter(service.local_sessions().ids());
        let ends = held >= HANDSHAKE_TICKS && service.connections().next().is_none();
        ensure!(
            found == if ends { Vec::new() } else { kept },
            "keeps the local sessions {found:?}"
        );
        if ends {
            self.end_hold(at);
        }
        self.check_complete(at)?;
        self.network
            .split_off(sent)
            .into_iter()
            .try_for_each(|message| self.deliver(message))
    }
}
