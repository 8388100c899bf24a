//! Reads earlier transactions and trees from the retained files of a running server.
//!
//! A reader never delays a purge. Instead, it follows the files that a purge renames, and pins
//! those that it needs, so that they stay readable after their removal. It checks that each
//! transaction directly follows the previous one, and fails at any gap.
//! It reads only up to a zxid that is committed and durable, so a concurrent truncation cannot
//! affect it.
//!
//! Spec: `spec/server/history.md`.

mod changes;
mod point;
#[cfg(test)]
mod tests;
mod transfer;

pub use crate::retention::Start;
pub use changes::{Depth, Scope};
pub use point::Point;
pub use transfer::receive_subtree;

use crate::directory::layout::{Layout, file_name};
use crate::disk::files;
use crate::error::StorageError;
use crate::inspect::dump::date;
use crate::log::log_reader::{Bounds, LogReader, Part};
use crate::metadata::{self, Metadata};
use crate::recovery::sequence::follows;
use crate::retention::retired;
use crate::retention::{AllFiles, unix_ms};
use crate::snapshots::compress;
use crate::zookeeper::ZooKeeperCodec;
use keepright_data::jute;
use keepright_data::znode::Txn;
use keepright_types::Zxid;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use transfer::Sender;

/// The amount by which the clock of a client may be ahead, in milliseconds.
const MAX_CLOCK_LEAD_MS: i64 = 5000;
/// The number of logs that one reader opens in advance.
const MAX_OPEN_LOGS: usize = 64;

/// The reason why a part of the history cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum PastError {
    /// A file cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The point is before the start of the history.
    #[error(
        "{0} has been purged: the history of this server starts at {1}; use a later point, or a backup"
    )]
    Purged(Point, Start),
    /// The point is after this last zxid.
    #[error("{0} is in the future: the history of this server ends at zxid {end:#x}", end = .1.0)]
    Future(Point, Zxid),
    /// No transaction has this zxid. The second one is the last before it.
    #[error(
        "no transaction has the zxid {:#x}, and the last one before it is {:#x}; check the number",
        .0.0, .1.0
    )]
    Unknown(Zxid, Zxid),
    /// Transactions are missing.
    #[error(
        "this server lacks the history after zxid {:#x}, because {cause}; it continues at zxid {:#x}",
        after.0, resume.0
    )]
    Gap {
        /// The last transaction before the gap.
        after: Zxid,
        /// The next snapshot, or the end of the history.
        resume: Zxid,
        /// The reason, which names a corrupt file.
        cause: String,
    },
    /// The only snapshot before the point has some of the changes up to this zxid.
    #[error("the history starts with a fuzzy snapshot of ZooKeeper: choose zxid {:#x} or a later one", .0.0)]
    Fuzzy(Zxid),
    /// The recipient of a subtree has failed.
    #[error("cannot send the subtree: {0}")]
    Stream(#[from] io::Error),
    /// The directory has no committed snapshot.
    #[error("this server has no history at the moment: try again, or try another server")]
    Empty,
}

impl std::fmt::Display for Start {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "zxid {:#x} ({})", self.zxid.0, date(self.time))
    }
}

/// A position in the history.
#[derive(Clone, Copy, Debug)]
pub struct Cursor {
    /// The zxid up to which all transactions have been read.
    pub zxid: Zxid,
    /// The offset of that transaction in its log, which saves a search.
    offset: Option<usize>,
}

impl Cursor {
    /// Returns the position after `zxid`.
    pub fn after(zxid: Zxid) -> Self {
        Self { zxid, offset: None }
    }
}

/// An open file with its path and its length.
type Opened = (PathBuf, (files::ReadAt, usize));

/// A listing of the retained files.
pub struct Past {
    /// The earliest state that can be read.
    pub start: Start,
    end: Zxid,
    snapshots: Vec<(Zxid, PathBuf)>,
    logs: Vec<(Zxid, PathBuf)>,
    metadata: Metadata,
    layout: Layout,
}

