//! Session leases: a server sends to a client only while the session is certain to stay open.
//!
//! A client that holds a lock takes every message from its server as evidence that its session is
//! open. It disconnects only after its *read timeout*, which is two thirds of the session timeout.
//! The server may pause or lose its network right after any message, so it must know beforehand
//! that the session outlasts that read timeout.
//!
//! A [renewal](super::renewal) provides this knowledge. The connection's *lease* starts when the
//! server requests the renewal, and lasts for about a third of the session timeout. All output for
//! clients passes through this module. Without a lease, it is *withheld* until the next renewal.
//!
//! Some libraries are silent for longer than a lease lasts. While its ping is overdue, a client is
//! *late*, and gets its watch events without a lease. Only the close of its connection can then
//! warn it, as on ZooKeeper.
//!
//! Spec: `spec/service/leases.md`. Deviations from ZooKeeper: D161 in `spec/deviations.toml`.

#[cfg(feature = "mutants")]
use crate::hooks::Condition::LeaseAllows;

use super::table::{self, Lease, Scope};
use super::{Effect, Step};
use crate::jobs::{Job, cost};
use crate::requests::connection::Connection;
use crate::{ClientInput, ClientOutput};
use keepright_data::jute::Request;
use keepright_data::znode::{ErrorCode, SessionId};
use keepright_zab::mutant;
use stateright::actor::Id;

