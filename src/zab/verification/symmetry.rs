//! The same state with the servers' names exchanged.
//!
//! Spec: `spec/0-assumptions.md`, "Symmetry". With elections held outside no handler compares server
//! ids, so a state and the same with other names have the same future; the checker visits one of
//! them. What it must never do: leave an id unchanged inside (a test renames there and back).

use crate::{
    Broadcast, Election, EpochRecord, Follower, Leader, Lineage, Message, Notification, Payload,
    PeerState, Report, Role, Stage, State, Storage, Vote,
};
use crate::{Diverged, Divergence, lineage::Reason};
use std::collections::BTreeMap;
use types::quorum::Names;
use types::{EpochId, ServerId};

impl<P: Payload> State<P> {
    /// The state with every server renamed.
    pub fn renamed(&self, names: &impl Names) -> Self {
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

impl<P: Payload> Storage<P> {
    /// The storage with every server renamed.
    pub fn renamed(&self, names: &impl Names) -> Self {
        Self {
            lineage: self.lineage.renamed(names),
            ..self.clone()
        }
    }
}

impl Lineage {
    /// The lineage with every server renamed. Most often that is the same one: who voted is everybody.
    pub fn renamed(&self, names: &impl Names) -> Self {
        let rename = |term: &EpochRecord| EpochRecord {
            id: rename_epoch(term.id, names),
            voters: term.voters.renamed(names),
            ..*term
        };
        match self.records().iter().all(|term| rename(term) == *term) {
            true => self.clone(),
            false => Self::of(self.records().iter().map(rename).collect()),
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

impl Divergence {
    fn renamed(self, names: &impl Names) -> Self {
        let reason = match self.reason {
            Reason::DisjointQuorums(one, other) => {
                Reason::DisjointQuorums(one.renamed(names), other.renamed(names))
            }
            Reason::DuplicateEpoch(_) | Reason::Committed(_) => self.reason,
        };
        Self { reason, ..self }
    }
}

impl<P: Payload> Report<P> {
    fn renamed(self, names: &impl Names) -> Self {
        Self {
            lineage: self.lineage.renamed(names),
            ..self
        }
    }
}

impl<P: Payload> Leader<P> {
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
            Stage::Broadcast(ours) => Stage::Broadcast(Broadcast {
                acked: rename_keys(ours.acked, names),
                recovering: rename_keys(ours.recovering, names),
                incarnations: rename_keys(ours.incarnations, names),
                ..ours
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

impl Election {
    fn renamed(&self, names: &impl Names) -> Self {
        let vote = self.vote.renamed(names);
        Self {
            round: self.round,
            vote,
            supporters: self.supporters.renamed(names),
        }
    }
}

impl Vote {
    fn renamed(&self, names: &impl Names) -> Self {
        Self {
            leader: names(self.leader),
            ..*self
        }
    }
}

impl<P: Payload> Message<P> {
    /// The message with every server in it renamed.
    pub fn renamed(&self, names: &impl Names) -> Self {
        let mut renamed = self.clone();
        match &mut renamed {
            Self::Notification(Notification { peer_state, .. }) => match peer_state {
                PeerState::Looking(vote) => *vote = vote.renamed(names),
                PeerState::Following(leader) => *leader = names(*leader),
                PeerState::Asking | PeerState::Leading { .. } => {}
            },
            Self::NewEpoch(crate::NewEpoch {
                id: name, lineage, ..
            }) => {
                *name = rename_epoch(*name, names);
                *lineage = lineage.renamed(names);
            }
            Self::AckEpoch(crate::AckEpoch { lineage, .. })
            | Self::Sync(crate::SyncStep { lineage, .. })
            | Self::NewLeader(crate::NewLeader { lineage, .. }) => {
                *lineage = lineage.renamed(names)
            }
            Self::Reject(crate::Rejection { divergence, .. }) => {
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
