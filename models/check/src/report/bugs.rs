//! The text that `check bugs` prints about historical bugs.

use super::cases::Search;
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::display::table::{
    StreamingTable, align_right, grouped, number_column, table_of, text_column,
};
use keepright_zab_models::bugs::{self, Bug};

/// A bug and the result of searching its mutant.
pub struct BugResult {
    pub bug: &'static Bug,
    /// `None` if the command was interrupted before its search.
    pub search: Option<Search>,
}

/// Returns a table layout that fits all bugs.
pub fn table() -> StreamingTable {
    let width = |length: fn(&Bug) -> usize| bugs::all().iter().map(length).max().unwrap_or(0);
    let columns = vec![
        text_column("bug", width(|bug| bug.name.len())),
        text_column("summary", 80),
        text_column("violates", width(|bug| bug.case().invariant.len())),
        number_column("steps", 8),
        number_column("states", 7),
        number_column("time", 6),
    ];
    StreamingTable::new(columns, 1)
}

impl BugResult {
    /// Returns the cells of this bug in [`table`].
    pub fn cells(&self) -> Vec<String> {
        let mut cells = vec![self.bug.name.clone(), self.bug.title.clone()];
        if let Some(search) = &self.search {
            cells.push(search.case.invariant.to_owned());
            cells.extend(search.cost());
        }
        cells
    }
}

/// Explains one bug: what happened, where it was reported, and how it relates to keepright.
pub fn explanation(bug: &Bug) -> String {
    let paragraphs = [
        ("What happened", Some(&bug.happened)),
        ("Report", Some(&bug.address)),
        ("The mistake", Some(&bug.decision)),
        ("The violation", bug.violation.as_ref()),
        ("The bounds", bug.bounds.as_ref()),
        ("How keepright prevents it", bug.prevention.as_ref()),
    ];
    let title = wrapped(&format!("{} ({}): ", bug.name, bug.system), 2, &bug.title);
    let mut text = title + "\n\n";
    for (label, paragraph) in paragraphs {
        text.extend(paragraph.map(|text| wrapped(&format!("{label}: "), 2, text) + "\n"));
    }
    text
}

/// Compares the cost of each search with the published cost of finding the same bug with TLC.
/// Returns `None` if no cost was published for any of the bugs.
pub fn comparison_with_tlc(results: &[BugResult]) -> Option<String> {
    let mut table = table_of(&[
        "bug", "steps", "states", "time", "TLC:", "depth", "states", "time",
    ]);
    for BugResult { bug, search } in results {
        let (Some(published), Some(search)) = (&bug.published, search) else {
            continue;
        };
        let [steps, states, time] = search.cost();
        let ours = [bug.name.clone(), steps, states, time, String::new()];
        let time = published.seconds.map(|seconds| format!("{seconds} s"));
        let theirs = [published.depth.to_string(), grouped(published.states)];
        table.add_row(ours.into_iter().chain(theirs).chain(time));
    }
    align_right(&mut table, 1..8);
    let note = "TLC: published results for a TLA+ specification of ZooKeeper, with 16 workers";
    (table.row_count() > 0).then(|| format!("{}\n{note}\n", table.trim_fmt()))
}
