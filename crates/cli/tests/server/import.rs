//! Tests the reads of earlier states, and how an export and an import bring back a subtree.

use super::*;
use keepright_client::requests::{create_with_mode, delete, exists, get_children, set_data};
use keepright_data::jute::{MultiResult, opcode};
use keepright_data::znode::acl::permits;
use keepright_data::znode::{Lifetime, path};
use keepright_types::rng::Rng;
use std::assert_matches;
use std::collections::BTreeMap;
use std::net::TcpListener;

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

/// An import whose next write waits in a proxy. Dropping it kills the import.
struct Paused {
    process: Process,
    client: TcpStream,
    server: TcpStream,
    held: Option<Vec<u8>>,
}

impl Paused {
    /// Relays one request and its reply at a time, until another write would exceed this number.
    fn relay(&mut self, mut writes: usize) {
        let next = |stream: &mut TcpStream| {
            let message = read_message(stream).ok()?;
            Some(keepright_client::operator::frame(&[&message]))
        };
        while let Some(request) = self.held.take().or_else(|| next(&mut self.client)) {
            let code = i32::from_be_bytes(request[8..12].try_into().unwrap());
            if [opcode::MULTI, opcode::SET_DATA, opcode::SET_ACL].contains(&code) {
                if writes == 0 {
                    self.held = Some(request);
                    return;
                }
                writes -= 1;
            }
            self.server.write_all(&request).unwrap();
            // The import does not wait long for its last reply.
            let _ = self.client.write_all(&next(&mut self.server).unwrap());
        }
    }
}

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

    fn import(&self, options: &str, export: &str) -> (String, String, i32) {
        let mut words = vec!["shell", "--auth", &self.auth, &self.host, "import", "/a"];
        words.extend(options.split_whitespace());
        run(&words, export)
    }

    /// Imports the state of `/a` at a point, and returns the output.
    fn restore(&self, options: &str, at: &str) -> String {
        let export = self.shell(&format!("export --at {at} /a"));
        let (out, error, code) = self.import(options, &export);
        assert_eq!((error.as_str(), code), ("", 0), "{out}");
        out
    }

    /// Starts an import through a proxy, which holds back all requests after this number of writes.
    /// Returns `None` if the import has succeeded with no more writes.
    fn paused_import(
        &self,
        auth: &str,
        options: &str,
        export: &str,
        writes: usize,
    ) -> Option<Paused> {
        let proxy = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = proxy.local_addr().unwrap().to_string();
        let mut program = keepright();
        program.args([
            "shell",
            "--timeout=60",
            "--auth",
            auth,
            &address,
            "import",
            "/a",
        ]);
        program.args(options.split_whitespace());
        program.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut process = Process(program.spawn().unwrap());
        let mut input = process.stdin.take().unwrap();
        let export = export.to_owned();
        std::thread::spawn(move || input.write_all(export.as_bytes()));
        let mut paused = Paused {
            process,
            client: proxy.accept().unwrap().0,
            server: TcpStream::connect(&self.host).unwrap(),
            held: None,
        };
        // The first two multis only probe the server.
        paused.relay(2 + writes);
        if paused.held.is_none() {
            assert!(paused.process.wait().unwrap().success());
            return None;
        }
        Some(paused)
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

/// Alternates between random writes, an election or a purge, and an import of an earlier state.
fn check_random_history(servers: &mut [Server], seed: u64, rounds: usize) {
    println!("seed {seed}");
    let rng = &mut Rng::new(seed);
    // The zxid, the contents and the counters of each state.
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
            let (_, error, code) = operator.run(&format!("get /a --at {}", states[0].0));
            assert!(code == 1 && error.contains("purged"), "{error}");
            states.clear();
        }
        for step in (0..16).rev() {
            let (contents, counters) = operator.read();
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
        let (zxid, mut expected, lowest) = states[rng.below(states.len() as u64) as usize].clone();
        let listing = operator.shell(&format!("ls -R --at {zxid} /a"));
        let mut listed = Vec::from_iter(listing.lines());
        listed.sort_unstable();
        assert_eq!(listed, Vec::from_iter(expected.keys()), "round {round}");

        if !operator.read().0.is_empty() {
            operator.shell("deleteall /a");
        }
        let plan = operator.restore("", &zxid);
        let (restored, counters) = operator.read();
        expected.retain(|_, znode| znode.2 != Lifetime::Ephemeral);
        assert_eq!(restored, expected, "round {round}: {plan}");
        for (at, counter) in counters {
            assert!(counter >= lowest[&at], "round {round}, {at}: {plan}");
        }
    }
}

