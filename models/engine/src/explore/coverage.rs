//! Counts which kinds of input a search has exercised, in which server state, and with what effect.
//!
//! Each model defines its own kinds of input and server states in [`CoverageAxes`].

use crate::explore::display::table::{align_right, table_of};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The rows and columns of a coverage table.
#[derive(Debug, PartialEq, Eq)]
pub struct CoverageAxes {
    /// The kinds of input that a server can receive: messages, timers and faults.
    pub inputs: &'static [&'static str],
    /// The states that a server can be in. States of the same group must be adjacent.
    pub states: &'static [StateLabel],
}

/// The name of a group of server states, such as a role, and the name of one state in it.
pub type StateLabel = (&'static str, &'static str);

/// The number of steps with and without an effect, for each kind of input in each server state.
pub struct Coverage {
    axes: &'static CoverageAxes,
    /// The cells in row-major order, with one row per input.
    cells: Vec<Cell>,
}

/// The number of steps with an effect, followed by the number of steps without one.
type Cell = [AtomicU64; 2];

impl Coverage {
    /// Creates a table in which all counters are zero.
    pub fn new(axes: &'static CoverageAxes) -> Self {
        let count = axes.inputs.len() * axes.states.len();
        let cells = std::iter::repeat_with(Cell::default).take(count).collect();
        Self { axes, cells }
    }

    /// Counts `steps` steps. `input` and `state` are indices into the axes.
    pub fn add(&self, input: usize, state: usize, has_effect: bool, steps: u64) {
        self.counter(input, state, has_effect)
            .fetch_add(steps, Relaxed);
    }

    /// Adds the counters of `other`, which must have the same axes.
    pub fn merge(&self, other: &Self) {
        assert_eq!(
            self.axes, other.axes,
            "coverage tables must have the same axes"
        );
        for (ours, theirs) in self.counters().into_iter().zip(other.counters()) {
            ours.fetch_add(theirs.load(Relaxed), Relaxed);
        }
    }

    /// Returns a copy of the current counters.
    pub fn snapshot(&self) -> Self {
        let copy = Self::new(self.axes);
        copy.merge(self);
        copy
    }

    /// Returns all counters, so that the workers of a distributed search can sum them.
    pub fn counters(&self) -> Vec<&AtomicU64> {
        self.cells.iter().flatten().collect()
    }

    /// Returns the number of steps on `input` in `state` that had an effect, or that had none.
    pub fn steps(&self, input: usize, state: usize, has_effect: bool) -> u64 {
        self.counter(input, state, has_effect).load(Relaxed)
    }

    /// Returns the inputs that never had an effect in any state.
    pub fn missing(&self) -> Vec<&'static str> {
        let had_no_effect =
            |input| (0..self.axes.states.len()).all(|state| self.steps(input, state, true) == 0);
        let inputs = self.axes.inputs.iter().enumerate();
        inputs
            .filter(|(input, _)| had_no_effect(*input))
            .map(|(_, name)| *name)
            .collect()
    }

    /// Formats a table with one row per input and one column per server state before the step.
    pub fn table(&self) -> String {
        let states = self.axes.states;
        let names = states.iter().map(|(_, name)| *name);
        let mut table = table_of(&std::iter::once("").chain(names).collect::<Vec<_>>());
        for column in table.column_iter_mut() {
            column.set_padding((0, 1));
        }
        for (input, name) in self.axes.inputs.iter().enumerate() {
            let cells = (0..states.len()).map(|state| {
                let steps = |has_effect| self.steps(input, state, has_effect);
                match (steps(true), steps(false)) {
                    (0, 0) => ".".to_owned(),
                    (with, without) => format!("{}/{}", abbreviate(with), abbreviate(without)),
                }
            });
            table.add_row(std::iter::once((*name).to_owned()).chain(cells));
        }
        align_right(&mut table, 1..1 + states.len());
        let table = table.trim_fmt();
        let groups = self.group_header(table.lines().next().unwrap_or_default());
        format!(
            "\n{groups}\n{table}\n\nDistinct server steps by input (rows) and server state (columns): \
             with an effect / without.\nA dot means that the step never occurred. k: thousands, M: millions.\n"
        )
    }

    fn counter(&self, input: usize, state: usize, has_effect: bool) -> &AtomicU64 {
        &self.cells[input * self.axes.states.len() + state][usize::from(!has_effect)]
    }

    /// Returns the line above `header`, with the name of each group above its first state.
    fn group_header(&self, header: &str) -> String {
        let mut line = String::new();
        let mut previous_group = "";
        let mut offset = 0;
        for (group, name) in self.axes.states {
            offset += header[offset..].find(name).unwrap_or_default();
            if *group != previous_group {
                line = format!("{line:<offset$}{group}");
                previous_group = group;
            }
            offset += name.len();
        }
        line
    }
}

/// Shortens a number, for example 12345 to `12k`.
fn abbreviate(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        1_000..1_000_000 => format!("{}k", number / 1_000),
        _ => format!("{}M", number / 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AXES: CoverageAxes = CoverageAxes {
        inputs: &["start", "crash"],
        states: &[("", "down"), ("leads", "discov."), ("leads", "established")],
    };

    #[test]
    fn reports_inputs_without_effect_and_aligns_group_names() {
        let coverage = Coverage::new(&AXES);
        coverage.add(0, 1, true, 987_654);
        coverage.add(1, 1, false, 1);
        assert_eq!(coverage.snapshot().missing(), ["crash"]);
        let table = coverage.table();
        let mut lines = table.lines().skip(1);
        let groups = lines.next().unwrap();
        let header = lines.next().unwrap();
        assert_eq!(groups.find("leads"), header.find("discov."), "{table}");
        assert!(table.contains("987k/0") && table.contains("0/1"), "{table}");
    }
}
