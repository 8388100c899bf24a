//! One client: a session that outlives its connections, and requests to one znode.
//!
//! Spec: `spec/5-service.md`. What it must never do: send a request twice, or wait for ever.

use super::figures::Tally;
use super::{Phase, Target};
use crate::dial::Stream;
use crate::dial::session::{Held, read_message, take_message};
use bytes::BytesMut;
use jute::reply::decode_reply_header;
use jute::{CreateMode, Request, encode_request};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout};
use types::Zxid;
use znode::ErrorCode;

/// How long a server may be silent while it has requests, and how long it may take to take up a session.
const SILENCE: Duration = Duration::from_secs(10);
const CONNECT: Duration = Duration::from_secs(3);
/// The pause before another server is tried.
const PAUSE: Duration = Duration::from_millis(50);
/// Room for answers, in bytes. With less, each would take a call of its own, and the client would measure itself.
const ROOM: usize = 32 << 10;
/// Answers come in the order of the requests, so all have the same number.
const XID: i32 = 1;

/// What a client asks for.
pub(super) struct Requests {
    pub(super) reads: u8,
    pub(super) creates: bool,
    pub(super) size: usize,
    pub(super) outstanding: usize,
    /// When the first is due, and the time between two; `None` if each answer makes room for the next.
    pub(super) pace: Option<(Duration, Duration)>,
}

pub(super) struct Client {
    target: Target,
    next_place: usize,
    session: Held,
    stream: Option<Stream>,
    requests: Requests,
    create: Vec<u8>,
    read: Vec<u8>,
    write: Vec<u8>,
    /// Turns a percentage into a sequence.
    turn: u8,
    due: Option<Instant>,
    /// When each request was made that has no answer, and whether it is a read.
    sent: VecDeque<(Instant, bool)>,
    /// Since when this client has waited and heard nothing.
    waits_since: Option<Instant>,
}

impl Client {
    pub(super) fn new(target: Target, number: usize, requests: Requests) -> Self {
        let path = format!("{}/{}-{number}", target.root, target.name);
        let data = vec![b'x'; requests.size];
        let create = |path, mode| Request::Create {
            path,
            data: data.clone().into(),
            acl: znode::acl::open_unsafe().to_vec(),
            mode,
            with_stat: false,
        };
        let read = Request::GetData {
            path: path.clone(),
            watch: false,
        };
        let write = match requests.creates {
            true => create(format!("{path}-"), CreateMode::PersistentSequential),
            false => Request::SetData {
                path: path.clone(),
                data: data.clone().into(),
                version: -1,
            },
        };
        Self {
            next_place: number,
            target,
            session: Held::none(),
            stream: None,
            create: encode_request(XID, &create(path, CreateMode::Ephemeral)),
            read: encode_request(XID, &read),
            write: encode_request(XID, &write),
            turn: 0,
            due: None,
            sent: VecDeque::new(),
            waits_since: None,
            requests,
        }
    }

