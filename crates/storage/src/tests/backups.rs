//! Tests that every kind of backup is complete or fails.

use super::zookeeper_files::{create, directory, log};
use super::*;
use crate::backup::{self, BackupError, RestorePoint};
use crate::directory::layout::file_name;
use crate::disk::files;
use keepright_data::jute;
use keepright_data::znode::Tree;
use std::assert_matches;

const LAST: u64 = 9;

/// Returns the directory of a busy server.
/// It has three snapshots and three logs, and each transaction creates one znode.
fn busy_server() -> (TempDir, Layout) {
    let (dir, layout) = directory(&[]);
    let mut tree = Tree::default();
    for first in [1, 4, 7] {
        let file = fs::File::create(layout.snapshot(tree.last_zxid())).unwrap();
        jute::write_snapshot(&tree, true, file).unwrap();
        let records = [first, first + 1, first + 2].map(|zxid| create(zxid, &format!("/{zxid}")));
        fs::write(layout.log(Zxid(first)), log(&records)).unwrap();
        for record in records {
            let (zxid, txn) = jute::decode_txn(&record).unwrap();
            tree.apply(zxid, &txn);
        }
    }
    edit(&layout, |it| {
        it.end = Zxid(LAST);
        it.end_file = "log.7".to_owned();
        it.is_open = true;
    });
    (dir, layout)
}

#[derive(Clone, Copy, Debug)]
enum Corruption {
    FlippedBit,
    ZeroedTail,
    Truncated,
    Removed,
}

impl Corruption {
    const ALL: [Self; 4] = [
        Self::FlippedBit,
        Self::ZeroedTail,
        Self::Truncated,
        Self::Removed,
    ];

    fn apply(self, layout: &Layout, name: &str) {
        let path = layout.snapshots().join(name);
        let mut bytes = fs::read(&path).unwrap();
        let middle = bytes.len() / 2;
        match self {
            Self::FlippedBit => bytes[middle] ^= 1,
            Self::ZeroedTail => bytes[middle..].fill(0),
            Self::Truncated => bytes.truncate(middle),
            Self::Removed => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, bytes).unwrap();
    }
}

/// Restores an archive, and returns the number of znodes that transactions have created.
fn restored(archive: &[u8], to: Option<Zxid>) -> Result<u64, BackupError> {
    let point = RestorePoint { to, epoch: None };
    let summary = backup::restore(&mut &*archive, Path::new("-"), &layout(&scratch()), point)?;
    Ok((summary.znodes - Tree::default().znode_count()) as u64)
}

#[test]
fn every_kind_of_backup_fails_if_the_latest_state_is_lost() {
    // A backup waits between its attempts, so the cases run concurrently.
    let check = |corruption: Corruption, names: &[&str]| {
        let (dir, layout) = busy_server();
        names
            .iter()
            .for_each(|name| corruption.apply(&layout, name));
        let file = dir.path().join("backup");
        let succeeded = [
            backup::backup(&layout, &file).is_ok() || file.exists(),
            backup::backup_to_stream(&layout, &mut io::sink()).is_ok(),
            backup::send(&layout, Zxid::ZERO, &mut io::sink()).is_ok(),
        ];
        assert_eq!(succeeded, [false; 3], "{corruption:?} {names:?}");
    };
    std::thread::scope(|scope| {
        for corruption in Corruption::ALL {
            scope.spawn(move || check(corruption, &["log.7"]));
            scope.spawn(move || check(corruption, &["snapshot.6", "log.4"]));
        }
    });
}

#[test]
fn backup_reports_only_the_states_that_it_can_restore() {
    for corruption in Corruption::ALL {
        for (name, first) in [
            ("snapshot.0", 3),
            ("log.1", 3),
            ("snapshot.3", 0),
            ("snapshot.6", 0),
        ] {
            let (_dir, layout) = busy_server();
            corruption.apply(&layout, name);
            let mut local = Vec::new();
            let range = backup::backup_to_stream(&layout, &mut local).unwrap();
            let mut sent = Vec::new();
            backup::send(&layout, Zxid::ZERO, &mut sent).unwrap();
            let received = backup::receive(&mut &*sent, Path::new("-"), scratch().path()).unwrap();
            for (archive, range) in [(local, range), (sent, received.range)] {
                assert_eq!(
                    (range.first.0, range.last.0),
                    (first, LAST),
                    "{corruption:?} {name}"
                );
                for to in first..=LAST {
                    assert_eq!(restored(&archive, Some(Zxid(to))).unwrap(), to);
                }
            }
        }
    }
}

/// A stream that calls a function before its first write.
struct Interrupted<F>(Option<F>, Vec<u8>);

impl<F: FnOnce()> Write for Interrupted<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(interrupt) = self.0.take() {
            interrupt();
        }
        self.1.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn corruption_during_the_copy_leaves_an_archive_that_cannot_be_restored() {
    for corruption in Corruption::ALL {
        for name in ["snapshot.6", "log.7"] {
            let (_dir, layout) = busy_server();
            let mut out = Interrupted(Some(|| corruption.apply(&layout, name)), Vec::new());
            assert!(
                backup::send(&layout, Zxid::ZERO, &mut out).is_err(),
                "{corruption:?} {name}"
            );
            assert!(restored(&out.1, None).is_err(), "{corruption:?} {name}");
        }
    }
}

