//! Encodes peer messages as frames: a big-endian `u32` length, followed by postcard bytes.
//!
//! Most messages are one frame. A long synchronization message is a *transfer*, which has a frame
//! for each part of its snapshot and for each transaction. Another thread encodes it no faster than
//! the stream accepts it, and the receiver adds each frame to its new snapshot. Neither server ever
//! holds the whole encoded form.
//!
//! [`Wire`] describes the messages of one service. ZooKeeper's are the default.
//!
//! Spec: `spec/server/server.md`.

use bytes::Bytes;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use service::PeerMsg;
use std::any::Any;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc::Sender;
use types::{ServerId, Zxid, version::EnsembleVersion};
use zab::{Difference, Message, Payload, Proposal, Snapshot};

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

/// The messages that the servers of one service exchange: those of Zab, and the service's own.
///
/// A snapshot travels as a sequence of *heads*, followed by a sequence of *bodies*. For ZooKeeper,
/// these are the sessions and the znodes.
pub trait Wire: Clone + Serialize + DeserializeOwned + Send + 'static {
    /// The data that Zab replicates.
    type Payload: Payload<Txn: Serialize + DeserializeOwned + Send + Sync>;
    /// A part of the first section of a snapshot.
    type Head: Serialize + DeserializeOwned;
    /// A part of the second section of a snapshot, as the receiver decodes it.
    type Body: DeserializeOwned;
    /// A snapshot whose parts are still arriving.
    type Builder: Send;

    /// Returns the Zab message, if this is one.
    fn zab(&self) -> Option<&Message<Self::Payload>>;
    /// Returns the Zab message for modification, if this is one.
    fn zab_mut(&mut self) -> Option<&mut Message<Self::Payload>>;
    /// Returns whether this message forwards writes to the leader. Such messages stay in order.
    fn is_forward(&self) -> bool;
    /// Returns whether this is the status that the service repeats periodically. An unchanged one
    /// may wait for a link heartbeat.
    fn is_status(&self) -> bool {
        false
    }

    /// Converts the message for a peer that supports only this older version. Returns `None` if the
    /// message has not changed since that version.
    fn for_version(&self, _: EnsembleVersion) -> Option<Self> {
        None
    }
    /// Converts a received message of any supported version to the form that the actor expects.
    fn into_latest(self) -> Self {
        self
    }

    /// Splits a snapshot into the argument of [`Self::begin`], the heads and the bodies.
    fn split(
        snapshot: &StateOf<Self>,
    ) -> (
        Zxid,
        impl Iterator<Item = Self::Head>,
        impl Iterator<Item = impl Serialize>,
    );
    /// Describes how a snapshot was corrupted in memory, if it was and the service can tell.
    fn find_corruption(_: &StateOf<Self>) -> Option<String> {
        None
    }
    /// Starts to rebuild a snapshot.
    fn begin(last_zxid: Zxid) -> Self::Builder;
    /// Adds a head to a snapshot.
    fn add_head(builder: &mut Self::Builder, head: Self::Head);
    /// Adds a body to a snapshot. Returns `None` if it does not fit the earlier parts.
    fn add_body(builder: &mut Self::Builder, body: Self::Body) -> Option<()>;
    /// Completes a snapshot. Returns `None` if its parts are inconsistent.
    fn finish(builder: Self::Builder) -> Option<StateOf<Self>>;
}

/// The state in a snapshot of the service whose messages are `M`.
pub type StateOf<M> = <<M as Wire>::Payload as Payload>::Snapshot;
/// A transaction with its zxid.
type Logged<M> = zab::Entry<<<M as Wire>::Payload as Payload>::Txn>;

/// The unit of data on a stream. The sender uses references where it can.
#[derive(Serialize, Deserialize)]
enum Frame<M, H = (), B = (), E = ()> {
    /// A complete message.
    Message(M),
    /// Starts a transfer: the message's [`outline`], and the last zxid of its snapshot.
    Begin(M, Zxid),
    Head(H),
    Body(B),
    Entry(E),
    End,
}

/// Encodes a message as one frame.
///
/// # Errors
/// Fails if a field cannot be serialized, or if the message has 4 GiB or more.
pub fn encode(message: &impl Wire) -> postcard::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    append(&mut bytes, message).map(|()| bytes)
}

/// Encodes messages. A leader sends the same proposal to all followers, so the encoder keeps the
/// frame of the last one.
pub(crate) struct Encoder<M: Wire> {
    proposal: Option<Proposal<M::Payload>>,
    frame: Vec<u8>,
}

impl<M: Wire> Encoder<M> {
    pub(crate) fn new() -> Self {
        let proposal = None;
        let frame = Vec::new();
        Self { proposal, frame }
    }

