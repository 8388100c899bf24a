//! Regression tests for the bugs that the disk model has found (`spec/verification/disk-model.md`).
//! In each, a file or an unflushed directory change is lost.

use super::*;
use crate::testing::{FileSystem, Memory, log_file};
use std::assert_matches;

/// Writes the saves of a server that is then killed, and removes one of its files.
fn lose(saves: &[Op], file: fn(&Layout) -> PathBuf) -> (TempDir, Layout) {
    let dir = scratch();
    let layout = layout(&dir);
    let saves = script(saves);
    let mut store = open(&layout).unwrap().store;
    assert_eq!(write(&mut store, &saves, 1), saves.len());
    fs::remove_file(file(&layout)).unwrap();
    (dir, layout)
}

#[test]
fn loss_of_a_last_log_that_extends_beyond_the_snapshot_is_detected() {
    let saves = [Op::Append(1), Op::Append(2), Op::Compact(2, 0)];
    let (_dir, layout) = lose(&saves, |layout| layout.log(Zxid::new(Epoch(1), 1)));
    let error = open(&layout).err();
    assert_matches!(error, Some(StorageError::Incomplete { .. }));
}

#[test]
fn lost_end_of_an_epoch_is_detected_without_its_lineage() {
    let at = |epoch, counter| Zxid::new(Epoch(epoch), counter);
    for (lost, last) in [(1, Zxid::ZERO), (2, at(1, 2))] {
        let dir = scratch();
        let layout = layout(&dir);
        // Each process begins a log.
        for epoch in 1..=3 {
            let mut store = open(&layout).unwrap().store;
            let mut next = store.saved().clone();
            (next.accepted_epoch, next.current_epoch) = (Epoch(epoch), Epoch(epoch));
            (1..=2).for_each(|counter| next.history.append(at(epoch, counter), 7));
            assert_eq!(write(&mut store, &[next], 1), 1);
        }
        fs::remove_file(layout.log(at(lost, 1))).unwrap();
        assert_eq!(gaps(open(&layout).err()), [(last.0, at(lost + 1, 1).0)]);
    }
}

#[test]
fn current_epoch_survives_the_loss_of_its_file_right_after_its_adoption() {
    let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch];
    let (_dir, layout) = lose(&saves, Layout::current_epoch);
    assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
}

#[test]
fn new_disk_gets_no_current_epoch_from_an_unfinished_synchronization() {
    let (_dir, layout) = lose(&[Op::Append(1)], Layout::current_epoch);
    assert!(!open(&layout).unwrap().storage().has_joined());
}

#[test]
fn disk_state_survives_the_loss_of_one_copy() {
    for disk_state in [DiskState::New, DiskState::Wiped, DiskState::Intact] {
        let dir = scratch();
        let layout = layout(&dir);
        one_log(&layout, 1);
        open(&layout).unwrap().set_disk_state(disk_state).unwrap();
        fs::remove_file(&layout.metadata()[0]).unwrap();
        assert_eq!(open(&layout).unwrap().storage().disk_state, disk_state);
    }
}

/// Returns two empty devices in memory, and their layout.
pub(super) fn two_devices() -> (FileSystem, Layout) {
    let mut files = FileSystem::default();
    let layout = Layout::new(Path::new("/data"), Path::new("/logs"));
    files.add_dir(&layout.data_dir);
    files.add_dir(&layout.log_dir);
    (files, layout)
}

/// Returns the files after each operation of `run`, as a kill at that moment leaves them.
pub(super) fn kills(files: &FileSystem, run: impl FnOnce()) -> Vec<FileSystem> {
    let (mut files, ((), memory)) = (files.clone(), Memory::run(files.clone(), None, run));
    let after = |operation| {
        files.apply(operation);
        files.clone()
    };
    memory.operations.iter().map(after).collect()
}

/// Returns every state that a power loss during `run` can leave.
fn power_losses(files: &FileSystem, run: impl FnOnce()) -> Vec<FileSystem> {
    let kills = kills(files, run);
    kills.iter().flat_map(FileSystem::power_losses).collect()
}

fn recover(files: FileSystem, layout: &Layout) -> Result<Storage<Numbers>, StorageError> {
    Memory::run(files, None, || Ok(open(layout)?.storage().clone())).0
}

fn start_and_write(layout: &Layout, saves: &[Op]) {
    let saves = script(saves);
    let mut store = open(layout).unwrap().store;
    assert_eq!(write(&mut store, &saves, 1), saves.len());
}

#[test]
fn power_loss_during_the_first_start_on_zookeepers_files_does_not_block_the_next() {
    let (mut files, layout) = two_devices();
    layout.dirs().iter().for_each(|dir| files.add_dir(dir));
    let zxid = Zxid::new(Epoch(1), 1);
    let log = log_file(&Plain, &[Entry { zxid, txn: 7 }]);
    files.set(&layout.log(zxid), Some(log));
    for left in power_losses(&files, || start_and_write(&layout, &[])) {
        assert_eq!(recover(left, &layout).unwrap().history.last_zxid(), zxid);
    }
}

#[test]
fn directory_that_a_killed_process_has_created_becomes_durable() {
    let (files, layout) = two_devices();
    for killed in kills(&files, || start_and_write(&layout, &[])) {
        let restart = || start_and_write(&layout, &[Op::Append(1)]);
        for left in Memory::run(killed, None, restart).1.files.power_losses() {
            assert_eq!(all(&recover(left, &layout).unwrap().history).len(), 1);
        }
    }
}

#[test]
fn power_loss_while_recovery_rewrites_the_last_log_does_not_block_startup() {
    let (files, layout) = two_devices();
    for killed in kills(&files, || start_and_write(&layout, &[Op::Append(1)])) {
        if killed.exists(&layout.log(Zxid::new(Epoch(1), 1))) {
            for left in power_losses(&killed, || start_and_write(&layout, &[])) {
                recover(left, &layout).unwrap();
            }
        }
    }
}

#[test]
fn lost_log_is_detected_after_a_power_loss_while_accepting_an_epoch() {
    let (files, layout) = two_devices();
    let first = || start_and_write(&layout, &[Op::Append(1)]);
    let files = Memory::run(files, None, first).1.files;
    let accept = || {
        let saves = script(&[Op::Append(1), Op::AcceptEpoch]);
        write(&mut open(&layout).unwrap().store, &saves[1..], 1);
    };
    for mut left in power_losses(&files, accept) {
        left.set(&layout.log(Zxid::new(Epoch(1), 1)), None);
        assert!(recover(left, &layout).is_err());
    }
}
