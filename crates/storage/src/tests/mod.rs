//! Shared test helpers, and tests of what a data directory retains after interruption or
//! corruption.

mod backups;
mod concurrent_reads;
mod corruption;
mod digests;
mod disk_faults;
mod fuzzy_search;
mod fuzzy_snapshots;
mod handmade_directories;
mod holes;
mod integrity;
mod lost_files;
mod moved_files;
mod new_ensembles;
mod paired_directories;
mod rollbacks;
mod startup;
mod stored_files;
mod threads;
mod zookeeper_files;

use crate::log::store::Store;
use crate::metadata::tests::{as_from_zookeeper, commit_replacement, edit};
use crate::snapshots::write_and_purge;
use crate::testing::{Fault, Faults, Plan};
use crate::*;
use keepright_types::Zxid;
use keepright_types::persistent::Vector;
use keepright_types::{Epoch, EpochId, ServerId};
use keepright_zab::{DiskState, Payload, Storage};
use keepright_zab::{Entry, EpochRecord, History, Snapshot};
use proptest::prelude::*;
use std::assert_matches;
use std::fs;
use std::io;
use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// A payload whose state lists every transaction, so that any loss is visible.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Numbers;

impl Payload for Numbers {
    type Txn = u64;
    type Snapshot = Vector<(Zxid, u64)>;

    fn snapshot_weight(state: &Self::Snapshot) -> usize {
        state.len()
    }
}

#[derive(Clone)]
pub(crate) struct Plain;

impl Codec<Numbers> for Plain {
    fn encode_entry(&self, entry: &Entry<u64>, bytes: &mut Vec<u8>) {
        bytes.extend(entry.zxid.0.to_be_bytes());
        bytes.extend(entry.txn.to_be_bytes());
    }

    fn decode_entry(&self, mut bytes: &[u8]) -> io::Result<Entry<u64>> {
        let mut zxid = [0; 8];
        let mut txn = [0; 8];
        bytes.read_exact(&mut zxid)?;
        bytes.read_exact(&mut txn)?;
        if !bytes.is_empty() {
            return Err(io::Error::other("trailing bytes"));
        }
        Ok(Entry {
            zxid: Zxid(u64::from_be_bytes(zxid)),
            txn: u64::from_be_bytes(txn),
        })
    }

    fn write_snapshot(
        &self,
        snapshot: &Snapshot<Vector<(Zxid, u64)>>,
        writer: &mut dyn Write,
    ) -> io::Result<()> {
        let bytes = postcard::to_vec(&snapshot.state).map_err(io::Error::other)?;
        writer.write_all(&simd_adler32::adler32(&&bytes[..]).to_be_bytes())?;
        writer.write_all(&bytes)
    }

    fn read_snapshot(&self, _: Zxid, reader: &mut dyn Read) -> io::Result<Vector<(Zxid, u64)>> {
        let mut checksum = [0; 4];
        let mut bytes = Vec::new();
        reader.read_exact(&mut checksum)?;
        reader.read_to_end(&mut bytes)?;
        if checksum != simd_adler32::adler32(&&bytes[..]).to_be_bytes() {
            return Err(io::Error::other("wrong checksum"));
        }
        postcard::from_bytes(&bytes).map_err(io::Error::other)
    }
}

/// Creates a temporary directory. These tests flush often, so it is in `/dev/shm` unless `TMPDIR`
/// is set.
pub(crate) fn scratch() -> TempDir {
    let disk_state = Path::new("/dev/shm");
    if disk_state.is_dir() && std::env::var_os("TMPDIR").is_none() {
        tempfile::tempdir_in(disk_state).unwrap()
    } else {
        tempfile::tempdir().unwrap()
    }
}

pub(crate) fn layout(dir: &TempDir) -> Layout {
    Layout {
        data_dir: dir.path().join("data"),
        log_dir: dir.path().join("logs"),
        retain: 3,
        purge: Purge::WithSnapshots,
        history: Default::default(),
        compression: Compression::None,
    }
}

pub(crate) fn open(layout: &Layout) -> Result<DataDir<Numbers, Plain>, StorageError> {
    DataDir::open(layout.clone(), Plain)
}

