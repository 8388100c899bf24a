//! Broken variants of the service, and the invariant that each must break.
//!
//! Spec: `spec/invariants.toml`, "mutants". A check that never failed is not trusted: here every
//! invariant is seen to fail, in the smallest bounds that show it.

use super::bounds::Bounds;
use super::{Model, NAME, script};
use explore::exploration::{Exploration, MutantCase};
use service::variant::Variant;

/// A variant, and where it is caught.
pub struct Mutant {
    pub name: &'static str,
    variant: Variant,
    /// By name.
    scenario: &'static str,
    /// Elections, crashes, reconnects, expirations, snapshots, sweeps.
    budgets: [u8; 6],
    pub invariant: &'static str,
}

const fn mutant(
    name: &'static str,
    variant: Variant,
    scenario: &'static str,
    budgets: [u8; 6],
    invariant: &'static str,
) -> Mutant {
    Mutant {
        name,
        variant,
        scenario,
        budgets,
        invariant,
    }
}

/// Every mutant; each invariant stands in at least one row.
pub const ALL: &[Mutant] = &[
    mutant(
        "validate_against_committed",
        Variant::ValidateAgainstCommitted,
        "conditional",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "validate_against_committed",
        Variant::ValidateAgainstCommitted,
        "conditional",
        [0, 0, 0, 0, 0, 0],
        "conditional_once",
    ),
    mutant(
        "resume_without_sync",
        Variant::ResumeWithoutSync,
        "moves",
        [0, 0, 1, 0, 0, 0],
        "session_reads_monotonic",
    ),
    mutant(
        "reply_when_forwarded",
        Variant::ReplyWhenForwarded,
        "moves",
        [0, 0, 0, 0, 0, 0],
        "session_reads_own_writes",
    ),
    mutant(
        "read_overtakes_write",
        Variant::ReadOvertakesWrite,
        "moves",
        [0, 0, 0, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "forwards_unnumbered",
        Variant::ForwardsUnnumbered,
        "streams",
        [0, 0, 0, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "stale_stream_accepted",
        Variant::StaleStreamAccepted,
        "moves",
        [1, 0, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "stale_connection_accepted",
        Variant::StaleConnectionAccepted,
        "moves",
        [0, 0, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "connect_cxid_reused",
        Variant::ConnectCxidReused,
        "moves",
        [0, 1, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "incarnation_repeats",
        Variant::IncarnationRepeats,
        "moves",
        [0, 1, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "reply_before_events",
        Variant::ReplyBeforeEvents,
        "children",
        [0, 0, 0, 0, 0, 0],
        "watch_event_before_data",
    ),
    mutant(
        "set_watches_from_now",
        Variant::SetWatchesFromNow,
        "watches",
        [0, 0, 1, 0, 0, 0],
        "watch_event_before_data",
    ),
    mutant(
        "restore_keeps_connections",
        Variant::RestoreKeepsConnections,
        "watches",
        [0, 0, 0, 0, 1, 0],
        "watch_event_before_data",
    ),
    mutant(
        "watch_kept",
        Variant::WatchKept,
        "watches",
        [0, 0, 0, 0, 0, 0],
        "watch_fires_once",
    ),
    mutant(
        "persistent_fires_once",
        Variant::PersistentFiresOnce,
        "persistent",
        [0, 0, 0, 0, 0, 0],
        "persistent_watch_kept",
    ),
    mutant(
        "persistent_not_restored",
        Variant::PersistentNotRestored,
        "persistent",
        [0, 0, 1, 0, 0, 0],
        "persistent_watch_kept",
    ),
    mutant(
        "cleanup_against_committed",
        Variant::CleanupAgainstCommitted,
        "ttl",
        [0, 0, 0, 0, 0, 2],
        "unused_deleted",
    ),
    mutant(
        "new_container_deleted",
        Variant::NewContainerDeleted,
        "containers",
        [0, 0, 0, 0, 0, 1],
        "unused_deleted",
    ),
    mutant(
        "ended_session_writes",
        Variant::EndedSessionWrites,
        "ephemerals",
        [0, 0, 0, 1, 0, 0],
        "ephemerals_have_session",
    ),
    mutant(
        "local_owns_ephemerals",
        Variant::LocalOwnsEphemerals,
        "upgrades",
        [0, 0, 0, 0, 0, 0],
        "local_owns_nothing",
    ),
    mutant(
        "sequence_counts_children",
        Variant::SequenceCountsChildren,
        "sequential",
        [0, 0, 0, 0, 0, 0],
        "sequence_unique",
    ),
    mutant(
        "partial_multi",
        Variant::PartialMulti,
        "multis",
        [0, 0, 0, 0, 0, 0],
        "multi_atomic",
    ),
    mutant(
        "resume_unbinds_session",
        Variant::ResumeUnbindsSession,
        "moves",
        [0, 0, 1, 0, 0, 0],
        "requests_complete",
    ),
    mutant(
        "no_forward_retransmit",
        Variant::NoForwardRetransmit,
        "streams",
        [0, 0, 0, 0, 0, 0],
        "requests_complete",
    ),
    mutant(
        "watches_leaked",
        Variant::WatchesLeaked,
        "persistent",
        [0, 0, 1, 0, 0, 0],
        "no_session_leaks",
    ),
    mutant(
        "old_sessions_untracked",
        Variant::OldSessionsUntracked,
        "ephemerals",
        [1, 0, 1, 0, 0, 0],
        "no_session_leaks",
    ),
    mutant(
        "restore_keeps_zxid",
        Variant::RestoreKeepsZxid,
        "watches",
        [0, 0, 0, 0, 1, 0],
        "same_tree",
    ),
    mutant(
        "watch_ignores_acl",
        Variant::WatchIgnoresAcl,
        "secrets",
        [0, 0, 0, 0, 0, 0],
        "watch_respects_acl",
    ),
    mutant(
        "sync_is_local",
        Variant::SyncIsLocal,
        "registers",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "set_watches_from_zero",
        Variant::SetWatchesFromZero,
        "watches",
        [0, 0, 1, 0, 0, 0],
        "watch_fires_once",
    ),
    mutant(
        "missed_deletion_unreported",
        Variant::MissedDeletionUnreported,
        "watches",
        [0, 0, 1, 0, 0, 0],
        "watch_event_before_data",
    ),
    mutant(
        "in_doubt_write_fails",
        Variant::InDoubtWriteFails,
        "moves",
        [1, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "origin_skips_write",
        Variant::OriginSkipsWrite,
        "moves",
        [0, 0, 0, 0, 0, 0],
        "same_tree",
    ),
    mutant(
        "removal_ignores_acl",
        Variant::RemovalIgnoresAcl,
        "subtrees",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "partial_removal",
        Variant::PartialRemoval,
        "subtrees",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
];

/// Every mutant with its case.
pub fn all() -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    let boxed = |mutant: &Mutant| Box::new(mutant.case()) as Box<dyn MutantCase>;
    ALL.iter().map(move |mutant| (mutant.name, boxed(mutant)))
}

/// The variant with this name.
pub fn variant(name: &str) -> Option<Variant> {
    let broken = ALL.iter().map(|mutant| mutant.variant);
    let mut all = [Variant::Unmodified].into_iter().chain(broken);
    all.find(|variant| format!("{variant:?}") == name)
}

impl Mutant {
    /// The bounds that suffice to show it.
    pub fn case(&self) -> Case {
        let scenario = script::find(self.scenario).expect("a mutant names a scenario");
        let [
            elections,
            crashes,
            reconnects,
            expirations,
            snapshots,
            sweeps,
        ] = self.budgets;
        let bounds = Bounds::new(scenario).with(elections, crashes, reconnects, expirations);
        Case {
            variant: self.variant,
            bounds: Bounds {
                snapshots,
                sweeps,
                ..bounds
            },
            invariant: self.invariant,
        }
    }
}

/// A variant within bounds that suffice to show the one invariant that must fall.
#[derive(Clone, Copy)]
pub struct Case {
    pub variant: Variant,
    pub bounds: Bounds,
    pub invariant: &'static str,
}

impl Case {
    /// The model of this variant, which checks the one invariant.
    pub fn model(&self) -> Model {
        Model::new(self.bounds, self.variant, &[self.invariant], false)
    }
}

impl MutantCase for Case {
    fn configuration(&self) -> String {
        format!("{NAME} {}", self.bounds)
    }

    fn invariant(&self) -> &'static str {
        self.invariant
    }

    fn exploration(&self) -> Box<dyn Exploration> {
        Box::new(self.model())
    }

    fn smaller_cases(&self) -> Vec<Box<dyn MutantCase>> {
        let with = |bounds| Self { bounds, ..*self };
        let smaller = self.bounds.smaller().into_iter().map(with);
        smaller
            .map(|case| Box::new(case) as Box<dyn MutantCase>)
            .collect()
    }
}
