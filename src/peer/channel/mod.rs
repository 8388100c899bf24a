//! Authenticated and encrypted channels between the servers of an ensemble.
//!
//! A TLS 1.3 handshake over datagrams (`flight.rs`) gives two servers the keys for a channel. Each
//! datagram is then encrypted separately (`seal.rs`), so datagrams may still be lost, duplicated
//! and reordered.
//!
//! A server starts a handshake with every peer from which it receives nothing. An attempt from
//! either side is enough, so a restarted server is recognized within a round trip.
//!
//! Unless plaintext is allowed, only authenticated datagrams are delivered. An unauthenticated
//! sender can consume only a bounded amount of time and memory. This module does no I/O: datagrams
//! and the time go in, and datagrams come out.
//!
//! Spec: `spec/6-server.md`.

mod flight;
mod identity;
mod seal;
#[cfg(test)]
mod tests;

use flight::{FlightHeader, FlightPart, PartialFlight};
pub use identity::{Identity, IdentityError, Random, generate, system_random};
use rustls::{ClientConnection, ConnectionCommon, ServerConnection, SideData};
pub use seal::Sealer;
use seal::{KEY_BYTES, Opener};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use types::ServerId;

/// A peer that is silent for this long may have lost its keys.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(250);
/// The interval for retransmitting a flight, and the time after which a new handshake starts.
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(100);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(1);
/// The lifetime of channel keys, and the time for which old keys are still accepted.
const KEY_LIFETIME: Duration = Duration::from_secs(600);
const OLD_KEY_GRACE: Duration = Duration::from_secs(10);
/// A channel that receives nothing for this long is removed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The limits on incoming handshakes: first flights (new or repeated) that are handled per
/// heartbeat interval, and unfinished handshakes in total.
const MAX_HANDSHAKES_PER_TICK: u32 = 16;
const MAX_PENDING_HANDSHAKES: usize = 256;
/// The minimum interval between warnings about the same peer.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The label for exporting the channel keys from TLS.
const LABEL: &[u8] = b"EXPORTER-keepright-channel";

/// The channels of one server.
pub struct Channels {
    own: ServerId,
    identity: Identity,
    /// Whether a peer without a channel may use plaintext.
    allow_plaintext: bool,
    /// The host name of each member, which its certificate must match.
    hosts: BTreeMap<ServerId, String>,
    peers: BTreeMap<ServerId, PeerChannels>,
    /// The established channels, keyed by this server's channel index.
    channels: BTreeMap<u32, Channel>,
    responses: BTreeMap<u32, Response>,
    handshake_budget: u32,
    outbox: Vec<(SocketAddr, Vec<u8>)>,
}

struct Channel {
    peer: ServerId,
    opener: Opener,
    sealer: Arc<Sealer>,
    /// The times at which the channel was established and last received a datagram.
    begun: Instant,
    used: Instant,
    /// The time after which the channel is no longer accepted.
    ends: Option<Instant>,
}

/// The channel state for one peer.
#[derive(Default)]
struct PeerChannels {
    /// The key for sending to the peer, and the time at which it was established.
    sealer: Option<(Instant, Arc<Sealer>)>,
    last_received: Option<Instant>,
    /// The time at which new keys are due.
    renewal: Option<Instant>,
    attempt: Option<Attempt>,
    last_logged: Option<Instant>,
}

impl PeerChannels {
    /// Returns whether the peer has sent nothing for [`SILENCE_TIMEOUT`].
    fn is_silent(&self, now: Instant) -> bool {
        let last = self.last_received;
        last.is_none_or(|last| last + SILENCE_TIMEOUT < now)
    }
}

/// A handshake that this server has initiated.
struct Attempt {
    tls: ClientConnection,
    index: u32,
    begun: Instant,
    sent_at: Instant,
    /// The datagrams to retransmit until the peer responds.
    flight: Vec<Vec<u8>>,
    reply: PartialFlight,
}

