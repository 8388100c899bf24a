//! Tests that a server accepts messages only from the right peers, and restarts their timers.
//!
//! A server that fails to restart a timer drops a healthy peer. That violates no safety invariant,
//! so these tests check it directly in every state of random walks.
//!
//! Spec: `spec/protocol/assumptions.md`.

use crate::cluster::is_status;
use crate::seeds::{few_seeds, with_seeds};
use crate::walk::Walk;
use keepright_properties::{Envelope, Writes};
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use keepright_zab::{Elections, Message, Role, Timer};
use stateright::actor::Command;

/// The effect of a message on a copy of its recipient.
struct Outcome {
    changes: bool,
    saves: bool,
    /// The peers whose timers were restarted.
    restarted_timers: ServerSet,
    keeps_role: bool,
}

fn outcome(walk: &Walk, envelope: &Envelope) -> Option<Outcome> {
    let before = walk.cluster.nodes[&envelope.dst].state.as_ref()?;
    let (state, out) = walk.cluster.deliver_to_copy(envelope)?;
    let restarted_timers = out.iter().filter_map(|command| match command {
        Command::SetTimer(Timer::Peer(peer), _) => Some(*peer),
        _ => None,
    });
    Some(Outcome {
        changes: *state != *before,
        saves: out
            .iter()
            .any(|command| matches!(command, Command::Save(_))),
        restarted_timers: restarted_timers.collect(),
        keeps_role: std::mem::discriminant(state.role()) == std::mem::discriminant(before.role()),
    })
}

fn is_from_leaders(message: &Message<Writes>) -> bool {
    matches!(
        message,
        Message::NewEpoch(_)
            | Message::Sync(_)
            | Message::NewLeader(_)
            | Message::Propose(_)
            | Message::Commit(_)
            | Message::Inform(_)
    )
}

/// Calls `look` after each step of many walks, with the server that took the step.
fn at_each_step(name: &str, mut look: impl FnMut(&Walk, ServerId)) {
    for elections in [Elections::External, Elections::Held] {
        with_seeds(name, 60, |seed| {
            let mut walk = Walk::new(seed, elections);
            for _ in 0..600 {
                let step = walk.step();
                look(&walk, step.server());
            }
        });
    }
}

/// Returns the most recently sent messages.
fn recent(walk: &Walk) -> impl Iterator<Item = &Envelope> {
    walk.cluster.recent_messages(20)
}

#[test]
fn learner_accepts_only_its_leader_and_restarts_its_timer() {
    let mut ignored = 0;
    let mut taken = 0;
    at_each_step("learner_accepts_only", |walk, server| {
        let state = walk.cluster.nodes[&server].state.as_ref();
        let Some(leader) = state.and_then(|state| state.following()) else {
            return;
        };
        let from_leaders = recent(walk).filter(|e| is_from_leaders(&e.message));
        for sent in from_leaders {
            for src in walk.cluster.ids().into_iter().filter(|src| *src != server) {
                let envelope = Envelope {
                    src,
                    dst: server,
                    message: sent.message.clone(),
                };
                let outcome = outcome(walk, &envelope).expect("the server is up");
                let context = || format!("{envelope:?}\n{}", walk.cluster.describe());
                if src != leader {
                    assert!(!outcome.changes && !outcome.saves, "{}", context());
                    ignored += 1;
                } else if outcome.changes && outcome.keeps_role {
                    assert_eq!(
                        outcome.restarted_timers,
                        ServerSet::of(leader),
                        "{}",
                        context()
                    );
                    taken += 1;
                }
            }
        }
    });
    assert!(
        few_seeds() || (ignored > 1000 && taken > 1000),
        "{ignored}, {taken}"
    );
}

#[test]
fn leader_restarts_the_timer_of_each_learner_that_it_accepts() {
    let mut taken = 0;
    at_each_step("leader_restarts_the_timer", |walk, server| {
        let state = walk.cluster.nodes[&server].state.as_ref();
        if !state.is_some_and(|state| matches!(state.role(), Role::Leading(_))) {
            return;
        }
        let from_learners = recent(walk).filter(|e| !is_status(e));
        for envelope in from_learners.filter(|e| e.dst == server) {
            let outcome = outcome(walk, envelope).expect("the server is up");
            if outcome.changes && outcome.keeps_role {
                let context = || format!("{envelope:?}\n{}", walk.cluster.describe());
                assert!(
                    outcome.restarted_timers.contains(envelope.src),
                    "{}",
                    context()
                );
                taken += 1;
            }
        }
    });
    assert!(few_seeds() || taken > 1000, "{taken}");
}
