//! The send queues of one connection, and the choice of a stream for each message.
//!
//! | stream | carries | priority |
//! | --- | --- | --- |
//! | control | statuses, short repair messages, and those without transactions if the log is congested | highest |
//! | log | all other messages, in the order in which the actor sent them | middle |
//! | transfer | one long synchronization message at a time | lowest |
//!
//! Acknowledgements and commits thus wait behind at most [`CONGESTED_BYTES`] in this server.
//!
//! Spec: `spec/server/server.md`.

use super::repetitions::Repetitions;
use crate::peer::continuation;
use crate::peer::encoding::{self, TransferId};
use bytes::Bytes;
use keepright_service::PeerMsg;
use keepright_types::Zxid;
use keepright_zab::Message;
use quinn_proto::{Connection, Dir, StreamId};
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use tokio::sync::mpsc::Receiver;

/// The log stream is congested while more than this many bytes are unacknowledged. The messages of
/// discovery stay below this size, so they never hold up synchronization.
pub(crate) const CONGESTED_BYTES: usize = 16 << 10;
/// A queue accepts a message of any length while it has less than this many bytes. The limit must
/// exceed the actor's window of missed transactions.
pub(crate) const MAX_QUEUED_BYTES: usize = 20 << 20;
/// The largest congestion window, and the limit on the unacknowledged data of a transfer. It fills
/// 300 Mbit/s with a round trip of 200 ms.
pub(crate) const WINDOW_BYTES: u32 = 8 << 20;
/// The size at which a chunk ends. A chunk counts toward its queue until all of it has arrived.
const CHUNK_BYTES: usize = 256 << 10;

/// The frames of the control stream and of the log stream that may not have arrived.
pub(super) type Unacknowledged = [Vec<u8>; 2];

/// The data that a connection has to send.
#[derive(Default)]
pub(crate) struct Outgoing {
    pub(super) repetitions: Repetitions,
    control: Queue,
    log: Queue,
    transfer: Queue,
    /// The output of the job that encodes the current transfer.
    source: Option<Receiver<Bytes>>,
    /// The encoded outline of the latest transfer, and whether the one before had the same outline.
    latest: (Option<Vec<u8>>, bool),
    pub(crate) transfer_id: TransferId,
    /// Whether the latest transfer stays useful if the roles change, as a repair or a SNAP does.
    outlasts_roles: bool,
}

/// The unacknowledged data of one stream.
#[derive(Default)]
struct Queue {
    stream: Option<StreamId>,
    /// The frames of this loop iteration.
    open: Vec<u8>,
    /// The chunks that flow control has not yet let into the stream.
    unsent: VecDeque<Bytes>,
    /// A reference to each unacknowledged chunk. quinn does not report acknowledgements, but it
    /// drops its own reference when the peer has acknowledged the whole chunk.
    unacknowledged: VecDeque<Chunk>,
    /// The number of ticks so far.
    tick: u32,
    /// The size of `open` and `unacknowledged`.
    bytes: usize,
    /// The number of acknowledged bytes so far.
    released: usize,
    /// For each recent batch, by its last zxid: the zxid before it, and the value of `released` at
    /// which it has arrived.
    batches: BTreeMap<Zxid, (Zxid, usize)>,
}

/// A part of a stream, and the tick at which it was queued.
struct Chunk {
    bytes: Bytes,
    queued_at: u32,
}

impl Outgoing {
    /// Advances time by one tick.
    pub(super) fn tick(&mut self) {
        self.repetitions.tick();
        for queue in [&mut self.control, &mut self.log] {
            queue.tick = queue.tick.wrapping_add(1);
        }
    }

    /// Returns the age of the oldest unacknowledged message in ticks, apart from a transfer.
    pub(super) fn age(&self) -> u32 {
        self.control.age().max(self.log.age())
    }

    /// Returns whether a message has only transactions that are already in transit.
    pub(crate) fn is_in_transit(&self, message: &PeerMsg) -> bool {
        range(message).is_some_and(|(after, last)| self.log.is_in_transit(after, last))
    }

    /// Returns whether the queue for this message can take it.
    pub(crate) fn has_room(&mut self, message: &PeerMsg) -> bool {
        self.queue(message).bytes < MAX_QUEUED_BYTES
    }

    /// Queues the frame of a message. With `may_hold`, a repeated status may wait.
    pub(crate) fn send(&mut self, message: &PeerMsg, frame: Cow<'_, [u8]>, may_hold: bool) {
        if !self.repetitions.admit(message, &frame, may_hold) {
            return;
        }
        let queue = self.queue(message);
        queue.bytes += frame.len();
        match frame {
            Cow::Borrowed(frame) => queue.open.extend_from_slice(frame),
            Cow::Owned(frame) => {
                queue.push_open();
                queue.push(frame.into());
            }
        }
        if queue.open.len() >= CHUNK_BYTES {
            queue.push_open();
        }
        let end = queue.released + queue.bytes;
        let batch = range(message).map(|(after, last)| (last, (after, end)));
        queue.batches.extend(batch);
    }

