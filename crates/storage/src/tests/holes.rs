//! Tests of zeroed sectors (holes) in a log. Recovery truncates a hole in unflushed data, and
//! reports a hole in flushed data as corruption.

use super::*;
use crate::log::format::SECTOR_BYTES;
use crate::testing::{Faults, Plan};
use keepright_types::Epoch;
use std::fs;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

/// The sizes of the file header and of one record, in bytes.
const START: usize = 16;
const RECORD: usize = 29;

/// Creates a log of 300 transactions whose server was killed after it had reported only 200.
fn interrupted() -> (TempDir, Layout, PathBuf) {
    let dir = scratch();
    let layout = layout(&dir);
    let saves = script(&[Op::Append(1), Op::Append(199), Op::Append(100)]);
    let mut opened = open(&layout).unwrap();
    write(&mut opened.store, &saves[..2], 1);
    let [copy, _] = layout.metadata();
    let before = fs::read(&copy).unwrap();
    write(&mut opened.store, &saves[2..], 1);
    fs::write(copy, before).unwrap();
    let log = layout.log(Zxid::new(Epoch(1), 1));
    (dir, layout, log)
}

fn change(file: &Path, how: impl FnOnce(&mut [u8])) {
    let mut bytes = fs::read(file).unwrap();
    how(&mut bytes);
    fs::write(file, bytes).unwrap();
}

fn wipe(log: &Path, sector: usize) {
    change(log, |bytes| {
        bytes[sector * SECTOR_BYTES..][..SECTOR_BYTES].fill(0)
    });
}

/// Runs recovery. Returns the number of transactions, or the offset of the corruption.
fn start(layout: &Layout) -> Result<usize, u64> {
    match open(layout) {
        Ok(found) => Ok(all(&found.storage().history).len()),
        Err(StorageError::Incomplete { causes, .. }) => Err(causes[0].offset.unwrap()),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn hole_is_truncated_only_after_the_durable_end() {
    for sector in 1..(START + 300 * RECORD) / SECTOR_BYTES {
        let (_dir, layout, log) = interrupted();
        wipe(&log, sector);
        let whole = (sector * SECTOR_BYTES - START) / RECORD;
        let expected = match whole {
            200.. => Ok(whole),
            _ => Err((START + whole * RECORD) as u64),
        };
        assert_eq!(start(&layout), expected, "sector {sector}");
    }
}

#[test]
fn hole_in_a_flushed_first_sector_is_corruption() {
    let (_dir, layout, log) = interrupted();
    wipe(&log, 0);
    assert_eq!(start(&layout), Err(0));
}

#[test]
fn flipped_bit_in_unflushed_data_is_not_a_hole() {
    let (_dir, layout, log) = interrupted();
    let valid = fs::read(&log).unwrap();
    for at in START + 200 * RECORD..START + 300 * RECORD {
        fs::write(&log, &valid).unwrap();
        change(&log, |bytes| bytes[at] ^= 0x80);
        let record = at - (at - START) % RECORD;
        assert_eq!(start(&layout), Err(record as u64), "at {at}");
    }
}

#[test]
fn hole_after_a_clean_shutdown_is_corruption() {
    let (_dir, layout, log) = interrupted();
    // Another program appends to the log after a clean shutdown.
    let whole = fs::read(&log).unwrap();
    fs::write(&log, &whole[..START + 200 * RECORD]).unwrap();
    drop(LogWriter::spawn(open(&layout).unwrap(), |_| {}).unwrap());
    fs::write(&log, whole).unwrap();
    wipe(&log, 14);
    assert!(start(&layout).is_err());
}

#[test]
fn corrupt_copy_falls_back_to_the_durable_end_in_the_other() {
    for (sector, starts) in [(0, false), (14, true)] {
        let (_dir, layout, log) = interrupted();
        change(&layout.metadata()[0], |bytes| bytes[3] ^= 1);
        wipe(&log, sector);
        assert_eq!(start(&layout).is_ok(), starts);
    }
}

/// Opens a directory on a disk that tracks which changes are durable.
fn watched(dir: &TempDir) -> (DataDir<Numbers, Plain>, Arc<Faults>) {
    let mut opened = open(&layout(dir)).unwrap();
    let faults = Arc::new(Faults::new(dir.path(), Plan::None));
    opened.store.disk.faults = Some(Arc::clone(&faults));
    (opened, faults)
}

/// Returns the durable end's transaction count after a power loss that drops all unflushed data.
fn known_after_power_cut(faults: &Faults) -> Option<u32> {
    let left = scratch();
    faults.power_cut(&mut |_| 0, false, left.path());
    metadata::log_bounds(&layout(&left))
        .holes_after
        .map(Zxid::counter)
}

#[test]
fn truncation_lowers_the_durable_end_durably() {
    let dir = scratch();
    let (mut opened, faults) = watched(&dir);
    let saves = script(&[Op::Append(1), Op::Append(8), Op::TruncateAndAppend(5, 0)]);
    write(&mut opened.store, &saves[..2], 1);
    opened.store.sync_end().unwrap();
    assert_eq!(known_after_power_cut(&faults), Some(9));
    write(&mut opened.store, &saves[2..], 1);
    assert_eq!(known_after_power_cut(&faults), Some(5));
}

#[test]
fn durable_end_is_flushed_under_continuous_load() {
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
fn most_flushes_do_not_change_the_length_of_the_log() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut opened = open(&layout).unwrap();
    let mut script = Script::new();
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
