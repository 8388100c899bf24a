//! The messages of a leader, as learners take them.

use super::{Situation, entry, foreign, give, hold, name, ours, term};
use crate::cluster::{Cluster, Envelope, Numbers, config, s, z};
use std::collections::BTreeSet;
use types::{Epoch, Round, Zxid};
use zab::{
    Difference, Divergence, EpochRecord, Lineage, Message, Notification, PeerState, Snapshot,
    lineage,
};

const OBSERVER: u8 = 4;

/// An observer of server 3, which has proposed epoch 5. It has accepted epoch 9 elsewhere, and its history is of epoch 1.
fn observer() -> Cluster {
    let mut cluster = Cluster::new(config(3, 1));
    // What others say below, nobody has done.
    cluster.fallen = Some(BTreeSet::new());
    give(&mut cluster, OBSERVER, 2, 1, 9);
    cluster.start(s(OBSERVER));
    follow(&mut cluster, OBSERVER);
    say(&mut cluster, new_epoch(5));
    cluster
}

/// The same when it has taken over the epoch, and has a transaction of it.
fn synchronized() -> Cluster {
    let mut cluster = observer();
    say(&mut cluster, new_leader(5, z(1, 2), true));
    say(&mut cluster, inform(5, z(1, 2), 5, 1));
    cluster.flush(s(OBSERVER), 2);
    cluster
}

/// Server 1, which has accepted epoch 5 before, perhaps of another leader.
fn voter() -> Cluster {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.fallen = Some(BTreeSet::new());
    give(&mut cluster, 1, 2, 1, 5);
    cluster.start(s(1));
    follow(&mut cluster, 1);
    cluster
}

fn follow(cluster: &mut Cluster, learner: u8) {
    let leads = Notification {
        round: Round::default(),
        peer_state: PeerState::Leading { established: true },
    };
    let (src, dst, message) = (s(3), s(learner), Message::Notification(leads));
    assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
}

fn say(cluster: &mut Cluster, message: Message<Numbers>) {
    let (src, dst) = (s(3), s(OBSERVER));
    let effects = cluster.deliver(&Envelope { src, dst, message });
    assert!(effects.changed);
}

fn new_epoch(epoch: u32) -> Message<Numbers> {
    Message::NewEpoch(zab::NewEpoch {
        epoch: Epoch(epoch),
        id: name(9),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        lineage: ours(),
    })
}

/// The lineage of the leader in epoch 5.
fn begun() -> Lineage {
    Lineage::of(vec![term(1, 7, Zxid::ZERO), term(5, 9, z(1, 2))])
}

fn diff(epoch: u32, after: Zxid, next: &[(u32, u32)]) -> Message<Numbers> {
    let entries = next.iter().map(|(epoch, counter)| entry(*epoch, *counter));
    Message::Sync(zab::SyncStep {
        epoch: Epoch(epoch),
        step: Difference::Diff {
            after,
            entries: entries.collect(),
        },
        lineage: begun(),
    })
}

fn snap(epoch: u32, zxid: Zxid) -> Message<Numbers> {
    let state = Default::default();
    Message::Sync(zab::SyncStep {
        epoch: Epoch(epoch),
        step: Difference::Snap {
            snapshot: Snapshot { zxid, state }.into(),
            entries: Vec::new(),
        },
        lineage: begun(),
    })
}

fn new_leader(epoch: u32, last_zxid: Zxid, counts: bool) -> Message<Numbers> {
    Message::NewLeader(zab::NewLeader {
        epoch: Epoch(epoch),
        last_zxid,
        lineage: begun(),
        counts,
    })
}

fn inform(epoch: u32, after: Zxid, of: u32, counter: u32) -> Message<Numbers> {
    Message::Inform(zab::Inform {
        epoch: Epoch(epoch),
        after,
        entry: entry(of, counter),
    })
}

fn propose(epoch: u32, after: Zxid, of: u32, counter: u32) -> Message<Numbers> {
    Message::Propose(zab::Proposal {
        epoch: Epoch(epoch),
        after,
        entry: entry(of, counter),
    })
}

fn commit(epoch: u32, zxid: Zxid, counts: bool) -> Message<Numbers> {
    Message::Commit(zab::Commit {
        epoch: Epoch(epoch),
        zxid,
        counts,
    })
}

