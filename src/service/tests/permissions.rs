//! Permissions: what a client is told of a znode that it may not read.

use super::*;
use jute::ClientInfo;

const OWNER: &str = "bob:secret";

/// A create or a setACL for its owner alone.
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

/// The owner and a stranger.
fn two_clients(bench: &mut Bench) -> (Client, Client) {
    let (owner, stranger) = (bench.connect(1, 1), bench.connect(1, 2));
    bench.authenticate(&owner, OWNER);
    (owner, stranger)
}

fn do_all(bench: &mut Bench, client: &Client, requests: impl IntoIterator<Item = Request>) {
    for request in requests {
        let context = format!("{request:?}");
        assert!(bench.ask(client, 1, request).is_ok(), "{context}");
    }
}

#[test]
fn set_watches_tells_nobody_of_what_he_may_not_read_and_goes_on_watching() {
    let mut bench = Bench::new(1);
    let (owner, stranger) = two_clients(&mut bench);
    let persistent = CreateMode::Persistent;
    do_all(
        &mut bench,
        &owner,
        ["/data", "/list"].map(|p| create(p, persistent)),
    );
    let seen = bench.service(1).applied();
    let changes = [
        private(open("/data")),
        set("/data", "y", -1),
        private(open("/list")),
        create("/list/child", persistent),
        private(create("/new", persistent)),
    ];
    do_all(&mut bench, &owner, changes);
    let request = Request::SetWatches(SetWatches {
        relative_zxid: seen,
        data: vec!["/data".into(), "/gone".into()],
        exists: vec!["/new".into()],
        children: vec!["/list".into()],
        ..SetWatches::default()
    });
    bench.say(stranger.id, -8, request);
    let gone = WatchEvent {
        kind: EventType::Deleted,
        path: "/gone".into(),
        zxid: crate::watches::NO_ZXID,
    };
    // That a znode is not there is no secret: exists tells it to everybody.
    let heard = bench.hear(stranger.id);
    assert_eq!(heard.len(), 2, "{heard:?}");
    assert_eq!(heard[0], ClientOutput::Event(gone));
    do_all(&mut bench, &owner, ["/data", "/list", "/new"].map(open));
    assert_eq!(
        bench.hear(stranger.id),
        [],
        "a change of an ACL fires no watch"
    );
    let changes = [set("/data", "z", -1), delete("/list/child"), delete("/new")];
    do_all(&mut bench, &owner, changes);
    let told = [
        event(EventType::DataChanged, "/data", 13),
        event(EventType::ChildrenChanged, "/list", 14),
        event(EventType::Deleted, "/new", 15),
    ];
    assert_eq!(bench.hear(stranger.id), told);
}

#[test]
fn a_watch_waits_for_a_change_that_its_client_may_know_of() {
    let mut bench = Bench::new(1);
    let (owner, stranger) = two_clients(&mut bench);
    assert!(bench.ask(&stranger, 1, exists("/p", true)).is_err());
    let changes = [
        private(create("/p", CreateMode::Persistent)),
        set("/p", "y", -1),
        open("/p"),
    ];
    do_all(&mut bench, &owner, changes);
    assert_eq!(bench.hear(stranger.id), []);
    do_all(
        &mut bench,
        &owner,
        [set("/p", "z", -1), set("/p", "again", -1)],
    );
    let told = [event(EventType::DataChanged, "/p", 6)];
    assert_eq!(bench.hear(stranger.id), told);
}

#[test]
fn no_answer_tells_of_a_znode_that_its_client_may_not_read_but_that_there_is_one() {
    let mut bench = Bench::new(1);
    let (owner, stranger) = two_clients(&mut bench);
    let persistent = CreateMode::Persistent;
    let made = [
        private(create("/p", persistent)),
        create("/p/open", persistent),
        private(create("/p/e", CreateMode::Ephemeral)),
    ];
    do_all(&mut bench, &owner, made);
    let path = || "/p".to_owned();
    let (children, with_stat) = ([false, true], |with_stat| Request::GetChildren {
        path: path(),
        watch: true,
        with_stat,
    });
    let refused = [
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
    for request in refused.into_iter().chain(children.map(with_stat)) {
        let context = format!("{request:?}");
        let answer = bench.ask(&stranger, 1, request);
        assert_eq!(answer, Err(ErrorCode::NoAuth), "{context}");
    }
    assert!(bench.service(1).watches.is_empty());
    // What is not there is not there for anybody; and each znode has an ACL of its own.
    let none = bench.ask(&stranger, 1, get("/p/none", false));
    assert_eq!(none, Err(ErrorCode::NoNode));
    assert!(bench.ask(&stranger, 1, get("/p/open", false)).is_ok());
    let error = |error| MultiResult::Error(Some(error));
    let reads = Request::MultiRead(vec![get("/p", false), get("/none", false)]);
    let parts = vec![error(ErrorCode::NoAuth), error(ErrorCode::NoNode)];
    assert_eq!(bench.ask(&stranger, 1, reads), Ok(Response::Multi(parts)));
    let check = Request::Check {
        path: path(),
        version: 7,
    };
    let multi = Request::Multi(vec![check, set("/p/open", "y", -1)]);
    let parts = vec![
        error(ErrorCode::NoAuth),
        error(ErrorCode::RuntimeInconsistency),
    ];
    assert_eq!(bench.ask(&stranger, 1, multi), Ok(Response::Multi(parts)));
    let ephemerals = Request::GetEphemerals { prefix: "/".into() };
    let own = bench.ask(&stranger, 1, ephemerals);
    assert_eq!(own, Ok(Response::Ephemerals(vec![])));
    let address = ClientInfo {
        scheme: "ip".into(),
        user: "127.0.0.1".into(),
    };
    let it = bench.ask(&stranger, 1, Request::WhoAmI);
    assert_eq!(it, Ok(Response::WhoAmI(vec![address])));
}

#[test]
fn an_acl_is_shown_to_who_may_read_or_change_it_and_password_hashes_to_who_may_change_it() {
    let mut bench = Bench::new(1);
    let (owner, reader) = two_clients(&mut bench);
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
    do_all(&mut bench, &owner, [made]);
    let mut told = |client: &Client| {
        let path = "/p".to_owned();
        match bench.ask(client, 2, Request::GetAcl { path }) {
            Ok(Response::Acl(list, _)) => list,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(told(&owner), full);
    let hidden = entry(Perms::ALL, AuthId::new("digest", "bob:x"));
    assert_eq!(told(&reader), [hidden, full[1].clone()]);
}

#[test]
fn what_a_client_has_proved_by_its_certificate_counts_from_the_beginning() {
    for local_sessions in [false, true] {
        let mut bench = Bench::new(1);
        bench.servers.get_mut(&1).unwrap().0.local_sessions = local_sessions;
        let id = Id::from(1 << 32);
        bench.at.insert(id, 1);
        let input = ClientInput::Connect {
            request: greeting(),
            from: IpAddr::V4(Ipv4Addr::LOCALHOST),
            proved: vec![AuthId::new("x509", "CN=bob")],
        };
        bench.at(1, |service, env| service.on_client(env, id, input));
        bench.say(id, 1, Request::WhoAmI);
        bench.settle();
        let heard = bench.hear(id);
        let Some(ClientOutput::Reply { reply, .. }) = heard.last() else {
            panic!("{heard:?}");
        };
        let Ok(Response::WhoAmI(who)) = &reply.result else {
            panic!("{reply:?}");
        };
        assert_eq!(who[1].user, "CN=bob");
    }
}
