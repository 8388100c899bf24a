//! The ghost state: the facts about the past that the lemmas need. No server reads it.
//!
//! Each lemma relates the ghost state to at most one server or one message. The induction therefore
//! never has to enumerate combinations of servers.
//!
//! Spec: `spec/verification/induction.md`.

use crate::state::{SERVERS, Server, is_quorum};
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use verification::Writes;
use zab::{Role, Stage, StateSummary, Storage};

/// The number of epochs that the ghost state can hold. A universe has at most one fewer, because a
/// step can start one more epoch.
pub const MAX_EPOCHS: usize = 4;

/// The ghost state of the ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ghost {
    /// The start of each epoch, indexed by epoch minus 1, or `None` if it has not started.
    pub epochs: [Option<EpochStart>; MAX_EPOCHS],
    pub servers: [ServerGhost; 3],
    /// For each server, its proposal of an epoch that can still start.
    pub proposals: [Option<EpochProposal>; 3],
    /// Whether an epoch has started twice, with different leaders or initial histories.
    pub started_twice: bool,
}

/// The ghost state of one server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerGhost {
    /// The latest epoch that the server has durably promised, to itself or to another server.
    pub accepted: Epoch,
    /// For each epoch, the highest zxid that the server held durably while it could acknowledge in
    /// that epoch. `None` if it never joined the epoch.
    pub held: [Option<Zxid>; MAX_EPOCHS],
}

/// A server's proposal to lead its accepted epoch.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochProposal {
    /// The last zxid of the server when it proposed the epoch.
    pub end: Zxid,
    /// The other servers that have promised the epoch to this server.
    pub promised_by: ServerSet,
}

/// An epoch that has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochStart {
    pub leader: ServerId,
    /// The last zxid of the initial history.
    pub initial: Zxid,
    /// The last zxid that the leader has proposed, or `initial` if there is none. The leader itself
    /// may have lost it in a crash.
    pub end: Zxid,
}

pub fn index(id: ServerId) -> usize {
    id.0 as usize - 1
}

fn slot(epoch: Epoch) -> Option<usize> {
    (epoch.0 as usize).checked_sub(1)
}

impl ServerGhost {
    /// Returns the latest epoch that the server has joined.
    pub fn current(&self) -> Epoch {
        let last = self.held.iter().rposition(Option::is_some);
        Epoch(last.map_or(0, |slot| slot as u32 + 1))
    }

    /// Returns the latest epoch below `epoch` that the server has joined.
    pub fn before(&self, epoch: Epoch) -> Epoch {
        let mut earlier = (1..epoch.0).rev().map(Epoch);
        let last = earlier.find(|epoch| self.held(*epoch).is_some());
        last.unwrap_or_default()
    }

    /// Returns the highest zxid that the server held in `epoch`.
    pub fn held(&self, epoch: Epoch) -> Option<Zxid> {
        slot(epoch).and_then(|slot| self.held[slot])
    }
}

impl Ghost {
    pub fn server(&self, id: ServerId) -> &ServerGhost {
        &self.servers[index(id)]
    }

    pub fn server_mut(&mut self, id: ServerId) -> &mut ServerGhost {
        &mut self.servers[index(id)]
    }

    /// Returns the latest epoch that any server has durably promised.
    pub fn latest_promise(&self) -> Epoch {
        let promises = self.servers.iter().map(|server| server.accepted);
        promises.max().unwrap_or_default()
    }

    pub fn proposal(&self, id: ServerId) -> Option<EpochProposal> {
        self.proposals[index(id)].clone()
    }

    /// Returns the summary of a history that ends at `last_zxid` in the current epoch of server
    /// `id`.
    pub fn summary(&self, id: ServerId, last_zxid: Zxid) -> StateSummary {
        StateSummary {
            current_epoch: self.server(id).current(),
            last_zxid,
        }
    }

    /// Returns the start of an epoch, or `None` if it has not started.
    pub fn epoch_start(&self, epoch: Epoch) -> Option<EpochStart> {
        slot(epoch).and_then(|slot| self.epochs[slot])
    }

