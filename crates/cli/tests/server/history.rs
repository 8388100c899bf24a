//! Tests the change feed, the access to the history, and its purge on demand.

use super::*;
use keepright_client::Connector;
use keepright_client::operator::{Channel, Command as Operation};
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::process::ChildStdout;

const SUPER: &str = "digest super:test";

/// Starts a server that has had a secret.
fn start(more: &str) -> Server {
    let digest = AuthId::digest(b"super:test").id;
    let mut server = Server::start(&format!(
        "tickTime=2000\naudit.enable=true\n\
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
    server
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
    let mut server = start("snapCount=5\n");
    for command in [
        "history /",
        "get --at now /",
        "purge-history",
        "shed-connections 1",
    ] {
        let words = Vec::from_iter(command.split(' '));
        let (_, error, code) = tool(&server, &words, "digest super:guess");
        assert!(code == 1 && error.contains("needs a superuser"), "{error}");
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
        "shedConnections\tznode=/\tresult=failure",
        "user=digest:super\tip=127.0.0.1\toperation=readChanges\tznode=/a b",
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
    let mut server = start("snapCount=5\n");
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
        "tickTime=2000\nsnapCount=100\n\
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
    let (data, error, _) = tool(server, &["get", "/feed", "--at", &to], SUPER);
    assert_eq!(data, "good", "{error}");
}

#[test]
#[ignore = "slow"]
fn a_server_that_lacks_the_deletion_does_not_report_a_purge() {
    let server = start("");
    let address = format!("127.0.0.1:{}", server.port).parse::<keepright_client::ConnectString>();
    let channel = Channel::open(&Connector::default(), &address.unwrap().servers[0]).unwrap();
    let auth = Request::Auth {
        scheme: "digest".into(),
        auth: b"super:test".to_vec().into(),
    };
    let through = 0x1_0000_1000;
    let error = channel
        .run(Some(&auth), &Operation::Purge { through })
        .err();
    assert!(error.unwrap().to_string().contains("lags behind"));
}

#[test]
fn a_purge_on_demand_removes_a_deleted_secret_from_all_files() {
    let mut server = start("");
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

#[test]
fn a_purge_fails_if_it_misses_a_member() {
    let digest = AuthId::digest(b"super:test").id;
    let keys = format!("DigestAuthenticationProvider.superDigest={digest}\n");
    // The member list has no client ports.
    let mut ensemble = Ensemble::start(|_, _| keys.clone());
    ensemble.all_serve();
    let (out, error, code) = tool(&ensemble.servers[0], &["purge-history"], SUPER);
    assert!(out.starts_with("server 1: purged"), "{out}");
    assert!(
        code == 1 && error.contains("their history: 2, 3"),
        "{error}"
    );
}

#[test]
fn a_position_is_valid_only_in_its_ensemble() {
    let [one, other] = [(); 2].map(|()| start(""));
    let (lines, ..) = tool(&one, &["history", "/a b", "--json"], SUPER);
    let first: Value = lines.lines().next().unwrap().parse().unwrap();
    let resume = [
        "history",
        "/a b",
        "--from",
        first["position"].as_str().unwrap(),
    ];
    assert_eq!(tool(&one, &resume, SUPER).0.lines().count(), 1);
    let (_, error, code) = tool(&other, &resume, SUPER);
    assert!(
        code == 1 && error.contains("belongs to ensemble"),
        "{error}"
    );
}

#[test]
fn the_owner_of_the_directory_is_the_superuser_with_any_settings() {
    let mut server = Server::start(
        "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n4lw.commands.whitelist=srvr\n",
    );
    server.wait_until(|it| it.word("srvr").contains("Mode: "));
    let file = server.dir.path().join("keepright.auth");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o077, 0);
    let host = format!("127.0.0.1:{}", server.port);
    let as_owner = |command: &str| {
        let mut program = keepright();
        program
            .env("KEEPRIGHT_SERVER", &host)
            .env("KEEPRIGHT_AUTH", &file);
        let output = program.args(command.split(' ')).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    as_owner("shell create /a old digest:ann:x:r");
    as_owner("set /a new");
    assert_eq!(as_owner("get /a"), "new\n");
    assert!(as_owner("--json ls /").contains("\"a\""));
    assert!(as_owner("history /a").contains("by ip:127.0.0.1 owner:dataDir"));
    assert_eq!(as_owner("limit list --json"), "{}\n");

    let stale = fs::read_to_string(&file).unwrap();
    server.restart(Signal::SIGTERM);
    assert_eq!(tool(&server, &["history", "/a"], &stale).2, 1);
}

#[test]
fn a_short_or_disabled_history_is_reported() {
    let mut server =
        Server::start("admission.diskBytes=4000000\nhistory.diskPercent=1\nsnapCount=10\n");
    let mut client = server.client();
    server.wait_until(|it| it.word("quor").contains("Retained since"));
    eventually("the alarm", || {
        client.ask(&keepright_client::requests::set_data("/", vec![7; 10_000]));
        server.word("quor").contains("Alarm history: ")
    });
    let config = server.dir.path().join("zoo.cfg");
    let check = |key| {
        run(
            &["config", "check", config.to_str().unwrap(), "-D", key],
            "",
        )
        .0
    };
    assert!(!check("autopurge.snapRetainCount=3").contains("bring back"));
    for key in ["history.retentionHours=0", "admin.snapshot.enabled=false"] {
        assert!(check(key).contains("bring back"), "{key}");
    }
}
