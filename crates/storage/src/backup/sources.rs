//! Turns the copies that backup jobs make into the files of one data directory.
//!
//! Each entry of a source is stored, is skipped because it holds no current data of a server, or
//! makes the whole source invalid. An entry that may hold data is never skipped.
//!
//! Spec: `spec/server/tools.md`.

use super::completeness::Outline;
use super::error::{BackupError, file_error};
use super::{manifest, scratch};
use crate::directory::layout::{LOG_METADATA, Layout, METADATA, file_name, zxid_of};
use crate::disk::files::{self, RETIRED};
use crate::disk::space::free_bytes;
use crate::log::log_reader::end_of;
use crate::retention::retired;
use crate::snapshots::{self, compress};
use crate::zookeeper::ZooKeeperCodec;
use flate2::bufread::GzDecoder;
use keepright_data::jute::snapshot::last_change;
use keepright_platform::fs::{FileExt, private_file};
use keepright_types::Zxid;
use std::cell::Cell;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use tar::EntryType;

const GZIP: &[u8] = &[0x1f, 0x8b];
/// The starts of a plain snapshot, and of one in the format of snappy-java.
const SNAPSHOTS: [&[u8]; 2] = [b"ZKSN", b"\x82SNA"];
/// The name of a snapshot whose zxid is unknown.
const UNNAMED: &str = "snapshot.0";
/// The files that recovery reads, apart from snapshots and logs.
const SMALL_FILES: [&str; 5] = [
    "acceptedEpoch",
    "currentEpoch",
    METADATA,
    LOG_METADATA,
    manifest::NAME,
];
/// The files of an unfinished replacement or repair.
const STAGED_FILES: [&str; 3] = [
    "keepright.incoming",
    "keepright.repaired",
    "keepright.fetched",
];
/// The size of a block of a tar archive.
const BLOCK_BYTES: u64 = 512;
/// The free space below which the files of earlier states are removed.
const MARGIN_BYTES: u64 = 1 << 20;

/// The meaning of the name of an entry.
#[derive(PartialEq)]
enum Kind {
    /// A file that a restore needs.
    Data,
    /// A file that only earlier states need.
    Retired,
    /// A snapshot or a log under a name that no server reads, such as `log.5.gz`. This is its
    /// original name.
    Renamed(String),
    Other,
}

impl Kind {
    fn of(path: &Path) -> Self {
        // These directories have the data that a server has replaced, or a tool's temporary files.
        let is_old = |part: &std::ffi::OsStr| {
            let part = part.to_string_lossy();
            part.starts_with("version-2.") || part.starts_with(scratch::PREFIX)
        };
        let name = file_name(path);
        let is_known = |name: &str| {
            ["snapshot.", "log."]
                .iter()
                .any(|it| zxid_of(name, it).is_some())
        };
        let original = Vec::from_iter(name.split('.').take(2)).join(".");
        if path.iter().any(is_old) || name.ends_with(".tmp") {
            Self::Other
        } else if is_known(&name) || SMALL_FILES.contains(&&*name) || STAGED_FILES.contains(&&*name)
        {
            Self::Data
        } else if name.starts_with(RETIRED) && retired::end(path).is_some() {
            Self::Retired
        } else if is_known(&original) {
            Self::Renamed(original)
        } else {
            Self::Other
        }
    }
}

/// Stores the entries of a source in one directory.
pub(super) struct Unpacker<'a> {
    copy: &'a Layout,
    /// The name of the source in error messages.
    source: &'a Path,
    /// Whether the files of earlier states are needed.
    keeps_history: bool,
    is_archive: bool,
    skipped: Vec<PathBuf>,
    /// The entries of the kind [`Kind::Renamed`], with their original names.
    renamed: Vec<(PathBuf, String)>,
    /// The names of all snapshots and logs so far.
    seen: Vec<String>,
}

impl<'a> Unpacker<'a> {
    pub(super) fn new(
        copy: &'a Layout,
        source: &'a Path,
        keeps_history: bool,
    ) -> Result<Self, BackupError> {
        fs::create_dir_all(copy.snapshots()).map_err(file_error(&copy.data_dir))?;
        Ok(Self {
            copy,
            source,
            keeps_history,
            is_archive: false,
            skipped: Vec::new(),
            renamed: Vec::new(),
            seen: Vec::new(),
        })
    }

    /// Unpacks a snapshot or a tar archive. Both may be compressed.
    pub(super) fn archive(&mut self, input: &mut dyn Read) -> Result<(), BackupError> {
        self.is_archive = true;
        self.read_archive(input).map_err(|it| self.error(it))
    }

    /// Copies the files of a directory.
    pub(super) fn directory(&mut self, dir: &Path) -> Result<(), BackupError> {
        self.read_directory(dir).map_err(|it| self.error(it))
    }

