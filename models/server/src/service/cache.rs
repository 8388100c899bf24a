//! The interned parts of a state, each with the cached results of its own steps.
//!
//! A search has far fewer distinct servers, clients and logs than states. The model therefore
//! computes each step of a part once. Nearly every transition then consists of a few lookups.

use keepright_engine::search::intern::{Images, Interned, Interner};
use keepright_engine::search::memo::Key;
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// A value with a cache `C`, which does not count for equality or for the hash.
pub struct Cached<T, C> {
    pub value: T,
    pub cache: C,
}

impl<T, C> Deref for Cached<T, C> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T: PartialEq, C> PartialEq for Cached<T, C> {
    fn eq(&self, other: &Self) -> bool {
        self.value == other.value
    }
}

impl<T: Eq, C> Eq for Cached<T, C> {}

impl<T: Hash, C> Hash for Cached<T, C> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.value.hash(state);
    }
}

/// An interner without symmetry reduction.
pub struct Store<T: 'static>(Interner<T>);

impl<T: Hash + Eq> Store<T> {
    pub fn intern(&self, value: T) -> Interned<T> {
        self.0.intern(value, |_| Images::new())
    }
}

impl<T: Hash + Eq, C: Default> Store<Cached<T, C>> {
    /// Interns a value, which starts with an empty cache if it is new.
    pub fn share(&self, value: T) -> Interned<Cached<T, C>> {
        let cache = C::default();
        self.intern(Cached { value, cache })
    }
}

impl<T> Default for Store<T> {
    fn default() -> Self {
        Self(Interner::default())
    }
}

/// Returns the cache key of a step. It is unique if `kind` has 4 bits and `argument` has 60 bits.
#[inline]
pub fn key(kind: u8, argument: impl Into<u64>) -> u64 {
    argument.into().rotate_left(4) ^ u64::from(kind)
}

/// Packs at most six numbers of interned values into a key, without loss.
pub fn pack(numbers: impl IntoIterator<Item = u32>) -> Key {
    let all = numbers.into_iter();
    let bits = if all.size_hint().0 > 4 { 21 } else { 32 };
    let packed = all.map(u128::from).fold(0, |all, number| {
        assert!(number >> bits == 0, "too many values for a {bits}-bit key");
        all << bits | number
    });
    ((packed >> 64) as u64, packed as u64)
}
