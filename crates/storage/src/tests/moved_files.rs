//! Tests of files and directories that are moved, removed, replaced or overwritten while a server
//! runs. The server must not report a save that recovery would not find.

use super::*;
use crate::directory::layout::file_name;
use crate::disk::{files, identity};
use keepright_platform::fs::FileExt;
use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// A running log writer that has reported two saves.
struct Running {
    script: Script,
    writer: LogWriter<Numbers>,
    events: Receiver<LogEvent>,
}

impl Running {
    fn on(layout: &Layout) -> Self {
        let (report, events) = channel();
        let opened = open(layout).unwrap();
        let writer = LogWriter::spawn(opened, move |event| {
            let _ = report.send(event);
        });
        let script = Script::new();
        let writer = writer.unwrap();
        let mut running = Self {
            script,
            writer,
            events,
        };
        for op in [Op::Append(2), Op::Append(1)] {
            assert_matches!(running.save(op), LogEvent::Saved(1));
        }
        running
    }

    fn save(&mut self, op: Op) -> LogEvent {
        let save = self.script.step(op);
        self.writer.save(save);
        self.events.recv().unwrap()
    }

    /// Shuts the log writer down cleanly.
    fn stop(&mut self) {
        self.writer = LogWriter::in_memory(Arc::default(), drop).unwrap();
    }

    /// Returns whether recovery would find all saves.
    fn is_on_disk(&self, layout: &Layout) -> bool {
        let found = crate::recovery::examine_complete(layout, &Plain);
        found.is_ok_and(|it| is_found(&it.storage, &self.script.storage))
    }
}

/// A change to the directories of the running server.
type Change = fn(&Layout);

#[test]
fn no_save_is_reported_after_the_directory_was_moved() {
    let changes: [(&str, Change); 3] = [
        ("moved", |layout| {
            fs::rename(layout.logs(), layout.log_dir.join("elsewhere")).unwrap();
        }),
        ("replaced by an empty one", |layout| {
            fs::rename(layout.logs(), layout.log_dir.join("elsewhere")).unwrap();
            fs::create_dir(layout.logs()).unwrap();
        }),
        ("removed and recreated", |layout| {
            fs::remove_dir_all(layout.logs()).unwrap();
            fs::create_dir(layout.logs()).unwrap();
        }),
    ];
    for (name, change) in changes {
        // These operations append to the open log, start a new file, and write an epoch.
        for first in [Op::Append(1), Op::Compact(2, 0), Op::AcceptEpoch] {
            let dir = scratch();
            let layout = Layout {
                log_dir: dir.path().join("data"),
                ..layout(&dir)
            };
            let mut running = Running::on(&layout);
            change(&layout);
            let mut reported = vec![running.save(first)];
            if matches!(reported[0], LogEvent::Saved(_)) {
                // That save wrote nothing, but the next one does.
                reported.push(running.save(Op::Append(1)));
            }
            let failed = reported.pop().unwrap();
            let LogEvent::Failed(StorageError::Moved { path }) = failed else {
                panic!("{name}, {first:?}: {failed:?}");
            };
            assert!(path.starts_with(&layout.data_dir), "{}", path.display());
        }
    }
}

/// The paths and the contents of files.
type Contents = Vec<(PathBuf, Vec<u8>)>;

fn contents(layout: &Layout) -> Contents {
    let dirs = layout.dirs();
    let paths = dirs.iter().flat_map(|dir| files::list(dir).unwrap());
    // The snapshot thread may rename a file meanwhile.
    let read = |path: PathBuf| fs::read(&path).ok().map(|bytes| (path, bytes));
    let mut found = Vec::from_iter(paths.filter_map(read));
    // A change of the metadata comes last, so the server detects it even if this thread pauses.
    found.sort_by_key(|(path, _)| layout.metadata().contains(path));
    found
}

/// A command that deletes or overwrites files. It receives an earlier copy of them.
type Mistake = fn(&Contents);

