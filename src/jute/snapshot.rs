//! Reads and writes ZooKeeper's snapshot files (`snapshot.<zxid>`).
//!
//! A snapshot contains, in order:
//!
//! 1. A header: `ZKSN`, the format version and the database id.
//! 2. The sessions.
//! 3. The ACLs, each with a number.
//! 4. The znodes with their paths, parents first. The root's path is empty, and the path `/` ends
//!    the list.
//! 5. A trailer: the Adler-32 checksum of all previous bytes, followed by the string `/`.
//! 6. The *appendix*, since ZooKeeper 3.6: a zxid, the digest version and the tree's digest at that
//!    zxid, with another trailer. ZooKeeper 3.9 then appends the zxid again.
//!
//! The reader never returns a tree whose checksum does not match, and it holds only a few chunks of
//! the file in memory. It verifies the digest if the digest's zxid is the one in the file name. A
//! fuzzy snapshot has the digest of a later zxid, which cannot be verified here.
//!
//! ZooKeeper writes the ACLs before the znodes while it keeps applying transactions, so a znode may
//! refer to an ACL that is not in the list. Such a znode gets [`acl::deny_all`] until recovery
//! replays the transaction that set its ACL.
//!
//! Spec: `spec/6-server.md`.

use super::codec::{DecodeError, Reader, Writer, text};
use simd_adler32::Adler32;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::ops::Range;
use thiserror::Error;
use types::Zxid;
use znode::{
    AclList, BuildError, DataRef, Metadata, Node, SessionId, Tree, TreeBuilder, acl, digest,
};

const MAGIC: i32 = i32::from_be_bytes(*b"ZKSN");
const VERSION: i32 = 2;
/// The database id that ZooKeeper writes.
const DATABASE: i64 = -1;
/// The database id in a keepright snapshot that has a digest. ZooKeeper ignores this field.
const OWN_DATABASE: i64 = 0;
/// The ACL number of `OPEN_ACL_UNSAFE`, which does not appear in the list of ACLs.
const OPEN_ACL: i64 = -1;

/// The size of a trailer: a checksum and the end marker.
const END_BYTES: usize = 13;
/// The maximum size of the appendix: a zxid, version and digest with a trailer (3.8), and a zxid
/// with a trailer (3.9).
const MAX_APPENDIX_BYTES: u64 = 33 + 21;
/// The number of bytes that are read, written and checksummed at a time.
const BUFFER_BYTES: usize = 64 << 10;
/// The approximate size of a chunk of znodes that one thread decodes.
const CHUNK_BYTES: usize = 512 << 10;

/// The reason why a snapshot could not be read.
#[derive(Debug, Error)]
pub enum SnapshotError {
    /// Reading the file failed, or the file is truncated.
    #[error("the snapshot cannot be read at byte {at}: {source}")]
    Io {
        /// The byte offset of the field that was being read.
        at: u64,
        /// The I/O error.
        #[source]
        source: io::Error,
    },
    /// The file does not start with a snapshot header.
    #[error("not a snapshot: it starts with {magic:#010x} and version {version}, not ZKSN and 2")]
    Header {
        /// The first four bytes of the file.
        magic: i32,
        /// The format version in the file.
        version: i32,
    },
    /// A length or a count is less than -1.
    #[error("the length {length} before byte {at} of the snapshot is negative")]
    NegativeLength {
        /// The byte offset after the length.
        at: u64,
        /// The invalid length.
        length: i32,
    },
    /// A record is malformed.
    #[error("the record before byte {at} of the snapshot is malformed: {source}")]
    Record {
        /// The byte offset at which decoding stopped.
        at: u64,
        /// The decoding error.
        #[source]
        source: DecodeError,
    },
    /// The znodes do not form a tree.
    #[error("the snapshot is not a tree: {0}")]
    Tree(#[from] BuildError),
    /// The checksum does not match, so the file has changed since it was written.
    #[error(
        "the snapshot is corrupt: its checksum is {found:#010x}, but the stored checksum is {expected:#010x}"
    )]
    Checksum {
        /// The checksum that is stored in the file.
        expected: i64,
        /// The checksum of the file's content.
        found: u32,
    },
    /// The end marker after the checksum is missing.
    #[error("the snapshot has no end marker after the checksum at byte {at}")]
    NoEnd {
        /// The byte offset at which the marker should start.
        at: u64,
    },
    /// The znodes differ from the tree of the server that wrote the snapshot.
    #[error(
        "the znodes of the snapshot have the digest {found:#x}, but the stored digest is {expected:#x}"
    )]
    Digest {
        /// The digest that is stored in the file.
        expected: u64,
        /// The digest of the znodes in the file.
        found: u64,
    },
    /// The snapshot is older than its file name claims.
    #[error("the snapshot ends at zxid 0x{:x}, but its file name has zxid 0x{:x}", last.0, name.0)]
    Older {
        /// The zxid in the file name.
        name: Zxid,
        /// The zxid that is stored in the file.
        last: Zxid,
    },
    /// The bytes after the first trailer are not a digest or zxid with a valid checksum.
    #[error("the snapshot has unexpected data after its end at byte {at}")]
    Appendix {
        /// The byte offset of the unexpected data.
        at: u64,
    },
}

