//! Settings for the files of a server, which the configuration passes to the storage layer.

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
    /// The compression of new snapshots.
    pub compression: Compression,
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
