//! A budget of memory that all connections share. They get it in the order in which they ask.
//!
//! Spec: `spec/server/clients.md`.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// A number of bytes. Its semaphore has one permit per byte, and needs no runtime.
pub(crate) struct MemoryPool {
    bytes: usize,
    free: Arc<Semaphore>,
    /// Counts the reservations that wait: each holds a clone.
    waiting: Arc<()>,
}

/// A place in the queue of a [`MemoryPool`].
pub(crate) struct Reservation {
    permit: Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>,
    _waiting: Arc<()>,
}

impl MemoryPool {
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            bytes,
            free: Arc::new(Semaphore::new(bytes)),
            waiting: Arc::default(),
        }
    }

    /// Requests `bytes`, or the whole pool if that is smaller.
    pub(crate) fn reserve(&self, bytes: usize) -> Reservation {
        let bytes = u32::try_from(bytes.min(self.bytes)).unwrap_or(u32::MAX);
        Reservation {
            permit: Box::pin(Arc::clone(&self.free).acquire_many_owned(bytes)),
            _waiting: Arc::clone(&self.waiting),
        }
    }

    /// Returns whether a connection waits for this memory.
    pub(crate) fn is_awaited(&self) -> bool {
        Arc::strong_count(&self.waiting) > 1
    }
}

impl Reservation {
    /// Returns the memory, which is held until the result is dropped. Otherwise `waker` is called
    /// when it is free.
    pub(crate) fn poll(&mut self, waker: &Waker) -> Option<OwnedSemaphorePermit> {
        match self.permit.as_mut().poll(&mut Context::from_waker(waker)) {
            // The semaphore is never closed.
            Poll::Ready(permit) => permit.ok(),
            Poll::Pending => None,
        }
    }
}
