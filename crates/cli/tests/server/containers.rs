//! Tests what a server needs in a container: a start without a file, probes, a blocked log reader,
//! backups over the network, and growth without a restart.

use super::http::ask;
use super::*;
use std::assert_matches;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns a command that runs the program in `dir`, with only these environment variables.
fn program(dir: &Path, variables: &[(&str, String)]) -> Command {
    let mut command = keepright();
    command.current_dir(dir).env_clear().stdin(Stdio::null());
    command.envs(variables.iter().cloned());
    command
}

/// Starts `keepright server` without arguments. Its log goes to `log`, or else to a file.
fn start(port: u16, variables: &[(&str, String)], log: Option<Stdio>) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let mut command = program(dir.path(), variables);
    command.arg("server");
    let mut server = Server::spawn_command(port, command, dir, log);
    server.wait_until(|server| server.connect().is_ok());
    server
}

/// Writes the credentials of a superuser, and returns the path of the file.
fn credentials(dir: &TempDir, password: &str) -> String {
    let file = dir.path().join(password);
    fs::write(&file, format!("digest super:{password}\n")).unwrap();
    file.display().to_string()
}

/// Starts a server with an AdminServer, and returns the latter's port too.
fn with_admin_server(more: &str) -> (Server, u16) {
    let port = free_port();
    let mut server = Server::start(&format!("admin.serverPort={port}\n{more}"));
    drop(server.client());
    (server, port)
}

#[test]
fn config_check_predicts_both_ways_to_start_the_image() {
    let digest = "-Dzookeeper.DigestAuthenticationProvider.superDigest=super:c2VjcmV0";
    for (name, value, myid, expected) in [
        ("ZOO_MY_ID", "1", None, 0),
        ("ZOO_MY_ID", "1", Some("1"), 0),
        ("ZOO_MY_ID", "2", Some("1"), 2),
        ("JVMFLAGS", digest, Some("1"), 0),
        ("JVMFLAGS", "-Dzookeeper.tickTime=soon", Some("1"), 2),
        ("ZOO_ENABLE_AUTH", "yes", Some("1"), 2),
        ("ZOO_TICK_TIME", "100", Some("1"), 1),
        ("ZOOKEEPER_TICK_TIME", "100", Some("1"), 1),
    ] {
        for start in [&["server"][..], &["server", "--config", "zoo.cfg"]] {
            let dir = tempfile::tempdir().unwrap();
            let [port, peer, election] = [(); 3].map(|()| free_port());
            let text = format!(
                "dataDir=.\nadmin.enableServer=false\nstandaloneEnabled=false\n\
                 server.1=127.0.0.1:{peer}:{election};{port}\n"
            );
            fs::write(dir.path().join("zoo.cfg"), text).unwrap();
            if let Some(id) = myid {
                fs::write(dir.path().join("myid"), id).unwrap();
            }
            let variables = [
                ("KEEPRIGHT_IMAGE", "true".to_owned()),
                ("ZOO_CONF_DIR", dir.path().display().to_string()),
                (name, value.to_owned()),
            ];
            let mut check = program(dir.path(), &variables);
            check.args(["config", "check", "--strict", "zoo.cfg"]);
            let output = check.output().unwrap();
            assert_eq!(output.status.code(), Some(expected), "{name}: {output:?}");

            let mut command = program(dir.path(), &variables);
            command.args(start);
            if expected == 2 {
                assert_eq!(command.output().unwrap().status.code(), Some(1), "{name}");
            } else {
                let mut server = Server::spawn_command(port, command, dir, None);
                server.wait_until(|server| server.connect().is_ok());
            }
        }
    }
}

