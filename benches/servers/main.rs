//! This build beside other servers: other builds, Apache ZooKeeper, etcd.
//!
//!     cargo bench -p keepright --bench servers -- requests [SERVER...] [--zookeeper] ...   # reads and writes of an ensemble, and what they cost
//!     cargo bench -p keepright --bench servers -- neighbours [SERVER...] [--zookeeper] ...   # small writes beside large ones
//!     cargo bench -p keepright --bench servers -- growth [SERVER...] [--zookeeper] ...   # one server with many znodes
//!     cargo bench -p keepright --bench servers -- rejoin [SERVER...] [--zookeeper] ...   # a follower learns them anew
//!
//! Needs Linux, which says how much time and memory a process has had, and free ports below 32,000. `--zookeeper` installs Java and ZooKeeper
//! 3.9.5 if they are missing (`tests/zookeeper/classpath.sh`). What it must never do: count what was not acknowledged.

#![allow(clippy::disallowed_macros)] // A bench has a reader.

mod bare;
mod calls;
mod chart;
mod client;
mod ensemble;
mod etcd;
mod growth;
mod load;
mod neighbours;
mod program;
mod rejoin;
mod requests;
mod rounds;
mod tree;

use clap::{Parser, Subcommand};
use program::Program;
use std::error::Error;
use std::path::PathBuf;
use std::process::ExitCode;

/// Compare this build with other servers
#[derive(Parser)]
struct Options {
    #[command(subcommand)]
    what: Option<What>,
    /// What cargo bench adds
    #[arg(long, hide = true, global = true)]
    bench: bool,
}

#[derive(Subcommand)]
enum What {
    Requests(requests::Options),
    Neighbours(neighbours::Options),
    Growth(growth::Options),
    Rejoin(rejoin::Options),
    /// Be one of the servers of `requests --bare`
    #[command(hide = true)]
    Bare {
        config: PathBuf,
    },
}

/// What this build is compared with.
#[derive(clap::Args)]
struct Others {
    /// Other builds of keepright, beside this one; paths begin at the top of the repository
    #[arg(value_name = "SERVER")]
    builds: Vec<PathBuf>,
    /// Apache ZooKeeper as well: 3.9, or with `--zookeeper=3.9,3.8` both
    #[arg(long, num_args = 0..=1, require_equals = true, value_delimiter = ',', default_missing_value = "3.9")]
    zookeeper: Vec<String>,
}

impl Others {
    /// This build, and the others.
    fn programs(&self) -> Result<Vec<Program>, Box<dyn Error>> {
        let mut programs = vec![this_build()];
        // Cargo starts a benchmark in the folder of its package.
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
    Program::keepright("this build", env!("CARGO_BIN_EXE_keepright").into())
}

fn main() -> ExitCode {
    let options = Options::parse();
    let done = match (options.what, options.bench) {
        (Some(What::Requests(options)), _) => requests::compare(&options),
        (Some(What::Neighbours(options)), _) => neighbours::compare(&options),
        (Some(What::Growth(options)), _) => growth::compare(&options),
        (Some(What::Rejoin(options)), _) => rejoin::compare(&options),
        (Some(What::Bare { config }), _) => bare::serve(&config),
        (None, true) => {
            Err("say what to compare: requests, neighbours, growth or rejoin (--help)".into())
        }
        // Without cargo bench it is a test of itself.
        (None, false) => requests::try_out()
            .and_then(|()| neighbours::try_out())
            .and_then(|()| growth::try_out()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("servers: {error}");
            ExitCode::FAILURE
        }
    }
}
