//! Tests `keepright undo`, and the shell's reads of the past.

use super::*;
use keepright_client::requests::{create_with_mode, delete, exists, get_children, set_data};
use keepright_types::rng::Rng;
use keepright_wire::jute::MultiResult;
use keepright_wire::znode::{Lifetime, path};
use std::collections::BTreeMap;
use std::net::{Shutdown, TcpListener};

fn settings() -> String {
    "DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n\
     extendedTypesEnabled=true\nznode.container.checkIntervalMs=3600000\ntickTime=2000\n"
        .to_owned()
}

/// A superuser with a session on one server.
struct Operator {
    client: Client,
    host: String,
    auth: String,
}

/// The data, the ACL and the kind of each znode.
type Contents = BTreeMap<String, (Data, Vec<Acl>, Lifetime)>;

impl Operator {
    fn new(server: &mut Server) -> Self {
        let auth = server.dir.path().join("auth");
        fs::write(&auth, "digest super:test").unwrap();
        let mut client = server.client();
        client.ask(&Request::Auth {
            scheme: "digest".into(),
            auth: b"super:test".to_vec().into(),
        });
        let host = format!("127.0.0.1:{}", server.port);
        Self {
            client,
            host,
            auth: auth.display().to_string(),
        }
    }

    fn ask(&mut self, request: Request) -> Response {
        self.client.ask(&request).result.unwrap()
    }

    /// Runs shell commands that must succeed.
    fn shell(&self, script: &str) -> String {
        let (out, error, code) = run(&["shell", "--auth", &self.auth, &self.host], script);
        assert_eq!(code, 0, "{script}: {error}");
        out
    }

    fn arguments<'a>(&'a self, command: &'a str) -> Vec<&'a str> {
        let more = ["--server", &self.host, "--auth", &self.auth];
        command.split(' ').chain(more).collect()
    }

    fn run(&self, command: &str) -> (String, String, i32) {
        run(&self.arguments(command), "")
    }

    fn undo(&self, to: &str) -> String {
        let (out, error, code) = self.run(&format!("undo /a --to {to} --yes"));
        assert_eq!((error.as_str(), code), ("", 0), "{out}");
        out
    }

    /// Runs `script` between the plan of an undo and its confirmation. Returns the undo's error.
    fn undo_during(&self, to: &str, script: &str) -> String {
        let mut program = keepright();
        program.args(self.arguments(&format!("undo /a --to {to}")));
        program.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut undo = program.stderr(Stdio::piped()).spawn().unwrap();
        let mut errors = io::BufReader::new(undo.stderr.take().unwrap()).lines();
        let question = errors.next().unwrap().unwrap();
        assert!(question.starts_with("Type yes"), "{question}");
        self.shell(script);
        undo.stdin.take().unwrap().write_all(b"yes\n").unwrap();
        assert_eq!(undo.wait().unwrap().code(), Some(1), "{script}");
        errors.next().unwrap().unwrap()
    }

    /// Starts an undo whose connection stalls in its third batch of 100 KB, and returns both.
    fn stalled_undo(&self, server: &Server, to: &str) -> (Child, TcpStream) {
        let proxy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let undo = keepright()
            .args(["undo", "/a", "--yes", "--to", to, "--auth", &self.auth])
            .args(["--server", &proxy.local_addr().unwrap().to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        // Only the session sends that much. The other commands have their own connections.
        let (sender, stalled) = std::sync::mpsc::channel();
        let port = server.port;
        std::thread::spawn(move || {
            for client in proxy.incoming().flatten() {
                let Ok(mut upstream) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)) else {
                    return;
                };
                let [mut source, mut sink] = [&upstream, &client].map(|it| it.try_clone().unwrap());
                std::thread::spawn(move || {
                    io::copy(&mut source, &mut sink)?;
                    sink.shutdown(Shutdown::Write)
                });
                let sender = sender.clone();
                std::thread::spawn(move || {
                    match io::copy(&mut (&client).take(250_000), &mut upstream) {
                        Ok(250_000) => drop(sender.send(client)),
                        _ => drop(upstream.shutdown(Shutdown::Write)),
                    }
                });
            }
        });
        let client = stalled.recv_timeout(LIMIT).unwrap();
        (undo, client)
    }

