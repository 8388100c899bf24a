//! Renaming of servers, for symmetry reduction.
//!
//! If elections are external, no handler depends on the order of server ids. A state then behaves
//! like any copy with permuted ids, and the checker visits only one of them. The search verifies
//! this for each step, and so also detects an id that the renaming misses. The patterns below list
//! every field, so that a new field of the state does not compile until it is considered here.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::invariants::Record;
use crate::{Envelope, Process};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::{EpochId, ServerId};
use keepright_zab::lineage::Reason;
use keepright_zab::{Broadcast, EnsembleId, Follower, Report, State, Storage};
use keepright_zab::{Divergence, EpochRecord, Leader, Lineage, Message, Payload, Role, Stage};

/// A function that returns the new id of each server.
pub type Names<'a> = &'a dyn Fn(ServerId) -> ServerId;

/// A value that contains server ids.
pub trait Rename: Clone {
    /// Replaces every server id according to `names`.
    fn rename(&mut self, names: Names<'_>);

    /// Returns a copy in which every server id is replaced according to `names`.
    fn renamed(&self, names: Names<'_>) -> Self {
        let mut copy = self.clone();
        copy.rename(names);
        copy
    }
}

impl Rename for Process {
    fn rename(&mut self, names: Names<'_>) {
        self.saves_mut().for_each(|save| save.rename(names));
        self.state.iter_mut().for_each(|state| state.rename(names));
    }
}

impl Rename for Envelope {
    fn rename(&mut self, names: Names<'_>) {
        (self.src, self.dst) = (names(self.src), names(self.dst));
        self.message.rename(names);
    }
}

impl Rename for Record<u8> {
    fn rename(&mut self, names: Names<'_>) {
        self.leaders
            .iter_mut()
            .for_each(|(_, set)| set.rename(names));
        self.alone.iter_mut().for_each(|(id, _)| *id = names(*id));
    }
}

impl<P: Payload> Rename for State<P> {
    fn rename(&mut self, names: Names<'_>) {
        let Self {
            storage,
            role,
            diverged,
            links,
            transferring,
            congested,
            // These fields have no ids.
            durable: _,
            pending: _,
            committed: _,
            service_declines: _,
            disk_health: _,
            // These fields have ids only with features that no symmetric model enables.
            search: _,
            election: _,
            receive_window: _,
            repair: _,
        } = self;
        match role {
            Role::Looking => {}
            Role::Following(Follower {
                leader,
                epoch: _,
                proposer: _,
                promised: _,
                leader_summary: _,
                serving: _,
            }) => *leader = names(*leader),
            Role::Leading(leader) => leader.rename(names),
        }
        storage.rename(names);
        rename_keys(diverged, names);
        for diverged in diverged.values_mut() {
            diverged.divergence.rename(names);
        }
        links.iter_mut().for_each(|links| links.rename(names));
        transferring.rename(names);
        congested.rename(names);
    }
}

impl<P: Payload> Rename for Storage<P> {
    fn rename(&mut self, names: Names<'_>) {
        let Self {
            lineage,
            accepted_epoch: _,
            current_epoch: _,
            history: _,
            disk_state: _,
            disk_id: _,
            incarnation: _,
            corruption: _,
        } = self;
        lineage.rename(names);
    }
}

impl<P: Payload> Rename for Leader<P> {
    fn rename(&mut self, names: Names<'_>) {
        let Self {
            active,
            own_lineage,
            stage,
            after: _,
            serving: _,
            own_summary: _,
        } = self;
        active.rename(names);
        own_lineage.rename(names);
        match stage {
            Stage::Discovery { highest: _ } => {}
            Stage::NewEpoch { reports, epoch: _ } => {
                rename_keys(reports, names);
                reports.values_mut().for_each(|it| it.rename(names));
            }
            Stage::Broadcast(Broadcast {
                progress,
                acked,
                recovering,
                incarnations,
                unconfirmed,
                epoch: _,
                initial: _,
                disks_changed_after: _,
                established: _,
            }) => {
                rename_keys(progress, names);
                rename_keys(acked, names);
                rename_keys(recovering, names);
                rename_keys(incarnations, names);
                unconfirmed.rename(names);
            }
        }
    }
}

impl<P: Payload> Rename for Report<P> {
    fn rename(&mut self, names: Names<'_>) {
        let Self {
            lineage,
            promised: _,
            current_epoch: _,
            last_zxid: _,
            disk_state: _,
            disk_id: _,
            incarnation: _,
            newer: _,
        } = self;
        lineage.rename(names);
    }
}

impl<P: Payload> Rename for Message<P> {
    fn rename(&mut self, names: Names<'_>) {
        match self {
            Self::NewEpoch(proposal) => {
                proposal.id.rename(names);
                proposal.lineage.rename(names);
            }
            Self::AckEpoch(ack) => ack.lineage.rename(names),
            Self::Sync(sync) => sync.lineage.rename(names),
            Self::NewLeader(new_leader) => new_leader.lineage.rename(names),
            Self::RepairRequest(request) => request.lineage.rename(names),
            Self::RepairResponse(response) => response.lineage.rename(names),
            Self::Reject(rejection) => rejection.divergence.rename(names),
            Self::FollowerInfo(_)
            | Self::Status(_)
            | Self::DiskReplaced(_)
            | Self::Ack(_)
            | Self::Fetch(_)
            | Self::Commit(_) => {}
            Self::Propose(proposal) | Self::Inform(proposal) => {
                proposal.disks.iter_mut().for_each(|it| it.rename(names));
            }
        }
    }
}

impl Rename for Lineage {
    /// Shares the records if they do not change, which is usual when all servers are voters.
    fn rename(&mut self, names: Names<'_>) {
        let renamed = self.records().iter().map(|record| EpochRecord {
            id: record.id.renamed(names),
            ..*record
        });
        let ensemble = self.ensemble().renamed(names);
        if ensemble != self.ensemble() || !renamed.clone().eq(self.records().iter().cloned()) {
            *self = self.with_records(renamed.collect()).with_ensemble(ensemble);
        }
        let membership = self.initial_membership().map(|it| it.renamed(names));
        if let Some(membership) = membership.filter(|it| Some(it) != self.initial_membership()) {
            *self = self.with_initial_membership(membership);
        }
        let disks = self.disks().renamed(names);
        if disks != *self.disks() {
            *self = self.with_disks(disks);
        }
    }
}

impl Rename for Membership {
    fn rename(&mut self, names: Names<'_>) {
        let rename = |&(id, weight): &(ServerId, _)| (names(id), weight);
        let groups = Vec::from_iter(self.groups().map(|it| it.iter().map(rename).collect()));
        let quorums = if groups.is_empty() {
            Self::majority(self.voters.renamed(names))
        } else {
            Self::weighted(groups)
        };
        *self = quorums.with_observers(self.observers.renamed(names));
    }
}

impl Rename for keepright_zab::DiskTable {
    fn rename(&mut self, names: Names<'_>) {
        *self = self.iter().map(|(id, disk)| (names(id), disk)).collect();
    }
}

impl Rename for EnsembleId {
    fn rename(&mut self, names: Names<'_>) {
        self.founder.rename(names);
    }
}

impl Rename for Divergence {
    fn rename(&mut self, names: Names<'_>) {
        match &mut self.reason {
            Reason::OtherVoters(one, other) => {
                one.rename(names);
                other.rename(names);
            }
            Reason::OtherEnsemble(one, other) => {
                one.rename(names);
                other.rename(names);
            }
            Reason::DuplicateEpoch(_) | Reason::Committed(_) => {}
        }
    }
}

impl Rename for EpochId {
    fn rename(&mut self, names: Names<'_>) {
        if *self != Self::NONE {
            self.leader = names(self.leader);
        }
    }
}

impl Rename for ServerSet {
    fn rename(&mut self, names: Names<'_>) {
        *self = self.iter().map(names).collect();
    }
}

fn rename_keys<V>(map: &mut VecMap<ServerId, V>, names: Names<'_>) {
    for (id, value) in std::mem::take(map) {
        map.insert(names(id), value);
    }
}
