//! Phase 0, election: the servers agree on a prospective leader.
//!
//! Each server sends its [`Status`] on all its [links](crate::extensions::links). It remembers no
//! vote. After each change, [`Zab::decide`] applies five rules to the latest statuses:
//!
//! 1. **Fitness.** A server is a candidate if discovery would succeed with its linked peers.
//! 2. **Vote.** A LOOKING server votes for the candidate with the highest [`Rank`].
//! 3. **Start.** A server starts to lead if discovery would succeed with the LOOKING servers that
//!    vote for it. It first waits briefly for the remaining votes.
//! 4. **Follow.** A server follows its candidate as soon and as long as that server leads.
//! 5. **Stop.** A leader stops if it cannot succeed without the servers that have another leader.
//!
//! The paper leaves this phase to a leader oracle. Safety does not depend on it: the later phases
//! are safe even if several servers believe that they have won.
//!
//! Spec: `spec/protocol/election.md`. Departs from ZooKeeper: D11, D12, D17, D25 in
//! `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::config::Elections;
use crate::history::Payload;
use crate::mutant;
use crate::outcome::{Decision, ElectionReason, Ignored, StepOutcome};
use crate::state::{Follower, Role, State};
use crate::status::{Fitness, PeerRole, Rank, Status};
use crate::step::Step;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::cmp::Reverse;

/// The rules, as pure functions of the state of the server `me`.
impl<P: Payload> Zab<P> {
    /// Applies the rules of the election.
    pub fn decide(&self, me: ServerId, state: &State<P>) -> Decision {
        let decision = match &state.role {
            Role::Leading(_) => self.stop_rule(me, state),
            _ if self.config.elections == Elections::External => Decision::Stay,
            Role::Following(follower) => self.follow_rule(follower, state),
            Role::Looking => match self.vote(me, state) {
                Some(candidate) if candidate == me => self.start_rule(me, state),
                Some(peer) if state.status_of(peer).is_some_and(Status::is_leading) => {
                    Decision::Follow(peer)
                }
                Some(_) | None => Decision::Stay,
            },
        };
        mutant!(self.hooks, decision = decision(self, me, state));
        decision
    }

    /// Rule 1: returns whether the server could start an epoch with its linked peers.
    pub fn fitness(&self, me: ServerId, state: &State<P>) -> Fitness {
        let peers = self.possible_supporters(me, state);
        let fitness = if !self.may_lead(me, state) || !self.can_start_epoch(me, state, &peers) {
            Fitness::Unable
        } else if self.depends_on(me, state, &peers, &state.stalled_servers(me)) {
            Fitness::Stalled
        } else {
            Fitness::Able
        };
        mutant!(self.hooks, fitness = fitness(state));
        fitness
    }

    /// Rule 2: returns the best candidate among the server and the peers that it does not veto.
    pub fn vote(&self, me: ServerId, state: &State<P>) -> Option<ServerId> {
        let own = self.status_without_vote(me, state);
        let peers = state.statuses().filter(|(id, _)| !own.vetoes.contains(*id));
        let servers = peers.chain([(me, &own)]);
        let candidates = servers.filter(|(_, it)| it.is_leading() || it.fitness > Fitness::Unable);
        let best = candidates.max_by_key(|(id, status)| self.rank(*id, status));
        let vote = best.map(|(id, _)| id);
        mutant!(self.hooks, vote = vote(me, state));
        vote
    }

    /// Returns the rank of the server `id`. It depends only on that server's own status, so all
    /// servers order the candidates in the same way.
    pub fn rank(&self, id: ServerId, status: &Status) -> Rank {
        let rank = Rank {
            is_leading: status.is_leading(),
            fitness: status.fitness,
            penalty: Reverse(status.penalty),
            is_successor: status.is_successor,
            history: status.facts.history,
            priority: status.facts.placement.priority,
            id,
        };
        mutant!(self.hooks, rank = rank());
        rank
    }

    /// Rule 3. A peer that still follows this server does not count, because it has not compared
    /// the candidates since this server stepped down.
    fn start_rule(&self, me: ServerId, state: &State<P>) -> Decision {
        let available = self.available_peers(me, state);
        let votes = state.supporters(me).intersection(&available);
        if !self.can_start_epoch(me, state, &votes) || !self.can_start_epoch(me, state, &available)
        {
            Decision::Stay
        } else if self.linked_voters(me, state).difference(&votes).is_empty() {
            Decision::Lead
        } else {
            Decision::Finalize
        }
    }

