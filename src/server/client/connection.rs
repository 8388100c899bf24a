//! One client connection.
//!
//! Spec: `spec/6-server.md`, "Clients" and "Greedy clients". What it must never do: read on while the client leaves its answers lying,
//! or hand on a request that it could not read.
//!
//! Departs from ZooKeeper: D62 and D95 in `spec/deviations.toml`.

use super::answers::Answers;
use super::auth::{Admitted, Gate, Sought};
use super::frames::Frames;
use super::operation::Operation;
use super::stats::ConnectionStats;
use super::stranger::Stranger;
use super::throttle::Arrival;
use super::turns::Turns;
use super::words::{self, Word};
use super::{ClientPort, ConnectionId};
use crate::audit::Trail;
use crate::config::requests;
use crate::tls;
use crate::traces::{Answered, Traces};
use bytes::Buf;
use jute::{ConnectRequest, Reply, Response};
use service::{ClientInput, ClientOutput, LongRead};
use std::cell::{Cell, RefCell};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use znode::{AuthId, SessionId};

/// The first message of a client has less than a hundred bytes; with a long password a few more.
const LONGEST_HELLO: usize = 1 << 10;
/// How much is read of a request that is too large, to say what it asks for.
const GLIMPSE: usize = 4 << 10;
/// How long that may take.
const PEEP: Duration = Duration::from_secs(30);
/// Requests above this, in bytes, share the room of `largeRequestMaxBytes`, and come one at a time.
const LARGE: usize = 64 << 10;
/// How long a client may refuse to take what it is sent, or take to send a large request.
const STUCK: Duration = Duration::from_secs(60);
/// The same while others wait for the memory that this takes.
const STUCK_IN_A_CROWD: Duration = Duration::from_secs(2);
/// How long a refusal is held back, so that guessing takes time.
const REFUSAL: Duration = Duration::from_millis(250);
/// Bytes of events that may wait behind what a client is just being sent. Requests of one that does not read are not taken, but events come from
/// what others do. None may be left out, so the connection ends: the client's library asks for what it has missed when it is back.
const EVENTS: usize = 16 << 20;

/// What the event loop has for a connection.
pub(super) struct Handle {
    pub(super) stats: RefCell<ConnectionStats>,
    /// What the connection has not begun to write.
    answers: RefCell<Answers<Box<LongRead>>>,
    /// How many of them are events.
    events: Cell<usize>,
    /// There are too many.
    flooded: Notify,
    /// Whether the connection ends after them.
    closes: Cell<bool>,
    /// There is something to write.
    answered: Notify,
    /// Something was answered, or taken by the client.
    room: Notify,
    /// What is recorded of it (`audit.enable`).
    trail: Option<RefCell<Trail>>,
    /// Who is told where its time goes.
    traces: Option<Rc<Traces>>,
}

impl Handle {
    fn new(
        from: SocketAddr,
        is_secure: bool,
        trail: Option<Trail>,
        traces: Option<Rc<Traces>>,
    ) -> Self {
        Self {
            stats: RefCell::new(ConnectionStats::new(from, is_secure)),
            answers: RefCell::default(),
            events: Cell::new(0),
            flooded: Notify::new(),
            closes: Cell::new(false),
            answered: Notify::new(),
            room: Notify::new(),
            trail: trail.map(RefCell::new),
            traces,
        }
    }

