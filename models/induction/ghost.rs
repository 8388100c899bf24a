//! What has happened, as far as it bears on what may come. No server reads it.
//!
//! Spec: `spec/14-induction.md`, "The chronicle". Every lemma speaks of the chronicle and of one server or one datagram. So servers need
//! not be looked at together. What it must never do: forget what a lemma would need.

use crate::Writes;
use crate::step::Server;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, ServerId, Zxid};
use zab::{Role, Stage, Storage};

/// Three servers: two of them are a quorum.
pub const SERVERS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

/// So many epochs can be told apart. No universe has as many, because a step may lead to one more.
pub const MAX_EPOCHS: usize = 4;

/// The past of the ensemble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ghost {
    /// How each epoch has begun, from epoch 1 on.
    pub epochs: [Option<EpochStart>; MAX_EPOCHS],
    pub servers: [ServerGhost; 3],
    /// The epochs that servers have proposed, and that may still begin.
    pub proposals: [Option<EpochProposal>; 3],
    /// Whether an epoch has begun twice.
    pub begun_twice: bool,
}

/// The past of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ServerGhost {
    /// The latest epoch that it has promised, to itself or to another.
    pub accepted: Epoch,
    /// How far it had the history of each epoch, as long as it could acknowledge it; `None` if it has not been in the epoch.
    pub held: [Option<Zxid>; MAX_EPOCHS],
}

/// What a server has proposed: to lead the latest epoch that it has promised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochProposal {
    /// Where its history ended then.
    pub end: Zxid,
    /// Who else has promised that epoch to it.
    pub promised_by: ServerSet,
}

/// How an epoch has begun.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EpochStart {
    pub leader: ServerId,
    /// Where the initial history ends.
    pub initial: Zxid,
    /// Where the history ends that the leader has written since. It may have lost that again.
    pub end: Zxid,
}

fn index(id: ServerId) -> usize {
    usize::from(id.0) - 1
}

fn slot(epoch: Epoch) -> Option<usize> {
    (epoch.0 as usize).checked_sub(1)
}

impl ServerGhost {
    /// The latest epoch that it was in.
    pub fn current(&self) -> Epoch {
        let last = self.held.iter().rposition(Option::is_some);
        Epoch(last.map_or(0, |slot| slot as u32 + 1))
    }

    /// The latest epoch that it was in before this one.
    pub fn before(&self, epoch: Epoch) -> Epoch {
        let mut earlier = (1..epoch.0).rev().map(Epoch);
        let last = earlier.find(|epoch| self.held(*epoch).is_some());
        last.unwrap_or_default()
    }

    /// How far it had the history of an epoch.
    pub fn held(&self, epoch: Epoch) -> Option<Zxid> {
        slot(epoch).and_then(|slot| self.held[slot])
    }
}

impl Ghost {
    pub fn server_ghost(&self, id: ServerId) -> &ServerGhost {
        &self.servers[index(id)]
    }

    pub fn server_ghost_mut(&mut self, id: ServerId) -> &mut ServerGhost {
        &mut self.servers[index(id)]
    }

    pub fn proposal(&self, id: ServerId) -> Option<EpochProposal> {
        self.proposals[index(id)]
    }

    /// How an epoch has begun, if it has.
    pub fn beginning(&self, epoch: Epoch) -> Option<EpochStart> {
        slot(epoch).and_then(|slot| self.epochs[slot])
    }

