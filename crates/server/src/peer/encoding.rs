//! Encodes peer messages as frames: a big-endian `u32` length, followed by postcard bytes.
//!
//! Most messages are one frame. A long synchronization message is a *transfer*, which has a frame
//! for each *chunk* of its snapshot and its transactions. Another thread encodes it no faster than
//! the stream accepts it, and the receiver adds each chunk to its new snapshot. Neither server ever
//! holds the whole encoded form.
//!
//! The content determines where a chunk ends, so two similar snapshots have mostly the same chunks.
//! The sender omits those that the receiver has [kept](super::assembly) from an earlier transfer.
//!
//! Spec: `spec/server/server.md`.

use super::continuation::{Awaited, Base};
use bytes::Bytes;
use keepright_data::znode::{SessionId, Tree, Txn};
use keepright_service::{PeerMsg, TreePayload};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{Difference, Message, Payload, Proposal, Snapshot};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::Sender;

/// A synchronization message with more data than this is sent as a transfer.
pub const MAX_INLINE_BYTES: usize = 16 << 10;
/// The average size of a chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// The size at which a chunk ends whatever its content is.
const MAX_CHUNK_BYTES: usize = 4 * CHUNK_BYTES;
/// The capacity that a buffer keeps after an unusually long frame.
const KEPT_CAPACITY_BYTES: usize = 4 << 20;
/// A longer frame gets its own buffer, so that no server copies or decodes it while it holds the
/// transport's lock. The end of a session with many ephemerals is such a frame.
pub(crate) const LARGE_FRAME_BYTES: usize = 2 << 20;
/// The size of a frame's length.
const LENGTH_BYTES: usize = 4;

/// A transaction with its zxid.
pub(super) type Logged = keepright_zab::Entry<Arc<Txn>>;

/// The first half of the SHA-256 hash of a chunk.
pub type ChunkId = [u8; 16];

/// Distinguishes a transfer from all others of its sender.
pub type TransferId = u64;

/// The unit of data on a stream. The sender uses a reference to its message.
#[derive(Serialize, Deserialize)]
pub enum Frame<M = PeerMsg> {
    /// A complete message.
    Message(M),
    /// Starts a transfer. It has the message without its content, and the last zxid of its snapshot.
    Begin(TransferId, M, Zxid),
    /// The next chunk, which is a sequence of encoded items. It is `None` if the receiver has it.
    Chunk(TransferId, ChunkId, Option<Bytes>),
    /// Ends a transfer.
    End(TransferId),
    /// The chunks that the sender of this frame has received from any peer.
    Inventory(Inventory),
    /// Starts a transfer that has only the transactions after a SNAP that the receiver has kept.
    Continue(TransferId, M, Base),
}

/// A list of the chunks that a server need not receive again.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Inventory {
    /// Whether the list replaces all earlier ones, instead of extending them.
    pub(super) is_complete: bool,
    pub(super) chunks: Vec<ChunkId>,
    /// A transfer that its receiver cannot complete or no longer needs.
    pub(super) failed: Option<TransferId>,
    pub(super) awaited: Option<Awaited>,
}

/// A part of a snapshot, or a transaction. The sender uses references.
#[derive(Serialize, Deserialize)]
pub(super) enum Item<Z, E> {
    /// A session, and its timeout in milliseconds.
    Session(SessionId, i32),
    Znode(Z),
    Entry(E),
}

/// The reason why a message cannot be encoded.
#[derive(Debug, thiserror::Error)]
pub enum EncodeError {
    /// A field cannot be serialized.
    #[error("a field cannot be serialized: {0}")]
    Field(#[from] postcard::SerializerError<Infallible, Infallible>),
    /// The length of a frame does not fit in its header.
    #[error("the message has 4 GiB or more")]
    TooLong,
}

/// Encodes a message as one frame.
///
/// # Errors
/// Fails if a field cannot be serialized, or if the message has 4 GiB or more.
pub fn encode(message: &PeerMsg) -> Result<Vec<u8>, EncodeError> {
    encode_frame(&Frame::Message(message))
}

pub(super) fn encode_frame(frame: &Frame<&PeerMsg>) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = Vec::new();
    append_frame(&mut bytes, frame).map(|()| bytes)
}