/// Writes a tree as a snapshot, optionally with its digest. The file name must contain
/// [`Tree::last_zxid`]. The function writes about 64 KiB at a time, so `out` needs no buffer.
///
/// # Errors
/// Returns any error from writing to or flushing `out`.
pub fn write_snapshot(tree: &Tree, with_digest: bool, out: impl Write) -> io::Result<()> {
    let mut stream = Output::new(out);
    let writer = &mut stream.writer;
    let database = if with_digest { OWN_DATABASE } else { DATABASE };
    writer.i32(MAGIC).i32(VERSION).i64(database);

    writer.length(tree.sessions().len());
    for (session, timeout_ms) in tree.sessions() {
        stream.writer.session(*session).i32(*timeout_ms);
        stream.flush_if_full()?;
    }

    let numbers: BTreeMap<&AclList, i64> = tree.acls().zip(1..).collect();
    stream.writer.length(numbers.len());
    for (acl, number) in &numbers {
        stream.writer.i64(*number).acl(acl);
        stream.flush_if_full()?;
    }

    for (path, node) in tree.walk() {
        stream.writer.string(if path == "/" { "" } else { &path });
        let number = numbers.get(node.acl).copied().unwrap_or(OPEN_ACL);
        write_node(&node, number, &mut stream.writer);
        stream.flush_if_full()?;
    }
    stream.writer.string("/");
    stream.end()?;
    if with_digest {
        let writer = stream.writer.zxid(tree.last_zxid());
        writer.i32(digest::VERSION).i64(tree.digest() as i64);
        stream.end()?;
    }
    stream.out.flush()
}

fn write_node(node: &Node<'_>, acl: i64, writer: &mut Writer) {
    writer
        .data(node.data)
        .i64(acl)
        .zxid(node.czxid)
        .zxid(node.mzxid)
        .i64(node.ctime)
        .i64(node.mtime)
        .i32(node.version)
        .i32(node.cversion)
        .i32(node.aversion)
        .session(node.ephemeral_owner)
        .zxid(node.pzxid);
}

/// Reads a snapshot. `zxid` is the number in its file name. The function reads about 64 KiB at a
/// time, so `input` needs no buffer.
///
/// # Errors
/// Fails if the file cannot be read, is corrupt, or does not describe a valid tree.
pub fn read_snapshot(input: impl Read, zxid: Zxid) -> Result<Tree, SnapshotError> {
    read_snapshot_by(input, zxid, |parts, read| parts.map(read).collect())
}

