//! Tests the operator commands `status`, `shell`, `backup` and `restore` with real servers.

use super::*;
use keepright_client::{ConnectString, Connector, RequestError, Session};
use nix::pty::openpty;
use serde_json::Value;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::thread::sleep;

#[test]
fn one_address_is_enough_to_see_who_leads_and_who_is_missing() {
    let mut ensemble = Ensemble::start_with_client_ports();
    ensemble.all_serve();
    let ports: Vec<u16> = ensemble.servers.iter().map(|server| server.port).collect();
    let host = format!("127.0.0.1:{}", ports[0]);
    let status = || {
        let (json, _, code) = run(&["status", "--json", &host], "");
        let status: Value = serde_json::from_str(&json).unwrap();
        (status, code)
    };
    let mut stop = |id: usize| {
        let server = &mut ensemble.servers[id - 1];
        server.kill();
    };
    let wait_for = |code: i32| {
        let start = Instant::now();
        loop {
            let (status, found) = status();
            if found == code {
                return status;
            }
            assert!(start.elapsed() < LIMIT, "{status}");
        }
    };
    // Now every server counts toward a quorum, so the ensemble can lose one.
    wait_for(0);
    let (table, _, code) = run(&["status", &host], "");
    assert_eq!(code, 0, "{table}");
    for port in ports {
        assert!(table.contains(&format!("127.0.0.1:{port}")), "{table}");
    }
    assert!(table.contains("Link to server 2: up, RTT "), "{table}");
    assert!(
        table.ends_with("is the leader, and all 3 servers are healthy"),
        "{table}"
    );

    stop(3);
    let degraded = wait_for(1);
    assert_eq!(degraded["health"], "degraded");
    assert_eq!(degraded["servers"][2]["role"], "no answer");
    let link = &degraded["servers"][0]["links"][0];
    assert!(link["peer"] == 2 && link["mtu"].is_u64(), "{link}");
    stop(2);
    let down = wait_for(2);
    assert_eq!(down["servers"][0]["role"], "not serving");
    stop(1);
    let unknown = wait_for(4);
    assert_eq!(unknown["servers"][0]["role"], "no answer");
    assert_eq!(run(&["status", "--tiemout", "1"], "").2, 64);
}

#[test]
fn status_misses_no_member_if_the_list_is_unreadable() {
    for commands in ["srvr", "srvr,quor"] {
        let mut ensemble = Ensemble::start_with_client_ports_and(&format!(
            "enforce.auth.enabled=true\nenforce.auth.schemes=digest\n\
             4lw.commands.whitelist={commands}\n"
        ));
        let hosts = [1, 2, 3].map(|id| format!("127.0.0.1:{}", ensemble.server(id).port));
        let status = |hosts: &[String]| run(&["status", &hosts.join(",")], "");
        ensemble.all_serve();
        for some in [&hosts[..1], &hosts[1..]] {
            let (text, _, code) = status(some);
            assert!(
                code == 1 && text.contains("to 4lw.commands.whitelist"),
                "{text}"
            );
        }
        if commands.contains("quor") {
            eventually("all servers are healthy", || status(&hosts).2 == 0);
        }
        ensemble.server(3).kill();
        eventually("the other servers report the failure", || {
            status(&hosts[..2]).0.contains("Link to server 3: down")
        });
    }
}

#[test]
fn status_needs_the_response_to_quor() {
    let (_client, server) = Server::start("").client_and_server();
    let proxy = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let host = proxy.local_addr().unwrap().to_string();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for mut stream in proxy.incoming().flatten() {
                let mut word = [0; 4];
                stream.read_exact(&mut word).unwrap();
                if &word == b"quor" {
                    return;
                }
                let response = server.word(str::from_utf8(&word).unwrap());
                stream.write_all(response.as_bytes()).unwrap();
            }
        });
        let (text, _, code) = run(&["status", &host], "");
        assert!(code == 1 && text.contains("alarms are unknown"), "{text}");
    });
}

