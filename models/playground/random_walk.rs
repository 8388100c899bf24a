//! Continues a run with random steps: reordered and duplicated messages, and occasional faults.

use super::run::{Delivery, Frame, Run};
use super::step::Step;
use crate::simulate::rng::Rng;
use crate::zab::model::Action;
use stateright::Model as _;

/// Extends `run` by `count` steps and returns them. Stops early at a new violation, so that the
/// user can inspect it.
pub fn steps(run: &mut Run, seed: u64, count: usize) -> Vec<Step> {
    let mut rng = Rng::of(seed);
    let first = run.frames.len();
    let violated = run.last().violated.len();
    while run.frames.len() < first + count && run.last().violated.len() <= violated {
        let (steps, weights): (Vec<_>, Vec<_>) = candidates(run, run.last()).into_iter().unzip();
        let Some(index) = rng.weighted(&weights) else {
            break;
        };
        if run.push(steps[index]).is_err() {
            break;
        }
    }
    run.steps(first)
}

/// Returns every step that has an effect, with its relative probability.
fn candidates(run: &Run, frame: &Frame) -> Vec<(Step, u64)> {
    let local_actions = run.local_actions(frame).into_iter();
    let local_actions =
        local_actions.filter(|action| run.model.next_state(&frame.world, *action).is_some());
    let mut candidates: Vec<_> = local_actions
        .map(|action| (Step::Local(action), weight(&action)))
        .collect();
    for (number, packet, next) in run.deliveries(frame) {
        let is_disconnected = frame.is_disconnected(packet.envelope.src, packet.envelope.dst);
        if next.is_some() && !is_disconnected {
            let weight = if packet.delivery == Delivery::InFlight {
                60
            } else {
                6
            };
            candidates.push((Step::Deliver(number), weight));
        }
    }
    candidates
}

/// Returns the weight of an action. Faults are rare, so that the ensemble can make progress.
fn weight(action: &Action) -> u64 {
    match action {
        Action::Flush(_) | Action::Finalize(_) | Action::Restart(_) => 40,
        Action::Elect { .. } | Action::Write(_) => 20,
        Action::Snapshot(_) => 10,
        Action::Crash { .. } | Action::Timeout(_) | Action::PeerTimeout { .. } => 3,
        Action::DiskError { .. }
        | Action::Wipe(_)
        | Action::Alone(_)
        | Action::Links { .. }
        | Action::Heartbeat(_) => 1,
        Action::Deliver(_) | Action::Outage(_) => 0, // These are never local actions.
    }
}
