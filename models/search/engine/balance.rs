//! States move between processes that search together, from who has many to who has few.
//!
//! A state stays where it was found, so who has more finds more, and in the end one process would do most of the work while the others wait for
//! it. So between two levels some states are moved, packed. What is found does not depend on where that is.

use super::Expand;
use super::level::{most_in_memory, share};
use super::together::Shared;
use super::waiting::{Batch, CHUNK, Level};
use crate::team::Failure;
use std::hash::Hash;

/// Who gives how many states to whom, so that all have about the same. Nothing, if it would not be worth its while.
fn gifts(sizes: &[usize], least: usize) -> Vec<(usize, usize, usize)> {
    let fair = sizes.iter().sum::<usize>() / sizes.len();
    let mut gifts = Vec::new();
    // All wait for who has most: what it has more is time that is lost.
    if sizes.iter().all(|size| *size <= fair + fair / 64 + least) {
        return gifts;
    }
    let mut missing: Vec<usize> = sizes
        .iter()
        .map(|size| fair.saturating_sub(*size))
        .collect();
    for (from, size) in sizes.iter().enumerate() {
        let mut surplus = size.saturating_sub(fair);
        for (to, missing) in missing.iter_mut().enumerate() {
            let given = surplus.min(*missing);
            if given > 0 {
                gifts.push((from, to, given));
            }
            surplus -= given;
            *missing -= given;
        }
    }
    gifts
}

/// Bytes as words: first how many there are.
fn words(bytes: &[u8]) -> impl Iterator<Item = u64> {
    let words = bytes.chunks(8).map(|bytes| {
        let mut word = [0; 8];
        word[..bytes.len()].copy_from_slice(bytes);
        u64::from_le_bytes(word)
    });
    std::iter::once(bytes.len() as u64).chain(words)
}

/// What [`words`] was made of, and what comes after it.
fn bytes(words: &[u64]) -> Option<(Vec<u8>, &[u64])> {
    let (length, words) = words.split_first()?;
    let length = usize::try_from(*length).ok()?;
    let (words, rest) = words.split_at_checked(length.div_ceil(8))?;
    let mut bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
    bytes.truncate(length);
    Some((bytes, rest))
}

impl<M> Shared<'_, '_, M>
where
    M: Expand + Sync,
    M::State: Hash + Send + Sync,
{
    /// Sees that all processes have about as many states to expand, if these can be packed. `sizes` says how many each has.
    pub fn even_out(&self, level: &mut Level<M::State>, sizes: &[usize]) -> Result<(), Failure> {
        let (model, slab) = (self.search.model, self.search.limits.slab);
        let gifts = gifts(sizes, share(slab));
        if gifts.is_empty() || model.pack(&[]).is_none() {
            return Ok(());
        }
        let mut given = vec![Vec::new(); sizes.len()];
        for (_, to, count) in gifts.iter().filter(|(from, ..)| *from == self.team.index()) {
            // A gift is in memory as a whole, and whole states are large. The rest is given after the next level.
            let count = most_in_memory(slab).min(*count);
            for states in level.take_last(model, count).chunks(CHUNK) {
                let packed = model.pack(states).unwrap_or_default();
                given[*to].extend(words(&packed));
            }
        }
        for words in self.team.exchange(given)? {
            let mut words = &*words;
            while !words.is_empty() {
                let states = bytes(words).and_then(|(packed, rest)| {
                    words = rest;
                    model.unpack(&packed)
                });
                let damaged = || Failure("another process has sent what are no states".to_owned());
                let mut states = states.ok_or_else(damaged)?;
                while !states.is_empty() {
                    let rest = states.split_off(share(slab).min(states.len()));
                    let part = std::mem::replace(&mut states, rest);
                    level.add(Batch::of(model, part), share(slab));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_gifts_all_have_about_the_same() {
        for sizes in [&[100, 300][..], &[0, 0, 1000], &[7, 900, 20, 901], &[5]] {
            let mut after = sizes.to_vec();
            for (from, to, count) in gifts(sizes, 4) {
                after[from] -= count;
                after[to] += count;
            }
            let fair = sizes.iter().sum::<usize>() / sizes.len();
            assert!(
                after.iter().all(|size| size.abs_diff(fair) <= sizes.len()),
                "{after:?}"
            );
        }
        assert!(gifts(&[1000, 1030], 4).is_empty());
        assert_eq!(gifts(&[1000, 1100], 4), [(1, 0, 50)]);
    }

    #[test]
    fn bytes_come_back_from_words() {
        let all: Vec<u64> = [&b"some bytes"[..], b"", b"12345678"]
            .into_iter()
            .flat_map(words)
            .collect();
        let (first, rest) = bytes(&all).expect("bytes");
        let (second, rest) = bytes(rest).expect("none");
        let (third, rest) = bytes(rest).expect("bytes");
        assert_eq!(
            (&*first, &*second, &*third),
            (&b"some bytes"[..], &b""[..], &b"12345678"[..])
        );
        assert!(rest.is_empty() && bytes(&[9, 1]).is_none());
    }
}
