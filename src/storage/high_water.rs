//! The durable high-water mark, which lets recovery detect a missing log tail.
//!
//! A missing file in the middle of the log leaves a gap in the zxids, but a missing tail looks like
//! a shorter history. The file `keepright.highwater` therefore stores one checksummed line: the
//! accepted epoch, the current epoch, a zxid up to which everything was durable (hexadecimal), the
//! name of the file that contained it, and the disk state unless the disk is intact. The epochs and
//! the disk state are copies, which replace a lost epoch file or lineage file. The line ends with
//! the zxid of the server's last snapshot, if it has taken one.
//!
//! The mark never exceeds the durable state. It is written when a log file gets its first durable
//! transactions, before they are acknowledged. It is lowered before a truncation. It is also
//! updated at startup, at shutdown, when the server is idle, before a snapshot is written, and
//! whenever an epoch or the disk state changes.
//!
//! If the accepted epoch on disk has no checksum and is higher than the mark's, a program that does
//! not maintain the mark (such as ZooKeeper) has used the directory. That program may have
//! truncated the history, so recovery does not compare the history with the mark.
//!
//! Spec: `spec/server/server.md`, S10.

use crate::checksummed::{read_checksummed, with_checksum};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::layout::{Layout, file_name};
use crate::lineage;
use std::path::{Path, PathBuf};
use types::{Epoch, Zxid};
use zab::{DiskState, Payload, Storage};

/// The epochs and the zxid up to which the state is known to have been durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct HighWaterMark {
    pub(crate) accepted: Epoch,
    pub(crate) current: Epoch,
    pub(crate) zxid: Zxid,
    pub(crate) disk_state: DiskState,
    /// The zxid of the last snapshot in memory, whose file may have been deferred or may have
    /// failed. No truncation goes below it, so recovery need not keep earlier transactions.
    pub(crate) snapshot: Zxid,
}

impl HighWaterMark {
    /// Returns the mark for a state that is completely durable.
    pub(crate) fn of<P: Payload>(storage: &Storage<P>) -> Self {
        Self {
            accepted: storage.accepted_epoch,
            current: storage.current_epoch,
            zxid: storage.history.last_zxid(),
            disk_state: storage.disk_state,
            snapshot: storage.history.snapshot().zxid,
        }
    }
}

/// Reads the mark and the file name in it. Returns a zero mark if there is none.
pub(crate) fn read(layout: &Layout) -> Result<(HighWaterMark, String), StorageError> {
    let mark = read_checksummed(&layout.high_water_mark(), "a high-water mark", parse)?;
    Ok(mark.unwrap_or_default())
}

/// Returns the path and the content of the mark's file. `last_log` is the log that contains the
/// marked zxid; if it is `None`, the directory is searched.
pub(crate) fn file(
    layout: &Layout,
    disk: &Disk,
    mark: HighWaterMark,
    last_log: Option<&Path>,
) -> Result<(PathBuf, Vec<u8>), StorageError> {
    disk.check_pinned(&layout.log(mark.zxid))?;
    let name = match last_log {
        Some(path) => file_name(path),
        None => file_with_zxid(layout, mark.zxid)?,
    };
    let accepted = mark.accepted;
    let current = mark.current;
    let mut line = format!("{accepted} {current} {:x} {name}", mark.zxid.0);
    if mark.disk_state != DiskState::Intact {
        line = format!("{line} {}", lineage::format_disk_state(mark.disk_state));
    }
    if mark.snapshot > Zxid::ZERO {
        line = format!("{line} snapshot={:x}", mark.snapshot.0);
    }
    Ok((layout.high_water_mark(), with_checksum(&line).into_bytes()))
}

/// Returns the name of the file that contains `zxid`: the last log that starts at or before it,
/// or else a snapshot.
fn file_with_zxid(layout: &Layout, zxid: Zxid) -> Result<String, StorageError> {
    let logs = layout.list_logs()?.into_iter();
    let mut files = layout.list_snapshots()?.into_iter().chain(logs);
    let last = files.rfind(|(first, _)| *first <= zxid);
    Ok(last.map(|(_, path)| file_name(&path)).unwrap_or_default())
}

