//! Settings for the files of a server, which the configuration passes to the storage layer,
//! and the space that this layer measures.

use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use std::time::Duration;

/// The part of a server's configuration that concerns its files.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The directory for snapshots and epochs (`dataDir`).
    pub data_dir: PathBuf,
    /// The directory for transaction logs (`dataLogDir`).
    pub log_dir: PathBuf,
    /// The number of snapshots to keep (`autopurge.snapRetainCount`).
    pub retain: usize,
    /// The schedule for purging old snapshots and logs.
    pub purge: Purge,
    /// The older files that a purge also keeps.
    pub history: Retention,
    /// The compression of new snapshots.
    pub compression: Compression,
}

/// The limits within which a purge keeps old snapshots and logs as history. The default keeps none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The time for which each state remains readable (`history.retentionHours`).
    pub hours: u32,
    /// The share of a volume's space that all snapshots and logs may take (`history.diskPercent`).
    pub disk_percent: u32,
}

/// The compression of snapshot files (`snapshot.compression.method`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// The gzip format.
    Gzip,
    /// The stream format of the Java library `snappy-java`.
    Snappy,
}

impl Compression {
    /// Parses a value of `snapshot.compression.method`.
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "" => Some(Self::None),
            "gz" => Some(Self::Gzip),
            "snappy" => Some(Self::Snappy),
            _ => None,
        }
    }

    /// Returns the file name suffix from which ZooKeeper infers the compression.
    pub fn suffix(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Snappy => ".snappy",
        }
    }
}

/// The schedule for removing old snapshots and logs (`autopurge.purgeInterval`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purge {
    /// Purge whenever a new snapshot is durable.
    #[default]
    WithSnapshots,
    /// Purge at startup, and then at this interval.
    Every(Duration),
    /// Never purge.
    Never,
}

/// The space for a server's files. Each size is the free space of a volume together with the
/// server's snapshots and logs there, so the server's own writes do not change it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct DiskSpace {
    /// The space on the volume of `dataDir`.
    pub data_dir_bytes: u64,
    /// The space on the volume of `dataLogDir`, if that is another one.
    pub log_dir_bytes: Option<u64>,
    /// Whether only a reserve is free for the log.
    pub is_log_space_low: bool,
    /// Whether the log space is low, and only a new snapshot would let a purge free more of it.
    pub needs_snapshot: bool,
}

impl DiskSpace {
    /// Returns the size of a snapshot at which the last one and a new one take half of the volume.
    /// Older ones are purged when the space is needed.
    pub fn max_snapshot_bytes(&self) -> u64 {
        self.data_dir_bytes / 4
    }

    /// Returns the size of the log between two snapshots at which six such intervals take a quarter
    /// of a shared volume, or half of their own.
    pub fn max_interval_bytes(&self) -> u64 {
        self.log_dir_bytes
            .map_or(self.data_dir_bytes / 24, |bytes| bytes / 12)
    }
}
