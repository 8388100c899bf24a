//! A list of transactions that caches its last zxid.
//!
//! Each step of the actor reads the last zxid several times, and finding the last element of a
//! persistent vector takes about a hundred instructions.
//!
//! Spec: `spec/protocol/assumptions.md`.

use super::log::Entry;
use keepright_types::Zxid;
use keepright_types::persistent::Vector;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};
use std::ops::Deref;

/// A list of entries. It dereferences, hashes and serializes like the [`Vector`] that it wraps.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Entries<T> {
    all: Vector<Entry<T>>,
    /// The zxid of the last entry in `all`.
    end: Option<Zxid>,
}

impl<T: Clone> Entries<T> {
    /// Returns the zxid of the last entry.
    pub(super) fn end(&self) -> Option<Zxid> {
        self.end
    }

    pub(super) fn push(&mut self, entry: Entry<T>) {
        self.end = Some(entry.zxid);
        self.all.push_back(entry);
    }

    /// Keeps only the first `count` entries.
    pub(super) fn truncate(&mut self, count: usize) {
        self.all.truncate(count);
        self.end = self.all.last().map(|entry| entry.zxid);
    }

    /// Drops the first `count` entries.
    pub(super) fn skip(&mut self, count: usize) {
        *self = self.all.skip(count).into();
    }
}

impl<T: Clone> From<Vector<Entry<T>>> for Entries<T> {
    fn from(all: Vector<Entry<T>>) -> Self {
        let end = all.last().map(|entry| entry.zxid);
        Self { all, end }
    }
}

impl<T> Deref for Entries<T> {
    type Target = Vector<Entry<T>>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl<T: Hash> Hash for Entries<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.all.hash(state);
    }
}

impl<T: Debug> Debug for Entries<T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.all.fmt(f)
    }
}

impl<T: Serialize> Serialize for Entries<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.all.serialize(serializer)
    }
}

impl<'de, T: Deserialize<'de> + Clone> Deserialize<'de> for Entries<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vector::deserialize(deserializer).map(Self::from)
    }
}
