//! The messages that the replica actor receives and sends.
//!
//! Only [`PeerMsg`] travels between servers. The network may lose, duplicate, delay and reorder it.
//!
//! Spec: `spec/service/service.md`.

use crate::Input;
use crate::capacity::Capacity;
use crate::forwarding::{Forward, StreamId};
use crate::payload::TreePayload;
use crate::requests::long_read::LongRead;
use crate::watches::events::Events;
use keepright_data::jute::{ConnectRequest, ConnectResponse, Reply, Request, Response};
use keepright_data::members::Address;
use keepright_data::znode::{AuthId, ErrorCode, SessionId};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::StepOutcome;
use serde::{Deserialize, Serialize};
use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;
use std::time::Duration;

/// A message to or from the replica actor.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Msg {
    /// To or from another server.
    Peer(PeerMsg),
    /// From the runtime.
    Input(Input),
    /// To the runtime.
    Output(Output),
}

/// An output of the replica actor that does not go to another server.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Output {
    /// A message for a client. The recipient's actor id is that of the connection.
    ToClient(ClientOutput),
    /// The time after the last clock reading for which the runtime may write to the socket of a
    /// connection. `None` removes the limit, and a new connection has none.
    Lease(Option<Duration>),
    /// A warning to log.
    Warning(Warning),
    /// Zab has ignored the input, or has returned to leader election.
    Outcome(StepOutcome),
}

impl From<Output> for Msg {
    fn from(output: Output) -> Self {
        Self::Output(output)
    }
}

/// A warning for the server's log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Warning {
    /// A fixed phrase that names the kind of problem.
    pub message: &'static str,
    /// The details of this occurrence.
    pub detail: String,
}

impl Display for Warning {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.message, self.detail)
    }
}

/// A message between two servers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PeerMsg {
    /// A message of the replication protocol.
    Zab(keepright_zab::Message<TreePayload>),
    /// To the leader: writes from the sender's clients.
    Forward(Forward),
    /// From the leader: a cumulative acknowledgement of forwarded writes.
    Accepted {
        /// The stream that is acknowledged.
        stream: StreamId,
        /// The sequence number of the last write that the leader has queued.
        through: u64,
    },
    /// From the leader: the stream began before this leadership, or a newer stream replaced it.
    StreamRejected {
        /// The stream that is rejected.
        stream: StreamId,
        /// The epoch in which this leadership began. The next stream must not begin earlier.
        began: Epoch,
    },
    /// To the leader: the digest of the sender's tree differs from the leader's.
    DigestMismatch {
        /// The first transaction after which the digests differed.
        zxid: Zxid,
    },
    /// To the leader: sessions with recent client activity, whose timeouts must restart.
    Touch(Touch),
    /// To the leader: the sender reaches it at an address that the member list does not have.
    LeaderAddress {
        /// The leader's peer address in `/zookeeper/config`.
        shown: Address,
        /// The address that the sender uses.
        used: Address,
    },
    /// A step of the round in which a server obtains a read index.
    ReadIndex(RoundId, RoundStep),
    /// A step of the renewal that a Touch has requested.
    Renewal(RenewalId, RenewalStep),
    /// To all peers: the amount of data that the sender can hold.
    Capacity(Capacity),
    /// From the leader: the recipient must report which of these sessions have timed out on it.
    SilenceQuery(SilentSessions),
    /// To the leader: the sessions of its query that have timed out on the sender.
    SilenceReport(SilentSessions),
    /// From the leader: its configuration file has this new address for the recipient.
    AddressQuery(Address),
    /// To the leader: the sender can be reached at the address of that query.
    AddressConfirmation(Address),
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
            Self::Touch(touch) => write!(f, "Touch({} sessions)", touch.sessions.len()),
            Self::Renewal(id, step) => write!(f, "Renewal(for server {}, {step})", id.origin),
            Self::Capacity(it) => write!(f, "Capacity({} bytes)", it.data_bytes),
            Self::SilenceQuery(it) => write!(f, "SilenceQuery({} sessions)", it.sessions.len()),
            Self::SilenceReport(it) => write!(f, "SilenceReport({} sessions)", it.sessions.len()),
            Self::LeaderAddress { .. } => f.write_str("LeaderAddress"),
            Self::AddressQuery(_) => f.write_str("AddressQuery"),
            Self::AddressConfirmation(_) => f.write_str("AddressConfirmation"),
            Self::ReadIndex(RoundId { origin, number, .. }, step) => {
                write!(f, "ReadIndex(round {number} of server {origin}, {step})")
            }
        }
    }
}

