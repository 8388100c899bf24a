//! The mutant, bounds and invariant of each bug that is reproduced in the production code.
//!
//! The invariant is the one that the bug is about, even if the mutant violates another one earlier.
//! `spec/bugs.toml` explains each choice.

use super::case::Case;
use crate::zab::bounds::Bounds;
use verification::Mutant;

/// The name and the case of each reproduced bug.
pub const ALL: &[(&str, Case)] = &[
    case(
        "zk335",
        Mutant::EpochsFromLog,
        "zab",
        Bounds::new(3, 2, 0, 1),
        "history_identified",
    ),
    case(
        "zk790",
        Mutant::CurrentWhenProposed,
        "zab",
        Bounds::new(3, 1, 2, 0),
        "committed_survives",
    ),
    case(
        "zk962",
        Mutant::GapAccepted,
        "zab",
        Bounds::new(3, 2, 0, 0),
        "local_primary_order",
    ),
    case(
        "zk975",
        Mutant::AnyNotificationSupports,
        "ensemble",
        Bounds::new(3, 0, 0, 0),
        "leader_undisturbed",
    ),
    case(
        "zk1154",
        Mutant::DiffWithinRange,
        "zab",
        Bounds::new(3, 2, 1, 1),
        "prefix_consistency",
    ),
    case(
        "zk1264",
        Mutant::CurrentAtUpToDate,
        "zab",
        Bounds::new(3, 1, 1, 1),
        "committed_survives",
    ),
    case(
        "zk1291",
        Mutant::LeaderPromisesNothing,
        "zab",
        Bounds::new(3, 1, 0, 1),
        "initial_history",
    ),
    case(
        "zk1319",
        Mutant::DiffForSnap,
        "zab",
        Bounds {
            snapshots: 1,
            ..Bounds::new(3, 2, 1, 0)
        },
        "local_primary_order",
    ),
    case(
        "zk1419",
        Mutant::VotesCycle,
        "election",
        Bounds::new(3, 0, 0, 0),
        "converges",
    ),
    case(
        "zk1514",
        Mutant::JoinInsistsOnRound,
        "ensemble",
        Bounds::new(3, 0, 0, 0),
        "converges",
    ),
    case(
        "zk1549",
        Mutant::LogTakenForCommitted,
        "zab",
        Bounds::new(3, 2, 2, 0),
        "prefix_consistency",
    ),
    case(
        "zk2845",
        Mutant::MemoryKept,
        "zab",
        Bounds::new(3, 1, 2, 0),
        "history_consistency",
    ),
    case(
        "zk3023",
        Mutant::ServeUndelivered,
        "zab",
        Bounds::new(3, 1, 1, 0),
        "up_to_date",
    ),
    case(
        "zk3104",
        Mutant::NewLeaderBeforeSnap,
        "zab",
        Bounds {
            snapshots: 1,
            ..Bounds::new(3, 1, 0, 1).with_pending_saves()
        },
        "initial_history",
    ),
    case(
        "zk3642",
        Mutant::SnapInParts,
        "zab",
        Bounds {
            snapshots: 1,
            ..Bounds::new(3, 2, 0, 1).with_pending_saves()
        },
        "local_primary_order",
    ),
    case(
        "zk3769",
        Mutant::MalformedVoteHaltsElection,
        "ensemble",
        Bounds {
            malformed_votes: 1,
            ..Bounds::new(3, 0, 0, 0)
        },
        "converges",
    ),
    case(
        "zk3911",
        Mutant::SaveAtUpToDate,
        "zab",
        Bounds::new(3, 1, 1, 1),
        "leader_completeness",
    ),
    case(
        "zk4394",
        Mutant::CommitUnheld,
        "zab",
        Bounds::new(3, 1, 0, 0),
        "commit_held",
    ),
    case(
        "zk4643",
        Mutant::EpochBeforeHistory,
        "zab",
        Bounds::new(3, 1, 1, 0).with_pending_saves(),
        "initial_history",
    ),
    case(
        "zk4646",
        Mutant::AckBeforeSaved,
        "zab",
        Bounds::new(3, 1, 1, 1).with_pending_saves(),
        "initial_history_integrity",
    ),
    case(
        "zk4685",
        Mutant::AckBeforeEpoch,
        "zab",
        Bounds::new(3, 1, 1, 0).with_pending_saves(),
        "acknowledged_is_held",
    ),
    case(
        "zk4712",
        Mutant::QueueKept,
        "zab",
        Bounds::new(3, 1, 2, 0).with_pending_saves(),
        "history_consistency",
    ),
    case(
        "zk4785",
        Mutant::AckNewLeaderBeforeSaved,
        "zab",
        Bounds::new(3, 1, 1, 0).with_pending_saves(),
        "committed_survives",
    ),
    case(
        "zk4882",
        Mutant::DiskErrorIgnored,
        "zab",
        Bounds {
            disk_errors: 1,
            ..Bounds::new(3, 1, 0, 0).with_pending_saves()
        },
        "committed_survives",
    ),
    case(
        "zk4925",
        Mutant::DiffWithHole,
        "zab",
        Bounds::new(3, 2, 1, 1),
        "prefix_consistency",
    ),
    case(
        "paper1",
        Mutant::LateJoinerNotCaughtUp,
        "zab",
        Bounds::new(3, 1, 0, 0),
        "late_joiner_caught_up",
    ),
    case(
        "paper2",
        Mutant::ProposalTwice,
        "zab",
        Bounds::new(3, 1, 0, 0),
        "history_consistency",
    ),
    case(
        "paper3",
        Mutant::LateJoinerStaleCommit,
        "zab",
        Bounds::new(3, 1, 0, 0),
        "late_joiner_caught_up",
    ),
];

const fn case(
    name: &'static str,
    variant: Mutant,
    model: &'static str,
    bounds: Bounds,
    invariant: &'static str,
) -> (&'static str, Case) {
    (
        name,
        Case {
            variant,
            model,
            bounds,
            invariant,
        },
    )
}