#[test]
fn a_blocked_log_reader_does_not_stop_the_server_and_the_gap_is_reported() {
    let port = free_port();
    let keys = format!("clientPort={port} audit.enable=true admin.enableServer=false");
    let variables = [("ZOO_CFG_EXTRA", keys)];
    let mut server = start(port, &variables, Some(Stdio::piped()));
    let mut client = server.client();
    assert!(server.dir.path().join("keepright-data/version-2").is_dir());
    // Each failed request logs its path, so the lines exceed the pipe and the queue.
    let request = create(&format!("/missing/{}", "x".repeat(100_000)), b"");
    let mut flood = || (0..100).for_each(|_| assert!(client.ask(&request).result.is_err()));
    flood();
    let mut lines = io::BufReader::new(server.process.stderr.take().unwrap()).lines();
    let mut written = 0;
    let report = lines.by_ref().map(Result::unwrap).find(|line| {
        written += usize::from(line.contains("operation=create"));
        line.contains("dropped audit records")
    });
    let report = report.unwrap();
    let dropped: usize = report.rsplit('=').next().unwrap().parse().unwrap();
    assert!(
        written > 50 && written + dropped <= 100 && dropped > 0,
        "{written}, {report}"
    );

    // The blocked reader does not prevent a clean stop either.
    flood();
    server.stop();
}

#[test]
fn the_last_log_line_reaches_a_pipe_before_the_server_exits() {
    let (_, error, code) = run(&["server", "-DtickTime=soon"], "");
    assert!(code == 1 && error.contains("tickTime"), "{error}");
}

#[test]
fn idle_and_incomplete_requests_do_not_starve_the_probes() {
    let (_server, port) = with_admin_server("");
    for start in ["", "GET /live HTTP/1.1\r\nHost"] {
        let open = |_| {
            let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
            stream.write_all(start.as_bytes()).unwrap();
            stream
        };
        let _idle: Vec<TcpStream> = (0..100).map(open).collect();
        assert_eq!(ask(port, "GET /live").0, 200);
    }
}

#[test]
fn only_the_superuser_can_download_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let right = credentials(&dir, "right");
    let wrong = credentials(&dir, "wrong");
    // The scrubber would repair the files that this test corrupts.
    let keys = format!("superDigestAuthFile={right}\nscrub.bytesPerSecond=0\n");
    let mut server = Server::start(&keys);
    // Random data does not compress, so the archive needs several chunks.
    let mut data = vec![0; 300_000];
    let mut random = fs::File::open("/dev/urandom").unwrap();
    random.read_exact(&mut data).unwrap();
    assert!(server.client().ask(&create("/kept", &data)).result.is_ok());
    let url = format!("--server=127.0.0.1:{}", server.port);
    let file = format!("{right}.tar.gz");
    let (_, error, code) = run(&["backup", &url, &file], "");
    assert!(code == 1 && error.contains("needs a superuser"), "{error}");
    let (_, error, code) = run(&["backup", &url, &file, "--auth", &wrong], "");
    assert!(code == 1 && error.contains("needs a superuser"), "{error}");
    let (out, error, _) = run(&["backup", &url, &file, "--auth", &right], "");
    assert!(out.contains("covers every state"), "{error}");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o077, 0);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);

    let target = tempfile::tempdir().unwrap();
    let script = r#""$0" backup "$1" - --auth "$2" | "$0" restore - "$3""#;
    let mut pipeline = Command::new("sh");
    pipeline.args(["-c", script, executable(), &url, &right]);
    assert!(
        pipeline
            .arg(target.path())
            .output()
            .unwrap()
            .status
            .success()
    );
    let reply = Server::start_in(target, "").client().ask(&get("/kept"));
    assert_matches!(reply.result, Ok(Response::Data(found, _)) if found[..] == data[..]);

    // The server sends its files unchecked, so the command must find the corruption.
    let snapshot = server.dir.path().join("version-2/snapshot.0");
    fs::write(snapshot, "corrupt").unwrap();
    let log = server.dir.path().join("version-2/log.100000001");
    fs::write(log, "corrupt").unwrap();
    let (out, error, code) = run(&["backup", &url, "-", "--auth", &right], "");
    assert_eq!((out.as_str(), code), ("", 1), "{error}");
}

