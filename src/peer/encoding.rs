//! Encodes peer messages with postcard.
//!
//! Large messages, such as snapshots, are encoded on another thread, so that encoding never blocks
//! the event loop for more than a few milliseconds.
//!
//! Spec: `spec/6-server.md`.

use postcard::ser_flavors::Flavor;
use service::PeerMsg;
use types::ServerId;
use zab::{Difference, Message};

/// The largest synchronization message that the event loop encodes itself.
const MAX_INLINE_BYTES: usize = 1 << 20;

/// The initial buffer size. It fits most messages, which avoids repeated reallocation.
const INITIAL_BUFFER_BYTES: usize = 256;

/// The largest buffer that is kept for reuse. Longer messages are rare.
const MAX_KEPT_BUFFER_BYTES: usize = 64 << 10;

/// Encodes a message.
///
/// # Errors
/// Fails if a field cannot be serialized.
pub fn encode(message: &PeerMsg) -> postcard::Result<Vec<u8>> {
    postcard::to_extend(message, Vec::with_capacity(INITIAL_BUFFER_BYTES))
}

/// Encodes messages into a reused buffer. A proposal is encoded only once for all followers.
#[derive(Debug, Default)]
pub struct Encoder {
    bytes: Vec<u8>,
    /// The proposal that `bytes` encodes, if it is one.
    proposal: Option<PeerMsg>,
}

impl Encoder {
    /// Encodes a message. The result is valid until the next call.
    ///
    /// # Errors
    /// Fails if a field cannot be serialized.
    pub fn encode(&mut self, message: &PeerMsg) -> postcard::Result<&[u8]> {
        if self.proposal.as_ref() != Some(message) {
            self.proposal = None;
            let mut buffer = std::mem::take(&mut self.bytes);
            buffer.clear();
            // Release the memory of an unusually long message.
            buffer.shrink_to(MAX_KEPT_BUFFER_BYTES);
            self.bytes = postcard::to_extend(message, buffer)?;
            let is_proposal = matches!(message, PeerMsg::Zab(Message::Propose(_)));
            self.proposal = is_proposal.then(|| message.clone());
        }
        Ok(&self.bytes)
    }
}

/// A job that encodes one message on another thread.
pub struct Encoding {
    to: ServerId,
    message: PeerMsg,
}

/// The result of an [`Encoding`] job.
pub struct Encoded {
    /// The recipient.
    pub to: ServerId,
    /// The encoded message, or the serialization error.
    pub bytes: postcard::Result<Vec<u8>>,
}

impl Encoding {
    /// Creates a job from a clone of the message, which shares its data with the original.
    pub fn new(to: ServerId, message: &PeerMsg) -> Self {
        Self {
            to,
            message: message.clone(),
        }
    }

    /// Returns the recipient.
    pub fn to(&self) -> ServerId {
        self.to
    }

    /// Encodes the message. This may take seconds.
    pub fn run(self) -> Encoded {
        Encoded {
            to: self.to,
            bytes: encode(&self.message),
        }
    }
}

/// Encodes a message, or returns `None` if it is too large for the event loop.
pub(crate) fn encode_if_small(message: &PeerMsg) -> postcard::Result<Option<Vec<u8>>> {
    // Check a snapshot's size first. Serialization sorts all children of a znode, possibly a
    // million, before it writes any of them.
    let step = match message {
        PeerMsg::Zab(Message::Sync(zab::SyncStep { step, .. })) => Some(step),
        PeerMsg::Zab(Message::AckEpoch(zab::AckEpoch { newer, .. })) => newer.as_deref(),
        _ => None,
    };
    if let Some(Difference::Snap { snapshot, .. }) = step
        && snapshot.state.approximate_data_size() > MAX_INLINE_BYTES as u64
    {
        return Ok(None);
    }
    let buffer = Bounded(Vec::with_capacity(INITIAL_BUFFER_BYTES));
    match postcard::serialize_with_flavor(message, buffer) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(postcard::Error::SerializeBufferFull) => Ok(None),
        Err(error) => Err(error),
    }
}

/// A postcard output buffer that fails beyond [`MAX_INLINE_BYTES`].
struct Bounded(Vec<u8>);

impl Flavor for Bounded {
    type Output = Vec<u8>;

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        if self.0.len() + bytes.len() > MAX_INLINE_BYTES {
            return Err(postcard::Error::SerializeBufferFull);
        }
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn finalize(self) -> postcard::Result<Vec<u8>> {
        Ok(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use types::{Epoch, Zxid};
    use zab::{Entry, Payload};

    #[test]
    fn cached_encoding_equals_a_fresh_one() {
        let txn = service::ZooKeeper::noop().expect("the service has a no-op");
        let epoch = Epoch(1);
        let propose = |counter| {
            let [after, zxid] = [counter, counter + 1].map(|counter| Zxid::new(epoch, counter));
            let txn = Arc::clone(&txn);
            let entry = Entry { zxid, txn };
            PeerMsg::Zab(Message::Propose(zab::Proposal {
                epoch,
                after,
                entry,
            }))
        };
        let zxid = Zxid::new(epoch, 1);
        let ack = PeerMsg::Zab(Message::Ack(zab::Ack::new(epoch, zxid)));
        let (one, next) = (propose(1), propose(2));
        let mut encoder = Encoder::default();
        for message in [&one, &one, &ack, &ack, &one, &next, &next] {
            let alone = encode(message).expect("the message is serializable");
            assert_eq!(encoder.encode(message), Ok(&*alone));
        }
    }
}
