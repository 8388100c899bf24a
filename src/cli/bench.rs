//! `keepright bench`: how much an ensemble does, and how long its answers take.

use super::hosts::Hosts;
use super::tls::TlsOptions;
use client::load::{Figures, Plan, Running, Target};
use console::{errln, outln};
use hdrhistogram::Histogram;
use serde_json::{Value, json};
use std::io::{self, ErrorKind};
use std::process::ExitCode;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

pub const HELP: &str = "\
HOSTS is a connect string, as for any client: HOST[:PORT],...[/PATH]. ZooKeeper is measured as well.

Each client has a session and an ephemeral znode of its own, and reads and writes that; nothing
stays.
Clients are spread over the servers, and go to the next one when theirs has gone. With --rate the
requests do not wait for answers, and times count from when a request was due: so a pause of the
servers shows in all requests that it has held up. Control-C ends the measurement sooner.

A server takes 60 clients from one address, unless its maxClientCnxns says otherwise.

Exit codes:
  0  every request was done
  1  some were refused or lost, or there is no session
  3  the output cannot be written
  64 the command is wrong

Examples:
  keepright bench one,two,three                          as many writes as the ensemble takes
  keepright bench one,two,three --reads 90 --rate 5000   how long answers take at that rate
  keepright bench one --seconds 60 --json | jq .writes.p99_ms";

#[derive(clap::Args)]
pub struct Options {
    /// The servers.
    #[arg(default_value_t)]
    hosts: Hosts,
    /// How many clients.
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// Requests that each client has on the way.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..), conflicts_with = "rate")]
    outstanding: u16,
    /// How many requests in a hundred are reads; the others are writes.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=100))]
    reads: u8,
    /// The data of a znode, in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    size: u32,
    /// How long it is measured.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Requests a second, of all clients together, whether answers come or not.
    #[arg(long, value_name = "REQUESTS", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    tls: TlsOptions,
}

/// Measures, and prints what it came to.
pub fn run(options: &Options) -> ExitCode {
    match measure(options) {
        Err(problem) => {
            errln!("{problem}");
            ExitCode::FAILURE
        }
        Ok(figures) => {
            match options.json {
                true => outln!("{}", as_json(&figures)),
                false => outln!("{}", as_table(&figures)),
            }
            match figures.refused + figures.lost {
                0 => ExitCode::SUCCESS,
                _ => ExitCode::FAILURE,
            }
        }
    }
}

fn measure(options: &Options) -> Result<Figures, String> {
    let dialer = options.tls.dialer()?;
    let refused = |error: io::Error| format!("the operating system refuses: {error}");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(refused)?;
    let hosts = options.hosts.clone();
    let target = Target::new(hosts.places, hosts.root, dialer).map_err(refused)?;
    let plan = Plan {
        clients: options.clients,
        outstanding: options.outstanding,
        reads: options.reads,
        creates: false,
        size: options.size as usize,
        rate: options.rate,
    };
    let running = plan.start(&target);
    let running = running.map_err(|error| {
        let problem = format!("not every client gets a session: {error}");
        match error.kind() {
            ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe => {
                problem + "; does the server take so many from one address (maxClientCnxns)?"
            }
            _ => problem,
        }
    })?;
    let duration = Duration::from_secs(options.seconds.into());
    runtime.block_on(wait(duration)).map_err(refused)?;
    Running::stop(running).map_err(|error| error.to_string())
}

/// Waits so long, or until somebody has seen enough.
async fn wait(duration: Duration) -> io::Result<()> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! {
        () = sleep(duration) => {}
        _ = interrupt.recv() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}

/// The parts of the requests that are answered sooner than the times that are shown.
const QUANTILES: [(&str, f64); 3] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)];

fn millis(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

fn per_second(times: &Histogram<u64>, figures: &Figures) -> f64 {
    times.len() as f64 / figures.took.as_secs_f64().max(f64::MIN_POSITIVE)
}

fn as_table(figures: &Figures) -> String {
    let mut text = format!("{:6} {:>10} ", "", "ops/s");
    for (name, _) in QUANTILES {
        text += &format!(" {name:>9}");
    }
    text += &format!(" {:>9}  (ms)\n", "max");
    for (name, times) in [("reads", &figures.reads), ("writes", &figures.writes)] {
        if times.is_empty() {
            continue;
        }
        text += &format!("{name:6} {:>10.0} ", per_second(times, figures));
        for (_, part) in QUANTILES {
            text += &format!(" {:>9.2}", millis(times.value_at_quantile(part)));
        }
        text += &format!(" {:>9.2}\n", millis(times.max()));
    }
    let pause = figures.longest_pause.as_secs_f64();
    text += &format!("longest time without an answer: {pause:.3} s");
    let (refused, lost) = (figures.refused, figures.lost);
    if refused + lost > 0 {
        text += &format!("\nrefused: {refused}, lost with a connection: {lost}");
    }
    if let Some(problem) = &figures.problem {
        text += &format!("; the last reason: {problem}");
    }
    text
}

fn as_json(figures: &Figures) -> Value {
    let of = |times: &Histogram<u64>| {
        json!({
            "count": times.len(),
            "per_second": per_second(times, figures).round(),
            "p50_ms": millis(times.value_at_quantile(0.5)),
            "p99_ms": millis(times.value_at_quantile(0.99)),
            "p999_ms": millis(times.value_at_quantile(0.999)),
            "max_ms": millis(times.max()),
        })
    };
    json!({
        "seconds": figures.took.as_secs_f64(),
        "reads": of(&figures.reads),
        "writes": of(&figures.writes),
        "refused": figures.refused,
        "lost": figures.lost,
        "longest_pause_ms": figures.longest_pause.as_millis() as u64,
        "problem": figures.problem,
    })
}
