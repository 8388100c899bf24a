//! Tests of invariants against hand-made disks.
//!
//! `check mutants` shows that each invariant can fail. These tests cover conditions that a mutant
//! violates only together with other conditions.

use crate::cluster::{Cluster, config, s, z};
use keepright_properties::Writes;
use keepright_properties::invariants::{self, Ensemble, Record};
use keepright_types::persistent::Vector;
use keepright_types::{Epoch, ServerId};
use keepright_zab::{Entry, History, Snapshot, Storage, Zab};

/// Evaluates the invariant with this id.
fn holds(id: &str, ensemble: &Ensemble<'_, Writes>) -> bool {
    let invariant = invariants::all().into_iter().find(|known| known.id == id);
    invariant.expect("the id is known").holds(ensemble)
}

/// Evaluates an invariant for stopped servers with these disks.
fn holds_for_disks(id: &str, disks: &[Storage<Writes>]) -> bool {
    let zab = Zab::new(config(3, 0));
    let servers = (1..).map(ServerId).zip(disks);
    let servers: Vec<_> = servers
        .map(|(id, disk)| invariants::Server {
            id,
            disk,
            state: None,
        })
        .collect();
    holds(
        id,
        &Ensemble {
            zab: &zab,
            servers: &servers,
            record: &Record::default(),
        },
    )
}

/// Returns the disk of a server that has adopted `epoch`. Each transaction is given as epoch,
/// counter and content.
fn adopted(epoch: u32, transactions: &[(u32, u32, u8)]) -> Storage<Writes> {
    let mut disk = Storage::<Writes> {
        accepted_epoch: Epoch(epoch),
        current_epoch: Epoch(epoch),
        ..Storage::default()
    };
    for (epoch, counter, number) in transactions {
        disk.history.append(z(*epoch, *counter), *number);
    }
    disk
}

#[test]
fn acknowledged_transaction_must_be_on_disk_until_a_later_promise() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    assert!(cluster.write(1));
    cluster.until("all servers have delivered everything", Cluster::converged);
    cluster.run_ms(500);
    let leader = cluster.leader().expect("there is a leader");
    let held = |change: fn(&mut Storage<Writes>)| {
        let nodes = &cluster.nodes;
        let disks = nodes.iter().map(|(id, node)| {
            let mut disk = node.disk.clone();
            if *id != leader {
                change(&mut disk);
            }
            (*id, disk)
        });
        let disks: Vec<_> = disks.collect();
        let servers = disks.iter().map(|(id, disk)| invariants::Server {
            id: *id,
            disk,
            state: nodes[id].state.as_ref(),
        });
        holds(
            "acknowledged_is_held",
            &Ensemble {
                zab: &cluster.zab,
                servers: &servers.collect::<Vec<_>>(),
                record: &Record::default(),
            },
        )
    };
    assert!(held(|_| ()));
    assert!(!held(|disk| disk.history = History::default()));
    assert!(held(|disk| {
        disk.history = History::default();
        disk.accepted_epoch = Epoch(disk.accepted_epoch.0 + 1);
    }));
    assert!(!held(|disk| disk.current_epoch = Epoch(0)));
}

#[test]
fn forked_histories_of_one_epoch_are_inconsistent_without_a_leader() {
    let consistent = |one, other| holds_for_disks("history_consistency", &[one, other]);
    let short = || adopted(2, &[(1, 1, 7)]);
    let long = || adopted(2, &[(1, 1, 7), (2, 1, 8)]);
    assert!(consistent(short(), long()));
    assert!(consistent(long(), short()));
    assert!(consistent(long(), long()));
    assert!(!consistent(long(), adopted(2, &[(1, 1, 7), (2, 1, 9)])));
    assert!(!consistent(short(), adopted(2, &[(1, 1, 6)])));
    let of_next = adopted(3, &[(1, 1, 6)]);
    assert!(consistent(short(), of_next), "the epochs differ");
}

/// These invariants skip comparisons whose results are implied. That must hide no violation.
#[test]
fn gaps_forks_and_repetitions_in_delivered_transactions_are_violations() {
    const PREFIX: &str = "prefix_consistency";
    const AGREEMENT: &str = "agreement";
    const TOTAL: &str = "total_order";
    const LOCAL: &str = "local_primary_order";
    const IDENTIFIED: &str = "history_identified";
    const ALL: [&str; 5] = [PREFIX, AGREEMENT, TOTAL, LOCAL, IDENTIFIED];
    // The two digits of a transaction are its epoch and its counter.
    let entry = |&txn: &u8| Entry {
        zxid: z(u32::from(txn / 10), u32::from(txn % 10)),
        txn,
    };
    let violated = |delivered: [&[u8]; 3]| {
        let mut cluster = Cluster::new(config(3, 0));
        cluster.record.proposed = [11, 12, 13, 21, 22].iter().map(entry).collect();
        cluster.violated = Some(Default::default());
        for (id, transactions) in (1..).zip(delivered) {
            // Only a snapshot can hold transactions in a wrong order.
            let zxid = z(2, 2);
            let state = transactions.iter().map(entry).collect();
            let history = History::from_parts(zxid, Vector::new(), Snapshot { zxid, state });
            *cluster.disk_mut(s(id)) = Storage {
                history: history.expect("the parts are consistent"),
                ..adopted(2, &[])
            };
        }
        cluster.start_all();
        let violated = cluster.violated.expect("violations are collected");
        Vec::from_iter(ALL.into_iter().filter(|id| violated.contains(id)))
    };
    assert!(violated([&[11], &[11, 12, 21], &[11, 12]]).is_empty());
    assert_eq!(violated([&[11, 12], &[11], &[11, 21]]), [PREFIX, AGREEMENT]);
    assert_eq!(
        violated([&[11], &[11, 12, 21], &[11, 21]]),
        [PREFIX, TOTAL, IDENTIFIED]
    );
    assert_eq!(violated([&[11, 12, 11]; 3]), [TOTAL]);
    for gap in [&[12][..], &[11, 13], &[11, 22], &[21, 12]] {
        assert_eq!(violated([gap; 3]), [LOCAL], "{gap:?}");
    }
}
