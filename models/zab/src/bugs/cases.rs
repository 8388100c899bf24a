//! The mutant, bounds and invariant of each bug that is reproduced in the production code.
//!
//! The invariant is the one that the bug is about, even if the mutant violates another one earlier.
//! `spec/bugs.toml` explains each choice.

use super::case::{Case, case};
use crate::bounded::bounds::Bounds;
use crate::bounded::features::{DISK_ERROR, PENDING, SNAPSHOT};
use keepright_properties::Mutant;

/// The case of each reproduced bug.
pub const REPRODUCED: &[Case] = &[
    case("zk335", Mutant::EpochsFromLog)
        .within("zab", Bounds::new(3, 2, 0, 1))
        .violates("history_identified"),
    case("zk790", Mutant::CurrentWhenProposed)
        .within("zab", Bounds::new(3, 1, 2, 0))
        .violates("committed_survives"),
    case("zk962", Mutant::GapAccepted)
        .within("zab", Bounds::new(3, 2, 0, 0))
        .violates("local_primary_order"),
    case("zk975", Mutant::AnyNotificationSupports)
        .within("ensemble", Bounds::new(3, 0, 0, 0))
        .violates("leader_undisturbed"),
    case("zk1154", Mutant::DiffWithinRange)
        .within("zab", Bounds::new(3, 2, 1, 1))
        .violates("prefix_consistency"),
    case("zk1264", Mutant::CurrentAtUpToDate)
        .within("zab", Bounds::new(3, 1, 1, 1))
        .violates("committed_survives"),
    case("zk1291", Mutant::LeaderPromisesNothing)
        .within("zab", Bounds::new(3, 1, 0, 1))
        .violates("initial_history"),
    case("zk1319", Mutant::DiffForSnap)
        .within("zab", Bounds::new(3, 2, 1, 0).with(SNAPSHOT))
        .violates("local_primary_order"),
    case("zk1419", Mutant::VotesCycle)
        .within("election", Bounds::new(3, 0, 0, 0))
        .violates("converges"),
    case("zk1549", Mutant::LogTakenForCommitted)
        .within("zab", Bounds::new(3, 2, 2, 0))
        .violates("prefix_consistency"),
    case("zk2845", Mutant::MemoryKept)
        .within("zab", Bounds::new(3, 1, 2, 0))
        .violates("history_consistency"),
    case("zk3023", Mutant::ServeUndelivered)
        .within("zab", Bounds::new(3, 1, 1, 0))
        .violates("up_to_date"),
    case("zk3104", Mutant::NewLeaderBeforeSnap)
        .within("zab", Bounds::new(3, 1, 0, 1).with(SNAPSHOT | PENDING))
        .violates("initial_history"),
    case("zk3642", Mutant::SnapInParts)
        .within("zab", Bounds::new(3, 2, 0, 1).with(SNAPSHOT | PENDING))
        .violates("local_primary_order"),
    case("zk3769", Mutant::MalformedVoteHaltsElection)
        .within(
            "ensemble",
            Bounds {
                malformed_votes: 1,
                ..Bounds::new(3, 0, 0, 0)
            },
        )
        .violates("converges"),
    case("zk3911", Mutant::SaveAtUpToDate)
        .within("zab", Bounds::new(3, 1, 1, 1))
        .violates("leader_completeness"),
    case("zk4394", Mutant::CommitUnheld)
        .within("zab", Bounds::new(3, 1, 0, 0))
        .violates("commit_held"),
    case("zk4643", Mutant::EpochBeforeHistory)
        .within("zab", Bounds::new(3, 1, 1, 0).with(PENDING))
        .violates("initial_history"),
    case("zk4646", Mutant::AckBeforeSaved)
        .within("zab", Bounds::new(3, 1, 1, 1).with(PENDING))
        .violates("initial_history_integrity"),
    case("zk4685", Mutant::AckBeforeEpoch)
        .within("zab", Bounds::new(3, 1, 1, 0).with(PENDING))
        .violates("acknowledged_is_held"),
    case("zk4712", Mutant::QueueKept)
        .within("zab", Bounds::new(3, 1, 2, 0).with(PENDING))
        .violates("history_consistency"),
    case("zk4785", Mutant::AckNewLeaderBeforeSaved)
        .within("zab", Bounds::new(3, 1, 1, 0).with(PENDING))
        .violates("committed_survives"),
    case("zk4882", Mutant::DiskErrorIgnored)
        .within("zab", Bounds::new(3, 1, 0, 0).with(DISK_ERROR))
        .violates("committed_survives"),
    case("zk4925", Mutant::DiffWithHole)
        .within("zab", Bounds::new(3, 2, 1, 1))
        .violates("prefix_consistency"),
    case("paper1", Mutant::LateJoinerNotCaughtUp)
        .within("zab", Bounds::new(3, 1, 0, 0))
        .violates("late_joiner_caught_up"),
    case("paper2", Mutant::ProposalTwice)
        .within("zab", Bounds::new(3, 1, 0, 0))
        .violates("history_consistency"),
    case("paper3", Mutant::LateJoinerStaleCommit)
        .within("zab", Bounds::new(3, 1, 0, 0))
        .violates("late_joiner_caught_up"),
];
