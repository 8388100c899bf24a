//! Describes the states and actions of the model in English.

use super::log::{Log, Transaction};
use super::oracle::BelievedRole;
use super::scenario::Scenario;
use super::script::{Access, Op, Sessions};
use super::server::{Node, Server};
use super::state::{Client, Waiting, World};
use super::steps::{Action, Envelope, Input};
use keepright_data::jute::{CreateMode, EventType, MultiResult, Request, Response};
use keepright_data::znode::{Acl, ErrorCode};
use keepright_engine::explore::checked::StateLine;
use keepright_engine::search::intern::Interned;
use keepright_service::requests::classify::Write;
use keepright_service::watches::NO_ZXID;
use keepright_service::{ClientOutput, PeerMsg};
use keepright_types::{Epoch, Zxid};
use keepright_zab::Role;
use std::fmt::{self, Write as _};

impl fmt::Debug for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Connect { client, server } => {
                write!(f, "{} connects to server {server}", name(*client))
            }
            Self::Start { variant, scenario } => write!(
                f,
                "variant {variant} starts: {}",
                describe_scenario(scenario)
            ),
            Self::Send { client, server, op } => {
                write!(
                    f,
                    "{} sends {} to server {server}",
                    name(*client),
                    describe_op(op)
                )
            }
            Self::Receive { client, output } => {
                let output = describe_output(output.get());
                write!(f, "{} receives {output}", name(*client))
            }
            Self::Disconnect { client, late: 0 } => {
                write!(f, "{} loses its connection", name(*client))
            }
            Self::Disconnect { client, late } => write!(
                f,
                "{} loses its connection with {late} more requests in flight",
                name(*client)
            ),
            Self::DetectCrash(client) => {
                write!(f, "{} detects that its server has crashed", name(*client))
            }
            Self::DeliverLate { client, .. } => write!(
                f,
                "the server receives late input from the old connection of {}",
                name(*client)
            ),
            Self::Deliver(envelope) | Self::Timely(_, Input::Peer(envelope)) => {
                let Envelope { src, dst, message } = envelope.get();
                let message = describe_message(message);
                write!(f, "server {dst} receives {message} from server {src}")
            }
            Self::Tick(server) => write!(f, "a session tick passes on server {server}"),
            Self::Commit(zxid) => write!(f, "{zxid} is committed"),
            Self::LearnCommit { server, zxid } => {
                write!(f, "server {server} learns that {zxid} is committed")
            }
            Self::Elect { server, kept } => write!(
                f,
                "server {server} becomes the leader; uncommitted proposals that survive: {kept}"
            ),
            Self::Follow(server) => write!(f, "server {server} follows the leader"),
            Self::LoseLeader(server) => write!(f, "server {server} loses contact with its leader"),
            Self::InstallSnapshot(server) => write!(f, "server {server} installs a snapshot"),
            Self::Crash(server) => write!(f, "server {server} crashes"),
            Self::Restart(server) => write!(f, "server {server} starts"),
            Self::Expire(client) => write!(f, "the session of {} times out", name(*client)),
            Self::Sweep => write!(f, "time passes, and the leader sweeps for unused znodes"),
            Self::Confirm(server) => write!(f, "server {server} obtains a read index"),
            Self::Timely(server, input) | Self::Local(server, input, _) => {
                let input = input
                    .to_runtime()
                    .expect("the oracle's inputs have their own actions");
                f.write_str(&input.describe(*server))
            }
            Self::Ping { client, server } => write!(f, "{} pings server {server}", name(*client)),
            Self::Isolate(server) => write!(f, "a partition isolates server {server}"),
            Self::Heal => f.write_str("the partition heals"),
        }
    }
}

pub fn name(client: usize) -> String {
    format!("client {}", client + 1)
}

/// Describes the scripts and the settings of a variant.
fn describe_scenario(scenario: &Scenario) -> String {
    let scripts = scenario.clients.iter().enumerate().map(|(client, script)| {
        let ops: Vec<_> = script.ops.iter().map(describe_op).collect();
        let mut text = format!("{} sends [{}]", name(client), ops.join("; "));
        if script.is_privileged {
            text.push_str(" and is privileged");
        }
        if scenario.has_ticks {
            let _ = write!(text, ", requests the timeouts {:?}", script.timeouts_ms);
        }
        text
    });
    let sessions = (scenario.sessions != Sessions::Global)
        .then(|| format!("sessions: {:?}", scenario.sessions));
    let feature = scenario
        .feature
        .map(|feature| format!("option: {feature:?}"));
    scripts
        .chain(sessions)
        .chain(feature)
        .collect::<Vec<_>>()
        .join(", ")
}