/// A handshake that a peer has initiated.
struct Response {
    tls: ServerConnection,
    head: FlightHeader,
    begun: Instant,
    flight: Vec<Vec<u8>>,
    rest: PartialFlight,
}

/// The result of processing a received datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opened {
    /// The datagram was part of a handshake and has no payload.
    Handshake,
    /// The datagram was decrypted and comes from this server.
    From(ServerId),
    /// The datagram is plaintext, which the configuration allows.
    Plaintext,
    /// The datagram is malformed, replayed or not authenticated.
    Rejected,
}

impl Channels {
    /// Creates the channel state of server `own`. If `allow_plaintext` is true, peers without a
    /// channel may use plaintext.
    pub fn new(own: ServerId, identity: Identity, allow_plaintext: bool) -> Self {
        Self {
            own,
            identity,
            allow_plaintext,
            hosts: BTreeMap::new(),
            peers: BTreeMap::new(),
            channels: BTreeMap::new(),
            responses: BTreeMap::new(),
            handshake_budget: MAX_HANDSHAKES_PER_TICK,
            outbox: Vec::new(),
        }
    }

    /// Sets the host name of each member, which its certificate must match.
    pub fn set_hosts(&mut self, hosts: BTreeMap<ServerId, String>) {
        self.hosts = hosts;
    }

    /// Returns the expiry time of this server's certificate, in seconds since the Unix epoch.
    pub fn certificate_expiry(&self) -> Option<i64> {
        self.identity.valid_until
    }

    /// Replaces this server's credentials and trust settings. Existing channels stay valid for 10
    /// seconds, which gives the peers time to load their new files too.
    pub fn set_identity(&mut self, now: Instant, identity: Identity) {
        self.identity = identity;
        self.responses.clear();
        for channel in self.channels.values_mut() {
            channel.ends = channel.ends.or(Some(now + OLD_KEY_GRACE));
        }
        for state in self.peers.values_mut() {
            state.attempt = None;
            state.renewal = Some(now);
        }
    }

    /// Returns the key for sending to a peer, or `None` if plaintext is to be used.
    ///
    /// # Errors
    /// Fails if there is no channel to the peer and plaintext is not allowed.
    pub fn sealer(&self, peer: ServerId) -> Result<Option<&Arc<Sealer>>, NoChannel> {
        let state = self.peers.get(&peer);
        match state.and_then(|state| state.sealer.as_ref()) {
            Some((_, sealer)) => Ok(Some(sealer)),
            None if self.allow_plaintext => Ok(None),
            None => Err(NoChannel),
        }
    }

    /// Processes a received datagram. A decrypted payload replaces the content of `opened`.
    pub fn open(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        opened: &mut Vec<u8>,
    ) -> Opened {
        match datagram.first() {
            Some(&seal::MAGIC) => self.unseal(now, datagram, opened),
            Some(&flight::MAGIC) => match flight::read(datagram) {
                Some(part) => {
                    self.on_flight(now, from, &part);
                    Opened::Handshake
                }
                None => Opened::Rejected,
            },
            _ if self.allow_plaintext => Opened::Plaintext,
            _ => Opened::Rejected,
        }
    }

    fn unseal(&mut self, now: Instant, datagram: &[u8], opened: &mut Vec<u8>) -> Opened {
        let index = seal::index(datagram);
        let channel = index.and_then(|index| self.channels.get_mut(&index));
        let Some(channel) = channel.filter(|channel| channel.ends.is_none_or(|end| now < end))
        else {
            return Opened::Rejected;
        };
        if !channel.opener.open(datagram, opened) {
            return Opened::Rejected;
        }
        channel.used = now;
        let state = self.peers.entry(channel.peer).or_default();
        state.last_received = Some(now);
        // This datagram proves that the peer has these keys, which the initiator could not know
        // before.
        let is_newer = |(begun, _): &(Instant, _)| *begun < channel.begun;
        if state.sealer.as_ref().is_none_or(is_newer) {
            state.sealer = Some((channel.begun, Arc::clone(&channel.sealer)));
        }
        if state.attempt.as_ref().map(|attempt| attempt.index) == index {
            state.attempt = None;
            state.renewal = Some(now + KEY_LIFETIME);
        }
        Opened::From(channel.peer)
    }

