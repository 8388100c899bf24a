//! The reactions of a learner to the messages of a leader.

use super::{Situation, check_all, entry, epoch_record, foreign, name, ours, write_disk};
use crate::cluster::{Cluster, config, s, z};
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::Membership;
use keepright_types::{Epoch, Zxid};
use keepright_zab::{
    Difference, Divergence, Lineage, Message, PeerRole, Snapshot, Status, lineage,
};

const OBSERVER: u64 = 4;

/// Returns an observer to which server 3 has proposed epoch 5. The observer has accepted epoch 9
/// from another leader, and its history is from epoch 1.
fn observer() -> Cluster {
    let mut cluster = Cluster::new(config(3, 1));
    // The messages below are forged, so invariants may fail.
    cluster.ignore_invariants();
    write_disk(&mut cluster, OBSERVER, 2, 1, 9);
    cluster.start(s(OBSERVER));
    follow(&mut cluster, OBSERVER);
    deliver_from(&mut cluster, new_epoch(5));
    cluster
}

/// Continues until the observer has adopted the epoch and received one transaction.
fn synchronized() -> Cluster {
    let mut cluster = observer();
    deliver_from(&mut cluster, new_leader(5, z(1, 2), true));
    deliver_from(&mut cluster, inform(5, z(1, 2), 5, 1));
    cluster.flush(s(OBSERVER), 2);
    cluster
}

/// Returns server 1 as a follower that has already accepted epoch 5, possibly from another leader.
fn voter() -> Cluster {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.ignore_invariants();
    write_disk(&mut cluster, 1, 2, 1, 5);
    cluster.start(s(1));
    follow(&mut cluster, 1);
    cluster
}

fn follow(cluster: &mut Cluster, learner: u64) {
    let leads = Status {
        role: PeerRole::Leading { after: Epoch(0) },
        is_serving: true,
        ..Status::default()
    };
    cluster.deliver_from(3, learner, Message::Status(leads.into()));
}

fn deliver_from(cluster: &mut Cluster, message: Message<Writes>) {
    let src = s(3);
    let dst = s(OBSERVER);
    let effects = cluster.deliver(&Envelope { src, dst, message });
    assert!(effects.changed);
}

fn new_epoch(epoch: u32) -> Message<Writes> {
    Message::NewEpoch(keepright_zab::NewEpoch {
        epoch: Epoch(epoch),
        id: name(9),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        lineage: ours(),
    })
}

/// Returns the lineage of the leader in epoch 5.
fn begun() -> Lineage {
    Lineage::of(vec![
        epoch_record(1, 7, Zxid::ZERO),
        epoch_record(5, 9, z(1, 2)),
    ])
}

fn diff(epoch: u32, after: Zxid, next: &[(u32, u32)]) -> Message<Writes> {
    let entries = next.iter().map(|(epoch, counter)| entry(*epoch, *counter));
    Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(epoch),
        step: Difference::Diff {
            after,
            entries: entries.collect(),
        },
        lineage: begun(),
    })
}

fn snap(epoch: u32, zxid: Zxid) -> Message<Writes> {
    let state = Default::default();
    Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(epoch),
        step: Difference::Snap {
            snapshot: Snapshot { zxid, state }.into(),
            entries: Vec::new(),
        },
        lineage: begun(),
    })
}

fn new_leader(epoch: u32, last_zxid: Zxid, counts: bool) -> Message<Writes> {
    Message::NewLeader(keepright_zab::NewLeader {
        epoch: Epoch(epoch),
        last_zxid,
        lineage: begun(),
        counts,
    })
}

fn inform(epoch: u32, after: Zxid, of: u32, counter: u32) -> Message<Writes> {
    Message::Inform(keepright_zab::Proposal {
        epoch: Epoch(epoch),
        after,
        batch: entry(of, counter).into(),
        disks: None,
    })
}

fn propose(epoch: u32, after: Zxid, of: u32, counter: u32) -> Message<Writes> {
    Message::Propose(keepright_zab::Proposal {
        epoch: Epoch(epoch),
        after,
        batch: entry(of, counter).into(),
        disks: None,
    })
}

fn commit(epoch: u32, zxid: Zxid, counts: bool) -> Message<Writes> {
    Message::Commit(keepright_zab::Commit {
        epoch: Epoch(epoch),
        zxid,
        counts,
    })
}

fn rejection(epoch: u32) -> Message<Writes> {
    Message::Reject(keepright_zab::Rejection {
        epoch: Epoch(epoch),
        current_epoch: Epoch(2),
        last_zxid: z(2, 1),
        divergence: Divergence {
            reason: lineage::Reason::DuplicateEpoch(Epoch(1)),
            common: Zxid::ZERO,
            last: z(1, 2),
            other: z(2, 1),
        },
    })
}

