//! The scenarios that random walks sample.
//!
//! Spec: `spec/verification/replica-model.md`.

use super::{
    ADD_3, BASE, FIVE, PROMOTE_1, READ, REMOVE_3, WATCH, WITH_OBSERVER, WRITE, change, clients,
    move_to, operator,
};
use crate::replica::scenario::Fault::{
    Crash, Partition, Reconnect, Report, Retransmit, Tick, Timeout,
};
use crate::replica::scenario::kinds::{ACKS, COMMITS, PROPOSALS, SERVICE};
use crate::replica::scenario::{Scenario, Suspects};
use crate::script::Op::{MoveLeader, Reconfigure, Sync};
use crate::script::{self, client};
use service::Input;
use zab::FlowControl;

pub const CLIENTS: Scenario = Scenario {
    name: "walk_clients",
    about: "random walks with two clients, snapshots, batches and all kinds of faults",
    configure: |service, zab| {
        (service.snap_count, service.share_interval) = (5, 2);
        (zab.retain, zab.max_batch_bytes) = (1, usize::MAX);
        zab.flow_control = Some(FlowControl::default());
    },
    workload: clients(&[
        client(1, 3).sends(&[WRITE, WATCH, WRITE, Sync("/a"), READ, WRITE]),
        client(3, 2).sends(&[WATCH, WRITE, Sync("/a"), READ, WRITE, WRITE]),
    ]),
    unreliable: SERVICE | PROPOSALS,
    pending_saves: true,
    batches: true,
    pipelines: true,
    suspects: Suspects::Any,
    ticking: &[1, 2, 3],
    walks: 10,
    faults: &[
        (Crash, 3),
        (Partition, 2),
        (Timeout, 6),
        (Reconnect, 4),
        (Retransmit, 40),
        (Tick, 12),
    ],
    ..BASE
};

pub const OPTIONS: Scenario = Scenario {
    name: "walk_options",
    about: "random walks with an observer, quorum reads, read-only mode and short epochs",
    members: |_| Some(WITH_OBSERVER),
    configure: |service, zab| {
        (service.reads_through_quorum, service.read_only_mode) = (true, true);
        (service.hold_connections, zab.max_counter) = (service.sid.0 != 2, 7);
    },
    workload: script::Scenario {
        feature: Some(script::Feature::QuorumReads),
        ..CLIENTS.workload
    },
    unreliable: COMMITS,
    ..CLIENTS
};

pub const ROLES: Scenario = Scenario {
    name: "walk_roles",
    about: "random walks in which an operator changes roles and leaders, with snapshots",
    members: |_| Some(WITH_OBSERVER),
    configure: |service, zab| (service.snap_count, zab.retain) = (5, 4),
    workload: clients(&[
        operator(2, 2).sends(&[
            PROMOTE_1,
            move_to(1),
            REMOVE_3,
            WRITE,
            ADD_3,
            MoveLeader(None),
        ]),
        client(1, 2).sends(&[WATCH, WRITE, Sync("/a"), READ, WRITE]),
    ]),
    unreliable: 0,
    pipelines: false,
    reports: || vec![Input::Stopping],
    faults: &[
        (Crash, 3),
        (Partition, 2),
        (Timeout, 6),
        (Reconnect, 4),
        (Tick, 12),
        (Report, 1),
    ],
    ..CLIENTS
};

pub const FIVE_SERVERS: Scenario = Scenario {
    name: "walk_five",
    about: "random walks in which an operator reconfigures five servers",
    servers: 5,
    members: |_| Some(FIVE),
    workload: clients(&[
        operator(2, 1).sends(&[
            Reconfigure(&change(
                "demote 5, remove 3",
                "server.5=e:1:2:observer;9",
                "3",
            )),
            move_to(1),
            Reconfigure(&change("restore all", FIVE, "")),
            WRITE,
        ]),
        client(5, 2).sends(&[WRITE, Sync("/a"), WATCH, WRITE, Sync("/a"), READ]),
    ]),
    unreliable: ACKS,
    only_at: Some(4),
    pending_saves: false,
    faulty: &[1, 3, 5],
    ticking: &[1, 4, 5],
    walks: 6,
    ..ROLES
};
