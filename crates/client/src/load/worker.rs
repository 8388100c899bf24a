//! One client of a load test: a session that sends requests for one znode.
//!
//! The client encodes its requests once and decodes only reply headers, so that the test measures
//! the server. It never sends a request twice.

use super::pacer::Pacer;
use super::results::Results;
use super::{Pattern, Phase, Workload};
use crate::connector::Stream;
use crate::requests::{create_with_mode, get_data, set_data};
use crate::wire::{self, CONNECT_TIMEOUT, Credentials, take_frame, with_timeout};
use crate::{ConnectString, Connector};
use bytes::BytesMut;
use futures_util::future::OptionFuture;
use keepright_data::jute::{CreateMode, Request, decode_reply_header, encode_request};
use keepright_data::members::Endpoint;
use keepright_data::znode::ErrorCode;
use keepright_types::Zxid;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout};

/// How long a client tries to open its first connection.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a client with requests in flight waits for any reply before it reconnects.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before a client tries the next server.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The free space in the receive buffer. With less, each reply would need its own system call, and
/// the client would become the bottleneck.
const RECEIVE_BUFFER_BYTES: usize = 32 << 10;
/// Replies arrive in the order of the requests, so all requests can use the same xid.
const XID: i32 = 1;

pub(super) struct Worker {
    workload: Workload,
    servers: Vec<Endpoint>,
    connector: Connector,
    next_server: usize,
    credentials: Credentials,
    stream: Option<Stream>,
    create_frame: Vec<u8>,
    read_frame: Vec<u8>,
    write_frame: Vec<u8>,
    /// Grows by the read percentage with each request. A request is a read when this reaches 100.
    read_credit: u8,
    /// The schedule, if the rate is fixed.
    pacer: Option<Arc<Pacer>>,
    /// The client's position in the schedule, and the number of its requests so far.
    index: usize,
    sent: u64,
    /// For each request without a reply: when it was due, and whether it is a read.
    in_flight: VecDeque<(Instant, bool)>,
    /// The start of the current wait for a reply.
    waiting_since: Option<Instant>,
}

impl Worker {
    /// Creates client number `index`. It uses the znode at `path`.
    pub(super) fn new(
        workload: &Workload,
        target: &ConnectString,
        connector: &Connector,
        path: &str,
        index: u32,
        pacer: Option<Arc<Pacer>>,
    ) -> Self {
        let data = || vec![b'x'; workload.data_bytes];
        let write = if workload.pattern == Pattern::Creates {
            create_with_mode(format!("{path}-"), data(), CreateMode::PersistentSequential)
        } else {
            set_data(path, data())
        };
        let create = create_with_mode(path, data(), CreateMode::Ephemeral);
        Self {
            workload: workload.clone(),
            servers: target.servers.clone(),
            connector: connector.clone(),
            next_server: index as usize,
            credentials: Credentials::default(),
            stream: None,
            create_frame: encode_request(XID, &create),
            read_frame: encode_request(XID, &get_data(path)),
            write_frame: encode_request(XID, &write),
            read_credit: 0,
            pacer,
            index: index as usize,
            sent: 0,
            in_flight: VecDeque::new(),
            waiting_since: None,
        }
    }

