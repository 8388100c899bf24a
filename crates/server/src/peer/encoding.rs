//! Encodes peer messages as frames: a big-endian `u32` length, followed by postcard bytes.
//!
//! Most messages are one frame. A long synchronization message is a *transfer*, which has a frame
//! for each part of its snapshot and for each transaction. Another thread encodes it no faster than
//! the stream accepts it, and the receiver adds each frame to its new snapshot. Neither server ever
//! holds the whole encoded form.
//!
//! Spec: `spec/server/server.md`.

use bytes::Bytes;
use keepright_service::{PeerMsg, ZooKeeper};
use keepright_types::{ServerId, Zxid};
use keepright_wire::znode::{ReceivedZnode, SessionId, Tree, TreeBuilder, Txn};
use keepright_zab::{Difference, Message, Payload, Proposal, Snapshot};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::Sender;

/// A synchronization message with more data than this is sent as a transfer.
const MAX_INLINE_BYTES: usize = 16 << 10;
/// The size of the pieces in which a transfer is passed to its stream.
const CHUNK_BYTES: usize = 128 << 10;
/// A longer frame gets its own buffer, so that no server copies or decodes it while it holds the
/// transport's lock. The end of a session with many ephemerals is such a frame.
pub(crate) const LARGE_FRAME_BYTES: usize = 2 << 20;
/// The first byte of an encoded [`Frame::Message`].
const MESSAGE_TAG: u8 = 0;
/// The size of a frame's length.
const LENGTH_BYTES: usize = 4;

/// A transaction with its zxid.
type Logged = keepright_zab::Entry<Arc<Txn>>;

/// The unit of data on a stream. The sender uses references where it can.
#[derive(Serialize, Deserialize)]
enum Frame<M, Z = (), E = ()> {
    /// A complete message.
    Message(M),
    /// Starts a transfer: the message's [`outline`], and the last zxid of its snapshot.
    Begin(M, Zxid),
    /// A session, and its timeout in milliseconds.
    Session(SessionId, i32),
    Znode(Z),
    Entry(E),
    End,
}

/// Encodes a message as one frame.
///
/// # Errors
/// Fails if a field cannot be serialized, or if the message has 4 GiB or more.
pub fn encode(message: &PeerMsg) -> postcard::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    append(&mut bytes, message).map(|()| bytes)
}

/// Encodes messages. A leader sends the same proposal to all followers, so the encoder keeps the
/// frame of the last one.
pub(crate) struct Encoder {
    proposal: Option<Proposal<ZooKeeper>>,
    frame: Vec<u8>,
}

impl Encoder {
    pub(crate) fn new() -> Self {
        let proposal = None;
        let frame = Vec::new();
        Self { proposal, frame }
    }

    /// Encodes a message as one frame. Only a large frame is returned as a copy.
    pub(crate) fn encode(&mut self, message: &PeerMsg) -> postcard::Result<Cow<'_, [u8]>> {
        let proposal = match message {
            PeerMsg::Zab(Message::Propose(proposal)) => Some(proposal),
            _ => None,
        };
        if proposal.is_none() || self.proposal.as_ref() != proposal {
            self.proposal = None;
            self.frame.clear();
            self.frame.shrink_to(32 * CHUNK_BYTES);
            append(&mut self.frame, message)?;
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

    #[inline]
    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.0.push(byte);
        Ok(())
    }

    #[inline]
    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> postcard::Result<usize> {
        Ok(self.0.len())
    }
}

fn append(bytes: &mut Vec<u8>, message: &PeerMsg) -> postcard::Result<()> {
    append_frame(bytes, &Frame::<_>::Message(message))
}

