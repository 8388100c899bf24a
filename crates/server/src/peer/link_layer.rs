//! The peer link layer, which connects the replica actor to the transport.
//!
//! It passes messages on, and reports links, transfers and congestion. It does no I/O, and it acts
//! like the model checker's network: it may lose, delay and reorder messages. The actor alone
//! decides what to send and what to repeat.
//!
//! Spec: `spec/server/server.md`.

use crate::peer::assembly::{Assembly, Outcome, REMINDER_INTERVAL};
use crate::peer::continuation::{self, Awaited};
use crate::peer::encoding::{
    self, ChunkId, Encoder, Encoding, Frame, Inventory, Received, TransferId,
};
use crate::peer::transport::links::{MIN_TIMEOUT_TICKS, Pace};
use crate::peer::transport::schedule::Role;
use crate::peer::transport::{Datagrams, Transport};
use crate::peer::versions;
use keepright_service::{PeerMsg, TreePayload};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::version::Build;
use keepright_zab::{Contact, History, State, Zab};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// An incoming message counts as making progress for this time after a part of it has arrived.
const TRANSFER_WINDOW: Duration = Duration::from_secs(1);
/// The number of frames of transfers after which the event loop gets to do its other work.
const MAX_FRAMES_PER_SLICE: usize = 64;
/// The shortest syncLimit with which a repeated status may wait for half a second.
const MIN_PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// A fact that the link layer reports to the actor.
pub enum Event {
    /// Another server has contacted this one, and has reported whether it has data.
    Contact(Contact),
    /// A new process of this server has connected. This precedes all of its messages.
    Build(ServerId, Build),
    /// The servers to which this server now has a working link in both directions.
    Links(ServerSet),
    /// A message has arrived from this server.
    Message(ServerId, PeerMsg),
}

/// The peer link layer of one server.
pub struct LinkLayer {
    /// The number of chunks by which an [`Encoding`] job may run ahead of its stream.
    pub max_encoded_chunks: usize,
    /// The transport, which [`crate::peer::network`] keeps running while the event loop is busy.
    pub(crate) transport: Arc<Mutex<Transport>>,
    /// Received frames that are not yet processed, each with its sender.
    arrived: VecDeque<(ServerId, Received)>,
    pub(crate) assembly: Assembly,
    /// The tick of the last announcement of chunks, and the peers that have had all of them.
    announced_at: u32,
    informed: ServerSet,
    is_serving: bool,
    /// The chunks that each peer has announced.
    inventories: BTreeMap<ServerId, Arc<Mutex<BTreeSet<ChunkId>>>>,
    /// The snapshot that each peer has reported, with the time of that report once it is known.
    awaited: BTreeMap<ServerId, (Awaited, Option<Instant>)>,
    /// The id of the last transfer that this server has started.
    last_transfer: TransferId,
    /// The time at which a part of a long message last arrived from each peer.
    progress: BTreeMap<ServerId, Instant>,
    /// The number of messages that could not be decoded. The caller may reset it.
    pub undecodable: u64,
    /// The encoding jobs that no thread has taken yet.
    to_encode: Vec<Encoding>,
    encoder: Encoder,
    /// The tick in which the heartbeat's description was last updated.
    described_at: u32,
    /// Whether the actor's timeouts allow a repeated status to wait.
    pub(crate) holds_repetitions: bool,
    corruption: Arc<OnceLock<String>>,
}

impl LinkLayer {
    /// Creates a link layer on top of `transport`.
    pub fn new(transport: Transport) -> Self {
        Self {
            max_encoded_chunks: 32,
            last_transfer: transport.own.incarnation,
            transport: Arc::new(Mutex::new(transport)),
            arrived: VecDeque::new(),
            assembly: Assembly::default(),
            announced_at: 0,
            informed: ServerSet::EMPTY,
            is_serving: false,
            inventories: BTreeMap::new(),
            awaited: BTreeMap::new(),
            progress: BTreeMap::new(),
            undecodable: 0,
            to_encode: Vec::new(),
            encoder: Encoder::new(),
            described_at: 0,
            holds_repetitions: false,
            corruption: Arc::default(),
        }
    }

