//! The mutants of the storage code, and the invariant that each must violate.
//!
//! A mutant omits or adds file operations, so the production code needs no hooks.
//!
//! Spec: `spec/invariants.toml`.

use crate::disk::bounds::{Bounds, Corruptions, Start};
use crate::disk::model::{Model, file_name};
use crate::disk::state::Task;
use keepright_engine::explore::registry::Case;
use keepright_storage::testing::{FileOp, FileSystem};

/// A change to the file operations. Each string is a prefix of file names.
#[derive(Clone, Copy)]
pub enum Bug {
    /// The content of these files is not flushed.
    OmitSync(&'static str),
    /// Directories are not flushed.
    OmitSyncDir,
    /// These files are never overwritten. The strings are complete names.
    OmitWrite(&'static [&'static str]),
    /// Recovery flushes the last log without writing its tail again.
    OmitRewrite,
    /// A purge also removes the oldest remaining one of these files.
    PurgeOldest(&'static str),
}

/// All mutants.
pub const ALL: &[Case<Bug, Bounds>] = &[
    Case {
        name: "log_not_flushed",
        invariant: "reported_saves_survive",
        bounds: Bounds::new(Start::Member, 1, 0, 1),
        mutant: Bug::OmitSync("log."),
    },
    Case {
        name: "staged_file_not_flushed",
        invariant: "restart_succeeds",
        bounds: Bounds::new(Start::Member, 1, 1, 1),
        mutant: Bug::OmitSync("keepright.incoming"),
    },
    Case {
        name: "second_copy_not_written",
        invariant: "reported_epochs_survive",
        bounds: Bounds::new(Start::Member, 1, 0, 1).corruption(Corruptions::Loss),
        mutant: Bug::OmitWrite(&["keepright.meta"]),
    },
    Case {
        name: "rename_not_flushed",
        invariant: "reported_saves_survive",
        bounds: Bounds::new(Start::Zookeeper, 1, 1, 1),
        mutant: Bug::OmitSyncDir,
    },
    Case {
        name: "disk_state_not_stored",
        invariant: "empty_disk_does_not_vote",
        bounds: Bounds::new(Start::Empty, 1, 1, 1),
        mutant: Bug::OmitWrite(&["keepright.meta", "keepright.logmeta"]),
    },
    Case {
        name: "last_log_not_rewritten",
        invariant: "recovery_is_idempotent",
        bounds: Bounds::new(Start::Member, 1, 1, 1).disk_error(),
        mutant: Bug::OmitRewrite,
    },
    Case {
        name: "purge_keeps_one_snapshot",
        invariant: "snapshots_are_retained",
        bounds: Bounds::new(Start::Member, 1, 1, 1),
        mutant: Bug::PurgeOldest("snapshot."),
    },
    Case {
        name: "durable_end_not_stored",
        invariant: "corruption_is_detected",
        bounds: Bounds::new(Start::Member, 1, 0, 1).corruption(Corruptions::Loss),
        mutant: Bug::OmitWrite(&["keepright.meta", "keepright.logmeta"]),
    },
    Case {
        name: "purge_removes_needed_log",
        invariant: "redundant_file_repaired",
        bounds: Bounds::new(Start::Member, 1, 1, 1).corruption(Corruptions::Loss),
        mutant: Bug::PurgeOldest("log."),
    },
];

impl Bug {
    /// Returns whether the mutant omits an operation of the production code.
    pub(crate) fn omits(self, operation: &FileOp) -> bool {
        match (self, operation) {
            (Self::OmitSync(prefix), FileOp::Sync(path)) => file_name(path).starts_with(prefix),
            (Self::OmitWrite(names), FileOp::Write(path, ..)) => names.contains(&file_name(path)),
            (Self::OmitSyncDir, FileOp::SyncDir(_)) => true,
            _ => false,
        }
    }

    /// Empties the writes that the mutant omits in only one kind of task.
    pub(crate) fn change_operations(self, task: Task, operations: &mut [FileOp]) {
        for operation in operations {
            if let (Self::OmitRewrite, Task::Start, FileOp::Write(path, _, bytes)) =
                (self, task, operation)
                && file_name(path).starts_with("log.")
            {
                *bytes = [].into();
            }
        }
    }

    /// Returns the operation that the mutant adds at the end of a task, which left `files`.
    pub(crate) fn extra_operation(
        self,
        model: &Model,
        task: Task,
        files: &FileSystem,
    ) -> Option<FileOp> {
        let (Self::PurgeOldest(prefix), Task::Snapshot) = (self, task) else {
            return None;
        };
        let mut paths = model.dirs.iter().flat_map(|dir| files.list(dir));
        let oldest = paths.find(|path| file_name(path).starts_with(prefix))?;
        Some(FileOp::Remove(oldest.into()))
    }
}
