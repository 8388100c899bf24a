//! Where the tree keeps its znodes: one persistent map, in the order of hashes.
//!
//! A look-up in a map of a million paths would spend its time on following pointers to paths and on comparing their common
//! prefixes. So the key is a number, and lies in the map's own nodes: half of it is a hash of the parent's path, half one of the
//! name. Siblings are neighbours, so a list of children is a range, and no znode keeps a set of names.
//!
//! Where there are very many siblings they are numbered. So the last digits of a name are not hashed but added: the next one goes where the
//! last one went, which the processor has at hand, and a list of them is nearly in order.
//!
//! Two paths may have the same hash, by chance (among a million siblings about a hundred pairs do) or because somebody has looked for
//! them. So the path decides in the end: only one of them is in the first map, and the others are in a second one.
//!
//! What it must never do: let the order of hashes be seen outside of the tree, as it depends on the build of the program; or depend on the
//! order in which znodes came.

use super::packed::Znode;
use super::path;
use foldhash::quality::FixedState;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;
use types::persistent::OrdMap;

/// So many digits at the end of a name are added to its hash.
const DIGITS: usize = 4;

/// Every znode of a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Nodes {
    /// Of the znodes with one hash, that whose path comes first.
    first: OrdMap<u64, Znode>,
    others: OrdMap<(u64, Arc<str>), Znode>,
}

/// The keys follow from the znodes.
impl Hash for Nodes {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len());
        let all = self.first.values().chain(self.others.values());
        all.for_each(|znode| znode.hash(state));
    }
}

impl Nodes {
    pub(super) fn new() -> Self {
        Self {
            first: OrdMap::new(),
            others: OrdMap::new(),
        }
    }

    /// All of these, each with the hash of its path; or the path that comes twice.
    ///
    /// A million znodes that are put into the map one after the other, wherever their hashes say, take a second, most of it to wait for
    /// memory. In the order of the map they take a third of that.
    pub(super) fn of(mut all: Vec<(u64, Znode)>) -> Result<Self, String> {
        // A stable sort is the faster one where long parts are in order.
        all.sort_by_key(|(hash, _)| *hash);
        let alike = all.chunk_by_mut(|(one, _), (other, _)| one == other);
        for some in alike.filter(|some| some.len() > 1) {
            some.sort_by_cached_key(|(_, znode)| znode.path());
            let twice = some.windows(2).find(|two| two[0].1.is_at(&two[1].1.path()));
            if let Some([(_, znode), ..]) = twice {
                return Err(znode.path());
            }
        }
        // Where a full leaf of the map is split, nothing comes into its first half any more if all come in order. So every other one
        // comes first, and the others fill the room between.
        let mut nodes = Self::new();
        let mut later = Vec::with_capacity(all.len() / 2);
        for (place, (hash, znode)) in all.into_iter().enumerate() {
            match place % 2 {
                0 => nodes.insert(hash, znode),
                _ => later.push((hash, znode)),
            }
        }
        for (hash, znode) in later {
            nodes.insert(hash, znode);
        }
        Ok(nodes)
    }

    pub(super) fn len(&self) -> usize {
        self.first.len() + self.others.len()
    }

    pub(super) fn get(&self, path: &str) -> Option<&Znode> {
        let hash = hash(path);
        let first = self.first.get(&hash)?;
        match first.is_at(path) {
            true => Some(first),
            false => self.others.get(&(hash, path.into())),
        }
    }

    pub(super) fn get_mut(&mut self, path: &str) -> Option<&mut Znode> {
        let hash = hash(path);
        let first = self.first.get_mut(&hash)?;
        match first.is_at(path) {
            true => Some(first),
            false => self.others.get_mut(&(hash, path.into())),
        }
    }

    /// Adds a znode where there is none. `hash` is that of its path.
    pub(super) fn insert(&mut self, hash: u64, znode: Znode) {
        let Some(before) = self.first.insert(hash, znode) else {
            return;
        };
        let Some(first) = self.first.get_mut(&hash) else {
            return;
        };
        let later = match before.path() < first.path() {
            true => std::mem::replace(first, before),
            false => before,
        };
        self.others.insert((hash, later.path().into()), later);
    }

    pub(super) fn remove(&mut self, path: &str) -> Option<Znode> {
        let hash = hash(path);
        if !self.first.get(&hash)?.is_at(path) {
            return self.others.remove(&(hash, path.into()));
        }
        let removed = self.first.remove(&hash);
        let next = self.others.get_next(&(hash, Arc::from("")));
        if let Some((key, _)) = next.filter(|((other, _), _)| *other == hash) {
            let key = key.clone();
            let next = self.others.remove(&key);
            next.and_then(|next| self.first.insert(hash, next));
        }
        removed
    }

