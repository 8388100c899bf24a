//! The conditions that a mutant can override.

/// A condition in the service that a mutant can override.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// A connecting client has seen a later zxid than this server.
    ServerIsBehind,
    /// A read has no earlier request to wait for.
    ConnectionIsIdle,
    /// No sync of a complete round waits for a later slice.
    SyncsAreServed,
    /// The session of a write is open.
    SessionIsOpen,
    /// The connection that sent a write still owns its session.
    ConnectionOwnsSession,
    /// A session has no transaction that its reattaching connection has missed.
    SessionIsUnchanged,
    /// A local session becomes global before it creates an ephemeral.
    MayUpgradeSession,
    /// A session may own ephemerals.
    MayOwnEphemerals,
    /// A watcher may read the znode that changed.
    WatcherMayRead,
    /// A connection may have to receive events before its next response.
    EventsArePending,
    /// The lease of a connection allows an output.
    LeaseAllows {
        /// Whether the output consists of watch events.
        is_event: bool,
    },
    /// Some connection watches the data of a znode's children.
    ContentsAreWatched,
    /// A znode in a recursive removal has children, so its ACL must allow deleting them.
    RemovalHasChildren,
}
