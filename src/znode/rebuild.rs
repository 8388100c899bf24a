//! How a tree comes to be from its parts: a snapshot of the disk, or one that another server sent.
//!
//! Spec: `spec/6-server.md`, "Snapshots". What it must never do: make a tree that transactions could
//! not have made, such as a znode without a parent, whatever the parts say.

use super::beside::Beside;
use super::node::Node;
use super::nodes::{self, Nodes};
use super::packed::Znode;
use super::{SessionId, Tree, path};
use thiserror::Error;
use types::Zxid;

/// Why parts do not make a tree.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BuildError {
    /// Not the root, and not a parent's path, a slash and a name.
    #[error("{0:?} is not the path of a znode")]
    Path(String),
    /// There is no znode above another one.
    #[error("there is no znode {0:?}, and there are znodes below it")]
    Orphan(String),
    /// A path comes twice.
    #[error("the znode {0:?} comes twice")]
    Twice(String),
    /// There is no znode at `/`.
    #[error("there is no root znode")]
    NoRoot,
}

/// Makes a [`Tree`] of sessions and znodes.
#[derive(Debug)]
pub struct TreeBuilder {
    /// With all but the znodes.
    tree: Tree,
    nodes: Vec<(u64, Znode)>,
    /// Those that came one after the other: most often all that a parent has.
    siblings: Vec<Siblings>,
    /// What the last znode and those above it share with their siblings, which come after all that is below them.
    above: Vec<Beside>,
}

/// Some children of one parent.
#[derive(Debug)]
struct Siblings {
    /// What their paths begin with: up to the last slash.
    prefix: String,
    /// The least hash that they can have.
    below: u64,
    count: u32,
}

impl Siblings {
    /// Those of this znode, unless it is the root. `None` if that is no path.
    fn of(path: &str) -> Option<Self> {
        // `//name` would count as a child of the root, which does not list it.
        let is_path = |(parent, name): &(&str, &str)| *parent != "/" && !name.is_empty();
        let (parent, _) = path.rsplit_once('/').filter(is_path)?;
        Some(Self {
            prefix: format!("{parent}/"),
            below: nodes::below(path::parent(path)?),
            count: 0,
        })
    }

    fn parent(&self) -> &str {
        match self.prefix.strip_suffix('/') {
            Some(parent) if !parent.is_empty() => parent,
            Some(_) | None => "/",
        }
    }

    /// Counts this znode and says its hash, if it is one of them.
    fn count(&mut self, path: &str) -> Option<u64> {
        let name = path.strip_prefix(&*self.prefix)?;
        let is_one = !name.is_empty() && !name.contains('/');
        self.count += u32::from(is_one);
        is_one.then(|| nodes::hash_below(self.below, name))
    }
}

impl TreeBuilder {
    /// The parts of the tree whose last transaction is at `last_zxid`.
    pub fn new(last_zxid: Zxid) -> Self {
        let mut tree = Tree::bare();
        tree.last_zxid = last_zxid;
        Self {
            tree,
            nodes: Vec::new(),
            siblings: Vec::new(),
            above: Vec::new(),
        }
    }

    /// Makes room for so many znodes more.
    pub fn reserve(&mut self, znodes: usize) {
        self.nodes.reserve_exact(znodes);
    }

    /// Adds an open session and its timeout in milliseconds.
    pub fn session(&mut self, session: SessionId, timeout_ms: i32) {
        self.tree.sessions.insert(session, timeout_ms);
    }

    /// Adds a znode. Its number of children is found by counting.
    ///
    /// # Errors
    /// If the path is none.
    pub fn node(&mut self, path: &str, mut node: Node<'_>) -> Result<(), BuildError> {
        let last = self.siblings.last_mut();
        let hash = match last.and_then(|siblings| siblings.count(path)) {
            Some(hash) => hash,
            None if path == "/" => nodes::hash(path),
            None => {
                let siblings = Siblings::of(path).map(|mut new| (new.count(path), new));
                let Some((Some(hash), siblings)) = siblings else {
                    return Err(BuildError::Path(path.to_owned()));
                };
                self.siblings.push(siblings);
                hash
            }
        };
        node.num_children = 0;
        let (prefix, _) = path::prefix_and_name(path);
        let above = self
            .above
            .partition_point(|beside| beside.prefix().len() < prefix.len());
        let shared = self
            .above
            .drain(above..)
            .next()
            .filter(|beside| beside.is_for(prefix, node.acl));
        let znode = self.tree.register(path, &node, shared);
        self.above.push(znode.beside().clone());
        self.nodes.push((hash, znode));
        Ok(())
    }

    /// Brings the znodes in the order of the tree. [`Self::finish`] would do that, too, but may have many parts to bring in order, which
    /// several threads have filled.
    pub fn sort(&mut self) {
        self.nodes.sort_unstable_by_key(|(hash, _)| *hash);
    }

    /// Adds the znodes of others.
    pub fn add(&mut self, parts: Vec<Self>) {
        self.reserve(parts.iter().map(|part| part.nodes.len()).sum());
        for part in parts {
            self.tree.count_in(part.tree);
            self.nodes.extend(part.nodes);
            self.siblings.extend(part.siblings);
        }
    }

    /// The tree of all parts.
    ///
    /// # Errors
    /// If znodes come twice, or have no parent.
    pub fn finish(self) -> Result<Tree, BuildError> {
        let mut tree = self.tree;
        tree.nodes = Nodes::of(self.nodes).map_err(BuildError::Twice)?;
        for siblings in self.siblings {
            let parent = siblings.parent();
            let counted = tree.edit(parent, |parent| parent.num_children += siblings.count);
            counted.ok_or_else(|| BuildError::Orphan(parent.to_owned()))?;
        }
        match tree.contains("/") {
            true => Ok(tree),
            false => Err(BuildError::NoRoot),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_with_an_empty_name_in_it_makes_no_tree() {
        for path in ["//a", "/b/", "/b//a", "//b/a"] {
            let mut builder = TreeBuilder::new(Zxid::ZERO);
            let mut all = ["/", "/b", path].into_iter();
            let added = all.try_for_each(|path| builder.node(path, Node::initial()));
            assert!(added.and_then(|()| builder.finish()).is_err(), "{path}");
        }
    }
}
