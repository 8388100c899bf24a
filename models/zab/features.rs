//! Feature flags for building small configurations that combine many kinds of events. A test in
//! `events.rs` checks that the catalogue covers every triple of features.

use super::bounds::{Bounds, Reconfiguration, Weights};

pub const OBSERVER: u16 = 1;
pub const SNAPSHOT: u16 = 1 << 1;
pub const WIPE: u16 = 1 << 2;
pub const LINK_FAILURE: u16 = 1 << 3;
pub const OUTAGE: u16 = 1 << 4;
pub const PENDING: u16 = 1 << 5;
/// A disk error. It implies pending saves.
pub const DISK_ERROR: u16 = 1 << 6 | PENDING;
/// Each write is the last one of its epoch.
pub const COUNTER: u16 = 1 << 7;
/// The first server has vote weight 2.
pub const WEIGHTS: u16 = 1 << 8;
/// The first write is a reconfiguration. It adds a server to an ensemble of one, removes the second
/// server of two, or removes the first server of three.
pub const RECONFIG: u16 = 1 << 9;

/// Returns bounds with the given numbers of servers and writes, and a budget of 1 for each selected
/// feature.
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
