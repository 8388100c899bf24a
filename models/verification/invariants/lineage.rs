//! The invariants for servers whose histories have diverged.
//!
//! Spec: `spec/10-lineage.md`.

use super::{Ensemble, Recorded, Verdict, entry, history, whole};

/// Invariant: a transaction that a server committed while it ran standalone stays in its history,
/// in memory and on disk. Only an operator may discard it.
pub fn standalone_writes_kept<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, write) in &e.record.alone {
        for (_, storage, _) in e.stored().filter(|(server, ..)| server == id) {
            let is_kept = whole(storage).any(|t| t == write);
            ensure!(
                is_kept,
                "server {id} committed {} while standalone, but now has {}",
                entry::<P>(write),
                history(storage)
            );
        }
    }
    Ok(())
}

/// Witness: a server has rejected a peer because their histories have diverged.
pub fn peer_rejected<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| !state.diverged().is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Writes;
    use crate::invariants::{Record, Server, Violation};
    use crate::testing::{at, set};
    use types::ServerId;
    use types::quorum::Membership;
    use zab::{Config, Storage, Zab};

    #[test]
    fn losing_a_later_standalone_write_is_a_violation() {
        let id = ServerId(1);
        let mut disk = Storage::<Writes>::default();
        disk.history.append(at(1), 1);
        disk.history.append(at(2), 2);
        let writes = disk.history.entries().iter();
        let record = Record {
            alone: writes.map(|write| (id, write.clone())).collect(),
            ..Record::default()
        };
        let check = |disk: &Storage<Writes>| {
            let state = None;
            let verdict = standalone_writes_kept(&Ensemble {
                zab: &Zab::new(Config::new(Membership::majority(set(&[1])))),
                servers: &[Server { id, disk, state }],
                record: &record,
            });
            verdict.map_err(|Violation(description)| description)
        };
        assert_eq!(check(&disk), Ok(()));
        disk.history.truncate(at(1));
        let lost = "server 1 committed 1.2=w2 while standalone, but now has [1.1=w1]";
        assert_eq!(check(&disk), Err(lost.to_owned()));
    }
}
