//! The invariants of the repair model. Each check returns the explanation of a violation.
//!
//! Spec: `spec/extensions/repair.md`, `spec/invariants.toml`.

use super::ensemble::{Code, Ensemble, SERVERS, groups};
use explore::checked::{InvariantIds, ids};
use std::collections::BTreeSet;
use types::Zxid;
use types::quorum::ServerSet;
use zab::Gap;

pub struct Invariant {
    pub ids: InvariantIds,
    pub check: fn(&Code, &Ensemble) -> Option<String>,
    pub is_witness: fn(&Ensemble) -> bool,
}

pub static ALL: [Invariant; 3] = [
    Invariant {
        ids: ids("repair_keeps_commits", "commit_has_one_copy"),
        check: keeps_commits,
        is_witness: |ensemble| has_commit_with_copies(ensemble, 1),
    },
    Invariant {
        ids: ids("repair_completes", "all_servers_repairable"),
        check: completes,
        is_witness: |ensemble| {
            ensemble.corrupt() == everyone() && irreplaceable(ensemble, &everyone()).is_empty()
        },
    },
    Invariant {
        ids: ids("loss_is_reported", "commit_has_no_copy"),
        check: reports_loss,
        is_witness: |ensemble| has_commit_with_copies(ensemble, 0),
    },
];

/// Servers deliver the same transactions, and every quorum that could elect a leader has them all.
fn keeps_commits(_: &Code, ensemble: &Ensemble) -> Option<String> {
    let committed = &ensemble.committed;
    for id in SERVERS {
        if !committed.starts_with(&ensemble.server(id).delivered()) {
            return Some(format!(
                "server {id} has delivered other transactions than its peers"
            ));
        }
    }
    let corrupt = ensemble.corrupt();
    let mut quorums = groups(2).filter(|group| group.intersection(&corrupt).is_empty());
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
    let quorums = groups(2).filter(|group| !group.intersection(&corrupt).is_empty());
    let mut repairable = quorums.filter(|group| irreplaceable(ensemble, group).is_empty());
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

/// The servers report each committed transaction without a copy, and only irreplaceable ones.
fn reports_loss(code: &Code, ensemble: &Ensemble) -> Option<String> {
    let lost = irreplaceable(ensemble, &everyone());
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
                _ => None,
            }
        })
    })
}

/// Returns the transactions of `group` of which it has no copy, except for those that a quorum within
/// it has not logged.
fn irreplaceable(ensemble: &Ensemble, group: &ServerSet) -> BTreeSet<Zxid> {
    let servers = || group.iter().map(|id| ensemble.server(id));
    let lost = servers().flat_map(|it| &it.logged).filter(|entry| {
        let without = servers().filter(|it| !it.logged.contains(entry));
        without.count() < 2 && !servers().any(|it| it.has_copy(entry.zxid))
    });
    lost.map(|entry| entry.zxid).collect()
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
