//! The reactions of a leader to the messages of learners.

use super::{Situation, check_all, entry, epoch_record, foreign, ours, write_disk};
use crate::cluster::{Cluster, config, s, voters, z};
use keepright_properties::{Envelope, Writes};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{
    Config, Difference, DiskState, Divergence, Elections, EpochRecord, Lineage, Message, Msg,
    PeerRole, Status, Timer, lineage,
};

const LEADER: u64 = 3;

/// Returns a cluster in which server 3 of three is elected and has two transactions of epoch 1.
/// Server 4 is an observer, and server 5 is not a member.
fn discovering() -> Cluster {
    elected(config(3, 1), 2, ours())
}

/// Returns a cluster in which all voters follow server 3, which has this number of transactions and
/// this lineage.
fn elected(config: Config, transactions: u32, lineage: Lineage) -> Cluster {
    let others = config
        .membership
        .voters
        .difference(&[s(LEADER)].into_iter().collect());
    let mut cluster = Cluster::new(config).with_non_members(&[5]);
    // The messages below are forged, so invariants may fail.
    cluster.ignore_invariants();
    write_disk(&mut cluster, LEADER, transactions, 1, 3);
    let node = cluster
        .nodes
        .get_mut(&s(LEADER))
        .expect("the server exists");
    node.disk.lineage = lineage;
    cluster.start(s(LEADER));
    // Votes would carry the accepted epochs. An oracle elects the leader, so it needs FollowerInfo.
    cluster.zab.config.elections = Elections::External;
    cluster.input(s(LEADER), Msg::Elected(s(LEADER)));
    let status = Status {
        facts: cluster.zab.facts(cluster.state(s(LEADER))),
        role: PeerRole::Following(s(LEADER)),
        ..Status::default()
    };
    for voter in others.iter() {
        deliver_from(
            &mut cluster,
            voter.0,
            Message::Status(status.clone().into()),
        );
    }
    cluster.zab.config.elections = Elections::Held;
    cluster.fire(s(LEADER), Timer::Heartbeat);
    cluster
}

/// Continues until server 1 has joined and the leader has proposed epoch 5.
fn proposing() -> Cluster {
    let mut cluster = discovering();
    deliver_from(&mut cluster, 1, follower_info(4));
    cluster.flush(s(LEADER), 1);
    cluster
}

/// Continues until server 1 has promised the epoch and synchronization has started.
fn begun() -> Cluster {
    let mut cluster = proposing();
    deliver_from(&mut cluster, 1, promise(5, true));
    cluster
}

/// Continues until server 1 has adopted the epoch and a proposal is in flight.
fn established() -> Cluster {
    let mut cluster = begun();
    cluster.flush(s(LEADER), 1);
    deliver_from(&mut cluster, 1, ack(5, z(1, 2)));
    cluster.input(s(LEADER), Msg::Propose(vec![51]));
    cluster.flush(s(LEADER), 1);
    cluster
}

fn deliver_from(cluster: &mut Cluster, from: u64, message: Message<Writes>) {
    let src = s(from);
    let dst = s(LEADER);
    let effects = cluster.deliver(&Envelope { src, dst, message });
    assert!(effects.changed);
}

fn follower_info(accepted: u32) -> Message<Writes> {
    Message::FollowerInfo(keepright_zab::FollowerInfo::new(Epoch(accepted)))
}

fn ack(epoch: u32, zxid: Zxid) -> Message<Writes> {
    Message::Ack(keepright_zab::Ack {
        epoch: Epoch(epoch),
        zxid,
        recovering: false,
        disk_id: keepright_zab::DiskId::NONE,
    })
}

fn ack_epoch(
    epoch: u32,
    promise: bool,
    last: Zxid,
    lineage: Lineage,
    newer: Option<Difference<Writes>>,
) -> Message<Writes> {
    Message::AckEpoch(keepright_zab::AckEpoch {
        epoch: Epoch(epoch),
        proposer: 7,
        current_epoch: Epoch(1),
        last_zxid: last,
        promise,
        lineage,
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: newer.map(Box::new),
        disk_id: keepright_zab::DiskId::NONE,
    })
}

/// Returns the report of a learner with the same history as the leader.
fn promise(epoch: u32, promise: bool) -> Message<Writes> {
    ack_epoch(epoch, promise, z(1, 2), ours(), None)
}

/// Returns the report of a learner that has one more transaction than the leader.
fn longer_report(promise: bool) -> Message<Writes> {
    let newer = Difference::Diff {
        after: z(1, 2),
        entries: vec![entry(1, 3)],
    };
    ack_epoch(5, promise, z(1, 3), ours(), Some(newer))
}

/// Returns the report of a learner whose history has diverged.
fn diverged_message() -> Message<Writes> {
    ack_epoch(5, true, z(1, 1), foreign(), None)
}

