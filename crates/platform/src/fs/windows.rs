//! Files and directories on Windows.

use super::FileId;
use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::windows::fs::{FileExt as _, MetadataExt, OpenOptionsExt};
use std::os::windows::io::AsHandle;
use std::path::Path;
use std::time::Duration;
use winapi_util::file::information;
use windows_sys::Win32::Foundation::{ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION};
use windows_sys::Win32::Storage::FileSystem::{
    FILE_ADD_FILE, FILE_ADD_SUBDIRECTORY, FILE_FLAG_BACKUP_SEMANTICS, FILE_READ_ATTRIBUTES,
};

/// Reads and writes at an offset. Unlike on Unix, these calls move the cursor of the file.
pub trait FileExt {
    /// Reads from `offset`, and returns the number of bytes.
    ///
    /// # Errors
    /// Fails if the file cannot be read.
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes all bytes at `offset`.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
}

impl FileExt for File {
    fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
        self.seek_read(bytes, offset)
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut written = 0;
        while written < bytes.len() {
            match self.seek_write(&bytes[written..], offset + written as u64)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                count => written += count,
            }
        }
        Ok(())
    }
}

/// Renames a file, and replaces `to` if it exists.
///
/// # Errors
/// Fails as [`fs::rename`] does.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    retry_while_in_use(&|| fs::rename(from, to))
}

/// Removes a file.
///
/// # Errors
/// Fails as [`fs::remove_file`] does.
pub fn remove_file(path: &Path) -> io::Result<()> {
    retry_while_in_use(&|| fs::remove_file(path))
}

/// Repeats a change for about a second while it is rejected. Virus scanners and indexers briefly
/// open new files in a mode that forbids renaming and removing them.
fn retry_while_in_use(change: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
    let in_use = [ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION].map(|code| Some(code as i32));
    for attempt in 0..10 {
        match change() {
            Err(error) if in_use.contains(&error.raw_os_error()) => {
                std::thread::sleep(Duration::from_millis(1 << attempt));
            }
            result => return result,
        }
    }
    change()
}

/// Opens a directory, which keeps its [`FileId`] in use.
///
/// # Errors
/// Fails if the directory is missing or inaccessible.
pub fn open_dir(dir: &Path) -> io::Result<File> {
    open(dir, FILE_READ_ATTRIBUTES)
}

/// Opens a handle with which a directory can be locked. It adds no entry to the directory.
///
/// Windows cannot lock the directory itself, so this is one of its alternate data streams.
pub fn open_dir_lock(dir: &Path) -> Option<File> {
    // Without the directory, the next step would create a file with its name.
    let mut stream = dir.is_dir().then(|| dir.as_os_str().to_owned())?;
    stream.push(":keepright.lock");
    File::create_new(&stream)
        .or_else(|_| File::open(&stream))
        .ok()
}

/// Makes the entries of a directory durable.
///
/// # Errors
/// Fails if the directory cannot be opened or flushed.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    // A flush needs one of these rights. In the root of a drive, users have only the second one.
    let opened = open(dir, FILE_ADD_FILE).or_else(|_| open(dir, FILE_ADD_SUBDIRECTORY));
    opened?.sync_all()
}

/// Makes the content of a closed file durable, even if the file is read-only.
///
/// # Errors
/// Fails if the file cannot be opened or flushed.
#[allow(clippy::permissions_set_readonly_false)] // The lint concerns Unix.
pub fn sync_file(path: &Path) -> io::Result<()> {
    // A flush needs write access.
    let permissions = path.metadata()?.permissions();
    let mut writable = permissions.clone();
    writable.set_readonly(false);
    fs::set_permissions(path, writable)?;
    let file = File::options().write(true).open(path);
    fs::set_permissions(path, permissions)?;
    file?.sync_all()
}

/// Returns the options that create a new file for writing. It inherits the access control list of
/// its directory.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create_new(true);
    options
}

/// Returns `None`, because [`Permissions`] cannot express an access control list.
pub fn private_permissions(_is_dir: bool) -> Option<Permissions> {
    None
}

/// Returns an unbuffered file that writes to the same destination as a standard stream.
///
/// # Errors
/// Fails if the process cannot open another file.
pub fn duplicate(stream: &dyn AsHandle) -> io::Result<File> {
    Ok(stream.as_handle().try_clone_to_owned()?.into())
}

/// Returns the number of hard links of the file that has this path and this metadata.
pub fn link_count(path: &Path, _: &Metadata) -> Option<u64> {
    let file = open(path, FILE_READ_ATTRIBUTES).and_then(information);
    Some(file.ok()?.number_of_links())
}

/// Returns the space that a file takes. Files are sparse only on request.
pub fn allocated_bytes(file: &Metadata) -> u64 {
    file.len()
}

/// Returns `None`, because users have no numeric ids.
pub fn owner(_: &Metadata) -> Option<u32> {
    None
}

/// Returns the time of the last change of a file, in a unit that depends on the system.
pub fn change_time(file: &Metadata) -> i128 {
    file.last_write_time().into()
}

/// Does nothing. On Linux, this drops the clean pages of a file from the page cache.
pub fn drop_cache(_: &Path) {}

pub(super) fn id_of(file: &File) -> io::Result<FileId> {
    let file = information(file)?;
    Ok(FileId {
        volume: file.volume_serial_number(),
        number: file.file_index(),
    })
}

pub(super) fn id_at(path: &Path) -> io::Result<FileId> {
    id_of(&open(path, FILE_READ_ATTRIBUTES)?)
}

/// Opens a file or a directory with these access rights.
fn open(path: &Path, rights: u32) -> io::Result<File> {
    File::options()
        .access_mode(rights)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)
}

/// Does not change the owner, because Windows has no numeric users.
///
/// # Errors
/// Always fails.
pub fn set_owner(_: &Path, _id: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
