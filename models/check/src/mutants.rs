//! `check mutants`: verifies that the invariants detect deliberately broken code.

use crate::controls::Controls;
use crate::error::{Error, Result};
use crate::limits::SearchLimits;
use crate::registry::all_mutants;
use crate::report::cases::{self, Search};
use crate::report::json;
use crate::select::hint;
use clap::Args;
use keepright_engine::explore;
use keepright_engine::explore::differences;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::output::OutputOptions;
use keepright_engine::explore::registry::AnyCase;
use keepright_engine::explore::run::interrupted;
use keepright_engine::explore::trace::TraceReport;
use keepright_engine::search::engine::End;
use keepright_engine::search::panics::NO_PANIC;
use keepright_platform::console;
use keepright_platform::outln;
use serde_json::Value;

/// The options of `check mutants`.
#[derive(Args)]
pub struct Mutants {
    /// Search only this mutant and print its counterexample
    pub name: Option<String>,
    #[command(flatten)]
    options: CaseOptions,
}

/// The options that `check mutants` and `check bugs` share.
#[derive(Args)]
pub struct CaseOptions {
    /// Also verify that the next smaller bounds have no violation
    #[arg(long)]
    smallest: bool,
    #[command(flatten, next_help_heading = "Output (--save and --svg need a name)")]
    pub output: OutputOptions,
    #[command(flatten, next_help_heading = "Limits")]
    pub limits: SearchLimits,
}

impl Mutants {
    /// Searches each selected mutant for a violation of its invariant. Returns `Ok(true)` if all
    /// are caught.
    pub fn run(&self) -> Result<bool> {
        let options = &self.options;
        options.require_name_for_files("mutants", self.name.is_some())?;
        let selected = self.selected()?;
        let planned = selected.len();
        let (searches, traces) = options.search("mutant", selected, self.name.is_some());
        options.show(&traces)?;
        options.print("");
        let searches = Vec::from_iter(&searches);
        let conclusion = caught(&searches, planned, "mutant cases");
        let fields = json::mutants(&searches, &traces);
        Ok(options.finish("mutants", fields, &searches, conclusion))
    }

    fn selected(&self) -> Result<Vec<AnyCase>> {
        let all: Vec<_> = all_mutants().collect();
        let Some(name) = &self.name else {
            return Ok(all);
        };
        let (selected, others): (Vec<_>, _) = all.into_iter().partition(|case| case.name == name);
        if !selected.is_empty() {
            Ok(selected)
        } else {
            let known = others.iter().map(|case| case.name);
            Err(hint(name).map_or_else(|| Error::unknown("mutant", name, known), Error::Usage))
        }
    }
}

impl CaseOptions {
    /// Rejects `--save` and `--svg` without a name, because there would be many counterexamples.
    pub fn require_name_for_files(&self, command: &str, has_name: bool) -> Result<()> {
        if !has_name && self.output.files.are_wanted() {
            let program = explore::program_name();
            return Err(Error::usage(format!(
                "--save and --svg need a single counterexample: {program} {command} NAME --save FILE"
            )));
        }
        Ok(())
    }

    /// Prints a line, unless the report is JSON.
    pub fn print(&self, text: &str) {
        if !self.output.json {
            outln!("{text}");
        }
    }

    /// Searches `selected` until an interrupt, and prints a table whose first column is `title`.
    /// Also returns the counterexamples if `with_traces` is set.
    pub fn search(
        &self,
        title: &'static str,
        selected: Vec<AnyCase>,
        with_traces: bool,
    ) -> (Vec<Search>, Vec<TraceReport>) {
        let table = cases::table(title, &selected);
        let limits = self.limits.get();
        self.print(&format!("{}\n{}", cases::LEGEND, table.header()));
        let mut searches = Vec::new();
        let mut traces = Vec::new();
        for case in selected {
            let (search, trace) = Search::run(case, limits, with_traces);
            self.print(&table.row(search.row()));
            searches.push(search);
            traces.extend(trace);
            if interrupted() {
                break;
            }
        }
        (searches, traces)
    }

    /// Prints the counterexamples, and writes the first one to the requested files.
    pub fn show(&self, traces: &[TraceReport]) -> Result<()> {
        self.output.files.write(traces.first())?;
        if !self.output.json {
            traces.iter().for_each(TraceReport::print);
        }
        Ok(())
    }

    /// With `--smallest`, checks that `searches` find no violation in the next smaller bounds.
    /// Prints the verdict, or the JSON report of `kind` with `fields`. Returns whether it passed.
    pub fn finish(
        &self,
        kind: &str,
        mut fields: Value,
        searches: &[&Search],
        mut conclusion: Conclusion,
    ) -> bool {
        let limits = self.limits.get();
        let smaller = self.smallest.then(|| Controls::smaller(searches, limits));
        if let Some(smaller) = &smaller {
            conclusion = conclusion.and(smaller.conclusion("the next smaller bounds"));
        }
        if self.output.json {
            fields["smaller"] = serde_json::json!(smaller);
            outln!("{:#}", json::report(kind, &conclusion, fields));
        } else {
            print_differences(searches);
            smaller.iter().for_each(Controls::print_failures);
            conclusion.print();
        }
        conclusion.is_passed()
    }
}

/// Prints all differences from a server for the searches of one mutant, and otherwise a summary.
fn print_differences(searches: &[&Search]) {
    let all = searches.iter().map(|it| &it.differences);
    if searches
        .iter()
        .all(|it| it.case.name == searches[0].case.name)
    {
        let titles = searches.iter().map(|it| it.case.configuration.to_string());
        console::write_stdout(format_args!("{}", differences::describe(titles.zip(all))));
    } else if let Some(summary) = differences::summarize(all) {
        outln!("{}", wrapped("", 4, &summary));
    }
}

/// Returns the verdict for `planned` searches that must each find a violation. `noun` names what
/// was searched, in the plural.
///
/// A mutant survives only if its search is complete. A search that stopped early makes the verdict
/// incomplete.
pub fn caught(searches: &[&Search], planned: usize, noun: &str) -> Conclusion {
    let count = |end| searches.iter().filter(|s| s.outcome.end == end).count();
    let caught = count(End::Violation);
    let survived = count(End::Complete);
    if let Some(Search { case, .. }) = searches.iter().find(|it| it.outcome.has_panicked()) {
        // A panic does not show that the invariant detects the mutant.
        let reason = format!("{NO_PANIC} is violated in the search of {}", case.name);
        Conclusion::new(Verdict::Failed, reason)
    } else if survived > 0 {
        let reason = format!("{survived} of {planned} {noun} were not caught");
        Conclusion::new(Verdict::Failed, reason)
    } else if caught < planned {
        let reason =
            format!("the search stopped early, {caught} of {planned} {noun} were caught so far");
        Conclusion::new(Verdict::Incomplete, reason)
    } else if planned == 1 {
        Conclusion::new(Verdict::Passed, "the mutant was caught")
    } else {
        Conclusion::new(Verdict::Passed, format!("all {planned} {noun} were caught"))
    }
}
