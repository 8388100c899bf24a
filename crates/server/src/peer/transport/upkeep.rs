//! Keeps the links working: dials members, replaces outdated connections, and logs problems.
//!
//! Spec: `spec/server/server.md`.

use super::connection::{Close, Connection, parameters};
use super::links::{Activity, Link, count_lone_silence, hold_while_isolated, ticks};
use super::{Handle, Identity, Problem, Socket, Transport};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::time::{Duration, Instant};
use std::{collections::BTreeMap, net::SocketAddr};

/// The addresses of a member, or its name and the resolver's error.
pub type Resolved = Result<Vec<SocketAddr>, Problem>;

/// The interval between connection attempts, and the time that each one has to be admitted. The
/// attempts overlap, so that neither a long round trip nor a dead address delays a link.
const DIAL_TICKS: u32 = ticks(Duration::from_millis(250));
pub(super) const ATTEMPT_TICKS: u32 = ticks(Duration::from_secs(2));
/// A silent connection is closed after this many timeouts if the peer responds on another one. It
/// may only be waiting for a retransmission timer, and closing it would abandon a transfer.
const SILENT_CONNECTION_TIMEOUTS: u32 = 4;
/// The time for which a connection stays open after its credentials or its address have changed.
const GRACE_TICKS: u32 = ticks(Duration::from_secs(10));
/// The time for which a member may be unreachable before a warning is logged.
const WARN_TICKS: u32 = ticks(Duration::from_secs(10));
/// The period in which there is at most one warning about the same problem with the same peer.
const LOG_TICKS: u32 = ticks(Duration::from_secs(60));

impl Transport {
    /// Sets the members of the ensemble, each with the host that its certificate must match.
    ///
    /// Connections with the previous members stay open. Committing the change still needs those
    /// servers, especially if the leader itself is being removed.
    pub fn set_members(&mut self, mut hosts: BTreeMap<ServerId, String>) {
        hosts.remove(&self.settings.id);
        for (id, peer) in &mut self.peers {
            peer.host = hosts.remove(id);
        }
        for (id, host) in hosts {
            self.peers.entry(id).or_default().host = Some(host);
        }
        // A server that connected before it became a member had no host to match.
        for it in self.connections.values_mut().filter(|it| it.is_admitted) {
            let host = it.peer.and_then(|id| self.peers[&id].host.as_ref());
            if host.is_some_and(|host| self.identity.verify_host(&it.quic, host).is_err()) {
                it.expires = Some(0);
            }
        }
    }

    /// Sets the result of resolving a member's names. An error keeps the previous addresses.
    pub fn set_addresses(&mut self, now: Instant, id: ServerId, found: Resolved) {
        let addresses = match found {
            Ok(addresses) => addresses,
            Err(problem) => return self.report(Some(id), None, problem),
        };
        self.outdate(|it| {
            it.is_dialed() && it.peer == Some(id) && !addresses.contains(&it.quic.remote_address())
        });
        self.peers.entry(id).or_default().addresses = addresses;
        self.dial_if_due(now, id);
    }

    /// Returns whether this server has no current connection to an address of `peer`. The peer's
    /// name should then be resolved again.
    pub fn needs_address(&self, peer: ServerId) -> bool {
        let has_failed = self.link(peer).is_some_and(Link::has_failed);
        let is_current = |it: &Connection| it.expires.is_none() && !(has_failed && it.is_silent());
        !(self.serving(peer)).any(|it| it.is_dialed() && is_current(it))
    }

    /// Replaces this server's credentials and trust settings. Existing connections stay open for 10
    /// seconds, which gives the peers time to load their new files too.
    pub fn set_identity(&mut self, identity: Identity) {
        self.identity = identity;
        self.outdate(|_| true);
    }

    fn outdate(&mut self, test: impl Fn(&Connection) -> bool) {
        for it in self.connections.values_mut().filter(|it| test(it)) {
            it.expires = it.expires.or(Some(it.age.saturating_add(GRACE_TICKS)));
        }
    }

