//! The records of the client protocol. [`super::request`] and [`super::reply`] encode and decode
//! them.
//!
//! Spec: `spec/service/service.md`.

use super::keeper::{KeeperRead, KeeperWrite, Listed};
use crate::znode::{Acl, Data, ErrorCode, SessionId, Stat};
use bytes::Bytes;
use keepright_types::{ServerId, Zxid};
use serde::{Deserialize, Serialize};

/// The first message of a connection, which opens or resumes a session.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConnectRequest {
    /// The version of the client protocol, which is always 0.
    pub protocol_version: i32,
    /// The last zxid that the client has seen. A server that is behind it must reject the
    /// connection.
    pub last_zxid_seen: Zxid,
    /// The requested session timeout in milliseconds.
    pub timeout_ms: i32,
    /// The session to resume, or 0 to open a new session.
    pub session: SessionId,
    /// The password of the session to resume.
    pub password: Bytes,
    /// Whether the client accepts a read-only server. Old clients omit this flag.
    pub read_only: Option<bool>,
}

/// The response to a [`ConnectRequest`]. A timeout and session id of 0 mean that the session has
/// expired.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConnectResponse {
    /// The negotiated session timeout in milliseconds.
    pub timeout_ms: i32,
    /// The id of the session.
    pub session: SessionId,
    /// The password that the client needs to resume the session.
    pub password: Bytes,
    /// Whether the server is read-only. The server sends this flag only if the client sent one.
    pub read_only: Option<bool>,
}

/// The kind of znode that a create request makes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum CreateMode {
    /// A znode that exists until a client deletes it.
    Persistent,
    /// A znode that is deleted when its session ends.
    Ephemeral,
    /// A persistent znode with a sequence number appended to its name.
    PersistentSequential,
    /// An ephemeral znode with a sequence number appended to its name.
    EphemeralSequential,
    /// A znode that is deleted some time after its last child has been deleted.
    Container,
    /// A znode with a time to live in milliseconds.
    Ttl(i64),
    /// A znode with a sequence number and a time to live in milliseconds.
    SequentialTtl(i64),
    /// Flags that are unknown, or invalid for the request's opcode.
    Other(i32),
    /// A container with a sequence number appended to its name.
    SequentialContainer,
}

impl CreateMode {
    /// Returns the mode that these flags select, regardless of the opcode.
    pub(super) fn from_flags(flags: i32) -> Self {
        match flags {
            0 => Self::Persistent,
            1 => Self::Ephemeral,
            2 => Self::PersistentSequential,
            3 => Self::EphemeralSequential,
            4 => Self::Container,
            other => Self::Other(other),
        }
    }

    /// Returns the flags of a create request with this mode.
    pub(super) fn flags(self) -> i32 {
        match self {
            Self::Persistent => 0,
            Self::Ephemeral => 1,
            // For a container, the opcode identifies the kind of znode.
            Self::PersistentSequential | Self::SequentialContainer => 2,
            Self::EphemeralSequential => 3,
            Self::Container => 4,
            Self::Ttl(_) => 5,
            Self::SequentialTtl(_) => 6,
            Self::Other(flags) => flags,
        }
    }

    /// Returns whether the znode is persistent or ephemeral, with or without a sequence number.
    pub(super) fn is_plain(self) -> bool {
        matches!(self, Self::Persistent | Self::PersistentSequential)
            || matches!(self, Self::Ephemeral | Self::EphemeralSequential)
    }
}

/// The watches that a client restores on a new connection, as lists of paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SetWatches {
    /// The last zxid that the client has seen. Changes after it trigger the watches immediately.
    pub relative_zxid: Zxid,
    /// Data watches on existing znodes.
    pub data: Vec<String>,
    /// Watches for the creation of znodes.
    pub exists: Vec<String>,
    /// Child watches.
    pub children: Vec<String>,
    /// Persistent watches.
    pub persistent: Vec<String>,
    /// Persistent recursive watches.
    pub recursive: Vec<String>,
}

impl SetWatches {
    /// Returns whether there are persistent watches, which require the opcode `setWatches2`.
    pub fn has_persistent(&self) -> bool {
        !self.persistent.is_empty() || !self.recursive.is_empty()
    }
}

/// A request to change the members of the ensemble, either incrementally or with a complete list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reconfiguration {
    /// The `server.N=...` lines to add, separated by commas.
    pub joining: String,
    /// The ids of the servers to remove, separated by commas.
    pub leaving: String,
    /// The complete new list, which overrides `joining` and `leaving`. It is empty for an
    /// incremental change.
    pub members: String,
    /// The expected version of the current list, or -1 for any version.
    pub version: i64,
}

