//! The remaining time of the timers of one server.

use super::state::Step;
use keepright_types::ServerId;
use keepright_zab::Timer;
use std::time::Duration;

/// The running timers of one server, with one byte per timer for the remaining rounds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timers([u8; 24]);

/// The largest server id whose peer timer fits in [`Timers`].
const LAST_ID: u8 = 8;

impl Timers {
    pub(super) fn index(timer: Timer) -> usize {
        match timer {
            Timer::Heartbeat => 0,
            Timer::Finalize => 1,
            Timer::Establish => 2,
            Timer::Candidate => 3,
            Timer::LeaderTransfer => 4,
            Timer::Commit => 5,
            Timer::Fetch => 6,
            Timer::Discovery => 7,
            Timer::Penalty => 8,
            Timer::Peer(ServerId(id)) => {
                assert!(
                    id <= u64::from(LAST_ID),
                    "a model has at most {LAST_ID} servers"
                );
                9 + id as usize
            }
        }
    }

    /// Returns 0 if the timer is not running, otherwise the number of remaining rounds plus 1.
    pub fn get(self, timer: Timer) -> u8 {
        self.0[Self::index(timer)]
    }

    /// Stores a value in the encoding of [`Self::get`].
    pub fn put(&mut self, timer: Timer, value: u8) {
        self.0[Self::index(timer)] = value;
    }

    /// Starts a timer, or cancels it if `duration` is `None`. A timer runs for at most 254 rounds.
    pub fn set(&mut self, timer: Timer, duration: Option<Duration>) {
        let rounds = |duration: Duration| u8::try_from(duration.as_secs() + 1).unwrap_or(u8::MAX);
        self.put(timer, duration.map_or(0, rounds));
    }

    /// Applies the timer commands of a step.
    pub fn follow(&mut self, step: &Step) {
        for (timer, duration) in &step.timers {
            self.set(*timer, *duration);
        }
    }

    /// Advances the given timers by one round.
    pub fn advance(&mut self, all: &[Timer]) {
        for timer in all {
            match self.get(*timer) {
                0 | 1 => {} // The timer is not running or is already due.
                left => self.put(*timer, left - 1),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::durations::{ESTABLISH, PEER};

    #[test]
    fn timer_fires_after_its_duration() {
        let mut timers = Timers::default();
        timers.set(Timer::Establish, Some(ESTABLISH));
        timers.set(Timer::Peer(ServerId(u64::from(LAST_ID))), Some(PEER));
        let all = [
            Timer::Establish,
            Timer::Peer(ServerId(u64::from(LAST_ID))),
            Timer::Finalize,
        ];
        for round in 1..=10 {
            timers.advance(&all);
            assert_eq!(timers.get(Timer::Establish) == 1, round == 10);
            assert_eq!(
                timers.get(Timer::Peer(ServerId(u64::from(LAST_ID)))) == 1,
                round >= 5
            );
            assert_eq!(timers.get(Timer::Finalize), 0, "the timer was never set");
        }
        timers.set(Timer::Establish, None);
        assert_eq!(timers.get(Timer::Establish), 0, "cancelled");
    }
}