fn refuse(epoch: u32) -> Message<Numbers> {
    Message::Reject(zab::Rejection {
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

/// Epoch 1, where server 1 alone had a vote.
fn alone() -> EpochRecord {
    EpochRecord {
        voters: [s(1)].into_iter().collect(),
        ..term(1, 7, Zxid::ZERO)
    }
}

/// Server 1 of three, which has decided alone what it has, and follows server 3 now.
fn decided_alone() -> Cluster {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.fallen = Some(BTreeSet::new());
    give(&mut cluster, 1, 2, 1, 1);
    let disk = &mut cluster.nodes.get_mut(&s(1)).expect("a server").disk;
    disk.lineage = Lineage::of(vec![alone()]);
    cluster.start(s(1));
    follow(&mut cluster, 1);
    cluster
}

/// The epoch of a leader whose history went on from the first transaction with three voters.
fn of_many() -> Message<Numbers> {
    Message::NewEpoch(zab::NewEpoch {
        epoch: Epoch(5),
        id: name(9),
        current_epoch: Epoch(2),
        last_zxid: z(2, 1),
        lineage: Lineage::of(vec![alone(), term(2, 8, z(1, 1))]),
    })
}

/// What server 1 has decided alone is to be cut, and was gone on from with three voters.
fn cut_by_many() -> Message<Numbers> {
    Message::Sync(zab::SyncStep {
        epoch: Epoch(5),
        step: Difference::Trunc {
            from: z(1, 2),
            to: z(1, 1),
        },
        lineage: Lineage::of(vec![alone(), term(2, 8, z(1, 1))]),
    })
}

fn begun_by_many() -> Message<Numbers> {
    Message::NewLeader(zab::NewLeader {
        epoch: Epoch(5),
        last_zxid: z(1, 2),
        lineage: Lineage::of(vec![alone(), term(2, 8, z(1, 1))]),
        counts: true,
    })
}

/// The same message with the lineage of another history.
fn of_another(message: Message<Numbers>) -> Message<Numbers> {
    match message {
        Message::Sync(zab::SyncStep { epoch, step, .. }) => Message::Sync(zab::SyncStep {
            epoch,
            step,
            lineage: foreign(),
        }),
        Message::NewLeader(zab::NewLeader {
            epoch,
            last_zxid,
            counts,
            ..
        }) => Message::NewLeader(zab::NewLeader {
            epoch,
            last_zxid,
            counts,
            lineage: foreign(),
        }),
        Message::NewEpoch(zab::NewEpoch {
            epoch,
            id: name,
            current_epoch,
            last_zxid,
            ..
        }) => Message::NewEpoch(zab::NewEpoch {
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
fn learners_react_to_the_messages_of_leaders_as_is_written_down() {
    let situations = [
        Situation {
            title: "A learner that is not synchronized takes steps of its leaders epoch alone.",
            server: OBSERVER,
            make: observer,
            rows: vec![
                (3, new_epoch(5), ""),
                (2, new_epoch(5), ""),
                (3, new_epoch(4), ""),
                (3, new_epoch(6), ""),
                (3, new_epoch(10), ""),
                (3, of_another(new_epoch(6)), ", with another history"),
                (3, diff(5, z(1, 2), &[(2, 1)]), ""),
                (2, diff(5, z(1, 2), &[(2, 1)]), ""),
                (3, diff(9, z(1, 2), &[(2, 1)]), ""),
                (3, diff(1, z(1, 2), &[(2, 1)]), ""),
                (3, diff(5, z(1, 1), &[(2, 1)]), ""),
                (3, diff(5, z(1, 2), &[]), ""),
                (3, diff(5, z(1, 2), &[(6, 1)]), ""),
                (
                    3,
                    of_another(diff(5, z(1, 2), &[(2, 1)])),
                    ", with another history",
                ),
                (3, snap(5, z(5, 3)), ""),
                (3, new_leader(5, z(1, 2), true), ""),
                (3, new_leader(5, z(1, 2), false), ""),
                (3, new_leader(5, z(1, 1), true), ""),
                (
                    3,
                    of_another(new_leader(5, z(1, 1), true)),
                    ", with another history",
                ),
                (2, new_leader(5, z(1, 2), true), ""),
                (3, new_leader(9, z(1, 2), true), ""),
                (
                    3,
                    of_another(new_leader(5, z(1, 2), true)),
                    ", with another history",
                ),
                (3, inform(5, z(1, 2), 5, 1), ""),
                (3, propose(5, z(1, 2), 5, 1), ""),
                (3, commit(5, z(1, 2), true), ""),
                (3, refuse(5), ""),
                (2, refuse(5), ""),
            ],
        },
        Situation {
            title: "A synchronized learner takes what follows from its leader alone.",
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
                (3, of_another(snap(5, z(5, 3))), ", with another history"),
                (3, new_leader(5, z(5, 1), true), ""),
                (3, new_epoch(5), ""),
                (3, new_epoch(6), ""),
                (3, refuse(5), ""),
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
            title: "A learner whose disk forgot reports again when a Commit says that it counts: that may have been meant for the disk before.",
            server: OBSERVER,
            make: || {
                let mut cluster = observer();
                say(&mut cluster, new_leader(5, z(1, 2), false));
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
            title: "It counts when the answer says so, in an epoch that is established.",
            server: OBSERVER,
            make: || {
                let mut cluster = observer();
                say(&mut cluster, new_leader(5, z(1, 2), false));
                cluster.flush(s(OBSERVER), 1);
                say(&mut cluster, commit(5, z(1, 2), true));
                cluster
            },
            rows: vec![
                (3, new_leader(5, z(1, 2), false), ""),
                (3, new_leader(5, z(1, 2), true), ""),
            ],
        },
        Situation {
            title: "An observer comes back to the epoch that it was in.",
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
            title: "Server 1 has decided alone what it has; its leader's history goes on from the transaction before.",
            server: 1,
            make: decided_alone,
            rows: vec![(3, of_many(), "")],
        },
        Situation {
            title: "Its leader says so only when the epoch is promised.",
            server: 1,
            make: || {
                let mut cluster = decided_alone();
                let proposed = Message::NewEpoch(zab::NewEpoch {
                    epoch: Epoch(5),
                    id: name(9),
                    current_epoch: Epoch(1),
                    last_zxid: z(1, 2),
                    lineage: Lineage::of(vec![alone()]),
                });
                let (src, dst, message) = (s(3), s(1), proposed);
                assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
                cluster
            },
            rows: vec![(3, cut_by_many(), ""), (3, begun_by_many(), "")],
        },
    ];
    hold("learner.txt", &situations);
}
