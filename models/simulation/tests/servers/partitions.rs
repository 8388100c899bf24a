//! An ensemble must have a leader whenever some server has working links to a quorum.

use super::{Ensemble, USUAL};
use keepright_simulation::Settings;
use keepright_types::rng::Rng;
use std::collections::BTreeSet;

/// The failed links, as pairs of sender and receiver.
type FailedLinks = BTreeSet<(u8, u8)>;

impl Ensemble {
    fn of_voters(servers: u8, seed: u64) -> Self {
        Self::serving(Settings { servers, ..USUAL }, seed)
    }

    /// Moves leadership down to `leader` by pausing each server with a higher id.
    fn move_leadership_to(&mut self, leader: u8) {
        for sid in self.sids().filter(|sid| *sid > leader) {
            self.pause_ms(sid, 1500);
            self.run_ms(2000);
        }
    }

    /// Returns whether some server has working links in both directions to a quorum.
    fn can_have_leader(&self, failed: &FailedLinks) -> bool {
        let works = |one, other| !failed.contains(&(one, other)) && !failed.contains(&(other, one));
        self.sids().any(|sid| {
            let linked = self.sids().filter(|peer| works(sid, *peer)).count();
            2 * linked > self.sids().len()
        })
    }

    fn has_one_working_leader(&mut self) -> bool {
        matches!(self.leaders()[..], [leader] if self.can_commit(leader))
    }

    /// Fails these links. Asserts that within 4 s there is exactly one working leader if one is
    /// possible, and otherwise no leader.
    fn assert_leader_if_possible(mut self, failed: FailedLinks) {
        let before = self.leaders();
        self.cut(|from, to| failed.contains(&(from, to)));
        // A round takes up to 100 ms.
        for round in 0..42 {
            self.run_ms(50);
            let is_settled = if self.can_have_leader(&failed) {
                self.has_one_working_leader()
            } else {
                round >= 40 && self.leaders().is_empty()
            };
            if is_settled {
                return;
            }
        }

        let after = self.leaders();
        panic!("with failed links {failed:?}, the leaders changed from {before:?} to {after:?}");
    }
}

/// Returns the links whose bit is set in `mask`.
fn select(links: &[(u8, u8)], mask: u64) -> impl Iterator<Item = (u8, u8)> {
    let numbered = links.iter().enumerate();
    numbered.filter_map(move |(bit, link)| (mask >> bit & 1 == 1).then_some(*link))
}

#[test]
fn three_servers_have_a_leader_in_every_directed_link_graph_that_allows_one() {
    let links = [(1, 2), (2, 1), (1, 3), (3, 1), (2, 3), (3, 2)];
    for graph in 0..64 {
        for leader in [2, 3] {
            let mut ensemble = Ensemble::of_voters(3, graph);
            ensemble.move_leadership_to(leader);
            ensemble.assert_leader_if_possible(select(&links, graph).collect());
        }
    }
}

/// Tries a sample of the 1,024 graphs. A test of the actors alone tries all of them.
#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn five_servers_have_a_leader_in_undirected_link_graphs_that_allow_one() {
    let pairs: Vec<(u8, u8)> = (1..=5)
        .flat_map(|one| (one + 1..=5).map(move |other| (one, other)))
        .collect();
    for graph in (0..1024).step_by(7) {
        let failed = select(&pairs, graph).flat_map(|(one, other)| [(one, other), (other, one)]);
        Ensemble::of_voters(5, graph).assert_leader_if_possible(failed.collect());
    }
}

/// The failed links change randomly every 100 ms to 5 s, for ten minutes per ensemble size.
#[test]
#[ignore = "slow; cargo xtask overnight runs it"]
fn leader_is_established_soon_after_every_link_change() {
    // Short failures cause wrong suspicions, after which the servers wait this long for a leader.
    const DETECTION_MS: u64 = 1500;

    // Five voters may split between two leaders that have no link, which costs a second election.
    for (size, seed, election_ms) in [(3, 1, 500), (5, 2, 1000)] {
        let limit_ms = DETECTION_MS + election_ms;
        let mut ensemble = Ensemble::of_voters(size, seed);
        let mut rng = Rng::new(seed);

        let mut checks = 0;
        for _ in 0..240 {
            let links = (1..=size).flat_map(|from| (1..=size).map(move |to| (from, to)));
            let quarters = rng.below(3);
            let failed = links.filter(|(from, to)| from != to && rng.below(4) < quarters);
            let failed: FailedLinks = failed.collect();
            ensemble.cut(|from, to| failed.contains(&(from, to)));
            let duration_ms = 100 + rng.below(4900);
            ensemble.run_ms(duration_ms.min(limit_ms));
            if duration_ms >= limit_ms && ensemble.can_have_leader(&failed) {
                checks += 1;
                // An isolated leader keeps its role for 1.35 s, although it cannot commit.
                assert!(ensemble.can_commit(ensemble.leader()), "{failed:?}");
            }
            ensemble.run_ms(duration_ms.saturating_sub(limit_ms + 50));
        }
        assert!(checks > 66, "{checks}");
    }
}
