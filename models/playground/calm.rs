//! How an ensemble goes on if nothing goes wrong any more: messages arrive in order, and timers fire when there is reason to.
//!
//! `models/liveness/` proves of such schedules that they lead to an ensemble that works. This one is made to be watched: one thing after
//! the other. What it must never do: start a server that a visitor has stopped.

use super::run::{Fate, Run, Stage};
use super::step::Step;
use crate::liveness::convergence::ConvergenceCache;
use crate::liveness::scheduler::Scheduler;
use crate::zab::model::Action;
use crate::zab::properties::EvaluationCache;
use crate::zab::state::Writes;
use stateright::Model as _;
use std::collections::BTreeSet;
use types::ServerId;
use zab::{Elections, Role, State};

/// An ensemble that has not come to rest after so many steps will not: too few servers hear each other.
const MOST: usize = 400;

/// The steps until there is nothing left to do, or an invariant is violated that was not before.
pub fn steps(run: &mut Run) -> Vec<Step> {
    let first = run.stages.len();
    let broken = run.last().broken.len();
    let mut seen = BTreeSet::new();
    while run.stages.len() < first + MOST && run.last().broken.len() <= broken {
        let stage = run.last();
        let next = next(run, stage).or_else(|| {
            // Somebody tries again. Once everything was tried, nothing new comes of it.
            let is_new = seen.insert(EvaluationCache::key(&stage.world));
            retry(run, stage).filter(|_| is_new)
        });
        let next = next.and_then(|step| run.after(run.last(), step).ok());
        let Some(next) = next else { break };
        run.stages.push(next);
    }
    run.steps(first)
}

/// What happens next by itself.
fn next(run: &Run, stage: &Stage) -> Option<Step> {
    let acts = run.acts(stage);
    let has_effect = |action: &Action| run.model.next_state(&stage.world, *action).is_some();
    let find = |wanted: fn(&Action) -> bool| {
        let mut wanted = acts.iter().copied().filter(wanted);
        wanted.find(has_effect).map(Step::Act)
    };
    let arrival = || {
        let mut arrivals = run.arrivals(stage);
        arrivals.find_map(|(number, letter, next)| {
            let arrives = letter.fate == Fate::OnItsWay
                && next.is_some()
                && !stage.is_cut(letter.envelope.src, letter.envelope.dst);
            arrives.then_some(Step::Deliver(number))
        })
    };
    find(|action| matches!(action, Action::Flush(_)))
        .or_else(arrival)
        .or_else(|| silence(stage))
        .or_else(|| find(|action| matches!(action, Action::Finalize(_))))
        .or_else(|| elected(run, stage))
}

/// A server gives up another one that it cannot hear.
fn silence(stage: &Stage) -> Option<Step> {
    let hears = |one, other| stage.is_up(other) && !stage.is_cut(one, other);
    let act = up(stage).find_map(|(server, state)| match state.role() {
        Role::Looking(_) => None,
        Role::Following(follower) => {
            (!hears(server, follower.leader)).then_some(Action::Timeout(server))
        }
        Role::Leading(leader) => {
            let silent = leader.active.iter().find(|peer| !hears(server, *peer));
            silent.map(|peer| Action::PeerTimeout { server, peer })
        }
    });
    act.map(Step::Act)
}

/// Where the election is held elsewhere, a fair one.
fn elected(run: &Run, stage: &Stage) -> Option<Step> {
    if run.model.zab.config.elections == Elections::Held {
        return None;
    }
    let cache = ConvergenceCache::default();
    let scheduler = Scheduler {
        model: &run.model,
        cache: &cache,
    };
    let leader = scheduler.elect(&scheduler.start_from(&stage.world))?;
    let mut looking = up(stage).filter(|(_, state)| matches!(state.role(), Role::Looking(_)));
    let server = looking.find_map(|(id, _)| (!stage.is_cut(id, leader)).then_some(id))?;
    Some(Step::Act(Action::Elect { server, leader }))
}

/// A server repeats what was lost, or has tried in vain for too long.
fn retry(run: &Run, stage: &Stage) -> Option<Step> {
    let repeats = |server: &ServerId| {
        let repeated = run.after(stage, Step::Act(Action::Heartbeat(*server)));
        repeated.is_ok_and(|stage| {
            let mut arrivals = run.arrivals(&stage);
            arrivals.any(|(_, letter, next)| {
                letter.fate == Fate::OnItsWay
                    && next.is_some()
                    && !stage.is_cut(letter.envelope.src, letter.envelope.dst)
            })
        })
    };
    let mut all = up(stage).map(|(server, _)| server);
    let repetition = all.find(repeats).map(Action::Heartbeat);
    let in_vain = || {
        let mut waiting = up(stage).filter(|(_, state)| !state.serving());
        waiting.find_map(|(server, state)| match state.role() {
            Role::Looking(_) => None,
            Role::Following(_) | Role::Leading(_) => Some(Action::Timeout(server)),
        })
    };
    repetition.or_else(in_vain).map(Step::Act)
}

fn up(stage: &Stage) -> impl Iterator<Item = (ServerId, &State<Writes>)> {
    let servers = stage.world.ids();
    servers.filter_map(|id| Some((id, stage.world.server(id).get().state.as_ref()?)))
}