    /// Starts and retransmits handshakes with the peers that need one. Call it once per heartbeat
    /// interval.
    pub fn tick(&mut self, now: Instant, peers: impl Iterator<Item = (ServerId, SocketAddr)>) {
        self.handshake_budget = MAX_HANDSHAKES_PER_TICK;
        self.responses
            .retain(|_, response| now < response.begun + HANDSHAKE_TIMEOUT);
        self.sweep(now);
        for (peer, address) in peers {
            let state = self.peers.entry(peer).or_default();
            let is_silent = state.is_silent(now);
            let is_due = state.renewal.is_some_and(|renewal| renewal <= now);
            if is_silent && self.allow_plaintext {
                state.sealer = None; // The peer may have switched back to plaintext.
            }
            match &mut state.attempt {
                Some(attempt) if now < attempt.begun + HANDSHAKE_TIMEOUT => {
                    if attempt.sent_at + RETRANSMIT_INTERVAL <= now {
                        attempt.sent_at = now;
                        self.outbox.extend(addressed(address, &attempt.flight));
                    }
                }
                Some(attempt) if !attempt.tls.is_handshaking() && is_silent => {
                    state.attempt = None;
                    self.log_failure(now, peer, None, &"the peer ignores this server's credentials; check that both have a key in common");
                }
                _ if is_silent || is_due => self.begin(now, peer, address),
                _ => state.attempt = None,
            }
        }
    }

    /// Removes expired channels, and unused channels that are not needed for sending.
    fn sweep(&mut self, now: Instant) {
        for state in self.peers.values_mut() {
            let is_expired = |(_, sealer): &(_, Arc<Sealer>)| {
                let mut channels = self.channels.values();
                channels.any(|channel| {
                    Arc::ptr_eq(&channel.sealer, sealer)
                        && channel.ends.is_some_and(|end| end <= now)
                })
            };
            if state.sealer.as_ref().is_some_and(is_expired) {
                state.sealer = None;
            }
        }
        self.channels.retain(|_, channel| {
            let is_expired = channel.ends.is_some_and(|end| end <= now);
            let is_used =
                now < channel.used + IDLE_TIMEOUT || Arc::strong_count(&channel.sealer) > 1;
            !is_expired && is_used
        });
    }

    fn begin(&mut self, now: Instant, peer: ServerId, address: SocketAddr) {
        let index = self.new_index();
        let Ok(mut tls) = self.identity.initiate() else {
            return; // The random number generator failed.
        };
        let head = FlightHeader {
            number: 1,
            initiator: self.own,
            responder: peer,
            initiator_index: index,
            responder_index: 0,
        };
        let flight = flight::write(head, &write_handshake(&mut tls));
        self.outbox.extend(addressed(address, &flight));
        self.peers.entry(peer).or_default().attempt = Some(Attempt {
            tls,
            index,
            begun: now,
            sent_at: now,
            flight,
            reply: PartialFlight::default(),
        });
    }

    fn new_index(&self) -> u32 {
        loop {
            let index = self.identity.random_u32();
            let mut attempts = self.peers.values().flat_map(|state| &state.attempt);
            let is_taken = self.channels.contains_key(&index)
                || self.responses.contains_key(&index)
                || attempts.any(|attempt| attempt.index == index);
            if !is_taken {
                return index;
            }
        }
    }

    fn on_flight(&mut self, now: Instant, from: SocketAddr, part: &FlightPart<'_>) {
        let head = part.head;
        let is_for_us = match head.number {
            1 | 3 => head.responder == self.own && head.initiator != self.own,
            _ => head.initiator == self.own && head.responder != self.own,
        };
        let problem = match head.number {
            _ if !is_for_us => return,
            1 => self.respond(now, from, part),
            2 => self.on_second_flight(now, from, part),
            3 => self.on_third_flight(now, part),
            _ => return,
        };
        if let Err(error) = problem {
            let peer = match head.number {
                2 => head.responder,
                _ => head.initiator,
            };
            self.log_failure(now, peer, Some(from), &error);
        }
    }

