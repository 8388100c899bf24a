//! The TCP connections on ZooKeeper's election port and quorum port.
//!
//! Each connection is a task on the event loop's thread. It reports to the loop through a queue,
//! and it ends when the loop drops its [`Connection`].
//!
//! Spec: `spec/server/migration.md`.

use super::secure::{Security, Stream};
use super::{Action, AuditView};
use crate::config::Config;
use crate::error::RunError;
use crate::runtime::control::{Control, Controls};
use crate::runtime::machine::Server;
use keepright_service::ZooKeeper;
use keepright_service::migration::audit::Audit;
use keepright_service::migration::wire::{self, Decoder, Frame, WireError};
use keepright_service::migration::{Event, Link, POLL_INTERVAL, Packet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::{Endpoint, Members, PeerAddress};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufWriter};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, spawn_blocking, spawn_local};
use tokio::time::{sleep, timeout};

/// The interval at which a learner dials a server that is about to lead.
const DIAL_INTERVAL: Duration = Duration::from_millis(20);
/// The time limit for opening a connection and for its first message (ZooKeeper's `cnxTimeout`).
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of callers that have not identified themselves yet, on each port.
const MAX_CALLERS: usize = 64;
/// The maximum number of bytes that such a caller may send.
const MAX_INTRODUCTION_BYTES: u64 = 4 << 10;
/// The number of bytes that a connection reads, and the event loop then handles, at a time.
pub(super) const READ_BYTES: usize = 128 << 10;

/// Identifies a connection's purpose. A server has at most one connection for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Election(ServerId),
    Quorum(Link),
}

/// The data that waits to be written.
enum Outgoing {
    Bytes(Vec<u8>),
    Packet(Packet<ZooKeeper>),
}

/// The event loop's handle of a connection.
struct Connection {
    /// Distinguishes the connection from earlier ones with the same key.
    serial: u64,
    outgoing: mpsc::UnboundedSender<Outgoing>,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// What all tasks share.
pub(super) struct Context {
    me: ServerId,
    members: RefCell<BTreeMap<ServerId, PeerAddress>>,
    /// The election addresses of the callers that are not members. It is `None` without
    /// `reconfigEnabled`, because no server can join then.
    joiners: Option<RefCell<BTreeMap<ServerId, Endpoint>>>,
    listens_on_all_ips: bool,
    pub(super) security: Security,
    /// The silence after which a connection to a quorum port ends (initLimit).
    pub(super) read_timeout: Duration,
    queue: Controls,
    /// The last error of each connection since it has delivered a message. A server that is down
    /// fails alike at every poll, and one that is not a voter times out at every initLimit.
    errors: RefCell<BTreeMap<Key, String>>,
}

/// An open connection with the bytes that were read ahead.
type Open = (Stream, Decoder);

/// A message from a task to the event loop. A key and a serial number identify a connection.
pub(crate) enum Report {
    Poll,
    /// A caller has opened a connection. The events are from its first message.
    Accepted(Key, Box<Open>, Vec<Event<ZooKeeper>>),
    Received(Key, u64, Vec<Event<ZooKeeper>>),
    Ended(Key, u64),
    /// The previous process had an alarm about the tree at this zxid.
    StoredAlarm(Zxid),
    /// Whether the leader of this epoch had an equal tree at this zxid.
    Compared(Epoch, Zxid, bool),
    Inspect(oneshot::Sender<AuditView>),
}

/// This server's connections to ZooKeeper servers.
pub(crate) struct Ports {
    context: Rc<Context>,
    connections: BTreeMap<Key, Connection>,
    /// The latest notification for each server. A new connection starts with it.
    notifications: BTreeMap<ServerId, Vec<u8>>,
    /// The tasks that accept callers, for the quorum port and for the election port.
    listeners: Vec<(Endpoint, AbortHandle)>,
}

impl Ports {
    /// Listens on this server's two ports.
    pub(crate) async fn open(
        config: &Config,
        members: &Members,
        queue: Controls,
    ) -> Result<Self, RunError> {
        let context = Rc::new(Context {
            me: config.my_id,
            members: members.servers().clone().into(),
            joiners: config.service.reconfig.then(RefCell::default),
            listens_on_all_ips: config.peers.listen_on_all_ips,
            security: Security::reloading(config.peers.credentials.as_ref())?,
            read_timeout: config.tick_time * config.init_limit,
            queue,
            errors: Default::default(),
        });
        let mut listeners = Vec::new();
        for is_election in [false, true] {
            let own = context.own_address(is_election)?;
            let listener = TcpListener::bind((own.host.as_str(), own.port)).await;
            let listener = listener.map_err(|error| RunError::ZooKeeperPort(own.clone(), error))?;
            let task = spawn_local(Rc::clone(&context).listen(listener, is_election));
            listeners.push((own, task.abort_handle()));
        }
        super::comparison::start(&context, config.into())?;
        let polling = Rc::clone(&context);
        spawn_local(async move {
            loop {
                sleep(POLL_INTERVAL).await;
                polling.report(Report::Poll).await;
            }
        });
        Ok(Self {
            context,
            connections: BTreeMap::new(),
            notifications: BTreeMap::new(),
            listeners,
        })
    }

