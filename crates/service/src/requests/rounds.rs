//! The rounds in which a server obtains the read indexes for its [syncs](super::sync).
//!
//! Spec: `spec/service/service.md`.

use crate::jobs::{Budget, Job, cost};
use keepright_types::Zxid;
use keepright_types::persistent::{OrdMap, Vector};
use stateright::actor::Id;

/// The rounds of one server. Each sync has one, and they are numbered from 1 in each process.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Rounds {
    /// The last round whose sync has been served.
    completed: u64,
    /// The connection of each later round.
    waiting: Vector<Id>,
    /// The last round whose read index has been applied.
    reached: u64,
    /// The read indexes of later rounds. Each one also holds for all earlier rounds.
    indexes: OrdMap<u64, Zxid>,
}

impl Rounds {
    /// Registers a sync of the connection `id`, and returns the round that it must wait for. It is a
    /// new one, because the rounds in flight may have been confirmed before the sync arrived.
    pub(crate) fn join(&mut self, id: Id) -> u64 {
        self.waiting.push_back(id);
        self.latest()
    }

    pub(crate) fn completed(&self) -> u64 {
        self.completed
    }

    pub(super) fn latest(&self) -> u64 {
        self.completed + self.waiting.len() as u64
    }

    /// Returns the last round that has a read index.
    fn indexed(&self) -> u64 {
        self.indexes.get_max().map_or(self.reached, |it| it.0)
    }

    /// Returns the latest round if it needs a read index.
    pub(super) fn awaited(&self) -> Option<u64> {
        Some(self.latest()).filter(|it| *it > self.indexed())
    }

    /// Returns whether a sync waits for its index, or for the transactions up to it.
    pub(super) fn is_in_flight(&self) -> bool {
        self.reached < self.latest()
    }

    /// Returns whether all syncs that wait for nothing have been served.
    pub(super) fn are_served(&self) -> bool {
        self.completed == self.reached
    }

    /// Records an index, unless the round has one or has not begun.
    pub(super) fn set_index(&mut self, round: u64, index: Zxid) {
        if self.indexed() < round && round <= self.latest() {
            self.indexes.insert(round, index);
        }
    }

    /// Ends the wait of the rounds whose indexes are at most `applied`.
    pub(super) fn advance(&mut self, applied: Zxid) {
        while let Some(&(round, index)) = self.indexes.get_min()
            && index <= applied
        {
            self.indexes.remove(&round);
            self.reached = round;
        }
    }

    /// Completes the next round and returns its connection, unless it waits or the budget is spent.
    pub(super) fn next_ready(&mut self, budget: &mut Budget) -> Option<Id> {
        let may_serve = !self.are_served() && budget.take(Job::Syncs, cost::SESSION);
        self.completed += u64::from(may_serve);
        may_serve.then(|| self.waiting.pop_front())?
    }
}