/// Returns the bounds of the gaps that an error reports.
pub(crate) fn gaps(error: Option<StorageError>) -> Vec<(u64, u64)> {
    let Some(StorageError::Incomplete { gaps, .. }) = error else {
        panic!("{error:?}");
    };
    gaps.iter().map(|it| (it.after.0, it.through.0)).collect()
}

/// Returns all transactions of a history, including those in its snapshot.
pub(crate) fn all(history: &History<Numbers>) -> Vec<(Zxid, u64)> {
    let snapshot = history.snapshot();
    let after = history
        .after(snapshot.zxid)
        .map(|entry| (entry.zxid, entry.txn));
    snapshot.state.iter().copied().chain(after).collect()
}

pub(crate) fn snapshot_at(history: &History<Numbers>, zxid: Zxid) -> Snapshot<Vector<(Zxid, u64)>> {
    let state = all(history)
        .into_iter()
        .filter(|(at, _)| *at <= zxid)
        .collect();
    Snapshot { zxid, state }
}

/// One change that a server makes to its storage.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Op {
    Append(u8),
    AcceptEpoch,
    AdoptEpoch,
    TruncateAndAppend(u8, u8),
    Compact(u8, u8),
    Replace(u8, bool),
}

pub(crate) fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        4 => (1..5u8).prop_map(Op::Append),
        1 => Just(Op::AcceptEpoch),
        1 => Just(Op::AdoptEpoch),
        2 => (any::<u8>(), 0..3u8).prop_map(|(to, append)| Op::TruncateAndAppend(to, append)),
        1 => (any::<u8>(), 0..4u8).prop_map(|(at, retain)| Op::Compact(at, retain)),
        1 => (0..3u8, any::<bool>()).prop_map(|(append, adopt)| Op::Replace(append, adopt)),
    ]
}

/// Turns operations into saves. No two transactions share a zxid, so a removed transaction is
/// distinguishable from its replacement.
pub(crate) struct Script {
    pub(crate) storage: Storage<Numbers>,
    pub(crate) epoch: Epoch,
    pub(crate) counter: u32,
    pub(crate) txn: u64,
}

impl Script {
    pub(crate) fn new() -> Self {
        Self {
            // This is the state of a new directory.
            storage: Storage {
                disk_state: DiskState::New,
                ..Storage::default()
            },
            epoch: Epoch(1),
            counter: 0,
            txn: 0,
        }
    }

    fn next_epoch(&mut self) {
        self.epoch = self.epoch.next().unwrap();
        self.counter = 0;
    }

    /// Records in the lineage that the script's epoch starts after `after`.
    fn begin(&mut self, after: Zxid) {
        let record = EpochRecord {
            epoch: self.epoch,
            id: EpochId {
                leader: ServerId(1),
                incarnation: self.txn + 1,
            },
            after,
        };
        self.storage.lineage = self.storage.lineage.begin(record);
    }

    /// Sets the current epoch to the accepted epoch.
    fn adopt(&mut self) {
        let accepted = self.storage.accepted_epoch;
        let last = self.storage.history.last_zxid();
        if accepted > last.epoch().max(self.storage.current_epoch) {
            self.epoch = accepted;
            self.counter = 0;
            self.begin(last);
        }
        self.storage.current_epoch = accepted;
    }

    fn append(&mut self, count: u8) {
        for _ in 0..count {
            self.counter += 1;
            self.txn += 1;
            let zxid = Zxid::new(self.epoch, self.counter);
            self.storage.history.append(zxid, self.txn);
        }
    }

    /// Selects a zxid at or after the snapshot.
    fn pick(&self, at: u8) -> Zxid {
        let history = &self.storage.history;
        let snapshot = history.snapshot().zxid;
        let mut zxids = vec![snapshot];
        zxids.extend(history.after(snapshot).map(|entry| entry.zxid));
        zxids[usize::from(at) % zxids.len()]
    }

