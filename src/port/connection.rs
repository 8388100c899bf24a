//! One client connection.
//!
//! Spec: `spec/6-server.md`, "Clients" and "Greedy clients". What it must never do: read on while the client leaves its answers lying,
//! or hand on a request that it could not read.
//!
//! Departs from ZooKeeper: D62 and D95 in `spec/deviations.toml`.

use super::auth::{Admitted, Gate, Sought};
use super::exchange::Batch;
use super::frames::Frames;
use super::handle::{Handle, Next};
use super::stats::LENGTH;
use super::stranger::Stranger;
use super::throttle::Arrival;
use super::turns::Turns;
use super::words::{self, Word};
use super::{ClientPort, ConnectionId};
use crate::audit::Trail;
use bytes::{Buf, BytesMut};
use config::requests;
use jute::{ConnectRequest, Response};
use service::{ClientInput, LongRead};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{spawn_blocking, yield_now};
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
/// Requests that are handed on together, at most.
const BATCH: usize = 128;
/// After so many bytes of answers from views the other connections of a thread have their turn.
const TURN: usize = 16 << 10;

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
    port.stats.lock().arrivals.shaking_hands += 1;
    let shaken = timeout(port.config.service.silence, tls.accept(stream)).await;
    {
        let arrivals = &mut port.stats.lock().arrivals;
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
            port.stats.lock().arrivals.unproved += 1;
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
            port.stats.lock().arrivals.silent += 1;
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
    let handle = Arc::new(Handle::new(from, is_secure, trail, port.traces.clone()));
    port.newcomers.lock().remove(&id);
    port.connections.lock().insert(id, Arc::clone(&handle));
    let connection = Connection {
        port,
        id,
        from,
        handle: &handle,
    };
    let end = tokio::select! {
        end = connection.read(frames, first, proved) => end,
        end = connection.write(write) => end,
        () = handle.flooded.notified() => Ok(()),
    };
    let end = match handle.is_flooded() {
        true => Err(invalid("it does not take its events")),
        false => end,
    };
    let mut server = port.stats.lock();
    handle.stats.lock().on_closed(&mut server);
    drop(server);
    if let Some(trail) = &handle.trail {
        trail.lock().close();
    }
    match end {
        Ok(()) => tracing::debug!("{from}: closed"),
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            port.warn(from, "request", &format!("connection closed: {error}"));
        }
        Err(error) => tracing::debug!("{from}: gone: {error}"),
    }
}

