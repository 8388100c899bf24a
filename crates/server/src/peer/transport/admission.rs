//! Accepts connections, identifies the server at the other end, and decides whether to admit it.
//!
//! TLS authenticates the other end, and its first heartbeat states its server id, ensemble id and
//! incarnation. The source address has no meaning. No message is read from a connection before it
//! is admitted.
//!
//! Spec: `spec/server/server.md`, `spec/extensions/bootstrap.md`. Differs from ZooKeeper: D23 in
//! `spec/deviations.toml`.

use super::connection::{Close, Connection, parameters};
use super::schedule::Role;
use super::{Handle, Heartbeat, Link, Pace, Problem, Socket, Transport, links::ticks};
use quinn_proto::{ConnectionError, EndpointEvent, Event, Incoming, TransportErrorCode};
use std::time::Instant;

/// The limit on incoming connections that are not admitted. A failed one counts for a while too, so
/// this also limits the rate of handshakes.
const MAX_PENDING_CONNECTIONS: usize = 128;

impl Transport {
    /// Handles an ICMP port unreachable for a dialed socket. If the host is up but the server is
    /// not, this detects a failure without waiting for the timeout.
    pub fn on_port_closed(&mut self, now: Instant, socket: Socket) {
        for handle in self.handles(|it| it.is_dialed() && it.socket == socket) {
            self.end_connection(now, handle, true);
            self.report(None, Some(handle), Problem::PortClosed);
            self.remove(handle);
        }
    }

    /// Starts the handshake of an incoming connection, unless there are too many.
    pub(super) fn accept(&mut self, now: Instant, socket: Socket, incoming: Incoming) {
        let pending = self.handles(|it| !it.is_admitted && !it.is_dialed()).len();
        if pending >= MAX_PENDING_CONNECTIONS || matches!(socket, Socket::Dialed(..)) {
            self.counters.garbage += 1;
            return self.endpoint.ignore(incoming);
        }
        let mut config = self.identity.server.clone();
        let mut out = Vec::new();
        // Reserve half of the limit for senders that can receive at their source address.
        if pending >= MAX_PENDING_CONNECTIONS / 2 && incoming.may_retry() {
            let retry = self.endpoint.retry(incoming, &mut out);
            return self.responses.extend(retry.map(|it| (socket, it, out)));
        }
        config.transport_config(parameters(
            incoming.remote_address(),
            self.large_loopback_packets,
        ));
        match (self.endpoint).accept(incoming, now, &mut out, Some(config.into())) {
            Ok((handle, quic)) => {
                let connection = Connection::new(quic, socket, None);
                self.connections.insert(handle, connection);
                // A peer may have restarted since its last heartbeat. Its previous process must be
                // known to have ended when the handshake completes, or it looks like a duplicate.
                if self.own.pace == Pace::Slow {
                    self.links().iter().for_each(|peer| self.probe(peer));
                }
            }
            Err(error) => {
                self.counters.garbage += 1;
                (self.responses).extend(error.response.map(|close| (socket, close, out)));
            }
        }
    }

    /// Handles everything that has happened on a connection. This may remove the connection.
    pub(super) fn process_events(&mut self, now: Instant, handle: Handle) {
        self.connection(handle).is_dirty = true;
        while let Some(event) = self.connection(handle).quic.poll() {
            match event {
                Event::Connected => {
                    self.connection(handle).is_secured = true;
                    let own = self.own.clone();
                    self.connection(handle).send_heartbeat(&own);
                }
                Event::Stream(_) => self.connection(handle).is_readable = true,
                Event::ConnectionLost { reason } => self.on_lost(now, handle, &reason),
                _ => {}
            }
        }
        while let Some(bytes) = self.connection(handle).quic.datagrams().recv() {
            if let Some(heartbeat) = Heartbeat::decode(&bytes)
                && !self.connection(handle).quic.is_closed()
            {
                self.on_heartbeat(now, handle, heartbeat);
            }
        }
        while let Some(event) = self.connection(handle).quic.poll_endpoint_events() {
            if event.is_drained() {
                return self.remove(handle);
            }
            if let Some(response) = self.endpoint.handle_event(handle, event) {
                self.connection(handle).quic.handle_event(response);
            }
        }
    }

    /// Removes a connection that is not admitted, without notifying the other end.
    pub(super) fn remove(&mut self, handle: Handle) {
        self.endpoint.handle_event(handle, EndpointEvent::drained());
        self.connections.remove(&handle);
    }

