//! The timers of the servers: how long they run, and which of them a server cannot do without.
//!
//! No state of a model says which timers run: in a search any of them may fire at any time. What it must never do: let a
//! server wait for ever.

use super::explain;
use super::model::Environment;
use super::state::Writes;
use super::transition::Step;
use smallvec::SmallVec;
use std::time::Duration;
use types::ServerId;
use zab::{Elections, Role, State, Timer};

/// A round takes a second: in each one every server repeats its status.
pub const HEARTBEAT: Duration = Duration::from_secs(1);
/// How long a server waits for a better vote. A vote takes a round to arrive.
pub const FINALIZE: Duration = Duration::from_secs(2);
/// How long a peer may be silent: as many rounds as ZooKeeper's syncLimit has ticks.
pub const PEER: Duration = Duration::from_secs(5);
/// How long discovery and synchronization may take: as many rounds as ZooKeeper's initLimit has ticks.
pub const ESTABLISH: Duration = Duration::from_secs(10);

/// The timers that run at a server, each with the rounds until it fires.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Timers(u128);

/// The largest server id whose timer has a place in [`Timers`].
const LAST_ID: u8 = 12;

impl Timers {
    fn index(timer: Timer) -> u32 {
        8 * match timer {
            Timer::Heartbeat => 0,
            Timer::Finalize => 1,
            Timer::Establish => 2,
            Timer::Peer(ServerId(id)) => {
                assert!(id <= LAST_ID, "a model has at most {LAST_ID} servers");
                3 + u32::from(id)
            }
        }
    }

    /// 0 if the timer does not run, and one more than the rounds until it fires if it does.
    pub fn get(self, timer: Timer) -> u8 {
        (self.0 >> Self::index(timer)) as u8
    }

    pub fn put(&mut self, timer: Timer, value: u8) {
        let index = Self::index(timer);
        self.0 = self.0 & !(0xff << index) | u128::from(value) << index;
    }

    pub fn set(&mut self, timer: Timer, duration: Option<Duration>) {
        let rounds = |duration: Duration| {
            let rounds = u8::try_from(duration.as_secs()).expect("a few rounds");
            rounds.saturating_add(1)
        };
        self.put(timer, duration.map_or(0, rounds));
    }

    pub fn follow(&mut self, step: &Step) {
        for (timer, duration) in &step.timers {
            self.set(*timer, *duration);
        }
    }

    /// A round begins.
    pub fn advance(&mut self, all: &[Timer]) {
        for timer in all {
            match self.get(*timer) {
                0 | 1 => {} // It does not run, or is due.
                left => self.put(*timer, left - 1),
            }
        }
    }
}

/// How long a timer runs.
pub fn duration(timer: Timer) -> Duration {
    match timer {
        Timer::Heartbeat => HEARTBEAT,
        Timer::Finalize => FINALIZE,
        Timer::Establish => ESTABLISH,
        Timer::Peer(_) => PEER,
    }
}

impl Environment {
    /// The timers without which a server in this state could wait for ever. [`check_timers`] holds that
    /// they run.
    ///
    /// [`check_timers`]: Environment::check_timers
    pub fn needed_timers(
        &self,
        id: ServerId,
        state: Option<&State<Writes>>,
    ) -> SmallVec<[Timer; 8]> {
        let mut needed = SmallVec::new();
        let Some(state) = state else { return needed };
        needed.push(Timer::Heartbeat);
        match state.role() {
            Role::Looking(election) => {
                let voter_config = self.zab.voter_config(state);
                let decides = self.zab.config.elections == Elections::Held
                    && (election.vote.leader != id || self.zab.may_lead(id, state));
                if decides && voter_config.is_quorum(&election.supporters) {
                    needed.push(Timer::Finalize);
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
            }
        }
        needed
    }

    /// Holds that a step keeps the timers running that its server needs, if they ran before. So in every
    /// state they do, though no state of the model says which timers run.
    pub fn check_timers(
        &self,
        id: ServerId,
        before: Option<&State<Writes>>,
        fired: &[Timer],
        step: &Step,
    ) {
        let mut timers = Timers::default();
        for timer in self.needed_timers(id, before) {
            timers.set(timer, (!fired.contains(&timer)).then_some(HEARTBEAT));
        }
        timers.follow(step);
        let needed = self.needed_timers(id, step.process.state.as_ref());
        if let Some(timer) = needed.into_iter().find(|timer| timers.get(*timer) == 0) {
            self.missing_timer.get_or_init(|| {
                let line = explain::server_line(id, &step.process);
                format!("nothing will fire {timer:?} of {line}")
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::zab::bounds::Bounds;
    use crate::zab::catalogue;
    use zab::Storage;

    #[test]
    fn a_timer_fires_so_many_rounds_after_it_was_set() {
        let mut timers = Timers::default();
        timers.set(Timer::Establish, Some(ESTABLISH));
        timers.set(Timer::Peer(ServerId(LAST_ID)), Some(PEER));
        let all = [
            Timer::Establish,
            Timer::Peer(ServerId(LAST_ID)),
            Timer::Finalize,
        ];
        for round in 1..=10 {
            timers.advance(&all);
            assert_eq!(timers.get(Timer::Establish) == 1, round == 10);
            assert_eq!(timers.get(Timer::Peer(ServerId(LAST_ID))) == 1, round >= 5);
            assert_eq!(timers.get(Timer::Finalize), 0, "it does not run");
        }
        timers.set(Timer::Establish, None);
        assert_eq!(timers.get(Timer::Establish), 0, "cancelled");
    }

    #[test]
    fn a_step_that_leaves_its_server_without_a_timer_that_it_needs_is_noticed() {
        let spec = catalogue::find("ensemble").expect("a model of the catalogue");
        let environment = spec.unmodified(Bounds::new(3, 0, 0, 0));
        let mut step = environment.start(ServerId(1), &Storage::default()).unwrap();
        assert_eq!(environment.missing_timer.get(), None);
        step.timers.clear();
        environment.check_timers(ServerId(1), None, &[], &step);
        assert!(environment.missing_timer.get().is_some());
    }
}
