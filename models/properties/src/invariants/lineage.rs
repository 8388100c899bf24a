//! The invariants for the identity of ensembles and histories.
//!
//! Spec: `spec/extensions/lineage.md`, `spec/extensions/bootstrap.md`.

use super::{Ensemble, Recorded, Verdict, Violation, entry, history, unless_flagged, whole};
use keepright_types::{ServerId, Zxid};
use keepright_zab::{DiskState, EnsembleId, Payload, Search, State, Storage};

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

/// Invariant: while a server serves clients, every server that has data belongs to its ensemble.
/// This also covers a server of the first ensemble that is down or has no quorum.
pub fn one_ensemble_serves<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running().filter(|(_, state)| state.serving()) {
        let ours = state.storage().lineage.ensemble();
        for (other, storage, location) in e.stored().filter(|(_, it, _)| proves_an_ensemble(it)) {
            let theirs = storage.lineage.ensemble();
            // Data from ZooKeeper gets its id when it first joins an epoch.
            let is_imported = theirs == EnsembleId::NONE && storage.lineage.last().is_none();
            let is_same = ours == theirs || is_imported;
            ensure!(
                is_same,
                "server {id} serves the ensemble that began with epoch {} ({}); server {other} has \
                 {} {location}, from the ensemble that began with epoch {} ({})",
                ours.epoch,
                ours.founder,
                history(storage),
                theirs.epoch,
                theirs.founder
            );
        }
    }
    Ok(())
}

/// Returns whether a storage has a transaction or has seen an established epoch. The invariant must
/// not rely on the protocol's own function for that.
fn proves_an_ensemble<P: Recorded>(storage: &Storage<P>) -> bool {
    let was_established = storage.disk_state == DiskState::Intact && storage.current_epoch.0 > 0;
    was_established || whole(storage).next().is_some()
}

/// Witness: an empty server has found an existing ensemble.
pub fn ensemble_found<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running()
        .any(|(_, state)| matches!(state.search(), Some(Search::Found(_))))
}

/// Invariant: no server rejects a peer as diverged, and no lineage gives a reason to. This holds in
/// the models in which no server writes outside its ensemble.
pub fn member_never_rejected<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, storage, location) in e.stored() {
        let last = storage.history.last_zxid();
        let recorded = storage.lineage.epoch_of(last).map(|it| it.epoch);
        if let Some(epoch) = recorded.filter(|it| *it != last.epoch()) {
            return Err(Violation(format!(
                "server {id} has {} {location}, but its lineage assigns {last} to epoch {epoch}",
                history(storage)
            )));
        }
    }
    for (id, state) in e.running() {
        if let Some((peer, diverged)) = state.diverged().iter().next() {
            let reason = diverged.divergence.clone();
            return Err(Violation(format!(
                "server {id} has rejected server {peer}: {reason}"
            )));
        }
    }
    Ok(())
}

/// Witness: a server follows a leader that has forgotten its last epoch or a later one.
pub fn member_missed_forgotten_epoch<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().any(|(leader, state, _)| {
        let lineage = &state.storage().lineage;
        e.running().any(|(_, other)| {
            let last = other.summary().last_zxid;
            let mut records = lineage.records().iter();
            let has_gap_after = |it: &keepright_zab::EpochRecord| {
                last <= it.after
                    && lineage
                        .epoch_of(it.after)
                        .is_none_or(|own| own.epoch < it.after.epoch())
            };
            other.following() == Some(leader) && Zxid::ZERO < last && records.any(has_gap_after)
        })
    })
}

/// Invariant: a recovering voter counts again only after the commit of a transaction that the leader
/// proposed after that voter had caught up.
pub fn recovery_needs_a_later_commit<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    unless_flagged(e.record.readmitted_early)
}

/// Witness: a recovering voter has caught up, and waits for a later commit.
pub fn recovering_voter_caught_up<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    let mut broadcasts = e.running().filter_map(|(_, state)| state.broadcast());
    broadcasts.any(|it| it.recovering.values().any(|at| *at < Zxid(u64::MAX)))
}

/// Returns a recovering voter that this step of a leader counts again too early, or for which it
/// would accept the commit of an earlier proposal. The zxid is the last such proposal.
pub(super) fn readmitted_early<P: Payload>(
    before: &State<P>,
    after: &State<P>,
) -> Option<(ServerId, Zxid)> {
    let old = before.broadcast()?;
    let new = after.broadcast().filter(|it| it.epoch == old.epoch)?;
    old.recovering.iter().find_map(|(id, caught_up_at)| {
        // A voter that had not caught up can have done so only in this step.
        let earlier = before.storage().history.last_zxid().min(*caught_up_at);
        let is_early = match new.recovering.get(id) {
            Some(recorded) => *recorded < earlier,
            None => after.committed() <= earlier,
        };
        is_early.then_some((*id, earlier))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Writes;
    use crate::invariants::{Record, Server};
    use crate::testing::{at, set};
    use keepright_types::quorum::Membership;
    use keepright_zab::{Config, Zab};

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
