//! A minimal replicated server that shows the upper limit of this machine's performance.
//!
//! The server stores no data and does not parse requests beyond their opcode. Every read gets the
//! same reply. A write goes to the leader, which proposes it to all servers. The client gets its
//! reply only after a majority has flushed the write to disk. One thread does all the work,
//! including the flushes, and the server tolerates no failures. It still sends heartbeats as often
//! as keepright does, which shows the lowest cost of an idle ensemble.

use bytes::{Buf, BufMut, BytesMut};
use client::wire::take_frame;
use jute::opcode::{EXISTS, GET_CHILDREN, GET_DATA, PING};
use jute::{ConnectResponse, encode_connect_response};
use mio::net::{TcpListener, TcpStream, UdpSocket};
use mio::{Events, Interest, Poll, Token};
use peer::transport::HEARTBEAT_INTERVAL;
use platform::fs::FileExt;
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;
use znode::SessionId;

/// The size of the log file, which is used as a ring buffer.
const LOG_BYTES: usize = 16 << 20;
/// The maximum size of the requests in one datagram.
const MAX_DATAGRAM_BYTES: usize = 60_000;
/// The sizes of the replies to a write and to a read of 100 bytes.
const WRITE_REPLY_BYTES: usize = 84;
const READ_REPLY_BYTES: usize = WRITE_REPLY_BYTES + 104;

// A datagram consists of a kind, a server index, a number and requests. The number is:
// * in FORWARD and PROPOSE, the count of that server's writes in the datagram;
// * in ACK, the count of proposals that the server has flushed;
// * in COMMIT, the count of that server's writes that are newly committed.
const FORWARD: u8 = 0;
const PROPOSE: u8 = 1;
const ACK: u8 = 2;
const COMMIT: u8 = 3;
const HEARTBEAT: u8 = 4;

const LEADER: usize = 0;
const LISTENER: Token = Token(usize::MAX);
const PEERS: Token = Token(usize::MAX - 1);

struct Client {
    stream: TcpStream,
    received: BytesMut,
    replies: Vec<u8>,
    has_session: bool,
}

struct Server {
    me: usize,
    peers: Vec<SocketAddr>,
    socket: UdpSocket,
    clients: BTreeMap<usize, Client>,
    /// The clients that have unsent replies.
    ready_clients: Vec<usize>,
    /// The clients that wait for a write, in the order of their writes.
    waiting: VecDeque<usize>,
    /// The count and the bytes of the writes that have not been forwarded to the leader yet.
    unsent: (u64, Vec<u8>),
    log: File,
    offset: usize,
    unflushed: Vec<u8>,
    /// The number of proposals so far.
    proposed: u64,
    /// The number of proposals that each server has flushed.
    flushed: Vec<u64>,
    /// On the leader: the origin server and the number of writes of each uncommitted proposal.
    open: VecDeque<(usize, u64)>,
}

/// Serves clients until the process is killed.
///
/// The configuration file contains this server's index, its client address, and the peer addresses
/// of all servers.
pub fn serve(config: &Path) -> Result<(), Box<dyn Error>> {
    let text = fs::read_to_string(config)?;
    let words: Vec<&str> = text.split_whitespace().collect();
    let [me, clients, peers @ ..] = &words[..] else {
        return Err("the configuration is too short".into());
    };
    let peers = peers.iter().map(|peer| peer.parse());
    let mut server = Server::new(me.parse()?, peers.collect::<Result<_, _>>()?, config)?;
    let mut listener = TcpListener::bind(clients.parse()?)?;
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    let registry = poll.registry().try_clone()?;
    registry.register(&mut listener, LISTENER, Interest::READABLE)?;
    registry.register(&mut server.socket, PEERS, Interest::READABLE)?;
    let mut buffer = vec![0; 1 << 16];
    let mut next = 0;
    let mut heartbeat = Instant::now();
    loop {
        if heartbeat <= Instant::now() {
            heartbeat = Instant::now() + HEARTBEAT_INTERVAL;
            (0..server.peers.len()).try_for_each(|to| server.send(to, (HEARTBEAT, 0, 0), &[]))?;
        }
        // perf interrupts this call.
        let _ = poll.poll(&mut events, Some(heartbeat - Instant::now()));
        for event in &events {
            match event.token() {
                LISTENER => {
                    while let Ok((mut stream, _)) = listener.accept() {
                        next += 1;
                        registry.register(&mut stream, Token(next), Interest::READABLE)?;
                        server.clients.insert(next, Client::new(stream)?);
                    }
                }
                PEERS => {
                    while let Ok(length) = server.socket.recv(&mut buffer) {
                        server.on_datagram(&buffer[..length])?;
                    }
                }
                Token(client) => server.on_requests(client, &mut buffer)?,
            }
        }
        server.end_iteration()?;
    }
}

impl Client {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            received: BytesMut::new(),
            replies: Vec::new(),
            has_session: false,
        })
    }

    /// Queues a reply of `length` zero bytes. A zero error code means success.
    fn queue_reply(&mut self, length: usize) {
        self.replies.put_u32(length as u32);
        self.replies.put_bytes(0, length);
    }
}

