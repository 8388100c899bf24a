//! Tests a single server: durability, limits, sessions and four-letter commands.

use super::*;
use bytes::Bytes;
use std::assert_matches;

#[test]
fn acknowledged_writes_survive_a_clean_stop_and_a_kill() {
    let mut server = Server::start("snapCount=10\n");
    for (round, signal) in [Signal::SIGTERM, Signal::SIGKILL, Signal::SIGINT]
        .into_iter()
        .enumerate()
    {
        let mut client = server.client();
        for i in 0..25 {
            let path = format!("/{round}-{i}");
            let reply = client.ask(&create(&path, path.as_bytes()));
            assert_eq!(reply.result, Ok(Response::Path(path)));
        }
        let status = server.restart(signal);
        assert_eq!(status.success(), signal != Signal::SIGKILL);
        let mut client = server.client();
        for round in 0..=round {
            for i in 0..25 {
                let path = format!("/{round}-{i}");
                let reply = client.ask(&get(&path));
                assert_matches!(reply.result, Ok(Response::Data(data, _)) if data[..] == *path.as_bytes());
            }
        }
    }
}

#[test]
fn null_data_is_still_null_after_a_restart_from_the_log_and_from_a_snapshot() {
    let mut server = Server::start("snapCount=10\n");
    let mut client = server.client();
    let cases = [("/null", Data::NULL), ("/empty", Data::default())];
    for (path, data) in &cases {
        let reply = client.ask(&create_with(*path, data.clone()));
        assert!(reply.result.is_ok(), "{reply:?}");
    }
    for round in 0..2 {
        server.restart(Signal::SIGKILL);
        let mut client = server.client();
        for (path, expected) in &cases {
            match client.ask(&get(*path)).result {
                Ok(Response::Data(data, stat)) => {
                    assert_eq!((&data, stat.data_length), (expected, 0), "{path}");
                }
                other => panic!("{path}: {other:?}"),
            }
        }
        // Write enough to trigger snapshots, so that the next start loads one.
        for i in 0..40 {
            let reply = client.ask(&create(&format!("/{round}-{i}"), b""));
            assert!(reply.result.is_ok(), "{reply:?}");
        }
    }
}

#[test]
fn responses_come_in_request_order() {
    let mut client = Server::start("").client_and_server();
    let requests: Vec<Request> = (0..400)
        .flat_map(|i| {
            [
                create(&format!("/{i}"), b"x"),
                get(format!("/{i}")),
                get("/none"),
                Request::Ping,
            ]
        })
        .collect();
    for request in &requests {
        client.0.send(request);
    }
    for (i, request) in requests.iter().enumerate() {
        let reply = client.0.receive(request);
        let xid = match request {
            Request::Ping => -2, // A ping's reply always has this xid.
            _ => i as i32 + 1,
        };
        assert_eq!(reply.xid, xid);
        match request {
            Request::GetData { path, .. } if path == "/none" => {
                assert_eq!(reply.result, Err(ErrorCode::NoNode));
            }
            _ => assert!(reply.result.is_ok(), "{request:?}: {reply:?}"),
        }
    }
}

#[test]
fn a_request_that_is_too_large_closes_the_connection_and_is_named_in_the_log() {
    let (mut client, mut server) = Server::start("").client_and_server();
    let request = encode_request(1, &create("/large", &vec![0; 2 << 20]));
    // The server may close the connection before the whole request is sent.
    let _ = client.stream.write_all(&request);
    assert!(read_message(&mut client.stream).is_err());
    let address = client.stream.local_addr().unwrap();
    let error = format!("client={address} error=a create of /large has 2097");
    server.wait_until(|server| server.log().contains(&error));
    assert!(server.word("srvr").contains("Mode: standalone"));
}

