//! What a start makes of directories that are put together by hand.

use super::disk::Disk;
use super::faults::{Fault, Faults, Plan};
use super::format::{HEADER, append_record};
use super::tests::*;
use super::*;
use std::fs;
use std::sync::Arc;
use tempfile::TempDir;
use zab::{Entry, Snapshot};

/// A directory with a snapshot, and logs of these zxids.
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

fn refusal(layout: &Layout) -> StorageError {
    open(layout).err().expect("the start is refused")
}

#[test]
fn what_lies_before_a_hole_below_the_snapshot_is_not_kept() {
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
fn a_log_that_the_snapshot_does_not_need_may_be_damaged() {
    let (_dir, layout) = directory(5, &[&[4, 5, 6]]);
    fs::write(layout.log(Zxid(1)), "rubbish").unwrap();
    open(&layout).unwrap();
}

#[test]
fn the_last_log_alone_is_written_anew_without_its_torn_end() {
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
fn the_first_record_that_is_wrong_is_named_by_its_offset() {
    let (_dir, layout) = directory(0, &[]);
    let mut bytes = log(&[1, 1, 2]);
    *bytes.last_mut().unwrap() = 7;
    fs::write(layout.log(Zxid(1)), bytes).unwrap();
    let second = log(&[1]).len() as u64;
    assert!(matches!(refusal(&layout), StorageError::Damaged { offset, .. } if offset == second));
}

#[test]
fn a_first_snapshot_that_cannot_be_read_is_not_written_over() {
    let (_dir, layout) = directory(0, &[&[1]]);
    fs::write(layout.snapshot(Zxid::ZERO), "rubbish").unwrap();
    open(&layout).unwrap();
    assert_eq!(fs::read(layout.snapshot(Zxid::ZERO)).unwrap(), b"rubbish");
}

#[test]
fn a_history_that_ends_before_its_current_epoch_begins_is_refused() {
    let (_dir, layout) = directory(0, &[&[1, 2]]);
    fs::write(layout.accepted_epoch(), "1").unwrap();
    fs::write(layout.current_epoch(), "1").unwrap();
    fs::write(layout.lineage(), sealed::seal("kept 1/1-a/3/1")).unwrap();
    assert!(matches!(refusal(&layout), StorageError::EpochGap { .. }));
}

#[test]
fn an_order_to_replace_the_history_removes_nothing_unless_it_names_a_snapshot_that_is_there() {
    let (_dir, layout) = directory(5, &[&[5, 6]]);
    for (name, files) in [("currentEpoch", 3), ("snapshot.9", 3), ("snapshot.5", 1)] {
        fs::write(layout.replace_order(), sealed::seal(name)).unwrap();
        assert_eq!(open(&layout).is_ok(), files == 1, "{name}");
        let left = layout.list_logs().unwrap().len() + layout.list_snapshots().unwrap().len();
        assert_eq!(left, files, "{name}");
    }
}

/// What the last process has removed or renamed could come back otherwise, after the order is gone.
#[test]
fn a_start_flushes_both_directories_before_it_carries_out_an_order() {
    let (dir, layout) = directory(5, &[&[5, 6]]);
    fs::write(layout.replace_order(), sealed::seal("snapshot.5")).unwrap();
    for (call, flushed) in [(0, layout.snapshots()), (1, layout.logs())] {
        let faults = Faults::new(dir.path(), Plan::Last(call, Fault::Fails));
        let mut disk = Disk::default();
        disk.faults = Some(Arc::new(faults));
        let error = DataDir::open_on(layout.clone(), Plain, disk).err();
        assert!(matches!(error, Some(StorageError::Io { path, .. }) if path == flushed));
    }
}

#[test]
fn what_interrupted_writes_left_is_listed_by_name() {
    let (_dir, layout) = directory(0, &[]);
    let files = [
        layout.snapshots().join("acceptedEpoch.tmp"),
        layout.incoming(),
    ];
    files.iter().for_each(|file| fs::write(file, "").unwrap());
    assert_eq!(recovery::temporary_files(&layout).unwrap(), files);
}