    /// Encodes a message as one frame. Only a large frame is returned as a copy.
    pub(crate) fn encode(&mut self, message: &M) -> postcard::Result<Cow<'_, [u8]>> {
        let proposal = match message.zab() {
            Some(Message::Propose(proposal)) => Some(proposal),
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

fn append(bytes: &mut Vec<u8>, message: &impl Wire) -> postcard::Result<()> {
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
pub(crate) fn is_long<M: Wire>(message: &M) -> bool {
    let (state, entries) = content(message);
    let sizes = entries.iter().map(|entry| M::Payload::weight(&entry.txn));
    // Each transaction has at least one byte, so this many of them decide the result.
    let bytes: usize = sizes.take(MAX_INLINE_BYTES + 1).sum();
    bytes + state.map_or(0, M::Payload::snapshot_weight) > MAX_INLINE_BYTES
}

/// Sets `corruption` if a message has a corrupt snapshot. Its receiver rejects such a snapshot, but
/// only the sender can replace it.
pub(crate) fn verify<M: Wire>(message: &M, corruption: &OnceLock<String>) {
    if let Some(problem) = content(message).0.and_then(M::find_corruption) {
        corruption.get_or_init(|| problem);
    }
}

/// Returns the snapshot and the transactions of a synchronization message.
fn content<M: Wire>(message: &M) -> (Option<&StateOf<M>>, &[Logged<M>]) {
    let step = match message.zab() {
        Some(Message::Sync(sync)) => Some(&sync.step),
        Some(Message::AckEpoch(ack)) => ack.newer.as_deref(),
        Some(Message::RepairResponse(response)) => response.step.as_ref(),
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
fn with_content<M: Wire>(
    mut message: M,
    state: Option<StateOf<M>>,
    logged: Vec<Logged<M>>,
) -> Option<M> {
    let step = match message.zab_mut()? {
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
pub(crate) fn outline<M: Wire>(message: &M) -> Option<M> {
    with_content(message.clone(), Some(Default::default()), Vec::new())
}

/// A job that encodes one transfer on another thread.
pub struct Encoding<M = PeerMsg> {
    pub(crate) peer: ServerId,
    /// A clone of the message, which shares its data with the original.
    pub(crate) message: M,
    /// The channel to the stream.
    pub(crate) chunks: Sender<Bytes>,
    pub(crate) corruption: Arc<OnceLock<String>>,
}

impl<M: Wire> Encoding<M> {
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
        let parts = state.map(M::split);
        let last_zxid = parts.as_ref().map_or(Zxid::ZERO, |parts| parts.0);
        let (heads, bodies) = parts.map(|(_, heads, bodies)| (heads, bodies)).unzip();
        let begin = outline(&message).map(|outline| Frame::Begin(outline, last_zxid));
        let frames = begin
            .into_iter()
            .chain(heads.into_iter().flatten().map(Frame::Head))
            .chain(bodies.into_iter().flatten().map(Frame::Body))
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
pub enum Received<M: Wire> {
    /// A message of one frame.
    Message(M),
    /// A message of one large frame, with its length, that is not yet decoded.
    Encoded(Vec<u8>),
    /// A transfer whose snapshot is not yet complete.
    Transfer(Box<Transfer<M>>),
    /// A frame that cannot be decoded, or that is out of place.
    Invalid,
    /// A transfer with a corrupt snapshot, which the service has rejected and reported.
    Rejected,
}

/// The received parts of a transfer: its outline, its snapshot and its transactions.
pub struct Transfer<M: Wire>(M, M::Builder, Vec<Logged<M>>);

impl<M: Wire> Received<M> {
    /// Returns the message, or `None` if it is invalid. Completing a large tree may take seconds.
    pub fn finish(self) -> Option<M> {
        match self {
            Self::Message(message) => Some(message),
            Self::Encoded(frame) => match postcard::from_bytes(frame.get(LENGTH_BYTES..)?) {
                Ok(Frame::<M>::Message(message)) => Some(message),
                _ => None,
            },
            Self::Transfer(it) => with_content(it.0, M::finish(it.1), it.2),
            Self::Invalid | Self::Rejected => None,
        }
    }
}

/// Decodes the frames of one stream.
#[derive(Default)]
pub struct Decoder {
    /// The bytes that are not decoded yet.
    pub buffer: Vec<u8>,
    /// The first frame of the current transfer, and its [`Transfer`]. That type is erased, so that
    /// the transport does not depend on the type of the messages.
    transfer: Option<(Vec<u8>, Box<dyn Any + Send>)>,
    /// The first frame of the last complete transfer.
    previous: Vec<u8>,
    /// Whether the remaining frames of a rejected transfer are being skipped.
    is_skipping: bool,
}

impl Decoder {
    /// Decodes the complete frames in the buffer, and passes each finished message to `deliver`.
    pub fn decode<M: Wire>(&mut self, mut deliver: impl FnMut(Received<M>)) {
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

    fn on_frame<M: Wire>(
        &mut self,
        frame: &[u8],
        mut deliver: impl FnMut(Received<M>),
    ) -> Option<()> {
        match postcard::from_bytes::<Frame<M, M::Head, M::Body, Logged<M>>>(frame).ok()? {
            Frame::Message(message) => deliver(Received::Message(message)),
            Frame::Begin(outline, last_zxid) => {
                self.is_skipping = false;
                let transfer = Transfer(outline, M::begin(last_zxid), Vec::new());
                self.transfer = Some((frame.to_vec(), Box::new(transfer)));
            }
            Frame::Head(_) | Frame::Body(_) | Frame::Entry(_) if self.is_skipping => {}
            Frame::End if self.is_skipping => self.is_skipping = false,
            Frame::Head(head) => M::add_head(&mut self.transfer::<M>()?.1, head),
            Frame::Body(body) => {
                if M::add_body(&mut self.transfer::<M>()?.1, body).is_none() {
                    self.transfer = None;
                    self.is_skipping = true;
                    deliver(Received::Rejected);
                }
            }
            Frame::Entry(entry) => self.transfer::<M>()?.2.push(entry),
            Frame::End => {
                let (first_frame, transfer) = self.transfer.take()?;
                self.previous = first_frame;
                deliver(Received::Transfer(transfer.downcast().ok()?));
            }
        }
        Some(())
    }

    fn transfer<M: Wire>(&mut self) -> Option<&mut Transfer<M>> {
        self.transfer.as_mut()?.1.downcast_mut()
    }
}
