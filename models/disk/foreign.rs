//! Tests recovery with every short log that another program could have written.
//!
//! The log writer never repeats or reorders records, and no single corruption does so either. This
//! module also tests the ways in which ZooKeeper can shorten a history that this server has stored.

use crate::changes::{Change, snapshot};
use crate::model::Model;
use crate::payload::{Digests, Entry, FAILED_REQUEST, Format, Storage, entry_after, transactions};
use storage::testing::{FileSystem, Log, Memory, open_with_limits};
use types::{Epoch, Zxid};
use zab::{DiskState, History};

/// The epoch, the counter and the content of each possible record.
const RECORDS: [(u32, u32, u32); 6] = [
    (1, 1, 1),
    (1, 2, 1),
    (1, 2, 3),
    (1, 3, FAILED_REQUEST),
    (2, 1, 1),
    (2, 2, 1),
];

/// The highest number of records in a log.
const MAX_RECORDS: usize = 4;

impl Model {
    /// Describes a directory that recovery misreads.
    pub(crate) fn find_misread_files(&self) -> Option<String> {
        // Either a transaction or an epoch shows that the disk is not new.
        let standalone = [Entry {
            zxid: Zxid(1),
            txn: 1,
        }];
        for (log, epoch) in [(&standalone[..], Epoch(0)), (&[], Epoch(1))] {
            let found = self
                .recover_from(log, [epoch; 2], false)
                .map(|it| it.disk_state);
            if found != Some(DiskState::Intact) {
                return Some(format!(
                    "server 1 would start as {found:?} with the log {log:?}"
                ));
            }
        }
        // Wrong digests are acceptable only if none is right, which suggests another format.
        let wrong = [1, 2].map(|zxid| Entry {
            zxid: Zxid(zxid),
            txn: 2,
        });
        let mixed = [entry_after(&[], Zxid(1)), wrong[1].clone()];
        let starts =
            [wrong, mixed].map(|log| self.recover_from(&log, [Epoch(0); 2], true).is_some());
        if starts != [true, false] {
            return Some("server 1 would misjudge a log with wrong digests".to_owned());
        }
        self.find_misread_log(&[])
            .or_else(|| self.find_wrong_truncation())
    }

    /// Describes a mishandled truncation of three transactions, to any length.
    fn find_wrong_truncation(&self) -> Option<String> {
        let mut all = Vec::new();
        for counter in 1..=3 {
            all.push(entry_after(&all, Zxid::new(Epoch(1), counter)));
        }
        let open =
            || open_with_limits::<Digests, _>(self.layout.clone(), self.format, self.limits).ok();
        let recover = || Some(transactions(&open()?.storage().history));
        let (_, marked) = Memory::run(self.files_with(&all, [Epoch(2), Epoch(1)]), None, recover);
        for length in 1..=all.len() {
            let kept = all[..length].to_vec();
            // Only a later epoch explains a log that ends below the high-water mark.
            for accepted in [1, 2, 3].map(Epoch) {
                let mut files = marked.files.clone();
                self.add_log(&mut files, &kept, &[]);
                self.set_epoch(&mut files, "acceptedEpoch", accepted);
                let (found, _) = Memory::run(files, None, recover);
                if found != (kept == all || accepted > Epoch(2)).then(|| kept.clone()) {
                    return Some(format!(
                        "server 1 would misjudge {length} of 3 transactions in epoch {accepted}"
                    ));
                }
            }
            // During a migration, the leader can also discard a part of the snapshot.
            for omitted in 0..all.len() {
                let (found, _) = Memory::run(marked.files.clone(), None, || {
                    let mut dir = open()?;
                    dir.allow_provisional_snapshots();
                    let mut compacted = dir.storage().clone();
                    let state = all[..all.len() - omitted].to_vec();
                    let entries = compacted.history.entries().clone();
                    compacted.history = History::from_parts(Zxid::ZERO, entries, snapshot(state))
                        .expect("the log contains the snapshot");
                    let shorter =
                        Change::Truncate(all.len() - length).apply(dir.storage(), Zxid::ZERO)?;
                    let mut log = Log::new(dir);
                    for storage in [compacted, shorter] {
                        log.save([storage.into()].into_iter()).ok()?;
                        log.write_snapshot();
                    }
                    drop(log);
                    recover()
                });
                if found.as_ref() != Some(&kept) {
                    return Some(format!(
                        "server 1 would not truncate a provisional snapshot to {kept:?}"
                    ));
                }
            }
        }
        None
    }

    /// Describes an extension of `log` that recovery wrongly accepts, rejects or changes.
    fn find_misread_log(&self, log: &[Entry]) -> Option<String> {
        RECORDS.iter().find_map(|&(epoch, counter, txn)| {
            let zxid = Zxid::new(Epoch(epoch), counter);
            let log = [log, &[Entry { zxid, txn }]].concat();
            for accepted in [0, 1, 3].map(Epoch) {
                // The accepted epoch must cover the current one, and a transaction can raise it.
                let expected = history_of(&log).filter(|_| accepted >= Epoch(1));
                let expected =
                    expected.map(|all| (accepted.max(all[all.len() - 1].zxid.epoch()), all));
                let found = self.recover_from(&log, [accepted, Epoch(1)], false);
                let found = found.map(|it| (it.accepted_epoch, transactions(&it.history)));
                if found != expected {
                    return Some(format!(
                        "server 1 would recover {found:?} from epoch {accepted} and the log {log:?}"
                    ));
                }
            }
            history_of(&log).filter(|_| log.len() < MAX_RECORDS)?;
            self.find_misread_log(&log)
        })
    }

    fn files_with(&self, log: &[Entry], [accepted, current]: [Epoch; 2]) -> FileSystem {
        let mut files = FileSystem::default();
        for dir in [&self.layout.data_dir, &self.layout.log_dir]
            .into_iter()
            .chain(&self.dirs)
        {
            files.add_dir(dir);
        }
        if !log.is_empty() {
            self.add_log(&mut files, log, &[]);
        }
        self.set_epoch(&mut files, "acceptedEpoch", accepted);
        self.set_epoch(&mut files, "currentEpoch", current);
        files
    }

    fn recover_from(&self, log: &[Entry], epochs: [Epoch; 2], digests: bool) -> Option<Storage> {
        let files = self.files_with(log, epochs);
        let (found, _) = Memory::run(files, None, || {
            let (layout, format) = (self.layout.clone(), Format { digests });
            let dir = open_with_limits::<Digests, _>(layout, format, self.limits).ok()?;
            Some(dir.storage().clone())
        });
        found
    }
}

/// Returns the records without exact repeats, or `None` unless each continues the previous one.
fn history_of(log: &[Entry]) -> Option<Vec<Entry>> {
    let mut history: Vec<Entry> = Vec::new();
    for entry in log {
        let last = history.last().map_or(Zxid::ZERO, |it| it.zxid);
        let next_epoch = Zxid::new(Epoch(last.epoch().0 + 1), 1);
        if [Zxid(last.0 + 1), next_epoch].contains(&entry.zxid) {
            history.push(entry.clone());
        } else if !history.contains(entry) {
            return None;
        }
    }
    Some(history)
}
