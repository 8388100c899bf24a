//! Collects the metrics of a server: those of ZooKeeper that apply, and a few additional ones.
//!
//! Only measured values are reported. `docs/src/reference/metrics.md` describes each metric.
//!
//! Spec: `spec/6-server.md`.

use super::status::Status;
use super::{ClientPort, VERSION};
use Value::{Counter, Decimal, Gauge, Percentiles, Summary, Text};
use metrics::{Distribution, Metric, Value, max_files, open_files};
use service::quorum::{QuorumStatus, ServerRole};
use service::stats::Mode;
use std::time::{Duration, Instant};

/// ZooKeeper counters that are always zero in keepright. They are exported so that existing alerts
/// find them.
///
/// keepright has no `snapshot` or `restore` command and no TCP between servers. Learners do not
/// revalidate sessions with the leader, requests are not dropped at random or after a delay, and a
/// server never keeps running after an unrecoverable error.
const NEVER_COUNTED: [&str; 8] = [
    "restore_error_count",
    "restore_rate_limited_count",
    "revalidate_count",
    "snapshot_error_count",
    "snapshot_rate_limited_count",
    "throttled_ops",
    "tls_handshake_exceeded",
    "unrecoverable_error_count",
];
const NEVER_TIMED: [&str; 2] = ["restore_time", "socket_closing_time"];

/// Returns all metrics, in a stable order.
pub(super) fn collect_metrics(port: &ClientPort, status: &Status) -> Vec<Metric> {
    let parts = [
        role(status),
        clients(port),
        data(status),
        sessions_and_watches(port, status),
        protocol(status),
        storage(status),
        leading(port, status),
        own(port, status),
        never(),
    ];
    parts.into_iter().flatten().collect()
}

