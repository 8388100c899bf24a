//! The service: sessions, watches and requests over the replicated tree. Deterministic.
//!
//! Spec: `spec/5-service.md`. [`Service`] knows nothing of Zab: it is told when it serves clients and
//! what is committed, and says what to propose. [`replica`] joins the two. What it must never do: read
//! a clock, iterate over anything without an order, or answer a write that is not committed.

#![forbid(clippy::disallowed_types, clippy::disallowed_methods)] // No I/O, clock, thread or chance, in no corner of it.

pub mod clock;
pub mod digest;
pub mod leader;
pub mod message;
pub mod quorum;
pub mod reconfig;
pub mod replica;
pub mod replication;
pub mod requests;
pub mod sessions;
pub mod stats;
pub mod variant;
pub mod watches;

mod keeper;

pub use crate::replica::input::Input;
pub use crate::requests::long_read::LongRead;
pub use message::{ClientInput, ClientOutput, Msg, PeerMsg};
pub use replica::{Replica, ZooKeeper};
pub use stats::Stats;

use crate::clock::{Clock, Time};
use crate::digest::Digests;
use crate::leader::transfer::Aside;
use crate::leader::{Leading, Receipt};
use crate::reconfig::EnsembleStatus;
use crate::requests::classify::{Submission, Write};
use crate::requests::forward::{Forward, Outbox, StreamId};
use crate::sessions::connection::Connection;
use crate::sessions::local::LocalSessions;
use crate::sessions::secret;
use crate::variant::Variant;
use crate::watches::Watches;
use members::Members;
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use std::sync::Arc;
use std::time::Duration;
use types::persistent::{OrdMap, OrdSet};
use types::{Epoch, ServerId, Zxid};
use zab::{History, Snapshot};
use znode::acl::Schemes;
use znode::{ErrorCode, Outcome, SessionId, Tree, Txn};

/// How many sessions one Touch names: it fits in a datagram.
const TOUCHES: usize = 128;

/// What a server knows of itself, and the durations and bounds of its service.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Config {
    /// This server.
    pub sid: ServerId,
    /// Random, and new at each start: it tells this start from every other one. Session ids are made of it.
    pub incarnation: u64,
    /// How often the time of the sessions is counted.
    pub session_tick: Duration,
    /// How long a write waits before it is sent to the leader again. The server's event loop knows better: it goes by how long answers take.
    pub retransmit: Duration,
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    /// Random, and new at each start: what the secret of an ensemble that has none is made of.
    pub entropy: [u8; secret::SECRET_BYTES],
    /// The schemes that access control lists may name beside those that every server knows.
    pub schemes: Schemes,
    /// Whether a server without a leader serves reads to those that ask for no more.
    pub read_only_mode: bool,
    /// After how many transactions a snapshot is handed to Zab.
    pub snap_count: u64,
    /// Whether znodes may have a TTL (`extendedTypesEnabled`).
    pub extended_types: bool,
    /// How often the leader looks for containers and TTL znodes that nobody uses, in milliseconds
    /// (`znode.container.checkIntervalMs`).
    pub container_check_ms: i64,
    /// How many of them it deletes in a minute (`znode.container.maxPerMinute`).
    pub containers_per_minute: u32,
    /// After how many milliseconds a container without a first child goes; 0 is never
    /// (`znode.container.maxNeverUsedIntervalMs`).
    pub container_never_used_ms: i64,
    /// Whether hard quotas are enforced, and soft ones warned of (`enforceQuota`).
    pub enforce_quota: bool,
    /// Whether each read waits until a quorum has confirmed that nothing newer was acknowledged
    /// (`readsThroughQuorum`).
    pub reads_through_quorum: bool,
    /// Whether a new session is one of this server alone (`localSessionsEnabled`).
    pub local_sessions: bool,
    /// Whether it becomes one of the ensemble when it makes an ephemeral (`localSessionsUpgradingEnabled`).
    pub local_sessions_upgrading: bool,
    /// Whether clients are served while this server leads (`leaderServes`).
    pub leader_serves: bool,
    /// The members of the ensemble by the configuration; `None` if this server stands alone.
    pub members: Option<Members>,
    /// Whether clients may replace them (`reconfigEnabled`).
    pub reconfig: bool,
    /// Whether an ensemble must have two voters, because one that has fewer is none (`standaloneEnabled`).
    pub standalone: bool,
    /// Whether the leader writes digests of the tree, and the others compare them (`digest.enabled`).
    pub digests: bool,
    /// After how many bytes of transactions one is, even if they are fewer; 0 is no limit.
    pub snap_size: u64,
    /// Whether clients may ask for what ClickHouse Keeper has beside ZooKeeper's requests (`keeper.operations`).
    pub keeper_operations: bool,
    /// The service as it should be, or what `check mutants` breaks in it. Never written down: what is,
    /// is faithful.
    #[serde(skip)]
    pub variant: Variant,
}

