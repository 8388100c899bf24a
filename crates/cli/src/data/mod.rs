//! The commands that inspect, back up and restore a data directory.

pub(crate) mod backup;
pub(crate) mod backup_series;
pub(crate) mod data_dir;
pub(crate) mod restore;
