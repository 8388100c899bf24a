//! The result of a liveness check.

use super::scheduler::{Length, Schedule};
use keepright_engine::explore::checked::ModelInfo;
use std::time::Duration;

/// The result of checking one model within one set of bounds.
pub struct Outcome {
    pub model: ModelInfo,
    pub runs: Runs,
    /// Whether the search explored every state.
    pub is_complete: bool,
    pub elapsed: Duration,
    /// The reason why the check failed, in one line.
    pub failure: Option<String>,
    /// The counterexample or the slowest recovery as text. It can be empty.
    pub trace: String,
    /// The counterexample as an SVG sequence diagram.
    pub diagram: Option<String>,
}

/// The fault-free runs that a check has covered.
pub enum Runs {
    /// One run for each state and schedule.
    Scheduled(Vec<Recovery>),
    /// Every fair run.
    AllFair {
        /// The number of states in which the faults can end.
        start_states: usize,
        /// The number of states in the fault-free suffix.
        suffix_states: usize,
    },
}

/// The ranges of rounds in [`Recovery::histogram`].
pub const BUCKETS: [&str; 8] = [
    "0", "1-5", "6-10", "11-15", "16-20", "21-25", "26-30", "31-",
];

/// The recovery times of all visited states under one schedule.
pub struct Recovery {
    /// The number of states whose recovery time is in each of the [`BUCKETS`].
    pub histogram: [usize; BUCKETS.len()],
    pub slowest: Measurement,
}

/// The recovery time of one state.
#[derive(Clone, Copy)]
pub struct Measurement {
    pub schedule: Schedule,
    pub length: Length,
    pub depth: usize,
    pub fingerprint: u64,
}

impl Recovery {
    /// Counts one state. Among the slowest states, it keeps the one with the smallest depth, and
    /// then the one with the smallest fingerprint.
    pub fn add(&mut self, state: Measurement) {
        let bucket = usize::from(state.length.rounds).div_ceil(5);
        self.histogram[bucket.min(BUCKETS.len() - 1)] += 1;
        let rank = |of: &Measurement| (std::cmp::Reverse(of.length), of.depth, of.fingerprint);
        self.slowest = std::cmp::min_by_key(self.slowest, state, rank);
    }

    /// Returns the number of measured states.
    pub fn states(&self) -> usize {
        self.histogram.iter().sum()
    }
}

impl Outcome {
    /// Returns the recovery times under each schedule that applies to the model.
    pub fn recoveries(&self) -> &[Recovery] {
        match &self.runs {
            Runs::Scheduled(recoveries) => recoveries,
            Runs::AllFair { .. } => &[],
        }
    }
}
