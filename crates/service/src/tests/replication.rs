//! Tests of the service on top of a stub replication layer.

use super::*;
use keepright_data::znode::{Node, TreeBuilder, TxnBody};
use keepright_zab::Snapshot;
use std::sync::Arc;

/// A replication layer that records the snapshots it gets. It reports three synchronized servers.
pub(super) struct StubReplication {
    leader: ServerId,
    epoch: Epoch,
    pub(super) history: History<TreePayload>,
    pub(super) committed: Zxid,
    snapshots: Vec<Zxid>,
}

impl StubReplication {
    pub(super) fn new(leader: u64, epoch: u32) -> Self {
        Self {
            leader: ServerId(leader),
            epoch: Epoch(epoch),
            history: History::default(),
            committed: Zxid::ZERO,
            snapshots: Vec::new(),
        }
    }

    /// Appends and commits a transaction.
    fn append(&mut self, body: TxnBody) {
        let last = self.history.last_zxid().0.max(Zxid::new(self.epoch, 0).0);
        let txn = Txn {
            session: SessionId(0),
            cxid: 0,
            time: 0,
            body,
            digest: None,
        };
        self.history.append(Zxid(last + 1), Arc::new(txn));
        self.committed = self.history.last_zxid();
    }
}

impl crate::replication::Replication for StubReplication {
    fn committed(&self) -> Zxid {
        self.committed
    }

    fn leader(&self) -> Option<ServerId> {
        Some(self.leader)
    }

    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn history(&self) -> &History<TreePayload> {
        &self.history
    }

    fn next_zxid(&self) -> Option<Zxid> {
        None
    }

    fn ensemble(&self) -> EnsembleStatus {
        EnsembleStatus {
            members: Default::default(),
            unlisted: None,
            is_changing: false,
            catching_up: Default::default(),
            too_small: Default::default(),
            synchronized: [1, 2, 3].map(ServerId).into_iter().collect(),
        }
    }

    fn propose(&mut self, _: Vec<Arc<Txn>>) {}
    fn compact(&mut self, snapshot: Snapshot<Tree>) {
        self.snapshots.push(snapshot.zxid);
    }
}

const ME: ServerId = ServerId(2);

/// The service of server 2, and its progress toward the next snapshot.
struct Server(Config, Service, u64);

impl Server {
    fn new(applied: Zxid) -> Self {
        let config = Config::new(ME, 7, Duration::from_millis(2000));
        let config = Config {
            snap_count: 3,
            ..config
        };
        Self(config, Service::new(tree_with_secret(), applied), 0)
    }

    fn settle(&mut self, stub: &mut StubReplication) {
        let Self(config, service, since_snapshot) = self;
        crate::replication::settle(service, &mut Env::new(config), stub, since_snapshot);
    }
}

#[test]
fn server_serves_under_the_reported_leader() {
    for leader in [1, 2] {
        let mut server = Server::new(Zxid::ZERO);
        server.settle(&mut StubReplication::new(leader, 1));
        let Server(_, service, _) = server;
        assert_eq!(service.leader(ME), Some(ServerId(leader)));
        assert_eq!(service.proposed().is_some(), leader == ME.0);
    }
}

#[test]
fn snapshot_replaces_the_tree_only_if_transactions_are_missing() {
    for (applied, is_replaced) in [(4, true), (5, false), (6, false)] {
        let mut server = Server::new(Zxid(applied));
        server.2 = 1;
        let mut stub = StubReplication::new(1, 1);
        let zxid = Zxid(5);
        let state = Tree::default();
        stub.history = History::from_snapshot(Snapshot { zxid, state });
        stub.append(TxnBody::Noop);
        server.settle(&mut stub);
        let is_own = server.1.tree().contains(secret::PATH);
        assert_eq!(!is_own, is_replaced, "{applied}");
        // Installing a snapshot resets the progress toward the next one.
        assert_eq!(server.2, if is_replaced { 1 } else { 2 });
        assert_eq!(server.1.applied(), stub.history.last_zxid());
        assert_eq!(server.1.leader(ME), Some(ServerId(1)), "it serves at once");
    }
}

