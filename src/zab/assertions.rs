//! What must hold whatever has happened, checked where it would do harm: a server that finds it violated stops.
//!
//! Spec: `spec/4-broadcast.md`. The checker evaluates much more (`verification/invariants.rs`); this here is cheap enough for
//! every commit, and there for what no model knows. What it must never do: fail because of a message, however wrong.

use super::{History, Mutant, Payload, State, Zab};
use types::Zxid;

impl<P: Payload> Zab<P> {
    /// A leader commits only what it has itself.
    pub(super) fn assert_held(&self, s: &State<P>, committed: Zxid) {
        let last = s.storage.history.last_zxid();
        assert!(
            committed <= last || self.is_broken(),
            "{committed} would be committed, and the leader's history ends at {last}"
        );
    }

    /// A history that takes the place of another one has everything that is known to be committed.
    pub(super) fn assert_kept(&self, s: &State<P>, history: &History<P>) {
        let (committed, last) = (s.committed, history.last_zxid());
        assert!(
            history.covers(committed) && committed <= last || self.is_broken(),
            "a history that ends at {last} would take the place of one of which {committed} is committed"
        );
    }

    /// Broken variants are for the checker to catch.
    fn is_broken(&self) -> bool {
        self.config.variant != Mutant::Unmodified
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{at, started};

    #[test]
    fn a_server_that_is_wrong_on_purpose_goes_on() {
        let (mut zab, mut state) = started();
        assert!(!zab.is_broken());
        zab.config.variant = Mutant::NoTrunc;
        state.committed = at(1);
        zab.assert_kept(&state, &History::default());
        zab.assert_held(&state, at(1));
    }

    #[test]
    #[should_panic(expected = "would be committed")]
    fn a_server_stops_before_it_commits_what_it_lacks() {
        let (zab, state) = started();
        zab.assert_held(&state, Zxid::ZERO);
        zab.assert_held(&state, at(1));
    }

    #[test]
    #[should_panic(expected = "would take the place")]
    fn a_server_stops_before_it_cuts_off_what_is_committed() {
        let (zab, mut state) = started();
        zab.assert_kept(&state, &History::default());
        state.committed = at(1);
        zab.assert_kept(&state, &History::default());
    }
}
