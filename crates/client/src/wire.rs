//! Message framing and the session handshake of ZooKeeper's client protocol.
//!
//! A frame is a four-byte big-endian length followed by one message. Every reader checks the length
//! against a limit before it allocates memory.

use crate::connector::Stream;
use bytes::{Buf, Bytes, BytesMut};
use keepright_data::jute::{
    ConnectRequest, decode_connect_response, decode_reply_header, encode_connect,
};
use keepright_data::znode::{ErrorCode, SessionId};
use keepright_types::Zxid;
use std::io::{self, ErrorKind, Read};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The session timeout that reconnecting sessions request. The server may grant a different one.
const SESSION_TIMEOUT_MS: i32 = 30_000;
/// The size limit for any message from a server.
const MAX_FRAME_BYTES: usize = 1 << 30;
/// The size limit for the handshake response and other replies that are known to be short.
const MAX_SHORT_FRAME_BYTES: usize = 1024;
/// How long a server may take to accept a connection and complete the handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// The id and password with which a client resumes its session on a new connection.
#[derive(Clone, Debug)]
pub struct Credentials {
    /// The session id. Zero asks the server for a new session.
    pub id: SessionId,
    /// The password that the server issued with the session.
    pub password: Bytes,
}

/// The default credentials ask for a new session.
impl Default for Credentials {
    fn default() -> Self {
        Self {
            id: SessionId(0),
            password: vec![0; 16].into(),
        }
    }
}

impl Credentials {
    /// Returns the handshake request that opens or resumes this session.
    ///
    /// A server that has not yet applied `last_zxid_seen` rejects the request.
    pub fn connect_request(&self, last_zxid_seen: Zxid, timeout_ms: i32) -> ConnectRequest {
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen,
            timeout_ms,
            session: self.id,
            password: self.password.clone(),
            read_only: Some(false),
        }
    }

    /// Stores the session from a handshake response and returns the negotiated session timeout.
    ///
    /// If the session has expired, returns an error of kind `NotFound` and resets the credentials,
    /// so that the next handshake opens a new session.
    pub(crate) fn on_connect_response(&mut self, message: &[u8]) -> io::Result<Duration> {
        let response = decode_connect_response(message).map_err(io::Error::other)?;
        if response.session == SessionId(0) {
            *self = Self::default();
            let problem = "the session has expired";
            return Err(io::Error::new(ErrorKind::NotFound, problem));
        }
        (self.id, self.password) = (response.session, response.password);
        Ok(Duration::from_millis(response.timeout_ms.max(1) as u64))
    }

    /// Performs the handshake on a new connection. See [`Self::on_connect_response`].
    pub(crate) async fn handshake(
        &mut self,
        stream: &mut Stream,
        last_zxid_seen: Zxid,
    ) -> io::Result<Duration> {
        let request = self.connect_request(last_zxid_seen, SESSION_TIMEOUT_MS);
        send(stream, &encode_connect(&request)).await?;
        self.on_connect_response(&read_short_frame(stream).await?)
    }
}

/// Removes the first frame from `received` and returns its message, or `None` if it is incomplete.
///
/// # Errors
///
/// Returns `InvalidData` if the frame is larger than 1 GiB.
pub fn take_frame(received: &mut BytesMut) -> io::Result<Option<BytesMut>> {
    let Some(prefix) = received.first_chunk() else {
        return Ok(None);
    };
    let length = frame_length(*prefix, MAX_FRAME_BYTES)?;
    if received.len() < 4 + length {
        return Ok(None);
    }
    received.advance(4);
    Ok(Some(received.split_to(length)))
}

/// Reads one frame from a blocking stream and returns its message.
///
/// `buffer` only grows, so a caller that reuses it allocates memory once.
///
/// # Errors
///
/// Returns an error if the stream fails or ends, or if the frame is larger than 1 GiB.
pub fn read_frame<'a>(stream: &mut impl Read, buffer: &'a mut Vec<u8>) -> io::Result<&'a [u8]> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix)?;
    let length = frame_length(prefix, MAX_FRAME_BYTES)?;
    buffer.resize(length.max(buffer.len()), 0);
    stream.read_exact(&mut buffer[..length])?;
    Ok(&buffer[..length])
}

/// Reads one frame of at most [`MAX_SHORT_FRAME_BYTES`] and returns its message.
pub(crate) async fn read_short_frame(stream: &mut Stream) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).await?;
    let mut message = vec![0; frame_length(prefix, MAX_SHORT_FRAME_BYTES)?];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

fn frame_length(prefix: [u8; 4], max_bytes: usize) -> io::Result<usize> {
    let length = u32::from_be_bytes(prefix) as usize;
    if length > max_bytes {
        let problem = "the response is not from a ZooKeeper server";
        return Err(io::Error::new(ErrorKind::InvalidData, problem));
    }
    Ok(length)
}

/// Writes frames and flushes them, because TLS may otherwise hold back a part.
pub(crate) async fn send(writer: &mut (impl AsyncWrite + Unpin), frames: &[u8]) -> io::Result<()> {
    writer.write_all(frames).await?;
    writer.flush().await
}

/// Checks that a reply reports success or one of the `tolerated` errors, without decoding its body.
///
/// Any other error code becomes an error of kind `PermissionDenied`.
pub(crate) fn check_reply(message: &[u8], tolerated: &[ErrorCode]) -> io::Result<()> {
    let (_, _, error) = decode_reply_header(message).map_err(io::Error::other)?;
    if error == 0 || tolerated.iter().any(|code| code.code() == error) {
        return Ok(());
    }
    let name = ErrorCode::from_code(error).map_or(error.to_string(), |code| format!("{code:?}"));
    let problem = format!("the server rejected a request: {name}");
    Err(io::Error::new(ErrorKind::PermissionDenied, problem))
}

/// Runs `operation`, and fails with `TimedOut` if it takes longer than `limit`.
pub(crate) async fn with_timeout<T>(
    limit: Duration,
    operation: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    let result = tokio::time::timeout(limit, operation).await;
    result.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
}
