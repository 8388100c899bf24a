//! A simulated file system that tracks which changes are durable, and computes the states that a
//! power loss can leave.
//!
//! It is more hostile than real file systems:
//!
//! * Unflushed data may survive in part, and any of its sectors may keep its old content.
//! * A directory entry is durable only after its directory is flushed.
//! * After a failed flush, later flushes report success but have no effect, because the pages are
//!   no longer marked dirty. That lasts until each affected sector is written again or is cut off.
//!
//! Tests sample one outcome of a power loss, and the model checker enumerates the outcomes.
//!
//! Spec: `spec/server/storage.md`, `spec/verification/disk-model.md`.

use crate::disk::Call;
use crate::log::format::{HEADER, RECORD_HEADER_BYTES, SECTOR_BYTES, SIGNATURE};
use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

/// Up to this many unflushed directory changes, or sectors of one file, every subset can be lost.
/// The limit keeps the search small if a bug leaves many of them unflushed.
const MAX_ITEMS_FOR_ALL_SUBSETS: usize = 7;
/// A write of at least this size can be interrupted at three places, and a smaller one at one.
const MIN_RECORD_BYTES: usize = 128;

/// A path that is cheap to clone. It is compared as a string, which is several times faster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<OsStr>);

impl From<&Path> for Name {
    fn from(path: &Path) -> Self {
        Self(path.as_os_str().into())
    }
}

impl Deref for Name {
    type Target = Path;

    fn deref(&self) -> &Path {
        Path::new(&*self.0)
    }
}

impl Borrow<OsStr> for Name {
    fn borrow(&self) -> &OsStr {
        &self.0
    }
}

impl Name {
    /// Returns whether this is the name of a file that is still being written.
    pub fn is_temporary(&self) -> bool {
        self.0.as_encoded_bytes().ends_with(b".tmp")
    }

    fn is_in(&self, dir: &Path) -> bool {
        let dir = dir.as_os_str().as_encoded_bytes();
        match self.0.as_encoded_bytes().strip_prefix(dir) {
            Some([b'/', name @ ..]) => !name.contains(&b'/'),
            _ => false,
        }
    }
}

/// An operation that changes the file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileOp {
    /// Creates a directory.
    CreateDir(Name),
    /// Creates an empty file, or empties an existing one.
    Create(Name),
    /// Writes bytes at an offset.
    Write(Name, usize, Arc<[u8]>),
    /// Makes the content of a file durable.
    Sync(Name),
    /// Sets the length of a file.
    SetLength(Name, usize),
    /// Renames a file within its directory.
    Rename(Name, Name),
    /// Removes a file.
    Remove(Name),
    /// Makes the entries of a directory durable.
    SyncDir(Name),
    /// An operation that reported an error instead of taking effect.
    Failed(Box<FileOp>),
}

impl From<Call<'_>> for FileOp {
    fn from(call: Call<'_>) -> Self {
        match call {
            Call::Create(path) | Call::CreateNew(path) => Self::Create(path.into()),
            Call::Write(path, at, bytes) => Self::Write(path.into(), at as usize, bytes.into()),
            Call::Sync(path) => Self::Sync(path.into()),
            Call::SetLength(path, length) => Self::SetLength(path.into(), length as usize),
            Call::Rename(from, to) => Self::Rename(from.into(), to.into()),
            Call::Remove(path) => Self::Remove(path.into()),
            Call::SyncDir(dir) => Self::SyncDir(dir.into()),
        }
    }
}

/// Maps each path to an index into the files.
type Names = BTreeMap<Name, usize>;

