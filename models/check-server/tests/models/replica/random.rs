//! The random choices of generated inputs.

pub use keepright_engine::explore::random::Random;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;

/// Returns a set that contains each of the servers 0 to 6 with the given probability.
pub fn some_servers(random: &mut Random, percent: usize) -> ServerSet {
    (0..7)
        .filter(|_| random.below(100) < percent)
        .map(ServerId)
        .collect()
}
