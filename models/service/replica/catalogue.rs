//! The scenarios of the replica model.
//!
//! The first four have a fully unreliable network. Each other scenario makes only those messages
//! unreliable that matter to its subject, which keeps it small. Every invariant is checked in every
//! scenario. Unless a scenario starts empty, the server with the highest id leads at first.
//!
//! Spec: `spec/verification/replica-model.md`.

mod elections;
mod operators;
mod sampled;

use crate::replica::actor::WRITE_BYTES;
use crate::replica::scenario::Fault::{
    Crash, Partition, Reconnect, Report, Retransmit, Tick, Timeout,
};
use crate::replica::scenario::kinds::{self, COMMITS, PROPOSALS, SERVICE, SYNC};
use crate::replica::scenario::{Bounds, Scenario, Start, Suspects};
use crate::replica::step::incarnation;
use crate::replica::suffix::shown_members;
use crate::script::Op::{self, Create, Get, MoveLeader, Reconfigure, Set, Sync};
use crate::script::{self, MembershipChange, Script, client, privileged, without_reconnect};
use jute::CreateMode;
use members::{Address, Members, Move};
use service::Input;
use service::replica::{Restriction, State};
use service::requests::forward::Limits;
use types::ServerId;
use types::quorum::ServerSet;
use zab::{DiskHealth, FlowControl};

const WRITE: Op = Set("/a", -1);
const READ: Op = Get("/a", false);
const WATCH: Op = Get("/a", true);

const TWO: &str = "server.1=a:1:2;9,server.2=b:1:2;9";
const THREE: &str = "server.1=a:1:2;9,server.2=b:1:2;9,server.3=c:1:2;9";
pub(super) const FIVE: &str =
    "server.1=a:1:2;9,server.2=b:1:2;9,server.3=c:1:2;9,server.4=d:1:2;9,server.5=e:1:2;9";
const WITH_OBSERVER: &str = "server.1=a:1:2:observer;9,server.2=b:1:2;9,server.3=c:1:2;9";
/// A member list whose only quorum consists of all three servers.
const UNANIMOUS: &str = "server.1=a:1:2;9,server.2=b:1:2;9,server.3=c:1:2;9,group.1=1,group.2=2:3";
/// The member list of a server 3 that does not know its own address.
const WILDCARD: &str = "server.1=a:1:2;9,server.2=b:1:2;9,server.3=0.0.0.0:1:2;9";
/// The member list after server 1 has moved to another host.
const MOVED: &str = "server.1=z:1:2;9,server.2=b:1:2;9,server.3=c:1:2;9";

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

/// The version of the first member list. The first leader writes it after the ensemble's secret.
const FIRST_VERSION: i64 = 0x1_0000_0002;

const ADD_3: Op = Reconfigure(&change("add 3", "server.3=c:1:2;9", ""));
const ADD_4: Op = Reconfigure(&change("add 4", "server.4=d:1:2;9", ""));
const PROMOTE_1: Op = Reconfigure(&change("promote 1", "server.1=a:1:2;9", ""));
const REMOVE_1: Op = Reconfigure(&change("remove 1", "", "1"));
const REMOVE_3: Op = Reconfigure(&change("remove 3", "", "3"));
const DEMOTE_1_AT_FIRST_VERSION: Op = Reconfigure(&MembershipChange {
    version: FIRST_VERSION,
    members: WITH_OBSERVER,
    ..change("demote 1 at version 1.2", "", "2")
});

/// Returns a superuser that starts on `server`, has up to `window` requests in flight, and
/// reconnects.
const fn operator(server: u8, window: u8) -> Script {
    Script {
        returns: true,
        ..privileged(server, window)
    }
}

pub(crate) const fn clients(clients: &'static [Script]) -> script::Scenario {
    script::Scenario {
        clients,
        ..script::EMPTY
    }
}

const fn move_to(id: u8) -> Op {
    MoveLeader(Some(ServerId(id as u64)))
}

