//! Tests of starting a new ensemble from old data: `restore`.

use super::{layout, scratch};
use crate::backup::new_ensemble::{ForcedEnsemble, MAX_FIRST_EPOCH, default_epoch, derive};
use crate::backup::{BackupError, Restoration, RestorePoint, backup_to_stream, restore};
use crate::disk::Disk;
use crate::testing::{Fault, Faults, Plan};
use crate::{DataDir, ExaminedDir, Layout, StorageError, ZooKeeperCodec};
use keepright_data::znode::{Lifetime, SessionId, Tree, Txn, TxnBody, acl};
use keepright_service::TreePayload;
use keepright_service::sessions::secret::{self, Secret};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{DiskState, EpochRecord, Lineage, Storage};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const ME: ServerId = ServerId(1);

fn open(layout: &Layout) -> DataDir<TreePayload, ZooKeeperCodec> {
    DataDir::open(layout.clone(), ZooKeeperCodec::default()).unwrap()
}

/// Writes a history with a secret, a membership, a persistent znode, and a session with a lock.
fn fill(layout: &Layout) -> Storage<TreePayload> {
    let create = |path: &str, lifetime| TxnBody::Create {
        path: path.to_owned(),
        data: Default::default(),
        acl: acl::open_unsafe(),
        lifetime,
        parent_cversion: -1,
    };
    let mut tree = Tree::default();
    let config = keepright_service::Config::new(ME, 1, Duration::from_secs(1));
    let data = b"server.1=a:1:2\nserver.2=b:1:2\nversion=100000002"
        .as_slice()
        .into();
    let bodies = [
        secret::creation(&tree, &config.entropy).unwrap(),
        TxnBody::Reconfigure { data },
        TxnBody::Activate,
        TxnBody::CreateSession { timeout_ms: 4000 },
        create("/kept", Lifetime::Persistent),
        create("/lock", Lifetime::Ephemeral),
    ];
    let mut dir = open(layout);
    let mut storage = dir.storage().clone();
    let epoch = Epoch(1);
    for (counter, body) in (1..).zip(bodies) {
        let zxid = Zxid::new(epoch, counter);
        let mut txn = Txn {
            session: SessionId(7),
            cxid: 1,
            time: 1,
            body,
            digest: None,
        };
        assert!(tree.apply(zxid, &txn).outcome.is_ok());
        txn.digest = Some(tree.digest());
        storage.history.append(zxid, txn.into());
    }
    storage.lineage = Lineage::new_ensemble(EpochRecord {
        epoch,
        id: EpochId {
            leader: ME,
            incarnation: 9,
        },
        after: Zxid::ZERO,
    });
    (storage.accepted_epoch, storage.current_epoch) = (epoch, epoch);
    storage.disk_state = DiskState::Intact;
    dir.store.apply(storage.clone()).unwrap();
    dir.store.flush().unwrap();
    assert!(storage.has_membership());
    storage
}

fn assert_is_detached(new: &Storage<TreePayload>, old: &Storage<TreePayload>) {
    let tree = &new.history.snapshot().state;
    assert!(tree.contains("/kept") && !tree.contains("/lock"));
    assert!(tree.sessions().is_empty() && Secret::of(tree).is_none());
    assert!(!new.has_membership());
    assert_eq!(new.history.last_zxid(), Zxid::new(Epoch(100_001), 1));
    assert!(new.ensemble().is_some() && new.ensemble() != old.ensemble());
}

fn restored(archive: &[u8], start: RestorePoint) -> Result<Storage<TreePayload>, BackupError> {
    let dir = scratch();
    // The dataDir exists, as it does if it contains the myid file. The dataLogDir does not.
    std::fs::create_dir(layout(&dir).data_dir).unwrap();
    restore(&mut &*archive, Path::new("archive"), &layout(&dir), start)?;
    Ok(open(&layout(&dir)).storage().clone())
}

#[test]
fn servers_that_restore_one_backup_form_one_new_ensemble() {
    let dir = scratch();
    let mut archive = Vec::new();
    let old = fill(&layout(&dir));
    backup_to_stream(&layout(&dir), &mut archive).unwrap();
    let new = restored(&archive, RestorePoint::default()).unwrap();
    assert_is_detached(&new, &old);
    assert_eq!(restored(&archive, RestorePoint::default()).unwrap(), new);
    let earlier = Some(Zxid::new(Epoch(1), 4));
    for (to, epoch) in [(earlier, None), (None, Some(Epoch(2)))] {
        let other = restored(&archive, RestorePoint { to, epoch }).unwrap();
        assert_ne!(other.ensemble(), new.ensemble());
    }
}

