//! A learner that has missed transactions must catch up at the speed of the network, without
//! slowing the other servers.

use super::{Ensemble, USUAL};
use keepright_service::TreePayload;
use keepright_simulation::Settings;
use keepright_simulation::promises::client::persistent_create;
use keepright_types::ServerId;
use keepright_zab::Payload;

/// The limit on the log for learners and on unsaved data, in bytes.
const MEMORY_LIMIT: usize = 256 << 10;
/// Frequent snapshots and small limits on memory.
const SMALL_LOG: Settings = Settings {
    adjust: |zab, service| {
        service.snap_count = 200;
        zab.retain = 2;
        zab.learner_log_bytes = MEMORY_LIMIT;
        zab.flow_control
            .iter_mut()
            .for_each(|it| it.unsaved_bytes = MEMORY_LIMIT);
    },
    ..USUAL
};

impl Ensemble {
    /// Writes `per_ms` values of `bytes` in each of `ms` milliseconds.
    pub(super) fn load(&mut self, ms: u64, per_ms: u64, bytes: usize) {
        for _ in 0..ms {
            (0..per_ms).for_each(|_| self.write(bytes));
            self.run_ms(1);
        }
    }

    /// Returns the number of the leader's transactions that a server lacks.
    pub(super) fn lag(&self, sid: u8) -> u64 {
        let last = |sid| self.state(sid).zab().storage().history.last_zxid().0;
        last(self.leader()).saturating_sub(last(sid))
    }

    /// Returns a server's lag after each of `samples` periods of 100 ms under load.
    fn lags(&mut self, sid: u8, samples: usize, per_ms: u64, bytes: usize) -> Vec<u64> {
        let sample = |_| {
            self.load(100, per_ms, bytes);
            self.lag(sid)
        };
        (0..samples).map(sample).collect()
    }

    /// Creates znodes of one megabyte.
    pub(super) fn grow(&mut self, megabytes: usize) {
        for number in 0..megabytes {
            self.request(persistent_create(format!("/{number}"), 1_000_000));
            self.run_ms(100);
        }
    }

    /// Kills a server, and writes 30 MB without it.
    fn miss_30_mb(&mut self, sid: u8) {
        self.kill(sid);
        for _ in 0..30 {
            self.write(1_000_000);
            self.run_ms(20);
        }
    }

    /// Waits until a server serves. Returns the number of messages that were encoded for it in the
    /// background meanwhile.
    fn await_serving(&mut self, sid: u8) -> usize {
        let mut encodings = 0;
        let mut was_encoding = false;
        for _ in 0..20_000 {
            if self.state(sid).serving() {
                return encodings;
            }
            self.run_ms(1);
            let is_encoding = self.is_encoding_for(sid);
            encodings += usize::from(is_encoding && !was_encoding);
            was_encoding = is_encoding;
        }
        panic!("server {sid} never serves");
    }
}

#[test]
fn follower_paused_under_load_catches_up_within_a_second() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let slow = ensemble.learners()[0];
    ensemble.load(200, 4, 1000);
    ensemble.pause_ms(slow, 2000);
    ensemble.load(2000, 4, 1000);
    assert!(ensemble.lag(slow) > 7000);
    let lags = ensemble.lags(slow, 15, 4, 1000);
    assert!(lags[10..].iter().all(|lag| *lag < 400), "{lags:?}");
}

#[test]
fn follower_restarted_under_load_catches_up_within_a_second() {
    let mut ensemble = Ensemble::serving(USUAL, 2);
    let restarted = ensemble.learners()[0];
    ensemble.load(500, 2, 1000);
    ensemble.kill(restarted);
    ensemble.load(2000, 2, 1000);
    ensemble.start(restarted);
    let lags = ensemble.lags(restarted, 15, 2, 1000);
    assert!(lags[10..].iter().all(|lag| *lag < 200), "{lags:?}");
    assert!(ensemble.state(restarted).serving());
}

#[test]
fn one_percent_loss_rarely_delays_a_follower_by_more_than_100_ms() {
    for bytes in [1000, 2000] {
        let mut ensemble = Ensemble::serving(USUAL, 3);
        ensemble.degrade(1, 0);
        for sid in ensemble.learners() {
            let lags = ensemble.lags(sid, 20, 2, bytes);
            let late = lags.iter().filter(|lag| **lag > 200).count();
            assert!(late <= 2, "{lags:?}");
        }
        ensemble.degrade(0, 0);
        ensemble.run_ms(500);
        for sid in ensemble.learners() {
            assert_eq!(ensemble.lag(sid), 0);
        }
    }
}

#[test]
fn lost_transactions_are_retransmitted_about_once() {
    let mut ensemble = Ensemble::serving(USUAL, 4);
    let slow = ensemble.learners()[0];
    ensemble.pause_ms(slow, 2000);
    ensemble.load(2000, 4, 1000);
    ensemble.take_sent_bytes();
    ensemble.run_ms(2000);
    assert_eq!(ensemble.lag(slow), 0);
    let sent = ensemble.take_sent_bytes();
    assert!(sent < 2 * 8_200_000, "{sent} bytes were sent for 8 MB");
}

