//! Tests the programs in `examples/`, and the libraries that they demonstrate.
//!
//! Run them with `cargo test -p keepright-check`, which also builds the programs.

use keepright_test_support::profile_directory;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::tempdir;

fn example(name: &str) -> Command {
    let path = profile_directory().join("examples").join(name);
    let path = path.with_extension(std::env::consts::EXE_EXTENSION);
    assert!(path.exists(), "run `cargo test -p keepright-check`");
    Command::new(path)
}

/// Runs an example, and returns its exit code and its output.
fn run(name: &str, arguments: &[&str]) -> (Option<i32>, String) {
    let output = example(name).args(arguments).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

/// Panics unless `text` contains each part. Ignores the way in which lines are wrapped.
#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    let unwrapped = Vec::from_iter(text.split_whitespace()).join(" ");
    for part in parts {
        assert!(unwrapped.contains(part), "no {part:?} in:\n{text}");
    }
}

/// A process that is killed with SIGKILL when it is dropped.
struct Process(Child, BufReader<ChildStdout>);

impl Process {
    fn start(command: &mut Command) -> Self {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self(child, output)
    }

    fn receive(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.1.read_line(&mut line).unwrap(), 0, "it has exited");
        line.trim().to_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn own_protocol_has_the_search_and_the_traces() {
    let (code, output) = run("own_protocol", &[]);
    let mutant = "The mutant forgets_vote violates one_winner";
    assert_contains(&output, &["one_winner holds", "found, as expected", mutant]);
    assert_eq!(code, Some(0));

    let directory = tempdir().unwrap();
    let [trace, svg] = ["it.json", "it.svg"].map(|name| directory.path().join(name));
    let [trace, svg] = [&trace, &svg].map(|path| path.to_str().unwrap());
    let search = ["--mutant", "forgets_vote", "--save", trace, "--svg", svg];
    for arguments in [&search[..], &["replay", trace]] {
        let (code, output) = run("own_protocol", arguments);
        assert_contains(&output, &["server 1 crashes", "1 and 2 have both won"]);
        assert_eq!(code, Some(1));
    }
    assert_contains(&fs::read_to_string(svg).unwrap(), &["<svg", "RequestVote"]);

    let saved = fs::read_to_string(trace).unwrap();
    fs::write(trace, saved.replace("majority_vote", "raft")).unwrap();
    for (arguments, error) in [
        (["--mutant", "forgets"], "forgets_vote"),
        (["--acceptors", "3"], "has --servers"),
        (["replay", trace], "not raft"),
    ] {
        let (code, output) = run("own_protocol", &arguments);
        assert_contains(&output, &[error]);
        assert_eq!(code, Some(2));
    }
}

#[test]
fn explorer_shows_the_counterexample_at_the_printed_address() {
    let (_, output) = run("own_protocol", &["--mutant", "forgets_vote"]);
    let (_, instructions) = output.split_once("own_protocol explore").unwrap();
    let (flags, link) = instructions.split_once("then open").unwrap();
    let path = link
        .split_once("/steps/")
        .unwrap()
        .1
        .lines()
        .next()
        .unwrap();

    let address = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let mut command = example("own_protocol");
    command.args(["explore", "--port", &address.port().to_string()]);
    let mut explorer = Process::start(command.args(flags.replace('\\', "").split_whitespace()));
    while !explorer.receive().contains("explorer is at") {}
    let mut stream = TcpStream::connect(address).unwrap();
    let mut response = String::new();
    write!(stream, "GET /.walk/{path} HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert_contains(&response, &["200 OK", "1 and 2 have both won"]);
}

#[test]
fn actor_model_keeps_an_acknowledged_write_only_if_quorums_overlap() {
    for scenario in ["failover", "restart"] {
        let (code, output) = run("zab_stateright", &["check", scenario]);
        assert_contains(&output, &["reaches a second epoch", "PASSED"]);
        assert_eq!(code, Some(0));
    }
    let (code, output) = run("zab_stateright", &["check", "bad-quorum"]);
    let verdict = "violates \"every leader has the acknowledged write\"";
    assert_contains(&output, &["Crash(Id(2))", verdict]);
    assert_eq!(code, Some(1));
}

/// Repeats `attempt` while servers start or elect a leader.
#[track_caller]
fn poll<T>(mut attempt: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(result) = attempt() {
            return result;
        }
        assert!(began.elapsed() < Duration::from_secs(60), "no result");
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn stateright_explorer_serves_the_actor_model() {
    let port = keepright_test_support::free_port();
    let arguments = ["explore", "--port", &port.to_string()];
    let _explorer = Process::start(example("zab_stateright").args(arguments));
    let mut stream = poll(|| TcpStream::connect(("127.0.0.1", port)).ok());
    let mut response = String::new();
    write!(stream, "GET /.states/0 HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert_contains(&response, &["200 OK", "Status(", "<svg"]);
}

/// Sends a line as `nc -u` does, until a response contains `expected`. Returns that response.
#[track_caller]
fn netcat(port: u16, line: &str, expected: &str) -> String {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.connect(("127.0.0.1", port)).unwrap();
    socket
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    let mut buffer = [0; 1024];
    poll(|| {
        socket.send(format!("{line}\n").as_bytes()).ok()?;
        let length = socket.recv(&mut buffer).ok()?;
        let response = String::from_utf8_lossy(&buffer[..length]).into_owned();
        response.contains(expected).then_some(response)
    })
}

#[test]
fn spawned_actors_keep_a_znode_when_the_leader_is_killed() {
    const GET: &str = r#"{"Get":{"path":"/hello"}}"#;
    let set = |data: &str| format!(r#"{{"Set":{{"path":"/hello","data":"{data}"}}}}"#);
    let directory = tempdir().unwrap();
    let ports = [(); 3].map(|()| keepright_test_support::free_port());
    let ensemble = ports.map(|port| port.to_string()).join(",");
    let start = |port: u16| {
        let arguments = ["spawn", &port.to_string(), "--ensemble", &ensemble];
        let mut command = example("zab_stateright");
        (
            port,
            Process::start(command.args(arguments).current_dir(&directory)),
        )
    };
    let mut servers = Vec::from(ports.map(start));
    let status = netcat(ports[0], "\"Status\"", "Leader");
    servers.sort_by_key(|(port, _)| status.contains(&format!(":{port}\"")));
    let [follower, other, leader] = [0, 1, 2].map(|index| servers[index].0);
    netcat(follower, "hello", "expected Set, Get or Status");
    netcat(follower, &set(&"x".repeat(300)), "the limit");
    netcat(follower, GET, r#"{"Data":null}"#);
    netcat(follower, &set("world"), "Committed");

    servers.pop();
    // This write can commit only under a new leader, so the next read shows that leader's history.
    netcat(other, r#"{"Set":{"path":"/new","data":""}}"#, "Committed");
    assert_contains(&netcat(other, GET, "Data"), &["world"]);
    netcat(other, &set("again"), "Committed");
    servers.push(start(leader));
    netcat(leader, GET, "again");

    // One server is not a quorum. Two recover the znode from their files.
    servers.clear();
    servers.push(start(follower));
    netcat(follower, &set("lost"), "no leader");
    servers.push(start(other));
    assert_contains(&netcat(follower, GET, "Data"), &["again"]);
}
