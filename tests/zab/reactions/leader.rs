//! The messages of learners, as leaders take them.

use super::{Situation, entry, foreign, give, hold, ours, term};
use crate::cluster::{Cluster, Envelope, Numbers, config, s, voters, z};
use std::collections::BTreeSet;
use types::{Epoch, Round, Zxid};
use zab::{
    Config, Difference, DiskState, Divergence, EpochRecord, Lineage, Message, Msg, Notification,
    PeerState, Timer, lineage,
};

const LEADER: u8 = 3;

/// Server 3 of three, which has two transactions of epoch 1 and wants to lead. Server 4 observes, and server 5 is about to join.
fn discovering() -> Cluster {
    elected(config(3, 1), 2, ours())
}

/// Server 3 when all have voted for it. It has so many transactions, of this lineage.
fn elected(config: Config, transactions: u32, lineage: Lineage) -> Cluster {
    let others = config
        .membership
        .voters
        .difference(&[s(LEADER)].into_iter().collect());
    let mut cluster = Cluster::new(config).with_newcomers(&[5]);
    // What others say below, nobody has done.
    cluster.fallen = Some(BTreeSet::new());
    give(&mut cluster, LEADER, transactions, 1, 3);
    let node = cluster.nodes.get_mut(&s(LEADER)).expect("a server");
    node.disk.lineage = lineage;
    cluster.start(s(LEADER));
    for voter in others.iter() {
        let supports = Notification {
            round: Round::first(Epoch(3)),
            peer_state: PeerState::Following(s(LEADER)),
        };
        say(&mut cluster, voter.0, Message::Notification(supports));
    }
    cluster
}

/// The same when server 1 has followed it, and it has proposed epoch 5.
fn proposing() -> Cluster {
    let mut cluster = discovering();
    say(&mut cluster, 1, follower_info(4));
    cluster.flush(s(LEADER), 1);
    cluster
}

/// The same when server 1 has promised that epoch, and it has begun.
fn begun() -> Cluster {
    let mut cluster = proposing();
    say(&mut cluster, 1, promise(5, true));
    cluster
}

/// The same when server 1 has taken it over, and a transaction is on its way.
fn established() -> Cluster {
    let mut cluster = begun();
    cluster.flush(s(LEADER), 1);
    say(&mut cluster, 1, ack(5, z(1, 2)));
    cluster.input(s(LEADER), Msg::Propose(51));
    cluster.flush(s(LEADER), 1);
    cluster
}

fn say(cluster: &mut Cluster, from: u8, message: Message<Numbers>) {
    let (src, dst) = (s(from), s(LEADER));
    let effects = cluster.deliver(&Envelope { src, dst, message });
    assert!(effects.changed);
}

fn follower_info(accepted: u32) -> Message<Numbers> {
    Message::FollowerInfo(zab::FollowerInfo {
        accepted_epoch: Epoch(accepted),
    })
}

fn ack(epoch: u32, zxid: Zxid) -> Message<Numbers> {
    Message::Ack(zab::Ack {
        epoch: Epoch(epoch),
        zxid,
    })
}

fn ack_epoch(
    epoch: u32,
    promise: bool,
    last: Zxid,
    lineage: Lineage,
    newer: Option<Difference<Numbers>>,
) -> Message<Numbers> {
    Message::AckEpoch(zab::AckEpoch {
        epoch: Epoch(epoch),
        current_epoch: Epoch(1),
        last_zxid: last,
        promise,
        lineage,
        disk_state: DiskState::Intact,
        incarnation: 0,
        newer: newer.map(Box::new),
    })
}

/// Of a server that has what the leader has.
fn promise(epoch: u32, promise: bool) -> Message<Numbers> {
    ack_epoch(epoch, promise, z(1, 2), ours(), None)
}

/// Of a server that has a transaction more than the leader.
fn of_more(promise: bool) -> Message<Numbers> {
    let newer = Difference::Diff {
        after: z(1, 2),
        entries: vec![entry(1, 3)],
    };
    ack_epoch(5, promise, z(1, 3), ours(), Some(newer))
}

/// Of a server that has another history.
fn of_another() -> Message<Numbers> {
    ack_epoch(5, true, z(1, 1), foreign(), None)
}

/// Of a server whose disk was empty when others had data.
fn of_nothing(incarnation: u64) -> Message<Numbers> {
    Message::AckEpoch(zab::AckEpoch {
        epoch: Epoch(5),
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        promise: true,
        lineage: Lineage::default(),
        disk_state: DiskState::Wiped,
        incarnation,
        newer: None,
    })
}

/// Of a server that has gone on after the first transaction with these, which the leader lacks.
fn gone_on(next: &[(u32, u32)], later: EpochRecord) -> Message<Numbers> {
    let entries: Vec<_> = next
        .iter()
        .map(|(epoch, counter)| entry(*epoch, *counter))
        .collect();
    let last = entries.last().map_or(z(1, 1), |entry| entry.zxid);
    let after = z(1, 1);
    let newer = Difference::Diff { after, entries };
    let lineage = Lineage::of(vec![term(1, 7, Zxid::ZERO), later]);
    ack_epoch(5, true, last, lineage, Some(newer))
}