    /// Adds an answer to what is written next. Says how many requests are answered with it, and its bytes. One that is still to be made has
    /// answered nothing, but has its bytes: there must be room for them.
    pub(super) fn answer(&self, output: ClientOutput, server: &mut super::Stats) -> (usize, usize) {
        let mut stats = self.stats.borrow_mut();
        let (answers, message) = match output {
            ClientOutput::Connected(response) => {
                stats.on_connected(server, &response);
                let message = jute::encode_connect_response(&response);
                server.on_answered(message.len());
                (1, message)
            }
            ClientOutput::Reply { session, reply } => {
                let message = jute::encode_reply(&reply);
                drop(stats);
                self.on_reply(server, session, &reply, message.len());
                (1, message)
            }
            ClientOutput::Later(read) => {
                let size = read.size();
                self.answers.borrow_mut().push_later(read);
                self.answered.notify_one();
                return (0, size);
            }
            ClientOutput::Event(event) => {
                stats.on_event(server, &event);
                let message = jute::encode_event(&event);
                server.bytes_of_events += message.len() as u64;
                self.events.set(self.events.get() + message.len());
                (0, message)
            }
            ClientOutput::Close => {
                self.closes.set(true);
                (0, Vec::new())
            }
        };
        let mut waiting = self.answers.borrow_mut();
        if self.events.get() > EVENTS {
            *waiting = Answers::default();
            self.flooded.notify_one();
            return (answers, 0);
        }
        let length = message.len();
        waiting.push(message);
        self.answered.notify_one();
        self.room.notify_one();
        (answers, length)
    }

    /// What is written next: bytes, or else an answer that is still to be made.
    fn take(&self, bytes: &mut Vec<u8>) -> Option<Box<LongRead>> {
        self.events.set(0);
        self.answers.borrow_mut().take(bytes)
    }

    /// A request is answered, with so many bytes.
    fn on_reply(&self, server: &mut super::Stats, session: SessionId, reply: &Reply, bytes: usize) {
        let mut stats = self.stats.borrow_mut();
        let answered = stats.on_reply(server, reply);
        if let (Some(traces), Some((received, operation))) = (&self.traces, answered) {
            traces.on_answer(&Answered {
                client: stats.address,
                session,
                operation: operation.full,
                received,
                reply,
            });
        }
        if let Some(trail) = &self.trail {
            trail.borrow_mut().on_reply(session, reply);
        }
        server.on_answered(bytes);
    }
}

/// Serves a connection to its end; with TLS if there is an acceptor.
pub(super) async fn serve(
    port: &ClientPort,
    id: ConnectionId,
    stream: TcpStream,
    from: SocketAddr,
    tls: Option<TlsAcceptor>,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!("{from}: no TCP_NODELAY: {error}");
    }
    let Some(tls) = tls else {
        let (read, write) = stream.into_split();
        return converse(port, id, from, None, read, write).await;
    };
    port.stats.borrow_mut().arrivals.shaking_hands += 1;
    let shaken = timeout(port.config.service.silence, tls.accept(stream)).await;
    {
        let arrivals = &mut port.stats.borrow_mut().arrivals;
        arrivals.shaking_hands -= 1;
        arrivals.not_shaken += u64::from(!matches!(shaken, Ok(Ok(_))));
    }
    let stream = match shaken {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) => return port.warn(from, "TLS", &format!("closed, no TLS: {error}")),
        Err(_) => return port.warn(from, "TLS", "closed, its TLS handshake does not end"),
    };
    let shown = stream.get_ref().1.peer_certificates();
    let proved = match shown.and_then(<[_]>::first).map(tls::subject) {
        Some(Some(subject)) => identities(port, subject),
        Some(None) => {
            port.stats.borrow_mut().arrivals.unproved += 1;
            return port.warn(
                from,
                "certificate",
                "closed, its certificate cannot be read",
            );
        }
        None => Vec::new(),
    };
    let (read, write) = tokio::io::split(stream);
    // What TLS takes beside it is not in the memory of connections without.
    Box::pin(converse(port, id, from, Some(proved), read, write)).await;
}

/// Who the subject of a certificate is.
fn identities(port: &ClientPort, subject: String) -> Vec<AuthId> {
    let is_super = port.config.security.super_subject.as_ref() == Some(&subject);
    let superuser = is_super.then(|| AuthId::new("super", subject.clone()));
    let id = AuthId::new("x509", subject);
    superuser.into_iter().chain([id]).collect()
}

