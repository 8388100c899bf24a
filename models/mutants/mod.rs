//! The mutants of the Zab actor and the invariant that each must violate.
//!
//! An invariant that has never failed may be checking nothing. Each invariant therefore has at
//! least one mutant or reproduced bug that violates it, searched within the smallest bounds that
//! show the violation.
//!
//! Spec: `spec/invariants.toml`.

pub mod cases;
pub mod controls;
pub mod unbounded;

use crate::bugs::{self, case::Case};
use crate::service;
use crate::zab::bounds::{Bounds, Reconfiguration, Weights};
use explore::exploration::MutantCase;
use verification::Mutant;

/// The name of a mutant and one of its cases.
pub struct NamedMutant {
    pub name: &'static str,
    pub case: Case,
}

const fn mutant(
    name: &'static str,
    variant: Mutant,
    model: &'static str,
    bounds: Bounds,
    invariant: &'static str,
) -> NamedMutant {
    let case = Case {
        variant,
        model,
        bounds,
        invariant,
    };
    NamedMutant { name, case }
}

/// Two servers. The first write changes the voters from servers 1 and 2 to servers 2 and 3.
const REPLACE_ONE_VOTER: Bounds = Bounds {
    reconfigure: Some(Reconfiguration::of_range(1, 2, 3)),
    ..Bounds::new(2, 1, 0, 0)
};

/// Returns the cases of the mutants of the Zab actor.
pub fn all() -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    let boxed = |mutant: &NamedMutant| Box::new(mutant.case) as Box<dyn MutantCase>;
    ALL.iter().map(move |mutant| (mutant.name, boxed(mutant)))
}

/// Returns the cases of the mutants of all models.
pub fn everywhere() -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    all().chain(of_other_models())
}

/// Returns the cases of the mutants of the service and of the other protocols.
pub fn of_other_models() -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    let others = protocols::ALL.iter().flat_map(|kind| kind.mutants());
    service::mutants::all().chain(others)
}

/// Returns the first case of the mutant or reproduced bug called `name`.
pub fn find(name: &str) -> Option<Box<dyn MutantCase>> {
    let bugs = bugs::found().map(|(name, case)| (name, Box::new(*case) as Box<dyn MutantCase>));
    let mut all = everywhere().chain(bugs);
    all.find(|(known, _)| *known == name).map(|(_, case)| case)
}

