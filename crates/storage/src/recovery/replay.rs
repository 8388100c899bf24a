//! Applies logged transactions to a snapshot, and compares the digests.
//!
//! Only a mismatch that lasts until the end counts. A temporary mismatch is harmless: ZooKeeper's
//! fuzzy snapshots match no single transaction, and a leader with wrong digests may have been
//! replaced by a correct one.
//!
//! Spec: `spec/server/storage.md`.

use crate::log::format::{Apply, Mismatch};
use keepright_types::Epoch;
use keepright_zab::{Entry, Payload, Snapshot};

/// A replay in progress.
pub(crate) struct Replay<P: Payload> {
    /// The state after the transactions so far.
    pub(crate) end: Snapshot<P::Snapshot>,
    /// The first transaction from which all digests so far are wrong.
    pub(crate) mismatch: Option<Mismatch>,
    some_agree: bool,
    /// The epoch of the last digest, and its difference from the digest of the state.
    previous: (Epoch, u64),
}

impl<P: Payload> Replay<P> {
    pub(crate) fn new(snapshot: Snapshot<P::Snapshot>) -> Self {
        Self {
            previous: (snapshot.zxid.epoch(), 0),
            end: snapshot,
            mismatch: None,
            some_agree: false,
        }
    }

    /// Records the logged digest of the snapshot's last transaction, and the digest of the snapshot.
    /// If they differ, the same difference in the next epoch is no sign of a missing log.
    pub(crate) fn start_with_digests(&mut self, written: u64, found: u64) {
        self.previous.1 = written.wrapping_sub(found);
    }

    /// Applies the next transaction.
    pub(crate) fn step(&mut self, apply: Apply<P>, entry: &Entry<P::Txn>) {
        self.end.zxid = entry.zxid;
        let Some((written, found)) = apply(&mut self.end.state, entry) else {
            return;
        };
        let difference = written.wrapping_sub(found);
        let (epoch, before) =
            std::mem::replace(&mut self.previous, (entry.zxid.epoch(), difference));
        if written == found {
            self.mismatch = None;
            self.some_agree = true;
        } else {
            let mismatch = self.mismatch.get_or_insert(Mismatch {
                zxid: entry.zxid,
                written,
                found,
                some_agree: self.some_agree,
                last_written: written,
                may_lack_epoch: false,
            });
            mismatch.last_written = written;
            mismatch.may_lack_epoch |= epoch != entry.zxid.epoch() && before != difference;
        }
    }
}
