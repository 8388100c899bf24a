//! The search of a mutant, and the table that shows how each mutant was caught.

use keepright_engine::explore::differences::Differences;
use keepright_engine::explore::display::table::{
    StreamingTable, grouped, number_column, seconds, text_column,
};
use keepright_engine::explore::registry::AnyCase;
use keepright_engine::explore::trace::TraceReport;
use keepright_engine::search::engine::{End, Limits, Outcome};

/// The legend above the table.
pub const LEGEND: &str = "\
steps: length of the shortest counterexample; states: distinct states visited before it was found
";

/// Returns a table layout that fits `cases`. `title` is the heading of the first column.
pub fn table(title: &'static str, cases: &[AnyCase]) -> StreamingTable {
    let width = |length: fn(&AnyCase) -> usize| cases.iter().map(length).max().unwrap_or(0);
    let configuration_width = width(|case| case.configuration.to_string().len());
    let columns = vec![
        text_column(title, width(|case| case.name.len())),
        text_column("configuration", configuration_width),
        text_column("violates", width(|case| case.invariant.len())),
        number_column("steps", 8),
        number_column("states", 9),
        number_column("time", 6),
    ];
    StreamingTable::new(columns, 1)
}

/// A finished search of a mutant.
pub struct Search {
    pub case: AnyCase,
    pub outcome: Outcome,
    pub differences: Option<Differences>,
}

impl Search {
    /// Searches a mutant for a violation. Also returns the counterexample if `with_trace` is set.
    pub fn run(case: AnyCase, limits: Limits, with_trace: bool) -> (Self, Option<TraceReport>) {
        let title = format!("{} in {}", case.name, case.configuration);
        let model = case.exploration();
        let (outcome, trace) = model.find_violation(&title, limits, with_trace);
        let differences = model.model_info().differences;
        (
            Self {
                case,
                outcome,
                differences,
            },
            trace,
        )
    }

    /// Returns the cells of this search in [`table`].
    pub fn row(&self) -> impl Iterator<Item = String> {
        let name = self.case.name.to_owned();
        let invariant = self.case.invariant.to_owned();
        let cells = [name, self.case.configuration.to_string(), invariant];
        cells.into_iter().chain(self.cost())
    }

    /// Returns the length of the counterexample, the number of states and the time.
    pub fn cost(&self) -> [String; 3] {
        let outcome = &self.outcome;
        let (steps, states) = match outcome.discoveries.first() {
            Some(_) if outcome.has_panicked() => ("PANICS".to_owned(), outcome.distinct),
            Some(violation) => ((violation.depth - 1).to_string(), violation.states),
            None if outcome.end == End::Complete => ("SURVIVES".to_owned(), outcome.distinct),
            None => ("stopped".to_owned(), outcome.distinct),
        };
        [steps, grouped(states), seconds(outcome.elapsed)]
    }
}
