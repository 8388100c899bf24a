//! Quorums, and the rule that selects the initial history of an epoch.
//!
//! [Discovery](crate::discovery) applies the rule to the promises that it has received. The
//! [election](crate::election) applies it to the promises that a server can expect, so that a
//! candidate whose discovery would fail does not win.
//!
//! Spec: `spec/protocol/discovery.md`.

use crate::actor::Zab;
use crate::extensions::disk_identity::Disk;
use crate::extensions::recovering::DiskGroups;
use crate::history::{DiskId, History, Lineage, MembershipSource, Payload, VoterConfig, VoterInfo};
use crate::mutant;
use crate::state::State;
use crate::step::Step;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;

/// The promise of a learner.
pub(crate) struct Promise {
    pub(crate) disk: Disk,
    /// The voter configuration of the learner's history, if that is more recent than the leader's.
    pub(crate) newer: Option<VoterInfo>,
}

/// A way to start an epoch.
pub(crate) struct Plan {
    /// The server whose history becomes the initial history.
    pub(crate) source: ServerId,
    /// The servers whose promises count.
    pub(crate) counted: ServerSet,
    /// The servers that do not count toward a quorum yet, because they have lost their disks.
    pub(crate) recovering: ServerSet,
}

impl<P: Payload> Zab<P> {
    /// Step l.1.2: selects the most recent history among the leader `me` and `promises`. Returns
    /// `None` unless they are a quorum of the voters in that history.
    ///
    /// The leader tries an older history in two cases: a learner has diverged from the more recent
    /// one, which `may_follow(learner, source)` decides, or that one ends in a reconfiguration
    /// whose voters may never respond. The servers that are ahead then do not count, as if their
    /// promises had been lost. In the second case, their history still shows which disks count.
    pub(crate) fn plan(
        &self,
        me: ServerId,
        state: &State<P>,
        promises: &[Promise],
        may_follow: impl Fn(ServerId, ServerId) -> bool,
    ) -> Option<Plan> {
        let own_disk = state.own_disk(me);
        let own = self.voter_info(&state.storage.history, &state.storage.lineage);
        let participants: ServerSet = promises
            .iter()
            .map(|it| it.disk.server)
            .chain([me])
            .collect();
        let observers = observers(&own, promises);
        let promises = (promises.iter()).filter(|it| !observers.contains(it.disk.server));

        let mut sources = vec![(&own_disk, &own)];
        let adoptable = promises.clone().filter(|it| self.may_adopt(state, it));
        sources.extend(adoptable.filter_map(|it| Some((&it.disk, it.newer.as_ref()?))));
        sources.sort_by_key(|(disk, _)| disk.history);

        let mut newest: Option<&VoterInfo> = None;
        for (source, reported) in sources.into_iter().rev() {
            let older = newest.map(|newest| VoterInfo {
                has_transactions: newest.has_transactions,
                disks: newest.disks.clone(),
                ..reported.clone()
            });
            let voter_info = older.as_ref().unwrap_or(reported);
            let behind = promises.clone().map(|it| it.disk).filter(|disk| {
                let is_not_newer = disk.history <= source.history;
                mutant!(self.hooks, is_not_newer = accepts_leader_history());
                is_not_newer
            });
            let (mut disks, diverged): (Vec<_>, Vec<_>) =
                behind.partition(|disk| may_follow(disk.server, source.server));
            disks.push(own_disk);
            let awaited = self.awaited_membership(voter_info.voter_config(), voter_info.source);
            let compatible =
                || participants.difference(&diverged.iter().map(|it| it.server).collect());
            let has_awaited = awaited.is_none_or(|it| it.is_quorum(&compatible()));
            let disks = DiskGroups::of(&disks, &voter_info.disks, own.voter_config());
            if has_awaited && let Some(plan) = self.count_promises(source.server, voter_info, disks)
            {
                return Some(plan);
            }
            if diverged.is_empty() {
                reported.next.as_ref()?;
                newest.get_or_insert(reported);
            }
        }
        None
    }

    /// Plans to start with the history of `source`, if `disks` are a quorum of its `voter_info`.
    /// The leader's own history may lack a reconfiguration, whose voters may have committed more.
    fn count_promises(
        &self,
        source: ServerId,
        voter_info: &VoterInfo,
        disks: DiskGroups,
    ) -> Option<Plan> {
        let empty = disks.empty();
        let counted = self.counted_disks(voter_info, disks);
        let is_quorum = self.is_quorum(voter_info.voter_config(), &counted);
        is_quorum.then(|| Plan {
            source,
            recovering: empty.difference(&counted),
            counted,
        })
    }

