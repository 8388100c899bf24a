//! The servers of the repair model, and the steps that they take together.

use keepright_properties::{Writes, corruption};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Config, Difference, Elections, Entry, Gap, Message, Msg, Out, RepairResponse, Snapshot, State,
    Storage, Timer, Zab,
};
use stateright::actor::{Actor, Command};
use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;

pub const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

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

/// The code that all servers run.
pub struct Code {
    pub zab: Zab<Writes>,
    pub membership: Membership,
    bug: Option<Bug>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Server {
    pub state: Cow<'static, State<Writes>>,
    pub disk: Storage<Writes>,
    /// The transactions of the last complete save, including those that have been corrupted since.
    pub logged: Vec<Entry<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Ensemble {
    servers: [Arc<Server>; 3],
    /// The longest sequence of transactions that a server has delivered.
    pub committed: Vec<Entry<u8>>,
}

/// Messages with their senders and recipients.
type Sent = VecDeque<(ServerId, ServerId, Message<Writes>)>;

impl Code {
    pub fn new(bug: Option<Bug>, has_even_votes: bool) -> Self {
        let membership = if has_even_votes {
            Membership::weighted([SERVERS.into_iter().zip([2, 1, 1]).collect()])
        } else {
            Membership::majority(SERVERS.into_iter().collect())
        };
        // Each response has one transaction, and a snapshot replaces all that it covers.
        let config = Config {
            elections: Elections::External,
            retain: 0,
            ..Config::new(membership.clone()).without(keepright_zab::Feature::ALL)
        };
        let zab = Zab::new(config);
        Self {
            zab,
            membership,
            bug,
        }
    }

    pub fn quorums(&self) -> impl Iterator<Item = ServerSet> {
        groups().filter(|it| self.membership.is_quorum(it))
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
    pub fn is_corrupt(&self) -> bool {
        self.state.repair().is_some()
    }

    pub fn gaps(&self) -> Option<Vec<Gap>> {
        self.state.repair().map(keepright_zab::Repair::gaps)
    }

    /// Returns the transactions of the readable prefix, including those in the snapshot.
    pub fn history(&self) -> Vec<Entry<u8>> {
        let history = &self.state.storage.history;
        let snapshot = history.snapshot();
        let all = snapshot.state.iter().chain(history.after(snapshot.zxid));
        all.cloned().collect()
    }

    pub fn delivered(&self) -> Vec<Entry<u8>> {
        let mut entries = self.history();
        entries.retain(|entry| entry.zxid <= self.state.committed);
        entries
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
    pub fn new(code: &Code) -> Self {
        let server = |id| {
            let disk = Storage {
                incarnation: 1,
                ..Storage::default()
            };
            Arc::new(Server {
                state: code.start(id, disk.clone()),
                disk,
                logged: Vec::new(),
            })
        };
        let mut ensemble = Self {
            servers: SERVERS.map(server),
            committed: Vec::new(),
        };
        ensemble.elect(code, SERVERS[0], &SERVERS.into_iter().collect(), true);
        ensemble
    }

    pub fn server(&self, id: ServerId) -> &Server {
        &self.servers[id.0 as usize - 1]
    }

    pub fn corrupt(&self) -> ServerSet {
        SERVERS
            .into_iter()
            .filter(|id| self.server(*id).is_corrupt())
            .collect()
    }

    pub fn restart(&mut self, code: &Code, id: ServerId) {
        let server = self.server_mut(id);
        server.state = code.start(id, server.disk.clone());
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
        sent.extend(self.heartbeat(code, leader));
        self.exchange(code, sent, group, true);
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
        let mut sent = SERVERS.iter().flat_map(|_| copy.heartbeat(code, id));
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

    pub fn respond(
        &mut self,
        code: &Code,
        id: ServerId,
        peer: ServerId,
        response: Box<RepairResponse<Writes>>,
    ) {
        self.receive(code, id, peer, Msg::Peer(Message::RepairResponse(response)));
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
        let gaps = |it: &Self| SERVERS.map(|id| it.server(id).gaps());
        loop {
            let before = gaps(self);
            // Two heartbeats reach both peers.
            for id in group.iter().chain(group.iter()) {
                if self.server(id).is_corrupt() {
                    let sent = self.heartbeat(code, id);
                    self.exchange(code, sent, group, true);
                }
            }
            if gaps(self) == before {
                return;
            }
        }
    }

    fn join(&mut self, code: &Code, leader: ServerId, group: &ServerSet, completes: bool) {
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

    fn heartbeat(&mut self, code: &Code, id: ServerId) -> Sent {
        let mut out = Out::new();
        let state = &mut self.server_mut(id).state;
        code.zab
            .on_timeout(id.into(), state, &Timer::Heartbeat, &mut out);
        self.execute(code, id, out)
    }

    fn receive(&mut self, code: &Code, id: ServerId, from: ServerId, input: Msg<Writes>) -> Sent {
        let mut out = Out::new();
        let state = &mut self.server_mut(id).state;
        code.zab
            .on_msg(id.into(), state, from.into(), input, &mut out);
        self.execute(code, id, out)
    }

    /// Completes the saves of a step at once, and returns its messages.
    fn execute(&mut self, code: &Code, id: ServerId, out: Out<Writes>) -> Sent {
        let server = self.server(id);
        server.state.assert_valid();
        if server.state.committed > self.committed.last().map_or(Zxid::ZERO, |it| it.zxid) {
            let later = server.delivered().into_iter().skip(self.committed.len());
            self.committed.extend(later);
        }
        let mut sent = Sent::new();
        let server = self.server_mut(id);
        for command in out {
            match command {
                Command::Send(to, Msg::Peer(message)) => {
                    sent.extend(ServerId::from_actor(to).map(|to| (id, to, message)));
                }
                Command::Save(disk)
                    if disk.corruption.is_some() && code.bug == Some(Bug::PartialRepairDropped) => {
                }
                Command::Save(disk) => server.disk = disk,
                _ => {}
            }
        }
        let saves = server.state.pending_saves();
        if saves > 0 {
            if server.disk.corruption.is_none() {
                server.logged = server.history();
            }
            sent.extend(self.receive(code, id, id, Msg::Saved(saves)));
        }
        sent
    }

    fn server_mut(&mut self, id: ServerId) -> &mut Server {
        Arc::make_mut(&mut self.servers[id.0 as usize - 1])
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

/// Returns all sets of servers.
pub fn groups() -> impl Iterator<Item = ServerSet> {
    subsets(&SERVERS).into_iter().map(ServerSet::from_iter)
}
