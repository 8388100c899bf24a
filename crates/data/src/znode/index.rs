//! A persistent B-tree of items that contain their own keys.
//!
//! The maps in `types::persistent` would store a second copy of each key and follow a pointer for
//! each comparison. Here, a branch stores the common prefix of its keys and the next sixteen bytes
//! of each key. These bytes decide almost every comparison, for sequential and random names. Ties
//! are resolved by a binary search over the full keys, so lookups stay fast for any keys.
//!
//! The shape of the tree depends on the insertion order, so it is never visible to callers.
//!
//! Spec: `spec/service/service.md`.

use smallvec::SmallVec;
use std::ops::Range;
use std::{mem, slice};
use triomphe::Arc;

/// The maximum number of entries in a branch. Tests use a small value to get deep trees.
const MAX_BRANCH_ENTRIES: usize = if cfg!(test) { 8 } else { 32 };

/// An element of an index. Cloning it must be cheap.
pub(super) trait Item: Clone {
    fn key(&self) -> &[u8];

    /// Merges this item with the next one if possible. The result has the key of this item.
    fn join(&self, _next: &Self) -> Option<Self> {
        None
    }
}

/// The B-tree. A clone shares all branches, and an index with one item needs no allocation.
#[derive(Clone)]
pub(super) struct Index<T>(Option<Link<T>>);

/// A subtree. All items are at the same depth.
#[derive(Clone)]
enum Link<T> {
    Item(T),
    Branch(Arc<Branch<T>>),
}

/// An inner node. The key of an entry is the key of its first item.
#[derive(Clone)]
struct Branch<T> {
    /// The common prefix of the keys of all entries.
    common: SmallVec<u8, 24>,
    entries: Vec<Entry<T>>,
}

/// The [`head`] of a key without the common prefix, and the subtree with that key.
type Entry<T> = (u128, Link<T>);

/// The subtrees that replace one subtree after a change.
type Links<T> = SmallVec<Link<T>, 3>;

impl<T: Item> Index<T> {
    /// Creates an index from items that are already sorted.
    pub(super) fn of(items: impl IntoIterator<Item = T>) -> Self {
        let mut level: Links<T> = items.into_iter().map(Link::Item).collect();
        while level.len() > 1 {
            let branches = level.len().div_ceil(MAX_BRANCH_ENTRIES);
            let mut links = level.into_iter();
            let branch = |_| Branch::of(links.by_ref().take(MAX_BRANCH_ENTRIES)).into();
            level = (0..branches).map(branch).collect();
        }
        Self(level.pop())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether the index has several levels, or enough items to fill half of a branch.
    pub(super) fn is_large(&self) -> bool {
        let Some(Link::Branch(root)) = &self.0 else {
            return false;
        };
        root.entries.len() >= MAX_BRANCH_ENTRIES / 2 || matches!(root.entries[0].1, Link::Branch(_))
    }

    /// Returns whether both indexes share their root, which implies that they are equal.
    pub(super) fn is(&self, other: &Self) -> bool {
        matches!((&self.0, &other.0), (Some(Link::Branch(one)), Some(Link::Branch(other))) if Arc::ptr_eq(one, other))
    }

    /// Returns the last item whose key is not greater than `key`, or else the first item.
    pub(super) fn at(&self, key: &[u8]) -> Option<&T> {
        let mut link = self.0.as_ref()?;
        loop {
            match link {
                Link::Item(item) => return Some(item),
                Link::Branch(branch) => link = &branch.entries[branch.position(key)].1,
            }
        }
    }

    /// Like [`Self::at`], but returns a mutable item. The caller must not change its key.
    pub(super) fn at_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut link = self.0.as_mut()?;
        loop {
            match link {
                Link::Item(item) => return Some(item),
                Link::Branch(branch) => {
                    let branch = Arc::make_mut(branch);
                    let position = branch.position(key);
                    link = &mut branch.entries[position].1;
                }
            }
        }
    }

    /// Replaces the item that [`Self::at`] finds with zero or more items, which must preserve the
    /// order. The new items are merged with their neighbours if possible.
    pub(super) fn replace(&mut self, key: &[u8], items: impl IntoIterator<Item = T>) {
        let items = items.into_iter().map(Link::Item).collect();
        let links = match &mut self.0 {
            Some(root) => root.replace(key, items),
            None => Some(items),
        };
        let Some(mut links) = links else { return };
        self.0 = match links.len() {
            0 | 1 => links.pop(),
            count => {
                let mut root = Branch::of(links.into_iter());
                root.join(0..count);
                Some(root.into())
            }
        };
        while let Some(Link::Branch(root)) = &self.0
            && let [(_, only)] = &root.entries[..]
        {
            self.0 = Some(only.clone());
        }
    }

