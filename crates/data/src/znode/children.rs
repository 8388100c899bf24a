//! The children of one znode, stored in [pages](super::page) and sorted by name.
//!
//! The parent's path is stored once, in the key of the child list. The key starts with a hash of
//! the path, because paths often share a prefix and the [index](super::index) compares the first
//! bytes. The path after the hash resolves collisions. Page boundaries are never visible to
//! callers.
//!
//! Spec: `spec/service/service.md`.

use super::index::{Index, Item};
use super::packed::{Packed, Znode};
use super::page::{Page, Pages};
use super::pieces;
use foldhash::quality::FixedState;
use std::hash::BuildHasher;
use triomphe::ThinArc;

/// The children of one znode. A clone shares all pages.
#[derive(Clone)]
pub(super) struct ChildList {
    key: Key,
    pages: Index<Page>,
}

/// The hash of a prefix, followed by the prefix. A prefix is a path up to and including its last
/// slash. All trees of one process use the same hash function.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(ThinArc<(), u8>);

impl Key {
    pub(super) fn new(prefix: &str) -> Self {
        Self::with(prefix, |key| Self(ThinArc::from_header_and_slice((), key)))
    }

    /// Calls `take` with the bytes of a key. A lookup uses this function to avoid an allocation.
    pub(super) fn with<R>(prefix: &str, take: impl FnOnce(&[u8]) -> R) -> R {
        let hash = FixedState::default().hash_one(prefix).to_be_bytes();
        pieces::join::<{ pieces::TYPICAL_BYTES / 2 }, _>(&[&hash, prefix.as_bytes()], take)
    }

    /// Returns the hash. Keys with different hashes are ordered by their hashes.
    pub(super) fn hash(&self) -> u64 {
        self.0
            .slice
            .first_chunk()
            .map_or(0, |hash| u64::from_be_bytes(*hash))
    }

    pub(super) fn prefix(&self) -> &[u8] {
        &self.0.slice[size_of::<u64>()..]
    }
}

impl ChildList {
    /// Creates a child list from pages that are already sorted.
    pub(super) fn of(key: Key, pages: impl IntoIterator<Item = Page>) -> Self {
        let pages = Index::of(pages);
        Self { key, pages }
    }

    pub(super) fn prefix(&self) -> &[u8] {
        self.key.prefix()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub(super) fn znodes(&self) -> impl Iterator<Item = Znode<'_>> {
        self.pages.iter().flat_map(Page::znodes)
    }

    /// Iterates over the znodes whose names are not less than `first`.
    pub(super) fn znodes_from(&self, first: &[u8]) -> impl Iterator<Item = Znode<'_>> {
        let znodes = self.pages.iter_from(first).flat_map(Page::znodes);
        znodes.skip_while(move |znode| znode.name < first)
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<Znode<'_>> {
        self.pages.at(name)?.find(name).map(|(znode, _)| znode)
    }

    /// Adds a znode unless its name exists. Returns whether it was added.
    pub(super) fn insert(&mut self, znode: Znode<'_>) -> bool {
        let mut is_new = false;
        let is_long = self.pages.is_large();
        self.change(znode.name, |page| {
            let (offset, previous) = page.gap(znode.name)?;
            is_new = true;
            // Consecutive creates in the order of their names will soon fill the page. In any other
            // case, and in a short list, spare capacity would waste much memory.
            let is_run = is_long
                && previous.is_some_and(|it| znode.czxid().0.wrapping_sub(it.czxid().0) == 1);
            if is_run && page.insert_with_capacity(offset, znode) {
                return None;
            }
            Some(page.with(offset..offset, Some(znode)))
        });
        is_new
    }

    /// Changes a znode if it exists. The name and the ACL must stay the same.
    pub(super) fn edit(&mut self, name: &[u8], change: impl FnOnce(Znode<'_>, &mut Packed)) {
        self.change(name, |page| {
            let (before, position) = page.find(name)?;
            let mut after = Packed::default();
            change(before, &mut after);
            if after
                .whole()
                .is_some_and(|bytes| page.splice(position.clone(), bytes))
            {
                return None;
            }
            Some(page.with(position, Some(after.znode(page.acl()))))
        });
    }

    /// Removes a znode if it exists, after passing it to `look`.
    pub(super) fn remove(&mut self, name: &[u8], look: impl FnOnce(Znode<'_>)) {
        self.change(name, |page| {
            let (znode, position) = page.find(name)?;
            look(znode);
            Some(page.with(position, None))
        });
    }

    /// Calls `change` with the page for `name`, and replaces the page if `change` returns new
    /// pages.
    fn change(&mut self, name: &[u8], change: impl FnOnce(&mut Page) -> Option<Pages>) {
        let Some(page) = self.pages.at_mut(name) else {
            return;
        };
        let Some(mut pages) = change(page) else {
            return;
        };
        match &mut pages[..] {
            [new] if !new.has_become_small(page) && new.key() == page.key() => {
                std::mem::swap(page, new)
            }
            _ => self.pages.replace(name, pages),
        }
    }
}

impl Item for ChildList {
    fn key(&self) -> &[u8] {
        &self.key.0.slice
    }
}

impl PartialEq for ChildList {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && (self.pages.is(&other.pages) || self.znodes().eq(other.znodes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::znode::Node;
    use keepright_types::Zxid;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// Each run creates znodes with the same prefix, and then resizes its first one.
        #[test]
        fn pages_that_grow_in_place_keep_their_znodes_and_leave_clones_unchanged(
            runs in prop::collection::vec(("[a-c]", 1..30, 0..200usize, any::<bool>()), 20..30),
        ) {
            let acl = Node::initial().acl;
            let pack = |name: &str, zxid: usize, bytes| {
                let data = vec![zxid as u8; bytes];
                let mut node = Node { data: data.as_slice().into(), ..Node::initial() };
                node.czxid = Zxid(zxid as u64);
                Packed::new("/", name.as_bytes(), &node)
            };
            let mut expected = BTreeMap::from([("b".to_owned(), (0, 0))]);
            let mut list = ChildList::of(Key::new("/"), [Page::of(pack("b", 0, 0).znode(acl))]);
            let mut versions = Vec::new();
            for (prefix, count, bytes, is_cloned) in runs {
                let name = |zxid| format!("{prefix}{zxid:04}");
                let first = expected.len();
                for zxid in (first..).take(count as usize) {
                    prop_assert!(list.insert(pack(&name(zxid), zxid, 50).znode(acl)));
                    expected.insert(name(zxid), (zxid, 50));
                }
                list.edit(name(first).as_bytes(), |_, it| *it = pack(&name(first), first, bytes));
                expected.insert(name(first), (first, bytes));
                versions.extend(is_cloned.then(|| (list.clone(), expected.clone())));
            }
            for (list, expected) in versions.into_iter().chain([(list, expected)]) {
                let all = expected.iter().map(|(name, (zxid, bytes))| pack(name, *zxid, *bytes));
                prop_assert!(list.znodes().eq(Vec::from_iter(all).iter().map(|it| it.znode(acl))));
            }
        }
    }
}