#[test]
fn an_import_restores_any_state_of_a_random_history() {
    check_random_history(&mut [Server::start(&settings())], 0, 9);
}

#[test]
#[ignore = "slow"]
fn an_import_restores_any_state_of_random_histories_of_an_ensemble() {
    for seed in 1..=3 {
        let mut ensemble = Ensemble::start(|_, _| settings());
        ensemble.all_serve();
        check_random_history(&mut ensemble.servers, seed, 14);
    }
}

#[test]
fn the_past_can_be_read_and_imported_beside_an_application() {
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
    let lock = format!(
        "/a/locks/held (ephemeral of session {})",
        operator.client.session.id
    );
    assert!(
        operator
            .shell(&format!("diff /a --from {to}"))
            .ends_with(&lock)
    );
    let (_, error, code) = operator.import("", &operator.shell(&format!("export --at {to} /a")));
    assert!(code == 1 && error.contains("the export: /a;"), "{error}");
    assert_eq!(operator.read().0, mistaken);

    assert_eq!(
        operator.restore("--keep-existing", &to),
        "Created 1 znode and replaced 0\nKept, although the export differs: /a"
    );
    assert_eq!(operator.shell("get /a\nls /a"), "new\n[b, locks]");
    operator.restore("--overwrite", &to);
    assert_eq!(operator.shell("get /a\nls /a/locks"), "old\n[held]");
    assert_eq!(operator.restore("", &to), "Created 0 znodes and replaced 0");
}

#[test]
fn repeating_an_import_completes_it_after_any_of_its_writes() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    let file = |name| server.dir.path().join(name).display().to_string();
    fs::write(file("ann"), "digest ann:pw").unwrap();
    let ann = format!("digest:{}", AuthId::digest(b"ann:pw").id);
    operator.shell(&format!(
        "create /a secret {ann}:cdrwa\ncreate -c /a/b masked {ann}:r\n\
         create /a/b/large x world:anyone:r\ncreate /a/c\ncreate /a/c/d\nset /a/b/large y"
    ));
    // This is the largest possible request.
    operator.ask(set_data("/a/b/large", vec![b'x'; 0xfffff - 30]));
    operator.ask(set_data("/a/c", vec![b'x'; 200_000]));
    let readable = (operator.shell("export /a"), operator.read());
    operator.shell("setAcl /a/c digest:bob:hash:cdrwa");
    let partly_hidden = (operator.shell("export /a"), operator.read());
    for auth in [file("keepright.auth"), file("ann")] {
        for (options, mistake, (export, (contents, counters))) in [
            ("", "deleteall /a", &readable),
            ("--keep-existing", "deleteall /a", &partly_hidden),
            ("--overwrite", "deleteall /a\ncreate /a public", &readable),
        ] {
            for writes in 1.. {
                println!("{auth} {options}: killed after {writes} writes");
                operator.shell(mistake);
                let is_killed = operator
                    .paused_import(&auth, options, export, writes)
                    .is_some();
                for (at, (data, acl, _)) in operator.read().0 {
                    let is_public = |acl| permits(acl, Perms::READ, &[].into());
                    let (old_data, old_acl, _) = &contents[&at];
                    assert!(data != *old_data || is_public(old_acl) || !is_public(&acl));
                }
                operator.paused_import(&auth, options, export, 100);
                let found = operator.read();
                assert!(found.0 == *contents);
                assert!(counters.iter().all(|(at, it)| found.1[at] >= *it));
                let stats = ["/a/b/large", "/a/c"].map(|at| operator.ask(exists(at)));
                assert_matches!(stats, [Response::Stat(large), Response::Stat(small)]
                    if large.version == 2 && small.version == 1);
                if !is_killed {
                    assert!(writes >= 5);
                    break;
                }
            }
        }
    }
}

