//! `check live`: checks that the ensemble serves clients again after the faults end.
//!
//! The model selects the method. The bounded Zab models and the service model follow deterministic
//! fair schedules from every state. The unbounded model covers every fair run. The other
//! protocols check that a fault-free path to completion exists, and show their known livelocks.
//!
//! Spec: `spec/7-convergence.md`, `spec/13-liveness.md`.

use super::run::{self, Engine, Format};
use super::select::{self, Plan};
use super::{AllBounds, bounds};
use crate::error::{Error, Result};
use clap::Args;
use console::{errln, outln};
use display::conclusion::{Conclusion, Verdict};
use display::style::Palette;
use display::table::{grouped, seconds};
use explore::coverage::Coverage;
use explore::output::OutputFiles;
use explore::trace_file;
use models::liveness::converge;
use models::liveness::fair_runs::{self, Report};
use models::mutants::cases;
use models::service;
use models::unbounded::{self, Unbounded};
use models::zab::bounds::Bounds;
use models::zab::catalogue::Spec;
use models::zab::coverage;
use protocols::protocol::PropertyKind;
use search::engine::Limits;
use std::path::PathBuf;
use verification::Mutant;

/// The options of `check live`.
#[derive(Args)]
#[group(skip)]
pub struct Options {
    /// The model or protocol (see `check list models`) [default: all, or unbounded if one of its
    /// options is given]
    model: Option<String>,
    /// Check a mutant or a historical bug in the model unbounded, and search for a counterexample
    #[arg(long, value_name = "NAME")]
    mutant: Option<String>,
    /// Print the path to the state that takes longest to recover, and the recovery (bounded Zab
    /// models only)
    #[arg(long, help_heading = "Output")]
    worst: bool,
    /// Write the counterexample as an SVG sequence diagram (model unbounded only)
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    svg: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Bounds")]
    bounds: Option<Bounds>,
    #[command(flatten)]
    service: Option<service::bounds::Options>,
    #[command(flatten)]
    unbounded: Option<unbounded::bounds::Options>,
}

