//! The mutants of the service, each with an invariant that it must violate.
//!
//! An invariant that never fails may be checking nothing. Each invariant therefore has a mutant
//! that violates it, together with the smallest bounds that show the violation.
//!
//! Spec: `spec/invariants.toml`.

use super::bounds::Bounds;
use super::bounds::Fault::{self, Crash, Election, Expiration, Reconnect, Snapshot, Sweep};
use super::hooks::Mutant::{self, *};
use explore::registry::Case;
use service::hooks::Hooks;

/// The name, the mutant and the bounds of a case that has no invariant yet.
struct Row(&'static str, Mutant, Bounds);

/// A mutant with its name.
struct Named(&'static str, Mutant);

impl Named {
    /// Adds a scenario and faults. [`Row::violates`] completes the case.
    const fn within(self, scenario: &str, faults: &[Fault]) -> Row {
        Row(self.0, self.1, Bounds::of(scenario, faults))
    }
}

/// All mutants of the service. Each invariant appears in at least one row.
pub const ALL: &[Case<Mutant, Bounds>] = &[
    Named("validate_against_committed", ValidateAgainstCommitted)
        .within("conditional", &[])
        .violates("writes_linearizable"),
    Named("validate_against_committed", ValidateAgainstCommitted)
        .within("conditional", &[])
        .violates("conditional_once"),
    Named("resume_without_sync", ResumeWithoutSync)
        .within("moves", &[Reconnect])
        .violates("session_reads_monotonic"),
    Named("reply_when_forwarded", ReplyWhenForwarded)
        .within("moves", &[])
        .violates("session_reads_own_writes"),
    Named("read_overtakes_write", ReadOvertakesWrite)
        .within("moves", &[])
        .violates("requests_in_order"),
    Named("forwards_unnumbered", ForwardsUnnumbered)
        .within("streams", &[])
        .violates("requests_in_order"),
    Named("stale_stream_accepted", StaleStreamAccepted)
        .within("moves", &[Election, Reconnect])
        .violates("requests_in_order"),
    Named("stale_connection_accepted", StaleConnectionAccepted)
        .within("moves", &[Reconnect])
        .violates("requests_in_order"),
    Named("connect_cxid_reused", ConnectCxidReused)
        .within("moves", &[Crash, Reconnect])
        .violates("requests_in_order"),
    Named("incarnation_repeats", IncarnationRepeats)
        .within("moves", &[Crash, Reconnect])
        .violates("requests_in_order"),
    Named("reply_before_events", ReplyBeforeEvents)
        .within("overlaps", &[])
        .on(1)
        .violates("watch_event_before_data"),
    Named("set_watches_from_now", SetWatchesFromNow)
        .within("watches", &[Reconnect])
        .violates("watch_event_before_data"),
    Named("restore_keeps_connections", RestoreKeepsConnections)
        .within("watches", &[Snapshot])
        .violates("watch_event_before_data"),
    Named("watch_kept", WatchKept)
        .within("watches", &[])
        .violates("watch_fires_once"),
    Named("persistent_fires_once", PersistentFiresOnce)
        .within("overlaps", &[])
        .on(1)
        .violates("persistent_watch_kept"),
    Named("persistent_not_restored", PersistentNotRestored)
        .within("logins", &[Reconnect])
        .on(2)
        .violates("persistent_watch_kept"),
    Named("cleanup_against_committed", CleanupAgainstCommitted)
        .within("ttl", &[Sweep, Sweep])
        .on(2)
        .violates("unused_deleted"),
    Named("new_container_deleted", NewContainerDeleted)
        .within("containers", &[Sweep])
        .on(2)
        .violates("unused_deleted"),
    Named("ended_session_writes", EndedSessionWrites)
        .within("ephemerals", &[Expiration])
        .violates("ephemerals_have_session"),
    Named("local_owns_ephemerals", LocalOwnsEphemerals)
        .within("upgrades", &[])
        .violates("local_owns_nothing"),
    Named("sequence_counts_children", SequenceCountsChildren)
        .within("sequential", &[])
        .violates("sequence_unique"),
    Named("partial_multi", PartialMulti)
        .within("multis", &[])
        .violates("multi_atomic"),
    Named("resume_unbinds_session", ResumeUnbindsSession)
        .within("moves", &[Reconnect])
        .violates("requests_complete"),
    Named("no_forward_retransmit", NoForwardRetransmit)
        .within("streams", &[])
        .violates("requests_complete"),
    Named("watches_leaked", WatchesLeaked)
        .within("failovers", &[Reconnect])
        .on(2)
        .violates("no_session_leaks"),
    Named("old_sessions_untracked", OldSessionsUntracked)
        .within("ephemerals", &[Election])
        .on(2)
        .violates("no_session_leaks"),
    Named("restore_keeps_zxid", RestoreKeepsZxid)
        .within("watches", &[Snapshot])
        .violates("same_tree"),
    Named("watch_ignores_acl", WatchIgnoresAcl)
        .within("neighbors", &[])
        .on(1)
        .violates("watch_respects_acl"),
    Named("sync_is_local", SyncIsLocal)
        .within("registers", &[])
        .violates("writes_linearizable"),
    Named("set_watches_from_zero", SetWatchesFromZero)
        .within("watches", &[Reconnect])
        .violates("watch_fires_once"),
    Named("missed_deletion_unreported", MissedDeletionUnreported)
        .within("watches", &[Reconnect])
        .violates("watch_event_before_data"),
    Named("in_doubt_write_fails", InDoubtWriteFails)
        .within("moves", &[Election])
        .violates("writes_linearizable"),
    Named("origin_skips_write", OriginSkipsWrite)
        .within("moves", &[])
        .violates("same_tree"),
    Named("removal_ignores_acl", RemovalIgnoresAcl)
        .within("writes", &[])
        .on(1)
        .violates("results_match_reference"),
    Named("partial_removal", PartialRemoval)
        .within("batches", &[])
        .on(1)
        .violates("tree_matches_reference"),
    Named("touch_not_sent", TouchNotSent)
        .within("timeouts", &[])
        .on(2)
        .violates("active_session_survives"),
    Named("new_leader_keeps_deadlines", NewLeaderKeepsDeadlines)
        .within("renewals", &[Election])
        .on(2)
        .violates("active_session_survives"),
    Named("new_leader_drops_deadlines", NewLeaderDropsDeadlines)
        .within("renewals", &[Election])
        .on(2)
        .violates("idle_session_expires"),
    Named("only_first_change_fires", OnlyFirstChangeFires)
        .within("neighbors", &[])
        .on(1)
        .violates("watch_event_before_data"),
    Named("failed_multi_fires", FailedMultiFires)
        .within("watchers", &[])
        .on(2)
        .violates("watch_fires_once"),
    Named("child_data_unwatched", ChildDataUnwatched)
        .within("overlaps", &[])
        .on(1)
        .violates("watch_event_before_data"),
    Named("stale_accepted_counts", StaleAcceptedCounts)
        .within("streams", &[Election, Reconnect])
        .on(2)
        .sending(1)
        .violates("requests_complete"),
    Named("stale_rejection_counts", StaleRejectionCounts)
        .within("streams", &[Election])
        .on(2)
        .sending(1)
        .violates("connection_stays_open"),
    Named("password_ignored", PasswordIgnored)
        .within("handshakes", &[])
        .on(2)
        .violates("handshakes_checked"),
    Named("session_id_looks_like_ttl", SessionIdLooksLikeTtl)
        .within("handshakes", &[])
        .on(2)
        .violates("handshakes_checked"),
    Named("upgrade_loses_timeout", UpgradeLosesTimeout)
        .within("renewals", &[])
        .on(2)
        .violates("handshakes_checked"),
];

/// Returns the hooks that inject `mutant`, or `None` for the unmodified service.
pub fn hooks(mutant: Mutant) -> Option<&'static dyn Hooks> {
    let case = ALL.iter().find(|case| case.mutant == mutant)?;
    Some(&case.mutant)
}

impl Row {
    const fn on(self, servers: u8) -> Self {
        Self(self.0, self.1, self.2.on(servers))
    }

    const fn sending(self, operations: u8) -> Self {
        Self(self.0, self.1, self.2.sending(operations))
    }

    const fn violates(self, invariant: &'static str) -> Case<Mutant, Bounds> {
        let Self(name, mutant, bounds) = self;
        Case {
            name,
            mutant,
            invariant,
            bounds,
        }
    }
}
