//! The I/O and the latency of writes. The numbers do not depend on the machine.

use super::{CONNECTION, Ensemble, FIVE, Settings, USUAL, handshake, write};
use keepright_service::{ClientInput, Input};

/// Sends 6,000 writes of 100 bytes, 100 in each millisecond to each of `hosts`. Returns the disk
/// calls, datagrams and bytes for 1,000 of them.
fn cost(ensemble: &mut Ensemble, hosts: &[u8], pause_ms: u64) -> [usize; 3] {
    for sid in hosts {
        ensemble.step(*sid, Input::Client(CONNECTION + 1, handshake()));
    }
    ensemble.run_ms(1000);
    let calls = |it: &Ensemble| it.sids().map(|sid| it.disk_calls(sid)).sum::<usize>();
    let before = [calls(ensemble), ensemble.datagrams()];
    ensemble.take_sent_bytes();
    let leader = ensemble.leader();
    ensemble.pause_ms(leader, pause_ms);
    for round in 0..60 / hosts.len() as i32 {
        for sid in hosts {
            let request = |number| ClientInput::Request {
                xid: 100 * round + number,
                request: write(100),
            };
            ensemble.step(
                *sid,
                Input::from_client(CONNECTION + 1, (1..=100).map(request).collect()),
            );
        }
        ensemble.run_ms(1);
    }
    ensemble.within(1000, |it| it.sids().all(|sid| it.writes(sid) == 6000));
    [
        calls(ensemble) - before[0],
        ensemble.datagrams() - before[1],
        ensemble.take_sent_bytes(),
    ]
    .map(|it| it / 6)
}

const UNCHECKED: Settings = Settings {
    checks_all: false,
    ..USUAL
};

/// After an intended change, update the limits from the message of the failure.
#[test]
fn the_io_cost_of_writes_stays_within_its_limits() {
    let cost = cost(&mut Ensemble::serving(UNCHECKED, 1), &[1, 2, 3], 0);
    assert!(
        cost[0] <= 33 && cost[1] <= 350 && cost[2] <= 480_000,
        "{cost:?}"
    );
}

#[test]
fn paused_leader_causes_few_retransmitted_writes() {
    let [without, with] = [0, 100].map(|pause_ms| {
        let mut ensemble = Ensemble::serving(UNCHECKED, 1);
        let followers = ensemble.learners();
        cost(&mut ensemble, &followers, pause_ms)[2]
    });
    assert!(with < without + without / 10, "{without}, {with}");
}

/// The leader must save its promise of the next epoch, and another flush may be in progress.
#[test]
fn counter_rollover_needs_no_election_and_at_most_two_flushes_of_the_leader() {
    for flush_ms in [0, 100] {
        let settings = Settings {
            adjust: |zab, _| zab.max_counter = 50,
            ..USUAL
        };
        let mut ensemble = Ensemble::serving(settings, 1);
        let leader = ensemble.leader();
        ensemble.slow_disk_ms(leader, flush_ms);
        while ensemble.committed().epoch().0 < 10 {
            ensemble.assert_write_within(100, 2 * flush_ms + 50);
            assert_eq!(ensemble.leader(), leader);
            ensemble.run_ms(5);
        }
    }
}

#[test]
fn lost_datagrams_cost_one_delayed_acknowledgement_and_drop_no_follower() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let leader = ensemble.leader();
    let follower = ensemble.learners()[0];
    ensemble.connect(follower);
    ensemble.degrade(1, 0);
    let slow = (0..500)
        .filter(|_| ensemble.assert_write_within(100, 1000) >= 45)
        .count();
    assert!(slow <= 5, "{slow}");
    // QUIC retransmits the lost packets of a large message, so the actor need not repeat all of it.
    let large_ms: u64 = (0..5)
        .map(|_| ensemble.assert_write_within(900_000, 1000))
        .sum();
    assert!(large_ms < 1000, "{large_ms}");
    ensemble.degrade(3, 0);
    for _ in 0..1200 {
        ensemble.write(100);
        ensemble.run_ms(50);
        assert_eq!(ensemble.state(leader).zab().learners().len(), 2);
    }
}

/// The messages of a write need about seven datagrams, and QUIC acknowledges some of them separately.
#[test]
fn isolated_write_is_not_repeated() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    ensemble.connect(ensemble.learners()[0]);
    ensemble.run_ms(5000);
    let [idle, busy] = [false, true].map(|writes| {
        let before = ensemble.datagrams();
        for _ in 0..20 {
            if writes {
                ensemble.write(100);
            }
            ensemble.run_ms(500);
        }
        ensemble.datagrams() - before
    });
    assert!(busy - idle <= 20 * 16, "{busy} and {idle}");
}

/// The server that resumes finds the attempts that its peers have abandoned meanwhile.
#[test]
fn abandoned_connection_attempts_cause_few_datagrams() {
    let mut ensemble = Ensemble::serving(FIVE, 1);
    ensemble.pause_ms(1, 18_000);
    ensemble.run_ms(17_999);
    let before = ensemble.datagrams();
    ensemble.run_ms(2000);
    let sent = ensemble.datagrams() - before;
    assert!(sent < 3000, "{sent}");
}