/// Returns the report of a learner with a wiped disk.
fn wiped_report(incarnation: u64) -> Message<Writes> {
    Message::AckEpoch(keepright_zab::AckEpoch {
        epoch: Epoch(5),
        proposer: 7,
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        promise: true,
        lineage: Lineage::default(),
        disk_state: DiskState::Wiped,
        incarnation,
        newer: None,
        disk_id: keepright_zab::DiskId::NONE,
    })
}

/// Returns the report of a learner that has the first transaction, followed by `next`, which the
/// leader lacks.
fn extended_report(next: &[(u32, u32)], later: EpochRecord) -> Message<Writes> {
    let entries: Vec<_> = next
        .iter()
        .map(|(epoch, counter)| entry(*epoch, *counter))
        .collect();
    let last = entries.last().map_or(z(1, 1), |entry| entry.zxid);
    let after = z(1, 1);
    let newer = Difference::Diff { after, entries };
    let lineage = Lineage::of(vec![epoch_record(1, 7, Zxid::ZERO), later]);
    ack_epoch(5, true, last, lineage, Some(newer))
}

fn rejection(epoch: u32) -> Message<Writes> {
    Message::Reject(keepright_zab::Rejection {
        epoch: Epoch(epoch),
        current_epoch: Epoch(1),
        last_zxid: z(1, 1),
        divergence: Divergence {
            reason: lineage::Reason::DuplicateEpoch(Epoch(1)),
            common: Zxid::ZERO,
            last: z(1, 1),
            other: z(1, 2),
        },
    })
}

