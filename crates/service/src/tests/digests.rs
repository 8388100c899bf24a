//! Tests of servers whose trees have diverged.

use super::replication::StubReplication;
use super::*;
use keepright_data::znode;

/// Returns the leader under which `sid` serves when the replication layer reports `leader` for
/// `epoch`.
fn serves_under(harness: &mut Harness, sid: u64, leader: u64, epoch: u32) -> Option<ServerId> {
    let stub = StubReplication::new(leader, epoch);
    let (_, service) = harness.servers.get_mut(&sid).unwrap();
    service.leader_to_serve(ServerId(sid), &stub)
}

/// Changes a znode on one server only, like a memory error would.
fn corrupt(harness: &mut Harness, sid: u64) {
    let (_, service) = harness.servers.get_mut(&sid).unwrap();
    let mut tree = service.tree.clone();
    let body = znode::TxnBody::SetData {
        path: "/".into(),
        data: b"spoilt".as_slice().into(),
        version: 0,
    };
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body,
        digest: None,
    };
    assert!(tree.apply(Zxid(1), &txn).outcome.is_ok());
    service.tree = tree;
}

fn write(harness: &mut Harness, client: &Client, xid: i32) -> Result<Response, ErrorCode> {
    harness.call(
        client,
        xid,
        create(&format!("/n{xid}"), CreateMode::Persistent),
    )
}

#[test]
fn every_transaction_has_a_digest_that_all_servers_match() {
    let mut harness = Harness::new(3);
    let client = harness.connect(2, 1);
    for xid in 1..5 {
        assert!(write(&mut harness, &client, xid).is_ok());
    }
    assert!(harness.log.iter().all(|(_, txn)| txn.digest.is_some()));
    let last = harness.log.last().unwrap().1.digest;
    for sid in 1..=3 {
        let service = harness.service(sid);
        assert_eq!((service.mismatches(), service.mismatch()), (0, None));
        assert_eq!(Some(service.tree().digest()), last);
        assert_eq!(
            serves_under(&mut harness, sid, LEADER, 1),
            Some(ServerId(LEADER))
        );
    }
}

#[test]
fn disabled_digests_are_neither_written_nor_compared() {
    let mut harness = Harness::new(2);
    for (config, _) in harness.servers.values_mut() {
        config.digests = false;
    }
    corrupt(&mut harness, 2);
    let client = harness.connect(1, 1);
    assert!(write(&mut harness, &client, 1).is_ok());
    assert!(harness.log.iter().all(|(_, txn)| txn.digest.is_none()));
    assert_eq!(harness.service(2).mismatches(), 0);
}

#[test]
fn diverged_follower_stops_serving_until_it_installs_a_snapshot() {
    let mut harness = Harness::new(3);
    let client = harness.connect(1, 1);
    corrupt(&mut harness, 3);
    assert!(write(&mut harness, &client, 1).is_ok());
    let zxid = harness.log.last().unwrap().0;
    let mismatch = harness.service(3).mismatch().unwrap();
    assert_eq!((mismatch.zxid, harness.service(3).mismatches()), (zxid, 1));
    assert_ne!(Some(mismatch.own), mismatch.leader_digest);
    assert_eq!(serves_under(&mut harness, 3, LEADER, 1), None);
    // The follower reports the mismatch. The leader keeps serving, because the majority agrees with
    // it.
    harness.session_ticks(1);
    assert_eq!(
        serves_under(&mut harness, LEADER, LEADER, 1),
        Some(ServerId(LEADER))
    );
    // A new election does not repair the follower's tree.
    assert_eq!(serves_under(&mut harness, 3, 2, 2), None);
    let tree = harness.service(1).tree().clone();
    let applied = harness.service(1).applied();
    harness.at(3, |service, env| service.restore(env, tree, applied));
    assert_eq!(
        serves_under(&mut harness, 3, LEADER, 1),
        Some(ServerId(LEADER))
    );
}

