//! Starts the processes of all tests: servers, ensembles and tools.
//!
//! A test must pass on a busy machine, so it waits for a condition and never for a fixed time. A
//! server writes its log in the background, so a line can appear after the response.

use super::client::Client;
use keepright_test_support::free_port;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::Pid;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The time after which a test stops waiting and fails.
pub const LIMIT: Duration = Duration::from_secs(60);

/// The keys of each server, unless its test sets them. The timeouts are long, so that a busy
/// machine causes no election, alarm or expired session. Closed ports reveal a killed server.
const DEFAULT_KEYS: [(&str, &str); 7] = [
    ("tickTime", "200"),
    ("initLimit", "100"),
    ("syncLimit", "50"),
    ("maxSessionTimeout", "40000"),
    ("peerFailureTimeoutMs", "5000"),
    ("diskStallThresholdMs", "10000"),
    ("clientThreads", "2"),
];

/// Returns the path of the server's executable.
pub fn executable() -> &'static str {
    env!("CARGO_BIN_EXE_keepright-under-test")
}

/// Returns a command for the server's executable.
pub fn keepright() -> Command {
    Command::new(executable())
}

/// Returns a command for the program that replays journals.
pub fn checker() -> Command {
    Command::new(keepright_test_support::program("check-server"))
}

/// Runs the program, and returns its stdout, its stderr and its exit code.
pub fn run(arguments: &[&str], input: &str) -> (String, String, i32) {
    let mut program = keepright();
    program.args(arguments).stdin(Stdio::piped());
    program.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running = program.spawn().unwrap();
    // A command that needs no input may have exited already.
    let _ = running.stdin.take().unwrap().write_all(input.as_bytes());
    let ended = running.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap().trim_end().to_owned();
    let code = ended.status.code().unwrap();
    (text(ended.stdout), text(ended.stderr), code)
}

/// Runs a shell command that must succeed, and returns its output.
pub fn shell(server: &Server, arguments: &[&str]) -> String {
    let host = format!("127.0.0.1:{}", server.port);
    let all = [&["shell", host.as_str()][..], arguments].concat();
    let (out, error, code) = run(&all, "");
    assert_eq!((error.as_str(), code), ("", 0), "{arguments:?}");
    out
}

/// Waits until `condition` holds.
#[track_caller]
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < LIMIT, "timed out waiting for: {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A process that is killed when this value is dropped.
pub struct Process(pub Child);

impl Process {
    pub fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.id().cast_signed()), signal).unwrap();
    }
}

impl Deref for Process {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for Process {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.kill();
        let _ = self.wait();
    }
}

/// A server process. Its directory has its data and the files `zoo.cfg` and `log`.
pub struct Server {
    /// This field is first, so that the process ends before its directory is removed.
    pub process: Process,
    pub dir: TempDir,
    pub port: u16,
    command: Command,
}

impl Server {
    /// Starts a standalone server. `more` is appended to its configuration.
    pub fn start(more: &str) -> Self {
        Self::start_in(tempfile::tempdir().unwrap(), more)
    }

    pub fn start_in(dir: TempDir, more: &str) -> Self {
        Self::start_by(keepright(), dir, more)
    }

    /// Starts a server with an open-file limit. `files` holds the arguments for `ulimit`.
    pub fn start_with_files(files: &str, more: &str) -> Self {
        let mut shell = Command::new("sh");
        shell.args([
            "-c",
            &format!("ulimit {files}; exec \"$@\""),
            "sh",
            executable(),
        ]);
        Self::start_by(shell, tempfile::tempdir().unwrap(), more)
    }

    pub fn start_by(program: Command, dir: TempDir, more: &str) -> Self {
        Self::start_at(free_port(), program, dir, more)
    }

    pub fn start_at(port: u16, program: Command, dir: TempDir, more: &str) -> Self {
        write_config(dir.path(), port, more);
        let mut server = Self::spawn(port, program, dir);
        server.wait_until(|server| server.connect().is_ok());
        // The HTTP ports open after the client port.
        for (key, name) in [
            ("admin.serverPort", "AdminServer"),
            ("metricsProvider.", "Prometheus"),
        ] {
            if more.contains(key) {
                server.wait_for_log(&format!("server={name}"));
            }
        }
        server
    }

