//! The children of one znode, stored in [pages](super::page) and sorted by name.
//!
//! The parent's path is stored once, in the key of the child list. The key starts with a hash of
//! the path, because paths often share a prefix and the [index](super::index) compares the first
//! bytes. The path after the hash resolves collisions. Page boundaries are never visible to
//! callers.
//!
//! Spec: `spec/5-service.md`.

use super::index::{Index, Item};
use super::packed::{Packed, Znode};
use super::page::{Page, Pages};
use super::pieces;
use foldhash::quality::FixedState;
use smallvec::SmallVec;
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
        pieces::join::<{ pieces::TYPICAL_BYTES }, _>(&[&hash, prefix.as_bytes()], take)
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

    pub(super) fn get(&self, name: &[u8]) -> Option<Znode<'_>> {
        self.pages.at(name)?.find(name).map(|(znode, _)| znode)
    }

    /// Adds a znode, which must not exist yet.
    pub(super) fn insert(&mut self, znode: Znode<'_>) {
        self.change(znode.name, |page| {
            Some(page.with(page.gap(znode.name), Some(znode)))
        });
    }

    /// Changes a znode if it exists. The name and the ACL must stay the same.
    pub(super) fn edit(&mut self, name: &[u8], change: impl FnOnce(Znode<'_>) -> Packed) {
        self.change(name, |page| {
            let (before, position) = page.find(name)?;
            let after = change(before);
            if page.overwrite(position.clone(), &after) {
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
            [new] if !new.is_small() && new.key() == page.key() => std::mem::swap(page, new),
            _ => self.pages.replace(name, pages),
        }
    }

    /// Shares pages with `other` after the znode `name` has changed in both lists. This covers the
    /// znode's page and the pages that were split from it, if they are equal in both lists. If
    /// `other` has changed a page again, the page is shared once this list applies the same change.
    pub(super) fn share_with(&mut self, other: &Self, name: &[u8]) {
        const ITS_OWN: usize = 1;
        if !std::ptr::eq(self.prefix(), other.prefix()) {
            self.key.clone_from(&other.key);
        }
        let mut same = SmallVec::<[&Page; 3]>::new();
        let around = self.pages.around(name).into_iter();
        for (side, (mut own, mut theirs)) in around.zip(other.pages.around(name)).enumerate() {
            // Most neighbours are already shared, which a pointer comparison detects.
            while let Some(page) = own.filter(|own| theirs.is_none_or(|theirs| !theirs.is(own))) {
                let around = other.pages.around(page.key());
                let Some(twin) = around[ITS_OWN].filter(|twin| !twin.is(page) && *twin == page)
                else {
                    break;
                };
                same.push(twin);
                if side == ITS_OWN {
                    break;
                }
                (own, theirs) = (self.pages.around(page.key())[side], around[side]);
            }
        }
        for twin in same {
            if let Some(page) = self.pages.at_mut(twin.key()) {
                page.clone_from(twin);
            }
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
