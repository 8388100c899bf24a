//! One line of the cache, which any thread may read and write without a lock.
//!
//! A slot has two words: the result, and a mark that mixes the key with the result. If a reader
//! sees words from two different writes, they do not match, and the lookup misses. An accidental
//! match is less likely than a hash collision between two states.
//!
//! The tests compile this file a second time with loom's atomics.

use super::Word;
use super::atomics::{AtomicCell, AtomicU64};
use std::sync::atomic::Ordering::Relaxed;

/// A few slots, newest first, aligned to a processor cache line.
#[repr(align(64))]
pub struct Line<V, const SLOTS: usize>([Slot<V>; SLOTS]);

/// An optional result and its mark.
struct Slot<V> {
    mark: AtomicU64,
    value: AtomicCell<Option<V>>,
}

impl<V, const SLOTS: usize> Default for Line<V, SLOTS> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Slot {
            mark: AtomicU64::new(0),
            value: AtomicCell::new(None),
        }))
    }
}

#[inline]
fn mark_of<V: Word>(key: u64, value: Option<V>) -> u64 {
    key ^ value.map_or(0, V::word).wrapping_mul(0xd6e8_feb8_6659_fd93)
}

impl<V: Word> Slot<V> {
    fn set(&self, mark: u64, value: Option<V>) {
        self.mark.store(mark, Relaxed);
        self.value.store(value);
    }
}

impl<V: Word, const SLOTS: usize> Line<V, SLOTS> {
    /// Returns the result for `key`, if this line has it.
    #[inline]
    pub fn find(&self, key: u64) -> Option<V> {
        // The processor cannot predict which slot matches, so the loop has no branch.
        let mut found = None;
        for slot in self.0.iter().rev() {
            let mark = slot.mark.load(Relaxed);
            let value = slot.value.load();
            let matches = mark == mark_of(key, value);
            found = std::hint::select_unpredictable(matches, value, found);
        }
        found
    }

    /// Inserts a result and evicts the oldest one. Returns whether the line had a free slot.
    pub fn insert(&self, key: u64, value: V) -> bool {
        let Self(slots) = self;
        let was_free = slots[SLOTS - 1].value.load().is_none();
        for to in (1..SLOTS).rev() {
            let from = &slots[to - 1];
            slots[to].set(from.mark.load(Relaxed), from.value.load());
        }
        slots[0].set(mark_of(key, Some(value)), Some(value));
        was_free
    }

    /// Prefetches the line by reading its first slot.
    #[inline]
    pub fn touch(&self) -> u64 {
        self.0[0].mark.load(Relaxed)
    }

    /// Iterates over the keys and results, oldest first. A torn slot yields an arbitrary key.
    pub fn results(&self) -> impl Iterator<Item = (u64, V)> {
        self.0.iter().rev().filter_map(|slot| {
            let value = slot.value.load()?;
            Some((slot.mark.load(Relaxed) ^ mark_of(0, Some(value)), value))
        })
    }

    /// Writes a torn slot, as two racing threads could.
    #[cfg(test)]
    pub fn tear(&self, key: u64, marked: V, value: V) {
        self.0[0].set(mark_of(key, Some(marked)), Some(value));
    }
}
