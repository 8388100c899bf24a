//! What this machine allows: a server that does nothing but what no such server can leave out.
//!
//! It keeps no data and looks into no request. A read gets the same bytes each time. A write goes to the leader and from there to the
//! others, and is answered when a majority has flushed it. One thread does all that and waits for the disk itself; nothing may fail.
//! What it must never do: answer a write before those flushes.

use bytes::{Buf, BufMut, BytesMut};
use client::dial::session::take_message;
use jute::opcode::{GET_DATA, PING};
use jute::{ConnectResponse, encode_connect_response};
use mio::net::{TcpListener, TcpStream, UdpSocket};
use mio::{Events, Interest, Poll, Token};
use nix::sys::socket::{setsockopt, sockopt};
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;
use znode::SessionId;

/// The log goes round and round in so many bytes.
const LOG: usize = 16 << 20;
/// So many bytes of requests go in one datagram at most.
const DATAGRAM: usize = 60_000;
/// The bytes of the answer to a write, and to a read of 100 bytes.
const WRITTEN: usize = 84;
const READ: usize = WRITTEN + 104;

/// A datagram is its kind, the server that it is about, a number, and requests. The number counts the writes of that server which
/// are in it; or, from a follower, the proposals that it has flushed; or, to one, its writes that are committed.
const FORWARD: u8 = 0;
const PROPOSE: u8 = 1;
const ACK: u8 = 2;
const COMMIT: u8 = 3;

const LEADER: usize = 0;
const LISTENER: Token = Token(usize::MAX);
const PEERS: Token = Token(usize::MAX - 1);

struct Client {
    stream: TcpStream,
    received: BytesMut,
    answers: Vec<u8>,
    is_greeted: bool,
}

struct Server {
    me: usize,
    peers: Vec<SocketAddr>,
    socket: UdpSocket,
    clients: BTreeMap<usize, Client>,
    /// The clients that have answers to be sent.
    answered: Vec<usize>,
    /// Who waits for a write, in order; and the last ones of these writes, which are still here.
    waiting: VecDeque<usize>,
    unsent: (u64, Vec<u8>),
    log: File,
    offset: usize,
    unflushed: Vec<u8>,
    /// How many proposals there were, and how many of them each server has flushed.
    proposed: u64,
    flushed: Vec<u64>,
    /// At the leader, of each proposal that is not committed: whose writes it has, and how many.
    open: VecDeque<(usize, u64)>,
}

/// Serves until it is killed. The file has the place of this server, its address for clients, and those of all servers for each other.
pub fn serve(config: &Path) -> Result<(), Box<dyn Error>> {
    let text = fs::read_to_string(config)?;
    let words: Vec<&str> = text.split_whitespace().collect();
    let [me, clients, peers @ ..] = &words[..] else {
        return Err("the configuration is too short".into());
    };
    let peers = peers.iter().map(|peer| peer.parse());
    let mut server = Server::new(me.parse()?, peers.collect::<Result<_, _>>()?, config)?;
    let mut listener = TcpListener::bind(clients.parse()?)?;
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
    let registry = poll.registry().try_clone()?;
    registry.register(&mut listener, LISTENER, Interest::READABLE)?;
    registry.register(&mut server.socket, PEERS, Interest::READABLE)?;
    let (mut buffer, mut next) = (vec![0; 1 << 16], 0);
    loop {
        // perf interrupts it.
        let _ = poll.poll(&mut events, None);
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
        server.end_turn()?;
    }
}

impl Client {
    fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            received: BytesMut::new(),
            answers: Vec::new(),
            is_greeted: false,
        })
    }

    /// Zeros say that nothing has failed.
    fn answer(&mut self, length: usize) {
        self.answers.put_u32(length as u32);
        self.answers.put_bytes(0, length);
    }
}

