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
//! | [`forwarding`] | the transfer of writes from a learner to the leader |
//! | [`watches`] | watches and the events that they fire |
//! | [`tenants`] | the limits that an operator has set for identities and subtrees |
//! | [`leader`] | work that only the leader does |
//! | [`jobs`] | long work, which runs in slices |
//! | [`capacity`] | the amount of data that the ensemble can hold |
//! | [`replication`] | the interface to the replicated log |
//!
//! The service has no hidden inputs: no clock, I/O, randomness or hash map iteration. The model
//! checker can therefore run the same code as the server. A client gets the response to a write
//! only after the write is committed.
//!
//! Spec: `spec/service/service.md`.

// This lint keeps the crate deterministic.
#![forbid(clippy::disallowed_types, clippy::disallowed_methods)]
// Only `mutant!` statements read some variables. The build with the feature checks these lints.
#![cfg_attr(
    not(feature = "mutants"),
    allow(unused_variables, unused_mut, clippy::let_and_return)
)]

pub mod capacity;
pub mod clock;
pub mod digest;
pub mod forwarding;
#[cfg(feature = "mutants")]
pub mod hooks;
pub mod jobs;
pub mod journal;
pub mod leader;
pub mod message;
pub mod quorum;
pub mod reconfig;
pub mod replica;
pub mod replication;
pub mod requests;
pub mod sessions;
pub mod stats;
pub mod tenants;
pub mod version;
pub mod watches;

mod addresses;
mod config;
mod env;
mod payload;
mod state;

pub use crate::replica::input::Input;
pub use crate::requests::long_read::LongRead;
pub use config::Config;
pub use env::{Effect, Env};
pub use message::{ClientInput, ClientOutput, Msg, Output, PeerMsg, Warning};
pub use payload::TreePayload;
pub use replica::Replica;
pub use state::Service;
pub use stats::Stats;

use crate::capacity::{Capacities, Resources};
use crate::clock::Time;
use crate::forwarding::Forwarder;
use crate::forwarding::StreamId;
use crate::leader::LeaderState;
use crate::message::Touch;
use crate::reconfig::EnsembleStatus;
use crate::requests::classify::{Submission, Write};
use crate::state::{LastTransactions, LocalSessions, ServingRole};
use keepright_data::znode::{SessionId, Tree, Txn};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{History, Snapshot, mutant};
use stateright::actor::Id;
use std::sync::Arc;

impl Service {
    /// Creates a service with a tree that includes the transactions up to `applied`.
    pub fn new(tree: Tree, applied: Zxid) -> Self {
        let mut clock = clock::Clock::default();
        clock.restore(&tree);
        Self {
            clock,
            version: version::of_tree(&tree),
            tree,
            applied,
            last_transactions: LastTransactions::after(applied),
            ..Self::default()
        }
    }

