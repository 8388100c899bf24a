//! Reads the retained history of an ensemble through the client ports of its servers.
//!
//! Each server has its own range and its own gaps, so a request that fails goes to the next one.
//!
//! Spec: `spec/server/history.md`.

use crate::options::Login;
use anyhow::{Error, Result, anyhow, ensure};
use keepright_client::operator::{Channel, Command, Failure, FailureKind, Writer};
use keepright_client::status::{Role, ServerStatus, discover};
use keepright_data::members::Endpoint;
use keepright_data::znode::{SessionId, Tree};
use keepright_platform::errln;
use keepright_storage::archive::receive_subtree;
pub use keepright_storage::archive::{Depth, Point};
use keepright_types::Zxid;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader};
use std::time::{Duration, Instant};

/// The time for which a feed waits while no server can continue it, and the pause between attempts.
const MAX_OUTAGE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The retained history of an ensemble.
pub struct Archive {
    /// The servers, starting with those that the user has named.
    servers: Vec<ServerStatus>,
    /// The id of the ensemble. Data from ZooKeeper has none yet.
    pub ensemble: Option<String>,
    /// The named servers that have reported this id.
    verified: Vec<Endpoint>,
    login: Login,
}

/// The state of a listing or a feed.
struct Listing<'a> {
    path: &'a str,
    depth: Depth,
    follows: bool,
    /// The point up to which all changes have been visited.
    position: Option<Point>,
    /// Whether a server has accepted a request.
    has_started: bool,
    visit: &'a mut dyn FnMut(Value),
}

/// A server's name, and the reason why it has not completed a request.
type Problem = (String, io::Error);

impl Archive {
    /// Finds the members of the ensemble of the `named` servers.
    pub fn find(named: &[Endpoint], login: Login) -> Result<Self> {
        let mut ids = BTreeMap::<_, Vec<_>>::new();
        let mut problems = Vec::new();
        for address in named {
            match Channel::open(&login.connector, address) {
                Ok(it) => ids
                    .entry(it.greeting.ensemble)
                    .or_default()
                    .push(address.clone()),
                Err(error) => problems.push((address.to_string(), error)),
            }
        }
        // A server without an id sorts first, and is skipped if another has one.
        let (ensemble, verified) = ids.pop_last().ok_or_else(|| combine(&problems))?;
        if let Some((Some(_), others)) = ids.pop_last() {
            let [one, other] = [&verified[0], &others[0]];
            anyhow::bail!("{one} and {other} belong to different ensembles; check their addresses");
        }
        let mut servers = discover(named, &login.query())?.servers;
        servers.sort_by_key(|it| {
            let index = named.iter().position(|at| it.address.as_ref() == Some(at));
            index.unwrap_or(usize::MAX)
        });
        Ok(Self {
            servers,
            ensemble,
            verified,
            login,
        })
    }

    /// Returns an earlier state, as [`keepright_storage::archive::Past::send_subtree`] describes it.
    pub fn subtree(&self, path: &str, at: Point, depth: Depth) -> Result<Tree> {
        let command = Command::Subtree {
            path: path.to_owned(),
            depth: depth.name().to_owned(),
            at: at.to_string(),
        };
        let read =
            |server: &_| receive_subtree(&mut BufReader::new(self.request(server, &command)?));
        on_any(&mut self.candidates(), read).map_err(|it| combine(&it))
    }

    /// Returns the ids of the voters and the observers.
    fn members(&self) -> Result<BTreeSet<u64>> {
        let read = |server: &_| {
            Ok(serde_json::from_reader(
                self.request(server, &Command::Members)?,
            )?)
        };
        on_any(&mut self.candidates(), read).map_err(|it| combine(&it))
    }

    /// Returns the clients of the sessions that the reachable servers remember.
    pub fn writers(&self) -> BTreeMap<SessionId, Writer> {
        let servers = self.candidates().into_iter().filter(|it| it.role.serves());
        let lists = servers.filter_map(|server| {
            let response = BufReader::new(self.request(server, &Command::Writers).ok()?);
            serde_json::from_reader::<_, Vec<Writer>>(response).ok()
        });
        lists
            .flatten()
            .map(|it| (SessionId(it.session), it))
            .collect()
    }

    /// Passes each transaction after `from` that changes the subtree to `visit`, exactly once. The
    /// default is the start of the longest history. If it `follows`, it waits for new transactions,
    /// and also reports its progress as transactions without changes.
    pub fn changes(
        &self,
        path: &str,
        depth: Depth,
        from: Option<Point>,
        follows: bool,
        visit: &mut dyn FnMut(Value),
    ) -> Result<()> {
        let mut servers = self.candidates();
        if from.is_none() {
            servers.sort_by_key(|it| (!it.role.serves(), &it.history_since));
            for server in self.servers.iter().filter(|it| it.address.is_none()) {
                let name = server.name();
                errln!("warning: {name} may have earlier changes; add its address to --server");
            }
        }
        let mut listing = Listing {
            path,
            depth,
            follows,
            position: from,
            has_started: false,
            visit,
        };
        let mut outage = None;
        loop {
            let before = listing.position;
            match on_any(&mut servers, |server| {
                self.read_changes(server, &mut listing)
            }) {
                Ok(true) => return Ok(()),
                // A server that has failed may have the changes after the new position.
                Err(problems) if listing.position == before => {
                    let is_gone = |(_, it): &Problem| Failure::kind_of(it) == FailureKind::Gone;
                    let error = combine(&problems);
                    ensure!(
                        follows && listing.has_started && !problems.iter().all(is_gone),
                        error
                    );
                    let since = outage.get_or_insert_with(|| {
                        errln!("warning: retrying for {} s: {error}", MAX_OUTAGE.as_secs());
                        Instant::now()
                    });
                    ensure!(since.elapsed() < MAX_OUTAGE, error);
                    std::thread::sleep(RETRY_PAUSE);
                }
                Ok(false) | Err(_) => outage = None,
            }
        }
    }

