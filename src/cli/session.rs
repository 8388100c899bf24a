//! A client's session with an ensemble, which outlives its connections.
//!
//! A thread of its own keeps the session alive, and connects to another server when one has gone, while the program waits for what
//! somebody types. What it must never do: send a request twice. Whose answer is lost, is told that it may have been done.

use bytes::BytesMut;
use client::dial::session::{Held, take_message};
use client::dial::{Dialer, Stream};
use jute::{
    EventType, Request, Response, SetWatches, WatchEvent, decode_event, decode_reply,
    encode_request,
};
use members::Endpoint;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::sync::mpsc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use types::Zxid;
use znode::{ErrorCode, SessionId};

/// How long one server may take to take up a session.
const CONNECT: Duration = Duration::from_secs(3);
/// The pause after all servers were tried.
const PAUSE: Duration = Duration::from_millis(200);

const EVENT: i32 = -1;
const PING: i32 = -2;
const AUTH_AGAIN: i32 = -4;
const WATCHES_AGAIN: i32 = -8;

/// Why there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The ensemble has refused.
    Refused(ErrorCode),
    /// The connection has broken before the answer came.
    Lost,
    /// There is no connection, for this reason.
    NotConnected(String),
}

/// What happens without having been asked for.
#[derive(Debug)]
pub enum Notice {
    Event(WatchEvent),
    /// The session has ended with its ephemerals, and there is a new one.
    Expired,
    Lost,
    Connected(Endpoint),
}

/// Takes notices, on the session's own thread.
pub type Listener = Box<dyn FnMut(Notice) + Send>;

type Answer = Result<Response, Failure>;

struct Asked {
    request: Request,
    answer: mpsc::Sender<Answer>,
}

/// An open session. It ends when this is closed, or some time after it is dropped.
pub struct Session {
    asked: UnboundedSender<Asked>,
    state: Arc<Mutex<State>>,
    patience: Duration,
}

/// What both threads know.
#[derive(Default)]
struct State {
    id: SessionId,
    /// Why the last connection has failed.
    problem: String,
}

