//! Tests `keepright cluster`, its control API, and the in-process ensemble behind them.

use super::*;
use keepright_client::requests::{create_with_mode, exists};
use keepright_testing::{Ensemble, Error, Options, Role, WriteFilter};
use serde_json::{Value, json};
use std::assert_matches;
use std::net::{SocketAddr, TcpListener};

const SECOND: Duration = Duration::from_secs(1);

fn start(servers: u8, settings: &[&str]) -> Ensemble {
    let options = Options {
        servers,
        settings: settings.iter().map(|it| (*it).to_owned()).collect(),
        ..Options::default()
    };
    Ensemble::start(options).unwrap()
}

fn address(ensemble: &Ensemble, server: u64) -> SocketAddr {
    ensemble.status().servers[server as usize - 1].address
}

fn dial(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    stream
}

fn connect(ensemble: &Ensemble, server: u64) -> Client {
    Client::connect(dial(address(ensemble, server)))
}

/// Resumes the session of `client`. Returns whether it is open, or `None` without a response.
fn resume(ensemble: &Ensemble, client: &mut Client) -> Option<bool> {
    client.stream = dial(address(ensemble, 1));
    let request = client.session.connect_request(Zxid::ZERO, 40_000);
    client.stream.write_all(&encode_connect(&request)).unwrap();
    let response = decode_connect_response(&read_message(&mut client.stream).ok()?);
    Some(response.unwrap().session == client.session.id)
}

fn make(client: &mut Client, path: &str, mode: CreateMode) {
    let request = create_with_mode(path, Vec::new(), mode);
    client.ask(&request).result.unwrap();
}

fn has(client: &mut Client, path: &str) -> bool {
    client.ask(&exists(path)).result.is_ok()
}

#[test]
fn an_expired_session_loses_its_ephemerals_and_cannot_resume() {
    let ensemble = start(3, &[]);
    let mut owner = connect(&ensemble, 1);
    let mut other = connect(&ensemble, 2);
    make(&mut owner, "/mine", CreateMode::Ephemeral);
    make(&mut other, "/other", CreateMode::Ephemeral);
    ensemble.expire_session(owner.session.id.0).unwrap();
    assert!(!has(&mut other, "/mine") && has(&mut other, "/other"));
    assert!(owner.call(&Request::Ping).is_err());
    assert_eq!(resume(&ensemble, &mut owner), Some(false));
    assert_matches!(ensemble.expire_session(7), Err(Error::Invalid(_)));
}

#[test]
fn a_dropped_or_blocked_connection_keeps_its_session() {
    let ensemble = start(1, &[]);
    let mut client = connect(&ensemble, 1);
    let session = client.session.id.0;
    ensemble.drop_connection(session).unwrap();
    assert!(client.call(&Request::Ping).is_err());
    assert_eq!(resume(&ensemble, &mut client), Some(true));
    assert_eq!(ensemble.status().sessions, [(session, 1)].into());
    ensemble.block_session(session).unwrap();
    assert_eq!(resume(&ensemble, &mut client), None);
    ensemble.unblock_session(session).unwrap();
    assert_eq!(resume(&ensemble, &mut client), Some(true));
}

#[test]
fn a_dropped_response_belongs_to_the_first_selected_write_that_commits() {
    let ensemble = start(1, &[]);
    let mut client = connect(&ensemble, 1);
    let mut other = connect(&ensemble, 1);
    let session = Some(client.session.id.0);
    let path = Some("/a".to_owned());
    let filter = WriteFilter { session, path };
    ensemble.drop_response(filter).unwrap();
    // These are a write of another session, a write elsewhere, a read, and two failed writes.
    make(&mut other, "/a", CreateMode::Persistent);
    make(&mut client, "/ab", CreateMode::Persistent);
    assert!(has(&mut client, "/a"));
    assert!(client.ask(&create("/a", b"")).result.is_err());
    client.ask(&Request::Multi(vec![create("/a", b"")]));
    assert_eq!(ensemble.status().pending_drops, 1);

    assert!(client.call(&create("/a/lost", b"")).is_err());
    assert!(has(&mut other, "/a/lost"));
    assert_eq!(resume(&ensemble, &mut client), Some(true));
    make(&mut client, "/a/next", CreateMode::Persistent);
}

