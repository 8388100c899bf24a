//! One server of a test ensemble: its configuration, its start and its end.

use crate::ports::{HOST, Ports};
use crate::proxy::{Proxy, Route};
use crate::{Error, Options};
use config::{Config, ConfigFile, properties};
use server::embedded::{Data, EmbeddedServer, Memory, Sockets, Status};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::{fs, io};
use types::quorum::ServerSet;

/// The `dataDir` of a server in memory. No directory can exist at this path.
const NO_DIRECTORY: &str = "/dev/null/in-memory";
/// The first line of a generated `zoo.cfg`.
const HEADER: &str =
    "# Each start of the cluster replaces the keys that it sets, and keeps the others.";

/// A server of the ensemble, which may be running or down.
pub(crate) struct Member {
    pub(crate) id: u8,
    pub(crate) ports: Ports,
    /// The part of the network that contains this server. Servers in different parts are
    /// partitioned from each other.
    pub(crate) part: usize,
    memory: Memory,
    pub(crate) running: Option<Running>,
}

/// A server that is running or paused.
pub(crate) struct Running {
    pub(crate) route: Route,
    pub(crate) server: EmbeddedServer,
    /// The address of the server behind the proxy.
    pub(crate) direct: SocketAddr,
    pub(crate) has_local_sessions: bool,
    /// The links that the server had when it last repeated its vote.
    voted_with: Option<ServerSet>,
}

impl Member {
    pub(crate) fn new(options: &Options, id: u8) -> Result<Self, Error> {
        Ok(Self {
            id,
            ports: Ports::bind(options, id)?,
            part: 0,
            memory: Memory::default(),
            running: None,
        })
    }

    /// Returns this server's `server.N` line.
    pub(crate) fn line(&self) -> String {
        let id = self.id;
        let peer = self.ports.peer.address;
        let client = self.ports.client.address;
        // keepright does not use the election port. Clients that parse this line, such as Curator,
        // require it to differ from the peer port.
        let election = (peer.port().checked_add(1000)).unwrap_or_else(|| peer.port() - 1000);
        format!("server.{id}={peer}:{election};{client}")
    }

    /// Starts the server in the background. `lines` has the lines of all servers.
    pub(crate) fn start(
        &mut self,
        options: &Options,
        lines: &[String],
        proxy: &Proxy,
    ) -> Result<(), Error> {
        let name = format!("server-{}", self.id);
        let directory = options.directory.as_ref().map(|all| all.join(name));
        let mut keys = self.keys(directory.as_deref().unwrap_or(NO_DIRECTORY.as_ref()));
        keys.extend_from_slice(lines);
        let (config, data) = if let Some(directory) = &directory {
            let file = directory.join("zoo.cfg");
            fs::create_dir_all(directory)
                .and_then(|()| fs::write(directory.join("myid"), format!("{}\n", self.id)))
                .and_then(|()| write_configuration(&file, &keys))
                .map_err(|error| Error::Directory(directory.clone(), error))?;
            let config = Config::load_with(&file, &options.settings)?;
            (
                config,
                Data::Directory(ConfigFile::new(&file, &options.settings)),
            )
        } else {
            keys.push(format!("myid={}", self.id));
            keys.extend_from_slice(&options.settings);
            (
                Config::from_options(&keys)?,
                Data::Memory(self.memory.clone()),
            )
        };
        let public = self.ports.client.listen()?;
        let client = TcpListener::bind((HOST, 0))?;
        let direct = client.local_addr()?;
        let peer = Some(self.ports.peer.open()?);
        let journal = directory
            .filter(|_| options.journal)
            .map(|it| it.join("journal"));
        self.running = Some(Running {
            has_local_sessions: config.service.local_sessions,
            server: EmbeddedServer::spawn(config, data, Sockets { client, peer }, journal)?,
            route: proxy.route(self.id, public, direct)?,
            direct,
            voted_with: None,
        });
        Ok(())
    }

    /// Returns the configuration of this server, without the server lines.
    fn keys(&self, directory: &Path) -> Vec<String> {
        let mut keys = vec![
            "tickTime=2000".to_owned(),
            "initLimit=10".to_owned(),
            "syncLimit=5".to_owned(),
            // All servers start together, so they need not search for an existing ensemble.
            "bootstrapWait=0".to_owned(),
            format!("dataDir={}", config::escape_path(directory)),
            format!("clientPortAddress={HOST}"),
            format!("clientPort={}", self.ports.client.address.port()),
            format!("admin.enableServer={}", self.ports.admin.is_some()),
            format!("admin.serverAddress={HOST}"),
        ];
        let admin = self.ports.admin.iter();
        keys.extend(admin.map(|it| format!("admin.serverPort={}", it.address.port())));
        keys
    }

    /// Kills the server if it is running, and waits until it has ended.
    pub(crate) fn kill(&mut self) -> Result<(), Error> {
        let Some(mut running) = self.running.take() else {
            return Ok(());
        };
        drop(running.route);
        let result = running.server.join();
        self.ports.peer.close();
        result.map_err(|error| Error::Server(self.id, error.into()))
    }

    /// Returns the state of the server, or `None` if it is down or paused. If the server has failed,
    /// returns the reason once.
    pub(crate) fn status(&mut self) -> Result<Option<Status>, Error> {
        let Some(running) = self.running.as_ref().filter(|it| !it.server.is_paused()) else {
            return Ok(None);
        };
        match running.server.status() {
            Some(status) => Ok(Some(status)),
            None => self.kill().map(|()| None),
        }
    }

    /// Makes a server without a leader repeat its vote if its links have changed. It would otherwise
    /// wait for its next heartbeat, which takes longer than the whole rest of a start.
    pub(crate) fn hasten_election(&mut self, status: &Status) {
        if let Some(running) = &mut self.running
            && std::mem::replace(&mut running.voted_with, status.links.clone()) != status.links
            && status.leader.is_none()
        {
            running.server.repeat_vote();
        }
    }
}

/// Writes `keys` to a configuration file, and keeps the lines that a user has added to it.
fn write_configuration(file: &Path, keys: &[String]) -> io::Result<()> {
    let old = match fs::read_to_string(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        result => result?,
    };
    let is_generated = |line: &str| {
        properties::parse(line).iter().any(|found| {
            let start = format!("{}=", found.key);
            // With reconfigEnabled, a server replaces the server lines with dynamicConfigFile.
            let optional = ["server.", "dynamicConfigFile=", "admin.serverPort="];
            keys.iter().any(|key| key.starts_with(&start))
                || optional.iter().any(|key| start.starts_with(key))
        })
    };
    let kept = old.lines().filter(|it| *it != HEADER && !is_generated(it));
    let lines = [HEADER].into_iter().chain(keys.iter().map(String::as_str));
    fs::write(file, Vec::from_iter(lines.chain(kept)).join("\n") + "\n")
}
