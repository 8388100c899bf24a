//! The operations of the command line on a model of any type.
//!
//! Only the search is compiled for each model. The other operations are compiled once, for
//! [`AnyModel`].

use super::checked::{Checked, ModelInfo};
use super::erased::AnyModel;
use super::error::Error;
use super::exact::{self, Comparison};
use super::explorer::Start;
use super::guarded::Guarded;
use super::run::{self, Run};
use super::trace::{Trace, TraceReport};
use super::{explorer, replay};
use crate::search::engine::{self, CheckpointConfig, Limits, Outcome};

/// A bounded model whose state type is hidden. Every [`Checked`] model implements this trait.
pub trait Exploration {
    /// Returns the name, bounds and invariants of the model.
    fn model_info(&self) -> ModelInfo;

    /// Returns the arguments of `check run` that select this model and its bounds.
    fn command(&self) -> String;

    /// Searches the model and reports progress on standard error, after `prefix`.
    fn run(&self, limits: Limits, prefix: &str) -> Run;

    /// Searches a mutant for a violation. `title` labels the progress report. Also returns the
    /// counterexample if one is found and `with_trace` is set, or if the model has panicked.
    fn find_violation(
        &self,
        title: &str,
        limits: Limits,
        with_trace: bool,
    ) -> (Outcome, Option<TraceReport>);

    /// See [`Checked::growing_field`].
    fn field_that_grows(&self) -> Option<(String, usize)>;

    /// Also erases the types of the states and the actions.
    fn erased(self: Box<Self>) -> AnyModel;
}

impl dyn Exploration {
    /// Searches a mutant, and serves the explorer at its counterexample until the process exits.
    ///
    /// # Errors
    ///
    /// Fails if the search finds no violation, or if the explorer cannot listen on `port`.
    pub fn serve_counterexample(self: Box<Self>, port: u16) -> Result<(), Error> {
        let heading = self.model_info().heading();
        let (_, report) = self.find_violation(&heading, explorer::search_limits(), true);
        let missing = || Error::Usage(format!("no violation was found in {heading}"));
        let address = report.ok_or_else(missing)?.address;
        run::exit_on_interrupt();
        self.erased().serve_from(port, Start::Path(&address))
    }

    /// Counts the states twice: by their hashes, and by comparing full states.
    pub fn compare(self: Box<Self>, limits: Limits) -> Comparison {
        let heading = self.model_info().heading();
        let (outcome, _) = self.find_violation(&heading, limits, false);
        exact::compare(self.erased(), &outcome, limits)
    }
}

impl AnyModel {
    /// Searches the model with stateright's checker.
    pub fn run_by_stateright(self, limits: Limits) -> Run {
        // Stateright's threads need a model that lives forever.
        let model = Guarded::new(&*Box::leak(Box::new(self)));
        engine::search_by_stateright(model, limits, Run::of)
    }

    /// Replays the steps of a saved trace.
    ///
    /// # Errors
    ///
    /// Fails at the first step that is not enabled or that differs from the trace.
    pub fn replay(&self, trace: &Trace) -> Result<TraceReport, Error> {
        let model = Guarded::new(self);
        let path = replay::replay(&model, trace)?;
        Ok(TraceReport::of(&model, &path, trace.invariant.as_deref()))
    }

    /// Serves the explorer on localhost until the process exits.
    ///
    /// # Errors
    ///
    /// Fails if it cannot listen on `port`.
    pub fn serve(self, port: u16) -> Result<(), Error> {
        self.serve_from(port, Start::Initial)
    }

    /// Like [`Self::serve`], but with another start.
    ///
    /// # Errors
    ///
    /// Fails if it cannot listen on `port`.
    pub fn serve_from(self, port: u16, start: Start<'_>) -> Result<(), Error> {
        explorer::serve(self.keep_idle_steps(), port, start)
    }
}

impl<M: Checked + Send + 'static> Exploration for M {
    fn model_info(&self) -> ModelInfo {
        self.info()
    }

    fn command(&self) -> String {
        let ModelInfo { name, flags, .. } = self.info();
        format!("{name} {flags}").trim_end().to_owned()
    }

    fn run(&self, limits: Limits, prefix: &str) -> Run {
        let checkpoint = limits.checkpoint.map(|checkpoint| CheckpointConfig {
            description: self.command().leak(),
            ..checkpoint
        });
        let limits = Limits {
            checkpoint,
            ..limits
        };
        let title = format!("{prefix}{}", self.info().heading());
        let outcome = run::explore(&title, self, limits, &|_, _| {});
        Run::of(self, outcome)
    }

    fn find_violation(
        &self,
        title: &str,
        limits: Limits,
        with_trace: bool,
    ) -> (Outcome, Option<TraceReport>) {
        let outcome = run::explore(title, self, limits, &|_, _| {});
        let invariants = self.info().invariants;
        let is_witness = |id| invariants.iter().any(|it| it.witness_id == id);
        let with_trace = with_trace || outcome.has_panicked();
        let found = outcome
            .discoveries
            .iter()
            .find(|it| !is_witness(it.property));
        let found = found.filter(|it| with_trace && outcome.has_path(it));
        let trace = found.map(|discovery| run::counterexample(self, &outcome, discovery));
        (outcome, trace)
    }

    fn field_that_grows(&self) -> Option<(String, usize)> {
        self.growing_field()
    }

    fn erased(self: Box<Self>) -> AnyModel {
        AnyModel::of(*self)
    }
}

/// The conversion is defined here, so that the search of erased models is compiled in this module.
impl From<AnyModel> for Box<dyn Exploration> {
    #[inline(never)]
    fn from(model: AnyModel) -> Self {
        Box::new(model)
    }
}