#[test]
fn status_counts_no_server_twice() {
    for commands in ["*", "srvr"] {
        let more =
            format!("reconfigEnabled=true\nskipACL=yes\n4lw.commands.whitelist={commands}\n");
        let mut ensemble = Ensemble::start_with_client_ports_and(&more);
        ensemble.all_serve();
        let [one, two] = [1, 2].map(|id| format!("127.0.0.1:{}", ensemble.server(id).port));
        let (others, _) = ensemble.lines.rsplit_once(';').unwrap();
        let mistyped = format!("{};{two}", others.replace('\n', ","));
        eventually("the reconfiguration", || {
            run(&["shell", &one, "reconfig", "-members", &mistyped], "").2 == 0
        });
        let (text, _, code) = run(&["status", &one], "");
        let note = "server 3: server 2 also has its client address";
        assert!(code == 1 && text.contains(note), "{text}");
    }
}

#[test]
fn status_claims_nothing_about_the_leader_at_a_wrong_port() {
    let admin = free_port();
    let _server = Server::start(&format!("admin.serverPort={admin}\n"));
    for port in [free_port(), admin] {
        let host = format!("127.0.0.1:{port}");
        let (text, _, code) = run(&["status", "--timeout", "1", &host], "");
        assert!(
            code == 4 && text.contains("the status is unknown"),
            "{text}"
        );
        assert!(!text.contains("leader"), "{text}");
    }
}

#[test]
fn status_does_not_count_a_server_that_no_reconfiguration_has_added() {
    let mut ensemble = Ensemble::start_with_client_ports_and("reconfigEnabled=true\n");
    ensemble.all_serve();
    let conf = ensemble.servers[0].word("conf");
    let members = conf.lines().filter(|line| line.starts_with("server."));
    let members = Vec::from_iter(members).join("\n");
    let [client, admin, peer, election] = [(); 4].map(|()| free_port());
    let lines = format!(
        "reconfigEnabled=true\nadmin.serverPort={admin}\n{members}\n\
         server.4=127.0.0.1:{peer}:{election};127.0.0.1:{client}\n"
    );
    let dir = member_dir(4);
    let mut joiner = Server::start_at(client, keepright(), dir, &lines);
    let status = || run(&["status", &format!("127.0.0.1:{client}")], "");
    joiner.wait_until(|_| status().2 == 0);
    let (text, ..) = status();
    let row = text.lines().find(|line| line.starts_with("4 ")).unwrap();
    assert!(row.contains(" non-member "), "{text}");
    let summary = "all 3 members are healthy; server 4 is not a member and does not vote";
    assert!(text.ends_with(summary), "{text}");
    joiner.wait_until(|_| http::ask(admin, "GET /status.json").1.contains(summary));
}

#[test]
fn status_finds_the_ensemble_through_a_removed_server() {
    let mut ensemble = Ensemble::start_with_client_ports_and("reconfigEnabled=true\nskipACL=yes\n");
    ensemble.all_serve();
    let ports: Vec<u16> = ensemble.servers.iter().map(|server| server.port).collect();
    let [host, other] = [ports[0], ports[1]].map(|port| format!("127.0.0.1:{port}"));
    let output = |command: &[&str]| run(&[&["shell", &other][..], command].concat(), "").0;
    ensemble.servers[1].wait_until(|_| {
        output(&["reconfig", "-remove", "1"]);
        let members = output(&["config"]);
        !members.is_empty() && !members.contains("server.1=")
    });
    ensemble.servers[0].wait_until(|_| {
        let (table, _, _) = run(&["status", &host], "");
        ports
            .iter()
            .all(|port| table.contains(&format!("127.0.0.1:{port}")))
    });
}

