//! Test helpers around [`Connection`] that panic instead of returning I/O errors.

use keepright_client::wire::{Credentials, read_frame};
use keepright_client::{Connection, requests};
use keepright_data::jute::{ConnectRequest, Reply, Request};
use keepright_data::znode::ErrorCode;
use keepright_types::Zxid;
use std::io;
use std::net::TcpStream;
use std::ops::{Deref, DerefMut};

pub use requests::{create as create_with, get_data as get};

/// A connection with an open session.
pub struct Client(Connection);

impl Client {
    pub fn connect(stream: TcpStream) -> Self {
        Self::try_to_connect(stream).unwrap()
    }

    /// Opens a session on a server that may close the connection during the handshake.
    pub fn try_to_connect(stream: TcpStream) -> io::Result<Self> {
        Connection::open(stream).map(Self)
    }

    pub fn send(&mut self, request: &Request) {
        self.0.send(request).unwrap();
    }

    pub fn receive(&mut self, request: &Request) -> Reply {
        self.0.receive(request).unwrap()
    }

    /// Sends a request and returns its reply.
    pub fn ask(&mut self, request: &Request) -> Reply {
        self.0.call(request).unwrap()
    }

    /// Repeats a reconfiguration until the new voters are ready. A leader waits only for one tick.
    pub fn reconfigure(&mut self, request: &Request) -> Reply {
        let mut reply = None;
        super::eventually("a quorum of the new voters", || {
            reply.insert(self.ask(request)).result != Err(ErrorCode::NewConfigNoQuorum)
        });
        reply.unwrap()
    }
}

impl Deref for Client {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.0
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Connection {
        &mut self.0
    }
}

/// Returns the handshake request for a new session.
pub fn new_session() -> ConnectRequest {
    Credentials::default().connect_request(Zxid::ZERO, Connection::SESSION_TIMEOUT_MS)
}

pub fn read_message(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    read_frame(stream, &mut Vec::new()).map(<[u8]>::to_vec)
}

pub fn create(path: &str, data: &[u8]) -> Request {
    requests::create(path, data.to_vec())
}
