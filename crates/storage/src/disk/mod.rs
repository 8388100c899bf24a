//! File system operations that survive a power loss.
//!
//! Each method returns only after its change is durable, unless its documentation states otherwise.
//! Every change is a single [`Call`], so tests can make any call fail or complete partially, and
//! can compute the states that a power loss may leave (`testing/file_system.rs`).
//!
//! The methods fail if a data directory or an open file was moved or replaced. See
//! [`crate::disk::identity`].
//!
//! Spec: `spec/server/storage.md`.

pub(crate) mod checksummed;
pub(crate) mod files;
pub(crate) mod identity;
pub(crate) mod other_processes;
pub(crate) mod space;
pub(crate) mod zstd;

use crate::disk::files::{OpenFile, in_memory};
use crate::disk::identity::ensure_same_file;
use crate::error::StorageError;
use crate::log::limits::Limits;
use crate::snapshots::pacing::{LogProgress, Pacer};
#[cfg(any(test, feature = "simulation"))]
use crate::testing::fault_model::Faults;
use keepright_platform::errors::OsError;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::ops::Range;
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

/// A large file is flushed each time this many bytes were written. A flush waits for all data that
/// the device has received, so without this limit a flush of the log could wait for a whole
/// snapshot.
const MAX_UNFLUSHED_BYTES: usize = 1 << 20;

/// Performs all changes to the data directories.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    /// The data directories, which must not be moved or replaced. They are held open, so that their
    /// inode numbers cannot be reused.
    pinned_dirs: Arc<[(PathBuf, File)]>,
    /// The log whose progress [paces](crate::snapshots::pacing) large files, and the factor for
    /// their pauses.
    pacing: Option<(LogProgress, usize)>,
    pub(crate) limits: Limits,
    /// The most that the files may take of each volume, if the [space](crate::disk::space) is
    /// monitored.
    pub(crate) max_volume_bytes: Option<u64>,
    #[cfg(any(test, feature = "simulation"))]
    pub(crate) faults: Option<Arc<Faults>>,
}

