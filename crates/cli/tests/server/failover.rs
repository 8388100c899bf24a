//! Tests what the clients of real servers see when the leader fails.

use super::*;

/// Kills the leader while a client of a follower has writes in flight. Returns the version of the
/// znode after each write, or the error that ends the connection.
fn write_through_a_failover(more: &str, count: usize) -> io::Result<Vec<i32>> {
    // Long ticks give a slow machine enough time for an election.
    let mut ensemble = Ensemble::start_with_client_ports_and(&format!("{more}\ntickTime=2000\n"));
    ensemble.all_serve();
    let servers = &mut ensemble.servers;
    servers.sort_by_cached_key(|server| server.word("srvr").contains("Mode: leader"));
    let mut client = servers[0].client();
    let write = Request::SetData {
        path: "/".to_owned(),
        data: Default::default(),
        version: -1,
    };
    for number in 0..count {
        if number == count / 2 {
            servers[2].kill();
        }
        (*client).send(&write)?;
    }
    let version = |_| match (*client).receive(&write)?.result {
        Ok(Response::Stat(stat)) => Ok(stat.version),
        other => panic!("{other:?}"),
    };
    (0..count).map(version).collect()
}

#[test]
fn writes_complete_once_and_in_order_when_the_leader_is_killed() {
    let versions = write_through_a_failover("", 200).unwrap();
    assert_eq!(versions, Vec::from_iter(1..=200));
}

#[test]
fn connections_close_at_an_election_if_holding_is_disabled() {
    assert!(write_through_a_failover("holdConnectionsDuringElection=false", 200).is_err());
}
