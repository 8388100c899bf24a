//! Sessions: how they open, move, expire and end.

use super::*;
use znode::{Node, TreeBuilder, TxnBody};

#[test]
fn a_session_is_opened_on_every_server_with_a_timeout_within_the_bounds() {
    let mut bench = Bench::new(3);
    for (client, (asked, given)) in [(1, 4000), (9999, 9999), (i32::MAX, 40_000)]
        .into_iter()
        .enumerate()
    {
        let timeout_ms = asked;
        let id = bench.greet(
            2,
            client,
            ConnectRequest {
                timeout_ms,
                ..greeting()
            },
        );
        bench.settle();
        let [ClientOutput::Connected(response)] = &bench.hear(id)[..] else {
            panic!("no answer");
        };
        assert_eq!(response.timeout_ms, given);
        for sid in 1..=3 {
            let sessions = bench.service(sid).tree().sessions();
            assert_eq!(sessions.get(&response.session), Some(&given));
        }
    }
}

#[test]
fn a_session_that_is_unknown_or_whose_password_is_wrong_is_refused() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    let wrong = ConnectRequest {
        password: Bytes::from_static(b"wrong"),
        ..client.resumption()
    };
    let id = bench.greet(1, 2, wrong);
    bench.settle();
    assert_eq!(bench.hear(id), refusal());

    assert_eq!(bench.ask(&client, 1, Request::Ping), Ok(Response::Empty));
    bench.say(client.id, 2, Request::CloseSession);
    bench.settle();
    assert_eq!(
        bench.hear(client.id),
        [client.reply(2, 2, Ok(Response::Empty)), ClientOutput::Close]
    );
    let id = bench.greet(1, 3, client.resumption());
    bench.settle();
    assert_eq!(bench.hear(id), refusal());
    assert_eq!(bench.service(1).connections().count(), 0);
}

#[test]
fn a_client_that_has_seen_more_than_the_server_is_sent_away() {
    let mut bench = Bench::new(1);
    let ahead = ConnectRequest {
        last_zxid_seen: Zxid::new(Epoch(1), 5),
        ..greeting()
    };
    let id = bench.greet(1, 1, ahead);
    assert_eq!(bench.hear(id), [ClientOutput::Close]);
}

#[test]
fn a_server_that_does_not_serve_sends_clients_away_and_closes_its_connections() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.say(client.id, 1, exists("/a", true));
    // Nobody can say what becomes of it.
    bench.say(client.id, 2, create("/a", CreateMode::Persistent));
    bench.at(2, |service, env| service.end(env));
    let told = [
        client.reply(1, 1, Err(ErrorCode::NoNode)),
        ClientOutput::Close,
    ];
    assert_eq!(bench.hear(client.id), told);
    let id = bench.greet(2, 2, greeting());
    assert_eq!(bench.hear(id), [ClientOutput::Close]);
    assert!(bench.service(2).watches.is_empty());
}

#[test]
fn a_leader_that_must_not_serve_sends_clients_away_and_they_keep_their_sessions_elsewhere() {
    let mut bench = Bench::new(2);
    let client = bench.connect(1, 1);
    let (config, _) = bench.servers.get_mut(&1).unwrap();
    config.leader_serves = false;
    // It is elected again.
    bench.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    assert_eq!(bench.hear(client.id), [ClientOutput::Close]);
    for (number, request) in [(2, greeting()), (3, client.resumption())] {
        let id = bench.greet(1, number, request);
        assert_eq!(bench.hear(id), [ClientOutput::Close]);
    }
    assert_eq!(bench.service(1).connections().count(), 0);
    bench.at(2, |service, env| {
        service.begin_following(env, ServerId(LEADER), Epoch(1));
    });
    let id = bench.greet(2, 4, client.resumption());
    bench.settle();
    let again = Client { id, ..client };
    assert!(
        matches!(&bench.hear(id)[..], [ClientOutput::Connected(response)]
        if response.session == again.session)
    );
    let made = bench.ask(&again, 1, create("/e", CreateMode::Ephemeral));
    assert_eq!(
        made,
        path("/e"),
        "the leader takes their writes all the same"
    );
    // As a follower it serves.
    bench.at(1, |service, env| {
        service.begin_following(env, ServerId(2), Epoch(2));
    });
    let id = bench.greet(1, 5, greeting());
    assert_eq!(bench.hear(id), []);
}

