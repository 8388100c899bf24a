//! The conditions that a mutant can override.

/// A condition in the service that a mutant can override.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// A connecting client has seen a later zxid than this server.
    ServerIsBehind,
    /// A client that resumes a session has presented its password.
    PasswordIsValid,
    /// A read has no earlier request to wait for.
    ConnectionIsIdle,
    /// No forwarded write is in flight, so the retransmission timer must be started.
    OutboxIsEmpty,
    /// A stream of forwarded writes began before the current leadership.
    StreamIsStale,
    /// The session of a write is open.
    SessionIsOpen,
    /// The connection that sent a write still owns its session.
    ConnectionOwnsSession,
    /// A session has no transaction that its reattaching connection has missed.
    SessionIsUnchanged,
    /// A connection has been held for as long as its session's timeout allows.
    HoldHasEnded,
    /// A connection's lease has not ended.
    LeaseIsValid,
    /// A quorum has confirmed the leader's epoch for a renewal.
    LeaderIsConfirmed,
    /// A local session becomes global before it creates an ephemeral.
    MayUpgradeSession,
    /// A session may own ephemerals.
    MayOwnEphemerals,
    /// A watcher may read the znode that changed.
    WatcherMayRead,
    /// Some connection watches the data of a znode's children.
    ContentsAreWatched,
    /// A container has had a child.
    ContainerWasUsed,
    /// A znode in a recursive removal has children, so its ACL must allow deleting them.
    RemovalHasChildren,
}
