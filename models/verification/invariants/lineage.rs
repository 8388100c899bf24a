//! The invariants for servers whose histories have diverged.
//!
//! Spec: `spec/10-lineage.md`.

use super::{Ensemble, Recorded, whole};
use zab::State;

/// Invariant: a transaction that a server committed while it ran standalone stays in its history,
/// in memory and on disk. Only an operator may discard it.
pub fn standalone_writes_kept<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.servers.iter().all(|s| {
        let storages = || s.state.map(State::storage).into_iter().chain([s.disk]);
        let mut alone = e.record.alone.iter().filter(|(sid, _)| *sid == s.id);
        alone.all(|(_, entry)| storages().all(|storage| whole(storage).any(|t| t == entry)))
    })
}

/// Witness: a server has rejected a peer because their histories have diverged.
pub fn peer_rejected<P: Recorded>(e: &Ensemble<'_, P>) -> bool {
    e.running().any(|(_, state)| !state.diverged().is_empty())
}