/// Serves what a client says in the clear, or under TLS: then with what it has proved to be by that.
async fn converse(
    port: &ClientPort,
    id: ConnectionId,
    from: SocketAddr,
    proved: Option<Vec<AuthId>>,
    read: impl AsyncRead + Unpin,
    mut write: impl AsyncWrite + Unpin,
) {
    let mut frames = Frames::new(read);
    let first = match timeout(port.config.service.silence, frames.peek()).await {
        Ok(Ok(first)) => first,
        // Nothing was said, so nothing is lost: port scans and health checks do that.
        Ok(Err(_)) => return,
        Err(_) => {
            port.stats.borrow_mut().arrivals.silent += 1;
            return;
        }
    };
    let answer = match (words::word(first), Stranger::of(first)) {
        (Some(word), _) => {
            if word == Word::Mask("stmk") && words::is_allowed(port, word) {
                match timeout(port.config.service.silence, frames.take(8)).await {
                    Ok(Ok(mask)) => port.mask.set(mask.as_ref().get_i64()),
                    Ok(Err(_)) | Err(_) => return,
                }
            }
            Some(words::answer(port, id, word).await)
        }
        (None, Some(stranger)) => {
            let secure = port.config.security.tls.as_ref().map(|tls| tls.port);
            let problem = stranger.problem(secure);
            port.warn(
                from,
                stranger.kind(),
                &format!("connection closed: {problem}"),
            );
            Some(stranger.answer())
        }
        (None, None) => None,
    };
    if let Some(answer) = answer {
        let written = timeout(STUCK, write.write_all(answer.as_bytes())).await;
        if matches!(written, Ok(Ok(()))) {
            let _ = write.shutdown().await;
        }
        return;
    }
    let is_recorded = port.config.audit;
    let is_secure = proved.is_some();
    let proved = proved.unwrap_or_default();
    let trail = is_recorded.then(|| Trail::new(from.ip(), &proved));
    let handle = Rc::new(Handle::new(from, is_secure, trail, port.traces.clone()));
    port.newcomers.borrow_mut().remove(&id);
    port.connections.borrow_mut().insert(id, Rc::clone(&handle));
    let connection = Connection {
        port,
        id,
        from,
        handle: &handle,
    };
    let end = tokio::select! {
        end = connection.read(frames, first, proved) => end,
        end = connection.write(write) => end,
        () = handle.flooded.notified() => Err(invalid("it does not take its events")),
    };
    let mut stats = handle.stats.borrow_mut();
    stats.on_closed(&mut port.stats.borrow_mut());
    if let Some(trail) = &handle.trail {
        trail.borrow_mut().close();
    }
    match end {
        Ok(()) => tracing::debug!("{from}: closed"),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            port.warn(from, "request", &format!("connection closed: {error}"));
        }
        Err(error) => tracing::debug!("{from}: gone: {error}"),
    }
}

struct Connection<'a> {
    port: &'a ClientPort,
    id: ConnectionId,
    from: SocketAddr,
    handle: &'a Handle,
}

