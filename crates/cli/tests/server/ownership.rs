//! Tests that nothing changes a data directory that another server may be using.

use super::*;
use std::collections::BTreeMap;
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Returns a stopped server with data. Like ZooKeeper, it has no lock file.
fn stopped() -> Server {
    let mut server = Server::start("");
    assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
    server.kill();
    fs::remove_file(server.dir.path().join("keepright.lock")).unwrap();
    server
}

/// Returns the inode number and the content of everything below `dir`.
fn contents(dir: &Path) -> BTreeMap<PathBuf, (u64, Option<Vec<u8>>)> {
    let mut all = BTreeMap::new();
    for entry in dir.read_dir().into_iter().flatten() {
        let path = entry.unwrap().path();
        let content = (path.metadata().unwrap().ino(), fs::read(&path).ok());
        all.extend(contents(&path));
        all.insert(path, content);
    }
    all
}

fn assert_fails_without_a_change(dir: &Path, arguments: &str, reason: &str) {
    let before = contents(dir);
    let mut program = keepright();
    program.args(arguments.split(' ')).current_dir(dir);
    let output = program.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{arguments}");
    assert!(error.contains(reason), "{arguments}: {error}");
    assert!(contents(dir) == before, "{arguments} has changed a file");
}

#[test]
fn a_member_starts_alone_only_after_a_restore() {
    let mut ensemble = Ensemble::start(|_, _| String::new());
    ensemble.all_serve();
    for (index, server) in ensemble.servers.iter_mut().enumerate() {
        assert!(
            server
                .client()
                .ask(&create(&format!("/{index}"), b""))
                .result
                .is_ok()
        );
    }
    ensemble.servers.iter_mut().for_each(Server::kill);
    // The second directory looks as if ZooKeeper had written it.
    let files = ensemble.servers[1].dir.path().join("version-2");
    for name in ["keepright.meta", "keepright.logmeta"] {
        fs::remove_file(files.join(name)).unwrap();
    }
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::write(files.join(name), "9").unwrap();
    }
    for (id, server) in (1..=2).zip(&mut ensemble.servers) {
        let dir = server.dir.path();
        let config = fs::read_to_string(dir.join("zoo.cfg")).unwrap();
        let (members, rest): (Vec<_>, Vec<_>) =
            config.lines().partition(|it| it.starts_with("server."));
        let own = format!("{}\nstandaloneEnabled=false", members[id - 1]);
        let configure = |dir: &std::path::Path, lines: &str| {
            let text = format!("{}\n{lines}\n", rest.join("\n"));
            fs::write(dir.join("zoo.cfg"), text).unwrap();
        };
        let mut refused = vec![own.as_str(), ""];
        if id == 1 {
            // The data names the voters, so the server starts and waits for them.
            configure(dir, refused.remove(0));
            server.start_again();
            server.wait_until(|it| it.word("quor").contains("the data has voters 1,2,3"));
            assert!(server.word("srvr").contains("not currently serving"));
            server.kill();
        }
        let dir = server.dir.path();
        for lines in refused {
            configure(dir, lines);

            let check = keepright()
                .args(["config", "check", "zoo.cfg"])
                .current_dir(dir)
                .output();
            assert_eq!(check.unwrap().status.code(), Some(2), "{id}: {lines}");
            assert_fails_without_a_change(
                dir,
                "server --config zoo.cfg",
                "keepright restore --config",
            );
        }
        let restore = keepright()
            .args(["restore", "--config", "zoo.cfg", "--yes"])
            .current_dir(dir)
            .output();
        assert!(restore.unwrap().status.success());
        server.start_again();
        assert!(server.client().ask(&get("/0")).result.is_ok());
    }
}

/// The list in the tree names one voter, but the ensemble may have grown since.
#[test]
fn a_sole_voter_of_zookeeper_needs_a_confirmation() {
    let mut server = Server::start_in(
        member_dir(1),
        &format!(
            "standaloneEnabled=false\nserver.1=127.0.0.1:{}:1\n",
            free_port()
        ),
    );
    assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
    server.kill();
    let dir = server.dir.path();
    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::write(dir.join("version-2").join(name), "9").unwrap();
    }
    let check = keepright()
        .args(["config", "check", "zoo.cfg"])
        .current_dir(dir)
        .output();
    assert_eq!(check.unwrap().status.code(), Some(2));
    assert_fails_without_a_change(dir, "server --config zoo.cfg", "keepright.solevoter");
    fs::write(dir.join("keepright.solevoter"), "").unwrap();
    server.start_again();
    assert!(server.client().ask(&get("/kept")).result.is_ok());
}

