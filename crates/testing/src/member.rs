//! One server of a test ensemble: its configuration, its start and its end.

use crate::client_port::ClientPort;
use crate::options::{find_key, split};
use crate::ports::{HOST, TcpPort, UdpPort, wait_for_peer_port};
use crate::proxy::Proxy;
use crate::{Error, Options, ServerOptions};
use keepright_data::members::{Draft, PeerAddress};
use keepright_server::config;
use keepright_server::config::{Config, ConfigFile, properties};
use keepright_server::embedded::{Data, EmbeddedServer, Memory, Sockets, Status};
use keepright_types::quorum::ServerSet;
use parking_lot::Mutex;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

/// The `dataDir` of a server in memory. No directory can exist at this path.
const NO_DIRECTORY: &str = "/dev/null/in-memory";
/// The first line of a generated `zoo.cfg`.
const HEADER: &str =
    "# Each start of the cluster replaces the keys that it sets, and keeps the others.";

/// A server of the ensemble, which may be running or down.
pub(crate) struct Member {
    pub(crate) id: u64,
    /// The server's thread shares this port, and moves it after a reconfiguration.
    client: Arc<Mutex<ClientPort>>,
    peer: Peer,
    pub(crate) admin: Option<TcpPort>,
    directory: Option<PathBuf>,
    /// The generated keys and the member list. They are the same at each restart.
    keys: Vec<String>,
    /// The keys that override the others, as those on a command line do.
    settings: Vec<String>,
    /// The part of the network that contains this server. Servers in different parts are
    /// partitioned from each other.
    pub(crate) part: usize,
    memory: Memory,
    pub(crate) running: Option<Running>,
}

/// The source of a server's peer address.
#[derive(Clone)]
enum Peer {
    /// The ensemble holds the port, and generates the server's line.
    Reserved(Arc<Mutex<UdpPort>>),
    /// The test has supplied this line, and the server binds its addresses.
    Listed(PeerAddress),
}

/// A server that is running or paused.
pub(crate) struct Running {
    pub(crate) server: EmbeddedServer,
    /// The address of the server behind the proxy.
    pub(crate) direct: SocketAddr,
    pub(crate) has_local_sessions: bool,
    /// The links that the server had when it last repeated its vote.
    voted_with: Option<ServerSet>,
}

impl Member {
    /// Binds the ports of a server. It inherits from `former`, which had the same id and is down.
    pub(crate) fn new(
        id: u64,
        options: &Options,
        own: ServerOptions,
        former: Option<&Self>,
        proxy: &Arc<Proxy>,
    ) -> Result<Self, Error> {
        let line = own.validate(id)?;
        let listed = line.as_ref().and_then(|it| it.client.as_ref());
        let port = match (listed.map_or(own.client_port, |it| it.port), former) {
            (0, Some(former)) => former.address().port(),
            (port, _) => port,
        };
        let client = ClientPort::reserve(id, (own.client_host, port).into(), proxy)?;
        let peer = match (line, former.map(|it| &it.peer)) {
            (Some(line), Some(Peer::Reserved(port))) => {
                port.lock().release();
                Peer::Listed(line)
            }
            (Some(line), _) => Peer::Listed(line),
            (None, Some(peer)) if [0, peer.port()].contains(&own.peer_port) => peer.clone(),
            (None, _) => Peer::Reserved(Arc::new(UdpPort::reserve(own.peer_port)?.into())),
        };
        // A server rewrites its member list only if that list is in its file.
        let (keys, settings): (Vec<_>, Vec<_>) =
            (own.settings.into_iter()).partition(|it| Draft::knows(split(it).0));
        let default_directory = || Some(options.directory.as_ref()?.join(format!("server-{id}")));
        Ok(Self {
            id,
            client: Arc::new(client.into()),
            peer,
            admin: None,
            directory: own.directory.or_else(default_directory),
            keys,
            settings: [options.settings.clone(), settings].concat(),
            part: former.map_or(0, |it| it.part),
            memory: former.map(|it| it.memory.clone()).unwrap_or_default(),
            running: None,
        })
    }

    /// Binds the port of the status page, unless the settings choose one.
    pub(crate) fn reserve_admin_port(&mut self, port: u16) -> Result<(), Error> {
        if !self.sets("admin.serverPort") {
            self.admin = Some(TcpPort::reserve("admin", (HOST, port).into())?);
        }
        Ok(())
    }

