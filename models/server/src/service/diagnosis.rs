//! Finds violations of the invariants in a state, and names the clients, servers and values
//! involved.
//!
//! Each function that has the name of an invariant returns `None` if the invariant holds. The
//! search calls them for every state, so they build text only for a violation.
//!
//! Spec: `spec/invariants.toml`.

use super::Model;
use super::client::number_of;
use super::explain::{describe_entry, describe_op, name};
use super::log::{Transaction, is_handshake};
use super::monitor::handshakes;
use super::record::{Request, Ret, deletion, of_slot, slot};
use super::script::Op;
use super::server::{Node, Server};
use super::state::World;
use keepright_data::znode::{SessionId, Tree, Txn};
use keepright_types::{ServerId, Zxid};

/// A server, its last applied zxid and its tree.
pub type At = (ServerId, Zxid, &'static Tree);

/// Returns the tree of each running server, with its last applied zxid.
pub fn trees(world: &World) -> impl Iterator<Item = At> {
    let running = world.ids().filter_map(|id| Some((id, world.service(id)?)));
    running.map(|(id, service)| (id, service.applied(), service.tree()))
}

/// Returns every pair of servers that have applied the same zxid.
pub fn pairs(world: &World) -> impl Iterator<Item = (At, At)> {
    trees(world).flat_map(move |one| {
        let earlier = trees(world).take_while(move |two| two.0 < one.0);
        earlier
            .filter(move |two| two.1 == one.1)
            .map(move |two| (one, two))
    })
}

/// Returns all local sessions with their servers.
pub fn locals(world: &World) -> impl Iterator<Item = (ServerId, SessionId)> {
    let running = world.ids().filter_map(|id| Some((id, world.service(id)?)));
    running.flat_map(|(id, service)| service.local_sessions().ids().map(move |s| (id, s)))
}

/// Returns the slot and the resulting path of each successful sequential create.
pub fn sequential_names(world: &World) -> impl Iterator<Item = (usize, &'static str)> {
    let requests = world.record.get().sent_requests();
    requests.filter_map(|(slot, request)| match &request.ret {
        Some(Ret::Path(path)) if path.ends_with(|c: char| c.is_ascii_digit()) => {
            Some((slot, path.as_str()))
        }
        _ => None,
    })
}

/// Returns the slot, the path with its expected version, and the result of each completed set or
/// delete that expects a version.
pub fn conditional(
    model: &Model,
    world: &World,
) -> impl Iterator<Item = (usize, (&'static str, i32), &'static Ret)> {
    let requests = world.record.get().sent_requests();
    requests.filter_map(|(slot, request)| {
        let (client, number) = of_slot(slot);
        match *model.ops(world, client).get(number)? {
            Op::Set(path, version) | Op::Delete(path, version) if version >= 0 => {
                Some((slot, (path, version), request.ret.as_ref()?))
            }
            _ => None,
        }
    })
}

/// Stands for the invariants that only a step can violate. The state alone shows nothing.
pub fn detected_by_step(_: &Model, _: &World) -> Option<String> {
    None
}

pub fn writes_linearizable(model: &Model, world: &World) -> Option<String> {
    let record = world.record.get();
    if record.is_linearizable(world.scenario) {
        return None;
    }
    let reported = record
        .sent_requests()
        .map(|(index, Request { after, ret })| {
            let (client, number) = of_slot(index);
            let what = match model.ops(world, client).get(number) {
                Some(op) => format!("{}'s {}", name(client), describe_op(op)),
                None if index == deletion(client) => {
                    let (path, _) = world.scenario.expiring[client];
                    format!("the leader's deletion of the unused {path}")
                }
                None => format!("{}'s expiry", name(client)),
            };
            let ret = match ret {
                Some(ret) => format!("returned {}", describe_ret(ret)),
                None => "no response".to_owned(),
            };
            let earlier = (0..slot(world.clients.len(), 0)).filter(|slot| after & 1 << slot != 0);
            match earlier.map(describe_slot).collect::<Vec<_>>().join(" and ") {
                earlier if earlier.is_empty() => format!("{what}: {ret}"),
                earlier => format!("{what}: {ret}, sent after the response to {earlier}"),
            }
        });
    let reported = reported.collect::<Vec<_>>().join("; ");
    Some(format!(
        "no linearization explains these responses: {reported}"
    ))
}

/// Describes the request in a slot by its number and its client.
fn describe_slot(slot: usize) -> String {
    let (client, number) = of_slot(slot);
    format!("{} of {}", number + 1, name(client))
}

fn describe_ret(ret: &Ret) -> String {
    match ret {
        Ret::Done => "done".to_owned(),
        Ret::Path(path) => path.clone(),
        Ret::Version(version) => format!("version {version}"),
        Ret::Data(data, version) => format!("[{data}] of version {version}"),
        Ret::Multi(parts) => {
            let parts: Vec<_> = parts.iter().map(describe_ret).collect();
            format!("({})", parts.join(", "))
        }
        Ret::Error(error) => format!("{error:?}"),
    }
}

/// Checks that each session's writes are committed at most once and in request order. Also checks
/// that its last read saw exactly those of its writes that were sent earlier.
pub fn requests_in_order(_: &Model, world: &World) -> Option<String> {
    for (index, client) in world.clients.iter().enumerate() {
        let mut last = 0;
        for entry in &world.log.committed {
            let session = entry.txn.session;
            let cxid = entry.txn.cxid;
            // Handshakes use negative cxids, which no client request has.
            if session != client.session || session == SessionId::default() || cxid <= 0 {
                continue;
            }
            if cxid <= last {
                let name = name(index);
                let entry = describe_entry(entry);
                return Some(format!(
                    "{entry}, which is request {cxid} of {name}, is committed after its request \
                     {last}"
                ));
            }
            last = cxid;
            if let Some((xid, seen)) = client.ghost.read
                && (cxid < xid) != (entry.zxid <= seen)
            {
                let name = name(index);
                let entry = describe_entry(entry);
                let how = if cxid < xid {
                    "does not see it, though it was sent after it"
                } else {
                    "sees it, though it was sent before it"
                };
                return Some(format!(
                    "{entry} is request {cxid} of {name}; its read, request {xid}, shows the \
                     state at {seen}: it {how}"
                ));
            }
        }
    }
    None
}

pub fn ephemerals_have_session(_: &Model, world: &World) -> Option<String> {
    trees(world).find_map(|(id, _, tree)| {
        let (path, node) = tree.walk().find(|(_, node)| {
            node.is_ephemeral() && !tree.sessions().contains_key(&node.ephemeral_owner)
        })?;
        let owner = node.ephemeral_owner;
        Some(format!(
            "server {id} has the ephemeral {path} of session {owner}, which has ended"
        ))
    })
}

pub fn local_owns_nothing(_: &Model, world: &World) -> Option<String> {
    locals(world).find_map(|(host, session)| {
        let (id, ..) = trees(world).find(|(.., tree)| {
            tree.sessions().contains_key(&session) || !tree.ephemerals(session).is_empty()
        })?;
        Some(format!(
            "session {session} is local to server {host}, but the tree of server {id} contains it \
             or one of its ephemerals"
        ))
    })
}

pub fn unused_deleted(model: &Model, world: &World) -> Option<String> {
    let mut txns = model.history(world).txns();
    txns.find_map(|txn| txn.deletion.clone()?.err())
}

pub fn tree_matches_reference(model: &Model, world: &World) -> Option<String> {
    let history = model.history(world);
    if let Some((zxid, difference)) = history
        .txns()
        .find_map(|txn| Some((txn.zxid, txn.difference.as_ref()?)))
    {
        return Some(format!("after a server applies {zxid}, {difference}"));
    }
    world.servers.iter().find_map(|server| {
        let id = server.id;
        let service = server.service()?;
        let all = [
            ("tree", (service.applied(), service.tree())),
            ("snapshot", snapshot(server)),
        ];
        for (what, (zxid, tree)) in all {
            if zxid != Zxid::ZERO && history.at(zxid).is_none_or(|txn| txn.tree != *tree) {
                return Some(format!(
                    "the {what} of server {id} is not the result of the transactions up to {zxid}"
                ));
            }
        }
        let zxid = service.mismatch()?.zxid;
        Some(format!(
            "server {id} has the correct tree, but reports a digest mismatch at {zxid}"
        ))
    })
}

/// Returns the zxid and the tree of a server's latest snapshot.
pub fn snapshot(server: &Server) -> (Zxid, &Tree) {
    let history = match &server.node {
        Node::Oracle(node) => &node.copy.history,
        Node::Zab(node) => {
            &node
                .state
                .as_ref()
                .map_or(&node.disk, |it| it.zab().storage())
                .history
        }
    };
    (history.snapshot().zxid, &history.snapshot().state)
}

pub fn handshakes_checked(model: &Model, world: &World) -> Option<String> {
    if !world.scenario.tests_handshakes {
        return None;
    }
    world.servers.iter().find_map(|server| {
        let test = || handshakes::find_error(server, &model.config(server));
        server.cache.handshake_error.get_or_init(test).clone()
    })
}

pub fn sequence_unique(_: &Model, world: &World) -> Option<String> {
    sequential_names(world).find_map(|(slot, path)| {
        let other = sequential_names(world)
            .find(|it| it.0 < slot && it.1 == path)?
            .0;
        let one = describe_slot(other);
        let two = describe_slot(slot);
        Some(format!(
            "request {one} and request {two} both created {path}"
        ))
    })
}

/// Checks that at most one write succeeds for each expected version of a znode. No scenario
/// recreates a znode whose version it checks.
pub fn conditional_once(model: &Model, world: &World) -> Option<String> {
    let all = || conditional(model, world).filter(|(.., ret)| !matches!(ret, Ret::Error(_)));
    all().find_map(|(slot, (path, version), _)| {
        let other = all().find(|it| it.0 < slot && it.1 == (path, version))?.0;
        let one = describe_slot(other);
        let two = describe_slot(slot);
        Some(format!(
            "request {one} and request {two} both expected version {version} of {path}, and both \
             succeeded"
        ))
    })
}

pub fn multi_atomic(_: &Model, world: &World) -> Option<String> {
    let atomic = world.scenario.atomic;
    let (id, zxid, tree) = trees(world).find(|(.., tree)| {
        let count = atomic.iter().filter(|path| tree.contains(path)).count();
        count != 0 && count != atomic.len()
    })?;
    let (there, missing): (Vec<&str>, Vec<&str>) =
        atomic.iter().partition(|path| tree.contains(path));
    let there = there.join(" ");
    let missing = missing.join(" ");
    Some(format!(
        "server {id} has, at {zxid}, {there} without {missing}"
    ))
}

pub fn same_tree(_: &Model, world: &World) -> Option<String> {
    let ((i, zxid, one), (j, _, two)) = pairs(world).find(|((.., one), (.., two))| one != two)?;
    let only = |(id, own, other): (ServerId, &Tree, &Tree)| {
        let mut znodes = own.walk();
        let (path, node) = znodes.find(|(path, node)| other.node(path).as_ref() != Some(node))?;
        let version = node.version;
        let mzxid = node.mzxid;
        Some(format!(
            "server {id} has {path} of version {version}, changed at {mzxid}"
        ))
    };
    let differences = [(i, one, two), (j, two, one)].into_iter().filter_map(only);
    let all = match differences.collect::<Vec<_>>() {
        all if all.is_empty() => "their sessions differ".to_owned(),
        all => all.join("; "),
    };
    Some(format!(
        "servers {j} and {i} have both applied everything up to {zxid}, and differ: {all}"
    ))
}

/// Checks that no learner has more forwarded writes in flight than its window allows.
pub fn forwarding_bounded(model: &Model, world: &World) -> Option<String> {
    world.ids().find_map(|id| {
        let (_, first, end) = world.service(id)?.forwarded_in_flight()?;
        let count = end - first;
        let window = model.actor(id, 1).config.forwarding.window_writes;
        (count > window).then(|| {
            format!("server {id} has {count} writes in flight, but its window is {window}")
        })
    })
}

/// Checks that a proposal is for no request behind closeSession, and that a server cannot mistake
/// it for the transaction of another handshake.
pub fn find_invalid(world: &World, entry: &Transaction) -> Option<(&'static str, String)> {
    let zxid = entry.zxid;
    let Txn { session, cxid, .. } = &*entry.txn;
    if is_handshake(&entry.txn) {
        let mut all = world.log.committed.iter().chain(&world.log.in_flight);
        let other = all
            .find(|it| (it.txn.session, it.txn.cxid) == (*session, *cxid))?
            .zxid;
        let how = format!("the handshakes {other} and {zxid} of {session} have the same cxid");
        return Some(("handshakes_checked", how));
    }
    let client = world.clients.iter().position(|it| it.session == *session)?;
    let earlier = world.scenario.clients[client]
        .ops
        .get(..number_of(*cxid)?.into())?;
    earlier.contains(&Op::Close).then(|| {
        let how = format!(
            "{zxid} is a request that {} sent after closeSession",
            name(client)
        );
        ("requests_in_order", how)
    })
}
