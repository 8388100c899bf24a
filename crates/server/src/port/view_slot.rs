//! The slot in which the event loop publishes its read view to the client threads.
//!
//! Client threads observe each loop iteration as one atomic step. A reader sees a view only after
//! all output up to that view was queued, and before any later output is queued.
//!
//! The synchronization types come from the parent module, so that the tests can compile this file
//! with loom's types.
//!
//! Spec: `spec/server/clients.md`.

use super::{AtomicUsize, RwLock};
use std::sync::PoisonError;
use std::sync::atomic::Ordering::Relaxed;

/// The maximum number of iterations that publish a view after the last read.
const MAX_CREDIT: usize = 100;

/// Holds the view, of type `V`, that matches the output sent to clients so far.
pub(super) struct ViewSlot<V> {
    view: RwLock<Option<V>>,
    /// The number of further iterations that publish a view. Each read adds one, and each iteration
    /// subtracts one. A published view forces writes to copy what they change, so a server without
    /// reads should publish none.
    credit: AtomicUsize,
}

impl<V> ViewSlot<V> {
    pub(super) fn new() -> Self {
        let view = RwLock::new(None);
        let credit = AtomicUsize::new(0);
        Self { view, credit }
    }

    /// Calls `deliver` to queue the iteration's output, and replaces the view, in one atomic step.
    /// `view` is called only if there were recent reads.
    pub(super) fn publish(&self, deliver: impl FnOnce(), view: impl FnOnce() -> Option<V>) {
        let less = |credit: usize| credit.checked_sub(1);
        let is_wanted = self.credit.try_update(Relaxed, Relaxed, less).is_ok();
        let view = is_wanted.then(view).flatten();
        let mut slot = self.view.write().unwrap_or_else(PoisonError::into_inner);
        deliver();
        let former = std::mem::replace(&mut *slot, view);
        // Unlock first, because dropping a view can be slow.
        drop((slot, former));
    }

    /// Calls `serve` with the view, if there is one. The view cannot be replaced before `serve` has
    /// queued its response and returned.
    pub(super) fn read<R>(&self, serve: impl FnOnce(&V) -> R) -> Option<R> {
        if self.credit.load(Relaxed) < MAX_CREDIT {
            self.credit.fetch_add(1, Relaxed);
        }
        let slot = self.view.read().unwrap_or_else(PoisonError::into_inner);
        slot.as_ref().map(serve)
    }
}