impl Server {
    fn new(me: usize, peers: Vec<SocketAddr>, config: &Path) -> io::Result<Self> {
        let socket = UdpSocket::bind(peers[me])?;
        setsockopt(&socket, sockopt::RcvBufForce, &LOG)
            .or_else(|_| setsockopt(&socket, sockopt::RcvBuf, &LOG))?;
        let mut log = File::create(config.with_file_name("writes"))?;
        (0..LOG / 4096).try_for_each(|_| log.write_all(&[0; 4096]))?;
        log.sync_all()?;
        Ok(Self {
            me,
            flushed: vec![0; peers.len()],
            peers,
            socket,
            clients: BTreeMap::new(),
            answered: Vec::new(),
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
        while let Some(request) = take_message(&mut client.received)? {
            if !std::mem::replace(&mut client.is_greeted, true) {
                client.answers = encode_connect_response(&ConnectResponse {
                    timeout_ms: 30_000,
                    session: SessionId(1),
                    password: vec![0; 16].into(),
                    read_only: Some(false),
                });
            } else if [GET_DATA, PING].contains(&(&request[4..]).get_i32()) {
                client.answer(READ);
            } else {
                if self.unsent.1.len() + request.len() > DATAGRAM {
                    self.forward()?;
                }
                self.waiting.push_back(id);
                self.unsent.0 += 1;
                self.unsent.1.extend_from_slice(&request);
            }
        }
        self.clients.insert(id, client);
        self.answered.push(id);
        Ok(())
    }

    fn forward(&mut self) -> io::Result<()> {
        match std::mem::take(&mut self.unsent) {
            (0, _) => Ok(()),
            (count, requests) => self.send(LEADER, (FORWARD, self.me, count), &requests),
        }
    }

    fn send(&mut self, to: usize, head: (u8, usize, u64), requests: &[u8]) -> io::Result<()> {
        let (kind, about, number) = head;
        let datagram = [&[kind, about as u8], &number.to_be_bytes()[..], requests].concat();
        match to == self.me {
            true => self.on_datagram(&datagram),
            false => self.socket.send_to(&datagram, self.peers[to]).map(drop),
        }
    }

    fn on_datagram(&mut self, mut rest: &[u8]) -> io::Result<()> {
        let (kind, about, number) = (rest.get_u8(), rest.get_u8().into(), rest.get_u64());
        match kind {
            FORWARD => {
                self.open.push_back((about, number));
                for to in 0..self.peers.len() {
                    self.send(to, (PROPOSE, about, number), rest)?;
                }
            }
            PROPOSE => {
                self.proposed += 1;
                self.unflushed.extend_from_slice(rest);
            }
            ACK => {
                self.flushed[about] = number;
                self.commit()?;
            }
            _ => {
                for id in self.waiting.drain(..number as usize) {
                    if let Some(client) = self.clients.get_mut(&id) {
                        client.answer(WRITTEN);
                        self.answered.push(id);
                    }
                }
            }
        }
        Ok(())
    }

    /// Tells those who wait for it what a majority has flushed.
    fn commit(&mut self) -> io::Result<()> {
        let mut flushed = self.flushed.clone();
        flushed.sort_unstable();
        let left = self.proposed - flushed[(flushed.len() - 1) / 2];
        let mut counts = vec![0; self.peers.len()];
        for (whose, count) in self.open.drain(..self.open.len() - left as usize) {
            counts[whose] += count;
        }
        let waiting = counts.into_iter().enumerate();
        let mut waiting = waiting.filter(|(_, count)| *count > 0);
        waiting.try_for_each(|(to, count)| self.send(to, (COMMIT, to, count), &[]))
    }

    fn end_turn(&mut self) -> io::Result<()> {
        self.forward()?;
        self.send_answers();
        if !self.unflushed.is_empty() {
            self.log.write_all_at(&self.unflushed, self.offset as u64)?;
            self.log.sync_data()?;
            self.offset = (self.offset + self.unflushed.len()) % LOG;
            self.unflushed.clear();
            self.send(LEADER, (ACK, self.me, self.proposed), &[])?;
            self.send_answers();
        }
        Ok(())
    }

    /// Who does not take them at once is closed.
    fn send_answers(&mut self) {
        for id in self.answered.drain(..) {
            if let Some(client) = self.clients.get_mut(&id) {
                let sent = client.stream.write_all(&client.answers);
                client.answers.clear();
                if sent.is_err() {
                    self.clients.remove(&id);
                }
            }
        }
    }
}