impl Connection<'_> {
    async fn read(
        &self,
        mut frames: Frames<impl AsyncRead + Unpin>,
        first: [u8; 4],
        mut proved: Vec<AuthId>,
    ) -> io::Result<()> {
        let length = i32::from_be_bytes(first);
        let length = usize::try_from(length)
            .ok()
            .filter(|length| *length <= LONGEST_HELLO);
        let length = length.ok_or_else(|| {
            let length = i32::from_be_bytes(first);
            let problem = format!("its first message would have {length} bytes");
            invalid(format!("this is no ZooKeeper client: {problem}"))
        })?;
        let message = match timeout(self.port.config.service.silence, frames.take(length)).await {
            Ok(read) => read?,
            Err(_) => {
                self.port.stats.borrow_mut().arrivals.silent += 1;
                return Err(invalid("its first message does not end"));
            }
        };
        let request = jute::decode_connect(&message)
            .map_err(|error| invalid(format!("its first message is no ConnectRequest: {error}")))?;
        self.port.stats.borrow_mut().on_read(message.len());
        drop(message);
        if !self.port.admits(self.arrival(&request)) {
            let problem = "too many clients connect at a time (connection_throttle_tokens)";
            return Err(invalid(problem));
        }
        let from: IpAddr = self.from.ip().to_canonical();
        let mut gate = Gate::new(&self.port.config.security, self.from, &proved);
        if self.port.config.service.skip_acl {
            // By this name whoAmI tells why its client may do everything.
            proved.push(AuthId::new("super", requests::SKIP_ACL));
        }
        self.bring(ClientInput::Connect {
            request,
            from,
            proved,
        });
        let dialect = self.port.config.service.dialect();
        loop {
            // A client that is not answered, or does not take its answers, is not heard.
            if !self.port.turns.borrow().may_read(self.id) {
                self.port.stats.borrow_mut().held_back += 1;
                self.until(|turns| turns.may_read(self.id)).await;
            }
            let length = self.length(&mut frames).await?;
            // A large request has to wait for room. That stays taken until there is an answer.
            let room = match length > LARGE {
                true => Some(self.port.room_for(length).await),
                false => None,
            };
            let message = frames.take(length);
            let message = match &room {
                Some(_) => self.patiently(message, "its request does not end").await?,
                None => message.await?,
            };
            self.port.stats.borrow_mut().on_read(message.len());
            let (xid, request) = jute::decode_request_in(dialect, &message)
                .map_err(|error| invalid(format!("a request cannot be read: {error}")))?;
            drop(message);
            match gate.admit(request) {
                Admitted::Request(request) => self.bring(ClientInput::Request { xid, request }),
                Admitted::Sought(sought) => {
                    self.port.stats.borrow_mut().arrivals.on_sought(sought);
                    if sought == Sought::Other {
                        return Err(invalid("it looks for another ensemble (ensembleAuthName)"));
                    }
                    self.bring(ClientInput::Proof {
                        xid,
                        proved: Vec::new(),
                        result: Ok(Response::Empty),
                    });
                }
                Admitted::Proof { proved, result } => {
                    let is_refused = result.is_err();
                    if is_refused {
                        self.port.stats.borrow_mut().arrivals.unproved += 1;
                        sleep(REFUSAL).await;
                    }
                    self.bring(ClientInput::Proof {
                        xid,
                        proved,
                        result,
                    });
                    if is_refused {
                        // Nothing that it says is heard until the actor has closed the connection.
                        return std::future::pending().await;
                    }
                }
            }
            if room.is_some() {
                self.until(|turns| turns.is_answered(self.id)).await;
            }
        }
    }

    /// What the client wants to begin with.
    fn arrival(&self, request: &ConnectRequest) -> Arrival {
        let is_new = request.session == SessionId::default();
        match (is_new, self.port.config.service.local_sessions) {
            (false, _) => Arrival::Renewed,
            (true, false) => Arrival::Global,
            (true, true) => Arrival::Local,
        }
    }

    /// The length of the next message.
    async fn length(&self, frames: &mut Frames<impl AsyncRead + Unpin>) -> io::Result<usize> {
        let length = i32::from_be_bytes(frames.peek().await?);
        let limit = self.port.config.service.max_request;
        match usize::try_from(length) {
            Ok(length) if length <= limit => Ok(length),
            Ok(length) => {
                self.port.stats.borrow_mut().too_large += 1;
                Err(too_large(frames, length, limit).await)
            }
            Err(_) => Err(invalid(format!("a message of {length} bytes cannot be"))),
        }
    }

    fn bring(&self, input: ClientInput) {
        let mut stats = self.handle.stats.borrow_mut();
        let operation = Operation::of(&input);
        stats.on_received(&mut self.port.stats.borrow_mut(), operation);
        if let Some(trail) = &self.handle.trail {
            trail.borrow_mut().on_input(&input);
        }
        self.port.mask.on_input(self.from, &input);
        self.port.bring(self.id, input);
    }

    async fn write(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        const PROBLEM: &str = "it does not take its answers";
        let mut bytes = Vec::new();
        loop {
            if let Some(read) = self.handle.take(&mut bytes) {
                bytes = self.make(read).await?;
            }
            if bytes.is_empty() {
                if self.handle.closes.get() {
                    return writer.shutdown().await;
                }
                self.handle.answered.notified().await;
                continue;
            }
            let mut rest = &bytes[..];
            while !rest.is_empty() {
                let taken = self.patiently(writer.write(rest), PROBLEM).await?;
                if taken == 0 {
                    return Err(io::ErrorKind::WriteZero.into());
                }
                rest = &rest[taken..];
                self.port.on_taken(self.id, taken);
                self.handle.room.notify_one();
            }
            // TLS keeps what it has encrypted until it is told to let go.
            self.patiently(writer.flush(), PROBLEM).await?;
        }
    }

    /// Makes an answer that takes long, beside the event loop.
    async fn make(&self, read: Box<LongRead>) -> io::Result<Vec<u8>> {
        let (session, expected) = (read.session, read.size());
        // Nobody closes it.
        let _turn = self.port.long_reads.acquire().await;
        let lists = Arc::clone(&self.port.lists);
        let (message, reply) = spawn_blocking(move || lists.answer(&read)).await?;
        let server = &mut self.port.stats.borrow_mut();
        self.handle.on_reply(server, session, &reply, message.len());
        // Now it is known how large it is.
        self.port.on_taken(self.id, expected);
        let mut turns = self.port.turns.borrow_mut();
        turns.on_answer(self.id, 1, message.len());
        Ok(message)
    }

    /// Waits until something is so that changes with each answer, and with what the client takes.
    async fn until(&self, condition: impl Fn(&Turns) -> bool) {
        while !condition(&self.port.turns.borrow()) {
            self.handle.room.notified().await;
        }
    }

    /// Waits for a client while it holds memory that others may need.
    async fn patiently<T>(
        &self,
        work: impl Future<Output = io::Result<T>>,
        problem: &str,
    ) -> io::Result<T> {
        let mut work = pin!(work);
        let start = Instant::now();
        loop {
            match timeout(STUCK_IN_A_CROWD, &mut work).await {
                Ok(done) => return done,
                Err(_) if start.elapsed() >= STUCK || self.port.is_crowded() => {
                    return Err(invalid(problem));
                }
                Err(_) => {}
            }
        }
    }
}

