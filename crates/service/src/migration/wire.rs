//! The bytes on ZooKeeper's election port and quorum port.
//!
//! All integers are big-endian. The decoders accept any input: they return an error or wait for
//! more bytes, and never allocate more than they have received.
//!
//! Spec: `spec/server/migration.md`.

use crate::ZooKeeper;
use crate::migration::{Notification, Packet, PeerState, Replay, start_of};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::jute;
use keepright_wire::jute::codec::{Reader, Writer};
use keepright_wire::jute::{DecodeError, SnapshotError};
use keepright_wire::members::{Endpoint, MembersError, VersionedList};
use keepright_wire::znode::{CONFIG, Identities, SessionId, Tree, Txn, TxnBody};
use keepright_zab::{Entry, Snapshot, StateSummary};
use simd_adler32::Adler32;
use std::io::Read;
use std::sync::Arc;

/// The first number of a greeting. ZooKeeper uses the next one for servers with several addresses.
const GREETING_VERSION: i64 = -65536;
/// The version of the quorum protocol since ZooKeeper 3.4.
const QUORUM_VERSION: i32 = 0x10000;
/// The version of a notification without a member list. Only keepright still sends it.
const SHORT_NOTIFICATION: i32 = 1;
/// The version of keepright's notification with a member list. ZooKeeper treats it like its own.
const KEEPRIGHT_NOTIFICATION: i32 = 0x6b72;
/// The limit on a greeting or a notification.
const MAX_ELECTION_BYTES: usize = 512 << 10;
/// The limit on a packet, and on one record of a snapshot.
const MAX_PACKET_BYTES: usize = 256 << 20;
/// The text that follows a snapshot.
const SIGNATURE: &str = "BenWasHere";
/// The sizes of the header and the trailer that only a snapshot file has.
const FILE_HEADER_BYTES: usize = 16;
const FILE_TRAILER_BYTES: usize = 13;
/// The size of a znode's ACL number and stat in a snapshot.
const STAT_BYTES: usize = 68;

/// The types of packets on the quorum port.
mod kind {
    pub const REQUEST: i32 = 1;
    pub const PROPOSAL: i32 = 2;
    pub const ACK: i32 = 3;
    pub const COMMIT: i32 = 4;
    pub const PING: i32 = 5;
    pub const REVALIDATE: i32 = 6;
    pub const SYNC: i32 = 7;
    pub const INFORM: i32 = 8;
    pub const COMMIT_AND_ACTIVATE: i32 = 9;
    pub const NEW_LEADER: i32 = 10;
    pub const FOLLOWER_INFO: i32 = 11;
    pub const UP_TO_DATE: i32 = 12;
    pub const DIFF: i32 = 13;
    pub const TRUNC: i32 = 14;
    pub const SNAP: i32 = 15;
    pub const OBSERVER_INFO: i32 = 16;
    pub const LEADER_INFO: i32 = 17;
    pub const ACK_EPOCH: i32 = 18;
    pub const INFORM_AND_ACTIVATE: i32 = 19;
}

/// The zxid of a packet that concerns no transaction.
const NO_ZXID: Zxid = Zxid(u64::MAX);

/// The reason why a connection's bytes are unusable.
#[derive(Debug, thiserror::Error)]
pub enum WireError {
    /// A record is malformed.
    #[error("malformed record: {0}")]
    Record(#[from] DecodeError),
    /// A snapshot is malformed.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The member list of a notification is malformed.
    #[error("malformed member list: {0}")]
    Members(#[from] MembersError),
    /// A record is longer than this number of bytes.
    #[error("a record is longer than {0} bytes")]
    TooLong(usize),
    /// The peer uses another version of the protocol.
    #[error(
        "unsupported protocol version {0}; use ZooKeeper 3.5 to 3.9 with multiAddress.enabled=false \
         and the same value of sslQuorum"
    )]
    Version(i64),
    /// The peer has started its greeting with its id.
    #[error(
        "server {0} runs ZooKeeper 3.4 or older, but a live migration needs 3.5 to 3.9; upgrade \
         ZooKeeper first, or use the offline import: stop all servers, and start keepright on \
         their data directories without zookeeperPeers"
    )]
    OldRelease(i64),
}

/// Parses the content of `/zookeeper/config`. Zab itself follows the lists that keepright proposes.
fn zookeeper_list(data: &[u8]) -> Option<VersionedList> {
    let list = VersionedList::parse(std::str::from_utf8(data).ok()?).ok()?;
    list.members.version().is_none().then_some(list)
}