impl Server {
    fn new(me: usize, peers: Vec<SocketAddr>, config: &Path) -> io::Result<Self> {
        let socket = UdpSocket::bind(peers[me])?;
        #[cfg(target_os = "linux")]
        {
            use nix::sys::socket::{setsockopt, sockopt};
            setsockopt(&socket, sockopt::RcvBufForce, &LOG_BYTES)
                .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &LOG_BYTES))?;
        }
        let mut log = File::create(config.with_file_name("writes"))?;
        (0..LOG_BYTES / 4096).try_for_each(|_| log.write_all(&[0; 4096]))?;
        log.sync_all()?;
        Ok(Self {
            me,
            flushed: vec![0; peers.len()],
            peers,
            socket,
            clients: BTreeMap::new(),
            ready_clients: Vec::new(),
            waiting: VecDeque::new(),
            unsent: (0, Vec::new()),
            log,
            offset: 0,
            unflushed: Vec::new(),
            proposed: 0,
            open: VecDeque::new(),
        })
    }

    fn on_requests(&mut self, id: usize, buffer: &mut [u8]) -> io::Result<()> {
        let Some(mut client) = self.clients.remove(&id) else {
            return Ok(());
        };
        loop {
            match client.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Ok(0) | Err(_) => return Ok(()),
                Ok(length) => {
                    client.received.extend_from_slice(&buffer[..length]);
                    if length < buffer.len() {
                        break;
                    }
                }
            }
        }
        while let Some(request) = take_frame(&mut client.received)? {
            if !std::mem::replace(&mut client.has_session, true) {
                client.replies = encode_connect_response(&ConnectResponse {
                    timeout_ms: 30_000,
                    session: SessionId(1),
                    password: vec![0; 16].into(),
                    read_only: Some(false),
                });
            } else if [EXISTS, GET_CHILDREN, GET_DATA, PING].contains(&(&request[4..]).get_i32()) {
                client.queue_reply(READ_REPLY_BYTES);
            } else {
                if self.unsent.1.len() + request.len() > MAX_DATAGRAM_BYTES {
                    self.forward()?;
                }
                self.waiting.push_back(id);
                self.unsent.0 += 1;
                self.unsent.1.extend_from_slice(&request);
            }
        }
        self.clients.insert(id, client);
        self.ready_clients.push(id);
        Ok(())
    }

    fn forward(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.unsent) {
            (0, _) => Ok(()),
            (count, requests) => self.send(LEADER, (FORWARD, self.me, count), &requests),
        }
    }

    fn send(&mut self, to: usize, head: (u8, usize, u64), requests: &[u8]) -> io::Result<()> {
        let (kind, origin, number) = head;
        let datagram = [&[kind, origin as u8], &number.to_be_bytes()[..], requests].concat();
        if to == self.me {
            self.on_datagram(&datagram)
        } else {
            self.socket.send_to(&datagram, self.peers[to]).map(drop)
        }
    }

    fn on_datagram(&mut self, mut rest: &[u8]) -> io::Result<()> {
        let kind = rest.get_u8();
        let origin = rest.get_u8().into();
        let number = rest.get_u64();
        match kind {
            FORWARD => {
                self.open.push_back((origin, number));
                for to in 0..self.peers.len() {
                    self.send(to, (PROPOSE, origin, number), rest)?;
                }
            }
            PROPOSE => {
                self.proposed += 1;
                self.unflushed.extend_from_slice(rest);
            }
            HEARTBEAT => {}
            ACK => {
                self.flushed[origin] = number;
                self.commit()?;
            }
            _ => {
                for id in self.waiting.drain(..number as usize) {
                    if let Some(client) = self.clients.get_mut(&id) {
                        client.queue_reply(WRITE_REPLY_BYTES);
                        self.ready_clients.push(id);
                    }
                }
            }
        }
        Ok(())
    }

    /// Commits the proposals that a majority has flushed, and notifies their origin servers.
    fn commit(&mut self) -> io::Result<()> {
        let mut flushed = self.flushed.clone();
        flushed.sort_unstable();
        let left = self.proposed - flushed[(flushed.len() - 1) / 2];
        let mut counts = vec![0; self.peers.len()];
        for (origin, count) in self.open.drain(..self.open.len() - left as usize) {
            counts[origin] += count;
        }
        let waiting = counts.into_iter().enumerate();
        let mut waiting = waiting.filter(|(_, count)| *count > 0);
        waiting.try_for_each(|(to, count)| self.send(to, (COMMIT, to, count), &[]))
    }

    fn end_iteration(&mut self) -> io::Result<()> {
        self.forward()?;
        self.send_replies();
        if !self.unflushed.is_empty() {
            self.log.write_all_at(&self.unflushed, self.offset as u64)?;
            self.log.sync_data()?;
            self.offset = (self.offset + self.unflushed.len()) % LOG_BYTES;
            self.unflushed.clear();
            self.send(LEADER, (ACK, self.me, self.proposed), &[])?;
            self.send_replies();
        }
        Ok(())
    }

    /// Sends the queued replies. Disconnects a client whose socket does not accept them at once.
    fn send_replies(&mut self) {
        for id in self.ready_clients.drain(..) {
            if let Some(client) = self.clients.get_mut(&id) {
                let sent = client.stream.write_all(&client.replies);
                client.replies.clear();
                if sent.is_err() {
                    self.clients.remove(&id);
                }
            }
        }
    }
}
