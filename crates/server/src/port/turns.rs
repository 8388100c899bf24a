//! Limits the work that all connections together do between two polls of the sockets.
//!
//! Tokio runs dozens of ready tasks before it polls again. If each of them handled a large message,
//! the event loop and all other clients would wait for the sum.
//!
//! Spec: `spec/service/jobs.md`.

use tokio::sync::Semaphore;
use tokio::task::yield_now;

/// A queue of the connections that have much work of one kind.
pub(crate) struct Turns {
    permits: Semaphore,
    bytes_per_poll: usize,
}

impl Turns {
    pub(crate) fn new(bytes_per_poll: usize) -> Self {
        Self {
            permits: Semaphore::new(bytes_per_poll),
            bytes_per_poll,
        }
    }

    /// Waits until the caller may handle `bytes`. Work that exceeds the limit runs alone.
    pub(crate) async fn wait(&self, bytes: usize) {
        let permits = bytes.min(self.bytes_per_poll) as u32;
        // The semaphore is never closed.
        let _permits = self.permits.acquire_many(permits).await;
        // The task continues after the next poll.
        yield_now().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::AtomicUsize;
    use std::sync::atomic::Ordering::Relaxed;

    #[test]
    fn work_between_two_polls_is_limited() {
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(async {
            let turns = Arc::new(Turns::new(100));
            let handled = Arc::new(AtomicUsize::new(0));
            for bytes in [40, 40, 40, 500, 30, 70] {
                let (turns, handled) = (Arc::clone(&turns), Arc::clone(&handled));
                tokio::spawn(async move {
                    turns.wait(bytes).await;
                    handled.fetch_add(bytes, Relaxed);
                });
            }
            let mut polls = Vec::new();
            for _ in 0..20 {
                yield_now().await;
                polls.push(handled.swap(0, Relaxed));
            }
            polls.retain(|bytes| *bytes > 0);
            assert_eq!(polls, [80, 40, 500, 100]);
        });
    }
}