    /// Handles the first flight, in which a sender that is not yet authenticated requests a
    /// channel.
    fn respond(
        &mut self,
        now: Instant,
        from: SocketAddr,
        part: &FlightPart<'_>,
    ) -> Result<(), rustls::Error> {
        if self.handshake_budget == 0 {
            return Ok(());
        }
        self.handshake_budget -= 1;
        let mut known = self.responses.values();
        let known = known.find(|response| {
            let head = response.head;
            (head.initiator, head.initiator_index)
                == (part.head.initiator, part.head.initiator_index)
        });
        let flight = match known {
            Some(response) => response.flight.clone(),
            None if self.responses.len() >= MAX_PENDING_HANDSHAKES => return Ok(()),
            None => {
                // The first flight fits in one datagram, so no state is kept for a partial one.
                let Some(hello) = PartialFlight::default().take(part) else {
                    return Ok(());
                };
                let mut tls = self.identity.respond()?;
                read_handshake(&mut tls, &hello)?;
                let index = self.new_index();
                let head = FlightHeader {
                    number: 2,
                    responder_index: index,
                    ..part.head
                };
                let flight = flight::write(head, &write_handshake(&mut tls));
                let response = Response {
                    tls,
                    head,
                    begun: now,
                    flight: flight.clone(),
                    rest: PartialFlight::default(),
                };
                self.responses.insert(index, response);
                flight
            }
        };
        self.outbox.extend(addressed(from, &flight));
        Ok(())
    }

    /// Handles the second flight, which authenticates the responder. Sends the third, which
    /// authenticates this server.
    fn on_second_flight(
        &mut self,
        now: Instant,
        from: SocketAddr,
        part: &FlightPart<'_>,
    ) -> Result<(), rustls::Error> {
        let peer = part.head.responder;
        let state = self.peers.entry(peer).or_default();
        let attempt = state.attempt.as_mut();
        let Some(attempt) = attempt.filter(|attempt| {
            attempt.index == part.head.initiator_index && attempt.tls.is_handshaking()
        }) else {
            return Ok(()); // The response is late or a duplicate.
        };
        let Some(reply) = attempt.reply.take(part) else {
            return Ok(());
        };
        attempt.reply = PartialFlight::default();
        read_handshake(&mut attempt.tls, &reply)?;
        let host = self.hosts.get(&peer).map(String::as_str);
        let presented = attempt.tls.peer_certificates();
        self.identity.verify_hostname(presented, false, host)?;
        let head = FlightHeader {
            number: 3,
            ..part.head
        };
        attempt.flight = flight::write(head, &write_handshake(&mut attempt.tls));
        attempt.sent_at = now;
        self.outbox.extend(addressed(from, &attempt.flight));
        let [ours, theirs] = keys(&attempt.tls, head)?;
        let sealer = Arc::new(Sealer::new(&ours, head.responder_index));
        // The peer may not have the new keys yet. While it still sends with the old keys, it also
        // accepts them.
        if state.sealer.is_none() || state.is_silent(now) {
            state.sealer = Some((now, Arc::clone(&sealer)));
        }
        let channel = Channel::new(now, peer, Opener::new(&theirs), sealer);
        self.channels.insert(head.initiator_index, channel);
        Ok(())
    }

