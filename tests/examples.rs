//! Tests the programs in `examples/`, and the libraries that they demonstrate.
//!
//! Run them with `cargo test -p keepright-examples`, which also builds the programs.

use machine::{BoxError, Error, MAX_COMMAND_BYTES, Node, Options, StateMachine};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::{TempDir, tempdir};

fn example(name: &str) -> Command {
    let test = std::env::current_exe().unwrap();
    let path = test.ancestors().nth(2).unwrap().join("examples").join(name);
    let path = path.with_extension(std::env::consts::EXE_EXTENSION);
    assert!(path.exists(), "run `cargo test -p keepright-examples`");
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

    fn send(&mut self, line: &str) {
        writeln!(self.0.stdin.as_mut().unwrap(), "{line}").unwrap();
    }

    fn receive(&mut self) -> String {
        let mut line = String::new();
        assert_ne!(self.1.read_line(&mut line).unwrap(), 0, "it has exited");
        line.trim().to_owned()
    }

    fn request(&mut self, line: &str) -> String {
        self.send(line);
        self.receive()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The directories and addresses of an ensemble.
struct Ensemble(TempDir, Vec<String>);

impl Ensemble {
    fn new(size: usize) -> Self {
        // A port that is free while its server is down must not become the source port of another
        // socket. Those have the address 127.0.0.1, and only Linux has other loopback addresses.
        let host = if cfg!(target_os = "linux") { 77 } else { 1 };
        let bind = |_| UdpSocket::bind(format!("127.0.0.{host}:0")).unwrap();
        let sockets = Vec::from_iter((0..size).map(bind));
        let addresses = sockets
            .iter()
            .map(|it| it.local_addr().unwrap().to_string());
        Self(tempdir().unwrap(), addresses.collect())
    }

    fn directory(&self, id: u8) -> PathBuf {
        self.0.path().join(id.to_string())
    }

    fn serve(&self, id: u8) -> Process {
        let mut command = example("replicated_kv");
        command.arg("serve").arg(self.directory(id));
        Process::start(command.args([id.to_string(), self.1.join(",")]))
    }

    fn options(&self, id: u8) -> Options {
        Options::new(u64::from(id), &self.1, self.directory(id)).timeout(Duration::from_secs(60))
    }

    fn start(&self, id: u8) -> Node<Journal> {
        Node::start(&self.options(id).set("snapCount", 50)).unwrap()
    }
}

/// Returns the files of a data directory whose names start with `prefix`.
fn files(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory.join("version-2")).unwrap().flatten();
    let matching = entries.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    matching.map(|entry| entry.path()).collect()
}

/// Returns the response of `replicated_kv` for the value that revision `number` has written.
fn stored(number: usize) -> String {
    format!("Ok(Some((\"v{number}\", {number})))")
}

#[test]
fn acknowledged_commands_survive_the_kill_of_all_servers() {
    let ensemble = Ensemble::new(3);
    let mut servers = [1, 2, 3].map(|id| ensemble.serve(id));
    // The example takes a snapshot after 100 commands, so recovery needs the snapshot and the log.
    for n in 1..=120 {
        assert_eq!(servers[n % 3].request(&format!("put k{n} v{n}")), stored(n));
    }
    servers[0].send("put in flight");
    drop(servers);

    // Any majority has all acknowledged commands.
    let mut servers = [1, 2].map(|id| ensemble.serve(id));
    for n in 1..=120 {
        assert_eq!(servers[n % 2].request(&format!("get k{n}")), stored(n));
    }
}

#[test]
fn commands_are_applied_once_when_the_leader_is_killed() {
    let ensemble = Ensemble::new(3);
    let mut servers = Vec::from([1, 2, 3].map(|id| ensemble.serve(id)));
    for server in &mut servers {
        assert_eq!(server.request("get k"), "Ok(None)");
    }
    let leads = |id: &usize| servers[id - 1].request("leader") == format!("Ok(Some({id}))");
    let id = (1..=3).cycle().take(3000).find(leads).expect("a leader");
    let mut leader = Some(servers.remove(id - 1));
    for n in 1..=40 {
        servers[0].send(&format!("put k v{n}"));
    }
    // The revision counts the writes, so it shows a lost or a repeated one.
    for n in 1..=40 {
        assert_eq!(servers[0].receive(), stored(n));
        leader.take_if(|_| n == 10);
    }
    assert_eq!(ensemble.serve(id as u8).request("get k"), stored(40));
}

/// A state machine that keeps all its commands.
#[derive(Default)]
struct Journal {
    commands: Vec<String>,
    was_restored: bool,
}

impl StateMachine for Journal {
    type Command = String;
    type Output = usize;

    fn apply(&mut self, command: String) -> usize {
        assert_ne!(command, "panic");
        self.commands.push(command);
        self.commands.len()
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        if self.commands.last().is_some_and(|it| it == "fail") {
            return Err("no snapshot".into());
        }
        Ok(self.commands.join("\n").into())
    }

    fn restore(snapshot: &[u8]) -> Result<Self, BoxError> {
        Ok(Self {
            commands: str::from_utf8(snapshot)?.lines().map(Into::into).collect(),
            was_restored: true,
        })
    }
}

#[test]
fn lagging_node_catches_up_by_a_snapshot_in_many_parts() {
    let ensemble = Ensemble::new(3);
    let [one, two, three] = [1, 2, 3].map(|id| ensemble.start(id));
    // A server with an empty disk counts toward a quorum only after it has joined.
    for node in [&one, &two, &three].repeat(3) {
        node.submit(&"first".into()).unwrap();
    }
    drop(three);
    // The leader keeps 500 transactions before its snapshot.
    thread::scope(|scope| {
        for (thread, node) in [&one, &two].repeat(16).into_iter().enumerate() {
            let submit = move |n| node.submit(&format!("{thread} {n:300}")).unwrap();
            scope.spawn(move || assert!((0..20).map(submit).is_sorted()));
        }
    });
    assert!(files(&ensemble.directory(3), "snapshot.1").is_empty());
    let three = ensemble.start(3);
    // If the node forwarded a command before the snapshot arrived, its outcome would be unknown.
    let started = Instant::now();
    while !three.read(|journal| journal.was_restored).unwrap() {
        assert!(started.elapsed() < Duration::from_secs(60), "no snapshot");
        thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(three.submit(&"last".into()).unwrap(), 650);

    assert_eq!(one.submit(&"after".into()).unwrap(), 651);
    let commands = |node: &Node<Journal>| node.read(|it| it.commands[..650].to_vec()).unwrap();
    assert!(commands(&one) == commands(&three));
}

#[test]
fn errors_state_whether_a_command_may_have_been_applied() {
    let ensemble = Ensemble::new(2);
    let impatient = ensemble.options(1).timeout(Duration::from_millis(50));
    let one = Node::<Journal>::start(&impatient).unwrap();
    assert!(matches!(one.submit(&"lost".into()), Err(Error::NoLeader)));
    let too_long = one.submit(&"x".repeat(MAX_COMMAND_BYTES));
    assert!(matches!(too_long, Err(Error::Command(_))));
    let two = ensemble.start(2);
    assert_eq!(two.submit(&"first".into()).unwrap(), 1);
    assert!(matches!(
        two.submit(&"panic".into()),
        Err(Error::Stopped(_))
    ));
    assert!(matches!(two.leader(), Err(Error::Stopped(_))));
}

#[test]
fn error_of_the_state_machine_stops_the_node() {
    let ensemble = Ensemble::new(1);
    let options = ensemble.options(1).set("snapCount", 2).set("tickTime", 200);
    let node = Node::<Journal>::start(&options).unwrap();
    let error = (0..2).find_map(|_| node.submit(&"fail".into()).err());
    for error in [error, node.read(|_| ()).err()] {
        assert_contains(&error.unwrap().to_string(), &["stopped", "no snapshot"]);
    }
}

#[test]
fn node_rejects_invalid_options_and_corrupt_files() {
    let ensemble = Ensemble::new(1);
    let error = |options: Options| Node::<Journal>::start(&options).err().unwrap().to_string();
    let options = || ensemble.options(1);
    assert_contains(&error(ensemble.options(2)), &["the id is 2"]);
    assert_contains(&error(Options::new(1, ["here"], "")), &["HOST:PORT"]);
    assert_contains(&error(options().set("ensembleKeyfile", "")), &["no key"]);
    assert_contains(&error(options().set("tickTime", "soon")), &["tickTime"]);

    let node = Node::<Journal>::start(&options().set("snapCount", 2).set("tickTime", 200)).unwrap();
    for _ in 0..3 {
        node.submit(&"command".into()).unwrap();
    }
    assert_contains(&error(options()), &["cannot start the node"]);
    drop(node);
    for file in files(&ensemble.directory(1), "snapshot.") {
        let mut bytes = fs::read(&file).unwrap();
        bytes[5] ^= 1;
        fs::write(file, bytes).unwrap();
    }
    // The log is still complete, so the node starts without the snapshot, or not at all.
    match Node::<Journal>::start(&options()) {
        Ok(node) => assert!(!node.read(|journal| journal.was_restored).unwrap()),
        Err(error) => assert_contains(&error.to_string(), &["checksum"]),
    }
}

#[test]
fn replicated_kv_passes_its_check() {
    let (code, output) = run("replicated_kv", &[]);
    assert_contains(&output, &["your_invariant holds", "PASSED"]);
    assert_eq!(code, Some(0));
}

/// An account that must not be overdrawn, with the deliberate bug `BUG`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Account<const BUG: u8> {
    balance: i8,
    deposits: u8,
}

const ALLOWS_OVERDRAFT: u8 = 1;
const RESTORE_FORGETS_DEPOSITS: u8 = 2;
const PANICS: u8 = 3;

impl<const BUG: u8> StateMachine for Account<BUG> {
    type Command = i8;
    type Output = ();

    fn apply(&mut self, amount: i8) {
        assert!(BUG != PANICS || self.balance + amount >= 0, "no money");
        if self.balance + amount >= 0 || BUG == ALLOWS_OVERDRAFT {
            self.balance += amount;
            self.deposits += u8::from(amount > 0);
        }
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(postcard::to_stdvec(&(self.balance, self.deposits))?)
    }

    fn restore(snapshot: &[u8]) -> Result<Self, BoxError> {
        let (balance, deposits): (i8, u8) = postcard::from_bytes(snapshot)?;
        let deposits = deposits * u8::from(BUG != RESTORE_FORGETS_DEPOSITS);
        Ok(Self { balance, deposits })
    }
}

fn counterexample<const BUG: u8>() -> String {
    let model = machine_check::model(&[5, -3], |account: &Account<BUG>| account.balance >= 0);
    let run = model.search(None).pop().unwrap();
    let trace = run.counterexample.expect("a violation").trace;
    let steps = trace.steps.iter().map(|step| step.description.clone());
    let verdict = [trace.title(), trace.explanation.clone().unwrap()];
    Vec::from_iter(steps.chain(verdict)).join("\n")
}

#[test]
fn wrong_state_machines_have_readable_counterexamples() {
    let overdraft = [
        "server 2 receives -3 from the client",
        "server 1 receives Propose(epoch 1, 1.1=-3 after 0) from server 2",
        "your_invariant is violated after 3 steps",
        "it is false on server 2, for Account { balance: -3, deposits: 0 }",
    ];
    assert_contains(&counterexample::<ALLOWS_OVERDRAFT>(), &overdraft);
    let forgetful = [
        "server 2 crashes server 2 starts matches_log is violated",
        "the state is Account { balance: 5, deposits: 0 }",
        "the commands 5 give Account { balance: 5, deposits: 1 }; `restore` must rebuild",
    ];
    assert_contains(&counterexample::<RESTORE_FORGETS_DEPOSITS>(), &forgetful);
    assert_contains(&counterexample::<PANICS>(), &["it panics: no money"]);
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

    for (name, arguments, error) in [
        ("own_protocol", ["--mutant", "forgets"], "forgets_vote"),
        ("own_protocol", ["--acceptors", "3"], "has --servers"),
        ("replicated_kv", ["replay", trace], "not majority_vote"),
    ] {
        let (code, output) = run(name, &arguments);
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
    let port = support::free_port();
    let arguments = ["explore", "--port", &port.to_string()];
    let _explorer = Process::start(example("zab_stateright").args(arguments));
    let mut stream = poll(|| TcpStream::connect(("127.0.0.1", port)).ok());
    let mut response = String::new();
    write!(stream, "GET /.states/0 HTTP/1.0\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    assert_contains(&response, &["200 OK", "Notification(", "<svg"]);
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
    let ports = [(); 3].map(|()| support::free_port());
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
