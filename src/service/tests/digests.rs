//! Servers whose trees differ.

use super::replication::Below;
use super::*;

/// Under whom a server serves, when it is told that `leader` leads in an epoch.
fn serves_under(bench: &mut Bench, sid: u8, leader: u8, epoch: u32) -> Option<ServerId> {
    let below = Below::new(leader, epoch);
    let (_, service) = bench.servers.get_mut(&sid).unwrap();
    service.leader_to_serve(ServerId(sid), &below)
}

/// A znode of a server alone gets other data, as by a mistake in memory.
fn spoil(bench: &mut Bench, sid: u8) {
    let (_, service) = bench.servers.get_mut(&sid).unwrap();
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

fn write(bench: &mut Bench, client: &Client, xid: i32) -> Result<Response, ErrorCode> {
    bench.ask(
        client,
        xid,
        create(&format!("/n{xid}"), CreateMode::Persistent),
    )
}

#[test]
fn each_transaction_says_what_the_tree_is_and_every_server_agrees() {
    let mut bench = Bench::new(3);
    let client = bench.connect(2, 1);
    for xid in 1..5 {
        assert!(write(&mut bench, &client, xid).is_ok());
    }
    assert!(bench.log.iter().all(|(_, txn)| txn.digest.is_some()));
    let last = bench.log.last().unwrap().1.digest;
    for sid in 1..=3 {
        let service = bench.service(sid);
        assert_eq!((service.mismatches(), service.mismatch()), (0, None));
        assert_eq!(Some(service.tree().digest()), last);
        assert_eq!(
            serves_under(&mut bench, sid, LEADER, 1),
            Some(ServerId(LEADER))
        );
    }
}

#[test]
fn without_digests_nothing_is_written_and_nothing_compared() {
    let mut bench = Bench::new(2);
    for (config, _) in bench.servers.values_mut() {
        config.digests = false;
    }
    spoil(&mut bench, 2);
    let client = bench.connect(1, 1);
    assert!(write(&mut bench, &client, 1).is_ok());
    assert!(bench.log.iter().all(|(_, txn)| txn.digest.is_none()));
    assert_eq!(bench.service(2).mismatches(), 0);
}

#[test]
fn a_server_that_differs_serves_nobody_until_it_has_the_leaders_tree() {
    let mut bench = Bench::new(3);
    let client = bench.connect(1, 1);
    spoil(&mut bench, 3);
    assert!(write(&mut bench, &client, 1).is_ok());
    let zxid = bench.log.last().unwrap().0;
    let mismatch = bench.service(3).mismatch().unwrap();
    assert_eq!((mismatch.zxid, bench.service(3).mismatches()), (zxid, 1));
    assert_ne!(Some(mismatch.own), mismatch.leader_digest);
    assert_eq!(serves_under(&mut bench, 3, LEADER, 1), None);
    // It says so, and the leader goes on: the others agree with it.
    bench.session_ticks(1);
    assert_eq!(
        serves_under(&mut bench, LEADER, LEADER, 1),
        Some(ServerId(LEADER))
    );
    // Another election alone does not make its tree any better.
    assert_eq!(serves_under(&mut bench, 3, 2, 2), None);
    let (tree, applied) = (bench.service(1).tree().clone(), bench.service(1).applied());
    bench.at(3, |service, env| service.restore(env, tree, applied));
    assert_eq!(
        serves_under(&mut bench, 3, LEADER, 1),
        Some(ServerId(LEADER))
    );
}

#[test]
fn a_leader_from_which_most_servers_differ_is_the_one_that_is_wrong() {
    let mut bench = Bench::new(3);
    let client = bench.connect(1, 1);
    spoil(&mut bench, 1);
    bench.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    let id = bench.greet(1, 2, client.resumption());
    bench.settle();
    let client = Client { id, ..client };
    bench.hear(id);
    assert!(write(&mut bench, &client, 1).is_ok());
    for sid in [2, 3] {
        assert_eq!(serves_under(&mut bench, sid, LEADER, 1), None);
    }
    assert_eq!(
        serves_under(&mut bench, LEADER, LEADER, 1),
        Some(ServerId(LEADER))
    );
    bench.session_ticks(1);
    assert_eq!(serves_under(&mut bench, LEADER, LEADER, 1), None);
    let wrong = bench.service(1).mismatch().unwrap();
    assert_eq!(wrong.leader_digest, None);
    // One of those that had the right tree leads next; the old leader does not serve under it.
    assert_eq!(serves_under(&mut bench, 2, 2, 2), Some(ServerId(2)));
    assert_eq!(serves_under(&mut bench, 1, 2, 2), None);
    // If it is elected all the same, its tree is the one that counts.
    assert_eq!(serves_under(&mut bench, 1, 1, 3), Some(ServerId(1)));
    assert_eq!(bench.service(1).mismatch(), None);
}

/// A server's own digest after transactions of which the leaders say that the digest is 1.
fn compare(digests: &mut digest::Digests, epoch: u32, counter: u32, own: u64) {
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: znode::TxnBody::Error(None),
        digest: Some(1),
    };
    digests.compare(Zxid::new(Epoch(epoch), counter), &txn, own);
}

