//! The scenarios on Zab, and their recorded bounds.
//!
//! The first three make all messages unreliable, except for statuses. Each other scenario does that
//! only for the messages that matter to its subject, which keeps it small. Unless a scenario starts
//! empty, the server with the highest id leads at first.
//!
//! Spec: `spec/verification/service-model.md`.

use super::line;
use crate::service::bounds::Bounds;
use crate::service::bounds::Fault::{self, Crash, Partition, Reconnect, Retransmit, Tick, Timeout};
use crate::service::scenario::kinds::{self, ACKS, COMMITS, PROPOSALS, SERVICE};
use crate::service::scenario::{EMPTY, Layer, Scenario, Suspects};
use crate::service::script::Op::{
    self, Create, Get, MoveLeader, Permit, Reconfigure, Set, Sync, Watch,
};
use crate::service::script::{
    Access, EPHEMERAL, Feature, MembershipChange, PERSISTENT, WatchKind, client, operator,
    privileged, without_reconnect,
};
use keepright_service::forwarding::Limits;
use keepright_types::ServerId;
use keepright_zab::FlowControl;

/// Returns the bounds of the scenario called `name` that allow exactly these faults.
///
/// # Panics
/// Panics if there is no such scenario.
pub const fn bounds(name: &str, faults: &[Fault]) -> Bounds {
    Bounds::of(ALL, name, faults)
}

/// The recorded configurations.
pub const RECORDED: &[Bounds] = &[
    bounds("failover", &[Crash, Timeout, Timeout]),
    bounds("suspicion", &[Timeout]),
    bounds("first_start", &[]),
    bounds("elections", &[Crash, Timeout, Reconnect]),
    bounds("in_flight", &[Timeout, Timeout]),
    bounds("skipped", &[Partition, Timeout]),
    bounds("waiting", &[Crash, Timeout, Reconnect, Tick, Tick]),
    bounds("two_holds", &[Timeout, Timeout]).with(Tick, 3),
    bounds("backlog", &[Timeout]),
    bounds("closing", &[Timeout, Reconnect]),
    bounds("streams", &[Timeout, Reconnect]),
    bounds("early_writes", &[Crash, Reconnect]),
    bounds("window", &[Retransmit]),
    bounds("bytes", &[Partition, Partition]).with(Retransmit, 3),
    bounds("lag", &[]).with(Tick, 6),
    bounds("gaps", &[Crash, Reconnect, Retransmit, Retransmit]),
    bounds("sync", &[Partition, Timeout, Timeout, Reconnect]),
    bounds("rounds", &[Crash, Reconnect]),
    bounds("large_quorum", &[]),
    bounds("read_only", &[Crash, Partition, Timeout]).with(Tick, 5),
    bounds("snapshot_size", &[Crash, Reconnect]),
    bounds("recovery", &[Crash]),
    bounds("expiry", &[Crash, Reconnect]).with(Tick, 5),
    bounds("transfer", &[]),
    bounds("invalid", &[]),
    bounds("shrink", &[Crash, Tick]),
    bounds("rivals", &[Tick, Tick]),
    bounds("assign", &[]),
    bounds("watchers", &[Crash, Reconnect]),
];

/// The default field values: three voters and a timely network.
pub const BASE: Scenario = Scenario {
    layer: Layer::Zab,
    unreliable: 0,
    ..EMPTY
};
/// The default field values for two voters.
const PAIR: Scenario = Scenario { servers: 2, ..BASE };

