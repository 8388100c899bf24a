//! Fixtures for the unit tests of this crate.

use types::quorum::{Membership, ServerSet};
use types::{Epoch, EpochId, ServerId, Zxid};
use zab::{Change, EpochRecord, History, Payload};

/// A payload whose transactions are numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Numbers;

/// The transaction that proposes server 9 as the only voter.
pub const PROPOSE_9: u8 = 101;
/// The transaction that activates the proposed membership.
pub const ACTIVATE: u8 = 102;

impl Payload for Numbers {
    type Txn = u8;
    type Snapshot = u8;

    fn change(txn: &u8) -> Option<Change> {
        match *txn {
            PROPOSE_9 => Some(Change::Propose(Membership::majority(set(&[9])))),
            ACTIVATE => Some(Change::Activate),
            _ => None,
        }
    }
}

pub fn set(ids: &[u8]) -> ServerSet {
    ids.iter().copied().map(|id| ServerId(id.into())).collect()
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

/// Returns the record of an epoch that server 1 started after the zxid `after`.
pub fn record(epoch: u32, after: Zxid, voters: &[u8]) -> EpochRecord {
    EpochRecord {
        epoch: Epoch(epoch),
        id: EpochId {
            leader: ServerId(1),
            incarnation: 7,
        },
        after,
        voters: set(voters),
    }
}
