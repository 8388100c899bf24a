//! Tests of the log writer thread, which reports durable saves, and of the snapshot thread, which
//! must not delay them.

use super::*;
use crate::log::store;
use crate::testing::{Fault, Faults, Plan};
use keepright_types::Epoch;
use keepright_types::persistent::Vector;
use keepright_zab::{Entry, Snapshot};
use std::assert_matches;
use std::fs;
use std::io::{Read, Write};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Condvar, Mutex};

#[test]
fn the_log_writer_reports_every_save_once_and_in_order_and_stops_at_the_first_error() {
    let dir = scratch();
    let layout = layout(&dir);
    let saves = script(&[
        Op::Append(1),
        Op::Append(2),
        Op::Compact(2, 0),
        Op::Replace(1, true),
        Op::Append(4),
    ]);
    let (report, events) = std::sync::mpsc::channel();
    let writer = LogWriter::spawn(open(&layout).unwrap(), move |event| {
        report.send(event).unwrap()
    })
    .unwrap();
    for save in &saves {
        writer.save(save.clone());
    }
    drop(writer);
    let counts: usize = events
        .iter()
        .map(|event| match event {
            LogEvent::Saved(count) => count,
            LogEvent::Failed(error) => panic!("{error}"),
        })
        .sum();
    assert_eq!(counts, saves.len());
    let mut opened = open(&layout).unwrap();
    assert_eq!(all(&opened.storage().history), all(&saves[4].history));

    let faults = Faults::new(dir.path(), Plan::Last(0, Fault::Fails));
    opened.store.disk.faults = Some(Arc::new(faults));
    let mut script = Script {
        storage: opened.storage().clone(),
        epoch: Epoch(9),
        counter: 0,
        txn: 9,
    };
    let (report, events) = std::sync::mpsc::channel();
    let writer = LogWriter::spawn(opened, move |event| report.send(event).unwrap()).unwrap();
    for _ in 0..3 {
        writer.save(script.step(Op::Append(1)));
    }
    drop(writer);
    let events: Vec<_> = events.iter().collect();
    assert!(matches!(events[..], [LogEvent::Failed(_)]), "{events:?}");
}

#[test]
fn reported_saves_survive_a_power_loss_at_any_moment() {
    let ops = [
        Op::Append(2),
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::Append(1),
        Op::Compact(3, 1),
        Op::Append(3),
    ];
    let saves = script(&ops);
    for failing_call in 0..60 {
        let dir = scratch();
        let layout = layout(&dir);
        let mut opened = open(&layout).unwrap();
        let faults = Faults::new(dir.path(), Plan::Last(failing_call, Fault::Torn(10)));
        let faults = Arc::new(faults);
        opened.store.disk.faults = Some(Arc::clone(&faults));
        let (report, events) = std::sync::mpsc::channel();
        let writer = LogWriter::spawn(opened, move |event| report.send(event).unwrap()).unwrap();
        let mut reported = 0;
        for save in &saves {
            writer.save(save.clone());
            match events.recv().unwrap() {
                LogEvent::Saved(count) => reported += count,
                LogEvent::Failed(_) => break,
            }
        }
        drop(writer);
        let left = scratch();
        faults.power_cut(&mut |below| failing_call % below, false, left.path());
        let found = open(&self::layout(&left)).unwrap();
        let found = found.storage();
        if let Some(last) = reported.checked_sub(1) {
            assert!(all(&found.history).starts_with(&all(&saves[last].history)));
            assert!(found.accepted_epoch >= saves[last].accepted_epoch);
            assert!(found.current_epoch >= saves[last].current_epoch);
        }
        assert!(faults.is_hit() || reported == saves.len());
    }
}

/// A codec that blocks snapshot writes until its gate is opened.
#[derive(Clone)]
struct Gated(Arc<(Mutex<bool>, Condvar)>);

impl Gated {
    fn open(&self) {
        *self.0.0.lock().unwrap() = true;
        self.0.1.notify_all();
    }
}

