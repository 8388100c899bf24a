//! The text that `check bugs` prints about historical bugs.

use super::cases::Search;
use crate::registry::find_mutant;
use explore::display::style::wrapped;
use explore::display::table::{
    StreamingTable, align_right, grouped, number_column, table_of, text_column,
};
use std::rc::Rc;
use zab_models::bugs::{Bug, Category};

/// A bug and the result of searching its mutant.
pub struct BugResult {
    pub bug: &'static Bug,
    /// `None` if the bug is not applicable or the command was interrupted before its search.
    pub search: Option<Rc<Search>>,
}

/// Returns the number of bugs in each of [`Category::ALL`].
pub fn count(results: &[BugResult]) -> [usize; 3] {
    let categories = || results.iter().map(|result| result.bug.category());
    Category::ALL.map(|wanted| categories().filter(|known| *known == wanted).count())
}

/// Returns the heading of the section for a category.
pub fn heading(category: Category) -> &'static str {
    match category {
        Category::Reproduced => {
            "Reproduced: a mutant reintroduces the bug into keepright's production code."
        }
        Category::Analogous => {
            "Analogous: an existing mutant makes a similar mistake. The original code is not run."
        }
        Category::NotApplicable => {
            "Not applicable: keepright's design has no counterpart of the faulty code."
        }
    }
}

/// Returns a table layout that fits `bugs`.
pub fn table(bugs: &[&Bug]) -> StreamingTable {
    let name_width = bugs.iter().map(|bug| bug.name.len()).max();
    let cases = bugs.iter().filter_map(|bug| find_mutant(bug.mutant()?));
    let invariant_width = cases.map(|case| case.invariant.len()).max();
    let mut columns = vec![
        text_column("bug", name_width.unwrap_or(0)),
        text_column("summary", 80),
    ];
    if let Some(width) = invariant_width {
        columns.extend([
            text_column("violates", width),
            number_column("steps", 8),
            number_column("states", 7),
            number_column("time", 6),
        ]);
    }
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
        ("Found by", bug.found_by.as_ref()),
        ("Report", Some(&bug.address)),
        ("The mistake", Some(&bug.decision)),
        ("Analogous mutant", bug.analogous_mutant.as_ref()),
        ("The violation", bug.violation.as_ref()),
        ("The bounds", bug.bounds.as_ref()),
        ("How keepright prevents it", bug.prevention.as_ref()),
        ("Why it is not applicable", bug.not_applicable.as_ref()),
        ("The test that guards this", bug.test.as_ref()),
    ];
    let title = wrapped(&format!("{} ({}): ", bug.name, bug.system), 2, &bug.title);
    let mut text = title + "\n\n";
    for (label, paragraph) in paragraphs {
        text.extend(paragraph.map(|text| wrapped(&format!("{label}: "), 2, text) + "\n"));
    }
    format!("{text}\n{}\n", heading(bug.category()))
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
