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
//! dataDir/version-2/keepright.lineage     the ids of the epochs (lineage.rs)
//! dataDir/version-2/keepright.highwater   the durable high-water mark (high_water.rs)
//! dataDir/version-2/keepright.snapshots   pairs dataDir with its dataLogDir (pairing.rs)
//! dataDir/version-2/snapshot.<zxid>       the state up to that zxid, optionally .gz or .snappy
//! dataLogDir/version-2/log.<zxid>         the transactions from that zxid on
//! dataLogDir/version-2/keepright.flushed  the last flushed zxid (flushed.rs)
//! dataLogDir/version-2/keepright.logs     pairs dataLogDir with its dataDir (pairing.rs)
//! ```
//!
//! [`ExaminedDir`] recovers the directory at startup, and [`LogWriter`] then writes to it. The
//! module documentation in `store.rs` explains the order of writes, including the replacement of a
//! whole history (SNAP).
//!
//! Spec: `spec/server/server.md`.

pub mod backup;
mod checksummed;
mod completeness;
mod compress;
mod data_dir;
mod diff;
mod disk;
pub mod dump;
mod durable_end;
mod error;
mod examined_dir;
#[cfg(any(test, feature = "simulation"))]
#[path = "tests/fault_model.rs"]
mod fault_model;
#[cfg(any(test, feature = "simulation"))]
#[path = "tests/file_system.rs"]
mod file_system;
mod files;
mod flushed;
pub mod format;
mod high_water;
mod identity;
pub mod inspect;
mod layout;
mod limits;
mod lineage;
mod manifest;
#[cfg(any(test, feature = "simulation"))]
#[path = "tests/memory.rs"]
mod memory;
pub mod new_ensemble;
mod other_processes;
mod pacing;
mod pairing;
mod parallel;
mod purge;
mod purge_lock;
mod recovery;
mod replay;
mod save;
mod segment;
mod snapshots;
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
pub use error::StorageError;
pub use examined_dir::ExaminedDir;
pub use format::{Apply, Codec, Mismatch};
pub use layout::Layout;
pub use recovery::LoadStats;
pub use save::{Save, Saves};
pub use types::storage::{Compression, Purge};
pub use writer::{LogEvent, LogWriter};
pub use zookeeper::ZooKeeperCodec;
