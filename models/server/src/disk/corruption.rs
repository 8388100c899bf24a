//! Corruption of the files of a server that is down. Unlike a power loss, it affects durable data.

use crate::disk::bounds::Corruptions;
use crate::disk::metadata;
use crate::disk::model::{Model, file_name};
use crate::disk::payload::{LOG_HEADER_BYTES, RECORD_BYTES};
use crate::disk::state::{Corruption, Duty, Kind, State};
use keepright_storage::Codec;
use keepright_storage::testing::{FileOp, FileSystem, log_file};
use keepright_types::{Epoch, Zxid};
use std::path::Path;

const SECTOR_BYTES: usize = 512;
/// The offset of the body in a record.
const BODY_OFFSET: usize = 12;
/// The offsets of a byte in each field of a record: its checksum, length, body and end marker.
const RECORD_FIELDS: [usize; 4] = [7, 11, 23, RECORD_BYTES - 1];
/// The offsets of the high bytes of a record's header. A changed bit there makes the checksum
/// impossible, moves the end of the record beyond the file, or moves it into the body.
const HIGH_BYTES: [usize; 3] = [3, 8, 10];

impl Model {
    /// Returns the corruption that can occur in `state`.
    pub(crate) fn corruptions(&self, state: &State) -> Vec<Corruption> {
        let files = &state.files;
        let mut all = Vec::new();
        let mut add = |path: &Path, kind, duty| {
            let path = path.into();
            all.push(Corruption { path, kind, duty });
        };
        // A power loss may have torn the copy that the corruption leaves.
        let copies = self.metadata_paths();
        let if_copy_remains = |lost: &Path, duty| {
            let mut others = copies.iter().filter(|path| !path.starts_with(lost));
            if others.any(|path| metadata::fields(files.read(path)).is_some()) {
                duty
            } else {
                Duty::StartAsNew
            }
        };
        for dir in &self.dirs {
            add(dir, Kind::LoseAll, if_copy_remains(dir, Duty::Detect));
        }
        add(&copies[0], Kind::LoseMetadata, Duty::StartAsNew);
        let logs = files.list(self.log_dir());
        let mut logs = logs.filter(|path| has_transactions(files, path));
        if let (Some(first), Some(_)) = (logs.next(), logs.next()) {
            add(first, Kind::LosePrefix, Duty::Detect);
        }
        let paths = self.dirs.iter().flat_map(|dir| files.list(dir));
        for path in paths.filter(|path| !file_name(path).ends_with(".tmp")) {
            let name = file_name(path);
            let content = files.read(path).unwrap_or_default();
            let is_snapshot = name.starts_with("snapshot.");
            let is_epoch = name.ends_with("Epoch");
            let is_metadata = name.ends_with("meta");
            let duty = if is_metadata {
                if_copy_remains(path, Duty::Repair)
            } else if is_epoch || is_snapshot && self.has_two_snapshots(files) {
                Duty::Repair
            } else {
                Duty::Detect
            };
            add(path, Kind::Lose, duty);
            if self.bounds.options.corruption < Corruptions::All || content.is_empty() {
                continue;
            }
            if name.starts_with("log.") {
                for (kind, duty) in self.log_corruptions(state, path, &content) {
                    add(path, kind, duty);
                }
                continue;
            }
            // The checksum of a small file rejects these changes whatever the other files contain,
            // so they are not combined with interrupted writes.
            if !is_epoch && !is_metadata || state.expected.allowed.len() == 1 {
                let used = content.iter().rposition(|byte| *byte != 0).unwrap_or(0);
                add(path, Kind::Truncate(used / 2), duty);
                add(path, Kind::Flip(0), duty);
            }
            if is_epoch && let Some(earlier) = content[0].checked_sub(b'1') {
                add(path, Kind::Restore(Epoch(earlier.into())), Duty::Repair);
            }
            if path == copies[0]
                && duty == Duty::Repair
                && metadata::fields(Some(content)).is_some()
            {
                add(path, Kind::Foreign, Duty::Reject);
            }
        }
        if self.bounds.options.corruption == Corruptions::Unmarked {
            all.retain_mut(|corruption| self.without_mark(state, corruption));
        }
        all
    }

    /// Weakens the duty of `corruption` to what recovery can do without the durable end.
    /// Returns `false` if the specification requires nothing in that case.
    fn without_mark(&self, state: &State, corruption: &mut Corruption) -> bool {
        let name = file_name(&corruption.path);
        let kind = corruption.kind;
        let [reported] = &state.expected.allowed[..] else {
            return false;
        };
        if name.ends_with("meta") || name.ends_with("Epoch") || kind == Kind::LoseAll {
            return false;
        }
        let is_file = name.starts_with("log.") || name.starts_with("snapshot.");
        if is_file
            && matches!(kind, Kind::Lose | Kind::Truncate(_) | Kind::Zero(_))
            && corruption.duty != Duty::Repair
        {
            let mut files = state.files.clone();
            self.corrupt(&mut files, corruption);
            let first_of = |path: &Path| {
                let has_records = records(&files.read(path)?) > 0;
                let zxid = u64::from_str_radix(file_name(path).strip_prefix("log.")?, 16).ok()?;
                has_records.then_some(Zxid(zxid))
            };
            let logs = files.list(self.log_dir()).filter_map(first_of);
            let current = reported
                .lineage
                .last()
                .filter(|it| it.epoch == reported.current);
            let proven = logs
                .chain(self.snapshots(&files))
                .chain(current.map(|it| it.after));
            corruption.duty = Duty::DetectUpTo(proven.max().unwrap_or_default());
        }
        true
    }

