//! Tests of the replica model's reductions and bounds.

use search::engine::{self, End, Limits, Progress};
use service_models::replica::scenario::{Allowance, Bounds};
use service_models::replica::{Model, World, catalogue, fixtures};
use std::collections::BTreeSet;
use std::sync::Mutex;

/// Returns the number of states, and the hashes of their parts other than the network.
fn reachable(model: Model) -> (usize, BTreeSet<u64>) {
    let found = Mutex::default();
    let visit = |world: &World, _| {
        let hash = fixtures::hash_without_network(world);
        BTreeSet::insert(&mut found.lock().unwrap(), hash);
    };
    let limits = Limits::none_in_tests(1);
    let outcome = engine::search_and_visit(&model, limits, &Progress::default(), &visit);
    assert_eq!(outcome.end, End::Complete);
    (outcome.distinct, found.into_inner().unwrap())
}

#[test]
fn dropping_obsolete_messages_hides_no_state_of_servers_and_clients() {
    let [(all, expected), (fewer, found)] = fixtures::unreduced_and_reduced().map(reachable);
    assert!(fewer < all, "{fewer} of {all} states");
    assert!(found == expected, "{} and {}", found.len(), expected.len());
}

#[test]
fn flags_name_only_the_budgets_that_differ_from_the_recorded_ones() {
    let changes = ["crashes=1", "ticks=2"].map(|text| text.parse::<Allowance>().unwrap());
    let bounds = Bounds::of(catalogue::find("failover").unwrap(), &changes);
    assert_eq!(bounds.flags(), "--case failover --budget ticks=2");
    for invalid in ["crashes", "crashes=many", "floods=1"] {
        assert!(invalid.parse::<Allowance>().is_err(), "{invalid}");
    }
}