/// Returns server 1 of three, which wrote its history standalone and now follows server 3.
fn standalone_writer() -> Cluster {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.ignore_invariants();
    write_disk(&mut cluster, 1, 2, 1, 1);
    let disk = cluster.disk_mut(s(1));
    let alone = Membership::majority([s(1)].into_iter().collect());
    disk.lineage = Lineage::of(vec![epoch_record(1, 7, Zxid::ZERO)]).with_initial_membership(alone);
    cluster.start(s(1));
    follow(&mut cluster, 1);
    cluster
}

/// Returns the proposal of a leader whose history continues the first transaction with three
/// voters.
fn ensemble_new_epoch() -> Message<Writes> {
    Message::NewEpoch(keepright_zab::NewEpoch {
        epoch: Epoch(5),
        id: name(9),
        current_epoch: Epoch(2),
        last_zxid: z(2, 1),
        lineage: Lineage::of(vec![
            epoch_record(1, 7, Zxid::ZERO),
            epoch_record(2, 8, z(1, 1)),
        ]),
    })
}

/// Returns a TRUNC from that leader, which would remove a standalone write of server 1.
fn ensemble_trunc() -> Message<Writes> {
    Message::Sync(keepright_zab::SyncStep {
        epoch: Epoch(5),
        step: Difference::Trunc {
            from: z(1, 2),
            to: z(1, 1),
        },
        lineage: Lineage::of(vec![
            epoch_record(1, 7, Zxid::ZERO),
            epoch_record(2, 8, z(1, 1)),
        ]),
    })
}

fn ensemble_new_leader() -> Message<Writes> {
    Message::NewLeader(keepright_zab::NewLeader {
        epoch: Epoch(5),
        last_zxid: z(1, 2),
        lineage: Lineage::of(vec![
            epoch_record(1, 7, Zxid::ZERO),
            epoch_record(2, 8, z(1, 1)),
        ]),
        counts: true,
    })
}

/// Returns the same message with the lineage of a diverged history.
fn diverged_message(message: Message<Writes>) -> Message<Writes> {
    match message {
        Message::Sync(keepright_zab::SyncStep { epoch, step, .. }) => {
            Message::Sync(keepright_zab::SyncStep {
                epoch,
                step,
                lineage: foreign(),
            })
        }
        Message::NewLeader(keepright_zab::NewLeader {
            epoch,
            last_zxid,
            counts,
            ..
        }) => Message::NewLeader(keepright_zab::NewLeader {
            epoch,
            last_zxid,
            counts,
            lineage: foreign(),
        }),
        Message::NewEpoch(keepright_zab::NewEpoch {
            epoch,
            id: name,
            current_epoch,
            last_zxid,
            ..
        }) => Message::NewEpoch(keepright_zab::NewEpoch {
            epoch,
            id: name,
            current_epoch,
            last_zxid,
            lineage: foreign(),
        }),
        other => other,
    }
}

