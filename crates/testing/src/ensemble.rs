//! A test ensemble, and the faults that a test can inject into it.

use crate::member::{Member, Running};
use crate::proxy::{Proxy, Session, WriteFilter};
use crate::{Error, Options, ServerOptions, ports};
use keepright_client::wire::read_frame;
use keepright_data::jute;
use keepright_data::jute::Request;
use keepright_data::znode::SessionId;
use keepright_server::embedded;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The longest time for which a method waits for the ensemble.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The interval at which a waiting method checks the servers.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The time in which a server must respond to one attempt to close a session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The limit on a delay and on the total advance of the clock (1,000 years). It prevents overflows.
const MAX_DURATION: Duration = Duration::from_secs(1000 * 365 * 24 * 60 * 60);

/// A running ensemble. Dropping it stops all servers.
///
/// Servers are identified by their ids, which start at 1. Sessions are identified by the ids that
/// the client libraries report.
pub struct Ensemble {
    options: Options,
    members: Mutex<Vec<Member>>,
    /// The sum of all advances of the clock.
    advanced: Mutex<Duration>,
    proxy: Arc<Proxy>,
}

/// The state of an ensemble at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// All servers, ordered by id.
    pub servers: Vec<ServerStatus>,
    /// The sessions that have a connection, each with the id of its server.
    pub sessions: BTreeMap<i64, u64>,
    /// The number of calls of [`Ensemble::drop_response`] that have not affected a write yet.
    pub pending_drops: usize,
}

/// The state of one server.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ServerStatus {
    /// The id of the server.
    pub id: u64,
    /// The role that the server itself reports. A partitioned leader may not have stepped down yet.
    pub role: Role,
    /// The address for clients.
    pub address: SocketAddr,
    /// The address of the status page, if it is enabled.
    pub admin_address: Option<SocketAddr>,
}

/// The role of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The server leads, or runs standalone.
    Leader,
    /// The server serves clients under another server.
    Follower,
    /// The server is running, and has no leader yet.
    Looking,
    /// The server is paused.
    Paused,
    /// The server was killed or stopped, or has failed.
    Down,
}

impl Role {
    /// Returns the name of the role in lowercase.
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Looking => "looking",
            Self::Paused => "paused",
            Self::Down => "down",
        }
    }
}

/// A leader and the members that it can reach. All of them serve clients.
struct Quorum {
    leader: ServerId,
    servers: BTreeMap<ServerId, embedded::Status>,
}

impl Ensemble {
    /// Starts an ensemble, and waits until all of its servers serve clients.
    ///
    /// # Errors
    /// Fails if an option or a setting is invalid, or if a port or the directory cannot be used.
    pub fn start(options: Options) -> Result<Self, Error> {
        options.validate()?;
        let proxy = Arc::new(Proxy::start()?);
        let mut members = Vec::new();
        for id in 1..=options.servers {
            let own = ServerOptions {
                client_port: ports::nth("client", options.client_port, id)?,
                peer_port: ports::nth("peer", options.peer_port, id)?,
                ..ServerOptions::default()
            };
            let mut member = Member::new(id.into(), &options, own, None, &proxy)?;
            if let Some(first) = options.admin_port {
                member.reserve_admin_port(ports::nth("admin", first, id)?)?;
            }
            members.push(member);
        }
        let lines = Vec::from_iter(members.iter().map(Member::line));
        let ensemble = Self {
            members: Mutex::new(members),
            advanced: Mutex::default(),
            proxy,
            options,
        };
        for member in ensemble.members.lock().iter_mut() {
            member.configure(&lines);
            member.start(ensemble.options.journal)?;
        }
        if ensemble.options.servers > 0 {
            ensemble.wait_for_leader()?;
        }
        Ok(ensemble)
    }

