//! A parallel map for decoding a snapshot at startup, when the other processors are still idle.
//!
//! Spec: `spec/server/storage.md`.

use std::iter;
use std::num::NonZero;
use std::panic::resume_unwind;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// More threads do not help, because a single thread produces the parts.
const MAX_THREADS: usize = 8;

/// Applies `work` to each part in parallel, and returns the results in arbitrary order. Starts no
/// thread for fewer than two parts.
pub(crate) fn parallel_map<T: Send, R: Send>(
    parts: &mut dyn Iterator<Item = T>,
    work: &(dyn Fn(T) -> R + Sync),
) -> Vec<R> {
    let first: Vec<T> = parts.take(2).collect();
    if first.len() < 2 {
        return first.into_iter().map(work).collect();
    }
    let count = thread::available_parallelism().map_or(1, NonZero::get);
    let count = count.min(MAX_THREADS);
    let (queue, waiting) = sync_channel(2 * count);
    let waiting = Arc::new(Mutex::new(waiting));
    thread::scope(|scope| {
        let workers: Vec<_> = iter::repeat_n(waiting, count)
            .map(|waiting| {
                scope.spawn(move || {
                    let next = || {
                        let waiting = waiting.lock().unwrap_or_else(PoisonError::into_inner);
                        waiting.recv().ok()
                    };
                    iter::from_fn(next).map(work).collect::<Vec<R>>()
                })
            })
            .collect();
        // Sending fails only if all workers have panicked. The join below propagates the panic.
        let _ = first
            .into_iter()
            .chain(parts)
            .try_for_each(|part| queue.send(part));
        drop(queue);
        let results = workers.into_iter().map(|worker| worker.join());
        results
            .flat_map(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use super::parallel_map;

    #[test]
    fn every_part_is_processed_exactly_once() {
        for count in [0, 1, 2, 3, 1000] {
            let mut done = parallel_map(&mut (0..count), &|part| part * 2);
            done.sort_unstable();
            assert!(done.into_iter().eq((0..count).map(|part| part * 2)));
        }
    }
}
