//! The scenarios in which one server has a corrupt tree.
//!
//! Spec: `spec/verification/replica-model.md`.

use super::{BASE, WRITE, clients};
use crate::replica::scenario::Fault::{Crash, Partition, Reconnect, Tick, Timeout};
use crate::replica::scenario::{Scenario, Start, Suspects};
use crate::script::client;

pub const BAD_LEADER: Scenario = Scenario {
    name: "bad_leader",
    about: "the server that wins the election has a corrupt snapshot",
    workload: clients(&[client(1, 1).sends(&[WRITE])]),
    start: Start::Corrupt(3),
    faults: &[(Reconnect, 1)],
    ..BASE
};

pub const BAD_FOLLOWER: Scenario = Scenario {
    name: "bad_follower",
    about: "a follower has a corrupt snapshot, and must not serve it even in read-only mode",
    configure: |service, _| service.read_only_mode = true,
    workload: clients(&[client(2, 1).sends(&[WRITE])]),
    start: Start::Corrupt(1),
    ticking: &[1],
    faults: &[(Reconnect, 1), (Tick, 4)],
    ..BASE
};

pub const REPAIR: Scenario = Scenario {
    name: "repair",
    about: "a snapshot from the leader replaces the corrupt tree of a follower",
    configure: |service, zab| (service.snap_count, zab.retain) = (1, 0),
    workload: clients(&[client(2, 1).sends(&[WRITE])]),
    start: Start::Corrupt(1),
    // The leader keeps its log for a follower until it times that follower out.
    suspects: Suspects::LostPeer,
    faulty: &[1],
    faults: &[(Partition, 1), (Timeout, 1), (Reconnect, 1)],
    ..BASE
};

pub const BAD_SUCCESSOR: Scenario = Scenario {
    name: "bad_successor",
    about: "a follower that has detected its corrupt tree wins the next election",
    workload: clients(&[client(1, 1).sends(&[WRITE])]),
    start: Start::Corrupt(2),
    faulty: &[3],
    faults: &[(Crash, 1), (Timeout, 2), (Reconnect, 1)],
    ..BASE
};