    /// Advances time by one tick.
    pub(super) fn tick(&mut self, now: Instant) {
        self.own.tick = self.own.tick.wrapping_add(1);
        if self.own.tick.is_multiple_of(LOG_TICKS) {
            self.logged.clear();
        }
        for it in self.connections.values_mut() {
            let packets = it.tick(now);
            let peer = it.peer.filter(|_| it.is_admitted);
            if let Some(link) = peer.and_then(|id| self.peers.get_mut(&id)?.link.as_mut()) {
                link.loss.count(packets);
                it.loss_percent = link.loss.outgoing();
            }
        }
        // This includes closed connections. If they accumulated, they would block all handshakes.
        for handle in self.handles(|it| !it.is_admitted && it.age >= ATTEMPT_TICKS) {
            if !self.connection(handle).quic.is_closed() {
                self.report(None, Some(handle), Problem::NoPackets);
            }
            self.remove(handle);
        }
        let is_loaded = self.connections.values().any(|it| it.outgoing.is_loaded());
        for (id, peer) in &mut self.peers {
            let serving = || self.connections.values().filter(|it| it.serves(*id));
            let least = match (self.partners.contains(*id), self.schedule.is_prompted) {
                (true, true) => Activity::Prompted,
                (true, false) => Activity::Silent,
                (false, _) => Activity::Resting,
            };
            let activity = serving().map(|it| it.activity).fold(least, Activity::max);
            let rtt = serving().map(|it| it.rtt).min();
            if let (Some(link), Some(rtt)) = (&mut peer.link, rtt) {
                link.tick(self.own.tick, activity, rtt);
                if let Some(primary) = peer.primary.and_then(|it| self.connections.get(&it)) {
                    link.distance.tick(primary.rtt, primary.min_rtt, is_loaded);
                }
            }
        }
        let links = self.peers.values_mut().filter_map(|it| it.link.as_mut());
        let mut links = Vec::from_iter(links);
        links.retain(|it| !it.has_failed());
        count_lone_silence(&mut links);
        hold_while_isolated(links);
        self.update_suspect();
        self.fail_if_hung();
        self.own.receives_from = ServerSet::EMPTY;
        for id in self.peers.keys().copied().collect::<ServerSet>().iter() {
            self.tick_peer(now, id);
        }
    }

    fn tick_peer(&mut self, now: Instant, id: ServerId) {
        if self.link(id).is_some_and(Link::has_expired) {
            self.fail_link(id);
        }
        if let Some(link) = &self.peers[&id].link {
            let has_sent = self.serving(id).any(|it| it.activity == Activity::Received);
            for it in self.connections.values_mut().filter(|it| it.serves(id)) {
                let limit = SILENT_CONNECTION_TIMEOUTS * link.timeout();
                if !link.is_receiving() {
                    // After an outage, each connection gets time to recover.
                    it.quiet = it.quiet.min(limit / 2);
                }
                let has_expired = it.expires.is_some_and(|age| age <= it.age);
                // The timeout grows with outages, so a transfer does not wait for it.
                let is_dead = it.blocks_transfers(has_sent) || it.quiet >= limit;
                if link.is_abandoned(self.settings.sync_limit) || is_dead || has_expired {
                    it.close(now, &Close::Unused);
                }
            }
        }
        self.update_link(id);
        let is_up = self.up.contains(id);
        let peer = self.peers.entry(id).or_default();
        let link = peer.link.as_ref().filter(|it| it.is_receiving());
        // The peer takes its end of an avoided link down when the heartbeats omit it.
        if link.is_some_and(|it| !it.is_avoided) {
            self.own.receives_from.insert(id);
        }
        let lossy = link.filter(|it| !is_up && it.loss.is_unusable());
        let lossy = lossy.map(|it| Problem::Lossy(it.loss.percent()));
        peer.backoff = peer.backoff.saturating_sub(1);
        peer.problem_age = peer.problem_age.saturating_add(1);
        peer.problem
            .take_if(|_| is_up && peer.problem_age > ATTEMPT_TICKS);
        let is_duplicate = matches!(peer.problem, Some(Problem::Duplicate(_)));
        peer.duplicated = u32::from(is_duplicate) * peer.duplicated.saturating_add(1);
        peer.down = u32::from(!is_up) * peer.down.saturating_add(1);
        if let Some(problem) = lossy {
            self.report(Some(id), None, problem);
        }
        self.dial_if_due(now, id);
    }

