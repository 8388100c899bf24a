//! `keepright bench`: measures the throughput and latency of an ensemble.

use crate::options::{Global, Hosts};
use anyhow::anyhow;
use hdrhistogram::Histogram;
use keepright_client::load::{LoadTest, Results, Workload};
use serde_json::{Value, json};
use std::io::{self, ErrorKind};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::timeout;

pub const HELP: &str = "\
HOSTS is a ZooKeeper connect string: HOST[:PORT],...[/CHROOT]. The command also works with Apache
ZooKeeper. Ctrl-C ends the measurement early.

Each client reads and writes its own ephemeral znode, so no data remains afterwards. The clients are
spread over the servers, and each reconnects to the next server if its connection breaks.

With --rate, the clients send requests on a fixed schedule, and latency counts from the time at
which a request was due. A server pause then shows in every request that it delayed.

By default, a server accepts 60 clients from one address (maxClientCnxns).

Exit codes:
  0  all requests succeeded
  1  a request was rejected or lost, or a client could not open a session

Examples:
  keepright bench one,two,three                          maximum write throughput
  keepright bench one,two,three --reads 90 --rate 5000   latency at a fixed rate
  keepright bench one --seconds 60 --json | jq .writes.p99_ms";

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    hosts: Hosts,
    /// The number of clients.
    #[arg(long, value_name = "N", default_value_t = 12, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// The number of requests that each client keeps in flight.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u16).range(1..), conflicts_with = "rate")]
    outstanding: u16,
    /// The percentage of requests that are reads. The others are writes.
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=100))]
    reads: u8,
    /// The size of each znode's data.
    #[arg(long, value_name = "BYTES", default_value_t = 100, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    size: u32,
    /// The duration of the measurement.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
    /// Send this many requests per second in total, without waiting for replies.
    #[arg(long, value_name = "REQUESTS", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// Make each write create a persistent znode. The znodes remain, so this is only for
    /// benchmarks.
    #[arg(long, hide = true)]
    creates: bool,
}

/// Runs the load test and prints the results.
pub fn run(options: &Options, global: &Global) -> anyhow::Result<ExitCode> {
    let connector = global.connector()?;
    let workload = Workload {
        clients: options.clients,
        outstanding: options.outstanding,
        read_percent: options.reads,
        pattern: if options.creates {
            keepright_client::load::Pattern::Creates
        } else {
            keepright_client::load::Pattern::Sets
        },
        data_bytes: options.size as usize,
        rate: options.rate,
    };
    let test =
        LoadTest::start(&workload, &options.hosts.or(global), &connector).map_err(|error| {
            let hint = match error.kind() {
                ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe => {
                    "; check the server's limit of clients per address (maxClientCnxns)"
                }
                _ => "",
            };
            anyhow!("cannot start all clients: {error}{hint}")
        })?;
    crate::runtime()?.block_on(wait(Duration::from_secs(options.seconds.into())))?;
    let results = test.stop()?;
    global.print(as_table(&results), as_json(&results));
    Ok(u8::from(results.rejected + results.lost > 0).into())
}

/// Waits until `duration` has passed, or until SIGINT or SIGTERM arrives.
async fn wait(duration: Duration) -> io::Result<()> {
    let _ = timeout(duration, crate::stop_signal()?).await;
    Ok(())
}

/// The latency quantiles in the table.
const QUANTILES: [(&str, f64); 4] = [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

fn millis(micros: u64) -> f64 {
    micros as f64 / 1000.0
}

fn per_second(latencies: &Histogram<u64>, results: &Results) -> f64 {
    latencies.len() as f64 / results.duration.as_secs_f64().max(f64::MIN_POSITIVE)
}

fn as_table(results: &Results) -> String {
    let mut text = format!("{:6} {:>10} ", "", "ops/s");
    for (name, _) in QUANTILES {
        text += &format!(" {name:>9}");
    }
    text += "  (ms)\n";
    for (name, latencies) in [("reads", &results.reads), ("writes", &results.writes)] {
        if latencies.is_empty() {
            continue;
        }
        text += &format!("{name:6} {:>10.0} ", per_second(latencies, results));
        for (_, quantile) in QUANTILES {
            text += &format!(" {:>9.2}", millis(latencies.value_at_quantile(quantile)));
        }
        text += "\n";
    }
    let pause = results.longest_pause.as_secs_f64();
    text += &format!("longest wait for a reply: {pause:.3} s");
    let rejected = results.rejected;
    let lost = results.lost;
    if rejected + lost > 0 {
        text += &format!("\nrejected: {rejected}, lost with a connection: {lost}");
    }
    if let Some(error) = &results.last_error {
        text += &format!("; last connection error: {error}");
    }
    text
}

fn as_json(results: &Results) -> Value {
    let summary = |latencies: &Histogram<u64>| {
        json!({
            "count": latencies.len(),
            "per_second": per_second(latencies, results).round(),
            "p50_ms": millis(latencies.value_at_quantile(0.5)),
            "p99_ms": millis(latencies.value_at_quantile(0.99)),
            "p999_ms": millis(latencies.value_at_quantile(0.999)),
            "max_ms": millis(latencies.max()),
        })
    };
    json!({
        "seconds": results.duration.as_secs_f64(),
        "reads": summary(&results.reads),
        "writes": summary(&results.writes),
        "rejected": results.rejected,
        "lost": results.lost,
        "longest_pause_ms": results.longest_pause.as_millis() as u64,
        "last_error": results.last_error,
    })
}
