//! What a power cut in the middle of a save may leave on a disk.
//!
//! Spec: `spec/6-server.md`, "Storage". This is the one definition of it: the tests of `src/storage/` hold that the
//! store leaves nothing else, whichever call fails and whatever is lost, and the checker starts servers from all of it. What
//! it must never do: leave out anything that the store may leave.

use crate::{History, Mutant, Payload, Storage};
use types::Zxid;

/// Every storage that may be found while `before` becomes `after`, in the order in which the store makes them, but for these two.
pub fn between<P: Payload>(
    variant: Mutant,
    before: &Storage<P>,
    after: &Storage<P>,
) -> Vec<Storage<P>> {
    let names_first = variant != Mutant::LineageAfterHistory;
    let mut found = Vec::new();
    let mut note = |disk: &Storage<P>| {
        if disk != before && disk != after && !found.contains(disk) {
            found.push(disk.clone());
        }
    };
    let mut disk = before.clone();
    disk.accepted_epoch = after.accepted_epoch;
    note(&disk);
    let common = last_of_both(&before.history, &after.history);
    if let Some(common) = common {
        if names_first {
            disk.lineage = disk.lineage.begun_by(common);
            note(&disk);
        }
        while disk.history.last_zxid() > common && disk.history.remove_last() {
            note(&disk);
        }
    } else {
        disk.history = History::from_snapshot(after.history.snapshot().clone());
        if !names_first {
            note(&disk);
        }
    }
    disk.lineage = after.lineage.clone();
    disk.disk_state = after.disk_state;
    note(&disk);
    for entry in after.history.after(disk.history.last_zxid()) {
        disk.history.append(entry.zxid, entry.txn.clone());
        note(&disk);
    }
    disk.current_epoch = after.current_epoch;
    note(&disk);
    found
}

/// What is on a disk that held `before` when the save of `after` is reported.
pub fn reported<P: Payload>(variant: Mutant, before: &Storage<P>, after: Storage<P>) -> Storage<P> {
    match variant {
        Mutant::DirectoryNotFlushed => Storage {
            accepted_epoch: before.accepted_epoch,
            current_epoch: before.current_epoch,
            ..after
        },
        _ => after,
    }
}

/// The last transaction that both have; `None` if the one has to take the place of the other as a whole.
fn last_of_both<P: Payload>(before: &History<P>, after: &History<P>) -> Option<Zxid> {
    let zxids = before.entries().iter().rev().map(|entry| entry.zxid);
    let mut zxids = zxids.chain([before.start()]);
    zxids.find(|zxid| after.contains(*zxid))
}

impl<P: Payload> History<P> {
    /// Removes the last transaction, unless the snapshot holds it.
    fn remove_last(&mut self) -> bool {
        let entries = self.entries();
        let before = entries.len().checked_sub(2).map(|at| entries[at].zxid);
        let end = before.unwrap_or(self.start());
        let removes = end >= self.snapshot().zxid && !entries.is_empty();
        if removes {
            self.truncate(end);
        }
        removes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Numbers, at, history, term};
    use crate::{Lineage, Snapshot};
    use types::Epoch;

    fn storage(numbers: &[u8]) -> Storage<Numbers> {
        Storage {
            history: history(numbers),
            ..Storage::default()
        }
    }

    fn found(before: &Storage<Numbers>, after: &Storage<Numbers>) -> Vec<Storage<Numbers>> {
        between(Mutant::Unmodified, before, after)
    }

    #[test]
    fn transactions_come_in_order_and_go_from_the_last_one_backwards() {
        let (one, three) = (storage(&[1]), storage(&[1, 2, 3]));
        assert_eq!(found(&one, &one), []);
        assert_eq!(found(&one, &storage(&[1, 2])), []);
        assert_eq!(found(&one, &three), [storage(&[1, 2])]);
        assert_eq!(found(&three, &one), [storage(&[1, 2])]);
    }

    #[test]
    fn what_is_removed_goes_before_anything_comes() {
        let mut after = storage(&[1]);
        for counter in 1..=2 {
            after.history.append(Zxid::new(Epoch(2), counter), 7);
        }
        let mut half = after.clone();
        half.history.truncate(Zxid::new(Epoch(2), 1));
        let expected = [storage(&[1, 2]), storage(&[1]), half];
        assert_eq!(found(&storage(&[1, 2, 3]), &after), expected);
    }

    #[test]
    fn the_accepted_epoch_comes_first_and_the_current_one_last() {
        let before = storage(&[1]);
        let after = Storage {
            accepted_epoch: Epoch(2),
            current_epoch: Epoch(2),
            ..storage(&[1, 2])
        };
        let accepted = Storage {
            accepted_epoch: Epoch(2),
            ..before.clone()
        };
        let appended = Storage {
            history: after.history.clone(),
            ..accepted.clone()
        };
        assert_eq!(found(&before, &after), [accepted, appended]);
    }

    #[test]
    fn a_snapshot_takes_the_place_of_a_history_and_of_its_lineage_at_once() {
        let named = |epoch, end| Lineage::of(vec![term(epoch, end, &[1])]);
        let before = Storage {
            lineage: named(1, Zxid::ZERO),
            ..storage(&[1, 2])
        };
        let snapshot = Snapshot {
            zxid: Zxid::new(Epoch(2), 5),
            state: 5,
        };
        let after = Storage {
            history: History::from_snapshot(snapshot),
            lineage: named(2, at(9)),
            ..Storage::default()
        };
        assert_eq!(found(&before, &after), []);
    }

    #[test]
    fn a_start_is_possible_while_what_the_current_epoch_goes_on_from_is_removed() {
        let before = Storage {
            current_epoch: Epoch(2),
            lineage: Lineage::of(vec![term(1, Zxid::ZERO, &[1]), term(2, at(3), &[1])]),
            ..storage(&[1, 2, 3])
        };
        let after = Storage {
            lineage: Lineage::of(vec![term(1, Zxid::ZERO, &[1])]),
            current_epoch: Epoch(2),
            ..storage(&[1])
        };
        let refused = |variant| {
            let mut found = between(variant, &before, &after).into_iter();
            found.any(|disk| disk.incomplete_epoch().is_some())
        };
        assert!(!refused(Mutant::Unmodified));
        assert!(refused(Mutant::LineageAfterHistory));
    }
}
