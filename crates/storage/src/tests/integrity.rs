//! Tests that lost data is reported, that corrupt data never replaces an intact copy, and that
//! recovery needs few resources.

use super::zookeeper_files::{create, directory, log};
use super::*;
use crate::inspect::{FileState, fsck};
use crate::testing::{FileSystem, Log, Memory};
use keepright_data::jute;
use keepright_data::znode::Tree;

#[test]
fn lost_end_of_a_busy_log_is_reported_exactly() {
    let dir = scratch();
    let layout = layout(&dir);
    let (path, lengths) = one_log(&layout, 3);
    let bytes = fs::read(&path).unwrap();
    for cut in lengths[0].0 as usize..bytes.len() {
        let intact = lengths.iter().filter(|(end, _)| *end <= cut as u64).count();
        for zeros in [0, 4096] {
            fs::write(&path, [&bytes[..cut], &vec![0; zeros]].concat()).unwrap();
            let lost = (0x1_0000_0000 + intact as u64, 0x1_0000_0003);
            assert_eq!(gaps(open(&layout).err()), [lost], "{cut}");
        }
    }
}

#[test]
fn recovery_does_not_change_a_log_that_has_another_link() {
    let dir = scratch();
    let layout = layout(&dir);
    let (path, _) = one_log(&layout, 3);
    let records = fs::read(&path).unwrap();
    let torn = [&records[..], &[0, 0, 0, 0, 7]].concat();
    fs::write(&path, &torn).unwrap();
    let link = dir.path().join("link");
    fs::hard_link(&path, &link).unwrap();
    open(&layout).unwrap();
    assert_eq!(fs::read(link).unwrap(), torn);
    assert_eq!(fs::read(path).unwrap(), records);
}

/// Writes five snapshots and logs without purging. Returns all transactions.
fn five_snapshots(layout: &Layout) -> Vec<(Zxid, u64)> {
    let layout = Layout {
        purge: Purge::Never,
        ..layout.clone()
    };
    let saves = script(&[Op::Append(9), Op::Compact(9, 0)].repeat(5));
    assert_eq!(write(&mut open(&layout).unwrap().store, &saves, 1), 10);
    all(&saves[9].history)
}

#[test]
fn recovery_purges_a_full_disk_unless_purging_is_disabled() {
    for (purge, snapshots) in [(Purge::WithSnapshots, 3), (Purge::Never, 6)] {
        let root = Path::new("/data");
        let layout = Layout {
            purge,
            ..Layout::new(root, root)
        };
        let mut files = FileSystem::default();
        files.add_dir(root);
        Memory::run(files, None, || {
            let written = five_snapshots(&layout);
            Memory::fill(0);
            let found = open(&layout).ok().map(|dir| all(&dir.storage().history));
            assert_eq!(found, Some(written));
            assert_eq!(layout.list_snapshots().unwrap().len(), snapshots);
        });
    }
}

#[test]
fn purge_keeps_the_newest_intact_snapshot() {
    let dir = scratch();
    let layout = Layout {
        purge: Purge::Every(std::time::Duration::MAX),
        ..layout(&dir)
    };
    let written = five_snapshots(&layout);
    for (_, path) in &layout.list_snapshots().unwrap()[3..] {
        fs::write(path, "corrupt").unwrap();
    }
    drop(LogWriter::spawn(open(&layout).unwrap(), drop).unwrap());
    assert_eq!(all(&open(&layout).unwrap().storage().history), written);
    assert_eq!(layout.list_snapshots().unwrap().len(), 4);
}

#[test]
fn corrupt_replacement_removes_no_file() {
    let dir = scratch();
    let layout = layout(&dir);
    let (log, _) = one_log(&layout, 3);
    fs::write(layout.incoming(), "corrupt").unwrap();
    commit_replacement(&layout, "snapshot.200000001");
    assert!(matches!(
        open(&layout),
        Err(StorageError::NoSnapshot { .. })
    ));
    assert!(log.exists());
}

#[test]
fn recovery_rebuilds_a_snapshot_that_was_not_written() {
    let dir = scratch();
    let layout = layout(&dir);
    let open = || DataDir::open(layout.clone(), ZooKeeperCodec::default()).unwrap();
    let mut storage = open().storage().clone();
    let mut log = Log::new(open());
    let mut tree = Tree::default();
    for zxid in 1..=1210 {
        let (zxid, txn) = jute::decode_txn(&create(zxid, &format!("/{zxid}"))).unwrap();
        tree.apply(zxid, &txn);
        storage.history.append(zxid, Arc::new(txn));
        if zxid.0 % 300 == 0 {
            let state = tree.clone();
            storage.history.compact(Snapshot { zxid, state }, 500, zxid);
        }
        if zxid.0 % 10 == 0 {
            log.save([storage.clone().into()].into_iter()).unwrap();
        }
    }
    drop(log);
    let found = open();
    assert_eq!(found.storage().history.entries().len(), 510);
    assert!(found.storage().history == storage.history);
    drop(LogWriter::spawn(found, drop).unwrap());
    assert_eq!(open().loading().transactions, 10);
}

#[test]
fn fsck_blames_the_corrupt_file_and_agrees_with_recovery() {
    for name in ["log.1", "keepright.meta"] {
        let (_dir, layout) = directory(&[]);
        fs::write(
            layout.log(Zxid(1)),
            log(&[create(1, "/a"), create(2, "/b")]),
        )
        .unwrap();
        let open = || DataDir::open(layout.clone(), ZooKeeperCodec::default()).map(drop);
        open().unwrap();
        let path = layout.logs().join(name);
        let bytes = fs::read(&path).unwrap();
        fs::write(
            &path,
            &bytes[..bytes.iter().rposition(|it| *it != 0).unwrap() - 2],
        )
        .unwrap();
        let report = fsck(&layout).unwrap();
        assert_eq!(
            report.start.err().map(|error| error.to_string()),
            open().err().map(|error| error.to_string())
        );
        let finding = report.findings.iter().find(|it| it.file == path).unwrap();
        assert!(matches!(finding.state, FileState::Corrupt { .. }), "{name}");
    }
}

#[test]
fn fsck_reports_data_beyond_the_size_limit_of_zookeeper() {
    for (bytes, is_too_long) in [(2_097_000, false), (2_097_151, true)] {
        let (_dir, layout) = directory(&[]);
        let record = create(1, &format!("/{}", "a".repeat(bytes - 1)));
        let (zxid, txn) = jute::decode_txn(&record).unwrap();
        let mut tree = Tree::default();
        tree.apply(zxid, &txn);
        fs::write(layout.log(zxid), log(&[record])).unwrap();
        let file = fs::File::create(layout.snapshot(zxid)).unwrap();
        jute::write_snapshot(&tree, true, file).unwrap();
        for finding in &fsck(&layout).unwrap().findings[..2] {
            let verdict = finding.zookeeper.as_ref().unwrap();
            assert_eq!(verdict.contains("jute.maxbuffer"), is_too_long, "{verdict}");
        }
    }
}