#[test]
fn leader_stops_serving_if_most_servers_differ() {
    let mut harness = Harness::new(3);
    let client = harness.connect(1, 1);
    corrupt(&mut harness, 1);
    harness.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    let id = harness.handshake(1, 2, client.resumption());
    harness.settle();
    let client = Client { id, ..client };
    harness.receive(id);
    assert!(write(&mut harness, &client, 1).is_ok());
    for sid in [2, 3] {
        assert_eq!(serves_under(&mut harness, sid, LEADER, 1), None);
    }
    assert_eq!(
        serves_under(&mut harness, LEADER, LEADER, 1),
        Some(ServerId(LEADER))
    );
    harness.session_ticks(1);
    assert_eq!(serves_under(&mut harness, LEADER, LEADER, 1), None);
    let wrong = harness.service(1).mismatch().unwrap();
    assert_eq!(wrong.leader_digest, None);
    // A server with the correct tree leads next. The old leader does not serve under it.
    assert_eq!(serves_under(&mut harness, 2, 2, 2), Some(ServerId(2)));
    assert_eq!(serves_under(&mut harness, 1, 2, 2), None);
    // If the old leader is elected anyway, its tree becomes the reference.
    assert_eq!(serves_under(&mut harness, 1, 1, 3), Some(ServerId(1)));
    assert_eq!(harness.service(1).mismatch(), None);
}

/// Compares the digest `own` with a transaction whose digest is 1.
fn compare(digests: &mut state::Digests, epoch: u32, counter: u32, own: u64) {
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: znode::TxnBody::Noop,
        digest: Some(1),
    };
    digests.compare(Zxid::new(Epoch(epoch), counter), &txn, own);
}

#[test]
fn mismatch_lasts_from_the_first_difference_in_an_epoch_until_a_match() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    let since = |service: &Service| service.mismatch().map(|mismatch| mismatch.zxid);
    compare(&mut service.digests, 1, 1, 1);
    assert_eq!(since(&service), None);
    compare(&mut service.digests, 1, 2, 5);
    compare(&mut service.digests, 1, 3, 6);
    assert_eq!(since(&service), Some(Zxid::new(Epoch(1), 2)));
    // A new leader may have a different tree, so the mismatch restarts in its epoch.
    compare(&mut service.digests, 2, 1, 7);
    compare(&mut service.digests, 2, 2, 8);
    assert_eq!(since(&service), Some(Zxid::new(Epoch(2), 1)));
    assert_eq!(service.mismatches(), 4);
    // The corrupt data has been overwritten.
    compare(&mut service.digests, 2, 3, 1);
    assert_eq!(since(&service), None);
}

#[test]
fn logged_digests_are_those_after_the_transaction() {
    let mut harness = Harness::new(1);
    let mut digests = Vec::new();
    for counter in [127, 128, 129, 256] {
        let zxid = Zxid::new(Epoch(1), counter);
        let txn = Txn {
            session: SessionId(counter.into()),
            cxid: 0,
            time: 0,
            body: znode::TxnBody::CreateSession { timeout_ms: 4000 },
            digest: None,
        };
        harness.at(1, |service, env| service.apply(env, zxid, &txn));
        digests.push((zxid, harness.service(1).tree().digest()));
    }
    let shown: Vec<_> = harness.service(1).digests().iter().copied().collect();
    assert_eq!(shown, [digests[1], digests[3]]);
}

#[test]
fn digest_log_keeps_the_latest_1024_entries() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    for counter in 1..=1026 * 128 {
        service
            .digests
            .log(Zxid::new(Epoch(1), counter), counter.into());
    }
    let shown = service.digests();
    assert_eq!(shown.len(), 1024);
    assert_eq!(
        shown.front(),
        Some(&(Zxid::new(Epoch(1), 3 * 128), 3 * 128))
    );
    assert_eq!(
        shown.last(),
        Some(&(Zxid::new(Epoch(1), 1026 * 128), 1026 * 128))
    );
    service.digests.restore();
    assert!(service.digests().is_empty());
}

#[test]
fn digests_are_not_logged_during_the_replay() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    service.digests.recovered = Zxid::new(Epoch(1), 129);
    service.digests.log(Zxid::new(Epoch(1), 128), 5);
    assert!(service.digests().is_empty());
}

#[test]
fn recovered_transactions_are_not_compared_again() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    service.digests.recovered = Zxid::new(Epoch(1), 2);
    compare(&mut service.digests, 1, 2, 5);
    assert_eq!(service.mismatch(), None);
    compare(&mut service.digests, 1, 3, 5);
    assert!(service.mismatch().is_some());
    let mut history: History<TreePayload> = History::default();
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: znode::TxnBody::Noop,
        digest: Some(1),
    };
    let last = Zxid::new(Epoch(1), 1);
    history.append(last, txn.into());
    assert_eq!(Service::recover(&history).digests.recovered, last);
}

