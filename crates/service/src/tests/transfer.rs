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

/// Returns the successors of the leader transfers that the leader starts.
fn leader_transfers(harness: &mut Harness) -> Vec<Option<ServerId>> {
    let (_, leader) = harness.servers.get_mut(&1).unwrap();
    Vec::from_iter(leader.take_committed_transfer().map(|it| it.to))
}

#[test]
fn leader_hands_over_once_when_the_request_is_committed() {
    for (request, successor) in [(ANY, None), (to(2), Some(ServerId(2)))] {
        let (mut harness, client) = harness();
        harness.commits = false;
        harness.send(client.id, 1, request);
        harness.settle();
        assert!(leader_transfers(&mut harness).is_empty());
        harness.commits = true;
        harness.settle();
        assert_eq!(leader_transfers(&mut harness), [successor]);
        assert!(leader_transfers(&mut harness).is_empty());
        assert_eq!(harness.receive(client.id).len(), 1);
    }
}

#[test]
fn no_acl_permits_an_operators_request() {
    let (mut harness, superuser) = harness();
    let limits = crate::tenants::LIMITS_PATH;
    let open_config = Request::SetAcl {
        path: keepright_data::znode::CONFIG.into(),
        acl: keepright_data::znode::acl::open_unsafe().to_vec(),
        version: -1,
    };
    let open_limits = with_data(create(limits, CreateMode::Persistent), Data::default());
    for request in [open_config, open_limits] {
        harness.call(&superuser, 1, request).unwrap();
    }
    let client = harness.connect(3, 2);
    let session = superuser.session;
    let to = keepright_types::version::Build::CURRENT.latest;
    let requests = [
        Request::RaiseVersion { to },
        set(limits, "writes=1 /", -1),
        delete(limits),
        Request::EndSession { session },
        ANY,
    ];
    let errors = requests.map(|request| harness.call(&client, 1, request).err());
    assert_eq!(errors, [Some(ErrorCode::NoAuth); 5]);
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
    assert!(leader_transfers(&mut harness).is_empty());
    for (config, _) in harness.servers.values_mut() {
        config.members = None;
    }
    assert_eq!(harness.call(&client, 6, ANY), Err(ErrorCode::Unimplemented));
}
