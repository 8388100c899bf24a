//! Persistent collections. A clone costs O(1), and a modified clone shares its unchanged parts.
//!
//! These types wrap the collections of `im` and add the length to the hash. Without the length, the
//! adjacent lists `[1]`, `[2]` would have the same hash as `[1, 2]`, `[]`. The checker identifies
//! states by their hash, so it would confuse two such states and skip the successors of one of
//! them.
//!
//! No other module may use `im` directly. Clippy and a test enforce this rule.
//!
//! Spec: `spec/verification/zab-models.md`.

#![allow(clippy::disallowed_types)] // This is the only module that may use `im`.

use serde::{Deserialize, Serialize};
use std::fmt::{self, Debug, Formatter};
use std::hash::{Hash, Hasher};
use std::ops::{Deref, DerefMut, Range};

/// A persistent list.
#[derive(Clone, Serialize, Deserialize)]
#[serde(transparent, bound(deserialize = "T: Deserialize<'de> + Clone"))]
pub struct Vector<T>(im::Vector<T>);

/// A persistent map that is sorted by key.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    transparent,
    bound(
        serialize = "K: Serialize + Ord, V: Serialize",
        deserialize = "K: Deserialize<'de> + Ord + Clone, V: Deserialize<'de> + Clone"
    )
)]
pub struct OrdMap<K: Ord, V>(im::OrdMap<K, V>);

/// A persistent sorted set.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    transparent,
    bound(
        serialize = "T: Serialize + Ord",
        deserialize = "T: Deserialize<'de> + Ord + Clone"
    )
)]
pub struct OrdSet<T: Ord>(im::OrdSet<T>);

impl<T> Vector<T> {
    /// Iterates over the elements. Each step takes logarithmic time, so `focus` is faster for
    /// reading a large part of a long list.
    pub fn iter(&self) -> Iter<'_, T> {
        Iter {
            list: &self.0,
            indexes: 0..self.0.len(),
        }
    }
}

/// An iterator over a [`Vector`]. The iterator of `im` is large and slow to create, and most lists
/// that we read have only a few elements.
#[derive(Clone)]
pub struct Iter<'a, T> {
    list: &'a im::Vector<T>,
    indexes: Range<usize>,
}

impl<'a, T> Iterator for Iter<'a, T> {
    type Item = &'a T;

    #[inline]
    fn next(&mut self) -> Option<&'a T> {
        self.list.get(self.indexes.next()?)
    }

    fn nth(&mut self, skipped: usize) -> Option<&'a T> {
        self.list.get(self.indexes.nth(skipped)?)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.indexes.size_hint()
    }
}

impl<T> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.list.get(self.indexes.next_back()?)
    }
}

impl<T> ExactSizeIterator for Iter<'_, T> {}

impl<T: PartialEq> PartialEq for Vector<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (self.0.ptr_eq(&other.0) || self.iter().eq(other))
    }
}

impl<T: Eq> Eq for Vector<T> {}

impl<T: Clone> Vector<T> {
    /// Keeps the first `count` elements.
    pub fn truncate(&mut self, count: usize) {
        self.0.truncate(count);
    }

    /// Returns the list without its first `count` elements.
    pub fn skip(&self, count: usize) -> Self {
        Self(self.0.skip(count))
    }
}

impl<T: Clone> From<Vec<T>> for Vector<T> {
    fn from(elements: Vec<T>) -> Self {
        Self(im::Vector::from(elements))
    }
}

impl<T: Clone, const N: usize> From<[T; N]> for Vector<T> {
    fn from(elements: [T; N]) -> Self {
        elements.into_iter().collect()
    }
}

/// Implements the traits that the three wrappers share. `$iter` is the iterator over references.
macro_rules! like_im {
    ($name:ident<$($of:ident $(: $order:ident)?),+>, $item:ty, $borrowed:ty, $iter:ty) => {
        impl<$($of $(: $order)?),+> $name<$($of),+> {
            /// Creates an empty collection.
            pub fn new() -> Self {
                Self(im::$name::new())
            }
        }

        impl<$($of $(: $order)?),+> Default for $name<$($of),+> {
            fn default() -> Self {
                Self::new()
            }
        }

        impl<$($of: Hash $(+ $order)?),+> Hash for $name<$($of),+> {
            fn hash<H: Hasher>(&self, state: &mut H) {
                state.write_usize(self.0.len());
                self.iter().for_each(|element| element.hash(state));
            }
        }

        impl<$($of: Debug $(+ $order)?),+> Debug for $name<$($of),+> {
            fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl<$($of $(: $order)?),+> Deref for $name<$($of),+> {
            type Target = im::$name<$($of),+>;
            fn deref(&self) -> &Self::Target {
                &self.0
            }
        }

        impl<$($of $(: $order)?),+> DerefMut for $name<$($of),+> {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.0
            }
        }

        impl<$($of: Clone $(+ $order)?),+> FromIterator<$item> for $name<$($of),+> {
            fn from_iter<I: IntoIterator<Item = $item>>(elements: I) -> Self {
                Self(elements.into_iter().collect())
            }
        }

        impl<$($of: Clone $(+ $order)?),+> Extend<$item> for $name<$($of),+> {
            fn extend<I: IntoIterator<Item = $item>>(&mut self, elements: I) {
                self.0.extend(elements);
            }
        }

        impl<$($of: Clone $(+ $order)?),+> IntoIterator for $name<$($of),+> {
            type Item = $item;
            type IntoIter = <im::$name<$($of),+> as IntoIterator>::IntoIter;
            fn into_iter(self) -> Self::IntoIter {
                self.0.into_iter()
            }
        }

        impl<'a, $($of $(: $order)?),+> IntoIterator for &'a $name<$($of),+> {
            type Item = $borrowed;
            type IntoIter = $iter;
            fn into_iter(self) -> Self::IntoIter {
                self.iter()
            }
        }
    };
}

