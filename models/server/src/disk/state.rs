//! The states and actions of the disk model.

use crate::disk::changes::Change;
use crate::disk::invariants::Findings;
use crate::disk::payload::{Digests, Entry, Format, Storage, transactions};
use keepright_storage::Saves;
use keepright_storage::testing::{FileOp, FileSystem, Log, Name};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{DiskState, Lineage};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// A state of the server and its disk.
#[derive(Clone, PartialEq)]
pub struct State {
    pub files: FileSystem,
    pub phase: Phase,
    pub expected: Arc<Expected>,
    pub budget: Budget,
    /// The invariants that the last step violated or tested.
    pub findings: Findings,
}

/// The activity of the server.
#[derive(Clone, PartialEq, Hash)]
pub enum Phase {
    /// The server is not running.
    Down,
    /// Recovery has failed without changing a file, so every further attempt fails too.
    Rejected,
    /// The server waits for saves.
    Up(Arc<Server>),
    /// The server has performed this number of the file operations of a task.
    Busy(Arc<Execution>, usize),
}

/// A running server.
#[derive(Clone, PartialEq, Hash)]
pub struct Server {
    pub log: Log<Digests, Format>,
    pub saves: Saves,
    /// The state that the server has last recovered or reported as durable.
    pub storage: Storage,
    /// The states that the log writer makes durable with its next flush.
    pub queue: Vec<Storage>,
    /// The number of changes in the queue.
    pub queued_changes: u8,
}

/// A task, and what the production code did when it ran the task to its end.
pub struct Execution {
    /// The state in which the task started.
    pub origin: State,
    pub task: Task,
    /// The index of the operation that reports an I/O error.
    pub failing: Option<usize>,
    /// The hash of the three fields above, which determine the others.
    pub hash: u64,
    pub operations: Vec<FileOp>,
    /// The number of operations after which the log writer reported the saves as durable.
    pub reported_after: Option<usize>,
    /// Whether a full disk has stopped the server.
    pub is_full: bool,
    /// The server after the task, or the error that stopped it.
    pub result: Result<Arc<Server>, String>,
}

/// A piece of work of the server, which consists of file operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Task {
    /// Recovers the directories.
    Start,
    /// Makes the queued saves durable.
    Write,
    /// Writes the snapshot that is due, and purges old files.
    Snapshot,
    /// Commits the durable end after an idle second.
    Idle,
    /// Flushes the durable end in one copy of the metadata.
    SyncEnd,
    /// Shuts down cleanly.
    Stop,
}

/// The events that can still happen.
#[derive(Clone, Copy, PartialEq, Hash)]
pub struct Budget {
    /// The index of the next step of the script. Faults start after the script.
    pub step: usize,
    pub writes: u8,
    pub crashes: u8,
    pub disk_errors: u8,
    pub can_corrupt: bool,
}

/// Ghost state: what the next recovery may find.
#[derive(Clone, Default, PartialEq, Hash)]
pub struct Expected {
    /// The last reported save, followed by the states that an interrupted write can leave.
    pub allowed: Vec<View>,
    /// The result of the last recovery, if no save and no corruption has followed it.
    pub recovered: Option<Storage>,
    /// The zxid that the flushed end must have reached (S10), or `None` before the first
    /// startup. It is tracked only if corruption is possible.
    pub marked: Option<Zxid>,
    /// Whether the power has failed since the last recovery. It is tracked only in the same case.
    pub lost_power: bool,
    /// The corruption since the last successful recovery.
    pub corruption: Option<Corruption>,
    /// Whether that corruption has left no copy of the metadata that is valid and flushed.
    pub has_no_flushed_copy: bool,
    /// Whether a recovery has rejected these files.
    pub was_rejected: bool,
}

/// A durable state, regardless of which transactions are in the snapshot.
#[derive(Clone, PartialEq, Hash)]
pub struct View {
    pub accepted: Epoch,
    pub current: Epoch,
    pub history: Vec<Entry>,
    pub lineage: Lineage,
    pub disk_state: DiskState,
}

impl View {
    pub fn of(storage: &Storage) -> Self {
        Self {
            accepted: storage.accepted_epoch,
            current: storage.current_epoch,
            history: transactions(&storage.history),
            lineage: storage.lineage.clone(),
            disk_state: storage.disk_state,
        }
    }
}

/// A step of the model.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Queues a save with one change.
    Queue(Change),
    /// Adds a change to the last queued save.
    Amend(Change),
    /// Starts a task. If no fault can interrupt it, it also ends in this step.
    Run(Task),
    /// Performs the next file operation.
    Perform(FileOp),
    /// Makes the next file operation fail.
    Fail(FileOp),
    /// Kills the process. The operating system keeps all unflushed changes.
    Kill,
    /// Cuts the power. Has the number of the outcome, and the files that remain.
    PowerLoss(usize, FileSystem),
    Corruption(Corruption),
    /// Lets ZooKeeper use the directories.
    RunZooKeeper,
}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.phase.hash(state);
        // During a task, the phase determines everything else.
        if !matches!(self.phase, Phase::Busy(..)) {
            (&self.files, &self.expected, self.budget, &self.findings).hash(state);
        }
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.describe_server())
    }
}

impl PartialEq for Execution {
    fn eq(&self, other: &Self) -> bool {
        (self.task, self.failing, &self.origin) == (other.task, other.failing, &other.origin)
    }
}

impl Hash for Execution {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

/// One corruption.
#[derive(Clone, Debug, PartialEq, Hash)]
pub struct Corruption {
    /// The file, or the directory for [`Kind::LoseAll`].
    pub path: Name,
    pub kind: Kind,
    pub duty: Duty,
}

/// The effect of corruption on a file.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub enum Kind {
    Lose,
    /// Loses all files of a directory.
    LoseAll,
    /// Loses the first log together with all snapshots.
    LosePrefix,
    /// Loses both copies of the metadata.
    LoseMetadata,
    /// Truncates the file to this length.
    Truncate(usize),
    /// Changes one bit at this offset.
    Flip(usize),
    /// Fills the sector with this number with zeros.
    Zero(usize),
    /// Replaces an epoch file with one that contains this earlier epoch.
    Restore(Epoch),
    /// Replaces the record at this offset with another one that has a valid checksum.
    Forge(usize),
    /// Replaces the metadata of the log directory with that of another server.
    Foreign,
}

/// The reaction that the specification requires of recovery.
#[derive(Clone, Copy, Debug, PartialEq, Hash)]
pub enum Duty {
    /// Other files contain the same information, so the server must start and must lose nothing.
    Repair,
    /// The server must lose nothing, or it must not start.
    Detect,
    /// After a power loss, the corruption can look like an interrupted write, so only the
    /// transactions up to the flushed end are protected (S10, S11).
    DetectBelowMark,
    /// The files do not belong together, so the server must not start.
    Reject,
    /// The durable end is lost too, so only the transactions up to this zxid are protected. The
    /// remaining files prove that they existed.
    DetectUpTo(Zxid),
    /// No copy of the metadata remains. If the server starts, it must not count in a quorum.
    StartAsNew,
}
