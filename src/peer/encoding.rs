//! Encodes peer messages as frames: a big-endian `u32` length, followed by postcard bytes.
//!
//! Most messages are one frame. A long synchronization message is a *transfer*, which has a frame
//! for each znode, session and transaction. Another thread encodes it no faster than the stream
//! accepts it, and the receiver adds each frame to its new tree. Neither server ever holds the
//! whole encoded form.
//!
//! Spec: `spec/6-server.md`.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use service::{PeerMsg, ZooKeeper};
use std::sync::Arc;
use tokio::sync::mpsc::Sender;
use types::{ServerId, Zxid};
use zab::{Difference, Message, Payload, Snapshot};
use znode::{AclList, Data, Metadata, Node, SessionId, Tree, TreeBuilder, Txn};

/// A synchronization message with more data than this is sent as a transfer.
const MAX_INLINE_BYTES: usize = 16 << 10;
/// The size of the pieces in which a transfer is passed to its stream.
const CHUNK_BYTES: usize = 128 << 10;
/// The size of a frame's length.
const LENGTH_BYTES: usize = 4;

/// A transaction with its zxid.
type Logged = zab::Entry<Arc<Txn>>;

/// The unit of data on a stream. The sender uses references for `M` and `N`.
#[derive(Serialize, Deserialize)]
enum Frame<M, N = ()> {
    /// A complete message.
    Message(M),
    /// Starts a transfer: the message's [`outline`], and the last zxid of its tree.
    Begin(M, Zxid),
    Session(SessionId, i32),
    Node(String, N),
    Entry(Logged),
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

/// Appends a message to `bytes` as one frame. An error leaves `bytes` unchanged.
pub(crate) fn append(bytes: &mut Vec<u8>, message: &PeerMsg) -> postcard::Result<()> {
    append_frame(bytes, &Frame::<_>::Message(message))
}

fn append_frame(bytes: &mut Vec<u8>, frame: &impl Serialize) -> postcard::Result<()> {
    let start = bytes.len();
    bytes.extend([0; LENGTH_BYTES]);
    let encoded = postcard::to_io(frame, &mut *bytes).map(|all| all.len() - start - LENGTH_BYTES);
    let too_long = |_| postcard::Error::SerializeBufferFull;
    let length = encoded.and_then(|length| u32::try_from(length).map_err(too_long));
    let length = length.inspect_err(|_| bytes.truncate(start))?;
    bytes[start..start + LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

/// Returns whether a message must be sent as a transfer.
pub(crate) fn is_long(message: &PeerMsg) -> bool {
    let (tree, entries) = content(message);
    let sizes = entries.iter().map(|entry| ZooKeeper::weight(&entry.txn));
    // Each transaction has at least one byte, so this many of them decide the result.
    let bytes: usize = sizes.take(MAX_INLINE_BYTES + 1).sum();
    bytes + tree.map_or(0, ZooKeeper::snapshot_weight) > MAX_INLINE_BYTES
}

/// Returns the tree and the transactions of a synchronization message.
fn content(message: &PeerMsg) -> (Option<&Tree>, &[Logged]) {
    let step = match message {
        PeerMsg::Zab(Message::Sync(sync)) => Some(&sync.step),
        PeerMsg::Zab(Message::AckEpoch(ack)) => ack.newer.as_deref(),
        _ => None,
    };
    match step {
        Some(Difference::Snap { snapshot, entries }) => (Some(&snapshot.state), entries),
        Some(Difference::Diff { entries, .. }) => (None, entries),
        Some(Difference::Trunc { .. }) | None => (None, &[]),
    }
}

/// Replaces the tree and the transactions of a synchronization message. Returns `None` for any
/// other message, and if the message needs a tree and gets none.
fn with_content(mut message: PeerMsg, tree: Option<Tree>, logged: Vec<Logged>) -> Option<PeerMsg> {
    let step = match &mut message {
        PeerMsg::Zab(Message::Sync(sync)) => &mut sync.step,
        PeerMsg::Zab(Message::AckEpoch(ack)) => ack.newer.as_deref_mut()?,
        _ => return None,
    };
    match step {
        Difference::Snap { snapshot, entries } => {
            let (zxid, state) = (snapshot.zxid, tree?);
            (*snapshot, *entries) = (Arc::new(Snapshot { zxid, state }), logged);
        }
        Difference::Diff { entries, .. } => *entries = logged,
        Difference::Trunc { .. } => return None,
    }
    Some(message)
}

/// Returns a synchronization message without its tree and its transactions. Two transfers with the
/// same outline are attempts at the same step.
pub(crate) fn outline(message: &PeerMsg) -> Option<PeerMsg> {
    with_content(message.clone(), Some(Tree::default()), Vec::new())
}

/// A job that encodes one transfer on another thread. It has the recipient, a clone of the message
/// that shares its data with the original, and the channel to the stream.
pub struct Encoding(
    pub(crate) ServerId,
    pub(crate) PeerMsg,
    pub(crate) Sender<Bytes>,
);

impl Encoding {
    /// Returns the recipient.
    pub fn to(&self) -> ServerId {
        self.0
    }

    /// Encodes the message. Blocks while the stream is full, and ends early if the transfer is
    /// abandoned. Calls `wake` whenever the event loop should run an iteration.
    pub fn run(self, wake: impl Fn()) {
        let Self(peer, message, chunks) = self;
        let (tree, entries) = content(&message);
        let last_zxid = tree.map_or(Zxid::ZERO, Tree::last_zxid);
        let begin = outline(&message).map(|outline| Frame::Begin(outline, last_zxid));
        let sessions = tree.into_iter().flat_map(Tree::sessions);
        let nodes = tree.into_iter().flat_map(Tree::walk);
        let frames = begin
            .into_iter()
            .chain(sessions.map(|(id, timeout_ms)| Frame::Session(*id, *timeout_ms)))
            .chain(nodes.map(|(path, it)| Frame::Node(path, (it.data, it.acl, it.numbers))))
            .chain(entries.iter().cloned().map(Frame::Entry))
            .chain([Frame::End]);
        let mut chunk = Vec::new();
        for frame in frames {
            if let Err(error) = append_frame(&mut chunk, &frame) {
                return tracing::error!(%peer, %error, "failed to encode message");
            }
            if chunk.len() >= CHUNK_BYTES || matches!(frame, Frame::End) {
                let full = std::mem::replace(&mut chunk, Vec::with_capacity(CHUNK_BYTES * 9 / 8));
                if chunks.blocking_send(full.into()).is_err() {
                    break;
                }
                wake();
            }
        }
    }
}

/// A message whose frames have all arrived.
pub enum Received {
    /// A message of one frame.
    Message(PeerMsg),
    /// A transfer whose tree is not yet complete.
    Transfer(Box<Transfer>),
    /// A frame that cannot be decoded, or that is out of place.
    Invalid,
}

/// The received parts of a transfer: its outline, its tree and its transactions.
pub struct Transfer(PeerMsg, TreeBuilder, Vec<Logged>);

impl Received {
    /// Returns the message, or `None` if it is invalid. Completing a large tree may take seconds.
    pub fn finish(self) -> Option<PeerMsg> {
        match self {
            Self::Message(message) => Some(message),
            Self::Transfer(it) => with_content(it.0, it.1.finish().ok(), it.2),
            Self::Invalid => None,
        }
    }
}

/// Decodes the frames of one stream.
#[derive(Default)]
pub struct Decoder {
    /// The bytes that are not decoded yet.
    pub buffer: Vec<u8>,
    transfer: Option<Box<Transfer>>,
    /// The outline of the last complete transfer.
    previous: Option<PeerMsg>,
}

impl Decoder {
    /// Decodes the complete frames in the buffer, and passes each finished message to `deliver`.
    pub fn decode(&mut self, mut deliver: impl FnMut(Received)) {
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

    /// Returns whether a message is arriving in parts. Another copy of the previous transfer does
    /// not count, because the actor may repeat an ineffective message forever.
    pub(crate) fn is_advancing(&self) -> bool {
        match &self.transfer {
            Some(transfer) => self.previous.as_ref() != Some(&transfer.0),
            None => !self.buffer.is_empty(),
        }
    }

    fn on_frame(&mut self, frame: &[u8], mut deliver: impl FnMut(Received)) -> Option<()> {
        match postcard::from_bytes::<Frame<_, (Data, AclList, Metadata)>>(frame).ok()? {
            Frame::Message(message) => deliver(Received::Message(message)),
            Frame::Begin(outline, last_zxid) => {
                let tree = TreeBuilder::new(last_zxid);
                self.transfer = Some(Box::new(Transfer(outline, tree, Vec::new())));
            }
            Frame::Session(id, timeout_ms) => self.transfer.as_mut()?.1.session(id, timeout_ms),
            Frame::Node(path, (data, acl, numbers)) => {
                let (data, acl, tree) = ((&data).into(), &acl, &mut self.transfer.as_mut()?.1);
                tree.node(&path, Node { data, acl, numbers }).ok()?;
            }
            Frame::Entry(entry) => self.transfer.as_mut()?.2.push(entry),
            Frame::End => {
                let transfer = self.transfer.take()?;
                self.previous = Some(transfer.0.clone());
                deliver(Received::Transfer(transfer));
            }
        }
        Some(())
    }
}
