//! How often servers call the operating system, as `perf` counts it. What it must never do: guess where there is no `perf`, or no right to
//! use it.

use super::ensemble::Ensemble;
use super::load::Load;
use std::error::Error;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const EVENTS: &str = "raw_syscalls:sys_enter,syscalls:sys_enter_fsync,syscalls:sys_enter_fdatasync";

/// Calls of all servers together, for 1,000 requests.
#[derive(Clone, Copy)]
pub struct Calls {
    pub all: f64,
    pub flushes: f64,
}

/// Counts them under a load; `None` if they cannot be counted here.
pub fn count(
    ensemble: &Ensemble,
    load: &Load,
    seconds: f64,
) -> Result<Option<Calls>, Box<dyn Error>> {
    let pids: Vec<String> = ensemble.pids().map(|pid| pid.to_string()).collect();
    let clients = ensemble.put_under(load)?;
    let mut perf = Command::new("perf");
    perf.args(["stat", "-x,", "-e", EVENTS, "-p", &pids.join(",")]);
    // It counts while this runs, and takes its time before and after.
    perf.args(["sh", "-c", &format!("echo; sleep {seconds}; echo")]);
    let counted = perf
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .ok()
        .and_then(|mut perf| {
            let marks = BufReader::new(perf.stdout.take()?).lines().take(2);
            let answered: Vec<u64> = marks.map(|_| clients.answered()).collect();
            let report = String::from_utf8(perf.wait_with_output().ok()?.stderr).ok()?;
            read(&report, answered.get(1)? - answered.first()?)
        });
    clients.stop()?;
    Ok(counted)
}

fn read(report: &str, requests: u64) -> Option<Calls> {
    let counts = report
        .lines()
        .filter_map(|line| line.split(',').next()?.parse::<f64>().ok());
    let mut counts = counts.map(|count| count * 1e3 / requests as f64);
    Some(Calls {
        all: counts.next()?,
        flushes: counts.next()? + counts.next()?,
    })
}