/// Like [`read_snapshot`], but lets the caller decode in parallel.
///
/// `distribute` receives the chunks of the snapshot and the function that decodes one chunk. It
/// returns the results in any order. Finding the chunk boundaries is sequential but fast.
///
/// # Errors
/// Fails in the same cases as [`read_snapshot`].
pub fn read_snapshot_by(
    input: impl Read,
    zxid: Zxid,
    distribute: impl FnOnce(
        &mut dyn Iterator<Item = SnapshotChunk>,
        &(dyn Fn(SnapshotChunk) -> ChunkResult + Sync),
    ) -> Vec<ChunkResult>,
) -> Result<Tree, SnapshotError> {
    let mut input = Input::new(input);
    let (magic, version) = (input.i32()?, input.i32()?);
    if (magic, version) != (MAGIC, VERSION) {
        return Err(SnapshotError::Header { magic, version });
    }
    let is_own = input.i64()? == OWN_DATABASE;

    let mut tree = TreeBuilder::new(zxid);
    for _ in 0..input.length()? {
        let session = SessionId(input.i64()?);
        tree.session(session, input.i32()?);
    }

    let mut acls = BTreeMap::from([(OPEN_ACL, acl::open_unsafe())]);
    for _ in 0..input.length()? {
        let number = input.i64()?;
        acls.insert(number, input.acl()?);
    }

    let mut failure = None;
    let mut parts = std::iter::from_fn(|| {
        let part = input.part().transpose()?;
        part.map_err(|error| failure = Some(error)).ok()
    });
    let read = distribute(&mut parts, &|part| part.read(&acls));
    if let Some(error) = failure {
        return Err(error);
    }
    let appendix = input.finish()?;
    if let Some(last) = last_in(&appendix, is_own)
        && last < zxid
    {
        return Err(SnapshotError::Older { name: zxid, last });
    }
    tree.add(read.into_iter().collect::<Result<_, _>>()?);
    let mut tree = tree.finish()?;
    if let Some((at, expected)) = digest_in(&appendix)
        && at == zxid
        && expected != tree.digest()
    {
        let found = tree.digest();
        return Err(SnapshotError::Digest { expected, found });
    }
    tree.add_config();
    // Each ZooKeeper server counts quota usage on its own, so the stored usage may be wrong.
    if !appendix.is_empty() && !is_own {
        tree.recount_quotas();
    }
    Ok(tree)
}

/// Writes records and computes their checksum.
struct Output<W> {
    out: W,
    writer: Writer,
    checksum: Adler32,
}

impl<W: Write> Output<W> {
    fn new(out: W) -> Self {
        Self {
            out,
            writer: Writer::new(),
            checksum: Adler32::new(),
        }
    }

    fn flush_if_full(&mut self) -> io::Result<()> {
        match self.writer.as_bytes().len() {
            0..BUFFER_BYTES => Ok(()),
            _ => self.flush(),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.checksum.write(self.writer.as_bytes());
        self.out.write_all(self.writer.as_bytes())?;
        self.writer.clear();
        Ok(())
    }

    /// Writes a trailer: the checksum of all previous bytes and the end marker.
    fn end(&mut self) -> io::Result<()> {
        self.flush()?;
        let checksum = i64::from(self.checksum.finish());
        self.writer.i64(checksum).string("/");
        self.flush()
    }
}

/// Reads records and computes their checksum.
struct Input<R> {
    input: R,
    /// The file offset of the next byte.
    at: u64,
    checksum: Adler32,
    /// The read buffer. The first `taken` bytes are consumed but not yet checksummed.
    bytes: Vec<u8>,
    taken: usize,
    /// Whether the end of the znodes has been reached.
    at_end: bool,
}

impl<R: Read> Input<R> {
    fn new(input: R) -> Self {
        Self {
            input,
            at: 0,
            checksum: Adler32::new(),
            bytes: Vec::new(),
            taken: 0,
            at_end: false,
        }
    }

    /// Consumes the next `len` bytes.
    fn take(&mut self, len: usize) -> Result<&[u8], SnapshotError> {
        self.sum_if_full();
        let bytes = self.find(len)?;
        Ok(&self.bytes[bytes])
    }

    /// Consumes the next `len` bytes and returns their range, which is valid until [`Self::sum`].
    fn find(&mut self, len: usize) -> Result<Range<usize>, SnapshotError> {
        let (start, end) = (self.taken, self.taken.saturating_add(len));
        if end > self.bytes.len() {
            self.read((end - self.bytes.len()).max(BUFFER_BYTES))?;
        }
        if end > self.bytes.len() {
            return Err(SnapshotError::Io {
                at: self.at,
                source: io::ErrorKind::UnexpectedEof.into(),
            });
        }
        self.taken = end;
        self.at += len as u64;
        Ok(start..end)
    }

    /// Reads up to `len` more bytes. A corrupt length cannot allocate more than the file contains.
    fn read(&mut self, len: usize) -> Result<(), SnapshotError> {
        let read = (&mut self.input)
            .take(len as u64)
            .read_to_end(&mut self.bytes);
        let at = self.at;
        read.map(drop)
            .map_err(|source| SnapshotError::Io { at, source })
    }

    /// Updates the checksum in chunks, because updating it for each field would dominate the time.
    fn sum_if_full(&mut self) {
        if self.taken >= BUFFER_BYTES {
            self.sum();
        }
    }

