//! The servers of the repair model, and the steps that they take together.

use super::bounds::Bounds;
use keepright_properties::{Writes, corruption};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Config, Difference, DiskId, DiskState, Elections, Entry, Gap, Lineage, Message, Msg, Out,
    RepairResponse, Snapshot, State, Status, Storage, Timer, Zab,
};
use stateright::actor::{Actor, Command};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::OnceLock;

/// The transaction that only another ensemble writes.
pub const FOREIGN_WRITE: u8 = 99;

/// A deliberate bug. The model injects it into the inputs of the unmodified actor.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A server starts from the readable prefix of its history.
    CorruptionTruncated,
    /// A server discards what a peer of the same epoch lacks.
    LaggingPeerTrusted,
    /// Recovery drops the intact records that follow a gap.
    RunsDropped,
    /// The store ignores the save of an incomplete repair.
    PartialRepairDropped,
}

impl Bug {
    pub fn name(self) -> &'static str {
        match self {
            Self::CorruptionTruncated => "corruption_truncated",
            Self::LaggingPeerTrusted => "lagging_peer_trusted",
            Self::RunsDropped => "intact_runs_dropped",
            Self::PartialRepairDropped => "partial_repair_dropped",
        }
    }
}

/// A setting with which one server runs for the duration of a repair request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// The requester's configuration file lists only itself, and it runs a real election.
    OneVoter,
    /// The requester's configuration file lists only itself and the peer.
    TwoVoters,
    /// The peer has lost its metadata and its log, but not the epoch files of ZooKeeper.
    OnlyEpochs,
}

/// The code that all servers run.
#[derive(Clone)]
pub struct Code {
    pub zab: Zab<Writes>,
    pub membership: Membership,
    /// The result of [`Self::foreign_disks`], once a search has needed it.
    foreign_disks: OnceLock<Vec<Storage<Writes>>>,
    pub forges_responses: bool,
    /// Whether each disk and each process has its own id. That adds states.
    has_ids: bool,
    copies_disk: bool,
    late_saves: usize,
    everyone: ServerSet,
    bug: Option<Bug>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    pub state: Cow<'static, State<Writes>>,
    pub disk: Storage<Writes>,
    /// The transactions of the last complete save, including those that have been corrupted since.
    pub logged: Vec<Entry<u8>>,
    /// The number of saves that the disk completes before it hangs.
    hangs_after: Option<usize>,
    /// The oldest saves of a hung disk, as far as they can still complete.
    unsaved: VecDeque<Storage<Writes>>,
    /// The last commit when the other disk of this server began to count. It is `None` once this
    /// disk is marked as wiped.
    pub superseded_at: Option<Zxid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Ensemble {
    first_id: u64,
    servers: Vec<Arc<Server>>,
    /// The server that has two disks, and the state in which it would start from the other one.
    spare: Option<(ServerId, Arc<Server>)>,
    /// A wrong step of a repair, which the resulting state would not show.
    pub violation: Option<String>,
    /// The last epoch that the lineages lack.
    pub imported: Epoch,
    /// The longest sequence of transactions that a server has delivered.
    pub committed: Vec<Entry<u8>>,
    /// The epoch in which each of them was committed.
    commit_epochs: Vec<Epoch>,
}

/// Messages with their senders and recipients.
type Sent = VecDeque<(ServerId, ServerId, Message<Writes>)>;

impl Code {
    pub fn new(bug: Option<Bug>, bounds: Bounds) -> Self {
        let first_id = u64::from(!bounds.unnamed_epochs);
        let observer_id = first_id + u64::from(bounds.servers);
        let ids = (first_id..observer_id).map(ServerId);
        let mut membership = if bounds.even_votes {
            Membership::weighted([ids.map(|id| (id, if id.0 == 1 { 2 } else { 1 })).collect()])
        } else {
            Membership::majority(ids.collect())
        };
        if bounds.with_observer {
            membership.observers.insert(ServerId(observer_id));
        }
        // Each response has one transaction, and a snapshot replaces all that it covers.
        let mut config = Config {
            elections: Elections::External,
            retain: 0,
            ..Config::new(membership.clone()).without(keepright_zab::Feature::ALL)
        };
        if bounds.swaps > 0 {
            // A snapshot can then replace the proposal that has a changed disk table.
            config.learner_log_bytes = 0;
        }
        if bounds.long_diffs {
            config.max_batch_bytes = usize::MAX;
        }
        let zab = Zab::new(config);
        Self {
            zab,
            everyone: membership.voters.union(&membership.observers),
            late_saves: bounds.late_saves.into(),
            membership,
            foreign_disks: OnceLock::new(),
            forges_responses: bounds.forged_responses,
            has_ids: bounds.swaps > 0,
            copies_disk: bounds.copied_disk,
            bug,
        }
    }