#[test]
fn expired_ttl_and_container_znodes_are_deleted_and_trigger_a_persistent_watch() {
    let options = "extendedTypesEnabled=true\nznode.container.checkIntervalMs=50\n";
    let (mut client, mut server) = Server::start(options).client_and_server();
    let mut watcher = server.client();
    let path = "/".to_owned();
    let mode = 1;
    let added = watcher.ask(&Request::AddWatch { path, mode });
    assert_eq!(added.result, Ok(Response::WatchAdded));
    let mut make = |path, wanted| {
        let mut request = create(path, b"");
        if let Request::Create {
            mode, with_stat, ..
        } = &mut request
        {
            (*mode, *with_stat) = (wanted, true);
        }
        let reply = client.ask(&request);
        let Ok(Response::PathAndStat(_, stat)) = reply.result else {
            panic!("{path}: {reply:?}");
        };
        assert_eq!(stat.ephemeral_owner, SessionId(0));
    };
    let mut next_event = || {
        let event = decode_event(&read_message(&mut watcher.stream).unwrap()).unwrap();
        (event.kind, event.path)
    };
    let is = |kind, path: &str| (kind, path.to_owned());
    make("/kept", CreateMode::Ttl(3_600_000));
    assert_eq!(next_event(), is(EventType::Created, "/kept"));
    make("/t", CreateMode::Ttl(1));
    assert_eq!(next_event(), is(EventType::Created, "/t"));
    assert_eq!(next_event(), is(EventType::Deleted, "/t"));
    make("/c", CreateMode::Container);
    make("/c/x", CreateMode::Ttl(1));
    assert_eq!(next_event(), is(EventType::Created, "/c"));
    assert_eq!(next_event(), is(EventType::Created, "/c/x"));
    assert_eq!(next_event(), is(EventType::Deleted, "/c/x"));
    assert_eq!(next_event(), is(EventType::Deleted, "/c"));
    server.restart(Signal::SIGKILL);
    let mut client = server.client();
    assert!(client.ask(&get("/kept")).result.is_ok());
    assert_eq!(client.ask(&get("/c")).result, Err(ErrorCode::NoNode));
}

#[test]
fn garbage_closes_only_its_own_connection() {
    let (_, server) = Server::start("").client_and_server();
    for nonsense in [
        &[0, 0, 0, 1, 7][..],
        &[0xff; 40],
        &[0; 40],
        &[0, 0, 0, 44, 1, 2, 3],
    ] {
        let mut stream = server.connect().unwrap();
        stream.write_all(nonsense).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
    }
    assert!(server.word("srvr").contains("Mode: standalone"));
}

#[test]
fn connections_per_address_are_limited() {
    only_so_many_connections("maxClientCnxns");
}

#[test]
fn total_connections_are_limited() {
    only_so_many_connections("maxCnxns");
}

fn only_so_many_connections(key: &str) {
    let mut server = Server::start(&format!("{key}=3\n"));
    let mut first = server.client();
    let second = server.client();
    let third = server.client();
    let mut rejected = server.connect().unwrap();
    assert_eq!(rejected.read(&mut [0]).unwrap_or(0), 0);
    server.wait_for_log(&format!("({key})"));
    assert!(first.ask(&Request::Ping).result.is_ok());
    drop((second, third));
    server.wait_until(|server| {
        let mut stream = server.connect().unwrap();
        let mut response = String::new();
        let _ = stream.write_all(b"ruok");
        stream.read_to_string(&mut response).is_ok() && response == "imok"
    });
}

/// Opens connections that send nothing. The server may close them.
fn idle(server: &Server, count: usize) -> Vec<TcpStream> {
    (0..count).map(|_| server.connect().unwrap()).collect()
}

#[test]
fn clients_cannot_use_up_the_file_descriptors_for_storage() {
    let mut server = Server::start_with_files("-n 200", "maxClientCnxns=0\nsnapCount=5\n");
    let mut client = server.client();
    let idle = idle(&server, 300);
    for i in 0..50 {
        let reply = client.ask(&create(&format!("/{i}"), b""));
        assert!(reply.result.is_ok(), "{reply:?}");
    }
    server.wait_until(|server| server.log().contains("raise the limit (ulimit -Hn"));
    let warnings = server.log().matches("rejected connection").count();
    assert_eq!(warnings, 1, "one warning per address and minute");
    drop(idle);
    server.client();
}

/// The server retries ten times a second, which the debug log shows.
#[cfg(target_os = "linux")]
#[test]
fn accept_failures_cause_one_warning_per_minute() {
    let mut shell = Command::new("sh");
    shell.args(["-c", "RUST_LOG=debug exec \"$@\"", "sh", executable()]);
    let mut server = Server::start_by(shell, tempfile::tempdir().unwrap(), "");
    // The storage layer opens no more files once it has recorded the end of its log.
    let zxid = server.client().ask(&get("/")).zxid;
    let metadata = server.dir.path().join("version-2/keepright.meta");
    let end = format!("end {:016x}", zxid.0);
    server.wait_until(|_| fs::read_to_string(&metadata).is_ok_and(|it| it.contains(&end)));
    let pid = server.process.id().to_string();
    let mut prlimit = Command::new("prlimit");
    let limited = prlimit.args(["--pid", &pid, "--nofile=1:"]).status();
    assert!(limited.unwrap().success());
    let waits = server.connect().unwrap();
    let failures = |server: &Server| server.log().matches("cannot accept a client").count();
    server.wait_until(|server| failures(server) > 3);
    let warnings = server.log();
    let warnings = warnings
        .lines()
        .filter(|line| line.contains("WARN") && line.contains("cannot accept a client"));
    assert_eq!(warnings.count(), 1);
    drop(waits);
}

