//! Configuration files: the history decides who votes, and a file can only request a change.
//!
//! Each server has its own file, and an operator can get any of them wrong. Therefore:
//!
//! 1. A file starts an ensemble only together with a quorum of files that list the same voters. The
//!    first leader stores that membership, and each learner adopts it with the history.
//! 2. Afterwards, a file that differs is a *request*. The leader proposes it as an ordinary
//!    [reconfiguration](super::reconfiguration) when a quorum of the old and a quorum of the new
//!    voters present it. If the leader's own file differs, it [hands over](super::leader_transfer).
//! 3. If one voter is a quorum by itself, a leader also needs a quorum of its request to start an
//!    epoch. Those servers may have started an ensemble without that voter.
//!
//! With [`Config::reconfig_enabled`](crate::Config::reconfig_enabled), the first reconfiguration
//! ends all requests, because the files may be outdated from then on.
//!
//! Spec: `spec/extensions/configuration-files.md`. Departs from ZooKeeper: D323 in
//! `spec/deviations.toml`.

use crate::actor::Zab;
use crate::history::{MembershipSource, Payload, VoterConfig};
use crate::state::State;
use crate::status::Facts;
use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};

impl Facts {
    /// Returns whether the server's file is known to have `list`, and counts as a request for it.
    pub(crate) fn presents(&self, list: &Membership) -> bool {
        match self.voter_info.source {
            MembershipSource::File => self.voter_info.now == *list,
            MembershipSource::FirstEpoch | MembershipSource::Reconfiguration => {
                self.requested.as_ref() == Some(list)
            }
        }
    }
}

impl<P: Payload> Zab<P> {
    /// Returns the membership that a server's file requests, if it differs from the active one.
    pub fn requested_membership(&self, state: &State<P>) -> Option<&Membership> {
        let is_reconfigured = state.storage.history.is_reconfigured();
        self.request(self.voter_config(state), is_reconfigured)
    }

    fn request(&self, voters: VoterConfig<'_>, is_reconfigured: bool) -> Option<&Membership> {
        let may_be_outdated = self.config.reconfig_enabled && is_reconfigured;
        Some(&self.config.membership).filter(|file| !may_be_outdated && *file != voters.now)
    }

    /// Returns those of the server `me` and its peers whose files request `list`.
    pub fn requesters(&self, me: ServerId, state: &State<P>, list: &Membership) -> ServerSet {
        let peers = state.peers_with(|_, it| it.facts.presents(list));
        let own = (self.requested_membership(state) == Some(list)).then_some(me);
        peers.iter().chain(own).collect()
    }

    /// Returns the membership that a quorum of the present voters requests, if there is one.
    pub(crate) fn agreed_request<'a>(
        &'a self,
        me: ServerId,
        state: &'a State<P>,
    ) -> Option<&'a Membership> {
        let voters = self.voter_config(state);
        let others = state
            .statuses()
            .filter_map(|(_, it)| it.facts.requested.as_ref());
        let mut lists = others.chain(self.requested_membership(state));
        lists
            .find(|list| *list != voters.now && voters.is_quorum(&self.requesters(me, state, list)))
    }

    /// Rule 2: returns the membership of its own file if the leader `me` should propose it now. The
    /// service proposes it, because the transaction also contains the addresses.
    pub fn due_membership(&self, me: ServerId, state: &State<P>) -> Option<&Membership> {
        let list = self.requested_membership(state)?;
        let voters = self.voter_config(state);
        let requesters = self.requesters(me, state, list);
        let is_due = voters.next.is_none()
            && voters.is_quorum(&requesters)
            && list.is_quorum(&requesters)
            && self.is_ready_for(me, state, list);
        is_due.then_some(list)
    }

    /// Rule 1: returns whether a candidate with these `facts` would store voters that neither the
    /// data nor the file of this server has.
    pub fn would_start_other_ensemble(&self, state: &State<P>, facts: &Facts) -> bool {
        let theirs = &facts.voter_info;
        let known = [&self.config.membership, self.voter_config(state).now];
        theirs.source == MembershipSource::File
            && known.iter().all(|it| !it.has_quorums_of(&theirs.now))
    }

    /// Rule 3: returns the membership of which this server needs a further quorum, in order to
    /// start an epoch with a history that has these `voters`.
    pub(crate) fn awaited_membership(
        &self,
        voters: VoterConfig<'_>,
        source: MembershipSource,
    ) -> Option<&Membership> {
        let request = self.request(voters, source == MembershipSource::Reconfiguration);
        request.filter(|_| {
            voters
                .voters()
                .iter()
                .any(|id| voters.is_quorum(&ServerSet::of(id)))
        })
    }

    /// Returns the servers whose promises this server may need in order to start an epoch.
    pub(crate) fn voters_for_discovery(&self, state: &State<P>) -> ServerSet {
        let own = self.voter_info(&state.storage.history, &state.storage.lineage);
        let voters = own.voter_config();
        let awaited = self.awaited_membership(voters, own.source);
        awaited.map_or(voters.voters(), |it| it.voters.union(&voters.voters()))
    }
}
