//! Tests `keepright bench`, `config check`, shell completions, man pages and the tools' TLS
//! support.

use super::*;
use serde_json::Value;

/// Returns the path of a test key or certificate.
fn pem(name: &str) -> String {
    let path = keepright_test_support::root().join("tests/tls").join(name);
    path.to_str().unwrap().to_owned()
}

#[test]
fn a_benchmark_counts_its_responses_and_leaves_no_znode() {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    let bench = |more: &[&str]| {
        let all = [&["bench", &host, "--seconds", "1", "--json"], more].concat();
        let (json, error, code) = run(&all, "");
        assert_eq!((error.as_str(), code), ("", 0), "{json}");
        serde_json::from_str::<Value>(&json).unwrap()
    };
    let closed = bench(&["--clients", "3", "--outstanding", "4", "--reads", "75"]);
    let count = |results: &Value, kind: &str| results[kind]["count"].as_u64().unwrap();
    let reads = count(&closed, "reads");
    let writes = count(&closed, "writes");
    assert!(writes > 0 && reads.abs_diff(3 * writes) <= 9, "{closed}");
    // The server counted the same reads. Its write count also includes sessions and setup.
    let mntr = server.word("mntr");
    assert!(
        mntr.contains(&format!("zk_cnt_readlatency\t{reads}\n")),
        "{mntr}"
    );

    let open = bench(&["--rate", "200", "--size", "10"]);
    assert_eq!(count(&open, "reads"), 0);
    assert!((1..=400).contains(&count(&open, "writes")), "{open}");
    assert_eq!(run(&["shell", &host, "ls", "/"], "").0, "[zookeeper]");

    let (_, error, code) = run(&["bench", &format!("{host}/nowhere")], "");
    assert_eq!(code, 1);
    assert!(error.contains("NoNode"), "{error}");
}

#[test]
fn a_benchmark_fails_if_it_ends_during_an_outage() {
    let (_client, mut server) = Server::start("").client_and_server();
    let host = format!("127.0.0.1:{}", server.port);
    let mut bench = keepright();
    bench.args(["bench", &host, "--rate=10", "--clients=1", "--seconds=600"]);
    let mut bench = Process(bench.stdout(Stdio::null()).spawn().unwrap());
    server.wait_until(|it| it.word("cons").contains("lop=SETD"));
    server.kill();
    // Requests become due during this time.
    std::thread::sleep(Duration::from_millis(500));
    bench.signal(Signal::SIGINT);
    assert_eq!(bench.wait().unwrap().code(), Some(1));
}

#[test]
fn hosts_override_the_environment_but_not_the_option() {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    for line in [
        "ready HOST --server other",
        "upgrade status HOST --server 2",
        "move-leader HOST 2 --server other",
        "backup data copy.tar.gz --server HOST",
        "--server other limit list HOST",
        "shell --server other HOST create /a",
        "--server other shell -server HOST create /a",
    ] {
        let line = line.replace("HOST", &host);
        let (_, error, code) = run(&line.split(' ').collect::<Vec<_>>(), "");
        assert!(error.contains("and --server select"), "{line}: {error}");
        assert_ne!(code, 0, "{line}");
    }
    let (children, ..) = run(&["shell", "--server", &host, "ls", "/"], "");
    assert_eq!(children, "[zookeeper]");
    let (_, error, _) = run(&["move-leader", "--server", &host, "2"], "");
    assert!(!error.contains("and --server"), "{error}");
    let mut ready = keepright();
    ready
        .args(["ready", &host])
        .env("KEEPRIGHT_SERVER", "other");
    assert!(ready.output().unwrap().status.success());
}

#[test]
fn znodes_are_created_inspected_and_deleted_without_the_shell() {
    let mut server = Server::start("");
    drop(server.client());
    let host = format!("127.0.0.1:{}", server.port);
    let run = |line: &str| {
        run(
            &Vec::from_iter(line.split(' ').chain(["--server", &host])),
            "",
        )
    };
    assert_eq!(run("create /a text").0, "Created /a");
    assert!(run("stat /a").0.contains("dataLength = 4"));
    assert_eq!(run("create /a").2, 1);
    assert_eq!(run("delete -v 7 /a").2, 1);
    assert_eq!(run("delete /a").2, 0);
    assert_eq!(run("stat /a").2, 1);
    let (_, error, code) = run("create -e /lock");
    assert!(code == 64 && error.contains("keepright shell"), "{error}");
}