/// Files and directories, with their durable and their unflushed state. All paths are absolute.
#[derive(Clone, Debug, Default)]
pub struct FileSystem {
    files: Vec<Arc<Content>>,
    names: Names,
    durable_names: Names,
    /// The directories that were created, in sorted order.
    dirs: Vec<Name>,
    /// The directory changes that are not yet durable, oldest first.
    pending: Vec<NameChange>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Content {
    flushed: Vec<u8>,
    /// The changes since the last flush, oldest first.
    changes: Vec<Change>,
    /// The sectors that a failed flush has dropped, and that were not written since.
    lost: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Change {
    /// Writes bytes at an offset.
    Write(usize, Arc<[u8]>),
    Length(usize),
}

/// A change of a directory. A rename has both names, and a new directory has no file.
#[derive(Clone, Debug)]
struct NameChange {
    from: Option<Name>,
    to: Option<Name>,
    file: Option<usize>,
}

impl NameChange {
    fn apply(&self, names: &mut Names) {
        if let Some(from) = &self.from
            && names.get(from) == self.file.as_ref()
        {
            names.remove(from);
        }
        if let (Some(to), Some(file)) = (&self.to, self.file) {
            names.insert(to.clone(), file);
        }
    }

    fn is_in(&self, dir: &Path) -> bool {
        self.from.iter().chain(&self.to).any(|name| name.is_in(dir))
    }
}

impl FileSystem {
    /// Adds a durable directory.
    pub fn add_dir(&mut self, dir: &Path) {
        let dir = Name::from(dir);
        if let Err(index) = self.dirs.binary_search(&dir) {
            self.dirs.insert(index, dir);
        }
    }

    /// Replaces the durable and the visible state of a file. `None` removes the file.
    pub fn set(&mut self, path: &Path, content: Option<Vec<u8>>) {
        let name = Name::from(path);
        // An unflushed change must not bring the previous file back.
        self.pending.retain_mut(|change| {
            change.to.take_if(|to| *to == name);
            change.from.is_some() || change.to.is_some()
        });
        let file = content.map(|bytes| self.add_file(bytes));
        for names in [&mut self.names, &mut self.durable_names] {
            match file {
                Some(file) => names.insert(name.clone(), file),
                None => names.remove(&name),
            };
        }
    }

    /// Returns the content of a file as a program sees it, or `None` if the file does not exist.
    pub fn read(&self, path: &Path) -> Option<Vec<u8>> {
        let content = &self.files[*self.names.get(path.as_os_str())?];
        Some(content.after(content.changes.len()))
    }

    /// Returns the total length of all files.
    pub fn used_bytes(&self) -> usize {
        let contents = self.names.values().map(|file| &self.files[*file]);
        contents.map(|it| it.after(it.changes.len()).len()).sum()
    }

    /// Returns whether a file exists.
    pub fn exists(&self, path: &Path) -> bool {
        self.names.contains_key(path.as_os_str())
    }

    /// Returns whether a directory exists.
    pub fn is_dir(&self, path: &Path) -> bool {
        self.dirs.iter().any(|dir| *dir.0 == *path.as_os_str())
    }

    /// Returns whether a file's name and content would survive a power loss.
    pub fn is_durable(&self, path: &Path) -> bool {
        let file = self.names.get(path.as_os_str());
        file == self.durable_names.get(path.as_os_str())
            && file.is_some_and(|file| self.files[*file].changes.is_empty())
    }

    /// Lists the files in a directory, in the order of their names.
    pub fn list<'a>(&'a self, dir: &'a Path) -> impl Iterator<Item = &'a Path> {
        let names = self.names.keys().filter(move |name| name.is_in(dir));
        names.map(|name| &**name)
    }

    /// Performs an operation. An operation on a missing file has no effect.
    pub fn apply(&mut self, operation: &FileOp) {
        match operation {
            FileOp::CreateDir(dir) => {
                self.add_dir(dir);
                self.change_name(None, Some(dir), None);
            }
            FileOp::Create(name) if self.exists(name) => self.change(name, Change::Length(0)),
            FileOp::Create(name) => {
                let file = self.add_file(Vec::new());
                self.change_name(None, Some(name), Some(file));
            }
            FileOp::Write(name, at, bytes) => self.change(name, Change::Write(*at, bytes.clone())),
            FileOp::SetLength(name, length) => self.change(name, Change::Length(*length)),
            FileOp::Sync(name) => self.update(name, Content::flush),
            FileOp::Rename(from, _) | FileOp::Remove(from) if !self.exists(from) => {}
            FileOp::Rename(from, to) => {
                self.change_name(Some(from), Some(to), Some(self.names[from]));
            }
            FileOp::Remove(name) => self.change_name(Some(name), None, Some(self.names[name])),
            FileOp::SyncDir(dir) => {
                for change in self.pending.extract_if(.., |change| change.is_in(dir)) {
                    change.apply(&mut self.durable_names);
                }
            }
            FileOp::Failed(failed) => {
                if let FileOp::Sync(name) = &**failed {
                    self.update(name, Content::fail_flush);
                }
            }
        }
    }

    fn add_file(&mut self, flushed: Vec<u8>) -> usize {
        self.files.push(Arc::new(Content {
            flushed,
            ..Content::default()
        }));
        self.files.len() - 1
    }

    fn update(&mut self, name: &Name, update: impl FnOnce(&mut Content)) {
        if let Some(file) = self.names.get(name) {
            update(Arc::make_mut(&mut self.files[*file]));
        }
    }

    fn change(&mut self, name: &Name, change: Change) {
        self.update(name, |content| content.change(change));
    }

    fn change_name(&mut self, from: Option<&Name>, to: Option<&Name>, file: Option<usize>) {
        let from = from.cloned();
        let to = to.cloned();
        let change = NameChange { from, to, file };
        change.apply(&mut self.names);
        self.pending.push(change);
    }

    /// Returns the files that one power loss leaves. A suffix of the unflushed directory changes is
    /// lost, and a write can end at any byte.
    ///
    /// `choose(n)` must return a number below `n`. If `holes` is true, unflushed sectors may be
    /// missing although later ones are present.
    pub(crate) fn sample_power_loss(
        &self,
        choose: &mut dyn FnMut(usize) -> usize,
        holes: bool,
    ) -> Vec<(Name, Vec<u8>)> {
        let mut names = self.durable_names.clone();
        for change in &self.pending[..choose(self.pending.len() + 1)] {
            change.apply(&mut names);
        }
        let sample = |(name, file): (Name, usize)| (name, self.files[file].sample(choose, holes));
        names.into_iter().map(sample).collect()
    }

    /// Returns the states that a power loss can leave: every subset of the unflushed directory
    /// changes, combined with every outcome for the unflushed data of each file.
    ///
    /// A temporary file keeps only what was flushed, including its name. Otherwise the states would
    /// be multiplied by differences in files that recovery only removes.
    pub fn power_losses(&self) -> Vec<Self> {
        let creates_temporary = |change: &NameChange| {
            change.from.is_none() && change.to.as_ref().is_some_and(Name::is_temporary)
        };
        let mut pending = Vec::from_iter(&self.pending);
        pending.retain(|change| !creates_temporary(change));
        let mut all = Vec::new();
        for missing in subsets(pending.len()) {
            let mut names = self.durable_names.clone();
            let mut dirs = self.dirs.clone();
            let mut lost_dirs = Vec::new();
            for (index, change) in pending.iter().enumerate() {
                if !missing.contains(&index) {
                    change.apply(&mut names);
                } else if change.file.is_none() {
                    lost_dirs.extend(&change.to);
                }
            }
            for lost in lost_dirs {
                names.retain(|name, _| !name.is_in(lost));
                dirs.retain(|dir| dir != lost);
            }
            let first = all.len();
            all.push(Self {
                files: self.files.clone(),
                durable_names: names.clone(),
                names: names.clone(),
                dirs,
                pending: Vec::new(),
            });
            for (name, &file) in &names {
                let content = &self.files[file];
                if content.changes.is_empty() {
                    continue;
                }
                let mut outcomes = content.outcomes();
                outcomes.truncate(if name.is_temporary() { 1 } else { usize::MAX });
                for state in all.split_off(first) {
                    all.extend(outcomes.iter().map(|outcome| {
                        let mut state = state.clone();
                        state.files[file] = Arc::clone(outcome);
                        state
                    }));
                }
            }
        }
        all
    }

    /// Describes the state without the indices of files, which depend on how it was reached. The
    /// visible names follow from the durable ones and the pending changes.
    fn identity(&self) -> impl Iterator<Item = impl Hash + Eq> {
        let content = |file: usize| &*self.files[file];
        let durable = self.durable_names.iter();
        let durable = durable.map(move |(name, file)| (true, None, Some(name), Some(*file)));
        let pending = self.pending.iter().map(|change| {
            let NameChange { from, to, file } = change;
            (false, from.as_ref(), to.as_ref(), *file)
        });
        let all = durable.chain(pending);
        all.map(move |(is_durable, from, to, file)| (is_durable, from, to, file.map(content)))
    }
}

/// Returns the subsets of the indices below `count`. If there are too many, returns only each
/// single index and each suffix.
fn subsets(count: usize) -> Vec<Vec<usize>> {
    if count > MAX_ITEMS_FOR_ALL_SUBSETS {
        let suffixes = (0..=count).map(|first| Vec::from_iter(first..count));
        return suffixes
            .chain((0..count).map(|index| vec![index]))
            .collect();
    }
    let members = |set: usize| Vec::from_iter((0..count).filter(|index| set >> index & 1 == 1));
    (0..1 << count).rev().map(members).collect()
}

impl PartialEq for FileSystem {
    fn eq(&self, other: &Self) -> bool {
        self.dirs == other.dirs && self.identity().eq(other.identity())
    }
}

impl Eq for FileSystem {}

impl Hash for FileSystem {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.dirs, self.durable_names.len(), self.pending.len()).hash(state);
        self.identity().for_each(|part| part.hash(state));
    }
}

