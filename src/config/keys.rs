//! The keys that keepright uses, and the values that each of them accepts.
//!
//! The code that uses a key supplies its default. The keys of the member list belong to the crate
//! `members`, and `without_effect.rs` and `restrictions.rs` list ZooKeeper's remaining keys.
//!
//! Spec: `spec/server/server.md`.

use self::Kind::{Clamped, Host, Number, Other, Switch, Text};
use types::spelling;

/// The values that a key accepts.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    /// `true` or `false`.
    Switch,
    /// A number from a minimum to a maximum.
    Number(u64, u64),
    /// Like [`Self::Number`], but a lower value is raised to the minimum, as in ZooKeeper.
    Clamped(u64, u64),
    /// A host name or an IP address.
    Host,
    /// Any text. The code that uses the key validates it, possibly together with other keys.
    /// This includes the security switches, some of which matter only if another one is set.
    Text,
    /// A value with a syntax of its own, which `values.rs` checks.
    Other,
}

const NOT_NEGATIVE: Kind = Clamped(0, i32::MAX as u64);
const POSITIVE: Kind = Clamped(1, i32::MAX as u64);
const LONG: Kind = Clamped(0, i64::MAX as u64);
const PORT: Kind = Number(0, 65_535);

/// The key for a separate file that contains the membership lines.
pub(crate) const DYNAMIC_FILE: &str = "dynamicConfigFile";
/// The prefix of the keys that enable authentication providers.
pub(crate) const AUTH_PROVIDER: &str = "authProvider.";
/// The prefix of the keys that name SASL superusers in addition to `superUser`.
pub(crate) const MORE_SUPER_USERS: &str = "superUser.";

