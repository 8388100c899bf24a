//! The mutants of the Zab actor and the invariant that each must violate.
//!
//! An invariant that has never failed may be checking nothing. Each invariant therefore has at
//! least one mutant, reproduced bug or patch in the bug corpus that violates it, searched within
//! the smallest bounds that show the violation.
//!
//! Spec: `spec/invariants.toml`.

pub mod cases;
#[cfg(test)]
mod tests;

use crate::bounded::bounds::{Bounds, Weights};
use crate::bounded::features::{
    BATCHES, DISK_ERROR, LINK_FAILURE, PENDING, RECONFIG, SNAPSHOT, WEIGHTS, WIPE,
};
use crate::bugs::case::{Case, case};
use keepright_properties::Mutant;

/// Two servers. The first write changes the voters from servers 1 and 2 to servers 2 and 3.
const REPLACE_ONE_VOTER: Bounds = Bounds::new(2, 1, 0, 0).with_reconfiguration(1, 2, 3);

/// The cases of all mutants of the Zab actor. If a mutant has several cases in one model, the first
/// one shows the most serious consequence.
pub const ALL: &[Case] = &[
    case("commit_without_quorum", Mutant::CommitWithoutQuorum)
        .within("zab", Bounds::new(3, 2, 1, 0))
        .violates("agreement"),
    case("half_is_quorum", Mutant::HalfIsQuorum)
        .within("zab", Bounds::new(3, 0, 0, 0))
        .violates("leadership1"),
    case("half_is_quorum", Mutant::HalfIsQuorum)
        .within("election", Bounds::new(3, 0, 0, 0))
        .violates("elected_by_quorum"),
    case("weights_ignored", Mutant::WeightsIgnored)
        .within(
            "zab",
            Bounds {
                weights: Weights::of_three([3, 1, 1]),
                ..Bounds::new(3, 1, 0, 0)
            },
        )
        .violates("committed_survives"),
    case("reconfigured_by_old", Mutant::ReconfiguredByOld)
        .within("zab", REPLACE_ONE_VOTER)
        .violates("reconfigured_by_both"),
    case("reconfigured_by_new", Mutant::ReconfiguredByNew)
        .within("zab", REPLACE_ONE_VOTER)
        .violates("reconfigured_by_both"),
    case("acknowledged_by_old", Mutant::AcknowledgedByOld)
        .within("zab", REPLACE_ONE_VOTER)
        .violates("committed_survives"),
    case("activated_when_proposed", Mutant::ActivatedWhenProposed)
        .within("zab", REPLACE_ONE_VOTER)
        .violates("activated_after_commit"),
    case("elected_by_old", Mutant::ElectedByOld)
        .within(
            "zab",
            Bounds::new(1, 1, 0, 1)
                .with(PENDING)
                .with_reconfiguration(1, 2, 2),
        )
        .violates("promised_by_quorum"),
    case("reconfigured_by_old", Mutant::ReconfiguredByOld)
        .within(
            "reconfig",
            Bounds::new(3, 1, 0, 0).with_reconfiguration(1, 2, 4),
        )
        .violates("reconfigured_by_both"),
    case("union_is_quorum", Mutant::UnionIsQuorum)
        .within(
            "reconfig",
            Bounds::new(3, 1, 1, 0).with_reconfiguration(1, 1, 5),
        )
        .violates("leader_completeness"),
    case("reconfigured_by_new", Mutant::ReconfiguredByNew)
        .within(
            "reconfig",
            Bounds::new(3, 1, 1, 0).with_voters(1, &[1, 2, 4], &[]),
        )
        .violates("leader_completeness"),
    case("removed_drops_log", Mutant::RemovedDropsLog)
        .within("zab", Bounds::new(2, 1, 0, 0).with(RECONFIG))
        .violates("commit_held"),
    case("commit_point_lowered", Mutant::CommitPointLowered)
        .within("zab", Bounds::new(3, 1, 1, 0))
        .violates("commit_never_decreases"),
    case("commit_waits_for_all", Mutant::CommitWaitsForAll)
        .within("health", Bounds::new(3, 0, 0, 0))
        .violates("writes_resume"),
    case("sync_sent_once", Mutant::SyncSentOnce)
        .within("ensemble", Bounds::new(3, 0, 0, 0))
        .violates("converges"),
    case("snapshot_not_sent", Mutant::SnapshotNotSent)
        .within("ensemble", Bounds::new(3, 1, 0, 0).with(SNAPSHOT))
        .violates("converges"),
    case("snapshot_keeps_log", Mutant::SnapshotKeepsLog)
        .within(
            "zab",
            Bounds::new(2, 2, 0, 0).with(SNAPSHOT | WEIGHTS | LINK_FAILURE),
        )
        .violates("converges"),
    case("learner_waits_forever", Mutant::LearnerWaitsForever)
        .within("ensemble", Bounds::new(3, 0, 0, 1))
        .violates("converges"),
    case("no_new_epoch", Mutant::NoNewEpoch)
        .within("zab", Bounds::new(3, 0, 1, 0))
        .violates("leadership2"),
    case("no_new_epoch", Mutant::NoNewEpoch)
        .within("zab", Bounds::new(3, 2, 1, 0))
        .violates("history_identified"),
    case("epoch_before_history", Mutant::EpochBeforeHistory)
        .within("zab", Bounds::new(3, 1, 1, 0).with(PENDING))
        .violates("initial_history"),
    case("ack_before_saved", Mutant::AckBeforeSaved)
        .within("zab", Bounds::new(3, 1, 0, 0).with(PENDING))
        .violates("committed_survives"),
    case("spoofed_sender_trusted", Mutant::SpoofedSenderTrusted)
        .within("zab", Bounds::new(3, 1, 0, 0))
        .violates("committed_survives"),
    case("ack_before_saved", Mutant::AckBeforeSaved)
        .within("zab", Bounds::new(3, 0, 0, 0).with(PENDING))
        .violates("durable_before_sent"),
    case("promise_before_saved", Mutant::PromiseBeforeSaved)
        .within("zab", Bounds::new(3, 0, 0, 0).with(PENDING))
        .violates("durable_before_sent"),
    case("no_trunc", Mutant::NoTrunc)
        .within("zab", Bounds::new(3, 2, 2, 0))
        .violates("prefix_consistency"),
    case("stale_epoch_accepted", Mutant::StaleEpochAccepted)
        .within("zab", Bounds::new(3, 1, 2, 0))
        .violates("committed_survives"),
    case("later_promise_ignored", Mutant::LaterPromiseIgnored)
        .within("zab", Bounds::new(3, 0, 2, 0))
        .violates("converges"),
    case("serve_before_quorum", Mutant::ServeBeforeQuorum)
        .within("zab", Bounds::new(3, 1, 1, 0))
        .violates("committed_survives"),
    case("zxid_only", Mutant::ZxidOnly)
        .within("election", Bounds::new(3, 0, 0, 0))
        .violates("highest_vote_wins"),
    case("keep_own_history", Mutant::KeepOwnHistory)
        .within("zab", Bounds::new(3, 1, 1, 0))
        .violates("committed_survives"),
    case("keep_own_history", Mutant::KeepOwnHistory)
        .within("zab", Bounds::new(3, 2, 1, 0))
        .violates("primary_integrity"),
    case("batch_overlap_logged", Mutant::BatchOverlapLogged)
        .within("zab", Bounds::new(2, 1, 0, 0).with(BATCHES))
        .violates("history_consistency"),
    case("gap_accepted", Mutant::GapAccepted)
        .within("zab", Bounds::new(3, 2, 0, 0))
        .violates("local_primary_order"),
    case("gap_accepted", Mutant::GapAccepted)
        .within("zab", Bounds::new(3, 2, 0, 0))
        .violates("total_order"),
    case("late_gap_accepted", Mutant::LateGapAccepted)
        .within("zab", Bounds::new(2, 5, 0, 0))
        .violates("local_primary_order"),
    case("epoch_saturates", Mutant::EpochSaturates)
        .within("zab", Bounds::new(3, 0, 1, 0).with_accepted_epoch(0xfffe))
        .violates("leadership2"),
    case("deliver_proposal", Mutant::DeliverProposal)
        .within("zab", Bounds::new(3, 1, 0, 0).with(PENDING))
        .violates("committed_survives"),
    case("stale_proposal_accepted", Mutant::StaleProposalAccepted)
        .within("zab", Bounds::new(3, 2, 1, 0))
        .violates("global_primary_order"),
    case("disk_error_ignored", Mutant::DiskErrorIgnored)
        .within("zab", Bounds::new(3, 1, 0, 0).with(DISK_ERROR))
        .violates("committed_survives"),
    case("disk_error_ignored", Mutant::DiskErrorIgnored)
        .within("zab", Bounds::new(3, 0, 0, 0).with(DISK_ERROR))
        .violates("durable_before_sent"),
    case("empty_disks_vote", Mutant::EmptyDisksVote)
        .within("replaced", Bounds::new(3, 1, 1, 0).with(WIPE))
        .violates("leader_completeness"),
    case("readmitted_early", Mutant::ReadmittedEarly)
        .within("replaced", Bounds::new(3, 1, 0, 0).with(WIPE))
        .violates("recovery_needs_a_later_commit"),
    case("voter_disk_wiped", Mutant::VoterDiskWiped)
        .within("zab", Bounds::new(3, 1, 0, 0).with(WIPE))
        .violates("committed_survives"),
    case("stalled_disk_leads", Mutant::StalledDiskLeads)
        .within("health", Bounds::new(3, 0, 0, 0))
        .violates("writes_resume"),
    case("penalty_ignored", Mutant::PenaltyIgnored)
        .within("health", Bounds::new(3, 0, 0, 0))
        .violates("writes_resume"),
    case("only_successor_stands", Mutant::OnlySuccessorStands)
        .within(
            "health",
            Bounds::new(3, 0, 0, 0).with(LINK_FAILURE).with_max_epoch(1),
        )
        .violates("writes_resume"),
    case("truncate_to_committed", Mutant::TruncateToCommitted)
        .within("zab", Bounds::new(3, 1, 1, 0))
        .violates("committed_survives"),
    case("removed_gives_no_support", Mutant::RemovedGivesNoSupport)
        .within("ensemble", Bounds::new(2, 1, 1, 0).with(RECONFIG))
        .violates("converges"),
    case("report_counts_as_ack", Mutant::ReportCountsAsAck)
        .within("zab", Bounds::new(3, 0, 0, 0))
        .violates("acknowledged_is_held"),
    case("stale_ack_counts", Mutant::StaleAckCounts)
        .within("zab", Bounds::new(3, 0, 1, 0))
        .violates("acknowledged_is_held"),
    case("directory_not_flushed", Mutant::DirectoryNotFlushed)
        .within("zab", Bounds::new(3, 0, 0, 1))
        .violates("leadership2"),
];
