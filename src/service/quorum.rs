//! What a server knows of the quorum: figures behind the four-letter word `quor`.
//!
//! Spec: `spec/6-server.md`, "Four-letter words". What it must never do: format, which is the driver's.

use crate::Replica;
use crate::digest::Mismatch;
use crate::replica::State;
use std::collections::BTreeMap;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, ServerId, Zxid};
use zab::{DiskState, Divergence, Role};

/// What one server knows at one moment of who decides, and how far each has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumStatus {
    pub sid: ServerId,
    pub role: ServerRole,
    /// The latest epoch that was promised, and the one whose leader's history this server has taken over.
    pub accepted_epoch: Epoch,
    pub current_epoch: Epoch,
    /// The end of the history, what of it is durable, and what is known to be committed.
    pub last: Zxid,
    pub durable: Zxid,
    pub committed: Zxid,
    /// Servers that are kept out because they have another history.
    pub diverged: BTreeMap<ServerId, Divergence>,
    /// Whether this server's disk remembers everything: otherwise it counts in no quorum yet.
    pub disk_state: DiskState,
    /// What is applied, and the digest of the tree after that.
    pub applied: Zxid,
    pub digest: u64,
    /// Since when that is not what others have.
    pub mismatch: Option<Mismatch>,
    /// Who votes, and who is to vote instead.
    pub membership: Membership,
    pub next_membership: Option<Membership>,
}

/// A server's part in the ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerRole {
    /// It votes for a candidate, and knows of others that do, itself among them.
    Looking {
        candidate: ServerId,
        supporters: ServerSet,
    },
    /// It follows, and is up to date with an established leader or not yet.
    Following { leader: ServerId, serving: bool },
    /// It leads, and a quorum has what it began with or not yet.
    Leading {
        established: bool,
        /// Those that follow it and are heard of, with what each has acknowledged in this epoch.
        active: BTreeMap<ServerId, Option<Zxid>>,
    },
}

impl QuorumStatus {
    /// Whether a quorum works together, as far as this server knows.
    pub fn has_quorum(&self) -> bool {
        match self.role {
            ServerRole::Looking { .. } => false,
            ServerRole::Following { serving, .. } => serving,
            ServerRole::Leading { established, .. } => established,
        }
    }
}

impl Replica {
    /// What a server knows of the quorum.
    pub fn quorum(&self, state: &State) -> QuorumStatus {
        let zab = state.zab();
        let voter_config = self.zab().voter_config(zab);
        let role = match zab.role() {
            Role::Looking(election) => ServerRole::Looking {
                candidate: election.vote.leader,
                supporters: election.supporters,
            },
            Role::Following(follower) => ServerRole::Following {
                leader: follower.leader,
                serving: state.serving(),
            },
            Role::Leading(leader) => {
                let acked = |peer| zab.broadcast()?.acked.get(&peer).copied();
                ServerRole::Leading {
                    established: leader.serving,
                    active: leader
                        .active
                        .iter()
                        .map(|peer| (peer, acked(peer)))
                        .collect(),
                }
            }
        };
        QuorumStatus {
            sid: self.config().sid,
            role,
            accepted_epoch: zab.storage().accepted_epoch,
            current_epoch: zab.storage().current_epoch,
            last: zab.storage().history.last_zxid(),
            durable: zab.durable().last_zxid,
            committed: zab.committed(),
            diverged: zab
                .diverged()
                .iter()
                .map(|(sid, diverged)| (*sid, diverged.divergence))
                .collect(),
            disk_state: zab.storage().disk_state,
            applied: state.service().applied(),
            digest: state.service().tree().digest(),
            mismatch: state.service().mismatch(),
            membership: voter_config.now.clone(),
            next_membership: voter_config.next.map(|(_, next)| next.clone()),
        }
    }
}
