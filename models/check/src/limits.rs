//! The options that limit the threads, time, states and memory of a search.

use clap::Args;
use keepright_engine::search::engine::Limits;
use keepright_engine::search::memory;
use std::time::Duration;

/// The CPU time after which a search reports that a step does not return.
const MAX_CALL_TIME: Duration = Duration::from_secs(60);

/// The limits of an exhaustive search.
#[derive(Args, Clone, Copy)]
pub struct SearchLimits {
    #[command(flatten)]
    pub(super) basic: BasicLimits,
    /// Stop each search after about N distinct states and report it as incomplete
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    pub(super) max_states: Option<usize>,
    /// Stop a search when the process uses this many megabytes [default: 90 % of the memory]
    #[arg(long, value_name = "MB", value_parser = at_least_one)]
    pub(super) max_memory: Option<usize>,
    /// Seed for hashing states. A state that a collision hides under one seed is found under
    /// another
    #[arg(long, value_name = "N")]
    pub(super) hash_seed: Option<u64>,
}

/// The limits that apply to searches and simulations.
#[derive(Args, Clone, Copy)]
pub struct BasicLimits {
    /// Number of threads [default: all cores]
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    pub(super) threads: Option<usize>,
    /// Stop each search or simulation after this many seconds and report the partial result
    #[arg(long, value_name = "SECONDS", value_parser = at_least_one)]
    pub(super) max_time: Option<usize>,
}

fn at_least_one(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(0) => Err("must be at least 1; omit the option to use the default".to_owned()),
        Ok(number) => Ok(number),
        Err(_) => Err("must be a whole number without separators".to_owned()),
    }
}

impl SearchLimits {
    /// Returns the limits for one search.
    pub fn get(&self) -> Limits {
        Limits {
            max_states: self.max_states,
            max_call_time: Some(MAX_CALL_TIME),
            max_memory: match self.max_memory {
                Some(megabytes) => Some((megabytes as u64) << 20),
                None => memory::limit(),
            },
            ..self.basic.get()
        }
    }
}

impl BasicLimits {
    /// Returns limits with only the threads and the time set.
    pub fn get(&self) -> Limits {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let max_time = self.max_time;
        Limits {
            max_time: max_time.map(|seconds| Duration::from_secs(seconds as u64)),
            ..Limits::none(self.threads.unwrap_or(cores))
        }
    }
}
