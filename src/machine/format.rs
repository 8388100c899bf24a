//! The transactions that Zab replicates for a state machine, and their form in messages and files.
//!
//! Commands and snapshots are bytes here, so Zab, the storage layer and the link layer are compiled
//! once for all state machines.

use bytes::Bytes;
use peer::encoding::Wire;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::io::{self, Read, Write};
use storage::Codec;
use types::{Epoch, ServerId, Zxid};
use zab::{Entry, Payload, Snapshot};

/// The approximate size in bytes of a transaction without its command.
const OVERHEAD_BYTES: usize = 96;
/// The size of the parts in which a snapshot is sent.
const PART_BYTES: usize = 64 << 10;
/// The start of each log record and snapshot file. It identifies the format and its version.
const MAGIC: &[u8] = b"KSM1";

/// The payload of Zab. A transaction is a request, or `None` for a no-op of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Commands;

impl Payload for Commands {
    type Txn = Option<Request>;
    type Snapshot = Bytes;

    fn describe(txn: &Option<Request>) -> String {
        txn.as_ref().map_or("no-op".into(), |it| it.id.to_string())
    }

    fn weight(txn: &Option<Request>) -> usize {
        OVERHEAD_BYTES + txn.as_ref().map_or(0, |it| it.command.len())
    }

    fn snapshot_weight(snapshot: &Bytes) -> usize {
        snapshot.len()
    }

    fn noop() -> Option<Option<Request>> {
        Some(None)
    }
}

/// One submission of a command.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Request {
    /// The identity of the submission.
    pub id: RequestId,
    /// The encoded command.
    pub command: Bytes,
}

/// The identity of a request. No two requests have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The server on which the command was submitted.
    pub origin: ServerId,
    /// The [random id](zab::Storage::incarnation) of that server's process.
    pub incarnation: u64,
    /// The position among the requests of that process, from 1.
    pub number: u64,
}

impl Display for RequestId {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "<request {} of server {}>", self.number, self.origin)
    }
}

/// A message between two servers. The network may lose, duplicate, delay and reorder it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Message {
    /// A message of the replication protocol.
    Zab(zab::Message<Commands>),
    /// Asks the leader to propose a request.
    Forward(Forward),
}

/// A request in flight to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Forward {
    /// The only epoch in which the request may be proposed.
    pub epoch: Epoch,
    /// The number of the sender's request that must be proposed first, or 0 if there is none.
    pub after: u64,
    /// The request.
    pub request: Request,
}

impl Display for Message {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Zab(message) => message.fmt(f),
            Self::Forward(it) => write!(f, "Forward(epoch {}, {})", it.epoch, it.request.id),
        }
    }
}

impl Wire for Message {
    type Payload = Commands;
    type Head = ();
    type Body = Bytes;
    type Builder = Vec<u8>;

    fn zab(&self) -> Option<&zab::Message<Commands>> {
        match self {
            Self::Zab(message) => Some(message),
            Self::Forward(_) => None,
        }
    }

    fn zab_mut(&mut self) -> Option<&mut zab::Message<Commands>> {
        match self {
            Self::Zab(message) => Some(message),
            Self::Forward(_) => None,
        }
    }

    fn is_forward(&self) -> bool {
        matches!(self, Self::Forward(_))
    }

    fn split(
        snapshot: &Bytes,
    ) -> (
        Zxid,
        impl Iterator<Item = ()>,
        impl Iterator<Item = impl Serialize>,
    ) {
        let parts = snapshot.chunks(PART_BYTES).map(|it| snapshot.slice_ref(it));
        (Zxid::ZERO, std::iter::empty(), parts)
    }

    fn begin(_: Zxid) -> Vec<u8> {
        Vec::new()
    }

    fn add_head(_: &mut Vec<u8>, (): ()) {}

    fn add_body(snapshot: &mut Vec<u8>, part: Bytes) -> Option<()> {
        snapshot.extend_from_slice(&part);
        Some(())
    }

    fn finish(snapshot: Vec<u8>) -> Option<Bytes> {
        Some(snapshot.into())
    }
}

/// The format of log records and snapshot files. The storage layer adds the checksum of a record.
#[derive(Clone, Copy)]
pub(crate) struct Files;

impl Codec<Commands> for Files {
    fn encode_entry(&self, entry: &Entry<Option<Request>>, bytes: &mut Vec<u8>) {
        bytes.extend(MAGIC);
        postcard::to_io(entry, bytes).expect("numbers and bytes can be written to memory");
    }

    fn decode_entry(&self, bytes: &[u8]) -> io::Result<Entry<Option<Request>>> {
        postcard::from_bytes(without_magic(bytes)?).map_err(io::Error::other)
    }

    fn write_snapshot(&self, snapshot: &Snapshot<Bytes>, writer: &mut dyn Write) -> io::Result<()> {
        let checksum = checksum(snapshot.zxid, &snapshot.state);
        let parts = [MAGIC, &snapshot.state, &checksum];
        parts.iter().try_for_each(|part| writer.write_all(part))
    }

    fn read_snapshot(&self, zxid: Zxid, reader: &mut dyn Read) -> io::Result<Bytes> {
        let mut file = Vec::new();
        reader.read_to_end(&mut file)?;
        let file = Bytes::from(file);
        match without_magic(&file)?.split_last_chunk() {
            Some((state, sum)) if *sum == checksum(zxid, state) => Ok(file.slice_ref(state)),
            _ => Err(io::Error::other("the checksum does not match")),
        }
    }
}

fn without_magic(bytes: &[u8]) -> io::Result<&[u8]> {
    let foreign = || io::Error::other("the data was not written by a replicated state machine");
    bytes.strip_prefix(MAGIC).ok_or_else(foreign)
}

/// Returns the checksum of a snapshot. It covers the zxid, so that a renamed file is rejected.
fn checksum(zxid: Zxid, state: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&zxid.0.to_be_bytes());
    hasher.update(state);
    hasher.finalize().to_be_bytes()
}
