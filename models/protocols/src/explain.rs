//! Describes the states and steps of a protocol as text and as a sequence diagram.

use super::environment::{Action, Ensemble, Envelope, World, client, insert_sorted};
use super::protocol::{Protocol, number};
use keepright_engine::explore::checked::StateLine;
use keepright_engine::explore::display::messages::Messages;
use keepright_engine::explore::display::svg::{Diagram, LaneRole, LaneState, Mark};
use keepright_engine::explore::trace;
use keepright_engine::search::engine::fingerprint;
use serde_json::{Value, json};
use stateright::actor::Id;
use std::fmt::Debug;

/// Returns the name of a server or of the client.
fn name<P: Protocol>(protocol: &P, id: Id) -> String {
    if id == client() {
        "the client".to_owned()
    } else {
        protocol.name_of(id)
    }
}

/// Describes an action in one line.
pub fn describe_action<P: Protocol>(protocol: &P, action: &Action<P>) -> String {
    let event = match action {
        Action::Deliver(envelope) => {
            let Envelope { src, message, .. } = envelope.get();
            let message = P::message(message);
            let sender = name(protocol, *src);
            &format!("receives {message} from {sender}")
        }
        Action::Timeout(_, timer) => P::timeout(timer),
        Action::Crash(_) => "crashes",
        Action::Restart(_) => "starts",
        Action::Isolate(_) => "is partitioned from the others",
        Action::Rejoin(_) => "is reconnected",
    };
    format!("{} {event}", protocol.name_of(action.server()))
}

/// Returns the symbol of an action in a diagram.
fn mark<P: Protocol>(action: &Action<P>) -> Mark {
    match action {
        Action::Deliver(_) | Action::Restart(_) | Action::Rejoin(_) => Mark::Step,
        Action::Timeout(..) => Mark::Timeout,
        Action::Crash(_) | Action::Isolate(_) => Mark::Fault,
    }
}

/// Encodes an action for a trace file.
pub fn saved<P: Protocol>(action: &Action<P>) -> Value {
    match action {
        Action::Deliver(sent) => saved_delivery(sent.src, sent.dst, &sent.message),
        Action::Timeout(id, timer) => saved_local("timeout", *id, Some(timer)),
        Action::Crash(id) => saved_local("crash", *id, None),
        Action::Restart(id) => saved_local("restart", *id, None),
        Action::Isolate(id) => saved_local("isolate", *id, None),
        Action::Rejoin(id) => saved_local("rejoin", *id, None),
    }
}

fn saved_delivery(src: Id, dst: Id, message: &dyn Debug) -> Value {
    let from = (src != client()).then(|| number(src));
    json!({ "deliver": { "from": from, "to": number(dst), "message": format!("{message:?}") } })
}

fn saved_local(kind: &str, id: Id, timer: Option<&dyn Debug>) -> Value {
    match timer {
        Some(timer) => json!({ kind: { "server": number(id), "timer": format!("{timer:?}") } }),
        None => json!({ kind: { "server": number(id) } }),
    }
}

/// Describes each server in one line, and marks those that differ from `before`.
pub fn lines<P: Protocol>(protocol: &P, before: &World<P>, world: &World<P>) -> Vec<StateLine> {
    let mut lines = Vec::new();
    for id in world.ids() {
        let node = world.node(id);
        let words = match (&node.state, &node.disk) {
            (Some(state), _) => P::state(state).1,
            (None, Some(disk)) => format!("down; on disk: {}", P::disk(disk)),
            (None, None) => "down; nothing on disk".to_owned(),
        };
        let cut_off = |world: &World<P>| world.isolated == Some(id);
        let cut = if cut_off(world) { "; partitioned" } else { "" };
        lines.push(StateLine {
            text: format!("{}  {words}{cut}", protocol.name_of(id)),
            changed: before.node(id) != node || cut_off(before) != cut_off(world),
        });
    }
    lines
}

/// Describes the messages that a step sent for the first time.
pub fn sent<P: Protocol>(protocol: &P, before: &World<P>, after: &World<P>) -> Vec<String> {
    let mut messages = Vec::new();
    let mut lines = Vec::new();
    for envelope in after.sent_since(before) {
        insert_sorted(&mut messages, &envelope.get().message);
    }
    for message in messages {
        let mut receivers = Vec::new();
        for envelope in after.sent_since(before).filter(|e| e.message == *message) {
            receivers.push(name(protocol, envelope.dst));
        }
        lines.push(P::message(message) + " to " + &receivers.join(", "));
    }
    lines
}

/// Builds the sequence diagram of a path, with one lane per server and one for the client.
pub fn diagram<P: Protocol>(
    model: &Ensemble<P>,
    path: &[(World<P>, Option<Action<P>>)],
) -> Diagram {
    let mut lanes = Vec::from_iter(path[0].0.ids().map(|id| model.protocol.name_of(id)));
    lanes.push("client".to_owned());
    let lane = |id: Id| usize::from(id).min(path[0].0.nodes.len());
    let mut messages = Messages::default();
    let mut diagram = trace::diagram(model, path, lanes, |row, world, taken| {
        if let Some((_, action)) = taken {
            row.marks.push((lane(action.server()), mark(action)));
        }
        if let Some((_, Action::Deliver(envelope))) = taken {
            row.arrow = messages.arrive(&fingerprint(envelope));
        }
        for id in world.ids() {
            row.states.push(match world.state(id) {
                Some(state) => LaneState::new(P::state(state).0, P::label(state)),
                None => LaneState::new(LaneRole::Down, "down"),
            });
        }
        row.states.push(LaneState::new(LaneRole::Idle, ""));
        for envelope in &world.network {
            let from = lane(envelope.src);
            let to = lane(envelope.dst);
            let label = || P::message(&envelope.message);
            messages.record_in_flight(fingerprint(envelope), row.number as usize, from, to, label);
        }
    });
    diagram.undelivered = messages.undelivered(&[], "");
    diagram
}
