//! The mutants of the service, each with an invariant that it must violate.
//!
//! An invariant that never fails may be checking nothing. Each invariant therefore has a mutant
//! that violates it, together with the smallest bounds that show the violation.
//!
//! Spec: `spec/invariants.toml`.

use super::bounds::Bounds;
use super::hooks::Mutant;
use super::{Model, NAME, script};
use explore::exploration::{Exploration, MutantCase};
use service::hooks::Hooks;

/// A mutant, with the bounds and the invariant that detect it.
pub struct NamedMutant {
    /// The id of the mutant on the command line and in the spec.
    pub name: &'static str,
    mutant: Mutant,
    /// The name of the scenario.
    scenario: &'static str,
    /// The budgets for elections, crashes, reconnects, expirations, snapshots and sweeps.
    budgets: [u8; 6],
    /// The invariant that the mutant must violate.
    pub invariant: &'static str,
}

const fn mutant(
    name: &'static str,
    mutant: Mutant,
    scenario: &'static str,
    budgets: [u8; 6],
    invariant: &'static str,
) -> NamedMutant {
    NamedMutant {
        name,
        mutant,
        scenario,
        budgets,
        invariant,
    }
}

/// All mutants of the service. Each invariant appears in at least one row.
pub const ALL: &[NamedMutant] = &[
    mutant(
        "validate_against_committed",
        Mutant::ValidateAgainstCommitted,
        "conditional",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "validate_against_committed",
        Mutant::ValidateAgainstCommitted,
        "conditional",
        [0, 0, 0, 0, 0, 0],
        "conditional_once",
    ),
    mutant(
        "resume_without_sync",
        Mutant::ResumeWithoutSync,
        "moves",
        [0, 0, 1, 0, 0, 0],
        "session_reads_monotonic",
    ),
    mutant(
        "reply_when_forwarded",
        Mutant::ReplyWhenForwarded,
        "moves",
        [0, 0, 0, 0, 0, 0],
        "session_reads_own_writes",
    ),
    mutant(
        "read_overtakes_write",
        Mutant::ReadOvertakesWrite,
        "moves",
        [0, 0, 0, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "forwards_unnumbered",
        Mutant::ForwardsUnnumbered,
        "streams",
        [0, 0, 0, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "stale_stream_accepted",
        Mutant::StaleStreamAccepted,
        "moves",
        [1, 0, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "stale_connection_accepted",
        Mutant::StaleConnectionAccepted,
        "moves",
        [0, 0, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "connect_cxid_reused",
        Mutant::ConnectCxidReused,
        "moves",
        [0, 1, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "incarnation_repeats",
        Mutant::IncarnationRepeats,
        "moves",
        [0, 1, 1, 0, 0, 0],
        "requests_in_order",
    ),
    mutant(
        "reply_before_events",
        Mutant::ReplyBeforeEvents,
        "children",
        [0, 0, 0, 0, 0, 0],
        "watch_event_before_data",
    ),
    mutant(
        "set_watches_from_now",
        Mutant::SetWatchesFromNow,
        "watches",
        [0, 0, 1, 0, 0, 0],
        "watch_event_before_data",
    ),
    mutant(
        "restore_keeps_connections",
        Mutant::RestoreKeepsConnections,
        "watches",
        [0, 0, 0, 0, 1, 0],
        "watch_event_before_data",
    ),
    mutant(
        "watch_kept",
        Mutant::WatchKept,
        "watches",
        [0, 0, 0, 0, 0, 0],
        "watch_fires_once",
    ),
    mutant(
        "persistent_fires_once",
        Mutant::PersistentFiresOnce,
        "persistent",
        [0, 0, 0, 0, 0, 0],
        "persistent_watch_kept",
    ),
    mutant(
        "persistent_not_restored",
        Mutant::PersistentNotRestored,
        "persistent",
        [0, 0, 1, 0, 0, 0],
        "persistent_watch_kept",
    ),
    mutant(
        "cleanup_against_committed",
        Mutant::CleanupAgainstCommitted,
        "ttl",
        [0, 0, 0, 0, 0, 2],
        "unused_deleted",
    ),
    mutant(
        "new_container_deleted",
        Mutant::NewContainerDeleted,
        "containers",
        [0, 0, 0, 0, 0, 1],
        "unused_deleted",
    ),
    mutant(
        "ended_session_writes",
        Mutant::EndedSessionWrites,
        "ephemerals",
        [0, 0, 0, 1, 0, 0],
        "ephemerals_have_session",
    ),
    mutant(
        "local_owns_ephemerals",
        Mutant::LocalOwnsEphemerals,
        "upgrades",
        [0, 0, 0, 0, 0, 0],
        "local_owns_nothing",
    ),
    mutant(
        "sequence_counts_children",
        Mutant::SequenceCountsChildren,
        "sequential",
        [0, 0, 0, 0, 0, 0],
        "sequence_unique",
    ),
    mutant(
        "partial_multi",
        Mutant::PartialMulti,
        "multis",
        [0, 0, 0, 0, 0, 0],
        "multi_atomic",
    ),
    mutant(
        "resume_unbinds_session",
        Mutant::ResumeUnbindsSession,
        "moves",
        [0, 0, 1, 0, 0, 0],
        "requests_complete",
    ),
    mutant(
        "no_forward_retransmit",
        Mutant::NoForwardRetransmit,
        "streams",
        [0, 0, 0, 0, 0, 0],
        "requests_complete",
    ),
    mutant(
        "watches_leaked",
        Mutant::WatchesLeaked,
        "persistent",
        [0, 0, 1, 0, 0, 0],
        "no_session_leaks",
    ),
    mutant(
        "old_sessions_untracked",
        Mutant::OldSessionsUntracked,
        "ephemerals",
        [1, 0, 1, 0, 0, 0],
        "no_session_leaks",
    ),
    mutant(
        "restore_keeps_zxid",
        Mutant::RestoreKeepsZxid,
        "watches",
        [0, 0, 0, 0, 1, 0],
        "same_tree",
    ),
    mutant(
        "watch_ignores_acl",
        Mutant::WatchIgnoresAcl,
        "secrets",
        [0, 0, 0, 0, 0, 0],
        "watch_respects_acl",
    ),
    mutant(
        "sync_is_local",
        Mutant::SyncIsLocal,
        "registers",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "set_watches_from_zero",
        Mutant::SetWatchesFromZero,
        "watches",
        [0, 0, 1, 0, 0, 0],
        "watch_fires_once",
    ),
    mutant(
        "missed_deletion_unreported",
        Mutant::MissedDeletionUnreported,
        "watches",
        [0, 0, 1, 0, 0, 0],
        "watch_event_before_data",
    ),
    mutant(
        "in_doubt_write_fails",
        Mutant::InDoubtWriteFails,
        "moves",
        [1, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "origin_skips_write",
        Mutant::OriginSkipsWrite,
        "moves",
        [0, 0, 0, 0, 0, 0],
        "same_tree",
    ),
    mutant(
        "removal_ignores_acl",
        Mutant::RemovalIgnoresAcl,
        "subtrees",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
    mutant(
        "partial_removal",
        Mutant::PartialRemoval,
        "subtrees",
        [0, 0, 0, 0, 0, 0],
        "writes_linearizable",
    ),
];

/// Returns the name and the case of every mutant.
pub fn all() -> impl Iterator<Item = (&'static str, Box<dyn MutantCase>)> {
    let boxed = |mutant: &NamedMutant| Box::new(mutant.case()) as Box<dyn MutantCase>;
    ALL.iter().map(move |mutant| (mutant.name, boxed(mutant)))
}

/// Returns the mutant whose enum variant is called `name`, as in a trace file.
pub fn find(name: &str) -> Option<Mutant> {
    let broken = ALL.iter().map(|mutant| mutant.mutant);
    let mut all = [Mutant::Unmodified].into_iter().chain(broken);
    all.find(|mutant| format!("{mutant:?}") == name)
}

/// Returns the hooks that inject `mutant`, or `None` for the unmodified service.
pub(super) fn hooks(mutant: Mutant) -> Option<&'static dyn Hooks> {
    let named = ALL.iter().find(|named| named.mutant == mutant)?;
    Some(&named.mutant)
}

impl NamedMutant {
    /// Returns the configuration that detects the mutant.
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
            mutant: self.mutant,
            bounds: Bounds {
                snapshots,
                sweeps,
                ..bounds
            },
            invariant: self.invariant,
        }
    }
}

/// A mutant, an invariant that it must violate, and bounds that are large enough to show that.
#[derive(Clone, Copy)]
pub struct Case {
    /// The injected bug.
    pub mutant: Mutant,
    /// The bounds of the search.
    pub bounds: Bounds,
    /// The invariant that must be violated.
    pub invariant: &'static str,
}

impl Case {
    /// Returns a model with the mutant injected that checks only this invariant.
    pub fn model(&self) -> Model {
        Model::new(self.bounds, self.mutant, &[self.invariant], false)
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