    /// Purges the history of each server, and passes its id and the last purged zxid to `on_purged`.
    /// Fails if any member keeps its history.
    pub fn purge(&self, only_first: bool, mut on_purged: impl FnMut(u64, Zxid)) -> Result<()> {
        let mut remaining = self.members()?;
        // The leader has the latest deletion, and the others wait until they have it too.
        let mut servers = Vec::from_iter(&self.servers);
        servers.truncate(if only_first { 1 } else { usize::MAX });
        let mut is_any_purged = false;
        servers.sort_by_key(|it| it.role != Role::Leader);
        let mut through = 0;
        for server in servers {
            let purge = || -> io::Result<(u64, u64)> {
                let response = self.request(server, &Command::Purge { through })?;
                Ok((response.greeting.server, serde_json::from_reader(response)?))
            };
            match purge() {
                Ok((id, zxid)) => {
                    through = zxid;
                    is_any_purged = true;
                    remaining.remove(&id);
                    on_purged(id, Zxid(zxid));
                }
                Err(error) => errln!("{}: {error}", server.name()),
            }
        }
        let remaining = Vec::from_iter(remaining.iter().map(u64::to_string)).join(", ");
        ensure!(
            remaining.is_empty() || only_first && is_any_purged,
            "these servers still have their history: {remaining}; name all servers with --server. A \
             file keepright.auth opens only its own server, so use it with --one on each host"
        );
        Ok(())
    }

    /// Reads one response. Returns whether the listing is complete.
    fn read_changes(&self, server: &ServerStatus, listing: &mut Listing) -> io::Result<bool> {
        let command = Command::Changes {
            path: listing.path.to_owned(),
            depth: listing.depth.name().to_owned(),
            from: listing.position.map(|it| it.to_string()),
            follows: listing.follows,
        };
        let response = self.request(server, &command)?;
        listing.has_started = true;
        for line in BufReader::new(response).lines() {
            let txn: Value = serde_json::from_str(&line?)?;
            let position = txn["zxid"].as_str().unwrap_or_default().parse();
            let position = position.map_err(io::Error::other)?;
            let is_current = txn["is_current"].as_bool();
            let is_new = listing.position.replace(position) != Some(position);
            if is_new && (listing.follows || txn["changes"][0].is_object()) {
                (listing.visit)(txn);
            }
            if let Some(is_current) = is_current {
                return Ok(is_current && !listing.follows);
            }
        }
        Err(io::Error::other("the response is incomplete"))
    }

    /// Returns the servers whose addresses are known, in the order in which to try them.
    fn candidates(&self) -> Vec<&ServerStatus> {
        let mut servers = Vec::from_iter(self.servers.iter().filter(|it| it.address.is_some()));
        servers.sort_by_key(|it| !it.role.serves());
        servers
    }

    /// Sends a command, after it has checked the server's identity. Behind a tunnel, the address of a
    /// member can lead to another ensemble, which has other data at the same zxids.
    fn request(&self, server: &ServerStatus, command: &Command) -> io::Result<Channel> {
        let unknown = || io::Error::other("its client address is unknown");
        let address = server.address.as_ref().ok_or_else(unknown)?;
        let channel = Channel::open(&self.login.connector, address)?;
        let found = &channel.greeting;
        let is_expected = self.ensemble.is_some() && server.id.is_none_or(|it| it == found.server);
        if found.ensemble.is_some() && found.ensemble != self.ensemble {
            return Err(io::Error::other(Failure {
                kind: FailureKind::Gone,
                message: "it belongs to another ensemble, as after a restore or behind a tunnel"
                    .into(),
            }));
        }
        if found.ensemble != self.ensemble || !is_expected && !self.verified.contains(address) {
            return Err(io::Error::other(format!(
                "{address} is not known to be this member of the ensemble; name it with --server"
            )));
        }
        channel.run(self.login.auth.as_ref(), command)
    }
}

/// Passes one server after another to `attempt` until that succeeds. A server that fails moves to
/// the end of `servers`.
fn on_any<T>(
    servers: &mut [&ServerStatus],
    mut attempt: impl FnMut(&ServerStatus) -> io::Result<T>,
) -> Result<T, Vec<Problem>> {
    let mut problems = Vec::new();
    while problems.len() < servers.len() {
        match attempt(servers[0]) {
            Ok(result) => return Ok(result),
            Err(error) if Failure::kind_of(&error) == FailureKind::Denied => {
                return Err(vec![(servers[0].name(), error)]);
            }
            Err(error) => problems.push((servers[0].name(), error)),
        }
        servers.rotate_left(1);
    }
    Err(problems)
}

fn combine(problems: &[Problem]) -> Error {
    let lines = Vec::from_iter(
        problems
            .iter()
            .map(|(name, error)| format!("{name}: {error}")),
    );
    match &lines[..] {
        [only] => anyhow!("{only}"),
        _ => anyhow!(
            "the request failed on all servers:\n  {}",
            lines.join("\n  ")
        ),
    }
}
