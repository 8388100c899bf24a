//! How much is explored, how fast, and by which hashes: the options that most commands have.
//!
//! What it must never do: end a search in silence that was told to go on.

use clap::Args;
use search::engine::Limits;
use search::memory;
use std::time::Duration;

/// How much to explore, and with how many threads.
#[derive(Args, Clone, Copy)]
pub struct How {
    #[command(flatten)]
    pub(super) pace: Pace,
    /// End each search after about so many distinct states, in the same way
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    pub(super) max_states: Option<usize>,
    /// End a search when the program uses so many megabytes, in the same way [default: 90 % of the memory]
    #[arg(long, value_name = "MB", value_parser = at_least_one)]
    pub(super) max_memory: Option<usize>,
    /// Tell states apart by other hashes: what a collision has hidden in one run is not hidden in another
    #[arg(long = "hash-seed", value_name = "N")]
    pub(super) hashes: Option<u64>,
}

/// How fast, and for how long.
#[derive(Args, Clone, Copy)]
pub struct Pace {
    /// Threads, at least 1 [default: all cores]
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    pub(super) threads: Option<usize>,
    /// End each search or simulation after so many seconds: the report says what is known then
    #[arg(long, value_name = "SECONDS", value_parser = at_least_one)]
    pub(super) max_time: Option<usize>,
}

fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => {
            Err("it must be at least 1; leave the option out for no limit of your own".to_owned())
        }
        Ok(number) => Ok(number),
        Err(_) => Err("it must be a whole number, without separators".to_owned()),
    }
}

impl How {
    /// The limits of one search.
    pub fn limits(&self) -> Limits {
        Limits {
            max_states: self.max_states,
            max_memory: match self.max_memory {
                Some(megabytes) => Some((megabytes as u64) << 20),
                None => memory::limit(),
            },
            ..self.pace.limits()
        }
    }
}

impl Pace {
    pub fn limits(&self) -> Limits {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let max_time = self.max_time;
        Limits {
            max_time: max_time.map(|seconds| Duration::from_secs(seconds as u64)),
            ..Limits::none(self.threads.unwrap_or(cores))
        }
    }
}
