//! The scenarios of the service model, in which each client runs a short script.
//!
//! A scenario is either written by hand or is a *family*, whose variants are generated as the
//! product of lists of operations, watches and settings. All invariants are checked in every
//! scenario.
//!
//! Spec: `spec/service/service.md`.

mod families;
mod kinds;
mod op;

#[cfg(test)]
pub(super) use families::LONG_LISTING;
pub(super) use kinds::privileged_id;
pub use kinds::{Access, ExpiringKind, Feature, Sessions, WatchKind};
pub use op::{MembershipChange, Op};

use jute::CreateMode;
use promises::reference::{Caller, Features};
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The duration of a session tick. The shortest timeout is not a multiple of it.
pub(super) const TICK_MS: i32 = 2;

/// The shortest and the longest session timeout in a scenario with ticks.
pub(super) const TICKED_TIMEOUTS_MS: (i32, i32) = (5, 8);

/// Converts a session timeout to the number of ticks that covers it.
pub(super) fn ticks(timeout_ms: i32) -> i32 {
    (timeout_ms + TICK_MS - 1) / TICK_MS
}

/// The behaviour of one client.
#[derive(Debug)]
pub struct Script {
    /// The server that the client is connected to in the initial state. With 0, the client starts
    /// without a connection and without a session.
    pub server: u8,
    /// The operations that the client sends, in order.
    pub ops: &'static [Op],
    /// The maximum number of requests in flight.
    pub window: u8,
    /// Whether the client reconnects after losing its connection.
    pub returns: bool,
    /// Whether the client may access znodes with [`Access::Restricted`] from the start.
    pub is_privileged: bool,
    /// Whether the client is the superuser, to whom no ACL applies.
    pub is_superuser: bool,
    /// The session timeout that the client requests on its first connection and on later ones.
    pub timeouts_ms: [i32; 2],
}

impl Script {
    /// Sets the operations that the client sends.
    ///
    /// # Panics
    ///
    /// Panics if there are more than eight, because a client records their completion in one byte.
    pub const fn sends(self, ops: &'static [Op]) -> Self {
        assert!(ops.len() <= 8, "a script can have at most 8 operations");
        Self { ops, ..self }
    }

    /// Returns whether the client has authenticated before the operation with the given index.
    pub(super) fn authenticates_before(&self, number: u8) -> bool {
        self.ops[..usize::from(number)].contains(&Op::Authenticate)
    }
}

/// The parts of a scenario that affect the servers. The fields are those of [`Scenario`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Settings {
    pub sessions: Sessions,
    pub feature: Option<Feature>,
    pub zab_proposes: bool,
    /// The shortest and the longest session timeout.
    pub timeouts_ms: (i32, i32),
}

impl Settings {
    /// Returns the settings that the sequential specification depends on.
    pub fn features(self) -> Features {
        Features {
            ephemerals: self.sessions != Sessions::Local,
            ttl: self.feature == Some(Feature::Ttl),
            quotas: self.feature == Some(Feature::Quotas),
        }
    }
}

/// A set of clients with their scripts, and the initial znodes.
#[derive(Debug)]
pub struct Scenario {
    /// The name on the command line.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The script of each client.
    pub clients: &'static [Script],
    /// The persistent znodes in the initial state.
    pub znodes: &'static [&'static str],
    /// The container and TTL znodes in the initial state. There can be at most one per client.
    pub expiring: &'static [(&'static str, ExpiringKind)],
    /// Znodes that only atomic operations create and delete, so that all or none of them exist.
    pub atomic: &'static [&'static str],
    /// Whether acknowledgements and retransmissions of forwarded writes are explored, and the
    /// network keeps the messages of earlier streams.
    pub streams: bool,
    /// The kind of the clients' sessions.
    pub sessions: Sessions,
    /// Whether the oracle proposes a no-op before a new leader's service starts, as Zab may do.
    pub zab_proposes: bool,
    /// The option that is enabled on all servers, if any.
    pub feature: Option<Feature>,
    /// Whether the scenario explores single session ticks.
    pub has_ticks: bool,
    /// Whether each state of a server is tested with every kind of handshake.
    pub tests_handshakes: bool,
    /// Whether each state of a server is tested with the runs of `sweeps` and `startup`.
    pub tests_duties: bool,
    /// For a family, the function that generates its variants. They all have as many clients as the
    /// family.
    pub generator: Option<fn() -> Vec<Self>>,
}

