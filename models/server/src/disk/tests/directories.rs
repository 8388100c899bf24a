//! Generates data directories in which every file varies independently, and compares the result of
//! recovery with the rules.

use super::encoding::{self, LOG_HEADER, MIN_RECORD_BYTES, checksummed};
use super::random::{Random, Verdict};
use super::rules::{Directory, LogFile, Metadata};
use crate::disk::bounds::{Bounds, Start};
use crate::disk::changes::{Change, end_of, epoch_record, snapshot};
use crate::disk::model::Model;
use crate::disk::payload::{Entry, FAILED_REQUEST, entry_after};
use crate::disk::state::View;
use keepright_storage::testing::{FileSystem, Log, Memory};
use keepright_storage::{Codec, DataDir};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{DiskState, Lineage};

const SECTOR_BYTES: usize = 512;
/// Recovery must neither read nor remove the files of operators and other programs.
const STRAY_FILES: [&str; 6] = [
    "a.tmp",
    "logs.tmp",
    "log.1.gz",
    "snapshot.f.bak",
    "currentEpoch.old",
    "keepright.txt",
];

pub fn check(random: &mut Random) -> Verdict {
    let model = Model::new(Bounds::new(Start::Empty, random.pick(&[1, 2]), 0, 0), None);
    let (dir, mut files) = generate(random, &model);
    let stray = random.pick(&model.dirs).join(random.pick(&STRAY_FILES));
    files.set(&stray, Some(vec![1]));
    let open = || DataDir::open(model.layout.clone(), model.format).map(|it| it.storage().clone());
    let expected = dir.recovered();
    // The removal of an empty log can expose the corruption in a log that was not needed before.
    let has_empty_log = dir.logs.iter().any(|log| log.records.is_empty());
    for attempt in 1..=if has_empty_log { 1 } else { 2 } {
        let (found, memory) = Memory::run(files, None, open);
        let is_corrupt = expected.as_ref().is_err_and(|rule| rule == "R4");
        let is_harmless = is_corrupt && found.as_ref().is_ok_and(|it| dir.is_complete(it));
        require!(
            is_harmless || found.as_ref().ok() == expected.as_ref().ok(),
            "recovery {attempt} returns {found:?} instead of {expected:?} for {dir:?}"
        );
        files = memory.files;
    }
    require!(files.exists(&stray), "recovery removes {stray:?}");

    // A truncation must find its position in every log that recovery accepts.
    let committed = model.snapshots(&files).pop().unwrap_or_default();
    let changes = [Change::Accept, Change::Truncate(1 + random.below(3))];
    let apply = |it| {
        changes
            .iter()
            .try_fold(it, |it, change| change.apply(&it, committed))
    };
    if let Some(shorter) = expected.ok().filter(|_| !has_empty_log).and_then(apply) {
        let view = View::of(&shorter);
        let (found, _) = Memory::run(files, None, || {
            let dir = DataDir::open(model.layout.clone(), model.format)?;
            Log::new(dir).save([shorter.into()].into_iter())?;
            open()
        });
        require!(
            View::of(&found?).history == view.history,
            "a truncation to {view} fails for {dir:?}"
        );
    }
    Ok(())
}

