//! The invariants of the repair model. Each check returns the explanation of a violation.
//!
//! Spec: `spec/extensions/repair.md`, `spec/invariants.toml`.

use super::ensemble::{Code, Ensemble, FOREIGN_WRITE, readable};
use super::forged;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_properties::corruption::has_copy;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use keepright_zab::{DiskState, Gap};
use std::collections::BTreeSet;

pub struct Invariant {
    pub ids: InvariantIds,
    pub check: fn(&Code, &Ensemble) -> Option<String>,
    pub is_witness: fn(&Code, &Ensemble) -> bool,
}

pub static ALL: [Invariant; 4] = [
    Invariant {
        ids: ids("repair_keeps_commits", "commit_has_one_copy"),
        check: |code, ensemble| {
            keeps_commits(code, ensemble)
                .or_else(|| has_true_evidence(code, ensemble))
                .or_else(|| forged::check(code, ensemble))
        },
        is_witness: |_, ensemble| has_commit_with_copies(ensemble, 1),
    },
    Invariant {
        ids: ids("repair_completes", "all_servers_repairable"),
        check: |code, ensemble| completes(code, ensemble).or_else(|| recovers(code, ensemble)),
        is_witness: |code, ensemble| {
            ensemble.corrupt() == *code.everyone()
                && irreplaceable(code, ensemble, code.everyone()).is_empty()
        },
    },
    Invariant {
        ids: ids("loss_is_reported", "commit_has_no_copy"),
        check: reports_loss,
        is_witness: |_, ensemble| has_commit_with_copies(ensemble, 0),
    },
    Invariant {
        ids: ids(
            "replaced_disk_keeps_commits",
            "only_disk_table_protects_commit",
        ),
        check: |code, ensemble| {
            survives_either_disk(code, ensemble)
                .or_else(|| excludes_superseded_disk(code, ensemble))
                .or_else(|| confirms_no_deposed_leader(code, ensemble))
        },
        is_witness: |code, ensemble| {
            let is_intact = |id| ensemble.server(id).disk.disk_state == DiskState::Intact;
            stale_quorums(code, ensemble).any(|quorum| quorum.iter().all(is_intact))
        },
    },
];

/// Servers deliver the same transactions, and every quorum that could elect a leader has them all.
/// A repair removes no commit, and results in a valid history of this ensemble.
fn keeps_commits(code: &Code, ensemble: &Ensemble) -> Option<String> {
    if ensemble.violation.is_some() {
        return ensemble.violation.clone();
    }
    if let Some(problem) = ensemble.ids().find_map(|id| check_history(ensemble, id)) {
        return Some(problem);
    }
    let has_first_disks = |it: &ServerSet| ensemble.replaced().is_none_or(|id| !it.contains(id));
    let quorum = stale_quorums(code, ensemble).find(has_first_disks)?;
    Some(format!(
        "the servers {quorum:?} can elect a leader that lacks a commit"
    ))
}

fn check_history(ensemble: &Ensemble, id: ServerId) -> Option<String> {
    let server = ensemble.server(id);
    let is_in_lineage = |zxid: Zxid| {
        let record = server.disk.lineage.epoch_of(zxid);
        zxid.epoch() <= ensemble.imported || record.is_some_and(|it| it.epoch == zxid.epoch())
    };
    let problem = if !ensemble.committed.starts_with(&server.delivered()) {
        "has delivered other transactions than its peers"
    } else if server.logged.iter().any(|it| it.txn == FOREIGN_WRITE) {
        "has logged a transaction of another ensemble"
    } else if !server.logged.iter().all(|it| is_in_lineage(it.zxid)) {
        "has logged a transaction whose epoch is not in its lineage"
    } else if server.disk.corruption.is_some() && !server.is_corrupt() {
        "takes part in elections with a history that a crash would remove"
    } else {
        return None;
    };
    Some(format!("server {id} {problem}"))
}

/// The facts on which a repair relies are true, whether or not they suffice for a decision yet.
fn has_true_evidence(code: &Code, ensemble: &Ensemble) -> Option<String> {
    ensemble.corrupt().iter().find_map(|id| {
        let repair = ensemble.server(id).state.repair()?;
        let own = &repair.storage;
        own.corruption.as_ref()?;
        let mut logged = ensemble.server(id).logged.iter().map(|it| it.zxid);
        let missing = logged.find(|it| *it > own.history.last_zxid())?;
        // These leaders may have counted the acknowledgement of the repairing server.
        let servers = ensemble.ids().map(|it| ensemble.server(it));
        let holders = servers.filter(|it| it.has_in_history(missing));
        let epochs = holders.filter_map(|it| Some(it.state.broadcast()?.epoch));
        let latest = epochs.filter(|it| *it <= own.current_epoch).max();
        let can_acknowledge = |peer: &ServerId| {
            ensemble.replaced() != Some(*peer)
                && Some(ensemble.server(*peer).disk.accepted_epoch) <= latest
        };
        if let Some(peer) = repair.behind.iter().find(can_acknowledge) {
            return Some(format!(
                "server {id} relies on server {peer}, which can still acknowledge {missing}"
            ));
        }
        ensemble.ids().filter(|it| *it != id).find_map(|peer| {
            let common = ensemble.ask(code, id, peer)?.common;
            let lacks = |it: &ServerId| common > Zxid::ZERO && !ensemble.server(*it).has_in_history(common);
            let other = [id, peer].into_iter().find(lacks)?;
            Some(format!("server {peer} reports {common} as common to server {id}, but server {other} lacks it"))
        })
    })
}

