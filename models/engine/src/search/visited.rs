//! The visited set. For each state, it stores the hash and the upper half of the parent's hash.
//!
//! The first bits of the hash select a shard. Threads insert into disjoint partitions of the
//! shards, so the set needs no locks. A shard (`visited/slots.rs`) uses 6 to 8 bytes per state, and
//! 5 more while it records parents.
//!
//! Half a hash is enough to reconstruct a path: [`Visited::candidate_parents`] returns all
//! candidate parents, and replaying their actions identifies the real one.

mod slots;

use slots::Slots;

/// The parent hash of an initial state. No state has this hash.
pub const NO_PARENT: u64 = 0;

const SHARD_BITS: u32 = u64::BITS - slots::BITS;

/// The set of visited states.
#[derive(Debug)]
pub struct Visited(Vec<Slots>);

/// Returns the 32-bit tag that is stored for a parent's hash. The tag 0 means no parent.
#[inline]
fn parent_tag(parent: u64) -> u32 {
    match parent {
        NO_PARENT => 0,
        _ => ((parent >> 32) as u32).max(1),
    }
}

impl Default for Visited {
    fn default() -> Self {
        Self(vec![Slots::default(); 1 << SHARD_BITS])
    }
}

/// Returns the index of the shard for a hash.
#[inline]
const fn shard_of(hash: u64) -> usize {
    (hash >> slots::BITS) as usize
}

/// Returns the bits of a hash that its shard stores.
#[inline]
const fn rest(hash: u64) -> u64 {
    hash & ((1 << slots::BITS) - 1)
}

/// Returns the index of the partition for a hash, if there are `owners` partitions.
#[inline]
pub const fn owner(hash: u64, owners: usize) -> usize {
    (shard_of(hash) * owners) >> SHARD_BITS
}

impl Visited {
    /// Splits the set into `owners` disjoint partitions.
    pub fn split(&mut self, owners: usize) -> impl Iterator<Item = Partition<'_>> {
        let mut others = self.0.as_mut_slice();
        let mut first = 0;
        (0..owners).map(move |number| {
            let of_this = |shard: &usize| (shard * owners) >> SHARD_BITS == number;
            let count = (first..1 << SHARD_BITS).take_while(of_this).count();
            let (shards, left) = std::mem::take(&mut others).split_at_mut(count);
            others = left;
            let part = Partition { first, shards };
            first += count;
            part
        })
    }

    /// Returns one task per shard that moves the states of `other` into this set. The sets must be
    /// disjoint.
    pub fn absorb(&mut self, other: Self) -> impl Iterator<Item = impl FnOnce() + Send> + Send {
        let pairs = self.0.iter_mut().zip(other.0);
        pairs.map(|(shard, new)| {
            move || {
                new.from(0).for_each(|(rest, parent)| {
                    shard.insert(rest, parent);
                });
            }
        })
    }

    /// Returns whether the set records the parent of each state.
    pub fn has_parents(&self) -> bool {
        self.0.iter().all(Slots::has_parents)
    }

    /// Drops the parent tags, which halves the memory.
    pub fn forget_parents(&mut self) {
        self.0.iter_mut().for_each(Slots::forget_parents);
    }

    /// Iterates over the hash and parent tag of each state.
    pub fn iter(&self) -> impl Iterator<Item = (u64, u32)> {
        let shards = (0u64..).zip(&self.0);
        shards.flat_map(|(first, shard)| {
            let all = shard.from(0);
            all.map(move |(rest, parent)| (first << slots::BITS | rest, parent))
        })
    }

    /// Inserts an entry that [`Self::iter`] returned.
    pub fn restore(&mut self, hash: u64, parent: u32) {
        self.0[shard_of(hash)].insert(rest(hash), parent);
    }

    /// Returns whether the state with this hash has been visited.
    #[inline]
    pub fn contains(&self, hash: u64) -> bool {
        self.0[shard_of(hash)].find(rest(hash)).is_ok()
    }

    /// Returns whether the state with this hash is a visited initial state.
    pub fn is_initial(&self, hash: u64) -> bool {
        self.parent(hash) == Some(0)
    }

    /// Returns the parent tag of a visited state, which is 0 for an initial state.
    pub fn parent(&self, hash: u64) -> Option<u32> {
        let shard = &self.0[shard_of(hash)];
        let slot = shard.find(rest(hash)).ok()?;
        Some(shard.parent(slot))
    }

    /// Returns the visited states that match a parent tag: the real parent, and rarely a few
    /// others.
    pub fn candidate_parents(&self, parent: u32) -> Vec<u64> {
        let Some(parent) = Some(parent).filter(|parent| *parent != 0) else {
            return Vec::new();
        };
        // The tag 1 also covers hashes whose upper half is 0.
        let first = u64::from(if parent == 1 { 0 } else { parent }) << 32;
        let shard = &self.0[shard_of(first)];
        let slot = shard.find(rest(first)).unwrap_or_else(|slot| slot);
        let known = shard.from(slot);
        let known = known.map(|(rest, _)| first >> slots::BITS << slots::BITS | rest);
        known
            .take_while(|hash| parent_tag(*hash) == parent)
            .collect()
    }

    /// Prefetches the slot for a hash. Pass the result to [`crate::search::engine::touch`]; it has
    /// no meaning.
    #[inline]
    pub fn touch(&self, hash: u64) -> u64 {
        self.0[shard_of(hash)].touch(rest(hash))
    }
}

