//! Control experiments for mutants.
//!
//! The unmodified protocol must pass the bounds in which a mutant is caught, and the mutant must
//! not be caught within smaller bounds.

use crate::report::cases::Search;
use keepright_engine::explore::display::conclusion::{Conclusion, Verdict};
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::registry::AnyCase;
use keepright_engine::explore::run::interrupted;
use keepright_engine::search::engine::{End, Limits};
use keepright_platform::outln;
use keepright_zab_models::bugs::case::Case;
use serde::Serialize;
use std::collections::BTreeSet;

/// The result of several searches that must all finish without a violation.
#[derive(Default, Serialize)]
pub struct Controls {
    /// The number of searches that should run.
    pub planned: usize,
    /// The number of searches that finished without a violation.
    passed: usize,
    /// A description of each search that found a violation.
    failed: Vec<String>,
}

impl Controls {
    /// Searches the unmodified protocol in each distinct configuration of `cases`.
    pub fn unmodified<'a>(cases: impl Iterator<Item = &'a Case>, limits: Limits) -> Self {
        let mut controls = Self::default();
        let mut seen = BTreeSet::new();
        for case in cases {
            let configuration = format!("{} {}", case.model, case.bounds);
            if !seen.insert(configuration.clone()) {
                continue;
            }
            let title = format!("unmodified {configuration}");
            let failure = format!("The unmodified protocol does not pass {configuration}");
            controls.search(&title, case.unmodified().into(), limits, failure);
        }
        controls
    }

    /// Repeats each of `searches` within its next smaller bounds.
    pub fn smaller(searches: &[&Search], limits: Limits) -> Self {
        let mut controls = Self::default();
        for Search { case, .. } in searches {
            for case in case.smaller_cases() {
                let AnyCase {
                    name,
                    invariant,
                    configuration,
                    ..
                } = &case;
                let title = format!("{name} in {configuration}");
                let failure = format!("{name}: {invariant} is also violated in {configuration}");
                controls.search(&title, case.exploration(), limits, failure);
            }
        }
        controls
    }

    /// Runs one search. `failure` is the text to report if it finds a violation.
    fn search(
        &mut self,
        title: &str,
        model: Box<dyn Exploration>,
        limits: Limits,
        failure: String,
    ) {
        self.planned += 1;
        if interrupted() {
            return;
        }
        let (outcome, trace) = model.find_violation(title, limits, true);
        match outcome.end {
            End::Complete => self.passed += 1,
            End::Violation => self.failed.push(match trace {
                Some(trace) => format!("{failure}\n{}", trace.instructions()),
                None => failure,
            }),
            End::Stopped | End::OutOfMemory | End::Failed => {}
        }
    }

    /// Prints each search that found a violation.
    pub fn print_failures(&self) {
        self.failed.iter().for_each(|failure| outln!("{failure}"));
    }

    /// Returns the verdict. `subject` describes the searches.
    pub fn conclusion(&self, subject: &str) -> Conclusion {
        let planned = self.planned;
        let passed = self.passed;
        let failed = self.failed.len();
        if failed > 0 {
            let reason = format!("{failed} of {planned} searches of {subject} found a violation");
            Conclusion::new(Verdict::Failed, reason)
        } else if passed < planned {
            let reason = format!("{passed} of {planned} searches of {subject} finished");
            Conclusion::new(Verdict::Incomplete, reason)
        } else {
            let reason = format!("there is no violation in {subject}");
            Conclusion::new(Verdict::Passed, reason)
        }
    }
}
