//! Leadership transfer: letting another server win the next election.
//!
//! The service asks the leader, and all voters other than the intended successor, to *yield*. The
//! leader steps down. A server that yields remains a candidate, but it loses to every candidate
//! that does not yield. If the successor has failed, the others therefore elect one of themselves
//! as soon as their links to it are down.
//!
//! Spec: `spec/protocol/election.md`. Departs from ZooKeeper: D88 in `spec/deviations.toml`.

use crate::history::Payload;
use crate::outcome::{ElectionReason, Ignored, StepOutcome};
use crate::step::Step;
use std::time::Duration;

/// The factor by which the wait for a better vote is longer if the best known candidate yields. It
/// applies only while an available voter, which may be the successor, does not support the vote.
const SUCCESSOR_WAIT_FACTOR: u32 = 5;

impl<P: Payload> Step<'_, '_, P> {
    /// Handles the start or the end of a leadership transfer.
    pub(crate) fn on_yield(&mut self, yields: bool) -> StepOutcome {
        if self.state.yields == yields {
            return StepOutcome::Ignored(Ignored::Duplicate);
        }
        let before = self.candidacy();
        self.state.to_mut().yields = yields;
        // A leader steps down only once. If it is elected again, no other server was available.
        if yields && self.state.is_leading() {
            return self.step_down(ElectionReason::LeadershipTransfer);
        }
        self.reconsider_candidacy(before, ElectionReason::LeadershipTransfer)
    }

    /// Returns how long this LOOKING server waits for a better vote.
    pub(crate) fn finalize_wait(&self) -> Duration {
        let wait = self.zab.config.finalize_wait;
        let election = self.election();
        let voters = self.zab.available_voters(self.state);
        if election.vote.penalty.yields && !voters.difference(&election.supporters).is_empty() {
            wait * SUCCESSOR_WAIT_FACTOR
        } else {
            wait
        }
    }
}
