//! The metrics of a server: what there is of ZooKeeper's, and a few of our own.
//!
//! Spec: `spec/6-server.md`, "Metrics". `docs/src/reference/words.md` says what each means. What this must never do: tell a value that was
//! not measured, or count what did not happen.

use super::status::Status;
use super::{ClientPort, VERSION};
use Value::{Counter, Decimal, Gauge, Percentiles, Summary, Text};
use client::survey;
use metrics::{Metric, Spread, Value, most_files, open_files};
use service::quorum::{QuorumStatus, ServerRole};
use service::stats::Mode;
use std::time::{Duration, Instant};

/// What ZooKeeper counts and what cannot happen here: there is no command `snapshot` or `restore`, no TCP
/// connection between servers, no learner that has to ask its leader for a session, nothing that is dropped by chance or after a time, and no error
/// that a server survives without having recovered. Who watches that these do not grow finds them.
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

/// All metrics, in an order that stays.
pub(super) fn figures(port: &ClientPort, status: &Status) -> Vec<Metric> {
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

/// A number of things that are there now.
fn count(things: usize) -> Value {
    Gauge(things as i64)
}

/// A single duration.
fn once(took: Duration) -> Value {
    let mut spread = Spread::default();
    spread.add(took.as_millis() as u64);
    Summary(spread)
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

/// For how many milliseconds this server has served in its present role.
pub(super) fn uptime(status: &Status) -> Option<i64> {
    let since = status.seen.serving_since?;
    Some(Instant::now().duration_since(since).as_millis() as i64)
}

fn clients(port: &ClientPort) -> Vec<Metric> {
    let (stats, turns) = (port.stats.lock(), port.turns.lock());
    let arrivals = &stats.arrivals;
    let [last, least, most] = stats.answers.shown();
    list([
        ("avg_latency", Decimal(stats.latency.average())),
        ("min_latency", Gauge(stats.latency.least as i64)),
        ("max_latency", Gauge(stats.latency.most as i64)),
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
        ("response_bytes", Counter(stats.bytes_of_answers)),
        ("last_client_response_size", Gauge(last)),
        ("min_client_response_size", Gauge(least)),
        ("max_client_response_size", Gauge(most)),
        ("large_requests_rejected", Counter(stats.too_large)),
        ("request_throttle_wait_count", Counter(stats.held_back)),
        ("stale_requests", Counter(turns.stale)),
        ("stale_requests_dropped", Counter(turns.dropped)),
        ("connection_request_count", Counter(arrivals.sessions)),
        ("connection_revalidate_count", Counter(arrivals.renewed)),
        ("connection_rejected", Counter(arrivals.rejected)),
        ("connection_drop_count", Counter(arrivals.throttled)),
        ("connection_drop_probability", Decimal(0.0)),
        (
            "connection_token_deficit",
            Summary(arrivals.deficit.clone()),
        ),
        ("sessionless_connections_expired", Counter(arrivals.silent)),
        ("auth_failed_count", Gauge(arrivals.unproved as i64)),
        ("ensemble_auth_skip", Counter(arrivals.for_any)),
        ("ensemble_auth_success", Counter(arrivals.for_this)),
        ("ensemble_auth_fail", Counter(arrivals.for_another)),
        (
            "non_mtls_local_conn_count",
            Gauge(arrivals.clear_local as i64),
        ),
        (
            "non_mtls_remote_conn_count",
            Gauge(arrivals.clear_remote as i64),
        ),
        (
            "outstanding_tls_handshake",
            Gauge(arrivals.shaking_hands as i64),
        ),
        ("unsuccessful_handshake", Counter(arrivals.not_shaken)),
        ("insecure_admin_count", Counter(arrivals.clear_admin)),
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
            Counter(status.seen.expired_sessions),
        ),
        ("watch_count", count(stats.watches)),
        ("watch_bytes", Counter(clients.bytes_of_events)),
    ]);
    let fired = clients.watches.clone().spreads().into_iter();
    metrics.extend(fired.map(|(name, spread)| Metric::new(name, Summary(spread))));
    metrics
}

fn protocol(status: &Status) -> Vec<Metric> {
    let seen = status.seen.clone();
    list([
        ("looking_count", Counter(seen.looked)),
        ("election_time", Summary(seen.elections)),
        ("unavailable_time", Summary(seen.unavailable)),
        ("leader_unavailable_time", Summary(seen.leader_unavailable)),
        ("follower_sync_time", Summary(seen.follower_syncs)),
        ("observer_sync_time", Summary(seen.observer_syncs)),
        (
            "quit_leading_due_to_disloyal_voter",
            Counter(seen.disloyal_voters),
        ),
        ("diff_count", Counter(seen.diffs.all.count)),
        ("snap_count", Counter(seen.snaps.all.count)),
        ("inflight_diff_count", Summary(seen.diffs)),
        ("inflight_snap_count", Summary(seen.snaps)),
        ("proposal_count", Counter(seen.proposed)),
        ("commit_count", Counter(seen.committed)),
        (
            "learner_proposal_received_count",
            Counter(seen.proposals_heard),
        ),
        ("learner_commit_received_count", Counter(seen.commits_heard)),
        ("proposal_latency", Percentiles(seen.heard)),
        ("proposal_ack_creation_latency", Percentiles(seen.durable)),
        ("quorum_ack_latency", Percentiles(seen.quorum)),
        ("commit_propagation_latency", Percentiles(seen.told)),
        ("propagation_latency", Percentiles(seen.applied)),
    ])
}

fn storage(status: &Status) -> Vec<Metric> {
    let start = &status.start;
    let mut loaded = Spread::default();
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
        ("max_file_descriptor_count", most_files()),
    ];
    let known = files.into_iter();
    metrics.extend(known.filter_map(|(name, files)| Some(Metric::new(name, Gauge(files?)))));
    metrics
}

/// What only a leader knows.
fn leading(port: &ClientPort, status: &Status) -> Vec<Metric> {
    let stats = &status.stats;
    if stats.mode != Mode::Leader {
        return Vec::new();
    }
    let [last, least, most] = status.seen.proposals.shown();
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
        ("min_proposal_size", Gauge(least)),
        ("max_proposal_size", Gauge(most)),
        ("outstanding_proposals", count(stats.waiting_proposals)),
        ("learner_lag", Gauge(greatest_lag(&status.quorum) as i64)),
    ]);
    let uptime = uptime(status);
    metrics.extend(uptime.map(|millis| Metric::new("leader_uptime", Gauge(millis))));
    metrics
}

/// How many transactions the last of those who follow has not acknowledged.
fn greatest_lag(quorum: &QuorumStatus) -> u64 {
    let ServerRole::Leading { active, .. } = &quorum.role else {
        return 0;
    };
    // Who has acknowledged nothing yet is being brought up to date.
    let acknowledged = active.values().copied().flatten();
    let lags = acknowledged.map(|zxid| survey::lag(quorum.last, zxid));
    lags.max().unwrap_or(0)
}

/// What ZooKeeper does not have.
fn own(port: &ClientPort, status: &Status) -> Vec<Metric> {
    let exposed = port.config.peers.are_exposed;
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
    let timed = NEVER_TIMED.map(|name| Metric::new(name, Summary(Spread::default())));
    counted.into_iter().chain(timed).collect()
}
