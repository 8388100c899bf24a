//! Describes the states and steps of a protocol as text and as a sequence diagram.

use super::environment::{Action, Ensemble, Envelope, World, client};
use super::protocol::Protocol;
use display::messages::Messages;
use display::svg::{Diagram, LaneRole, LaneState, Mark, Row};
use explore::checked::Checked as _;
use explore::checked::StateLine;
use explore::trace;
use serde_json::{Value, json};
use stateright::actor::Id;
use std::collections::BTreeMap;

/// Returns the name of a server or of the client.
pub fn name<P: Protocol>(protocol: &P, id: Id) -> String {
    if id == client() {
        "the client".to_owned()
    } else {
        protocol.name_of(id)
    }
}

/// Describes an action in one line.
pub fn describe_action<P: Protocol>(protocol: &P, action: &Action<P>) -> String {
    let name = |id: &Id| name(protocol, *id);
    match action {
        Action::Deliver(Envelope { src, dst, message }) => {
            let message = protocol.message(message);
            format!("{} receives {message} from {}", name(dst), name(src))
        }
        Action::Timeout(id, timer) => format!("{} {}", name(id), protocol.timeout(timer)),
        Action::Crash(id) => format!("{} crashes", name(id)),
        Action::Restart(id) => format!("{} starts", name(id)),
        Action::Isolate(id) => format!("{} is partitioned from the others", name(id)),
        Action::Rejoin(id) => format!("{} is reconnected", name(id)),
    }
}

/// Encodes an action for a trace file.
pub fn saved<P: Protocol>(action: &Action<P>) -> Value {
    let number = |id: &Id| usize::from(*id) + 1;
    match action {
        Action::Deliver(Envelope { src, dst, message }) => {
            let from = (*src != client()).then(|| number(src));
            let message = format!("{message:?}");
            json!({ "deliver": { "from": from, "to": number(dst), "message": message } })
        }
        Action::Timeout(id, timer) => {
            json!({ "timeout": { "server": number(id), "timer": format!("{timer:?}") } })
        }
        Action::Crash(id) => json!({ "crash": { "server": number(id) } }),
        Action::Restart(id) => json!({ "restart": { "server": number(id) } }),
        Action::Isolate(id) => json!({ "isolate": { "server": number(id) } }),
        Action::Rejoin(id) => json!({ "rejoin": { "server": number(id) } }),
    }
}

/// Describes each server in one line, and marks those that differ from `before`.
pub fn lines<P: Protocol>(
    protocol: &P,
    before: Option<&World<P>>,
    world: &World<P>,
) -> Vec<StateLine> {
    let line = |id: Id| {
        let node = world.node(id);
        let words = match (&node.state, &node.disk) {
            (Some(state), _) => protocol.state(state),
            (None, Some(disk)) => format!("down; on disk: {}", protocol.disk(disk)),
            (None, None) => "down; nothing on disk".to_owned(),
        };
        let cut_off = |world: &World<P>| world.isolated == Some(id);
        let cut = if cut_off(world) { "; partitioned" } else { "" };
        StateLine {
            text: format!("{}  {words}{cut}", protocol.name_of(id)),
            changed: before
                .is_some_and(|before| before.node(id) != node || cut_off(before) != cut_off(world)),
        }
    };
    world.ids().map(line).collect()
}

/// Describes the messages that a step sent for the first time.
pub fn sent<P: Protocol>(protocol: &P, before: &World<P>, after: &World<P>) -> Vec<String> {
    let mut to: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let new = after
        .network
        .iter()
        .filter(|envelope| before.network.binary_search(envelope).is_err());
    for Envelope { src, dst, message } in new {
        to.entry((src, message))
            .or_default()
            .push(name(protocol, *dst));
    }
    let words = |((_, message), names): ((&Id, &P::Msg), Vec<String>)| {
        format!("{} to {}", protocol.message(message), names.join(", "))
    };
    to.into_iter().map(words).collect()
}

/// Builds the sequence diagram of a path, with one lane per server and one for the client.
pub fn diagram<P: Protocol>(
    model: &Ensemble<P>,
    path: &[(World<P>, Option<Action<P>>)],
) -> Diagram {
    let protocol = &model.protocol;
    let mut rows = Vec::new();
    let mut messages = Messages::default();
    // The client's lane is the last.
    let lane = |id: Id| usize::from(id).min(path[0].0.nodes.len());
    for (row, (world, _)) in path.iter().enumerate() {
        let taken = row
            .checked_sub(1)
            .and_then(|before| path[before].1.as_ref());
        let lane_state = |id| match world.state(id) {
            Some(state) => protocol.lane(state),
            None => LaneState {
                kind: LaneRole::Down,
                label: "down".to_owned(),
            },
        };
        let of_client = LaneState {
            kind: LaneRole::Idle,
            label: String::new(),
        };
        rows.push(Row {
            number: row as u64,
            clock: None,
            text: taken.map_or_else(
                || "initial state".to_owned(),
                |action| describe_action(protocol, action),
            ),
            states: world.ids().map(lane_state).chain([of_client]).collect(),
            marks: taken.map(mark).into_iter().collect(),
            arrow: taken.and_then(|action| {
                let Action::Deliver(envelope) = action else {
                    return None;
                };
                messages.arrive(envelope, row)
            }),
        });
        for envelope in &world.network {
            let (from, to) = (lane(envelope.src), lane(envelope.dst));
            let words = || protocol.message(&envelope.message);
            messages.record_in_flight(envelope.clone(), row, from, to, words);
        }
    }
    let ids = path.first().into_iter().flat_map(|(world, _)| world.ids());
    let names = ids.map(|id| protocol.name_of(id));
    Diagram {
        title: model.info().heading(),
        lanes: names.chain(["client".to_owned()]).collect(),
        rows,
        undelivered: messages.undelivered(&[], ""),
        violation: trace::violation(model, path),
    }
}

fn mark<P: Protocol>(action: &Action<P>) -> (usize, Mark) {
    let (id, mark) = match action {
        Action::Deliver(envelope) => (envelope.dst, Mark::Step),
        Action::Restart(id) | Action::Rejoin(id) => (*id, Mark::Step),
        Action::Timeout(id, _) => (*id, Mark::Timeout),
        Action::Crash(id) | Action::Isolate(id) => (*id, Mark::Fault),
    };
    (usize::from(id), mark)
}
