//! Runs the targets without libFuzzer, on deterministic random mutations of their seed inputs.

#![allow(clippy::disallowed_macros)] // Only tests and fuzzers print here.

use super::ALL;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};

/// The default number of mutations per seed input. The variable `ROUNDS` overrides it.
const ROUNDS: usize = 200;

/// A seeded random source.
struct Rng(ChaCha8Rng);

impl Rng {
    fn below(&mut self, bound: usize) -> usize {
        (self.0.next_u64() % bound.max(1) as u64) as usize
    }
}

/// Byte values that are boundaries in most formats.
const EDGES: [u8; 8] = [0, 1, 2, 0x7f, 0x80, 0xfe, 0xff, b'\n'];
/// The maximum number of bytes that one mutation copies, deletes or overwrites.
const MAX_MUTATION_BYTES: usize = 16;

/// Applies one to four random mutations.
fn mutate(bytes: &mut Vec<u8>, rng: &mut Rng) {
    for _ in 0..1 + rng.below(4) {
        let at = rng.below(bytes.len());
        let end = bytes.len().min(at + 1 + rng.below(MAX_MUTATION_BYTES));
        match rng.below(6) {
            0 => drop(bytes.drain(at..end)),
            1 => bytes
                .splice(at..at, [EDGES[rng.below(EDGES.len())]])
                .for_each(drop),
            2 => {
                let copy = bytes[at..end].to_vec();
                let to = rng.below(bytes.len());
                bytes.splice(to..to, copy).for_each(drop);
            }
            3 => bytes[at..end].fill(EDGES[rng.below(EDGES.len())]),
            4 => bytes.truncate(end),
            _ => {
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= 1 << rng.below(8);
                }
            }
        }
    }
}

#[test]
fn every_target_survives_mutated_seeds() {
    let rounds = std::env::var("ROUNDS").map(|rounds| rounds.parse().expect("a number"));
    for target in ALL {
        let mut rng = Rng(ChaCha8Rng::seed_from_u64(1));
        for seed in (target.seeds)() {
            target.run(&seed);
            for _ in 0..rounds.clone().unwrap_or(ROUNDS) {
                let mut bytes = seed.clone();
                mutate(&mut bytes, &mut rng);
                println!("{}: {}", target.name, bytes.escape_ascii());
                target.run(&bytes);
            }
        }
    }
}
