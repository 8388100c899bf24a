//! Random walks, which sample scenarios that are too large for an exhaustive search.
//!
//! The first action selects a seed. After it, each state enables only the action that the seed
//! selects. The ordinary search thus runs the walks, and its traces replay them.
//!
//! Spec: `spec/verification/replica-model.md`.

use crate::replica::Model;
use crate::replica::actions::Action;
use crate::replica::observer::Request;
use crate::replica::scenario::Fault;
use crate::replica::state::{Event, World};
use explore::random::Random;
use service::Input;

/// The largest number of actions in a walk, without the timely inputs.
const STEPS: u16 = 200;

impl World {
    /// Returns whether the fault-free suffix of this state is omitted, because it is slow. A walk
    /// and a scenario with real time check it only at intervals.
    pub(crate) fn skips_suffix(&self) -> bool {
        !self.walk.steps.is_multiple_of(STEPS / 2) || !self.time.now.is_multiple_of(9)
    }
}

impl Model {
    /// Replaces the enabled actions by the next action of the walk.
    pub(crate) fn restrict_to_walk(&self, world: &World, all: &mut Vec<Action>) {
        let walk = world.walk;
        let enabled = std::mem::take(all);
        if walk.steps == 0 {
            all.extend((0..self.scenario().walks).map(Action::Seed));
        } else if walk.steps < STEPS && !enabled.is_empty() {
            let copies = |action| std::iter::repeat_n(action, weight(action, walk.seed));
            let weighted = Vec::from_iter(enabled.into_iter().flat_map(copies));
            all.push(
                Random::new(u64::from(walk.seed) << 16 | u64::from(walk.steps)).pick(&weighted),
            );
        }
    }
}

/// Returns the relative probability of an action. Each seed prefers other kinds of actions.
fn weight(action: Action, seed: u16) -> usize {
    let (kind, weight) = match action {
        Action::At(_, Some(Fault::Tick)) => (0, 3),
        Action::At(_, Some(fault)) => (1 + fault as u64, 1),
        Action::At(envelope, None) => match envelope.event {
            Event::Input(Input::Saved(_)) => (10, 60),
            Event::Input(Input::Peer(..)) => (11, 20),
            _ => (12, 10),
        },
        Action::Client(_, _, Request::Next) | Action::Heal => (13, 15),
        Action::Client(..) => (14, 3),
        Action::Isolate(_) | Action::Timely(_) | Action::Seed(_) => (15, 1),
    };
    weight * Random::new(kind << 32 | u64::from(seed)).pick(&[1, 1, 3])
}