    /// Creates a queue that needs six batches, and deletes it. Returns the state before that.
    fn lose_queue(&mut self) -> (String, Contents) {
        self.shell("create -c /a");
        for _ in 0..6 {
            self.ask(create_with_mode(
                "/a/",
                vec![7; 100_000],
                CreateMode::PersistentSequential,
            ));
        }
        let before = (self.zxid(), self.read().0);
        self.shell("create -s /a/\ndeleteall /a");
        before
    }

    fn zxid(&mut self) -> String {
        format!("{:#x}", self.client.ask(&exists("/")).zxid.0)
    }

    /// Reads `/a`. The second result has the sequence counters.
    fn read(&mut self) -> (Contents, BTreeMap<String, i32>) {
        let mut contents = Contents::new();
        let mut counters = BTreeMap::new();
        let mut pending = vec!["/a".to_owned()];
        while let Some(at) = pending.pop() {
            let reads = [
                get(&at),
                Request::GetAcl { path: at.clone() },
                Request::GetStoredStat { path: at.clone() },
                get_children(&at),
            ];
            match reads.map(|read| self.client.ask(&read).result) {
                [
                    Ok(Response::Data(data, _)),
                    Ok(Response::Acl(acl, _)),
                    Ok(Response::Stat(stat)),
                    Ok(Response::Children(names)),
                ] => {
                    pending.extend(names.iter().map(|name| path::join(&at, name)));
                    counters.insert(at.clone(), (stat.cversion + stat.num_children) / 2);
                    contents.insert(at, (data, acl, Lifetime::of(stat.ephemeral_owner)));
                }
                [first, ..] => assert_eq!(first, Err(ErrorCode::NoNode)),
            }
        }
        (contents, counters)
    }

    /// Sends a random write for one of the znodes, which may fail.
    fn write(&mut self, rng: &mut Rng, contents: &Contents) {
        use CreateMode::{Container, Ephemeral, Persistent, PersistentSequential, Ttl};
        let paths = Vec::from_iter(contents.keys());
        let data = match rng.below(4) {
            0 => Data::NULL,
            size => vec![rng.next_u64() as u8; size as usize - 1].into(),
        };
        let kind = rng.pick(&[Persistent, Persistent, Container, Ttl(9_000_000)]);
        if paths.is_empty() {
            self.ask(create_with_mode("/a", data, kind));
            return;
        }
        let at = rng.pick(&paths).clone();
        let child = path::join(&at, rng.pick(&["b", "b-", "c"]));
        let request = match rng.below(11) {
            0..4 => create_with_mode(child, data, kind),
            4 | 5 => create_with_mode(child, data, PersistentSequential),
            6 => create_with_mode(child, data, Ephemeral),
            7 => set_data(at, data),
            8 => {
                let who = AuthId::digest(b"ann:secret");
                let perms = Perms(rng.below(32) as i32);
                Request::SetAcl {
                    path: at,
                    acl: vec![Acl { perms, who }],
                    version: -1,
                }
            }
            _ => {
                let below = paths.into_iter().filter(|it| it.starts_with(&at));
                Request::Multi(below.rev().map(delete).collect())
            }
        };
        self.client.ask(&request);
    }
}

/// Alternates between random writes, an election or a purge, and an undo to a random earlier state.
fn check_random_history(servers: &mut [Server], seed: u64, rounds: usize) {
    println!("seed {seed}");
    let rng = &mut Rng::new(seed);
    // The zxid and the contents of each state, and the highest counters since then.
    let mut states: Vec<(String, Contents, BTreeMap<String, i32>)> = Vec::new();
    for round in 1..=rounds {
        let index = rng.below(servers.len() as u64) as usize;
        let mut operator = Operator::new(&mut servers[index]);
        if round % 5 == 0 {
            let all = Vec::from_iter(servers.iter().map(|it| format!("127.0.0.1:{}", it.port)));
            let purge = [
                "purge-history",
                "--server",
                &all.join(","),
                "--auth",
                &operator.auth,
            ];
            let (_, error, code) = run(&purge, "");
            assert_eq!(code, 0, "{error}");
            let (_, error, code) = operator.run(&format!("undo /a --yes --to {}", states[0].0));
            assert!(code == 1 && error.contains("purged"), "{error}");
            states.clear();
        }
        for step in (0..16).rev() {
            let (contents, counters) = operator.read();
            for (at, highest) in states.iter_mut().flat_map(|state| &mut state.2) {
                *highest = counters.get(at).map_or(*highest, |now| *now.max(highest));
            }
            if !contents.is_empty() {
                states.push((operator.zxid(), contents.clone(), counters));
            }
            if step > 0 {
                operator.write(rng, &contents);
            }
        }
        operator.ask(Request::CloseSession);
        if round % 3 == 0 {
            let is_follower = |server: &Server| server.word("srvr").contains("follower");
            let leader = servers.iter_mut().find(|it| !is_follower(it)).unwrap();
            leader.restart(Signal::SIGKILL);
            leader.wait_until(|it| it.word("srvr").contains("Mode: "));
        }
        let mut operator = Operator::new(&mut servers[index]);
        let (zxid, mut expected, highest) = states[rng.below(states.len() as u64) as usize].clone();
        let listing = operator.shell(&format!("ls -R --at {zxid} /a"));
        let mut listed = Vec::from_iter(listing.lines());
        listed.sort_unstable();
        assert_eq!(listed, Vec::from_iter(expected.keys()), "round {round}");

        let plan = operator.undo(&zxid);
        let (restored, counters) = operator.read();
        expected.retain(|_, znode| znode.2 != Lifetime::Ephemeral);
        assert_eq!(restored, expected, "round {round}: {plan}");
        for (at, counter) in counters {
            assert!(counter >= highest[&at], "round {round}, {at}: {plan}");
        }
    }
}

