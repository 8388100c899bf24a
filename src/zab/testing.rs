//! An actor and its parts, for the unit tests of this crate.

use crate::{Change, Config, EpochRecord, History, Out, Payload, State, Zab};
use stateright::actor::Actor;
use types::quorum::{Membership, ServerSet};
use types::{Epoch, EpochId, ServerId, Zxid};

/// Numbers are replicated.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Numbers;

/// It proposes server 1 to 3 as the voters.
pub const ALL: u8 = 100;
/// It proposes server 9 as the only voter.
pub const ANOTHER: u8 = 101;
/// It puts in force what was proposed.
pub const IN_FORCE: u8 = 102;

impl Payload for Numbers {
    type Txn = u8;
    type Snapshot = u8;

    fn change(txn: &u8) -> Option<Change> {
        match *txn {
            ALL => Some(Change::Propose(Membership::majority(set(&[1, 2, 3])))),
            ANOTHER => Some(Change::Propose(Membership::majority(set(&[9])))),
            IN_FORCE => Some(Change::Activate),
            _ => None,
        }
    }

    fn noop() -> Option<u8> {
        Some(0)
    }
}

pub fn set(ids: &[u8]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

/// Server 1 of three, which has just started.
pub fn started() -> (Zab<Numbers>, State<Numbers>) {
    let zab = Zab::new(Config::new(Membership::majority(set(&[1, 2, 3]))));
    let state = zab.on_start(ServerId(1).into(), &None, &mut Out::new());
    (zab, state)
}

/// The transaction of epoch 1 with this counter.
pub fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

/// A history of these transactions of epoch 1.
pub fn history(numbers: &[u8]) -> History<Numbers> {
    let mut history = History::default();
    for (counter, number) in (1..).zip(numbers) {
        history.append(at(counter), *number);
    }
    history
}

/// An epoch that these have begun, where a history ended at `after`.
pub fn term(epoch: u32, after: Zxid, voters: &[u8]) -> EpochRecord {
    let name = EpochId {
        leader: ServerId(1),
        incarnation: 7,
    };
    EpochRecord {
        epoch: Epoch(epoch),
        id: name,
        after,
        voters: set(voters),
    }
}