/// A request of an open session. The client's request number (xid) is passed separately.
///
/// A new operation starts here. Add it at the end, so that the peer encoding does not change.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Request {
    /// Creates a znode.
    Create {
        /// The path, without any sequence number.
        path: String,
        /// The initial data.
        data: Data,
        /// The requested ACL.
        acl: Vec<Acl>,
        /// The kind of znode to create.
        mode: CreateMode,
        /// Whether the response includes the stat (`create2`, `createContainer`, `createTTL`).
        with_stat: bool,
    },
    /// Deletes a znode that has no children.
    Delete {
        /// The path of the znode.
        path: String,
        /// The expected data version, or -1 for any version.
        version: i32,
    },
    /// Returns the stat of a znode.
    Exists {
        /// The path of the znode.
        path: String,
        /// Whether to set a data watch, even if the znode does not exist.
        watch: bool,
    },
    /// Returns the data and stat of a znode.
    GetData {
        /// The path of the znode.
        path: String,
        /// Whether to set a data watch.
        watch: bool,
    },
    /// Sets the data of a znode.
    SetData {
        /// The path of the znode.
        path: String,
        /// The new data.
        data: Data,
        /// The expected data version, or -1 for any version.
        version: i32,
    },
    /// Returns the ACL and stat of a znode.
    GetAcl {
        /// The path of the znode.
        path: String,
    },
    /// Sets the ACL of a znode.
    SetAcl {
        /// The path of the znode.
        path: String,
        /// The new ACL.
        acl: Vec<Acl>,
        /// The expected ACL version, or -1 for any version.
        version: i32,
    },
    /// Lists the children of a znode.
    GetChildren {
        /// The path of the parent.
        path: String,
        /// Whether to set a child watch.
        watch: bool,
        /// Whether the response includes the parent's stat (`getChildren2`).
        with_stat: bool,
    },
    /// Waits until the server has applied all writes that were committed before this request.
    Sync {
        /// A path that the response echoes. It may be null.
        path: Option<String>,
    },
    /// Keeps the session alive.
    Ping,
    /// Checks the version of a znode. It is valid only inside a multi.
    Check {
        /// The path of the znode.
        path: String,
        /// The expected data version, or -1 for any version.
        version: i32,
    },
    /// Applies several operations atomically.
    Multi(#[serde(deserialize_with = "keepright_types::nesting::flat")] Vec<Request>),
    /// Changes the members of the ensemble.
    Reconfig(Reconfiguration),
    /// Adds credentials to the connection.
    Auth {
        /// The authentication scheme, such as `digest`.
        scheme: String,
        /// The credentials. Null data does not authenticate the client.
        auth: Data,
    },
    /// Performs one step of SASL authentication.
    Sasl {
        /// The client's SASL token.
        token: Bytes,
    },
    /// Restores watches after a reconnect (`setWatches` or `setWatches2`).
    SetWatches(SetWatches),
    /// Adds a persistent watch.
    AddWatch {
        /// The path to watch.
        path: String,
        /// 0 for a persistent watch, or 1 for a persistent recursive watch.
        mode: i32,
    },
    /// Checks whether the connection has a watch.
    CheckWatches {
        /// The watched path.
        path: String,
        /// The watch type: 1 children, 2 data, 3 any, 4 persistent, 5 persistent recursive.
        kind: i32,
    },
    /// Removes watches of the connection.
    RemoveWatches {
        /// The watched path.
        path: String,
        /// The watch type, as in [`Self::CheckWatches`].
        kind: i32,
    },
    /// Performs several `getData` and `getChildren` reads. Each has its own result.
    MultiRead(#[serde(deserialize_with = "keepright_types::nesting::flat")] Vec<Request>),
    /// Lists the ephemeral znodes of the session.
    GetEphemerals {
        /// The prefix that the returned paths must have.
        prefix: String,
    },
    /// Counts the descendants of a znode.
    GetAllChildrenNumber {
        /// The path of the znode.
        path: String,
    },
    /// Lists the identities of the connection.
    WhoAmI,
    /// Closes the session and deletes its ephemeral znodes.
    CloseSession,
    /// A request whose opcode the server does not support.
    Unimplemented(i32),
    /// A request with the given opcode whose body could not be decoded.
    Malformed(i32),
    /// A write operation of ClickHouse Keeper.
    KeeperWrite(KeeperWrite),
    /// A list operation of ClickHouse Keeper.
    KeeperRead(KeeperRead),
    /// Transfers leadership to another server. Only keepright has this request.
    MoveLeader {
        /// The new leader, or `None` for any eligible server.
        to: Option<ServerId>,
    },
    /// Raises the ensemble version. Only keepright has this request.
    RaiseVersion {
        /// The new version.
        to: keepright_types::version::EnsembleVersion,
    },
    /// Ends the session of another client. Only keepright has this request.
    EndSession {
        /// The session to end.
        session: SessionId,
    },
    /// Raises a counter of a znode. It is valid only inside a multi. Only keepright has this request.
    RaiseCounter {
        /// The path of the znode.
        path: String,
        /// Whether the counter is the version of the data, instead of the next sequence number.
        is_version: bool,
        /// The lowest value that the counter has afterwards.
        to: i32,
    },
    /// Returns a stat whose owner also identifies containers and TTL znodes, as in a snapshot.
    /// Only keepright has this request.
    GetStoredStat {
        /// The path of the znode.
        path: String,
    },
}

/// The body of a successful reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Response {
    /// No body: `delete`, `check`, `ping`, `auth`, `setWatches`, `checkWatches`, `removeWatches`,
    /// `closeSession`, `moveLeader` and `raiseVersion`.
    Empty,
    /// The path of a created znode, or the path of a `sync`.
    Path(String),
    /// The response to a `sync` with a null path.
    NoPath,
    /// The path and stat of a created znode.
    PathAndStat(String, Stat),
    /// The stat of a znode: `exists`, `setData` and `setACL`.
    Stat(Stat),
    /// The data and stat of a znode: `getData` and `reconfig`.
    Data(Data, Stat),
    /// The ACL and stat of a znode.
    Acl(Vec<Acl>, Stat),
    /// The names of the children of a znode.
    Children(Vec<String>),
    /// The names of the children of a znode, and its stat.
    ChildrenAndStat(Vec<String>, Stat),
    /// One result for each operation of a multi or multiRead.
    Multi(Vec<MultiResult>),
    /// The server's SASL token, which is null if the server has none to send.
    Sasl(Data),
    /// The response to `addWatch`, which is encoded as the error code 0.
    WatchAdded,
    /// The paths of the session's ephemeral znodes.
    Ephemerals(Vec<String>),
    /// The number of descendants of a znode.
    Count(i32),
    /// The identities of the connection.
    WhoAmI(Vec<ClientInfo>),
    /// Children with their stats and data (ClickHouse Keeper).
    Listed(Box<Listed>),
}