    /// Starts a new server, or starts a server that is down with other options. Returns its
    /// `server.N` line, with which a `reconfig` request can add it. The member lists of the other
    /// servers do not change. To wait for a member to serve clients, call
    /// [`Self::wait_for_leader`].
    ///
    /// # Errors
    /// Fails if the server is running, and in the same cases as [`Self::start`].
    pub fn start_server(&self, id: u64, options: ServerOptions) -> Result<String, Error> {
        let mut members = self.members.lock();
        let former = members.iter().find(|it| it.id == id);
        if former.is_some_and(|it| it.running.is_some()) {
            let problem = format!("server {id} is running; stop it, or choose another id");
            return Err(Error::Invalid(problem));
        }
        let mut member = Member::new(id, &self.options, options, former, &self.proxy)?;
        if self.options.admin_port.is_some() {
            member.reserve_admin_port(0)?;
        }
        let line = member.line();
        let others = members.iter().filter(|it| it.id != id).map(Member::line);
        member.configure(&Vec::from_iter(others.chain([line.clone()])));
        member.start(self.options.journal)?;
        disconnect_from_other_parts(&member, &members);
        member.status()?;
        members.retain(|it| it.id != id);
        members.push(member);
        members.sort_by_key(|it| it.id);
        apply_partition(&members);
        Ok(line)
    }

    /// Stops a server as SIGTERM would, and waits until it has ended. A leader first transfers its
    /// leadership. Does nothing if the server is down.
    ///
    /// # Errors
    /// Fails if there is no such server, or if the server had failed.
    pub fn stop_server(&self, server: u64) -> Result<(), Error> {
        self.with_member(server, Member::stop)
    }

    /// Returns the addresses of all servers, for a ZooKeeper client.
    pub fn connect_string(&self) -> String {
        let address = |member: &Member| member.address().to_string();
        Vec::from_iter(self.members.lock().iter().map(address)).join(",")
    }

    /// Returns the servers, the connected sessions and the pending faults.
    pub fn status(&self) -> Status {
        let describe = |member: &mut Member| {
            let status = member.status();
            let status = status.inspect_err(|error| tracing::error!(%error, "server failed"));
            let role = match status.ok().flatten().map(|it| it.leader) {
                Some(Some(leader)) if leader.0 == member.id => Role::Leader,
                Some(Some(_)) => Role::Follower,
                Some(None) => Role::Looking,
                None if member.running.is_some() => Role::Paused,
                None => Role::Down,
            };
            ServerStatus {
                id: member.id,
                role,
                address: member.address(),
                admin_address: member.admin.as_ref().map(|it| it.address),
            }
        };
        let servers = self.members.lock().iter_mut().map(describe).collect();
        let traffic = self.proxy.traffic.lock();
        let sessions = traffic.connected().into_iter();
        Status {
            servers,
            sessions: sessions.map(|(id, server)| (id.0, server)).collect(),
            pending_drops: traffic.drops.len(),
        }
    }

    /// Waits until a leader has a quorum and all servers that can reach it serve clients. Returns
    /// the id of that leader. A leader that is paused or partitioned from the quorum does not
    /// count.
    ///
    /// # Errors
    /// Fails if no quorum can communicate, if a server has failed, or after 30 seconds.
    pub fn wait_for_leader(&self) -> Result<u64, Error> {
        wait("elect a leader", || {
            Ok(self.quorum()?.map(|it| it.leader.0))
        })
    }

    /// Ends a session, and waits until its ephemeral znodes are deleted. The client loses its
    /// connection, and learns that the session has expired when it reconnects.
    ///
    /// # Errors
    /// Fails if the session is unknown, and in the same cases as [`Self::wait_for_leader`].
    pub fn expire_session(&self, session: i64) -> Result<(), Error> {
        let session = self.session(session)?;
        let id = session.credentials.id;
        // The client must not take the session back between our handshake and our request.
        let was_blocked = self.proxy.traffic.lock().blocked.contains(&id);
        self.block_session(id.0)?;
        let closed = wait("close the session", || {
            let servers = self
                .quorum()?
                .into_iter()
                .flat_map(|it| it.servers.into_keys());
            let mut servers = Vec::from_iter(servers);
            // Only its own server knows a local session.
            servers.sort_by_key(|server| server.0 != session.server);
            let address = |id: &ServerId| self.with_running(id.0, |it| it.direct).ok();
            let mut addresses = servers.iter().filter_map(address);
            Ok(addresses.find_map(|address| close_session(address, &session).ok()))
        });
        let result = closed.and_then(|()| self.wait_until_applied());
        if !was_blocked {
            self.unblock_session(id.0)?;
        }
        result
    }