    /// Uses these addresses from now on, and moves this server's ports if necessary.
    pub(crate) fn set_members(&mut self, servers: &BTreeMap<ServerId, PeerAddress>) {
        // A removed server can still be needed until all servers know of its removal.
        self.context.members.borrow_mut().extend(servers.clone());
        for (is_election, (bound, task)) in [false, true].into_iter().zip(&mut self.listeners) {
            if let Ok(own) = self.context.own_address(is_election)
                && own != *bound
                && !(bound.is_wildcard() && own.port == bound.port)
            {
                task.abort();
                bound.clone_from(&own);
                *task =
                    spawn_local(Rc::clone(&self.context).rebind(own, is_election)).abort_handle();
            }
        }
    }

    pub(crate) fn act(&mut self, action: Action) {
        let (key, outgoing) = match action {
            Action::Notify(peer, notification, list) => {
                let key = Key::Election(peer);
                let bytes = wire::notification(notification, list.as_ref());
                self.notifications.insert(peer, bytes.clone());
                if !self.connections.contains_key(&key) {
                    return self.start(key, None);
                }
                (key, Outgoing::Bytes(bytes))
            }
            Action::Dial(leader) => return self.start(Key::Quorum(Link::Leader(leader)), None),
            Action::Send(link, packet) => (Key::Quorum(link), Outgoing::Packet(packet)),
            Action::Forward(to, bytes) => (Key::Quorum(Link::Leader(to)), Outgoing::Bytes(bytes)),
            Action::Close(link) => return drop(self.connections.remove(&Key::Quorum(link))),
        };
        self.send(key, outgoing);
    }

    fn send(&self, key: Key, outgoing: Outgoing) {
        if let Some(connection) = self.connections.get(&key) {
            // If the task has ended, it has already queued the report of that.
            let _ = connection.outgoing.send(outgoing);
        }
    }

