//! Checkpoints, from which an interrupted search can resume.
//!
//! Between two levels, each process writes its part of the visited set and its frontier. The
//! previous checkpoint is deleted only after all processes have written the new one, so one
//! complete checkpoint always exists. A process refuses to resume from a corrupt file or from a
//! checkpoint of another search.

use super::frontier::Level;
use super::space::Space;
use crate::search::visited::{NO_PARENT, Visited};
use crate::search::workers::Failure;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The checkpoint settings of a search.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointConfig {
    /// The directory for the checkpoint files.
    pub directory: &'static Path,
    /// The minimum interval between two checkpoints.
    pub interval: Duration,
    /// Whether to resume from an existing checkpoint.
    pub resume: bool,
    /// A description of the search in command-line form, which is stored in the checkpoint.
    pub description: &'static str,
}

/// A summary of one checkpoint on disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CheckpointInfo {
    /// The description of the search, from the settings with which it was written.
    pub description: String,
    /// The number of processes that took part in the search.
    pub processes: usize,
    /// The last level that the search had completed.
    pub depth: u64,
    digest: String,
}

impl CheckpointInfo {
    /// Lists the checkpoints in a directory. Unreadable files are skipped.
    pub fn all_in(directory: &Path) -> BTreeSet<Self> {
        let files = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
        let searches = files(directory).map(|search| search.path());
        let kept = searches.flat_map(|search| files(&search).map(|file| file.path()));
        kept.filter_map(|file| Self::of(&file)).collect()
    }

    fn of(file: &Path) -> Option<Self> {
        let (_, location) = file.file_name()?.to_str()?.split_once("-of-")?;
        let (processes, depth) = location.split_once(".level-")?;
        let mut input = Checksummed::new(BufReader::new(File::open(file).ok()?));
        Some(Self {
            processes: processes.parse().ok()?,
            depth: depth.parse().ok()?,
            description: input.read_header().ok()?,
            digest: file.parent()?.file_name()?.to_str()?.to_owned(),
        })
    }
}

/// The counters and discoveries of a search between two levels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SearchSummary {
    pub depth: u64,
    pub distinct: u64,
    pub generated: u64,
    /// The property index, depth, state count and state hash of each discovery.
    pub discoveries: Vec<[u64; 4]>,
    /// The model's own counters in this process.
    pub counters: Vec<u64>,
}

/// The first word of a checkpoint file. Its last character is the format version.
const MAGIC: u64 = u64::from_le_bytes(*b"keptsea3");

/// The checkpoint files of one process.
pub struct CheckpointFiles {
    config: CheckpointConfig,
    digest: String,
    directory: PathBuf,
    name: String,
}

impl CheckpointFiles {
    /// Locates the files of process `index` of `count`. `digest` identifies the search.
    pub fn new(config: CheckpointConfig, digest: u64, index: usize, count: usize) -> Self {
        let digest = format!("{digest:016x}");
        Self {
            directory: config.directory.join(&digest),
            name: format!("{index}-of-{count}.level-"),
            config,
            digest,
        }
    }

    /// Returns whether a checkpoint has the same description but a different digest.
    pub fn is_changed(&self) -> bool {
        let mut all = CheckpointInfo::all_in(self.config.directory).into_iter();
        all.any(|other| other.description == self.config.description && other.digest != self.digest)
    }

    fn file(&self, depth: u64) -> PathBuf {
        self.directory.join(format!("{}{depth}", self.name))
    }

    /// Returns the depths for which this process has a checkpoint file.
    pub fn depths(&self) -> Vec<u64> {
        let files = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        let depth = |file: fs::DirEntry| {
            let name = file.file_name();
            name.to_str()?.strip_prefix(&self.name)?.parse().ok()
        };
        files.filter_map(depth).collect()
    }

    /// Deletes this process's checkpoint files, except the one for `depth`.
    pub fn keep_only(&self, depth: Option<u64>) {
        for other in self
            .depths()
            .into_iter()
            .filter(|other| Some(*other) != depth)
        {
            // A file that cannot be deleted only wastes disk space.
            let _removed = fs::remove_file(self.file(other));
        }
        // This fails harmlessly if the directory still has files.
        let _removed = fs::remove_dir(&self.directory);
    }