    fn sum(&mut self) {
        self.checksum.write(&self.bytes[..self.taken]);
        self.bytes.drain(..self.taken);
        self.taken = 0;
    }

    fn malformed(&self, source: DecodeError) -> SnapshotError {
        SnapshotError::Record {
            at: self.at,
            source,
        }
    }

    fn i32(&mut self) -> Result<i32, SnapshotError> {
        let mut array = [0; 4];
        array.copy_from_slice(self.take(4)?);
        Ok(i32::from_be_bytes(array))
    }

    fn i64(&mut self) -> Result<i64, SnapshotError> {
        let mut array = [0; 8];
        array.copy_from_slice(self.take(8)?);
        Ok(i64::from_be_bytes(array))
    }

    fn length(&mut self) -> Result<usize, SnapshotError> {
        let length = self.i32()?;
        Ok(self.length_or_null(length)?.unwrap_or(0))
    }

    /// Validates a length. Null (-1) is returned as `None`.
    fn length_or_null(&self, length: i32) -> Result<Option<usize>, SnapshotError> {
        match length {
            -1 => Ok(None),
            length => match usize::try_from(length) {
                Ok(length) => Ok(Some(length)),
                Err(_) => Err(SnapshotError::NegativeLength {
                    at: self.at,
                    length,
                }),
            },
        }
    }

    /// Consumes a length-prefixed field. Returns its range, or `None` if it is null.
    fn field(&mut self) -> Result<Option<Range<usize>>, SnapshotError> {
        let length = self.find(size_of::<i32>())?;
        let length = Reader::new(&self.bytes[length]).i32();
        let length = length.map_err(|source| self.malformed(source))?;
        let length = self.length_or_null(length)?;
        length.map(|length| self.find(length)).transpose()
    }

    fn string(&mut self) -> Result<String, SnapshotError> {
        let len = self.length()?;
        Ok(String::from_utf8_lossy(self.take(len)?).into_owned())
    }

    fn acl(&mut self) -> Result<AclList, SnapshotError> {
        let mut acl = Vec::new();
        for _ in 0..self.length()? {
            let perms = acl::Perms(self.i32()?);
            let who = acl::AuthId {
                scheme: self.string()?,
                id: self.string()?,
            };
            acl.push(acl::Acl { perms, who });
        }
        Ok(acl.into())
    }

    /// Returns the next chunk of znodes, or `None` after the last one.
    fn part(&mut self) -> Result<Option<SnapshotChunk>, SnapshotError> {
        self.sum();
        let (at, mut end, mut count) = (self.at, 0, 0);
        while end < CHUNK_BYTES && !self.at_end {
            let path = self.field()?.unwrap_or_default();
            self.at_end = self.bytes[path] == *b"/";
            if !self.at_end {
                self.field()?;
                self.find(NODE_BYTES)?;
                end = self.taken;
                count += 1;
            }
        }
        if end == 0 {
            return Ok(None);
        }
        self.checksum.write(&self.bytes[..end]);
        self.taken -= end;
        let mut ahead = Vec::with_capacity(CHUNK_BYTES + 2 * BUFFER_BYTES);
        ahead.extend_from_slice(&self.bytes[end..]);
        let mut bytes = std::mem::replace(&mut self.bytes, ahead);
        bytes.truncate(end);
        Ok(Some(SnapshotChunk { at, count, bytes }))
    }

    /// Verifies the trailer and returns the appendix, whose checksum covers the whole file.
    fn finish(mut self) -> Result<Vec<u8>, SnapshotError> {
        self.end()?;
        self.sum();
        self.read(MAX_APPENDIX_BYTES as usize + 1)?;
        let rest = std::mem::take(&mut self.bytes);
        match rest.split_last_chunk::<END_BYTES>() {
            None if rest.is_empty() => Ok(rest),
            Some((appendix, end)) if rest.len() as u64 <= MAX_APPENDIX_BYTES => {
                self.checksum.write(appendix);
                if *end == end_of(&self.checksum) {
                    Ok(appendix.to_vec())
                } else {
                    Err(SnapshotError::Appendix { at: self.at })
                }
            }
            None | Some(_) => Err(SnapshotError::Appendix { at: self.at }),
        }
    }

