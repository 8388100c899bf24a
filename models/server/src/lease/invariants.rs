//! The invariants of the lease model. Each check returns the explanation of a violation.
//!
//! Spec: `spec/service/leases.md`, `spec/invariants.toml`.

use super::TICK_MS;
use super::bounds::Fault;
use super::node::Code;
use super::world::World;
use keepright_engine::explore::checked::{InvariantIds, ids};
use keepright_service::Input;
use keepright_service::replica::Timer;
use keepright_types::ServerId;

pub struct Invariant {
    pub ids: InvariantIds,
    pub check: fn(&Code, &World) -> Option<String>,
    pub is_witness: fn(&World) -> bool,
}

pub static ALL: [Invariant; 3] = [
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
];

fn warned_before_expiry(code: &Code, world: &World) -> Option<String> {
    let client = &world.client;
    if let Some(connection) = client.connection.as_ref().filter(|it| it.is_accepted) {
        let server = connection.server;
        if !connection.has_deadline {
            return Some(format!(
                "the port of server {server} can write without a lease"
            ));
        } else if !client.was_late && expired_on(world).is_some() {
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
    let mut budget = code.bounds.budget;
    while budget != world.left {
        budget = budget
            .allows(Fault::Silence)
            .then(|| budget.without(Fault::Silence))?;
    }
    let is_served = world.client.connection.iter().any(|it| it.xids.is_empty());
    (world.client.has_started() && !is_served && !world.client.was_late).then(|| {
        format!(
            "the client is not served at {} ms, although it pings in time",
            world.now_ms
        )
    })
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
        .view(code.replica(server, node.disk().incarnation).config())?;
    view.session_view((connection.id as usize).into())?;
    Some(format!(
        "the port of server {server} can serve a read before request {xid}"
    ))
}
