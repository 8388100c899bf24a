//! Consultation: which servers may lead, and which candidates a server vetoes.
//!
//! A server that has missed a reconfiguration counts the wrong quorums. Together with a voter whose
//! disk was rolled back, it can even start a second ensemble. Therefore:
//!
//! 1. A server is *outdated* if it lacks a transaction that a peer knows to be committed, and a
//!    reconfiguration has given that peer other voters. An outdated server is not a candidate, and
//!    no server votes for it. Every quorum has a server with that transaction, so a better
//!    candidate exists.
//! 2. After a start, a server with data casts no vote until it has the statuses of all its voters,
//!    or until [`Config::consultation_wait`](crate::Config::consultation_wait) has passed.
//! 3. A voter does not vote for a server that it does not know as a voter (ZOOKEEPER-3769), unless
//!    that server has a more recent history with a reconfiguration.
//!
//! A server lists its vetoes in its status, so no candidate counts on a vote that it cannot get.
//! These three rules never keep a server from an established leader. Safety depends on them only if
//! a disk is rolled back, and no rule can cover every such case.
//!
//! Spec: `spec/extensions/consultation.md`. Departs from ZooKeeper: D195 in `spec/deviations.toml`.

use crate::actor::{Out, Zab};
use crate::extensions::disk_identity::replaced_disks;
use crate::history::{Change, EnsembleId, MembershipSource, Payload};
use crate::mutant;
use crate::outcome::StepOutcome;
use crate::state::{Role, State};
use crate::status::{DiskHealth, Facts, Fitness, PeerRole, Status};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use std::borrow::Cow;
use std::time::Duration;

impl Facts {
    /// Returns false if the server has the data of another ensemble, whose zxids are unrelated.
    pub fn may_belong_to(&self, ensemble: Option<EnsembleId>) -> bool {
        let ensembles = self.ensemble.zip(ensemble);
        ensembles.is_none_or(|(one, other)| one == other)
    }

    /// Returns the voters of the server's active membership and of any proposed one.
    pub fn voters(&self) -> ServerSet {
        self.voter_info.voter_config().voters()
    }

    /// Returns whether these facts show that `other` is outdated.
    fn supersedes(&self, other: &Self) -> bool {
        self.may_belong_to(other.ensemble)
            && self.voter_info.source == MembershipSource::Reconfiguration
            && self.committed > other.history.last_zxid
            && self.voters() != other.voters()
    }
}

impl<P: Payload> Zab<P> {
    /// Returns whether the server `me` is eligible to lead, whatever its links are.
    pub fn may_lead(&self, me: ServerId, state: &State<P>) -> bool {
        self.voter_config(state).votes(me)
            && !state.service_declines
            && state.repair.is_none()
            && !self.must_not_bootstrap(state)
            && !state.is_consulting()
            && self.outdated_by(state).is_none()
    }

    /// Sets whether the service forbids this server to lead, for example because its data is wrong.
    /// The server still votes, and the next leader can still adopt its history.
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
        state.to_mut().service_declines = declines;
        Step::new(self, me, state, out).run_election(StepOutcome::Handled)
    }

    /// Returns the peers that the server `me` neither votes for nor starts to follow.
    pub fn vetoes(&self, me: ServerId, state: &State<P>) -> ServerSet {
        state.peers_with(|peer, status| {
            let is_established = status.is_leading() && status.is_serving;
            let is_settled = is_established || state.serving() || state.following() == Some(peer);
            let is_doubtful = || {
                state.is_consulting()
                    || state.superseding_peer(&status.facts).is_some()
                    || !self.may_be_voter(me, state, peer, &status.facts)
                    || self.would_start_other_ensemble(state, &status.facts)
            };
            state.repair.is_some()
                || state.diverged.contains_key(&peer)
                || !self.may_support(state, peer)
                || state.is_kept_from_able_candidate(me, peer, status)
                || (!is_settled && is_doubtful())
        })
    }

    /// Returns whether the server `me` accepts `peer`, which reports `facts`, as a voter. A
    /// non-voter accepts every peer, and the peer decides whether that vote counts.
    fn may_be_voter(&self, me: ServerId, state: &State<P>, peer: ServerId, facts: &Facts) -> bool {
        let voters = self.voter_config(state);
        let may_be_added = facts.history > state.summary()
            && match facts.voter_info.source {
                MembershipSource::File => false,
                MembershipSource::FirstEpoch => !state.storage.has_membership(),
                MembershipSource::Reconfiguration => true,
            };
        let is_valid = voters.votes(peer) || may_be_added || !voters.votes(me);
        mutant!(self.hooks, is_valid = vote_is_valid(voters.votes(me)));
        is_valid
    }

    /// Returns the linked peers that the server `me` has not rejected, and that do not veto it.
    pub fn possible_supporters(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let vetoing = state.peers_with(|_, status| status.vetoes.contains(me));
        let peers = self.linked_peers(me, state);
        peers.difference(&vetoing.union(&state.rejected_peers()))
    }

    /// Returns a peer whose status shows that a server that does not serve is outdated.
    pub fn outdated_by(&self, state: &State<P>) -> Option<ServerId> {
        if state.serving() {
            return None;
        }
        state.superseding_peer(&self.facts(state))
    }

    /// Returns the linked voters that the server `me` knows to run with a replaced disk.
    pub fn replaced_voters(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let voters = self.voter_config(state).voters();
        let peers = self.linked_peers(me, state).intersection(&voters);
        let promises = peers.iter().map(|it| self.expected_promise(me, state, it));
        // A peer with a more recent history may also have a more recent disk table.
        let disks = promises.filter(|it| it.newer.is_none()).map(|it| it.disk);
        let disks = Vec::from_iter(disks.chain([state.own_disk(me)]));
        replaced_disks(
            &disks,
            state.storage.lineage.disks(),
            self.voter_config(state),
        )
    }
}

