//! The options of a test ensemble.

use crate::Error;
use std::path::PathBuf;

/// The largest number of servers.
const MAX_SERVERS: u8 = 9;
/// The keys that describe one server, or the prefixes of such keys. The ensemble sets them itself.
const RESERVED_KEYS: [&str; 7] = [
    "admin.serverPort",
    "clientPort",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "myid",
    "server.",
];

/// The options of an ensemble. The default is three servers in memory, on free ports.
///
/// Each port is that of server 1, and the other servers use the following ports. With 0, the
/// operating system chooses a free port for each server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of servers, from 1 to 9. Their ids start at 1.
    pub servers: u8,
    /// Configuration keys for all servers, each as `key=value`.
    pub settings: Vec<String>,
    /// The directory for the servers' data and configuration files. Existing data is reused. With
    /// `None`, the data is in memory, and the ensemble creates no file.
    pub directory: Option<PathBuf>,
    /// Whether each server records a journal for `check replay`. This needs a directory.
    pub journal: bool,
    /// The TCP port for clients.
    pub client_port: u16,
    /// The UDP port for the other servers.
    pub peer_port: u16,
    /// The HTTP port of the status page, or `None` to disable it.
    pub admin_port: Option<u16>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            servers: 3,
            settings: Vec::new(),
            directory: None,
            journal: false,
            client_port: 0,
            peer_port: 0,
            admin_port: None,
        }
    }
}

impl Options {
    pub(crate) fn validate(&self) -> Result<(), Error> {
        let is_reserved = |key: &&str| RESERVED_KEYS.iter().any(|start| key.starts_with(start));
        let problem = if !(1..=MAX_SERVERS).contains(&self.servers) {
            format!("the number of servers must be from 1 to {MAX_SERVERS}")
        } else if self.journal && self.directory.is_none() {
            "a journal needs a directory".to_owned()
        } else if let Some(key) = self.keys().find(is_reserved) {
            format!("cannot set {key}, because it differs between the servers; remove the setting")
        } else {
            return Ok(());
        };
        Err(Error::Invalid(problem))
    }

    /// Returns the keys of the settings, without the optional prefix of a Java system property.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &str> {
        let keys = self.settings.iter().filter_map(|it| it.split('=').next());
        keys.map(|key| key.strip_prefix("zookeeper.").unwrap_or(key))
    }
}
