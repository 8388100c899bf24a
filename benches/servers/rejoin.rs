//! Measures how long a follower with an empty disk takes to receive a large tree, and how that
//! affects the clients of the other servers.
//!
//! The benchmark fails if one of those clients loses a request, as it would in an election.

use super::Others;
use super::ensemble::{Ensemble, Shape};
use super::load::{Clients, Load};
use super::tree::Tree;
use clap::Parser;
use std::error::Error;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// How long the baseline is measured before the follower loses its data.
const BEFORE: Duration = Duration::from_secs(3);

/// Measure client latency while a follower resynchronizes a large tree
#[derive(Parser)]
pub struct Options {
    #[command(flatten)]
    others: Others,
    #[command(flatten)]
    tree: Tree,
    /// The load on the other servers
    #[arg(long, default_value = "set:16x1")]
    load: Load,
    /// How often the follower loses its data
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

/// Wipes and restarts one follower, and returns the measurements as a table row.
fn measure(ensemble: &mut Ensemble, load: &Load) -> Result<String, Box<dyn Error>> {
    let mut others = ensemble.addresses();
    let follower = others
        .iter()
        .position(|server| follows(*server).unwrap_or(false));
    let follower = follower.ok_or("the ensemble has no follower")?;
    others.remove(follower);
    let clients = Box::new(load.start(&others, &client::Connector::default())?);
    std::thread::sleep(BEFORE);
    let before = Clients::stop(clients)?;
    ensemble.wipe(follower)?;
    let clients = Box::new(load.start(&others, &client::Connector::default())?);
    let took = ensemble.restart_member(follower)?.as_secs_f64();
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
    println!("| servers | resynchronization, s | p99 before, ms | p99 during | maximum |");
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
