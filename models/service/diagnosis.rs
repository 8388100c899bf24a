//! Explains a violated invariant by naming the clients, servers and values involved.
//!
//! Each invariant on states has an explanation function, here or in `convergence.rs`, which must
//! agree with its predicate. Violations that a client detects in a message are explained by
//! processing that message again.
//!
//! Spec: `spec/invariants.toml`.

use super::explain::{describe_entry, describe_op, name};
use super::invariants::{
    conditional, fits, knows_nothing_of, number, own_entries, owner_is_gone, pairs,
    sequential_names, trees,
};
use super::record::{Request, SLOTS};
use super::reference::Ret;
use super::state::World;
use super::{Action, Model};
use std::collections::BTreeMap;
use types::ServerId;
use znode::{SessionId, Tree};

/// The explanation for invariants that only a received message can violate. The state alone shows
/// nothing.
pub fn detected_on_receipt(_: &Model, _: &World) -> Option<String> {
    None
}

pub fn writes_linearizable(model: &Model, world: &World) -> Option<String> {
    let record = world.record.get();
    if record.is_linearizable(model.scenario()) {
        return None;
    }
    let reported = record.sent_requests().map(|(index, request)| {
        let Request { after, ret } = request;
        let (client, number) = of_slot(index);
        let op = model.scenario().clients[client].ops.get(number);
        let op = op.map_or_else(|| "expiry".to_owned(), describe_op);
        let ret = match ret {
            Some(ret) => format!("returned {}", describe_ret(ret)),
            None => "no response".to_owned(),
        };
        let earlier = (0..usize::from(SLOTS) * world.clients.len())
            .filter(|earlier| after & 1 << earlier != 0)
            .map(|earlier| {
                let (client, number) = of_slot(earlier);
                format!("{} of {}", number + 1, name(client))
            });
        let earlier: Vec<_> = earlier.collect();
        let after = if earlier.is_empty() {
            String::new()
        } else {
            format!(", sent after the response to {}", earlier.join(" and "))
        };
        format!("{}'s {op}: {ret}{after}", name(client))
    });
    let reported: Vec<_> = reported.collect();
    Some(format!(
        "no linearization explains these responses: {}",
        reported.join("; ")
    ))
}

