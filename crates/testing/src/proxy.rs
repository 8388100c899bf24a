//! The proxy between clients and servers, which injects the faults of connections.
//!
//! The proxy forwards whole messages of ZooKeeper's protocol. It learns the session of each
//! connection from the handshake. Anything else, such as a four-letter command, passes unchanged.

use keepright_client::wire::Credentials;
use keepright_data::jute;
use keepright_data::jute::{MultiResult, Request, Response};
use keepright_data::znode::SessionId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout_at};

/// The size of the length that precedes each message.
const PREFIX_BYTES: usize = 4;
/// A first message above this size is not a handshake.
const MAX_HANDSHAKE_BYTES: u32 = 1 << 10;
/// The number of delayed messages of a connection at which the proxy stops reading from the server.
const MAX_DELAYED_MESSAGES: usize = 1024;

/// Selects writes. A write is a `create`, `delete`, `setData` or `setACL`, or a `multi` with one of
/// these. The default selects all writes.
#[derive(Clone, Debug, Default)]
pub struct WriteFilter {
    /// Selects only the writes of this session.
    pub session: Option<i64>,
    /// Selects only the writes to this znode and to those below it. The path includes any chroot.
    pub path: Option<String>,
}

impl WriteFilter {
    fn selects(&self, session: SessionId, request: &Request) -> bool {
        let path = match (request, request.path()) {
            (Request::Multi(all), _) => return all.iter().any(|it| self.selects(session, it)),
            (_, Some(path)) if request.class().is_write() => path,
            _ => return false,
        };
        let parent = self.path.as_deref().unwrap_or("/").trim_end_matches('/');
        let rest = path.strip_prefix(parent);
        self.session.is_none_or(|id| id == session.0)
            && rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// The connections that pass through the proxy, and the faults that apply to them.
#[derive(Default)]
pub(crate) struct Traffic {
    next_connection: u64,
    connections: BTreeMap<u64, Connection>,
    /// Every session that a server has granted.
    pub(crate) sessions: BTreeMap<SessionId, Session>,
    /// The sessions whose handshakes are rejected.
    pub(crate) blocked: BTreeSet<SessionId>,
    /// The delay of each session's responses. The key `None` applies to all other sessions.
    pub(crate) delays: BTreeMap<Option<SessionId>, Duration>,
    /// Wakes the connections that hold back a message, when `delays` changes.
    pub(crate) delay_changed: Arc<Notify>,
    /// Each filter drops the response to one write, and is then removed.
    pub(crate) drops: Vec<WriteFilter>,
}

/// The data with which a session can be resumed.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) credentials: Credentials,
    pub(crate) timeout_ms: i32,
    /// The server to which the client has connected last.
    pub(crate) server: u64,
}

struct Connection {
    server: u64,
    /// The session that the client has requested or received. It is 0 until a new one is granted.
    session: SessionId,
    client: std::net::TcpStream,
    /// The requests that a filter selects and that have no response yet, by xid.
    selected: BTreeMap<i32, Request>,
}

impl Traffic {
    /// Returns the sessions that have a connection, each with its server.
    pub(crate) fn connected(&self) -> BTreeMap<SessionId, u64> {
        let all = self.connections.values().map(|it| (it.session, it.server));
        all.filter(|(id, _)| self.sessions.contains_key(id))
            .collect()
    }

    /// Closes the connections of a session.
    pub(crate) fn disconnect(&mut self, session: SessionId) {
        self.connections.retain(|_, it| it.session != session);
    }

    /// Registers a connection that begins with this handshake. Returns its number, or `None` if
    /// the session is blocked.
    fn admit(&mut self, server: u64, client: std::net::TcpStream, handshake: &[u8]) -> Option<u64> {
        let session = jute::decode_connect(handshake).map_or(SessionId(0), |it| it.session);
        if self.blocked.contains(&session) {
            return None;
        }
        self.next_connection += 1;
        let connection = Connection {
            server,
            session,
            client,
            selected: BTreeMap::new(),
        };
        self.connections.insert(self.next_connection, connection);
        Some(self.next_connection)
    }