#[test]
fn a_low_soft_limit_of_open_files_is_raised() {
    let mut server = Server::start_with_files("-Sn 100", "maxClientCnxns=0\n");
    let _idle = idle(&server, 200);
    server.client();
    assert!(
        !server.log().contains("rejected connection"),
        "{}",
        server.log()
    );
}

#[test]
fn a_client_that_does_not_read_holds_the_memory_of_one_response() {
    let mut server = Server::start("tickTime=2000\n");
    let mut greedy = server.client();
    let mut other = server.client();
    let reply = greedy.ask(&create("/large", &[7; 1_000_000]));
    assert!(reply.result.is_ok(), "{reply:?}");
    for _ in 0..400 {
        greedy.send(&get("/large"));
    }
    // A read that is queued behind a write is limited in the same way.
    greedy.send(&create("/small", b""));
    greedy.send(&get("/large"));
    for i in 0..100 {
        let reply = other.ask(&create(&format!("/{i}"), b""));
        assert!(reply.result.is_ok(), "{reply:?}");
    }
    if let Ok(status) = fs::read_to_string(format!("/proc/{}/status", server.process.id())) {
        let highest = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let highest = highest.and_then(|kilobytes| kilobytes.trim().split(' ').next());
        let highest: u32 = highest.unwrap().parse().unwrap();
        assert!(highest < 100_000, "{highest} kB");
    }
    for _ in 0..400 {
        assert!(greedy.receive(&get("/large")).result.is_ok());
    }
}

#[test]
fn a_stalled_large_request_releases_its_memory_for_others() {
    let mut server = Server::start("largeRequestMaxBytes=1048576\n");
    let mut half = server.client();
    let mut other = server.client();
    let request = encode_request(1, &create("/half", &[7; 1_000_000]));
    half.stream.write_all(&request[..500_000]).unwrap();
    let reply = other.ask(&create("/small", b""));
    assert!(reply.result.is_ok(), "{reply:?}");
    let reply = other.ask(&create("/large", &[7; 500_000]));
    assert!(reply.result.is_ok(), "{reply:?}");
    assert!(read_message(&mut half.stream).is_err());
    server.wait_for_log("timed out reading a large request");
}

#[test]
fn the_connection_rate_is_limited() {
    let options = "connection_throttle_tokens=2\nconnection_throttle_fill_time=3600000\n";
    let mut server = Server::start(options);
    let mut clients = [server.client(), server.client()];
    let mut rejected = server.connect().unwrap();
    rejected.write_all(&encode_connect(&new_session())).unwrap();
    assert!(read_message(&mut rejected).is_err());
    server.wait_until(|server| server.log().contains("(connection_throttle_tokens)"));
    for client in &mut clients {
        assert!(client.ask(&Request::Ping).result.is_ok());
    }
}

#[test]
fn other_protocols_are_logged_once_per_address_and_minute() {
    let server = Server::start("");
    for _ in 0..3 {
        assert!(
            server
                .word("GET / HTTP/1.1\r\n\r\n")
                .starts_with("HTTP/1.1 400")
        );
        assert!(server.word("srrv").contains("did you mean srvr?"));
    }
    for kind in ["received HTTP", "unknown four-letter command `srrv`"] {
        assert_eq!(server.wait_for_log(kind).matches(kind).count(), 1);
    }
}

#[test]
fn a_session_moves_to_a_new_connection_with_its_password_only() {
    let (mut client, server) = Server::start("").client_and_server();
    let ephemeral = Request::Create {
        path: "/mine".to_owned(),
        data: Vec::new().into(),
        acl: vec![Acl {
            perms: Perms::ALL,
            who: AuthId {
                scheme: "world".to_owned(),
                id: "anyone".to_owned(),
            },
        }],
        mode: CreateMode::Ephemeral,
        with_stat: false,
    };
    assert!(client.ask(&ephemeral).result.is_ok());
    let session = client.session.id;
    let resume = |password: Bytes| {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 4000,
            session,
            password,
            read_only: Some(false),
        };
        let mut stream = server.connect().unwrap();
        stream.write_all(&encode_connect(&request)).unwrap();
        let response = decode_connect_response(&read_message(&mut stream).unwrap()).unwrap();
        (stream, response)
    };
    let (_, response) = resume(vec![1; 16].into());
    assert_eq!((response.session, response.timeout_ms), (SessionId(0), 0));
    assert!(client.ask(&get("/mine")).result.is_ok());
    let (stream, response) = resume(client.session.password.clone());
    assert_eq!(response.session, session);
    client.stream = stream;
    assert!(client.ask(&get("/mine")).result.is_ok());
}

