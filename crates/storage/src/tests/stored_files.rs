//! Tests of the individual files after a save. They read the files directly, because recovery
//! repairs one file from another and would hide a mistake.

use super::*;
use crate::log::log_reader;
use crate::metadata::{Copies, Metadata};
use crate::metadata::{epochs, lineage};
use crate::testing::{Fault, Faults, Plan};
use keepright_types::Epoch;
use std::assert_matches;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// Creates a directory and writes these saves one at a time.
fn written(saves: &[Storage<Numbers>]) -> (TempDir, Layout, DataDir<Numbers, Plain>) {
    let dir = scratch();
    let layout = layout(&dir);
    let mut opened = open(&layout).unwrap();
    assert_eq!(write(&mut opened.store, saves, 1), saves.len());
    (dir, layout, opened)
}

/// Returns the copy of the metadata that is written last.
fn second(layout: &Layout) -> Metadata {
    Copies::read(layout).unwrap().0[1].valid().unwrap().clone()
}

fn assert_records(layout: &Layout, saved: &Storage<Numbers>) {
    let found = second(layout);
    assert_eq!(
        (found.accepted, found.current),
        (saved.accepted_epoch, saved.current_epoch)
    );
    assert_eq!(found.end, saved.history.last_zxid());
    assert_eq!(found.snapshot, saved.history.snapshot().zxid);
    assert_eq!(
        (found.disk_state, found.disk_id, &found.lineage),
        (saved.disk_state, saved.disk_id, &saved.lineage)
    );
}

#[test]
fn accepted_and_current_epoch_are_stored_separately() {
    let mut saves = script(&[Op::Append(2), Op::AcceptEpoch, Op::TruncateAndAppend(1, 0)]);
    saves[2].current_epoch = Epoch(1);
    let (_dir, layout, mut opened) = written(&saves);
    opened.store.commit_end().unwrap();
    drop(opened);
    for _ in 0..2 {
        let files = [layout.accepted_epoch(), layout.current_epoch()];
        let stored = files.map(|file| epochs::EpochFile::read(&file).unwrap().epoch().unwrap());
        assert_eq!(stored, [Epoch(2), Epoch(1)]);
        assert_eq!([second(&layout).accepted, second(&layout).current], stored);
        fs::remove_file(layout.current_epoch()).unwrap();
        open(&layout).unwrap();
    }
}

#[test]
fn old_accepted_epoch_file_is_repaired() {
    let (_dir, layout, opened) =
        written(&script(&[Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch]));
    drop(opened);
    fs::write(layout.accepted_epoch(), "1").unwrap();
    assert_eq!(open(&layout).unwrap().storage().accepted_epoch, Epoch(2));
}

#[test]
fn metadata_covers_a_snapshot_that_replaced_the_history() {
    let saves = script(&[Op::Append(1), Op::Replace(0, false)]);
    let (_dir, layout, opened) = written(&saves);
    assert_records(&layout, &saves[1]);
    assert_eq!(opened.store.outdated.as_ref(), Some(&saves[0].history));
}

#[test]
fn failed_write_of_the_metadata_is_retried() {
    let saves = script(&[Op::Append(1), Op::Append(1)]);
    let (dir, layout, mut opened) = written(&saves);
    let faults = Faults::new(dir.path(), Plan::Once(0, Fault::Fails));
    opened.store.disk.faults = Some(Arc::new(faults));
    opened
        .store
        .flush()
        .expect("a flush without new data makes no disk call");
    opened.store.commit_end().unwrap_err();
    opened.store.commit_end().unwrap();
    assert_records(&layout, &saves[1]);
}

#[test]
fn metadata_is_not_written_after_the_logs_were_moved() {
    let (dir, layout, mut opened) = written(&script(&[Op::Append(1), Op::Append(1)]));
    fs::rename(layout.logs(), dir.path().join("elsewhere")).unwrap();
    assert_matches!(opened.store.commit_end(), Err(StorageError::Moved { .. }));
}

#[test]
fn history_cannot_be_truncated_below_a_stored_snapshot() {
    let saves = script(&[Op::Append(1), Op::Append(2), Op::Compact(3, 3)]);
    let (_dir, layout, mut opened) = written(&saves[1..]);
    let rejected = opened.store.apply(saves[0].clone());
    assert_matches!(rejected, Err(StorageError::BelowSnapshot { .. }));
    assert_records(&layout, &saves[2]);
}

#[test]
fn truncation_removes_logs_that_start_above_it() {
    let ops = [
        Op::Append(3),
        Op::Compact(1, 0),
        Op::Append(1),
        Op::TruncateAndAppend(1, 0),
    ];
    let (_dir, layout, _opened) = written(&script(&ops));
    assert_eq!(layout.list_logs().unwrap().len(), 1);
}

#[test]
fn epoch_removed_by_a_truncation_is_restored_if_the_save_has_it() {
    let mut saves = script(&[Op::Append(2), Op::TruncateAndAppend(1, 1)]);
    let names = lineage::parse("kept disk=5e disks=1/5e,258/c4 3/1-a/200000001").unwrap();
    for save in &mut saves {
        (save.disk_state, save.disk_id, save.lineage) = names.clone();
    }
    let (_dir, layout, mut opened) = written(&saves);
    assert_records(&layout, &saves[1]);
    opened.set_disk_state(DiskState::Wiped).unwrap();
    assert_eq!(opened.storage().disk_state, DiskState::Wiped);
}

#[test]
fn old_snapshots_are_purged_again_after_the_interval() {
    let (_dir, mut layout, opened) = written(&[]);
    layout.purge = Purge::Every(Duration::from_millis(1));
    let writer = snapshots::SnapshotWriter::spawn(layout.clone(), Plain, opened.store.disk);
    let writer = writer.unwrap();
    writer.wait(); // For the purge at the start.
    for zxid in 1..=3 {
        fs::copy(layout.snapshot(Zxid::ZERO), layout.snapshot(Zxid(zxid))).unwrap();
    }
    let mut waits = 0..6000;
    while layout.snapshot(Zxid::ZERO).exists() {
        assert!(waits.next().is_some(), "the snapshot was not purged");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn buffered_transactions_that_are_removed_do_not_reach_the_next_log() {
    for removal in [Op::TruncateAndAppend(1, 1), Op::Replace(1, false)] {
        let mut saves = script(&[Op::Append(2), removal]);
        saves[0].accepted_epoch = saves[1].accepted_epoch; // A new epoch would force a flush.
        let (_dir, layout, mut opened) = written(&[]);
        assert_eq!(write(&mut opened.store, &saves, 2), 2);
        let (_, last) = layout.list_logs().unwrap().pop().unwrap();
        let mut log = log_reader::LogReader::open(&last, &Plain, Default::default()).unwrap();
        assert_eq!(std::iter::from_fn(|| log.next().unwrap()).count(), 1);
    }
}
