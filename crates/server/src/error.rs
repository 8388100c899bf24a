//! The errors that prevent the start of a server or stop it.
//!
//! Spec: `spec/server/server.md`.

use crate::peer::identity::IdentityError;
use keepright_security::tls;
use keepright_storage::StorageError;
use std::path::PathBuf;

/// The reason why a server failed to start or had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The data directory is unusable, or its disk has failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The ensemble version in the data directory rules out this program.
    #[error(transparent)]
    Version(#[from] crate::version::VersionError),
    /// The UDP sockets for the other servers could not be opened.
    #[error(transparent)]
    PeerSocket(#[from] crate::peer::network::OpenError),
    /// A client port could not be opened.
    #[error(transparent)]
    ClientSocket(#[from] crate::port::BindError),
    /// A reconfiguration has given this server an address of another machine.
    #[error(
        "cannot listen on {address}, which a reconfiguration has stored for server {id}, because \
         this machine has no such address; if the server has moved, do not start it here; if the \
         address is wrong, correct server.{id} in the configuration, remove {}, and start again",
        record.display()
    )]
    StoredAddress {
        /// The id of this server.
        id: keepright_types::ServerId,
        /// The host and the port.
        address: String,
        /// The file that marks the addresses in the configuration as outdated.
        record: PathBuf,
    },
    /// The key or certificate for the other servers is unusable.
    #[error(transparent)]
    PeerCredentials(#[from] IdentityError),
    /// The key or certificate of the secure client port is unusable.
    #[error(transparent)]
    Tls(#[from] tls::TlsError),
    /// The only snapshot has data, but its name states that it precedes all transactions.
    #[error(
        "snapshot.0 in {0} has data, but no zxid, so the servers cannot compare it; run `keepright \
         restore {0} --config zoo.cfg --yes` on each server"
    )]
    UnnamedSnapshot(PathBuf),
    /// The directory of an ensemble's member is configured to be a quorum by itself.
    #[error(
        "{0} belongs to a member of an ensemble, but the configuration lists no other voter; restore \
         the server.N lines (nothing was changed). To make this a single server on purpose, stop the \
         other members permanently, and run `keepright restore --config zoo.cfg`, which ends all \
         sessions"
    )]
    MemberAlone(PathBuf),
    /// The same may be true of a directory from ZooKeeper, and this file does not rule it out.
    #[error(
        "ZooKeeper has used this directory as a member of an ensemble, but the configuration lists \
         no other voter; restore the server.N lines (nothing was changed). If this server was the \
         only voter, create the empty file {0}. Otherwise, to make it a single server on purpose, \
         stop all members, and run `keepright restore --config zoo.cfg`, which ends all sessions"
    )]
    ImportAlone(PathBuf),
    /// A standalone server has no data, `db.autocreate` is false, and this file does not exist.
    #[error(
        "the data directory is empty and db.autocreate=false; mount the volume that has the data, \
         or restore a backup. If this server is new, create the empty file {0}"
    )]
    EmptyAlone(PathBuf),
    /// The journal could not be created in this directory.
    #[error("cannot create a journal in {0}: {1}; specify a writable directory")]
    Journal(PathBuf, std::io::Error),
    /// The data in memory was corrupt. The server has stopped cleanly, and a new process can reload
    /// the data from its files.
    #[error("memory is corrupt: {0}; restart the server, and check the memory of this machine")]
    CorruptMemory(String),
    /// The operating system could not provide a thread, a signal handler or random bytes.
    #[error("operating system error: {0}")]
    System(#[from] std::io::Error),
    /// The log writer thread ended without reporting an error.
    #[error("the log writer stopped unexpectedly; please report this bug and include the log")]
    WriterGone,
    /// The operating system could not provide a timer.
    #[error("cannot create a timer: {0}; raise the limit on open files")]
    Timer(std::io::Error),
}
