//! Tests of elections among servers that differ in their memberships or their disks.
//!
//! Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, config, s, voters};
use keepright_zab::{Config, DiskHealth, DiskState, Msg, Storage};
use std::time::Duration;

/// Returns a serving ensemble of `count` voters that has committed one write.
fn serving(count: u64) -> Cluster {
    let mut cluster = Cluster::established(config(count, 0), 1);
    commit(&mut cluster, 1);
    cluster
}

fn commit(cluster: &mut Cluster, txn: u8) {
    cluster.until("all running servers serve", Cluster::all_serve);
    assert!(cluster.write(txn));
    cluster.until("the write is committed", Cluster::converged);
    cluster.run_ms(10);
}

fn crash(cluster: &mut Cluster, ids: &[u64]) {
    ids.iter().for_each(|id| cluster.crash(s(*id), 0));
}

fn start(cluster: &mut Cluster, ids: &[u64]) {
    ids.iter().for_each(|id| _ = cluster.start(s(*id)));
}

/// Runs with only these links.
fn run_with(cluster: &mut Cluster, links: &[[u64; 2]], milliseconds: u64) {
    cluster.connect(links);
    cluster.run_ms(milliseconds);
}

const TRIANGLE: &[[u64; 2]] = &[[1, 2], [1, 3], [2, 3]];

/// Shrinks five voters to 1, 2 and 5 while 2 and 3 are down. Then only 1, 2 and 3 run.
fn after_a_missed_removal() -> Cluster {
    let mut cluster = serving(5);
    crash(&mut cluster, &[2, 3]);
    commit(&mut cluster, voters(&[1, 2, 5]));
    crash(&mut cluster, &[1, 4, 5]);
    start(&mut cluster, &[1, 2, 3]);
    cluster
}

#[test]
fn voter_that_has_voted_for_a_removed_server_joins_its_quorum() {
    let mut cluster = after_a_missed_removal();
    cluster.isolate(s(1));
    cluster.run_ms(500);
    cluster.heal();
    cluster.until("server 1 leads", |cluster| cluster.leader() == Some(s(1)));
}

#[test]
fn removed_server_with_the_best_vote_does_not_block_a_quorum() {
    let mut cluster = after_a_missed_removal();
    cluster.input(s(1), Msg::Disk(DiskHealth::Slow));
    run_with(&mut cluster, TRIANGLE, 1000);
    assert_eq!(cluster.leader(), Some(s(1)));
}

/// Server 4 has the best vote, but reaches only 3 and 5.
#[test]
fn candidate_that_needs_an_empty_or_stalled_disk_does_not_block_a_quorum() {
    for is_empty in [true, false] {
        let mut cluster = serving(5);
        crash(&mut cluster, &[1, 2, 3, 4, 5]);
        if is_empty {
            *cluster.disk_mut(s(5)) = Storage {
                disk_state: DiskState::New,
                ..Storage::default()
            };
        }
        start(&mut cluster, &[1, 2, 3, 4, 5]);
        if !is_empty {
            cluster.stall_disk(s(5));
        }
        run_with(&mut cluster, &[TRIANGLE, &[[3, 4], [4, 5]]].concat(), 5000);
        assert_eq!(cluster.leader(), Some(s(3)), "is_empty: {is_empty}");
    }
}

#[test]
fn leader_counts_an_observer_that_the_adopted_history_promotes() {
    let mut cluster = Cluster::established(config(2, 1), 1);
    cluster.isolate(s(2));
    assert!(cluster.write(voters(&[2, 3])));
    cluster.run_ms(10);
    cluster.restart_all();
    cluster.decline_leadership(s(2), true);
    run_with(&mut cluster, TRIANGLE, 5000);
    assert!(cluster.all_serve());
}

/// Only server 3 has a proposed membership, of which server 1 cannot reach a quorum.
#[test]
fn healthy_candidate_that_lacks_a_proposed_membership_does_not_block_a_quorum() {
    let mut cluster = serving(3);
    cluster.isolate(s(3));
    assert!(cluster.write(voters(&[2, 3])));
    cluster.run_ms(10);
    cluster.restart_all();
    for id in [2, 3] {
        cluster.input(s(id), Msg::Disk(DiskHealth::Slow));
    }
    run_with(&mut cluster, &[[1, 3], [2, 3]], 5000);
    assert_eq!(cluster.leader(), Some(s(3)));
}

/// Replaces server 3 by server 4. Then server 3 starts together with an earlier copy of server 2.
fn with_an_old_copy(restarts: bool) -> Cluster {
    let config = Config {
        consultation_wait: Duration::from_secs(1),
        ..config(3, 0)
    };
    let mut cluster = Cluster::new(config);
    cluster = cluster.with_non_members(&[4]);
    start(&mut cluster, &[1, 2, 3, 4]);
    commit(&mut cluster, 1);
    let copy = cluster.nodes[&s(2)].disk.clone();
    crash(&mut cluster, &[3]);
    commit(&mut cluster, voters(&[1, 2, 4]));
    crash(&mut cluster, &[2]);
    commit(&mut cluster, 2);
    if restarts {
        crash(&mut cluster, &[1, 4]);
        start(&mut cluster, &[1]);
    }
    // The invariants assume that no disk is rolled back.
    cluster.ignore_invariants();
    *cluster.disk_mut(s(2)) = copy;
    while cluster.intercept().is_some() {}
    start(&mut cluster, &[2, 3]);
    cluster
}

#[test]
fn one_late_and_brief_contact_prevents_a_second_ensemble() {
    for (informed, restarts) in [(2, false), (3, false), (2, true), (3, true)] {
        let mut cluster = with_an_old_copy(restarts);
        run_with(&mut cluster, &[[2, 3]], 800);
        cluster.deliver_status(1, informed);
        run_with(&mut cluster, &[[2, 3]], 5000);
        assert_eq!(cluster.leader(), None, "{informed} {restarts}");
    }
}

/// This is the run of the impossibility proof in the specification.
#[test]
fn old_copy_without_any_contact_starts_a_second_ensemble() {
    let mut cluster = with_an_old_copy(false);
    run_with(&mut cluster, &[[2, 3], [1, 4]], 2000);
    assert!((1..=4).all(|id| cluster.state(s(id)).serving()));
}
