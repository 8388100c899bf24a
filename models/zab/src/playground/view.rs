//! Describes a run as JSON for the page, so that the page needs no knowledge of the protocol.
//!
//! The format is that of the explorer, with additional fields for the picture of the ensemble.

use super::run::{Frame, Packet, Run, Transition};
use super::source;
use super::step::Step;
use crate::bounded::diagram;
use crate::bounded::model::Action;
use crate::bounded::state::{Envelope, Process, Writes};
use keepright_engine::explore::checked::Checked as _;
use keepright_engine::explore::display::messages::short;
use keepright_engine::explore::display::svg::{Arrow, Diagram, LaneRole, LaneState, Sent};
use keepright_engine::explore::explorer;
use serde_json::{Value, json};

use keepright_types::{ServerId, Zxid};
use keepright_zab::{Difference, Message, Payload as _, PeerRole, State};
use std::iter;

/// Describes all steps of `run`, and the ensemble after the first `position` of them.
pub fn of(run: &Run, position: usize, invariants: &toml::Table) -> Value {
    let position = position.min(run.frames.len() - 1);
    let frame = &run.frames[position];
    let before = position.checked_sub(1).map(|before| &run.frames[before]);
    let predecessors = iter::once(None).chain(run.frames.iter().map(Some));
    let steps = predecessors.zip(&run.frames);
    let disconnected = frame.disconnected.iter();
    json!({
        "steps": Value::from_iter(steps.map(|(before, frame)| step(run, before, frame))),
        "next": next_steps(run, frame),
        "diagram": explorer::step::diagram_to_json(&sequence_diagram(run)),
        "properties": properties(run, invariants),
        "servers": Value::from_iter(frame.world.ids().map(|id| server(run, frame, before, id))),
        "committed": frame.committed(),
        "messages": messages(run, frame),
        "disconnected": Value::from_iter(disconnected.map(|(one, other)| [one.0, other.0])),
    })
}

/// Builds the sequence diagram of a run.
fn sequence_diagram(run: &Run) -> Diagram {
    let transitions = run.frames[1..]
        .iter()
        .map(|frame| frame.transition.as_ref());
    let actions = transitions.map(|transition| transition?.action);
    let worlds = run.frames.iter().map(|frame| frame.world.clone());
    let path = Vec::from_iter(worlds.zip(actions.chain([None])));
    let lost = run.frames.iter().enumerate().filter_map(|(row, frame)| {
        let Step::Lose(number) = frame.transition.as_ref()?.step else {
            return None;
        };
        let Envelope { src, dst, message } = frame.packet(number).ok()?.envelope.get();
        Some(Sent {
            since: row,
            from: diagram::lane(*src),
            to: diagram::lane(*dst),
            label: short(&message.to_string()),
        })
    });
    let mut diagram = diagram::of_path(&run.model, &path);
    for (row, frame) in diagram.rows.iter_mut().zip(&run.frames) {
        if let Some(Transition {
            step: Step::Forward(from),
            action: Some(write),
            ..
        }) = frame.transition
        {
            row.arrow = Some(Arrow {
                from: diagram::lane(from),
                since: None,
                to: diagram::lane(write.server()),
                label: "forwarded write".to_owned(),
            });
        }
        for id in frame.world.ids() {
            row.states[diagram::lane(id)] = role_label(run, frame, id);
        }
    }
    // A message that has not arrived may still be in flight. Show it as lost only in a
    // counterexample, which it often explains.
    if run.last().violated.is_empty() || run.scenario.lesson.is_some() {
        diagram.undelivered.clear();
    }
    diagram.undelivered.extend(lost);
    diagram
}

/// Returns the role of a server. Unlike the actor's roles, it distinguishes an observer.
fn role_label(run: &Run, frame: &Frame, id: ServerId) -> LaneState {
    let state = frame.world.state(id);
    let mut role = diagram::role_label(state.map(State::role));
    if state.is_some_and(|state| run.model.zab.voter_config(state).observers().contains(id)) {
        role.label = role.label.replace("FOLLOWING", "OBSERVING");
    }
    role
}

