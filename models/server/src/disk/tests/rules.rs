//! The rules of recovery (`spec/server/storage.md`), as a function of the description of a
//! directory.

use crate::disk::changes::{end_of, snapshot};
use crate::disk::payload::{Digests, Entry, FAILED_REQUEST, Storage};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{DiskState, History, Lineage};

/// The content of a data directory, without its encoding.
#[derive(Debug, Default)]
pub struct Directory {
    /// The true history, of which the files may lack any part.
    pub history: Vec<Entry>,
    /// The zxid of each snapshot, and whether the snapshot is readable.
    pub snapshots: Vec<(Zxid, bool)>,
    pub logs: Vec<LogFile>,
    /// The accepted and the current epoch, and whether each has a checksum.
    pub epochs: [Option<(Epoch, bool)>; 2],
    /// Whether an epoch file is corrupt. It then has no value in `epochs`.
    pub has_corrupt_epoch: bool,
    /// The content of the newest valid copy of the metadata.
    pub metadata: Option<Metadata>,
    pub has_corrupt_copy: bool,
    /// Whether the directories do not belong together (S9).
    pub is_invalid: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Metadata {
    pub accepted: Epoch,
    pub current: Epoch,
    pub end: Zxid,
    pub is_open: bool,
    pub disk_state: DiskState,
    pub lineage: Lineage,
}

#[derive(Debug, Default)]
pub struct LogFile {
    pub name: Zxid,
    /// The records before the first corruption.
    pub records: Vec<Entry>,
    /// The other records.
    pub rest: Vec<Entry>,
    pub has_hole: bool,
    pub is_corrupt: bool,
}

impl Directory {
    /// Returns the state that recovery must find, or the rule that must prevent the startup.
    pub fn recovered(&self) -> Result<Storage, String> {
        require!(!self.is_invalid, "S9");
        let checksums = Vec::from_iter(self.epochs.iter().flatten().map(|file| file.1));
        let was_ours =
            self.has_corrupt_copy || checksums.contains(&true) && !checksums.contains(&false);
        let wiped = Metadata {
            disk_state: DiskState::Wiped,
            ..Metadata::default()
        };
        let known = self.metadata.clone().or(was_ours.then_some(wiped));
        let is_imported = known.is_none();
        require!(!is_imported || !self.has_corrupt_epoch, "S7");
        let known = known.unwrap_or_default();
        let has_adopted = matches!(self.epochs[1], Some((epoch, false)) if epoch > known.current);
        let is_foreign =
            has_adopted || matches!(self.epochs[0], Some((epoch, false)) if epoch > known.accepted);
        let lineage = match known.lineage.ensemble() {
            _ if !is_foreign => known.lineage,
            id if id.epoch <= known.end.epoch() => Lineage::default().with_ensemble(id),
            _ => Lineage::default(),
        };
        let mut disk_state = if has_adopted {
            DiskState::Intact
        } else {
            known.disk_state
        };
        let history = self.recovered_history(&lineage)?;
        let last = history.last_zxid();
        let current = match self.epochs[1] {
            Some((epoch, true)) if last.epoch() < epoch && epoch <= known.accepted => Epoch(0),
            Some((_, true)) if disk_state == DiskState::Wiped => Epoch(0),
            Some((epoch, _)) => epoch,
            None if is_imported || is_foreign && disk_state == DiskState::Intact => last.epoch(),
            None => Epoch(0),
        };
        let current_epoch = current.max(known.current);
        let accepted = self.epochs[0]
            .map_or(current_epoch, |file| file.0)
            .max(known.accepted);
        require!(current_epoch <= accepted, "R5");
        require!(known.end <= last || is_foreign, "S11");
        let adopted = lineage.last().filter(|it| it.epoch == current_epoch);
        require!(adopted.is_none_or(|it| it.after <= last), "R6");
        if is_imported && (last.0, current_epoch.0) == (0, 0) {
            disk_state = DiskState::New;
        }
        let accepted_epoch = accepted.max(last.epoch());
        Ok(Storage {
            corruption: None,
            accepted_epoch,
            current_epoch,
            history,
            lineage,
            disk_state,
            incarnation: 0,
            disk_id: keepright_zab::DiskId::NONE,
        })
    }

