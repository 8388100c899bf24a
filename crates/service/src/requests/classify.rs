//! Classifies client requests as reads or writes.
//!
//! The server that holds the connection serves a [`Read`] by itself. It sends a [`Write`] to the
//! leader, which orders it in the log.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D18 and D34 in
//! `spec/deviations.toml`.

use crate::requests::keeper::result::KeeperResultKind;
use keepright_data::jute;
use keepright_data::jute::{CreateMode, KeeperWrite, Reconfiguration, Request, Response};
use keepright_data::znode::{Acl, AclList, Data, ErrorCode, Identities, SessionId, acl};
use keepright_types::{ServerId, Zxid};
use serde::{Deserialize, Serialize};
use stateright::actor::Id;

/// A write with the context that the leader needs to validate it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Submission {
    /// The client's connection on the origin server.
    pub connection: Id,
    /// The client's session.
    pub session: SessionId,
    /// Whether the session is local to the origin, and therefore unknown to the leader.
    pub is_local: bool,
    /// The xid of the client's request. For [`Write::CreateSession`], [`Write::Resume`] and
    /// [`Write::Reattach`], the server generates a value that no client uses.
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
    /// Lets a connection from an earlier serving period write again. Its transaction changes
    /// nothing and has no session, so other connections ignore it.
    Reattach {
        /// The request fails if the session has a transaction after this one.
        seen: Zxid,
    },
    /// Raises the ensemble version.
    RaiseVersion {
        /// The new version.
        to: keepright_types::version::EnsembleVersion,
    },
    /// Ends the session of another client.
    EndSession {
        /// The session to end.
        session: SessionId,
    },
}

impl Write {
    /// Estimates the size of the write in bytes.
    pub fn weight(&self) -> usize {
        match self {
            Self::Operation(operation) => operation.weight(),
            Self::Multi(operations) => operations.iter().map(Operation::weight).sum(),
            _ => 0, // The other writes are small.
        }
    }

    /// Returns whether the write creates an ephemeral znode.
    pub fn makes_ephemeral(&self) -> bool {
        match self {
            Self::Operation(operation) => operation.makes_ephemeral(),
            Self::Multi(operations) => operations.iter().any(Operation::makes_ephemeral),
            _ => false,
        }
    }
}

impl Operation {
    fn makes_ephemeral(&self) -> bool {
        use CreateMode::{Ephemeral, EphemeralSequential};
        match self {
            Self::Create { mode, .. } => matches!(mode, Ephemeral | EphemeralSequential),
            Self::Keeper(KeeperWrite::CreateIfNotExists { mode, .. }) => *mode == Ephemeral,
            _ => false,
        }
    }

    fn weight(&self) -> usize {
        match self {
            Self::Create {
                path, data, acl, ..
            } => path.len() + data.len() + acl_weight(acl),
            Self::Keeper(KeeperWrite::CreateIfNotExists {
                path, data, acl, ..
            }) => path.len() + data.len() + acl_weight(acl),
            Self::SetData { path, data, .. } => path.len() + data.len(),
            Self::SetAcl { path, acl, .. } => path.len() + acl_weight(acl),
            Self::Delete { path, .. }
            | Self::Check { path, .. }
            | Self::RaiseCounter { path, .. }
            | Self::Keeper(
                KeeperWrite::CheckNotExists { path, .. }
                | KeeperWrite::CheckStat { path, .. }
                | KeeperWrite::TryRemove { path, .. }
                | KeeperWrite::RemoveRecursive { path, .. },
            ) => path.len(),
        }
    }
}

/// Estimates the size of an ACL in bytes. Messages omit the open ACL.
fn acl_weight(list: &[Acl]) -> usize {
    if acl::is_open(list) {
        return 0;
    }
    list.iter()
        .map(|it| size_of::<i32>() + it.who.scheme.len() + it.who.id.len())
        .sum()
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
        #[serde(with = "acl::compact")]
        acl: AclList,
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
    /// Raises the sequence counter or the version of a znode.
    RaiseCounter {
        path: String,
        is_version: bool,
        to: i32,
    },
}

/// A request that a server handles without the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Read {
    /// A request that reads the tree or changes only the connection's watches.
    Request(Request),
    /// Closes a local session, which needs no transaction.
    EndLocal,
    /// A request whose result does not depend on the tree: it is invalid, or it is an
    /// authentication request that arrived during the handshake. The result is still sent in
    /// request order.
    Decided(Result<Response, ErrorCode>),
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
    /// No content, because the transaction writes a hidden znode.
    Hidden,
}

