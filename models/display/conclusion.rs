//! What a command has come to: the one line that its output ends with.
//!
//! What it must never do: say PASSED where a part has failed, or was not evaluated.

use anstyle::{AnsiColor, Style};
use std::fmt;
use std::io::Write;

/// The worst comes last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    Passed,
    /// Not everything was explored.
    Incomplete,
    Failed,
}

/// A verdict with its reasons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conclusion {
    verdict: Verdict,
    reasons: Vec<String>,
    /// How much that took.
    figures: Option<String>,
}

impl Conclusion {
    pub fn new(verdict: Verdict, reason: impl Into<String>) -> Self {
        Self {
            verdict,
            reasons: vec![reason.into()],
            figures: None,
        }
    }

    /// The same with figures at the end.
    pub fn with_figures(self, figures: String) -> Self {
        let figures = Some(figures);
        Self { figures, ..self }
    }

    /// Both together: the worse verdict, with its own reasons alone.
    pub fn and(mut self, other: Self) -> Self {
        let figures = self.figures.take().or(other.figures.clone());
        let mut both = match self.verdict.cmp(&other.verdict) {
            std::cmp::Ordering::Less => other,
            std::cmp::Ordering::Greater => self,
            std::cmp::Ordering::Equal => {
                self.reasons.extend(other.reasons);
                self
            }
        };
        both.figures = figures;
        both
    }

    pub fn is_passed(&self) -> bool {
        self.verdict == Verdict::Passed
    }

    /// Prints it, the verdict in a colour if this is a terminal and `NO_COLOR` is not set.
    pub fn print(&self) {
        let colour = match self.verdict {
            Verdict::Passed => AnsiColor::Green,
            Verdict::Incomplete => AnsiColor::Yellow,
            Verdict::Failed => AnsiColor::Red,
        };
        let style = Style::new().bold().fg_color(Some(colour.into()));
        let line = self.to_string();
        let (verdict, rest) = line.split_once(':').unwrap_or((&line, ""));
        console::exit_on_write_error(writeln!(
            anstream::stdout(),
            "{style}{verdict}{style:#}:{rest}"
        ));
    }
}

impl fmt::Display for Conclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.verdict {
            Verdict::Passed => "PASSED: ",
            Verdict::Incomplete => "INCOMPLETE: ",
            Verdict::Failed => "FAILED: ",
        })?;
        f.write_str(&self.reasons.join(", "))?;
        match &self.figures {
            Some(figures) => write!(f, "; {figures}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worse_part_decides_and_gives_the_reasons() {
        let holds = Conclusion::new(Verdict::Passed, "everything holds");
        let holds = holds.with_figures("9 states".to_owned());
        let converges = Conclusion::new(Verdict::Passed, "converges");
        let stopped = Conclusion::new(Verdict::Incomplete, "stopped after 1 of 2 runs");
        let broken = Conclusion::new(Verdict::Failed, "agreement is violated");
        let all = holds.clone().and(converges);
        assert_eq!(
            all.to_string(),
            "PASSED: everything holds, converges; 9 states"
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
