//! Tests of what a client can learn about a znode that it may not read.

use super::*;
use keepright_data::jute::ClientInfo;

const OWNER: &str = "bob:secret";

/// Changes a create or a setACL request so that only the owner has permissions.
fn private(mut request: Request) -> Request {
    let (Request::Create { acl, .. } | Request::SetAcl { acl, .. }) = &mut request else {
        panic!("{request:?} has no ACL");
    };
    *acl = vec![Acl {
        perms: Perms::ALL,
        who: AuthId::digest(OWNER.as_bytes()),
    }];
    request
}

fn open(path: &str) -> Request {
    Request::SetAcl {
        path: path.into(),
        acl: acl::open_unsafe().to_vec(),
        version: -1,
    }
}

/// Connects the owner and an unauthenticated client.
fn two_clients(harness: &mut Harness) -> (Client, Client) {
    let owner = harness.connect(1, 1);
    let other_client = harness.connect(1, 2);
    harness.authenticate(&owner, OWNER);
    (owner, other_client)
}

fn do_all(harness: &mut Harness, client: &Client, requests: impl IntoIterator<Item = Request>) {
    for request in requests {
        let context = format!("{request:?}");
        assert!(harness.call(client, 1, request).is_ok(), "{context}");
    }
}

#[test]
fn set_watches_hides_unreadable_changes_and_keeps_the_watches() {
    let mut harness = Harness::new(1);
    let (owner, other_client) = two_clients(&mut harness);
    let persistent = CreateMode::Persistent;
    do_all(
        &mut harness,
        &owner,
        ["/data", "/list"].map(|p| create(p, persistent)),
    );
    let seen = harness.service(1).applied();
    let changes = [
        private(open("/data")),
        set("/data", "y", -1),
        private(open("/list")),
        create("/list/child", persistent),
        private(create("/new", persistent)),
    ];
    do_all(&mut harness, &owner, changes);
    let request = Request::SetWatches(SetWatches {
        relative_zxid: seen,
        data: vec!["/data".into(), "/gone".into()],
        exists: vec!["/new".into()],
        children: vec!["/list".into()],
        ..SetWatches::default()
    });
    harness.send(other_client.id, -8, request);
    let gone = WatchEvent {
        kind: EventType::Deleted,
        path: "/gone".into(),
        zxid: crate::watches::NO_ZXID,
    };
    // A deletion needs no permission, because exists reveals it to any client.
    let received = harness.receive(other_client.id);
    assert_eq!(received.len(), 2, "{received:?}");
    assert_eq!(received[0], ClientOutput::Events(gone.into()));
    do_all(&mut harness, &owner, ["/data", "/list", "/new"].map(open));
    assert_eq!(
        harness.receive(other_client.id),
        [],
        "a change of an ACL fires no watch"
    );
    let changes = [set("/data", "z", -1), delete("/list/child"), delete("/new")];
    do_all(&mut harness, &owner, changes);
    let actual = [
        event(EventType::DataChanged, "/data", 13),
        event(EventType::ChildrenChanged, "/list", 14),
        event(EventType::Deleted, "/new", 15),
    ];
    assert_eq!(harness.receive(other_client.id), actual);
}

#[test]
fn watch_fires_on_the_first_readable_change() {
    let mut harness = Harness::new(1);
    let (owner, other_client) = two_clients(&mut harness);
    assert!(harness.call(&other_client, 1, exists("/p", true)).is_err());
    let changes = [
        private(create("/p", CreateMode::Persistent)),
        set("/p", "y", -1),
        open("/p"),
    ];
    do_all(&mut harness, &owner, changes);
    assert_eq!(harness.receive(other_client.id), []);
    do_all(
        &mut harness,
        &owner,
        [set("/p", "z", -1), set("/p", "again", -1)],
    );
    let actual = [event(EventType::DataChanged, "/p", 6)];
    assert_eq!(harness.receive(other_client.id), actual);
}