#[test]
fn restore_rejects_a_valid_archive_with_other_data_than_was_backed_up() {
    let (_dir, layout) = busy_server();
    let mut local = Vec::new();
    backup::backup_to_stream(&layout, &mut local).unwrap();
    let mut sent = Vec::new();
    backup::send(&layout, Zxid::ZERO, &mut sent).unwrap();
    let dir = scratch();
    let mut downloaded = Vec::new();
    let received = backup::receive(&mut &*sent, Path::new("-"), dir.path());
    received.unwrap().write(&mut downloaded).unwrap();
    let same = [7, 8, 9].map(|zxid| create(zxid, &format!("/{zxid}")));
    let other = [7, 8, 9].map(|zxid| create(zxid, &format!("/other{zxid}")));
    for archive in [&local, &downloaded] {
        assert_eq!(
            restored(&with_last_log(archive, &same), None).unwrap(),
            LAST
        );
        for records in [&same[..2], &other] {
            let error = restored(&with_last_log(archive, records), None).unwrap_err();
            assert!(error.to_string().contains("manifest"), "{error}");
        }
    }
    let short = with_last_log(&sent, &same[..2]);
    assert!(backup::receive(&mut &*short, Path::new("-"), scratch().path()).is_err());
}

/// Returns a copy of a backup of [`busy_server`] in which the last log has other records.
fn with_last_log(archive: &[u8], records: &[Vec<u8>]) -> Vec<u8> {
    let dir = scratch();
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(archive));
    archive.unpack(&dir).unwrap();
    fs::write(dir.path().join("version-2/log.7"), log(records)).unwrap();
    let encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let mut copy = tar::Builder::new(encoder);
    copy.append_dir_all(".", &dir).unwrap();
    copy.into_inner().unwrap().finish().unwrap()
}

#[test]
fn only_a_running_server_omits_transactions_that_are_not_known_to_be_committed() {
    for (is_running, committed, last) in [(true, 8, 8), (true, 9, 9), (false, 8, 9), (true, 0, 9)] {
        let (dir, layout) = busy_server();
        edit(&layout, |it| it.committed = Zxid(committed));
        let _locks = is_running.then(|| layout.lock().unwrap());
        let mut sent = Vec::new();
        backup::send(&layout, Zxid::ZERO, &mut sent).unwrap();
        let download = scratch();
        let received = backup::receive(&mut &sent[..], dir.path(), download.path()).unwrap();
        assert_eq!(received.range.is_committed, committed == last);
        let mut archive = Vec::new();
        received.write(&mut archive).unwrap();
        let target = dir.path().join("restored");
        let restored = backup::restore(
            &mut &archive[..],
            dir.path(),
            &Layout::new(&target, &target),
            RestorePoint::default(),
        );
        assert_eq!(restored.unwrap().last, Zxid(last));
    }
}

#[test]
fn server_does_not_send_a_backup_that_ends_before_a_known_commit() {
    let (_dir, layout) = busy_server();
    let send = |zxid| backup::send(&layout, Zxid(zxid), &mut io::sink());
    assert!(send(LAST).is_ok());
    assert_matches!(send(LAST + 1), Err(BackupError::Stale(_)));
}

/// Returns a plain archive of the files of [`busy_server`]. `change` can edit the header of each
/// one, and returns its name.
fn archive_with(change: impl Fn(&str, &mut tar::Header) -> String) -> Vec<u8> {
    let (_dir, layout) = busy_server();
    let mut archive = tar::Builder::new(Vec::new());
    let mut paths = files::list(&layout.snapshots()).unwrap();
    paths.sort();
    for path in paths {
        let bytes = fs::read(&path).unwrap();
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        let name = change(&file_name(&path), &mut header);
        archive.append_data(&mut header, name, &bytes[..]).unwrap();
    }
    archive.into_inner().unwrap()
}

#[test]
fn restore_fails_for_each_entry_with_data_that_it_cannot_read() {
    let with_kind = |kind| {
        archive_with(|name, header| {
            if name == "log.7" {
                header.set_entry_type(kind);
            }
            name.to_owned()
        })
    };
    let without_logs = |name: &str, _: &mut _| name.replace("log.", "other.");
    for (archive, problem) in [
        (with_kind(tar::EntryType::Link), "hard link"),
        (with_kind(tar::EntryType::Symlink), "--dereference"),
        (
            archive_with(|it, _| it.replace("log.7", "log.7.gz")),
            "log.7.gz",
        ),
        (archive_with(without_logs), "--to 0x6"),
    ] {
        let error = restored(&archive, None).unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
    let snapshot = restored(&archive_with(without_logs), Some(Zxid(6)));
    assert_eq!(snapshot.unwrap(), 6);
}

#[test]
fn restore_fails_for_an_archive_that_is_cut_anywhere() {
    let archive = archive_with(|name, _| name.to_owned());
    assert_eq!(restored(&archive, None).unwrap(), LAST);
    for length in (0..archive.len() - 512).step_by(256) {
        assert!(restored(&archive[..length], None).is_err(), "{length}");
    }
}

#[test]
fn restore_reads_concatenated_archives_and_padded_gzip_members() {
    let part = |is_logs: bool| {
        let archive = archive_with(|name, _| {
            let is_kept = name.starts_with("log.") == is_logs;
            if is_kept { name } else { "keepright.lock" }.to_owned()
        });
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&archive).unwrap();
        [encoder.finish().unwrap(), vec![0; 100]].concat()
    };
    assert_eq!(
        restored(&[part(false), part(true)].concat(), None).unwrap(),
        LAST
    );
}