    /// The children of a path, in no order that means anything; and those of other paths with the same hash, if there are any.
    pub(super) fn below(&self, parent: &str) -> impl Iterator<Item = &Znode> + use<'_> {
        let start = below(parent);
        let is_below = move |hash: u64| hash >> 32 == start >> 32;
        // To look for the end of a range, too, would take as long as to find its beginning.
        let first = self.first.range(start..);
        let first = first.take_while(move |(hash, _)| is_below(**hash));
        let others = (!self.others.is_empty()).then(|| self.others.range((start, Arc::from(""))..));
        let others = others.into_iter().flatten();
        let others = others.take_while(move |((hash, _), _)| is_below(*hash));
        let others = others.map(|(_, znode)| znode);
        first.map(|(_, znode)| znode).chain(others)
    }
}

/// The hash of a path; the same for every tree of one process.
pub(super) fn hash(path: &str) -> u64 {
    let (parent, name) = path::split(path);
    hash_below(below(parent), name)
}

/// The same of a name below a path, of which [`below`] is known.
pub(super) fn hash_below(below: u64, name: &str) -> u64 {
    let digits = name
        .bytes()
        .rev()
        .take(DIGITS)
        .take_while(u8::is_ascii_digit)
        .count();
    let (stem, digits) = name.split_at(name.len() - digits);
    // With a 1 before it: 7 is another name than 07.
    let number = digits
        .bytes()
        .fold(1, |number, digit| number * 10 + u32::from(digit - b'0'));
    below | u64::from(half(stem).wrapping_add(number))
}

/// The least hash that a child of a path can have.
pub(super) fn below(parent: &str) -> u64 {
    u64::from(half(parent)) << 32
}

fn half(part: &str) -> u32 {
    (FixedState::default().hash_one(part) >> 32) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::beside::Beside;
    use crate::{Node, acl};
    use std::collections::BTreeMap;

    fn znode(path: &str) -> Znode {
        Znode::new(
            path,
            &Node::initial(),
            &Beside::new(path::prefix_and_name(path).0, acl::open_unsafe()),
        )
    }

    /// Paths with one parent and one hash, least first. Among so many names there are some.
    fn alike() -> Vec<String> {
        let mut by_hash = BTreeMap::<u64, Vec<String>>::new();
        for number in 0..300_000 {
            let path = format!("/a/{number:06}x");
            by_hash.entry(hash(&path)).or_default().push(path);
        }
        let pairs = by_hash.into_values().filter(|paths| paths.len() > 1);
        let pairs: Vec<String> = pairs.flatten().collect();
        assert!((2..100).contains(&pairs.len()), "{pairs:?}");
        pairs
    }

    #[test]
    fn paths_with_one_hash_stay_apart_in_whatever_order_they_come_and_go() {
        let alike = alike();
        let (one, other) = (&alike[0], &alike[1]);
        let both = |paths: [&String; 2]| {
            let mut nodes = Nodes::new();
            for path in paths {
                nodes.insert(hash(path), znode(path));
            }
            nodes
        };
        let nodes = both([one, other]);
        assert_eq!(nodes, both([other, one]));
        let all = [one, other].map(|path| (hash(path), znode(path)));
        assert_eq!(Nodes::of(all.to_vec()), Ok(nodes.clone()));
        assert_eq!((nodes.len(), nodes.below("/a").count()), (2, 2));
        for (gone, left) in [(one, other), (other, one)] {
            let mut nodes = nodes.clone();
            for path in [one, other] {
                assert_eq!(nodes.get(path).map(Znode::path), Some(path.clone()));
                assert_eq!(nodes.get_mut(path).map(|node| node.is_at(path)), Some(true));
            }
            assert_eq!(nodes.remove(gone), Some(znode(gone)));
            assert_eq!(nodes.remove(gone), None);
            assert!(nodes.get(gone).is_none() && nodes.get_mut(gone).is_none());
            let mut expected = Nodes::new();
            expected.insert(hash(left), znode(left));
            assert_eq!(nodes, expected);
        }
    }

    #[test]
    fn siblings_are_neighbours() {
        let paths = ["/", "/a", "/a/b", "/a/b/c", "/a/b/d", "/a/c", "/b"];
        let nodes = Nodes::of(paths.map(|path| (hash(path), znode(path))).into());
        let nodes = nodes.expect("each comes once");
        let below = |path| {
            let mut paths: Vec<String> = nodes.below(path).map(Znode::path).collect();
            paths.sort_unstable();
            paths
        };
        assert_eq!(below("/"), ["/a", "/b"]);
        assert_eq!(below("/a"), ["/a/b", "/a/c"]);
        assert_eq!(below("/a/b"), ["/a/b/c", "/a/b/d"]);
        assert!(below("/b").is_empty());
    }

    #[test]
    fn numbered_siblings_follow_each_other() {
        assert_eq!(hash("/a/lock-0000001999") + 1, hash("/a/lock-0000002000"));
        assert_ne!(hash("/a/7"), hash("/a/07"));
    }

    #[test]
    fn a_path_that_comes_twice_is_named() {
        let twice = ["/a", "/b", "/a"].map(|path| (hash(path), znode(path)));
        assert_eq!(Nodes::of(twice.into()), Err("/a".to_owned()));
    }
}
