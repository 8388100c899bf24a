//! Tests of reconfiguration: which quorums decide during a change, and that the ensemble keeps
//! making progress.
//!
//! Spec: `spec/extensions/reconfiguration.md`.

use crate::cluster::{Cluster, config, s, voters, z};
use crate::sim::{Faults, Random, Sim, with_seeds};
use std::time::Duration;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};
use verification::invariants;
use verification::transaction::ACTIVATE;
use verification::{Envelope, Writes};
use zab::PeerState;
use zab::{Change, Config, Difference, DiskState, Elections, Entry, Lineage, Message, Msg, Timer};

/// Returns a serving ensemble with the voters 1 to `count`, and non-members up to the id `all`.
fn serving(count: u64, all: u64) -> Sim {
    let mut sim = Sim::new(config(count, 0), 1);
    let non_members: Vec<u64> = (count + 1..=all).collect();
    sim.cluster = sim.cluster.with_non_members(&non_members);
    for id in sim.cluster.ids() {
        sim.start(id);
    }
    sim.until("all servers serve", Sim::all_serve);
    sim
}

/// Returns whether a server uses exactly these voters, with no reconfiguration in flight.
fn uses_voters(sim: &Sim, id: u64, ids: &[u64]) -> bool {
    let voter_config = sim.cluster.zab.voter_config(sim.cluster.state(s(id)));
    let expected = ids.iter().map(|id| s(*id)).collect();
    voter_config.next.is_none() && voter_config.now.voters == expected
}

/// Replaces the voters and waits until all running servers use the new membership.
fn reconfigure(sim: &mut Sim, ids: &[u64]) {
    assert!(sim.write(voters(ids)));
    sim.until("all servers use the new membership", |sim| {
        let up = |id: &ServerId| sim.cluster.up(*id);
        let all = sim.cluster.ids();
        sim.converged()
            && all
                .iter()
                .filter(|id| up(id))
                .all(|id| uses_voters(sim, id.0, ids))
    });
}

#[test]
fn non_member_follows_without_a_vote_until_it_is_added() {
    let mut sim = serving(3, 4);
    assert!(sim.write(7));
    sim.until("all servers have delivered everything", Sim::converged);
    assert_eq!(sim.cluster.delivered(s(4)), [7]);
    let leader = sim.leader().expect("all servers serve");
    let others = (1..=4).map(s).filter(|id| *id != leader).collect();
    assert_eq!(sim.cluster.state(leader).learners(), others);
    assert_eq!(sim.cluster.state(s(4)).learners(), ServerSet::EMPTY);
    sim.isolate(s(1));
    sim.isolate(s(2));
    sim.until("the leader loses its quorum", |sim| sim.leader().is_none());
    sim.heal();
    sim.until("all servers serve", Sim::all_serve);
    reconfigure(&mut sim, &[1, 2, 3, 4]);
    sim.crash(s(3), 0);
    sim.until("three of four serve", Sim::all_serve);
    assert_eq!(sim.leader(), Some(s(4)));
}

#[test]
fn old_voters_are_not_needed_after_activation() {
    let mut sim = serving(3, 6);
    assert!(sim.write(7));
    reconfigure(&mut sim, &[4, 5, 6]);
    for id in 1..=6 {
        sim.crash(s(id), 0);
    }
    for id in 4..=6 {
        sim.start(s(id));
    }
    sim.until("the new voters serve", Sim::all_serve);
    assert!(sim.write(8));
    sim.until("all servers have delivered everything", Sim::converged);
    let expected = [7, voters(&[4, 5, 6]), ACTIVATE, 8];
    assert_eq!(sim.cluster.delivered(s(4)), expected);
}

#[test]
fn removed_leader_steps_down_and_follows() {
    let mut sim = serving(3, 3);
    assert_eq!(sim.leader(), Some(s(3)));
    reconfigure(&mut sim, &[1, 2]);
    assert_eq!(sim.leader(), Some(s(2)), "3 has no vote");
    assert_eq!(sim.cluster.state(s(3)).following(), Some(s(2)));
    sim.crash(s(3), 0);
    sim.crash(s(1), 0);
    sim.until("the leader loses its quorum", |sim| sim.leader().is_none());
}

