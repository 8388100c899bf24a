//! The lifetime of global sessions, which ensures that a lock has one holder.
//!
//! A client believes in its lock until it has received nothing for its *read timeout*, which is two
//! thirds of the session timeout *T*. Another client can take the lock once the session has expired.
//! Four rules keep these two periods apart:
//!
//! 1. **A session expires only after a whole countdown** (`countdowns`). It is longer than *T*, and
//!    the leader restarts it for each renewal. A new leader starts all countdowns again.
//! 2. **A renewal needs a quorum** (`renewal`). The leader grants it after it has restarted the
//!    countdown, and after a quorum has confirmed that no later leader was counting yet.
//! 3. **A server sends to a client only within a lease** (`lease`). The lease starts when the server
//!    requests a renewal that is then granted, and lasts for about *T*/3. The read timeout of the
//!    last message therefore ends before the countdown. The runtime checks the lease again when it
//!    writes to the socket. A client whose ping is overdue gets its events without a lease, and the
//!    server closes its connection before the countdown can end. The responses to closeSession and
//!    to a failed authentication need no lease, because the client stops after them.
//! 4. **A new leader shortens a countdown only with a quorum** (`inquiry`). Each of those servers
//!    has measured a whole countdown since the last renewal in which it took part (`silence`). That
//!    quorum shares a server with the quorum of every renewal.
//!
//! Other modules only report facts, through the methods of [`Sessions`] and [`Countdowns`]. A [`Step`]
//! reads the service and the protocol, and returns its [effects](Effect). All output of the actor for
//! clients passes through [`Step::send_to_client`]. Only the runtime checks the lease for a response
//! from a [read view](crate::requests::view).
//!
//! Spec: `spec/service/leases.md`.

mod countdowns;
mod inquiry;
mod lease;
mod renewal;
mod silence;
mod table;

pub use countdowns::Countdowns;
pub(crate) use renewal::touches;

use crate::forwarding::StreamId;
use crate::jobs::Budget;
use crate::requests::connection::Connection;
use crate::state::{LocalSessions, ServingRole};
use crate::{ClientOutput, Config, Env, PeerMsg, Service, TreePayload, Warning};
use keepright_data::znode::{SessionId, Tree, Txn};
use keepright_types::persistent::{OrdMap, OrdSet};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId};
use keepright_zab::Zab;
use renewal::Renewals;
use silence::Silences;
use stateright::actor::Id;
use std::time::Duration;
use table::Leases;

/// Maximum number of sessions in one message. A longer list is split into several messages.
const MAX_SESSIONS_PER_MESSAGE: usize = 128;

/// What one server knows about the lifetime of the global sessions. A leader also has
/// [`Countdowns`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Sessions {
    /// The sessions with client activity since the last session tick of a serving period.
    touched: OrdSet<SessionId>,
    renewals: Renewals,
    leases: Leases,
    silences: Silences,
}

/// An action that a [`Step`] requests from the replica.
pub(crate) enum Effect {
    ToPeer(ServerId, PeerMsg),
    ToClient(Id, ClientOutput),
    /// The runtime may write to the connection for this time, or without a limit.
    Lease(Id, Option<Duration>),
    /// The service must close the connection.
    Close(Id),
    /// The service must forget the connection, which is closed already.
    Forget(Id),
    Warn(Warning),
}

/// The effects of one step. Most steps have only a response, which then needs no allocation.
pub(crate) type Effects = smallvec::SmallVec<Effect, 2>;

/// The replication protocol, as a step may read it.
#[derive(Clone, Copy)]
pub(crate) struct Protocol<'a> {
    pub(crate) actor: &'a Zab<TreePayload>,
    pub(crate) state: &'a keepright_zab::State<TreePayload>,
}

/// The parts of the service that a step may read.
struct Facts<'a> {
    tree: &'a Tree,
    connections: &'a OrdMap<Id, Connection>,
    connection_of: &'a OrdMap<SessionId, Id>,
    local: &'a LocalSessions,
    /// The leader of the current serving period.
    leader: Option<ServerId>,
    epoch: Epoch,
    period: StreamId,
    now_ms: i64,
    /// The memory for queued watch events, in bytes.
    event_limit: usize,
}

/// The state that only a leader has.
struct Leading<'a> {
    countdowns: &'a mut Countdowns,
    /// The tree with all proposed transactions.
    proposed: &'a Tree,
}

/// One change of the [`Sessions`].
pub(crate) struct Step<'a> {
    touched: &'a mut OrdSet<SessionId>,
    renewals: &'a mut Renewals,
    leases: &'a mut Leases,
    silences: &'a mut Silences,
    leading: Option<Leading<'a>>,
    service: Facts<'a>,
    zab: Protocol<'a>,
    config: &'a Config,
    budget: &'a mut Budget,
    effects: &'a mut Effects,
}

impl Sessions {
    /// Records activity of a client, which the next tick reports.
    pub(crate) fn touch(&mut self, session: SessionId) {
        // Inserting a session again would copy a shared set.
        if !self.touched.contains(&session) {
            self.touched.insert(session);
        }
    }

    pub(crate) fn touched(&self) -> &OrdSet<SessionId> {
        &self.touched
    }

