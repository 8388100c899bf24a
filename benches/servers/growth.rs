//! Measures how a large tree affects the memory use, latency and restart time of one server.

use super::Others;
use super::ensemble::{Ensemble, Shape};
use super::program::Program;
use super::tree::{PIPELINE, Tree};
use super::zookeeper::{connect, create, send_all, set, time};
use clap::Parser;
use client::requests::{exists, get_children};
use jute::Request;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// The time for a server to release the memory that it needed only during startup.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Measure the cost of many znodes on one server
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    #[command(flatten)]
    tree: Tree,
    /// The number of watches that one client sets on different paths, before the znodes exist
    #[arg(long, default_value_t = 1_000_000)]
    watches: usize,
    /// The number of children of one additional parent
    #[arg(long, default_value_t = 100_000)]
    children: usize,
    /// The number of writes to the full tree. Servers take a snapshot after 50,000 to 100,000
    /// writes
    #[arg(long, default_value_t = 200_000)]
    writes: usize,
}

/// The measurements of one server.
struct Measurements {
    creates_per_second: f64,
    /// The resident memory in bytes, with the full tree and after a restart.
    memory: [u64; 2],
    /// The time to list the large parent after a change, and the time to list it again.
    list: [Duration; 2],
    /// The slowest read of another client during the listings.
    neighbour: Duration,
    writes_per_second: f64,
    slowest_write: Duration,
    restart: Duration,
    bytes_of_watch: u64,
}

/// Creates the tree and the large parent.
fn fill(address: SocketAddr, options: &Options) -> io::Result<()> {
    options.tree.fill(address)?;
    let mut client = connect(address)?;
    client.call_batch(&[create("/many".to_owned(), 0)])?;
    let many = (0..options.children).map(|number| create(format!("/many/lock-{number:010}"), 0));
    send_all(&mut client, many, PIPELINE)?;
    Ok(())
}

/// Lists the large parent repeatedly. Returns the median times of the first and the second listing
/// after a change, and the slowest read of another client.
fn list(address: SocketAddr) -> io::Result<([Duration; 2], Duration)> {
    let stopping = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let neighbour = scope.spawn(|| {
            let mut client = connect(address)?;
            let mut longest = Duration::ZERO;
            let read = [exists("/many")];
            while !stopping.load(Ordering::Relaxed) {
                longest = longest.max(time(&mut client, &read)?);
            }
            Ok(longest)
        });
        let mut client = connect(address)?;
        let list = [get_children("/many")];
        let twice = |number| {
            client.call_batch(&[create(format!("/many/lock-9{number:09}"), 0)])?;
            Ok((time(&mut client, &list)?, time(&mut client, &list)?))
        };
        let times: io::Result<(Vec<_>, Vec<_>)> = (0..9).map(twice).collect();
        stopping.store(true, Ordering::Relaxed);
        let neighbour: io::Result<Duration> = neighbour.join().expect("a client does not panic");
        let medians = <[_; 2]>::from(times?).map(|mut times: Vec<Duration>| {
            times.sort();
            times[times.len() / 2]
        });
        Ok((medians, neighbour?))
    })
}

/// Sets the watches and returns the server's memory growth per watch, in bytes.
fn watch(server: &Ensemble, options: &Options) -> Result<u64, Box<dyn Error>> {
    let mut client = connect(server.addresses()[0])?;
    let before = server.memory()?;
    let watch = |number| Request::AddWatch {
        path: options.tree.path(number),
        mode: 0,
    };
    send_all(&mut client, (0..options.watches).map(watch), PIPELINE)?;
    Ok(server.memory()?.saturating_sub(before) / options.watches.max(1) as u64)
}

fn measure(program: Program, options: &Options) -> Result<Measurements, Box<dyn Error>> {
    let mut server = Ensemble::start(program, Shape::STANDALONE)?;
    let address = server.addresses()[0];
    let bytes_of_watch = watch(&server, options)?;
    server.restart()?;
    let start = Instant::now();
    fill(address, options)?;
    let filled = start.elapsed();
    let memory = server.memory()?;
    let (list, neighbour) = list(address)?;
    let start = Instant::now();
    let slowest_write = options.tree.overwrite(address, 0, 1, options.writes)?;
    let writes_per_second = options.writes as f64 / start.elapsed().as_secs_f64();
    let restart = server.restart()?;
    connect(address)?.call_batch(&[set("/many".to_owned(), options.tree.bytes)])?;
    sleep(SETTLE_TIME);
    Ok(Measurements {
        creates_per_second: (options.tree.znodes + options.children) as f64 / filled.as_secs_f64(),
        memory: [memory, server.memory()?],
        bytes_of_watch,
        list,
        neighbour,
        writes_per_second,
        slowest_write,
        restart,
    })
}

/// Runs the benchmark with a small tree, as a test.
pub fn smoke_test() -> Result<(), Box<dyn Error>> {
    let small = [
        "growth",
        "--znodes",
        "100",
        "--children",
        "10",
        "--watches",
        "10",
        "--writes",
        "100",
    ];
    compare(&Options::parse_from(small))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let Options {
        tree,
        children,
        writes,
        ..
    } = options;
    println!(
        "One server with {tree}, and {children} empty children of one parent; then {writes} writes\n"
    );
    println!(
        "| server | creates/s | MB | listing {children} children; again | slowest concurrent read | writes/s | slowest write | restart to first session | MB after restart | bytes per watch |"
    );
    println!("{}|", "| --- ".repeat(10));
    for program in options.others.programs()? {
        let name = program.name().to_owned();
        let measurements = measure(program, options)?;
        let ms = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1e3);
        let [full, restarted] = measurements.memory.map(|bytes| bytes / 1_000_000);
        println!(
            "| {name} | {:.0} | {full} | {} | {} | {:.0} | {} | {} | {restarted} | {} |",
            measurements.creates_per_second,
            measurements.list.map(ms).join("; "),
            ms(measurements.neighbour),
            measurements.writes_per_second,
            ms(measurements.slowest_write),
            ms(measurements.restart),
            measurements.bytes_of_watch,
        );
    }
    Ok(())
}
