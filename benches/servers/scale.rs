//! Compares the writes to a large tree with those to a small one, on two standalone servers.
//!
//! The first two tables are for the default configuration, in which a large tree is rarely written
//! to disk. For the third one, the servers restart with a `snapCount` at which two snapshots become
//! due in each measurement.
//!
//! Most writes to the large tree are the first change of their znode, which enlarges it. The znodes
//! of the small tree change repeatedly.

use super::ensemble::{Ensemble, Shape};
use super::rounds::Rounds;
use super::this_build;
use super::tree::Tree;
use clap::Parser;
use std::cell::Cell;
use std::error::Error;
use std::time::Instant;

/// A prime distance between consecutive writes, which puts them below different parents.
const SCATTERED_DISTANCE: usize = 1_000_003;

/// Compare the writes to a large tree with those to a small one
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    tree: Tree,
    /// The number of znodes in the small tree
    #[arg(long, default_value_t = 100_000)]
    small: usize,
    /// The number of writes in each measurement
    #[arg(long, default_value_t = 200_000)]
    writes: usize,
    /// How often each server is measured
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    rounds: u16,
}

/// One measurement of one server.
struct Sample {
    per_second: f64,
    slowest_ms: f64,
    /// The resident memory of the whole process, divided by the number of znodes.
    bytes_per_znode: f64,
}

/// Runs the benchmark with small trees, as a test.
pub fn smoke_test() -> Result<(), Box<dyn Error>> {
    let small = "scale --znodes 200 --small 100 --writes 100 --rounds 1";
    compare(&Options::parse_from(small.split(' ')))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let mut trees = [options.tree.clone(), options.tree.clone()];
    trees[1].znodes = options.small;
    let mut servers = Ensemble::start_all(vec![this_build(), this_build()], Shape::STANDALONE)?;
    for (server, tree) in servers.iter().zip(&trees) {
        tree.fill(server.addresses()[0])?;
    }
    println!(
        "{}; {} rounds of {} writes",
        trees[0], options.rounds, options.writes
    );
    println!("\nIn the order of the paths");
    measure(&servers, &trees, 1, options)?;
    println!("\nScattered over the tree");
    measure(&servers, &trees, SCATTERED_DISTANCE, options)?;
    let setting = format!("snapCount={}", (options.writes / 2).max(2));
    println!("\nIn the order of the paths, with {setting}");
    for (server, tree) in servers.iter_mut().zip(&trees) {
        server.add_setting(&setting)?;
        println!(
            "restart with {} znodes: {:.1?}",
            tree.znodes,
            server.restart()?
        );
    }
    measure(&servers, &trees, 1, options)
}

/// Measures the servers in turn, and prints a table.
fn measure(
    servers: &[Ensemble],
    trees: &[Tree],
    distance: usize,
    options: &Options,
) -> Result<(), Box<dyn Error>> {
    let skipped = Cell::new(0);
    let samples = Rounds::of(servers, options.rounds, |server| {
        let index = usize::from(!std::ptr::eq(server, &servers[0]));
        let tree = &trees[index];
        let other = &servers[1 - index];
        let skip = skipped.replace(skipped.get() + options.writes);
        // Otherwise the other server's snapshot would slow this one down.
        other.signal("SIGSTOP")?;
        let start = Instant::now();
        let slowest = tree.overwrite(server.addresses()[0], skip, distance, options.writes)?;
        let per_second = options.writes as f64 / start.elapsed().as_secs_f64();
        other.signal("SIGCONT")?;
        Ok(Sample {
            per_second,
            slowest_ms: slowest.as_secs_f64() * 1e3,
            bytes_per_znode: server.memory()? as f64 / tree.znodes as f64,
        })
    })?;
    println!(
        "\n| znodes | writes/s | rate of the first row, relative | slowest write, ms | bytes per znode |"
    );
    println!("{}|", "| --- ".repeat(5));
    for (index, tree) in trees.iter().enumerate() {
        println!(
            "| {} | {} | {:.2} | {:.1} | {} |",
            tree.znodes,
            samples.summary(index, |sample| sample.per_second),
            samples.ratio(index, |sample| sample.per_second),
            samples.summary(index, |sample| sample.slowest_ms),
            samples.summary(index, |sample| sample.bytes_per_znode),
        );
    }
    Ok(())
}