/// Why no more is read of a client.
enum Stop {
    Invalid(io::Error),
    /// It has failed to prove who it is, by this.
    Refused(ClientInput),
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
                self.port.stats.lock().arrivals.silent += 1;
                return Err(invalid("its first message does not end"));
            }
        };
        let request = jute::decode_connect(&message)
            .map_err(|error| invalid(format!("its first message is no ConnectRequest: {error}")))?;
        let size = LENGTH + message.len();
        drop(message);
        if !self.port.admits(self.arrival(&request)) {
            self.port.stats.lock().bytes_received += size as u64;
            let problem = "too many clients connect at a time (connection_throttle_tokens)";
            return Err(invalid(problem));
        }
        let from: IpAddr = self.from.ip().to_canonical();
        let mut gate = Gate::new(&self.port.config.security, self.from, &proved);
        if self.port.config.service.skip_acl {
            // By this name whoAmI tells why its client may do everything.
            proved.push(AuthId::new("super", requests::SKIP_ACL));
        }
        let inputs = vec![ClientInput::Connect {
            request,
            from,
            proved,
        }];
        self.bring(Batch { inputs, size });
        match self.read_requests(&mut frames, &mut gate).await? {
            Stop::Invalid(error) => Err(error),
            Stop::Refused(input) => {
                self.port.stats.lock().arrivals.unproved += 1;
                sleep(REFUSAL).await;
                let inputs = vec![input];
                self.bring(Batch { inputs, size: 0 });
                // Nothing that it says is heard until the actor has closed the connection.
                std::future::pending().await
            }
        }
    }

    /// Hands on what the client sends: together what has come together.
    async fn read_requests(
        &self,
        frames: &mut Frames<impl AsyncRead + Unpin>,
        gate: &mut Gate<'_>,
    ) -> io::Result<Stop> {
        let small = LARGE.min(self.port.config.service.max_request);
        let mut answered = 0;
        loop {
            let length = self.length(frames).await?;
            let mut most = self.room().await.min(BATCH);
            // A large request has to wait for room. That stays taken until there is an answer.
            let (first, room) = match length > LARGE {
                false => (frames.take(length).await?, None),
                true => {
                    most = 1;
                    let room = self.port.room_for(length).await;
                    let message = self.patiently(frames.take(length), "its request does not end");
                    (message.await?, Some(room))
                }
            };
            let others = std::iter::from_fn(|| frames.take_now(small));
            let mut messages = std::iter::once(first).chain(others).take(most);
            let mut batch = Batch::default();
            let read = messages.try_for_each(|message| self.admit(gate, &message, &mut batch));
            answered += self.bring(batch);
            if let Err(stop) = read {
                return Ok(*stop);
            }
            if room.is_some() {
                self.until(|turns| turns.is_answered(self.id)).await;
            }
            if answered > TURN {
                answered = 0;
                yield_now().await;
            }
        }
    }

    /// How many requests may be read. A client that is not answered, or does not take its answers, is not heard.
    async fn room(&self) -> usize {
        let room = self.port.turns.lock().room(self.id);
        if room > 0 {
            return room;
        }
        self.port.stats.lock().held_back += 1;
        self.until(|turns| turns.room(self.id) > 0).await;
        self.port.turns.lock().room(self.id).max(1)
    }

    /// Adds a message to a batch, as the actor is to get it.
    fn admit(
        &self,
        gate: &mut Gate<'_>,
        message: &BytesMut,
        batch: &mut Batch,
    ) -> Result<(), Box<Stop>> {
        let stop = |problem: String| Box::new(Stop::Invalid(invalid(problem)));
        batch.size += LENGTH + message.len();
        let (xid, request) = jute::decode_request_in(self.port.config.service.dialect(), message)
            .map_err(|error| stop(format!("a request cannot be read: {error}")))?;
        let (proved, result) = match gate.admit(request) {
            Admitted::Request(request) => {
                batch.inputs.push(ClientInput::Request { xid, request });
                return Ok(());
            }
            Admitted::Sought(sought) => {
                self.port.stats.lock().arrivals.on_sought(sought);
                if sought == Sought::Other {
                    return Err(stop(
                        "it looks for another ensemble (ensembleAuthName)".into(),
                    ));
                }
                (Vec::new(), Ok(Response::Empty))
            }
            Admitted::Proof { proved, result } => (proved, result),
        };
        let is_refused = result.is_err();
        let proof = ClientInput::Auth {
            xid,
            proved,
            result,
        };
        if is_refused {
            return Err(Box::new(Stop::Refused(proof)));
        }
        batch.inputs.push(proof);
        Ok(())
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
                self.port.stats.lock().too_large += 1;
                Err(too_large(frames, length, limit).await)
            }
            Err(_) => Err(invalid(format!("a message of {length} bytes cannot be"))),
        }
    }

    fn bring(&self, batch: Batch) -> usize {
        self.port.bring(self.id, self.handle, batch)
    }

    async fn write(&self, mut writer: impl AsyncWrite + Unpin) -> io::Result<()> {
        const PROBLEM: &str = "it does not take its answers";
        let mut bytes = Vec::new();
        loop {
            match self.handle.take(&mut bytes) {
                Next::Write => {}
                Next::Make(read) => bytes = self.make(read).await?,
                Next::Close => return writer.shutdown().await,
                Next::Wait => {
                    self.handle.answered.notified().await;
                    continue;
                }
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
        {
            let (mut server, mut stats) = (self.port.stats.lock(), self.handle.stats.lock());
            let now = Instant::now();
            self.handle
                .on_reply(&mut stats, &mut server, session, &reply, now);
            server.on_answered(message.len());
        }
        // Now it is known how large it is.
        self.port.turns.lock().on_answer(self.id, 1, message.len());
        self.port.on_taken(self.id, expected);
        Ok(message)
    }

    /// Waits until something is so that changes with each answer, and with what the client takes.
    async fn until(&self, condition: impl Fn(&Turns) -> bool) {
        while !condition(&self.port.turns.lock()) {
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