/// One part of a liveness check.
pub enum Check {
    /// Convergence of bounded Zab models under the fair schedules.
    Convergence(Vec<(&'static Spec, Bounds)>),
    /// A model that evaluates its progress properties during the ordinary search: the service, or
    /// the other protocols.
    Search(Plan),
    /// Every fair run of the unbounded model.
    FairRuns(unbounded::bounds::Bounds),
}

/// A mutant can have infinitely many states, so its search restarts with these growing limits.
const MUTANT_STATE_LIMITS: [usize; 4] = [300, 3_000, 30_000, 300_000];

impl Options {
    /// Returns the selected checks. Fails if an option does not apply to the selected model.
    pub fn checks(&self) -> Result<Vec<Check>> {
        let needs_unbounded =
            self.mutant.is_some() || self.svg.is_some() || self.unbounded.is_some();
        let implied = needs_unbounded.then_some(unbounded::NAME);
        let Some(model) = self.model.as_deref().or(implied) else {
            if self.bounds.is_some() || self.service.is_some() {
                return Err(Error::usage("bounds need a model: check live MODEL ..."));
            }
            let convergence = Check::Convergence(converge::runs(None));
            return Ok(vec![
                convergence,
                self.service_check()?,
                Check::Search(progress_only(Plan::of_all_protocols())),
                self.fair_runs_check()?,
            ]);
        };
        if needs_unbounded && model != unbounded::NAME {
            bounds::not_of_unbounded(self.unbounded)?;
            return Err(Error::usage(
                "--mutant and --svg apply only to the model unbounded",
            ));
        }
        let is_protocol = protocols::find(model).is_some();
        if self.worst && (is_protocol || [unbounded::NAME, service::NAME].contains(&model)) {
            return Err(Error::usage(
                "--worst applies only to the bounded Zab models",
            ));
        }
        let check = match model {
            unbounded::NAME => self.fair_runs_check()?,
            service::NAME => self.service_check()?,
            _ if is_protocol => self.protocol_check(model)?,
            _ => self.convergence_check(select::find(model)?)?,
        };
        Ok(vec![check])
    }

    fn convergence_check(&self, spec: &'static Spec) -> Result<Check> {
        let name = spec.setting.name;
        let runs = match bounds::not_of_service(self.bounds, self.service.clone())? {
            Some(bounds) if bounds.por => {
                return Err(Error::usage(
                    "--por skips states, but check live must start from every state",
                ));
            }
            Some(bounds) => vec![(spec, spec.validate(bounds)?)],
            None => converge::runs(Some(name)),
        };
        if runs.is_empty() {
            return Err(Error::usage(format!(
                "the model {name} has no default bounds for check live; give bounds"
            )));
        }
        Ok(Check::Convergence(runs))
    }

    fn service_check(&self) -> Result<Check> {
        let bounds = bounds::of_service(self.bounds, self.service.clone())?;
        Ok(Check::Search(select::service_liveness(bounds)))
    }

    fn protocol_check(&self, name: &str) -> Result<Check> {
        if self.bounds.is_some() || self.service.is_some() {
            return Err(Error::usage(format!(
                "to check {name} with other bounds, use check run {name}"
            )));
        }
        let plan = select::plan(Some(name), AllBounds::default())?;
        Ok(Check::Search(progress_only(plan)))
    }

    fn fair_runs_check(&self) -> Result<Check> {
        let default = Bounds::new(3, 2, 1, 0);
        let given = bounds::not_of_service(self.bounds, self.service.clone())?.unwrap_or(default);
        if given != default && given != default.with_pending_saves() {
            return Err(Error::usage(
                "check live unbounded always has three servers; of the shared bounds, it accepts only --pending-saves",
            ));
        }
        let mut bounds = self.unbounded.unwrap_or_default().of(given);
        if bounds.election {
            bounds.epochs.get_or_insert(1); // Two epochs take far longer.
        }
        Ok(Check::FairRuns(bounds))
    }
}

/// Removes the known weaknesses that do not concern progress.
fn progress_only(mut plan: Plan) -> Plan {
    plan.claims
        .retain(|claimed| claimed.property.term == PropertyKind::Progress);
    plan
}

/// Runs the selected checks until one does not pass. Returns `Ok(true)` if all properties hold, or
/// if the selected mutant is caught.
pub fn run(options: &Options, limits: Limits) -> Result<bool> {
    for check in options.checks()? {
        let conclusion = match check {
            Check::Convergence(runs) => converge::run_all(
                &runs,
                options.worst,
                limits,
                &Coverage::new(&coverage::AXES),
            ),
            Check::Search(plan) => {
                run::run_all(
                    plan,
                    Engine::Check,
                    limits,
                    Format::Tables,
                    &OutputFiles::default(),
                )?
                .conclusion
            }
            Check::FairRuns(bounds) => check_fair_runs(options, bounds, limits)?,
        };
        conclusion.print();
        if !conclusion.is_passed() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Checks every fair run of the unbounded model, and prints the counts and any counterexample.
fn check_fair_runs(
    options: &Options,
    bounds: unbounded::bounds::Bounds,
    limits: Limits,
) -> Result<Conclusion> {
    let (report, conclusion) = match &options.mutant {
        None => {
            let report =
                fair_runs::check(&Unbounded::for_liveness(bounds, Mutant::Unmodified), limits);
            let conclusion = unmodified_conclusion(&report, bounds);
            (report, conclusion)
        }
        Some(name) => {
            let mut all = cases::all();
            let case = all.find(|(known, _)| known == name);
            let (name, case) = case.ok_or_else(|| {
                Error::unknown("mutant", name, cases::all().map(|(name, _)| name))
            })?;
            let mut model = Unbounded::for_liveness(bounds, case.variant);
            model.environment.mutant = Some(name);
            let report = search_for(&model, limits);
            let conclusion = mutant_conclusion(&report);
            (report, conclusion)
        }
    };
    outln!(
        "{bounds}: the faults can end in {} states; the fault-free suffix has {} states and {} steps ({}).",
        grouped(report.faults),
        grouped(report.states),
        grouped(report.steps),
        seconds(report.elapsed),
    );
    if let Some((_, run)) = &report.violation {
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
    Ok(conclusion)
}

/// Searches for a counterexample with growing state limits.
fn search_for(model: &Unbounded, limits: Limits) -> Report {
    let most = limits.max_states.unwrap_or(usize::MAX);
    let mut steps = MUTANT_STATE_LIMITS
        .into_iter()
        .filter(|states| *states < most);
    loop {
        let next = steps.next();
        let limits = Limits {
            max_states: next.or(limits.max_states),
            ..limits
        };
        let report = fair_runs::check(model, limits);
        let is_over = report.violation.is_some() || report.is_complete;
        if is_over || next.is_none() || explore::run::interrupted() {
            return report;
        }
    }
}

fn unmodified_conclusion(report: &Report, bounds: unbounded::bounds::Bounds) -> Conclusion {
    if let Some((property, _)) = &report.violation {
        return Conclusion::new(Verdict::Failed, format!("{property} is violated"));
    }
    if !report.is_complete {
        return incomplete();
    }
    // Without writes, the claim about delivery would be vacuous.
    let delivers = if bounds.max_in_flight > 0 {
        " and delivers its writes"
    } else {
        ""
    };
    let election = if bounds.election {
        "the real election"
    } else {
        "an election oracle"
    };
    let reason = format!(
        "on every fair run, the ensemble serves clients{delivers} after the faults end, with \
         {election} and the assumptions in spec/13-liveness.md"
    );
    Conclusion::new(Verdict::Passed, reason)
}

fn mutant_conclusion(report: &Report) -> Conclusion {
    if report.violation.is_some() {
        Conclusion::new(Verdict::Passed, "the mutant was caught")
    } else if report.is_complete {
        Conclusion::new(Verdict::Failed, "the mutant violates no liveness property")
    } else {
        incomplete()
    }
}

fn incomplete() -> Conclusion {
    Conclusion::new(
        Verdict::Incomplete,
        "no counterexample was found before the search was stopped",
    )
}