#[test]
fn restrictions_apply_to_backups_over_the_network() {
    let dir = tempfile::tempdir().unwrap();
    let auth = credentials(&dir, "right");
    let tls = |name: &str| {
        format!(
            "{}/tests/tls/{name}.pem",
            keepright_test_support::root().display()
        )
    };
    let port = free_port();
    let mut server = Server::start(&format!(
        "superDigestAuthFile={auth}\nsecureClientPort={port}\nssl.keyStore.location={}\n\
         ssl.trustStore.location={}\nadmin.enableServer=false\nadmin.rateLimiterIntervalInMS=300000\n",
        tls("server"),
        tls("ca")
    ));
    drop(server.client());
    let host = format!("--server=localhost:{port}");
    let file = format!("{auth}.tar.gz");
    let [ca, cert] = ["ca", "client"].map(tls);
    let arguments = ["backup", &host, &file, "--auth", &auth, "--tls-ca", &ca];
    assert_eq!(run(&arguments, "").2, 1, "the client has no certificate");
    let (_, error, code) = run(&[&arguments[..], &["--tls-cert", &cert]].concat(), "");
    assert_eq!(code, 0, "{error}");
    // Only a client that passes the handshake receives this error.
    let password = format!("{auth}.password");
    fs::write(&password, "secret").unwrap();
    let store = tls("store").replace(".pem", ".jks");
    let own = ["--tls-cert", &store, "--tls-cert-password-file", &password];
    let (_, error, _) = run(&[&arguments[..], &own].concat(), "");
    assert!(error.contains("rateLimiterIntervalInMS"), "{error}");

    for (key, reason) in [
        ("admin.snapshot.enabled", "disables backups"),
        ("DigestAuthenticationProvider.enabled", "AuthFailed"),
    ] {
        let keys = format!("superDigestAuthFile={auth}\n{key}=false\n");
        let (server, _) = with_admin_server(&keys);
        let host = format!("--server=127.0.0.1:{}", server.port);
        let (_, error, _) = run(&["backup", &host, "-", "--auth", &auth], "");
        assert!(error.contains(reason), "{key}: {error}");
    }
}

