//! Statistics over simulation runs.
//!
//! The statistics of batches can be added in any order, so the total does not depend on how the
//! runs are distributed over processes.

use super::swarm::Labels;
use display::table::{align_right, grouped, table_of};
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
    pub fn new(labels: &dyn Labels) -> Self {
        Self {
            kinds: vec![0; labels.kinds().len()],
            goals: vec![GoalStats::default(); labels.goals().len()],
            ..Self::default()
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
        self.failed_seed = self.failed_seed.into_iter().chain(other.failed_seed).min();
    }

    /// Formats the number of events of each kind and the progress towards each goal.
    pub fn tables(&self, labels: &dyn Labels) -> String {
        let mut events = table_of(&["event", "times", "fault"]);
        for (index, (kind, times)) in labels.kinds().iter().zip(&self.kinds).enumerate() {
            if *times > 0 || labels.expects(index) {
                let fault = if kind.is_fault { "fault" } else { "" };
                events.add_row([kind.label, &grouped(*times as usize), fault]);
            }
        }
        align_right(&mut events, 1..2);
        let mut goals = table_of(&["goal", "in runs", "on average", "at most"]);
        let per_run = |part: u64| part as f64 / self.runs.max(1) as f64;
        for (label, reached) in labels.goals().iter().zip(&self.goals) {
            let share = format!("{:.1} %", 100.0 * per_run(reached.runs));
            let average = format!("{:.1}", per_run(reached.total));
            goals.add_row([*label, &share, &average, &grouped(reached.most as usize)]);
        }
        align_right(&mut goals, 1..4);
        format!("{events}\n\n{goals}")
    }

    /// Returns the expected kinds of event that never occurred.
    pub fn missing_events(&self, labels: &dyn Labels) -> Vec<&'static str> {
        let is_missing = |index: &usize| self.kinds[*index] == 0 && labels.expects(*index);
        let missing = (0..self.kinds.len()).filter(is_missing);
        missing.map(|index| labels.kinds()[index].label).collect()
    }

    /// Returns the witnesses that no run found.
    pub fn missing_witnesses(&self) -> Vec<&str> {
        let missing = self.witnesses.iter().filter(|(_, runs)| **runs == 0);
        missing.map(|(name, _)| name.as_str()).collect()
    }
}
