//! The reactions of a server to notifications.

use super::{Situation, check_all, write_disk};
use crate::cluster::{Cluster, config, s, z};
use keepright_properties::{Envelope, Writes};
use keepright_types::{Epoch, Round, Zxid};
use keepright_zab::{Divergence, Message, Msg, Notification, PeerState, Vote, lineage};

/// Returns server 1 of five, which votes for server 3 in round 2.5. Server 6 is an observer.
fn voting() -> Cluster {
    let mut cluster = Cluster::new(config(5, 1));
    cluster.ignore_invariants();
    write_disk(&mut cluster, 1, 2, 1, 2);
    cluster.start(s(1));
    let src = s(3);
    let dst = s(1);
    let message = vote(5, 3, z(1, 3));
    assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
    cluster
}

fn notification_of(count: u32, peer_state: PeerState) -> Message<Writes> {
    let round = Round {
        epoch: Epoch(2),
        count,
    };
    Message::Notification(Notification { round, peer_state })
}

/// Returns a rejection from a server whose history has diverged.
fn rejection() -> Message<Writes> {
    Message::Reject(keepright_zab::Rejection {
        epoch: Epoch(3),
        current_epoch: Epoch(1),
        last_zxid: z(1, 3),
        divergence: Divergence {
            reason: lineage::Reason::DuplicateEpoch(Epoch(1)),
            common: Zxid::ZERO,
            last: z(1, 3),
            other: z(1, 2),
        },
    })
}

/// Returns a vote for a server whose history is from epoch 1 and ends at `last_zxid`.
fn vote(count: u32, leader: u64, last_zxid: Zxid) -> Message<Writes> {
    let vote = Vote {
        leader: s(leader),
        current_epoch: Epoch(1),
        last_zxid,
        change: Zxid::ZERO,
        has_membership: false,
        penalty: keepright_zab::Penalty::NONE,
    };
    notification_of(count, PeerState::Looking(vote))
}

/// Returns a vote for a server with an empty history.
fn vote_for_nothing(count: u32, leader: u64) -> Message<Writes> {
    notification_of(count, PeerState::Looking(nothing(leader)))
}

fn nothing(leader: u64) -> Vote {
    Vote {
        leader: s(leader),
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        change: Zxid::ZERO,
        has_membership: false,
        penalty: keepright_zab::Penalty::NONE,
    }
}

/// Returns a vote for a server whose history is the most recent and contains a membership.
fn vote_by_members(count: u32, leader: u64) -> Message<Writes> {
    let vote = Vote {
        current_epoch: Epoch(1),
        last_zxid: z(1, 9),
        has_membership: true,
        penalty: keepright_zab::Penalty::NONE,
        ..nothing(leader)
    };
    notification_of(count, PeerState::Looking(vote))
}

