//! Messages between servers over UDP.
//!
//! Spec: `spec/6-server.md`, "Datagrams". What it must never do: panic on a datagram, or hand on one
//! that does not come from the member that it names: who that is says the channel (`channel`), or without one the address. It promises
//! nothing else: messages may be lost, repeated and reordered, as the actor expects.
//!
//! A server that is no member is a guest: one that is about to join, or has left. Where members may be replaced
//! guests are heard, and answered where they send from.
//!
//! This module does no I/O: datagrams and the time go in, messages and datagrams come out. Small
//! messages to the same server share a datagram. A message that does not fit is split; its fragments
//! are acknowledged, paced and sent again when they are lost, for without that a message of
//! thousands of fragments would never arrive whole. Small messages are not: the actor's own
//! retransmission takes care of them.
//!
//! A datagram holds up to 1,400 bytes, which fits the networks that there are without fragmentation
//! by IP, where one lost piece loses everything; on loopback, whose packets hold 64 KB, it holds 32
//! KB: that is a twentieth of the system calls, and six of them still fit a default socket buffer.
//!
//! Departs from ZooKeeper: D15 in `spec/deviations.toml`.

mod incoming;
pub mod links;
mod outgoing;
mod progress;
mod wire;

#[cfg(test)]
mod golden;
#[cfg(test)]
mod part_tests;
#[cfg(test)]
mod peer_tests;
#[cfg(test)]
mod tests;

use crate::channel::{Channels, Identity, Opened, Sealer};
use incoming::Incoming;
use links::{BEAT, Hello, Links};
use outgoing::Outgoing;
pub use outgoing::Timing;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use wire::{Datagram, FRAGMENT_HEADER, MESSAGE_OVERHEAD};
pub use wire::{PROTOCOL, Request};

/// The largest datagram that is sent, in bytes.
const DATAGRAM: usize = 1400;
const LOOPBACK_DATAGRAM: usize = 32 << 10;
/// What one turn of the event loop sends to a peer in small messages, and what waits for a peer in large ones, in
/// bytes. What comes beyond is lost; but a large message of any length goes where less than that waits.
const READY: usize = 2 << 20;
const QUEUE: usize = 16 << 20;
/// What is kept of incomplete messages of all guests together with whom this server has nothing to do, in bytes.
const FROM_STRANGERS: usize = 64 << 20;

/// How many datagrams and messages came to nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Datagrams that no configured server sent, or that make no sense.
    pub garbage: u64,
    /// Messages that were not sent, or given up.
    pub dropped: u64,
}

/// The transport of one server.
pub struct Transport {
    own: ServerId,
    first_id: u64,
    peers: BTreeMap<ServerId, Peer>,
    /// Those whose addresses are agreed on.
    members: ServerSet,
    admits_guests: bool,
    counters: Counters,
    /// What the peers have asked for and was not taken yet: the latest word of each.
    requests: BTreeMap<ServerId, Request>,
    /// The epochs that peers have led and do not any more, as far as they have said so and it was not taken yet.
    over: BTreeMap<ServerId, Epoch>,
    /// Who hears whom.
    pub links: Links,
    /// When the next hello is due.
    next_beat: Option<Instant>,
    /// `None` where everything is said in clear.
    channels: Option<Channels>,
}

struct Peer {
    address: SocketAddr,
    /// Where it may speak from as well.
    others: Vec<SocketAddr>,
    limit: usize,
    /// Sealed datagrams of small messages.
    ready: Vec<Vec<u8>>,
    /// How many bytes they are.
    ready_bytes: usize,
    /// What the peer is to be asked for.
    request: Option<Request>,
    /// The epoch that it is to be told is over.
    over: Option<Epoch>,
    /// The one that is being filled, if it is not empty.
    open: Vec<u8>,
    outgoing: Outgoing,
    incoming: Incoming,
}

