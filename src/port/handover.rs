//! Where the event loop and the threads of the clients meet: to these a turn of the loop is one step.
//!
//! Spec: `spec/6-server.md`, "Reads on every core". What it must never do: let anybody read from a view while clients are told what
//! has happened after it, or before they were told all that has happened in it.
//!
//! The types come from the module above, so that `handover_tests.rs` can run this file with those of loom.

use super::{AtomicUsize, RwLock};
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;

/// So many turns have a view after the last read, at most.
const CREDIT: usize = 100;

/// The view, of type `V`, that goes with all that clients were told.
pub(super) struct Handover<V> {
    view: RwLock<Option<V>>,
    /// How many more turns have one. While there is a view a write must copy what it changes, so each is paid for by a read.
    credit: AtomicUsize,
}

impl<V> Handover<V> {
    pub(super) fn new() -> Self {
        let (view, credit) = (RwLock::new(None), AtomicUsize::new(0));
        Self { view, credit }
    }

    /// Tells clients what has happened, and replaces the view, in one step. `view` is called if anybody reads.
    pub(super) fn publish(&self, tell: impl FnOnce(), view: impl FnOnce() -> Option<V>) {
        let less = |credit: usize| credit.checked_sub(1);
        let is_wanted = self.credit.fetch_update(Relaxed, Relaxed, less).is_ok();
        let view = is_wanted.then(view).flatten();
        let mut place = self.view.write().unwrap_or_else(PoisonError::into_inner);
        tell();
        let former = std::mem::replace(&mut *place, view);
        // To drop a view may take long.
        drop((place, former));
    }

    /// Lets `answer` read from the view and tell its client, in one step, if there is a view.
    pub(super) fn read<R>(&self, answer: impl FnOnce(&V) -> R) -> Option<R> {
        if self.credit.load(Relaxed) < CREDIT {
            self.credit.fetch_add(1, Relaxed);
        }
        let place = self.view.read().unwrap_or_else(PoisonError::into_inner);
        place.as_ref().map(answer)
    }
}
