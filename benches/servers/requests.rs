//! Measures the throughput and latency of an ensemble, and the cost of each request.
//!
//! Each program runs its own ensemble on this machine. A warm-up precedes the measurements, so that
//! a Java server runs compiled code.

use super::chart::{self, Group};
use super::ensemble::{Ensemble, Shape};
use super::load::Load;
use super::program::Program;
use super::rounds::Rounds;
use super::syscalls::{self, Syscalls};
use super::{Others, this_build};
use clap::Parser;
use std::error::Error;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The time for a load to reach a steady state.
const RAMP_UP: Duration = Duration::from_millis(300);
/// The default loads. Creates come last, because their znodes would slow down the other loads.
const LOADS: &str = "set:1x1,set:16x1,set:100x1,set:16x100,mix:16x100,get:1x1,get:16x1,get:100x1,get:16x100,create:16x100";
/// The loads of the warm-up.
const WARM_UP_LOADS: [&str; 3] = ["set:16x100", "mix:16x100", "mix:16x1"];

/// Measure the throughput, latency and cost of requests
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// Also measure etcd, which must be installed. Its reads are local, like those of the others
    #[arg(long, conflicts_with = "observers")]
    etcd: bool,
    /// Also measure a minimal server that only forwards and flushes requests. It shows the limit of
    /// this machine
    #[arg(long, conflicts_with = "observers")]
    bare: bool,
    /// Also measure this build with an ensemble key
    #[arg(long)]
    with_key: bool,
    /// Also measure this build with linearizable reads (readsThroughQuorum)
    #[arg(long)]
    quorum_reads: bool,
    /// Also measure this build with these numbers of client threads
    #[arg(long, value_delimiter = ',')]
    threads: Vec<u8>,
    /// The loads, as KIND:CLIENTSxIN_FLIGHT[:BYTES]. KIND is set, get, mix (90% gets), create or
    /// table (multis, ephemeral sequential creates, watches and listings). BYTES defaults to 100
    #[arg(long, value_delimiter = ',', default_value = LOADS)]
    loads: Vec<Load>,
    /// Repeat each load in an open loop, at half of the rate that the slowest ensemble has reached
    #[arg(long)]
    open_loop: bool,
    /// How often each ensemble is measured under each load
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The duration of each measurement
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// The duration of each ensemble's warm-up, in seconds
    #[arg(long, default_value_t = 30.0)]
    warm_up: f64,
    /// Draw the results into this SVG file. The path is relative to the repository root
    #[arg(long)]
    chart: Option<PathBuf>,
    #[command(flatten)]
    shape: Shape,
}

/// One measurement of one ensemble.
struct Sample {
    per_second: f64,
    /// The CPU time of all servers per request, in microseconds.
    cost: f64,
    /// The median latency in milliseconds.
    median: f64,
    p99: f64,
    /// The average resident memory of a server after the measurement.
    megabytes: f64,
}

fn measure(ensemble: &Ensemble, load: &Load, seconds: f64) -> Result<Sample, Box<dyn Error>> {
    let clients = ensemble.start_load(load)?;
    sleep(RAMP_UP);
    let before = clients.completed();
    let cpu_before = ensemble.cpu_time()?;
    let start = Instant::now();
    sleep(Duration::try_from_secs_f64(seconds)?);
    let after = clients.completed();
    let cpu_after = ensemble.cpu_time()?;
    let took = start.elapsed().as_secs_f64();
    let times = clients.stop()?;
    let requests = (after - before) as f64;
    let ms = |quantile| times.value_at_quantile(quantile) as f64 / 1e3;
    Ok(Sample {
        per_second: requests / took,
        cost: (cpu_after - cpu_before).as_secs_f64() * 1e6 / requests,
        median: ms(0.5),
        p99: ms(0.99),
        megabytes: ensemble.memory()? as f64 / 1e6 / ensemble.addresses().len() as f64,
    })
}