    /// Returns whether `found` has lost nothing to the corruption of a log (R7).
    pub fn is_complete(&self, found: &Storage) -> bool {
        let all = crate::disk::payload::transactions(&found.history);
        let corrupt = self.logs.iter().filter(|log| log.is_corrupt);
        let mut rest = corrupt.flat_map(|log| &log.rest);
        rest.all(|entry| all.contains(entry) || !self.history.contains(entry))
    }

    fn recovered_history(&self, lineage: &Lineage) -> Result<History<Digests>, String> {
        let readable = self.snapshots.iter().rfind(|(_, is_readable)| *is_readable);
        let base = readable.map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let covered = self.logs.iter().skip(1).filter(|log| log.name <= base);
        let mut run = self
            .last_run(covered.count(), base, lineage)
            .or_else(|rule| {
                let is_needed = |log: &LogFile| log.records.iter().any(|it| it.zxid > base);
                let first = self.logs.iter().position(is_needed);
                let overlaps =
                    |it: &usize| self.logs.get(it + 1).is_some_and(|next| next.name <= base);
                let wider = first
                    .filter(overlaps)
                    .map(|it| self.last_run(it, base, lineage));
                wider.and_then(Result::ok).ok_or(rule)
            })?;
        let from_empty = lineage.records().iter().filter(|it| it.after == Zxid::ZERO);
        let starts = from_empty.map(|it| Zxid::new(it.epoch, 1));
        let mut starts = starts.chain([1, 0x1_0000_0001].map(Zxid));
        let is_whole = run
            .first()
            .is_none_or(|first| starts.any(|it| it == first.zxid));
        require!(readable.is_some() || is_whole, "R3 (first zxid)");
        let last = end_of(&run).max(base);
        require!(self.snapshots.iter().all(|(zxid, _)| *zxid <= last), "R2");
        // One transaction of the model reaches the limit on retained bytes.
        let retained = run.windows(2).find(|pair| pair[1].zxid == base);
        let start = retained.map_or(base, |pair| pair[0].zxid);
        run.retain(|it| it.zxid > start);
        let state = self.history.iter().filter(|it| it.zxid <= base).cloned();
        let history = History::from_parts(start, run.into(), snapshot(state.collect()));
        Ok(history.expect("the run is sorted"))
    }

    /// Returns the transactions after the last gap in the logs from `first` on. The snapshot at
    /// `base` must cover that gap.
    fn last_run(&self, first: usize, base: Zxid, lineage: &Lineage) -> Result<Vec<Entry>, String> {
        let is_adjacent = |one: Zxid, next: Zxid| {
            // The lineage and the names of snapshots prove that these transactions existed.
            let records = lineage
                .records()
                .iter()
                .filter(|it| it.epoch == next.epoch());
            let names = self.snapshots.iter().map(|(zxid, _)| *zxid);
            let mut known = records
                .map(|it| it.after)
                .chain(names.filter(|it| it.counter() > 0));
            next.0 == one.0 + 1 || next.counter() == 1 && !known.any(|it| one < it && it < next)
        };
        let mut run: Vec<Entry> = Vec::new();
        for log in &self.logs[first..] {
            let intact = log
                .records
                .last()
                .map_or(Zxid(log.name.0 - 1), |it| it.zxid);
            let is_unflushed = self
                .metadata
                .as_ref()
                .is_some_and(|it| it.is_open && it.end <= intact);
            require!(!log.is_corrupt && (!log.has_hole || is_unflushed), "R4");
            for entry @ &Entry { zxid, txn } in &log.records {
                let last = end_of(&run);
                if txn == FAILED_REQUEST && (zxid == last || zxid.counter() == 0) {
                    continue;
                }
                if zxid <= last {
                    // Recovery has only the last two covered transactions in memory.
                    let oldest = run.partition_point(|it| it.zxid <= base).saturating_sub(2);
                    let is_repeat = run.contains(entry) || zxid < run[oldest].zxid && zxid <= base;
                    require!(is_repeat, "R3 (repeat)");
                    continue;
                }
                if run.is_empty() || !is_adjacent(last, zxid) {
                    require!(
                        zxid <= base || last <= base && is_adjacent(base, zxid),
                        "R3 (gap)"
                    );
                    run.clear();
                }
                run.push(entry.clone());
            }
        }
        Ok(run)
    }
}
