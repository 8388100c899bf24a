//! The data directory of a server: epochs, transaction log and snapshots, in ZooKeeper's layout.
//!
//! A *save* is the protocol's request to make its state durable. The storage layer reports a save
//! only after it is durable. It never loses a reported transaction, and it never restores a
//! transaction that was truncated.
//!
//! ```text
//! dataDir/keepright.lock                  locked while a server runs
//! dataDir/version-2/acceptedEpoch         a decimal number, then a checksum line
//! dataDir/version-2/currentEpoch          a decimal number, then a checksum line
//! dataDir/version-2/keepright.meta        epochs, lineage and durable end (metadata/mod.rs)
//! dataDir/version-2/snapshot.<zxid>       the state up to that zxid, optionally .gz or .snappy
//! dataLogDir/version-2/log.<zxid>         the transactions from that zxid on
//! dataLogDir/version-2/keepright.logmeta  the second copy of keepright.meta
//! ```
//!
//! [`ExaminedDir`] recovers the directory at startup, and [`LogWriter`] then writes to it. The
//! module documentation in `log/store.rs` explains the order of writes, including the replacement
//! of a whole history (SNAP).
//!
//! Spec: `spec/server/storage.md`.

pub mod archive;
pub mod backup;
mod directory;
mod disk;
mod error;
pub mod inspect;
pub mod log;
mod metadata;
pub mod metrics;
mod recovery;
mod retention;
mod scrub;
mod snapshots;
#[cfg(any(test, feature = "simulation"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod worker;
mod zookeeper;

pub use directory::data_dir::DataDir;
pub use directory::examined_dir::ExaminedDir;
pub use directory::layout::Layout;
pub use directory::missing_logs::MissingLogs;
pub use disk::other_processes::ZooKeeperProcess;
pub use error::{Flaw, StorageError};
pub use keepright_types::storage::{Compression, Purge};
pub use log::format::{Apply, Codec, Mismatch};
pub use log::save::{Save, Saves};
pub use log::writer::{LogEvent, LogWriter};
pub use recovery::{LoadStats, OnCorruption};
pub use scrub::{CurrentTree, ScrubReport};
pub use snapshots::OnPurged;
pub use zookeeper::ZooKeeperCodec;
