//! Tests of reconfiguration: which quorums decide during a change, and that the ensemble keeps
//! making progress.
//!
//! Spec: `spec/extensions/reconfiguration.md`.

use crate::cluster::{Cluster, Faults, config, s, voters, z};
use crate::seeds::{Random, with_seeds};
use keepright_properties::invariants;
use keepright_properties::transaction::ACTIVATE;
use keepright_properties::{Envelope, Writes};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{
    Change, Config, Difference, DiskState, Elections, Entry, Lineage, Message, Msg, Timer,
};
use std::time::Duration;

/// Returns a serving ensemble with the voters 1 to `count`, and non-members up to the id `all`.
fn serving(count: u64, all: u64) -> Cluster {
    let mut cluster = Cluster::new(config(count, 0));
    let non_members: Vec<u64> = (count + 1..=all).collect();
    cluster = cluster.with_non_members(&non_members);
    cluster.start_all();
    cluster.until("all servers serve", Cluster::all_serve);
    cluster
}

/// Returns whether a server uses exactly these voters, with no reconfiguration in flight.
fn uses_voters(cluster: &Cluster, id: u64, ids: &[u64]) -> bool {
    let voter_config = cluster.zab.voter_config(cluster.state(s(id)));
    let expected = ids.iter().map(|id| s(*id)).collect();
    voter_config.next.is_none() && voter_config.now.voters == expected
}

/// Replaces the voters and waits until all running servers use the new membership.
fn reconfigure(cluster: &mut Cluster, ids: &[u64]) {
    assert!(cluster.write(voters(ids)));
    cluster.until("all servers use the new membership", |cluster| {
        let up = |id: &ServerId| cluster.up(*id);
        let all = cluster.ids();
        cluster.converged()
            && all
                .iter()
                .filter(|id| up(id))
                .all(|id| uses_voters(cluster, id.0, ids))
    });
}

#[test]
fn non_member_follows_without_a_vote_until_it_is_added() {
    let mut cluster = serving(3, 4);
    assert!(cluster.write(7));
    cluster.until("all servers have delivered everything", Cluster::converged);
    assert_eq!(cluster.delivered(s(4)), [7]);
    let leader = cluster.leader().expect("all servers serve");
    let others = (1..=4).map(s).filter(|id| *id != leader).collect();
    assert_eq!(cluster.state(leader).learners(), others);
    assert_eq!(cluster.state(s(4)).learners(), ServerSet::EMPTY);
    cluster.isolate(s(1));
    cluster.isolate(s(2));
    cluster.until("the leader loses its quorum", |cluster| {
        cluster.leader().is_none()
    });
    cluster.heal();
    cluster.until("all servers serve", Cluster::all_serve);
    reconfigure(&mut cluster, &[1, 2, 3, 4]);
    cluster.crash(s(3), 0);
    cluster.until("three of four serve", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(4)));
}

#[test]
fn old_voters_are_not_needed_after_activation() {
    let mut cluster = serving(3, 6);
    assert!(cluster.write(7));
    reconfigure(&mut cluster, &[4, 5, 6]);
    for id in 1..=6 {
        cluster.crash(s(id), 0);
    }
    for id in 4..=6 {
        cluster.start(s(id));
    }
    cluster.until("the new voters serve", Cluster::all_serve);
    assert!(cluster.write(8));
    cluster.until("all servers have delivered everything", Cluster::converged);
    let expected = [7, voters(&[4, 5, 6]), ACTIVATE, 8];
    assert_eq!(cluster.delivered(s(4)), expected);
}

#[test]
fn removed_leader_steps_down_and_follows() {
    let mut cluster = serving(3, 3);
    assert_eq!(cluster.leader(), Some(s(3)));
    reconfigure(&mut cluster, &[1, 2]);
    assert_eq!(cluster.leader(), Some(s(2)), "3 has no vote");
    assert_eq!(cluster.state(s(3)).following(), Some(s(2)));
    cluster.crash(s(3), 0);
    cluster.crash(s(1), 0);
    cluster.until("the leader loses its quorum", |cluster| {
        cluster.leader().is_none()
    });
}

