//! Checks the files of a data directory, and whether a server would start on it (`keepright fsck`).
//!
//! The check never changes the directory. Its final verdict comes from the same code that runs at
//! startup.
//!
//! Spec: `spec/server/tools.md`.

pub mod dump;
pub(crate) mod zookeeper_verdict;

use crate::backup::completeness::{Outline, outline};
use crate::directory::examined_dir::{examine_for_start, new_storage};
use crate::directory::layout::{Layout, is_locked};
use crate::directory::pairing;
use crate::disk::space::Usage;
use crate::error::StorageError;
use crate::log::log_reader::{Bounds, LogReader, Part};
use crate::log::replacement::pending_replacement;
use crate::metadata::epochs::EpochFile;
use crate::metadata::{self, Copies, CopyState};
use crate::recovery::{OnCorruption, Recovered, examine_complete, temporary_files};
use crate::snapshots;
use crate::zookeeper::ZooKeeperCodec;
use keepright_data::znode::{Tree, acl};
use keepright_service::TreePayload;
use keepright_types::Zxid;
use keepright_types::storage::DiskSpace;
use std::path::{Path, PathBuf};

/// The result of checking one file.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The path of the file.
    pub file: PathBuf,
    /// The condition of the file.
    pub state: FileState,
    /// How ZooKeeper would treat the file, or `None` if ZooKeeper ignores such files.
    pub zookeeper: Option<String>,
}

/// The condition of a file.
#[derive(Clone, Debug)]
pub enum FileState {
    /// The file is valid. The string summarizes its content.
    Valid(String),
    /// The file has the described irregularity, which the next startup repairs.
    Repairable(String),
    /// Bytes were changed or lost.
    Corrupt {
        /// The byte offset of the corruption, if it is known.
        offset: Option<u64>,
        /// A description of the corruption.
        problem: String,
        /// The steps that fix it.
        hint: String,
    },
}

/// The result of checking a data directory.
#[derive(Debug)]
pub struct Report {
    /// One result per file.
    pub findings: Vec<Finding>,
    /// Whether a server is using the directory. Its last log may then be incomplete.
    pub in_use: bool,
    /// A description of the state that a server would recover, or the error that would stop it.
    pub start: Result<String, StorageError>,
    /// The [logical size](Tree::logical_size) of that state, or 0 if it was not loaded.
    pub logical_size: u64,
}

/// The result of a [`trial_recovery`].
#[derive(Debug)]
pub struct Trial {
    /// The tree after the last transaction.
    pub tree: Tree,
    /// The state from which a server would start.
    pub storage: keepright_zab::Storage<TreePayload>,
    /// The warnings that a start would log.
    pub warnings: Vec<String>,
}

impl FileState {
    fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt { .. })
    }
}

impl Report {
    /// Returns whether no file is corrupt or missing.
    pub fn is_valid(&self) -> bool {
        let corrupt = |finding: &Finding| finding.state.is_corrupt();
        self.start.is_ok() && !self.findings.iter().any(corrupt)
    }
}

impl Layout {
    /// Creates a layout from command-line paths. Each path may also name its `version-2`
    /// subdirectory.
    pub fn new(data_dir: &Path, log_dir: &Path) -> Self {
        Self {
            data_dir: above_version(data_dir),
            log_dir: above_version(log_dir),
            retain: 3,
            purge: crate::Purge::Never,
            history: Default::default(),
            compression: crate::Compression::None,
        }
    }

