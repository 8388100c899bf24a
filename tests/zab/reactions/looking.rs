//! The notifications of others, as LOOKING servers take them.

use super::{Situation, give, hold};
use crate::cluster::{Cluster, Envelope, Numbers, config, s, z};
use std::collections::BTreeSet;
use types::{Epoch, Round, Zxid};
use zab::{Divergence, Message, Msg, Notification, PeerState, Vote, lineage};

/// Server 1 of five, which votes for server 3 in round 2.5. Server 6 observes.
fn voting() -> Cluster {
    let mut cluster = Cluster::new(config(5, 1));
    cluster.fallen = Some(BTreeSet::new());
    give(&mut cluster, 1, 2, 1, 2);
    cluster.start(s(1));
    let (src, dst, message) = (s(3), s(1), vote(5, 3, z(1, 3)));
    assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
    cluster
}

fn says(count: u32, peer_state: PeerState) -> Message<Numbers> {
    let round = Round {
        epoch: Epoch(2),
        count,
    };
    Message::Notification(Notification { round, peer_state })
}

/// Its sender has another history.
fn refuse() -> Message<Numbers> {
    Message::Reject(zab::Rejection {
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

/// A vote for a server whose history of epoch 1 ends there.
fn vote(count: u32, leader: u8, last_zxid: Zxid) -> Message<Numbers> {
    let vote = Vote {
        leader: s(leader),
        current_epoch: Epoch(1),
        last_zxid,
        change: Zxid::ZERO,
        has_membership: false,
    };
    says(count, PeerState::Looking(vote))
}

/// A vote for a server that has nothing.
fn vote_for_nothing(count: u32, leader: u8) -> Message<Numbers> {
    says(count, PeerState::Looking(nothing(leader)))
}

fn nothing(leader: u8) -> Vote {
    Vote {
        leader: s(leader),
        current_epoch: Epoch(0),
        last_zxid: Zxid::ZERO,
        change: Zxid::ZERO,
        has_membership: false,
    }
}

/// A vote for a server whose history has more than that of others, and says who votes.
fn vote_by_members(count: u32, leader: u8) -> Message<Numbers> {
    let vote = Vote {
        current_epoch: Epoch(1),
        last_zxid: z(1, 9),
        has_membership: true,
        ..nothing(leader)
    };
    says(count, PeerState::Looking(vote))
}

#[test]
fn servers_react_to_notifications_as_is_written_down() {
    let situations = [
        Situation {
            title: "A looking server takes votes of its round and of later ones.",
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
                (2, says(5, PeerState::Asking), ""),
                (2, says(6, PeerState::Asking), ""),
                (6, says(6, PeerState::Asking), ""),
                (2, says(5, PeerState::Following(s(3))), ""),
                (2, says(6, PeerState::Following(s(3))), ""),
                (2, says(5, PeerState::Following(s(4))), ""),
                (2, says(5, PeerState::Following(s(9))), ""),
                (6, says(5, PeerState::Following(s(3))), ""),
                (2, says(4, PeerState::Leading { established: false }), ""),
                (2, says(4, PeerState::Leading { established: true }), ""),
                (2, says(5, PeerState::Leading { established: false }), ""),
            ],
        },
        Situation {
            title: "A server that stands aside supports whoever asks it.",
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
                (2, says(9, PeerState::Asking), ""),
                (4, says(9, PeerState::Leading { established: true }), ""),
                (2, says(9, PeerState::Following(s(4))), ""),
            ],
        },
        Situation {
            title: "A server that has a leader says so to who asks.",
            server: 1,
            make: || {
                let mut cluster = voting();
                let (src, dst, message) = (
                    s(3),
                    s(1),
                    says(5, PeerState::Leading { established: true }),
                );
                cluster.deliver(&Envelope { src, dst, message });
                cluster
            },
            rows: vec![
                (2, vote(6, 2, z(1, 4)), ""),
                (6, says(0, PeerState::Asking), ""),
                (2, says(6, PeerState::Following(s(3))), ""),
                (3, refuse(), ""),
            ],
        },
        Situation {
            title: "A server that stands aside prefers whoever may lead, though nobody has anything.",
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
            title: "Server 1 of two votes for server 9, which knows of other members.",
            server: 1,
            make: || {
                let mut cluster = Cluster::new(config(2, 0)).with_newcomers(&[9]);
                give(&mut cluster, 1, 2, 1, 2);
                cluster.start(s(1));
                let (src, dst, message) = (s(9), s(1), vote_by_members(5, 9));
                assert!(cluster.deliver(&Envelope { src, dst, message }).changed);
                cluster
            },
            rows: vec![
                (9, vote_by_members(4, 9), ""),
                (2, says(5, PeerState::Following(s(9))), ""),
            ],
        },
        Situation {
            title: "A server votes for itself.",
            server: 1,
            make: || {
                let mut cluster = Cluster::new(config(5, 1));
                give(&mut cluster, 1, 2, 1, 2);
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
            title: "A server that stands aside votes for another one.",
            server: 1,
            make: || {
                let mut cluster = voting();
                cluster.decline_leadership(s(1), true);
                let (src, dst, message) = (s(2), s(1), vote(9, 2, z(1, 1)));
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
            title: "An observer asks who leads.",
            server: 6,
            make: || {
                let mut cluster = Cluster::new(config(5, 1));
                give(&mut cluster, 6, 2, 1, 2);
                cluster.start(s(6));
                cluster
            },
            rows: vec![
                (2, vote(0, 2, z(1, 1)), ""),
                (2, vote(5, 2, z(1, 1)), ""),
                (9, vote(5, 9, z(1, 1)), ""),
                (2, says(5, PeerState::Asking), ""),
                (2, says(0, PeerState::Following(s(9))), ""),
            ],
        },
        Situation {
            title: "A server has left its leader, whose history is another one.",
            server: 1,
            make: || {
                let mut cluster = voting();
                for message in [says(5, PeerState::Leading { established: true }), refuse()] {
                    let (src, dst) = (s(3), s(1));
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
                (3, says(5, PeerState::Leading { established: true }), ""),
                (3, says(6, PeerState::Leading { established: true }), ""),
                (2, says(6, PeerState::Leading { established: true }), ""),
            ],
        },
    ];
    hold("looking.txt", &situations);
}