/// Sleeps briefly so that other threads can run. Always returns `false`, for use in polling loops.
fn pause() -> bool {
    std::thread::sleep(std::time::Duration::from_millis(10));
    false
}

impl Codec<Numbers> for Gated {
    fn encode_entry(&self, entry: &Entry<u64>, bytes: &mut Vec<u8>) {
        Plain.encode_entry(entry, bytes);
    }

    fn decode_entry(&self, bytes: &[u8]) -> io::Result<Entry<u64>> {
        Plain.decode_entry(bytes)
    }

    fn write_snapshot(
        &self,
        snapshot: &Snapshot<Vector<(Zxid, u64)>>,
        writer: &mut dyn Write,
    ) -> io::Result<()> {
        let (open, opened) = &*self.0;
        let open = opened.wait_while(open.lock().unwrap(), |open| !*open);
        drop(open.unwrap());
        Plain.write_snapshot(snapshot, writer)
    }

    fn read_snapshot(&self, zxid: Zxid, reader: &mut dyn Read) -> io::Result<Vector<(Zxid, u64)>> {
        Plain.read_snapshot(zxid, reader)
    }
}

/// Starts a log writer on a new directory. Returns the snapshot gate, the events and the writer.
fn gated(layout: &Layout) -> (Gated, Receiver<LogEvent>, LogWriter<Numbers>) {
    drop(open(layout).unwrap());
    let gate = Gated(Arc::new((Mutex::new(false), Condvar::new())));
    let opened = DataDir::open(layout.clone(), gate.clone()).unwrap();
    let (report, events) = channel();
    let writer = LogWriter::spawn(opened, move |event| report.send(event).unwrap()).unwrap();
    (gate, events, writer)
}

#[test]
fn snapshot_write_delays_no_save_and_captures_its_point_in_time() {
    let dir = scratch();
    let layout = layout(&dir);
    let (gate, events, writer) = gated(&layout);
    let saves = script(&[
        Op::Append(4),
        Op::Compact(4, 0),
        Op::Append(1),
        Op::Append(1),
    ]);
    for save in &saves {
        writer.save(save.clone());
        // This would block forever if the save waited for the snapshot.
        assert_matches!(events.recv().unwrap(), LogEvent::Saved(1));
    }
    let snapshot = layout.snapshot(Zxid::new(Epoch(1), 4));
    assert!(!snapshot.exists());
    gate.open();
    let is_timed = || writer.snapshot_times().all.count == 1;
    assert!((0..6000).any(|_| is_timed() || pause()));
    drop(writer);
    let file = fs::File::open(&snapshot).unwrap();
    let written = Plain.read_snapshot(Zxid(0), &mut { file }).unwrap();
    assert_eq!(written.len(), 4);
    let found = open(&layout).unwrap();
    assert_eq!(all(&found.storage().history), all(&saves[3].history));
}

#[test]
fn truncation_waits_until_the_pending_snapshot_is_written() {
    let dir = scratch();
    let layout = layout(&dir);
    let (gate, events, writer) = gated(&layout);
    let ops = [Op::Append(4), Op::Compact(4, 0), Op::Append(2)];
    let saves = script(&[&ops[..], &[Op::TruncateAndAppend(0, 0)]].concat());
    for save in &saves[..3] {
        writer.save(save.clone());
        assert_matches!(events.recv().unwrap(), LogEvent::Saved(1));
    }
    writer.save(saves[3].clone());
    assert!(!(0..5).any(|_| pause()));
    assert!(
        events.try_recv().is_err(),
        "the snapshot is not written yet"
    );
    gate.open();
    assert_matches!(events.recv().unwrap(), LogEvent::Saved(1));
}

