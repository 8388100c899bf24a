//! What can be opened: the protocol as it is, and the same with one decision broken, for each bug that somebody really had.
//!
//! What it must never do: be stingy. In the models each kind of event has a budget, so that a search comes to an end; a visitor has plenty.

use crate::bugs::{self, case::Case};
use crate::mutants::cases;
use crate::zab::bounds::Bounds;
use crate::zab::catalogue::{self, Spec};
use crate::zab::model::Environment;
use serde_json::{Value, json};
use std::sync::LazyLock;
use verification::Mutant;

/// An ensemble that can be played with.
pub struct Scene {
    /// As an address has it.
    pub name: &'static str,
    /// Whose bug it was; empty for the protocol as it is.
    pub system: &'static str,
    pub title: &'static str,
    pub happened: String,
    pub decision: String,
    /// Where one can read of it.
    pub address: Option<&'static str>,
    /// The broken variant, with its name.
    pub broken: Option<(&'static str, &'static Case)>,
    /// For the protocol as it is: whether saves take their time.
    pending_saves: bool,
}

/// As many as there are numbers for writes: 100 has another meaning.
const WRITES: u8 = 99;
/// More than anybody has the patience for.
const PLENTY: u8 = 250;

/// Everything that can be opened.
pub fn all() -> &'static [Scene] {
    static ALL: LazyLock<Vec<Scene>> = LazyLock::new(|| {
        let of_bugs = bugs::all().iter().filter_map(of_bug);
        let faithful = [
            faithful("zab", "Zab as it is", false),
            faithful("slow-disks", "Zab as it is, with slow disks", true),
        ];
        faithful.into_iter().chain(of_bugs).collect()
    });
    &ALL
}

fn faithful(name: &'static str, title: &'static str, pending_saves: bool) -> Scene {
    Scene {
        name,
        system: "",
        title,
        happened: String::new(),
        decision: String::new(),
        address: None,
        broken: None,
        pending_saves,
    }
}

/// Returns the scenario for a bug whose mutant belongs to the Zab actor.
fn of_bug(bug: &'static bugs::Bug) -> Option<Scene> {
    let mutant = bug.mutant()?;
    Some(Scene {
        system: &bug.system,
        happened: bug.happened.clone(),
        decision: bug.decision.clone(),
        address: Some(&bug.address),
        broken: Some(cases::all().find(|(name, _)| *name == mutant)?),
        ..faithful(&bug.name, &bug.title, false)
    })
}

impl Scene {
    /// The bounds of the smallest search that shows what is wrong.
    pub fn smallest(&self) -> Bounds {
        match self.broken {
            Some((_, case)) => case.bounds,
            None => Bounds {
                pending_saves: self.pending_saves,
                ..Bounds::new(3, 1, 1, 1)
            },
        }
    }

    /// The model, with plenty of everything.
    pub fn environment(&self) -> Environment {
        let smallest = self.smallest();
        let links = self.spec().setting.links;
        self.within(Bounds {
            writes: WRITES,
            timeouts: PLENTY,
            crashes: PLENTY,
            link_failures: if links {
                smallest.link_failures
            } else {
                PLENTY
            },
            ..smallest
        })
    }

    /// The model within these bounds.
    pub fn within(&self, bounds: Bounds) -> Environment {
        let spec = self.spec();
        // Of a bug that one is asked that it is about: others may fall before, as a by-product.
        let (variant, ids) = match self.broken {
            Some((_, case)) => (case.variant, vec![case.invariant]),
            None => (Mutant::Unmodified, spec.invariants()),
        };
        cases::environment(spec.setting, bounds, variant, &ids, false)
    }

    fn spec(&self) -> &'static Spec {
        let model = self.broken.map_or("ensemble", |(_, case)| case.model);
        catalogue::find(model).expect("a scene names a model of the catalogue")
    }

    /// For the page.
    pub fn told(&self) -> Value {
        json!({
            "name": self.name,
            "system": self.system,
            "title": self.title,
            "happened": self.happened,
            "decision": self.decision,
            "address": self.address,
            "invariant": self.broken.map(|(_, case)| case.invariant),
            // `steps.txt` has the steps to its violation.
            "variant": self.broken.map(|(name, _)| name),
        })
    }
}
