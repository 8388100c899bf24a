//! Distributed search for `check run`: `--workers` on one machine, or `--hosts` on several.
//!
//! Only process 0 writes counterexample files. Child processes are killed if the search fails.

use super::WorkerOptions;
use crate::error::{Error, Result};
use crate::limits::SearchLimits;
use crate::run::{self, Format, Results};
use crate::select::Plan;
use keepright_engine::explore::output::{OutputFiles, OutputOptions};
use keepright_engine::explore::run::{Run, interrupted};
use keepright_engine::search::distributed::{self, Hosts, Member, connect};
use keepright_engine::search::engine::Limits;
use keepright_engine::search::intern::fingerprint;
use keepright_engine::search::workers::{Failure, WorkerGroup};
use keepright_platform::errln;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// This process's membership in a group of workers.
struct JoinedGroup {
    member: &'static Member,
    children: Children,
}

/// The workers that this process has started. Dropping them kills those that still run.
#[derive(Default)]
struct Children(Vec<Child>);

impl WorkerOptions {
    /// Runs `plan` together with the other worker processes.
    pub(super) fn run_distributed(
        &self,
        plan: Plan,
        limits: &SearchLimits,
        output: &OutputOptions,
    ) -> Result<Results> {
        let planned: Vec<String> = plan.runs.iter().map(|run| run.command()).collect();
        let hosts = self.hosts.as_deref().map(parse).transpose()?;
        let local_workers = self.workers.unwrap_or(1).into();
        let processes = hosts.as_ref().map_or(local_workers, Hosts::count);
        let mut limits = Limits {
            checkpoint: self.checkpoints.config(&planned, processes)?,
            // Parent links double the traffic between workers, and most searches never need a path.
            max_states_with_parents: 0,
            ..self.limits(limits)
        };
        let group = self.join(hosts, &planned, limits)?;
        limits.workers = Some(group.member);
        let no_files = OutputFiles::default();
        let is_first = self.process.is_none_or(|index| index == 0);
        let files = if is_first { &output.files } else { &no_files };
        let results = run::run_all(plan, self.engine, limits, Format::detailed(output), files)?;
        group.leave(&results.runs);
        Ok(results)
    }

    /// Returns the limits of this process. Local workers split the memory limit. They also split
    /// the cores, unless `--threads` is given.
    fn limits(&self, limits: &SearchLimits) -> Limits {
        let all = limits.get();
        let workers = self.workers.unwrap_or(1);
        let share = all.threads.div_ceil(workers.into());
        Limits {
            threads: limits.basic.threads.unwrap_or(share),
            max_memory: all.max_memory.map(|bytes| bytes / u64::from(workers)),
            ..all
        }
    }

    /// Starts or waits for the other workers.
    fn join(
        &self,
        hosts: Option<Hosts>,
        planned: &[String],
        limits: Limits,
    ) -> Result<JoinedGroup> {
        let mut children = Children::default();
        let hosts = if let Some(hosts) = hosts {
            hosts
        } else {
            let workers = self.workers.unwrap_or(1);
            let local = free_ports(workers).map_err(Error::io("no free port on this machine"))?;
            for index in 1..workers {
                children.0.push(start(&local, index, limits)?);
            }
            Hosts::new(local)
        };
        // Checkpointing and resuming add messages, so all workers must agree on these options too.
        let resumes = limits.checkpoint.map(|config| config.resume);
        let purpose = fingerprint(&(env!("CARGO_PKG_VERSION"), planned, resumes));
        let index = self.process.unwrap_or_default();
        let member = connect(&hosts, index, purpose, &mut || children.check_running())?;
        let member = Box::leak(Box::new(member));
        Ok(JoinedGroup { member, children })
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
            for child in &mut self.children.0 {
                // The child has finished its work, so its exit status does not matter.
                let _ended = child.wait();
            }
        }
    }
}

impl Children {
    /// Fails if a child has exited before the search has started.
    fn check_running(&mut self) -> Result<(), distributed::Error> {
        for (index, child) in (1..).zip(&mut self.0) {
            if let Ok(Some(status)) = child.try_wait() {
                return Err(distributed::Error::Exited(index, status));
            }
        }
        Ok(())
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // An error means that the child has already exited.
            let _killed = child.kill();
            let _ended = child.wait();
        }
    }
}

/// Parses the value of `--hosts`: a list of addresses, or the path of a file.
fn parse(hosts: &str) -> Result<Hosts, distributed::Error> {
    if hosts.contains(',') {
        Hosts::parse("--hosts", &hosts.replace(',', "\n"))
    } else {
        Hosts::read(Path::new(hosts))
    }
}

/// Returns `count` unused addresses on localhost.
fn free_ports(count: u16) -> io::Result<Vec<String>> {
    // All listeners stay open until the end, so that their ports differ.
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let listeners = listeners.collect::<io::Result<Vec<_>>>()?;
    let address = |listener: &TcpListener| Ok(listener.local_addr()?.to_string());
    listeners.iter().map(address).collect()
}

/// The options that are not passed on unchanged to a child process.
const PER_PROCESS_OPTIONS: [&str; 3] = ["--workers", "--threads", "--max-memory"];

/// Starts worker `index` with the options and the limits of this process.
fn start(hosts: &[String], index: u16, limits: Limits) -> Result<Child> {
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
