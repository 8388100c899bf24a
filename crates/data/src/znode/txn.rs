//! Transactions: the changes that the ensemble replicates. They correspond to ZooKeeper's
//! `TxnHeader` and `*Txn` records.
//!
//! A transaction describes a result, not a request. The leader has validated the request against
//! the state after all earlier proposals, so applying a transaction involves no decision.
//!
//! Spec: `spec/service/service.md`.

use super::{Data, ErrorCode, Lifetime, acl::AclList, size};
use serde::{Deserialize, Serialize};

/// The size of an operation of a multi without its path and data, and of its result after a
/// failure.
const OPERATION_BYTES: usize = 48;
const RESULT_BYTES: usize = 12;
/// The size up to which an ACL or a list of operations belongs to the fixed cost of a transaction.
const SHORT_LIST_BYTES: usize = 256;

/// The id of a client session. The value 0 means no session.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub i64);

impl std::fmt::Display for SessionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "0x{:x}", self.0)
    }
}

impl std::fmt::Debug for SessionId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

/// One transaction. The history stores its zxid separately.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Txn {
    /// The session that sent the request.
    pub session: SessionId,
    /// The client's request number (xid). The client's server uses it to find the pending request.
    pub cxid: i32,
    /// The time at which the leader created the transaction, in milliseconds since the Unix epoch.
    /// It is 0 for some transactions that no client requested.
    pub time: i64,
    /// The change to apply.
    pub body: TxnBody,
    /// The leader's [digest](super::digest) of the tree after this transaction, if it computed one.
    pub digest: Option<u64>,
}

/// The change that a transaction makes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TxnBody {
    /// Creates a znode.
    Create {
        /// The final path, including any sequence number.
        path: String,
        /// The initial data.
        data: Data,
        /// The ACL, with `auth` entries already expanded.
        #[serde(with = "crate::znode::acl::compact")]
        acl: AclList,
        /// The lifetime of the znode.
        lifetime: Lifetime,
        /// The number of children ever created under the parent, including this one. The value -1
        /// increments the current number.
        parent_cversion: i32,
    },
    /// Deletes a znode.
    Delete {
        /// The path of the znode.
        path: String,
    },
    /// Sets the data of a znode.
    SetData {
        /// The path of the znode.
        path: String,
        /// The new data.
        data: Data,
        /// The data version after the change.
        version: i32,
    },
    /// Proposes a new member list. Until [`Self::Activate`], decisions need a quorum of both the
    /// old and the new members.
    Reconfigure {
        /// The new content of `/zookeeper/config`.
        data: Data,
    },
    /// Activates the last proposed member list, which then decides alone. The tree does not change.
    Activate,
    /// Sets the ACL of a znode.
    SetAcl {
        /// The path of the znode.
        path: String,
        /// The new ACL.
        acl: AclList,
        /// The ACL version after the change.
        version: i32,
    },
    /// Records a version check that succeeded inside a multi.
    Check {
        /// The path of the znode.
        path: String,
        /// The version that the leader recorded for the check.
        version: i32,
    },
    /// Opens the transaction's session, or changes its timeout if it is already open.
    CreateSession {
        /// The negotiated session timeout in milliseconds.
        timeout_ms: i32,
    },
    /// Closes the transaction's session and deletes its ephemeral znodes.
    CloseSession {
        /// The paths of the ephemeral znodes, in the order of deletion.
        ephemerals: Vec<String>,
    },
    /// Records a failed request. The tree does not change.
    Error(ErrorCode),
    /// Applies several operations atomically and in order. None of them is a multi.
    Multi(#[serde(deserialize_with = "keepright_types::nesting::flat")] Vec<TxnBody>),
    /// Records a failed multi. The list has `None` (success) for each operation before the failed
    /// one, then the error, then `RuntimeInconsistency` for each remaining operation.
    FailedMulti(Vec<Option<ErrorCode>>),
    /// Succeeds without changing the tree, as the resumption of a session does. ZooKeeper's log has
    /// it as an error with the code 0.
    Noop,
}

impl TxnBody {
    /// Returns an upper bound on the growth of the [logical
    /// size](crate::znode::Tree::logical_size), apart from the digits in the statistics of a quota.
    pub fn max_growth(&self) -> u64 {
        match self {
            Self::Create {
                path, data, acl, ..
            } => {
                let znode = size::ZNODE_BYTES + (path.len() + data.len()) as u64;
                znode + size::CHILD_LIST_BYTES + size::of_owned(path) + size::of_interned(acl)
            }
            Self::SetData { data, .. } | Self::Reconfigure { data } => data.len() as u64,
            Self::SetAcl { acl, .. } => size::of_interned(acl),
            Self::Multi(bodies) => bodies.iter().map(Self::max_growth).sum(),
            Self::Delete { .. }
            | Self::Check { .. }
            | Self::CreateSession { .. }
            | Self::CloseSession { .. }
            | Self::Activate
            | Self::Error(_)
            | Self::Noop
            | Self::FailedMulti(_) => 0,
        }
    }

    /// Returns the approximate size of the paths and data in bytes. Long ACLs and long lists of
    /// operations also count.
    #[inline]
    pub fn weight(&self) -> usize {
        let list = |bytes: usize| bytes.saturating_sub(SHORT_LIST_BYTES);
        match self {
            Self::Create {
                path, data, acl, ..
            } => path.len() + data.len() + list(size::of_acl(acl)),
            Self::SetAcl { path, acl, .. } => path.len() + list(size::of_acl(acl)),
            Self::SetData { path, data, .. } => path.len() + data.len(),
            Self::Reconfigure { data } => data.len(),
            Self::Delete { path } | Self::Check { path, .. } => path.len(),
            Self::CloseSession { ephemerals } => ephemerals.iter().map(String::len).sum(),
            Self::Multi(bodies) => {
                bodies.iter().map(Self::weight).sum::<usize>()
                    + list(bodies.len() * OPERATION_BYTES)
            }
            Self::FailedMulti(results) => list(results.len() * RESULT_BYTES),
            Self::CreateSession { .. } | Self::Activate | Self::Error(_) | Self::Noop => 0,
        }
    }
}

/// Formats a short description of the change.
impl std::fmt::Display for TxnBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Create { path, .. } => write!(f, "create {path}"),
            Self::Delete { path } => write!(f, "delete {path}"),
            Self::SetData { path, version, .. } => write!(f, "set {path} to version {version}"),
            Self::Reconfigure { .. } => f.write_str("propose members"),
            Self::Activate => f.write_str("activate members"),
            Self::SetAcl { path, .. } => write!(f, "set the ACL of {path}"),
            Self::Check { path, .. } => write!(f, "check {path}"),
            Self::CreateSession { .. } => f.write_str("open session"),
            Self::CloseSession { .. } => f.write_str("close session"),
            Self::Noop => f.write_str("nothing"),
            Self::Error(error) => write!(f, "{error:?}"),
            Self::Multi(bodies) => write!(f, "multi of {}", bodies.len()),
            Self::FailedMulti(_) => f.write_str("failed multi"),
        }
    }
}
