//! The scenarios of the service model, in which each client runs a short script.
//!
//! Each scenario targets a few invariants and keeps its state space small. All invariants are
//! checked in every scenario.
//!
//! Spec: `spec/5-service.md`.

use jute::{CreateMode, KeeperWrite, Reconfiguration, Request};
use std::sync::LazyLock;
use types::ServerId;
use znode::{Acl, AclList, AuthId, Identities, Perms, acl};

/// The ACL of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Every client has all permissions.
    Public,
    /// Privileged clients have all permissions, and other clients have none.
    Restricted,
}

/// The identity of a privileged client.
static PRIVILEGED: LazyLock<AuthId> = LazyLock::new(|| AuthId::new("digest", "insider:hash"));

/// The identities of an ordinary client and of a privileged client.
static IDENTITIES: LazyLock<[Identities; 2]> =
    LazyLock::new(|| [Identities::default(), [PRIVILEGED.clone()].into()]);

impl Access {
    fn acl(self) -> AclList {
        let (perms, who) = (Perms::ALL, PRIVILEGED.clone());
        match self {
            Self::Public => acl::open_unsafe(),
            Self::Restricted => [Acl { perms, who }].into(),
        }
    }
}

/// A kind of watch, as client libraries distinguish them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum WatchKind {
    /// Set by getData, or by exists on an existing znode.
    Data,
    /// Set by exists on a missing znode.
    Exist,
    /// Set by getChildren.
    Child,
    /// Set by addWatch. It stays until it is removed.
    Persistent,
    /// Like `Persistent`, but it also covers the znode's descendants.
    Recursive,
}

impl WatchKind {
    /// Returns whether the watch stays after it fires.
    pub fn stays(self) -> bool {
        matches!(self, Self::Persistent | Self::Recursive)
    }
}

