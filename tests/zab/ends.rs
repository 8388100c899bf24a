//! Whom a server listens to, and how it notices that somebody is still there: in every state that a walk comes by.
//!
//! Spec: `spec/0-assumptions.md`, "Timers". A server that forgets to restart a timer gives up a peer that is well; no invariant
//! is violated by that.

use crate::cluster::{Envelope, Numbers};
use crate::sim::with_seeds;
use crate::walk::Walk;
use stateright::actor::{Actor, Command};
use std::borrow::Cow;
use types::ServerId;
use zab::{Elections, Message, Msg, Out, Role, Timer};

/// What a message does to a copy of its recipient.
struct Outcome {
    changes: bool,
    saves: bool,
    /// The peers of whom it has heard, by its timers.
    heard: Vec<ServerId>,
    is_in_its_role: bool,
}

fn outcome(walk: &Walk, envelope: &Envelope) -> Option<Outcome> {
    let before = walk.cluster.nodes[&envelope.dst].state.as_ref()?;
    let (mut state, mut out) = (Cow::Borrowed(before), Out::<Numbers>::new());
    let (to, from) = (envelope.dst.into(), envelope.src.into());
    let msg = Msg::Peer(envelope.message.clone());
    walk.cluster.zab.on_msg(to, &mut state, from, msg, &mut out);
    let heard = out.iter().filter_map(|command| match command {
        Command::SetTimer(Timer::Peer(peer), _) => Some(*peer),
        _ => None,
    });
    Some(Outcome {
        changes: *state != *before,
        saves: out
            .iter()
            .any(|command| matches!(command, Command::Save(_))),
        heard: heard.collect(),
        is_in_its_role: std::mem::discriminant(state.role())
            == std::mem::discriminant(before.role()),
    })
}

fn is_from_leaders(message: &Message<Numbers>) -> bool {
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

/// Calls `look` after each step of many walks, with the server that has taken it.
fn at_each_step(name: &str, mut look: impl FnMut(&Walk, ServerId)) {
    for elections in [Elections::External, Elections::Held] {
        with_seeds(name, 60, |seed| {
            let mut walk = Walk::new(seed, elections);
            for _ in 0..600 {
                let step = walk.choose();
                walk.take(&step);
                look(&walk, step.server());
            }
        });
    }
}

/// What was sent last.
fn recent(walk: &Walk) -> &[Envelope] {
    &walk.sent[walk.sent.len().saturating_sub(20)..]
}

#[test]
fn a_learner_listens_to_its_leader_alone_and_notices_that_it_is_there() {
    let (mut ignored, mut taken) = (0, 0);
    at_each_step("a_learner_listens", |walk, server| {
        let state = walk.cluster.nodes[&server].state.as_ref();
        let Some(leader) = state.and_then(|state| state.following()) else {
            return;
        };
        let from_leaders = recent(walk).iter().filter(|e| is_from_leaders(&e.message));
        for sent in from_leaders {
            for src in walk.cluster.ids().into_iter().filter(|src| *src != server) {
                let envelope = Envelope {
                    src,
                    dst: server,
                    message: sent.message.clone(),
                };
                let outcome = outcome(walk, &envelope).expect("it is up");
                let says = || format!("{envelope:?}\n{}", walk.cluster.describe());
                if src != leader {
                    assert!(!outcome.changes && !outcome.saves, "{}", says());
                    ignored += 1;
                } else if outcome.changes && outcome.is_in_its_role {
                    assert_eq!(outcome.heard, [leader], "{}", says());
                    taken += 1;
                }
            }
        }
    });
    assert!(ignored > 1000 && taken > 1000, "{ignored}, {taken}");
}

#[test]
fn a_leader_notices_whose_word_it_takes() {
    let mut taken = 0;
    at_each_step("a_leader_notices", |walk, server| {
        let state = walk.cluster.nodes[&server].state.as_ref();
        if !state.is_some_and(|state| matches!(state.role(), Role::Leading(_))) {
            return;
        }
        for envelope in recent(walk).iter().filter(|e| e.dst == server) {
            let outcome = outcome(walk, envelope).expect("it is up");
            if outcome.changes && outcome.is_in_its_role {
                let says = || format!("{envelope:?}\n{}", walk.cluster.describe());
                assert!(outcome.heard.contains(&envelope.src), "{}", says());
                taken += 1;
            }
        }
    });
    assert!(taken > 1000, "{taken}");
}