    /// Writes a checkpoint atomically.
    pub fn write(
        &self,
        space: &dyn Space,
        known: &SearchSummary,
        visited: &Visited,
        level: &Level,
    ) -> Result<(), Failure> {
        let file = self.file(known.depth);
        let unfinished = self.directory.join(format!("{}unfinished", self.name));
        let write = || {
            fs::create_dir_all(&self.directory)?;
            let mut out = Checksummed::new(BufWriter::new(File::create(&unfinished)?));
            out.words([MAGIC, self.config.description.len() as u64])?;
            out.write_all(self.config.description.as_bytes())?;
            let words = [known.depth, known.distinct, known.generated];
            out.words(words.into_iter().chain([known.discoveries.len() as u64]))?;
            out.words(known.discoveries.iter().flatten().copied())?;
            out.words([known.counters.len() as u64])?;
            out.words(known.counters.iter().copied())?;
            out.words([visited.iter().count() as u64, visited.has_parents().into()])?;
            let size = 1 + usize::from(visited.has_parents());
            for (hash, parent) in visited.iter() {
                out.words([hash, parent.into()].into_iter().take(size))?;
            }
            level.pack(space, |bytes| {
                out.words([bytes.len() as u64])?;
                out.write_all(bytes)
            })?;
            out.words([0])?;
            let sum = out.sum.finalize();
            let mut file = out.inner;
            file.write_all(&sum.to_le_bytes())?;
            file.into_inner()?.sync_all()?;
            fs::rename(&unfinished, self.file(known.depth))
        };
        write().map_err(|error: io::Error| Failure(format!("{}: {error}", file.display())))
    }

    /// Reads and verifies the checkpoint for `depth`.
    pub fn read(
        &self,
        space: &dyn Space,
        depth: u64,
    ) -> Result<(SearchSummary, Visited, Level), Failure> {
        let file = self.file(depth);
        let read = || {
            let mut input = Checksummed::new(BufReader::new(File::open(&file)?));
            input.read_header()?;
            let [depth, distinct, generated, discoveries] = input.read_words()?;
            let discoveries = (0..discoveries).map(|_| input.read_words());
            let discoveries = discoveries.collect::<io::Result<_>>()?;
            let [counters] = input.read_words()?;
            let counters = (0..counters).map(|_| input.read_words().map(|[count]| count));
            let known = SearchSummary {
                depth,
                distinct,
                generated,
                discoveries,
                counters: counters.collect::<io::Result<_>>()?,
            };
            let mut visited = Visited::default();
            let [states, has_parents] = input.read_words()?;
            if has_parents == 0 {
                visited.forget_parents();
            }
            for _ in 0..states {
                let [hash] = input.read_words()?;
                let [parent] = match has_parents {
                    0 => [0],
                    _ => input.read_words()?,
                };
                if hash == NO_PARENT {
                    return Err(corrupt());
                }
                visited.restore(hash, parent as u32);
            }
            let mut level = Level::default();
            loop {
                let [length] = input.read_words()?;
                if length == 0 {
                    break;
                }
                let mut bytes = Vec::new();
                input.by_ref().take(length).read_to_end(&mut bytes)?;
                let states = space.unpack(&bytes).ok_or_else(corrupt)?;
                level.add(space.compact(states), 0);
            }
            let sum = input.sum.finalize();
            let mut expected = [0; 4];
            input.inner.read_exact(&mut expected)?;
            if expected != sum.to_le_bytes() {
                return Err(corrupt());
            }
            Ok((known, visited, level))
        };
        read().map_err(|error| Failure(format!("{}: {error}", file.display())))
    }
}

fn corrupt() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the checkpoint is corrupt")
}

/// A reader or writer that computes a CRC-32 of the bytes that pass through it.
struct Checksummed<T> {
    inner: T,
    sum: crc32fast::Hasher,
}

impl<T> Checksummed<T> {
    fn new(inner: T) -> Self {
        Self {
            inner,
            sum: crc32fast::Hasher::new(),
        }
    }
}

impl<T: Write> Checksummed<T> {
    fn words(&mut self, words: impl IntoIterator<Item = u64>) -> io::Result<()> {
        let mut words = words.into_iter();
        words.try_for_each(|word| self.write_all(&word.to_le_bytes()))
    }
}

impl<T: Read> Checksummed<T> {
    /// Reads the file header and returns the description of the search.
    fn read_header(&mut self) -> io::Result<String> {
        let [magic, length] = self.read_words()?;
        if magic != MAGIC {
            return Err(corrupt());
        }
        let mut description = Vec::new();
        self.by_ref().take(length).read_to_end(&mut description)?;
        String::from_utf8(description).map_err(|_| corrupt())
    }

    fn read_words<const N: usize>(&mut self) -> io::Result<[u64; N]> {
        let mut words = [0; N];
        for word in &mut words {
            let mut bytes = [0; 8];
            self.read_exact(&mut bytes)?;
            *word = u64::from_le_bytes(bytes);
        }
        Ok(words)
    }
}

impl<T: Write> Write for Checksummed<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.inner.write(bytes)?;
        self.sum.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

impl<T: Read> Read for Checksummed<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.inner.read(buffer)?;
        self.sum.update(&buffer[..count]);
        Ok(count)
    }
}