/// Describes the step from `before` to `frame`, or the initial state if `before` is `None`.
fn step(run: &Run, before: Option<&Frame>, frame: &Frame) -> Value {
    let transition = frame.transition.as_ref();
    let action = transition.and_then(|transition| transition.action);
    let retransmits = before
        .zip(action)
        .is_some_and(|(before, action)| run.retransmits(before, action));
    let before = before.map(|before| &before.world);
    let model = &run.model;
    let after = &frame.world;
    let mut json = explorer::step::to_json(model, before, action.as_ref(), after, &frame.violated);
    if retransmits {
        json["idle"] = false.into();
    }
    if let Some(transition) = transition {
        json["step"] = transition.step.to_string().into();
        json["description"] = transition.description.as_str().into();
        if let Step::Forward(from) = transition.step {
            json["from"] = from.0.into();
        }
    }
    if let Some(action) = action {
        json["server"] = action.server().0.into();
        json["handler"] = source::handler(action).into();
    }
    if let Some(Action::Deliver(envelope)) = action {
        json["about"] = name(&envelope.get().message).1.into();
    }
    json
}

/// Describes each enabled local action, and each delivery that has an effect.
fn next_steps(run: &Run, frame: &Frame) -> Vec<Value> {
    let local = run.local_actions(frame).into_iter().map(Step::Local);
    let deliveries = run.deliveries(frame).filter(|(.., has_effect)| *has_effect);
    let deliveries = deliveries.map(|(number, ..)| Step::Deliver(number));
    let describe = |next| Some(step(run, Some(frame), &run.apply(frame, next).ok()?));
    let forwards = frame.world.ids().map(Step::Forward);
    deliveries
        .chain(local)
        .chain(forwards)
        .filter_map(describe)
        .collect()
}

/// Describes the role and the history of a server.
fn server(run: &Run, frame: &Frame, before: Option<&Frame>, id: ServerId) -> Value {
    let server = frame.world.server(id);
    let process = &server.get().process;
    let LaneState { kind, label } = role_label(run, frame, id);
    let state = process.state.as_ref();
    let storage = state.map_or(&process.disk, State::storage);
    let vote = state.and_then(|state| {
        let candidate = state.candidate()?;
        let supporters = state.supporters(candidate);
        let servers = supporters.iter().chain([id]);
        let count = servers.filter(|it| run.model.always_votes(*it)).count();
        Some(json!({ "leader": candidate.0, "count": count }))
    });
    let role = match kind {
        LaneRole::Down => "down",
        LaneRole::Idle => "looking",
        LaneRole::Follows => "following",
        LaneRole::Leads => "leading",
    };
    json!({
        "id": id.0,
        "role": role,
        "label": label,
        "vote": vote,
        "accepted": storage.accepted_epoch.0,
        "current": storage.current_epoch.0,
        "history": history(process),
        "changed": before.is_some_and(|before| before.world.server(id) != server),
    })
}

/// Describes the transactions of a server, starting with those in its snapshot.
fn history(process: &Process) -> Value {
    let state = process.state.as_ref();
    let storage = state.map_or(&process.disk, State::storage);
    let committed = state.map_or(Zxid::ZERO, State::committed);
    let on_disk = &process.disk.history;
    let snapshot = storage.history.snapshot();
    let of_snapshot = snapshot.state.iter();
    let after = storage.history.after(snapshot.zxid);
    let entry = |entry: &keepright_zab::Entry<u8>| {
        json!({
            "zxid": entry.zxid.to_string(),
            "name": Writes::describe(&entry.txn),
            "committed": entry.zxid <= committed,
            "snapshot": entry.zxid <= snapshot.zxid,
            "durable": entry.zxid <= on_disk.last_zxid(),
        })
    };
    of_snapshot.chain(after).map(entry).collect()
}

/// Describes the messages that can still arrive.
fn messages(run: &Run, frame: &Frame) -> Value {
    let describe = |(number, packet, has_effect): (usize, Packet, bool)| {
        let Envelope { src, dst, message } = packet.envelope.get();
        let (name, about) = name(message);
        let delivery = Action::Deliver(packet.envelope);
        json!({
            "reason": if has_effect { None } else { run.model.reason(&frame.world, &delivery) },
            "number": number,
            "from": src.0,
            "to": dst.0,
            "name": name,
            "about": about,
            "text": message.to_string(),
            "status": packet.delivery,
            "idle": !has_effect,
            "blocked": frame.is_disconnected(*src, *dst) || !frame.is_up(*dst),
        })
    };
    run.deliveries(frame).map(describe).collect()
}