/// Describes an operation of a script.
pub fn describe_op(op: &Op) -> String {
    match op {
        Op::Reconfigure(change) => format!("reconfig {}", change.name),
        op => describe_request(&op.request(0))
            .replace('\0', "\\0")
            .replace('\n', "\\n"),
    }
}

fn describe_request(request: &Request) -> String {
    let expecting = |version: &i32| match version {
        -1 => String::new(),
        version => format!(" expecting version {version}"),
    };
    let watching = |watch: &bool| if *watch { " with a watch" } else { "" };
    let all = |parts: &[Request]| {
        parts
            .iter()
            .map(describe_request)
            .collect::<Vec<_>>()
            .join("; ")
    };
    match request {
        Request::Create {
            path, mode, acl, ..
        } => {
            let mode = match mode {
                CreateMode::Persistent => "",
                CreateMode::Ephemeral => ", ephemeral",
                CreateMode::PersistentSequential => ", sequential",
                CreateMode::EphemeralSequential => ", ephemeral and sequential",
                CreateMode::Container => ", a container",
                CreateMode::SequentialContainer => ", a container, sequential",
                CreateMode::Ttl(_) => ", with a TTL",
                CreateMode::SequentialTtl(_) => ", sequential and with a TTL",
                CreateMode::Other(_) => ", with an unsupported mode",
            };
            if **acl == *Access::Public.acl() {
                format!("create {path}{mode}")
            } else {
                format!("create {path}{mode}, with the ACL {}", describe_acl(acl))
            }
        }
        Request::SetData { path, version, .. } => format!("set {path}{}", expecting(version)),
        Request::Delete { path, version } => format!("delete {path}{}", expecting(version)),
        Request::SetAcl { path, acl, version } => {
            format!(
                "set the ACL {} on {path}{}",
                describe_acl(acl),
                expecting(version)
            )
        }
        Request::Check { path, version } => format!("check {path}{}", expecting(version)),
        Request::GetData { path, watch } => format!("get {path}{}", watching(watch)),
        Request::Exists { path, watch } => format!("exists {path}{}", watching(watch)),
        Request::GetChildren { path, watch, .. } => {
            format!("children of {path}{}", watching(watch))
        }
        Request::AddWatch { path, mode: 0 } => format!("add a watch to {path}"),
        Request::AddWatch { path, mode: 1 } => format!("add a watch to {path} and its descendants"),
        Request::Sync { path: Some(path) } => format!("sync {path}"),
        Request::Multi(parts) => format!("multi({})", all(parts)),
        Request::MultiRead(parts) => format!("multiRead({})", all(parts)),
        Request::Auth { .. } => "its credentials".to_owned(),
        Request::Ping => "ping".to_owned(),
        Request::CloseSession => "close".to_owned(),
        Request::MoveLeader { to: Some(to) } => format!("move the leader to server {to}"),
        Request::MoveLeader { to: None } => "move the leader".to_owned(),
        Request::KeeperWrite(write) => format!("{write:?}"),
        Request::KeeperRead(read) => format!("{read:?}"),
        request => format!("{request:?}"),
    }
}

fn describe_acl(acl: &[Acl]) -> String {
    let entry = |Acl { perms, who }: &Acl| format!("{}:{}:{}", who.scheme, who.id, perms.letters());
    format!("[{}]", acl.iter().map(entry).collect::<Vec<_>>().join(" "))
}

/// Describes a message from a server to a client.
pub fn describe_output(output: &ClientOutput) -> String {
    match output {
        ClientOutput::Connected(response) if response.timeout_ms == 0 => {
            "the handshake response: session expired".to_owned()
        }
        ClientOutput::Connected(response) => {
            format!("the handshake response for session {}", response.session)
        }
        ClientOutput::Reply { reply, .. } => {
            let result = describe_result(&reply.result);
            format!("the response to {}: {result}, at {}", reply.xid, reply.zxid)
        }
        ClientOutput::LongRead(read) => {
            format!("the response to long read {}, at {}", read.xid, read.zxid)
        }
        ClientOutput::Events(events) => {
            let descriptions = events.decode().map(|event| {
                let kind = describe_change(event.kind);
                match event.zxid {
                    NO_ZXID => format!("the event that {} {kind}, found by setWatches", event.path),
                    zxid => format!("the event that {} {kind}, at {zxid}", event.path),
                }
            });
            Vec::from_iter(descriptions).join(" and ")
        }
        ClientOutput::Close => "the end of the connection".to_owned(),
    }
}