fn logs(copy: &Contents) -> impl Iterator<Item = &(PathBuf, Vec<u8>)> {
    let is_log = |path: &Path| file_name(path).starts_with("log.");
    copy.iter().filter(move |(path, _)| is_log(path))
}

fn remove((path, _): &(PathBuf, Vec<u8>)) {
    fs::remove_file(path).unwrap();
}

fn empty((path, _): &(PathBuf, Vec<u8>)) {
    fs::write(path, "").unwrap();
}

fn copy_back((path, bytes): &(PathBuf, Vec<u8>)) {
    fs::write(path, bytes).unwrap();
}

/// Puts a new file in the place of the old one, as `tar` and `rsync` do.
fn replace((path, bytes): &(PathBuf, Vec<u8>)) {
    let new = path.with_file_name("new");
    fs::write(&new, bytes).unwrap();
    fs::rename(new, path).unwrap();
}

const MISTAKES_WITH_LOGS: [(&str, Mistake); 4] = [
    ("logs replaced", |copy| logs(copy).for_each(replace)),
    ("logs deleted", |copy| logs(copy).for_each(remove)),
    ("logs emptied", |copy| logs(copy).for_each(empty)),
    ("logs copied back", |copy| logs(copy).for_each(copy_back)),
];

const MISTAKES_WITH_ALL_FILES: [(&str, Mistake); 6] = [
    ("all replaced", |copy| copy.iter().for_each(replace)),
    ("metadata deleted", |copy| {
        let is_metadata = |(path, _): &&(PathBuf, _)| file_name(path).ends_with("meta");
        copy.iter().filter(is_metadata).for_each(remove);
    }),
    ("all deleted", |copy| copy.iter().for_each(remove)),
    ("all emptied", |copy| copy.iter().for_each(empty)),
    ("all copied back", |copy| copy.iter().for_each(copy_back)),
    // A preallocated log can have the length of its earlier copy.
    ("all copied back with the same length", |copy| {
        for (path, bytes) in copy {
            let mut bytes = bytes.clone();
            bytes.resize(path.metadata().unwrap().len() as usize, 0);
            fs::write(path, bytes).unwrap();
        }
    }),
];

/// Copies the files of a running server, saves `ops`, and makes the mistake. `then` continues, and
/// returns whether recovery would find all saves.
fn assert_rewritten(
    (name, mistake): (&str, Mistake),
    ops: &[Op],
    then: impl FnOnce(&Layout, &mut Running) -> bool,
) {
    let dir = scratch();
    let layout = layout(&dir);
    let mut running = Running::on(&layout);
    let copy = contents(&layout);
    for op in ops {
        assert_matches!(running.save(*op), LogEvent::Saved(1));
    }
    mistake(&copy);
    assert!(then(&layout, &mut running), "{name}");
}

#[test]
fn corrupt_files_are_written_again_before_a_save_is_reported() {
    let cases: [&[Op]; 4] = [
        &[Op::Append(1)],
        &[Op::Compact(2, 0), Op::Append(1)],
        &[Op::AcceptEpoch, Op::AdoptEpoch, Op::Append(1)],
        &[Op::TruncateAndAppend(1, 1)],
    ];
    std::thread::scope(|scope| {
        for mistake in MISTAKES_WITH_LOGS
            .into_iter()
            .chain(MISTAKES_WITH_ALL_FILES)
        {
            for ops in cases {
                scope.spawn(move || {
                    assert_rewritten(mistake, &[Op::Append(2)], |layout, running| {
                        for op in ops {
                            assert_matches!(running.save(*op), LogEvent::Saved(1), "{}", mistake.0);
                        }
                        running.is_on_disk(layout)
                    });
                });
            }
        }
    });
}

