//! Tests with clocks that are wrong or jump, and with incarnation ids that repeat.

use super::cleanup::{advance, exists_everywhere, extended, with_ttl};
use super::*;
use keepright_data::znode;
use keepright_data::znode::TxnBody;

const MINUTE: i64 = 60_000;
const HOUR: i64 = 60 * MINUTE;

/// Restarts a server as a follower with the initial tree. It applies the log at the next `settle`.
fn restart(harness: &mut Harness, sid: u64, incarnation: u64) {
    let (config, service) = harness.servers.get_mut(&sid).unwrap();
    config.incarnation = incarnation;
    *service = Service::new(tree_with_secret(), Zxid::ZERO);
    service.begin_following(&mut Env::new(config), ServerId(LEADER), Epoch(1));
}

/// Starts a new leadership with the whole log.
fn lead(harness: &mut Harness, sid: u64) {
    assert_eq!(sid, LEADER, "only server 1 can lead in these tests");
    harness.at(sid, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
}

#[test]
fn timestamps_come_from_the_leader_not_the_origin() {
    for skew_ms in [-HOUR, HOUR] {
        let mut harness = extended(2);
        harness.skew_ms.insert(2, skew_ms);
        let client = harness.connect(2, 1);
        assert!(
            harness
                .call(&client, 1, create("/t", with_ttl(MINUTE)))
                .is_ok()
        );
        let stat = harness.service(1).tree().stat("/t").unwrap();
        assert_eq!(stat.ctime, harness.now_ms);
        advance(&mut harness, MINUTE - 1);
        assert!(exists_everywhere(&harness, "/t"));
        advance(&mut harness, 2 * MINUTE);
        assert!(!exists_everywhere(&harness, "/t"));
    }
}

#[test]
fn timestamps_follow_a_clock_that_is_corrected() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    for (xid, skew_ms) in [(1, 720 * HOUR), (2, 0)] {
        harness.skew_ms.insert(1, skew_ms);
        harness.read_clocks();
        assert!(harness.call(&client, xid, set("/", "", -1)).is_ok());
        let stat = harness.service(1).tree().stat("/").unwrap();
        assert_eq!(stat.mtime, harness.now_ms + skew_ms);
    }
}

#[test]
fn ttl_is_unaffected_by_a_new_leader_with_a_different_clock() {
    // The old leader's timestamps differ from the new leader's clock by an hour.
    for skew_ms in [-HOUR, HOUR] {
        let mut harness = extended(1);
        harness.skew_ms.insert(1, skew_ms);
        let client = harness.connect(1, 1);
        assert!(
            harness
                .call(&client, 1, create("/t", with_ttl(2 * MINUTE)))
                .is_ok()
        );
        advance(&mut harness, MINUTE);
        harness.skew_ms.clear();
        lead(&mut harness, 1);
        advance(&mut harness, MINUTE - 1);
        assert!(exists_everywhere(&harness, "/t"), "{skew_ms}");
        advance(&mut harness, MINUTE);
        assert!(!exists_everywhere(&harness, "/t"), "{skew_ms}");
    }
}

#[test]
fn clock_jump_and_correction_do_not_affect_a_ttl() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    assert!(
        harness
            .call(&client, 1, create("/t", with_ttl(2 * MINUTE)))
            .is_ok()
    );
    harness.skew_ms.insert(1, 1000 * HOUR);
    advance(&mut harness, MINUTE);
    assert!(
        exists_everywhere(&harness, "/t"),
        "the jump does not count as elapsed time"
    );
    harness.skew_ms.clear();
    advance(&mut harness, MINUTE);
    advance(&mut harness, MINUTE);
    assert!(
        !exists_everywhere(&harness, "/t"),
        "the correction does not delay the expiry"
    );
}

/// Returns a history of four transactions: a create; one hour later, a znode with a TTL of ten
/// minutes; a no-op without a timestamp; and a create `after` ms later than the TTL znode. The
/// snapshot covers the first `snapshot` transactions. The last transaction is in `epochs[1]`.
fn history(after: i64, snapshot: usize, epochs: [u32; 2]) -> History<TreePayload> {
    let txn = |time, path: &str, lifetime| Txn {
        session: SessionId(1),
        cxid: 0,
        time,
        body: TxnBody::Create {
            path: path.into(),
            data: Data::default(),
            acl: acl::open_unsafe(),
            lifetime,
            parent_cversion: 1,
        },
        digest: None,
    };
    let ttl = znode::Ttl::new(10 * MINUTE).unwrap();
    let zxid = |index: usize| Zxid::new(Epoch(epochs[index / 3]), index as u32 + 1);
    let persistent = znode::Lifetime::Persistent;
    let nothing = Txn {
        body: TxnBody::Noop,
        ..txn(0, "", persistent)
    };
    let txns = [
        txn(76 * HOUR, "/w", persistent),
        txn(77 * HOUR, "/t", znode::Lifetime::Ttl(ttl)),
        nothing,
        txn(77 * HOUR + after, "/x", persistent),
    ];
    let mut history = History::default();
    let mut tree = tree_with_secret();
    for (index, txn) in txns.into_iter().enumerate() {
        let zxid = zxid(index);
        history.append(zxid, txn.clone().into());
        if index < snapshot {
            assert!(tree.apply(zxid, &txn).outcome.is_ok());
            let state = tree.clone();
            history.compact(Snapshot { zxid, state }, 100, Zxid::ZERO);
        }
    }
    history
}