#[test]
fn without_autocreate_a_standalone_server_serves_only_its_own_data() {
    let dir = tempfile::tempdir().unwrap();
    let marker = dir.path().join("initialize");
    fs::write(&marker, "").unwrap();
    let mut server = Server::start_in(dir, "db.autocreate=false\n");
    assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
    server.restart(Signal::SIGKILL);
    let dir = server.dir.path().to_owned();

    // A file that appears later must not outlive the data.
    fs::write(&marker, "").unwrap();
    let mut client = server.client();
    eventually("the server removes the file", || {
        assert!(client.ask(&create("/kept", b"")).result.is_err());
        !marker.exists()
    });
    server.kill();
    fs::write(&marker, "").unwrap();
    assert_eq!(run(&["reset-data", dir.to_str().unwrap()], "").2, 0);
    assert_fails_without_a_change(&dir, "server --config zoo.cfg", "db.autocreate=false");
    fs::remove_dir_all(dir.join("version-2")).unwrap();
    assert_fails_without_a_change(&dir, "server --config zoo.cfg", "db.autocreate=false");
}

#[test]
fn no_tool_and_no_start_uses_only_half_of_the_data() {
    let logs = tempfile::tempdir().unwrap();
    let logs = logs.path().to_str().unwrap();
    let mut server = Server::start(&format!("dataLogDir={logs}\n"));
    assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
    server.stop();
    let dir = server.dir.path().to_owned();
    let succeeds = |arguments: &str| {
        let mut program = keepright();
        program.args(arguments.split(' ')).current_dir(&dir);
        assert!(program.output().unwrap().status.success(), "{arguments}");
    };
    succeeds(&format!("backup . backup --log-dir {logs}"));
    for command in ["reset-data .", "restore backup . --yes", "dump ."] {
        assert_fails_without_a_change(&dir, command, &format!("--log-dir {logs}"));
    }
    assert_fails_without_a_change(Path::new(logs), "reset-data .", "only the logs");
    let log = "version-2/log.100000001";
    fs::copy(Path::new(logs).join(log), dir.join(log)).unwrap();
    succeeds("dump .");
    fs::remove_file(dir.join(log)).unwrap();

    succeeds("restore --config zoo.cfg --yes");
    let undo = |dir: &Path| {
        fs::remove_dir_all(dir.join("version-2")).unwrap();
        fs::rename(dir.join("version-2.aside-1"), dir.join("version-2")).unwrap();
    };
    undo(&dir);
    for command in [
        "server --config zoo.cfg",
        &format!("reset-data . --log-dir {logs}"),
        &format!("restore backup . --log-dir {logs} --yes"),
    ] {
        assert_fails_without_a_change(&dir, command, "do not belong");
    }
    undo(Path::new(logs));
    server.start_again();
    assert!(server.client().ask(&get("/kept")).result.is_ok());
}