#[test]
fn corrupt_files_are_written_again_if_no_log_is_open() {
    // The transactions in the closed log follow the new snapshot.
    let ops = [Op::Append(2), Op::Compact(2, 0), Op::AcceptEpoch];
    for mistake in MISTAKES_WITH_ALL_FILES {
        assert_rewritten(mistake, &ops, |layout, running| {
            assert_matches!(running.save(Op::Append(1)), LogEvent::Saved(1));
            running.is_on_disk(layout)
        });
    }
}

#[test]
fn corrupt_files_are_written_again_when_the_server_stops() {
    for mistake in MISTAKES_WITH_LOGS
        .into_iter()
        .chain(MISTAKES_WITH_ALL_FILES)
    {
        assert_rewritten(mistake, &[Op::Append(2)], |layout, running| {
            running.stop();
            running.is_on_disk(layout)
        });
    }
}

#[test]
fn idle_server_writes_corrupt_files_again() {
    let wait = |layout: &Layout, running: &mut Running| {
        (0..600).any(|_| {
            std::thread::sleep(Duration::from_millis(100));
            running.is_on_disk(layout)
        })
    };
    std::thread::scope(|scope| {
        for mistake in MISTAKES_WITH_LOGS
            .into_iter()
            .chain(MISTAKES_WITH_ALL_FILES)
        {
            scope.spawn(move || assert_rewritten(mistake, &[Op::Append(2)], wait));
        }
    });
}

#[test]
fn flipped_bit_in_the_metadata_leaves_the_other_files_in_place() {
    for index in 0..2 {
        let dir = scratch();
        let layout = layout(&dir);
        let mut running = Running::on(&layout);
        assert_matches!(running.save(Op::Compact(2, 0)), LogEvent::Saved(1));
        let path = &layout.metadata()[index];
        let file = fs::File::options().write(true).open(path).unwrap();
        file.write_all_at(b"?", 60).unwrap();
        for op in [Op::Append(1), Op::AcceptEpoch] {
            assert_matches!(running.save(op), LogEvent::Saved(1));
        }
        running.stop();
        assert!(running.is_on_disk(&layout));
        assert_eq!(layout.list_snapshots().unwrap().len(), 2);
    }
}

#[test]
fn server_fails_if_it_stops_without_its_directory() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut running = Running::on(&layout);
    fs::rename(layout.snapshots(), dir.path().join("elsewhere")).unwrap();
    running.stop();
    let last = running.events.try_recv();
    assert_matches!(last, Ok(LogEvent::Failed(StorageError::Moved { .. })));
}

#[test]
fn files_of_another_history_do_not_survive_a_rewrite() {
    // The other snapshot lies at or after the end of the running server's history.
    for count in [4, 9] {
        let other_dir = scratch();
        let other = layout(&other_dir);
        let mut running = Running::on(&other);
        running.script.txn += 100;
        for op in [Op::Append(9), Op::Compact(count, 0)] {
            assert_matches!(running.save(op), LogEvent::Saved(1));
        }
        running.stop();

        let dir = scratch();
        let layout = layout(&dir);
        let mut running = Running::on(&layout);
        for (path, bytes) in contents(&other) {
            let name = path.strip_prefix(other_dir.path()).unwrap();
            fs::write(dir.path().join(name), bytes).unwrap();
        }
        assert_matches!(running.save(Op::Append(1)), LogEvent::Saved(1));
        assert!(running.is_on_disk(&layout), "{count}");
    }
}

#[test]
fn truncated_transactions_do_not_return_with_an_earlier_copy() {
    let ops = [Op::AcceptEpoch, Op::AdoptEpoch, Op::TruncateAndAppend(2, 1)];
    for mistake in MISTAKES_WITH_ALL_FILES {
        assert_rewritten(mistake, &ops, |layout, running| {
            assert_matches!(running.save(Op::Append(1)), LogEvent::Saved(1));
            running.is_on_disk(layout)
        });
    }
}

#[test]
fn inaccessible_path_is_not_reported_as_moved() {
    let dir = scratch();
    let path = dir.path().join("file");
    let file = fs::File::create(&path).unwrap();
    let found = identity::ensure_same_file(&path.join("below"), &file);
    assert!(matches!(found, Err(StorageError::Io { .. })), "{found:?}");
}