    /// Records a request. Returns `None` if the connection has been closed.
    fn on_request(&mut self, number: u64, message: &[u8]) -> Option<()> {
        let connection = self.connections.get_mut(&number)?;
        if !self.drops.is_empty()
            && let Ok((xid, request)) = jute::decode_request(message)
            && (self.drops.iter()).any(|it| it.selects(connection.session, &request))
        {
            connection.selected.insert(xid, request);
        }
        Some(())
    }

    /// Records the session that the server has granted.
    fn on_handshake_response(&mut self, number: u64, message: &[u8]) {
        if let Some(connection) = self.connections.get_mut(&number)
            && let Ok(response) = jute::decode_connect_response(message)
            && response.session != SessionId(0)
        {
            let id = response.session;
            let password = response.password;
            connection.session = id;
            let session = Session {
                credentials: Credentials { id, password },
                timeout_ms: response.timeout_ms,
                server: connection.server,
            };
            self.sessions.insert(id, session);
        }
    }

    /// Returns the session of a message from the server, or `None` if the connection must end.
    fn on_response(&mut self, number: u64, message: &[u8]) -> Option<SessionId> {
        let connection = self.connections.get_mut(&number)?;
        let session = connection.session;
        if let Some(xid) = message.first_chunk().copied().map(i32::from_be_bytes)
            && let Some(request) = connection.selected.remove(&xid)
            && has_succeeded(message, &request)
            && let Some(index) = (self.drops.iter()).position(|it| it.selects(session, &request))
        {
            self.drops.remove(index);
            return None;
        }
        Some(session)
    }

    /// Returns the current delay of the messages to a session's client.
    fn delay(&self, session: SessionId) -> Duration {
        let delay = self.delays.get(&Some(session)).or(self.delays.get(&None));
        delay.copied().unwrap_or_default()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The connection's task then reads the end of the stream, and ends too.
        let _ = self.client.shutdown(Shutdown::Both);
    }
}

/// Returns whether a response reports that its write is committed.
fn has_succeeded(message: &[u8], request: &Request) -> bool {
    let is_error = |it: &MultiResult| matches!(it, MultiResult::Error(_));
    match jute::decode_reply(message, request).map(|reply| reply.result) {
        Ok(Ok(Response::Multi(results))) => !results.iter().any(is_error),
        result => matches!(result, Ok(Ok(_))),
    }
}

/// The proxy of all servers. Dropping it closes all connections.
pub(crate) struct Proxy {
    pub(crate) traffic: Arc<Mutex<Traffic>>,
    runtime: tokio::runtime::Handle,
    /// The proxy's thread, which ends when the sender is dropped.
    thread: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
}

/// The listener for the clients of one server. Dropping it closes the listener.
pub(crate) struct Route {
    stop: Option<oneshot::Sender<()>>,
    /// Disconnects when the listener is closed.
    closed: std::sync::mpsc::Receiver<()>,
}

impl Proxy {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        let thread = thread::Builder::new().name("proxy".to_owned());
        let thread = thread.spawn(move || runtime.block_on(stopped).unwrap_or_default())?;
        Ok(Self {
            traffic: Arc::default(),
            runtime: handle,
            thread: Some((stop, thread)),
        })
    }