/// What is said of a request that is not taken: what it asks for, and of which znode.
async fn too_large(
    frames: &mut Frames<impl AsyncRead + Unpin>,
    length: usize,
    limit: usize,
) -> io::Error {
    let read = timeout(PEEP, frames.take(length.min(GLIMPSE))).await;
    let glimpse = read.ok().and_then(Result::ok);
    let glimpse = glimpse.and_then(|start| jute::glimpse(&start));
    let what = match glimpse {
        Some((name, path)) => format!("a {name} of {path}"),
        None => "a message".to_owned(),
    };
    invalid(format!(
        "{what} has {length} bytes, and at most {limit} are taken; store less in one znode or one \
         multi, or raise jute.maxbuffer on all servers and clients"
    ))
}

fn invalid(problem: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, problem.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jute::{EventType, WatchEvent};
    use types::Zxid;

    fn handle() -> Handle {
        Handle::new(([10, 0, 0, 1], 7).into(), false, None, None)
    }

    /// An event of a megabyte.
    fn event() -> ClientOutput {
        ClientOutput::Event(WatchEvent {
            kind: EventType::DataChanged,
            path: format!("/{}", "a".repeat(1 << 20)),
            zxid: Zxid(1),
        })
    }

    #[test]
    fn who_takes_its_events_may_have_any_number_of_them() {
        let (handle, mut stats) = (handle(), super::super::Stats::default());
        for _ in 0..40 {
            handle.answer(event(), &mut stats);
            let mut bytes = Vec::new();
            assert!(handle.take(&mut bytes).is_none());
            assert!(bytes.len() > 1 << 20);
        }
    }

    #[test]
    fn events_that_nobody_takes_end_the_connection_and_leave_its_memory() {
        let (handle, mut stats) = (handle(), super::super::Stats::default());
        let mut tell = || handle.answer(event(), &mut stats);
        for _ in 0..15 {
            tell();
        }
        assert!(handle.answers.borrow().len() > 15 << 20);
        tell();
        assert_eq!(handle.answers.borrow().len(), 0, "nobody will read them");
        tell();
        assert_eq!(handle.answers.borrow().len(), 0);
    }
}