    /// Returns the disks of another ensemble, whose transactions have the same zxids. The handlers
    /// run within a search, which reports their panics.
    pub fn foreign_disks(&self) -> &[Storage<Writes>] {
        self.foreign_disks.get_or_init(|| self.run_other_ensemble())
    }

    pub fn everyone(&self) -> &ServerSet {
        &self.everyone
    }

    fn with_config(&self, change: impl FnOnce(&mut Config)) -> Self {
        let mut code = self.clone();
        change(&mut code.zab.config);
        code
    }

    /// Returns all sets of servers.
    pub fn groups(&self) -> impl Iterator<Item = ServerSet> {
        let ids = Vec::from_iter(self.everyone().iter());
        subsets(&ids).into_iter().map(ServerSet::from_iter)
    }

    pub fn quorums(&self) -> impl Iterator<Item = ServerSet> {
        self.groups().filter(|it| self.membership.is_quorum(it))
    }

    /// Returns a disk of another ensemble after each write, snapshot and election.
    fn run_other_ensemble(&self) -> Vec<Storage<Writes>> {
        let leader = ServerId(1);
        let mut other = Ensemble::new(self, 2);
        let mut disks = Vec::new();
        for _ in 0..2 {
            other.write(self, leader, self.everyone(), FOREIGN_WRITE);
            disks.push(other.server(leader).disk.clone());
            other.take_snapshot(self, leader);
            disks.push(other.server(leader).disk.clone());
            other.elect(self, leader, self.everyone(), true);
            disks.push(other.server(leader).disk.clone());
        }
        disks
    }

    fn start(&self, id: ServerId, mut disk: Storage<Writes>) -> Cow<'static, State<Writes>> {
        match (self.bug, &mut disk.corruption) {
            (Some(Bug::CorruptionTruncated), corruption) => *corruption = None,
            (Some(Bug::RunsDropped), Some(corruption)) => Arc::make_mut(corruption).runs.clear(),
            _ => {}
        }
        Cow::Owned(self.zab.on_start(id.into(), &Some(disk), &mut Out::new()))
    }
}

impl Server {
    fn new(code: &Code, id: ServerId, disk: Storage<Writes>) -> Arc<Self> {
        Arc::new(Self {
            state: code.start(id, disk.clone()),
            logged: readable(&disk),
            disk,
            hangs_after: None,
            unsaved: VecDeque::new(),
            superseded_at: None,
        })
    }

    pub fn is_hung(&self) -> bool {
        self.state.pending_saves() > 0
    }

    pub fn is_corrupt(&self) -> bool {
        self.state.repair().is_some()
    }

    /// Returns the gaps and the end of the history that is being repaired.
    pub fn progress(&self) -> Option<(Vec<Gap>, Zxid)> {
        self.state.repair().map(|it| (it.gaps(), it.storage.end()))
    }

    pub fn delivered(&self) -> Vec<Entry<u8>> {
        let mut entries = readable(&self.state.storage);
        entries.retain(|entry| entry.zxid <= self.state.committed);
        entries
    }

    /// Returns whether a transaction is in the history, even if it is unreadable or not durable.
    pub fn has_in_history(&self, zxid: Zxid) -> bool {
        let has = |entries: &[Entry<u8>]| entries.iter().any(|it| it.zxid == zxid);
        has(&self.logged) || has(&readable(&self.state.storage))
    }

    /// Returns whether the disk or the memory has a copy of a transaction.
    pub fn has_copy(&self, zxid: Zxid) -> bool {
        let mut received = self.state.repair().into_iter();
        corruption::has_copy(&self.disk, zxid)
            || received.any(|it| corruption::has_copy(&it.storage, zxid))
    }
}

impl Ensemble {
    /// Creates an ensemble in which all servers follow server 1.
    pub fn new(code: &Code, incarnation: u64) -> Self {
        let server = |id: ServerId| {
            let disk = Storage {
                incarnation,
                disk_id: if code.has_ids {
                    DiskId(id.0)
                } else {
                    DiskId::NONE
                },
                ..Storage::default()
            };
            Server::new(code, id, disk)
        };
        let mut ensemble = Self {
            first_id: code.everyone().iter().next().map_or(0, |id| id.0),
            servers: code.everyone().iter().map(server).collect(),
            spare: None,
            violation: None,
            imported: Epoch(0),
            committed: Vec::new(),
            commit_epochs: Vec::new(),
        };
        ensemble.elect(code, ServerId(1), code.everyone(), true);
        ensemble
    }

