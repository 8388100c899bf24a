//! A session that survives the loss of its connection.
//!
//! A background thread sends pings and reconnects to another server when the connection breaks, so
//! the session stays alive while the program waits for user input. The thread never sends a request
//! twice. If a reply is lost, the caller gets [`RequestError::ConnectionLoss`]. The thread never
//! sends a request that has failed with [`RequestError::NotConnected`].

use crate::connector::{Connector, Stream};
use crate::wire::{CONNECT_TIMEOUT, Credentials, send, take_frame, with_timeout};
use bytes::BytesMut;
use keepright_data::jute::{
    EventType, Request, Response, SetWatches, WatchEvent, decode_event, decode_reply,
    decode_reply_header, encode_request,
};
use keepright_data::members::Endpoint;
use keepright_data::znode::{ErrorCode, SessionId};
use keepright_types::Zxid;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;
use tokio::io::{AsyncReadExt, split};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until};

/// The pause after each pass over the list of servers.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long [`Session::close`] waits for the server's reply, at most.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

// The xids that ZooKeeper reserves for messages outside the sequence of requests.
const NOTIFICATION_XID: i32 = -1;
const PING_XID: i32 = -2;
const AUTH_XID: i32 = -4;
const SET_WATCHES_XID: i32 = -8;

/// The reason why a request has no successful response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The server replied with an error code.
    #[error("the server rejected the request: {0:?}")]
    Rejected(ErrorCode),
    /// The request was sent, but the connection broke or the timeout passed before the reply
    /// arrived. The request may or may not take effect.
    #[error("the connection was lost")]
    ConnectionLoss,
    /// The request could not be sent within the timeout, and it will never be sent. The field
    /// describes the last failed connection attempt.
    #[error("not connected: {0}")]
    NotConnected(String),
}

/// An event that is not the response to a request.
#[derive(Debug)]
pub enum SessionEvent {
    /// A watch fired.
    Watch(WatchEvent),
    /// The session expired, and its ephemeral znodes are gone. The client opens a new session.
    Expired,
    /// The connection broke. The client tries the next server.
    Disconnected,
    /// The client connected to this server.
    Connected(Endpoint),
}

/// A callback for session events. It runs on the session's background thread.
pub type Listener = Box<dyn FnMut(SessionEvent) + Send>;

type CallResult = Result<Response, RequestError>;

/// A request and the channel on which its caller waits.
struct Call {
    request: Request,
    result: mpsc::Sender<CallResult>,
    /// Decides whether the request is sent. The background thread sets this flag before it sends
    /// the request, and the caller sets it when it stops waiting. The first of them wins.
    is_claimed: Arc<AtomicBool>,
}

/// An open session. [`Session::close`] ends it at once. A dropped session expires after its
/// timeout.
pub struct Session {
    calls: UnboundedSender<Call>,
    shared: Arc<Mutex<Shared>>,
    request_timeout: Duration,
}

/// The state that the background thread shares with the caller's thread.
#[derive(Default)]
struct Shared {
    id: SessionId,
    /// The reason why the last connection attempt failed.
    last_error: String,
    /// The highest zxid in a reply.
    last_zxid_seen: Zxid,
}

impl Session {
    /// Starts to connect in the background and returns immediately.
    ///
    /// `request_timeout` limits how long each call waits for its reply.
    ///
    /// # Errors
    ///
    /// Returns an error if the background thread or its runtime cannot be created.
    pub fn open(
        servers: &[Endpoint],
        connector: Connector,
        request_timeout: Duration,
        listener: Listener,
    ) -> io::Result<Self> {
        let runtime = crate::runtime()?;
        let (calls, receiver) = unbounded_channel();
        let shared = Arc::<Mutex<Shared>>::default();
        let driver = Driver {
            connector,
            listener,
            shared: Arc::clone(&shared),
            credentials: Credentials::default(),
            session_timeout: Duration::ZERO,
            is_closing: false,
            xid: 0,
            auth_requests: Vec::new(),
            watches: SetWatches::default(),
        };
        let run = driver.run(servers.to_vec(), receiver);
        let thread = thread::Builder::new().name("session".to_owned());
        thread.spawn(move || runtime.block_on(run))?;
        Ok(Self {
            calls,
            shared,
            request_timeout,
        })
    }

    /// Sends a request and waits for its response.
    ///
    /// # Errors
    ///
    /// Returns an error if the server rejects the request or no reply arrives.
    pub fn call(&self, request: Request) -> CallResult {
        let mut results = self.call_all([request]);
        results.pop().unwrap_or(Err(RequestError::ConnectionLoss))
    }

