//! The reactions of a server to statuses.

use super::{Row, Situation, check_all, write_disk};
use crate::cluster::{Cluster, config, s, set, z};
use keepright_properties::Writes;
use keepright_types::{Epoch, Zxid};
use keepright_zab::{Divergence, Fitness, LeaderProcess, Message, Msg, PeerRole, Status, lineage};

/// Starts one server whose history ends at 1.2. Servers 1 to 5 vote, and server 6 is an observer.
fn started(id: u64) -> Cluster {
    let mut cluster = Cluster::new(config(5, 1));
    cluster.ignore_invariants();
    write_disk(&mut cluster, id, 2, 1, 2);
    cluster.start(s(id));
    cluster
}

/// Returns server 1 after it has received these messages.
fn after<const N: usize>(rows: [Row; N]) -> Cluster {
    let mut cluster = started(1);
    for (from, message, _) in rows {
        assert!(cluster.deliver_from(from, 1, message).changed);
    }
    cluster
}

/// Returns a status of `sender` after `change`. By default, the sender votes for itself. Its
/// history ends at `counter` in epoch 1.
fn status(sender: u64, counter: u32, change: impl FnOnce(&mut Status)) -> Row {
    let cluster = started(1);
    let mut status = cluster.zab.status(s(1), cluster.state(s(1)));
    status.role = PeerRole::Looking(Some(s(sender)));
    status.facts.history.last_zxid = z(1, counter);
    change(&mut status);
    (sender, Message::Status(status.into()), "")
}

fn votes(sender: u64, counter: u32, candidate: u64) -> Row {
    status(sender, counter, |it| {
        it.role = PeerRole::Looking(Some(s(candidate)))
    })
}

fn follows(sender: u64, leader: u64) -> Row {
    status(sender, 1, |it| it.role = PeerRole::Following(s(leader)))
}

fn leads(sender: u64, is_serving: bool) -> Row {
    status(sender, 1, |it| {
        it.role = PeerRole::Leading { after: Epoch(0) };
        it.is_serving = is_serving;
    })
}

fn with_membership(sender: u64, counter: u32) -> Row {
    let (_, message, _) = status(sender, counter, |it| {
        it.facts.voter_info.source = keepright_zab::MembershipSource::Reconfiguration
    });
    (sender, message, " with a membership in its history")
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

#[test]
fn status_reactions_match_the_recorded_ones() {
    let situations = [
        Situation {
            title: "A server votes for itself until a better candidate appears.",
            server: 1,
            make: || started(1),
            rows: vec![
                votes(2, 1, 2),
                votes(2, 2, 2),
                votes(2, 1, 3),
                status(2, 3, |it| it.fitness = Fitness::Unable),
                status(2, 3, |it| it.fitness = Fitness::Stalled),
                status(2, 3, |it| it.penalty = 1),
                status(2, 1, |it| it.is_successor = true),
                votes(6, 3, 6),
                votes(9, 3, 9),
                with_membership(9, 2),
                with_membership(9, 3),
                follows(2, 3),
                leads(2, false),
                leads(9, false),
                leads(9, true),
            ],
        },
        Situation {
            title: "A server votes for server 3.",
            server: 1,
            make: || after([votes(3, 3, 3)]),
            rows: vec![
                votes(3, 3, 3),
                votes(2, 3, 2),
                votes(2, 4, 2),
                votes(4, 3, 4),
                status(3, 3, |it| it.fitness = Fitness::Unable),
                leads(3, false),
                (3, rejection(), ""),
            ],
        },
        Situation {
            title: "A candidate needs one more vote.",
            server: 1,
            make: || after([votes(2, 1, 1)]),
            rows: vec![
                votes(3, 1, 1),
                votes(2, 1, 1),
                votes(6, 1, 1),
                votes(9, 1, 1),
                follows(3, 1),
            ],
        },
        Situation {
            title: "A candidate waits for the last vote.",
            server: 1,
            make: || after([2, 3, 4].map(|id| votes(id, 1, 1))),
            rows: vec![votes(5, 1, 1), votes(5, 1, 5), votes(5, 3, 5)],
        },
        Situation {
            title: "A prospective leader has lost servers 4 and 5 to a rival.",
            server: 1,
            make: || {
                let [a, b, c, d] = [2, 3, 4, 5].map(|id| votes(id, 1, 1));
                after([a, b, c, d, leads(5, false), follows(4, 5)])
            },
            rows: vec![
                votes(3, 1, 3),
                follows(3, 1),
                follows(3, 5),
                status(3, 1, |it| it.vetoes = set(&[1])),
            ],
        },
        Situation {
            title: "A server declines leadership, and has no link to server 4.",
            server: 1,
            make: || {
                let mut cluster = started(1);
                cluster.input(s(1), Msg::Links(set(&[2, 3])));
                cluster.decline_leadership(s(1), true);
                cluster
            },
            rows: vec![votes(2, 1, 2), votes(4, 3, 4), leads(4, true)],
        },
        Situation {
            title: "A learner follows server 3 for as long as that server leads.",
            server: 1,
            make: || after([leads(3, false)]),
            rows: vec![
                votes(2, 4, 2),
                leads(4, true),
                leads(3, true),
                votes(3, 1, 3),
                follows(3, 4),
                (3, rejection(), ""),
            ],
        },
        Situation {
            title: "An observer looks for a leader.",
            server: 6,
            make: || started(6),
            rows: vec![votes(2, 1, 2), votes(9, 1, 9), leads(2, false)],
        },
        Situation {
            title: "A server has left its leader because their histories have diverged.",
            server: 1,
            make: || after([leads(3, true), (3, rejection(), "")]),
            rows: vec![
                votes(3, 3, 3),
                status(3, 3, |it| it.vetoes = set(&[1])),
                votes(3, 4, 3),
                leads(3, true),
                leads(2, true),
            ],
        },
    ];
    check_all("looking.txt", &situations);
}

#[test]
fn server_that_lacks_commits_shares_the_penalty_of_a_crashed_leader() {
    let crashed = LeaderProcess {
        id: s(3),
        incarnation: 7,
        has_restarted: true,
    };
    for (committed, has_crashed, penalty) in [(3, true, 1), (2, true, 0), (3, false, 0)] {
        let cluster = after([status(2, 3, |it| {
            it.facts.committed = z(1, committed);
            it.crashed_leaders.extend(has_crashed.then_some(crashed));
        })]);
        let own = cluster.zab.status(s(1), cluster.state(s(1)));
        assert_eq!(own.penalty, penalty, "{committed}, {has_crashed}");
    }
}
