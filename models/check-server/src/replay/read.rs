//! Reads one server's journal files in order, record by record.
//!
//! A corrupt record is an error and is never skipped. Only the last record of a file may be torn.
//! It is then dropped with a note.
//!
//! Spec: `spec/server/journal.md`.

use super::error::Error;
use keepright_service::journal::{
    ChainDigests, Frame, Header, MAGIC, read_frame, read_header, read_record,
};
use keepright_service::{Input, TreePayload};
use keepright_zab::History;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fmt, fs, io};

/// The location of a record.
pub struct Location {
    file: Rc<Path>,
    /// The number of the record in its file, starting at 1.
    record: u64,
    /// The offset in bytes.
    offset: usize,
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = self.file.display();
        let record = self.record;
        let offset = self.offset;
        write!(f, "{file}: record {record} at offset {offset}")
    }
}

/// A recorded input of the server.
pub struct JournalRecord {
    pub location: Location,
    /// The time on the server's clock, in nanoseconds since the Unix epoch.
    pub at: u64,
    pub input: Input,
    /// The digests that include this input, but not yet the outputs of this step.
    pub before: ChainDigests,
    /// The recorded digests, which include the outputs of this step.
    pub after: ChainDigests,
    /// Whether the file ends with this record.
    pub is_last: bool,
}

/// The journal of one server.
pub struct Journal {
    pub header: Header,
    waiting: VecDeque<PathBuf>,
    file: File,
    /// Harmless irregularities, for the report.
    pub notes: Vec<String>,
}

/// The file that is being read.
struct File {
    path: Rc<Path>,
    bytes: Vec<u8>,
    /// The offset of the next frame.
    offset: usize,
    record: u64,
    digests: ChainDigests,
}

/// Returns the directories that contain journals, searching `dir` and two levels below it. Returns
/// `dir` itself if there are none.
pub fn find(dir: &Path) -> Vec<PathBuf> {
    let found = find_within(dir, 2);
    if found.is_empty() {
        vec![dir.to_owned()]
    } else {
        found
    }
}

fn find_within(dir: &Path, levels: u32) -> Vec<PathBuf> {
    let mut entries = list(dir).unwrap_or_default();
    if entries.iter().any(|path| number(path).is_some()) {
        return vec![dir.to_owned()];
    }
    entries.retain(|path| levels > 0 && path.is_dir());
    let found = entries.iter().flat_map(|dir| find_within(dir, levels - 1));
    found.collect()
}

/// Returns the entries of a directory. Journal files are in the order in which they were written.
fn list(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(dir)?.map(|entry| Ok(entry?.path()));
    let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_cached_key(|path| (number(path), path.clone()));
    Ok(entries)
}

/// Parses the sequence number from the name of a journal file.
fn number(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    name.strip_prefix("journal.")?.parse().ok()
}

impl Journal {
    /// Opens the journal that a server has written to `dir`.
    pub fn open(dir: &Path) -> Result<Self, Error> {
        let entries = list(dir).map_err(|error| Error::Read(dir.to_owned(), error))?;
        let mut waiting = VecDeque::from(entries);
        waiting.retain(|path| number(path).is_some());
        let mut notes = Vec::new();
        while let Some(path) = waiting.pop_front() {
            if let Some((file, header)) = File::open(path, &mut notes)? {
                return Ok(Self {
                    header,
                    waiting,
                    file,
                    notes,
                });
            }
        }
        Err(Error::NoJournal(dir.to_owned()))
    }

    /// Returns the next record, or `None` at the end. The header can change when the record is a
    /// Start.
    pub fn next(&mut self) -> Result<Option<JournalRecord>, Error> {
        loop {
            if let Some(record) = self.file.next(&mut self.notes)? {
                return Ok(Some(record));
            }
            let Some(path) = self.waiting.pop_front() else {
                return Ok(None);
            };
            let Some((file, header)) = File::open(path, &mut self.notes)? else {
                continue;
            };
            let found = header.server();
            let expected = self.header.server();
            if found != expected {
                let path = file.path.to_path_buf();
                return Err(Error::MixedServers(path, found, expected));
            }
            (self.file, self.header) = (file, header);
        }
    }
}

fn is_valid(history: &History<TreePayload>) -> bool {
    let entries = history.entries().clone();
    let snapshot = history.snapshot().clone();
    History::<TreePayload>::from_parts(history.start(), entries, snapshot).is_some()
}

impl File {
    /// Opens a file. Returns `None` if its writer was interrupted before completing the header.
    fn open(path: PathBuf, notes: &mut Vec<String>) -> Result<Option<(Self, Header)>, Error> {
        let name = path.display();
        let bytes = fs::read(&path).map_err(|error| Error::Read(path.clone(), error))?;
        // The file may end anywhere, so only the bytes that exist are compared.
        if bytes.iter().zip(&MAGIC).any(|(a, b)| a != b) {
            return Err(Error::NotAJournal(path));
        }
        let location = format!("{name}: the header at offset {}", MAGIC.len());
        let (content, rest) = match bytes.get(MAGIC.len()..).map(read_frame) {
            Some(Frame::Complete { content, rest }) => (content, rest),
            None | Some(Frame::Torn) => {
                notes.push(format!(
                    "{name}: the server stopped before it wrote the header"
                ));
                return Ok(None);
            }
            Some(Frame::Corrupt(problem)) => return Err(Error::corrupt(location, problem)),
        };
        let header = read_header(content).map_err(|error| Error::other_build(location, error))?;
        let offset = bytes.len() - rest.len();
        let file = Self {
            path: path.into(),
            bytes,
            offset,
            record: 0,
            digests: ChainDigests::default(),
        };
        Ok(Some((file, header)))
    }

    fn next(&mut self, notes: &mut Vec<String>) -> Result<Option<JournalRecord>, Error> {
        let bytes = &self.bytes[self.offset..];
        if bytes.is_empty() {
            return Ok(None);
        }
        self.record += 1;
        let location = Location {
            file: Rc::clone(&self.path),
            record: self.record,
            offset: self.offset,
        };
        let (content, rest) = match read_frame(bytes) {
            Frame::Complete { content, rest } => (content, rest),
            Frame::Torn => {
                notes.push(format!(
                    "{location}: dropped a torn record, which the server did not finish writing"
                ));
                self.offset = self.bytes.len();
                return Ok(None);
            }
            Frame::Corrupt(problem) => return Err(Error::corrupt(location, problem)),
        };
        let record = read_record(content).map_err(|error| Error::other_build(&location, error))?;
        let at = record.at;
        let digests = record.digests;
        let input = record.input;
        let before = self.digests.after_input(at, record.bytes);
        if before.inputs != digests.inputs {
            return Err(Error::InputMismatch {
                location: location.to_string(),
                actual: before.inputs,
                recorded: digests.inputs,
            });
        }
        if matches!(input, Input::Start(_)) != (self.record == 1) {
            let problem = "exactly the first record of a file must be a start";
            return Err(Error::corrupt(location, problem));
        }
        if let Input::Start(storage) = &input
            && !is_valid(&storage.history)
        {
            let problem = "the initial history is out of order";
            return Err(Error::corrupt(location, problem));
        }
        self.digests = digests;
        self.offset = self.bytes.len() - rest.len();
        Ok(Some(JournalRecord {
            location,
            at,
            input,
            before,
            after: digests,
            is_last: rest.is_empty(),
        }))
    }
}
