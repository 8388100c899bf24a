//! Tests of elections among servers that differ in their memberships or their disks.
//!
//! Spec: `spec/protocol/election.md`.

use crate::cluster::{config, s, voters};
use crate::sim::Sim;
use std::time::Duration;
use types::quorum::ServerSet;
use zab::{Config, DiskHealth, DiskState, Msg, PeerSummary, Storage};

/// Returns a serving ensemble of `count` voters that has committed one write.
fn serving(count: u64) -> Sim {
    let mut sim = Sim::established(config(count, 0), 1);
    commit(&mut sim, 1);
    sim
}

fn commit(sim: &mut Sim, txn: u8) {
    sim.until("all running servers serve", Sim::all_serve);
    assert!(sim.write(txn));
    sim.until("the write is committed", Sim::converged);
    sim.run_ms(10);
}

fn crash(sim: &mut Sim, ids: &[u64]) {
    ids.iter().for_each(|id| sim.crash(s(*id), 0));
}

fn start(sim: &mut Sim, ids: &[u64]) {
    ids.iter().for_each(|id| sim.start(s(*id)));
}

fn summary(sim: &Sim, id: u64) -> Box<PeerSummary> {
    Box::new(sim.cluster.zab.summarize(s(id), sim.cluster.state(s(id))))
}

/// Runs with only these links, and reports the links and the summaries as a runtime does.
fn run_with(sim: &mut Sim, links: &[[u64; 2]], milliseconds: u64) {
    let directed = Vec::from_iter(links.iter().flat_map(|&[a, b]| [[a, b], [b, a]]));
    sim.heal();
    for _ in 0..milliseconds / 50 {
        for &[id, peer] in &directed {
            sim.input(s(id), Msg::Summary(s(peer), summary(sim, peer)));
        }
        for id in sim.cluster.ids() {
            let own = directed.iter().filter(|link| s(link[0]) == id);
            let peers: ServerSet = own.map(|link| s(link[1])).collect();
            for other in sim.cluster.ids() {
                if !peers.contains(other) {
                    sim.cut(id, other);
                }
            }
            if sim.cluster.up(id) {
                sim.input(id, Msg::Links(peers));
            }
        }
        sim.run_ms(50);
    }
}

const TRIANGLE: &[[u64; 2]] = &[[1, 2], [1, 3], [2, 3]];

/// Shrinks five voters to 1, 2 and 5 while 2 and 3 are down. Then only 1, 2 and 3 run.
fn after_a_missed_removal() -> Sim {
    let mut sim = serving(5);
    crash(&mut sim, &[2, 3]);
    commit(&mut sim, voters(&[1, 2, 5]));
    crash(&mut sim, &[1, 4, 5]);
    start(&mut sim, &[1, 2, 3]);
    sim
}

#[test]
fn voter_joins_the_round_of_a_vote_for_a_removed_server() {
    let mut sim = after_a_missed_removal();
    sim.isolate(s(1));
    for declines in [true, false] {
        sim.decline_leadership(s(3), declines); // Each change starts a round.
    }
    sim.run_ms(500);
    sim.heal();
    sim.until("server 1 leads", |sim| sim.leader() == Some(s(1)));
}

#[test]
fn removed_server_with_the_best_vote_does_not_block_a_quorum() {
    let mut sim = after_a_missed_removal();
    sim.input(s(1), Msg::Disk(DiskHealth::Slow));
    run_with(&mut sim, TRIANGLE, 1000);
    assert_eq!(sim.leader(), Some(s(1)));
}

#[test]
fn candidate_does_not_count_on_a_peer_that_would_ignore_its_vote() {
    let changes: [fn(&mut PeerSummary); 2] = [
        |it| _ = it.voters.remove(s(1)),
        |it| it.outdated = ServerSet::of(s(1)),
    ];
    for change in changes {
        let mut sim = serving(3);
        crash(&mut sim, &[1]);
        start(&mut sim, &[1]);
        sim.input(s(1), Msg::Links(ServerSet::of(s(2))));
        let mut peer = summary(&sim, 2);
        for may_lead in [true, false] {
            sim.input(s(1), Msg::Summary(s(2), peer.clone()));
            let state = sim.cluster.state(s(1));
            assert_eq!(sim.cluster.zab.may_lead(s(1), state), may_lead);
            change(&mut peer);
        }
    }
}