impl<P: Payload> State<P> {
    /// Returns whether this server still waits for the statuses of its voters.
    pub fn is_consulting(&self) -> bool {
        !self.election.consultation_left.is_zero()
    }

    /// Returns whether the disk of `peer` would delay this server, while a candidate that could
    /// succeed has no leader. The peer may lack a link to that candidate, and then cannot name it as
    /// its successor.
    ///
    /// A slow disk counts only until the peer serves, and only if the candidate does not lag, because
    /// a download could take longer than the slow flushes. The rank ignores slow disks, so that veto
    /// must last through the election. It also ignores the candidate's vote. That vote depends on the
    /// fitness of the slow peer, which depends on the vetoes, so the three could oscillate.
    fn is_kept_from_able_candidate(&self, me: ServerId, peer: ServerId, status: &Status) -> bool {
        let mut candidates = self.statuses().filter_map(|(id, it)| match it.role {
            PeerRole::Looking(Some(vote)) if it.fitness == Fitness::Able => Some((id, vote, it)),
            _ => None,
        });
        let follows = self.following() == Some(peer);
        match status.facts.disk_health {
            DiskHealth::Healthy => false,
            DiskHealth::Slow => {
                let is_better = |it: &Status| {
                    let needed = self.summary().last_zxid.max(status.facts.committed);
                    it.facts.disk_health == DiskHealth::Healthy
                        && it.penalty == 0
                        && it.facts.history.last_zxid >= needed
                };
                (follows || matches!(self.role, Role::Looking))
                    && !status.is_serving
                    && candidates.any(|(_, _, it)| is_better(it))
            }
            DiskHealth::Stalled => {
                follows && candidates.any(|(id, vote, _)| vote == id || vote == me)
            }
        }
    }

    /// Returns a peer whose status shows that the server with these `facts` is outdated. The status
    /// of a voter may have expired, because a commit is permanent. A non-member that has stopped
    /// must not prevent an election.
    pub fn superseding_peer(&self, facts: &Facts) -> Option<ServerId> {
        let mut statuses = self.election.statuses.iter();
        let found = statuses.find(|(peer, it)| {
            it.facts.supersedes(facts)
                && !self.diverged.contains_key(peer)
                && (facts.voters().contains(**peer) || self.status_of(**peer).is_some())
        });
        found.map(|(peer, _)| *peer)
    }

    /// Returns the highest zxid that the history itself shows to be committed. Unlike the commit
    /// point, it survives a restart. A leader proposes transactions only after it has committed its
    /// initial history, and it activates only a committed membership.
    pub(crate) fn evidently_committed(&self) -> Zxid {
        let history = &self.storage.history;
        let epoch = self.storage.lineage.epoch_of(history.last_zxid());
        let mut pairs = history.changes().windows(2);
        let activated = pairs.rfind(|pair| pair[1].1 == Change::Activate);
        let proposal = activated.map(|pair| pair[0].0);
        let initial = epoch.map(|record| record.after);
        proposal.max(initial).unwrap_or(Zxid::ZERO)
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Starts the wait for statuses. An empty server [searches](super::bootstrap) instead.
    pub(crate) fn begin_consultation(&mut self) {
        if self.state.storage.has_joined() {
            self.state.to_mut().election.consultation_left = self.zab.config.consultation_wait;
        }
    }

    /// Ends the wait and discards the expired statuses, because this server has begun to serve.
    pub(crate) fn end_consultation(&mut self) {
        let election = &mut self.state.to_mut().election;
        election.consultation_left = Duration::ZERO;
        let expired = std::mem::take(&mut election.expired);
        election.statuses.retain(|peer, _| !expired.contains(*peer));
    }

    /// Subtracts one heartbeat interval from the wait, so that a pause does not count.
    pub(crate) fn advance_consultation(&mut self) {
        if self.state.is_consulting() {
            let left = &mut self.state.to_mut().election.consultation_left;
            *left = left.saturating_sub(self.zab.config.heartbeat);
        }
    }

    /// Ends the wait if all other voters have sent a status. A sole voter has no peer to ask, so it
    /// waits for voters that were added later to dial it.
    pub(crate) fn end_consultation_if_complete(&mut self) {
        let mut others = self.voter_config().voters();
        others.remove(self.me);
        let has_status = |id| self.state.election.statuses.contains_key(&id);
        if self.state.is_consulting() && !others.is_empty() && others.iter().all(has_status) {
            self.state.to_mut().election.consultation_left = Duration::ZERO;
        }
    }
}
