//! A small, lock-free memoization table that is optimized for reads and never evicts.

use std::sync::OnceLock;

/// A chain of hash table pages, each four times larger than the previous one. An empty table
/// allocates nothing.
pub struct Row<V>(OnceLock<Box<Page<V>>>);

struct Page<V> {
    slots: Box<[OnceLock<(u64, V)>]>,
    next: Row<V>,
}

/// The number of slots in the first page. A key may use one of `PROBES` slots in each page.
const FIRST: usize = 4;
const PROBES: usize = 4;

impl<V> Default for Row<V> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<V: Copy> Row<V> {
    /// Returns the stored value for `key`, or calls `compute` and stores its result. Two threads
    /// may compute the same key concurrently, so `compute` must be deterministic.
    pub fn get(&self, key: u64, compute: impl FnOnce() -> V) -> V {
        let mut new = None;
        let mut compute = Some(compute);
        // In multiplicative hashing (Knuth), the high bits are the best mixed.
        let hash = (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize;
        let mut row = self;
        let mut size = FIRST;
        loop {
            let page = row.0.get_or_init(|| {
                Box::new(Page {
                    slots: std::iter::repeat_with(OnceLock::new).take(size).collect(),
                    next: Self::default(),
                })
            });
            for probe in 0..PROBES {
                let slot = &page.slots[(hash + probe) & (size - 1)];
                if let Some((known, value)) = slot.get() {
                    if *known == key {
                        return *value;
                    }
                    continue;
                }
                let value = *new.get_or_insert_with(|| (compute.take().expect("once"))());
                // If another thread has taken the slot, try the next one.
                if slot.set((key, value)).is_ok() {
                    return value;
                }
            }
            (row, size) = (&page.next, 4 * size);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_computed_once_and_found_from_then_on() {
        let row = Row::default();
        for key in (0..5000).map(|n| n * 7) {
            assert_eq!(row.get(key, || key + 1), key + 1);
        }
        let lost = (0..5000).filter(|n| row.get(n * 7, || 0) == 0).count();
        assert_eq!(lost, 0);
    }
}
