//! Builds a tree from the znodes of a snapshot, which comes from disk or from another server.
//!
//! The builder rejects input that does not form a tree, such as a znode without a parent.
//!
//! Spec: `spec/server/storage.md`.

use super::children::{ChildList, Key};
use super::index::Item;
use super::node::Node;
use super::nodes::Nodes;
use super::packed::{Packed, Znode};
use super::page::{Page, PageBuilder, Pages};
use super::{AclList, CorruptZnode, SessionId, Tree, path};
use keepright_types::Zxid;
use std::cmp::Ordering;
use thiserror::Error;

/// The reason why a set of znodes does not form a tree.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BuildError {
    /// A path is neither the root nor a parent's path followed by a slash and a name.
    #[error("{0:?} is not the path of a znode")]
    Path(String),
    /// The given path does not exist, but it has descendants.
    #[error("the znode {0:?} is missing, but it has descendants")]
    Orphan(String),
    /// A path appears twice.
    #[error("the znode {0:?} appears twice")]
    Twice(String),
    /// There is no znode at `/`.
    #[error("there is no root znode")]
    NoRoot,
    /// A znode was corrupted in the memory of its sender, or on its way.
    #[error(transparent)]
    Corrupt(CorruptZnode),
}

/// Builds a [`Tree`] from sessions and znodes in any order. The order of [`Tree::walk`] is fastest,
/// because each znode is then copied only once.
pub struct TreeBuilder {
    /// The tree under construction, which has everything except the znodes.
    pub(super) tree: Tree,
    /// The sibling runs of the last znode and of its ancestors, which may still grow.
    open: Vec<OpenRun>,
    runs: Vec<Run>,
    /// The ACL of the most recent znodes, and the number of its references that are not yet
    /// counted.
    acl: Option<(AclList, u64)>,
}

/// A run of siblings that may still grow.
#[derive(Default)]
struct OpenRun {
    /// The path prefix of the siblings, up to and including the last slash.
    prefix: String,
    filler: PageBuilder,
    count: u32,
    is_unsorted: bool,
}

/// A finished run of siblings. Usually it contains all children of their parent.
struct Run {
    /// The hash of the key, cached for sorting.
    hash: u64,
    key: Key,
    pages: Pages,
    count: u32,
    /// Whether the parent's child count includes this run.
    is_counted: bool,
    /// Whether the siblings are not sorted by name.
    is_unsorted: bool,
}

impl TreeBuilder {
    /// Creates a builder for the tree whose last transaction is `last_zxid`.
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

    /// Reserves capacity for this number of additional znodes, assuming that most have siblings.
    pub fn reserve(&mut self, znodes: usize) {
        self.runs.reserve(znodes / 16);
    }

    /// Adds an open session and its timeout in milliseconds.
    pub fn session(&mut self, session: SessionId, timeout_ms: i32) {
        self.tree.sessions.insert(session, timeout_ms);
    }