/// All scenarios.
pub static ALL: &[Scenario] = &[
    Scenario {
        name: "failover",
        about: "a write, a crash and an election; only statuses are reliable",
        clients: &[client(1, 1).sends(&[WRITE])],
        unreliable: kinds::ALL,
        ..BASE
    },
    Scenario {
        name: "suspicion",
        about: "a server times out a peer that works; only statuses are reliable",
        clients: &[client(1, 1).sends(&[WRITE])],
        unreliable: kinds::ALL,
        suspects: Suspects::Any,
        ..BASE
    },
    Scenario {
        name: "first_start",
        about: "two servers start with empty disks, and a client connects as early as it can",
        znodes: &[],
        clients: &[client(1, 1).sends(&[Create("/a", PERSISTENT)])],
        starts_empty: true,
        unreliable: kinds::ALL,
        ..PAIR
    },
    Scenario {
        name: "elections",
        about: "a client writes and reads across several elections",
        clients: &[client(1, 1).sends(&[WRITE, READ])],
        suspects: Suspects::Any,
        ..BASE
    },
    Scenario {
        name: "in_flight",
        about: "a follower's client has two writes in flight through several elections",
        clients: &[without_reconnect(1, 2).sends(&[WRITE, WRITE])],
        unreliable: PROPOSALS,
        only_at: Some(1),
        suspects: Suspects::Any,
        ..PAIR
    },
    Scenario {
        name: "skipped",
        about: "a snapshot skips a write whose client is still waiting",
        configure: |service, zab| (service.snap_count, zab.retain) = (1, 0),
        clients: &[
            without_reconnect(1, 2).sends(&[WRITE, WRITE]),
            without_reconnect(3, 1).sends(&[WRITE]),
        ],
        unreliable: COMMITS,
        only_at: Some(1),
        suspects: Suspects::LostPeer,
        faulty: Some(&[1]),
        ..BASE
    },
    Scenario {
        name: "waiting",
        about: "a client connects to a server that is waiting for a leader",
        clients: &[client(2, 1).sends(&[WATCH, WRITE])],
        connects_early: true,
        faulty: Some(&[2]),
        ticking: &[1],
        ..PAIR
    },
    Scenario {
        name: "two_holds",
        about: "a follower holds two connections twice, with ticks during and between the holds",
        configure: |service, _| {
            // A connection outlasts one tick of a hold, but not two.
            service.min_session_timeout_ms = 2;
            service.max_session_timeout_ms = 2;
        },
        clients: &[
            without_reconnect(1, 1).sends(&[WRITE]),
            without_reconnect(1, 1),
        ],
        suspects: Suspects::Any,
        ticking: &[1],
        ..PAIR
    },
    Scenario {
        name: "backlog",
        about: "jobs pause after each item, so that committed transactions wait to be applied",
        feature: Some(Feature::Slices),
        clients: &[without_reconnect(1, 3).sends(&[WATCH, WRITE, WRITE, READ])],
        unreliable: COMMITS,
        only_at: Some(1),
        suspects: Suspects::Any,
        ..PAIR
    },
    Scenario {
        name: "closing",
        about: "servers close their connections at an election, as ZooKeeper does",
        configure: |service, _| service.hold_connections = false,
        clients: &[client(1, 1).sends(&[WRITE, READ, Set("/a", 7)])],
        suspects: Suspects::Any,
        ..PAIR
    },
    Scenario {
        name: "streams",
        about: "messages of earlier forwarding streams arrive late",
        clients: &[client(1, 2).sends(&[WRITE, WRITE])],
        unreliable: SERVICE,
        suspects: Suspects::Any,
        ..PAIR
    },
    Scenario {
        name: "early_writes",
        about: "a write that has overtaken another one outlives its stream",
        znodes: &[],
        clients: &[client(1, 2).sends(&[WRITE, WRITE, WRITE])],
        unreliable: SERVICE,
        faulty: Some(&[1]),
        ..PAIR
    },
    Scenario {
        name: "window",
        about: "forwarded writes exceed the window, are lost, and are acknowledged in batches",
        configure: |service, _| {
            service.forwarding = Limits {
                window_writes: 2,
                burst_writes: 1,
                ..Limits::default()
            };
        },
        clients: &[client(1, 3).sends(&[WRITE, WRITE, WRITE])],
        unreliable: SERVICE,
        batches: true,
        ..PAIR
    },
    Scenario {
        name: "bytes",
        about: "forwarded writes exceed the limits in bytes",
        configure: |service, _| {
            let window_bytes = 2 * WRITE_BYTES;
            let burst_bytes = WRITE_BYTES - 1;
            service.forwarding = Limits {
                window_bytes,
                burst_bytes,
                ..Limits::default()
            };
        },
        clients: &[client(1, 4).sends(&[WRITE, WRITE, WRITE, WRITE])],
        faulty: Some(&[1]),
        ..PAIR
    },
    Scenario {
        name: "lag",
        about: "a follower falls behind, stops serving and catches up",
        clients: &[without_reconnect(3, 1).sends(&[WRITE, WRITE]), client(1, 1)],
        unreliable: PROPOSALS | COMMITS,
        only_at: Some(1),
        ticking: &[1],
        ..BASE
    },
    Scenario {
        name: "gaps",
        about: "with flow control, an observer fetches the transactions that it has missed",
        has_observer: true,
        configure: |_, zab| zab.flow_control = Some(FlowControl::default()),
        clients: &[client(1, 3).sends(&[WRITE, WRITE, READ])],
        unreliable: PROPOSALS | COMMITS,
        only_at: Some(1),
        faulty: Some(&[1]),
        ..BASE
    },
    Scenario {
        name: "sync",
        about: "one client reads after a sync while another writes, and a leader is isolated",
        clients: &[
            client(2, 1).sends(&[WRITE]),
            client(3, 2).sends(&[Sync("/a"), READ]),
        ],
        faulty: Some(&[3]),
        ..BASE
    },
    Scenario {
        name: "rounds",
        about: "the messages that confirm quorum reads arrive late, also after a restart",
        feature: Some(Feature::QuorumReads),
        clients: &[
            client(1, 2).sends(&[READ, READ]),
            without_reconnect(3, 2).sends(&[READ, WRITE]),
        ],
        unreliable: SERVICE | COMMITS,
        only_at: Some(1),
        faulty: Some(&[1]),
        ..BASE
    },
    Scenario {
        name: "large_quorum",
        about: "syncs and a write need the responses of two followers, as with five voters",
        groups: "group.1=1,group.2=2:3",
        clients: &[
            without_reconnect(1, 1).sends(&[Sync("/a")]),
            without_reconnect(3, 1).sends(&[WRITE, Sync("/a")]),
        ],
        unreliable: SERVICE,
        ..BASE
    },
    Scenario {
        name: "read_only",
        about: "an isolated server enters and leaves read-only mode",
        configure: |service, _| service.read_only_mode = true,
        clients: &[client(1, 1).sends(&[WRITE])],
        faulty: Some(&[1]),
        ticking: &[1],
        ..BASE
    },
    Scenario {
        name: "snapshot_size",
        about: "the size of the transactions makes snapshots due, and a server restarts",
        configure: |service, zab| (service.snap_count, service.snap_size, zab.retain) = (6, 9, 1),
        clients: &[client(1, 1).sends(&[WRITE, WRITE, WRITE, WRITE])],
        ..PAIR
    },
    Scenario {
        name: "recovery",
        about: "a crash loses pending saves",
        clients: &[client(1, 2).sends(&[WRITE, WRITE])],
        pending_saves: true,
        ..PAIR
    },
    Scenario {
        name: "expiry",
        about: "sessions time out, or are kept alive by pings, across an election",
        configure: |service, _| {
            service.min_session_timeout_ms = 1;
            service.max_session_timeout_ms = 1;
        },
        clients: &[
            client(1, 1),
            without_reconnect(2, 1).sends(&[Create("/e", EPHEMERAL)]),
        ],
        pings: true,
        faulty: Some(&[2]),
        ticking: &[1, 2],
        ..PAIR
    },
    Scenario {
        name: "transfer",
        about: "an operator moves the leadership to a given server",
        clients: &[operator(3, 1).sends(&[move_to(3), move_to(4), move_to(1)])],
        ..BASE
    },
    Scenario {
        name: "invalid",
        about: "reconfigurations that are malformed, outdated, too small or not permitted",
        clients: &[
            operator(3, 1).sends(&[
                Reconfigure(&change("remove 1 and 2", "", "1, 2")),
                Reconfigure(&change("add nonsense", "nonsense", "")),
                Reconfigure(&MembershipChange {
                    version: 7,
                    ..change("remove 1 at version 7", "", "1")
                }),
                DEMOTE_1_AT_FIRST_VERSION,
                DEMOTE_1_AT_FIRST_VERSION,
            ]),
            without_reconnect(2, 1).sends(&[
                REMOVE_1,
                Reconfigure(&change(
                    "replace 1 and 2",
                    "server.4=d:1:2;9,server.5=e:1:2;9",
                    "1,2",
                )),
            ]),
        ],
        ..BASE
    },
    Scenario {
        name: "shrink",
        about: "an operator removes the leader, and writes behind the request",
        clients: &[operator(1, 3).sends(&[REMOVE_3, WRITE, WRITE])],
        unreliable: ACKS,
        only_at: Some(2),
        faulty: Some(&[3]),
        ticking: &[3],
        ..BASE
    },
    Scenario {
        name: "rivals",
        about: "two operators reconfigure and move the leader at the same time",
        has_observer: true,
        clients: &[
            operator(3, 1).sends(&[PROMOTE_1]),
            operator(2, 1).sends(&[ADD_4, move_to(1)]),
        ],
        unreliable: ACKS,
        only_at: Some(2),
        ticking: &[3],
        ..BASE
    },
    BASE.family(
        "assign",
        "each assignment of roles, as a change and as a complete list",
        1,
        assignments,
    ),
    WATCHERS.family(
        "watchers",
        "each kind of watch, with a visible and a hidden change",
        2,
        watchers,
    ),
];