    /// Returns the current address for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.client.lock().address()
    }

    /// Returns this server's `server.N` line.
    pub(crate) fn line(&self) -> String {
        let id = self.id;
        if let Peer::Listed(line) = &self.peer {
            return format!("server.{id}={line}");
        }
        let peer = self.peer.port();
        // keepright does not use the election port. Clients that parse this line, such as Curator,
        // require it to differ from the peer port.
        let election = peer.checked_add(1000).unwrap_or_else(|| peer - 1000);
        format!("server.{id}={HOST}:{peer}:{election};{}", self.address())
    }

    /// Completes the configuration before the first start. `lines` has the lines of all servers.
    pub(crate) fn configure(&mut self, lines: &[String]) {
        let directory = self.directory.as_deref().unwrap_or(NO_DIRECTORY.as_ref());
        let has_admin = self.admin.is_some() || self.sets("admin.serverPort");
        let mut keys = vec![
            "tickTime=2000".to_owned(),
            "initLimit=10".to_owned(),
            "syncLimit=5".to_owned(),
            // The servers start together, so they need not search for an existing ensemble.
            "bootstrapWait=0".to_owned(),
            format!("dataDir={}", config::escape_path(directory)),
            format!("clientPort={}", self.address().port()),
            format!("admin.enableServer={has_admin}"),
            format!("admin.serverAddress={HOST}"),
        ];
        // The key would have to match the host in the server's line.
        if !matches!(self.peer, Peer::Listed(_)) {
            keys.push(format!("clientPortAddress={}", self.address().ip()));
        }
        let admin = self.admin.iter();
        keys.extend(admin.map(|it| format!("admin.serverPort={}", it.address.port())));
        let is_standalone = lines.len() == 1 && !self.sets("standaloneEnabled");
        if !is_standalone && find_key(&self.keys, &["server."]).is_none() {
            keys.extend_from_slice(lines);
        }
        self.keys.splice(..0, keys);
    }

    /// Starts the server in the background.
    pub(crate) fn start(&mut self, has_journal: bool) -> Result<(), Error> {
        let (config, data) = self.load_configuration()?;
        let client = TcpListener::bind((HOST, 0))?;
        let direct = client.local_addr()?;
        let public = Arc::clone(&self.client);
        let sockets = Sockets {
            client,
            on_client_port: Box::new(move |port| {
                if let Err(error) = public.lock().move_to(port) {
                    tracing::error!(%error, "cannot move the client port; keeping the old address");
                }
            }),
            peer: match &self.peer {
                Peer::Reserved(port) => Some(port.lock().open()?),
                Peer::Listed(line) => {
                    wait_for_peer_port(line.peer().port);
                    None
                }
            },
        };
        let journal = self.directory.as_ref().filter(|_| has_journal);
        let journal = journal.map(|it| it.join("journal"));
        let has_local_sessions = config.service.local_sessions;
        self.client.lock().open(direct)?;
        let server = EmbeddedServer::spawn(config, data, sockets, journal);
        self.running = Some(Running {
            server: server.inspect_err(|_| self.client.lock().close())?,
            direct,
            has_local_sessions,
            voted_with: None,
        });
        Ok(())
    }

    /// Builds the configuration. If the server has a directory, writes its files first.
    fn load_configuration(&self) -> Result<(Config, Data), Error> {
        let Some(directory) = &self.directory else {
            let keys = [
                &self.keys[..],
                &[format!("myid={}", self.id)],
                &self.settings,
            ]
            .concat();
            return Ok((
                Config::from_options(&keys)?,
                Data::Memory(self.memory.clone()),
            ));
        };
        let file = directory.join("zoo.cfg");
        fs::create_dir_all(directory)
            .and_then(|()| fs::write(directory.join("myid"), format!("{}\n", self.id)))
            .and_then(|()| write_configuration(&file, &self.keys))
            .map_err(|error| Error::Directory(directory.clone(), error))?;
        let data = Data::Directory(ConfigFile::new(&file, &self.settings));
        Ok((Config::load_with(&file, &self.settings)?, data))
    }

    fn sets(&self, key: &str) -> bool {
        find_key(&self.settings, &[key]).is_some()
    }

    /// Kills the server if it is running, and waits until it has ended.
    pub(crate) fn kill(&mut self) -> Result<(), Error> {
        self.end(EmbeddedServer::kill)
    }

    /// Stops the server gracefully if it is running, and waits until it has ended.
    pub(crate) fn stop(&mut self) -> Result<(), Error> {
        self.end(EmbeddedServer::stop)
    }

    fn end(&mut self, request: fn(&mut EmbeddedServer)) -> Result<(), Error> {
        let Some(mut running) = self.running.take() else {
            return Ok(());
        };
        self.client.lock().close();
        request(&mut running.server);
        let result = running.server.join();
        if let Peer::Reserved(port) = &self.peer {
            port.lock().close();
        }
        result.map_err(|error| Error::Server(self.id, error.into()))
    }

    /// Returns the state of the server, or `None` if it is down or paused. If the server has
    /// failed, returns the reason once.
    pub(crate) fn status(&mut self) -> Result<Option<Status>, Error> {
        let Some(running) = self.running.as_ref().filter(|it| !it.server.is_paused()) else {
            return Ok(None);
        };
        match running.server.status() {
            Some(status) => Ok(Some(status)),
            None => self.kill().map(|()| None),
        }
    }

    /// Makes a server without a leader repeat its vote if its links have changed. It would
    /// otherwise wait for its next heartbeat, which takes longer than the whole rest of a start.
    pub(crate) fn hasten_election(&mut self, status: &Status) {
        if let Some(running) = &mut self.running
            && std::mem::replace(&mut running.voted_with, status.links.clone()) != status.links
            && status.leader.is_none()
        {
            running.server.repeat_vote();
        }
    }
}

impl Peer {
    fn port(&self) -> u16 {
        match self {
            Self::Reserved(port) => port.lock().address.port(),
            Self::Listed(line) => line.peer().port,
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
            let optional = [
                "server.",
                "dynamicConfigFile=",
                "admin.serverPort=",
                "clientPortAddress=",
            ];
            keys.iter().any(|key| key.starts_with(&start))
                || optional.iter().any(|key| start.starts_with(key))
        })
    };
    let kept = old.lines().filter(|it| *it != HEADER && !is_generated(it));
    let lines = [HEADER].into_iter().chain(keys.iter().map(String::as_str));
    fs::write(file, Vec::from_iter(lines.chain(kept)).join("\n") + "\n")
}
