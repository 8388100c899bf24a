//! Distributed search for `check run`: `--workers` on one machine, or `--hosts` on several.
//!
//! Only process 0 writes counterexample files. Child processes are killed if the search fails.

use super::checkpoint::CheckpointOptions;
use super::limits::SearchLimits;
use super::run::{self, Engine, Format, Results};
use super::select::Plan;
use crate::error::{Error, Result};
use clap::Args;
use console::errln;
use distributed::{Hosts, Member, connect};
use explore::output::{OutputFiles, OutputOptions};
use explore::run::{Run, interrupted};
use search::engine::Limits;
use search::intern::fingerprint;
use search::workers::{Failure, WorkerGroup};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Above this number of states, a search drops its parent links to save memory. If it then finds a
/// violation, it searches again to reconstruct the path.
const MAX_STATES_WITH_PARENTS: usize = 1 << 22;

/// The options that choose the engine and the worker processes.
#[derive(Args)]
pub struct WorkerOptions {
    /// The search engine
    #[arg(long, value_enum, default_value_t, conflicts_with_all = ["workers", "hosts", "checkpoint", "resume", "spill"])]
    engine: Engine,
    /// Search with N processes on this machine
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..), conflicts_with = "hosts")]
    workers: Option<u16>,
    /// Search with processes on several machines. Takes HOST:PORT,HOST:PORT or a file with one
    /// address per line. Start every process with the same options. The ports are not authenticated
    #[arg(long, value_name = "FILE", requires = "process")]
    hosts: Option<String>,
    /// The index of this process in --hosts, starting at 0
    #[arg(long, value_name = "I", requires = "hosts")]
    process: Option<usize>,
    #[command(flatten)]
    checkpoints: CheckpointOptions,
}

/// This process's membership in a group of workers.
struct JoinedGroup {
    member: &'static Member,
    /// The workers that this process has started.
    children: Vec<Child>,
}

