//! Compares this build with other builds, Apache ZooKeeper and etcd.
//!
//! ```text
//! cargo bench -p keepright --bench servers -- BENCHMARK [SERVER...] [--zookeeper] ...
//! ```
//!
//! | benchmark | measures |
//! | --- | --- |
//! | `requests` | the throughput, latency and cost of reads and writes |
//! | `neighbours` | the latency of small writes while other clients write large values |
//! | `growth` | one server with many znodes |
//! | `scale` | the writes to a large tree, relative to a small one |
//! | `rejoin` | the effect on clients while a follower resynchronizes |
//!
//! The benchmarks need Linux, because they read CPU time and memory use from `/proc`, and free
//! ports below 32,000. `--zookeeper` installs Java and ZooKeeper 3.9.5 if they are missing
//! (`tests/system/harness/packages.py`). Only acknowledged requests are counted.

#![allow(clippy::disallowed_macros)] // A panic on a closed pipe is acceptable in a benchmark.

mod bare;
mod chart;
mod ensemble;
mod etcd;
mod growth;
mod load;
mod neighbours;
mod program;
mod rejoin;
mod requests;
mod rounds;
mod scale;
mod syscalls;
mod tree;
mod zookeeper;

use clap::{Parser, Subcommand};
use program::Program;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

/// Compare this build with other servers
#[derive(Parser)]
struct Options {
    #[command(subcommand)]
    benchmark: Option<Benchmark>,
    /// Passed by `cargo bench`
    #[arg(long, hide = true, global = true)]
    bench: bool,
}

#[derive(Subcommand)]
enum Benchmark {
    Requests(requests::Options),
    Neighbours(neighbours::Options),
    Growth(growth::Options),
    Scale(scale::Options),
    Rejoin(rejoin::Options),
    /// Run one of the servers for `requests --bare`
    #[command(hide = true)]
    Bare {
        config: PathBuf,
    },
}

/// The servers with which this build is compared.
#[derive(clap::Args)]
struct Others {
    /// Also measure these builds of keepright. Paths are relative to the repository root
    #[arg(value_name = "SERVER")]
    builds: Vec<PathBuf>,
    /// Also measure Apache ZooKeeper: version 3.9, or both versions with `--zookeeper=3.9,3.8`
    #[arg(long, num_args = 0..=1, require_equals = true, value_delimiter = ',', default_missing_value = "3.9")]
    zookeeper: Vec<String>,
}

impl Others {
    /// Returns this build, followed by the other programs.
    fn programs(&self) -> Result<Vec<Program>, Box<dyn Error>> {
        let mut programs = vec![this_build()];
        // Cargo runs a benchmark in the directory of its package.
        let builds = self.builds.iter();
        programs.extend(builds.map(|path| {
            Program::keepright(&path.display().to_string(), support::root().join(path))
        }));
        for version in &self.zookeeper {
            programs.push(Program::zookeeper(version)?);
        }
        Ok(programs)
    }
}

fn this_build() -> Program {
    Program::keepright("keepright", env!("CARGO_BIN_EXE_keepright").into())
}

fn main() -> ExitCode {
    let options = Options::parse();
    let done = match (options.benchmark, options.bench) {
        (Some(Benchmark::Requests(options)), _) => requests::compare(&options),
        (Some(Benchmark::Neighbours(options)), _) => neighbours::compare(&options),
        (Some(Benchmark::Growth(options)), _) => growth::compare(&options),
        (Some(Benchmark::Scale(options)), _) => scale::compare(&options),
        (Some(Benchmark::Rejoin(options)), _) => rejoin::compare(&options),
        (Some(Benchmark::Bare { config }), _) => bare::serve(&config),
        (None, true) => {
            Err("specify a benchmark: requests, neighbours, growth, scale or rejoin".into())
        }
        // Under `cargo test`, run short versions of the benchmarks as a test.
        (None, false) => requests::smoke_test()
            .and_then(|()| neighbours::smoke_test())
            .and_then(|()| growth::smoke_test())
            .and_then(|()| scale::smoke_test()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("servers: {error}");
            ExitCode::FAILURE
        }
    }
}
