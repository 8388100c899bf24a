//! The peer link layer, which connects the replica actor to the transport.
//!
//! It filters outgoing messages, repairs gaps in the transaction stream, and reports failures. It
//! does no I/O: datagrams, messages and the time go in, and datagrams and messages come out. It
//! never blocks, and it does a bounded amount of work per event loop iteration.
//!
//! Mostly it acts like the model checker's network: it loses, delays, duplicates and reorders
//! messages. It also rebuilds proposals from the leader's history when a learner requests them
//! (`send_filter.rs`).
//!
//! The exhaustive models do not run this rule or the ones that suppress messages. Only tests and
//! the whole-server simulation do.
//!
//! Spec: `spec/6-server.md`.

mod gap_repair;

mod send_filter;
#[cfg(test)]
mod tests;


use crate::encoding::{self, Encoded, Encoder, Encoding};
use crate::transport::Transport;
use crate::transport::links::Links;
use gap_repair::{GapRepair, LearnerPosition};

use send_filter::SendFilter;
use service::{PeerMsg, ZooKeeper};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use types::ServerId;
use types::quorum::ServerSet;
use zab::{Message, State, Zab};

/// The maximum number of buffered out-of-order messages that one loop iteration delivers.
const MAX_BUFFERED_PER_ITERATION: usize = 512;

/// A transfer counts as in progress for this time after new data has arrived.
const TRANSFER_WINDOW: Duration = Duration::from_secs(1);

/// An input for the actor from the link layer.
#[derive(Debug)]
pub enum Arrival {
    /// A message from another server.
    Message(ServerId, PeerMsg),
    
    /// The peers to which this server has a working link in both directions.
    Links(ServerSet),
}

/// The peer link layer of one server.
pub struct LinkLayer {
    /// The underlying message transport.
    pub transport: Transport,
    send_filter: SendFilter,
    gap: GapRepair,
    /// Received messages that are not yet processed, each with its sender and its encoded length.
    arrived: VecDeque<(ServerId, PeerMsg, usize)>,
    
    /// The number of buffered messages that may still be delivered in this loop iteration.
    credit: usize,
    /// The number of messages that could not be decoded.
    undecodable: u64,
    
    /// The peers for which a message is being encoded in the background.
    waiting: ServerSet,
    /// The encoding jobs that no thread has taken yet.
    to_encode: Vec<Encoding>,
    encoder: Encoder,
    /// The latest `Accepted` message for each peer, which is sent at the end of the loop iteration.
    accepted: BTreeMap<ServerId, PeerMsg>,
}

impl LinkLayer {
    /// Creates a link layer on top of `transport`.
    pub fn new(transport: Transport) -> Self {
        Self {
            transport,
            send_filter: SendFilter::default(),
            gap: GapRepair::new(),
            arrived: VecDeque::new(),
            
            credit: MAX_BUFFERED_PER_ITERATION,
            undecodable: 0,
            
            waiting: ServerSet::EMPTY,
            to_encode: Vec::new(),
            encoder: Encoder::default(),
            accepted: BTreeMap::new(),
        }
    }

    /// Sends a message from the actor, unless the send filter drops it. `is_retransmission` is true
    /// if a retransmission timer produced the message.
    pub fn send(
        &mut self,
        now: Instant,
        state: &State<ZooKeeper>,
        to: ServerId,
        message: &PeerMsg,
        is_retransmission: bool,
    ) {
        if !self
            .send_filter
            .passes(state, &self.transport, to, message, is_retransmission)
        {
            return;
        }
        if let PeerMsg::Accepted { .. } = message
            && self.accepted.insert(to, message.clone()).as_ref() != Some(message)
        {
            // Only the last `Accepted` of a loop iteration matters. A duplicate is sent
            // immediately, because it signals that a write is missing.
            return;
        }
        let may_be_long = matches!(
            message,
            PeerMsg::Zab(
                Message::Sync(_) | Message::AckEpoch(zab::AckEpoch { newer: Some(_), .. })
            )
        );
        if !may_be_long {
            let tag = send_filter::tag(message);
            return match self.encoder.encode(message) {
                Ok(bytes) => self.transport.send(now, to, tag, bytes),
                Err(error) => cannot_encode(to, &error),
            };
        }
        if self.waiting.contains(to) {
            return;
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

    /// Sends a message that was encoded in the background, if its recipient is still this server's
    /// leader or one of its learners.
    pub fn on_encoded(&mut self, now: Instant, state: &State<ZooKeeper>, encoded: Encoded) {
        let Encoded { to, bytes } = encoded;
        self.waiting.remove(to);
        if !self.send_filter.is_unrelated(state, to) {
            self.send_encoded(now, to, bytes);
        }
    }

    fn send_encoded(&mut self, now: Instant, to: ServerId, bytes: postcard::Result<Vec<u8>>) {
        match bytes {
            Ok(bytes) => self.transport.send(now, to, None, bytes),
            Err(error) => cannot_encode(to, &error),
        }
    }

    /// Records that the actor has finished the retransmissions of one timer.
    pub fn on_repeated(&mut self, state: &State<ZooKeeper>) {
        self.send_filter.on_repeated(state);
    }

    /// Processes a received datagram.
    pub fn on_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let deliver = |peer, bytes: &[u8]| match postcard::from_bytes::<PeerMsg>(bytes) {
            Ok(message) => self.arrived.push_back((peer, message, bytes.len())),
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
        now: Instant,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
    ) -> Option<Arrival> {
        
        if let Some(links) = self.changed_links(zab, state) {
            return Some(Arrival::Links(links));
        }
        
        let position = LearnerPosition::of(state);
        while let Some((peer, message, length)) = self.arrived.pop_front() {
            let message = self.gap.on_message(now, position, peer, message, length);
            let Some(message) = message else { continue };
            
            self.send_filter.on_message(state, peer, &message);
            return Some(Arrival::Message(peer, message));
        }
        self.credit = self.credit.checked_sub(1)?;
        let (peer, message) = self.gap.next(position)?;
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
let peers = links.iter().filter(|peer| self.transport.progress(*peer).is_some_and(is_recent));
self.waiting.union(&peers.collect())
}

    /// Emits all datagrams that are due. Call it after each loop iteration and at
    /// [`Self::deadline`].
    pub fn transmit(
        &mut self,
        now: Instant,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
        emit: impl FnMut(SocketAddr, &[u8]),
    ) {
        self.credit = MAX_BUFFERED_PER_ITERATION;
        for (peer, message) in std::mem::take(&mut self.accepted) {
            self.send_encoded(now, peer, encoding::encode(&message));
        }
        for (peer, request) in self.transport.take_requests() {
            send_filter::retransmit(zab, state, &mut self.transport, now, peer, request);
        }
        if let Some((leader, request)) = self.gap.request(now, LearnerPosition::of(state)) {
            self.transport.request_retransmission(leader, request);
        }
        self.transport
            .discard(|peer| self.send_filter.is_unrelated(state, peer));
        self.transport.transmit(now, emit);
    }

    /// Returns the next time at which there is an input to deliver or a datagram to send, even
    /// without new events.
    pub fn deadline(&self, now: Instant, state: &State<ZooKeeper>) -> Option<Instant> {
        let is_ready = !self.arrived.is_empty()
            || are_known(&self.transport.links, state) && self.transport.links.has_lost()
            || self.gap.has_next(LearnerPosition::of(state));
        let deadlines = [
            is_ready.then_some(now),
            self.transport.deadline(),
            self.transport.next_heartbeat(),
            self.gap.deadline(),
        ];
        deadlines.into_iter().flatten().min()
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
