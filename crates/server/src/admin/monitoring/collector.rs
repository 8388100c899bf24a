//! Collects the metrics of a server: those of ZooKeeper that apply, and a few additional ones.
//!
//! Only measured values are reported. `docs/src/reference/metrics.md` describes each metric.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::admin::Admin;
use crate::admin::VERSION;
use crate::admin::monitoring::status::{Status, links};
use crate::metrics::{Distribution, Metrics, Value, max_files, open_files};
use keepright_client::status::{AlarmKind, Link};
use keepright_service::quorum::{QuorumStatus, ServerRole};
use keepright_service::stats::Mode;
use std::sync::atomic::Ordering::Relaxed;

/// Returns all metrics, in a stable order.
pub(crate) fn collect_metrics(admin: &Admin, status: &Status) -> Metrics {
    let mut metrics = Metrics::default();
    add_role(&mut metrics, status);
    add_requests(&mut metrics, admin);
    add_connections(&mut metrics, admin);
    add_data(&mut metrics, admin, status);
    add_protocol(&mut metrics, status);
    add_storage(&mut metrics, status);
    if status.stats.mode == Mode::Leader {
        add_leader(&mut metrics, admin, status);
    }
    add_extensions(&mut metrics, admin, status);
    let usage = admin.clients.stats.lock().usage.clone();
    crate::admin::monitoring::namespaces::add_metrics(&mut metrics, &usage, &status.tree);
    metrics
}

fn add_role(out: &mut Metrics, status: &Status) {
    let mode = status.stats.mode;
    out.add("version", Value::Text(VERSION.to_owned()));
    out.add("server_state", Value::Text(mode.name().to_owned()));
    let peer_state = match mode {
        Mode::Leader => Some("leading - broadcast"),
        Mode::Follower => Some("following - broadcast"),
        Mode::Observer => Some("observing - broadcast"),
        Mode::Looking | Mode::ReadOnly => Some("looking"),
        Mode::Standalone => None,
    };
    if let Some(peer_state) = peer_state {
        out.add("peer_state", Value::Text(peer_state.to_owned()));
        out.gauge("quorum_size", status.quorum.membership.voters.len());
    }
    out.optional_gauge("uptime", status.uptime());
}

fn add_requests(out: &mut Metrics, admin: &Admin) {
    let stats = admin.clients.stats.lock();
    let scheduler = admin.clients.scheduler.lock();
    let [last, min, max] = stats.response_sizes.shown();
    out.add("avg_latency", Value::Decimal(stats.latency.average()));
    out.gauge("min_latency", stats.latency.min);
    out.gauge("max_latency", stats.latency.max);
    out.gauge("packets_received", stats.received);
    out.gauge("packets_sent", stats.sent);
    out.gauge("num_alive_connections", admin.connection_count());
    out.gauge("outstanding_requests", stats.outstanding);
    out.percentiles("readlatency", &stats.reads);
    out.percentiles("updatelatency", &stats.updates);
    out.counter("bytes_received_count", stats.bytes_received);
    out.counter("response_bytes", stats.response_bytes);
    out.gauge("last_client_response_size", last);
    out.gauge("min_client_response_size", min);
    out.gauge("max_client_response_size", max);
    out.counter("large_requests_rejected", stats.too_large);
    out.counter("request_throttle_wait_count", stats.read_pauses);
    out.counter(
        "response_packet_get_children_cache_hits",
        admin.clients.lists.hits.load(Relaxed),
    );
    out.counter(
        "response_packet_get_children_cache_misses",
        admin.clients.lists.misses.load(Relaxed),
    );
    out.counter("stale_requests", scheduler.stale);
    out.counter("stale_requests_dropped", scheduler.dropped);
}

