//! Corrupt disks: the storage that recovery returns if some records or the snapshot are unreadable.
//!
//! Spec: `spec/extensions/repair.md`.

use keepright_types::Zxid;
use keepright_types::persistent::Vector;
use keepright_zab::{Corruption, History, Payload, Run, Storage};

/// Returns `disk` without the records `lost`, and without its snapshot if `loses_snapshot` is set.
pub fn apply<P: Payload>(disk: &Storage<P>, loses_snapshot: bool, lost: &[Zxid]) -> Storage<P> {
    let empty_run = |after| Run {
        after,
        entries: Vector::new(),
    };
    let mut runs = Vec::new();
    for intact in disk.intact_runs() {
        let mut run = empty_run(intact.after);
        for entry in intact.entries.iter() {
            if lost.contains(&entry.zxid) {
                runs.push(std::mem::replace(&mut run, empty_run(entry.zxid)));
            } else {
                run.entries.push_back(entry.clone());
            }
        }
        runs.push(run);
    }
    runs.retain(|run| !run.entries.is_empty());
    let mut corrupt = disk.clone();
    corrupt.history = if loses_snapshot {
        History::default()
    } else {
        History::from_snapshot(disk.history.snapshot().clone())
    };
    let end = disk.end();
    corrupt.set_corruption(Corruption { runs, end });
    corrupt
}

/// Returns whether `disk` has the record `zxid` intact, or a snapshot that makes it unnecessary.
pub fn has_copy<P: Payload>(disk: &Storage<P>, zxid: Zxid) -> bool {
    let has_record = |run: Run<P::Txn>| {
        run.entries
            .binary_search_by_key(&zxid, |it| it.zxid)
            .is_ok()
    };
    zxid <= disk.history.snapshot().zxid || disk.intact_runs().any(has_record)
}