fn list<const N: usize>(metrics: [(&'static str, Value); N]) -> Vec<Metric> {
    let metrics = metrics.into_iter();
    metrics
        .map(|(name, value)| Metric::new(name, value))
        .collect()
}

/// Returns a gauge for a number of items.
fn count(items: usize) -> Value {
    Gauge(items as i64)
}

/// Returns a summary of a single duration, in milliseconds.
fn once(took: Duration) -> Value {
    let mut distribution = Distribution::default();
    distribution.add(took.as_millis() as u64);
    Summary(distribution)
}

fn role(status: &Status) -> Vec<Metric> {
    let mode = status.stats.mode;
    let mut metrics = list([
        ("version", Text(VERSION.to_owned())),
        ("server_state", Text(mode.name().to_owned())),
    ]);
    let peer_state = match mode {
        Mode::Leader => Some("leading - broadcast"),
        Mode::Follower => Some("following - broadcast"),
        Mode::Observer => Some("observing - broadcast"),
        Mode::Looking | Mode::ReadOnly => Some("looking"),
        Mode::Standalone => None,
    };
    if let Some(peer_state) = peer_state {
        let voters = status.quorum.membership.voters.len();
        metrics.extend(list([
            ("peer_state", Text(peer_state.to_owned())),
            ("quorum_size", count(voters)),
        ]));
    }
    let uptime = uptime(status);
    metrics.extend(uptime.map(|millis| Metric::new("uptime", Gauge(millis))));
    metrics
}

/// Returns how long the server has served in its current role, in milliseconds.
pub(super) fn uptime(status: &Status) -> Option<i64> {
    let since = status.protocol.serving_since?;
    Some(Instant::now().duration_since(since).as_millis() as i64)
}

fn clients(port: &ClientPort) -> Vec<Metric> {
    let (stats, scheduler) = (port.stats.lock(), port.scheduler.lock());
    let connects = &stats.connects;
    let [last, min, max] = stats.response_sizes.shown();
    list([
        ("avg_latency", Decimal(stats.latency.average())),
        ("min_latency", Gauge(stats.latency.min as i64)),
        ("max_latency", Gauge(stats.latency.max as i64)),
        ("packets_received", Gauge(stats.received as i64)),
        ("packets_sent", Gauge(stats.sent as i64)),
        (
            "num_alive_connections",
            Gauge(port.connection_count() as i64),
        ),
        ("outstanding_requests", Gauge(stats.outstanding as i64)),
        ("readlatency", Percentiles(stats.reads.clone())),
        ("updatelatency", Percentiles(stats.updates.clone())),
        ("bytes_received_count", Counter(stats.bytes_received)),
        ("response_bytes", Counter(stats.response_bytes)),
        ("last_client_response_size", Gauge(last)),
        ("min_client_response_size", Gauge(min)),
        ("max_client_response_size", Gauge(max)),
        ("large_requests_rejected", Counter(stats.too_large)),
        ("request_throttle_wait_count", Counter(stats.read_pauses)),
        ("stale_requests", Counter(scheduler.stale)),
        ("stale_requests_dropped", Counter(scheduler.dropped)),
        ("connection_request_count", Counter(connects.sessions)),
        ("connection_revalidate_count", Counter(connects.renewed)),
        ("connection_rejected", Counter(connects.rejected)),
        ("connection_drop_count", Counter(connects.throttled)),
        ("connection_drop_probability", Decimal(0.0)),
        (
            "connection_token_deficit",
            Summary(connects.deficit.clone()),
        ),
        (
            "sessionless_connections_expired",
            Counter(connects.timed_out),
        ),
        ("auth_failed_count", Gauge(connects.auth_failures as i64)),
        ("ensemble_auth_skip", Counter(connects.ensemble_skipped)),
        ("ensemble_auth_success", Counter(connects.ensemble_matched)),
        ("ensemble_auth_fail", Counter(connects.ensemble_mismatched)),
        (
            "non_mtls_local_conn_count",
            Gauge(connects.plaintext_local as i64),
        ),
        (
            "non_mtls_remote_conn_count",
            Gauge(connects.plaintext_remote as i64),
        ),
        (
            "outstanding_tls_handshake",
            Gauge(connects.handshakes_in_progress as i64),
        ),
        (
            "unsuccessful_handshake",
            Counter(connects.handshake_failures),
        ),
        ("insecure_admin_count", Counter(connects.plaintext_admin)),
    ])
}

fn data(status: &Status) -> Vec<Metric> {
    let stats = &status.stats;
    list([
        ("znode_count", count(stats.znodes)),
        ("ephemerals_count", count(stats.ephemerals)),
        ("approximate_data_size", Gauge(stats.data_size as i64)),
        ("digest_mismatches_count", Counter(stats.digest_mismatches)),
    ])
}

fn sessions_and_watches(port: &ClientPort, status: &Status) -> Vec<Metric> {
    let (stats, clients) = (&status.stats, port.stats.lock());
    let mut metrics = list([
        ("global_sessions", count(stats.sessions)),
        ("local_sessions", count(stats.local_sessions)),
        (
            "stale_sessions_expired",
            Counter(status.protocol.expired_sessions),
        ),
        ("watch_count", count(stats.watches)),
        ("watch_bytes", Counter(clients.event_bytes)),
    ]);
    let fired = clients.watches.clone().distributions().into_iter();
    metrics.extend(fired.map(|(name, distribution)| Metric::new(name, Summary(distribution))));
    metrics
}

fn protocol(status: &Status) -> Vec<Metric> {
    let protocol = status.protocol.clone();
    list([
        ("looking_count", Counter(protocol.looking_count)),
        ("election_time", Summary(protocol.elections)),
        ("unavailable_time", Summary(protocol.unavailable)),
        (
            "leader_unavailable_time",
            Summary(protocol.leader_unavailable),
        ),
        ("follower_sync_time", Summary(protocol.follower_syncs)),
        ("observer_sync_time", Summary(protocol.observer_syncs)),
        (
            "quit_leading_due_to_disloyal_voter",
            Counter(protocol.disloyal_voters),
        ),
        ("diff_count", Counter(protocol.diffs.all.count)),
        ("snap_count", Counter(protocol.snaps.all.count)),
        ("inflight_diff_count", Summary(protocol.diffs)),
        ("inflight_snap_count", Summary(protocol.snaps)),
        ("proposal_count", Counter(protocol.proposed)),
        ("commit_count", Counter(protocol.committed)),
        (
            "learner_proposal_received_count",
            Counter(protocol.proposals_received),
        ),
        (
            "learner_commit_received_count",
            Counter(protocol.commits_received),
        ),
        ("proposal_latency", Percentiles(protocol.proposal_latency)),
        (
            "proposal_ack_creation_latency",
            Percentiles(protocol.durable),
        ),
        ("quorum_ack_latency", Percentiles(protocol.quorum)),
        (
            "commit_propagation_latency",
            Percentiles(protocol.commit_latency),
        ),
        ("propagation_latency", Percentiles(protocol.applied)),
    ])
}

fn storage(status: &Status) -> Vec<Metric> {
    let start = &status.start;
    let mut loaded = Distribution::default();
    loaded.add(start.loading.transactions as u64);
    let mut metrics = list([
        ("fsynctime", Summary(status.flushes.clone())),
        ("snapshottime", Summary(status.snapshots.clone())),
        ("dbinittime", once(start.opened)),
        ("startup_snap_load_time", once(start.loading.snapshot)),
        ("startup_txns_load_time", once(start.loading.log)),
        ("startup_txns_loaded", Summary(loaded)),
    ]);
    let files = [
        ("open_file_descriptor_count", open_files()),
        ("max_file_descriptor_count", max_files()),
    ];
    let known = files.into_iter();
    metrics.extend(known.filter_map(|(name, files)| Some(Metric::new(name, Gauge(files?)))));
    metrics
}

/// Returns the metrics that only a leader reports.
fn leading(port: &ClientPort, status: &Status) -> Vec<Metric> {
    let stats = &status.stats;
    if stats.mode != Mode::Leader {
        return Vec::new();
    }
    let [last, min, max] = status.protocol.proposals.shown();
    let learners = stats.synced_learners.iter();
    let observers =
        learners.filter(|learner| status.quorum.membership.observers.contains(**learner));
    let observers = observers.count();
    let others = stats.synced_learners.len() - observers;
    let mut metrics = list([
        ("learners", count(stats.synced_learners.len())),
        ("synced_followers", count(stats.synced_followers)),
        (
            "synced_non_voting_followers",
            count(others.saturating_sub(stats.synced_followers)),
        ),
        ("synced_observers", count(observers)),
        ("pending_syncs", Gauge(port.stats.lock().syncs as i64)),
        ("last_proposal_size", Gauge(last)),
        ("min_proposal_size", Gauge(min)),
        ("max_proposal_size", Gauge(max)),
        ("outstanding_proposals", count(stats.waiting_proposals)),
        ("learner_lag", Gauge(max_lag(&status.quorum) as i64)),
    ]);
    let uptime = uptime(status);
    metrics.extend(uptime.map(|millis| Metric::new("leader_uptime", Gauge(millis))));
    metrics
}

/// Returns the number of transactions that the slowest learner has not acknowledged.
fn max_lag(quorum: &QuorumStatus) -> u64 {
    let ServerRole::Leading { active, .. } = &quorum.role else {
        return 0;
    };
    // Skip learners that have acknowledged nothing: they are still synchronizing.
    let acknowledged = active.values().copied().flatten();
    let lags = acknowledged.map(|zxid| client::status::lag(quorum.last, zxid));
    lags.max().unwrap_or(0)
}

/// Returns the metrics that ZooKeeper does not have.
fn own(port: &ClientPort, status: &Status) -> Vec<Metric> {
    let exposed = port.config.peers.is_exposed;
    let clients = port.tls.as_ref().and_then(|tls| tls.valid_until());
    let ends = clients.into_iter().chain(status.valid_until).min();
    let mut metrics = list([
        ("peer_datagrams_refused", Counter(status.datagrams.garbage)),
        ("peer_messages_dropped", Counter(status.datagrams.dropped)),
        ("reads_from_view", Counter(port.stats.lock().from_view)),
        ("peers_in_clear", Gauge(exposed.into())),
        ("current_epoch", Gauge(i64::from(status.epoch.0))),
        (
            "zxid_counter",
            Gauge(i64::from(status.stats.applied.counter())),
        ),
        (
            "current_zxid",
            Text(format!("0x{:x}", status.stats.applied.0)),
        ),
    ]);
    metrics.extend(ends.map(|end| Metric::new("earliest_certificate_expiry", Gauge(end))));
    metrics
}

fn never() -> Vec<Metric> {
    let counted = NEVER_COUNTED.map(|name| Metric::new(name, Counter(0)));
    let timed = NEVER_TIMED.map(|name| Metric::new(name, Summary(Distribution::default())));
    counted.into_iter().chain(timed).collect()
}
