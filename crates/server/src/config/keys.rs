//! The table of all keys that keepright uses. To add a key, add a row.
//!
//! ```text
//! /// The meaning, as the book shows it.
//! "name": Kind => destination,
//!     default "as the book shows it", zookeeper "file, property or no";
//! ```
//!
//! The name has no prefix `zookeeper.`, and the [kind](values::Kind) defines the valid values. The
//! destination is usually a field of [`Config`](crate::config::Config), whose initial value is the
//! default. If a key has a meaning only together with others, the destination is the function that
//! combines them, which also supplies the default.
//!
//! The keys of the member list belong to the module `members`, and `without_effect.rs` and
//! `restrictions.rs` list ZooKeeper's remaining keys.
//!
//! Spec: `spec/server/server.md`.

use crate::config::row::{Row, rows};
use crate::config::values::Kind::{Clamped, Host, Number, OneOf, Other, Switch, Text};
use crate::config::values::{self, LONG, NOT_NEGATIVE, PORT, POSITIVE};
use keepright_types::spelling;

/// The keys, under the headings of `docs/src/reference/keys.md`.
pub(crate) const KEYS: &[Row] = rows! {
    "Timeouts" {
        /// The length of one tick.
        "tickTime": Number(1, 3_600_000) => Parser::finish,
            default "3000 ms", zookeeper "file";
        /// The time limit for a follower to connect and synchronize. It is extended while a
        /// transfer makes progress.
        "initLimit": Number(0, 1_000_000) => config.init_limit,
            default "10 ticks", zookeeper "file";
        /// How far a server may lag and still serve. A silent peer is detected sooner, after about
        /// half a second.
        "syncLimit": Number(0, 1_000_000) => config.sync_limit,
            default "5 ticks", zookeeper "file";
        /// How long an [empty server](../operators/ensemble.md#the-first-start) waits for a
        /// missing voter before it starts a new ensemble. The value is a time in ms, or `forever`.
        /// A small value also shortens the time (half a tick, at least 1 s) for which a restarted
        /// server waits for a missing voter.
        "bootstrapWait": Other(values::time_or_forever) => Parser::combine,
            default "`syncLimit` ticks", zookeeper "no";
        /// How long a server [delays its shutdown](../operators/ensemble.md#starting-and-stopping)
        /// while the quorum needs it.
        "shutdownWaitMs": NOT_NEGATIVE => config.shutdown_wait,
            default "0 ms", zookeeper "no";
        /// The minimum session timeout in ms; -1 selects the default.
        "minSessionTimeout": Other(values::session_timeout)
            => config.service.min_session_timeout_ms,
            default "2 ticks", zookeeper "file";
        /// The maximum session timeout in ms; -1 selects the default.
        "maxSessionTimeout": Other(values::session_timeout)
            => config.service.max_session_timeout_ms,
            default "20 ticks", zookeeper "file";
    }

    "Storage" {
        /// The directory for `myid`, snapshots and epochs.
        "dataDir": Other(values::directory) => Parser::finish,
            default "required", zookeeper "file";
        /// The directory for the transaction log.
        "dataLogDir": Other(values::directory) => config.data_log_dir,
            default "`dataDir`", zookeeper "file";
        /// If `false`, both `version-2` directories must exist at startup.
        "datadir.autocreate": Switch => config.create_directories,
            default "`true`", zookeeper "property";
        /// If `false`, an [empty server](../operators/replacing.md#empty-directories) needs the
        /// file `initialize` to bootstrap an ensemble.
        "db.autocreate": Switch => config.db_autocreate,
            default "`true`", zookeeper "property";
        /// The number of transactions between snapshots. Unless this key or the next one is set, a
        /// large tree is [written less often](../operators/storage.md).
        "snapCount": Clamped(2, u32::MAX as u64) => config.service.snap_count,
            default "100,000 transactions", zookeeper "property";
        /// The amount of log data between snapshots; 0 for no limit.
        "snapSizeLimitInKb": Clamped(0, u64::MAX / 1024) => Parser::combine,
            default "4,194,304 kB", zookeeper "property";
        /// The snapshot compression: `gz` or `snappy`.
        "snapshot.compression.method": Other(values::compression) => config.snapshot_compression,
            default "none", zookeeper "property";
        /// The number of snapshots to keep, with their logs; at least 3.
        "autopurge.snapRetainCount": Clamped(0, 1_000_000) => config.snap_retain_count,
            default "3 snapshots", zookeeper "file";
        /// The interval between purges; 0 for never. The number is in hours, unless it ends with
        /// `ms`, `s`, `m`, `h` or `d`.
        "autopurge.purgeInterval": Other(values::hours_or_unit) => config.purge,
            default "after each snapshot", zookeeper "file (default: never)";
        /// The time for which a purge keeps the [history](../operators/history.md); 0 keeps none.
        "history.retentionHours": Number(0, 1_000_000) => config.history.hours,
            default "24 hours", zookeeper "no";
        /// The share of a volume's space above which the oldest history is purged; at most 50.
        "history.diskPercent": Number(1, 50) => config.history.disk_percent,
            default "25 %", zookeeper "no";
        /// The most space for snapshots and logs on each volume. It determines the [limit on
        /// data](../operators/capacity.md#the-limit-on-data); 0 ignores the disk.
        "admission.diskBytes": LONG => config.disk_bytes,
            default "the available space", zookeeper "no";
        /// The memory of the server, of which the data may take about a third; 0 ignores the memory.
        "admission.memoryBytes": LONG => config.memory_bytes,
            default "the limit of the cgroup, or the memory of the machine", zookeeper "no";
        /// The data that the memory admits. Above the default, a server [can run out of
        /// memory](../operators/capacity.md#raising-the-limit).
        "admission.dataBytes": LONG => config.data_bytes,
            default "about a third of the memory", zookeeper "no";
        /// The flush duration above which the server logs a warning.
        "fsync.warningthresholdms": NOT_NEGATIVE => config.slow_fsync_threshold,
            default "1000 ms", zookeeper "property";
        /// The flush duration above which the disk counts as [slow or
        /// stalled](../operators/faults.md#slow-and-hung-disks). Such a server avoids leadership.
        "diskStallThresholdMs": Number(1, 3_600_000) => config.disk_stall_threshold,
            default "500 ms", zookeeper "no";
        /// The rate at which the [scrubber](../operators/corruption.md#the-scrubber) reads files; 0
        /// disables it.
        "scrub.bytesPerSecond": NOT_NEGATIVE => config.scrub_bytes_per_second,
            default "2,097,152 bytes", zookeeper "no";
        /// The pause before each pass of the scrubber, in ms.
        "scrub.intervalMs": POSITIVE => config.scrub_interval,
            default "ten times the last pass, from 5 s to 1 h", zookeeper "no";
        /// Whether to write and verify digests of the data tree.
        "digest.enabled": Switch => config.service.digests,
            default "`true`", zookeeper "property";
    }

    "Clients" {
        /// The TCP port for clients; 0 picks a free port and logs it. Required without
        /// `secureClientPort`.
        "clientPort": PORT => config.client_port,
            default "none", zookeeper "file";
        /// The address for `clientPort`.
        "clientPortAddress": Host => config.client_address,
            default "all", zookeeper "file";
        /// The maximum connections per client address and port; 0 for no limit.
        "maxClientCnxns": Clamped(0, u32::MAX as u64) => config.max_client_cnxns,
            default "60", zookeeper "file";
        /// The maximum total connections; 0 for no limit.
        "maxCnxns": Clamped(0, u32::MAX as u64) => config.max_cnxns,
            default "0", zookeeper "property";
        /// The number of connections that may wait to be accepted on each client port. With 0 or
        /// less, it is the maximum of the operating system (`net.core.somaxconn` on Linux).
        "clientPortListenBacklog": Other(values::integer) => config.listen_backlog,
            default "-1", zookeeper "file";
        /// The time limit for a new connection to request a session.
        "nio.sessionlessCnxnTimeout": POSITIVE => config.sessionless_timeout,
            default "10,000 ms", zookeeper "property";
        /// The maximum request size. A larger request closes the connection.
        "jute.maxbuffer": Other(values::request_size) => config.max_request,
            default "1,048,575 bytes", zookeeper "property";
        /// Keeps connections open [during an election](../operators/faults.md#what-clients-see). If
        /// `false`, the server closes them, as ZooKeeper does.
        "holdConnectionsDuringElection": Switch => config.service.hold_connections,
            default "`true`", zookeeper "no";
        /// If `no`, the leader accepts no clients.
        "leaderServes": Other(values::leader_serves) => config.service.leader_serves,
            default "`yes`", zookeeper "property";
        /// Enables the operations of [ClickHouse Keeper](../operators/compatibility.md#clickhouse).
        "keeper.operations": Switch => config.service.keeper_operations,
            default "`false`", zookeeper "no";
        /// With `keeper.operations`, makes ClickHouse read many znodes in one request. A query
        /// fails if that request exceeds `jute.maxbuffer`, or if its response exceeds 64 MB.
        "keeper.batchReads": Switch => config.service.keeper_batch_reads,
            default "`false`", zookeeper "no";
        /// Makes every read linearizable, at the cost of a round trip to a quorum.
        "readsThroughQuorum": Switch => config.service.reads_through_quorum,
            default "`false`", zookeeper "no";
        /// Lets a server without a leader serve read-only clients.
        "readonlymode.enabled": Switch => config.service.read_only_mode,
            default "`false`", zookeeper "property";
        /// Makes new sessions local to one server. They need no transaction and cannot own
        /// ephemerals.
        "localSessionsEnabled": Switch => config.service.local_sessions,
            default "`false`", zookeeper "file";
        /// Upgrades a local session when it creates an ephemeral.
        "localSessionsUpgradingEnabled": Switch => config.service.local_sessions_upgrading,
            default "`false`", zookeeper "file";
        /// Enables TTL znodes.
        "extendedTypesEnabled": Switch => config.service.extended_types,
            default "`false`", zookeeper "property";
        /// If `yes`, disables all ACL checks, so that every session is a superuser. Prefer a named
        /// [superuser](../operators/authentication.md#superusers) to regain access.
        "skipACL": Other(values::skip_acl) => config.skip_acl,
            default "`no`", zookeeper "property";
        /// Rejects requests that would exceed a hard quota.
        "enforceQuota": Switch => config.service.enforce_quota,
            default "`false`", zookeeper "property";
        /// The interval between scans for unused containers and expired TTL znodes.
        "znode.container.checkIntervalMs": POSITIVE => config.service.container_check_ms,
            default "60,000 ms", zookeeper "property";
        /// The maximum number of such deletions per minute.
        "znode.container.maxPerMinute": Clamped(1, u32::MAX as u64)
            => config.service.containers_per_minute,
            default "10,000 znodes", zookeeper "property";
        /// The lifetime of a container that never had a child; 0 for unlimited.
        "znode.container.maxNeverUsedIntervalMs": LONG => config.service.container_never_used_ms,
            default "0 ms", zookeeper "property";
        /// How long before the expiry of a certificate or a revocation list the server raises an
        /// alarm. Lower it if they are renewed more often.
        "certificateAlarmHours": NOT_NEGATIVE => config.certificate_alarm_hours,
            default "336 hours", zookeeper "no";
        /// The enabled four-letter commands, separated by commas, or `*`. `srvr` is always enabled.
        "4lw.commands.whitelist": Other(values::commands) => Parser::enabled_commands,
            default "[see the list](metrics.md)", zookeeper "property (default: `srvr`)";
    }

    "Throttling" {
        /// The number of threads for client connections, up to 16. With 0, the event loop serves
        /// them.
        "clientThreads": Clamped(0, 16) => config.throttling.threads,
            default "cores minus 2, up to 8", zookeeper "no";
        /// The total of outstanding requests above which each connection is limited to one.
        "globalOutstandingLimit": POSITIVE => config.throttling.outstanding,
            default "1,000 requests", zookeeper "property";
        /// The total size of outstanding requests above 4 kB. Further ones wait (D95). It is at
        /// most a 32nd of `admission.memoryBytes`, unless that is below 4 MiB.
        "largeRequestMaxBytes": Clamped(1 << 20, i32::MAX as u64)
            => config.throttling.large_request_bytes,
            default "104,857,600 bytes", zookeeper "property";
        /// The memory for watch events that clients have not read. Above half of it, clients that
        /// have stopped reading are disconnected. Above all of it, so are those furthest behind.
        /// It is at most a quarter of `admission.memoryBytes`.
        "maxQueuedEventBytes": Clamped(1 << 20, 1 << 40) => config.service.max_queued_event_bytes,
            default "268,435,456 bytes", zookeeper "no";
        /// The maximum number of entries in a new ACL. Each access to a znode may check all of
        /// them.
        "maxAclEntries": Clamped(1, 1 << 30) => config.service.max_acl_entries,
            default "1,000", zookeeper "no";
        /// The maximum number of requests in progress; 0 for no limit.
        "request_throttle_max_requests" alias "requestThrottleLimit": NOT_NEGATIVE
            => config.throttling.max_concurrent_requests,
            default "0", zookeeper "property";
        /// The size of the token bucket for new connections; 0 for no limit.
        "connection_throttle_tokens" alias "connectionMaxTokens": NOT_NEGATIVE
            => config.throttling.connections.tokens,
            default "0", zookeeper "property";
        /// The interval at which tokens are added.
        "connection_throttle_fill_time" alias "connectionTokenFillTime": POSITIVE
            => config.throttling.connections.fill_time,
            default "1 ms", zookeeper "property";
        /// The number of tokens added per interval.
        "connection_throttle_fill_count" alias "connectionTokenFillCount": POSITIVE
            => config.throttling.connections.fill_count,
            default "1 token", zookeeper "property";
        /// Uses the following weights instead of one token per connection.
        "connection_throttle_weight_enabled": Switch => Parser::connection_weights,
            default "`false`", zookeeper "property";
        /// The cost of a new session.
        "connection_throttle_global_session_weight": POSITIVE => Parser::connection_weights,
            default "3 tokens", zookeeper "property";
        /// The cost of resuming a session.
        "connection_throttle_renew_session_weight": POSITIVE => Parser::connection_weights,
            default "2 tokens", zookeeper "property";
        /// The cost of a new local session.
        "connection_throttle_local_session_weight": POSITIVE => Parser::connection_weights,
            default "1 token", zookeeper "property";
    }

    "The ensemble" {
        /// Listens for peers on all addresses instead of the one in the server's own line.
        "quorumListenOnAllIPs": Text => Parser::peers,
            default "`false`", zookeeper "file";
        /// `participant` or `observer`. The `server.N` line takes precedence.
        "peerType": OneOf(&["participant", "observer"]) => Parser::ensemble,
            default "`participant`", zookeeper "file";
        /// Allows [membership changes](../operators/reconfiguration.md) at run time.
        "reconfigEnabled": Switch => config.service.reconfig,
            default "`false`", zookeeper "file";
        /// If `false`, a single server forms an ensemble that others can join.
        "standaloneEnabled": Switch => config.service.standalone,
            default "`true`", zookeeper "file";
        /// Allows several addresses per server.
        "multiAddress.enabled": Switch => Parser::peers,
            default "`true`", zookeeper "property";
    }

    "Authentication" {
        /// The `user:hash` of the `digest` superuser.
        "DigestAuthenticationProvider.superDigest": Text => Parser::security,
            default "none", zookeeper "property";
        /// The hash function: `SHA1`, `SHA-256`, `SHA-384`, `SHA-512`, `SHA3-256`, `SHA3-384` or
        /// `SHA3-512`. All servers must use the same one. After a change, existing `digest` ids no
        /// longer match.
        "DigestAuthenticationProvider.digestAlg": Text => Parser::security,
            default "`SHA1`", zookeeper "property";
        /// If `false`, disables the scheme `digest` for authentication and for new ACLs.
        "DigestAuthenticationProvider.enabled": Text => Parser::security,
            default "`true`", zookeeper "property";
        /// A file with the credentials of the `digest` superuser, such as `digest super:secret`. It
        /// replaces `superDigest`, and the option `--auth` of the tools reads the same format.
        "superDigestAuthFile": Text => Parser::security,
            default "none", zookeeper "no";
        /// The certificate subject of the `x509` superuser.
        "X509AuthenticationProvider.superUser": Text => Parser::security,
            default "none", zookeeper "property";
        /// The JAAS file with the SASL users, or with the [Kerberos](../operators/kerberos.md)
        /// principal and keytab.
        "java.security.auth.login.config": Text => Parser::sasl_mechanism,
            default "none", zookeeper "property, without `zookeeper.`";
        /// The section of the JAAS file to use.
        "sasl.serverconfig": Text => Parser::sasl_mechanism,
            default "`Server`", zookeeper "property";
        /// The file with the default realm and the limit on clock skew.
        "java.security.krb5.conf": Text => Parser::sasl_mechanism,
            default "`KRB5_CONFIG`, or `/etc/krb5.conf`",
            zookeeper "property, without `zookeeper.`";
        /// The default realm.
        "java.security.krb5.realm": Text => Parser::sasl_mechanism,
            default "from `krb5.conf`, or the realm of the server",
            zookeeper "property, without `zookeeper.`";
        /// The rules that map Kerberos principals to [user
        /// names](../operators/kerberos.md#user-names).
        "security.auth_to_local": Text => Parser::sasl_mechanism,
            default "`DEFAULT`", zookeeper "property";
        /// If exactly `true`, the user name omits this part of the principal.
        "kerberos.removeHostFromPrincipal" | "kerberos.removeRealmFromPrincipal": Text
            => Parser::sasl_mechanism,
            default "`false`", zookeeper "property";
        /// The names of the SASL superusers.
        "superUser" | "superUser.SUFFIX": Text => Parser::super_users,
            default "none", zookeeper "property";
        /// The password of the SASL user `super`. It overrides the JAAS file.
        "SASLAuthenticationProvider.superPassword": Text => Parser::sasl_mechanism,
            default "none", zookeeper "property";
        /// Lets a client stay connected, without an identity, after SASL fails.
        "allowSaslFailedClients": Text => Parser::security,
            default "`false`", zookeeper "property";
        /// Requires clients to authenticate.
        "enforce.auth.enabled": Text => Parser::security,
            default "`false`", zookeeper "property";
        /// The accepted schemes: `digest`, `ip`, `sasl` or `x509`.
        "enforce.auth.schemes": Text => Parser::security,
            default "required with `enforce.auth.enabled`", zookeeper "property";
        /// Requires clients to authenticate with SASL.
        "sessionRequireClientSASLAuth": Text => Parser::security,
            default "`false`", zookeeper "property";
        /// A built-in ZooKeeper provider other than `KeyAuthenticationProvider`. Other classes
        /// prevent startup.
        "authProvider.SUFFIX": Text => Parser::security,
            default "all are enabled", zookeeper "property";
        /// The ensemble's names, separated by commas. A client that requests another name is
        /// disconnected.
        "ensembleAuthName": Text => Parser::security,
            default "none",
            zookeeper "property, with `authProvider.N=...EnsembleAuthenticationProvider`";
        /// Enables the [audit log](../operators/authentication.md#audit-log).
        "audit.enable": Switch => config.audit,
            default "`false`", zookeeper "property";
    }

    "TLS" {
        /// The TLS port for clients; 0 picks a free port. The server's [own
        /// line](../operators/reconfiguration.md#client-ports) can also set it.
        "secureClientPort": Text => Parser::security,
            default "none", zookeeper "file";
        /// The address for `secureClientPort`.
        "secureClientPortAddress": Text => Parser::security,
            default "all", zookeeper "file";
        /// A [store](../operators/security.md#key-stores) with the server's private key and
        /// certificate chain.
        "ssl.keyStore.location": Text => Parser::key_store,
            default "required for TLS", zookeeper "property";
        /// A [store](../operators/security.md#key-stores) with the CA certificates for client
        /// authentication.
        "ssl.trustStore.location": Text => Parser::trust,
            default "required unless `ssl.clientAuth=none`", zookeeper "property";
        /// Whether clients must present a certificate: `need`, `want` or `none`.
        "ssl.clientAuth": Text => Parser::security,
            default "`need`", zookeeper "property";
        /// The enabled TLS versions, separated by commas.
        "ssl.enabledProtocols": Text => Parser::security,
            default "`TLSv1.3,TLSv1.2`", zookeeper "property";
        /// The TLS version, if `ssl.enabledProtocols` is not set.
        "ssl.protocol": Text => Parser::security,
            default "both", zookeeper "property";
        /// The enabled cipher suites, with Java's names.
        "ssl.ciphersuites": Text => Parser::security,
            default "all supported", zookeeper "property";
        /// The password of the store and its keys.
        "ssl.keyStore.password" | "ssl.trustStore.password": Text => Parser::key_store,
            default "empty", zookeeper "property";
        /// A file with the password. It takes precedence.
        "ssl.keyStore.passwordPath" | "ssl.trustStore.passwordPath": Text => Parser::key_store,
            default "none", zookeeper "property";
        /// `JKS`, `PKCS12` or `PEM`. The content determines the format.
        "ssl.keyStore.type" | "ssl.trustStore.type": Text => Parser::key_store,
            default "none", zookeeper "property";
        /// Checks [revocation lists](../operators/security.md#revocation).
        "ssl.crl": Text => Parser::revocation_lists,
            default "`false`", zookeeper "property";
        /// The file with the revocation lists.
        "ssl.crl.location": Text => Parser::revocation_lists,
            default "required with `ssl.crl`", zookeeper "no";
        /// OCSP is not supported; `true` prevents startup.
        "ssl.ocsp": Text => Parser::revocation_lists,
            default "`false`", zookeeper "property";
        /// Accepts both TLS and plaintext on `clientPort`.
        "client.portUnification": Text => Parser::security,
            default "`false`", zookeeper "property";
    }

    "Between servers" {
        /// The [preference](../operators/leader.md#automatic-transfers) for this server as the
        /// leader, from 0 to 1000. A leader hands over to a healthy voter with a higher value.
        "leaderPriority": Number(0, 1000) => config.leader_priority,
            default "1", zookeeper "no";
        /// The silence after which a peer counts as failed; at least 200. `syncLimit` still
        /// applies.
        "peerFailureTimeoutMs": Number(200, 3_600_000) => Parser::peers,
            default "500 ms plus two round trips; up to 1.5 s after a pause of the peer, and 850 \
                ms longer if all peers are silent; 250 ms for a leader that all followers \
                suspect",
            zookeeper "no";
        /// A file with one shared key per line. The server uses the first and accepts all.
        "ensembleKeyFile": Text => Parser::peers,
            default "none (peers are not authenticated)", zookeeper "no";
        /// Authenticates servers with certificates.
        "sslQuorum": Text => Parser::peers,
            default "`false`", zookeeper "file";
        /// A [store](../operators/security.md#key-stores) with the server's private key and
        /// certificate chain.
        "ssl.quorum.keyStore.location": Text => Parser::key_store,
            default "required with `sslQuorum`", zookeeper "property";
        /// A [store](../operators/security.md#key-stores) with the CA certificates for peer
        /// authentication.
        "ssl.quorum.trustStore.location": Text => Parser::trust,
            default "required with `sslQuorum`", zookeeper "property";
        /// Requires a peer's certificate to match its host name.
        "ssl.quorum.hostnameVerification": Text => Parser::peers,
            default "`true`", zookeeper "property";
        /// Applies that check also to the peer that starts the handshake.
        "ssl.quorum.clientHostnameVerification": Text => Parser::peers,
            default "`true`", zookeeper "property";
        /// Also accepts unauthenticated peers.
        "portUnification": Text => Parser::peers,
            default "`false`", zookeeper "file";
        /// If set, must include `TLSv1.3`.
        "ssl.quorum.protocol" | "ssl.quorum.enabledProtocols": Text => Parser::peers,
            default "`TLSv1.3`", zookeeper "property";
        /// If set, must include `TLS_AES_256_GCM_SHA384`.
        "ssl.quorum.ciphersuites": Text => Parser::peers,
            default "includes that suite", zookeeper "property";
        /// Values other than `need` prevent startup.
        "ssl.quorum.clientAuth": Text => Parser::peers,
            default "`need`", zookeeper "property";
        /// The password of the store and its keys.
        "ssl.quorum.keyStore.password" | "ssl.quorum.trustStore.password": Text
            => Parser::key_store,
            default "empty", zookeeper "property";
        /// A file with the password. It takes precedence.
        "ssl.quorum.keyStore.passwordPath" | "ssl.quorum.trustStore.passwordPath": Text
            => Parser::key_store,
            default "none", zookeeper "property";
        /// `JKS`, `PKCS12` or `PEM`. The content determines the format.
        "ssl.quorum.keyStore.type" | "ssl.quorum.trustStore.type": Text => Parser::key_store,
            default "none", zookeeper "property";
        /// Checks [revocation lists](../operators/security.md#revocation).
        "ssl.quorum.crl": Text => Parser::revocation_lists,
            default "`false`", zookeeper "property";
        /// The file with the revocation lists.
        "ssl.quorum.crl.location": Text => Parser::revocation_lists,
            default "required with `ssl.quorum.crl`", zookeeper "no";
        /// OCSP is not supported; `true` prevents startup.
        "ssl.quorum.ocsp": Text => Parser::revocation_lists,
            default "`false`", zookeeper "property";
        /// SASL between servers is not supported. `true` prevents startup, unless [a key or
        /// certificates replace it](../operators/kerberos.md#between-servers).
        "quorum.auth.enableSasl" | "quorum.auth.learnerRequireSasl"
            | "quorum.auth.serverRequireSasl": Text => Parser::peers,
            default "`false`", zookeeper "file";
    }

    "HTTP" {
        /// Enables the AdminServer.
        "admin.enableServer": Switch => Parser::monitoring,
            default "`true`", zookeeper "property";
        /// The address of the AdminServer.
        "admin.serverAddress": Host => Parser::monitoring,
            default "all", zookeeper "property";
        /// The port of the AdminServer.
        "admin.serverPort": PORT => Parser::monitoring,
            default "8080", zookeeper "property";
        /// The path prefix of its commands.
        "admin.commandURL": Other(values::url_path) => Parser::monitoring,
            default "`/commands`", zookeeper "property";
        /// Requires TLS, with the certificate in `ssl.quorum.keyStore.location`.
        "admin.forceHttps": Switch => Parser::monitoring,
            default "`false`", zookeeper "property";
        /// Lets the superuser download a
        /// [backup](../operators/backups.md#backups-over-the-network).
        "admin.snapshot.enabled": Switch => Parser::monitoring,
            default "`true`", zookeeper "property";
        /// The shortest interval between two such backups.
        "admin.rateLimiterIntervalInMS": NOT_NEGATIVE => Parser::monitoring,
            default "0 ms", zookeeper "property";
        /// Accepts both TLS and plaintext.
        "admin.portUnification": Switch => Parser::monitoring,
            default "`false`", zookeeper "property";
        /// Who may use the [znode browser](../operators/admin-server.md#the-znode-browser): `off`,
        /// `local` or `all`.
        "admin.znodeBrowser": OneOf(&["off", "local", "all"]) => Parser::monitoring,
            default "`local`; `off` without a plaintext client port", zookeeper "no";
        /// Further [names of this server](../operators/admin-server.md#host-names), separated by
        /// commas, or `*`.
        "admin.allowedHosts": Text => Parser::monitoring,
            default "none", zookeeper "no";
        /// With `admin.forceHttps`, requires a client certificate trusted by
        /// `ssl.quorum.trustStore.location`.
        "admin.needClientAuth": Switch => Parser::monitoring,
            default "`false`", zookeeper "property";
        /// `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider` enables the
        /// Prometheus endpoint.
        "metricsProvider.className": Other(values::metrics_provider) => Parser::monitoring,
            default "none", zookeeper "file";
        /// The address of the Prometheus endpoint.
        "metricsProvider.httpHost": Host => Parser::monitoring,
            default "all", zookeeper "file";
        /// The plaintext port of the Prometheus endpoint.
        "metricsProvider.httpPort": Other(values::optional_port) => Parser::monitoring,
            default "7000; none with `httpsPort`", zookeeper "file";
        /// The HTTPS port of the Prometheus endpoint. It may equal `httpPort`.
        "metricsProvider.httpsPort": Other(values::optional_port) => Parser::monitoring,
            default "none", zookeeper "file (3.10)";
        /// The [store](../operators/security.md#key-stores) with the private key for that port.
        "metricsProvider.ssl.keyStore.location" | "metricsProvider.ssl.keyStore.type"
            | "metricsProvider.ssl.keyStore.password"
            | "metricsProvider.ssl.keyStore.passwordPath": Text => Parser::store,
            default "required with `httpsPort`", zookeeper "file (3.10)";
        /// The store with the CA certificates of its clients.
        "metricsProvider.ssl.trustStore.location" | "metricsProvider.ssl.trustStore.type"
            | "metricsProvider.ssl.trustStore.password"
            | "metricsProvider.ssl.trustStore.passwordPath": Text => Parser::store,
            default "required with `need.client.auth`", zookeeper "file (3.10)";
        /// Whether that port requires a client certificate, and otherwise whether it requests one.
        "metricsProvider.ssl.need.client.auth" | "metricsProvider.ssl.want.client.auth": Switch
            => Parser::monitoring,
            default "`true`", zookeeper "file (3.10)";
        /// The TLS versions and the cipher suites of that port, separated by commas.
        "metricsProvider.ssl.enabledProtocols" | "metricsProvider.ssl.ciphersuites": Text
            => Parser::monitoring,
            default "all supported", zookeeper "file (3.10)";
        /// Includes the `process_*` metrics.
        "metricsProvider.exportJvmInfo": Switch => Parser::monitoring,
            default "`true`", zookeeper "file";
    }

    "Logging" {
        /// `error`, `warn`, `info`, `debug`, `trace`, or any `RUST_LOG` filter. SIGHUP reloads it.
        "logLevel": Other(values::log_filter) => Parser::monitoring,
            default "`RUST_LOG`, or `info`", zookeeper "no";
    }
};

/// The key for a separate file that contains the membership lines.
pub(crate) const DYNAMIC_FILE: &str = "dynamicConfigFile";
/// The prefix of the keys that enable authentication providers.
pub(crate) const AUTH_PROVIDER: &str = "authProvider.";
/// The prefix of the keys that name SASL superusers in addition to `superUser`.
pub(crate) const MORE_SUPER_USERS: &str = "superUser.";

/// Returns the row that declares `key`, or `None` if keepright does not use the key.
pub(crate) fn row(key: &str) -> Option<&'static Row> {
    KEYS.iter().find(|row| row.matches(key))
}

/// Returns the name that a key has in [`KEYS`]. ZooKeeper also accepts system properties in the
/// file, with or without their prefix, and its guide has aliases for some keys.
pub(crate) fn canonical(key: &str) -> &str {
    let key = key.strip_prefix("zookeeper.").unwrap_or(key);
    let row = KEYS.iter().find(|row| row.aliases.contains(&key));
    row.map_or(key, |row| row.names[0])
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
    let known = KEYS.iter().flat_map(|row| row.names).copied();
    spelling::nearest(key, known.chain([DYNAMIC_FILE])).map(str::to_owned)
}