#[test]
fn notification_reactions_match_the_recorded_ones() {
    let situations = [
        Situation {
            title: "A LOOKING server accepts votes of its own round and of later rounds.",
            server: 1,
            make: voting,
            rows: vec![
                (2, vote(5, 3, z(1, 3)), ""),
                (2, vote(5, 2, z(1, 2)), ""),
                (2, vote(5, 2, z(1, 4)), ""),
                (2, vote(4, 2, z(1, 4)), ""),
                (2, vote(6, 2, z(1, 1)), ""),
                (2, vote(6, 2, z(1, 4)), ""),
                (6, vote(5, 3, z(1, 3)), ""),
                (2, vote(5, 6, z(1, 4)), ""),
                (2, vote(5, 1, z(1, 2)), ""),
                (2, vote(5, 1, z(1, 9)), ""),
                (2, vote(4, 1, z(1, 9)), ""),
                (2, vote(6, 1, z(1, 9)), ""),
                (2, notification_of(5, PeerState::Asking), ""),
                (2, notification_of(6, PeerState::Asking), ""),
                (6, notification_of(6, PeerState::Asking), ""),
                (2, notification_of(5, PeerState::Following(s(3))), ""),
                (2, notification_of(6, PeerState::Following(s(3))), ""),
                (2, notification_of(5, PeerState::Following(s(4))), ""),
                (2, notification_of(5, PeerState::Following(s(9))), ""),
                (6, notification_of(5, PeerState::Following(s(3))), ""),
                (
                    2,
                    notification_of(4, PeerState::Leading { has_quorum: false }),
                    "",
                ),
                (
                    2,
                    notification_of(4, PeerState::Leading { has_quorum: true }),
                    "",
                ),
                (
                    2,
                    notification_of(5, PeerState::Leading { has_quorum: false }),
                    "",
                ),
            ],
        },
        Situation {
            title: "A server that declines leadership supports any candidate.",
            server: 1,
            make: || {
                let mut cluster = voting();
                cluster.input(s(1), Msg::Links([2, 3].map(s).into_iter().collect()));
                cluster.decline_leadership(s(1), true);
                cluster
            },
            rows: vec![
                (2, vote(6, 2, z(1, 1)), ""),
                (2, vote(9, 2, z(1, 1)), ""),
                (2, vote(4, 2, z(1, 1)), ""),
                (4, vote(9, 4, z(1, 9)), ""),
                (2, vote(9, 1, z(1, 9)), ""),
                (2, vote_for_nothing(6, 1), ""),
                (2, notification_of(9, PeerState::Asking), ""),
                (
                    4,
                    notification_of(9, PeerState::Leading { has_quorum: true }),
                    "",
                ),
                (2, notification_of(9, PeerState::Following(s(4))), ""),
            ],
        },
        Situation {
            title: "A server that has a leader reports it to LOOKING peers.",
            server: 1,
            make: || {
                let mut cluster = voting();
                let src = s(3);
                let dst = s(1);
                let message = notification_of(5, PeerState::Leading { has_quorum: true });
                cluster.deliver(&Envelope { src, dst, message });
                cluster
            },
            rows: vec![
                (2, vote(6, 2, z(1, 4)), ""),
                (6, notification_of(0, PeerState::Asking), ""),
                (2, notification_of(6, PeerState::Following(s(3))), ""),
                (3, rejection(), ""),
            ],
        },
        Situation {
            title: "A server that declines leadership prefers another candidate even if all histories are empty.",
            server: 3,
            make: || {
                let mut cluster = Cluster::new(config(3, 0));
                cluster.start(s(3));
                cluster.decline_leadership(s(3), true);
                cluster
            },
            rows: vec![(1, vote_for_nothing(9, 1), "")],
        },
        Situation {
            title: "Server 1 of two votes for server 9, which has a different membership.",
            server: 1,
            make: || {
                let mut cluster = Cluster::new(config(2, 0)).with_non_members(&[9]);
                write_disk(&mut cluster, 1, 2, 1, 2);
                cluster.start(s(1));
                let src = s(9);
                let dst = s(1);
                let message = vote_by_members(5, 9);
                assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
                cluster
            },
            rows: vec![
                (9, vote_by_members(4, 9), ""),
                (2, notification_of(5, PeerState::Following(s(9))), ""),
            ],
        },
        Situation {
            title: "A server votes for itself.",
            server: 1,
            make: || {
                let mut cluster = Cluster::new(config(5, 1));
                write_disk(&mut cluster, 1, 2, 1, 2);
                cluster.start(s(1));
                cluster
            },
            rows: vec![
                (2, vote(0, 2, z(1, 1)), ""),
                (2, vote(1, 2, z(1, 1)), ""),
                (2, vote(1, 2, z(1, 3)), ""),
            ],
        },
        Situation {
            title: "A server that declines leadership has voted for another server.",
            server: 1,
            make: || {
                let mut cluster = voting();
                cluster.decline_leadership(s(1), true);
                let src = s(2);
                let dst = s(1);
                let message = vote(9, 2, z(1, 1));
                cluster.deliver(&Envelope { src, dst, message });
                cluster
            },
            rows: vec![
                (4, vote(8, 4, z(1, 1)), ""),
                (4, vote(9, 4, z(1, 0)), ""),
                (4, vote(9, 4, z(1, 2)), ""),
                (3, vote(9, 2, z(1, 1)), ""),
            ],
        },
        Situation {
            title: "An observer looks for a leader.",
            server: 6,
            make: || {
                let mut cluster = Cluster::new(config(5, 1));
                write_disk(&mut cluster, 6, 2, 1, 2);
                cluster.start(s(6));
                cluster
            },
            rows: vec![
                (2, vote(0, 2, z(1, 1)), ""),
                (2, vote(5, 2, z(1, 1)), ""),
                (9, vote(5, 9, z(1, 1)), ""),
                (2, notification_of(5, PeerState::Asking), ""),
                (2, notification_of(0, PeerState::Following(s(9))), ""),
            ],
        },
        Situation {
            title: "A server has left its leader because their histories have diverged.",
            server: 1,
            make: || {
                let mut cluster = voting();
                for message in [
                    notification_of(5, PeerState::Leading { has_quorum: true }),
                    rejection(),
                ] {
                    let src = s(3);
                    let dst = s(1);
                    assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
                }
                cluster
            },
            rows: vec![
                (3, vote(6, 3, z(1, 3)), ""),
                (2, vote(6, 3, z(1, 3)), ""),
                (6, vote(6, 3, z(1, 3)), ""),
                (3, vote(6, 3, z(1, 4)), ""),
                (2, vote(6, 3, z(1, 4)), ""),
                (
                    3,
                    notification_of(5, PeerState::Leading { has_quorum: true }),
                    "",
                ),
                (
                    3,
                    notification_of(6, PeerState::Leading { has_quorum: true }),
                    "",
                ),
                (
                    2,
                    notification_of(6, PeerState::Leading { has_quorum: true }),
                    "",
                ),
            ],
        },
    ];
    check_all("looking.txt", &situations);
}
