//! Link awareness: elections that take a partial network partition into account.
//!
//! ZooKeeper's election may choose a candidate that cannot reach a quorum, again and again. Here
//! the runtime reports each server's *links*, which are the peers with which it can communicate in
//! both directions. A server without links to a quorum declines leadership, and no server votes for
//! a candidate that it cannot reach.
//!
//! The reports may be late or wrong. They affect only who is elected and how long a server waits,
//! so safety does not depend on them.
//!
//! Spec: `spec/protocol/election.md`. Departs from ZooKeeper: D97 in `spec/deviations.toml`.

use crate::actor::{Out, Zab};
use crate::history::Payload;
use crate::mutant;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Role, State};
use crate::step::Step;
use crate::vote::Penalty;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::borrow::Cow;
use std::time::Duration;

impl<P: Payload> Zab<P> {
    /// Sets whether the service forbids this server to lead, because its data is wrong. A
    /// server that declines leadership still votes, and the next leader can still adopt its
    /// history.
    pub fn decline_leadership(
        &self,
        me: ServerId,
        state: &mut Cow<State<P>>,
        declines: bool,
        out: &mut Out<P>,
    ) -> StepOutcome {
        if state.service_declines == declines {
            return StepOutcome::Handled;
        }
        let mut step = Step::new(self, me, state, out);
        let before = step.candidacy();
        step.state.to_mut().service_declines = declines;
        step.reconsider_candidacy(before, ElectionReason::DeclinedLeadership)
    }

    /// Returns the longest time for which the server `me` delays a restart that is not urgent, such
    /// as one that reloads corrupt memory.
    ///
    /// It waits only if the quorum depends on it because other voters are missing, as during a
    /// rolling restart.
    pub fn restart_delay(&self, me: ServerId, state: &State<P>) -> Duration {
        let config = self.voter_config(state);
        let others = config.voters().difference(&ServerSet::of(me));
        let present = state.links().unwrap_or_default();
        if config.is_quorum(&others) && !config.is_quorum(&present) {
            self.config.establish_timeout
        } else {
            Duration::ZERO
        }
    }

    /// Returns whether a server declines to be a candidate.
    pub(crate) fn declines_leadership(&self, me: ServerId, state: &State<P>) -> bool {
        let declines = self.must_not_lead(me, state) || self.declines_for_disk(me, state);
        mutant!(self.hooks, declines = declines_leadership(state));
        declines
    }

    /// Returns the voters that a server can reach and has not rejected.
    pub(crate) fn available_voters(&self, state: &State<P>) -> ServerSet {
        let voters = self.voter_config(state).voters();
        let reachable = voters.intersection(state.links.as_ref().unwrap_or(&voters));
        reachable.difference(&state.rejected_peers())
    }

    /// Returns whether a server must not lead, because its service forbids it, because it is
    /// repairing or cannot get a quorum, or because it could start a second ensemble.
    fn must_not_lead(&self, me: ServerId, state: &State<P>) -> bool {
        state.service_declines
            || state.repair.is_some()
            || self.is_isolated(me, state)
            || self.must_not_bootstrap(state)
            || state.is_consulting()
            || self.outdated_by(me, state).is_some()
    }

    /// Returns whether the voters that could support a server are too few for a quorum.
    pub(crate) fn is_isolated(&self, me: ServerId, state: &State<P>) -> bool {
        if state.links.is_none() && state.diverged.is_empty() {
            return false;
        }
        let promises = self.expected_promises(me, state);
        !self.is_quorum(self.voter_config(state), &promises)
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Handles a new set of links. A lost link has the same effect as a timeout of that peer.
    pub(crate) fn on_links(&mut self, links: ServerSet) -> StepOutcome {
        if self.state.links.as_ref() == Some(&links) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let before = self.candidacy();
        self.state.to_mut().links = Some(links.clone());
        let peers = match &self.state.role {
            Role::Looking(_) => ServerSet::EMPTY,
            Role::Following(follower) => ServerSet::of(follower.leader),
            Role::Leading(leader) => leader.active.clone(),
        };
        for lost in peers.difference(&links).iter() {
            if let outcome @ StepOutcome::StartedElection(_) = self.on_peer_timeout(lost) {
                return outcome;
            }
        }
        self.reconsider_candidacy(before, ElectionReason::Isolated)
    }

    /// Returns the penalty with which this server is a candidate, or `None` if it declines
    /// leadership.
    pub(crate) fn candidacy(&self) -> Option<Penalty> {
        (!self.zab.declines_leadership(self.me, self.state)).then(|| self.penalty())
    }

    /// Reacts to a change of this server's links or of its [candidacy](Self::candidacy).
    pub(crate) fn reconsider_candidacy(
        &mut self,
        before: Option<Penalty>,
        reason: ElectionReason,
    ) -> StepOutcome {
        match &self.state.role {
            Role::Leading(_) if self.zab.must_not_lead(self.me, self.state) => {
                return self.step_down(reason);
            }
            Role::Leading(_) => return self.check_own_disk(),
            // The votes of this round are outdated: this server's candidacy has changed, or it
            // can no longer support its candidate.
            Role::Looking(election) if self.candidacy() != before || self.has_lost_candidate() => {
                self.look_for_leader(election.round);
            }
            // The last voter that this server was waiting for may have become unreachable.
            Role::Looking(_) => self.check_support(),
            Role::Following(_) => {}
        }
        StepOutcome::Handled
    }

    /// Returns whether this server is LOOKING, and votes for a peer that it can no longer support.
    pub(crate) fn has_lost_candidate(&self) -> bool {
        let Role::Looking(election) = &self.state.role else {
            return false;
        };
        let candidate = election.vote.leader;
        candidate != self.me
            && (self.is_unreachable(candidate) || self.state.withholds_vote_from(candidate))
    }

    /// Returns whether the runtime has reported that there is no link to `server`.
    pub(crate) fn is_unreachable(&self, server: ServerId) -> bool {
        let links = self.state.links.clone();
        let is_unreachable =
            server != self.me && links.is_some_and(|links| !links.contains(server));
        mutant!(self.hooks, is_unreachable = is_unreachable());
        is_unreachable
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestServer, set};
    use keepright_types::quorum::Membership;

    #[test]
    fn restart_waits_only_for_a_voter_that_could_replace_this_server() {
        let waits = |voters, links| {
            let mut server = TestServer::new();
            server.zab.config.membership = Membership::majority(set(voters));
            let _ = server.step().on_links(set(links));
            !server
                .zab
                .restart_delay(ServerId(1), &server.state)
                .is_zero()
        };
        assert!(waits(&[1, 2, 3], &[2]));
        assert!(!waits(&[1, 2, 3], &[2, 3]));
        assert!(!waits(&[1, 2], &[2]));
    }
}