    /// Rule 4. A leader that has been elected again no longer leads the learner's epoch.
    fn follow_rule(&self, follower: &Follower, state: &State<P>) -> Decision {
        let status = state.status_of(follower.leader);
        match status.map(|status| status.role) {
            Some(PeerRole::Leading { after }) if follower.epoch.is_none_or(|it| it > after) => {
                Decision::Stay
            }
            _ => Decision::StepDown(match status.and_then(|it| it.successor) {
                Some((successor, reason)) => ElectionReason::LeaderTransfer(successor, reason),
                None => ElectionReason::LeaderSteppedDown(follower.leader),
            }),
        }
    }

    /// Rule 5. After its discovery, a leader only needs a quorum.
    fn stop_rule(&self, me: ServerId, state: &State<P>) -> Decision {
        let peers = self.available_peers(me, state);
        let is_prospective = !state.serving() && state.broadcast().is_none();
        let can_succeed = if is_prospective && self.config.elections == Elections::Held {
            self.may_lead(me, state) && self.can_start_epoch(me, state, &peers)
        } else {
            let counted = peers
                .iter()
                .chain([me])
                .filter(|id| state.counts_toward_quorum(*id));
            self.is_quorum(self.voter_config(state), &counted.collect())
        };
        if state.service_declines {
            Decision::StepDown(ElectionReason::DeclinedLeadership)
        } else if can_succeed {
            Decision::Stay
        } else {
            Decision::StepDown(ElectionReason::Unsupported)
        }
    }

    /// Returns the possible supporters that have no other leader.
    pub fn available_peers(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let taken = state.peers_with(|id, status| status.leader(id).is_some_and(|it| it != me));
        self.possible_supporters(me, state).difference(&taken)
    }
}

/// The changes of role.
impl<P: Payload> Step<'_, '_, P> {
    /// Ends a step with this `outcome`: applies the rules, and sends the status if it has changed.
    pub(crate) fn run_election(&mut self, mut outcome: StepOutcome) -> StepOutcome {
        self.forget_unproductive_leaders();
        self.review_leader_transfer();
        if let Some(reason) = self.confirmed_leader_transfer() {
            outcome = self.step_down(reason);
        }
        let mut decision = self.zab.decide(self.me, self.state);
        if let Decision::StepDown(reason) = decision {
            outcome = self.step_down(reason);
            decision = self.zab.decide(self.me, self.state);
        }
        self.set_finalizing(decision == Decision::Finalize);
        match decision {
            Decision::Lead => self.conclude_election(self.me),
            Decision::Follow(leader) => self.conclude_election(leader),
            Decision::Stay | Decision::Finalize | Decision::StepDown(_) => {}
        }
        self.review_leader_transfer(); // The role may have changed.
        self.announce_changes();
        outcome
    }

    /// Starts or cancels the wait for the remaining votes.
    fn set_finalizing(&mut self, is_finalizing: bool) {
        match (self.state.election.is_finalizing, is_finalizing) {
            (false, true) => self.set_timer(Timer::Finalize),
            (true, false) => self.out.cancel_timer(Timer::Finalize),
            (false, false) | (true, true) => return,
        }
        self.state.to_mut().election.is_finalizing = is_finalizing;
    }

    /// Starts to lead, because no better candidate has appeared.
    pub(crate) fn on_finalize_timeout(&mut self) -> StepOutcome {
        if self.zab.decide(self.me, self.state) != Decision::Finalize {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.conclude_election(self.me);
        StepOutcome::Handled
    }

    /// Handles the result of an external election, which is the paper's leader oracle.
    pub(crate) fn on_elected(&mut self, leader: ServerId) -> StepOutcome {
        let is_expected = self.zab.config.elections == Elections::External
            && (leader != self.me || self.is_voter(self.me))
            && matches!(self.state.role, Role::Looking);
        if !is_expected {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        self.conclude_election(leader);
        StepOutcome::Handled
    }

    /// Becomes the prospective leader or its learner, and starts discovery.
    fn conclude_election(&mut self, leader: ServerId) {
        self.end_leader_transfer();
        self.remember_leader(leader);
        self.set_timer(Timer::Establish);
        if leader == self.me {
            self.lead();
        } else {
            self.follow(leader);
        }
    }

    /// Leaves the role of leader or learner. The server votes at the end of the step.
    pub fn step_down(&mut self, reason: ElectionReason) -> StepOutcome {
        for peer in self.state.partners().iter() {
            self.out.cancel_timer(Timer::Peer(peer));
        }
        self.out.cancel_timer(Timer::Establish);
        self.count_failure(&reason);
        mutant!(self.hooks, stepping_down(self));
        self.state.to_mut().role = Role::Looking;
        StepOutcome::StartedElection(reason)
    }
}