/// Server 4 has the best vote, but reaches only 3 and 5.
#[test]
fn candidate_that_needs_an_empty_or_stalled_disk_does_not_block_a_quorum() {
    for is_empty in [true, false] {
        let mut sim = serving(5);
        crash(&mut sim, &[1, 2, 3, 4, 5]);
        if is_empty {
            sim.cluster.nodes.get_mut(&s(5)).unwrap().disk = Storage {
                disk_state: DiskState::New,
                ..Storage::default()
            };
        }
        start(&mut sim, &[1, 2, 3, 4, 5]);
        if !is_empty {
            sim.hang_disk(s(5));
            sim.input(s(5), Msg::Disk(DiskHealth::Stalled));
        }
        run_with(&mut sim, &[TRIANGLE, &[[3, 4], [4, 5]]].concat(), 5000);
        assert_eq!(sim.leader(), Some(s(3)), "is_empty: {is_empty}");
    }
}

#[test]
fn leader_counts_an_observer_that_the_adopted_history_promotes() {
    let mut sim = Sim::established(config(2, 1), 1);
    sim.isolate(s(2));
    assert!(sim.write(voters(&[2, 3])));
    sim.run_ms(10);
    crash(&mut sim, &[1, 2, 3]);
    start(&mut sim, &[1, 2, 3]);
    sim.decline_leadership(s(2), true);
    run_with(&mut sim, TRIANGLE, 5000);
    assert!(sim.all_serve());
}

/// Only server 3 has a proposed membership, of which server 1 cannot reach a quorum.
#[test]
fn healthy_candidate_that_lacks_a_proposed_membership_does_not_block_a_quorum() {
    let mut sim = serving(3);
    sim.isolate(s(3));
    assert!(sim.write(voters(&[2, 3])));
    sim.run_ms(10);
    crash(&mut sim, &[1, 2, 3]);
    start(&mut sim, &[1, 2, 3]);
    for id in [2, 3] {
        sim.input(s(id), Msg::Disk(DiskHealth::Slow));
    }
    run_with(&mut sim, &[[1, 3], [2, 3]], 5000);
    assert_eq!(sim.leader(), Some(s(3)));
}

/// Replaces server 3 by server 4. Then server 3 starts together with an earlier copy of server 2.
fn with_an_old_copy(restarts: bool) -> Sim {
    let config = Config {
        consultation_wait: Duration::from_secs(1),
        ..config(3, 0)
    };
    let mut sim = Sim::new(config, 1);
    sim.cluster = sim.cluster.with_non_members(&[4]);
    start(&mut sim, &[1, 2, 3, 4]);
    commit(&mut sim, 1);
    let copy = sim.cluster.nodes[&s(2)].disk.clone();
    crash(&mut sim, &[3]);
    commit(&mut sim, voters(&[1, 2, 4]));
    crash(&mut sim, &[2]);
    commit(&mut sim, 2);
    if restarts {
        crash(&mut sim, &[1, 4]);
        start(&mut sim, &[1]);
    }
    // The invariants assume that no disk is rolled back.
    sim.cluster.violated = Some(Default::default());
    sim.cluster.nodes.get_mut(&s(2)).unwrap().disk = copy;
    start(&mut sim, &[2, 3]);
    sim
}

#[test]
fn one_late_and_brief_contact_prevents_a_second_ensemble() {
    for (informed, restarts) in [(2, false), (3, false), (2, true), (3, true)] {
        let mut sim = with_an_old_copy(restarts);
        run_with(&mut sim, &[[2, 3]], 800);
        sim.input(s(informed), Msg::Summary(s(1), summary(&sim, 1)));
        run_with(&mut sim, &[[2, 3]], 5000);
        assert_eq!(sim.leader(), None, "{informed} {restarts}");
    }
}

/// This is the run of the impossibility proof in the specification.
#[test]
fn old_copy_without_any_contact_starts_a_second_ensemble() {
    let mut sim = with_an_old_copy(false);
    run_with(&mut sim, &[[2, 3], [1, 4]], 2000);
    assert!((1..=4).all(|id| sim.cluster.state(s(id)).serving()));
}