/// Each key, without the optional prefix `zookeeper.`, and the values that it accepts.
pub(crate) const KEYS: &[(&str, Kind)] = &[
    // The ensemble.
    ("tickTime", Number(1, 3_600_000)),
    ("initLimit", Number(0, 1_000_000)),
    ("syncLimit", Number(0, 1_000_000)),
    ("bootstrapWait", Other),
    ("peerType", Other),
    ("standaloneEnabled", Switch),
    ("reconfigEnabled", Switch),
    // The data directories.
    ("dataDir", Other),
    ("dataLogDir", Other),
    ("db.autocreate", Switch),
    ("datadir.autocreate", Switch),
    ("digest.enabled", Switch),
    ("snapCount", Clamped(2, u32::MAX as u64)),
    ("snapSizeLimitInKb", Clamped(0, u64::MAX / 1024)),
    ("snapshot.compression.method", Other),
    ("autopurge.snapRetainCount", Clamped(0, 1_000_000)),
    ("autopurge.purgeInterval", Clamped(0, 1_000_000)),
    ("fsync.warningthresholdms", NOT_NEGATIVE),
    ("diskStallThresholdMs", Number(1, 3_600_000)),
    // Connections and sessions.
    ("clientPort", PORT),
    ("clientPortAddress", Host),
    ("maxClientCnxns", Clamped(0, u32::MAX as u64)),
    ("maxCnxns", Clamped(0, u32::MAX as u64)),
    ("minSessionTimeout", NOT_NEGATIVE),
    ("maxSessionTimeout", NOT_NEGATIVE),
    ("nio.sessionlessCnxnTimeout", POSITIVE),
    ("holdConnectionsDuringElection", Switch),
    ("localSessionsEnabled", Switch),
    ("localSessionsUpgradingEnabled", Switch),
    ("readonlymode.enabled", Text),
    ("4lw.commands.whitelist", Other),
    // Requests (requests.rs).
    ("audit.enable", Switch),
    ("enforceQuota", Switch),
    ("extendedTypesEnabled", Switch),
    ("jute.maxbuffer", Other),
    ("keeper.operations", Switch),
    ("leaderServes", Other),
    ("readsThroughQuorum", Switch),
    ("skipACL", Other),
    ("znode.container.checkIntervalMs", POSITIVE),
    ("znode.container.maxPerMinute", Clamped(1, u32::MAX as u64)),
    ("znode.container.maxNeverUsedIntervalMs", LONG),
    // Throttling (throttling.rs).
    ("clientThreads", Clamped(0, 16)),
    ("globalOutstandingLimit", POSITIVE),
    ("request_throttle_max_requests", NOT_NEGATIVE),
    ("largeRequestMaxBytes", Clamped(1 << 20, i32::MAX as u64)),
    ("connection_throttle_tokens", NOT_NEGATIVE),
    ("connection_throttle_fill_time", POSITIVE),
    ("connection_throttle_fill_count", POSITIVE),
    ("connection_throttle_weight_enabled", Switch),
    ("connection_throttle_global_session_weight", POSITIVE),
    ("connection_throttle_renew_session_weight", POSITIVE),
    ("connection_throttle_local_session_weight", POSITIVE),
    // Client authentication and TLS (security.rs and sasl.rs).
    ("DigestAuthenticationProvider.superDigest", Text),
    ("DigestAuthenticationProvider.digestAlg", Text),
    ("DigestAuthenticationProvider.enabled", Text),
    ("superDigestAuthFile", Text),
    ("ensembleAuthName", Text),
    ("X509AuthenticationProvider.superUser", Text),
    ("superUser", Text),
    ("SASLAuthenticationProvider.superPassword", Text),
    ("java.security.auth.login.config", Text),
    ("sasl.serverconfig", Text),
    ("java.security.krb5.conf", Text),
    ("java.security.krb5.realm", Text),
    ("security.auth_to_local", Text),
    ("kerberos.removeHostFromPrincipal", Text),
    ("kerberos.removeRealmFromPrincipal", Text),
    ("allowSaslFailedClients", Text),
    ("sessionRequireClientSASLAuth", Text),
    ("enforce.auth.enabled", Text),
    ("enforce.auth.schemes", Text),
    ("secureClientPort", Text),
    ("secureClientPortAddress", Text),
    ("client.portUnification", Text),
    ("ssl.keyStore.location", Text),
    ("ssl.keyStore.password", Text),
    ("ssl.keyStore.passwordPath", Text),
    ("ssl.keyStore.type", Text),
    ("ssl.trustStore.location", Text),
    ("ssl.trustStore.password", Text),
    ("ssl.trustStore.passwordPath", Text),
    ("ssl.trustStore.type", Text),
    ("ssl.clientAuth", Text),
    ("ssl.enabledProtocols", Text),
    ("ssl.protocol", Text),
    ("ssl.ciphersuites", Text),
    ("ssl.crl", Text),
    ("ssl.crl.location", Text),
    ("ssl.ocsp", Text),
    // Monitoring (monitoring.rs).
    ("admin.enableServer", Switch),
    ("admin.serverAddress", Host),
    ("admin.serverPort", PORT),
    ("admin.commandURL", Other),
    ("admin.forceHttps", Switch),
    ("admin.snapshot.enabled", Switch),
    ("admin.rateLimiterIntervalInMS", NOT_NEGATIVE),
    ("admin.portUnification", Switch),
    ("admin.needClientAuth", Switch),
    ("admin.znodeBrowser", Other),
    ("logLevel", Other),
    ("metricsProvider.className", Other),
    ("metricsProvider.httpHost", Host),
    ("metricsProvider.httpPort", PORT),
    ("metricsProvider.exportJvmInfo", Switch),
    // Traffic between servers (peers.rs).
    ("zookeeperPeers", Switch),
    ("quorumListenOnAllIPs", Text),
    ("multiAddress.enabled", Switch),
    ("peerFailureTimeoutMs", Number(200, 3_600_000)),
    ("ensembleKeyFile", Text),
    ("sslQuorum", Text),
    ("portUnification", Text),
    ("ssl.quorum.keyStore.location", Text),
    ("ssl.quorum.keyStore.password", Text),
    ("ssl.quorum.keyStore.passwordPath", Text),
    ("ssl.quorum.keyStore.type", Text),
    ("ssl.quorum.trustStore.location", Text),
    ("ssl.quorum.trustStore.password", Text),
    ("ssl.quorum.trustStore.passwordPath", Text),
    ("ssl.quorum.trustStore.type", Text),
    ("ssl.quorum.hostnameVerification", Text),
    ("ssl.quorum.clientHostnameVerification", Text),
    ("quorum.auth.enableSasl", Text),
    ("quorum.auth.learnerRequireSasl", Text),
    ("quorum.auth.serverRequireSasl", Text),
    ("ssl.quorum.crl", Text),
    ("ssl.quorum.crl.location", Text),
    ("ssl.quorum.ocsp", Text),
    ("ssl.quorum.protocol", Text),
    ("ssl.quorum.enabledProtocols", Text),
    ("ssl.quorum.ciphersuites", Text),
    ("ssl.quorum.clientAuth", Text),
];

/// Returns the values that `key` accepts, or `None` if keepright does not use the key.
pub(crate) fn kind(key: &str) -> Option<Kind> {
    match KEYS.iter().find(|(name, _)| *name == key) {
        Some((_, kind)) => Some(*kind),
        None => {
            (key.starts_with(AUTH_PROVIDER) || key.starts_with(MORE_SUPER_USERS)).then_some(Text)
        }
    }
}

/// Returns the name that a key has in [`KEYS`]. ZooKeeper also accepts system properties in the
/// file, with or without their prefix, and its guide has aliases for some keys.
pub(crate) fn canonical(key: &str) -> &str {
    match key.strip_prefix("zookeeper.").unwrap_or(key) {
        "connectionMaxTokens" => "connection_throttle_tokens",
        "connectionTokenFillTime" => "connection_throttle_fill_time",
        "connectionTokenFillCount" => "connection_throttle_fill_count",
        "requestThrottleLimit" => "request_throttle_max_requests",
        key => key,
    }
}

/// Returns the known key that `key` is probably a misspelling of.
pub(crate) fn nearest(key: &str) -> Option<String> {
    // For a key such as `server.1`, compare only the part before the number.
    if let Some((start, number)) = key.split_once('.')
        && number.parse::<u8>().is_ok()
    {
        let start = spelling::nearest(start, ["server", "group", "weight"]);
        return start.map(|start| format!("{start}.{number}"));
    }
    let known = KEYS.iter().map(|(key, _)| *key).chain([DYNAMIC_FILE]);
    spelling::nearest(key, known).map(str::to_owned)
}
