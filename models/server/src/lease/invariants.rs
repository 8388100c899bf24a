//! The invariants of the lease model. Each check returns the explanation of a violation.
//!
//! Spec: `spec/service/leases.md`, `spec/invariants.toml`.

use super::TICK_MS;
use super::bounds::Fault;
use super::node::Code;
use super::world::{Client, World};
use clap::ValueEnum;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_service::Input;
use keepright_service::replica::Timer;
use keepright_types::{Epoch, ServerId, Zxid};

pub struct Invariant {
    pub ids: InvariantIds,
    pub check: fn(&Code, &World) -> Option<String>,
    pub is_witness: fn(&World) -> bool,
}

pub static ALL: [Invariant; 5] = [
    Invariant {
        ids: ids("client_warned_before_expiry", "expired_during_partition"),
        check: warned_before_expiry,
        is_witness: |world| !world.minority.is_empty() && expired_on(world).is_some(),
    },
    Invariant {
        ids: ids("connection_stays_open", "connection_closed"),
        check: stays_open,
        is_witness: |world| world.client.has_started() && world.client.connection.is_none(),
    },
    Invariant {
        ids: ids("requests_in_order", "response_within_pipeline"),
        check: in_order,
        is_witness: |world| world.client.connection.iter().any(|it| it.xids.len() > 1),
    },
    Invariant {
        ids: ids("silence_survives_elections", "expired_under_later_leader"),
        check: silent_session_ends,
        is_witness: |world| {
            let epochs = world.nodes.iter().filter_map(|it| it.expiry);
            epochs.map(Zxid::epoch).any(|it| it > Epoch(1))
        },
    },
    Invariant {
        ids: ids("late_client_gets_events", "event_for_late_client"),
        check: events_arrive,
        is_witness: |world| world.client.relies_on_close,
    },
];

fn warned_before_expiry(code: &Code, world: &World) -> Option<String> {
    let client = &world.client;
    if let Some(connection) = client.connection.as_ref().filter(|it| it.is_accepted) {
        let server = connection.server;
        if !connection.has_deadline {
            return Some(format!(
                "the port of server {server} can write without a lease"
            ));
        } else if must_be_closed(client) && expired_on(world).is_some() {
            return Some(format!(
                "server {server} keeps the connection of an expired session open"
            ));
        }
    }
    let warned_ms = client.warned_ms;
    let (server, expiry_ms) = expiry_before(code, world, warned_ms)?;
    Some(format!(
        "server {server} can end the session at {expiry_ms} ms, but the client's read timeout can \
         last until {warned_ms} ms"
    ))
}

/// Returns whether the server must close the connection before the session expires.
fn must_be_closed(client: &Client) -> bool {
    !client.had_slow_server && (!client.was_late || client.relies_on_close)
}

/// Returns a server that has committed the expiry.
fn expired_on(world: &World) -> Option<ServerId> {
    world
        .nodes
        .iter()
        .find_map(|node| (node.expiry? <= node.state.zab().committed()).then_some(node.id))
}

/// Returns the server that ends the session before `limit_ms` if it receives no further Touch, and
/// the time. Only the leader of the latest epoch ticks here. Later states show its successors.
fn expiry_before(code: &Code, world: &World, limit_ms: i64) -> Option<(ServerId, i64)> {
    let mut times = (world.now_ms..limit_ms).step_by(TICK_MS as usize);
    if let Some(server) = expired_on(world) {
        return Some((server, times.next()?));
    }
    let nodes = || world.nodes.iter();
    let epoch = nodes().map(|it| it.disk().current_epoch).max()?;
    let mut leader = *nodes().find(|it| it.leads() && it.disk().current_epoch == epoch)?;
    let [tick, jobs] = [Timer::Session, Timer::Jobs].map(|it| code.input(Input::Timeout(it)));
    times.find_map(|now_ms| {
        leader = code.step(leader, tick, now_ms).after;
        while leader.has_jobs {
            leader = code.step(leader, jobs, now_ms).after;
        }
        leader.expiry.map(|_| (leader.id, now_ms))
    })
}

/// Without a fault of the ensemble, a client that pings in time gets each response at once.
fn stays_open(code: &Code, world: &World) -> Option<String> {
    let is_served = world.client.connection.iter().any(|it| it.xids.is_empty());
    let must_be_served = has_only(code, world, &[Fault::Silence, Fault::Event])
        && world.client.has_started()
        && !world.client.was_late;
    (must_be_served && !is_served).then(|| {
        format!(
            "the client is not served at {} ms, although it pings in time",
            world.now_ms
        )
    })
}

/// Elections do not extend the session of a silent client. A learner reports activity at its next
/// tick, and the countdown has two ticks more than the timeout.
fn silent_session_ends(code: &Code, world: &World) -> Option<String> {
    let ticks = world.client.silent_ticks;
    let is_overdue = has_only(code, world, &[Fault::Silence, Fault::Timeout])
        && (ticks - 3) * TICK_MS > code.bounds.session_ms
        && expired_on(world).is_none();
    is_overdue.then(|| format!("the session is open after {ticks} ticks of silence"))
}

/// Without a fault of the ensemble, an event does not wait for a ping. A tick has the heartbeats
/// with which the server recognizes that the client is late.
fn events_arrive(code: &Code, world: &World) -> Option<String> {
    let changed_ms = world.client.changes_ms.front()?;
    let is_overdue = has_only(code, world, &[Fault::Silence, Fault::Event])
        && world.client.connection.is_some()
        && *changed_ms < world.now_ms
        && world.now_ms - world.client.last_request_ms <= code.bounds.session_ms;
    is_overdue.then(|| format!("the event for the change at {changed_ms} ms has not arrived"))
}

/// Returns whether all faults so far are among `faults`.
fn has_only(code: &Code, world: &World, faults: &[Fault]) -> bool {
    let mut others = Fault::value_variants()
        .iter()
        .filter(|it| !faults.contains(it));
    others.all(|it| code.bounds.budget.count(*it) == world.left.count(*it))
}

/// Neither a response of the replica nor a read from its view overtakes a withheld response.
fn in_order(code: &Code, world: &World) -> Option<String> {
    if world.client.has_wrong_response {
        return Some("the client receives its responses in the wrong order".to_owned());
    }
    let connection = world.client.connection.as_ref()?;
    let server = connection.server;
    let xid = connection.xids.front()?;
    if world.slow == Some((server, Fault::Pause)) {
        return None;
    }
    let node = world.node(server);
    let view = node
        .state
        .service()
        .view(code.replica(server, node.disk().incarnation).config())?;
    view.session_view((connection.id as usize).into())?;
    Some(format!(
        "the port of server {server} can serve a read before request {xid}"
    ))
}
