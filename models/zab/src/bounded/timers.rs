//! The running timers of a server, and a check that every role keeps the timers that it needs.
//!
//! A state does not record which timers are running, because the search lets any timer fire at any
//! time. That alone would hide a handler that forgets to set a timer and waits forever, so every
//! step is checked for this mistake.

use super::durations::{CANDIDATE, DISCOVERY, DISK, ESTABLISH, FINALIZE, HEARTBEAT, PEER, PENALTY};
use super::explain;
use super::model::Environment;
use super::state::{Step, Writes};
use keepright_properties::runtime::Input;
use keepright_types::ServerId;
use keepright_zab::{Decision, LeaderTransfer, Role, State, Timer};
use smallvec::SmallVec;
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
            Timer::Probe => 6,
            Timer::Fetch => 7,
            Timer::Discovery => 8,
            Timer::Penalty => 9,
            Timer::Peer(ServerId(id)) => {
                assert!(
                    id <= u64::from(LAST_ID),
                    "a model has at most {LAST_ID} servers"
                );
                10 + id as usize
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

/// Returns the duration of a timer, without backoff.
pub fn duration(timer: Timer) -> Duration {
    match timer {
        Timer::Heartbeat | Timer::Probe | Timer::Fetch => HEARTBEAT,
        Timer::Finalize => FINALIZE,
        Timer::Establish => ESTABLISH,
        Timer::Peer(_) | Timer::Commit => PEER,
        Timer::Candidate => CANDIDATE,
        Timer::Discovery => DISCOVERY,
        Timer::Penalty => PENALTY,
        Timer::LeaderTransfer => DISK,
    }
}

impl Environment {
    /// Returns the timers without which a server in this state could wait forever.
    /// [`Self::check_timers`] verifies that they are running.
    pub fn needed_timers(
        &self,
        id: ServerId,
        state: Option<&State<Writes>>,
    ) -> SmallVec<[Timer; 8]> {
        let mut needed = SmallVec::new();
        let Some(state) = state else { return needed };
        needed.push(Timer::Heartbeat);
        if state.inflow.has_gap() && !self.zab.is_disk_behind(state) {
            needed.push(Timer::Fetch);
        }
        if state.election.leader_transfer != LeaderTransfer::None {
            needed.push(Timer::LeaderTransfer);
        }
        if state.election.failures > 0 {
            needed.push(Timer::Penalty);
        }
        match state.role() {
            Role::Looking => {
                if self.actor(id).decide(id, state) == Decision::Finalize {
                    needed.push(Timer::Finalize);
                }
                if state.candidate().is_some() {
                    needed.push(Timer::Candidate);
                }
            }
            Role::Following(follower) => {
                needed.push(Timer::Peer(follower.leader));
                if !follower.serving {
                    needed.push(Timer::Establish);
                }
            }
            Role::Leading(leader) => {
                needed.extend(leader.active.iter().map(Timer::Peer));
                if !leader.established() {
                    needed.push(Timer::Establish);
                }
                if state.broadcast().is_none() && !leader.serving {
                    needed.push(Timer::Discovery);
                }
            }
        }
        needed
    }

    /// Checks that the needed timers are running after a step with these inputs, assuming that they
    /// were running before it. By induction, they are then running in every state. Stores the first
    /// failure in `missing_timer`.
    pub fn check_timers(
        &self,
        id: ServerId,
        before: Option<&State<Writes>>,
        inputs: &[Input<'_>],
        step: &Step,
    ) {
        let mut timers = Timers::default();
        for timer in self.needed_timers(id, before) {
            let fires = |input: &Input<'_>| matches!(input, Input::Timeout(t) if *t == timer);
            timers.set(timer, (!inputs.iter().any(fires)).then_some(HEARTBEAT));
        }
        timers.follow(step);
        let needed = self.needed_timers(id, step.process.state.as_ref());
        if let Some(timer) = needed.into_iter().find(|timer| timers.get(*timer) == 0) {
            self.missing_timer.get_or_init(|| {
                let line = explain::server_line(id, &step.process);
                format!("timer {timer:?} is needed but not running at {line}")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::bounds::Bounds;
    use crate::bounded::catalogue;
    use keepright_zab::Storage;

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

    #[test]
    fn detects_a_step_that_omits_a_needed_timer() {
        let spec = catalogue::find("ensemble").expect("a model of the catalogue");
        let environment = spec.unmodified(Bounds::new(3, 0, 0, 0));
        let mut step = environment.start(ServerId(1), &Storage::default()).unwrap();
        assert_eq!(environment.missing_timer.get(), None);
        step.timers.clear();
        environment.check_timers(ServerId(1), None, &[], &step);
        assert!(environment.missing_timer.get().is_some());
    }
}