#[test]
fn znodes_are_read_and_changed_by_the_commands_of_zookeeper() {
    let mut server = Server::start("extendedTypesEnabled=true\n");
    drop(server.client());
    let shell_output = |arguments: &[&str]| shell(&server, arguments);
    assert_eq!(shell_output(&["create", "/a", "some text"]), "Created /a");
    assert_eq!(
        shell_output(&["create", "-s", "/a/n-", "-1"]),
        "Created /a/n-0000000000"
    );
    assert_eq!(
        shell_output(&["create", "-t", "100000", "/a/t"]),
        "Created /a/t"
    );
    assert_eq!(shell_output(&["create", "-e", "/a/e"]), "Created /a/e");
    assert_eq!(shell_output(&["get", "/a"]), "some text");
    assert_eq!(shell_output(&["get", "/a/t"]), "null");
    // The ephemeral znode was deleted when its session closed.
    assert_eq!(shell_output(&["ls", "/a"]), "[n-0000000000, t]");
    assert_eq!(
        shell_output(&["ls", "-R", "/a"]),
        "/a\n/a/n-0000000000\n/a/t"
    );
    assert_eq!(shell_output(&["set", "-v", "0", "/a", "{\"b\": 1}"]), "");
    assert!(shell_output(&["stat", "/a"]).contains("dataVersion = 1\n"));
    assert_eq!(shell_output(&["setquota", "-n", "9", "-B", "99", "/a"]), "");
    let quota = "Output quota for /a count=9,bytes=-1=;byteHardLimit=99\nOutput stat for /a count=3,bytes=10";
    assert_eq!(shell_output(&["listquota", "/a"]), quota);
    assert_eq!(shell_output(&["delquota", "/a"]), "");
    assert_eq!(shell_output(&["ls", "/zookeeper/quota"]), "[]");
    assert_eq!(shell_output(&["setAcl", "/a", "world:anyone:cdr"]), "");
    assert_eq!(shell_output(&["getAcl", "/a"]), "'world,'anyone\n: cdr");
    assert_eq!(shell_output(&["deleteall", "/a"]), "");
    assert_eq!(shell_output(&["ls", "/"]), "[zookeeper]");
}

#[test]
fn shell_scripts_support_json_output_and_reject_unclosed_quotes() {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    let script = "create '/my app' \"it's\"\nget '/my app'\nquit\nnever read";
    let (out, error, code) = run(&["shell", &host, "--json"], script);
    assert_eq!((error.as_str(), code), ("", 0));
    let last: Value = serde_json::from_str(out.lines().last().unwrap()).unwrap();
    assert_eq!(last["data"], "it's");
    let (_, error, code) = run(&["shell", &host], "get '/my app\n");
    assert_eq!(
        (error.as_str(), code),
        ("missing closing ' after '/my app", 64)
    );
    let (help, _, _) = run(&["shell", "help"], "");
    for command in ["addWatch", "removewatches", "quit"] {
        assert!(help.contains(&format!("\n  {command} ")), "{help}");
    }
}

#[test]
fn a_persistent_watch_reports_every_change_until_it_is_removed() {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    let script = "create /a\naddWatch /a\ncreate /a/b\nset /a/b 1\nremovewatches /a\nset /a/b 2\nsync\n\
                  addWatch -m PERSISTENT /a\nset /a/b 3\nset /a 1\nsync\n";
    let (_, output, code) = run(&["shell", &host], script);
    assert_eq!(code, 0, "{output}");
    let events = output.lines().filter_map(|line| line.split_once("type:"));
    let events: Vec<&str> = events.map(|(_, event)| event).collect();
    let expected = [
        "NodeCreated path:/a/b",
        "NodeDataChanged path:/a/b",
        "NodeDataChanged path:/a",
    ];
    assert_eq!(events, expected);
    let (_, error, code) = run(&["shell", &host, "removewatches", "/a"], "");
    assert_eq!(code, 1, "{error}");
}

#[test]
fn shell_errors_use_the_text_of_zookeeper_and_stop_a_script() {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    let rejected = |arguments: &[&str]| {
        let (_, error, code) = run(&[&["shell", host.as_str()][..], arguments].concat(), "");
        (error, code)
    };
    let expected = |message: &str, code| (message.to_owned(), code);
    assert_eq!(
        rejected(&["get", "/no"]),
        expected("Node does not exist: /no", 1)
    );
    assert_eq!(
        rejected(&["create", "/zookeeper"]),
        expected("Node already exists: /zookeeper", 1)
    );
    let path = "Path must start with / character: no";
    assert_eq!(rejected(&["get", "no"]), expected(path, 64));
    assert_eq!(rejected(&["setAcl", "/", "world:anyone"]).1, 64);
    assert!(rejected(&["frob"]).0.contains("Usage: COMMAND"));

    // Use a chroot.
    assert_eq!(shell(&server, &["create", "/app"]), "Created /app");
    let script = "addauth digest ann:secret\ncreate /a 1 auth::cdrwa\nget /a\nget /b\nset /a 2\n";
    let (out, error, code) = run(&["shell", "--json", &format!("{host}/app")], script);
    assert_eq!((error.as_str(), code), ("Node does not exist: /b", 1));
    let last: Value = serde_json::from_str(out.lines().last().unwrap()).unwrap();
    assert_eq!((&last["path"], &last["data"]), (&"/a".into(), &"1".into()));
    let private = rejected(&["get", "/app/a"]);
    assert_eq!(private, expected("Insufficient permission : /app/a", 1));
}

