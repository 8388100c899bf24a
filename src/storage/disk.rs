//! The changes of the file system that must survive a power cut.
//!
//! Spec: `spec/6-server.md`, "Storage". What it must never do: return before the change is durable,
//! but for what is written to an open file and not yet flushed.
//!
//! Every change is one [`Call`] to the operating system, so that tests can make any of them fail, or
//! happen in part, and know what a power cut may leave of all of them (`faults.rs`).
//!
//! Nothing is done in a directory that took the place of one that is in use, and no flush is reported of a file that
//! is no longer there: see [`super::place`].

use super::StorageError;
#[cfg(any(test, feature = "simulation"))]
use super::faults::Faults;
use super::place::{Place, leads_to};
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::Instant;

/// So much of a file that is written as a whole waits for its flush, in bytes: a device makes all durable that it has been given, so the
/// log would wait for a whole snapshot.
const UNFLUSHED: usize = 1 << 20;
/// So much of a file that is removed is given back to the file system at a time, in bytes.
const FREED: u64 = 4 << 20;

#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    /// The directories that are in use.
    places: Arc<[Place]>,
    /// Whether others wait for the same device.
    is_shared: bool,
    #[cfg(any(test, feature = "simulation"))]
    pub(super) faults: Option<std::sync::Arc<Faults>>,
}

