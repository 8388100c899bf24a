//! Describes the states and actions of the replica model in English, and draws its traces.

use crate::replica::Model;
use crate::replica::actions::Action;
use crate::replica::observer::{Request, last_zxid};
use crate::replica::scenario::Fault;
use crate::replica::state::{Envelope, Event, Server, World, index};
use crate::scripted::{describe_message, describe_op};
use explore::checked::StateLine;
use explore::display::messages::{Messages, short};
use explore::display::svg::{Arrow, Diagram, LaneRole, LaneState, Mark};
use explore::trace;
use search::intern::Interned;
use serde_json::{Value, json};
use std::fmt::{self, Write as _};
use zab::Role;

/// The number of committed transactions that are shown.
const SHOWN_TRANSACTIONS: usize = 2;

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timely(envelope) | Self::At(envelope, _) => {
                let id = envelope.to;
                match (&envelope.event, envelope.message()) {
                    (_, Some((from, message))) => {
                        let message = describe_message(message);
                        write!(f, "server {id} receives {message} from server {from}")
                    }
                    (Event::Input(input), None) => f.write_str(&input.describe(id)),
                    (Event::Crash, None) => write!(f, "server {id} crashes"),
                    (Event::Start, None) => write!(f, "server {id} starts"),
                }
            }
            Self::Client(client, server, request) => {
                let verb = match request {
                    Request::Connect => "connects to",
                    Request::Next => "sends its next request to",
                    Request::Pipeline(_) => "sends several requests to",
                    Request::Choice(_) => "sends a reconfiguration to",
                    Request::Ping => "pings",
                };
                write!(f, "client {} {verb} server {server}", client + 1)
            }
            Self::Isolate(id) => write!(f, "a partition isolates server {id}"),
            Self::Seed(seed) => write!(f, "the random walk with seed {seed} begins"),
            Self::Heal => f.write_str("the partition heals"),
        }
    }
}

/// Prints one line for each server, followed by the log, the network and the budgets.
impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for server in &self.servers {
            writeln!(f, "{}", server_line(self, server))?;
        }
        writeln!(f, "{}", log_line(self))?;
        for message in in_flight(self).filter_map(|it| describe_envelope(&it)) {
            writeln!(f, "  {message}")?;
        }
        write!(f, "left: {}", self.budget)
    }
}

/// Encodes an action for a trace file. Two messages can have the same description, so the value has
/// the whole message.
pub fn to_json(action: &Action) -> Value {
    if let Action::Timely(envelope) | Action::At(envelope, _) = action
        && let Some((from, message)) = envelope.message()
    {
        let message = format!("{message:?}");
        return json!({ "deliver": { "from": from, "to": envelope.to, "message": message } });
    }
    json!(format!("{action:?}"))
}

fn server_line(world: &World, server: &Server) -> String {
    let id = server.id;
    let on_disk = server.disk.history.last_zxid();
    let Some(state) = &server.state else {
        return format!("s{id} down; log to {on_disk}");
    };
    let zab = state.zab();
    let service = state.service();
    let epoch = zab.storage().current_epoch;
    let last = zab.storage().history.last_zxid();
    let mut line = match zab.role() {
        Role::Looking(_) => format!("s{id} LOOKING"),
        Role::Following(follower) => format!("s{id} FOLLOWING {}", follower.leader),
        Role::Leading(_) => format!("s{id} LEADING"),
    };
    let _ = write!(
        line,
        "; epoch {epoch}; log to {last}, applied {}",
        service.applied()
    );
    let snapshot = zab.storage().history.snapshot().zxid;
    let notes = [
        (last != on_disk).then(|| format!("on disk {on_disk}")),
        (snapshot.0 > 0).then(|| format!("snapshot {snapshot}")),
        (service.stream()).map(|stream| format!("serves, stream {}", stream.period)),
        service.is_holding().then(|| "holds connections".to_owned()),
        service.is_read_only().then(|| "read-only".to_owned()),
        (service.unaccepted() > 0).then(|| format!("outbox {}", service.unaccepted())),
        zab.yields.then(|| "yields".to_owned()),
        (world.isolated == Some(id)).then(|| "isolated".to_owned()),
    ];
    for note in notes.into_iter().flatten() {
        let _ = write!(line, "; {note}");
    }
    line
}

fn client_line(model: &Model, world: &World, client: usize) -> String {
    let mut line = world.observer.clients.describe(client);
    let ops = model.scenario().workload.clients[client].ops;
    if let Some(last) = ops[..world.status(client).sent].last() {
        let _ = write!(line, "; sent {}", describe_op(last));
    }
    line
}

fn log_line(world: &World) -> String {
    let log = world.log();
    let shown = &log[log.len().saturating_sub(SHOWN_TRANSACTIONS)..];
    let shown = Vec::from_iter(
        shown
            .iter()
            .map(|it| format!("{}={}", it.zxid, it.txn.body)),
    );
    format!("committed to {}: {}", last_zxid(log), shown.join(", "))
}

