//! Links, and the exchange of statuses over them.
//!
//! The runtime reports each server's *links*, which are the peers with which it can communicate in
//! both directions. A server sends its [`Status`] on every link: when the link comes up, on each
//! heartbeat, and after each change that an election may wait for. The receiver uses the newest
//! status until the link goes down or the sender times out.
//!
//! The reports may be late or wrong. They affect only who is elected and how long a server waits,
//! so safety does not depend on them.
//!
//! Spec: `spec/extensions/links.md`. Departs from ZooKeeper: D97 in `spec/deviations.toml`.

use crate::actor::{Timer, Zab};
use crate::config::Elections;
use crate::history::Payload;
use crate::message::Message;
use crate::mutant;
use crate::outcome::{Ignored, StepOutcome};
use crate::state::{Role, State};
use crate::status::{DiskHealth, Facts, LeaderTransfer, PeerRole, Status, TransferReason};
use crate::step::Step;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::sync::Arc;
use std::time::Duration;

/// Queries of the table of statuses.
impl<P: Payload> State<P> {
    /// Returns the latest status of `peer`, unless it has expired or the peer has no link.
    pub fn status_of(&self, peer: ServerId) -> Option<&Status> {
        let is_linked = self.links.as_ref().is_none_or(|it| it.contains(peer));
        let status = self.election.statuses.get(&peer)?;
        (is_linked && !self.election.expired.contains(peer)).then_some(status)
    }

    /// Returns each peer for which [`Self::status_of`] has a status, with that status.
    pub fn statuses(&self) -> impl Iterator<Item = (ServerId, &Status)> {
        let peers = self.election.statuses.keys();
        peers.filter_map(|peer| Some((*peer, self.status_of(*peer)?)))
    }

    /// Returns the peers whose statuses pass `filter`.
    pub fn peers_with(&self, filter: impl Fn(ServerId, &Status) -> bool) -> ServerSet {
        let matching = self.statuses().filter(|(peer, it)| filter(*peer, it));
        matching.map(|(peer, _)| peer).collect()
    }

    /// Returns the LOOKING peers that vote for `candidate`.
    pub fn supporters(&self, candidate: ServerId) -> ServerSet {
        self.peers_with(|_, status| status.role == PeerRole::Looking(Some(candidate)))
    }

    /// Returns the candidate for which this server votes, if it is LOOKING.
    pub fn candidate(&self) -> Option<ServerId> {
        match self.election.sent.as_ref()?.role {
            PeerRole::Looking(candidate) => candidate,
            PeerRole::Following(_) | PeerRole::Leading { .. } => None,
        }
    }

    /// Returns those of the server `me` and its peers whose disks are stalled.
    pub fn stalled_servers(&self, me: ServerId) -> ServerSet {
        self.servers_with_disk(me, |health| health == DiskHealth::Stalled)
    }

    /// Returns those of the server `me` and its peers whose disk health passes `filter`.
    pub(crate) fn servers_with_disk(
        &self,
        me: ServerId,
        filter: fn(DiskHealth) -> bool,
    ) -> ServerSet {
        let peers = self.peers_with(|_, status| filter(status.facts.disk_health));
        let own = filter(self.disk_health).then_some(me);
        peers.iter().chain(own).collect()
    }

    /// Returns the role for this server's status, without a vote.
    fn peer_role(&self) -> PeerRole {
        match &self.role {
            Role::Looking => PeerRole::Looking(None),
            Role::Following(follower) => PeerRole::Following(follower.leader),
            Role::Leading(leader) => PeerRole::Leading {
                after: leader.after,
            },
        }
    }

    /// Returns the peer to which this server hands over its leadership, and the reason.
    pub fn successor(&self) -> Option<(ServerId, TransferReason)> {
        match self.election.leader_transfer {
            LeaderTransfer::Offered(successor, reason) => Some((successor, reason)),
            LeaderTransfer::None
            | LeaderTransfer::Tolerated(_)
            | LeaderTransfer::Considered(..)
            | LeaderTransfer::CatchingUp(..) => None,
        }
    }

    pub(crate) fn is_successor(&self, me: ServerId) -> bool {
        let mut offers = self.statuses().filter_map(|(_, it)| it.successor);
        offers.any(|(successor, _)| successor == me)
    }

