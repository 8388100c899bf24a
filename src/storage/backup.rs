//! Backups: a copy of a data directory in one file, also while a server runs on it; and a new beginning from such a copy.
//!
//! Spec: `spec/6-server.md`, "Tools"; `spec/10-lineage.md`. What it must never do: copy a state that the directory never had, or make a
//! directory whose server would be taken for one of those that went on from there.
//!
//! The file is a tar archive, compressed by gzip, with the snapshots, logs and epochs in ZooKeeper's formats: every tool that reads those
//! can do without this one. A running server adds to its last log, begins new files, and removes old ones unless somebody reads them. It takes
//! things back only when it follows another leader, and then its lineage changes. So the copy is one of a single moment if no file is missing
//! afterwards and the small ones are the same; else it is made again.

use super::disk::{Disk, temporary};
use super::format::scan;
use super::readers::Lock;
use super::recovery::{examine, pending_replacement};
use super::{DataDir, Layout, StorageError, ZooKeeperCodec};
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use service::ZooKeeper;
use std::fs::{self, File, Permissions};
use std::io::{self, BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;
use types::quorum::ServerSet;
use types::{Epoch, EpochId, ServerId, Zxid};
use zab::{DiskState, EpochRecord, History, Lineage, Snapshot, Storage};
use znode::{CONFIG, Data, SessionId, Tree, Txn, TxnBody};

/// How often a copy is tried while files come and go.
const TRIES: u32 = 10;
const PAUSE: Duration = Duration::from_millis(300);
/// What goes on from a backup begins so many epochs later: after all that the old ensemble may have done since. So clients that have seen
/// that are served, and its servers do not win an election.
const BEYOND: u32 = 1000;
/// Who has decided that a backup counts: a voter that ensembles do not have, for it is the last number that there is. So a majority of
/// theirs need not have it, and the histories are known to have gone apart.
const OPERATOR: ServerId = ServerId(255);

const SCRATCH: &str = "keepright.restoring";

/// Why there is no backup, or nothing was restored.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("{0}")]
    Refused(String),
}

fn file_error(path: &Path) -> impl FnOnce(io::Error) -> BackupError {
    let path = path.to_owned();
    move |source| BackupError::File { path, source }
}

/// What can be restored from a backup: the state after each transaction from the first to the last.
#[derive(Clone, Copy, Debug)]
pub struct Extent {
    pub first: Zxid,
    pub last: Zxid,
}

/// The files of a directory at one moment.
struct Files {
    /// Epochs and lineage, whole.
    small: Vec<(PathBuf, Vec<u8>)>,
    snapshots: Vec<(Zxid, PathBuf)>,
    logs: Vec<(Zxid, PathBuf)>,
}

impl Files {
    fn of(layout: &Layout) -> Result<Self, StorageError> {
        let mut small = Vec::new();
        for path in [
            layout.accepted_epoch(),
            layout.current_epoch(),
            layout.lineage(),
        ] {
            match fs::read(&path) {
                Ok(bytes) => small.push((path, bytes)),
                // ZooKeeper has no lineage, and may have no epochs.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(StorageError::io("read", &path)(error)),
            }
        }
        Ok(Self {
            small,
            snapshots: layout.list_snapshots()?,
            logs: layout.list_logs()?,
        })
    }

    /// Whether the directory has only gone on since.
    fn are_still_in(&self, later: &Self) -> bool {
        let is_there = |files: &[(Zxid, PathBuf)], all: &[(Zxid, PathBuf)]| {
            files.iter().all(|file| all.contains(file))
        };
        self.small == later.small
            && is_there(&self.snapshots, &later.snapshots)
            && is_there(&self.logs, &later.logs)
    }

    /// Writes them to a new file, if a server could start on them. Returns the last transaction.
    fn copy(&self, layout: &Layout, disk: &Disk, file: &Path) -> Result<Zxid, StorageError> {
        let found = examine::<ZooKeeper, _>(layout, &ZooKeeperCodec::default())?;
        // It has what no access control list lets others read.
        let hide = || fs::set_permissions(temporary(file), Permissions::from_mode(0o600));
        disk.write_file(file, |out| hide().and_then(|()| self.write(out)))?;
        Ok(found.storage.history.last_zxid())
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut archive = tar::Builder::new(GzEncoder::new(out, flate2::Compression::fast()));
        for (path, bytes) in &self.small {
            add(&mut archive, path, bytes.len() as u64, &bytes[..])?;
        }
        for (_, path) in &self.snapshots {
            let file = File::open(path)?;
            add(&mut archive, path, file.metadata()?.len(), file)?;
        }
        for (_, path) in &self.logs {
            // The last one may end in the middle of a write.
            let bytes = fs::read(path)?;
            let end = scan(&bytes).end;
            add(&mut archive, path, end as u64, &bytes[..end])?;
        }
        archive.into_inner()?.finish()?;
        Ok(())
    }
}

