//! Symmetry reduction: states that differ only in server ids count as one state.
//!
//! Each interned component of a state stores its hash under every permutation of the ids. The
//! fingerprint of a state uses the permutation with the smallest sum of these hashes. The search
//! never rewrites a state; it treats two states as equal if their fingerprints are equal.
//!
//! Spec: `spec/0-assumptions.md`.

use super::state::{Envelope, World};
use search::intern::{Images, fingerprint};
use types::ServerId;
use verification::symmetry::Rename;

/// The permutations of server ids under which a model is symmetric. The first is the identity.
#[derive(Clone, Debug)]
pub struct Renamings(Vec<Vec<u8>>);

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
        Self(all)
    }

    /// Returns the number of permutations.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Maps `id` through permutation number `index`. An id outside the ensemble is unchanged.
    pub fn name(&self, index: usize, id: ServerId) -> ServerId {
        let name = self.0[index].get(usize::from(id.0).wrapping_sub(1));
        name.map_or(id, |name| ServerId(*name))
    }

    /// Returns the hash of a value under each permutation.
    pub fn images<T: Rename + std::hash::Hash>(&self, value: &T) -> Images {
        (0..self.len())
            .map(|index| fingerprint(&value.renamed(&|id| self.name(index, id))))
            .collect()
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
                let (node, image) = (one.node(id), other.node(names(id)));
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
    fn three_voters_have_six_renamings_and_observers_keep_their_names() {
        let renamings = Renamings::of_voters(3, 4);
        assert_eq!(renamings.len(), 6);
        assert_eq!(
            renamings.0[0],
            [1, 2, 3, 4],
            "the first permutation is the identity"
        );
        assert!(renamings.0.iter().all(|names| names[3] == 4));
    }
}
