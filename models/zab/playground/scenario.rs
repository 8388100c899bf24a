//! The scenarios of the playground: the unmodified protocol, and one mutant per historical bug.
//!
//! A search needs small budgets for writes and faults in order to terminate. A scenario has budgets
//! that a user will not exhaust.

use crate::bounded::bounds::Bounds;
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::model::Environment;
use crate::bugs::{self, Bug, case::Case};
use crate::mutants::cases;
use serde_json::{Value, json};
use std::sync::LazyLock;
use verification::Mutant;

/// An ensemble that the user can open.
pub struct Scenario {
    /// The name in the URL.
    pub name: &'static str,
    pub title: &'static str,
    /// The historical bug, or `None` for the unmodified protocol.
    pub bug: Option<&'static Bug>,
    /// The test case of the mutant.
    pub mutant: Option<&'static Case>,
    /// Whether a save completes in a separate step. Applies only to the unmodified protocol.
    pending_saves: bool,
}

/// The budget for writes. Writes are numbered, and the number 100 is reserved.
const WRITE_BUDGET: u8 = 99;
/// The budget for each kind of fault.
const FAULT_BUDGET: u8 = 250;

/// Returns all scenarios.
pub fn all() -> &'static [Scenario] {
    static ALL: LazyLock<Vec<Scenario>> = LazyLock::new(|| {
        let bug_scenarios = bugs::all().iter().filter_map(from_bug);
        let unmodified = [
            unmodified("zab", "Unmodified Zab", false),
            unmodified("slow-disks", "Unmodified Zab with slow disks", true),
        ];
        unmodified.into_iter().chain(bug_scenarios).collect()
    });
    &ALL
}

fn unmodified(name: &'static str, title: &'static str, pending_saves: bool) -> Scenario {
    Scenario {
        name,
        title,
        bug: None,
        mutant: None,
        pending_saves,
    }
}

/// Returns the scenario for a bug whose mutant belongs to the Zab actor.
fn from_bug(bug: &'static Bug) -> Option<Scenario> {
    let mutant = bug.mutant()?;
    Some(Scenario {
        bug: Some(bug),
        mutant: Some(cases::all().find(|case| case.name == mutant)?),
        ..unmodified(&bug.name, &bug.title, false)
    })
}

impl Scenario {
    /// Returns the bounds of the smallest search that reproduces the bug.
    pub fn smallest_bounds(&self) -> Bounds {
        match self.mutant {
            Some(case) => case.bounds,
            None => Bounds {
                pending_saves: self.pending_saves,
                ..Bounds::new(3, 1, 1, 1)
            },
        }
    }

    /// Returns the model with large budgets.
    pub fn environment(&self) -> Environment {
        let mut bounds = Bounds {
            writes: WRITE_BUDGET,
            timeouts: FAULT_BUDGET,
            crashes: FAULT_BUDGET,
            ..self.smallest_bounds()
        };
        if !self.spec().setting.links {
            bounds.link_failures = FAULT_BUDGET;
        }
        self.with_bounds(bounds)
    }

    /// Returns the model with the given bounds.
    pub fn with_bounds(&self, bounds: Bounds) -> Environment {
        let spec = self.spec();
        // Check only the bug's own invariant. The mutant may violate others earlier as a side
        // effect.
        let (mutant, ids) = match self.mutant {
            Some(case) => (case.mutant, vec![case.invariant]),
            None => (Mutant::Unmodified, spec.invariants()),
        };
        cases::environment(spec.setting, bounds, mutant, &ids, false)
    }

    fn spec(&self) -> &'static Spec {
        let model = self.mutant.map_or("ensemble", |case| case.model);
        catalogue::find(model).expect("the scenario names a model of the catalogue")
    }

    /// Returns the encoded steps that reproduce the bug. Empty for the unmodified protocol.
    pub fn counterexample(&self) -> &'static str {
        let steps = |line: &'static str| line.strip_prefix(self.mutant?.name)?.strip_prefix(' ');
        let mut lines = include_str!("steps.txt").lines();
        lines.find_map(steps).unwrap_or_default()
    }

    /// Describes the scenario for the page.
    pub fn to_json(&self) -> Value {
        json!({
            "name": self.name,
            "system": self.bug.map_or("", |bug| &bug.system),
            "title": self.title,
            "happened": self.bug.map_or("", |bug| &bug.happened),
            "decision": self.bug.map_or("", |bug| &bug.decision),
            "address": self.bug.map(|bug| &bug.address),
            "invariant": self.mutant.map(|case| case.invariant),
            "counterexample": self.counterexample(),
        })
    }
}
