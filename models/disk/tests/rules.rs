//! The rules of recovery (`spec/server/server.md`), as a function of the description of a
//! directory.

use crate::changes::{end_of, snapshot};
use crate::payload::{Digests, Entry, FAILED_REQUEST, Storage};
use types::{Epoch, Zxid};
use zab::{DiskState, History, Lineage};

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
    /// The accepted epoch, current epoch, zxid and disk state in the high-water mark.
    pub mark: (Epoch, Epoch, Zxid, DiskState),
    pub flushed: Option<Zxid>,
    pub lineage: Option<(DiskState, Lineage)>,
    /// Whether a small file is corrupt (S7), or the directories do not belong together (S9).
    pub is_invalid: bool,
}

#[derive(Debug, Default)]
pub struct LogFile {
    pub name: Zxid,
    /// The records before the first corruption.
    pub records: Vec<Entry>,
    pub has_hole: bool,
    pub is_corrupt: bool,
}

impl Directory {
    /// Returns the state that recovery must find, or the rule that must prevent the startup.
    pub fn recovered(&self) -> Result<Storage, String> {
        require!(!self.is_invalid, "S7 or S9");
        let (marked_accepted, marked_current, marked, state) = self.mark;
        let (mut disk_state, lineage) = self.lineage.clone().unwrap_or((state, Lineage::default()));
        let history = self.recovered_history(&lineage)?;
        let last = history.last_zxid();
        let is_intact = disk_state == DiskState::Intact;
        let [accepted, current] = self.epochs.map(|file| file.map(|(epoch, _)| epoch));
        let current = current.or(is_intact.then_some(last.epoch()));
        let current_epoch = current.unwrap_or_default().max(marked_current);
        let accepted = accepted.unwrap_or(current_epoch).max(marked_accepted);
        require!(current_epoch <= accepted, "R5");
        let is_foreign = matches!(self.epochs[0], Some((epoch, false)) if epoch > marked_accepted);
        require!(marked <= last || is_foreign, "S10");
        require!(self.flushed <= Some(last) || is_foreign, "S11");
        let adopted = lineage.last().filter(|it| it.epoch == current_epoch);
        require!(adopted.is_none_or(|it| it.after <= last), "R6");
        if self.lineage.is_none() && is_intact && (last.0, current_epoch.0) == (0, 0) {
            disk_state = DiskState::New;
        }
        let accepted_epoch = accepted.max(last.epoch());
        Ok(Storage {
            damage: None,
            accepted_epoch,
            current_epoch,
            history,
            lineage,
            disk_state,
            incarnation: 0,
            disk_id: zab::DiskId::NONE,
        })
    }

    fn recovered_history(&self, lineage: &Lineage) -> Result<History<Digests>, String> {
        let readable = self.snapshots.iter().rfind(|(_, is_readable)| *is_readable);
        let base = readable.map_or(Zxid::ZERO, |(zxid, _)| *zxid);
        let mut run = self.last_run(base, lineage)?;
        let is_whole = run
            .first()
            .is_none_or(|it| [1, 0x1_0000_0001].contains(&it.zxid.0));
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

    /// Returns the logged transactions after the last gap. The snapshot at `base` must cover it.
    fn last_run(&self, base: Zxid, lineage: &Lineage) -> Result<Vec<Entry>, String> {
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
        let covered = self.logs.iter().skip(1).filter(|log| log.name <= base);
        let mut run: Vec<Entry> = Vec::new();
        for log in &self.logs[covered.count()..] {
            let intact = log
                .records
                .last()
                .map_or(Zxid(log.name.0 - 1), |it| it.zxid);
            let is_unflushed = self.flushed.is_some_and(|it| it.max(self.mark.2) <= intact);
            require!(!log.is_corrupt && (!log.has_hole || is_unflushed), "R4");
            let previous_file = end_of(&run);
            for entry @ &Entry { zxid, txn } in &log.records {
                let last = end_of(&run);
                if txn == FAILED_REQUEST && (zxid == last || zxid.counter() == 0) {
                    continue;
                }
                if zxid <= last {
                    let is_repeat = run.contains(entry) || zxid < run[0].zxid && zxid <= base;
                    require!(is_repeat && last > previous_file, "R3 (repeat)");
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