#[test]
fn an_undo_restores_any_state_of_a_random_history() {
    check_random_history(&mut [Server::start(&settings())], 0, 9);
}

#[test]
#[ignore = "slow"]
fn an_undo_restores_any_state_of_random_histories_of_an_ensemble() {
    for seed in 1..=3 {
        let mut ensemble = Ensemble::start(|_, _| settings());
        ensemble.all_serve();
        check_random_history(&mut ensemble.servers, seed, 14);
    }
}

#[test]
fn the_past_can_be_read_and_an_undo_can_be_undone() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a old\ncreate -c /a/b");
    let stat = operator.shell("get -s /a\nls -s /a\nexport /a");
    let to = operator.zxid();
    operator.shell("set /a new\ndelete /a/b\ncreate /a/locks");
    let script = format!("get -s --at {to} /a\nls -s --at {to} /a\nexport --at {to} /a");
    assert_eq!(operator.shell(&script), stat);
    assert_eq!(
        operator.shell(&format!("diff /a --from {to}")),
        "delete /a/b (container)\nupdate /a (data, sequence)\ncreate /a/locks"
    );
    operator.ask(create_with_mode(
        "/a/locks/held",
        Data::NULL,
        CreateMode::Ephemeral,
    ));
    let mistaken = operator.read().0;

    assert_eq!(run(&["shell", &operator.host], &script).2, 1);
    let anonymous = ["undo", "/a", "-y", "--to", &to, "--server", &operator.host];
    assert_eq!(run(&anonymous, "").2, 1);
    assert_eq!(operator.run(&format!("undo /a --to {to}")).2, 1);
    assert_eq!(operator.run(&format!("undo /a --to {to} --dry-run")).2, 0);
    assert_eq!(operator.read().0, mistaken);

    let mut watcher = server.client();
    watcher.ask(&Request::Exists {
        path: "/a/b".into(),
        watch: true,
    });
    let out = operator.undo(&to);
    assert!(out.contains("/a/locks remains"), "{out}");
    assert_eq!(operator.shell("get /a\nls /a/locks"), "old\n[held]");
    let event = decode_event(&read_message(&mut watcher.stream).unwrap());
    assert_eq!(event.unwrap().kind, EventType::Created);
    assert!(operator.undo(&to).contains("nothing to undo"));

    let (_, rest) = out.split_once("use --to ").unwrap();
    operator.undo(rest.split_once('.').unwrap().0);
    assert_eq!(operator.read().0, mistaken);
}

#[test]
fn an_undo_stops_at_a_concurrent_change_and_can_be_resumed() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create -p /a/large\ncreate /a/z good");
    // This is the largest possible request, so the znode needs its own batch.
    operator.ask(set_data("/a/large", vec![7; 0xfffff - 28]));
    let good = operator.read().0;
    let to = operator.zxid();
    for (mistake, concurrent, remaining) in [
        ("deleteall /a\ncreate /a", "create /a/z new", "/a/z"),
        ("set /a/z bad", "set /a/z new", "/a/z"),
        ("create /a/y", "create /a/y/x new", "/a/y/x"),
        // The version is the same afterwards.
        ("create /a/y bad", "delete /a/y\ncreate /a/y new", "/a/y"),
    ] {
        operator.shell(mistake);
        let error = operator.undo_during(&to, concurrent);
        assert!(error.contains("changed concurrently"), "{error}");
        assert_eq!(operator.shell(&format!("get {remaining}")), "new");
        assert!(!operator.undo(&to).contains("/a/large"));
        assert!(operator.read().0 == good, "{mistake}");
    }
}

