//! A follower loses its disk and learns a large tree anew: how long that takes, and what the clients of the others notice.
//!
//! What it must never do: go on if one of these clients has lost a request, as it would in an election.

use super::Others;
use super::ensemble::{Ensemble, Shape};
use super::load::{Clients, Load};
use super::tree::Tree;
use clap::Parser;
use std::error::Error;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// How long the load is measured while nothing is wrong.
const BEFORE: Duration = Duration::from_secs(3);

/// What clients notice while a follower learns a large tree anew
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    #[command(flatten)]
    tree: Tree,
    /// What the clients of the other servers do
    #[arg(long, default_value = "set:16x1")]
    load: Load,
    /// How often the follower loses its disk
    #[arg(long, default_value_t = 3)]
    times: u16,
    #[command(flatten)]
    shape: Shape,
}

fn follows(server: SocketAddr) -> io::Result<bool> {
    let mut stream = TcpStream::connect(server)?;
    stream.write_all(b"srvr")?;
    Ok(io::read_to_string(stream)?.contains("Mode: follower"))
}

/// One row of the table.
fn measure(ensemble: &mut Ensemble, load: &Load) -> Result<String, Box<dyn Error>> {
    let mut others = ensemble.addresses();
    let follower = others
        .iter()
        .position(|server| follows(*server).unwrap_or(false));
    let follower = follower.ok_or("nobody follows")?;
    others.remove(follower);
    let clients = Box::new(load.start(&others)?);
    std::thread::sleep(BEFORE);
    let before = Clients::stop(clients)?;
    ensemble.wipe(follower)?;
    let clients = Box::new(load.start(&others)?);
    let took = ensemble.revive(follower)?.as_secs_f64();
    let meanwhile = Clients::stop(clients)?;
    let times = [
        before.value_at_quantile(0.99),
        meanwhile.value_at_quantile(0.99),
        meanwhile.max(),
    ];
    let [before, p99, longest] = times.map(|micros| micros as f64 / 1e3);
    Ok(format!("{took:.1} | {before:.1} | {p99:.1} | {longest:.0}"))
}

pub fn compare(options: &Options) -> Result<(), Box<dyn Error>> {
    println!("{}; {}; {}\n", options.shape, options.tree, options.load);
    println!("| servers | s until it serves | p99 before, ms | p99 meanwhile | longest |");
    println!("| --- | --- | --- | --- | --- |");
    for program in options.others.programs()? {
        let mut ensemble = Ensemble::start(program, options.shape)?;
        options.tree.fill(ensemble.addresses()[0])?;
        for _ in 0..options.times {
            let row = measure(&mut ensemble, &options.load)?;
            println!("| {} | {row} |", ensemble.name());
        }
    }
    Ok(())
}
