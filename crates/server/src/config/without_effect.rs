//! ZooKeeper keys that have no effect in keepright. Most tune threads, queues and caches that
//! keepright does not have.
//!
//! They get their own warning, so that operators can distinguish them from misspelled keys. A key
//! that restricts or records something belongs in `restrictions.rs` instead.
//!
//! Spec: `spec/server/server.md`.

/// The individual keys.
const KEYS: [&str; 50] = [
    "bitHashCacheSize",
    "clientTcpKeepAlive",
    "closeSessionTxn.enabled",
    "cnxTimeout",
    "commitLogCount",
    "connectToLearnerMasterLimit",
    "connection_throttle_decrease_ratio",
    "connection_throttle_drop_decrease",
    "connection_throttle_drop_increase",
    "connection_throttle_freeze_time",
    "electionAlg",
    "electionPortBindRetry",
    "emulate353TTLNodes",
    // The leader checks every write. An earlier check would save it work but change no response.
    "enableEagerACLCheck",
    "flushDelay",
    "forceSnapshotSync",
    "forceSync",
    "forward_learner_requests_to_commit_processor_disabled",
    "intBufferStartingSizeBytes",
    "jaasLoginRenew",
    "jute.maxbuffer.extrasize",
    "largeRequestThreshold",
    "leaderConnectDelayDuringRetryMs",
    "maxBatchSize",
    "maxGetChildrenResponseCacheSize",
    "maxInProcessingDeadWatchers",
    "maxResponseCacheSize",
    "maxWriteQueuePollTime",
    "observerMasterPort",
    "preAllocSize",
    "quorumCnxnTimeoutMs",
    "requestTraceFile",
    // ZooKeeper ignores this key too. Many files use it by mistake for
    // sessionRequireClientSASLAuth.
    "requireClientAuthScheme",
    "request_stale_connection_check",
    "request_stale_latency_check",
    "request_throttle_drop_stale",
    "request_throttle_stall_time",
    "request_throttler.shutdownTimeout",
    "serializeLastProcessedZxid.enabled",
    // Recovery determines from the log itself whether it is complete without a snapshot.
    "snapshot.trust.empty",
    "snapshotSizeFactor",
    "syncEnabled",
    "tcpKeepAlive",
    "throttled_op_wait_time",
    "traceFile",
    "txnLogSizeLimitInKb",
    "watchManagerName",
    "watcherCleanIntervalInSeconds",
    "watcherCleanThreadsNum",
    "watcherCleanThreshold",
];

/// The keys that are ignored without a warning. For example, host names are verified by clients,
/// and key stores are always reloaded when they change.
const HARMLESS_KEYS: [&str; 11] = [
    "client.certReload",
    "multiAddress.reachabilityCheckEnabled",
    "multiAddress.reachabilityCheckTimeoutMs",
    "quorum.auth.kerberos.servicePrincipal",
    // Guides often have these two names, which ZooKeeper ignores.
    "quorum.auth.learner.loginContext",
    "quorum.auth.server.loginContext",
    "quorum.auth.learner.saslLoginContext",
    "quorum.auth.server.saslLoginContext",
    "quorum.cnxn.threads.size",
    "ssl.hostnameVerification",
    "sslQuorumReloadCertFiles",
];

/// The TLS keys, without their prefix, that are ignored without a warning. The server does no
/// reverse DNS lookups, and has only one implementation of TLS.
const HARMLESS_TLS_KEYS: [&str; 3] = [
    "allowReverseDnsLookup",
    "handshakeDetectionTimeoutMillis",
    "sslProvider",
];

/// The key prefixes of entire ZooKeeper components.
const PREFIXES: [&str; 16] = [
    "admin.",
    "commitProcessor.",
    "fastleader.",
    "follower.",
    "jmx.",
    "jvm.pause.",
    "kerberos.",
    "leader.",
    "learner.",
    "messageTracker.",
    "metricsProvider.",
    "netty.",
    "nio.",
    "observer.",
    "observerMaster.",
    "pathStats.",
];

/// Returns whether a key is ignored without a warning, because keepright does what it asks for or
/// the setting does not arise.
pub(crate) fn is_harmless(key: &str) -> bool {
    // The client port and the peers have the same TLS keys, with different prefixes.
    let of_tls = key.strip_prefix("ssl.quorum.").or(key.strip_prefix("ssl."));
    HARMLESS_KEYS.contains(&key) || of_tls.is_some_and(|key| HARMLESS_TLS_KEYS.contains(&key))
}

/// Returns whether an unsupported key is a known ZooKeeper key.
pub(crate) fn is_known(key: &str) -> bool {
    KEYS.contains(&key) || PREFIXES.iter().any(|part| key.starts_with(part))
}
