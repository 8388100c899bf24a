//! Statistics that a server reports through four-letter commands and metrics.

use crate::Service;
use crate::leader::LeaderState;
use crate::requests::connection::SessionStage;
use crate::watches::Watches;
use keepright_data::znode::SessionId;
use keepright_types::{ServerId, Zxid};
use stateright::actor::Id;
use std::net::IpAddr;

/// The current statistics of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    /// The server's mode.
    pub mode: Mode,
    /// The last transaction that was applied.
    pub applied: Zxid,
    /// The number of znodes.
    pub znodes: usize,
    /// The number of watches on this server.
    pub watches: usize,
    /// The number of ephemeral znodes.
    pub ephemerals: usize,
    /// The number of client connections to this server.
    pub connections: usize,
    /// The number of global sessions.
    pub sessions: usize,
    /// The number of sessions that are local to this server.
    pub local_sessions: usize,
    /// The number of requests on this server that have no response yet.
    pub outstanding: usize,
    /// The number of writes that the leader has queued but not yet proposed.
    pub waiting_proposals: usize,
    /// The total size in bytes of all paths and data.
    pub data_size: u64,
    /// The number of failed digest comparisons.
    pub digest_mismatches: u64,
    /// The followers and observers that the leader has synchronized; empty for other servers.
    pub synced_learners: Vec<ServerId>,
    /// The number of voters among `synced_learners`.
    pub synced_followers: usize,
}

/// The mode of a server, as ZooKeeper reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The server does not serve clients.
    Looking,
    /// The server votes and follows a leader.
    Follower,
    /// The server leads the ensemble.
    Leader,
    /// The server follows a leader without voting.
    Observer,
    /// The server runs without an ensemble.
    Standalone,
    /// The server has no leader and serves only reads.
    ReadOnly,
}

impl Mode {
    /// Returns the name that `srvr` and `mntr` show.
    pub fn name(self) -> &'static str {
        match self {
            Self::Looking => "looking",
            Self::Follower => "follower",
            Self::Leader => "leader",
            Self::Observer => "observer",
            Self::Standalone => "standalone",
            Self::ReadOnly => "read-only",
        }
    }
}

/// The statistics of one client connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionStats {
    /// The actor id of the connection.
    pub id: Id,
    /// The client's IP address.
    pub address: IpAddr,
    /// The session, or `None` during the handshake.
    pub session: Option<SessionId>,
    /// The number of requests that have no response yet.
    pub outstanding: usize,
}

impl Service {
    /// Returns the number of forwarded writes that the leader has not acknowledged.
    pub fn unaccepted(&self) -> usize {
        self.forwarder().map_or(0, |it| it.outbox().len())
    }

    /// Returns the number of handshakes that wait for their transaction.
    pub fn pending_session_count(&self) -> usize {
        self.handshakes.pending_count()
    }

    /// Returns the number of sessions whose owner or timeout this leader tracks, or 0 on other
    /// servers.
    pub fn tracked_sessions(&self) -> usize {
        self.leader_state().map_or(0, LeaderState::tracked_sessions)
    }

    /// Returns the number of watches on this server.
    pub fn watch_count(&self) -> usize {
        self.watches.len()
    }

    /// Returns the watches on this server.
    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    /// Returns the statistics of this server. The arguments come from the replication layer.
    pub fn stats(
        &self,
        mode: Mode,
        synced_learners: Vec<ServerId>,
        synced_followers: usize,
    ) -> Stats {
        let waiting_proposals = self.leader_state().map_or(0, |state| state.waiting.len());
        Stats {
            mode,
            applied: self.applied,
            znodes: self.tree.znode_count(),
            watches: self.watch_count(),
            ephemerals: self.tree.ephemeral_count(),
            connections: self.connections.len(),
            sessions: self.tree.sessions().len(),
            local_sessions: self.local.len(),
            outstanding: self.connections.values().map(|c| c.pending.len()).sum(),
            waiting_proposals,
            data_size: self.tree.approximate_data_size(),
            digest_mismatches: self.mismatches(),
            synced_learners,
            synced_followers,
        }
    }

    /// Returns the statistics of each client connection, ordered by id.
    pub fn connections(&self) -> impl Iterator<Item = ConnectionStats> + '_ {
        let connections = self.connections.iter();
        connections.map(|(&id, connection)| ConnectionStats {
            id,
            address: connection.address,
            session: (connection.stage == SessionStage::Open).then_some(connection.session),
            outstanding: connection.pending.len(),
        })
    }
}