    /// Returns whether the source has the form in which `keepright backup` writes it. In another
    /// source, a server may have continued the history after the manifest was extracted.
    pub(super) fn is_original(&self) -> bool {
        let starts_with_manifest = self.seen.first().is_some_and(|it| it == manifest::NAME);
        self.is_archive && starts_with_manifest && self.skipped.is_empty()
    }

    /// Checks that no data was skipped, and returns the entries that were.
    pub(super) fn finish(self) -> Result<Vec<PathBuf>, BackupError> {
        let is_missing = |(_, original): &&(PathBuf, String)| !self.seen.contains(original);
        if let Some((path, original)) = self.renamed.iter().find(is_missing) {
            return Err(self.error(io::Error::other(format!(
                "cannot read {}; extract it to {original} and restore the directory, or remove it",
                path.display()
            ))));
        }
        Ok(self.skipped)
    }

    fn error(&self, error: io::Error) -> BackupError {
        let is_full = error.kind() == io::ErrorKind::StorageFull;
        let volume = self.copy.data_dir.parent().filter(|_| is_full);
        file_error(volume.unwrap_or(self.source))(error)
    }

    fn read_directory(&mut self, dir: &Path) -> io::Result<()> {
        // An extracted backup has its manifest beside this directory.
        let manifest = dir.with_file_name(manifest::NAME);
        let manifest = (dir.ends_with("version-2") && manifest.exists()).then_some(Ok(manifest));
        let paths = fs::read_dir(dir)?.map(|it| Ok(it?.path())).chain(manifest);
        for path in paths.collect::<io::Result<Vec<_>>>()? {
            let name = PathBuf::from(file_name(&path));
            if !path.is_dir() && self.wants(&name) {
                let mut file = File::open(&path)?;
                let length = file.metadata()?.len();
                self.store(&name, length, &mut file)?;
            }
        }
        Ok(())
    }

    fn read_archive(&mut self, input: &mut dyn Read) -> io::Result<()> {
        let (mut start, mut input) = peek(input)?;
        if start.starts_with(GZIP) {
            (start, input) = peek(Members(Some(GzDecoder::new(BufReader::new(input)))))?;
        }
        if SNAPSHOTS.contains(&&start[..]) {
            return store(&mut input, &self.copy.snapshots().join(UNNAMED)).map(drop);
        }
        let position = Cell::new(0);
        let mut archive = tar::Archive::new(Counted(BufReader::new(input), &position));
        // Archives may be concatenated. Reading to the end also verifies the checksum of gzip.
        archive.set_ignore_zeros(true);
        let mut end = 0;
        for (index, entry) in archive.entries()?.enumerate() {
            let unknown =
                || io::Error::other("it is neither a snapshot nor a tar or tar.gz archive");
            let mut entry = entry.map_err(|error| if index == 0 { unknown() } else { error })?;
            end = (position.get() + entry.header().entry_size()?).next_multiple_of(BLOCK_BYTES);
            self.read_entry(&mut entry)?;
        }
        if end > 0 && position.get() < end + BLOCK_BYTES {
            return Err(io::Error::other("the archive is truncated"));
        }
        Ok(())
    }

    fn read_entry(&mut self, entry: &mut tar::Entry<'_, impl Read>) -> io::Result<()> {
        let mut path = entry.path()?.into_owned();
        let mut is_pax_sparse = false;
        for extension in entry.pax_extensions()?.into_iter().flatten().flatten() {
            is_pax_sparse |= extension.key_bytes().starts_with(b"GNU.sparse.");
            if let (Ok("GNU.sparse.name"), Ok(name)) = (extension.key(), extension.value()) {
                path = name.into();
            }
        }
        let kind = entry.header().entry_type();
        let is_linked_dir = kind.is_symlink() && path.ends_with("version-2");
        let is_file = !kind.is_dir() && !kind.is_pax_global_extensions();
        if !(is_linked_dir || is_file && self.wants(&path)) {
            return Ok(());
        }
        let problem = match kind {
            _ if is_pax_sparse => {
                "is a sparse file in the pax format; extract the archive with tar, and restore the directory"
            }
            EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
                return self.store(&path, entry.size(), entry);
            }
            EntryType::Link => {
                "is a hard link; extract the archive with tar, and restore the directory"
            }
            _ => "is not a regular file; create the archive with --dereference",
        };
        Err(io::Error::other(format!("{} {problem}", path.display())))
    }

    /// Returns whether an entry must be stored, and records it otherwise.
    fn wants(&mut self, path: &Path) -> bool {
        match Kind::of(path) {
            Kind::Data => return true,
            Kind::Retired => return self.keeps_history,
            Kind::Renamed(original) => self.renamed.push((path.to_owned(), original)),
            Kind::Other => {}
        }
        self.skipped.push(path.to_owned());
        false
    }

    /// Stores an entry that has `length` bytes.
    fn store(&mut self, path: &Path, length: u64, content: &mut dyn Read) -> io::Result<()> {
        let name = file_name(path);
        if self.seen.contains(&name) {
            return Err(io::Error::other(format!(
                "it has several files named {name}; use the data of only one server"
            )));
        }
        let dir = self.copy.snapshots();
        if !self.keeps_history && free_bytes(&dir) < length.saturating_add(MARGIN_BYTES) {
            self.remove_history().map_err(io::Error::other)?;
        }
        if store(&mut content.take(length), &dir.join(&name))? < length {
            return Err(io::Error::other(format!("{} is truncated", path.display())));
        }
        self.seen.push(name);
        Ok(())
    }

    /// Removes the files that the newest intact snapshot has made obsolete.
    fn remove_history(&self) -> Result<(), crate::StorageError> {
        let (snapshots, logs) = (self.copy.list_snapshots()?, self.copy.list_logs()?);
        let is_intact =
            |(zxid, path): &(Zxid, PathBuf)| snapshots::read(&Outline, *zxid, path).is_ok();
        let Some(newest) = snapshots.iter().rposition(is_intact) else {
            return Ok(());
        };
        let needed = logs.iter().rposition(|it| it.0 <= snapshots[newest].0);
        let mut obsolete = snapshots[..newest]
            .iter()
            .chain(&logs[..needed.unwrap_or(0)]);
        obsolete.try_for_each(|(_, path)| crate::disk::Disk::default().remove(path))
    }
}

