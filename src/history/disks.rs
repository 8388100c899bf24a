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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiskId(pub u64);

impl DiskId {
    /// The id of a disk that has none, such as that of a ZooKeeper server.
    pub const NONE: Self = Self(0);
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

    /// Returns whether another disk than `disk` is recorded for the server.
    #[inline]
    pub fn is_replaced(&self, server: ServerId, disk: DiskId) -> bool {
        disk != DiskId::NONE && self.get(server).is_some_and(|recorded| recorded != disk)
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
