//! The frontier: the states of one level in the order of discovery.
//!
//! If the model supports it, a state is stored as the numbers of its interned parts.

use super::space::{Space, StateList, States};
use std::collections::VecDeque;
use std::io;
use std::ops::Range;

/// The states of one level that wait to be expanded.
#[derive(Default)]
pub struct Level {
    parts: VecDeque<Batch>,
    states: usize,
}

/// A list of states.
pub enum Batch {
    Whole(States),
    /// See [`super::Expand::numbers`].
    Numbered {
        states: usize,
        numbers: Vec<u32>,
    },
}

/// A contiguous range of a [`Batch`].
pub enum Piece<'a> {
    Whole(&'a dyn StateList, Range<usize>),
    Numbered(&'a [u32]),
}

impl Batch {
    pub fn len(&self) -> usize {
        match self {
            Self::Whole(states) => states.len(),
            Self::Numbered { states, .. } => *states,
        }
    }

    /// Iterates over the states in ranges of at most `size` states.
    pub fn pieces(&self, size: usize) -> impl Iterator<Item = Piece<'_>> {
        let first = (0..self.len()).step_by(size);
        first.map(move |first| self.piece(first..self.len().min(first + size)))
    }

    fn piece(&self, range: Range<usize>) -> Piece<'_> {
        match self {
            Self::Whole(states) => Piece::Whole(&**states, range),
            Self::Numbered { states, numbers } => {
                let width = numbers.len() / states;
                Piece::Numbered(&numbers[range.start * width..range.end * width])
            }
        }
    }

    /// Appends `others` if they have the same form, and otherwise returns them.
    fn append(&mut self, others: Self) -> Option<Self> {
        match (self, others) {
            (Self::Whole(states), Self::Whole(others)) => states.append(others),
            (
                Self::Numbered { states, numbers },
                Self::Numbered {
                    states: more,
                    numbers: others,
                },
            ) => {
                *states += more;
                numbers.reserve_exact(others.len());
                numbers.extend(others);
            }
            (_, others) => return Some(others),
        }
        None
    }
}

/// The number of states that are serialized at a time.
pub const CHUNK: usize = 1 << 15;

/// Returns the error for a model that cannot serialize its states.
fn unpackable() -> io::Error {
    io::Error::other("the states of this model cannot be written to files")
}

impl Level {
    pub const fn len(&self) -> usize {
        self.states
    }

    /// Adds a batch. It is merged with the previous batch if both together have at most `share`
    /// states.
    pub fn add(&mut self, part: Batch, share: usize) {
        self.states += part.len();
        let part = match self.parts.back_mut() {
            Some(last) if last.len() + part.len() <= share => last.append(part),
            _ => Some(part),
        };
        self.parts.extend(part);
    }

    /// Adds states in batches of at most `share` states.
    pub fn add_states(&mut self, space: &dyn Space, mut states: States, share: usize) {
        while states.len() > 0 {
            let rest = states.split_off(share.min(states.len()));
            self.add(space.compact(states), share);
            states = rest;
        }
    }

    /// Removes up to `count` of the most recently added states.
    pub fn take_last(&mut self, space: &dyn Space, count: usize) -> Vec<Batch> {
        let mut taken = Vec::new();
        let mut missing = count;
        while missing > 0
            && let Some(mut part) = self.parts.pop_back()
        {
            if part.len() > missing {
                let mut states = space.restore(part);
                part = Batch::Whole(states.split_off(states.len() - missing));
                self.parts.push_back(space.compact(states));
            }
            missing -= part.len();
            taken.push(part);
        }
        self.states -= count - missing;
        taken
    }

    /// Removes whole batches from the front until they contain at least `limit` states or none are
    /// left.
    pub fn next_batch(&mut self, limit: usize) -> Vec<Batch> {
        let mut size = 0;
        let mut batch = Vec::new();
        while size < limit
            && let Some(part) = self.parts.pop_front()
        {
            size += part.len();
            batch.push(part);
        }
        self.states -= size;
        batch
    }

    /// Serializes all states and passes them to `take` in chunks.
    pub fn pack(
        &self,
        space: &dyn Space,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        for part in &self.parts {
            for piece in part.pieces(CHUNK) {
                take(&space.pack(piece).ok_or_else(unpackable)?)?;
            }
        }
        Ok(())
    }
}
