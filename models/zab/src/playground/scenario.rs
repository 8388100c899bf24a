//! The scenarios of the playground: the lessons, the unmodified protocol, and the historical bugs.
//!
//! A search needs small budgets for writes and faults in order to terminate. A scenario has budgets
//! that a user will not exhaust.

use super::lesson::{self, Lesson};
use crate::bounded::bounds::Bounds;
use crate::bounded::catalogue::{self, Spec};
use crate::bounded::features::{OBSERVER, PENDING};
use crate::bounded::model::{Environment, Setting};
use crate::bugs::{self, Bug, case::Case};
use crate::mutants::cases;
use keepright_properties::Mutant;
use serde_json::{Value, json};
use std::sync::LazyLock;

/// An ensemble that the user can open.
pub struct Scenario {
    /// The name in the URL.
    pub name: &'static str,
    pub title: &'static str,
    /// The historical bug, or `None` for the unmodified protocol.
    pub bug: Option<&'static Bug>,
    /// The test case of the mutant.
    pub mutant: Option<&'static Case>,
    pub lesson: Option<&'static Lesson>,
    /// The bounds of a search. For a bug, they are the smallest that reproduce it.
    pub bounds: Bounds,
}

/// The budget for writes. Writes are numbered, and the number 100 is reserved.
const WRITE_BUDGET: u8 = 99;
/// The budget for each kind of fault.
const FAULT_BUDGET: u8 = 250;

/// Returns all scenarios.
pub fn all() -> &'static [Scenario] {
    static ALL: LazyLock<Vec<Scenario>> = LazyLock::new(|| {
        let bug_scenarios = bugs::all().iter().map(from_bug);
        let unmodified = [
            unmodified("zab-1", "1 server", voters(1)),
            unmodified("zab-2", "2 servers", voters(2)),
            unmodified("zab", "3 servers", voters(3)),
            unmodified("zab-4", "4 servers", voters(4)),
            unmodified("zab-5", "5 servers", voters(5)),
            unmodified(
                "zab-observer",
                "3 servers and an observer",
                voters(3).with(OBSERVER),
            ),
            unmodified(
                "slow-disks",
                "3 servers with slow disks",
                voters(3).with(PENDING),
            ),
        ];
        let lessons = lesson::all().iter().map(from_lesson);
        lessons.chain(unmodified).chain(bug_scenarios).collect()
    });
    &ALL
}

/// Returns bounds with one write, one timeout and one crash. The user delivers every status.
fn voters(count: u8) -> Bounds {
    Bounds::new(count, 1, 1, 1).with_late_statuses()
}

fn unmodified(name: &'static str, title: &'static str, bounds: Bounds) -> Scenario {
    Scenario {
        name,
        title,
        bug: None,
        mutant: None,
        lesson: None,
        bounds,
    }
}

fn from_lesson(lesson: &'static Lesson) -> Scenario {
    let bounds = Bounds {
        observers: lesson.observers,
        // The search for the solution of a challenge would have too many states.
        late_statuses: lesson.challenge.is_none(),
        ..voters(lesson.voters.unwrap_or(3))
    };
    Scenario {
        lesson: Some(lesson),
        ..unmodified(&lesson.name, &lesson.title, bounds)
    }
}

fn from_bug(bug: &'static Bug) -> Scenario {
    Scenario {
        bug: Some(bug),
        mutant: Some(bug.case()),
        ..unmodified(&bug.name, &bug.title, bug.case().bounds)
    }
}

impl Scenario {
    /// Returns the model with large budgets.
    pub fn environment(&self) -> Environment {
        let mut bounds = Bounds {
            writes: WRITE_BUDGET,
            timeouts: FAULT_BUDGET,
            crashes: FAULT_BUDGET,
            ..self.bounds
        };
        if !self.spec().setting.links {
            bounds.link_failures = FAULT_BUDGET;
        }
        if self.bug.is_none() {
            bounds.snapshots = FAULT_BUDGET;
        }
        self.with_bounds(bounds)
    }

    /// Returns the model with the given bounds.
    pub fn with_bounds(&self, bounds: Bounds) -> Environment {
        let spec = self.spec();
        // Check only the bug's own invariant. The mutant may violate others earlier as a side
        // effect.
        let challenge = self.lesson.and_then(|lesson| lesson.challenge.as_ref());
        let (mutant, ids) = match (self.mutant, challenge) {
            (Some(case), _) => (case.mutant, vec![case.invariant]),
            (None, Some(challenge)) => {
                let case = cases::all().find(|case| case.name == challenge.mutant);
                let mutant = case.expect("the lesson names a mutant").mutant;
                (mutant, vec![challenge.invariant.as_str()])
            }
            (None, None) => (Mutant::Unmodified, spec.invariants()),
        };
        let setting = Setting {
            start_down: spec.setting.start_down || self.lesson.is_some(),
            ..spec.setting
        };
        cases::environment(setting, bounds, mutant, &ids, false)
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
            "lesson": self.lesson,
            "counterexample": self.counterexample(),
        })
    }
}