    /// Forwards the connections of `listener` to the server with this id and address.
    pub(crate) fn route(
        &self,
        server: u64,
        listener: std::net::TcpListener,
        address: SocketAddr,
    ) -> io::Result<Route> {
        let _context = self.runtime.enter();
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let traffic = Arc::clone(&self.traffic);
        let (stop, stopped) = oneshot::channel();
        let (is_open, closed) = std::sync::mpsc::channel();
        let accept = async move {
            loop {
                let client = accept(&listener).await;
                let traffic = Arc::clone(&traffic);
                tokio::spawn(async move { serve(&traffic, server, client, address).await });
            }
        };
        tokio::spawn(async move {
            tokio::select! {
                () = accept => {}
                _ = stopped => {}
            }
            drop(is_open);
        });
        let stop = Some(stop);
        Ok(Route { stop, closed })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.thread.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}

impl Drop for Route {
    fn drop(&mut self) {
        self.stop = None;
        let _ = self.closed.recv();
    }
}

/// Returns the next connection of a listener.
pub(crate) async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            // The usual cause is a lack of file descriptors. Retrying at once would spin.
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

/// Forwards one connection until either side or a fault ends it.
async fn serve(
    traffic: &Mutex<Traffic>,
    id: u64,
    client: TcpStream,
    address: SocketAddr,
) -> io::Result<()> {
    let handle = client.into_std()?;
    let mut client = TcpStream::from_std(handle.try_clone()?)?;
    let mut server = TcpStream::connect(address).await?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let length = tokio::select! {
        length = client.read_u32() => length?,
        // The server sends nothing first, so it has closed the connection.
        _ = server.read_u8() => return Ok(()),
    };
    if length > MAX_HANDSHAKE_BYTES {
        server.write_u32(length).await?;
        return copy_bidirectional(&mut client, &mut server).await.map(drop);
    }
    let handshake = read_rest(&mut client, length).await?;
    let Some(number) = traffic.lock().admit(id, handle, &handshake[PREFIX_BYTES..]) else {
        return Ok(());
    };
    let (requests, to_client) = client.split();
    let (responses, mut to_server) = server.split();
    let forward_requests = async {
        let mut requests = BufReader::new(requests);
        let mut frame = handshake;
        // If the server has closed the connection, its last responses are still delivered.
        while to_server.write_all(&frame).await.is_ok() {
            frame = read_frame(&mut requests).await?;
            let open = traffic.lock().on_request(number, &frame[PREFIX_BYTES..]);
            open.ok_or(ErrorKind::ConnectionAborted)?;
        }
        std::future::pending().await
    };
    let result = tokio::select! {
        result = forward_requests => result,
        result = forward_responses(traffic, number, responses, to_client) => result,
    };
    traffic.lock().connections.remove(&number);
    result
}

/// Forwards the messages from the server in order, each after its delay.
async fn forward_responses(
    traffic: &Mutex<Traffic>,
    number: u64,
    server: ReadHalf<'_>,
    mut client: WriteHalf<'_>,
) -> io::Result<()> {
    let (queue, mut delayed) = mpsc::channel(MAX_DELAYED_MESSAGES);
    let read = async move {
        let mut server = BufReader::new(server);
        let mut frame = read_frame(&mut server).await.ok()?;
        (traffic.lock()).on_handshake_response(number, &frame[PREFIX_BYTES..]);
        loop {
            let session = traffic.lock().on_response(number, &frame[PREFIX_BYTES..])?;
            queue.send((session, Instant::now(), frame)).await.ok()?;
            frame = read_frame(&mut server).await.ok()?;
        }
    };
    let write = async move {
        let delay_changed = Arc::clone(&traffic.lock().delay_changed);
        while let Some((session, arrived, frame)) = delayed.recv().await {
            loop {
                let changed = delay_changed.notified();
                let due = arrived + traffic.lock().delay(session);
                if due <= Instant::now() || timeout_at(due, changed).await.is_err() {
                    break;
                }
            }
            client.write_all(&frame).await?;
        }
        Ok(())
    };
    let (_, written): (Option<()>, _) = tokio::join!(read, write);
    written
}

/// Reads a message, and returns it with its length prefix.
async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await?;
    read_rest(stream, length).await
}

/// Reads a message whose length has been read. A false length allocates no memory.
async fn read_rest(stream: &mut (impl AsyncRead + Unpin), length: u32) -> io::Result<Vec<u8>> {
    let mut frame = length.to_be_bytes().to_vec();
    let read = stream.take(length.into()).read_to_end(&mut frame).await?;
    if read < length as usize {
        return Err(ErrorKind::UnexpectedEof.into());
    }
    Ok(frame)
}
