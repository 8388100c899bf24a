//! The [`Codec`] for ZooKeeper's transaction and snapshot formats, based on [`jute`].
//!
//! Spec: `spec/server/server.md`.

use crate::format::{Codec, Mismatch};
use crate::parallel::parallel_map;
use service::ZooKeeper;
use std::io::{self, Read, Write};
use std::sync::Arc;
use types::Zxid;
use zab::{Entry, History, Snapshot};
use znode::{Tree, Txn, TxnBody};

/// Reads and writes ZooKeeper's file formats.
#[derive(Clone, Copy, Debug)]
pub struct ZooKeeperCodec {
    /// Whether tree digests are written and verified (`digest.enabled`).
    pub digests: bool,
}

impl Default for ZooKeeperCodec {
    fn default() -> Self {
        Self { digests: true }
    }
}

impl Codec<ZooKeeper> for ZooKeeperCodec {
    fn encode_entry(&self, entry: &Entry<Arc<Txn>>, bytes: &mut Vec<u8>) {
        jute::append_txn(entry.zxid, &entry.txn, bytes);
    }

    fn decode_entry(&self, bytes: &[u8]) -> io::Result<Entry<Arc<Txn>>> {
        let (zxid, txn) = jute::decode_txn(bytes).map_err(io::Error::other)?;
        let txn = Arc::new(txn);
        Ok(Entry { zxid, txn })
    }

    fn changes_nothing(&self, txn: &Arc<Txn>) -> bool {
        matches!(txn.body, TxnBody::Error(Some(_)))
    }

    fn write_snapshot(&self, snapshot: &Snapshot<Tree>, writer: &mut dyn Write) -> io::Result<()> {
        jute::write_snapshot(&snapshot.state, self.digests, writer)
    }

    fn read_snapshot(&self, zxid: Zxid, reader: &mut dyn Read) -> io::Result<Tree> {
        jute::read_snapshot_by(reader, zxid, parallel_map).map_err(io::Error::other)
    }

    /// Reports only a mismatch that lasts until the end of the history. A temporary mismatch is
    /// harmless: ZooKeeper's fuzzy snapshots match no single transaction, and a leader with wrong
    /// digests may have been replaced by a correct one.
    fn check_digests(&self, history: &History<ZooKeeper>) -> Result<Option<Tree>, Mismatch> {
        if !self.digests {
            return Ok(None);
        }
        let (end, mismatch) = replay(history, history.last_zxid());
        mismatch.map_or(Ok(Some(end.state)), Err)
    }
}

/// Replays a history up to `to`. Returns the resulting state and, if the last logged digest
/// is wrong, the first transaction from which all digests are wrong.
pub(crate) fn replay(history: &History<ZooKeeper>, to: Zxid) -> (Snapshot<Tree>, Option<Mismatch>) {
    let mut end = history.snapshot().clone();
    let mut mismatch = None;
    let mut some_agree = false;
    for entry in history.after(end.zxid).take_while(|entry| entry.zxid <= to) {
        let zxid = entry.zxid;
        // The outcome mattered only to the client that sent the request.
        let _ = end.state.apply_unwatched(zxid, &entry.txn);
        end.zxid = zxid;
        let found = end.state.digest();
        match entry.txn.digest {
            None => {}
            Some(written) if written == found => (mismatch, some_agree) = (None, true),
            Some(written) => {
                mismatch.get_or_insert(Mismatch {
                    zxid,
                    written,
                    found,
                    some_agree,
                });
            }
        }
    }
    (end, mismatch)
}
