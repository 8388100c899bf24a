//! The commands for a superuser that a server accepts on its client port without a session.
//!
//! A connection starts with [`MAGIC`], and then has these frames:
//!
//! 1. The server sends a [`Greeting`], so the client can check it before it sends credentials.
//! 2. The client authenticates with the same requests as in a session, and then sends a ping.
//! 3. The client sends one [`Command`].
//! 4. The server sends frames that start with [`DATA`], and one that starts with [`END`].
//!
//! Spec: `spec/server/operator.md`.

use crate::connector::{Connector, Stream};
use crate::sasl;
use crate::wire::{CONNECT_TIMEOUT, check_reply, read_short_frame, send, take_frame, with_timeout};
use bytes::{Buf, BytesMut};
use keepright_data::jute::{Request, encode_request};
use keepright_data::members::Endpoint;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind, Read};
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::runtime::Runtime;

/// The first bytes of a connection. As the length of a message, ZooKeeper rejects them.
pub const MAGIC: [u8; 4] = *b"KRop";
/// The first byte of a frame with a part of the response, which may be empty.
pub const DATA: u8 = b'D';
/// The first byte of the last frame. The rest is a [`Failure`] or `null`, in JSON.
pub const END: u8 = b'E';
/// The longest time between two frames of a response.
pub const KEEPALIVE: Duration = Duration::from_secs(3);
/// The silence after which a client considers the server as failed.
const MAX_SILENCE: Duration = Duration::from_secs(20);

/// The identity of a server.
#[derive(Debug, Serialize, Deserialize)]
pub struct Greeting {
    /// The server id.
    pub server: u64,
    /// The id of the ensemble. An empty server has none, and neither has data from ZooKeeper.
    pub ensemble: Option<String>,
}

/// A command. Depths and points have the syntax of the command line.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Command {
    /// Sends a backup.
    Backup {
        /// Whether it includes the files that only earlier states need.
        has_history: bool,
        /// Whether it may lack acknowledged writes. It then needs no quorum.
        may_be_stale: bool,
    },
    /// Sends the changes of a subtree as JSON lines.
    Changes {
        /// The top of the subtree.
        path: String,
        /// The levels of the subtree.
        depth: String,
        /// The point after which the list starts. The default is the start of the history.
        from: Option<String>,
        /// Whether the server waits for new changes.
        follows: bool,
    },
    /// Sends the data from which the client rebuilds an earlier state of a subtree.
    Subtree {
        /// The top of the subtree.
        path: String,
        /// The levels of the subtree.
        depth: String,
        /// The point of the state.
        at: String,
    },
    /// Sends the list of each known [`Writer`].
    Writers,
    /// Sends the ids of the voters and the observers.
    Members,
    /// Deletes the history, and sends the zxid up to which it is gone.
    Purge {
        /// The zxid that the server must first apply.
        through: u64,
    },
    /// Closes a part of the client connections, and sends their number.
    Shed {
        /// The part, from 0 to 100.
        percentage: u8,
    },
}

/// The client of a session that has sent writes to a server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Writer {
    /// The session id.
    pub session: i64,
    /// The IP address of the client.
    pub address: std::net::IpAddr,
    /// Its identities, such as `digest:ann`.
    pub users: Vec<String>,
}

/// The reason why a server has not completed a command.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{}", message.replace(char::is_control, " "))]
pub struct Failure {
    /// The class of the reason.
    pub kind: FailureKind,
    /// A description for the user.
    pub message: String,
}

/// The classes of a [`Failure`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureKind {
    /// The client is not a superuser.
    Denied,
    /// The server no longer has the requested history.
    Gone,
    /// Any other reason.
    Other,
}

impl Failure {
    /// Creates a failure of the kind [`FailureKind::Other`].
    pub fn other(problem: impl ToString) -> Self {
        Self {
            kind: FailureKind::Other,
            message: problem.to_string(),
        }
    }

