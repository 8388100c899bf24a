//! Sizes of messages: the last one, and the extremes.
//!
//! Spec: `spec/6-server.md`, "Metrics". What it must never do: say 0 where there was no message.

use super::Latency;

/// Sizes in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sizes {
    last: u64,
    all: Latency,
}

impl Sizes {
    pub fn add(&mut self, bytes: u64) {
        self.last = bytes;
        self.all.add(bytes);
    }

    /// The last, the least and the largest; -1 each if there were none, as in ZooKeeper.
    pub fn shown(&self) -> [i64; 3] {
        match self.all.count {
            0 => [-1; 3],
            _ => [self.last, self.all.least, self.all.most].map(|size| size as i64),
        }
    }
}
