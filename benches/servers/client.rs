//! A connection that speaks ZooKeeper's protocol, with many requests on the way. What it must never do: go on after a request that failed.

use jute::{ConnectRequest, CreateMode, Request};
use jute::{decode_connect_response, decode_reply_header, encode_connect, encode_request};
use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};
use types::Zxid;
use znode::{Acl, AuthId, ErrorCode, Perms, SessionId};

/// Longer than any pause that is not a failure.
const PATIENCE: Duration = Duration::from_secs(30);

pub struct Client {
    stream: BufReader<TcpStream>,
    /// The last one. To get new memory for each long list would be timed as the server's work.
    message: Vec<u8>,
}

impl Client {
    /// Opens a session on a new connection.
    pub fn connect(address: SocketAddr) -> io::Result<Self> {
        Self::connect_within(address, PATIENCE)
    }

    /// The same with a server that may take connections before it answers them.
    pub fn connect_within(address: SocketAddr, patience: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(patience))?;
        let mut client = Self {
            stream: BufReader::with_capacity(1 << 16, stream),
            message: Vec::new(),
        };
        client.send(&encode_connect(&ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 40_000,
            session: SessionId(0),
            password: vec![0; 16].into(),
            read_only: Some(false),
        }))?;
        let message = client.read_message()?;
        let response = decode_connect_response(message).map_err(io::Error::other)?;
        client.stream.get_ref().set_read_timeout(Some(PATIENCE))?;
        match response.session {
            SessionId(0) => Err(io::Error::other("the server gives no session")),
            _ => Ok(client),
        }
    }

    pub fn send(&mut self, messages: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(messages)
    }

    /// Reads the next reply, whose request must have succeeded.
    pub fn receive(&mut self) -> io::Result<()> {
        let message = self.read_message()?;
        match decode_reply_header(message).map_err(io::Error::other)? {
            (_, _, 0) => Ok(()),
            (_, _, error) => Err(io::Error::other(format!("a request fails: error {error}"))),
        }
    }

    /// Asks for one thing, and waits for the answer.
    pub fn call(&mut self, request: &Request) -> io::Result<Duration> {
        let begun = Instant::now();
        self.send(&encode_request(1, request))?;
        self.receive()?;
        Ok(begun.elapsed())
    }

    /// Asks for many things, so many at a time. Returns how long the slowest took.
    pub fn call_all(
        &mut self,
        requests: impl Iterator<Item = Request>,
        at_a_time: usize,
    ) -> io::Result<Duration> {
        let mut requests = requests
            .map(|request| encode_request(1, &request))
            .peekable();
        let mut slowest = Duration::ZERO;
        while requests.peek().is_some() {
            let messages: Vec<Vec<u8>> = requests.by_ref().take(at_a_time).collect();
            let begun = Instant::now();
            self.send(&messages.concat())?;
            messages.iter().try_for_each(|_| self.receive())?;
            slowest = slowest.max(begun.elapsed());
        }
        Ok(slowest)
    }

    /// Creates a znode, unless it is there from an earlier turn.
    pub fn create_if_missing(&mut self, path: &str) -> io::Result<()> {
        self.send(&encode_request(1, &create(path.to_owned(), 0)))?;
        let message = self.read_message()?;
        let (_, _, error) = decode_reply_header(message).map_err(io::Error::other)?;
        match error == 0 || error == ErrorCode::NodeExists.code() {
            true => Ok(()),
            false => Err(io::Error::other(format!("create: error {error}"))),
        }
    }

    fn read_message(&mut self) -> io::Result<&[u8]> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        self.message.resize(length.max(self.message.len()), 0);
        self.stream.read_exact(&mut self.message[..length])?;
        Ok(&self.message[..length])
    }
}

/// The request for a znode with so many bytes of data, which anybody may change.
pub fn create(path: String, bytes: usize) -> Request {
    let who = AuthId {
        scheme: "world".to_owned(),
        id: "anyone".to_owned(),
    };
    let perms = Perms::ALL;
    Request::Create {
        path,
        data: vec![b'x'; bytes].into(),
        acl: vec![Acl { perms, who }],
        mode: CreateMode::Persistent,
        with_stat: false,
    }
}

/// The request to write so many bytes to a znode.
pub fn set(path: String, bytes: usize) -> Request {
    Request::SetData {
        path,
        data: vec![b'x'; bytes].into(),
        version: -1,
    }
}
