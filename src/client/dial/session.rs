//! What a client says first on a new connection, and the messages that come back on it.
//!
//! Spec: `spec/6-server.md`, "Tools". What it must never do: take memory for what no server would send.

use super::Stream;
use bytes::{Buf, Bytes, BytesMut};
use jute::{ConnectRequest, decode_connect_response, encode_connect};
use std::io::{self, ErrorKind};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use types::Zxid;
use znode::SessionId;

/// How long a session lives without a connection, if the ensemble allows it.
const TIMEOUT_MS: i32 = 30_000;
/// No message is longer.
const LONGEST: usize = 1 << 30;

/// A session, with what it takes to go to another server with it.
pub struct Held {
    pub id: SessionId,
    password: Bytes,
}

impl Held {
    /// None yet: the first server opens it.
    pub fn none() -> Self {
        Self {
            id: SessionId(0),
            password: vec![0; 16].into(),
        }
    }

    /// Takes the session to the server of a connection, or opens one there. `seen` is the last transaction that the client has heard
    /// of: no server that is behind it will do.
    ///
    /// Gives the timeout that the ensemble allows, or `None` if the session has expired: the next call opens another one.
    ///
    /// # Errors
    /// If the connection breaks, or what answers is no ZooKeeper.
    pub async fn take_to(
        &mut self,
        stream: &mut Stream,
        seen: Zxid,
    ) -> io::Result<Option<Duration>> {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: seen,
            timeout_ms: TIMEOUT_MS,
            session: self.id,
            password: self.password.clone(),
            read_only: Some(false),
        };
        stream.write_all(&encode_connect(&request)).await?;
        stream.flush().await?;
        let message = read_message(stream).await?;
        let response = decode_connect_response(&message).map_err(io::Error::other)?;
        if response.session == SessionId(0) {
            *self = Self::none();
            return Ok(None);
        }
        (self.id, self.password) = (response.session, response.password);
        let timeout = response.timeout_ms.max(1) as u64;
        Ok(Some(Duration::from_millis(timeout)))
    }
}

/// Waits for a short message.
///
/// # Errors
/// If the connection breaks, or announces a long one.
pub async fn read_message(stream: &mut Stream) -> io::Result<Vec<u8>> {
    let length = stream.read_u32().await? as usize;
    if length > 1024 {
        return Err(io::Error::other("what answers there is no ZooKeeper"));
    }
    let mut message = vec![0; length];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

/// Takes the first message out of what was received; `None` if it is not whole yet.
///
/// # Errors
/// If it is longer than any message of a server.
pub fn take_message(received: &mut BytesMut) -> io::Result<Option<BytesMut>> {
    let Some(length) = received.first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if length > LONGEST {
        return Err(ErrorKind::InvalidData.into());
    }
    if received.len() < 4 + length {
        return Ok(None);
    }
    received.advance(4);
    Ok(Some(received.split_to(length)))
}