    /// Returns the ensemble that starts if an operator copies the disk of server 1 to all servers.
    pub fn seeded(&self, code: &Code) -> Self {
        let source = ServerId(1);
        let disk = &self.server(source).disk;
        let start = |id: ServerId| Server::new(code, id, disk.clone().for_process(id.0 << 8));
        let mut seeded = self.clone();
        seeded.servers = self.ids().map(start).collect();
        seeded.elect(code, source, code.everyone(), true);
        if !self.ids().all(|id| seeded.server(id).state.serving()) {
            let text = "the setup of this search stalls. All servers start with a copy of one disk, \
                        and the election's oracle names server 1, but they do not all serve. The \
                        cause is in `on_elected`, discovery or synchronization";
            seeded.violation = Some(text.to_owned());
        }
        seeded
    }

    /// Returns an ensemble that has started from ZooKeeper's files without server 2, so that no
    /// table has an entry for it.
    pub fn with_unrecorded_disk(&self, code: &Code) -> Self {
        let group = code.everyone().difference(&ServerSet::of(ServerId(2)));
        let mut ensemble = self.clone();
        ensemble.import(code);
        ensemble.elect(code, ServerId(1), &group, true);
        ensemble
    }

    /// Returns whether a server can change its disk. Nothing identifies a copy of ZooKeeper's files.
    pub fn can_swap(&self, code: &Code, id: ServerId) -> bool {
        let has_source =
            !code.copies_disk || self.next_server(id).disk.current_epoch > self.imported;
        self.replaced().map_or(has_source, |it| it == id)
    }

    fn next_server(&self, id: ServerId) -> &Server {
        &self.servers[id.0 as usize % self.servers.len()]
    }

    pub fn ids(&self) -> impl Iterator<Item = ServerId> + use<> {
        (self.first_id..).take(self.servers.len()).map(ServerId)
    }

    /// Returns the position of a server in [`Self::ids`].
    pub fn index(&self, id: ServerId) -> usize {
        (id.0 - self.first_id) as usize
    }

    /// Returns the server that has two disks.
    pub fn replaced(&self) -> Option<ServerId> {
        self.spare.as_ref().map(|(id, _)| *id)
    }

    /// Returns the servers, and the one with two disks again with its other disk.
    pub fn disks(&self) -> impl Iterator<Item = (ServerId, &Server)> {
        let spare = self.spare.iter().map(|(id, it)| (*id, &**it));
        self.ids().map(|id| (id, self.server(id))).chain(spare)
    }

    pub fn server(&self, id: ServerId) -> &Server {
        &self.servers[self.index(id)]
    }

    pub fn corrupt(&self) -> ServerSet {
        self.ids()
            .filter(|id| self.server(*id).is_corrupt())
            .collect()
    }

    pub fn restart(&mut self, code: &Code, id: ServerId) {
        let server = self.server_mut(id);
        if server.is_hung() {
            server.hangs_after = None;
            server.unsaved.clear();
        }
        server.disk.incarnation += u64::from(code.has_ids);
        server.state = code.start(id, server.disk.clone());
    }

    /// Restarts a server with its other disk.
    pub fn swap_disk(&mut self, code: &Code, id: ServerId) {
        self.restart(code, id);
        let other = match self.spare.take() {
            Some((_, other)) => other,
            None => self.with_second_disk(code, id),
        };
        let index = self.index(id);
        let removed = std::mem::replace(&mut self.servers[index], other);
        self.spare = Some((id, removed));
    }

    fn with_second_disk(&self, code: &Code, id: ServerId) -> Arc<Server> {
        // A real random number also has the bits that overlap the other parts of a disk id.
        let start = |disk: Storage<Writes>| Server::new(code, id, disk.for_process(!0 << 16));
        if code.copies_disk {
            let source = self.next_server(id);
            let mut copy = start(source.disk.clone());
            Arc::make_mut(&mut copy).logged = source.logged.clone();
            return copy;
        }
        start(Storage {
            disk_state: DiskState::New,
            ..Storage::default()
        })
    }

    /// Returns this ensemble with one of [`Code::foreign_disks`] in the server `id`.
    pub fn with_foreign_disk(&self, code: &Code, id: ServerId, index: usize) -> Self {
        let mut copy = self.clone();
        copy.servers[self.index(id)] = Server::new(code, id, code.foreign_disks()[index].clone());
        copy
    }