#[test]
fn responses_reveal_only_the_existence_of_an_unreadable_znode() {
    let mut harness = Harness::new(1);
    let (owner, other_client) = two_clients(&mut harness);
    let persistent = CreateMode::Persistent;
    let made = [
        private(create("/p", persistent)),
        create("/p/open", persistent),
        private(create("/p/e", CreateMode::Ephemeral)),
    ];
    do_all(&mut harness, &owner, made);
    let path = || "/p".to_owned();
    let children = [false, true];
    let with_stat = |with_stat| Request::GetChildren {
        path: path(),
        watch: true,
        with_stat,
    };
    let rejected = [
        get("/p", true),
        exists("/p", true),
        Request::GetAcl { path: path() },
        Request::GetAllChildrenNumber { path: path() },
        set("/p", "y", 7),
        open("/p"),
        create("/p/open", persistent),
        create("/p/new", persistent),
        delete("/p/open"),
        delete("/p/none"),
    ];
    for request in rejected.into_iter().chain(children.map(with_stat)) {
        let context = format!("{request:?}");
        let response = harness.call(&other_client, 1, request);
        assert_eq!(response, Err(ErrorCode::NoAuth), "{context}");
    }
    assert!(harness.service(1).watches.is_empty());
    // A missing znode gives NoNode to any client, and ACLs are not inherited.
    let none = harness.call(&other_client, 1, get("/p/none", false));
    assert_eq!(none, Err(ErrorCode::NoNode));
    assert!(
        harness
            .call(&other_client, 1, get("/p/open", false))
            .is_ok()
    );
    let error = |error| MultiResult::Error(Some(error));
    let reads = Request::MultiRead(vec![get("/p", false), get("/none", false)]);
    let parts = vec![error(ErrorCode::NoAuth), error(ErrorCode::NoNode)];
    assert_eq!(
        harness.call(&other_client, 1, reads),
        Ok(Response::Multi(parts))
    );
    let check = Request::Check {
        path: path(),
        version: 7,
    };
    let multi = Request::Multi(vec![check, set("/p/open", "y", -1)]);
    let parts = vec![
        error(ErrorCode::NoAuth),
        error(ErrorCode::RuntimeInconsistency),
    ];
    assert_eq!(
        harness.call(&other_client, 1, multi),
        Ok(Response::Multi(parts))
    );
    let ephemerals = Request::GetEphemerals { prefix: "/".into() };
    let own = harness.call(&other_client, 1, ephemerals);
    assert_eq!(own, Ok(Response::Ephemerals(vec![])));
    let address = ClientInfo {
        scheme: "ip".into(),
        user: "127.0.0.1".into(),
    };
    let it = harness.call(&other_client, 1, Request::WhoAmI);
    assert_eq!(it, Ok(Response::WhoAmI(vec![address])));
}

#[test]
fn get_acl_hides_password_hashes_without_admin_permission() {
    let mut harness = Harness::new(1);
    let (owner, reader) = two_clients(&mut harness);
    let entry = |perms, who| Acl { perms, who };
    let full = vec![
        entry(Perms::ALL, AuthId::digest(OWNER.as_bytes())),
        entry(Perms::READ, AuthId::new("ip", "127.0.0.1")),
    ];
    let Request::Create {
        path, data, mode, ..
    } = create("/p", CreateMode::Persistent)
    else {
        unreachable!("it is a create");
    };
    let made = Request::Create {
        path,
        data,
        acl: full.clone(),
        mode,
        with_stat: false,
    };
    do_all(&mut harness, &owner, [made]);
    let mut actual = |client: &Client| {
        let path = "/p".to_owned();
        match harness.call(client, 2, Request::GetAcl { path }) {
            Ok(Response::Acl(list, _)) => list,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(actual(&owner), full);
    let hidden = entry(Perms::ALL, AuthId::new("digest", "bob:x"));
    assert_eq!(actual(&reader), [hidden, full[1].clone()]);
}

#[test]
fn certificate_identity_applies_from_the_handshake() {
    for local_sessions in [false, true] {
        let mut harness = Harness::new(1);
        harness.servers.get_mut(&1).unwrap().0.local_sessions = local_sessions;
        let id = Id::from(1 << 32);
        harness.at.insert(id, 1);
        let input = ClientInput::Connect {
            request: connect_request(),
            from: IpAddr::V4(Ipv4Addr::LOCALHOST),
            auth_ids: vec![AuthId::new("x509", "CN=bob")],
        };
        harness.at(1, |service, env| service.on_client(env, id, input));
        harness.send(id, 1, Request::WhoAmI);
        harness.settle();
        let received = harness.receive(id);
        let Some(ClientOutput::Reply { reply, .. }) = received.last() else {
            panic!("{received:?}");
        };
        let Ok(Response::WhoAmI(who)) = &reply.result else {
            panic!("{reply:?}");
        };
        assert_eq!(who[1].user, "CN=bob");
    }
}
