//! Sends messages between servers over UDP.
//!
//! The transport guarantees only that a delivered message comes from the member that it names. The
//! encrypted [`channel`](crate::channel) establishes that; without one, the source address does.
//! Messages may be lost, duplicated and reordered, as the actor expects. No datagram causes a
//! panic.
//!
//! This module does no I/O: datagrams and the time go in, and messages and datagrams come out.
//!
//! Small messages to the same peer share a datagram, and only the actor retransmits them. A large
//! message is split into fragments, which the transport acknowledges, paces and retransmits.
//! Otherwise a message with thousands of fragments would never arrive complete.
//!
//! A datagram holds up to 1,400 bytes. That avoids IP fragmentation on Ethernet, where
//! losing one IP fragment loses the whole datagram. On loopback, whose MTU is 64 KB, a datagram
//! holds 32 KB. That needs a twentieth of the system calls, and six such datagrams fit in a default
//! socket buffer.
//!
//! If reconfiguration is enabled, the transport also accepts datagrams from non-members, such as a
//! server that is joining or has left. It responds to their source address.
//!
//! Spec: `spec/6-server.md`. Differs from ZooKeeper: D15 in `spec/deviations.toml`.

pub mod contacts;
mod incoming;
pub mod links;
mod outgoing;
mod progress;
pub(crate) mod wire;

#[cfg(test)]
mod tests;

use crate::channel::{Channels, Identity, Opened, Sealer};
use contacts::Contacts;
use incoming::{Incoming, InvalidFragment};
use links::{HEARTBEAT_INTERVAL, LinkHeartbeat, Links};
use outgoing::Outgoing;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;
use types::ServerId;
use types::quorum::ServerSet;
pub use wire::PROTOCOL;
use wire::{Datagram, FRAGMENT_HEADER_BYTES, MESSAGE_OVERHEAD_BYTES};

/// The maximum size of a datagram before encryption, on a network and on loopback.
const MAX_DATAGRAM_BYTES: usize = 1400;
const MAX_LOOPBACK_DATAGRAM_BYTES: usize = 32 << 10;
/// The limits per peer on small messages in one loop iteration, and on queued large messages.
/// Further messages are dropped. A large message of any length is accepted while the queue is below
/// its limit.
const MAX_SMALL_BYTES: usize = 2 << 20;
const MAX_QUEUED_BYTES: usize = 16 << 20;
/// The total limit on incomplete messages from non-members that are neither this server's leader
/// nor its learners.
const MAX_NON_MEMBER_BYTES: usize = 64 << 20;

/// Counts of discarded datagrams and messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// The number of received datagrams that were invalid or did not come from a known server.
    pub garbage: u64,
    /// The number of outgoing messages that were dropped or abandoned.
    pub dropped: u64,
}

/// The transport of one server.
pub struct Transport {
    own: ServerId,
    first_id: u64,
    peers: BTreeMap<ServerId, Peer>,
    /// The members of the ensemble, whose addresses come from the configuration.
    members: ServerSet,
    admits_non_members: bool,
    counters: Counters,
    /// The reports of whether other servers have data.
    pub contacts: Contacts,
    /// The failure detector.
    pub links: Links,
    /// The time at which the next heartbeat is due.
    next_heartbeat: Option<Instant>,
    /// The encrypted channels, or `None` if all traffic is plaintext.
    channels: Option<Channels>,
}

struct Peer {
    address: SocketAddr,
    /// The other addresses from which this peer may send.
    others: Vec<SocketAddr>,
    limit: usize,
    /// The finished datagrams of small messages.
    ready: Vec<Vec<u8>>,
    /// Their total size in bytes.
    ready_bytes: usize,
    /// The datagram that is being filled with small messages.
    open: Vec<u8>,
    outgoing: Outgoing,
    incoming: Incoming,
}

impl Transport {
    /// Creates a transport without peers.
    ///
    /// `first_id` is the first message id, and must be random. If an id from before a restart is
    /// reused, the receiver treats the new message as already delivered.
    pub fn new(own: ServerId, first_id: u64, admits_non_members: bool) -> Self {
        Self {
            own,
            first_id,
            peers: BTreeMap::new(),
            members: ServerSet::EMPTY,
            admits_non_members,
            counters: Counters::default(),
            contacts: Contacts::default(),
            links: Links::default(),
            next_heartbeat: None,
            channels: None,
        }
    }

    /// Returns this transport with authentication and encryption.
    pub fn with_channels(mut self, channels: Channels) -> Self {
        self.channels = Some(channels);
        self
    }

    /// Returns the expiry time of this server's certificate in seconds since the Unix epoch, or
    /// `None` if it has no certificate.
    pub fn certificate_expiry(&self) -> Option<i64> {
        self.channels.as_ref()?.certificate_expiry()
    }

