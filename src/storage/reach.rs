//! How far the history reached: so that the end of a log that is missing is missed.
//!
//! Spec: `spec/6-server.md`, "Storage", S10. What it must never do: say more than was durable, or stay above what is
//! removed on purpose.
//!
//! What is missing before the last log file leaves a gap, but what is missing at the end looks like a history that has
//! not got further. So one line with a checksum, `keepright.reached`, says: the accepted and the current epoch, a zxid up to
//! which everything was durable (hexadecimal), and the file that held it. It is written when a log file has its first
//! durable transactions, before anybody is told of them; lowered before transactions are removed; and brought up to date
//! when a server starts, ends, or has nothing to write for a while, and before it accepts an epoch.
//!
//! A later accepted epoch than that of the line is the trace of a program that does not know the file, as ZooKeeper: it may
//! have cut the history, and the line tells nothing.

use super::disk::Disk;
use super::sealed::{Text, seal, unseal};
use super::{Layout, StorageError};
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use types::{Epoch, Zxid};
use zab::{Payload, Storage};

/// Up to where everything was durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reach {
    pub(super) accepted: Epoch,
    pub(super) current: Epoch,
    pub(super) zxid: Zxid,
}

impl Reach {
    /// How far this is.
    pub(super) fn of<P: Payload>(storage: &Storage<P>) -> Self {
        Self {
            accepted: storage.accepted_epoch,
            current: storage.current_epoch,
            zxid: storage.history.last_zxid(),
        }
    }

    /// Fails if a history ends before what was durable.
    pub(super) fn check(
        self,
        layout: &Layout,
        file: String,
        accepted: Epoch,
        end: Zxid,
    ) -> Result<(), StorageError> {
        if accepted > self.accepted || end >= self.zxid {
            return Ok(());
        }
        Err(StorageError::EndMissing {
            data_dir: layout.data_dir.clone(),
            file,
            reached: self.zxid.0,
            end: end.0,
            mark: layout.reached(),
        })
    }
}

/// Reads the line and the name in it; nothing was durable where there is none.
pub(super) fn read(layout: &Layout) -> Result<(Reach, String), StorageError> {
    let file = layout.reached();
    let bytes = match fs::read(&file) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        Err(error) => return Err(StorageError::io("read", &file)(error)),
    };
    let parsed = match unseal(&bytes) {
        Text::Sealed(line) => parse(&line),
        Text::Plain(_) | Text::Damaged => None,
    };
    parsed.ok_or_else(|| StorageError::Damaged {
        file,
        offset: 0,
        problem: "it does not say how far the history reached, with its own checksum".to_owned(),
    })
}

/// The file, and the line that is to be in it. `last_log` is the log that holds the end, if that is known: then nobody has to look for it.
pub(super) fn file(
    layout: &Layout,
    disk: &Disk,
    reach: Reach,
    last_log: Option<&Path>,
) -> Result<(PathBuf, Vec<u8>), StorageError> {
    disk.check_place(&layout.log(reach.zxid))?;
    let holder = match last_log {
        Some(path) => name(path),
        None => holder(layout, reach.zxid)?,
    };
    let Reach {
        accepted,
        current,
        zxid,
    } = reach;
    let line = format!("{accepted} {current} {:x} {holder}", zxid.0);
    Ok((layout.reached(), seal(&line).into_bytes()))
}

/// The name of the file that holds a transaction: the last log that begins at or before it, or else a snapshot.
fn holder(layout: &Layout, zxid: Zxid) -> Result<String, StorageError> {
    let logs = layout.list_logs()?.into_iter();
    let mut files = layout.list_snapshots()?.into_iter().chain(logs);
    let last = files.rfind(|(first, _)| *first <= zxid);
    Ok(last.map(|(_, path)| name(&path)).unwrap_or_default())
}

fn name(path: &Path) -> String {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}

