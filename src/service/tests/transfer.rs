//! Another leader because somebody asks for it.

use super::*;
use types::quorum::ServerSet;

const THREE: &str = "server.1=a:1:2;9\nserver.2=b:1:2;9\nserver.3=c:1:2;9\nversion=0";

/// An ensemble whose first server leads, and the superuser at its second.
fn bench() -> (Bench, Client) {
    let mut bench = Bench::new(3);
    for (config, _) in bench.servers.values_mut() {
        config.members = Members::parse(THREE).ok();
    }
    bench.ensemble.synchronized = [1, 2, 3].map(ServerId).into_iter().collect();
    let client = bench.connect(2, 1);
    let superuser = vec![AuthId::new("super", "")];
    bench.prove(client.id, superuser, Ok(Response::Empty));
    bench.hear(client.id);
    (bench, client)
}

fn to(id: u8) -> Request {
    let to = Some(ServerId(id));
    Request::MoveLeader { to }
}

const ANY: Request = Request::MoveLeader { to: None };

fn who_must_not_lead(bench: &Bench) -> Vec<u8> {
    let ids = bench.servers.keys().copied();
    ids.filter(|id| bench.service(*id).must_not_lead())
        .collect()
}

#[test]
fn the_leader_makes_room_when_that_is_committed_and_the_others_for_the_one_that_is_named() {
    let (mut bench, client) = bench();
    assert_eq!(bench.ask(&client, 1, ANY), Ok(Response::Empty));
    assert_eq!(who_must_not_lead(&bench), [1]);

    let (mut bench, client) = self::bench();
    bench.commits = false;
    bench.say(client.id, 1, to(2));
    bench.settle();
    assert_eq!(who_must_not_lead(&bench), [3], "nothing is decided yet");
    bench.commits = true;
    bench.settle();
    assert_eq!(who_must_not_lead(&bench), [1, 3]);
    assert_eq!(bench.hear(client.id).len(), 1);
}

#[test]
fn all_may_lead_again_under_the_next_leader_or_after_some_time() {
    let (mut bench, client) = bench();
    assert!(bench.ask(&client, 1, to(2)).is_ok());
    bench.at(3, |service, env| {
        service.begin_following(env, ServerId(1), Epoch(1));
    });
    assert_eq!(who_must_not_lead(&bench), [1, 3], "it is the same epoch");
    bench.at(3, |service, env| {
        service.begin_following(env, ServerId(2), Epoch(2));
    });
    assert_eq!(who_must_not_lead(&bench), [1]);
    bench.session_ticks(9);
    assert_eq!(who_must_not_lead(&bench), [1]);
    bench.session_ticks(1);
    assert!(who_must_not_lead(&bench).is_empty());
}

#[test]
fn who_is_elected_though_he_was_to_make_room_leads() {
    let (mut bench, client) = bench();
    assert!(bench.ask(&client, 1, to(2)).is_ok());
    assert_eq!(who_must_not_lead(&bench), [1, 3]);
    bench.at(3, |service, env| {
        service.begin_leading(env, Epoch(2), std::iter::empty());
    });
    assert_eq!(who_must_not_lead(&bench), [1]);
}

#[test]
fn nobody_makes_room_because_another_server_than_his_leader_says_so() {
    let (mut bench, _) = bench();
    let epoch = Epoch(1);
    bench.deliver(3, 2, PeerMsg::DeclineLeadership { epoch });
    assert!(who_must_not_lead(&bench).is_empty());
}

#[test]
fn the_leader_stays_if_nobody_could_take_over_or_a_stranger_asks() {
    let (mut bench, client) = bench();
    let stranger = bench.connect(3, 2);
    assert_eq!(bench.ask(&stranger, 1, ANY), Err(ErrorCode::NoAuth));
    for (xid, id) in [(1, 1), (2, 4)] {
        assert_eq!(
            bench.ask(&client, xid, to(id)),
            Err(ErrorCode::BadArguments)
        );
    }
    bench.ensemble.is_changing = true;
    let changing = Err(ErrorCode::ReconfigInProgress);
    assert_eq!(bench.ask(&client, 3, ANY), changing);
    assert_eq!(bench.ask(&stranger, 3, ANY), Err(ErrorCode::NoAuth));
    bench.ensemble.is_changing = false;
    bench.ensemble.synchronized.remove(ServerId(2));
    let missing = Err(ErrorCode::NewConfigNoQuorum);
    assert_eq!(bench.ask(&client, 4, to(2)), missing);
    bench.ensemble.synchronized = ServerSet::of(ServerId(1));
    assert_eq!(bench.ask(&client, 5, ANY), missing);
    assert!(who_must_not_lead(&bench).is_empty());
    for (config, _) in bench.servers.values_mut() {
        config.members = None;
    }
    assert_eq!(bench.ask(&client, 6, ANY), Err(ErrorCode::Unimplemented));
}
