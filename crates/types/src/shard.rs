//! Divides a range of random seeds among several machines.
//!
//! Each seed belongs to exactly one shard.

use std::ops::Range;
use std::str::FromStr;

/// One of N nearly equal parts of a range of seeds, written `I/N`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The number of this shard, starting at 1.
    number: u64,
    of: u64,
}

/// The error for text that is not a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a shard is I/N, with I from 1 to N, such as 2/8")]
pub struct ParseShardError;

impl FromStr for Shard {
    type Err = ParseShardError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.split_once('/');
        let parsed = parts.and_then(|(i, n)| Some((i.parse().ok()?, n.parse().ok()?)));
        match parsed {
            Some((number, of)) if (1..=of).contains(&number) => Ok(Self { number, of }),
            _ => Err(ParseShardError),
        }
    }
}

impl Shard {
    /// The shard that contains all seeds.
    pub const ALL: Self = Self { number: 1, of: 1 };

    /// Returns the part of `seeds` that belongs to this shard.
    pub fn part(self, seeds: &Range<u64>) -> Range<u64> {
        let count = u128::from(seeds.end - seeds.start);
        let index = |number: u64| {
            let before = count * u128::from(number) / u128::from(self.of);
            seeds.start + before as u64
        };
        index(self.number - 1)..index(self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_seed_is_in_one_shard_alone() {
        for (seeds, of) in [
            (1..101, 1),
            (1..101, 7),
            (5..8, 8),
            (3..3, 2),
            (0..u64::MAX, 3),
        ] {
            let parts: Vec<_> = (1..=of)
                .map(|number| Shard { number, of }.part(&seeds))
                .collect();
            // Each shard starts where the previous one ends.
            assert_eq!(parts[0].start, seeds.start);
            assert!(
                parts.windows(2).all(|two| two[0].end == two[1].start),
                "{parts:?}"
            );
            assert_eq!(parts[parts.len() - 1].end, seeds.end);
            let sizes: BTreeSet<_> = parts.iter().map(|part| part.end - part.start).collect();
            assert!(sizes.len() <= 2, "the shards are uneven: {sizes:?}");
        }
    }

    #[test]
    fn shard_syntax_is_validated() {
        assert_eq!("2/8".parse(), Ok(Shard { number: 2, of: 8 }));
        for text in ["0/8", "9/8", "1/0", "1", "a/b", "1/2/3", "-1/2", ""] {
            let shard: Result<Shard, _> = text.parse();
            assert!(shard.is_err(), "{text}");
        }
    }
}
