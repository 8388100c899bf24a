//! The scenarios in which clients keep their connections during an election.
//!
//! Spec: `spec/service/elections-and-clients.md`.

use super::{BASE, PAIR, WATCH, WITH_OBSERVER, WRITE, clients};
use crate::replica::scenario::Fault::{Crash, Partition, Reconnect, Tick, Timeout};
use crate::replica::scenario::kinds::{COMMITS, PROPOSALS, SERVICE};
use crate::replica::scenario::{Scenario, Suspects};
use crate::script::Op::Sync;
use crate::script::{Script, client, without_reconnect};

/// The default field values for a scenario with real time.
const TIMED: Scenario = Scenario {
    configure: crate::replica::time::configure,
    is_timed: true,
    ..BASE
};

pub const IN_FLIGHT: Scenario = Scenario {
    name: "in_flight",
    about: "a follower's client has two writes in flight through several elections",
    workload: clients(&[without_reconnect(1, 2).sends(&[WRITE, WRITE])]),
    unreliable: PROPOSALS,
    only_at: Some(1),
    suspects: Suspects::Any,
    faults: &[(Timeout, 2)],
    ..PAIR
};

pub const STEP_DOWN: Scenario = Scenario {
    name: "step_down",
    about: "a leader's client has two writes in flight when the leader is isolated",
    workload: clients(&[without_reconnect(3, 2).sends(&[WRITE, WRITE])]),
    suspects: Suspects::LostPeer,
    faulty: &[3],
    faults: &[(Partition, 1), (Timeout, 3)],
    ..BASE
};

pub const SKIPPED: Scenario = Scenario {
    name: "skipped",
    about: "a snapshot skips a write whose client is still waiting",
    configure: |service, zab| (service.snap_count, zab.retain) = (1, 0),
    workload: clients(&[
        without_reconnect(1, 2).sends(&[WRITE, WRITE]),
        without_reconnect(3, 1).sends(&[WRITE]),
    ]),
    unreliable: COMMITS,
    only_at: Some(1),
    suspects: Suspects::LostPeer,
    faulty: &[1],
    faults: &[(Partition, 1), (Timeout, 1)],
    ..BASE
};

pub const MOVED_AWAY: Scenario = Scenario {
    name: "moved_away",
    about: "a snapshot skips the move of a session that has writes in flight",
    configure: |service, zab| (service.snap_count, zab.retain) = (1, 0),
    workload: clients(&[client(1, 1).sends(&[WRITE, WRITE])]),
    suspects: Suspects::LostPeer,
    moves: true,
    faulty: &[1],
    faults: &[(Partition, 1), (Timeout, 1), (Reconnect, 1)],
    ..BASE
};

pub const WAITING: Scenario = Scenario {
    name: "waiting",
    about: "a client connects to a server that is waiting for a leader",
    workload: clients(&[client(2, 1).sends(&[WATCH, WRITE])]),
    connects_early: true,
    faulty: &[2],
    ticking: &[1],
    faults: &[(Crash, 1), (Timeout, 1), (Reconnect, 1), (Tick, 2)],
    ..PAIR
};

pub const TWO_HOLDS: Scenario = Scenario {
    name: "two_holds",
    about: "a follower holds two connections twice, with ticks during and between the holds",
    configure: |service, _| {
        // A connection outlasts one tick of a hold, but not two.
        (
            service.min_session_timeout_ms,
            service.max_session_timeout_ms,
        ) = (5, 5);
    },
    workload: clients(&[
        without_reconnect(1, 1).sends(&[WRITE]),
        without_reconnect(1, 1),
    ]),
    suspects: Suspects::Any,
    ticking: &[1],
    faults: &[(Timeout, 2), (Tick, 3)],
    ..PAIR
};

pub const LEADER_HOLDS: Scenario = Scenario {
    name: "leader_holds",
    about: "a leader holds two connections twice, with ticks during and between the holds",
    workload: clients(&[
        without_reconnect(2, 1).sends(&[WRITE]),
        without_reconnect(2, 1),
    ]),
    ticking: &[2],
    ..TWO_HOLDS
};