    /// Every epoch that has begun.
    pub fn begun(&self) -> impl Iterator<Item = (Epoch, EpochStart)> + Clone + '_ {
        let all = (1..).map(Epoch).zip(&self.epochs);
        all.filter_map(|(epoch, beginning)| Some((epoch, (*beginning)?)))
    }

    /// The end of an epoch's history, which is that of its leader.
    pub fn end(&self, epoch: Epoch) -> Option<Zxid> {
        self.beginning(epoch).map(|beginning| beginning.end)
    }

    /// The transaction before this one, in every history that has it.
    pub fn before(&self, zxid: Zxid) -> Zxid {
        match zxid.counter() {
            0 | 1 => self
                .beginning(zxid.epoch())
                .map_or(Zxid::ZERO, |beginning| beginning.initial),
            counter => Zxid::new(zxid.epoch(), counter - 1),
        }
    }

    /// Whether the history that ends at `end` has `zxid`.
    pub fn has(&self, end: Zxid, zxid: Zxid) -> bool {
        let mut at = end;
        while at > zxid {
            at = self.before(at);
        }
        at == zxid
    }

    /// Whether a leader has proposed this transaction, or it is none.
    pub fn is_known(&self, zxid: Zxid) -> bool {
        let end = self.end(zxid.epoch());
        zxid == Zxid::ZERO || zxid.counter() > 0 && end.is_some_and(|end| end >= zxid)
    }

    /// What a transaction is: it says who has proposed it.
    pub fn txn(&self, zxid: Zxid) -> u8 {
        let beginning = self.beginning(zxid.epoch());
        beginning.map_or(0, |beginning| beginning.leader.0)
    }

    /// Where a history may end.
    pub fn ends(&self) -> impl Iterator<Item = Zxid> + '_ {
        let of_epoch = |(epoch, _)| {
            let counters = 1..;
            let all = counters.map(move |counter| Zxid::new(epoch, counter));
            all.take_while(|zxid| self.is_known(*zxid))
        };
        std::iter::once(Zxid::ZERO).chain(self.begun().flat_map(of_epoch))
    }

    /// The transactions of the history that ends at `end`, the last one first.
    pub fn back_from(&self, end: Zxid) -> impl Iterator<Item = Zxid> + '_ {
        let first = (end > Zxid::ZERO).then_some(end);
        std::iter::successors(first, |zxid| {
            let before = self.before(*zxid);
            (before > Zxid::ZERO).then_some(before)
        })
    }

    /// The transactions of an epoch, the last one first, and at last the end of its initial history.
    pub fn written(&self, epoch: Epoch) -> impl Iterator<Item = Zxid> + '_ {
        let beginning = self.beginning(epoch);
        let initial = beginning.map(|beginning| beginning.initial);
        let end = self.end(epoch).unwrap_or_default();
        let written = self.back_from(end);
        written
            .take_while(move |zxid| Some(*zxid) > initial)
            .chain(initial)
    }

    /// How far a quorum has had the history of an epoch, or still may have it; `None` if no quorum is ever in that epoch.
    pub fn possible(&self, epoch: Epoch) -> Option<Zxid> {
        let may_have = |zxid: &Zxid| {
            is_quorum(|id| {
                let server_ghost = self.server_ghost(id);
                server_ghost.accepted <= epoch
                    || server_ghost.held(epoch).is_some_and(|held| held >= *zxid)
            })
        };
        self.written(epoch).find(may_have)
    }

    /// Whether the history that ends at `end` goes on from `zxid` with this epoch, or with a later one.
    pub fn extends_from(&self, end: Zxid, zxid: Zxid, epoch: Epoch) -> bool {
        let mut later = self.back_from(end).take_while(|later| *later > zxid);
        self.has(end, zxid) && later.all(|later| later.epoch() >= epoch)
    }

    /// Whether a quorum has had a transaction in one epoch, up to the epoch `until`.
    pub fn is_committed(&self, zxid: Zxid, until: Epoch) -> bool {
        let in_epoch = |epoch| {
            is_quorum(|id| {
                let held = self.server_ghost(id).held(epoch);
                held.is_some_and(|held| self.has(held, zxid))
            })
        };
        let mut epochs = self.begun().filter(|(epoch, _)| *epoch <= until);
        zxid == Zxid::ZERO || epochs.any(|(epoch, _)| in_epoch(epoch))
    }

    /// Whether a quorum has been in an epoch.
    pub fn is_established(&self, epoch: Epoch) -> bool {
        is_quorum(|id| self.server_ghost(id).held(epoch).is_some())
    }

    /// Whether a server has begun an epoch.
    pub fn has_begun(&self, leader: ServerId, epoch: Epoch) -> bool {
        let beginning = self.beginning(epoch);
        beginning.is_some_and(|beginning| beginning.leader == leader)
    }

    /// Whether a server can begin this epoch no more: it has done so, or is in it, or has promised a later one.
    pub fn is_over(&self, leader: ServerId, epoch: Epoch) -> bool {
        let server_ghost = self.server_ghost(leader);
        server_ghost.accepted > epoch
            || server_ghost.held(epoch).is_some()
            || self.has_begun(leader, epoch)
    }

    /// Whether a server has proposed an epoch.
    pub fn has_proposed(&self, leader: ServerId, epoch: Epoch) -> bool {
        let proposals =
            || self.server_ghost(leader).accepted == epoch && self.proposal(leader).is_some();
        self.is_over(leader, epoch) || proposals()
    }

    /// Whether a server has promised an epoch to this leader, or it makes no difference any more.
    pub fn has_promised(&self, id: ServerId, leader: ServerId, epoch: Epoch) -> bool {
        let proposal = self.proposal(leader);
        let is_recorded = || proposal.is_some_and(|proposal| proposal.promised_by.contains(id));
        self.is_over(leader, epoch) || self.server_ghost(leader).accepted == epoch && is_recorded()
    }

    /// The chronicle once this is on the disk of a server.
    pub fn with_disk(&self, id: ServerId, disk: &Storage<Writes>) -> Self {
        let mut next = *self;
        if disk.accepted_epoch > next.server_ghost(id).accepted {
            next.server_ghost_mut(id).accepted = disk.accepted_epoch;
            next.proposals[index(id)] = None;
        }
        if disk.current_epoch == disk.accepted_epoch
            && let Some(slot) = slot(disk.current_epoch)
        {
            let held = &mut next.server_ghost_mut(id).held[slot];
            *held = (*held).max(Some(disk.history.last_zxid()));
            next.proposals[index(id)] = None;
        }
        next
    }

    /// The chronicle after a step of a server.
    pub fn observed(&self, server: &Server) -> Self {
        let Server {
            id, disk, state, ..
        } = server;
        let (mut next, id) = (self.with_disk(*id, disk), *id);
        match state.role() {
            Role::Looking(_) => {}
            Role::Following(follower) => {
                let promised = follower.epoch.filter(|_| follower.promised);
                let to = next.server_ghost(follower.leader).accepted;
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
                    let is_in = next.server_ghost(id).held(disk.accepted_epoch).is_some();
                    if server.has_saved_promise() && !is_in {
                        next.proposals[index(id)].get_or_insert(proposal);
                    }
                }
                Stage::Broadcast(ours) => {
                    let beginning = EpochStart {
                        leader: id,
                        initial: ours.initial,
                        end: server.last(),
                    };
                    next.begin(ours.epoch, beginning);
                    next.proposals[index(id)] = None;
                }
            },
        }
        next
    }

    fn begin(&mut self, epoch: Epoch, beginning: EpochStart) {
        if let Some(known) = slot(epoch).and_then(|slot| self.epochs.get_mut(slot)) {
            let other = |known: EpochStart| {
                (known.leader, known.initial) != (beginning.leader, beginning.initial)
            };
            self.begun_twice |= known.is_some_and(other);
            let known = known.get_or_insert(beginning);
            known.end = known.end.max(beginning.end);
        }
    }

    /// The same with other names for the servers: the name of each stands at its place.
    pub fn renamed(&self, names: &[ServerId; 3]) -> Self {
        let name = |id: ServerId| names[index(id)];
        let mut next = *self;
        for beginning in next.epochs.iter_mut().flatten() {
            beginning.leader = name(beginning.leader);
        }
        for (id, (server_ghost, proposal)) in SERVERS
            .into_iter()
            .zip(self.servers.iter().zip(&self.proposals))
        {
            *next.server_ghost_mut(name(id)) = *server_ghost;
            next.proposals[index(name(id))] = proposal.map(|proposal| EpochProposal {
                promised_by: proposal.promised_by.iter().map(name).collect(),
                ..proposal
            });
        }
        next
    }
}

/// Whether those of whom something is true are a quorum.
pub fn is_quorum(is_it: impl Fn(ServerId) -> bool) -> bool {
    let servers = SERVERS.into_iter().filter(|id| is_it(*id));
    servers.count() * 2 > SERVERS.len()
}

/// Who votes.
pub fn membership() -> Membership {
    Membership::majority(SERVERS.into_iter().collect())
}
