//! Encrypted channels to the other servers, which prove that they belong to the ensemble.
//!
//! Spec: `spec/6-server.md`, "Strangers". What it must never do: hand on a datagram whose sender is not proved, or let a stranger take
//! time or memory without bound.
//!
//! A handshake of TLS 1.3 in datagrams (`flight.rs`) gives two servers the keys of a channel, with which each datagram is sealed by
//! itself (`seal.rs`): those may be lost, repeated and reordered, as without. A server begins one with each peer that it does not
//! hear, so either side's attempt is enough, and one that was restarted is known within a round trip.
//!
//! It does no I/O: datagrams and the time go in, datagrams come out.

mod flight;
mod identity;
mod seal;
#[cfg(test)]
mod step_tests;
#[cfg(test)]
mod tests;

use flight::{Head, Part, Parts};
pub use identity::{Identity, Random, generate, system_random};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConnection, ConnectionCommon, ServerConnection, SideData};
pub use seal::Sealer;
use seal::{KEY, Opener};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use types::ServerId;

/// Who says nothing for so long may have lost its keys.
const SILENCE: Duration = Duration::from_millis(250);
/// How often a flight is repeated, and after what time another attempt is made.
const REPEAT: Duration = Duration::from_millis(100);
const PATIENCE: Duration = Duration::from_secs(1);
/// How long keys are used, and how long those that came before are still accepted.
const RENEW: Duration = Duration::from_secs(600);
const GRACE: Duration = Duration::from_secs(10);
/// A channel by which nothing has come for so long is forgotten.
const UNUSED: Duration = Duration::from_secs(60);
/// How many handshakes are answered from one beat to the next, and how many of them may be unfinished.
const ANSWERS: u32 = 16;
const UNFINISHED: usize = 256;
/// How often the same is said about a peer.
const REMINDER: Duration = Duration::from_secs(60);
/// Says what the keys are for.
const LABEL: &[u8] = b"EXPORTER-keepright-channel";

/// The channels of one server.
pub struct Channels {
    own: ServerId,
    identity: Identity,
    /// Whether who has no channel may speak in clear.
    allow_plaintext: bool,
    /// Where members are expected.
    hosts: BTreeMap<ServerId, String>,
    lines: BTreeMap<ServerId, Line>,
    /// By this server's index.
    channels: BTreeMap<u32, Channel>,
    responses: BTreeMap<u32, Response>,
    answers: u32,
    outbox: Vec<(SocketAddr, Vec<u8>)>,
}

struct Channel {
    peer: ServerId,
    opener: Opener,
    sealer: Arc<Sealer>,
    /// When it was agreed on, and when something has come by it last.
    begun: Instant,
    used: Instant,
    /// It is not accepted after that.
    ends: Option<Instant>,
}

/// What this server knows of a peer.
#[derive(Default)]
struct Line {
    /// By what datagrams for it are sealed, and since when those keys are there.
    sealer: Option<(Instant, Arc<Sealer>)>,
    heard: Option<Instant>,
    /// When there are to be new keys.
    renewal: Option<Instant>,
    attempt: Option<Attempt>,
    complained: Option<Instant>,
}

/// A handshake that this server has begun.
struct Attempt {
    tls: ClientConnection,
    index: u32,
    begun: Instant,
    said: Instant,
    /// What is repeated until there is an answer.
    flight: Vec<Vec<u8>>,
    answer: Parts,
}

/// A handshake that a peer has begun.
struct Response {
    tls: ServerConnection,
    head: Head,
    begun: Instant,
    flight: Vec<Vec<u8>>,
    rest: Parts,
}

/// What a datagram was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opened {
    /// It was for the channels alone.
    Handshake,
    /// This server has sent it, and it was opened.
    From(ServerId),
    /// It is not sealed, and may be taken as it is.
    Clear,
    Refused,
}

impl Channels {
    pub fn new(own: ServerId, identity: Identity, allow_plaintext: bool) -> Self {
        Self {
            own,
            identity,
            allow_plaintext,
            hosts: BTreeMap::new(),
            lines: BTreeMap::new(),
            channels: BTreeMap::new(),
            responses: BTreeMap::new(),
            answers: ANSWERS,
            outbox: Vec::new(),
        }
    }

    /// Says at which hosts the members are: their certificates have to name them.
    pub fn set_hosts(&mut self, hosts: BTreeMap<ServerId, String>) {
        self.hosts = hosts;
    }

