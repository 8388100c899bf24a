//! Reads the operator's files for the [decisions at a start](Startup), and applies the result.
//!
//! A server that has lost its data may have forgotten its promises, so it must not count toward a
//! quorum until a leader has synchronized it. The operator controls the decision with ZooKeeper's
//! `db.autocreate` key and `initialize` file.
//!
//! Spec: `spec/extensions/configuration-files.md`, `spec/extensions/lineage.md`.

use crate::config::Config;
use crate::error::RunError;
use keepright_service::TreePayload;
use keepright_storage::{DataDir, Layout, ZooKeeperCodec};
use keepright_zab::{Admission, DiskState, Refusal, Startup, Storage};

/// The file in `dataDir` with which an operator confirms that ZooKeeper had no other voter.
const SOLE_VOTER_FILE: &str = "keepright.solevoter";

/// Decides whether and as what a server with this configuration starts from `storage`.
///
/// # Errors
///
/// Returns an error if the start could lose data or split an ensemble.
pub fn admit(config: &Config, storage: &Storage<TreePayload>) -> Result<Admission, RunError> {
    let confirmation = config.data_dir.join(SOLE_VOTER_FILE);
    let startup = Startup {
        may_have_had_peers: Layout::from(config).has_current_epoch() && !confirmation.exists(),
        ..startup(config)
    };
    startup.admit(storage).map_err(|refusal| match refusal {
        Refusal::MemberAlone => RunError::MemberAlone(config.data_dir.clone()),
        Refusal::ImportAlone => RunError::ImportAlone(confirmation),
        Refusal::EmptyAlone => RunError::EmptyAlone(Layout::from(config).initialize_marker()),
    })
}

fn startup(config: &Config) -> Startup<'_> {
    Startup {
        autocreates: config.db_autocreate,
        is_declared_new: Layout::from(config).initialize_marker().exists(),
        ..Startup::new(
            config.my_id,
            config.members.as_ref().map(|it| it.membership()),
        )
    }
}

/// Determines the disk state of an admitted server, stores it, and removes the `initialize` file.
///
/// # Errors
///
/// Returns an error if the disk state cannot be written.
pub fn resolve_disk_state(
    config: &Config,
    dir: &mut DataDir<TreePayload, ZooKeeperCodec>,
) -> Result<(), keepright_storage::StorageError> {
    let file = Layout::from(config).initialize_marker();
    let startup = startup(config);
    let declared_new = startup.is_declared_new;
    let disk_state = startup.disk_state(dir.storage());
    match (dir.storage().disk_state, disk_state) {
        (DiskState::New | DiskState::Wiped, DiskState::Intact) if declared_new => {
            tracing::info!(file = %file.display(), "found initialize file; server counts toward quorum immediately");
        }
        (DiskState::New, DiskState::Wiped) => tracing::warn!(
            data_dir = %config.data_dir.display(),
            hint = format!("if this server is new, create the empty file {}", file.display()),
            "data directory is empty and db.autocreate=false; server does not count toward quorum until it is synchronized"
        ),
        (_, DiskState::Wiped) => tracing::warn!(
            "data directory was wiped or lost its metadata; server does not count toward quorum until it is synchronized"
        ),
        (_, DiskState::New | DiskState::Intact) => {}
    }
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
