//! The errors that prevent a journal from being replayed.

use std::io;
use std::path::PathBuf;
use types::ServerId;

/// The reason why journals could not be replayed. A `location` names a file and a position in it.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("no journals given; pass one directory per server")]
    NoDirectories,
    #[error("{} contains no journal (journal.NNNNNNNN); pass the server's --journal directory", .0.display())]
    NoJournal(PathBuf),
    #[error("{} is not a journal", .0.display())]
    NotAJournal(PathBuf),
    #[error("{}: unsupported journal format; use the version that wrote it", .0.display())]
    UnsupportedVersion(PathBuf),
    #[error("{}: the journal ends before its first record", .0.display())]
    NoRecords(PathBuf),
    #[error("{}: duplicate journal of server {server}; pass one directory per server", dir.display())]
    DuplicateServer { dir: PathBuf, server: ServerId },
    #[error("{}: this file is from server {found}, but earlier files are from server {expected}; \
             use one directory per server", path.display())]
    MixedServers {
        path: PathBuf,
        found: ServerId,
        expected: ServerId,
    },
    #[error("servers {first} and {second} belong to different ensembles: {memberships}")]
    DifferentEnsembles {
        first: ServerId,
        second: ServerId,
        memberships: String,
    },
    #[error("{location} is corrupt: {problem}")]
    Corrupt { location: String, problem: String },
    #[error(
        "{location}: this input was modified, or an earlier record is missing: the digest of the \
         inputs is {actual:016x}, but the journal records {recorded:016x}"
    )]
    InputMismatch {
        location: String,
        actual: u64,
        recorded: u64,
    },
    #[error(
        "{location}: the replay diverges from the recorded run: the actor {outputs} (digest \
         {actual:016x}, but the journal records {recorded:016x}). Either the journal was modified, \
         or the versions differ: it was written by {writer}, and this is {}",
        env!("CARGO_PKG_VERSION")
    )]
    Diverged {
        location: String,
        outputs: String,
        actual: u64,
        recorded: u64,
        writer: String,
    },
}

impl Error {
    pub(super) fn corrupt(location: impl ToString, problem: impl ToString) -> Self {
        let (location, problem) = (location.to_string(), problem.to_string());
        Self::Corrupt { location, problem }
    }
}