/// Returns the description and the files of a random directory.
pub fn generate(random: &mut Random, model: &Model) -> (Directory, FileSystem) {
    let mut dir = Directory::default();
    let (mut files, _) = model.initial_files();
    model.dirs.iter().for_each(|dir| files.add_dir(dir));
    // Some histories cross a zxid at which the names of files get another digit.
    let mut zxid = Zxid(random.pick(&[1, 0x1_0000_0001, 0xf_0000_0001, 0xe, 0xffff_fffe]));
    for _ in 0..random.below(9) {
        let mut entry = entry_after(&dir.history, zxid);
        if zxid.counter() > 0 && random.one_in(8) {
            entry.txn = FAILED_REQUEST;
        }
        dir.history.push(entry);
        let later = Zxid::new(Epoch(zxid.epoch().0 + random.pick(&[1, 9])), 1);
        zxid = if random.one_in(4) {
            later
        } else {
            Zxid(zxid.0 + 1)
        };
    }
    for length in 0..=dir.history.len() {
        if random.one_in(3) {
            let snapshot = snapshot(dir.history[..length].to_vec());
            let mut bytes = Vec::new();
            let is_readable =
                !random.one_in(4) && model.format.write_snapshot(&snapshot, &mut bytes).is_ok();
            let name = format!(
                "snapshot.{:x}{}",
                snapshot.zxid.0,
                random.pick(&["", ".gz", ".snappy"])
            );
            files.set(&model.dirs[0].join(name), Some(bytes));
            dir.snapshots.push((snapshot.zxid, is_readable));
        }
    }
    // A ZooKeeper leader can name a snapshot after the start of its epoch.
    let start = Zxid::new(end_of(&dir.history).epoch(), 0);
    if random.one_in(8) && dir.snapshots.iter().all(|(zxid, _)| *zxid != start) {
        files.set(
            &model.dirs[0].join(format!("snapshot.{:x}", start.0)),
            Some(Vec::new()),
        );
        dir.snapshots.push((start, false));
    }
    dir.logs = logs(random, &dir.history);
    for (index, log) in dir.logs.iter_mut().rev().enumerate() {
        let path = model.log_dir().join(format!("log.{:x}", log.name.0));
        files.set(&path, Some(encode_and_corrupt(random, log, index == 0)));
    }
    add_small_files(random, model, &mut dir, &mut files);
    for (parent, misplaced) in model.dirs.iter().zip(["log.1", "snapshot.1"]) {
        if model.dirs.len() == 2 && random.one_in(30) {
            files.set(&parent.join(misplaced), Some(Vec::new()));
            dir.is_invalid = true;
        }
    }
    (dir, files)
}

/// Splits a history into logs that can omit, repeat and contradict transactions.
fn logs(random: &mut Random, history: &[Entry]) -> Vec<LogFile> {
    let mut logs: Vec<LogFile> = Vec::new();
    for (index, entry) in history.iter().enumerate() {
        let earlier = &history[random.below(index + 1)..=index];
        let extra = |zxid, txn| Entry { zxid, txn };
        let (entry, zxid) = (entry.clone(), entry.zxid);
        let records = match random.below(24) {
            0 | 1 => vec![],
            2 | 3 => [&[entry], earlier].concat(),
            4 => vec![
                entry,
                extra(earlier[0].zxid, random.pick(&[2, FAILED_REQUEST])),
            ],
            5 => vec![entry, extra(zxid, FAILED_REQUEST)],
            10 if zxid.0 > 1 => vec![entry, extra(Zxid(zxid.0 - 1), 2)],
            6..10 if zxid.counter() == 1 && zxid.0 > 1 => {
                vec![extra(Zxid(zxid.0 - 1), FAILED_REQUEST), entry]
            }
            _ => vec![entry],
        };
        for record in records {
            match logs.last_mut() {
                Some(log) if record.zxid <= log.name || !random.one_in(3) => {
                    log.records.push(record)
                }
                _ => logs.push(LogFile {
                    name: record.zxid,
                    records: vec![record],
                    ..LogFile::default()
                }),
            }
        }
    }
    logs
}

/// Encodes a log with records of any size, and may corrupt it at any byte.
fn encode_and_corrupt(random: &mut Random, log: &mut LogFile, is_last: bool) -> Vec<u8> {
    let mut bytes = LOG_HEADER.to_vec();
    let mut starts = vec![0, LOG_HEADER.len()];
    for entry in &log.records {
        let to_boundary = 2 * SECTOR_BYTES - (bytes.len() + MIN_RECORD_BYTES) % SECTOR_BYTES;
        let paddings = [
            1,
            1 + random.below(700),
            to_boundary - 1 - random.below(12),
            to_boundary + 1,
        ];
        bytes.extend(encoding::record(entry, random.pick(&paddings)));
        starts.push(bytes.len());
    }
    // Part 0 is the header of the file, and the other parts are the records.
    let part = random.below(starts.len() - 1);
    let start = starts[part];
    let end = starts[part + 1];
    let offsets = [
        start + random.below(12),
        start + random.below(end - start),
        end - 1,
    ];
    let offset = random.pick(&offsets);
    let sector = offset - offset % SECTOR_BYTES;
    let hole = sector.max(start)..sector + SECTOR_BYTES;
    let mut intact = part.saturating_sub(1);
    let is_preallocated = random.one_in(2);
    match random.below(12) {
        0 | 1 if is_last || intact > 0 => bytes.truncate(offset),
        2 => {
            random.flip(&mut bytes[offset..=offset]);
            log.is_corrupt = true;
        }
        3..6 if is_last && bytes[offset] != 0 && hole.end < bytes.len() => {
            bytes[hole].fill(0);
            log.has_hole = true;
        }
        // A zero at the start of a sector would be a hole.
        6 if intact > 0 && end % SECTOR_BYTES != 1 => {
            bytes[end - 1] = 0;
            log.is_corrupt = end < bytes.len() || !is_preallocated;
        }
        _ => intact = log.records.len(),
    }
    log.rest = log.records.split_off(intact);
    if bytes.len() >= LOG_HEADER.len() && is_preallocated {
        bytes.extend([0; 3 * SECTOR_BYTES]);
    }
    bytes
}