fn locked(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Session {
    /// Begins to connect. `patience` is how long a request waits for its answer.
    ///
    /// # Errors
    /// If the system gives no thread.
    pub fn open(
        places: &[Endpoint],
        dialer: Dialer,
        patience: Duration,
        listener: Listener,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (asked, requests) = unbounded_channel();
        let state = Arc::<Mutex<State>>::default();
        let keeper = Keeper {
            places: places.to_vec(),
            dialer,
            next: 0,
            listener,
            state: Arc::clone(&state),
            session: Held::none(),
            timeout: Duration::ZERO,
            seen: Zxid::ZERO,
            xid: 0,
            proofs: Vec::new(),
            watches: SetWatches::default(),
        };
        thread::Builder::new()
            .name("session".to_owned())
            .spawn(move || runtime.block_on(keeper.keep(requests)))?;
        Ok(Self {
            asked,
            state,
            patience,
        })
    }

    /// The answer to a request.
    ///
    /// # Errors
    /// If it is refused, or there is none.
    pub fn ask(&self, request: Request) -> Answer {
        let mut answers = self.ask_all([request]);
        answers.pop().unwrap_or(Err(Failure::Lost))
    }

    /// The answers to requests that are sent one after the other, without waiting.
    pub fn ask_all(&self, requests: impl IntoIterator<Item = Request>) -> Vec<Answer> {
        let send = |request| {
            let (answer, answered) = mpsc::channel();
            // If the thread has ended, there will be no answer.
            let _ = self.asked.send(Asked { request, answer });
            answered
        };
        let sent: Vec<mpsc::Receiver<Answer>> = requests.into_iter().map(send).collect();
        let wait = |answered: mpsc::Receiver<Answer>| match answered.recv_timeout(self.patience) {
            Ok(answer) => answer,
            Err(_) => Err(Failure::NotConnected(locked(&self.state).problem.clone())),
        };
        sent.into_iter().map(wait).collect()
    }

    /// The server that has opened the session: its number is the first byte of the session's.
    pub fn server(&self) -> Option<u8> {
        let SessionId(id) = locked(&self.state).id;
        (id != 0).then_some((id >> 56) as u8)
    }

    /// Ends the session, and with it its ephemerals.
    pub fn close(self) {
        if locked(&self.state).id == SessionId(0) {
            return;
        }
        // If there is no connection, it ends by itself.
        let patience = self.patience.min(Duration::from_secs(2));
        let _ = Self { patience, ..self }.ask(Request::CloseSession);
    }
}

/// What the thread knows of the session.
struct Keeper {
    places: Vec<Endpoint>,
    dialer: Dialer,
    next: usize,
    listener: Listener,
    state: Arc<Mutex<State>>,
    session: Held,
    timeout: Duration,
    /// The last transaction that it has heard of.
    seen: Zxid,
    xid: i32,
    /// What each new connection has to be told again.
    proofs: Vec<Request>,
    watches: SetWatches,
}

impl Keeper {
    async fn keep(mut self, mut requests: UnboundedReceiver<Asked>) {
        while !requests.is_closed() {
            let place = self.places[self.next % self.places.len()].clone();
            self.next += 1;
            let connected = timeout(CONNECT, self.connect(&place)).await;
            let connected = connected.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
            match connected {
                Ok(stream) => {
                    (self.listener)(Notice::Connected(place));
                    if self.serve(stream, &mut requests).await.is_ok() {
                        return;
                    }
                    (self.listener)(Notice::Lost);
                }
                Err(error) => locked(&self.state).problem = format!("{place}: {error}"),
            }
            if self.next.is_multiple_of(self.places.len()) {
                sleep(PAUSE).await;
            }
        }
    }

    /// Takes the session to a server, or begins one there.
    async fn connect(&mut self, place: &Endpoint) -> io::Result<Stream> {
        let mut stream = self.dialer.dial(place).await?;
        let Some(timeout) = self.session.take_to(&mut stream, self.seen).await? else {
            self.watches = SetWatches::default();
            (self.listener)(Notice::Expired);
            return Err(io::Error::other("the session has expired"));
        };
        locked(&self.state).id = self.session.id;
        self.timeout = timeout;
        for proof in &self.proofs {
            stream.write_all(&encode_request(AUTH_AGAIN, proof)).await?;
        }
        self.watches.relative_zxid = self.seen;
        if self.watches
            != (SetWatches {
                relative_zxid: self.seen,
                ..SetWatches::default()
            })
        {
            let again = Request::SetWatches(self.watches.clone());
            stream
                .write_all(&encode_request(WATCHES_AGAIN, &again))
                .await?;
        }
        stream.flush().await?;
        Ok(stream)
    }

    /// Hands requests and answers on until the connection breaks, or nobody has any more requests.
    async fn serve(
        &mut self,
        stream: Stream,
        requests: &mut UnboundedReceiver<Asked>,
    ) -> io::Result<()> {
        let (mut reader, mut writer) = split(stream);
        let mut received = BytesMut::new();
        let mut waiting = VecDeque::new();
        let mut heard = Instant::now();
        let mut ping_at = heard + self.timeout / 3;
        let mut is_ending = false;
        let outcome = loop {
            tokio::select! {
                read = reader.read_buf(&mut received) => {
                    heard = Instant::now();
                    match read {
                        Ok(0) => break Err(ErrorKind::UnexpectedEof.into()),
                        Err(error) => break Err(error),
                        Ok(_) => {}
                    }
                    match self.take_messages(&mut received, &mut waiting) {
                        Ok(()) => {}
                        Err(error) => break Err(error),
                    }
                }
                asked = requests.recv() => {
                    let Some(asked) = asked else { break Ok(()) };
                    self.xid = self.xid.wrapping_add(1) & i32::MAX;
                    let message = encode_request(self.xid, &asked.request);
                    is_ending |= asked.request == Request::CloseSession;
                    waiting.push_back(asked);
                    if let Err(error) = send(&mut writer, &message).await {
                        break Err(error);
                    }
                }
                () = sleep_until(ping_at) => {
                    if heard.elapsed() > self.timeout * 2 / 3 {
                        break Err(ErrorKind::TimedOut.into());
                    }
                    ping_at = Instant::now() + self.timeout / 3;
                    if let Err(error) = send(&mut writer, &encode_request(PING, &Request::Ping)).await {
                        break Err(error);
                    }
                }
            }
        };
        for Asked { answer, .. } in waiting {
            // Who has asked may have given up.
            let _ = answer.send(Err(Failure::Lost));
        }
        // The server closes the connection with the session.
        if is_ending { Ok(()) } else { outcome }
    }

    /// Takes all messages that are whole.
    fn take_messages(
        &mut self,
        received: &mut BytesMut,
        waiting: &mut VecDeque<Asked>,
    ) -> io::Result<()> {
        while let Some(message) = take_message(received)? {
            let (xid, zxid, _) =
                jute::reply::decode_reply_header(&message).map_err(io::Error::other)?;
            match xid {
                EVENT => {
                    let event = decode_event(&message).map_err(io::Error::other)?;
                    self.forget_watch(&event);
                    (self.listener)(Notice::Event(event));
                }
                PING | AUTH_AGAIN | WATCHES_AGAIN => {}
                _ => {
                    let Some(Asked { request, answer }) = waiting.pop_front() else {
                        return Err(ErrorKind::InvalidData.into());
                    };
                    // Some answers have none, or -1.
                    if i64::try_from(zxid.0).is_ok() {
                        self.seen = self.seen.max(zxid);
                    }
                    let reply = decode_reply(&message, &request).map_err(io::Error::other)?;
                    self.remember(&request, &reply.result);
                    let _ = answer.send(reply.result.map_err(Failure::Refused));
                }
            }
        }
        Ok(())
    }

    /// Notes what the next connection has to be told.
    fn remember(&mut self, request: &Request, result: &Result<Response, ErrorCode>) {
        let watches = &mut self.watches;
        let (list, path) = match (request, result) {
            (Request::Auth { .. }, Ok(_)) => return self.proofs.push(request.clone()),
            (Request::GetData { path, watch: true }, Ok(_)) => (&mut watches.data, path),
            (Request::Exists { path, watch: true }, Ok(_)) => (&mut watches.data, path),
            (Request::Exists { path, watch: true }, Err(ErrorCode::NoNode)) => {
                (&mut watches.exists, path)
            }
            (
                Request::GetChildren {
                    path, watch: true, ..
                },
                Ok(_),
            ) => (&mut watches.children, path),
            (Request::AddWatch { path, mode }, Ok(_)) => match mode {
                0 => (&mut watches.persistent, path),
                _ => (&mut watches.recursive, path),
            },
            (Request::RemoveWatches { path, kind }, Ok(_)) => {
                let SetWatches {
                    data,
                    exists,
                    children,
                    persistent,
                    recursive,
                    ..
                } = watches;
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

    /// A watch fires once.
    fn forget_watch(&mut self, event: &WatchEvent) {
        let SetWatches {
            data,
            exists,
            children,
            ..
        } = &mut self.watches;
        let lists = match event.kind {
            EventType::ChildrenChanged => vec![children],
            EventType::Deleted => vec![data, exists, children],
            EventType::Created | EventType::DataChanged => vec![data, exists],
        };
        for list in lists {
            list.retain(|path| *path != event.path);
        }
    }
}

/// Sends a message at once: TLS might keep a part of it.
async fn send(writer: &mut (impl AsyncWrite + Unpin), message: &[u8]) -> io::Result<()> {
    writer.write_all(message).await?;
    writer.flush().await
}
