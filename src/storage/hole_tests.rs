//! A sector of zeros in a log: what a power cut leaves is cut, and what was flushed is missed.

use super::faults::{Faults, Plan};
use super::format::SECTOR;
use super::tests::*;
use super::*;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use types::Epoch;

/// The bytes of the header, and of a record.
const START: usize = 16;
const RECORD: usize = 29;

/// A log of 300 transactions. Its server has reported 200 of them, and was killed when it had written the others.
fn interrupted() -> (TempDir, Layout, PathBuf) {
    let dir = scratch();
    let layout = layout(&dir);
    let saves = script(&[Op::Append(1), Op::Append(199), Op::Append(100)]);
    let mut opened = open(&layout).unwrap();
    write(&mut opened.store, &saves[..2], 1);
    let note = fs::read(layout.flushed()).unwrap();
    write(&mut opened.store, &saves[2..], 1);
    fs::write(layout.flushed(), note).unwrap();
    let log = layout.log(Zxid::new(Epoch(1), 1));
    (dir, layout, log)
}

fn change(file: &Path, how: impl FnOnce(&mut [u8])) {
    let mut bytes = fs::read(file).unwrap();
    how(&mut bytes);
    fs::write(file, bytes).unwrap();
}

fn wipe(log: &Path, sector: usize) {
    change(log, |bytes| bytes[sector * SECTOR..][..SECTOR].fill(0));
}

/// How many transactions a start finds, or at which offset it finds damage.
fn start(layout: &Layout) -> Result<usize, u64> {
    match open(layout) {
        Ok(found) => Ok(all(&found.storage().history).len()),
        Err(StorageError::Damaged { offset, .. }) => Err(offset),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn a_hole_is_cut_where_nothing_was_flushed_and_stops_the_start_anywhere_else() {
    for sector in 1..(START + 300 * RECORD) / SECTOR {
        let (_dir, layout, log) = interrupted();
        wipe(&log, sector);
        let whole = (sector * SECTOR - START) / RECORD;
        let expected = match whole {
            200.. => Ok(whole),
            _ => Err((START + whole * RECORD) as u64),
        };
        assert_eq!(start(&layout), expected, "sector {sector}");
    }
}

#[test]
fn a_first_sector_that_was_flushed_is_missed() {
    let (_dir, layout, log) = interrupted();
    wipe(&log, 0);
    assert_eq!(start(&layout), Err(0));
}

#[test]
fn a_changed_bit_is_no_hole_even_where_nothing_was_flushed() {
    let (_dir, layout, log) = interrupted();
    let sound = fs::read(&log).unwrap();
    for at in START + 200 * RECORD..START + 300 * RECORD {
        fs::write(&log, &sound).unwrap();
        change(&log, |bytes| bytes[at] ^= 0x80);
        let record = at - (at - START) % RECORD;
        assert_eq!(start(&layout), Err(record as u64), "at {at}");
    }
}

#[test]
fn a_log_that_another_program_may_have_written_has_no_holes() {
    let (_dir, layout, log) = interrupted();
    // It goes on after an orderly end.
    let whole = fs::read(&log).unwrap();
    fs::write(&log, &whole[..START + 200 * RECORD]).unwrap();
    drop(LogWriter::spawn(open(&layout).unwrap(), |_| {}).unwrap());
    fs::write(&log, whole).unwrap();
    wipe(&log, 14);
    assert!(start(&layout).is_err());
}

#[test]
fn a_note_that_cannot_be_read_leaves_what_is_known_to_have_been_reached() {
    for (sector, starts) in [(0, false), (14, true)] {
        let (_dir, layout, log) = interrupted();
        change(&layout.flushed(), |bytes| bytes[3] ^= 1);
        wipe(&log, sector);
        assert_eq!(start(&layout).is_ok(), starts);
    }
}

/// An open directory on a disk that keeps account.
fn watched(dir: &TempDir) -> (DataDir<Numbers, Plain>, Arc<Faults>) {
    let mut opened = open(&layout(dir)).unwrap();
    let faults = Arc::new(Faults::new(dir.path(), Plan::None));
    opened.store.disk.faults = Some(Arc::clone(&faults));
    (opened, faults)
}

/// How many transactions are known to be flushed after a power cut that leaves nothing else.
fn known_after_power_cut(faults: &Faults) -> Option<u32> {
    let left = scratch();
    faults.power_cut(&mut |_| 0, false, left.path());
    flushed::read(&layout(&left)).map(Zxid::counter)
}

#[test]
fn the_note_goes_back_durably_with_a_truncation() {
    let dir = scratch();
    let (mut opened, faults) = watched(&dir);
    let saves = script(&[Op::Append(1), Op::Append(8), Op::TruncateAndAppend(5, 0)]);
    write(&mut opened.store, &saves[..2], 1);
    opened.store.note_flushed().unwrap();
    assert_eq!(known_after_power_cut(&faults), Some(9));
    write(&mut opened.store, &saves[2..], 1);
    assert_eq!(known_after_power_cut(&faults), Some(5));
}

#[test]
fn the_note_becomes_durable_though_saves_never_pause_for_a_second() {
    let dir = scratch();
    let (opened, faults) = watched(&dir);
    let (report, events) = std::sync::mpsc::channel();
    let writer = LogWriter::spawn(opened, move |event| report.send(event).unwrap()).unwrap();
    for save in script(&[Op::Append(1); 6]) {
        std::thread::sleep(Duration::from_millis(300));
        writer.save(save);
        events.recv().unwrap();
    }
    assert!(known_after_power_cut(&faults) > Some(1));
}

#[test]
fn most_flushes_of_a_log_leave_its_length_as_it_is() {
    let dir = scratch();
    let layout = layout(&dir);
    let (mut opened, mut script) = (open(&layout).unwrap(), Script::new());
    let log = layout.log(Zxid::new(Epoch(1), 1));
    let length_after = |_| {
        write(&mut opened.store, &[script.step(Op::Append(200))], 1);
        log.metadata().unwrap().len()
    };
    let mut lengths: Vec<u64> = (0..50).map(length_after).collect();
    lengths.dedup();
    assert!(lengths.len() < 10, "{lengths:?}");
    drop(opened);
    assert_eq!(start(&layout), Ok(10_000));
}