/// A call to the operating system that changes what is on the disk.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(any(test, feature = "simulation")), allow(dead_code))] // Only tests look into it.
pub(super) enum Call<'a> {
    /// There is an empty file of that name then.
    Create(&'a Path),
    /// These bytes are at that offset then.
    Write(&'a Path, u64, &'a [u8]),
    Sync(&'a Path),
    SetLength(&'a Path, u64),
    Rename(&'a Path, &'a Path),
    Remove(&'a Path),
    SyncDir(&'a Path),
}

/// What is to be made durable.
#[derive(Clone, Copy)]
enum Unflushed<'a> {
    /// The bytes of an open file.
    Bytes(&'a File, &'a Path),
    /// The names in a directory.
    Names(&'a Path),
}

impl Disk {
    /// Carries out a call. `run` gets how many bytes are to be written, if it writes.
    #[cfg_attr(not(any(test, feature = "simulation")), allow(clippy::unused_self))]
    fn call<T>(&self, call: Call<'_>, run: impl FnOnce(usize) -> io::Result<T>) -> io::Result<T> {
        #[cfg(any(test, feature = "simulation"))]
        if let Some(faults) = &self.faults {
            return faults.call(call, run);
        }
        run(match call {
            Call::Write(_, _, bytes) => bytes.len(),
            _ => 0,
        })
    }

    /// Whether this is a simulated disk. It keeps account of what is flushed, and nobody but the server touches its files: so the
    /// operating system need not be asked.
    #[cfg_attr(not(any(test, feature = "simulation")), allow(clippy::unused_self))]
    fn is_simulated(&self) -> bool {
        #[cfg(any(test, feature = "simulation"))]
        return self.faults.is_some();
        #[cfg(not(any(test, feature = "simulation")))]
        false
    }

    /// Has the operating system flush a file's bytes, and its length.
    fn flush(&self, file: &File) -> io::Result<()> {
        match self.is_simulated() {
            true => Ok(()),
            false => file.sync_data(),
        }
    }

    /// The same for who writes large files beside a log: after each flush it rests for as long as that took, so that the log has its turn.
    pub(super) fn shared(mut self) -> Self {
        self.is_shared = !self.is_simulated();
        self
    }

    /// From now on these directories must stay what they are.
    pub(super) fn stay_in(&mut self, dirs: &[PathBuf]) -> Result<(), StorageError> {
        let places: Result<_, _> = dirs.iter().map(|dir| Place::open(dir)).collect();
        self.places = places?;
        Ok(())
    }

    /// Fails if the directory of a file is no longer the one that is in use.
    pub(super) fn check_place(&self, file: &Path) -> Result<(), StorageError> {
        let mut places = self.places.iter();
        let place = places.find(|place| file.parent() == Some(place.path()));
        place
            .filter(|_| !self.is_simulated())
            .map_or(Ok(()), Place::check)
    }

    /// Makes a directory, and those above it, if they are not there.
    pub(super) fn create_dir(&self, dir: &Path) -> Result<(), StorageError> {
        if dir.is_dir() || dir.as_os_str().is_empty() {
            return Ok(());
        }
        if let Some(above) = dir.parent() {
            self.create_dir(above)?;
        }
        match fs::create_dir(dir) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                Err(StorageError::io("create", dir)(error))
            }
            Ok(()) | Err(_) => self.sync_parent(dir),
        }
    }

    /// Makes the names in a directory durable.
    pub(super) fn sync_dir(&self, dir: &Path) -> Result<(), StorageError> {
        let sync = |_| match self.is_simulated() {
            true => Ok(()),
            false => File::open(dir)?.sync_all(),
        };
        self.call(Call::SyncDir(dir), sync)
            .map_err(StorageError::io("flush", dir))
    }

    /// Writes a file under a temporary name, flushes it, gives it its name and flushes that: after a
    /// crash there is the old file or the new one, whole.
    pub(super) fn write_file(
        &self,
        path: &Path,
        content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        self.check_place(path)?;
        let temporary = temporary(path);
        let write = || {
            let file = self.fill(&temporary, content)?;
            self.call(Call::Sync(&temporary), |_| self.flush(&file))
        };
        let written = write().map_err(StorageError::io("write", &temporary));
        let named = written.and_then(|()| self.rename(&temporary, path));
        named.inspect_err(|_| self.give_up(&temporary))
    }

    /// Writes small files as [`Self::write_file`] does, but waits for a slow disk once and not for each: they are flushed at the same
    /// time. They get their names in this order: after a crash the first ones may be new and the others old.
    pub(super) fn write_files(&self, files: &[(PathBuf, Vec<u8>)]) -> Result<(), StorageError> {
        self.write_files_after(None, files)
    }

    /// The same. If an open file is given that was just [created](Self::create), it is durable with its name before any of them has its own:
    /// that takes no more time.
    pub(super) fn write_files_after(
        &self,
        new: Option<(&File, &Path)>,
        files: &[(PathBuf, Vec<u8>)],
    ) -> Result<(), StorageError> {
        for (path, _) in files {
            self.check_place(path)?;
        }
        let write = || {
            let mut written = Vec::new();
            for (path, bytes) in files {
                let temporary = temporary(path);
                let file = self.fill(&temporary, |file| file.write_all(bytes));
                written.push((
                    file.map_err(StorageError::io("write", &temporary))?,
                    temporary,
                ));
            }
            let of_files = written
                .iter()
                .map(|(file, path)| Unflushed::Bytes(file, path));
            let of_new = new.into_iter().flat_map(|(file, path)| {
                let names = path.parent().map(Unflushed::Names);
                [Unflushed::Bytes(file, path)].into_iter().chain(names)
            });
            self.flush_together(&of_new.chain(of_files).collect::<Vec<_>>())?;
            if let Some((file, path)) = new {
                self.check_file(file, path)?;
            }
            for ((path, _), (_, temporary)) in files.iter().zip(&written) {
                self.name(temporary, path)?;
            }
            let mut dirs: Vec<_> = files.iter().map(|(path, _)| path.parent()).collect();
            dirs.dedup();
            dirs.into_iter()
                .flatten()
                .try_for_each(|dir| self.sync_dir(dir))
        };
        write().inspect_err(|_| {
            for (path, _) in files {
                self.give_up(&temporary(path));
            }
        })
    }

    /// Writes a new file, not yet durably.
    fn fill(
        &self,
        path: &Path,
        content: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<File> {
        let file = self.call(Call::Create(path), |_| File::create(path))?;
        let appender = Appender {
            disk: self,
            file: &file,
            path,
            length: 0,
            unflushed: 0,
        };
        let mut buffer = BufWriter::with_capacity(1 << 18, appender);
        content(&mut buffer)?;
        buffer.flush()?;
        drop(buffer);
        Ok(file)
    }

    /// Flushes by a thread for each. A simulated disk takes one after the other, so that a run can be repeated.
    fn flush_together(&self, all: &[Unflushed<'_>]) -> Result<(), StorageError> {
        let flush = |one: &Unflushed<'_>| match *one {
            Unflushed::Names(dir) => self.sync_dir(dir),
            Unflushed::Bytes(file, path) => self
                .call(Call::Sync(path), |_| self.flush(file))
                .map_err(StorageError::io("write", path)),
        };
        if self.is_simulated() || all.len() == 1 {
            return all.iter().try_for_each(flush);
        }
        thread::scope(|scope| {
            let flushes: Vec<_> = all
                .iter()
                .map(|one| scope.spawn(move || flush(one)))
                .collect();
            let mut results = flushes.into_iter().map(|flush| flush.join());
            results.try_for_each(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
        })
    }

    /// Removes what is left of a file that could not be written: a disk that is full must not stay full of what nobody needs. If this
    /// fails too, the next start removes it.
    fn give_up(&self, temporary: &Path) {
        let _ = self.remove(temporary);
    }

    /// Gives a file another name in the same directory.
    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        self.name(from, to)?;
        self.sync_parent(to)
    }

    /// The same, not yet durably.
    fn name(&self, from: &Path, to: &Path) -> Result<(), StorageError> {
        self.call(Call::Rename(from, to), |_| fs::rename(from, to))
            .map_err(StorageError::io("rename", from))
    }

    /// Removes a file, if it is there.
    pub(super) fn remove(&self, path: &Path) -> Result<(), StorageError> {
        self.check_place(path)?;
        match self.call(Call::Remove(path), |_| fs::remove_file(path)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(StorageError::io("remove", path)(error)),
            Ok(()) => self.sync_parent(path),
        }
    }

    /// Removes a file that may be large. Where the file system tells the device which blocks are free (`discard`), every flush waits
    /// until that is done. So the file goes piece by piece, under a name that recovery ignores, and which the next start removes.
    pub(super) fn remove_large(&self, path: &Path) -> Result<(), StorageError> {
        self.check_place(path)?;
        // What has another name, as in a backup by links, must stay whole there.
        let own = path
            .symlink_metadata()
            .ok()
            .filter(|file| file.nlink() == 1);
        let length = own.map_or(0, |file| file.len());
        if length <= FREED {
            return self.remove(path);
        }
        let rest = temporary(path);
        self.rename(path, &rest)?;
        let cut = || -> io::Result<()> {
            let file = File::options().write(true).open(&rest)?;
            (1..length.div_ceil(FREED)).rev().try_for_each(|pieces| {
                let left = pieces * FREED;
                self.call(Call::SetLength(&rest, left), |_| file.set_len(left))
            })
        };
        // What cannot be cut can be removed all the same.
        let _ = cut();
        self.remove(&rest)
    }

    /// Cuts a file to a length.
    pub(super) fn cut(&self, path: &Path, length: u64) -> Result<(), StorageError> {
        let cut = || {
            let file = File::options().write(true).open(path)?;
            self.call(Call::SetLength(path, length), |_| file.set_len(length))?;
            self.call(Call::Sync(path), |_| self.flush(&file))
        };
        cut().map_err(StorageError::io("cut", path))
    }

    /// Creates a file that must not be there yet. Its name is not yet durable: see [`Self::write_files_after`].
    pub(super) fn create(&self, path: &Path) -> Result<File, StorageError> {
        self.check_place(path)?;
        let new = || File::options().write(true).create_new(true).open(path);
        let file = self
            .call(Call::Create(path), |_| new())
            .map_err(StorageError::io("create", path))?;
        Ok(file)
    }

    /// Writes to an open file, not yet durably.
    pub(super) fn write_at(
        &self,
        file: &File,
        path: &Path,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), StorageError> {
        self.write(file, path, offset, bytes)
            .map_err(StorageError::io("write", path))
    }

    fn write(&self, file: &File, path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.call(Call::Write(path, offset, bytes), |length| {
            file.write_all_at(&bytes[..length], offset)
        })
    }

    /// Makes the content of an open file durable, where the next start looks for it.
    pub(super) fn sync(&self, file: &File, path: &Path) -> Result<(), StorageError> {
        self.call(Call::Sync(path), |_| self.flush(file))
            .map_err(StorageError::io("flush", path))?;
        self.check_file(file, path)
    }

    /// Fails if the next start would not find an open file there.
    fn check_file(&self, file: &File, path: &Path) -> Result<(), StorageError> {
        match self.is_simulated() {
            true => Ok(()),
            false => leads_to(path, file),
        }
    }

    fn sync_parent(&self, path: &Path) -> Result<(), StorageError> {
        match path.parent() {
            None => Ok(()),
            Some(parent) if parent.as_os_str().is_empty() => self.sync_dir(Path::new(".")),
            Some(parent) => self.sync_dir(parent),
        }
    }
}

/// The name that a file has until it is whole.
pub(super) fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}

/// A new file that is written by calls to a [`Disk`], and flushed on the way.
struct Appender<'a> {
    disk: &'a Disk,
    file: &'a File,
    path: &'a Path,
    length: u64,
    /// How much was written since the last flush.
    unflushed: usize,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.disk.write(self.file, self.path, self.length, bytes)?;
        self.length += bytes.len() as u64;
        self.unflushed += bytes.len();
        if self.unflushed >= UNFLUSHED {
            let begun = Instant::now();
            self.disk
                .call(Call::Sync(self.path), |_| self.disk.flush(self.file))?;
            self.unflushed = 0;
            if self.disk.is_shared {
                thread::sleep(begun.elapsed());
            }
        }
        Ok(bytes.len())
    }

    /// Nothing is held back here.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
