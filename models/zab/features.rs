//! Small ensembles in which many kinds of events meet: `events.rs` holds that every three do somewhere.

use super::bounds::{Bounds, Reconfiguration, Weights};

pub const OBSERVER: u16 = 1;
pub const SNAPSHOT: u16 = 1 << 1;
pub const WIPE: u16 = 1 << 2;
pub const LINK_FAILURE: u16 = 1 << 3;
pub const OUTAGE: u16 = 1 << 4;
pub const PENDING: u16 = 1 << 5;
/// It takes a pending save.
pub const DISK_ERROR: u16 = 1 << 6 | PENDING;
/// Each write is the last one of its epoch.
pub const COUNTER: u16 = 1 << 7;
/// The vote of the first server counts twice.
pub const WEIGHTS: u16 = 1 << 8;
/// The first write adds a second server to one, removes the second of two, or the first of three.
pub const RECONFIG: u16 = 1 << 9;

/// So many servers and writes, and one of each of some kinds of events.
pub const fn with_features(servers: u8, writes: u8, features: u16) -> Bounds {
    const fn has(features: u16, feature: u16) -> bool {
        features & feature == feature
    }
    let mut bounds = Bounds {
        observers: has(features, OBSERVER) as u8,
        snapshots: has(features, SNAPSHOT) as u8,
        wipes: has(features, WIPE) as u8,
        link_failures: has(features, LINK_FAILURE) as u8,
        outages: has(features, OUTAGE) as u8,
        disk_errors: has(features, DISK_ERROR) as u8,
        pending_saves: has(features, PENDING),
        ..Bounds::new(servers, writes, 0, 0)
    };
    if has(features, COUNTER) {
        bounds.max_counter = 1;
    }
    if has(features, WEIGHTS) {
        bounds.weights = Weights::of_three([2, 1, 1]);
    }
    if has(features, RECONFIG) {
        bounds.reconfigure = Some(match servers {
            1 => Reconfiguration::of_range(1, 1, 2),
            2 => Reconfiguration::of_range(1, 1, 1),
            _ => Reconfiguration::of_range(1, 2, 3),
        });
    }
    bounds
}
