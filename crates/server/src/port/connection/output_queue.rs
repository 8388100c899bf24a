//! The ordered queue of output that waits to be written to one client.
//!
//! An expensive response is queued as a placeholder and built later. Nothing that was queued after
//! the placeholder may overtake it.
//!
//! Spec: `spec/server/clients.md`.

use std::collections::VecDeque;

/// Encoded messages, interleaved with deferred responses of type `L`.
pub(crate) struct OutputQueue<L> {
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
    pub(crate) fn push(&mut self, messages: &[u8]) {
        let last = match self.later.back_mut() {
            Some((_, after)) => after,
            None => &mut self.ready,
        };
        last.extend_from_slice(messages);
    }

    /// Appends a response that is built when it reaches the front of the queue.
    pub(crate) fn push_deferred(&mut self, response: L) {
        self.later.push_back((response, Vec::new()));
    }

    /// Removes the bytes at the front of the queue. The queue keeps no buffer.
    pub(crate) fn take_ready(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.ready)
    }

    pub(crate) fn has_deferred(&self) -> bool {
        !self.later.is_empty()
    }

    /// Removes a deferred response if it is at the front of the queue.
    pub(crate) fn take_deferred(&mut self) -> Option<L> {
        if !self.ready.is_empty() {
            return None;
        }
        let (response, after) = self.later.pop_front()?;
        self.ready = after;
        if self.later.is_empty() {
            self.later.shrink_to_fit();
        }
        Some(response)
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
            let mut take = |queue: &mut OutputQueue<u8>| {
                let bytes = queue.take_ready();
                let later = queue.take_deferred();
                written.extend(bytes.iter().copied().chain(later));
                later.is_some() || !bytes.is_empty()
            };
            for (message, takes) in &pushed {
                match message {
                    0 => queue.push_deferred(0),
                    4 => queue.push(&[4; 1000]),
                    byte => queue.push(&[*byte]),
                }
                if *takes {
                    take(&mut queue);
                }
            }
            while take(&mut queue) {}
            let of = |message| vec![message; if message == 4 { 1000 } else { 1 }];
            let expected: Vec<u8> = pushed.into_iter().flat_map(|(message, _)| of(message)).collect();
            prop_assert!(written == expected);
        }
    }

    #[test]
    fn a_deferred_response_waits_for_the_bytes_before_it() {
        let mut queue = OutputQueue::default();
        queue.push(&[1]);
        queue.push_deferred(2);
        assert_eq!(queue.take_deferred(), None);
        assert_eq!(queue.take_ready(), [1]);
        assert_eq!(queue.take_deferred(), Some(2));
    }
}
