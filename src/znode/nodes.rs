//! Where the tree keeps its znodes: by the paths of their parents, in [families](super::family).
//!
//! All families stand in one index. Nested ones would be dropped, compared and hashed recursively, along paths as deep as a client likes.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: let the order of families be seen outside of the tree, as it depends on the
//! build of the program; or compare and hash by anything but the znodes, in whatever order they came.

use super::family::{Family, Key};
use super::index::{Index, Item};
use super::packed::{Packed, Znode};
use super::page::Page;
use super::path;
use std::fmt;
use std::hash::{Hash, Hasher};

/// Every znode of a tree.
#[derive(Clone)]
pub(super) struct Nodes {
    /// None is empty.
    families: Index<Family>,
    count: usize,
}

impl Nodes {
    /// These families, which are in order and have so many znodes.
    pub(super) fn of(families: Vec<Family>, count: usize) -> Self {
        let families = Index::of(families);
        Self { families, count }
    }

    pub(super) fn len(&self) -> usize {
        self.count
    }

    pub(super) fn get(&self, path: &str) -> Option<Znode<'_>> {
        let (prefix, name) = path::prefix_and_name(path);
        self.family(prefix)?.get(name.as_bytes())
    }

    /// The children of the znode at a path, in the order of their names.
    pub(super) fn below(&self, parent: &str) -> impl Iterator<Item = Znode<'_>> + use<'_> {
        let family = self.family(&path::join(parent, ""));
        family.into_iter().flat_map(Family::znodes)
    }

    /// Adds a znode where there is none.
    pub(super) fn insert(&mut self, path: &str, znode: Znode<'_>) {
        let (prefix, _) = path::prefix_and_name(path);
        self.count += 1;
        if let Some(family) = self.family_mut(prefix) {
            return family.insert(znode);
        }
        let new = Family::of(Key::new(prefix), [Page::of(znode)]);
        let neighbour = self.families.at(new.key()).cloned();
        let mut both: Vec<Family> = neighbour.into_iter().chain([new]).collect();
        both.sort_by(|one, other| one.key().cmp(other.key()));
        Key::with(prefix, |key| self.families.replace(key, both));
    }

    /// Changes a znode, if it is there. Its name and its ACL stay.
    pub(super) fn edit(&mut self, path: &str, change: impl FnOnce(Znode<'_>) -> Packed) {
        let (prefix, name) = path::prefix_and_name(path);
        if let Some(family) = self.family_mut(prefix) {
            family.edit(name.as_bytes(), change);
        }
    }

    /// Takes away a znode, if it is there, and says what a last look at it has found.
    pub(super) fn remove<R>(&mut self, path: &str, look: impl FnOnce(Znode<'_>) -> R) -> Option<R> {
        let (prefix, name) = path::prefix_and_name(path);
        let family = self.family_mut(prefix)?;
        let mut found = None;
        family.remove(name.as_bytes(), |znode| found = Some(look(znode)));
        if family.is_empty() {
            Key::with(prefix, |key| self.families.replace(key, []));
        }
        self.count -= usize::from(found.is_some());
        found
    }

    /// See [`Family::share_with`].
    pub(super) fn share_with(&mut self, other: &Self, path: &str) {
        let (prefix, name) = path::prefix_and_name(path);
        if let (Some(own), Some(theirs)) = (self.family_mut(prefix), other.family(prefix)) {
            own.share_with(theirs, name.as_bytes());
        }
    }

    fn family(&self, prefix: &str) -> Option<&Family> {
        let family = Key::with(prefix, |key| self.families.at(key));
        family.filter(|family| family.prefix() == prefix.as_bytes())
    }

    fn family_mut(&mut self, prefix: &str) -> Option<&mut Family> {
        let family = Key::with(prefix, |key| self.families.at_mut(key));
        family.filter(|family| family.prefix() == prefix.as_bytes())
    }
}

impl PartialEq for Nodes {
    fn eq(&self, other: &Self) -> bool {
        let (own, theirs) = (&self.families, &other.families);
        own.is(theirs) || self.count == other.count && own.iter().eq(theirs.iter())
    }
}

impl Eq for Nodes {}

impl Hash for Nodes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.count);
        let mut last_acl = None;
        for family in self.families.iter() {
            family.prefix().hash(state); // With its length, as all that follows.
            for znode in family.znodes() {
                // Most have the ACL of the one before, which would take longer than all the rest.
                let is_new = last_acl
                    .replace(znode.acl)
                    .is_none_or(|last| !znode.has(last));
                (znode.bytes, is_new.then_some(znode.acl), znode.long).hash(state);
            }
            state.write_usize(0); // No znode has that length.
        }
    }
}

impl fmt::Debug for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for family in self.families.iter() {
            for znode in family.znodes() {
                let path = [family.prefix(), znode.name].concat();
                map.entry(&String::from_utf8_lossy(&path), &znode.node());
            }
        }
        map.finish()
    }
}