    /// Returns whether the leader may adopt a learner's history. The learner must be a voter, in
    /// the leader's membership or in its own.
    fn may_adopt(&self, state: &State<P>, promise: &Promise) -> bool {
        let peer = promise.disk.server;
        let may_adopt = promise.newer.as_ref().is_some_and(|voter_info| {
            self.voter_config(state).votes(peer) || voter_info.voter_config().votes(peer)
        });
        mutant!(self.hooks, may_adopt = adopts_newer_history());
        may_adopt
    }

    /// Returns whether the server `me` could complete discovery with `peers`, according to their
    /// statuses.
    pub fn can_start_epoch(&self, me: ServerId, state: &State<P>, peers: &ServerSet) -> bool {
        // The leader proposes an epoch only to a quorum of its own voters.
        if !self.is_quorum(self.voter_config(state), &peers.union(&ServerSet::of(me))) {
            return false;
        }
        let promises = peers.iter().map(|it| self.expected_promise(me, state, it));
        let mut promises = Vec::from_iter(promises);
        let succeeds = |promises: &[Promise]| self.plan(me, state, promises, |_, _| true).is_some();
        succeeds(&promises) || {
            // Only discovery can show whether the more recent histories have diverged.
            promises.retain(|promise| promise.newer.is_none());
            succeeds(&promises)
        }
    }

    /// Returns whether the discovery of the server `me` with `peers` needs one of `servers`.
    pub(crate) fn depends_on(
        &self,
        me: ServerId,
        state: &State<P>,
        peers: &ServerSet,
        servers: &ServerSet,
    ) -> bool {
        let others_suffice = || self.can_start_epoch(me, state, &peers.difference(servers));
        !servers.is_empty() && (servers.contains(me) || !others_suffice())
    }

    /// Returns the promise that `peer` would make. Until its status arrives, the peer is assumed to
    /// have the same data as the server `me`, which therefore first votes for itself.
    pub(crate) fn expected_promise(
        &self,
        me: ServerId,
        state: &State<P>,
        peer: ServerId,
    ) -> Promise {
        let facts = state.status_of(peer).map(|status| &status.facts);
        let Some(facts) = facts.filter(|it| it.may_belong_to(state.storage.ensemble())) else {
            let disk = Disk {
                server: peer,
                id: DiskId::NONE,
                ..state.own_disk(me)
            };
            return Promise { disk, newer: None };
        };
        let disk = Disk {
            server: peer,
            id: facts.disk_id,
            state: facts.disk_state,
            history: facts.history,
        };
        let mut newer = (facts.history > state.summary()).then(|| facts.voter_info.clone());
        if let Some(voter_info) = newer
            .as_mut()
            .filter(|it| it.source == MembershipSource::File)
        {
            // The leader would adopt the history, but not the peer's configuration file.
            voter_info.now = self.config.membership.clone();
        }
        Promise { disk, newer }
    }

    /// Returns the voters and disks that count for an epoch that starts with `history`.
    pub(crate) fn voter_info(&self, history: &History<P>, lineage: &Lineage) -> VoterInfo {
        VoterInfo::of(self.voter_config_of(history, lineage), history, lineage)
    }

    /// Returns whether `servers` are a quorum of each membership in `voters`. Any two quorums share
    /// a server.
    pub fn is_quorum(&self, voters: VoterConfig<'_>, servers: &ServerSet) -> bool {
        let is_quorum = voters.is_quorum(servers);
        mutant!(self.hooks, is_quorum = is_quorum(voters, servers));
        is_quorum
    }
}

impl<P: Payload> Step<'_, '_, P> {
    /// Returns whether `servers` are a quorum of the voters at the end of this server's history.
    pub(crate) fn is_quorum(&self, servers: &ServerSet) -> bool {
        self.zab.is_quorum(self.voter_config(), servers)
    }

    /// Returns whether `others` and this server together are a quorum.
    pub(crate) fn is_quorum_with_me(&self, others: &ServerSet) -> bool {
        self.is_quorum(&others.union(&ServerSet::of(self.me)))
    }
}

/// Returns the observers of the leader's `own` voter configuration, whose promises do not count. A
/// more recent history may have promoted an observer, and then needs its promise.
fn observers(own: &VoterInfo, promises: &[Promise]) -> ServerSet {
    let newer = promises.iter().filter_map(|it| it.newer.as_ref());
    newer.fold(own.voter_config().observers(), |observers, it| {
        observers.difference(&it.voter_config().voters())
    })
}
