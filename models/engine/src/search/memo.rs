//! A memoization table that the threads of the checker share.

use super::intern::{fingerprint, shard_index};
use hashbrown::HashTable;
use std::sync::RwLock;

/// The inputs of a memoized result.
pub type Key = (u64, u64);

/// A sharded table of results. An entry is never changed or evicted.
pub struct Memo<V> {
    shards: Vec<RwLock<HashTable<(Key, V)>>>,
}

const SHARDS: usize = 256;

impl<V> Default for Memo<V> {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| RwLock::default()).collect(),
        }
    }
}

impl<V: Copy> Memo<V> {
    /// Returns the stored result for `key`, or calls `compute` and stores its result. Two threads
    /// may compute the same key concurrently, so `compute` must be deterministic.
    pub fn get(&self, key: Key, compute: impl FnOnce() -> V) -> V {
        self.find(key).unwrap_or_else(|| {
            let value = compute();
            self.insert(key, value);
            value
        })
    }

    /// Returns the stored result for `key`, if there is one.
    pub fn find(&self, key: Key) -> Option<V> {
        let hash = fingerprint(&key);
        let shard = self.shard(hash).read().expect(POISONED);
        shard
            .find(hash, |(other, _)| *other == key)
            .map(|(_, value)| *value)
    }

    /// Stores the result for `key`.
    pub fn insert(&self, key: Key, value: V) {
        let hash = fingerprint(&key);
        let mut table = self.shard(hash).write().expect(POISONED);
        table.insert_unique(hash, (key, value), |(other, _)| fingerprint(other));
    }

    fn shard(&self, hash: u64) -> &RwLock<HashTable<(Key, V)>> {
        &self.shards[shard_index(hash, SHARDS)]
    }
}

const POISONED: &str = "no thread panics while it holds this lock";
