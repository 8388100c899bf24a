//! Tests that logged digests reveal missing logs and logs from another ensemble.

use crate::inspect::fsck;
use crate::log::format::{Codec, HEADER, Mismatch, append_record};
use crate::{Compression, DataDir, Layout, Purge, StorageError, ZooKeeperCodec};
use keepright_data::jute;
use keepright_data::znode::{Lifetime, SessionId, Tree, Txn, TxnBody, acl};
use keepright_service::TreePayload;
use keepright_types::{Epoch, EpochId, Zxid};
use keepright_zab::{EpochRecord, Lineage};
use std::assert_matches;
use std::fs;
use std::path::Path;
use tempfile::TempDir;

fn layout(dir: &Path) -> Layout {
    Layout {
        data_dir: dir.to_owned(),
        log_dir: dir.to_owned(),
        retain: 3,
        purge: Purge::Never,
        history: Default::default(),
        compression: Compression::None,
    }
}

/// Creates a directory in ZooKeeper's format with three epochs, each with one log and three znodes.
/// `logged_digest` maps the correct digest to the one that is logged.
fn directory(logged_digest: impl Fn(Epoch, u64) -> Option<u64>) -> TempDir {
    directory_with("", |zxid, tree| logged_digest(zxid.epoch(), tree.digest()))
}

/// Like [`directory`], but the name of the second znode of each epoch ends with `suffix`.
fn directory_with(suffix: &str, logged_digest: impl Fn(Zxid, &Tree) -> Option<u64>) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let version = dir.path().join("version-2");
    fs::create_dir(&version).unwrap();
    let mut tree = Tree::default();
    let mut snapshot = Vec::new();
    jute::write_snapshot(&tree, true, &mut snapshot).unwrap();
    fs::write(version.join("snapshot.0"), snapshot).unwrap();
    for epoch in (1..=3).map(Epoch) {
        let mut log = HEADER.to_vec();
        for counter in 1..=3 {
            let zxid = Zxid::new(epoch, counter);
            let suffix = if counter == 2 { suffix } else { "" };
            let mut txn = Txn {
                session: SessionId(1),
                cxid: 1,
                time: 1,
                body: TxnBody::Create {
                    path: format!("/{epoch}-{counter}{suffix}"),
                    data: b"data".as_slice().into(),
                    acl: acl::open_unsafe(),
                    lifetime: Lifetime::Persistent,
                    parent_cversion: tree.next_parent_cversion("/").unwrap(),
                },
                digest: None,
            };
            assert!(tree.apply(zxid, &txn).outcome.is_ok());
            txn.digest = logged_digest(zxid, &tree);
            append_record(&mut log, |bytes| {
                bytes.extend(jute::encode_txn(zxid, &txn));
            });
        }
        fs::write(
            version.join(format!("log.{:x}", Zxid::new(epoch, 1).0)),
            log,
        )
        .unwrap();
    }
    dir
}

fn start(dir: &TempDir, digests: bool) -> Result<usize, StorageError> {
    let opened: DataDir<TreePayload, _> =
        DataDir::open(layout(dir.path()), ZooKeeperCodec { digests })?;
    Ok(opened.storage().history.entries().len())
}

