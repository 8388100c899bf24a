//! The verdict that ends the output of a command.
//!
//! A combined verdict is PASSED only if every part ran to completion and passed.

use crate::explore::display::style::Palette;
use std::cmp::Ordering;
use std::fmt;

/// The result of a check, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The check finished and found no problem.
    Passed,
    /// The check found no problem, but stopped before it finished.
    Incomplete,
    /// The check found a problem.
    Failed,
}

/// A verdict with its reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conclusion {
    verdict: Verdict,
    reasons: Vec<String>,
    /// The amount of work, such as the number of states and the time.
    totals: Option<String>,
}

impl Conclusion {
    /// Creates a conclusion with one reason.
    pub fn new(verdict: Verdict, reason: impl Into<String>) -> Self {
        Self {
            verdict,
            reasons: vec![reason.into()],
            totals: None,
        }
    }

    /// Sets the totals that are printed after the reasons.
    pub fn with_totals(self, totals: String) -> Self {
        let totals = Some(totals);
        Self { totals, ..self }
    }

    /// Replaces the reasons by one that summarizes them.
    pub fn summarize(&mut self, reason: &str) {
        self.reasons = vec![reason.to_owned()];
    }

    /// Returns the reasons for the verdict.
    pub fn reasons(&self) -> &[String] {
        &self.reasons
    }

    /// Combines two conclusions. The result has the worse verdict and only the reasons for that
    /// verdict.
    pub fn and(mut self, mut other: Self) -> Self {
        self.totals = self.totals.or(other.totals);
        match self.verdict.cmp(&other.verdict) {
            Ordering::Less => (self.verdict, self.reasons) = (other.verdict, other.reasons),
            Ordering::Equal => self.reasons.append(&mut other.reasons),
            Ordering::Greater => {}
        }
        self
    }

    /// Returns whether the verdict is [`Verdict::Passed`].
    pub fn is_passed(&self) -> bool {
        self.verdict == Verdict::Passed
    }

    /// Prints the conclusion. The verdict is coloured on a terminal unless `NO_COLOR` is set.
    pub fn print(&self) {
        keepright_platform::outln!("{}", self.text(Palette::of_stdout()));
    }

    fn text(&self, palette: Palette) -> String {
        let verdict = match self.verdict {
            Verdict::Passed => palette.paint("1;32", "PASSED"),
            Verdict::Incomplete => palette.paint("1;33", "INCOMPLETE"),
            Verdict::Failed => palette.broken("FAILED"),
        };
        let details = [&self.reasons, self.totals.as_slice()].concat();
        format!("{verdict}: {}", details.join("; "))
    }
}

impl fmt::Display for Conclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(Palette::PLAIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn combined_conclusion_has_the_worse_verdict_and_its_reasons() {
        let holds = Conclusion::new(Verdict::Passed, "everything holds");
        let holds = holds.with_totals("9 states".to_owned());
        let converges = Conclusion::new(Verdict::Passed, "converges");
        let stopped = Conclusion::new(Verdict::Incomplete, "stopped after 1 of 2 runs");
        let broken = Conclusion::new(Verdict::Failed, "agreement is violated");
        let all = holds.clone().and(converges);
        assert_eq!(
            all.to_string(),
            "PASSED: everything holds; converges; 9 states"
        );
        let all = all.and(stopped.clone());
        assert_eq!(
            all.to_string(),
            "INCOMPLETE: stopped after 1 of 2 runs; 9 states"
        );
        for both in [all.clone().and(broken.clone()), broken.and(all)] {
            assert_eq!(both.to_string(), "FAILED: agreement is violated; 9 states");
            assert!(!both.is_passed());
        }
    }
}