    pub fn hang_disk(&mut self, id: ServerId, after_saves: usize) {
        self.server_mut(id).hangs_after = Some(after_saves);
    }

    pub fn complete_late_save(&mut self, code: &Code, id: ServerId) {
        if let Some(disk) = self.server_mut(id).unsaved.pop_front() {
            self.store(code, id, disk);
            if self.server(id).state.pending_saves() == 1 {
                self.server_mut(id).hangs_after = None;
            }
            let sent = self.receive(code, id, id, Msg::Saved(1));
            self.exchange(code, sent, code.everyone(), true);
        }
    }

    /// Restarts all servers as if ZooKeeper had written their histories.
    pub fn import(&mut self, code: &Code) {
        for id in self.ids() {
            self.imported = self.imported.max(self.server(id).disk.accepted_epoch);
            self.server_mut(id).disk.lineage = Lineage::default();
            self.restart(code, id);
        }
    }

    /// Removes the record of an epoch from all lineages, as if ZooKeeper had started that epoch.
    pub fn omit_epoch(&mut self, epoch: Epoch) {
        self.imported = self.imported.max(epoch);
        for id in self.ids() {
            let server = self.server_mut(id);
            for storage in [&mut server.disk, &mut server.state.to_mut().storage] {
                let mut records = storage.lineage.records().to_vec();
                records.retain(|it| it.epoch != epoch);
                storage.lineage = storage.lineage.with_records(records);
            }
        }
    }

    pub fn corrupt_disk(&mut self, code: &Code, id: ServerId, loses_snapshot: bool, lost: &[Zxid]) {
        let server = self.server_mut(id);
        server.disk = corruption::apply(&server.disk, loses_snapshot, lost);
        self.restart(code, id);
    }

    /// Lets `group` start an epoch. Unless it `completes`, the learners receive the history, but do
    /// not adopt the epoch.
    pub fn elect(&mut self, code: &Code, leader: ServerId, group: &ServerSet, completes: bool) {
        for id in group.difference(&self.corrupt()).iter() {
            self.restart(code, id);
        }
        self.join(code, leader, group, completes);
    }

    /// Proposes a transaction to `group`, whose LOOKING servers join the leader first.
    pub fn write(&mut self, code: &Code, leader: ServerId, group: &ServerSet, txn: u8) {
        self.join(code, leader, group, true);
        let mut sent = self.receive(code, leader, leader, Msg::Propose(vec![txn]));
        sent.extend(self.fire(code, leader, Timer::Heartbeat));
        self.exchange(code, sent, group, true);
    }

    /// Connects all servers to `leader`, which proposes a write wherever it would propose a no-op.
    pub fn recover(&mut self, code: &Code, leader: ServerId) {
        let epoch = self.server(leader).state.epoch();
        for id in self.ids() {
            // A server with an empty disk can propose the same epoch as another leader.
            let state = &self.server(id).state;
            if state.epoch() != epoch || state.leader(id) != Some(leader) {
                self.restart(code, id);
            }
        }
        self.join(code, leader, code.everyone(), true);
        // A recovery starts again if its server has restarted in the meantime.
        for _ in 0..3 {
            for id in self.ids() {
                let sent = self.fire(code, id, Timer::Heartbeat);
                self.exchange(code, sent, code.everyone(), true);
            }
            let state = &self.server(leader).state;
            let last = state.storage.end();
            if state
                .broadcast()
                .is_some_and(|it| it.recovering.values().any(|at| *at == last))
            {
                self.write(code, leader, code.everyone(), 0);
            }
        }
    }

    pub fn take_snapshot(&mut self, code: &Code, id: ServerId) {
        let server = self.server(id);
        let snapshot = Snapshot {
            zxid: server.state.committed,
            state: server.delivered().into(),
        };
        self.receive(code, id, id, Msg::Snapshot(snapshot));
    }