    /// Closes the connection of a session. The session stays open, and its client may reconnect.
    ///
    /// # Errors
    /// Fails if the session is unknown.
    pub fn drop_connection(&self, session: i64) -> Result<(), Error> {
        let id = self.session(session)?.credentials.id;
        self.proxy.traffic.lock().disconnect(id);
        Ok(())
    }

    /// Closes the connection of a session, and closes each new one until [`Self::unblock_session`].
    /// The session expires if that takes longer than its timeout.
    ///
    /// # Errors
    /// Fails if the session is unknown.
    pub fn block_session(&self, session: i64) -> Result<(), Error> {
        let id = self.session(session)?.credentials.id;
        self.proxy.traffic.lock().blocked.insert(id);
        self.drop_connection(session)
    }

    /// Lets the client of a blocked session connect again.
    ///
    /// # Errors
    /// Fails if the session is unknown.
    pub fn unblock_session(&self, session: i64) -> Result<(), Error> {
        let id = self.session(session)?.credentials.id;
        self.proxy.traffic.lock().blocked.remove(&id);
        Ok(())
    }

    /// Lets the next successful write that `filter` selects commit, and then closes its connection
    /// instead of responding. The client cannot know whether the write took effect. A write that
    /// fails gets its response, and the fault waits for the next one.
    ///
    /// # Errors
    /// Fails if the filter has an unknown session, or a path that does not start with a slash.
    pub fn drop_response(&self, filter: WriteFilter) -> Result<(), Error> {
        filter.session.map(|id| self.session(id)).transpose()?;
        if let Some(path) = filter.path.as_ref().filter(|path| !path.starts_with('/')) {
            return Err(Error::Invalid(format!(
                "the path {path:?} must start with /"
            )));
        }
        self.proxy.traffic.lock().drops.push(filter);
        Ok(())
    }

    /// Delays all later responses and watch events of a session, and keeps their order. With
    /// `None`, sets the delay of all sessions. A delay of zero ends the fault.
    ///
    /// # Errors
    /// Fails if the session is unknown, or if the delay exceeds 1,000 years.
    pub fn delay_responses(&self, session: Option<i64>, delay: Duration) -> Result<(), Error> {
        session.map(|id| self.session(id)).transpose()?;
        let delay = bounded(delay)?;
        let mut traffic = self.proxy.traffic.lock();
        if session.is_none() {
            traffic.delays.clear();
        }
        traffic.delays.insert(session.map(SessionId), delay);
        traffic.delay_changed.notify_waiters();
        Ok(())
    }

    /// Stops a server as `kill -9` would: it does not transfer its leadership or notify anyone. It
    /// keeps its data, including the writes that it was still saving. Does nothing if it is down.
    ///
    /// # Errors
    /// Fails if there is no such server, or if the server had failed.
    pub fn kill(&self, server: u64) -> Result<(), Error> {
        self.with_member(server, Member::kill)
    }

    /// Starts a server again with its data and its ports. Kills it first if it is running. To wait
    /// until it serves clients, call [`Self::wait_for_leader`].
    ///
    /// # Errors
    /// Fails if there is no such server, or if it cannot start.
    pub fn restart(&self, server: u64) -> Result<(), Error> {
        self.with_member(server, |member| {
            member.kill()?;
            member.start(self.options.journal)
        })?;
        apply_partition(&self.members.lock());
        self.with_member(server, Member::status).map(drop)
    }

    /// Freezes a server as SIGSTOP or a long garbage collection would. Its connections stay open.
    ///
    /// # Errors
    /// Fails if there is no such server, or if it is down.
    pub fn pause(&self, server: u64) -> Result<(), Error> {
        self.with_running(server, |it| it.server.pause())
    }

    /// Lets a paused server continue.
    ///
    /// # Errors
    /// Fails if there is no such server, or if it is down.
    pub fn resume(&self, server: u64) -> Result<(), Error> {
        self.with_running(server, |it| it.server.resume())
    }

