//! Tests a distributed search on a historical bug.

use crate::mutants::cases;
use keepright_engine::search::distributed::{Hosts, connect};
use keepright_engine::search::engine::{self, Limits, Progress};
use std::net::TcpListener;
use std::thread;

/// Searches with `count` workers. Returns the first worker's state count and its path to the
/// violation.
fn found(count: usize) -> (usize, String) {
    // The levels of this search are large enough to be distributed.
    let bug = cases::all().find(|case| case.name == "zk3911");
    let case = bug.expect("zk3911 is a historical bug");
    let free = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port"));
    let address = |port: TcpListener| port.local_addr().expect("bound").to_string();
    let hosts = Hosts::new(Vec::from_iter(free).into_iter().map(address).collect());
    let search = |index| {
        let member = connect(&hosts, index, 0, &mut || Ok(())).expect("the workers connect");
        let limits = Limits {
            workers: Some(Box::leak(Box::new(member))),
            max_states_with_parents: 0, // `check run` uses this value for a distributed search.
            ..Limits::none(1)
        };
        let model = case.environment();
        let outcome = engine::search(&model, limits, &Progress::default());
        let path = outcome.path(&model, &outcome.discoveries[0]);
        (outcome.distinct, path.address())
    };
    thread::scope(|scope| {
        for index in 1..count {
            scope.spawn(move || search(index));
        }
        search(0)
    })
}

#[test]
fn counterexample_does_not_depend_on_the_number_of_workers() {
    let alone = found(1);
    assert!(alone.0 > 50_000, "{alone:?}");
    assert_eq!(found(4), alone);
}
