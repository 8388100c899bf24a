//! Which kinds of input a run has exercised: in which standing of a server, and whether anything came of it.
//!
//! What the kinds and the standings are is up to the model.

use display::table::{align_right, table_of};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// What a model distinguishes.
#[derive(Debug, PartialEq, Eq)]
pub struct Axes {
    /// What a server may be told, and what may become of it.
    pub inputs: &'static [&'static str],
    /// How far a server has come, each with the group in which the table shows it; those of a group stand together.
    pub standings: &'static [Standing],
}

/// A group of standings and the name of one in it.
pub type Standing = (&'static str, &'static str);

/// For each input in each standing, the steps of which something came, and the others.
pub struct Tally {
    axes: &'static Axes,
    /// A row for each input.
    places: Vec<Place>,
}

/// Steps of which something came, and the others.
type Place = [AtomicU64; 2];

impl Tally {
    /// Nothing has been exercised yet.
    pub fn new(axes: &'static Axes) -> Self {
        let places = axes.inputs.len() * axes.standings.len();
        Self {
            axes,
            places: std::iter::repeat_with(Place::default)
                .take(places)
                .collect(),
        }
    }

    /// A server took steps on the input with this index, in the standing with that one.
    pub fn add(&self, input: usize, standing: usize, has_effect: bool, steps: u64) {
        self.place(input, standing)[usize::from(!has_effect)].fetch_add(steps, Relaxed);
    }

    /// Adds what another run of a model with the same axes has exercised.
    pub fn merge(&self, other: &Self) {
        assert_eq!(self.axes, other.axes, "tallies of one kind of model");
        for (ours, theirs) in self.places.iter().zip(&other.places) {
            for (ours, theirs) in ours.iter().zip(theirs) {
                ours.fetch_add(theirs.load(Relaxed), Relaxed);
            }
        }
    }

    /// What has been exercised so far.
    pub fn so_far(&self) -> Self {
        let tally = Self::new(self.axes);
        tally.merge(self);
        tally
    }

    /// All its numbers, for processes that add them up.
    pub fn counters(&self) -> Vec<&AtomicU64> {
        self.places.iter().flatten().collect()
    }

    fn place(&self, input: usize, standing: usize) -> &Place {
        &self.places[input * self.axes.standings.len() + standing]
    }

    /// The steps on an input in a standing, with an effect or without.
    pub fn steps(&self, input: usize, standing: usize, has_effect: bool) -> u64 {
        self.place(input, standing)[usize::from(!has_effect)].load(Relaxed)
    }

    /// The inputs that never had an effect.
    pub fn missing(&self) -> Vec<&'static str> {
        let idle = |input| {
            let mut standings = 0..self.axes.standings.len();
            standings.all(|standing| self.steps(input, standing, true) == 0)
        };
        let inputs = self.axes.inputs.iter().enumerate();
        inputs
            .filter(|(input, _)| idle(*input))
            .map(|(_, name)| *name)
            .collect()
    }

    /// A row for each input, a column for each standing of the server before.
    pub fn table(&self) -> String {
        let standings = self.axes.standings;
        let names = standings.iter().map(|(_, name)| *name);
        let mut table = table_of(&std::iter::once("").chain(names).collect::<Vec<_>>());
        for column in table.column_iter_mut() {
            column.set_padding((0, 1));
        }
        for (input, name) in self.axes.inputs.iter().enumerate() {
            let cells = (0..standings.len()).map(|standing| {
                let steps = |has_effect| self.steps(input, standing, has_effect);
                match (steps(true), steps(false)) {
                    (0, 0) => ".".to_owned(),
                    (some, none) => format!("{}/{}", short(some), short(none)),
                }
            });
            table.add_row(std::iter::once((*name).to_owned()).chain(cells));
        }
        align_right(&mut table, 1..1 + standings.len());
        let table = table.trim_fmt();
        let groups = self.groups(table.lines().next().unwrap_or_default());
        format!(
            "\n{groups}\n{table}\n\nDistinct steps of a server, by what it was told and how far it had come: with an effect / \
             without.\nA dot: never happened. k: thousands, M: millions.\n"
        )
    }

    /// The line above the header: each group's name above the first of its standings.
    fn groups(&self, header: &str) -> String {
        let (mut line, mut group_before, mut at) = (String::new(), "", 0);
        for (group, name) in self.axes.standings {
            at += header[at..].find(name).unwrap_or_default();
            if *group != group_before {
                line = format!("{line:<at$}{group}");
                group_before = group;
            }
            at += name.len();
        }
        line
    }
}

/// 12345 as 12k: at most four characters.
fn short(number: u64) -> String {
    match number {
        0..1_000 => number.to_string(),
        1_000..1_000_000 => format!("{}k", number / 1_000),
        _ => format!("{}M", number / 1_000_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AXES: Axes = Axes {
        inputs: &["start", "crash"],
        standings: &[("", "down"), ("leads", "discov."), ("leads", "established")],
    };

    #[test]
    fn an_input_without_effect_is_missing_and_groups_stand_above_their_first_standing() {
        let tally = Tally::new(&AXES);
        tally.add(0, 1, true, 987_654);
        tally.add(1, 1, false, 1);
        assert_eq!(tally.so_far().missing(), ["crash"]);
        let table = tally.table();
        let mut lines = table.lines().skip(1);
        let (groups, header) = (lines.next().unwrap(), lines.next().unwrap());
        assert_eq!(groups.find("leads"), header.find("discov."), "{table}");
        assert!(table.contains("987k/0") && table.contains("0/1"), "{table}");
    }
}