const WATCHERS: Scenario = Scenario {
    faulty: Some(&[1]),
    ..BASE
};

fn watchers() -> Vec<Scenario> {
    const WATCHES: [&[Op]; 2] = [&[WATCH, READ], &[Watch("/a", WatchKind::Persistent), READ]];
    const CHANGES: [&[Op]; 2] = [&[WRITE], &[Permit("/a", Access::Restricted), WRITE]];
    product!(watch in WATCHES, change in CHANGES => {
        let clients = vec![client(1, 1).sends(watch), privileged(3, 1).sends(change)].leak();
        Scenario { clients, ..WATCHERS }
    })
}

/// Makes each server a voter or an observer, or removes it.
fn assignments() -> Vec<Scenario> {
    let roles = |id| [line(id, false), line(id, true), String::new()];
    product!(one in roles(1), two in roles(2), three in roles(3), is_list in [false, true] => {
        let lines = &*format!("{one}{two}{three},").leak();
        let request = if is_list {
            MembershipChange { members: lines, ..change(format!("set {lines}").leak(), "", "") }
        } else {
            change(format!("replace all by {lines}").leak(), lines, "1,2,3")
        };
        let ops = vec![Reconfigure(Box::leak(Box::new(request)))].leak();
        Scenario { clients: vec![operator(3, 1).sends(ops)].leak(), ..BASE }
    })
}

