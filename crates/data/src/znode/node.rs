//! The unpacked view of one znode. The tree stores znodes in a [packed](super::packed) form.
//!
//! Spec: `spec/service/service.md`.

use super::data::DataRef;
use super::{AclList, Lifetime, SessionId, Stat, acl};
use keepright_types::Zxid;
use serde::{Deserialize, Serialize};
use std::ops::{Deref, DerefMut};
use std::sync::LazyLock;

/// The content of a znode. It dereferences to its metadata, so `node.czxid` works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Node<'a> {
    /// The data, which may be null.
    pub data: DataRef<'a>,
    /// The access control list.
    pub acl: &'a AclList,
    /// The zxids, times and versions.
    pub numbers: Metadata,
}

/// The metadata of a znode: ZooKeeper's `StatPersisted` and the number of children.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Metadata {
    /// The zxid of the transaction that created the znode.
    pub czxid: Zxid,
    /// The zxid of the transaction that last set the data.
    pub mzxid: Zxid,
    /// The zxid of the transaction that last created or deleted a child. It starts as
    /// [`Self::czxid`].
    pub pzxid: Zxid,
    /// The creation time in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// The time of the last data change in milliseconds since the Unix epoch.
    pub mtime: i64,
    /// The number of changes to the data.
    pub version: i32,
    /// The number of children that were ever created. Clients see another value; see
    /// [`Node::stat`].
    pub cversion: i32,
    /// The number of changes to the ACL.
    pub aversion: i32,
    /// The session that owns the znode, or an encoded lifetime; see [`Lifetime::of`].
    pub ephemeral_owner: SessionId,
    /// The current number of children.
    pub num_children: u32,
}

impl Metadata {
    /// Returns the metadata of a znode that is created at `zxid` and `time` (Unix milliseconds).
    pub fn new(zxid: Zxid, time: i64, owner: SessionId) -> Self {
        Self {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            version: 0,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: owner,
            num_children: 0,
        }
    }
}

impl Node<'_> {
    /// Returns the content of a built-in znode: empty data, an open ACL, and all metadata zero.
    pub fn initial() -> Self {
        static OPEN: LazyLock<AclList> = LazyLock::new(acl::open_unsafe);
        Self {
            data: DataRef::default(),
            acl: &OPEN,
            numbers: Metadata::new(Zxid::ZERO, 0, SessionId::default()),
        }
    }

    /// Returns the lifetime of the znode.
    pub fn lifetime(&self) -> Lifetime {
        Lifetime::of(self.ephemeral_owner)
    }

    /// Returns whether the znode is deleted when its session ends.
    pub fn is_ephemeral(&self) -> bool {
        self.lifetime() == Lifetime::Ephemeral
    }

    /// Returns the stat that clients see. Its `cversion` counts both creations and deletions of
    /// children, which is twice the number of creations minus the current number of children.
    pub fn stat(&self) -> Stat {
        let num_children = self.num_children as i32;
        Stat {
            czxid: self.czxid,
            mzxid: self.mzxid,
            ctime: self.ctime,
            mtime: self.mtime,
            version: self.version,
            cversion: self.cversion.wrapping_mul(2).wrapping_sub(num_children),
            aversion: self.aversion,
            // Clients see only real session ids, not encoded lifetimes.
            ephemeral_owner: match self.lifetime() {
                Lifetime::Ephemeral => self.ephemeral_owner,
                Lifetime::Persistent | Lifetime::Container | Lifetime::Ttl(_) => SessionId(0),
            },
            data_length: self.data.len() as i32,
            num_children,
            pzxid: self.pzxid,
        }
    }
}

impl Deref for Node<'_> {
    type Target = Metadata;

    fn deref(&self) -> &Metadata {
        &self.numbers
    }
}

impl DerefMut for Node<'_> {
    fn deref_mut(&mut self) -> &mut Metadata {
        &mut self.numbers
    }
}