/// One request of a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Op {
    /// Creates a znode.
    Create(&'static str, CreateMode),
    /// Sets the data if the znode has the given version. The version -1 matches any.
    Set(&'static str, i32),
    /// Deletes a znode if it has the given version.
    Delete(&'static str, i32),
    /// Sets the ACL, regardless of its version.
    Permit(&'static str, Access),
    /// Checks the version, inside a multi.
    Check(&'static str, i32),
    /// Reads the data, and sets a watch if the flag is true.
    Get(&'static str, bool),
    /// Reads the stat, and sets a watch if the flag is true.
    Exists(&'static str, bool),
    /// Lists the children, and sets a watch if the flag is true.
    Children(&'static str, bool),
    /// Adds a persistent watch.
    Watch(&'static str, WatchKind),
    /// Removes a persistent watch.
    Unwatch(&'static str, WatchKind),
    /// Waits until the server has caught up with the leader.
    Sync(&'static str),
    /// Performs several operations atomically.
    Multi(&'static [Op]),
    /// ClickHouse Keeper's createIfNotExists.
    CreateMissing(&'static str),
    /// ClickHouse Keeper's tryRemove, with the expected version.
    TryDelete(&'static str, i32),
    /// ClickHouse Keeper's removeRecursive, with the maximum number of znodes.
    DeleteAll(&'static str, u32),
    /// Closes the session.
    Close,
    /// Changes the membership. Only the replica model sends it.
    Reconfigure(&'static MembershipChange),
    /// Transfers leadership to the given server, or to any. Only the replica model sends it.
    MoveLeader(Option<ServerId>),
}

/// A reconfig request. The fields other than `name` are those of [`Reconfiguration`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct MembershipChange {
    /// A short description for traces.
    pub name: &'static str,
    /// The lines to add.
    pub joining: &'static str,
    /// The ids to remove.
    pub leaving: &'static str,
    /// The complete new list, or an empty string for an incremental change.
    pub members: &'static str,
    /// The expected version of the current list, or -1 for any version.
    pub version: i64,
}

impl Op {
    /// Returns whether the client's server handles the operation without the leader.
    pub fn is_read(&self) -> bool {
        use Op::{Children, Exists, Get, Unwatch, Watch};
        matches!(
            self,
            Get(..) | Exists(..) | Children(..) | Watch(..) | Unwatch(..)
        )
    }

    /// Builds the request. `data` is the value that a create or a set writes.
    pub fn request(&self, data: u8) -> Request {
        match *self {
            Self::Create(path, mode) => Request::Create {
                path: path.into(),
                data: vec![data].into(),
                acl: acl::open_unsafe().to_vec(),
                mode,
                with_stat: false,
            },
            Self::Set(path, version) => Request::SetData {
                path: path.into(),
                data: vec![data].into(),
                version,
            },
            Self::Delete(path, version) => Request::Delete {
                path: path.into(),
                version,
            },
            Self::Permit(path, access) => Request::SetAcl {
                path: path.into(),
                acl: access.acl().to_vec(),
                version: -1,
            },
            Self::Check(path, version) => Request::Check {
                path: path.into(),
                version,
            },
            Self::Get(path, watch) => Request::GetData {
                path: path.into(),
                watch,
            },
            Self::Exists(path, watch) => Request::Exists {
                path: path.into(),
                watch,
            },
            Self::Children(path, watch) => Request::GetChildren {
                path: path.into(),
                watch,
                with_stat: false,
            },
            Self::Watch(path, kind) => Request::AddWatch {
                path: path.into(),
                mode: i32::from(kind == WatchKind::Recursive),
            },
            Self::Unwatch(path, kind) => Request::RemoveWatches {
                path: path.into(),
                kind: if kind == WatchKind::Recursive { 5 } else { 4 },
            },
            Self::Sync(path) => Request::Sync {
                path: Some(path.into()),
            },
            Self::Multi(ops) => Request::Multi(ops.iter().map(|op| op.request(data)).collect()),
            Self::CreateMissing(path) => Request::KeeperWrite(KeeperWrite::CreateIfNotExists {
                path: path.into(),
                data: vec![data].into(),
                acl: acl::open_unsafe().to_vec(),
                mode: CreateMode::Persistent,
            }),
            Self::TryDelete(path, version) => Request::KeeperWrite(KeeperWrite::TryRemove {
                path: path.into(),
                version,
            }),
            Self::DeleteAll(path, limit) => Request::KeeperWrite(KeeperWrite::RemoveRecursive {
                path: path.into(),
                limit,
            }),
            Self::Close => Request::CloseSession,
            Self::Reconfigure(change) => Request::Reconfig(Reconfiguration {
                joining: change.joining.into(),
                leaving: change.leaving.into(),
                members: change.members.into(),
                version: change.version,
            }),
            Self::MoveLeader(to) => Request::MoveLeader { to },
        }
    }
}

/// The behaviour of one client.
#[derive(Debug)]
pub struct Script {
    /// The server that the client is connected to in the initial state.
    pub server: u8,
    /// The operations that the client sends, in order.
    pub ops: &'static [Op],
    /// The maximum number of requests in flight.
    pub window: u8,
    /// Whether the client reconnects after losing its connection.
    pub returns: bool,
    /// Whether the client may access znodes with [`Access::Restricted`].
    pub is_privileged: bool,
}

impl Script {
    /// Sets the operations that the client sends.
    pub const fn sends(self, ops: &'static [Op]) -> Self {
        Self { ops, ..self }
    }

    /// Returns the client's authenticated identities.
    pub fn identities(&self) -> &'static Identities {
        &IDENTITIES[usize::from(self.is_privileged)]
    }
}

/// A kind of znode that the leader deletes when it is unused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpiringKind {
    /// A container znode.
    Container,
    /// A TTL znode. Its TTL is between one and two sweep intervals.
    Ttl,
}

/// The kind of the sessions that a scenario creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sessions {
    /// Global sessions, which the whole ensemble tracks.
    Global,
    /// Local sessions that are never upgraded.
    Local,
    /// Local sessions that become global when they create an ephemeral.
    Upgraded,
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
    /// Whether acknowledgements and retransmissions of forwarded writes are explored.
    pub streams: bool,
    /// The kind of the clients' sessions.
    pub sessions: Sessions,
    /// Whether the oracle proposes a no-op before a new leader's service starts, as Zab may do.
    pub zab_proposes: bool,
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

use Access::{Public, Restricted};
use Op::{
    Check, Children, Close, Create, CreateMissing, Delete, DeleteAll, Exists, Get, Multi, Permit,
    Set, Sync, TryDelete, Unwatch, Watch,
};
use WatchKind::{Persistent, Recursive};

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
        name: "children",
        about: "one client watches for a new znode and for the children of its parent",
        clients: &[
            client(2, 2).sends(&[Exists("/a/b", true), Children("/a", true)]),
            without_reconnect(1, 2).sends(&[
                Children("/a", true),
                Create("/a/b", PERSISTENT),
                Delete("/a/b", -1),
            ]),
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
        name: "persistent",
        about: "one client has a persistent watch on a znode that another client changes repeatedly",
        clients: &[
            client(2, 1).sends(&[Watch("/a", Persistent), Get("/a", false)]),
            without_reconnect(3, 2).sends(&[Set("/a", -1), Create("/a/b", PERSISTENT)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "recursive",
        about: "one client adds and removes a recursive watch",
        clients: &[
            client(2, 2).sends(&[
                Watch("/a", Recursive),
                Get("/a", true),
                Unwatch("/a", Recursive),
            ]),
            without_reconnect(3, 2).sends(&[Create("/a/b", PERSISTENT), Set("/a", -1)]),
        ],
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
        name: "secrets",
        about: "a watcher loses read permission on a znode that then changes",
        clients: &[
            client(2, 1).sends(&[Get("/a", true), Exists("/a", false)]),
            privileged(3, 2).sends(&[Permit("/a", Restricted), Set("/a", -1)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "reopened",
        about: "a watcher loses and regains read permission while the znode changes",
        clients: &[
            client(2, 1).sends(&[Children("/a", true), Exists("/a", false)]),
            privileged(3, 2).sends(&[
                Permit("/a", Restricted),
                Create("/a/b", PERSISTENT),
                Permit("/a", Public),
                Delete("/a/b", -1),
            ]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "pipelined",
        about: "one client sends six requests without waiting for responses",
        clients: &[client(2, 6).sends(&[
            Create("/a/b", PERSISTENT),
            Exists("/a/b", true),
            Set("/a/b", -1),
            Children("/a", true),
            Watch("/a", Recursive),
            Get("/a/b", true),
        ])],
        ..EMPTY
    },
    Scenario {
        name: "withdrawn",
        about: "one client pipelines a watch, its removal, a delete and a read",
        clients: &[client(2, 6).sends(&[
            Watch("/a", Persistent),
            Set("/a", -1),
            Unwatch("/a", Persistent),
            Delete("/a", -1),
            Sync("/a"),
            Get("/a", true),
        ])],
        zab_proposes: true,
        ..EMPTY
    },
    Scenario {
        name: "dependent",
        about: "operations in a multi depend on earlier ones, and reads follow them",
        clients: &[
            client(2, 3).sends(&[
                Multi(&[Create("/p", PERSISTENT), Check("/p", 0), Set("/p", 0)]),
                Exists("/p", false),
                Multi(&[Set("/p", 1), Check("/p", 2), Delete("/p", 2)]),
                Exists("/p", false),
            ]),
            without_reconnect(3, 1).sends(&[Set("/p", -1)]),
        ],
        ..EMPTY
    },
    Scenario {
        name: "subtrees",
        about: "a client deletes a subtree while another client extends and restricts it",
        clients: &[
            client(2, 1).sends(&[DeleteAll("/a", 3), Exists("/a", false)]),
            privileged(3, 1).sends(&[Create("/a/d", PERSISTENT), Permit("/a/b", Restricted)]),
        ],
        znodes: &["/a", "/a/b", "/a/b/c"],
        atomic: &["/a/b", "/a/b/c"],
        ..EMPTY
    },
    Scenario {
        name: "idempotent",
        about: "two clients use createIfNotExists and tryRemove on the same znode",
        clients: &[
            client(2, 1).sends(&[CreateMissing("/b"), TryDelete("/b", 0)]),
            without_reconnect(3, 1).sends(&[CreateMissing("/b"), Set("/b", 0)]),
        ],
        ..EMPTY
    },
];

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