impl Past {
    /// Lists the history up to `end`, which must be committed, and durable in this directory.
    ///
    /// # Errors
    /// Fails if the directory cannot be read, or if a snapshot from the leader replaces it.
    pub fn open(layout: &Layout, end: Zxid) -> Result<Self, PastError> {
        let AllFiles {
            mut snapshots,
            logs,
            ..
        } = AllFiles::list(layout)?;
        let metadata = metadata::read(layout)?.unwrap_or_default();
        let start = Start::of(&snapshots).filter(|it| it.zxid <= end && !metadata.is_replacing);
        let start = start.ok_or(PastError::Empty)?;
        snapshots.retain(|(zxid, _)| *zxid >= start.zxid);
        Ok(Self {
            start,
            end,
            snapshots,
            logs,
            metadata,
            layout: layout.clone(),
        })
    }

    /// Returns the new path of a listed file, if a purge has retired it since.
    fn renamed(&self, file: &Path) -> Option<PathBuf> {
        let name = file_name(file);
        let listed = AllFiles::list(&self.layout).ok()?;
        let renamed = (listed.retired()).find(|it| retired::original_name(it) == name);
        renamed.map(Path::to_owned)
    }

    /// Opens and pins a listed file under its current name.
    fn open_file(&self, listed: &Path) -> io::Result<Opened> {
        let open = |path: &Path| Ok((path.to_owned(), files::open_pinned(path)?));
        open(listed).or_else(|error| open(&self.renamed(listed).ok_or(error)?))
    }

    /// Converts a point to a zxid. A time stands for the state before the first later transaction.
    ///
    /// # Errors
    /// Fails if the point is outside the history, or if the log around that time is unreadable.
    pub fn resolve(&self, point: Point) -> Result<Zxid, PastError> {
        let latest = unix_ms(SystemTime::now()) + MAX_CLOCK_LEAD_MS;
        let zxid = match point {
            Point::Now => Some(self.end),
            Point::Zxid(zxid) if zxid <= self.end => Some(zxid),
            Point::Time(time) if time <= latest => self.zxid_at(time)?,
            Point::Zxid(_) | Point::Time(_) => return Err(PastError::Future(point, self.end)),
        };
        let retained = zxid.filter(|zxid| *zxid >= self.start.zxid);
        retained.ok_or(PastError::Purged(point, self.start))
    }

    /// Returns the last zxid up to `time`, or `None` if that may be before the start.
    fn zxid_at(&self, time: i64) -> Result<Option<Zxid>, PastError> {
        let is_early = |(first, path): &&(Zxid, PathBuf)| {
            (self.start.zxid..=self.end).contains(first)
                && (first_time(path).or_else(|| first_time(&self.renamed(path)?)))
                    .is_some_and(|it| it <= time)
        };
        let mut found = self.logs.iter().rfind(is_early).map(|(first, _)| *first);
        loop {
            let from = found.unwrap_or(self.start.zxid);
            let read = self.read(&mut Cursor::after(from), self.end, &mut |zxid, txn| {
                // A transaction without a time does not show that the history reaches back far
                // enough.
                if txn.time != 0 && txn.time <= time {
                    found = Some(zxid);
                }
                txn.time <= time
            });
            match read {
                Err(PastError::Gap { resume, .. })
                    if resume > from && self.was_written_by(resume, time) =>
                {
                    found = Some(resume);
                }
                read => break read?,
            }
        }
        let is_covered = self.start.time <= time || self.start.zxid == Zxid::ZERO;
        Ok(found.or(is_covered.then_some(self.start.zxid)))
    }

    /// Returns whether a snapshot with this zxid existed at `time`.
    fn was_written_by(&self, zxid: Zxid, time: i64) -> bool {
        let file = self.snapshots.iter().find(|it| it.0 == zxid);
        let written = file.and_then(|(_, path)| path.metadata().ok()?.modified().ok());
        written.is_some_and(|it| unix_ms(it) <= time)
    }

    /// Passes the transactions after `cursor` and up to `through` to `visit`, until that returns
    /// false. Advances the cursor.
    ///
    /// # Errors
    /// Fails at the first transaction that is missing or unreadable.
    pub fn read(
        &self,
        cursor: &mut Cursor,
        through: Zxid,
        visit: &mut dyn FnMut(Zxid, &Txn) -> bool,
    ) -> Result<(), PastError> {
        self.read_with(BTreeMap::new(), cursor, through, visit)
    }