    /// Reads and verifies a trailer.
    fn end(&mut self) -> Result<(), SnapshotError> {
        self.sum();
        let found = self.checksum.finish();
        let expected = self.i64()?;
        if expected != i64::from(found) {
            return Err(SnapshotError::Checksum { expected, found });
        }
        let at = self.at;
        match self.string()?.as_str() {
            "/" => Ok(()),
            _ => Err(SnapshotError::NoEnd { at }),
        }
    }
}

/// A chunk of a snapshot that contains whole encoded znodes.
#[derive(Debug)]
pub struct SnapshotChunk {
    /// The file offset of the chunk.
    at: u64,
    count: usize,
    bytes: Vec<u8>,
}

/// The result of decoding one chunk.
pub type ChunkResult = Result<TreeBuilder, SnapshotError>;

impl SnapshotChunk {
    /// Decodes the chunk. Znodes are borrowed from the buffer, because an allocation for each small
    /// znode would take longer than decoding it.
    fn read(self, acls: &BTreeMap<i64, AclList>) -> ChunkResult {
        let deny_all = acl::deny_all();
        let mut tree = TreeBuilder::new(Zxid::ZERO);
        tree.reserve(self.count);
        let mut reader = Reader::new(&self.bytes);
        while reader.remaining() > 0 {
            let znode = read_znode(&mut reader);
            let (path, data, number, numbers) = znode.map_err(|source| SnapshotError::Record {
                at: self.at + reader.position() as u64,
                source,
            })?;
            let node = Node {
                data,
                acl: acls.get(&number).unwrap_or(&deny_all),
                numbers,
            };
            tree.node(&path, node)?;
        }
        tree.sort();
        Ok(tree)
    }
}

/// The size of a znode's ACL number and persisted stat.
const NODE_BYTES: usize = 68;

/// Reads a znode's path, data, ACL number and persisted stat.
fn read_znode<'a>(
    reader: &mut Reader<'a>,
) -> Result<(Cow<'a, str>, DataRef<'a>, i64, Metadata), DecodeError> {
    let length = reader.length()?;
    let path = match reader.take(length)? {
        [] => "/".into(),
        path => text(path),
    };
    let data = match reader.length_or_null()? {
        Some(length) => DataRef::Bytes(reader.take(length)?),
        None => DataRef::Null,
    };
    let (number, numbers) = stat_of(reader.take(NODE_BYTES)?)?;
    Ok((path, data, number, numbers))
}

/// Decodes a znode's ACL number and persisted stat.
fn stat_of(bytes: &[u8]) -> Result<(i64, Metadata), DecodeError> {
    let mut reader = Reader::new(bytes);
    let acl = reader.i64()?;
    let numbers = Metadata {
        czxid: reader.zxid()?,
        mzxid: reader.zxid()?,
        ctime: reader.i64()?,
        mtime: reader.i64()?,
        version: reader.i32()?,
        cversion: reader.i32()?,
        aversion: reader.i32()?,
        ephemeral_owner: reader.session()?,
        pzxid: reader.zxid()?,
        num_children: 0,
    };
    Ok((acl, numbers))
}

/// Returns the last zxid that the snapshot may reflect. For a fuzzy snapshot it can be later than
/// the zxid in the file name, but never earlier. ZooKeeper records it only since 3.9.
fn last_in(appendix: &[u8], is_own: bool) -> Option<Zxid> {
    let bytes = match appendix.len() {
        8 | 41 => appendix.last_chunk(),
        _ if is_own => appendix.first_chunk(),
        _ => None,
    };
    bytes.map(|bytes| Zxid(u64::from_be_bytes(*bytes)))
}

/// Returns the zxid and digest at the start of the appendix. Returns `None` for another digest
/// version, and for zxid 0, where ZooKeeper writes 0 instead of a digest.
fn digest_in(appendix: &[u8]) -> Option<(Zxid, u64)> {
    let mut reader = Reader::new(appendix);
    let zxid = reader.zxid().ok()?;
    let version = reader.i32().ok()?;
    let digest = reader.i64().ok()? as u64;
    (version == digest::VERSION && zxid != Zxid::ZERO).then_some((zxid, digest))
}

/// Returns the trailer for a checksum.
fn end_of(checksum: &Adler32) -> [u8; END_BYTES] {
    let mut end = *b"........\0\0\0\x01/";
    end[..8].copy_from_slice(&i64::from(checksum.finish()).to_be_bytes());
    end
}
