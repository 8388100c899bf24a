//! The settings of a node. They are keys of the server's configuration, which validates them.

use crate::Error;
use config::Config;
use std::path::PathBuf;
use std::time::Duration;

/// The keys that apply to a node, besides those that start with [`TLS_PREFIX`].
const KEYS: &str = "tickTime initLimit syncLimit dataLogDir snapCount snapshot.compression.method \
    autopurge.snapRetainCount db.autocreate bootstrapWait diskStallThresholdMs \
    peerFailureTimeoutMs quorumListenOnAllIPs ensembleKeyFile sslQuorum portUnification";
const TLS_PREFIX: &str = "ssl.quorum.";

/// The settings of a [`Node`](crate::Node).
#[derive(Clone, Debug)]
pub struct Options {
    id: u64,
    servers: Vec<String>,
    data_dir: PathBuf,
    settings: Vec<(String, String)>,
    pub(crate) timeout: Duration,
}

impl Options {
    /// Configures the server `id`, which is its position in `servers`, counted from 1.
    ///
    /// `servers` has the UDP address of each server as `HOST:PORT`. The list must be the same on
    /// all servers, and its length must never change. Each server needs its own `data_dir`.
    pub fn new(
        id: u64,
        servers: impl IntoIterator<Item: Into<String>>,
        data_dir: impl Into<PathBuf>,
    ) -> Self {
        Self {
            id,
            servers: servers.into_iter().map(Into::into).collect(),
            data_dir: data_dir.into(),
            settings: Vec::new(),
            timeout: Duration::from_secs(30),
        }
    }

    /// Sets a key of the server's configuration that concerns replication or storage, such as
    /// `snapCount` or `tickTime`. Set `ensembleKeyFile` on any network that others can reach,
    /// because a node otherwise accepts every peer.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.settings.push((key.to_owned(), value.to_string()));
        self
    }

    /// Sets the time for which [`Node::submit`](crate::Node::submit) waits. The default is 30 s.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    pub(crate) fn config(&self) -> Result<Config, Error> {
        let id = self.id;
        let count = self.servers.len();
        if !(1..=count).contains(&(id as usize)) {
            let problem = format!("the id is {id}, but the list has the servers 1 to {count}");
            return Err(Error::Options(problem));
        }
        let Some(data_dir) = self.data_dir.to_str() else {
            return Err(Error::Options("the data directory is not UTF-8".into()));
        };
        // A node opens neither a client port nor an election port, but the format requires them.
        let fixed = ["clientPort=0", "standaloneEnabled=false", "tickTime=1000"];
        let mut lines = Vec::from(fixed.map(str::to_owned));
        lines.push("history.retentionHours=0".to_owned()); // A node cannot read its history.
        lines.extend([format!("myid={id}"), format!("dataDir={data_dir}")]);
        for (id, address) in (1..).zip(&self.servers) {
            let port = address
                .rsplit_once(':')
                .map(|(_, port)| port.parse::<u16>());
            let Some(Ok(port)) = port else {
                let problem = format!("the address of server {id} is `{address}`; use HOST:PORT");
                return Err(Error::Options(problem));
            };
            lines.push(format!("server.{id}={address}:{port}"));
        }
        for (key, value) in &self.settings {
            if !key.starts_with(TLS_PREFIX) && !KEYS.split(' ').any(|known| known == key) {
                let problem = format!("a node has no key {key}; use one of {KEYS} {TLS_PREFIX}*");
                return Err(Error::Options(problem));
            }
            lines.push(format!("{key}={value}"));
        }
        Config::from_options(&lines).map_err(|error| Error::Options(error.problem))
    }
}