#[test]
fn nothing_is_written_to_a_replaced_data_directory() {
    let dir = scratch();
    let layout = layout(&dir);
    let mut running = Running::on(&layout);
    fs::rename(layout.snapshots(), layout.data_dir.join("elsewhere")).unwrap();
    fs::create_dir(layout.snapshots()).unwrap();
    let mut failed = running.save(Op::Compact(2, 0));
    // No save depends on the snapshot, so the log writer may continue.
    if matches!(failed, LogEvent::Saved(1)) {
        failed = running.save(Op::AcceptEpoch);
    }
    assert_matches!(failed, LogEvent::Failed(StorageError::Moved { .. }));
    drop(running);
    let left: Vec<_> = fs::read_dir(layout.snapshots()).unwrap().collect();
    assert!(left.is_empty(), "{left:?}");
}

/// Waits until the scrubber reports a problem or none, as `is_expected` states. Returns the problem.
fn scrubbed(running: &Running, is_expected: bool) -> Option<String> {
    for _ in 0..3000 {
        let problem = running.writer.scrub_report().unwrap().corruption;
        if problem.is_some() == is_expected {
            return problem;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    panic!("the report stays {:?}", running.writer.scrub_report());
}

#[test]
fn idle_server_reports_a_directory_until_it_is_put_back() {
    let substitutes: [fn(&Path, &Path); 4] = [
        |_, _| {},
        |_, path| fs::write(path, "").unwrap(),
        |_, path| fs::create_dir(path).unwrap(),
        |original, path| {
            fs::create_dir(path).unwrap();
            for file in files::list(original).unwrap() {
                fs::copy(&file, path.join(file.file_name().unwrap())).unwrap();
            }
        },
    ];
    for substitute in substitutes {
        for index in 0..2 {
            let dir = scratch();
            let layout = layout(&dir);
            let mut running = Running::on(&layout);
            let path = &layout.dirs()[index];
            let original = dir.path().join("original");
            fs::rename(path, &original).unwrap();
            substitute(&original, path);
            let interval = Some(Duration::from_millis(1));
            let started = (running.writer).start_scrubber(u64::MAX, interval, Box::new(|| None));
            started.unwrap();
            let problem = scrubbed(&running, true).unwrap();
            assert!(problem.contains(path.to_str().unwrap()), "{problem}");

            if path.exists() {
                fs::rename(path, dir.path().join("substitute")).unwrap();
            }
            fs::rename(&original, path).unwrap();
            scrubbed(&running, false);
            assert_matches!(running.save(Op::Append(1)), LogEvent::Saved(1));
        }
    }
}

#[test]
fn scrubber_reports_repeated_errors_unless_the_process_is_overloaded() {
    use crate::scrub::{Scrubber, Shared};
    use keepright_platform::errors::OsError;
    use std::io::{Error, ErrorKind};

    let errors: [(fn() -> Error, bool); 4] = [
        (|| OsError::Device.into(), true),
        (|| ErrorKind::PermissionDenied.into(), true),
        (|| OsError::TooManyFiles.into(), false),
        (|| ErrorKind::OutOfMemory.into(), false),
    ];
    for (error, is_reported) in errors {
        let mut scrubber = Scrubber {
            bytes_per_second: std::num::NonZeroU64::MAX,
            interval: None,
            scan: Box::new(move |_| Err(StorageError::io("read", Path::new("log.1"))(error()))),
            tree: Box::new(|| None),
            is_urgent: Default::default(),
            wake_writer: Box::new(|| {}),
            has_failed: false,
        };
        let shared = Shared::default();
        for expected in [false, is_reported, is_reported] {
            scrubber.pass(&shared, &mut |_| true);
            assert_eq!(
                shared.report().corruption.is_some(),
                expected,
                "{}",
                error()
            );
        }
    }
}