/// Found by `check run service --scenario moves --crashes 1 --reconnects 1`: the transaction that had
/// opened the session bore the number under which the restarted server waited for the resumption, so the
/// session was open before what it had asked for elsewhere was applied, and could read the past.

#[test]
fn a_transaction_from_before_a_restart_opens_no_session() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.now_ms += 1;
    let (config, service) = bench.servers.get_mut(&2).unwrap();
    config.incarnation += 1;
    *service = Service::new(tree_with_secret(), Zxid::ZERO);
    service.begin_following(&mut Env::new(config), ServerId(LEADER), Epoch(1));
    let again = bench.greet(2, 2, client.resumption());
    let (zxid, opening) = bench.log[0].clone();
    bench.at(2, |service, env| service.apply(env, zxid, &opening));
    assert_eq!(
        bench.hear(again),
        [],
        "its own transaction is still to come"
    );
    bench.settle();
    let told = bench.hear(again);
    assert!(
        matches!(&told[..], [ClientOutput::Connected(_)]),
        "{told:?}"
    );
}

#[test]
fn a_session_resumes_at_another_server_and_leaves_its_old_connection() {
    let mut bench = Bench::new(3);
    let client = bench.connect(2, 1);
    assert_eq!(
        bench.ask(&client, 1, create("/e", CreateMode::Ephemeral)),
        path("/e")
    );
    // A write that is lost on its way, and the resumption elsewhere.
    bench.say(client.id, 2, create("/late", CreateMode::Persistent));
    let late = bench.under_way.pop_back().unwrap();
    let id = bench.greet(3, 2, client.resumption());
    bench.settle();
    let ClientOutput::Connected(response) = &bench.hear(id)[0] else {
        panic!("not resumed");
    };
    assert_eq!(
        (response.session, response.timeout_ms),
        (client.session, 4000)
    );
    assert_eq!(
        bench.hear(client.id),
        [
            client.reply(2, 3, Err(ErrorCode::SessionMoved)),
            ClientOutput::Close
        ]
    );
    // The write arrives after all, and has no effect.
    bench.under_way.push_back(late);
    bench.settle();
    assert!(!bench.service(1).tree().contains("/late"));
    assert!(bench.service(1).tree().contains("/e"));
    let resumed = Client { id, ..client };
    assert_eq!(
        bench.ask(&resumed, 3, create("/f", CreateMode::Persistent)),
        path("/f")
    );
}

#[test]
fn a_resumption_is_negotiated_anew_and_its_timeout_counts_from_then_on() {
    for (elsewhere, asked_ms, given_ms, ticks) in [
        (3, 20_000, 20_000, 21),
        (2, 20_000, 20_000, 21),
        (1, 4000, 4000, 5),
        (3, 50_000, 40_000, 41),
    ] {
        let mut bench = Bench::new(3);
        let client = bench.connect(2, 1);
        let made = bench.ask(&client, 1, create("/e", CreateMode::Ephemeral));
        assert_eq!(made, path("/e"));
        let request = ConnectRequest {
            timeout_ms: asked_ms,
            ..client.resumption()
        };
        let id = bench.greet(elsewhere, 2, request);
        bench.settle();
        let ClientOutput::Connected(response) = &bench.hear(id)[0] else {
            panic!("not resumed");
        };
        assert_eq!(response.timeout_ms, given_ms, "at {elsewhere}");
        // The old connection has lost it, whether or not the timeout has changed.
        assert_eq!(bench.hear(client.id), [ClientOutput::Close]);
        let told = |bench: &Bench, sid| bench.service(sid).tree().sessions()[&client.session];
        assert!((1..=3).all(|sid| told(&bench, sid) == given_ms));
        bench.session_ticks(ticks - 1);
        assert!(
            bench.service(1).tree().contains("/e"),
            "{ticks} ticks are allowed"
        );
        // A server names whom it has heard of in two ticks.
        bench.session_ticks(4);
        assert!(!bench.service(1).tree().contains("/e"));
    }
}

