//! Tests the recovery from disasters with real servers: `restore`.

use super::*;

fn lock() -> Request {
    let mut request = create("/lock", b"");
    if let Request::Create { mode, .. } = &mut request {
        *mode = CreateMode::Ephemeral;
    }
    request
}

/// Asserts that the server reports the session of `client` as expired.
fn assert_expired(server: &Server, client: &Client, last_zxid_seen: Zxid) {
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen,
        timeout_ms: 4000,
        session: client.session.id,
        password: client.session.password.clone(),
        read_only: Some(false),
    };
    let mut stream = server.connect().unwrap();
    stream.write_all(&encode_connect(&request)).unwrap();
    let response = decode_connect_response(&read_message(&mut stream).unwrap()).unwrap();
    assert_eq!((response.session, response.timeout_ms), (SessionId(0), 0));
}

#[test]
fn a_restore_through_pipes_ends_all_sessions() {
    let mut server = Server::start("tickTime=2000\n");
    let mut holder = server.client();
    assert!(holder.ask(&create("/kept", b"")).result.is_ok());
    assert!(holder.ask(&lock()).result.is_ok());
    let dir = server.dir.path().to_owned();
    let mut backup = keepright();
    let backup = backup.arg("backup").arg(&dir).arg("-").output().unwrap();
    assert!(backup.status.success());
    let mut later = server.client();
    let seen = later.ask(&create("/lost", b"")).zxid;
    server.stop();
    fs::remove_dir_all(dir.join("version-2")).unwrap();
    let mut restore = keepright();
    restore.args(["restore", "-"]).arg(&dir);
    restore.stdin(Stdio::piped()).stdout(Stdio::null());
    let mut restore = restore.spawn().unwrap();
    restore
        .stdin
        .take()
        .unwrap()
        .write_all(&backup.stdout)
        .unwrap();
    assert!(restore.wait().unwrap().success());
    server.start_again();

    let mut new = server.client();
    assert!(new.ask(&get("/kept")).result.is_ok());
    let locked = new.ask(&lock());
    assert!(locked.result.is_ok() && locked.zxid > seen);
    // The old ensemble may even have passed the epoch of the new one.
    for seen in [seen, Zxid(i64::MAX as u64)] {
        assert_expired(&server, &holder, seen);
        assert_expired(&server, &later, seen);
    }
}

#[test]
fn a_survivor_continues_alone_and_with_empty_servers() {
    let mut ensemble = Ensemble::start_with_client_ports();
    ensemble.all_serve();
    let servers = &mut ensemble.servers;
    shell(&servers[0], &["create", "/kept", "value"]);
    let mut holder = servers[0].client();
    let seen = holder.ask(&lock()).zxid;
    let config = servers[0].dir.path().join("zoo.cfg");
    let force = |more: &[&str]| {
        let command = ["restore", "--config", config.to_str().unwrap()];
        run(&[&command, more].concat(), "yes\n")
    };
    let (_, error, code) = force(&["--yes"]);
    assert!(
        code == 1 && error.contains("another server uses"),
        "{error}"
    );
    servers.iter_mut().for_each(Server::stop);
    let (out, error, code) = force(&[]);
    assert!(
        out.contains("is lost") && out.contains("server.3="),
        "{out}"
    );
    assert!(code == 1 && error.contains("--yes"), "{error}");
    assert!(!servers[0].dir.path().join("version-2.aside-1").exists());

    // Server 2 is reset. Server 3 keeps its old data, and is rejected.
    assert_eq!(force(&["--yes"]).2, 0);
    let second = servers[1].dir.path().to_str().unwrap();
    assert_eq!(run(&["reset-data", second], "").2, 0);
    servers.iter_mut().for_each(Server::start_again);
    assert!(servers[1].client().ask(&lock()).result.is_ok());
    assert_eq!(shell(&servers[1], &["get", "/kept"]), "value");
    assert_expired(&servers[1], &holder, seen);
    servers[2].wait_until(|server| server.word("quor").contains("belongs to ensemble"));
    assert!(!servers[2].word("srvr").contains("Mode: "));

    // Server 1 survives a second disaster, and continues alone.
    servers.iter_mut().for_each(Server::stop);
    let text = fs::read_to_string(&config).unwrap();
    let is_kept = |line: &&str| !line.starts_with("server.") || line.starts_with("server.1=");
    let lines: Vec<&str> = text.lines().filter(is_kept).collect();
    fs::write(&config, lines.join("\n")).unwrap();
    assert_eq!(force(&["--yes"]).2, 0);
    servers[0].start_again();
    assert!(servers[0].client().ask(&lock()).result.is_ok());
    assert_eq!(shell(&servers[0], &["get", "/kept"]), "value");
}

