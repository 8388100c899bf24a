//! The payload of the Zab models, whose transactions are encoded in one byte.
//!
//! A client write is its number. A membership change has the high bit set and the low bit clear,
//! which no write number does.

use crate::Mutant;
use keepright_types::ServerId;
use keepright_types::persistent::Vector;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_zab::{Change, Config, Entry, Payload, Zab};

/// The payload that the models replicate: client writes, numbered from 1, and membership changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Writes;

impl Payload for Writes {
    type Txn = u8;
    type Snapshot = Vector<Entry<u8>>;

    fn describe(txn: &u8) -> String {
        name(*txn)
    }

    fn change(txn: &u8) -> Option<Change> {
        change(*txn)
    }

    fn activation() -> Option<u8> {
        Some(ACTIVATE)
    }

    fn noop() -> Option<u8> {
        Some(NOOP)
    }

    fn membership(snapshot: &Self::Snapshot) -> Option<Membership> {
        let is_proposal = |entry: &&Entry<u8>| is_change(entry.txn) && entry.txn != ACTIVATE;
        let last = snapshot.iter().rev().find(is_proposal)?;
        Some(Membership::majority(voters(last.txn)))
    }
}

/// This function is not generic, so the mutants are compiled for this payload once, and not again
/// in each crate that uses them.
impl Writes {
    /// Calls [`Mutant::actor`].
    pub fn actor(mutant: Mutant, config: Config) -> Zab<Self> {
        mutant.actor(config)
    }
}

/// The transaction that changes nothing.
pub const NOOP: u8 = 0;

/// The transaction that activates the proposed membership.
pub const ACTIVATE: u8 = 0x80;

/// Returns the transaction that proposes `voters`, whose ids must be 1 to 6.
pub fn proposing(voters: ServerSet) -> u8 {
    let bits = voters.iter().map(|sid| 1 << sid.0);
    bits.fold(ACTIVATE, |all, bit: u8| all | bit)
}

/// Returns whether a transaction is a membership change.
pub fn is_change(txn: u8) -> bool {
    txn & 0x81 == ACTIVATE // Bit 0 is clear because no server has id 0.
}

/// Decodes a membership change. Returns `None` for a client write.
pub fn change(txn: u8) -> Option<Change> {
    is_change(txn).then(|| match txn {
        ACTIVATE => Change::Activate,
        _ => Change::Propose(Membership::majority(voters(txn))),
    })
}

/// Returns the servers 1 to 6 whose bits are set in `txn`.
pub fn voters(txn: u8) -> ServerSet {
    let ids = (1..7u8).filter(|id| txn >> id & 1 == 1);
    ids.map(|id| ServerId(id.into())).collect()
}

/// Returns the name of a transaction in traces.
pub fn name(txn: u8) -> String {
    match txn {
        NOOP => "no-op".to_owned(),
        ACTIVATE => "activate".to_owned(),
        _ if is_change(txn) => {
            let ids = voters(txn).iter().map(|sid| sid.to_string());
            format!("voters({})", ids.collect::<Vec<_>>().join(","))
        }
        number => format!("w{number}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn membership_changes_are_distinct_from_writes() {
        let voters: ServerSet = [2, 3].map(ServerId).into_iter().collect();
        let proposal = proposing(voters.clone());
        let membership = Membership::majority(voters);
        assert_eq!(change(proposal), Some(Change::Propose(membership)));
        assert_eq!(change(ACTIVATE), Some(Change::Activate));
        assert_eq!(name(proposal), "voters(2,3)");
        for write in (0..=100).chain([u8::MAX]) {
            assert_eq!(change(write), None, "{}", name(write));
        }
    }
}
