//! Checks that a `dataDir` and a `dataLogDir` belong together.
//!
//! A server must not start with snapshots but without the logs that follow them, or with another
//! server's logs.
//!
//! Each directory has a marker file with the same random id: `keepright.snapshots` next to the
//! snapshots, and `keepright.logs` next to the logs. A single directory has both. An operator may
//! move either directory, or move the logs between them, as long as each marker stays with its
//! files.
//!
//! The snapshot marker also stores the last known path of the logs, which is used only in error
//! messages. It has the state `joining` until the log marker is durable, so that recovery
//! recognizes a crash between the two writes.
//!
//! A directory without markers is new or comes from ZooKeeper. ZooKeeper's rule then applies
//! (ZOOKEEPER-2967): `dataLogDir` must contain no snapshots, and `dataDir` no logs.
//!
//! Spec: `spec/server/server.md`, S9. Differs from ZooKeeper: D70 in `spec/deviations.toml`.

use crate::checksummed::{read_checksummed, with_checksum};
use crate::disk::{Disk, temporary};
use crate::error::StorageError;
use crate::files::{self, in_memory};
use crate::layout::{Layout, list};
use std::path::{Path, PathBuf};

const SNAPSHOTS: &str = "keepright.snapshots";
const LOGS: &str = "keepright.logs";

/// The content of `keepright.snapshots`.
#[derive(Debug, PartialEq, Eq)]
struct SnapshotMarker {
    name: String,
    /// Whether the log marker may not have been written yet.
    joining: bool,
    /// The last known path of the logs.
    logs: String,
}

/// The markers that recovery must write.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum MarkerUpdate {
    /// The markers are up to date.
    Nothing,
    /// Both markers must be written. The id is reused if a crash or an empty log directory left
    /// one.
    Join(Option<String>),
    /// The directories were moved, so the stored path must be updated.
    UpdatePath(String),
}

/// Checks whether the two directories belong together, without changing them.
pub(crate) fn examine(layout: &Layout) -> Result<MarkerUpdate, StorageError> {
    let data = layout.snapshots();
    let logs = layout.logs();
    if data != logs {
        check_misplaced_files(layout)?;
    }
    let expected = "a directory marker";
    let of_data = read_checksummed(&data.join(SNAPSHOTS), expected, parse_snapshot_marker)?;
    let of_logs = read_checksummed(&logs.join(LOGS), expected, parse_log_marker)?;
    let data_name = data.display();
    let logs_name = logs.display();
    let (problem, hint) = match (of_data, of_logs) {
        (None, None) => return Ok(MarkerUpdate::Join(None)),
        // There are no logs, so it does not matter which server the marker belonged to.
        (None, name) if layout.list_logs()?.is_empty() => return Ok(MarkerUpdate::Join(name)),
        (None, Some(_)) => (
            format!(
                "{logs_name} contains the logs of another dataDir: {data_name} has no {SNAPSHOTS}"
            ),
            format!(
                "set dataDir to the directory that belongs to these logs; or, to resynchronize \
                 this server from the leader, move {logs_name} away as well"
            ),
        ),
        (Some(mark), Some(name)) if mark.name != name => (
            format!(
                "the logs in {logs_name} do not belong to the snapshots in {data_name} (whose logs \
                 were in {})",
                mark.logs
            ),
            "set dataDir and dataLogDir to directories that belong together".to_owned(),
        ),
        (Some(mark), _) if mark.joining => return Ok(MarkerUpdate::Join(Some(mark.name))),
        (Some(mark), None) => missing(&data, &logs, &mark.logs),
        (Some(mark), Some(_)) if mark.logs == shown(&logs) => return Ok(MarkerUpdate::Nothing),
        (Some(mark), Some(_)) => return Ok(MarkerUpdate::UpdatePath(mark.name)),
    };
    Err(mismatch_error(layout, problem, hint))
}

