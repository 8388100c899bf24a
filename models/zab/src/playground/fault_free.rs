//! Continues a run without further faults.
//!
//! Messages are delivered in order, and a timer fires only when its cause exists.
//! `models/zab/src/liveness/` checks that such schedules restore service. This scheduler takes one
//! step at a time, so that a user can watch it. It never restarts a server that the user has
//! crashed.

use super::run::{Delivery, Frame, Run};
use super::step::Step;
use crate::bounded::model::Action;
use crate::bounded::properties::EvaluationCache;
use crate::bounded::state::Writes;
use crate::liveness::scheduler;
use keepright_engine::explore::fault_free::Driver;
use keepright_types::ServerId;
use keepright_zab::{Role, State};

/// The maximum number of steps. An ensemble that needs more has no connected quorum.
pub const MAX_STEPS: usize = 400;

/// Extends `run` until it is quiescent or violates another invariant. Returns the new steps.
pub fn steps(run: &mut Run) -> Vec<Step> {
    until(run, &|_| false)
}

/// Like [`steps`], but also stops as soon as `is_done` returns true.
pub fn until(run: &mut Run, is_done: &dyn Fn(&Run) -> bool) -> Vec<Step> {
    let first = run.frames.len();
    let violated = run.last().violated.len();
    // A round takes steps until only a retry is possible, and the next round begins with that
    // retry. A second retry in the same state would repeat the same cycle.
    let key = |run: &Run, round| (round > 0).then(|| (EvaluationCache::key(&run.last().world), 0));
    let driver = Driver::new(MAX_STEPS).with_keys(&key);
    driver.run(run, |run, round| {
        let start = run.frames.len();
        run.extend(first + MAX_STEPS - start, |run| {
            if is_done(run) {
                None
            } else if round > 0 && run.frames.len() == start {
                retry(run, run.last())
            } else {
                next(run, run.last())
            }
        });
        (is_done(run) || run.last().violated.len() > violated).then_some(())
    });
    run.steps(first)
}

/// Returns the next step that needs no retry: a save, report, delivery, timeout or election.
fn next(run: &Run, frame: &Frame) -> Option<Step> {
    let local_actions = run.local_actions(frame);
    let has_effect = |action: &Action| run.has_effect(frame, *action);
    let find = |wanted: fn(&Action) -> bool| {
        let mut wanted = local_actions.iter().copied().filter(wanted);
        wanted.find(has_effect).map(Step::Local)
    };
    find(|action| matches!(action, Action::Flush(_)))
        .or_else(|| link_report(run, frame))
        .or_else(|| next_delivery(run, frame))
        .or_else(|| failure_timeout(frame))
        .or_else(|| find(|action| matches!(action, Action::Finalize(_))))
        .or_else(|| oracle_decision(run, frame))
}

/// Returns a report of a server's links. Servers assume that they have all links, which is enough
/// until a link fails. After its first report, a server receives every change.
fn link_report(run: &Run, frame: &Frame) -> Option<Step> {
    running_servers(frame)
        .filter(|(_, state)| state.links().is_some() || !frame.disconnected.is_empty())
        .find_map(|(server, _)| run.link_report(frame, server))
        .map(Step::Local)
}

/// Returns the delivery of the oldest message in flight that has an effect.
fn next_delivery(run: &Run, frame: &Frame) -> Option<Step> {
    run.deliveries(frame)
        .find_map(|(number, packet, has_effect)| {
            let is_ready = packet.delivery == Delivery::InFlight
                && has_effect
                && !frame.is_disconnected(packet.envelope.src, packet.envelope.dst);
            is_ready.then_some(Step::Deliver(number))
        })
}

/// Returns the timeout of a server whose candidate, leader or follower is unreachable.
fn failure_timeout(frame: &Frame) -> Option<Step> {
    let act = running_servers(frame).find_map(|(server, state)| match state.role() {
        Role::Looking => {
            (!frame.can_reach(server, state.candidate()?)).then_some(Action::Timeout(server))
        }
        Role::Following(follower) => {
            (!frame.can_reach(server, follower.leader)).then_some(Action::Timeout(server))
        }
        Role::Leading(leader) => {
            let unreachable = leader
                .active
                .iter()
                .find(|id| !frame.can_reach(server, *id));
            unreachable.map(|peer| Action::PeerTimeout { server, peer })
        }
    });
    act.map(Step::Local)
}

/// Returns the next decision of a fair election oracle, if the model uses an oracle.
fn oracle_decision(run: &Run, frame: &Frame) -> Option<Step> {
    let running: Vec<_> = running_servers(frame).collect();
    let leader = scheduler::elect(&run.model, &running)?;
    let mut looking =
        running_servers(frame).filter(|(_, state)| matches!(state.role(), Role::Looking));
    let server = looking.find_map(|(id, _)| (!frame.is_disconnected(id, leader)).then_some(id))?;
    Some(Step::Local(Action::Elect { server, leader }))
}

/// Returns a heartbeat that retransmits a lost message, or else a timeout of a stuck server.
fn retry(run: &Run, frame: &Frame) -> Option<Step> {
    let retransmits = |server: &ServerId| {
        let repeated = run.apply(frame, Step::Local(Action::Heartbeat(*server)));
        repeated.is_ok_and(|frame| next_delivery(run, &frame).is_some())
    };
    let mut all = running_servers(frame).map(|(server, _)| server);
    let heartbeat = all.find(retransmits).map(Action::Heartbeat);
    let timeout = || {
        let mut waiting = running_servers(frame).filter(|(_, state)| !state.serving());
        waiting.find_map(|(server, state)| match state.role() {
            Role::Looking => None,
            Role::Following(_) | Role::Leading(_) => Some(Action::Timeout(server)),
        })
    };
    heartbeat.or_else(timeout).map(Step::Local)
}

fn running_servers(frame: &Frame) -> impl Iterator<Item = (ServerId, &State<Writes>)> {
    let servers = frame.world.ids();
    servers.filter_map(|id| Some((id, frame.world.state(id)?)))
}
