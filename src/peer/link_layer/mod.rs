//! The peer link layer, which connects the replica actor to the transport.
//!
//! It encodes and decodes messages, and reports failures and congestion. It does no I/O: datagrams,
//! messages and the time go in, and datagrams and messages come out. It never blocks, and it does a
//! bounded amount of work per event loop iteration.
//!
//! It acts like the model checker's network: it loses, delays, duplicates and reorders messages.
//! The actor alone decides what to send and what to repeat.
//!
//! Spec: `spec/6-server.md`.

#[cfg(test)]
mod tests;

use crate::encoding::{self, Encoded, Encoder, Encoding};
use crate::transport::Transport;
use crate::transport::links::Links;
use service::{PeerMsg, ZooKeeper};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use types::ServerId;
use types::quorum::ServerSet;
use zab::{Message, State, Zab};

/// A link counts as congested while more than this many bytes of large messages are queued for it.
/// The messages of discovery stay below this size, so they never hold up synchronization.
const CONGESTED_BYTES: usize = 16 << 10;

/// A transfer counts as in progress for this time after new data has arrived.
const TRANSFER_WINDOW: Duration = Duration::from_secs(1);

/// An input for the actor from the link layer.
#[derive(Debug)]
pub enum Arrival {
    /// A message from another server.
    Message(ServerId, PeerMsg),
    /// Another server has reported whether it has data.
    Contact(zab::Contact),
    /// The peers to which this server has a working link in both directions.
    Links(ServerSet),
}

/// The peer link layer of one server.
pub struct LinkLayer {
    /// The underlying message transport.
    pub transport: Transport,
    /// Received messages that are not yet processed, each with its sender.
    arrived: VecDeque<(ServerId, PeerMsg)>,
    /// The number of messages that could not be decoded.
    undecodable: u64,

    /// The peers for which a message is being encoded in the background.
    waiting: ServerSet,
    /// The encoding jobs that no thread has taken yet.
    to_encode: Vec<Encoding>,
    encoder: Encoder,
}

impl LinkLayer {
    /// Creates a link layer on top of `transport`.
    pub fn new(transport: Transport) -> Self {
        Self {
            transport,
            arrived: VecDeque::new(),
            undecodable: 0,

            waiting: ServerSet::EMPTY,
            to_encode: Vec::new(),
            encoder: Encoder::default(),
        }
    }

    /// Sends a message from the actor. Drops it if the queue for the peer is full, or if it is a
    /// transaction that is already queued.
    pub fn send(&mut self, now: Instant, to: ServerId, message: &PeerMsg) {
        let may_be_long = matches!(
            message,
            PeerMsg::Zab(
                Message::Sync(_) | Message::AckEpoch(zab::AckEpoch { newer: Some(_), .. })
            )
        );
        if !may_be_long {
            let tag = tag(message);
            if tag.is_some_and(|tag| self.transport.is_in_flight(to, tag)) {
                return;
            }
            return match self.encoder.encode(message) {
                Ok(bytes) => self.transport.send(now, to, tag, bytes),
                Err(error) => cannot_encode(to, &error),
            };
        }
        if self.waiting.contains(to) {
            return; // The queue of the background thread holds one message per peer.
        }
        match encoding::encode_if_small(message).transpose() {
            Some(bytes) => self.send_encoded(now, to, bytes),
            None => {
                self.waiting.insert(to);
                self.to_encode.push(Encoding::new(to, message));
            }
        }
    }

    /// Takes the encoding jobs for a background thread. Pass each result to [`Self::on_encoded`].
    pub fn take_encodings(&mut self) -> Vec<Encoding> {
        std::mem::take(&mut self.to_encode)
    }

    /// Sends a message that was encoded in the background.
    pub fn on_encoded(&mut self, now: Instant, Encoded { to, bytes }: Encoded) {
        self.waiting.remove(to);
        self.send_encoded(now, to, bytes);
    }

    fn send_encoded(&mut self, now: Instant, to: ServerId, bytes: postcard::Result<Vec<u8>>) {
        match bytes {
            Ok(bytes) => self.transport.send(now, to, None, bytes),
            Err(error) => cannot_encode(to, &error),
        }
    }