fn append_frame(bytes: &mut Vec<u8>, frame: &impl Serialize) -> postcard::Result<()> {
    let start = bytes.len();
    bytes.extend([0; LENGTH_BYTES]);
    let end = postcard::serialize_with_flavor(frame, Appender(bytes));
    let encoded = end.map(|end| end - start - LENGTH_BYTES);
    let too_long = |_| postcard::Error::SerializeBufferFull;
    let length = encoded.and_then(|length| u32::try_from(length).map_err(too_long));
    let length = length.inspect_err(|_| bytes.truncate(start))?;
    bytes[start..start + LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Returns whether a message must be sent as a transfer.
pub(crate) fn is_long(message: &PeerMsg) -> bool {
    let (state, entries) = content(message);
    let sizes = entries.iter().map(|entry| ZooKeeper::weight(&entry.txn));
    // Each transaction has at least one byte, so this many of them decide the result.
    let bytes: usize = sizes.take(MAX_INLINE_BYTES + 1).sum();
    bytes + state.map_or(0, ZooKeeper::snapshot_weight) > MAX_INLINE_BYTES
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
fn with_content(mut message: PeerMsg, state: Option<Tree>, logged: Vec<Logged>) -> Option<PeerMsg> {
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
    pub(crate) peer: ServerId,
    /// A clone of the message, which shares its data with the original.
    pub(crate) message: PeerMsg,
    /// The channel to the stream.
    pub(crate) chunks: Sender<Bytes>,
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
        let Self {
            peer,
            message,
            chunks,
            corruption,
        } = self;
        let (state, entries) = content(&message);
        let last_zxid = state.map_or(Zxid::ZERO, Tree::last_zxid);
        let sessions = state.into_iter().flat_map(|tree| tree.sessions().iter());
        let znodes = state.into_iter().flat_map(|tree| tree.znodes_to_send());
        let begin = outline(&message).map(|outline| Frame::Begin(outline, last_zxid));
        let frames = begin
            .into_iter()
            .chain(sessions.map(|(id, timeout_ms)| Frame::Session(*id, *timeout_ms)))
            .chain(znodes.map(Frame::Znode))
            .chain(entries.iter().map(Frame::Entry))
            .chain([Frame::End]);
        let mut chunk = Vec::new();
        for frame in frames {
            if let Err(error) = append_frame(&mut chunk, &frame) {
                return tracing::error!(%peer, %error, "failed to encode message");
            }
            if chunk.len() >= CHUNK_BYTES || matches!(frame, Frame::End) {
                let full = std::mem::replace(&mut chunk, Vec::with_capacity(CHUNK_BYTES * 9 / 8));
                if chunks.blocking_send(full.into()).is_err() {
                    return;
                }
                wake();
            }
        }
        // The transfer ends first, so that the verification does not delay it.
        drop(chunks);
        verify(&message, &corruption);
    }
}

/// A message whose frames have all arrived.
pub enum Received {
    /// A message of one frame.
    Message(PeerMsg),
    /// A message of one large frame, with its length, that is not yet decoded.
    Encoded(Vec<u8>),
    /// A transfer whose snapshot is not yet complete.
    Transfer(Box<Transfer>),
    /// A frame that cannot be decoded, or that is out of place.
    Invalid,
    /// A transfer with a corrupt snapshot, which is already reported in the log.
    Rejected,
}

/// The received parts of a transfer.
pub struct Transfer {
    outline: PeerMsg,
    tree: TreeBuilder,
    entries: Vec<Logged>,
}

impl Received {
    /// Returns the message, or `None` if it is invalid. Completing a large tree may take seconds.
    pub fn finish(self) -> Option<PeerMsg> {
        match self {
            Self::Message(message) => Some(message),
            Self::Encoded(frame) => match postcard::from_bytes(frame.get(LENGTH_BYTES..)?) {
                Ok(Frame::<PeerMsg>::Message(message)) => Some(message),
                _ => None,
            },
            Self::Transfer(it) => with_content(it.outline, it.tree.finish().ok(), it.entries),
            Self::Invalid | Self::Rejected => None,
        }
    }
}

/// Decodes the frames of one stream.
#[derive(Default)]
pub struct Decoder {
    /// The bytes that are not decoded yet.
    pub buffer: Vec<u8>,
    /// The first frame of the current transfer, and its parts.
    transfer: Option<(Vec<u8>, Box<Transfer>)>,
    /// The first frame of the last complete transfer.
    previous: Vec<u8>,
    /// Whether the remaining frames of a rejected transfer are being skipped.
    is_skipping: bool,
}

impl Decoder {
    /// Decodes the complete frames in the buffer, and passes each finished message to `deliver`.
    pub fn decode(&mut self, mut deliver: impl FnMut(Received)) {
        if let Some(frame) = self.take_large_message() {
            deliver(Received::Encoded(frame));
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut rest = &buffer[..];
        while let Some((length, after)) = rest.split_first_chunk()
            && let Some((frame, next)) = after.split_at_checked(u32::from_be_bytes(*length) as _)
        {
            rest = next;
            if self.on_frame(frame, &mut deliver).is_none() {
                self.transfer = None;
                deliver(Received::Invalid);
            }
        }
        buffer.drain(..buffer.len() - rest.len());
        // Release the memory of an unusually long frame.
        buffer.shrink_to((4 * buffer.len()).max(32 * CHUNK_BYTES));
        self.buffer = buffer;
    }

    /// Removes the first frame if it is a large, complete message. Later frames have arrived since
    /// the last call, so the window of the stream limits their size.
    fn take_large_message(&mut self) -> Option<Vec<u8>> {
        let (length, after) = self.buffer.split_first_chunk()?;
        let frame = after.get(..u32::from_be_bytes(*length) as usize)?;
        if frame.len() <= LARGE_FRAME_BYTES || frame[0] != MESSAGE_TAG {
            return None;
        }
        let rest = self.buffer.split_off(LENGTH_BYTES + frame.len());
        Some(std::mem::replace(&mut self.buffer, rest))
    }

    /// Returns whether a message is arriving in parts. Another copy of the previous transfer does
    /// not count, because the actor may repeat an ineffective message forever.
    pub(crate) fn is_advancing(&self) -> bool {
        match &self.transfer {
            Some((first_frame, _)) => self.previous != *first_frame,
            None => !self.buffer.is_empty(),
        }
    }

    fn on_frame(&mut self, frame: &[u8], mut deliver: impl FnMut(Received)) -> Option<()> {
        match postcard::from_bytes::<Frame<PeerMsg, ReceivedZnode, Logged>>(frame).ok()? {
            Frame::Message(message) => deliver(Received::Message(message)),
            Frame::Begin(outline, last_zxid) => {
                self.is_skipping = false;
                let transfer = Transfer {
                    outline,
                    tree: TreeBuilder::new(last_zxid),
                    entries: Vec::new(),
                };
                self.transfer = Some((frame.to_vec(), Box::new(transfer)));
            }
            Frame::Session(..) | Frame::Znode(_) | Frame::Entry(_) if self.is_skipping => {}
            Frame::End if self.is_skipping => self.is_skipping = false,
            Frame::Session(id, timeout_ms) => self.transfer()?.tree.session(id, timeout_ms),
            Frame::Znode(znode) => {
                if let Err(error) = self.transfer()?.tree.receive(znode) {
                    tracing::error!(%error, "rejected snapshot from peer");
                    self.transfer = None;
                    self.is_skipping = true;
                    deliver(Received::Rejected);
                }
            }
            Frame::Entry(entry) => self.transfer()?.entries.push(entry),
            Frame::End => {
                let (first_frame, transfer) = self.transfer.take()?;
                self.previous = first_frame;
                deliver(Received::Transfer(transfer));
            }
        }
        Some(())
    }

    fn transfer(&mut self) -> Option<&mut Transfer> {
        Some(&mut self.transfer.as_mut()?.1)
    }
}
