//! Files and directories on Linux and macOS.

use super::FileId;
use std::fs::{File, Metadata, OpenOptions, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

pub use std::fs::{remove_file, rename};
pub use std::os::unix::fs::FileExt;

/// Opens a directory, which keeps its [`FileId`] in use.
///
/// # Errors
/// Fails if the directory is missing or unreadable.
pub fn open_dir(dir: &Path) -> io::Result<File> {
    File::open(dir)
}

/// Opens a handle with which a directory can be locked. It adds no entry to the directory.
pub fn open_dir_lock(dir: &Path) -> Option<File> {
    File::open(dir).ok()
}

/// Makes the entries of a directory durable.
///
/// # Errors
/// Fails if the directory cannot be opened or flushed.
pub fn sync_dir(dir: &Path) -> io::Result<()> {
    sync_file(dir)
}

/// Makes the content of a closed file durable, even if the file is read-only.
///
/// # Errors
/// Fails if the file cannot be opened or flushed.
pub fn sync_file(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Returns the options that create a new file for writing, which only its owner can read.
pub fn private_file() -> OpenOptions {
    let mut options = File::options();
    options.write(true).create_new(true).mode(0o600);
    options
}

/// Returns the permissions that give only the owner access, or `None` on Windows.
pub fn private_permissions(is_dir: bool) -> Option<Permissions> {
    Some(Permissions::from_mode(if is_dir { 0o700 } else { 0o600 }))
}

/// Returns an unbuffered file that writes to the same destination as a standard stream.
///
/// # Errors
/// Fails if the process cannot open another file.
pub fn duplicate(stream: &dyn AsFd) -> io::Result<File> {
    Ok(stream.as_fd().try_clone_to_owned()?.into())
}

/// Returns the number of hard links of the file that has this path and this metadata.
pub fn link_count(_: &Path, file: &Metadata) -> Option<u64> {
    Some(file.nlink())
}

/// Returns the space that a file takes, which is less than its length if it is sparse.
pub fn allocated_bytes(file: &Metadata) -> u64 {
    file.blocks() * 512
}

/// Returns the id of the user who owns a file, or `None` on Windows.
pub fn owner(file: &Metadata) -> Option<u32> {
    Some(file.uid())
}

/// Returns the time of the last change of a file, in a unit that depends on the system.
pub fn change_time(file: &Metadata) -> i128 {
    i128::from(file.ctime()) * 1_000_000_000 + i128::from(file.ctime_nsec())
}

/// Tries to drop the clean pages of a file from the page cache. This works only on Linux.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn drop_cache(path: &Path) {
    #[cfg(target_os = "linux")]
    if let Ok(file) = File::open(path) {
        let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
    }
}

pub(super) fn id_of(file: &File) -> io::Result<FileId> {
    #[cfg(target_os = "linux")]
    if let Some(id) = id_without_times(file, Path::new(""), rustix::fs::AtFlags::EMPTY_PATH) {
        return Ok(id);
    }
    file.metadata().map(id_in)
}

pub(super) fn id_at(path: &Path) -> io::Result<FileId> {
    #[cfg(target_os = "linux")]
    if let Some(id) = id_without_times(&rustix::fs::CWD, path, rustix::fs::AtFlags::empty()) {
        return Ok(id);
    }
    path.metadata().map(id_in)
}

fn id_in(file: Metadata) -> FileId {
    FileId {
        volume: file.dev(),
        number: file.ino(),
    }
}

/// Reads an id without the timestamps. Since Linux 6.13, reading a file's timestamps makes the next
/// write update them. The next flush must then write them, which made each flush 50 % slower.
#[cfg(target_os = "linux")]
fn id_without_times(base: &dyn AsFd, path: &Path, flags: rustix::fs::AtFlags) -> Option<FileId> {
    let file = rustix::fs::statx(base, path, flags, rustix::fs::StatxFlags::INO).ok()?;
    Some(FileId {
        volume: rustix::fs::makedev(file.stx_dev_major, file.stx_dev_minor),
        number: file.stx_ino,
    })
}

/// Gives a file to the user and the group with this id. It does not follow a symbolic link.
///
/// # Errors
/// Fails without the privilege to change owners, and always on Windows.
pub fn set_owner(path: &Path, id: u32) -> io::Result<()> {
    std::os::unix::fs::lchown(path, Some(id), Some(id))
}
