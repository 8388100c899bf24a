//! The state of a walk, and the rules for the outputs of each step.

use super::connection::{Closing, Connection, Stage};
use super::requests::may_end_local_session;
use crate::alone::{Alone, connection};
use crate::committed::CommittedTxn;
use crate::oracle::{BelievedRole, Transaction};
use crate::script::Settings;
use crate::tests::Verdict;
use explore::rng::Rng;
use jute::{ConnectResponse, Reply};
use service::{ClientOutput, Effect, Env, PeerMsg, Service};
use std::collections::{BTreeMap, BTreeSet};
use types::Zxid;
use znode::SessionId;

/// The length of a session tick. Odd timeouts are not a whole number of ticks.
pub const TICK_MS: i32 = 2;

/// The ticks without a leader after which read-only mode starts.
const READ_ONLY_TICKS: i32 = 4;

/// The ticks of a hold after which handshakes are no longer held.
pub const HANDSHAKE_TICKS: i32 = 2;

/// An upper limit on the size of a forwarded write without its paths and data.
const WRITE_OVERHEAD_BYTES: usize = 1000;

pub struct Server {
    pub node: Alone,
    /// The number of transactions that it has applied.
    pub applied: usize,
    pub process: Process,
}

/// The ghost state of a server that a restart resets.
#[derive(Default)]
pub struct Process {
    pub has_retransmit_timer: bool,
    /// The read index of each round.
    pub rounds: Vec<(u64, Zxid)>,
    /// The ticks of the current hold.
    pub held_ticks: Option<i32>,
    /// The ticks since the server last served, if it has served.
    pub leaderless_ticks: Option<i32>,
    /// The tick of each session's last activity on this server.
    pub active_at: BTreeMap<SessionId, i32>,
    /// The sessions whose activity the next tick must report.
    pub unreported: BTreeSet<SessionId>,
    /// The local sessions that have no reason to end or to become global.
    pub local: BTreeSet<SessionId>,
}

impl Server {
    pub fn is_serving(&self) -> bool {
        self.node.copy.role != BelievedRole::Looking
    }

    pub fn is_read_only(&self) -> bool {
        self.node.config.read_only_mode && self.process.leaderless_ticks >= Some(READ_ONLY_TICKS)
    }

    /// Returns the timeout of a global or local session that is open.
    pub fn timeout_ms(&self, session: SessionId) -> Option<i32> {
        let service = &self.node.service;
        let global = service.tree().sessions().get(&session).copied();
        global.or(service.local_sessions().timeout_ms(session))
    }
}

/// Several services on one abstract log, with their clients. Servers and connections are identified
/// by their indexes.
pub struct Ensemble {
    pub rng: Rng,
    pub settings: Settings,
    pub has_large_writes: bool,
    pub servers: Vec<Server>,
    pub leader: usize,
    /// The committed transactions.
    pub entries: Vec<Transaction>,
    /// The state of the sequential specification after each of them.
    pub log: Vec<CommittedTxn>,
    /// The messages in flight, each with its sender and its recipient.
    pub network: Vec<(usize, usize, PeerMsg)>,
    pub connections: Vec<Connection>,
    /// All sessions that have been opened.
    pub sessions: Vec<ConnectResponse>,
    /// The last xid of each session.
    pub xids: BTreeMap<SessionId, i32>,
    /// The number of ticks so far.
    pub now: i32,
    /// The last tick at which the leader must have restarted each session's timeout.
    pub refreshed_at: BTreeMap<SessionId, i32>,
}

impl Ensemble {
    pub fn committed(&self) -> Zxid {
        self.log.last().map_or(Zxid::ZERO, |txn| txn.zxid)
    }

    /// Returns the connections of a server that are not closed.
    pub fn connections_of(&mut self, server: usize) -> impl Iterator<Item = &mut Connection> {
        let all = self.connections.iter_mut();
        all.filter(move |it| it.server == server && it.stage != Stage::Closed)
    }

