//! Symmetry reduction: states that differ only in server ids count as one state.
//!
//! Each interned component of a state stores its hash under every permutation of the ids. The
//! fingerprint of a state uses the permutation with the smallest sum of these hashes. The search
//! never rewrites a state; it treats two states as equal if their fingerprints are equal.
//!
//! This is correct only if the handlers treat all ids alike, so the search verifies each step: with
//! renamed servers, the step must have the renamed result.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::bounds::{Bounds, Reconfiguration, Weights};
use super::state::{Envelope, World};
use keepright_engine::search::intern::{Images, fingerprint};
use keepright_engine::search::memo::Memo;
use keepright_properties::symmetry::Rename;
use keepright_types::ServerId;
use std::sync::OnceLock;

/// The permutations of server ids under which a model is symmetric. The first is the identity.
pub struct Renamings {
    all: Vec<Vec<u8>>,
    /// For each permutation, the indexes of its compositions with all permutations.
    products: Vec<OnceLock<Vec<usize>>>,
    /// The images of an earlier value and an index into them, keyed by the hash at that index.
    orbits: Memo<(&'static [u64], usize)>,
    /// The steps that are known to be symmetric, by the hashes of their server and their action.
    pub(super) verified: Memo<()>,
}

impl Renamings {
    /// Returns all permutations of the first `voters` of `size` servers, in lexicographic order.
    /// With 0 voters, the only permutation is the identity, which disables the reduction.
    pub fn of_voters(voters: u8, size: u8) -> Self {
        let mut all: Vec<Vec<u8>> = vec![vec![]];
        for _ in 0..voters {
            for prefix in std::mem::take(&mut all) {
                let unused = (1..=voters).filter(|id| !prefix.contains(id));
                all.extend(unused.map(|id| [&prefix[..], &[id]].concat()));
            }
        }
        for names in &mut all {
            names.extend(voters + 1..=size);
        }
        Self::of(all)
    }

    /// Wraps permutations that are sorted and closed under composition.
    fn of(all: Vec<Vec<u8>>) -> Self {
        Self {
            products: all.iter().map(|_| OnceLock::new()).collect(),
            orbits: Memo::default(),
            verified: Memo::default(),
            all,
        }
    }

    /// Returns the permutations that map each membership within `bounds` to itself, and therefore
    /// change no transaction. With weights or snapshots, the only permutation is the identity.
    pub fn of_memberships(bounds: &Bounds) -> Self {
        let size = bounds.size();
        let initial = bounds.membership();
        let is_symmetric = bounds.weights == Weights::EQUAL && bounds.snapshots == 0;
        let mut all = Self::of_voters(if is_symmetric { size } else { 0 }, size).all;
        let later = bounds
            .reconfigure
            .into_iter()
            .flat_map(Reconfiguration::memberships);
        for set in later.chain([initial.voters, initial.observers]) {
            let name = |names: &[u8], id: ServerId| ServerId(u64::from(names[id.0 as usize - 1]));
            all.retain(|names| set.iter().all(|id| set.contains(name(names, id))));
        }
        Self::of(all)
    }

    /// Returns the number of permutations.
    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Maps `id` through permutation number `index`. An id outside the ensemble is unchanged.
    pub fn name(&self, index: usize, id: ServerId) -> ServerId {
        let name = self.all[index].get((id.0 as usize).wrapping_sub(1));
        name.map_or(id, |name| ServerId(u64::from(*name)))
    }

    /// Returns the hash of a value under each permutation. A renamed copy of an earlier value has
    /// the same hashes in another order, so only one of them is renamed and hashed.
    pub fn images<T: Rename + std::hash::Hash>(&self, value: &T) -> Images {
        let own = fingerprint(value);
        if self.len() == 1 {
            return [own].into();
        }
        let kind = size_of::<T>() as u64; // Separates the types of values.
        if let Some((earlier, first)) = self.orbits.find((own, kind)) {
            return self.products(first).iter().map(|at| earlier[*at]).collect();
        }
        let image = |index| fingerprint(&value.renamed(&|id| self.name(index, id)));
        let images = Vec::from_iter([own].into_iter().chain((1..self.len()).map(image)));
        let images: &[u64] = images.leak();
        for (index, image) in images.iter().enumerate().skip(1) {
            self.orbits.get((*image, kind), || (images, index));
        }
        Images::from(images)
    }

    /// Returns, for each permutation, the index of the one that results from applying it after
    /// permutation number `first`.
    fn products(&self, first: usize) -> &[usize] {
        self.products[first].get_or_init(|| {
            let product = |second| {
                let names = self.all[first].iter();
                let names = Vec::from_iter(
                    names.map(|id| self.name(second, ServerId(u64::from(*id))).0 as u8),
                );
                self.all.binary_search(&names).expect("a permutation")
            };
            (0..self.len()).map(product).collect()
        })
    }

    /// Returns whether permutation number `index` maps `one` to `other`. Compares values, not
    /// hashes.
    pub fn is_image(&self, index: usize, one: &World, other: &World) -> bool {
        let names = |id| self.name(index, id);
        let is_there = |envelope: &Envelope| {
            let renamed = envelope.renamed(&names);
            let inbox = &other.node(renamed.dst).get().inbox;
            inbox.iter().any(|known| **known == renamed)
        };
        one.budget == other.budget
            && one.ids().all(|id| {
                let node = one.node(id);
                let image = other.node(names(id));
                node.inbox.len() == image.inbox.len()
                    && node.process.process.renamed(&names) == image.process.process
                    && node.inbox.iter().all(|envelope| is_there(envelope))
            })
            && one.record.renamed(&names) == *other.record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renamed_copies_have_the_hashes_that_renaming_them_gives() {
        let renamings = Renamings::of_voters(4, 4);
        let first = Envelope {
            src: ServerId(1),
            dst: ServerId(3),
            message: keepright_zab::Message::Ack(keepright_zab::Ack::new(
                keepright_types::Epoch(1),
                keepright_types::Zxid::ZERO,
            )),
        };
        let copies = |value: &Envelope| -> Vec<_> {
            let copy = |index| value.renamed(&|id| renamings.name(index, id));
            (0..renamings.len()).map(copy).collect()
        };
        for copy in copies(&first) {
            let expected: Images = copies(&copy).iter().map(fingerprint).collect();
            assert_eq!(renamings.images(&copy), expected);
        }
    }

    #[test]
    fn three_voters_have_six_renamings_and_observers_keep_their_names() {
        let renamings = Renamings::of_voters(3, 4);
        assert_eq!(renamings.len(), 6);
        assert_eq!(
            renamings.all[0],
            [1, 2, 3, 4],
            "the first permutation is the identity"
        );
        assert!(renamings.all.iter().all(|names| names[3] == 4));
    }
}