impl Transport {
    /// A transport without peers. `first_id` must be random: a message that bears an id of this server's earlier life is
    /// taken for that one, which has arrived.
    pub fn new(own: ServerId, first_id: u64, admits_guests: bool) -> Self {
        Self {
            own,
            first_id,
            peers: BTreeMap::new(),
            members: ServerSet::EMPTY,
            admits_guests,
            counters: Counters::default(),
            requests: BTreeMap::new(),
            over: BTreeMap::new(),
            links: Links::default(),
            next_beat: None,
            channels: None,
        }
    }

    /// The same transport over encrypted channels.
    pub fn over(self, channels: Channels) -> Self {
        Self {
            channels: Some(channels),
            ..self
        }
    }

    /// When the certificate ends by which this server proves itself to the others, in seconds since the Unix epoch; `None` if it has none.
    pub fn proof_ends(&self) -> Option<i64> {
        self.channels.as_ref().and_then(Channels::proof_ends)
    }

    /// Says by what this server proves itself from now on. Without channels that changes nothing.
    pub fn set_identity(&mut self, now: Instant, identity: Identity) {
        if let Some(channels) = &mut self.channels {
            channels.set_identity(now, identity);
        }
    }

    /// The server that this transport belongs to.
    pub fn own(&self) -> ServerId {
        self.own
    }

    /// Says who the members are. Where a guest is its own datagrams tell.
    ///
    /// The links to those of before stay until the next change: it takes them to agree on this one, above all a leader that is removed.
    pub fn set_members(&mut self, members: ServerSet) {
        self.links.retain(self.members.union(&members));
        self.members = members;
    }

    /// Says at which hosts the members are, whose certificates have to name them.
    pub fn set_hosts(&mut self, hosts: BTreeMap<ServerId, String>) {
        if let Some(channels) = &mut self.channels {
            channels.set_hosts(hosts);
        }
    }

    /// Says where a peer is. Until then what is sent to it is lost.
    pub fn set_address(&mut self, peer: ServerId, address: SocketAddr) {
        let limit = if address.ip().to_canonical().is_loopback() {
            LOOPBACK_DATAGRAM
        } else {
            DATAGRAM
        };
        match self.peers.get_mut(&peer) {
            Some(known) if known.limit == limit => known.address = address,
            known => {
                // The peer remembers which ids have arrived.
                let next_id = known.map_or(self.first_id, |known| known.outgoing.next_id());
                let known = Peer {
                    address,
                    others: Vec::new(),
                    limit,
                    ready: Vec::new(),
                    ready_bytes: 0,
                    request: None,
                    over: None,
                    open: Vec::new(),
                    outgoing: Outgoing::new(limit - FRAGMENT_HEADER, next_id),
                    incoming: Incoming::default(),
                };
                self.peers.insert(peer, known);
            }
        }
    }

    /// Says where a peer is that has several addresses: it is spoken with at the first one.
    pub fn set_addresses(&mut self, peer: ServerId, addresses: Vec<SocketAddr>) {
        if let Some(first) = addresses.first() {
            self.set_address(peer, *first);
        }
        if let Some(known) = self.peers.get_mut(&peer) {
            known.others = addresses;
        }
    }