#[test]
fn the_tools_use_tls_and_verify_the_server() {
    let port = free_port();
    let keys = format!(
        "secureClientPort={port}\nssl.keyStore.location={}\nssl.trustStore.location={}\n",
        pem("server.pem"),
        pem("ca.pem")
    );
    let mut server = Server::start(&keys);
    drop(server.client());
    let host = format!("localhost:{port}");
    let trust = pem("ca.pem");
    let own = pem("client.pem");
    let other = pem("other-ca.pem");
    let tls = ["--tls-ca", &trust, "--tls-cert", &own];
    let with =
        |command: &str, more: &[&str]| run(&[&[command], &tls[..], &[&host], more].concat(), "");
    assert_eq!(with("shell", &["create", "/a", "text"]).0, "Created /a");
    let (table, error, code) = with("status", &[]);
    assert_eq!(code, 0, "{table}{error}");
    assert_eq!(with("bench", &["--seconds", "1"]).2, 0);
    let (_, error, code) = run(
        &["shell", "--timeout", "2", "--tls-ca", &other, &host, "ls"],
        "",
    );
    assert!(
        code == 1 && error.contains("invalid peer certificate"),
        "{error}"
    );

    let password = server.dir.path().join("password").display().to_string();
    fs::write(&password, "secret\n").unwrap();
    for (trust, own) in [("trust.jks", "store.p12"), ("trust.p12", "store.jks")] {
        let trust = pem(trust);
        let own = pem(own);
        let mut arguments = vec!["status", &host, "--tls-ca", &trust, "--tls-cert", &own];
        for option in ["--tls-ca-password-file", "--tls-cert-password-file"] {
            let (_, error, code) = run(&arguments, "");
            assert!(code != 0 && error.contains(option), "{error}");
            arguments.extend([option, &password]);
        }
        let (table, error, code) = run(&arguments, "");
        assert_eq!(code, 0, "{table}{error}");
    }
}

#[test]
fn a_configuration_is_examined_without_a_start() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    let check = |text: &str, more: &[&str]| {
        fs::write(&file, format!("dataDir={}\n{text}", dir.path().display())).unwrap();
        let all = [&["config", "check", file.to_str().unwrap()], more].concat();
        let (output, error, code) = run(&all, "");
        assert_eq!(error, "");
        (output, code)
    };
    let (output, code) = check("clientPort=2181\n", &[]);
    let places =
        "clients: TCP, port 2181, all addresses\nthe AdminServer: HTTP, port 8080, all addresses";
    assert_eq!(
        (output, code),
        (
            format!("{places}\nserver 1 would start in standalone mode"),
            0
        )
    );

    let lines =
        "server.1=127.0.0.1:2888:3888;2181\nserver.2=127.0.0.1:2889:3889;2182\nforceSync=no\n";
    let (output, code) = check(lines, &["-D", "myid=2"]);
    assert_eq!(code, 0, "{output}");
    let strictly = check(lines, &["-D", "myid=2", "--strict"]);
    assert_eq!(strictly, (output.clone(), 1));
    assert!(
        output.contains("warning: ") && output.contains("line 4: forceSync has no effect"),
        "{output}"
    );
    assert!(
        output.contains("other servers: UDP, 127.0.0.1:2889\n"),
        "{output}"
    );
    assert!(
        output.ends_with("server 2 would start as one of 2 servers"),
        "{output}"
    );

    let (output, _) = check(&lines.replace("2888:3888", "2888:2888"), &["-D", "myid=2"]);
    assert!(
        output.contains("warning: server.1 has port 2888 twice"),
        "{output}"
    );

    assert!(output.contains("a quorum needs 2 of the 2"), "{output}");
    for third in ["", ":observer"] {
        let lines = format!("{lines}server.3=127.0.0.1:2890:3890{third};2183\n");
        let (output, _) = check(&lines, &["-D", "myid=2"]);
        let warns = output.contains("even number of voters");
        assert_eq!(warns, !third.is_empty(), "{output}");
    }

    // Not even root can create these directories.
    let below_file = format!("dataLogDir={}/logs", file.display());
    for setting in [below_file.as_str(), "dataDir=/proc/keepright"] {
        let (output, code) = check("clientPort=2181\n", &["-D", setting]);
        assert!(code == 2 && output.contains("cannot create"), "{output}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 1, "no file remains");

    // All errors are reported, not only the first.
    let (output, code) = check("clientPort=http\ntickTime=0\n", &[]);
    assert_eq!(
        (code, output.matches("error: ").count()),
        (2, 2),
        "{output}"
    );
    let tls = format!(
        "secureClientPort=2281\nssl.clientAuth=none\nssl.keyStore.location={}\n",
        pem("ca.pem")
    );
    let (output, code) = check(&tls, &[]);
    assert!(
        code == 2 && output.contains("contains no private key"),
        "{output}"
    );
    assert!(!dir.path().join("version-2").exists());
}

#[test]
fn completions_and_man_pages_cover_the_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let (script, _, code) = run(&["completions", shell], "");
        assert!(code == 0 && script.contains("bench"), "{shell}: {script}");
    }
    let dir = tempfile::tempdir().unwrap();
    let (_, error, code) = run(&["man", dir.path().to_str().unwrap()], "");
    assert_eq!((error.as_str(), code), ("", 0));
    let page = |name: &str| fs::read_to_string(dir.path().join(name)).unwrap();
    assert!(page("keepright.1").contains("keepright\\-bench(1)"));
    assert!(page("keepright-config-check.1").contains("would not start"));
}

#[test]
fn the_shell_explains_a_command_once_and_needs_no_server_for_it() {
    let (help, error, code) = run(&["shell", "help", "create"], "");
    assert_eq!((error.as_str(), code), ("", 0));
    assert_eq!(help.matches("Usage: create").count(), 1, "{help}");
}
