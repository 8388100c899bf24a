//! Fault injection tests. After any failed call, torn write or power loss, recovery must find every
//! reported save. It must also detect every corrupt byte.

use super::*;
use crate::disk::Disk;
use crate::testing::{Fault, Faults, Plan};
use keepright_properties::{Mutant, torn};
use keepright_types::Epoch;
use proptest::prelude::*;
use std::fs;
use std::sync::Arc;
use tempfile::TempDir;

/// Returns a deterministic generator of numbers below a given bound.
fn choices(seed: u64) -> impl FnMut(usize) -> usize {
    let mut state = seed;
    move |below| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        ((state >> 33) as usize) % below
    }
}

/// A store on a faulty disk, and the number of saves that it reported as durable.
struct Run {
    dir: TempDir,
    faults: Arc<Faults>,
    saves: Vec<Storage<Numbers>>,
    reported: usize,
}

impl Run {
    /// Opens an empty directory and writes the saves until the first failure.
    fn new(plan: Plan, saves: &[Storage<Numbers>], batch: usize) -> Self {
        let dir = scratch();
        let faults = Arc::new(Faults::new(dir.path(), plan));
        let mut run = Self {
            dir,
            faults,
            saves: Vec::new(),
            reported: 0,
        };
        run.saves = saves.to_vec();
        if let Ok(mut opened) = run.open() {
            run.reported = write(&mut opened.store, saves, batch);
        }
        run
    }

    fn open(&self) -> Result<DataDir<Numbers, Plain>, StorageError> {
        let mut disk = Disk::default();
        disk.limits.metadata_bytes = 256;
        disk.faults = Some(Arc::clone(&self.faults));
        DataDir::open_on(layout(&self.dir), Plain, disk)
    }

    /// Returns one possible state of the directory after a power loss.
    fn power_cut(&self, seed: u64, holes: bool) -> TempDir {
        let left = scratch();
        self.faults
            .power_cut(&mut choices(seed), holes, left.path());
        left
    }

    /// Returns whether recovery may find this state: the last reported save, a later save, or an
    /// intermediate state between two of them.
    fn explains(&self, found: &Storage<Numbers>) -> bool {
        let mut steps = vec![Script::new().storage];
        steps.extend_from_slice(&self.saves);
        let possible = &steps[self.reported..];
        let torn = possible
            .windows(2)
            .flat_map(|pair| torn::between(Mutant::Unmodified, &pair[0], &pair[1]));
        possible
            .iter()
            .cloned()
            .chain(torn)
            .any(|storage| is_found(found, &storage))
    }

