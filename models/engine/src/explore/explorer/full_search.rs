//! A background search of the whole model that finds a path to each violation and each witness.

use super::Shown;
use crate::explore::checked::Checked;
use crate::search::engine::{self, End, Limits, Progress};
use keepright_types::small::VecMap;
use serde_json::{Value, json};
use stateright::{Expectation, Model};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

/// The state of the background search, which starts when the user requests it.
#[derive(Default)]
pub struct FullSearch {
    started: AtomicBool,
    progress: Progress,
    /// How the search ended, and the path to each discovered property.
    result: Mutex<Option<(End, VecMap<&'static str, String>)>>,
}

impl FullSearch {
    /// Runs the search, unless it has already started.
    pub fn run(&self, model: &Shown) {
        if self.started.swap(true, Relaxed) {
            return;
        }
        let limits = Limits {
            stop_at_first: false,
            ..super::search_limits()
        };
        let outcome = engine::search(model, limits, &self.progress);
        let found = outcome.discoveries.iter();
        let found = found.map(|found| (found.property, outcome.path(model, found).address()));
        let result = Some((outcome.end, found.collect()));
        *self.result.lock().unwrap_or_else(PoisonError::into_inner) = result;
    }

    /// Returns the progress of the search, and each property with the path to its counterexample or
    /// witness.
    pub fn status(&self, model: &Shown) -> Value {
        let result = self.result.lock().unwrap_or_else(PoisonError::into_inner);
        let found = result.as_ref().map(|(_, found)| found);
        let ids = model.info().invariants;
        let properties = model.properties().into_iter().map(|property| {
            let is_invariant = property.expectation == Expectation::Always;
            let of = ids.iter().find(|ids| ids.witness_id == property.name);
            json!({
                "id": property.name,
                "invariant": is_invariant,
                "witnesses": of.map(|ids| ids.id),
                "path": found.and_then(|found| found.get(property.name)),
            })
        });
        json!({
            "properties": properties.collect::<Vec<_>>(),
            "started": self.started.load(Relaxed),
            "states": self.progress.distinct.load(Relaxed),
            "depth": self.progress.depth.load(Relaxed),
            "ended": result.is_some(),
            "complete": result.as_ref().is_some_and(|(end, _)| *end == End::Complete),
        })
    }
}