/// Checks the two directories and writes any markers that are missing or outdated.
pub(crate) fn join(layout: &Layout, disk: &Disk) -> Result<(), StorageError> {
    let name = match examine(layout)? {
        MarkerUpdate::Nothing => return Ok(()),
        MarkerUpdate::UpdatePath(name) => name,
        MarkerUpdate::Join(name) => {
            let name = name.map_or_else(|| random_name(layout), Ok)?;
            // An earlier process may have created a directory and exited before it flushed the
            // parent. A power loss would then remove the directory with all later writes.
            for dir in layout.dirs() {
                disk.sync_parent(&dir)?;
            }
            // The first marker must be durable before the second. Logs with a marker next to
            // snapshots without one look like the logs of another server.
            write(disk, snapshot_marker_file(layout, &name, true))?;
            write(disk, (layout.logs().join(LOGS), name.clone()))?;
            name
        }
    };
    write(disk, snapshot_marker_file(layout, &name, false))
}

/// Fails if there are snapshots in the log directory or logs in the snapshot directory.
fn check_misplaced_files(layout: &Layout) -> Result<(), StorageError> {
    let data = layout.snapshots();
    let logs = layout.logs();
    let among_logs = !list(&logs, "snapshot.")?.is_empty();
    let among_snapshots = !list(&data, "log.")?.is_empty();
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

/// Returns the problem and the hint for a log directory that lacks the marker for the snapshots in
/// `data`. `before` is the last known path of the logs.
fn missing(data: &Path, logs: &Path, before: &str) -> (String, String) {
    let data_name = data.display();
    let logs_name = logs.display();
    let problem = format!(
        "the logs that belong to the snapshots in {data_name} are not in {logs_name}; they were in \
         {before}"
    );
    if files::exists(&data.join(LOGS)) {
        return (problem, move_logs(data, logs));
    }
    let hint = format!(
        "set dataLogDir (fsck: --log-dir) to the directory that has the logs and {LOGS}; or {}. If \
         the logs are lost, move {data_name} away so that this server resynchronizes from the leader",
        move_logs(Path::new(before), logs)
    );
    (problem, hint)
}

fn move_logs(from: &Path, to: &Path) -> String {
    let from = from.display();
    let to = to.display();
    format!("move the files log.* and {LOGS} from {from} to {to}")
}

fn mismatch_error(layout: &Layout, problem: String, hint: String) -> StorageError {
    StorageError::DirectoryMismatch {
        data_dir: layout.data_dir.clone(),
        log_dir: layout.log_dir.clone(),
        problem,
        hint,
    }
}

/// Parses the id in the log marker. Unlike the snapshot marker, it has no further fields.
fn parse_log_marker(line: &str) -> Option<String> {
    (!line.contains(' ')).then(|| line.to_owned())
}

fn parse_snapshot_marker(line: &str) -> Option<SnapshotMarker> {
    let mut fields = line.splitn(3, ' ');
    let name = fields.next()?;
    let state = fields.next()?;
    let logs = fields.next()?;
    matches!(state, "joining" | "joined").then(|| SnapshotMarker {
        name: name.to_owned(),
        joining: state == "joining",
        logs: logs.to_owned(),
    })
}

/// Returns the path and the line of the snapshot marker.
fn snapshot_marker_file(layout: &Layout, name: &str, joining: bool) -> (PathBuf, String) {
    let state = if joining { "joining" } else { "joined" };
    let line = format!("{name} {state} {}", shown(&layout.logs()));
    (layout.snapshots().join(SNAPSHOTS), line)
}

fn write(disk: &Disk, (path, line): (PathBuf, String)) -> Result<(), StorageError> {
    // Do not reuse a leftover temporary file: if its flush failed, a later flush would not help.
    disk.remove(&temporary(&path))?;
    disk.write_files(&[(path, with_checksum(&line).into_bytes())])
}

/// Formats a path for a marker: absolute and on a single line.
fn shown(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    absolute.to_string_lossy().replace(['\n', '\r'], "?")
}

fn random_name(layout: &Layout) -> Result<String, StorageError> {
    in_memory!(|_| Ok("0".to_owned()));
    let mut bytes = [0; 16];
    let dir = layout.snapshots();
    let failed = StorageError::io("generate an id for", &dir);
    getrandom::fill(&mut bytes).map_err(|error| failed(error.into()))?;
    Ok(format!("{:032x}", u128::from_be_bytes(bytes)))
}
