//! ZooKeeper's sessions, requests and watches as a deterministic state machine on top of Zab.
//!
//! [`Service`] holds the data tree and the client connections of one server. It does not depend on
//! how transactions are replicated. Its caller reports when it may serve clients and which
//! transactions are committed, and collects its proposals. [`Replica`] combines the service with
//! Zab into the actor that a server runs.
//!
//! | module | contents |
//! | --- | --- |
//! | [`sessions`] | connections, handshakes, session timeouts and passwords |
//! | [`requests`] | reads, and the path of a write from the client to the commit |
//! | [`watches`] | watches and the events that they fire |
//! | `keeper` | ClickHouse Keeper's extensions |
//! | [`leader`] | work that only the leader does |
//! | [`replication`] | the interface to the replicated log |
//!
//! The service has no hidden inputs: no clock, I/O, randomness or hash map iteration. The model
//! checker can therefore run the same code as the server. A client gets the response to a write
//! only after the write is committed.
//!
//! Spec: `spec/5-service.md`.

#![forbid(clippy::disallowed_types, clippy::disallowed_methods)] // Keeps the crate deterministic.

pub mod clock;
pub mod digest;
pub mod hooks;
pub mod leader;
pub mod message;
pub mod quorum;
pub mod reconfig;
pub mod replica;
pub mod replication;
pub mod requests;
pub mod sessions;
pub mod stats;

mod keeper;
mod payload;

pub use crate::replica::input::Input;
pub use crate::requests::long_read::LongRead;
pub use message::{ClientInput, ClientOutput, Msg, PeerMsg, Warning};
pub use payload::ZooKeeper;
pub use replica::Replica;
pub use stats::Stats;
pub use watches;

use crate::clock::{Clock, Time};
use crate::digest::Digests;
use crate::hooks::{Condition, Hooks};
use crate::leader::transfer::Declining;
use crate::leader::{LeaderState, Receipt};
use crate::reconfig::EnsembleStatus;
use crate::requests::classify::{Submission, Write};
use crate::requests::forward::{Forward, Outbox, StreamId};
use crate::sessions::connection::Connection;
use crate::sessions::local::LocalSessions;
use crate::sessions::secret;
use members::Members;
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::sync::Arc;
use std::time::Duration;
use types::persistent::{OrdMap, OrdSet};
use types::{Epoch, ServerId, Zxid};
use watches::Watches;
use zab::{History, Snapshot, mutant};
use znode::acl::Schemes;
use znode::{SessionId, Tree, Txn};

/// Maximum number of sessions in one Touch message, chosen to fit in a datagram.
const MAX_TOUCHED_SESSIONS: usize = 128;