fn parse(line: &str) -> Option<(HighWaterMark, String)> {
    let (line, snapshot) = line.split_once(" snapshot=").unwrap_or((line, "0"));
    let mut fields = line.splitn(5, ' ');
    let accepted = fields.next()?;
    let current = fields.next()?;
    let zxid = fields.next()?;
    let name = fields.next()?;
    let disk_state = fields.next().map(lineage::parse_disk_state);
    let mark = HighWaterMark {
        accepted: Epoch(accepted.parse().ok()?),
        current: Epoch(current.parse().ok()?),
        zxid: Zxid(u64::from_str_radix(zxid, 16).ok()?),
        disk_state: disk_state.unwrap_or(Some(DiskState::Intact))?,
        snapshot: Zxid(u64::from_str_radix(snapshot, 16).ok()?),
    };
    // The current epoch never exceeds the accepted one. Recovery would copy such invalid epochs to
    // their files.
    (mark.current <= mark.accepted).then(|| (mark, name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_model::{Fault, Faults, Plan};
    use crate::tests::{Op, Plain, Script, all, layout, one_log, open, scratch, write};
    use crate::{DataDir, LogWriter};
    use std::fs;
    use std::sync::Arc;

    /// Writes three logs with two transactions each: two in epoch 1 and one in epoch 2.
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

    fn recovery_error(layout: &Layout) -> String {
        match open(layout) {
            Ok(found) => panic!(
                "recovery succeeded with {:?}",
                all(&found.storage().history)
            ),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn missing_last_logs_are_detected_within_and_across_epochs() {
        for count in 1..=3 {
            let dir = scratch();
            let layout = layout(&dir);
            let logs = three_logs(&layout);
            for log in &logs[3 - count..] {
                fs::remove_file(log).unwrap();
            }
            for _ in 0..2 {
                let text = recovery_error(&layout);
                for word in [
                    "log.200000001",
                    "keepright reset-data",
                    "keepright.highwater",
                    "keepright.flushed",
                ] {
                    assert!(text.contains(word), "{text}");
                }
            }
            // Removing both records accepts the loss.
            fs::remove_file(layout.flushed()).unwrap();
            fs::remove_file(layout.high_water_mark()).unwrap();
            let found = all(&open(&layout).unwrap().storage().history);
            assert_eq!(found.len(), 6 - 2 * count);
        }
    }

    #[test]
    fn log_truncated_at_a_record_boundary_is_detected() {
        let dir = scratch();
        let layout = layout(&dir);
        let (log, lengths) = one_log(&layout, 3);
        // A clean shutdown updates the mark.
        drop(LogWriter::spawn(open(&layout).unwrap(), |_| {}).unwrap());
        let bytes = fs::read(&log).unwrap();
        for length in [0, 16, lengths[0].0, lengths[1].0] {
            fs::write(&log, &bytes[..length as usize]).unwrap();
            assert!(recovery_error(&layout).contains("in log.100000001"));
        }
        fs::write(&log, &bytes).unwrap();
        assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 3);
    }

    #[test]
    fn missing_tail_is_detected_after_a_crash_while_accepting_an_epoch() {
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
            recovery_error(&layout);
        }
    }

    #[test]
    fn mark_with_current_epoch_above_accepted_epoch_is_rejected() {
        let dir = scratch();
        let layout = layout(&dir);
        one_log(&layout, 1);
        fs::write(
            layout.high_water_mark(),
            with_checksum("1 2 100000001 log.100000001"),
        )
        .unwrap();
        assert!(recovery_error(&layout).contains("keepright.highwater"));
    }

    /// Overwrites an epoch file like a program that does not maintain the mark.
    fn accept(path: &Path, epoch: u32) {
        fs::write(path, epoch.to_string()).unwrap();
    }

    #[test]
    fn truncation_by_another_program_in_a_later_epoch_is_allowed() {
        let dir = scratch();
        let layout = layout(&dir);
        let logs = three_logs(&layout);
        fs::remove_file(&logs[2]).unwrap();
        accept(&layout.accepted_epoch(), 2);
        recovery_error(&layout);
        accept(&layout.accepted_epoch(), 3);
        assert_eq!(all(&open(&layout).unwrap().storage().history).len(), 4);
    }

    #[test]
    fn accepted_epoch_survives_the_loss_of_its_file() {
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
    fn current_epoch_without_transactions_survives_the_loss_of_its_file() {
        let dir = scratch();
        let layout = layout(&dir);
        let mut script = Script::new();
        let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch].map(|op| script.step(op));
        write(&mut open(&layout).unwrap().store, &saves, 1);
        assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
        fs::remove_file(layout.current_epoch()).unwrap();
        assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
        // Restore an old copy of the file.
        accept(&layout.current_epoch(), 1);
        assert_eq!(open(&layout).unwrap().storage().current_epoch, Epoch(2));
    }

    #[test]
    fn recovery_from_old_epoch_files_can_be_interrupted_at_any_call() {
        let mut calls = 0;
        for call in 0.. {
            let dir = scratch();
            let layout = layout(&dir);
            let mut script = Script::new();
            let saves = [Op::Append(1), Op::AcceptEpoch, Op::AdoptEpoch].map(|op| script.step(op));
            write(&mut open(&layout).unwrap().store, &saves, 1);
            open(&layout).unwrap(); // Recovery copies the epochs into the mark.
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