    /// Handles the third flight, which authenticates the initiator.
    fn on_third_flight(
        &mut self,
        now: Instant,
        part: &FlightPart<'_>,
    ) -> Result<(), rustls::Error> {
        let index = part.head.responder_index;
        let Some(response) = self.responses.get_mut(&index) else {
            return Ok(()); // The flight is a duplicate.
        };
        let expected = FlightHeader {
            number: 3,
            ..response.head
        };
        if part.head != expected {
            return Ok(());
        }
        let Some(credentials) = response.rest.take(part) else {
            return Ok(());
        };
        let mut response = self
            .responses
            .remove(&index)
            .expect("the response was found above");
        read_handshake(&mut response.tls, &credentials)?;
        let peer = part.head.initiator;
        let host = self.hosts.get(&peer).map(String::as_str);
        self.identity
            .verify_hostname(response.tls.peer_certificates(), true, host)?;
        let [theirs, ours] = keys(&response.tls, part.head)?;
        let sealer = Arc::new(Sealer::new(&ours, part.head.initiator_index));
        let state = self.peers.entry(peer).or_default();
        state.sealer = Some((now, Arc::clone(&sealer)));
        state.last_received = Some(now);
        // Let the initiator renew the keys first.
        state.renewal = Some(now + KEY_LIFETIME + OLD_KEY_GRACE);
        let channel = Channel::new(now, peer, Opener::new(&theirs), sealer);
        self.channels.insert(index, channel);
        Ok(())
    }

    /// Takes the handshake datagrams that are ready to be sent.
    pub fn take_outbox(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        std::mem::take(&mut self.outbox)
    }

    /// Logs a failed handshake, at most once per [`LOG_INTERVAL`] and peer. `peer` is only the id
    /// that the sender claims.
    fn log_failure(
        &mut self,
        now: Instant,
        peer: ServerId,
        from: Option<SocketAddr>,
        error: &dyn std::fmt::Display,
    ) {
        let state = self.peers.entry(peer).or_default();
        if state.last_logged.is_none_or(|at| at + LOG_INTERVAL <= now) {
            state.last_logged = Some(now);
            let from = from.map(tracing::field::display);
            tracing::warn!(%peer, from, %error, "peer authentication failed");
        }
    }
}

/// The error for a peer to which nothing may be sent until a handshake completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoChannel;

impl Channel {
    fn new(now: Instant, peer: ServerId, opener: Opener, sealer: Arc<Sealer>) -> Self {
        Self {
            peer,
            opener,
            sealer,
            begun: now,
            used: now,
            ends: None,
        }
    }
}

/// Pairs each datagram of a flight with its destination.
fn addressed(to: SocketAddr, flight: &[Vec<u8>]) -> impl Iterator<Item = (SocketAddr, Vec<u8>)> {
    flight.iter().map(move |datagram| (to, datagram.clone()))
}

/// Passes received handshake bytes to TLS.
fn read_handshake<D: SideData>(
    tls: &mut ConnectionCommon<D>,
    mut bytes: &[u8],
) -> Result<(), rustls::Error> {
    while !bytes.is_empty() {
        let taken = tls.read_tls(&mut bytes);
        let taken = taken.map_err(|error| rustls::Error::General(error.to_string()))?;
        if taken == 0 {
            return Err(rustls::Error::General(
                "the peer sent data after closing the connection".to_owned(),
            ));
        }
        tls.process_new_packets()?;
    }
    Ok(())
}

/// Returns the next handshake bytes that TLS wants to send.
fn write_handshake<D: SideData>(tls: &mut ConnectionCommon<D>) -> Vec<u8> {
    let mut bytes = Vec::new();
    // Writing to a vector cannot fail.
    while tls.wants_write() && tls.write_tls(&mut bytes).is_ok() {}
    bytes
}

/// Derives the sending keys of the initiator and of the responder. Both server ids are inputs, so a
/// handshake that was redirected to another server yields keys that do not match.
fn keys<D: SideData>(
    tls: &ConnectionCommon<D>,
    head: FlightHeader,
) -> Result<[[u8; KEY_BYTES]; 2], rustls::Error> {
    let ids = [head.initiator.0, head.responder.0];
    let material = tls.export_keying_material([0; 2 * KEY_BYTES], LABEL, Some(&ids))?;
    let (one, other) = material.split_at(KEY_BYTES);
    Ok([one, other].map(|key| key.try_into().expect("each half has the length of a key")))
}