    /// Iterates over the item that [`Self::at`] finds, and all later items.
    pub(super) fn iter_from(&self, key: &[u8]) -> Iter<'_, T> {
        let mut iter = self.iter();
        while let Some(Link::Branch(branch)) = iter.root {
            let mut entries = branch.entries[branch.position(key)..].iter();
            iter.root = entries.next().map(|(_, link)| link);
            iter.ahead.push(entries);
        }
        iter
    }

    pub(super) fn iter(&self) -> Iter<'_, T> {
        Iter {
            root: self.0.as_ref(),
            ahead: SmallVec::new(),
        }
    }
}

impl<T: Item> Link<T> {
    fn first(&self) -> &T {
        match self {
            Self::Item(item) => item,
            Self::Branch(branch) => branch.entries[0].1.first(),
        }
    }

    fn key(&self) -> &[u8] {
        self.first().key()
    }

    /// Replaces an item in this subtree. Returns the subtrees that replace this one, or `None` if
    /// the parent needs no update.
    fn replace(&mut self, key: &[u8], items: Links<T>) -> Option<Links<T>> {
        let Self::Branch(branch) = self else {
            return Some(items);
        };
        let branch = Arc::make_mut(branch);
        let position = branch.position(key);
        let links = branch.entries[position].1.replace(key, items)?;
        branch.replace(position, links);
        match branch.entries.len() {
            0 => Some(Links::new()),
            count if count > MAX_BRANCH_ENTRIES => {
                let mut links = mem::take(&mut branch.entries).into_iter();
                let mut take = |count| Branch::of(links.by_ref().take(count).map(|(_, link)| link));
                let halves = [count / 2, count].map(|count| take(count).into());
                Some(Links::from_iter(halves))
            }
            // The parent must update this branch's key or merge it with a neighbour.
            count if position == 0 || count <= MAX_BRANCH_ENTRIES / 4 => {
                Some(Links::from_iter([self.clone()]))
            }
            _ => None,
        }
    }

    fn join(&self, next: &Self) -> Option<Self> {
        match (self, next) {
            (Self::Item(one), Self::Item(next)) => one.join(next).map(Self::Item),
            (Self::Branch(one), Self::Branch(next))
                if one.entries.len() + next.entries.len() <= MAX_BRANCH_ENTRIES * 3 / 4 =>
            {
                let both = one.entries.iter().chain(&next.entries);
                Some(Branch::of(both.map(|(_, link)| link.clone())).into())
            }
            _ => None,
        }
    }
}

impl<T> From<Branch<T>> for Link<T> {
    fn from(branch: Branch<T>) -> Self {
        Self::Branch(Arc::new(branch))
    }
}

impl<T: Item> Branch<T> {
    fn of(links: impl Iterator<Item = Link<T>>) -> Self {
        let mut branch = Self {
            common: SmallVec::new(),
            entries: links.map(|link| (0, link)).collect(),
        };
        branch.find_heads();
        branch
    }

    fn find_heads(&mut self) {
        let Some((_, last)) = self.entries.last() else {
            return;
        };
        let first = &self.entries[0].1;
        let alike = first.key().iter().zip(last.key());
        let common = alike.take_while(|(one, other)| one == other).count();
        self.common = SmallVec::from(&first.key()[..common]);
        for (own, link) in &mut self.entries {
            *own = head(&link.key()[common..]);
        }
    }

    /// Returns the position of the last entry whose key is not greater than `key`, or else 0.
    fn position(&self, key: &[u8]) -> usize {
        let rest = match &*self.common {
            [] => Some(key),
            common => key.strip_prefix(common),
        };
        let Some(rest) = rest else {
            return usize::from(key > &*self.common) * (self.entries.len() - 1);
        };
        let head = head(rest);
        // A linear scan over every fourth entry lets the processor fetch the cache lines in
        // parallel.
        let is_less = |(own, _): &&Entry<T>| *own < head;
        let fourths = self.entries.iter().skip(3).step_by(4);
        let less = 4 * fourths.take_while(is_less).count();
        let less = less + self.entries[less..].iter().take_while(is_less).count();
        let alike = self.entries[less..].iter();
        let alike = alike.take_while(|(own, _)| *own == head).count();
        let alike = &self.entries[less..less + alike];
        (less + alike.partition_point(|(_, link)| link.key() <= key)).saturating_sub(1)
    }

    fn replace(&mut self, position: usize, links: Links<T>) {
        let count = links.len();
        let keeps_prefix = |link: &Link<T>| link.key().starts_with(&self.common);
        let has_common = links.iter().all(keeps_prefix);
        let entry = |link: Link<T>| {
            let rest = link.key().get(self.common.len()..);
            (rest.map_or(0, head), link)
        };
        self.entries.reserve_exact(count.saturating_sub(1));
        self.entries
            .splice(position..=position, links.into_iter().map(entry));
        if !has_common {
            self.find_heads();
        }
        self.join(position.saturating_sub(1)..self.entries.len().min(position + count + 1));
    }

