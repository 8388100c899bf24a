//! Work that several threads share: a snapshot is read on all processors, as nobody else needs them yet.
//!
//! Spec: `spec/6-server.md`, "Recovery". What it must never do: start threads for what one does in a moment.

use std::iter;
use std::num::NonZero;
use std::panic::resume_unwind;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

/// More do not help: the parts are found by one thread.
const MOST: usize = 8;

/// Does the same with each part, and returns what comes of them, in no order.
pub(super) fn share_out<T: Send, R: Send>(
    parts: &mut dyn Iterator<Item = T>,
    work: &(dyn Fn(T) -> R + Sync),
) -> Vec<R> {
    let first: Vec<T> = parts.take(2).collect();
    if first.len() < 2 {
        return first.into_iter().map(work).collect();
    }
    let count = thread::available_parallelism().map_or(1, NonZero::get);
    let count = count.min(MOST);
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
        // It is refused only if no worker is left: then one tells why below.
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
    use super::share_out;

    #[test]
    fn every_part_is_done_once_however_many_there_are() {
        for count in [0, 1, 2, 3, 1000] {
            let mut done = share_out(&mut (0..count), &|part| part * 2);
            done.sort_unstable();
            assert!(done.into_iter().eq((0..count).map(|part| part * 2)));
        }
    }
}