    /// Loses all traffic between `servers` and the other servers, in addition to earlier
    /// partitions. Clients can still reach every server.
    ///
    /// # Errors
    /// Fails if one of the servers does not exist.
    pub fn partition(&self, servers: &[u64]) -> Result<(), Error> {
        for server in servers {
            self.with_member(*server, |_| Ok(()))?;
        }
        let mut members = self.members.lock();
        // Each part splits in two. A part is named after its first server.
        let side = |member: &Member| (member.part, servers.contains(&member.id));
        let sides = Vec::from_iter(members.iter().map(side));
        for (member, side) in members.iter_mut().zip(&sides) {
            member.part = sides.iter().position(|it| it == side).unwrap_or_default();
        }
        apply_partition(&members);
        Ok(())
    }

    /// Ends all partitions.
    pub fn heal(&self) {
        let mut members = self.members.lock();
        members.iter_mut().for_each(|member| member.part = 0);
        apply_partition(&members);
    }

    /// Lets `time` pass immediately for sessions, TTL znodes and containers, and waits until the
    /// resulting deletions are visible. The timestamps of znodes and the timers of the replication
    /// protocol are not affected.
    ///
    /// A session stays open if it has a connection to a server that can reach the leader, as if its
    /// client had sent heartbeats. Any other session expires at most `1.5 * tickTime` after its
    /// timeout. Znodes are checked at the interval `znode.container.checkIntervalMs`, which is one
    /// minute by default.
    ///
    /// # Errors
    /// Fails if local sessions are enabled, if the total exceeds 1,000 years, and in the same cases
    /// as [`Self::wait_for_leader`].
    pub fn advance_clock(&self, time: Duration) -> Result<(), Error> {
        let mut advanced = self.advanced.lock();
        let total = bounded(advanced.saturating_add(time))?;
        let leader = self.wait_for_leader()?;
        if self.with_running(leader, |it| it.has_local_sessions)? {
            let problem =
                "cannot advance the clock of local sessions; disable localSessionsEnabled";
            return Err(Error::Invalid(problem.to_owned()));
        }
        let mut connected = self.proxy.traffic.lock().connected();
        let reachable = self.servers_that_reach(leader);
        connected.retain(|_, server| reachable.contains(server));
        let active = Vec::from_iter(connected.into_keys());
        for running in self.members.lock().iter().flat_map(|it| &it.running) {
            (running.server).advance_clock(*advanced, time, active.clone());
        }
        *advanced = total;
        self.wait_until_applied()
    }

    /// Kills all servers, and waits until they have ended.
    pub fn stop(&self) {
        let mut members = self.members.lock();
        // All servers end together, so that none of them starts an election.
        for running in members.iter_mut().flat_map(|it| &mut it.running) {
            running.server.kill();
        }
        for error in members.iter_mut().filter_map(|it| it.kill().err()) {
            tracing::error!(%error, "server failed");
        }
    }

    /// Returns the servers that run, are not paused, and are not partitioned from `leader`.
    fn servers_that_reach(&self, leader: u64) -> Vec<u64> {
        let members = self.members.lock();
        let part = members.iter().find(|it| it.id == leader).map(|it| it.part);
        let runs = |it: &&Member| it.running.as_ref().is_some_and(|it| !it.server.is_paused());
        let together = members.iter().filter(|it| Some(it.part) == part);
        together.filter(runs).map(|it| it.id).collect()
    }

    /// Returns the servers that can form a quorum, or `None` if some of them do not serve yet.
    fn quorum(&self) -> Result<Option<Quorum>, Error> {
        let mut parts = BTreeMap::<_, BTreeMap<_, _>>::new();
        for member in self.members.lock().iter_mut() {
            if let Some(status) = member.status()? {
                member.hasten_election(&status);
                let part = parts.entry(member.part).or_default();
                part.insert(ServerId(member.id), status);
            }
        }
        let mut result = Err(Error::NoQuorum);
        for part in parts.values() {
            let ids = ServerSet::from_iter(part.keys().copied());
            for (&leader, status) in part {
                let memberships = || status.memberships.iter();
                if !memberships().all(|it| it.is_quorum(&ids)) {
                    continue;
                }
                result = Ok(None);
                let is_member =
                    |id| memberships().any(|it| it.voters.union(&it.observers).contains(id));
                let mut servers = part.clone();
                servers.retain(|id, _| is_member(*id) || *id == leader);
                if servers
                    .values()
                    .all(|it| it.leader == Some(leader) && it.is_intact)
                {
                    return Ok(Some(Quorum { leader, servers }));
                }
            }
        }
        result
    }