#[test]
fn four_letter_commands_work_without_a_quorum() {
    let dir = member_dir(1);
    let own = free_port();
    let other = free_port();
    let more = format!("server.1=127.0.0.1:{own}:{own}\nserver.2=127.0.0.1:{other}:{other}\n");
    let server = Server::start_in(dir, &more);
    assert_eq!(server.word("ruok"), "imok");
    assert_eq!(server.word("isro"), "null");
    for word in ["srvr", "stat", "mntr", "cons"] {
        assert!(
            server.word(word).contains("not currently serving requests"),
            "{word}"
        );
    }
    assert!(
        server
            .word("conf")
            .contains(&format!("server.2=127.0.0.1:{other}:{other}:participant\n"))
    );
    let quorum = server.word("quor");
    for line in [
        "Role: LOOKING, has no candidate\n",
        "Quorum: no\n",
        "Epoch: 0, accepted 0\n",
        "Voters: 1 2\nObservers: -\n",
    ] {
        assert!(quorum.contains(line), "{quorum}");
    }
    assert!(server.word("envi").contains("zookeeper.version=3.9"));
    assert!(server.word("gtmk").contains("not in the whitelist"));
    assert!(server.word("dump").contains("not in the whitelist"));
    assert!(server.word("rouk").contains("did you mean ruok?"));
    assert!(server.word("GET ").starts_with("HTTP/1.1 400"));
}

#[test]
fn four_letter_commands_have_the_format_that_scripts_expect() {
    let (mut client, server) =
        Server::start("4lw.commands.whitelist=srvr, stat, mntr, cons\n").client_and_server();
    assert!(client.ask(&create("/a", b"x")).result.is_ok());
    let srvr = server.word("srvr");
    let keys: Vec<&str> = srvr
        .lines()
        .map(|line| line.split(':').next().unwrap())
        .collect();
    assert_eq!(
        keys,
        [
            "Zookeeper version",
            "Latency min/avg/max",
            "Received",
            "Sent",
            "Connections",
            "Outstanding",
            "Zxid",
            "Mode",
            "Node count",
        ]
    );
    // The three transactions create the session secret, the session and the znode.
    assert!(srvr.contains("Zxid: 0x100000003\n"), "{srvr}");
    let address = client.stream.local_addr().unwrap();
    let line = format!(" /{address}[1](queued=0,recved=2,sent=2)\n");
    assert!(
        server.word("stat").contains(&line),
        "{}",
        server.word("stat")
    );
    let session = format!("sid=0x{:x},", client.session.id.0);
    assert!(
        server.word("cons").contains(&session),
        "{}",
        server.word("cons")
    );
    let mntr = server.word("mntr");
    assert!(
        mntr.lines()
            .all(|line| line.starts_with("zk_") && line.contains('\t'))
    );
    assert!(mntr.contains("zk_server_state\tstandalone\n"));
    assert!(server.word("ruok").contains("not in the whitelist"));
}

#[test]
fn a_second_server_cannot_use_the_same_data_directory() {
    let (_, server) = Server::start("").client_and_server();
    let other = tempfile::tempdir().unwrap();
    let text = format!(
        "dataDir={}\nclientPort={}\nadmin.enableServer=false\n",
        server.dir.path().display(),
        free_port()
    );
    fs::write(other.path().join("zoo.cfg"), text).unwrap();
    let mut second = Server::spawn(0, keepright(), other);
    assert_eq!(second.wait_for_exit().code(), Some(1));
    let log = second.log();
    assert!(log.contains("another server uses"), "{log}");
}

#[test]
fn a_corrupt_log_prevents_startup_and_the_error_names_file_and_offset() {
    let (mut client, mut server) = Server::start("").client_and_server();
    for i in 0..9 {
        assert!(
            client
                .ask(&create(&format!("/{i}"), b"data"))
                .result
                .is_ok()
        );
    }
    server.stop();
    let file: PathBuf = server.dir.path().join("version-2/log.100000001");
    let mut bytes = fs::read(&file).unwrap();
    bytes[40] ^= 1;
    fs::write(&file, bytes).unwrap();
    server.respawn();
    assert_eq!(server.process.wait().unwrap().code(), Some(1));
    let log = server.log();
    assert!(
        log.contains(&format!("{} is corrupt at offset 16", file.display())),
        "{log}"
    );
}
