//! The leader's decisions about the ensemble version: its first value, and whether it may be
//! raised.
//!
//! Spec: `spec/server/versions.md`. Deviations from ZooKeeper: D230 in `spec/deviations.toml`.

use super::state::LeaderState;
use crate::payload::internal_txn;
use crate::reconfig::EnsembleStatus;
use crate::requests::prepare::Requester;
use crate::sessions::secret;
use crate::{Config, Env, version};
use keepright_data::znode::{ErrorCode, Txn, TxnBody};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_types::version::EnsembleVersion;

impl LeaderState {
    /// Returns the transaction that gives a new or imported ensemble its secret and its version. It
    /// precedes all other transactions.
    pub(super) fn initialization(
        &mut self,
        config: &Config,
        ensemble: &dyn Fn() -> EnsembleStatus,
    ) -> Option<Txn> {
        if !std::mem::take(&mut self.must_initialize) {
            return None;
        }
        let build = config.build();
        let is_unanimous = self
            .members_without(config, &ensemble().members, build.latest)
            .is_empty();
        let version = if is_unanimous {
            build.latest
        } else {
            build.oldest
        };
        let body = secret::write(&self.tree, &config.entropy, version)?;
        Some(internal_txn(0, body))
    }

    /// Validates an operator's request to raise the version, and returns its transaction.
    pub(super) fn raise_version(
        &self,
        env: &mut Env,
        requester: Requester,
        ensemble: &EnsembleStatus,
        to: EnsembleVersion,
    ) -> Result<TxnBody, ErrorCode> {
        requester.require_superuser()?;
        if to == version::of_tree(&self.tree) {
            return Ok(TxnBody::Noop); // The operator can repeat the request.
        }
        if let Some((code, problem)) = self.obstacle(env.config, ensemble, to) {
            env.warn("rejected a change of the ensemble version", problem);
            return Err(code);
        }
        secret::write(&self.tree, &env.config.entropy, to).ok_or(ErrorCode::NoNode)
    }

    /// Returns the reason why the version must not become `to` now.
    fn obstacle(
        &self,
        config: &Config,
        ensemble: &EnsembleStatus,
        to: EnsembleVersion,
    ) -> Option<(ErrorCode, String)> {
        let from = version::of_tree(&self.tree);
        let members = &ensemble.members;
        // A server that is down may return with another build than it has reported.
        let absent = members.difference(&ensemble.synchronized);
        let outdated = self.members_without(config, members, to);
        let differing = members.intersection(&self.differing.0);
        Some(if to < from {
            (
                ErrorCode::BadArguments,
                format!("version {from} cannot be lowered to {to}"),
            )
        } else if ensemble.is_changing {
            (
                ErrorCode::ReconfigInProgress,
                "a reconfiguration is in progress".to_owned(),
            )
        } else if !absent.is_empty() {
            (
                ErrorCode::NewConfigNoQuorum,
                format!("the servers {absent:?} are not up to date"),
            )
        } else if !outdated.is_empty() {
            (
                ErrorCode::BadVersion,
                format!("the servers {outdated:?} do not support version {to}"),
            )
        } else if !differing.is_empty() {
            (
                ErrorCode::DataInconsistency,
                format!("the trees of the servers {differing:?} differ"),
            )
        } else {
            return None;
        })
    }

    /// Returns the members that are not known to support `version`.
    fn members_without(
        &self,
        config: &Config,
        members: &ServerSet,
        version: EnsembleVersion,
    ) -> ServerSet {
        let lacks = |id: &ServerId| {
            let own = (*id == config.sid).then(|| config.build());
            let build = own.or_else(|| self.builds.get(id).copied());
            build.is_none_or(|it| !it.supports(version))
        };
        members.iter().filter(lacks).collect()
    }
}