    /// Locks and returns the transport. Drop the guard before the next call to this link layer.
    pub fn transport(&self) -> MutexGuard<'_, Transport> {
        self.transport.lock()
    }

    /// Describes the actor's state to the transport.
    pub fn describe(&mut self, zab: &Zab<TreePayload>, state: &State<TreePayload>) {
        let mut transport = self.transport.lock();
        let me = transport.own.from;
        let role = match state.is_ready() {
            true if state.is_leading() => Role::Leader,
            true => Role::Learner,
            false => Role::NotServing,
        };
        transport.set_role(role);
        self.is_serving = role != Role::NotServing;
        let tick = transport.own.tick;
        let has_ticked = std::mem::replace(&mut self.described_at, tick) != tick;
        // At the slow pace all peers serve, so none of them needs the very latest description.
        if has_ticked || transport.own.pace != Pace::Slow {
            transport.own.has_data = zab.reports_data(me, state);
            transport.own.ensemble = state.storage().ensemble();
            transport.own.voters = Some(zab.voter_config(state).voters());
            self.holds_repetitions = zab.config.peer_timeout >= MIN_PEER_TIMEOUT;
        }
        if has_ticked {
            transport.avoid_lossy_links(|it| zab.voter_config(state).is_quorum(it));
            self.assembly
                .on_history(state.storage().history.last_zxid());
            if self.is_serving || state.is_leading() {
                let leader = state.following().into_iter().collect();
                self.assembly.cancel_snapshots_except(&leader);
            }
        }
    }

    /// Queues a message from the actor until [`Self::transmit`]. Drops it if the peer has no
    /// connection, if the queue is full, or if it is a transaction that is already in transit.
    ///
    /// The actor's `history` lets a SNAP [continue](continuation) one that the peer has received.
    pub fn send(&mut self, to: ServerId, message: &PeerMsg, history: &History<TreePayload>) {
        let mut transport = self.transport.lock();
        let older = transport
            .older_version(to)
            .and_then(|it| versions::to_older(message, it));
        let message = older.as_ref().unwrap_or(message);
        let has_transfer = || transport.serving(to).any(|it| it.outgoing.has_transfer());
        let is_long = encoding::is_long(message);
        let awaited = self.awaited.get(&to).map(|(it, _)| it);
        let awaited = awaited.filter(|_| continuation::is_snapshot(message));
        let must_wait = match awaited {
            // The peer cannot know that this server has lost the connection of its own transfer.
            Some(Awaited::Arriving { sender, id, .. }) if *sender == transport.own.from => {
                transport
                    .serving(to)
                    .any(|it| it.outgoing.transfer_id == *id)
            }
            Some(Awaited::Arriving {
                slower, is_silent, ..
            }) => *is_silent || *slower == Some(transport.own.from),
            Some(Awaited::Complete(_)) | None => false,
        };
        if is_long && (has_transfer() || must_wait) {
            return; // The actor repeats the message if it is still needed.
        }
        if !is_long {
            encoding::verify(message, &self.corruption);
        }
        let may_hold = self.holds_repetitions && transport.own.pace == Pace::Slow;
        match transport.primary(to).map(|it| &mut it.outgoing) {
            Some(outgoing) if is_long => {
                let (frames, source) = tokio::sync::mpsc::channel(self.max_encoded_chunks);
                self.last_transfer = self.last_transfer.wrapping_add(1);
                outgoing.start_transfer(self.last_transfer, message, source);
                let (rest, base) = match awaited {
                    Some(Awaited::Complete(base)) => {
                        let rest = base.rest_of(message, history);
                        rest.map(|it| (it, base.clone())).unzip()
                    }
                    Some(Awaited::Arriving { .. }) | None => (None, None),
                };
                self.to_encode.push(Encoding {
                    id: self.last_transfer,
                    peer: to,
                    message: rest.unwrap_or_else(|| message.clone()),
                    base,
                    inventory: Arc::clone(self.inventories.entry(to).or_default()),
                    frames,
                    corruption: Arc::clone(&self.corruption),
                });
            }
            Some(outgoing) if outgoing.is_in_transit(message) => {}
            outgoing => {
                // A large message takes long to encode, and the heartbeats must continue meanwhile.
                let encoder = &mut self.encoder;
                if outgoing.is_some_and(|it| it.has_room(message))
                    && let Ok(frame) =
                        MutexGuard::unlocked(&mut transport, || encoder.encode(message))
                    && let Some(connection) = transport.primary(to)
                {
                    connection.outgoing.send(message, frame, may_hold);
                } else {
                    transport.counters.dropped += 1;
                }
            }
        }
    }

    /// Describes the corruption of this server's memory, if a snapshot that it sent has shown one.
    pub fn corruption(&self) -> Option<&String> {
        self.corruption.get()
    }

    /// Takes the encoding jobs. Run each one on a thread that may block.
    pub fn take_encodings(&mut self) -> Vec<Encoding> {
        std::mem::take(&mut self.to_encode)
    }

    /// Returns the peers for which a large amount of data is being encoded or is not yet delivered.
    pub fn congested(&self) -> ServerSet {
        self.transport().congested()
    }

    /// Reads the messages that have arrived in the transport.
    pub fn receive(&mut self, now: Instant) {
        let advancing = self.transport.lock().peers_where(|peer, it| {
            it.is_readable && it.read(|message| self.arrived.push_back((peer, message)))
        });
        self.progress.extend(advancing.iter().map(|id| (id, now)));
    }

    /// Returns whether messages have been read but not yet taken.
    pub fn has_backlog(&self) -> bool {
        !self.arrived.is_empty()
    }

    /// Returns the next message that [`Self::receive`] has read, and its sender. It may return `None`
    /// after a slice of a transfer, although a [backlog](Self::has_backlog) remains.
    pub fn take_message(&mut self) -> Option<(ServerId, PeerMsg)> {
        for _ in 0..MAX_FRAMES_PER_SLICE {
            let (peer, received) = self.arrived.pop_front()?;
            let outcome = match received.into_frame() {
                Some(Frame::Inventory(inventory)) => {
                    self.on_inventory(peer, inventory);
                    continue;
                }
                Some(frame) => self.assembly.on_frame(peer, frame),
                None => Outcome::Invalid,
            };
            match outcome {
                Outcome::Message(message) => return Some((peer, versions::to_latest(message))),
                Outcome::Incomplete => {}
                Outcome::Invalid => self.undecodable += 1,
                Outcome::MissingChunk(id) => self.stop_sender(peer, id),
            }
        }
        None
    }

    /// Asks `peer` to abandon a transfer.
    fn stop_sender(&mut self, peer: ServerId, id: TransferId) {
        let mut inventory = self.assembly.inventory();
        inventory.failed = Some(id);
        self.transport()
            .send_inventory(&ServerSet::of(peer), inventory);
    }

    fn on_inventory(&mut self, peer: ServerId, inventory: Inventory) {
        match inventory.awaited {
            Some(awaited) => self.awaited.insert(peer, (awaited, None)),
            None => self.awaited.remove(&peer),
        };
        let mut known = self.inventories.entry(peer).or_default().lock();
        if inventory.is_complete {
            known.clear();
        }
        known.extend(inventory.chunks);
        if let Some(failed) = inventory.failed {
            self.transport.lock().abandon_transfer(peer, failed);
        }
    }

    /// Announces the kept chunks: each change once per tick, and all of them to a new link.
    fn announce_chunks(&mut self, now: Instant) {
        let transport = self.transport.lock();
        let links = transport.links();
        let tick = transport.own.tick;
        drop(transport);
        let new = links.difference(&self.informed);
        if std::mem::replace(&mut self.announced_at, tick) != tick {
            let presence = |peer| self.transport.lock().presence(peer);
            if let Some(change) = self.assembly.tick(now, self.is_serving, presence) {
                self.transport()
                    .send_inventory(&links.difference(&new), change);
            }
            while let Some((peer, id)) = self.assembly.take_cancelled() {
                self.stop_sender(peer, id);
            }
            // The report that ends a wait may be lost.
            self.awaited.retain(|_, (it, at)| {
                let is_recent = now < *at.get_or_insert(now) + 4 * REMINDER_INTERVAL;
                is_recent || matches!(it, Awaited::Complete(_))
            });
        }
        if !new.is_empty() {
            self.transport()
                .send_inventory(&new, self.assembly.inventory());
        }
        self.informed = links;
    }

    /// Returns the next event for the actor, or `None` if no event remains until the next
    /// [`Self::receive`].
    ///
    /// The first report of links waits until all voters are reachable or had time to connect. A
    /// link that was down only briefly is reported as down once.
    pub fn next_event(
        &mut self,
        zab: &Zab<TreePayload>,
        state: &State<TreePayload>,
    ) -> Option<Event> {
        let mut transport = self.transport.lock();
        if let Some((peer, build)) = transport.builds.pop_first() {
            return Some(Event::Build(peer, build));
        }
        while let Some((peer, has_data)) = transport.contacts.pop_first() {
            if state.search().is_some() {
                return Some(Event::Contact(Contact { peer, has_data }));
            }
        }
        let missing = || {
            let reached = transport.links();
            let reached = reached.union(&ServerSet::of(transport.own.from));
            zab.voter_config(state).voters().difference(&reached)
        };
        if are_known(&transport, state) || missing().is_empty() {
            let lost = std::mem::take(&mut transport.lost);
            self.informed = self.informed.difference(&lost);
            let up = transport.links().difference(&lost);
            if state.links() != Some(up.clone()) {
                return Some(Event::Links(up));
            }
        }
        drop(transport);
        self.take_message().map(|(id, it)| Event::Message(id, it))
    }

    /// Returns the peers with which a long message is making progress, in either direction, and
    /// those that report that a snapshot is arriving.
    pub fn transferring(&self, now: Instant) -> ServerSet {
        let recent = (self.progress.iter()).filter(|(_, at)| now < **at + TRANSFER_WINDOW);
        let sending = (self.transport()).peers_where(|_, it| it.outgoing.is_advancing());
        let awaited = self.awaited.iter();
        let served = awaited.filter(|(_, (it, _))| matches!(it, Awaited::Arriving { .. }));
        let others = recent
            .map(|(peer, _)| *peer)
            .chain(served.map(|(peer, _)| *peer));
        sending.union(&others.collect())
    }

    /// Emits all datagrams that are due. Call it after each loop iteration and at
    /// [`Self::deadline`]. The backlog of any server that is not in `partners` is dropped.
    pub fn transmit(&mut self, now: Instant, partners: ServerSet, emit: impl FnMut(Datagrams<'_>)) {
        self.announce_chunks(now);
        let mut transport = self.transport.lock();
        if transport.partners != partners {
            transport.partners = partners;
            transport.alert();
        }
        transport.flush(now);
        transport.transmit(now, emit);
    }

    /// Returns the next time at which there is an input to deliver or a datagram to send, even
    /// without new events.
    pub fn deadline(&self, now: Instant, state: &State<TreePayload>) -> Option<Instant> {
        let transport = self.transport();
        let has_news = are_known(&transport, state) && !transport.lost.is_empty();
        (has_news || self.has_backlog())
            .then_some(now)
            .or_else(|| transport.deadline())
    }
}

/// Returns whether the actor already knows its links, or the startup period for detecting them is
/// over.
fn are_known(transport: &Transport, state: &State<TreePayload>) -> bool {
    state.links().is_some() || transport.own.tick > MIN_TIMEOUT_TICKS
}