    /// Simulates a power loss and checks the recovered state.
    fn check_power_cut(&self, seed: u64, holes: bool) -> Result<(), String> {
        let left = self.power_cut(seed, holes);
        match open(&layout(&left)) {
            Ok(found) if self.explains(found.storage()) => Ok(()),
            Ok(found) => Err(format!(
                "reported {}, found {:?}",
                self.reported,
                found.storage()
            )),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Simulates a restart after `kill -9`, which keeps the page cache, followed by more writes and
    /// a power loss. Neither the recovered state nor the new saves may be lost.
    fn check_restart(&mut self, seed: u64) -> Result<(), String> {
        self.faults.arm(Plan::None);
        let mut opened = self.open().map_err(|error| error.to_string())?;
        let found = opened.storage().clone();
        if !self.explains(&found) {
            return Err(format!("reported {}, found {found:?}", self.reported));
        }
        let mut script = Script {
            storage: found.clone(),
            epoch: Epoch(99),
            counter: 0,
            txn: 999,
        };
        self.saves = vec![found, script.step(Op::Append(2))];
        self.reported = 1;
        self.check_power_cut(seed, false)?;
        self.reported += write(&mut opened.store, &self.saves[1..], 1);
        if self.reported != 2 {
            return Err("cannot write after the restart".to_owned());
        }
        self.check_power_cut(seed, false)
    }
}

/// Returns saves that cover every kind of storage operation.
fn everything() -> Vec<Storage<Numbers>> {
    script(&[
        Op::Append(3),
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::Append(1),
        Op::Compact(3, 1),
        Op::Append(2),
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::TruncateAndAppend(1, 2),
        Op::Replace(2, true),
        Op::Append(2),
    ])
}

const FAULTS: [Fault; 5] = [
    Fault::Fails,
    Fault::FailsLate,
    Fault::Torn(1),
    Fault::Torn(20),
    Fault::Torn(45),
];

#[test]
fn reported_saves_survive_any_failure_of_any_call() {
    let saves = everything();
    let all = Run::new(Plan::None, &saves, 1);
    assert_eq!(all.reported, saves.len());
    let calls = all.faults.calls();
    assert!(calls > 80, "{calls}");
    for at in 0..calls {
        for fault in FAULTS {
            for plan in [Plan::Once(at, fault), Plan::Last(at, fault)] {
                let mut run = Run::new(plan, &saves, 2);
                let seed = at as u64;
                for (seed, holes) in [(seed, false), (seed + 500, false), (seed, true)] {
                    let checked = run.check_power_cut(seed, holes);
                    checked
                        .unwrap_or_else(|problem| panic!("{plan:?}, {seed}, {holes}: {problem}"));
                }
                let checked = run.check_restart(seed);
                checked.unwrap_or_else(|problem| panic!("{plan:?}, then a restart: {problem}"));
            }
        }
    }
}

/// Kills the server at each call while it writes `saves`, and returns each recovered state.
fn recovered_after_each_call(saves: &[Storage<Numbers>]) -> Vec<Storage<Numbers>> {
    let calls = Run::new(Plan::None, saves, 1).faults.calls();
    let recover = |at| {
        let run = Run::new(Plan::Last(at, Fault::Fails), saves, 1);
        assert_eq!(run.check_power_cut(at as u64, false), Ok(()), "call {at}");
        run.faults.arm(Plan::None);
        let opened = run.open().unwrap_or_else(|it| panic!("call {at}: {it}"));
        assert!(run.explains(opened.storage()), "call {at}");
        opened.storage().clone()
    };
    (0..calls).map(recover).collect()
}

/// The truncation spans two log files, and a crash must not leave a gap between them.
#[test]
fn server_starts_after_an_interrupted_truncation() {
    let found = recovered_after_each_call(&script(&[
        Op::Append(3),
        Op::Compact(1, 0),
        Op::Append(2),
        Op::TruncateAndAppend(1, 1),
    ]));
    // The second log is gone, but the first one is still complete.
    let is_between = |it: &Storage<Numbers>| {
        it.accepted_epoch == Epoch(2) && it.history.last_zxid() == Zxid::new(Epoch(1), 3)
    };
    assert!(found.iter().any(is_between));
}

/// ZOOKEEPER-1653: the snapshot of a new epoch is written before the current epoch.
#[test]
fn server_starts_with_a_snapshot_ahead_of_its_epoch() {
    let saves = script(&[Op::AcceptEpoch, Op::AdoptEpoch, Op::Replace(0, true)]);
    let is_ahead = |it: &Storage<Numbers>| it.history.snapshot().zxid.epoch() > it.current_epoch;
    assert!(recovered_after_each_call(&saves).iter().any(is_ahead));
}

/// The log is long enough to be preallocated, and its flushes span many sectors, both before and
/// after a truncation.
#[test]
fn reported_saves_survive_the_loss_of_any_unflushed_sectors() {
    let saves = script(&[
        Op::Append(120),
        Op::Append(60),
        Op::Append(70),
        Op::Append(200),
        Op::AcceptEpoch,
        Op::TruncateAndAppend(130, 0),
        Op::Append(100),
        Op::Append(100),
    ]);
    let calls = Run::new(Plan::None, &saves, 1).faults.calls();
    for at in 0..=calls {
        let run = Run::new(Plan::Last(at, Fault::Fails), &saves, 1);
        for seed in 0..20 {
            assert_eq!(run.check_power_cut(seed, true), Ok(()), "call {at}, {seed}");
        }
    }
}

/// Recovery reads the whole log from the page cache. It is durable only after recovery rewrites it.
#[test]
fn power_loss_during_recovery_from_a_kill_loses_no_reported_save() {
    let saves = script(&[Op::Append(1), Op::Append(100)]);
    // The last two calls flush the log and write the durable end.
    let flush = Run::new(Plan::None, &saves, 1).faults.calls() - 2;
    for at in 0..20 {
        let run = Run::new(Plan::Last(flush, Fault::Fails), &saves, 1);
        run.faults.arm(Plan::Last(at, Fault::Fails));
        drop(run.open());
        for seed in 0..30 {
            assert_eq!(run.check_power_cut(seed, true), Ok(()), "call {at}, {seed}");
        }
    }
}

/// Each step is preceded by transactions that are not yet flushed.
#[test]
fn saves_that_share_a_flush_become_durable_in_order() {
    let mut saves = script(&[
        Op::Append(2),
        Op::AcceptEpoch,
        Op::Append(1),
        Op::AdoptEpoch,
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::Append(2),
        Op::Append(1),
        Op::TruncateAndAppend(1, 0),
        Op::AcceptEpoch,
        Op::AcceptEpoch,
        Op::Append(1),
        Op::Replace(2, false),
    ]);
    saves.remove(5); // This epoch is saved together with its first transactions.
    let calls = Run::new(Plan::None, &saves, saves.len()).faults.calls();
    for at in 0..=calls {
        let mut run = Run::new(Plan::Last(at, Fault::Fails), &saves, saves.len());
        assert_eq!(run.check_power_cut(0, false), Ok(()), "call {at}");
        assert_eq!(run.check_restart(0), Ok(()), "call {at}");
    }
}

#[test]
fn unflushed_write_may_be_torn_at_any_byte() {
    let saves = script(&[Op::Append(2), Op::Append(3)]);
    let calls = Run::new(Plan::None, &saves, 1).faults.calls();
    for at in 0..calls {
        // The second save writes 3 records of 29 bytes.
        for torn in 0..=87 {
            let run = Run::new(Plan::Last(at, Fault::Torn(torn)), &saves, 1);
            run.check_power_cut(at as u64, false).unwrap();
            // Also recover with all written bytes present, as after `kill -9`.
            let found = open(&layout(&run.dir)).unwrap();
            assert!(run.explains(found.storage()));
        }
    }
}

#[test]
fn full_disk_stops_reports_and_loses_no_reported_save() {
    let saves = everything();
    let mut ended = 0;
    for capacity in 0.. {
        let mut run = Run::new(Plan::Full(capacity), &saves, 1);
        if run.reported < saves.len() {
            ended += 1;
        }
        let full = run.faults.is_hit();
        run.check_power_cut(capacity as u64, false).unwrap();
        run.check_restart(capacity as u64)
            .unwrap_or_else(|problem| panic!("capacity {capacity}: {problem}"));
        if !full {
            break;
        }
    }
    assert!(ended > 500, "{ended}");
}

#[test]
fn full_disk_error_names_the_file_and_the_fix() {
    let saves = script(&[Op::Append(1), Op::Append(1)]);
    // Finds the smallest disk that has space for the first save.
    let after_first_save = |capacity| {
        let dir = scratch();
        let mut opened = open(&layout(&dir)).unwrap();
        opened.store.disk.faults = Some(Arc::new(Faults::new(dir.path(), Plan::Full(capacity))));
        let (report, events) = std::sync::mpsc::channel();
        let writer = LogWriter::spawn(opened, move |event| drop(report.send(event))).unwrap();
        writer.save(saves[0].clone());
        matches!(events.recv(), Ok(LogEvent::Saved(1))).then_some((dir, events, writer))
    };
    let (_dir, events, writer) = (0..1000).find_map(after_first_save).unwrap();
    writer.save(saves[1].clone());
    let Ok(LogEvent::Failed(error)) = events.recv() else {
        panic!("expected a disk failure");
    };
    let error = error.to_string();
    assert!(error.contains("log.100000001"), "{error}");
    assert!(error.contains("free some disk space"), "{error}");
}

#[test]
fn failed_snapshot_leaves_no_file_and_is_not_fatal() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut opened = open(&layout).unwrap();
    let saves = script(&[Op::Append(4), Op::Compact(4, 0), Op::Append(1)]);
    assert_eq!(write(&mut opened.store, &saves[..1], 1), 1);
    // Four calls write the metadata, one creates the snapshot file, and the next writes it.
    let faults = Faults::new(dir.path(), Plan::Once(5, Fault::Torn(3)));
    opened.store.disk.faults = Some(Arc::new(faults));
    assert_eq!(write(&mut opened.store, &saves[1..], 1), 2);
    assert_eq!(layout.list_snapshots().unwrap().len(), 1);
    assert!(opened.store.disk.faults.as_ref().unwrap().is_hit());
    let names = fs::read_dir(layout.snapshots()).unwrap();
    let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert!(names.into_iter().all(|name| !name.ends_with(".tmp")));
    drop(opened);
    let found = open(&layout).unwrap();
    assert_eq!(all(&found.storage().history), all(&saves[2].history));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn random_faults_and_power_losses_lose_no_reported_save(
        ops in prop::collection::vec(op(), 1..12),
        batch in 1..4usize,
        at in any::<prop::sample::Index>(),
        fault in prop::sample::select(&FAULTS[..]),
        once in any::<bool>(),
        seed in any::<u64>(),
        holes in any::<bool>(),
    ) {
        let saves = script(&ops);
        let calls = Run::new(Plan::None, &saves, batch).faults.calls();
        let at = at.index(calls);
        let plan = if once { Plan::Once(at, fault) } else { Plan::Last(at, fault) };
        let mut run = Run::new(plan, &saves, batch);
        let checked = run.check_power_cut(seed, holes);
        prop_assert!(checked.is_ok(), "{:?}: {:?}", plan, checked);
        let checked = run.check_restart(seed);
        prop_assert!(checked.is_ok(), "{:?}, then a restart: {:?}", plan, checked);
    }
}

/// Calls `check` for each byte with each single bit flipped, with all bits flipped, and set to
/// zero.
fn each_change(bytes: &[u8], mut check: impl FnMut(usize, &[u8])) {
    for at in 0..bytes.len() {
        for change in [1, 2, 4, 8, 16, 32, 64, 128, 0xff, bytes[at]] {
            if change != 0 {
                let mut changed = bytes.to_vec();
                changed[at] ^= change;
                check(at, &changed);
            }
        }
    }
}

#[test]
fn corrupt_byte_in_any_file_is_detected_and_never_served() {
    for compression in [Compression::None, Compression::Gzip, Compression::Snappy] {
        let dir = scratch();
        let layout = Layout {
            compression,
            ..layout(&dir)
        };
        let mut script = Script::new();
        let ops = [
            Op::Append(3),
            Op::AcceptEpoch,
            Op::AdoptEpoch,
            Op::Compact(3, 0),
            Op::Append(3),
        ];
        let saves = ops.map(|op| script.step(op));
        let mut opened = open(&layout).unwrap();
        assert_eq!(write(&mut opened.store, &saves, 1), saves.len());
        drop(opened);
        // Run recovery once. Later recoveries rewrite files with identical bytes.
        drop(open(&layout).unwrap());
        let mut files = Vec::new();
        for dir in [layout.snapshots(), layout.logs()] {
            for entry in fs::read_dir(dir).unwrap() {
                files.push(entry.unwrap().path());
            }
        }
        assert_eq!(files.len(), 8, "{files:?}");
        let expected = all(&saves[4].history);
        for file in files {
            let name = file.file_name().unwrap().to_str().unwrap().to_owned();
            let mut bytes = fs::read(&file).unwrap();
            if name.ends_with("meta") {
                // The metadata does not depend on the compression, and the rest of it is zeros.
                if compression != Compression::None {
                    continue;
                }
                bytes.truncate(384);
            }
            each_change(&bytes, |at, changed| {
                fs::write(&file, changed).unwrap();
                match open(&layout) {
                    Err(error) => {
                        let error = error.to_string();
                        assert!(error.contains(&name), "{name}, {at}: {error}");
                        assert!(!name.starts_with("log.") || error.contains("at offset"));
                    }
                    Ok(found) => {
                        let found = (found.warnings().join("\n"), all(&found.storage().history));
                        assert_eq!(found.1, expected, "{name}, {at}");
                        // The small files have copies, the empty snapshot is unused, the log covers
                        // the newer one, and a gzip file has some bits without meaning.
                        let reported = found.0.contains(&name);
                        let unused = name.starts_with("snapshot.0");
                        let idle = compression == Compression::Gzip;
                        // The snapshot covers the first log, and a header has no data.
                        assert!(name != "log.200000001" || at < 16, "{name}, {at}");
                        assert!(reported || unused || idle, "{name}, {at}: {}", found.0);
                    }
                }
                fs::write(&file, &bytes).unwrap();
            });
        }
    }
}

#[test]
fn corrupt_byte_in_a_preallocated_log_is_detected() {
    let dir = scratch();
    let layout = layout(&dir);
    let (path, _) = one_log(&layout, 3);
    let mut bytes = fs::read(&path).unwrap();
    let end = bytes.len();
    bytes.resize(end + 100, 0);
    let mut cut = 0;
    each_change(&bytes, |at, changed| {
        fs::write(&path, changed).unwrap();
        match open(&layout) {
            // Only the durable end distinguishes a lost end marker from a torn write.
            Err(StorageError::Incomplete { .. }) if (at, changed[at]) == (end - 1, 0) => {}
            Err(error) => assert!(error.to_string().contains("at offset"), "{error}"),
            // These changes affect no record.
            Ok(found) => {
                assert!(!(16..end).contains(&at), "at {at}");
                assert_eq!(all(&found.storage().history).len(), 3);
                assert_eq!(found.warnings().len(), 1);
                cut += 1;
            }
        }
    });
    assert!(cut > 0);
}

#[test]
fn a_large_file_is_flushed_while_it_is_written() {
    let dir = scratch();
    let calls = |megabytes: usize| {
        let faults = Arc::new(Faults::new(dir.path(), Plan::None));
        let mut disk = Disk::default();
        disk.faults = Some(Arc::clone(&faults));
        let part = vec![0; 1 << 20];
        let written = disk.write_file(&dir.path().join("snapshot.1"), |file| {
            (0..megabytes).try_for_each(|_| file.write_all(&part))
        });
        written.unwrap();
        faults.calls()
    };
    let more = calls(20) - calls(2);
    assert_eq!(
        more,
        18 + 18,
        "expected 18 writes and 18 flushes of 1 MB each"
    );
}

#[test]
fn large_file_is_removed_in_steps_and_never_recovered_partially() {
    let length = 9 << 20;
    let mut counts = Vec::new();
    for last in 0.. {
        let dir = scratch();
        let path = dir.path().join("snapshot.7");
        fs::File::create(&path).unwrap().set_len(length).unwrap();
        let faults = Arc::new(Faults::new(dir.path(), Plan::Last(last, Fault::FailsLate)));
        let mut disk = Disk::default();
        disk.faults = Some(Arc::clone(&faults));
        let removed = disk.remove_large(&path);
        let left = scratch();
        faults.power_cut(&mut choices(last as u64), false, left.path());
        let found = left.path().join("snapshot.7").metadata().ok();
        assert!(
            found.is_none_or(|file| file.len() == length),
            "after call {last}"
        );
        assert_eq!(removed.is_ok(), !faults.is_hit());
        if !faults.is_hit() {
            assert!(!path.exists() && dir.path().read_dir().unwrap().next().is_none());
            break;
        }
        counts.push(faults.calls());
    }
    // The calls are one rename, three truncations, one removal and two directory flushes.
    assert_eq!(counts.len(), 7);
}