#[test]
fn counters_in_the_millions_and_kinds_survive_an_undo_and_an_import() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create -c /a\ncreate -t 9000000 /a/ttl");
    let to = operator.zxid();
    let raise = |to| {
        Request::Multi(vec![Request::RaiseCounter {
            path: "/a".into(),
            is_version: false,
            to,
        }])
    };
    let denied = Response::Multi(vec![MultiResult::Error(Some(ErrorCode::NoAuth))]);
    assert_eq!(server.client().ask(&raise(9)).result, Ok(denied));
    operator.ask(raise(1_500_000_000));
    operator.ask(raise(9));
    operator.shell("deleteall /a");
    operator.undo(&to);

    let exported = run(&["shell", &operator.host], "export /a").0;
    assert!(exported.contains("container") && exported.contains("9000000"));
    let (_, error, code) = run(&["shell", &operator.host, "import", "/copy"], &exported);
    assert_eq!((error.as_str(), code), ("", 0));
    server.restart(Signal::SIGKILL);
    assert_eq!(operator.shell("export /copy"), exported);
    assert_eq!(
        operator.shell("create -s /copy/"),
        "Created /copy/1500000000"
    );
}

#[test]
fn an_undo_of_one_session_keeps_the_work_of_the_others() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a\ncreate /a/offset 0\ncreate /a/table old\ncreate /a/again old");
    let to = operator.zxid();
    operator.shell("set /a/table current");
    let mut careless = server.client();
    let wrong = |at| create_with_mode(at, Data::NULL, CreateMode::Persistent);
    for request in [
        delete("/a/table"),
        delete("/a/again"),
        wrong("/a/junk"),
        wrong("/a/used"),
    ] {
        assert!(careless.ask(&request).result.is_ok());
    }
    let until = operator.zxid();
    operator.shell("set /a/offset 58\ncreate /a/again new\ncreate /a/used/child");
    let plan = |selection: &str| {
        operator
            .run(&format!("undo /a --to {to} {selection} --dry-run"))
            .0
    };
    let session = format!("--session {}", careless.session.id);
    assert!(plan(&session).contains("1 to create, 0 to update, 1 to delete"));
    assert!(plan(&format!("--until {until}")).contains("1 to create, 0 to update, 1 to delete"));
    operator.undo(&format!("{to} {session}"));
    assert_eq!(
        operator.shell("ls /a\nget /a/table\nget /a/offset\nget /a/again"),
        "[again, offset, table, used]\ncurrent\n58\nnew"
    );
}

#[test]
fn an_undo_of_a_session_that_has_alternated_with_another_reverts_its_last_write() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a\ncreate /a/lock\ncreate -s /a/lock/n\ndelete /a/lock/n0000000000");
    let to = operator.zxid();
    let mut careless = server.client();
    let session = careless.session.id;
    let mut write = |request| assert!(careless.ask(&request).result.is_ok());
    write(delete("/a/lock"));
    write(create_with_mode(
        "/a/value",
        Data::NULL,
        CreateMode::Persistent,
    ));
    operator.shell("create /a/lock\nset /a/value good");
    write(set_data("/a/value", b"bad".to_vec()));
    for mistyped in ["--session 0x123", "--until 0x900000001", "--until 0x1"] {
        let (_, error, code) = operator.run(&format!("undo /a --to {to} {mistyped} --yes"));
        assert!(
            code == 1 && error.contains(mistyped.split(' ').nth(1).unwrap()),
            "{error}"
        );
    }
    operator.undo(&format!("{to} --session {session}"));
    assert_eq!(operator.shell("get /a/value"), "good");
    assert!(
        operator
            .shell("create -s /a/lock/n")
            .ends_with("n0000000001")
    );
}

#[test]
fn a_fenced_writer_stays_fenced_after_an_undo() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a 0\nset /a 1\nset /a 2");
    let to = operator.zxid();
    for (mistake, version) in [("delete /a", 2), ("set /a 3\ndelete /a\ncreate /a 2", 4)] {
        operator.shell(mistake);
        operator.undo(&to);
        let found = operator.ask(get("/a"));
        assert!(
            matches!(&found, Response::Data(data, stat)
            if data[..] == *b"2" && stat.version == version),
            "{found:?}"
        );
    }
}