/// Describes the change that a watch event reports.
pub fn describe_change(kind: EventType) -> &'static str {
    match kind {
        EventType::Created => "was created",
        EventType::Deleted => "was deleted",
        EventType::DataChanged => "has new data",
        EventType::ChildrenChanged => "has different children",
    }
}

/// Describes the result of a request.
pub fn describe_result(result: &Result<Response, ErrorCode>) -> String {
    let response = match result {
        Ok(response) => response,
        Err(error) => return format!("{error:?}"),
    };
    match response {
        Response::Empty => "done".to_owned(),
        Response::Path(path) | Response::PathAndStat(path, _) => path.clone(),
        Response::NoPath => "no path".to_owned(),
        Response::Stat(stat) => format!("version {}", stat.version),
        Response::Data(data, stat) => format!("{:?} of version {}", &**data, stat.version),
        Response::Acl(..) => "an ACL".to_owned(),
        Response::Children(names) | Response::ChildrenAndStat(names, _) => {
            format!("children [{}]", names.join(" "))
        }
        Response::Listed(listed) => format!("children [{}]", listed.names.join(" ")),
        Response::Sasl(_) => "a token".to_owned(),
        Response::WatchAdded => "watch added".to_owned(),
        Response::Ephemerals(paths) => format!("ephemerals [{}]", paths.join(" ")),
        Response::Count(count) => count.to_string(),
        Response::WhoAmI(_) => "its identities".to_owned(),
        Response::Multi(results) => {
            let failed = |result: &MultiResult| matches!(result, MultiResult::Error(Some(_)));
            match results.iter().position(failed) {
                Some(index) => format!("multi failed at operation {}", index + 1),
                None => "multi succeeded".to_owned(),
            }
        }
    }
}

/// Describes a message between two servers.
pub fn describe_message(message: &PeerMsg) -> String {
    match message {
        PeerMsg::Forward(forward) => {
            let writes = forward.writes.iter().map(|write| match write.write {
                Write::CreateSession { .. } => "CreateSession".to_owned(),
                Write::Resume { .. } => "Resume".to_owned(),
                Write::Reattach { seen } => format!("Reattach {} at {seen}", write.session),
                _ => format!("request {} of {}", write.cxid, write.session),
            });
            let writes = writes.collect::<Vec<_>>().join(", ");
            let stream = forward.stream.period;
            let first = forward.first;
            format!("Forward(stream {stream}, from {first}: {writes})")
        }
        PeerMsg::Accepted { stream, through } => {
            format!("Accepted(stream {}, through {through})", stream.period)
        }
        PeerMsg::StreamRejected { stream, .. } => {
            format!("StreamRejected(stream {})", stream.period)
        }
        message => message.to_string(),
    }
}

pub fn describe_entry(entry: &Transaction) -> String {
    format!("{}={}", entry.zxid, entry.txn.body)
}

fn describe_entries<'a>(entries: impl IntoIterator<Item = &'a Interned<Transaction>>) -> String {
    let all: Vec<_> = entries
        .into_iter()
        .map(|entry| describe_entry(entry))
        .collect();
    all.join(", ")
}

/// Returns the role of a server, its epoch and its last applied zxid.
pub fn position(server: &Server) -> (BelievedRole, Epoch, Zxid) {
    match &server.node {
        Node::Oracle(node) => (node.copy.role, node.copy.epoch, node.copy.committed),
        Node::Zab(node) => {
            let Some(state) = &node.state else {
                return (BelievedRole::Looking, node.disk.current_epoch, Zxid::ZERO);
            };
            let role = match state.zab().role() {
                Role::Looking => BelievedRole::Looking,
                Role::Following(follower) => BelievedRole::Following(follower.leader),
                Role::Leading(_) => BelievedRole::Leading,
            };
            (
                role,
                state.zab().storage().current_epoch,
                state.service().applied(),
            )
        }
    }
}

