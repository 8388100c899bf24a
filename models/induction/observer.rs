//! Maintains the ghost state for a run of another model.
//!
//! Tests use this to check that the induction enumerates every state that the other model reaches.
//! The observer updates the ghost state exactly as the induction does.
//!
//! Spec: `spec/14-induction.md`.

use crate::Writes;
use crate::cache::StepCache;
use crate::candidates::Candidates;
use crate::ghost::Ghost;
use crate::ghosts::canonical;
use crate::state::{Datagram, Server};
use crate::step::{actor, normalized};
use crate::universe::Universe;
use foldhash::fast::RandomState;
use std::collections::HashSet;
use types::{ServerId, Zxid};
use verification::Mutant;
use zab::Storage;

/// Tracks the ghost state of three servers that start with empty disks.
pub struct Observer {
    universe: Universe,
    ghosts: HashSet<Ghost, RandomState>,
    cache: StepCache,
    now: Candidates,
}

impl Observer {
    /// Enumerates the ghost states of `universe` and starts the first run.
    pub fn new(universe: Universe) -> Self {
        let mut cache = StepCache::new(actor(Mutant::Unmodified), universe);
        let all = universe.ghosts(&|| false);
        Self {
            universe,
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
        self.advance(self.now.ghost().observed(server));
    }

    /// Updates the ghost state for a save that became durable at server `id`.
    pub fn observe_disk(&mut self, id: ServerId, disk: &Storage<Writes>) {
        self.advance(self.now.ghost().with_disk(id, disk));
    }

    fn advance(&mut self, next: Ghost) {
        if next != *self.now.ghost() {
            self.now = Candidates::of(&mut self.cache, next);
        }
    }

    /// Returns whether the run is still within the universe.
    pub fn is_within_universe(&self) -> bool {
        self.universe.contains(self.now.ghost())
    }

    /// Returns whether the induction enumerates the current ghost state.
    pub fn lists_ghost(&self) -> bool {
        let known = canonical(self.now.ghost());
        self.ghosts.contains(&known)
    }

    /// Returns whether the induction enumerates this server for the current ghost state.
    pub fn lists_server(&mut self, server: Server) -> bool {
        let state = normalized(server.id, server.state);
        let number = self.cache.number_of(Server { state, ..server });
        self.now.lists_server(number)
    }

    /// Returns whether the induction enumerates this message for the current ghost state.
    pub fn lists_datagram(&mut self, datagram: Datagram) -> bool {
        let number = self.cache.number_of_datagram(datagram);
        self.now.lists_datagram(number)
    }

    /// Returns the payload of a transaction, which is the id of the leader that proposed it.
    pub fn txn(&self, zxid: Zxid) -> u8 {
        self.now.ghost().txn(zxid)
    }
}
