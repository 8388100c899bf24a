//! What waits to be written to a client, in order.
//!
//! Spec: `spec/6-server.md`, "Long answers". What it must never do: let something overtake an answer that is still to be made.

use std::collections::VecDeque;

/// A buffer that is larger is given back to the system.
const KEPT: usize = 16 << 10;

/// Bytes, and between them what is still to be made, of type `L`.
pub(super) struct Answers<L> {
    /// What comes first.
    ready: Vec<u8>,
    /// Each answer to be made, with the bytes that follow it.
    later: VecDeque<(L, Vec<u8>)>,
}

impl<L> Default for Answers<L> {
    fn default() -> Self {
        let (ready, later) = (Vec::new(), VecDeque::new());
        Self { ready, later }
    }
}

impl<L> Answers<L> {
    /// Adds a message.
    pub(super) fn push(&mut self, message: Vec<u8>) {
        let last = match self.later.back_mut() {
            Some((_, after)) => after,
            None => &mut self.ready,
        };
        match last.is_empty() && message.len() > KEPT {
            true => *last = message,
            false => last.extend(message),
        }
    }

    /// Adds an answer that is made when its turn comes.
    pub(super) fn push_later(&mut self, answer: L) {
        self.later.push_back((answer, Vec::new()));
    }

    /// Puts the bytes that come first into `bytes`; if there are none, the answer to be made is returned.
    pub(super) fn take(&mut self, bytes: &mut Vec<u8>) -> Option<L> {
        bytes.clear();
        bytes.shrink_to(KEPT);
        std::mem::swap(bytes, &mut self.ready);
        if !bytes.is_empty() {
            return None;
        }
        let (answer, after) = self.later.pop_front()?;
        self.ready = after;
        Some(answer)
    }

    /// How many bytes are ready.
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
        /// 0 stands for an answer that is made later, 4 for a long one, and the client takes something after each `true`.
        #[test]
        fn nothing_overtakes_an_answer_that_is_made_later(
            pushed in prop::collection::vec((0..5_u8, any::<bool>()), 0..30)
        ) {
            let mut answers = Answers::default();
            let (mut written, mut bytes) = (Vec::new(), Vec::new());
            let mut take = |answers: &mut Answers<u8>| {
                let later = answers.take(&mut bytes);
                written.extend(bytes.iter().copied().chain(later));
                later.is_some() || !bytes.is_empty()
            };
            for (message, takes) in &pushed {
                match message {
                    0 => answers.push_later(0),
                    4 => answers.push(vec![4; KEPT + 1]),
                    byte => answers.push(vec![*byte]),
                }
                if *takes {
                    take(&mut answers);
                }
            }
            while take(&mut answers) {}
            let of = |message| vec![message; if message == 4 { KEPT + 1 } else { 1 }];
            let expected: Vec<u8> = pushed.into_iter().flat_map(|(message, _)| of(message)).collect();
            prop_assert!(written == expected);
        }
    }

    #[test]
    fn who_has_taken_a_long_answer_holds_its_memory_no_longer() {
        let (mut answers, mut bytes) = (Answers::<u8>::default(), Vec::new());
        answers.push(vec![1; 9 * KEPT]);
        answers.take(&mut bytes);
        assert_eq!(bytes.len(), 9 * KEPT);
        answers.take(&mut bytes);
        assert!(answers.ready.capacity().max(bytes.capacity()) <= KEPT);
    }

    #[test]
    fn an_answer_is_not_made_before_the_bytes_in_front_of_it_are_taken() {
        let (mut answers, mut bytes) = (Answers::default(), Vec::new());
        answers.push(vec![1]);
        answers.push_later(2);
        assert_eq!(answers.take(&mut bytes), None);
        assert_eq!(answers.take(&mut bytes), Some(2));
    }

    #[test]
    fn a_long_answer_is_not_copied() {
        for (length, is_moved) in [(KEPT, false), (KEPT + 1, true)] {
            let (mut answers, message) = (Answers::<u8>::default(), vec![1; length]);
            let place = message.as_ptr();
            answers.push(message);
            assert_eq!(answers.ready.as_ptr() == place, is_moved);
        }
    }
}