#[test]
fn a_delay_holds_back_only_the_responses_of_its_session() {
    let ensemble = start(1, &[]);
    let mut slow = connect(&ensemble, 1);
    let mut other = connect(&ensemble, 1);
    let session = Some(slow.session.id.0);
    let delay = SECOND / 10;
    ensemble.delay_responses(None, delay).unwrap();
    let start = Instant::now();
    slow.ask(&Request::Ping);
    assert!(start.elapsed() >= delay);
    ensemble.delay_responses(None, Duration::ZERO).unwrap();
    ensemble.delay_responses(session, 3600 * SECOND).unwrap();
    slow.send(&create("/early", b""));
    eventually("the write", || has(&mut other, "/early"));
    assert_is_silent(&mut slow);
    // Ending the delay releases the response.
    ensemble.delay_responses(session, Duration::ZERO).unwrap();
    assert_eq!(slow.stream.peek(&mut [0]).unwrap(), 1);
}

fn assert_is_silent(client: &mut Client) {
    client.stream.set_read_timeout(Some(SECOND / 10)).unwrap();
    let error = client.stream.peek(&mut [0]).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    client.stream.set_read_timeout(Some(LIMIT)).unwrap();
}

#[test]
fn advancing_the_clock_expires_ttl_znodes_and_sessions_without_a_connection() {
    let settings = ["extendedTypesEnabled=true", "maxSessionTimeout=300000"];
    let ensemble = start(3, &[&settings[..], &["minSessionTimeout=300000"]].concat());
    let mut gone = connect(&ensemble, 1);
    let mut client = connect(&ensemble, 2);
    make(&mut gone, "/gone", CreateMode::Ephemeral);
    make(&mut client, "/stays", CreateMode::Ephemeral);
    make(&mut client, "/ttl", CreateMode::Ttl(86_400_000));
    ensemble.drop_connection(gone.session.id.0).unwrap();
    let mut after = |seconds| {
        ensemble.advance_clock(seconds * SECOND).unwrap();
        ["/gone", "/stays", "/ttl"].map(|path| has(&mut client, path))
    };
    assert_eq!(after(200), [true, true, true]);
    assert_eq!(after(303), [false, true, true]);
    assert_eq!(after(86_400), [false, true, false]);
    assert!(ensemble.advance_clock(Duration::MAX).is_err());
}

#[test]
fn advancing_the_clock_expires_the_sessions_of_a_paused_server() {
    let ensemble = start(3, &["minSessionTimeout=300000", "maxSessionTimeout=300000"]);
    let leader = ensemble.wait_for_leader().unwrap();
    let follower = leader % 3 + 1;
    let mut frozen = connect(&ensemble, follower);
    let mut client = connect(&ensemble, leader);
    make(&mut frozen, "/frozen", CreateMode::Ephemeral);
    ensemble.pause(follower).unwrap();
    ensemble.advance_clock(3600 * SECOND).unwrap();
    assert!(!has(&mut client, "/frozen"));
}

#[test]
fn killed_servers_keep_their_ports_and_their_data_in_memory() {
    let ensemble = start(3, &["snapCount=10"]);
    let mut client = connect(&ensemble, 1);
    let paths = Vec::from_iter((0..25).map(|number| format!("/{number}")));
    for path in &paths {
        make(&mut client, path, CreateMode::Persistent);
    }
    let first = ensemble.wait_for_leader().unwrap();
    ensemble.kill(first).unwrap();
    let refused = TcpStream::connect(address(&ensemble, first)).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    assert_ne!(ensemble.wait_for_leader().unwrap(), first);
    ensemble.stop();
    assert_matches!(ensemble.wait_for_leader(), Err(Error::NoQuorum));
    (1..=3).for_each(|server| ensemble.restart(server).unwrap());
    ensemble.wait_for_leader().unwrap();
    let mut client = connect(&ensemble, first);
    assert!(paths.iter().all(|path| has(&mut client, path)));
}

#[test]
fn a_paused_leader_is_replaced_and_responds_after_it_resumes() {
    let ensemble = start(3, &[]);
    let first = ensemble.wait_for_leader().unwrap();
    let mut client = connect(&ensemble, first);
    ensemble.pause(first).unwrap();
    client.send(&Request::Ping);
    assert_is_silent(&mut client);
    assert_ne!(ensemble.wait_for_leader().unwrap(), first);
    ensemble.resume(first).unwrap();
    ensemble.wait_for_leader().unwrap();
    make(&mut connect(&ensemble, first), "/a", CreateMode::Persistent);
    // Dropping the ensemble must also end a paused server.
    ensemble.pause(first).unwrap();
}

#[test]
fn a_partitioned_leader_is_replaced_and_stays_out_until_the_partition_heals() {
    let ensemble = start(3, &[]);
    let first = ensemble.wait_for_leader().unwrap();
    let role = || ensemble.status().servers[first as usize - 1].role;
    ensemble.partition(&[first]).unwrap();
    let second = ensemble.wait_for_leader().unwrap();
    assert_ne!(second, first);
    make(
        &mut connect(&ensemble, second),
        "/a",
        CreateMode::Persistent,
    );
    eventually("the old leader's step down", || role() == Role::Looking);
    ensemble.restart(first).unwrap();
    std::thread::sleep(SECOND / 2);
    assert_eq!(role(), Role::Looking);
    ensemble.heal();
    ensemble.wait_for_leader().unwrap();
    assert!(has(&mut connect(&ensemble, first), "/a"));
}