    /// Starts a server with the existing `zoo.cfg` in `dir`, and does not wait for it.
    pub fn spawn(port: u16, mut program: Command, dir: TempDir) -> Self {
        program
            .args(["server", "--config"])
            .arg(dir.path().join("zoo.cfg"));
        Self::spawn_command(port, program, dir, None)
    }

    /// Runs a complete command line, which each restart repeats. `log` replaces the log file.
    pub fn spawn_command(
        port: u16,
        mut command: Command,
        dir: TempDir,
        log: Option<Stdio>,
    ) -> Self {
        let file = fs::File::options()
            .create(true)
            .append(true)
            .open(dir.path().join("log"));
        command.env_remove("RUST_LOG");
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(log.unwrap_or(file.unwrap().into()));
        let process = Process(command.spawn().unwrap());
        Self {
            process,
            dir,
            port,
            command,
        }
    }

    pub fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.port))?;
        stream.set_read_timeout(Some(LIMIT))?;
        Ok(stream)
    }

    #[track_caller]
    pub fn wait_until(&mut self, condition: impl Fn(&Self) -> bool) {
        eventually("a condition of the server", || {
            condition(self) || {
                assert!(self.is_running(), "the server has exited");
                false
            }
        });
    }

    /// Waits until the log contains `text`, and returns the log.
    #[track_caller]
    pub fn wait_for_log(&self, text: &str) -> String {
        eventually(text, || self.log().contains(text));
        self.log()
    }

    pub fn word(&self, word: &str) -> String {
        self.try_word(word).unwrap()
    }

    /// Sends a four-letter command. Fails if the server is at its connection limit.
    pub fn try_word(&self, word: &str) -> io::Result<String> {
        let mut stream = self.connect()?;
        stream.write_all(word.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    pub fn client(&mut self) -> Client {
        let mut client = None;
        eventually("a session", || {
            client = self.try_to_be_client().ok();
            client.is_some()
        });
        client.unwrap()
    }

    pub fn client_and_server(mut self) -> (Client, Self) {
        (self.client(), self)
    }

    /// Waits until the server serves, and connects. Fails if an election starts in between.
    pub fn try_to_be_client(&mut self) -> io::Result<Client> {
        let serves = |response: String| response.contains("Mode: ");
        self.wait_until(|server| server.try_word("srvr").is_ok_and(serves));
        Client::try_to_connect(self.connect()?)
    }

    pub fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).unwrap()
    }

    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    pub fn is_running(&mut self) -> bool {
        self.process.try_wait().unwrap().is_none()
    }

    pub fn wait_for_exit(&mut self) -> ExitStatus {
        eventually("the exit of the server", || !self.is_running());
        self.process.wait().unwrap()
    }

    /// Stops the server cleanly.
    pub fn stop(&mut self) {
        self.signal(Signal::SIGTERM);
        assert!(self.wait_for_exit().success());
    }

    pub fn kill(&mut self) {
        self.signal(Signal::SIGKILL);
        self.process.wait().unwrap();
    }

    /// Stops all threads of the server until it receives SIGCONT.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
        let pid = Pid::from_raw(self.process.id().cast_signed());
        waitpid(pid, Some(WaitPidFlag::WUNTRACED)).unwrap();
    }

    /// Starts a server that has exited, and does not wait for it.
    pub fn respawn(&mut self) {
        self.process = Process(self.command.spawn().unwrap());
    }

    /// Starts a server that has exited, and waits for its client port.
    pub fn start_again(&mut self) {
        self.respawn();
        self.wait_until(|server| server.connect().is_ok());
    }

    pub fn restart(&mut self, with: Signal) -> ExitStatus {
        self.signal(with);
        let status = self.wait_for_exit();
        self.start_again();
        status
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = fs::read_to_string(self.dir.path().join("log")).unwrap_or_default();
            println!("The log of the server at port {}:\n{log}", self.port);
        }
    }
}

fn write_config(dir: &Path, port: u16, more: &str) {
    let mut text = format!(
        "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\n",
        dir.display()
    );
    for (key, value) in DEFAULT_KEYS.iter().filter(|(key, _)| !more.contains(key)) {
        text += &format!("{key}={value}\n");
    }
    // Tests run in parallel, so they cannot use the default port of the AdminServer.
    if !more.contains("admin.") {
        text += "admin.enableServer=false\n";
    }
    fs::write(dir.join("zoo.cfg"), text + more).unwrap();
}

