//! A learner that has missed transactions must catch up at the speed of the network, without
//! slowing the other servers.

use super::{Ensemble, NETWORK};
use keepright_types::ServerId;
use std::time::Duration;

impl Ensemble {
    /// Writes `per_ms` values of `bytes` in each of `ms` milliseconds.
    fn load(&mut self, ms: u64, per_ms: u64, bytes: usize) {
        for _ in 0..ms {
            (0..per_ms).for_each(|_| self.write(bytes));
            self.run_ms(1);
        }
    }

    /// Returns the number of the leader's transactions that a server lacks.
    fn lag(&self, sid: u8) -> u64 {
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

    /// Returns the bytes that all servers have sent since the previous call.
    fn take_sent_bytes(&mut self) -> usize {
        let sent_to = std::mem::take(&mut self.world.network.sent_to);
        sent_to.values().sum()
    }

    /// Kills a server, and writes 30 MB without it.
    fn miss_30_mb(&mut self, sid: u8) {
        self.world.kill(sid);
        for _ in 0..30 {
            self.write(1_000_000);
            self.run_ms(20);
        }
    }

    /// Waits until a server serves. Returns the number of messages that were encoded for it in the
    /// background meanwhile.
    fn await_serving(&mut self, sid: u8) -> usize {
        // An encoding takes longer than one step, so the loop below sees each one start.
        self.world.encoding = Duration::from_millis(2);
        let mut encodings = 0;
        let mut was_encoding = false;
        for _ in 0..20_000 {
            if self.state(sid).serving() {
                return encodings;
            }
            self.run_ms(1);
            let is_encoding = self
                .world
                .encoded
                .iter()
                .any(|(_, to)| to.0 == u64::from(sid));
            encodings += usize::from(is_encoding && !was_encoding);
            was_encoding = is_encoding;
        }
        panic!("server {sid} never serves");
    }
}

#[test]
fn follower_paused_under_load_catches_up_within_a_second() {
    let mut ensemble = Ensemble::with_client(NETWORK, 1);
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
    let mut ensemble = Ensemble::with_client(NETWORK, 2);
    let restarted = ensemble.learners()[0];
    ensemble.load(500, 2, 1000);
    ensemble.world.kill(restarted);
    ensemble.load(2000, 2, 1000);
    ensemble.world.start(restarted);
    let lags = ensemble.lags(restarted, 15, 2, 1000);
    assert!(lags[10..].iter().all(|lag| *lag < 200), "{lags:?}");
    assert!(ensemble.state(restarted).serving());
}

#[test]
fn one_percent_loss_rarely_delays_a_follower_by_more_than_100_ms() {
    for bytes in [1000, 2000] {
        let mut ensemble = Ensemble::with_client(NETWORK, 3);
        ensemble.world.network.loss = 10;
        for sid in ensemble.learners() {
            let lags = ensemble.lags(sid, 20, 2, bytes);
            let late = lags.iter().filter(|lag| **lag > 200).count();
            assert!(late <= 2, "{lags:?}");
        }
        ensemble.world.network.loss = 0;
        ensemble.run_ms(500);
        for sid in ensemble.learners() {
            assert_eq!(ensemble.lag(sid), 0);
        }
    }
}

#[test]
fn lost_transactions_are_retransmitted_about_once() {
    let mut ensemble = Ensemble::with_client(NETWORK, 4);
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
        let mut ensemble = Ensemble::with_client(NETWORK, 5);
        let leader = ensemble.leader();
        let learners = ensemble.learners();
        let dead = learners[0];
        let other = learners[1];
        let queued = |ensemble: &Ensemble| {
            let transport = ensemble.server(leader).link_layer.transport();
            transport.buffered_bytes(ServerId(u64::from(dead)))
        };
        // An earlier rejoin must not make the leader keep sending.
        ensemble.world.kill(dead);
        ensemble.run_ms(1000);
        ensemble.world.start(dead);
        ensemble.await_serving(dead);
        ensemble.world.kill(dead);
        // The failure is detected after half a second. Until then, the queue is bounded.
        for _ in 0..2 {
            ensemble.load(1000, 1, bytes);
            assert!(queued(&ensemble) <= (16 << 20) + bytes);
        }
        assert_eq!(queued(&ensemble), 0);
        ensemble.take_sent_bytes();
        ensemble.load(1000, 1, bytes);
        let sent_to = &ensemble.world.network.sent_to;
        let sent = sent_to[&dead] + sent_to[&other];
        assert!(
            sent < 1000 * (bytes + 500),
            "{sent} bytes are more than one follower needs"
        );
        assert!(ensemble.lag(other) < 100);
    }
}

#[test]
fn learner_serves_only_after_applying_what_was_committed_when_it_joined() {
    let mut ensemble = Ensemble::with_client(NETWORK, 6);
    let late = ensemble.learners()[0];
    ensemble.miss_30_mb(late);
    let committed = ensemble.state(ensemble.leader()).zab().committed();
    ensemble.world.start(late);
    ensemble.await_serving(late);
    assert!(ensemble.state(late).service().applied() >= committed);
}

#[test]
fn large_synchronization_is_encoded_once_and_in_the_background() {
    let mut ensemble = Ensemble::with_client(NETWORK, 6);
    let leader = ensemble.leader();
    let learners = ensemble.learners();
    let late = learners[0];
    let next = learners[1];
    ensemble.miss_30_mb(late);
    ensemble.world.kill(leader);
    ensemble.world.start(late);
    assert_eq!(ensemble.await_serving(late), 1);
    assert_eq!(ensemble.leader(), next);
    ensemble.world.start(leader);
    assert_eq!(ensemble.await_serving(leader), 0);
    // A server that has lost its disk receives everything once more.
    ensemble.world.kill(late);
    ensemble.start_wiped(late);
    assert_eq!(ensemble.await_serving(late), 1);
}

#[test]
fn follower_behind_by_more_than_sync_limit_stops_serving_until_it_catches_up() {
    let mut ensemble = Ensemble::with_client(NETWORK, 7);
    let slow = ensemble.learners()[0];
    // The writes need five times this bandwidth.
    ensemble.world.network.narrow.insert(slow, 100_000);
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
    ensemble.world.network.narrow.clear();
    load(&mut ensemble, 5);
    assert!(ensemble.state(slow).serving());
}