    /// Opens the session and creates the znode on the first server that accepts the client.
    pub(super) async fn start(mut self) -> io::Result<Self> {
        let start = Instant::now();
        loop {
            match self.connect().await {
                Ok(()) => return Ok(self),
                Err(error) if start.elapsed() > STARTUP_TIMEOUT => return Err(error),
                // A retry would be rejected too.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error),
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
    }

    /// Connects to the next server.
    async fn connect(&mut self) -> io::Result<()> {
        let server = self.servers[self.next_server % self.servers.len()].clone();
        self.next_server += 1;
        let open = async {
            let connector = &self.connector;
            let credentials = &mut self.credentials;
            let (mut stream, _) = connector
                .open_session(&server, credentials, Zxid::ZERO)
                .await?;
            wire::send(&mut stream, &self.create_frame).await?;
            // The znode already exists if the client resumed its session.
            let reply = wire::read_short_frame(&mut stream).await?;
            wire::check_reply(&reply, &[ErrorCode::NodeExists])?;
            Ok(stream)
        };
        let stream = with_timeout(CONNECT_TIMEOUT, open).await;
        let add_address =
            |error: io::Error| io::Error::new(error.kind(), format!("{server}: {error}"));
        self.stream = Some(stream.map_err(add_address)?);
        Ok(())
    }

    /// Sends requests until the test stops, and reconnects whenever the connection breaks.
    pub(super) async fn run(
        mut self,
        mut phase: watch::Receiver<Phase>,
        results: Rc<RefCell<Results>>,
    ) {
        let started = phase.wait_for(|phase| *phase != Phase::Connecting).await;
        if started.map(drop).is_err() {
            return; // Another client failed to connect.
        }
        loop {
            let error = match self.stream.take() {
                Some(stream) => match self.serve(stream, &mut phase, &results).await {
                    Ok(()) => return,
                    Err(error) => error,
                },
                None => match self.connect().await {
                    Ok(()) => continue,
                    Err(error) => {
                        sleep(RETRY_DELAY).await;
                        error
                    }
                },
            };
            let is_stopping = *phase.borrow() == Phase::Stopping;
            if is_stopping && self.pacer.is_some() {
                // The requests that became due without a connection are lost too.
                self.queue_due_requests(&mut BytesMut::new());
            }
            let mut results = results.borrow_mut();
            results.lost += self.in_flight.len() as u64;
            results.last_error = Some(error.to_string());
            self.in_flight.clear();
            if is_stopping {
                return;
            }
        }
    }

    /// Uses one connection until it breaks, or until the test stops and all replies have arrived.
    async fn serve(
        &mut self,
        stream: Stream,
        phase: &mut watch::Receiver<Phase>,
        results: &RefCell<Results>,
    ) -> io::Result<()> {
        let (mut reader, mut writer) = split(stream);
        let pacer = self.pacer.clone();
        let mut received = BytesMut::new();
        let mut unsent = BytesMut::new();
        // Requests may have become due without a connection, and the test may be stopping already.
        let mut is_sending = self.queue_due_requests(&mut unsent);
        let mut last_received = Instant::now();
        loop {
            let stopping = *phase.borrow_and_update() == Phase::Stopping;
            if stopping && self.in_flight.is_empty() {
                // Closing the session deletes the ephemeral znode.
                unsent.extend_from_slice(&encode_request(XID, &Request::CloseSession));
                drain(&mut writer, &mut unsent).await?;
                let _ = timeout(CONNECT_TIMEOUT, reader.read_buf(&mut received)).await;
                return Ok(());
            }
            if !stopping {
                is_sending |= self.queue_due_requests(&mut unsent);
            }
            received.reserve(RECEIVE_BUFFER_BYTES);
            let next_due = OptionFuture::from(pacer.as_ref().map(|it| it.wait(self.index)));
            tokio::select! {
                biased;
                sent = drain(&mut writer, &mut unsent), if is_sending => {
                    sent?;
                    is_sending = false;
                }
                read = reader.read_buf(&mut received) => {
                    if read? == 0 {
                        return Err(ErrorKind::UnexpectedEof.into());
                    }
                    last_received = Instant::now();
                    self.on_replies(last_received, &mut received, &mut results.borrow_mut())?;
                }
                _ = phase.changed(), if !stopping => {}
                Some(()) = next_due, if !stopping => {}
                () = sleep_until((last_received + REPLY_TIMEOUT).into()) => {
                    if self.in_flight.is_empty() {
                        last_received = Instant::now();
                    } else if last_received.elapsed() >= REPLY_TIMEOUT {
                        return Err(ErrorKind::TimedOut.into());
                    }
                }
            }
        }
    }

    /// Appends the requests that are due to `unsent`. Returns whether there were any.
    fn queue_due_requests(&mut self, unsent: &mut BytesMut) -> bool {
        let now = Instant::now();
        let before = self.in_flight.len();
        loop {
            let due = match self.pacer.as_ref().map(|it| it.due(self.index, self.sent)) {
                Some(due) if due <= now => due,
                None if self.in_flight.len() < self.workload.outstanding.max(1).into() => now,
                _ => break,
            };
            self.sent += 1;
            self.read_credit += self.workload.read_percent.min(100);
            let is_read = self.read_credit >= 100;
            if is_read {
                self.read_credit -= 100;
                unsent.extend_from_slice(&self.read_frame);
            } else {
                unsent.extend_from_slice(&self.write_frame);
            }
            self.in_flight.push_back((due, is_read));
        }
        if !self.in_flight.is_empty() {
            self.waiting_since.get_or_insert(now);
        }
        self.in_flight.len() > before
    }

    /// Records all complete replies in `received`.
    fn on_replies(
        &mut self,
        now: Instant,
        received: &mut BytesMut,
        results: &mut Results,
    ) -> io::Result<()> {
        while let Some(message) = take_frame(received)? {
            let (_, _, error) = decode_reply_header(&message).map_err(io::Error::other)?;
            let (due, is_read) = self.in_flight.pop_front().ok_or(ErrorKind::InvalidData)?;
            match error {
                0 => results.on_success(now, due, is_read),
                _ => results.rejected += 1,
            }
            if let Some(since) = self.waiting_since.replace(now) {
                let pause = &mut results.longest_pause;
                *pause = now.duration_since(since).max(*pause);
            }
        }
        if self.in_flight.is_empty() {
            self.waiting_since = None;
        }
        Ok(())
    }
}

/// Sends all of `unsent`. If the future is cancelled, the next call continues where it stopped.
async fn drain(writer: &mut (impl AsyncWrite + Unpin), unsent: &mut BytesMut) -> io::Result<()> {
    writer.write_all_buf(unsent).await?;
    writer.flush().await
}
