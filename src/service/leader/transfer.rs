//! Leadership transfer at an operator's request.
//!
//! The leader orders the request like a write, and steps down when its transaction is committed. If
//! the request names a successor, the leader first asks all other voters to decline leadership. A
//! normal election follows. A transfer affects only which servers are candidates, and only for a
//! few session ticks.
//!
//! Spec: `spec/5-service.md`. Deviations from ZooKeeper: D88 in `spec/deviations.toml`.

use crate::reconfig::{self, EnsembleStatus};
use crate::requests::prepare::{self, Requester};
use crate::{Env, PeerMsg, Service};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use znode::{CONFIG, ErrorCode, Perms, Tree};

/// Maximum number of session ticks for which a server declines leadership. It is much longer than
/// an election. The limit is needed because the intended successor may have failed.
const MAX_DECLINE_TICKS: u8 = 10;

/// A leadership transfer that has been proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Transfer {
    /// The leader steps down when this transaction is committed.
    pub at: Zxid,
    /// The voters, other than the leader, that must decline leadership.
    pub others: ServerSet,
}

/// The state of a server that declines leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Declining {
    /// The server declines until a leader with a later epoch than this exists.
    epoch: Epoch,
    /// The remaining session ticks, after which it becomes a candidate again in any case.
    ticks: u8,
}

impl Declining {
    pub(crate) fn since(epoch: Epoch) -> Self {
        let ticks = MAX_DECLINE_TICKS;
        Self { epoch, ticks }
    }
}

/// Validates a transfer to the server `to`, or to any synchronized voter. Returns the other voters
/// that must decline leadership. The request needs the same permission as a reconfiguration.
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
    let mut others = members.voters;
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
    /// If the transaction `proposed` is a leadership transfer, asks the other voters to decline
    /// leadership.
    pub(crate) fn announce_transfer(&self, env: &mut Env, proposed: Zxid) {
        if let Some(pending_transfer) = self.transfer_at(proposed) {
            let epoch = proposed.epoch();
            for other in pending_transfer.others.iter() {
                env.send_to_peer(other, PeerMsg::DeclineLeadership { epoch });
            }
        }
    }

    /// Starts declining leadership if the transaction `committed` is this leader's transfer.
    pub(crate) fn step_down_if_transferred(&mut self, committed: Zxid) {
        if self.transfer_at(committed).is_some() {
            self.declining = Some(Declining::since(committed.epoch()));
        }
    }

    fn transfer_at(&self, zxid: Zxid) -> Option<Transfer> {
        let pending = self.leader_state()?.pending_transfer;
        pending.filter(|transfer| transfer.at == zxid)
    }

    /// Stops declining leadership if `epoch`, the epoch of the current leader, is newer than the
    /// transfer.
    pub(crate) fn stop_declining_before(&mut self, epoch: Epoch) {
        self.declining = self.declining.filter(|declining| epoch <= declining.epoch);
    }

    /// Counts a session tick, and stops declining leadership when the limit is reached.
    pub(crate) fn on_transfer_tick(&mut self) {
        self.declining = self.declining.and_then(|declining| {
            let ticks = declining.ticks.checked_sub(1).filter(|ticks| *ticks > 0)?;
            Some(Declining { ticks, ..declining })
        });
    }
}
