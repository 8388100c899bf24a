//! The interface through which the processes of a distributed search communicate.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::{Mutex, PoisonError};

/// An error that ends a search. The field is a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure(pub String);

/// The processes of a distributed search, from the point of view of one process.
///
/// All processes must make the same calls in the same order.
pub trait WorkerGroup: Debug + Sync {
    /// Returns the index of this process, starting at 0.
    fn index(&self) -> usize;

    /// Returns the number of processes.
    fn count(&self) -> usize;

    /// Sends `words[i]` to process `i`, including this process, without waiting for a response.
    /// If a process has disconnected, the next [`Self::receive`] fails.
    fn send(&self, words: Vec<Vec<u64>>);

    /// Waits for the next message from every process. Call it once for each [`Self::send`].
    ///
    /// # Errors
    /// Fails if another process has disconnected or aborted.
    fn receive(&self) -> Result<Vec<Vec<u64>>, Failure>;

    /// Sends a message to every process, and then receives one from every process.
    ///
    /// # Errors
    /// Fails if another process has disconnected or aborted.
    fn exchange(&self, words: Vec<Vec<u64>>) -> Result<Vec<Vec<u64>>, Failure> {
        self.send(words);
        self.receive()
    }
}

/// A group that contains only this process. A local search needs it to write checkpoints.
#[derive(Debug, Default)]
pub struct SingleWorker {
    messages: Mutex<VecDeque<Vec<Vec<u64>>>>,
}

impl WorkerGroup for SingleWorker {
    fn index(&self) -> usize {
        0
    }

    fn count(&self) -> usize {
        1
    }

    fn send(&self, words: Vec<Vec<u64>>) {
        let mut messages = self.messages.lock().unwrap_or_else(PoisonError::into_inner);
        messages.push_back(words);
    }

    fn receive(&self) -> Result<Vec<Vec<u64>>, Failure> {
        let mut messages = self.messages.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(messages.pop_front().expect("a message was sent before"))
    }
}