/// The configuration of the service on one server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// The id of this server.
    pub sid: ServerId,
    /// A random number that is generated at each start. It identifies this process and is part of
    /// the session ids that it generates.
    pub incarnation: u64,
    /// The interval at which session timeouts are checked.
    pub session_tick: Duration,
    /// The delay before a forwarded write is retransmitted. The server's event loop overrides it
    /// with a delay based on measured response times.
    pub retransmit: Duration,
    /// The shortest session timeout that a client can get (`minSessionTimeout`).
    pub min_session_timeout_ms: i32,
    /// The longest session timeout that a client can get (`maxSessionTimeout`).
    pub max_session_timeout_ms: i32,
    /// Random bytes that are generated at each start. If this server leads an ensemble that has no
    /// secret yet, they become the secret.
    pub entropy: [u8; secret::SECRET_BYTES],
    /// The optional authentication schemes that ACLs may use, in addition to the built-in ones.
    pub schemes: Schemes,
    /// Whether a server without a leader serves clients that accept read-only mode.
    pub read_only_mode: bool,
    /// The number of transactions between snapshots (`snapCount`).
    pub snap_count: u64,
    /// Whether znodes may have a TTL (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// The interval at which the leader looks for unused container and TTL znodes
    /// (`znode.container.checkIntervalMs`).
    pub container_check_ms: i64,
    /// The maximum number of such znodes deleted per minute (`znode.container.maxPerMinute`).
    pub containers_per_minute: u32,
    /// The age at which a container that never had a child is deleted, or 0 to keep it
    /// (`znode.container.maxNeverUsedIntervalMs`).
    pub container_never_used_ms: i64,
    /// Whether exceeding a hard quota fails, and exceeding a soft quota logs a warning
    /// (`enforceQuota`).
    pub enforce_quota: bool,
    /// Whether each read is preceded by a sync, so that it sees every acknowledged write
    /// (`readsThroughQuorum`).
    pub reads_through_quorum: bool,
    /// Whether new sessions are local to this server (`localSessionsEnabled`).
    pub local_sessions: bool,
    /// Whether a local session becomes global when it creates an ephemeral
    /// (`localSessionsUpgradingEnabled`).
    pub local_sessions_upgrading: bool,
    /// Whether clients are served while this server leads (`leaderServes`).
    pub leader_serves: bool,
    /// The configured members of the ensemble, or `None` for a standalone server.
    pub members: Option<Members>,
    /// Whether clients may change the membership (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether a single voter means standalone mode. If so, a reconfiguration must keep at least
    /// two voters (`standaloneEnabled`).
    pub standalone: bool,
    /// Whether the leader writes digests of the tree, and the others compare them
    /// (`digest.enabled`).
    pub digests: bool,
    /// An upper limit on the bytes of transactions between snapshots, or 0 for none. A snapshot is
    /// due earlier if the transactions exceed both 32 MiB and the size of the tree.
    pub snap_size: u64,
    /// Whether ClickHouse Keeper's extra operations are enabled (`keeper.operations`).
    pub keeper_operations: bool,
    /// The mutant that the model checker has injected. It is `None` in a server, and is not
    /// serialized.
    #[serde(skip)]
    pub hooks: Option<&'static dyn Hooks>,
}

impl Config {
    /// Returns ZooKeeper's defaults for a tickTime: session timeouts of 2 to 20 ticks, and a
    /// snapshot every 100,000 transactions or 4 GiB.
    pub fn new(sid: ServerId, incarnation: u64, tick_time: Duration) -> Self {
        let ticks = |count: u32| {
            let duration = tick_time.saturating_mul(count).as_millis();
            i32::try_from(duration).unwrap_or(i32::MAX)
        };
        Self {
            sid,
            incarnation,
            session_tick: tick_time / 2,
            retransmit: Duration::from_millis(100),
            min_session_timeout_ms: ticks(2),
            max_session_timeout_ms: ticks(20),
            entropy: [0; secret::SECRET_BYTES],
            schemes: Schemes::default(),
            read_only_mode: false,
            snap_count: 100_000,
            extended_types: false,
            container_check_ms: 60_000,
            containers_per_minute: 10_000,
            container_never_used_ms: 0,
            enforce_quota: false,
            reads_through_quorum: false,
            local_sessions: false,
            local_sessions_upgrading: false,
            leader_serves: true,
            members: None,
            reconfig: false,
            standalone: true,
            digests: true,
            snap_size: 4 << 30,
            keeper_operations: false,
            hooks: None,
        }
    }
}

/// An action that the service requests from its runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Send to a client connection.
    ToClient(Id, ClientOutput),
    /// Send to another server.
    ToPeer(ServerId, PeerMsg),
    /// Log a warning.
    Warn(Warning),
    /// Call [`Service::on_retransmit_timeout`] after [`Config::retransmit`].
    SetRetransmitTimer,
}

/// The context of one step of the service: its configuration and the effects so far.
pub struct Env<'a> {
    /// The configuration of the service.
    pub config: &'a Config,
    /// The effects of the step, in order.
    pub out: Vec<Effect>,
}

impl<'a> Env<'a> {
    /// Creates the context for a new step.
    pub fn new(config: &'a Config) -> Self {
        let out = Vec::new();
        Self { config, out }
    }

