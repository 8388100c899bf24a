//! How many writes an ensemble of three servers takes in a second, and what each costs them.
//!
//! Each server that is compared has an ensemble of its own on this machine, and they take turns under the same load, for some rounds; what is
//! compared is always of one round, since a machine is not equally fast all the time.

use super::ensemble::Ensemble;
use super::load::Load;
use super::{Others, this_build};
use clap::Parser;
use std::error::Error;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

/// How many writes ensembles of three servers take, and what each costs
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// This build with a key as well, by which the servers encrypt what they say to each other
    #[arg(long)]
    encrypted: bool,
    /// How often each ensemble has its turn
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// How long a turn is measured
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Where the servers speak with each other: at an address of this machine beside 127.0.0.1 the datagrams are as small as in a network
    #[arg(long, default_value_t = Ipv4Addr::LOCALHOST)]
    peers_at: Ipv4Addr,
    #[command(flatten)]
    load: Load,
}

/// What was measured in a turn.
struct Turn {
    writes_per_second: f64,
    /// What a write cost all three servers together, in microseconds of processor time.
    cost: f64,
    /// How long writes took, in milliseconds.
    median: f64,
    p99: f64,
}

fn measure(ensemble: &Ensemble, load: &Load, seconds: f64) -> Result<Turn, Box<dyn Error>> {
    let running = load.start(&ensemble.addresses())?;
    // Until the load is even.
    std::thread::sleep(Duration::from_millis(500));
    let (before, cpu_before) = (running.answered(), ensemble.processor_time()?);
    let begun = Instant::now();
    std::thread::sleep(Duration::from_secs_f64(seconds));
    let (after, cpu_after) = (running.answered(), ensemble.processor_time()?);
    let took = begun.elapsed().as_secs_f64();
    let figures = running.stop()?;
    if figures.refused + figures.lost > 0 {
        return Err(format!(
            "{}: requests were not done: {:?}",
            ensemble.name(),
            figures.problem
        )
        .into());
    }
    let writes = (after - before) as f64;
    if writes == 0.0 {
        return Err(format!("{}: no write was acknowledged", ensemble.name()).into());
    }
    let ms = |quantile| figures.writes.value_at_quantile(quantile) as f64 / 1e3;
    Ok(Turn {
        median: ms(0.5),
        p99: ms(0.99),
        writes_per_second: writes / took,
        cost: (cpu_after - cpu_before).as_secs_f64() * 1e6 / writes,
    })
}

/// The median of some values, and from where to where they reach.
pub fn spread(values: impl Iterator<Item = f64>, digits: usize) -> String {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let (below, above) = (values[(values.len() - 1) / 2], values[values.len() / 2]);
    let (median, min, max) = ((below + above) / 2.0, values[0], values[values.len() - 1]);
    format!("{median:.digits$} ({min:.digits$} to {max:.digits$})")
}

/// A short run, to see that it works.
pub fn try_out() -> Result<(), Box<dyn Error>> {
    compare(&Options::parse_from([
        "writes",
        "--rounds",
        "1",
        "--seconds",
        "0.2",
    ]))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let (rounds, seconds) = (usize::from(options.rounds), options.seconds);
    let mut programs = options.others.programs()?;
    programs.extend(options.encrypted.then(|| this_build().encrypted()));
    let ensembles = programs
        .into_iter()
        .map(|program| Ensemble::start(program, 3, options.peers_at));
    let ensembles = ensembles.collect::<Result<Vec<_>, _>>()?;
    let mut turns: Vec<Vec<Turn>> = ensembles.iter().map(|_| Vec::new()).collect();
    // The first round warms up and does not count. Each round begins with another ensemble.
    for round in 0..=rounds {
        for turn in 0..ensembles.len() {
            let place = (round + turn) % ensembles.len();
            let measured = measure(&ensembles[place], &options.load, seconds)?;
            if round > 0 {
                turns[place].push(measured);
            }
        }
    }
    println!("{}, {rounds} rounds of {seconds} s\n", options.load);
    println!("Median (least to greatest); the ratios are to this build in the same round.\n");
    println!(
        "| servers | writes/s | µs of processor time for each | median ms | p99 | ratio of the writes | ratio of the p99 |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for (ensemble, own) in ensembles.iter().zip(&turns) {
        let all = |figure: fn(&Turn) -> f64, digits| spread(own.iter().map(figure), digits);
        let ratio = |figure: fn(&Turn) -> f64| {
            let pairs = own.iter().zip(&turns[0]);
            spread(pairs.map(|(turn, first)| figure(turn) / figure(first)), 2)
        };
        println!(
            "| {} | {} | {} | {} | {} | {} | {} |",
            ensemble.name(),
            all(|turn| turn.writes_per_second, 0),
            all(|turn| turn.cost, 0),
            all(|turn| turn.median, 1),
            all(|turn| turn.p99, 1),
            ratio(|turn| turn.writes_per_second),
            ratio(|turn| turn.p99),
        );
    }
    Ok(())
}
