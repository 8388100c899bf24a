//! The controls: within the same bounds the unmodified protocol passes, and within smaller ones nothing is found.

use crate::bugs::case::Case;
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use explore::exploration::MutantCase;
use explore::run::{explore, interrupted};
use explore::trace::TraceReport;
use search::engine::{End, Limits, Outcome};

/// How the unmodified protocol does where bugs were found.
pub struct Faithful {
    /// How many different bounds there are.
    pub places: usize,
    pub passed: usize,
    /// The bounds that it does not pass.
    pub failed: Vec<String>,
}

pub fn explore_faithful<'a>(cases: impl Iterator<Item = &'a Case>, limits: Limits) -> Faithful {
    let mut places: Vec<&Case> = Vec::new();
    for case in cases {
        if places
            .iter()
            .all(|known| known.configuration() != case.configuration())
        {
            places.push(case);
        }
    }
    let mut faithful = Faithful {
        places: places.len(),
        passed: 0,
        failed: Vec::new(),
    };
    for place in places {
        let title = format!("faithful in {}", place.configuration());
        let outcome = explore(&title, &place.faithful(), limits, &|_, _| {});
        match outcome.end {
            End::Complete => faithful.passed += 1,
            End::Violation | End::Stopped | End::OutOfMemory | End::Failed => {
                faithful.failed.push(place.configuration())
            }
        }
        if interrupted() {
            break;
        }
    }
    faithful
}

impl Faithful {
    pub fn print(&self) {
        for place in &self.failed {
            outln!("The unmodified protocol does not pass {place}");
        }
    }

    pub fn conclusion(&self) -> Conclusion {
        let Self { places, passed, .. } = self;
        let verdict = match passed == places {
            true => Verdict::Passed,
            false => Verdict::Failed,
        };
        let reason = match (*passed, *places) {
            (1, 1) => "the unmodified protocol passes the same bounds".to_owned(),
            _ => format!("the unmodified protocol passes {passed} of {places} of their bounds"),
        };
        Conclusion::new(verdict, reason)
    }
}

/// What becomes of cases within the next smaller bounds.
pub struct Smaller {
    pub explored: usize,
    /// Where something is found, or the exploration was stopped.
    pub found_in: Vec<String>,
}

/// Explores the next smaller bounds of each case: nothing should be found there.
pub fn explore_smaller<'a>(
    cases: impl Iterator<Item = (&'a str, &'a dyn MutantCase)>,
    limits: Limits,
) -> Smaller {
    let mut smaller = Smaller {
        explored: 0,
        found_in: Vec::new(),
    };
    for (name, case) in cases {
        for place in case.smaller_cases() {
            let (outcome, _) = find_violation(name, &*place, limits, false);
            smaller.explored += 1;
            if outcome.end != End::Complete {
                let (invariant, place) = (case.invariant(), place.configuration());
                let found = format!("{name}: {invariant} is violated in {place} as well");
                smaller.found_in.push(found);
            }
            if interrupted() {
                return smaller;
            }
        }
    }
    smaller
}

impl Smaller {
    fn holds(&self) -> bool {
        self.found_in.is_empty() && !interrupted()
    }

    pub fn print(&self) {
        for found in &self.found_in {
            outln!("{found}");
        }
    }

    pub fn conclusion(&self) -> Conclusion {
        let (explored, found) = (self.explored, self.found_in.len());
        let verdict = match self.holds() {
            true => Verdict::Passed,
            false => Verdict::Failed,
        };
        let reason = match found {
            0 => format!("none of {explored} smaller bounds would do"),
            _ => format!("{found} of {explored} smaller bounds would do as well"),
        };
        Conclusion::new(verdict, reason)
    }
}

/// Explores a broken variant, with its counterexample if that is wanted.
pub fn find_violation(
    name: &str,
    case: &dyn MutantCase,
    limits: Limits,
    told: bool,
) -> (Outcome, Option<TraceReport>) {
    let title = format!("{name} in {}", case.configuration());
    case.exploration().find_violation(&title, limits, told)
}