fn add<W: Write>(
    archive: &mut tar::Builder<W>,
    path: &Path,
    length: u64,
    content: impl Read,
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(length);
    header.set_mode(0o600);
    let name = Path::new("version-2").join(path.file_name().unwrap_or_default());
    archive.append_data(&mut header, name, content.take(length))
}

/// Writes a copy of a directory to a new file. A server may run on the directory.
///
/// # Errors
/// If the directory is damaged, or changes all the time; or if the file cannot be written.
pub fn backup(layout: &Layout, file: &Path) -> Result<Extent, BackupError> {
    if file.exists() {
        let problem = format!("{} is there already: name a new file", file.display());
        return Err(BackupError::Refused(problem));
    }
    let mut tries = 1..TRIES;
    loop {
        match copy(layout, file) {
            Ok(Some(extent)) => return Ok(extent),
            // A file may have gone in between.
            Ok(None) | Err(_) if tries.next().is_some() => sleep(PAUSE),
            Ok(None) => {
                let dir = layout.data_dir.display();
                let problem =
                    format!("{dir} changes all the time: try again when the ensemble is at rest");
                return Err(BackupError::Refused(problem));
            }
            Err(error) => return Err(error),
        }
    }
}

/// One try.
fn copy(layout: &Layout, file: &Path) -> Result<Option<Extent>, BackupError> {
    if pending_replacement(layout)?.is_some() {
        return Ok(None);
    }
    let _lock = Lock::to_read(layout);
    let files = Files::of(layout)?;
    let disk = Disk::default().shared();
    let copied = files.copy(layout, &disk, file);
    // What is wrong with files that went meanwhile is no fault of the directory.
    if !files.are_still_in(&Files::of(layout)?) {
        disk.remove(file)?;
        return Ok(None);
    }
    let last = copied?;
    let first = files
        .snapshots
        .first()
        .map_or(Zxid::ZERO, |(zxid, _)| *zxid);
    Ok(Some(Extent { first, last }))
}

/// What was restored.
#[derive(Clone, Copy, Debug)]
pub struct Restored {
    /// The last transaction of the backup that is in it.
    pub last: Zxid,
    pub znodes: usize,
    /// The epoch from which it goes on.
    pub epoch: Epoch,
}

/// A folder that is there for a while.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        // What is left of it harms nobody: the next restore removes it.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Where a restored ensemble begins.
#[derive(Clone, Copy, Debug, Default)]
pub struct Start {
    /// The last transaction that counts; all do if there is none.
    pub to: Option<Zxid>,
    /// The epoch from which it goes on, if not 1000 after that of the backup.
    pub epoch: Option<Epoch>,
}

/// Makes a directory from which an ensemble starts anew with what a backup holds. The same backup and start
/// always give the same directory, so each server can have its own.
///
/// # Errors
/// If there is data already, a server runs, the backup is damaged, or it does not reach that transaction; or if data that were moved away have
/// been in that epoch: servers that still have them would be taken for those of the new ensemble.
pub fn restore(file: &Path, target: &Layout, start: Start) -> Result<Restored, BackupError> {
    if target.data_dir.exists() {
        target.lock()?; // For a moment: nobody is to be told to move away what is in use.
    }
    for dir in [target.snapshots(), target.logs()] {
        if dir
            .read_dir()
            .is_ok_and(|mut entries| entries.next().is_some())
        {
            let problem = format!(
                "{0} holds data: move it away, as in mv {0} {0}.old",
                dir.display()
            );
            return Err(BackupError::Refused(problem));
        }
    }
    let scratch = Scratch(target.data_dir.join(SCRATCH));
    drop(Scratch(scratch.0.clone()));
    let copy = Layout {
        data_dir: scratch.0.clone(),
        log_dir: scratch.0.clone(),
        ..target.clone()
    };
    fs::create_dir_all(copy.snapshots()).map_err(file_error(&scratch.0))?;
    unpack(file, &copy.snapshots()).map_err(file_error(file))?;
    if copy.list_snapshots()?.is_empty() && copy.list_logs()?.is_empty() {
        let problem = format!(
            "{} is no backup: it holds no snapshot and no log",
            file.display()
        );
        return Err(BackupError::Refused(problem));
    }
    let (storage, restored) = new_beginning(&copy, start)?;
    let known = epoch_of_data_beside(target);
    if restored.epoch <= known {
        let problem = format!(
            "the data that were moved away here have been in epoch {known}: restore with --epoch {} on all servers",
            known.0.saturating_add(BEYOND)
        );
        return Err(BackupError::Refused(problem));
    }
    let mut dir = DataDir::<ZooKeeper, _>::open(target.clone(), ZooKeeperCodec::default())?;
    dir.store.take(storage)?;
    dir.store.flush()?;
    dir.store.close()?;
    Ok(restored)
}

