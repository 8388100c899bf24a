//! Tests of real servers whose member lists differ, and of the reasons that they log.

use super::*;
use keepright_data::jute;

/// Waits for a warning about a missing leader that contains all `parts`.
pub(super) fn await_reason(server: &mut Server, parts: &[&str]) {
    let matches = |line: &str| {
        line.contains("not serving clients") && parts.iter().all(|part| line.contains(part))
    };
    server.wait_until(|server| server.log().lines().any(matches));
}

#[test]
fn new_server_with_the_key_follows_before_the_others_list_it() {
    let dir = tempfile::tempdir().unwrap();
    let key = dir.path().join("key").display().to_string();
    assert_eq!(run(&["keygen", &key], "").2, 0);
    let lines = format!("ensembleKeyFile={key}\n") + &member_line(1) + &member_line(2);
    let mut old = [1, 2].map(|id| Server::start_in(member_dir(id), &lines));
    assert!(old[0].client().ask(&create("/a", b"")).result.is_ok());
    let mut new = Server::start_in(member_dir(3), &(lines + &member_line(3)));
    assert!(new.client().ask(&get("/a")).result.is_ok());
}

#[test]
fn ordinary_start_blames_neither_a_late_peer_nor_a_client() {
    let lines = member_line(1) + &member_line(2) + "bootstrapWait=forever\n";
    let mut first = Server::start_in(member_dir(1), &lines);
    first.wait_until(|server| server.log().contains("waiting for servers"));
    assert!(
        first.log().contains("INFO data directory is empty"),
        "{}",
        first.log()
    );
    let second = Server::start_in(member_dir(2), &lines);
    let last_zxid_seen = first.client().ask(&get("/")).zxid;
    drop(second);
    first.restart(Signal::SIGKILL);
    let mut stream = first.connect().unwrap();
    stream
        .write_all(&encode_connect(&ConnectRequest {
            last_zxid_seen,
            ..new_session()
        }))
        .unwrap();
    assert!(read_message(&mut stream).is_err());
    first.restart(Signal::SIGTERM); // This flushes the log.
    assert!(!first.log().contains("later zxid"), "{}", first.log());
}

#[test]
fn last_survivor_of_a_reconfigured_ensemble_logs_the_command_that_works() {
    let mut ensemble = Ensemble::start_with_client_ports_and("reconfigEnabled=true\nskipACL=yes\n");
    ensemble.all_serve();
    let servers = &mut ensemble.servers;
    servers[2].stop();
    let mut client = servers[0].client();
    let reply = client.reconfigure(&Request::Reconfig(jute::Reconfiguration {
        joining: String::new(),
        leaving: "3".to_owned(),
        members: String::new(),
        version: -1,
    }));
    assert!(reply.result.is_ok(), "{reply:?}");
    assert!(client.ask(&create("/kept", b"")).result.is_ok());
    servers[1].stop();
    servers[2].start_again();
    await_reason(&mut servers[2], &["was removed", "are 1,2"]);
    servers[2].stop();

    // The operator first tries to list only the survivor.
    ensemble.lines = ensemble.lines.lines().next().unwrap().to_owned();
    ensemble.restart(1, "\nstandaloneEnabled=false\n");
    let survivor = &mut ensemble.servers[0];
    fs::write(survivor.dir.path().join("log"), "").unwrap();
    let command = "keepright restore --config";
    await_reason(survivor, &["servers 2 are unreachable", "editing", command]);
    survivor.stop();
    let config = survivor.dir.path().join("zoo.cfg");
    let config = config.to_str().unwrap();
    assert_eq!(run(&["restore", "--config", config, "--yes"], "").2, 0);
    survivor.start_again();
    assert!(survivor.client().ask(&get("/kept")).result.is_ok());
}

#[test]
fn servers_name_the_empty_disks_that_prevent_a_quorum() {
    let mut ensemble = Ensemble::start_with_client_ports_and("bootstrapWait=forever\n");
    ensemble.all_serve();
    let servers = &mut ensemble.servers;
    assert!(servers[0].client().ask(&create("/a", b"")).result.is_ok());
    servers[1..].iter_mut().for_each(Server::stop);
    fs::remove_dir_all(servers[1].dir.path().join("version-2")).unwrap();
    servers[1].start_again();
    for server in &mut servers[..2] {
        await_reason(server, &["servers 2 were empty", "restore"]);
    }
}
