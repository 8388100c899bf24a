//! Tests of reconfiguration requests.

use super::super::reconfig::{agreed, change};
use super::*;
use keepright_data::jute::Reconfiguration;
use keepright_data::members::{Address, Move, Moves};
use keepright_data::znode::{CONFIG, TxnBody};
use keepright_types::quorum::ServerSet;

const THREE: &str = "server.1=a:1:2;9\nserver.2=b:1:2;9\nserver.3=c:1:2;9\nversion=0";
const JOINING: &str = "server.4=d:1:2;9";

/// Returns two servers of a reconfigurable ensemble of three, and a superuser client.
fn harness() -> (Harness, Client) {
    let mut harness = Harness::new(2);
    for (config, _) in harness.servers.values_mut() {
        config.members = Members::parse(THREE).ok();
        config.reconfig = true;
    }
    harness.ensemble.synchronized = ids(&[1, 2, 3]);
    lead(&mut harness);
    let client = superuser(&mut harness, 2, 1);
    (harness, client)
}

fn superuser(harness: &mut Harness, sid: u64, connection: usize) -> Client {
    let client = harness.connect(sid, connection);
    harness.send_auth_result(
        client.id,
        vec![AuthId::new("super", "")],
        Ok(Response::Empty),
    );
    harness.receive(client.id);
    client
}

fn ids(ids: &[u64]) -> ServerSet {
    ids.iter().copied().map(ServerId).collect()
}

fn lead(harness: &mut Harness) {
    harness.at(LEADER, |service, env| {
        service.begin_leading(env, Epoch(1), std::iter::empty());
    });
    harness.settle();
}

fn joining(line: &str) -> Reconfiguration {
    Reconfiguration {
        joining: line.to_owned(),
        version: -1,
        ..Reconfiguration::default()
    }
}

fn leaving(list: &str) -> Reconfiguration {
    Reconfiguration {
        leaving: list.to_owned(),
        ..joining("")
    }
}

fn shown(harness: &Harness, sid: u64) -> String {
    let node = harness.service(sid).tree().node(CONFIG).unwrap();
    String::from_utf8(node.data.to_vec()).unwrap()
}

#[test]
fn reconfig_returns_the_new_membership_and_fires_watches() {
    let (mut harness, client) = harness();
    harness.ensemble.synchronized = ids(&[1, 2, 3, 4]);
    assert!(harness.call(&client, 1, get(CONFIG, true)).is_ok());
    harness.send(client.id, 2, Request::Reconfig(joining(JOINING)));
    harness.settle();
    let zxid = harness.log.len() as u32;
    let received = harness.receive(client.id);
    let [event_received, ClientOutput::Reply { reply, .. }] = &received[..] else {
        panic!("{received:?}");
    };
    assert_eq!(*event_received, event(EventType::DataChanged, CONFIG, zxid));
    let Ok(Response::Data(data, stat)) = &reply.result else {
        panic!("{reply:?}");
    };
    let version = Zxid::new(Epoch(1), zxid);
    let text = format!(
        "server.1=a:1:2:participant;0.0.0.0:9\nserver.2=b:1:2:participant;0.0.0.0:9\nserver.3=c:1:2:participant;0.0.0.0:9\n\
         server.4=d:1:2:participant;0.0.0.0:9\nversion={:016x}",
        version.0
    );
    assert_eq!(
        (&**data, stat.version, stat.mzxid),
        (text.as_bytes(), -1, version)
    );
    assert_eq!(shown(&harness, 1), text);
    lead(&mut harness);
    assert_eq!(
        shown(&harness, 1),
        text,
        "a reconfiguration takes precedence over the configuration file"
    );
}

