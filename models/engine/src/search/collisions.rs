//! Estimates the probability that a hash collision made the search skip a state.

/// Returns the probability that two of `distinct` states have the same 64-bit hash.
///
/// The result is the birthday bound n² / 2⁶⁵, multiplied by `of_a_pair`. That factor states how
/// much more often a pair of states collides than with an ideal hash.
pub fn probability(distinct: usize, of_a_pair: f64) -> f64 {
    (distinct as f64).powi(2) / 2f64.powi(65) * of_a_pair
}

/// Returns the factor by which the minimum of several hashes collides more often than one hash.
/// Symmetry reduction uses such minima, which cluster near zero.
pub fn minimum_hash_factor(hashes: usize) -> f64 {
    let hashes = hashes as f64;
    hashes * hashes / (2.0 * hashes - 1.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::search::intern::fingerprint;
    use std::collections::HashMap;

    #[test]
    fn collision_estimate_matches_short_hashes() {
        const STATES: u32 = 4000;
        const VALUES: u64 = 1 << 20;
        for hashes in [1, 6, 24, 120] {
            let mut pairs = 0;
            for round in 0..8 {
                let mut seen: HashMap<u64, u32> = HashMap::new();
                for state in 0..STATES {
                    let all = (0..hashes).map(|hash| fingerprint(&(round, state, hash)) % VALUES);
                    let known = seen.entry(all.min().expect("a hash")).or_default();
                    pairs += *known;
                    *known += 1;
                }
            }
            let expected = 8.0 * f64::from(STATES).powi(2) / 2.0 / VALUES as f64;
            let ratio = f64::from(pairs) / (expected * minimum_hash_factor(hashes));
            assert!((0.7..1.3).contains(&ratio), "{hashes} hashes: {ratio}");
        }
    }
}
