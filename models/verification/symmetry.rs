//! Renaming of servers, for symmetry reduction.
//!
//! If elections are external, no handler depends on the order of server ids. A state then behaves
//! like any copy with permuted ids, and the checker visits only one of them. The renaming must
//! reach every id in a value; a test compares the steps of both states.
//!
//! Spec: `spec/0-assumptions.md`.

use std::collections::BTreeMap;
use types::quorum::Names;
use types::{EpochId, ServerId};
use zab::{
    Broadcast, Election, EpochRecord, Follower, Leader, Lineage, Message, Notification, Payload,
    PeerState, Report, Role, Stage, State, Storage, Vote,
};
use zab::{Diverged, Divergence, lineage::Reason};

/// A value that contains server ids.
pub trait Rename {
    /// Returns a copy in which every server id is replaced according to `names`.
    fn renamed(&self, names: &impl Names) -> Self;
}

impl<P: Payload> Rename for State<P> {
    fn renamed(&self, names: &impl Names) -> Self {
        let role = match &self.role {
            Role::Looking(election) => Role::Looking(election.renamed(names)),
            Role::Following(follower) => Role::Following(Follower {
                leader: names(follower.leader),
                ..follower.clone()
            }),
            Role::Leading(leader) => Role::Leading(leader.renamed(names)),
        };
        let diverged = self.diverged.iter().map(|(peer, diverged)| {
            let divergence = diverged.divergence.renamed(names);
            (
                names(*peer),
                Diverged {
                    divergence,
                    ..*diverged
                },
            )
        });
        Self {
            role,
            storage: self.storage.renamed(names),
            diverged: diverged.collect(),
            links: self.links.map(|links| links.renamed(names)),
            ..self.clone()
        }
    }
}

impl<P: Payload> Rename for Storage<P> {
    fn renamed(&self, names: &impl Names) -> Self {
        Self {
            lineage: self.lineage.renamed(names),
            ..self.clone()
        }
    }
}

impl Rename for Lineage {
    /// Shares the records if they do not change, which is usual when all servers are voters.
    fn renamed(&self, names: &impl Names) -> Self {
        let rename = |record: &EpochRecord| EpochRecord {
            id: rename_epoch(record.id, names),
            voters: record.voters.renamed(names),
            ..*record
        };
        if self
            .records()
            .iter()
            .all(|record| rename(record) == *record)
        {
            self.clone()
        } else {
            Self::of(self.records().iter().map(rename).collect())
        }
    }
}

fn rename_epoch(name: EpochId, names: &impl Names) -> EpochId {
    match name {
        EpochId::NONE => name,
        EpochId {
            leader,
            incarnation,
        } => EpochId {
            leader: names(leader),
            incarnation,
        },
    }
}

impl Rename for Divergence {
    fn renamed(&self, names: &impl Names) -> Self {
        let reason = match self.reason {
            Reason::DisjointQuorums(one, other) => {
                Reason::DisjointQuorums(one.renamed(names), other.renamed(names))
            }
            Reason::DuplicateEpoch(_) | Reason::Committed(_) => self.reason,
        };
        Self { reason, ..*self }
    }
}

impl<P: Payload> Rename for Report<P> {
    fn renamed(&self, names: &impl Names) -> Self {
        Self {
            lineage: self.lineage.renamed(names),
            ..self.clone()
        }
    }
}

impl<P: Payload> Rename for Leader<P> {
    fn renamed(&self, names: &impl Names) -> Self {
        let stage = match self.stage.clone() {
            Stage::Discovery { highest } => Stage::Discovery { highest },
            Stage::NewEpoch { epoch, reports } => Stage::NewEpoch {
                epoch,
                reports: rename_keys(reports, names)
                    .into_iter()
                    .map(|(peer, report)| (peer, report.renamed(names)))
                    .collect(),
            },
            Stage::Broadcast(broadcast) => Stage::Broadcast(Broadcast {
                acked: rename_keys(broadcast.acked, names),
                recovering: rename_keys(broadcast.recovering, names),
                incarnations: rename_keys(broadcast.incarnations, names),
                ..broadcast
            }),
        };
        Self {
            active: self.active.renamed(names),
            own_lineage: self.own_lineage.renamed(names),
            stage,
            ..self.clone()
        }
    }
}

fn rename_keys<V>(map: BTreeMap<ServerId, V>, names: &impl Names) -> BTreeMap<ServerId, V> {
    map.into_iter()
        .map(|(sid, value)| (names(sid), value))
        .collect()
}

impl Rename for Election {
    fn renamed(&self, names: &impl Names) -> Self {
        let vote = self.vote.renamed(names);
        Self {
            round: self.round,
            vote,
            supporters: self.supporters.renamed(names),
        }
    }
}

impl Rename for Vote {
    fn renamed(&self, names: &impl Names) -> Self {
        Self {
            leader: names(self.leader),
            ..*self
        }
    }
}

impl<P: Payload> Rename for Message<P> {
    fn renamed(&self, names: &impl Names) -> Self {
        let mut renamed = self.clone();
        match &mut renamed {
            Self::Notification(Notification { peer_state, .. }) => match peer_state {
                PeerState::Looking(vote) => *vote = vote.renamed(names),
                PeerState::Following(leader) => *leader = names(*leader),
                PeerState::Asking | PeerState::Leading { .. } => {}
            },
            Self::NewEpoch(zab::NewEpoch {
                id: name, lineage, ..
            }) => {
                *name = rename_epoch(*name, names);
                *lineage = lineage.renamed(names);
            }
            Self::AckEpoch(zab::AckEpoch { lineage, .. })
            | Self::Sync(zab::SyncStep { lineage, .. })
            | Self::NewLeader(zab::NewLeader { lineage, .. }) => *lineage = lineage.renamed(names),
            Self::Reject(zab::Rejection { divergence, .. }) => {
                *divergence = divergence.renamed(names)
            }
            Self::FollowerInfo(_)
            | Self::Propose(_)
            | Self::Ack(_)
            | Self::Commit(_)
            | Self::Inform(_) => {}
        }
        renamed
    }
}