/// Chooses the epoch files and the copies of the metadata.
fn add_small_files(
    random: &mut Random,
    model: &Model,
    dir: &mut Directory,
    files: &mut FileSystem,
) {
    let zxids = Vec::from_iter((0..=dir.history.len()).map(|end| end_of(&dir.history[..end])));
    let last = end_of(&dir.history).epoch().0;
    let epochs = [
        last.saturating_sub(1),
        last,
        last,
        last + 1,
        last + 2,
        last + 2,
    ]
    .map(Epoch);
    let states = [
        DiskState::Intact,
        DiskState::Intact,
        DiskState::New,
        DiskState::Wiped,
    ];
    for (index, name, choices) in [(0, "acceptedEpoch", 6), (1, "currentEpoch", 4)] {
        let epoch = random.pick(&epochs[..choices]);
        let has_checksum = random.one_in(2);
        if random.one_in(4) {
            continue;
        }
        let line = epoch.to_string();
        let mut bytes = if has_checksum {
            checksummed(&line)
        } else {
            line.into()
        };
        if has_checksum && random.one_in(20) {
            random.flip(&mut bytes);
            dir.has_corrupt_epoch = true;
        } else {
            dir.epochs[index] = Some((epoch, has_checksum));
        }
        files.set(&model.dirs[0].join(name), Some(bytes));
    }
    if random.one_in(3) {
        return;
    }
    let is_split = model.dirs.len() == 2;
    let has_moved = random.one_in(8);
    let logs = match (has_moved, is_split) {
        (true, _) => "/old logs/version-2",
        (false, true) => "/logs/version-2",
        (false, false) => "",
    };
    let paths = model.metadata_paths();
    let mut pairs = [None; 2];
    // The two copies have independent contents, and either can be the newer one.
    for (sequence, index) in (9..).zip(random.pick(&[[0, 1], [1, 0]])) {
        let accepted = random.pick(&epochs);
        let mut it = Metadata {
            accepted,
            current: random.pick(&epochs).min(accepted),
            end: random.pick(&zxids),
            is_open: random.one_in(2),
            disk_state: random.pick(&states),
            lineage: Lineage::default(),
        };
        if random.one_in(2) {
            for pair in zxids.windows(2).filter(|pair| pair[1].counter() == 1) {
                it.lineage = it.lineage.begin(epoch_record(pair[1].epoch(), pair[0]));
            }
        }
        let pair = if random.one_in(30) { "b2" } else { "a1" };
        let mut bytes = crate::disk::metadata::seal(&format!(
            "end {:016x}\nsequence {sequence}\nfile log.1\naccepted {accepted}\ncurrent {}\n\
             snapshot 0\nreplacing false\nopen {}\npair {pair:0>16}\n\
             logs {logs}\nlineage {}\n",
            it.end.0,
            it.current,
            it.is_open,
            encoding::lineage(it.disk_state, &it.lineage)
        ));
        match random.below(10) {
            0 => continue,
            1 => {
                random.flip(&mut bytes);
                dir.has_corrupt_copy = true;
            }
            _ => {
                dir.metadata = Some(it);
                pairs[index] = Some(pair);
            }
        }
        files.set(&paths[index], Some(bytes));
    }
    let has_logs = !dir.logs.is_empty();
    let has_checksum = dir.epochs.iter().flatten().any(|file| file.1);
    dir.is_invalid |= match pairs {
        [Some(one), Some(other)] => one != other,
        [None, Some(_)] => !files.exists(&paths[0]) && (has_moved || is_split && !has_logs),
        [Some(_), None] => !files.exists(&paths[1]) && is_split && has_logs && !has_checksum,
        [None, None] => !files.exists(&paths[0]) && files.exists(&paths[1]) && !has_logs,
    };
}
