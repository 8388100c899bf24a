//! Tests that an alarm appears in every report, and ends with its cause.

use super::http::ask;
use super::*;
use keepright_data::jute;
use keepright_data::znode::{Node, Tree, TreeBuilder};

/// Starts a server, and returns it with the port of its status page.
fn start(dir: TempDir, more: &str) -> (Server, u16) {
    let port = free_port();
    let mut server = Server::start_in(dir, &format!("admin.serverPort={port}\n{more}"));
    drop(server.client());
    (server, port)
}

/// Waits until the log shows that an alarm was raised or cleared, and checks all other reports.
fn expect(server: &mut Server, page: u16, kind: &str, is_raised: bool) {
    let change = if is_raised { "raised" } else { "cleared" };
    server.wait_until(|it| it.log().contains(&format!("alarm {change} kind={kind}")));
    let address = format!("127.0.0.1:{}", server.port);
    let run = |tool| keepright().args([tool, address.as_str()]).output().unwrap();
    assert!(run("ready").status.success());
    let status = run("status");
    assert!(!is_raised || status.status.code() == Some(1));
    for (report, sign) in [
        (
            String::from_utf8(status.stdout).unwrap(),
            format!("Alarm {kind}: "),
        ),
        (server.word("mntr"), format!("zk_alarm_{kind}\t1")),
        (ask(page, "GET /").1, format!(">{kind}</b>")),
    ] {
        assert_eq!(report.contains(&sign), is_raised, "{report}");
        assert!(!report.contains("/queue"), "{report}");
    }
}

#[test]
fn a_counter_from_a_snapshot_raises_an_alarm_until_its_znode_is_deleted() {
    let mut builder = TreeBuilder::new(Zxid(0x10));
    for (path, node) in Tree::default().walk() {
        builder.node(&path, node).unwrap();
    }
    let mut queue = Node::initial();
    queue.cversion = i32::MAX - 1000;
    builder.node("/queue", queue).unwrap();
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("version-2")).unwrap();
    let file = fs::File::create(dir.path().join("version-2/snapshot.10")).unwrap();
    jute::write_snapshot(&builder.finish().unwrap(), false, file).unwrap();

    // The reports do not depend on `quor`.
    let (mut server, page) = start(dir, "4lw.commands.whitelist=mntr\n");
    expect(&mut server, page, "counter", true);
    server.wait_for_log("znode=\"/queue\"");
    let delete = Request::Delete {
        path: "/queue".to_owned(),
        version: -1,
    };
    assert!(server.client().ask(&delete).result.is_ok());
    expect(&mut server, page, "counter", false);
}

#[test]
fn failed_snapshots_raise_an_alarm_until_one_succeeds() {
    let (mut server, page) = start(tempfile::tempdir().unwrap(), "snapCount=10\n");
    let is_zero = |server: &Server| server.word("mntr").contains("snapshot_error_count\t0");
    assert!(is_zero(&server));
    for counter in 1..40 {
        let name = format!("version-2/snapshot.1{counter:08x}.tmp");
        // A snapshot that is being written may already have this name.
        let _ = fs::create_dir(server.dir.path().join(name));
    }
    for (numbers, is_raised) in [(0..12, true), (12..60, false)] {
        let mut client = server.client();
        for number in numbers {
            let reply = client.ask(&create(&format!("/{number}"), b""));
            assert!(reply.result.is_ok());
        }
        expect(&mut server, page, "snapshot", is_raised);
        assert!(!is_zero(&server));
    }
}

#[test]
fn every_store_raises_an_alarm_before_it_expires() {
    let stores = [
        ("ssl.crl", "expired.crl"),
        ("ssl.keyStore", "server.pem"),
        ("ssl.trustStore", "ca.pem"),
    ];
    let files = keepright_test_support::root().join("tests/tls");
    let lines =
        stores.map(|(key, name)| format!("{key}.location={}\n", files.join(name).display()));
    // The certificates are valid for a hundred years.
    for (hours, count) in [(336, 1), (1_000_000, 3)] {
        let keys =
            format!("client.portUnification=true\nssl.crl=true\ncertificateAlarmHours={hours}\n");
        let (mut server, page) = start(tempfile::tempdir().unwrap(), &(keys + &lines.concat()));
        expect(&mut server, page, "certificate", true);
        let quor = server.word("quor");
        for (index, (key, _)) in stores.iter().enumerate() {
            assert_eq!(quor.contains(key), index < count, "{quor}");
        }
    }
}
