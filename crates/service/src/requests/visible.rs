//! The tree as clients see it, without the znodes that store the ensemble's secret and the age
//! checkpoint.
//!
//! ZooKeeper has no such znodes, and tools that walk the whole tree stop at a znode that they may
//! not read. The functions here therefore hide them from listings, counts and stats.
//!
//! Spec: `spec/service/service.md`.

use keepright_data::znode::{
    Acl, ErrorCode, Identities, Node, Outcome, Perms, Stat, Tree, TxnBody, acl, path,
};

/// The path of the hidden znode that stores the ensemble's secret.
pub const SECRET_PATH: &str = "/zookeeper/keepright";
/// The path of the hidden znode that stores the age checkpoint.
pub const CHECKPOINT_PATH: &str = "/zookeeper/keepright/ages";
/// The parent of the hidden subtree.
const PARENT: &str = "/zookeeper";
/// The hidden znodes. The first is the parent of the second.
const HIDDEN: [&str; 2] = [SECRET_PATH, CHECKPOINT_PATH];

/// Returns whether clients cannot see the znode at `path`.
pub fn is_hidden(path: &str) -> bool {
    HIDDEN.contains(&path)
}

/// Returns the znode at `path`, unless it is hidden.
pub fn node<'a>(tree: &'a Tree, path: &str) -> Option<Node<'a>> {
    tree.node(path).filter(|_| !is_hidden(path))
}

/// Returns the visible znode at `path` if a client with the identities `auth` may read it.
///
/// # Errors
/// Returns `NoNode` or `NoAuth`.
pub fn readable<'a>(tree: &'a Tree, auth: &Identities, path: &str) -> Result<Node<'a>, ErrorCode> {
    let node = node(tree, path).ok_or(ErrorCode::NoNode)?;
    permit(&node, Perms::READ, auth).map(|()| node)
}

/// Checks that one of the identities `auth` has `perms` on the znode.
///
/// # Errors
/// Returns `NoAuth` if none has.
pub fn permit(node: &Node<'_>, perms: Perms, auth: &Identities) -> Result<(), ErrorCode> {
    let permits = acl::permits(node.acl, perms, auth);
    permits.then_some(()).ok_or(ErrorCode::NoAuth)
}

/// Returns the ACL that a client with the identities `auth` sees. Without the ADMIN permission, the
/// password hashes are replaced by `x`.
pub fn acl(node: &Node<'_>, auth: &Identities) -> Vec<Acl> {
    let mut list = node.acl.to_vec();
    if !acl::permits(node.acl, Perms::ADMIN, auth) {
        for entry in list.iter_mut().filter(|entry| entry.who.scheme == "digest") {
            let user = entry.who.id.split(':').next().unwrap_or_default();
            entry.who.id = format!("{user}:x");
        }
    }
    list
}

/// Returns the stat that clients see for the znode at `path`.
pub fn stat(tree: &Tree, path: &str, node: &Node<'_>) -> Stat {
    shown(tree, path, node.stat())
}

/// Adjusts the stats in a transaction's outcome so that they do not reveal the hidden znode.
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
    let Some(hidden) = (path == PARENT).then(|| tree.node(SECRET_PATH)).flatten() else {
        return stat;
    };
    // Report the stat as if the hidden znode had never been created.
    let was_last = stat.pzxid == hidden.czxid;
    Stat {
        num_children: stat.num_children - 1,
        cversion: stat.cversion.wrapping_sub(1),
        pzxid: if was_last { stat.czxid } else { stat.pzxid },
        ..stat
    }
}

/// Returns the names of the visible children of `path`.
pub fn children(tree: &Tree, path: &str) -> Option<Vec<String>> {
    let mut names = tree.children(path)?;
    if path == PARENT {
        names.retain(|name| name != path::basename(SECRET_PATH));
    }
    Some(names)
}

/// Iterates over the same names without copying them. Yields nothing if the znode does not exist.
pub fn names<'a>(tree: &'a Tree, path: &str) -> impl Iterator<Item = &'a [u8]> + use<'a> {
    tree.names(path).filter(is_shown_below(path))
}

/// Like [`names`], but starts at the name `first`.
pub fn names_from<'a>(tree: &'a Tree, path: &str, first: &[u8]) -> impl Iterator<Item = &'a [u8]> {
    tree.names_from(path, first).filter(is_shown_below(path))
}

fn is_shown_below(path: &str) -> impl Fn(&&[u8]) -> bool + use<> {
    let hidden = (path == PARENT).then(|| path::basename(SECRET_PATH).as_bytes());
    move |name| Some(*name) != hidden
}

/// Returns the number of visible descendants of `path`.
pub fn descendants(tree: &Tree, path: &str) -> Option<usize> {
    let is_above = path == "/" || path == PARENT;
    let hidden = HIDDEN
        .iter()
        .filter(|hidden| is_above && tree.contains(hidden));
    Some(tree.descendants(path)? - hidden.count())
}