#[test]
fn invalid_reconfig_fails_with_zookeepers_error_codes() {
    let (mut harness, client) = harness();
    let all = |members: &str| Reconfiguration {
        members: members.to_owned(),
        ..joining("")
    };
    let at = |version| Reconfiguration {
        version,
        ..joining(JOINING)
    };
    let cases = [
        (at(7), ErrorCode::BadVersion),
        (joining("server.4=d:1:2"), ErrorCode::BadArguments),
        (leaving("2,3"), ErrorCode::BadArguments),
        (all("server.1=a:1:2;9"), ErrorCode::BadArguments),
        (all("nonsense"), ErrorCode::BadArguments),
        (all(","), ErrorCode::BadArguments),
        (all("server.4=d:1:2;9"), ErrorCode::BadArguments),
        (
            all("server.3=c:1:2;9,server.4=d:1:2;9"),
            ErrorCode::NewConfigNoQuorum,
        ),
        (
            joining("server.4=d:1:2;9,server.5=e:1:2;9,server.6=f:1:2;9"),
            ErrorCode::NewConfigNoQuorum,
        ),
    ];
    for (xid, (requested, code)) in (1..).zip(cases) {
        let context = format!("{requested:?}");
        assert_eq!(
            harness.call(&client, xid, Request::Reconfig(requested)),
            Err(code),
            "{context}"
        );
    }
    assert!(harness.warnings[0].contains("server.4 has no port for clients; add ;port"));
    assert!(harness.warnings[1].contains("fewer than two servers would vote"));
    let eve = harness.connect(2, 2);
    let without_quorum = joining("server.4=d:1:2;9,server.5=e:1:2;9,server.6=f:1:2;9");
    assert_eq!(
        harness.call(&eve, 8, Request::Reconfig(without_quorum)),
        Err(ErrorCode::NewConfigNoQuorum),
        "the membership is checked before the permission"
    );
    let beyond = Request::Reconfig(joining("server.-9=d:1:2;9"));
    assert_eq!(
        harness.call(&client, 9, beyond.clone()),
        Err(ErrorCode::BadArguments)
    );
    assert_eq!(harness.call(&eve, 9, beyond), Err(ErrorCode::NoAuth));
    let requested = Request::Reconfig(joining(JOINING));
    assert_eq!(
        harness.call(&eve, 1, requested.clone()),
        Err(ErrorCode::NoAuth)
    );
    harness.ensemble.is_changing = true;
    assert_eq!(
        harness.call(&client, 20, requested.clone()),
        Err(ErrorCode::ReconfigInProgress)
    );
    let leader = &mut harness.servers.get_mut(&LEADER).unwrap().0;
    leader.members = None;
    assert_eq!(
        harness.call(&client, 21, requested.clone()),
        Err(ErrorCode::Unimplemented)
    );
    let leader = &mut harness.servers.get_mut(&LEADER).unwrap().0;
    leader.reconfig = false;
    assert_eq!(
        harness.call(&client, 22, requested),
        Err(ErrorCode::ReconfigDisabled)
    );
}

#[test]
fn reconfig_waits_for_a_new_voter_and_keeps_the_order_of_its_session() {
    for catches_up in [true, false] {
        let (mut harness, client) = harness();
        let other = harness.connect(2, 2);
        harness.ensemble.catching_up = ids(&[4]);
        harness.send(client.id, 1, Request::Reconfig(joining(JOINING)));
        harness.send(client.id, 2, create("/a", CreateMode::Persistent));
        assert!(
            harness
                .call(&other, 1, create("/b", CreateMode::Persistent))
                .is_ok()
        );
        for _ in 0..2 {
            harness.settle();
            assert_eq!(harness.receive(client.id), []);
            harness.at(LEADER, Service::on_session_timeout);
            if catches_up {
                harness.ensemble.synchronized = ids(&[1, 2, 3, 4]);
                harness.ensemble.catching_up = ServerSet::EMPTY;
                break;
            }
        }
        harness.settle();
        let error = |output| match output {
            ClientOutput::Reply { reply, .. } => (reply.xid, reply.result.err()),
            other => panic!("{other:?}"),
        };
        let errors: Vec<_> = harness.receive(client.id).into_iter().map(error).collect();
        let expected = (!catches_up).then_some(ErrorCode::NewConfigNoQuorum);
        assert_eq!(errors, [(1, expected), (2, None)]);
    }
}

#[test]
fn voter_that_is_not_running_is_added_after_the_delay() {
    let (mut harness, client) = harness();
    harness.send(client.id, 1, Request::Reconfig(joining(JOINING)));
    for _ in 0..2 {
        harness.settle();
        assert!(!shown(&harness, 1).contains("server.4"));
        harness.at(LEADER, Service::on_session_timeout);
    }
    harness.settle();
    assert!(shown(&harness, 1).contains("server.4"));
}

