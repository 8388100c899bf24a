//! Consecutive transactions that a leader sends in one message.
//!
//! Spec: `spec/protocol/broadcast.md`.

use super::log::{Entry, Payload};
use keepright_types::Zxid;
use serde::{Deserialize, Deserializer, Serialize, de::Error};
use std::ops::Deref;
use std::sync::Arc;

/// One or more transactions of the same epoch, in ascending order of zxid. A clone shares them.
///
/// A batch is only a unit of transfer. Each transaction keeps its own zxid, so any prefix of a
/// batch can be durable, acknowledged or committed without the rest.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Batch<T>(Arc<[Entry<T>]>);

impl<T> Batch<T> {
    /// Creates a batch. Returns `None` if `entries` is empty, out of order or from several epochs.
    pub fn new(entries: Vec<Entry<T>>) -> Option<Self> {
        let is_valid = entries.chunk_by(continues).count() == 1;
        is_valid.then(|| Self(entries.into()))
    }

    /// Splits a part of a history into batches. A batch ends when the sum of its
    /// [weights](Payload::weight) reaches `max_bytes`, which its last transaction may exceed.
    pub fn split<P: Payload<Txn = T>>(
        entries: impl IntoIterator<Item = Entry<T>>,
        max_bytes: usize,
    ) -> impl Iterator<Item = Self> {
        let mut entries = entries.into_iter().peekable();
        let mut batch = Vec::new();
        std::iter::from_fn(move || {
            let mut next = Some(entries.next()?);
            let mut bytes = 0;
            while let Some(entry) = next {
                bytes += P::weight(&entry.txn);
                next = entries.next_if(|next| bytes < max_bytes && continues(&entry, next));
                batch.push(entry);
            }
            Some(Self(batch.drain(..).collect()))
        })
    }

    /// Returns the zxid of the last transaction.
    pub fn last_zxid(&self) -> Zxid {
        self.0[self.0.len() - 1].zxid
    }

    /// Returns the transactions after `last`, and the zxid that precedes them. `after` is the zxid
    /// that precedes the whole batch.
    pub fn beyond(&self, after: Zxid, last: Zxid) -> (Zxid, &[Entry<T>]) {
        let (known, new) = self.split_at(self.partition_point(|entry| entry.zxid <= last));
        (known.last().map_or(after, |entry| entry.zxid), new)
    }
}

/// Returns whether `next` may follow `entry` in a batch.
fn continues<T>(entry: &Entry<T>, next: &Entry<T>) -> bool {
    entry.zxid < next.zxid && entry.zxid.epoch() == next.zxid.epoch()
}

impl<T> From<Entry<T>> for Batch<T> {
    fn from(entry: Entry<T>) -> Self {
        Self(Arc::new([entry]))
    }
}

impl<T> Deref for Batch<T> {
    type Target = [Entry<T>];

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

/// Rejects an invalid batch, so that no handler receives one from the network.
impl<'de, T: Deserialize<'de>> Deserialize<'de> for Batch<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let invalid = || D::Error::custom("a batch is empty, out of order or from several epochs");
        Self::new(Vec::deserialize(deserializer)?).ok_or_else(invalid)
    }
}