#[test]
fn stream_of_a_directory_that_changed_cannot_be_restored() {
    /// A stream that changes an epoch file whenever it receives data.
    struct Changing(Vec<u8>, Layout);
    impl Write for Changing {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            std::fs::write(self.1.accepted_epoch(), "2")?;
            self.0.write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let dir = scratch();
    fill(&layout(&dir));
    let mut out = Changing(Vec::new(), layout(&dir));
    let result = backup_to_stream(&layout(&dir), &mut out);
    assert!(matches!(result, Err(BackupError::Stream(_))), "{result:?}");
    assert!(restored(&out.0, RestorePoint::default()).is_err());
}

#[test]
fn directory_without_data_is_neither_backed_up_nor_forced() {
    let new = scratch();
    let wiped = scratch();
    open(&layout(&new));
    fill(&layout(&wiped));
    layout(&wiped).move_aside().unwrap();
    for layout in [layout(&new), layout(&wiped)] {
        let result = backup_to_stream(&layout, &mut io::sink());
        assert!(matches!(result, Err(BackupError::NoData(_))), "{result:?}");
        let forced = ForcedEnsemble::prepare(layout, ZooKeeperCodec::default(), ME, None);
        assert!(matches!(forced, Err(BackupError::NoData(_))));
    }
}

#[test]
fn forcing_keeps_the_old_data_and_can_be_interrupted_at_any_call() {
    for call in 0.. {
        let dir = scratch();
        let layout = layout(&dir);
        let old = fill(&layout);
        let mut opened = open(&layout);
        let faults = Arc::new(Faults::new(dir.path(), Plan::Last(call, Fault::Fails)));
        let mut disk = Disk::default();
        disk.faults = Some(Arc::clone(&faults));
        opened.store.disk = disk;
        let result = ForcedEnsemble::of(opened, ME, None).unwrap().commit();
        let found = open(&layout).storage().clone();
        if result.is_ok() || found.history != old.history {
            assert_is_detached(&found, &old);
        } else {
            assert_eq!(found.ensemble(), old.ensemble(), "call {call}");
        }
        for dir in layout.dirs() {
            std::fs::remove_dir_all(&dir).unwrap();
            std::fs::rename(dir.with_file_name("version-2.aside-1"), dir).unwrap();
        }
        assert_eq!(*open(&layout).storage(), old, "call {call}");
        if !faults.is_hit() {
            return assert!(call > 10 && result.is_ok());
        }
    }
}

#[test]
fn restore_can_be_interrupted_at_any_call_and_repeated() {
    let source = scratch();
    let mut archive = Vec::new();
    let backed_up = fill(&layout(&source));
    backup_to_stream(&layout(&source), &mut archive).unwrap();
    let point = RestorePoint::default();
    let start = |layout: &Layout| {
        let examined = ExaminedDir::read(layout.clone(), ZooKeeperCodec::default())?;
        Ok::<_, StorageError>(examined.open()?.storage().clone())
    };
    for (has_data, from_itself) in [(true, false), (true, true), (false, false)] {
        let prepare = |layout: &Layout| {
            if from_itself {
                return Restoration::of_directory(&layout.data_dir, layout, point);
            }
            Restoration::of_archive(&mut &archive[..], Path::new("-"), layout, point)
        };
        for call in 0.. {
            let dir = scratch();
            let layout = layout(&dir);
            let old = has_data.then(|| fill(&layout));
            let old = old.unwrap_or_default().history;
            let mut restoration = prepare(&layout).unwrap();
            let faults = Arc::new(Faults::new(dir.path(), Plan::Last(call, Fault::Fails)));
            restoration.switch.disk.faults = Some(Arc::clone(&faults));
            let result = restoration.commit();
            match start(&layout) {
                Ok(found) if found.history == old && result.is_err() => {}
                // The source is gone, because the restore has completed.
                Ok(found) if from_itself => {
                    assert_is_detached(&found, &backed_up);
                    if faults.is_hit() {
                        continue;
                    }
                    break;
                }
                Ok(found) => assert_is_detached(&found, &backed_up),
                Err(StorageError::UnfinishedRestore { .. }) => {}
                Err(error) => panic!("call {call}: {error}"),
            }
            prepare(&layout).unwrap().commit().unwrap();
            assert_is_detached(&start(&layout).unwrap(), &backed_up);
            if has_data {
                for dir in layout.dirs() {
                    std::fs::remove_dir_all(&dir).unwrap();
                    std::fs::rename(dir.with_file_name("version-2.aside-1"), dir).unwrap();
                }
                assert_eq!(start(&layout).unwrap().history, old, "call {call}");
            }
            if !faults.is_hit() {
                assert!(call > 10 && result.is_ok());
                break;
            }
        }
    }
}

#[test]
fn first_epoch_keeps_zxids_positive() {
    let last = MAX_FIRST_EPOCH.0;
    assert_eq!(default_epoch(Epoch(last - 100)), Epoch(last - 50));
    let first = |accepted, requested: Option<u32>| {
        let old = Storage {
            accepted_epoch: Epoch(accepted),
            ..Storage::default()
        };
        let new = derive(&old, Zxid::ZERO, requested.map(Epoch), |_| EpochId::NONE);
        new.ok().map(|(storage, _)| storage.current_epoch.0)
    };
    assert_eq!(first(last - 1, None), Some(last));
    assert_eq!([first(last, None), first(u32::MAX, None)], [None, None]);
    assert_eq!([first(5, Some(5)), first(5, Some(last + 1))], [None, None]);
}
