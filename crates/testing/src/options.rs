//! The options of a test ensemble.

use crate::Error;
use crate::ports::HOST;
use keepright_data::members::{Draft, PeerAddress};
use keepright_types::ServerId;
use std::net::IpAddr;
use std::path::PathBuf;

/// The largest number of servers with which an ensemble starts.
const MAX_SERVERS: u8 = 9;
/// The keys that the ensemble derives from the options of a server.
const DERIVED_KEYS: [&str; 5] = [
    "clientPort",
    "clientPortAddress",
    "dataDir",
    "dynamicConfigFile",
    "myid",
];
/// The other keys and prefixes that cannot be set for all servers.
const INDIVIDUAL_KEYS: [&str; 3] = ["admin.serverPort", "dataLogDir", "server."];

/// The options of an ensemble. The default is three servers in memory, on free ports.
///
/// Each port is that of server 1, and the other servers use the following ports. With 0, the
/// operating system chooses a free port for each server.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of servers, from 0 to 9. Their ids start at 1.
    pub servers: u8,
    /// Configuration keys for all servers, each as `key=value`.
    pub settings: Vec<String>,
    /// The directory for the servers' data and configuration files. Existing data is reused. With
    /// `None`, the data is in memory, and the ensemble creates no file.
    pub directory: Option<PathBuf>,
    /// Whether each server records a journal for `check-server replay`. This needs a directory.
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
        let reserved = [&DERIVED_KEYS[..], &INDIVIDUAL_KEYS].concat();
        let problem = if self.servers > MAX_SERVERS {
            format!("the number of servers must be at most {MAX_SERVERS}")
        } else if self.journal && self.directory.is_none() {
            "a journal needs a directory".to_owned()
        } else if let Some(key) = find_key(&self.settings, &reserved) {
            format!("cannot set {key}, because it differs between the servers; remove the setting")
        } else {
            return Ok(());
        };
        Err(Error::Invalid(problem))
    }
}

/// The options of one server, for [`Ensemble::start_server`](crate::Ensemble::start_server).
///
/// With a port of 0, a new server gets a free port, and a known server keeps its port.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// The local address for clients. The default is 127.0.0.1.
    pub client_host: IpAddr,
    /// The TCP port for clients.
    pub client_port: u16,
    /// The UDP port for the other servers.
    pub peer_port: u16,
    /// The directory for the server's data and its `zoo.cfg`. Existing data is reused. With `None`,
    /// [`Options::directory`] applies.
    pub directory: Option<PathBuf>,
    /// Configuration keys, each as `key=value`. They override [`Options::settings`].
    ///
    /// If there are `server.N` keys, they are the whole member list, and the server uses the ports
    /// in its own line. Otherwise, the list has all servers that the ensemble has started so far.
    pub settings: Vec<String>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            client_host: HOST.into(),
            client_port: 0,
            peer_port: 0,
            directory: None,
            settings: Vec::new(),
        }
    }
}

impl ServerOptions {
    /// Checks the options of the server `id`. Returns its line, if the settings list the members.
    pub(crate) fn validate(&self, id: u64) -> Result<Option<PeerAddress>, Error> {
        let mut members = Draft::default();
        let settings = self.settings.iter().map(|it| split(it));
        for (key, value) in settings.filter(|(key, _)| Draft::knows(key)) {
            let result = members.on_line(key, value);
            result.map_err(|it| Error::Invalid(format!("{}; {}", it.problem, it.hint)))?;
        }
        let own = members.servers().get(&ServerId(id));
        let differs = |given, listed| given != 0 && given != listed;
        let has_other_ports = |own: &PeerAddress| {
            differs(self.peer_port, own.peer().port)
                || (own.client.iter()).any(|it| differs(self.client_port, it.port))
        };
        let problem = if ServerId(id) > ServerId::MAX {
            format!("the server id must be at most {}", ServerId::MAX.0)
        } else if let Some(key) = find_key(&self.settings, &DERIVED_KEYS) {
            format!("cannot set {key}; pass the id, the ports and the directory as arguments")
        } else if own.is_none() && !members.servers().is_empty() {
            format!("the settings list members, but not this server; add server.{id}")
        } else if own.is_some_and(has_other_ports) {
            format!("the ports differ from those in server.{id}; omit them")
        } else {
            return Ok(own.cloned());
        };
        Err(Error::Invalid(problem))
    }
}

/// Returns the first key of `settings` that is in `names`. A name that ends in a dot is a prefix.
pub(crate) fn find_key<'a>(settings: &'a [String], names: &[&str]) -> Option<&'a str> {
    let mut keys = settings.iter().map(|it| split(it).0);
    let selects =
        |name: &str, key: &str| key == name || name.ends_with('.') && key.starts_with(name);
    keys.find(|key| names.iter().any(|name| selects(name, key)))
}

/// Returns the key and the value of a setting, without the prefix of a Java system property.
pub(crate) fn split(setting: &str) -> (&str, &str) {
    let setting = setting.strip_prefix("zookeeper.").unwrap_or(setting);
    setting.split_once('=').unwrap_or((setting, ""))
}