    /// When the certificate of this server ends, in seconds since the Unix epoch.
    pub fn proof_ends(&self) -> Option<i64> {
        self.identity.valid_until
    }

    /// From now on this server proves itself by something else, and believes others. Who is not believed any more is cut off after 10 s:
    /// until then the others may have their new files, too.
    pub fn set_identity(&mut self, now: Instant, identity: Identity) {
        self.identity = identity;
        self.responses.clear();
        for channel in self.channels.values_mut() {
            channel.ends = channel.ends.or(Some(now + GRACE));
        }
        for line in self.lines.values_mut() {
            line.attempt = None;
            line.renewal = Some(now);
        }
    }

    /// By what datagrams for a peer are sealed; an error if nothing may be sent to it.
    pub fn sealer(&self, peer: ServerId) -> Result<Option<&Arc<Sealer>>, NoChannel> {
        let sealer = self.lines.get(&peer).and_then(|line| line.sealer.as_ref());
        match sealer {
            Some((_, sealer)) => Ok(Some(sealer)),
            None if self.allow_plaintext => Ok(None),
            None => Err(NoChannel),
        }
    }

    /// Takes a datagram. What was in it is written over `opened`.
    pub fn open(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        opened: &mut Vec<u8>,
    ) -> Opened {
        match datagram.first() {
            Some(&seal::MARK) => self.unseal(now, datagram, opened),
            Some(&flight::MARK) => match flight::read(datagram) {
                Some(part) => {
                    self.on_flight(now, from, &part);
                    Opened::Handshake
                }
                None => Opened::Refused,
            },
            _ if self.allow_plaintext => Opened::Clear,
            _ => Opened::Refused,
        }
    }

    fn unseal(&mut self, now: Instant, datagram: &[u8], opened: &mut Vec<u8>) -> Opened {
        let index = seal::index(datagram);
        let channel = index.and_then(|index| self.channels.get_mut(&index));
        let Some(channel) = channel.filter(|channel| channel.ends.is_none_or(|end| now < end))
        else {
            return Opened::Refused;
        };
        if !channel.opener.open(datagram, opened) {
            return Opened::Refused;
        }
        channel.used = now;
        let line = self.lines.entry(channel.peer).or_default();
        line.heard = Some(now);
        // The peer has these keys, which the initiator does not know before.
        let is_newer = |(begun, _): &(Instant, _)| *begun < channel.begun;
        if line.sealer.as_ref().is_none_or(is_newer) {
            line.sealer = Some((channel.begun, Arc::clone(&channel.sealer)));
        }
        if line.attempt.as_ref().map(|attempt| attempt.index) == index {
            line.attempt = None;
            line.renewal = Some(now + RENEW);
        }
        Opened::From(channel.peer)
    }

    /// Begins and repeats handshakes with those who need one. Call it with each beat.
    pub fn beat(&mut self, now: Instant, peers: impl Iterator<Item = (ServerId, SocketAddr)>) {
        self.answers = ANSWERS;
        self.responses
            .retain(|_, response| now < response.begun + PATIENCE);
        self.sweep(now);
        for (peer, address) in peers {
            let line = self.lines.entry(peer).or_default();
            let is_silent = line.heard.is_none_or(|heard| heard + SILENCE < now);
            let is_due = line.renewal.is_some_and(|renewal| renewal <= now);
            if is_silent && self.allow_plaintext {
                line.sealer = None; // It may speak in clear again.
            }
            match &mut line.attempt {
                Some(attempt) if now < attempt.begun + PATIENCE => {
                    if attempt.said + REPEAT <= now {
                        attempt.said = now;
                        let again = attempt.flight.iter().cloned();
                        self.outbox
                            .extend(again.map(|datagram| (address, datagram)));
                    }
                }
                Some(attempt) if !attempt.tls.is_handshaking() && is_silent => {
                    line.attempt = None;
                    self.complain(now, peer, "it does not answer to the proof of this one; do both have a key in common?");
                }
                _ if is_silent || is_due => self.begin(now, peer, address),
                _ => line.attempt = None,
            }
        }
    }

    /// Forgets channels that are over or not used, but for those that the peers are written to by.
    fn sweep(&mut self, now: Instant) {
        for line in self.lines.values_mut() {
            let is_over = |(_, sealer): &(_, Arc<Sealer>)| {
                let mut channels = self.channels.values();
                channels.any(|channel| {
                    Arc::ptr_eq(&channel.sealer, sealer)
                        && channel.ends.is_some_and(|end| end <= now)
                })
            };
            if line.sealer.as_ref().is_some_and(is_over) {
                line.sealer = None;
            }
        }
        self.channels.retain(|_, channel| {
            let is_over = channel.ends.is_some_and(|end| end <= now);
            let is_used = now < channel.used + UNUSED || Arc::strong_count(&channel.sealer) > 1;
            !is_over && is_used
        });
    }

