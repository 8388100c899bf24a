//! Leadership transfer at an operator's request.
//!
//! The leader orders the request like a write, and steps down when its transaction is committed. If
//! the request names a successor, the leader first asks all other voters to yield. A normal
//! election follows, in which a server that yields wins only if no other candidate is available
//! ([`keepright_zab::extensions::leadership_transfer`]).
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D88 in `spec/deviations.toml`.

use super::state::Transfer;
use crate::reconfig::{self, EnsembleStatus};
use crate::requests::prepare::{self, Requester};
use crate::{Env, PeerMsg, Service};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::znode::{CONFIG, ErrorCode, Perms, Tree};

/// Validates a transfer to the server `to`, or to any synchronized voter. Returns the other voters
/// that must yield. The request needs the same permission as a reconfiguration.
pub(crate) fn validate(
    tree: &Tree,
    requester: Requester,
    ensemble: EnsembleStatus,
    to: Option<ServerId>,
) -> Result<ServerSet, ErrorCode> {
    let Some(configured) = &requester.config.members else {
        return Err(ErrorCode::Unimplemented); // The server is standalone.
    };
    let node = tree.node(CONFIG).ok_or(ErrorCode::NoNode)?;
    prepare::permit(&node, Perms::WRITE, requester)?;
    if ensemble.is_changing {
        return Err(ErrorCode::ReconfigInProgress);
    }
    let agreed = reconfig::agreed(tree);
    let members = agreed.as_ref().unwrap_or(configured).membership();
    let mut others = members.voters.clone();
    others.remove(requester.config.sid);
    let able = others.intersection(&ensemble.synchronized);
    match to {
        Some(to) if !others.contains(to) => Err(ErrorCode::BadArguments),
        Some(to) if able.contains(to) => Ok(others.difference(&ServerSet::of(to))),
        None if !able.is_empty() => Ok(ServerSet::EMPTY),
        Some(_) | None => Err(ErrorCode::NewConfigNoQuorum),
    }
}

impl Service {
    /// If the transaction `proposed` is a leadership transfer, asks the other voters to yield.
    pub(crate) fn announce_transfer(&mut self, env: &mut Env, proposed: Zxid) {
        if let Some(transfer) = self.transfer_at(proposed) {
            self.announced = Some(transfer.clone());
            self.repeat_transfer(env, transfer.others);
        }
    }

    /// Asks those of `peers` to yield that must do so in this server's transfer. The replica calls
    /// this for each new link, because a server that was down would otherwise be able to win.
    pub(crate) fn repeat_transfer(&self, env: &mut Env, peers: ServerSet) {
        if let Some(Transfer { at, others }) = self.announced.clone() {
            for other in others.intersection(&peers).iter() {
                env.send_to_peer(other, PeerMsg::DeclineLeadership { epoch: at.epoch() });
            }
        }
    }

    /// Starts to yield if the transaction `committed` is this leader's transfer.
    pub(crate) fn step_down_if_transferred(&mut self, committed: Zxid) {
        if self.transfer_at(committed).is_some() {
            self.yielding = Some(committed.epoch());
        }
    }

    fn transfer_at(&self, zxid: Zxid) -> Option<Transfer> {
        let pending = self.leader_state()?.pending_transfer.clone();
        pending.filter(|transfer| transfer.at == zxid)
    }

    /// Stops yielding if `epoch`, the epoch of the current leader, is newer than the transfer.
    pub(crate) fn stop_yielding_before(&mut self, epoch: Epoch) {
        self.yielding = self.yielding.filter(|since| epoch <= *since);
        self.announced = None;
    }

    /// Returns whether this server should lose the next election because of a transfer.
    pub fn yields_leadership(&self) -> bool {
        self.yielding.is_some()
    }
}
