//! `check` without a subcommand: the quick suite, or every recorded configuration with `--all`.

use super::limits::SearchLimits;
use super::registry::{self, model_names};
use super::run::{self, Engine, Format};
use super::select::Plan;
use crate::error::Result;
use crate::program;
use crate::report::overview::{self, Overview};
use clap::Args;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::output::OutputOptions;
use keepright_engine::explore::registry::Configuration;
use keepright_platform::outln;
use keepright_zab_models::liveness::report::{self, Detail};

/// The options of `check` without a subcommand.
#[derive(Args)]
pub struct Suite {
    /// Search every recorded configuration and check convergence (several minutes, about 3 GB)
    #[arg(long)]
    all: bool,
    /// Also print tables of all searches, invariants and models
    #[arg(short, long, help_heading = "Output")]
    verbose: bool,
    /// Print how often each kind of input was exercised in each server state
    #[arg(long, conflicts_with = "json", help_heading = "Output")]
    coverage: bool,
    #[command(flatten, next_help_heading = "Output")]
    output: OutputOptions,
    #[command(flatten, next_help_heading = "Limits")]
    limits: SearchLimits,
}

impl Suite {
    /// Runs the suite. Returns `Ok(true)` if it passes.
    pub fn run(&self) -> Result<bool> {
        let limits = self.limits.get();
        let format = if self.verbose || self.output.json {
            Format::detailed(&self.output)
        } else {
            Format::Overview
        };
        let plan = if self.all {
            Plan::recorded(model_names())?
        } else {
            default_plan()
        };
        if format == Format::Overview {
            outln!("{}", overview::introduction(plan.runs.len()));
        }
        let planned = Vec::from_iter(plan.runs.iter().map(|model| model.model_info()));
        let mut results = run::run_all(plan, Engine::Check, limits, format, &self.output.files)?;
        let overview = Overview {
            planned: &planned,
            runs: &results.runs,
        };
        if results.conclusion.is_passed()
            && let Some(subject) = overview.untested().first()
        {
            let reason = format!("vacuous, no search tests {subject:?}");
            results.conclusion = Conclusion::new(Verdict::Failed, reason);
        }
        let coverage = results.coverage();
        let mut progress = None;
        if self.all && program::is_check() && results.conclusion.is_passed() {
            let detail = if format == Format::Tables {
                Detail::Tables
            } else {
                Detail::Quiet
            };
            let (liveness, _) = report::run(&report::suite_checks(), detail, limits, &coverage);
            let further = liveness.and(run::coverage_conclusion(&coverage));
            results.conclusion = results.conclusion.and(further.clone());
            progress = Some(further);
        }
        if self.coverage {
            outln!("{}", coverage.table());
        }
        if format != Format::Json {
            if self.verbose {
                overview.print_models();
            }
            overview.print_statements();
            if results.conclusion.is_passed() {
                overview.print_scope(self.all, progress.as_ref());
                results.conclusion.summarize(&format!(
                    "every invariant of {} searches holds within the bounds",
                    planned.len()
                ));
            }
            outln!();
        }
        Ok(results.finish())
    }
}

/// Returns the configurations of the program's default searches, in order.
pub fn default_configurations() -> impl Iterator<Item = Configuration> {
    program::current()
        .default_searches
        .iter()
        .map(|(heading, _)| {
            let mut recorded = registry::own().iter().flat_map(|model| &model.recorded);
            let found = recorded.find(|it| it.to_string() == *heading).cloned();
            found.unwrap_or_else(|| panic!("{heading} is not a recorded configuration"))
        })
}

/// Plans the program's default searches.
pub fn default_plan() -> Plan {
    let runs = default_configurations().map(|it| it.unmodified());
    let searches = program::current().default_searches.iter();
    Plan {
        usual_states: searches.map(|(_, states)| *states).collect(),
        // `Overview::untested` requires the witnesses, and accepts one from any model.
        ..Plan::of_runs(runs.collect(), false)
    }
}
