//! The seeds of the randomized tests, and their random number generator.

use proptest::test_runner::Config;

/// The environment variable that selects a single seed.
const SEED: &str = "KEEPRIGHT_SEED";

/// The environment variable that scales the number of seeds of each test. The default is 100.
const PERCENT: &str = "KEEPRIGHT_SEED_PERCENT";

/// Runs `test` with `count` seeds, unless the environment selects other seeds. If a run fails,
/// prints a command that repeats it, with `name` as the test filter.
pub fn with_seeds(name: &str, count: u64, mut test: impl FnMut(u64)) {
    for_each_seed(name, count, &mut test);
}

fn for_each_seed(name: &str, count: u64, test: &mut dyn FnMut(u64)) {
    struct Replay<'a>(&'a str, u64);
    impl Drop for Replay<'_> {
        fn drop(&mut self) {
            if std::thread::panicking() {
                let Self(name, seed) = self;
                eprintln!(
                    "seed {seed}; to repeat, run: {SEED}={seed} cargo test --test zab {name}"
                );
            }
        }
    }
    let seeds = variable(SEED).map_or(0..scaled(count), |seed| seed..seed + 1);
    println!("{name}: seeds {seeds:?}; to run one: {SEED}=n cargo test --test zab {name}");
    for seed in seeds {
        let _replay = Replay(name, seed);
        test(seed);
    }
}

/// Returns a proptest configuration with `count` cases, which are scaled like seeds.
pub fn cases(count: u64) -> Config {
    Config::with_cases(scaled(count).try_into().unwrap_or(u32::MAX))
}

/// Returns whether the environment omits seeds. A test then cannot expect to reach rare states.
pub fn few_seeds() -> bool {
    variable(SEED).is_some() || scaled(100) < 100
}

fn scaled(count: u64) -> u64 {
    let percent = variable(PERCENT).unwrap_or(100);
    (count.saturating_mul(percent) / 100).max(1)
}

fn variable(name: &str) -> Option<u64> {
    let value = std::env::var(name).ok()?;
    let number = value.parse();
    Some(number.unwrap_or_else(|_| panic!("{name} must be a number, not {value:?}")))
}

/// A small random number generator (SplitMix64).
#[derive(Clone, Debug)]
pub struct Random(pub u64);

impl Random {
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        x ^ (x >> 31)
    }

    /// Returns a number below `limit`, which must not be 0.
    pub fn below(&mut self, limit: usize) -> usize {
        (self.next() % limit as u64) as usize
    }

    /// Returns true with the given probability in percent.
    pub fn chance(&mut self, percent: u8) -> bool {
        self.below(100) < usize::from(percent)
    }

    pub fn pick<T: Clone>(&mut self, of: &[T]) -> Option<T> {
        (!of.is_empty()).then(|| of[self.below(of.len())].clone())
    }

    /// Returns a number within the inclusive bounds.
    pub fn between(&mut self, (least, most): (u64, u64)) -> u64 {
        least + self.next() % (most - least + 1)
    }
}
