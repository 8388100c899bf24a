//! Tests of the output and the exit codes of `keepright fsck` and `keepright dump`.
//!
//! Spec: `spec/server/storage.md`.

use super::run;
use keepright_data::znode::{SessionId, Tree, Txn, TxnBody};
use keepright_service::TreePayload;
use keepright_storage::{Compression, DataDir, Layout, LogEvent, LogWriter, Purge, ZooKeeperCodec};
use keepright_types::{Epoch, Zxid};
use keepright_zab::{Snapshot, Storage};
use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

fn set_root(data: &[u8], version: i32) -> Txn {
    Txn {
        session: SessionId(0x10),
        cxid: version,
        time: 1_700_000_000_123,
        body: TxnBody::SetData {
            path: "/".to_owned(),
            data: data.to_vec().into(),
            version,
        },
        digest: None,
    }
}

/// Creates a data directory with five transactions and a snapshot at the third. Returns it with the
/// paths of the snapshot and the last log.
fn directory() -> (TempDir, PathBuf, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let layout = Layout {
        data_dir: dir.path().to_owned(),
        log_dir: dir.path().to_owned(),
        retain: 3,
        purge: Purge::WithSnapshots,
        history: Default::default(),
        compression: Compression::Gzip,
    };
    let opened = DataDir::open(layout, ZooKeeperCodec::default()).unwrap();
    let mut storage = opened.storage().clone();
    let (report, events) = std::sync::mpsc::channel();
    let writer = LogWriter::spawn(opened, move |event| report.send(event).unwrap()).unwrap();
    let save = |storage: &Storage<TreePayload>| {
        writer.save(storage.clone());
        assert_matches!(events.recv(), Ok(LogEvent::Saved(1)));
    };
    storage.accepted_epoch = Epoch(1);
    storage.current_epoch = Epoch(1);
    let mut tree = Tree::default();
    let zxid = |counter| Zxid::new(Epoch(1), counter);
    let session = TxnBody::CreateSession { timeout_ms: 4000 };
    let session = Txn {
        body: session,
        ..set_root(b"", 0)
    };
    let txns = [
        session,
        set_root(b"one", 1),
        set_root(&[0xff, 0], 2),
        set_root(b"three", 3),
        set_root(b"four", 4),
    ];
    for (counter, txn) in (1..).zip(txns) {
        tree.apply(zxid(counter), &txn);
        storage.history.append(zxid(counter), txn.into());
        save(&storage);
        if counter == 3 {
            let zxid = zxid(3);
            let state = tree.clone();
            let last = storage.history.last_zxid();
            storage.history.compact(Snapshot { zxid, state }, 0, last);
            save(&storage);
        }
    }
    drop(writer);
    // A process that another test is starting holds a copy of the lock for a moment.
    let lock = fs::File::open(dir.path().join("keepright.lock")).unwrap();
    lock.lock().unwrap();
    lock.unlock().unwrap();
    let version = dir.path().join("version-2");
    let snapshot = version.join("snapshot.100000003.gz");
    let log = version.join("log.100000004");
    assert!(snapshot.is_file() && log.is_file());
    (dir, snapshot, log)
}

fn on(what: &str, dir: &Path) -> (String, String, i32) {
    run(&[what, dir.to_str().unwrap()], "")
}

fn flip(file: &Path, at: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[at] ^= 4;
    fs::write(file, bytes).unwrap();
}

#[test]
fn fsck_accepts_a_valid_directory_and_changes_nothing() {
    let (dir, ..) = directory();
    let list = || {
        let entries = fs::read_dir(dir.path().join("version-2")).unwrap();
        let mut files: Vec<_> = entries
            .map(|entry| entry.unwrap().path())
            .map(|path| (path.clone(), fs::read(path).unwrap()))
            .collect();
        files.sort();
        files
    };
    let before = list();
    let (out, _, code) = on("fsck", dir.path());
    assert_eq!(code, 0, "{out}");
    assert!(out.contains("snapshot.100000003.gz: valid, 4 znodes, 1 sessions"));
    assert!(out.contains("log.100000004: valid, 2 transactions, 0x100000004 to 0x100000005"));
    assert!(out.contains("acceptedEpoch: valid, epoch 1"));
    assert!(out.contains("a server can start from this directory: history up to zxid 0x100000005"));
    assert_eq!(list(), before);
    // The path of the version-2 subdirectory is accepted too.
    assert_eq!(on("fsck", &dir.path().join("version-2")).0, out);
}