    /// Pipelines the requests and returns their results in the same order. If one request gets no
    /// reply, the call does not wait for the later ones.
    pub fn call_all(&self, requests: impl IntoIterator<Item = Request>) -> Vec<CallResult> {
        let send = |request| {
            let (result, receiver) = mpsc::channel();
            let claim = Arc::<AtomicBool>::default();
            let is_claimed = Arc::clone(&claim);
            // If the thread has ended, the wait below reports the failure.
            let _ = self.calls.send(Call {
                request,
                result,
                is_claimed,
            });
            (receiver, claim)
        };
        let pending: Vec<_> = requests.into_iter().map(send).collect();
        let mut timeout = self.request_timeout;
        let results = pending.iter().map(|(receiver, is_claimed)| {
            receiver.recv_timeout(timeout).unwrap_or_else(|_| {
                timeout = Duration::ZERO;
                if is_claimed.swap(true, Ordering::Relaxed) {
                    return Err(RequestError::ConnectionLoss);
                }
                Err(RequestError::NotConnected(
                    self.shared.lock().last_error.clone(),
                ))
            })
        });
        results.collect()
    }

    /// Returns the id of the server that opened the session: the top byte of the session id.
    pub fn server_id(&self) -> Option<u8> {
        let SessionId(id) = self.shared.lock().id;
        (id != 0).then_some((id >> 56) as u8)
    }

    /// Ends the session, which deletes its ephemeral znodes.
    pub fn close(mut self) {
        if self.shared.lock().id == SessionId(0) {
            return;
        }
        // If the request fails, the session expires after its timeout.
        self.request_timeout = self.request_timeout.min(CLOSE_TIMEOUT);
        let _ = self.call(Request::CloseSession);
    }
}

/// The state of the background thread.
struct Driver {
    connector: Connector,
    listener: Listener,
    shared: Arc<Mutex<Shared>>,
    credentials: Credentials,
    session_timeout: Duration,
    /// Whether a request to close the session has been sent.
    is_closing: bool,
    xid: i32,
    /// The accepted authentication requests. Each new connection repeats them.
    auth_requests: Vec<Request>,
    /// The active watches. Each new connection registers them again.
    watches: SetWatches,
}