#[test]
fn only_the_newest_queued_snapshot_is_written() {
    let dir = scratch();
    let layout = layout(&dir);
    let (gate, events, writer) = gated(&layout);
    let mut ops = [Op::Append(1), Op::Compact(1, 0)].repeat(4);
    // Once this save is reported, the last snapshot has been queued.
    ops.push(Op::Append(1));
    let saves = script(&ops);
    for save in &saves {
        writer.save(save.clone());
        assert_matches!(events.recv().unwrap(), LogEvent::Saved(1));
    }
    gate.open();
    drop(writer);
    let snapshots = layout.list_snapshots().unwrap().into_iter();
    let left: Vec<u32> = snapshots.map(|(zxid, _)| zxid.counter()).collect();
    // A purge keeps three snapshots. If all four had been written, the empty one would be gone.
    assert_eq!((left[0], left[left.len() - 1]), (0, 4), "{left:?}");
}

/// Returns how many of seven snapshots remain after a server with this setting starts and stops.
fn snapshots_left(purge: Purge) -> usize {
    let dir = scratch();
    let mut layout = Layout {
        purge: Purge::Never,
        ..layout(&dir)
    };
    let mut opened = open(&layout).unwrap();
    let mut script = Script::new();
    for _ in 0..6 {
        let saves = [Op::Append(3), Op::Compact(3, 0)].map(|op| script.step(op));
        assert_eq!(write(&mut opened.store, &saves, 1), 2);
    }
    drop(opened);
    layout.purge = purge;
    drop(LogWriter::spawn(open(&layout).unwrap(), |_| ()).unwrap());
    layout.list_snapshots().unwrap().len()
}

#[test]
fn only_an_interval_setting_purges_at_startup() {
    assert_eq!(snapshots_left(Purge::Never), 7);
    assert_eq!(snapshots_left(Purge::WithSnapshots), 7);
    let day = std::time::Duration::from_secs(86_400);
    assert_eq!(snapshots_left(Purge::Every(day)), 3);
}

/// The test checks only an upper bound, which holds on a machine of any speed.
#[test]
fn purges_are_at_least_one_interval_apart() {
    let interval = std::time::Duration::from_millis(10);
    let dir = scratch();
    let layout = Layout {
        purge: Purge::Every(interval),
        ..layout(&dir)
    };
    let mut disk = open(&layout).unwrap().store.disk;
    for zxid in 1..=3 {
        std::fs::copy(layout.snapshot(Zxid::ZERO), layout.snapshot(Zxid(zxid))).unwrap();
    }
    // Removing the oldest snapshot fails, so each purge makes exactly one call.
    let faults = Arc::new(Faults::new(dir.path(), Plan::Last(0, Fault::Fails)));
    disk.faults = Some(Arc::clone(&faults));
    let begun = std::time::Instant::now();
    let writer = snapshots::SnapshotWriter::spawn(layout, Plain, disk).unwrap();
    std::thread::sleep(10 * interval);
    drop(writer);
    let most = 1 + begun.elapsed().div_duration_f64(interval) as usize;
    assert!((1..=most).contains(&faults.calls()), "{}", faults.calls());
}

#[test]
fn new_directory_gets_the_empty_snapshot_that_zookeeper_requires() {
    let dir = scratch();
    let layout = layout(&dir);
    drop(open(&layout).unwrap());
    let snapshots = layout.list_snapshots().unwrap();
    assert_eq!(snapshots.len(), 1);
    assert_eq!(snapshots[0].0, Zxid::ZERO);
}

/// The test counts disk calls, so its result does not depend on the machine.
#[test]
fn a_thousand_saves_that_come_together_are_one_write_and_one_flush() {
    let dir = scratch();
    let mut opened = open(&layout(&dir)).unwrap();
    let mut script = Script::new();
    let mut save = |store: &mut store::Store<Numbers, Plain>, count| {
        let saves: Vec<_> = (0..count).map(|_| script.step(Op::Append(1))).collect();
        assert_eq!(write(store, &saves, count), count);
    };
    save(&mut opened.store, 1); // The first save creates the log file, which takes extra calls.
    let faults = Arc::new(Faults::new(dir.path(), Plan::None));
    opened.store.disk.faults = Some(Arc::clone(&faults));
    save(&mut opened.store, 1000);
    assert_eq!(
        faults.calls(),
        2 + 1,
        "the third call writes the durable end"
    );
}
