//! What the page shows of a run, as JSON.
//!
//! What it must never do: leave it to the page to know the protocol.

use super::run::{Fate, Letter, Run, Stage};
use super::step::Step;
use crate::zab::diagram;
use crate::zab::explain;
use crate::zab::model::Action;
use crate::zab::state::{Process, Writes};
use display::svg::{LaneRole, LaneState};
use explore::checked::Checked as _;
use serde_json::{Value, json};
use stateright::Model as _;
use types::{ServerId, Zxid};
use zab::{Message, Payload as _, PeerState, State};

/// The ensemble after the first `at` steps of a run, and all of its steps in words.
pub fn of(run: &Run, at: usize, invariants: &toml::Table) -> Value {
    let at = at.min(run.stages.len() - 1);
    let stage = &run.stages[at];
    let before = at.checked_sub(1).map(|before| &run.stages[before]);
    let steps = run.stages[1..].iter().filter_map(|stage| {
        let taken = stage.taken.as_ref()?;
        let arrived = match taken.action {
            Some(Action::Deliver(envelope)) => Some(envelope.get()),
            _ => None,
        };
        Some(json!({
            "at": arrived.map(|envelope| envelope.dst.0),
            "about": arrived.map(|envelope| name(&envelope.message).1),
            "step": taken.step.to_string(),
            "sentence": taken.sentence,
            "reason": taken.reason,
            "broken": !stage.broken.is_empty(),
        }))
    });
    let servers = stage.world.ids().map(|id| server(run, stage, before, id));
    let letters = run.arrivals(stage);
    let letters =
        letters.map(|(number, letter, next)| message(run, stage, number, letter, next.is_some()));
    json!({
        "at": at,
        "steps": steps.collect::<Vec<_>>(),
        "servers": servers.collect::<Vec<_>>(),
        "letters": letters.collect::<Vec<_>>(),
        "cut": stage.cut.iter().map(|(one, other)| [one.0, other.0]).collect::<Vec<_>>(),
        "invariants": judged(run, stage, before, invariants),
        "sent": before.map(|before| run.model.sent(&before.world, &stage.world)),
    })
}

/// A server: what it does, what it has, and what can happen to it.
fn server(run: &Run, stage: &Stage, before: Option<&Stage>, id: ServerId) -> Value {
    let known = stage.world.server(id);
    let process = &known.get().process;
    let LaneState { kind, label: words } =
        diagram::role_label(process.state.as_ref().map(State::role));
    let kind = match kind {
        LaneRole::Down => "down",
        LaneRole::Idle => "looking",
        LaneRole::Follows => "following",
        LaneRole::Leads => "leading",
    };
    let acts = run.acts(stage).into_iter();
    let acts = acts.filter(|action| action.server() == id).map(|action| {
        json!({
            "step": Step::Act(action).to_string(),
            "sentence": run.model.format_action(&action),
            "effect": run.model.next_state(&stage.world, action).is_some(),
        })
    });
    json!({
        "id": id.0,
        "kind": kind,
        "words": words,
        "serving": process.state.as_ref().is_some_and(State::serving),
        "line": explain::server_line(id, process),
        "history": history(process),
        "saving": process.unsaved.len(),
        "changed": before.is_some_and(|before| before.world.server(id) != known),
        "acts": acts.collect::<Vec<_>>(),
    })
}

/// The transactions of a server, those of its snapshot first.
fn history(process: &Process) -> Value {
    let state = process.state.as_ref();
    let storage = state.map_or(&process.disk, State::storage);
    let committed = state.map_or(Zxid::ZERO, State::committed);
    let on_disk = &process.disk.history;
    let snapshot = storage.history.snapshot();
    let of_snapshot = snapshot.state.iter();
    let after = storage.history.after(snapshot.zxid);
    let entry = |entry: &zab::Entry<u8>| {
        json!({
            "zxid": entry.zxid.to_string(),
            "name": Writes::describe(&entry.txn),
            "committed": entry.zxid <= committed,
            "durable": entry.zxid <= on_disk.last_zxid(),
        })
    };
    of_snapshot.chain(after).map(entry).collect()
}

