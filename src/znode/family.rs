//! The children of one znode, in [pages](super::page) and in the order of their names: a list of them is sent as it is.
//!
//! The path of their parent is kept once, in the key of the family. That begins with a hash, because paths begin alike and
//! [an index](super::index) decides by the first bytes. Two with the same hash are told apart by what follows.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: let it be seen where a page ends.

use super::index::{Index, Item};
use super::packed::{Packed, Znode};
use super::page::{Page, Pages};
use super::pieces;
use foldhash::quality::FixedState;
use smallvec::SmallVec;
use std::hash::BuildHasher;
use triomphe::ThinArc;

/// A clone shares everything.
#[derive(Clone)]
pub(super) struct Family {
    key: Key,
    pages: Index<Page>,
}

/// The hash of a prefix, which is the same for every tree of one process, and the prefix: a path up to and with its last slash.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key(ThinArc<(), u8>);

impl Key {
    pub(super) fn new(prefix: &str) -> Self {
        Self::with(prefix, |key| Self(ThinArc::from_header_and_slice((), key)))
    }

    /// Hands on the bytes of a key, for who only looks for it.
    pub(super) fn with<R>(prefix: &str, take: impl FnOnce(&[u8]) -> R) -> R {
        let hash = FixedState::default().hash_one(prefix).to_be_bytes();
        pieces::join::<{ pieces::USUAL }, _>(&[&hash, prefix.as_bytes()], take)
    }

    /// Keys are in the order of these, as far as they differ.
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

impl Family {
    /// The znodes of these pages, which are in order.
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

    /// Adds a znode where there is none.
    pub(super) fn insert(&mut self, znode: Znode<'_>) {
        self.change(znode.name, |page| {
            Some(page.with(page.gap(znode.name), Some(znode)))
        });
    }

    /// Changes a znode, if it is there. Its name and its ACL stay.
    pub(super) fn edit(&mut self, name: &[u8], change: impl FnOnce(Znode<'_>) -> Packed) {
        self.change(name, |page| {
            let (before, place) = page.find(name)?;
            let after = change(before);
            if page.overwrite(place.clone(), &after) {
                return None;
            }
            Some(page.with(place, Some(after.znode(page.acl()))))
        });
    }

    /// Takes away a znode, if it is there, after a last look at it.
    pub(super) fn remove(&mut self, name: &[u8], look: impl FnOnce(Znode<'_>)) {
        self.change(name, |page| {
            let (znode, place) = page.find(name)?;
            look(znode);
            Some(page.with(place, None))
        });
    }

    /// Replaces the page in which a name belongs, if `change` says by what.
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

    /// Keeps once for both families what a change of one znode has made, where that is the same in both: its page, and those that were cut
    /// off it. A page that the other has changed again has its turn when this one follows.
    pub(super) fn share_with(&mut self, other: &Self, name: &[u8]) {
        const ITS_OWN: usize = 1;
        if !std::ptr::eq(self.prefix(), other.prefix()) {
            self.key.clone_from(&other.key);
        }
        let mut same = SmallVec::<[&Page; 3]>::new();
        let around = self.pages.around(name).into_iter();
        for (side, (mut own, mut theirs)) in around.zip(other.pages.around(name)).enumerate() {
            // Most neighbours are shared already, which their addresses tell.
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

impl Item for Family {
    fn key(&self) -> &[u8] {
        &self.key.0.slice
    }
}

impl PartialEq for Family {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key && (self.pages.is(&other.pages) || self.znodes().eq(other.znodes()))
    }
}