    fn queue(&mut self, message: &PeerMsg) -> &mut Queue {
        let has_payload = matches!(
            message,
            PeerMsg::Forward(_)
                | PeerMsg::Zab(Message::Propose(_) | Message::Inform(_) | Message::Sync(_))
        );
        let Self { log, control, .. } = self;
        // Statuses stay in order, because the control stream is never abandoned.
        let is_control = is_repair(message) || matches!(message, PeerMsg::Zab(Message::Status(_)));
        let is_in_order = has_payload || (log.bytes <= CONGESTED_BYTES && !is_control);
        if is_in_order { log } else { control }
    }

    /// Starts the transfer of `message`, whose chunks will come from `source`.
    pub(crate) fn start_transfer(
        &mut self,
        id: TransferId,
        message: &PeerMsg,
        source: Receiver<Bytes>,
    ) {
        self.transfer_id = id;
        let outline = encoding::outline(message).and_then(|it| encoding::encode(&it).ok());
        let is_repeated = outline == self.latest.0;
        (self.source, self.latest) = (Some(source), (outline, is_repeated));
        self.outlasts_roles = is_repair(message) || continuation::is_snapshot(message);
    }

    /// Ends the current transfer. Its receiver keeps what has arrived.
    pub(super) fn abandon_transfer(&mut self, quic: &mut Connection) {
        (self.source, self.latest) = (None, (None, false));
        self.transfer.reset(quic);
    }

    /// Queues a frame that is no message of the actor.
    pub(super) fn send_control(&mut self, frame: &[u8]) {
        if self.control.bytes < MAX_QUEUED_BYTES {
            self.control.push_open();
            self.control.bytes += frame.len();
            self.control.push(Bytes::copy_from_slice(frame));
        }
    }

    /// Returns the unacknowledged messages, unless they are a backlog.
    pub(super) fn unacknowledged(&self) -> Unacknowledged {
        [&self.control, &self.log].map(|queue| {
            let chunks = queue.unacknowledged.iter().map(|it| &it.bytes[..]);
            let parts = chunks.chain([&queue.open[..]]);
            let parts = parts.filter(|_| queue.bytes <= CONGESTED_BYTES);
            parts.flatten().copied().collect()
        })
    }

    /// Queues the messages of the connection that this one replaces.
    pub(super) fn take_over(&mut self, messages: Unacknowledged) {
        for (queue, frames) in [&mut self.control, &mut self.log].into_iter().zip(messages) {
            queue.open.extend_from_slice(&frames);
            queue.bytes += frames.len();
            self.repetitions.has_messages |= !frames.is_empty();
        }
    }

    /// Returns whether a transfer is being encoded or is not yet acknowledged.
    pub(crate) fn has_transfer(&self) -> bool {
        self.source.is_some() || self.transfer.bytes > 0
    }

    /// Returns whether there is a transfer that does not repeat the previous one.
    pub(crate) fn is_advancing(&self) -> bool {
        self.has_transfer() && !self.latest.1
    }

    /// Releases the acknowledged data, and returns whether a large amount remains.
    pub(crate) fn update_congestion(&mut self) -> bool {
        if self.bytes() == 0 && self.source.is_none() {
            return false;
        }
        for queue in [&mut self.control, &mut self.log, &mut self.transfer] {
            queue.release();
        }
        self.source.take_if(|it| it.is_closed() && it.is_empty());
        self.is_congested()
    }

    pub(super) fn is_congested(&self) -> bool {
        self.has_transfer() || self.log.bytes > CONGESTED_BYTES
    }

    /// Returns the number of bytes that the peer has not acknowledged.
    pub(crate) fn bytes(&self) -> usize {
        self.control.bytes + self.log.bytes + self.transfer.bytes
    }

    /// Returns the number of bytes that the peer has acknowledged on the current streams.
    pub(crate) fn acknowledged(&self) -> usize {
        self.control.released + self.log.released + self.transfer.released
    }

    /// Returns whether the traffic is heavy enough to lengthen round trips.
    pub(super) fn is_loaded(&self) -> bool {
        self.has_backlog() || self.repetitions.has_frequent_commits()
    }

    /// Returns whether [`Self::flush`] may have an effect.
    pub(super) fn has_work(&self) -> bool {
        self.repetitions.has_work() || self.has_backlog()
    }

    /// Returns whether the streams are blocked, or have so much data that they may become congested.
    fn has_backlog(&self) -> bool {
        self.has_transfer()
            || self.log.bytes > CONGESTED_BYTES / 2
            || !self.log.unsent.is_empty()
            || !self.control.unsent.is_empty()
    }

