//! Generated inputs, whose results are compared with small independent specifications.
//!
//! These checks sample the content of inputs, whereas the replica model searches their
//! interleavings. The seeds are fixed, so every run checks the same inputs.
//!
//! Spec: `spec/verification/service-model.md`.

/// Returns an error with the formatted context unless both values are equal.
macro_rules! same {
    ($found:expr, $expected:expr, $($context:tt)+) => {{
        let found = &$found;
        let expected = &$expected;
        if found != expected {
            let context = format!($($context)+);
            return Err(format!("{context}: found {found:?}, but expected {expected:?}"));
        }
    }};
}

mod addresses;
mod bench;
mod grammar;
mod histories;
mod messages;
mod random;
mod requests;

use bench::Outcome;
use keepright_server_models::service::Model;
use keepright_server_models::service::replica::{Actor, catalogue};
use keepright_service::replica::State;
use random::Random;
use stateright::Model as _;

/// The indices of two servers among five voters.
const FOLLOWER: usize = 0;
const LEADER: usize = 4;

#[test]
fn member_lists() {
    sample(3000, requests::check_list);
}

#[test]
fn typing_errors() {
    sample(10_000, requests::check_typing_errors);
}

#[test]
fn reconfigurations() {
    sample(4000, requests::check_reconfiguration);
}

#[test]
fn leadership_transfers() {
    sample(1000, requests::check_transfer);
}

#[test]
fn address_changes() {
    sample(1000, addresses::check);
}

#[test]
fn memberships() {
    let leader = server(LEADER);
    sample(400, |it| histories::check_memberships(it, leader.1));
}

#[test]
fn digests() {
    sample(1000, histories::check_digests);
}

#[test]
fn snapshot_schedule() {
    sample(60, histories::check_snapshots);
}

#[test]
fn recovered_tree() {
    sample(500, histories::check_recovered_tree);
}

#[test]
fn read_index_rounds() {
    let leader = server(LEADER);
    sample(300, |it| messages::check_rounds(it, leader));
}

#[test]
fn reordered_acks() {
    let leader = server(LEADER);
    sample(300, |it| messages::check_acks(it, leader));
}

#[test]
fn retransmission_timeout() {
    let follower = server(FOLLOWER);
    sample(100, |it| messages::check_retransmissions(it, follower));
}

#[test]
fn lag_limit() {
    let follower = server(FOLLOWER);
    sample(50, |it| messages::check_lag_limit(it, follower));
}

#[test]
fn digest_log() -> Outcome {
    histories::check_digest_log()
}

/// Returns one of five serving voters, of which the first has a client and the last leads.
fn server(index: usize) -> (&'static Actor, &'static State) {
    let model = Model::unmodified(catalogue::bounds("elections", &[]).on(5));
    let world = model.init_states().remove(0);
    assert_eq!(world.record.violations, []);
    let (id, state) = world.replicas().nth(index).expect("the server runs");
    (model.actor(id, 1), state)
}

fn sample(count: u32, check: impl Fn(&mut Random) -> Outcome) {
    keepright_test_support::seeds::check(count, &|seed| check(&mut Random::new(seed)));
}
