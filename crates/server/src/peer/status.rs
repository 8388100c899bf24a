//! The state of each link, and the reasons why a link does not work.
//!
//! Spec: `spec/server/server.md`.

use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::version::EnsembleVersion;
use keepright_zab::EnsembleId;
use serde::{Deserialize, Serialize};
use std::{net::SocketAddr, time::Duration};

/// The state of the link to one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// Whether the link works in both directions.
    pub is_up: bool,
    /// The servers from which the peer receives, or `None` if this server does not receive from it.
    pub receives_from: Option<ServerSet>,
    /// The connection that carries the messages, if there is one.
    pub path: Option<Path>,
    /// The reason why the link is down. A link that is up has a problem if another connection with
    /// the same server id has just failed, or if the peer belongs to another ensemble.
    pub problem: Option<Problem>,
}

/// A peer's report of whether a quorum can rely on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Availability {
    /// Whether the peer has a leader, and a disk that is neither wiped nor stalled.
    pub is_ready: bool,
    /// The servers from which the peer receives.
    pub receives_from: ServerSet,
    /// The stage of the peer's shutdown, if it has announced one.
    pub shutdown: Option<Shutdown>,
}

/// The stage of a delayed shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shutdown {
    /// The server serves until the others are a quorum without it.
    Waiting,
    /// The server is about to exit.
    Started,
}

/// The measurements of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    /// The peer's address on this connection.
    pub address: SocketAddr,
    /// The smoothed round-trip time.
    pub rtt: Duration,
    /// The largest UDP payload that is known to pass, in bytes.
    pub mtu: u16,
    /// The number of packets that this server has sent on the connection.
    pub sent_packets: u64,
    /// The number of those packets that were lost.
    pub lost_packets: u64,
}

/// The reason why a connection cannot be used. A server that rejects a connection sends the reason
/// to the other end, so each message must be true for both ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Problem {
    /// The peer's name has no address. The value is the name and the resolver's error.
    #[error("name not resolved ({0}); check the server line and DNS")]
    Unresolved(String),
    /// The peer does not respond.
    #[error(
        "no packets; check that the peer is running, and that the network passes UDP datagrams of \
         1,200 bytes from any port to the peer port and back (ZooKeeper uses TCP)"
    )]
    NoPackets,
    /// The peer's host has responded with ICMP port unreachable.
    #[error("port closed; check that the peer runs keepright, and that no firewall rejects UDP")]
    PortClosed,
    /// One end has rejected the other's credentials or version, for this reason.
    #[error("handshake rejected ({0:?}); check the credentials and versions of both servers")]
    Handshake(String),
    /// An address leads to another server than its `server.N` line states.
    #[error("server {found} is at the address of server {expected}; check the server lines")]
    WrongServer {
        /// The server that was dialed.
        expected: ServerId,
        /// The server that responded.
        found: ServerId,
    },
    /// One end does not list this server, and does not allow reconfiguration.
    #[error("server {0} is not in its peer's member list; check the server lines of both")]
    NotAMember(ServerId),
    /// The two ends have data of these different ensembles.
    #[error(
        "wrong ensemble (one server belongs to {0}, the other to {1}); check the server lines, or \
         run `keepright reset-data` on the server with the wrong data"
    )]
    WrongEnsemble(EnsembleId, EnsembleId),
    /// A second process uses this server id while the first is connected.
    #[error("conflict: two processes run as server {0}; stop the copy, or correct its myid")]
    Duplicate(ServerId),
    /// The program of this server is too old for this version.
    #[error("server {0} does not support ensemble version {1}; upgrade keepright on that server")]
    UnsupportedVersion(ServerId, EnsembleVersion),
    /// This share of the round trips fails, in percent, and other links are reliable.
    #[error("packet loss ({0}% of the round trips fail); check the network of both servers")]
    Lossy(u8),
}

impl Problem {
    /// Returns a short name for the kind of problem, for metrics and log fields.
    pub fn label(&self) -> &'static str {
        match self {
            Self::Unresolved(_) => "name_not_resolved",
            Self::NoPackets => "no_packets",
            Self::PortClosed => "port_closed",
            Self::Handshake(_) => "handshake_rejected",
            Self::WrongServer { .. } => "wrong_server",
            Self::NotAMember(_) => "not_a_member",
            Self::WrongEnsemble(..) => "wrong_ensemble",
            Self::Duplicate(_) => "duplicate_id",
            Self::UnsupportedVersion(..) => "unsupported_version",
            Self::Lossy(_) => "packet_loss",
        }
    }
}
