//! Mutants of the protocol. Each makes one wrong decision, to show that the checker detects it.
//!
//! `hooks.rs` implements the mutants of the actor. The mutants of the disk, the runtime and the
//! transport are implemented where the models simulate those parts.
//!
//! Spec: `spec/invariants.toml`.

mod hooks;

use keepright_zab::{Config, Payload, Zab};
use std::any::Any;

/// Declares [`Mutant`] together with the list of its values, so that the list is always complete.
macro_rules! mutants {
    ($(#[$enum_meta:meta])* pub enum Mutant { $($(#[$meta:meta])* $name:ident,)* }) => {
        $(#[$enum_meta])*
        pub enum Mutant { $($(#[$meta])* $name,)* }

        impl Mutant {
            /// All values in the order of their declaration, starting with [`Mutant::Unmodified`].
            pub const ALL: &[Self] = &[$(Self::$name),*];
        }
    };
}

mutants! {
    /// A deliberate bug in the protocol.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
    pub enum Mutant {
        /// The protocol without any bug.
        #[default]
        Unmodified,
        /// The leader commits a transaction without waiting for a quorum.
        CommitWithoutQuorum,
        /// A set of servers counts as a quorum although it lacks one more voter.
        HalfIsQuorum,
        /// A majority of the voters counts as a quorum, regardless of their weights.
        WeightsIgnored,
        /// The old membership alone commits the proposal of a new membership.
        ReconfiguredByOld,
        /// The new membership alone commits its own proposal.
        ReconfiguredByNew,
        /// After a reconfiguration, the leader still counts acknowledgements by the old membership.
        AcknowledgedByOld,
        /// The leader activates a membership without waiting for its commit.
        ActivatedWhenProposed,
        /// Elections and discovery ignore a proposed membership until it is activated.
        ElectedByOld,
        /// During a reconfiguration, a majority of the old and new voters together is a quorum.
        UnionIsQuorum,
        /// A removed server discards its log when it leaves its role, but keeps its commit point.
        RemovedDropsLog,
        /// A learner that joins a leader adopts a commit point below its own.
        CommitPointLowered,
        /// The leader commits only what all its synchronized learners have acknowledged.
        CommitWaitsForAll,
        /// The leader responds only to the first report of each learner.
        SyncSentOnce,
        /// The leader sends nothing to a follower that lacks compacted transactions.
        SnapshotNotSent,
        /// A server that installs a snapshot keeps the last transaction of its old log.
        SnapshotKeepsLog,
        /// A learner has no timeout while it is being synchronized.
        LearnerWaitsForever,
        /// A new leader reuses the highest epoch that it has seen instead of the next one.
        NoNewEpoch,
        /// A follower saves the current epoch before the history that belongs to it.
        EpochBeforeHistory,
        /// A follower acknowledges a transaction before it is durable.
        AckBeforeSaved,
        /// A follower sends its promise before it is durable.
        PromiseBeforeSaved,
        /// The leader sends no TRUNC, so a follower keeps transactions that the leader lacks.
        NoTrunc,
        /// A follower promises an epoch below its accepted epoch.
        StaleEpochAccepted,
        /// The leader keeps its epoch although a voter has promised a later one and can never join.
        LaterPromiseIgnored,
        /// The leader serves clients before a quorum is synchronized.
        ServeBeforeQuorum,
        /// A server with an empty disk counts toward a quorum although other servers have data.
        EmptyDisksVote,
        /// A recovering voter counts again after the commit of a proposal that preceded its return.
        ReadmittedEarly,
        /// Votes are compared only by zxid and server id, regardless of the current epoch.
        ZxidOnly,
        /// The leader keeps its own history although a follower has a more recent one.
        KeepOwnHistory,
        /// A follower accepts a proposal that does not directly follow its last transaction.
        GapAccepted,
        /// A follower accepts a gap once the counter of its last transaction has reached 3.
        LateGapAccepted,
        /// A leader computes its new epoch in 16 bits, and reuses the last one that fits.
        EpochSaturates,
        /// A follower delivers a proposal before it is committed.
        DeliverProposal,
        /// A follower accepts a proposal of an earlier epoch from any sender.
        StaleProposalAccepted,
        /// The runtime reports a save as durable although the disk returned an error.
        DiskErrorIgnored,
        /// The store replaces a file without flushing its directory, so a power loss restores the
        /// old epochs.
        DirectoryNotFlushed,
        /// The store writes the history before the lineage that belongs to it.
        LineageAfterHistory,
        /// The transport accepts a message that a non-member sends under the id of a member.
        SpoofedSenderTrusted,
        /// A voter's disk is replaced by an empty one that is treated as intact.
        VoterDiskWiped,
        /// Of two votes with equal zxids, the higher server id wins even if its epoch is lower
        /// (ZOOKEEPER-1419).
        VotesCycle,
        /// A LOOKING server counts the sender of any status as a supporter (ZOOKEEPER-975).
        AnyNotificationSupports,
        /// After a vote for a non-member, a LOOKING server ignores all statuses (ZOOKEEPER-3769).
        MalformedVoteHaltsElection,
        /// A server is a candidate although its discovery cannot succeed.
        UnfitServerStands,
        /// A server whose disk is stalled keeps its rank, and keeps leading.
        StalledDiskLeads,
        /// A leader has the same rank as any other candidate.
        LeaderNotPreferred,
        /// A server that votes for itself starts to lead without the votes of its peers.
        StartWithoutVotes,
        /// A server that has stepped down counts its remaining followers as votes.
        FollowersCountAsVotes,
        /// A candidate starts to lead although a peer that has not voted for it would make its
        /// discovery fail.
        StartIgnoresOtherPeers,
        /// A candidate with enough votes waits for the remaining ones forever.
        StartWaitsForAll,
        /// A learner keeps following a server that has stepped down.
        FollowsFormerLeader,
        /// A leader keeps its role although the servers that it needs have another leader.
        LeaderNeverStops,
        /// A server omits its vetoes from its status.
        VetoesNotReported,
        /// A leader that has failed keeps its rank.
        PenaltyIgnored,
        /// The successor that a leader has named has the same rank as any other candidate.
        SuccessorNotPreferred,
        /// A server never confirms that a leader has named it as the successor.
        SuccessorNeverConfirms,
        /// During a leader transfer, only the successor is a candidate, even if it has stopped.
        OnlySuccessorStands,
        /// A server that leaves its role truncates its history to its commit point.
        TruncateToCommitted,
        /// A server that its own history has removed from the voters supports no candidate,
        /// although other servers still need its vote.
        RemovedGivesNoSupport,
        /// The leader counts the last zxid in a learner's AckEpoch as acknowledged.
        ReportCountsAsAck,
        /// The leader counts acknowledgements from earlier epochs.
        StaleAckCounts,

        // The following mutants reproduce historical bugs; see `spec/verification/bugs.md`.

        /// A follower starts serving at the first Commit, but delivers only at the next one.
        ServeUndelivered,
        /// A follower advances its commit point to transactions that it does not have.
        CommitUnheld,
        /// A follower acknowledges synchronized transactions before its current epoch is durable.
        AckBeforeEpoch,
        /// A follower saves the synchronized history only when it receives UPTODATE.
        SaveAtUpToDate,
        /// A follower reports its last delivered zxid as the end of its history.
        MemoryKept,
        /// A follower reports its last durable zxid as the end of its history while saves are
        /// pending.
        QueueKept,
        /// The leader does not send a late follower the proposals that it missed.
        LateJoinerNotCaughtUp,
        /// The leader sends a late learner a Commit for the initial history only.
        LateJoinerStaleCommit,
        /// A follower appends a duplicate proposal again.
        ProposalTwice,
        /// A follower appends a whole batch, although it already has the first transaction.
        BatchOverlapLogged,
        /// A restarted server takes both of its epochs from the last transaction in its log.
        EpochsFromLog,
        /// A prospective leader sets its current epoch as soon as it proposes the epoch.
        CurrentWhenProposed,
        /// The leader assumes that it has every zxid within the range of its log.
        DiffWithinRange,
        /// A follower acknowledges NEWLEADER immediately, and saves the current epoch only at
        /// UPTODATE.
        CurrentAtUpToDate,
        /// The leader does not save its own epoch as its accepted epoch.
        LeaderPromisesNothing,
        /// The leader sends a DIFF of its retained transactions where a SNAP is needed.
        DiffForSnap,
        /// The content of a snapshot becomes durable after its zxid and the new current epoch.
        NewLeaderBeforeSnap,
        /// The content of a snapshot becomes durable after its zxid.
        SnapInParts,
        /// A leader's DIFF omits the transactions that the leader itself received by
        /// synchronization.
        DiffWithHole,
        /// A new leader treats its whole log as committed.
        LogTakenForCommitted,
        /// A follower acknowledges NEWLEADER before the initial history is durable.
        AckNewLeaderBeforeSaved,
    }
}

impl Mutant {
    /// Creates an actor with this bug. [`Mutant::Unmodified`] installs no hooks, so its actor is
    /// the same as a server's.
    pub fn actor<P: Payload>(self, config: Config) -> Zab<P> {
        let mut zab = Zab::new(config);
        if self != Self::Unmodified {
            zab.hooks = Some(&Self::ALL[self as usize]);
        }
        zab
    }
}

/// An actor that [`Mutant::actor`] may have created.
pub trait Mutated {
    /// Returns the mutant that the actor runs.
    fn mutant(&self) -> Mutant;
}

impl<P: Payload> Mutated for Zab<P> {
    fn mutant(&self) -> Mutant {
        let hooks = self.hooks.map(|hooks| hooks as &dyn Any);
        let mutant = hooks.and_then(|hooks| hooks.downcast_ref());
        mutant.copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Writes;
    use crate::testing::set;
    use keepright_types::quorum::Membership;

    #[test]
    fn actor_runs_the_requested_mutant() {
        for &mutant in Mutant::ALL {
            let zab = mutant.actor::<Writes>(Config::new(Membership::majority(set(&[1]))));
            assert_eq!(zab.mutant(), mutant);
            // Safety assertions are disabled only for mutants, which the invariants must catch.
            let disables_assertions = zab.hooks.is_some_and(|hooks| hooks.assertion(false));
            assert_eq!(disables_assertions, mutant != Mutant::Unmodified);
        }
    }
}
