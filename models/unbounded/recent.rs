//! A cache of the states that recent transitions have led to.
//!
//! Most transitions lead to a state that another transition has already reached, and they become
//! equal to that transition before their last stage. The cache holds whole states, so it cannot be
//! a [`Cache`](search::lossy_cache::Cache), whose values are never freed.

use crate::zab::state::World;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// A key with its state, or with `None` if the transition exceeds the bounds.
type Entry = (u64, Option<World>);

/// A direct-mapped table. A new entry replaces the old one in its slot.
#[derive(Default)]
pub struct RecentStates {
    /// The list is empty, and nothing is cached, until [`Self::grow`] is called.
    slots: Vec<Mutex<Option<Entry>>>,
    /// The number of occupied slots.
    taken: AtomicUsize,
}

const FIRST: usize = 1 << 8;
/// The maximum number of slots (23 MB).
const LARGEST: usize = 1 << 18;

impl RecentStates {
    /// Returns the cached result for `key`. A slot that another thread has locked is a miss.
    pub fn find(&self, key: u64) -> Option<Option<World>> {
        let slot = self.slot(key)?.try_lock().ok()?;
        let (known, state) = slot.as_ref()?;
        (*known == key).then(|| state.clone())
    }

    /// Prefetches the slot for `key`. Pass the result to [`search::engine::touch`].
    #[inline]
    pub fn touch(&self, key: u64) -> u64 {
        // This is the only way to read a mutex without locking it.
        self.slot(key).is_some_and(Mutex::is_poisoned).into()
    }

    /// Caches the result for `key`, unless another thread has locked its slot.
    pub fn insert(&self, key: u64, state: Option<World>) {
        if let Some(Ok(mut slot)) = self.slot(key).map(Mutex::try_lock)
            && slot.replace((key, state)).is_none()
        {
            self.taken.fetch_add(1, Relaxed);
        }
    }

    /// Enlarges the table if it is half full and below its maximum size.
    pub fn grow(&mut self) {
        let size = self.slots.len();
        if *self.taken.get_mut() < size / 2 || size >= LARGEST {
            return;
        }
        let larger = std::iter::repeat_with(Mutex::default).take(FIRST.max(4 * size));
        *self.taken.get_mut() = 0;
        for slot in std::mem::replace(&mut self.slots, larger.collect()) {
            if let Ok(Some((key, state))) = slot.into_inner() {
                self.insert(key, state);
            }
        }
    }

    #[inline]
    fn slot(&self, key: u64) -> Option<&Mutex<Option<Entry>>> {
        let mask = self.slots.len().wrapping_sub(1);
        self.slots.get(key as usize & mask)
    }
}
