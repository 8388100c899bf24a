//! What a start finds in a directory, and what was noted there for it.

use super::faults::{Fault, Faults, Plan};
use super::tests::*;
use super::*;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use types::Epoch;

/// A directory in its place can be found, and not read.
#[test]
fn a_file_that_cannot_be_read_is_not_taken_for_one_that_is_not_there() {
    let dir = scratch();
    let layout = layout(&dir);
    one_log(&layout, 2);
    drop(open(&layout).unwrap());
    for file in [
        layout.accepted_epoch(),
        layout.current_epoch(),
        layout.lineage(),
        layout.reached(),
        layout.replace_order(),
        layout.snapshots().join("keepright.snapshots"),
        layout.logs().join("keepright.logs"),
    ] {
        let bytes = fs::read(&file).ok();
        let _ = fs::remove_file(&file);
        fs::create_dir(&file).unwrap();
        let refused = open(&layout).map(drop);
        assert!(
            matches!(&refused, Err(StorageError::Io { path, .. }) if *path == file),
            "{refused:?}"
        );
        fs::remove_dir(&file).unwrap();
        if let Some(bytes) = bytes {
            fs::write(&file, bytes).unwrap();
        }
    }
    assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 2);
}

/// Only who is new may count in the first quorum without having been brought up to date.
#[test]
fn who_has_a_transaction_or_has_been_in_an_epoch_is_not_new() {
    for (ops, disk_state) in [
        (&[][..], DiskState::New),
        (&[Op::Append(1)], DiskState::Intact),
        (&[Op::AcceptEpoch, Op::AdoptEpoch], DiskState::Intact),
    ] {
        let dir = scratch();
        let layout = layout(&dir);
        // As a ZooKeeper that stands alone numbers them.
        let mut script = Script {
            epoch: Epoch(0),
            ..Script::new()
        };
        let saves: Vec<_> = ops.iter().map(|op| script.step(*op)).collect();
        write(&mut open(&layout).unwrap().store, &saves, 1);
        fs::remove_file(layout.lineage()).unwrap();
        assert_eq!(
            open(&layout).unwrap().storage().disk_state,
            disk_state,
            "{ops:?}"
        );
    }
}

#[test]
fn what_is_said_about_the_memory_of_a_disk_is_found_again() {
    let dir = scratch();
    let layout = layout(&dir);
    for disk_state in [DiskState::Wiped, DiskState::Intact] {
        open(&layout).unwrap().set_memory(disk_state).unwrap();
        assert_eq!(open(&layout).unwrap().storage().disk_state, disk_state);
    }
}

/// Learners that lack no more than these are brought up to date without a snapshot.
#[test]
fn of_the_transactions_before_the_snapshot_a_start_keeps_the_last_500() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    (0..3).for_each(|_| drop(script.step(Op::Append(250))));
    let before = script.storage.clone();
    let (history, last) = (&mut script.storage.history, Zxid::new(Epoch(1), 750));
    history.compact(snapshot_at(&before.history, last), 0, last);
    let mut opened = open(&layout).unwrap();
    let saves = [before, script.storage];
    assert_eq!(write(&mut opened.store, &saves, 1), 2);
    drop(opened);
    let found = open(&layout).unwrap();
    let history = &found.storage().history;
    assert_eq!(history.snapshot().zxid, last);
    assert_eq!(history.entries().len(), 500);
}

#[test]
fn how_far_the_history_reaches_is_said_again_if_it_was_said_in_vain() {
    for call in 0.. {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        let mut opened = open(&layout).unwrap();
        let saves = [Op::Append(1), Op::Append(2)].map(|op| script.step(op));
        assert_eq!(write(&mut opened.store, &saves, 1), 2);
        let faults = Arc::new(Faults::new(dir.path(), Plan::Once(call, Fault::FailsLate)));
        opened.store.disk.faults = Some(Arc::clone(&faults));
        let has_failed = opened.store.close().is_err();
        assert_eq!(has_failed, faults.is_hit());
        opened.store.disk.faults = None;
        // What is removed now may have been noted, or not.
        let cut = script.step(Op::TruncateAndAppend(1, 0));
        assert_eq!(write(&mut opened.store, &[cut], 1), 1);
        drop(opened);
        assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 1);
        if !has_failed {
            break;
        }
    }
}

#[test]
fn a_server_that_has_nothing_to_write_notes_how_far_its_history_reaches() {
    let dir = scratch();
    let layout = layout(&dir);
    let (report, events) = std::sync::mpsc::channel();
    let writer = LogWriter::spawn(open(&layout).unwrap(), move |event| {
        report.send(event).unwrap();
    });
    let writer = writer.unwrap();
    let saves = script(&[Op::Append(1), Op::Append(1)]);
    for save in &saves {
        writer.save(save.clone());
        assert!(matches!(events.recv(), Ok(LogEvent::Saved(1))));
    }
    let last = saves[1].history.last_zxid();
    let is_noted = || reach::read(&layout).unwrap().0.zxid == last;
    let mut waits = 0..6000;
    while !is_noted() {
        assert!(waits.next().is_some(), "it is not noted");
        std::thread::sleep(Duration::from_millis(10));
    }
    drop(writer);
}
