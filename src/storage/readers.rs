//! Old files stay while somebody reads a directory as a whole.
//!
//! Spec: `spec/6-server.md`, "Tools". What it must never do: make a server wait.
//!
//! A reader holds a shared lock (`flock(2)`) on the directory of the snapshots, and a server an exclusive one while it purges. Where there
//! are no locks, as on some network drives, both go on without.

use super::Layout;
use std::fs::{File, TryLockError};

/// A lock on a directory, until it is dropped.
pub(super) struct Lock(Option<File>);

impl Lock {
    /// Waits for the end of a purge that is under way, and keeps the next ones from beginning.
    pub(super) fn to_read(layout: &Layout) -> Self {
        let dir = File::open(layout.snapshots()).ok();
        Self(dir.filter(|dir| dir.lock_shared().is_ok()))
    }

    /// `None` while somebody reads.
    pub(super) fn to_purge(layout: &Layout) -> Option<Self> {
        let dir = File::open(layout.snapshots()).ok();
        match dir.as_ref().map(File::try_lock) {
            Some(Err(TryLockError::WouldBlock)) => None,
            Some(Ok(()) | Err(TryLockError::Error(_))) | None => Some(Self(dir)),
        }
    }
}

impl Drop for Lock {
    /// To close it would not be enough while a child process has a copy.
    fn drop(&mut self) {
        let _ = self.0.as_ref().map(File::unlock);
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{layout, open, scratch};
    use super::*;

    #[test]
    fn a_lock_ends_though_a_copy_of_its_descriptor_is_open() {
        let dir = scratch();
        let layout = layout(&dir);
        drop(open(&layout).unwrap());
        let lock = Lock::to_read(&layout);
        let _copy = lock.0.as_ref().unwrap().try_clone().unwrap();
        drop(lock);
        assert!(Lock::to_purge(&layout).is_some());
    }
}
