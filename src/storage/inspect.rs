//! Looking at a data directory: is everything sound, and would a server start on it? (`keepright fsck`)
//!
//! Spec: `spec/6-server.md`, "Tools". What it must never do: change anything, or call sound what a start
//! would refuse; the last word is that of the code that a start runs.

use super::recovery::{
    Mend, examine, pending_replacement, read_log, stored_epoch, temporary_files,
};
use super::{
    Layout, StorageError, ZooKeeperCodec, flushed, format::Tail, pairing, snapshots, theirs,
};
use service::ZooKeeper;
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use types::Zxid;
use znode::{Tree, acl};

/// What was found in one file.
#[derive(Clone, Debug)]
pub struct Finding {
    pub file: PathBuf,
    pub state: FileState,
    /// What ZooKeeper would do with it; `None` if it does not know such files.
    pub zookeeper: Option<String>,
}

#[derive(Clone, Debug)]
pub enum FileState {
    /// Nothing is wrong; what it holds.
    Sound(String),
    /// Something is odd that the next start mends by itself.
    Note(String),
    /// Bytes have changed or are missing.
    Damaged {
        /// Where, as far as that is known.
        offset: Option<u64>,
        problem: String,
        /// What to do about it.
        remedy: String,
    },
}

/// What is known of a data directory.
#[derive(Debug)]
pub struct Report {
    pub findings: Vec<Finding>,
    /// Whether a server runs on it: then its last file is still being written.
    pub in_use: bool,
    /// What a server finds that starts on it, in words, or why it refuses.
    pub start: Result<String, StorageError>,
}

impl FileState {
    fn is_damaged(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }
}

impl Report {
    /// Whether nothing is damaged or missing.
    pub fn is_sound(&self) -> bool {
        let damaged = |finding: &Finding| finding.state.is_damaged();
        self.start.is_ok() && !self.findings.iter().any(damaged)
    }
}

impl Layout {
    /// The files of a server that was given on the command line: a `dataDir` and a `dataLogDir`, or the `version-2` in them.
    pub fn new(data_dir: &Path, log_dir: &Path) -> Self {
        Self {
            data_dir: above_version(data_dir),
            log_dir: above_version(log_dir),
            retain: 3,
            purge: super::Purge::Never,
            compression: super::Compression::None,
        }
    }

    /// The same of a directory that has to be there.
    ///
    /// # Errors
    /// If there is no such directory.
    pub fn existing(data_dir: &Path, log_dir: Option<&Path>) -> Result<Self, StorageError> {
        let layout = Self::new(data_dir, log_dir.unwrap_or(data_dir));
        let dirs = [
            (data_dir, layout.snapshots()),
            (log_dir.unwrap_or(data_dir), layout.logs()),
        ];
        for (named, dir) in dirs {
            let problem = match dir.read_dir() {
                Ok(_) => continue,
                Err(_) if !named.exists() => "does not exist",
                Err(_) if !named.is_dir() => "is not a directory",
                Err(_) if !dir.exists() => "holds no data of a server: there is no version-2 in it",
                Err(error) => return Err(StorageError::io("list", &dir)(error)),
            };
            return Err(StorageError::NoData {
                dir: named.to_owned(),
                problem,
                is_log_dir: log_dir == Some(named),
            });
        }
        Ok(layout)
    }
}

fn above_version(dir: &Path) -> PathBuf {
    match dir.file_name().is_some_and(|name| name == "version-2") {
        true => dir.parent().unwrap_or(Path::new("")).join(""),
        false => dir.to_owned(),
    }
}

/// How often it is found out whether a server would start where one works: files come and go while they are read.
const LOOKS: usize = 5;

/// Looks at every file of a data directory. Takes no lock, and changes nothing.
///
/// # Errors
/// If the directory cannot be listed.
pub fn fsck(layout: &Layout) -> Result<Report, StorageError> {
    let in_use = is_locked(&layout.data_dir) || is_locked(&layout.log_dir);
    let mut findings = Vec::new();
    let mut found = |file: PathBuf, state: FileState, zookeeper| {
        // A server removes old files piece by piece.
        if !state.is_damaged() || file.exists() {
            findings.push(Finding {
                file,
                state,
                zookeeper,
            });
        }
    };
    for (zxid, file) in layout.list_snapshots()? {
        let state = snapshot_state(zxid, &file);
        let theirs = theirs::of_snapshot(&file, state.is_damaged());
        found(file, state, Some(theirs));
    }
    if layout.incoming().exists() {
        let file = layout.incoming();
        let state = snapshot_state(Zxid::ZERO, &file);
        found(file, state, None);
    }
    let flushed = flushed::read(layout);
    for (_, file) in layout.list_logs()? {
        let state = log_state(&file, flushed);
        let theirs = theirs::of_log(&file);
        found(file, state, Some(theirs));
    }
    for file in [layout.accepted_epoch(), layout.current_epoch()] {
        let state = match stored_epoch(&file) {
            Ok(Some((epoch, _))) => FileState::Sound(format!("epoch {epoch}")),
            Ok(None) => FileState::Note("is missing: taken from the last transaction".to_owned()),
            Err(error) => damaged(None, &error, LEARN_ANEW.to_owned()),
        };
        let theirs = theirs::of_epoch(&file);
        found(file, state, Some(theirs));
    }
    for file in temporary_files(layout)? {
        if file != layout.incoming() {
            let state = match in_use {
                true => "is being written or removed",
                false => "is left of an interrupted write: the next start removes it",
            };
            found(file, FileState::Note(state.to_owned()), None);
        }
    }
    let look = || match pending_replacement(layout)? {
        Some(order) => start_with_replacement(layout, &order.snapshot),
        None => start(layout),
    };
    let looks = if in_use { LOOKS } else { 1 };
    let start = (1..looks).fold(look(), |start, _| start.or_else(|_| look()));
    Ok(Report {
        findings,
        in_use,
        start,
    })
}