#[test]
fn the_ephemerals_of_a_closed_session_vanish_on_every_server() {
    let mut bench = Bench::new(3);
    let client = bench.connect(2, 1);
    let other = bench.connect(3, 2);
    assert!(
        bench
            .ask(&client, 1, create("/e", CreateMode::Ephemeral))
            .is_ok()
    );
    assert!(bench.ask(&other, 1, exists("/e", true)).is_ok());
    bench.say(client.id, 2, Request::CloseSession);
    bench.say(client.id, 3, create("/void", CreateMode::Persistent));
    bench.settle();
    assert_eq!(
        bench.hear(client.id),
        [client.reply(2, 4, Ok(Response::Empty)), ClientOutput::Close]
    );
    assert_eq!(bench.hear(other.id), [event(EventType::Deleted, "/e", 4)]);
    for sid in 1..=3 {
        assert!(!bench.service(sid).tree().contains("/e"));
        assert!(!bench.service(sid).tree().contains("/void"));
        assert_eq!(bench.service(sid).tree().sessions().len(), 1);
    }
}

#[test]
fn a_silent_session_expires_and_one_that_pings_does_not() {
    for sid in [1, 2] {
        let mut bench = Bench::new(2);
        let silent = bench.connect(sid, 1);
        let lively = bench.connect(sid, 2);
        for client in [&silent, &lively] {
            let node = format!("/{}", client.session);
            let made = bench.ask(client, 1, create(&node, CreateMode::Ephemeral));
            assert_eq!(made, path(&node));
        }
        // A timeout of 4 s is 4 session ticks: until then nothing may happen.
        bench.session_ticks(3);
        assert_eq!(bench.hear(silent.id), []);
        for xid in 0..20 {
            assert_eq!(bench.ask(&lively, xid, Request::Ping), Ok(Response::Empty));
            bench.session_ticks(2);
        }
        assert_eq!(bench.hear(silent.id), [ClientOutput::Close]);
        assert_eq!(bench.hear(lively.id), []);
        let sessions = bench.service(sid).tree().sessions();
        assert_eq!(sessions.keys().collect::<Vec<_>>(), [&lively.session]);
        assert_eq!(bench.service(sid).tree().ephemeral_count(), 1);
    }
}

#[test]
fn what_waits_when_a_session_expires_is_told_so() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    // Its writes do not reach the leader.
    bench.say(client.id, 1, create("/a", CreateMode::Persistent));
    bench.say(client.id, 2, exists("/a", false));
    let lost = bench.under_way.pop_front().unwrap();
    bench.servers.get_mut(&2).unwrap().1.touched.clear();
    bench.session_ticks(10);
    assert_eq!(
        bench.hear(client.id),
        [
            client.reply(1, 2, Err(ErrorCode::SessionExpired)),
            client.reply(2, 2, Err(ErrorCode::SessionExpired)),
            ClientOutput::Close
        ]
    );
    bench.under_way.push_back(lost);
    bench.settle();
    assert!(!bench.service(1).tree().contains("/a"));
}

#[test]
fn a_new_leader_gives_every_session_its_whole_timeout() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.session_ticks(4);
    bench.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    bench.session_ticks(4);
    let is_open = |bench: &Bench| {
        let sessions = bench.service(1).tree().sessions();
        sessions.contains_key(&client.session)
    };
    assert!(is_open(&bench));
    bench.session_ticks(2);
    assert!(!is_open(&bench));
}

#[test]
fn whoever_speaks_just_in_time_keeps_the_session_though_a_follower_tells_of_it_later() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.session_ticks(2);
    bench.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    // The first tick may have come at once, so less than the timeout of 4 s has passed.
    bench.session_ticks(4);
    assert_eq!(bench.ask(&client, 1, Request::Ping), Ok(Response::Empty));
    bench.session_ticks(5);
    let sessions = bench.service(1).tree().sessions();
    assert!(sessions.contains_key(&client.session));
}

#[test]
fn a_follower_that_repeats_whom_it_has_heard_of_prolongs_nothing() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.session_ticks(4);
    assert_eq!(bench.ask(&client, 1, Request::Ping), Ok(Response::Empty));
    // It tells of the client at the first tick.
    bench.session_ticks(6);
    assert!(!bench.service(1).tree().sessions().is_empty());
    bench.session_ticks(1);
    assert!(bench.service(1).tree().sessions().is_empty());
}

#[test]
fn a_connection_that_is_gone_leaves_nothing_but_its_session() {
    let mut bench = Bench::new(1);
    let client = bench.connect(1, 1);
    assert!(bench.ask(&client, 1, exists("/", true)).is_ok());
    bench.say(client.id, 2, create("/a", CreateMode::Persistent));
    bench.at(1, |service, env| {
        service.on_client(env, client.id, ClientInput::Disconnected);
    });
    bench.settle();
    assert_eq!(bench.hear(client.id), []);
    assert!(bench.service(1).tree().contains("/a"));
    assert_eq!(bench.service(1).connections().count(), 0);
    assert!(bench.service(1).watches.is_empty());
    assert_eq!(bench.service(1).tree().sessions().len(), 1);
}

