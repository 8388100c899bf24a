//! The read-only view of a run from which the checks work.

use crate::machine::Machine;
use crate::network::Network;
use crate::promises::oracle::Oracle;
use crate::setup::Setup;
use crate::user::{Connection, User};
use keepright_data::members::Members;
use keepright_data::znode::SessionId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, ServerId, Zxid};
use std::ops::Range;
use std::time::{Duration, Instant};

/// Machines are identified by their index, and times are measured from the start of the run.
pub struct View<'a> {
    pub origin: Instant,
    pub now: Duration,
    pub setup: &'a Setup,
    pub machines: &'a [Machine],
    pub network: &'a Network,
    /// For each machine, the largest datagram that its paths carry, and the end of that limit.
    pub payload_limits: &'a [(usize, Duration)],
    pub users: &'a [User],
    pub connections: &'a VecMap<u64, Connection>,
    pub oracle: &'a Oracle,
    /// The servers whose disks the operator has replaced.
    pub replaced: &'a ServerSet,
    /// The sessions that the operator has tried to end.
    pub ended_sessions: &'a [SessionId],
}

impl<'a> View<'a> {
    pub fn instant(&self) -> Instant {
        self.origin + self.now
    }

    pub fn indices(&self) -> Range<usize> {
        0..self.machines.len()
    }

    pub fn index_of(&self, id: ServerId) -> Option<usize> {
        self.setup.ids.iter().position(|other| *other == id)
    }

    /// Returns the last committed member list.
    pub fn members(&self) -> &'a Members {
        self.oracle.memberships[0]
            .as_ref()
            .unwrap_or(&self.setup.initial)
    }

    pub fn is_member(&self, index: usize) -> bool {
        self.members()
            .servers()
            .contains_key(&self.setup.ids[index])
    }

    pub fn servers_with_data(&self) -> ServerSet {
        self.machines
            .iter()
            .filter(|it| it.has_data)
            .map(|it| it.id)
            .collect()
    }

    /// Returns the memberships of which a commit may need a quorum.
    pub fn deciding_memberships(&self) -> Vec<Membership> {
        let histories = self.machines.iter().map(|machine| match &machine.process {
            Some(process) => &process.state().zab().storage().history,
            None => &machine.disk.history,
        });
        self.oracle
            .deciding_memberships(&self.setup.initial, histories)
    }

    /// Returns the list in the file of each voter that is a quorum by itself. Such a voter starts an
    /// epoch only with a quorum of that list, unless the file may be outdated.
    pub fn awaited_memberships(&self) -> Vec<Membership> {
        let active = self.members();
        let has_requests = !self.setup.reconfigures || active.version().is_none();
        let machines = self.machines.iter().filter(|_| has_requests);
        let alone = machines.filter(|it| active.membership().is_quorum(&ServerSet::of(it.id)));
        alone
            .map(|it| it.file.members.membership().clone())
            .collect()
    }

    /// Returns whether the links of a machine are narrow or lose many packets.
    pub fn has_faulty_links(&self, index: usize) -> bool {
        let network = self.network;
        self.now < network.narrow_until[index] || network.lossy[index].has_effect(self.now)
    }

    /// Returns whether the members that a server reaches have a copy of everything that it lacks.
    /// Such a server counts as healthy, so its repair must fit within the limits on a stall.
    pub fn can_complete_history(&self, index: usize) -> bool {
        let Machine { disk, process, .. } = &self.machines[index];
        let (Some(process), Some(_)) = (process, &disk.corruption) else {
            return disk.corruption.is_none();
        };
        let reached = self.indices().filter(|it| {
            !self.network.is_partitioned(self.now, index, *it) && !self.has_faulty_links(*it)
        });
        let sources = reached.map(|it| &self.machines[it]).filter(|it| {
            it.has_data
                && it.is_responsive(self.now)
                && process.peers.contains(&it.id)
                && self.members().servers().contains_key(&it.id)
        });
        let mut copies = Vec::new();
        for source in sources.map(|it| &it.disk).chain([disk]) {
            copies.push((Zxid::ZERO, source.history.snapshot().zxid));
            copies.extend(source.intact_runs().map(|run| (run.after, run.last_zxid())));
        }
        copies.sort_unstable();
        let extend = |end: Zxid, (after, last)| if after <= end { end.max(last) } else { end };
        copies.into_iter().fold(Zxid::ZERO, extend) >= disk.end()
    }

    /// Returns the machine that has established the latest epoch.
    pub fn leader(&self) -> Option<usize> {
        self.index_of(ServerId(self.oracle.leader()?))
    }

    /// Returns that machine with its accepted epoch when it won, which a counter rollover preserves.
    pub fn winner(&self) -> Option<(usize, Epoch)> {
        let leader = self.leader()?;
        Some((leader, self.machines[leader].zab()?.leading()?.after))
    }

    /// Returns whether the tree is large, and the log of a running server ends before that of
    /// another one begins.
    pub fn needs_snapshot(&self, index: usize) -> bool {
        let history = |index: usize| Some(&self.machines[index].zab()?.storage().history);
        self.setup.sites.tree_bytes > 0
            && history(index).is_some_and(|own| {
                self.indices()
                    .filter_map(history)
                    .any(|it| own.last_zxid() < it.start())
            })
    }
}