    /// Replaces this server's credentials. Has no effect on a plaintext transport.
    pub fn set_identity(&mut self, now: Instant, identity: Identity) {
        if let Some(channels) = &mut self.channels {
            channels.set_identity(now, identity);
        }
    }

    /// Returns the id of this server.
    pub fn own(&self) -> ServerId {
        self.own
    }

    /// Sets the members of the ensemble. The address of a non-member is learned from its datagrams.
    ///
    /// Links to the previous members stay until the next change. Committing this change still needs
    /// those servers, especially if the leader itself is being removed.
    pub fn set_members(&mut self, members: ServerSet) {
        self.links.retain(self.members.union(&members));
        self.members = members;
    }

    /// Sets the host name of each member, which its certificate must match.
    pub fn set_hosts(&mut self, hosts: BTreeMap<ServerId, String>) {
        if let Some(channels) = &mut self.channels {
            channels.set_hosts(hosts);
        }
    }

    /// Sets the address of a peer. Messages to a peer without an address are dropped.
    pub fn set_address(&mut self, peer: ServerId, address: SocketAddr) {
        let limit = if address.ip().to_canonical().is_loopback() {
            MAX_LOOPBACK_DATAGRAM_BYTES
        } else {
            MAX_DATAGRAM_BYTES
        };
        match self.peers.get_mut(&peer) {
            Some(known) if known.limit == limit => known.address = address,
            known => {
                // Continue the id sequence, because the peer remembers the ids that it has
                // received.
                let next_id = known.map_or(self.first_id, |known| known.outgoing.next_id());
                let known = Peer {
                    address,
                    others: Vec::new(),
                    limit,
                    ready: Vec::new(),
                    ready_bytes: 0,
                    open: Vec::new(),
                    outgoing: Outgoing::new(limit - FRAGMENT_HEADER_BYTES, next_id),
                    incoming: Incoming::default(),
                };
                self.peers.insert(peer, known);
            }
        }
    }

    /// Sets the addresses of a peer. Datagrams are sent to the first and accepted from all.
    pub fn set_addresses(&mut self, peer: ServerId, addresses: Vec<SocketAddr>) {
        if let Some(first) = addresses.first() {
            self.set_address(peer, *first);
        }
        if let Some(known) = self.peers.get_mut(&peer) {
            known.others = addresses;
        }
    }