impl Content {
    fn change(&mut self, change: Change) {
        self.lost.retain(|number| {
            let start = number * SECTOR_BYTES;
            match &change {
                Change::Write(at, bytes) => {
                    start.max(*at) >= (start + SECTOR_BYTES).min(at + bytes.len())
                }
                Change::Length(length) => start < *length,
            }
        });
        self.changes.push(change);
    }

    fn fail_flush(&mut self) {
        self.lost = self.dirty_sectors(&self.after(self.changes.len()));
    }

    fn flush(&mut self) {
        if self.lost.is_empty() {
            for change in self.changes.drain(..) {
                change.apply(&mut self.flushed, change.size());
            }
        }
    }

    /// Returns the content after the first `count` unflushed changes.
    fn after(&self, count: usize) -> Vec<u8> {
        let mut bytes = self.flushed.clone();
        for change in &self.changes[..count] {
            change.apply(&mut bytes, change.size());
        }
        bytes
    }

    /// Returns the numbers of the sectors in which `bytes` differs from the flushed content.
    fn dirty_sectors(&self, bytes: &[u8]) -> Vec<usize> {
        let sectors = bytes.chunks(SECTOR_BYTES).enumerate();
        let dirty = sectors.filter(|(number, sector)| !self.sector(*number).starts_with(sector));
        dirty.map(|(number, _)| number).collect()
    }