    /// Starts the task of an accepted connection, or of one that must be dialed.
    fn start(&mut self, key: Key, open: Option<Open>) {
        static SERIAL: AtomicU64 = AtomicU64::new(0);
        let serial = SERIAL.fetch_add(1, Ordering::Relaxed);
        let (outgoing, queue) = mpsc::unbounded_channel();
        let task = Task {
            context: Rc::clone(&self.context),
            key,
            serial,
        };
        let connection = Connection {
            serial,
            outgoing,
            task: spawn_local(task.run(open, queue)).abort_handle(),
        };
        self.connections.insert(key, connection);
        if let Key::Election(peer) = key
            && let Some(bytes) = self.notifications.get(&peer)
        {
            self.send(key, Outgoing::Bytes(bytes.clone()));
        }
    }
}

/// Handles a task's report. Ignores those of a connection that the loop has dropped.
pub(crate) fn on_report(server: &mut Server, report: Report) {
    server.update_clock();
    match report {
        Report::Poll => server.on_zookeeper(Event::Poll),
        Report::Accepted(key, open, events) => {
            end_connection(server, key);
            let ports = ports(server);
            // Of two servers, the one with the higher id opens the connection for their election.
            let must_call_back = matches!(key, Key::Election(peer) if peer < ports.context.me);
            ports.start(key, (!must_call_back).then_some(*open));
            events.into_iter().for_each(|it| server.on_zookeeper(it));
        }
        Report::Received(key, serial, events) => {
            for event in events {
                if is_open(server, key, serial) {
                    server.on_zookeeper(event);
                }
            }
        }
        Report::Ended(key, serial) if is_open(server, key, serial) => end_connection(server, key),
        Report::Ended(..) => {}
        Report::StoredAlarm(zxid) => audit(server).restore_alarm(zxid),
        Report::Compared(epoch, zxid, is_equal) => audit(server).on_compared(epoch, zxid, is_equal),
        Report::Inspect(reply) => drop(reply.send(server.audit_view())),
    }
    // The ZooKeeper servers count as links.
    server.process_peer_messages();
}

fn audit(server: &mut Server) -> &mut Audit {
    let migration = server.migration.as_mut();
    &mut migration.expect("only a migration opens the ports").audit
}

fn ports(server: &mut Server) -> &mut Ports {
    (server.io.zookeeper.as_mut()).expect("only the tasks of open ports call this")
}

/// Forgets the connection with this key, if there is one, and notifies the gateway.
fn end_connection(server: &mut Server, key: Key) {
    if ports(server).connections.remove(&key).is_some() {
        let event = match key {
            Key::Election(peer) => Event::Disconnected(peer),
            Key::Quorum(link) => Event::Closed(link),
        };
        server.on_zookeeper(event);
    }
}

impl Context {
    pub(super) fn address(&self, id: ServerId, is_election: bool) -> io::Result<Endpoint> {
        let members = self.members.borrow();
        let line = members.get(&id);
        if let (None, true, Some(joiners)) = (line, is_election, &self.joiners)
            && let Some(address) = joiners.borrow().get(&id)
        {
            return Ok(address.clone());
        }
        let line = line.ok_or_else(|| io::Error::other(format!("server {id} is not a member")))?;
        let mut address = line.peer().clone();
        if is_election {
            address.port = line.addresses[0].election_port;
        }
        Ok(address)
    }

    /// Returns the address on which this server listens.
    fn own_address(&self, is_election: bool) -> io::Result<Endpoint> {
        let mut own = self.address(self.me, is_election)?;
        if self.listens_on_all_ips {
            own.host = "0.0.0.0".to_owned();
        }
        Ok(own)
    }

    /// Listens at a new address as soon as that is possible.
    async fn rebind(self: Rc<Self>, own: Endpoint, is_election: bool) {
        loop {
            match TcpListener::bind((own.host.as_str(), own.port)).await {
                Ok(listener) => return self.listen(listener, is_election).await,
                Err(error) => {
                    tracing::warn!(address = %own, %error, "cannot listen for ZooKeeper servers")
                }
            }
            sleep(OPEN_TIMEOUT).await;
        }
    }

    /// Queues a report at once. The result completes when the event loop has handled the report or
    /// has ended. Waiting for it limits the data in the queue.
    pub(super) fn report(&self, report: Report) -> impl Future<Output = ()> {
        let (done, finished) = oneshot::channel();
        let _ = self.queue.send(Control::ZooKeeper(report, done));
        async { finished.await.unwrap_or_default() }
    }

    async fn listen(self: Rc<Self>, listener: TcpListener, is_election: bool) {
        let callers = Arc::new(Semaphore::new(MAX_CALLERS));
        while let Ok(permit) = Arc::clone(&callers).acquire_owned().await {
            let Ok((socket, from)) = listener.accept().await else {
                sleep(DIAL_INTERVAL).await; // The process may have run out of descriptors.
                continue;
            };
            let context = Rc::clone(&self);
            spawn_local(async move {
                match limit(OPEN_TIMEOUT, context.identify(socket, is_election)).await {
                    Ok(accepted) => context.report(accepted).await,
                    Err(error) => log(&from.to_string(), &error),
                }
                drop(permit);
            });
        }
    }