#[test]
fn a_server_differs_since_the_first_transaction_of_an_epoch_that_shows_it_until_one_does_not() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    let since = |service: &Service| service.mismatch().map(|mismatch| mismatch.zxid);
    compare(&mut service.digests, 1, 1, 1);
    assert_eq!(since(&service), None);
    compare(&mut service.digests, 1, 2, 5);
    compare(&mut service.digests, 1, 3, 6);
    assert_eq!(since(&service), Some(Zxid::new(Epoch(1), 2)));
    // The next leader may have another tree, so it counts anew.
    compare(&mut service.digests, 2, 1, 7);
    compare(&mut service.digests, 2, 2, 8);
    assert_eq!(since(&service), Some(Zxid::new(Epoch(2), 1)));
    assert_eq!(service.mismatches(), 4);
    // What was spoilt has been written again.
    compare(&mut service.digests, 2, 3, 1);
    assert_eq!(since(&service), None);
}

#[test]
fn the_digests_that_are_shown_are_those_of_the_tree_after_the_transaction() {
    let mut bench = Bench::new(1);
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
        bench.at(1, |service, env| service.apply(env, zxid, &txn));
        digests.push((zxid, bench.service(1).tree().digest()));
    }
    let shown: Vec<_> = bench.service(1).digests().iter().copied().collect();
    assert_eq!(shown, [digests[1], digests[3]]);
}

#[test]
fn every_128th_digest_is_shown_and_the_oldest_ones_go() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    for counter in 1..=1026 * 128 {
        service
            .digests
            .keep(Zxid::new(Epoch(1), counter), counter.into());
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
fn what_a_server_had_on_its_disk_when_it_started_is_not_judged_again() {
    let mut service = Service::new(Tree::default(), Zxid::ZERO);
    service.digests.recovered = Zxid::new(Epoch(1), 2);
    compare(&mut service.digests, 1, 2, 5);
    assert_eq!(service.mismatch(), None);
    compare(&mut service.digests, 1, 3, 5);
    assert!(service.mismatch().is_some());
    let mut history: History<ZooKeeper> = History::default();
    let txn = Txn {
        session: SessionId(0),
        cxid: 0,
        time: 0,
        body: znode::TxnBody::Error(None),
        digest: Some(1),
    };
    let last = Zxid::new(Epoch(1), 1);
    history.append(last, txn.into());
    assert_eq!(Service::recover(&history).digests.recovered, last);
}

#[test]
fn a_leader_that_was_outvoted_may_lead_again_when_its_tree_is_the_next_leaders() {
    let outvoted = || {
        let mut bench = Bench::new(3);
        let client = bench.connect(1, 1);
        spoil(&mut bench, 1);
        bench.at(1, |service, env| {
            service.begin_leading(env, Epoch(1), std::iter::empty());
        });
        bench.hear(client.id);
        let id = bench.greet(1, 2, client.resumption());
        bench.settle();
        let client = Client { id, ..client };
        bench.hear(id);
        assert!(write(&mut bench, &client, 1).is_ok());
        for sid in [2, 3] {
            assert_eq!(serves_under(&mut bench, sid, LEADER, 1), None);
        }
        bench.session_ticks(1);
        assert!(!bench.service(1).must_not_lead());
        assert_eq!(serves_under(&mut bench, 1, 1, 1), None);
        assert!(bench.service(1).must_not_lead());
        assert_eq!(bench.service(1).mismatches(), 1);
        bench.at(1, |service, env| service.end(env));
        bench
    };
    // That its tree is what it has said itself proves nothing, however often it says so.
    let mut bench = outvoted();
    let digests = &mut bench.servers.get_mut(&1).unwrap().1.digests;
    compare(digests, 1, 70, 1);
    compare(digests, 1, 71, 1);
    assert!(bench.service(1).must_not_lead() && bench.service(1).mismatch().is_some());
    // It differs from the next leader, until it does not.
    let digests = &mut bench.servers.get_mut(&1).unwrap().1.digests;
    compare(digests, 2, 1, 5);
    assert!(bench.service(1).must_not_lead());
    compare(&mut bench.servers.get_mut(&1).unwrap().1.digests, 2, 2, 1);
    assert!(!bench.service(1).must_not_lead());
    assert_eq!(serves_under(&mut bench, 1, 2, 2), Some(ServerId(2)));
    // Or agrees with it from the beginning.
    let mut bench = outvoted();
    compare(&mut bench.servers.get_mut(&1).unwrap().1.digests, 2, 1, 1);
    assert!(!bench.service(1).must_not_lead() && bench.service(1).mismatch().is_none());
    // Or it is sent that leader's tree.
    let mut bench = outvoted();
    let (tree, applied) = (bench.service(2).tree().clone(), bench.service(2).applied());
    bench.at(1, |service, env| service.restore(env, tree, applied));
    assert!(!bench.service(1).must_not_lead());
}

#[test]
fn most_are_more_than_half_of_those_that_are_up_to_date() {
    for (differ, all, are_most) in [
        (0, 1, false),
        (1, 2, false),
        (2, 3, true),
        (2, 4, false),
        (3, 4, true),
    ] {
        let mut differing = digest::Differing::default();
        (1..=differ)
            .map(ServerId)
            .for_each(|server| differing.insert(server));
        differing.insert(ServerId(99)); // It is not up to date.
        let ensemble = || EnsembleStatus {
            is_changing: false,
            synchronized: (1..=all).map(ServerId).collect(),
        };
        assert_eq!(differing.are_most(ensemble), are_most, "{differ} of {all}");
    }
}
