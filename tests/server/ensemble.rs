//! A test harness for an ensemble of three server processes.

use super::{PROGRAM, Server};
use nix::sys::signal::Signal;
use std::fs;
use std::path::Path;
use std::process::Command;
use support::free_port;

/// Three running servers.
pub struct Ensemble {
    pub servers: Vec<Server>,
    /// The `server.N` lines for [`Self::restart`].
    pub lines: String,
}

impl Ensemble {
    /// Starts the servers. `more` returns extra configuration for a server's id and directory.
    pub fn start(more: impl Fn(usize, &Path) -> String) -> Self {
        let line = |id: usize| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port());
        let lines: String = (1..=3).map(line).collect();
        Self::start_with(&lines, |id, dir| format!("{lines}{}", more(id, dir)))
    }

    /// Starts the servers. `all` returns each server's configuration, including the `server.N`
    /// lines. `lines` holds the `server.N` lines for [`Self::restart`].
    pub fn start_with(lines: &str, all: impl Fn(usize, &Path) -> String) -> Self {
        let start = |id: usize| {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("myid"), id.to_string()).unwrap();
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
        let clients: Vec<u16> = (0..3).map(|_| free_port()).collect();
        let line = |(id, client): (u64, &u16)| {
            let [peer, election] = [free_port(), free_port()];
            format!("server.{id}=127.0.0.1:{peer}:{election};127.0.0.1:{client}\n")
        };
        let lines: String = ids.into_iter().zip(&clients).map(line).collect();
        let all = format!("{lines}{more}");
        let start = |(id, client): (u64, &u16)| {
            let dir = tempfile::tempdir().unwrap();
            fs::write(dir.path().join("myid"), id.to_string()).unwrap();
            Server::start_at(*client, Command::new(PROGRAM), dir, &all)
        };
        Self {
            servers: ids.into_iter().zip(&clients).map(start).collect(),
            lines,
        }
    }

    /// Restarts one server with `more` as its extra configuration.
    pub fn restart(&mut self, id: usize, more: &str) {
        let server = &mut self.servers[id - 1];
        let dir = server.dir.path();
        let port = server.port;
        let lines = &self.lines;
        let text = format!(
            "tickTime=200\ndataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n{lines}{more}",
            dir.display(),
        );
        fs::write(dir.join("zoo.cfg"), text).unwrap();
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