/// Converts a slot of the request log to the index of a client and of its request.
fn of_slot(index: usize) -> (usize, usize) {
    (index / usize::from(SLOTS), index % usize::from(SLOTS))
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

pub fn requests_in_order(_: &Model, world: &World) -> Option<String> {
    world.clients.iter().enumerate().find_map(|(index, client)| {
        let mut last = 0;
        own_entries(world, client.get()).find_map(|entry| {
            let cxid = entry.txn.cxid;
            let before = std::mem::replace(&mut last, cxid);
            let (name, entry_is) = (name(index), describe_entry(entry));
            if cxid <= before {
                return Some(format!(
                    "{entry_is}, which is request {cxid} of {name}, is committed after its request {before}"
                ));
            }
            let read = client.ghost.read.filter(|read| !fits(entry, *read))?;
            let (xid, seen) = read;
            let how = if cxid < xid {
"does not see it, though it was sent after it"
} else {
"sees it, though it was sent before it"
};
            Some(format!(
                "{entry_is} is request {cxid} of {name}; its read, request {xid}, shows the state at \
                 {seen}: it {how}"
            ))
        })
    })
}

pub fn ephemerals_have_session(_: &Model, world: &World) -> Option<String> {
    let mut all = trees(world);
    all.find_map(|(id, _, tree)| {
        let (path, node) = tree.walk().find(|(_, node)| owner_is_gone(tree, node))?;
        let owner = node.ephemeral_owner;
        Some(format!(
            "server {id} has the ephemeral {path} of session {owner}, which has ended"
        ))
    })
}

/// Returns all local sessions with their servers.
pub fn locals(world: &World) -> impl Iterator<Item = (ServerId, SessionId)> {
    world.ids().flat_map(|id| {
        let service = world.server(id).get().service.as_ref();
        let sessions = service.map(|service| service.local_sessions().ids());
        sessions
            .into_iter()
            .flatten()
            .map(move |session| (id, session))
    })
}

pub fn local_owns_nothing(_: &Model, world: &World) -> Option<String> {
    locals(world).find_map(|(host, session)| {
        let (id, ..) = trees(world).find(|(.., tree)| !knows_nothing_of(tree, session))?;
        Some(format!(
            "session {session} is local to server {host}, but the tree of server {id} contains it or one of its ephemerals"
        ))
    })
}

pub fn unused_deleted(model: &Model, world: &World) -> Option<String> {
    let mut deletions = model.history(world.log).deletions();
    deletions.find_map(|deletion| deletion.clone().err())
}

pub fn sequence_unique(_: &Model, world: &World) -> Option<String> {
    let mut reported: BTreeMap<&str, String> = BTreeMap::new();
    let mut all = sequential_names(world).into_iter();
    all.find_map(|(index, path)| {
        let (client, number) = of_slot(index);
        let who = format!("request {} of {}", number + 1, name(client));
        let other = reported.insert(path, who.clone())?;
        Some(format!("{other} and {who} both created {path}"))
    })
}

pub fn conditional_once(model: &Model, world: &World) -> Option<String> {
    let mut had: BTreeMap<(&str, i32), String> = BTreeMap::new();
    let mut all = conditional(model, world).filter(|(_, _, ret)| !matches!(ret, Ret::Error(_)));
    all.find_map(|(index, (path, version), _)| {
        let (client, number) = of_slot(index);
        let who = format!("request {} of {}", number + 1, name(client));
        let other = had.insert((path, version), who.clone())?;
        Some(format!(
            "{other} and {who} both expected version {version} of {path}, and both succeeded"
        ))
    })
}

pub fn multi_atomic(model: &Model, world: &World) -> Option<String> {
    let atomic = model.scenario().atomic;
    let mut all = trees(world);
    all.find_map(|(id, zxid, tree)| {
        let (there, missing): (Vec<&str>, Vec<&str>) =
            atomic.iter().partition(|path| tree.contains(path));
        let half = !there.is_empty() && !missing.is_empty();
        half.then(|| {
            let (there, missing) = (there.join(" "), missing.join(" "));
            format!("server {id} has, at {zxid}, {there} without {missing}")
        })
    })
}

pub fn same_tree(_: &Model, world: &World) -> Option<String> {
    let ((i, zxid, one), (j, _, two)) = pairs(world).find(|((.., one), (.., two))| one != two)?;
    let only = |id: ServerId, one: &Tree, two: &Tree| {
        let own = one
            .walk()
            .find(|(path, node)| two.node(path).as_ref() != Some(node))?;
        let (path, node) = own;
        let version = node.stat().version;
        let mzxid = node.stat().mzxid;
        Some(format!(
            "server {id} has {path} of version {version}, changed at {mzxid}"
        ))
    };
    let all: Vec<_> = [only(i, one, two), only(j, two, one)]
        .into_iter()
        .flatten()
        .collect();
    let all = if all.is_empty() {
        "their sessions differ".to_owned()
    } else {
        all.join("; ")
    };
    Some(format!(
        "servers {j} and {i} have both applied everything up to {zxid}, and differ: {all}"
    ))
}

impl Model {
    /// Explains how a received message violated `invariant`. Returns `None` if no message did.
    pub(super) fn explain_violation(
        &self,
        invariant: &str,
        step: Option<(&World, &Action)>,
        world: &World,
    ) -> Option<String> {
        if world.record.broken & 1 << number(invariant) == 0 {
            return None;
        }
        let reported = step.map(|(before, action)| self.violations(before, *action));
        let mut reported = reported.into_iter().flatten();
        let received = reported.find_map(|(broken, how)| (broken == invariant).then_some(how));
        received.or_else(|| Some("an earlier step violated it".to_owned()))
    }
}