    /// Like [`Self::read`]. `opened` has the logs that are already open, by their index.
    fn read_with(
        &self,
        mut opened: BTreeMap<usize, Opened>,
        cursor: &mut Cursor,
        through: Zxid,
        visit: &mut dyn FnMut(Zxid, &Txn) -> bool,
    ) -> Result<(), PastError> {
        let through = through.min(self.end);
        let from = self.resolve(Point::Zxid(cursor.zxid))?;
        if from >= through {
            return Ok(());
        }
        let base = self.snapshots.iter().rfind(|(zxid, _)| *zxid <= from);
        let mut last = base.map_or(self.start.zxid, |(zxid, _)| *zxid);
        // A corrupt record may have been the last of its epoch, which the zxids would not show.
        let mut is_interrupted = false;
        // The first invalid bytes after `last`.
        let mut flaw = None;
        let codec = ZooKeeperCodec::default();
        let first = self.logs.iter().rposition(|(zxid, _)| *zxid <= from);
        for (index, (_, path)) in self.logs.iter().enumerate().skip(first.unwrap_or(0)) {
            let bounds = self.metadata.log_bounds().of_log(&self.logs, index);
            let (path, file) = match opened
                .remove(&index)
                .map_or_else(|| self.open_file(path), Ok)
            {
                Err(_) if !files::exists(path) => break,
                Err(error) if files::is_media_error(&error) => {
                    flaw = Some(format!("{} is unreadable ({error})", file_name(path)));
                    is_interrupted = true;
                    continue;
                }
                result => result.map_err(StorageError::io("read", path))?,
            };
            let path = &path;
            let mut log = LogReader::of_file(path, file, &codec, bounds);
            if let Some(offset) = cursor.offset.filter(|_| Some(index) == first) {
                log.skip_to(offset, from);
            }
            // The rest of a retired log may never have been committed.
            let end = retired::end(path).unwrap_or(Zxid(u64::MAX));
            while last < end
                && let Some(part) = log.next()?
            {
                let (bytes, entry) = match part {
                    Part::Record(_, entry) if entry.zxid > end => break,
                    Part::Record(bytes, entry) => (bytes, entry),
                    Part::Torn { offset, problem }
                    | Part::Corrupt {
                        offset, problem, ..
                    } => {
                        is_interrupted |= matches!(part, Part::Corrupt { .. });
                        let name = file_name(path);
                        flaw.get_or_insert(format!(
                            "{name} is corrupt at offset {offset} ({problem})"
                        ));
                        continue;
                    }
                };
                let zxid = entry.zxid;
                let is_successor = zxid.0.checked_sub(1) == Some(last.0);
                // ZooKeeper repeats some records, and logs an unparsed request with the counter 0.
                if zxid <= last || zxid.counter() == 0 && !is_successor {
                    is_interrupted &= zxid != last;
                    continue;
                }
                let is_next = is_successor
                    || !is_interrupted
                        && follows(
                            last,
                            zxid,
                            log.start,
                            &self.metadata.lineage,
                            &self.snapshots,
                        );
                if zxid > from && !is_next {
                    return Err(self.gap(last, flaw));
                }
                if zxid > through {
                    *cursor = Cursor::after(through);
                    return Ok(());
                }
                last = zxid;
                is_interrupted = false;
                flaw = None;
                if zxid > from {
                    *cursor = Cursor {
                        zxid,
                        offset: Some(bytes.start),
                    };
                    if !visit(zxid, &entry.txn) || zxid == through {
                        return Ok(());
                    }
                }
            }
        }
        Err(self.gap(last, flaw))
    }

    fn gap(&self, after: Zxid, flaw: Option<String>) -> PastError {
        let next = self.snapshots.iter().find(|(zxid, _)| *zxid > after);
        let resume = next.map_or(self.end, |(zxid, _)| *zxid);
        let is_replaced = self
            .snapshots
            .iter()
            .any(|it| it.0 < after && retired::end(&it.1) == Some(after));
        let cause = match flaw {
            Some(flaw) => flaw,
            None if is_replaced => "it has caught up from a snapshot".to_owned(),
            None => "a log was purged or lost".to_owned(),
        };
        PastError::Gap {
            after,
            resume,
            cause,
        }
    }

