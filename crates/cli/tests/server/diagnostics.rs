//! Tests the server's diagnostics, the order of its responses, and optional features.

use super::*;
use keepright_data::jute;
use std::assert_matches;

#[test]
fn a_client_with_a_later_zxid_is_rejected_and_logged_once() {
    let mut server = Server::start("");
    drop(server.client());
    let ahead = ConnectRequest {
        last_zxid_seen: Zxid(0x7000000007),
        ..new_session()
    };
    for _ in 0..3 {
        let mut stream = server.connect().unwrap();
        stream.write_all(&encode_connect(&ahead)).unwrap();
        assert!(read_message(&mut stream).is_err(), "the client is rejected");
    }
    server.stop(); // This flushes the log.
    let log = server.log();
    let warnings = log.matches("client_zxid=0x7000000007");
    assert_eq!(warnings.count(), 1, "{log}");
}

#[test]
fn responses_after_a_long_list_wait_for_it() {
    let mut server = Server::start("");
    let mut client = server.client();
    let names: Vec<String> = (0..5_000).map(|n| format!("{n:04}")).collect();
    let creates = names.iter().map(|name| create(&format!("/{name}"), b""));
    assert!(
        client
            .ask(&Request::Multi(creates.collect()))
            .result
            .is_ok()
    );
    let list = |watch| Request::GetChildren {
        path: "/".to_owned(),
        watch,
        with_stat: false,
    };
    let requests = [
        list(true),
        get("/0000"),
        Request::GetAllChildrenNumber {
            path: "/".to_owned(),
        },
        list(false),
        create("/a", b""),
    ];
    // Send all at once, so that the cheap responses are ready before the list.
    let numbered = (2..).zip(&requests);
    let all = numbered.flat_map(|(xid, request)| encode_request(xid, request));
    client.stream.write_all(&all.collect::<Vec<_>>()).unwrap();
    for (request, expected) in requests.iter().zip([5_001, 0, 5_003, 5_001]) {
        let length = match client.receive(request).result {
            Ok(Response::Children(names)) => names.len(),
            Ok(Response::Data(data, _)) => data.len(),
            Ok(Response::Count(count)) => count as usize,
            other => panic!("{other:?}"),
        };
        assert_eq!(length, expected, "{request:?}");
    }
    let event = decode_event(&read_message(&mut client.stream).unwrap()).unwrap();
    assert_eq!(event.kind, EventType::ChildrenChanged);
    assert!(client.receive(&requests[4]).result.is_ok());
}

#[test]
fn a_cached_list_is_current_and_deferred_responses_precede_the_close() {
    // Closing a local session does not wait for the disk.
    let mut server = Server::start("localSessionsEnabled=true");
    let mut client = server.client();
    let creates = (0..12_000).map(|n| create(&format!("/{n}"), b""));
    let made = client.ask(&Request::Multi(creates.collect()));
    assert!(made.result.is_ok());
    let list = Request::GetChildren {
        path: "/".to_owned(),
        watch: false,
        with_stat: false,
    };
    let first = client.ask(&list);
    let elsewhere = client.ask(&create("/0/a", b""));
    let again = client.ask(&list);
    assert_eq!((again.zxid, &again.result), (elsewhere.zxid, &first.result));
    assert!(client.ask(&create("/a", b"")).result.is_ok());
    // Add a second deferred response. The actor closes the session before it is built.
    let count = Request::GetAllChildrenNumber {
        path: "/".to_owned(),
    };
    let all = [
        encode_request(7, &list),
        encode_request(8, &count),
        encode_request(9, &Request::CloseSession),
    ];
    client.stream.write_all(&all.concat()).unwrap();
    let listed = client.receive(&list).result;
    assert_matches!(listed, Ok(Response::Children(names)) if names.len() == 12_002);
    assert_eq!(client.receive(&count).xid, 8);
    assert_eq!(client.receive(&Request::CloseSession).xid, 9);
}

#[test]
fn sigquit_logs_a_report_and_the_server_keeps_running() {
    let mut server = Server::start("");
    let mut client = server.client();
    for signal in [Signal::SIGUSR1, Signal::SIGALRM, Signal::SIGQUIT] {
        server.signal(signal);
    }
    server.wait_until(|server| server.log().contains("zk_znode_count"));
    let log = server.log();
    for line in ["Role: LEADING", "Queued requests: 0", "Threads: "] {
        assert!(log.contains(line), "{line}: {log}");
    }
    assert!(client.ask(&create("/after", b"")).result.is_ok());
}