/// A system call that changes the disk.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(any(test, feature = "simulation")), allow(dead_code))] // Only tests read the fields.
pub(crate) enum Call<'a> {
    /// Creates an empty file, or empties an existing one.
    Create(&'a Path),
    /// Creates an empty file that must not exist yet.
    CreateNew(&'a Path),
    /// Writes bytes at an offset.
    Write(&'a Path, u64, &'a [u8]),
    Sync(&'a Path),
    SetLength(&'a Path, u64),
    Rename(&'a Path, &'a Path),
    Remove(&'a Path),
    SyncDir(&'a Path),
}

/// A target of a flush.
#[derive(Clone, Copy)]
enum FlushTarget<'a> {
    /// The content of an open file.
    Bytes(&'a OpenFile, &'a Path),
    /// The entries of a directory.
    Names(&'a Path),
}

impl Disk {
    /// Performs a call. For a write, `run` receives the number of bytes to write.
    #[cfg_attr(not(any(test, feature = "simulation")), allow(clippy::unused_self))]
    fn call<T: Default>(
        &self,
        call: Call<'_>,
        run: impl FnOnce(usize) -> io::Result<T>,
    ) -> io::Result<T> {
        in_memory!(|memory| memory.call(call).map(|()| T::default()));
        #[cfg(any(test, feature = "simulation"))]
        if let Some(faults) = &self.faults {
            return faults.call(call, run);
        }
        run(match call {
            Call::Write(_, _, bytes) => bytes.len(),
            _ => 0,
        })
    }

    /// Returns whether the disk is simulated. A simulated disk tracks flushes itself and only the
    /// server touches its files, so real flushes and identity checks are unnecessary.
    #[cfg_attr(not(any(test, feature = "simulation")), allow(clippy::unused_self))]
    fn is_simulated(&self) -> bool {
        in_memory!(|_| true);
        #[cfg(any(test, feature = "simulation"))]
        return self.faults.is_some();
        #[cfg(not(any(test, feature = "simulation")))]
        false
    }

    /// Flushes the content and the length of a file (`fdatasync`).
    fn flush(&self, file: &OpenFile, path: &Path) -> io::Result<()> {
        self.call(Call::Sync(path), |_| {
            self.if_real(|| file.file()?.sync_data())
        })
    }

    /// Performs a step that a simulated disk omits.
    fn if_real<E>(&self, step: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        if self.is_simulated() { Ok(()) } else { step() }
    }

    /// Returns a handle for writing large files in the background. It pauses up to `factor` times
    /// as long as it works, which leaves the device and the processor to other threads.
    pub(crate) fn paced(mut self, log: &LogProgress, factor: usize) -> Self {
        self.pacing = (!self.is_simulated()).then(|| (log.clone(), factor));
        self
    }

    /// Returns a handle that never pauses.
    pub(crate) fn unpaced(&self) -> Self {
        Self {
            pacing: None,
            ..self.clone()
        }
    }

    /// Pins the directories. Later operations fail if one of them is moved or replaced.
    pub(crate) fn pin_dirs(&mut self, dirs: &[PathBuf]) -> Result<(), StorageError> {
        in_memory!(|_| Ok(()));
        let open = |dir: &PathBuf| match keepright_platform::fs::open_dir(dir) {
            Ok(opened) => Ok((dir.clone(), opened)),
            Err(error) => Err(StorageError::io("open", dir)(error)),
        };
        self.pinned_dirs = dirs.iter().map(open).collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Fails if one of the pinned directories was moved or replaced.
    pub(crate) fn check_dirs(&self) -> Result<(), StorageError> {
        let mut pinned_dirs = self.pinned_dirs.iter();
        self.if_real(|| pinned_dirs.try_for_each(|(dir, opened)| ensure_same_file(dir, opened)))
    }

    /// Fails if the directory that contains `file` was moved or replaced since it was pinned.
    pub(crate) fn check_pinned(&self, file: &Path) -> Result<(), StorageError> {
        let mut pinned_dirs = self.pinned_dirs.iter();
        let pinned = pinned_dirs.find(|(dir, _)| file.parent() == Some(dir));
        pinned.map_or(Ok(()), |(dir, opened)| {
            self.if_real(|| ensure_same_file(dir, opened))
        })
    }

    /// Creates a directory and any missing parents.
    pub(crate) fn create_dir(&self, dir: &Path) -> Result<(), StorageError> {
        if files::is_dir(dir) || dir.as_os_str().is_empty() {
            return Ok(());
        }
        if let Some(above) = dir.parent() {
            self.create_dir(above)?;
        }
        match make_dir(dir) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(StorageError::io("create", dir)(error))
            }
            Ok(()) | Err(_) => self.sync_parent(dir),
        }
    }

    /// Makes the entries of a directory durable.
    pub(crate) fn sync_dir(&self, dir: &Path) -> Result<(), StorageError> {
        let sync = |_| self.if_real(|| keepright_platform::fs::sync_dir(dir));
        self.call(Call::SyncDir(dir), sync)
            .map_err(StorageError::io("flush", dir))
    }

    /// Writes a file atomically: writes and flushes a temporary file, renames it, and flushes the
    /// directory. A crash leaves either the old or the complete new file.
    pub(crate) fn write_file(
        &self,
        path: &Path,
        content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        self.check_pinned(path)?;
        let temporary = temporary(path);
        let written = self.fill(&temporary, content);
        let written =
            written.and_then(|file| self.flush_target(FlushTarget::Bytes(&file, &temporary)));
        let named = written.and_then(|()| self.rename(&temporary, path));
        named.inspect_err(|_| self.discard_temporary(&temporary))
    }

    /// Overwrites small files in place, which needs no free space. A power loss can tear them.
    /// Flushes them concurrently with each other and with `written`.
    pub(crate) fn overwrite_and_flush(
        &self,
        files: &[(PathBuf, Vec<u8>)],
        written: Option<(&OpenFile, &Path)>,
    ) -> Result<(), StorageError> {
        let mut all = Vec::from_iter(written.map(|(file, path)| (file.clone(), path)));
        let mut replaced = Vec::new();
        for (path, bytes) in files {
            match self.overwrite_unflushed(path, &OpenFile::default(), bytes)? {
                Some(file) => all.push((file, path)),
                None => replaced.push((path.as_path(), bytes.as_slice())),
            }
        }
        self.flush_files(&all)?;
        self.replace_files(&replaced)
    }

    /// Writes small files like [`Self::write_file`]. They are flushed concurrently, and get their
    /// names in the given order.
    pub(crate) fn replace_files(&self, files: &[(&Path, &[u8])]) -> Result<(), StorageError> {
        let temporaries = Vec::from_iter(files.iter().map(|(path, _)| temporary(path)));
        let pairs = || files.iter().zip(&temporaries);
        let replace = || {
            let mut written = Vec::new();
            for ((path, bytes), temporary) in pairs() {
                self.check_pinned(path)?;
                // If the flush of a leftover file has failed, a later flush would not help.
                self.remove(temporary)?;
                let file = self.fill(temporary, |file| file.write_all(bytes))?;
                written.push((file, temporary.as_path()));
            }
            self.flush_files(&written)?;
            drop(written);
            pairs().try_for_each(|((path, _), temporary)| self.rename(temporary, path))
        };
        replace().inspect_err(|_| temporaries.iter().for_each(|it| self.discard_temporary(it)))
    }

    fn flush_files(&self, files: &[(OpenFile, &Path)]) -> Result<(), StorageError> {
        let targets = files
            .iter()
            .map(|(file, path)| FlushTarget::Bytes(file, path));
        self.flush_together(&Vec::from_iter(targets))
    }

    /// Overwrites a small file in place without flushing it, and returns it. Reuses `open` if that
    /// is still the file at `path`.
    ///
    /// Returns `None` if the file must be [replaced](Self::replace_files), because it is missing,
    /// is read-only, has a bad block, or also belongs to another directory.
    pub(crate) fn overwrite_unflushed(
        &self,
        path: &Path,
        open: &OpenFile,
        bytes: &[u8],
    ) -> Result<Option<OpenFile>, StorageError> {
        self.check_pinned(path)?;
        let is_open = open.file().is_ok() && open.ensure_at(path).is_ok();
        let file = if is_open {
            Ok(open.clone())
        } else {
            OpenFile::open(path)
        };
        if let (Ok(file), Some(before)) = (file, files::length_if_unshared(path)) {
            let length = bytes.len() as u64;
            let mut written = self.write(&file, path, 0, bytes);
            if written.is_ok() && before > length {
                written = self.call(Call::SetLength(path, length), |_| {
                    file.file()?.set_len(length)
                });
            }
            if !written
                .as_ref()
                .is_err_and(|error| OsError::Device.matches(error))
            {
                return written
                    .map(|()| Some(file))
                    .map_err(StorageError::io("write", path));
            }
        }
        Ok(None)
    }

    /// Like [`Self::sync`], but concurrently flushes the directory entry of a file that was just
    /// [created](Self::create).
    pub(crate) fn sync_new(&self, file: &OpenFile, path: &Path) -> Result<(), StorageError> {
        let mut targets = vec![FlushTarget::Bytes(file, path)];
        targets.extend(path.parent().map(FlushTarget::Names));
        self.flush_together(&targets)?;
        self.check_file(file, path)
    }

    /// Creates and writes a file without the final flush.
    fn fill(
        &self,
        path: &Path,
        content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<OpenFile, StorageError> {
        let fill = || {
            let appender = Appender {
                disk: self,
                file: self.call(Call::Create(path), |_| Ok(create_private(path)?.into()))?,
                path,
                length: 0,
                unflushed: 0,
                resumed: None,
                pacer: self.pacing.as_ref().map(|(log, factor)| log.pacer(*factor)),
            };
            let mut buffer = BufWriter::with_capacity(1 << 18, appender);
            content(&mut buffer)?;
            buffer.flush()?;
            Ok(buffer.into_parts().0.file)
        };
        fill().map_err(StorageError::io("write", path))
    }

    fn flush_target(&self, target: FlushTarget<'_>) -> Result<(), StorageError> {
        match target {
            FlushTarget::Names(dir) => self.sync_dir(dir),
            FlushTarget::Bytes(file, path) => self
                .flush(file, path)
                .map_err(StorageError::io("write", path)),
        }
    }

    /// Flushes all targets, each on its own thread. A simulated disk flushes them sequentially, so
    /// that runs are reproducible.
    fn flush_together(&self, all: &[FlushTarget<'_>]) -> Result<(), StorageError> {
        if self.is_simulated() || all.len() == 1 {
            return all.iter().try_for_each(|target| self.flush_target(*target));
        }
        thread::scope(|scope| {
            let spawn = |target| scope.spawn(move || self.flush_target(target));
            let flushes: Vec<_> = all.iter().copied().map(spawn).collect();
            let mut results = flushes.into_iter().map(|flush| flush.join());
            results.try_for_each(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    /// Removes a temporary file after a failed write, so that it does not keep a full disk full. If
    /// the removal fails too, the next startup removes the file.
    fn discard_temporary(&self, temporary: &Path) {
        let _ = self.remove(temporary);
    }

    /// Renames a file within its directory.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        self.rename_unflushed(from, to)?;
        self.sync_parent(to)
    }

    /// Like [`Self::rename`], but the new name is durable only after [`Self::sync_dir`].
    pub(crate) fn rename_unflushed(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        self.call(Call::Rename(from, to), |_| {
            keepright_platform::fs::rename(from, to)
        })
        .map_err(StorageError::io("rename", from))
    }

    /// Removes a file if it exists.
    pub(crate) fn remove(&self, path: &Path) -> Result<(), StorageError> {
        self.check_pinned(path)?;
        match self.call(Call::Remove(path), |_| {
            keepright_platform::fs::remove_file(path)
        }) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(StorageError::io("remove", path)(error)),
            Ok(()) => self.sync_parent(path),
        }
    }

    /// Removes a file that may be large.
    ///
    /// On a file system that is mounted with `discard`, every flush waits until freed blocks are
    /// discarded. The file is therefore shrunk in steps. It first gets a temporary name, which
    /// recovery ignores and removes. The last step empties it, which frees its space even if the
    /// scrubber has it open. A [pinned](files::open_pinned) file keeps its content.
    pub(crate) fn remove_large(&self, path: &Path) -> Result<(), StorageError> {
        self.check_pinned(path)?;
        // A file with other hard links, for example in a backup, must not be truncated.
        let length = files::length_if_unshared(path).unwrap_or(0);
        let step = self.limits.shrink_step_bytes;
        if length <= step {
            return self.remove(path);
        }
        let rest = temporary(path);
        self.rename(path, &rest)?;
        let truncate = || -> io::Result<()> {
            let file = OpenFile::open(&rest)?;
            let lock = file.file().map(std::fs::File::try_lock);
            if matches!(lock, Ok(Err(std::fs::TryLockError::WouldBlock))) {
                return Ok(());
            }
            for steps in (0..length.div_ceil(step)).rev() {
                let left = steps * step;
                self.call(Call::SetLength(&rest, left), |_| file.file()?.set_len(left))?;
            }
            Ok(())
        };
        // If the file cannot be truncated, it can still be removed.
        let _ = truncate();
        self.remove(&rest)
    }

    /// Cuts a file after the bytes in `tail`, and makes it durable without allocating space. The
    /// bytes before `tail` must be durable.
    ///
    /// The tail is written again. After a failed flush, it may exist only in pages that are no
    /// longer marked dirty, and another flush alone would skip those.
    pub(crate) fn seal(&self, path: &Path, tail: Range<usize>) -> Result<(), StorageError> {
        let is_unshared = files::length_if_unshared(path).is_some();
        let Some(file) = OpenFile::open(path).ok().filter(|_| is_unshared) else {
            // The file is read-only or also belongs to another directory, so a copy replaces it.
            return self.write_file(path, |copy| {
                io::copy(&mut files::reader(path)?.take(tail.end as u64), copy).map(drop)
            });
        };
        let length = tail.end as u64;
        self.call(Call::SetLength(path, length), |_| {
            file.file()?.set_len(length)
        })
        .map_err(StorageError::io("truncate", path))?;
        let mut old =
            files::reader_from(path, tail.start).map_err(StorageError::io("read", path))?;
        for offset in tail.clone().step_by(MAX_UNFLUSHED_BYTES) {
            let mut bytes = vec![0; MAX_UNFLUSHED_BYTES.min(tail.end - offset)];
            old.read_exact(&mut bytes)
                .map_err(StorageError::io("read", path))?;
            self.write_at(&file, path, offset as u64, &bytes)?;
        }
        self.sync(&file, path)
    }

    /// Truncates a file to `length` bytes.
    pub(crate) fn truncate(&self, path: &Path, length: u64) -> Result<(), StorageError> {
        let truncate = || {
            let file = OpenFile::open(path)?;
            self.call(Call::SetLength(path, length), |_| {
                file.file()?.set_len(length)
            })?;
            self.flush(&file, path)
        };
        truncate().map_err(StorageError::io("truncate", path))
    }

    /// Creates a file that must not exist yet. [`Self::sync_new`] makes its directory
    /// entry durable.
    pub(crate) fn create(&self, path: &Path) -> Result<OpenFile, StorageError> {
        self.check_pinned(path)?;
        let new = || keepright_platform::fs::private_file().open(path);
        self.call(Call::CreateNew(path), |_| Ok(new()?.into()))
            .map_err(StorageError::io("create", path))
    }

    /// Makes later writes bypass the page cache, if the file system supports that. A simulated disk
    /// keeps the cache, because it must not wait for the real device.
    pub(crate) fn prefer_direct_io(&self, file: &OpenFile) {
        if !self.is_simulated()
            && let Ok(file) = file.file()
        {
            keepright_platform::fs::set_direct_io(file, true);
        }
    }

    /// Writes to an open file without flushing it.
    pub(crate) fn write_at(
        &self,
        file: &OpenFile,
        path: &Path,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        self.write(file, path, offset, bytes)
            .map_err(StorageError::io("write", path))
    }

    fn write(&self, file: &OpenFile, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.call(Call::Write(path, offset, bytes), |length| {
            file.write_at(&bytes[..length], offset)
        })
    }

    /// Flushes an open file, and checks that recovery would still find it at `path`.
    pub(crate) fn sync(&self, file: &OpenFile, path: &Path) -> Result<(), StorageError> {
        self.flush(file, path)
            .map_err(StorageError::io("flush", path))?;
        self.check_file(file, path)
    }

    /// Fails if `path` no longer refers to the open file.
    fn check_file(&self, file: &OpenFile, path: &Path) -> Result<(), StorageError> {
        self.if_real(|| file.ensure_at(path))
    }

    /// Makes the directory entry of `path` durable.
    pub(crate) fn sync_parent(&self, path: &Path) -> Result<(), StorageError> {
        match path.parent() {
            None => Ok(()),
            Some(parent) if parent.as_os_str().is_empty() => self.sync_dir(Path::new(".")),
            Some(parent) => self.sync_dir(parent),
        }
    }
}

/// Creates or empties a file. Only its owner may read a new one, because ACLs protect the data.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = keepright_platform::fs::private_file();
    options.create_new(false).create(true).truncate(true);
    options.open(path)
}

fn make_dir(dir: &Path) -> io::Result<()> {
    in_memory!(|memory| memory.perform(crate::testing::file_system::FileOp::CreateDir(dir.into())));
    fs::create_dir(dir)
}

/// Returns the name that a file has while it is being written.
pub(crate) fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}

/// Writes a new file through a [`Disk`] and flushes it at regular intervals.
struct Appender<'a> {
    disk: &'a Disk,
    file: OpenFile,
    path: &'a Path,
    length: u64,
    /// The number of bytes written since the last flush.
    unflushed: usize,
    /// The end of the last pause.
    resumed: Option<Instant>,
    pacer: Option<Pacer<'a>>,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.write(&self.file, self.path, self.length, bytes)?;
        self.length += bytes.len() as u64;
        self.unflushed += bytes.len();
        if self.unflushed >= MAX_UNFLUSHED_BYTES {
            let begun = self.resumed.unwrap_or_else(Instant::now);
            self.disk.flush(&self.file, self.path)?;
            self.unflushed = 0;
            if let Some(pacer) = &self.pacer {
                pacer
                    .sleeps(self.length, begun.elapsed())
                    .for_each(thread::sleep);
            }
            self.resumed = Some(Instant::now());
        }
        Ok(bytes.len())
    }

    /// Does nothing, because this writer has no buffer.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
