//! Disk fault injection for tests and simulations: failed calls, partial writes and power loss.
//!
//! The calls go to real files. A [`FileSystem`] mirrors them, and tracks which are durable.

use crate::disk::Call;
use crate::log::format::SECTOR_BYTES;
use crate::testing::file_system::{FileOp, FileSystem};
use keepright_platform::errors::OsError;
use std::cell::Cell;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

/// The content of an unreadable sector. It moves with the file, and disappears if it is
/// overwritten. Its bytes differ, because clients write values that repeat one byte.
const BAD_SECTOR: [u8; SECTOR_BYTES] = {
    let mut bytes = [0xba; SECTOR_BYTES];
    bytes[SECTOR_BYTES - 1] = 0xd5;
    bytes
};

thread_local! {
    /// Whether this thread has created a bad sector. On any other thread, its content is just data.
    static HAS_BAD_SECTORS: Cell<bool> = const { Cell::new(false) };
}

/// Changes the content of a file so that this thread cannot read the sector that contains `offset`.
pub fn break_sector(content: &mut Vec<u8>, offset: usize) {
    HAS_BAD_SECTORS.set(true);
    let start = offset - offset % SECTOR_BYTES;
    let end = start + SECTOR_BYTES;
    content.resize(content.len().max(end), 0);
    content[start..end].copy_from_slice(&BAD_SECTOR);
}

/// Fails like a disk if the result of an aligned read includes a bad sector.
pub(crate) fn check_sectors(bytes: &[u8]) -> io::Result<()> {
    if HAS_BAD_SECTORS.get() && bytes.chunks(SECTOR_BYTES).any(|it| it == BAD_SECTOR) {
        return Err(OsError::Device.into());
    }
    Ok(())
}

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
    /// The disk is full when its files have grown by this many bytes.
    Full(usize),
    /// Every call that opens a file fails with `EMFILE`.
    NoDescriptors,
}

/// A model of a disk that injects faults and tracks which changes are durable.
#[derive(Debug)]
pub struct Faults(Mutex<State>);

#[derive(Debug)]
struct State {
    plan: Plan,
    calls: usize,
    hit: bool,
    root: PathBuf,
    files: FileSystem,
}

impl Faults {
    /// Creates the model for the directory `root`, whose current content counts as durable.
    pub fn new(root: &Path, plan: Plan) -> Self {
        let mut state = State {
            plan,
            calls: 0,
            hit: false,
            root: root.to_owned(),
            files: FileSystem::default(),
        };
        let mut dirs = vec![root.to_owned()];
        while let Some(dir) = dirs.pop() {
            for entry in dir.read_dir().unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    dirs.push(path);
                    continue;
                }
                state.files.set(&path, Some(fs::read(&path).unwrap()));
            }
        }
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
                } else {
                    state.files.apply(&FileOp::Failed(Box::new(call.into())));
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
        for (path, bytes) in state.files.sample_power_loss(choose, holes) {
            let to = to.join(path.strip_prefix(&state.root).unwrap());
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::write(to, bytes).unwrap();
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
                Call::Create(_) | Call::CreateNew(_) | Call::SetLength(..) | Call::SyncDir(_) => {
                    Some((Fault::Fails, OsError::TooManyFiles.into()))
                }
                Call::Write(..) | Call::Sync(_) | Call::Rename(..) | Call::Remove(_) => None,
            },
            Plan::None | Plan::Once(..) | Plan::Last(..) => None,
            Plan::Full(left) => {
                let Call::Write(path, offset, _) = call else {
                    return None;
                };
                let existing = path.metadata().map_or(0, |file| file.len());
                let allocated = existing.saturating_sub(offset) as usize;
                let fitting = left.saturating_add(allocated);
                *left = left.saturating_sub(length.saturating_sub(allocated));
                (length > fitting)
                    .then(|| (Fault::Torn(fitting), io::ErrorKind::StorageFull.into()))
            }
        }
    }

    /// Mirrors a call that took effect. Of a write, only `length` bytes did.
    fn record(&mut self, call: Call<'_>, length: usize) {
        let done = match call {
            Call::Write(path, offset, bytes) => Call::Write(path, offset, &bytes[..length]),
            other => other,
        };
        self.files.apply(&done.into());
    }
}
