//! The errors that prevent a journal from being replayed.

use keepright_engine::explore;
use keepright_types::ServerId;
use std::io;
use std::path::PathBuf;

const USE_SAME_SOURCE: &str = "build this program from the same source as the server";

/// The reason why journals could not be replayed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// This directory or file cannot be read.
    #[error("cannot read {}: {}", .0.display(), .1)]
    Read(PathBuf, #[source] io::Error),
    /// An output file cannot be written.
    #[error(transparent)]
    Output(#[from] explore::Error),
    /// The list of directories is empty.
    #[error("no journals given; pass one directory per server")]
    NoDirectories,
    /// This directory has no journal file with a complete header.
    #[error("{} contains no journal (journal.NNNNNNNN); pass the server's --journal directory", .0.display())]
    NoJournal(PathBuf),
    /// This file does not start with the magic bytes of a journal.
    #[error("{} is not a journal, or another build wrote it", .0.display())]
    NotAJournal(PathBuf),
    /// A header or a record has a valid checksum, but this build cannot decode it.
    #[error("{location} was written by another build ({problem}); {USE_SAME_SOURCE}")]
    OtherBuild {
        /// The file and the position in it.
        location: String,
        /// The error of the decoder.
        problem: String,
    },
    /// The journal in this directory is empty.
    #[error("{}: the journal ends before its first record", .0.display())]
    NoRecords(PathBuf),
    /// This directory contains a second journal of this server.
    #[error("{}: duplicate journal of server {}; pass one directory per server", .0.display(), .1)]
    DuplicateServer(PathBuf, ServerId),
    /// This file is from the first server, but earlier files in its directory are from the second.
    #[error("{}: this file is from server {}, but earlier files are from server {}; \
             use one directory per server", .0.display(), .1, .2)]
    MixedServers(PathBuf, ServerId, ServerId),
    /// These servers have different memberships, which the text describes.
    #[error("servers {0} and {1} belong to different ensembles: {2}")]
    DifferentEnsembles(ServerId, ServerId, String),
    /// A header or a record has a wrong checksum, or its contents are impossible.
    #[error("{location} is corrupt: {problem}")]
    Corrupt {
        /// The file and the position in it.
        location: String,
        /// A description of the corruption.
        problem: String,
    },
    /// The inputs up to a record do not match its digest.
    #[error(
        "{location}: this input was modified, or an earlier record is missing: the digest of the \
         inputs is {actual:016x}, but the journal records {recorded:016x}"
    )]
    InputMismatch {
        /// The file and the position in it.
        location: String,
        /// The digest that the replay computed.
        actual: u64,
        /// The digest in the journal.
        recorded: u64,
    },
    /// The actor produced other outputs than in the recorded run.
    #[error(
        "{location}: the replay diverges from the recorded run: the actor {outputs} (digest \
         {actual:016x}, but the journal records {recorded:016x}). Either the journal was modified, \
         or another build (version {writer}) wrote it; {USE_SAME_SOURCE}"
    )]
    Diverged {
        /// The file and the position in it.
        location: String,
        /// A description of the outputs in the replay.
        outputs: String,
        /// The digest that the replay computed.
        actual: u64,
        /// The digest in the journal.
        recorded: u64,
        /// The program and the version that wrote the journal.
        writer: String,
    },
}

impl Error {
    pub(super) fn other_build(location: impl ToString, problem: impl ToString) -> Self {
        let location = location.to_string();
        let problem = problem.to_string();
        Self::OtherBuild { location, problem }
    }

    pub(super) fn corrupt(location: impl ToString, problem: impl ToString) -> Self {
        let location = location.to_string();
        let problem = problem.to_string();
        Self::Corrupt { location, problem }
    }
}
