//! Messages that take long to encode, as one with a snapshot does: another thread does that.
//!
//! Spec: `spec/6-server.md`, "Datagrams". What it must never do: take more than some milliseconds of the event loop's time.

use postcard::ser_flavors::Flavor;
use service::PeerMsg;
use types::ServerId;
use zab::{Difference, Message};

/// What is encoded at once, in bytes. Only what does not fit is left to another thread.
const AT_ONCE: usize = 1 << 20;

/// Room for most messages, in bytes: a buffer that grows from nothing is copied again and again.
const ROOM: usize = 256;

/// Longer messages are few, in bytes.
const LONG: usize = 64 << 10;

/// The bytes of a message.
pub fn encode(message: &PeerMsg) -> postcard::Result<Vec<u8>> {
    postcard::to_extend(message, Vec::with_capacity(ROOM))
}

/// Encodes messages one after the other, and a proposal once for all who follow.
#[derive(Debug, Default)]
pub struct Encoder {
    bytes: Vec<u8>,
    /// The proposal that these are.
    proposal: Option<PeerMsg>,
}

impl Encoder {
    /// The bytes of a message, until the next one.
    pub fn encode(&mut self, message: &PeerMsg) -> postcard::Result<&[u8]> {
        if self.proposal.as_ref() != Some(message) {
            self.proposal = None;
            let mut room = std::mem::take(&mut self.bytes);
            room.clear();
            // What was needed for one long message is not kept.
            room.shrink_to(LONG);
            self.bytes = postcard::to_extend(message, room)?;
            let is_proposal = matches!(message, PeerMsg::Zab(Message::Propose(_)));
            self.proposal = is_proposal.then(|| message.clone());
        }
        Ok(&self.bytes)
    }
}

/// A message to another server, still to be encoded.
pub struct Encoding {
    to: ServerId,
    message: PeerMsg,
}

/// The same message in bytes, unless it cannot be encoded.
pub struct Encoded {
    pub to: ServerId,
    pub bytes: postcard::Result<Vec<u8>>,
}

impl Encoding {
    /// A copy of the message, which shares what it holds with the original.
    pub fn new(to: ServerId, message: &PeerMsg) -> Self {
        Self {
            to,
            message: message.clone(),
        }
    }

    /// For whom it is.
    pub fn to(&self) -> ServerId {
        self.to
    }

    /// Encodes it. That may take seconds.
    pub fn run(self) -> Encoded {
        Encoded {
            to: self.to,
            bytes: encode(&self.message),
        }
    }
}

/// The bytes of a message, or `None` if there are too many.
pub fn at_once(message: &PeerMsg) -> postcard::Result<Option<Vec<u8>>> {
    // Before the first of a million siblings is written, all are sorted.
    let step = match message {
        PeerMsg::Zab(Message::Sync(zab::SyncStep { step, .. })) => Some(step),
        PeerMsg::Zab(Message::AckEpoch(zab::AckEpoch { newer, .. })) => newer.as_deref(),
        _ => None,
    };
    if let Some(Difference::Snap { snapshot, .. }) = step
        && snapshot.state.approximate_data_size() > AT_ONCE as u64
    {
        return Ok(None);
    }
    let room = Bounded(Vec::with_capacity(ROOM));
    match postcard::serialize_with_flavor(message, room) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(postcard::Error::SerializeBufferFull) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Bytes that grow as they come, up to [`AT_ONCE`].
struct Bounded(Vec<u8>);

impl Flavor for Bounded {
    type Output = Vec<u8>;

    fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
        self.try_extend(&[byte])
    }

    fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
        if self.0.len() + bytes.len() > AT_ONCE {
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
    fn what_is_said_to_several_is_what_each_alone_would_get() {
        let txn = service::ZooKeeper::noop().expect("there is one");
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
        let ack = PeerMsg::Zab(Message::Ack(zab::Ack { epoch, zxid }));
        let (one, next) = (propose(1), propose(2));
        let mut encoder = Encoder::default();
        for message in [&one, &one, &ack, &ack, &one, &next, &next] {
            let alone = encode(message).expect("it is short");
            assert_eq!(encoder.encode(message), Ok(&*alone));
        }
    }
}