impl Step<'_> {
    /// Starts or ends the lease of a connection, before the service handles its input.
    pub(crate) fn before_input(&mut self, id: Id, input: &ClientInput) {
        match input {
            // The transaction that opens or resumes the session is the first renewal.
            ClientInput::Connect { .. } => {
                self.leases.by_connection.entry(id).or_insert(Lease {
                    start_ms: self.service.now_ms,
                    late_ms: None,
                    session: SessionId::default(),
                    timeout_ms: 0,
                    scope: Scope::Local,
                });
            }
            ClientInput::Request {
                request: Request::CloseSession,
                ..
            } => self.change_lease(id, |lease| lease.scope = Scope::Closing),
            ClientInput::Disconnected => self.leases.remove(id),
            // The request may upgrade a local session, and that transaction is the first renewal.
            ClientInput::Request { .. } if self.has_local_session(id) => {
                if let Some(lease) = self.leases.by_connection.get_mut(&id) {
                    lease.start_ms = self.service.now_ms;
                }
            }
            ClientInput::Request { .. } | ClientInput::Auth { .. } => {}
        }
    }

    /// Renews a lease that is half over while a request waits for the leader, so that the response
    /// does not wait for a second exchange.
    pub(crate) fn after_input(&mut self, id: Id) {
        if let Some(lease) = self.leases.by_connection.get(&id)
            && lease.scope == Scope::Global
            && let soon_ms = self.service.now_ms + i64::from(lease.timeout_ms / 6)
            && !lease.is_valid(self.config, soon_ms, false)
            && (self.service.connections.get(&id)).is_some_and(|it| !it.is_idle())
            && self.touched.contains(&lease.session)
            && !self.renewals.is_due(lease.session)
        {
            self.renew(vec![lease.session]);
        }
    }

    fn has_local_session(&self, id: Id) -> bool {
        let local = &self.service.local;
        let connection = || self.service.connections.get(&id);
        local.len() > 0 && connection().is_some_and(|it| local.contains(it.session))
    }

    /// Extends the lease of a session, because the renewal requested at `start_ms` was granted.
    pub(super) fn extend_lease(&mut self, session: SessionId, start_ms: i64) {
        if let Some(&id) = self.service.connection_of.get(&session) {
            self.change_lease(id, |lease| lease.start_ms = lease.start_ms.max(start_ms));
        }
    }

    /// Returns the connection of a session if its lease has ended.
    pub(super) fn connection_without_lease(&self, session: SessionId) -> Option<Id> {
        let id = *self.service.connection_of.get(&session)?;
        let lease = self.leases.by_connection.get(&id)?;
        (!lease.is_valid(self.config, self.service.now_ms, false)).then_some(id)
    }

    /// Sends or withholds an output.
    pub(crate) fn send_to_client(&mut self, id: Id, output: ClientOutput) {
        if matches!(output, ClientOutput::Close) {
            return self.close(id);
        }
        if let ClientOutput::Connected(response) = &output
            && let Some(lease) = self.leases.by_connection.get_mut(&id)
        {
            lease.session = response.session;
            lease.timeout_ms = response.timeout_ms;
            self.renewals.forget(response.session);
        }
        let Some(mut lease) = self.leases.by_connection.get(&id).copied() else {
            return;
        };
        if lease.scope == Scope::Local && self.is_global(lease.session, &output) {
            lease.scope = Scope::Global;
            // Until an upgrade was proposed, each grant omitted the session.
            self.renewals.restart(lease.session);
            self.change_lease(id, |it| *it = lease);
        }
        let now_ms = self.service.now_ms;
        let is_event = matches!(output, ClientOutput::Events(_));
        let is_valid =
            lease.is_valid(self.config, now_ms, is_event) || is_event && self.admit_if_late(id);
        mutant!(
            self.config.hooks,
            is_valid = condition(LeaseAllows { is_event })
        );
        if is_valid && !self.leases.blocked.contains(&id) {
            self.effects.push(Effect::ToClient(id, output));
        } else {
            self.withhold(id, lease.session, output);
        }
    }

    /// Allows the events of a connection for a moment if its client is late. Returns whether it is.
    fn admit_if_late(&mut self, id: Id) -> bool {
        let config = self.config;
        let now_ms = self.service.now_ms;
        let Some(&lease) = self.leases.by_connection.get(&id) else {
            return false;
        };
        let connection = self.service.connections.get(&id);
        let is_silent = connection.is_some_and(Connection::is_idle)
            && !self.is_active(lease.session)
            && !self.leases.awaits_renewal(id);
        // After a pause of this server, the ping may be waiting in the socket.
        let has_missed_ping = lease.is_ping_overdue(config, self.leases.polled_ms());
        let close_ms = lease.close_ms();
        let is_late = is_silent && has_missed_ping && self.service.leader.is_some();
        if !is_late || now_ms >= close_ms {
            return false;
        }
        self.leases.late.insert((close_ms, id));
        self.change_lease(id, |it| it.late_ms = Some(now_ms));
        true
    }

    /// Counts a heartbeat, and releases the events of the clients that have become late.
    pub(super) fn release_late_clients(&mut self) {
        self.leases.on_heartbeat(self.service.now_ms);
        for id in self.leases.with_only_events() {
            if !self.budget.take(Job::Release, cost::SESSION) {
                break; // The next heartbeat continues.
            }
            self.admit_if_late(id);
        }
    }

    /// Closes the connections that have received events without a lease, if their sessions may
    /// expire soon.
    pub(crate) fn on_deadline(&mut self) {
        while let Some(&(close_ms, id)) = self.leases.late.get_min()
            && close_ms <= self.service.now_ms
            && self.budget.take(Job::Review, cost::SESSION)
        {
            self.leases.late.remove(&(close_ms, id));
            let lease = self.leases.by_connection.get(&id);
            let lease = lease.filter(|it| it.scope == Scope::Global);
            if lease.is_some_and(|it| it.close_ms() == close_ms) {
                self.effects.push(Effect::Close(id));
            }
        }
    }

    /// Returns whether the client of a session has sent a request that no grant covers.
    pub(super) fn is_active(&self, session: SessionId) -> bool {
        self.touched.contains(&session) || self.renewals.is_due(session)
    }

    /// Returns whether the session that gets `output` is global. One step can apply both its start
    /// and its end, so the tree alone cannot decide this.
    fn is_global(&self, session: SessionId, output: &ClientOutput) -> bool {
        let is_accepted = matches!(output, ClientOutput::Connected(it)
            if it.timeout_ms > 0 && it.read_only != Some(true));
        is_accepted && !self.service.local.contains(session)
            || self.service.tree.sessions().contains_key(&session)
    }

    fn withhold(&mut self, id: Id, session: SessionId, output: ClientOutput) {
        let is_active = !matches!(output, ClientOutput::Events(_)) || self.is_active(session);
        let withheld = self.leases.push(id, output);
        let needs_renewal = is_active && withheld.active.replace(session).is_none();
        let max_bytes = self.service.event_limit / 2;
        if self.leases.is_flooded(id, max_bytes) {
            let problem = "closing connection: too many watch events wait for a session renewal";
            self.warn(problem, format!("session {session}"));
            self.close(id);
            self.effects.push(Effect::Forget(id));
        } else if needs_renewal {
            self.renewals.queue([session]);
        }
    }

    /// Changes a lease, reports it to the runtime, and sends the output that it now allows.
    fn change_lease(&mut self, id: Id, change: impl FnOnce(&mut Lease)) {
        let Some(lease) = self.leases.by_connection.get_mut(&id) else {
            return;
        };
        change(lease);
        let now_ms = self.service.now_ms;
        let remaining = lease.deadline(self.config, now_ms);
        self.effects.push(Effect::Lease(id, remaining));
        if self.leases.blocked.contains(&id) {
            self.leases.releasing.insert(id);
            self.release_withheld();
        }
    }

    /// Runs a slice of the job that sends or frees withheld output.
    pub(super) fn release_withheld(&mut self) {
        while let Some(&id) = self.leases.releasing.get_min() {
            if !self
                .leases
                .allows_next(id, self.config, self.service.now_ms)
            {
                self.leases.releasing.remove(&id);
            } else if self.budget.take(Job::Release, 0)
                && let Some(output) = self.leases.pop(id)
            {
                self.budget.charge(Job::Release, table::cost_of(&output));
                self.effects.push(Effect::ToClient(id, output));
            } else {
                break;
            }
        }
        self.leases.free_discarded(self.budget);
    }

    /// Closes a connection, and discards its withheld output, because the close might not follow
    /// that output in time. A failed authentication is sent, because it stops the client anyway.
    fn close(&mut self, id: Id) {
        let lease = self.leases.by_connection.get(&id);
        // The response to closeSession needs no lease, but it may be waiting for a slice.
        let is_closing = lease.is_some_and(|it| it.scope == Scope::Closing);
        while is_closing && let Some(output) = self.leases.pop(id) {
            self.effects.push(Effect::ToClient(id, output));
        }
        if let Some(first) = self.leases.pop(id)
            && let ClientOutput::Reply { reply, .. } = &first
            && let Err(ErrorCode::AuthFailed | ErrorCode::SessionClosedRequireSaslAuth) =
                reply.result
        {
            self.effects.push(Effect::Lease(id, None));
            self.effects.push(Effect::ToClient(id, first));
        }
        self.leases.remove(id);
        self.effects.push(Effect::ToClient(id, ClientOutput::Close));
    }
}