#[test]
fn an_ephemeral_that_is_not_committed_yet_goes_with_its_session_when_that_expires() {
    let mut bench = Bench::new(2);
    let client = bench.connect(1, 1);
    bench.commits = false;
    bench.say(client.id, 1, create("/e", CreateMode::Ephemeral));
    bench.session_ticks(10);
    bench.commits = true;
    bench.settle();
    let tree = bench.service(2).tree();
    assert!(tree.sessions().is_empty() && !tree.contains("/e"));
    // The log names it, whoever reads that.
    let named = bench.log.iter().filter_map(|(_, txn)| match &txn.body {
        TxnBody::CloseSession { ephemerals } => Some(ephemerals.as_slice()),
        _ => None,
    });
    assert_eq!(named.collect::<Vec<_>>(), [["/e"]]);
}

#[test]
fn a_session_outlives_a_lost_word_of_its_client() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    for xid in 1..=5 {
        assert_eq!(bench.ask(&client, xid, Request::Ping), Ok(Response::Empty));
        for is_lost in [true, false, false] {
            bench.at(2, |service, env| service.on_session_timeout(env));
            if is_lost {
                bench.under_way.clear();
            }
            bench.settle();
            bench.at(1, |service, env| service.on_session_timeout(env));
            bench.settle();
        }
    }
    assert_eq!(bench.service(1).tree().sessions().len(), 1);
}

#[test]
fn a_leader_ends_at_once_what_owns_an_ephemeral_and_has_no_session() {
    let mut builder = TreeBuilder::new(Zxid(5));
    let [known, unknown, later] = [1, 2, 3].map(|id| SessionId(0x0900_0000_0000_0000 + id));
    for (path, owner) in [
        ("/", SessionId::default()),
        ("/known", known),
        ("/nobody", unknown),
        ("/later", later),
    ] {
        let mut node = Node::initial();
        node.ephemeral_owner = owner;
        builder.node(path, node).unwrap();
    }
    builder.session(known, 4000);
    let opened = Txn {
        session: later,
        cxid: 0,
        time: 0,
        body: TxnBody::CreateSession { timeout_ms: 4000 },
        digest: None,
    };
    let config = Config::new(ServerId(1), 7, Duration::from_millis(2000));
    let mut env = Env::new(&config);
    let mut service = Service::new(builder.finish().unwrap(), Zxid(5));
    let mut zxid = Zxid::new(Epoch(1), 1);
    service.begin_leading(&mut env, Epoch(2), [(zxid, &opened)].into_iter());
    service.apply(&mut env, zxid, &opened);
    let mut proposed = Vec::new();
    while let Some(txn) = service.next_proposal(
        &mut env,
        Zxid::new(Epoch(2), proposed.len() as u32 + 1),
        &EnsembleStatus::default,
    ) {
        proposed.push(txn);
    }
    let ended: Vec<_> = proposed
        .iter()
        .filter(|txn| matches!(txn.body, TxnBody::CloseSession { .. }))
        .collect();
    assert_eq!(ended.len(), 1, "{proposed:?}");
    assert_eq!(ended[0].session, unknown);
    for txn in &proposed {
        zxid = Zxid::new(Epoch(2), zxid.counter());
        service.apply(&mut env, zxid, txn);
        zxid = Zxid(zxid.0 + 1);
    }
    let left = ["/known", "/nobody", "/later"].map(|path| service.tree().contains(path));
    assert_eq!(left, [true, false, true]);
}

#[test]
fn who_greets_twice_is_sent_away() {
    let mut bench = Bench::new(1);
    let client = bench.connect(1, 1);
    assert_eq!(bench.greet(1, 1, greeting()), client.id);
    bench.settle();
    assert_eq!(bench.hear(client.id), [ClientOutput::Close]);
    assert_eq!(bench.service(1).connections().count(), 0);
}

