//! One server whose tree grows: what znodes cost it, and whom a large tree holds up.

use super::Others;
use super::client::{Client, create, set};
use super::ensemble::{Ensemble, Shape};
use super::program::Program;
use super::tree::{FILLERS, PIPELINE, Tree};
use clap::Parser;
use jute::Request;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Requests that a client has on the way while it is measured how long writes take.
const STEADY_PIPELINE: usize = 8;
/// Until a server has given back the memory that only its start has needed.
const REST: Duration = Duration::from_secs(3);

/// What many znodes cost one server
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    #[command(flatten)]
    tree: Tree,
    /// Watches that one client sets, each on another path, before there are znodes
    #[arg(long, default_value_t = 1_000_000)]
    watches: usize,
    /// Znodes with one parent more
    #[arg(long, default_value_t = 100_000)]
    children: usize,
    /// Writes to the full tree: servers take a snapshot after 50,000 to 100,000
    #[arg(long, default_value_t = 200_000)]
    writes: usize,
}

/// What was measured of one server.
struct Figures {
    creates_per_second: f64,
    /// Resident bytes, of the full tree and after a restart.
    memory: [u64; 2],
    /// To list the many children after a change and once more, and the longest that a neighbour's read took meanwhile.
    list: [Duration; 2],
    neighbour: Duration,
    writes_per_second: f64,
    slowest_write: Duration,
    restart: Duration,
    bytes_of_watch: u64,
}

/// Fills the tree, and adds the many children.
fn fill(address: SocketAddr, options: &Options) -> io::Result<()> {
    options.tree.fill(address)?;
    let mut client = Client::connect(address)?;
    client.create_if_missing("/many")?;
    let many = (0..options.children).map(|number| create(format!("/many/lock-{number:010}"), 0));
    client.call_all(many, PIPELINE)?;
    Ok(())
}

/// Lists the many children some times: the medians, and the longest that another client's read took.
fn list(address: SocketAddr) -> io::Result<([Duration; 2], Duration)> {
    let ends = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let neighbour = scope.spawn(|| {
            let mut client = Client::connect(address)?;
            let mut longest = Duration::ZERO;
            let read = Request::Exists {
                path: "/many".to_owned(),
                watch: false,
            };
            while !ends.load(Ordering::Relaxed) {
                longest = longest.max(client.call(&read)?);
            }
            Ok(longest)
        });
        let mut client = Client::connect(address)?;
        let list = Request::GetChildren {
            path: "/many".to_owned(),
            watch: false,
            with_stat: false,
        };
        let twice = |number| {
            client.call(&create(format!("/many/lock-9{number:09}"), 0))?;
            Ok((client.call(&list)?, client.call(&list)?))
        };
        let times: io::Result<(Vec<_>, Vec<_>)> = (0..9).map(twice).collect();
        ends.store(true, Ordering::Relaxed);
        let neighbour: io::Result<Duration> = neighbour.join().expect("a client does not panic");
        let medians = <[_; 2]>::from(times?).map(|mut times: Vec<Duration>| {
            times.sort();
            times[times.len() / 2]
        });
        Ok((medians, neighbour?))
    })
}

/// Writes with few requests on the way, and says how long the slowest took. A snapshot is taken meanwhile.
fn slowest_write(address: SocketAddr, options: &Options) -> io::Result<Duration> {
    std::thread::scope(|scope| {
        let share = options.writes / FILLERS;
        let work = move |writer: usize| {
            let first = writer * options.tree.znodes / FILLERS;
            let places =
                (0..share).map(|number| first + number % (options.tree.znodes / FILLERS).max(1));
            let requests = places.map(|number| set(options.tree.path(number), options.tree.bytes));
            Client::connect(address)?.call_all(requests, STEADY_PIPELINE)
        };
        let writers: Vec<_> = (0..FILLERS)
            .map(|writer| scope.spawn(move || work(writer)))
            .collect();
        let times = writers
            .into_iter()
            .map(|writer| writer.join().expect("a client does not panic"));
        Ok(times
            .collect::<io::Result<Vec<_>>>()?
            .into_iter()
            .max()
            .unwrap_or_default())
    })
}

/// Sets the watches, and says by how many bytes the server grows for each.
fn watch(server: &Ensemble, options: &Options) -> Result<u64, Box<dyn Error>> {
    let mut client = Client::connect(server.addresses()[0])?;
    let before = server.memory()?;
    let watch = |number| Request::AddWatch {
        path: options.tree.path(number),
        mode: 0,
    };
    client.call_all((0..options.watches).map(watch), PIPELINE)?;
    Ok(server.memory()?.saturating_sub(before) / options.watches.max(1) as u64)
}

fn measure(program: Program, options: &Options) -> Result<Figures, Box<dyn Error>> {
    let mut server = Ensemble::start(program, Shape::ALONE)?;
    let address = server.addresses()[0];
    let bytes_of_watch = watch(&server, options)?;
    server.restart()?;
    let begun = Instant::now();
    fill(address, options)?;
    let filled = begun.elapsed();
    let memory = server.memory()?;
    let (list, neighbour) = list(address)?;
    let begun = Instant::now();
    let slowest_write = slowest_write(address, options)?;
    let writes_per_second = options.writes as f64 / begun.elapsed().as_secs_f64();
    let restart = server.restart()?;
    Client::connect(address)?.call(&set("/many".to_owned(), options.tree.bytes))?;
    sleep(REST);
    Ok(Figures {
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

/// A small tree, to see that it works.
pub fn try_out() -> Result<(), Box<dyn Error>> {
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
        "One server, {tree} and {children} empty ones with one parent; then {writes} writes\n"
    );
    println!(
        "| server | creates/s | MB | to list the {children}; again | a neighbour's read meanwhile, at most | writes/s | slowest write | restart, to the first session | MB then | bytes more for a watch |"
    );
    println!("{}|", "| --- ".repeat(10));
    for program in options.others.programs()? {
        let name = program.name().to_owned();
        let figures = measure(program, options)?;
        let ms = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1e3);
        let [full, restarted] = figures.memory.map(|bytes| bytes / 1_000_000);
        println!(
            "| {name} | {:.0} | {full} | {} | {} | {:.0} | {} | {} | {restarted} | {} |",
            figures.creates_per_second,
            figures.list.map(ms).join("; "),
            ms(figures.neighbour),
            figures.writes_per_second,
            ms(figures.slowest_write),
            ms(figures.restart),
            figures.bytes_of_watch,
        );
    }
    Ok(())
}
