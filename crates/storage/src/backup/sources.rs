//! Turns the copies that backup jobs make into the files of one data directory.
//!
//! Spec: `spec/server/tools.md`.

use super::{BackupError, file_error};
use crate::directory::layout::{Layout, file_name};
use crate::disk::files;
use crate::log::log_reader::end_of;
use crate::retention::retired;
use crate::snapshots::compress;
use crate::zookeeper::ZooKeeperCodec;
use flate2::read::GzDecoder;
use keepright_platform::fs::private_file;
use keepright_types::Zxid;
use keepright_wire::jute::snapshot::last_change;
use std::fs::{self, File};
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;

const GZIP: &[u8] = &[0x1f, 0x8b];
/// The starts of a plain snapshot, and of one in the format of snappy-java.
const SNAPSHOTS: [&[u8]; 2] = [b"ZKSN", b"\x82SNA"];
/// The name of a snapshot whose zxid is unknown.
const UNNAMED: &str = "snapshot.0";

/// Extracts a snapshot, or the regular files of a tar archive, into `dir`. Both may be compressed.
pub(super) fn unpack(input: &mut dyn Read, dir: &Path) -> io::Result<()> {
    let (mut start, mut input) = peek(BufReader::new(input))?;
    if start.starts_with(GZIP) {
        (start, input) = peek(GzDecoder::new(input))?;
    }
    if SNAPSHOTS.contains(&&start[..]) {
        return store(&mut input, &dir.join(UNNAMED));
    }
    let mut archive = tar::Archive::new(input);
    for (index, entry) in archive.entries()?.enumerate() {
        let unknown = || io::Error::other("it is neither a snapshot nor a tar or tar.gz archive");
        let mut entry = entry.map_err(|error| if index == 0 { unknown() } else { error })?;
        let path = entry.path()?.into_owned();
        // These directories have the data that a server has replaced.
        let is_old = |part: &std::ffi::OsStr| part.to_string_lossy().starts_with("version-2.");
        if let Some(name) = path.file_name()
            && entry.header().entry_type().is_file()
            && !path.iter().any(is_old)
        {
            store(&mut entry, &dir.join(name))?;
        }
    }
    // Read to the end, so that the trailing gzip checksum is verified.
    io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
}

/// Copies the files of a data directory, or of its directory `version-2`, into `dir`.
pub(super) fn copy(source: &Path, dir: &Path) -> io::Result<()> {
    let inner = source.join("version-2");
    for entry in fs::read_dir(if inner.is_dir() { &inner } else { source })? {
        let entry = entry?;
        if entry.path().is_file() {
            store(&mut File::open(entry.path())?, &dir.join(entry.file_name()))?;
        }
    }
    Ok(())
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
        .and_then(|file| store(&mut file.take(length), &original))
        .map_err(file_error(path))
}

/// Returns the first four bytes of `input`, and a reader of all its bytes.
fn peek<'a>(mut input: impl Read + 'a) -> io::Result<(Vec<u8>, Box<dyn Read + 'a>)> {
    let mut start = Vec::new();
    input.by_ref().take(4).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

fn store(content: &mut dyn Read, path: &Path) -> io::Result<()> {
    if path.exists() {
        let name = file_name(path);
        return Err(io::Error::other(format!(
            "it has several files named {name}; use the data of only one server"
        )));
    }
    io::copy(content, &mut private_file().open(path)?).map(drop)
}