    /// Queues a message for [`Self::transmit`]. While a large message is in flight,
    /// [`Self::is_in_flight`] finds it by its `tag`.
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
            if peer.outgoing.queued() < MAX_QUEUED_BYTES {
                peer.outgoing.push(now, tag, message.into_owned());
            } else {
                self.counters.dropped += 1;
            }
            return;
        }
        if peer.ready_bytes >= MAX_SMALL_BYTES {
            self.counters.dropped += 1;
            return;
        }
        if peer.open.len() + message.len() + MESSAGE_OVERHEAD_BYTES > peer.limit {
            peer.seal();
        }
        if peer.open.is_empty() {
            // Usually no second message follows before the datagram is sent.
            peer.open.reserve(message.len() + MESSAGE_OVERHEAD_BYTES);
            wire::begin_messages(&mut peer.open, self.own);
        } else {
            // If there is a second message, more are likely to follow.
            peer.open.reserve_exact(peer.limit - peer.open.len());
        }
        wire::push_message(&mut peer.open, &message);
    }

    /// Returns the peers for which more than `bytes` of large messages are queued.
    pub fn backlogged(&self, bytes: usize) -> ServerSet {
        let peers = self.peers.iter();
        let peers = peers.filter(|(_, peer)| peer.outgoing.queued() > bytes);
        peers.map(|(id, _)| *id).collect()
    }

    /// Returns the last time at which a large message to or from this peer made progress.
    pub fn progress(&self, peer: ServerId) -> Option<Instant> {
        let peer = self.peers.get(&peer)?;
        peer.incoming.progress().max(peer.outgoing.progress())
    }

    /// Returns whether a large message with this tag is queued or in flight to this peer.
    pub fn is_in_flight(&self, to: ServerId, tag: u64) -> bool {
        let peer = self.peers.get(&to);
        peer.is_some_and(|peer| peer.outgoing.is_in_flight(tag))
    }

    /// Drops the queued large messages for the peers that match `is_unrelated`.
    ///
    /// Also drops the incomplete incoming messages from the non-members among them if their total
    /// is too large, because any sender can claim to be a non-member.
    pub fn discard(&mut self, is_unrelated: impl Fn(ServerId) -> bool) {
        let Self { peers, members, .. } = self;
        let holds = |peer: &Peer| peer.outgoing.queued() + peer.incoming.incomplete() > 0;
        if !peers.values().any(holds) {
            return;
        }
        let mut unrelated: Vec<_> = peers
            .iter_mut()
            .filter(|(id, _)| is_unrelated(**id))
            .collect();
        for (_, peer) in &mut unrelated {
            if peer.outgoing.queued() > 0 {
                peer.outgoing.clear();
            }
        }
        unrelated.retain(|(id, _)| !members.contains(**id));
        let incomplete = unrelated.iter().map(|(_, peer)| peer.incoming.incomplete());
        if incomplete.sum::<usize>() > MAX_NON_MEMBER_BYTES {
            for (_, peer) in unrelated {
                peer.incoming.clear();
            }
        }
    }

    /// Processes a datagram, and calls `deliver` for each message that it completes.
    pub fn on_datagram(
        &mut self,
        now: Instant,
        from: SocketAddr,
        datagram: &[u8],
        deliver: impl FnMut(ServerId, &[u8]),
    ) {
        if datagram.is_empty() {
            return; // This is a port probe. It needs no response, because the port is open.
        }
        let Some(channels) = &mut self.channels else {
            return self.on_content(now, from, None, datagram, deliver);
        };
        let mut opened = Vec::new();
        match channels.open(now, from, datagram, &mut opened) {
            Opened::From(peer) => self.on_content(now, from, Some(peer), &opened, deliver),
            Opened::Plaintext => self.on_content(now, from, None, datagram, deliver),
            Opened::Handshake => {}
            Opened::Rejected => self.counters.garbage += 1,
        }
    }

    /// Processes a plaintext or decrypted datagram. Its sender must equal `authenticated`, the
    /// authenticated peer. Without one, `from` must be a known address of the sender.
    fn on_content(
        &mut self,
        now: Instant,
        from: SocketAddr,
        authenticated: Option<ServerId>,
        datagram: &[u8],
        mut deliver: impl FnMut(ServerId, &[u8]),
    ) {
        let Some((sender, content)) = wire::read(datagram) else {
            self.counters.garbage += 1;
            return;
        };
        let is_non_member = !self.members.contains(sender) && sender != self.own;
        if is_non_member && self.admits_non_members && !self.is_at(sender, from) {
            self.set_address(sender, from);
        }
        let is_sender =
            authenticated.map_or_else(|| self.is_at(sender, from), |peer| peer == sender);
        let admitted = is_sender && (!is_non_member || self.admits_non_members);
        if authenticated.is_none_or(|peer| peer == sender) {
            self.record_contact(sender, from, admitted, &content);
        }
        let Some(peer) = self.peers.get_mut(&sender).filter(|_| admitted) else {
            self.counters.garbage += 1;
            return;
        };
        if !matches!(content, Datagram::LinkHeartbeat(_) | Datagram::HasData) {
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
                Err(InvalidFragment) => self.counters.garbage += 1,
            },
            Datagram::Ack(ack) => peer.outgoing.on_ack(now, &ack),
            Datagram::HasData => {}
            Datagram::LinkHeartbeat(heartbeat) => {
                self.links.on_heartbeat(self.own, sender, heartbeat)
            }
        }
    }

    fn is_at(&self, peer: ServerId, address: SocketAddr) -> bool {
        let Some(peer) = self.peers.get(&peer) else {
            return false;
        };
        let mut known = peer.others.iter().chain([&peer.address]);
        known.any(|known| is_same(*known, address))
    }

    /// Emits all datagrams that are due. Call it after each loop iteration and at
    /// [`Self::deadline`].
    pub fn transmit(&mut self, now: Instant, mut emit: impl FnMut(SocketAddr, &[u8])) {
        let own = self.own;
        let (mut datagram, mut sealed) = (Vec::new(), Vec::new());
        // In most loop iterations, most peers are idle.
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| !peer.is_idle()) {
            let recipient = Recipient::of(self.channels.as_ref(), *id, peer.address);
            let mut send_to = |datagram: &[u8]| {
                if let Some(recipient) = &recipient {
                    recipient.send_to(datagram, &mut sealed, &mut emit);
                }
            };
            for ack in peer.incoming.acks() {
                wire::write_ack(&mut datagram, own, &ack);
                send_to(&datagram);
            }
            peer.seal();
            peer.ready_bytes = 0;
            for ready in peer.ready.drain(..) {
                send_to(&ready);
            }
            peer.outgoing.transmit(now, |fragment| {
                wire::write_fragment(&mut datagram, own, fragment);
                send_to(&datagram);
            });
        }
        self.send_data_notices(&mut emit);
        if self.next_heartbeat.is_none_or(|at| at <= now) {
            self.next_heartbeat = Some(now + HEARTBEAT_INTERVAL);
            self.links.tick();
            self.heartbeat_datagram(self.links.heartbeat())
                .emit(&mut emit);
            let peers = self.peers.iter().map(|(id, peer)| (*id, peer.address));
            if let Some(channels) = &mut self.channels {
                channels.tick(now, peers);
            }
        }
        let handshakes = self.channels.as_mut().map(Channels::take_outbox);
        for (to, datagram) in handshakes.into_iter().flatten() {
            emit(to, &datagram);
        }
    }

    /// Returns the time at which the next heartbeat is due, or `None` if there are no peers.
    pub fn next_heartbeat(&self) -> Option<Instant> {
        self.next_heartbeat.filter(|_| !self.peers.is_empty())
    }

    /// Prepares a heartbeat for sending to every peer.
    pub fn heartbeat_datagram(&self, heartbeat: LinkHeartbeat) -> HeartbeatDatagram {
        let mut datagram = Vec::new();
        wire::write_heartbeat(&mut datagram, self.own, heartbeat);
        let channels = self.channels.as_ref();
        let peers = self.peers.iter();
        let to = peers.filter_map(|(id, peer)| Recipient::of(channels, *id, peer.address));
        HeartbeatDatagram {
            to: to.collect(),
            datagram,
        }
    }

    /// Returns the total size in bytes of the unacknowledged large messages to a peer.
    pub fn queued(&self, peer: ServerId) -> usize {
        self.peers
            .get(&peer)
            .map_or(0, |peer| peer.outgoing.queued())
    }

    /// Returns the bytes that are buffered for a peer: unsent, unacknowledged and incomplete
    /// incoming messages.
    pub fn buffered_bytes(&self, peer: ServerId) -> usize {
        self.peers.get(&peer).map_or(0, |peer| {
            let ready = peer.ready_bytes + peer.open.len();
            ready + peer.outgoing.queued() + peer.incoming.incomplete()
        })
    }

    /// Returns the time at which [`Self::transmit`] must be called even without new events.
    /// Heartbeats are not included.
    pub fn deadline(&self) -> Option<Instant> {
        let outgoing = self.peers.values().map(|peer| &peer.outgoing);
        outgoing.filter_map(Outgoing::deadline).min()
    }

    /// Returns the numbers of datagrams and messages discarded so far.
    pub fn counters(&self) -> Counters {
        let abandoned: u64 = self.peers.values().map(|peer| peer.outgoing.dropped).sum();
        Counters {
            dropped: self.counters.dropped + abandoned,
            ..self.counters
        }
    }
}

