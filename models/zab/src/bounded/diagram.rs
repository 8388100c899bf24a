//! Builds the sequence diagram of a trace, with one lane per server.

use super::action::Action;
use super::explain::describe_action;
use super::model::Environment;
use super::state::World;
use keepright_engine::explore::checked::Checked as _;
use keepright_engine::explore::display::messages::Messages;
use keepright_engine::explore::display::svg::{Diagram, LaneRole, LaneState, Mark, Row};
use keepright_engine::explore::trace;
use keepright_types::ServerId;
use keepright_zab::{Follower, Leader, Payload, Role, Stage};

/// Builds the diagram of a path. Each element holds a state and the action taken from it.
pub fn of_path(model: &Environment, path: &[(World, Option<Action>)]) -> Diagram {
    let mut rows = Vec::new();
    let mut messages = Messages::default();
    for (row, (world, _)) in path.iter().enumerate() {
        let taken = row.checked_sub(1).and_then(|before| path[before].1);
        let states = world
            .ids()
            .map(|id| role_label(world.server(id).get().role()));
        rows.push(Row {
            number: row as u64,
            clock: None,
            text: taken
                .as_ref()
                .map_or("initial state".to_owned(), describe_action),
            states: states.collect(),
            marks: taken.map_or_else(Vec::new, marks),
            arrow: match taken {
                Some(Action::Deliver(envelope)) => messages.arrive(&envelope.address()),
                _ => None,
            },
        });
        for envelope in world.network() {
            let from = lane(envelope.src);
            let to = lane(envelope.dst);
            let words = || envelope.message.to_string();
            messages.record_in_flight(envelope.address(), row, from, to, words);
        }
    }
    let servers = path.first().into_iter().flat_map(|(world, _)| world.ids());
    Diagram {
        title: model.info().heading(),
        lanes: servers.map(|id| format!("server {id}")).collect(),
        rows,
        // Omit undelivered statuses: servers repeat them, and each replaces the previous one.
        undelivered: messages.undelivered(&["Propose", "Inform"], "Status"),
        violation: trace::violation(model, path),
    }
}

/// Returns the index of a server's lane.
pub fn lane(id: ServerId) -> usize {
    id.0 as usize - 1
}

fn marks(action: Action) -> Vec<(usize, Mark)> {
    let mark = match action {
        Action::Outage(outage) => {
            let servers = outage.of_servers();
            return servers.map(|(id, _)| (lane(id), Mark::Fault)).collect();
        }
        Action::Crash { .. } | Action::DiskError { .. } | Action::Wipe(_) | Action::Alone(_) => {
            Mark::Fault
        }
        Action::Timeout(_)
        | Action::PeerTimeout { .. }
        | Action::Links { .. }
        | Action::Expire { .. }
        | Action::Delay(_)
        | Action::Report { .. } => Mark::Timeout,
        _ => Mark::Step,
    };
    vec![(lane(action.server()), mark)]
}

/// Returns a short label for the role of a server. `None` means that the server is down.
pub fn role_label<P: Payload>(role: Option<&Role<P>>) -> LaneState {
    let (kind, label) = match role {
        None => (LaneRole::Down, "down".to_owned()),
        Some(Role::Looking) => (LaneRole::Idle, "LOOKING".to_owned()),
        Some(Role::Following(Follower { leader, epoch, .. })) => {
            let epoch = epoch.map_or(String::new(), |epoch| format!(", epoch {epoch}"));
            (LaneRole::Follows, format!("FOLLOWING {leader}{epoch}"))
        }
        Some(Role::Leading(Leader { stage, .. })) => {
            let label = match stage {
                Stage::Discovery { .. } => "LEADING".to_owned(),
                Stage::NewEpoch { epoch, .. } => format!("proposes epoch {epoch}"),
                Stage::Broadcast(ours) if ours.established => format!("LEADS epoch {}", ours.epoch),
                Stage::Broadcast(ours) => format!("starts epoch {}", ours.epoch),
            };
            (LaneRole::Leads, label)
        }
    };
    LaneState { kind, label }
}
