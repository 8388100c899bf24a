//! The tree as clients see it: without the znode that has the secret of the ensemble.
//!
//! Spec: `spec/5-service.md`, "Session passwords". ZooKeeper has no znode there, and programs that walk the whole tree stop at one that
//! they may not read. What it must never do: show that it is there, by a name, a number or an error.

use crate::sessions::secret;
use znode::{Node, Outcome, Stat, Tree, TxnBody, path};

/// The parent of the one that is hidden.
const PARENT: &str = "/zookeeper";

/// The znode at a path.
pub fn node<'a>(tree: &'a Tree, path: &str) -> Option<Node<'a>> {
    tree.node(path).filter(|_| path != secret::PATH)
}

/// What is told of the znode at a path.
pub fn stat(tree: &Tree, path: &str, node: &Node<'_>) -> Stat {
    shown(tree, path, node.stat())
}

/// Makes of what came of a transaction what its client may see.
pub fn amend(tree: &Tree, body: &TxnBody, outcome: &mut Outcome) {
    match (body, outcome) {
        (
            TxnBody::SetData { path, .. } | TxnBody::SetAcl { path, .. },
            Outcome::DataSet(stat) | Outcome::AclSet(stat),
        ) => *stat = shown(tree, path, *stat),
        (TxnBody::Multi(bodies), Outcome::Multi(outcomes)) => {
            let parts = bodies.iter().zip(outcomes);
            parts.for_each(|(body, outcome)| amend(tree, body, outcome));
        }
        _ => {}
    }
}

fn shown(tree: &Tree, path: &str, stat: Stat) -> Stat {
    if path != PARENT {
        return stat;
    }
    match tree.node(secret::PATH) {
        // As if it had never been created.
        Some(hidden) => Stat {
            num_children: stat.num_children - 1,
            cversion: stat.cversion.wrapping_sub(1),
            pzxid: match stat.pzxid == hidden.czxid {
                true => stat.czxid,
                false => stat.pzxid,
            },
            ..stat
        },
        None => stat,
    }
}

/// The names of the children of the znode at a path.
pub fn children(tree: &Tree, path: &str) -> Option<Vec<String>> {
    let mut names = tree.children(path)?;
    if path == PARENT {
        names.retain(|name| name != path::basename(secret::PATH));
    }
    Some(names)
}

/// The same where they lie; none if there is no such znode.
pub fn names<'a>(tree: &'a Tree, path: &str) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    let hidden = (path == PARENT).then(|| path::basename(secret::PATH).as_bytes());
    tree.names(path).filter(move |name| Some(*name) != hidden)
}

/// How many znodes are below the one at a path.
pub fn descendants(tree: &Tree, path: &str) -> Option<usize> {
    let is_above = path == "/" || path == PARENT;
    let hidden = is_above && tree.contains(secret::PATH);
    Some(tree.descendants(path)? - usize::from(hidden))
}
