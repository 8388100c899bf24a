//! Consultation: elections among servers that know different memberships.
//!
//! A server that has missed a reconfiguration counts the wrong quorums. As a candidate, it attracts
//! votes that the real voters need. Together with a voter whose disk was rolled back, it can even
//! start a second ensemble. The runtime therefore reports a [`PeerSummary`] of each connected
//! server, and a server without a leader applies three rules:
//!
//! 1. A server is *outdated* if it lacks a transaction that a peer with other voters knows to be
//!    committed. An outdated server is not a candidate, and no server votes for it. Every quorum
//!    has a server with that transaction, so a better candidate exists.
//! 2. A candidate does not count on a peer that would ignore its vote or has lost its disk. If the
//!    remaining voters are not a quorum, it declines leadership. If it depends on a stalled disk,
//!    or lacks a membership that is on a slow disk, it has the penalty of that disk.
//! 3. After a start, a server with data casts no vote until it has the summaries of all its voters,
//!    or until [`Config::consultation_wait`](crate::Config::consultation_wait) has passed.
//!
//! A server can always join a leader that has a quorum. Safety depends on these rules only if a
//! disk is rolled back, and no rule can cover every such case.
//!
//! Spec: `spec/protocol/election.md`. Departs from ZooKeeper: D195 in `spec/deviations.toml`.

use crate::actor::Zab;
use crate::extensions::disk_identity::{Disk, replaced_disks};
use crate::extensions::recovering::DiskGroups;
use crate::history::{Change, DiskId, Payload};
use crate::message::{DiskHealth, PeerSummary};
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::state::{Consultation, State};
use crate::step::Step;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use std::time::Duration;

impl PeerSummary {
    /// Returns false if the two servers have data of different ensembles, whose zxids are
    /// unrelated.
    pub fn is_comparable_to(&self, other: &Self) -> bool {
        let ensembles = self.ensemble.zip(other.ensemble);
        ensembles.is_none_or(|(one, other)| one == other)
    }

    /// Returns whether this summary shows that `other` is outdated.
    fn supersedes(&self, other: &Self) -> bool {
        self.is_comparable_to(other)
            && self.committed > other.history.last_zxid
            && self.voters != other.voters
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the summary that the runtime of the server `me` sends to its peers.
    pub fn summarize(&self, me: ServerId, state: &State<P>) -> PeerSummary {
        let storage = &state.storage;
        PeerSummary {
            ensemble: storage.ensemble(),
            history: storage.summary(),
            committed: state.committed.max(state.evidently_committed()),
            last_change: storage.history.last_change(),
            voters: self.voter_config(state).voters(),
            outdated: state.outdated_peers(),
            disk_state: storage.disk_state,
            disk_id: storage.disk_id,
            disk_health: state.disk_health,
            is_corrupt: state.repair.is_some(),
            leader: state.leader(me).filter(|_| state.serving()),
        }
    }

    /// Returns a peer whose summary shows that the server `me` is outdated.
    pub fn outdated_by(&self, me: ServerId, state: &State<P>) -> Option<ServerId> {
        if state.consultation.summaries.is_empty() {
            return None;
        }
        state.superseding_peer(&self.summarize(me, state))
    }

    /// Returns the servers whose promises the server `me` could collect and count, including its
    /// own. A peer without a summary is assumed to be able to give one.
    pub fn expected_promises(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let summaries = &state.consultation.summaries;
        let storage = &state.storage;
        let ignoring = self.peers_that_ignore(me, state);
        let peers = self.available_voters(state).difference(&ignoring);
        let peers = peers.difference(&state.corrupt_peers());
        let servers = peers.union(&ServerSet::of(me));
        if summaries.is_empty() || !storage.has_data() {
            return servers;
        }
        let voters = self.voter_config(state).voters();
        let disks = DiskGroups::of(
            &state.known_disks(me, &servers),
            storage.lineage.disks(),
            &voters,
        );
        self.counted_disks(&storage.history, &storage.lineage, disks)
    }

    /// Returns the reachable voters that the server `me` knows to run with a replaced disk.
    pub fn replaced_voters(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let servers = self.available_voters(state).union(&ServerSet::of(me));
        let voters = self.voter_config(state).voters();
        replaced_disks(
            &state.known_disks(me, &servers),
            state.storage.lineage.disks(),
            &voters,
        )
    }

    /// Returns whether the server `me` cannot get a quorum without a peer whose disk is stalled.
    pub fn depends_on_stalled_disk(&self, me: ServerId, state: &State<P>) -> bool {
        let stalled = state.stalled_peers();
        let others = || self.expected_promises(me, state).difference(&stalled);
        !stalled.is_empty() && !self.is_quorum(self.voter_config(state), &others())
    }

    /// Returns the peers that would ignore a vote for the server `me`. They have found it to be
    /// outdated, or their `is_valid_vote` fails because they do not know it as a voter.
    pub fn peers_that_ignore(&self, me: ServerId, state: &State<P>) -> ServerSet {
        let has_membership = state.storage.history.has_membership();
        let summaries = state.consultation.summaries.iter();
        let ignoring = summaries.filter(|(peer, summary)| {
            let may_be_reconfigured = has_membership && state.summary() > summary.history;
            let is_unknown = summary.voters.contains(**peer) && !summary.voters.contains(me);
            summary.outdated.contains(me) || (is_unknown && !may_be_reconfigured)
        });
        ignoring.map(|(peer, _)| *peer).collect()
    }
}

impl<P: Payload> State<P> {
    /// Returns whether a peer's summary can have an effect. The runtime need not report it
    /// otherwise.
    pub fn needs_summary(&self, peer: ServerId, summary: &PeerSummary) -> bool {
        !self.serving() && self.consultation.summaries.get(&peer) != Some(summary)
    }

