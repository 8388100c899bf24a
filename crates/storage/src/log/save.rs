//! Reduces each save to its difference from the previous one, usually some new transactions.
//!
//! The actor saves its whole state each time, and that is what the model checker explores. While
//! such a save exists, it shares the tail of the history with the actor, which must then copy the
//! tail to append to it. The log writer would also have to compare histories. If a save only
//! appends transactions, the event loop therefore passes on just those.
//!
//! Spec: `spec/server/storage.md`.

use keepright_types::{Epoch, Zxid};
use keepright_zab::{DiskState, Entry, Lineage, Payload, Storage};

/// A save as the log writer receives it. Each save builds on the previous one.
#[derive(Debug)]
pub enum Save<P: Payload> {
    /// Transactions were appended, and nothing else changed.
    Append(Vec<Entry<P::Txn>>),
    /// The complete state to make durable.
    Whole(Box<Storage<P>>),
}

impl<P: Payload> From<Storage<P>> for Save<P> {
    fn from(storage: Storage<P>) -> Self {
        Self::Whole(Box::new(storage))
    }
}

/// Converts a server's sequence of states into [`Save`]s.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Saves {
    last: Option<Summary>,
}

/// The fields that distinguish two saves of one server. The last zxid identifies the history.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Summary {
    accepted_epoch: Epoch,
    current_epoch: Epoch,
    disk_state: DiskState,
    lineage: Lineage,
    snapshot: Zxid,
    last_zxid: Zxid,
}

impl Summary {
    /// Summarizes `storage` as it was when its history ended at `last_zxid`.
    fn of<P: Payload>(storage: &Storage<P>, last_zxid: Zxid) -> Self {
        Self {
            accepted_epoch: storage.accepted_epoch,
            current_epoch: storage.current_epoch,
            disk_state: storage.disk_state,
            lineage: storage.lineage.clone(),
            snapshot: storage.history.snapshot().zxid,
            last_zxid,
        }
    }
}

impl Saves {
    /// Returns the save that makes `storage` durable, given the states passed before.
    pub fn next<P: Payload>(&mut self, storage: Storage<P>) -> Save<P> {
        let history = &storage.history;
        if let Some(last) = &mut self.last
            && *last == Summary::of(&storage, last.last_zxid)
            && history.contains(last.last_zxid)
        {
            let before = std::mem::replace(&mut last.last_zxid, history.last_zxid());
            return Save::Append(history.after(before).cloned().collect());
        }
        // The successor of a corrupt history differs in more than its appended transactions.
        let is_complete = storage.corruption.is_none();
        self.last = is_complete.then(|| Summary::of(&storage, history.last_zxid()));
        storage.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Numbers, Op, Script, script, snapshot_at};

    #[test]
    fn only_appended_transactions_are_saved_incrementally() {
        let ops = [
            (Op::Append(1), false),
            (Op::Append(1), true),
            (Op::Append(1), true),
            (Op::AcceptEpoch, false),
            (Op::Append(1), true),
            (Op::Append(2), true),
            (Op::TruncateAndAppend(1, 1), false),
            (Op::Append(1), true),
            (Op::Compact(1, 0), false),
            (Op::Append(1), true),
        ];
        let mut saves = Saves::default();
        let mut script = Script::new();
        for (index, (op, is_next)) in ops.into_iter().enumerate() {
            let save = saves.next(script.step(op));
            assert_eq!(matches!(save, Save::Append(_)), is_next, "{index}: {op:?}");
        }
    }

    #[test]
    fn transaction_combined_with_another_change_is_saved_in_full() {
        let changes: [fn(&mut Storage<Numbers>); 6] = [
            |_| {},
            |storage| storage.accepted_epoch = Epoch(7),
            |storage| storage.current_epoch = Epoch(7),
            |storage| storage.disk_state = DiskState::Wiped,
            |storage| {
                storage.lineage = script(&[Op::AcceptEpoch, Op::AdoptEpoch])[1]
                    .lineage
                    .clone()
            },
            |storage| {
                let last = storage.history.last_zxid();
                let snapshot = snapshot_at(&storage.history, last);
                storage.history.compact(snapshot, 9, last);
            },
        ];
        for (index, change) in changes.into_iter().enumerate() {
            let mut saves = Saves::default();
            let mut script = Script::new();
            saves.next(script.step(Op::Append(1)));
            change(&mut script.storage);
            let save = saves.next(script.step(Op::Append(1)));
            assert_eq!(matches!(save, Save::Append(_)), index == 0, "{index}");
        }
    }
}
