//! How long small writes take beside clients that write large values.
//!
//! What it must never do: compare what was measured at different times.

use super::Others;
use super::ensemble::{Ensemble, Shape};
use super::load::Load;
use super::rounds::Rounds;
use clap::Parser;
use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Until the load is even.
const BEGINNING: Duration = Duration::from_millis(500);

/// How long small writes take beside large ones
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// How often each ensemble has its turn
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// How long a turn is measured
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// The clients whose times are measured
    #[arg(long, default_value = "set:16x1")]
    small: Load,
    /// Their neighbours
    #[arg(long, default_value = "set:3x8:900000")]
    large: Load,
    #[command(flatten)]
    shape: Shape,
}

/// What was measured in a turn: megabytes of large values in a second, and how long small writes took, in milliseconds.
struct Turn {
    large: f64,
    median: f64,
    p99: f64,
    longest: f64,
}

fn measure(ensemble: &Ensemble, options: &Options) -> Result<Turn, Box<dyn Error>> {
    let large = ensemble.put_under(&options.large)?;
    sleep(BEGINNING);
    let small = ensemble.put_under(&options.small)?;
    let (before, begun) = (large.answered(), Instant::now());
    sleep(Duration::from_secs_f64(options.seconds));
    let (after, took) = (large.answered(), begun.elapsed());
    let small = small.stop()?;
    large.stop()?;
    let ms = |micros: u64| micros as f64 / 1e3;
    Ok(Turn {
        large: ((after - before) as usize * options.large.plan.size) as f64
            / 1e6
            / took.as_secs_f64(),
        median: ms(small.value_at_quantile(0.5)),
        p99: ms(small.value_at_quantile(0.99)),
        longest: ms(small.max()),
    })
}

/// A short run, to see that it works.
pub fn try_out() -> Result<(), Box<dyn Error>> {
    compare(&Options::parse_from([
        "neighbours",
        "--rounds",
        "1",
        "--seconds",
        "0.5",
    ]))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let ensembles = Ensemble::start_all(options.others.programs()?, options.shape)?;
    let rounds = |count| Rounds::of(&ensembles, count, |ensemble| measure(ensemble, options));
    rounds(1)?; // To warm up.
    let turns = rounds(options.rounds)?;
    println!(
        "{} beside {}; {} rounds\n",
        options.small, options.large, options.rounds
    );
    println!(
        "Median (least to greatest); a ratio is this build's figure divided by the other one's.\n"
    );
    println!(
        "| servers | large, MB/s | small, median ms | p99 | longest | ratio of MB/s | ratio of the p99 |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for (place, ensemble) in ensembles.iter().enumerate() {
        let all = |figure| turns.spread(place, figure);
        let ratio = |figure| turns.ratio(place, figure);
        println!(
            "| {} | {:.1} | {:.1} | {:.1} | {:.1} | {:.2} | {:.2} |",
            ensemble.name(),
            all(|turn| turn.large),
            all(|turn| turn.median),
            all(|turn| turn.p99),
            all(|turn| turn.longest),
            ratio(|turn| turn.large),
            ratio(|turn| turn.p99),
        );
    }
    Ok(())
}