    pub(crate) fn step(&mut self, op: Op) -> Storage<Numbers> {
        match op {
            Op::Append(count) => self.append(count),
            Op::AcceptEpoch => {
                self.storage.accepted_epoch = self.storage.accepted_epoch.next().unwrap()
            }
            Op::AdoptEpoch => self.adopt(),
            Op::TruncateAndAppend(to, count) => {
                let to = self.pick(to);
                self.storage.history.truncate(to);
                self.storage.lineage = self.storage.lineage.up_to(to);
                self.next_epoch();
                self.append(count);
            }
            Op::Compact(at, retain) => {
                let snapshot = snapshot_at(&self.storage.history, self.pick(at));
                let last = self.storage.history.last_zxid();
                self.storage
                    .history
                    .compact(snapshot, usize::from(retain), last);
            }
            Op::Replace(count, adopt) => {
                let end = self.storage.history.last_zxid();
                self.next_epoch();
                self.begin(end);
                // The leader's history has at least one more transaction, which exists only in its
                // snapshot.
                let mut history = self.storage.history.clone();
                self.txn += 1;
                let zxid = Zxid::new(self.epoch, 1);
                history.append(zxid, self.txn);
                self.counter = 1;
                self.storage.history = History::from_snapshot(snapshot_at(&history, zxid));
                self.append(count);
                if adopt {
                    self.storage.accepted_epoch = self.storage.accepted_epoch.next().unwrap();
                    self.adopt();
                }
            }
        }
        // A server never has a transaction from an epoch that it has not accepted.
        let last = self.storage.history.last_zxid().epoch();
        self.storage.accepted_epoch = self.storage.accepted_epoch.max(last);
        self.storage.clone()
    }
}

pub(crate) fn script(ops: &[Op]) -> Vec<Storage<Numbers>> {
    let mut script = Script::new();
    ops.iter().map(|op| script.step(*op)).collect()
}

/// Writes saves in batches like the log writer. Returns how many were reported as durable.
pub(crate) fn write(
    store: &mut Store<Numbers, Plain>,
    saves: &[Storage<Numbers>],
    batch: usize,
) -> usize {
    let mut reported = 0;
    let mut news = Saves::default();
    for batch in saves.chunks(batch) {
        let batch = batch.iter().map(|save| news.next(save.clone()));
        let Ok(count) = store.save_all(batch, || ()) else {
            break;
        };
        reported += count;
        if let Ok(Some(snapshot)) = store.snapshot_due() {
            let _ = write_and_purge(&store.layout, &store.codec, &store.disk, &snapshot);
        }
    }
    reported
}

/// Returns whether the recovered state equals `storage`, regardless of where the snapshot is.
pub(crate) fn is_found(found: &Storage<Numbers>, storage: &Storage<Numbers>) -> bool {
    let rest = |storage: &Storage<Numbers>| Storage {
        history: History::default(),
        ..storage.clone()
    };
    all(&found.history) == all(&storage.history) && rest(found) == rest(storage)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn at_every_save_boundary_recovery_finds_that_save(ops in prop::collection::vec(op(), 1..16)) {
        let dir = scratch();
        let layout = layout(&dir);
        for save in script(&ops) {
            let mut opened = open(&layout).unwrap();
            prop_assert_eq!(write(&mut opened.store, std::slice::from_ref(&save), 1), 1);
            drop(opened);
            let found = open(&layout).unwrap();
            prop_assert_eq!(all(&found.storage().history), all(&save.history));
            prop_assert_eq!(found.storage().accepted_epoch, save.accepted_epoch);
            prop_assert_eq!(found.storage().current_epoch, save.current_epoch);
        }
    }
}

/// Writes one log with `count` transactions. Returns its path and, for each save, the file length
/// and the number of transactions.
pub(crate) fn one_log(layout: &Layout, count: u8) -> (PathBuf, Vec<(u64, usize)>) {
    let mut opened = open(layout).unwrap();
    // The callers add zeros if they need them.
    opened.store.disk.limits.end_bytes = 0;
    let mut script = Script::new();
    let path = layout.log(Zxid::new(Epoch(1), 1));
    let mut lengths = Vec::new();
    for saved in 1..=count {
        let save = script.step(Op::Append(1));
        assert_eq!(write(&mut opened.store, &[save], 1), 1);
        lengths.push((fs::metadata(&path).unwrap().len(), usize::from(saved)));
    }
    (path, lengths)
}

