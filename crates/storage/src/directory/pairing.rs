//! Checks that a `dataDir` and a `dataLogDir` belong together.
//!
//! A server must not start with snapshots but without the logs that follow them, or with another
//! server's logs.
//!
//! Each directory has one copy of the [metadata](crate::metadata), and both have the same random
//! id. An operator may move either directory, or move the logs between them, as long as each copy
//! stays with its files. A missing copy is restored only if the other files of its directory are
//! there. Otherwise the cause is probably a wrong path, or a disk that is not mounted.
//!
//! A directory without metadata is new or comes from ZooKeeper. ZooKeeper's rule then applies
//! (ZOOKEEPER-2967): `dataLogDir` must contain no snapshots, and `dataDir` no logs.
//!
//! Spec: `spec/server/storage.md`, S9. Differs from ZooKeeper: D70 in `spec/deviations.toml`.

use crate::directory::layout::{LOG_METADATA, Layout, METADATA, list};
use crate::disk::files::{self, in_memory};
use crate::error::StorageError;
use crate::metadata::Copies;
use crate::metadata::CopyState::{Corrupt, Missing, Valid};
use crate::metadata::epochs::EpochFiles;
use std::path::Path;

/// Checks whether the two directories belong together, without changing them. They need not exist.
pub(crate) fn examine(layout: &Layout) -> Result<(), StorageError> {
    let data = layout.snapshots();
    let logs = layout.logs();
    let Copies([of_logs, of_data]) = Copies::read(layout)?;
    let is_split = data != logs;
    if is_split {
        check_misplaced_files(layout)?;
    }
    let has_logs = contains(&logs, "log.")?;
    let data_name = data.display();
    let logs_name = logs.display();
    let last_known = |path: &str| {
        if path.is_empty() {
            data_name.to_string()
        } else {
            path.to_owned()
        }
    };
    let (problem, hint) = match (of_data, of_logs) {
        (Missing, Valid(_))
            if is_split && has_logs && !EpochFiles::read(layout)?.have_checksum() =>
        {
            (
                format!(
                    "{logs_name} contains the logs of another dataDir: {data_name} has no {METADATA}"
                ),
                format!(
                    "set dataDir to the directory that belongs to these logs; or, to resynchronize \
                 this server from the leader, move {logs_name} away as well"
                ),
            )
        }
        (Valid(own), Valid(other)) if own.pair != other.pair => (
            format!(
                "the logs in {logs_name} do not belong to the snapshots in {data_name} (whose logs \
                 were in {})",
                last_known(&own.logs)
            ),
            "set dataDir and dataLogDir to directories that belong together".to_owned(),
        ),
        (Valid(own), Missing)
            if own.end_file.starts_with("log.")
                && (own.logs != log_path(layout) || is_split && !has_logs) =>
        {
            missing(&data, &logs, &last_known(&own.logs))
        }
        // A power loss can tear this copy, but only after the other one has been written.
        (Corrupt, Missing) if !has_logs => (
            format!("{logs_name} has neither logs nor {LOG_METADATA}, and {METADATA} is corrupt"),
            format!(
                "set dataLogDir (for a tool, --log-dir) to the directory that has the logs. If the \
                 logs are lost, move {data_name} away so that this server resynchronizes from the \
                 leader"
            ),
        ),
        _ => return Ok(()),
    };
    Err(mismatch_error(layout, problem, hint))
}

/// Fails if a tool that replaces the data of `layout` would replace only a part of a server's data.
pub(crate) fn ensure_one_server(layout: &Layout) -> Result<(), StorageError> {
    ensure_logs_included(layout)?;
    let data = layout.snapshots();
    let logs = layout.logs();
    let problem = match Copies::read(layout) {
        // An interrupted restore may have replaced only one of the directories.
        _ if layout.ensure_no_restore().is_err() => return Ok(()),
        Ok(Copies([Valid(other), Valid(own)])) if own.pair != other.pair => format!(
            "the logs in {} do not belong to the snapshots in {}",
            logs.display(),
            data.display()
        ),
        Ok(Copies([Valid(other), Missing])) if data == logs && !other.logs.is_empty() => {
            format!("{} has only the logs of a server", data.display())
        }
        _ => return Ok(()),
    };
    let hint = "specify the dataDir and the dataLogDir (--log-dir) of one server; or, if no server \
                needs these files, move them away";
    Err(mismatch_error(layout, problem, hint.to_owned()))
}

