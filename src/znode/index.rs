//! Things in the order of their keys: a persistent B-tree, in which one asks for the place of a key.
//!
//! The maps of `types::persistent` would keep each key once more, and follow a pointer for each that they compare. Here a thing has its own
//! key. A branch knows what its keys begin with, and the sixteen bytes of each that come next: that nearly always decides, for numbered names as
//! well as for random ones. Where it does not, the keys themselves do, so nobody can choose keys that take long to find.
//!
//! Spec: `spec/5-service.md`, "The tree". What it must never do: let its shape be seen, which depends on the order in which things came.

use smallvec::SmallVec;
use std::ops::Range;
use std::{mem, slice};
use triomphe::Arc;

/// A branch has so many entries at most. Tests get deep trees of few things.
const WIDEST: usize = if cfg!(test) { 8 } else { 32 };

/// What an index holds. A clone is cheap.
pub(super) trait Item: Clone {
    fn key(&self) -> &[u8];

    /// One that stands for this and the next one, if there can be one. It has the key of this.
    fn join(&self, _next: &Self) -> Option<Self> {
        None
    }
}

/// A clone shares everything. One item alone needs no allocation.
#[derive(Clone)]
pub(super) struct Index<T>(Option<Link<T>>);

/// All items are equally deep.
#[derive(Clone)]
enum Link<T> {
    Item(T),
    Branch(Arc<Branch<T>>),
}

/// The key of an entry is that of its first item.
#[derive(Clone)]
struct Branch<T> {
    /// What the keys of all entries begin with.
    common: SmallVec<[u8; 24]>,
    entries: Vec<Entry<T>>,
}

/// A link, and before it the [`head`] of what its key does not have in common with the others.
type Entry<T> = (u128, Link<T>);

/// What takes the place of one link.
type Links<T> = SmallVec<[Link<T>; 3]>;

