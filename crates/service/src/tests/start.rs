//! Tests of startup with the tree that recovery has already computed from the log.

use super::actor::connect_input;
use super::replication::StubReplication;
use super::*;
use keepright_data::znode::{Lifetime, TxnBody};
use keepright_zab::Snapshot;
use std::sync::Arc;

fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

/// A starting server whose log creates two znodes and then a session. Digests do not cover
/// sessions.
struct Start {
    config: Config,
    service: Service,
    stub: StubReplication,
    /// The tree at the end of the log.
    end: Snapshot<Tree>,
}

impl Start {
    fn new() -> Self {
        let zxid = Zxid::ZERO;
        let mut tree = tree_with_secret();
        let state = tree.clone();
        let mut stub = StubReplication::new(1, 1);
        stub.history = History::from_snapshot(Snapshot { zxid, state });
        let create = |path: &str| TxnBody::Create {
            path: path.into(),
            data: Data::default(),
            acl: acl::open_unsafe(),
            lifetime: Lifetime::Persistent,
            parent_cversion: 0,
        };
        let session = TxnBody::CreateSession { timeout_ms: 4000 };
        for (counter, body) in (1..).zip([create("/a"), create("/b"), session]) {
            let mut txn = Txn {
                session: SessionId(5),
                cxid: 0,
                time: 0,
                body,
                digest: None,
            };
            assert!(tree.apply(at(counter), &txn).outcome.is_ok());
            txn.digest = Some(tree.digest());
            stub.history.append(at(counter), Arc::new(txn));
        }
        Self {
            config: Config::new(ServerId(2), 7, Duration::from_millis(2000)),
            service: Service::recover(&stub.history),
            stub,
            end: Snapshot {
                zxid: at(3),
                state: tree,
            },
        }
    }

    /// Offers the recovered tree to the service. Returns the tree if it may still be used later,
    /// and the progress toward the next snapshot.
    fn offer_recovered(&mut self) -> (Option<Snapshot<Tree>>, u64) {
        let env = Env::new(&self.config);
        let end = self.end.clone();
        let mut count = 0;
        let left = crate::replication::skip_to_recovered(
            &mut self.service,
            &env,
            &self.stub,
            &mut count,
            end,
        );
        (left, count)
    }
}

#[test]
fn recovered_tree_is_adopted_once_the_whole_log_is_committed() {
    let mut start = Start::new();
    assert_eq!(start.offer_recovered(), (Some(start.end.clone()), 0));
    assert_eq!(start.service.applied(), Zxid::ZERO, "nothing is committed");
    start.stub.committed = at(3);
    assert_eq!(start.offer_recovered(), (None, 3));
    assert_eq!(start.service.applied(), at(3));
    assert_eq!(start.service.tree(), &start.end.state);
}

#[test]
fn recovered_tree_is_discarded_if_it_may_differ_or_clients_are_served() {
    type Change = fn(&mut Start);
    let changes: [(&str, Change); 5] = [
        ("only part of the log is committed", |start| {
            start.stub.committed = at(2);
        }),
        ("the next leader truncates the session", |start| {
            let history = &mut start.stub.history;
            let mut txn = Txn::clone(&history.entries()[1].txn);
            txn.body = TxnBody::Noop;
            history.truncate(at(2));
            history.append(Zxid::new(Epoch(2), 1), Arc::new(txn));
            start.stub.committed = history.last_zxid();
        }),
        ("the start of the log was compacted", |start| {
            let zxid = at(2);
            let state = Tree::default();
            let snapshot = Snapshot { zxid, state };
            start.stub.history.compact(snapshot, 0, zxid);
        }),
        ("it serves under a leader", |start| {
            let mut env = Env::new(&start.config);
            start
                .service
                .begin_following(&mut env, ServerId(1), Epoch(1));
        }),
        ("it serves in read-only mode", |start| {
            start.config.read_only_mode = true;
            let mut env = Env::new(&start.config);
            let service = &mut start.service;
            service.begin_following(&mut env, ServerId(1), Epoch(1));
            service.end(&mut env);
            (0..4).for_each(|_| service.on_session_timeout(&mut env));
            let mut input = connect_input();
            if let ClientInput::Connect { request, .. } = &mut input {
                request.read_only = Some(true);
            }
            service.on_client(&mut env, Id::from(1 << 32), input);
            assert_eq!(service.connections().count(), 1);
        }),
    ];
    for (what, change) in changes {
        let mut start = Start::new();
        start.stub.committed = at(3);
        change(&mut start);
        assert_eq!(start.offer_recovered(), (None, 0), "{what}");
        assert_eq!(start.service.applied(), Zxid::ZERO, "{what}");
    }
}
