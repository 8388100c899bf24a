//! Tests the change feed, the access to the history, and its purge on demand.

use super::http::ask_with;
use super::*;
use serde_json::Value;
use std::process::ChildStdout;

const SUPER: &str = "digest super:test";

/// Starts a server that has had a secret, and returns it with the port of its AdminServer.
fn start(more: &str) -> (Server, u16) {
    let admin = free_port();
    let digest = AuthId::digest(b"super:test").id;
    let mut server = Server::start(&format!(
        "admin.serverPort={admin}\ntickTime=2000\naudit.enable=true\n\
         DigestAuthenticationProvider.superDigest={digest}\n{more}"
    ));
    let mut client = server.client();
    let mut requests = vec![
        create("/a b", b"hunter2"),
        keepright_client::requests::delete("/a b"),
    ];
    requests.extend((0..30).map(|number| create(&format!("/{number}"), b"")));
    for request in requests {
        assert!(client.ask(&request).result.is_ok());
    }
    server.wait_until(|server| server.word("quor").contains("AdminServer"));
    (server, admin)
}

fn tool(server: &Server, arguments: &[&str], credentials: &str) -> (String, String, i32) {
    let host = format!("127.0.0.1:{}", server.port);
    run(
        &[arguments, &["--server", &host, "--auth", "-"]].concat(),
        credentials,
    )
}

#[test]
fn only_the_superuser_reads_the_history_and_each_request_is_audited() {
    let (mut server, admin) = start("snapCount=5\n");
    for request in [
        "GET /history/changes",
        "GET /history/subtree",
        "POST /history/purge",
    ] {
        assert_eq!(ask_with(admin, request, "").0, 401);
        assert_eq!(
            ask_with(admin, request, "Authorization: digest super:guess\r\n").0,
            403
        );
    }
    let (text, error, _) = tool(&server, &["history", "/a b", "--from", "1h"], SUPER);
    let operations = text
        .lines()
        .filter_map(|line| line.split_whitespace().nth(4));
    assert_eq!(Vec::from_iter(operations), ["create", "delete"], "{error}");
    let (all, ..) = tool(&server, &["history", "/", "--json"], SUPER);
    assert!(
        all.contains("hunter2") && !all.contains("/zookeeper/keepright"),
        "{all}"
    );
    for line in [
        "purgeHistory\tznode=/\tresult=failure",
        "user=super\tip=127.0.0.1\toperation=readChanges\tznode=/a b",
    ] {
        server.wait_until(|server| server.log().contains(line));
    }
}

/// A running `history --follow`.
struct Feed {
    _process: Process,
    lines: io::Lines<io::BufReader<ChildStdout>>,
}

impl Feed {
    /// Starts to follow `/feed` at the present, and waits for the first position.
    fn start(server: &Server) -> Self {
        let mut process = keepright()
            .args([
                "history", "/feed", "--follow", "--auth", "-", "--from", "now",
            ])
            .args(["--server", &format!("127.0.0.1:{}", server.port)])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        process
            .stdin
            .take()
            .unwrap()
            .write_all(SUPER.as_bytes())
            .unwrap();
        let mut lines = io::BufReader::new(process.stdout.take().unwrap()).lines();
        lines.next().unwrap().unwrap();
        Self {
            _process: Process(process),
            lines,
        }
    }

    fn next_change(&mut self) -> Value {
        let all = self
            .lines
            .by_ref()
            .map(|it| it.unwrap().parse::<Value>().unwrap());
        all.map(|txn| txn["changes"][0].clone())
            .find(Value::is_object)
            .unwrap()
    }
}

#[test]
fn a_feed_resumes_after_a_restart_without_a_gap_or_a_repeat() {
    let (mut server, _) = start("snapCount=5\n");
    shell(&server, &["create", "/feed"]);
    let mut feed = Feed::start(&server);
    for round in 0..2 {
        shell(&server, &["set", "/feed", "before"]);
        server.restart(Signal::SIGKILL);
        shell(&server, &["set", "/feed", "after"]);
        assert_eq!(feed.next_change()["version"], 2 * round + 1);
        assert_eq!(feed.next_change()["version"], 2 * round + 2);
    }
}

