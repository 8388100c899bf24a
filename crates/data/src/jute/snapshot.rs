//! Reads and writes ZooKeeper's snapshot files (`snapshot.<zxid>`).
//!
//! A snapshot contains, in order:
//!
//! 1. A header: `ZKSN`, the format version and the database id.
//! 2. The sessions.
//! 3. The ACLs, each with a number. An unused one marks the snapshots of keepright.
//! 4. The znodes with their paths, parents first. The root's path is empty, and the path `/` ends
//!    the list.
//! 5. A trailer: the Adler-32 checksum of all previous bytes, followed by the string `/`.
//! 6. The *appendix*, since ZooKeeper 3.6: a zxid, the digest version and the tree's digest at that
//!    zxid, with another trailer. ZooKeeper 3.9 then appends the zxid again.
//!
//! The reader never returns a tree whose checksum does not match, and it holds only a few chunks of
//! znodes in memory. It verifies the digest only in keepright's snapshots. ZooKeeper's digest
//! depends on its locale, and misses a transaction that is being applied when the snapshot ends.
//!
//! ZooKeeper writes the ACLs before the znodes while it keeps applying transactions, so a znode may
//! refer to an ACL that is not in the list. Such a znode gets [`acl::deny_all`] until recovery
//! replays the transaction that set its ACL.
//!
//! Spec: `spec/server/storage.md`.

use super::codec::{DecodeError, Reader, Writer, text};
use crate::znode::{Acl, AuthId, Perms, SessionId};
use crate::znode::{AclList, BuildError, DataRef, Metadata, Node, Tree, TreeBuilder, acl, digest};
use keepright_types::Zxid;
use simd_adler32::Adler32;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use thiserror::Error;

const MAGIC: i32 = i32::from_be_bytes(*b"ZKSN");
const VERSION: i32 = 2;
/// The database id. ZooKeeper ignores this field, but other parsers require its value.
const DATABASE: i64 = -1;
/// The number of the unused ACL that marks keepright's snapshots. ZooKeeper counts from 1, and
/// discards an unused ACL when it loads a snapshot.
const OWN_ACL: i64 = 0;
/// The ACL number of `OPEN_ACL_UNSAFE`, which does not appear in the list of ACLs.
const OPEN_ACL: i64 = -1;