#[test]
fn leaves_behind_exempts_only_a_removed_voter() {
    let mut sim = serving(3, 3);
    let leader = sim.leader().expect("all servers serve");
    assert!(sim.write(voters(&[2, 3])));
    let has_vote = |sim: &Sim| {
        let state = sim.cluster.state(leader);
        sim.cluster.zab.voter_config(state).votes(s(1))
    };
    // Find the leader's step that removes server 1 from the voters.
    let (before, first_sent) = loop {
        let before = sim.cluster.state(leader).clone();
        let first_sent = sim.sent.len();
        sim.step();
        assert!(
            sim.now < 30_000_000,
            "the membership is not active within 30 s"
        );
        if !has_vote(&sim) {
            break (before, first_sent);
        }
    };
    let is_left = |forgotten: Option<ServerId>| {
        let sent = sim.sent[first_sent..].iter().map(|(_, envelope)| envelope);
        let sent = sent.filter(|envelope| Some(envelope.dst) != forgotten);
        let sent: Vec<_> = sent.map(|e| (e.dst, &e.message)).collect();
        let after = sim.cluster.state(leader);
        invariants::leaves_behind(&sim.cluster.zab, &before, after, &sent)
    };
    assert!(!is_left(None));
    assert!(is_left(Some(s(2))), "2 has a vote and lacks a transaction");
    assert!(!is_left(Some(s(1))), "1 is no longer a voter");
}

#[test]
fn reconfiguration_needs_a_quorum_of_both_memberships() {
    let mut sim = serving(3, 6);
    for id in 5..=6 {
        sim.crash(s(id), 0);
    }
    assert!(sim.write(voters(&[4, 5, 6])));
    assert!(sim.write(7));
    sim.run_ms(500);
    let leader = sim.leader().expect("there is still a leader");
    assert_eq!(
        sim.cluster.delivered(leader),
        Vec::<u8>::new(),
        "one of three is not a quorum"
    );
    sim.start(s(5));
    sim.until("the new membership is active", |sim| {
        let up = |id: &u64| sim.cluster.up(s(*id));
        (1..=6)
            .filter(up)
            .all(|id| uses_voters(sim, id, &[4, 5, 6]))
            && sim.converged()
    });
}

#[test]
fn only_one_reconfiguration_is_in_flight() {
    let mut sim = serving(3, 3);
    let leader = sim.leader().expect("all servers serve");
    sim.input(leader, Msg::Propose(vec![voters(&[1, 2])]));
    sim.input(leader, Msg::Propose(vec![voters(&[1])]));
    sim.input(leader, Msg::Propose(vec![ACTIVATE]));
    sim.until("the new membership is active", |sim| {
        sim.converged() && uses_voters(sim, 1, &[1, 2])
    });
    assert_eq!(sim.cluster.delivered(s(1)), [voters(&[1, 2]), ACTIVATE]);
}

#[test]
fn no_snapshot_is_taken_during_a_reconfiguration() {
    let mut sim = serving(3, 4);
    let leader = sim.leader().expect("all servers serve");
    assert!(sim.write(7));
    sim.until("all servers have delivered everything", Sim::converged);
    sim.snapshot(s(1));
    let taken = sim.cluster.state(s(1)).storage().history.snapshot().zxid;
    assert!(sim.write(voters(&[1, 2, 4])));
    sim.until("only the proposal is committed", |sim| {
        let history = &sim.cluster.state(leader).storage().history;
        let changes = history.changes();
        matches!(changes, [(_, Change::Propose(_)), (_, Change::Activate)])
            && sim.cluster.state(leader).committed() == changes[0].0
    });
    sim.snapshot(leader);
    let history = |id| &sim.cluster.state(id).storage().history;
    assert!(history(leader).snapshot().zxid <= taken);
    sim.until("all servers have delivered everything", |sim| {
        sim.converged()
    });
    sim.snapshot(s(1));
    let history = &sim.cluster.state(s(1)).storage().history;
    assert_eq!(history.snapshot().zxid, history.last_zxid());
    assert!(history.changes().is_empty() && uses_voters(&sim, 1, &[1, 2, 4]));
}

/// Server 1 does not know the membership that it belongs to, and all servers that it knows are
/// down.
#[test]
fn new_voters_find_a_server_that_missed_the_reconfiguration() {
    let mut sim = serving(3, 5);
    sim.isolate(s(1));
    assert!(sim.write(voters(&[1, 4, 5])));
    sim.until("the others use the new membership", |sim| {
        (2..=5).all(|id| uses_voters(sim, id, &[1, 4, 5]))
            && sim.leader().is_some_and(|leader| leader > s(3))
    });
    for id in [2, 3, 5] {
        sim.crash(s(id), 0);
    }
    sim.heal();
    sim.until("1 and 4 serve", Sim::all_serve);
    assert_eq!(sim.leader(), Some(s(4)));
}