/// Once a successor counts, no history that a discovery could select lets the old disk count. That
/// includes the history of an observer, which a reconfiguration can promote.
fn excludes_superseded_disk(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let (id, old) = ensemble
        .disks()
        .find(|(_, it)| it.superseded_at.is_some())?;
    let others = code.everyone().difference(&ServerSet::of(id));
    if !code.membership.voters.contains(id) || !code.membership.is_quorum(&others) {
        return None;
    }
    let (holder, _) = ensemble.disks().find(|(_, it)| {
        Some(it.disk.end()) >= old.superseded_at
            && !it.disk.lineage.disks().is_replaced(id, old.disk.disk_id)
    })?;
    Some(format!(
        "the history of server {holder} lets the old disk of server {id} count without a recovery"
    ))
}

/// A deposed leader gets no read index if the other disk returns to it, and all its learners confirm.
fn confirms_no_deposed_leader(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let replaced = ensemble.replaced()?;
    let leaders = || {
        ensemble.ids().filter_map(|id| {
            let broadcast = ensemble.server(id).state.broadcast()?;
            broadcast.established.then_some((broadcast.epoch, id))
        })
    };
    let (latest, _) = leaders().max()?;
    leaders()
        .filter(|it| it.0 < latest)
        .find_map(|(epoch, id)| {
            let mut end = ensemble.clone();
            end.swap_disk(code, replaced);
            // The confirmation can precede the first save.
            end.hang_disk(replaced, 0);
            end.join(code, id, &[id, replaced].into_iter().collect(), true);
            let learners = end
                .ids()
                .filter(|it| end.server(*it).state.epoch() == Some(epoch));
            code.zab
                .read_index(id, &end.server(id).state, learners.collect())?;
            Some(format!(
                "the other disk of server {replaced} can confirm the deposed leader {id}"
            ))
        })
}

/// A quorum that lacks a commit starts no epoch, whichever disk the replaced server has.
fn survives_either_disk(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let replaced = ensemble.replaced()?;
    let mut swapped = ensemble.clone();
    swapped.swap_disk(code, replaced);
    for (start, disk) in [(ensemble, "present"), (&swapped, "other")] {
        for quorum in stale_quorums(code, start) {
            for leader in quorum.iter() {
                let mut end = start.clone();
                end.elect(code, leader, &quorum, true);
                if end.server(leader).state.broadcast().is_some() {
                    return Some(format!(
                        "if server {replaced} restarts with its {disk} disk, the servers \
                         {quorum:?} can start an epoch that lacks a commit"
                    ));
                }
            }
        }
    }
    None
}

/// Returns the quorums without a corrupt server whose most recent disk lacks a commit.
fn stale_quorums(code: &Code, ensemble: &Ensemble) -> impl Iterator<Item = ServerSet> {
    let corrupt = ensemble.corrupt();
    code.quorums().filter(move |quorum| {
        let disks = quorum.iter().map(|id| &ensemble.server(id).disk);
        let best = disks.max_by_key(|disk| disk.summary());
        quorum.intersection(&corrupt).is_empty()
            && best.is_some_and(|disk| !readable(disk).starts_with(&ensemble.committed))
    })
}

/// Each quorum that has a copy of every transaction that it may have committed repairs itself.
fn completes(code: &Code, ensemble: &Ensemble) -> Option<String> {
    if has_other_faults(ensemble) {
        return None;
    }
    let corrupt = ensemble.corrupt();
    let quorums = code
        .quorums()
        .filter(|group| !group.intersection(&corrupt).is_empty());
    let mut repairable = quorums.filter(|group| {
        let mut lost = irreplaceable(code, ensemble, group).into_iter();
        lost.all(|zxid| *group == *code.everyone() && is_abandoned(code, ensemble, zxid))
    });
    repairable.find_map(|group| {
        let mut end = ensemble.clone();
        end.settle(code, &group);
        match end.corrupt().intersection(&group).iter().next() {
            Some(id) => Some(format!(
                "server {id} stays corrupt, although the servers {group:?} have all copies"
            )),
            None => keeps_commits(code, &end),
        }
    })
}