fn parse(line: &str) -> Option<(Reach, String)> {
    let mut words = line.splitn(4, ' ');
    let accepted = Epoch(words.next()?.parse().ok()?);
    let current = Epoch(words.next()?.parse().ok()?);
    let zxid = Zxid(u64::from_str_radix(words.next()?, 16).ok()?);
    let reach = Reach {
        accepted,
        current,
        zxid,
    };
    // No server has such epochs, and a start would write them to their files.
    (current <= accepted).then_some((reach, words.next()?.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::super::faults::{Fault, Faults, Plan};
    use super::super::tests::{Op, Plain, Script, all, layout, one_log, open, scratch, write};
    use super::super::{DataDir, LogWriter};
    use super::*;
    use std::sync::Arc;

    /// Three logs of two transactions each: two of the first epoch, and one of the second.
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

    fn refusal(layout: &Layout) -> String {
        match open(layout) {
            Ok(found) => panic!("it starts with {:?}", all(&found.storage().history)),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_last_log_is_missed_in_an_epoch_of_its_own_and_in_one_with_others() {
        for count in 1..=3 {
            let dir = scratch();
            let layout = layout(&dir);
            let logs = three_logs(&layout);
            for log in &logs[3 - count..] {
                fs::remove_file(log).unwrap();
            }
            for _ in 0..2 {
                let words = refusal(&layout);
                for word in ["log.200000001", "keepright reset-data", "keepright.reached"] {
                    assert!(words.contains(word), "{words}");
                }
            }
            // What is given up is not missed again.
            fs::remove_file(layout.reached()).unwrap();
            let found = all(&open(&layout).unwrap().storage().history);
            assert_eq!(found.len(), 6 - 2 * count);
        }
    }

    #[test]
    fn a_log_that_was_emptied_or_cut_between_two_transactions_is_missed() {
        let dir = scratch();
        let layout = layout(&dir);
        let (log, lengths) = one_log(&layout, 3);
        // A server that ends says how far it has got.
        drop(LogWriter::spawn(open(&layout).unwrap(), |_| {}).unwrap());
        let bytes = fs::read(&log).unwrap();
        for length in [0, 16, lengths[0].0, lengths[1].0] {
            fs::write(&log, &bytes[..length as usize]).unwrap();
            assert!(refusal(&layout).contains("in log.100000001"));
        }
        fs::write(&log, &bytes).unwrap();
        assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 3);
    }

    #[test]
    fn the_end_is_missed_wherever_a_server_stops_that_accepts_an_epoch() {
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
            refusal(&layout);
        }
    }

    #[test]
    fn a_current_epoch_above_the_accepted_one_is_refused_before_it_is_written_anywhere() {
        let dir = scratch();
        let layout = layout(&dir);
        one_log(&layout, 1);
        fs::write(layout.reached(), seal("1 2 100000001 log.100000001")).unwrap();
        assert!(refusal(&layout).contains("keepright.reached"));
    }

    /// What a program does that does not know the file: it accepts an epoch, and may cut the history for it.
    fn accept(path: &Path, epoch: u32) {
        fs::write(path, epoch.to_string()).unwrap();
    }

    #[test]
    fn what_another_program_has_cut_in_a_later_epoch_is_not_missed() {
        let dir = scratch();
        let layout = layout(&dir);
        let logs = three_logs(&layout);
        fs::remove_file(&logs[2]).unwrap();
        accept(&layout.accepted_epoch(), 2);
        refusal(&layout);
        accept(&layout.accepted_epoch(), 3);
        assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 4);
    }

    #[test]
    fn an_accepted_epoch_is_not_forgotten_with_its_file() {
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
    fn a_current_epoch_without_transactions_is_not_forgotten_with_its_file() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch].map(|op| script.step(op));
        write(&mut open(&layout).unwrap().store, &saves, 1);
        assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
        fs::remove_file(layout.current_epoch()).unwrap();
        assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
        // An old copy of the file.
        accept(&layout.current_epoch(), 1);
        assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
    }

    #[test]
    fn a_start_on_old_copies_of_both_epochs_may_be_interrupted_anywhere() {
        let mut calls = 0;
        for call in 0.. {
            let dir = scratch();
            let layout = layout(&dir);
            let mut script = Script::new();
            let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch].map(|op| script.step(op));
            write(&mut open(&layout).unwrap().store, &saves, 1);
            open(&layout).unwrap(); // A start notes the epochs.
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
}
