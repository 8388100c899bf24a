//! Tests of leadership transfer.

use super::*;
use keepright_types::quorum::ServerSet;

const THREE: &str = "server.1=a:1:2;9\nserver.2=b:1:2;9\nserver.3=c:1:2;9\nversion=0";

/// Returns an ensemble led by server 1, and a superuser client on server 2.
fn harness() -> (Harness, Client) {
    let mut harness = Harness::new(3);
    for (config, _) in harness.servers.values_mut() {
        config.members = Members::parse(THREE).ok();
    }
    harness.ensemble.synchronized = [1, 2, 3].map(ServerId).into_iter().collect();
    let client = harness.connect(2, 1);
    let superuser = vec![AuthId::new("super", "")];
    harness.send_auth_result(client.id, superuser, Ok(Response::Empty));
    harness.receive(client.id);
    (harness, client)
}

fn to(id: u64) -> Request {
    let to = Some(ServerId(id));
    Request::MoveLeader { to }
}

const ANY: Request = Request::MoveLeader { to: None };

fn yielding_servers(harness: &Harness) -> Vec<u64> {
    let ids = harness.servers.keys().copied();
    ids.filter(|id| harness.service(*id).yields_leadership())
        .collect()
}

#[test]
fn leader_steps_down_at_commit_and_other_voters_yield_earlier() {
    let (mut harness, client) = harness();
    assert_eq!(harness.call(&client, 1, ANY), Ok(Response::Empty));
    assert_eq!(yielding_servers(&harness), [1]);

    let (mut harness, client) = self::harness();
    harness.commits = false;
    harness.send(client.id, 1, to(2));
    harness.settle();
    assert_eq!(
        yielding_servers(&harness),
        [3],
        "the transfer is not committed yet"
    );
    harness.commits = true;
    harness.settle();
    assert_eq!(yielding_servers(&harness), [1, 3]);
    assert_eq!(harness.receive(client.id).len(), 1);
}

#[test]
fn voter_that_was_down_yields_when_its_link_comes_up() {
    let (mut harness, client) = harness();
    assert!(harness.call(&client, 1, to(2)).is_ok());
    harness.at(3, |service, _| {
        *service = Service::new(service.tree.clone(), service.applied)
    });
    let links = [2, 3].map(ServerId).into_iter().collect();
    harness.at(1, |service, env| service.repeat_transfer(env, links));
    harness.settle();
    assert_eq!(yielding_servers(&harness), [1, 3]);
}

#[test]
fn yielding_ends_with_a_new_epoch() {
    let (mut harness, client) = harness();
    assert!(harness.call(&client, 1, to(2)).is_ok());
    harness.at(3, |service, env| {
        service.begin_following(env, ServerId(1), Epoch(1));
    });
    assert_eq!(yielding_servers(&harness), [1, 3], "it is the same epoch");
    harness.at(3, |service, env| {
        service.begin_following(env, ServerId(2), Epoch(2));
    });
    assert_eq!(yielding_servers(&harness), [1]);
}

#[test]
fn server_that_is_elected_stops_yielding() {
    let (mut harness, client) = harness();
    assert!(harness.call(&client, 1, to(2)).is_ok());
    assert_eq!(yielding_servers(&harness), [1, 3]);
    harness.at(3, |service, env| {
        service.begin_leading(env, Epoch(2), std::iter::empty());
    });
    assert_eq!(yielding_servers(&harness), [1]);
}

#[test]
fn decline_request_from_a_non_leader_is_ignored() {
    let (mut harness, _) = harness();
    let epoch = Epoch(1);
    harness.deliver(3, 2, PeerMsg::DeclineLeadership { epoch });
    assert!(yielding_servers(&harness).is_empty());
}

#[test]
fn learner_that_is_catching_up_yields_too() {
    let (mut harness, _) = harness();
    harness.at(3, |service, env| service.end(env));
    harness.deliver(1, 3, PeerMsg::DeclineLeadership { epoch: Epoch(1) });
    assert_eq!(yielding_servers(&harness), [3]);
}

#[test]
fn transfer_fails_without_a_successor_or_permission() {
    let (mut harness, client) = harness();
    let other_client = harness.connect(3, 2);
    assert_eq!(harness.call(&other_client, 1, ANY), Err(ErrorCode::NoAuth));
    for (xid, id) in [(1, 1), (2, 4)] {
        assert_eq!(
            harness.call(&client, xid, to(id)),
            Err(ErrorCode::BadArguments)
        );
    }
    harness.ensemble.is_changing = true;
    let changing = Err(ErrorCode::ReconfigInProgress);
    assert_eq!(harness.call(&client, 3, ANY), changing);
    assert_eq!(harness.call(&other_client, 3, ANY), Err(ErrorCode::NoAuth));
    harness.ensemble.is_changing = false;
    harness.ensemble.synchronized.remove(ServerId(2));
    let missing = Err(ErrorCode::NewConfigNoQuorum);
    assert_eq!(harness.call(&client, 4, to(2)), missing);
    harness.ensemble.synchronized = ServerSet::of(ServerId(1));
    assert_eq!(harness.call(&client, 5, ANY), missing);
    assert!(yielding_servers(&harness).is_empty());
    for (config, _) in harness.servers.values_mut() {
        config.members = None;
    }
    assert_eq!(harness.call(&client, 6, ANY), Err(ErrorCode::Unimplemented));
}
