//! Runs the threads of the log writer on real files, with snapshots that are slower than the log.
//! The rules hold for every schedule, but a sample sees only one.

use super::random::{Random, Verdict};
use super::tools::scratch_dir;
use crate::disk::changes::Change;
use crate::disk::payload::{Digests, Entry, Format, Storage};
use crate::disk::state::View;
use keepright_storage::{Codec, DataDir, Layout, LogWriter, Saves};
use keepright_types::Zxid;
use keepright_zab::Snapshot;
use std::io::{self, Read, Write};
use std::sync::mpsc::channel;
use std::time::Duration;
use std::{fs, thread};

const FORMAT: Format = Format { digests: false };
const PAUSE: Duration = Duration::from_millis(5);
/// The wait for an idle log writer is long, so that a busy machine cannot cause a failure.
const MAX_PAUSES: usize = 6000;

pub fn check(random: &mut Random) -> Verdict {
    use Change::{Accept, Append, Compact, Replace, Truncate};
    let scratch = scratch_dir()?;
    let layout = Layout::new(scratch.path(), scratch.path());
    let dir = DataDir::open(layout.clone(), Slow)?;
    let (sender, events) = channel();
    let mut storage = dir.storage().clone();
    let mut saves = Saves::default();
    let mut replaced = Zxid::ZERO;
    let writer = LogWriter::spawn(dir, move |event| drop(sender.send(event)))?;
    let choices = [
        Append,
        Append,
        Append,
        Append,
        Compact(0),
        Compact(0),
        Compact(1),
        Accept,
        Truncate(1),
        Replace,
    ];
    let changes = (0..20).map(|_| random.pick(&choices));
    for change in [Accept].into_iter().chain(changes).chain([Append; 2]) {
        storage = change.apply(&storage, Zxid::ZERO).unwrap_or(storage);
        if change == Replace {
            replaced = storage.history.last_zxid();
        }
        writer.save(saves.next(storage.clone()));
        events.recv()?;
    }
    // Only a few samples wait for an idle second.
    if random.one_in(20) {
        require!(
            wait_for_mark(&layout, &storage),
            "an idle server violates S10"
        );
    }
    drop(writer);
    let (oldest, _) = keepright_storage::testing::oldest(&layout)?;
    require!(
        oldest >= Some(replaced),
        "a snapshot of a replaced history remains"
    );
    let found = DataDir::open(layout, FORMAT)?.storage().clone();
    let is_same = View::of(&found) == View::of(&storage)
        && found.history.snapshot() == storage.history.snapshot();
    require!(is_same, "recovery returns {found:?} instead of {storage:?}");
    Ok(())
}

/// Returns whether the second copy of the metadata reaches the end of the history.
fn wait_for_mark(layout: &Layout, storage: &Storage) -> bool {
    let path = layout.data_dir.join("version-2/keepright.meta");
    let zxid = format!("end {:016x}", storage.history.last_zxid().0);
    (0..MAX_PAUSES).any(|_| {
        thread::sleep(PAUSE);
        fs::read_to_string(&path).is_ok_and(|mark| mark.contains(&zxid))
    })
}

/// A codec that pauses before it writes a snapshot in the background.
#[derive(Clone)]
struct Slow;

impl Codec<Digests> for Slow {
    fn encode_entry(&self, entry: &Entry, bytes: &mut Vec<u8>) {
        FORMAT.encode_entry(entry, bytes);
    }

    fn decode_entry(&self, bytes: &[u8]) -> io::Result<Entry> {
        FORMAT.decode_entry(bytes)
    }

    fn write_snapshot(&self, it: &Snapshot<Vec<Entry>>, out: &mut dyn Write) -> io::Result<()> {
        if thread::current()
            .name()
            .is_some_and(|name| name.contains("snapshot"))
        {
            thread::sleep(PAUSE);
        }
        FORMAT.write_snapshot(it, out)
    }

    fn read_snapshot(&self, zxid: Zxid, reader: &mut dyn Read) -> io::Result<Vec<Entry>> {
        FORMAT.read_snapshot(zxid, reader)
    }
}
