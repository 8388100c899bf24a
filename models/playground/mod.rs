//! The playground: an ensemble whose network and faults the user controls in a browser.
//!
//! This module is compiled to WebAssembly and responds to the requests of the web page in
//! `models/display/page/`. The page stores only the name of a scenario and a list of steps. Both
//! are in its URL, so a link reproduces the same run. Every step is validated against the model.

mod error;
mod fault_free;
mod random_walk;
mod run;
mod scenario;
mod step;
#[cfg(test)]
mod tests;
mod view;
mod violation_search;

use error::Error;
use run::Run;
use scenario::Scenario;
use serde::Deserialize;
use serde_json::{Value, json};

/// A request from the page. The module `step` defines the encoding of `steps`.
#[derive(Deserialize)]
struct Request {
    #[serde(default)]
    scenario: String,
    #[serde(default)]
    steps: String,
    #[serde(flatten)]
    operation: Operation,
}

#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Operation {
    /// Lists the scenarios.
    Scenarios,
    /// Describes all steps, and the ensemble after the first `position` of them.
    View { position: usize },
    /// Continues the run without faults.
    FaultFree,
    /// Continues the run with `count` random steps.
    Random { seed: u64, count: usize },
    /// Searches up to `max_states` states for a shortest path to a violation.
    Search { max_states: usize },
}

/// Responds to the page's requests. It caches the last run, so that it computes only new steps.
pub struct Playground {
    /// The contents of `spec/invariants.toml`.
    invariants: toml::Table,
    run: Option<Run>,
}

impl Playground {
    /// Creates a playground. `invariants` is the text of `spec/invariants.toml`.
    ///
    /// # Errors
    ///
    /// Fails if `invariants` is not valid TOML.
    pub fn new(invariants: &str) -> Result<Self, toml::de::Error> {
        Ok(Self {
            invariants: invariants.parse()?,
            run: None,
        })
    }

    /// Returns the JSON response to a JSON request. A failure is reported in the field `error`.
    ///
    /// A search periodically calls `progress` with the number of visited states and its depth.
    pub fn respond(&mut self, request: &str, progress: &(dyn Fn(usize, usize) + Sync)) -> String {
        self.try_respond(request, progress)
            .unwrap_or_else(|error| json!({ "error": error.to_string() }))
            .to_string()
    }

    fn try_respond(
        &mut self,
        request: &str,
        progress: &(dyn Fn(usize, usize) + Sync),
    ) -> Result<Value, Error> {
        let request: Request = serde_json::from_str(request)?;
        // Listing the scenarios needs no run, so only the other operations report this error.
        let run = load(&mut self.run, &request);
        let appended = |steps: Vec<_>| json!({ "steps": step::write(&steps) });
        Ok(match request.operation {
            Operation::Scenarios => scenario::all().iter().map(Scenario::to_json).collect(),
            Operation::View { position } => view::of(run?, position, &self.invariants),
            Operation::FaultFree => appended(fault_free::steps(run?)),
            Operation::Random { seed, count } => appended(random_walk::steps(run?, seed, count)),
            Operation::Search { max_states } => violation_search::find(run?, max_states, progress)?,
        })
    }
}

/// Returns the run that consists of the request's scenario and steps. Reuses the run in `cache`.
fn load<'a>(cache: &'a mut Option<Run>, request: &Request) -> Result<&'a mut Run, Error> {
    let (name, steps) = (&request.scenario, step::read(&request.steps)?);
    let scenario = scenario::all().iter().find(|known| known.name == name);
    let scenario = scenario.ok_or_else(|| Error::UnknownScenario(name.clone()))?;
    cache.take_if(|run| run.scenario.name != name);
    let run = cache.get_or_insert_with(|| Run::of(scenario));
    run.replay(&steps)?;
    Ok(run)
}