impl Config {
    /// ZooKeeper's defaults for a tickTime: session timeouts of 2 to 20 ticks, a snapshot every
    /// 100,000 transactions or 4 GB.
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
            variant: Variant::Unmodified,
        }
    }
}

/// What the service wants done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    ToClient(Id, ClientOutput),
    ToPeer(ServerId, PeerMsg),
    /// Words for the log of the process.
    Warn(String),
    /// Call [`Service::on_retransmit_timeout`] after [`Config::retransmit`].
    SetRetransmitTimer,
}

/// The surroundings of a step of the service.
pub struct Env<'a> {
    pub config: &'a Config,
    /// The effects of the step, in order.
    pub out: Vec<Effect>,
}

impl<'a> Env<'a> {
    /// A step without effects so far.
    pub fn new(config: &'a Config) -> Self {
        let out = Vec::new();
        Self { config, out }
    }

    fn tell_client(&mut self, connection: Id, output: ClientOutput) {
        self.out.push(Effect::ToClient(connection, output));
    }

    fn tell_peer(&mut self, peer: ServerId, message: PeerMsg) {
        self.out.push(Effect::ToPeer(peer, message));
    }
}

/// The service of one server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Service {
    tree: Tree,
    /// The last transaction that the tree includes.
    applied: Zxid,
    /// How many periods of serving there were.
    periods: u64,
    period: Option<Period>,
    connections: OrdMap<Id, Connection>,
    /// The connection of each session that is open here.
    sessions: OrdMap<SessionId, Id>,
    /// The sessions that are this server's alone.
    local: LocalSessions,
    /// The connections that wait for their session, by the cxid of the transaction.
    openings: OrdMap<i32, Id>,
    watches: Watches,
    /// How many sessions were asked for here since the start.
    sessions_made: u64,
    /// How many openings there were, round and round: see [`Self::next_ticket`].
    tickets: i32,
    clock: Clock,
    digests: Digests,
    /// The sessions whose clients were heard of since the last session tick, and in the one before:
    /// a Touch may be lost.
    touched: OrdSet<SessionId>,
    touched_before: OrdSet<SessionId>,
    /// How many session ticks there was no leader, up to the bound of [`read_only`]; 0 without that mode.
    leaderless: u8,
    /// Whether it leaves leading to others, because somebody has asked for it.
    aside: Option<Aside>,
}

/// A time in which a server serves clients, under one leader and without a break.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Period {
    stream: StreamId,
    rank: Rank,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Rank {
    Learner { leader: ServerId, outbox: Outbox },
    Leader(Box<Leading>),
}

impl Service {
    /// The service of a server that starts with a tree.
    pub fn new(tree: Tree, applied: Zxid) -> Self {
        Self {
            tree,
            applied,
            periods: 0,
            period: None,
            connections: OrdMap::new(),
            sessions: OrdMap::new(),
            local: LocalSessions::default(),
            openings: OrdMap::new(),
            watches: Watches::default(),
            sessions_made: 0,
            tickets: 0,
            clock: Clock::default(),
            digests: Digests::default(),
            touched: OrdSet::new(),
            touched_before: OrdSet::new(),
            leaderless: 0,
            aside: None,
        }
    }

