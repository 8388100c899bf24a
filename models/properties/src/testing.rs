//! Fixtures for the unit tests of this crate.

use crate::Writes;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{EpochRecord, History};

pub fn set(ids: &[u8]) -> ServerSet {
    ids.iter().copied().map(|id| ServerId(id.into())).collect()
}

/// Returns the zxid of epoch 1 with this counter.
pub fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

/// Returns a history with these transactions in epoch 1.
pub fn history(numbers: &[u8]) -> History<Writes> {
    let mut history = History::default();
    for (counter, number) in (1..).zip(numbers) {
        history.append(at(counter), *number);
    }
    history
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
