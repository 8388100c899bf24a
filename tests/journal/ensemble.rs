//! Starts real servers that write journals, and sends them writes and reconfigurations.

use client::Connection;
use client::requests::create;
use jute::{Reconfiguration, Request, Response};
use std::fs;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use support::free_port;
use tempfile::TempDir;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Server processes with the ids 1 and up. Dropping the ensemble kills them.
pub struct Ensemble {
    pub dir: TempDir,
    ports: Vec<u16>,
    /// The `server.N` line of each server.
    lines: Vec<String>,
    processes: Vec<Option<Child>>,
}

impl Ensemble {
    /// Starts three members. `more` is appended to their zoo.cfg.
    pub fn start(more: &str) -> Self {
        Self::with_non_members(3, 0, more)
    }

    /// Starts `members` servers, and `non_members` servers that know the members but are not listed
    /// in their configuration.
    pub fn with_non_members(members: usize, non_members: usize, more: &str) -> Self {
        let count = members + non_members;
        let dir = tempfile::tempdir().unwrap();
        let ports: Vec<u16> = (0..count).map(|_| free_port()).collect();
        let line = |(index, client): (usize, &u16)| {
            let server = index + 1;
            let peer = free_port();
            format!("server.{server}=127.0.0.1:{peer}:{peer};127.0.0.1:{client}")
        };
        let lines: Vec<String> = ports.iter().enumerate().map(line).collect();
        for (index, port) in ports.iter().enumerate() {
            let known = |at: &usize| *at < members || *at == index;
            let known: Vec<_> = (0..count).filter(known).map(|at| &*lines[at]).collect();
            let known = known.join("\n");
            let home = dir.path().join((index + 1).to_string());
            fs::create_dir(&home).unwrap();
            fs::write(home.join("myid"), (index + 1).to_string()).unwrap();
            let text = format!(
                "tickTime=200\ninitLimit=10\nsyncLimit=5\ndataDir={}\nclientPort={port}\nadmin.enableServer=false\n\
                 clientPortAddress=127.0.0.1\n{known}\n{more}",
                home.display()
            );
            fs::write(home.join("zoo.cfg"), text).unwrap();
        }
        let mut ensemble = Self {
            dir,
            ports,
            lines,
            processes: (0..count).map(|_| None).collect(),
        };
        for server in 1..=count {
            ensemble.restart(server);
        }
        ensemble
    }

    /// Returns the journal directory of a server.
    pub fn journal(&self, server: usize) -> PathBuf {
        self.dir.path().join(server.to_string()).join("journal")
    }

    pub fn restart(&mut self, server: usize) {
        let home = self.dir.path().join(server.to_string());
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(home.join("log"))
            .unwrap();
        let process = Command::new(support::program("keepright"))
            .arg("server")
            .arg("--config")
            .arg(home.join("zoo.cfg"))
            .arg("--journal")
            .arg(self.journal(server))
            .env_remove("RUST_LOG")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap();
        self.processes[server - 1] = Some(process);
    }

    /// Kills a server with SIGKILL.
    pub fn kill(&mut self, server: usize) {
        let mut process = self.processes[server - 1].take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Sends a four-letter command to a server and returns its response.
    pub fn command(&self, server: usize, command: &str) -> String {
        self.try_command(server, command).unwrap()
    }

    fn connect(&self, server: usize) -> io::Result<TcpStream> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.ports[server - 1]))?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        Ok(stream)
    }

    fn open_session(&self, server: usize) -> Connection {
        self.connect(server).and_then(Connection::open).unwrap()
    }

    fn try_command(&self, server: usize, command: &str) -> io::Result<String> {
        let mut stream = self.connect(server)?;
        stream.write_all(command.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        Ok(response)
    }

    /// Returns the servers that serve clients, with their modes.
    fn modes(&self) -> Vec<(usize, String)> {
        let all = 1..=self.processes.len();
        let running = all.filter(|server| self.processes[server - 1].is_some());
        let mode = |server: usize| {
            let response = self.try_command(server, "srvr").ok()?;
            let mode = response
                .lines()
                .find_map(|line| line.strip_prefix("Mode: "))?;
            Some((server, mode.to_owned()))
        };
        running.filter_map(mode).collect()
    }

    /// Waits until `count` servers serve clients and one of them leads. Returns the leader.
    pub fn wait_for(&self, count: usize) -> usize {
        let start = Instant::now();
        loop {
            let modes = self.modes();
            let leader = modes.iter().find(|(_, mode)| mode == "leader");
            if let Some((leader, _)) = leader.filter(|_| modes.len() == count) {
                return *leader;
            }
            assert!(start.elapsed() < TIMEOUT, "{modes:?}\n{}", self.logs());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the logs of all servers.
    fn logs(&self) -> String {
        let log = |server: usize| {
            let path = self.dir.path().join(server.to_string()).join("log");
            format!("{server}:\n{}", fs::read_to_string(path).unwrap())
        };
        (1..=self.processes.len()).map(log).collect()
    }

    /// Creates `count` znodes through a server, with up to 16 requests in flight.
    pub fn write(&self, server: usize, prefix: &str, count: usize) {
        let mut client = self.open_session(server);
        let paths = (0..count).map(|i| format!("/{prefix}-{i}"));
        let request = |path: String| create(path.clone(), path.into_bytes());
        let requests: Vec<_> = paths.map(request).collect();
        for batch in requests.chunks(16) {
            client.call_batch(batch).unwrap();
        }
    }

    /// Sends a reconfiguration to a server and returns the new membership.
    pub fn reconfigure(&self, server: usize, joining: &[usize], leaving: &str) -> String {
        let mut client = self.open_session(server);
        let superuser = Request::Auth {
            scheme: "digest".to_owned(),
            auth: b"super:test".to_vec().into(),
        };
        let lines: Vec<_> = joining.iter().map(|id| &*self.lines[id - 1]).collect();
        let request = Request::Reconfig(Reconfiguration {
            joining: lines.join(","),
            leaving: leaving.to_owned(),
            members: String::new(),
            version: -1,
        });
        assert_eq!(client.call(&superuser).unwrap().result, Ok(Response::Empty));
        match client.call(&request).unwrap().result {
            Ok(Response::Data(data, _)) => String::from_utf8(data.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        }
    }

    /// Stops every server cleanly.
    pub fn stop(&mut self) {
        for mut process in self.processes.iter_mut().filter_map(Option::take) {
            support::send_signal(process.id(), "SIGTERM").unwrap();
            assert!(process.wait().unwrap().success());
        }
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for process in self.processes.iter_mut().flatten() {
            // The process may have exited already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}