    /// The service of a server that starts with a history: with the tree of its snapshot.
    pub fn recover(history: &History<ZooKeeper>) -> Self {
        let Snapshot { zxid, state } = history.snapshot();
        let mut service = Self::new(state.clone(), *zxid);
        // What nobody has asked for has no time.
        let mut times = history.entries().iter().rev().map(|entry| entry.txn.time);
        let last_stamp = times.find(|time| *time > 0);
        service.clock.start(state, history.last_zxid(), last_stamp);
        service.digests.recovered = history.last_zxid();
        service
    }

    /// The tree after [`Self::applied`].
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    /// The sessions that are this server's alone.
    pub fn local_sessions(&self) -> &LocalSessions {
        &self.local
    }

    /// The last transaction that the tree includes.
    pub fn applied(&self) -> Zxid {
        self.applied
    }

    /// The leader of the present period of serving; `None` while clients are not served.
    pub fn leader(&self, me: ServerId) -> Option<ServerId> {
        self.period.as_ref().map(|period| match &period.rank {
            Rank::Learner { leader, .. } => *leader,
            Rank::Leader(_) => me,
        })
    }

    /// The stream in which this server's writes reach the leader; `None` while clients are not served.
    pub fn stream(&self) -> Option<StreamId> {
        self.period.as_ref().map(|period| period.stream)
    }

    /// The writes that are on their way to the leader, if this server follows one: see [`Outbox::under_way`].
    pub fn forwarded_in_flight(&self) -> Option<(StreamId, u64, u64)> {
        match &self.period.as_ref()?.rank {
            Rank::Learner { outbox, .. } => {
                let (first, end) = outbox.under_way();
                Some((outbox.stream(), first, end))
            }
            Rank::Leader(_) => None,
        }
    }

    /// The last transaction that was proposed, if this is the leader's service.
    pub fn proposed(&self) -> Option<Zxid> {
        match &self.period.as_ref()?.rank {
            Rank::Leader(leading) => Some(leading.proposed()),
            Rank::Learner { .. } => None,
        }
    }

    /// Whether clients are sent to other servers: there is nobody to serve them under, or this server
    /// leads and is told to do no more than that.
    fn sends_clients_away(&self, config: &Config) -> bool {
        match &self.period {
            None => true,
            Some(period) => !config.leader_serves && matches!(period.rank, Rank::Leader(_)),
        }
    }

    /// From now on clients are served under `leader`. `epoch` is the current epoch.
    pub fn begin_following(&mut self, env: &mut Env, leader: ServerId, epoch: Epoch) {
        self.end(env);
        self.end_aside_before(epoch);
        let stream = self.next_stream(env.config);
        let outbox = Outbox::new(stream, epoch);
        let rank = Rank::Learner { leader, outbox };
        self.period = Some(Period { stream, rank });
    }

    /// From now on clients are served, and this server leads. `epoch` is the current epoch, and
    /// `in_flight` what the history holds after [`Self::applied`].
    pub fn begin_leading<'a>(
        &mut self,
        env: &mut Env,
        epoch: Epoch,
        in_flight: impl Iterator<Item = (Zxid, &'a Txn)>,
    ) {
        self.end(env);
        self.end_aside_before(epoch);
        let mut tree = self.tree.clone();
        let mut proposed = self.applied;
        for (zxid, txn) in in_flight {
            // The clients of these have gone: nobody is answered.
            let _ = tree.apply(zxid, txn);
            proposed = zxid;
        }
        let mut leading = Leading::new(epoch, tree, proposed, &self.clock);
        if env.config.members.is_some() {
            leading.show_members();
        }
        leading.end_owners_without_session();
        for (&session, &timeout_ms) in self.tree.sessions() {
            if env.config.variant == Variant::OldSessionsUntracked {
                break;
            }
            leading.watch_over(env.config, session, timeout_ms);
        }
        let stream = self.next_stream(env.config);
        let rank = Rank::Leader(Box::new(leading));
        self.period = Some(Period { stream, rank });
    }