#[test]
fn the_transactions_that_open_sessions_have_numbers_that_no_client_and_no_other_server_uses() {
    const TICKETS: i32 = 1 << 22;
    let mut numbers = std::collections::BTreeSet::new();
    let servers = [1, 2, 254, 255];
    for sid in servers {
        for (incarnation, before) in [
            (0, 0),
            (0, TICKETS - 2),
            (7, TICKETS - 2),
            (u64::MAX, TICKETS - 2),
        ] {
            let mut bench = Bench::new(2);
            let (config, service) = bench.servers.get_mut(&2).unwrap();
            (config.sid, config.incarnation) = (ServerId(sid), incarnation);
            // They go round and round, and one is in use.
            service.tickets = before;
            let place = (incarnation as i32 + 5) % TICKETS;
            let in_use = i32::MIN + i32::from(sid) * TICKETS + place.rem_euclid(TICKETS);
            service.openings.insert(in_use, Id::from(7));
            let clients = 600;
            for client in 0..clients {
                bench.greet(2, client, greeting());
            }
            let forwarded = bench
                .under_way
                .iter()
                .flat_map(|(.., message)| match message {
                    PeerMsg::Forward(forward) => &forward.writes[..],
                    other => panic!("{other:?}"),
                });
            let of_server: std::collections::BTreeSet<i32> = forwarded.map(|w| w.cxid).collect();
            assert_eq!(of_server.len(), clients, "two openings have one number");
            assert!(!of_server.contains(&in_use));
            let range = |number: &i32| (number - i32::MIN) / TICKETS;
            assert!(
                of_server
                    .iter()
                    .all(|number| range(number) == i32::from(sid))
            );
            numbers.extend(of_server);
        }
    }
    // Clients count from 1, and have a few negative numbers for what is no request of theirs.
    let (first, last) = (numbers.first().unwrap(), numbers.last().unwrap());
    assert!(*first > leader::NO_CXID && *last < -1000);
}

#[test]
fn another_session_that_was_opened_before_a_restart_is_not_the_one_that_is_being_opened() {
    let mut bench = Bench::new(2);
    let earlier = bench.connect(2, 1);
    let (config, service) = bench.servers.get_mut(&2).unwrap();
    // By chance both lives count their openings from the same place.
    config.incarnation += 1 << 22;
    *service = Service::new(tree_with_secret(), Zxid::ZERO);
    service.begin_following(&mut Env::new(config), ServerId(LEADER), Epoch(1));
    let id = bench.greet(2, 2, greeting());
    let (zxid, opening) = bench.log[0].clone();
    bench.at(2, |service, env| service.apply(env, zxid, &opening));
    assert_eq!(bench.hear(id), [], "its own transaction is still to come");
    bench.settle();
    assert!(
        matches!(&bench.hear(id)[..], [ClientOutput::Connected(response)]
        if response.session != earlier.session)
    );
}

#[test]
fn whatever_a_client_says_keeps_its_session() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    for _ in 0..5 {
        bench.session_ticks(3);
        bench.prove(client.id, Vec::new(), Ok(Response::Empty));
    }
    assert_eq!(bench.hear(client.id).len(), 5);
}

#[test]
fn a_forwarded_write_keeps_its_session_though_the_leader_hears_nothing_else_of_the_client() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    for xid in 1..=5 {
        for _ in 0..3 {
            bench.at(2, |service, env| service.on_session_timeout(env));
            bench.under_way.clear();
            bench.at(1, |service, env| service.on_session_timeout(env));
            bench.settle();
        }
        let answer = bench.ask(
            &client,
            xid,
            create("/n-", CreateMode::PersistentSequential),
        );
        assert!(answer.is_ok());
    }
}

#[test]
fn a_session_has_its_whole_timeout_from_the_answer_that_opens_it() {
    let mut bench = Bench::new(1);
    let client = bench.connect(1, 1);
    let made = bench.ask(&client, 1, create("/e", CreateMode::Ephemeral));
    assert_eq!(made, path("/e"));
    // The resumption takes as long as the leader has no quorum.
    bench.commits = false;
    let id = bench.greet(1, 2, client.resumption());
    bench.session_ticks(4);
    assert_eq!(bench.hear(id), []);
    bench.commits = true;
    bench.settle();
    assert!(matches!(&bench.hear(id)[..], [ClientOutput::Connected(_)]));
    bench.session_ticks(5);
    assert!(bench.service(1).tree().contains("/e"));
    bench.session_ticks(1);
    assert!(!bench.service(1).tree().contains("/e"));
}

