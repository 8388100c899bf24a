//! Maintains the ghost state for a run of another model.
//!
//! Tests use this to check that the induction enumerates every state that the other model reaches.
//! The observer updates the ghost state exactly as the induction does.
//!
//! Spec: `spec/verification/induction.md`.

use crate::cache::StepCache;
use crate::candidates::Candidates;
use crate::ghost::Ghost;
use crate::ghosts::canonical;
use crate::options::Options;
use crate::state::Server;
use crate::universe::Universe;
use foldhash::fast::RandomState;
use std::collections::HashSet;
use types::{ServerId, Zxid};
use verification::{Envelope, Writes};
use zab::Storage;

/// Tracks the ghost state of three servers that start with empty disks.
pub struct Observer {
    ghosts: HashSet<Ghost, RandomState>,
    cache: StepCache,
    now: Candidates,
}

impl Observer {
    /// Enumerates the ghost states of `universe` and starts the first run.
    pub fn new(universe: Universe) -> Self {
        let mut cache = StepCache::new(Options::of(universe));
        let all = universe.ghosts(&|| false);
        Self {
            ghosts: all.into_iter().flatten().collect(),
            now: Candidates::of(&mut cache, Ghost::default()),
            cache,
        }
    }

    /// Starts a new run.
    pub fn reset(&mut self) {
        self.now = Candidates::of(&mut self.cache, Ghost::default());
    }

    /// Updates the ghost state after a step that resulted in `server`.
    pub fn observe(&mut self, server: &Server) {
        self.advance(self.now.facts.ghost.observed(server));
    }

    /// Updates the ghost state for a save that became durable at server `id`.
    pub fn observe_disk(&mut self, id: ServerId, disk: &Storage<Writes>) {
        self.advance(self.now.facts.ghost.with_disk(id, disk));
    }

    fn advance(&mut self, next: Ghost) {
        if next != self.now.facts.ghost {
            self.now = Candidates::of(&mut self.cache, next);
        }
    }

    /// Returns whether the run is still within the universe.
    pub fn is_within_universe(&self) -> bool {
        self.cache.universe.contains(&self.now.facts.ghost)
    }

    /// Returns whether the induction enumerates the current ghost state.
    pub fn lists_ghost(&self) -> bool {
        self.ghosts.contains(&canonical(&self.now.facts.ghost))
    }

    /// Returns whether the induction enumerates this server for the current ghost state.
    pub fn lists_server(&mut self, server: Server) -> bool {
        self.now
            .server_set
            .contains(&self.cache.intern_server(server))
    }

    /// Returns whether the induction enumerates this message for the current ghost state.
    pub fn lists_message(&mut self, envelope: Envelope) -> bool {
        let number = self.cache.intern_envelope(envelope);
        self.now.envelope_set.contains(&number)
    }

    /// Returns the payload of a transaction, which is the id of the leader that proposed it.
    pub fn txn(&self, zxid: Zxid) -> u8 {
        self.now.facts.ghost.txn(zxid)
    }
}