#[test]
fn wildcard_address_is_replaced_or_rejected() {
    for learner_knows_it in [true, false] {
        let (mut harness, _) = harness();
        harness.ensemble.synchronized = ids(&[1, 2, 3, 4]);
        let wildcard = Members::parse(&THREE.replace("=a:", "=0.0.0.0:")).ok();
        for (sid, (config, _)) in &mut harness.servers {
            if *sid == LEADER || !learner_knows_it {
                config.members = wildcard.clone();
            }
        }
        lead(&mut harness);
        let client = superuser(&mut harness, 1, 2);
        let mut call = |line| {
            harness
                .call(&client, 1, Request::Reconfig(joining(line)))
                .err()
        };
        assert_eq!(call("server.4=[::]:1:2;9"), Some(ErrorCode::BadArguments));
        assert_eq!(
            call(JOINING),
            (!learner_knows_it).then_some(ErrorCode::BadArguments)
        );
        assert_eq!(call("server.1=a:1:2;9"), None);
        assert!(shown(&harness, 2).starts_with("server.1=a:1:2:"));
    }
}

#[test]
fn leader_stores_a_move_once_if_the_moved_server_confirms_it() {
    let (mut harness, client) = harness();
    harness.ensemble.synchronized = ids(&[1, 2, 3, 4]);
    assert!(
        harness
            .call(&client, 1, Request::Reconfig(joining(JOINING)))
            .is_ok()
    );
    let address = |line: &str| Address::all_of(&line.parse().unwrap()).next().unwrap();
    let server = ServerId(2);
    let from = vec![address("b:1:2")];
    let to = address("x:1:2");
    let edit = Move { server, from, to };
    harness.at(LEADER, |service, _| service.moves.insert(edit.clone()));
    lead(&mut harness);
    assert!(shown(&harness, 2).contains("server.2=b:"));
    harness.at(2, |service, _| service.moves.insert(edit));
    harness.ensemble.is_changing = true;
    lead(&mut harness);
    assert!(shown(&harness, 2).contains("server.2=b:"));
    harness.ensemble.is_changing = false;
    harness.at(LEADER, Service::on_session_timeout);
    harness.settle();
    assert!(shown(&harness, 2).contains("server.2=x:1:2:participant;0.0.0.0:9"));

    let client = superuser(&mut harness, 1, 2);
    let back = Request::Reconfig(joining("server.2=b:1:2;9"));
    assert!(harness.call(&client, 2, back).is_ok());
    lead(&mut harness);
    assert!(shown(&harness, 2).contains("server.2=b:"));
}

#[test]
fn single_voter_is_allowed_if_standalone_is_disabled() {
    let (mut harness, client) = harness();
    harness.servers.get_mut(&LEADER).unwrap().0.standalone = false;
    let response = harness.call(&client, 1, Request::Reconfig(leaving("2, 3")));
    assert!(response.is_ok(), "{response:?}");
    assert!(shown(&harness, 2).starts_with("server.1=a:1:2:participant;0.0.0.0:9\nversion="));
}

#[test]
fn membership_from_reconfig_is_distinguished_from_zookeepers() {
    let (mut harness, client) = harness();
    assert_eq!(
        agreed(harness.service(1).tree()),
        None,
        "it comes from the configuration file"
    );
    assert!(
        harness
            .call(&client, 1, Request::Reconfig(leaving("3")))
            .is_ok()
    );
    let known = agreed(harness.service(1).tree()).unwrap();
    assert_eq!(known.membership().voters, ids(&[1, 2]));
    let body = |data: &str| TxnBody::Reconfigure {
        data: data.as_bytes().to_vec().into(),
    };
    assert!(change(&body(&known.to_string())).is_some());
    assert_eq!(
        change(&TxnBody::Activate),
        Some(keepright_zab::Change::Activate)
    );
    assert_eq!(change(&body("server.1=a:1:2;9\nversion=100000007")), None);
}

#[test]
fn leader_continues_after_a_transaction_that_zab_proposed() {
    let (mut harness, client) = harness();
    let zxid = Zxid::new(Epoch(1), harness.log.len() as u32 + 1);
    let txn = Txn {
        session: SessionId::default(),
        cxid: i32::MIN,
        time: 0,
        body: TxnBody::Activate,
        digest: None,
    };
    harness.log.push((zxid, txn.clone()));
    harness.at(LEADER, |service, _| service.record_proposal(zxid, &txn));
    assert_eq!(harness.service(LEADER).proposed(), Some(zxid));
    assert!(
        harness
            .call(&client, 1, create("/a", CreateMode::Persistent))
            .is_ok()
    );
    assert_eq!(harness.service(2).applied(), Zxid(zxid.0 + 1));
}

