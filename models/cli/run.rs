//! `check run`: explores what is planned, and prints what was found.

use super::select::Plan;
use crate::report::json;
use crate::zab::coverage;
use clap::ValueEnum;
use console::{errln, outln};
use display::conclusion::{Conclusion, Verdict};
use explore::coverage::Coverage;
use explore::output::OutputOptions;
use explore::run::{Run, interrupted};
use explore::summary;
use explore::trace::TraceReport;
use protocols::claims;
use search::engine::{End, Limits};

/// Who searches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    /// The engine of check
    #[default]
    Check,
    /// Stateright's own, slower one: both must find the same
    Stateright,
}

/// What was explored, and what that comes to.
pub struct Done {
    pub runs: Vec<Run>,
    pub conclusion: Conclusion,
}

/// Explores each model within its bounds, looks for the known weaknesses of the other protocols, and prints what was found,
/// but for the conclusion.
pub fn run_all(
    plan: Plan,
    engine: Engine,
    limits: Limits,
    output: &OutputOptions,
) -> Result<Done, String> {
    let table = summary::runs();
    let has_table = !output.json && !plan.runs.is_empty();
    if has_table {
        outln!("{}\n{}", summary::BOUNDS_LEGEND, table.header());
    }
    let mut done: Vec<Run> = Vec::new();
    let planned = plan.runs.len();
    for exploration in plan.runs {
        let run = match engine {
            Engine::Check => exploration.run(limits),
            Engine::Stateright => exploration.run_by_stateright(limits),
        };
        match has_table {
            true => outln!("{}", table.row(summary::row(&run))),
            false => errln!("{}", summary::line(&run)),
        }
        let ended = run.outcome.end;
        done.push(run);
        if matches!(ended, End::Violation | End::Failed) || ended != End::Complete && interrupted()
        {
            break;
        }
    }
    let mut conclusion = summary::conclusion(&done, planned, plan.witnesses);
    let holds = done.is_empty() || conclusion.is_passed();
    // They are small, and ask for more than a search by several processes tells.
    let alone = Limits {
        workers: None,
        keep: None,
        ..limits
    };
    let claims = match holds {
        true => claims::try_all(&plan.claims, alone),
        false => Vec::new(),
    };
    if holds && !plan.claims.is_empty() {
        let claimed = claims::conclusion(&claims, plan.claims.len());
        conclusion = match done.is_empty() {
            true => claimed,
            false => conclusion.and(claimed),
        };
    }
    let told = done.iter().find_map(|run| run.counterexample.as_ref());
    let of_claims = claims.iter().filter_map(|claim| claim.trace.as_ref());
    output.files.write(told.or(of_claims.clone().next()))?;
    if output.json {
        let mut report = json::runs(&done, planned, &conclusion);
        report["claims"] = claims::json(&claims);
        outln!("{report:#}");
    } else {
        if has_table {
            outln!("\n{}", summary::remarks(&done));
            outln!(
                "{}\n{}\n",
                summary::STATUS_LEGEND,
                summary::invariant_table(&done)
            );
        }
        told.into_iter().for_each(TraceReport::print);
        if plan.told {
            of_claims.for_each(TraceReport::print);
        }
        console::write_stdout(format_args!("{}", claims::table(&claims)));
    }
    Ok(Done {
        runs: done,
        conclusion,
    })
}

/// The handlers of the actor that some runs have exercised.
pub fn exercised(runs: &[Run]) -> Coverage {
    let tally = Coverage::new(&coverage::AXES);
    let counted = runs.iter().filter_map(|run| run.coverage.as_ref());
    counted.for_each(|run| tally.merge(run));
    tally
}

/// Whether every kind of input has had an effect somewhere.
pub fn covered(tally: &Coverage) -> Conclusion {
    let missing = tally.missing();
    if missing.is_empty() {
        return Conclusion::new(Verdict::Passed, "every kind of input had an effect");
    }
    let reason = format!("not covered: {} never had an effect", missing.join(", "));
    Conclusion::new(Verdict::Failed, reason)
}