/// An input from a client connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ClientInput {
    /// The handshake, which is the first message of a connection.
    Connect {
        /// The client's handshake message.
        request: ConnectRequest,
        /// The client's IP address.
        from: IpAddr,
        /// The identities from the client's TLS certificate.
        auth_ids: Vec<AuthId>,
    },
    /// A request other than authentication.
    Request {
        /// The id that the client gave the request.
        xid: i32,
        /// The decoded request.
        request: Request,
    },
    /// The result of an auth or SASL request, or the rejection of a request from a client that has
    /// not authenticated as required.
    ///
    /// The runtime verifies credentials, so they never reach the actor. After an error, the service
    /// closes the connection.
    Auth {
        /// The id that the client gave the request.
        xid: i32,
        /// The identities that this request has established.
        auth_ids: Vec<AuthId>,
        /// The response to send to the client.
        result: Result<Response, ErrorCode>,
    },
    /// The connection was closed. Its session stays open until it expires.
    Disconnected,
}

/// An output to a client connection.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub enum ClientOutput {
    /// The response to the handshake.
    Connected(ConnectResponse),
    /// The response to a request.
    Reply {
        /// The session that sent the request.
        session: SessionId,
        /// The response with its header.
        reply: Reply,
    },
    /// A response that the runtime must build. Later outputs on the connection wait for it.
    LongRead(Box<LongRead>),
    /// One or more watch events.
    Events(Events),
    /// Close the connection after all earlier outputs are sent.
    Close,
}

impl ClientOutput {
    /// Returns one output for each message that the client receives.
    pub fn into_messages(self) -> Vec<Self> {
        let Self::Events(events) = self else {
            return vec![self];
        };
        let all = events.as_slice().iter().cloned();
        all.map(|it| Self::Events(Events::from_iter([it])))
            .collect()
    }
}

/// Sessions that have not been active under the current leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SilentSessions {
    /// The leader's epoch.
    pub epoch: Epoch,
    /// Identifies the leader's serving period.
    pub period: StreamId,
    /// The sessions, in ascending order.
    pub sessions: Vec<SessionId>,
}

/// A request to renew sessions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Touch {
    /// The renewal that is requested.
    pub id: RenewalId,
    /// The active sessions.
    pub sessions: Vec<SessionId>,
}

/// Identifies a renewal of sessions across the whole ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RenewalId {
    /// The server to which the clients are connected.
    pub origin: ServerId,
    /// The random id of that server's process.
    pub incarnation: u64,
    /// The monotonic time of the request in that process. No other server interprets it.
    pub requested_ms: i64,
}

/// A step of a renewal.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RenewalStep {
    /// From the leader: the recipient must confirm the renewal of these sessions.
    Query(Vec<SessionId>),
    /// To the leader: the sender follows it, is serving, and has recorded the renewal of these
    /// sessions. A [`Touch`] implies the same.
    Confirm(Vec<SessionId>),
    /// To the origin: these sessions stay open for their timeout after the request.
    Grant(Vec<SessionId>),
}

impl Display for RenewalStep {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Query(_) => f.write_str("query"),
            Self::Confirm(_) => f.write_str("confirms"),
            Self::Grant(sessions) => write!(f, "grants {} sessions", sessions.len()),
        }
    }
}

/// Identifies a round of syncs across the whole ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoundId {
    /// The server whose clients wait for the round.
    pub origin: ServerId,
    /// The random id of that server's process.
    pub incarnation: u64,
    /// The number of the round in that process.
    pub number: u64,
}

/// A step of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RoundStep {
    /// To the leader: the sender's accepted epoch. From the origin, it also requests the index.
    Confirm(Epoch),
    /// From the leader: the recipient must report its accepted epoch.
    Query,
    /// To the origin: the read index.
    Index(Zxid),
}

impl Display for RoundStep {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Confirm(epoch) => write!(f, "confirms epoch {epoch}"),
            Self::Query => f.write_str("query"),
            Self::Index(zxid) => write!(f, "index {zxid}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keepright_data::znode::TxnBody;

    /// Decodes an empty multi that is nested in a million other multis.
    fn read_nested<T: Serialize + for<'de> Deserialize<'de>>(empty: &T) -> Option<T> {
        let empty = postcard::to_vec(empty).unwrap();
        assert_eq!(
            empty.len(),
            2,
            "one byte for the variant and one for the length"
        );
        let of_one = [empty[0], 1].repeat(1_000_000);
        postcard::from_bytes(&[of_one, empty].concat()).ok()
    }

    #[test]
    fn nested_multis_are_rejected_without_stack_overflow() {
        assert!(read_nested(&TxnBody::Multi(Vec::new())).is_none());
        assert!(read_nested(&Request::Multi(Vec::new())).is_none());
        assert!(read_nested(&Request::MultiRead(Vec::new())).is_none());
        // The failures above do not affect the decoding of a valid multi.
        let one = TxnBody::Multi(vec![TxnBody::Activate]);
        let bytes = postcard::to_vec(&one).unwrap();
        assert_eq!(postcard::from_bytes(&bytes), Ok(one));
    }
}