impl WorkerOptions {
    /// Runs `plan`, together with the other worker processes if there are any.
    pub fn run(
        &self,
        plan: Plan,
        limits: &SearchLimits,
        output: &OutputOptions,
    ) -> Result<Results> {
        let planned: Vec<String> = plan.runs.iter().map(|run| run.command()).collect();
        let limits = Limits {
            checkpoint: self.checkpoints.config(&planned, self.processes()?)?,
            spill: self.checkpoints.spill_directory()?,
            ..self.limits(limits)
        };
        let group = self.join(&planned, limits)?;
        let workers = group
            .as_ref()
            .map(|group| group.member as &'static dyn WorkerGroup);
        let limits = Limits {
            workers,
            // Parent links double the traffic between workers, and most searches never need a path.
            max_states_with_parents: if workers.is_some() {
                0
            } else {
                MAX_STATES_WITH_PARENTS
            },
            ..limits
        };
        let no_files = OutputFiles::default();
        let is_first = self.process.is_none_or(|index| index == 0);
        let files = if is_first { &output.files } else { &no_files };
        let results = run::run_all(plan, self.engine, limits, Format::detailed(output), files)?;
        if let Some(group) = group {
            group.leave(&results.runs);
        }
        Ok(results)
    }

    /// Returns the number of worker processes.
    fn processes(&self) -> Result<usize> {
        let hosts = self.hosts.as_deref().map(parse).transpose()?;
        Ok(hosts.map_or(self.workers.unwrap_or(1).into(), |hosts| hosts.count()))
    }

    /// Returns the limits of this process. Local workers split the memory limit. They also split
    /// the cores, unless `--threads` is given.
    fn limits(&self, limits: &SearchLimits) -> Limits {
        let (all, workers) = (limits.get(), self.workers.unwrap_or(1));
        let share = all.threads.div_ceil(workers.into());
        Limits {
            threads: limits.basic.threads.unwrap_or(share),
            max_memory: all.max_memory.map(|bytes| bytes / u64::from(workers)),
            ..all
        }
    }

    /// Starts or waits for the other workers. Returns `None` for a single process without
    /// checkpoints.
    fn join(&self, planned: &[String], limits: Limits) -> Result<Option<JoinedGroup>> {
        let (hosts, index, mut children) = match (self.workers, &self.hosts) {
            (None, None) if self.checkpoints.directory().is_none() => return Ok(None),
            (None, None) => {
                let member = Box::leak(Box::new(Member::alone()));
                return Ok(Some(JoinedGroup {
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
        // Checkpointing and resuming add messages, so all workers must agree on these options too.
        let resumes = limits.checkpoint.map(|config| config.resume);
        let purpose = fingerprint(&(env!("CARGO_PKG_VERSION"), planned, resumes));
        let member = connect(&hosts, index, purpose, &mut || {
            check_running(&mut children).map_err(|error| error.to_string())
        });
        let member = match member {
            Ok(member) => Box::leak(Box::new(member)),
            Err(error) => {
                kill_all(&mut children);
                return Err(error.into());
            }
        };
        Ok(Some(JoinedGroup { member, children }))
    }
}

impl JoinedGroup {
    /// Waits for the other workers and prints the cost per state. If a search failed or this
    /// process was interrupted, aborts them instead.
    fn leave(mut self, runs: &[Run]) {
        let outcomes = || runs.iter().map(|run| &run.outcome);
        if let Some(failure) = outcomes().find_map(|outcome| outcome.failure.as_ref()) {
            return self.member.abort(failure);
        }
        if interrupted() {
            // The others may not have received the signal, and would start the next search.
            return self.member.abort(&Failure("it was interrupted".to_owned()));
        }
        if let Some(cost) = self.member.leave()
            && self.member.count() > 1
        {
            let states: usize = outcomes().map(|outcome| outcome.distinct).sum();
            let [sent, memory] =
                [cost.sent, cost.memory].map(|bytes| bytes as f64 / states.max(1) as f64);
            let count = self.member.count();
            errln!(
                "{count} processes sent {sent:.1} bytes and used {memory:.1} bytes of memory per state"
            );
            for child in &mut self.children {
                // The child has finished its work, so its exit status does not matter.
                let _ended = child.wait();
            }
        }
    }
}

impl Drop for JoinedGroup {
    fn drop(&mut self) {
        kill_all(&mut self.children);
    }
}

fn kill_all(children: &mut [Child]) {
    for child in children {
        // An error means that the child has already exited.
        let _killed = child.kill();
        let _ended = child.wait();
    }
}

/// Parses the value of `--hosts`: a list of addresses, or the path of a file.
fn parse(hosts: &str) -> Result<Hosts> {
    if hosts.contains(',') {
        Hosts::parse("--hosts", &hosts.replace(',', "\n"))
    } else {
        Hosts::read(Path::new(hosts))
    }
    .map_err(Error::from)
}

/// Returns `count` unused addresses on localhost.
fn free_ports(count: usize) -> Result<Vec<String>> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners: Vec<_> = listeners
        .collect::<Result<_, _>>()
        .map_err(Error::io("no free port on this machine"))?;
    let addresses = listeners.iter().map(TcpListener::local_addr);
    let addresses = addresses.map(|address| address.map(|address| address.to_string()));
    addresses
        .collect::<Result<_, _>>()
        .map_err(Error::io("no free port on this machine"))
}

/// The options that are not passed on unchanged to a child process.
const PER_PROCESS_OPTIONS: [&str; 3] = ["--workers", "--threads", "--max-memory"];

/// Starts worker `index` with the options and the limits of this process.
fn start(hosts: &[String], index: usize, limits: Limits) -> Result<Child> {
    let program =
        std::env::current_exe().map_err(Error::io("cannot find this program's executable"))?;
    let mut options = Vec::new();
    let mut given = std::env::args_os().skip(1);
    while let Some(option) = given.next() {
        let text = option.to_str().unwrap_or_default();
        match text.split_once('=') {
            None if PER_PROCESS_OPTIONS.contains(&text) => drop(given.next()),
            Some((name, _)) if PER_PROCESS_OPTIONS.contains(&name) => {}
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
        .map_err(Error::io(format!("cannot start process {index}")))
}

/// Fails if a child has exited before the search has started.
fn check_running(children: &mut [Child]) -> Result<()> {
    for (index, child) in (1..).zip(children) {
        if let Ok(Some(status)) = child.try_wait() {
            return Err(Error::usage(format!(
                "process {index} exited before it joined the search: {status}"
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::{Cli, Command};
    use clap::Parser as _;

    #[test]
    fn workers_share_the_memory() {
        let cli = Cli::parse_from("check run --workers 4 --max-memory 100".split(' '));
        let Some(Command::Run {
            workers, limits, ..
        }) = cli.command
        else {
            panic!("expected the run command");
        };
        assert_eq!(workers.limits(&limits).max_memory, Some(25 << 20));
    }
}