    fn begin(&mut self, now: Instant, peer: ServerId, address: SocketAddr) {
        let index = self.new_index();
        let Ok(mut tls) = self.identity.initiate() else {
            return; // No random bytes.
        };
        let head = Head {
            number: 1,
            initiator: self.own,
            responder: peer,
            initiators: index,
            responders: 0,
        };
        let flight = flight::write(head, &said(&mut tls));
        let datagrams = flight.iter().cloned();
        self.outbox
            .extend(datagrams.map(|datagram| (address, datagram)));
        self.lines.entry(peer).or_default().attempt = Some(Attempt {
            tls,
            index,
            begun: now,
            said: now,
            flight,
            answer: Parts::default(),
        });
    }

    fn new_index(&self) -> u32 {
        loop {
            let index = self.identity.draw();
            let attempts = self.lines.values().filter_map(|line| line.attempt.as_ref());
            let mut attempts = attempts.map(|attempt| attempt.index);
            let is_taken = self.channels.contains_key(&index)
                || self.responses.contains_key(&index)
                || attempts.any(|taken| taken == index);
            if !is_taken {
                return index;
            }
        }
    }

    fn on_flight(&mut self, now: Instant, from: SocketAddr, part: &Part<'_>) {
        let head = part.head;
        let is_for_us = match head.number {
            1 | 3 => head.responder == self.own && head.initiator != self.own,
            _ => head.initiator == self.own && head.responder != self.own,
        };
        let problem = match head.number {
            _ if !is_for_us => return,
            1 => self.respond(now, from, part),
            2 => self.conclude(now, from, part),
            3 => self.admit(now, part),
            _ => return,
        };
        if let Err(error) = problem {
            let peer = match head.number {
                2 => head.responder,
                _ => head.initiator,
            };
            let why = format!("who says so at {from} does not prove it: {error}");
            self.complain(now, peer, &why);
        }
    }

    /// The first flight: a peer, or somebody who says so, wants a channel.
    fn respond(
        &mut self,
        now: Instant,
        from: SocketAddr,
        part: &Part<'_>,
    ) -> Result<(), rustls::Error> {
        if self.answers == 0 {
            return Ok(());
        }
        self.answers -= 1;
        let mut known = self.responses.values();
        let known = known.find(|response| {
            let head = response.head;
            (head.initiator, head.initiators) == (part.head.initiator, part.head.initiators)
        });
        let flight = match known {
            Some(response) => response.flight.clone(),
            None if self.responses.len() >= UNFINISHED => return Ok(()),
            None => {
                // It fits one datagram, so nothing has to be kept for who sends only a part.
                let Some(hello) = Parts::default().take(part) else {
                    return Ok(());
                };
                let mut tls = self.identity.respond()?;
                hear(&mut tls, &hello)?;
                let index = self.new_index();
                let head = Head {
                    number: 2,
                    responders: index,
                    ..part.head
                };
                let flight = flight::write(head, &said(&mut tls));
                let response = Response {
                    tls,
                    head,
                    begun: now,
                    flight: flight.clone(),
                    rest: Parts::default(),
                };
                self.responses.insert(index, response);
                flight
            }
        };
        self.outbox
            .extend(flight.into_iter().map(|part| (from, part)));
        Ok(())
    }