/// Returns a new data directory for the server `id`.
pub fn member_dir(id: impl ToString) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("myid"), id.to_string()).unwrap();
    dir
}

/// Returns a `server.N` line with free ports for the peers.
pub fn member_line(id: u64) -> String {
    format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port())
}

/// The servers of an ensemble, which starts with three.
pub struct Ensemble {
    pub servers: Vec<Server>,
    /// The `server.N` lines for [`Self::restart`].
    pub lines: String,
}

impl Ensemble {
    /// Starts the servers. `more` returns extra configuration for a server's id and directory.
    pub fn start(more: impl Fn(usize, &Path) -> String) -> Self {
        let lines: String = (1..=3).map(member_line).collect();
        Self::start_with(&lines, |id, dir| format!("{lines}{}", more(id, dir)))
    }

    /// Starts the servers. `all` returns each server's configuration, including the `server.N`
    /// lines. `lines` holds the `server.N` lines for [`Self::restart`].
    pub fn start_with(lines: &str, all: impl Fn(usize, &Path) -> String) -> Self {
        let start = |id: usize| {
            let dir = member_dir(id);
            let all = all(id, dir.path());
            Server::start_in(dir, &all)
        };
        Self {
            servers: (1..=3).map(start).collect(),
            lines: lines.to_owned(),
        }
    }

    /// Starts servers whose `server.N` lines include the client ports.
    pub fn start_with_client_ports() -> Self {
        Self::start_with_client_ports_and("")
    }

    /// Like [`Self::start_with_client_ports`], with `more` appended to each configuration.
    pub fn start_with_client_ports_and(more: &str) -> Self {
        Self::start_with_ids([1, 2, 3], more)
    }

    /// Like [`Self::start_with_client_ports_and`], with these server ids.
    pub fn start_with_ids(ids: [u64; 3], more: &str) -> Self {
        Self::start_by(keepright, ids, more)
    }

    /// Like [`Self::start_with_ids`], with the commands that `program` returns.
    pub fn start_by(program: impl Fn() -> Command, ids: [u64; 3], more: &str) -> Self {
        let members = ids.map(|id| (id, free_port()));
        let lines = members.map(|(id, port)| Self::line(id, port)).concat();
        let all = format!("{lines}{more}");
        let start = |(id, port)| Server::start_at(port, program(), member_dir(id), &all);
        Self {
            servers: members.map(start).into(),
            lines,
        }
    }

    /// Adds a line for a new server, and starts it. The files of the others do not change.
    pub fn add(&mut self, program: Command, id: u64, more: &str) {
        let port = free_port();
        self.lines += &Self::line(id, port);
        let all = format!("{}{more}", self.lines);
        self.servers
            .push(Server::start_at(port, program, member_dir(id), &all));
    }

    fn line(id: u64, client_port: u16) -> String {
        format!("{};127.0.0.1:{client_port}\n", member_line(id).trim_end())
    }

    /// Returns the server with this id, if the ids start at 1.
    pub fn server(&mut self, id: usize) -> &mut Server {
        &mut self.servers[id - 1]
    }

    /// Waits until all running servers serve and one of them leads. Returns its id.
    pub fn leader(&mut self) -> usize {
        let mut leader = None;
        eventually("a leader", || {
            leader = None;
            let all_serve = (1..).zip(&mut self.servers).all(|(id, server)| {
                let response = server.try_word("srvr").unwrap_or_default();
                leader = leader.or(response.contains("Mode: leader").then_some(id));
                response.contains("Mode: ") || !server.is_running()
            });
            all_serve && leader.is_some()
        });
        leader.unwrap()
    }

    /// Restarts one server with `more` as its extra configuration.
    pub fn restart(&mut self, id: usize, more: &str) {
        let server = &mut self.servers[id - 1];
        write_config(
            server.dir.path(),
            server.port,
            &format!("{}{more}", self.lines),
        );
        server.restart(Signal::SIGTERM);
    }

    pub fn all_serve(&mut self) {
        for server in &mut self.servers {
            server.wait_until(|server| server.word("srvr").contains("Mode: "));
        }
    }

    pub fn epoch(&self) -> String {
        let mntr = self.servers[0].word("mntr");
        let line = mntr.lines().find(|line| line.contains("current_epoch"));
        line.unwrap_or_default().to_owned()
    }
}
