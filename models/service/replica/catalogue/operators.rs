//! The scenarios for the content of reconfigurations, for changes of roles, and for an operator's
//! requests that meet other events.
//!
//! Spec: `spec/verification/replica-model.md`.

use super::{
    ADD_4, BASE, DEMOTE_1_AT_FIRST_VERSION, PAIR, PROMOTE_1, REMOVE_1, REMOVE_3, THREE, WILDCARD,
    WITH_OBSERVER, WRITE, address, change, clients, move_server_1, move_to, operator,
    shown_address,
};
use crate::replica::scenario::Fault::{Crash, Partition, Reconnect, Report, Tick, Timeout};
use crate::replica::scenario::kinds::ACKS;
use crate::replica::scenario::{Scenario, Suspects};
use crate::replica::state::World;
use crate::replica::step::incarnation;
use crate::replica::suffix::shown_members;
use crate::script::Op::{self, MoveLeader, Reconfigure, Watch};
use crate::script::{MembershipChange, WatchKind, without_reconnect};
use members::{Address, Members, Move};
use service::Input;
use types::ServerId;
use znode::CONFIG;

/// Returns a request that replaces the whole list.
const fn list(name: &'static str, members: &'static str) -> MembershipChange {
    MembershipChange {
        members,
        ..change(name, "", "")
    }
}

/// Returns a request that removes server 1 if the list has this version.
const fn conditional(name: &'static str, version: i64) -> MembershipChange {
    MembershipChange {
        version,
        ..change(name, "", "1")
    }
}

/// Returns a request for a list of three servers with these further lines.
macro_rules! three_with {
    ($lines:literal) => {
        Reconfigure(&list(
            $lines,
            concat!(
                "server.1=a:1:2;9,server.2=b:1:2;9,server.3=c:1:2;9,",
                $lines
            ),
        ))
    };
}