impl Replay for ZooKeeper {
    fn list_of(txn: &Arc<Txn>) -> Option<VersionedList> {
        match &txn.body {
            TxnBody::Reconfigure { data } => zookeeper_list(data),
            TxnBody::SetData { path, data, .. }
                if path == CONFIG && txn.session == SessionId::default() =>
            {
                zookeeper_list(data)
            }
            _ => None,
        }
    }

    fn list_in(tree: &Tree) -> Option<VersionedList> {
        zookeeper_list(&tree.node(CONFIG)?.data)
    }

    fn replay(tree: &mut Tree, entry: &Entry<Arc<Txn>>) {
        // A transaction that the snapshot already includes may fail, and then changes nothing.
        let _ = tree.apply_unwatched(entry.zxid, &entry.txn);
    }
}

/// The received bytes of one connection that are not yet decoded.
#[derive(Debug, Default)]
pub struct Decoder {
    bytes: Vec<u8>,
    /// The number of bytes that are consumed.
    start: usize,
    /// The snapshot that is arriving.
    snapshot: Option<Scan>,
}

/// The progress through a snapshot, which has no length. Its bytes stay in the decoder.
#[derive(Clone, Copy, Debug)]
struct Scan {
    zxid: Zxid,
    /// The offset of the snapshot's first byte.
    begin: usize,
    part: Part,
}

#[derive(Clone, Copy, Debug)]
enum Part {
    Sessions,
    AclCount,
    /// This many ACLs remain.
    Acls(usize),
    Znodes,
    Signature,
}

/// A unit of the election port: the notification, unless the sender is a keepright server, and the
/// sender's active member list.
pub type ElectionFrame = (Option<Notification>, Option<VersionedList>);

/// A unit of the quorum port.
#[derive(Debug)]
pub enum Frame {
    /// A packet of the replication protocol.
    Packet(Packet<ZooKeeper>),
    /// A SNAP packet. Decoding it can take seconds.
    Snapshot(EncodedSnapshot),
    /// A packet about a client's request or session, which needs no response.
    Ignored,
}

/// The content of a SNAP packet.
#[derive(Debug)]
pub struct EncodedSnapshot(Zxid, Vec<u8>);

impl EncodedSnapshot {
    /// Builds the tree.
    ///
    /// # Errors
    /// Fails if the znodes do not form a tree.
    pub fn decode(self) -> Result<Packet<ZooKeeper>, WireError> {
        let Self(zxid, body) = self;
        let mut header = Writer::new();
        let mut trailer = Writer::new();
        header.i32(i32::from_be_bytes(*b"ZKSN")).i32(2).i64(-1);
        let mut checksum = Adler32::new();
        checksum.write(header.as_bytes());
        checksum.write(&body);
        trailer.i64(checksum.finish().into()).string("/");
        let file = (header.as_bytes().chain(&body[..])).chain(trailer.as_bytes());
        let state = jute::read_snapshot(file, zxid)?;
        Ok(Packet::Snap(Arc::new(Snapshot { zxid, state })))
    }
}

