//! What reaches the replica actor and what leaves it.
//!
//! Spec: the message table of `spec/5-service.md`. Only [`PeerMsg`] crosses the network between
//! servers, which may lose, duplicate, delay and reorder it.

use crate::clock::Time;
use crate::replica::ZooKeeper;
use crate::requests::forward::{Forward, StreamId};
use crate::requests::long_read::LongRead;
use jute::{ConnectRequest, ConnectResponse, Reply, Request, Response, WatchEvent};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;
use types::quorum::ServerSet;
use types::{Epoch, Zxid};
use zab::StepOutcome;
use znode::{AuthId, ErrorCode, SessionId};

/// A message of the replica actor. Only [`Msg::Peer`] ever crosses the network between servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Msg {
    /// From another server, or to one.
    Peer(PeerMsg),
    /// From the runtime: that many of the oldest saves that were pending are durable now.
    Saved(usize),
    /// From the runtime, before whatever may depend on it: what its clocks say.
    Clock(Time),
    /// From the runtime: the servers that hear this one and that it hears.
    Links(ServerSet),
    /// From a client connection. The sender's actor id is the connection's.
    Client(ClientInput),
    /// To the runtime: words for the log of the process.
    Warning(String),
    /// To the runtime, for the log of the process: Zab has ignored the input, or given up its role.
    Reaction(StepOutcome),
    /// To a client connection. The recipient's actor id is the connection's.
    ToClient(ClientOutput),
}

/// A message between two servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerMsg {
    /// The replication protocol's own.
    Zab(zab::Message<ZooKeeper>),
    /// To the leader: writes of the sender's clients.
    Forward(Forward),
    /// From the leader: every write of the stream up to this number has its place.
    Accepted { stream: StreamId, through: u64 },
    /// From the leader: it leads anew since the stream began, or another one has taken its place.
    StreamRejected { stream: StreamId },
    /// To the leader: since this transaction the sender's tree has another digest than the leader's.
    DigestMismatch { zxid: Zxid },
    /// To the leader: the clients of these sessions were heard of, so many session ticks ago.
    Touch {
        sessions: Vec<SessionId>,
        ticks_ago: u32,
    },
    /// From the leader of this epoch: it gives up in a moment, and somebody else than the recipient is to lead.
    DeclineLeadership { epoch: Epoch },
}

impl Display for PeerMsg {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Zab(message) => Display::fmt(message, f),
            Self::Forward(forward) => match forward.writes.len() {
                1 => write!(f, "Forward(write {})", forward.first),
                count => write!(f, "Forward({count} writes from {} on)", forward.first),
            },
            Self::Accepted { through, .. } => write!(f, "Accepted(writes up to {through})"),
            Self::StreamRejected { .. } => f.write_str("StreamRejected"),
            Self::DigestMismatch { zxid } => write!(f, "DigestMismatch(since {zxid})"),
            Self::Touch { sessions, .. } => write!(f, "Touch({} sessions)", sessions.len()),
            Self::DeclineLeadership { epoch } => {
                write!(f, "DeclineLeadership(after epoch {epoch})")
            }
        }
    }
}

/// What a client connection brings.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ClientInput {
    /// The first message of a connection.
    Connect {
        request: ConnectRequest,
        from: IpAddr,
        /// Who the client is by its certificate.
        proved: Vec<AuthId>,
    },
    Request {
        xid: i32,
        request: Request,
    },
    /// The client has said who it is, by auth or by SASL, or it asks for something and has not said
    /// what it must. The runtime has checked it: secrets and their like do not come here. After an error the connection is
    /// closed.
    Auth {
        xid: i32,
        /// What the client has proved to be with this.
        proved: Vec<AuthId>,
        /// What it is answered.
        result: Result<Response, ErrorCode>,
    },
    /// The connection is gone. Its session lives on until it expires.
    Disconnected,
}

/// What a client connection is told.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum ClientOutput {
    Connected(ConnectResponse),
    Reply {
        session: SessionId,
        reply: Reply,
    },
    /// The reply to this, which takes long to make. What is told after it waits for it.
    LongRead(Box<LongRead>),
    Event(WatchEvent),
    /// Close the connection after what was sent before.
    Close,
}

#[cfg(test)]
mod tests {
    use super::*;
    use znode::TxnBody;

    /// Reads an empty multi after a million that it is in.
    fn read_nested<T: Serialize + for<'de> Deserialize<'de>>(empty: &T) -> postcard::Result<T> {
        let empty = postcard::to_stdvec(empty)?;
        assert_eq!(empty.len(), 2, "its number, and that of its operations");
        let of_one = [empty[0], 1].repeat(1_000_000);
        postcard::from_bytes(&[of_one, empty].concat())
    }

    #[test]
    fn multis_in_multis_are_an_error_and_no_end_of_the_stack() {
        assert!(read_nested(&TxnBody::Multi(Vec::new())).is_err());
        assert!(read_nested(&Request::Multi(Vec::new())).is_err());
        assert!(read_nested(&Request::MultiRead(Vec::new())).is_err());
        // And one alone is read after that.
        let one = TxnBody::Multi(vec![TxnBody::Activate]);
        let bytes = postcard::to_stdvec(&one).unwrap();
        assert_eq!(postcard::from_bytes(&bytes), Ok(one));
    }
}