/// The cases of all mutants of the Zab actor. If a mutant has several cases, the first one shows
/// the most serious consequence.
pub const ALL: &[NamedMutant] = &[
    mutant(
        "commit_without_quorum",
        Mutant::CommitWithoutQuorum,
        "zab",
        Bounds::new(3, 2, 1, 0),
        "agreement",
    ),
    mutant(
        "half_is_quorum",
        Mutant::HalfIsQuorum,
        "zab",
        Bounds::new(3, 0, 0, 0),
        "leadership1",
    ),
    mutant(
        "half_is_quorum",
        Mutant::HalfIsQuorum,
        "election",
        Bounds::new(3, 0, 0, 0),
        "one_leader_per_round",
    ),
    mutant(
        "weights_ignored",
        Mutant::WeightsIgnored,
        "zab",
        Bounds {
            weights: Weights::of_three([3, 1, 1]),
            ..Bounds::new(3, 1, 0, 0)
        },
        "committed_survives",
    ),
    mutant(
        "reconfigured_by_old",
        Mutant::ReconfiguredByOld,
        "zab",
        REPLACE_ONE_VOTER,
        "reconfigured_by_both",
    ),
    mutant(
        "reconfigured_by_new",
        Mutant::ReconfiguredByNew,
        "zab",
        REPLACE_ONE_VOTER,
        "reconfigured_by_both",
    ),
    mutant(
        "acknowledged_by_old",
        Mutant::AcknowledgedByOld,
        "zab",
        REPLACE_ONE_VOTER,
        "committed_survives",
    ),
    mutant(
        "activated_when_proposed",
        Mutant::ActivatedWhenProposed,
        "zab",
        REPLACE_ONE_VOTER,
        "activated_after_commit",
    ),
    mutant(
        "elected_by_old",
        Mutant::ElectedByOld,
        "zab",
        Bounds {
            reconfigure: Some(Reconfiguration::of_range(1, 2, 2)),
            ..Bounds::new(1, 1, 0, 1).with_pending_saves()
        },
        "committed_survives",
    ),
    mutant(
        "no_new_epoch",
        Mutant::NoNewEpoch,
        "zab",
        Bounds::new(3, 0, 1, 0),
        "leadership2",
    ),
    mutant(
        "no_new_epoch",
        Mutant::NoNewEpoch,
        "zab",
        Bounds::new(3, 2, 1, 0),
        "history_identified",
    ),
    mutant(
        "epoch_before_history",
        Mutant::EpochBeforeHistory,
        "zab",
        Bounds::new(3, 1, 1, 0).with_pending_saves(),
        "initial_history",
    ),
    mutant(
        "ack_before_saved",
        Mutant::AckBeforeSaved,
        "zab",
        Bounds::new(3, 1, 0, 0).with_pending_saves(),
        "committed_survives",
    ),
    mutant(
        "spoofed_sender_trusted",
        Mutant::SpoofedSenderTrusted,
        "zab",
        Bounds::new(3, 1, 0, 0),
        "committed_survives",
    ),
    mutant(
        "ack_before_saved",
        Mutant::AckBeforeSaved,
        "zab",
        Bounds::new(3, 0, 0, 0).with_pending_saves(),
        "durable_before_sent",
    ),
    mutant(
        "promise_before_saved",
        Mutant::PromiseBeforeSaved,
        "zab",
        Bounds::new(3, 0, 0, 0).with_pending_saves(),
        "durable_before_sent",
    ),
    mutant(
        "no_trunc",
        Mutant::NoTrunc,
        "zab",
        Bounds::new(3, 2, 2, 0),
        "prefix_consistency",
    ),
    mutant(
        "stale_epoch_accepted",
        Mutant::StaleEpochAccepted,
        "zab",
        Bounds::new(3, 1, 2, 0),
        "committed_survives",
    ),
    mutant(
        "later_promise_ignored",
        Mutant::LaterPromiseIgnored,
        "zab",
        Bounds::new(3, 0, 2, 0),
        "converges",
    ),
    mutant(
        "serve_before_quorum",
        Mutant::ServeBeforeQuorum,
        "zab",
        Bounds::new(3, 1, 1, 0),
        "committed_survives",
    ),
    mutant(
        "zxid_only",
        Mutant::ZxidOnly,
        "election",
        Bounds::new(3, 0, 0, 0),
        "highest_vote_wins",
    ),
    mutant(
        "keep_own_history",
        Mutant::KeepOwnHistory,
        "zab",
        Bounds::new(3, 1, 1, 0),
        "committed_survives",
    ),
    mutant(
        "keep_own_history",
        Mutant::KeepOwnHistory,
        "zab",
        Bounds::new(3, 2, 1, 0),
        "primary_integrity",
    ),
    mutant(
        "gap_accepted",
        Mutant::GapAccepted,
        "zab",
        Bounds::new(3, 2, 0, 0),
        "local_primary_order",
    ),
    mutant(
        "gap_accepted",
        Mutant::GapAccepted,
        "zab",
        Bounds::new(3, 2, 0, 0),
        "total_order",
    ),
    mutant(
        "deliver_proposal",
        Mutant::DeliverProposal,
        "zab",
        Bounds::new(3, 1, 0, 0).with_pending_saves(),
        "committed_survives",
    ),
    mutant(
        "follower_assigns_zxids",
        Mutant::FollowerAssignsZxids,
        "zab",
        Bounds::new(3, 3, 1, 0),
        "integrity",
    ),
    mutant(
        "stale_proposal_accepted",
        Mutant::StaleProposalAccepted,
        "zab",
        Bounds::new(3, 2, 1, 0),
        "global_primary_order",
    ),
    mutant(
        "current_without_accepted",
        Mutant::CurrentWithoutAccepted,
        "zab",
        Bounds::new(3, 0, 0, 0),
        "epochs_ordered",
    ),
    mutant(
        "disk_error_ignored",
        Mutant::DiskErrorIgnored,
        "zab",
        Bounds {
            disk_errors: 1,
            ..Bounds::new(3, 1, 0, 0).with_pending_saves()
        },
        "committed_survives",
    ),
    mutant(
        "disk_error_ignored",
        Mutant::DiskErrorIgnored,
        "zab",
        Bounds {
            disk_errors: 1,
            ..Bounds::new(3, 0, 0, 0).with_pending_saves()
        },
        "durable_before_sent",
    ),
    mutant(
        "empty_disks_vote",
        Mutant::EmptyDisksVote,
        "replaced",
        Bounds {
            wipes: 1,
            ..Bounds::new(3, 1, 1, 0)
        },
        "leader_completeness",
    ),
    mutant(
        "stale_commit_readmits",
        Mutant::StaleCommitReadmits,
        "replaced",
        Bounds {
            wipes: 1,
            ..Bounds::new(3, 1, 1, 1)
        },
        "leader_completeness",
    ),
    mutant(
        "epoch_ids_ignored",
        Mutant::EpochIdsIgnored,
        "alone",
        Bounds {
            wipes: 1,
            ..Bounds::new(3, 0, 0, 0)
        },
        "standalone_writes_kept",
    ),
    mutant(
        "voter_disk_wiped",
        Mutant::VoterDiskWiped,
        "zab",
        Bounds {
            wipes: 1,
            ..Bounds::new(3, 1, 0, 0)
        },
        "committed_survives",
    ),
    mutant(
        "link_change_steps_down",
        Mutant::LinkChangeStepsDown,
        "links",
        Bounds::new(3, 0, 0, 0),
        "leader_undisturbed",
    ),
    mutant(
        "truncate_to_committed",
        Mutant::TruncateToCommitted,
        "zab",
        Bounds::new(3, 1, 1, 0),
        "committed_survives",
    ),
    mutant(
        "removed_gives_no_support",
        Mutant::RemovedGivesNoSupport,
        "ensemble",
        Bounds {
            reconfigure: Some(Reconfiguration::of_range(1, 1, 1)),
            ..Bounds::new(2, 1, 1, 0)
        },
        "converges",
    ),
    mutant(
        "report_counts_as_ack",
        Mutant::ReportCountsAsAck,
        "zab",
        Bounds::new(3, 0, 0, 0),
        "acknowledged_is_held",
    ),
    mutant(
        "stale_ack_counts",
        Mutant::StaleAckCounts,
        "zab",
        Bounds::new(3, 0, 1, 0).without_reductions(),
        "acknowledged_is_held",
    ),
    mutant(
        "directory_not_flushed",
        Mutant::DirectoryNotFlushed,
        "zab",
        Bounds::new(3, 0, 0, 1),
        "leadership2",
    ),
    mutant(
        "durable_mark_not_reset",
        Mutant::DurableMarkNotReset,
        "zab",
        Bounds {
            weights: Weights::of_three([2, 1, 1]),
            ..Bounds::new(2, 2, 2, 0).with_pending_saves()
        },
        "durable_before_sent",
    ),
];