#[test]
fn log_truncated_at_any_byte_is_recovered_up_to_the_last_complete_record() {
    let dir = scratch();
    let layout = layout(&dir);
    let (path, lengths) = one_log(&layout, 6);
    let bytes = fs::read(&path).unwrap();
    for cut in 0..=bytes.len() {
        fs::write(&path, &bytes[..cut]).unwrap();
        // A power loss can leave the durable end this far behind.
        edit(&layout, |it| it.end = Zxid::new(Epoch(1), 1));
        if (cut as u64) < lengths[0].0 {
            // The durable end covers the first transaction, so a power loss cannot explain
            // this.
            assert_matches!(open(&layout).err(), Some(StorageError::Incomplete { .. }));
            continue;
        }
        let found = open(&layout).unwrap();
        let found: Vec<u64> = all(&found.storage().history)
            .into_iter()
            .map(|(_, txn)| txn)
            .collect();
        let reported = lengths
            .iter()
            .filter(|(length, _)| *length <= cut as u64)
            .count() as u64;
        assert_eq!(found, (1..=reported).collect::<Vec<u64>>(), "cut at {cut}");
    }
}

#[test]
fn a_preallocated_log_ends_at_its_zeros() {
    let dir = scratch();
    let layout = layout(&dir);
    let (path, _) = one_log(&layout, 3);
    let file = fs::File::options().write(true).open(&path).unwrap();
    file.set_len(100_000).unwrap();
    let mut opened = open(&layout).unwrap();
    assert_eq!(opened.warnings(), [""; 0]);
    assert_eq!(opened.storage().history.entries().len(), 3);
    let mut script = Script {
        storage: opened.storage().clone(),
        epoch: Epoch(2),
        counter: 0,
        txn: 3,
    };
    let more = script.step(Op::Append(1));
    write(&mut opened.store, std::slice::from_ref(&more), 1);
    drop(opened);
    assert_eq!(
        all(&open(&layout).unwrap().storage().history),
        all(&more.history)
    );
}

#[test]
fn flipped_bit_fails_recovery_with_the_offset_of_its_record() {
    let dir = scratch();
    let layout = layout(&dir);
    let (path, lengths) = one_log(&layout, 4);
    let bytes = fs::read(&path).unwrap();
    for flip in 0..bytes.len() {
        let mut corrupt = bytes.clone();
        corrupt[flip] ^= 0x10;
        fs::write(&path, &corrupt).unwrap();
        let record = lengths
            .iter()
            .rev()
            .map(|(end, _)| *end)
            .find(|end| *end <= flip as u64);
        let expected = record.unwrap_or(if flip < 16 { 0 } else { 16 });
        match open(&layout).map(|found| all(&found.storage().history)) {
            // The header of the file has no data.
            Ok(found) if flip < 16 => assert_eq!(found.len(), 4),
            Err(StorageError::Incomplete { causes, .. }) => {
                assert_eq!(
                    (&causes[0].file, causes[0].offset),
                    (&path, Some(expected)),
                    "flip at {flip}"
                );
            }
            other => panic!("flip at {flip}: {other:?}"),
        }
    }
}

#[test]
fn a_torn_end_before_the_last_file_is_dropped_only_if_the_next_file_continues() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    for _ in 0..2 {
        let save = script.step(Op::Append(2));
        write(&mut open(&layout).unwrap().store, &[save], 1);
    }
    // ZooKeeper keeps a torn tail and continues in a new file.
    let first = layout.log(Zxid::new(Epoch(1), 1));
    let bytes = fs::read(&first).unwrap();
    fs::write(&first, [&bytes[..], &[0, 0, 0, 0, 7, 7]].concat()).unwrap();
    let found = open(&layout).unwrap();
    assert_eq!(all(&found.storage().history), all(&script.storage.history));
    assert!(
        found.warnings()[0].contains("offset 74"),
        "{:?}",
        found.warnings()
    );
    drop(found);
    fs::write(&first, &bytes[..bytes.len() - 3]).unwrap();
    assert_matches!(open(&layout).err(), Some(StorageError::Incomplete { .. }));
}

