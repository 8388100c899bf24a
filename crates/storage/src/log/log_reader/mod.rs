//! Reads a log file one record at a time, and continues after corrupt or unreadable parts.
//!
//! The reader's memory depends on the size of the longest record, and not on the size of the file.
//!
//! Spec: `spec/server/storage.md`, R4 and R7.

mod records;
mod salvage;
#[cfg(test)]
mod tests;
mod window;

use crate::directory::layout::zxid_of;
use crate::error::StorageError;
use crate::log::format::{Codec, HEADER, LogStart, Predecessor, RECORD_HEADER_BYTES};
use crate::retention::retired::original_name;
use keepright_types::Zxid;
use keepright_zab::{Entry, Payload};
use records::Tail;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use window::Window;

/// The facts that other files record about a log. The default assumes nothing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Bounds {
    /// The zxid up to which the history is known to have been durable.
    pub(crate) durable: Zxid,
    /// The zxid after which a hole counts as an interrupted write. Any other hole is corruption.
    pub(crate) holes_after: Option<Zxid>,
    /// The zxid in the name of the next log.
    pub(crate) next_log: Option<Zxid>,
}

impl Bounds {
    /// Returns these bounds for the log at `index` of `logs`.
    pub(crate) fn of_log(self, logs: &[(Zxid, PathBuf)], index: usize) -> Self {
        let next_log = logs.get(index + 1).map(|(first, _)| *first);
        Self { next_log, ..self }
    }
}

/// A part of a log file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Part<T> {
    /// A valid record, and the bytes that it occupies.
    Record(Range<usize>, Entry<T>),
    /// The remains of an interrupted write, which end the file. They were never acknowledged,
    /// because the flush comes after the complete write.
    Torn {
        offset: usize,
        problem: &'static str,
    },
    /// Bytes that were changed or lost after they were written.
    Corrupt {
        offset: usize,
        problem: &'static str,
        /// Whether these bytes show that they had at least one record.
        had_record: bool,
        /// Whether they end the file, and contain valid records that cannot be trusted.
        hides_records: bool,
    },
}

type Decode<'a, T> = Box<dyn Fn(&[u8]) -> io::Result<Entry<T>> + 'a>;

/// An open log file.
pub(crate) struct LogReader<'a, T> {
    path: &'a Path,
    file: Window,
    decode: Decode<'a, T>,
    bounds: Bounds,
    /// The offset of the next part, or `None` after the last one.
    offset: Option<usize>,
    /// The zxid of the last record, or the one before the zxid in the file's name.
    previous: Zxid,
    /// The offset at which the current run of trusted records ends.
    run_end: usize,
    /// The later runs, starting with the last. They are searched at the first corruption.
    runs: Option<Vec<Range<usize>>>,
    pub(crate) start: LogStart,
}

impl<'a, T> LogReader<'a, T> {
    pub(crate) fn open<P: Payload<Txn = T>>(
        path: &'a Path,
        codec: &'a impl Codec<P>,
        bounds: Bounds,
    ) -> Result<Self, StorageError> {
        Self::with_decoder(path, Box::new(|bytes| codec.decode_entry(bytes)), bounds)
    }

    /// Opens a file that has the framing of a log, with bodies that `decode` reads.
    pub(crate) fn with_decoder(
        path: &'a Path,
        decode: Decode<'a, T>,
        bounds: Bounds,
    ) -> Result<Self, StorageError> {
        let file = Window::open(path).map_err(StorageError::io("read", path))?;
        Ok(Self::of_window(path, file, decode, bounds))
    }

    /// Reads a log that is already open. It has `length` bytes.
    pub(crate) fn of_file<P: Payload<Txn = T>>(
        path: &'a Path,
        (file, length): (crate::disk::files::ReadAt, usize),
        codec: &'a impl Codec<P>,
        bounds: Bounds,
    ) -> Self {
        let decode = Box::new(|bytes: &[u8]| codec.decode_entry(bytes));
        Self::of_window(path, Window::new(file, length), decode, bounds)
    }

    fn of_window(path: &'a Path, mut file: Window, decode: Decode<'a, T>, bounds: Bounds) -> Self {
        let predecessor = Predecessor::from_header(file.get(0..HEADER.len()));
        let has_header = predecessor.is_some();
        let first = zxid_of(&original_name(path), "log.").unwrap_or_default();
        Self {
            path,
            decode,
            bounds,
            offset: Some(if has_header { HEADER.len() } else { 0 }),
            previous: Zxid(first.0.saturating_sub(1)),
            run_end: if has_header { file.length } else { 0 },
            runs: None,
            start: LogStart {
                first,
                predecessor: predecessor.unwrap_or_default(),
            },
            file,
        }
    }

