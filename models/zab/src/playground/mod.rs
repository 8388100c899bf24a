//! The playground: an ensemble whose network and faults the user controls in a browser.
//!
//! `check explore` serves the web page in `models/engine/src/explore/display/page/`, and this
//! module responds to its requests. The page stores only the name of a scenario and a list of
//! steps. Both are in its URL, so a link reproduces the same run. Every step is validated against
//! the model.
//!
//! In the book, `models/web` runs this module in the browser, as WebAssembly.

mod error;
mod fault_free;
mod lesson;
mod random_walk;
mod run;
mod scenario;
mod script;
mod source;
mod step;
#[cfg(test)]
mod tests;
mod view;
mod violation_search;

use error::Error;
use keepright_engine::search::engine::Progress;
use run::Run;
use scenario::Scenario;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The maximum number of steps of one random walk.
const MAX_RANDOM_STEPS: usize = 1000;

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
    /// Plays the scenario's lesson. Returns its steps, and the position after each sentence.
    Lesson,
    /// Returns the source code of a handler.
    Source { handler: String },
    /// Continues the run without faults.
    FaultFree,
    /// Continues the run with `count` random steps.
    Random { seed: u64, count: usize },
    /// Searches for a shortest path to a violation. Stops any earlier search.
    Search,
    /// Reports the progress of the latest search.
    Progress,
    /// Stops the latest search.
    Stop,
}

/// Responds to the page's requests.
pub struct Playground {
    /// The contents of `spec/invariants.toml`.
    invariants: toml::Table,
    /// The last run, so that a request computes only its new steps.
    run: Mutex<Option<Run>>,
    /// The progress of the latest search.
    search: Mutex<Arc<Progress>>,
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
            run: Mutex::default(),
            search: Mutex::default(),
        })
    }

    /// Returns the JSON response to a JSON request. A failure is reported in the field `error`.
    ///
    /// A search blocks until it ends. Other threads can send requests in the meantime.
    pub fn respond(&self, request: &str) -> String {
        self.try_respond(request)
            .unwrap_or_else(|error| json!({ "error": error.to_string() }))
            .to_string()
    }

    fn try_respond(&self, request: &str) -> Result<Value, Error> {
        let request: Request = serde_json::from_str(request)?;
        let appended = |steps: Vec<_>| json!({ "steps": step::write(&steps) });
        Ok(match request.operation {
            Operation::Scenarios => scenario::all().iter().map(Scenario::to_json).collect(),
            Operation::View { position } => view::of(
                load(&mut lock(&self.run), &request)?,
                position,
                &self.invariants,
            ),
            Operation::Lesson => {
                let mut cache = lock(&self.run);
                let run = load(&mut cache, &request)?;
                let lesson = run.scenario.lesson;
                let ends = lesson.map(|it| script::play(run, it)).transpose()?;
                json!({ "steps": step::write(&run.steps(1)), "ends": ends })
            }
            Operation::Source { handler } => {
                json!(source::find(&handler).ok_or(Error::UnknownHandler(handler))?)
            }
            Operation::FaultFree => {
                appended(fault_free::steps(load(&mut lock(&self.run), &request)?))
            }
            Operation::Random { seed, count } => {
                let count = count.min(MAX_RANDOM_STEPS);
                let mut cache = lock(&self.run);
                appended(random_walk::steps(load(&mut cache, &request)?, seed, count))
            }
            Operation::Search => {
                let progress = Arc::<Progress>::default();
                let earlier = std::mem::replace(&mut *lock(&self.search), Arc::clone(&progress));
                earlier.stop.store(true, Relaxed);
                // The search has a run of its own, so that it does not block the other requests.
                violation_search::find(load(&mut None, &request)?, &progress)?
            }
            Operation::Progress => {
                let progress = lock(&self.search);
                let states = &progress.distinct;
                let depth = &progress.depth;
                json!({ "states": states.load(Relaxed), "depth": depth.load(Relaxed) })
            }
            Operation::Stop => {
                lock(&self.search).stop.store(true, Relaxed);
                json!({})
            }
        })
    }
}

/// Locks a value that stays valid after a panic: a run grows only by complete frames.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the run that consists of the request's scenario and steps. Reuses the run in `cache`.
fn load<'a>(cache: &'a mut Option<Run>, request: &Request) -> Result<&'a mut Run, Error> {
    let name = &request.scenario;
    let steps = step::read(&request.steps)?;
    let scenario = scenario::all().iter().find(|known| known.name == name);
    let scenario = scenario.ok_or_else(|| Error::UnknownScenario(name.clone()))?;
    cache.take_if(|run| run.scenario.name != name);
    let run = match cache {
        Some(run) => run,
        None => cache.insert(script::start(scenario)?),
    };
    run.replay(&steps)?;
    Ok(run)
}
