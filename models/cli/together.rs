//! `check run --workers` and `--hosts`: one search by several processes.
//!
//! What it must never do: leave processes behind, or let two of them write one file.

use super::how::How;
use super::kept::Kept;
use super::run::Engine;
use clap::Args;
use console::errln;
use distributed::{Hosts, Member, connect};
use explore::run::Run;
use search::engine::Limits;
use search::intern::fingerprint;
use search::workers::WorkerGroup as _;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Who searches.
#[derive(Args)]
pub struct Together {
    /// Which engine searches
    #[arg(long, value_enum, default_value_t, conflicts_with_all = ["workers", "hosts", "keep", "resume", "spill"])]
    pub engine: Engine,
    /// Search with so many processes on this machine
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..), conflicts_with = "hosts")]
    workers: Option<u16>,
    /// Search with processes on several machines, each started with the same options: their addresses as HOST:PORT,HOST:PORT, or a file with one
    /// in each line. Whoever can reach these ports can disturb the search
    #[arg(long, value_name = "FILE", requires = "process")]
    hosts: Option<String>,
    /// The number of this process among the hosts, from 0
    #[arg(long, value_name = "I", requires = "hosts")]
    process: Option<usize>,
    #[command(flatten)]
    pub kept: Kept,
}

/// The processes, while they search.
pub struct Joined {
    pub member: &'static Member,
    /// Those that this one has started.
    children: Vec<Child>,
}

impl Together {
    /// Whether this process is the one that writes files.
    pub fn writes(&self) -> bool {
        self.process.is_none_or(|index| index == 0)
    }

    /// How many processes search.
    pub fn processes(&self) -> Result<usize, String> {
        let hosts = self.hosts.as_deref().map(parse).transpose()?;
        Ok(hosts.map_or(self.workers.unwrap_or(1).into(), |hosts| hosts.count()))
    }

    /// The limits of this process. Those that one command starts share its memory, and the cores unless it says how many threads each has.
    pub fn limits(&self, how: &How) -> Limits {
        let (all, workers) = (how.limits(), self.workers.unwrap_or(1));
        let share = all.threads.div_ceil(workers.into());
        Limits {
            threads: how.pace.threads.unwrap_or(share),
            max_memory: all.max_memory.map(|bytes| bytes / u64::from(workers)),
            ..all
        }
    }

    /// Starts the others, or waits for them, to search what is planned. `None` if this process searches alone.
    pub fn join(&self, planned: &[String], limits: Limits) -> Result<Option<Joined>, String> {
        let (hosts, index, mut children) = match (self.workers, &self.hosts) {
            (None, None) if self.kept.directory().is_none() => return Ok(None),
            (None, None) => {
                let member = Box::leak(Box::new(
                    Member::alone().map_err(|error| error.to_string())?,
                ));
                return Ok(Some(Joined {
                    member,
                    children: Vec::new(),
                }));
            }
            (Some(workers), _) => {
                let hosts = free_ports(workers.into())?;
                let children = (1..usize::from(workers)).map(|index| start(&hosts, index, limits));
                let children = children.collect::<Result<_, _>>()?;
                (Hosts::new(hosts), 0, children)
            }
            (None, Some(hosts)) => (parse(hosts)?, self.process.unwrap_or_default(), Vec::new()),
        };
        // Who keeps a search, or goes on with one, has more to say to the others.
        let resumes = limits.keep.map(|keep| keep.resume);
        let purpose = fingerprint(&(env!("CARGO_PKG_VERSION"), planned, resumes));
        let member = connect(&hosts, index, purpose, &mut || are_alive(&mut children));
        let member = match member {
            Ok(member) => Box::leak(Box::new(member)),
            Err(error) => {
                end(&mut children);
                return Err(error.to_string());
            }
        };
        Ok(Some(Joined { member, children }))
    }
}

impl Joined {
    /// Waits for the others, and says what the runs have cost; or tells the others what has failed.
    pub fn leave(mut self, runs: &[Run]) {
        let outcomes = || runs.iter().map(|run| &run.outcome);
        if let Some(failure) = outcomes().find_map(|outcome| outcome.failure.as_ref()) {
            return self.member.abort(failure);
        }
        if let Some(cost) = self.member.leave()
            && self.member.count() > 1
        {
            let states: usize = outcomes().map(|outcome| outcome.distinct).sum();
            let [sent, memory] =
                [cost.sent, cost.memory].map(|bytes| bytes as f64 / states.max(1) as f64);
            let count = self.member.count();
            errln!(
                "{count} processes have sent each other {sent:.1} bytes for each state, and taken {memory:.1} of memory"
            );
            for child in &mut self.children {
                // It has nothing left to do; how it ends changes nothing.
                let _ended = child.wait();
            }
        }
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        end(&mut self.children);
    }
}

fn end(children: &mut [Child]) {
    for child in children {
        // An error says that it has ended already.
        let _killed = child.kill();
        let _ended = child.wait();
    }
}

/// Addresses, or a file with them.
fn parse(hosts: &str) -> Result<Hosts, String> {
    match hosts.contains(',') {
        true => Hosts::parse("--hosts", &hosts.replace(',', "\n")),
        false => Hosts::read(Path::new(hosts)),
    }
    .map_err(|error| error.to_string())
}

/// Addresses on this machine that nobody uses.
fn free_ports(count: usize) -> Result<Vec<String>, String> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners: Vec<_> = listeners
        .collect::<Result<_, _>>()
        .map_err(|error| format!("no free port on this machine: {error}"))?;
    let addresses = listeners.iter().map(TcpListener::local_addr);
    let addresses = addresses.map(|address| address.map(|address| address.to_string()));
    addresses
        .collect::<Result<_, _>>()
        .map_err(|error| format!("no free port on this machine: {error}"))
}

/// The options that those who are started get otherwise, or not at all.
const SHARED_OUT: [&str; 3] = ["--workers", "--threads", "--max-memory"];

/// Starts another process with the options and the limits of this one.
fn start(hosts: &[String], index: usize, limits: Limits) -> Result<Child, String> {
    let program =
        std::env::current_exe().map_err(|error| format!("this program is gone: {error}"))?;
    let mut options = Vec::new();
    let mut given = std::env::args_os().skip(1);
    while let Some(option) = given.next() {
        let text = option.to_str().unwrap_or_default();
        match text.split_once('=') {
            None if SHARED_OUT.contains(&text) => drop(given.next()),
            Some((name, _)) if SHARED_OUT.contains(&name) => {}
            _ => options.push(option),
        }
    }
    let megabytes = limits.max_memory.map(|bytes| bytes.div_ceil(1 << 20));
    Command::new(program)
        .args(options)
        .args(["--hosts", &hosts.join(","), "--process", &index.to_string()])
        .args(["--threads", &limits.threads.to_string()])
        .args(megabytes.map(|megabytes| format!("--max-memory={megabytes}")))
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| format!("process {index} cannot be started: {error}"))
}

/// An error if one has ended before the search began.
fn are_alive(children: &mut [Child]) -> Result<(), String> {
    for (index, child) in (1..).zip(children) {
        if let Ok(Some(status)) = child.try_wait() {
            return Err(format!(
                "process {index} has ended before it could take part: {status}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::cli::{Cli, Command};
    use clap::Parser as _;

    #[test]
    fn workers_share_the_memory() {
        let cli = Cli::parse_from("check run --workers 4 --max-memory 100".split(' '));
        let Some(Command::Run { together, how, .. }) = cli.command else {
            panic!("it is a run");
        };
        assert_eq!(together.limits(&how).max_memory, Some(25 << 20));
    }
}
