//! The table that shows how each mutant was caught.

use display::table::{StreamingTable, grouped, number_column, seconds, text_column};
use explore::exploration::MutantCase;
use search::engine::{End, Outcome};

/// The legend above the table.
pub const LEGEND: &str = "\
steps: length of the shortest counterexample; states: distinct states visited before it was found
";

/// Returns a table layout that fits `cases`. `title` is the heading of the first column.
pub fn table<'a>(
    title: &'static str,
    cases: impl Iterator<Item = (&'a str, &'a dyn MutantCase)>,
) -> StreamingTable {
    let (mut name_width, mut configuration_width, mut invariant_width) = (0, 0, 0);
    for (name, case) in cases {
        name_width = name_width.max(name.len());
        configuration_width = configuration_width.max(case.configuration().len());
        invariant_width = invariant_width.max(case.invariant().len());
    }
    let columns = vec![
        text_column(title, name_width),
        text_column("model and bounds", configuration_width),
        text_column("violates", invariant_width),
        number_column("steps", 8),
        number_column("states", 9),
        number_column("time", 6),
    ];
    StreamingTable::new(columns, 1)
}

/// Returns the table row for one search of a mutant: its name, the model and bounds, the invariant
/// that it must violate, and the cost of the search.
pub fn row(name: &str, case: &dyn MutantCase, outcome: &Outcome) -> [String; 6] {
    let [steps, states, time] = cost(outcome);
    [
        name.to_owned(),
        case.configuration(),
        case.invariant().to_owned(),
        steps,
        states,
        time,
    ]
}

/// Returns the length of the counterexample, the number of states and the time of a search.
pub(super) fn cost(outcome: &Outcome) -> [String; 3] {
    let (steps, states) = match outcome.discoveries.first() {
        Some(violation) => ((violation.depth - 1).to_string(), violation.states),
        None if outcome.end == End::Complete => ("SURVIVES".to_owned(), outcome.distinct),
        None => ("stopped".to_owned(), outcome.distinct),
    };
    [steps, grouped(states), seconds(outcome.elapsed)]
}
