//! Files and directories.
//!
//! The standard library already covers two differences. On macOS, [`File::sync_data`] and
//! [`File::sync_all`] use `F_FULLFSYNC`, which also flushes the cache of the drive. On Windows, it
//! opens each file so that others can rename, replace or remove it.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod os;

pub use os::{
    FileExt, allocated_bytes, change_time, drop_cache, duplicate, link_count, open_dir,
    open_dir_lock, owner, private_file, private_permissions, remove_file, rename, set_owner,
    sync_dir, sync_file,
};
use std::fs::File;
use std::io;
use std::path::Path;

/// Identifies a file or a directory under any name. The system can reuse the id of a removed file
/// once that file is closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileId {
    /// Identifies the file system.
    pub volume: u64,
    number: u64,
}

impl FileId {
    /// Returns the id of an open file.
    ///
    /// # Errors
    /// Fails if the file system does not report it.
    pub fn of(file: &File) -> io::Result<Self> {
        os::id_of(file)
    }

    /// Returns the id of the file at `path`. It follows symbolic links.
    ///
    /// # Errors
    /// Fails if the file is missing or inaccessible.
    pub fn at(path: &Path) -> io::Result<Self> {
        os::id_at(path)
    }
}

/// Returns whether two paths lead to the same existing file.
pub fn is_same_file(one: &Path, other: &Path) -> bool {
    FileId::at(one).is_ok_and(|one| FileId::at(other).ok() == Some(one))
}

/// Returns the bytes that this user can still write to the volume of `dir`, or `None` if its file
/// system does not report a size.
pub fn free_bytes(dir: &Path) -> Option<u64> {
    let volume = fs4::statvfs(dir).ok()?;
    (volume.total_space() > 0).then(|| volume.available_space())
}

/// Returns whether the files in `dir` take memory, as on tmpfs. Only Linux reports that.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn is_in_memory(dir: &Path) -> bool {
    #[cfg(target_os = "linux")]
    return rustix::fs::statfs(dir).is_ok_and(|it| it.f_type as u64 == libc::TMPFS_MAGIC as u64);
    #[cfg(not(target_os = "linux"))]
    false
}

/// Whether a lock on a file leaves other processes free to read and write it. On Windows, it
/// does not.
pub const LOCKS_ARE_ADVISORY: bool = cfg!(unix);

/// Turns direct I/O on or off for an open file, and returns whether the mode has changed. Only
/// Linux supports this, and not on every file system.
///
/// A direct write bypasses the page cache, but it still needs a flush. Its offset, length and
/// address must be multiples of the device's block size.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn set_direct_io(file: &File, is_direct: bool) -> bool {
    #[cfg(target_os = "linux")]
    if let Ok(flags) = rustix::fs::fcntl_getfl(file) {
        let direct = rustix::fs::OFlags::DIRECT;
        return flags.contains(direct) != is_direct
            && rustix::fs::fcntl_setfl(file, flags ^ direct).is_ok();
    }
    false
}

/// Tries to keep reads of an open file from updating its access time, which costs a write to the
/// journal. Only Linux supports this, and only for the owner of the file.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub fn skip_access_times(file: &File) {
    #[cfg(target_os = "linux")]
    if let Ok(flags) = rustix::fs::fcntl_getfl(file) {
        let _ = rustix::fs::fcntl_setfl(file, flags | rustix::fs::OFlags::NOATIME);
    }
}
