//! Tests of the metadata file, and helpers with which other tests change it.

use super::*;
use crate::disk::Disk;
use crate::testing::fault_model::{Fault, Faults, Plan};
use crate::testing::{FileOp, FileSystem, Memory};
use crate::tests::{Op, Plain, Script, all, layout, one_log, open, scratch, write};
use crate::{DataDir, LogWriter};
use std::fs;
use std::sync::Arc;

/// Changes both copies of a stopped server.
pub(crate) fn edit(layout: &Layout, change: impl FnOnce(&mut Metadata)) {
    let mut metadata = read(layout).unwrap().unwrap_or_default();
    change(&mut metadata);
    for path in layout.metadata() {
        fs::write(path, metadata.encode()).unwrap();
    }
}

/// Records that the snapshot `name` replaces the history.
pub(crate) fn commit_replacement(layout: &Layout, name: &str) {
    edit(layout, |metadata| {
        metadata.is_replacing = true;
        metadata.end_file = name.to_owned();
    });
}

/// Removes everything that ZooKeeper does not write.
pub(crate) fn as_from_zookeeper(layout: &Layout) {
    let metadata = read(layout).unwrap().unwrap();
    accept(&layout.accepted_epoch(), metadata.accepted.0);
    accept(&layout.current_epoch(), metadata.current.0);
    layout
        .metadata()
        .iter()
        .for_each(|path| CORRUPTIONS[0](path));
}

const CORRUPTIONS: [fn(&Path); 4] = [
    |path| fs::remove_file(path).unwrap(),
    |path| fs::write(path, "").unwrap(),
    |path| fs::write(path, [0; 4096]).unwrap(),
    |path| {
        fs::write(
            path,
            fs::read_to_string(path).unwrap().replacen('1', "3", 2) + "x",
        )
        .unwrap()
    },
];

/// Writes a transaction, adopts epoch 2 and promises epoch 3.
fn member(layout: &Layout) -> Storage<crate::tests::Numbers> {
    let saves = crate::tests::script(&[
        Op::Append(1),
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::AcceptEpoch,
    ]);
    assert_eq!(write(&mut open(layout).unwrap().store, &saves, 1), 4);
    saves[3].clone()
}

#[test]
fn one_copy_restores_the_other_and_the_promise() {
    for corrupt in CORRUPTIONS {
        for index in 0..2 {
            let dir = scratch();
            let layout = layout(&dir);
            let saved = member(&layout);
            for index in [index, 1 - index] {
                corrupt(&layout.metadata()[index]);
                corrupt(&layout.accepted_epoch());
                let found = open(&layout).unwrap();
                assert_eq!(*found.storage(), saved);
                assert!(found.warnings()[0].contains("from the other copy"));
            }
        }
    }
}

#[test]
fn loss_of_both_copies_keeps_the_history_but_wipes_the_disk() {
    for corrupt in CORRUPTIONS {
        let dir = scratch();
        let layout = layout(&dir);
        let saved = member(&layout);
        layout.metadata().iter().for_each(|path| corrupt(path));
        let expected = Storage {
            disk_state: DiskState::Wiped,
            current_epoch: Epoch(0),
            lineage: Lineage::default(),
            ..saved
        };
        for _ in 0..2 {
            assert_eq!(*open(&layout).unwrap().storage(), expected);
        }
    }
}

#[test]
fn newer_format_is_rejected_and_not_changed() {
    let text = " keepright-metadata 99\nunknown\n";
    let newer = format!("{:08x}{text}", crc32fast::hash(text.as_bytes()));
    for index in 0..2 {
        let dir = scratch();
        let layout = layout(&dir);
        member(&layout);
        fs::write(&layout.metadata()[index], &newer).unwrap();
        let contents = || layout.metadata().map(|path| fs::read(path).unwrap());
        let before = contents();
        assert!(recovery_error(&layout).contains("has format version 99"));
        assert_eq!(contents(), before);
    }
}

#[test]
fn new_epoch_needs_six_flushes_and_a_write_needs_one() {
    let layout = Layout::new(Path::new("/data"), Path::new("/data"));
    let mut files = FileSystem::default();
    files.add_dir(&layout.data_dir);
    let (mut store, mut memory) = Memory::run(files, None, || open(&layout).unwrap().store);
    let mut script = Script::new();
    let mut flushes = Vec::new();
    for op in [
        Op::Append(1),
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::Append(1),
    ] {
        memory = Memory::run(memory.files, None, || {
            write(&mut store, &[script.step(op)], 1)
        })
        .1;
        let is_flush = |it: &&FileOp| matches!(it, FileOp::Sync(_) | FileOp::SyncDir(_));
        flushes.push(memory.operations.iter().filter(is_flush).count());
    }
    assert_eq!(flushes[1..], [3, 3, 1]);
}

/// Writes three logs with two transactions each: two in epoch 1 and one in epoch 2.
fn three_logs(layout: &Layout) -> Vec<PathBuf> {
    let mut script = Script::new();
    for epoch in [1, 1, 2] {
        if script.epoch != Epoch(epoch) {
            (script.epoch, script.counter) = (Epoch(epoch), 0);
        }
        let save = script.step(Op::Append(2));
        assert_eq!(write(&mut open(layout).unwrap().store, &[save], 1), 1);
    }
    let logs = layout.list_logs().unwrap().into_iter();
    logs.map(|(_, path)| path).collect()
}

