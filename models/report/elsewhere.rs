//! What a person, and a program, read of the bugs of other systems.

use super::cases::figures;
use crate::bugs::elsewhere::Elsewhere;
use display::style::wrapped;
use display::table::{StreamingTable, number_column, text_column};
use explore::exploration::MutantCase;
use search::engine::Outcome;
use std::fmt::Write as _;

/// A bug, and what became of the broken variant that takes the same decision wrongly.
pub struct Row<'a> {
    pub bug: &'a Elsewhere,
    /// `None` if it cannot happen here, or was not tried.
    pub tried: Option<(&'a dyn MutantCase, &'a Outcome)>,
}

/// What stands above the table.
pub const TITLE: &str = "\
Bugs of other systems, and the invariant that falls where the same decision is wrong here.
In brackets: how the bug was found there. What happened, and a counterexample: check bugs NAME
";

/// The table, which is printed row by row.
pub fn table(bugs: &[&Elsewhere]) -> StreamingTable {
    let name = bugs.iter().map(|bug| bug.name.len()).max();
    let columns = vec![
        text_column("bug", name.unwrap_or(0)),
        text_column("what was wrong", 80),
        text_column("violates", 25),
        number_column("steps", 8),
        number_column("states", 7),
        number_column("time", 6),
    ];
    StreamingTable::new(columns, 1)
}

impl Row<'_> {
    pub fn cells(&self) -> [String; 6] {
        let Elsewhere {
            name,
            title,
            found_by,
            ..
        } = self.bug;
        let title = match found_by {
            Some(how) => format!("{title} ({how})"),
            None => title.clone(),
        };
        let (invariant, [steps, states, time]) = match self.tried {
            Some((case, outcome)) => (case.invariant(), figures(outcome)),
            None => ("cannot happen", Default::default()),
        };
        [
            name.clone(),
            title,
            invariant.to_owned(),
            steps,
            states,
            time,
        ]
    }
}

/// What happened there, and which decision it was.
pub fn story(bug: &Elsewhere) -> String {
    let mut text = String::new();
    let mut line = |start: &str, words: &str| {
        let _ = writeln!(text, "{}", wrapped(start, 2, words));
    };
    line(&format!("{}, {}: ", bug.name, bug.system), &bug.title);
    line("  What happened: ", &bug.happened);
    line("  The decision: ", &bug.decision);
    if let Some(how) = &bug.found_by {
        line("  Found there by: ", how);
    }
    line("  More: ", &bug.address);
    if let Some(mutant) = bug.mutant() {
        line("  The same decision is wrong here in: ", mutant);
    }
    if let Some(why) = bug.cannot_happen() {
        line("  It cannot happen here: ", why);
    }
    text
}
