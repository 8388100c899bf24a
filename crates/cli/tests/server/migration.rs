//! Tests of `zookeeperPeers` that need no ZooKeeper server. `tests/system/migration` has the
//! others.

use super::{Ensemble, keepright};
use std::io::Write;
use std::net::TcpStream;

/// Runs a command on the first server, and returns whether it succeeded and what it printed.
fn run(ensemble: &Ensemble, command: &[&str]) -> (bool, String) {
    let address = format!("127.0.0.1:{}", ensemble.servers[0].port);
    let mut program = keepright();
    let output = program.args(command).arg(address).output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8(text).unwrap())
}

#[test]
fn keepright_servers_serve_alone_and_allow_a_rollback() {
    let mut ensemble = Ensemble::start_with_client_ports_and(
        "zookeeperPeers=true\n4lw.commands.whitelist=srvr, mntr\n",
    );
    ensemble.all_serve();
    let config = std::fs::read_to_string(ensemble.servers[0].dir.path().join("zoo.cfg")).unwrap();
    let own = config.lines().find(|line| line.starts_with("server.1="));
    for port in own.unwrap().split([':', ';']).skip(1).take(2) {
        let mut stream = TcpStream::connect(format!("127.0.0.1:{port}")).unwrap();
        stream.write_all(&[b'a'; 4200]).unwrap();
    }
    let server = &mut ensemble.servers[0];
    server.wait_until(|it| it.log().matches("ZooKeeper connection failed").count() == 2);

    let (is_safe, text) = run(&ensemble, &["migrate", "status"]);
    assert!(is_safe && text.contains("To roll back"), "{text}");
    let (has_moved, text) = run(&ensemble, &["move-leader"]);
    assert!(!has_moved && text.contains("during a migration"), "{text}");
}
