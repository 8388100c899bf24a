//! Variants of the service: each changes one decision, to show that the checker would notice.
//!
//! Spec: `spec/invariants.toml`, "mutants". Production runs [`Variant::Unmodified`], which changes
//! nothing; every other one is wrong on purpose and is used by `check mutants` alone.

/// One decision of the service, changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Variant {
    /// The service as it should be.
    #[default]
    Unmodified,
    /// The origin answers a write when it has handed it over, not when it has applied it.
    ReplyWhenForwarded,
    /// A read is answered at once, whatever its connection still waits for.
    ReadOvertakesWrite,
    /// The leader takes forwarded writes as they come, whatever their numbers.
    ForwardsUnnumbered,
    /// A leader takes streams that began before its leadership.
    StaleStreamAccepted,
    /// The leader takes writes of a connection whose session has moved to another one.
    StaleConnectionAccepted,
    /// The leader takes writes of a session that has ended.
    EndedSessionWrites,
    /// A returning client's session is opened at once, whatever the client has seen elsewhere.
    ResumeWithoutSync,
    /// A server takes a transaction from before its restart for the one that opens a session.
    ConnectCxidReused,
    /// A server that starts again takes the incarnation of its earlier life.
    IncarnationRepeats,
    /// A connection that loses its session to a newer one takes it away from that one, too.
    ResumeUnbindsSession,
    /// Writes that were lost on their way to the leader are not sent again.
    NoForwardRetransmit,
    /// The watches of a connection stay when it ends.
    WatchesLeaked,
    /// The leader watches over the time of the sessions that are opened under it alone.
    OldSessionsUntracked,
    /// The watches of a change are told after the answer to the request that made it.
    ReplyBeforeEvents,
    /// A watch stays when it has fired.
    WatchKept,
    /// A persistent watch goes when it has fired.
    PersistentFiresOnce,
    /// setWatches leaves out the persistent watches.
    PersistentNotRestored,
    /// setWatches takes the present for the last that the client has seen.
    SetWatchesFromNow,
    /// A snapshot that replaces the tree leaves the connections open.
    RestoreKeepsConnections,
    /// The sequence number counts the children that are there, not those that ever were.
    SequenceCountsChildren,
    /// The leader judges a request by what is committed, not by what it has proposed.
    ValidateAgainstCommitted,
    /// The leader deletes a container or a TTL znode by what is committed, not by what it has proposed.
    CleanupAgainstCommitted,
    /// The leader deletes a container that never had a child.
    NewContainerDeleted,
    /// A multi that fails keeps what was done before the operation that failed.
    PartialMulti,
    /// A local session makes ephemerals and stays local.
    LocalOwnsEphemerals,
    /// A snapshot that replaces the tree is taken for the state at the last transaction applied.
    RestoreKeepsZxid,
    /// Watch events are sent without a look at who may read the znode.
    WatchIgnoresAcl,
    /// A server answers a sync itself, without asking anybody whether it is up to date.
    SyncIsLocal,
    /// setWatches takes it that the client has seen nothing yet.
    SetWatchesFromZero,
    /// setWatches sets a watch on a znode that has gone, in place of telling of that.
    MissedDeletionUnreported,
    /// A write whose fate is open is answered as one that has not happened.
    InDoubtWriteFails,
    /// The server whose client has asked for a write leaves it out of its tree.
    OriginSkipsWrite,
    /// removeRecursive looks at the access control list above what it deletes, and at none below that.
    RemovalIgnoresAcl,
    /// removeRecursive deletes the leaves that it has found when the limit is reached.
    PartialRemoval,
}
