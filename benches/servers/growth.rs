//! One server whose tree grows: what znodes cost it, and whom a large tree holds up.

use super::Others;
use super::client::{Client, create, set};
use super::ensemble::{Ensemble, Shape};
use super::program::Program;
use clap::Parser;
use jute::Request;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Requests that a client has on the way while it fills the tree.
const PIPELINE: usize = 200;
/// The same while it is measured how long writes take.
const STEADY_PIPELINE: usize = 8;
const FILLERS: usize = 4;
/// The data of a znode, in bytes.
const DATA: usize = 100;
/// The parent of most znodes holds so many.
const SIBLINGS: usize = 1000;

/// What many znodes cost one server
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    /// Znodes of 100 bytes, 1,000 of which have one parent
    #[arg(long, default_value_t = 1_000_000)]
    znodes: usize,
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
    /// To list the many children, and the longest that a neighbour's read took meanwhile.
    list: Duration,
    neighbour: Duration,
    slowest_write: Duration,
    restart: Duration,
}

fn path(number: usize) -> String {
    format!("/filled-{:05}/znode-{number:010}", number / SIBLINGS)
}

/// Fills the tree. Each client has every so manieth parent.
fn fill(address: SocketAddr, options: &Options) -> io::Result<()> {
    let parents = options.znodes.div_ceil(SIBLINGS);
    let work = |filler: usize| -> io::Result<()> {
        let mut client = Client::connect(address)?;
        let own = (filler..parents).step_by(FILLERS);
        let requests = own.flat_map(|parent| {
            let first = parent * SIBLINGS;
            let znodes = first..options.znodes.min(first + SIBLINGS);
            let parent = create(format!("/filled-{parent:05}"), 0);
            std::iter::once(parent).chain(znodes.map(|number| create(path(number), DATA)))
        });
        client.call_all(requests, PIPELINE)?;
        Ok(())
    };
    std::thread::scope(|scope| {
        let fillers: Vec<_> = (0..FILLERS)
            .map(|filler| scope.spawn(move || work(filler)))
            .collect();
        let mut done = fillers
            .into_iter()
            .map(|filler| filler.join().expect("a client does not panic"));
        done.try_for_each(|done| done)
    })?;
    let mut client = Client::connect(address)?;
    client.create_if_missing("/many")?;
    let many = (0..options.children).map(|number| create(format!("/many/lock-{number:010}"), 0));
    client.call_all(many, PIPELINE)?;
    Ok(())
}

/// Lists the many children some times: the median, and the longest that another client's read took.
fn list(address: SocketAddr) -> io::Result<(Duration, Duration)> {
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
        let times: io::Result<Vec<Duration>> = (0..9).map(|_| client.call(&list)).collect();
        ends.store(true, Ordering::Relaxed);
        let neighbour: io::Result<Duration> = neighbour.join().expect("a client does not panic");
        let mut times = times?;
        times.sort();
        Ok((times[times.len() / 2], neighbour?))
    })
}

/// Writes with few requests on the way, and says how long the slowest took. A snapshot is taken meanwhile.
fn slowest_write(address: SocketAddr, options: &Options) -> io::Result<Duration> {
    std::thread::scope(|scope| {
        let share = options.writes / FILLERS;
        let work = move |writer: usize| {
            let first = writer * options.znodes / FILLERS;
            let places =
                (0..share).map(|number| first + number % (options.znodes / FILLERS).max(1));
            let requests = places.map(|number| set(path(number), DATA));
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

fn measure(program: Program, options: &Options) -> Result<Figures, Box<dyn Error>> {
    let mut server = Ensemble::start(program, Shape::ALONE)?;
    let address = server.addresses()[0];
    let begun = Instant::now();
    fill(address, options)?;
    let filled = begun.elapsed();
    let memory = server.memory()?;
    let (list, neighbour) = list(address)?;
    let slowest_write = slowest_write(address, options)?;
    let restart = server.restart()?;
    Client::connect(address)?.call(&set("/many".to_owned(), DATA))?;
    Ok(Figures {
        creates_per_second: (options.znodes + options.children) as f64 / filled.as_secs_f64(),
        memory: [memory, server.memory()?],
        list,
        neighbour,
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
        "--writes",
        "100",
    ];
    compare(&Options::parse_from(small))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    let Options {
        znodes,
        children,
        writes,
        ..
    } = options;
    println!(
        "One server, {znodes} znodes of {DATA} bytes and {children} empty ones with one parent; then {writes} writes\n"
    );
    println!(
        "| server | creates/s | MB | to list the {children} | a neighbour's read meanwhile, at most | slowest write | restart, to the first session | MB then |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    for program in options.others.programs()? {
        let name = program.name().to_owned();
        let figures = measure(program, options)?;
        let ms = |time: Duration| format!("{:.1} ms", time.as_secs_f64() * 1e3);
        let [full, restarted] = figures.memory.map(|bytes| bytes / 1_000_000);
        println!(
            "| {name} | {:.0} | {full} | {} | {} | {} | {} | {restarted} |",
            figures.creates_per_second,
            ms(figures.list),
            ms(figures.neighbour),
            ms(figures.slowest_write),
            ms(figures.restart),
        );
    }
    Ok(())
}
