//! Stops a learner from serving clients while it lags too far behind its leader.
//!
//! The leader repeats its commit position at each heartbeat. A learner that has just joined is
//! caught up once it reaches the first position that it received. From then on, it takes the latest
//! position as its next target and must reach it within syncLimit. Otherwise it stops serving until
//! it catches up. A stalled learner thus stops serving within syncLimit, and a slow one lags by at
//! most twice that time.
//!
//! Spec: `spec/service/service.md`. Deviations from ZooKeeper: D90 in `spec/deviations.toml`.

use crate::TreePayload;
use keepright_types::Zxid;

/// Returns the position that a learner has reached.
///
/// After a counter rollover, a learner receives no commit position until it has saved the new
/// epoch. It reaches no target in that time, because a hung disk would otherwise hide its lag.
pub fn position(state: &keepright_zab::State<TreePayload>) -> Zxid {
    let is_changing_epoch = state.epoch() > Some(state.durable().current_epoch);
    if is_changing_epoch {
        Zxid::ZERO
    } else {
        state.committed()
    }
}

/// A learner's lag behind its current leader.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lag {
    /// The highest commit position received from the leader.
    leader_commit: Zxid,
    /// The commit position received `age` session ticks ago. The learner must reach it in time.
    target: Option<Zxid>,
    age: u32,
    caught_up: bool,
}

impl Lag {
    /// Records that the leader has committed everything up to `zxid`.
    pub fn on_commit(&mut self, zxid: Zxid) {
        self.leader_commit = self.leader_commit.max(zxid);
        self.target.get_or_insert(zxid);
    }

    /// Records that this server has committed everything up to `committed`.
    pub fn on_progress(&mut self, committed: Zxid) {
        if !self.caught_up {
            self.caught_up = self.target.is_some_and(|target| committed >= target);
        }
    }

    /// Counts a session tick. A learner that misses its target for `limit` ticks is no longer
    /// caught up.
    pub fn on_tick(&mut self, committed: Zxid, limit: u32) {
        let Some(target) = self.target else { return };
        self.age += 1;
        if committed < target {
            if self.age < limit {
                return;
            }
            self.caught_up = false;
        }
        self.target = Some(self.leader_commit);
        self.age = 0;
    }

    /// Returns whether the learner is recent enough to serve clients.
    pub fn is_caught_up(&self) -> bool {
        self.caught_up
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u32 = 3;

    #[test]
    fn new_learner_must_reach_the_first_reported_commit() {
        let mut lag = Lag::default();
        lag.on_progress(Zxid(9));
        assert!(
            !lag.is_caught_up(),
            "the leader has not reported a commit yet"
        );
        lag.on_commit(Zxid(5));
        lag.on_commit(Zxid(7));
        lag.on_progress(Zxid(4));
        assert!(!lag.is_caught_up());
        lag.on_progress(Zxid(5));
        assert!(lag.is_caught_up());
    }

    #[test]
    fn slow_learner_gets_a_later_target() {
        let mut lag = Lag::default();
        lag.on_commit(Zxid(5));
        lag.on_commit(Zxid(50));
        for _ in 0..LIMIT {
            lag.on_tick(Zxid(4), LIMIT);
        }
        lag.on_progress(Zxid(49));
        assert!(!lag.is_caught_up());
        lag.on_progress(Zxid(50));
        assert!(lag.is_caught_up());
    }

    #[test]
    fn learner_that_meets_every_target_stays_caught_up() {
        let mut lag = Lag::default();
        lag.on_commit(Zxid(1));
        lag.on_progress(Zxid(1));
        for round in 0..20 {
            // The learner reaches each target at the last allowed tick, when the leader is already
            // further ahead.
            let target = 10 * round + 1;
            lag.on_commit(Zxid(target + 10));
            for tick in 1..=LIMIT {
                let committed = target - u64::from(tick < LIMIT);
                lag.on_tick(Zxid(committed), LIMIT);
                assert!(lag.is_caught_up(), "round {round}, tick {tick}");
            }
        }
    }

    #[test]
    fn lagging_learner_stops_serving_until_it_catches_up() {
        let mut lag = Lag::default();
        lag.on_commit(Zxid(1));
        lag.on_progress(Zxid(1));
        for tick in 0..20 {
            lag.on_commit(Zxid(2 + tick));
            lag.on_tick(Zxid(1 + tick), LIMIT);
            assert!(lag.is_caught_up(), "a tick behind");
        }
        let stands_at = Zxid(20);
        for tick in 1.. {
            lag.on_commit(Zxid(100 * tick));
            lag.on_tick(stands_at, LIMIT);
            if !lag.is_caught_up() {
                assert!((LIMIT..=LIMIT + 1).contains(&(tick as u32)), "{tick} ticks");
                break;
            }
        }
        lag.on_progress(Zxid(99));
        assert!(!lag.is_caught_up());
        lag.on_progress(Zxid(1000));
        assert!(lag.is_caught_up());
    }
}