pub const INVALID: Scenario = Scenario {
    name: "invalid",
    about: "reconfigurations that are malformed, outdated, too small or not permitted",
    workload: clients(&[
        operator(3, 1).sends(&[
            Reconfigure(&change("remove 1 and 2", "", "1, 2")),
            Reconfigure(&change("add nonsense", "nonsense", "")),
            Reconfigure(&change("add a wildcard", "server.4=0.0.0.0:3:4;8", "")),
            Reconfigure(&conditional("at version 7", 7)),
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
    ]),
    ..BASE
};

pub const SHRINK: Scenario = Scenario {
    name: "shrink",
    about: "an operator removes the leader, and writes behind the request",
    workload: clients(&[operator(1, 3).sends(&[REMOVE_3, WRITE, WRITE])]),
    unreliable: ACKS,
    only_at: Some(2),
    faulty: &[3],
    ticking: &[3],
    faults: &[(Crash, 1), (Tick, 1)],
    ..BASE
};

pub const SOLE_VOTER: Scenario = Scenario {
    name: "sole_voter",
    about: "an operator removes all voters but one while saves are pending",
    configure: |service, _| service.standalone = false,
    workload: clients(&[operator(2, 1).sends(&[REMOVE_1])]),
    pending_saves: true,
    ticking: &[2],
    faults: &[(Crash, 1), (Tick, 2)],
    ..PAIR
};

pub const RIVALS: Scenario = Scenario {
    name: "rivals",
    about: "two operators reconfigure and move the leader at the same time",
    members: |_| Some(WITH_OBSERVER),
    workload: clients(&[
        operator(3, 1).sends(&[PROMOTE_1]),
        operator(2, 1).sends(&[ADD_4, move_to(1)]),
    ]),
    unreliable: ACKS,
    only_at: Some(2),
    ticking: &[3],
    faults: &[(Tick, 2)],
    ..BASE
};

pub const LINES: Scenario = Scenario {
    name: "lines",
    about: "an operator changes addresses, with and without conflicts, and a server restarts",
    configure: |service, zab| (service.snap_count, zab.retain) = (4, 1),
    workload: clients(&[operator(3, 1).sends(&[
        Reconfigure(&change("omit a client port", "server.1=a:1:2", "")),
        Reconfigure(&change("share a port", "server.1=b:3:1;9", "")),
        Reconfigure(&change("remove and add 1", "server.1=z:1:2;9", "1")),
        Reconfigure(&change(
            "move 2 and add an observer",
            "server.2=b:3:2;8, server.4=d:1:2:observer;9",
            "",
        )),
        Reconfigure(&change(
            "move 1 and 2 to one port",
            "server.1=y:1:2;9,server.2=y:2:3;9",
            "",
        )),
        Reconfigure(&change(
            "add two with one port",
            "server.5=e:1:2:observer;9,server.6=e:2:3:observer;9",
            "",
        )),
        Reconfigure(&change(
            "give the ports of 4 to 5",
            "server.5=d:1:2:observer;9",
            "4",
        )),
        Reconfigure(&change("remove an observer and a non-member", "", "4,5")),
    ])]),
    faulty: &[2],
    faults: &[(Crash, 1)],
    ..BASE
};

pub const GROUPS: Scenario = Scenario {
    name: "groups",
    about: "an operator sets valid and invalid groups and weights",
    workload: clients(&[operator(3, 1).sends(&[
        three_with!("group.1=1:2"),
        three_with!("group.1=1:2,group.2=2:3"),
        three_with!("group.1=1:2:3:4"),
        three_with!("group.1=1:2,group.2=3,weight.1=2"),
        three_with!("group.1=1,group.2=2:3,weight.1=0"),
        REMOVE_1,
    ])]),
    choices: &[
        three_with!("server.4=d:1:2:observer;9,group.1=1:2:3"),
        three_with!("server.4=d:1:2:observer;9,group.1=1:2,group.2=3,weight.1=2"),
    ],
    ..BASE
};

pub const ROLES: Scenario = Scenario {
    name: "roles",
    about: "an operator demotes the leader and promotes it again, while a client watches the list",
    workload: clients(&[
        operator(1, 1).sends(&[
            Reconfigure(&change("demote 3", "server.3=c:1:2:observer;9", "")),
            Reconfigure(&change("promote 3", "server.3=c:1:2;9", "")),
        ]),
        without_reconnect(2, 1).sends(&[Watch(CONFIG, WatchKind::Persistent), WRITE]),
    ]),
    faults: &[(Timeout, 2), (Reconnect, 1)],
    ..BASE
};

pub const PROMOTION: Scenario = Scenario {
    name: "promotion",
    about: "a reconfiguration needs the acknowledgements of the observer that it promotes",
    members: |_| Some("server.1=a:1:2:observer;9,server.2=b:1:2;9"),
    workload: clients(&[operator(1, 2).sends(&[PROMOTE_1, WRITE])]),
    pending_saves: true,
    faults: &[(Crash, 1)],
    ..PAIR
};

pub const OUTAGE: Scenario = Scenario {
    name: "outage",
    about: "an operator reconfigures and moves the leader while a follower may be down",
    workload: clients(&[operator(2, 1).sends(&[REMOVE_3, move_to(1)])]),
    suspects: Suspects::LostPeer,
    faulty: &[1],
    ticking: &[3],
    faults: &[(Crash, 1), (Timeout, 1), (Tick, 2)],
    ..BASE
};

pub const OLD_LIST: Scenario = Scenario {
    name: "old_list",
    about: "an operator sets a list that has the old address of a server that has moved",
    configure: |service, _| move_server_1(service),
    workload: clients(&[operator(3, 1).sends(&[Reconfigure(&list("keep the old list", THREE))])]),
    unreliable: ACKS,
    ticking: &[3],
    faults: &[(Tick, 1)],
    ..BASE
};

pub const YIELDING: Scenario = Scenario {
    name: "yielding",
    about: "a follower rejoins its leader before a leadership transfer is committed",
    workload: clients(&[operator(3, 1).sends(&[move_to(1)])]),
    unreliable: ACKS,
    suspects: Suspects::Any,
    faults: &[(Timeout, 1)],
    ..BASE
};

pub const BYSTANDER: Scenario = Scenario {
    name: "bystander",
    about: "another session writes while a reconfiguration waits for an absent voter",
    workload: clients(&[
        operator(3, 1).sends(&[ADD_4]),
        without_reconnect(3, 1).sends(&[WRITE, WRITE]),
    ]),
    ticking: &[3],
    faults: &[(Tick, 2)],
    ..BASE
};

pub const SUCCESSORS: Scenario = Scenario {
    name: "successors",
    about: "the requested successor has crashed, or a reconfiguration is in progress",
    workload: clients(&[operator(3, 2).sends(&[move_to(1), REMOVE_1, MoveLeader(None)])]),
    suspects: Suspects::LostPeer,
    faulty: &[1],
    faults: &[(Crash, 1), (Timeout, 1)],
    ..BASE
};

pub const NO_SUCCESSOR: Scenario = Scenario {
    name: "no_successor",
    about: "an operator moves the leadership away from the only remaining voter",
    configure: |service, _| service.standalone = false,
    workload: clients(&[operator(2, 1).sends(&[REMOVE_1, MoveLeader(None), move_to(1)])]),
    ..PAIR
};

pub const RELINK: Scenario = Scenario {
    name: "relink",
    about: "a leader's link to a voter that must yield is restored during the transfer",
    workload: clients(&[operator(2, 1).sends(&[move_to(1), move_to(2)])]),
    reports: || {
        let links =
            |ids: &[u8]| Input::Links(ids.iter().copied().map(|id| ServerId(id.into())).collect());
        vec![links(&[2]), links(&[2, 3])]
    },
    unreliable: ACKS,
    only_at: Some(1),
    faults: &[(Report, 2)],
    ..BASE
};

pub const JOINT_SYNC: Scenario = Scenario {
    name: "joint_sync",
    about: "an isolated leader proposes to be the only voter, and then receives a sync",
    configure: |service, _| service.standalone = false,
    workload: clients(&[
        operator(3, 1).sends(&[Reconfigure(&change(
            "demote 1 and 2",
            "server.1=a:1:2:observer;9,server.2=b:1:2:observer;9",
            "",
        ))]),
        without_reconnect(3, 1).sends(&[Op::Sync("/a")]),
        without_reconnect(2, 1).sends(&[WRITE]),
    ]),
    faulty: &[3],
    faults: &[(Partition, 1), (Timeout, 2)],
    ..BASE
};

pub const MOVE_BACK: Scenario = Scenario {
    name: "move_back",
    about: "an operator reverts a stored address change, and then another server leads",
    configure: |service, _| move_server_1(service),
    workload: clients(&[operator(3, 1).sends(&[
        Reconfigure(&change("change a port", "server.2=b:1:2;8", "")),
        Reconfigure(&change("move 1 back", "server.1=a:1:2;9", "")),
        move_to(2),
    ])]),
    ticking: &[2, 3],
    goal: |world| {
        let mut all = world.running();
        let (id, _) = all.find(|(_, state)| shown_address(state, 1) != address(THREE, 1))?;
        Some(format!("server {id} shows the reverted address"))
    },
    faults: &[(Tick, 1)],
    ..BASE
};

/// The member list after server 3 has moved to another host.
const MOVED_3: &str = "server.1=a:1:2;9,server.2=b:1:2;9,server.3=z:1:2;9";

pub const REPORTED: Scenario = Scenario {
    name: "reported",
    about: "a follower restarts with a new address for a leader that does not know its own",
    members: |id| Some(if id.0 == 3 { WILDCARD } else { THREE }),
    configure: |service, _| {
        if service.incarnation < incarnation(1) {
            move_server_3(service, MOVED_3);
        }
    },
    workload: clients(&[operator(2, 1).sends(&[Reconfigure(&change(
        "change a port",
        "server.2=b:1:2;8",
        "",
    ))])]),
    faulty: &[1],
    ticking: &[1, 3],
    goal: |world| {
        find_other_address(world, MOVED_3).filter(|_| world.server(ServerId(1)).starts > 1)
    },
    faults: &[(Crash, 1), (Partition, 1), (Tick, 1)],
    ..BASE
};

pub const MISREPORTED: Scenario = Scenario {
    name: "misreported",
    about: "a follower restarts with a new address for a leader that knows its own",
    members: |_| Some(THREE),
    goal: |world| find_other_address(world, THREE),
    ..REPORTED
};

pub const LISTENING: Scenario = Scenario {
    name: "listening",
    about: "a server changes its own address to a wildcard, and then leads and follows",
    configure: |service, _| {
        if service.sid == ServerId(3) {
            move_server_3(service, WILDCARD);
        }
    },
    workload: clients(&[operator(2, 1).sends(&[
        Reconfigure(&change("change a port", "server.2=b:1:2;8", "")),
        move_to(2),
    ])]),
    ticking: &[2, 3],
    goal: |world| find_other_address(world, THREE),
    faults: &[(Tick, 1)],
    ..BASE
};

pub const MOVE_AGAIN: Scenario = Scenario {
    name: "move_again",
    about: "an operator sets a third address, while the configuration files have the second",
    configure: |service, _| move_server_3(service, "server.3=y:1:2;9"),
    workload: clients(
        &[operator(2, 1).sends(&[Reconfigure(&list("move 3", MOVED_3)), move_to(2)])],
    ),
    goal: |world| find_other_address(world, MOVED_3),
    ..LISTENING
};

pub const CLIENT_PORTS: Scenario = Scenario {
    name: "client_ports",
    about: "client and peer addresses change once, twice or back before the list stores them",
    configure: |service, _| {
        let [first, second, third] = [
            THREE,
            "server.1=w:1:2;5,server.3=x:1:2;6",
            "server.1=a:1:2;7,server.3=y:1:2;6",
        ]
        .map(|list| Members::parse(list).expect("the list is valid"));
        for (old, new) in [(&first, &second), (&second, &third)] {
            for (&server, line) in new.servers() {
                let pairs = Address::all_of(&old.servers()[&server]).zip(Address::all_of(line));
                for (from, to) in pairs.filter(|(from, to)| from != to) {
                    let from = vec![from];
                    service.moves.insert(Move { server, from, to });
                }
            }
        }
    },
    goal: |world| {
        let list = Members::parse("server.1=a:1:2;7,server.2=b:1:2;8,server.3=y:1:2;6");
        let expected = Some(list.expect("the list is valid").lines());
        let mut all = world.running();
        let (id, _) =
            all.find(|(_, state)| shown_members(state).map(|it| it.lines()) != expected)?;
        Some(format!("server {id} shows outdated addresses"))
    },
    ..LISTENING
};

/// Configures the new address that server 3 has in `list`.
fn move_server_3(config: &mut service::Config, list: &str) {
    if let (Some(from), Some(to)) = (address(THREE, 3), address(list, 3)) {
        let server = ServerId(3);
        let from = vec![from];
        config.moves.insert(Move { server, from, to });
    }
}

/// Describes a server that does not show the address that server 3 has in `list`.
fn find_other_address(world: &World, list: &str) -> Option<String> {
    let (id, _) = world
        .running()
        .find(|(_, state)| shown_address(state, 3) != address(list, 3))?;
    Some(format!("server {id} shows a wrong address for server 3"))
}

pub const NEEDED_LEADER: Scenario = Scenario {
    name: "needed_leader",
    about: "a leader prepares to stop while the others may not be a quorum without it",
    workload: clients(&[operator(3, 1).sends(&[move_to(1)])]),
    reports: || vec![Input::Stopping],
    suspects: Suspects::LostPeer,
    faulty: &[2],
    faults: &[(Crash, 1), (Timeout, 1), (Report, 1)],
    ..BASE
};

/// Returns the requests for every assignment of voter, observer or absent to servers 1 and 2, with
/// this line for server 3. Each is sent as an incremental change, as a complete list, and as an
/// edited copy of a committed list, which still has its version line.
macro_rules! assignments {
    ($three:literal) => {
        [
            assignments!("server.1=a:1:2;9,", $three),
            assignments!("server.1=a:1:2:observer;9,", $three),
            assignments!("", $three),
        ]
    };
    ($one:literal, $three:literal) => {
        [
            assignments!(@forms concat!($one, "server.2=b:1:2;9,", $three)),
            assignments!(@forms concat!($one, "server.2=b:1:2:observer;9,", $three)),
            assignments!(@forms concat!($one, $three)),
        ]
    };
    (@forms $lines:expr) => {
        [
            Reconfigure(&change(concat!("replace all by ", $lines), $lines, "1,2,3")),
            Reconfigure(&list(concat!("set ", $lines), concat!($lines, ","))),
            Reconfigure(&list(
                concat!("set a copy with ", $lines),
                concat!($lines, ",version=0000000100000002"),
            )),
        ]
    };
}

/// The requests for all 27 assignments, indexed by the roles of servers 3, 1 and 2.
const BY_ROLE: &[[[[Op; 3]; 3]; 3]; 3] = &[
    assignments!("server.3=c:1:2;9"),
    assignments!("server.3=c:1:2:observer;9"),
    assignments!(""),
];

pub const ASSIGN: Scenario = Scenario {
    name: "assign",
    about: "an operator requests any combination of roles, in any form",
    workload: clients(&[operator(3, 1).sends(&[REMOVE_1])]),
    choices: BY_ROLE.as_flattened().as_flattened().as_flattened(),
    ..BASE
};

pub const ASSIGN_SOLE: Scenario = Scenario {
    name: "assign_sole",
    about: "an operator requests any combination of roles, and a single voter is allowed",
    configure: |service, _| service.standalone = false,
    ..ASSIGN
};
