//! Converts invariants and witnesses to stateright properties.
//!
//! Stateright takes a condition as a function pointer, which cannot capture the index of an
//! invariant. This module instantiates one function per index with a const generic.

use super::checked::InvariantIds;
use stateright::{Model, Property};

/// The maximum number of invariants in one model.
pub const MAX_INVARIANTS: usize = 37;

/// A model whose invariants and witnesses have indices below [`MAX_INVARIANTS`].
pub trait IndexedProperties: Model {
    /// Returns whether the invariant at `index` holds in `state`.
    fn holds(&self, index: usize, state: &Self::State) -> bool;
    /// Returns whether `state` is a witness of the invariant at `index`.
    fn is_witness(&self, index: usize, state: &Self::State) -> bool;
}

type Condition<M> = fn(&M, &<M as Model>::State) -> bool;

/// Expands to an array with one instance of `$f` per index.
macro_rules! indexed {
    ($f:ident) => {
        indexed!($f: 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30
            31 32 33 34 35 36)
    };
    ($f:ident: $($index:literal)*) => { [$($f::<M, $index>),*] };
}

/// Returns the properties of `invariants`, each given with its index. If `with_witnesses` is set,
/// their witnesses follow in the same order.
pub fn all<M: IndexedProperties>(
    invariants: impl Iterator<Item = (usize, InvariantIds)> + Clone,
    with_witnesses: bool,
) -> Vec<Property<M>> {
    let witnesses = invariants.clone().filter(|_| with_witnesses);
    let always = invariants.map(|(index, ids)| invariant(ids.id, index));
    let sometimes = witnesses.map(|(index, ids)| witness(ids.witness_id, index));
    always.chain(sometimes).collect()
}

/// Returns the property that the invariant at `index` holds in every state.
pub fn invariant<M: IndexedProperties>(id: &'static str, index: usize) -> Property<M> {
    fn holds<M: IndexedProperties, const INDEX: usize>(model: &M, state: &M::State) -> bool {
        model.holds(INDEX, state)
    }
    let all: [Condition<M>; MAX_INVARIANTS] = indexed!(holds);
    Property::always(id, all[index])
}

/// Returns the property that some state is a witness of the invariant at `index`.
pub fn witness<M: IndexedProperties>(id: &'static str, index: usize) -> Property<M> {
    fn is_witness<M: IndexedProperties, const INDEX: usize>(model: &M, state: &M::State) -> bool {
        model.is_witness(INDEX, state)
    }
    let all: [Condition<M>; MAX_INVARIANTS] = indexed!(is_witness);
    Property::sometimes(id, all[index])
}
