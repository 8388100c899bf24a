//! Control experiments for mutants.
//!
//! The unmodified protocol must pass the bounds in which a mutant is caught, and the mutant must
//! not be caught within smaller bounds.

use crate::bugs::case::Case;
use console::outln;
use display::conclusion::{Conclusion, Verdict};
use explore::exploration::MutantCase;
use explore::run::{explore, interrupted};
use explore::trace::TraceReport;
use search::engine::{End, Limits, Outcome};
use serde::Serialize;
use std::collections::BTreeSet;

/// The result of several searches that must all finish without a violation.
#[derive(Default, Serialize)]
pub struct Controls {
    /// The number of searches that should run.
    pub planned: usize,
    /// The number of searches that finished without a violation.
    pub passed: usize,
    /// A description of each search that found a violation.
    pub failed: Vec<String>,
}

impl Controls {
    /// Searches the unmodified protocol in each distinct configuration of `cases`.
    pub fn unmodified<'a>(cases: impl Iterator<Item = &'a Case>, limits: Limits) -> Self {
        let mut seen = BTreeSet::new();
        let cases = cases.filter(|case| seen.insert(case.configuration()));
        Self::run(cases, |case| {
            let title = format!("unmodified {}", case.configuration());
            let outcome = explore(&title, &case.unmodified(), limits, &|_, _| {});
            let failure = format!(
                "The unmodified protocol does not pass {}",
                case.configuration()
            );
            (outcome.end, failure)
        })
    }

    /// Searches each case within its next smaller bounds.
    pub fn smaller<'a>(
        cases: impl Iterator<Item = (&'a str, &'a dyn MutantCase)>,
        limits: Limits,
    ) -> Self {
        let smaller = cases.flat_map(|(name, case)| {
            case.smaller_cases()
                .into_iter()
                .map(move |case| (name, case))
        });
        Self::run(smaller, |(name, case)| {
            let (outcome, _) = find_violation(name, &*case, limits, false);
            let (invariant, configuration) = (case.invariant(), case.configuration());
            (
                outcome.end,
                format!("{name}: {invariant} is also violated in {configuration}"),
            )
        })
    }

    /// Calls `search` for each case. `search` returns how the search ended, and the text to report
    /// if it found a violation.
    fn run<T>(cases: impl Iterator<Item = T>, search: impl Fn(T) -> (End, String)) -> Self {
        let mut controls = Self::default();
        for case in cases {
            controls.planned += 1;
            if interrupted() {
                continue;
            }
            match search(case) {
                (End::Complete, _) => controls.passed += 1,
                (End::Violation, failure) => controls.failed.push(failure),
                (End::Stopped | End::OutOfMemory | End::Failed, _) => {}
            }
        }
        controls
    }

    /// Prints one line for each search that found a violation.
    pub fn print_failures(&self) {
        for failure in &self.failed {
            outln!("{failure}");
        }
    }

    /// Returns the verdict for the result of [`Self::unmodified`].
    pub fn unmodified_conclusion(&self) -> Conclusion {
        self.conclusion("the unmodified protocol within the same bounds")
    }

    /// Returns the verdict for the result of [`Self::smaller`].
    pub fn smaller_conclusion(&self) -> Conclusion {
        self.conclusion("the next smaller bounds")
    }

    fn conclusion(&self, subject: &str) -> Conclusion {
        let (planned, passed, failed) = (self.planned, self.passed, self.failed.len());
        if failed > 0 {
            let reason = format!("{failed} of {planned} searches of {subject} found a violation");
            Conclusion::new(Verdict::Failed, reason)
        } else if passed < planned {
            let reason = format!("{passed} of {planned} searches of {subject} finished");
            Conclusion::new(Verdict::Incomplete, reason)
        } else {
            Conclusion::new(
                Verdict::Passed,
                format!("there is no violation in {subject}"),
            )
        }
    }
}

/// Searches a mutant for a violation. Also returns the counterexample if `with_trace` is set.
pub fn find_violation(
    name: &str,
    case: &dyn MutantCase,
    limits: Limits,
    with_trace: bool,
) -> (Outcome, Option<TraceReport>) {
    let title = format!("{name} in {}", case.configuration());
    case.exploration()
        .find_violation(&title, limits, with_trace)
}