    /// Returns the flushed content from the start of a sector on.
    fn sector(&self, number: usize) -> &[u8] {
        let start = number * SECTOR_BYTES;
        self.flushed.get(start..).unwrap_or_default()
    }

    /// Resets one sector of `bytes` to its flushed content, which is padded with zeros.
    fn lose_sector(&self, bytes: &mut [u8], number: usize) {
        let before = self.sector(number).iter().chain(std::iter::repeat(&0));
        let sector = bytes[number * SECTOR_BYTES..].iter_mut().take(SECTOR_BYTES);
        sector
            .zip(before)
            .for_each(|(byte, before)| *byte = *before);
    }

    /// Returns one possible content of the file after a power loss.
    fn sample(&self, choose: &mut dyn FnMut(usize) -> usize, holes: bool) -> Vec<u8> {
        // The power fails during one of the changes, or after all of them.
        let whole = choose(self.changes.len() + 1);
        let mut left = self.after(whole);
        if let Some(change) = self.changes.get(whole) {
            change.apply(&mut left, choose(change.size() + 1));
        }
        for number in self.dirty_sectors(&left) {
            if holes && choose(2) == 0 {
                self.lose_sector(&mut left, number);
            }
        }
        left
    }

    /// Returns the distinct contents that the file can have after a power loss, starting with the
    /// flushed content. The power fails between two changes or during one, or sectors are missing.
    fn outcomes(&self) -> Vec<Arc<Self>> {
        let mut all: Vec<Arc<Self>> = Vec::new();
        let mut add = |flushed: Vec<u8>| {
            if all.iter().all(|known| known.flushed != flushed) {
                let empty = Self::default();
                all.push(Arc::new(Self { flushed, ..empty }));
            }
        };
        for (index, change) in self.changes.iter().enumerate() {
            let before = self.after(index);
            for parts in change.interruptions(&before) {
                let mut bytes = before.clone();
                change.apply(&mut bytes, parts);
                add(bytes);
            }
        }
        let latest = self.after(self.changes.len());
        let dirty = self.dirty_sectors(&latest);
        for missing in subsets(dirty.len()) {
            let mut bytes = latest.clone();
            for index in missing {
                self.lose_sector(&mut bytes, dirty[index]);
            }
            add(bytes);
        }
        all
    }
}