    /// Returns every epoch that has started.
    pub fn started_epochs(&self) -> impl Iterator<Item = (Epoch, EpochStart)> + Clone + '_ {
        let all = (1..).map(Epoch).zip(&self.epochs);
        all.filter_map(|(epoch, start)| Some((epoch, (*start)?)))
    }

    /// Returns the last zxid of the initial history of an epoch.
    pub fn initial(&self, epoch: Epoch) -> Option<Zxid> {
        self.epoch_start(epoch).map(|start| start.initial)
    }

    /// Returns the last zxid of the history of an epoch.
    pub fn end(&self, epoch: Epoch) -> Option<Zxid> {
        self.epoch_start(epoch).map(|start| start.end)
    }

    /// Returns the predecessor of a transaction. It is the same in every history that contains the
    /// transaction.
    pub fn before(&self, zxid: Zxid) -> Zxid {
        match zxid.counter() {
            0 | 1 => self.initial(zxid.epoch()).unwrap_or_default(),
            counter => Zxid::new(zxid.epoch(), counter - 1),
        }
    }

    /// Returns whether the history that ends at `end` contains `zxid`.
    pub fn has(&self, end: Zxid, zxid: Zxid) -> bool {
        let mut at = end;
        while at > zxid {
            at = self.before(at);
        }
        at == zxid
    }

    /// Returns whether `zxid` is zero or a transaction that a leader has proposed.
    pub fn is_known(&self, zxid: Zxid) -> bool {
        let end = self.end(zxid.epoch());
        zxid == Zxid::ZERO || zxid.counter() > 0 && end.is_some_and(|end| end >= zxid)
    }

    /// Returns the payload of a transaction, which is the id of the leader that proposed it.
    pub fn txn(&self, zxid: Zxid) -> u8 {
        self.epoch_start(zxid.epoch())
            .map_or(0, |start| start.leader.0 as u8)
    }

    /// Returns every zxid at which a history can end.
    pub fn ends(&self) -> impl Iterator<Item = Zxid> + '_ {
        let of_epoch = |(epoch, _)| {
            let all = (1..).map(move |counter| Zxid::new(epoch, counter));
            all.take_while(|zxid| self.is_known(*zxid))
        };
        std::iter::once(Zxid::ZERO).chain(self.started_epochs().flat_map(of_epoch))
    }

    /// Returns the transactions of the history that ends at `end`, newest first.
    pub fn back_from(&self, end: Zxid) -> impl Iterator<Item = Zxid> + '_ {
        let first = (end > Zxid::ZERO).then_some(end);
        std::iter::successors(first, |zxid| {
            let before = self.before(*zxid);
            (before > Zxid::ZERO).then_some(before)
        })
    }

    /// Returns the transactions proposed in an epoch, newest first, followed by the last zxid of
    /// its initial history.
    pub fn written(&self, epoch: Epoch) -> impl Iterator<Item = Zxid> + '_ {
        let initial = self.initial(epoch);
        let all = self.back_from(self.end(epoch).unwrap_or_default());
        let proposed = all.take_while(move |zxid| Some(*zxid) > initial);
        proposed.chain(initial)
    }

    /// Returns the highest zxid of an epoch's history that a quorum has held or can still hold.
    /// Returns `None` if the epoch has not started, or if no quorum can ever join it.
    pub fn possible(&self, epoch: Epoch) -> Option<Zxid> {
        let may_have = |id, zxid| {
            self.server(id).accepted <= epoch || self.server(id).held(epoch) >= Some(zxid)
        };
        self.written(epoch)
            .find(|zxid| is_quorum(|id| may_have(id, *zxid)))
    }

    /// Returns whether the history that ends at `end` contains `zxid`, and all its later
    /// transactions belong to `epoch` or a later epoch.
    pub fn extends_from(&self, end: Zxid, zxid: Zxid, epoch: Epoch) -> bool {
        let mut later = self.back_from(end).take_while(|later| *later > zxid);
        self.has(end, zxid) && later.all(|later| later.epoch() >= epoch)
    }

    /// Returns whether a quorum has held `zxid` in a single epoch that is at most `until`.
    pub fn is_committed(&self, zxid: Zxid, until: Epoch) -> bool {
        let in_epoch = |epoch| {
            is_quorum(|id| {
                let held = self.server(id).held(epoch);
                held.is_some_and(|held| self.has(held, zxid))
            })
        };
        let mut epochs = self.started_epochs().filter(|(epoch, _)| *epoch <= until);
        zxid == Zxid::ZERO || epochs.any(|(epoch, _)| in_epoch(epoch))
    }

    /// Returns whether a quorum has joined an epoch.
    pub fn is_established(&self, epoch: Epoch) -> bool {
        is_quorum(|id| self.server(id).held(epoch).is_some())
    }

    /// Returns whether `leader` has started `epoch`.
    pub fn has_started(&self, leader: ServerId, epoch: Epoch) -> bool {
        self.epoch_start(epoch).map(|start| start.leader) == Some(leader)
    }

    /// Returns whether `leader` can no longer start `epoch`, because it has started it, has joined
    /// it, or has promised a later epoch.
    pub fn is_ended(&self, leader: ServerId, epoch: Epoch) -> bool {
        let server = self.server(leader);
        server.accepted > epoch || server.held(epoch).is_some() || self.has_started(leader, epoch)
    }

    /// Returns whether `leader` has proposed `epoch` or can no longer start it.
    pub fn has_proposed(&self, leader: ServerId, epoch: Epoch) -> bool {
        self.is_ended(leader, epoch)
            || self.server(leader).accepted == epoch && self.proposal(leader).is_some()
    }

    /// Returns whether server `id` has promised `epoch` to `leader`, or `leader` can no longer
    /// start that epoch.
    pub fn has_promised(&self, id: ServerId, leader: ServerId, epoch: Epoch) -> bool {
        let proposal = self.proposal(leader);
        let is_recorded = || proposal.is_some_and(|proposal| proposal.promised_by.contains(id));
        self.is_ended(leader, epoch) || self.server(leader).accepted == epoch && is_recorded()
    }

    /// Returns the ghost state after `disk` has become durable at server `id`.
    pub fn with_disk(&self, id: ServerId, disk: &Storage<Writes>) -> Self {
        let mut next = self.clone();
        if disk.accepted_epoch > next.server(id).accepted {
            next.server_mut(id).accepted = disk.accepted_epoch;
            next.proposals[index(id)] = None;
        }
        if disk.current_epoch == disk.accepted_epoch
            && let Some(slot) = slot(disk.current_epoch)
        {
            let held = &mut next.server_mut(id).held[slot];
            *held = (*held).max(Some(disk.history.last_zxid()));
            next.proposals[index(id)] = None;
        }
        next
    }

    /// Returns the ghost state after a step that resulted in `server`.
    pub fn observed(&self, server: &Server) -> Self {
        let (id, disk, state) = (server.id, &server.disk, server.state());
        let mut next = self.with_disk(id, disk);
        match state.role() {
            Role::Looking(_) => {}
            Role::Following(follower) => {
                let promised = follower.epoch.filter(|_| follower.promised);
                let to = next.server(follower.leader).accepted;
                if promised == Some(to)
                    && state.storage().current_epoch < to
                    && server.has_saved_promise()
                    && let Some(proposal) = &mut next.proposals[index(follower.leader)]
                {
                    proposal.promised_by.insert(id);
                }
            }
            Role::Leading(leader) => match &leader.stage {
                Stage::Discovery { .. } => {}
                Stage::NewEpoch { .. } => {
                    let proposal = EpochProposal {
                        end: disk.history.last_zxid(),
                        promised_by: ServerSet::EMPTY,
                    };
                    let is_in = next.server(id).held(disk.accepted_epoch).is_some();
                    if server.has_saved_promise() && !is_in {
                        next.proposals[index(id)].get_or_insert(proposal);
                    }
                }
                Stage::Broadcast(ours) => {
                    let start = EpochStart {
                        leader: id,
                        initial: ours.initial,
                        end: server.last(),
                    };
                    next.begin(ours.epoch, start);
                    next.proposals[index(id)] = None;
                }
            },
        }
        next
    }

    fn begin(&mut self, epoch: Epoch, start: EpochStart) {
        if let Some(known) = slot(epoch).and_then(|slot| self.epochs.get_mut(slot)) {
            let known = known.get_or_insert(start);
            self.started_twice |= (known.leader, known.initial) != (start.leader, start.initial);
            known.end = known.end.max(start.end);
        }
    }

    /// Permutes the server ids. `names[i]` is the new id of server `i + 1`.
    pub fn renamed(&self, names: &[ServerId; 3]) -> Self {
        let name = |id: ServerId| names[index(id)];
        let mut next = self.clone();
        for start in next.epochs.iter_mut().flatten() {
            start.leader = name(start.leader);
        }
        for id in SERVERS {
            *next.server_mut(name(id)) = *self.server(id);
            next.proposals[index(name(id))] = self.proposal(id).map(|proposal| EpochProposal {
                promised_by: proposal.promised_by.iter().map(name).collect(),
                ..proposal
            });
        }
        next
    }
}
