//! Tests of reading a directory while a server writes to it. Concurrent writes are not corruption.

use super::*;
use crate::disk::Disk;
use crate::log::log_reader::{Bounds, LogReader, Part};
use crate::recovery::examine;
use crate::retention::purge::purge;
use crate::retention::purge_lock::PurgeLock;
use keepright_types::persistent::Vector;
use keepright_zab::{Entry, Snapshot};
use std::fs;
use std::io::{Read, Write};
use std::sync::{Arc, Mutex};

/// An action of the concurrent server.
type Work = Box<dyn FnOnce() + Send>;

/// A codec like [`Plain`] that runs an action when it decodes its first transaction.
#[derive(Clone)]
struct Busy(Arc<Mutex<Option<Work>>>);

impl Codec<Numbers> for Busy {
    fn encode_entry(&self, entry: &Entry<u64>, bytes: &mut Vec<u8>) {
        Plain.encode_entry(entry, bytes);
    }

    fn decode_entry(&self, bytes: &[u8]) -> io::Result<Entry<u64>> {
        if let Some(work) = self.0.lock().unwrap().take() {
            work();
        }
        Plain.decode_entry(bytes)
    }

    fn write_snapshot(
        &self,
        snapshot: &Snapshot<Vector<(Zxid, u64)>>,
        writer: &mut dyn Write,
    ) -> io::Result<()> {
        Plain.write_snapshot(snapshot, writer)
    }

    fn read_snapshot(&self, zxid: Zxid, reader: &mut dyn Read) -> io::Result<Vector<(Zxid, u64)>> {
        Plain.read_snapshot(zxid, reader)
    }
}

#[test]
fn log_that_grows_during_a_read_is_not_reported_as_incomplete() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut opened = open(&layout).unwrap();
    let mut script = Script::new();
    assert_eq!(
        write(&mut opened.store, &[script.step(Op::Append(3))], 1),
        1
    );
    // A snapshot starts a new log, and the durable end then points into that log.
    let more = [script.step(Op::Compact(3, 0)), script.step(Op::Append(2))];
    let work = move || assert_eq!(write(&mut opened.store, &more, 1), 2);
    let busy = Busy(Arc::new(Mutex::new(Some(Box::new(work)))));
    let found = examine(&layout, &busy).unwrap();
    assert_eq!(all(&found.storage.history).len(), 3);
    let found = examine(&layout, &busy).unwrap();
    assert_eq!(all(&found.storage.history).len(), 5);
}

#[test]
fn record_being_written_over_zeros_is_not_corrupt() {
    let dir = scratch();
    let (log, lengths) = one_log(&layout(&dir), 3);
    let whole = fs::read(&log).unwrap();
    let mut seen = whole.clone();
    seen[lengths[0].0 as usize..][..10].fill(0);
    fs::write(&log, seen).unwrap();
    let path = log.clone();
    let work = move || fs::write(path, whole).unwrap();
    let busy = Busy(Arc::new(Mutex::new(Some(Box::new(work)))));
    let mut log = LogReader::open(&log, &busy, Bounds::default()).unwrap();
    log.next().unwrap();
    let offset = lengths[0].0 as usize;
    let problem = "the record is being written";
    assert_eq!(log.next().unwrap(), Some(Part::Torn { offset, problem }));
}

#[test]
fn purge_is_skipped_while_a_reader_holds_the_lock() {
    let dir = scratch();
    let layout = layout(&dir);
    for dir in [layout.snapshots(), layout.logs()] {
        fs::create_dir_all(dir).unwrap();
    }
    for zxid in 1..=layout.retain as u64 + 1 {
        let mut file = fs::File::create(layout.snapshot(Zxid(zxid))).unwrap();
        Plain
            .write_snapshot(&Snapshot::default(), &mut file)
            .unwrap();
        fs::write(layout.log(Zxid(zxid)), "").unwrap();
    }
    let left_by_purge = || {
        purge(&layout, &Plain, &Disk::default()).unwrap();
        [layout.snapshot(Zxid(1)), layout.log(Zxid(1))].map(|file| file.exists())
    };
    let reader = PurgeLock::for_reading(&layout);
    assert_eq!(left_by_purge(), [true; 2]);
    drop(reader);
    assert_eq!(left_by_purge(), [false; 2]);
}

#[test]
fn removing_a_large_file_does_not_truncate_its_links() {
    const LENGTH: u64 = 10 << 20;
    let dir = scratch();
    let kept = dir.path().join("kept");
    let removed = dir.path().join("removed");
    fs::File::create(&kept).unwrap().set_len(LENGTH).unwrap();
    for link in [
        fs::hard_link,
        #[cfg(unix)]
        std::os::unix::fs::symlink,
    ] {
        link(&kept, &removed).unwrap();
        Disk::default().remove_large(&removed).unwrap();
        assert!(!removed.exists());
        assert_eq!(kept.metadata().unwrap().len(), LENGTH);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn file_that_is_purged_while_the_scrubber_pauses_takes_no_space() {
    let dir = scratch();
    let layout = layout(&dir);
    let saves = script(&[Op::Append(3), Op::Compact(3, 0), Op::Append(2)]);
    assert_eq!(write(&mut open(&layout).unwrap().store, &saves, 1), 3);
    // The oldest snapshot is large, and all other files are small.
    let (_, large) = layout.list_snapshots().unwrap().remove(0);
    fs::write(&large, vec![0; 9 << 20]).unwrap();

    let root = dir.path().canonicalize().unwrap();
    let mut purged = 0;
    let mut purge_open_files = |_| {
        for entry in fs::read_dir("/proc/self/fd").unwrap() {
            let descriptor = entry.unwrap().path();
            if let Ok(path) = descriptor.read_link()
                && path.starts_with(&root)
                && path.is_file()
            {
                Disk::default().remove_large(&path).unwrap();
                assert_eq!(descriptor.metadata().unwrap().len(), 0, "{path:?}");
                purged += 1;
            }
        }
        true
    };
    let found = scrub::scan(&layout, &Plain, &mut PathBuf::new(), &mut purge_open_files);
    assert!(found.unwrap().is_empty());
    assert_eq!((purged, large.exists()), (1, false));
}
