//! The format in which a server sends an earlier state of a subtree.
//!
//! It has the zxid of a snapshot, that snapshot in chunks, an empty chunk, and then one chunk for
//! each transaction. Each chunk starts with its length.

use keepright_data::jute;
use keepright_data::znode::{SessionId, Tree, Txn, TxnBody};
use keepright_types::Zxid;
use std::io::{self, BufRead, BufWriter, Read, Write};

/// The size of the chunks of a snapshot.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) struct Sender<'a> {
    out: &'a mut dyn Write,
    /// The zxid of the snapshot, or of the last transaction that was sent.
    last: Zxid,
    is_in_snapshot: bool,
}

impl<'a> Sender<'a> {
    pub(super) fn start(out: &'a mut dyn Write, snapshot: Zxid) -> io::Result<Self> {
        out.write_all(&snapshot.0.to_be_bytes())?;
        Ok(Self {
            out,
            last: snapshot,
            is_in_snapshot: true,
        })
    }

    /// Returns the writer for the snapshot.
    pub(super) fn snapshot(&mut self) -> impl Write {
        BufWriter::with_capacity(CHUNK_BYTES, self)
    }

    pub(super) fn transaction(&mut self, zxid: Zxid, txn: Txn) -> io::Result<()> {
        self.end_snapshot()?;
        self.last = zxid;
        self.chunk(&postcard::to_vec(&(zxid, txn)).map_err(io::Error::other)?)
    }

    /// Ends the data with a transaction that gives the tree the zxid `last`, if that is necessary.
    pub(super) fn finish(mut self, last: Zxid) -> io::Result<()> {
        self.end_snapshot()?;
        if self.last < last {
            let txn = Txn {
                session: SessionId::default(),
                cxid: 0,
                time: 0,
                body: TxnBody::Noop,
                digest: None,
            };
            self.transaction(last, txn)?;
        }
        self.out.flush()
    }

    fn end_snapshot(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.is_in_snapshot) {
            self.chunk(&[])?;
        }
        Ok(())
    }

    fn chunk(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.out.write_all(&(bytes.len() as u32).to_be_bytes())?;
        self.out.write_all(bytes)
    }
}

impl Write for Sender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if !bytes.is_empty() {
            self.chunk(bytes)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Rebuilds a tree from the output of [`Past::send_subtree`](super::Past::send_subtree).
///
/// # Errors
/// Fails if `input` does, or is malformed. The caller must detect an input that ends too early.
pub fn receive_subtree(input: &mut dyn BufRead) -> io::Result<Tree> {
    let mut zxid = [0; 8];
    input.read_exact(&mut zxid)?;
    let snapshot = SnapshotReader {
        input,
        chunk: io::Cursor::default(),
        has_ended: false,
    };
    let read = jute::snapshot::read_part(snapshot, Zxid(u64::from_be_bytes(zxid)), &|_, _| true);
    let (mut tree, _) = read.map_err(io::Error::other)?;
    while !input.fill_buf()?.is_empty() {
        let (zxid, txn) = postcard::from_bytes(&read_chunk(input)?).map_err(io::Error::other)?;
        tree.apply_unwatched(zxid, &txn);
    }
    Ok(tree)
}

fn read_chunk(input: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    input.read_exact(&mut length)?;
    let mut chunk = Vec::new();
    let length = u32::from_be_bytes(length).into();
    input.take(length).read_to_end(&mut chunk)?;
    Ok(chunk)
}

/// Joins the chunks up to the empty one.
struct SnapshotReader<'a> {
    input: &'a mut dyn BufRead,
    chunk: io::Cursor<Vec<u8>>,
    has_ended: bool,
}

impl Read for SnapshotReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.fill_buf()?.is_empty() && !self.has_ended {
            self.chunk = io::Cursor::new(read_chunk(self.input)?);
            self.has_ended = self.chunk.get_ref().is_empty();
        }
        self.chunk.read(buffer)
    }
}