const WRITE: Op = Set("/a", -1);
const READ: Op = Get("/a", false);
const WATCH: Op = Get("/a", true);
/// The size of [`WRITE`] in bytes, as the window of forwarded writes counts it.
const WRITE_BYTES: usize = 3;
const WITH_OBSERVER: &str = "server.1=a:1:2:observer;9,server.2=b:1:2;9,server.3=c:1:2;9";
/// The version of the first member list. The first leader writes it after the ensemble's secret.
const FIRST_VERSION: i64 = 0x1_0000_0002;
const ADD_4: Op = Reconfigure(&change("add 4", "server.4=d:1:2;9", ""));
const PROMOTE_1: Op = Reconfigure(&change("promote 1", "server.1=a:1:2;9", ""));
const REMOVE_1: Op = Reconfigure(&change("remove 1", "", "1"));
const REMOVE_3: Op = Reconfigure(&change("remove 3", "", "3"));
const DEMOTE_1_AT_FIRST_VERSION: Op = Reconfigure(&MembershipChange {
    version: FIRST_VERSION,
    members: WITH_OBSERVER,
    ..change("demote 1 at version 1.2", "", "2")
});

const fn change(
    name: &'static str,
    joining: &'static str,
    leaving: &'static str,
) -> MembershipChange {
    MembershipChange {
        name,
        joining,
        leaving,
        members: "",
        version: -1,
    }
}

const fn move_to(id: u8) -> Op {
    MoveLeader(Some(ServerId(id as u64)))
}