impl Decoder {
    /// Appends received bytes.
    pub fn extend(&mut self, bytes: &[u8]) {
        if self.snapshot.is_none() {
            self.bytes.drain(..std::mem::take(&mut self.start));
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Decodes the greeting that starts a connection to the election port, and returns the caller's
    /// id and address. Like the other methods, it returns `None` if it needs more bytes.
    ///
    /// # Errors
    /// Fails if the greeting is malformed or has another version.
    pub fn greeting(&mut self) -> Result<Option<(ServerId, Option<Endpoint>)>, WireError> {
        self.next(MAX_ELECTION_BYTES, |reader| match reader.i64()? {
            GREETING_VERSION => {
                let id = server_id(reader)?;
                let address = reader.string()?;
                let address = address.rsplit_once(':').and_then(|(host, port)| {
                    Some(Endpoint {
                        host: host.trim_matches(['[', ']']).to_owned(),
                        port: port.parse().ok()?,
                    })
                });
                Ok((id, address))
            }
            id @ 0..=255 => Err(WireError::OldRelease(id)),
            other => Err(WireError::Version(other)),
        })
    }

    /// Decodes a notification.
    ///
    /// # Errors
    /// Fails if the notification is malformed.
    pub fn notification(&mut self) -> Result<Option<ElectionFrame>, WireError> {
        let Some(bytes) = self.next(MAX_ELECTION_BYTES, |reader| Ok(reader.buffer()?))? else {
            return Ok(None);
        };
        let reader = &mut Reader::new(&bytes);
        let state = match reader.i32()? {
            0 => PeerState::Looking,
            1 => PeerState::Following,
            2 => PeerState::Leading,
            3 => PeerState::Observing,
            other => return Err(reader.unknown(other, "the state of a server").into()),
        };
        // A server that may not be elected sends the lowest number in place of its own values.
        let leader = ServerId(u64::try_from(reader.i64()?).unwrap_or(ServerId::MAX.0));
        let [zxid, round, epoch] =
            [reader.i64()?, reader.i64()?, reader.i64()?].map(|it| it.max(0));
        let summary = StateSummary {
            current_epoch: Epoch(u32::try_from(epoch).unwrap_or(u32::MAX)),
            last_zxid: Zxid(zxid.unsigned_abs()),
        };
        let version = reader.i32()?;
        let list = match version {
            SHORT_NOTIFICATION => None,
            _ => Some(VersionedList::parse(&reader.string()?)?),
        };
        let notification = Notification {
            state,
            leader,
            summary,
            round: round.unsigned_abs(),
        };
        let is_zookeeper = ![SHORT_NOTIFICATION, KEEPRIGHT_NOTIFICATION].contains(&version);
        Ok(Some((is_zookeeper.then_some(notification), list)))
    }

    /// Decodes the next unit of the quorum port. Only a leader may send a snapshot.
    ///
    /// # Errors
    /// Fails if a packet is malformed, unknown or too long.
    pub fn frame(&mut self, is_from_leader: bool) -> Result<Option<Frame>, WireError> {
        if let Some(scan) = self.snapshot {
            return self.scan(scan);
        }
        let header = |reader: &mut Reader<'_>| {
            let packet = (reader.i32()?, reader.zxid()?, reader.buffer()?);
            for _ in 0..reader.i32()?.max(0) {
                skip_buffer(reader).and_then(|_| skip_buffer(reader))?;
            }
            Ok(packet)
        };
        let Some((kind, zxid, data)) = self.next(MAX_PACKET_BYTES, header)? else {
            return Ok(None);
        };
        if kind == kind::SNAP && is_from_leader {
            let begin = self.start;
            let part = Part::Sessions;
            return self.scan(Scan { zxid, begin, part });
        }
        let packet = decode_packet(kind, zxid, &data, is_from_leader)?;
        Ok(Some(packet.map_or(Frame::Ignored, Frame::Packet)))
    }

    /// Skips the records of a snapshot that have arrived, and returns it if it is complete.
    fn scan(&mut self, mut scan: Scan) -> Result<Option<Frame>, WireError> {
        loop {
            self.snapshot = Some(scan);
            let end = self.start;
            match self.next(MAX_PACKET_BYTES, |reader| Ok(skip(scan.part, reader)?))? {
                None => return Ok(None),
                Some(Some(part)) => scan.part = part,
                Some(None) => {
                    let rest = self.bytes.split_off(self.start);
                    let mut body = std::mem::replace(&mut self.bytes, rest);
                    body.truncate(end);
                    body.drain(..scan.begin);
                    (self.start, self.snapshot) = (0, None);
                    return Ok(Some(Frame::Snapshot(EncodedSnapshot(scan.zxid, body))));
                }
            }
        }
    }

    /// Consumes one record of at most `limit` bytes, if all of it has arrived.
    fn next<T>(
        &mut self,
        limit: usize,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, WireError>,
    ) -> Result<Option<T>, WireError> {
        let mut reader = Reader::new(&self.bytes[self.start..]);
        match decode(&mut reader) {
            Ok(record) => {
                self.start += reader.position();
                Ok(Some(record))
            }
            Err(WireError::Record(DecodeError::Truncated { at, missing })) => {
                if at.saturating_add(missing) > limit {
                    return Err(WireError::TooLong(limit));
                }
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}

/// Skips one record of a snapshot, and returns the part that follows it.
fn skip(part: Part, reader: &mut Reader<'_>) -> Result<Option<Part>, DecodeError> {
    Ok(Some(match part {
        Part::Sessions => {
            let count = reader.length()?;
            reader.take(count.saturating_mul(12))?;
            Part::AclCount
        }
        Part::AclCount => Part::Acls(reader.length()?),
        Part::Acls(0) => Part::Znodes,
        Part::Acls(count) => {
            reader.i64()?;
            for _ in 0..reader.i32()?.max(0) {
                reader.i32()?;
                skip_buffer(reader).and_then(|_| skip_buffer(reader))?;
            }
            Part::Acls(count - 1)
        }
        Part::Znodes if skip_buffer(reader)? == b"/" => Part::Signature,
        Part::Znodes => {
            skip_buffer(reader).and_then(|_| reader.take(STAT_BYTES))?;
            Part::Znodes
        }
        Part::Signature if skip_buffer(reader)? == SIGNATURE.as_bytes() => return Ok(None),
        Part::Signature => return Err(reader.unknown(0, "the signature of a snapshot")),
    }))
}

/// Consumes a buffer or a string, which may be null, without copying it.
fn skip_buffer<'a>(reader: &mut Reader<'a>) -> Result<&'a [u8], DecodeError> {
    let length = reader.i32()?;
    reader.take(usize::try_from(length).unwrap_or(0))
}

fn server_id(reader: &mut Reader<'_>) -> Result<ServerId, DecodeError> {
    let id = reader.i64()?;
    (u64::try_from(id).map(ServerId)).map_err(|_| reader.unknown(id, "a server id"))
}

/// Decodes the data of a packet. Returns `None` for a packet that needs no response.
fn decode_packet(
    kind: i32,
    zxid: Zxid,
    data: &[u8],
    is_from_leader: bool,
) -> Result<Option<Packet<ZooKeeper>>, WireError> {
    let reader = &mut Reader::new(data);
    let entry = |data| {
        let (zxid, txn) = jute::decode_txn(data)?;
        let txn = Arc::new(txn);
        Ok::<_, DecodeError>(Entry { zxid, txn })
    };
    Ok(Some(match kind {
        kind::FOLLOWER_INFO | kind::OBSERVER_INFO => Packet::Info {
            id: server_id(reader)?,
            accepted_epoch: zxid.epoch(),
            is_observer: kind == kind::OBSERVER_INFO,
        },
        kind::LEADER_INFO => match reader.i32()? {
            QUORUM_VERSION => Packet::LeaderInfo(zxid.epoch()),
            other => return Err(WireError::Version(other.into())),
        },
        kind::ACK_EPOCH => Packet::AckEpoch {
            current_epoch: u32::try_from(reader.i32()?).ok().map(Epoch),
            last_zxid: zxid,
        },
        kind::DIFF => Packet::Diff,
        kind::TRUNC => Packet::Trunc(zxid),
        kind::NEW_LEADER => Packet::NewLeader(zxid.epoch(), zookeeper_list(data)),
        kind::UP_TO_DATE => Packet::UpToDate,
        kind::ACK => Packet::Ack(zxid),
        kind::PROPOSAL => Packet::Proposal(entry(data)?),
        kind::INFORM => Packet::Inform(entry(data)?),
        // Both packets that activate a list start with a suggested leader. The gateway holds an
        // election instead.
        kind::INFORM_AND_ACTIVATE => {
            reader.i64()?;
            Packet::Inform(entry(&data[reader.position()..])?)
        }
        kind::COMMIT | kind::COMMIT_AND_ACTIVATE => Packet::Commit(zxid),
        kind::PING if is_from_leader => Packet::Ping(zxid),
        kind::SYNC => Packet::Sync,
        kind::PING | kind::REQUEST | kind::REVALIDATE => return Ok(None),
        other => return Err(reader.unknown(other, "the type of a packet").into()),
    }))
}

/// Encodes the greeting of the server `id`, whose election port is at `address`.
pub fn greeting(id: ServerId, address: &str) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i64(GREETING_VERSION).i64(id.0 as i64);
    writer.string(address);
    writer.into_bytes()
}

/// Encodes a notification. A LOOKING ZooKeeper server adopts the list `active` if its own is older.
pub fn notification(notification: Notification, active: Option<&VersionedList>) -> Vec<u8> {
    let mut writer = Writer::message();
    writer
        .i32(notification.state as i32)
        .i64(notification.leader.0 as i64)
        .zxid(notification.summary.last_zxid)
        .i64(notification.round.cast_signed())
        .i64(notification.summary.current_epoch.0.into());
    match active {
        Some(list) => writer.i32(KEEPRIGHT_NOTIFICATION).string(&list.to_string()),
        None => writer.i32(SHORT_NOTIFICATION),
    };
    writer.into_message()
}

/// Encodes a packet. A SNAP can take seconds.
pub fn packet(packet: &Packet<ZooKeeper>) -> Vec<u8> {
    let plain = |kind, zxid| frame(kind, zxid, None, None);
    let with = |kind, zxid, data: &[u8]| frame(kind, zxid, Some(data), None);
    let txn = |kind, it: &Entry<Arc<Txn>>| with(kind, it.zxid, &jute::encode_txn(it.zxid, &it.txn));
    match packet {
        &Packet::Info {
            id,
            accepted_epoch,
            is_observer,
        } => {
            let kind = if is_observer {
                kind::OBSERVER_INFO
            } else {
                kind::FOLLOWER_INFO
            };
            // The last number is the version of the member list. No leader's is lower.
            let mut data = Writer::new();
            data.i64(id.0 as i64).i32(QUORUM_VERSION).i64(0);
            with(kind, start_of(accepted_epoch), data.as_bytes())
        }
        Packet::LeaderInfo(epoch) => {
            let version = QUORUM_VERSION.to_be_bytes();
            with(kind::LEADER_INFO, start_of(*epoch), &version)
        }
        Packet::AckEpoch {
            current_epoch,
            last_zxid,
        } => {
            let epoch = current_epoch.map_or(u32::MAX, |epoch| epoch.0);
            with(kind::ACK_EPOCH, *last_zxid, &epoch.to_be_bytes())
        }
        Packet::Diff => plain(kind::DIFF, Zxid::ZERO),
        Packet::Trunc(zxid) => plain(kind::TRUNC, *zxid),
        Packet::Snap(snapshot) => {
            let mut bytes = Vec::new();
            // ZooKeeper does not verify a snapshot, so a corrupt one must never be sent.
            jute::write_snapshot(&snapshot.state, false, &mut bytes)
                .expect("the memory of this process is intact");
            bytes.truncate(bytes.len() - FILE_TRAILER_BYTES);
            bytes.splice(..FILE_HEADER_BYTES, plain(kind::SNAP, snapshot.zxid));
            let mut writer = Writer::after(bytes);
            writer.string(SIGNATURE);
            writer.into_bytes()
        }
        Packet::NewLeader(epoch, Some(list)) => with(
            kind::NEW_LEADER,
            start_of(*epoch),
            list.to_string().as_bytes(),
        ),
        Packet::NewLeader(epoch, None) => plain(kind::NEW_LEADER, start_of(*epoch)),
        Packet::UpToDate => plain(kind::UP_TO_DATE, NO_ZXID),
        Packet::Ack(zxid) => plain(kind::ACK, *zxid),
        Packet::Proposal(entry) => txn(kind::PROPOSAL, entry),
        Packet::Inform(entry) => txn(kind::INFORM, entry),
        Packet::Commit(zxid) => plain(kind::COMMIT, *zxid),
        Packet::Ping(zxid) => with(kind::PING, *zxid, &[]),
        Packet::Sync => plain(kind::SYNC, Zxid::ZERO),
    }
}

/// Encodes a forwarded request. `request` starts with its xid and its opcode.
pub(crate) fn request(session: SessionId, request: &[u8], auth: Option<&Identities>) -> Vec<u8> {
    let data = [&session.0.to_be_bytes(), request].concat();
    frame(kind::REQUEST, NO_ZXID, Some(&data), auth)
}

/// Encodes the packet with which a learner becomes the owner of a session.
pub(crate) fn revalidate(session: SessionId, timeout_ms: i32) -> Vec<u8> {
    let mut data = Writer::new();
    data.session(session).i32(timeout_ms);
    frame(kind::REVALIDATE, NO_ZXID, Some(data.as_bytes()), None)
}

/// Encodes a heartbeat that restarts the timeouts of these sessions.
pub(crate) fn touch(sessions: impl Iterator<Item = (SessionId, i32)>) -> Vec<u8> {
    let mut data = Writer::new();
    for (session, timeout_ms) in sessions {
        data.session(session).i32(timeout_ms);
    }
    frame(kind::PING, Zxid::ZERO, Some(data.as_bytes()), None)
}

fn frame(kind: i32, zxid: Zxid, data: Option<&[u8]>, auth: Option<&Identities>) -> Vec<u8> {
    let mut writer = Writer::new();
    writer.i32(kind).zxid(zxid);
    match data {
        Some(data) => writer.buffer(data),
        None => writer.null(),
    };
    match auth {
        Some(auth) => writer.vector(&Vec::from_iter(auth.iter()), |writer, it| {
            writer.string(&it.scheme).string(&it.id)
        }),
        None => writer.null(),
    };
    writer.into_bytes()
}

#[cfg(test)]
mod tests;