    fn dial_if_due(&mut self, now: Instant, id: ServerId) {
        let is_needed = self.needs_address(id);
        let peer = self.peers.entry(id).or_default();
        if !is_needed || peer.backoff > 0 || peer.host.is_none() || peer.addresses.is_empty() {
            return;
        }
        let address = peer.addresses[peer.attempts % peer.addresses.len()];
        (peer.backoff, peer.attempts) = (DIAL_TICKS, peer.attempts + 1);
        let socket = Socket::dialed(id, peer.attempts);
        let mut config = self.identity.client.clone();
        config.transport_config(parameters(address, self.large_loopback_packets));
        // The name is a placeholder. The real one is verified when the peer has stated its id.
        match self.endpoint.connect(now, config, address, "peer") {
            Ok((handle, quic)) => {
                let connection = Connection::new(quic, socket, Some(id));
                self.connections.insert(handle, connection);
            }
            Err(error) => self.report(Some(id), None, Problem::Unresolved(error.to_string())),
        }
    }

    /// Chooses the connection for a peer's messages, and determines whether its link is up. Call it
    /// whenever one of the peer's connections is admitted or closed.
    pub(super) fn update_link(&mut self, id: ServerId) {
        let is_connected = self.serving(id).next().is_some();
        let dials = self.settings.id < id;
        let peer = self.peers.entry(id).or_default();
        peer.link.take_if(|_| !is_connected);
        let timeout = peer.link.as_ref().map_or(0, Link::timeout);
        // Both ends prefer the same connection, so that messages carry the acknowledgements.
        let usable = (self.connections.iter()).filter(|(_, it)| it.serves(id) && it.is_confirmed);
        let best = usable.max_by_key(|(_, it)| {
            let is_live = it.quiet < timeout;
            let is_shared = it.is_dialed() == dials;
            (is_live, it.expires.is_none(), is_shared, u32::MAX - it.age)
        });
        let best = best.map(|(handle, _)| *handle);
        let previous = std::mem::replace(&mut peer.primary, best);
        let is_up = best.is_some() && peer.link.as_ref().is_some_and(Link::is_usable);
        // The actor notices only the loss of a link. It would repeat these messages much later.
        if previous != best
            && is_up
            && self.up.contains(id)
            && let Some(old) = previous.and_then(|it| self.connections.get_mut(&it))
            && let frames = old.hand_over()
            && let Some(new) = best.and_then(|it| self.connections.get_mut(&it))
        {
            new.outgoing.take_over(frames);
        }
        if is_up && !self.up.contains(id) {
            self.up.insert(id);
            peer.problem = None;
            self.alert();
        } else if !is_up && self.up.contains(id) {
            self.up.remove(id);
            self.lost.insert(id);
            self.alert();
        }
    }

    /// Records a problem, and logs it. It concerns the peer of the connection `on` if that is
    /// known, and otherwise the server `id`.
    pub(super) fn report(&mut self, id: Option<ServerId>, on: Option<Handle>, problem: Problem) {
        let on = on.map(|handle| &self.connections[&handle]);
        let id = on.and_then(|it| it.peer).or(id);
        let restart = self.restart_ticks();
        let peer = id.map(|id| self.peers.entry(id).or_default());
        // A peer that does not respond may only be restarting.
        let is_vague = |it: &Problem| matches!(it, Problem::NoPackets | Problem::PortClosed);
        let is_early = match problem {
            Problem::Duplicate(_) => peer.as_ref().is_some_and(|it| it.duplicated < restart),
            _ => is_vague(&problem) && peer.as_ref().is_none_or(|it| it.down < WARN_TICKS),
        };
        if !is_early && self.logged.insert((id, problem.label())) {
            let address = on.map(|it| it.quic.remote_address().to_string());
            let peer = id.map(|id| id.0);
            let kind = problem.label();
            let problem = problem.to_string();
            tracing::warn!(peer, address, kind, problem, "cannot connect to peer");
        }
        // Attempts at an outdated or second address must not hide a more precise cause.
        if let Some(peer) = peer
            && (!is_vague(&problem)
                || peer.problem_age > ATTEMPT_TICKS
                || peer.problem.iter().all(is_vague))
        {
            (peer.problem, peer.problem_age) = (Some(problem), 0);
        }
    }
}
