//! The invariants of the repair model. Each check returns the explanation of a violation.
//!
//! Spec: `spec/extensions/repair.md`, `spec/invariants.toml`.

use super::ensemble::{Code, Ensemble, SERVERS};
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_properties::corruption::has_copy;
use keepright_types::Zxid;
use keepright_types::quorum::ServerSet;
use keepright_zab::Gap;
use std::collections::BTreeSet;

pub struct Invariant {
    pub ids: InvariantIds,
    pub check: fn(&Code, &Ensemble) -> Option<String>,
    pub is_witness: fn(&Code, &Ensemble) -> bool,
}

pub static ALL: [Invariant; 3] = [
    Invariant {
        ids: ids("repair_keeps_commits", "commit_has_one_copy"),
        check: keeps_commits,
        is_witness: |_, ensemble| has_commit_with_copies(ensemble, 1),
    },
    Invariant {
        ids: ids("repair_completes", "all_servers_repairable"),
        check: completes,
        is_witness: |code, ensemble| {
            ensemble.corrupt() == everyone()
                && irreplaceable(code, ensemble, &everyone()).is_empty()
        },
    },
    Invariant {
        ids: ids("loss_is_reported", "commit_has_no_copy"),
        check: reports_loss,
        is_witness: |_, ensemble| has_commit_with_copies(ensemble, 0),
    },
];

/// Servers deliver the same transactions, and every quorum that could elect a leader has them all.
fn keeps_commits(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let committed = &ensemble.committed;
    for id in SERVERS {
        if !committed.starts_with(&ensemble.server(id).delivered()) {
            return Some(format!(
                "server {id} has delivered other transactions than its peers"
            ));
        }
    }
    let corrupt = ensemble.corrupt();
    let mut quorums = code
        .quorums()
        .filter(|group| group.intersection(&corrupt).is_empty());
    quorums.find_map(|quorum| {
        let best = quorum
            .iter()
            .max_by_key(|id| ensemble.server(*id).state.summary())?;
        let last = committed.last()?.zxid;
        (!ensemble.server(best).history().starts_with(committed)).then(|| {
            format!("the servers {quorum:?} can elect a leader that lacks commits up to {last}")
        })
    })
}

/// Each quorum that has a copy of every transaction that it may have committed repairs itself.
fn completes(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let corrupt = ensemble.corrupt();
    let quorums = code
        .quorums()
        .filter(|group| !group.intersection(&corrupt).is_empty());
    let mut repairable = quorums.filter(|group| {
        let mut lost = irreplaceable(code, ensemble, group).into_iter();
        lost.all(|zxid| *group == everyone() && is_abandoned(code, ensemble, zxid))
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

/// The servers report each committed transaction without a copy, and only irreplaceable ones. Their
/// disks have all other committed transactions that they had logged.
fn reports_loss(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let lost = irreplaceable(code, ensemble, &everyone());
    if lost.is_empty() {
        return None;
    }
    let mut end = ensemble.clone();
    end.settle(code, &everyone());
    SERVERS.into_iter().find_map(|id| {
        let server = end.server(id);
        let gaps = code.zab.lost(id, &server.state).unwrap_or_default();
        server.logged.iter().find_map(|entry| {
            let zxid = entry.zxid;
            let is_reported = gaps
                .iter()
                .any(|gap: &Gap| gap.after < zxid && zxid <= gap.through);
            match (is_reported, lost.contains(&zxid)) {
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
    SERVERS.into_iter().filter(has_logged).collect()
}

fn has_commit_with_copies(ensemble: &Ensemble, count: usize) -> bool {
    ensemble.committed.iter().any(|entry| {
        let holders = SERVERS
            .iter()
            .filter(|id| ensemble.server(**id).has_copy(entry.zxid));
        holders.count() == count
    })
}

fn everyone() -> ServerSet {
    SERVERS.into_iter().collect()
}
