//! One server's view of the quorum, which the four-letter command `quor` reports.
//!
//! Spec: `spec/server/monitoring.md`.

use crate::Replica;
use crate::capacity::Capacities;
use crate::digest::Mismatch;
use crate::replica::State;
use keepright_data::members::Address;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::version::EnsembleVersion;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{DiskHealth, DiskState, Divergence, EnsembleId, Gap, Role, Search};

/// One server's current view of the membership and of replication progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    /// The id of this server.
    pub sid: ServerId,
    /// The id of this server's ensemble, or `None` before its first transaction.
    pub ensemble: Option<EnsembleId>,
    /// The role of this server.
    pub role: ServerRole,
    /// The reason why this server last lost a working leader. The runtime fills it in.
    pub last_election: Option<keepright_zab::ElectionReason>,
    /// A description of a member list in the configuration file that has no effect. The runtime fills
    /// it in.
    pub ignored_file: Option<String>,
    /// The latest epoch that this server has accepted from a prospective leader.
    pub accepted_epoch: Epoch,
    /// The epoch of the last leader whose history this server has adopted.
    pub current_epoch: Epoch,
    /// The last transaction in the history.
    pub last: Zxid,
    /// The last transaction that is durable on this server.
    pub durable: Zxid,
    /// The last transaction that this server knows to be committed.
    pub committed: Zxid,
    /// The servers that are rejected because their history has diverged.
    pub diverged: VecMap<ServerId, Divergence>,
    /// Whether this server's disk is intact. If not, the server does not count toward a quorum yet.
    pub disk_state: DiskState,
    /// The transactions that this server must fetch from its peers, because its files are corrupt.
    pub missing: Vec<Gap>,
    /// The missing transactions of which no server has a copy.
    pub lost: Vec<Gap>,
    /// How quickly the disk completes saves.
    pub disk_health: DiskHealth,
    /// The capacities of this server and of the ensemble.
    pub capacities: Capacities,
    /// The [logical size](keepright_data::znode::Tree::logical_size) of the tree in bytes.
    pub logical_size: u64,
    /// The estimated memory of the watches in bytes.
    pub watch_bytes: u64,
    /// The number of global sessions.
    pub sessions: u64,
    /// The search for an existing ensemble, until this server has joined one.
    pub search: Option<Search>,
    /// The last transaction that is applied to the tree.
    pub applied: Zxid,
    /// The last [round](crate::requests::sync) whose read index has been applied.
    pub synced_round: u64,
    /// The digest of the tree.
    pub digest: u64,
    /// The mismatch, if the tree differs from that of other servers.
    pub mismatch: Option<Mismatch>,
    /// The active membership.
    pub membership: Membership,
    /// The proposed membership, during a reconfiguration.
    pub next_membership: Option<Membership>,
    /// The request of this server's configuration file, if that differs from the active membership.
    pub request: Option<FileRequest>,
    /// The servers for which that file has an edited address that the history lacks.
    pub moved: ServerSet,
    /// The ensemble version after the last applied transaction.
    pub version: EnsembleVersion,
    /// The latest version that this server supports.
    pub latest_version: EnsembleVersion,
}

/// A membership that a configuration file requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileRequest {
    /// The membership in the file.
    pub membership: Membership,
    /// The servers that are known to request it, including this one.
    pub requesters: ServerSet,
}

/// A server's role in the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerRole {
    /// The server takes part in leader election.
    Looking {
        /// The server that it votes for, or `None` if no candidate could succeed.
        candidate: Option<ServerId>,
        /// The servers known to vote for that candidate, including this one.
        supporters: ServerSet,
    },
    /// The server is a follower or an observer.
    Following {
        /// The server that it follows.
        leader: ServerId,
        /// Whether it has caught up with an established leader.
        serving: bool,
    },
    /// The server is a leader or a prospective leader.
    Leading {
        /// Whether a quorum has acknowledged its initial history, and it serves clients.
        established: bool,
        /// The learners in contact with it, each with its last acknowledged zxid in this epoch.
        active: VecMap<ServerId, Option<Zxid>>,
    },
}

impl QuorumStatus {
    /// Returns whether this server belongs to a working quorum, as far as it knows.
    pub fn has_quorum(&self) -> bool {
        match self.role {
            ServerRole::Looking { .. } => false,
            ServerRole::Following { serving, .. } => serving,
            ServerRole::Leading { established, .. } => established,
        }
    }
}

impl Replica {
    /// Returns this server's view of the quorum.
    pub fn quorum(&self, state: &State) -> QuorumStatus {
        let zab = state.zab();
        let voter_config = self.zab().voter_config(zab);
        let requested = self.zab().requested_membership(zab);
        let role = match zab.role() {
            Role::Looking => {
                let candidate = zab.candidate();
                let others = candidate.map(|it| zab.supporters(it)).unwrap_or_default();
                ServerRole::Looking {
                    candidate,
                    supporters: others.union(&ServerSet::of(self.config().sid)),
                }
            }
            Role::Following(follower) => ServerRole::Following {
                leader: follower.leader,
                serving: state.serving(),
            },
            Role::Leading(leader) => {
                let acked = |peer| zab.broadcast()?.acked.get(&peer).copied();
                let active = leader.active.iter().map(|peer| (peer, acked(peer)));
                ServerRole::Leading {
                    established: state.serving(),
                    active: active.collect(),
                }
            }
        };
        let diverged = zab
            .diverged()
            .iter()
            .map(|(sid, d)| (*sid, d.divergence.clone()));
        QuorumStatus {
            sid: self.config().sid,
            ensemble: zab.storage().ensemble(),
            role,
            last_election: None,
            ignored_file: None,
            accepted_epoch: zab.storage().accepted_epoch,
            current_epoch: zab.storage().current_epoch,
            last: zab.storage().history.last_zxid(),
            durable: zab.durable().last_zxid,
            committed: zab.committed(),
            diverged: diverged.collect(),
            disk_state: zab.storage().disk_state,
            missing: zab.repair().map(|it| it.gaps()).unwrap_or_default(),
            lost: self.zab().lost(self.config().sid, zab).unwrap_or_default(),
            disk_health: zab.disk_health,
            capacities: state.service().capacities().cloned().unwrap_or_default(),
            watch_bytes: state.service().watches().bytes(),
            logical_size: state.service().tree().logical_size(),
            sessions: state.service().tree().sessions().len() as u64,
            search: zab.search(),
            applied: state.service().applied(),
            synced_round: state.service().rounds().0,
            digest: state.service().tree().digest(),
            mismatch: state.service().mismatch(),
            version: state.service().version(),
            latest_version: self.config().build().latest,
            request: requested
                .filter(|_| self.config().members.is_some())
                .map(|it| FileRequest {
                    requesters: self.zab().requesters(self.config().sid, zab, it),
                    membership: it.clone(),
                }),
            // A leader that lists itself as a wildcard learns its address, which is no edit.
            moved: (state.service().moves().public())
                .filter(|it| !it.from.iter().any(Address::is_wildcard))
                .map(|it| it.server)
                .collect(),
            membership: voter_config.now.clone(),
            next_membership: voter_config.next.map(|(_, next)| next.clone()),
        }
    }
}