/// A datagram that may arrive.
fn message(run: &Run, stage: &Stage, number: usize, letter: &Letter, has_effect: bool) -> Value {
    let envelope = letter.envelope.get();
    let (name, about) = name(&envelope.message);
    let fate = match letter.fate {
        Fate::OnItsWay => "on its way",
        Fate::Delivered => "delivered",
        Fate::Lost => "lost",
    };
    let ignored = || {
        run.model
            .reason(&stage.world, &Action::Deliver(letter.envelope))
    };
    json!({
        "reason": if has_effect { None } else { ignored() },
        "number": number,
        "from": envelope.src.0,
        "to": envelope.dst.0,
        "name": name,
        "about": about,
        "text": envelope.message.to_string(),
        "fate": fate,
        "effect": has_effect,
        "held": stage.is_cut(envelope.src, envelope.dst) || !stage.is_up(envelope.dst),
    })
}

/// What a message is called in a few letters, and what it is for.
fn name(message: &Message<Writes>) -> (String, &'static str) {
    match message {
        Message::Notification(notification) => match notification.peer_state {
            PeerState::Looking(vote) => (
                format!("Vote {}", vote.leader),
                "An election is on: this is whom the sender wants as the leader.",
            ),
            PeerState::Asking => (
                "Who leads?".to_owned(),
                "A server without a vote asks for the leader.",
            ),
            PeerState::Following(leader) => (
                format!("Follows {leader}"),
                "The sender has a leader already, and says whom.",
            ),
            PeerState::Leading { .. } => ("Leads".to_owned(), "The sender leads, or is about to."),
        },
        Message::FollowerInfo(_) => (
            "FollowerInfo".to_owned(),
            "I follow you. The highest epoch that I have promised is this.",
        ),
        Message::NewEpoch(zab::NewEpoch { epoch, .. }) => (
            format!("NewEpoch {epoch}"),
            "The leader wants to begin this epoch. Whoever promises it listens to no earlier one any more.",
        ),
        Message::AckEpoch(zab::AckEpoch { epoch, .. }) => (
            format!("AckEpoch {epoch}"),
            "A follower promises the epoch, and says how recent its history is.",
        ),
        Message::Reject(_) => (
            "Reject".to_owned(),
            "The histories of the two servers do not belong together.",
        ),
        Message::Sync(_) => (
            "Sync".to_owned(),
            "The leader brings the follower's history to its own.",
        ),
        Message::NewLeader(zab::NewLeader { epoch, .. }) => (
            format!("NewLeader {epoch}"),
            "The history with which the epoch begins is complete.",
        ),
        Message::Propose(zab::Proposal { entry, .. }) => (
            format!("Propose {}", Writes::describe(&entry.txn)),
            "The leader asks the follower to write this down.",
        ),
        Message::Ack(zab::Ack { zxid, .. }) => (
            format!("Ack {zxid}"),
            "Everything up to here is on the follower's disk.",
        ),
        Message::Commit(zab::Commit { zxid, .. }) => (
            format!("Commit {zxid}"),
            "A quorum has everything up to here: it counts now, for ever.",
        ),
        Message::Inform(zab::Inform { entry, .. }) => (
            format!("Inform {}", Writes::describe(&entry.txn)),
            "A server without a vote learns what was committed.",
        ),
    }
}

/// Every invariant that is evaluated, with what it says; and why it does not hold, if that is so.
fn judged(run: &Run, stage: &Stage, before: Option<&Stage>, spec: &toml::Table) -> Value {
    let taken = stage.taken.as_ref().and_then(|taken| taken.action);
    let step = before.zip(taken.as_ref());
    let step = step.map(|(before, action)| (&before.world, action));
    let told = |id: &str, key: &str| {
        let all = spec.get("invariant").and_then(toml::Value::as_array);
        let mut all = all.into_iter().flatten();
        let known = all.find(|known| known.get("id").and_then(toml::Value::as_str) == Some(id));
        known.and_then(|known| known.get(key)?.as_str().map(str::to_owned))
    };
    let ids = run.model.properties.iter().map(|property| property.name);
    ids.map(|id| {
        let is_broken = stage.broken.contains(&id);
        let why = is_broken.then(|| run.model.explain(id, step, &stage.world));
        json!({
            "id": id,
            "title": told(id, "title"),
            "prose": told(id, "prose"),
            "broken": is_broken,
            "why": why.flatten(),
        })
    })
    .collect()
}