#[test]
fn the_audit_log_records_writes() {
    let mut server = Server::start("audit.enable=true\n");
    let mut client = server.client();
    let auth = Request::Auth {
        scheme: "digest".to_owned(),
        auth: b"ann:secret".to_vec().into(),
    };
    assert!(client.ask(&auth).result.is_ok());
    assert!(client.ask(&create("/a", b"")).result.is_ok());
    assert!(client.ask(&get("/a")).result.is_ok());
    assert!(client.ask(&create("/a", b"")).result.is_err());
    let who = format!(
        "session=0x{:x}\tuser=127.0.0.1,ann\tip=127.0.0.1\toperation=create\tznode=/a\tznode_type=persistent",
        client.session.id.0
    );
    let done = format!("{who}\tresult=success");
    let rejected = format!("{who}\tresult=failure");
    server.wait_until(|server| server.log().contains(&rejected));
    let log = server.log();
    assert!(log.contains(&done), "{log}");
    assert_eq!(
        log.matches("operation=").count(),
        3,
        "two writes and the start: {log}"
    );
}

#[test]
fn a_truncated_request_gets_an_error_in_order_and_the_connection_stays_open() {
    let mut server = Server::start("");
    let mut client = server.client();
    let write = create("/a", b"x");
    client.send(&write);
    let whole = encode_request(77, &get("/a"));
    let cut = &whole[4..whole.len() - 2];
    let length = u32::try_from(cut.len()).unwrap().to_be_bytes();
    client
        .stream
        .write_all(&[&length[..], cut].concat())
        .unwrap();
    assert!(client.receive(&write).result.is_ok());
    let rejected = client.receive(&write);
    assert_eq!(
        (rejected.xid, rejected.result),
        (77, Err(ErrorCode::MarshallingError))
    );
    assert!(client.ask(&get("/a")).result.is_ok());
}

#[test]
fn a_full_stdout_is_an_error_and_a_closed_pipe_is_silent() {
    let run = |argument: &str, output: Stdio| {
        let mut program = keepright();
        program.arg(argument).stdout(output).stderr(Stdio::piped());
        let ended = program.output().unwrap();
        (
            ended.status.code(),
            String::from_utf8(ended.stderr).unwrap(),
        )
    };
    let full = || fs::File::options().write(true).open("/dev/full").unwrap();
    for argument in ["--help", "--version", "keygen"] {
        if cfg!(target_os = "linux") {
            let (code, output) = run(argument, full().into());
            assert_eq!(code, Some(3), "{argument}: {output}");
            assert!(
                output.contains("cannot write to standard output"),
                "{output}"
            );
        }
        let writer = keepright_test_support::closed_pipe();
        assert_eq!(run(argument, writer.into()), (Some(141), String::new()));
    }
}

#[test]
fn the_log_names_the_port_that_the_system_has_chosen() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!(
        "dataDir={}\nclientPort=0\nclientPortAddress=\n",
        dir.path().display()
    );
    fs::write(dir.path().join("zoo.cfg"), text).unwrap();
    let mut server = Server::spawn(0, keepright(), dir);
    let chosen = |server: &Server| {
        let log = server.log();
        let (_, rest) = log.split_once("listeners=\"port ")?;
        rest.split('"').next()?.parse::<u16>().ok()
    };
    server.wait_until(|server| chosen(server).is_some());
    server.port = chosen(&server).unwrap();
    assert_eq!(server.word("ruok"), "imok");
}

