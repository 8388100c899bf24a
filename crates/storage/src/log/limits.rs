//! The file and buffer sizes at which the log writer changes its behavior.
//!
//! A server uses the defaults. The model checker sets each limit to a few records, so that it
//! reaches the code beyond the limit.

/// Size limits of the log writer, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The store starts a new log file when the current one reaches this size.
    pub max_segment_bytes: u64,
    /// Records are buffered up to this size before they are written to the file.
    pub write_buffer_bytes: usize,
    /// A log that is shorter than this is not preallocated.
    pub min_preallocated_log_bytes: u64,
    /// At least this many zeros follow the last record, because other parsers look for them.
    pub end_bytes: usize,
    /// A longer log is written in whole blocks of this size.
    pub block_bytes: u64,
    /// The step by which a large file is shrunk before it is removed.
    pub shrink_step_bytes: u64,
    /// The length of a copy of the metadata is a multiple of this size.
    pub metadata_bytes: usize,
    /// The history keeps a snapshot only after a log of this many times its size. A larger factor
    /// saves space, and makes a read of an earlier state slower.
    pub log_per_snapshot: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_segment_bytes: 64 << 20,
            metadata_bytes: 8 << 10,
            write_buffer_bytes: 1 << 20,
            min_preallocated_log_bytes: 4 << 10,
            end_bytes: 12,
            block_bytes: 4 << 10,
            shrink_step_bytes: 4 << 20,
            log_per_snapshot: 2,
        }
    }
}