impl<T: Item> Index<T> {
    /// An index of items that are in order.
    pub(super) fn of(items: impl IntoIterator<Item = T>) -> Self {
        let mut level: Links<T> = items.into_iter().map(Link::Item).collect();
        while level.len() > 1 {
            let branches = level.len().div_ceil(WIDEST);
            let mut links = level.into_iter();
            let branch = |_| Branch::of(links.by_ref().take(WIDEST)).into();
            level = (0..branches).map(branch).collect();
        }
        Self(level.pop())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the two are known to be clones of each other, without a look at any item.
    pub(super) fn is(&self, other: &Self) -> bool {
        matches!((&self.0, &other.0), (Some(Link::Branch(one)), Some(Link::Branch(other))) if Arc::ptr_eq(one, other))
    }

    /// The item at the place of a key: the last whose own is not greater, or else the first.
    pub(super) fn at(&self, key: &[u8]) -> Option<&T> {
        let mut link = self.0.as_ref()?;
        loop {
            match link {
                Link::Item(item) => return Some(item),
                Link::Branch(branch) => link = &branch.entries[branch.place(key)].1,
            }
        }
    }

    /// The same for a change that leaves its key as it is.
    pub(super) fn at_mut(&mut self, key: &[u8]) -> Option<&mut T> {
        let mut link = self.0.as_mut()?;
        loop {
            match link {
                Link::Item(item) => return Some(item),
                Link::Branch(branch) => {
                    let branch = Arc::make_mut(branch);
                    let place = branch.place(key);
                    link = &mut branch.entries[place].1;
                }
            }
        }
    }

    /// The item at the place of a key, between the one before it and the one after it.
    pub(super) fn around(&self, key: &[u8]) -> [Option<&T>; 3] {
        let (mut before, mut link, mut after) = (None, self.0.as_ref(), None);
        while let Some(Link::Branch(branch)) = link {
            let place = branch.place(key);
            let entry = |place: usize| branch.entries.get(place).map(|(_, link)| link);
            before = place.checked_sub(1).and_then(entry).or(before);
            after = entry(place + 1).or(after);
            link = entry(place);
        }
        let [link, after] = [link, after].map(|link| link.map(Link::first));
        [before.map(Link::last), link, after]
    }

    /// Puts a few items, or none, where [`Self::at`] finds one. They must keep the order, and are joined with their neighbours if they can be.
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

    fn last(&self) -> &T {
        match self {
            Self::Item(item) => item,
            Self::Branch(branch) => branch.entries[branch.entries.len() - 1].1.last(),
        }
    }

    fn key(&self) -> &[u8] {
        self.first().key()
    }

    /// Replaces an item, and says what takes the place of this link; `None` if nothing has changed that concerns those above.
    fn replace(&mut self, key: &[u8], items: Links<T>) -> Option<Links<T>> {
        let Self::Branch(branch) = self else {
            return Some(items);
        };
        let branch = Arc::make_mut(branch);
        let place = branch.place(key);
        let links = branch.entries[place].1.replace(key, items)?;
        branch.replace(place, links);
        match branch.entries.len() {
            0 => Some(Links::new()),
            count if count > WIDEST => {
                let mut links = mem::take(&mut branch.entries).into_iter();
                let mut take = |count| Branch::of(links.by_ref().take(count).map(|(_, link)| link));
                Some(
                    [count / 2, count]
                        .map(|count| take(count).into())
                        .into_iter()
                        .collect(),
                )
            }
            // It may have another key now, or be one to be joined.
            count if place == 0 || count <= WIDEST / 4 => {
                Some([self.clone()].into_iter().collect())
            }
            _ => None,
        }
    }

    fn join(&self, next: &Self) -> Option<Self> {
        match (self, next) {
            (Self::Item(one), Self::Item(next)) => one.join(next).map(Self::Item),
            (Self::Branch(one), Self::Branch(next))
                if one.entries.len() + next.entries.len() <= WIDEST * 3 / 4 =>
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
        let (Some((_, first)), Some((_, last))) = (self.entries.first(), self.entries.last())
        else {
            return;
        };
        let alike = first.key().iter().zip(last.key());
        let common = alike.take_while(|(one, other)| one == other).count();
        self.common = SmallVec::from_slice(&first.key()[..common]);
        for (own, link) in &mut self.entries {
            *own = head(&link.key()[common..]);
        }
    }

    /// That of the last entry whose key is not greater, or else of the first.
    fn place(&self, key: &[u8]) -> usize {
        let Some(rest) = key.strip_prefix(&*self.common) else {
            return usize::from(key > &*self.common) * (self.entries.len() - 1);
        };
        let head = head(rest);
        // One after the other, first every fourth: so the processor asks the memory for all of them at once.
        let is_less = |(own, _): &&Entry<T>| *own < head;
        let fourths = self.entries.iter().skip(3).step_by(4);
        let less = 4 * fourths.take_while(is_less).count();
        let less = less + self.entries[less..].iter().take_while(is_less).count();
        let alike = self.entries[less..].iter();
        let alike = alike.take_while(|(own, _)| *own == head).count();
        let alike = &self.entries[less..less + alike];
        (less + alike.partition_point(|(_, link)| link.key() <= key)).saturating_sub(1)
    }

    fn replace(&mut self, place: usize, links: Links<T>) {
        let count = links.len();
        let has_common = links
            .iter()
            .all(|link| link.key().starts_with(&self.common));
        let entry = |link: Link<T>| {
            let rest = link.key().get(self.common.len()..);
            (rest.map_or(0, head), link)
        };
        self.entries.reserve_exact(count.saturating_sub(1));
        self.entries
            .splice(place..=place, links.into_iter().map(entry));
        if !has_common {
            self.find_heads();
        }
        self.join(place.saturating_sub(1)..self.entries.len().min(place + count + 1));
    }

    /// Joins those of these entries that can be joined.
    fn join(&mut self, mut places: Range<usize>) {
        while let [(_, one), (_, next), ..] = &mut self.entries[places.clone()] {
            if let Some(both) = one.join(next) {
                *one = both;
                self.entries.remove(places.start + 1);
                places.end -= 1;
            } else {
                places.start += 1;
            }
        }
    }
}

/// The first sixteen bytes as a number. Of two keys, the greater one does not have the lesser head.
fn head(key: &[u8]) -> u128 {
    let mut first = [0; 16];
    let length = key.len().min(first.len());
    first[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(first)
}

/// The items of an index, in order.
pub(super) struct Iter<'a, T> {
    /// Until it is entered.
    root: Option<&'a Link<T>>,
    /// What is left of each branch on the way to the last item.
    ahead: SmallVec<[slice::Iter<'a, Entry<T>>; 2]>,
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

    /// Keys that begin each other, that end in zeros as short heads do, and that differ only after many bytes.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        "(a|lock-00000000)?[\\x00ab]{0,3}(-and-some-more-[ab]{1,2})?".prop_map(String::into_bytes)
    }

    /// Adds a key, or takes it away if it is there.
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
        fn an_index_finds_what_a_sorted_list_has(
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
                    let place = list.partition_point(|own| **own <= key).saturating_sub(1);
                    let around = [place.wrapping_sub(1), place, place + 1].map(|place| list.get(place).copied());
                    prop_assert_eq!((index.at(&key), index.around(&key)), (around[1], around));
                    prop_assert_eq!(index.at_mut(&key).map(|item| &*item), around[1]);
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