    /// Reads the first message of an accepted connection, which names the caller.
    async fn identify(&self, socket: TcpStream, is_election: bool) -> io::Result<Report> {
        let (mut stream, caller) = self.security.accept(socket).await?;
        let mut decoder = Decoder::default();
        let mut events = Vec::new();
        let mut first = (&mut stream).take(MAX_INTRODUCTION_BYTES);
        let (id, key) = loop {
            read(&mut first, &mut decoder, &mut [0; 512]).await?;
            if is_election && let Some((id, address)) = decoder.greeting().map_err(malformed)? {
                // The limit on the id also limits the number of connections.
                if let (Some(joiners), Some(address), Ok(_)) =
                    (&self.joiners, address, u8::try_from(id.0))
                {
                    joiners.borrow_mut().insert(id, address);
                }
                break (id, Key::Election(id));
            }
            if !is_election && let Some(frame) = decoder.frame(false).map_err(malformed)? {
                let Frame::Packet(packet @ Packet::Info { id, .. }) = frame else {
                    return Err(io::Error::other("the first packet is not FOLLOWERINFO"));
                };
                events.push(Event::Received(Link::Follower(id), packet));
                break (id, Key::Quorum(Link::Follower(id)));
            }
        };
        if id == self.me {
            return Err(io::Error::other("the caller has the id of this server"));
        }
        // Both ports admit the same servers. One that knows this leader but is rejected by its
        // quorum port would try again without a pause.
        caller.verify(&self.address(id, true)?.host)?;
        Ok(Report::Accepted(key, Box::new((stream, decoder)), events))
    }
}

/// The task of one connection.
struct Task {
    context: Rc<Context>,
    key: Key,
    serial: u64,
}

impl Task {
    async fn run(self, open: Option<Open>, queue: mpsc::UnboundedReceiver<Outgoing>) {
        let exchange = async {
            let (stream, decoder) = match open {
                Some(open) => open,
                None => (self.dial().await?, Decoder::default()),
            };
            let (reader, writer) = tokio::io::split(stream);
            tokio::select! {
                ended = self.receive(reader, decoder) => ended,
                ended = write(BufWriter::new(writer), queue) => ended,
            }
        };
        if let Err(error) = exchange.await {
            let previous = (self.context.errors.borrow_mut()).insert(self.key, error.to_string());
            if previous != Some(error.to_string()) {
                log(&format!("server {}", self.peer()), &error);
            }
        }
        let ended = Report::Ended(self.key, self.serial);
        self.context.report(ended).await;
    }

    fn peer(&self) -> ServerId {
        match self.key {
            Key::Election(id) | Key::Quorum(Link::Leader(id) | Link::Follower(id)) => id,
        }
    }

    async fn report(&self, events: Vec<Event<ZooKeeper>>) {
        let received = Report::Received(self.key, self.serial, events);
        self.context.report(received).await;
    }

    async fn dial(&self) -> io::Result<Stream> {
        let context = &self.context;
        let is_election = matches!(self.key, Key::Election(_));
        let open = async || {
            // A reconfiguration can change the address between two attempts.
            let address = context.address(self.peer(), is_election)?;
            let connecting = TcpStream::connect((address.host.as_str(), address.port));
            let socket = limit(OPEN_TIMEOUT, connecting).await?;
            io::Result::Ok((address, socket))
        };
        if is_election {
            let (address, socket) = open().await?;
            let mut stream =
                limit(OPEN_TIMEOUT, context.security.connect(&address, socket)).await?;
            let own = context.address(context.me, true)?.to_string();
            stream.write_all(&wire::greeting(context.me, &own)).await?;
            stream.flush().await?;
            return Ok(stream);
        }
        // A new leader opens its port first, and loads its data before it accepts connections.
        loop {
            match open().await {
                Ok((address, socket)) => {
                    self.report(vec![Event::Connected(self.peer())]).await;
                    return limit(
                        context.read_timeout,
                        context.security.connect(&address, socket),
                    )
                    .await;
                }
                Err(error) if is_routine(&error) => sleep(DIAL_INTERVAL).await,
                Err(error) => {
                    log(&format!("server {}", self.peer()), &error);
                    sleep(POLL_INTERVAL).await;
                }
            }
        }
    }

