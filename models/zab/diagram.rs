//! Builds the sequence diagram of a trace, with one lane per server.

use super::action::Action;
use super::explain::describe_action;
use super::model::Environment;
use super::state::World;
use display::messages::Messages;
use display::svg::{Diagram, LaneRole, LaneState, Mark, Row};
use explore::checked::Checked as _;
use explore::trace;
use types::ServerId;
use zab::{Follower, Leader, Payload, Role, Stage, State};

/// Builds the diagram of a path. Each element holds a state and the action taken from it.
pub fn of_path(model: &Environment, path: &[(World, Option<Action>)]) -> Diagram {
    let mut rows = Vec::new();
    let mut messages = Messages::default();
    for (row, (world, _)) in path.iter().enumerate() {
        let taken = row.checked_sub(1).and_then(|before| path[before].1);
        let role = |id| world.server(id).get().state.as_ref().map(State::role);
        let stands = world.ids().map(|id| role_label(role(id)));
        rows.push(Row {
            number: row as u64,
            clock: None,
            text: taken.map_or_else(
                || "initial state".to_owned(),
                |action| describe_action(&action),
            ),
            states: stands.collect(),
            marks: taken.map_or_else(Vec::new, marks),
            arrow: taken.and_then(|action| match action {
                Action::Deliver(envelope) => messages.arrive(&envelope.address(), row),
                Action::Flush(_)
                | Action::Elect { .. }
                | Action::Finalize(_)
                | Action::Write(_)
                | Action::Timeout(_)
                | Action::PeerTimeout { .. }
                | Action::Links { .. }
                | Action::Crash { .. }
                | Action::Outage(_)
                | Action::DiskError { .. }
                | Action::Wipe(_)
                | Action::Alone(_)
                | Action::Restart(_)
                | Action::Snapshot(_)
                | Action::Heartbeat(_) => None,
            }),
        });
        for envelope in world.network() {
            let (from, to) = (lane(envelope.src), lane(envelope.dst));
            let words = || envelope.message.to_string();
            messages.record_in_flight(envelope.address(), row, from, to, words);
        }
    }
    let servers = path.first().into_iter().flat_map(|(world, _)| world.ids());
    let broken = trace::violation(model, path);
    Diagram {
        title: model.info().heading(),
        lanes: servers.map(|id| format!("server {id}")).collect(),
        rows,
        // Omit undelivered votes: servers repeat them, and each vote replaces the previous one.
        undelivered: messages.undelivered(&["Propose", "Inform"], "Notification"),
        violation: broken,
    }
}

fn lane(id: ServerId) -> usize {
    usize::from(id.0) - 1
}

fn marks(action: Action) -> Vec<(usize, Mark)> {
    match action {
        Action::Deliver(envelope) => vec![(lane(envelope.dst), Mark::Step)],
        Action::Flush(server)
        | Action::Elect { server, .. }
        | Action::Finalize(server)
        | Action::Write(server)
        | Action::Restart(server)
        | Action::Snapshot(server)
        | Action::Heartbeat(server) => vec![(lane(server), Mark::Step)],
        Action::Timeout(server)
        | Action::PeerTimeout { server, .. }
        | Action::Links { server, .. } => {
            vec![(lane(server), Mark::Timeout)]
        }
        Action::Crash { server, .. }
        | Action::DiskError { server, .. }
        | Action::Wipe(server)
        | Action::Alone(server) => vec![(lane(server), Mark::Fault)],
        Action::Outage(outage) => {
            let servers = outage.of_servers();
            servers.map(|(id, _)| (lane(id), Mark::Fault)).collect()
        }
    }
}

/// Returns a short label for the role of a server. `None` means that the server is down.
pub fn role_label<P: Payload>(role: Option<&Role<P>>) -> LaneState {
    let (kind, words) = match role {
        None => (LaneRole::Down, "down".to_owned()),
        Some(Role::Looking(_)) => (LaneRole::Idle, "LOOKING".to_owned()),
        Some(Role::Following(Follower { leader, epoch, .. })) => {
            let epoch = epoch.map_or(String::new(), |epoch| format!(", epoch {epoch}"));
            (LaneRole::Follows, format!("FOLLOWING {leader}{epoch}"))
        }
        Some(Role::Leading(Leader { stage, .. })) => {
            let words = match stage {
                Stage::Discovery { .. } => "LEADING".to_owned(),
                Stage::NewEpoch { epoch, .. } => format!("proposes epoch {epoch}"),
                Stage::Broadcast(ours) if ours.established => {
                    format!("LEADS epoch {}", ours.epoch)
                }
                Stage::Broadcast(ours) => format!("starts epoch {}", ours.epoch),
            };
            (LaneRole::Leads, words)
        }
    };
    LaneState { kind, label: words }
}