#[test]
fn conditional_reconfig_checks_the_version() {
    let (mut harness, client) = harness();
    let at = |version| {
        Request::Reconfig(Reconfiguration {
            version,
            ..leaving("3")
        })
    };
    // The version of the configured membership is the zxid that wrote it, in both the text and the
    // stat.
    let first = harness.service(1).tree().node(CONFIG).unwrap().mzxid.0;
    let text = shown(&harness, 2);
    assert!(
        text.ends_with(&format!(";0.0.0.0:9\nversion={first:x}")),
        "{text}"
    );
    assert_eq!(harness.call(&client, 1, at(0)), Err(ErrorCode::BadVersion));
    assert!(harness.call(&client, 2, at(first as i64)).is_ok());
    let version = agreed(harness.service(1).tree())
        .unwrap()
        .version()
        .unwrap();
    assert_eq!(
        harness.call(&client, 3, at(first as i64)),
        Err(ErrorCode::BadVersion)
    );
    assert!(harness.call(&client, 4, at(version.0 as i64)).is_ok());
}

#[test]
fn history_provides_addresses_of_active_and_proposed_members() {
    let configured = Members::parse(THREE).unwrap();
    let other = |line: &str, counter| {
        let zxid = Zxid::new(Epoch(1), counter);
        let members = configured.change(&["1"], &[line]).unwrap();
        let data = members.proposed_at(zxid).to_string().into_bytes().into();
        (zxid, TxnBody::Reconfigure { data })
    };
    let with = |bodies: &[(Zxid, TxnBody)]| {
        let mut history = History::default();
        for (zxid, body) in bodies {
            let txn = Txn {
                session: SessionId::default(),
                cxid: 0,
                time: 0,
                body: body.clone(),
                digest: None,
            };
            history.append(*zxid, txn.into());
        }
        let servers =
            super::super::reconfig::servers(Some(&configured), &history, &Moves::default());
        servers.keys().map(|server| server.0).collect::<Vec<_>>()
    };
    let activation = |counter| (Zxid::new(Epoch(1), counter), TxnBody::Activate);
    let fourth = other(JOINING, 2);
    let fifth = other("server.5=e:1:2;9", 4);
    assert_eq!(with(&[]), [1, 2, 3]);
    assert_eq!(with(std::slice::from_ref(&fourth)), [1, 2, 3, 4]);
    assert_eq!(with(&[fourth.clone(), activation(3)]), [2, 3, 4]);
    assert_eq!(with(&[fourth, activation(3), fifth]), [2, 3, 4, 5]);
}

/// A list in the form that a reconfiguration stores.
const FORGED: &str = "server.7=z:1:2;9\nversion=0000000100000002";

#[test]
fn superuser_of_a_standalone_server_can_write_the_config_znode() {
    let mut harness = Harness::new(1);
    let watcher = harness.connect(1, 1);
    assert!(harness.call(&watcher, 1, get(CONFIG, true)).is_ok());
    let denied = harness.call(&watcher, 2, set(CONFIG, FORGED, -1));
    assert_eq!(denied, Err(ErrorCode::NoAuth));
    let client = superuser(&mut harness, 1, 2);
    assert!(harness.call(&client, 1, set(CONFIG, FORGED, 0)).is_ok());
    let changed = event(EventType::DataChanged, CONFIG, harness.log.len() as u32);
    assert_eq!(harness.receive(watcher.id), [changed]);
    assert_eq!(shown(&harness, 1), FORGED);
    assert_eq!(agreed(harness.service(1).tree()), None);
}

#[test]
fn set_data_never_changes_the_membership() {
    let (mut harness, client) = harness();
    assert!(harness.call(&client, 1, set(CONFIG, FORGED, -1)).is_ok());
    assert_eq!(shown(&harness, 2), FORGED);
    lead(&mut harness);
    assert!(shown(&harness, 2).starts_with("server.1=a:"));

    let client = superuser(&mut harness, 1, 2);
    assert!(harness.call(&client, 1, set(CONFIG, FORGED, -1)).is_ok());
    let removal = Request::Reconfig(leaving("3"));
    assert!(harness.call(&client, 2, removal).is_ok());
    let rejected = harness.call(&client, 3, set(CONFIG, FORGED, -1));
    assert_eq!(rejected, Err(ErrorCode::BadArguments));
    let stored = agreed(harness.service(1).tree()).unwrap();
    assert_eq!(stored.membership().voters, ids(&[1, 2]));
}
