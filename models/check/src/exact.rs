//! `check exact`: verifies that hash collisions do not hide states.

use crate::error::{Error, Result};
use crate::select::Plan;
use keepright_engine::explore::display::table::seconds;
use keepright_engine::explore::run::interrupted;
use keepright_engine::search::engine::Limits;
use keepright_platform::outln;
use std::time::Instant;

/// Counts the states of each model by hash and by full state. Returns `Ok(true)` if at least one
/// model could be compared, no counts differ, and no search has failed.
pub fn run(plan: Plan, limits: Limits) -> Result<bool> {
    if plan.runs.is_empty() {
        let problem = "--claim does not apply to check exact; use check run";
        return Err(Error::usage(problem));
    }
    let planned = plan.runs.len();
    let mut any_differ = false;
    let mut any_failed = false;
    let mut equal = 0;
    for model in plan.runs {
        let started = Instant::now();
        let comparison = model.compare(limits);
        outln!("{} ({})", comparison.line(), seconds(started.elapsed()));
        any_differ |= comparison.differ();
        any_failed |= comparison.has_failed;
        equal += usize::from(comparison.agree());
        if interrupted() {
            return Ok(false);
        }
    }
    if any_differ {
        outln!("FAILED: the search by hash misses states");
    } else if any_failed {
        outln!("FAILED: a search has failed; to see why, repeat it with the subcommand run");
    } else if equal == 0 {
        outln!("INCOMPLETE: no model could be compared within these limits");
    } else {
        outln!(
            "EXACT: {equal} of {planned} searches fit in the limits, and their counts are the same \
             by hash and by full state"
        );
    }
    Ok(!any_differ && !any_failed && equal > 0)
}