#[test]
#[cfg(target_os = "linux")] // Only Linux keeps the new port reserved.
fn the_proxy_follows_a_client_port_that_a_reconfig_has_moved() {
    use keepright_data::jute;
    use keepright_testing::ServerOptions;

    let reconfigure = |client: &mut Client, line: &str| {
        let request = Request::Reconfig(jute::Reconfiguration {
            joining: line.to_owned(),
            version: -1,
            ..jute::Reconfiguration::default()
        });
        client.reconfigure(&request).result.unwrap();
    };
    let ensemble = start(2, &["reconfigEnabled=true", "skipACL=yes"]);
    let line = ensemble.start_server(3, ServerOptions::default()).unwrap();
    let mut client = connect(&ensemble, 1);
    reconfigure(&mut client, &line);
    ensemble.wait_for_leader().unwrap();
    let any = (Ipv4Addr::LOCALHOST, 0).into();
    let (moved, _reservation) = keepright_platform::net::reserve_tcp_port(any).unwrap();
    let (peer, _) = line.split_once(';').unwrap();
    reconfigure(&mut client, &format!("{peer};{moved}"));
    eventually("the move", || address(&ensemble, 3) == moved);
    let session = Client::connect(dial(moved)).session.id.0;
    ensemble.expire_session(session).unwrap();
    ensemble.restart(3).unwrap();
    ensemble.wait_for_leader().unwrap();
    let session = Client::connect(dial(moved)).session.id.0;
    ensemble.expire_session(session).unwrap();
}

/// A running `keepright cluster`, or the shell that has started it.
struct Cluster {
    process: Child,
    ready: Value,
}

impl Cluster {
    fn start(mut program: Command, options: &[&str]) -> Self {
        program.args(["cluster", "--client-port=0"]).args(options);
        let program = program.stdout(Stdio::piped()).stderr(Stdio::null());
        let mut process = program.spawn().unwrap();
        let mut output = io::BufReader::new(process.stdout.take().unwrap()).lines();
        let ready = serde_json::from_str(&output.next().unwrap().unwrap()).unwrap();
        Self { process, ready }
    }

    fn address(&self) -> SocketAddr {
        let hosts = self.ready["connect_string"].as_str().unwrap();
        hosts.split(',').next().unwrap().parse().unwrap()
    }

    /// Sends a request to the control API, and returns the status code and the body.
    fn post(&self, command: &str, body: &Value) -> (u16, Value) {
        self.post_with(None, command, body)
    }

    fn post_with(&self, other_token: Option<&str>, command: &str, body: &Value) -> (u16, Value) {
        let url = self.ready["control"].as_str().unwrap();
        let (host, token) = url["http://".len()..].split_once('/').unwrap();
        let token = other_token.unwrap_or(token);
        let mut stream = dial(host.parse().unwrap());
        let length = body.to_string().len();
        let head = format!("POST /{token}/{command} HTTP/1.0\r\nContent-Length: {length}");
        // The server may reject the request and close the connection before a second write.
        stream
            .write_all(format!("{head}\r\n\r\n{body}").as_bytes())
            .unwrap();
        let response = io::read_to_string(stream).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let code = head.split(' ').nth(1).unwrap().parse().unwrap();
        (code, serde_json::from_str(body).unwrap())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.process.id() as i32), Signal::SIGTERM);
        let _ = self.process.wait();
    }
}

#[test]
fn a_cluster_takes_free_ports_and_keys_from_options_and_files() {
    let dir = tempfile::tempdir().unwrap();
    let accepts_ttl = |options: &[&str]| {
        let options = [&["--dir", dir.path().to_str().unwrap()], options].concat();
        let cluster = Cluster::start(keepright(), &options);
        let request = create_with_mode("/ttl", Vec::new(), CreateMode::SequentialTtl(60_000));
        let mut client = Client::connect(dial(cluster.address()));
        client.ask(&request).result.is_ok()
    };
    assert!(accepts_ttl(&["-DextendedTypesEnabled=true"]));
    assert!(!accepts_ttl(&[]));
    for server in 1..=3 {
        let file = dir.path().join(format!("server-{server}/zoo.cfg"));
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text + "extendedTypesEnabled=true\n").unwrap();
    }
    assert!(accepts_ttl(&[]));
}

