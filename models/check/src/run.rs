//! `check run`: runs the planned searches and prints their results.

use super::select::Plan;
use crate::error::{Error, Result};
use crate::report::json;
use crate::{loss, program};
use clap::ValueEnum;
use keepright_engine::explore::coverage::Coverage;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::display::style::wrapped;
use keepright_engine::explore::display::table::grouped;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::output::{OutputFiles, OutputOptions};
use keepright_engine::explore::run::{Run, interrupted};
use keepright_engine::explore::summary;
use keepright_engine::explore::trace::TraceReport;
use keepright_engine::search::engine::{End, Limits};
use keepright_platform::console;
use keepright_platform::{errln, outln};
use keepright_properties::refinement;
use keepright_protocols::claims;
use keepright_zab_models::bounded::coverage;
use serde_json::Value;

/// The search engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    /// keepright's parallel breadth-first search
    #[default]
    Check,
    /// Stateright's search, which is slower and must give the same verdict
    Stateright,
}

/// The form of a report.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// No tables. The caller summarizes the results.
    Overview,
    /// One row per search and one per invariant.
    Tables,
    /// One JSON document.
    Json,
}

impl Format {
    /// Returns the detailed format that `output` selects.
    pub fn detailed(output: &OutputOptions) -> Self {
        if output.json {
            Self::Json
        } else {
            Self::Tables
        }
    }
}

/// The results of a [`Plan`].
pub struct Results {
    pub runs: Vec<Run>,
    pub conclusion: Conclusion,
    planned: usize,
    claims: Value,
    format: Format,
}

impl Results {
    /// Prints the verdict, or the whole report if it is JSON. Returns whether the check passed.
    pub fn finish(self) -> bool {
        if self.format == Format::Json {
            let mut report = json::runs(&self.runs, self.planned, &self.conclusion);
            report["claims"] = self.claims;
            outln!("{report:#}");
        } else {
            self.conclusion.print();
        }
        self.conclusion.is_passed()
    }

    /// Returns the kinds of input that the searches of the Zab models exercised.
    pub fn coverage(&self) -> Coverage {
        let total = Coverage::new(&coverage::AXES);
        for coverage in self.runs.iter().filter_map(|run| run.coverage.as_ref()) {
            total.merge(coverage);
        }
        total
    }
}

/// Runs the searches of `plan`. If they pass, looks for the known weaknesses of the other
/// protocols. Prints everything except the verdict and the JSON report, which [`Results::finish`]
/// prints.
pub fn run_all(
    plan: Plan,
    engine: Engine,
    limits: Limits,
    format: Format,
    files: &OutputFiles,
) -> Result<Results> {
    if matches!(engine, Engine::Stateright) && limits.max_time.is_some() {
        // A search with one thread would ignore the limit.
        let problem = "--max-time does not apply to --engine stateright; use --max-states";
        return Err(Error::usage(problem));
    }
    let planned = plan.runs.len();
    let runs = search_all(plan.runs, &plan.usual_states, engine, limits, format);
    let mut conclusion = summary::conclusion(&runs, planned, plan.witnesses);
    let mut claims = Vec::new();
    if conclusion.is_passed() && !plan.claims.is_empty() {
        // These searches are small and need full traces, so each process runs them by itself.
        let local = Limits {
            workers: None,
            checkpoint: None,
            ..limits
        };
        claims = claims::try_all(&plan.claims, local);
        let of_claims = claims::conclusion(&claims, plan.claims.len());
        conclusion = if runs.is_empty() {
            of_claims
        } else {
            conclusion.and(of_claims)
        };
    }
    let counterexample = runs.iter().find_map(|run| run.counterexample.as_ref());
    let panicked = claims.iter().find(|claim| claim.outcome.has_panicked());
    let counterexample = counterexample.or_else(|| panicked?.trace.as_ref());
    let found = claims.iter().filter(|claim| claim.as_claimed());
    let claim_traces = found.filter_map(|claim| claim.trace.as_ref());
    files.write(counterexample.or(claim_traces.clone().next()))?;
    if format == Format::Tables && planned > 0 {
        outln!("\n{}", summary::remarks(&runs));
        outln!(
            "{}\n{}\n",
            summary::STATUS_LEGEND,
            summary::invariant_table(&runs)
        );
    }
    if format != Format::Json
        && let Some(counterexample) = counterexample
    {
        counterexample.print();
        if counterexample.trace.invariant.as_deref() == Some(refinement::ID) && program::is_check()
        {
            loss::print(&counterexample.trace, limits);
        }
        outln!("docs/src/protocol/counterexamples.md explains how to read the steps.\n");
    }
    if format == Format::Tables {
        if plan.print_claim_traces {
            claim_traces.for_each(TraceReport::print);
        }
        console::write_stdout(format_args!("{}", claims::table(&claims)));
    }
    Ok(Results {
        conclusion,
        planned,
        claims: claims::json(&claims),
        format,
        runs,
    })
}

