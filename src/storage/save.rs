//! What a save has to write: most often one transaction more than the one before.
//!
//! Spec: `spec/6-server.md`, "Storage". The actor saves its whole state each time, which is what the checker explores. As long as such a save
//! lives, it shares the end of the history with the actor, which must copy that to add to it, and the log writer would have to compare. So the
//! event loop hands on the transaction alone where nothing else is new. What this must never do: take for one transaction more what is also
//! something else.

use types::{Epoch, Zxid};
use zab::{DiskState, Entry, Lineage, Payload, Storage};

/// A save, as it comes to the log writer: each stands on the one before.
#[derive(Debug)]
pub enum Save<P: Payload> {
    /// This transaction more, and nothing else.
    Next(Entry<P::Txn>),
    /// All that is to be kept.
    Whole(Box<Storage<P>>),
}

impl<P: Payload> From<Storage<P>> for Save<P> {
    fn from(storage: Storage<P>) -> Self {
        Self::Whole(Box::new(storage))
    }
}

/// Finds what is new in each of a server's saves.
#[derive(Debug, Default)]
pub struct Saves {
    last: Option<Summary>,
}

/// What tells two saves of one server apart: a history is known by its last zxid.
#[derive(Debug)]
struct Summary {
    accepted_epoch: Epoch,
    current_epoch: Epoch,
    disk_state: DiskState,
    lineage: Lineage,
    snapshot: Zxid,
    last_zxid: Zxid,
}

impl Summary {
    fn of<P: Payload>(storage: &Storage<P>) -> Self {
        Self {
            accepted_epoch: storage.accepted_epoch,
            current_epoch: storage.current_epoch,
            disk_state: storage.disk_state,
            lineage: storage.lineage.clone(),
            snapshot: storage.history.snapshot().zxid,
            last_zxid: storage.history.last_zxid(),
        }
    }

    /// Whether a save differs from this one in nothing but the end of its history.
    fn is_all_but_end_of<P: Payload>(&self, storage: &Storage<P>) -> bool {
        self.accepted_epoch == storage.accepted_epoch
            && self.current_epoch == storage.current_epoch
            && self.disk_state == storage.disk_state
            && self.lineage == storage.lineage
            && self.snapshot == storage.history.snapshot().zxid
    }
}

impl Saves {
    /// The next save, as it is to be written.
    pub fn next<P: Payload>(&mut self, storage: Storage<P>) -> Save<P> {
        let history = &storage.history;
        let entries = history.entries();
        let before = match entries.len() {
            0 | 1 => history.start(),
            count => entries[count - 2].zxid,
        };
        if let Some(last) = &mut self.last
            && last.last_zxid == before
            && last.is_all_but_end_of(&storage)
            && let Some(entry) = entries.last()
        {
            last.last_zxid = entry.zxid;
            return Save::Next(entry.clone());
        }
        self.last = Some(Summary::of(&storage));
        storage.into()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{Numbers, Op, Script, script, snapshot_at};
    use super::*;

    #[test]
    fn what_is_more_than_one_transaction_is_saved_whole() {
        let ops = [
            (Op::Append(1), false),
            (Op::Append(1), true),
            (Op::Append(1), true),
            (Op::AcceptEpoch, false),
            (Op::Append(1), true),
            (Op::Append(2), false),
            (Op::TruncateAndAppend(1, 1), false),
            (Op::Append(1), true),
            (Op::Compact(1, 0), false),
            (Op::Append(1), true),
        ];
        let (mut saves, mut script) = (Saves::default(), Script::new());
        for (place, (op, is_next)) in ops.into_iter().enumerate() {
            let save = saves.next(script.step(op));
            assert_eq!(matches!(save, Save::Next(_)), is_next, "{place}: {op:?}");
        }
    }

    #[test]
    fn a_transaction_with_anything_else_that_is_new_is_saved_whole() {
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
        for (place, change) in changes.into_iter().enumerate() {
            let (mut saves, mut script) = (Saves::default(), Script::new());
            saves.next(script.step(Op::Append(1)));
            change(&mut script.storage);
            let save = saves.next(script.step(Op::Append(1)));
            assert_eq!(matches!(save, Save::Next(_)), place == 0, "{place}");
        }
    }
}
