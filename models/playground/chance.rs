//! Steps by chance: messages in any order, some twice, and now and then a fault.
//!
//! What it must never do: go on where an invariant is violated. That is what one wants to look at.

use super::run::{Fate, Run, Stage};
use super::step::Step;
use crate::simulate::rng::Rng;
use crate::zab::model::Action;
use stateright::Model as _;

/// So many steps, or fewer if they end in a violation.
pub fn steps(run: &mut Run, seed: u64, count: usize) -> Vec<Step> {
    let mut rng = Rng::of(seed);
    let first = run.stages.len();
    let broken = run.last().broken.len();
    while run.stages.len() < first + count && run.last().broken.len() <= broken {
        let (steps, weights): (Vec<_>, Vec<_>) = offers(run, run.last()).into_iter().unzip();
        let Some(place) = rng.weighted(&weights) else {
            break;
        };
        match run.after(run.last(), steps[place]) {
            Ok(next) => run.stages.push(next),
            Err(_) => break,
        }
    }
    run.steps(first)
}

/// Everything that would have an effect, and how likely it is to be taken.
fn offers(run: &Run, stage: &Stage) -> Vec<(Step, u64)> {
    let acts = run.acts(stage).into_iter();
    let acts = acts.filter(|action| run.model.next_state(&stage.world, *action).is_some());
    let mut offers: Vec<_> = acts
        .map(|action| (Step::Act(action), weight(&action)))
        .collect();
    for (number, letter, next) in run.arrivals(stage) {
        let is_cut = stage.is_cut(letter.envelope.src, letter.envelope.dst);
        if next.is_some() && !is_cut {
            let weight = if letter.fate == Fate::OnItsWay { 60 } else { 6 };
            offers.push((Step::Deliver(number), weight));
        }
    }
    offers
}

/// Faults are rare, so that something happens between them.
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
        Action::Deliver(_) | Action::Outage(_) => 0, // Not among them.
    }
}
