//! How many requests an ensemble answers in a second, how long they take, and what each costs the servers.
//!
//! Each server that is compared has an ensemble of its own on this machine. What it must never do: measure a Java server before it is warm.

use super::calls::{self, Calls};
use super::chart::{self, Group};
use super::ensemble::{Ensemble, Shape};
use super::load::Load;
use super::program::Program;
use super::rounds::Rounds;
use super::{Others, this_build};
use clap::Parser;
use std::error::Error;
use std::path::PathBuf;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Until a load is even.
const BEGINNING: Duration = Duration::from_millis(300);
/// Creates are last: what they leave would slow the others down.
const LOADS: &str = "set:1x1,set:16x1,set:100x1,set:16x100,mix:16x100,get:1x1,get:16x1,get:100x1,get:16x100,create:16x100";
/// What servers are warmed up with.
const WARMING: [&str; 3] = ["set:16x100", "mix:16x100", "mix:16x1"];

/// How many requests ensembles answer, and what each costs
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// etcd as well, which must be installed; its reads ask no other server, like those of the others
    #[arg(long, conflicts_with = "observers")]
    etcd: bool,
    /// A server that only passes requests on and flushes them as well: it shows what this machine allows
    #[arg(long, conflicts_with = "observers")]
    bare: bool,
    /// This build with a key as well, by which the servers encrypt what they say to each other
    #[arg(long)]
    encrypted: bool,
    /// This build with so many threads for the connections as well
    #[arg(long, value_delimiter = ',')]
    threads: Vec<u8>,
    /// What clients do: set, get, mix (nine gets to one set) or create; clients times requests on the way; bytes, if not 100
    #[arg(long, value_delimiter = ',', default_value = LOADS)]
    loads: Vec<Load>,
    /// How often each ensemble has its turn under each load
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// How long a turn is measured
    #[arg(long, default_value_t = 2.0)]
    seconds: f64,
    /// How long each ensemble works before anything is measured, in seconds
    #[arg(long, default_value_t = 30.0)]
    warm_up: f64,
    /// Draws the result into this SVG file; its path begins at the top of the repository
    #[arg(long)]
    chart: Option<PathBuf>,
    #[command(flatten)]
    shape: Shape,
}

/// What was measured in a turn.
struct Turn {
    per_second: f64,
    /// What a request cost all servers together, in microseconds of processor time.
    cost: f64,
    /// How long requests took, in milliseconds.
    median: f64,
    p99: f64,
    /// The memory of a server afterwards.
    megabytes: f64,
}

fn measure(ensemble: &Ensemble, load: &Load, seconds: f64) -> Result<Turn, Box<dyn Error>> {
    let clients = ensemble.put_under(load)?;
    sleep(BEGINNING);
    let (before, cpu_before) = (clients.answered(), ensemble.processor_time()?);
    let begun = Instant::now();
    sleep(Duration::try_from_secs_f64(seconds)?);
    let (after, cpu_after) = (clients.answered(), ensemble.processor_time()?);
    let took = begun.elapsed().as_secs_f64();
    let times = clients.stop()?;
    let requests = (after - before) as f64;
    let ms = |quantile| times.value_at_quantile(quantile) as f64 / 1e3;
    Ok(Turn {
        per_second: requests / took,
        cost: (cpu_after - cpu_before).as_secs_f64() * 1e6 / requests,
        median: ms(0.5),
        p99: ms(0.99),
        megabytes: ensemble.memory()? as f64 / 1e6 / ensemble.addresses().len() as f64,
    })
}

/// A short run, to see that it works.
pub fn try_out() -> Result<(), Box<dyn Error>> {
    let short = "requests --bare --rounds 1 --seconds 0.2 --warm-up 0 --loads create:2x2";
    compare(&Options::parse_from(short.split(' ')))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let Options {
        rounds,
        seconds,
        shape,
        ..
    } = *options;
    let mut programs = options.others.programs()?;
    programs.extend(options.encrypted.then(|| this_build().encrypted()));
    let threads = options.threads.iter();
    programs.extend(threads.map(|threads| this_build().with_threads(*threads)));
    programs.extend(options.etcd.then(Program::etcd).transpose()?);
    programs.extend(options.bare.then(Program::bare).transpose()?);
    let ensembles = Ensemble::start_all(programs, shape)?;
    for load in WARMING {
        let (load, share) = (load.parse()?, options.warm_up / WARMING.len() as f64);
        Rounds::of(&ensembles, 1, |ensemble| measure(ensemble, &load, share))?;
    }
    println!("{shape}; medians (least to greatest) of {rounds} rounds of {seconds} s\n");
    println!(
        "| load | servers | requests/s | this build does so many times as many | median ms | p99 ms | µs of processor time | flushes of 1,000 | system calls of 1,000 | MB |"
    );
    println!("{}|", "| --- ".repeat(10));
    let mut groups = Vec::new();
    for load in &options.loads {
        // To be counted slows calls down. So that has a round of its own, in which the servers get used to this load.
        let calls = Rounds::of(&ensembles, 1, |ensemble| {
            calls::count(ensemble, load, seconds / 2.0)
        })?;
        let turns = Rounds::of(&ensembles, rounds, |ensemble| {
            measure(ensemble, load, seconds)
        })?;
        for (place, ensemble) in ensembles.iter().enumerate() {
            let figures = row(&turns, place, calls.turns(place)[0]);
            println!("| {load} | {} | {figures} |", ensemble.name());
        }
        let bars = (0..ensembles.len()).map(|place| turns.spread(place, |turn| turn.per_second));
        groups.push(Group {
            name: load.to_string(),
            bars: bars.collect(),
        });
    }
    if let Some(file) = &options.chart {
        let names: Vec<&str> = ensembles.iter().map(Ensemble::name).collect();
        std::fs::write(support::root().join(file), chart::draw(&names, &groups))?;
    }
    Ok(())
}

/// The figures of one ensemble.
fn row(turns: &Rounds<Turn>, place: usize, calls: Option<Calls>) -> String {
    let median = |figure| turns.spread(place, figure).median;
    let ratio = (place > 0).then(|| format!("{:.2}", turns.ratio(place, |turn| turn.per_second)));
    let calls = calls.map(|calls| format!("{:.0} | {:.0}", calls.flushes, calls.all));
    format!(
        "{} | {} | {:.2} | {:.2} | {:.1} | {} | {:.0}",
        turns.spread(place, |turn| turn.per_second),
        ratio.unwrap_or_default(),
        median(|turn| turn.median),
        median(|turn| turn.p99),
        median(|turn| turn.cost),
        calls.as_deref().unwrap_or("? | ?"),
        median(|turn| turn.megabytes),
    )
}
