//! Classifies client requests as reads or writes.
//!
//! The server that holds the connection serves a [`Read`] by itself. It sends a [`Write`] to the
//! leader, which orders it in the log.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D18 and D34 in `spec/deviations.toml`.

use crate::keeper::result::KeeperResultKind;
use jute::{CreateMode, KeeperRead, KeeperWrite, Reconfiguration, Request, Response, SetWatches};
use serde::{Deserialize, Serialize};
use stateright::actor::Id;
use types::ServerId;
use watches::WatchKind;
use znode::{Acl, Data, ErrorCode, Identities, SessionId};

/// A write with the context that the leader needs to validate it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Submission {
    /// The client's connection on the origin server.
    pub connection: Id,
    /// The client's session.
    pub session: SessionId,
    /// Whether the session is local to the origin, and therefore unknown to the leader.
    pub is_local: bool,
    /// The xid of the client's request. For [`Write::CreateSession`] and [`Write::Resume`], the
    /// server generates a value that no client uses.
    pub cxid: i32,
    /// The client's authenticated identities.
    pub auth: Identities,
    /// The requested change.
    pub write: Write,
}

/// A request that becomes a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Write {
    /// Creates a session.
    CreateSession {
        /// The negotiated session timeout.
        timeout_ms: i32,
    },
    /// Moves an existing session to this connection.
    Resume {
        /// The session timeout negotiated on this connection.
        timeout_ms: i32,
    },
    /// Closes the session and deletes its ephemerals.
    CloseSession,
    /// Changes nothing. A read that follows it sees everything that was committed before it.
    Sync,
    /// Performs one operation on the tree.
    Operation(Operation),
    /// Performs several operations atomically.
    Multi(Vec<Operation>),
    /// Changes the membership of the ensemble.
    Reconfigure(Reconfiguration),
    /// Transfers leadership to another server.
    MoveLeader {
        /// The new leader, or `None` for any other voter.
        to: Option<ServerId>,
    },
}

impl Write {
    /// Estimates the size of the write in bytes.
    pub fn weight(&self) -> usize {
        match self {
            Self::CreateSession { .. }
            | Self::Resume { .. }
            | Self::CloseSession
            | Self::Sync
            | Self::MoveLeader { .. } => 0,
            Self::Operation(operation) => operation.weight(),
            Self::Multi(operations) => operations.iter().map(Operation::weight).sum(),
            Self::Reconfigure(_) => 0, // A list of members is small.
        }
    }
}

impl Operation {
    fn weight(&self) -> usize {
        match self {
            Self::Create { path, data, .. }
            | Self::SetData { path, data, .. }
            | Self::Keeper(KeeperWrite::CreateIfNotExists { path, data, .. }) => {
                path.len() + data.len()
            }
            Self::Delete { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. }
            | Self::Keeper(
                KeeperWrite::CheckNotExists { path, .. }
                | KeeperWrite::CheckStat { path, .. }
                | KeeperWrite::TryRemove { path, .. }
                | KeeperWrite::RemoveRecursive { path, .. },
            ) => path.len(),
        }
    }
}

/// A change to the tree, or a check in a multi.
///
/// The fields have the same meaning as in [`Request`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the fields are documented in `Request`")]
pub enum Operation {
    /// Creates a znode.
    Create {
        path: String,
        data: Data,
        acl: Vec<Acl>,
        mode: CreateMode,
    },
    /// Deletes a znode that has no children.
    Delete { path: String, version: i32 },
    /// Replaces the data of a znode.
    SetData {
        path: String,
        data: Data,
        version: i32,
    },
    /// Replaces the ACL of a znode.
    SetAcl {
        path: String,
        acl: Vec<Acl>,
        version: i32,
    },
    /// Fails unless the znode has the given version.
    Check { path: String, version: i32 },
    /// One of ClickHouse Keeper's operations.
    Keeper(KeeperWrite),
}

/// A request that a server handles without the leader.
///
/// The fields have the same meaning as in [`Request`].
#[expect(missing_docs, reason = "the fields are documented in `Request`")]
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Read {
    /// Reads the stat of a znode.
    Exists { path: String, watch: bool },
    /// Reads the data and stat of a znode.
    GetData { path: String, watch: bool },
    /// Reads the ACL and stat of a znode.
    GetAcl { path: String },
    /// Lists the children of a znode.
    GetChildren {
        path: String,
        watch: bool,
        with_stat: bool,
    },
    /// Performs several reads, each with its own result.
    Multi(Vec<Self>),
    /// Lists the session's ephemerals whose paths start with `prefix`.
    Ephemerals { prefix: String },
    /// Counts the descendants of a znode.
    Descendants { path: String },
    /// Lists the client's identities.
    WhoAmI,
    /// Adds a persistent watch.
    AddWatch { path: String, kind: WatchKind },
    /// Checks that the connection has a watch of one of these kinds.
    CheckWatches {
        path: String,
        kinds: &'static [WatchKind],
    },
    /// Removes the connection's watches of these kinds.
    RemoveWatches {
        path: String,
        kinds: &'static [WatchKind],
    },
    /// Restores the client's watches after it reconnects.
    SetWatches(SetWatches),
    /// Keeps the session alive.
    Ping,
    /// Closes a local session, which needs no transaction.
    EndLocal,
    /// Sends the response to an authentication request that arrived during the handshake.
    Authenticated(Response),
    /// One of ClickHouse Keeper's listings.
    Keeper(KeeperRead),
    /// A request that fails regardless of the tree. The error is still sent in request order.
    Rejected(ErrorCode),
}