    /// Queues a message; [`Self::transmit`] sends it. While a large one is on its way, [`Self::carries`] knows it by
    /// its tag.
    pub fn send<'a>(
        &mut self,
        now: Instant,
        to: ServerId,
        tag: Option<u64>,
        message: impl Into<Cow<'a, [u8]>>,
    ) {
        let message = message.into();
        let Some(peer) = self.peers.get_mut(&to) else {
            self.counters.dropped += 1;
            return;
        };
        if peer.is_large(message.len()) {
            if peer.outgoing.queued() < QUEUE {
                peer.outgoing.push(now, tag, message.into_owned());
            } else {
                self.counters.dropped += 1;
            }
            return;
        }
        if peer.ready_bytes >= READY {
            self.counters.dropped += 1;
            return;
        }
        if peer.open.len() + message.len() + MESSAGE_OVERHEAD > peer.limit {
            peer.seal();
        }
        if peer.open.is_empty() {
            // Most often nothing else comes before it is sent.
            peer.open.reserve(message.len() + MESSAGE_OVERHEAD);
            wire::begin_messages(&mut peer.open, self.own);
        } else {
            // Where a second one comes, more do.
            peer.open.reserve_exact(peer.limit - peer.open.len());
        }
        wire::push_message(&mut peer.open, &message);
    }

    /// Whether a message of whatever length to this peer would be sent, and not lost here.
    pub fn has_room(&self, to: ServerId) -> bool {
        let peer = self.peers.get(&to);
        peer.is_some_and(|peer| peer.ready_bytes < READY && peer.outgoing.queued() < QUEUE)
    }

    /// Whether a message of this length to a peer is sent no faster than the peer takes it.
    pub fn is_paced(&self, to: ServerId, length: usize) -> bool {
        self.peers
            .get(&to)
            .is_some_and(|peer| peer.is_large(length))
    }

    /// When something new of a large message has last come from a peer, or has arrived there.
    pub fn progress(&self, peer: ServerId) -> Option<Instant> {
        let peer = self.peers.get(&peer)?;
        peer.incoming.progress().max(peer.outgoing.progress())
    }

    /// Whether a large message with this tag is on its way to a peer.
    pub fn carries(&self, to: ServerId, tag: u64) -> bool {
        let peer = self.peers.get(&to);
        peer.is_some_and(|peer| peer.outgoing.carries(tag))
    }

    /// Forgets the large messages for those with whom this server has nothing to do, and what has come of large messages of
    /// guests among them, if it is too much in all: anybody can say to be one.
    pub fn forget(&mut self, is_stranger: impl Fn(ServerId) -> bool) {
        let Self { peers, members, .. } = self;
        let holds = |peer: &Peer| peer.outgoing.queued() + peer.incoming.incomplete() > 0;
        if !peers.values().any(holds) {
            return;
        }
        let mut strangers: Vec<_> = peers
            .iter_mut()
            .filter(|(id, _)| is_stranger(**id))
            .collect();
        for (_, peer) in &mut strangers {
            if peer.outgoing.queued() > 0 {
                peer.outgoing.clear();
            }
        }
        strangers.retain(|(id, _)| !members.contains(**id));
        let incomplete = strangers.iter().map(|(_, peer)| peer.incoming.incomplete());
        if incomplete.sum::<usize>() > FROM_STRANGERS {
            for (_, peer) in strangers {
                peer.incoming.clear();
            }
        }
    }

    /// Asks a peer to send again what has been lost.
    pub fn ask(&mut self, peer: ServerId, request: Request) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.request = Some(request);
        }
    }

    /// What peers have asked for.
    pub fn take_requests(&mut self) -> BTreeMap<ServerId, Request> {
        std::mem::take(&mut self.requests)
    }

    /// Tells a peer that an epoch that this server has led is over.
    pub fn say_over(&mut self, peer: ServerId, epoch: Epoch) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.over = Some(epoch);
        }
    }

    /// An epoch that a peer has led, and has said is over.
    pub fn take_over(&mut self) -> Option<(ServerId, Epoch)> {
        self.over.pop_first()
    }

    /// Takes a datagram; hands on the messages that it completes.
    pub fn on_datagram(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        deliver: impl FnMut(ServerId, &[u8]),
    ) {
        if datagram.is_empty() {
            return; // A peer asks whether anybody is here: the system has answered.
        }
        let Some(channels) = &mut self.channels else {
            return self.on_content(now, from, None, datagram, deliver);
        };
        let mut opened = Vec::new();
        match channels.open(now, from, datagram, &mut opened) {
            Opened::From(peer) => self.on_content(now, from, Some(peer), &opened, deliver),
            Opened::Clear => self.on_content(now, from, None, datagram, deliver),
            Opened::Handshake => {}
            Opened::Refused => self.counters.garbage += 1,
        }
    }

    /// Takes a datagram in clear. Its sender is `proved`, or has to be at the address that is known of it.
    fn on_content(
        &mut self,
        now: Instant,
        from: SocketAddr,
        proved: Option<ServerId>,
        datagram: &[u8],
        mut deliver: impl FnMut(ServerId, &[u8]),
    ) {
        let Some((sender, content)) = wire::read(datagram) else {
            self.counters.garbage += 1;
            return;
        };
        let is_guest = !self.members.contains(sender) && sender != self.own;
        if is_guest && self.admits_guests && !self.is_at(sender, from) {
            self.set_address(sender, from);
        }
        let is_sender = proved.map_or_else(|| self.is_at(sender, from), |peer| peer == sender);
        let admitted = is_sender && (!is_guest || self.admits_guests);
        let Some(peer) = self.peers.get_mut(&sender).filter(|_| admitted) else {
            self.counters.garbage += 1;
            return;
        };
        if !matches!(content, Datagram::Hello(_)) {
            self.links.on_datagram(sender);
        }
        match content {
            Datagram::Messages(messages) => {
                for message in messages {
                    deliver(sender, message);
                }
            }
            Datagram::Fragment(fragment) => match peer.incoming.on_fragment(now, &fragment) {
                Ok(Some(message)) => deliver(sender, &message),
                Ok(None) => {}
                Err(()) => self.counters.garbage += 1,
            },
            Datagram::Ack(ack) => peer.outgoing.on_ack(now, &ack),
            Datagram::Request(request) => {
                self.requests.insert(sender, request);
            }
            Datagram::Over(epoch) => {
                self.over.insert(sender, epoch);
            }
            Datagram::Hello(hello) => self.links.on_hello(self.own, sender, hello),
        }
    }

    fn is_at(&self, peer: ServerId, address: SocketAddr) -> bool {
        let Some(peer) = self.peers.get(&peer) else {
            return false;
        };
        let mut known = peer.others.iter().chain([&peer.address]);
        known.any(|known| is_same(*known, address))
    }

    /// Sends everything that may be sent now: call it after each round of events, and at
    /// [`Self::deadline`].
    pub fn transmit(&mut self, now: Instant, mut emit: impl FnMut(SocketAddr, &[u8])) {
        let own = self.own;
        let (mut datagram, mut sealed) = (Vec::new(), Vec::new());
        // With most turns there is nothing to say to most peers.
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| !peer.is_idle()) {
            let recipient = Recipient::of(self.channels.as_ref(), *id, peer.address);
            let mut say = |datagram: &[u8]| {
                if let Some(recipient) = &recipient {
                    recipient.say(datagram, &mut sealed, &mut emit);
                }
            };
            for ack in peer.incoming.acks() {
                wire::write_ack(&mut datagram, own, &ack);
                say(&datagram);
            }
            if let Some(request) = peer.request.take() {
                wire::write_request(&mut datagram, own, &request);
                say(&datagram);
            }
            if let Some(epoch) = peer.over.take() {
                wire::write_over(&mut datagram, own, epoch);
                say(&datagram);
            }
            peer.seal();
            peer.ready_bytes = 0;
            for ready in peer.ready.drain(..) {
                say(&ready);
            }
            peer.outgoing.transmit(now, |fragment| {
                wire::write_fragment(&mut datagram, own, fragment);
                say(&datagram);
            });
        }
        if self.next_beat.is_none_or(|at| at <= now) {
            self.next_beat = Some(now + BEAT);
            self.links.beat();
            self.greeting(self.links.hello()).say(&mut emit);
            let peers = self.peers.iter().map(|(id, peer)| (*id, peer.address));
            if let Some(channels) = &mut self.channels {
                channels.beat(now, peers);
            }
        }
        let handshakes = self.channels.as_mut().map(Channels::take_outbox);
        for (to, datagram) in handshakes.into_iter().flatten() {
            emit(to, &datagram);
        }
    }

    /// When the next hello is due, if there is anybody to say it to.
    pub fn next_beat(&self) -> Option<Instant> {
        self.next_beat.filter(|_| !self.peers.is_empty())
    }

    /// A hello to every peer.
    pub fn greeting(&self, hello: Hello) -> Greeting {
        let mut datagram = Vec::new();
        wire::write_hello(&mut datagram, self.own, hello);
        let channels = self.channels.as_ref();
        let peers = self.peers.iter();
        let to = peers.filter_map(|(id, peer)| Recipient::of(channels, *id, peer.address));
        Greeting {
            to: to.collect(),
            datagram,
        }
    }

    /// The bytes of large messages that are on their way to a peer.
    pub fn queued(&self, peer: ServerId) -> usize {
        self.peers
            .get(&peer)
            .map_or(0, |peer| peer.outgoing.queued())
    }

    /// The bytes that are kept because of a peer: what is not sent, or not known to have arrived, and messages of it that are not complete.
    pub fn kept(&self, peer: ServerId) -> usize {
        self.peers.get(&peer).map_or(0, |peer| {
            let ready = peer.ready_bytes + peer.open.len();
            ready + peer.outgoing.queued() + peer.incoming.incomplete()
        })
    }

    /// When [`Self::transmit`] must be called again even if nothing happens, but for the next hello.
    pub fn deadline(&self) -> Option<Instant> {
        let outgoing = self.peers.values().map(|peer| &peer.outgoing);
        outgoing.filter_map(Outgoing::deadline).min()
    }

    /// How many datagrams and messages came to nothing so far.
    pub fn counters(&self) -> Counters {
        let given_up: u64 = self.peers.values().map(|peer| peer.outgoing.dropped).sum();
        Counters {
            dropped: self.counters.dropped + given_up,
            ..self.counters
        }
    }
}

