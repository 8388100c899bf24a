//! A blocking connection that sends only what its caller asks it to send.

use crate::wire::{Credentials, check_reply, read_frame};
use keepright_data::jute::{Reply, Request, decode_reply, encode_connect, encode_request};
use keepright_types::Zxid;
use std::io::{self, BufReader, Write};
use std::net::TcpStream;

/// The read buffer for a batch of replies. It avoids two system calls per reply.
const BATCH_BUFFER_BYTES: usize = 1 << 16;

/// A session on one blocking connection. It sends no pings and does not reconnect.
pub struct Connection {
    /// The socket. No received bytes are buffered between calls, so the caller may use it directly.
    pub stream: TcpStream,
    /// The id and password of the session.
    pub session: Credentials,
    /// The xid (request number) of the last request that was sent.
    pub xid: i32,
    /// Reused for every reply, so that benchmarks do not measure the client's allocations.
    buffer: Vec<u8>,
}

impl Connection {
    /// The session timeout that a connection requests. The server may grant a different one.
    pub const SESSION_TIMEOUT_MS: i32 = 40_000;

    /// Opens a new session on `stream`.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails or the server does not grant a session.
    pub fn open(mut stream: TcpStream) -> io::Result<Self> {
        let mut session = Credentials::default();
        let mut buffer = Vec::new();
        let request = session.connect_request(Zxid::ZERO, Self::SESSION_TIMEOUT_MS);
        stream.write_all(&encode_connect(&request))?;
        session.on_connect_response(read_frame(&mut stream, &mut buffer)?)?;
        Ok(Self {
            stream,
            session,
            xid: 0,
            buffer,
        })
    }

    /// Sends a request without waiting for its reply.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails.
    pub fn send(&mut self, request: &Request) -> io::Result<()> {
        let frame = self.encode(request);
        self.stream.write_all(&frame)
    }

    /// Reads the next message and decodes it as the reply to `request`.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails or the message is malformed.
    pub fn receive(&mut self, request: &Request) -> io::Result<Reply> {
        let message = read_frame(&mut self.stream, &mut self.buffer)?;
        decode_reply(message, request).map_err(io::Error::other)
    }

    /// Sends a request and returns its reply, which may contain a ZooKeeper error code.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails or the reply is malformed.
    pub fn call(&mut self, request: &Request) -> io::Result<Reply> {
        self.send(request)?;
        self.receive(request)
    }

    /// Sends all requests in one write and waits for all replies. Decodes only the reply headers.
    ///
    /// The session must not receive watch events during the call.
    ///
    /// # Errors
    ///
    /// Returns an error if the connection fails or the server rejects a request.
    pub fn call_batch(&mut self, requests: &[Request]) -> io::Result<()> {
        let frames = requests.iter().map(|request| self.encode(request));
        let frames = Vec::from_iter(frames).concat();
        self.stream.write_all(&frames)?;
        let mut reader = BufReader::with_capacity(BATCH_BUFFER_BYTES, &self.stream);
        for _ in requests {
            check_reply(read_frame(&mut reader, &mut self.buffer)?, &[])?;
        }
        Ok(())
    }

    fn encode(&mut self, request: &Request) -> Vec<u8> {
        self.xid = self.xid.wrapping_add(1) & i32::MAX;
        encode_request(self.xid, request)
    }
}
