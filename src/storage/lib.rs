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
//! module documentation in `store.rs` explains the order of writes, including the replacement of a
//! whole history (SNAP).
//!
//! Spec: `spec/server/server.md`.

mod aside;
pub mod backup;
mod checksummed;
mod completeness;
mod compress;
mod data_dir;
mod diff;
mod disk;
pub mod dump;
mod epochs;
mod error;
mod examined_dir;
#[cfg(any(test, feature = "simulation"))]
mod fault_model;
mod fetched;
#[cfg(any(test, feature = "simulation"))]
mod file_system;
mod files;
pub mod format;
mod identity;
pub mod inspect;
mod layout;
mod limits;
mod lineage;
mod log_reader;
mod manifest;
#[cfg(any(test, feature = "simulation"))]
mod memory;
mod metadata;
pub mod metrics;
mod migration;
pub mod new_ensemble;
mod other_processes;
mod overlap;
mod pacing;
mod pairing;
mod parallel;
pub mod past;
mod purge;
mod purge_lock;
mod recovery;
mod replacement;
mod replay;
mod retention;
mod retired;
mod save;
mod scrub;
mod segment;
mod sequence;
mod snapshots;
mod space;
mod store;
#[cfg(any(test, feature = "simulation"))]
pub mod testing;
#[cfg(test)]
mod tests;
mod worker;
mod writer;
mod zookeeper;
mod zookeeper_verdict;

pub use data_dir::DataDir;
pub use error::{Flaw, StorageError};
pub use examined_dir::ExaminedDir;
pub use format::{Apply, Codec, Mismatch};
pub use layout::Layout;
pub use migration::MissingLogs;
pub use other_processes::ZooKeeperProcess;
pub use recovery::{LoadStats, OnCorruption};
pub use save::{Save, Saves};
pub use scrub::{CurrentTree, ScrubReport};
pub use snapshots::OnPurged;
pub use types::storage::{Compression, Purge};
pub use writer::{LogEvent, LogWriter};
pub use zookeeper::ZooKeeperCodec;