/// Returns the directories of `source` that may have the files of a server. Some may not exist.
pub(super) fn data_dirs(source: &Path) -> Vec<PathBuf> {
    let inner = source.join("version-2");
    if inner.is_dir() {
        return vec![inner];
    }
    let children = source.read_dir().into_iter().flatten().flatten();
    let nested = children.map(|it| it.path().join("version-2"));
    [source.to_owned()].into_iter().chain(nested).collect()
}

/// Counts the bytes that are read.
struct Counted<'a, R>(R, &'a Cell<u64>);

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(bytes)?;
        self.1.set(self.1.get() + count as u64);
        Ok(count)
    }
}

/// Decompresses all members of a gzip file. Unlike flate2's decoder for several members, it accepts
/// the zeros with which tar pads its output.
struct Members<R>(Option<GzDecoder<R>>);

impl<R: BufRead> Read for Members<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while let Some(mut member) = self.0.take() {
            let count = member.read(bytes)?;
            if count > 0 || bytes.is_empty() {
                self.0 = Some(member);
                return Ok(count);
            }
            let mut rest = member.into_inner();
            while rest.fill_buf()?.first() == Some(&0) {
                rest.consume(1);
            }
            if !rest.fill_buf()?.is_empty() {
                self.0 = Some(GzDecoder::new(rest));
            }
        }
        Ok(0)
    }
}

/// If there is only a snapshot at zxid 0, names it after the last transaction that it shows. `file`
/// is the name of the backup in error messages.
pub(super) fn name_lone_snapshot(copy: &Layout, file: &Path) -> Result<(), BackupError> {
    let snapshots = copy.list_snapshots()?;
    let ([(Zxid::ZERO, path)], []) = (&snapshots[..], &copy.list_logs()?[..]) else {
        return Ok(());
    };
    let last_zxid = |input: &mut dyn Read| last_change(input, Zxid::ZERO).map_err(io::Error::other);
    files::reader(path)
        .and_then(|input| compress::read(input, last_zxid))
        .and_then(|zxid| fs::rename(path, copy.snapshot(zxid)))
        .map_err(file_error(file))
}

/// If a file is retired, makes a copy with its original name and format.
pub(super) fn revive(path: &Path) -> Result<(), BackupError> {
    let Some(name) = retired::Name::of(path) else {
        return Ok(());
    };
    // The rest of a log may never have been committed.
    let length = if name.original.starts_with("log.") {
        end_of(path, &ZooKeeperCodec::default(), name.end)?
    } else {
        Some(u64::MAX)
    };
    let original = path.with_file_name(name.original);
    let Some(length) = length.filter(|_| !original.exists()) else {
        return Ok(());
    };
    files::reader(path)
        .and_then(|file| store(&mut file.take(length), &original).map(drop))
        .map_err(file_error(path))
}

/// Returns the first four bytes of `input`, and a reader of all its bytes.
fn peek<'a>(mut input: impl Read + 'a) -> io::Result<(Vec<u8>, Box<dyn Read + 'a>)> {
    let mut start = Vec::new();
    input.by_ref().take(4).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

/// Writes a new file, and returns its length. Runs of zeros become holes, because a log of ZooKeeper
/// is preallocated.
fn store(content: &mut dyn Read, path: &Path) -> io::Result<u64> {
    const CHUNK_BYTES: u64 = 64 << 10;
    let file = private_file().open(path)?;
    let mut length = 0;
    let mut chunk = Vec::new();
    while (&mut *content).take(CHUNK_BYTES).read_to_end(&mut chunk)? > 0 {
        if chunk.iter().any(|it| *it != 0) {
            file.write_all_at(&chunk, length)?;
        }
        length += chunk.len() as u64;
        chunk.clear();
    }
    file.set_len(length)?;
    Ok(length)
}