like_im!(Vector<T>, T, &'a T, Iter<'a, T>);
like_im!(
    OrdMap<K: Ord, V>,
    (K, V),
    (&'a K, &'a V),
    <&'a im::OrdMap<K, V> as IntoIterator>::IntoIter
);
like_im!(OrdSet<T: Ord>, T, &'a T, <&'a im::OrdSet<T> as IntoIterator>::IntoIter);

#[cfg(test)]
mod tests {
    use super::*;
    use foldhash::quality::FixedState;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::hash::BuildHasher;

    /// Hashes a value in the same way as the checker.
    fn fingerprint(value: &impl Hash) -> u64 {
        FixedState::with_seed(1).hash_one(value)
    }

    /// Returns one hash for each way to split a sequence into two collections.
    fn split<C: FromIterator<T> + Hash, T: Clone>(all: &[T]) -> Vec<u64> {
        let halves = |at: usize| {
            let collect = |half: &[T]| half.iter().cloned().collect::<C>();
            (collect(&all[..at]), collect(&all[at..]))
        };
        (0..=all.len()).map(|at| fingerprint(&halves(at))).collect()
    }

    fn all_differ(mut hashes: Vec<u64>) -> bool {
        let count = hashes.len();
        hashes.sort_unstable();
        hashes.dedup();
        hashes.len() == count
    }

    proptest! {
        #[test]
        fn a_list_behaves_like_a_slice(all in vec(0u8..3, 1..400), at in 0usize..400) {
            let list = Vector::from(all.clone());
            let at = at % all.len();
            prop_assert!(list.iter().rev().eq(all.iter().rev()));
            prop_assert!(list.iter().skip(at).eq(&all[at..]));
            let mut copy = list.clone();
            prop_assert_eq!(&copy, &list);
            copy[at] += 1;
            prop_assert_ne!(&copy, &list);
            copy[at] -= 1;
            prop_assert_eq!(&copy, &list);
        }

        #[test]
        fn collections_that_differ_only_in_where_one_ends_hash_differently(all in vec(0u8..3, 0..12)) {
            prop_assert!(all_differ(split::<Vector<u8>, u8>(&all)));
            // The elements ascend, so a set keeps all of them in the same order.
            let ascending: Vec<u16> = (0..).zip(&all).map(|(index, n)| 3 * index + u16::from(*n)).collect();
            prop_assert!(all_differ(split::<OrdSet<u16>, u16>(&ascending)));
            let entries: Vec<(u16, u8)> = ascending.iter().copied().zip(all.iter().copied()).collect();
            prop_assert!(all_differ(split::<OrdMap<u16, u8>, (u16, u8)>(&entries)));
        }

        #[test]
        fn nested_collections_that_differ_only_in_where_one_ends_hash_differently(all in vec(0u8..3, 1..12)) {
            let nested = |at: usize| {
                let (one, two) = all.split_at(at);
                let list = |half: &[u8]| half.iter().copied().collect::<Vector<u8>>();
                [list(one), list(two)].into_iter().collect::<Vector<Vector<u8>>>()
            };
            let mut hashes: Vec<u64> = (0..=all.len()).map(|at| fingerprint(&nested(at))).collect();
            hashes.push(fingerprint(&Vector::from([all.iter().copied().collect::<Vector<u8>>()])));
            prop_assert!(all_differ(hashes));
        }
    }

    #[test]
    fn an_empty_collection_within_another_one_counts() {
        let nothing: Vector<Vector<u8>> = Vector::new();
        assert_ne!(
            fingerprint(&nothing),
            fingerprint(&Vector::from([Vector::<u8>::new()]))
        );
    }

    #[test]
    fn serialization_matches_im() {
        let list: Vector<u8> = (1..4).collect();
        let bytes = postcard::to_vec(&list).expect("it can be written");
        assert_eq!(bytes, postcard::to_vec(&*list).expect("it can be written"));
        assert_eq!(postcard::from_bytes::<Vector<u8>>(&bytes), Ok(list));
    }
}
