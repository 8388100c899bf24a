//! The metadata of a znode that clients see.
//!
//! The tree does not store stats. It computes one from a [`Node`](super::Node) for each request.
//!
//! Spec: `spec/service/service.md`.

use super::SessionId;
use keepright_types::Zxid;
use serde::{Deserialize, Serialize};

/// The metadata of a znode, as defined in "ZooKeeper Stat Structure" of the Programmer's Guide.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Stat {
    /// The zxid of the transaction that created the znode.
    pub czxid: Zxid,
    /// The zxid of the transaction that last set the data.
    pub mzxid: Zxid,
    /// The creation time in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// The time of the last data change in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// The number of changes to the data.
    pub version: i32,
    /// The number of creations and deletions of children.
    pub cversion: i32,
    /// The number of changes to the ACL.
    pub aversion: i32,
    /// The session that owns an ephemeral znode, or 0 for any other znode.
    pub ephemeral_owner: SessionId,
    /// The length of the data in bytes.
    pub data_length: i32,
    /// The current number of children.
    pub num_children: i32,
    /// The zxid of the transaction that last created or deleted a child.
    pub pzxid: Zxid,
}