/// Returns one line for each server, each client and the log. Lines that differ from `before` are
/// marked.
pub fn lines(model: &Model, before: Option<&World>, world: &World) -> Vec<StateLine> {
    let texts = |world: &World| {
        let servers = world
            .servers
            .iter()
            .map(|server| server_line(world, server));
        let clients = 0..model.scenario().workload.clients.len();
        let clients = clients.map(|client| client_line(model, world, client));
        Vec::from_iter(servers.chain(clients).chain([log_line(world)]))
    };
    StateLine::compare(before.map(texts), texts(world))
}

fn in_flight(world: &World) -> impl Iterator<Item = Interned<Envelope>> {
    let unreliable = world.inboxes.iter().flat_map(|inbox| inbox.get());
    unreliable.chain(&world.timely).copied()
}

fn describe_envelope(envelope: &Envelope) -> Option<String> {
    let (from, message) = envelope.message()?;
    Some(format!(
        "s{from} to s{}: {}",
        envelope.to,
        describe_message(message)
    ))
}

/// Describes the messages that a step has added to the network.
pub fn sent(before: &World, after: &World) -> Vec<String> {
    let added = in_flight(after).filter(|new| !in_flight(before).any(|old| old == *new));
    let mut all = Vec::from_iter(added.filter_map(|it| describe_envelope(&it)));
    all.sort();
    all
}

/// Returns the diagram of a trace, with a lane for each server and client.
pub fn diagram(model: &Model, path: &[(World, Option<Action>)]) -> Diagram {
    let scenario = model.scenario();
    let servers = usize::from(scenario.servers);
    let clients = scenario.workload.clients.len();
    let mut lanes = Vec::from_iter(scenario.ids().map(|id| format!("server {id}")));
    lanes.extend((1..=clients).map(|it| format!("client {it}")));
    let mut messages = Messages::default();
    // A timely message can be sent several times, so its key includes the number of its deliveries.
    let mut delivered: Vec<Interned<Envelope>> = Vec::new();
    let key = |delivered: &[_], envelope: Interned<Envelope>| {
        let count = delivered.iter().filter(|other| **other == envelope).count();
        (envelope.address(), count)
    };
    let mut diagram = trace::diagram(model, path, lanes, |row, world, taken| {
        let number = row.number as usize;
        let states = world.servers.iter().map(|server| server_lane(server));
        let states = states.chain((0..clients).map(|client| client_lane(world, client)));
        row.states = states.collect();
        match taken.map(|(_, action)| *action) {
            Some(action @ (Action::Timely(envelope) | Action::At(envelope, _))) => {
                let mark = match action {
                    Action::At(_, Some(Fault::Crash)) => Mark::Fault,
                    Action::At(_, Some(Fault::Timeout)) => Mark::Timeout,
                    _ => Mark::Step,
                };
                row.marks.push((index(envelope.to), mark));
                row.arrow = messages.arrive(&key(&delivered, envelope));
                delivered.extend(matches!(action, Action::Timely(_)).then_some(envelope));
            }
            Some(Action::Client(client, server, request)) => {
                let ops = scenario.workload.clients[client].ops;
                let label = match (request, ops[..world.status(client).sent].last()) {
                    (Request::Next, Some(op)) => short(&describe_op(op)),
                    (Request::Pipeline(count), _) => format!("{count} requests"),
                    (Request::Choice(index), _) => {
                        short(&describe_op(&scenario.choices[usize::from(index)]))
                    }
                    (Request::Ping, _) => "ping".to_owned(),
                    _ => "connect".to_owned(),
                };
                let from = servers + client;
                let to = index(server);
                let since = Some(number);
                row.marks.push((from, Mark::Step));
                row.arrow = Some(Arrow {
                    from,
                    since,
                    to,
                    label,
                });
            }
            Some(Action::Isolate(id)) => row.marks.push((index(id), Mark::Fault)),
            Some(Action::Heal | Action::Seed(_)) | None => {}
        }
        for envelope in in_flight(world) {
            if let Some((from, message)) = envelope.message() {
                let key = key(&delivered, envelope);
                let label = || describe_message(message);
                messages.record_in_flight(key, number, index(from), index(envelope.to), label);
            }
        }
    });
    diagram.undelivered = messages.undelivered(&[], "");
    diagram
}

fn server_lane(server: &Server) -> LaneState {
    let Some(state) = &server.state else {
        return LaneState::new(LaneRole::Down, "down");
    };
    let epoch = state.zab().storage().current_epoch;
    let applied = state.service().applied();
    match state.zab().role() {
        Role::Looking(_) => LaneState::new(LaneRole::Idle, "LOOKING"),
        _ if !state.service().is_serving() => LaneState::new(LaneRole::Idle, "not serving"),
        Role::Following(_) => {
            LaneState::new(LaneRole::Follows, format!("epoch {epoch}, at {applied}"))
        }
        Role::Leading(_) => LaneState::new(LaneRole::Leads, format!("LEADS {epoch}, at {applied}")),
    }
}

fn client_lane(world: &World, client: usize) -> LaneState {
    let status = world.status(client);
    match status.connection {
        Some((server, _)) => LaneState::new(LaneRole::Follows, format!("at server {server}")),
        None if status.has_ended => LaneState::new(LaneRole::Down, "session ended"),
        None => LaneState::new(LaneRole::Idle, "no connection"),
    }
}
