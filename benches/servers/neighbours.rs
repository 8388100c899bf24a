//! Measures the latency of small writes while other clients write large values.

use super::Others;
use super::ensemble::{Ensemble, Shape};
use super::load::Load;
use super::rounds::Rounds;
use clap::Parser;
use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The time for the load to reach a steady state.
const RAMP_UP: Duration = Duration::from_millis(500);

/// Measure the latency of small writes alongside large writes
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// How often each ensemble is measured
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
    /// The duration of each measurement
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// The load whose latency is measured
    #[arg(long, default_value = "set:16x1")]
    small: Load,
    /// The concurrent load with large values
    #[arg(long, default_value = "set:3x8:900000")]
    large: Load,
    #[command(flatten)]
    shape: Shape,
}

/// One measurement: the throughput of large values in MB/s, and the latency of small writes in
/// milliseconds.
struct Sample {
    large: f64,
    median: f64,
    p99: f64,
    longest: f64,
}

fn measure(ensemble: &Ensemble, options: &Options) -> Result<Sample, Box<dyn Error>> {
    let large = ensemble.start_load(&options.large)?;
    sleep(RAMP_UP);
    let small = ensemble.start_load(&options.small)?;
    let before = large.completed();
    let start = Instant::now();
    sleep(Duration::from_secs_f64(options.seconds));
    let after = large.completed();
    let took = start.elapsed();
    let small = small.stop()?;
    large.stop()?;
    let ms = |micros: u64| micros as f64 / 1e3;
    Ok(Sample {
        large: ((after - before) as usize * options.large.workload.data_bytes) as f64
            / 1e6
            / took.as_secs_f64(),
        median: ms(small.value_at_quantile(0.5)),
        p99: ms(small.value_at_quantile(0.99)),
        longest: ms(small.max()),
    })
}

/// Runs a short version of the benchmark, as a test.
pub fn smoke_test() -> Result<(), Box<dyn Error>> {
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
    rounds(1)?; // Warm up.
    let samples = rounds(options.rounds)?;
    println!(
        "{} alongside {}; {} rounds\n",
        options.small, options.large, options.rounds
    );
    println!(
        "Median (minimum to maximum). A ratio is this build's value divided by the other's.\n"
    );
    println!(
        "| servers | large, MB/s | small, median ms | p99 | longest | ratio of MB/s | ratio of the p99 |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for (index, ensemble) in ensembles.iter().enumerate() {
        let all = |metric| samples.summary(index, metric);
        let ratio = |metric| samples.ratio(index, metric);
        println!(
            "| {} | {:.1} | {:.1} | {:.1} | {:.1} | {:.2} | {:.2} |",
            ensemble.name(),
            all(|sample| sample.large),
            all(|sample| sample.median),
            all(|sample| sample.p99),
            all(|sample| sample.longest),
            ratio(|sample| sample.large),
            ratio(|sample| sample.p99),
        );
    }
    Ok(())
}
