//! The storage for all znodes of a tree, grouped by parent into [child lists](super::children).
//!
//! All child lists are in one flat index. A nested structure would be dropped, compared and hashed
//! recursively, and a client could make it arbitrarily deep.
//!
//! The order of the child lists depends on the build of the program, so it is never visible outside
//! the tree. Equality and hashing depend only on the znodes, not on their insertion order.
//!
//! Spec: `spec/service/service.md`.

use super::children::{ChildList, Key};
use super::index::{Index, Item};
use super::packed::{Packed, Znode};
use super::page::Page;
use super::path;
use std::fmt;
use std::hash::{Hash, Hasher};

/// Every znode of a tree.
#[derive(Clone)]
pub(super) struct Nodes {
    /// The child lists, none of which is empty.
    child_lists: Index<ChildList>,
    count: usize,
    child_list_count: usize,
}

impl Nodes {
    /// Creates the storage from sorted child lists that contain `count` znodes in total.
    pub(super) fn of(child_lists: Vec<ChildList>, count: usize) -> Self {
        Self {
            child_list_count: child_lists.len(),
            child_lists: Index::of(child_lists),
            count,
        }
    }

    pub(super) fn child_list_count(&self) -> usize {
        self.child_list_count
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    #[inline]
    pub(super) fn get(&self, path: &str) -> Option<Znode<'_>> {
        let (prefix, name) = path::prefix_and_name(path);
        self.child_list(prefix)?.get(name.as_bytes())
    }

    /// Iterates over the children of `parent`, sorted by name.
    pub(super) fn below(&self, parent: &str) -> impl Iterator<Item = Znode<'_>> + use<'_> {
        let child_list = self.child_list(&path::join(parent, ""));
        child_list.into_iter().flat_map(ChildList::znodes)
    }

    /// Like [`Self::below`], but starts at the name `first`.
    pub(super) fn below_from(&self, parent: &str, first: &[u8]) -> impl Iterator<Item = Znode<'_>> {
        let child_list = self.child_list(&path::join(parent, ""));
        child_list
            .into_iter()
            .flat_map(move |it| it.znodes_from(first))
    }

    /// Adds a znode unless its path exists. Returns whether it was added.
    pub(super) fn insert(&mut self, path: &str, znode: Znode<'_>) -> bool {
        let (prefix, _) = path::prefix_and_name(path);
        if let Some(child_list) = self.child_list_mut(prefix) {
            let is_new = child_list.insert(znode);
            self.count += usize::from(is_new);
            return is_new;
        }
        self.count += 1;
        self.child_list_count += 1;
        let new = ChildList::of(Key::new(prefix), [Page::of(znode)]);
        let neighbour = self.child_lists.at(new.key()).cloned();
        let mut both: Vec<ChildList> = neighbour.into_iter().chain([new]).collect();
        both.sort_by(|one, other| one.key().cmp(other.key()));
        Key::with(prefix, |key| self.child_lists.replace(key, both));
        true
    }

    /// Changes a znode if it exists. The name and the ACL must stay the same.
    pub(super) fn edit(&mut self, path: &str, change: impl FnOnce(Znode<'_>, &mut Packed)) {
        let (prefix, name) = path::prefix_and_name(path);
        if let Some(child_list) = self.child_list_mut(prefix) {
            child_list.edit(name.as_bytes(), change);
        }
    }

    /// Removes a znode if it exists, and returns the result of calling `look` with it.
    pub(super) fn remove<R>(&mut self, path: &str, look: impl FnOnce(Znode<'_>) -> R) -> Option<R> {
        let (prefix, name) = path::prefix_and_name(path);
        let child_list = self.child_list_mut(prefix)?;
        let mut found = None;
        child_list.remove(name.as_bytes(), |znode| found = Some(look(znode)));
        if child_list.is_empty() {
            Key::with(prefix, |key| self.child_lists.replace(key, []));
            self.child_list_count -= 1;
        }
        self.count -= usize::from(found.is_some());
        found
    }

    fn child_list(&self, prefix: &str) -> Option<&ChildList> {
        let child_list = Key::with(prefix, |key| self.child_lists.at(key));
        child_list.filter(|child_list| child_list.prefix() == prefix.as_bytes())
    }

    fn child_list_mut(&mut self, prefix: &str) -> Option<&mut ChildList> {
        let child_list = Key::with(prefix, |key| self.child_lists.at_mut(key));
        child_list.filter(|child_list| child_list.prefix() == prefix.as_bytes())
    }
}

impl PartialEq for Nodes {
    fn eq(&self, other: &Self) -> bool {
        let own = &self.child_lists;
        let theirs = &other.child_lists;
        own.is(theirs) || self.count == other.count && own.iter().eq(theirs.iter())
    }
}

impl Eq for Nodes {}

impl Hash for Nodes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.count);
        let mut last_acl = None;
        for child_list in self.child_lists.iter() {
            child_list.prefix().hash(state); // Like the slices below, this hashes the length too.
            for znode in child_list.znodes() {
                // Hashing an ACL is slow, and most znodes have the same ACL as the previous one.
                let is_new = last_acl
                    .replace(znode.acl)
                    .is_none_or(|last| !znode.has(last));
                (znode.bytes, is_new.then_some(znode.acl), znode.long).hash(state);
            }
            state.write_usize(0); // This marks the end of the list, because no znode has length 0.
        }
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for child_list in self.child_lists.iter() {
            for znode in child_list.znodes() {
                let path = [child_list.prefix(), znode.name].concat();
                map.entry(&String::from_utf8_lossy(&path), &znode.node());
            }
        }
        map.finish()
    }
}
