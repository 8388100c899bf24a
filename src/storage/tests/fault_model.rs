//! Disk fault injection for tests and simulations: failed calls, partial writes and power loss.
//!
//! This model is more hostile than real file systems:
//!
//! * Unflushed data may survive up to any byte, and any of its sectors may keep its old content.
//! * A directory entry is durable only after its directory is flushed. Any suffix of the unflushed
//!   directory changes may be lost.
//! * After one failed flush, a file is never flushed again, even if later flushes report success,
//!   because its pages are no longer marked dirty.

use crate::disk::Call;
use crate::format::SECTOR_BYTES;
use nix::errno::Errno;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The way in which a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The call fails and has no effect.
    Fails,
    /// The call takes effect but reports a failure.
    FailsLate,
    /// A write fails after this many bytes. Any other call fails and has no effect.
    Torn(usize),
}

/// Selects the calls that fail.
#[derive(Clone, Copy, Debug)]
pub enum Plan {
    /// No call fails.
    None,
    /// Only the call with this index fails. The first call has index 0.
    Once(usize, Fault),
    /// The call with this index fails, and all later calls fail without effect.
    Last(usize, Fault),
    /// The disk is full after this many bytes.
    Full(usize),
    /// Every call that opens a file fails with `EMFILE`.
    NoDescriptors,
}

/// A model of a disk that injects faults and tracks which changes are durable.
#[derive(Debug)]
pub struct Faults(Mutex<State>);

/// Maps each path to an index into the files. Strings compare several times faster than paths.
type Names = BTreeMap<OsString, usize>;

#[derive(Debug)]
struct State {
    plan: Plan,
    calls: usize,
    hit: bool,
    root: PathBuf,
    files: Vec<Content>,
    names: Names,
    durable_names: Names,
    /// The directory changes that are not yet durable, oldest first.
    pending: Vec<NameChange>,
}

#[derive(Clone, Debug, Default)]
struct Content {
    flushed: Vec<u8>,
    /// The changes since the last flush, oldest first.
    changes: Vec<Change>,
    /// Whether a flush has failed.
    lost: bool,
}

#[derive(Clone, Debug)]
enum Change {
    /// Writes bytes at an offset.
    Write(usize, Vec<u8>),
    Length(usize),
}

#[derive(Clone, Debug)]
enum NameChange {
    Link(PathBuf, usize),
    Unlink(PathBuf),
    Rename(PathBuf, PathBuf),
}

impl NameChange {
    fn dir(&self) -> Option<&Path> {
        match self {
            Self::Link(path, _) | Self::Unlink(path) | Self::Rename(path, _) => path.parent(),
        }
    }

    fn apply(&self, names: &mut Names) {
        match self {
            Self::Link(path, file) => {
                names.insert(path.into(), *file);
            }
            Self::Unlink(path) => {
                names.remove(path.as_os_str());
            }
            Self::Rename(from, to) => {
                if let Some(file) = names.remove(from.as_os_str()) {
                    names.insert(to.into(), file);
                }
            }
        }
    }
}

impl Faults {
    /// Creates the model for the directory `root`, whose current content counts as durable.
    pub fn new(root: &Path, plan: Plan) -> Self {
        let mut state = State {
            plan,
            calls: 0,
            hit: false,
            root: root.to_owned(),
            files: Vec::new(),
            names: BTreeMap::new(),
            durable_names: BTreeMap::new(),
            pending: Vec::new(),
        };
        let mut dirs = vec![root.to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in dir.read_dir().unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    dirs.push(path);
                    continue;
                }
                let flushed = fs::read(&path).unwrap();
                state.names.insert(path.into(), state.files.len());
                state.files.push(Content {
                    flushed,
                    ..Content::default()
                });
            }
        }
        state.durable_names = state.names.clone();
        Self(Mutex::new(state))
    }

    /// Switches to another plan and restarts the call count at 0.
    pub fn arm(&self, plan: Plan) {
        let mut state = self.0.lock().unwrap();
        state.plan = plan;
        state.calls = 0;
    }

    /// Returns whether any fault has been injected.
    pub fn is_hit(&self) -> bool {
        self.0.lock().unwrap().hit
    }

    /// Returns the number of calls under the current plan.
    pub fn calls(&self) -> usize {
        self.0.lock().unwrap().calls
    }

    pub(crate) fn call<T>(
        &self,
        call: Call<'_>,
        run: impl FnOnce(usize) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.0.lock().unwrap();
        let length = match call {
            Call::Write(_, _, bytes) => bytes.len(),
            _ => 0,
        };
        match state.fault(call, length) {
            None => {
                let done = run(length)?;
                state.record(call, length);
                Ok(done)
            }
            Some((fault, error)) => {
                state.hit = true;
                let done = match fault {
                    Fault::Fails => None,
                    Fault::FailsLate => Some(length),
                    Fault::Torn(at) => (length > 0).then_some(at.min(length)),
                };
                if let Some(done) = done {
                    run(done)?;
                    state.record(call, done);
                } else if let Call::Sync(path) = call {
                    let file = state.names[path.as_os_str()];
                    state.files[file].lost = true;
                }
                Err(error)
            }
        }
    }

    /// Simulates a power loss, and writes one possible resulting state to the directory `to`.
    ///
    /// `choose(n)` must return a number below `n`. If `holes` is true, unflushed sectors may be
    /// missing although later ones are present.
    pub fn power_cut(&self, choose: &mut dyn FnMut(usize) -> usize, holes: bool, to: &Path) {
        let state = self.0.lock().unwrap();
        let mut names = state.durable_names.clone();
        for change in &state.pending[..choose(state.pending.len() + 1)] {
            change.apply(&mut names);
        }
        for (path, file) in names {
            let to = to.join(Path::new(&path).strip_prefix(&state.root).unwrap());
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::write(to, state.files[file].left(choose, holes)).unwrap();
        }
    }
}