fn add_connections(out: &mut Metrics, admin: &Admin) {
    let stats = &admin.clients.stats.lock().connects;
    out.counter("connection_request_count", stats.sessions);
    out.counter("connection_revalidate_count", stats.renewed);
    out.counter("connection_rejected", stats.rejected);
    out.counter("connection_drop_count", stats.throttled);
    out.summary("connection_token_deficit", &stats.deficit);
    out.counter("sessionless_connections_expired", stats.timed_out);
    out.gauge("auth_failed_count", stats.auth_failures);
    out.counter("ensemble_auth_skip", stats.ensemble_skipped);
    out.counter("ensemble_auth_success", stats.ensemble_matched);
    out.counter("ensemble_auth_fail", stats.ensemble_mismatched);
    out.gauge("non_mtls_local_conn_count", stats.plaintext_local);
    out.gauge("non_mtls_remote_conn_count", stats.plaintext_remote);
    out.gauge("outstanding_tls_handshake", stats.handshakes_in_progress);
    out.counter("unsuccessful_handshake", stats.handshake_failures);
    out.counter("insecure_admin_count", stats.plaintext_admin);
}

fn add_data(out: &mut Metrics, admin: &Admin, status: &Status) {
    let stats = &status.stats;
    let clients = admin.clients.stats.lock();
    out.gauge("znode_count", stats.znodes);
    out.gauge("ephemerals_count", stats.ephemerals);
    out.gauge("approximate_data_size", stats.data_size);
    let capacities = &status.quorum.capacities;
    let resources = capacities.resources;
    out.gauge("logical_data_size", status.quorum.logical_size);
    out.gauge(
        "znode_memory_bytes",
        keepright_data::znode::allocated_bytes(),
    );
    for (name, bytes) in [
        (
            "logical_data_limit",
            capacities.limit.map(|it| it.data_bytes),
        ),
        ("memory_data_capacity", resources.data_bytes_in_memory()),
        ("disk_data_capacity", resources.data_bytes_on_disk()),
    ] {
        out.gauge(
            name,
            bytes.and_then(|it| i64::try_from(it).ok()).unwrap_or(-1),
        );
    }
    out.counter("admission_rejected_count", capacities.rejections);
    out.counter("digest_mismatches_count", stats.digest_mismatches);
    out.gauge("global_sessions", stats.sessions);
    out.gauge("local_sessions", stats.local_sessions);
    out.counter("stale_sessions_expired", status.protocol.expired_sessions);
    out.gauge("watch_count", stats.watches);
    out.counter("watch_bytes", clients.event_bytes);
    for (name, fired) in clients.watches.clone().distributions() {
        out.summary(name, &fired);
    }
}

fn add_protocol(out: &mut Metrics, status: &Status) {
    let zab = &status.protocol;
    out.counter("looking_count", zab.looking_count);
    out.summary("election_time", &zab.elections);
    out.summary("unavailable_time", &zab.unavailable);
    out.summary("leader_unavailable_time", &zab.leader_unavailable);
    out.summary("follower_sync_time", &zab.follower_syncs);
    out.summary("observer_sync_time", &zab.observer_syncs);
    out.counter("quit_leading_due_to_disloyal_voter", zab.disloyal_voters);
    out.counter("diff_count", zab.diffs.all.count);
    out.counter("snap_count", zab.snaps.all.count);
    out.summary("inflight_diff_count", &zab.diffs);
    out.summary("inflight_snap_count", &zab.snaps);
    out.counter("proposal_count", zab.proposed);
    out.counter("commit_count", zab.committed);
    out.counter("learner_proposal_received_count", zab.proposals_received);
    out.counter("learner_commit_received_count", zab.commits_received);
    out.counter(
        "request_commit_queued",
        zab.committed + zab.commits_received,
    );
    let acks = zab.acks.iter().map(|(id, times)| (id.to_string(), *times));
    out.add("ack_latency", Value::SummarySet(acks.collect()));
    out.percentiles("proposal_latency", &zab.proposal_latency);
    out.percentiles("proposal_ack_creation_latency", &zab.durable);
    out.percentiles("quorum_ack_latency", &zab.quorum);
    out.percentiles("commit_propagation_latency", &zab.commit_latency);
    out.percentiles("propagation_latency", &zab.applied);
}

