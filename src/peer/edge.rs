//! Between the actor and the other servers: the transport, what is sent by it, and the repair of what it loses.
//!
//! Spec: `spec/6-server.md`, "Repair". What it must never do: wait, or do more in one turn of the event loop than a bounded
//! amount.
//!
//! To the actor all this is the network. It loses, delays and repeats, and nothing else. It does no I/O: datagrams,
//! messages and the time go in, datagrams and messages come out, so a whole ensemble runs in a test.

#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod part_tests;
#[cfg(test)]
mod scene;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod world;

use crate::encoding::{self, Encoded, Encoder, Encoding};
use crate::farewell::{self, Ahead};
use crate::feed::{self, Feed};
use crate::patience::Patience;
use crate::repair::{Gap, LearnerPosition};
use crate::transport::Transport;
use crate::transport::links::Links;
use service::{PeerMsg, ZooKeeper};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Instant;
use types::ServerId;
use types::quorum::ServerSet;
use zab::{Message, State, Zab};

/// So many messages that were kept are handed on before other events have their turn.
const BATCH: usize = 512;

/// What the network has for the actor.
#[derive(Debug)]
pub enum Arrival {
    /// A message of another server.
    Message(ServerId, PeerMsg),
    /// The server that this one follows does not lead it any more: the timer that waits for its word has no reason to wait.
    Left(ServerId),
    /// Nobody is left with whom this leader could be established: the same holds for the timer that limits how long that takes.
    Alone,
    /// These servers hear this one, and it hears them.
    Links(ServerSet),
}

/// The edge of one server.
pub struct Edge {
    pub transport: Transport,
    feed: Feed,
    gap: Gap,
    /// What has come, with its length, and was not looked at yet.
    arrived: VecDeque<(ServerId, PeerMsg, usize)>,
    /// The message that has told that somebody has left, to be handed on after that.
    withheld: Option<(ServerId, PeerMsg)>,
    /// How many messages that were kept may be handed on in this turn.
    credit: usize,
    /// Messages that could not be read.
    garbled: u64,
    ahead: Ahead,
    patience: Patience,
    /// For whom a message is being encoded by another thread, and those that no thread has taken yet.
    waiting: ServerSet,
    to_encode: Vec<Encoding>,
    encoder: Encoder,
    /// What each server is to hear of how many of its clients' writes were taken.
    accepted: BTreeMap<ServerId, PeerMsg>,
}

impl Edge {
    /// The edge around a transport.
    pub fn new(transport: Transport) -> Self {
        Self {
            transport,
            feed: Feed::default(),
            gap: Gap::new(),
            arrived: VecDeque::new(),
            withheld: None,
            credit: BATCH,
            garbled: 0,
            ahead: Ahead::default(),
            patience: Patience::default(),
            waiting: ServerSet::EMPTY,
            to_encode: Vec::new(),
            encoder: Encoder::default(),
            accepted: BTreeMap::new(),
        }
    }

    /// The actor says something to another server. `repeats` if a timer has made it say that.
    pub fn send(
        &mut self,
        now: Instant,
        state: &State<ZooKeeper>,
        to: ServerId,
        message: &PeerMsg,
        repeats: bool,
    ) {
        if !self
            .feed
            .passes(state, &self.transport, to, message, repeats)
        {
            return;
        }
        if let PeerMsg::Accepted { .. } = message
            && self.accepted.insert(to, message.clone()).as_ref() != Some(message)
        {
            return; // Only the last word of a turn is news. But what is said twice tells that something is missing.
        }
        let may_be_long = matches!(
            message,
            PeerMsg::Zab(
                Message::Sync(_) | Message::AckEpoch(zab::AckEpoch { newer: Some(_), .. })
            )
        );
        if !may_be_long {
            return match self.encoder.encode(message) {
                Ok(bytes) => self.transport.send(now, to, feed::tag(message), bytes),
                Err(error) => cannot_encode(to, &error),
            };
        }
        if self.waiting.contains(to) {
            return;
        }
        match encoding::at_once(message).transpose() {
            Some(bytes) => self.send_encoded(now, to, None, bytes),
            None => {
                self.waiting.insert(to);
                self.to_encode.push(Encoding::new(to, message));
            }
        }
    }

    /// What another thread is to encode, to be given back by [`Self::on_encoded`].
    pub fn take_encodings(&mut self) -> Vec<Encoding> {
        std::mem::take(&mut self.to_encode)
    }

    /// Sends what another thread has encoded, if it is still of use.
    pub fn on_encoded(&mut self, now: Instant, state: &State<ZooKeeper>, encoded: Encoded) {
        let Encoded { to, bytes } = encoded;
        self.waiting.remove(to);
        if !self.feed.is_stranger(state, to) {
            self.send_encoded(now, to, None, bytes);
        }
    }

