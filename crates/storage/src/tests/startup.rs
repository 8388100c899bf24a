//! Tests of the state that startup recovers, and of the metadata that it relies on.

use super::*;
use crate::testing::{Fault, Faults, Plan};
use keepright_types::Epoch;
use std::assert_matches;
use std::fs;
use std::sync::Arc;
use std::time::Duration;

/// The test makes a file unreadable by replacing it with a directory.
#[test]
fn unreadable_file_is_not_treated_as_missing() {
    let dir = scratch();
    let layout = layout(&dir);
    one_log(&layout, 2);
    drop(open(&layout).unwrap());
    for file in [
        layout.accepted_epoch(),
        layout.current_epoch(),
        layout.metadata()[0].clone(),
        layout.metadata()[1].clone(),
    ] {
        let bytes = fs::read(&file).ok();
        let _ = fs::remove_file(&file);
        fs::create_dir(&file).unwrap();
        let rejected = open(&layout).map(drop);
        assert!(
            matches!(&rejected, Err(StorageError::Io { path, .. }) if *path == file),
            "{rejected:?}"
        );
        fs::remove_dir(&file).unwrap();
        if let Some(bytes) = bytes {
            fs::write(&file, bytes).unwrap();
        }
    }
    assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 2);
}

/// Only a new server may count toward the first quorum before it has synchronized.
#[test]
fn disk_with_a_transaction_or_a_current_epoch_is_not_new() {
    for (ops, disk_state) in [
        (&[][..], DiskState::New),
        (&[Op::Append(1)], DiskState::Intact),
        (&[Op::AcceptEpoch, Op::AdoptEpoch], DiskState::Intact),
    ] {
        let dir = scratch();
        let layout = layout(&dir);
        // Standalone ZooKeeper uses epoch 0.
        let mut script = Script {
            epoch: Epoch(0),
            ..Script::new()
        };
        let saves: Vec<_> = ops.iter().map(|op| script.step(*op)).collect();
        write(&mut open(&layout).unwrap().store, &saves, 1);
        as_from_zookeeper(&layout);
        assert_eq!(
            open(&layout).unwrap().storage().disk_state,
            disk_state,
            "{ops:?}"
        );
    }
}

#[test]
fn disk_state_is_recovered() {
    let dir = scratch();
    let layout = layout(&dir);
    for disk_state in [DiskState::Wiped, DiskState::Intact] {
        open(&layout).unwrap().set_disk_state(disk_state).unwrap();
        assert_eq!(open(&layout).unwrap().storage().disk_state, disk_state);
    }
}

/// A learner that lacks only these transactions can catch up without a snapshot.
#[test]
fn recovery_keeps_500_transactions_before_the_snapshot() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    (0..3).for_each(|_| drop(script.step(Op::Append(250))));
    let before = script.storage.clone();
    let history = &mut script.storage.history;
    let last = Zxid::new(Epoch(1), 750);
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
fn truncation_lowers_a_durable_end_whose_write_reported_failure() {
    for call in 0.. {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        let mut opened = open(&layout).unwrap();
        let saves = [Op::Append(1), Op::Append(2)].map(|op| script.step(op));
        assert_eq!(write(&mut opened.store, &saves, 1), 2);
        let faults = Arc::new(Faults::new(dir.path(), Plan::Once(call, Fault::FailsLate)));
        opened.store.disk.faults = Some(Arc::clone(&faults));
        let has_failed = opened.store.commit_end().is_err();
        assert_eq!(has_failed, faults.is_hit());
        opened.store.disk.faults = None;
        // The end on disk may or may not cover the transactions that are truncated now.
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
fn idle_writer_commits_the_durable_end() {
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
        assert_matches!(events.recv(), Ok(LogEvent::Saved(1)));
    }
    let last = saves[1].history.last_zxid();
    let is_recorded = || {
        let copies = metadata::Copies::read(&layout).unwrap();
        copies.0[1].valid().is_some_and(|it| it.end == last)
    };
    let mut waits = 0..6000;
    while !is_recorded() {
        assert!(waits.next().is_some(), "the second copy was not updated");
        std::thread::sleep(Duration::from_millis(10));
    }
    drop(writer);
}
