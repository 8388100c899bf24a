//! The mutants of the service, each with an invariant that it must violate.
//!
//! An invariant that never fails may be checking nothing. Each invariant therefore has a case here,
//! with the smallest bounds that show the violation, or a patch in `tests/regressions/faults.toml`.
//!
//! Spec: `spec/invariants.toml`.

use crate::service::bounds::Bounds;
use crate::service::bounds::Fault::{
    Crash, Election, Expiration, Partition, Reconnect, Snapshot, Tick, Timeout,
};
use crate::service::hooks::Mutant::{self, *};
use crate::service::oracle::catalogue::bounds as on_oracle;
use crate::service::replica::catalogue::bounds as on_zab;
use keepright_engine::explore::registry::Case;

/// The cases of all mutants, on both layers.
pub static ALL: &[Case<Mutant, Bounds>] = &[
    Named("validate_against_committed", ValidateAgainstCommitted)
        .violates("writes_linearizable", on_oracle("conditional", &[])),
    Named("validate_against_committed", ValidateAgainstCommitted)
        .violates("conditional_once", on_oracle("conditional", &[])),
    Named("resume_without_sync", ResumeWithoutSync)
        .violates("session_reads_monotonic", on_oracle("moves", &[Reconnect])),
    Named("reply_when_forwarded", ReplyWhenForwarded)
        .violates("session_reads_own_writes", on_oracle("moves", &[])),
    Named("read_overtakes_write", ReadOvertakesWrite)
        .violates("requests_in_order", on_oracle("moves", &[])),
    Named("stale_connection_accepted", StaleConnectionAccepted)
        .violates("requests_in_order", on_oracle("moves", &[Reconnect])),
    Named("connect_cxid_reused", ConnectCxidReused)
        .violates("requests_in_order", on_oracle("moves", &[Crash, Reconnect])),
    Named("incarnation_repeats", IncarnationRepeats)
        .violates("requests_in_order", on_oracle("moves", &[Crash, Reconnect])),
    Named("reply_before_events", ReplyBeforeEvents)
        .violates("watch_event_before_data", on_oracle("overlaps", &[]).on(1)),
    Named("set_watches_from_now", SetWatchesFromNow).violates(
        "watch_event_before_data",
        on_oracle("watches", &[Reconnect]),
    ),
    Named("restore_keeps_connections", RestoreKeepsConnections)
        .violates("watch_event_before_data", on_oracle("watches", &[Snapshot])),
    Named("watch_kept", WatchKept).violates("watch_fires_once", on_oracle("watches", &[])),
    Named("persistent_fires_once", PersistentFiresOnce)
        .violates("persistent_watch_kept", on_oracle("overlaps", &[]).on(1)),
    Named("persistent_not_restored", PersistentNotRestored).violates(
        "persistent_watch_kept",
        on_oracle("logins", &[Reconnect]).on(2),
    ),
    Named("ended_session_writes", EndedSessionWrites).violates(
        "ephemerals_have_session",
        on_oracle("ephemerals", &[Expiration]),
    ),
    Named("local_owns_ephemerals", LocalOwnsEphemerals)
        .violates("local_owns_nothing", on_oracle("upgrades", &[])),
    Named("sequence_counts_children", SequenceCountsChildren)
        .violates("sequence_unique", on_oracle("sequential", &[])),
    Named("partial_multi", PartialMulti).violates("multi_atomic", on_oracle("multis", &[])),
    Named("no_forward_retransmit", NoForwardRetransmit)
        .violates("requests_complete", on_oracle("streams", &[])),
    Named("watches_leaked", WatchesLeaked).violates(
        "no_session_leaks",
        on_oracle("failovers", &[Reconnect]).on(2),
    ),
    Named("new_leader_drops_deadlines", NewLeaderDropsDeadlines).violates(
        "no_session_leaks",
        on_oracle("ephemerals", &[Election]).on(2),
    ),
    Named("watch_ignores_acl", WatchIgnoresAcl)
        .violates("watch_respects_acl", on_oracle("neighbors", &[]).on(1)),
    Named("sync_is_local", SyncIsLocal)
        .violates("writes_linearizable", on_oracle("registers", &[])),
    Named("set_watches_from_zero", SetWatchesFromZero)
        .violates("watch_fires_once", on_oracle("watches", &[Reconnect])),
    Named("missed_deletion_unreported", MissedDeletionUnreported).violates(
        "watch_event_before_data",
        on_oracle("watches", &[Reconnect]),
    ),
    Named("in_doubt_write_fails", InDoubtWriteFails)
        .violates("writes_linearizable", on_oracle("moves", &[Election])),
    Named("origin_skips_write", OriginSkipsWrite).violates("same_tree", on_oracle("moves", &[])),
    Named("removal_ignores_acl", RemovalIgnoresAcl)
        .violates("results_match_reference", on_oracle("writes", &[]).on(1)),
    Named("touch_not_sent", TouchNotSent)
        .violates("active_session_survives", on_oracle("timeouts", &[]).on(2)),
    Named("new_leader_keeps_deadlines", NewLeaderKeepsDeadlines).violates(
        "active_session_survives",
        on_oracle("renewals", &[Election]).on(2),
    ),
    Named("new_leader_drops_deadlines", NewLeaderDropsDeadlines).violates(
        "idle_session_expires",
        on_oracle("renewals", &[Election]).on(2),
    ),
    Named("only_first_change_fires", OnlyFirstChangeFires)
        .violates("watch_event_before_data", on_oracle("neighbors", &[]).on(1)),
    Named("failed_multi_fires", FailedMultiFires)
        .violates("watch_fires_once", on_oracle("watchers", &[]).on(2)),
    Named("child_data_unwatched", ChildDataUnwatched)
        .violates("watch_event_before_data", on_oracle("overlaps", &[]).on(1)),
    Named("stale_accepted_counts", StaleAcceptedCounts).violates(
        "requests_complete",
        on_oracle("streams", &[Election, Reconnect])
            .on(2)
            .sending(1),
    ),
    Named("stale_rejection_counts", StaleRejectionCounts).violates(
        "connection_stays_open",
        on_oracle("streams", &[Election]).on(2).sending(1),
    ),
    Named("session_id_looks_like_ttl", SessionIdLooksLikeTtl)
        .violates("handshakes_checked", on_oracle("handshakes", &[]).on(2)),
    Named("upgrade_loses_timeout", UpgradeLosesTimeout)
        .violates("handshakes_checked", on_oracle("renewals", &[]).on(2)),
    Named("write_overtakes_slice", WriteOvertakesSlice)
        .violates("connection_stays_open", on_oracle("slices", &[]).on(1)),
    Named("saves_reported_early", SavesReportedEarly)
        .violates("zab_invariants_hold", on_zab("recovery", &[])),
    Named("ack_covers_all", AckCoversAll).violates("refinement", on_zab("first_start", &[])),
    Named("zab_timers_dropped", ZabTimersDropped)
        .violates("zab_commands_unchanged", on_zab("elections", &[Timeout])),
    Named("lag_unlimited", LagUnlimited).violates(
        "serves_only_synchronized",
        on_zab("lag", &[Tick, Tick, Tick]),
    ),
    Named("stale_rejection_counts", StaleRejectionCounts)
        .violates("serving_uninterrupted", on_zab("streams", &[Timeout])),
    Named("close_not_sent", CloseNotSent)
        .violates("connections_need_service", on_zab("closing", &[Timeout])),
    Named("origin_skips_write", OriginSkipsWrite)
        .violates("tree_matches_reference", on_zab("first_start", &[])),
    Named("snapshots_never_due", SnapshotsNeverDue)
        .violates("snapshots_on_schedule", on_zab("snapshot_size", &[])),
    Named("reattach_unchecked", ReattachUnchecked).violates(
        "requests_in_order",
        on_zab("skipped", &[Partition, Timeout]),
    ),
    Named("connections_not_held", ConnectionsNotHeld)
        .violates("connection_stays_open", on_zab("in_flight", &[Timeout])),
    Named("sync_is_local", SyncIsLocal).violates(
        "writes_linearizable",
        on_zab("sync", &[Partition, Timeout, Timeout]),
    ),
    Named("stale_leader_confirms", StaleLeaderConfirms).violates(
        "sync_sees_commits",
        on_zab("sync", &[Partition, Timeout, Timeout]),
    ),
    Named("old_index_accepted", OldIndexAccepted)
        .violates("sync_sees_commits", on_zab("rounds", &[])),
    Named("window_ignored", WindowIgnored).violates("forwarding_bounded", on_zab("window", &[])),
    Named("stale_accepted_counts", StaleAcceptedCounts)
        .violates("requests_complete", on_zab("streams", &[Timeout])),
    Named("touch_ignored", TouchIgnored).violates(
        "session_gets_full_timeout",
        on_zab("expiry", &[Tick, Tick, Tick, Tick]),
    ),
    Named("reconfig_version_ignored", ReconfigVersionIgnored)
        .violates("reconfig_validated", on_zab("invalid", &[])),
    Named("successor_ignored", SuccessorIgnored)
        .violates("transfer_as_requested", on_zab("transfer", &[])),
    Named("no_forward_retransmit", NoForwardRetransmit)
        .violates("requests_complete", on_zab("streams", &[])),
];

/// A mutant with its name.
struct Named(&'static str, Mutant);

impl Named {
    const fn violates(self, invariant: &'static str, bounds: Bounds) -> Case<Mutant, Bounds> {
        let Self(name, mutant) = self;
        Case {
            name,
            mutant,
            invariant,
            bounds,
        }
    }
}