    /// Merges adjacent entries in the given range where possible.
    fn join(&mut self, mut positions: Range<usize>) {
        while let [(_, one), (_, next), ..] = &mut self.entries[positions.clone()] {
            if let Some(both) = one.join(next) {
                *one = both;
                self.entries.remove(positions.start + 1);
                positions.end -= 1;
            } else {
                positions.start += 1;
            }
        }
    }
}

/// Returns the first sixteen bytes as a number. A greater key never has a smaller head.
fn head(key: &[u8]) -> u128 {
    if let Some(first) = key.first_chunk() {
        return u128::from_be_bytes(*first);
    }
    // Copying to a buffer and reading it back would be much slower than shifting.
    let (high, rest) = key.split_first_chunk().unwrap_or((&[0; 8], key));
    let low = (rest.iter().rev()).fold(0, |low, byte| low >> 8 | u64::from(*byte) << 56);
    match key.len() {
        8.. => u128::from(u64::from_be_bytes(*high)) << 64 | u128::from(low),
        _ => u128::from(low) << 64,
    }
}

/// An iterator over the items of an index in key order.
pub(super) struct Iter<'a, T> {
    /// The subtree at which the iterator starts, until it has entered it.
    root: Option<&'a Link<T>>,
    /// The remaining entries of each branch on the path to the current item.
    ahead: SmallVec<slice::Iter<'a, Entry<T>>, 2>,
}

impl<'a, T> Iterator for Iter<'a, T> {
    type Item = &'a T;

    fn next(&mut self) -> Option<&'a T> {
        loop {
            let link = match self.root.take() {
                Some(root) => Some(root),
                None => self.ahead.last_mut()?.next().map(|(_, link)| link),
            };
            match link {
                Some(Link::Item(item)) => return Some(item),
                Some(Link::Branch(branch)) => self.ahead.push(branch.entries.iter()),
                None => drop(self.ahead.pop()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    impl Item for Vec<u8> {
        fn key(&self) -> &[u8] {
            self
        }
    }

    /// Generates keys that are prefixes of each other, end in zeros, or differ only after many
    /// bytes.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        "(a|lock-00000000)?[\\x00ab]{0,3}(-and-some-more-[ab]{1,2})?".prop_map(String::into_bytes)
    }

    /// Adds a key, or removes it if it exists.
    fn toggle(index: &mut Index<Vec<u8>>, key: &[u8]) {
        let mut items: BTreeSet<Vec<u8>> = index.at(key).into_iter().cloned().collect();
        if !items.remove(key) {
            items.insert(key.to_vec());
        }
        index.replace(key, items);
    }

    fn depth<T>(link: Option<&Link<T>>) -> usize {
        match link {
            Some(Link::Branch(branch)) => 1 + depth(Some(&branch.entries[0].1)),
            Some(Link::Item(_)) | None => 0,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(48))]

        #[test]
        fn index_matches_a_sorted_list(
            first in prop::collection::btree_set(key(), 0..100),
            toggled in prop::collection::vec((key(), key()), 0..200),
        ) {
            let mut expected = first;
            let mut index = Index::of(expected.clone());
            for (key, asked) in toggled {
                let before = (index.clone(), expected.clone());
                toggle(&mut index, &key);
                if !expected.remove(&key) {
                    expected.insert(key.clone());
                }
                prop_assert!(index.iter().eq(&expected) && before.0.iter().eq(&before.1));
                let list: Vec<&Vec<u8>> = expected.iter().collect();
                for key in [key, asked] {
                    let position = list.partition_point(|own| **own <= key).saturating_sub(1);
                    prop_assert!(index.iter_from(&key).eq(list[position..].iter().copied()));
                    prop_assert_eq!(index.at(&key), list.get(position).copied());
                    prop_assert_eq!(index.at_mut(&key).map(|item| &*item), list.get(position).copied());
                }
            }
        }
    }

    #[test]
    fn an_index_is_as_deep_as_its_items_need() {
        let mut index = Index::of([]);
        let keys = || (0..4096u32).map(u32::to_be_bytes);
        keys().for_each(|key| toggle(&mut index, &key));
        assert!((4..=6).contains(&depth(index.0.as_ref())));
        let most = keys().filter(|key| key[2] % 4 != 0 || key[3] != 0);
        most.for_each(|key| toggle(&mut index, &key));
        assert_eq!(index.iter().count(), 4);
        assert!(depth(index.0.as_ref()) <= 2);
    }
}