#[test]
fn learner_reactions_match_the_recorded_ones() {
    let situations = [
        Situation {
            title: "A learner that is not synchronized accepts only steps of its leader's epoch.",
            server: OBSERVER,
            make: observer,
            rows: vec![
                (3, new_epoch(5), ""),
                (2, new_epoch(5), ""),
                (3, new_epoch(4), ""),
                (3, new_epoch(6), ""),
                (3, new_epoch(10), ""),
                (
                    3,
                    diverged_message(new_epoch(6)),
                    ", with a diverged history",
                ),
                (3, diff(5, z(1, 2), &[(2, 1)]), ""),
                (2, diff(5, z(1, 2), &[(2, 1)]), ""),
                (3, diff(9, z(1, 2), &[(2, 1)]), ""),
                (3, diff(1, z(1, 2), &[(2, 1)]), ""),
                (3, diff(5, z(1, 1), &[(2, 1)]), ""),
                (3, diff(5, z(1, 2), &[]), ""),
                (3, diff(5, z(1, 2), &[(6, 1)]), ""),
                (
                    3,
                    diverged_message(diff(5, z(1, 2), &[(2, 1)])),
                    ", with a diverged history",
                ),
                (3, snap(5, z(5, 3)), ""),
                (3, new_leader(5, z(1, 2), true), ""),
                (3, new_leader(5, z(1, 2), false), ""),
                (3, new_leader(5, z(1, 1), true), ""),
                (
                    3,
                    diverged_message(new_leader(5, z(1, 1), true)),
                    ", with a diverged history",
                ),
                (2, new_leader(5, z(1, 2), true), ""),
                (3, new_leader(9, z(1, 2), true), ""),
                (
                    3,
                    diverged_message(new_leader(5, z(1, 2), true)),
                    ", with a diverged history",
                ),
                (3, inform(5, z(1, 2), 5, 1), ""),
                (3, propose(5, z(1, 2), 5, 1), ""),
                (3, commit(5, z(1, 2), true), ""),
                (3, rejection(5), ""),
                (2, rejection(5), ""),
            ],
        },
        Situation {
            title: "A synchronized learner accepts only the next transaction from its leader.",
            server: OBSERVER,
            make: synchronized,
            rows: vec![
                (3, inform(5, z(5, 1), 5, 2), ""),
                (2, inform(5, z(5, 1), 5, 2), ""),
                (3, inform(9, z(5, 1), 9, 2), ""),
                (3, inform(5, z(5, 1), 6, 1), ""),
                (3, inform(5, z(1, 2), 5, 1), ""),
                (3, inform(5, z(5, 2), 5, 3), ""),
                (3, propose(5, z(5, 1), 5, 2), ""),
                (2, propose(5, z(5, 1), 5, 2), ""),
                (2, propose(5, z(5, 1), 6, 1), ""),
                (2, inform(5, z(5, 1), 6, 1), ""),
                (3, propose(9, z(5, 1), 9, 2), ""),
                (3, propose(5, z(5, 1), 6, 1), ""),
                (3, propose(5, z(1, 2), 5, 1), ""),
                (3, propose(5, z(5, 2), 5, 3), ""),
                (3, commit(5, z(5, 1), true), ""),
                (2, commit(5, z(5, 1), true), ""),
                (3, commit(9, z(5, 1), true), ""),
                (3, snap(5, z(5, 3)), ""),
                (3, snap(5, z(5, 1)), ""),
                (3, diff(5, z(5, 1), &[(5, 2)]), ""),
                (
                    3,
                    diverged_message(snap(5, z(5, 3))),
                    ", with a diverged history",
                ),
                (3, new_leader(5, z(5, 1), true), ""),
                (3, new_epoch(5), ""),
                (3, new_epoch(6), ""),
                (3, rejection(5), ""),
            ],
        },
        Situation {
            title: "A learner with a vote promises an epoch above the one that it has accepted.",
            server: 1,
            make: voter,
            rows: vec![
                (3, new_epoch(4), ""),
                (3, new_epoch(5), ""),
                (3, new_epoch(6), ""),
                (2, new_epoch(6), ""),
            ],
        },
        Situation {
            title: "A learner with a wiped disk reports again when a Commit states that it counts.",
            server: OBSERVER,
            make: || {
                let mut cluster = observer();
                deliver_from(&mut cluster, new_leader(5, z(1, 2), false));
                cluster.flush(s(OBSERVER), 1);
                cluster
            },
            rows: vec![
                (3, commit(5, z(1, 2), false), ""),
                (3, commit(5, z(1, 2), true), ""),
                (3, new_leader(5, z(1, 2), true), ""),
            ],
        },
        Situation {
            title: "It counts once the leader of an established epoch confirms that in NewLeader.",
            server: OBSERVER,
            make: || {
                let mut cluster = observer();
                deliver_from(&mut cluster, new_leader(5, z(1, 2), false));
                cluster.flush(s(OBSERVER), 1);
                deliver_from(&mut cluster, commit(5, z(1, 2), true));
                cluster
            },
            rows: vec![
                (3, new_leader(5, z(1, 2), false), ""),
                (3, new_leader(5, z(1, 2), true), ""),
            ],
        },
        Situation {
            title: "An observer restarts and returns to its epoch.",
            server: OBSERVER,
            make: || {
                let mut cluster = synchronized();
                cluster.crash(s(OBSERVER), 0);
                cluster.start(s(OBSERVER));
                follow(&mut cluster, OBSERVER);
                cluster
            },
            rows: vec![(3, new_epoch(5), ""), (3, new_epoch(4), "")],
        },
        Situation {
            title: "Server 1 wrote its history standalone; its leader's history extends only the first transaction.",
            server: 1,
            make: standalone_writer,
            rows: vec![(3, ensemble_new_epoch(), "")],
        },
        Situation {
            title: "The leader's lineage shows the divergence only after the promise.",
            server: 1,
            make: || {
                let mut cluster = standalone_writer();
                let proposed = Message::NewEpoch(keepright_zab::NewEpoch {
                    epoch: Epoch(5),
                    id: name(9),
                    current_epoch: Epoch(1),
                    last_zxid: z(1, 2),
                    lineage: Lineage::of(vec![epoch_record(1, 7, Zxid::ZERO)]),
                });
                let src = s(3);
                let dst = s(1);
                let message = proposed;
                assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
                cluster
            },
            rows: vec![(3, ensemble_trunc(), ""), (3, ensemble_new_leader(), "")],
        },
    ];
    check_all("learner.txt", &situations);
}
