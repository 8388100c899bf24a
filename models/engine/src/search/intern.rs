//! Interns values that occur in many states, so that they are stored once and compared by address.
//!
//! An interned value caches its hash, so hashing a state does not read its parts. Interned values
//! are never freed, because there are few distinct parts compared with their combinations.

use foldhash::quality::FixedState;
use hashbrown::HashTable;
use smallvec::SmallVec;
use std::fmt;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

/// The hashes of a value under each permutation of the server ids. The first is the identity.
pub type Images = SmallVec<u64, 6>;

/// A reference to an interned value. Equal values have equal addresses.
pub struct Interned<T: 'static>(&'static Slot<T>);

/// An interned value with its hashes. The order of the fields is fixed, so that the start of the
/// value is close to its number.
#[repr(C)]
struct Slot<T> {
    hash: u64,
    /// The number of values that were interned before this one.
    number: u32,
    value: T,
    /// The hashes under each permutation of the server ids.
    images: Images,
}

impl<T> Interned<T> {
    /// Returns the hash of the value, which is the same in every run with the same hash seed.
    #[inline]
    pub fn fingerprint(self) -> u64 {
        self.0.hash
    }

    /// Returns the hashes of the value under each permutation of the server ids.
    #[inline]
    pub fn images(self) -> &'static [u64] {
        &self.0.images
    }

    /// Returns a small number that identifies the value within its interner.
    #[inline]
    pub fn number(self) -> u32 {
        self.0.number
    }

    /// Returns a sort key. With a fixed hash seed, the order is the same in every run, unless two
    /// values have the same hash.
    #[inline]
    pub fn order(self) -> (u64, u32) {
        (self.fingerprint(), self.number())
    }

    /// Returns the address of the value, for use as a table key.
    #[inline]
    pub fn address(self) -> usize {
        std::ptr::from_ref(self.0).addr()
    }

    /// Returns the value, which is never freed.
    #[inline]
    pub fn get(self) -> &'static T {
        &self.0.value
    }
}

impl<T> Clone for Interned<T> {
    #[inline]
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for Interned<T> {}

impl<T> std::ops::Deref for Interned<T> {
    type Target = T;
    #[inline]
    fn deref(&self) -> &T {
        &self.0.value
    }
}

impl<T> PartialEq for Interned<T> {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl<T> Eq for Interned<T> {}

impl<T> Hash for Interned<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.0.hash);
    }
}

impl<T: fmt::Debug> fmt::Debug for Interned<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.value.fmt(f)
    }
}

/// The seed of all hashes in this process.
static KEY: AtomicU64 = AtomicU64::new(0x6b65_6570_7269_6768);

/// Changes the hash seed. States that collided with the previous seed are then unlikely to collide
/// again. Call this function before any search starts.
pub fn set_hash_seed(number: u64) {
    KEY.fetch_add(mix(number, 0), Ordering::Relaxed);
}

/// Returns the hash that the whole checker uses. It is the same in every run with the same seed.
#[inline]
pub fn fingerprint<T: Hash + ?Sized>(value: &T) -> u64 {
    FixedState::with_seed(KEY.load(Ordering::Relaxed)).hash_one(value)
}

/// Combines a hash with a position by the SplitMix64 finalizer. The function is not linear, so a
/// sum of results changes when two values swap their positions.
#[inline]
pub fn mix(hash: u64, index: u64) -> u64 {
    let mut x = hash.wrapping_add(index.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// Selects one of `count` hash tables. A table indexes by the low bits of a hash and filters by the
/// high bits, so this function must use neither.
#[inline]
pub(crate) fn shard_index(hash: u64, count: usize) -> usize {
    (hash >> 40) as usize % count
}

/// A thread-safe store of interned values of one type.
pub struct Interner<T: 'static> {
    shards: Vec<Mutex<Shard<T>>>,
    /// All values, indexed by their number.
    all: boxcar::Vec<&'static Slot<T>>,
}

/// A table of slots. Each entry caches its hash, so a lookup rarely reads another slot.
type Shard<T> = HashTable<(u64, &'static Slot<T>)>;

const SHARDS: usize = 64;

impl<T> Default for Interner<T> {
    fn default() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            all: boxcar::Vec::new(),
        }
    }
}

impl<T: Hash + Eq> Interner<T> {
    /// Interns `value`. If it is new, `images` computes its hashes under each permutation.
    pub fn intern(&self, value: T, images: impl FnOnce(&T) -> Images) -> Interned<T> {
        let hash = fingerprint(&value);
        let shard = &self.shards[shard_index(hash, SHARDS)];
        let mut table = shard
            .lock()
            .expect("no thread panics while it holds this lock");
        let slot = table.entry(
            hash,
            |(known, slot)| *known == hash && slot.value == value,
            |(known, _)| *known,
        );
        match slot {
            hashbrown::hash_table::Entry::Occupied(known) => Interned(known.get().1),
            hashbrown::hash_table::Entry::Vacant(vacant) => {
                let images = images(&value);
                let number = self.all.push_with(|number| {
                    Box::leak(Box::new(Slot {
                        hash,
                        number: u32::try_from(number).expect("memory runs out before 2^32 values"),
                        images,
                        value,
                    }))
                });
                let slot = self.all[number];
                vacant.insert((hash, slot));
                Interned(slot)
            }
        }
    }

    /// Returns the number of values. No other thread may be interning one.
    pub fn count(&self) -> usize {
        self.all.count()
    }

    /// Returns the value with the given [`Interned::number`], which must be from this interner.
    #[inline]
    pub fn numbered(&self, number: u32) -> Interned<T> {
        Interned(self.all[number as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_values_have_one_address() {
        let interner = Interner::default();
        let intern = |text: &str| interner.intern(text.to_owned(), |_| Images::new());
        assert_eq!(intern("zab").address(), intern("zab").address());
        assert_ne!(intern("zab"), intern("raft"));
        assert_eq!(interner.numbered(intern("raft").number()), intern("raft"));
    }
}