    fn send_to_client(&mut self, connection: Id, output: ClientOutput) {
        self.out.push(Effect::ToClient(connection, output));
    }

    fn send_to_peer(&mut self, peer: ServerId, message: PeerMsg) {
        self.out.push(Effect::ToPeer(peer, message));
    }
}

/// The state of the service on one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Service {
    tree: Tree,
    /// The last transaction that the tree includes.
    applied: Zxid,
    /// The number of serving periods since startup.
    periods: u64,
    period: Option<ServingPeriod>,
    connections: OrdMap<Id, Connection>,
    /// The connection of each session that is open here.
    sessions: OrdMap<SessionId, Id>,
    /// The sessions that are local to this server.
    local: LocalSessions,
    /// The connections with a pending handshake, by the cxid of its transaction.
    pending_connects: OrdMap<i32, Id>,
    watches: Watches,
    /// The number of session ids generated since startup.
    session_counter: u64,
    /// A wrapping counter of handshakes, from which their cxids are derived.
    handshakes: i32,
    clock: Clock,
    digests: Digests,
    /// The sessions with client activity since the last session tick, and during the tick before
    /// it. Each is reported twice, because a Touch message can be lost.
    touched: OrdSet<SessionId>,
    touched_before: OrdSet<SessionId>,
    /// The number of session ticks outside a serving period, up to the delay of read-only mode. It
    /// stays 0 if that mode is disabled.
    leaderless: u8,
    /// Set while this server declines leadership because of a leadership transfer.
    declining: Option<Declining>,
}

/// An uninterrupted period in which a server serves clients under one leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct ServingPeriod {
    stream: StreamId,
    role: ServingRole,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum ServingRole {
    Learner { leader: ServerId, outbox: Outbox },
    Leader(Box<LeaderState>),
}

impl Service {
    /// Creates a service with a tree that includes the transactions up to `applied`.
    pub fn new(tree: Tree, applied: Zxid) -> Self {
        Self {
            tree,
            applied,
            periods: 0,
            period: None,
            connections: OrdMap::new(),
            sessions: OrdMap::new(),
            local: LocalSessions::default(),
            pending_connects: OrdMap::new(),
            watches: Watches::default(),
            session_counter: 0,
            handshakes: 0,
            clock: Clock::default(),
            digests: Digests::default(),
            touched: OrdSet::new(),
            touched_before: OrdSet::new(),
            leaderless: 0,
            declining: None,
        }
    }

    /// Creates a service from the snapshot of a recovered history.
    pub fn recover(history: &History<ZooKeeper>) -> Self {
        let Snapshot { zxid, state } = history.snapshot();
        let mut service = Self::new(state.clone(), *zxid);
        // Transactions that no client requested can have the timestamp 0.
        let mut times = history.entries().iter().rev().map(|entry| entry.txn.time);
        let last_stamp = times.find(|time| *time > 0);
        service.clock.start(state, history.last_zxid(), last_stamp);
        service.digests.recovered = history.last_zxid();
        service
    }

    /// Returns the tree, which includes the transactions up to [`Self::applied`].
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns the sessions that are local to this server.
    pub fn local_sessions(&self) -> &LocalSessions {
        &self.local
    }

    /// Returns the zxid of the last applied transaction.
    pub fn applied(&self) -> Zxid {
        self.applied
    }

    /// Returns the leader of the current serving period, or `None` if the server is not serving.
    /// `me` is this server's id.
    pub fn leader(&self, me: ServerId) -> Option<ServerId> {
        self.period.as_ref().map(|period| match &period.role {
            ServingRole::Learner { leader, .. } => *leader,
            ServingRole::Leader(_) => me,
        })
    }

    /// Returns the stream that carries this server's writes to the leader, or `None` if the server
    /// is not serving.
    pub fn stream(&self) -> Option<StreamId> {
        self.period.as_ref().map(|period| period.stream)
    }