#[test]
fn digests_reveal_a_missing_log_in_the_middle() {
    let dir = directory(|_, digest| Some(digest));
    assert!(fsck(&layout(dir.path())).unwrap().is_valid());
    fs::remove_file(dir.path().join("version-2/log.200000001")).unwrap();
    let report = fsck(&layout(dir.path())).unwrap();
    assert!(!report.is_valid());
    match start(&dir, true) {
        Err(StorageError::DigestMismatch { file, mismatch }) => {
            assert!(file.ends_with("log.300000001"), "{file:?}");
            assert_eq!(mismatch.zxid, Zxid::new(Epoch(3), 1));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(start(&dir, false).unwrap(), 6);
}

#[test]
fn missing_log_of_a_forgotten_epoch_is_a_gap_that_peers_can_fill() {
    let dir = directory(|_, digest| Some(digest));
    start(&dir, true).unwrap();
    crate::metadata::tests::edit(&layout(dir.path()), |it| {
        (it.accepted, it.current) = (Epoch(4), Epoch(4));
        it.lineage = Lineage::of(vec![EpochRecord {
            epoch: Epoch(4),
            id: EpochId::NONE,
            after: Zxid::new(Epoch(3), 3),
        }]);
    });
    fs::remove_file(dir.path().join("version-2/log.200000001")).unwrap();
    match start(&dir, true) {
        Err(StorageError::Incomplete { gaps, .. }) => {
            let gaps = Vec::from_iter(gaps.iter().map(|it| (it.after, it.through)));
            assert_eq!(gaps, [(Zxid::new(Epoch(1), 3), Zxid::new(Epoch(3), 1))]);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn wrong_digests_followed_by_correct_ones_are_accepted() {
    let dir = directory(|epoch, digest| Some(digest ^ u64::from(epoch == Epoch(2))));
    assert_eq!(start(&dir, true).unwrap(), 9);
}

#[test]
fn transactions_without_digests_are_not_checked() {
    let dir = directory(|epoch, digest| (epoch == Epoch(1)).then_some(digest));
    fs::remove_file(dir.path().join("version-2/log.200000001")).unwrap();
    assert_eq!(start(&dir, true).unwrap(), 6);
}

#[test]
fn all_wrong_digests_are_ignored_only_in_a_zookeeper_directory() {
    let dir = directory(|_, digest| Some(!digest));
    let codec = ZooKeeperCodec { digests: true };
    let mut opened: DataDir<TreePayload, _> = DataDir::open(layout(dir.path()), codec).unwrap();
    assert!(opened.warnings()[0].contains("ignoring the digests"));
    opened
        .set_disk_state(keepright_zab::DiskState::Wiped)
        .unwrap(); // The directory is no longer an import.
    drop(opened);
    assert_matches!(start(&dir, true), Err(StorageError::DigestMismatch { .. }));
}

#[test]
fn digests_in_any_character_set_are_accepted_and_reveal_a_missing_log() {
    // The last one stands for a character set that recovery does not know.
    for last in [0x7f, 0xff, 0xe9] {
        let write = || directory_with("éü日", |_, tree| Some(tree.digest_in_charset(last)));
        assert_eq!(start(&write(), true).unwrap(), 9);
        let dir = write();
        assert!(fsck(&layout(dir.path())).unwrap().is_valid());
        fs::remove_file(dir.path().join("version-2/log.200000001")).unwrap();
        let started = start(&dir, true);
        assert_matches!(started, Err(StorageError::DigestMismatch { .. }));
    }
}

#[test]
fn unknown_character_set_is_accepted_after_a_snapshot_at_the_end_of_an_epoch() {
    let write = || {
        let snapshot = std::cell::RefCell::new(Vec::new());
        let dir = directory_with("éü日", |zxid, tree| {
            if zxid == Zxid::new(Epoch(1), 3) {
                jute::write_snapshot(tree, false, &mut *snapshot.borrow_mut()).unwrap();
            }
            Some(tree.digest_in_charset(0xe9))
        });
        let file = dir.path().join("version-2/snapshot.100000003");
        fs::write(file, snapshot.take()).unwrap();
        dir
    };
    start(&write(), true).unwrap();
    let dir = write();
    fs::remove_file(dir.path().join("version-2/log.200000001")).unwrap();
    let started = start(&dir, true);
    assert_matches!(started, Err(StorageError::DigestMismatch { .. }));
}

#[test]
fn leaders_may_have_different_locales() {
    let dir = directory_with("é", |zxid, tree| match zxid.epoch() {
        Epoch(3) => Some(tree.digest_in_charset(0x7f)),
        _ => Some(tree.digest()),
    });
    assert_eq!(start(&dir, true).unwrap(), 9);
}

#[test]
fn wrong_digests_of_zookeeper_are_accepted_only_where_nothing_can_be_missing() {
    for counter in 1..=3 {
        let first = Zxid::new(Epoch(3), counter);
        let dir = directory_with("", |zxid, tree| {
            Some(tree.digest() + u64::from(zxid >= first))
        });
        assert_eq!(start(&dir, true).is_ok(), counter > 1);
    }
}

#[test]
fn wrong_digest_is_not_explained_in_a_new_file_or_if_keepright_has_computed_it() {
    let mismatch = Mismatch {
        zxid: Zxid(2),
        written: 1,
        found: 2,
        some_agree: true,
        last_written: 1,
        may_lack_epoch: false,
    };
    let codec = ZooKeeperCodec::default();
    let mut tree = Tree::default();
    assert!(codec.explains(&tree, &mismatch, false, false));
    assert!(!codec.explains(&tree, &mismatch, true, true));
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: keepright_service::sessions::secret::creation(&tree, &[7; 32]).unwrap(),
        digest: None,
    };
    tree.apply(Zxid(1), &txn).outcome.unwrap();
    assert!(!codec.explains(&tree, &mismatch, false, false));
    assert!(codec.explains(&tree, &mismatch, false, true));
}
