//! How the service keeps up with the replication below it, which is told here what to say.

use super::*;
use std::sync::Arc;
use zab::Snapshot;
use znode::{Node, TreeBuilder, TxnBody};

/// What a server's Zab says, and where it was handed a snapshot. All of three servers are up to date.
pub(super) struct Below {
    leader: ServerId,
    epoch: Epoch,
    pub(super) history: History<ZooKeeper>,
    pub(super) committed: Zxid,
    snapshots: Vec<Zxid>,
}

impl Below {
    pub(super) fn new(leader: u8, epoch: u32) -> Self {
        Self {
            leader: ServerId(leader),
            epoch: Epoch(epoch),
            history: History::default(),
            committed: Zxid::ZERO,
            snapshots: Vec::new(),
        }
    }

    /// One more transaction, which is committed.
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

impl crate::replication::Replication for Below {
    fn committed(&self) -> Zxid {
        self.committed
    }
    fn leader(&self) -> Option<ServerId> {
        Some(self.leader)
    }
    fn epoch(&self) -> Epoch {
        self.epoch
    }
    fn history(&self) -> &History<ZooKeeper> {
        &self.history
    }
    fn next_zxid(&self) -> Option<Zxid> {
        None
    }
    fn ensemble(&self) -> EnsembleStatus {
        EnsembleStatus {
            is_changing: false,
            synchronized: [1, 2, 3].map(ServerId).into_iter().collect(),
        }
    }
    fn propose(&mut self, _: Txn) {}
    fn compact(&mut self, snapshot: Snapshot<Tree>) {
        self.snapshots.push(snapshot.zxid);
    }
}

const ME: ServerId = ServerId(2);

/// The service of server 2, and how much it has applied since a snapshot.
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

    fn settle(&mut self, below: &mut Below) {
        let Self(config, service, since_snapshot) = self;
        crate::replication::settle(service, &mut Env::new(config), below, since_snapshot);
    }
}

#[test]
fn a_server_serves_under_the_leader_that_there_is_and_proposes_if_that_is_itself() {
    for leader in [1, 2] {
        let mut server = Server::new(Zxid::ZERO);
        server.settle(&mut Below::new(leader, 1));
        let Server(_, service, _) = server;
        assert_eq!(service.leader(ME), Some(ServerId(leader)));
        assert_eq!(service.proposed().is_some(), leader == ME.0);
    }
}

#[test]
fn a_snapshot_takes_the_place_of_the_tree_only_if_transactions_before_it_are_missing() {
    for (applied, is_replaced) in [(4, true), (5, false), (6, false)] {
        let mut server = Server::new(Zxid(applied));
        server.2 = 1;
        let mut below = Below::new(1, 1);
        let (zxid, state) = (Zxid(5), Tree::default());
        below.history = History::from_snapshot(Snapshot { zxid, state });
        below.append(TxnBody::Error(None));
        server.settle(&mut below);
        let is_own = server.1.tree().contains(secret::PATH);
        assert_eq!(!is_own, is_replaced, "{applied}");
        // It counts to the next snapshot anew.
        assert_eq!(server.2, if is_replaced { 1 } else { 2 });
        assert_eq!(server.1.applied(), below.history.last_zxid());
        assert_eq!(server.1.leader(ME), Some(ServerId(1)), "it serves at once");
    }
}

#[test]
fn a_snapshot_is_handed_down_after_as_many_transactions_as_are_configured() {
    let (mut server, mut below) = (Server::new(Zxid::ZERO), Below::new(1, 1));
    for _ in 0..7 {
        below.append(TxnBody::Error(None));
        server.settle(&mut below);
    }
    let at = |counter| Zxid::new(Epoch(1), counter);
    assert_eq!(below.snapshots, [at(3), at(6)]);
}

#[test]
fn a_snapshot_is_due_after_as_many_bytes_as_the_tree_has_if_these_are_many() {
    // The smallest trees count as if they had 32 MiB.
    for (mebibytes, share) in [(0, 2), (40, 1)] {
        let data = Data::from(vec![0; mebibytes << 20]);
        let mut builder = TreeBuilder::new(Zxid(5));
        let root = Node {
            data: (&data).into(),
            ..Node::initial()
        };
        builder.node("/", root).unwrap();
        let (zxid, state) = (Zxid(5), builder.finish().unwrap());
        let mut below = Below::new(1, 1);
        below.history = History::from_snapshot(Snapshot { zxid, state });
        below.append(TxnBody::SetData {
            path: "/".to_owned(),
            data: vec![0; 36 << 10].into(),
            version: 1,
        });
        let mut server = Server::new(zxid);
        server.0.snap_count = 1000;
        server.settle(&mut below);
        assert_eq!(
            server.2, share,
            "of the thousand, for a tree of {mebibytes} MiB"
        );
    }
}

#[test]
fn a_leader_begins_anew_if_its_history_has_what_neither_it_nor_zab_has_proposed() {
    let (mut server, mut below) = (Server::new(Zxid::ZERO), Below::new(ME.0, 1));
    server.settle(&mut below);
    let stream = server.1.stream();
    for body in [TxnBody::Error(None), TxnBody::Activate] {
        below.append(body);
        server.settle(&mut below);
        assert_eq!(server.1.stream(), stream);
        assert_eq!(server.1.proposed(), Some(below.history.last_zxid()));
    }
    let path = "/zookeeper".to_owned();
    below.append(TxnBody::Delete { path });
    server.settle(&mut below);
    assert_ne!(server.1.stream(), stream);
    assert_eq!(server.1.proposed(), Some(below.history.last_zxid()));
}
