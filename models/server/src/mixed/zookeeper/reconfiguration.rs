//! The member lists of the ZooKeeper actor. They are in its files, and never come from its log.

use super::{Role, Server, Vote};
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_wire::members::VersionedList;

impl Server<'_> {
    /// Returns the voters of the active list, and those of the proposed one if there is any.
    fn voter_sets(&self) -> impl Iterator<Item = &ServerSet> {
        let lists = self.state.disk.lists.iter();
        let lists = lists.flat_map(|it| [&it.active].into_iter().chain(&it.next));
        let configured = self
            .state
            .disk
            .lists
            .is_none()
            .then_some(&self.config.voters);
        lists
            .map(|it| &it.members.membership().voters)
            .chain(configured)
    }

    pub(super) fn voters(&self) -> ServerSet {
        self.voter_sets()
            .fold(ServerSet::EMPTY, |all, it| all.union(it))
    }

    pub(super) fn is_quorum(&self, servers: impl Iterator<Item = ServerId>) -> bool {
        let servers = ServerSet::from_iter(servers);
        self.voter_sets().all(|it| servers.is_majority_of(it))
    }

    /// Returns the first vote of a round. Only a voter of the active list names itself.
    pub(super) fn own_vote(&self) -> Vote {
        let may_lead = self.voter_sets().take(1).all(|it| it.contains(self.me));
        (
            self.state.summary(),
            if may_lead { self.me } else { ServerId(0) },
        )
    }

    /// Adopts a later list from another server, and restarts the election.
    pub(super) fn on_listed(&mut self, list: VersionedList) {
        if let (Role::Looking(_), Some(lists)) = (&self.state.role, &mut self.state.disk.lists)
            && list.version > lists.active.version
        {
            lists.next.take_if(|it| it.version <= list.version);
            lists.active = list;
            self.state.round = 0;
            self.look();
        }
    }

    pub(super) fn on_proposed(&mut self, list: VersionedList) {
        if let Some(lists) = &mut self.state.disk.lists {
            lists.next = Some(list).filter(|it| it.version > lists.active.version);
        }
    }

    pub(super) fn activate_through(&mut self, committed: Zxid) {
        if let Some(lists) = &mut self.state.disk.lists
            && let Some(list) = lists.next.take_if(|it| it.version <= committed)
        {
            lists.active = list;
        }
    }
}
