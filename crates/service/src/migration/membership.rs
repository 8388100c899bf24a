//! Follows the reconfigurations of ZooKeeper.
//!
//! ZooKeeper logs one transaction for a new member list, and activates the list when that
//! transaction commits. Nothing in the log records the activation. A list in the history is
//! therefore only *proposed*, and Zab needs a quorum of both lists, until one of these facts is
//! known:
//!
//! * Its transaction is committed, or the history contains a later list.
//! * The configuration files or another server's notification have it as the active list.
//!
//! A ZooKeeper leader can also activate a list that no log contains, by sending it with NEWLEADER.
//!
//! Spec: `spec/server/migration.md`.

use crate::migration::{Host, Input, Replay};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, Zxid};
use keepright_wire::members::{VersionedList, ZooKeeperLists};
use keepright_zab::History;

/// This server's knowledge of ZooKeeper's member lists.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Lists {
    /// The value of `reconfigEnabled`.
    is_enabled: bool,
    /// The last zxid of the history at the start of this process.
    recovered: Option<Zxid>,
    pub(crate) active: VersionedList,
    /// The latest list in the history, with the zxid of its transaction or snapshot.
    logged: Option<(Zxid, VersionedList)>,
    /// The proposed list of the last NEWLEADER or of the configuration files.
    announced: Option<VersionedList>,
    /// The epoch of that NEWLEADER.
    announced_in: Option<Epoch>,
    /// The zxids of the snapshot and of the last transaction that were searched for lists.
    searched: Option<(Zxid, Zxid)>,
    /// The lists that Zab uses, or `None` while it uses the configured membership.
    pub(crate) used: Option<ZooKeeperLists>,
}

impl Lists {
    pub(crate) fn new(in_files: ZooKeeperLists, is_enabled: bool) -> Self {
        Self {
            is_enabled,
            recovered: None,
            active: in_files.active,
            logged: None,
            announced: in_files.next,
            announced_in: None,
            searched: None,
            used: None,
        }
    }

    /// Returns whether other servers may know a later list than this one.
    pub(crate) fn may_change(&self) -> bool {
        self.is_enabled || self.used.is_some()
    }

    /// Returns whether a ZooKeeper server with the active list `other` counts other quorums than
    /// this server, and no reconfiguration explains that.
    pub(crate) fn conflicts_with(&self, other: &VersionedList) -> bool {
        let voting = |it: &VersionedList| {
            it.members
                .membership()
                .clone()
                .with_observers(ServerSet::EMPTY)
        };
        let is_outdated = self.used.is_some() && other.version < self.active.version;
        !is_outdated && voting(other) != voting(&self.active)
    }

    /// Records that `list` is committed.
    pub(crate) fn activate(&mut self, list: VersionedList) {
        if self.is_newer(&list) {
            self.active = list;
        }
    }

    /// Records the list that the leader of `epoch` has sent with NEWLEADER.
    pub(crate) fn on_new_leader(&mut self, epoch: Epoch, list: Option<VersionedList>) {
        self.announced = list.filter(|it| self.is_newer(it));
        self.announced_in = Some(epoch);
    }

    /// Updates the lists from Zab's state, and passes them to Zab if they have changed.
    pub(crate) fn review<P: Replay>(&mut self, host: &mut impl Host<P>) {
        let state = host.state();
        let history = &state.storage().history;
        self.search(history);
        if state.serving() {
            // The snapshot of a serving server is a part of an established leader's history.
            let committed = state.committed().max(history.snapshot().zxid);
            if let Some((_, list)) = self.logged.take_if(|(zxid, _)| *zxid <= committed) {
                self.activate(list);
            }
            let epoch = state.storage().current_epoch;
            if self.announced_in == Some(epoch) {
                // A list that was proposed in this epoch needs its own commit.
                let start = crate::migration::start_of(epoch);
                if let Some(list) = self.announced.take_if(|it| it.version <= start) {
                    self.activate(list);
                }
            } else if committed.epoch() == epoch && !state.is_leading() {
                // A keepright leader logs its latest list before any other transaction.
                self.announced = None;
            }
        }
        let proposed = self.logged.iter().map(|(_, list)| list);
        let next = proposed
            .chain(&self.announced)
            .find(|it| it.version > self.active.version);
        if self.used.is_none() && next.is_none() && !self.applies(&self.active) {
            return;
        }
        let lists = ZooKeeperLists {
            active: self.active.clone(),
            next: next.cloned(),
        };
        if self.used.as_ref() != Some(&lists) || history.external_config().is_none() {
            self.used = Some(lists.clone());
            host.run(Input::Members(lists));
        }
    }

    /// Finds the lists in the part of `history` that has changed.
    fn search<P: Replay>(&mut self, history: &History<P>) {
        let snapshot = history.snapshot();
        self.recovered.get_or_insert(history.last_zxid());
        let after = match self.searched.replace((snapshot.zxid, history.last_zxid())) {
            Some((base, last)) if base == snapshot.zxid && history.contains(last) => last,
            _ => {
                self.logged = None;
                self.on_logged(snapshot.zxid, P::list_in(&snapshot.state));
                snapshot.zxid
            }
        };
        for entry in history.after(after) {
            self.on_logged(entry.zxid, P::list_of(&entry.txn));
        }
    }

    fn on_logged(&mut self, zxid: Zxid, list: Option<VersionedList>) {
        let latest = self.logged.as_ref().map(|(_, it)| it.version);
        let Some(list) = list.filter(|it| self.is_newer(it) && Some(it.version) > latest) else {
            return;
        };
        // A leader proposes a list only when the previous one is active.
        if let Some((_, previous)) = self.logged.replace((zxid, list)) {
            self.activate(previous);
        }
    }

    fn is_newer(&self, list: &VersionedList) -> bool {
        list.version > self.active.version && self.applies(list)
    }

    /// Returns whether `list` is more than a copy of some server's static file.
    ///
    /// Without `reconfigEnabled`, an operator may have edited the files since an old
    /// reconfiguration. A new one still applies, because it shows that the leader has the setting.
    fn applies(&self, list: &VersionedList) -> bool {
        if list.is_reconfigured() {
            self.is_enabled || Some(list.version) > self.recovered
        } else {
            self.is_enabled
                && list.version > Zxid::ZERO
                && !list.members.peers().any(|(_, peer)| peer.is_wildcard())
        }
    }
}
