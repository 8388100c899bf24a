//! A check that every role keeps the timers that it needs.
//!
//! A state does not record which timers are running, because the search lets any timer fire at any
//! time. That alone would hide a handler that forgets to set a timer and waits forever, so every
//! step is checked for this mistake.

use super::countdown::Timers;
use super::durations::{CANDIDATE, DISCOVERY, DISK, ESTABLISH, FINALIZE, HEARTBEAT, PEER, PENALTY};
use super::explain;
use super::model::Environment;
use super::state::{Step, Writes};
use keepright_properties::runtime::Input;
use keepright_types::ServerId;
use keepright_zab::{Decision, LeaderTransfer, Role, State, Timer};
use smallvec::SmallVec;
use std::time::Duration;

/// Returns the duration of a timer, without backoff.
pub fn duration(timer: Timer) -> Duration {
    match timer {
        Timer::Heartbeat | Timer::Fetch => HEARTBEAT,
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
    pub fn needed_timers(&self, id: ServerId, state: Option<&State<Writes>>) -> SmallVec<Timer, 8> {
        let mut needed = SmallVec::new();
        let Some(state) = state else { return needed };
        needed.push(Timer::Heartbeat);
        if state.receive_window.has_gap() && !self.zab.is_disk_behind(state) {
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
