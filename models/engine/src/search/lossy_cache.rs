//! A lock-free cache that the threads of a search share. A new entry may evict an old one.
//! `lossy_cache/line.rs` explains why it needs no lock.

mod line;

use super::intern::Interned;
use line::Line;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The atomic types of a cache line. The loom tests replace this module.
mod atomics {
    pub use crossbeam_utils::atomic::AtomicCell;
    pub use std::sync::atomic::AtomicU64;
}

/// A value that a [`Cache`] can hold. `Option<Self>` must fit in one machine word.
pub trait Word: Copy {
    /// Returns a number that identifies the value.
    fn word(self) -> u64;
}

impl<T> Word for &'static T {
    #[inline]
    fn word(self) -> u64 {
        std::ptr::from_ref(self).addr() as u64
    }
}

impl<T> Word for Interned<T> {
    #[inline]
    fn word(self) -> u64 {
        self.address() as u64
    }
}

/// A set-associative cache of computed results.
pub struct Cache<V> {
    /// The cache lines. The list is empty, and nothing is cached, until [`Cache::grow`] is called.
    lines: Vec<Line<V, SLOTS>>,
    /// The number of occupied slots.
    taken: AtomicUsize,
}

/// The number of slots that fit in one processor cache line.
const SLOTS: usize = 4;

const FIRST: usize = 1 << 8;
/// The maximum number of lines (32 MB). In a search of 7 million states, twice as many were 1 %
/// faster, and half as many were 5 % slower.
const LARGEST: usize = 1 << 19;

impl<V> Default for Cache<V> {
    fn default() -> Self {
        Self {
            lines: Vec::new(),
            taken: AtomicUsize::new(0),
        }
    }
}

fn empty<V>(count: usize) -> Vec<Line<V, SLOTS>> {
    const { assert!(atomics::AtomicCell::<Option<V>>::is_lock_free(), "a word") };
    std::iter::repeat_with(Line::default).take(count).collect()
}

/// Returns the index of the line for `key`, in a table with `lines` lines.
#[inline]
fn line_index(key: u64, lines: usize) -> usize {
    // In multiplicative hashing (Knuth), the high bits are the best mixed.
    let hash = key.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((u128::from(hash) * lines as u128) >> 64) as usize
}

impl<V: Word> Cache<V> {
    /// Returns the cached result for `key`, or calls `compute` and caches its result. Different
    /// results must have different keys.
    #[inline]
    pub fn get(&self, key: u64, compute: impl FnOnce() -> V) -> V {
        self.find(key).unwrap_or_else(|| self.miss(key, compute))
    }

    /// Handles a miss outside the caller, which keeps the code for a hit small.
    #[inline(never)]
    fn miss(&self, key: u64, compute: impl FnOnce() -> V) -> V {
        let value = compute();
        self.insert(key, value);
        value
    }

    /// Prefetches the line for `key`. Pass the result to [`crate::search::engine::touch`]; it has
    /// no meaning.
    #[inline]
    pub fn touch(&self, key: u64) -> u64 {
        self.line(key).map_or(0, Line::touch)
    }

    /// Returns the cached result for `key`, if there is one.
    #[inline]
    pub fn find(&self, key: u64) -> Option<V> {
        self.line(key)?.find(key)
    }

    /// Caches the result for `key`, which should not be cached yet.
    pub fn insert(&self, key: u64, value: V) {
        if self.line(key).is_some_and(|line| line.insert(key, value)) {
            self.taken.fetch_add(1, Relaxed);
        }
    }

    #[inline]
    fn line(&self, key: u64) -> Option<&Line<V, SLOTS>> {
        self.lines.get(line_index(key, self.lines.len()))
    }

    /// Grows the cache if it is half full and below its maximum size.
    pub fn grow(&mut self) {
        // Above half occupancy, many lines would have to evict entries.
        while *self.taken.get_mut() >= self.lines.len() * SLOTS / 2 && self.lines.len() < LARGEST {
            let larger = empty(FIRST.max(2 * self.lines.len()));
            *self.taken.get_mut() = 0;
            let lines = std::mem::replace(&mut self.lines, larger);
            let count = lines.len();
            for (number, line) in lines.into_iter().enumerate() {
                for (key, value) in line.results() {
                    // A torn entry decodes to a random key, which rarely belongs to this line.
                    if line_index(key, count) == number {
                        self.insert(key, value);
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    mod interleavings;

    use super::*;

    const KEYS: u64 = 100_000;

    fn results() -> &'static [u64] {
        Vec::from_iter((0..KEYS).map(|key| key + 1)).leak()
    }

    #[test]
    fn large_cache_keeps_most_results() {
        let results = results();
        let mut cache = Cache::default();
        let computed = AtomicUsize::new(0);
        for round in 0..3 {
            for key in 0..KEYS {
                let found: &u64 = cache.get(key, || {
                    computed.fetch_add(1, Relaxed);
                    &results[key as usize]
                });
                assert_eq!(*found, key + 1, "round {round}");
                cache.grow();
            }
        }
        let computed = computed.into_inner();
        assert!(
            computed < 120_000,
            "three times 100,000: {computed} computed"
        );
    }

    #[test]
    fn torn_entries_are_dropped_when_the_cache_grows() {
        let results = results();
        let mut cache: Cache<&u64> = Cache::default();
        cache.grow();
        for key in 0..KEYS {
            let [mark, value] = [key, key + 1].map(|key| &results[(key % KEYS) as usize]);
            let line = cache.line(key).expect("there are lines");
            line.tear(key, mark, value);
        }
        *cache.taken.get_mut() = FIRST * SLOTS;
        cache.grow();
        let taken = *cache.taken.get_mut();
        assert!(taken < 10, "{taken} of {FIRST} torn entries were kept");
    }

    #[test]
    fn a_result_is_right_even_if_all_threads_write_at_the_same_places() {
        let results = results();
        let mut cache = Cache::default();
        cache.grow();
        let line = |key| cache.line(key).map(std::ptr::from_ref);
        let in_one_line = |key: &u64| line(*key) == line(0);
        let keys: Vec<u64> = (0..KEYS).filter(in_one_line).take(2 * SLOTS).collect();
        std::thread::scope(|scope| {
            for thread in 1..=3 {
                let keys = &keys;
                let cache = &cache;
                scope.spawn(move || {
                    for step in 0..1_000_000 {
                        let key = keys[step * thread % keys.len()];
                        let found: &u64 = cache.get(key, || &results[key as usize]);
                        assert_eq!(*found, key + 1);
                    }
                });
            }
        });
    }
}
