//! Somebody who sees every step of an ensemble that runs elsewhere, and keeps its chronicle.
//!
//! Spec: `spec/14-induction.md`, "The induction". So runs of another model can be held against what is listed here. What it must never do:
//! take note of anything that the induction would not.

use crate::Writes;
use crate::cache::StepCache;
use crate::candidates::Candidates;
use crate::ghost::Ghost;
use crate::step::{Datagram, Server, actor, plain};
use crate::universe::{Universe, canonical};
use foldhash::fast::RandomState;
use std::collections::HashSet;
use types::{ServerId, Zxid};
use zab::{Mutant, Storage};

/// An observer of three servers that begin as new ones.
pub struct Observer {
    universe: Universe,
    ghosts: HashSet<Ghost, RandomState>,
    cache: StepCache,
    now: Candidates,
}

impl Observer {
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

    /// Goes on to another run.
    pub fn reset(&mut self) {
        self.now = Candidates::of(&mut self.cache, Ghost::default());
    }

    /// Notes what a step has made of a server.
    pub fn observe(&mut self, server: &Server) {
        self.advance(self.now.ghost().observed(server));
    }

    /// Notes that this was on the disk of a server for a moment.
    pub fn observe_disk(&mut self, id: ServerId, disk: &Storage<Writes>) {
        self.advance(self.now.ghost().with_disk(id, disk));
    }

    fn advance(&mut self, next: Ghost) {
        if next != *self.now.ghost() {
            self.now = Candidates::of(&mut self.cache, next);
        }
    }

    /// Whether the run is still within the universe.
    pub fn is_within_universe(&self) -> bool {
        self.universe.contains(self.now.ghost())
    }

    /// Whether the induction begins from this past, among others.
    pub fn lists_ghost(&self) -> bool {
        let known = canonical(self.now.ghost());
        self.ghosts.contains(&known)
    }

    /// Whether it begins from this server.
    pub fn lists_server(&mut self, server: Server) -> bool {
        let state = plain(server.id, server.state);
        let number = self.cache.number_of(Server { state, ..server });
        self.now.lists_server(number)
    }

    /// Whether this datagram is among those that arrive.
    pub fn lists_datagram(&mut self, datagram: Datagram) -> bool {
        let number = self.cache.number_of_datagram(datagram);
        self.now.lists_datagram(number)
    }

    /// The transaction with this zxid: it says who has proposed it.
    pub fn txn(&self, zxid: Zxid) -> u8 {
        self.now.ghost().txn(zxid)
    }
}