    /// On a learner, returns its stream and the half-open range of sequence numbers that it has
    /// forwarded without an acknowledgement.
    pub fn forwarded_in_flight(&self) -> Option<(StreamId, u64, u64)> {
        match &self.period.as_ref()?.role {
            ServingRole::Learner { outbox, .. } => {
                let (first, end) = outbox.in_flight();
                Some((outbox.stream(), first, end))
            }
            ServingRole::Leader(_) => None,
        }
    }

    /// On the leader, returns the zxid of the last proposed transaction.
    pub fn proposed(&self) -> Option<Zxid> {
        self.leader_state().map(LeaderState::proposed)
    }

    fn leader_state(&self) -> Option<&LeaderState> {
        match &self.period.as_ref()?.role {
            ServingRole::Leader(leading) => Some(leading),
            ServingRole::Learner { .. } => None,
        }
    }

    fn leader_state_mut(&mut self) -> Option<&mut LeaderState> {
        match &mut self.period.as_mut()?.role {
            ServingRole::Leader(leading) => Some(leading),
            ServingRole::Learner { .. } => None,
        }
    }

    /// Returns whether new clients are rejected, because the server is not serving or because it
    /// leads and `leaderServes` is off.
    fn rejects_clients(&self, config: &Config) -> bool {
        match &self.period {
            None => true,
            Some(period) => !config.leader_serves && matches!(period.role, ServingRole::Leader(_)),
        }
    }

    /// Starts a serving period as a learner of `leader`. `epoch` is the current epoch.
    pub fn begin_following(&mut self, env: &mut Env, leader: ServerId, epoch: Epoch) {
        self.end(env);
        self.stop_declining_before(epoch);
        let stream = self.next_stream(env.config);
        let outbox = Outbox::new(stream, epoch);
        let role = ServingRole::Learner { leader, outbox };
        self.period = Some(ServingPeriod { stream, role });
    }

    /// Starts a serving period as the leader. `epoch` is the current epoch, and `in_flight` holds
    /// the history after [`Self::applied`].
    pub fn begin_leading<'a>(
        &mut self,
        env: &mut Env,
        epoch: Epoch,
        in_flight: impl Iterator<Item = (Zxid, &'a Txn)>,
    ) {
        self.end(env);
        self.stop_declining_before(epoch);
        let mut tree = self.tree.clone();
        let mut proposed = self.applied;
        for (zxid, txn) in in_flight {
            // The connections that sent these writes are closed, so the outcome is not needed.
            let _ = tree.apply(zxid, txn);
            proposed = zxid;
        }
        let mut leading = LeaderState::new(epoch, tree, proposed, &self.clock);
        if env.config.members.is_some() {
            leading.publish_members();
        }
        leading.delete_orphaned_ephemerals();
        for (&session, &timeout_ms) in self.tree.sessions() {
            leading.track_session(env.config, session, timeout_ms);
        }
        mutant!(env.config.hooks, leader_started(&mut leading));
        let stream = self.next_stream(env.config);
        let role = ServingRole::Leader(Box::new(leading));
        self.period = Some(ServingPeriod { stream, role });
    }

    /// Ends the serving period and closes every client connection. Global sessions stay open, but
    /// local sessions end.
    pub fn end(&mut self, env: &mut Env) {
        // Pending writes get no response, because they may or may not be committed later.
        mutant!(env.config.hooks, period_ending(self, env));
        self.period = None;
        self.leaderless = 0;
        for &connection in self.connections.keys() {
            env.send_to_client(connection, ClientOutput::Close);
        }
        self.connections.clear();
        self.sessions.clear();
        self.local = LocalSessions::default();
        self.pending_connects.clear();
        self.touched.clear();
        self.touched_before.clear();
        self.watches = Watches::default();
    }