#[test]
fn outvoted_leader_may_lead_again_once_it_matches_the_next_leader() {
    let outvoted = || {
        let mut harness = Harness::new(3);
        let client = harness.connect(1, 1);
        corrupt(&mut harness, 1);
        harness.at(1, |service, env| {
            service.begin_leading(env, Epoch(1), std::iter::empty());
        });
        harness.receive(client.id);
        let id = harness.handshake(1, 2, client.resumption());
        harness.settle();
        let client = Client { id, ..client };
        harness.receive(id);
        assert!(write(&mut harness, &client, 1).is_ok());
        for sid in [2, 3] {
            assert_eq!(serves_under(&mut harness, sid, LEADER, 1), None);
        }
        harness.session_ticks(1);
        assert!(!harness.service(1).must_not_lead());
        assert_eq!(serves_under(&mut harness, 1, 1, 1), None);
        assert!(harness.service(1).must_not_lead());
        assert_eq!(harness.service(1).mismatches(), 1);
        harness.at(1, |service, env| service.end(env));
        harness
    };
    // Matching its own digests does not clear the mismatch.
    let mut harness = outvoted();
    let digests = &mut harness.servers.get_mut(&1).unwrap().1.digests;
    compare(digests, 1, 70, 1);
    compare(digests, 1, 71, 1);
    assert!(harness.service(1).must_not_lead() && harness.service(1).mismatch().is_some());
    // It first differs from the next leader, and then matches it.
    let digests = &mut harness.servers.get_mut(&1).unwrap().1.digests;
    compare(digests, 2, 1, 5);
    assert!(harness.service(1).must_not_lead());
    compare(&mut harness.servers.get_mut(&1).unwrap().1.digests, 2, 2, 1);
    assert!(!harness.service(1).must_not_lead());
    assert_eq!(serves_under(&mut harness, 1, 2, 2), Some(ServerId(2)));
    // It matches the next leader immediately.
    let mut harness = outvoted();
    compare(&mut harness.servers.get_mut(&1).unwrap().1.digests, 2, 1, 1);
    assert!(!harness.service(1).must_not_lead() && harness.service(1).mismatch().is_none());
    // It installs the next leader's snapshot.
    let mut harness = outvoted();
    let tree = harness.service(2).tree().clone();
    let applied = harness.service(2).applied();
    harness.at(1, |service, env| service.restore(env, tree, applied));
    assert!(!harness.service(1).must_not_lead());
}

#[test]
fn outvoting_needs_a_majority_of_synchronized_servers() {
    for (differ, all, are_most) in [
        (0, 1, false),
        (1, 2, false),
        (2, 3, true),
        (2, 4, false),
        (3, 4, true),
    ] {
        let mut differing = leader::state::Differing::default();
        (1..=differ)
            .map(ServerId)
            .for_each(|server| differing.insert(server));
        differing.insert(ServerId(99)); // This server is not synchronized.
        let ensemble = || EnsembleStatus {
            members: Default::default(),
            unlisted: None,
            is_changing: false,
            synchronized: (1..=all).map(ServerId).collect(),
            catching_up: Default::default(),
            too_small: Default::default(),
        };
        assert_eq!(differing.are_most(ensemble), are_most, "{differ} of {all}");
    }
}

#[test]
fn digest_from_the_files_of_zookeeper_is_not_compared() {
    let mut harness = Harness::new(2);
    let txn = |body, digest| Txn {
        digest,
        ..crate::payload::internal_txn(0, body)
    };
    for (epoch, has_secret, is_compared) in [(1, false, false), (1, true, true), (2, false, true)] {
        let mut tree = Tree::default();
        if has_secret {
            let body = crate::sessions::secret::creation(&tree, &[7; 32]).unwrap();
            tree.apply(Zxid(1), &txn(body, None)).outcome.unwrap();
        }
        let wrong = txn(znode::TxnBody::Noop, Some(7));
        harness.at(2, |service, env| {
            *service = Service::new(tree, Zxid(1));
            service.epoch = Epoch(2);
            service.apply(env, Zxid::new(Epoch(epoch), 1), &wrong);
        });
        assert_eq!(harness.service(2).mismatch().is_some(), is_compared);
    }
}
