//! Reconfiguration: replacing the membership while the ensemble runs.
//!
//! A membership is replaced by two transactions, as in Raft's joint consensus:
//!
//! 1. [`Change::Propose`] names the next membership. From then on, every decision needs a quorum of
//!    the old membership and a quorum of the new one.
//! 2. When that transaction is committed, the leader proposes [`Change::Activate`]. From then on,
//!    the new membership decides alone.
//!
//! A server always uses the membership at the end of its own history, whether that is committed or
//! not. The configured membership applies only until the history contains one.
//!
//! Spec: `spec/9-reconfiguration.md`. Departs from ZooKeeper: D44 in `spec/deviations.toml`.

use super::membership::{Change, VoterConfig};
use crate::actor::Zab;
use crate::history::{History, Payload};
use crate::mutant;
use crate::outcome::{ElectionReason, StepOutcome};
use crate::state::State;
use crate::step::Step;
use types::ServerId;
use types::quorum::ServerSet;

impl<P: Payload> Zab<P> {
    /// Returns the voter configuration that a server uses in this state.
    pub fn voter_config<'a>(&'a self, state: &'a State<P>) -> VoterConfig<'a> {
        self.voter_config_of(&state.storage.history)
    }

    /// Returns the voter configuration that a server with this history uses.
    pub(crate) fn voter_config_of<'a>(&'a self, history: &'a History<P>) -> VoterConfig<'a> {
        let voters = history.voter_config(&self.config.membership);
        mutant!(self.hooks, voters = voter_config());
        voters
    }

    /// Returns whether `servers` are a quorum of each membership in `voters`.
    pub fn is_quorum(&self, voters: VoterConfig<'_>, servers: &ServerSet) -> bool {
        let is_quorum = voters.is_quorum(servers);
        mutant!(self.hooks, is_quorum = is_quorum(voters, servers));
        is_quorum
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

    pub(crate) fn is_quorum(&self, servers: &ServerSet) -> bool {
        self.zab.is_quorum(self.voter_config(), servers)
    }

    /// Returns whether `others` and this server together are a quorum.
    pub(crate) fn is_quorum_with_me(&self, others: &ServerSet) -> bool {
        self.is_quorum(&others.union(&ServerSet::of(self.me)))
    }

    /// Returns whether the service must not submit `txn` now. Only one reconfiguration may be in
    /// flight, and only the leader itself activates it.
    pub(crate) fn conflicts_with_reconfiguration(&self, txn: &P::Txn) -> bool {
        match P::change(txn) {
            None => false,
            Some(Change::Propose(_)) => self.voter_config().next.is_some(),
            Some(Change::Activate) => true,
        }
    }

    /// Leader: continues a reconfiguration after a commit. It activates a committed membership, and
    /// steps down once a membership in which it has no vote is active and committed.
    pub(crate) fn advance_reconfiguration(&mut self) -> StepOutcome {
        let (history, committed) = (&self.state.storage.history, self.state.committed);
        let voters = history.voter_config(&self.zab.config.membership);
        if let Some((proposed, _)) = voters.next {
            if proposed <= committed
                && let Some(activation) = P::activation()
            {
                self.propose(activation);
            }
            return StepOutcome::Handled;
        }
        let is_committed = history.changes().iter().all(|(zxid, _)| *zxid <= committed);
        if is_committed && !voters.now.voters.contains(self.me) {
            return self.step_down(ElectionReason::Removed);
        }
        StepOutcome::Handled
    }
}