#[test]
fn a_backup_of_snapshots_without_logs_needs_the_log_directory() {
    let logs = tempfile::tempdir().unwrap();
    let logs = logs.path().to_str().unwrap();
    let mut server = Server::start(&format!("dataLogDir={logs}\n"));
    assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
    server.stop();
    // ZooKeeper's directories have no such file.
    fs::remove_file(server.dir.path().join("version-2/keepright.meta")).unwrap();
    let dir = server.dir.path().to_str().unwrap();
    let file = format!("{dir}/backup");
    let (_, error, code) = run(&["backup", dir, &file], "");
    assert!(code == 1 && error.contains("no transaction log"), "{error}");
    assert_eq!(run(&["backup", dir, &file, "--log-dir", logs], "").2, 0);
}

#[cfg(target_os = "linux")]
#[test]
fn a_server_with_corrupt_memory_restarts_from_its_files() {
    let mut server = Server::start("snapCount=20\ntickTime=2000\nscrub.bytesPerSecond=0\n");
    let is_correct = corrupt_memory(&mut server);
    let mut client = server.client();
    assert!(!is_correct(&mut client));
    // The responses are not read, because the restart closes the connection.
    (0..20).for_each(|number| client.send(&create(&format!("/{number}"), b"")));
    server.wait_until(|server| server.log().matches("starting server").count() == 2);
    assert!(is_correct(&mut server.client()));
}

#[cfg(target_os = "linux")]
#[test]
fn the_scrubber_finds_corrupt_memory_on_an_idle_server() {
    let mut server = Server::start("tickTime=2000\n");
    let is_correct = corrupt_memory(&mut server);
    server.wait_until(|server| server.log().matches("starting server").count() == 2);
    assert!(is_correct(&mut server.client()));
}

/// Creates a znode and changes it in the server's memory. Returns a check of its value.
#[cfg(target_os = "linux")]
fn corrupt_memory(server: &mut Server) -> impl Fn(&mut Client) -> bool + use<> {
    use std::os::unix::fs::FileExt;
    let value = [b"1000 is the balance".as_slice(), &[b'.'; 2000]].concat();
    let mut client = server.client();
    assert!(client.ask(&create("/balance", &value)).result.is_ok());
    let process = format!("/proc/{}", server.process.id());
    let memory = fs::File::options()
        .read(true)
        .write(true)
        .open(format!("{process}/mem"))
        .unwrap();
    let maps = fs::read_to_string(format!("{process}/maps")).unwrap();
    // Each block is shorter than the value, so that one of them lies completely inside each copy.
    const BLOCK: [u8; 512] = [b'.'; 512];
    let mut bytes = vec![0; 1 << 20];
    for line in maps.lines().filter(|line| line.contains(" rw")) {
        let mut bounds = line
            .split(['-', ' '])
            .map(|it| u64::from_str_radix(it, 16).unwrap());
        let range = bounds.next().unwrap()..bounds.next().unwrap();
        // An allocator may reserve far more than it uses.
        for start in range.step_by(bytes.len()).take(256) {
            let length = memory.read_at(&mut bytes, start).unwrap_or(0);
            let blocks = (start..)
                .step_by(BLOCK.len())
                .zip(bytes[..length].chunks(BLOCK.len()));
            for (address, _) in blocks.filter(|(_, block)| *block == BLOCK) {
                // The server may already have restarted.
                let _ = memory.write_all_at(b"/", address);
            }
        }
    }
    move |client| match client.ask(&get("/balance")).result {
        Ok(Response::Data(data, _)) => data[..] == value[..],
        other => panic!("{other:?}"),
    }
}
