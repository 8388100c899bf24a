//! Settings for snapshot files: compression and purging.

use std::time::Duration;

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
