//! The scenarios on the oracle, and their recorded bounds. Server 1 leads at first.
//!
//! Spec: `spec/verification/service-model.md`.

use super::families;
use crate::service::bounds::Bounds;
use crate::service::bounds::Fault::{
    self, Crash, Election, Expiration, Reconnect, Snapshot, Sweep,
};
use crate::service::scenario::{EMPTY, Scenario};
use crate::service::script::Op::{
    Check, Children, Close, Create, Delete, Exists, Get, Multi, Set, Sync,
};
use crate::service::script::{
    EPHEMERAL, ExpiringKind, PERSISTENT, SEQUENTIAL, Sessions, client, without_reconnect,
};
use keepright_data::jute::CreateMode;

/// Returns the bounds of the scenario called `name` that allow exactly these faults.
///
/// # Panics
/// Panics if there is no such scenario.
pub const fn bounds(name: &str, faults: &[Fault]) -> Bounds {
    Bounds::of(ALL, name, faults)
}

/// The recorded configurations.
pub const RECORDED: &[Bounds] = &[
    bounds("registers", &[Election]),
    bounds("conditional", &[Election]),
    bounds("moves", &[Election, Reconnect]),
    bounds("moves", &[Crash, Reconnect]),
    bounds("watches", &[Reconnect, Snapshot]),
    bounds("ephemerals", &[Election, Expiration]),
    bounds("ephemerals", &[Election, Reconnect]).on(2),
    bounds("locks", &[Expiration]),
    bounds("sequential", &[Election]),
    bounds("multis", &[Election]),
    bounds("containers", &[Election, Sweep]).on(2),
    bounds("ttl", &[Election, Sweep, Sweep]).on(2),
    bounds("upgrades", &[Election]),
    bounds("upgrades", &[Reconnect]).on(2),
    bounds("upgrades", &[Expiration]),
    bounds("handshakes", &[Election]).on(2),
    bounds("handshakes", &[Crash]).on(2),
    bounds("streams", &[Election, Election]),
    bounds("streams", &[Reconnect]).on(2),
    bounds("streams", &[Election, Reconnect]).on(2).sending(1),
    bounds("streams", &[Crash, Reconnect]).on(2).sending(1),
    bounds("windows", &[Election]).on(2),
    bounds("writes", &[]).on(1),
    bounds("reads", &[]).on(1),
    bounds("arguments", &[]).on(1),
    bounds("batches", &[]).on(1),
    bounds("pairs", &[Election]).on(2),
    bounds("pairs", &[Reconnect]).on(2),
    bounds("options", &[]).on(2),
    bounds("logins", &[Reconnect]).on(2),
    bounds("races", &[Election, Expiration]).on(2),
    bounds("watchers", &[]).on(2),
    bounds("watchers", &[Reconnect]).on(1),
    bounds("failovers", &[Election, Reconnect]).on(2),
    bounds("failovers", &[Crash, Reconnect]).on(2),
    bounds("failovers", &[Reconnect, Snapshot]).on(2),
    bounds("overlaps", &[]).on(1),
    bounds("overlaps", &[Reconnect]).on(1),
    bounds("neighbors", &[]).on(1),
    bounds("timeouts", &[]).on(2),
    bounds("renewals", &[Election]).on(2),
    bounds("renewals", &[Reconnect]).on(2),
    bounds("crowds", &[]).on(2),
    bounds("superuser", &[]).on(1),
    bounds("closings", &[]).on(2),
    bounds("sizes", &[]).on(1),
    bounds("skips", &[Snapshot]).on(2),
    bounds("holds", &[Election, Snapshot]).on(2),
    bounds("holds", &[Election, Reconnect]).on(2),
    bounds("holds", &[Expiration, Snapshot, Snapshot]).on(2),
    bounds("detours", &[Snapshot]).on(2),
    bounds("detours", &[Election]).on(2),
    bounds("slices", &[Election]).on(1),
    bounds("slices", &[Snapshot]).on(2),
];

