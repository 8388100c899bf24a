//! How a tree comes to be from its parts: a snapshot of the disk, or one that another server sent.
//!
//! Spec: `spec/6-server.md`, "Snapshots". What it must never do: make a tree that transactions could
//! not have made, such as a znode without a parent, whatever the parts say.

use super::family::{Family, Key};
use super::index::Item;
use super::node::Node;
use super::nodes::Nodes;
use super::packed::{Packed, Znode};
use super::page::{Filler, Page, Pages};
use super::{AclList, SessionId, Tree, path};
use std::cmp::Ordering;
use std::fmt;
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

/// Makes a [`Tree`] of sessions and znodes. They may come in any order. In that of [`Tree::walk`] each is written once, into its page.
pub struct TreeBuilder {
    /// With all but the znodes.
    tree: Tree,
    /// The siblings of the last znode and of those above it: more of them come after all that is below them.
    open: Vec<Open>,
    runs: Vec<Run>,
    /// The ACL of the last znodes, and how many of them the tree has not counted among its users.
    acl: Option<(AclList, u64)>,
}

/// Some children of one parent, and more may come.
#[derive(Default)]
struct Open {
    /// What their paths begin with: up to the last slash.
    prefix: String,
    filler: Filler,
    count: u32,
    is_mixed: bool,
}

/// Some children of one parent: most often all that it has.
struct Run {
    /// That of the key, where it is at hand.
    hash: u64,
    key: Key,
    pages: Pages,
    count: u32,
    /// Whether their parent has counted them.
    is_counted: bool,
    /// Whether they are not in the order of their names.
    is_mixed: bool,
}

impl TreeBuilder {
    /// The parts of the tree whose last transaction is at `last_zxid`.
    pub fn new(last_zxid: Zxid) -> Self {
        let mut tree = Tree::bare();
        tree.last_zxid = last_zxid;
        Self {
            tree,
            open: Vec::new(),
            runs: Vec::new(),
            acl: None,
        }
    }

    /// Makes room for so many znodes more, most of which have siblings.
    pub fn reserve(&mut self, znodes: usize) {
        self.runs.reserve(znodes / 16);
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
        let (prefix, name) = path::prefix_and_name(path);
        // `//name` would count as a child of the root, which does not list it.
        if path != "/" && (matches!(prefix, "" | "//") || name.is_empty()) {
            return Err(BuildError::Path(path.to_owned()));
        }
        node.num_children = 0;
        let packed = Packed::new(path, name.as_bytes(), &node);
        let (acl, users) = match self.acl.take() {
            Some((acl, users)) if packed.znode(node.acl).has(&acl) => (acl, users + 1),
            other => {
                other.map(|(acl, users)| self.tree.intern(&acl, users));
                (self.tree.intern(node.acl, 1), 0)
            }
        };
        let znode = packed.znode(&acl);
        self.tree.register(path, &node, znode);
        self.siblings(prefix).push(znode);
        self.acl = Some((acl, users));
        Ok(())
    }

    /// Brings the znodes in the order of the tree. [`Self::finish`] would do that, too, but may have many parts to bring in order, which
    /// several threads have filled.
    pub fn sort(&mut self) {
        if let Some((acl, users)) = self.acl.take() {
            self.tree.intern(&acl, users);
        }
        self.close_while(|_| true);
        // A stable sort is the faster one where long parts are in order.
        self.runs.sort_by(Run::order);
    }

    /// Adds the znodes of others.
    pub fn add(&mut self, parts: Vec<Self>) {
        for mut part in parts {
            part.sort();
            self.tree.count_in(part.tree);
            self.runs.extend(part.runs);
        }
    }

    /// The tree of all parts.
    ///
    /// # Errors
    /// If znodes come twice, or have no parent.
    pub fn finish(mut self) -> Result<Tree, BuildError> {
        self.sort();
        let mut tree = self.tree;
        let count = self.runs.iter().map(|run| run.count as usize).sum();
        let (mut families, mut faults) = (Vec::new(), Vec::new());
        let are_siblings = |one: &Run, other: &Run| one.hash == other.hash && one.key == other.key;
        for runs in self.runs.chunk_by_mut(are_siblings) {
            match family(runs) {
                Ok(family) => families.push(family),
                Err(path) => faults.push(path),
            }
        }
        // The least: which comes first here depends on the build of the program.
        if let Some(path) = faults.drain(..).min() {
            return Err(BuildError::Twice(path));
        }
        tree.nodes = Nodes::of(families, count);
        for run in self.runs.iter().filter(|run| !run.is_counted) {
            let prefix = String::from_utf8_lossy(run.key.prefix());
            let parent = match prefix.strip_suffix('/') {
                None => continue,
                Some("") => "/",
                Some(parent) => parent,
            };
            if tree
                .edit(parent, |parent| parent.num_children += run.count)
                .is_none()
            {
                faults.push(parent.to_owned());
            }
        }
        match faults.into_iter().min() {
            Some(parent) => Err(BuildError::Orphan(parent)),
            None if tree.contains("/") => Ok(tree),
            None => Err(BuildError::NoRoot),
        }
    }