    /// Creates a service from the snapshot of a recovered history.
    pub fn recover(history: &History<TreePayload>) -> Self {
        let Snapshot { zxid, state } = history.snapshot();
        let mut service = Self::new(state.clone(), *zxid);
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

    /// Returns the known capacities, or `None` if the runtime reports no resources.
    pub fn capacities(&self) -> Option<&Capacities> {
        self.capacities.as_deref()
    }

    /// Returns the resources that the runtime has last reported.
    pub fn resources(&self) -> Resources {
        self.capacities().map(|it| it.resources).unwrap_or_default()
    }

    /// Returns the zxid of the last applied transaction.
    pub fn applied(&self) -> Zxid {
        self.applied
    }

    /// Returns the leader of the current serving period, or `None` if the server is not serving.
    /// `me` is this server's id.
    pub fn leader(&self, me: ServerId) -> Option<ServerId> {
        match &self.role {
            ServingRole::NotServing => None,
            ServingRole::Learner(forwarder) => Some(forwarder.leader()),
            ServingRole::Leader(_) => Some(me),
        }
    }

    /// Returns whether the server is in a serving period.
    pub fn is_serving(&self) -> bool {
        !matches!(self.role, ServingRole::NotServing)
    }

    /// Returns the stream that carries this server's writes to the leader, or `None` if the
    /// server is not serving.
    pub fn stream(&self) -> Option<StreamId> {
        self.is_serving().then_some(self.period)
    }

    /// On a learner, returns its stream and the half-open range of sequence numbers that it has
    /// forwarded without an acknowledgement.
    pub fn forwarded_in_flight(&self) -> Option<(StreamId, u64, u64)> {
        let outbox = self.forwarder()?.outbox();
        let (first, end) = outbox.in_flight();
        Some((outbox.stream(), first, end))
    }

    /// On the leader, returns the zxid of the last proposed transaction.
    pub fn proposed(&self) -> Option<Zxid> {
        Some(self.leader_state()?.proposed)
    }

    fn forwarder(&self) -> Option<&Forwarder> {
        match &self.role {
            ServingRole::Learner(forwarder) => Some(forwarder),
            ServingRole::Leader(_) | ServingRole::NotServing => None,
        }
    }

    fn leader_state(&self) -> Option<&LeaderState> {
        match &self.role {
            ServingRole::Leader(leading) => Some(leading),
            ServingRole::Learner(_) | ServingRole::NotServing => None,
        }
    }

    /// Starts a serving period as a learner of `leader`. `epoch` is the current epoch.
    pub fn begin_following(&mut self, env: &mut Env, leader: ServerId, epoch: Epoch) {
        self.begin_period(env, epoch);
        let forwarder = Forwarder::new(env.config.forwarding, leader, self.period, epoch);
        self.role = ServingRole::Learner(forwarder);
        self.review_addresses(env);
        self.resume(env);
    }

    /// Starts a serving period as the leader. `epoch` is the current epoch, and `in_flight` holds
    /// the history after [`Self::applied`].
    pub fn begin_leading<'a>(
        &mut self,
        env: &mut Env,
        epoch: Epoch,
        in_flight: impl Iterator<Item = (Zxid, &'a Txn)>,
    ) {
        if !env.config.leader_serves {
            self.end(env);
        }
        self.begin_period(env, epoch);
        let mut tree = self.tree.clone();
        let mut last = self.last_transactions.clone();
        let mut proposed = self.applied;
        for (zxid, txn) in in_flight {
            // The outcome is ignored here. The client gets its response after the commit.
            let _ = tree.apply_unwatched(zxid, txn);
            last.record(zxid, txn, &tree);
            proposed = zxid;
        }
        let mut leading = LeaderState::new(env.config, epoch, tree, proposed, last, self);
        leading.expire_sessions(env, &self.tree);
        mutant!(env.config.hooks, leader_started(&mut leading));
        self.role = ServingRole::Leader(Box::new(leading));
        self.clean_up(env);
        self.review_addresses(env);
        self.resume(env);
    }

    /// Ends the previous serving period and starts a new stream.
    fn begin_period(&mut self, env: &mut Env, epoch: Epoch) {
        self.suspend(env);
        self.epoch = epoch;
        self.period = self.period.next(env.config.incarnation);
    }

    /// Ends the serving period and closes every client connection. Global sessions stay open, but
    /// local sessions end.
    pub fn end(&mut self, env: &mut Env) {
        // Pending writes get no response, because they may or may not be committed later.
        mutant!(env.config.hooks, period_ending(self, env));
        self.role = ServingRole::NotServing;
        self.leaderless = 0;
        self.close_all(env);
    }

    /// Closes every client connection, and ends the hold and the local sessions.
    fn close_all(&mut self, env: &mut Env) {
        self.deliver_events(env);
        self.watches.close_all();
        self.holding.end(self.connections.keys().copied());
        self.send_closes(env);
        self.connections.clear();
        self.connection_of.clear();
        self.local = LocalSessions::default();
        self.handshakes.end_all();
        self.sessions.take_touched();
    }

    /// Replaces the tree with a later snapshot and ends the serving period.
    pub fn restore(&mut self, env: &mut Env, tree: Tree, applied: Zxid) {
        let old = std::mem::replace(&mut self.tree, tree);
        let seen = std::mem::replace(&mut self.applied, applied);
        self.last_transactions = LastTransactions::after(applied);
        self.sessions.on_skipped();
        self.version = version::of_tree(&self.tree);
        self.clock.restore(&self.tree);
        self.digests.restore();
        self.quota_count.take();
        mutant!(env.config.hooks, return restored());
        self.suspend(env);
        self.on_gap(env, seen);
        self.fire_missed_watches(env, &old, seen);
    }

    /// On the leader, returns the next transaction if a write is ready. The caller must propose it
    /// with `zxid`.
    pub fn next_proposal(
        &mut self,
        env: &mut Env,
        zxid: Zxid,
        ensemble: &dyn Fn() -> EnsembleStatus,
    ) -> Option<Txn> {
        let ServingRole::Leader(leading) = &mut self.role else {
            return None;
        };
        let config = env.config;
        mutant!(config.hooks, before_prepare(&mut leading.tree, &self.tree));
        leading.waiting.on_committed(self.applied);
        if let Some(capacities) = &self.capacities {
            leading.limit = capacities.limit?;
        }
        let ensemble = &|| EnsembleStatus {
            too_small: (self.capacities.as_ref()).map_or(ServerSet::EMPTY, |it| {
                it.too_small(self.tree.logical_size())
            }),
            ..ensemble()
        };
        let moves = (self.moves).filtered(|it| leading.may_store(env.config.sid, it));
        let txn = leading.next_proposal(env, zxid, ensemble, &self.clock, &moves)?;
        if let Some(capacities) = &mut self.capacities {
            capacities.rejections += std::mem::take(&mut leading.rejections);
        }
        Some(txn)
    }

    /// On the leader, records a transaction that Zab proposed by itself.
    pub fn record_proposal(&mut self, zxid: Zxid, txn: &Txn) {
        if let ServingRole::Leader(leading) = &mut self.role {
            leading.record_proposal(zxid, txn);
        }
    }

    /// Continues the [jobs] that do not need the replicated log.
    pub fn run_jobs(&mut self, env: &mut Env) {
        self.send_closes(env);
        self.visit_connections(env);
        self.complete_round(env);
        self.expire_local_sessions(env);
        if let ServingRole::Leader(leading) = &mut self.role {
            leading.expire_sessions(env, &self.tree);
        }
        self.clean_up(env);
        self.restore_watches(env);
        self.deliver_events(env);
        self.watches.remove_closed(&mut env.budget);
    }

    /// Sends a write that the server makes on behalf of the connection `id`.
    fn submit(&mut self, env: &mut Env, id: Id, cxid: i32, write: Write) {
        let Some(connection) = self.connections.get(&id) else {
            return; // The connection has been closed.
        };
        let is_local = self.local.contains(connection.session);
        let submission = connection.submission(id, is_local, cxid, write);
        self.send(env, submission);
    }

    /// Queues a write on the leader, or forwards it to the leader.
    fn send(&mut self, env: &mut Env, submission: Arc<Submission>) {
        let id = submission.connection;
        let cxid = submission.cxid;
        match &mut self.role {
            ServingRole::NotServing => {}
            ServingRole::Leader(leading) => {
                leading.submit(env.config.sid, env.config.incarnation, submission);
            }
            ServingRole::Learner(forwarder) => {
                forwarder.send(env, submission);
                mutant!(env.config.hooks, write_forwarded(self, env, id, cxid));
            }
        }
    }

    /// Handles a message from the service on another server. Zab's messages are ignored.
    pub fn on_peer(&mut self, env: &mut Env, from: ServerId, message: PeerMsg) {
        match &mut self.role {
            ServingRole::Leader(leading) => match message {
                PeerMsg::Forward(message) => {
                    let response = leading.on_forward(from, message);
                    env.send_to_peer(from, response);
                }
                PeerMsg::DigestMismatch { zxid } => leading.on_digest_mismatch(from, zxid),
                PeerMsg::Touch(touch) => self.on_touch(touch.sessions),
                PeerMsg::LeaderAddress { shown, used } => {
                    self.on_leader_address(env.config, shown, used)
                }
                PeerMsg::AddressConfirmation(address) => {
                    leading.on_address_confirmation(&self.moves, from, address)
                }
                _ => {} // The other messages are for learners.
            },
            ServingRole::Learner(forwarder) => {
                if let PeerMsg::AddressQuery(address) = message {
                    self.on_address_query(env, from, address);
                } else if forwarder.on_peer(env, from, message, self.epoch).is_break() {
                    self.suspend(env);
                }
            }
            // The sender will learn about the current leader through Zab.
            ServingRole::NotServing => {}
        }
    }

    /// Returns the messages that request a renewal of `sessions` now.
    pub fn touches(&self, config: &Config, sessions: &[SessionId]) -> Vec<Touch> {
        sessions::lifetime::touches(config, self.now_ms(), sessions)
    }

    /// On the leader, restarts the timeouts of these sessions.
    pub fn on_touch(&mut self, sessions: Vec<SessionId>) {
        if let ServingRole::Leader(leading) = &mut self.role {
            for session in sessions {
                leading.countdowns.touch(session);
            }
        }
    }

    /// Retransmits forwarded writes that the leader has not acknowledged.
    pub fn on_retransmit_timeout(&mut self, env: &mut Env) {
        if let Some(forwarder) = self.forwarder() {
            forwarder.on_retransmit_timeout(env);
        }
    }

    /// Returns the monotonic time since the first clock reading, in milliseconds.
    pub fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    /// Records a new reading of the runtime's clocks.
    pub fn on_clock(&mut self, time: Time) {
        self.clock.on_time(time);
    }

    /// Handles a session tick. The leader expires sessions, and a learner reports its active
    /// sessions to the leader.
    pub fn on_session_timeout(&mut self, env: &mut Env) {
        self.on_local_tick(env);

        self.report_mismatch(env);
        self.review_addresses(env);
        if !self.is_serving() {
            // The activity stays unreported until the next serving period.
            self.on_hold_tick(env);
            return self.on_leaderless_tick(env);
        }
        self.holding.on_serving_tick();
        let touched = self.sessions.take_touched();
        match &mut self.role {
            ServingRole::Leader(leading) => {
                leading.on_tick(env, &self.tree);
                self.on_cleanup_tick(env);
            }
            ServingRole::Learner(forwarder) => {
                let leader = forwarder.leader();
                for touch in self.touches(env.config, &Vec::from_iter(touched)) {
                    env.send_to_peer(leader, PeerMsg::Touch(touch));
                }
            }
            ServingRole::NotServing => {}
        }
    }
}

#[cfg(test)]
mod tests;
