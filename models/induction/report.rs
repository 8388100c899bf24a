//! The result of the induction.

use std::collections::BTreeMap;

/// The id that is reported if a step reaches a state that satisfies the lemmas but was not
/// enumerated. It indicates a bug in the enumeration.
pub const NOT_LISTED: &str = "enumeration_is_complete";

/// The result of the induction.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Whether every step was checked.
    pub is_complete: bool,
    /// The number of ghost states checked.
    pub ghosts: usize,
    /// The number of server states, summed over all ghost states.
    pub servers: usize,
    /// The number of messages, summed over all ghost states.
    pub messages: usize,
    /// The number of steps checked.
    pub steps: usize,
    /// For each violated id, the number of violations and the text of the first counterexample.
    pub violations: BTreeMap<&'static str, (usize, String)>,
}

impl Report {
    /// Counts a violation. Calls `first` only for the first violation of this id.
    pub(crate) fn found(&mut self, violated: &'static str, first: impl FnOnce() -> String) {
        let known = self.violations.entry(violated);
        known.or_insert_with(|| (0, first())).0 += 1;
    }

    /// Merges the report for a later batch of ghost states.
    pub(crate) fn add(&mut self, other: Self) {
        self.ghosts += other.ghosts;
        self.servers += other.servers;
        self.messages += other.messages;
        self.steps += other.steps;
        for (violated, (times, first)) in other.violations {
            self.violations.entry(violated).or_insert((0, first)).0 += times;
        }
    }
}