/// An encoded heartbeat and its recipients. It can be sent repeatedly, from any thread.
#[derive(Debug, Default)]
pub struct HeartbeatDatagram {
    to: Vec<Recipient>,
    datagram: Vec<u8>,
}

impl HeartbeatDatagram {
    /// Emits the heartbeat to each recipient, encrypted if there is a channel.
    pub fn emit(&self, mut emit: impl FnMut(SocketAddr, &[u8])) {
        let mut sealed = Vec::new();
        for recipient in &self.to {
            recipient.send_to(&self.datagram, &mut sealed, &mut emit);
        }
    }
}

/// The address of a peer and its encryption key, if it has one.
#[derive(Debug)]
struct Recipient {
    address: SocketAddr,
    sealer: Option<Arc<Sealer>>,
}

impl Recipient {
    /// Returns `None` if encryption is required and there is no channel to the peer yet.
    fn of(channels: Option<&Channels>, peer: ServerId, address: SocketAddr) -> Option<Self> {
        let sealer = channels.map(|channels| channels.sealer(peer));
        let sealer = sealer.transpose().ok()?.flatten().cloned();
        Some(Self { address, sealer })
    }

    /// Emits a datagram to this recipient. `sealed` is a reusable buffer for the ciphertext.
    fn send_to(
        &self,
        datagram: &[u8],
        sealed: &mut Vec<u8>,
        mut emit: impl FnMut(SocketAddr, &[u8]),
    ) {
        let Some(sealer) = &self.sealer else {
            return emit(self.address, datagram);
        };
        sealer.seal(datagram, sealed);
        emit(self.address, sealed);
    }
}

impl Peer {
    fn is_large(&self, length: usize) -> bool {
        length + MESSAGE_OVERHEAD_BYTES > self.limit
    }

    /// Returns whether there is nothing to send to this peer and no timer to check.
    fn is_idle(&self) -> bool {
        self.open.is_empty()
            && self.ready.is_empty()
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

/// Returns whether two addresses are equal, treating IPv4-mapped IPv6 addresses as IPv4. All
/// loopback addresses count as equal, because the kernel chooses the source address among them.
fn is_same(one: SocketAddr, other: SocketAddr) -> bool {
    let (ip, other_ip) = (one.ip().to_canonical(), other.ip().to_canonical());
    one.port() == other.port() && (ip == other_ip || ip.is_loopback() && other_ip.is_loopback())
}