fn refuse(epoch: u32) -> Message<Numbers> {
    Message::Reject(zab::Rejection {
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
fn leaders_react_to_the_messages_of_learners_as_is_written_down() {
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
            title: "A leader that has proposed an epoch takes promises of it.",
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
                    ", with another history",
                ),
                (1, of_more(true), ""),
                (4, of_more(true), ""),
                (5, of_more(true), ""),
                (1, of_another(), ", with another history"),
                (2, of_nothing(7), ""),
                (1, ack(5, z(1, 2)), ""),
                (1, refuse(5), ""),
                (1, refuse(3), ""),
            ],
        },
        Situation {
            title: "A leader that synchronizes answers reports and counts acknowledgements.",
            server: LEADER,
            make: begun,
            rows: vec![
                (1, promise(5, false), ""),
                (2, promise(5, true), ""),
                (2, of_more(true), ""),
                (1, of_another(), ", with another history"),
                (2, of_another(), ", with another history"),
                (1, ack(5, z(1, 2)), ""),
                (4, ack(5, z(1, 2)), ""),
                (1, refuse(5), ""),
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
                (1, of_nothing(7), ""),
                (1, refuse(5), ""),
                (1, refuse(4), ""),
            ],
        },
        Situation {
            title: "A server that is kept out counts for nothing until it reports another history.",
            server: LEADER,
            make: || {
                let mut cluster = begun();
                say(&mut cluster, 2, follower_info(4));
                say(&mut cluster, 1, of_another());
                cluster.flush(s(LEADER), 1);
                cluster
            },
            rows: vec![
                (1, follower_info(9), ""),
                (1, of_another(), ", with another history"),
                (1, refuse(5), ""),
                (1, promise(5, true), ""),
                (2, refuse(5), ""),
                (2, of_another(), ", with another history"),
                (2, ack(5, z(1, 2)), ""),
            ],
        },
        Situation {
            title: "A leader has given up server 2, which is silent.",
            server: LEADER,
            make: || {
                let mut cluster = established();
                say(&mut cluster, 2, ack(5, z(1, 2)));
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
                say(&mut cluster, 2, ack(5, z(5, 1)));
                say(&mut cluster, 1, of_nothing(7));
                cluster
            },
            rows: vec![
                (1, ack(5, z(1, 2)), ""),
                (1, ack(5, z(5, 1)), ""),
                (1, of_nothing(7), ""),
            ],
        },
        Situation {
            title: "One has promised the epoch, but its disk does not remember.",
            server: LEADER,
            make: || {
                let mut cluster = proposing();
                say(&mut cluster, 2, of_nothing(7));
                cluster
            },
            rows: vec![
                (2, of_nothing(7), ""),
                (2, refuse(5), ""),
                (1, promise(5, true), ""),
            ],
        },
        Situation {
            title: "An observer has promised the epoch, but its disk does not remember.",
            server: LEADER,
            make: || {
                let mut cluster = proposing();
                say(&mut cluster, 4, of_nothing(7));
                cluster
            },
            rows: vec![(1, promise(5, true), "")],
        },
        Situation {
            title: "Server 3 has decided alone what it has; others may have gone on from the transaction before.",
            server: LEADER,
            make: || {
                let alone = EpochRecord {
                    voters: [s(LEADER)].into_iter().collect(),
                    ..term(1, 7, Zxid::ZERO)
                };
                let mut cluster = elected(config(3, 0), 2, Lineage::of(vec![alone]));
                say(&mut cluster, 1, follower_info(4));
                cluster.flush(s(LEADER), 1);
                cluster
            },
            rows: vec![(1, gone_on(&[(2, 1)], term(2, 8, z(1, 1))), "")],
        },
        Situation {
            title: "Server 1 of five has gone on from the first transaction, without the second one that server 2 goes on from.",
            server: LEADER,
            make: || {
                let mut cluster = elected(config(5, 0), 1, ours());
                say(&mut cluster, 1, follower_info(4));
                say(&mut cluster, 2, follower_info(4));
                cluster.flush(s(LEADER), 1);
                say(&mut cluster, 1, gone_on(&[(3, 1)], term(3, 8, z(1, 1))));
                cluster
            },
            rows: vec![
                (2, gone_on(&[(1, 2), (2, 1)], term(2, 9, z(1, 2))), ""),
                (4, ack_epoch(5, true, z(1, 1), ours(), None), ""),
            ],
        },
        Situation {
            title: "A learner has taken over the epoch before the leader has it on disk.",
            server: LEADER,
            make: || {
                let mut cluster = begun();
                say(&mut cluster, 1, ack(5, z(1, 2)));
                cluster
            },
            rows: vec![(1, refuse(5), ""), (2, refuse(5), "")],
        },
        Situation {
            title: "An observer is synchronized before a quorum is.",
            server: LEADER,
            make: || {
                let mut cluster = begun();
                cluster.flush(s(LEADER), 1);
                say(&mut cluster, 4, ack(5, z(1, 2)));
                cluster
            },
            rows: vec![(1, ack(5, z(1, 2)), "")],
        },
        Situation {
            title: "Server 1 is to be the only voter, and that is committed; a write and the end of the change are not.",
            server: LEADER,
            make: || {
                let mut cluster = established();
                cluster.input(s(LEADER), Msg::Propose(voters(&[1])));
                cluster.input(s(LEADER), Msg::Propose(53));
                cluster.flush(s(LEADER), 2);
                say(&mut cluster, 1, ack(5, z(5, 2)));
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
                say(&mut cluster, 1, ack(5, z(5, 1)));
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
            title: "A server without a vote has promised the epoch, and has more than the leader.",
            server: LEADER,
            make: || {
                let mut cluster = proposing();
                say(&mut cluster, 5, of_more(true));
                cluster
            },
            rows: vec![(1, promise(5, true), "")],
        },
    ];
    hold("leader.txt", &situations);
}