#[test]
fn an_undo_to_a_zxid_without_a_transaction_changes_nothing() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a");
    let mistyped = operator.zxid().replacen("00", "0", 1);
    let (_, error, code) = operator.run(&format!("undo /a --to {mistyped} --yes"));
    assert!(code == 1 && error.contains("no transaction has"), "{error}");
    operator.ask(exists("/a"));
}

#[test]
fn an_undo_ends_the_sessions_that_have_lost_ephemerals_on_request() {
    let mut server = Server::start(&format!("maxSessionTimeout=4000\n{}", settings()));
    let mut operator = Operator::new(&mut server);
    let mut replica = server.client();
    operator.shell("create /a");
    replica.ask(&create_with_mode(
        "/a/active",
        Data::NULL,
        CreateMode::Ephemeral,
    ));
    let to = operator.zxid();
    operator.shell("deleteall /a");
    let named = format!("Session {} has lost", replica.session.id);
    assert!(operator.undo(&to).contains(&named));
    assert!(replica.ask(&exists("/a")).result.is_ok());
    let (out, ..) = operator.run(&format!("undo /a --to {to} --yes --end-sessions"));
    assert!(
        out.contains(&format!("Ended session {}", replica.session.id)),
        "{out}"
    );
}

#[test]
fn an_undo_that_is_killed_can_be_resumed() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    let (to, good) = operator.lose_queue();
    let (mut undo, _connection) = operator.stalled_undo(&server, &to);
    undo.kill().unwrap();
    undo.wait().unwrap();
    assert!(operator.read().1["/a"] >= 7, "a number could repeat");
    assert!(operator.undo(&to).contains("4 to create, 0 to update"));
    assert!(operator.read().0 == good);
}

#[test]
#[ignore = "slow"]
fn an_undo_can_be_resumed_after_its_leader_has_failed() {
    let mut ensemble = Ensemble::start(|_, _| settings());
    ensemble.all_serve();
    ensemble
        .servers
        .sort_by_key(|it| it.word("srvr").contains("leader"));
    let mut leader = ensemble.servers.pop().unwrap();
    let mut operator = Operator::new(&mut leader);
    let (to, good) = operator.lose_queue();
    let (undo, connection) = operator.stalled_undo(&leader, &to);
    leader.signal(Signal::SIGKILL);
    connection.shutdown(Shutdown::Both).unwrap();
    let error = String::from_utf8(undo.wait_with_output().unwrap().stderr).unwrap();
    assert!(error.contains("3 of 7") && error.contains(&to), "{error}");

    operator.host += &format!(",127.0.0.1:{}", ensemble.servers[0].port);
    assert!(operator.undo(&to).contains("4 to create, 0 to update"));
    assert!(Operator::new(&mut ensemble.servers[0]).read().0 == good);
}

#[test]
fn an_undo_frees_space_in_a_quota_before_it_uses_it() {
    let mut server = Server::start(&format!("enforceQuota=true\n{}", settings()));
    let mut operator = Operator::new(&mut server);
    operator.shell("create -p /a/z\ncreate /a/b 12345678\nsetquota -B 10 /a");
    let to = operator.zxid();
    operator.shell("delete /a/b\nset /a/z 12345678");
    operator.undo(&to);
    assert_eq!(operator.shell("get /a/b"), "12345678");
}

#[test]
fn an_undo_restores_many_children_of_a_znode_with_a_long_acl() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    let acl = Vec::from_iter((0..999).map(|it| format!("digest:{it}:x:r")));
    operator.shell("create /a");
    let children = (0..400).map(|it| format!("/a/{it}"));
    operator.ask(Request::Multi(
        children.clone().map(|it| create(&it, b"")).collect(),
    ));
    operator.shell(&format!("setAcl /a {}", acl.join(",")));
    let to = operator.zxid();
    for some in Vec::from_iter(children.map(delete)).chunks(100) {
        operator.ask(Request::Multi(some.to_vec()));
    }
    assert!(operator.undo(&to).contains("400 to create"));
    assert!(operator.undo(&to).contains("nothing to undo"));
}

