//! Leader backoff: a leader that fails for an unknown reason lets the other candidates try.
//!
//! The [election](crate::election) trusts the statuses, which can be wrong. A leader *fails* if it
//! does not complete discovery, become established or commit in time. It then steps down and ranks
//! below all other candidates that can succeed. This penalty doubles with each further failure, and
//! so does the time that the server allows for its next discovery. A candidate that holds the vote
//! of another candidate for too long without winning fails in the same way. A server that has
//! crashed twice as the leader, without any commit, ranks last until its peers see a commit.
//!
//! Spec: `spec/extensions/leader-backoff.md`. Departs from ZooKeeper: D141 in `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::config::Elections;
use crate::handler::BroadcastHandler;
use crate::history::Payload;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::State;
use crate::status::{DiskHealth, Fitness, LeaderProcess};
use crate::step::Step;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::time::Duration;

/// The number of failures after which the times stop growing.
const MAX_DOUBLINGS: u8 = 6;

impl<P: Payload> Zab<P> {
    /// Returns the [penalty](crate::Status::penalty) in the status of the server `me`.
    ///
    /// It is at least 1 if a peer has followed two earlier processes of this server without a commit.
    /// Otherwise a leader that keeps crashing, and restarts before the others have voted, would win
    /// every election. While a peer has any penalty, so does a server that lacks that peer's
    /// commits. It must not win at once, because it would have to download them first.
    pub(crate) fn penalty(&self, me: ServerId, state: &State<P>) -> u8 {
        let election = &state.election;
        let crashed = || state.statuses().flat_map(|(_, it)| &it.crashed_leaders);
        if election.is_stopping {
            u8::MAX
        } else if state.is_operators_choice(me) {
            0
        } else if election.has_penalty {
            election.failures
        } else {
            let last = state.storage.history.last_zxid();
            let mut ahead = state.statuses().filter(|(_, it)| it.facts.committed > last);
            let is_own =
                |it: &LeaderProcess| it.id == me && it.incarnation != self.incarnation(state);
            let has_crashes = crashed().next().is_some()
                || election.unproductive.values().any(|it| it.has_restarted);
            u8::from(crashed().any(is_own) || ahead.any(|(_, it)| has_crashes || it.penalty > 0))
        }
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Updates the penalty of a server that is about to step down for `reason`.
    pub(crate) fn count_failure(&mut self, reason: &ElectionReason) {
        let is_elected = self.state.is_leading() && self.zab.config.elections == Elections::Held;
        if is_elected && reason.is_failure() {
            self.penalize();
            // These peers have voted for this server, but have not followed it.
            self.expire_statuses(&self.state.supporters(self.me));
        }
    }

    /// Handles a vote of this server for itself that has not led to a result in time.
    pub(crate) fn on_own_candidacy_timeout(&mut self) -> StepOutcome {
        let rivals = self.state.peers_with(|_, it| it.fitness == Fitness::Able);
        if !self
            .state
            .supporters(self.me)
            .intersection(&rivals)
            .is_empty()
        {
            self.penalize();
        }
        self.set_timer(Timer::Candidate);
        StepOutcome::Handled
    }

    /// Records the process that has won an election.
    pub(crate) fn remember_leader(&mut self, id: ServerId) {
        let status = self.state.status_of(id);
        let Some(incarnation @ 1..) = status.map(|it| it.incarnation) else {
            return;
        };
        let known = &mut self.state.to_mut().election.unproductive;
        // A server that wins despite its penalty has only rivals that have crashed too. They get
        // another chance, because otherwise the same server would win each further election.
        let has_crashed_again =
            |it: &LeaderProcess| it.has_restarted && it.incarnation != incarnation;
        if known.get(&id).is_some_and(has_crashed_again) {
            known.retain(|other, _| *other == id);
        }
        let differs = |it: &LeaderProcess| it.has_restarted || it.incarnation != incarnation;
        let process = LeaderProcess {
            id,
            incarnation,
            has_restarted: known.get(&id).is_some_and(differs),
        };
        known.insert(id, process);
    }

    /// Forgets the earlier leaders when the current one has committed a transaction.
    pub(crate) fn forget_unproductive_leaders(&mut self) {
        let state = &**self.state;
        if !state.election.unproductive.is_empty()
            && state.serving()
            && state.committed.epoch() == state.storage.current_epoch
        {
            self.state.to_mut().election.unproductive = Default::default();
        }
    }

    fn penalize(&mut self) {
        // A stalled disk already lowers the rank, and only for as long as it lasts.
        if self.zab.fitness(self.me, self.state) != Fitness::Stalled {
            let election = &mut self.state.to_mut().election;
            election.failures = election.failures.saturating_add(1);
            election.has_penalty = true;
            self.set_timer(Timer::Penalty);
        }
    }

    /// Returns `time`, doubled for each of this server's failures.
    pub(crate) fn with_backoff(&self, time: Duration) -> Duration {
        time * (1 << self.state.election.failures.min(MAX_DOUBLINGS))
    }

    /// Ends the penalty. After the same time again, a server that serves forgets its failures.
    pub(crate) fn on_penalty_timeout(&mut self) -> StepOutcome {
        if self.state.election.failures == 0 {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        if self.state.election.has_penalty || !self.state.serving() {
            self.state.to_mut().election.has_penalty = false;
            self.set_timer(Timer::Penalty);
        } else {
            self.state.to_mut().election.failures = 0;
        }
        StepOutcome::Handled
    }

    /// Leader: ends a discovery that has taken too long, unless a slow disk or a transfer explains
    /// the delay. [`Timer::Establish`] limits those cases.
    pub(crate) fn on_discovery_timeout(&mut self) -> StepOutcome {
        if !self.state.is_leading() || self.state.broadcast().is_some() {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let peers = self.zab.available_peers(self.me, self.state);
        let slow = (self.state).servers_with_disk(self.me, |it| it != DiskHealth::Healthy);
        if self.needs_more_time() || self.zab.depends_on(self.me, self.state, &peers, &slow) {
            self.set_timer(Timer::Discovery);
            return StepOutcome::Handled;
        }
        self.step_down(ElectionReason::NotEstablished)
    }
}

impl<P: Payload> BroadcastHandler<'_, '_, '_, P> {
    /// Restarts [`Timer::Commit`] if a proposal is waiting for its commit. A sole voter has
    /// no such timer, because no other server could do better.
    pub(crate) fn expect_commit(&mut self) {
        if self.awaits_commit() && !self.is_quorum_with_me(&ServerSet::EMPTY) {
            self.set_timer(Timer::Commit);
        }
    }

    /// Steps down because no quorum has saved its oldest proposal in time. It keeps waiting
    /// while a voter that has fallen behind receives the data that it lacks.
    pub(crate) fn on_commit_timeout(mut self) -> StepOutcome {
        if !self.awaits_commit() || self.is_quorum_with_me(&ServerSet::EMPTY) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let broadcast = self.broadcast();
        let committed = self.state.committed;
        let acked = |id: ServerId| {
            if id == self.me {
                Some(self.state.durable.last_zxid)
            } else {
                broadcast.acked.get(&id).copied()
            }
        };
        let voters = self.voter_config().voters();
        let congested = self.state.congested.intersection(&self.leader().active);
        let receivers = self
            .transfer_peers()
            .union(&congested.intersection(&voters));
        if receivers.iter().any(|peer| acked(peer) < Some(committed)) {
            self.set_timer(Timer::Commit);
            return StepOutcome::Handled;
        }
        let late = voters.iter().filter(|id| acked(*id) <= Some(committed));
        let reason = ElectionReason::CannotCommit(late.collect());
        self.step_down(reason)
    }

    /// Returns whether this leader is established and has an uncommitted proposal.
    fn awaits_commit(&self) -> bool {
        self.broadcast().established
            && self.state.committed < self.state.storage.history.last_zxid()
    }
}