    /// Returns whether this server still waits for the summaries of its voters.
    pub fn is_consulting(&self) -> bool {
        !self.consultation.wait_left.is_zero()
    }

    /// Returns the peers whose latest summaries report a stalled disk.
    pub fn stalled_peers(&self) -> ServerSet {
        let summaries = self.consultation.summaries.iter();
        let stalled = summaries.filter(|(_, it)| it.disk_health == DiskHealth::Stalled);
        stalled.map(|(peer, _)| *peer).collect()
    }

    /// Returns the peers that are voters according to their own summaries.
    pub(crate) fn voting_peers(&self) -> ServerSet {
        let summaries = self.consultation.summaries.iter();
        let voting = summaries.filter(|(peer, it)| it.voters.contains(**peer));
        voting.map(|(peer, _)| *peer).collect()
    }

    /// Returns the leaders that the peers report in their summaries.
    pub(crate) fn reported_leaders(&self) -> ServerSet {
        let summaries = self.consultation.summaries.values();
        summaries.filter_map(|summary| summary.leader).collect()
    }

    /// Returns whether the summaries forbid this server to vote for the peer `candidate`.
    pub(crate) fn withholds_vote_from(&self, candidate: ServerId) -> bool {
        self.is_consulting()
            || self.outdated_peers().contains(candidate)
            || self.knows_successor_of(candidate)
    }

    /// Returns whether this server's more recent history records another disk for `peer`. As a
    /// candidate, that peer would wrongly count on its own promise.
    fn knows_successor_of(&self, peer: ServerId) -> bool {
        self.consultation
            .summaries
            .get(&peer)
            .is_some_and(|summary| {
                summary.history < self.summary()
                    && self
                        .storage
                        .lineage
                        .disks()
                        .is_replaced(peer, summary.disk_id)
            })
    }