#[test]
fn nothing_is_sent_to_or_queued_for_a_dead_follower() {
    for bytes in [100, 2000] {
        let mut ensemble = Ensemble::serving(USUAL, 5);
        let leader = ensemble.leader();
        let learners = ensemble.learners();
        let dead = learners[0];
        let other = learners[1];
        let queued = |ensemble: &Ensemble| {
            let transport = ensemble.links(leader).transport();
            transport.buffered_bytes(ServerId(u64::from(dead)))
        };
        // An earlier rejoin must not make the leader keep sending.
        ensemble.kill(dead);
        ensemble.run_ms(1000);
        ensemble.start(dead);
        ensemble.await_serving(dead);
        ensemble.kill(dead);
        // The failure is detected after half a second. Until then, the queue is bounded.
        for _ in 0..2 {
            ensemble.load(1000, 1, bytes);
            assert!(queued(&ensemble) <= (16 << 20) + bytes);
        }
        // The connection stays open for a while, with no more than a few small messages.
        assert!(queued(&ensemble) <= 16 << 10);
        ensemble.take_sent_bytes();
        ensemble.load(1000, 1, bytes);
        let sent = ensemble.take_bytes_to(dead) + ensemble.take_bytes_to(other);
        assert!(
            sent < 1000 * (bytes + 500),
            "{sent} bytes are more than one follower needs"
        );
        assert!(ensemble.lag(other) < 100);
    }
}

#[test]
fn learner_serves_only_after_applying_what_was_committed_when_it_joined() {
    let mut ensemble = Ensemble::serving(USUAL, 6);
    let late = ensemble.learners()[0];
    ensemble.miss_30_mb(late);
    let committed = ensemble.state(ensemble.leader()).zab().committed();
    ensemble.start(late);
    ensemble.await_serving(late);
    assert!(ensemble.state(late).service().applied() >= committed);
}

#[test]
fn large_synchronization_is_encoded_once_and_in_the_background() {
    let mut ensemble = Ensemble::serving(USUAL, 6);
    let leader = ensemble.leader();
    let learners = ensemble.learners();
    let late = learners[0];
    let next = learners[1];
    ensemble.miss_30_mb(late);
    ensemble.kill(leader);
    ensemble.start(late);
    assert_eq!(ensemble.await_serving(late), 1);
    assert_eq!(ensemble.leader(), next);
    ensemble.start(leader);
    assert_eq!(ensemble.await_serving(leader), 0);
    // A server that has lost its disk receives everything once more.
    ensemble.reset(late);
    ensemble.start(late);
    assert_eq!(ensemble.await_serving(late), 1);
}

#[test]
fn follower_behind_by_more_than_sync_limit_stops_serving_until_it_catches_up() {
    let mut ensemble = Ensemble::serving(USUAL, 7);
    let slow = ensemble.learners()[0];
    // The writes need four times this bandwidth.
    ensemble.set_bandwidth(slow, 1);
    let load = |ensemble: &mut Ensemble, seconds| {
        for _ in 0..50 * seconds {
            ensemble.write(10_000);
            ensemble.run_ms(20);
        }
    };
    load(&mut ensemble, 9);
    assert!(ensemble.state(slow).serving(), "syncLimit has not passed");
    load(&mut ensemble, 16);
    assert!(!ensemble.state(slow).serving());
    assert!(
        ensemble.state(slow).zab().serving(),
        "it still has a leader"
    );
    ensemble.set_bandwidth(slow, 800);
    load(&mut ensemble, 5);
    assert!(ensemble.state(slow).serving());
}

#[test]
fn follower_with_a_hung_disk_needs_bounded_memory_and_does_not_count() {
    let mut ensemble = Ensemble::serving(SMALL_LOG, 1);
    let leader = ensemble.leader();
    let hung = ensemble.learners()[0];
    let counts = |it: &Ensemble| {
        it.state(leader)
            .zab()
            .learners()
            .contains(ServerId(hung.into()))
    };
    ensemble.hang_disk_ms(hung, 2600);
    ensemble.load(2000, 2, 1000);
    ensemble.take_sent_bytes();
    ensemble.load(500, 2, 1000);
    let log = ensemble
        .state(leader)
        .zab()
        .storage()
        .history
        .entries()
        .iter();
    assert!(log.map(|it| TreePayload::weight(&it.txn)).sum::<usize>() <= 4 * MEMORY_LIMIT);
    let zab = ensemble.state(hung).zab();
    assert!(zab.summary().last_zxid.0 - zab.durable().last_zxid.0 <= 2000);
    assert!(!counts(&ensemble));
    assert!(ensemble.take_bytes_to(hung) <= 10_000);
    ensemble.within(5000, |it| counts(it) && it.lag(hung) == 0);
}

/// One transfer takes three seconds, which exceeds `initLimit`. The leader takes several snapshots
/// meanwhile.
#[test]
fn one_slow_snapshot_is_enough_and_delays_no_write() {
    let mut ensemble = Ensemble::serving(
        Settings {
            tick_ms: 200,
            ..SMALL_LOG
        },
        1,
    );
    let wiped = ensemble.learners()[0];
    ensemble.grow(6);
    ensemble.load(400, 1, 100);
    ensemble.set_bandwidth(wiped, 16);
    ensemble.reset(wiped);
    ensemble.start(wiped);
    let has_joined = (0..1000).any(|_| {
        let took_ms = ensemble.assert_write_within(1000, 5);
        ensemble.run_ms(5 - took_ms);
        ensemble.serves(wiped)
    });
    assert!(has_joined);
}

/// If the leader abandoned its epoch at `initLimit` (2 s), it would retry forever.
#[test]
fn quorum_that_needs_a_long_transfer_waits_for_it() {
    let mut ensemble = Ensemble::serving(
        Settings {
            tick_ms: 200,
            encoding_ms: 3000,
            ..USUAL
        },
        1,
    );
    let followers = ensemble.learners();
    ensemble.kill(followers[0]);
    ensemble.grow(6);
    ensemble.kill(followers[1]);
    ensemble.run_ms(3000);
    ensemble.set_bandwidth(followers[0], 8);
    ensemble.start(followers[0]);
    let took_ms = ensemble.within(15_000, |it| it.serves(followers[0]));
    assert!(took_ms > 9000, "{took_ms}");
}
