//! Describes znodes, sessions and watches as JSON, as far as the ACLs allow.
//!
//! A list contains a path only if the user could reach it from the root and read it. This is
//! stricter than getChildren, which also returns the names of unreadable children. Every list has a
//! maximum length.
//!
//! Spec: `spec/server/monitoring.md`.

use super::Rejection;
use crate::admin::monitoring::overview::SessionConnection;
use crate::admin::monitoring::status::Status;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hyper::StatusCode;
use keepright_data::znode::{ErrorCode, Identities, Lifetime, Node, SessionId, path};
use keepright_service::requests::visible;
use keepright_service::watches::WatchKind;
use keepright_storage::inspect::dump::{acl_names, insert_stat};
use serde_json::{Map, Value, json};
use stateright::actor::Id;
use std::collections::BTreeMap;
use std::iter::successors;

/// The maximum number of entries in a list.
const MAX_ENTRIES: usize = 200;
/// The length at which the data of a znode is truncated.
const MAX_DATA_BYTES: usize = 64 << 10;

/// The state of a server, and the identities of the user who reads it.
pub(super) struct Contents {
    pub(super) status: Status,
    pub(super) connections: BTreeMap<Id, SessionConnection>,
    pub(super) auth: Identities,
}

impl Contents {
    /// Describes a znode, and those of its children whose names sort after `after`.
    pub(super) fn znode(&self, at: &str, after: &str) -> Result<Value, Rejection> {
        path::validate(at).map_err(|error| {
            Rejection::new(StatusCode::BAD_REQUEST, format!("Invalid path: {error}."))
        })?;
        let tree = &self.status.tree;
        let node = self.readable(at).map_err(|code| match code {
            ErrorCode::NoAuth => Rejection::new(
                StatusCode::FORBIDDEN,
                format!("You may not read {at}. Sign in as a user whom its ACL allows."),
            ),
            _ => Rejection::new(StatusCode::NOT_FOUND, format!("{at} does not exist.")),
        })?;
        let mut stat = Map::new();
        insert_stat(&mut stat, &visible::stat(tree, at, &node));
        let children = visible::names(tree, at).filter(|name| *name > after.as_bytes());
        let children = children.map(|name| {
            let name = String::from_utf8_lossy(name);
            let child_path = path::join(at, &name);
            let child = self.readable(&child_path).ok()?;
            let count = visible::stat(tree, &child_path, &child).num_children;
            Some(json!({"name": name, "kind": kind(&child), "num_children": count}))
        });
        let mut json = json!({
            "server_id": self.status.quorum.sid.0,
            "zxid": format!("{:#x}", self.status.stats.applied.0),
            "path": at,
            "kind": kind(&node),
            "stat": stat,
            "acl": acl_names(&visible::acl(&node, &self.auth)),
            "data": data(&node),
            "children": list(children),
            "watches": list(self.watches_on(at).map(Some)),
        });
        if let Lifetime::Ttl(ttl) = Lifetime::of(node.numbers.ephemeral_owner) {
            json["ttl_ms"] = ttl.ms().into();
        }
        Ok(json)
    }

    /// Lists the sessions whose ids are above `after`: those of the whole ensemble, and the local
    /// sessions of this server.
    pub(super) fn sessions(&self, after: &str) -> Result<Value, Rejection> {
        let after = (!after.is_empty()).then(|| session_id(after)).transpose()?;
        let all = self.all_sessions();
        let total = all.len();
        let later = all.into_iter().filter(|(id, _)| Some(*id) > after);
        Ok(json!({"total": total, "sessions": list(later.map(|(_, json)| Some(json)))}))
    }

    /// Describes a session with its ephemeral znodes and its watches on this server.
    pub(super) fn session(&self, id: &str) -> Result<Value, Rejection> {
        let id = session_id(id)?;
        let mut json = self.all_sessions().remove(&id).ok_or_else(|| {
            Rejection::new(StatusCode::NOT_FOUND, format!("There is no session {id}."))
        })?;
        let ephemerals = self.status.tree.ephemerals(id).into_iter();
        json["ephemerals"] = list(ephemerals.map(|at| self.may_list(&at).then(|| at.into())));
        let own = self.watches().filter(|(.., session)| *session == id);
        json["watches"] = list(own.map(|(at, kind, _)| {
            let describe = || json!({"path": at, "kind": watch_name(kind)});
            self.may_list(at).then(describe)
        }));
        Ok(json)
    }

