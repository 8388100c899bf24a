//! `check bugs`: verifies that the models detect historical bugs.

use crate::controls::Controls;
use crate::error::{Error, Result};
use crate::mutants::{CaseOptions, caught};
use crate::registry::find_mutant;
use crate::report::bugs::{BugResult, comparison_with_tlc, count, explanation, heading, table};
use crate::report::cases::{LEGEND, Search};
use crate::report::json;
use crate::select::{hint, zab_mutant};
use clap::Args;
use explore::display::conclusion::{Conclusion, Verdict};
use explore::registry::AnyCase;
use explore::run::interrupted;
use explore::trace::TraceReport;
use std::collections::BTreeMap;
use std::rc::Rc;
use zab_models::bugs::{self, Bug, Category};

/// The options of `check bugs`.
#[derive(Args)]
pub struct Bugs {
    /// Explain only this bug, such as zk4643 or ZOOKEEPER-4643, and print its counterexample
    pub name: Option<String>,
    #[command(flatten)]
    options: CaseOptions,
}

impl Bugs {
    /// Searches the mutant of each selected bug. For reproduced or named Zab bugs, it then searches
    /// the unmodified protocol within the same bounds. Returns `Ok(true)` if every applicable bug
    /// is caught and all control searches pass.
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

        // `check mutants` covers the analogous mutants, so their controls run only for a single
        // bug.
        let is_controlled =
            |bug: &Bug| self.name.is_some() || bug.category() == Category::Reproduced;
        let controlled = results.iter().filter(|result| is_controlled(result.bug));
        let mutants = controlled.clone().filter_map(|result| result.bug.mutant());
        let zab_cases = mutants.filter_map(|name| zab_mutant(name).ok());
        let unmodified = Controls::unmodified(zab_cases, options.limits.get());
        let mut conclusion = conclusion(&results);
        if unmodified.planned > 0 {
            let subject = "the unmodified protocol within the same bounds";
            conclusion = conclusion.and(unmodified.conclusion(subject));
        }
        if !options.output.json {
            unmodified.print_failures();
        }
        let searches: Vec<_> = controlled.flat_map(|r| r.search.as_deref()).collect();
        let fields = json::bugs(&results, &traces, &unmodified);
        Ok(options.finish("bugs", fields, &searches, conclusion))
    }

    /// Explains one bug and searches its mutant for a counterexample.
    fn search_one(&self, bug: &'static Bug) -> (Vec<BugResult>, Vec<TraceReport>) {
        self.options.print(&explanation(bug));
        let Some(case) = bug.mutant().and_then(find_mutant) else {
            return (vec![BugResult { bug, search: None }], Vec::new());
        };
        let case = AnyCase {
            name: &bug.name,
            ..case
        };
        let (mut searches, traces) = self.options.search("bug", vec![case], true);
        self.options.print("");
        let search = searches.pop().map(Rc::new);
        (vec![BugResult { bug, search }], traces)
    }

    /// Prints one table per category. A mutant that several bugs share is searched only once.
    fn search_all(&self) -> Vec<BugResult> {
        let print = |text: &str| self.options.print(text);
        let limits = self.options.limits.get();
        let mut searches = BTreeMap::new();
        let mut search = |name| {
            let case = find_mutant(name)?;
            let run = || Rc::new(Search::run(case, limits, false).0);
            Some(Rc::clone(searches.entry(name).or_insert_with(run)))
        };
        let mut results = Vec::new();
        print("To see the explanation and the counterexample of one bug: check bugs NAME");
        print(LEGEND);
        for category in Category::ALL {
            let all = bugs::all().iter();
            let bugs: Vec<_> = all.filter(|bug| bug.category() == category).collect();
            let table = table(&bugs);
            if !interrupted() {
                print(&format!("{}\n\n{}", heading(category), table.header()));
            }
            for bug in bugs {
                let mut result = BugResult { bug, search: None };
                if !interrupted() {
                    result.search = bug.mutant().and_then(&mut search);
                    print(&table.row(result.cells()));
                }
                results.push(result);
            }
            print("");
        }
        results
    }
}

fn find(name: &str) -> Result<&'static Bug> {
    let known = bugs::all().iter().map(|bug| &*bug.name);
    let unknown = || Error::unknown("bug", &bugs::canonical_name(name), known);
    bugs::find(name).ok_or_else(|| hint(name).map_or_else(unknown, Error::Usage))
}

/// Returns the verdict, with a separate count for each category.
fn conclusion(results: &[BugResult]) -> Conclusion {
    let [reproduced, analogous, not_applicable] = count(results);
    let searches: Vec<_> = results.iter().flat_map(|r| r.search.as_deref()).collect();
    let conclusion = caught(&searches, reproduced + analogous, "bugs");
    let reason = match (reproduced, analogous, not_applicable) {
        _ if !conclusion.is_passed() => return conclusion,
        (1, 0, 0) => "the bug was reproduced and caught",
        (0, 1, 0) => "the analogous mutant was caught",
        (0, 0, 1) => "the bug is not applicable, so nothing was searched",
        _ => &format!(
            "{reproduced} bugs were reproduced in production code and caught, {analogous} have an \
             analogous mutant that was caught, {not_applicable} are not applicable"
        ),
    };
    Conclusion::new(Verdict::Passed, reason)
}