impl Scenario {
    /// Returns the sender of the operation `number` of the script of `client`.
    pub(super) fn caller(&self, client: usize, number: u8, session: znode::SessionId) -> Caller {
        let script = &self.clients[client];
        Caller {
            session,
            is_privileged: script.is_privileged || script.authenticates_before(number),
            is_superuser: script.is_superuser,
            features: self.settings().features(),
        }
    }

    /// Returns the variants of a family, or nothing for any other scenario.
    pub fn variants(&self) -> &'static [Self] {
        static GENERATED: Mutex<BTreeMap<&str, &[Scenario]>> = Mutex::new(BTreeMap::new());
        let Some(generate) = self.generator else {
            return &[];
        };
        let mut generated = GENERATED.lock().unwrap_or_else(PoisonError::into_inner);
        generated
            .entry(self.name)
            .or_insert_with(|| generate().leak())
    }

    /// Returns the session timeout that a client must get when it has connected `connects` times.
    pub(super) fn timeout_ms(&self, client: usize, connects: u8) -> i32 {
        let (shortest, longest) = self.settings().timeouts_ms;
        self.clients[client].timeouts_ms[usize::from(connects > 1)].clamp(shortest, longest)
    }

    pub(super) fn settings(&self) -> Settings {
        Settings {
            sessions: self.sessions,
            feature: self.feature,
            zab_proposes: self.zab_proposes,
            timeouts_ms: if self.has_ticks {
                TICKED_TIMEOUTS_MS
            } else {
                (1, 1)
            },
        }
    }
}

