//! Queries the ensemble version that each server has, and the latest one that it supports.
//!
//! Spec: `spec/server/versions.md`.

use super::query::{QueryOptions, four_letter_command};
use super::report::ServerStatus;
use futures_util::future::join_all;
use keepright_types::version::EnsembleVersion;
use serde::Serialize;

/// The versions of one server.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Versions {
    /// The ensemble version that the server has applied.
    pub ensemble: EnsembleVersion,
    /// The latest version that its program supports.
    pub latest: EnsembleVersion,
}

impl Versions {
    /// Returns the versions of each server, or `None` for one that does not respond to `quor`.
    pub async fn query(servers: &[ServerStatus], options: &QueryOptions) -> Vec<Option<Self>> {
        let queries = servers.iter().map(async |server| {
            let response = four_letter_command(server.address.as_ref()?, "quor", options);
            Self::parse(&response.await.ok()?)
        });
        join_all(queries).await
    }

    /// Parses a response to `quor`.
    pub(super) fn parse(quor: &str) -> Option<Self> {
        let line = quor
            .lines()
            .find_map(|it| it.strip_prefix("Ensemble version: "))?;
        let (ensemble, latest) = line.split_once(", supported up to ")?;
        Some(Self {
            ensemble: EnsembleVersion(ensemble.parse().ok()?),
            latest: EnsembleVersion(latest.parse().ok()?),
        })
    }
}