    /// Removes the sessions that have been active since the last call.
    pub(crate) fn take_touched(&mut self) -> OrdSet<SessionId> {
        std::mem::take(&mut self.touched)
    }

    /// Returns the connections whose output waits for a lease.
    pub(crate) fn blocked(&self) -> &OrdSet<Id> {
        &self.leases.blocked
    }

    /// Records a committed transaction, which `tree` includes.
    pub(crate) fn on_applied(&mut self, txn: &Txn, tree: &Tree) {
        let is_open = || tree.sessions().contains_key(&txn.session);
        self.silences.on_applied(txn, is_open);
    }

    /// Records that the server has skipped transactions, and may thus have missed a renewal.
    pub(crate) fn on_skipped(&mut self) {
        self.silences.restart();
    }

    /// Returns the time of `Clock::now_ms` from which [`Step::on_deadline`] has work.
    pub(crate) fn deadline_ms(&self) -> Option<i64> {
        self.leases.late.get_min().map(|(close_ms, _)| *close_ms)
    }

    #[cfg(test)]
    pub(crate) fn has_timed_out(
        &self,
        session: SessionId,
        tick: Duration,
        timeout_ms: i32,
    ) -> bool {
        self.silences.has_timed_out(session, tick, timeout_ms)
    }
}

impl<'a> Step<'a> {
    pub(crate) fn new(
        service: &'a mut Service,
        env: &'a mut Env,
        zab: Protocol<'a>,
        effects: &'a mut Effects,
    ) -> Self {
        let facts = Facts {
            leader: service.leader(env.config.sid),
            now_ms: service.now_ms(),
            event_limit: service.event_limit(env.config),
            tree: &service.tree,
            connections: &service.connections,
            connection_of: &service.connection_of,
            local: &service.local,
            epoch: service.epoch,
            period: service.period,
        };
        let leading = match &mut service.role {
            ServingRole::Leader(state) => Some(Leading {
                countdowns: &mut state.countdowns,
                proposed: &state.tree,
            }),
            ServingRole::Learner(_) | ServingRole::NotServing => None,
        };
        let sessions = &mut service.sessions;
        Self {
            touched: &mut sessions.touched,
            renewals: &mut sessions.renewals,
            leases: &mut sessions.leases,
            silences: &mut sessions.silences,
            leading,
            service: facts,
            zab,
            config: env.config,
            budget: &mut env.budget,
            effects,
        }
    }

    /// Observes a message from a server, which may be this one. Returns it unless it concerns only
    /// the sessions.
    pub(crate) fn on_peer(&mut self, from: ServerId, message: PeerMsg) -> Option<PeerMsg> {
        self.record_contact(from);
        match message {
            PeerMsg::Touch(touch) => self.on_touch(from, touch),
            PeerMsg::Renewal(id, step) => self.on_renewal_step(from, id, step),
            PeerMsg::SilenceQuery(query) => self.on_silence_query(from, query),
            PeerMsg::SilenceReport(report) => self.on_silence_report(from, report),
            other => return Some(other),
        }
        None
    }

    /// Handles a session tick. It must precede the tick of the service, which counts down.
    pub(crate) fn on_tick(&mut self) {
        self.record_contact(self.config.sid); // It may be the only voter.
        let is_serving = self.service.leader.is_some();
        self.silences.on_tick(self.service.now_ms, is_serving);
        self.renew_on_tick();
    }

    /// Handles a heartbeat. A request for a renewal, or its response, may have been lost.
    pub(crate) fn on_heartbeat(&mut self) {
        self.release_late_clients();
        self.renewals.queue(self.leases.awaited());
    }

    /// Handles the start of a serving period. The requests of the previous one may have been lost.
    pub(crate) fn on_new_period(&mut self) {
        self.renewals.queue(self.renewals.due());
    }

    /// Runs one slice of each job that reviews renewals, before the step's output is sent.
    pub(crate) fn review(&mut self) {
        self.restart_interrupted_renewals();
        let due = self.review_renewals();
        self.send_touches(&due);
    }

    /// Runs one slice of each job that serves waiting output, after the step's output is sent.
    pub(crate) fn finish(&mut self) {
        self.release_withheld();
        self.renew_queued();
    }

    /// Returns the timeout in milliseconds of a global or local session that is open.
    fn timeout_ms(&self, session: SessionId) -> Option<i32> {
        let global = self.service.tree.sessions().get(&session).copied();
        global.or_else(|| self.service.local.timeout_ms(session))
    }

    /// Sends a message to a server, or handles it at once if that is this server.
    fn send_to_peer(&mut self, to: ServerId, message: PeerMsg) {
        if to == self.config.sid {
            self.on_peer(to, message);
        } else {
            self.effects.push(Effect::ToPeer(to, message));
        }
    }

    fn warn(&mut self, message: &'static str, detail: String) {
        self.effects.push(Effect::Warn(Warning { message, detail }));
    }
}

impl Protocol<'_> {
    /// Leader: returns the voters that follow it and are not in `confirmed`.
    pub(crate) fn unconfirmed_followers(&self, confirmed: &ServerSet) -> ServerSet {
        let voters = self.actor.voter_config(self.state).voters();
        (self.state.partners().intersection(&voters)).difference(confirmed)
    }
}