#[test]
fn what_a_client_says_after_the_end_of_its_session_is_void() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.say(client.id, 1, Request::CloseSession);
    bench.prove(client.id, Vec::new(), Err(ErrorCode::AuthFailed));
    bench.settle();
    let last = client.reply(1, 2, Ok(Response::Empty));
    assert_eq!(bench.hear(client.id), [last, ClientOutput::Close]);
}

#[test]
fn a_write_that_reaches_the_leader_after_the_end_of_its_session_was_proposed_has_no_effect() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    bench.session_ticks(2);
    bench.commits = false;
    bench.session_ticks(5);
    let ended = bench.log.len();
    assert!(matches!(
        bench.log[ended - 1].1.body,
        TxnBody::CloseSession { .. }
    ));
    bench.say(client.id, 1, create("/a", CreateMode::Persistent));
    bench.settle();
    assert_eq!(bench.log.len(), ended);
    bench.commits = true;
    bench.settle();
    let told = client.reply(1, ended as u32, Err(ErrorCode::SessionExpired));
    assert_eq!(bench.hear(client.id), [told, ClientOutput::Close]);
}

#[test]
fn a_tree_that_replaces_another_closes_the_connections() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    assert!(bench.ask(&client, 1, exists("/a", true)).is_err());
    // Nobody can say here what happened in between, so no watch can be relied on.
    let (tree, applied) = (bench.service(1).tree().clone(), Zxid::new(Epoch(1), 50));
    bench.at(2, |service, env| service.restore(env, tree, applied));
    assert_eq!(bench.hear(client.id), [ClientOutput::Close]);
    assert_eq!(bench.service(2).applied(), applied);
    assert_eq!(bench.service(2).leader(ServerId(2)), None);
}

#[test]
fn a_leader_begins_with_all_that_its_history_holds() {
    let mut bench = Bench::new(1);
    let client = bench.connect(1, 1);
    bench.commits = false;
    bench.say(client.id, 1, create("/a", CreateMode::Persistent));
    bench.order();
    let (zxid, txn) = bench.log.last().unwrap().clone();
    // It is elected again before that is committed.
    bench.at(1, |service, env| {
        service.begin_leading(env, Epoch(1), [(zxid, &txn)].into_iter());
    });
    assert_eq!(bench.service(1).proposed(), Some(zxid));
    bench.hear(client.id);
    let id = bench.greet(1, 2, client.resumption());
    bench.say(id, 2, create("/a", CreateMode::Persistent));
    bench.commits = true;
    bench.settle();
    let told = client.reply(2, bench.log.len() as u32, Err(ErrorCode::NodeExists));
    assert_eq!(bench.hear(id).last(), Some(&told));
}

/// ZooKeeper takes such a write, so a client that has read once more may see it appear.
#[test]
fn a_write_that_was_under_way_has_no_effect_after_the_first_read_of_the_resumed_session() {
    // Whether or not the resumption changes its timeout.
    for timeout_ms in [4000, 5000] {
        let mut bench = Bench::new(3);
        let client = bench.connect(2, 1);
        bench.say(client.id, 1, create("/late", CreateMode::Persistent));
        let late = std::mem::take(&mut bench.under_way);
        assert!(!late.is_empty());
        let request = ConnectRequest {
            timeout_ms,
            ..client.resumption()
        };
        let id = bench.greet(3, 2, request);
        bench.settle();
        assert!(matches!(&bench.hear(id)[..], [ClientOutput::Connected(_)]));
        let resumed = Client { id, ..client };
        let first = bench.ask(&resumed, 1, exists("/late", false));
        assert_eq!(first, Err(ErrorCode::NoNode));
        bench.under_way = late;
        bench.settle();
        assert!(!bench.service(1).tree().contains("/late"));
    }
}

/// ZooKeeper closes it.
#[test]
fn a_refused_resumption_leaves_the_connection_of_the_session_alone() {
    let mut bench = Bench::new(2);
    let client = bench.connect(2, 1);
    let wrong = ConnectRequest {
        password: Bytes::from_static(b"wrong"),
        ..client.resumption()
    };
    for (number, sid) in [(2, 1), (3, 2)] {
        let id = bench.greet(sid, number, wrong.clone());
        bench.settle();
        assert_eq!(bench.hear(id), refusal());
    }
    assert_eq!(bench.ask(&client, 1, Request::Ping), Ok(Response::Empty));
}
