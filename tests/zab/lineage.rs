//! Tests of diverged histories and lost disks.
//!
//! Spec: `spec/extensions/lineage.md`.

use crate::cluster::{Cluster, config, s, voters, z};
use keepright_properties::transaction::NOOP;
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{
    Config, Difference, DiskState, Elections, Entry, EpochRecord, Lineage, Message, Msg, Storage,
};

/// Returns the storage with which server `id` starts for the first time.
fn new_disk(id: u64) -> Storage<Writes> {
    Storage {
        disk_state: DiskState::New,
        incarnation: id << 8,
        ..Storage::default()
    }
}

/// Creates an ensemble that uses epoch ids and whose disks are new.
fn ensemble(config: Config) -> Cluster {
    let mut cluster = Cluster::new(config);
    for id in cluster.ids() {
        *cluster.disk_mut(id) = new_disk(id.0);
    }
    // The tests prepare disks that the record knows nothing about, so invariants may fail.
    cluster.ignore_invariants();
    cluster
}

fn set(ids: &[u64]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

/// Appends an epoch of `leader`, with `numbers` as its transactions, to the disk of server `id`. The
/// lineage remembers one earlier epoch.
fn begin(cluster: &mut Cluster, id: u64, epoch: u32, leader: u64, voters: &[u64], numbers: &[u8]) {
    let disk = cluster.disk_mut(s(id));
    let epoch_record = EpochRecord {
        epoch: Epoch(epoch),
        id: EpochId {
            leader: s(leader),
            incarnation: 7 + leader,
        },
        after: disk.history.last_zxid(),
    };
    let lineage = disk.lineage.begin(epoch_record).newest(1);
    disk.lineage = lineage.with_initial_membership(Membership::majority(set(voters)));
    disk.accepted_epoch = Epoch(epoch);
    disk.current_epoch = Epoch(epoch);
    disk.disk_state = DiskState::Intact;
    for (counter, number) in (1..).zip(numbers) {
        disk.history.append(z(epoch, counter), *number);
    }
}

fn start(cluster: &mut Cluster, ids: &[u64]) {
    for id in ids {
        cluster.start(s(*id));
    }
}

/// Returns the transactions of a server, apart from no-ops.
fn has(cluster: &Cluster, id: u64) -> Vec<u8> {
    let entries = cluster.state(s(id)).storage().history.entries();
    let txns = entries.iter().map(|entry| entry.txn);
    txns.filter(|txn| *txn != NOOP).collect()
}

fn leads(cluster: &Cluster, among: &[u64]) -> bool {
    cluster
        .leader()
        .is_some_and(|leader| among.contains(&leader.0))
}

#[test]
fn server_with_conflicting_standalone_writes_is_rejected() {
    for (alone, together) in (2..8).flat_map(|alone| (1..8).map(move |it| (alone, it))) {
        println!("the last epochs are {alone} alone and {together} in the ensemble");
        let mut cluster = ensemble(config(3, 0));
        begin(&mut cluster, 1, 1, 3, &[1, 2, 3], &[11, 12]);
        for epoch in 2..=alone {
            begin(&mut cluster, 1, epoch, 1, &[1], &[91, 92]);
        }
        for epoch in 1..=together {
            for id in [2, 3] {
                begin(&mut cluster, id, epoch, 3, &[1, 2, 3], &[11, 12, 13]);
            }
        }
        start(&mut cluster, &[1, 2, 3]);
        let histories = |cluster: &Cluster| [1, 2, 3].map(|id| has(cluster, id));
        let before = histories(&cluster);
        cluster.until("there is a leader", |cluster| cluster.leader().is_some());
        assert_eq!(histories(&cluster), before, "nothing is truncated");
        cluster.until("both sides detect the divergence", |cluster| {
            let knows = |id| !cluster.state(s(id)).diverged().is_empty();
            knows(1) && (knows(2) || knows(3))
        });
        assert_eq!(histories(&cluster), before, "nothing is truncated");
        assert!(!cluster.state(s(1)).serving());
    }
}

#[test]
fn standalone_writes_are_adopted_if_nothing_conflicts() {
    let mut cluster = ensemble(config(3, 0));
    begin(&mut cluster, 1, 1, 1, &[1], &[91, 92]);
    start(&mut cluster, &[1, 2, 3]);
    cluster.until("all servers have the writes", |cluster| {
        [1, 2, 3].iter().all(|id| has(cluster, *id) == [91, 92])
    });
    cluster.until("there is a leader", |cluster| leads(cluster, &[1, 2, 3]));
}

#[test]
fn reused_epoch_number_is_a_divergence() {
    let mut cluster = ensemble(config(3, 0));
    begin(&mut cluster, 1, 1, 1, &[1, 2, 3], &[21]);
    for id in [2, 3] {
        begin(&mut cluster, id, 1, 3, &[1, 2, 3], &[31]);
    }
    start(&mut cluster, &[1, 2, 3]);
    cluster.until("server 2 or 3 leads", |cluster| leads(cluster, &[2, 3]));
    cluster.until("server 1 detects the divergence", |cluster| {
        !cluster.state(s(1)).diverged().is_empty()
    });
    assert_eq!((has(&cluster, 1), has(&cluster, 2)), (vec![21], vec![31]));
}

#[test]
fn empty_disk_and_lagging_server_are_not_a_quorum() {
    let mut cluster = ensemble(config(3, 0));
    for id in [1, 3] {
        begin(&mut cluster, id, 1, 3, &[1, 2, 3], &[11]);
    }
    let disk = cluster.disk_mut(s(1));
    disk.history.append(z(1, 2), 12);
    start(&mut cluster, &[2, 3]);
    cluster.run_ms(20_000);
    assert_eq!(cluster.leader(), None, "only one intact server is up");
    start(&mut cluster, &[1]);
    cluster.until("all servers have the writes", |cluster| {
        [1, 2, 3].iter().all(|id| has(cluster, *id) == [11, 12])
    });
}

#[test]
fn wiped_servers_that_start_an_epoch_can_outlive_its_leader() {
    let mut cluster = ensemble(config(3, 0));
    // The highest epoch makes server 1 the leader.
    cluster.disk_mut(s(1)).current_epoch = Epoch(1);
    cluster.disk_mut(s(1)).accepted_epoch = Epoch(1);
    for id in [2, 3] {
        let node = cluster.nodes.get_mut(&s(id));
        node.expect("the server exists").disk.disk_state = DiskState::Wiped;
    }
    start(&mut cluster, &[1, 2, 3]);
    // Crash the leader as soon as the others have durably adopted its epoch.
    cluster.until("servers 2 and 3 adopt the epoch", |cluster| {
        let has_adopted = |id| cluster.mark(s(id)).current_epoch > Epoch(1);
        has_adopted(2) && has_adopted(3)
    });
    cluster.crash(s(1), 0);
    cluster.until("server 2 or 3 leads", |cluster| leads(cluster, &[2, 3]));
}

#[test]
fn recovering_voter_counts_after_a_later_commit_without_it() {
    let mut cluster = ensemble(config(3, 0));
    for id in [1, 3] {
        begin(&mut cluster, id, 1, 3, &[1, 2, 3], &[11]);
    }
    start(&mut cluster, &[1, 2, 3]);
    let storage = |cluster: &Cluster| cluster.state(s(2)).storage().clone();
    cluster.until("server 2 has the writes", |cluster| has(cluster, 2) == [11]);
    assert_ne!(storage(&cluster).disk_state, DiskState::Intact);
    cluster.until("server 2 counts toward quorums", |cluster| {
        storage(cluster).disk_state == DiskState::Intact
    });
    // No client writes, so the leader has proposed a no-op.
    let leader = cluster.state(cluster.leader().expect("there is a leader"));
    let last = leader.storage().history.entries().last().expect("an entry");
    assert_eq!((last.txn, last.zxid), (NOOP, leader.committed()));
}

#[test]
fn non_voter_follows_in_an_epoch_below_its_accepted_epoch() {
    let mut cluster = ensemble(config(3, 1));
    start(&mut cluster, &[1, 2, 3]);
    cluster.until("a leader is established", |cluster| {
        cluster.leader().is_some()
    });
    let leader = cluster.leader();
    let disk = cluster.disk_mut(s(4));
    disk.accepted_epoch = Epoch(9);
    start(&mut cluster, &[4]);
    assert!(cluster.write(1));
    cluster.until("all servers have the writes", |cluster| {
        [1, 2, 3, 4].iter().all(|id| has(cluster, *id) == [1])
    });
    cluster.run_ms(20_000);
    assert_eq!(cluster.leader(), leader, "the leader is unchanged");
    let observer = cluster.state(s(4));
    assert!(observer.serving());
    assert_eq!(
        observer.storage().accepted_epoch,
        Epoch(9),
        "the observer keeps its promise"
    );
}

#[test]
fn promoted_observer_keeps_its_earlier_promise() {
    let mut cluster = ensemble(config(3, 1));
    start(&mut cluster, &[1, 2, 3]);
    cluster.until("a leader is established", |cluster| {
        cluster.leader().is_some()
    });
    let disk = cluster.disk_mut(s(4));
    disk.accepted_epoch = Epoch(9);
    start(&mut cluster, &[4]);
    for number in [1, 2] {
        assert!(cluster.write(number));
        cluster.until("the observer has it", |cluster| {
            has(cluster, 4).contains(&number)
        });
    }
    // The service waits for the same condition before it proposes a membership.
    cluster.until("a quorum of the new members counts", |cluster| {
        let counted = cluster.nodes.values();
        let counted = counted.filter(|node| node.disk.disk_state == DiskState::Intact);
        counted.count() >= 3
    });
    assert!(cluster.write(voters(&[1, 2, 3, 4])));
    cluster.until("all serve in an epoch that it can accept", |cluster| {
        cluster.all_serve() && cluster.state(s(4)).epoch() > Some(Epoch(9))
    });
    let entries = cluster.state(s(4)).storage().history.entries();
    let promotion = entries.iter().find(|it| it.txn == voters(&[1, 2, 3, 4]));
    let promotion = promotion.expect("server 4 has its vote").zxid;
    let early = cluster.sent.iter().filter(|(_, envelope)| {
        let of_old = matches!(envelope.message, Message::Ack(keepright_zab::Ack { epoch, zxid, .. })
            if epoch < Epoch(9) && zxid >= promotion);
        envelope.src == s(4) && of_old
    });
    assert_eq!(
        early.count(),
        0,
        "server 4 acknowledged in the old epoch as a voter"
    );
}

/// Returns a cluster in which server `id` is elected and has received FollowerInfo from `of`.
fn leader(id: u64, voters: u64, disk: Storage<Writes>, of: &[(u64, Epoch)]) -> Cluster {
    let mut cluster = Cluster::new(Config {
        elections: Elections::External,
        ..config(voters, 0)
    });
    *cluster.disk_mut(s(id)) = disk;
    cluster.start(s(id));
    cluster.input(s(id), Msg::Elected(s(id)));
    for (from, accepted_epoch) in of {
        let accepted_epoch = *accepted_epoch;
        cluster.deliver_from(
            *from,
            id,
            Message::FollowerInfo(keepright_zab::FollowerInfo::new(accepted_epoch)),
        );
    }
    cluster.flush(s(id), 1);
    cluster
}

/// Returns a promise of epoch 2 from a server that has the transaction `number` in epoch 1. The
/// server `begun_by` started epoch 1 with these voters.
fn promise(begun_by: u64, voters: &[u64], number: u8) -> Message<Writes> {
    let epoch_record = EpochRecord {
        epoch: Epoch(1),
        id: EpochId {
            leader: s(begun_by),
            incarnation: 7,
        },
        after: Zxid::ZERO,
    };
    let entry = Entry {
        zxid: z(1, 1),
        txn: number,
    };
    Message::AckEpoch(keepright_zab::AckEpoch {
        epoch: Epoch(2),
        proposer: 0,
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        promise: true,
        lineage: Lineage::of(vec![epoch_record])
            .with_initial_membership(Membership::majority(set(voters))),
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: Some(Box::new(Difference::Diff {
            after: Zxid::ZERO,
            entries: [entry].into_iter().collect(),
        })),
        disk_id: keepright_zab::DiskId::NONE,
    })
}

/// Returns a promise from a server with an empty history.
fn empty_promise(epoch: Epoch, disk_state: DiskState, incarnation: u64) -> Message<Writes> {
    Message::AckEpoch(keepright_zab::AckEpoch {
        epoch,
        proposer: 0,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        promise: true,
        lineage: Lineage::default(),
        disk_state,
        incarnation,
        newer: None,
        disk_id: keepright_zab::DiskId::NONE,
    })
}

#[test]
fn leader_adopts_the_diverged_history_that_a_quorum_can_follow() {
    let all = [1, 2, 3, 4];
    let others = [(1, Epoch(1)), (4, Epoch(1))];
    let mut cluster = leader(3, 4, Storage::default(), &others);
    cluster.deliver_from(1, 3, promise(1, &[1], 91));
    cluster.deliver_from(4, 3, promise(2, &all, 11));
    let begun = |cluster: &Cluster| cluster.state(s(3)).summary().current_epoch;
    assert_eq!(
        begun(&cluster),
        Epoch(0),
        "no history is compatible with a quorum"
    );
    let effects = cluster.deliver_from(2, 3, empty_promise(Epoch(2), DiskState::Intact, 0));
    assert_eq!(begun(&cluster), Epoch(2));
    let history = &cluster.state(s(3)).storage().history;
    let numbers: Vec<_> = history.entries().iter().map(|entry| entry.txn).collect();
    assert_eq!(numbers, [11], "this history is compatible with a quorum");
    let refused = effects
        .sent
        .iter()
        .any(|envelope| envelope.dst == s(1) && matches!(envelope.message, Message::Reject(_)));
    assert!(refused && cluster.state(s(3)).diverged().contains_key(&s(1)));
}

#[test]
fn rejected_server_is_readmitted_when_its_history_changes() {
    let others = [(1, Epoch(1)), (2, Epoch(1))];
    let mut cluster = leader(3, 3, Storage::default(), &others);
    cluster.deliver_from(2, 3, promise(2, &[1, 2, 3], 11));
    let is_rejected = |cluster: &Cluster| cluster.state(s(3)).diverged().contains_key(&s(1));
    let mut come = |report| {
        let accepted_epoch = Epoch(0);
        let asks = cluster.deliver_from(
            1,
            3,
            Message::FollowerInfo(keepright_zab::FollowerInfo::new(accepted_epoch)),
        );
        let is_response = |sent: &Envelope| matches!(sent.message, Message::NewEpoch(_));
        assert!(
            asks.sent.iter().any(is_response),
            "the leader sends NewEpoch to compare histories"
        );
        cluster.deliver_from(1, 3, report);
        is_rejected(&cluster)
    };
    assert!(come(promise(1, &[1], 91)));
    assert!(come(promise(1, &[1], 91)), "its history is unchanged");
    assert!(!come(empty_promise(Epoch(2), DiskState::Wiped, 5)));
}

#[test]
fn duplicate_promise_still_counts_but_a_new_incarnation_does_not() {
    let mut cluster = leader(3, 3, new_disk(3), &[(1, Epoch(0))]);
    let mut counts = |incarnation| {
        let mut promise = empty_promise(Epoch(1), DiskState::New, incarnation);
        if let Message::AckEpoch(ack) = &mut promise {
            ack.proposer = new_disk(3).incarnation;
        }
        let effects = cluster.deliver_from(1, 3, promise);
        effects
            .sent
            .iter()
            .find_map(|envelope| match envelope.message {
                Message::NewLeader(keepright_zab::NewLeader { counts, .. }) => Some(counts),
                _ => None,
            })
    };
    assert_eq!(counts(5), Some(true));
    assert_eq!(counts(5), Some(true), "the report is a duplicate");
    assert_eq!(counts(6), Some(false), "the incarnation id has changed");
    assert_eq!(counts(6), Some(false));
}

#[test]
fn lineage_records_the_zxid_that_each_epoch_extends() {
    let mut cluster = ensemble(config(3, 0));
    start(&mut cluster, &[1, 2, 3]);
    cluster.until("a leader is established", |cluster| {
        cluster.leader().is_some()
    });
    let leader = cluster.leader().expect("there is a leader");
    assert!(cluster.write(1));
    cluster.until("all servers have the writes", |cluster| {
        [1, 2, 3].iter().all(|id| has(cluster, *id) == [1])
    });

    cluster.until("all disks are intact", |cluster| {
        let disk_state = |id| cluster.state(s(id)).storage().disk_state;
        [1, 2, 3]
            .iter()
            .all(|id| disk_state(*id) == DiskState::Intact)
    });
    cluster.run_ms(1_000);
    let last = cluster.state(leader).committed();
    cluster.crash(leader, 0);
    cluster.until("a new leader is established", |cluster| {
        cluster.leader().is_some_and(|other| other != leader)
    });
    let next = cluster.leader().expect("there is a leader");
    let lineage: &Lineage = &cluster.state(next).storage().lineage;
    let known: Vec<_> = lineage
        .records()
        .iter()
        .map(|epoch_record| {
            (
                epoch_record.epoch,
                epoch_record.id.leader,
                epoch_record.after,
            )
        })
        .collect();
    assert_eq!(known[0], (Epoch(1), leader, Zxid::ZERO));
    assert_eq!((known[1].1, known[1].2), (next, last));
}

/// Server 1 has missed an epoch of ZooKeeper, and server 3 has never run keepright.
#[test]
fn imported_history_gets_the_ensemble_id_that_its_quorum_knows() {
    let mut cluster = ensemble(config(3, 0));
    for id in 1..=3 {
        begin(&mut cluster, id, 1, 1, &[1, 2, 3], &[1]);
    }
    let known = cluster.disk_mut(s(1)).lineage.ensemble();
    begin(&mut cluster, 2, 2, 3, &[1, 2, 3], &[2]);
    begin(&mut cluster, 3, 2, 3, &[1, 2, 3], &[2, 3]);
    cluster.disk_mut(s(2)).lineage = Lineage::default().with_ensemble(known);
    cluster.disk_mut(s(3)).lineage = Lineage::default();
    start(&mut cluster, &[2, 3]);
    cluster.until("a leader", |it| it.leader().is_some());
    assert!(cluster.write(4));
    start(&mut cluster, &[1]);
    cluster.until("all have the history", Cluster::converged);
    assert_eq!(has(&cluster, 1), [1, 2, 3, 4]);
    assert_eq!(cluster.state(s(3)).storage().ensemble(), Some(known));
}
