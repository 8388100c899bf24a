//! Torn saves: the disk states that a power loss during a save can leave.
//!
//! This definition connects the storage to the model checker. The storage tests verify that the
//! store leaves no other state, whichever system call fails and whichever writes are lost. The
//! checker restarts servers from all of these states.
//!
//! Spec: `spec/server/storage.md`.

use crate::Mutant;
use keepright_types::Zxid;
use keepright_zab::{History, Payload, Storage};

/// Returns each intermediate storage that a disk can hold while `before` is replaced by `after`, in
/// the order of the store's writes. The result excludes `before` and `after`.
pub fn between<P: Payload>(
    mutant: Mutant,
    before: &Storage<P>,
    after: &Storage<P>,
) -> Vec<Storage<P>> {
    if before.corruption.is_some() {
        return Vec::new(); // The store replaces a corrupt history atomically.
    }
    let lineage_first = mutant != Mutant::LineageAfterHistory;
    let mut found = Vec::new();
    let mut add = |disk: &Storage<P>| {
        if disk != before && disk != after && !found.contains(disk) {
            found.push(disk.clone());
        }
    };
    let mut disk = before.clone();
    disk.accepted_epoch = after.accepted_epoch;
    add(&disk);
    let common = last_common_zxid(&before.history, &after.history);
    if let Some(common) = common {
        if lineage_first {
            disk.lineage = disk.lineage.begun_by(common);
            add(&disk);
        }
        while disk.history.last_zxid() > common && remove_last(&mut disk.history) {
            add(&disk);
        }
    } else {
        disk.history = History::from_snapshot(after.history.snapshot().clone());
        if !lineage_first {
            add(&disk);
        }
    }
    disk.lineage = after.lineage.clone();
    disk.disk_state = after.disk_state;
    disk.disk_id = after.disk_id;
    add(&disk);
    for entry in after.history.after(disk.history.last_zxid()) {
        disk.history.append(entry.zxid, entry.txn.clone());
        add(&disk);
    }
    disk.current_epoch = after.current_epoch;
    add(&disk);
    found
}

/// Returns what a disk that held `before` contains when the save of `after` is reported as durable.
pub fn reported<P: Payload>(mutant: Mutant, before: &Storage<P>, after: Storage<P>) -> Storage<P> {
    match mutant {
        Mutant::DirectoryNotFlushed => Storage {
            accepted_epoch: before.accepted_epoch,
            current_epoch: before.current_epoch,
            ..after
        },
        _ => after,
    }
}

/// Returns the last zxid that both histories contain, or `None` if `after` replaces `before`
/// entirely.
fn last_common_zxid<P: Payload>(before: &History<P>, after: &History<P>) -> Option<Zxid> {
    let zxids = before.entries().iter().rev().map(|entry| entry.zxid);
    let mut zxids = zxids.chain([before.start()]);
    zxids.find(|zxid| after.contains(*zxid))
}

/// Removes the last transaction unless the snapshot covers it. Returns whether it was removed.
fn remove_last<P: Payload>(history: &mut History<P>) -> bool {
    let entries = history.entries();
    let previous = entries.len().checked_sub(2).map(|at| entries[at].zxid);
    let end = previous.unwrap_or(history.start());
    let removes = end >= history.snapshot().zxid && !entries.is_empty();
    if removes {
        history.truncate(end);
    }
    removes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Writes;
    use crate::testing::{at, history, record};
    use keepright_types::Epoch;
    use keepright_zab::{Lineage, Snapshot};

    fn storage(numbers: &[u8]) -> Storage<Writes> {
        Storage {
            history: history(numbers),
            ..Storage::default()
        }
    }

    fn found(before: &Storage<Writes>, after: &Storage<Writes>) -> Vec<Storage<Writes>> {
        between(Mutant::Unmodified, before, after)
    }

    #[test]
    fn transactions_are_appended_in_order_and_removed_in_reverse() {
        let one = storage(&[1]);
        let three = storage(&[1, 2, 3]);
        assert_eq!(found(&one, &one), []);
        assert_eq!(found(&one, &storage(&[1, 2])), []);
        assert_eq!(found(&one, &three), [storage(&[1, 2])]);
        assert_eq!(found(&three, &one), [storage(&[1, 2])]);
    }

    #[test]
    fn truncation_precedes_appends() {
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
    fn accepted_epoch_is_written_first_and_current_epoch_last() {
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
    fn snapshot_replaces_history_and_lineage_atomically() {
        let named = |epoch, end| Lineage::of(vec![record(epoch, end)]);
        let before = Storage {
            lineage: named(1, Zxid::ZERO),
            ..storage(&[1, 2])
        };
        let snapshot = Snapshot {
            zxid: Zxid::new(Epoch(2), 5),
            state: history(&[5]).entries().clone(),
        };
        let after = Storage {
            history: History::from_snapshot(snapshot),
            lineage: named(2, at(9)),
            ..Storage::default()
        };
        assert_eq!(found(&before, &after), []);
    }

    #[test]
    fn server_can_restart_during_truncation_of_the_initial_history() {
        let before = Storage {
            current_epoch: Epoch(2),
            lineage: Lineage::of(vec![record(1, Zxid::ZERO), record(2, at(3))]),
            ..storage(&[1, 2, 3])
        };
        let after = Storage {
            lineage: Lineage::of(vec![record(1, Zxid::ZERO)]),
            current_epoch: Epoch(2),
            ..storage(&[1])
        };
        let is_unusable = |mutant| {
            let mut found = between(mutant, &before, &after).into_iter();
            found.any(|disk| disk.incomplete_epoch().is_some())
        };
        assert!(!is_unusable(Mutant::Unmodified));
        assert!(is_unusable(Mutant::LineageAfterHistory));
    }
}