    pub(crate) fn is_operators_choice(&self, me: ServerId) -> bool {
        let offer = Some((me, TransferReason::Requested));
        self.statuses().any(|(_, it)| it.successor == offer)
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the facts that a server in this state reports about its history and its disk.
    pub fn facts(&self, state: &State<P>) -> Facts {
        let storage = &state.storage;
        Facts {
            ensemble: storage.ensemble(),
            accepted_epoch: storage.accepted_epoch,
            history: storage.summary(),
            committed: state.committed.max(state.evidently_committed()),
            voter_info: self.voter_info(&storage.history, &storage.lineage),
            requested: self.requested_membership(state).cloned(),
            disk_state: storage.disk_state,
            disk_id: storage.disk_id,
            disk_health: state.disk_health,
            is_corrupt: state.repair.is_some(),
            placement: self.placement(state),
        }
    }

    /// Returns the present status of the server `me`, with the number of the last one that it sent.
    pub fn status(&self, me: ServerId, state: &State<P>) -> Status {
        let mut status = self.status_without_vote(me, state);
        if let PeerRole::Looking(candidate) = &mut status.role {
            *candidate = self.vote(me, state);
        }
        mutant!(self.hooks, status = status());
        status
    }

    /// Returns the [incarnation id](Status::incarnation) in the statuses of a server.
    pub(crate) fn incarnation(&self, state: &State<P>) -> u64 {
        if self.config.numbers_statuses {
            state.storage.incarnation
        } else {
            0
        }
    }

    pub(crate) fn status_without_vote(&self, me: ServerId, state: &State<P>) -> Status {
        let election = &state.election;
        Status {
            incarnation: self.incarnation(state),
            sequence: election.sent.as_ref().map_or(0, |it| it.sequence),
            facts: self.facts(state),
            vetoes: self.vetoes(me, state),
            fitness: self.fitness(me, state),
            penalty: self.penalty(me, state),
            crashed_leaders: Vec::from_iter(
                election
                    .unproductive
                    .values()
                    .copied()
                    .filter(|it| it.has_restarted),
            ),
            successor: state.successor(),
            is_successor: state.is_successor(me),
            role: state.peer_role(),
            is_serving: state.serving(),
        }
    }

    /// Returns the links of the server `me`. Until the runtime reports them, the server assumes
    /// links to all servers that it knows.
    pub fn linked_peers(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let mut peers = state.links().unwrap_or_else(|| {
            let config = self.voter_config(state);
            let members = config.voters().union(&config.observers());
            let senders = state.peers_with(|_, _| true);
            let leaders = state.statuses().filter_map(|(id, it)| it.leader(id));
            let others = senders.union(&leaders.collect());
            members.union(&others).union(&state.servers_with_data())
        });
        peers.remove(me);
        peers
    }

    /// Returns the linked peers that may be voters. The server may have missed the addition of a
    /// server or the promotion of an observer.
    pub(crate) fn linked_voters(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let voting = state.peers_with(|id, it| it.facts.voter_info.voter_config().votes(id));
        let observers = self.voter_config(state).observers().difference(&voting);
        self.linked_peers(me, state).difference(&observers)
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
}

impl<P: Payload> Step<'_, '_, P> {
    /// Handles a new set of links. A lost link has the same effect as a timeout of that peer.
    pub(crate) fn on_links(&mut self, links: ServerSet) -> StepOutcome {
        if self.state.links.as_ref() == Some(&links) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let before = self.state.to_mut().links.replace(links.clone());
        let before = before.unwrap_or_default();
        self.expire_statuses(&before.difference(&links));
        self.needs_status = links.difference(&before);
        for lost in self.state.partners().difference(&links).iter() {
            if let Some(mut leader) = self.as_broadcaster() {
                leader.expect_return(lost);
            }
            if let outcome @ StepOutcome::StartedElection(_) = self.on_peer_timeout(lost) {
                return outcome;
            }
        }
        StepOutcome::Handled
    }

    /// Handles a new measurement of this server's disk.
    pub(crate) fn on_disk(&mut self, health: DiskHealth) -> StepOutcome {
        if self.state.disk_health == health {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        self.state.to_mut().disk_health = health;
        StepOutcome::Handled
    }

    /// Stores the status of a peer, unless a later one has overtaken it.
    pub(crate) fn on_status(&mut self, peer: ServerId, status: Arc<Status>) -> StepOutcome {
        mutant!(self.hooks, return skip_status(self.zab, self.state));
        let election = &self.state.election;
        let previous = election.statuses.get(&peer);
        let previous = previous.filter(|it| it.incarnation == status.incarnation);
        if previous.is_some_and(|it| it.sequence > status.sequence) {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        // A peer that has just started, or that lacks a leader, must not wait for a heartbeat.
        if previous.is_none() || (self.state.is_leading() && status.leader(peer).is_none()) {
            self.needs_status.insert(peer);
        }
        let is_new_vote = status.role == PeerRole::Looking(Some(self.me))
            && !self.state.supporters(self.me).contains(peer);
        if previous != Some(&status) || election.expired.contains(peer) {
            let election = &mut self.state.to_mut().election;
            election.statuses.insert(peer, status.clone());
            election.expired.remove(peer);
        }
        let candidate = self.state.candidate();
        if candidate == Some(peer) || (candidate == Some(self.me) && is_new_vote) {
            self.set_timer(Timer::Candidate);
        } else if self.state.following() == Some(peer) && !self.state.serving() {
            self.set_timer(Timer::Peer(peer));
        }
        if let Some(mut leader) = self.as_leader() {
            leader.on_learner_status(peer, &status);
        }
        self.end_consultation_if_complete();
        self.review_rejection(peer, &status);
        self.record_evidence(peer, &status)
    }

    /// Withdraws the vote for a candidate that has a link, but no longer sends its status.
    pub(crate) fn on_candidate_timeout(&mut self) -> StepOutcome {
        match self.state.candidate() {
            None => return StepOutcome::Ignored(Ignored::Obsolete),
            Some(candidate) if candidate == self.me => return self.on_own_candidacy_timeout(),
            Some(peer) => self.expire_statuses(&ServerSet::of(peer)),
        }
        StepOutcome::Handled
    }

    /// Stops using the statuses of `peers` until they send new ones.
    pub(crate) fn expire_statuses(&mut self, peers: &ServerSet) {
        for peer in peers.iter() {
            if self.state.election.statuses.contains_key(&peer) {
                self.state.to_mut().election.expired.insert(peer);
            }
        }
    }

    /// Sends the status to all linked peers if it has changed, and otherwise to those that need it.
    pub(crate) fn announce_changes(&mut self) {
        let mut recipients = std::mem::take(&mut self.needs_status);
        let is_urgent = || self.has_urgent_change();
        if self.zab.config.elections == Elections::External
            || (recipients.is_empty() && !is_urgent())
        {
            return;
        }
        let mut status = self.zab.status(self.me, self.state);
        let status = match &self.state.election.sent {
            Some(sent) if **sent == status => sent.clone(),
            Some(_) | None => {
                if is_urgent() {
                    recipients = recipients.union(&self.zab.linked_peers(self.me, self.state));
                }
                status.sequence += u64::from(status.incarnation != 0);
                let before = self.state.candidate();
                let status = Arc::new(status);
                self.state.to_mut().election.sent = Some(status.clone());
                let candidate = self.state.candidate();
                if candidate != before && candidate.is_some() {
                    self.set_timer(Timer::Candidate);
                }
                status
            }
        };
        recipients.remove(self.me);
        for peer in recipients.iter() {
            self.send(peer, Message::Status(status.clone()));
        }
    }

    /// Returns false if any change of the status can wait for the next heartbeat. A server that has
    /// a leader does not announce each new zxid.
    fn has_urgent_change(&self) -> bool {
        let state = &**self.state;
        state.election.sent.as_ref().is_none_or(|sent| {
            matches!(state.role, Role::Looking)
                || sent.role != state.peer_role()
                || (state.is_leading() && sent.is_serving != state.serving())
                || sent.facts.disk_health != state.disk_health
                || (state.election.is_stopping && sent.penalty != u8::MAX)
                || sent.successor != state.successor()
                || sent.is_successor != state.is_successor(self.me)
        })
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
