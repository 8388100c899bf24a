//! Balances the frontier between the processes of a distributed search.
//!
//! A state stays with the process that found it, so a process with more states also finds more.
//! Without balancing, one process would end up with most of the work. The processes therefore
//! transfer serialized states between levels. This does not affect the result.

use super::distributed::DistributedSearch;
use super::frontier::{CHUNK, Level, Piece};
use super::level::share;
use crate::search::workers::Failure;

/// The size limit of one transfer. With the default batch size, it is about a million states.
const MAX_TRANSFER_BATCHES: usize = 128;

/// Plans transfers `(from, to, count)` that even out `sizes`. A small imbalance is left alone.
fn transfers(sizes: &[usize], least: usize) -> Vec<(usize, usize, usize)> {
    let fair = sizes.iter().sum::<usize>() / sizes.len();
    let mut transfers = Vec::new();
    // All processes wait for the one with the most states, so only the maximum matters.
    if sizes.iter().all(|size| *size <= fair + fair / 64 + least) {
        return transfers;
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
                transfers.push((from, to, given));
            }
            surplus -= given;
            *missing -= given;
        }
    }
    transfers
}

/// Encodes bytes as 64-bit words, preceded by the length in bytes.
fn words(bytes: &[u8]) -> impl Iterator<Item = u64> {
    let words = bytes.chunks(8).map(|bytes| {
        let mut word = [0; 8];
        word[..bytes.len()].copy_from_slice(bytes);
        u64::from_le_bytes(word)
    });
    std::iter::once(bytes.len() as u64).chain(words)
}

/// Decodes one output of [`words`], and returns the bytes and the remaining words.
fn bytes(words: &[u64]) -> Option<(Vec<u8>, &[u64])> {
    let (length, words) = words.split_first()?;
    let length = usize::try_from(*length).ok()?;
    let (words, rest) = words.split_at_checked(length.div_ceil(8))?;
    let mut bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
    bytes.truncate(length);
    Some((bytes, rest))
}

impl DistributedSearch<'_, '_> {
    /// Evens out the frontier if the model can serialize states. `sizes` has the size of each
    /// process's frontier.
    pub fn even_out(&self, level: &mut Level, sizes: &[usize]) -> Result<(), Failure> {
        let space = &*self.search.space;
        let batch_size = self.search.limits.batch_size;
        let transfers = transfers(sizes, share(batch_size));
        if transfers.is_empty() || space.pack(Piece::Numbered(&[])).is_none() {
            return Ok(());
        }
        let mut given = vec![Vec::new(); sizes.len()];
        for (_, to, count) in transfers
            .iter()
            .filter(|(from, ..)| *from == self.workers.index())
        {
            // A transfer is held in memory uncompressed, so limit it. The rest moves after the next
            // level.
            let count = (MAX_TRANSFER_BATCHES * batch_size).min(*count);
            for batch in level.take_last(space, count) {
                let packed = batch.pieces(CHUNK).filter_map(|piece| space.pack(piece));
                packed.for_each(|packed| given[*to].extend(words(&packed)));
            }
        }
        for words in self.workers.exchange(given)? {
            let mut words = &*words;
            while !words.is_empty() {
                let states = bytes(words).and_then(|(packed, rest)| {
                    words = rest;
                    space.unpack(&packed)
                });
                let corrupt = || Failure("another process sent corrupt states".to_owned());
                level.add_states(space, states.ok_or_else(corrupt)?, share(batch_size));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_even_out_the_sizes() {
        for sizes in [&[100, 300][..], &[0, 0, 1000], &[7, 900, 20, 901], &[5]] {
            let mut after = sizes.to_vec();
            for (from, to, count) in transfers(sizes, 4) {
                after[from] -= count;
                after[to] += count;
            }
            let fair = sizes.iter().sum::<usize>() / sizes.len();
            assert!(
                after.iter().all(|size| size.abs_diff(fair) <= sizes.len()),
                "{after:?}"
            );
        }
        assert!(transfers(&[1000, 1030], 4).is_empty());
        assert_eq!(transfers(&[1000, 1100], 4), [(1, 0, 50)]);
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
