//! What a server that starts with an empty directory takes itself for.
//!
//! Spec: `spec/10-lineage.md`, "A disk that forgets"; ZooKeeper's `db.autocreate` and its file `initialize`. What it must never do: let a server
//! whose disk may have forgotten something count as one that remembers, unless somebody says so.

use config::Config;
use service::ZooKeeper;
use storage::{DataDir, StorageError, ZooKeeperCodec};
use types::Epoch;
use zab::DiskState;

/// The file beside `version-2` by which an operator says that a server is new.
const INITIALIZE: &str = "initialize";

/// Decides whether the directory remembers all that this server has ever promised.
///
/// # Errors
/// If the disk fails.
pub fn resolve_disk_state(
    config: &Config,
    dir: &mut DataDir<ZooKeeper, ZooKeeperCodec>,
) -> Result<(), StorageError> {
    let file = config.data_dir.join(INITIALIZE);
    let told = file.exists();
    let disk_state = match dir.storage().disk_state {
        DiskState::Intact => DiskState::Intact,
        // Whoever decides alone has nobody who could know better.
        DiskState::New | DiskState::Wiped if config.members.is_none() => DiskState::Intact,
        DiskState::New | DiskState::Wiped if told => {
            tracing::info!("{}: this server is new, and counts at once", file.display());
            DiskState::Intact
        }
        // It has been in an epoch, and is not empty any more.
        DiskState::New if dir.storage().current_epoch > Epoch(0) => DiskState::New,
        DiskState::New if !config.db_autocreate => {
            tracing::warn!(
                "the directory {} is empty, and db.autocreate=false: this server counts in no quorum until a leader has brought it \
                 up to date. If it is new, say so by an empty file {}",
                config.data_dir.display(),
                file.display()
            );
            DiskState::Wiped
        }
        DiskState::New => DiskState::New,
        DiskState::Wiped => {
            tracing::warn!(
                "the directory of this server was empty when others had data: it counts in no quorum until a leader has brought it \
                 up to date"
            );
            DiskState::Wiped
        }
    };
    dir.set_disk_state(disk_state)?;
    if told && let Err(error) = std::fs::remove_file(&file) {
        tracing::warn!(
            "{} cannot be removed: {error}; remove it, for it is not meant to last",
            file.display()
        );
    }
    Ok(())
}