    /// Returns whether there are two snapshots of the same history.
    fn has_two_snapshots(&self, files: &FileSystem) -> bool {
        let is_replacing =
            |path: &std::path::PathBuf| metadata::has_line(files.read(path), "replacing true");
        self.snapshots(files).len() > 1 && !self.metadata_paths().iter().any(is_replacing)
    }

    /// Returns the ways to corrupt the content of a log.
    fn log_corruptions(&self, state: &State, path: &Path, content: &[u8]) -> Vec<(Kind, Duty)> {
        let files = &state.files;
        let mut later = files.list(self.log_dir()).filter(|other| *other > path);
        let is_last = !later.any(|other| has_transactions(files, other));
        // The durable end is exact unless the power has failed, and it always covers the first
        // record of a log.
        let cut_at = |offset| {
            if state.expected.lost_power && is_last && offset >= LOG_HEADER_BYTES + RECORD_BYTES {
                Duty::DetectBelowMark
            } else {
                Duty::Detect
            }
        };
        let mut all = vec![
            (Kind::Truncate(0), Duty::Detect),
            (Kind::Flip(0), Duty::Detect),
        ];
        let end = LOG_HEADER_BYTES + records(content) * RECORD_BYTES;
        for start in (LOG_HEADER_BYTES..end).step_by(RECORD_BYTES) {
            let lengths = [start, start + RECORD_BYTES / 2];
            all.extend(lengths.map(|length| (Kind::Truncate(length), cut_at(length))));
            all.extend(RECORD_FIELDS.map(|field| (Kind::Flip(start + field), Duty::Detect)));
            // If no valid record follows, a long record and a torn tail look like one torn record.
            let next = start + RECORD_BYTES;
            let is_clean = next < end || content[next..].iter().all(|byte| *byte == 0);
            if is_clean && !state.expected.lost_power {
                all.extend(HIGH_BYTES.map(|field| (Kind::Flip(start + field), Duty::Detect)));
            }
            // Only the digests reveal a forged record, and only one that is replayed on a snapshot.
            let entry = self.format.decode_entry(&content[start + BODY_OFFSET..]);
            let snapshot = self
                .snapshots(files)
                .pop()
                .filter(|zxid| *zxid > Zxid::ZERO);
            if self.format.digests
                && snapshot.is_some()
                && entry.is_ok_and(|it| Some(it.zxid) > snapshot)
            {
                all.push((Kind::Forge(start), Duty::Detect));
            }
        }
        for (number, start) in (0..end).step_by(SECTOR_BYTES).enumerate() {
            all.push((Kind::Zero(number), cut_at(start)));
        }
        all
    }

    /// Corrupts the files.
    pub(crate) fn corrupt(
        &self,
        files: &mut FileSystem,
        Corruption { path, kind, .. }: &Corruption,
    ) {
        if self.bounds.options.corruption == Corruptions::Unmarked {
            for path in self.metadata_paths() {
                if let Some(changed) =
                    metadata::with_lines(files.read(&path), &["end 0", "snapshot 0"])
                {
                    files.set(&path, Some(changed));
                }
            }
        }
        let mut content = files.read(path).unwrap_or_default();
        match *kind {
            Kind::Foreign => {
                return files.set(path, metadata::with_lines(Some(content), &["pair 1"]));
            }
            Kind::LoseMetadata => {
                return self
                    .metadata_paths()
                    .iter()
                    .for_each(|path| files.set(path, None));
            }
            Kind::Forge(start) => {
                let entry = self.format.decode_entry(&content[start + BODY_OFFSET..]);
                let mut entry = entry.expect("only a valid record is forged");
                entry.txn ^= 2;
                let forged = log_file(&self.format, &[entry]);
                content[start..][..RECORD_BYTES].copy_from_slice(&forged[LOG_HEADER_BYTES..]);
            }
            Kind::Lose => return files.set(path, None),
            Kind::LosePrefix => {
                let all = files.list(&self.dirs[0]);
                let snapshots = all.filter(|path| file_name(path).starts_with("snapshot."));
                for snapshot in Vec::from_iter(snapshots.map(Path::to_owned)) {
                    files.set(&snapshot, None);
                }
                return files.set(path, None);
            }
            Kind::LoseAll => {
                // A power loss must not bring back a file whose removal was not flushed.
                files.apply(&FileOp::SyncDir(path.clone()));
                let lost = Vec::from_iter(files.list(path).map(Path::to_owned));
                return lost.iter().for_each(|path| files.set(path, None));
            }
            Kind::Restore(epoch) => return self.set_epoch(files, file_name(path), epoch),
            Kind::Truncate(length) => content.truncate(length),
            Kind::Flip(offset) => content[offset] ^= 1,
            Kind::Zero(number) => {
                let sector = content.chunks_mut(SECTOR_BYTES).nth(number);
                sector.unwrap_or_default().fill(0);
            }
        }
        files.set(path, Some(content));
    }
}

/// Returns whether `path` is a log with at least one record.
fn has_transactions(files: &FileSystem, path: &Path) -> bool {
    let name = file_name(path);
    let is_log = name.starts_with("log.") && !name.ends_with(".tmp");
    is_log && records(&files.read(path).unwrap_or_default()) > 0
}

/// Returns the number of records at the start of a log that have their end marker.
fn records(log: &[u8]) -> usize {
    let records = log.get(LOG_HEADER_BYTES..).unwrap_or_default();
    let records = records.as_chunks::<RECORD_BYTES>().0.iter();
    records.take_while(|record| record.ends_with(b"B")).count()
}
