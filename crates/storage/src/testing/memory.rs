//! Runs the storage code on a [`FileSystem`] in memory, and records its file operations.
//!
//! Spec: `spec/verification/disk-model.md`.

use crate::disk::Call;
use crate::testing::file_system::{FileOp, FileSystem};
use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::path::Path;

thread_local! {
    static MEMORY: RefCell<Option<Memory>> = const { RefCell::new(None) };
}

/// A file system that replaces the real one for one thread.
pub struct Memory {
    /// The files, including all changes so far.
    pub files: FileSystem,
    /// The operations so far, in order.
    pub operations: Vec<FileOp>,
    /// The index of the operation that fails.
    failing: Option<usize>,
    /// The limit on the total length of all files.
    pub(crate) capacity: Option<usize>,
}

impl Memory {
    /// Calls `run` while `files` replaces the real file system. The operation with the index
    /// `failing` reports an I/O error and has no effect.
    pub fn run<T>(files: FileSystem, failing: Option<usize>, run: impl FnOnce() -> T) -> (T, Self) {
        MEMORY.set(Some(Self {
            files,
            operations: Vec::new(),
            failing,
            capacity: None,
        }));
        let result = run();
        (result, MEMORY.take().expect("calls are not nested"))
    }

    /// Limits the capacity for the rest of this [`Self::run`], so that `free_bytes` are free.
    pub fn fill(free_bytes: usize) {
        with(|memory| memory.capacity = Some(memory.files.used_bytes() + free_bytes));
    }

    /// Returns the number of operations in the current [`Self::run`].
    pub fn operation_count() -> usize {
        with(|memory| memory.operations.len()).unwrap_or(0)
    }

    pub(crate) fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.files.read(path).ok_or(ErrorKind::NotFound.into())
    }

    /// Performs a call, or fails as the operating system would.
    pub(crate) fn call(&mut self, call: Call<'_>) -> io::Result<()> {
        let files = &self.files;
        let is_found = match call {
            Call::CreateNew(path) if files.exists(path) => {
                return Err(ErrorKind::AlreadyExists.into());
            }
            Call::Create(path) | Call::CreateNew(path) => {
                path.parent().is_some_and(|dir| files.is_dir(dir))
            }
            Call::SyncDir(dir) => files.is_dir(dir),
            Call::Write(path, ..)
            | Call::Sync(path)
            | Call::SetLength(path, _)
            | Call::Rename(path, _)
            | Call::Remove(path) => files.exists(path),
        };
        if !is_found {
            return Err(ErrorKind::NotFound.into());
        }
        if let (Call::Write(path, offset, bytes), Some(capacity)) = (call, self.capacity) {
            let max_length = self.read(path)?.len() + capacity - files.used_bytes();
            let fitting = max_length.saturating_sub(offset as usize);
            if fitting < bytes.len() {
                self.perform(Call::Write(path, offset, &bytes[..fitting]).into())?;
                return Err(ErrorKind::StorageFull.into());
            }
        }
        self.perform(call.into())
    }

    pub(crate) fn perform(&mut self, mut operation: FileOp) -> io::Result<()> {
        let mut result = Ok(());
        if self.failing == Some(self.operations.len()) {
            operation = FileOp::Failed(Box::new(operation));
            result = Err(io::Error::other("injected disk failure"));
        }
        self.files.apply(&operation);
        self.operations.push(operation);
        result
    }
}

/// Calls `run` with this thread's file system in memory. Returns `None` if it has none.
pub(crate) fn with<T>(run: impl FnOnce(&mut Memory) -> T) -> Option<T> {
    MEMORY.with_borrow_mut(|memory| memory.as_mut().map(run))
}
