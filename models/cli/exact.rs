//! `check exact`: verifies that hash collisions do not hide states.

use console::outln;
use display::table::seconds;
use explore::exploration::Exploration;
use explore::run::interrupted;
use search::engine::Limits;
use std::time::Instant;

/// Counts the states of each model by hash and by full state. Returns `true` if at least one model
/// could be compared and no counts differ.
pub fn run(models: Vec<Box<dyn Exploration>>, limits: Limits) -> bool {
    let (mut any_differ, mut equal) = (false, 0);
    for model in models {
        let started = Instant::now();
        let comparison = model.compare(limits);
        outln!("{} ({})", comparison.line(), seconds(started.elapsed()));
        any_differ |= comparison.differ();
        equal += usize::from(comparison.agree());
        if interrupted() {
            return false;
        }
    }
    if any_differ {
        outln!("FAILED: the search by hash misses states");
    } else if equal == 0 {
        outln!("INCOMPLETE: no model could be compared within these limits");
    } else {
        outln!("EXACT: {equal} counts are the same by hash and by full state");
    }
    !any_differ && equal > 0
}