/// Fails if `layout` has no `dataLogDir`, but the logs of its snapshots are still in one. A tool would
/// use only half of the data. Unreadable metadata is no reason to fail, because the tools also handle
/// corrupt data.
pub(crate) fn ensure_logs_included(layout: &Layout) -> Result<(), StorageError> {
    let Ok(Copies([Missing, Valid(own)])) = Copies::read(layout) else {
        return Ok(());
    };
    let Some(log_dir) = Path::new(&own.logs).parent() else {
        return Ok(());
    };
    let recorded = Copies::read(&Layout::new(&layout.data_dir, log_dir));
    let has_logs = matches!(recorded, Ok(Copies([Valid(it), _])) if it.pair == own.pair);
    if !has_logs || layout.logs() != layout.snapshots() {
        return Ok(());
    }
    let data = layout.snapshots();
    let data = data.display();
    let problem = format!("the logs that belong to {data} are in {}", own.logs);
    let hint = format!(
        "add --log-dir {}; or, if this server no longer uses that directory, move {data} away",
        log_dir.display()
    );
    Err(mismatch_error(layout, problem, hint))
}

/// Returns whether `dir` exists, and has a file whose name is `prefix` followed by a zxid.
fn contains(dir: &Path, prefix: &str) -> Result<bool, StorageError> {
    Ok(files::is_dir(dir) && !list(dir, prefix)?.is_empty())
}

/// Fails if there are snapshots in the log directory or logs in the snapshot directory.
fn check_misplaced_files(layout: &Layout) -> Result<(), StorageError> {
    let data = layout.snapshots();
    let logs = layout.logs();
    let among_logs = contains(&logs, "snapshot.")?;
    let among_snapshots = contains(&data, "log.")?;
    let (problem, hint) = match (among_logs, among_snapshots) {
        (false, false) => return Ok(()),
        (true, true) => (
            "dataDir contains logs, and dataLogDir contains snapshots".to_owned(),
            "swap dataDir and dataLogDir".to_owned(),
        ),
        (true, false) => (
            format!("dataLogDir contains snapshots, in {}", logs.display()),
            "set dataDir to the directory that has the snapshots, or move them to dataDir"
                .to_owned(),
        ),
        (false, true) => (
            format!("dataDir contains logs, in {}", data.display()),
            format!("{}; or remove the key dataLogDir", move_logs(&data, &logs)),
        ),
    };
    Err(mismatch_error(layout, problem, hint))
}

/// Returns the problem and the hint for a log directory that lacks the copy for the snapshots in
/// `data`. `before` is the last known path of the logs.
fn missing(data: &Path, logs: &Path, before: &str) -> (String, String) {
    let data_name = data.display();
    let logs_name = logs.display();
    let problem = format!(
        "the logs that belong to the snapshots in {data_name} are not in {logs_name}; they were in \
         {before}"
    );
    if files::exists(&data.join(LOG_METADATA)) {
        return (problem, move_logs(data, logs));
    }
    let hint = format!(
        "set dataLogDir (for a tool, --log-dir) to the directory that has the logs and {LOG_METADATA}; or {}. If \
         the logs are lost, move {data_name} away so that this server resynchronizes from the leader",
        move_logs(Path::new(before), logs)
    );
    (problem, hint)
}

fn move_logs(from: &Path, to: &Path) -> String {
    let from = from.display();
    let to = to.display();
    format!("move the files log.* and {LOG_METADATA} from {from} to {to}")
}

pub(crate) fn mismatch_error(layout: &Layout, problem: String, hint: String) -> StorageError {
    StorageError::DirectoryMismatch {
        data_dir: layout.data_dir.clone(),
        log_dir: layout.log_dir.clone(),
        problem,
        hint,
    }
}

/// Returns the path of separate logs for the metadata: absolute and on a single line.
pub(crate) fn log_path(layout: &Layout) -> String {
    let path = layout.logs();
    if path == layout.snapshots() {
        return String::new();
    }
    let absolute = std::path::absolute(&path).unwrap_or(path);
    absolute.to_string_lossy().replace(['\n', '\r'], "?")
}

/// Generates the id for a new pair of directories.
pub(crate) fn random_id(layout: &Layout) -> Result<u64, StorageError> {
    in_memory!(|_| Ok(0));
    let dir = layout.snapshots();
    getrandom::u64().map_err(|error| StorageError::io("generate an id for", &dir)(error.into()))
}