/// Encodes messages. A leader sends the same proposal to all followers, so the encoder keeps the
/// frame of the last one.
pub(crate) struct Encoder {
    proposal: Option<Proposal<TreePayload>>,
    frame: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new() -> Self {
        let proposal = None;
        let frame = Vec::new();
        Self { proposal, frame }
    }

    /// Encodes a message as one frame. Only a large frame is returned as a copy.
    pub(crate) fn encode(&mut self, message: &PeerMsg) -> Result<Cow<'_, [u8]>, EncodeError> {
        let proposal = match message {
            PeerMsg::Zab(Message::Propose(proposal)) => Some(proposal),
            _ => None,
        };
        if proposal.is_none() || self.proposal.as_ref() != proposal {
            self.proposal = None;
            self.frame.clear();
            self.frame.shrink_to(KEPT_CAPACITY_BYTES);
            append_frame(&mut self.frame, &Frame::Message(message))?;
            self.proposal = proposal.cloned();
        }
        if self.frame.len() > LARGE_FRAME_BYTES {
            Ok(Cow::Owned(self.frame.clone()))
        } else {
            Ok(Cow::Borrowed(&self.frame))
        }
    }
}

/// Lets postcard write to the end of a vector. Its own adapters are slower for short fields.
struct Appender<'a>(&'a mut Vec<u8>);

impl postcard::ser_flavors::Flavor for Appender<'_> {
    type Output = usize;
    type PushError = Infallible;
    type FinalizeError = Infallible;

    #[inline]
    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<usize, Infallible> {
        Ok(self.0.len())
    }
}