#[test]
fn fsck_reports_every_corrupt_file_with_offset_and_fix() {
    let (dir, snapshot, log) = directory();
    flip(&log, 40);
    flip(&snapshot, 30);
    flip(&dir.path().join("version-2/currentEpoch"), 0);
    fs::write(dir.path().join("version-2/log.9.tmp"), "x").unwrap();
    let (out, _, code) = on("fsck", dir.path());
    assert_eq!(code, 1, "{out}");
    let log = log.display();
    assert!(out.contains(&format!(
        "{log}: CORRUPT at offset 16: the checksum does not match"
    )));
    assert!(out.contains("transactions are missing: zxid 0x100000004."));
    assert!(out.contains(&format!("{}: CORRUPT: ", snapshot.display())));
    assert!(out.contains("currentEpoch: CORRUPT: "));
    assert!(out.contains("log.9.tmp: was left by an interrupted write"));
    assert!(out.contains("A SERVER CANNOT START FROM THIS DIRECTORY ALONE: "));
    assert_eq!(out.matches("to repair: ").count(), 3);
}

#[test]
fn fsck_tolerates_an_interrupted_write_and_reports_a_running_server() {
    let (dir, _, log) = directory();
    let mut bytes = fs::read(&log).unwrap();
    bytes.truncate(records_end(&log));
    // Simulate a last record that was never durable.
    fs::write(&log, [&bytes[..], &bytes[16..40]].concat()).unwrap();
    let lock = fs::File::open(dir.path().join("keepright.lock")).unwrap();
    lock.try_lock().unwrap();
    let (out, _, code) = on("fsck", dir.path());
    assert_eq!(code, 0, "{out}");
    assert!(out.contains("left by an interrupted write; the next startup drops it"));
    assert!(out.contains("history up to zxid 0x100000005"));
    assert!(out.contains("a server is using this directory"));
}

#[test]
fn a_directory_that_cannot_be_examined_is_exit_code_2() {
    let (_, error, code) = on("fsck", Path::new("/nonexistent"));
    assert_eq!(code, 2);
    assert!(
        error.contains("/nonexistent does not exist; specify the dataDir"),
        "{error}"
    );
    assert_eq!(on("dump", Path::new("/nonexistent")).2, 2);
    assert_eq!(run(&["dump", "/tmp", "--from", "x"], "").2, 64);
}

#[test]
fn dump_shows_the_snapshot_and_the_log_as_text() {
    let (dir, ..) = directory();
    let (out, _, code) = on("dump", dir.path());
    assert_eq!(code, 0);
    assert!(
        out.contains("\nsession session=0x10 timeout_ms=4000\n"),
        "{out}"
    );
    let root = out.lines().find(|line| line.starts_with("\"/\" ")).unwrap();
    assert!(root.contains("data_base64=\"/wA=\""), "{root}");
    assert!(root.contains("acl=world:anyone:cdrwa"), "{root}");
    assert!(root.contains("mtime=2023-11-14T22:13:20.123Z"), "{root}");
    let last = out.lines().last().unwrap();
    assert_eq!(
        last,
        "0x100000005 2023-11-14T22:13:20.123Z SetData \"/\" cxid=4 data=\"four\" offset=79 session=0x10 \
         version=4"
    );
}

#[test]
fn dump_selects_by_zxid_and_prints_json() {
    let (dir, ..) = directory();
    let dir = dir.path().to_str().unwrap();
    let bounds = ["--from", "0x100000005", "--to", "100000005"];
    let arguments = [&["dump", dir, "--json", "--only", "log"], &bounds[..]].concat();
    let (out, _, code) = run(&arguments, "");
    assert_eq!(code, 0);
    let lines: Vec<serde_json::Value> = out
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .filter(|line: &serde_json::Value| line["kind"] == "txn")
        .collect();
    assert_eq!(lines.len(), 1);
    assert_eq!(lines[0]["zxid"], "0x100000005");
    assert_eq!(lines[0]["type"], "SetData");
    assert_eq!(lines[0]["data"], "four");
    let (out, ..) = run(&["dump", dir, "--json", "--only", "snapshot"], "");
    assert!(out.lines().all(|line| !line.contains("\"txn\"")));
    assert_eq!(out.matches("\"kind\":\"znode\"").count(), 4);
}

#[test]
fn dump_prints_the_records_before_a_corruption_and_fails() {
    let (dir, snapshot, log) = directory();
    flip(&log, records_end(&log) - 4);
    let (out, error, code) = on("dump", dir.path());
    assert_eq!(code, 1);
    assert!(out.lines().last().unwrap().starts_with("0x100000004 "));
    assert!(error.contains("is corrupt at offset 79"), "{error}");
    flip(&snapshot, 40);
    let (out, ..) = on("dump", dir.path());
    assert!(out.starts_with("snapshot 0x0 "), "{out}");
}

/// Returns the offset at which the final zeros of a log start.
fn records_end(log: &Path) -> usize {
    1 + fs::read(log)
        .unwrap()
        .iter()
        .rposition(|it| *it != 0)
        .unwrap()
}