    /// Clients are not served any more: every connection is closed. The sessions live on, but for local ones.
    pub fn end(&mut self, env: &mut Env) {
        if env.config.variant == Variant::InDoubtWriteFails {
            for id in self.connections.keys().copied().collect::<Vec<_>>() {
                self.dismiss(env, id, ErrorCode::SessionMoved);
            }
        }
        self.period = None;
        self.leaderless = 0;
        for &connection in self.connections.keys() {
            env.tell_client(connection, ClientOutput::Close);
        }
        self.connections.clear();
        self.sessions.clear();
        self.local = LocalSessions::default();
        self.openings.clear();
        self.touched.clear();
        self.touched_before.clear();
        self.watches = Watches::default();
    }

    /// The tree is replaced by a later one.
    pub fn restore(&mut self, env: &mut Env, tree: Tree, applied: Zxid) {
        // Nobody can say any more who is to be told of what happened in between.
        if env.config.variant != Variant::RestoreKeepsConnections {
            self.end(env);
        }
        self.tree = tree;
        self.clock.restore(&self.tree);
        self.digests.restore();
        if env.config.variant != Variant::RestoreKeepsZxid {
            self.applied = applied;
        }
    }

    fn next_stream(&mut self, config: &Config) -> StreamId {
        self.periods += 1;
        StreamId {
            incarnation: config.incarnation,
            period: self.periods,
        }
    }

    /// The next transaction to propose, if this is the leader's service and a write waits. It gets
    /// `zxid`, and must be proposed.
    pub fn next_proposal(
        &mut self,
        env: &mut Env,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
    ) -> Option<Txn> {
        let Rank::Leader(leading) = &mut self.period.as_mut()?.rank else {
            return None;
        };
        if env.config.variant == Variant::ValidateAgainstCommitted {
            leading.judge_by(&self.tree);
        }
        leading.on_committed(self.applied);
        let (txn, warnings) =
            leading.next_proposal(env.config, zxid, ensemble, &self.tree, &self.clock)?;
        env.out.extend(warnings.into_iter().map(Effect::Warn));
        self.announce_resignation(env, zxid);
        Some(txn)
    }