    /// Describes the disks of `servers` according to their summaries.
    fn known_disks(&self, me: ServerId, servers: &ServerSet) -> Vec<Disk> {
        let disk = |server| {
            if server == me {
                return self.own_disk(me);
            }
            let summary = self
                .consultation
                .summaries
                .get(&server)
                .cloned()
                .unwrap_or_default();
            // A peer with a more recent history may also have a more recent disk table.
            let is_newer = summary.history > self.summary();
            Disk {
                server,
                id: if is_newer {
                    DiskId::NONE
                } else {
                    summary.disk_id
                },
                state: summary.disk_state,
                history: summary.history,
            }
        };
        servers.iter().map(disk).collect()
    }

    fn outdated_peers(&self) -> ServerSet {
        let summaries = self.consultation.summaries.iter();
        let outdated = summaries.filter(|(_, it)| self.superseding_peer(it).is_some());
        outdated.map(|(peer, _)| *peer).collect()
    }

    /// Returns a peer whose summary supersedes `other`. The peer need not be reachable anymore,
    /// because a commit is permanent.
    fn superseding_peer(&self, other: &PeerSummary) -> Option<ServerId> {
        let mut summaries = self.consultation.summaries.iter();
        let found = summaries
            .find(|(peer, summary)| !self.diverged.contains_key(peer) && summary.supersedes(other));
        found.map(|(peer, _)| *peer)
    }

    /// Returns the highest zxid that the history itself shows to be committed. Unlike the commit
    /// point, it survives a restart. A leader proposes transactions only after it has committed its
    /// initial history, and it activates only a committed membership.
    fn evidently_committed(&self) -> Zxid {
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
    /// Returns whether a peer with a slow disk has a membership change that this server lacks. This
    /// server must not beat that peer, because it would adopt a quorum that it may not reach.
    pub(crate) fn lacks_membership_of_slow_peer(&self) -> bool {
        let last_zxid = self.state.storage.history.last_zxid();
        let mut summaries = self.state.consultation.summaries.iter();
        summaries.any(|(peer, summary)| {
            summary.disk_health == DiskHealth::Slow
                && summary.last_change > last_zxid
                && self.may_cooperate_with(*peer)
        })
    }

    /// Starts the wait for summaries. An empty server [searches](super::bootstrap) instead.
    pub(crate) fn begin_consultation(&mut self) {
        if self.state.storage.has_joined() {
            self.state.to_mut().consultation.wait_left = self.zab.config.consultation_wait;
        }
    }

    /// Discards the summaries, because this server has begun to serve.
    pub(crate) fn end_consultation(&mut self) {
        self.state.to_mut().consultation = Consultation::default();
    }

    /// Subtracts one heartbeat interval from the wait, so that a pause does not count.
    pub(crate) fn advance_consultation(&mut self) {
        if self.state.is_consulting() {
            let before = self.candidacy();
            let left = &mut self.state.to_mut().consultation.wait_left;
            *left = left.saturating_sub(self.zab.config.heartbeat);
            // A server that was waiting does not lead, so it keeps its role.
            let _ = self.reconsider_candidacy(before, ElectionReason::Unsupported);
        }
    }

    /// Records the latest summary of a peer.
    pub(crate) fn on_summary(&mut self, peer: ServerId, summary: PeerSummary) -> StepOutcome {
        if peer == self.me || !self.state.needs_summary(peer, &summary) {
            return StepOutcome::Ignored(Ignored::Obsolete);
        }
        let before = self.candidacy();
        let mut others = self.voter_config().voters();
        others.remove(self.me);
        let consultation = &mut self.state.to_mut().consultation;
        consultation.summaries.insert(peer, summary);
        // A sole voter has no peer to ask. It waits for voters that were added later to dial it.
        if !others.is_empty()
            && others
                .iter()
                .all(|id| consultation.summaries.contains_key(&id))
        {
            consultation.wait_left = Duration::ZERO;
        }
        // Summaries can arrive at short intervals, so they must not restart the election's timer.
        if self.candidacy() == before && !self.has_lost_candidate() {
            return StepOutcome::Handled;
        }
        self.reconsider_candidacy(before, ElectionReason::Unsupported)
    }
}