    /// Waits until the quorum has applied all transactions that the leader has proposed so far.
    fn wait_until_applied(&self) -> Result<(), Error> {
        let mut goal = None;
        wait("apply its transactions", || {
            Ok(self.quorum()?.and_then(|Quorum { leader, servers }| {
                // A new leader may have discarded the proposals of the previous one.
                let logged = servers[&leader].logged;
                let goal = logged.min(*goal.get_or_insert(logged));
                servers.values().all(|it| it.applied >= goal).then_some(())
            }))
        })
    }

    fn session(&self, id: i64) -> Result<Session, Error> {
        let id = SessionId(id);
        let traffic = self.proxy.traffic.lock();
        let problem = || format!("no client has connected with session {id}; check the id");
        let session = traffic.sessions.get(&id).cloned();
        session.ok_or_else(|| Error::Invalid(problem()))
    }

    fn with_member<T>(
        &self,
        id: u64,
        action: impl FnOnce(&mut Member) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut members = self.members.lock();
        let ids = Vec::from_iter(members.iter().map(|it| it.id));
        let problem = || format!("there is no server {id}; the ids are {ids:?}");
        let member = members.iter_mut().find(|member| member.id == id);
        action(member.ok_or_else(|| Error::Invalid(problem()))?)
    }

    fn with_running<T>(&self, id: u64, action: impl FnOnce(&mut Running) -> T) -> Result<T, Error> {
        let down = || Error::Invalid(format!("server {id} is down; restart it first"));
        self.with_member(id, |it| it.running.as_mut().map(action).ok_or_else(down))
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Disconnects each server from the servers in other parts of the network.
fn apply_partition(members: &[Member]) {
    for member in members {
        disconnect_from_other_parts(member, members);
    }
}

fn disconnect_from_other_parts(member: &Member, members: &[Member]) {
    let others = members.iter().filter(|it| it.part != member.part);
    if let Some(running) = &member.running {
        (running.server).disconnect(others.map(|it| ServerId(it.id)).collect());
    }
}

/// Resumes a session at the server with this address, and closes it. Succeeds if the session has
/// already ended.
fn close_session(address: SocketAddr, session: &Session) -> io::Result<()> {
    let mut stream = TcpStream::connect(address)?;
    let mut buffer = Vec::new();
    stream.set_read_timeout(Some(CLOSE_TIMEOUT))?;
    let request = (session.credentials).connect_request(Zxid::ZERO, session.timeout_ms);
    stream.write_all(&jute::encode_connect(&request))?;
    let response = jute::decode_connect_response(read_frame(&mut stream, &mut buffer)?);
    if response.map_err(io::Error::other)?.session == SessionId(0) {
        return Ok(());
    }
    stream.write_all(&jute::encode_request(1, &Request::CloseSession))?;
    match jute::decode_reply_header(read_frame(&mut stream, &mut buffer)?) {
        Ok((_, _, 0)) => Ok(()),
        _ => Err(io::Error::other("the session has moved")),
    }
}

fn bounded(time: Duration) -> Result<Duration, Error> {
    let too_long = || Error::Invalid("the time exceeds 1,000 years; use a shorter one".to_owned());
    (time <= MAX_DURATION).then_some(time).ok_or_else(too_long)
}

/// Calls `attempt` until it returns a value or an error. `goal` describes the wait in an error.
fn wait<T>(
    goal: &'static str,
    mut attempt: impl FnMut() -> Result<Option<T>, Error>,
) -> Result<T, Error> {
    let start = Instant::now();
    while start.elapsed() < TIMEOUT {
        if let Some(value) = attempt()? {
            return Ok(value);
        }
        // A long wait checks less often, to leave the processor to the servers.
        sleep(POLL_INTERVAL.max(start.elapsed() / 100));
    }
    Err(Error::Timeout(goal, TIMEOUT))
}