/// The interactive shell keeps its session after an error, so a queued write could be sent later.
#[test]
fn a_write_that_was_reported_as_not_connected_is_never_sent() {
    let mut server = Server::start("");
    drop(server.client());
    server.pause();
    let hosts: ConnectString = format!("127.0.0.1:{}", server.port).parse().unwrap();
    let connector = Connector::default();
    let timeout = Duration::from_secs(1);
    let session = Session::open(&hosts.servers, connector, timeout, Box::new(drop)).unwrap();
    let results = session.call_all([create("/a", b""), create("/b", b"")]);
    for result in results {
        assert!(
            matches!(result, Err(RequestError::NotConnected(_))),
            "{result:?}"
        );
    }
    server.signal(Signal::SIGCONT);
    // A server handles the requests of a session in order, so the writes would precede this one.
    server.wait_until(|_| session.call(get("/")).is_ok());
    assert_eq!(shell(&server, &["ls", "/"]), "[zookeeper]");

    // A request that was sent may take effect, so it gets a different error.
    server.pause();
    let result = session.call(create("/c", b""));
    server.signal(Signal::SIGCONT);
    assert_eq!(result, Err(RequestError::ConnectionLoss));
}

/// Stops a server, replaces its data with `keepright restore`, and starts it again.
fn restore_in(server: &mut Server, more: &[&str]) {
    server.stop();
    let dir = server.dir.path();
    fs::rename(dir.join("version-2"), dir.join("old")).unwrap();
    let (out, error, code) = run(&[&["restore"], more, &[dir.to_str().unwrap()]].concat(), "");
    assert_eq!((error.as_str(), code), ("", 0), "{out}");
    server.respawn();
}

#[test]
fn an_ensemble_restores_to_any_zxid_and_rejects_a_server_with_the_old_data() {
    let mut ensemble = Ensemble::start_with_client_ports();
    ensemble.all_serve();
    let first = &ensemble.servers[0];
    shell(first, &["create", "/a", "before"]);
    shell(first, &["create", "-s", "/n-", ""]);
    shell(first, &["sync"]);
    let status = shell(first, &["--json", "get", "/n-0000000001"]);
    let status: Value = serde_json::from_str(&status).unwrap();
    let zxid = status["czxid"].as_str().unwrap().to_owned();
    shell(first, &["set", "/a", "after"]);
    shell(first, &["create", "/later", ""]);
    shell(first, &["sync"]);
    // Take the backup while the server runs.
    let file = ensemble.servers[0].dir.path().join("backup.tar.gz");
    let file = file.to_str().unwrap().to_owned();
    let dir = ensemble.servers[0].dir.path().to_str().unwrap().to_owned();
    let (out, error, code) = run(&["backup", &dir, &file], "");
    assert_eq!((error.as_str(), code), ("", 0), "{out}");
    let mode = fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0, "only the owner may read a backup");
    assert_eq!(
        run(&["backup", &dir, &file], "").2,
        1,
        "it is not overwritten"
    );
    shell(&ensemble.servers[0], &["create", "/lost", ""]);

    let (old, restored) = ensemble.servers.split_last_mut().unwrap();
    old.stop();
    for server in restored.iter_mut() {
        restore_in(server, &["--to", &zxid, &file]);
    }
    for server in restored.iter_mut() {
        server.wait_until(|server| {
            server.connect().is_ok() && server.word("srvr").contains("Mode: ")
        });
    }
    assert_eq!(shell(&restored[0], &["get", "/a"]), "before");
    assert_eq!(
        shell(&restored[0], &["ls", "/"]),
        "[a, n-0000000001, zookeeper]"
    );
    assert_eq!(
        shell(&restored[0], &["create", "-s", "/n-", ""]),
        "Created /n-0000000002"
    );

    old.respawn();
    old.wait_until(|server| {
        server.connect().is_ok() && server.word("quor").contains("belongs to ensemble")
    });
    assert!(!old.word("srvr").contains("Mode: "));
    assert_eq!(shell(&restored[1], &["get", "/a"]), "before");
}

