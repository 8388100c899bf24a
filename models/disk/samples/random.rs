//! The random choices and the result of one sample.

use storage::Compression;

/// The result of a sample. An error describes the rule that the code has violated.
pub type Verdict<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The SplitMix64 generator, which gives the same samples on every platform.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ mixed >> 31) % limit as u64) as usize
    }

    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }

    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    pub fn compression(&mut self) -> Compression {
        self.pick(&[Compression::None, Compression::Gzip, Compression::Snappy])
    }

    /// Changes one bit.
    pub fn flip(&mut self, bytes: &mut [u8]) {
        bytes[self.below(bytes.len())] ^= 1 << self.below(8);
    }
}