    /// Returns the response of `peer` to the next request that the server `id` sends to it.
    pub fn ask(
        &self,
        code: &Code,
        id: ServerId,
        peer: ServerId,
    ) -> Option<Box<RepairResponse<Writes>>> {
        // The order in which a server asks its peers is not a part of the model's state.
        let mut copy = self.clone();
        let mut sent = self
            .ids()
            .flat_map(|_| copy.fire(code, id, Timer::Heartbeat));
        let (.., request) = sent.find(|(_, to, _)| *to == peer)?;
        let (.., Message::RepairResponse(mut response)) = copy
            .receive(code, peer, id, Msg::Peer(request))
            .pop_front()?
        else {
            return None;
        };
        let lacks_copy = matches!(response.step, None | Some(Difference::Trunc { .. }));
        if code.bug == Some(Bug::LaggingPeerTrusted) && lacks_copy {
            let from = self.server(id).disk.end();
            let to = response.common;
            response.history.current_epoch = Epoch(u32::MAX);
            response.step = Some(Difference::Trunc { from, to });
        }
        Some(response)
    }

    /// Runs one request of the server `id`. Returns `None` if `setting` does not apply.
    pub fn ask_misconfigured(
        &mut self,
        code: &Code,
        id: ServerId,
        peer: ServerId,
        setting: Setting,
    ) -> Option<()> {
        match setting {
            Setting::OneVoter => {
                let changed = code.with_config(|it| {
                    *it = Config::new(Membership::majority(ServerSet::of(id)))
                        .without(keepright_zab::Feature::ALL)
                });
                self.restart(&changed, id);
                self.fire(&changed, id, Timer::Finalize);
                self.restart(code, id);
            }
            Setting::TwoVoters => {
                let voters = Membership::majority([id, peer].into_iter().collect());
                let changed = code.with_config(|it| it.membership = voters);
                self.restart(&changed, id);
                self.respond(&changed, id, peer, self.ask(&changed, id, peer)?);
                self.restart(code, id);
            }
            Setting::OnlyEpochs => {
                let mut copy = self.clone();
                let disk = &mut copy.server_mut(peer).disk;
                *disk = Storage {
                    accepted_epoch: disk.accepted_epoch,
                    current_epoch: disk.current_epoch,
                    disk_state: DiskState::Wiped,
                    ..Storage::default()
                };
                copy.restart(code, peer);
                self.respond(code, id, peer, copy.ask(code, id, peer)?);
                self.restart(code, id);
            }
        }
        Some(())
    }

    pub fn respond(
        &mut self,
        code: &Code,
        id: ServerId,
        peer: ServerId,
        response: Box<RepairResponse<Writes>>,
    ) {
        let input = Msg::Peer(Message::RepairResponse(response));
        // A response that causes another request arrives twice. If the duplicate did so too, it would
        // start a second sequence of transfers.
        if (0..2).all(|_| !self.receive(code, id, peer, input.clone()).is_empty()) {
            self.violation = Some(format!("server {id} treats a duplicate as progress"));
        }
    }

    /// Runs `group` without faults until no repair makes progress. Its intact servers elect a
    /// leader if that is the only way to continue.
    pub fn settle(&mut self, code: &Code, group: &ServerSet) {
        self.repair(code, group);
        let intact = group.difference(&self.corrupt());
        if intact != *group
            && let Some(leader) = intact.iter().next()
        {
            self.elect(code, leader, group, true);
            self.repair(code, group);
        }
    }

    fn repair(&mut self, code: &Code, group: &ServerSet) {
        let progress = |it: &Self| Vec::from_iter(it.servers.iter().map(|it| it.progress()));
        loop {
            let before = progress(self);
            // Each heartbeat reaches one peer.
            for id in self.ids().skip(1).flat_map(|_| group.iter()) {
                if self.server(id).is_corrupt() {
                    let sent = self.fire(code, id, Timer::Heartbeat);
                    self.exchange(code, sent, group, true);
                }
            }
            if progress(self) == before {
                return;
            }
        }
    }

    /// Lets the LOOKING servers of `group` follow `leader`.
    pub fn join(&mut self, code: &Code, leader: ServerId, group: &ServerSet, completes: bool) {
        let sent = group
            .iter()
            .flat_map(|id| self.receive(code, id, id, Msg::Elected(leader)));
        let sent = sent.collect();
        self.exchange(code, sent, group, completes);
    }

    /// Delivers messages within `group` until none remains.
    fn exchange(&mut self, code: &Code, mut sent: Sent, group: &ServerSet, completes: bool) {
        while let Some((from, to, message)) = sent.pop_front() {
            if group.contains(to) && (completes || !matches!(message, Message::NewLeader(_))) {
                sent.extend(self.receive(code, to, from, Msg::Peer(message)));
            }
        }
    }

    fn fire(&mut self, code: &Code, id: ServerId, timer: Timer) -> Sent {
        let mut out = Out::new();
        let state = &mut self.server_mut(id).state;
        code.zab.on_timeout(id.into(), state, &timer, &mut out);
        self.execute(code, id, out)
    }