#[test]
fn config_check_predicts_whether_a_server_starts() {
    // Each mistake is a line for the configuration, and the paths that disappear.
    let mistakes: [(&str, &[&str]); 10] = [
        ("", &[]),
        ("dataLogDir=DIR/new", &[]),
        ("dataLogDir=DIR", &[]),
        ("dataDir=DIR/new", &[]),
        ("", &["version-2"]),
        ("", &["LOGS/version-2"]),
        ("", &["LOGS/version-2/log.100000001"]),
        ("", &["version-2/keepright.meta", "LOGS/version-2"]),
        ("", &["version-2", "LOGS/version-2"]),
        ("db.autocreate=false", &["version-2", "LOGS/version-2"]),
    ];
    let members = String::from_iter((1..=3).map(member_line));
    let kinds = [(".", ""), ("logs", ""), (".", &members), ("logs", &members)];
    let mut verdicts = std::collections::BTreeSet::new();
    for (logs, members) in kinds {
        for (line, lost) in mistakes {
            let dir = member_dir(1);
            let root = dir.path().to_owned();
            let log_dir = PathBuf::from_iter(root.join(logs).components());
            let mut server = Server::start_in(dir, &format!("dataLogDir={}\n", log_dir.display()));
            assert!(server.client().ask(&create("/kept", b"")).result.is_ok());
            server.kill();
            for (index, path) in lost.iter().enumerate() {
                let path = root.join(path.replace("LOGS", logs));
                let moved = fs::rename(path, root.join(format!("lost-{index}")));
                assert!(moved.is_ok() || index > 0, "{lost:?}");
            }
            let config = root.join("zoo.cfg");
            let line = line.replace("DIR", root.to_str().unwrap());
            let text = fs::read_to_string(&config).unwrap();
            fs::write(&config, format!("{text}myid=1\n{members}{line}\n")).unwrap();

            let (_, report, code) = run(&["config", "check", config.to_str().unwrap()], "");
            server.respawn();
            eventually("the server responds or exits", || {
                server.try_word("quor").is_ok_and(|it| !it.is_empty()) || !server.is_running()
            });
            let expected = if server.is_running() { 0 } else { 2 };
            assert_eq!(code, expected, "{logs} {members} {line} {lost:?}: {report}");
            verdicts.insert((members, code));
        }
    }
    assert_eq!(verdicts.len(), 4, "{verdicts:?}");
}

#[test]
fn a_start_that_cannot_bind_a_port_changes_nothing() {
    let server = stopped();
    let dir = server.dir.path();
    let [peer, election, other] = [(); 3].map(|()| free_port());
    let config = fs::read_to_string(dir.join("zoo.cfg")).unwrap();
    let members = format!("server.1=127.0.0.1:{peer}:{election}\nserver.2=127.0.0.1:{other}:1\n");
    fs::write(dir.join("zoo.cfg"), config + &members).unwrap();
    let check = |port: u16, key: &str| {
        let arguments = format!("server --config zoo.cfg -Dmyid=1 -D{key}");
        assert_fails_without_a_change(dir, &arguments, &port.to_string());
    };
    // A process that another test is starting can briefly keep a closed listener open, so each
    // port is bound only once.
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, server.port)).unwrap();
    check(server.port, "reconfigEnabled=true");
    check(server.port, "dataDir=new");
    drop(taken);
    let _taken = UdpSocket::bind((Ipv4Addr::LOCALHOST, peer)).unwrap();
    check(peer, "reconfigEnabled=true");
}

#[test]
#[cfg(target_os = "linux")]
fn no_command_changes_the_directory_of_another_process() {
    use std::os::unix::process::CommandExt;
    const QUORUM: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
    const STANDALONE: &str = "org.apache.zookeeper.server.ZooKeeperServerMain";

    let mut server = stopped();
    let dir = server.dir.path().to_owned();
    // The process ends when its standard input is closed.
    let other_process = |redirection: &str, arguments: &[&str]| {
        let script = format!("exec {redirection}; echo; read line");
        let mut shell = Command::new("sh");
        shell.arg0("java").args(["-c", &script]).args(arguments);
        shell.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = shell.current_dir(&dir).spawn().unwrap();
        process.stdout.take().unwrap().read_exact(&mut [0]).unwrap();
        process
    };
    for (redirection, arguments) in [
        ("3>>version-2/log.100000001", &[][..]),
        ("", &[QUORUM, "zoo.cfg"]),
        ("", &[STANDALONE, "2181", "."]),
    ] {
        let mut other = other_process(redirection, arguments);
        for command in [
            "reset-data .",
            "restore /dev/null .",
            "restore --config zoo.cfg --yes",
            "server --config zoo.cfg",
        ] {
            assert_fails_without_a_change(&dir, command, &format!("process {}", other.id()));
        }
        other.wait().unwrap();
    }
    // Neither a reader nor a ZooKeeper server with another directory prevents a start.
    fs::create_dir_all(dir.join("other/version-2")).unwrap();
    let mut other = other_process("3<version-2/log.100000001", &[STANDALONE, "2181", "other"]);
    server.respawn();
    assert!(server.client().ask(&get("/kept")).result.is_ok());
    other.wait().unwrap();
}