/// The way in which a request is handled.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Disposition {
    /// The request goes to the leader, and its transaction determines the response.
    Write(Write, ResponseKind),
    /// This server handles the request by itself.
    Read(Read),
    /// This server handles the request when it has everything that was committed before.
    Sync(Read),
}

impl Disposition {
    /// Turns a read of the tree into a sync. The read then sees every write that any server
    /// acknowledged before the read was sent.
    pub fn through_quorum(self) -> Self {
        match self {
            Self::Read(Read::Request(request)) if request.class().reads_tree() => {
                Self::Sync(Read::Request(request))
            }
            disposition => disposition,
        }
    }

    /// Classifies a request as a read or a write.
    pub fn of(mut request: Request) -> Self {
        let reject = |error| Self::Read(Read::Decided(Err(error)));
        match request {
            // The runtime verifies credentials and sends `ClientInput::Auth` instead of these.
            Request::Auth { .. } | Request::Sasl { .. } => reject(ErrorCode::AuthFailed),
            Request::CloseSession => Self::Write(Write::CloseSession, ResponseKind::Closed),
            Request::Sync { path } => {
                let response = path.map_or(Response::NoPath, Response::Path);
                Self::Sync(Read::Decided(Ok(response)))
            }
            Request::Multi(requests) => match requests.into_iter().map(operation).collect() {
                Some((operations, forms)) => {
                    Self::Write(Write::Multi(operations), ResponseKind::Multi(forms))
                }
                None => reject(ErrorCode::Unimplemented),
            },
            Request::Reconfig(requested) => {
                Self::Write(Write::Reconfigure(requested), ResponseKind::Members)
            }
            Request::RaiseVersion { to } => {
                Self::Write(Write::RaiseVersion { to }, ResponseKind::Hidden)
            }
            Request::EndSession { session } => {
                Self::Write(Write::EndSession { session }, ResponseKind::Empty)
            }
            Request::MoveLeader { to } => {
                Self::Write(Write::MoveLeader { to }, ResponseKind::Empty)
            }
            // These operations may need a check, which ZooKeeper's log allows only inside a multi.
            Request::KeeperWrite(requested) => {
                let form = ResponseKind::KeeperAlone(KeeperResultKind::of(&requested));
                Self::Write(Write::Multi(vec![Operation::Keeper(requested)]), form)
            }
            // These are valid only inside a multi.
            Request::Check { .. } | Request::RaiseCounter { .. } => {
                reject(ErrorCode::Unimplemented)
            }
            _ if request.class().is_write() => match operation(request) {
                Some((operation, form)) => Self::Write(Write::Operation(operation), form),
                None => reject(ErrorCode::Unimplemented),
            },
            _ => {
                replace_empty_paths(&mut request);
                Self::Read(Read::Request(request))
            }
        }
    }
}

/// Maps the empty path to the root, as ZooKeeper does for reads.
fn replace_empty_paths(request: &mut Request) {
    if let Request::MultiRead(parts) = request {
        parts.iter_mut().for_each(replace_empty_paths);
    } else if request.class().reads_tree()
        && let Some(path) = request.path_mut()
        && path.is_empty()
    {
        path.push('/');
    }
}

/// Converts a request to an operation and the kind of its response. Returns `None`
/// if the request is not an operation on the tree.
fn operation(request: Request) -> Option<(Operation, ResponseKind)> {
    Some(match request {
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
                acl: acl::shared(acl),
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
        Request::RaiseCounter {
            path,
            is_version,
            to,
        } => {
            let form = KeeperResultKind::Several(jute::opcode::RAISE_COUNTER);
            (
                Operation::RaiseCounter {
                    path,
                    is_version,
                    to,
                },
                ResponseKind::Keeper(form),
            )
        }
        Request::Multi(_)
        | Request::Reconfig(_)
        | Request::MoveLeader { .. }
        | Request::RaiseVersion { .. }
        | Request::EndSession { .. }
        | Request::CloseSession
        | Request::Sync { .. }
        | Request::Exists { .. }
        | Request::GetData { .. }
        | Request::GetAcl { .. }
        | Request::GetChildren { .. }
        | Request::Ping
        | Request::Auth { .. }
        | Request::Sasl { .. }
        | Request::SetWatches(_)
        | Request::AddWatch { .. }
        | Request::CheckWatches { .. }
        | Request::RemoveWatches { .. }
        | Request::MultiRead(_)
        | Request::GetEphemerals { .. }
        | Request::GetAllChildrenNumber { .. }
        | Request::GetStoredStat { .. }
        | Request::WhoAmI
        | Request::KeeperRead(_)
        | Request::Unimplemented(_)
        | Request::Malformed(_) => return None,
    })
}