#[test]
fn listing_commands_work_only_if_whitelisted() {
    let lines = "4lw.commands.whitelist=wchc, dump,srst, hash\n";
    let (mut client, server) = Server::start(lines).client_and_server();
    let mut ephemeral = create("/e", b"");
    if let Request::Create { mode, .. } = &mut ephemeral {
        *mode = CreateMode::Ephemeral;
    }
    assert!(client.ask(&ephemeral).result.is_ok());
    let watch = Request::Exists {
        path: "/w".to_owned(),
        watch: true,
    };
    assert_eq!(client.ask(&watch).result, Err(ErrorCode::NoNode));
    let session = format!("0x{:x}", client.session.id.0);
    assert_eq!(server.word("wchc"), format!("{session}\n\t/w\n\n"));
    let dump = server.word("dump");
    assert!(dump.contains(&format!("{session}:\n\t/e\n")), "{dump}");
    let last = dump.lines().last().unwrap();
    assert!(last.starts_with("\tip: /127.0.0.1:"), "{dump}");
    assert!(last.ends_with(&format!(" sessionId: {session}")), "{dump}");
    assert!(dump.contains(&format!("\n{session}\t")), "{dump}");
    assert_eq!(server.word("hash"), "");
    for number in 0..128 {
        let created = client.ask(&create(&format!("/{number}"), b""));
        assert!(created.result.is_ok());
    }
    let digests = server.word("hash");
    assert!(digests.starts_with("100000080: "), "{digests}");
    assert!(server.word("kill").contains("not in the whitelist"));
    assert!(server.word("wchp").contains("not in the whitelist"));
    assert!(server.word("crst").contains("not in the whitelist"));
    assert!(!server.word("srvr").contains("Sent: 1\n"));
    assert_eq!(server.word("srst"), "Server stats reset.\n");
    let srvr = server.word("srvr");
    assert!(
        srvr.contains("Sent: 1\n"),
        "only the response to `srst`: {srvr}"
    );
}

#[test]
fn clickhouse_keeper_operations_work_only_if_enabled() {
    let remove = Request::KeeperWrite(jute::KeeperWrite::RemoveRecursive {
        path: "/a".to_owned(),
        limit: 2,
    });
    let served = [
        ("", Err(ErrorCode::Unimplemented)),
        ("keeper.operations=true\n", Ok(Response::Empty)),
    ];
    for (line, response) in served {
        let (mut client, _server) = Server::start(line).client_and_server();
        for path in ["/a", "/a/b"] {
            assert!(client.ask(&create(path, b"")).result.is_ok());
        }
        assert_eq!(client.ask(&remove).result, response);
        assert_eq!(client.ask(&get("/a/b")).result.is_err(), response.is_ok());
        let flags = client.ask(&get("/keeper/feature_flags")).result;
        assert_eq!(flags.is_ok(), response.is_ok());
    }
}

#[test]
fn entering_read_only_mode_is_logged() {
    let mut ensemble = Ensemble::start(|_, _| "readonlymode.enabled=true\n".to_owned());
    ensemble.all_serve();
    let mut left = ensemble.servers.remove(0);
    drop(ensemble);
    left.wait_until(|server| server.log().contains("Read-only server started"));
}

#[test]
fn the_trace_mask_selects_the_logged_requests() {
    let lines = "4lw.commands.whitelist=*\nlogLevel=trace\n";
    let (mut client, server) = Server::start(lines).client_and_server();
    let logged = |path: &str| {
        server
            .log()
            .contains(&format!("operation=create path={path:?}"))
    };
    assert_eq!(server.word("gtmk"), "306");
    assert!(client.ask(&create("/logged", b"secret")).result.is_ok());
    assert_eq!(server.word("stmk\0\0\0\0\0\0\0\u{20}"), "32");
    assert!(client.ask(&create("/unlogged", b"")).result.is_ok());
    assert_eq!(server.word("gtmk"), "32");
    server.signal(Signal::SIGTERM);
    server.wait_for_log("shutting down");
    assert!(
        logged("/logged") && !logged("/unlogged"),
        "{}",
        server.log()
    );
    assert!(!server.log().contains("secret"));
}

#[test]
fn skip_acl_disables_acl_checks() {
    for (lines, expected) in [("", Err(ErrorCode::NoAuth)), ("skipACL=yes\n", Ok(()))] {
        let (mut client, _server) = Server::start(lines).client_and_server();
        let restricted = Acl {
            perms: Perms::READ,
            who: AuthId::new("ip", "192.0.2.1"),
        };
        let request = Request::Create {
            path: "/theirs".to_owned(),
            data: Vec::new().into(),
            acl: vec![restricted],
            mode: CreateMode::Persistent,
            with_stat: false,
        };
        assert!(client.ask(&request).result.is_ok());
        let read = Request::GetData {
            path: "/theirs".to_owned(),
            watch: false,
        };
        assert_eq!(client.ask(&read).result.map(drop), expected, "{lines}");
    }
}
