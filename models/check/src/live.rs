//! `check live`: checks that the ensemble serves clients again after the faults end.
//!
//! The model selects the method. The Zab models and the service model follow deterministic
//! fair schedules from every state. With `--fair`, the check covers every fair run. The other
//! protocols check that a fault-free path to completion exists, and show their known livelocks.
//!
//! Spec: `spec/verification/convergence.md`, `spec/verification/liveness.md`.

use super::registry::{self, ModelOptions};
use super::run::{self, Engine, Format};
use super::select::{Plan, zab_mutant};
use crate::error::{Error, Result};
use clap::Args;
use keepright_engine::explore;
use keepright_engine::explore::coverage::Coverage;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::output::OutputFiles;
use keepright_engine::explore::registry::Configuration;
use keepright_engine::explore::trace_file;
use keepright_engine::search::engine::Limits;
use keepright_platform::errln;
use keepright_protocols::protocol::PropertyKind;
use keepright_zab_models::bounded::bounds::Bounds;
use keepright_zab_models::bounded::catalogue::{self, Spec};
use keepright_zab_models::bounded::coverage;
use keepright_zab_models::liveness::report::{self, Detail, FAIR_MODEL};
use std::path::PathBuf;

/// The options of `check live`.
#[derive(Args)]
#[group(skip)]
pub struct Options {
    /// The model or protocol (see the command list) [default: all]
    model: Option<String>,
    /// Check every fair run of the model production, instead of a few schedules
    #[arg(long, conflicts_with = "worst")]
    fair: bool,
    /// Search for a counterexample with a mutant or a historical bug (needs --fair)
    #[arg(long, value_name = "NAME", requires = "fair")]
    mutant: Option<String>,
    /// Print the path to the state that takes longest to recover, and the recovery (bounded Zab
    /// models only)
    #[arg(long, help_heading = "Output")]
    worst: bool,
    /// Write the counterexample as an SVG sequence diagram (needs --fair)
    #[arg(long, value_name = "FILE", requires = "fair", help_heading = "Output")]
    svg: Option<PathBuf>,
    #[command(flatten)]
    bounds: ModelOptions<true>,
}

/// One part of a liveness check.
pub enum Check {
    /// Checks of the Zab models, which share one report.
    Zab(Vec<report::Check>),
    /// A model that evaluates its progress properties during the ordinary search: the service, or
    /// the other protocols.
    Search(Plan),
}

impl Options {
    /// Returns the selected checks. Fails if an option does not apply to the selected model.
    pub fn checks(&self) -> Result<Vec<Check>> {
        let flags = &self.bounds.flags;
        let implied = self.fair.then_some(FAIR_MODEL);
        let Some(model) = self.model.as_deref().or(implied) else {
            registry::reject_options(flags)?;
            if !crate::program::is_check() {
                let recorded = registry::own().iter().flat_map(|it| it.recorded.clone());
                return Ok(vec![search_check(&Vec::from_iter(recorded), flags)]);
            }
            let of_zab = report::suite_checks();
            let others =
                progress_check(keepright_protocols::ALL.iter().map(|kind| kind.info.name))?;
            return Ok(vec![Check::Zab(of_zab), others]);
        };
        let entry = registry::find(model)?;
        entry.check_options(flags)?;
        let is_bounded_zab = catalogue::find(model).is_some();
        if self.worst && !is_bounded_zab {
            let problem = "--worst applies only to the bounded Zab models";
            return Err(Error::usage(problem));
        }
        let check = if self.fair {
            self.fair_check(model)?
        } else if let Some(spec) = catalogue::find(model) {
            convergence_check(spec, flags.has_bounds().then(|| flags.group()))?
        } else if entry.recorded[0].converging().is_some() {
            search_check(&entry.selected(flags)?, flags)
        } else if keepright_protocols::find(model).is_none() {
            return Err(Error::usage(format!(
                "the model {model} has no separate liveness check; use {} run {model}",
                explore::program_name()
            )));
        } else if flags.has_bounds() {
            let problem = format!("to check {model} with other bounds, use check run {model}");
            return Err(Error::Usage(problem));
        } else {
            progress_check([model].into_iter())?
        };
        Ok(vec![check])
    }

    fn fair_check(&self, model: &str) -> Result<Check> {
        if model != FAIR_MODEL {
            let problem = format!("--fair applies only to the model {FAIR_MODEL}");
            return Err(Error::Usage(problem));
        }
        let flags = &self.bounds.flags;
        let bounds = flags.has_bounds().then(|| flags.group());
        let case = self.mutant.as_deref().map(zab_mutant).transpose()?;
        let mutant = case.map(|case| (case.name, case.mutant));
        Ok(Check::Zab(report::fair_checks(bounds, mutant)?))
    }
}

fn convergence_check(spec: &'static Spec, bounds: Option<Bounds>) -> Result<Check> {
    let name = spec.setting.name;
    let checks = match bounds {
        Some(bounds) if bounds.por => {
            let problem = "--por skips states, but check live must start from every state";
            return Err(Error::usage(problem));
        }
        Some(bounds) => vec![report::Check::Convergence(spec, spec.validate(bounds)?)],
        None => report::default_checks(Some(name)),
    };
    if checks.is_empty() {
        let problem = format!("the model {name} has no default bounds for check live; give bounds");
        return Err(Error::Usage(problem));
    }
    Ok(Check::Zab(checks))
}

/// Plans the searches of those `configurations` whose models check liveness during a search.
fn search_check(configurations: &[Configuration], flags: &Flags) -> Check {
    let runs = configurations.iter().filter_map(|it| it.converging());
    Check::Search(Plan::of_runs(runs.collect(), !flags.has_bounds()))
}

/// Plans the searches of other protocols, with only the known weaknesses that concern progress.
fn progress_check<'a>(protocols: impl Iterator<Item = &'a str>) -> Result<Check> {
    let mut plan = Plan::recorded(protocols)?;
    plan.claims
        .retain(|claimed| claimed.property.category == PropertyKind::Progress);
    Ok(Check::Search(plan))
}

/// Runs the selected checks until one does not pass. Returns `Ok(true)` if all properties hold, or
/// if the selected mutant is caught.
pub fn run(options: &Options, limits: Limits) -> Result<bool> {
    for check in options.checks()? {
        let conclusion = match check {
            Check::Zab(checks) => {
                let detail = if options.worst {
                    Detail::Slowest
                } else {
                    Detail::Tables
                };
                let (conclusion, diagram) =
                    report::run(&checks, detail, limits, &Coverage::new(&coverage::AXES));
                match (&options.svg, diagram) {
                    (Some(file), Some(diagram)) => {
                        trace_file::write(file, &diagram)?;
                        errln!("The sequence diagram is in {}", file.display());
                    }
                    (Some(_), None) => {
                        errln!("check: there is no counterexample, so no file was written")
                    }
                    (None, _) => {}
                }
                conclusion
            }
            Check::Search(plan) => {
                let files = OutputFiles::default();
                run::run_all(plan, Engine::Check, limits, Format::Tables, &files)?.conclusion
            }
        };
        conclusion.print();
        if !conclusion.is_passed() {
            return Ok(false);
        }
    }
    Ok(true)
}
