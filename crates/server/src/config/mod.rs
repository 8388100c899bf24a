//! The configuration of a server: ZooKeeper's `zoo.cfg` and `myid`.
//!
//! [`Config::load`] is the entry point. An unknown key produces a warning, not an error. A key that
//! asks for a protection that keepright lacks is an error. No file content causes a panic.
//! `keys.rs` declares all keys.
//!
//! Spec: `spec/server/server.md`. Differs from ZooKeeper: D48 in `spec/deviations.toml`.

mod digest;
mod ensemble;
mod environment;
mod error;
mod four_letter;
mod image;
pub mod jaas;
mod keys;
mod load;
mod monitoring;
mod parser;
mod peers;
pub mod properties;
mod restrictions;
mod rewrite;
mod row;
mod sasl;
mod security;
mod stores;
mod throttling;
mod values;
mod without_effect;

pub use digest::DigestAlgorithm;
pub use environment::Environment;
pub use error::{ConfigError, ConfigErrors};
pub use four_letter::{
    DEFAULT_COMMANDS, LISTING_COMMANDS, RESET_COMMANDS, TRACE_MASK_COMMANDS, all_commands,
};
pub use keepright_security::tls::{ClientAuth, Store, Tls, TlsProtocols, Trust};
pub use monitoring::{AdminServer, BrowserAccess, HttpAddress, MetricsServer, Monitoring};
pub use peers::{Certificates, Credentials, Peers};
pub use properties::escape_path;
pub use rewrite::{ConfigFile, replace_file};
pub use sasl::Mechanism;
pub use security::Security;
pub use throttling::{ConnectionThrottle, Throttling, Weights};

pub use keepright_types::storage::{Compression, Purge, Retention};

use keepright_data::jute::Dialect;
use keepright_data::members::{Endpoint, Members, PortKind};
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

/// The validated configuration of one server.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The length of a tick, the unit of the two limits below and of the default session timeouts
    /// (`tickTime`).
    pub tick_time: Duration,
    /// The number of ticks in which a follower must connect to the leader and synchronize
    /// (`initLimit`).
    pub init_limit: u32,
    /// The number of ticks for which a follower and its leader may have no contact (`syncLimit`).
    pub sync_limit: u32,
    /// The directory for snapshots, epochs and `myid` (`dataDir`).
    pub data_dir: PathBuf,
    /// The directory for the transaction log (`dataLogDir`).
    pub data_log_dir: PathBuf,
    /// Whether servers with empty directories may create a new ensemble (`db.autocreate`). If not,
    /// a file named `initialize` must mark a server as new.
    pub db_autocreate: bool,
    /// The time for which an empty server waits for a voter that does not respond, before it may
    /// start a new ensemble without it (`bootstrapWait`). `None` means forever.
    pub bootstrap_wait: Option<Duration>,
    /// The longest delay of a shutdown while the quorum needs this server (`shutdownWaitMs`).
    pub shutdown_wait: Duration,
    /// The plaintext client port (`clientPort`). With 0, the operating system chooses a port.
    pub client_port: Option<u16>,
    /// The address to which the plaintext client port is bound. `None` means all addresses.
    pub client_address: Option<String>,
    /// The maximum number of connections from one IP address to each client port
    /// (`maxClientCnxns`). 0 means no limit.
    pub max_client_cnxns: u32,
    /// The maximum total number of client connections (`maxCnxns`). 0 means no limit.
    pub max_cnxns: u32,
    /// The length of the accept queue of a client port (`clientPortListenBacklog`). 0 or less means
    /// the maximum of the operating system.
    pub listen_backlog: i32,
    /// The remaining validity at which a certificate raises an alarm (`certificateAlarmHours`).
    pub certificate_alarm_hours: u32,
    /// The rate and concurrency limits for clients.
    pub throttling: Throttling,
    /// The maximum size of a request, in bytes (`jute.maxbuffer`).
    pub max_request: usize,
    /// The time within which a new connection must request a session
    /// (`nio.sessionlessCnxnTimeout`).
    pub sessionless_timeout: Duration,
    /// Whether ACL checks are disabled (`skipACL`).
    pub skip_acl: bool,
    /// The authentication and TLS settings for clients.
    pub security: Security,
    /// The settings for traffic between servers.
    pub peers: Peers,
    /// Whether the size of the tree determines how often snapshot files are written. This is the
    /// case unless `snapCount` or `snapSizeLimitInKb` is set.
    pub snapshots_by_size: bool,
    /// The compression of new snapshots (`snapshot.compression.method`).
    pub snapshot_compression: Compression,
    /// The number of snapshots that a purge keeps, with their logs (`autopurge.snapRetainCount`).
    pub snap_retain_count: u32,
    /// The features and limits of the service. The server adds the members and the random values
    /// when it starts.
    pub service: keepright_service::Config,
    /// The schedule for removing old snapshots and logs (`autopurge.purgeInterval`).
    pub purge: Purge,
    /// The older files that a purge also keeps (`history.*`).
    pub history: Retention,
    /// The rate of the scrubber, or 0 to disable it (`scrub.bytesPerSecond`).
    pub scrub_bytes_per_second: u64,
    /// The pause before each pass of the scrubber (`scrub.intervalMs`).
    pub scrub_interval: Option<Duration>,
    /// The most space on each volume, or 0 to ignore the disk (`admission.diskBytes`).
    pub disk_bytes: Option<u64>,
    /// The memory of the server, or 0 to ignore it (`admission.memoryBytes`).
    pub memory_bytes: Option<u64>,
    /// The logical size that the memory admits, instead of the default (`admission.dataBytes`).
    pub data_bytes: Option<u64>,
    /// Whether the server creates missing data directories (`datadir.autocreate`).
    pub create_directories: bool,
    /// Whether the server writes an audit log of changes (`audit.enable`).
    pub audit: bool,
    /// The server logs a warning if an fsync takes longer than this (`fsync.warningthresholdms`).
    pub slow_fsync_threshold: Duration,
    /// A server avoids leadership if a write to its disk takes longer than this
    /// (`diskStallThresholdMs`).
    pub disk_stall_threshold: Duration,
    /// The preference for this server as the leader (`leaderPriority`).
    pub leader_priority: u16,
    /// The HTTP endpoints and the log level.
    pub monitoring: Monitoring,
    /// The enabled four-letter commands (`4lw.commands.whitelist`). `*` enables all of them.
    pub four_letter_commands: BTreeSet<String>,
    /// The id of this server, from `myid`.
    pub my_id: ServerId,
    /// The members of the ensemble, including this server. `None` for a standalone server.
    pub members: Option<Members>,
    /// Warnings about harmless problems in the configuration, for logging.
    pub warnings: Vec<String>,
}

