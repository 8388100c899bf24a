//! Continues a run with random steps: reordered and duplicated messages, and occasional faults.

use super::run::{Delivery, Frame, Run};
use super::step::Step;
use crate::bounded::model::Action;
use keepright_types::rng::Rng;

/// Extends `run` by `count` steps and returns them. Stops early at a new violation, so that the
/// user can inspect it.
pub fn steps(run: &mut Run, seed: u64, count: usize) -> Vec<Step> {
    let mut rng = Rng::new(seed);
    run.extend(count, |run| draw(&candidates(run, run.last()), &mut rng))
}

/// Returns a step with a probability that is proportional to its weight, or `None` if all weights
/// are 0.
fn draw(candidates: &[(Step, u64)], rng: &mut Rng) -> Option<Step> {
    let total: u64 = candidates.iter().map(|(_, weight)| weight).sum();
    let point = (total > 0).then(|| rng.below(total))?;
    let mut end = 0;
    candidates.iter().find_map(|&(step, weight)| {
        end += weight;
        (point < end).then_some(step)
    })
}

/// Returns every step that has an effect, with its relative probability.
fn candidates(run: &Run, frame: &Frame) -> Vec<(Step, u64)> {
    let mut candidates = Vec::new();
    for action in run.local_actions(frame) {
        if run.has_effect(frame, action) {
            candidates.push((Step::Local(action), weight(&action)));
        }
    }
    for (number, packet, has_effect) in run.deliveries(frame) {
        if has_effect && !frame.is_disconnected(packet.envelope.src, packet.envelope.dst) {
            let is_new = packet.delivery == Delivery::InFlight;
            candidates.push((Step::Deliver(number), if is_new { 60 } else { 6 }));
        }
    }
    candidates
}

/// Returns the weight of an action. Faults are rare, so that the ensemble can make progress.
fn weight(action: &Action) -> u64 {
    match action {
        Action::Flush(_) | Action::Finalize(_) | Action::Restart(_) => 40,
        Action::Elect { .. } | Action::Write(_) => 20,
        Action::Snapshot(_) | Action::Contact { .. } => 10,
        Action::Crash { .. } | Action::Timeout(_) | Action::PeerTimeout { .. } => 3,
        Action::DiskError { .. }
        | Action::Wipe(_)
        | Action::Alone(_)
        | Action::Links { .. }
        | Action::Delay(_)
        | Action::Expire { .. }
        | Action::Report { .. }
        | Action::Heartbeat(_) => 1,
        // These are never local actions.
        Action::Deliver(_)
        | Action::Outage(_)
        | Action::Discover { .. }
        | Action::Replicate { .. } => 0,
    }
}