impl Driver {
    /// Connects to one server after another until the session is closed or dropped.
    async fn run(mut self, servers: Vec<Endpoint>, mut calls: UnboundedReceiver<Call>) {
        for (index, server) in servers.iter().enumerate().cycle() {
            if calls.is_closed() {
                return;
            }
            match with_timeout(CONNECT_TIMEOUT, self.connect(server)).await {
                Ok(stream) => {
                    (self.listener)(SessionEvent::Connected(server.clone()));
                    // The server closes the connection when it closes the session.
                    if self.serve(stream, &mut calls).await.is_ok() || self.is_closing {
                        return;
                    }
                    (self.listener)(SessionEvent::Disconnected);
                }
                Err(error) => self.shared.lock().last_error = format!("{server}: {error}"),
            }
            if index + 1 == servers.len() {
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// Opens or resumes the session on a server, and restores authentication and watches.
    async fn connect(&mut self, server: &Endpoint) -> io::Result<Stream> {
        let last_zxid_seen = self.shared.lock().last_zxid_seen;
        let connector = &self.connector;
        let credentials = &mut self.credentials;
        let open = connector.open_session(server, credentials, last_zxid_seen);
        let (mut stream, session_timeout) = open.await.inspect_err(|error| {
            if error.kind() == ErrorKind::NotFound {
                self.watches = SetWatches::default();
                (self.listener)(SessionEvent::Expired);
            }
        })?;
        self.session_timeout = session_timeout;
        self.shared.lock().id = self.credentials.id;
        for request in &self.auth_requests {
            send(&mut stream, &encode_request(AUTH_XID, request)).await?;
        }
        if self.watches != SetWatches::default() {
            let request = Request::SetWatches(SetWatches {
                relative_zxid: last_zxid_seen,
                ..self.watches.clone()
            });
            send(&mut stream, &encode_request(SET_WATCHES_XID, &request)).await?;
        }
        Ok(stream)
    }

    /// Relays requests and replies. Returns `Ok` when the [`Session`] is dropped, and an error when
    /// the connection breaks.
    async fn serve(&mut self, link: Stream, calls: &mut UnboundedReceiver<Call>) -> io::Result<()> {
        // When these calls are dropped, their callers report a connection loss.
        let mut pending = VecDeque::new();
        let (mut reader, mut writer) = split(link);
        let mut received = BytesMut::new();
        let mut last_received = Instant::now();
        let mut next_ping = last_received + self.session_timeout / 3;
        loop {
            tokio::select! {
                read = reader.read_buf(&mut received) => {
                    if read? == 0 {
                        return Err(ErrorKind::UnexpectedEof.into());
                    }
                    last_received = Instant::now();
                    while let Some(message) = take_frame(&mut received)? {
                        self.on_message(&message, &mut pending)?;
                    }
                }
                call = calls.recv() => {
                    let Some(call) = call else { return Ok(()) };
                    if call.is_claimed.swap(true, Ordering::Relaxed) {
                        continue; // The caller has reported that the request was not sent.
                    }
                    self.xid = self.xid.wrapping_add(1) & i32::MAX;
                    let frame = encode_request(self.xid, &call.request);
                    self.is_closing |= call.request == Request::CloseSession;
                    pending.push_back(call);
                    send(&mut writer, &frame).await?;
                }
                () = sleep_until(next_ping) => {
                    if last_received.elapsed() > self.session_timeout * 2 / 3 {
                        return Err(ErrorKind::TimedOut.into());
                    }
                    next_ping = Instant::now() + self.session_timeout / 3;
                    send(&mut writer, &encode_request(PING_XID, &Request::Ping)).await?;
                }
            }
        }
    }

    fn on_message(&mut self, message: &[u8], pending: &mut VecDeque<Call>) -> io::Result<()> {
        let (xid, zxid, _) = decode_reply_header(message).map_err(io::Error::other)?;
        match xid {
            NOTIFICATION_XID => {
                let event = decode_event(message).map_err(io::Error::other)?;
                self.remove_fired_watches(&event);
                (self.listener)(SessionEvent::Watch(event));
            }
            PING_XID | AUTH_XID | SET_WATCHES_XID => {}
            _ => {
                let call = pending.pop_front().ok_or(ErrorKind::InvalidData)?;
                // Some replies carry -1 instead of a zxid.
                if i64::try_from(zxid.0).is_ok() {
                    let mut shared = self.shared.lock();
                    shared.last_zxid_seen = shared.last_zxid_seen.max(zxid);
                }
                let reply = decode_reply(message, &call.request).map_err(io::Error::other)?;
                self.record_for_reconnect(&call.request, &reply.result);
                // The caller may have timed out.
                let _ = call
                    .result
                    .send(reply.result.map_err(RequestError::Rejected));
            }
        }
        Ok(())
    }

    /// Records the authentication and the watches that the next connection must restore.
    fn record_for_reconnect(&mut self, request: &Request, result: &Result<Response, ErrorCode>) {
        let SetWatches {
            data,
            exists,
            children,
            persistent,
            recursive,
            ..
        } = &mut self.watches;
        let (list, path) = match (request, result) {
            (Request::Auth { .. }, Ok(_)) => return self.auth_requests.push(request.clone()),
            (Request::GetData { path, watch: true }, Ok(_)) => (data, path),
            (Request::Exists { path, watch: true }, Ok(_)) => (data, path),
            (Request::Exists { path, watch: true }, Err(ErrorCode::NoNode)) => (exists, path),
            (Request::GetChildren { path, watch, .. }, Ok(_)) if *watch => (children, path),
            (Request::AddWatch { path, mode: 0 }, Ok(_)) => (persistent, path),
            (Request::AddWatch { path, .. }, Ok(_)) => (recursive, path),
            (Request::RemoveWatches { path, kind }, Ok(_)) => {
                // ZooKeeper's WatcherType: 1 is children, 2 is data, and 3 is any.
                let lists = match kind {
                    1 => vec![children],
                    2 => vec![data, exists],
                    _ => vec![data, exists, children, persistent, recursive],
                };
                for list in lists {
                    list.retain(|watched| watched != path);
                }
                return;
            }
            _ => return,
        };
        if !list.contains(path) {
            list.push(path.clone());
        }
    }

    /// Removes the one-time watches that `event` has triggered.
    fn remove_fired_watches(&mut self, event: &WatchEvent) {
        let remove = |list: &mut Vec<String>| list.retain(|path| *path != event.path);
        if event.kind != EventType::ChildrenChanged {
            remove(&mut self.watches.data);
            remove(&mut self.watches.exists);
        }
        if matches!(event.kind, EventType::ChildrenChanged | EventType::Deleted) {
            remove(&mut self.watches.children);
        }
    }
}
