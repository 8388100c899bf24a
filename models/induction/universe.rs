//! The limits within which the induction enumerates states.

use crate::ghost::Ghost;

/// The limits on the enumerated states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Universe {
    /// The highest epoch that a server can have promised, at most 3.
    pub epochs: u32,
    /// The maximum number of transactions in a history.
    pub max_history: usize,
    /// Whether saves become durable in a later step, so that a crash can lose them.
    pub pending_saves: bool,
    /// Whether servers take snapshots and discard older transactions.
    pub snapshots: bool,
}

impl Universe {
    /// Returns whether a ghost state is within the limits on epochs and history length.
    pub(crate) fn contains(self, ghost: &Ghost) -> bool {
        let fits = |end| ghost.back_from(end).count() <= self.max_history;
        ghost.latest_promise().0 <= self.epochs && ghost.ends().all(fits)
    }
}