    /// Where a znode goes whose path begins so. Those that were further down get no more siblings.
    fn siblings(&mut self, prefix: &str) -> &mut Open {
        self.close_while(|open| open.len() >= prefix.len() && open != prefix);
        if self
            .open
            .last()
            .is_none_or(|open| open.prefix.len() < prefix.len())
        {
            let prefix = prefix.to_owned();
            self.open.push(Open {
                prefix,
                ..Open::default()
            });
        }
        self.open.last_mut().expect("one was found or made")
    }

    /// Ends the last runs, as long as this is true of their prefixes.
    fn close_while(&mut self, is_done: impl Fn(&str) -> bool) {
        while let Some(done) = self.open.pop_if(|open| is_done(&open.prefix)) {
            let key = Key::new(&done.prefix);
            self.runs.push(Run {
                hash: key.hash(),
                key,
                is_counted: self
                    .open
                    .last_mut()
                    .is_some_and(|above| above.count_children(&done)),
                pages: done.filler.finish(),
                count: done.count,
                is_mixed: done.is_mixed,
            });
        }
    }
}

impl fmt::Debug for TreeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TreeBuilder").finish_non_exhaustive()
    }
}

impl Open {
    fn push(&mut self, znode: Znode<'_>) {
        self.is_mixed |= self
            .filler
            .last()
            .is_some_and(|last| last.name >= znode.name);
        self.count += 1;
        self.filler.push(znode);
    }

    /// Lets the last znode count these, if they are its children: it would take far longer to find it in the tree. Says whether they are.
    fn count_children(&mut self, below: &Self) -> bool {
        let parent = below.prefix.strip_suffix('/').unwrap_or_default();
        let name = parent.strip_prefix(&self.prefix).unwrap_or_default();
        let is_last = self
            .filler
            .last()
            .is_some_and(|last| last.name == name.as_bytes());
        if is_last {
            self.filler.edit_last(|last| {
                let mut node = last.node();
                node.num_children += below.count;
                Packed::new(parent, last.name, &node)
            });
        }
        is_last
    }
}

impl Run {
    fn order(&self, other: &Self) -> Ordering {
        let by_key = self
            .hash
            .cmp(&other.hash)
            .then_with(|| self.key.cmp(&other.key));
        by_key.then_with(|| self.pages[0].key().cmp(other.pages[0].key()))
    }

    /// Whether all its names come before the first of the next one.
    fn is_before(&self, next: &Self) -> bool {
        let last = self.pages.last().and_then(|page| page.znodes().last());
        last.is_none_or(|last| last.name < next.pages[0].key())
    }
}

/// Takes the pages of all runs of one parent; or says which path comes twice.
fn family(runs: &mut [Run]) -> Result<Family, String> {
    let key = runs[0].key.clone();
    let is_mixed = runs.iter().any(|run| run.is_mixed)
        || !runs.windows(2).all(|two| two[0].is_before(&two[1]));
    let pages = runs
        .iter_mut()
        .flat_map(|run| std::mem::take(&mut run.pages));
    if !is_mixed {
        return Ok(Family::of(key, pages));
    }
    // ZooKeeper writes children in the order of a hash table.
    let pages: Vec<Page> = pages.collect();
    let mut znodes: Vec<Znode<'_>> = pages.iter().flat_map(Page::znodes).collect();
    znodes.sort_unstable_by_key(|znode| znode.name);
    if let Some(two) = znodes.windows(2).find(|two| two[0].name == two[1].name) {
        return Err(String::from_utf8_lossy(&[key.prefix(), two[0].name].concat()).into_owned());
    }
    let mut filler = Filler::default();
    znodes.into_iter().for_each(|znode| filler.push(znode));
    Ok(Family::of(key, filler.finish()))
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