#[test]
fn a_cluster_stops_and_removes_its_data_when_its_parent_is_killed() {
    let mut shell = Command::new("sh");
    shell.args(["-c", "\"$@\" & wait", "sh", executable()]);
    let mut cluster = Cluster::start(shell, &["--servers=1"]);
    let directory = PathBuf::from(cluster.ready["directory"].as_str().unwrap());
    assert!(directory.join("server-1/version-2").exists());
    cluster.process.kill().unwrap();
    eventually("the removal of the data", || !directory.exists());
}

#[test]
fn the_control_api_injects_faults_and_rejects_bad_requests() {
    let cluster = Cluster::start(keepright(), &["--in-memory", "--servers=1"]);
    let mut client = Client::connect(dial(cluster.address()));
    let session = cluster.post("status", &json!({})).1["sessions"][0]["id"].take();
    let body = json!({"session": session});
    assert_eq!(
        cluster.post_with(Some("0"), "drop-connection", &body).0,
        403
    );
    client.ask(&Request::Ping);
    assert_eq!(cluster.post("drop-connection", &body), (200, json!({})));
    assert!(client.call(&Request::Ping).is_err());
    let second = |key: &str, value: &str| json!({"server": 2, "settings": {key: value}});
    for (command, body, problem) in [
        ("explode", json!({}), "expire-session"),
        ("start-server", json!({"server": 1}), "server 1 is running"),
        ("start-server", second("tickTime", "soon"), "tickTime"),
        ("start-server", second("myid", "3"), "cannot set myid"),
        ("start-server", second("server.1", "a:1:2"), "add server.2"),
        ("kill", json!({"server": 2}), "there is no server 2"),
        (
            "drop-response",
            json!({"paht": "/"}),
            "unknown field `paht`",
        ),
        ("advance-clock", json!({"ms": u64::MAX}), "1,000 years"),
    ] {
        let (code, response) = cluster.post(command, &body);
        assert_eq!(code, 400);
        assert!(
            response["error"].to_string().contains(problem),
            "{response}"
        );
    }
}

#[test]
fn the_control_api_starts_a_given_server_and_stops_it_gracefully() {
    let dir = tempfile::tempdir().unwrap();
    let log = dir.path().join("log");
    let mut program = Command::new("sh");
    program.args(["-c", "RUST_LOG=info exec \"$@\" 2>\"$0\""]);
    program.arg(&log).arg(executable());
    let cluster = Cluster::start(program, &["--in-memory", "--servers=0"]);
    let call = |command, body| {
        let (code, response) = cluster.post(command, &body);
        assert_eq!(code, 200, "{response}");
        response
    };
    let start = |settings| {
        let body = json!({"server": 456, "directory": dir.path(), "settings": settings});
        call("start-server", body);
        assert_eq!(call("wait-for-leader", json!({}))["leader"], 456);
        let status = call("status", json!({}));
        status["connect_string"].as_str().unwrap().parse().unwrap()
    };
    let address: SocketAddr = start(json!({}));
    let mut client = Client::connect(dial(address));
    make(&mut client, "/kept", CreateMode::Persistent);
    let session = call("status", json!({}))["sessions"][0]["id"].take();
    call("expire-session", json!({"session": session}));
    call("stop-server", json!({"server": 456}));
    eventually("the log line", || {
        fs::read_to_string(&log).unwrap().contains("shutting down")
    });
    assert!(dir.path().join("version-2").exists());

    assert_eq!(start(json!({"extendedTypesEnabled": true})), address);
    let mut client = Client::connect(dial(address));
    make(&mut client, "/kept/ttl", CreateMode::Ttl(60_000));
}

#[test]
fn a_cluster_that_cannot_start_names_the_cause() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = format!("--admin-port={}", taken.local_addr().unwrap().port());
    for (option, problem) in [
        (&*port, "is another cluster running?"),
        ("-DtickTime=soon", "tickTime"),
        ("-DclientPort=1", "cannot set clientPort"),
        ("-DensembleKeyFile=/dev/null", "has failed: ensembleKeyFile"),
    ] {
        let (output, error, code) = run(&["cluster", "--in-memory", "--client-port=0", option], "");
        assert_eq!((output.as_str(), code), ("", 1));
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn peer_and_election_ports_differ_as_curator_requires() {
    let ensemble = start(2, &[]);
    let reply = connect(&ensemble, 1).ask(&get("/zookeeper/config"));
    let Ok(Response::Data(data, _)) = reply.result else {
        panic!("{reply:?}");
    };
    let text = String::from_utf8_lossy(&data);
    let line = text.lines().next().unwrap();
    let parts = Vec::from_iter(line.split(':'));
    assert_ne!(parts[1], parts[2]);
    // Curator connects to the addresses in this list, so they must lead through the proxy.
    assert!(
        line.ends_with(&format!(";{}", address(&ensemble, 1))),
        "{line}"
    );
}