    /// Returns the peers for which a large amount of data is being encoded or is not yet delivered.
    pub fn congested(&self) -> ServerSet {
        self.waiting
            .union(&self.transport.backlogged(CONGESTED_BYTES))
    }

    /// Processes a received datagram.
    pub fn on_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let deliver = |peer, bytes: &[u8]| match postcard::from_bytes::<PeerMsg>(bytes) {
            Ok(message) => self.arrived.push_back((peer, message)),
            Err(_) => self.undecodable += 1,
        };
        self.transport.on_datagram(now, from, datagram, deliver);
    }

    /// Returns the number of undecodable messages since the previous call.
    pub fn take_undecodable(&mut self) -> u64 {
        std::mem::take(&mut self.undecodable)
    }

    /// Returns the next input for the actor, or `None` if there is no more in this loop iteration.
    pub fn next_arrival(
        &mut self,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
    ) -> Option<Arrival> {
        while let Some(contact) = self.transport.contacts.take() {
            if state.is_relevant(contact) {
                return Some(Arrival::Contact(contact));
            }
        }
        if let Some(links) = self.changed_links(zab, state) {
            return Some(Arrival::Links(links));
        }
        let (peer, message) = self.arrived.pop_front()?;
        Some(Arrival::Message(peer, message))
    }

    /// Returns the working links if they differ from the actor's view.
    ///
    /// The first report waits until all voters are reachable or had time to send a heartbeat. A
    /// link that was down only briefly is reported as down once.
    fn changed_links(
        &mut self,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
    ) -> Option<ServerSet> {
        let own = ServerSet::of(self.transport.own());
        let links = &mut self.transport.links;
        let others = zab.voter_config(state).voters().difference(&own);
        let are_known = are_known(links, state) || others.difference(&links.up()).is_empty();
        if !are_known {
            return None;
        }
        let lost = links.take_lost();
        let up = links.up().difference(&lost);
        (state.links() != Some(up)).then_some(up)
    }

    /// Returns the peers with which a large message is making progress: it is being encoded, or a
    /// part of it has recently been sent or received.
    pub fn transferring(&self, now: Instant) -> ServerSet {
        let is_recent = |at: Instant| now.saturating_duration_since(at) < TRANSFER_WINDOW;
        let links = self.transport.links.up();
        let peers = links
            .iter()
            .filter(|peer| self.transport.progress(*peer).is_some_and(is_recent));
        self.waiting.union(&peers.collect())
    }

    /// Emits all datagrams that are due. Call it after each loop iteration and at
    /// [`Self::deadline`]. The large messages for any server that is not in `partners` are dropped.
    pub fn transmit(
        &mut self,
        now: Instant,
        partners: ServerSet,
        emit: impl FnMut(SocketAddr, &[u8]),
    ) {
        self.transport.discard(|peer| !partners.contains(peer));
        self.transport.transmit(now, emit);
    }

    /// Returns the next time at which there is an input to deliver or a datagram to send, even
    /// without new events.
    pub fn deadline(&self, now: Instant, state: &State<ZooKeeper>) -> Option<Instant> {
        let is_ready = !self.arrived.is_empty()
            || are_known(&self.transport.links, state) && self.transport.links.has_lost();
        let deadlines = [
            is_ready.then_some(now),
            self.transport.deadline(),
            self.transport.next_heartbeat(),
        ];
        deadlines.into_iter().flatten().min()
    }
}

/// Returns the tag that identifies a message in the transport's queue: the zxid of its transaction.
fn tag(message: &PeerMsg) -> Option<u64> {
    match message {
        PeerMsg::Zab(
            Message::Propose(zab::Proposal { entry, .. })
            | Message::Inform(zab::Inform { entry, .. }),
        ) => Some(entry.zxid.0),
        _ => None,
    }
}

fn cannot_encode(to: ServerId, error: &postcard::Error) {
    tracing::error!(peer = %to, %error, "failed to encode message");
}

/// Returns whether the actor already knows its links, or the startup period for detecting them is
/// over.
fn are_known(links: &Links, state: &State<ZooKeeper>) -> bool {
    state.links().is_some() || links.are_known()
}
