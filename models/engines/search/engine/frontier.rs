//! The frontier: the states of one level in the order of discovery, in memory or spilled to a file.
//!
//! If the model supports it, a state is stored as the numbers of its interned parts.

use super::space::{Space, StateList, States};
use crate::workers::Failure;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::Path;

/// The states of one level that wait to be expanded.
#[derive(Default)]
pub struct Level {
    parts: VecDeque<Segment>,
    states: usize,
    /// The number of states in memory. They are the most recently added ones.
    in_memory: usize,
    /// The spill file. It has no name, so the system deletes it when it is closed.
    file: Option<File>,
    written: u64,
}

enum Segment {
    InMemory(Batch),
    Spilled(Spilled),
}

/// The location of a spilled [`Batch`]. Only this process reads the file, so the compact form is
/// valid there.
struct Spilled {
    offset: u64,
    bytes: usize,
    /// The number of states if they are in the compact form, or `None` if they are serialized.
    numbered: Option<usize>,
}

/// A list of states in memory.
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
        self.in_memory += part.len();
        let part = match self.parts.back_mut() {
            Some(Segment::InMemory(last)) if last.len() + part.len() <= share => last.append(part),
            _ => Some(part),
        };
        self.parts.extend(part.map(Segment::InMemory));
    }

    /// Adds states in batches of at most `share` states.
    pub fn add_states(&mut self, space: &dyn Space, mut states: States, share: usize) {
        while states.len() > 0 {
            let rest = states.split_off(share.min(states.len()));
            self.add(space.compact(states), share);
            states = rest;
        }
    }

    /// Removes up to `count` of the most recently added states that are in memory.
    pub fn take_last(&mut self, space: &dyn Space, count: usize) -> Vec<Batch> {
        let mut taken = Vec::new();
        let mut missing = count;
        while missing > 0
            && matches!(self.parts.back(), Some(Segment::InMemory(_)))
            && let Some(Segment::InMemory(mut part)) = self.parts.pop_back()
        {
            if part.len() > missing {
                let mut states = space.restore(part);
                part = Batch::Whole(states.split_off(states.len() - missing));
                self.parts
                    .push_back(Segment::InMemory(space.compact(states)));
            }
            missing -= part.len();
            taken.push(part);
        }
        self.states -= count - missing;
        self.in_memory -= count - missing;
        taken
    }

    /// Spills the states in memory to a file in `directory` if there are more than `most`.
    pub fn spill_if_large(
        &mut self,
        space: &dyn Space,
        directory: &Path,
        most: usize,
    ) -> Result<(), Failure> {
        if self.in_memory <= most {
            return Ok(());
        }
        self.write(space, directory).map_err(|error| {
            Failure(format!(
                "{}: cannot spill states to disk: {error}",
                directory.display()
            ))
        })
    }

    fn write(&mut self, space: &dyn Space, directory: &Path) -> io::Result<()> {
        let mut file = match self.file.take() {
            Some(file) => file,
            None => tempfile::tempfile_in(directory)?,
        };
        file.seek(SeekFrom::Start(self.written))?;
        for part in &mut self.parts {
            let (bytes, numbered) = match part {
                Segment::InMemory(Batch::Numbered { states, numbers }) => {
                    let bytes = numbers.iter().flat_map(|number| number.to_le_bytes());
                    (bytes.collect(), Some(*states))
                }
                Segment::InMemory(whole) => {
                    let packed = space.pack(whole.piece(0..whole.len()));
                    (packed.ok_or_else(unpackable)?, None)
                }
                Segment::Spilled(_) => continue,
            };
            file.write_all(&bytes)?;
            *part = Segment::Spilled(Spilled {
                offset: self.written,
                bytes: bytes.len(),
                numbered,
            });
            self.written += bytes.len() as u64;
        }
        self.in_memory = 0;
        self.file = Some(file);
        Ok(())
    }

    /// Removes whole batches from the front until they contain at least `limit` states or none are
    /// left.
    pub fn next_batch(&mut self, space: &dyn Space, limit: usize) -> Result<Vec<Batch>, Failure> {
        let mut size = 0;
        let mut batch = Vec::new();
        while size < limit
            && let Some(part) = self.parts.pop_front()
        {
            let part = match part {
                Segment::InMemory(part) => {
                    self.in_memory -= part.len();
                    part
                }
                Segment::Spilled(spilled) => self.fetch(space, &spilled).map_err(|error| {
                    Failure(format!(
                        "cannot read the states that were spilled to disk: {error}"
                    ))
                })?,
            };
            size += part.len();
            batch.push(part);
        }
        self.states -= size;
        Ok(batch)
    }

    fn fetch(&self, space: &dyn Space, spilled: &Spilled) -> io::Result<Batch> {
        let bytes = self.read(spilled.offset, spilled.bytes)?;
        let Some(states) = spilled.numbered else {
            let states = space.unpack(&bytes).ok_or(io::ErrorKind::InvalidData)?;
            return Ok(Batch::Whole(states));
        };
        let numbers = bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes);
        let numbers = numbers.collect();
        Ok(Batch::Numbered { states, numbers })
    }

    fn read(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let mut packed = vec![0; bytes];
        file.seek(SeekFrom::Start(offset))?;
        file.read_exact(&mut packed)?;
        Ok(packed)
    }

    /// Serializes all states and passes them to `take` in chunks.
    pub fn pack(
        &self,
        space: &dyn Space,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        for part in &self.parts {
            let part = match part {
                Segment::InMemory(part) => part,
                Segment::Spilled(spilled) => &self.fetch(space, spilled)?,
            };
            for piece in part.pieces(CHUNK) {
                take(&space.pack(piece).ok_or_else(unpackable)?)?;
            }
        }
        Ok(())
    }
}
