//! Fixtures for the unit tests of this crate.

use crate::{Broadcast, Fitness, PeerRole, StateSummary, Status, StepOutcome};
use crate::{Change, Config, EpochRecord, History, Message, Msg, Out, Payload, State, Step, Zab};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::small::VecMap;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use stateright::actor::{Actor, Command};
use std::borrow::Cow;

/// A payload whose transactions are numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Numbers;

/// The transaction that proposes servers 1 to 3 as the voters.
pub const PROPOSE_123: u8 = 100;
/// The transaction that proposes server 9 as the only voter.
pub const PROPOSE_9: u8 = 101;
/// The transaction that activates the proposed membership.
pub const ACTIVATE: u8 = 102;

/// The role of a peer without a vote.
pub const LOOKING: PeerRole = PeerRole::Looking(None);
/// The role of a peer that has won its first election.
pub const LEADING: PeerRole = PeerRole::Leading { after: Epoch(0) };

impl Payload for Numbers {
    type Txn = u8;
    type Snapshot = u8;

    fn change(txn: &u8) -> Option<Change> {
        match *txn {
            PROPOSE_123 => Some(Change::Propose(Membership::majority(set(&[1, 2, 3])))),
            PROPOSE_9 => Some(Change::Propose(Membership::majority(set(&[9])))),
            ACTIVATE => Some(Change::Activate),
            _ => None,
        }
    }

    fn noop() -> Option<u8> {
        Some(0)
    }
}

/// Server 1, with everything that a [`Step`] needs.
pub struct TestServer {
    pub zab: Zab<Numbers>,
    pub state: Cow<'static, State<Numbers>>,
    /// The commands of the latest step.
    pub out: Out<Numbers>,
}

impl TestServer {
    /// Starts the server with an empty history, as one of three voters.
    pub fn new() -> Self {
        let zab = Zab::new(
            Config::new(Membership::majority(set(&[1, 2, 3]))).without(crate::Feature::ALL),
        );
        let mut out = Out::new();
        let state = Cow::Owned(zab.on_start(ServerId(1).into(), &None, &mut out));
        Self { zab, state, out }
    }

    /// Begins a new step.
    pub fn step(&mut self) -> Step<'_, 'static, Numbers> {
        self.out = Out::new();
        Step::new(&self.zab, ServerId(1), &mut self.state, &mut self.out)
    }

    /// Runs a complete step with an input from `source`, including the rules of the election.
    pub fn handle(&mut self, source: u64, msg: Msg<Numbers>) -> StepOutcome {
        self.out = Out::new();
        let [me, source] = [1, source].map(|id| ServerId(id).into());
        self.zab
            .handle(me, &mut self.state, source, msg, &mut self.out)
    }

    /// Delivers the status of a peer that is able to lead.
    pub fn receive_status(
        &mut self,
        peer: u64,
        role: PeerRole,
        is_serving: bool,
        history: StateSummary,
    ) {
        let mut status = Status {
            facts: self.zab.facts(&Self::new().state),
            fitness: Fitness::Able,
            role,
            is_serving,
            ..Status::default()
        };
        status.facts.history = history;
        let _ = self.handle(peer, Msg::Peer(Message::Status(status.into())));
    }

    /// Returns the messages that the latest step sent.
    pub fn sent(&self) -> impl Iterator<Item = &Message<Numbers>> {
        self.out.iter().filter_map(|command| match command {
            Command::Send(_, Msg::Peer(message)) => Some(message),
            _ => None,
        })
    }
}

pub fn set(ids: &[u64]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

/// Returns the zxid of epoch 1 with this counter.
pub fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

/// Returns a history with these transactions in epoch 1.
pub fn history(numbers: &[u8]) -> History<Numbers> {
    let mut history = History::default();
    for (counter, number) in (1..).zip(numbers) {
        history.append(at(counter), *number);
    }
    history
}

/// Returns the stage of a leader that has established epoch 1 with an empty history.
pub fn broadcast() -> Broadcast {
    Broadcast {
        epoch: Epoch(1),
        initial: Zxid::ZERO,
        acked: VecMap::new(),
        progress: VecMap::new(),
        recovering: VecMap::new(),
        incarnations: VecMap::new(),
        unconfirmed: Default::default(),
        established: true,
        disks_changed_after: None,
    }
}

/// Returns the record of an epoch that server 1 started after the zxid `after`.
pub fn record(epoch: u32, after: Zxid) -> EpochRecord {
    EpochRecord {
        epoch: Epoch(epoch),
        id: EpochId {
            leader: ServerId(1),
            incarnation: 7,
        },
        after,
    }
}