    fn on_heartbeat(&mut self, now: Instant, handle: Handle, heartbeat: Heartbeat) {
        let id = self.connection(handle).peer.unwrap_or(heartbeat.from);
        let is_new = !self.connection(handle).is_admitted;
        let mut checked = Ok(());
        if is_new {
            checked = self
                .identify(handle, &heartbeat)
                .and_then(|()| self.check(&heartbeat));
        }
        if let Err(problem) = checked.and_then(|()| self.compare_versions(&heartbeat)) {
            let reason = Close::Rejected(Box::new(self.own.clone()), problem.clone());
            self.connection(handle).close(now, &reason);
            if !is_new {
                self.update_link(id);
            }
            return self.report(Some(id), Some(handle), problem);
        }
        if is_new {
            self.admit(now, handle, heartbeat.clone());
        }
        self.connection(handle).is_confirmed |= heartbeat.is_admitted;
        self.contacts.insert(id, heartbeat.has_data);
        if heartbeat.pace == Pace::Slow {
            self.connection(handle).acknowledge_if_idle(now);
        }
        if self
            .link(id)
            .is_some_and(|it| it.latest.tick != heartbeat.tick)
        {
            self.on_pace(now, heartbeat.pace, self.partners.contains(id));
        }
        if let Some(link) = &mut self.peers.entry(id).or_default().link {
            let lost = link.on_heartbeat(self.settings.id, heartbeat.clone());
            if let Some(silence) = link.recover(self.settings.id) {
                self.on_wrong_suspicion(silence);
            }
            for lost in lost.iter() {
                self.probe(lost);
            }
        }
        self.update_link(id);
        self.fail_if_hung();
        if let Some(problem) = self.compare_ensembles(&heartbeat) {
            self.alert(); // The problem is shown only while heartbeats confirm it.
            self.report(Some(id), Some(handle), problem);
        }
    }

    /// Checks that the sender of a heartbeat is the server that it claims to be, and the one that
    /// was dialed. Records what the heartbeat shows even if the connection is then rejected.
    fn identify(&mut self, handle: Handle, heartbeat: &Heartbeat) -> Result<(), Problem> {
        let connection = &self.connections[&handle];
        let me = self.settings.id;
        let from = heartbeat.from;
        let peer = self.peers.entry(from).or_default();
        // A joining server has no configured host.
        if let Some(host) = &peer.host {
            let verified = self.identity.verify_host(&connection.quic, host);
            verified.map_err(|error| Problem::Handshake(error.to_string()))?;
        }
        // An empty server must learn that an ensemble exists even if a member list is outdated.
        // The opposite report counts only from an admitted server.
        if heartbeat.has_data {
            self.contacts.insert(from, true);
        }
        for (dialed, found) in [(connection.peer, from), (heartbeat.to, me)] {
            if let Some(expected) = dialed.filter(|expected| *expected != found) {
                return Err(Problem::WrongServer { expected, found });
            }
        }
        if connection.is_dialed() {
            peer.located = Some(heartbeat.incarnation);
        }
        Ok(())
    }

    /// Checks that an identified server may exchange messages with this one.
    fn check(&self, heartbeat: &Heartbeat) -> Result<(), Problem> {
        let id = heartbeat.from;
        let peer = &self.peers[&heartbeat.from];
        if peer.host.is_none() && !self.admits_unlisted(heartbeat) {
            return Err(Problem::NotAMember(id));
        }
        // A member with foreign data is admitted at its configured address, so that the actor can
        // report where the histories diverge.
        let is_located = peer.located == Some(heartbeat.incarnation);
        if let Some(problem) = self.compare_ensembles(heartbeat).filter(|_| !is_located) {
            return Err(problem);
        }
        // A copy that dialed in while the member was restarting must not lock the member out.
        let has_priority = is_located && !self.serving(id).any(Connection::is_dialed);
        let live = peer.link.as_ref().filter(|link| link.is_live());
        let has_rival = live.is_some_and(|link| link.latest.incarnation != heartbeat.incarnation);
        if id == self.settings.id || has_rival && !has_priority {
            return Err(Problem::Duplicate(id));
        }
        Ok(())
    }

    /// Returns whether a server without a configured host may connect. Unless reconfiguration is
    /// enabled, a certificate that must match a host excludes that.
    fn admits_unlisted(&self, heartbeat: &Heartbeat) -> bool {
        self.settings.admits_non_members
            || !self.identity.verifies_dialing_hosts()
                && (self.may_have_missed(heartbeat) || self.may_join_early(heartbeat))
    }

    /// Returns whether this server may have missed the addition of the sender, which a member counts
    /// as a voter of their common ensemble. The sender may then be its only possible leader.
    fn may_have_missed(&self, heartbeat: &Heartbeat) -> bool {
        // A server with a leader is up to date, so the member has missed a removal instead.
        if self.schedule.role != Role::NotServing {
            return false;
        }
        let members = self.peers.values().filter(|it| it.host.is_some());
        let links = members.filter_map(|it| it.link.as_ref().filter(|link| link.is_receiving()));
        links.map(|link| &link.latest).any(|it| {
            it.ensemble.is_some()
                && it.ensemble == heartbeat.ensemble
                && (it.voters.as_ref()).is_some_and(|voters| voters.contains(heartbeat.from))
        })
    }