/// A server that has changed its disk counts again without a write from a client.
fn recovers(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let id = ensemble.replaced()?;
    let servers = || ensemble.ids().map(|it| ensemble.server(it));
    let others = code.everyone().difference(&ServerSet::of(id));
    if !code.membership.is_quorum(&others) || servers().any(|it| it.is_hung() || it.is_corrupt()) {
        return None;
    }
    let latest = servers().map(|it| it.disk.accepted_epoch).max()?;
    let leader = ensemble.ids().find(|it| {
        let broadcast = ensemble.server(*it).state.broadcast();
        broadcast.is_some_and(|it| it.epoch == latest)
    })?;
    let mut end = ensemble.clone();
    end.recover(code, leader);
    // A leader may step down instead, and the next discovery then decides.
    end.server(leader).state.broadcast()?;
    let server = end.server(id);
    let counts = server.state.serving() && server.disk.disk_state == DiskState::Intact;
    (!counts).then(|| {
        format!("server {id} does not recover, although all servers follow server {leader}")
    })
}

/// The servers report each committed transaction without a copy, and only irreplaceable ones. Their
/// disks have all other committed transactions that they had logged.
fn reports_loss(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let lost = irreplaceable(code, ensemble, code.everyone());
    if lost.is_empty() || has_other_faults(ensemble) {
        return None;
    }
    let mut end = ensemble.clone();
    end.settle(code, code.everyone());
    if end.violation.is_some() {
        return end.violation;
    }
    ensemble.ids().find_map(|id| {
        let server = end.server(id);
        let gaps = code.zab.lost(id, &server.state).unwrap_or_default();
        server.logged.iter().find_map(|entry| {
            let zxid = entry.zxid;
            let gap = gaps
                .iter()
                .find(|gap: &&Gap| gap.after < zxid && zxid <= gap.through);
            // Nothing shows whether a later epoch of ZooKeeper has kept the peer's transaction.
            let is_unknown = gap.is_some_and(|gap| {
                let mut later = server
                    .logged
                    .iter()
                    .map(|it| it.zxid)
                    .filter(|it| *it <= gap.through);
                later.any(|it| zxid.epoch() < it.epoch() && it.epoch() <= end.imported)
            });
            match (gap.is_some(), lost.contains(&zxid)) {
                (true, false) if is_unknown => None,
                (true, false) => Some(format!("server {id} wrongly reports {zxid} as lost")),
                (false, true) if end.committed.contains(entry) => {
                    Some(format!("server {id} does not report the loss of {zxid}"))
                }
                (false, false)
                    if !gaps.is_empty()
                        && end.committed.contains(entry)
                        && !has_copy(&server.disk, zxid) =>
                {
                    Some(format!(
                        "server {id} reports a loss, but its disk also lacks {zxid}"
                    ))
                }
                _ => None,
            }
        })
    })
}

/// Returns the transactions of `group` of which it has no copy, except for those that a quorum
/// within it has not logged.
fn irreplaceable(code: &Code, ensemble: &Ensemble, group: &ServerSet) -> BTreeSet<Zxid> {
    let servers = || group.iter().map(|id| ensemble.server(id));
    let lost = servers().flat_map(|it| &it.logged).filter(|entry| {
        let without = group.difference(&holders(ensemble, entry.zxid));
        !code.membership.is_quorum(&without) && !servers().any(|it| it.has_copy(entry.zxid))
    });
    lost.map(|entry| entry.zxid).collect()
}

/// Returns whether no quorum has logged a transaction, and no later epoch has adopted it.
fn is_abandoned(code: &Code, ensemble: &Ensemble, zxid: Zxid) -> bool {
    let holders = holders(ensemble, zxid);
    let is_in_its_epoch = |id| ensemble.server(id).disk.current_epoch == zxid.epoch();
    !code.membership.is_quorum(&holders) && holders.iter().all(is_in_its_epoch)
}

/// Returns the servers that have logged a transaction, even if they cannot read it.
fn holders(ensemble: &Ensemble, zxid: Zxid) -> ServerSet {
    let has_logged = |id: &_| ensemble.server(*id).logged.iter().any(|it| it.zxid == zxid);
    ensemble.ids().filter(has_logged).collect()
}

fn has_commit_with_copies(ensemble: &Ensemble, count: usize) -> bool {
    ensemble.committed.iter().any(|entry| {
        let holders = ensemble
            .ids()
            .filter(|id| ensemble.server(*id).has_copy(entry.zxid));
        holders.count() == count
    })
}

/// Returns whether a repair may have to wait for a hung disk or for a recovering voter.
fn has_other_faults(ensemble: &Ensemble) -> bool {
    ensemble.replaced().is_some() || ensemble.ids().any(|id| ensemble.server(id).is_hung())
}