    /// Returns the next part, or `None` at the end of the file.
    ///
    /// Fails if a record has a valid checksum but cannot be decoded, as one from a later version.
    /// Also fails after an I/O error that is not caused by the medium.
    pub(crate) fn next(&mut self) -> Result<Option<Part<T>>, StorageError> {
        let Some(offset) = self.offset.take() else {
            return Ok(None);
        };
        let part = match self.file.record_at(offset) {
            Some(body) if offset < self.run_end => self.on_record(offset, body).map(Some),
            _ => Ok(self.on_invalid_bytes(offset)),
        };
        match self.file.error.take() {
            Some(error) => Err(StorageError::io("read", self.path)(error)),
            None => part,
        }
    }

    /// Continues at `offset` if the record there has this zxid.
    pub(crate) fn skip_to(&mut self, offset: usize, zxid: Zxid) {
        if let Some(body) = self.file.record_at(offset)
            && (self.decode)(self.file.get(body)).is_ok_and(|entry| entry.zxid == zxid)
        {
            self.offset = Some(offset);
        }
    }

    /// Returns the bytes of the record that was returned last.
    pub(crate) fn bytes(&mut self, record: Range<usize>) -> &[u8] {
        self.file.get(record)
    }

    fn on_record(&mut self, offset: usize, body: Range<usize>) -> Result<Part<T>, StorageError> {
        let end = body.end + 1;
        let entry = (self.decode)(&self.file.get(offset..end)[RECORD_HEADER_BYTES..][..body.len()]);
        let entry = entry.map_err(|error| StorageError::corrupt(self.path, offset, error))?;
        self.offset = Some(end);
        self.previous = entry.zxid;
        Ok(Part::Record(offset..end, entry))
    }

    fn on_invalid_bytes(&mut self, offset: usize) -> Option<Part<T>> {
        let file = &mut self.file;
        let torn = |problem| Some(Part::Torn { offset, problem });
        let is_unflushed = self
            .bounds
            .holes_after
            .is_some_and(|it| it <= self.previous);
        let tail = file.tail(offset);
        if tail == Tail::Clean {
            return None;
        }
        let rest = offset..file.content_end(offset);
        let problem = match tail {
            Tail::Corrupt(_) if is_unflushed && file.has_hole(offset) => {
                return torn("a sector is missing");
            }
            Tail::Corrupt(problem) => problem,
            Tail::Torn(problem) if is_unflushed || file.find_record(rest.clone()).is_none() => {
                return torn(problem);
            }
            // The valid record is probably a client's value, so it is not used.
            Tail::Torn(_) | Tail::Clean => {
                self.runs = Some(Vec::new());
                "the record is incomplete, but it overlaps a valid record"
            }
        };
        // While a running server overwrites preallocated zeros, a reader can see later bytes before
        // earlier ones.
        file.refresh();
        if offset < self.run_end && file.record_at(offset).is_some() {
            return torn("the record is being written");
        }
        let zxid_in = |body: &[u8]| Some((self.decode)(body).ok()?.zxid);
        let search = || salvage::trusted_runs(file, offset, self.previous, self.bounds, &zxid_in);
        let run = self.runs.get_or_insert_with(search).pop();
        let hides_records = run.is_none() && file.find_record(rest).is_some();
        let had_record = match run {
            Some(run) => {
                self.offset = Some(run.start);
                self.run_end = run.end;
                run.start > HEADER.len()
            }
            None => file.was_record(offset.max(HEADER.len())) || hides_records,
        };
        Some(Part::Corrupt {
            offset,
            problem,
            had_record,
            hides_records,
        })
    }
}

/// Returns the offset at which the transactions above `zxid` start in a log file, or `None` if all
/// of its transactions are above `zxid`.
pub(crate) fn end_of<P: Payload>(
    path: &Path,
    codec: &impl Codec<P>,
    zxid: Zxid,
) -> Result<Option<u64>, StorageError> {
    let bounds = Bounds {
        durable: Zxid(u64::MAX),
        ..Bounds::default()
    };
    let mut log = LogReader::open(path, codec, bounds)?;
    let mut end = None;
    while let Some(part) = log.next()? {
        match part {
            Part::Record(_, entry) if entry.zxid > zxid => break,
            Part::Record(bytes, _) => end = Some(bytes.end as u64),
            Part::Torn { .. } | Part::Corrupt { .. } => {}
        }
    }
    Ok(end)
}