/// The size of a trailer: a checksum and the end marker.
const END_BYTES: usize = 13;
/// The maximum size of the appendix: a zxid, version and digest with a trailer (3.8), and a zxid
/// with a trailer (3.9).
const MAX_APPENDIX_BYTES: usize = 33 + 21;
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
        /// The byte offset of the record that was being read.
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
    /// A record is malformed.
    #[error("the record at byte {at} of the snapshot is malformed: {source}")]
    Record {
        /// The byte offset of the record. The offsets in `source` are relative to it.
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
/// Returns any error from writing to or flushing `out`. Fails with an error that contains a
/// [`crate::znode::CorruptZnode`] if a znode has changed in memory.
pub fn write_snapshot(tree: &Tree, with_digest: bool, out: impl Write) -> io::Result<()> {
    let mut stream = Output::new(out);
    stream.sessions(tree.sessions().iter().map(|(id, ms)| (*id, *ms)))?;

    let numbers: BTreeMap<&AclList, i64> = tree.acls().zip(1..).collect();
    let mark = Acl {
        perms: Perms::READ,
        who: AuthId::new("digest", "keepright:snapshot"),
    };
    stream
        .writer
        .length(numbers.len() + 1)
        .i64(OWN_ACL)
        .acl(&[mark]);
    for (acl, number) in &numbers {
        stream.writer.i64(*number).acl(acl);
        stream.flush_if_full()?;
    }

    let mut found = 0u64;
    for znode in tree.walk_verified() {
        let (path, node, digest) = znode.map_err(io::Error::other)?;
        found = found.wrapping_add(digest);
        stream.writer.string(if path == "/" { "" } else { &path });
        let number = numbers.get(node.acl).copied().unwrap_or(OPEN_ACL);
        write_node(&node, number, &mut stream.writer);
        stream.flush_if_full()?;
    }
    // No reader would accept a snapshot from which znodes are missing.
    let expected = tree.digest();
    if with_digest && found != expected {
        return Err(io::Error::other(SnapshotError::Digest { expected, found }));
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
    let Records {
        tree,
        appendix,
        is_own,
    } = read_records(input, zxid, &|_, _| true, distribute)?;
    let mut tree = tree.finish()?;
    if let Some((at, expected)) = digest_in(&appendix)
        && is_own
        && at == zxid
        && expected != tree.digest()
    {
        let found = tree.digest();
        return Err(SnapshotError::Digest { expected, found });
    }
    tree.add_config();
    // Each ZooKeeper server counts quota usage on its own, so the stored usage may be wrong.
    if !is_own {
        tree.recount_quotas();
    }
    Ok(tree)
}

/// Selects znodes. It must also select the parent of each.
pub type Filter<'a> = &'a (dyn Fn(&str, &Node<'_>) -> bool + Sync);

/// Reads only the znodes that `keep` selects. Also returns the last zxid of which the snapshot
/// shows a trace. If that is later than `zxid`, the snapshot is fuzzy.
///
/// # Errors
/// Fails like [`read_snapshot`], but does not check the digest.
pub fn read_part(
    input: impl Read,
    zxid: Zxid,
    keep: Filter<'_>,
) -> Result<(Tree, Zxid), SnapshotError> {
    let last = AtomicU64::new(zxid.0);
    let visit = |path: &str, node: &Node<'_>| {
        last.fetch_max(node.mzxid.max(node.pzxid).0, Relaxed);
        keep(path, node)
    };
    let records = read_records(input, zxid, &visit, |parts, read| parts.map(read).collect())?;
    let recorded = digest_in(&records.appendix).map(|(zxid, _)| zxid);
    let recorded = recorded.max(last_in(&records.appendix, records.is_own));
    let mut tree = records.tree.finish()?;
    tree.add_config();
    if !records.is_own {
        tree.recount_quotas();
    }
    Ok((tree, Zxid(last.into_inner()).max(recorded.unwrap_or(zxid))))
}

/// Verifies a snapshot, and returns the second result of [`read_part`].
///
/// # Errors
/// Fails like [`read_part`].
pub fn last_change(input: impl Read, zxid: Zxid) -> Result<Zxid, SnapshotError> {
    read_part(input, zxid, &|path, _| path == "/").map(|(_, last)| last)
}

/// Copies a snapshot with only the znodes whose paths `keep` selects, and without its digest. It
/// must also select the parent of each. Only one chunk is in memory at a time.
///
/// # Errors
/// Fails if `out` does, or with a [`SnapshotError`]. The output is then incomplete.
pub fn copy_part(input: impl Read, keep: impl Fn(&str) -> bool, out: impl Write) -> io::Result<()> {
    let mut input = Input::new(input);
    let mut stream = Output::new(out);
    let mut sessions = Vec::new();
    let acls = input.tables(|session, timeout_ms| sessions.push((session, timeout_ms)));
    let acls = acls.map_err(io::Error::other)?;
    stream.sessions(sessions.into_iter())?;
    stream.writer.length(acls.len());
    for (number, acl) in &acls {
        stream.writer.i64(*number).acl(acl);
        stream.flush_if_full()?;
    }
    while let Some(chunk) = input.part().map_err(io::Error::other)? {
        let mut reader = Reader::new(&chunk.bytes);
        while reader.remaining() > 0 {
            let record = &chunk.bytes[reader.position()..];
            let path = read_path(&mut Reader::new(record)).map_err(io::Error::other)?;
            skip_znode(&mut reader).map_err(io::Error::other)?;
            if keep(&path) {
                stream.raw(&record[..record.len() - reader.remaining()])?;
            }
        }
    }
    input.finish().map_err(io::Error::other)?;
    stream.writer.string("/");
    stream.end()?;
    stream.out.flush()
}

/// Returns whether ZooKeeper has written a snapshot. It reads only the start of the file.
///
/// # Errors
/// Fails if that start cannot be read or is malformed.
pub fn is_from_zookeeper(input: impl Read) -> Result<bool, SnapshotError> {
    let acls = Input::new(input).tables(|_, _| {})?;
    Ok(!acls.contains_key(&OWN_ACL))
}

/// Checks the structure and the checksums of a snapshot. It keeps no znodes in memory, so it does
/// not check their digest, or that they form a tree.
///
/// # Errors
/// Fails if the file cannot be read or is corrupt.
pub fn verify_snapshot(input: impl Read, zxid: Zxid) -> Result<(), SnapshotError> {
    let records = read_records(input, zxid, &|_, _| false, |chunks, _| {
        chunks.for_each(drop);
        Vec::new()
    });
    records.map(drop)
}

/// The content of a snapshot whose checksums match.
struct Records {
    tree: TreeBuilder,
    appendix: Vec<u8>,
    /// Whether keepright wrote the snapshot.
    is_own: bool,
}

fn read_records(
    input: impl Read,
    zxid: Zxid,
    keep: Filter<'_>,
    distribute: impl FnOnce(
        &mut dyn Iterator<Item = SnapshotChunk>,
        &(dyn Fn(SnapshotChunk) -> ChunkResult + Sync),
    ) -> Vec<ChunkResult>,
) -> Result<Records, SnapshotError> {
    let mut input = Input::new(input);
    let mut tree = TreeBuilder::new(zxid);
    let mut acls = input.tables(|session, timeout_ms| tree.session(session, timeout_ms))?;
    let is_own = acls.remove(&OWN_ACL).is_some();
    acls.entry(OPEN_ACL).or_insert_with(acl::open_unsafe);

    let mut failure = None;
    let mut parts = std::iter::from_fn(|| {
        let part = input.part().transpose()?;
        part.map_err(|error| failure = Some(error)).ok()
    });
    let read = distribute(&mut parts, &|part| part.read(&acls, keep));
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
    Ok(Records {
        tree,
        appendix,
        is_own,
    })
}

/// Writes records and computes their checksum.
struct Output<W> {
    out: W,
    writer: Writer,
    checksum: Adler32,
}

impl<W: Write> Output<W> {
    /// Starts a snapshot with its header.
    fn new(out: W) -> Self {
        let mut writer = Writer::new();
        writer.i32(MAGIC).i32(VERSION).i64(DATABASE);
        Self {
            out,
            writer,
            checksum: Adler32::new(),
        }
    }

    fn sessions(&mut self, all: impl ExactSizeIterator<Item = (SessionId, i32)>) -> io::Result<()> {
        self.writer.length(all.len());
        for (session, timeout_ms) in all {
            self.writer.session(session).i32(timeout_ms);
            self.flush_if_full()?;
        }
        Ok(())
    }

    /// Writes a record that is already encoded.
    fn raw(&mut self, record: &[u8]) -> io::Result<()> {
        self.flush()?;
        self.checksum.write(record);
        self.out.write_all(record)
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

    /// Decodes and consumes the next record. If it extends beyond the buffer, more of the file is
    /// read and `decode` starts again.
    fn next<T>(
        &mut self,
        decode: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
    ) -> Result<T, SnapshotError> {
        let at = self.at;
        loop {
            let mut reader = Reader::new(&self.bytes[self.taken..]);
            match decode(&mut reader) {
                Ok(record) => {
                    self.taken += reader.position();
                    self.at += reader.position() as u64;
                    return Ok(record);
                }
                Err(DecodeError::Truncated { missing, .. }) => {
                    if self.read(missing.max(BUFFER_BYTES))? < missing {
                        let source = io::ErrorKind::UnexpectedEof.into();
                        return Err(SnapshotError::Io { at, source });
                    }
                }
                Err(source) => return Err(SnapshotError::Record { at, source }),
            }
        }
    }

    /// Consumes the header, the sessions with their timeouts, and the ACLs. Returns the ACLs.
    fn tables(
        &mut self,
        mut on_session: impl FnMut(SessionId, i32),
    ) -> Result<BTreeMap<i64, AclList>, SnapshotError> {
        let (magic, version) = self.next(|record| Ok((record.i32()?, record.i32()?)))?;
        if (magic, version) != (MAGIC, VERSION) {
            return Err(SnapshotError::Header { magic, version });
        }
        self.next(|record| record.i64())?;
        for _ in 0..self.count()? {
            let (session, timeout_ms) = self.next(|it| Ok((it.session()?, it.i32()?)))?;
            on_session(session, timeout_ms);
        }
        let mut acls = BTreeMap::new();
        for _ in 0..self.count()? {
            let number = self.next(|record| record.i64())?;
            let entries = (0..self.count()?).map(|_| self.next(|record| record.acl_entry()));
            acls.insert(number, entries.collect::<Result<_, _>>()?);
        }
        Ok(acls)
    }

    /// Consumes the number of elements of a list.
    fn count(&mut self) -> Result<usize, SnapshotError> {
        self.next(|record| record.length())
    }

    /// Reads up to `len` more bytes into the buffer, and returns their number. A corrupt length
    /// cannot allocate more than the file contains.
    fn read(&mut self, len: usize) -> Result<usize, SnapshotError> {
        let at = self.at;
        let mut input = self.input.by_ref().take(len as u64);
        let read = input.read_to_end(&mut self.bytes);
        read.map_err(|source| SnapshotError::Io { at, source })
    }

    /// Adds the consumed bytes to the checksum and drops them. Updating the checksum for each
    /// record instead would dominate the time.
    fn sum(&mut self) {
        self.checksum.write(&self.bytes[..self.taken]);
        self.bytes.drain(..self.taken);
        self.taken = 0;
    }

    /// Returns the next chunk of znodes, or `None` after the last one.
    fn part(&mut self) -> Result<Option<SnapshotChunk>, SnapshotError> {
        self.sum();
        let at = self.at;
        let mut end = 0;
        let mut count = 0;
        while end < CHUNK_BYTES && !self.at_end {
            self.at_end = !self.next(skip_znode)?;
            if !self.at_end {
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
        self.read(MAX_APPENDIX_BYTES + 1)?;
        if self.bytes.is_empty() {
            return Ok(Vec::new());
        }
        if self.bytes.len() <= MAX_APPENDIX_BYTES
            && let Some((appendix, end)) = self.bytes.split_last_chunk::<END_BYTES>()
        {
            self.checksum.write(appendix);
            if *end == end_of(&self.checksum) {
                return Ok(appendix.to_vec());
            }
        }
        Err(SnapshotError::Appendix { at: self.at })
    }

    /// Reads and verifies a trailer.
    fn end(&mut self) -> Result<(), SnapshotError> {
        self.sum();
        let found = self.checksum.finish();
        let expected = self.next(|record| record.i64())?;
        if expected != i64::from(found) {
            return Err(SnapshotError::Checksum { expected, found });
        }
        let at = self.at;
        match self.next(|record| record.string())?.as_str() {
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
    fn read(self, acls: &BTreeMap<i64, AclList>, keep: Filter<'_>) -> ChunkResult {
        let deny_all = acl::deny_all();
        let mut tree = TreeBuilder::new(Zxid::ZERO);
        tree.reserve(self.count);
        let mut reader = Reader::new(&self.bytes);
        while reader.remaining() > 0 {
            let (path, node) = read_znode(&mut reader, acls, &deny_all).map_err(|source| {
                SnapshotError::Record {
                    at: self.at,
                    source,
                }
            })?;
            if keep(&path, &node) {
                tree.node(&path, node)?;
            }
        }
        tree.sort();
        Ok(tree)
    }
}

/// The size of a znode's ACL number and persisted stat.
const NODE_BYTES: usize = 68;

/// Skips a znode. Returns `false` for the path that ends the list of znodes.
fn skip_znode(reader: &mut Reader<'_>) -> Result<bool, DecodeError> {
    if reader.slice()? == b"/" {
        return Ok(false);
    }
    reader.slice()?;
    reader.take(NODE_BYTES)?;
    Ok(true)
}

fn read_path<'a>(reader: &mut Reader<'a>) -> Result<Cow<'a, str>, DecodeError> {
    Ok(match reader.slice()? {
        [] => "/".into(),
        path => text(path),
    })
}

/// Reads a znode and its path. If its ACL number is not in `acls`, it gets `default_acl`.
fn read_znode<'a>(
    reader: &mut Reader<'a>,
    acls: &'a BTreeMap<i64, AclList>,
    default_acl: &'a AclList,
) -> Result<(Cow<'a, str>, Node<'a>), DecodeError> {
    let path = read_path(reader)?;
    let data = match reader.length_or_null()? {
        Some(length) => DataRef::Bytes(reader.take(length)?),
        None => DataRef::Null,
    };
    // The compiler can omit the bounds checks of a reader with a constant length.
    let mut reader = Reader::new(reader.take(NODE_BYTES)?);
    let acl = acls.get(&reader.i64()?).unwrap_or(default_acl);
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
    Ok((path, Node { data, acl, numbers }))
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
