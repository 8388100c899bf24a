//! Tracks the last, smallest and largest size of a kind of message.
//!
//! Spec: `spec/server/monitoring.md`.

use super::Aggregate;

/// Message sizes in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    last: u64,
    all: Aggregate,
}

impl Sizes {
    /// Records the size of a message.
    pub fn add(&mut self, bytes: u64) {
        self.last = bytes;
        self.all.add(bytes);
    }

    /// Returns the last, minimum and maximum size. As in ZooKeeper, all are -1 before the first
    /// message.
    pub fn shown(&self) -> [i64; 3] {
        match self.all.count {
            0 => [-1; 3],
            _ => [self.last, self.all.min, self.all.max].map(|size| size as i64),
        }
    }
}