/// One authenticated identity of a client, without its credentials.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClientInfo {
    /// The authentication scheme.
    pub scheme: String,
    /// The user name or address within that scheme.
    pub user: String,
}

/// The result of one operation of a multi or a multiRead.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MultiResult {
    /// The path of a created znode.
    Create(String),
    /// The path and stat of a created znode.
    Create2(String, Stat),
    /// A successful delete.
    Delete,
    /// The stat after a `setData`.
    SetData(Stat),
    /// A successful version check.
    Check,
    /// The data and stat of a znode.
    Data(Data, Stat),
    /// The names of the children of a znode.
    Children(Vec<String>),
    /// An error. In a failed multi, operations before the failed one have `None` (success), and
    /// operations after it have `RuntimeInconsistency`.
    Error(Option<ErrorCode>),
    /// The result of `exists` in a multiRead (ClickHouse Keeper).
    Stat(Stat),
    /// The result of `getChildren2` in a multiRead (ClickHouse Keeper).
    ChildrenAndStat(Vec<String>, Stat),
    /// Children with their stats and data (ClickHouse Keeper).
    Listed(Box<Listed>),
    /// The path of a znode that was created or already existed (ClickHouse Keeper).
    CreateIfNotExists(String),
    /// The opcode of a successful operation that has no result body (ClickHouse Keeper).
    Done(i32),
    /// A failed read in a multiRead, with its own opcode. ClickHouse's client does not accept the
    /// error opcode there.
    Failed(i32, ErrorCode),
}

/// A reply to a request: the fields of the header, and the body.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reply {
    /// The xid of the request. Clients use -2 for pings, -4 for `auth` and -8 for `setWatches`.
    pub xid: i32,
    /// The zxid of the transaction for a write, or the last applied zxid for a read.
    pub zxid: Zxid,
    /// The response, or the reason why the request failed.
    pub result: Result<Response, ErrorCode>,
}

/// The change that triggered a watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[repr(i32)]
pub enum EventType {
    /// The znode was created.
    Created = 1,
    /// The znode was deleted.
    Deleted = 2,
    /// The data of the znode was set.
    DataChanged = 3,
    /// A child of the znode was created or deleted.
    ChildrenChanged = 4,
}

/// A watch event for a client. It is sent with the xid -1 and the state `SyncConnected` (3).
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct WatchEvent {
    /// The kind of change.
    pub kind: EventType,
    /// The path of the affected znode.
    pub path: String,
    /// The zxid of the transaction, which is sent in the header as in ZooKeeper 3.9.
    pub zxid: Zxid,
}