#[test]
fn an_ensemble_from_environment_variables_grows_and_shrinks_while_a_client_writes() {
    let dir = tempfile::tempdir().unwrap();
    let auth = credentials(&dir, "right");
    let ports: Vec<u16> = (0..5).map(|_| free_port()).collect();
    let line = |(id, port)| {
        format!(
            "server.{id}=127.0.0.1:{}:{};{port}",
            free_port(),
            free_port()
        )
    };
    let lines: Vec<String> = (1..).zip(&ports).map(line).collect();
    let variables = |id: usize, size: usize| {
        let keys = format!("reconfigEnabled=true superDigestAuthFile={auth} bootstrapWait=forever");
        [
            ("ZOO_MY_ID", id.to_string()),
            ("ZOO_SERVERS", lines[..size].join(" ")),
            ("ZOO_ADMINSERVER_ENABLED", "false".to_owned()),
            ("ZOO_CFG_EXTRA", keys),
        ]
    };
    let start = |id: usize, size| start(ports[id - 1], &variables(id, size), None);
    let is_ready = || {
        let mut check = program(dir.path(), &variables(1, 3));
        check.arg("ready").output().unwrap().status.success()
    };
    let set_members = |size: usize, options: &[&str]| {
        let members = lines[..size].join("\n");
        run(&[&["set-members", &members], options].concat(), "")
    };
    let voters = |server: &Server| shell(server, &["config"]).matches("participant").count();

    let mut first = start(1, 3);
    assert!(!is_ready(), "there is no quorum");
    let mut others = vec![start(2, 3), start(3, 3)];
    first.wait_until(|_| is_ready());
    assert!(set_members(3, &[]).1.contains("permission denied"));
    assert_eq!(set_members(5, &["--auth", &auth, "--remove-only"]).2, 0);
    let (_, error, code) = set_members(5, &["--auth", &auth, "--timeout", "0"]);
    assert!(code == 1 && error.contains("is not ready"), "{error}");
    let renamed = lines[..3].join("\n").replace("server.3=", "server.4=");
    eventually("server 3 is not taken for server 4", || {
        let arguments = ["set-members", &renamed, "--auth", &auth, "--timeout=0"];
        run(&arguments, "").1.contains("server 3 responds at")
    });
    assert_eq!(voters(&first), 3);

    let mut client = first.client();
    let is_done = AtomicBool::new(false);
    let (_, error, code) = std::thread::scope(|scope| {
        // The client does not reconnect, so it fails if the change interrupts its connection.
        scope.spawn(|| {
            for number in (0..3000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                assert!(
                    client
                        .ask(&create(&format!("/{number}"), b""))
                        .result
                        .is_ok()
                );
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        others.extend([start(4, 5), start(5, 5)]);
        let result = set_members(5, &["--auth", &auth, "--timeout", "30"]);
        is_done.store(true, Ordering::Relaxed);
        result
    });
    assert_eq!(code, 0, "{error}");
    first.wait_until(|first| voters(first) == 5);
    let config = shell(&first, &["config"]);
    assert_eq!(set_members(5, &["--auth", &auth]).2, 0);
    assert_eq!(
        shell(&first, &["config"]),
        config,
        "the version is unchanged"
    );

    assert_eq!(set_members(3, &["--auth", &auth, "--remove-only"]).2, 0);
    others.truncate(1);
    // Two of five servers would not be a quorum.
    first.wait_until(|first| {
        let host = format!("127.0.0.1:{}", first.port);
        run(&["shell", &host, "set", "/0", "text"], "").2 == 0
    });
}

#[test]
fn a_server_that_the_quorum_needs_serves_until_a_second_stop_signal() {
    let more = "shutdownWaitMs=600000\npeerFailureTimeoutMs=20000\nsyncLimit=100\n";
    let mut ensemble = Ensemble::start_with_client_ports_and(more);
    ensemble.all_serve();
    let stop_now = |server: &mut Server| {
        server.signal(Signal::SIGINT);
        assert!(server.process.wait().unwrap().success());
    };
    ensemble.servers[0].signal(Signal::SIGTERM);
    stop_now(&mut ensemble.servers[0]);
    let needed = &mut ensemble.servers[1];
    needed.signal(Signal::SIGTERM);
    needed.wait_until(|it| it.log().contains("delaying shutdown"));
    needed.wait_until(|it| it.word("srvr").contains("Mode: "));
    stop_now(needed);
}

#[test]
fn a_series_keeps_the_newest_backups_and_one_is_restored_after_a_reset() {
    let mut server = Server::start("");
    assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
    server.stop();
    let data = server.dir.path().to_str().unwrap();
    let series = tempfile::tempdir().unwrap();
    let dir = series.path().to_str().unwrap();
    let [old, future] = [2000, 9000].map(|it| format!("keepright-{it}-01-01T000000.000Z.tar.gz"));
    for name in [&old, &future, "keepright-manual.tar.gz"] {
        fs::write(series.path().join(name), "").unwrap();
    }
    let list = || run(&["backups", dir], "").0;
    assert_eq!(run(&["backup", dir, dir, "--keep=1"], "").2, 1);
    assert_eq!(list(), format!("{old}\n{future}"));
    assert_eq!(run(&["backup", data, dir, "--keep=2"], "").2, 0);
    assert!(!list().contains(&old) && list().contains(&future));
    assert_eq!(run(&["backup", data, dir, "--keep=1"], "").2, 0);
    assert_eq!(fs::read_dir(dir).unwrap().count(), 2);

    let script = r#""$0" reset-data "$1" && "$0" backups "$2" "$3" | "$0" restore - "$1""#;
    let mut pipeline = Command::new("sh");
    pipeline.args(["-c", script, executable(), data, dir, &list()]);
    let ended = pipeline.output().unwrap();
    assert!(ended.status.success(), "{ended:?}");
    server.respawn();
    assert!(server.client().ask(&get("/kept")).result.is_ok());
}

#[test]
fn data_files_are_private_and_have_the_form_that_other_parsers_expect() {
    let mut server = Server::start("");
    assert!(server.client().ask(&create("/a", b"")).result.is_ok());
    server.stop();
    let dir = server.dir.path().join("version-2");
    for file in dir.read_dir().unwrap() {
        let mode = file.unwrap().metadata().unwrap().permissions().mode();
        assert_eq!(mode & 0o077, 0);
    }
    assert_eq!(fs::read(dir.join("snapshot.0")).unwrap()[8..16], [0xff; 8]);
    assert!(
        fs::read(dir.join("log.100000001"))
            .unwrap()
            .ends_with(&[0; 12])
    );
}