/// The default field values: three voters, a timely network, and no faults.
pub(super) const BASE: Scenario = Scenario {
    name: "",
    about: "",
    servers: 3,
    members: |_| Some(THREE),
    configure: |_, _| {},
    workload: script::EMPTY,
    choices: &[],
    start: Start::Serving,
    unreliable: 0,
    only_at: None,
    drops_obsolete: false,
    pending_saves: false,
    batches: false,
    pipelines: false,
    suspects: Suspects::LostLeader,
    moves: false,
    pings: false,
    connects_early: false,
    is_timed: false,
    faulty: &[1, 2, 3],
    ticking: &[],
    reports: Vec::new,
    goal: |_| None,
    walks: 0,
    faults: &[],
};

/// The default field values for two voters.
pub(crate) const PAIR: Scenario = Scenario {
    servers: 2,
    members: |_| Some(TWO),
    ..BASE
};

/// All scenarios.
pub const ALL: &[Scenario] = &[
    Scenario {
        name: "failover",
        about: "a write, a crash and an election; all messages are unreliable",
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        unreliable: kinds::ALL,
        drops_obsolete: true,
        faults: &[(Crash, 1), (Timeout, 2)],
        ..BASE
    },
    Scenario {
        name: "resume",
        about: "a client resumes its session after a crash; all messages are unreliable",
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        unreliable: kinds::ALL,
        drops_obsolete: true,
        faults: &[(Crash, 1), (Timeout, 1), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "suspicion",
        about: "a server times out a peer that works; all messages are unreliable",
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        unreliable: kinds::ALL,
        drops_obsolete: true,
        suspects: Suspects::Any,
        faults: &[(Timeout, 1)],
        ..BASE
    },
    Scenario {
        name: "first_start",
        about: "two servers start with empty disks, and a client connects as early as it can",
        workload: script::Scenario {
            znodes: &[],
            ..clients(&[client(1, 1).sends(&[Create("/a", CreateMode::Persistent)])])
        },
        start: Start::Empty,
        unreliable: kinds::ALL,
        faults: &[(Reconnect, 1)],
        ..PAIR
    },
    Scenario {
        name: "elections",
        about: "a client writes and reads across several elections",
        workload: clients(&[client(1, 1).sends(&[WRITE, READ])]),
        suspects: Suspects::Any,
        faults: &[(Crash, 1), (Timeout, 1), (Reconnect, 1)],
        ..BASE
    },
    elections::IN_FLIGHT,
    elections::STEP_DOWN,
    elections::SKIPPED,
    elections::MOVED_AWAY,
    elections::WAITING,
    elections::LEASE,
    elections::LEADER_LEASE,
    elections::OBSERVER_LEASE,
    elections::LATE_GRANTS,
    elections::CLOSING,
    Scenario {
        name: "streams",
        about: "messages of earlier forwarding streams arrive late",
        workload: clients(&[client(1, 2).sends(&[WRITE, WRITE])]),
        unreliable: SERVICE,
        suspects: Suspects::Any,
        faults: &[(Timeout, 1), (Reconnect, 1)],
        ..PAIR
    },
    Scenario {
        name: "incarnations",
        about: "messages of a crashed process arrive after those of its successor",
        workload: clients(&[client(1, 1).sends(&[WRITE, WRITE])]),
        unreliable: SERVICE,
        faults: &[(Crash, 1), (Reconnect, 2)],
        ..PAIR
    },
    Scenario {
        name: "early_writes",
        about: "a write that has overtaken another one outlives its stream",
        workload: script::Scenario {
            znodes: &[],
            ..clients(&[client(1, 2).sends(&[WRITE, WRITE, WRITE])])
        },
        unreliable: SERVICE,
        faulty: &[1],
        faults: &[(Crash, 1), (Reconnect, 1)],
        ..PAIR
    },
    Scenario {
        name: "rejection",
        about: "the leader mistakes the stream of a crashed process for a newer one",
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        unreliable: SERVICE,
        faulty: &[1],
        faults: &[(Crash, 2), (Reconnect, 2)],
        ..PAIR
    },
    Scenario {
        name: "moves",
        about: "a client moves between servers while its writes are in flight",
        workload: clients(&[client(1, 2).sends(&[WRITE, WATCH, WRITE])]),
        unreliable: SERVICE,
        moves: true,
        faults: &[(Reconnect, 1)],
        ..BASE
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
        workload: clients(&[client(1, 3).sends(&[WRITE, WRITE, WRITE])]),
        unreliable: SERVICE,
        batches: true,
        faults: &[(Retransmit, 1)],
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
        workload: clients(&[client(1, 4).sends(&[WRITE, WRITE, WRITE, WRITE])]),
        faulty: &[1],
        faults: &[(Partition, 2), (Retransmit, 3)],
        ..PAIR
    },
    Scenario {
        name: "reports",
        about: "the runtime reports congestion, transfers, a lost link and a stalled disk",
        workload: clients(&[client(1, 2).sends(&[WRITE, WRITE])]),
        faulty: &[1],
        reports: || {
            let leader = ServerSet::of(ServerId(3));
            vec![
                Input::Congested(leader.clone()),
                Input::Congested(ServerSet::of(ServerId(2))),
                Input::Transferring(leader),
                Input::Links(ServerSet::EMPTY),
                Input::Disk(DiskHealth::Stalled),
            ]
        },
        faults: &[(Partition, 1), (Retransmit, 2), (Report, 2)],
        ..BASE
    },
    Scenario {
        name: "lag",
        about: "a follower falls behind, stops serving and catches up",
        workload: clients(&[without_reconnect(3, 1).sends(&[WRITE, WRITE]), client(1, 1)]),
        unreliable: PROPOSALS | COMMITS,
        only_at: Some(1),
        ticking: &[1],
        faults: &[(Tick, 6)],
        ..BASE
    },
    Scenario {
        name: "rejoin",
        about: "a follower rejoins while proposals and commits of several epochs are delayed",
        workload: clients(&[client(2, 1).sends(&[WRITE])]),
        unreliable: PROPOSALS | COMMITS,
        only_at: Some(1),
        faulty: &[1, 3],
        faults: &[(Crash, 1), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "gaps",
        about: "with flow control, an observer fetches the transactions that it has missed",
        members: |_| Some(WITH_OBSERVER),
        configure: |_, zab| zab.flow_control = Some(FlowControl::default()),
        workload: clients(&[client(1, 3).sends(&[WRITE, WRITE, READ])]),
        unreliable: PROPOSALS | COMMITS,
        only_at: Some(1),
        faulty: &[1],
        faults: &[(Crash, 1), (Reconnect, 1), (Retransmit, 2)],
        ..BASE
    },
    Scenario {
        name: "sync",
        about: "one client reads after a sync while another writes, and a leader is isolated",
        workload: clients(&[
            client(2, 1).sends(&[WRITE]),
            client(3, 2).sends(&[Sync("/a"), READ]),
        ]),
        faulty: &[3],
        faults: &[(Partition, 1), (Timeout, 2), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "rounds",
        about: "the messages that confirm quorum reads arrive late, also after a restart",
        configure: |service, _| service.reads_through_quorum = true,
        workload: script::Scenario {
            feature: Some(script::Feature::QuorumReads),
            ..clients(&[
                client(1, 2).sends(&[READ, READ]),
                without_reconnect(3, 2).sends(&[READ, WRITE]),
            ])
        },
        unreliable: SERVICE | COMMITS,
        only_at: Some(1),
        faulty: &[1],
        faults: &[(Crash, 1), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "read_only",
        about: "an isolated server enters and leaves read-only mode",
        configure: |service, _| service.read_only_mode = true,
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        faulty: &[1],
        ticking: &[1],
        faults: &[(Crash, 1), (Partition, 1), (Timeout, 1), (Tick, 5)],
        ..BASE
    },
    Scenario {
        name: "snapshots",
        about: "servers compact their logs, and a watcher's server needs a snapshot",
        configure: |service, zab| (service.snap_count, zab.retain) = (2, 0),
        workload: clients(&[
            without_reconnect(3, 1).sends(&[WRITE, WRITE, WRITE]),
            client(1, 1).sends(&[WATCH]),
        ]),
        unreliable: SYNC,
        faulty: &[1],
        faults: &[(Crash, 1), (Partition, 1), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "snapshot_size",
        about: "the size of the transactions makes snapshots due, and a server restarts",
        configure: |service, zab| (service.snap_count, service.snap_size, zab.retain) = (6, 9, 1),
        workload: clients(&[client(1, 1).sends(&[WRITE, WRITE, WRITE, WRITE])]),
        faults: &[(Crash, 1), (Reconnect, 1)],
        ..PAIR
    },
    Scenario {
        name: "recovery",
        about: "a crash loses pending saves",
        workload: clients(&[client(1, 2).sends(&[WRITE, WRITE])]),
        pending_saves: true,
        faults: &[(Crash, 1)],
        ..PAIR
    },
    Scenario {
        name: "truncation",
        about: "a leader restarts with a transaction that the ensemble has discarded",
        workload: clients(&[client(3, 1).sends(&[WRITE])]),
        faulty: &[3],
        faults: &[(Crash, 1), (Partition, 1), (Timeout, 2), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "rollover",
        about: "the leader starts new epochs without an election, and only followers serve",
        configure: |service, zab| (service.leader_serves, zab.max_counter) = (false, 2),
        workload: clients(&[client(1, 3).sends(&[WRITE, WRITE, WRITE, READ])]),
        unreliable: SYNC,
        only_at: Some(1),
        faulty: &[1],
        faults: &[(Crash, 1), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "expiry",
        about: "sessions time out, or are kept alive by pings, across an election",
        configure: |service, _| {
            (
                service.min_session_timeout_ms,
                service.max_session_timeout_ms,
            ) = (1, 1);
        },
        workload: clients(&[
            client(1, 1),
            without_reconnect(2, 1).sends(&[Create("/e", CreateMode::Ephemeral)]),
        ]),
        pings: true,
        faulty: &[2],
        ticking: &[1, 2],
        faults: &[(Crash, 1), (Reconnect, 1), (Tick, 5)],
        ..PAIR
    },
    Scenario {
        name: "transfer",
        about: "an operator moves the leadership to a given server",
        workload: clients(&[operator(3, 1).sends(&[move_to(3), move_to(4), move_to(1)])]),
        goal: |world| {
            let is_done = world
                .running()
                .any(|(id, it)| id.0 == 1 && it.zab().is_leading());
            (!is_done).then(|| "server 1 does not lead".to_owned())
        },
        ..BASE
    },
    Scenario {
        name: "transfers",
        about: "leadership transfers meet delayed messages and a client without permission",
        workload: clients(&[
            operator(2, 2).sends(&[move_to(1), MoveLeader(None)]),
            without_reconnect(3, 1).sends(&[MoveLeader(None)]),
        ]),
        unreliable: SERVICE,
        only_at: Some(2),
        suspects: Suspects::Any,
        faults: &[(Timeout, 1), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "stopping",
        about: "with flow control, a server prepares to stop during leadership transfers",
        configure: |_, zab| zab.flow_control = Some(FlowControl::default()),
        workload: clients(&[operator(2, 1).sends(&[move_to(1), move_to(2)])]),
        reports: || {
            let links = [2, 3].map(ServerId).into_iter().collect();
            vec![Input::Stopping, Input::Links(links)]
        },
        faulty: &[2],
        faults: &[(Partition, 1), (Reconnect, 1), (Report, 2)],
        ..BASE
    },
    operators::INVALID,
    operators::SHRINK,
    operators::SOLE_VOTER,
    operators::RIVALS,
    Scenario {
        name: "grow",
        about: "an operator adds a voter that starts with an empty disk at any time",
        members: |id| Some(if id.0 == 3 { THREE } else { TWO }),
        configure: |service, zab| (service.snap_count, zab.retain) = (4, 1),
        workload: clients(&[operator(1, 2).sends(&[ADD_3, WRITE])]),
        start: Start::Without(3),
        unreliable: SYNC,
        faulty: &[2, 3],
        ticking: &[2],
        faults: &[(Crash, 1), (Tick, 2)],
        ..BASE
    },
    Scenario {
        name: "addresses",
        about: "a server has moved, and the leader does not know its own address",
        members: |id| Some(if id.0 == 3 { WILDCARD } else { THREE }),
        configure: |service, _| move_server_1(service),
        workload: clients(&[operator(1, 1).sends(&[WRITE])]),
        goal: |world| {
            let is_outdated = |state| {
                [1, 3]
                    .iter()
                    .any(|id| shown_address(state, *id) != address(MOVED, *id))
            };
            let (id, _) = world.running().find(|(_, state)| is_outdated(state))?;
            Some(format!("server {id} shows outdated addresses"))
        },
        faults: &[(Crash, 1)],
        ..BASE
    },
    Scenario {
        name: "relocation",
        about: "after a reconfiguration, a restarted server has a new address for server 1",
        configure: |service, _| {
            if service.incarnation < incarnation(1) {
                move_server_1(service);
            }
        },
        workload: clients(&[operator(1, 1).sends(&[Reconfigure(&change(
            "change a port",
            "server.2=b:1:2;8",
            "",
        ))])]),
        ticking: &[2],
        goal: |world| {
            let (id, state) = world.running().find(|(_, it)| it.zab().is_leading())?;
            let is_outdated =
                world.server(id).starts > 1 && shown_address(state, 1) != address(MOVED, 1);
            is_outdated.then(|| format!("server {id} shows the old address of server 1"))
        },
        faults: &[(Crash, 2), (Reconnect, 1), (Tick, 1)],
        ..PAIR
    },
    Scenario {
        name: "disabled",
        about: "an operator reconfigures although that is disabled, with a local session",
        configure: |service, _| (service.reconfig, service.local_sessions) = (false, true),
        workload: script::Scenario {
            sessions: script::Sessions::Local,
            ..clients(&[operator(1, 2).sends(&[ADD_3, WRITE])])
        },
        unreliable: SERVICE,
        suspects: Suspects::Any,
        faults: &[(Timeout, 1)],
        ..PAIR
    },
    Scenario {
        name: "standalone",
        about: "a single server crashes, and rejects the requests of an operator",
        servers: 1,
        members: |_| None,
        workload: clients(&[operator(1, 2).sends(&[WRITE, ADD_3, MoveLeader(None), READ])]),
        pending_saves: true,
        faults: &[(Crash, 2), (Reconnect, 2)],
        ..BASE
    },
    Scenario {
        name: "bad_leader",
        about: "the server that wins the election has a corrupt snapshot",
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        start: Start::Corrupt(3),
        faults: &[(Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "bad_follower",
        about: "a follower has a corrupt snapshot, and must not serve it even in read-only mode",
        configure: |service, _| service.read_only_mode = true,
        workload: clients(&[client(2, 1).sends(&[WRITE])]),
        start: Start::Corrupt(1),
        ticking: &[1],
        faults: &[(Reconnect, 1), (Tick, 4)],
        ..BASE
    },
    Scenario {
        name: "pipelines",
        about: "pipelined writes are forwarded, proposed and saved in batches",
        configure: |service, zab| (service.share_interval, zab.max_batch_bytes) = (2, usize::MAX),
        workload: clients(&[client(1, 3).sends(&[WRITE, READ, WRITE])]),
        unreliable: PROPOSALS,
        pending_saves: true,
        pipelines: true,
        faults: &[(Crash, 1), (Timeout, 1)],
        ..PAIR
    },
    Scenario {
        name: "split_batch",
        about: "a batch of writes is longer than the rest of the epoch",
        configure: |service, zab| {
            (service.share_interval, zab.max_batch_bytes, zab.max_counter) = (1, usize::MAX, 2)
        },
        workload: clients(&[client(1, 4).sends(&[WRITE, WRITE, WRITE, READ])]),
        unreliable: kinds::ACKS,
        pipelines: true,
        faults: &[],
        ..PAIR
    },
    Scenario {
        name: "origins",
        about: "the leader acknowledges the forwarded writes of two followers in one batch",
        workload: clients(&[client(1, 1).sends(&[WRITE]), client(2, 1).sends(&[WRITE])]),
        batches: true,
        faults: &[(Retransmit, 1)],
        ..BASE
    },
    operators::LINES,
    operators::GROUPS,
    operators::ROLES,
    operators::PROMOTION,
    operators::OUTAGE,
    operators::OLD_LIST,
    operators::YIELDING,
    operators::BYSTANDER,
    operators::SUCCESSORS,
    operators::NO_SUCCESSOR,
    operators::RELINK,
    operators::ASSIGN,
    operators::ASSIGN_SOLE,
    elections::DEPOSED,
    elections::HELD_SYNCS,
    elections::TWO_HOLDS,
    elections::LEADER_HOLDS,
    elections::READ_ONLY_AGAIN,
    operators::JOINT_SYNC,
    operators::MOVE_BACK,
    operators::NEEDED_LEADER,
    Scenario {
        name: "large_quorum",
        about: "syncs and a write need the responses of two followers, as with five voters",
        members: |_| Some(UNANIMOUS),
        workload: clients(&[
            without_reconnect(1, 1).sends(&[Sync("/a")]),
            without_reconnect(3, 1).sends(&[WRITE, Sync("/a")]),
        ]),
        unreliable: SERVICE,
        ..BASE
    },
    elections::UNEQUAL_HOLDS,
    Scenario {
        name: "slow_disks",
        about: "any two disks commit a write before the third, while a follower's client syncs",
        workload: clients(&[
            without_reconnect(3, 1).sends(&[WRITE]),
            without_reconnect(1, 1).sends(&[Sync("/a"), READ]),
        ]),
        unreliable: COMMITS,
        only_at: Some(1),
        pending_saves: true,
        ..BASE
    },
    Scenario {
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
    },
    Scenario {
        name: "bad_successor",
        about: "a follower that has detected its corrupt tree wins the next election",
        workload: clients(&[client(1, 1).sends(&[WRITE])]),
        start: Start::Corrupt(2),
        faulty: &[3],
        faults: &[(Crash, 1), (Timeout, 2), (Reconnect, 1)],
        ..BASE
    },
    Scenario {
        name: "restricted",
        about: "a migration makes a leader pause its writes or step down",
        workload: clients(&[operator(2, 1).sends(&[move_to(1), WRITE])]),
        reports: || {
            [Restriction::Pauses, Restriction::Declines]
                .map(Input::Restrict)
                .to_vec()
        },
        faults: &[(Report, 2)],
        ..BASE
    },
    operators::REPORTED,
    operators::MISREPORTED,
    operators::LISTENING,
    operators::MOVE_AGAIN,
    operators::CLIENT_PORTS,
    sampled::CLIENTS,
    sampled::OPTIONS,
    sampled::ROLES,
    sampled::FIVE_SERVERS,
];

/// Configures the new address that server 1 has in [`MOVED`].
fn move_server_1(config: &mut service::Config) {
    if let (Some(from), Some(to)) = (address(THREE, 1), address(MOVED, 1)) {
        let server = ServerId(1);
        let from = vec![from];
        config.moves.insert(Move { server, from, to });
    }
}

/// Returns the peer address of the server `id` in a member list.
fn address(list: &str, id: u8) -> Option<Address> {
    Address::all_of(
        Members::parse(list)
            .ok()?
            .servers()
            .get(&ServerId(u64::from(id)))?,
    )
    .next()
}

/// Returns the peer address of the server `id` in the member list that clients can read.
fn shown_address(state: &State, id: u8) -> Option<Address> {
    address(&shown_members(state)?.lines(), id)
}

/// Returns the scenario called `name`, if there is one.
pub fn find(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}

/// Returns the recorded bounds of every scenario.
pub fn recorded() -> Vec<Bounds> {
    ALL.iter()
        .map(|scenario| Bounds::of(scenario, &[]))
        .collect()
}