    /// Adds a znode. The builder ignores its `num_children` and counts the children itself.
    ///
    /// # Errors
    /// Returns [`BuildError::Path`] if the path is malformed.
    pub fn node(&mut self, path: &str, mut node: Node<'_>) -> Result<(), BuildError> {
        let (prefix, name) = path::prefix_and_name(path);
        // `//name` would be counted as a child of the root, but the root would not list it.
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

    /// Sorts the znodes that were added so far. [`Self::finish`] also sorts, but calling this
    /// function on each partial builder lets several threads share the work.
    pub fn sort(&mut self) {
        if let Some((acl, users)) = self.acl.take() {
            self.tree.intern(&acl, users);
        }
        self.close_while(|_| true);
        // A stable sort is faster when the input has long sorted runs.
        self.runs.sort_by(Run::order);
    }

    /// Adds the znodes of other builders.
    pub fn add(&mut self, parts: Vec<Self>) {
        for mut part in parts {
            part.sort();
            self.tree.count_in(part.tree);
            self.runs.extend(part.runs);
        }
    }

    /// Returns the finished tree.
    ///
    /// # Errors
    /// Fails if a znode appears twice, a znode has no parent, or the root is missing.
    pub fn finish(mut self) -> Result<Tree, BuildError> {
        self.sort();
        let mut tree = self.tree;
        let count = self.runs.iter().map(|run| run.count as usize).sum();
        let mut child_lists = Vec::new();
        let mut faults = Vec::new();
        let are_siblings = |one: &Run, other: &Run| one.hash == other.hash && one.key == other.key;
        for runs in self.runs.chunk_by_mut(are_siblings) {
            child_lists.push(child_list(runs, &mut faults));
        }
        // Report the smallest path, because the order of the runs depends on the build.
        if let Some(path) = faults.drain(..).min() {
            return Err(BuildError::Twice(path));
        }
        tree.nodes = Nodes::of(child_lists, count);
        for run in self.runs.iter().filter(|run| !run.is_counted) {
            let prefix = String::from_utf8_lossy(run.key.prefix());
            let parent = match prefix.strip_suffix('/') {
                None => continue,
                Some("") => "/",
                Some(parent) => parent,
            };
            let counted = tree.edit(parent, |parent| parent.num_children += run.count);
            if counted.is_none() {
                faults.push(parent.to_owned());
            }
        }
        match faults.into_iter().min() {
            Some(parent) => Err(BuildError::Orphan(parent)),
            None if tree.contains("/") => Ok(tree),
            None => Err(BuildError::NoRoot),
        }
    }

    /// Returns the open run for `prefix`, after closing all runs that are deeper in the tree.
    fn siblings(&mut self, prefix: &str) -> &mut OpenRun {
        self.close_while(|open| open.len() >= prefix.len() && open != prefix);
        let deepest = self.open.last();
        if deepest.is_none_or(|open| open.prefix.len() < prefix.len()) {
            let prefix = prefix.to_owned();
            self.open.push(OpenRun {
                prefix,
                ..OpenRun::default()
            });
        }
        self.open.last_mut().expect("a run was found or pushed")
    }

    /// Closes runs, starting with the deepest, while `is_done` is true for their prefix.
    fn close_while(&mut self, is_done: impl Fn(&str) -> bool) {
        while let Some(done) = self.open.pop_if(|open| is_done(&open.prefix)) {
            let key = Key::new(&done.prefix);
            let above = self.open.last_mut();
            self.runs.push(Run {
                hash: key.hash(),
                key,
                is_counted: above.is_some_and(|above| above.count_children(&done)),
                pages: done.filler.finish(),
                count: done.count,
                is_unsorted: done.is_unsorted,
            });
        }
    }
}

impl OpenRun {
    fn push(&mut self, znode: Znode<'_>) {
        let last = self.filler.last();
        self.is_unsorted |= last.is_some_and(|last| last.name >= znode.name);
        self.count += 1;
        self.filler.push(znode);
    }

    /// If the last znode is the parent of `below`, adds them to its child count and returns `true`.
    /// This is much faster than looking up the parent later.
    fn count_children(&mut self, below: &Self) -> bool {
        let parent = below.prefix.strip_suffix('/').unwrap_or_default();
        let name = parent.strip_prefix(&self.prefix).unwrap_or_default();
        let last = self.filler.last();
        let is_last = last.is_some_and(|last| last.name == name.as_bytes());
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
        let by_key = (self.hash, &self.key).cmp(&(other.hash, &other.key));
        by_key.then_with(|| self.pages[0].key().cmp(other.pages[0].key()))
    }

    /// Returns whether all names in this run sort before the first name in `next`.
    fn is_before(&self, next: &Self) -> bool {
        let last = self.pages.last().and_then(|page| page.znodes().last());
        last.is_none_or(|last| last.name < next.pages[0].key())
    }
}

/// Merges all runs of one parent. If a path appears twice, it is added to `duplicates`.
fn child_list(runs: &mut [Run], duplicates: &mut Vec<String>) -> ChildList {
    let key = runs[0].key.clone();
    let is_unsorted = runs.iter().any(|run| run.is_unsorted)
        || !runs.windows(2).all(|two| two[0].is_before(&two[1]));
    let pages = runs
        .iter_mut()
        .flat_map(|run| std::mem::take(&mut run.pages));
    if !is_unsorted {
        return ChildList::of(key, pages);
    }
    // ZooKeeper writes children in hash table order, so they must be sorted.
    let pages: Vec<Page> = pages.collect();
    let mut znodes: Vec<Znode<'_>> = pages.iter().flat_map(Page::znodes).collect();
    znodes.sort_unstable_by_key(|znode| znode.name);
    if let Some(two) = znodes.windows(2).find(|two| two[0].name == two[1].name) {
        let path = [key.prefix(), two[0].name].concat();
        duplicates.push(String::from_utf8_lossy(&path).into_owned());
    }
    let mut filler = PageBuilder::default();
    znodes.into_iter().for_each(|znode| filler.push(znode));
    ChildList::of(key, filler.finish())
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