    /// Gets a session and a znode, from whichever server gives them first.
    pub(super) async fn begin(&mut self, patience: Duration) -> io::Result<()> {
        let start = Instant::now();
        loop {
            match self.connect().await {
                Ok(()) => return Ok(()),
                Err(error) if start.elapsed() > patience => return Err(error),
                // What is refused now is refused later.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error),
                Err(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn connect(&mut self) -> io::Result<()> {
        let places = &self.target.places;
        let place = places[self.next_place % places.len()].clone();
        self.next_place += 1;
        let opened = timeout(CONNECT, self.open(&place)).await;
        let opened = opened.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
        let stream =
            opened.map_err(|error| io::Error::new(error.kind(), format!("{place}: {error}")))?;
        self.stream = Some(stream);
        Ok(())
    }

    async fn open(&mut self, place: &members::Endpoint) -> io::Result<Stream> {
        let mut stream = self.target.dialer.dial(place).await?;
        if self
            .session
            .take_to(&mut stream, Zxid::ZERO)
            .await?
            .is_none()
        {
            return Err(io::Error::other("the session has expired"));
        }
        stream.write_all(&self.create).await?;
        stream.flush().await?;
        let message = read_message(&mut stream).await?;
        let (_, _, error) = decode_reply_header(&message).map_err(io::Error::other)?;
        // It is there if only the connection is new.
        if error != 0 && error != ErrorCode::NodeExists.code() {
            let code = ErrorCode::from_code(error);
            let code = code.map_or(error.to_string(), |code| format!("{code:?}"));
            let what = format!("no znode can be created: {code}");
            return Err(io::Error::new(ErrorKind::PermissionDenied, what));
        }
        Ok(stream)
    }

    /// Makes requests as long as that is wanted.
    pub(super) async fn work(
        mut self,
        mut phase: watch::Receiver<Phase>,
        tally: Rc<RefCell<Tally>>,
    ) {
        let begun = phase.wait_for(|phase| *phase != Phase::Gathering).await;
        if begun.map(drop).is_err() {
            return; // Another client has no session.
        }
        self.due = self.requests.pace.map(|(first, _)| Instant::now() + first);
        loop {
            let problem = match self.stream.take() {
                Some(stream) => match self.serve(stream, &mut phase, &tally).await {
                    Ok(()) => return,
                    Err(error) => error,
                },
                None => match self.connect().await {
                    Ok(()) => continue,
                    Err(error) => {
                        sleep(PAUSE).await;
                        error
                    }
                },
            };
            let figures = &mut tally.borrow_mut().figures;
            figures.lost += self.sent.len() as u64;
            figures.problem = Some(problem.to_string());
            self.sent.clear();
            if *phase.borrow() == Phase::Ending {
                return;
            }
        }
    }

    /// Uses one connection until it breaks, or everything is answered at the end.
    async fn serve(
        &mut self,
        stream: Stream,
        phase: &mut watch::Receiver<Phase>,
        tally: &RefCell<Tally>,
    ) -> io::Result<()> {
        let (mut reader, mut writer) = split(stream);
        let (mut received, mut waiting) = (BytesMut::new(), BytesMut::new());
        let (mut is_sending, mut heard) = (false, Instant::now());
        loop {
            let ends = *phase.borrow_and_update() == Phase::Ending;
            if ends && self.sent.is_empty() {
                // The znode goes with the session.
                waiting.extend_from_slice(&encode_request(XID, &Request::CloseSession));
                send(&mut writer, &mut waiting).await?;
                let _ = timeout(CONNECT, reader.read_buf(&mut received)).await;
                return Ok(());
            }
            if !ends {
                is_sending |= self.ask(&mut waiting);
            }
            received.reserve(ROOM);
            let is_late = heard + SILENCE;
            let wake = self
                .due
                .filter(|_| !ends)
                .map_or(is_late, |due| due.min(is_late));
            tokio::select! {
                biased;
                sent = send(&mut writer, &mut waiting), if is_sending => {
                    sent?;
                    is_sending = false;
                }
                read = reader.read_buf(&mut received) => {
                    if read? == 0 {
                        return Err(ErrorKind::UnexpectedEof.into());
                    }
                    heard = Instant::now();
                    self.take_answers(heard, &mut received, &mut tally.borrow_mut())?;
                }
                _ = phase.changed(), if !ends => {}
                () = sleep_until(wake.into()) => {
                    if self.sent.is_empty() {
                        heard = Instant::now();
                    } else if heard.elapsed() >= SILENCE {
                        return Err(ErrorKind::TimedOut.into());
                    }
                }
            }
        }
    }

    /// Makes the requests that are due. Says whether there are any.
    fn ask(&mut self, waiting: &mut BytesMut) -> bool {
        let now = Instant::now();
        let before = self.sent.len();
        loop {
            let since = match (&mut self.due, self.requests.pace) {
                (Some(due), Some((_, between))) if *due <= now => {
                    let since = *due;
                    *due += between;
                    since
                }
                (None, _) if self.sent.len() < self.requests.outstanding => now,
                _ => break,
            };
            self.turn += self.requests.reads;
            let is_read = self.turn >= 100;
            if is_read {
                self.turn -= 100;
            }
            waiting.extend_from_slice(if is_read { &self.read } else { &self.write });
            self.sent.push_back((since, is_read));
        }
        if !self.sent.is_empty() {
            self.waits_since.get_or_insert(now);
        }
        self.sent.len() > before
    }

    /// Takes all answers that are whole.
    fn take_answers(
        &mut self,
        now: Instant,
        received: &mut BytesMut,
        tally: &mut Tally,
    ) -> io::Result<()> {
        while let Some(message) = take_message(received)? {
            let (_, _, error) = decode_reply_header(&message).map_err(io::Error::other)?;
            let Some((since, is_read)) = self.sent.pop_front() else {
                return Err(ErrorKind::InvalidData.into());
            };
            match error {
                0 => tally.on_answer(now, since, is_read),
                _ => tally.figures.refused += 1,
            }
            if let Some(since) = self.waits_since.replace(now) {
                let pause = &mut tally.figures.longest_pause;
                *pause = now.duration_since(since).max(*pause);
            }
        }
        if self.sent.is_empty() {
            self.waits_since = None;
        }
        Ok(())
    }
}

/// Sends all that waits. If it is interrupted, the next call goes on from there.
async fn send(writer: &mut (impl AsyncWrite + Unpin), waiting: &mut BytesMut) -> io::Result<()> {
    writer.write_all_buf(waiting).await?;
    writer.flush().await
}