impl Config {
    /// Returns the defaults.
    fn new(my_id: ServerId, data_dir: PathBuf, tick_time: Duration) -> Self {
        Self {
            tick_time,
            init_limit: 10,
            sync_limit: 5,
            data_log_dir: data_dir.clone(),
            data_dir,
            db_autocreate: true,
            client_port: None,
            client_address: None,
            max_client_cnxns: 60,
            max_cnxns: 0,
            listen_backlog: -1,
            certificate_alarm_hours: 14 * 24,
            throttling: Throttling::default(),
            max_request: 0xf_ffff,
            sessionless_timeout: Duration::from_secs(10),
            skip_acl: false,
            snapshot_compression: Compression::None,
            shutdown_wait: Duration::ZERO,
            snap_retain_count: 3,
            service: keepright_service::Config::new(my_id, 0, tick_time),
            purge: Purge::WithSnapshots,
            history: Retention {
                hours: 24,
                disk_percent: 25,
            },
            scrub_bytes_per_second: 2 << 20,
            scrub_interval: None,
            disk_bytes: None,
            memory_bytes: None,
            data_bytes: None,
            create_directories: true,
            audit: false,
            slow_fsync_threshold: Duration::from_secs(1),
            disk_stall_threshold: Duration::from_millis(500),
            leader_priority: keepright_zab::Config::DEFAULT_PRIORITY,
            my_id,
            // The remaining fields depend on several keys, so `load.rs` computes them.
            bootstrap_wait: None,
            security: Security::default(),
            peers: Peers::default(),
            snapshots_by_size: true,
            monitoring: Monitoring::default(),
            four_letter_commands: BTreeSet::new(),
            members: None,
            warnings: Vec::new(),
        }
    }

    /// Returns the host on which a client port listens. It is empty for all addresses.
    pub fn client_host(&self, kind: PortKind) -> String {
        let host = match kind {
            PortKind::Plain => &self.client_address,
            PortKind::Secure => &self.security.secure_address,
        };
        host.clone().unwrap_or_default()
    }

    /// Returns the address of a client port, if the server starts with that port.
    pub fn client_endpoint(&self, kind: PortKind) -> Option<Endpoint> {
        let port = match kind {
            PortKind::Plain => self.client_port?,
            PortKind::Secure => self.security.secure_port?,
        };
        let host = self.client_host(kind);
        Some(Endpoint { host, port })
    }

    /// Returns the set of opcodes that clients may use.
    pub fn dialect(&self) -> Dialect {
        if self.service.keeper_operations {
            Dialect::Keeper
        } else {
            Dialect::ZooKeeper
        }
    }

    /// Returns the voters and the quorum rule. A standalone server is its own only voter.
    pub fn membership(&self) -> Membership {
        match &self.members {
            Some(members) => members.membership().clone(),
            None => Membership::majority(ServerSet::of(self.my_id)),
        }
    }

    /// Replaces the id of this server.
    pub(crate) fn set_id(&mut self, id: ServerId) {
        self.my_id = id;
        self.service.sid = id;
    }

    /// Returns whether this server runs standalone, without peers.
    pub fn is_standalone(&self) -> bool {
        self.members.is_none()
    }
}

impl From<&Config> for keepright_types::storage::Settings {
    fn from(config: &Config) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            log_dir: config.data_log_dir.clone(),
            retain: config.snap_retain_count as usize,
            purge: config.purge,
            history: config.history,
            compression: config.snapshot_compression,
        }
    }
}

#[cfg(test)]
mod tests;
