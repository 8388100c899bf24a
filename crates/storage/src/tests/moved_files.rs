//! Tests of files and directories that are moved, removed or replaced while a server runs. The
//! server must not report a save that recovery would not find.

use super::*;
use crate::disk::identity;
use std::assert_matches;
use std::fs;
use std::path::Path;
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
}

/// A change to the directories of the running server.
type Change = fn(&Layout);

#[test]
fn no_save_is_reported_after_the_log_was_moved() {
    let changes: [(&str, Change); 5] = [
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
        ("the files are replaced by those of a backup", |layout| {
            fs::remove_file(layout.list_logs().unwrap().pop().unwrap().1).unwrap();
            for path in layout.metadata() {
                fs::copy(&path, layout.incoming()).unwrap();
                fs::rename(layout.incoming(), path).unwrap();
            }
        }),
        ("only the log file is replaced", |layout| {
            let (_, file) = layout.list_logs().unwrap().pop().unwrap();
            let bytes = fs::read(&file).unwrap();
            fs::remove_file(&file).unwrap();
            fs::write(&file, bytes).unwrap();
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

#[test]
fn deleted_files_are_written_again_before_a_save_is_reported_or_the_server_stops() {
    let cases: [&[Op]; 5] = [
        &[],
        &[Op::Append(1)],
        &[Op::Compact(2, 0), Op::Append(1)],
        &[Op::AcceptEpoch, Op::AdoptEpoch, Op::Append(1)],
        &[Op::TruncateAndAppend(1, 1)],
    ];
    for ops in cases {
        for prefix in ["log.", ""] {
            let dir = scratch();
            let layout = layout(&dir);
            let mut running = Running::on(&layout);
            for path in layout
                .dirs()
                .iter()
                .flat_map(|dir| crate::disk::files::list(dir).unwrap())
            {
                if crate::directory::layout::file_name(&path).starts_with(prefix) {
                    fs::remove_file(path).unwrap();
                }
            }
            for op in ops {
                let event = running.save(*op);
                assert!(matches!(event, LogEvent::Saved(1)), "{ops:?}: {event:?}");
            }
            if ops.is_empty() {
                drop(running.writer);
            }
            let found = crate::recovery::examine_complete(&layout, &Plain).unwrap();
            assert!(is_found(&found.storage, &running.script.storage), "{ops:?}");
        }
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
    // No save depends on the snapshot, so the log writer continues.
    assert_matches!(running.save(Op::Compact(2, 0)), LogEvent::Saved(1));
    let failed = running.save(Op::AcceptEpoch);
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
            for file in crate::disk::files::list(original).unwrap() {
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
