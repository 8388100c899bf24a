//! Tests of link awareness. Spec: `spec/protocol/election.md`.

use crate::cluster::{Cluster, Effects, config, s};
use keepright_properties::Envelope;
use keepright_types::{Epoch, Round, ServerId};
use keepright_zab::{
    ElectionReason, Ignored, Message, Msg, Notification, PeerState, Role, StepOutcome, Timer, Vote,
};

/// Reports to server `id` that it has links to exactly these servers.
fn links(cluster: &mut Cluster, id: u64, with: &[u64]) -> Effects {
    let with = with.iter().map(|id| ServerId(*id)).collect();
    cluster.input(s(id), Msg::Links(with))
}

/// Returns the peer states in the notifications that a step sent.
fn peer_states(effects: &Effects) -> Vec<PeerState> {
    let peer_state = |message: &Message<_>| match message {
        Message::Notification(Notification { peer_state, .. }) => Some(*peer_state),
        _ => None,
    };
    let sent = effects.sent.iter();
    sent.filter_map(|envelope| peer_state(&envelope.message))
        .collect()
}

fn vote_for(effects: &Effects) -> Option<ServerId> {
    peer_states(effects)
        .into_iter()
        .find_map(|peer_state| match peer_state {
            PeerState::Looking(Vote { leader, .. }) => Some(leader),
            _ => None,
        })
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
    assert_eq!(with, Some([2, 3].map(ServerId).into_iter().collect()));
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
fn prospective_leader_steps_down_without_links_to_a_quorum() {
    let mut cluster = Cluster::new(config(3, 0));
    let sent = cluster.start(s(1));
    let round = sent.sent.iter().find(|envelope| envelope.dst == s(3));
    cluster.start(s(3));
    cluster.deliver(round.expect("the vote is sent to all voters"));
    let follows = Message::Notification(Notification {
        round: Round::first(Epoch(0)),
        peer_state: PeerState::Following(s(3)),
    });
    for src in [s(1), s(2)] {
        cluster.deliver(&Envelope {
            src,
            dst: s(3),
            message: follows.clone(),
        });
    }
    assert!(cluster.state(s(3)).is_leading());
    let alone = links(&mut cluster, 3, &[]);
    assert_eq!(
        alone.outcome,
        StepOutcome::StartedElection(ElectionReason::Isolated)
    );
    assert!(
        peer_states(&alone)
            .iter()
            .all(|sent| *sent == PeerState::Asking)
    );
}

#[test]
fn isolated_server_is_not_a_candidate_until_links_return() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    let alone = links(&mut cluster, 1, &[]);
    assert!(!alone.sent.is_empty());
    assert!(
        peer_states(&alone)
            .iter()
            .all(|sent| *sent == PeerState::Asking)
    );
    assert_eq!(vote_for(&links(&mut cluster, 1, &[2])), Some(s(1)));
}

#[test]
fn server_does_not_vote_for_an_unreachable_candidate() {
    let mut cluster = Cluster::new(config(3, 0));
    let sent = cluster.start(s(3));
    let for_3 = sent.sent.iter().find(|envelope| envelope.dst == s(1));
    let for_3 = for_3.expect("the vote is sent to all voters");
    cluster.start(s(1));
    links(&mut cluster, 1, &[2]);
    let ignored = cluster.deliver(for_3);
    assert_eq!(ignored.outcome, StepOutcome::Ignored(Ignored::Unreachable));
    links(&mut cluster, 1, &[2, 3]);
    assert_eq!(vote_for(&cluster.deliver(for_3)), Some(s(3)));
}

#[test]
fn server_starts_a_new_round_when_its_candidate_becomes_unreachable() {
    let mut cluster = Cluster::new(config(5, 0));
    let sent = cluster.start(s(5));
    let for_5 = sent.sent.iter().find(|envelope| envelope.dst == s(1));
    cluster.start(s(1));
    links(&mut cluster, 1, &[2, 3, 4, 5]);
    cluster.deliver(for_5.expect("the vote is sent to all voters"));
    let still = links(&mut cluster, 1, &[2, 3, 5]);
    assert!(still.sent.is_empty());
    assert_eq!(vote_for(&links(&mut cluster, 1, &[2, 3])), Some(s(1)));
    let known = cluster.decline_leadership(s(1), false);
    assert!(!known.changed, "it did not decline leadership before");
}

#[test]
fn election_does_not_wait_for_unreachable_voters() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    let sent = cluster.start(s(2));
    let for_2 = sent.sent.iter().find(|envelope| envelope.dst == s(1));
    let waits = cluster.deliver(for_2.expect("the vote is sent to all voters"));
    assert!(
        waits
            .timers
            .iter()
            .any(|(timer, after)| *timer == Timer::Finalize && after.is_some())
    );
    links(&mut cluster, 1, &[2]);
    assert_eq!(cluster.state(s(1)).following(), Some(s(2)));
    assert!(matches!(cluster.state(s(2)).role(), Role::Looking(_)));
}

/// All histories are empty, so server 5 would win if it were not isolated.
#[test]
fn isolated_server_supports_another_candidate() {
    let mut cluster = Cluster::new(config(5, 0));
    cluster.start(s(5));
    links(&mut cluster, 5, &[1]);
    let round = match cluster.state(s(5)).role() {
        Role::Looking(election) => election.round,
        _ => panic!("it is LOOKING"),
    };
    cluster.start(s(1));
    let asks = Message::Notification(Notification {
        round,
        peer_state: PeerState::Asking,
    });
    let sent = cluster.deliver(&Envelope {
        src: s(5),
        dst: s(1),
        message: asks,
    });
    let for_1 = sent.sent.iter().find(|envelope| envelope.dst == s(5));
    let for_1 = for_1.expect("it votes in that round");
    assert_eq!(vote_for(&cluster.deliver(for_1)), Some(s(1)));
}