/// A datagram that every peer gets, which may be said again.
#[derive(Debug, Default)]
pub struct Greeting {
    to: Vec<Recipient>,
    datagram: Vec<u8>,
}

impl Greeting {
    pub fn say(&self, mut emit: impl FnMut(SocketAddr, &[u8])) {
        let mut sealed = Vec::new();
        for recipient in &self.to {
            recipient.say(&self.datagram, &mut sealed, &mut emit);
        }
    }
}

/// Where a peer is, and what seals the datagrams for it.
#[derive(Debug)]
struct Recipient {
    address: SocketAddr,
    sealer: Option<Arc<Sealer>>,
}

impl Recipient {
    /// `None` if nothing may be said to it yet.
    fn of(channels: Option<&Channels>, peer: ServerId, address: SocketAddr) -> Option<Self> {
        let sealer = channels.map(|channels| channels.sealer(peer));
        let sealer = sealer.transpose().ok()?.flatten().cloned();
        Some(Self { address, sealer })
    }

    /// Sends it a datagram. What is sealed is written over `sealed`, so that its memory serves many times.
    fn say(&self, datagram: &[u8], sealed: &mut Vec<u8>, mut emit: impl FnMut(SocketAddr, &[u8])) {
        let Some(sealer) = &self.sealer else {
            return emit(self.address, datagram);
        };
        sealer.seal(datagram, sealed);
        emit(self.address, sealed);
    }
}

impl Peer {
    fn is_large(&self, length: usize) -> bool {
        length + MESSAGE_OVERHEAD > self.limit
    }

    /// Whether there is nothing to be sent to it, or to be looked at by the time.
    fn is_idle(&self) -> bool {
        self.open.is_empty()
            && self.ready.is_empty()
            && self.request.is_none()
            && self.over.is_none()
            && !self.incoming.owes_acks()
            && self.outgoing.is_idle()
    }

    fn seal(&mut self) {
        if !self.open.is_empty() {
            let mut datagram = std::mem::take(&mut self.open);
            wire::seal(&mut datagram);
            self.ready_bytes += datagram.len();
            self.ready.push(datagram);
        }
    }
}

/// Whether two addresses are the same, be it written as IPv4 or as IPv6. All loopback addresses are of one machine, and which one a
/// datagram comes from the system chooses.
fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    let (ip, other_ip) = (one.ip().to_canonical(), other.ip().to_canonical());
    one.port() == other.port() && (ip == other_ip || ip.is_loopback() && other_ip.is_loopback())
}