#[test]
fn leader_reactions_match_the_recorded_ones() {
    let situations = [
        Situation {
            title: "A leader in discovery learns the accepted epochs of voters.",
            server: LEADER,
            make: discovering,
            rows: vec![
                (1, follower_info(2), ""),
                (1, follower_info(8), ""),
                (4, follower_info(8), ""),
                (5, follower_info(8), ""),
                (1, promise(5, true), ""),
                (1, ack(3, z(1, 2)), ""),
            ],
        },
        Situation {
            title: "A leader that has proposed an epoch collects promises.",
            server: LEADER,
            make: proposing,
            rows: vec![
                (1, follower_info(4), ""),
                (1, follower_info(6), ""),
                (2, follower_info(4), ""),
                (4, follower_info(6), ""),
                (5, follower_info(6), ""),
                (1, promise(5, true), ""),
                (1, promise(5, false), ""),
                (4, promise(5, false), ""),
                (5, promise(5, false), ""),
                (5, promise(5, true), ""),
                (1, promise(4, true), ""),
                (2, promise(1, true), ""),
                (
                    2,
                    ack_epoch(4, true, z(1, 1), foreign(), None),
                    ", with a diverged history",
                ),
                (1, longer_report(true), ""),
                (4, longer_report(true), ""),
                (5, longer_report(true), ""),
                (1, diverged_message(), ", with a diverged history"),
                (2, wiped_report(7), ""),
                (1, ack(5, z(1, 2)), ""),
                (1, rejection(5), ""),
                (1, rejection(3), ""),
            ],
        },
        Situation {
            title: "A leader in synchronization responds to reports and counts acknowledgements.",
            server: LEADER,
            make: begun,
            rows: vec![
                (1, promise(5, false), ""),
                (2, promise(5, true), ""),
                (2, longer_report(true), ""),
                (1, diverged_message(), ", with a diverged history"),
                (2, diverged_message(), ", with a diverged history"),
                (1, ack(5, z(1, 2)), ""),
                (4, ack(5, z(1, 2)), ""),
                (1, rejection(5), ""),
            ],
        },
        Situation {
            title: "An established leader commits what a quorum acknowledges and repeats what a learner lacks.",
            server: LEADER,
            make: established,
            rows: vec![
                (1, ack(5, z(5, 1)), ""),
                (1, ack(5, z(1, 2)), ""),
                (1, ack(5, z(5, 2)), ""),
                (1, ack(5, z(3, 1)), ""),
                (1, ack(4, z(5, 1)), ""),
                (1, ack(1, z(5, 1)), ""),
                (2, ack(5, z(1, 2)), ""),
                (2, ack(5, z(5, 1)), ""),
                (4, ack(5, z(1, 2)), ""),
                (1, follower_info(4), ""),
                (1, follower_info(6), ""),
                (2, promise(5, true), ""),
                (2, ack_epoch(5, false, z(5, 1), ours(), None), ""),
                (1, wiped_report(7), ""),
                (1, rejection(5), ""),
                (1, rejection(4), ""),
            ],
        },
        Situation {
            title: "A rejected server does not count until it reports a different history.",
            server: LEADER,
            make: || {
                let mut cluster = begun();
                deliver_from(&mut cluster, 2, follower_info(4));
                deliver_from(&mut cluster, 1, diverged_message());
                cluster.flush(s(LEADER), 1);
                cluster
            },
            rows: vec![
                (1, follower_info(9), ""),
                (1, diverged_message(), ", with a diverged history"),
                (1, rejection(5), ""),
                (1, promise(5, true), ""),
                (2, rejection(5), ""),
                (2, diverged_message(), ", with a diverged history"),
                (2, ack(5, z(1, 2)), ""),
            ],
        },
        Situation {
            title: "The leader has dropped server 2 after a timeout.",
            server: LEADER,
            make: || {
                let mut cluster = established();
                deliver_from(&mut cluster, 2, ack(5, z(1, 2)));
                cluster.fire(s(LEADER), Timer::Peer(s(2)));
                cluster
            },
            rows: vec![(2, ack(5, z(1, 2)), ""), (2, follower_info(4), "")],
        },
        Situation {
            title: "The disk of server 1 was replaced, and server 2 has everything.",
            server: LEADER,
            make: || {
                let mut cluster = established();
                deliver_from(&mut cluster, 2, ack(5, z(5, 1)));
                deliver_from(&mut cluster, 1, wiped_report(7));
                cluster
            },
            rows: vec![
                (1, ack(5, z(1, 2)), ""),
                (1, ack(5, z(5, 1)), ""),
                (1, wiped_report(7), ""),
            ],
        },
        Situation {
            title: "A voter with a wiped disk has promised the epoch.",
            server: LEADER,
            make: || {
                let mut cluster = proposing();
                deliver_from(&mut cluster, 2, wiped_report(7));
                cluster
            },
            rows: vec![
                (2, wiped_report(7), ""),
                (2, rejection(5), ""),
                (1, promise(5, true), ""),
            ],
        },
        Situation {
            title: "An observer with a wiped disk has promised the epoch.",
            server: LEADER,
            make: || {
                let mut cluster = proposing();
                deliver_from(&mut cluster, 4, wiped_report(7));
                cluster
            },
            rows: vec![(1, promise(5, true), "")],
        },
        Situation {
            title: "Of five servers, server 1 extends the first transaction and server 2 extends the second.",
            server: LEADER,
            make: || {
                let mut cluster = elected(config(5, 0), 1, ours());
                deliver_from(&mut cluster, 1, follower_info(4));
                deliver_from(&mut cluster, 2, follower_info(4));
                cluster.flush(s(LEADER), 1);
                deliver_from(
                    &mut cluster,
                    1,
                    extended_report(&[(3, 1)], epoch_record(3, 8, z(1, 1))),
                );
                cluster
            },
            rows: vec![
                (
                    2,
                    extended_report(&[(1, 2), (2, 1)], epoch_record(2, 9, z(1, 2))),
                    "",
                ),
                (4, ack_epoch(5, true, z(1, 1), ours(), None), ""),
            ],
        },
        Situation {
            title: "A learner has adopted the epoch before it is durable on the leader.",
            server: LEADER,
            make: || {
                let mut cluster = begun();
                deliver_from(&mut cluster, 1, ack(5, z(1, 2)));
                cluster
            },
            rows: vec![(1, rejection(5), ""), (2, rejection(5), "")],
        },
        Situation {
            title: "An observer is synchronized before a quorum is.",
            server: LEADER,
            make: || {
                let mut cluster = begun();
                cluster.flush(s(LEADER), 1);
                deliver_from(&mut cluster, 4, ack(5, z(1, 2)));
                cluster
            },
            rows: vec![(1, ack(5, z(1, 2)), "")],
        },
        Situation {
            title: "A membership of only server 1 is committed; a write and the activation are not.",
            server: LEADER,
            make: || {
                let mut cluster = established();
                cluster.input(s(LEADER), Msg::Propose(vec![voters(&[1])]));
                cluster.input(s(LEADER), Msg::Propose(vec![53]));
                cluster.flush(s(LEADER), 2);
                deliver_from(&mut cluster, 1, ack(5, z(5, 2)));
                cluster
            },
            rows: vec![(1, ack(5, z(5, 3)), ""), (1, ack(5, z(5, 4)), "")],
        },
        Situation {
            title: "A leader keeps nothing before its snapshot.",
            server: LEADER,
            make: || {
                let mut cluster = established();
                cluster.zab.config.retain = 0;
                deliver_from(&mut cluster, 1, ack(5, z(5, 1)));
                cluster.snapshot(s(LEADER));
                cluster
            },
            rows: vec![
                (2, ack(5, z(1, 2)), ""),
                (2, ack(5, z(5, 1)), ""),
                (2, promise(5, true), ""),
            ],
        },
        Situation {
            title: "A non-member with a longer history than the leader has promised the epoch.",
            server: LEADER,
            make: || {
                let mut cluster = proposing();
                deliver_from(&mut cluster, 5, longer_report(true));
                cluster
            },
            rows: vec![(1, promise(5, true), "")],
        },
    ];
    check_all("leader.txt", &situations);
}
