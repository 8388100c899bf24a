//! Keys of ZooKeeper that mean something there and nothing here: most tune threads, queues and caches that are not here. They are
//! reported once, in words that tell them from misspelt ones.
//!
//! Spec: `spec/6-server.md`, "Configuration". What it must never do: name a key here whose purpose is to forbid or to record.

/// Whole keys.
const KEYS: [&str; 51] = [
    "IPAuthenticationProvider.usexforwardedfor",
    "bitHashCacheSize",
    "clientPortListenBacklog",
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
    // The leader checks every write; a check before that would save it work, and change no answer.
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
    // Not in ZooKeeper either, though many files have them: sessionRequireClientSASLAuth is meant.
    "requireClientAuthScheme",
    "request_stale_connection_check",
    "request_stale_latency_check",
    "request_throttle_drop_stale",
    "request_throttle_stall_time",
    "request_throttler.shutdownTimeout",
    "serializeLastProcessedZxid.enabled",
    // Whether a log without a snapshot is whole, it says itself here.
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

/// What all keys of a part of ZooKeeper begin with.
const PARTS: [&str; 16] = [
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

/// Whether a key that is not served is one of ZooKeeper's.
pub(super) fn is_known(key: &str) -> bool {
    KEYS.contains(&key) || PARTS.iter().any(|part| key.starts_with(part))
}