#[test]
fn an_import_stops_at_a_concurrent_change() {
    let mut server = Server::start(&settings());
    let operator = Operator::new(&mut server);
    operator.shell("create /a good");
    let export = operator.shell("export /a");
    for (mistake, concurrent) in [
        ("delete /a", "create /a new"),
        // The version is the same afterwards.
        ("delete /a\ncreate /a bad", "delete /a\ncreate /a new"),
        ("set /a bad", "set /a new"),
    ] {
        operator.shell(mistake);
        let paused = operator.paused_import(&operator.auth, "--overwrite", &export, 0);
        let mut paused = paused.unwrap();
        operator.shell(concurrent);
        paused.relay(usize::MAX);
        assert_eq!(paused.process.wait().unwrap().code(), Some(1));
        assert_eq!(operator.shell("get /a"), "new");
    }
}

#[test]
fn an_import_replaces_an_acl_only_on_request() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a");
    let export = operator.shell("export /a");
    operator.shell("setAcl /a digest:ann:hash:r");
    let protected = operator.read();
    let (_, error, code) = run(
        &["shell", &operator.host, "import", "/a"],
        &operator.shell("export /a"),
    );
    assert!(code == 1 && error.contains("not compared"), "{error}");
    for (options, code) in [("", 1), ("--keep-existing", 0), ("--overwrite --no-acl", 0)] {
        assert_eq!(operator.import(options, &export).2, code);
        assert_eq!(operator.read(), protected, "{options}");
    }
    operator.import("--overwrite", &export);
    assert_eq!(operator.shell("export /a"), export);
}

#[test]
fn counters_in_the_millions_and_kinds_survive_an_import() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create -c /a\ncreate -t 9000000 /a/ttl");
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
    let to = operator.zxid();
    operator.shell("deleteall /a");
    operator.restore("", &to);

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
fn a_zxid_without_a_transaction_has_no_state() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.shell("create /a");
    let mistyped = operator.zxid().replacen("00", "0", 1);
    let (_, error, code) = operator.run(&format!("get /a --at {mistyped}"));
    assert!(code == 1 && error.contains("no transaction has"), "{error}");
}

#[test]
fn an_import_frees_space_in_a_quota_before_it_uses_it() {
    let mut server = Server::start(&format!("enforceQuota=true\n{}", settings()));
    let mut operator = Operator::new(&mut server);
    operator.shell("create -p /a/z\ncreate /a/b 12345678\nsetquota -B 10 /a");
    let to = operator.zxid();
    operator.shell("delete /a/b\nset /a/z 12345678");
    operator.restore("--overwrite", &to);
    assert_eq!(operator.shell("get /a/b"), "12345678");
}

#[test]
fn an_import_restores_many_children_of_a_znode_with_a_long_acl() {
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    let acl = Vec::from_iter((0..999).map(|it| format!("digest:{it}:hash:r")));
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
    assert!(operator.restore("", &to).contains("Created 400 "));
    assert!(operator.restore("", &to).contains("Created 0 "));
}

#[test]
fn no_tool_uses_the_history_of_another_ensemble() {
    let mut other = Server::start(&settings());
    let stranger = Operator::new(&mut other);
    let mut server = Server::start(&settings());
    let mut operator = Operator::new(&mut server);
    operator.host += &format!(",{}", stranger.host);
    for command in ["get /a --at now", "history /a", "purge-history"] {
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
fn an_import_restores_most_of_the_capacity_with_common_settings() {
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
    operator.restore("", &to);
    assert!(operator.read().0 == good);
}

#[test]
fn the_history_names_a_user_whose_session_has_ended() {
    let mut server = Server::start(&settings());
    let operator = Operator::new(&mut server);
    run(
        &["shell", &operator.host],
        "addauth digest bob:x\ncreate /a",
    );
    let (out, ..) = operator.run("history /a");
    assert!(out.contains("/a  by ip:127.0.0.1 digest:bob"), "{out}");
}
