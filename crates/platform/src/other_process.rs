//! Inspects the other processes of this machine. They are visible only on Linux.

use crate::fs::{is_same_file, owner};
use std::fs;
use std::path::{Path, PathBuf};

/// A process, which may end at any time. An unreadable entry is therefore not an error.
#[derive(Clone, Copy)]
pub struct Process {
    /// The id of the process.
    pub pid: u32,
}

impl Process {
    /// Returns all visible processes except this one.
    pub fn others() -> impl Iterator<Item = Self> {
        let listing = fs::read_dir("/proc")
            .ok()
            .filter(|_| cfg!(target_os = "linux"));
        let entries = listing.into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| *pid != std::process::id())
            .map(|pid| Self { pid })
    }

    /// Returns the name of the program, or an empty string.
    pub fn name(&self) -> String {
        let name = read_text(&self.entry("comm")).unwrap_or_default();
        name.trim().to_owned()
    }

    /// Returns the id of the user.
    pub fn user(&self) -> Option<u32> {
        owner(&self.entry("").metadata().ok()?)
    }

    /// Returns the words of the command line. Each ends with a null character.
    pub fn command_line(&self) -> Option<String> {
        read_text(&self.entry("cmdline"))
    }

    /// Returns the variables as `NAME=VALUE`. Each ends with a null character.
    pub fn environment(&self) -> Option<String> {
        read_text(&self.entry("environ"))
    }

    fn entry(&self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.pid).into()
    }

    /// Returns one of `files` that the process has open for writing in its first `limit`
    /// descriptors.
    pub fn writes<'a>(&self, files: &'a [PathBuf], limit: usize) -> Option<&'a PathBuf> {
        let descriptors = self.entry("fd").read_dir().ok()?.flatten();
        descriptors.take(limit).find_map(|descriptor| {
            let link = descriptor.path();
            // Compare the names first, because an unrelated file may be on a disk that hangs.
            let target = link.read_link().ok()?;
            let name = target.file_name();
            let file = files.iter().find(|file| file.file_name() == name)?;
            // The permissions of the link show the mode in which the file is open.
            let is_writable = !link.symlink_metadata().ok()?.permissions().readonly();
            (is_writable && is_same_file(&link, file)).then_some(file)
        })
    }

    /// Returns the path at which we can reach a file that the process knows as `path`.
    pub fn resolve(&self, path: &str) -> Option<PathBuf> {
        if !path.starts_with('/') {
            return Some(self.entry("cwd").join(path));
        }
        let root = self.entry("root");
        if root.exists() {
            return Some(root.join(path.trim_start_matches('/')));
        }
        // The process belongs to another user. Its paths are ours, unless it is in a container.
        let own = root_mount(Path::new("/proc/self/mountinfo"))?;
        (root_mount(&self.entry("mountinfo"))? == own).then(|| path.into())
    }
}

/// Returns the device and the directory that are mounted at `/`.
fn root_mount(mountinfo: &Path) -> Option<[String; 2]> {
    let parse = |line: &str| match Vec::from_iter(line.split(' '))[..] {
        [_, _, device, dir, "/", ..] => Some([device, dir].map(str::to_owned)),
        _ => None,
    };
    read_text(mountinfo)?.lines().find_map(parse)
}

/// Reads a regular file. Another process chooses the path, which could name a pipe or a device.
pub fn read_text(path: &Path) -> Option<String> {
    const MAX_BYTES: u64 = 1 << 20;
    let file = path.metadata().ok()?;
    if !file.is_file() || file.len() > MAX_BYTES {
        return None;
    }
    Some(String::from_utf8_lossy(&fs::read(path).ok()?).into_owned())
}
