//! Read access to the data directories, and the type of an open file.
//!
//! Recovery and the log writer reach the operating system only through this module and
//! [`crate::disk`]. The model checker can therefore run them on a file system in memory.
//!
//! Spec: `spec/server/storage.md`, `spec/verification/disk-model.md`.

use crate::disk::identity::ensure_same_file;
use crate::disk::zstd;
use crate::error::StorageError;
use keepright_platform::errors::OsError;
use keepright_platform::fs::{FileExt, FileId, set_direct_io, skip_access_times};
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The start of the name of each [retired](crate::retention::retired) file.
pub(crate) const RETIRED: &str = "history.";

/// Returns the result of the closure from the enclosing function, if this thread uses a file system
/// in memory. This branch exists only in tests and with the feature `simulation`. Cargo also
/// enables that feature for a server that is built together with the checker or the simulator.
macro_rules! in_memory {
    ($run:expr) => {
        #[cfg(any(test, feature = "simulation"))]
        if let Some(result) = crate::testing::memory::with($run) {
            return result;
        }
    };
}
pub(crate) use in_memory;

/// A file that is open for writing. A file in memory has no descriptor.
#[derive(Clone, Default)]
pub(crate) struct OpenFile {
    file: Option<Arc<File>>,
    /// The id that the file had when it was opened.
    id: Option<FileId>,
}

impl From<File> for OpenFile {
    fn from(file: File) -> Self {
        Self {
            id: FileId::of(&file).ok(),
            file: Some(Arc::new(file)),
        }
    }
}

impl OpenFile {
    /// Opens an existing file.
    pub(crate) fn open(path: &Path) -> io::Result<Self> {
        in_memory!(|memory| memory.read(path).map(|_| Self::default()));
        let opened = File::options().read(true).write(true).open(path);
        opened.inspect(skip_access_times).map(Self::from)
    }

    /// Returns the descriptor.
    pub(crate) fn file(&self) -> io::Result<&File> {
        self.file
            .as_deref()
            .ok_or(io::ErrorKind::Unsupported.into())
    }

    /// Writes all bytes at an offset. If the file system rejects a direct write, for example
    /// because it needs larger blocks, this and all later writes use the page cache.
    pub(crate) fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, Unsupported};
        let file = self.file()?;
        match file.write_all_at(bytes, offset) {
            Err(error)
                if matches!(error.kind(), InvalidInput | Unsupported)
                    && set_direct_io(file, false) =>
            {
                file.write_all_at(bytes, offset)
            }
            result => result,
        }
    }

    /// Returns whether the file is known to have fewer than `length` bytes.
    pub(crate) fn is_shorter_than(&self, length: u64) -> bool {
        // `File::metadata` would also read the timestamps, which makes the next flush slower.
        let end = self.file().and_then(|mut it| it.seek(SeekFrom::End(0)));
        end.is_ok_and(|end| end < length)
    }

    /// Returns whether the file is known not to start with `expected`.
    pub(crate) fn differs_from(&self, expected: &[u8]) -> bool {
        let mut found = vec![0; expected.len()];
        let mut count = 0;
        while count < found.len() {
            match (self.file()).and_then(|it| it.read_at(&mut found[count..], count as u64)) {
                Ok(0) => return true,
                Ok(more) => count += more,
                Err(_) => return false,
            }
        }
        found != expected
    }

    /// Fails if `path` no longer refers to this file.
    pub(crate) fn ensure_at(&self, path: &Path) -> Result<(), StorageError> {
        // This saves a system call in each flush. A mismatch is not final, because some file
        // systems change the id of an open file.
        if self.id.is_some() && self.id == FileId::at(path).ok() {
            return Ok(());
        }
        let file = self.file.as_deref();
        file.map_or(Ok(()), |file| ensure_same_file(path, file))
    }
}

/// Reads a whole file.
pub(crate) fn read(path: &Path) -> io::Result<Vec<u8>> {
    in_memory!(|memory| memory.read(path));
    let bytes = fs::read(path)?;
    #[cfg(any(test, feature = "simulation"))]
    crate::testing::fault_model::check_sectors(&bytes)?;
    Ok(bytes)
}

/// Opens a file that may be too large to read at once.
pub(crate) fn reader(path: &Path) -> io::Result<Box<dyn Read>> {
    reader_from(path, 0)
}

/// Like [`reader`], but starts at `offset`.
pub(crate) fn reader_from(path: &Path, offset: usize) -> io::Result<Box<dyn Read>> {
    Ok(Box::new(Sequential(open_at(path)?.0, offset)))
}

/// Reads a file that is already open, from its start.
pub(crate) fn reader_of(file: ReadAt) -> Box<dyn Read> {
    Box::new(Sequential(file, 0))
}

