//! Tests the integration with a service manager such as systemd: notifications and SIGHUP.
//!
//! Spec: `spec/server/monitoring.md`.

use super::*;
use std::os::unix::net::UnixDatagram;

/// Receives notifications until one has the line `expected`, and returns all of them.
fn until(supervisor: &UnixDatagram, expected: &str) -> String {
    let mut all = String::new();
    let mut buffer = [0; 1024];
    let start = Instant::now();
    while !all.lines().any(|line| line == expected) {
        let length = supervisor.recv(&mut buffer);
        let length = length.unwrap_or_else(|error| panic!("no {expected}: {error}: {all}"));
        all += std::str::from_utf8(&buffer[..length]).unwrap();
        assert!(start.elapsed() < LIMIT, "no {expected}: {all}");
    }
    all
}

#[test]
fn a_server_notifies_readiness_watchdog_and_shutdown() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("notify");
    let supervisor = UnixDatagram::bind(&socket).unwrap();
    supervisor.set_read_timeout(Some(LIMIT)).unwrap();
    let lines: String = (1..=3).map(member_line).collect();
    let start = |id: &str, supervised: bool| {
        let mut program = keepright();
        if supervised {
            program.env("NOTIFY_SOCKET", &socket);
            program.env("WATCHDOG_USEC", "300000");
        }
        let dir = member_dir(id);
        Server::start_by(program, dir, &format!("{lines}bootstrapWait=1000\n"))
    };
    let first = start("1", true);
    let alone = until(&supervisor, "STATUS=looking");
    assert!(!alone.contains("READY=1"), "{alone}");
    let alone = until(&supervisor, "WATCHDOG=1");
    assert!(!alone.contains("READY=1"), "{alone}");

    let _second = start("2", false);
    until(&supervisor, "READY=1");
    assert!(first.word("srvr").contains("Mode: "));
    assert!(!until(&supervisor, "WATCHDOG=1").contains("READY=1"));
    first.signal(Signal::SIGTERM);
    until(&supervisor, "STOPPING=1");
}

#[cfg(target_os = "linux")]
#[test]
fn an_abstract_socket_works_and_a_full_one_does_not_block_the_server() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::SocketAddr;
    let name = format!("keepright-test-{}", std::process::id());
    let address = SocketAddr::from_abstract_name(&name).unwrap();
    let supervisor = UnixDatagram::bind_addr(&address).unwrap();
    supervisor.set_read_timeout(Some(LIMIT)).unwrap();
    let mut program = keepright();
    program.env("NOTIFY_SOCKET", format!("@{name}"));
    // One notification per millisecond quickly fills the socket of a manager that does not read.
    program.env("WATCHDOG_USEC", "3000");
    let mut server = Server::start_by(program, tempfile::tempdir().unwrap(), "");
    server.wait_until(|server| server.log().contains("cannot notify service manager"));
    assert!(server.client().ask(&create("/a", b"")).result.is_ok());
    until(&supervisor, "READY=1");
}

#[test]
fn sighup_reloads_the_log_level_and_the_log_can_be_json() {
    let mut shell = Command::new("sh");
    shell.args(["-c", "exec \"$@\" --log json", "sh", executable()]);
    let mut server = Server::start_by(shell, tempfile::tempdir().unwrap(), "logLevel=warn\n");
    drop(server.client());
    assert_eq!(server.log(), "", "nothing is wrong");
    let file = server.dir.path().join("zoo.cfg");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("=warn", "=debug")).unwrap();
    server.signal(Signal::SIGHUP);
    server.wait_until(|server| server.log().contains(r#""log_level":"debug""#));
    // A client that connects and disconnects causes a debug line.
    drop(server.client());
    server.wait_until(|server| server.log().contains("\"DEBUG\""));
    // An invalid file changes nothing.
    fs::write(&file, "nonsense").unwrap();
    server.signal(Signal::SIGHUP);
    server.wait_until(|server| server.log().contains("nothing changed"));
    assert!(server.client().ask(&create("/a", b"")).result.is_ok());
    let log = server.log();
    for line in log.lines().take(log.matches('\n').count()) {
        let line: serde_json::Value = serde_json::from_str(line).unwrap();
        assert!(line["message"].is_string() && line["level"].is_string());
    }
}