    /// Returns whether a new server may follow before a rolling restart has added it to the other
    /// member lists.
    ///
    /// New servers that are a majority of their own list must stay empty, because they could
    /// otherwise elect a second leader. The new server must have the key, because it receives all
    /// data (D322).
    fn may_join_early(&self, heartbeat: &Heartbeat) -> bool {
        let (Some(ours), Some(theirs)) = (&self.own.voters, &heartbeat.voters) else {
            return false;
        };
        let unlisted = theirs.difference(ours);
        !unlisted.is_majority_of(theirs) && self.identity.requires_credentials()
    }

    /// Checks that both servers support the ensemble version, and a common version of the messages.
    fn compare_versions(&self, heartbeat: &Heartbeat) -> Result<(), Problem> {
        let need = |it: &Heartbeat| it.version.max(it.build.oldest);
        let needed = need(&self.own).max(need(heartbeat));
        match [&self.own, heartbeat]
            .iter()
            .find(|it| it.build.latest < needed)
        {
            Some(it) => Err(Problem::UnsupportedVersion(it.from, needed)),
            None => Ok(()),
        }
    }

    fn compare_ensembles(&self, heartbeat: &Heartbeat) -> Option<Problem> {
        let ours = self.own.ensemble?;
        let theirs = heartbeat.ensemble?;
        (ours != theirs).then_some(Problem::WrongEnsemble(ours, theirs))
    }

    fn admit(&mut self, now: Instant, handle: Handle, heartbeat: Heartbeat) {
        let id = heartbeat.from;
        let known = self.peers[&id].link.as_ref();
        if known.is_none_or(|link| link.latest.incarnation != heartbeat.incarnation) {
            self.close_where(now, &Close::Unused, |it| it.serves(id));
            self.update_link(id); // The actor must learn that the previous process is gone.
            self.builds.insert(id, heartbeat.build);
            let peer = self.peers.entry(id).or_default();
            let link = peer.link.insert(Link::default());
            (link.latest, link.fixed) = (heartbeat, self.settings.failure_timeout.map(ticks));
            peer.backoff = 0;
        }
        self.alert();
        self.own.receives_from.insert(id);
        let own = self.own.clone();
        if self.connections[&handle].is_dialed() {
            // This attempt began while the earlier connection was silent. Only one of them stays.
            let is_earlier =
                |it: &Connection| it.serves(id) && it.is_dialed() && it.expires.is_none();
            if self
                .connections
                .values()
                .any(|it| is_earlier(it) && !it.is_silent())
            {
                return self.connection(handle).close(now, &Close::Unused);
            }
            self.close_where(now, &Close::Unused, is_earlier);
        }
        let connection = self.connection(handle);
        (connection.peer, connection.is_admitted) = (Some(id), true);
        connection.send_heartbeat(&own);
        if connection.is_dialed() {
            let is_attempt = |it: &Connection| it.peer == Some(id) && !it.is_admitted;
            self.close_where(now, &Close::Unused, is_attempt);
        }
    }

    fn on_lost(&mut self, now: Instant, handle: Handle, error: &ConnectionError) {
        let connection = &self.connections[&handle];
        let mut has_ended = false;
        match error {
            ConnectionError::Reset => has_ended = connection.is_dialed(),
            ConnectionError::ApplicationClosed(_) if !connection.is_secured => {}
            ConnectionError::ApplicationClosed(it) => match postcard::from_bytes(&it.reason) {
                Ok(Close::Rejected(sender, problem)) => {
                    let problem = self.identify(handle, &sender).err().unwrap_or(problem);
                    self.report(Some(sender.from), Some(handle), problem);
                }
                reason => has_ended = matches!(reason, Ok(Close::Shutdown)),
            },
            // The other end has abandoned a redundant attempt.
            ConnectionError::ConnectionClosed(close)
                if close.error_code == TransportErrorCode::APPLICATION_ERROR => {}
            _ if connection.is_admitted => tracing::debug!(%error, "peer connection failed"),
            _ => self.report(None, Some(handle), Problem::Handshake(error.to_string())),
        }
        self.end_connection(now, handle, has_ended);
    }

    /// Stops using a connection. `has_ended` is true if the process at its other end seems to be
    /// gone, which takes the link down immediately.
    fn end_connection(&mut self, now: Instant, handle: Handle, has_ended: bool) {
        let connection = self.connection(handle);
        let id = connection.peer.filter(|_| connection.is_admitted);
        let is_current = connection.expires.is_none();
        let quiet = connection.quiet;
        connection.close(now, &Close::Unused);
        let Some(id) = id else { return };
        self.alert();
        // A peer that is still running also forgets outdated and silent connections.
        if let Some(link) = &mut self.peers.entry(id).or_default().link
            && (has_ended && !link.has_ended && is_current && quiet < link.timeout())
        {
            link.has_ended = true;
            // The next heartbeat makes the other peers probe the process, so send it now.
            self.advance_next_tick(now);
        }
        self.update_link(id);
    }
}