/// Like [`open_at`], but the file stays readable even if a purge removes it. The reader holds a
/// shared lock, which keeps [`Disk::remove_large`](crate::disk::Disk::remove_large) from truncating it.
pub(crate) fn open_pinned(path: &Path) -> io::Result<(ReadAt, usize)> {
    let pin = File::open(path)?;
    if keepright_platform::fs::LOCKS_ARE_ADVISORY {
        // A file system without locks only loses this protection.
        let _ = pin.lock_shared();
    }
    // A purge renames a file before it truncates it, so this fails if the lock came too late.
    let (file, length) = open_at(path)?;
    let read = move |bytes: &mut [u8], offset| {
        let _ = &pin;
        file(bytes, offset)
    };
    Ok((Box::new(read), length))
}

/// Reads from an offset of an open file, and returns the number of bytes.
pub(crate) type ReadAt = Box<dyn Fn(&mut [u8], usize) -> io::Result<usize>>;

/// An open file, and the offset of the next read.
struct Sequential(ReadAt, usize);

impl Read for Sequential {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0(bytes, self.1).inspect(|count| self.1 += count)
    }
}

/// Opens a file for random access. Also returns its length. A retired file is decompressed.
pub(crate) fn open_at(path: &Path) -> io::Result<(ReadAt, usize)> {
    let (file, length) = open_stored(path)?;
    let name = path.file_name().unwrap_or_default();
    let is_retired = name.as_encoded_bytes().starts_with(RETIRED.as_bytes());
    if is_retired && zstd::is_compressed(&file)? {
        return zstd::open(file, length);
    }
    Ok((file, length))
}

/// Like [`open_at`], but returns the bytes as they are stored.
pub(crate) fn open_stored(path: &Path) -> io::Result<(ReadAt, usize)> {
    in_memory!(|memory| {
        let bytes = memory.read(path)?;
        let length = bytes.len();
        Ok((bytes_at(bytes), length))
    });
    let file = File::open(path)?;
    let length = file.metadata()?.len() as usize;
    let read = move |bytes: &mut [u8], offset: usize| {
        let count = file.read_at(bytes, offset as u64)?;
        #[cfg(any(test, feature = "simulation"))]
        crate::testing::fault_model::check_sectors(&bytes[..count])?;
        Ok(count)
    };
    Ok((Box::new(read), length))
}

/// Returns an open file with this content.
#[cfg(any(test, feature = "simulation"))]
pub(crate) fn bytes_at(content: Vec<u8>) -> ReadAt {
    Box::new(move |bytes, offset| content.get(offset..).unwrap_or_default().read(bytes))
}

/// Returns whether the device or the file system has lost the data that a read asked for.
pub(crate) fn is_media_error(error: &io::Error) -> bool {
    OsError::Device.matches(error)
        || OsError::Corrupt.matches(error)
        || error.kind() == io::ErrorKind::Other
}

/// Drops the clean pages of a file from the page cache, so that the next read reaches the device.
/// This works only on Linux, and a failure only makes that read less thorough.
pub(crate) fn evict(path: &Path) {
    in_memory!(|_| ());
    keepright_platform::fs::drop_cache(path);
}

/// Returns whether a file exists.
pub(crate) fn exists(path: &Path) -> bool {
    in_memory!(|memory| memory.read(path).is_ok());
    path.exists()
}

/// Returns whether a directory exists.
pub(crate) fn is_dir(path: &Path) -> bool {
    in_memory!(|memory| memory.files.is_dir(path));
    path.is_dir()
}

/// Returns whether the disk of `dir` has too little space for the first writes to a log.
pub(crate) fn is_nearly_full(dir: &Path) -> bool {
    const MIN_FREE_BYTES: u64 = 1 << 20;
    in_memory!(|memory| memory.capacity.is_some());
    keepright_platform::fs::free_bytes(dir).is_some_and(|bytes| bytes < MIN_FREE_BYTES)
}

/// Returns the length of a file in bytes, or `None` if it is missing or is linked from elsewhere.
pub(crate) fn length_if_unshared(path: &Path) -> Option<u64> {
    in_memory!(|memory| Some(memory.read(path).ok()?.len() as u64));
    let file = path.symlink_metadata().ok()?;
    (file.is_file() && keepright_platform::fs::link_count(path, &file) == Some(1))
        .then_some(file.len())
}

/// Lists the files in `dir` in any order. Omits subdirectories, in which an operator may keep
/// copies.
pub(crate) fn list(dir: &Path) -> Result<Vec<PathBuf>, StorageError> {
    in_memory!(|memory| Ok(memory.files.list(dir).map(Path::to_owned).collect()));
    let mut files = Vec::new();
    for entry in dir.read_dir().map_err(StorageError::io("list", dir))? {
        let entry = entry.map_err(StorageError::io("list", dir))?;
        if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.push(entry.path());
        }
    }
    Ok(files)
}