/// Returns the offset just after the last byte that is not zero.
fn content_end(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1)
}

impl Change {
    /// Returns the number of steps in which the change can be interrupted.
    fn size(&self) -> usize {
        match self {
            Self::Write(_, bytes) => bytes.len(),
            Self::Length(_) => 1,
        }
    }

    /// Returns the numbers of steps after which the model checker interrupts this change to
    /// `file`: none, half, inside the header of a record, and before its end marker.
    fn interruptions(&self, file: &[u8]) -> Vec<usize> {
        let length = file.len();
        let (Self::Write(offset, bytes), size) = (self, self.size()) else {
            return vec![0];
        };
        // The new records in a write of whole blocks lie between repeated records and zeros.
        if file.starts_with(SIGNATURE) && offset % SECTOR_BYTES == 0 && size % SECTOR_BYTES == 0 {
            let start = content_end(file).max(HEADER.len()).saturating_sub(*offset);
            let end = content_end(bytes);
            if start + RECORD_HEADER_BYTES < end {
                return vec![
                    0,
                    start.midpoint(end),
                    start + RECORD_HEADER_BYTES / 2,
                    end - 1,
                    end,
                ];
            }
        }
        // A copy of the metadata can span several sectors. A tear anywhere breaks its checksum.
        if *offset == 0 && size == length && bytes.ends_with(&[0]) && bytes[0] != 0 {
            return vec![0, RECORD_HEADER_BYTES / 2];
        }
        // A disk overwrites one sector atomically.
        if offset + size <= length.min(SECTOR_BYTES) {
            vec![0]
        } else if size < MIN_RECORD_BYTES {
            vec![0, size / 2]
        } else {
            vec![0, size / 2, RECORD_HEADER_BYTES / 2, size - 1]
        }
    }

    /// Applies the first `parts` steps of the change.
    fn apply(&self, file: &mut Vec<u8>, parts: usize) {
        match self {
            _ if parts == 0 => {}
            Self::Write(offset, bytes) => {
                file.resize(file.len().max(offset + parts), 0);
                file[*offset..][..parts].copy_from_slice(&bytes[..parts]);
            }
            Self::Length(length) => file.resize(*length, 0),
        }
    }
}