    async fn receive(
        &self,
        mut reader: impl AsyncRead + Unpin,
        mut decoder: Decoder,
    ) -> io::Result<()> {
        let mut buffer = vec![0; READ_BYTES];
        loop {
            let mut events = Vec::new();
            let decoded = self.decode(&mut decoder, &mut events).await;
            if !events.is_empty() {
                self.context.errors.borrow_mut().remove(&self.key);
                self.report(events).await;
            }
            decoded?;
            let more = read(&mut reader, &mut decoder, &mut buffer);
            match self.key {
                Key::Election(_) => more.await?,
                Key::Quorum(_) => limit(self.context.read_timeout, more).await?,
            }
        }
    }

    /// Decodes the complete messages that have arrived.
    async fn decode(
        &self,
        decoder: &mut Decoder,
        events: &mut Vec<Event<ZooKeeper>>,
    ) -> io::Result<()> {
        let Key::Quorum(link) = self.key else {
            while let Some((notification, list)) = decoder.notification().map_err(malformed)? {
                events.extend(list.map(|list| match notification {
                    Some(notification) => Event::Notified(self.peer(), notification, list),
                    None => Event::Activated(list),
                }));
            }
            return Ok(());
        };
        let is_from_leader = matches!(link, Link::Leader(_));
        while let Some(frame) = decoder.frame(is_from_leader).map_err(malformed)? {
            let packet = match frame {
                Frame::Packet(packet) => packet,
                Frame::Snapshot(it) => spawn_blocking(|| it.decode()).await?.map_err(malformed)?,
                Frame::Ignored => continue,
            };
            events.push(Event::Received(link, packet));
        }
        Ok(())
    }
}

fn is_open(server: &mut Server, key: Key, serial: u64) -> bool {
    (ports(server).connections.get(&key)).is_some_and(|it| it.serial == serial)
}

pub(super) async fn read(
    reader: &mut (impl AsyncRead + Unpin),
    decoder: &mut Decoder,
    buffer: &mut [u8],
) -> io::Result<()> {
    match reader.read(buffer).await? {
        0 => return Err(io::ErrorKind::UnexpectedEof.into()),
        count => decoder.extend(&buffer[..count]),
    }
    Ok(())
}

async fn write(
    mut writer: impl AsyncWriteExt + Unpin,
    mut queue: mpsc::UnboundedReceiver<Outgoing>,
) -> io::Result<()> {
    while let Some(outgoing) = queue.recv().await {
        let bytes = match outgoing {
            Outgoing::Bytes(bytes) => bytes,
            Outgoing::Packet(it @ Packet::Snap(_)) => {
                spawn_blocking(move || wire::packet(&it)).await?
            }
            Outgoing::Packet(packet) => wire::packet(&packet),
        };
        writer.write_all(&bytes).await?;
        if queue.is_empty() {
            writer.flush().await?;
        }
    }
    Ok(())
}

pub(super) async fn limit<T>(
    time: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    timeout(time, work).await?
}

pub(super) fn malformed(error: WireError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// Returns whether an error only shows that the other server has stopped or changed its role.
fn is_routine(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    [
        BrokenPipe,
        ConnectionRefused,
        ConnectionReset,
        UnexpectedEof,
    ]
    .contains(&error.kind())
}

fn log(peer: &str, error: &io::Error) {
    if is_routine(error) {
        tracing::debug!(peer, %error, "ZooKeeper connection ended");
    } else {
        tracing::warn!(peer, %error, "ZooKeeper connection failed");
    }
}