#[test]
fn no_tool_uses_the_history_of_another_ensemble() {
    let mut other = Server::start(&settings());
    let stranger = Operator::new(&mut other);
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.host += &format!(",{}", stranger.host);
    for command in ["undo /a --to now --yes", "history /a", "purge-history"] {
        let (_, error, code) = operator.run(command);
        assert!(
            code == 1 && error.contains("different ensembles"),
            "{error}"
        );
    }
}

#[test]
fn the_address_of_a_member_receives_credentials_only_if_it_leads_to_that_member() {
    let mut ensemble = Ensemble::start_with_client_ports_and(&settings());
    ensemble.all_serve();
    let port = ensemble.servers[2].port;
    ensemble.servers[2].kill();
    let keys = format!("audit.enable=true\n{}", settings());
    let mut stranger = Server::start_at(port, keepright(), member_dir(3), &keys);
    drop(stranger.client());
    ensemble.leader();
    let (_, error, code) = Operator::new(ensemble.server(1)).run("purge-history");
    assert!(code == 1 && error.contains("another ensemble"), "{error}");
    stranger.stop();
    assert!(!stranger.log().contains("operation=purgeHistory"));
}

#[test]
fn an_undo_restores_most_of_the_capacity_with_common_settings() {
    let mut server = Server::start(&format!(
        "admission.memoryBytes=16777216\n4lw.commands.whitelist=srvr\nautopurge.snapRetainCount=3\n\
         autopurge.purgeInterval=12\nsnapCount=20\n{}",
        settings()
    ));
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a");
    for number in 0..64 {
        operator.ask(create(&format!("/a/{number}"), &[7; 50_000]));
    }
    let (to, good) = (operator.zxid(), operator.read().0);
    operator.shell("deleteall /a");
    (0..200).for_each(|_| drop(operator.ask(set_data("/", Data::NULL))));
    server.restart(Signal::SIGTERM);
    let mut operator = Operator::new(&mut server);
    operator.undo(&to);
    assert!(operator.read().0 == good);
}

#[test]
fn an_undo_that_would_fail_changes_nothing() {
    let mut server = Server::start(&format!("enforceQuota=true\n{}", settings()));
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a\ncreate /a/large 12345678");
    let to = operator.zxid();
    operator.shell("delete /a/large\ncreate /a/later\nsetquota -B 5 /a");
    let (out, error, code) = operator.run(&format!("undo /a --to {to} --yes --json"));
    assert!(code == 1 && error.contains("hard quota is 5"), "{error}");
    let plan: serde_json::Value = out.parse().unwrap();
    assert_eq!(plan["changes"][0]["path"], "/a/later");
    assert_eq!(operator.shell("ls /a"), "[later]");
}

#[test]
fn restored_data_never_has_a_weaker_acl_and_its_acl_version_never_goes_back() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a secret\nsetAcl /a digest:ann:x:r");
    let to = operator.zxid();
    operator.shell("set /a public\nsetAcl /a world:anyone:r");
    let before = operator.zxid();
    operator.undo(&to);
    let (changes, ..) = operator.run(&format!("history /a --from {before} --json"));
    let first = changes.lines().next().unwrap();
    assert!(first.contains(r#"["world:anyone:"]"#), "{changes}");
    let stat = |operator: &mut Operator| match operator.ask(exists("/a")) {
        Response::Stat(stat) => stat.aversion,
        other => panic!("{other:?}"),
    };
    let highest = stat(&mut operator);
    operator.shell("delete /a");
    operator.undo(&to);
    assert!(stat(&mut operator) > highest);
}

#[test]
fn an_undo_selects_the_changes_of_a_user_whose_session_has_ended() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a\ncreate /a/table");
    let to = operator.zxid();
    run(
        &["shell", &operator.host],
        "addauth digest bob:x\ndelete /a/table",
    );
    operator.shell("create /a/later");
    assert!(
        operator
            .run("history /a")
            .0
            .contains("/a/table  by ip:127.0.0.1 digest:bob")
    );
    assert_eq!(
        operator
            .run(&format!("undo /a --to {to} --user digest:eve -y"))
            .2,
        1
    );
    operator.undo(&format!("{to} --user digest:bob"));
    assert_eq!(operator.shell("ls /a"), "[later, table]");

    server.restart(Signal::SIGTERM);
    let operator = Operator::new(&mut server);
    run(
        &["shell", &operator.host],
        "addauth digest bob:x\ndelete /a/later",
    );
    let (_, error, code) = operator.run(&format!("undo /a --to {to} --user digest:bob -y"));
    assert!(code == 1 && error.contains("are unknown"), "{error}");
}
