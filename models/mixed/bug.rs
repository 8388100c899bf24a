//! The wrong decisions that a mutant of the mixed model can make.

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The server takes NEWLEADER for the commit of everything before it.
    CommitsEarly,
    SnapshotsAreCommitted,
    /// The server stores a fuzzy snapshot as it is.
    KeepsFuzzySnapshots,
    /// The server acknowledges only the last of several proposals.
    AcksAreCumulative,
    /// A keepright leader does not notice that a ZooKeeper follower is ahead.
    IgnoresNewerFollower,
    UnderstatesLastZxid,
    SavesAreInstant,
    /// The server's configuration lists only itself as a voter.
    HasOtherVoters,
    /// A ZooKeeper follower may crash between saving its epoch and its history.
    CrashAfterEpoch,
}