pub const UNEQUAL_HOLDS: Scenario = Scenario {
    name: "unequal_holds",
    about: "a follower holds the connections of two sessions with different timeouts",
    configure: |service, _| {
        // The two limits and the two timeouts would each end a hold at a different tick.
        service.min_session_timeout_ms = 2;
        service.max_session_timeout_ms = 9;
    },
    workload: clients(&[
        Script {
            timeouts_ms: [3; 2],
            ..without_reconnect(1, 1)
        },
        Script {
            timeouts_ms: [8; 2],
            ..without_reconnect(1, 1)
        },
    ]),
    faults: &[(Timeout, 1), (Tick, 3)],
    ..TWO_HOLDS
};

pub const READ_ONLY_AGAIN: Scenario = Scenario {
    name: "read_only_again",
    about: "a server loses its leader twice, and can enter read-only mode each time",
    configure: |service, _| service.read_only_mode = true,
    workload: clients(&[without_reconnect(1, 1)]),
    faults: &[(Timeout, 2), (Tick, 8)],
    ..TWO_HOLDS
};

pub const LEASE: Scenario = Scenario {
    name: "lease",
    about: "in real time, the link of a follower fails repeatedly, and its session can expire",
    workload: clients(&[without_reconnect(1, 1)]),
    faulty: &[1],
    faults: &[(Partition, 2), (Timeout, 1)],
    ..TIMED
};

pub const OBSERVER_LEASE: Scenario = Scenario {
    name: "observer_lease",
    about: "in real time, an observer's renewals need the confirmation of a follower",
    members: |_| Some(WITH_OBSERVER),
    faulty: &[1, 2],
    faults: &[(Partition, 1)],
    ..LEASE
};

pub const LATE_GRANTS: Scenario = Scenario {
    name: "late_grants",
    about: "in real time, renewals and their grants are lost, delayed and duplicated",
    configure: crate::replica::time::configure,
    is_timed: true,
    workload: clients(&[without_reconnect(1, 1)]),
    unreliable: SERVICE,
    ..PAIR
};

pub const LEADER_LEASE: Scenario = Scenario {
    name: "leader_lease",
    about: "in real time, a new leader expires a session of the isolated leader",
    workload: clients(&[without_reconnect(3, 1)]),
    suspects: Suspects::LostPeer,
    faulty: &[3],
    faults: &[(Partition, 1), (Timeout, 2)],
    ..TIMED
};

pub const CLOSING: Scenario = Scenario {
    name: "closing",
    about: "servers close their connections at an election, as ZooKeeper does",
    configure: |service, _| service.hold_connections = false,
    workload: clients(&[client(1, 1).sends(&[WRITE])]),
    suspects: Suspects::Any,
    faults: &[(Timeout, 1), (Reconnect, 1)],
    ..PAIR
};

pub const DEPOSED: Scenario = Scenario {
    name: "deposed",
    about: "a leader is replaced between two syncs, and confirmations of the first arrive late",
    workload: clients(&[
        without_reconnect(3, 1).sends(&[Sync("/a"), Sync("/a")]),
        without_reconnect(2, 1).sends(&[WRITE]),
    ]),
    unreliable: SERVICE,
    only_at: Some(3),
    faulty: &[3],
    faults: &[(Partition, 1), (Timeout, 2)],
    ..BASE
};

pub const HELD_SYNCS: Scenario = Scenario {
    name: "held_syncs",
    about: "the syncs of an observer's client share rounds, and continue across an election",
    members: |_| Some(WITH_OBSERVER),
    workload: clients(&[
        without_reconnect(1, 2).sends(&[Sync("/a"), Sync("/a")]),
        without_reconnect(3, 1).sends(&[WRITE]),
    ]),
    unreliable: SERVICE | COMMITS,
    only_at: Some(1),
    suspects: Suspects::Any,
    faults: &[(Timeout, 1)],
    ..BASE
};
