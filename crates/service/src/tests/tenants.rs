//! Tests of the limits of tenants, and of ending a session.

use super::*;
use crate::tenants::LIMITS_PATH;

/// Returns an ensemble with `/a`. A superuser and two clients of the user `anna` use its follower.
fn start() -> (Harness, [Client; 3]) {
    let mut harness = Harness::new(2);
    let clients = [1, 2, 3].map(|client| harness.connect(2, client));
    let [operator, others @ ..] = &clients;
    harness.send_auth_result(operator.id, vec![AuthId::superuser()], Ok(Response::Empty));
    harness.receive(operator.id);
    others
        .iter()
        .for_each(|it| harness.authenticate(it, "anna:secret"));
    harness
        .call(operator, 1, create("/a", CreateMode::Persistent))
        .unwrap();
    (harness, clients)
}

fn set_limits(harness: &mut Harness, client: &Client, text: &str) -> Result<Response, ErrorCode> {
    let data = text.as_bytes().to_vec().into();
    let request = if harness.service(LEADER).tree().contains(LIMITS_PATH) {
        Request::SetData {
            path: LIMITS_PATH.into(),
            data,
            version: -1,
        }
    } else {
        with_data(create(LIMITS_PATH, CreateMode::Persistent), data)
    };
    harness.call(client, 1, request)
}

fn ephemeral(path: &str) -> Request {
    create(path, CreateMode::Ephemeral)
}

#[test]
fn only_an_operator_changes_the_limits_and_only_to_valid_ones() {
    let (mut harness, [operator, other, _]) = start();
    for _ in 0..2 {
        assert_eq!(set_limits(&mut harness, &other, ""), Err(ErrorCode::NoAuth));
        assert_eq!(
            set_limits(&mut harness, &operator, "x"),
            Err(ErrorCode::BadArguments)
        );
        set_limits(&mut harness, &operator, "writes=1 /a").unwrap();
    }
    assert_eq!(
        harness.call(&other, 1, delete(LIMITS_PATH)),
        Err(ErrorCode::NoAuth)
    );
    let child = create("/zookeeper/limits/x", CreateMode::Persistent);
    assert_eq!(harness.call(&other, 1, child), Err(ErrorCode::NoAuth));
    harness.call(&operator, 1, delete(LIMITS_PATH)).unwrap();
}

#[test]
fn operator_ends_a_global_or_local_session() {
    for is_local in [false, true] {
        let (mut harness, [operator, other, _]) = start();
        harness.servers.get_mut(&2).unwrap().0.local_sessions = is_local;
        let target = harness.connect(2, 4);
        assert_eq!(harness.call(&target, 1, ephemeral("/e")).is_err(), is_local);
        let end = |client: &Client| Request::EndSession {
            session: client.session,
        };
        assert_eq!(
            harness.call(&other, 1, end(&target)),
            Err(ErrorCode::NoAuth)
        );
        assert_eq!(
            harness.call(&operator, 1, end(&operator)),
            Err(ErrorCode::BadArguments)
        );
        assert_eq!(harness.receive(target.id), []);
        harness.call(&operator, 1, end(&target)).unwrap();
        assert_eq!(harness.receive(target.id), [ClientOutput::Close]);
        assert_eq!(harness.service(2).tree().contains("/e"), !is_local);
        for number in 10..20 {
            let attempt = harness.handshake(1, number, target.resumption());
            harness.settle();
            let is_open = harness.service(1).tree().contains("/e");
            let expected = if is_open {
                vec![ClientOutput::Close]
            } else {
                rejection()
            };
            assert_eq!(harness.receive(attempt), expected);
            harness.call(&operator, 1, sync("/")).unwrap();
            harness.session_ticks(1);
        }
        assert!(!harness.service(2).tree().contains("/e"));
        assert_eq!(
            harness.call(&operator, 1, end(&target)),
            Err(ErrorCode::NoNode)
        );
        let again = harness.handshake(2, 5, target.resumption());
        harness.settle();
        assert_eq!(harness.receive(again), rejection());
    }
}

#[test]
fn short_requests_cannot_cause_unlimited_work() {
    let (mut harness, [_, client, _]) = start();
    let with_acl = |path: &str, who: AuthId, entries| {
        let entry = |number| Acl {
            perms: Perms(31 + 32 * number),
            who: who.clone(),
        };
        Request::Create {
            path: path.into(),
            data: Data::default(),
            acl: (0..entries).map(entry).collect(),
            mode: CreateMode::Persistent,
            with_stat: false,
        }
    };
    let expanding = |path: &str, entries| with_acl(path, AuthId::new("auth", ""), entries);
    let persistent = |path: &str| create(path, CreateMode::Persistent);
    let multi =
        |count, part: &dyn Fn(usize) -> Request| Request::Multi((0..count).map(part).collect());
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    let recount = |index| {
        if index % 2 == 0 {
            persistent(stats)
        } else {
            delete(stats)
        }
    };
    harness.authenticate(&client, &"x".repeat(100_000));
    let cases = [
        (with_acl("/b", AuthId::anyone(), 1001), true),
        (with_acl("/b", AuthId::anyone(), 1000), false),
        (multi(200, &|_| set("/b", "", -1)), false),
        (multi(300, &|_| set("/b", "", -1)), true),
        (Request::MultiRead(vec![get("/b", false); 200]), false),
        (Request::MultiRead(vec![get("/b", false); 300]), true),
        (expanding("/c", 11), true),
        (expanding("/c", 10), false),
        (
            multi(10, &|index| expanding(&format!("/{index}"), 10)),
            true,
        ),
        (
            multi(2000, &|index| persistent(&format!("/a/{index}"))),
            false,
        ),
        (persistent("/zookeeper/quota/a"), false),
        (multi(4, &recount), false),
        (multi(1000, &recount), true),
    ];
    for (index, (request, expected)) in cases.into_iter().enumerate() {
        let result = harness.call(&client, 1, request);
        let has = |code| match &result {
            Ok(Response::Multi(results)) => results.contains(&MultiResult::Error(Some(code))),
            result => *result == Err(code),
        };
        let is_rejected = has(ErrorCode::InvalidAcl) || has(ErrorCode::BadArguments);
        assert_eq!(is_rejected, expected, "case {index}");
    }
}
