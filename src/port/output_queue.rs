//! The ordered queue of output that waits to be written to one client.
//!
//! An expensive response is queued as a placeholder and built later. Nothing that was queued after
//! the placeholder may overtake it.
//!
//! Spec: `spec/server/server.md`.

use std::collections::VecDeque;

/// The buffer capacity that a busy connection keeps between writes. An idle one keeps none.
const RETAINED_BYTES: usize = 16 << 10;

/// Encoded messages, interleaved with deferred responses of type `L`.
pub(super) struct OutputQueue<L> {
    /// The bytes at the front of the queue.
    ready: Vec<u8>,
    /// Each deferred response, with the bytes that follow it.
    later: VecDeque<(L, Vec<u8>)>,
}

impl<L> Default for OutputQueue<L> {
    fn default() -> Self {
        let ready = Vec::new();
        let later = VecDeque::new();
        Self { ready, later }
    }
}

impl<L> OutputQueue<L> {
    /// Appends encoded messages.
    pub(super) fn push(&mut self, messages: &[u8]) {
        let last = match self.later.back_mut() {
            Some((_, after)) => after,
            None => &mut self.ready,
        };
        last.extend_from_slice(messages);
    }

    /// Appends a response that is built when it reaches the front of the queue.
    pub(super) fn push_deferred(&mut self, response: L) {
        self.later.push_back((response, Vec::new()));
    }

    /// Moves the bytes at the front of the queue into `bytes`. If a deferred response is at the
    /// front instead, removes and returns it.
    pub(super) fn take(&mut self, bytes: &mut Vec<u8>) -> Option<L> {
        bytes.clear();
        bytes.shrink_to(RETAINED_BYTES);
        std::mem::swap(bytes, &mut self.ready);
        if !bytes.is_empty() {
            return None;
        }
        let Some((response, after)) = self.later.pop_front() else {
            *self = Self::default();
            *bytes = Vec::new();
            return None;
        };
        self.ready = after;
        Some(response)
    }

    /// Returns the number of bytes at the front of the queue.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.ready.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The value 0 is a deferred response, and 4 is a long message. The client reads from the
        /// queue after each `true`.
        #[test]
        fn nothing_overtakes_a_deferred_response(
            pushed in prop::collection::vec((0..5_u8, any::<bool>()), 0..30)
        ) {
            let mut queue = OutputQueue::default();
            let mut written = Vec::new();
            let mut bytes = Vec::new();
            let mut take = |queue: &mut OutputQueue<u8>| {
                let later = queue.take(&mut bytes);
                written.extend(bytes.iter().copied().chain(later));
                later.is_some() || !bytes.is_empty()
            };
            for (message, takes) in &pushed {
                match message {
                    0 => queue.push_deferred(0),
                    4 => queue.push(&[4; RETAINED_BYTES + 1]),
                    byte => queue.push(&[*byte]),
                }
                if *takes {
                    take(&mut queue);
                }
            }
            while take(&mut queue) {}
            let of = |message| vec![message; if message == 4 { RETAINED_BYTES + 1 } else { 1 }];
            let expected: Vec<u8> = pushed.into_iter().flat_map(|(message, _)| of(message)).collect();
            prop_assert!(written == expected);
        }
    }

    #[test]
    fn the_buffer_of_a_long_response_is_freed_after_use() {
        let mut queue = OutputQueue::<u8>::default();
        let mut bytes = Vec::new();
        queue.push(&[1; 9 * RETAINED_BYTES]);
        queue.take(&mut bytes);
        assert_eq!(bytes.len(), 9 * RETAINED_BYTES);
        queue.take(&mut bytes);
        assert_eq!((queue.ready.capacity(), bytes.capacity()), (0, 0));
    }

    #[test]
    fn a_deferred_response_waits_for_the_bytes_before_it() {
        let mut queue = OutputQueue::default();
        let mut bytes = Vec::new();
        queue.push(&[1]);
        queue.push_deferred(2);
        assert_eq!(queue.take(&mut bytes), None);
        assert_eq!(queue.take(&mut bytes), Some(2));
    }
}
