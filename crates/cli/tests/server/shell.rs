//! Tests the commands and options that `keepright shell` adds to those of `zkCli.sh`.

use super::*;
use std::sync::mpsc::{Receiver, channel};

fn start() -> (Server, String) {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    (server, host)
}

#[test]
fn values_come_from_files_and_parents_are_created() {
    let (server, host) = start();
    let path = |name: &str| server.dir.path().join(name).to_str().unwrap().to_owned();
    let arguments = [
        "shell", "-server", &host, "create", "-p", "-f", "-", "/a/b/c",
    ];
    assert_eq!(run(&arguments, "two\nlines").0, "Created /a/b/c");
    assert_eq!(shell(&server, &["get", "/a/b/c"]), "two\nlines");
    assert!(run(&arguments, "").1.contains("already exists"));

    let bytes = Vec::from_iter(0..=u8::MAX);
    fs::write(path("in"), &bytes).unwrap();
    shell(&server, &["set", "-f", &path("in"), "/a/b/c"]);
    shell(&server, &["get", "-o", &path("out"), "/a/b/c"]);
    assert_eq!(fs::read(path("out")).unwrap(), bytes);

    // An ancestor that allows nothing does not matter if it exists already.
    shell(&server, &["setAcl", "/a", "world:anyone:w"]);
    let acl = "world:anyone:r";
    shell(
        &server,
        &["create", "-p", "-f", &path("in"), "/a/b/d/e", acl],
    );
    assert_eq!(
        shell(&server, &["getAcl", "/a/b/d/e"]),
        "'world,'anyone\n: r"
    );

    let (_, error, code) = run(&["shell", &host], "set -f - /a/b/c\n");
    assert!(
        code == 64 && error.contains("supplies the commands"),
        "{error}"
    );
    assert_eq!(run(&["shell", "-server"], "").2, 64);
    let (_, error, _) = run(
        &["shell", "-server", &host, "--timeout", "1", "ls", "/"],
        "",
    );
    assert!(error.contains("must come before the servers"), "{error}");
}

#[test]
fn an_imported_queue_continues_its_sequence() {
    let (_server, host) = start();
    let shell = |script: &str| run(&["shell", &host], script).0;
    shell("create -p -s /queue/\ncreate -s /queue/\ndelete /queue/0000000001");
    let exported = shell("export /queue");
    let without_counter = "{\"path\":\"/\"}\n{\"path\":\"/0000000001\"}";
    for (copy, input) in [("/a", exported.as_str()), ("/b", without_counter)] {
        assert_eq!(run(&["shell", &host, "import", copy], input).2, 0);
        assert_eq!(
            shell(&format!("create -s {copy}/")),
            format!("Created {copy}/0000000002")
        );
    }
}

#[test]
fn an_invalid_path_leaves_no_parents_behind() {
    let (_server, host) = start();
    assert_eq!(run(&["shell", &host], "create -p /a/b/").2, 1);
    assert_eq!(run(&["shell", &host], "ls /").0, "[zookeeper]");
}

#[test]
fn an_imported_subtree_equals_the_exported_one() {
    let (server, host) = start();
    let file = server.dir.path().join("export");
    let file = file.to_str().unwrap();
    let as_ann = |script: &str| {
        run(
            &["shell", &host],
            &format!("addauth digest ann:pw\n{script}"),
        )
    };
    let (_, error, code) = as_ann(&format!(
        "create -p /a/read-only/b '\u{1}'\nsetAcl /a/read-only world:anyone:r\n\
         create /a/empty ''\ncreate /a/private text auth::cdrwa\ncreate -e /a/lock\n\
         export /a {file}\n"
    ));
    assert!(code == 0 && error.ends_with("left out: 1"), "{error}");
    let exported = fs::read_to_string(file).unwrap();
    assert_eq!(exported.lines().count(), 5, "{exported}");

    let (_, error, code) = run(&["shell", &host, "import", "/x/y"], &exported);
    assert!(code == 1 && error.contains("run addauth first"), "{error}");
    assert_eq!(as_ann(&format!("import /x/y {file}")).2, 0);
    assert_eq!(as_ann("export /x/y").0, exported.trim_end());
    let (_, error, code) = run(&["shell", &host, "export", "/a"], "");
    assert!(code == 1 && error.contains("permission"), "{error}");

    let changed = "{\"path\":\"/\",\"data\":\"new\"}\n{\"path\":\"/more\"}";
    let (_, error, code) = run(&["shell", &host, "import", "/x"], changed);
    assert!(code == 1 && error.contains("--overwrite"), "{error}");
    assert_eq!(shell(&server, &["ls", "/x"]), "[y]");
    let (out, ..) = run(&["shell", &host, "import", "--overwrite", "/x"], changed);
    assert_eq!(out, "Created 1 znode and replaced 1");
    assert_eq!(shell(&server, &["get", "/x"]), "new");

    let (whole, ..) = as_ann("export /");
    assert!(whole.contains("\"/x/more\"") && !whole.contains("zookeeper"));
}

/// Returns the lines of a stream as they arrive.
fn lines_of(stream: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, lines) = channel();
    let all = io::BufReader::new(stream).lines().map_while(Result::ok);
    std::thread::spawn(move || all.into_iter().try_for_each(|line| sender.send(line)));
    lines
}

#[test]
fn a_watch_lasts_beyond_its_session_and_ends_at_an_interrupt() {
    let mut server = Server::start("maxSessionTimeout=4000\n");
    let host = format!("127.0.0.1:{}", server.port);
    let mut program = keepright();
    program.args(["shell", &host, "watch", "-R", "-d", "/a"]);
    program.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut watch = Process(program.spawn().unwrap());
    let events = lines_of(watch.stdout.take().unwrap());
    let messages = lines_of(watch.stderr.take().unwrap());
    let wait_for = |text| while !messages.recv_timeout(LIMIT).unwrap().contains(text) {};
    let expect = |server: &Server, command: &[&str], event: &str| {
        shell(server, command);
        assert_eq!(events.recv_timeout(LIMIT).unwrap(), event);
    };
    wait_for("watching /a");
    expect(&server, &["create", "/a", "1"], "NodeCreated /a 1");
    expect(&server, &["create", "/a/b", "2"], "NodeCreated /a/b 2");
    expect(&server, &["set", "/a/b", "3"], "NodeDataChanged /a/b 3");

    watch.signal(Signal::SIGSTOP);
    server.wait_until(|server| server.word("mntr").contains("zk_global_sessions\t0"));
    watch.signal(Signal::SIGCONT);
    wait_for("the session expired");
    wait_for("were not reported");
    expect(&server, &["delete", "/a/b"], "NodeDeleted /a/b");
    watch.signal(Signal::SIGINT);
    let end = events.recv_timeout(LIMIT);
    assert_eq!(end, Err(std::sync::mpsc::RecvTimeoutError::Disconnected));
    assert!(watch.wait().unwrap().success());

    shell(&server, &["setAcl", "/a", "world:anyone:w"]);
    let (_, error, _) = run(&["shell", &host, "watch", "-n", "0", "/a"], "");
    assert_eq!(error, "Insufficient permission : /a");
}
