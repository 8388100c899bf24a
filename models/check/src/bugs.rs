//! `check bugs`: verifies that the models detect historical bugs.

use crate::controls::Controls;
use crate::error::{Error, Result};
use crate::mutants::{CaseOptions, caught};
use crate::registry::find_mutant;
use crate::report::bugs::{BugResult, comparison_with_tlc, explanation, table};
use crate::report::cases::{LEGEND, Search};
use crate::report::json;
use crate::select::hint;
use clap::Args;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::run::interrupted;
use keepright_engine::explore::trace::TraceReport;
use keepright_zab_models::bugs::{self, Bug};

/// The options of `check bugs`.
#[derive(Args)]
pub struct Bugs {
    /// Explain only this bug, such as zk4643 or ZOOKEEPER-4643, and print its counterexample
    pub name: Option<String>,
    #[command(flatten)]
    options: CaseOptions,
}

impl Bugs {
    /// Searches the mutant of each selected bug, and then the unmodified protocol within the same
    /// bounds. Returns `Ok(true)` if every bug is caught and all control searches pass.
    pub fn run(&self) -> Result<bool> {
        let options = &self.options;
        options.require_name_for_files("bugs", self.name.is_some())?;
        let (results, traces) = match &self.name {
            Some(name) => self.search_one(find(name)?),
            None => (self.search_all(), Vec::new()),
        };
        if let Some(comparison) = comparison_with_tlc(&results) {
            options.print(&comparison);
        }
        options.show(&traces)?;

        let cases = results.iter().map(|result| result.bug.case());
        let unmodified = Controls::unmodified(cases, options.limits.get());
        let subject = "the unmodified protocol within the same bounds";
        let conclusion = conclusion(&results).and(unmodified.conclusion(subject));
        if !options.output.json {
            unmodified.print_failures();
        }
        let searches: Vec<_> = results.iter().flat_map(|r| r.search.as_ref()).collect();
        let fields = json::bugs(&results, &traces, &unmodified);
        Ok(options.finish("bugs", fields, &searches, conclusion))
    }

    /// Explains one bug and searches its mutant for a counterexample.
    fn search_one(&self, bug: &'static Bug) -> (Vec<BugResult>, Vec<TraceReport>) {
        self.options.print(&explanation(bug));
        let cases = Vec::from_iter(find_mutant(&bug.name));
        let (mut searches, traces) = self.options.search("bug", cases, true);
        self.options.print("");
        let search = searches.pop();
        (vec![BugResult { bug, search }], traces)
    }

    /// Searches all bugs, and prints each row when it is known.
    fn search_all(&self) -> Vec<BugResult> {
        let print = |text: &str| self.options.print(text);
        let limits = self.options.limits.get();
        let mut results = Vec::new();
        print("To see the explanation and the counterexample of one bug: check bugs NAME");
        print(LEGEND);
        let table = table();
        print(&table.header());
        for bug in bugs::all() {
            let mut result = BugResult { bug, search: None };
            if !interrupted() {
                result.search = find_mutant(&bug.name).map(|it| Search::run(it, limits, false).0);
                print(&table.row(result.cells()));
            }
            results.push(result);
        }
        print("");
        results
    }
}

fn find(name: &str) -> Result<&'static Bug> {
    let known = bugs::all().iter().map(|bug| &*bug.name);
    let unknown = || Error::unknown("bug", &bugs::canonical_name(name), known);
    bugs::find(name).ok_or_else(|| hint(name).map_or_else(unknown, Error::Usage))
}

fn conclusion(results: &[BugResult]) -> Conclusion {
    let searches: Vec<_> = results.iter().flat_map(|r| r.search.as_ref()).collect();
    let conclusion = caught(&searches, results.len(), "bugs");
    let reason = match results.len() {
        _ if !conclusion.is_passed() => return conclusion,
        1 => "the bug was reproduced and caught",
        count => &format!("{count} bugs were reproduced in production code and caught"),
    };
    Conclusion::new(Verdict::Passed, reason)
}