#[test]
#[ignore = "slow"]
fn the_history_is_complete_after_each_server_has_received_a_snapshot() {
    const WRITES: usize = 800;
    let digest = AuthId::digest(b"super:test").id;
    let mut ensemble = Ensemble::start_with_client_ports_and(&format!(
        "admin.serverPort=0\ntickTime=2000\nsnapCount=100\n\
         DigestAuthenticationProvider.superDigest={digest}\n"
    ));
    ensemble.all_serve();
    let good = ensemble.servers[0]
        .client()
        .ask(&create("/feed", b"good"))
        .zxid;
    let mut feed = Feed::start(&ensemble.servers[0]);
    for index in 0..3 {
        ensemble.servers[index].signal(Signal::SIGKILL);
        let other = &mut ensemble.servers[(index + 1) % 3];
        shell(other, &["sync", "/"]);
        let mut stream = other.client().stream.try_clone().unwrap();
        let write = encode_request(
            1,
            &keepright_client::requests::set_data("/feed", Data::NULL),
        );
        for _ in 0..WRITES / 50 {
            stream.write_all(&write.repeat(50)).unwrap();
            (0..50).for_each(|_| drop(read_message(&mut stream).unwrap()));
        }
        for version in 1..=WRITES {
            assert_eq!(feed.next_change()["version"], index * WRITES + version);
        }
        ensemble.servers[index].restart(Signal::SIGKILL);
        ensemble.servers[index].wait_until(|it| it.log().contains("history replaced"));
        ensemble.all_serve();
    }
    let server = &ensemble.servers[0];
    let (text, error, code) = tool(server, &["history", "/feed"], SUPER);
    assert_eq!((text.lines().count(), code), (1 + 3 * WRITES, 0), "{error}");
    // This listing crosses all gaps without a change that would advance it.
    assert_eq!(tool(server, &["history", "/other"], SUPER).2, 0);
    let to = format!("{:#x}", good.0);
    let (_, error, _) = tool(server, &["undo", "/feed", "-y", "--to", &to], SUPER);
    assert_eq!(shell(server, &["get", "/feed"]), "good", "{error}");
}

#[test]
#[ignore = "slow"]
fn a_server_that_lacks_the_deletion_does_not_report_a_purge() {
    let (_server, admin) = start("");
    let header = format!("Authorization: {SUPER}\r\n");
    assert_eq!(
        ask_with(admin, "POST /history/purge?point=0x100001000", &header).0,
        503
    );
}

#[test]
fn a_purge_on_demand_removes_a_deleted_secret_from_all_files() {
    let (mut server, _) = start("");
    let host = format!("127.0.0.1:{}", server.port);
    let since = || {
        let status: Value = serde_json::from_str(&run(&["status", "--json", &host], "").0).unwrap();
        status["servers"][0]["history_since"]
            .as_str()
            .map(str::to_owned)
    };
    let has_secret = |server: &Server| {
        let files = server.dir.path().join("version-2").read_dir().unwrap();
        let mut contents = files.filter_map(|file| fs::read(file.ok()?.path()).ok());
        contents.any(|bytes| bytes.windows(7).any(|it| it == b"hunter2"))
    };
    let before = since();
    assert!(has_secret(&server));
    let (_, error, code) = tool(&server, &["purge-history"], SUPER);
    assert_eq!((code, has_secret(&server)), (0, false), "{error}");
    server.wait_until(|_| since() > before);
    let (text, error, code) = tool(
        &server,
        &["history", "/", "--follow", "--from", "0x100000001"],
        SUPER,
    );
    assert!(
        text.is_empty() && code == 1 && error.contains("has been purged"),
        "{error}"
    );
    server.restart(Signal::SIGKILL);
    assert!(server.client().ask(&get("/29")).result.is_ok());
}
