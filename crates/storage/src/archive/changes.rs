//! Selects the operations that concern a subtree, and describes them as JSON.

use crate::inspect::dump::{acl_names, date, insert_data};
use keepright_data::jute;
use keepright_data::znode::{CONFIG, Lifetime, Txn, TxnBody, path};
use keepright_service::requests::visible::is_hidden;
use keepright_types::Zxid;
use serde_json::{Map, Value, json};

/// The levels of a subtree to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Only the znode itself.
    Znode,
    /// The znode and its children.
    Children,
    /// The znode and all its descendants.
    All,
}

impl Depth {
    /// Returns the name in a URL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Znode => "znode",
            Self::Children => "children",
            Self::All => "all",
        }
    }

    /// Parses the name in a URL.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Znode, Self::Children, Self::All]
            .into_iter()
            .find(|it| it.name() == name)
    }
}

/// A subtree without the hidden znodes, which store the ensemble's secret.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The path of the topmost znode.
    pub path: String,
    /// The levels below it.
    pub depth: Depth,
}

impl Scope {
    /// Creates the scope of a valid path.
    pub fn new(path: &str, depth: Depth) -> Self {
        Self {
            path: path.to_owned(),
            depth,
        }
    }

    pub(super) fn contains(&self, path: &str) -> bool {
        let is_inside = match self.depth {
            Depth::Znode => path == self.path,
            Depth::Children => path == self.path || path::parent(path) == Some(&self.path),
            Depth::All => is_within(path, &self.path),
        };
        is_inside && !is_hidden(path)
    }

    /// Returns whether `path` is in the subtree, or is one of its ancestors.
    pub(super) fn needs(&self, path: &str) -> bool {
        self.contains(path) || is_within(&self.path, path) && !is_hidden(path)
    }

    /// Returns the part of a transaction that the subtree and its ancestors depend on.
    pub(super) fn restrict(&self, body: &TxnBody) -> Option<TxnBody> {
        if let TxnBody::Multi(bodies) = body {
            let parts = bodies.iter().filter_map(|it| self.restrict(it));
            return Some(TxnBody::Multi(parts.collect()));
        }
        target(body)
            .is_none_or(|path| self.needs(path))
            .then(|| body.clone())
    }

    /// Describes a transaction with its changes in the subtree, unless it has none.
    pub fn describe(&self, zxid: Zxid, txn: &Txn) -> Option<Value> {
        let changes = self.changes(&txn.body);
        (!changes.is_empty()).then(|| {
            json!({
                "zxid": format!("{:#x}", zxid.0),
                "time": date(txn.time),
                "session": txn.session.to_string(),
                "changes": changes,
            })
        })
    }

    fn changes(&self, body: &TxnBody) -> Vec<Value> {
        match body {
            TxnBody::Multi(bodies) => bodies.iter().flat_map(|it| self.changes(it)).collect(),
            TxnBody::CloseSession { ephemerals } => {
                let paths = ephemerals.iter().filter(|path| self.contains(path));
                let deletions = paths.map(|path| json!({"operation": "delete", "path": path}));
                let rest = jute::txnlog::may_omit_ephemerals(ephemerals)
                    .then(|| json!({"operation": "closeSession", "path": self.path}));
                deletions.chain(rest).collect()
            }
            _ => {
                let path = target(body).filter(|path| self.contains(path));
                Vec::from_iter(path.map(|path| change(path, body)))
            }
        }
    }
}

/// Returns whether `path` is `top` or one of its descendants.
fn is_within(path: &str, top: &str) -> bool {
    let rest = path.strip_prefix(top);
    top == "/" || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the path of an operation that changes exactly one znode.
fn target(body: &TxnBody) -> Option<&str> {
    match body {
        TxnBody::Create { path, .. }
        | TxnBody::Delete { path }
        | TxnBody::SetData { path, .. }
        | TxnBody::SetAcl { path, .. } => Some(path),
        TxnBody::Reconfigure { .. } => Some(CONFIG),
        TxnBody::Activate
        | TxnBody::Check { .. }
        | TxnBody::CreateSession { .. }
        | TxnBody::CloseSession { .. }
        | TxnBody::Error(_)
        | TxnBody::Noop
        | TxnBody::Multi(_)
        | TxnBody::FailedMulti(_) => None,
    }
}

/// Describes an operation whose [`target`] is `path`.
fn change(path: &str, body: &TxnBody) -> Value {
    let mut fields = Map::new();
    if let TxnBody::Create { data, .. }
    | TxnBody::SetData { data, .. }
    | TxnBody::Reconfigure { data } = body
    {
        insert_data(&mut fields, data);
    }
    let mut change = Value::from(fields);
    if let TxnBody::Create { acl, .. } | TxnBody::SetAcl { acl, .. } = body {
        change["acl"] = acl_names(acl);
    }
    if let TxnBody::SetData { version, .. } | TxnBody::SetAcl { version, .. } = body {
        change["version"] = json!(version);
    }
    if let TxnBody::Create { lifetime, .. } = body {
        change["kind"] = Value::from(match lifetime {
            Lifetime::Persistent => "persistent",
            Lifetime::Ephemeral => "ephemeral",
            Lifetime::Container => "container",
            Lifetime::Ttl(ttl) => {
                change["ttl_ms"] = ttl.ms().into();
                "ttl"
            }
        });
    }
    change["path"] = path.into();
    change["operation"] = Value::from(match body {
        TxnBody::Create { .. } => "create",
        TxnBody::Delete { .. } => "delete",
        TxnBody::SetAcl { .. } => "setAcl",
        _ => "setData",
    });
    change
}
