//! The snapshot of server state behind four-letter commands, metrics and the AdminServer.
//!
//! Large fields share their memory with the actor's state, so the cost of a snapshot does not
//! depend on the size of the tree.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::metrics::{Distribution, ProtocolMetrics};
use crate::peer::status::PeerStatus;
use crate::peer::transport::Counters;
use keepright_client::status::{Alarm, Link};
use keepright_data::members::{Endpoint, PeerAddress, PortKind};
use keepright_data::znode::Tree;
use keepright_service::Stats;
use keepright_service::quorum::{QuorumStatus, ServerRole};
use keepright_service::watches::Watches;
use keepright_storage::{LoadStats, ScrubReport};
use keepright_types::persistent::Vector;
use keepright_types::{Epoch, ServerId, Zxid};
use std::collections::BTreeMap;
use std::time::Duration;

/// A snapshot of the server's state, taken by the event loop.
#[derive(Clone, Debug)]
pub struct Status {
    /// The server's mode, and its counts of znodes, sessions and watches.
    pub stats: Stats,
    /// The durations of log fsyncs, in milliseconds.
    pub flushes: Distribution,
    /// The number of saves that are not durable yet.
    pub unsaved: usize,
    /// For each save, the number of saves that were not durable yet when it was queued.
    pub queued_saves: Distribution,
    /// The number of fsyncs that exceeded `fsync.warningthresholdms`.
    pub slow_flushes: u64,
    /// The durations of snapshots, in milliseconds.
    pub snapshots: Distribution,
    /// The number of snapshots that could not be written.
    pub snapshot_errors: u64,
    /// The results of the scrubber, if it runs.
    pub scrub: Option<ScrubReport>,
    /// The start of the retained history, if the server has files.
    pub history: Option<keepright_storage::archive::Start>,
    /// The duration of startup.
    pub start: StartupTimes,
    /// The conditions that need an operator, most urgent first.
    pub alarms: Vec<Alarm>,
    /// The first expiry of a certificate or revocation list, in seconds since the Unix epoch.
    pub valid_until: Option<i64>,
    /// The metrics of elections, synchronization and broadcast.
    pub protocol: ProtocolMetrics,
    /// The epoch in which the server takes part, or 0 while that epoch is unknown.
    pub epoch: Epoch,
    /// The counts of rejected and dropped peer traffic.
    pub datagrams: Counters,
    /// The state of the link to each peer.
    pub peers: BTreeMap<ServerId, PeerStatus>,
    /// The server's role, membership and log positions.
    pub quorum: QuorumStatus,
    /// The active and the proposed members of the ensemble. The map is empty on a standalone
    /// server.
    pub servers: BTreeMap<ServerId, PeerAddress>,
    /// The addresses of the plaintext port and of the TLS port.
    pub client_endpoints: [Option<Endpoint>; 2],
    /// The data tree.
    pub tree: Tree,
    /// The tree digests that the server records at every 128th zxid.
    pub digests: Vector<(Zxid, u64)>,
    /// The watches of this server's clients.
    pub watches: Watches,
}

impl Status {
    /// Returns the address of a client port, unless it is closed.
    pub fn client_endpoint(&self, kind: PortKind) -> Option<&Endpoint> {
        self.client_endpoints[kind as usize].as_ref()
    }

    /// Returns how long the server has served in its current role, in milliseconds.
    pub(crate) fn uptime(&self) -> Option<i64> {
        Some(self.protocol.serving_since?.elapsed().as_millis() as i64)
    }

    /// Describes the repairs of the scrubber, if there were any.
    pub(crate) fn repairs(&self) -> Option<String> {
        let report = self.scrub.as_ref()?;
        let last = report.last_repair.as_ref()?;
        Some(format!(
            "{} since the start; last finding: {last}",
            report.repairs
        ))
    }

    /// Returns the lines of `quor` that show the alarms and the scrubber's repairs.
    pub(crate) fn alarm_lines(&self) -> String {
        let alarms = self.alarms.iter().map(|alarm| format!("{alarm}\n"));
        let repairs = self
            .repairs()
            .map(|text| format!("Repaired files: {text}\n"));
        alarms.chain(repairs).collect()
    }

    /// Returns the leader, if this server knows one.
    pub(crate) fn leader(&self) -> Option<ServerId> {
        match self.quorum.role {
            ServerRole::Looking { .. } => None,
            ServerRole::Following { leader, .. } => Some(leader),
            ServerRole::Leading { .. } => Some(self.quorum.sid),
        }
    }

    /// Returns whether the leader's member list is known and lacks `server`.
    ///
    /// The list comes from `/zookeeper/config`. Until the first reconfiguration, [`Self::servers`]
    /// comes from the configuration file, in which a joining server also lists itself.
    pub(crate) fn is_non_member(&self, server: ServerId) -> bool {
        let config = keepright_service::reconfig::published(&self.tree);
        let config = String::from_utf8_lossy(config.unwrap_or_default());
        let has_line = |start: &str| config.lines().any(|line| line.starts_with(start));
        self.quorum.has_quorum() && has_line("server.") && !has_line(&format!("server.{server}="))
    }

    /// Returns the observers that have synchronized with this leader.
    pub(crate) fn observers(&self) -> impl Iterator<Item = ServerId> {
        let learners = self.stats.synced_learners.iter().copied();
        learners.filter(|learner| self.quorum.membership.observers.contains(*learner))
    }
}

/// Summarizes the state of the link to each peer for operators.
pub(crate) fn links(peers: &BTreeMap<ServerId, PeerStatus>) -> impl Iterator<Item = Link> {
    peers.iter().map(|(peer, status)| {
        let path = status.path.as_ref().filter(|_| status.is_up);
        let loss = path.map(|path| path.lost_packets as f64 / path.sent_packets.max(1) as f64);
        Link {
            peer: peer.0,
            is_up: status.is_up,
            problem: status.problem.as_ref().map(ToString::to_string),
            rtt_ms: path.map_or(0.0, |path| path.rtt.as_secs_f64() * 1000.0),
            loss_percent: loss.unwrap_or(0.0) * 100.0,
            mtu: path.map_or(0, |path| path.mtu),
        }
    })
}

/// The durations of the startup phases.
#[derive(Clone, Copy, Debug)]
pub struct StartupTimes {
    /// The total time to open and recover the data directory.
    pub opened: Duration,
    /// The time spent loading the snapshot and replaying the log.
    pub loading: LoadStats,
}