/// A range of shards into which one thread inserts states.
pub struct Partition<'a> {
    first: usize,
    shards: &'a mut [Slots],
}

impl Partition<'_> {
    /// Like [`Visited::touch`], but also prefetches the parent tag.
    #[inline]
    pub fn touch(&self, hash: u64) -> u64 {
        self.shards[shard_of(hash) - self.first].touch_all(rest(hash))
    }

    /// Inserts a state of this partition with its parent's hash. Returns whether the state is new.
    #[inline]
    pub fn insert(&mut self, hash: u64, parent: u64) -> bool {
        self.shards[shard_of(hash) - self.first].insert(rest(hash), parent_tag(parent))
    }

    /// Like [`Self::insert`], but keeps the smaller parent tag if the state already exists.
    #[inline]
    pub fn insert_least(&mut self, hash: u64, parent: u64) -> bool {
        let shard = &mut self.shards[shard_of(hash) - self.first];
        match shard.find(rest(hash)) {
            Ok(slot) => {
                shard.lower(slot, parent_tag(parent));
                false
            }
            Err(_) => shard.insert(rest(hash), parent_tag(parent)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::intern::fingerprint;

    #[test]
    fn state_is_inserted_once_and_keeps_its_first_parent() {
        for owners in [1, 2, 3, 7] {
            let mut visited = Visited::default();
            let mut parts: Vec<_> = visited.split(owners).collect();
            let hashes: Vec<u64> = (0..200_000u64).map(|n| fingerprint(&n)).collect();
            let parents = || std::iter::once(&NO_PARENT).chain(&hashes);
            for (hash, parent) in hashes.iter().zip(parents()) {
                assert!(parts[owner(*hash, owners)].insert(*hash, *parent));
            }
            for hash in &hashes {
                assert!(!parts[owner(*hash, owners)].insert(*hash, 77));
            }
            for (hash, parent) in hashes.iter().zip(parents()) {
                let parent_tag = visited.parent(*hash).expect("it was visited");
                assert_eq!(visited.is_initial(*hash), *parent == NO_PARENT);
                assert!(
                    *parent == NO_PARENT || visited.candidate_parents(parent_tag).contains(parent)
                );
            }
            assert!(!visited.contains(fingerprint(&"another")));
            assert_eq!(visited.iter().count(), hashes.len());
            let bytes = |visited: &Visited| visited.0.iter().map(Slots::bytes).sum::<usize>();
            assert!(bytes(&visited) < hashes.len() * 15); // Small shards have a large overhead.
            visited.forget_parents();
            assert!(bytes(&visited) < hashes.len() * 10);
        }
    }

    #[test]
    fn smallest_and_largest_parent_tags_find_their_states() {
        let mut visited = Visited::default();
        let parents = [5, (1 << 32) + 5, (1 << 32) + 6, (2 << 32) + 5, u64::MAX];
        for mut all in visited.split(1) {
            parents
                .iter()
                .for_each(|hash| assert!(all.insert(*hash, NO_PARENT)));
        }
        assert_eq!(visited.candidate_parents(parent_tag(5)), parents[..3]);
        assert_eq!(
            visited.candidate_parents(parent_tag(parents[1])),
            parents[..3]
        );
        assert_eq!(
            visited.candidate_parents(parent_tag(parents[3])),
            parents[3..4]
        );
        assert_eq!(
            visited.candidate_parents(parent_tag(parents[4])),
            parents[4..]
        );
    }
}