/// The latest epoch that data beside a directory's own have promised: those of its server, moved away.
fn epoch_of_data_beside(target: &Layout) -> Epoch {
    let beside = target.data_dir.read_dir().into_iter().flatten().flatten();
    let epochs = beside.filter_map(|entry| {
        let text = fs::read_to_string(entry.path().join("acceptedEpoch")).ok()?;
        text.lines().next()?.trim().parse().ok() // A checksum follows.
    });
    Epoch(epochs.max().unwrap_or(0))
}

/// Takes the files out of a backup, whatever paths they have in it.
fn unpack(file: &Path, dir: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(GzDecoder::new(BufReader::new(File::open(file)?)));
    for entry in archive.entries()? {
        let mut entry = entry?;
        let name = entry.path()?.file_name().map(|name| dir.join(name));
        if let Some(path) = name.filter(|_| entry.header().entry_type().is_file()) {
            io::copy(&mut entry, &mut File::create_new(path)?)?;
        }
    }
    // The checksum of the whole comes last.
    io::copy(&mut archive.into_inner(), &mut io::sink())?;
    Ok(())
}

/// The state after a transaction, as a history of its own.
fn new_beginning(
    copy: &Layout,
    Start { to, epoch }: Start,
) -> Result<(Storage<ZooKeeper>, Restored), BackupError> {
    let snapshots = copy.list_snapshots()?;
    let is_later = |zxid: &Zxid| to.is_some_and(|to| *zxid > to);
    let refuse = |problem| Err(BackupError::Refused(problem));
    if let Some((first, _)) = snapshots.first().filter(|(first, _)| is_later(first)) {
        return refuse(format!("the backup begins at zxid 0x{:x}", first.0));
    }
    for (_, path) in snapshots.iter().filter(|(zxid, _)| is_later(zxid)) {
        fs::remove_file(path).map_err(file_error(path))?;
    }
    let found = examine::<ZooKeeper, _>(copy, &ZooKeeperCodec::default())?.storage;
    let end = found.history.last_zxid();
    let to = to.unwrap_or(end);
    if to > end {
        return refuse(format!("the backup ends at zxid 0x{:x}", end.0));
    }
    let (mut tree, last) = tree_at(&found.history, to)?;
    let accepted = found.accepted_epoch;
    let epoch = epoch.unwrap_or(Epoch(accepted.0.saturating_add(BEYOND)));
    if epoch <= accepted {
        return refuse(format!(
            "the backup is of epoch {accepted}: --epoch must be later"
        ));
    }
    let name = EpochId {
        leader: OPERATOR,
        // Another one each time that the same backup is restored.
        incarnation: tree.digest() ^ u64::from(epoch.0),
    };
    // Who has transactions of the last epoch by its old name has another history, whether or not it is known who had a vote.
    let mut terms = found.lineage.up_to(last).records().to_vec();
    if let Some(term) = terms.last_mut().filter(|term| term.id != EpochId::NONE) {
        term.id = name;
    }
    let lineage = Lineage::of(terms).begin(EpochRecord {
        epoch,
        id: name,
        after: last,
        voters: ServerSet::of(OPERATOR),
    });
    // A transaction of its own tells this history from those that went on. It makes the members be those of the configuration again.
    let zxid = Zxid::new(epoch, 1);
    let members = Txn {
        session: SessionId::default(),
        cxid: 0,
        time: tree.node(CONFIG).map_or(0, |node| node.stat().mtime),
        body: TxnBody::SetData {
            path: CONFIG.to_owned(),
            data: Data::default(),
            version: -1,
        },
        digest: None,
    };
    // Where there is no such znode, nothing is to be changed.
    let _ = tree.apply(zxid, &members);
    let restored = Restored {
        last,
        znodes: tree.znode_count(),
        epoch,
    };
    let storage = Storage {
        accepted_epoch: epoch,
        current_epoch: epoch,
        history: History::from_snapshot(Snapshot { zxid, state: tree }),
        lineage,
        disk_state: DiskState::Intact,
        incarnation: 0,
    };
    Ok((storage, restored))
}

/// The tree after the last transaction up to `to`, and that transaction.
fn tree_at(history: &History<ZooKeeper>, to: Zxid) -> Result<(Tree, Zxid), BackupError> {
    let snapshot = history.snapshot();
    let (mut tree, mut last) = (snapshot.state.clone(), snapshot.zxid);
    let (mut agrees, mut some_agree) = (true, false);
    for entry in history.after(last).take_while(|entry| entry.zxid <= to) {
        // What it says was the concern of who asked for it.
        let _ = tree.apply(entry.zxid, &entry.txn);
        last = entry.zxid;
        if let Some(written) = entry.txn.digest {
            agrees = written == tree.digest();
            some_agree |= agrees;
        }
    }
    // ZooKeeper writes its snapshots while transactions go on: they are whole only some transactions later.
    if !agrees && some_agree {
        let problem = format!(
            "at zxid 0x{:x} the backup does not hold what the server had: choose a later one",
            last.0
        );
        return Err(BackupError::Refused(problem));
    }
    Ok((tree, last))
}