/// Server 3 has missed its removal, and has won an election with votes that do not count anymore.
#[test]
fn voter_leaves_a_removed_leader_for_the_rest_of_its_quorum() {
    let mut sim = serving(3, 3);
    let stale = sim.cluster.state(s(3)).clone();
    sim.crash(s(3), 0);
    sim.until("1 and 2 serve", Sim::all_serve);
    reconfigure(&mut sim, &[1, 2]);
    sim.crash(s(2), 0);
    sim.until("1 is looking", |sim| {
        matches!(sim.cluster.state(s(1)).role, zab::Role::Looking(_))
    });
    let cluster = &mut sim.cluster;
    let round = types::Round::first(Epoch(8));
    cluster.input(s(1), Msg::Links([s(2), s(3)].into_iter().collect()));
    let mut abandons = |from: u64, message| {
        let src = s(from);
        let dst = s(1);
        let timers = cluster.deliver(&Envelope { src, dst, message }).timers;
        (timers.iter()).any(|(timer, delay)| *timer == Timer::Abandon && delay.is_some())
    };
    let notification = |peer_state| Message::Notification(zab::Notification { round, peer_state });
    let leading = PeerState::Leading { has_quorum: false };
    let asking = PeerState::Asking;
    assert!(!abandons(3, notification(leading)));
    assert!(
        !abandons(2, notification(asking)),
        "the leader's history is unknown"
    );
    let proposal = zab::NewEpoch {
        epoch: Epoch(9),
        id: stale.storage.epoch_id(s(3)),
        current_epoch: stale.summary().current_epoch,
        last_zxid: stale.summary().last_zxid,
        lineage: stale.storage.known_lineage(),
    };
    assert!(!abandons(3, Message::NewEpoch(proposal)));
    assert!(
        !abandons(4, notification(asking)),
        "server 4 is not a voter"
    );
    assert!(abandons(2, notification(asking)));
}