/// Returns the idle time of `/t` on a server that recovers from `history` and applies it.
fn unchanged(history: &History<TreePayload>) -> i64 {
    let config = Config::new(ServerId(1), 7, Duration::from_secs(2));
    let mut service = Service::recover(history);
    for entry in history.after(history.snapshot().zxid) {
        service.apply(&mut Env::new(&config), entry.zxid, &entry.txn);
    }
    let node = service.tree().node("/t").unwrap();
    service.clock.unchanged_ms(config.boot_id, "/t", &node)
}

/// A clock may have jumped between two timestamps, even within one epoch.
#[test]
fn timestamps_on_disk_do_not_age_a_znode() {
    for epochs in [[1, 1], [1, 2]] {
        for snapshot in 0..=4 {
            assert_eq!(unchanged(&history(5 * HOUR, snapshot, epochs)), 0);
            assert_eq!(unchanged(&history(720 * HOUR, snapshot, epochs)), 0);
        }
    }
}

#[test]
fn installing_a_snapshot_does_not_age_znodes() {
    let mut harness = extended(1);
    let client = harness.connect(1, 1);
    for (xid, at) in (1..).zip(["/t", "/changed"]) {
        assert!(
            harness
                .call(&client, xid, create(at, with_ttl(HOUR)))
                .is_ok()
        );
    }
    advance(&mut harness, MINUTE);
    let mut tree = harness.service(1).tree().clone();
    let age = |harness: &Harness, path| {
        let service = harness.service(1);
        let node = service.tree().node(path).unwrap();
        service
            .clock
            .unchanged_ms(harness.servers[&1].0.boot_id, path, &node)
    };
    let body = TxnBody::Create {
        path: "/u".into(),
        data: Data::default(),
        acl: acl::open_unsafe(),
        lifetime: znode::Lifetime::Container,
        parent_cversion: 9,
    };
    let data = TxnBody::SetData {
        path: "/changed".into(),
        data: Data::default(),
        version: 1,
    };
    let mut zxid = Zxid::new(Epoch(1), 77);
    for body in [body, data] {
        zxid = Zxid(zxid.0 + 1);
        let txn = Txn {
            session: SessionId(1),
            cxid: 0,
            time: 1,
            body,
            digest: None,
        };
        assert!(tree.apply(zxid, &txn).outcome.is_ok());
    }
    harness.at(1, |service, env| service.restore(env, tree, zxid));
    let ages = |harness: &Harness| ["/t", "/changed", "/u"].map(|path| age(harness, path));
    assert_eq!(ages(&harness), [MINUTE, 0, 0]);
    harness.now_ms += MINUTE;
    harness.read_clocks();
    assert_eq!(ages(&harness), [2 * MINUTE, MINUTE, MINUTE]);
}

#[test]
fn restarted_server_serves_with_any_incarnation_id() {
    // The previous process had incarnation 7 and was in its third serving period.
    for incarnation in [3, 8] {
        let mut harness = Harness::new(2);
        for _ in 0..2 {
            harness.at(2, |service, env| {
                service.begin_following(env, ServerId(LEADER), Epoch(1));
            });
        }
        harness.connect(2, 1);
        restart(&mut harness, 2, incarnation);
        harness.settle();
        let client = harness.connect(2, 2);
        assert_eq!(
            harness.call(&client, 1, create("/a", CreateMode::Persistent)),
            path("/a")
        );
    }
}

#[test]
fn late_forward_from_an_earlier_incarnation_does_not_end_the_stream() {
    for incarnation in [3, 8] {
        let mut harness = Harness::new(2);
        let client = harness.connect(2, 1);
        harness.send(client.id, 1, create("/a", CreateMode::Persistent));
        let late = harness.in_flight.pop_front().unwrap();
        restart(&mut harness, 2, incarnation);
        let client = harness.connect(2, 2);
        harness.in_flight.push_back(late);
        harness.settle();
        assert_eq!(harness.receive(client.id), []);
        assert!(harness.call(&client, 1, exists("/", false)).is_ok());
        assert!(!harness.service(1).tree().contains("/a"));
    }
}

#[test]
fn leader_rejects_a_duplicate_session_id() {
    let mut harness = Harness::new(2);
    let old = harness.connect(2, 1);
    assert!(
        harness
            .call(&old, 1, create("/old", CreateMode::Ephemeral))
            .is_ok()
    );
    // The server generates its next id before it has applied the creation of the old session.
    restart(&mut harness, 2, 7);
    let (config, service) = harness.servers.get_mut(&2).unwrap();
    let stream = service.stream().unwrap();
    let rejection = PeerMsg::StreamRejected {
        stream,
        began: Epoch(1),
    };
    service.on_peer(&mut Env::new(config), ServerId(LEADER), rejection);
    service.begin_following(&mut Env::new(config), ServerId(LEADER), Epoch(1));
    let id = harness.handshake(2, 2, connect_request());
    harness.settle();
    assert_eq!(harness.receive(id).last(), Some(&ClientOutput::Close));
    let rejected = TxnBody::Error(ErrorCode::SessionExpired);
    assert!(harness.log.iter().any(|(_, txn)| txn.body == rejected));
    let new = harness.connect(2, 3);
    assert_ne!(new.session, old.session);
    harness.send(new.id, 1, Request::CloseSession);
    harness.settle();
    assert!(
        !harness
            .service(1)
            .tree()
            .sessions()
            .contains_key(&new.session)
    );
    assert!(harness.service(1).tree().contains("/old"));
}

#[test]
fn server_skips_session_ids_that_are_in_use() {
    let mut harness = Harness::new(2);
    let old = harness.connect(2, 1);
    restart(&mut harness, 2, 7);
    // Start another period, because the leader rejects a repeated stream id.
    harness.at(2, |service, env| {
        service.begin_following(env, ServerId(LEADER), Epoch(1));
    });
    harness.settle();
    let new = harness.connect(2, 2);
    assert_ne!(new.session, old.session);
}