#[test]
fn leaves_behind_exempts_only_a_removed_voter() {
    let mut cluster = serving(3, 3);
    let leader = cluster.leader().expect("all servers serve");
    assert!(cluster.write(voters(&[2, 3])));
    let has_vote = |cluster: &Cluster| {
        let state = cluster.state(leader);
        cluster.zab.voter_config(state).votes(s(1))
    };
    // Find the leader's step that removes server 1 from the voters.
    let (before, first_sent) = loop {
        let before = cluster.state(leader).clone();
        let first_sent = cluster.sent.len();
        cluster.step();
        assert!(
            cluster.now < 30_000_000,
            "the membership is not active within 30 s"
        );
        if !has_vote(&cluster) {
            break (before, first_sent);
        }
    };
    let is_left = |forgotten: Option<ServerId>| {
        let sent = cluster.sent[first_sent..]
            .iter()
            .map(|(_, envelope)| envelope);
        let sent = sent.filter(|envelope| Some(envelope.dst) != forgotten);
        let sent: Vec<_> = sent.map(|e| (e.dst, &e.message)).collect();
        let after = cluster.state(leader);
        invariants::leaves_behind(&cluster.zab, &before, after, &sent)
    };
    assert!(!is_left(None));
    assert!(is_left(Some(s(2))), "2 has a vote and lacks a transaction");
    assert!(!is_left(Some(s(1))), "1 is no longer a voter");
}

#[test]
fn reconfiguration_needs_a_quorum_of_both_memberships() {
    let mut cluster = serving(3, 6);
    for id in 5..=6 {
        cluster.crash(s(id), 0);
    }
    assert!(cluster.write(voters(&[4, 5, 6])));
    assert!(cluster.write(7));
    cluster.run_ms(500);
    let leader = cluster.leader().expect("there is still a leader");
    assert_eq!(
        cluster.delivered(leader),
        Vec::<u8>::new(),
        "one of three is not a quorum"
    );
    cluster.start(s(5));
    cluster.until("the new membership is active", |cluster| {
        let up = |id: &u64| cluster.up(s(*id));
        (1..=6)
            .filter(up)
            .all(|id| uses_voters(cluster, id, &[4, 5, 6]))
            && cluster.converged()
    });
}

#[test]
fn only_one_reconfiguration_is_in_flight() {
    let mut cluster = serving(3, 3);
    let leader = cluster.leader().expect("all servers serve");
    cluster.input(leader, Msg::Propose(vec![voters(&[1, 2])]));
    cluster.input(leader, Msg::Propose(vec![voters(&[1])]));
    cluster.input(leader, Msg::Propose(vec![ACTIVATE]));
    cluster.until("the new membership is active", |cluster| {
        cluster.converged() && uses_voters(cluster, 1, &[1, 2])
    });
    assert_eq!(cluster.delivered(s(1)), [voters(&[1, 2]), ACTIVATE]);
}

#[test]
fn no_snapshot_is_taken_during_a_reconfiguration() {
    let mut cluster = serving(3, 4);
    let leader = cluster.leader().expect("all servers serve");
    assert!(cluster.write(7));
    cluster.until("all servers have delivered everything", Cluster::converged);
    cluster.snapshot(s(1));
    let taken = cluster.state(s(1)).storage().history.snapshot().zxid;
    assert!(cluster.write(voters(&[1, 2, 4])));
    cluster.until("only the proposal is committed", |cluster| {
        let history = &cluster.state(leader).storage().history;
        let changes = history.changes();
        matches!(changes, [(_, Change::Propose(_)), (_, Change::Activate)])
            && cluster.state(leader).committed() == changes[0].0
    });
    cluster.snapshot(leader);
    let history = |id| &cluster.state(id).storage().history;
    assert!(history(leader).snapshot().zxid <= taken);
    cluster.until("all servers have delivered everything", |cluster| {
        cluster.converged()
    });
    cluster.snapshot(s(1));
    let history = &cluster.state(s(1)).storage().history;
    assert_eq!(history.snapshot().zxid, history.last_zxid());
    assert!(history.changes().is_empty() && uses_voters(&cluster, 1, &[1, 2, 4]));
}

/// Server 1 does not know the membership that it belongs to, and all servers that it knows are
/// down.
#[test]
fn new_voters_find_a_server_that_missed_the_reconfiguration() {
    let mut cluster = serving(3, 5);
    cluster.isolate(s(1));
    assert!(cluster.write(voters(&[1, 4, 5])));
    cluster.until("the others use the new membership", |cluster| {
        (2..=5).all(|id| uses_voters(cluster, id, &[1, 4, 5]))
            && cluster.leader().is_some_and(|leader| leader > s(3))
    });
    for id in [2, 3, 5] {
        cluster.crash(s(id), 0);
    }
    cluster.heal();
    cluster.until("1 and 4 serve", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(4)));
}

/// Server 3 has missed its removal, and has won an election with a vote that does not count anymore.
#[test]
fn removed_leader_does_not_keep_a_voter_from_its_quorum() {
    let mut cluster = serving(3, 3);
    cluster.restart_all();
    cluster.until("3 is elected", |it| it.state(s(3)).is_leading());
    cluster.pause(s(3));
    cluster.isolate(s(3));
    cluster.until("2 leads", |it| it.leader() == Some(s(2)));
    assert!(cluster.write(voters(&[1, 2])));
    cluster.run_ms(100);
    cluster.crash(s(2), 0);
    cluster.resume(s(3));
    cluster.connect(&[[1, 3]]);
    cluster.run_ms(50);
    cluster.start(s(2));
    cluster.connect(&[[1, 2], [1, 3]]);
    cluster.run_ms(500);
    assert_eq!(cluster.leader(), Some(s(2)));
}

