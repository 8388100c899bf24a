//! Tests the change feed, the access to the history, and its purge on demand.

use super::http::ask_with;
use super::operators::{run, shell};
use super::*;
use serde_json::Value;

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
        ::client::requests::delete("/a b"),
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

#[test]
fn a_feed_resumes_after_a_restart_without_a_gap_or_a_repeat() {
    let (mut server, admin) = start("snapCount=5\n");
    let mut from = "0x0".to_owned();
    shell(&server, &["create", "/feed", "missed"]);
    for round in 0..2 {
        server.client();
        server.wait_until(|server| server.word("quor").contains("AdminServer"));
        let mut feed = Command::new(PROGRAM)
            .args([
                "history", "/feed", "--follow", "--auth", "-", "--from", &from,
            ])
            .args(["--admin", &format!("http://127.0.0.1:{admin}")])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        feed.stdin
            .take()
            .unwrap()
            .write_all(SUPER.as_bytes())
            .unwrap();
        let lines = io::BufReader::new(feed.stdout.take().unwrap()).lines();
        let all = lines.map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
        let mut txns = all.filter(|txn| txn["changes"][0].is_object());
        assert_eq!(txns.next().unwrap()["changes"][0]["data"], "missed");
        shell(&server, &["set", "/feed", "live"]);
        let last = txns.next().unwrap();
        assert_eq!(last["changes"][0]["version"], 2 * round + 1);
        from = last["zxid"].as_str().unwrap().to_owned();
        shell(&server, &["set", "/feed", "missed"]);
        server.signal(Signal::SIGKILL);
        assert_eq!(feed.wait().unwrap().code(), Some(1));
        server.restart(Signal::SIGKILL);
    }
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
