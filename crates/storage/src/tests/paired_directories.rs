//! Tests that a server starts only on a `dataDir` and a `dataLogDir` that belong together, even
//! after they are moved.

use super::*;
use crate::directory::pairing;
use std::fs;
use tempfile::TempDir;

/// All transactions of a server.
type Content = Vec<(Zxid, u64)>;

/// Writes a history to these subdirectories of `dir`. Returns their layout and the transactions.
fn server(dir: &TempDir, data: &str, logs: &str) -> (Layout, Content) {
    let layout = at(dir, data, logs);
    let mut script = Script::new();
    let saves = [
        Op::AdoptEpoch,
        Op::Append(3),
        Op::Compact(2, 0),
        Op::Append(2),
    ];
    let saves = saves.map(|op| script.step(op));
    let mut opened = open(&layout).unwrap();
    assert_eq!(write(&mut opened.store, &saves, 1), saves.len());
    let content = all(&saves[3].history);
    (layout, content)
}

fn at(dir: &TempDir, data: &str, logs: &str) -> Layout {
    Layout {
        data_dir: dir.path().join(data),
        log_dir: dir.path().join(logs),
        ..layout(dir)
    }
}

/// Moves the files whose names have one of the prefixes `starts`.
fn move_files(from: &Path, to: &Path, starts: &[&str]) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if starts.iter().any(|start| name.starts_with(start)) {
            fs::rename(&path, to.join(name)).unwrap();
        }
    }
}

/// Asserts that recovery and `fsck` fail with the same error, which contains all of `text`.
fn rejected(layout: &Layout, text: &[&str]) {
    for dir in [layout.snapshots(), layout.logs()] {
        fs::create_dir_all(dir).unwrap();
    }
    let examine_error = pairing::examine(layout).unwrap_err().to_string();
    let error = match open(layout) {
        Err(error @ StorageError::DirectoryMismatch { .. }) => error.to_string(),
        other => panic!("{:?}", other.map(|found| all(&found.storage().history))),
    };
    assert_eq!(examine_error, error);
    for word in text {
        assert!(error.contains(word), "{word}: {error}");
    }
}

fn starts(layout: &Layout, content: &Content) {
    for time in ["first", "second"] {
        let found = open(layout).unwrap();
        assert_eq!(&all(&found.storage().history), content, "the {time} start");
    }
}

#[test]
fn mismatched_log_directory_is_rejected_with_a_hint() {
    let dir = scratch();
    let (layout, content) = server(&dir, "data", "data");
    rejected(
        &at(&dir, "data", "logs"),
        &[
            "dataDir contains logs",
            "move the files log.*",
            "dataLogDir",
        ],
    );
    starts(&layout, &content);

    let dir = scratch();
    let (layout, content) = server(&dir, "data", "logs");
    rejected(&at(&dir, "logs", "data"), &["swap dataDir and dataLogDir"]);
    let home = layout.logs().display().to_string();
    rejected(&at(&dir, "data", "data"), &["set dataLogDir", &home]);
    rejected(&at(&dir, "data", "others"), &["set dataLogDir", &home]);
    let (_, _) = server(&dir, "data2", "logs2");
    rejected(&at(&dir, "data", "logs2"), &["do not belong to", &home]);
    rejected(&at(&dir, "new", "logs2"), &["logs of another dataDir"]);
    starts(&layout, &content);

    fs::write(layout.snapshots().join("keepright.meta"), "torn").unwrap();
    rejected(&at(&dir, "data", "data"), &["set dataLogDir", "corrupt"]);
    rejected(&at(&dir, "data", "others"), &["set dataLogDir", "corrupt"]);
    starts(&layout, &content);
}

#[test]
fn directories_and_logs_can_be_moved_with_their_metadata() {
    let dir = scratch();
    let (layout, content) = server(&dir, "data", "logs");
    fs::create_dir(dir.path().join("disk")).unwrap();
    for name in ["data", "logs"] {
        let from = dir.path().join(name);
        fs::rename(from, dir.path().join("disk").join(name)).unwrap();
    }
    let moved = at(&dir, "disk/data", "disk/logs");
    starts(&moved, &content);
    // The next error mentions the new path.
    let home = moved.logs().display().to_string();
    rejected(&at(&dir, "disk/data", "others"), &[&home]);

    let single = at(&dir, "disk/data", "disk/data");
    move_files(
        &moved.logs(),
        &single.logs(),
        &["log.", "keepright.logmeta"],
    );
    starts(&single, &content);
    let split = at(&dir, "disk/data", "disk/more");
    move_files(&single.logs(), &split.logs(), &["log."]);
    rejected(&split, &["move the files log.* and keepright.logmeta"]);
    move_files(&single.logs(), &split.logs(), &["keepright.logmeta"]);
    starts(&split, &content);
    drop(layout);
}

#[test]
fn directory_without_metadata_is_checked_by_zookeepers_rule() {
    let dir = scratch();
    let (layout, content) = server(&dir, "data", "logs");
    let forget = || as_from_zookeeper(&layout);
    forget();
    rejected(&at(&dir, "logs", "data"), &["swap"]);
    starts(&layout, &content);
    // One log was left behind in dataDir.
    forget();
    fs::write(layout.snapshots().join("log.1"), b"").unwrap();
    rejected(&layout, &["dataDir contains logs"]);
}

#[test]
fn resynchronizing_requires_emptying_both_directories() {
    let dir = scratch();
    let (layout, _) = server(&dir, "data", "logs");
    fs::remove_dir_all(layout.snapshots()).unwrap();
    rejected(&layout, &["move", "logs", "as well"]);
    for (_, path) in layout.list_logs().unwrap() {
        fs::remove_file(path).unwrap();
    }
    // The remaining copy of the metadata proves that the server had transactions.
    assert!(matches!(
        open(&layout),
        Err(StorageError::Incomplete { .. })
    ));
    fs::remove_file(&layout.metadata()[0]).unwrap();
    starts(&layout, &Vec::new());
}

#[test]
fn must_exist_reports_each_missing_directory() {
    let dir = scratch();
    let layout = layout(&dir);
    for missing in [layout.logs(), layout.snapshots()] {
        let error = layout.must_exist().unwrap_err().to_string();
        assert!(
            error.contains(&missing.display().to_string()) && error.contains("datadir.autocreate"),
            "{error}"
        );
        fs::create_dir_all(missing).unwrap();
    }
    layout.must_exist().unwrap();
}