fn add_storage(out: &mut Metrics, status: &Status) {
    out.summary("fsynctime", &status.flushes);
    out.summary("sync_processor_queue_flush_time_ms", &status.flushes);
    out.summary("sync_processor_queue_size", &status.queued_saves);
    out.counter(
        "sync_processor_request_queued",
        status.queued_saves.all.count,
    );
    out.summary("sync_processor_batch_size", &status.protocol.batches);
    out.summary("snapshottime", &status.snapshots);
    out.counter("snapshot_error_count", status.snapshot_errors);
    if let Some(scrub) = &status.scrub {
        out.counter("scrub_pass_count", scrub.passes);
        out.counter("scrub_bytes", scrub.bytes);
        out.counter("scrub_repair_count", scrub.repairs);
    }
    let loading = status.start.loading;
    // ZooKeeper reports each measurement of the startup as a summary of one sample.
    for (name, sample) in [
        ("dbinittime", status.start.opened.as_millis()),
        ("startup_snap_load_time", loading.snapshot.as_millis()),
        ("startup_txns_load_time", loading.log.as_millis()),
        ("startup_txns_loaded", loading.transactions as u128),
    ] {
        let mut samples = Distribution::default();
        samples.add(sample as u64);
        out.summary(name, &samples);
    }
    out.optional_gauge("open_file_descriptor_count", open_files());
    out.optional_gauge("max_file_descriptor_count", max_files());
}

/// Adds the metrics that only a leader reports.
fn add_leader(out: &mut Metrics, admin: &Admin, status: &Status) {
    let stats = &status.stats;
    let [last, min, max] = status.protocol.proposals.shown();
    let learners = stats.synced_learners.len();
    let observers = status.observers().count();
    let non_voting = (learners - observers).saturating_sub(stats.synced_followers);
    out.gauge("learners", learners);
    out.gauge("synced_followers", stats.synced_followers);
    out.gauge("synced_non_voting_followers", non_voting);
    out.gauge("synced_observers", observers);
    out.gauge("pending_syncs", admin.clients.stats.lock().syncs);
    out.gauge("last_proposal_size", last);
    out.gauge("min_proposal_size", min);
    out.gauge("max_proposal_size", max);
    out.gauge("outstanding_proposals", stats.waiting_proposals);
    out.gauge("learner_lag", max_lag(&status.quorum));
    out.optional_gauge("leader_uptime", status.uptime());
}

/// Returns the number of transactions that the slowest learner has not acknowledged.
fn max_lag(quorum: &QuorumStatus) -> u64 {
    let ServerRole::Leading { active, .. } = &quorum.role else {
        return 0;
    };
    // Skip learners that have acknowledged nothing: they are still synchronizing.
    let acknowledged = active.values().copied().flatten();
    let lags = acknowledged.map(|zxid| keepright_client::status::lag(quorum.last, zxid));
    lags.max().unwrap_or(0)
}

/// Adds the metrics that ZooKeeper does not have.
fn add_extensions(out: &mut Metrics, admin: &Admin, status: &Status) {
    let applied = status.stats.applied;
    out.counter("peer_datagrams_refused", status.datagrams.garbage);
    out.counter("peer_messages_dropped", status.datagrams.dropped);
    let per_peer = |value: fn(&Link) -> f64| {
        // A link that is down has no measurements.
        let values = links(&status.peers)
            .filter(|link| link.is_up)
            .map(|link| (link.peer.to_string(), value(&link)));
        Value::Labeled("peer", values.collect())
    };
    let states = links(&status.peers).map(|link| (link.peer.to_string(), link.is_up.into()));
    out.add("peer_link_up", Value::Labeled("peer", states.collect()));
    out.add("peer_rtt_ms", per_peer(|link| link.rtt_ms));
    out.add("peer_loss_percent", per_peer(|link| link.loss_percent));
    out.add("peer_path_mtu", per_peer(|link| link.mtu.into()));
    out.counter("reads_from_view", admin.clients.stats.lock().from_view);
    out.gauge("peers_in_clear", admin.clients.config.peers.is_exposed);
    out.gauge("current_epoch", status.epoch.0);
    out.gauge("zxid_counter", applied.counter());
    out.add("current_zxid", Value::Text(applied.0.to_string()));
    out.optional_gauge("earliest_certificate_expiry", status.valid_until);
    let alarms = AlarmKind::ALL.map(|kind| {
        let is_raised = status.alarms.iter().any(|alarm| alarm.kind == kind);
        (kind.name().to_owned(), is_raised.into())
    });
    out.add("alarm", Value::Labeled("kind", alarms.into()));
}
