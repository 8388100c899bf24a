//! Copies of a subtree, and the differences between them.

pub mod live;

use keepright_data::znode::{AclList, Data, Lifetime, Node, Stat, Tree, path};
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
    /// The version of the data.
    pub version: i32,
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

/// Returns the changes that turn `from` into `to`: the deletions with children first, and then the
/// others depth first.
pub fn changes<'a>(from: &'a Subtree, to: &'a Subtree) -> Vec<Change<'a>> {
    // No request changes the kind of a znode, so it was created again, with its descendants.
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
                Lifetime::Ephemeral => {
                    write!(f, " (ephemeral of session {})", znode.stat.ephemeral_owner)
                }
                lifetime => write!(f, " ({})", kind_name(lifetime)),
            },
        }
    }
}