    /// The second flight: the peer has proved itself, and this server proves itself in the third.
    fn conclude(
        &mut self,
        now: Instant,
        from: SocketAddr,
        part: &Part<'_>,
    ) -> Result<(), rustls::Error> {
        let peer = part.head.responder;
        let line = self.lines.entry(peer).or_default();
        let attempt = line.attempt.as_mut();
        let Some(attempt) = attempt.filter(|attempt| {
            attempt.index == part.head.initiators && attempt.tls.is_handshaking()
        }) else {
            return Ok(()); // An answer that comes late or again.
        };
        let Some(answer) = attempt.answer.take(part) else {
            return Ok(());
        };
        attempt.answer = Parts::default();
        hear(&mut attempt.tls, &answer)?;
        let host = self.hosts.get(&peer).map(String::as_str);
        let shown = attempt.tls.peer_certificates();
        self.identity.is_named(shown, false, host)?;
        let head = Head {
            number: 3,
            ..part.head
        };
        attempt.flight = flight::write(head, &said(&mut attempt.tls));
        attempt.said = now;
        let datagrams = attempt.flight.iter().cloned();
        self.outbox
            .extend(datagrams.map(|datagram| (from, datagram)));
        let [ours, theirs] = keys(&attempt.tls, head)?;
        let sealer = Arc::new(Sealer::new(&ours, head.responders));
        // The peer may not have the keys yet. As long as it speaks by others, it hears by them.
        let is_silent = line.heard.is_none_or(|heard| heard + SILENCE < now);
        if line.sealer.is_none() || is_silent {
            line.sealer = Some((now, Arc::clone(&sealer)));
        }
        let channel = Channel::new(now, peer, Opener::new(&theirs), sealer);
        self.channels.insert(head.initiators, channel);
        Ok(())
    }

    /// The third flight: who has begun has proved itself.
    fn admit(&mut self, now: Instant, part: &Part<'_>) -> Result<(), rustls::Error> {
        let index = part.head.responders;
        let Some(response) = self.responses.get_mut(&index) else {
            return Ok(()); // It comes again.
        };
        let expected = Head {
            number: 3,
            ..response.head
        };
        if part.head != expected {
            return Ok(());
        }
        let Some(credentials) = response.rest.take(part) else {
            return Ok(());
        };
        let mut response = self.responses.remove(&index).expect("it is there");
        hear(&mut response.tls, &credentials)?;
        let peer = part.head.initiator;
        let host = self.hosts.get(&peer).map(String::as_str);
        self.identity
            .is_named(certificates(&response.tls), true, host)?;
        let [theirs, ours] = keys(&response.tls, part.head)?;
        let sealer = Arc::new(Sealer::new(&ours, part.head.initiators));
        let line = self.lines.entry(peer).or_default();
        line.sealer = Some((now, Arc::clone(&sealer)));
        line.heard = Some(now);
        // The other one does it first.
        line.renewal = Some(now + RENEW + GRACE);
        let channel = Channel::new(now, peer, Opener::new(&theirs), sealer);
        self.channels.insert(index, channel);
        Ok(())
    }

    /// Datagrams of handshakes that are to be sent.
    pub fn take_outbox(&mut self) -> Vec<(SocketAddr, Vec<u8>)> {
        std::mem::take(&mut self.outbox)
    }

    fn complain(&mut self, now: Instant, peer: ServerId, why: &str) {
        let line = self.lines.entry(peer).or_default();
        if line.complained.is_none_or(|at| at + REMINDER <= now) {
            line.complained = Some(now);
            tracing::warn!("no channel to server {peer}: {why}");
        }
    }
}

/// Nothing may be sent to a peer yet.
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

fn certificates(tls: &ServerConnection) -> Option<&[CertificateDer<'static>]> {
    tls.peer_certificates()
}

/// Gives TLS what a peer has said.
fn hear<D: SideData>(tls: &mut ConnectionCommon<D>, mut bytes: &[u8]) -> Result<(), rustls::Error> {
    while !bytes.is_empty() {
        let taken = tls.read_tls(&mut bytes);
        let taken = taken.map_err(|error| rustls::Error::General(error.to_string()))?;
        if taken == 0 {
            return Err(rustls::Error::General(
                "it goes on after it has closed".to_owned(),
            ));
        }
        tls.process_new_packets()?;
    }
    Ok(())
}

/// What TLS says next.
fn said<D: SideData>(tls: &mut ConnectionCommon<D>) -> Vec<u8> {
    let mut bytes = Vec::new();
    // A vector takes everything.
    while tls.wants_write() && tls.write_tls(&mut bytes).is_ok() {}
    bytes
}

/// The keys for what the initiator sends, and for what the responder does. Both ids are part of them, so a handshake that was led to
/// somebody else ends with keys that nobody shares.
fn keys<D: SideData>(
    tls: &ConnectionCommon<D>,
    head: Head,
) -> Result<[[u8; KEY]; 2], rustls::Error> {
    let ids = [head.initiator.0, head.responder.0];
    let material = tls.export_keying_material([0; 2 * KEY], LABEL, Some(&ids))?;
    let (one, other) = material.split_at(KEY);
    Ok([one, other].map(|key| key.try_into().expect("half of it is a key")))
}
