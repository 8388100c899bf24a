//! The bytes of ZooKeeper's transactions and snapshots, as [`jute`] has them.
//!
//! Spec: `spec/6-server.md`, "Storage". What it must never do: hand on a transaction or a snapshot
//! that was not read whole.

use super::format::{Codec, Mismatch};
use super::share::share_out;
use jute;
use service::ZooKeeper;
use std::io::{self, Read, Write};
use std::sync::Arc;
use types::Zxid;
use zab::{Entry, History, Snapshot};
use znode::{Tree, Txn, TxnBody};

/// ZooKeeper's own formats.
#[derive(Clone, Copy, Debug)]
pub struct ZooKeeperCodec {
    /// Whether the digests of the tree are written and compared (`digest.enabled`).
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

    fn decode_entry(&self, bytes: &[u8]) -> Result<Entry<Arc<Txn>>, String> {
        let (zxid, txn) = jute::decode_txn(bytes).map_err(|error| error.to_string())?;
        let txn = Arc::new(txn);
        Ok(Entry { zxid, txn })
    }

    fn changes_nothing(&self, txn: &Arc<Txn>) -> bool {
        matches!(txn.body, TxnBody::Error(Some(_)))
    }

    fn write_snapshot(&self, snapshot: &Snapshot<Tree>, writer: &mut dyn Write) -> io::Result<()> {
        jute::write_snapshot(&snapshot.state, self.digests, writer)
    }

    fn read_snapshot(&self, zxid: Zxid, reader: &mut dyn Read) -> Result<Tree, String> {
        jute::read_snapshot_by(reader, zxid, share_out).map_err(|error| error.to_string())
    }

    /// A tree that ZooKeeper wrote while transactions went on is that of none of them; and a leader may have been
    /// wrong, which the others have found out. So it counts where it ends.
    fn check_digests(&self, history: &History<ZooKeeper>) -> Result<Option<Tree>, Mismatch> {
        if !self.digests {
            return Ok(None);
        }
        let snapshot = history.snapshot();
        let mut tree = snapshot.state.clone();
        let mut mismatch = None;
        let mut some_agree = false;
        for Entry { zxid, txn } in history.after(snapshot.zxid) {
            // What it says is the concern of who asked for it.
            let _ = tree.apply(*zxid, txn);
            let Some(written) = txn.digest else { continue };
            let found = tree.digest();
            if found == written {
                mismatch = None;
                some_agree = true;
            } else {
                mismatch.get_or_insert(Mismatch {
                    zxid: *zxid,
                    written,
                    found,
                    some_agree,
                });
            }
        }
        mismatch.map_or(Ok(Some(tree)), Err)
    }
}