    /// Writes the data from which [`receive_subtree`] rebuilds a tree with the znode at `path`, its
    /// ancestors, and its descendants down to `depth`. It may have other znodes. The children of a
    /// znode count in its stat only if they are included. The memory does not grow with the subtree.
    ///
    /// # Errors
    /// Fails if the exact state at that point cannot be rebuilt.
    pub fn send_subtree(
        &self,
        path: &str,
        at: Point,
        depth: Depth,
        out: &mut dyn io::Write,
    ) -> Result<(), PastError> {
        let zxid = self.resolve(at)?;
        let mut scope = Scope::new(path, depth);
        // The usage of a quota depends on znodes elsewhere.
        if Scope::new("/zookeeper", Depth::All).contains(path) {
            scope = Scope::new("/", Depth::All);
        }
        let (mut last, file) = self.base(zxid)?;
        // A slow recipient would give a purge the time to remove these logs.
        let first = self.logs.iter().rposition(|it| it.0 <= last).unwrap_or(0);
        let needed = self.logs.iter().enumerate().skip(first);
        let needed = needed
            .take_while(|(_, it)| it.0 <= zxid)
            .take(MAX_OPEN_LOGS);
        let logs = needed.filter_map(|(index, it)| Some((index, self.open_file(&it.1).ok()?)));
        let logs = logs.collect();
        let mut sender = Sender::start(out, last)?;
        let copy = |input: &mut dyn io::Read| {
            jute::snapshot::copy_part(input, |path| scope.needs(path), sender.snapshot())
        };
        compress::read(file, copy)?;
        let mut sent = Ok(());
        self.read_with(logs, &mut Cursor::after(last), zxid, &mut |zxid, txn| {
            last = zxid;
            if let Some(body) = scope.restrict(&txn.body) {
                sent = sender.transaction(zxid, Txn { body, ..*txn });
            }
            sent.is_ok()
        })?;
        sent?;
        // ZooKeeper reports the start of an epoch as its last zxid, although it logs nothing.
        if at == Point::Zxid(zxid) && last != zxid && zxid.counter() != 0 {
            return Err(PastError::Unknown(zxid, last));
        }
        Ok(sender.finish(last)?)
    }

    /// Opens the newest intact snapshot that has no change after `zxid`.
    fn base(&self, zxid: Zxid) -> Result<(Zxid, Box<dyn io::Read>), PastError> {
        let mut error = PastError::Empty;
        for (name, file) in self.snapshots.iter().rev().filter(|it| it.0 <= zxid) {
            let check = |input: &mut dyn io::Read| {
                jute::snapshot::last_change(input, *name).map_err(io::Error::other)
            };
            let open = || Ok(files::reader_of(self.open_file(file)?.1.0));
            let opened = open().and_then(|it| io::Result::Ok((it, open()?)));
            error = match opened.and_then(|(it, again)| Ok((compress::read(it, check)?, again))) {
                Ok((last_change, reader)) if last_change <= zxid => return Ok((*name, reader)),
                Ok((last_change, _)) => PastError::Fuzzy(last_change),
                Err(error) => {
                    let flaw = format!("{} is corrupt or unreadable ({error})", file_name(file));
                    self.gap(*name, files::exists(file).then_some(flaw))
                }
            };
        }
        Err(error)
    }
}

/// Returns the time of the first transaction in a log that has one.
fn first_time(log: &Path) -> Option<i64> {
    let codec = ZooKeeperCodec::default();
    let mut log = LogReader::open(log, &codec, Bounds::default()).ok()?;
    loop {
        match log.next().ok()?? {
            Part::Record(_, entry) if entry.txn.time == 0 => {}
            Part::Record(_, entry) => return Some(entry.txn.time),
            Part::Torn { .. } | Part::Corrupt { .. } => return None,
        }
    }
}