    /// Replaces the tree with a later snapshot and ends the serving period.
    pub fn restore(&mut self, env: &mut Env, tree: Tree, applied: Zxid) {
        mutant!(env.config.hooks, applied = restored_zxid(self.applied));
        self.tree = tree;
        self.applied = applied;
        self.clock.restore(&self.tree);
        self.digests.restore();
        mutant!(env.config.hooks, return restored());
        // The watch events for the skipped transactions cannot be computed. Clients must reconnect,
        // so that setWatches finds the changes that they missed.
        self.end(env);
    }

    fn next_stream(&mut self, config: &Config) -> StreamId {
        self.periods += 1;
        StreamId {
            incarnation: config.incarnation,
            period: self.periods,
        }
    }

    /// On the leader, returns the next transaction if a write is ready. The caller must propose it
    /// with `zxid`.
    pub fn next_proposal(
        &mut self,
        env: &mut Env,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
    ) -> Option<Txn> {
        let ServingRole::Leader(leading) = &mut self.period.as_mut()?.role else {
            return None;
        };
        mutant!(
            env.config.hooks,
            before_prepare(&mut leading.tree, &self.tree)
        );
        leading.on_committed(self.applied);
        let (txn, warnings) =
            leading.next_proposal(env.config, zxid, ensemble, &self.tree, &self.clock)?;
        env.out.extend(warnings.into_iter().map(Effect::Warn));
        self.announce_transfer(env, zxid);
        Some(txn)
    }

    /// Records that all transactions up to `saved` are durable on this server.
    pub fn on_saved(&mut self, saved: Zxid) {
        if let Some(leading) = self.leader_state_mut() {
            leading.on_saved(saved);
        }
    }

    /// On the leader, records a transaction that Zab proposed by itself.
    pub fn record_proposal(&mut self, zxid: Zxid, txn: &Txn) {
        if let Some(leading) = self.leader_state_mut() {
            leading.record_proposal(zxid, txn);
        }
    }

    /// Queues a write on the leader, or forwards it to the leader.
    fn submit(&mut self, env: &mut Env, id: Id, cxid: i32, write: Write) {
        let (Some(period), Some(connection)) = (&mut self.period, self.connections.get(&id)) else {
            return; // The connection has been closed.
        };
        let submission = Arc::new(Submission {
            connection: id,
            session: connection.session,
            is_local: self.local.contains(connection.session),
            cxid,
            auth: connection.auth.clone(),
            write,
        });
        match &mut period.role {
            ServingRole::Leader(leading) => {
                leading.submit(env.config.sid, env.config.incarnation, submission);
            }
            ServingRole::Learner { leader, outbox } => {
                let is_first = outbox.is_empty();
                mutant!(
                    env.config.hooks,
                    is_first = condition(Condition::OutboxIsEmpty)
                );
                if is_first {
                    env.out.push(Effect::SetRetransmitTimer);
                }
                if let Some(message) = outbox.push(submission) {
                    env.send_to_peer(*leader, PeerMsg::Forward(message));
                }
                mutant!(env.config.hooks, write_forwarded(self, env, id, cxid));
            }
        }
    }

    /// Handles a message from the service on another server. Zab's messages are ignored.
    pub fn on_peer(&mut self, env: &mut Env, from: ServerId, message: PeerMsg) {
        match message {
            PeerMsg::Forward(message) => self.on_forward(env, from, message),
            PeerMsg::Accepted { stream, through } => self.on_accepted(env, from, stream, through),
            PeerMsg::StreamRejected { stream } => self.on_stream_rejected(env, from, stream),
            PeerMsg::Touch {
                sessions,
                ticks_ago,
            } => self.on_touch(sessions, ticks_ago),
            PeerMsg::DigestMismatch { zxid } => self.on_digest_mismatch(from, zxid),
            PeerMsg::DeclineLeadership { epoch } => self.on_decline_leadership(from, epoch),
            PeerMsg::Zab(_) => {}
        }
    }

