//! Decides whether a server with an empty data directory is new or has lost its data.
//!
//! A server that has lost its data may have forgotten its promises, so it must not count toward a
//! quorum until a leader has synchronized it. The operator controls the decision with ZooKeeper's
//! `db.autocreate` key and `initialize` file.
//!
//! Spec: `spec/extensions/lineage.md`, `spec/extensions/bootstrap.md`.

use crate::config::Config;
use keepright_service::ZooKeeper;
use keepright_storage::{DataDir, StorageError, ZooKeeperCodec};
use keepright_types::Epoch;
use keepright_zab::DiskState;

/// The marker file, next to `version-2`, with which an operator declares that a server is new.
const INITIALIZE: &str = "initialize";

/// Determines the disk state at startup, stores it, and removes the `initialize` file.
///
/// # Errors
///
/// Returns an error if the disk state cannot be written.
pub fn resolve_disk_state(
    config: &Config,
    dir: &mut DataDir<ZooKeeper, ZooKeeperCodec>,
) -> Result<(), StorageError> {
    let file = config.data_dir.join(INITIALIZE);
    let declared_new = file.exists();
    let disk_state = match dir.storage().disk_state {
        DiskState::Intact => DiskState::Intact,
        // A standalone server has no peers that could hold more data.
        DiskState::New | DiskState::Wiped if config.members.is_none() => DiskState::Intact,
        DiskState::New | DiskState::Wiped if declared_new => {
            tracing::info!(file = %file.display(), "found initialize file; server counts toward quorum immediately");
            DiskState::Intact
        }
        // The server has already joined an epoch, so its directory is not empty and `db.autocreate`
        // does not apply.
        DiskState::New if dir.storage().current_epoch > Epoch(0) => DiskState::New,
        DiskState::New if !config.db_autocreate => {
            tracing::warn!(
                data_dir = %config.data_dir.display(),
                hint = format!("if this server is new, create the empty file {}", file.display()),
                "data directory is empty and db.autocreate=false; server does not count toward quorum until it is synchronized"
            );
            DiskState::Wiped
        }
        DiskState::New => DiskState::New,
        DiskState::Wiped => {
            tracing::warn!(
                "data directory was wiped or lost its metadata; server does not count toward quorum until it is synchronized"
            );
            DiskState::Wiped
        }
    };
    if config.members.is_none() {
        dir.assume_intact(); // Every start has this result, so it need not be durable yet.
    } else {
        dir.set_disk_state(disk_state)?;
    }
    if declared_new && let Err(error) = std::fs::remove_file(&file) {
        tracing::warn!(file = %file.display(), %error, "cannot remove initialize file; remove it manually");
    }
    Ok(())
}
