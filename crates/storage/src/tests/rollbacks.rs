//! Tests of a directory that ZooKeeper has used after keepright.

use crate::{DataDir, Layout, ZooKeeperCodec};
use keepright_data::members::Members;
use keepright_data::znode::{SessionId, Txn, TxnBody};
use keepright_service::{TreePayload, reconfig};
use keepright_types::{Epoch, EpochId, ServerId, Zxid};
use keepright_zab::{DiskState, EpochRecord, Lineage, Storage};
use std::fs;
use std::sync::Arc;

fn open(layout: &Layout) -> DataDir<TreePayload, ZooKeeperCodec> {
    DataDir::open(layout.clone(), ZooKeeperCodec::default()).unwrap()
}

/// Writes a reconfiguration in epoch 1, and a promise for epoch 2.
fn write(layout: &Layout) -> Storage<TreePayload> {
    let mut dir = open(layout);
    let mut storage = dir.storage().clone();
    storage.accepted_epoch = Epoch(2);
    storage.current_epoch = Epoch(1);
    storage.disk_state = DiskState::Wiped;
    storage.lineage = Lineage::new_ensemble(EpochRecord {
        epoch: Epoch(1),
        id: EpochId {
            leader: ServerId(1),
            incarnation: 7,
        },
        after: Zxid::ZERO,
    });
    let members = Members::parse("server.1=a:1:2;3\nserver.2=b:1:2;3").unwrap();
    let data = members
        .proposed_at(Zxid::new(Epoch(1), 1))
        .to_string()
        .into_bytes()
        .into();
    for (counter, body) in (1..).zip([
        TxnBody::Reconfigure { data },
        TxnBody::Activate,
        TxnBody::Noop,
    ]) {
        let txn = Txn {
            session: SessionId::default(),
            cxid: 0,
            time: 0,
            body,
            digest: None,
        };
        storage
            .history
            .append(Zxid::new(Epoch(1), counter), Arc::new(txn));
    }
    dir.store.apply(storage.clone()).unwrap();
    dir.store.flush().unwrap();
    dir.store.finish().unwrap();
    storage
}

#[test]
fn later_epoch_of_zookeeper_outranks_the_metadata_and_the_membership() {
    // ZooKeeper does not rewrite the accepted epoch if it adopts the one that was promised.
    for epoch in [2, 3] {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::new(dir.path(), dir.path());
        let old = write(&layout);
        fs::write(layout.current_epoch(), epoch.to_string()).unwrap();
        if Epoch(epoch) > old.accepted_epoch {
            fs::write(layout.accepted_epoch(), epoch.to_string()).unwrap();
        }
        for _restart in 0..2 {
            let found = open(&layout).storage().clone();
            assert_eq!(found.current_epoch, Epoch(epoch));
            assert_eq!(found.disk_state, DiskState::Intact);
            assert_eq!(
                found.lineage,
                Lineage::default().with_ensemble(old.lineage.ensemble())
            );
            assert_eq!(found.ensemble(), None);
            assert_eq!(found.history.last_zxid(), old.history.last_zxid());
            assert!(!found.history.is_reconfigured());
            let snapshot = found.history.snapshot();
            assert!(
                snapshot.zxid < old.history.last_zxid(),
                "the tail may be uncommitted"
            );
            assert!(
                reconfig::published(&snapshot.state)
                    .unwrap()
                    .starts_with(b"server.1")
            );
        }
    }
}

#[test]
fn epoch_file_that_has_only_lost_its_checksum_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let layout = Layout::new(dir.path(), dir.path());
    let old = write(&layout);
    fs::write(layout.current_epoch(), "1").unwrap();
    assert_eq!(*open(&layout).storage(), old);
}
