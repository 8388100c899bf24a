//! Tests of link awareness. Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, Effects, config, s, set};
use crate::seeds::with_seeds;
use keepright_zab::{ElectionReason, Ignored, Msg, StepOutcome};

/// Reports to server `id` that it has links to exactly these servers.
fn links(cluster: &mut Cluster, id: u64, with: &[u64]) -> Effects {
    cluster.input(s(id), Msg::Links(set(with)))
}

#[test]
fn follower_starts_an_election_when_the_link_to_its_leader_fails() {
    let mut cluster = Cluster::established(config(3, 0), 1);
    assert_eq!(
        links(&mut cluster, 1, &[2, 3]).outcome,
        StepOutcome::Handled
    );
    let known = links(&mut cluster, 1, &[2, 3]);
    assert_eq!(known.outcome, StepOutcome::Ignored(Ignored::Duplicate));
    let with = cluster.state(s(1)).links();
    assert_eq!(with, Some(set(&[2, 3])));
    assert_eq!(links(&mut cluster, 1, &[3]).outcome, StepOutcome::Handled);
    let lost = links(&mut cluster, 1, &[2]).outcome;
    assert_eq!(
        lost,
        StepOutcome::StartedElection(ElectionReason::LeaderTimeout(s(3)))
    );
}

#[test]
fn leader_stays_while_it_has_links_to_a_quorum() {
    let mut cluster = Cluster::established(config(5, 0), 1);
    assert_eq!(
        links(&mut cluster, 5, &[1, 2, 3, 4]).outcome,
        StepOutcome::Handled
    );
    assert_eq!(
        links(&mut cluster, 5, &[1, 2]).outcome,
        StepOutcome::Handled
    );
    assert!(cluster.state(s(5)).serving());
    let lost = links(&mut cluster, 5, &[1]).outcome;
    assert_eq!(
        lost,
        StepOutcome::StartedElection(ElectionReason::QuorumLost(s(2)))
    );
}

/// The leader is in discovery, where peer timeouts alone would not end its role.
#[test]
fn prospective_leader_is_no_candidate_without_links_to_a_quorum() {
    let mut cluster = Cluster::started(config(3, 0), 1);
    links(&mut cluster, 3, &[1, 2]);
    cluster.until("3 is elected", |it| it.state(s(3)).is_leading());
    let alone = links(&mut cluster, 3, &[]).outcome;
    assert_eq!(
        alone,
        StepOutcome::StartedElection(ElectionReason::Unsupported)
    );
    assert_eq!(cluster.state(s(3)).candidate(), None);
    assert!(!links(&mut cluster, 3, &[2]).sent.is_empty());
    assert_eq!(cluster.state(s(3)).candidate(), Some(s(3)));
}

#[test]
fn server_votes_only_for_a_linked_candidate() {
    let mut cluster = Cluster::started(config(3, 0), 1);
    for (peers, candidate) in [(&[2][..], 1), (&[2, 3], 3), (&[3], 3), (&[2], 1)] {
        cluster.deliver_status(3, 1);
        links(&mut cluster, 1, peers);
        assert_eq!(cluster.state(s(1)).candidate(), Some(s(candidate)));
    }
}

/// Server 4 may be a voter whose addition the candidate has missed.
#[test]
fn candidate_waits_only_for_the_votes_of_linked_servers() {
    for (peers, waits) in [(&[1][..], false), (&[1, 2], true), (&[1, 4], true)] {
        let mut cluster = Cluster::started(config(3, 0), 1);
        cluster.deliver_status(3, 1);
        cluster.deliver_status(1, 3);
        links(&mut cluster, 3, peers);
        assert_eq!(cluster.state(s(3)).is_leading(), !waits, "{peers:?}");
    }
}

/// The links change at each stage of a first election. No server may then wait for initLimit.
#[test]
fn any_server_with_links_to_a_quorum_is_enough_for_a_commit() {
    let pairs = (1..=5).flat_map(|a| (1..a).map(move |b| [a, b]));
    with_seeds("any_server_with_links", 300, |seed| {
        let mut cluster = Cluster::started(config(5, 0), seed);
        let mut graph = Vec::new();
        for _ in 0..3 {
            for _ in 0..cluster.random.below(150) {
                cluster.step();
            }
            graph = pairs
                .clone()
                .filter(|_| cluster.random.chance(50))
                .collect();
            cluster.connect(&graph);
        }
        cluster.run_ms(900);
        cluster.write(1);
        cluster.run_ms(10);
        let has_quorum = |id| graph.iter().filter(|link| link.contains(&id)).count() >= 2;
        let has_committed = (1..=5).any(|id| cluster.delivered(s(id)) == [1]);
        assert_eq!(
            has_committed,
            (1..=5).any(has_quorum),
            "{graph:?}\n{}",
            cluster.describe()
        );
    });
}
