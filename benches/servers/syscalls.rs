//! Counts the servers' system calls with `perf`.

use super::ensemble::Ensemble;
use super::load::Load;
use std::error::Error;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const EVENTS: &str = "raw_syscalls:sys_enter,syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync";

/// The system calls of all servers, per 1,000 requests.
#[derive(Clone, Copy)]
pub struct Syscalls {
    pub all: f64,
    pub flushes: f64,
}

/// Counts system calls under a load. Returns `None` if `perf` is missing or not permitted.
pub fn count(
    ensemble: &Ensemble,
    load: &Load,
    seconds: f64,
) -> Result<Option<Syscalls>, Box<dyn Error>> {
    let pids: Vec<String> = ensemble.pids().map(|pid| pid.to_string()).collect();
    let clients = ensemble.start_load(load)?;
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", EVENTS, "-p", &pids.join(",")]);
    // perf counts only while this command runs. The two lines mark that interval, because perf
    // itself takes time to start and to stop.
    perf.args(["sh", "-c", &format!("echo; sleep {seconds}; echo")]);
    let counted = perf
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .ok()
        .and_then(|mut perf| {
            let marks = BufReader::new(perf.stdout.take()?).lines().take(2);
            let completed: Vec<u64> = marks.map(|_| clients.completed()).collect();
            let report = String::from_utf8(perf.wait_with_output().ok()?.stderr).ok()?;
            read(&report, completed.get(1)? - completed.first()?)
        });
    clients.stop()?;
    Ok(counted)
}

fn read(report: &str, requests: u64) -> Option<Syscalls> {
    let counts = report
        .lines()
        .filter_map(|line| line.split(',').next()?.parse::<f64>().ok());
    let mut counts = counts.map(|count| count * 1e3 / requests as f64);
    Some(Syscalls {
        all: counts.next()?,
        flushes: counts.next()? + counts.next()?,
    })
}