    /// Records activity of a session on a server.
    pub fn touch(&mut self, server: usize, session: SessionId) {
        let Server { node, process, .. } = &mut self.servers[server];
        process.active_at.insert(session, self.now);
        if node.copy.role == BelievedRole::Leading {
            self.refreshed_at.insert(session, self.now);
        }
        if !node.service.local_sessions().contains(session) {
            process.unreported.insert(session);
        }
    }

    /// Calls a handler of a server, and checks the step.
    pub fn step(&mut self, server: usize, handler: &dyn Fn(&mut Service, &mut Env)) -> Verdict {
        self.run(server, handler)?;
        self.check_complete(server)
    }

    /// Calls a handler of a server, and checks that each output is allowed.
    pub fn run(&mut self, server: usize, handler: &dyn Fn(&mut Service, &mut Env)) -> Verdict {
        let before = self.servers[server].node.service.applied();
        for effect in self.servers[server].node.step(handler) {
            match effect {
                Effect::ToClient(id, output) => {
                    let index = usize::from(id) - usize::from(connection(0));
                    self.receive(index, output, before)
                        .map_err(|what| format!("{what} on connection {index}"))?;
                }
                Effect::ToPeer(to, message) => {
                    check_encoding(&message)?;
                    let to = self.servers.iter().position(|it| it.node.config.sid == to);
                    self.network
                        .push((server, to.ok_or("sends to an unknown server")?, message));
                }
                Effect::SetRetransmitTimer => {
                    self.servers[server].process.has_retransmit_timer = true
                }
                Effect::Warn(_) => {}
            }
        }
        Ok(())
    }

    /// Checks that a step of a server has done everything that it had to do.
    pub fn check_complete(&mut self, index: usize) -> Verdict {
        let committed = self.committed();
        let server = &self.servers[index];
        let service = &server.node.service;
        let modes = (service.is_serving(), service.is_read_only());
        ensure!(
            modes == (server.is_serving(), server.is_read_only()),
            "is in the wrong mode"
        );
        let lost = server
            .process
            .local
            .iter()
            .find(|it| !service.local_sessions().contains(**it));
        ensure!(
            lost.is_none(),
            "ends or upgrades the local session {lost:?}"
        );
        for (number, it) in self.connections.iter_mut().enumerate() {
            if it.stage == Stage::Abandoned && it.closing != Closing::Forbidden {
                it.stage = Stage::Closed;
            }
            if it.server == index && it.is_connected() {
                it.watcher.advance(it.caller, &self.log[server.applied - 1]);
                it.check_complete(service.applied(), server.is_serving())
                    .map_err(|what| format!("{what} on connection {number}"))?;
                let has_session = it.is_read_only || server.timeout_ms(it.caller.session).is_some();
                ensure!(
                    it.stage != Stage::Open || has_session,
                    "loses the session of connection {number}"
                );
            }
        }
        let Server { node, process, .. } = &mut self.servers[index];
        if let Some(round) = node.service.awaited_round()
            && process.rounds.last().is_none_or(|(last, _)| *last < round)
        {
            process.rounds.push((round, committed));
        }
        Ok(())
    }

    /// Checks one output of a step that began at the zxid `before`.
    fn receive(&mut self, index: usize, output: ClientOutput, before: Zxid) -> Verdict {
        let it = &mut self.connections[index];
        match output {
            _ if !it.is_connected() => Ok(()),
            ClientOutput::Connected(response) => self.on_connected(index, response),
            ClientOutput::Reply { session, reply } => self.on_reply(index, session, &reply, before),
            ClientOutput::LongRead(read) => {
                self.on_reply(index, read.session, &read.respond(), before)
            }
            ClientOutput::Event(event) => {
                if let Some(txn) = self.log.iter().rfind(|txn| txn.zxid == event.zxid) {
                    it.watcher.advance(it.caller, txn);
                }
                it.watcher.on_event(event)
            }
            ClientOutput::Close => {
                ensure!(
                    it.closing != Closing::Forbidden,
                    "disconnects its client without a reason"
                );
                let is_complete = it.failure.is_none() || it.has_gap || it.pending.is_empty();
                ensure!(is_complete, "does not fail {:?}", it.pending);
                it.stage = Stage::Closed;
                Ok(())
            }
        }
    }

