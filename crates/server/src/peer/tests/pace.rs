//! Tests of a serving ensemble: its slow heartbeats, and its delayed messages.

use super::*;
use crate::peer::transport::links::Pace;
use crate::peer::transport::schedule::Role;

/// Returns an ensemble that has reached the slow pace. Server 2 leads, so it has both a dialed and
/// an accepted connection for messages.
fn serving(members: u8) -> Net {
    let mut net = Net {
        members,
        leader: Some(2),
        ..Net::empty()
    };
    for id in 1..=members {
        net.start(id, id, keys(&[1]));
        net.host(id).holds_repetitions = true;
        let role = if id == 2 { Role::Leader } else { Role::Learner };
        net.transport(id).set_role(role);
    }
    net.run(1000);
    assert!(is_slow(&net));
    net
}

fn is_slow(net: &Net) -> bool {
    net.hosts
        .values()
        .all(|it| it.transport().own.pace == Pace::Slow)
}

/// Returns an ensemble of three at several moments of a round.
fn at_each_phase() -> impl Iterator<Item = Net> {
    [0, 25, 50, 75, 95].into_iter().map(|millis| {
        let mut net = serving(3);
        net.run(millis);
        net
    })
}

#[test]
fn idle_packets_are_linear_in_the_number_of_servers() {
    for members in [3, 5, 7] {
        let mut net = serving(members);
        net.sent = 0;
        net.run(2000);
        let per_learner = net.sent / 2 / usize::from(members - 1);
        assert!(per_learner <= 28, "{per_learner} per second with {members}");
    }
}

#[test]
fn hung_leader_is_down_after_a_quarter_of_a_second() {
    for mut net in at_each_phase() {
        net.pause(2, 140);
        assert_eq!([net.lost(1), net.lost(3)], [ids([]), ids([])]);
        net.pause(2, 125);
        assert_eq!([net.lost(1), net.lost(3)], [ids([2]), ids([2])]);
    }
}

#[test]
fn all_servers_notice_a_silent_learner_and_then_slow_down_again() {
    for mut net in at_each_phase() {
        net.hosts.remove(&3);
        net.run(550);
        assert_eq!(net.lost(2), ids([3]));
        net.run(200);
        assert_eq!(net.lost(1), ids([3]));
        net.run(600);
        assert!(is_slow(&net));
    }
}

#[test]
fn broken_link_between_learners_is_noticed() {
    let mut net = serving(3);
    net.drops = |from, to| from != 2 && to != 2;
    net.run(1050);
    assert_eq!(
        [1, 2, 3].map(|id| net.lost(id)),
        [ids([3]), ids([]), ids([1])]
    );
}

#[test]
fn outage_of_the_whole_network_costs_no_link() {
    for millis in [150, 200, 250, 300, 1000] {
        for mut net in at_each_phase() {
            net.drops = |_, _| true;
            net.run(millis);
            net.drops = |from, _| from == 2;
            net.run(50);
            net.drops = |_, _| false;
            net.run(600);
            assert!((1..=3).all(|id| net.lost(id).is_empty()), "{millis} ms");
        }
    }
}

#[test]
fn restarted_learner_is_not_mistaken_for_a_duplicate() {
    for mut net in at_each_phase() {
        net.start(3, 3, keys(&[1]));
        net.run(40);
        assert_eq!(net.links(3), ids([1, 2]));
    }
}

#[test]
fn repeated_status_waits_for_a_report_but_a_new_one_does_not() {
    let mut net = serving(3);
    let mut repeat = |counter, times| {
        for _ in 0..times {
            net.send(1, ServerId(2), &ack(counter));
            net.run(10);
        }
        net.messages(2)
    };
    assert_eq!(repeat(1, 1), [ack(1)]);
    repeat(1, 20);
    assert_eq!(repeat(1, 100), [ack(1), ack(1)]);
    assert_eq!(repeat(2, 1), [ack(2)]);
}

#[test]
fn election_status_waits_only_if_nothing_but_its_zxids_has_changed() {
    let mut net = serving(3);
    for committed in 0..100 {
        net.send(1, ServerId(3), &status(committed, false));
        net.run(10);
    }
    assert_eq!(net.messages(3).len(), 3);
    net.send(1, ServerId(3), &status(100, true));
    net.run(10);
    assert_eq!(net.messages(3), [status(100, true)]);
    net.run(1000);
    assert_eq!(net.messages(3), []);
}