#[test]
fn promoted_observer_receives_the_proposals_that_it_missed() {
    let mut cluster = Cluster::established(config(3, 1), 1);
    cluster.crash(s(1), 0);
    assert!(cluster.write(7));
    assert!(cluster.write(voters(&[2, 3, 4])));
    cluster.until("the new membership is active", |cluster| {
        (2..=4).all(|id| uses_voters(cluster, id, &[2, 3, 4])) && cluster.converged()
    });
    let expected = [7, voters(&[2, 3, 4]), ACTIVATE];
    assert_eq!(cluster.delivered(s(4)), expected);
    cluster.crash(s(3), 0);
    cluster.until("two of three serve", Cluster::all_serve);
    assert_eq!(cluster.leader(), Some(s(4)));
}

#[test]
fn history_of_a_non_member_is_adopted_only_with_its_promise() {
    let joins = |promise| {
        let external = Config {
            elections: Elections::External,
            ..config(2, 0)
        };
        let mut cluster = Cluster::new(external).with_non_members(&[3]);
        let later = Entry {
            zxid: z(1, 1),
            txn: voters(&[2, 3]),
        };
        let non_member = cluster.nodes.get_mut(&s(3)).expect("the server exists");
        non_member.disk.history.append(later.zxid, later.txn);
        cluster.start(s(2));
        cluster.input(s(2), Msg::Elected(s(2)));
        let accepted_epoch = Epoch(1);
        cluster.deliver_from(
            1,
            2,
            Message::FollowerInfo(keepright_zab::FollowerInfo::new(accepted_epoch)),
        );
        cluster.flush(s(2), 1);
        let newer = Difference::Diff {
            after: Zxid::ZERO,
            entries: [later].into_iter().collect(),
        };
        let non_member_report = Message::AckEpoch(keepright_zab::AckEpoch {
            epoch: Epoch(2),
            proposer: 0,
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            incarnation: 0,
            current_epoch: Epoch(1),
            last_zxid: z(1, 1),
            promise,
            newer: Some(Box::new(newer)),
            disk_id: keepright_zab::DiskId::NONE,
        });
        cluster.deliver_from(3, 2, non_member_report);
        let of_voter = Message::AckEpoch(keepright_zab::AckEpoch {
            epoch: Epoch(2),
            proposer: 0,
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            incarnation: 0,
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            promise: true,
            newer: None,
            disk_id: keepright_zab::DiskId::NONE,
        });
        cluster.deliver_from(1, 2, of_voter);
        let leads = cluster.state(s(2)).summary();
        assert_eq!(leads.current_epoch, Epoch(2));
        leads.last_zxid
    };
    assert_eq!(joins(true), z(1, 1));
    assert_eq!(
        joins(false),
        Zxid::ZERO,
        "the history came without a promise"
    );
}

/// Fires the timeout that server `id` keeps for `peer`, and loses the resulting messages.
fn time_out(cluster: &mut Cluster, id: ServerId, peer: ServerId) {
    for envelope in cluster.fire(id, Timer::Peer(peer)).sent {
        cluster.lose(&envelope);
    }
}

/// Makes server `id` leave its role and join `leader`.
fn elect(cluster: &mut Cluster, id: u64, leader: u64) {
    if let Some(old) = cluster.state(s(id)).following() {
        time_out(cluster, s(id), old);
    }
    cluster.input(s(id), Msg::Elected(s(leader)));
}

/// Completes the saves of the servers `ids`, and delivers the messages among them that
/// `is_delivered` selects, until none is left. Returns the other messages.
fn exchange(
    cluster: &mut Cluster,
    ids: &[u64],
    is_delivered: fn(&Message<Writes>) -> bool,
) -> Vec<Envelope> {
    let mut delayed = Vec::new();
    loop {
        for id in ids.iter().copied().map(s) {
            while !cluster.nodes[&id].unsaved.is_empty() {
                cluster.flush(id, 1);
            }
        }
        let Some(next) = cluster.intercept() else {
            return delayed;
        };
        if ids.contains(&next.src.0) && ids.contains(&next.dst.0) && is_delivered(&next.message) {
            cluster.deliver(&next);
        } else {
            delayed.push(next);
        }
    }
}

