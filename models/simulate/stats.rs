//! Statistics over simulation runs.
//!
//! The statistics of batches can be added in any order, so the total does not depend on how the
//! runs are distributed over processes.

use super::swarm::{EventKind, Goals};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The statistics of a set of runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stats {
    pub runs: u64,
    pub steps: u64,
    /// The number of steps in the longest run.
    pub longest: u64,
    /// The number of events of each kind, in the order of the model's kinds.
    pub kinds: Vec<u64>,
    /// The progress towards each goal.
    pub goals: Vec<GoalStats>,
    /// The number of runs that found each witness.
    pub witnesses: BTreeMap<String, u64>,
    /// The lowest seed whose run failed.
    #[serde(rename = "fell")]
    pub failed_seed: Option<u64>,
}

/// The values that the runs reached for one goal, such as the number of committed transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoalStats {
    /// The number of runs with a value above zero.
    pub runs: u64,
    pub total: u64,
    /// The highest value in any run.
    pub most: u64,
}

impl Stats {
    /// Creates empty statistics.
    pub fn new(kinds: &[EventKind], goals: &[&str]) -> Self {
        Self {
            kinds: vec![0; kinds.len()],
            goals: vec![GoalStats::default(); goals.len()],
            ..Self::default()
        }
    }

    /// Counts one event of the kind at index `kind`.
    pub fn count(&mut self, kind: usize) {
        self.kinds[kind] += 1;
    }

    /// Adds a finished run.
    pub fn add_run(
        &mut self,
        steps: usize,
        goals: &Goals,
        witnesses: impl Iterator<Item = (&'static str, bool)>,
    ) {
        let steps = steps as u64;
        self.runs += 1;
        self.steps += steps;
        self.longest = self.longest.max(steps);
        for (reached, number) in self.goals.iter_mut().zip(goals) {
            reached.runs += u64::from(*number > 0);
            reached.total += number;
            reached.most = reached.most.max(*number);
        }
        for (name, found) in witnesses {
            // `entry` would allocate the name although it is almost always present.
            match self.witnesses.get_mut(name) {
                Some(runs) => *runs += u64::from(found),
                None => {
                    self.witnesses.insert(name.to_owned(), u64::from(found));
                }
            }
        }
    }

    /// Adds the statistics of other runs.
    pub fn add(&mut self, other: &Self) {
        self.runs += other.runs;
        self.steps += other.steps;
        self.longest = self.longest.max(other.longest);
        for (ours, theirs) in self.kinds.iter_mut().zip(&other.kinds) {
            *ours += theirs;
        }
        for (ours, theirs) in self.goals.iter_mut().zip(&other.goals) {
            ours.runs += theirs.runs;
            ours.total += theirs.total;
            ours.most = ours.most.max(theirs.most);
        }
        for (name, runs) in &other.witnesses {
            *self.witnesses.entry(name.clone()).or_default() += runs;
        }
        self.failed_seed = match (self.failed_seed, other.failed_seed) {
            (Some(ours), Some(theirs)) => Some(ours.min(theirs)),
            (ours, theirs) => ours.or(theirs),
        };
    }
}
