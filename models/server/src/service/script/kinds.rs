//! The kinds of ACLs, watches, znodes and sessions that scripts use.

pub use crate::reference::{WatchKind, privileged_id};
use keepright_data::znode::{Acl, AclList, Perms, acl};

/// The ACL of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Access {
    /// Every client has all permissions.
    Public,
    /// Privileged clients have all permissions, and other clients have none.
    Restricted,
}

impl Access {
    /// Returns the entries of the ACL.
    pub fn acl(self) -> AclList {
        let perms = Perms::ALL;
        let who = privileged_id();
        match self {
            Self::Public => acl::open_unsafe(),
            Self::Restricted => [Acl { perms, who }].into(),
        }
    }
}

/// A kind of znode that the leader deletes when it is unused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ExpiringKind {
    /// A container znode.
    Container,
    /// A TTL znode. Its TTL is between one and two sweep intervals.
    Ttl,
}

/// The kind of the sessions that a scenario creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Sessions {
    /// Global sessions, which the whole ensemble tracks.
    Global,
    /// Local sessions that are never upgraded.
    Local,
    /// Local sessions that become global when they create an ephemeral.
    Upgraded,
}

/// An option of the servers that differs from its default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Feature {
    /// Connections stay open during elections and snapshots.
    HeldConnections,
    /// Znodes may have a TTL.
    Ttl,
    /// Hard quotas are enforced.
    Quotas,
    /// Each read waits for a sync.
    QuorumReads,
    /// The runtime builds the response to each read that had to wait.
    LongReads,
    /// An origin forwards two writes at a time, and retransmits one.
    FewForwards,
    /// The limits in bytes let an origin forward and retransmit one write at a time.
    SmallForwards,
    /// A slice of a job has one item, and connections stay open during elections.
    Slices,
}
