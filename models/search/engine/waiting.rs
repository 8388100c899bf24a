//! The states of one depth, in the order in which they were found: in memory, or most of them in a file.
//!
//! In memory they are numbers, if the model has such a form: a state shares its parts with many others, so a number says which one it has.

use super::Expand;
use crate::team::Failure;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::Path;

/// States that wait to be explored.
pub struct Level<S> {
    parts: VecDeque<Part<S>>,
    states: usize,
    /// How many of them are in memory: the last ones.
    here: usize,
    /// It has no name, so it is gone when nobody reads it any more.
    file: Option<File>,
    written: u64,
}

enum Part<S> {
    Here(Batch<S>),
    Away(Away),
}

/// Where a [`Batch`] stands in the file. No other process reads that, so numbers stay numbers.
struct Away {
    offset: u64,
    bytes: usize,
    /// How many states these are, if they are numbers; else they are packed.
    numbered: Option<usize>,
}

/// Some states in memory.
pub enum Batch<S> {
    Whole(Vec<S>),
    /// See [`Expand::numbers`].
    Numbered {
        states: usize,
        numbers: Vec<u32>,
    },
}

/// States that stand side by side in a [`Batch`].
pub enum Piece<'a, S> {
    Whole(&'a [S]),
    Numbered(&'a [u32]),
}

impl<S> Batch<S> {
    /// In as little room as the model knows.
    pub fn of<M: Expand<State = S>>(model: &M, states: Vec<S>) -> Self {
        match model.numbers(&states) {
            Some(numbers) => Self::Numbered {
                states: states.len(),
                numbers,
            },
            None => Self::Whole(states),
        }
    }

    pub const fn len(&self) -> usize {
        match self {
            Self::Whole(states) => states.len(),
            Self::Numbered { states, .. } => *states,
        }
    }

    pub fn open<M: Expand<State = S>>(self, model: &M) -> Vec<S> {
        match self {
            Self::Whole(states) => states,
            Self::Numbered { numbers, .. } => model.numbered(&numbers),
        }
    }

    /// All of them, at most so many at a time.
    pub fn pieces(&self, size: usize) -> impl Iterator<Item = Piece<'_, S>> {
        let first = (0..self.len()).step_by(size);
        first.map(move |first| self.piece(first..self.len().min(first + size)))
    }

    fn piece(&self, places: Range<usize>) -> Piece<'_, S> {
        match self {
            Self::Whole(states) => Piece::Whole(&states[places]),
            Self::Numbered { states, numbers } => {
                let width = numbers.len() / states;
                Piece::Numbered(&numbers[places.start * width..places.end * width])
            }
        }
    }

    /// Adds others at the end, if they have the same form; else gives them back.
    fn append(&mut self, others: Self) -> Option<Self> {
        match (self, others) {
            (Self::Whole(states), Self::Whole(others)) => states.extend(others),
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

impl<S> Piece<'_, S> {
    /// Gives the states to `work`.
    pub fn open<M: Expand<State = S>, R>(&self, model: &M, work: impl FnOnce(&[S]) -> R) -> R {
        match self {
            Self::Whole(states) => work(states),
            Self::Numbered(numbers) => work(&model.numbered(numbers)),
        }
    }
}

/// How many are packed at a time.
pub const CHUNK: usize = 1 << 15;

impl<S> Default for Level<S> {
    fn default() -> Self {
        Self {
            parts: VecDeque::new(),
            states: 0,
            here: 0,
            file: None,
            written: 0,
        }
    }
}

/// States of a model that has no form for files.
fn unpackable() -> io::Error {
    io::Error::other("the states of this model cannot be written to files")
}

impl<S> Level<S> {
    pub const fn len(&self) -> usize {
        self.states
    }

    /// Adds a part: by itself, unless it is small.
    pub fn add(&mut self, part: Batch<S>, share: usize) {
        self.states += part.len();
        self.here += part.len();
        let part = match self.parts.back_mut() {
            Some(Part::Here(last)) if last.len() + part.len() <= share => last.append(part),
            _ => Some(part),
        };
        self.parts.extend(part.map(Part::Here));
    }

    /// Takes states away that were added last, so many if these are in memory.
    pub fn take_last<M: Expand<State = S>>(&mut self, model: &M, count: usize) -> Vec<S> {
        let mut taken = Vec::new();
        while taken.len() < count
            && let Some(part) = self.parts.pop_back()
        {
            let part = match part {
                Part::Here(part) => part,
                away => {
                    self.parts.push_back(away);
                    break;
                }
            };
            let mut states = part.open(model);
            let left = states.len().saturating_sub(count - taken.len());
            taken.extend(states.drain(left..));
            if left > 0 {
                self.parts.push_back(Part::Here(Batch::of(model, states)));
            }
        }
        self.states -= taken.len();
        self.here -= taken.len();
        taken
    }

    /// Writes what is in memory to a file in this directory, if these are more than `most` states.
    pub fn relieve<M: Expand<State = S>>(
        &mut self,
        model: &M,
        directory: &Path,
        most: usize,
    ) -> Result<(), Failure> {
        if self.here <= most {
            return Ok(());
        }
        self.write(model, directory).map_err(|error| {
            Failure(format!(
                "{}: states cannot be put aside: {error}",
                directory.display()
            ))
        })
    }

    fn write<M: Expand<State = S>>(&mut self, model: &M, directory: &Path) -> io::Result<()> {
        let mut file = match self.file.take() {
            Some(file) => file,
            None => tempfile::tempfile_in(directory)?,
        };
        let is_away = |part: &Part<S>| matches!(part, Part::Away(_));
        let first = self.parts.iter().take_while(|part| is_away(part)).count();
        for part in self.parts.range_mut(first..) {
            let (bytes, numbered) = match part {
                Part::Here(Batch::Numbered { states, numbers }) => {
                    let bytes = numbers.iter().flat_map(|number| number.to_le_bytes());
                    (bytes.collect(), Some(*states))
                }
                Part::Here(Batch::Whole(states)) => {
                    (model.pack(states).ok_or_else(unpackable)?, None)
                }
                Part::Away(_) => continue,
            };
            file.write_all(&bytes)?;
            *part = Part::Away(Away {
                offset: self.written,
                bytes: bytes.len(),
                numbered,
            });
            self.written += bytes.len() as u64;
        }
        self.here = 0;
        self.file = Some(file);
        Ok(())
    }

    /// Takes the first states, in parts: about so many.
    pub fn next_slab<M: Expand<State = S>>(
        &mut self,
        model: &M,
        limit: usize,
    ) -> Result<Vec<Batch<S>>, Failure> {
        let (mut size, mut slab) = (0, Vec::new());
        while size < limit
            && let Some(part) = self.parts.pop_front()
        {
            let part = match part {
                Part::Here(part) => {
                    self.here -= part.len();
                    part
                }
                Part::Away(away) => self.fetch(model, &away).map_err(|error| {
                    Failure(format!(
                        "states that were put aside cannot be read: {error}"
                    ))
                })?,
            };
            size += part.len();
            slab.push(part);
        }
        self.states -= size;
        Ok(slab)
    }

    fn fetch<M: Expand<State = S>>(&self, model: &M, away: &Away) -> io::Result<Batch<S>> {
        let bytes = self.read(away.offset, away.bytes)?;
        let Some(states) = away.numbered else {
            let states = model.unpack(&bytes).ok_or(io::ErrorKind::InvalidData)?;
            return Ok(Batch::Whole(states));
        };
        let numbers = bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes);
        let numbers = numbers.collect();
        Ok(Batch::Numbered { states, numbers })
    }

    #[cfg(unix)]
    fn read(&self, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        use std::os::unix::fs::FileExt as _;
        let file = self.file.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let mut packed = vec![0; bytes];
        file.read_exact_at(&mut packed, offset)?;
        Ok(packed)
    }

    /// The same where there are no such files.
    #[cfg(not(unix))]
    fn read(&self, _: u64, _: usize) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Hands all states over, packed.
    pub fn pack<M: Expand<State = S>>(
        &self,
        model: &M,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<()> {
        for part in &self.parts {
            let part = match part {
                Part::Here(part) => part,
                Part::Away(away) => &self.fetch(model, away)?,
            };
            for piece in part.pieces(CHUNK) {
                let packed = piece.open(model, |states| model.pack(states));
                take(&packed.ok_or_else(unpackable)?)?;
            }
        }
        Ok(())
    }
}