    /// Returns the kind of the failure that a [`Channel`] has reported as this error.
    pub fn kind_of(error: &io::Error) -> FailureKind {
        let failure = error.get_ref().and_then(|it| it.downcast_ref::<Self>());
        failure.map_or(FailureKind::Other, |it| it.kind)
    }
}

/// Returns a frame whose message is the concatenation of `parts`.
pub fn frame(parts: &[&[u8]]) -> Vec<u8> {
    let length = parts.iter().map(|it| it.len()).sum::<usize>() as u32;
    [&[&length.to_be_bytes()[..]], parts].concat().concat()
}

/// A blocking connection for one command. After [`Self::run`], it reads the response.
pub struct Channel {
    /// The identity that the server has reported.
    pub greeting: Greeting,
    stream: Stream,
    runtime: Runtime,
    connector: Connector,
    host: String,
    received: BytesMut,
    /// The unread part of the latest frame, or `None` after the last one.
    part: Option<BytesMut>,
}

impl Channel {
    /// Connects to the client port of a server. It sends no credentials yet.
    ///
    /// # Errors
    /// Fails if the server is unreachable, or is not keepright.
    pub fn open(connector: &Connector, server: &Endpoint) -> io::Result<Self> {
        let runtime = crate::runtime()?;
        let (stream, greeting) = runtime.block_on(with_timeout(CONNECT_TIMEOUT, async {
            let mut stream = connector.connect(server).await?;
            send(&mut stream, &MAGIC).await?;
            let greeting = read_short_frame(&mut stream).await;
            let greeting = greeting.and_then(|it| Ok(serde_json::from_slice(&it)?));
            let greeting = greeting.map_err(|error| {
                io::Error::other(format!(
                    "{error}; specify the client port of a keepright server, with --tls-ca if it \
                     requires TLS"
                ))
            });
            Ok((stream, greeting?))
        }))?;
        Ok(Self {
            greeting,
            stream,
            runtime,
            connector: connector.clone(),
            host: server.host.clone(),
            received: BytesMut::new(),
            part: None,
        })
    }

    /// Authenticates, sends the command, and waits for the start of the response.
    ///
    /// # Errors
    /// Fails if the connection fails, or with a [`Failure`]. So does each read of the response.
    pub fn run(mut self, auth: Option<&Request>, command: &Command) -> io::Result<Self> {
        let stream = &mut self.stream;
        self.runtime.block_on(with_timeout(MAX_SILENCE, async {
            if let Some((login, token)) = self.connector.start_login(&self.host).await? {
                sasl::log_in(stream, login, token).await?;
            }
            for request in auth.into_iter().chain([&Request::Ping]) {
                send(stream, &encode_request(0, request)).await?;
                check_reply(&read_short_frame(stream).await?, &[])?;
            }
            send(stream, &frame(&[&serde_json::to_vec(command)?])).await
        }))?;
        self.part = self.next_part()?;
        Ok(self)
    }

    /// Returns the next part that is not empty.
    fn next_part(&mut self) -> io::Result<Option<BytesMut>> {
        loop {
            let Some(mut message) = take_frame(&mut self.received)? else {
                self.received.reserve(64 << 10);
                let read = self.stream.read_buf(&mut self.received);
                if self.runtime.block_on(with_timeout(MAX_SILENCE, read))? == 0 {
                    return Err(io::Error::other("the response is incomplete"));
                }
                continue;
            };
            match message.try_get_u8() {
                Ok(DATA) if message.is_empty() => {}
                Ok(DATA) => return Ok(Some(message)),
                Ok(END) => {
                    let failure: Option<Failure> = serde_json::from_slice(&message)?;
                    return failure.map_or(Ok(None), |it| Err(io::Error::other(it)));
                }
                _ => return Err(ErrorKind::InvalidData.into()),
            }
        }
    }
}

impl Read for Channel {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.part.as_ref().is_some_and(BytesMut::is_empty) {
            self.part = self.next_part()?;
        }
        (self.part.as_mut()).map_or(Ok(0), |part| part.reader().read(buffer))
    }
}
