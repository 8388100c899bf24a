//! Compares the stored ensemble version with the program and its configuration at startup.
//!
//! Spec: `spec/server/versions.md`.

use crate::config::Config;
use keepright_service::ZooKeeper;
use keepright_types::version::{Build, EnsembleVersion};
use keepright_zab::History;
use std::path::PathBuf;

/// The reason why a server must not start with the version in its data directory.
#[derive(Debug, thiserror::Error)]
pub enum VersionError {
    /// The operator has finalized an upgrade to a later release.
    #[error(
        "{0} has ensemble version {1}, but this program supports only versions up to {2}; start a \
         newer release of keepright (nothing was changed)"
    )]
    TooNew(PathBuf, EnsembleVersion, EnsembleVersion),
    /// The operator has skipped a version.
    #[error(
        "{0} has ensemble version {1}, but this program needs at least version {2}; run `keepright \
         upgrade finalize` with each release in between (nothing was changed)"
    )]
    TooOld(PathBuf, EnsembleVersion, EnsembleVersion),
    /// The configuration assumes that a migration has ended.
    #[error(
        "{0} belongs to a migration that is not final; set zookeeperPeers=true again, and run \
         `keepright migrate finalize` before you enable features that a migration does not support"
    )]
    NotFinal(PathBuf),
}

/// Checks the version of `history`, and decides whether the server takes part in a migration.
/// `was_migrating` is whether it did so at its previous start.
pub(crate) fn reconcile(
    config: &mut Config,
    history: &History<ZooKeeper>,
    was_migrating: bool,
) -> Result<(), VersionError> {
    let version = keepright_service::version::of_history(history);
    let dir = config.data_dir.clone();
    let build = Build::CURRENT;
    if version > build.latest {
        return Err(VersionError::TooNew(dir, version, build.latest));
    } else if !build.supports(version) {
        return Err(VersionError::TooOld(dir, version, build.oldest));
    }
    let service = &mut config.service;
    if version > EnsembleVersion::ZOOKEEPER {
        if std::mem::take(&mut service.is_migrating) {
            tracing::warn!(
                hint = "remove the key",
                "ignoring zookeeperPeers, because the migration is final"
            );
        }
    } else if was_migrating && !service.is_migrating && config.members.is_some() {
        if service.local_sessions || service.keeper_operations || service.reads_through_quorum {
            return Err(VersionError::NotFinal(dir));
        }
        service.is_migrating = true;
        tracing::warn!(
            hint = "run `keepright migrate finalize`, or set the key again",
            "assuming zookeeperPeers=true, because the migration is not final"
        );
    }
    Ok(())
}
