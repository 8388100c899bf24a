//! Tests `keepright move-leader` with real servers.

use super::*;
use nix::sys::signal::Signal;
use serde_json::Value;

const PROOF: &str = "digest super:test";
/// Long ticks give a slow machine enough time for an election.
const SETTINGS: &str =
    "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\ntickTime=1000\n";

/// Waits until all three servers serve, and returns the leader's id.
fn leader(host: &str) -> u64 {
    let start = Instant::now();
    loop {
        let (json, _, code) = run(&["status", "--json", host], "");
        let status: Value = serde_json::from_str(&json).unwrap();
        let servers = status["servers"].as_array().unwrap();
        let leader = servers.iter().find(|server| server["role"] == "leader");
        if let (0, Some(leader)) = (code, leader) {
            return leader["id"].as_u64().unwrap();
        }
        assert!(start.elapsed() < LIMIT, "{status}");
    }
}

#[test]
fn a_client_that_may_reconfigure_may_move_the_leader() {
    let mut ensemble = Ensemble::start_with_client_ports_and(SETTINGS);
    ensemble.all_serve();
    let host = format!("127.0.0.1:{}", ensemble.servers[0].port);
    let ask = |more: &[&str], proof: &str| {
        let all = [&["move-leader", "--auth", "-", &host], more].concat();
        run(&all, proof)
    };
    let old = leader(&host);
    let (_, error, code) = ask(&[], "digest super:wrong");
    assert!(code == 1 && error.contains("permission denied"), "{error}");
    let (_, error, code) = ask(&["7"], PROOF);
    assert_eq!(
        (error.as_str(), code),
        ("server 7 is not one of the other voters", 1)
    );
    assert_eq!(leader(&host), old, "the requests were rejected");
    let (out, error, code) = ask(&[&old.to_string()], PROOF);
    assert_eq!(
        (out, code),
        (format!("server {old} is already the leader"), 0),
        "{error}"
    );

    // First choose the lowest id, which an election would not prefer. Then let the server choose.
    let lowest = if old == 1 { 2 } else { 1 };
    let (out, error, code) = ask(&[&lowest.to_string()], PROOF);
    assert_eq!((error.as_str(), code), ("", 0), "{out}");
    let expected =
        format!("leadership moved from server {old} to server {lowest}; writes paused for ");
    assert!(out.starts_with(&expected), "{out}");
    assert_eq!(leader(&host), lowest);
    let (out, ..) = run(&["status", &host], "");
    let reason = format!("last election: server {lowest} takes over, because an operator");
    assert!(out.contains(&reason), "{out}");
    let (out, error, code) = ask(&[], PROOF);
    assert_eq!((error.as_str(), code), ("", 0), "{out}");
    assert_ne!(leader(&host), lowest);

    // Leadership cannot move to a server that is down.
    let server = &mut ensemble.servers[2];
    server.kill();
    let (_, error, code) = ask(&["3"], PROOF);
    assert!(code == 1 && error.contains("server 3"), "{error}");
}

#[test]
fn the_credentials_of_each_server_may_move_the_leader() {
    let mut ensemble = Ensemble::start_with_client_ports_and(SETTINGS);
    ensemble.all_serve();
    for server in &ensemble.servers {
        let host = format!("127.0.0.1:{}", server.port);
        let old = leader(&host);
        let auth = server.dir.path().join("keepright.auth");
        let (_, error, code) = run(
            &["move-leader", "--auth", auth.to_str().unwrap(), &host],
            "",
        );
        assert_eq!((error.as_str(), code), ("", 0));
        assert_ne!(leader(&host), old);
    }
}

#[test]
fn servers_with_large_ids_report_them_and_restart() {
    let ids = [1001, 4_294_967_297, 9_223_372_036_854_775_806];
    let mut ensemble = Ensemble::start_with_ids(ids, SETTINGS);
    ensemble.all_serve();
    let host = format!("127.0.0.1:{}", ensemble.servers[0].port);
    let move_to = |id: u64| {
        run(
            &["move-leader", "--auth", "-", &host, &id.to_string()],
            PROOF,
        )
    };
    let (_, error, _) = move_to(1001 % 255);
    assert_eq!(error, "server 236 is not one of the other voters");
    for id in ids {
        let (out, error, code) = move_to(id);
        assert_eq!((error.as_str(), code), ("", 0), "{out}");
        assert_eq!(leader(&host), id);
    }
    let (config, error, _) = run(&["shell", &host, "get", "/zookeeper/config"], "");
    for (id, server) in ids.into_iter().zip(&mut ensemble.servers) {
        assert!(config.contains(&format!("server.{id}=")), "{config}{error}");
        assert!(server.word("conf").contains(&format!("serverId={id}\n")));
        server.wait_for_log(&format!("leader={id} "));
        // The data files must not contain ids that a restart cannot read.
        server.restart(Signal::SIGKILL);
        leader(&host);
    }
}

#[test]
fn leader_transfers_its_leadership_before_it_stops() {
    let mut ensemble = Ensemble::start_with_client_ports_and("tickTime=1000\n");
    ensemble.all_serve();
    let old = leader(&format!("127.0.0.1:{}", ensemble.servers[0].port));
    let server = &mut ensemble.servers[old as usize - 1];
    server.restart(Signal::SIGTERM);
    let log = server.log();
    assert!(log.contains("because the leader is stopping"), "{log}");
}