#[test]
fn snapshot_is_taken_every_snap_count_transactions() {
    let mut server = Server::new(Zxid::ZERO);
    let mut stub = StubReplication::new(1, 1);
    for _ in 0..7 {
        stub.append(TxnBody::Noop);
        server.settle(&mut stub);
    }
    let at = |counter| Zxid::new(Epoch(1), counter);
    assert_eq!(stub.snapshots, [at(3), at(6)]);
}

#[test]
fn snapshot_size_limit_grows_with_the_tree() {
    // A small tree counts as 32 MiB.
    for (mebibytes, share) in [(0, 2), (40, 1)] {
        let data = Data::from(vec![0; mebibytes << 20]);
        let mut builder = TreeBuilder::new(Zxid(5));
        let large = Node {
            data: (&data).into(),
            ..Node::initial()
        };
        builder.node("/", Node::initial()).unwrap();
        builder.node("/large", large).unwrap();
        let zxid = Zxid(5);
        let state = builder.finish().unwrap();
        let mut stub = StubReplication::new(1, 1);
        stub.history = History::from_snapshot(Snapshot { zxid, state });
        stub.append(TxnBody::SetData {
            path: "/".to_owned(),
            data: vec![0; 36 << 10].into(),
            version: 1,
        });
        let mut server = Server::new(Zxid::ZERO);
        server.0.snap_count = 1000;
        server.settle(&mut stub);
        assert_eq!(
            server.2, share,
            "out of 1,000, for a tree of {mebibytes} MiB"
        );
    }
}

#[test]
fn leader_restarts_its_period_after_an_unknown_transaction() {
    let mut server = Server::new(Zxid::ZERO);
    let mut stub = StubReplication::new(ME.0, 1);
    server.settle(&mut stub);
    let stream = server.1.stream();
    for body in [TxnBody::Noop, TxnBody::Activate] {
        stub.append(body);
        server.settle(&mut stub);
        assert_eq!(server.1.stream(), stream);
        assert_eq!(server.1.proposed(), Some(stub.history.last_zxid()));
    }
    let path = "/zookeeper".to_owned();
    stub.append(TxnBody::Delete { path });
    server.settle(&mut stub);
    assert_ne!(server.1.stream(), stream);
    assert_eq!(server.1.proposed(), Some(stub.history.last_zxid()));
}

#[test]
fn leaders_trees_share_memory_without_exposing_proposals() {
    check_sharing(2, 1);
    check_sharing(u32::MAX, 9);
}

/// Proposes and then commits four multis, each of which writes 500 bytes `count` times.
fn check_sharing(interval: u32, count: usize) {
    let mut server = Server::new(Zxid::ZERO);
    server.0.share_interval = interval;
    server.settle(&mut StubReplication::new(ME.0, 1));
    let Server(config, service, _) = &mut server;
    let all = [1, 2, 3, 4].map(|counter| {
        let path = "/".to_owned();
        let data = vec![7; 500].into();
        let version = counter as i32;
        let set = TxnBody::SetData {
            path,
            data,
            version,
        };
        let txn = crate::payload::internal_txn(1, TxnBody::Multi(vec![set; count]));
        let zxid = Zxid::new(Epoch(9), counter);
        service.record_proposal(zxid, &txn);
        (zxid, txn)
    });
    for (version, (zxid, txn)) in (1..).zip(&all) {
        service.apply(&mut Env::new(config), *zxid, txn);
        assert_eq!(service.tree().stat("/").unwrap().version, version);
    }
    let address = |tree: &Tree| tree.node("/").unwrap().data.as_ptr();
    assert_eq!(
        address(service.tree()),
        address(&service.leader_state().unwrap().tree)
    );
}