impl State {
    fn fault(&mut self, call: Call<'_>, length: usize) -> Option<(Fault, io::Error)> {
        let number = self.calls;
        self.calls += 1;
        let error = || io::Error::other("injected disk failure");
        match &mut self.plan {
            Plan::Once(at, fault) if number == *at => Some((*fault, error())),
            Plan::Last(at, fault) if number == *at => Some((*fault, error())),
            Plan::Last(at, _) if number > *at => Some((Fault::Fails, error())),
            Plan::NoDescriptors => match call {
                Call::Create(_) | Call::SetLength(..) | Call::SyncDir(_) => {
                    Some((Fault::Fails, Errno::EMFILE.into()))
                }
                Call::Write(..) | Call::Sync(_) | Call::Rename(..) | Call::Remove(_) => None,
            },
            Plan::None | Plan::Once(..) | Plan::Last(..) => None,
            Plan::Full(left) if length <= *left => {
                *left -= length;
                None
            }
            Plan::Full(left) => {
                let part = std::mem::take(left);
                Some((Fault::Torn(part), io::ErrorKind::StorageFull.into()))
            }
        }
    }

    fn record(&mut self, call: Call<'_>, length: usize) {
        match call {
            Call::Create(path) => match self.names.get(path.as_os_str()) {
                Some(file) => self.files[*file].changes.push(Change::Length(0)),
                None => {
                    let file = self.files.len();
                    self.files.push(Content::default());
                    self.change(NameChange::Link(path.to_owned(), file));
                }
            },
            Call::Write(path, offset, bytes) => {
                let change = Change::Write(offset as usize, bytes[..length].to_vec());
                self.file(path).changes.push(change);
            }
            Call::Sync(path) => self.file(path).flush(),
            Call::SetLength(path, length) => {
                let change = Change::Length(length as usize);
                self.file(path).changes.push(change);
            }
            Call::Rename(from, to) => {
                self.change(NameChange::Rename(from.to_owned(), to.to_owned()))
            }
            Call::Remove(path) => self.change(NameChange::Unlink(path.to_owned())),
            Call::SyncDir(dir) => {
                let (now, later) = std::mem::take(&mut self.pending)
                    .into_iter()
                    .partition(|change| change.dir() == Some(dir));
                self.pending = later;
                let now: Vec<NameChange> = now;
                for change in now {
                    change.apply(&mut self.durable_names);
                }
            }
        }
    }

    fn file(&mut self, path: &Path) -> &mut Content {
        &mut self.files[self.names[path.as_os_str()]]
    }

    fn change(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.pending.push(change);
    }
}

impl Content {
    fn flush(&mut self) {
        if !self.lost {
            for change in self.changes.drain(..) {
                change.apply(&mut self.flushed, change.size());
            }
        }
    }

    /// Returns one possible content of the file after a power loss.
    fn left(&self, choose: &mut dyn FnMut(usize) -> usize, holes: bool) -> Vec<u8> {
        let mut left = self.flushed.clone();
        // The power fails during one of the changes, or after all of them.
        let whole = choose(self.changes.len() + 1);
        for change in &self.changes[..whole] {
            change.apply(&mut left, change.size());
        }
        if let Some(change) = self.changes.get(whole) {
            change.apply(&mut left, choose(change.size() + 1));
        }
        for (number, sector) in left.chunks_mut(SECTOR_BYTES).enumerate().filter(|_| holes) {
            let before = self
                .flushed
                .get(number * SECTOR_BYTES..)
                .unwrap_or_default();
            if !before.starts_with(sector) && choose(2) == 0 {
                let kept = before.len().min(sector.len());
                sector.fill(0);
                sector[..kept].copy_from_slice(&before[..kept]);
            }
        }
        left
    }
}

impl Change {
    /// Returns the number of steps in which the change can be interrupted.
    fn size(&self) -> usize {
        match self {
            Self::Write(_, bytes) => bytes.len(),
            Self::Length(_) => 1,
        }
    }

    /// Applies the first `parts` steps of the change.
    fn apply(&self, file: &mut Vec<u8>, parts: usize) {
        match self {
            _ if parts == 0 => {}
            Self::Write(offset, bytes) => {
                file.resize(file.len().max(offset + parts), 0);
                file[*offset..][..parts].copy_from_slice(&bytes[..parts]);
            }
            Self::Length(length) => file.resize(*length, 0),
        }
    }
}
