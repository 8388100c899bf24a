//! Copies of a subtree, and the differences between them.
//!
//! `undo` and `import` both build the subtree that they want, compare it with the present one, and
//! [apply](apply::apply) the differences. `diff` only prints them.

pub mod apply;
pub mod live;
pub mod predict;

use keepright_wire::znode::{AclList, Data, Lifetime, Node, Stat, Tree, path};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The subtree that the servers manage themselves.
pub const RESERVED: &str = "/zookeeper";

/// Znodes by their full paths. A parent sorts before its children.
pub type Subtree = BTreeMap<String, Znode>;

/// The copy of one znode.
#[derive(Clone, Debug)]
pub struct Znode {
    pub data: Data,
    pub acl: AclList,
    pub lifetime: Lifetime,
    /// The number of the next sequential child.
    pub sequence: i32,
    /// The version of the data. A change makes it at least this high.
    pub version: i32,
    /// The version of the ACL. A new znode, or a new ACL, makes it at least this high.
    pub acl_version: i32,
    /// The stat when the copy was made. It reveals concurrent changes, and is never restored.
    pub stat: Stat,
}

impl From<Node<'_>> for Znode {
    fn from(node: Node<'_>) -> Self {
        Self {
            data: node.data.into(),
            acl: node.acl.clone(),
            lifetime: node.lifetime(),
            sequence: node.cversion,
            version: node.version,
            acl_version: node.aversion,
            stat: node.stat(),
        }
    }
}

/// Copies the znodes of `tree` that [belong to](belongs_to) `root`.
pub fn copy(tree: &Tree, root: &str) -> Subtree {
    let inside = tree.walk().filter(|(at, _)| belongs_to(at, root));
    inside.map(|(at, node)| (at, node.into())).collect()
}

/// Returns whether `at` is `root` or a descendant. [`RESERVED`] does not belong to `/`.
pub fn belongs_to(at: &str, root: &str) -> bool {
    if root == "/" {
        return !belongs_to(at, RESERVED);
    }
    let rest = at.strip_prefix(root);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Iterates over the parent of `at`, its parent, and so on.
pub fn ancestors(at: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(path::parent(at), |at| path::parent(at))
}

/// The difference of one znode between two subtrees.
#[derive(Clone, Copy)]
pub struct Change<'a> {
    pub path: &'a str,
    pub action: Action<'a>,
}

#[derive(Clone, Copy)]
pub enum Action<'a> {
    Delete { old: &'a Znode },
    Create { new: &'a Znode },
    Update { old: &'a Znode, new: &'a Znode },
}

/// Returns the changes that turn `from` into `to`, in an order in which they can be applied: the
/// deletions with children first, the updates that free space in a quota, and then the others depth
/// first. No change lowers a counter.
pub fn changes<'a>(from: &'a Subtree, to: &'a Subtree) -> Vec<Change<'a>> {
    // No request changes the kind of a znode, so it is created again, with its descendants.
    let mut deleted = BTreeSet::new();
    for (at, old) in from {
        if to.get(at).is_none_or(|new| new.lifetime != old.lifetime)
            || path::parent(at).is_some_and(|parent| deleted.contains(parent))
        {
            deleted.insert(at.as_str());
        }
    }
    let mut changes = Vec::new();
    for &path in deleted.iter().rev() {
        let action = Action::Delete { old: &from[path] };
        changes.push(Change { path, action });
    }
    for (path, new) in to {
        let action = match from.get(path).filter(|_| !deleted.contains(path.as_str())) {
            None => Action::Create { new },
            Some(old) if differences(old, new).is_empty() => continue,
            Some(old) => Action::Update { old, new },
        };
        changes.push(Change { path, action });
    }
    changes[deleted.len()..].sort_by(|one, other| one.path.split('/').cmp(other.path.split('/')));
    let shrinks = |it: &Change| matches!(it.action, Action::Update { old, new } if new.data.len() < old.data.len());
    changes[deleted.len()..].sort_by_key(|it| !shrinks(it));
    changes
}

/// Returns the names of the fields that an update changes.
fn differences(old: &Znode, new: &Znode) -> Vec<&'static str> {
    let fields = [
        (old.data != new.data).then_some("data"),
        (old.acl != new.acl).then_some("acl"),
        (old.sequence < new.sequence).then_some("sequence"),
        (old.version < new.version && old.data == new.data).then_some("version"),
    ];
    fields.into_iter().flatten().collect()
}

/// Returns the name of a kind of znode.
pub fn kind_name(lifetime: Lifetime) -> &'static str {
    match lifetime {
        Lifetime::Persistent => "persistent",
        Lifetime::Ephemeral => "ephemeral",
        Lifetime::Container => "container",
        Lifetime::Ttl(_) => "ttl",
    }
}

impl Action<'_> {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Delete { .. } => "delete",
            Self::Create { .. } => "create",
            Self::Update { .. } => "update",
        }
    }
}

/// Shows no data, because that may be secret.
impl fmt::Display for Change<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.action.name(), self.path)?;
        match self.action {
            Action::Update { old, new } => write!(f, " ({})", differences(old, new).join(", ")),
            Action::Delete { old: znode } | Action::Create { new: znode } => match znode.lifetime {
                Lifetime::Persistent => Ok(()),
                lifetime => write!(f, " ({})", kind_name(lifetime)),
            },
        }
    }
}