    fn receive(&mut self, code: &Code, id: ServerId, from: ServerId, input: Msg<Writes>) -> Sent {
        let disk_id = self.server(from).state.storage.disk_id;
        let state = &mut self.server_mut(id).state;
        let has_status = code.has_ids && matches!(input, Msg::Peer(Message::RepairResponse(_)));
        if has_status {
            // A repair reads only this field of a status, and only while it handles the response.
            let mut status = Status::default();
            status.facts.disk_id = disk_id;
            state.to_mut().election.statuses.insert(from, status.into());
        }
        let mut out = Out::new();
        code.zab
            .on_msg(id.into(), state, from.into(), input, &mut out);
        if has_status {
            state.to_mut().election.statuses.remove(&from);
        }
        self.execute(code, id, out)
    }

    /// Completes the saves of a step at once unless the disk hangs, and returns its messages.
    fn execute(&mut self, code: &Code, id: ServerId, out: Out<Writes>) -> Sent {
        let server = self.server(id);
        server.state.assert_valid();
        let epoch = server.state.storage.current_epoch;
        if server.state.committed > self.committed.last().map_or(Zxid::ZERO, |it| it.zxid) {
            let later = server.delivered().into_iter().skip(self.committed.len());
            self.committed.extend(later);
            self.commit_epochs.resize(self.committed.len(), epoch);
        }
        let mut sent = Sent::new();
        let mut saves = 0;
        for command in out {
            let server = self.server_mut(id);
            match command {
                Command::Send(to, Msg::Peer(message)) => {
                    sent.extend(ServerId::from_actor(to).map(|to| (id, to, message)));
                }
                Command::Save(disk) if server.hangs_after != Some(0) => {
                    saves += 1;
                    server.hangs_after = server.hangs_after.map(|left| left - 1);
                    self.store(code, id, disk);
                }
                Command::Save(disk) if server.unsaved.len() < code.late_saves => {
                    server.unsaved.push_back(disk);
                }
                _ => {}
            }
        }
        if saves > 0 {
            sent.extend(self.receive(code, id, id, Msg::Saved(saves)));
        }
        sent
    }

    /// Makes a save durable.
    fn store(&mut self, code: &Code, id: ServerId, disk: Storage<Writes>) {
        let index = self.index(id);
        let server = Arc::make_mut(&mut self.servers[index]);
        if disk.corruption.is_none() {
            let mut removed = std::mem::replace(&mut server.logged, readable(&disk));
            removed.retain(|it| server.is_corrupt() && !server.logged.contains(it));
            let count = self
                .commit_epochs
                .partition_point(|it| *it <= disk.current_epoch);
            if let Some(Entry { zxid, .. }) = removed
                .iter()
                .find(|it| self.committed[..count].contains(it))
            {
                self.violation = Some(format!("server {id} has discarded the commit {zxid}"));
            }
        } else if disk.summary() != server.disk.summary() {
            // The real store panics, because it can only add files to a corrupt directory.
            self.violation = Some(format!("server {id} moves the end of a corrupt log"));
        } else if code.bug == Some(Bug::PartialRepairDropped) {
            return;
        }
        if disk.disk_state == DiskState::Wiped {
            server.superseded_at = None;
        } else if disk.disk_state == DiskState::Intact
            && server.disk.disk_state == DiskState::Wiped
            && let Some((_, other)) = self.spare.as_mut().filter(|it| it.0 == id)
            && other.disk.disk_state == DiskState::Intact
        {
            Arc::make_mut(other).superseded_at = self.committed.last().map(|it| it.zxid);
        }
        server.disk = disk;
    }

    fn server_mut(&mut self, id: ServerId) -> &mut Server {
        let index = self.index(id);
        Arc::make_mut(&mut self.servers[index])
    }
}

/// Returns all subsets of `items`, starting with the empty one.
pub fn subsets<T: Copy>(items: &[T]) -> Vec<Vec<T>> {
    let mut all = vec![Vec::new()];
    for item in items {
        all.extend(
            all.clone()
                .iter()
                .map(|subset| [&subset[..], &[*item]].concat()),
        );
    }
    all
}

/// Returns the transactions of the readable prefix, including those in the snapshot.
pub fn readable(storage: &Storage<Writes>) -> Vec<Entry<u8>> {
    let snapshot = storage.history.snapshot();
    let later = storage.history.after(snapshot.zxid);
    snapshot.state.iter().chain(later).cloned().collect()
}