#[test]
fn pending_removal_does_not_release_a_voter_from_its_promise() {
    let config = Config {
        elections: Elections::External,
        retain: 0,
        ..config(4, 0)
    };
    let cluster = &mut Cluster::new(config).with_non_members(&[5]);
    let any = |_: &Message<Writes>| true;

    // Server 5 becomes a voter in epoch 1 without learning of it. Only servers 1 and 4 log write 7.
    for id in 1..=5 {
        cluster.start(s(id));
        elect(cluster, id, 1);
    }
    let delayed = exchange(cluster, &[1, 2, 3, 4], any);
    cluster.deliver(&delayed[0]);
    let first_epoch = cluster.intercept().expect("NewEpoch for server 5");
    cluster.input(s(1), Msg::Propose(vec![voters(&[1, 2, 3, 4, 5])]));
    exchange(cluster, &[1, 2, 3, 4], any);
    cluster.input(s(1), Msg::Propose(vec![7]));
    exchange(cluster, &[1, 4], any);

    // Epoch 2 begins without the write, with a promise of server 5.
    [2, 3, 5].into_iter().for_each(|id| elect(cluster, id, 2));
    let delayed = exchange(cluster, &[2, 3, 5], |it| !matches!(it, Message::Sync(_)));
    assert!(cluster.state(s(2)).broadcast().is_some(), "{delayed:?}");

    // Server 5 returns to epoch 1 as a non-voter, and receives both its vote and the write.
    elect(cluster, 5, 1);
    cluster.deliver(&first_epoch);
    exchange(cluster, &[1, 5], |it| {
        !matches!(it, Message::FollowerInfo(_))
    });
    assert_eq!(cluster.mark(s(5)).last_zxid, z(1, 3));

    // Epoch 2 removes server 5, and sends it a snapshot that its disk is slow to save.
    elect(cluster, 4, 2);
    exchange(cluster, &[2, 3, 4], any);
    cluster.input(s(2), Msg::Propose(vec![voters(&[2, 3, 4])]));
    exchange(cluster, &[2, 3, 4], any);
    time_out(cluster, s(2), s(5));
    cluster.snapshot(s(2));
    elect(cluster, 5, 2);
    let delayed = exchange(cluster, &[2, 5], |it| !matches!(it, Message::Sync(_)));
    cluster.deliver(&delayed[0]);
    assert_eq!(cluster.state(s(5)).summary().last_zxid, z(2, 2));

    // In memory, server 5 has no vote again. Its disk still ends with the write.
    elect(cluster, 5, 1);
    cluster.deliver(&first_epoch);
    let is_ack = |it: &&Envelope| matches!(it.message, Message::Ack(_));
    for ack in &Vec::from_iter(cluster.in_flight().filter(is_ack).cloned()) {
        cluster.deliver(ack);
    }
    assert_eq!(cluster.state(s(1)).committed(), z(1, 2));
}

/// Runs five servers with changing voters, crashes, partitions and message loss.
#[test]
fn ensemble_recovers_after_random_reconfigurations_and_faults() {
    with_seeds("ensemble_recovers_after_random", 60, |seed| {
        let mut random = Random(seed);
        let count = 1 + random.below(4) as u64;
        let config = Config {
            retain: [0, 1, 500][random.below(3)],
            max_counter: [u32::MAX, 3][random.below(2)],
            ..config(count, 0)
        };
        let mut cluster = Cluster::new(config).with_seed(random.next());
        let non_members: Vec<u64> = (count + 1..=5).collect();
        cluster = cluster.with_non_members(&non_members);
        cluster.faults = Faults {
            loss: [0, 10, 30][random.below(3)],
            duplicate: 10,
            delay: (100, [5_000, 100_000][random.below(2)]),
            save: (100, [1_500, 50_000][random.below(2)]),
        };
        let mut written = 0;
        for _ in 0..120 {
            cluster.run(Duration::from_millis(1 + random.below(400) as u64));
            let id = s(1 + random.below(5) as u64);
            match random.below(20) {
                0..2 if cluster.up(id) => {
                    let unsaved = cluster.nodes[&id].unsaved.len();
                    let kept = random.below(unsaved + 1);
                    cluster.crash(id, kept);
                }
                0..7 if !cluster.up(id) => _ = cluster.start(id),
                7 => cluster.isolate(id),
                8 => cluster.cut(id, s(1 + random.below(5) as u64)),
                9 => cluster.heal(),
                10..12 if cluster.up(id) => _ = cluster.snapshot(id),
                12..15 => {
                    let some: Vec<u64> = (1..=5).filter(|_| random.chance(50)).collect();
                    if !some.is_empty() {
                        cluster.write(voters(&some));
                    }
                }
                _ => {
                    written += 1;
                    cluster.write(written);
                }
            }
        }
        cluster.recover();
        cluster.until("the servers converge", Cluster::converged);
        written += 1;
        assert!(cluster.write(written));
        cluster.until("all servers have delivered everything", Cluster::converged);
        let leader = cluster.leader().expect("all servers serve");
        assert!(
            cluster
                .zab
                .voter_config(cluster.state(leader))
                .votes(leader)
        );
    });
}