fn server_line(world: &World, server: &Server) -> String {
    let id = server.id;
    let (role, epoch, applied) = position(server);
    let role = match role {
        _ if server.service().is_none() => "down".to_owned(),
        BelievedRole::Looking => "LOOKING".to_owned(),
        BelievedRole::Following(leader) => format!("FOLLOWING {leader}"),
        BelievedRole::Leading => "LEADING".to_owned(),
    };
    let znodes = server.service().into_iter().flat_map(|s| s.tree().walk());
    let is_scripted = |path: &String| !path.starts_with("/zookeeper") && path != "/";
    let paths: Vec<_> = znodes.map(|(path, _)| path).filter(is_scripted).collect();

    let paths = paths.join(" ");
    let paths = if paths.is_empty() { "-" } else { &paths };
    let mut line = format!("s{id} {role} in epoch {epoch}; applied {applied}: {paths}");
    let Node::Zab(node) = &server.node else {
        return line;
    };
    let on_disk = node.disk.history.last_zxid();
    let _ = write!(line, "; on disk {on_disk}");
    let Some(state) = &node.state else {
        return line;
    };
    let zab = state.zab();
    let service = state.service();
    let last = zab.storage().history.last_zxid();
    let snapshot = zab.storage().history.snapshot().zxid;
    let notes = [
        (last != on_disk).then(|| format!("log to {last}")),
        (snapshot.0 > 0).then(|| format!("snapshot {snapshot}")),
        (service.stream()).map(|stream| format!("serves, stream {}", stream.period)),
        service.is_holding().then(|| "holds connections".to_owned()),
        service.is_read_only().then(|| "read-only".to_owned()),
        (service.unaccepted() > 0).then(|| format!("outbox {}", service.unaccepted())),
        (zab.successor()).map(|(to, _)| format!("hands over to server {to}")),
        (world.isolated == Some(id)).then(|| "isolated".to_owned()),
    ];
    for note in notes.into_iter().flatten() {
        let _ = write!(line, "; {note}");
    }
    line
}

pub fn client_line(number: usize, client: &Client) -> String {
    let mut line = format!("c{} ", number + 1);
    match &client.connection {
        None if client.ended => line.push_str("session ended"),
        None => line.push_str("no connection"),
        Some(connection) => {
            let opened = if connection.opened {
                "at"
            } else {
                "connecting to"
            };
            let _ = write!(line, "{opened} server {}", connection.server);
            for waiting in &connection.waiting {
                let _ = match waiting {
                    Waiting::SetWatches => write!(line, ", waits for setWatches"),
                    Waiting::Auth => write!(line, ", waits for its authentication"),
                    Waiting::Op(number) => write!(line, ", waits for {}", number + 1),
                };
            }
            for output in &connection.unread {
                let _ = write!(line, "; in flight: {}", describe_output(output.get()));
            }
        }
    }
    let _ = write!(line, "; has seen {}", client.seen);
    for watch in &client.watches {
        let _ = write!(line, "; watches {}", watch.path);
    }
    line
}

/// Prints one line for each server and client, followed by the log and the network.
impl fmt::Debug for World {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for id in self.ids() {
            writeln!(f, "{}", server_line(self, self.server(id).get()))?;
        }
        for (number, client) in self.clients.iter().enumerate() {
            writeln!(f, "{}", client_line(number, client.get()))?;
        }
        let log = self.log.get();
        writeln!(f, "committed: {}", describe_entries(&log.committed))?;
        writeln!(f, "proposed: {}", describe_entries(&log.in_flight))?;
        for envelope in self.messages() {
            writeln!(f, "  {}", describe_envelope(&envelope))?;
        }
        write!(f, "left: {}", self.budget)
    }
}

/// Returns one line for each server, each client and the log. Lines that differ from `before` are
/// marked.
pub fn lines(before: Option<&World>, world: &World) -> Vec<StateLine> {
    let servers = world.ids().map(|id| StateLine {
        text: server_line(world, world.server(id).get()),
        changed: before.is_some_and(|before| before.server(id) != world.server(id)),
    });
    let clients = world.clients.iter().enumerate();
    let clients = clients.map(|(number, client)| StateLine {
        text: client_line(number, client.get()),
        changed: before.is_some_and(|before| before.clients[number] != *client),
    });
    let log = StateLine {
        text: log_line(world.log.get()),
        changed: before.is_some_and(|before| before.log != world.log),
    };
    servers.chain(clients).chain([log]).collect()
}

/// The number of committed transactions shown at the end of the log.
const LAST: usize = 3;

fn log_line(log: &Log) -> String {
    let skipped = log.committed.len().saturating_sub(LAST);
    let more = if skipped > 0 { "... " } else { "" };
    let last = describe_entries(log.committed.iter().skip(skipped));
    let mut line = format!("log {more}{last}");
    if !log.in_flight.is_empty() {
        let _ = write!(line, "; proposed {}", describe_entries(&log.in_flight));
    }
    line
}

/// Describes the messages that a step has added to the network.
pub fn sent(before: &World, after: &World) -> Vec<String> {
    let added = after
        .messages()
        .filter(|new| before.messages().all(|old| old != *new));
    let mut all = Vec::from_iter(added.map(|it| describe_envelope(&it)));
    all.sort();
    all
}

fn describe_envelope(Envelope { src, dst, message }: &Envelope) -> String {
    format!("s{src} to s{dst}: {}", describe_message(message))
}
