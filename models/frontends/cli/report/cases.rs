//! The search of a mutant, and the table that shows how each mutant was caught.

use explore::display::table::{StreamingTable, grouped, number_column, seconds, text_column};
use explore::exploration::MutantCase;
use explore::trace::TraceReport;
use search::engine::{End, Limits, Outcome};
use zab_models::mutants::Named;

/// The legend above the table.
pub const LEGEND: &str = "\
steps: length of the shortest counterexample; states: distinct states visited before it was found
";

/// Returns a table layout that fits `cases`. `title` is the heading of the first column.
pub fn table(title: &'static str, cases: &[Named]) -> StreamingTable {
    let width = |length: fn(&Named) -> usize| cases.iter().map(length).max().unwrap_or(0);
    let configuration_width = width(|(_, case)| case.configuration().len());
    let columns = vec![
        text_column(title, width(|(name, _)| name.len())),
        text_column("configuration", configuration_width),
        text_column("violates", width(|(_, case)| case.invariant().len())),
        number_column("steps", 8),
        number_column("states", 9),
        number_column("time", 6),
    ];
    StreamingTable::new(columns, 1)
}

/// A finished search of a mutant.
pub struct Search {
    pub name: &'static str,
    pub case: Box<dyn MutantCase>,
    pub outcome: Outcome,
}

impl Search {
    /// Searches a mutant for a violation. Also returns the counterexample if `with_trace` is set.
    pub fn run(
        (name, case): Named,
        limits: Limits,
        with_trace: bool,
    ) -> (Self, Option<TraceReport>) {
        let title = format!("{name} in {}", case.configuration());
        let model = case.exploration();
        let (outcome, trace) = model.find_violation(&title, limits, with_trace);
        (
            Self {
                name,
                case,
                outcome,
            },
            trace,
        )
    }

    /// Returns the cells of this search in [`table`].
    pub fn row(&self) -> impl Iterator<Item = String> {
        let name = self.name.to_owned();
        let invariant = self.case.invariant().to_owned();
        let cells = [name, self.case.configuration(), invariant];
        cells.into_iter().chain(self.cost())
    }

    /// Returns the length of the counterexample, the number of states and the time.
    pub fn cost(&self) -> [String; 3] {
        let outcome = &self.outcome;
        let (steps, states) = match outcome.discoveries.first() {
            Some(violation) => ((violation.depth - 1).to_string(), violation.states),
            None if outcome.end == End::Complete => ("SURVIVES".to_owned(), outcome.distinct),
            None => ("stopped".to_owned(), outcome.distinct),
        };
        [steps, grouped(states), seconds(outcome.elapsed)]
    }
}