fn recovery_error(layout: &Layout) -> String {
    match open(layout) {
        Ok(found) => panic!(
            "recovery succeeded with {:?}",
            all(&found.storage().history)
        ),
        Err(error) => error.to_string(),
    }
}

#[test]
fn missing_last_logs_are_detected_within_and_across_epochs() {
    for count in 1..=3 {
        let dir = scratch();
        let layout = layout(&dir);
        let logs = three_logs(&layout);
        for log in &logs[3 - count..] {
            fs::remove_file(log).unwrap();
        }
        for _ in 0..2 {
            let text = recovery_error(&layout);
            for word in ["log.200000001", "keepright restore", "keepright.logmeta"] {
                assert!(text.contains(word), "{text}");
            }
        }
        // Removing both copies accepts the loss.
        layout
            .metadata()
            .iter()
            .for_each(|path| CORRUPTIONS[0](path));
        let found = all(&open(&layout).unwrap().storage().history);
        assert_eq!(found.len(), 6 - 2 * count);
    }
}

#[test]
fn log_truncated_at_a_record_boundary_is_detected() {
    let dir = scratch();
    let layout = layout(&dir);
    let (log, lengths) = one_log(&layout, 3);
    // A clean shutdown updates the metadata.
    drop(LogWriter::spawn(open(&layout).unwrap(), |_| {}).unwrap());
    let bytes = fs::read(&log).unwrap();
    for length in [0, 16, lengths[0].0, lengths[1].0] {
        fs::write(&log, &bytes[..length as usize]).unwrap();
        assert!(recovery_error(&layout).contains("in log.100000001"));
    }
    fs::write(&log, &bytes).unwrap();
    assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 3);
}

#[test]
fn missing_tail_is_detected_after_a_crash_while_accepting_an_epoch() {
    for call in 0..12 {
        let dir = scratch();
        let layout = layout(&dir);
        let (log, _) = one_log(&layout, 2);
        let mut opened = open(&layout).unwrap();
        let mut script = Script {
            storage: opened.storage().clone(),
            ..Script::new()
        };
        let faults = Faults::new(dir.path(), Plan::Last(call, Fault::Fails));
        opened.store.disk.faults = Some(Arc::new(faults));
        write(&mut opened.store, &[script.step(Op::AcceptEpoch)], 1);
        drop(opened);
        fs::remove_file(&log).unwrap();
        recovery_error(&layout);
    }
}

#[test]
fn impossible_content_counts_as_corruption() {
    let changes: [fn(&mut Metadata); 3] = [
        |it| it.current = Epoch(1),
        |it| it.is_replacing = true,
        |it| it.sequence = u64::MAX,
    ];
    for change in changes {
        let mut metadata = Metadata::default();
        change(&mut metadata);
        assert_eq!(
            Metadata::decode(Path::new(""), &metadata.encode()).unwrap(),
            None
        );
    }
}

/// Overwrites an epoch file like a program that does not maintain the metadata.
fn accept(path: &Path, epoch: u32) {
    fs::write(path, epoch.to_string()).unwrap();
}

#[test]
fn truncation_by_another_program_in_a_later_epoch_is_allowed() {
    let dir = scratch();
    let layout = layout(&dir);
    let logs = three_logs(&layout);
    fs::remove_file(&logs[2]).unwrap();
    accept(&layout.accepted_epoch(), 2);
    recovery_error(&layout);
    accept(&layout.accepted_epoch(), 3);
    assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 4);
}

#[test]
fn accepted_epoch_survives_the_loss_of_its_file() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    let saves = [Op::Append(1), Op::AcceptEpoch, Op::AcceptEpoch].map(|op| script.step(op));
    write(&mut open(&layout).unwrap().store, &saves, 1);
    fs::remove_file(layout.accepted_epoch()).unwrap();
    assert_eq!(open(&layout).unwrap().storage().accepted_epoch, Epoch(3));
    accept(&layout.accepted_epoch(), 1);
    assert_eq!(open(&layout).unwrap().storage().accepted_epoch, Epoch(3));
}

#[test]
fn current_epoch_without_transactions_survives_the_loss_of_its_file() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch].map(|op| script.step(op));
    write(&mut open(&layout).unwrap().store, &saves, 1);
    assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
    fs::remove_file(layout.current_epoch()).unwrap();
    assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
    // Restore an old copy of the file.
    accept(&layout.current_epoch(), 1);
    assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
}

#[test]
fn recovery_from_old_epoch_files_can_be_interrupted_at_any_call() {
    let mut calls = 0;
    for call in 0.. {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch].map(|op| script.step(op));
        write(&mut open(&layout).unwrap().store, &saves, 1);

        accept(&layout.accepted_epoch(), 1);
        accept(&layout.current_epoch(), 1);
        let faults = Arc::new(Faults::new(dir.path(), Plan::Last(call, Fault::Fails)));
        let mut disk = Disk::default();
        disk.faults = Some(Arc::clone(&faults));
        drop(DataDir::open_on(layout.clone(), Plain, disk));
        let found = open(&layout).unwrap();
        assert_eq!(found.storage().current_epoch, Epoch(2), "call {call}");
        if !faults.is_hit() {
            break;
        }
        calls += 1;
    }
    assert!(calls > 5, "{calls}");
}
