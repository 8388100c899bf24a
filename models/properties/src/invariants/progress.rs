//! The invariant of log retention.
//!
//! Spec: `spec/invariants.toml`, `spec/protocol/broadcast.md`.

use super::{Ensemble, Recorded, Verdict};
use keepright_zab::{Payload, State};

/// Returns the size in bytes of the transactions that a server keeps although its snapshot covers
/// them.
fn retained_bytes<P: Payload>(state: &State<P>) -> usize {
    let history = &state.storage().history;
    let retained = history.newest_first(history.snapshot().zxid);
    retained.map(|entry| P::weight(&entry.txn)).sum()
}

/// Invariant: the transactions that a server keeps from before its snapshot fit in the configured
/// limits, however far behind its learners are.
pub fn retained_log_bounded<P: Recorded>(e: &Ensemble<'_, P>) -> Verdict {
    for (id, state) in e.running() {
        let for_learners = e.zab.learner_log_limit(state.storage().history.snapshot());
        let limit = for_learners.max(e.zab.config.retain_bytes);
        let bytes = retained_bytes(state);
        let is_bounded = bytes <= limit;
        ensure!(
            is_bounded,
            "server {id} keeps {bytes} bytes of transactions from before its snapshot, and the \
             limit is {limit}"
        );
    }
    Ok(())
}

/// Witness: a leader has taken a snapshot that an active learner has not acknowledged.
pub fn log_kept_for_learner<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.epochs().any(|(_, state, broadcast)| {
        let history = &state.storage().history;
        let needed = history.start()..history.snapshot().zxid;
        let mut learners = state.streaming().iter();
        learners.any(|peer| needed.contains(&broadcast.acked[&peer]))
    })
}