    /// Writes as much to the streams as flow control allows. Unless the peer is a partner, first
    /// abandons an obsolete transfer, and the log stream if it is congested.
    pub(super) fn flush(&mut self, quic: &mut Connection, is_partner: bool) {
        let is_congested = self.log.bytes > CONGESTED_BYTES;
        if let Some(frame) = self.repetitions.take_election_status() {
            self.control.open.extend_from_slice(&frame);
            self.control.bytes += frame.len();
        }
        let queue = if is_congested {
            &mut self.control
        } else {
            &mut self.log
        };
        for frame in self.repetitions.finish() {
            queue.open.extend_from_slice(frame);
            queue.bytes += frame.len();
        }
        if !is_partner && !self.outlasts_roles && self.has_transfer() {
            self.abandon_transfer(quic);
        }
        if !is_partner && is_congested {
            self.log.reset(quic);
        }
        while self.transfer.bytes < WINDOW_BYTES as usize
            && let Some(source) = &mut self.source
            && let Ok(chunk) = source.try_recv()
        {
            self.transfer.bytes += chunk.len();
            self.transfer.push(chunk);
        }
        // The peer reads the streams in the order of their creation. It should apply a leader's last
        // commits before the status with which that leader steps down.
        self.log.open_stream(quic, 1);
        self.control.flush(quic, 2);
        self.log.flush(quic, 1);
        self.transfer.flush(quic, 0);
    }
}

/// Returns the zxid before the batch of a message, and the last zxid in it.
fn range(message: &PeerMsg) -> Option<(Zxid, Zxid)> {
    match message {
        PeerMsg::Zab(Message::Propose(it) | Message::Inform(it)) => {
            Some((it.after, it.batch.last_zxid()))
        }
        _ => None,
    }
}

/// Returns whether a message is part of a repair. It then belongs to no role, so it must not be
/// abandoned with the backlog of a former leader or learner.
fn is_repair(message: &PeerMsg) -> bool {
    matches!(
        message,
        PeerMsg::Zab(Message::RepairRequest(_) | Message::RepairResponse(_))
    )
}

impl Queue {
    /// Returns whether unacknowledged batches contain all transactions from `after` to `last`.
    fn is_in_transit(&self, mut after: Zxid, last: Zxid) -> bool {
        for (through, (start, end)) in self.batches.range((Excluded(after), Unbounded)) {
            if *start > after || *end <= self.released {
                return false;
            } else if *through >= last {
                return true;
            }
            after = *through;
        }
        false
    }

    fn push(&mut self, chunk: Bytes) {
        self.unsent.push_back(chunk.clone());
        self.unacknowledged.push_back(Chunk {
            bytes: chunk,
            queued_at: self.tick,
        });
    }

    fn age(&self) -> u32 {
        let oldest = self.unacknowledged.iter().find(|it| !it.bytes.is_unique());
        oldest.map_or(0, |it| self.tick.wrapping_sub(it.queued_at))
    }

    fn release(&mut self) {
        while self
            .unacknowledged
            .front()
            .is_some_and(|it| it.bytes.is_unique())
        {
            let length = self
                .unacknowledged
                .pop_front()
                .map_or(0, |it| it.bytes.len());
            (self.bytes, self.released) = (self.bytes - length, self.released + length);
        }
        while let Some(entry) = self
            .batches
            .first_entry()
            .filter(|it| it.get().1 <= self.released)
        {
            entry.remove();
        }
    }

    fn reset(&mut self, quic: &mut Connection) {
        if let Some(stream) = std::mem::take(self).stream {
            let _ = quic.send_stream(stream).reset(0u8.into());
        }
    }

    fn push_open(&mut self) {
        if !self.open.is_empty() {
            let frames = std::mem::take(&mut self.open);
            self.push(frames.into());
        }
    }

    fn open_stream(&mut self, quic: &mut Connection, priority: i32) {
        self.stream = self.stream.or_else(|| {
            let id = quic.streams().open(Dir::Uni)?;
            let _ = quic.send_stream(id).set_priority(priority);
            Some(id)
        });
    }

    fn flush(&mut self, quic: &mut Connection, priority: i32) {
        self.push_open();
        if !self.unsent.is_empty() {
            self.open_stream(quic, priority);
        }
        while let Some(chunk) = self.unsent.front_mut() {
            let Some(id) = self.stream else { return };
            let mut stream = quic.send_stream(id);
            // This removes the written bytes from the chunk.
            if stream.write_chunks(std::slice::from_mut(chunk)).is_err() || !chunk.is_empty() {
                return;
            }
            self.unsent.pop_front();
        }
    }
}
