//! Tests of recovery on hand-made directories.

use super::*;
use crate::disk::Disk;
use crate::log::format::{HEADER, append_record};
use crate::metadata::lineage;
use crate::testing::{Fault, Faults, Plan};
use keepright_zab::{Entry, Snapshot};
use std::assert_matches;
use std::fs;
use std::sync::Arc;
use tempfile::TempDir;

/// Creates a directory with one snapshot and one log per list of zxids.
fn directory(snapshot: u64, logs: &[&[u64]]) -> (TempDir, Layout) {
    let dir = scratch();
    let layout = layout(&dir);
    drop(open(&layout).unwrap());
    let snapshot = Snapshot {
        zxid: Zxid(snapshot),
        ..Snapshot::default()
    };
    snapshots::write_and_purge(&layout, &Plain, &Disk::default(), &snapshot).unwrap();
    for zxids in logs {
        fs::write(layout.log(Zxid(zxids[0])), log(zxids)).unwrap();
    }
    (dir, layout)
}

fn log(zxids: &[u64]) -> Vec<u8> {
    let mut log = HEADER.to_vec();
    for zxid in zxids.iter().copied().map(Zxid) {
        let entry = Entry { zxid, txn: 7 };
        append_record(&mut log, |bytes| Plain.encode_entry(&entry, bytes));
    }
    log
}

fn recovery_error(layout: &Layout) -> StorageError {
    open(layout).err().expect("recovery must fail")
}

#[test]
fn entries_before_a_gap_below_the_snapshot_are_dropped() {
    let kept = |logs: &[&[u64]]| {
        let (_dir, layout) = directory(5, logs);
        let history = open(&layout).unwrap().storage().history.clone();
        (history.start().0, history.entries().len())
    };
    assert_eq!(kept(&[&[1, 2, 4, 5, 6]]), (4, 2));
    assert_eq!(kept(&[&[1, 2], &[6]]), (5, 1));
    assert_eq!(kept(&[&[1, 2]]), (5, 0));
}

#[test]
fn snapshot_reveals_a_gap_at_the_end_of_an_epoch() {
    let skipped = 0x1_0000_0002;
    let next = 0x2_0000_0001;
    let (_dir, layout) = directory(next, &[&[0x1_0000_0001, next]]);
    fs::write(layout.snapshot(Zxid(skipped)), "rubbish").unwrap();
    // A leader must not send the transactions around the gap to a learner.
    assert_eq!(open(&layout).unwrap().storage().history.start().0, next);
    fs::remove_file(layout.snapshot(Zxid(next))).unwrap();
    assert_matches!(recovery_error(&layout), StorageError::Incomplete { .. });
}

#[test]
fn log_that_the_snapshot_covers_may_be_corrupt() {
    let (_dir, layout) = directory(5, &[&[4, 5, 6]]);
    fs::write(layout.log(Zxid(1)), "rubbish").unwrap();
    open(&layout).unwrap();
}

#[test]
fn only_the_last_log_is_rewritten_without_its_torn_tail() {
    let (_dir, layout) = directory(0, &[]);
    let torn = |zxid| [log(&[zxid]), vec![0, 0, 0, 0, 7]].concat();
    for zxid in [1, 2] {
        fs::write(layout.log(Zxid(zxid)), torn(zxid)).unwrap();
    }
    open(&layout).unwrap();
    let left = [1, 2].map(|zxid| fs::read(layout.log(Zxid(zxid))).unwrap());
    assert_eq!(left, [torn(1), log(&[2])]);
}

#[test]
fn error_has_the_offset_of_the_first_invalid_record() {
    let (_dir, layout) = directory(0, &[]);
    // The second record is out of order, and no snapshot covers it.
    let mut bytes = log(&[0x1_0000_0001, 1, 0x1_0000_0002]);
    *bytes.last_mut().unwrap() = 7;
    fs::write(layout.log(Zxid(0x1_0000_0001)), bytes).unwrap();
    let second = log(&[0x1_0000_0001]).len() as u64;
    assert_matches!(recovery_error(&layout), StorageError::Corrupt { offset, .. } if offset == second);
}

#[test]
fn unreadable_first_snapshot_is_not_overwritten() {
    let (_dir, layout) = directory(0, &[&[1]]);
    fs::write(layout.snapshot(Zxid::ZERO), "rubbish").unwrap();
    open(&layout).unwrap();
    assert_eq!(fs::read(layout.snapshot(Zxid::ZERO)).unwrap(), b"rubbish");
}

#[test]
fn history_that_ends_before_its_current_epoch_is_rejected() {
    let (_dir, layout) = directory(0, &[&[1, 2]]);
    fs::write(layout.accepted_epoch(), "1").unwrap();
    fs::write(layout.current_epoch(), "1").unwrap();
    edit(&layout, |it| {
        it.accepted = keepright_types::Epoch(1);
        it.current = it.accepted;
        it.lineage = lineage::parse("kept 1/1-a/3").unwrap().2;
    });
    assert_matches!(recovery_error(&layout), StorageError::Incomplete { .. });
}

#[test]
fn replacement_removes_nothing_unless_its_snapshot_exists() {
    let (_dir, layout) = directory(5, &[&[5, 6]]);
    for (name, files) in [("snapshot.9", 3), ("snapshot.5", 1)] {
        commit_replacement(&layout, name);
        assert_eq!(open(&layout).is_ok(), files == 1, "{name}");
        let left = layout.list_logs().unwrap().len() + layout.list_snapshots().unwrap().len();
        assert_eq!(left, files, "{name}");
    }
}

/// Otherwise a power loss could undo the previous process's removals and renames after the
/// replacement is recorded as complete.
#[test]
fn recovery_flushes_both_directories_before_completing_a_replacement() {
    let (dir, layout) = directory(5, &[&[5, 6]]);
    commit_replacement(&layout, "snapshot.5");
    for (call, flushed) in [(0, layout.snapshots()), (1, layout.logs())] {
        let faults = Faults::new(dir.path(), Plan::Last(call, Fault::Fails));
        let mut disk = Disk::default();
        disk.faults = Some(Arc::new(faults));
        let error = DataDir::open_on(layout.clone(), Plain, disk).err();
        assert_matches!(error, Some(StorageError::Io { path, .. }) if path == flushed);
    }
}

#[test]
fn temporary_files_are_listed_in_name_order() {
    let (_dir, layout) = directory(0, &[]);
    let files = [
        layout.snapshots().join("acceptedEpoch.tmp"),
        layout.incoming(),
    ];
    files.iter().for_each(|file| fs::write(file, "").unwrap());
    assert_eq!(recovery::temporary_files(&layout).unwrap(), files);
}