    /// Like [`Self::new`], but requires both directories to exist. `log_dir` defaults to
    /// `data_dir`.
    ///
    /// # Errors
    /// Fails if a path is not a readable data directory.
    pub fn existing(data_dir: &Path, log_dir: Option<&Path>) -> Result<Self, StorageError> {
        let named = [data_dir, log_dir.unwrap_or(data_dir)];
        let layout = Self::new(named[0], named[1]);
        for (named, dir) in named.into_iter().zip([layout.snapshots(), layout.logs()]) {
            let problem = match dir.read_dir() {
                Ok(_) => continue,
                Err(_) if !named.exists() => "does not exist",
                Err(_) if !named.is_dir() => "is not a directory",
                Err(_) if !dir.exists() => {
                    "is not a data directory: it has no version-2 subdirectory"
                }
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
    if dir.file_name().is_some_and(|name| name == "version-2") {
        dir.parent().unwrap_or(Path::new("")).join("")
    } else {
        dir.to_owned()
    }
}

/// The number of recovery attempts on a directory in use, where files may appear and disappear
/// during an attempt.
const MAX_ATTEMPTS_IN_USE: usize = 5;

/// Reads a directory as a starting server does, while another server may be writing to it. The
/// directory need not exist.
///
/// # Errors
/// Returns the error that would prevent the start.
pub fn trial_recovery(
    layout: &Layout,
    codec: &ZooKeeperCodec,
    on_corruption: OnCorruption,
) -> Result<Trial, StorageError> {
    let attempt = |on_corruption| -> Result<_, StorageError> {
        let Some(found) = examine_for_start::<TreePayload, _>(layout, codec)? else {
            return Ok(Trial {
                tree: Tree::default(),
                warnings: Vec::new(),
                storage: new_storage(),
            });
        };
        found.check(layout, on_corruption)?;
        Ok(Trial {
            tree: final_tree(&found),
            warnings: found.warnings,
            storage: found.storage,
        })
    };
    // The changes of a running server can look like corruption, so only the last attempt accepts it.
    let complete = (1..MAX_ATTEMPTS_IN_USE).find_map(|_| attempt(OnCorruption::Fail).ok());
    complete.map_or_else(|| attempt(on_corruption), Ok)
}

fn final_tree(found: &Recovered<TreePayload>) -> Tree {
    let history = &found.storage.history;
    let mut end = (found.end.as_ref().unwrap_or(history.snapshot())).clone();
    for entry in history.after(end.zxid) {
        // A transaction that a fuzzy snapshot already includes may fail, and then changes nothing.
        let _ = end.state.apply_unwatched(entry.zxid, &entry.txn);
    }
    end.state
}

/// Measures the space for the files of a server that may use at most `max_bytes` of each volume.
/// Returns `None` if a directory cannot be read.
pub fn space(layout: &Layout, max_bytes: u64) -> Option<DiskSpace> {
    Some(Usage::measure(layout, Some(max_bytes))?.summarize(layout.purge))
}

/// Checks every file of a data directory, without locking or changing it.
///
/// # Errors
/// Fails if a directory cannot be listed.
pub fn fsck(layout: &Layout) -> Result<Report, StorageError> {
    let in_use = is_locked(&layout.data_dir) || is_locked(&layout.log_dir);
    let loads_trees = !layout.is_too_large_beside_server();
    let mut findings = Vec::new();
    let mut found = |file: PathBuf, state: FileState, zookeeper| {
        // A running server shrinks old files before it removes them, so they can look corrupt.
        if !state.is_corrupt() || file.exists() {
            findings.push(Finding {
                file,
                state,
                zookeeper,
            });
        }
    };
    for (zxid, file) in layout.list_snapshots()? {
        let (state, tree) = snapshot_state(zxid, &file, loads_trees);
        let verdict = loads_trees.then(|| zookeeper_verdict::of_snapshot(&file, tree.as_ref()));
        found(file, state, verdict);
    }
    if layout.incoming().exists() {
        let file = layout.incoming();
        let marker = pending_replacement(layout).ok().flatten();
        let state = snapshot_state(marker.map_or(Zxid::ZERO, |it| it.zxid), &file, loads_trees).0;
        found(file, state, None);
    }
    let bounds = metadata::log_bounds(layout);
    let logs = layout.list_logs()?;
    for (index, (_, file)) in logs.iter().cloned().enumerate() {
        let state =
            log_state(&file, bounds.of_log(&logs, index)).unwrap_or_else(|error| match error {
                StorageError::Corrupt {
                    offset, problem, ..
                } => corrupt(Some(offset), problem, RESYNC_OR_RESTORE_HINT),
                error => corrupt(None, error, "check the disk and the permissions"),
            });
        let verdict = zookeeper_verdict::of_log(&file);
        found(file, state, Some(verdict));
    }
    // An error here is also the result of the recovery below.
    let copies = Copies::read(layout).ok();
    let has_metadata = copies.as_ref().is_some_and(|it| it.newest().is_some());
    let hint = if has_metadata {
        "none is needed, because the server restores this file from the metadata"
    } else {
        RESYNC_OR_RESTORE_HINT
    };
    for (file, copy) in layout
        .metadata()
        .into_iter()
        .zip(copies.iter().flat_map(|it| &it.0))
    {
        let state = match copy {
            CopyState::Valid(it) => FileState::Valid(format!(
                "update {}, durable up to {:#x}",
                it.sequence, it.end.0
            )),
            CopyState::Missing if has_metadata => {
                FileState::Repairable("is missing; the server restores it".to_owned())
            }
            CopyState::Missing => continue,
            CopyState::Corrupt => corrupt(None, "its checksum does not match", hint),
        };
        found(file, state, None);
    }
    for file in [layout.accepted_epoch(), layout.current_epoch()] {
        let state = match EpochFile::read(&file) {
            Ok(EpochFile::Checksummed(epoch) | EpochFile::Plain(epoch)) => {
                FileState::Valid(format!("epoch {epoch}"))
            }
            Ok(EpochFile::Missing) => {
                FileState::Repairable("is missing; the server restores it".to_owned())
            }
            Ok(EpochFile::Corrupt(_)) => corrupt(
                None,
                "it is not an epoch, or its checksum does not match",
                hint,
            ),
            Err(error) => corrupt(None, error, RESYNC_OR_RESTORE_HINT),
        };
        let verdict = zookeeper_verdict::of_epoch(&file);
        found(file, state, Some(verdict));
    }
    let leftover = if in_use {
        "is being written or removed"
    } else {
        "was left by an interrupted write; the next startup removes it"
    };
    for file in temporary_files(layout)? {
        let is_committed = || pending_replacement(layout).is_ok_and(|it| it.is_some());
        if file != layout.incoming() && !(file == layout.incoming_log() && is_committed()) {
            found(file, FileState::Repairable(leftover.to_owned()), None);
        }
    }
    let start = if loads_trees { start } else { start_unloaded };
    let attempt = || start(layout);
    let attempts = if in_use { MAX_ATTEMPTS_IN_USE } else { 1 };
    let start = (1..attempts).fold(attempt(), |start, _| start.or_else(|_| attempt()));
    if let Err(error) = &start {
        blame(&mut findings, error);
    }
    Ok(Report {
        findings,
        in_use,
        logical_size: start.as_ref().map_or(0, |(_, size)| *size),
        start: start.map(|(text, _)| text),
    })
}

/// Marks the file that stops recovery as corrupt. A file can look valid in isolation, although its
/// records are out of order or its end is lost.
fn blame(findings: &mut Vec<Finding>, error: &StorageError) {
    match error {
        StorageError::Corrupt {
            file,
            offset,
            problem,
        } => match findings.iter_mut().find(|it| it.file == *file) {
            Some(log) => log.state = corrupt(Some(*offset), problem, RESYNC_OR_RESTORE_HINT),
            None => findings.push(Finding {
                file: file.clone(),
                state: corrupt(None, problem, RESYNC_OR_RESTORE_HINT),
                zookeeper: None,
            }),
        },
        StorageError::Incomplete { causes, .. } => {
            for finding in findings.iter_mut().filter(|it| !it.state.is_corrupt()) {
                if let Some(flaw) = causes
                    .iter()
                    .find(|it| it.is_corrupt && it.file == finding.file)
                {
                    finding.state = corrupt(flaw.offset, &flaw.problem, REPAIR_HINT);
                }
            }
        }
        _ => {}
    }
}

/// The advice for a server whose files cannot be trusted.
const RESYNC_OR_RESTORE_HINT: &str = "if the other servers are healthy, move this data directory away (keep myid) and start the \
    server, which then resynchronizes from the leader. Otherwise restore the file from a backup";

/// The advice for a corrupt log or snapshot.
const REPAIR_HINT: &str = "leave the file in place, because its intact parts may be needed. A running \
    server replaces it. The last line shows whether transactions are missing";

fn snapshot_state(zxid: Zxid, file: &Path, loads_tree: bool) -> (FileState, Option<Tree>) {
    let read = if loads_tree {
        snapshots::read::<TreePayload, _>(&ZooKeeperCodec::default(), zxid, file).map(Some)
    } else {
        snapshots::read(&Outline, zxid, file).map(|()| None)
    };
    match read {
        Ok(Some(tree)) => (FileState::Valid(content(&tree)), Some(tree)),
        Ok(None) => (FileState::Valid("its checksums match".to_owned()), None),
        Err(problem) => (corrupt(None, problem, REPAIR_HINT), None),
    }
}

fn content(tree: &Tree) -> String {
    let deny_all = acl::deny_all();
    let nodes = tree.walk();
    let unlisted = nodes.filter(|(_, node)| *node.acl == deny_all).count();
    let orphans = tree.owners_without_session().count();
    let mut text = format!(
        "{} znodes, {} sessions, digest 0x{:x}",
        tree.znode_count(),
        tree.sessions().len(),
        tree.digest(),
    );
    if unlisted > 0 {
        text += &format!(
            "; {unlisted} znodes refer to an ACL that is not in the snapshot, and are inaccessible unless the log \
                         supplies it"
        );
    }
    if orphans > 0 {
        text += &format!(
            "; {orphans} sessions own ephemeral znodes but are not in the snapshot; unless the log creates them, \
                         the next leader closes them"
        );
    }
    text
}

fn log_state(file: &Path, bounds: Bounds) -> Result<FileState, StorageError> {
    let codec = ZooKeeperCodec::default();
    let mut log = LogReader::open(file, &codec, bounds)?;
    let mut count = 0u64;
    let mut first = None;
    let mut last = 0;
    while let Some(part) = log.next()? {
        match part {
            Part::Record(_, entry) => {
                count += 1;
                first.get_or_insert(entry.zxid.0);
                last = entry.zxid.0.max(last); // The last record may repeat an earlier one.
            }
            Part::Torn { offset, problem } => {
                return Ok(FileState::Repairable(format!(
                    "{problem} at offset {offset}, left by an interrupted write; the next startup \
                     drops it. The {count} transactions before it are valid"
                )));
            }
            Part::Corrupt {
                offset, problem, ..
            } => {
                return Ok(corrupt(Some(offset as u64), problem, REPAIR_HINT));
            }
        }
    }
    let first = first.unwrap_or(0);
    Ok(FileState::Valid(format!(
        "{count} transactions, {first:#x} to {last:#x}"
    )))
}

fn corrupt(offset: Option<u64>, problem: impl ToString, hint: &str) -> FileState {
    FileState::Corrupt {
        offset,
        problem: problem.to_string(),
        hint: hint.to_owned(),
    }
}

/// Describes the history that recovery would find, without loading a tree.
fn start_unloaded(layout: &Layout) -> Result<(String, u64), StorageError> {
    let text = format!(
        "history up to zxid {:#x}; the digests were not checked, because the tree does not fit in \
         the memory beside the running server",
        outline(layout)?.history.last_zxid().0
    );
    Ok((text, 0))
}

/// Describes the state that recovery would find.
fn start(layout: &Layout) -> Result<(String, u64), StorageError> {
    layout.ensure_no_restore()?;
    pairing::examine(layout)?;
    let found = examine_complete::<TreePayload, _>(layout, &ZooKeeperCodec::default())?;
    let history = &found.storage.history;
    let snapshot = history.snapshot();
    let mut text = format!(
        "history up to zxid 0x{:x}: a snapshot at 0x{:x} with {} znodes, and {} transactions after it; \
         accepted epoch {}, current epoch {}",
        history.last_zxid().0,
        snapshot.zxid.0,
        snapshot.state.znode_count(),
        history.after(snapshot.zxid).count(),
        found.storage.accepted_epoch,
        found.storage.current_epoch,
    );
    if let Some(ensemble) = found.storage.ensemble() {
        text += &format!(", ensemble {ensemble}");
    }
    if snapshot.zxid > found.base {
        text += &format!(
            "; startup rebuilds that snapshot from the one at {:#x}",
            found.base.0
        );
    }
    if pending_replacement(layout)?.is_some() {
        text += "; a pending replacement first removes the previous history";
    }
    if found.storage.disk_state == keepright_zab::DiskState::Wiped {
        text += "; the disk counts as wiped until a leader has synchronized it";
    }
    Ok((text, final_tree(&found).logical_size()))
}