    fn send_encoded(
        &mut self,
        now: Instant,
        to: ServerId,
        tag: Option<u64>,
        bytes: postcard::Result<Vec<u8>>,
    ) {
        match bytes {
            Ok(bytes) => self.transport.send(now, to, tag, bytes),
            Err(error) => cannot_encode(to, &error),
        }
    }

    /// A timer has made the actor repeat itself, and all that it said was sent.
    pub fn on_repeated(&mut self, state: &State<ZooKeeper>) {
        self.feed.on_repeated(state);
    }

    /// Takes a datagram.
    pub fn on_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let (arrived, garbled) = (&mut self.arrived, &mut self.garbled);
        self.transport.on_datagram(
            now,
            from,
            datagram,
            |peer, bytes| match postcard::from_bytes::<PeerMsg>(bytes) {
                Ok(message) => arrived.push_back((peer, message, bytes.len())),
                Err(_) => *garbled += 1,
            },
        );
    }

    /// How many messages could not be read since this was last asked.
    pub fn take_garbled(&mut self) -> u64 {
        std::mem::take(&mut self.garbled)
    }

    /// What is next for the actor, if there is something in this turn.
    pub fn next_arrival(
        &mut self,
        now: Instant,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
    ) -> Option<Arrival> {
        if let Some((peer, message)) = self.withheld.take() {
            return Some(Arrival::Message(peer, message));
        }
        if let Some(links) = self.changed_links(zab, state) {
            return Some(Arrival::Links(links));
        }
        while let Some((peer, epoch)) = self.transport.take_over() {
            if farewell::concerns(state, peer, epoch) {
                return Some(Arrival::Left(peer));
            }
        }
        let standing = LearnerPosition::of(state);
        while let Some((peer, message, length)) = self.arrived.pop_front() {
            let message = self.gap.on_message(now, standing, peer, message, length);
            let Some(message) = message else { continue };
            self.patience.on_message(now, state, peer, &message);
            self.feed.on_message(state, peer, &message);
            if let Some(epoch) = farewell::is_due(state, peer, &message) {
                self.transport.say_over(peer, epoch);
            }
            if let Some(word) = farewell::correction(state, &message) {
                self.send_encoded(now, peer, None, encoding::encode(&word));
            }
            let me = self.transport.own();
            let lost = if farewell::is_said_by(state, peer, &message) {
                Arrival::Left(peer)
            } else if self.ahead.leaves_alone(zab, state, me, peer, &message) {
                Arrival::Alone
            } else {
                return Some(Arrival::Message(peer, message));
            };
            self.withheld = Some((peer, message));
            return Some(lost);
        }
        self.credit = self.credit.checked_sub(1)?;
        let (peer, message) = self.gap.next(standing)?;
        Some(Arrival::Message(peer, message))
    }

    /// The servers that this one can speak with, if the actor does not know it yet and all voters have said hello, or have had the
    /// time to. One that was lost for a moment is missing once.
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

    /// Until when the timer that limits how long it takes to establish a leader is to wait, because somebody gets on; `None` if it is to fire.
    pub fn waits_until(
        &self,
        now: Instant,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
    ) -> Option<Instant> {
        self.patience
            .lasts_until(now, zab, state, &self.transport, self.waiting)
    }

    /// Sends all that may be sent now: call it after each turn, and at [`Self::deadline`].
    pub fn transmit(
        &mut self,
        now: Instant,
        zab: &Zab<ZooKeeper>,
        state: &State<ZooKeeper>,
        emit: impl FnMut(SocketAddr, &[u8]),
    ) {
        self.credit = BATCH;
        for (peer, message) in std::mem::take(&mut self.accepted) {
            self.send_encoded(now, peer, None, encoding::encode(&message));
        }
        for (peer, request) in self.transport.take_requests() {
            feed::answer(zab, state, &mut self.transport, now, peer, request);
        }
        if let Some((leader, request)) = self.gap.request(now, LearnerPosition::of(state)) {
            self.transport.ask(leader, request);
        }
        self.transport
            .forget(|peer| self.feed.is_stranger(state, peer));
        self.transport.transmit(now, emit);
    }

    /// When there is something to do even if nothing happens: a message to take, or something to send.
    pub fn deadline(&self, now: Instant, state: &State<ZooKeeper>) -> Option<Instant> {
        let is_ready = !self.arrived.is_empty()
            || are_known(&self.transport.links, state) && self.transport.links.has_lost()
            || self.gap.has_next(LearnerPosition::of(state));
        let deadlines = [
            is_ready.then_some(now),
            self.transport.deadline(),
            self.transport.next_beat(),
            self.gap.deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }
}

fn cannot_encode(to: ServerId, error: &postcard::Error) {
    tracing::error!("a message to server {to} cannot be encoded: {error}");
}

/// Whether the actor knows its links, or is to be told of them.
fn are_known(links: &Links, state: &State<ZooKeeper>) -> bool {
    state.links().is_some() || links.are_known()
}
