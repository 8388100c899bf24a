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
use console::errln;
use explore::coverage::Coverage;
use explore::output::OutputFiles;
use explore::trace_file;
use models::liveness::report::{self, Detail};
use models::mutants::cases;
use models::service;
use models::unbounded;
use models::zab::bounds::Bounds;
use models::zab::catalogue::Spec;
use models::zab::coverage;
use protocols::protocol::PropertyKind;
use search::engine::Limits;
use std::path::PathBuf;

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
    /// Checks of the Zab models, which share one report.
    Zab(Vec<report::Check>),
    /// A model that evaluates its progress properties during the ordinary search: the service, or
    /// the other protocols.
    Search(Plan),
}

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
            let mut of_zab = report::default_checks(None);
            of_zab.push(self.fair_runs_check()?);
            return Ok(vec![
                Check::Zab(of_zab),
                self.service_check()?,
                Check::Search(progress_only(Plan::of_all_protocols())),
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
            unbounded::NAME => Check::Zab(vec![self.fair_runs_check()?]),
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
            Some(bounds) => vec![report::Check::Convergence(spec, spec.validate(bounds)?)],
            None => report::default_checks(Some(name)),
        };
        if runs.is_empty() {
            return Err(Error::usage(format!(
                "the model {name} has no default bounds for check live; give bounds"
            )));
        }
        Ok(Check::Zab(runs))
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

    fn fair_runs_check(&self) -> Result<report::Check> {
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
        let find = |name: &str| {
            let case = cases::all().find(|(known, _)| *known == name);
            case.ok_or_else(|| Error::unknown("mutant", name, cases::all().map(|(name, _)| name)))
        };
        let case = self.mutant.as_deref().map(find).transpose()?;
        Ok(report::Check::FairRuns(
            bounds,
            case.map(|(name, case)| (name, case.variant)),
        ))
    }
}

/// Removes the known weaknesses that do not concern progress.
fn progress_only(mut plan: Plan) -> Plan {
    plan.claims
        .retain(|claimed| claimed.property.category == PropertyKind::Progress);
    plan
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
                run::run_all(
                    plan,
                    Engine::Check,
                    limits,
                    Format::Tables,
                    &OutputFiles::default(),
                )?
                .conclusion
            }
        };
        conclusion.print();
        if !conclusion.is_passed() {
            return Ok(false);
        }
    }
    Ok(true)
}
