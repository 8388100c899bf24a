//! What a server concludes from its links: `spec/1-election.md`, "Links".

use crate::cluster::{Cluster, Effects, Envelope, config, s};
use crate::sim::Sim;
use types::{Epoch, Round, ServerId};
use zab::{
    ElectionReason, Ignored, Message, Msg, Notification, PeerState, Role, StepOutcome, Timer, Vote,
};

/// Server `id` is told that it can speak with these.
fn links(cluster: &mut Cluster, id: u8, with: &[u8]) -> Effects {
    let with = with.iter().map(|id| ServerId(*id)).collect();
    cluster.input(s(id), Msg::Links(with))
}

/// The stances that a server has taken in what it sent.
fn stances(effects: &Effects) -> Vec<PeerState> {
    let peer_state = |message: &Message<_>| match message {
        Message::Notification(Notification { peer_state, .. }) => Some(*peer_state),
        _ => None,
    };
    let sent = effects.sent.iter();
    sent.filter_map(|envelope| peer_state(&envelope.message))
        .collect()
}

fn vote_for(effects: &Effects) -> Option<ServerId> {
    stances(effects)
        .into_iter()
        .find_map(|peer_state| match peer_state {
            PeerState::Looking(Vote { leader, .. }) => Some(leader),
            _ => None,
        })
}

#[test]
fn a_follower_that_loses_its_leader_looks_for_another_one_at_once() {
    let mut cluster = Sim::established(config(3, 0), 1).cluster;
    assert_eq!(
        links(&mut cluster, 1, &[2, 3]).reaction,
        StepOutcome::Handled
    );
    let known = links(&mut cluster, 1, &[2, 3]);
    assert_eq!(known.reaction, StepOutcome::Ignored(Ignored::Duplicate));
    let with = cluster.state(s(1)).links();
    assert_eq!(with, Some([2, 3].map(ServerId).into_iter().collect()));
    assert_eq!(links(&mut cluster, 1, &[3]).reaction, StepOutcome::Handled);
    let lost = links(&mut cluster, 1, &[2]).reaction;
    assert_eq!(
        lost,
        StepOutcome::StartedElection(ElectionReason::LeaderTimeout(s(3)))
    );
}

#[test]
fn a_leader_stays_as_long_as_a_quorum_and_it_hear_each_other() {
    let mut cluster = Sim::established(config(5, 0), 1).cluster;
    assert_eq!(
        links(&mut cluster, 5, &[1, 2, 3, 4]).reaction,
        StepOutcome::Handled
    );
    assert_eq!(
        links(&mut cluster, 5, &[1, 2]).reaction,
        StepOutcome::Handled
    );
    assert!(cluster.state(s(5)).serving());
    let lost = links(&mut cluster, 5, &[1]).reaction;
    assert_eq!(
        lost,
        StepOutcome::StartedElection(ElectionReason::QuorumLost(s(2)))
    );
}

/// It is in discovery, where silence alone would not end its role.
#[test]
fn a_leader_that_is_not_established_gives_up_without_a_quorum() {
    let mut cluster = Cluster::new(config(3, 0));
    let said = cluster.start(s(1));
    let round = said.sent.iter().find(|envelope| envelope.dst == s(3));
    cluster.start(s(3));
    cluster.deliver(round.expect("it tells everybody of its vote"));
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
        alone.reaction,
        StepOutcome::StartedElection(ElectionReason::Isolated)
    );
    assert!(
        stances(&alone)
            .iter()
            .all(|said| *said == PeerState::Asking)
    );
}

#[test]
fn out_of_touch_a_server_does_not_stand_for_election_and_back_in_touch_it_does() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    let alone = links(&mut cluster, 1, &[]);
    assert!(!alone.sent.is_empty());
    assert!(
        stances(&alone)
            .iter()
            .all(|said| *said == PeerState::Asking)
    );
    assert_eq!(vote_for(&links(&mut cluster, 1, &[2])), Some(s(1)));
}

#[test]
fn nobody_votes_for_a_server_that_it_cannot_speak_with() {
    let mut cluster = Cluster::new(config(3, 0));
    let said = cluster.start(s(3));
    let for_3 = said.sent.iter().find(|envelope| envelope.dst == s(1));
    let for_3 = for_3.expect("it tells everybody of its vote");
    cluster.start(s(1));
    links(&mut cluster, 1, &[2]);
    let ignored = cluster.deliver(for_3);
    assert_eq!(ignored.reaction, StepOutcome::Ignored(Ignored::Unreachable));
    links(&mut cluster, 1, &[2, 3]);
    assert_eq!(vote_for(&cluster.deliver(for_3)), Some(s(3)));
}

#[test]
fn who_cannot_speak_with_the_server_that_it_votes_for_begins_another_round() {
    let mut cluster = Cluster::new(config(5, 0));
    let said = cluster.start(s(5));
    let for_5 = said.sent.iter().find(|envelope| envelope.dst == s(1));
    cluster.start(s(1));
    links(&mut cluster, 1, &[2, 3, 4, 5]);
    cluster.deliver(for_5.expect("it tells everybody of its vote"));
    let still = links(&mut cluster, 1, &[2, 3, 5]);
    assert!(still.sent.is_empty());
    assert_eq!(vote_for(&links(&mut cluster, 1, &[2, 3])), Some(s(1)));
    let known = cluster.decline_leadership(s(1), false);
    assert!(!known.changed, "it does not stand aside");
}

#[test]
fn an_election_does_not_wait_for_whom_nobody_can_speak_with() {
    let mut cluster = Cluster::new(config(3, 0));
    cluster.start(s(1));
    let said = cluster.start(s(2));
    let for_2 = said.sent.iter().find(|envelope| envelope.dst == s(1));
    let waits = cluster.deliver(for_2.expect("it tells everybody of its vote"));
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

/// Where nobody has any history the highest id would win.
#[test]
fn out_of_touch_a_server_supports_whoever_asks_it() {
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
    let said = cluster.deliver(&Envelope {
        src: s(5),
        dst: s(1),
        message: asks,
    });
    let for_1 = said.sent.iter().find(|envelope| envelope.dst == s(5));
    let for_1 = for_1.expect("it votes in that round");
    assert_eq!(vote_for(&cluster.deliver(for_1)), Some(s(1)));
}
