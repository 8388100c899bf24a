//! What a server that starts takes over from its storage, which has applied the whole log already.

use super::actor::hello;
use super::replication::Below;
use super::*;
use std::sync::Arc;
use zab::Snapshot;
use znode::{Lifetime, TxnBody};

fn at(counter: u32) -> Zxid {
    Zxid::new(Epoch(1), counter)
}

/// A server that starts: its log has two znodes and then a session, which has no part in digests.
struct Start {
    config: Config,
    service: Service,
    below: Below,
    /// What the log comes to.
    end: Snapshot<Tree>,
}

impl Start {
    fn new() -> Self {
        let (zxid, mut tree) = (Zxid::ZERO, tree_with_secret());
        let state = tree.clone();
        let mut below = Below::new(1, 1);
        below.history = History::from_snapshot(Snapshot { zxid, state });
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
            below.history.append(at(counter), Arc::new(txn));
        }
        Self {
            config: Config::new(ServerId(2), 7, Duration::from_millis(2000)),
            service: Service::recover(&below.history),
            below,
            end: Snapshot {
                zxid: at(3),
                state: tree,
            },
        }
    }

    /// Hands the end over. Returns it if there may be use for it later, and how many transactions count towards the next snapshot.
    fn hand_over(&mut self) -> (Option<Snapshot<Tree>>, u64) {
        let (env, end, mut count) = (Env::new(&self.config), self.end.clone(), 0);
        let left =
            crate::replication::start_at_end(&mut self.service, &env, &self.below, &mut count, end);
        (left, count)
    }
}

#[test]
fn what_the_log_comes_to_is_taken_over_when_all_of_it_is_committed() {
    let mut start = Start::new();
    assert_eq!(start.hand_over(), (Some(start.end.clone()), 0));
    assert_eq!(start.service.applied(), Zxid::ZERO, "nothing is committed");
    start.below.committed = at(3);
    assert_eq!(start.hand_over(), (None, 3));
    assert_eq!(start.service.applied(), at(3));
    assert_eq!(start.service.tree(), &start.end.state);
}

#[test]
fn a_server_applies_its_log_itself_if_that_may_come_to_something_else_or_somebody_looks_on() {
    type Change = fn(&mut Start);
    let changes: [(&str, Change); 5] = [
        ("a part is committed", |start| {
            start.below.committed = at(2);
        }),
        ("the next leader has not heard of the session", |start| {
            let history = &mut start.below.history;
            let mut txn = Txn::clone(&history.entries()[1].txn);
            txn.body = TxnBody::Error(None);
            history.truncate(at(2));
            history.append(Zxid::new(Epoch(2), 1), Arc::new(txn));
            start.below.committed = history.last_zxid();
        }),
        ("the beginning is in a snapshot alone", |start| {
            let (zxid, state) = (at(2), Tree::default());
            let snapshot = Snapshot { zxid, state };
            start.below.history.compact(snapshot, 0, zxid);
        }),
        ("it serves under a leader", |start| {
            let mut env = Env::new(&start.config);
            start
                .service
                .begin_following(&mut env, ServerId(1), Epoch(1));
        }),
        ("it serves reads without one", |start| {
            start.config.read_only_mode = true;
            let mut env = Env::new(&start.config);
            let service = &mut start.service;
            service.begin_following(&mut env, ServerId(1), Epoch(1));
            service.end(&mut env);
            (0..4).for_each(|_| service.on_session_timeout(&mut env));
            let mut input = hello();
            if let ClientInput::Connect { request, .. } = &mut input {
                request.read_only = Some(true);
            }
            service.on_client(&mut env, Id::from(1 << 32), input);
            assert_eq!(service.connections().count(), 1);
        }),
    ];
    for (what, change) in changes {
        let mut start = Start::new();
        start.below.committed = at(3);
        change(&mut start);
        assert_eq!(start.hand_over(), (None, 0), "{what}");
        assert_eq!(start.service.applied(), Zxid::ZERO, "{what}");
    }
}
