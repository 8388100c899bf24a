//! The identity of a disk, and the table that records the disk of each server.
//!
//! Spec: `spec/extensions/lineage.md`.

use keepright_types::ServerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A random number that distinguishes a data directory from the others that have served under the
/// same server id.
///
/// A directory that was copied from another server keeps the lower 32 bits of its id. The highest
/// bit marks a copy that counts only with an entry in the [`DiskTable`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiskId(pub u64);

impl DiskId {
    /// The id of a disk that has none, such as a directory from ZooKeeper.
    pub const NONE: Self = Self(0);

    const ORIGIN: u64 = u32::MAX as u64;
    const NEEDS_ENTRY: u64 = 1 << 63;

    /// Creates an id that needs no entry from the number `random`.
    pub(crate) fn new(random: u64) -> Self {
        Self((random & !Self::NEEDS_ENTRY).max(1))
    }

    /// Creates the id for a copy of this disk from the number `random`. It needs an entry.
    pub(crate) fn for_copy(self, random: u64) -> Self {
        Self(Self::NEEDS_ENTRY | (random << 32) | (self.0 & Self::ORIGIN))
    }

    /// Returns whether both disks stem from the same directory.
    pub(crate) fn has_origin_of(self, other: Self) -> bool {
        self.0 & Self::ORIGIN == other.0 & Self::ORIGIN
    }

    /// Returns whether this disk is a copy that may have replaced an unrecorded disk.
    pub(crate) fn needs_entry(self) -> bool {
        self.0 & Self::NEEDS_ENTRY != 0
    }
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// The disk with which each server has joined the ensemble most recently. Cloning is O(1).
///
/// The entry of a removed server stays, because its id may be added again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiskTable(Option<Arc<BTreeMap<ServerId, DiskId>>>);

impl DiskTable {
    /// Returns the recorded disk of a server.
    pub fn get(&self, server: ServerId) -> Option<DiskId> {
        self.0.as_ref()?.get(&server).copied()
    }

    /// Returns whether another disk than `disk` is recorded for the server, or `disk` lacks an
    /// entry that it needs.
    #[inline]
    pub fn is_replaced(&self, server: ServerId, disk: DiskId) -> bool {
        disk != DiskId::NONE
            && self
                .get(server)
                .map_or(disk.needs_entry(), |recorded| recorded != disk)
    }

    /// Iterates over the entries in ascending order of server id.
    pub fn iter(&self) -> impl Iterator<Item = (ServerId, DiskId)> {
        let entries = self.0.iter().flat_map(|entries| entries.iter());
        entries.map(|(server, disk)| (*server, *disk))
    }
}

/// A later entry for a server replaces an earlier one.
impl FromIterator<(ServerId, DiskId)> for DiskTable {
    fn from_iter<I: IntoIterator<Item = (ServerId, DiskId)>>(entries: I) -> Self {
        let mut table = Self::default();
        for (server, disk) in entries {
            Arc::make_mut(table.0.get_or_insert_default()).insert(server, disk);
        }
        table
    }
}