fn append_frame(bytes: &mut Vec<u8>, frame: &Frame<&PeerMsg>) -> Result<(), EncodeError> {
    let start = bytes.len();
    bytes.extend([0; LENGTH_BYTES]);
    let end = postcard::serialize_with_flavor(frame, Appender(bytes));
    let length = end.map_err(EncodeError::Field).and_then(|end| {
        u32::try_from(end - start - LENGTH_BYTES).map_err(|_| EncodeError::TooLong)
    });
    let length = length.inspect_err(|_| bytes.truncate(start))?;
    bytes[start..start + LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Returns whether a message must be sent as a transfer.
pub(crate) fn is_long(message: &PeerMsg) -> bool {
    let (state, entries) = content(message);
    let sizes = entries.iter().map(|entry| TreePayload::weight(&entry.txn));
    // Each transaction has at least one byte, so this many of them decide the result.
    let bytes: usize = sizes.take(MAX_INLINE_BYTES + 1).sum();
    bytes + state.map_or(0, TreePayload::snapshot_weight) > MAX_INLINE_BYTES
}

/// Sets `corruption` if a message has a corrupt snapshot. Its receiver rejects such a snapshot, but
/// only the sender can replace it.
pub(crate) fn verify(message: &PeerMsg, corruption: &OnceLock<String>) {
    if let (Some(tree), _) = content(message)
        && let Some(problem) = tree.walk_verified().find_map(Result::err)
    {
        corruption.get_or_init(|| problem.to_string());
    }
}

/// Returns the snapshot and the transactions of a synchronization message.
fn content(message: &PeerMsg) -> (Option<&Tree>, &[Logged]) {
    let step = match message {
        PeerMsg::Zab(Message::Sync(sync)) => Some(&sync.step),
        PeerMsg::Zab(Message::AckEpoch(ack)) => ack.newer.as_deref(),
        PeerMsg::Zab(Message::RepairResponse(response)) => response.step.as_ref(),
        _ => None,
    };
    match step {
        Some(Difference::Snap { snapshot, entries }) => (Some(&snapshot.state), entries),
        Some(Difference::Diff { entries, .. }) => (None, entries),
        Some(Difference::Trunc { .. }) | None => (None, &[]),
    }
}

/// Replaces the snapshot and the transactions of a synchronization message. Returns `None` for any
/// other message, and if the message needs a snapshot and gets none.
pub(super) fn with_content(
    mut message: PeerMsg,
    state: Option<Tree>,
    logged: Vec<Logged>,
) -> Option<PeerMsg> {
    let PeerMsg::Zab(inner) = &mut message else {
        return None;
    };
    let step = match inner {
        Message::Sync(sync) => &mut sync.step,
        Message::AckEpoch(ack) => ack.newer.as_deref_mut()?,
        Message::RepairResponse(response) => response.step.as_mut()?,
        _ => return None,
    };
    match step {
        Difference::Snap { snapshot, entries } => {
            let zxid = snapshot.zxid;
            let state = state?;
            (*snapshot, *entries) = (Arc::new(Snapshot { zxid, state }), logged);
        }
        Difference::Diff { entries, .. } => *entries = logged,
        Difference::Trunc { .. } => return None,
    }
    Some(message)
}

/// Returns a synchronization message without its snapshot and its transactions. Two transfers with
/// the same outline are attempts at the same step.
pub(crate) fn outline(message: &PeerMsg) -> Option<PeerMsg> {
    with_content(message.clone(), Some(Default::default()), Vec::new())
}

/// A job that encodes one transfer on another thread.
pub struct Encoding {
    pub(crate) id: TransferId,
    pub(crate) peer: ServerId,
    /// A clone of the message, which shares its data with the original.
    pub(crate) message: PeerMsg,
    /// The recipient's SNAP, if it replaces the tree of the message.
    pub(crate) base: Option<Base>,
    /// The chunks that the recipient has.
    pub(crate) inventory: Arc<Mutex<BTreeSet<ChunkId>>>,
    /// The channel to the stream.
    pub(crate) frames: Sender<Bytes>,
    pub(crate) corruption: Arc<OnceLock<String>>,
}

impl Encoding {
    /// Returns the recipient.
    pub fn to(&self) -> ServerId {
        self.peer
    }

    /// Encodes the message. Blocks while the stream is full, and ends early if the transfer is
    /// abandoned. Calls `wake` whenever the event loop should run an iteration.
    pub fn run(self, wake: impl Fn()) {
        match self.send_frames(wake) {
            Ok(true) => {
                // The transfer ends first, so that the verification does not delay it.
                drop(self.frames);
                verify(&self.message, &self.corruption);
            }
            Ok(false) => {}
            Err(error) => tracing::error!(peer = %self.peer, %error, "failed to encode message"),
        }
    }

    /// Returns whether the stream has taken all frames.
    fn send_frames(&self, wake: impl Fn()) -> Result<bool, EncodeError> {
        let send = |frame: Frame<&PeerMsg>| {
            let is_sent = self
                .frames
                .blocking_send(encode_frame(&frame)?.into())
                .is_ok();
            wake();
            Ok::<_, EncodeError>(is_sent)
        };
        let (state, entries) = content(&self.message);
        let last_zxid = state.map_or(Zxid::ZERO, Tree::last_zxid);
        let Some(outline) = outline(&self.message) else {
            return Ok(false);
        };
        send(match self.base.clone() {
            Some(base) => Frame::Continue(self.id, &outline, base),
            None => Frame::Begin(self.id, &outline, last_zxid),
        })?;
        let state = state.filter(|_| self.base.is_none());
        let sessions = state.into_iter().flat_map(|tree| tree.sessions().iter());
        let znodes = state.into_iter().flat_map(|tree| tree.znodes_to_send());
        let mut items = sessions
            .map(|(id, timeout_ms)| Item::Session(*id, *timeout_ms))
            .chain(znodes.map(Item::Znode))
            .chain(entries.iter().map(Item::Entry));
        loop {
            let chunk = next_chunk(&mut items)?;
            if chunk.is_empty() {
                return send(Frame::End(self.id));
            }
            let hash = ring::digest::digest(&ring::digest::SHA256, &chunk);
            let id: ChunkId = std::array::from_fn(|index| hash.as_ref()[index]);
            let is_needed = !self.inventory.lock().contains(&id);
            if !send(Frame::Chunk(self.id, id, is_needed.then(|| chunk.into())))? {
                return Ok(false);
            }
        }
    }
}

/// Encodes items up to the end of a chunk. Whether an item ends one depends on its checksum, with a
/// probability that is proportional to its size.
fn next_chunk(items: impl Iterator<Item = impl Serialize>) -> Result<Vec<u8>, EncodeError> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    for item in items {
        let start = chunk.len();
        let end = postcard::serialize_with_flavor(&item, Appender(&mut chunk))?;
        let checksum = crc32fast::hash(&chunk[start..]) as usize;
        if checksum % CHUNK_BYTES < end - start || end >= MAX_CHUNK_BYTES {
            break;
        }
    }
    Ok(chunk)
}

/// A frame that has arrived.
pub enum Received {
    /// A frame, or `None` if it cannot be decoded.
    Decoded(Option<Frame>),
    /// A large frame, with its length, that is not yet decoded.
    Encoded(Vec<u8>),
}

impl Received {
    /// Returns the frame, or `None` if it cannot be decoded.
    pub fn into_frame(self) -> Option<Frame> {
        match self {
            Self::Decoded(frame) => frame,
            Self::Encoded(frame) => postcard::from_bytes(frame.get(LENGTH_BYTES..)?).ok(),
        }
    }
}

/// Decodes the frames of one stream.
#[derive(Default)]
pub struct Decoder {
    /// The bytes that are not decoded yet.
    pub buffer: Vec<u8>,
    /// The outlines of the current transfer and of the last complete one.
    current: Option<PeerMsg>,
    previous: Option<PeerMsg>,
}

impl Decoder {
    /// Passes each complete frame in the buffer to `deliver`.
    pub fn decode(&mut self, mut deliver: impl FnMut(Received)) {
        if let Some(frame) = self.take_large_frame() {
            deliver(Received::Encoded(frame));
        }
        let mut rest = &self.buffer[..];
        while let Some((length, after)) = rest.split_first_chunk()
            && let Some((frame, next)) = after.split_at_checked(u32::from_be_bytes(*length) as _)
        {
            rest = next;
            let frame: Option<Frame> = postcard::from_bytes(frame).ok();
            match &frame {
                Some(Frame::Begin(_, outline, _) | Frame::Continue(_, outline, _)) => {
                    self.current = Some(outline.clone());
                }
                Some(Frame::End(_)) => self.previous = self.current.take(),
                _ => {}
            }
            deliver(Received::Decoded(frame));
        }
        self.buffer.drain(..self.buffer.len() - rest.len());
        // Release the memory of an unusually long frame.
        (self.buffer).shrink_to((4 * self.buffer.len()).max(KEPT_CAPACITY_BYTES));
    }

    /// Removes the first frame if it is large and complete. Later frames have arrived since the
    /// last call, so the window of the stream limits their size.
    fn take_large_frame(&mut self) -> Option<Vec<u8>> {
        let (length, after) = self.buffer.split_first_chunk()?;
        let frame = after.get(..u32::from_be_bytes(*length) as usize)?;
        if frame.len() <= LARGE_FRAME_BYTES {
            return None;
        }
        let rest = self.buffer.split_off(LENGTH_BYTES + frame.len());
        Some(std::mem::replace(&mut self.buffer, rest))
    }

    /// Returns whether a message is arriving in parts. Another copy of the previous transfer does
    /// not count, because the actor may repeat an ineffective message forever.
    pub(crate) fn is_advancing(&self) -> bool {
        match &self.current {
            Some(_) => self.previous != self.current,
            None => !self.buffer.is_empty(),
        }
    }
}