/// Returns a short label for a message, and a sentence that explains its purpose.
fn name(message: &Message<Writes>) -> (String, &'static str) {
    match message {
        Message::Status(status) => match status.role {
            PeerRole::Looking(Some(candidate)) => (
                format!("Vote for {candidate}"),
                "A status reports the sender's vote, its current epoch and its last zxid.",
            ),
            PeerRole::Looking(None) => (
                "No vote".to_owned(),
                "The sender knows of no server that could start an epoch.",
            ),
            PeerRole::Following(leader) => (
                format!("Follows {leader}"),
                "The sender reports the leader that it already follows.",
            ),
            PeerRole::Leading { .. } => (
                "Leads".to_owned(),
                "The sender is the leader or the prospective leader.",
            ),
        },
        Message::FollowerInfo(info) => (
            format!("FollowerInfo {}", info.accepted_epoch),
            "A follower reports the highest epoch that it has accepted.",
        ),
        Message::NewEpoch(keepright_zab::NewEpoch { epoch, .. }) => (
            format!("NewEpoch {epoch}"),
            "The leader proposes this epoch. A server that accepts it ignores earlier epochs.",
        ),
        Message::AckEpoch(keepright_zab::AckEpoch { epoch, .. }) => (
            format!("AckEpoch {epoch}"),
            "A follower accepts the epoch and reports how recent its history is.",
        ),
        Message::DiskReplaced(_) => (
            "DiskReplaced".to_owned(),
            "The leader has recorded a different disk for this learner.",
        ),
        Message::Reject(_) => (
            "Reject".to_owned(),
            "The histories of the two servers have diverged.",
        ),
        Message::Sync(sync) => match &sync.step {
            Difference::Diff { after, .. } => (
                format!("DIFF after {after}"),
                "The leader sends the transactions that the follower lacks.",
            ),
            Difference::Trunc { to, .. } => (
                format!("TRUNC to {to}"),
                "The follower must remove the transactions that the leader lacks.",
            ),
            Difference::Snap { snapshot, .. } => (
                format!("SNAP at {}", snapshot.zxid),
                "The leader sends a snapshot, which replaces the follower's data.",
            ),
        },
        Message::NewLeader(keepright_zab::NewLeader { epoch, .. }) => (
            format!("NewLeader {epoch}"),
            "The leader has sent the complete initial history of this epoch.",
        ),
        Message::Propose(keepright_zab::Proposal { batch, .. }) => (
            format!("Propose {}", describe_batch(batch)),
            "The leader asks the follower to append this transaction to its log.",
        ),
        Message::Ack(keepright_zab::Ack { zxid, .. }) => (
            format!("Ack {zxid}"),
            "The follower has saved all transactions up to this zxid on its disk.",
        ),
        Message::Commit(keepright_zab::Commit { zxid, .. }) => (
            format!("Commit {zxid}"),
            "A quorum has saved all transactions up to this zxid, so they are committed.",
        ),
        Message::RepairRequest(_) => (
            "RepairRequest".to_owned(),
            "A server asks a peer for the unreadable parts of its history.",
        ),
        Message::RepairResponse(_) => (
            "RepairResponse".to_owned(),
            "A peer sends a part that the repairing server lacks, if it has one.",
        ),
        Message::Fetch(keepright_zab::Fetch { after, .. }) => (
            format!("Fetch after {after}"),
            "A learner asks the leader for transactions that it lacks.",
        ),
        Message::Inform(keepright_zab::Proposal { batch, .. }) => (
            format!("Inform {}", describe_batch(batch)),
            "The leader sends a committed transaction to a non-voting server.",
        ),
    }
}

fn describe_batch(batch: &keepright_zab::Batch<u8>) -> String {
    Vec::from_iter(batch.iter().map(|entry| Writes::describe(&entry.txn))).join(" ")
}

/// Describes each invariant of the model, with its text from `spec/invariants.toml`.
fn properties(run: &Run, spec: &toml::Table) -> Value {
    let field = |id: &str, key: &str| {
        let entries = spec.get("invariant")?.as_array()?;
        let has_id =
            |entry: &&toml::Value| entry.get("id").and_then(toml::Value::as_str) == Some(id);
        entries.iter().find(has_id)?.get(key)?.as_str()
    };
    let ids = run.model.properties.iter().map(|property| property.name);
    ids.map(|id| {
        json!({
            "id": id,
            "invariant": true,
            "title": field(id, "title"),
            "prose": field(id, "prose"),
        })
    })
    .collect()
}