/// The multiple of its usual size at which a search counts as endless. Harmless changes to the
/// protocol add fewer states.
const MAX_GROWTH: usize = 10;

/// The number of states that even the smallest search may reach.
const MIN_LIMIT: usize = 100_000;

/// Searches the models in order, and prints each row when it is known. Stops after a violation, a
/// failed search, an interrupt, or the second search that far exceeds its `usual_states`.
fn search_all(
    models: Vec<Box<dyn Exploration>>,
    usual_states: &[usize],
    engine: Engine,
    limits: Limits,
    format: Format,
) -> Vec<Run> {
    let table = summary::runs();
    if format == Format::Tables && !models.is_empty() {
        outln!("{}\n{}", summary::BOUNDS_LEGEND, table.header());
    }
    let mut runs = Vec::new();
    let planned = models.len();
    let mut overgrown = 0;
    for (index, model) in models.into_iter().enumerate() {
        let usual = usual_states
            .get(index)
            .filter(|_| limits.max_states.is_none());
        let most = usual.map(|usual| MIN_LIMIT.max(MAX_GROWTH * usual));
        let limits = Limits {
            max_states: limits.max_states.or(most),
            ..limits
        };
        let run = match engine {
            Engine::Check => {
                let run = model.run(limits, &format!("[{}/{planned}] ", index + 1));
                let is_overgrown = most.is_some_and(|most| run.outcome.distinct >= most);
                if let Some(usual) =
                    usual.filter(|_| is_overgrown && run.outcome.end == End::Stopped)
                {
                    overgrown += 1;
                    errln!("\n{}", wrapped("", 0, &advice(&*model, &run, *usual)));
                }
                run
            }
            Engine::Stateright => model.erased().run_by_stateright(limits),
        };
        let has_failed = matches!(run.outcome.end, End::Violation | End::Failed);
        let must_stop = has_failed || overgrown > 1 || interrupted();
        match format {
            Format::Tables => outln!("{}", table.row(summary::row(&run))),
            Format::Json => errln!("{}", summary::line(&run)),
            Format::Overview => {}
        }
        runs.push(run);
        if must_stop {
            break;
        }
    }
    runs
}

/// Explains why a search was stopped, and what to do about it.
fn advice(model: &dyn Exploration, run: &Run, usual: usize) -> String {
    let field = model
        .field_that_grows()
        .map_or(String::new(), |(path, count)| {
            format!(" The field with the most values is {path}, with at least {count}.")
        });
    format!(
        "The search {} {} usually has {} states, and was stopped at {}. It never ends if a server's \
         state or a message counts without a limit, or if elections repeat without a fault.{field} \
         Give such a counter a limit in Config. To search without this check, run: {} run {}",
        run.name,
        run.bounds,
        grouped(usual),
        grouped(run.outcome.distinct),
        program::current().name,
        model.command()
    )
}

/// Returns a verdict that passes if every kind of input had an effect in some state.
pub fn coverage_conclusion(coverage: &Coverage) -> Conclusion {
    let missing = coverage.missing();
    if missing.is_empty() {
        return Conclusion::new(Verdict::Passed, "every kind of input had an effect");
    }
    let reason = format!("not covered: {} never had an effect", missing.join(", "));
    Conclusion::new(Verdict::Failed, reason)
}