impl PartialEq for Scenario {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Scenario {}

/// Returns a client that starts on `server`, has up to `window` requests in flight, and reconnects.
pub const fn client(server: u8, window: u8) -> Script {
    Script {
        server,
        ops: &[],
        window,
        returns: true,
        is_privileged: false,
        is_superuser: false,
        timeouts_ms: [1; 2],
    }
}

/// Returns a client that does not reconnect.
pub const fn without_reconnect(server: u8, window: u8) -> Script {
    Script {
        returns: false,
        ..client(server, window)
    }
}

/// Returns a privileged client that does not reconnect.
pub const fn privileged(server: u8, window: u8) -> Script {
    Script {
        is_privileged: true,
        ..without_reconnect(server, window)
    }
}

use Op::{Check, Children, Close, Create, Delete, Exists, Get, Multi, Set, Sync};

const PERSISTENT: CreateMode = CreateMode::Persistent;
const EPHEMERAL: CreateMode = CreateMode::Ephemeral;
const SEQUENTIAL: CreateMode = CreateMode::PersistentSequential;

/// The default field values for a scenario: one znode and no clients.
pub const EMPTY: Scenario = Scenario {
    name: "",
    about: "",
    clients: &[],
    znodes: &["/a"],
    expiring: &[],
    atomic: &[],
    streams: false,
    sessions: Sessions::Global,
    zab_proposes: false,
    feature: None,
    has_ticks: false,
    tests_handshakes: false,
    tests_duties: false,
    generator: None,
};

/// All scenarios.
pub const ALL: &[Scenario] = &[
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
        name: "locals",
        about: "a client with a local session writes and fails to create an ephemeral",
        clients: &[
            client(2, 2).sends(&[Set("/a", -1), Create("/a/e", EPHEMERAL), Set("/a", -1)]),
            without_reconnect(3, 1).sends(&[Set("/a", -1), Children("/a", false)]),
        ],
        sessions: Sessions::Local,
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
        name: "opening",
        about: "a client opens a session, creates an ephemeral and closes the session",
        clients: &[client(0, 2).sends(&[Create("/a/e", EPHEMERAL), Close])],
        ..EMPTY
    },
    Scenario {
        name: "handshakes",
        about: "each state of a server is tested with valid and invalid handshakes",
        clients: &[client(2, 1).sends(&[Close])],
        tests_handshakes: true,
        ..EMPTY
    },
    Scenario {
        name: "duties",
        about: "from each state of a server, time passes while it leads and restarts",
        clients: &[client(2, 1).sends(&[
            Multi(&[
                Create("/c", CreateMode::Container),
                Create("/c/x", EPHEMERAL),
                Create("/d", CreateMode::Container),
            ]),
            Set("/t", -1),
            Create("/t/x", EPHEMERAL),
            Close,
        ])],
        expiring: &[("/t", ExpiringKind::Ttl)],
        tests_duties: true,
        ..EMPTY
    },
    family(
        "writes",
        "each write, on each prepared tree",
        1,
        families::writes,
    ),
    family(
        "reads",
        "each read, on each prepared tree",
        1,
        families::reads,
    ),
    family(
        "arguments",
        "each request with unusual paths, ACLs, modes and quotas",
        1,
        families::arguments,
    ),
    family(
        "batches",
        "each pair of operations in one multi",
        1,
        families::batches,
    ),
    family(
        "pairs",
        "each write, followed at once by each request",
        1,
        families::pairs,
    ),
    family(
        "options",
        "each write and each request, with each server option",
        1,
        families::options,
    ),
    family(
        "logins",
        "a client authenticates between two requests",
        1,
        families::logins,
    ),
    family(
        "races",
        "each pair of writes by two clients",
        2,
        families::races,
    ),
    family(
        "watchers",
        "each watch, with each change by another client",
        2,
        families::watchers,
    ),
    family(
        "failovers",
        "each kind of watch, with one change by another client",
        2,
        families::failovers,
    ),
    family(
        "overlaps",
        "each pair of watches of one client, with each removal",
        1,
        families::overlaps,
    ),
    family(
        "neighbors",
        "each pair of watches of two clients of one server",
        2,
        families::neighbors,
    ),
    family(
        "windows",
        "small and large writes, with each limit on forwarding",
        1,
        families::windows,
    ),
    family(
        "timeouts",
        "each kind of activity between session ticks",
        1,
        families::timeouts,
    ),
    family(
        "renewals",
        "each pair of timeouts for a session and its resumption",
        1,
        families::renewals,
    ),
    family(
        "crowds",
        "two sessions with each pair of timeouts, one of which starts later",
        2,
        families::crowds,
    ),
    family(
        "superuser",
        "each request of the superuser, on znodes that deny access",
        1,
        families::superuser,
    ),
    family(
        "closings",
        "each request before and after closeSession",
        1,
        families::closings,
    ),
    family(
        "sizes",
        "writes and listings beyond the limits on their sizes",
        2,
        families::sizes,
    ),
    family(
        "skips",
        "each kind of watch, with changes that a snapshot skips",
        2,
        families::skips,
    ),
    family(
        "holds",
        "requests of each kind of session on a held connection",
        1,
        families::holds,
    ),
    family(
        "detours",
        "two held connections of one server, with requests before and after the hold",
        2,
        families::detours,
    ),
];

/// Returns a family whose variants have `clients` clients.
const fn family(
    name: &'static str,
    about: &'static str,
    clients: usize,
    generate: fn() -> Vec<Scenario>,
) -> Scenario {
    const IDLE: &[Script] = &[client(1, 1), client(1, 1)];
    Scenario {
        name,
        about,
        clients: IDLE.split_at(clients).0,
        generator: Some(generate),
        ..EMPTY
    }
}

/// Returns the scenario called `name`, at compile time.
///
/// # Panics
/// Panics if there is no such scenario.
pub const fn named(name: &str) -> &'static Scenario {
    let mut index = 0;
    while !ALL[index].name.eq_ignore_ascii_case(name) {
        index += 1;
    }
    &ALL[index]
}

/// Returns the scenario called `name`, if there is one.
pub fn find(name: &str) -> Option<&'static Scenario> {
    ALL.iter().find(|scenario| scenario.name == name)
}