    /// Everything up to this is on the disk of this server.
    pub fn on_saved(&mut self, saved: Zxid) {
        if let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank) {
            leading.on_saved(saved);
        }
    }

    /// Zab has added a transaction of its own to what this leader's service has proposed.
    pub fn take_in(&mut self, zxid: Zxid, txn: &Txn) {
        if let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank) {
            leading.take_in(zxid, txn);
        }
    }

    /// Hands a write to the leader.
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
        match &mut period.rank {
            Rank::Leader(leading) => {
                leading.submit(env.config.sid, env.config.incarnation, submission);
            }
            Rank::Learner { leader, outbox } => {
                if outbox.is_empty() && env.config.variant != Variant::NoForwardRetransmit {
                    env.out.push(Effect::SetRetransmitTimer);
                }
                if let Some(message) = outbox.push(submission) {
                    env.tell_peer(*leader, PeerMsg::Forward(message));
                }
                if env.config.variant == Variant::ReplyWhenForwarded {
                    self.answer_first(env, id, self.applied, cxid, Ok(Outcome::Deleted));
                }
            }
        }
    }

    /// Takes what the service of another server says; what its Zab says is not for here.
    pub fn on_peer(&mut self, env: &mut Env, from: ServerId, message: PeerMsg) {
        match message {
            PeerMsg::Forward(message) => self.on_forward(env, from, message),
            PeerMsg::Accepted { stream, through } => self.on_accepted(env, from, stream, through),
            PeerMsg::StreamRejected { stream } => self.on_refused(env, from, stream),
            PeerMsg::Touch {
                sessions,
                ticks_ago,
            } => self.on_touch(sessions, ticks_ago),
            PeerMsg::DigestMismatch { zxid } => self.on_differs(from, zxid),
            PeerMsg::DeclineLeadership { epoch } => self.on_stand_aside(from, epoch),
            PeerMsg::Zab(_) => {}
        }
    }

    /// Writes of another server's clients.
    fn on_forward(&mut self, env: &mut Env, from: ServerId, message: Forward) {
        let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank)
        else {
            return; // The sender will hear from Zab who leads.
        };
        let stream = message.stream;
        let answer = match leading.on_forward(env.config, from, message) {
            Receipt::Accepted { through } => PeerMsg::Accepted { stream, through },
            Receipt::Refused => PeerMsg::StreamRejected { stream },
        };
        env.tell_peer(from, answer);
    }

    /// The leader has given every write of the stream up to `through` its place.
    fn on_accepted(&mut self, env: &mut Env, from: ServerId, stream: StreamId, through: u64) {
        if let Some(Rank::Learner { leader, outbox }) =
            self.period.as_mut().map(|period| &mut period.rank)
            && (*leader, outbox.stream()) == (from, stream)
            && let Some(message) = outbox.on_accepted(through)
        {
            env.tell_peer(from, PeerMsg::Forward(message));
        }
    }

    /// The leader has lost what it knew of this stream, or has taken what an earlier start had sent for a later one. Which
    /// writes have a place nobody can say now: the period ends, and the clients come back.
    fn on_refused(&mut self, env: &mut Env, from: ServerId, stream: StreamId) {
        if let Some(Rank::Learner { leader, outbox }) =
            self.period.as_ref().map(|period| &period.rank)
            && (*leader, outbox.stream()) == (from, stream)
        {
            self.end(env);
        }
    }

    /// The clients of these sessions were heard of at another server.
    pub fn on_touch(&mut self, sessions: Vec<SessionId>, ticks_ago: u32) {
        if let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank) {
            for session in sessions {
                leading.expiry.touch(session, ticks_ago);
            }
        }
    }

    /// Some writes may have been lost on their way.
    pub fn on_retransmit_timeout(&mut self, env: &mut Env) {
        if let Some(Rank::Learner { leader, outbox }) =
            self.period.as_ref().map(|period| &period.rank)
            && let Some(message) = outbox.retransmission()
        {
            env.tell_peer(*leader, PeerMsg::Forward(message));
            env.out.push(Effect::SetRetransmitTimer);
        }
    }

    /// The runtime has looked at its clocks.
    pub fn on_clock(&mut self, time: Time) {
        self.clock.on_time(time);
    }

    /// The leader looks for containers and TTL znodes that nobody uses.
    pub fn sweep(&mut self, config: &Config) {
        if let Some(Rank::Leader(leading)) = self.period.as_mut().map(|period| &mut period.rank) {
            leading.sweep(config, &self.clock, &self.tree);
        }
    }

    /// A session tick has passed: the leader counts it, the others tell the leader which clients they
    /// have heard of.
    pub fn on_session_timeout(&mut self, env: &mut Env) {
        self.on_local_tick(env);
        self.on_tick_aside();
        self.tell_of_mismatch(env);
        let touched = std::mem::take(&mut self.touched);
        let before = std::mem::replace(&mut self.touched_before, touched.clone());
        match self.period.as_mut().map(|period| &mut period.rank) {
            Some(Rank::Leader(leading)) => leading.on_tick(env.config, &self.clock, &self.tree),
            Some(Rank::Learner { leader, .. }) => {
                let again = before
                    .into_iter()
                    .filter(|session| !touched.contains(session));
                let again: Vec<SessionId> = again.collect();
                for (ticks_ago, sessions) in [(0, touched.into_iter().collect()), (1, again)] {
                    for sessions in sessions.chunks(TOUCHES) {
                        let sessions = sessions.to_vec();
                        env.tell_peer(
                            *leader,
                            PeerMsg::Touch {
                                sessions,
                                ticks_ago,
                            },
                        );
                    }
                }
            }
            None => self.on_leaderless_tick(env.config),
        }
    }
}

#[cfg(test)]
mod tests;
