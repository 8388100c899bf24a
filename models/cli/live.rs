//! `check live`: does the ensemble get to work, on every fair run?
//!
//! Spec: `spec/13-liveness.md`. What it must never do: call a search complete that a limit has ended.

use crate::liveness::fair_runs::{self, Report};
use crate::mutants::cases;
use crate::unbounded::Unbounded;
use crate::unbounded::bounds;
use crate::zab::bounds as budgets;
use clap::Args;
use console::{errln, outln};
use display::conclusion::{Conclusion, Verdict};
use display::style::Palette;
use display::table::{grouped, seconds};
use display::unknown::unknown;
use explore::trace_file;
use search::engine::Limits;
use std::path::PathBuf;
use zab::Mutant;

/// What is asked, and of which protocol.
#[derive(Args)]
pub struct Options {
    /// A mutant or a bug instead of the unmodified protocol: a run that shows it is looked for
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    #[command(flatten)]
    alive: Option<bounds::Options>,
    /// Saves take time to become durable, and a crash may lose them
    #[arg(long, help_heading = "Of the model unbounded")]
    pending_saves: bool,
    /// Draw the run that was found as a sequence diagram, in SVG
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    svg: Option<PathBuf>,
}

/// A broken variant may have states without an end: it is explored this far, and further if nothing was found.
const SO_FAR: [usize; 4] = [300, 3_000, 30_000, 300_000];

/// `Ok(true)` if everything holds; of a mutant if a run was found that shows it.
pub fn run(options: &Options, limits: Limits) -> Result<bool, String> {
    let ensemble = budgets::Bounds {
        pending_saves: options.pending_saves,
        ..budgets::Bounds::new(3, 0, 0, 0)
    };
    let mut bounds = options.alive.unwrap_or_default().of(ensemble);
    if bounds.election {
        bounds.epochs.get_or_insert(1); // With two it takes far longer.
    }
    let (report, conclusion) = match &options.mutant {
        None => {
            let report =
                fair_runs::check(&Unbounded::for_liveness(bounds, Mutant::Unmodified), limits);
            let conclusion = of_faithful(&report);
            (report, conclusion)
        }
        Some(name) => {
            let mut all = cases::all();
            let case = all.find(|(known, _)| known == name);
            let (name, case) =
                case.ok_or_else(|| unknown("mutant", name, cases::all().map(|(name, _)| name)))?;
            let mut model = Unbounded::for_liveness(bounds, case.variant);
            model.environment.mutant = Some(name);
            let report = search_for(&model, limits);
            let conclusion = of_mutant(&report);
            (report, conclusion)
        }
    };
    outln!(
        "{bounds}: the faults may end in {} states. {} states follow, with {} steps, in {}.",
        grouped(report.faults),
        grouped(report.states),
        grouped(report.steps),
        seconds(report.elapsed),
    );
    if let Some((_, run)) = &report.against {
        let title = run.trace.title();
        console::write_stdout(format_args!(
            "{}",
            run.trace.text(&title, Palette::of_stdout())
        ));
        outln!();
        if let Some(file) = &options.svg {
            trace_file::write(file, &run.diagram.draw())?;
            errln!("The sequence diagram is in {}", file.display());
        }
    } else if options.svg.is_some() {
        errln!("check: there is no counterexample, so no file was written");
    }
    conclusion.print();
    Ok(conclusion.is_passed())
}

/// Looks further and further for a run on which a broken variant never gets to work.
fn search_for(model: &Unbounded, limits: Limits) -> Report {
    let most = limits.max_states.unwrap_or(usize::MAX);
    let mut steps = SO_FAR.into_iter().filter(|states| *states < most);
    loop {
        let next = steps.next();
        let limits = Limits {
            max_states: next.or(limits.max_states),
            ..limits
        };
        let report = fair_runs::check(model, limits);
        let is_over = report.against.is_some() || report.is_complete;
        if is_over || next.is_none() || explore::run::interrupted() {
            return report;
        }
    }
}

fn of_faithful(report: &Report) -> Conclusion {
    match &report.against {
        Some((property, _)) => {
            Conclusion::new(Verdict::Failed, format!("{property} does not hold"))
        }
        None if !report.is_complete => {
            let reason =
                "no run was found on which it never gets to work, but not everything was explored";
            Conclusion::new(Verdict::Incomplete, reason)
        }
        None => {
            let reason = "from every state, on every fair run, the ensemble gets to work and delivers what is written";
            Conclusion::new(Verdict::Passed, reason)
        }
    }
}

fn of_mutant(report: &Report) -> Conclusion {
    match (&report.against, report.is_complete) {
        (Some(_), _) => Conclusion::new(Verdict::Passed, "it was caught, as it should be"),
        (None, true) => Conclusion::new(Verdict::Failed, "it gets to work all the same"),
        (None, false) => {
            let reason = "no run was found so far on which it never gets to work";
            Conclusion::new(Verdict::Incomplete, reason)
        }
    }
}