#[test]
fn a_corrupt_or_too_short_backup_is_rejected() {
    let mut server = Server::start("");
    drop(server.client());
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let file = path("file");
    let target = path("new");
    assert_eq!(
        run(&["backup", server.dir.path().to_str().unwrap(), &file], "").2,
        0
    );
    let (_, error, code) = run(&["restore", "--to", "0x900000001", &file, &target], "");
    assert!(
        code == 1 && error.contains("the backup ends at zxid 0x1"),
        "{error}"
    );
    let whole = fs::read(&file).unwrap();
    for length in [0, 20, whole.len() / 2, whole.len() - 3] {
        fs::write(&file, &whole[..length]).unwrap();
        let (_, error, code) = run(&["restore", &file, &target], "");
        assert!(
            code == 1 && !error.contains("panicked"),
            "{length}: {error}"
        );
    }
    fs::write(&file, &whole).unwrap();
    assert_eq!(run(&["restore", &file, &target], "").2, 0);
    // No server has used the result, so the command may have been interrupted at its very end.
    assert_eq!(run(&["restore", &file, &target], "").2, 0);
    let (_, error, code) = run(&["restore", &file, &target, "--epoch=300000"], "");
    assert!(code == 1 && error.contains("contains data"), "{error}");
    // A second restore needs another epoch, so that the two resulting histories differ.
    let data = PathBuf::from(&target);
    fs::rename(data.join("version-2"), data.join("version-2.old")).unwrap();
    let (_, error, code) = run(&["restore", &file, &target], "");
    assert!(code == 1 && error.contains("--epoch 200001"), "{error}");
    assert_eq!(
        run(&["restore", "--epoch", "200001", &file, &target], "").2,
        0
    );
    let none = path("none");
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(&[0; 1024]).unwrap(); // An empty tar archive.
    fs::write(&file, packed.finish().unwrap()).unwrap();
    let (_, error, code) = run(&["restore", &file, &none], "");
    assert!(code == 1 && error.contains("is not a backup"), "{error}");
    assert_eq!(run(&["fsck", &target], "").2, 0);
}

/// The shell runs every command that is pasted into a terminal or typed before the prompt appears.
#[test]
fn pasted_and_typed_ahead_input_is_not_lost() {
    let server = Server::start("");
    let home = tempfile::tempdir().unwrap();
    let terminal = openpty(None, None).unwrap();
    let input = || Stdio::from(terminal.slave.try_clone().unwrap());
    let mut program = keepright();
    program.args(["shell", &format!("127.0.0.1:{}", server.port)]);
    program.env("TERM", "xterm").env("HOME", home.path());
    program.stdin(input()).stdout(input()).stderr(input());
    let mut running = program.spawn().unwrap();
    let mut keyboard = File::from(terminal.master);
    let typed = "create /typed one\ncreate /ahead two\n";
    let pasted = "\x1b[200~create /pasted three\nquit\x1b[201~\n";
    keyboard
        .write_all(format!("{typed}{pasted}").as_bytes())
        .unwrap();
    let start = Instant::now();
    while running.try_wait().unwrap().is_none() {
        if start.elapsed() > LIMIT {
            running.kill().unwrap();
            panic!("the shell waits for input that was already typed");
        }
        sleep(Duration::from_millis(20));
    }
    assert_eq!(
        shell(&server, &["ls", "/"]),
        "[ahead, pasted, typed, zookeeper]"
    );
}
