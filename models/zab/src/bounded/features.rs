//! Feature flags, which are a short notation for bounds.

use super::bounds::{Bounds, Weights};

/// One observer.
pub const OBSERVER: u16 = 1;
/// One snapshot.
pub const SNAPSHOT: u16 = 1 << 1;
/// One replaced disk.
pub const WIPE: u16 = 1 << 2;
/// One link failure.
pub const LINK_FAILURE: u16 = 1 << 3;
/// One power outage.
pub const OUTAGE: u16 = 1 << 4;
/// Saves become durable in a later step.
pub const PENDING: u16 = 1 << 5;
/// One disk error. It implies pending saves.
pub const DISK_ERROR: u16 = 1 << 6 | PENDING;
/// Each write is the last one of its epoch.
pub const COUNTER: u16 = 1 << 7;
/// The first server has vote weight 2.
pub const WEIGHTS: u16 = 1 << 8;
/// The first write is a reconfiguration. It adds a server to an ensemble of one, removes the second
/// server of two, or removes the first server of three.
pub const RECONFIG: u16 = 1 << 9;
/// Each write is a batch of two transactions.
pub const BATCHES: u16 = 1 << 10;

impl Bounds {
    /// Adds the selected features.
    pub const fn with(mut self, features: u16) -> Self {
        const fn has(features: u16, feature: u16) -> bool {
            features & feature == feature
        }
        self.observers += has(features, OBSERVER) as u8;
        self.snapshots += has(features, SNAPSHOT) as u8;
        self.wipes += has(features, WIPE) as u8;
        self.link_failures += has(features, LINK_FAILURE) as u8;
        self.outages += has(features, OUTAGE) as u8;
        self.disk_errors += has(features, DISK_ERROR) as u8;
        self.pending_saves |= has(features, PENDING);
        self.batches |= has(features, BATCHES);
        if has(features, COUNTER) {
            self.max_counter = 1;
        }
        if has(features, WEIGHTS) {
            self.weights = Weights::of_three([2, 1, 1]);
        }
        match self.servers {
            _ if !has(features, RECONFIG) => self,
            1 => self.with_reconfiguration(1, 1, 2),
            2 => self.with_reconfiguration(1, 1, 1),
            _ => self.with_reconfiguration(1, 2, 3),
        }
    }
}