    /// Handles writes that another server has forwarded.
    fn on_forward(&mut self, env: &mut Env, from: ServerId, message: Forward) {
        let Some(leading) = self.leader_state_mut() else {
            return; // The sender will learn about the current leader through Zab.
        };
        let stream = message.stream;
        let response = match leading.on_forward(env.config, from, message) {
            Receipt::Accepted { through } => PeerMsg::Accepted { stream, through },
            Receipt::Rejected => PeerMsg::StreamRejected { stream },
        };
        env.send_to_peer(from, response);
    }

    /// Handles the leader's acknowledgement of the stream's writes up to `through`.
    fn on_accepted(&mut self, env: &mut Env, from: ServerId, stream: StreamId, through: u64) {
        if let Some(ServingRole::Learner { leader, outbox }) =
            self.period.as_mut().map(|period| &mut period.role)
            && (*leader, outbox.stream()) == (from, stream)
            && let Some(message) = outbox.on_accepted(through)
        {
            env.send_to_peer(from, PeerMsg::Forward(message));
        }
    }

    /// Handles the leader's rejection of a stream. Either the leader has lost its state for the
    /// stream, or it mistook a stream from an earlier incarnation for a newer one. The outcome of
    /// the forwarded writes is unknown, so the serving period ends and the clients reconnect.
    fn on_stream_rejected(&mut self, env: &mut Env, from: ServerId, stream: StreamId) {
        if let Some(ServingRole::Learner { leader, outbox }) =
            self.period.as_ref().map(|period| &period.role)
            && (*leader, outbox.stream()) == (from, stream)
        {
            self.end(env);
        }
    }

    /// On the leader, records that these sessions were active on another server `ticks_ago` session
    /// ticks ago.
    pub fn on_touch(&mut self, sessions: Vec<SessionId>, ticks_ago: u32) {
        if let Some(leading) = self.leader_state_mut() {
            for session in sessions {
                leading.expiry.touch(session, ticks_ago);
            }
        }
    }

    /// Retransmits forwarded writes that the leader has not acknowledged.
    pub fn on_retransmit_timeout(&mut self, env: &mut Env) {
        if let Some(ServingRole::Learner { leader, outbox }) =
            self.period.as_ref().map(|period| &period.role)
            && let Some(message) = outbox.retransmission()
        {
            env.send_to_peer(*leader, PeerMsg::Forward(message));
            env.out.push(Effect::SetRetransmitTimer);
        }
    }

    /// Records a new reading of the runtime's clocks.
    pub fn on_clock(&mut self, time: Time) {
        self.clock.on_time(time);
    }

    /// On the leader, queues the deletion of unused container and TTL znodes.
    pub fn sweep(&mut self, config: &Config) {
        if let Some(ServingRole::Leader(leading)) =
            self.period.as_mut().map(|period| &mut period.role)
        {
            leading.sweep(config, &self.clock, &self.tree);
        }
    }

    /// Handles a session tick. The leader expires sessions, and a learner reports its active
    /// sessions to the leader.
    pub fn on_session_timeout(&mut self, env: &mut Env) {
        self.on_local_tick(env);
        self.on_transfer_tick();
        self.report_mismatch(env);
        let touched = std::mem::take(&mut self.touched);
        let before = std::mem::replace(&mut self.touched_before, touched.clone());
        match self.period.as_mut().map(|period| &mut period.role) {
            Some(ServingRole::Leader(leading)) => {
                leading.on_tick(env.config, &self.clock, &self.tree)
            }
            Some(ServingRole::Learner { leader, .. }) => {
                let again = before.into_iter().filter(|s| !touched.contains(s));
                let again: Vec<SessionId> = again.collect();
                for (ticks_ago, sessions) in [(0, touched.into_iter().collect()), (1, again)] {
                    for sessions in sessions.chunks(MAX_TOUCHED_SESSIONS) {
                        let sessions = sessions.to_vec();
                        let touch = PeerMsg::Touch {
                            sessions,
                            ticks_ago,
                        };
                        env.send_to_peer(*leader, touch);
                    }
                }
            }
            None => self.on_leaderless_tick(env.config),
        }
    }
}

#[cfg(test)]
mod tests;