#[test]
fn missing_log_file_is_reported_as_a_gap() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    for _ in 0..3 {
        // Each startup begins a new file.
        let save = script.step(Op::Append(2));
        write(&mut open(&layout).unwrap().store, &[save], 1);
    }
    fs::remove_file(layout.log(Zxid::new(Epoch(1), 3))).unwrap();
    let error = open(&layout).err().unwrap();
    assert_eq!(gaps(open(&layout).err()), [(0x1_0000_0002, 0x1_0000_0004)]);
    assert!(
        error
            .to_string()
            .contains("log.100000005 continues at zxid 0x100000005")
    );
}

#[test]
fn unreadable_snapshot_is_skipped_only_if_the_log_covers_it() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut script = Script::new();
    let saves = [Op::Append(3), Op::Compact(3, 0), Op::Append(1)].map(|op| script.step(op));
    write(&mut open(&layout).unwrap().store, &saves, 1);
    let snapshot = layout.snapshot(Zxid::new(Epoch(1), 3));
    fs::write(&snapshot, b"rubbish").unwrap();
    let found = open(&layout).unwrap();
    assert_eq!(all(&found.storage().history), all(&saves[2].history));
    drop(found);
    fs::remove_file(layout.log(Zxid::new(Epoch(1), 1))).unwrap();
    assert_matches!(open(&layout).err(), Some(StorageError::Incomplete { .. }));
    fs::remove_file(layout.log(Zxid::new(Epoch(1), 4))).unwrap();
    assert_matches!(open(&layout).err(), Some(StorageError::Incomplete { .. }));
}

#[test]
fn old_snapshots_and_logs_are_purged_after_new_snapshots() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut opened = open(&layout).unwrap();
    let mut script = Script::new();
    for _ in 0..6 {
        let saves = [Op::Append(3), Op::Compact(3, 0)].map(|op| script.step(op));
        assert_eq!(write(&mut opened.store, &saves, 1), 2);
    }
    assert_eq!(layout.list_snapshots().unwrap().len(), 3);
    // The logs from the oldest of the three snapshots on remain.
    let logs: Vec<u32> = layout
        .list_logs()
        .unwrap()
        .iter()
        .map(|(first, _)| first.counter())
        .collect();
    assert_eq!(logs, [10, 13, 16]);
    drop(opened);
    drop(open(&layout).unwrap());
    assert_eq!(layout.list_snapshots().unwrap().len(), 3);
    // The oldest of the three snapshots is sufficient for recovery.
    for zxid in [15, 18] {
        fs::write(layout.snapshot(Zxid::new(Epoch(1), zxid)), b"rubbish").unwrap();
    }
    assert_eq!(
        all(&open(&layout).unwrap().storage().history),
        all(&script.storage.history)
    );
}

#[test]
fn replaced_history_is_never_recovered_even_if_it_was_longer() {
    for failing_call in 0..40 {
        let dir = scratch();
        let layout = layout(&dir);
        let mut opened = open(&layout).unwrap();
        let mut script = Script::new();
        let saves = [Op::Append(8), Op::Compact(8, 0), Op::Append(2)].map(|op| script.step(op));
        assert_eq!(write(&mut opened.store, &saves, 1), 3);
        let mut other = Script {
            txn: 100,
            ..Script::new()
        };
        other.step(Op::Append(4));
        let replaced = other.step(Op::Compact(4, 0));
        let faults = Arc::new(Faults::new(
            dir.path(),
            Plan::Last(failing_call, Fault::Fails),
        ));
        opened.store.disk.faults = Some(Arc::clone(&faults));
        let reported = write(&mut opened.store, std::slice::from_ref(&replaced), 1);
        drop(opened);
        let left = scratch();
        faults.power_cut(&mut |below| failing_call % below, false, left.path());
        let found = all(&open(&self::layout(&left)).unwrap().storage().history);
        let is_old = found == all(&saves[2].history);
        assert!(
            found == all(&replaced.history) || is_old && reported == 0,
            "fuse {failing_call}: {found:?}"
        );
    }
}