    fn all_sessions(&self) -> BTreeMap<SessionId, Value> {
        let entry = |id: SessionId, timeout_ms: i32, address: Option<String>| {
            let json = json!({"id": id.to_string(), "timeout_ms": timeout_ms, "address": address});
            (id, json)
        };
        let global = self.status.tree.sessions().iter();
        let global = global.map(|(id, timeout_ms)| entry(*id, *timeout_ms, None));
        let connected = self.connections.values();
        let connected =
            connected.map(|own| entry(own.session, own.timeout_ms, Some(own.address.to_string())));
        let mut all = BTreeMap::from_iter(global);
        all.extend(connected);
        all
    }

    fn readable(&self, at: &str) -> Result<Node<'_>, ErrorCode> {
        visible::readable(&self.status.tree, &self.auth, at)
    }

    /// Returns whether the user may read `at` and all its ancestors, as far as they exist.
    fn may_list(&self, at: &str) -> bool {
        // The server accepts watches on invalid paths, which have no ancestors to check.
        let mut ancestors = successors(Some(at), |at| path::parent(at));
        path::validate(at).is_ok()
            && ancestors.all(|at| !matches!(self.readable(at), Err(ErrorCode::NoAuth)))
    }

    fn watches(&self) -> impl Iterator<Item = (&str, WatchKind, SessionId)> {
        let all = self.status.watches.iter_with_kinds();
        all.filter_map(|(at, kind, id)| Some((at, kind, self.connections.get(&id)?.session)))
    }

    /// Describes the watches that a change of the znode can fire, including the recursive watches
    /// on its ancestors.
    fn watches_on(&self, at: &str) -> impl Iterator<Item = Value> {
        let ancestors = Vec::from_iter(successors(Some(at), |at| path::parent(at)));
        let matching = self.watches().filter(move |(watched, kind, _)| {
            *watched == at || (*kind == WatchKind::Recursive && ancestors.contains(watched))
        });
        matching.map(|(watched, kind, session)| {
            json!({"path": watched, "kind": watch_name(kind), "session": session.to_string()})
        })
    }
}

/// Returns the first [`MAX_ENTRIES`] entries, the number of hidden entries (`None`) among them, and
/// whether more entries follow.
fn list(mut entries: impl Iterator<Item = Option<Value>>) -> Value {
    let mut shown = Vec::new();
    let mut hidden = 0_usize;
    while shown.len() < MAX_ENTRIES
        && let Some(entry) = entries.next()
    {
        hidden += usize::from(entry.is_none());
        shown.extend(entry);
    }
    let more = shown.len() == MAX_ENTRIES && entries.next().is_some();
    json!({"entries": shown, "hidden": hidden, "more": more})
}

/// Returns the length of a znode's data, and its first bytes. The bytes are null for null data.
fn data(node: &Node<'_>) -> Value {
    let bytes = node.data.bytes();
    let shown = &bytes[..bytes.len().min(MAX_DATA_BYTES)];
    let encoded = (!node.data.is_null()).then(|| BASE64_STANDARD.encode(shown));
    json!({"length": bytes.len(), "base64": encoded})
}

fn kind(node: &Node<'_>) -> &'static str {
    match Lifetime::of(node.numbers.ephemeral_owner) {
        Lifetime::Persistent => "persistent",
        Lifetime::Ephemeral => "ephemeral",
        Lifetime::Container => "container",
        Lifetime::Ttl(_) => "TTL",
    }
}

fn watch_name(kind: WatchKind) -> &'static str {
    match kind {
        WatchKind::Data => "data",
        WatchKind::Children => "children",
        WatchKind::Contents => "children and their data",
        WatchKind::Persistent => "persistent",
        WatchKind::Recursive => "persistent recursive",
    }
}

fn session_id(text: &str) -> Result<SessionId, Rejection> {
    let id = u64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(|_| {
        let reason = "A session id is a hexadecimal number, such as 0x1f.";
        Rejection::new(StatusCode::BAD_REQUEST, reason)
    })?;
    Ok(SessionId(id.cast_signed()))
}
