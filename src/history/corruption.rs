//! The description of a history of which some parts are unreadable.
//!
//! ```text
//! |--- history ---|  gap  |--- run ---|  gap  |--- run ---|  gap  |
//!                                                                end
//! ```
//!
//! A corrupt snapshot is a gap at the start, and a truncated log is a gap at the end.
//!
//! Spec: `spec/extensions/repair.md`.

use super::log::{Entry, Payload};
use keepright_types::Zxid;
use keepright_types::persistent::Vector;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};

/// The part of a history that follows its first unreadable transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(bound = "P: crate::Serializable")]
pub struct Corruption<P: Payload> {
    /// The intact transactions, in ascending order and without overlaps.
    pub runs: Vec<Run<P::Txn>>,
    /// The last transaction that the server may have acknowledged. No run extends beyond it.
    pub end: Zxid,
}

/// Consecutive transactions of a history.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Run<T: Clone> {
    /// The zxid of the transaction before the first entry.
    pub after: Zxid,
    /// The transactions.
    pub entries: Vector<Entry<T>>,
}

/// Consecutive transactions that are missing from a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Gap {
    /// The zxid of the transaction before the gap.
    pub after: Zxid,
    /// The zxid of the last missing transaction.
    pub through: Zxid,
}

impl Gap {
    /// Formats gaps as a comma-separated list.
    pub fn list(gaps: &[Self]) -> String {
        Vec::from_iter(gaps.iter().map(Self::to_string)).join(", ")
    }
}

/// Formats the zxids in hexadecimal, as in the names of ZooKeeper's files.
impl Display for Gap {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let after = self.after.0;
        let through = self.through.0;
        let first = after.saturating_add(1);
        if first == through {
            write!(f, "0x{through:x}")
        } else if self.after.epoch() == self.through.epoch() {
            write!(f, "0x{first:x} to 0x{through:x}")
        } else {
            write!(f, "after 0x{after:x} up to 0x{through:x}")
        }
    }
}

impl<T: Clone> Run<T> {
    /// Returns the zxid at which the run ends.
    pub fn last_zxid(&self) -> Zxid {
        self.entries.last().map_or(self.after, |entry| entry.zxid)
    }

    /// Returns the part of this run that lies in `gap`.
    pub(crate) fn within(&self, gap: Gap) -> Self {
        let first = self.count_up_to(gap.after);
        let mut entries = self.entries.skip(first);
        entries.truncate(self.count_up_to(gap.through) - first);
        let after = self.after.max(gap.after);
        Self { after, entries }
    }

    /// Returns the number of entries up to `zxid`.
    pub(crate) fn count_up_to(&self, zxid: Zxid) -> usize {
        match self.entries.binary_search_by_key(&zxid, |entry| entry.zxid) {
            Ok(index) => index + 1,
            Err(index) => index,
        }
    }
}
