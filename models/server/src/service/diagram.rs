//! Draws a trace as a sequence diagram, with a lane for each server and client.

use super::bounds::Fault;
use super::explain::{describe_message, describe_op, describe_output, name, position};
use super::oracle::BelievedRole;
use super::server::Server;
use super::state::{Client, World};
use super::steps::Input;
use super::{Action, Model};
use keepright_engine::explore::display::messages::{Messages, short};
use keepright_engine::explore::display::svg::{Arrow, Diagram, LaneRole, LaneState, Mark};
use keepright_engine::explore::trace;
use keepright_types::ServerId;

/// Returns the diagram of a trace.
pub fn of_path(model: &Model, path: &[(World, Option<Action>)]) -> Diagram {
    let servers = (1..=model.bounds.servers).map(|id| format!("server {id}"));
    let clients = (0..model.bounds.scenario.clients.len()).map(name);
    let lanes = servers.chain(clients).collect();
    let mut messages = Messages::default();
    // A timely message can be sent several times, so its key includes the number of its deliveries.
    let mut delivered = Vec::new();
    let key = |delivered: &[usize], address| {
        (
            address,
            delivered.iter().filter(|it| **it == address).count(),
        )
    };
    let mut diagram = trace::diagram(model, path, lanes, |row, world, taken| {
        let number = row.number as usize;
        let servers = world.ids().map(|id| of_server(world.server(id).get()));
        let clients = world.clients.iter().map(|client| of_client(client.get()));
        row.states = servers.chain(clients).collect();
        if let Some((before, &action)) = taken {
            row.marks.extend(mark(before, action));
            row.arrow = match action {
                Action::Deliver(envelope) => messages.arrive(&key(&delivered, envelope.address())),
                Action::Timely(_, Input::Peer(envelope)) => {
                    let arrow = messages.arrive(&key(&delivered, envelope.address()));
                    delivered.push(envelope.address());
                    arrow
                }
                action => arrow(before, action, number),
            };
        }
        for envelope in world.messages() {
            let from = lane(envelope.src);
            let to = lane(envelope.dst);
            let label = || describe_message(&envelope.message);
            messages.record_in_flight(key(&delivered, envelope.address()), number, from, to, label);
        }
    });
    diagram.undelivered = messages.undelivered(&[], "");
    diagram
}

fn lane(id: ServerId) -> usize {
    id.0 as usize - 1
}

/// Returns the arrow for a message between a client and its server, which arrives in the same step.
fn arrow(world: &World, action: Action, row: usize) -> Option<Arrow> {
    let lane_of = |client| world.servers.len() + client;
    let (from, to, label) = match action {
        Action::Connect { client, server } => (lane_of(client), lane(server), "connect".to_owned()),
        Action::Ping { client, server } => (lane_of(client), lane(server), "ping".to_owned()),
        Action::Send { client, server, op } => {
            (lane_of(client), lane(server), short(&describe_op(op)))
        }
        Action::Receive { client, output } => {
            let server = world.clients[client].get().connection.as_ref()?.server;
            let output = describe_output(output.get());
            (lane(server), lane_of(client), short(&output))
        }
        Action::DeliverLate { client, index } => {
            let server = world.clients[client].get().late.get(index)?.server;
            (lane_of(client), lane(server), "late requests".to_owned())
        }
        _ => return None,
    };
    Some(Arrow {
        from,
        since: Some(row),
        to,
        label,
    })
}

/// Returns the lane on which an action happens, and its mark.
fn mark(world: &World, action: Action) -> Option<(usize, Mark)> {
    let lane_of = |client| world.servers.len() + client;
    Some(match action {
        Action::Start { .. } | Action::Heal => return None,
        Action::Local(server, _, Some(Fault::Timeout)) => (lane(server), Mark::Timeout),
        Action::Ping { client, .. }
        | Action::Connect { client, .. }
        | Action::Send { client, .. }
        | Action::Receive { client, .. } => (lane_of(client), Mark::Step),
        Action::Disconnect { client, .. } | Action::DetectCrash(client) => {
            (lane_of(client), Mark::Fault)
        }
        Action::Expire(client) => (lane_of(client), Mark::Timeout),
        Action::DeliverLate { client, index } => {
            let late = world.clients[client].get().late.get(index)?;
            (lane(late.server), Mark::Step)
        }
        Action::Deliver(envelope) => (lane(envelope.dst), Mark::Step),
        Action::Commit(_) | Action::Sweep => (lane(world.log.leader?), Mark::Step),
        Action::LearnCommit { server, .. }
        | Action::Elect { server, .. }
        | Action::Follow(server)
        | Action::InstallSnapshot(server)
        | Action::Restart(server)
        | Action::Confirm(server)
        | Action::Timely(server, _)
        | Action::Local(server, ..) => (lane(server), Mark::Step),
        Action::LoseLeader(server) | Action::Tick(server) => (lane(server), Mark::Timeout),
        Action::Crash(server) | Action::Isolate(server) => (lane(server), Mark::Fault),
    })
}

fn of_server(server: &Server) -> LaneState {
    let (role, epoch, applied) = position(server);
    let (kind, label) = match role {
        _ if server.service().is_none() => (LaneRole::Down, "down".to_owned()),
        BelievedRole::Looking => (LaneRole::Idle, "LOOKING".to_owned()),
        _ if server.service().is_some_and(|it| !it.is_serving()) => {
            (LaneRole::Idle, "not serving".to_owned())
        }
        BelievedRole::Following(_) => (LaneRole::Follows, format!("epoch {epoch}, at {applied}")),
        BelievedRole::Leading => (LaneRole::Leads, format!("LEADS {epoch}, at {applied}")),
    };
    LaneState { kind, label }
}

fn of_client(client: &Client) -> LaneState {
    let (kind, label) = match &client.connection {
        None if client.ended => (LaneRole::Down, "session ended".to_owned()),
        None => (LaneRole::Idle, "no connection".to_owned()),
        Some(connection) => {
            let server = connection.server;
            let seen = client.seen;
            (LaneRole::Follows, format!("at server {server}, saw {seen}"))
        }
    };
    LaneState { kind, label }
}