#[test]
fn promoted_observer_receives_the_proposals_that_it_missed() {
    let mut sim = Sim::established(config(3, 1), 1);
    sim.crash(s(1), 0);
    assert!(sim.write(7));
    assert!(sim.write(voters(&[2, 3, 4])));
    sim.until("the new membership is active", |sim| {
        (2..=4).all(|id| uses_voters(sim, id, &[2, 3, 4])) && sim.converged()
    });
    let expected = [7, voters(&[2, 3, 4]), ACTIVATE];
    assert_eq!(sim.cluster.delivered(s(4)), expected);
    sim.crash(s(3), 0);
    sim.until("two of three serve", Sim::all_serve);
    assert_eq!(sim.leader(), Some(s(4)));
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
        let deliver_from = |cluster: &mut Cluster, from: u64, message| {
            let src = s(from);
            let dst = s(2);
            cluster.deliver(&Envelope { src, dst, message });
        };
        let accepted_epoch = Epoch(1);
        deliver_from(
            &mut cluster,
            1,
            Message::FollowerInfo(zab::FollowerInfo::new(accepted_epoch)),
        );
        cluster.flush(s(2), 1);
        let newer = Difference::Diff {
            after: Zxid::ZERO,
            entries: [later].into_iter().collect(),
        };
        let non_member_report = Message::AckEpoch(zab::AckEpoch {
            epoch: Epoch(2),
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            incarnation: 0,
            current_epoch: Epoch(1),
            last_zxid: z(1, 1),
            promise,
            newer: Some(Box::new(newer)),
            disk_id: zab::DiskId::NONE,
        });
        deliver_from(&mut cluster, 3, non_member_report);
        let of_voter = Message::AckEpoch(zab::AckEpoch {
            epoch: Epoch(2),
            lineage: Lineage::default(),
            disk_state: DiskState::Intact,
            incarnation: 0,
            current_epoch: Epoch(0),
            last_zxid: Zxid::ZERO,
            promise: true,
            newer: None,
            disk_id: zab::DiskId::NONE,
        });
        deliver_from(&mut cluster, 1, of_voter);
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

/// A cluster with an election oracle, and a network that delivers only what a test selects.
struct Script {
    cluster: Cluster,
    in_flight: Vec<Envelope>,
}

impl Script {
    /// Makes server `id` leave its role and join `leader`.
    fn elect(&mut self, id: u64, leader: u64) {
        if let Some(old) = self.cluster.state(s(id)).following() {
            self.cluster.fire(s(id), Timer::Peer(old));
        }
        self.input(id, Msg::Elected(s(leader)));
    }

    fn input(&mut self, id: u64, input: Msg<Writes>) {
        self.in_flight.extend(self.cluster.input(s(id), input).sent);
    }

    fn deliver(&mut self, envelope: &Envelope) {
        self.in_flight.extend(self.cluster.deliver(envelope).sent);
    }

    /// Completes the saves of the servers `ids`, and delivers the messages among them that
    /// `is_delivered` selects, until none is left. Returns the other messages.
    fn run(&mut self, ids: &[u64], is_delivered: fn(&Message<Writes>) -> bool) -> Vec<Envelope> {
        let mut delayed = Vec::new();
        loop {
            for id in ids.iter().copied().map(s) {
                while !self.cluster.nodes[&id].unsaved.is_empty() {
                    self.in_flight.extend(self.cluster.flush(id, 1).sent);
                }
            }
            if self.in_flight.is_empty() {
                return delayed;
            }
            let next = self.in_flight.remove(0);
            if ids.contains(&next.src.0) && ids.contains(&next.dst.0) && is_delivered(&next.message)
            {
                self.deliver(&next);
            } else {
                delayed.push(next);
            }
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
    let cluster = Cluster::new(config).with_non_members(&[5]);
    let in_flight = Vec::new();
    let mut script = Script { cluster, in_flight };
    let any = |_: &Message<Writes>| true;

    // Server 5 becomes a voter in epoch 1 without learning of it. Only servers 1 and 4 log write 7.
    for id in 1..=5 {
        script.cluster.start(s(id));
        script.elect(id, 1);
    }
    let delayed = script.run(&[1, 2, 3, 4], any);
    script.deliver(&delayed[0]);
    let first_epoch = script.in_flight.pop().expect("NewEpoch for server 5");
    script.input(1, Msg::Propose(vec![voters(&[1, 2, 3, 4, 5])]));
    script.run(&[1, 2, 3, 4], any);
    script.input(1, Msg::Propose(vec![7]));
    script.run(&[1, 4], any);

    // Epoch 2 begins without the write, with a promise of server 5.
    [2, 3, 5].into_iter().for_each(|id| script.elect(id, 2));
    let delayed = script.run(&[2, 3, 5], |it| !matches!(it, Message::Sync(_)));
    assert!(
        script.cluster.state(s(2)).broadcast().is_some(),
        "{delayed:?}"
    );

    // Server 5 returns to epoch 1 as a non-voter, and receives both its vote and the write.
    script.elect(5, 1);
    script.deliver(&first_epoch);
    script.run(&[1, 5], |it| !matches!(it, Message::FollowerInfo(_)));
    assert_eq!(script.cluster.mark(s(5)).last_zxid, z(1, 3));

    // Epoch 2 removes server 5, and sends it a snapshot that its disk is slow to save.
    script.elect(4, 2);
    script.run(&[2, 3, 4], any);
    script.input(2, Msg::Propose(vec![voters(&[2, 3, 4])]));
    script.run(&[2, 3, 4], any);
    script.cluster.fire(s(2), Timer::Peer(s(5)));
    script.cluster.snapshot(s(2));
    script.elect(5, 2);
    let delayed = script.run(&[2, 5], |it| !matches!(it, Message::Sync(_)));
    script.deliver(&delayed[0]);
    assert_eq!(script.cluster.state(s(5)).summary().last_zxid, z(2, 2));

    // In memory, server 5 has no vote again. Its disk still ends with the write.
    script.elect(5, 1);
    script.deliver(&first_epoch);
    let is_ack = |it: &&Envelope| matches!(it.message, Message::Ack(_));
    for ack in script.in_flight.clone().iter().filter(is_ack) {
        script.deliver(ack);
    }
    assert_eq!(script.cluster.state(s(1)).committed(), z(1, 2));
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
        let mut sim = Sim::new(config, random.next());
        let non_members: Vec<u64> = (count + 1..=5).collect();
        sim.cluster = sim.cluster.with_non_members(&non_members);
        sim.faults = Faults {
            loss: [0, 10, 30][random.below(3)],
            duplicate: 10,
            delay: (100, [5_000, 100_000][random.below(2)]),
            save: (100, [1_500, 50_000][random.below(2)]),
        };
        let mut written = 0;
        for _ in 0..120 {
            sim.run(Duration::from_millis(1 + random.below(400) as u64));
            let id = s(1 + random.below(5) as u64);
            match random.below(20) {
                0..2 if sim.cluster.up(id) => {
                    let unsaved = sim.cluster.nodes[&id].unsaved.len();
                    let kept = random.below(unsaved + 1);
                    sim.crash(id, kept);
                }
                0..7 if !sim.cluster.up(id) => sim.start(id),
                7 => sim.isolate(id),
                8 => sim.cut(id, s(1 + random.below(5) as u64)),
                9 => sim.heal(),
                10..12 if sim.cluster.up(id) => sim.snapshot(id),
                12..15 => {
                    let some: Vec<u64> = (1..=5).filter(|_| random.chance(50)).collect();
                    if !some.is_empty() {
                        sim.write(voters(&some));
                    }
                }
                _ => {
                    written += 1;
                    sim.write(written);
                }
            }
        }
        sim.recover();
        sim.until("the servers converge", Sim::converged);
        written += 1;
        assert!(sim.write(written));
        sim.until("all servers have delivered everything", Sim::converged);
        let leader = sim.leader().expect("all servers serve");
        assert!(
            sim.cluster
                .zab
                .voter_config(sim.cluster.state(leader))
                .votes(leader)
        );
    });
}