/// The old snapshot's zxid may exceed that of the replacement, so recovery would treat it as the
/// newest.
#[test]
fn pending_snapshot_of_a_replaced_history_is_not_written() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut opened = open(&layout).unwrap();
    let mut script = Script::new();
    let [first, second] = [Op::Append(8), Op::Compact(8, 0)].map(|op| script.step(op));
    let mut other = Script {
        txn: 100,
        ..Script::new()
    };
    other.step(Op::Append(4));
    let replaced = other.step(Op::Compact(4, 0));
    let saves = [first, second, replaced.clone()];
    assert_eq!(write(&mut opened.store, &saves, 3), 3);
    drop(opened);
    let found = open(&layout).unwrap();
    assert_eq!(all(&found.storage().history), all(&replaced.history));
}

#[test]
fn truncation_waits_for_a_snapshot_in_flight() {
    let dir = scratch();
    let layout = layout(&dir);
    let (log, lengths) = one_log(&layout, 3);
    let mut opened = open(&layout).unwrap();
    let mut script = Script {
        storage: opened.storage().clone(),
        epoch: Epoch(1),
        counter: 3,
        txn: 3,
    };
    let saves = [Op::Append(1), Op::TruncateAndAppend(1, 1)].map(|op| script.step(op));
    let mut lengths_then = Vec::new();
    let wait_for_snapshots = || lengths_then.push(fs::metadata(&log).unwrap().len());
    let saves = saves.into_iter().map(Save::from);
    assert_eq!(opened.store.save_all(saves, wait_for_snapshots).unwrap(), 2);
    assert_eq!(lengths_then, [lengths[2].0]);
    assert!(fs::metadata(&log).unwrap().len() < lengths[2].0);
}

#[test]
fn a_second_server_on_a_directory_gets_a_clear_error() {
    let dir = scratch();
    let layout = layout(&dir);
    let _first = open(&layout).unwrap();
    let beside = Layout {
        data_dir: dir.path().join("another"),
        ..layout.clone()
    };
    for layout in [layout, beside] {
        let error = open(&layout).err().unwrap();
        assert!(error.to_string().contains("another server uses"), "{error}");
    }
}

#[test]
fn recovery_removes_its_temporary_files_and_keeps_foreign_files() {
    let dir = scratch();
    let layout = layout(&dir);
    one_log(&layout, 2);
    let ours = ["log.7.tmp", "snapshot.7.tmp", "currentEpoch.tmp"];
    let theirs = ["notes.tmp", "copies"];
    fs::write(layout.incoming(), "").unwrap();
    for name in ours.iter().chain(&theirs[..1]) {
        fs::write(layout.logs().join(name), "").unwrap();
    }
    fs::create_dir(layout.logs().join(theirs[1])).unwrap();
    // An operator has unpacked a log into a directory with a log's name.
    fs::create_dir(layout.logs().join("log.77")).unwrap();
    assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 2);
    let is_there = |name: &&str| layout.logs().join(name).exists();
    assert!(!ours.iter().any(is_there) && theirs.iter().all(is_there));
    assert!(!layout.incoming().exists());
}

#[test]
fn missing_epoch_is_inferred_and_invalid_epoch_is_rejected() {
    let dir = scratch();
    let layout = layout(&dir);
    one_log(&layout, 2);
    as_from_zookeeper(&layout);
    fs::remove_file(layout.accepted_epoch()).unwrap();
    fs::remove_file(layout.current_epoch()).unwrap();
    assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(1));
    assert!(layout.accepted_epoch().exists() && layout.current_epoch().exists());
    fs::write(layout.current_epoch(), "2\n").unwrap();
    assert!(
        open(&layout)
            .err()
            .unwrap()
            .to_string()
            .contains("below the current epoch 2")
    );
    fs::write(layout.current_epoch(), "0\n").unwrap();
    fs::write(layout.accepted_epoch(), "0\n").unwrap();
    let promised = open(&layout).unwrap().storage().accepted_epoch;
    assert_eq!(promised, Epoch(1), "the log has transactions of epoch 1");
    as_from_zookeeper(&layout);
    fs::write(layout.current_epoch(), "x").unwrap();
    assert!(
        open(&layout)
            .err()
            .unwrap()
            .to_string()
            .contains("`x`, which is not an epoch")
    );
}
