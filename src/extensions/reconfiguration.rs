//! Reconfiguration: replacing the membership while the ensemble runs.
//!
//! A membership is replaced by two transactions, as in Raft's joint consensus:
//!
//! 1. [`Change::Propose`] names the next membership. From then on, every decision needs a quorum of
//!    the old membership and a quorum of the new one.
//! 2. When that transaction is committed, the leader proposes [`Change::Activate`]. From then on,
//!    the new membership decides alone.
//!
//! The service learns of the change only when both transactions are committed
//! ([`Zab::deliverable`]).
//!
//! A server always uses the membership at the end of its own history, whether that is committed or
//! not. The first leader stores the initial membership in the lineage, so this holds from the first
//! epoch on.
//!
//! Spec: `spec/extensions/reconfiguration.md`. Departs from ZooKeeper: D44 in
//! `spec/deviations.toml`.

use crate::actor::Zab;
use crate::handler::BroadcastHandler;
use crate::history::{Change, History, Lineage, Payload, VoterConfig};
use crate::mutant;
use crate::outcome::Ignored;
use crate::state::State;
use crate::step::Step;
use keepright_types::{ServerId, Zxid};

impl<P: Payload> Zab<P> {
    /// Returns the voter configuration that a server uses in this state.
    pub fn voter_config<'a>(&'a self, state: &'a State<P>) -> VoterConfig<'a> {
        self.voter_config_of(&state.storage.history, &state.storage.lineage)
    }

    /// Returns the voter configuration that a server with this history and lineage uses.
    pub(crate) fn voter_config_of<'a>(
        &'a self,
        history: &'a History<P>,
        lineage: &'a Lineage,
    ) -> VoterConfig<'a> {
        let initial = lineage.initial_membership();
        let voters = history.voter_config(initial.unwrap_or(&self.config.membership));
        mutant!(self.hooks, voters = voter_config());
        voters
    }

    /// Returns the voter configuration after the transaction `end` of a server's history.
    pub(crate) fn voter_config_at<'a>(&'a self, state: &'a State<P>, end: Zxid) -> VoterConfig<'a> {
        let initial = state.storage.initial_membership(&self.config.membership);
        state.storage.history.voter_config_at(initial, end)
    }

    /// Returns the last zxid that the service may apply and acknowledge. This is the commit point,
    /// except that a proposed membership is held back until its activation is committed.
    ///
    /// Until then, an election may still need a quorum of the old membership. An operator who
    /// stopped the old servers after an earlier acknowledgement could leave the ensemble without a
    /// leader. The activation follows the commit of the proposal at once, so the delay is short.
    pub fn deliverable(&self, state: &State<P>) -> Zxid {
        let history = &state.storage.history;
        let committed = state.committed;
        let voters = self.voter_config_at(state, committed);
        let before_proposal = |(proposed, _): (Zxid, _)| history.floor(Zxid(proposed.0 - 1));
        voters.next.and_then(before_proposal).unwrap_or(committed)
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Returns the voter configuration at the end of this server's history.
    pub fn voter_config(&self) -> VoterConfig<'_> {
        self.zab.voter_config(self.state)
    }

    pub(crate) fn is_voter(&self, server: ServerId) -> bool {
        self.voter_config().votes(server)
    }
}

impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Returns the reason if the service must not submit `txn` now. Only one reconfiguration may be
    /// in flight, and only the leader itself activates it.
    pub(crate) fn check_membership_change(&self, txn: &P::Txn) -> Result<(), Ignored> {
        let is_changing = || self.voter_config().next.is_some();
        match P::change(txn) {
            Some(Change::Activate) => Err(Ignored::MembershipChanging),
            Some(Change::Propose(_)) if is_changing() => Err(Ignored::MembershipChanging),
            Some(Change::Propose(next)) if !self.zab.is_ready_for(self.me, self.state, &next) => {
                Err(Ignored::VotersNotReady)
            }
            Some(Change::Propose(_)) | None => Ok(()),
        }
    }

    /// Activates a proposed membership if it is committed. Returns the handler if the epoch
    /// continues.
    pub(crate) fn activate_membership(self) -> Option<Self> {
        let storage = &self.state.storage;
        let committed = self.state.committed;
        if let Some((proposed, _)) = storage.voter_config(&self.zab.config.membership).next
            && proposed <= committed
            && let Some(activation) = P::activation()
        {
            return self.propose(activation);
        }
        Some(self)
    }

    /// Returns whether a membership in which this leader has no vote is active and committed.
    pub(crate) fn is_removed(&self) -> bool {
        let history = &self.state.storage.history;
        let committed = self.state.committed;
        let voters = self.state.storage.voter_config(&self.zab.config.membership);
        let is_committed = history.changes().iter().all(|(zxid, _)| *zxid <= committed);
        voters.next.is_none() && is_committed && !voters.now.voters.contains(self.me)
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{PROPOSE_9, at, history};
    use keepright_types::Zxid;

    #[test]
    fn last_change_ignores_ordinary_transactions() {
        assert_eq!(history(&[1, PROPOSE_9, 3]).last_change(), at(2));
        assert_eq!(history(&[1]).last_change(), Zxid::ZERO);
    }
}