/// What brings a server back whose disk cannot be trusted.
const LEARN_ANEW: &str = "if the other servers of the ensemble are well, move this data directory away (but \
     for myid) and start: the server learns everything from them. Else restore the file from a copy";

fn snapshot_state(zxid: Zxid, file: &Path) -> FileState {
    match snapshots::read::<ZooKeeper, _>(&ZooKeeperCodec::default(), zxid, file) {
        Ok(tree) => FileState::Sound(content(&tree)),
        Err(problem) => {
            let remedy =
                "if a server starts all the same (see the last line), remove this file; else ";
            damaged(None, &problem, format!("{remedy}{LEARN_ANEW}"))
        }
    }
}

fn content(tree: &Tree) -> String {
    let nobody = acl::deny_all();
    let unlisted = tree.walk().filter(|(_, node)| *node.acl == nobody).count();
    let orphans = tree.owners_without_session().count();
    let mut words = format!(
        "{} znodes, {} sessions, digest 0x{:x}",
        tree.znode_count(),
        tree.sessions().len(),
        tree.digest(),
    );
    if unlisted > 0 {
        words += &format!(
            "; {unlisted} znodes have an ACL that is not listed, and that the log must bring: until then nobody may \
             use them"
        );
    }
    if orphans > 0 {
        words += &format!(
            "; {orphans} sessions own ephemerals and are not listed: if the log does not open them either, the \
             leader ends them when it begins"
        );
    }
    words
}

fn log_state(file: &Path, flushed: Option<Zxid>) -> FileState {
    let log = match read_log::<ZooKeeper, _>(file, &ZooKeeperCodec::default(), flushed) {
        Ok(log) => log,
        Err(StorageError::Damaged {
            offset, problem, ..
        }) => return damaged_log(file, offset, &problem),
        Err(error) => return damaged(None, &error, "mend the disk or the permissions".to_owned()),
    };
    let end = log.scan.end as u64;
    let zxid = |entry: Option<&(usize, zab::Entry<Arc<znode::Txn>>)>| {
        entry.map_or(0, |(_, entry)| entry.zxid.0)
    };
    match log.scan.tail {
        Tail::Clean => FileState::Sound(format!(
            "{} transactions, 0x{:x} to 0x{:x}",
            log.entries.len(),
            zxid(log.entries.first()),
            zxid(log.entries.last()),
        )),
        Tail::Torn(problem) => FileState::Note(format!(
            "{problem} at offset {end}, left of an interrupted write: the next start drops it. {} \
             transactions before it are sound",
            log.entries.len()
        )),
        Tail::Damaged(problem) => damaged_log(file, end, problem),
    }
}

fn damaged_log(file: &Path, offset: u64, problem: &str) -> FileState {
    let remedy = format!(
        "{LEARN_ANEW}. As the last resort give up what follows, acknowledged or not: `truncate -s {offset} {}` \
         and remove the later logs and snapshots, and keepright.reached beside the snapshots",
        file.display()
    );
    damaged(Some(offset), &problem, remedy)
}

fn damaged(offset: Option<u64>, problem: &dyn std::fmt::Display, remedy: String) -> FileState {
    FileState::Damaged {
        offset,
        problem: problem.to_string(),
        remedy,
    }
}

/// What a start finds if no replacement is pending.
fn start(layout: &Layout) -> Result<String, StorageError> {
    pairing::examine(layout)?;
    let found = examine::<ZooKeeper, _>(layout, &ZooKeeperCodec::default())?;
    let history = &found.storage.history;
    let snapshot = history.snapshot();
    let rewritten = |mend: &&Mend| matches!(mend, Mend::WriteEpoch(..) | Mend::FirstSnapshot);
    let mut words = format!(
        "history up to zxid 0x{:x}: a snapshot at 0x{:x} with {} znodes, and {} transactions after it; \
         accepted epoch {}, current epoch {}",
        history.last_zxid().0,
        snapshot.zxid.0,
        snapshot.state.znode_count(),
        history.after(snapshot.zxid).count(),
        found.storage.accepted_epoch,
        found.storage.current_epoch,
    );
    let added = found.mends.iter().filter(rewritten).count();
    if added > 0 {
        words += &format!(" ({added} files that ZooKeeper does without are added)");
    }
    Ok(words)
}

/// What a start finds if the history is to be replaced.
fn start_with_replacement(layout: &Layout, target: &Path) -> Result<String, StorageError> {
    let file = match layout.incoming().exists() {
        true => layout.incoming(),
        false => target.to_owned(),
    };
    match snapshots::read::<ZooKeeper, _>(&ZooKeeperCodec::default(), Zxid::ZERO, &file) {
        Ok(tree) => Ok(format!(
            "the history is first replaced by {}, as was ordered: {} znodes",
            file.display(),
            tree.znode_count()
        )),
        Err(problem) => Err(StorageError::NoSnapshot { file, problem }),
    }
}

fn is_locked(dir: &Path) -> bool {
    let file = File::open(dir.join("keepright.lock"));
    file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
}
