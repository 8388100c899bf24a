//! The configuration of the disk model.

use crate::disk::bounds::Bounds;
use crate::disk::mutants::Bug;
use crate::disk::payload::{Format, RECORD_BYTES};
use crate::disk::state::Action;
use keepright_engine::explore::registry::Case;
use keepright_storage::Layout;
use keepright_storage::testing::Limits;
use std::path::{Path, PathBuf};

/// The number of snapshots that a purge keeps. A server keeps at least three, but two are enough to
/// fall back to an older one.
pub const RETAINED_SNAPSHOTS: usize = 2;

/// Limits at which each record is written at once, a log is written in blocks of one sector from
/// its first record on and is full after three, and a purge shrinks a log in steps.
pub(crate) const SMALL_LIMITS: Limits = Limits {
    max_segment_bytes: 3 * RECORD_BYTES as u64,
    write_buffer_bytes: RECORD_BYTES,
    min_preallocated_log_bytes: RECORD_BYTES as u64,
    end_bytes: 0,
    block_bytes: 512,
    shrink_step_bytes: RECORD_BYTES as u64,
    log_per_snapshot: 2,
    metadata_bytes: METADATA_BYTES,
};

/// The preallocated size of a copy of the metadata, which suffices for the epochs of a search.
pub(crate) const METADATA_BYTES: usize = 512;

/// The free space of a full disk while the server runs. It does not suffice for a record.
pub(crate) const FULL_DISK_FREE_BYTES: usize = RECORD_BYTES - 1;

/// One server and its disk, within bounds.
pub struct Model {
    pub bounds: Bounds,
    pub mutant: Option<Case<Bug, Bounds>>,
    /// The indices of the invariants to check.
    pub invariants: Vec<usize>,
    pub layout: Layout,
    /// The `version-2` directories: that of the snapshots, and that of the logs if it is separate.
    pub dirs: Vec<PathBuf>,
    pub format: Format,
    pub limits: Limits,
    /// The steps before the first fault.
    pub(crate) script: Vec<Action>,
}

/// Returns the last part of a path of the model.
pub fn file_name(path: &Path) -> &str {
    let path = path.to_str().unwrap_or_default();
    path.rsplit('/').next().unwrap_or_default()
}