/// All scenarios.
pub static ALL: &[Scenario] = &[
    Scenario {
        name: "registers",
        about: "pipelined writes and reads of one znode",
        clients: &[
            client(2, 2).sends(&[Set("/a", -1), Get("/a", false)]),
            without_reconnect(3, 2).sends(&[Set("/a", -1), Sync("/a"), Get("/a", false)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "conditional",
        about: "two clients write with the same expected version, and one deletes",
        clients: &[
            client(1, 1).sends(&[Set("/a", 0), Delete("/a", 1)]),
            without_reconnect(2, 1).sends(&[Set("/a", 0), Set("/a", 1)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "moves",
        about: "a client loses its connection while it writes and reads its own write",
        clients: &[client(2, 2).sends(&[
            Delete("/a", -1),
            Get("/a", false),
            Create("/a", PERSISTENT),
        ])],
        ..EMPTY
    },
    Scenario {
        name: "streams",
        about: "forwarded writes are acknowledged and retransmitted across leader changes",
        clients: &[client(2, 3).sends(&[Set("/a", -1), Set("/a", -1), Get("/a", false)])],
        streams: true,
        ..EMPTY
    },
    Scenario {
        name: "watches",
        about: "one client watches a znode that another client changes",
        clients: &[
            client(2, 1).sends(&[Get("/a", true), Get("/a", false)]),
            without_reconnect(3, 2).sends(&[Set("/a", -1), Delete("/a", -1)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "ephemerals",
        about: "a session ends while it creates ephemerals that another client reads",
        clients: &[
            client(2, 2).sends(&[Create("/a/e", EPHEMERAL), Create("/f", EPHEMERAL)]),
            without_reconnect(3, 1).sends(&[Exists("/f", false), Children("/a", false)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "locks",
        about: "two clients queue for a lock, and one closes its session",
        clients: &[
            client(2, 2).sends(&[
                Create("/a/n-", CreateMode::EphemeralSequential),
                Children("/a", true),
                Close,
            ]),
            without_reconnect(3, 1).sends(&[
                Create("/a/n-", CreateMode::EphemeralSequential),
                Children("/a", true),
            ]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "sequential",
        about: "sequential znodes are created and deleted",
        clients: &[
            client(2, 1).sends(&[
                Create("/a/n-", SEQUENTIAL),
                Delete("/a/n-0000000000", -1),
                Create("/a/n-", SEQUENTIAL),
            ]),
            without_reconnect(1, 1).sends(&[Create("/a/n-", SEQUENTIAL)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "multis",
        about: "multis create or delete two znodes, and another client can make their check fail",
        clients: &[
            client(2, 1).sends(&[
                Multi(&[
                    Create("/p", PERSISTENT),
                    Set("/a", 0),
                    Create("/q", PERSISTENT),
                ]),
                Exists("/p", false),
            ]),
            without_reconnect(3, 1).sends(&[
                Set("/a", 0),
                Multi(&[Check("/a", 1), Delete("/p", -1), Delete("/q", -1)]),
            ]),
        ],
        atomic: &["/p", "/q"],
        ..EMPTY
    },
    Scenario {
        name: "containers",
        about: "a container loses its last child while it gains another; a second container is new",
        clients: &[
            client(2, 2).sends(&[Create("/c/x", PERSISTENT), Delete("/c/x", -1)]),
            without_reconnect(3, 1).sends(&[Create("/c/y", PERSISTENT), Exists("/d", false)]),
        ],
        expiring: &[
            ("/c", ExpiringKind::Container),
            ("/d", ExpiringKind::Container),
        ],
        ..EMPTY
    },
    Scenario {
        name: "ttl",
        about: "a TTL znode is updated while it is about to expire",
        clients: &[
            client(2, 1).sends(&[Set("/t", -1), Exists("/t", false)]),
            without_reconnect(3, 1).sends(&[Create("/t/x", PERSISTENT)]),
        ],
        expiring: &[("/t", ExpiringKind::Ttl)],
        ..EMPTY
    },
    Scenario {
        name: "upgrades",
        about: "a local session becomes global when it creates an ephemeral",
        clients: &[
            client(2, 2).sends(&[Set("/a", -1), Create("/a/e", EPHEMERAL), Close]),
            without_reconnect(3, 1).sends(&[Get("/a", false), Children("/a", false)]),
        ],
        sessions: Sessions::Upgraded,
        ..EMPTY
    },
    Scenario {
        name: "handshakes",
        about: "each state of a server is tested with valid and invalid handshakes",
        clients: &[client(2, 1).sends(&[Close])],
        tests_handshakes: true,
        ..EMPTY
    },
    EMPTY.family(
        "writes",
        "each write, on each prepared tree",
        1,
        families::writes,
    ),
    EMPTY.family(
        "reads",
        "each read, on each prepared tree",
        1,
        families::reads,
    ),
    EMPTY.family(
        "arguments",
        "each request with unusual paths, ACLs, modes and quotas",
        1,
        families::arguments,
    ),
    EMPTY.family(
        "batches",
        "each pair of operations in one multi",
        1,
        families::batches,
    ),
    EMPTY.family(
        "pairs",
        "each write, followed at once by each request",
        1,
        families::pairs,
    ),
    EMPTY.family(
        "options",
        "each write and each request, with each server option",
        1,
        families::options,
    ),
    EMPTY.family(
        "logins",
        "a client authenticates between two requests",
        1,
        families::logins,
    ),
    EMPTY.family(
        "races",
        "each pair of writes by two clients",
        2,
        families::races,
    ),
    EMPTY.family(
        "watchers",
        "each watch, with each change by another client",
        2,
        families::watchers,
    ),
    EMPTY.family(
        "failovers",
        "each kind of watch, with one change by another client",
        2,
        families::failovers,
    ),
    EMPTY.family(
        "overlaps",
        "each pair of watches of one client, with each removal",
        1,
        families::overlaps,
    ),
    EMPTY.family(
        "neighbors",
        "each pair of watches of two clients of one server",
        2,
        families::neighbors,
    ),
    EMPTY.family(
        "windows",
        "small and large writes, with each limit on forwarding",
        1,
        families::windows,
    ),
    EMPTY.family(
        "timeouts",
        "each kind of activity between session ticks",
        1,
        families::timeouts,
    ),
    EMPTY.family(
        "renewals",
        "each pair of timeouts for a session and its resumption",
        1,
        families::renewals,
    ),
    EMPTY.family(
        "crowds",
        "two sessions with each pair of timeouts, one of which starts later",
        2,
        families::crowds,
    ),
    EMPTY.family(
        "superuser",
        "each request of the superuser, on znodes that deny access",
        1,
        families::superuser,
    ),
    EMPTY.family(
        "closings",
        "each request before and after closeSession",
        1,
        families::closings,
    ),
    EMPTY.family(
        "sizes",
        "writes and listings beyond the limits on their sizes",
        2,
        families::sizes,
    ),
    EMPTY.family(
        "skips",
        "each kind of watch, with changes that a snapshot skips",
        2,
        families::skips,
    ),
    EMPTY.family(
        "holds",
        "requests of each kind of session on a held connection",
        1,
        families::holds,
    ),
    EMPTY.family(
        "detours",
        "two held connections of one server, with requests before and after the hold",
        2,
        families::detours,
    ),
    EMPTY.family(
        "slices",
        "watches, syncs and writes of two clients, while jobs pause after each item",
        2,
        families::slices,
    ),
];
