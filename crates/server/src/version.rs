//! Compares the stored ensemble version with the program at startup.
//!
//! Spec: `spec/server/versions.md`.

use crate::config::Config;
use keepright_service::TreePayload;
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
}

/// Checks that this program supports the version of `history`.
pub(crate) fn check(config: &Config, history: &History<TreePayload>) -> Result<(), VersionError> {
    let version = keepright_service::version::of_history(history);
    let dir = config.data_dir.clone();
    let build = Build::CURRENT;
    if version > build.latest {
        return Err(VersionError::TooNew(dir, version, build.latest));
    } else if !build.supports(version) {
        return Err(VersionError::TooOld(dir, version, build.oldest));
    }
    Ok(())
}