    fn on_reply(
        &mut self,
        index: usize,
        session: SessionId,
        reply: &Reply,
        before: Zxid,
    ) -> Verdict {
        let it = &mut self.connections[index];
        let was_closing = it.has_sent_close();
        // The response to an authentication may have no zxid.
        let zxid = if reply.xid < 0 {
            reply.zxid.max(before)
        } else {
            reply.zxid
        };
        let mut applied = self.log[..self.servers[it.server].applied].iter();
        let txn = applied.rfind(|txn| txn.zxid == zxid);
        let Some(txn) = txn.filter(|_| zxid >= before && session == it.caller.session) else {
            return Err(format!("sends {reply:?} with a wrong zxid or session"));
        };
        it.watcher.advance(it.caller, txn);
        it.on_reply(reply, txn)?;
        let has_closed = was_closing && !it.has_sent_close() && reply.result.is_ok();
        ensure!(
            !has_closed || self.servers[it.server].timeout_ms(session).is_none(),
            "keeps a closed session"
        );
        Ok(())
    }

    fn on_connected(&mut self, index: usize, response: ConnectResponse) -> Verdict {
        let it = &mut self.connections[index];
        let request = &it.handshake;
        let server = &self.servers[it.server];
        let is_new = request.session == SessionId::default();
        let is_accepted = response.timeout_ms > 0;
        let is_correct = if is_accepted {
            let (least, most) = self.settings.timeouts_ms;
            let known = self
                .sessions
                .iter()
                .any(|it| it.session == response.session);
            let is_same =
                (response.session, &response.password) == (request.session, &request.password);
            let is_global = server
                .node
                .service
                .tree()
                .sessions()
                .contains_key(&response.session);
            let starts_global = !it.is_read_only && !server.node.config.local_sessions;
            response.timeout_ms == request.timeout_ms.clamp(least, most)
                && if is_new {
                    !known && is_global == starts_global
                } else {
                    is_same
                }
        } else {
            let is_global = server
                .node
                .service
                .tree()
                .sessions()
                .contains_key(&request.session);
            let is_local = server
                .node
                .service
                .local_sessions()
                .contains(request.session);
            !is_new && (it.has_wrong_password || !is_global && !is_local)
        };
        let flag = request.read_only.map(|_| it.is_read_only && is_accepted);
        ensure!(
            is_correct && it.stage == Stage::Opening && response.read_only == flag,
            "sends {response:?} for {request:?}"
        );
        if !is_accepted {
            it.expect(Closing::Required);
            return Ok(());
        }
        (it.stage, it.caller.session) = (Stage::Open, response.session);
        let (server, is_local) = (
            it.server,
            server.node.config.local_sessions && !it.is_read_only,
        );
        if is_new
            && is_local
            && !it
                .pending
                .iter()
                .any(|call| may_end_local_session(&call.request))
        {
            self.servers[server].process.local.insert(response.session);
        }
        self.touch(server, response.session);
        self.sessions.extend(is_new.then_some(response));
        Ok(())
    }
}

/// Checks that a message survives its encoding, and that the size of large writes is not ignored.
fn check_encoding(message: &PeerMsg) -> Verdict {
    let bytes = postcard::to_stdvec(message).map_err(|error| error.to_string())?;
    ensure!(
        postcard::from_bytes(&bytes).as_ref() == Ok(message),
        "cannot encode {message}"
    );
    if let PeerMsg::Forward(forward) = message {
        let sizes = forward
            .writes
            .iter()
            .map(|it| it.write.weight() + WRITE_OVERHEAD_BYTES);
        ensure!(
            sizes.sum::<usize>() >= bytes.len(),
            "underestimates the size of {message}"
        );
    }
    Ok(())
}
