//! Finds the 32-bit counters of znodes that are near their end.
//!
//! The tree has an index of such znodes, which it also builds when it loads a snapshot.
//!
//! Spec: `spec/server/monitoring.md`, "Alarms".

use super::node::Metadata;

/// A counter is near its end if at most this many steps remain, which is a tenth of its range.
pub const COUNTER_MARGIN: u32 = i32::MAX as u32 / 10;

/// A counter of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    /// The number of the next sequential child. It stops at `i32::MAX`.
    Sequence,
    /// The version of the data. It becomes negative after `i32::MAX`, and repeats its values
    /// after -2.
    Version,
    /// The version of the ACL, which behaves like that of the data.
    AclVersion,
}

/// Returns the version of a znode's data or ACL after one more change. It skips -1, which in a
/// request means "any version" (ZOOKEEPER-4743).
pub fn version_after(version: i32) -> i32 {
    match version.wrapping_add(1) {
        -1 => 0,
        next => next,
    }
}

impl Metadata {
    /// Iterates over the counters that are near their end, with their values.
    pub fn ending_counters(&self) -> impl Iterator<Item = (Counter, i32)> + use<> {
        let all = [
            (Counter::Sequence, self.cversion),
            (Counter::Version, self.version),
            (Counter::AclVersion, self.aversion),
        ];
        all.into_iter().filter(|(_, value)| is_ending(*value))
    }

    pub(super) fn has_ending_counter(&self) -> bool {
        is_ending(self.cversion) || is_ending(self.version) || is_ending(self.aversion)
    }
}

fn is_ending(value: i32) -> bool {
    // The versions of `/zookeeper/config` stay at -1.
    let end = if value < -1 { -1 } else { i32::MAX };
    end.abs_diff(value) <= COUNTER_MARGIN
}
