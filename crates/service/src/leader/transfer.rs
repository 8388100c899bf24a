//! Leadership transfer at an operator's request.
//!
//! The leader orders the request like a write. When its transaction is committed, the replica starts
//! a [leader transfer](keepright_zab::extensions::leader_transfer).
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D88 in `spec/deviations.toml`.

use super::state::Transfer;
use crate::Service;
use crate::reconfig::EnsembleStatus;
use crate::requests::prepare::Requester;
use crate::state::ServingRole;
use keepright_data::znode::ErrorCode;
use keepright_types::ServerId;

/// Validates a transfer to the server `to`, or to any synchronized voter.
pub(crate) fn validate(
    requester: Requester,
    ensemble: EnsembleStatus,
    to: Option<ServerId>,
) -> Result<(), ErrorCode> {
    let Some(configured) = &requester.config.members else {
        return Err(ErrorCode::Unimplemented); // The server is standalone.
    };
    requester.require_superuser()?;
    if ensemble.is_changing {
        return Err(ErrorCode::ReconfigInProgress);
    }
    let members = ensemble
        .unlisted
        .as_ref()
        .unwrap_or(configured.membership());
    let mut others = members.voters.clone();
    others.remove(requester.config.sid);
    let able = others.intersection(&ensemble.synchronized);
    match to {
        Some(to) if !others.contains(to) => Err(ErrorCode::BadArguments),
        Some(to) if able.contains(to) => Ok(()),
        None if !able.is_empty() => Ok(()),
        Some(_) | None => Err(ErrorCode::NewConfigNoQuorum),
    }
}

impl Service {
    /// Removes and returns this leader's transfer if its transaction is committed.
    pub fn take_committed_transfer(&mut self) -> Option<Transfer> {
        let ServingRole::Leader(leader) = &mut self.role else {
            return None;
        };
        leader.pending_transfer.take_if(|it| it.at <= self.applied)
    }
}
