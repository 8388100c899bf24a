//! What a person reads of broken variants, and of the bugs of the past.

use crate::bugs::{Bug, Fate};
use display::style::wrapped;
use display::table::{
    StreamingTable, align_right, grouped, number_column, seconds, table_of, text_column,
};
use explore::exploration::MutantCase;
use search::engine::Outcome;
use std::fmt::Write as _;

/// The table of broken variants, which is printed row by row: `title` is what they are.
pub fn table<'a>(
    title: &'static str,
    all: impl Iterator<Item = (&'a str, &'a dyn MutantCase)>,
) -> StreamingTable {
    let (mut names, mut places, mut invariants) = (0, 0, 0);
    for (name, case) in all {
        names = names.max(name.len());
        places = places.max(case.configuration().len());
        invariants = invariants.max(case.invariant().len());
    }
    let columns = vec![
        text_column(title, names),
        text_column("model and bounds", places),
        text_column("violates", invariants),
        number_column("steps", 8),
        number_column("states", 9),
        number_column("time", 6),
    ];
    StreamingTable::new(columns, 1)
}

/// What became of a broken variant.
pub fn row(name: &str, case: &dyn MutantCase, outcome: &Outcome) -> [String; 6] {
    let [steps, states, time] = figures(outcome);
    let (place, invariant) = (case.configuration(), case.invariant().to_owned());
    [name.to_owned(), place, invariant, steps, states, time]
}

/// What stands above that table.
pub const COLUMNS: &str = "\
steps: of the shortest counterexample; states: distinct ones when it was found
";

/// What the bugs were, and the figures of those who found some of them before.
pub fn bugs(rows: &[(&Bug, Option<Outcome>)]) -> String {
    let mut text = beside_others(rows);
    for (bug, _) in rows {
        let about = match &bug.fate {
            Fate::Found(_) => bug.title.to_owned(),
            Fate::CannotHappen(why) => format!("{}; cannot happen: {why}", bug.title),
        };
        let line = wrapped(&format!("{}: ", bug.name), 4, &about);
        let _ = writeln!(text, "{line}");
    }
    text
}

/// Depth, states and time of a counterexample.
pub(super) fn figures(outcome: &Outcome) -> [String; 3] {
    let caught = outcome.discoveries.first();
    [
        caught.map_or("SURVIVES".to_owned(), |d| (d.depth - 1).to_string()),
        grouped(caught.map_or(outcome.distinct, |d| d.states)),
        seconds(outcome.elapsed),
    ]
}

/// The bugs that a model checker had found before, with its figures.
fn beside_others(rows: &[(&Bug, Option<Outcome>)]) -> String {
    let header = [
        "bug",
        "depth",
        "states",
        "time",
        "published:",
        "depth",
        "states",
        "time",
    ];
    let mut table = table_of(&header);
    for (bug, outcome) in rows {
        let (Some(published), Some(outcome)) = (&bug.published, outcome) else {
            continue;
        };
        let [depth, states, time] = figures(outcome);
        table.add_row([
            bug.name.to_owned(),
            depth,
            states,
            time,
            String::new(),
            published.depth.to_string(),
            grouped(published.states),
            published
                .seconds
                .map_or(String::new(), |s| format!("{s} s")),
        ]);
    }
    if table.row_count() == 0 {
        return String::new();
    }
    align_right(&mut table, 1..8);
    format!(
        "{}\n\npublished: the same of the model checker that found it in a specification of ZooKeeper\n\
         (TLC, 16 workers)\n\n",
        table.trim_fmt()
    )
}