/// Runs a short version of the benchmark, as a test.
pub fn smoke_test() -> Result<(), Box<dyn Error>> {
    let short = "requests --bare --rounds 1 --seconds 0.2 --warm-up 0 --loads create:2x2";
    compare(&Options::parse_from(short.split(' ')))?;
    let table = "requests --tls --open-loop --rounds 1 --seconds 0.2 --warm-up 0 --loads table:2x9";
    compare(&Options::parse_from(table.split(' ')))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let Options {
        rounds,
        seconds,
        shape,
        ..
    } = *options;
    let mut programs = options.others.programs()?;
    programs.extend(options.with_key.then(|| this_build().with_key()));
    programs.extend((options.quorum_reads).then(|| this_build().with_quorum_reads()));
    let threads = options.threads.iter();
    programs.extend(threads.map(|threads| this_build().with_threads(*threads)));
    programs.extend(options.etcd.then(Program::etcd).transpose()?);
    programs.extend(options.bare.then(Program::bare).transpose()?);
    let ensembles = Ensemble::start_all(programs, shape)?;
    for load in WARM_UP_LOADS {
        let load = load.parse()?;
        let share = options.warm_up / WARM_UP_LOADS.len() as f64;
        Rounds::of(&ensembles, 1, |ensemble| measure(ensemble, &load, share))?;
    }
    println!("{shape}; medians (minimum to maximum) of {rounds} rounds of {seconds} s\n");
    println!(
        "| load | servers | requests/s | speedup of this build | median ms | p99 ms | CPU µs per request | fsyncs per 1,000 | system calls per 1,000 | MB |"
    );
    println!("{}|", "| --- ".repeat(10));
    let mut groups = Vec::new();
    let mut latencies = Vec::new();
    for load in &options.loads {
        // Counting slows down system calls, so it gets a separate round. That round also warms the
        // servers up for this load.
        let calls = Rounds::of(&ensembles, 1, |ensemble| {
            syscalls::count(ensemble, load, seconds / 2.0)
        })?;
        let samples = Rounds::of(&ensembles, rounds, |ensemble| {
            measure(ensemble, load, seconds)
        })?;
        for (index, ensemble) in ensembles.iter().enumerate() {
            let measurements = row(&samples, index, calls.samples(index)[0]);
            println!("| {load} | {} | {measurements} |", ensemble.name());
        }
        let bars =
            (0..ensembles.len()).map(|index| samples.summary(index, |sample| sample.per_second));
        if options.open_loop {
            let slowest = bars.clone().map(|bar| bar.median).fold(f64::MAX, f64::min);
            latencies.push(load.at_rate((slowest / 2.0) as u32));
        }
        groups.push(Group {
            name: load.to_string(),
            bars: bars.collect(),
        });
    }
    for load in latencies {
        compare_latency(&ensembles, &load, options)?;
    }
    if let Some(file) = &options.chart {
        let names: Vec<&str> = ensembles.iter().map(Ensemble::name).collect();
        std::fs::write(support::root().join(file), chart::draw(&names, &groups))?;
    }
    Ok(())
}

/// Prints the latencies under a load with a fixed rate.
fn compare_latency(all: &[Ensemble], load: &Load, options: &Options) -> Result<(), Box<dyn Error>> {
    let samples = Rounds::of(all, options.rounds, |it| measure(it, load, options.seconds))?;
    println!("\n| {load} | median ms | p99 ms | p99 of this build, relative |");
    println!("{}|", "| --- ".repeat(4));
    for (index, ensemble) in all.iter().enumerate() {
        println!(
            "| {} | {:.1} | {:.1} | {:.2} |",
            ensemble.name(),
            samples.summary(index, |sample| sample.median),
            samples.summary(index, |sample| sample.p99),
            samples.ratio(index, |sample| sample.p99),
        );
    }
    Ok(())
}

/// Formats the results of one ensemble as table cells.
fn row(samples: &Rounds<Sample>, index: usize, calls: Option<Syscalls>) -> String {
    let median = |metric| samples.summary(index, metric).median;
    let ratio =
        (index > 0).then(|| format!("{:.2}", samples.ratio(index, |sample| sample.per_second)));
    let calls = calls.map(|calls| format!("{:.0} | {:.0}", calls.flushes, calls.all));
    format!(
        "{} | {} | {:.2} | {:.2} | {:.1} | {} | {:.0}",
        samples.summary(index, |sample| sample.per_second),
        ratio.unwrap_or_default(),
        median(|sample| sample.median),
        median(|sample| sample.p99),
        median(|sample| sample.cost),
        calls.as_deref().unwrap_or("? | ?"),
        median(|sample| sample.megabytes),
    )
}
