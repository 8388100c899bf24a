//! Construction and normalization of states outside the protocol's handlers.
//!
//! The induction check starts from states that no run needs to have reached. The unbounded model
//! merges states that differ only in irrelevant details.
//!
//! Spec: `spec/12-unbounded-model.md`, `spec/14-induction.md`.

use types::Zxid;
use zab::{
    DurableMark, Election, Follower, Leader, Lineage, Payload, Role, Stage, State, StateSummary,
    Storage,
};

/// A value with *dead fields*, which no later step reads.
pub trait DeadFields {
    /// Resets the dead fields, so that equivalent values become equal.
    fn without_dead_fields(self) -> Self;
}

impl<P: Payload> DeadFields for Storage<P> {
    /// Once a later epoch is promised, the record of an epoch without transactions is dead.
    fn without_dead_fields(mut self) -> Self {
        if self.accepted_epoch > self.current_epoch {
            self.lineage = self.known_lineage();
        }
        self
    }
}

impl<P: Payload> DeadFields for State<P> {
    /// Once the epoch is adopted, the data of discovery is dead. This leaves the storage unchanged.
    fn without_dead_fields(mut self) -> Self {
        let current = self.storage.current_epoch;
        match &mut self.role {
            Role::Following(follower) if follower.epoch == Some(current) => {
                follower.leader_summary = StateSummary::default();
                follower.promised = true;
            }
            Role::Leading(leader) if matches!(leader.stage, Stage::Broadcast(_)) => {
                leader.own_summary = StateSummary::default();
                leader.own_lineage = Lineage::default();
            }
            Role::Looking(_) | Role::Following(_) | Role::Leading(_) => {}
        }
        self
    }
}

/// Direct changes to the state of the actor.
pub trait EditState<P: Payload> {
    /// Creates the state of a server with this disk, these pending saves (oldest first), this
    /// commit point and this role.
    fn synthesized(
        disk: &Storage<P>,
        unsaved: &[Storage<P>],
        committed: Zxid,
        role: Role<P>,
    ) -> Self;

    /// Returns the role for modification.
    fn role_mut(&mut self) -> &mut Role<P>;

    /// Drops all entries that the snapshot covers.
    fn compacted(self) -> Self;

    /// Replaces the count of the election round, and keeps the round's epoch.
    fn with_round_count(self, count: u32) -> Self;

    /// Resets the [dead fields](DeadFields) of the storage.
    fn with_normalized_storage(self) -> Self;

    /// Removes the pending save at `index`. The caller has found it to be a duplicate.
    fn forget_pending(&mut self, index: usize);
}

impl<P: Payload> EditState<P> for State<P> {
    fn synthesized(
        disk: &Storage<P>,
        unsaved: &[Storage<P>],
        committed: Zxid,
        role: Role<P>,
    ) -> Self {
        let newest = unsaved.last().unwrap_or(disk);
        Self {
            committed,
            durable: DurableMark::from(disk),
            pending: unsaved.iter().map(DurableMark::from).collect(),
            ..Self::restored(newest.clone(), role)
        }
    }

    fn role_mut(&mut self) -> &mut Role<P> {
        &mut self.role
    }

    fn compacted(mut self) -> Self {
        let history = &mut self.storage.history;
        let snapshot = history.snapshot().clone();
        let end = snapshot.zxid;
        history.compact(snapshot, 0, end);
        self
    }

    fn with_round_count(mut self, count: u32) -> Self {
        match &mut self.role {
            Role::Looking(Election { round, .. })
            | Role::Following(Follower { round, .. })
            | Role::Leading(Leader { round, .. }) => round.count = count,
        }
        self
    }

    fn with_normalized_storage(mut self) -> Self {
        self.storage = self.storage.without_dead_fields();
        self
    }

    fn forget_pending(&mut self, index: usize) {
        self.pending.remove(index);
    }
}