/// Describes how to build the response to a write from the outcome of its transaction.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ResponseKind {
    /// Only a header.
    Empty,
    /// The path of the new znode.
    Path,
    /// The path and the stat of the new znode.
    PathAndStat,
    /// The stat of the changed znode.
    Stat,
    /// The path from the sync request, if it had one.
    Synced(Option<String>),
    /// The result of this read, which waited for an implicit sync.
    Read(Read),
    /// The new membership, and the stat of `/zookeeper/config`.
    Members,
    /// A result for each operation.
    Multi(Vec<ResponseKind>),
    /// The result of a Keeper operation inside a multi.
    Keeper(KeeperResultKind),
    /// The result of a single Keeper operation, which is logged as a multi.
    KeeperAlone(KeeperResultKind),
    /// The confirmation that the session is closed.
    Closed,
}

/// The way in which a request is handled.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Disposition {
    /// The request goes to the leader, and its transaction determines the response.
    Write(Write, ResponseKind),
    /// This server handles the request by itself.
    Read(Read),
}

impl Read {
    /// Returns whether the response depends on the tree.
    fn reads_tree(&self) -> bool {
        match self {
            Self::Exists { .. }
            | Self::GetData { .. }
            | Self::GetAcl { .. }
            | Self::GetChildren { .. }
            | Self::Multi(_)
            | Self::Ephemerals { .. }
            | Self::Descendants { .. }
            | Self::Keeper(_) => true,
            Self::WhoAmI
            | Self::AddWatch { .. }
            | Self::CheckWatches { .. }
            | Self::RemoveWatches { .. }
            | Self::SetWatches(_)
            | Self::Ping
            | Self::EndLocal
            | Self::Authenticated(_)
            | Self::Rejected(_) => false,
        }
    }
}

impl Write {
    /// Returns whether the write creates an ephemeral znode.
    pub fn makes_ephemeral(&self) -> bool {
        let is_ephemeral = |operation: &Operation| {
            matches!(
                operation,
                Operation::Create {
                    mode: CreateMode::Ephemeral | CreateMode::EphemeralSequential,
                    ..
                } | Operation::Keeper(KeeperWrite::CreateIfNotExists {
                    mode: CreateMode::Ephemeral,
                    ..
                })
            )
        };
        match self {
            Self::Operation(operation) => is_ephemeral(operation),
            Self::Multi(operations) => operations.iter().any(is_ephemeral),
            _ => false,
        }
    }
}

impl Disposition {
    /// Inserts a sync before a read of the tree. The read then sees every write that any server
    /// acknowledged before the read was sent.
    pub fn through_quorum(self) -> Self {
        match self {
            Self::Read(read) if read.reads_tree() => {
                Self::Write(Write::Sync, ResponseKind::Read(read))
            }
            disposition => disposition,
        }
    }

