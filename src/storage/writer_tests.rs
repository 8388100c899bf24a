//! The threads behind the data directory: one writes the log and reports what is durable, one writes snapshots
//! and holds up no save.

use super::faults::{Fault, Faults, Plan};
use super::tests::*;
use super::*;
use std::fs;
use std::io::{Read, Write};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Condvar, Mutex};
use types::Epoch;
use types::persistent::Vector;
use zab::{Entry, Snapshot};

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
fn what_the_log_writer_has_reported_survives_a_power_cut_at_any_moment() {
    let ops = [
        Op::Append(2),
        Op::AcceptEpoch,
        Op::AdoptEpoch,
        Op::Append(1),
        Op::Compact(3, 1),
        Op::Append(3),
    ];
    let saves = script(&ops);
    for fuse in 0..60 {
        let dir = scratch();
        let layout = layout(&dir);
        let mut opened = open(&layout).unwrap();
        let faults = Faults::new(dir.path(), Plan::Last(fuse, Fault::Torn(10)));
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
        faults.power_cut(&mut |below| fuse % below, false, left.path());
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

/// A codec whose snapshots are written when the gate opens.
#[derive(Clone)]
struct Gated(Arc<(Mutex<bool>, Condvar)>);

impl Gated {
    fn open(&self) {
        *self.0.0.lock().unwrap() = true;
        self.0.1.notify_all();
    }
}

/// Lets the other threads get on. It is never enough.
fn pause() -> bool {
    std::thread::sleep(std::time::Duration::from_millis(10));
    false
}

impl Codec<Numbers> for Gated {
    fn encode_entry(&self, entry: &Entry<u64>, bytes: &mut Vec<u8>) {
        Plain.encode_entry(entry, bytes);
    }

    fn decode_entry(&self, bytes: &[u8]) -> Result<Entry<u64>, String> {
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

    fn read_snapshot(
        &self,
        zxid: Zxid,
        reader: &mut dyn Read,
    ) -> Result<Vector<(Zxid, u64)>, String> {
        Plain.read_snapshot(zxid, reader)
    }
}

/// Who writes to a new directory, with a gate for its snapshots and what is reported.
fn gated(layout: &Layout) -> (Gated, Receiver<LogEvent>, LogWriter<Numbers>) {
    drop(open(layout).unwrap());
    let gate = Gated(Arc::new((Mutex::new(false), Condvar::new())));
    let opened = DataDir::open(layout.clone(), gate.clone()).unwrap();
    let (report, events) = channel();
    let writer = LogWriter::spawn(opened, move |event| report.send(event).unwrap()).unwrap();
    (gate, events, writer)
}

#[test]
fn a_snapshot_that_is_being_written_holds_up_no_save_and_is_of_its_point_in_time() {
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
        // If it waited for the snapshot, this would wait for ever.
        assert!(matches!(events.recv().unwrap(), LogEvent::Saved(1)));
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
fn what_is_to_be_removed_stays_until_the_snapshot_on_its_way_is_written() {
    let dir = scratch();
    let layout = layout(&dir);
    let (gate, events, writer) = gated(&layout);
    let ops = [Op::Append(4), Op::Compact(4, 0), Op::Append(2)];
    let saves = script(&[&ops[..], &[Op::TruncateAndAppend(0, 0)]].concat());
    for save in &saves[..3] {
        writer.save(save.clone());
        assert!(matches!(events.recv().unwrap(), LogEvent::Saved(1)));
    }
    writer.save(saves[3].clone());
    assert!(!(0..5).any(|_| pause()));
    assert!(events.try_recv().is_err(), "the snapshot is not there yet");
    gate.open();
    assert!(matches!(events.recv().unwrap(), LogEvent::Saved(1)));
}

#[test]
fn of_the_snapshots_that_are_due_while_one_is_written_only_the_last_follows() {
    let dir = scratch();
    let layout = layout(&dir);
    let (gate, events, writer) = gated(&layout);
    let mut ops = [Op::Append(1), Op::Compact(1, 0)].repeat(4);
    // When this one is saved the last snapshot is queued.
    ops.push(Op::Append(1));
    let saves = script(&ops);
    for save in &saves {
        writer.save(save.clone());
        assert!(matches!(events.recv().unwrap(), LogEvent::Saved(1)));
    }
    gate.open();
    drop(writer);
    let snapshots = layout.list_snapshots().unwrap().into_iter();
    let left: Vec<u32> = snapshots.map(|(zxid, _)| zxid.counter()).collect();
    // Three stay: were all four written, the empty one would be gone.
    assert_eq!((left[0], left[left.len() - 1]), (0, 4), "{left:?}");
}

/// How many snapshots are left of seven when a server starts and stops, under this setting.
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
fn old_snapshots_stay_until_the_setting_says_that_they_go() {
    assert_eq!(snapshots_left(Purge::Never), 7);
    assert_eq!(snapshots_left(Purge::WithSnapshots), 7);
    let day = std::time::Duration::from_secs(86_400);
    assert_eq!(snapshots_left(Purge::Every(day)), 3);
}

/// However slow the machine is, it cannot do it more often than the clock allows.
#[test]
fn between_two_purges_there_is_the_interval() {
    let interval = std::time::Duration::from_millis(10);
    let dir = scratch();
    let layout = Layout {
        purge: Purge::Every(interval),
        ..layout(&dir)
    };
    let mut disk = open(&layout).unwrap().store.disk;
    for zxid in 1..=3 {
        std::fs::write(layout.snapshot(Zxid(zxid)), "").unwrap();
    }
    // The oldest one cannot be removed: each purge is one call.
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
fn a_directory_gets_a_first_snapshot_without_which_zookeeper_refuses_its_log() {
    let dir = scratch();
    let layout = layout(&dir);
    drop(open(&layout).unwrap());
    let snapshots = layout.list_snapshots().unwrap();
    assert_eq!(snapshots.len(), 1);
    assert_eq!(snapshots[0].0, Zxid::ZERO);
}

/// What a write costs the disk does not depend on the machine here.
#[test]
fn a_thousand_saves_that_come_together_are_one_write_and_one_flush() {
    let dir = scratch();
    let mut opened = open(&layout(&dir)).unwrap();
    let mut script = Script::new();
    let mut save = |store: &mut store::Store<Numbers, Plain>, count| {
        let saves: Vec<_> = (0..count).map(|_| script.step(Op::Append(1))).collect();
        assert_eq!(write(store, &saves, count), count);
    };
    save(&mut opened.store, 1); // It begins a file, and the next save is no first one.
    let faults = Arc::new(Faults::new(dir.path(), Plan::None));
    opened.store.disk.faults = Some(Arc::clone(&faults));
    save(&mut opened.store, 1000);
    assert_eq!(faults.calls(), 2 + 1, "and it is noted how far that went");
}
