//! Follows a deterministic schedule until its run repeats.
//!
//! A schedule gives each state one successor, so it has one run from each state. Once a state
//! repeats, the run is periodic, and its cycle decides every liveness property. To check all fair
//! runs instead of one, use [`crate::fair`].

/// The beginning of the run of a schedule.
pub struct Run<S> {
    /// The state at the start of each round.
    pub rounds: Vec<S>,
    /// The state after the last round.
    pub last: S,
    /// The index in `rounds` of the state that equals `last`. The rounds from there on repeat
    /// forever. It is `None` if the run was stopped before a repetition.
    pub cycle_start: Option<usize>,
}

/// Applies `round` to `start` repeatedly, until a state repeats, `round` returns `None`, or
/// `max_rounds` rounds have passed.
pub fn follow<S: PartialEq>(
    start: S,
    max_rounds: usize,
    mut round: impl FnMut(&S) -> Option<S>,
) -> Run<S> {
    let mut run = Run {
        rounds: Vec::new(),
        last: start,
        cycle_start: None,
    };
    while run.cycle_start.is_none()
        && run.rounds.len() < max_rounds
        && let Some(next) = round(&run.last)
    {
        run.rounds.push(std::mem::replace(&mut run.last, next));
        run.cycle_start = run.rounds.iter().rposition(|state| *state == run.last);
    }
    run
}

#[cfg(test)]
mod tests {
    use super::follow;

    #[test]
    fn run_ends_at_a_repetition_a_stop_or_the_limit() {
        let run = |max_rounds, round: fn(&u8) -> Option<u8>| {
            let run = follow(0, max_rounds, round);
            (run.rounds, run.last, run.cycle_start)
        };
        assert_eq!(run(9, |n| Some(n % 2 + 1)), (vec![0, 1, 2], 1, Some(1)));
        assert_eq!(run(9, |n| (*n < 1).then_some(1)), (vec![0], 1, None));
        assert_eq!(run(2, |n| Some(n + 1)), (vec![0, 1], 2, None));
    }
}