    /// Classifies a request as a read or a write.
    pub fn of(request: Request) -> Self {
        match request {
            // The runtime verifies credentials and sends `ClientInput::Auth` instead of these.
            Request::Auth { .. } | Request::Sasl { .. } => {
                Self::Read(Read::Rejected(ErrorCode::AuthFailed))
            }
            Request::CloseSession => Self::Write(Write::CloseSession, ResponseKind::Closed),
            Request::Sync { path } => Self::Write(Write::Sync, ResponseKind::Synced(path)),
            Request::Multi(requests) => {
                let operations: Result<Vec<_>, _> = requests.into_iter().map(operation).collect();
                match operations {
                    Ok(operations) => {
                        let (operations, forms) = operations.into_iter().unzip();
                        Self::Write(Write::Multi(operations), ResponseKind::Multi(forms))
                    }
                    Err(error) => Self::Read(Read::Rejected(error)),
                }
            }
            Request::Reconfig(requested) => {
                Self::Write(Write::Reconfigure(requested), ResponseKind::Members)
            }
            Request::MoveLeader { to } => {
                Self::Write(Write::MoveLeader { to }, ResponseKind::Empty)
            }
            // These operations may need a check, which ZooKeeper's log allows only inside a multi.
            Request::KeeperWrite(requested) => {
                let form = ResponseKind::KeeperAlone(KeeperResultKind::of(&requested));
                Self::Write(Write::Multi(vec![Operation::Keeper(requested)]), form)
            }
            // A check is valid only inside a multi.
            Request::Check { .. } => Self::Read(Read::Rejected(ErrorCode::Unimplemented)),
            Request::Create { .. }
            | Request::Delete { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. } => match operation(request) {
                Ok((operation, form)) => Self::Write(Write::Operation(operation), form),
                Err(error) => Self::Read(Read::Rejected(error)),
            },
            Request::Exists { .. }
            | Request::GetData { .. }
            | Request::GetAcl { .. }
            | Request::GetChildren { .. }
            | Request::MultiRead(_)
            | Request::GetEphemerals { .. }
            | Request::GetAllChildrenNumber { .. }
            | Request::WhoAmI
            | Request::AddWatch { .. }
            | Request::CheckWatches { .. }
            | Request::RemoveWatches { .. }
            | Request::SetWatches(_)
            | Request::Ping
            | Request::KeeperRead(_)
            | Request::Unimplemented(_)
            | Request::Malformed(_) => Self::Read(read(request)),
        }
    }
}

/// Maps the empty path to the root, as ZooKeeper does for reads.
fn root_if_empty(path: String) -> String {
    if path.is_empty() { "/".into() } else { path }
}

/// Converts a request to a read. A request of any other kind is rejected as unimplemented.
fn read(request: Request) -> Read {
    match request {
        Request::Exists { path, watch } => Read::Exists {
            path: root_if_empty(path),
            watch,
        },
        Request::GetData { path, watch } => Read::GetData {
            path: root_if_empty(path),
            watch,
        },
        Request::GetAcl { path } => Read::GetAcl {
            path: root_if_empty(path),
        },
        Request::GetChildren {
            path,
            watch,
            with_stat,
        } => Read::GetChildren {
            path: root_if_empty(path),
            watch,
            with_stat,
        },
        Request::MultiRead(requests) => Read::Multi(requests.into_iter().map(read).collect()),
        Request::GetEphemerals { prefix } => Read::Ephemerals { prefix },
        Request::GetAllChildrenNumber { path } => Read::Descendants {
            path: root_if_empty(path),
        },
        Request::WhoAmI => Read::WhoAmI,
        Request::AddWatch { path, mode } => match WatchKind::of_mode(mode) {
            Some(kind) => Read::AddWatch { path, kind },
            None => Read::Rejected(ErrorCode::MarshallingError),
        },
        Request::CheckWatches { path, kind } => match WatchKind::of_type(kind) {
            Some(kinds) => Read::CheckWatches { path, kinds },
            None => Read::Rejected(ErrorCode::MarshallingError),
        },
        Request::RemoveWatches { path, kind } => match WatchKind::of_type(kind) {
            Some(kinds) => Read::RemoveWatches { path, kinds },
            None => Read::Rejected(ErrorCode::MarshallingError),
        },
        Request::SetWatches(watches) => Read::SetWatches(watches),
        Request::Ping => Read::Ping,
        Request::KeeperRead(requested) => Read::Keeper(KeeperRead {
            path: root_if_empty(requested.path),
            ..requested
        }),
        Request::Malformed(_) => Read::Rejected(ErrorCode::MarshallingError),
        _ => Read::Rejected(ErrorCode::Unimplemented),
    }
}

/// Converts a request to an operation and the kind of its response.
fn operation(request: Request) -> Result<(Operation, ResponseKind), ErrorCode> {
    Ok(match request {
        Request::Create {
            path,
            data,
            acl,
            mode,
            with_stat,
        } => {
            let form = if with_stat {
                ResponseKind::PathAndStat
            } else {
                ResponseKind::Path
            };
            let create = Operation::Create {
                path,
                data,
                acl,
                mode,
            };
            (create, form)
        }
        Request::Delete { path, version } => {
            (Operation::Delete { path, version }, ResponseKind::Empty)
        }
        Request::SetData {
            path,
            data,
            version,
        } => {
            let set = Operation::SetData {
                path,
                data,
                version,
            };
            (set, ResponseKind::Stat)
        }
        Request::SetAcl { path, acl, version } => {
            (Operation::SetAcl { path, acl, version }, ResponseKind::Stat)
        }
        Request::Check { path, version } => {
            (Operation::Check { path, version }, ResponseKind::Empty)
        }
        Request::KeeperWrite(requested) => {
            let form = ResponseKind::Keeper(KeeperResultKind::of(&requested));
            (Operation::Keeper(requested), form)
        }
        _ => return Err(ErrorCode::Unimplemented),
    })
}
