//! Tests of reads other than plain getData and getChildren.

use super::*;
use keepright_data::jute::{ClientInfo, KeeperList, KeeperRead, Kinds};
use std::assert_matches;

fn children(path: &str, with_stat: bool) -> Request {
    Request::GetChildren {
        path: path.into(),
        watch: false,
        with_stat,
    }
}

/// Returns a request for one of ClickHouse Keeper's listings.
fn keeper_list(path: &str, list: KeeperList) -> Request {
    Request::KeeperRead(KeeperRead {
        path: path.into(),
        watch: false,
        list,
    })
}

#[test]
fn each_read_in_a_multi_read_has_its_own_result() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    assert!(
        harness
            .call(&client, 1, create("/a", CreateMode::Persistent))
            .is_ok()
    );
    let reads = vec![get("/a", false), get("/none", false), children("/", false)];
    let Ok(Response::Multi(results)) = harness.call(&client, 2, Request::MultiRead(reads)) else {
        panic!("no results");
    };
    let [
        MultiResult::Data(data, stat),
        MultiResult::Error(Some(ErrorCode::NoNode)),
        MultiResult::Children(names),
    ] = &results[..]
    else {
        panic!("{results:?}");
    };
    assert_eq!((&data[..], stat.data_length), (&b"x"[..], 1));
    assert_eq!(names, &["a", "zookeeper"]);
}

#[test]
fn get_ephemerals_filters_by_session_and_prefix() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let other = harness.connect(1, 2);
    for (xid, at) in (1..).zip(["/a", "/ab", "/b"]) {
        assert!(
            harness
                .call(&client, xid, create(at, CreateMode::Ephemeral))
                .is_ok()
        );
    }
    let mut actual = |client: &Client, prefix: &str| {
        let prefix = prefix.into();
        match harness.call(client, 4, Request::GetEphemerals { prefix }) {
            Ok(Response::Ephemerals(paths)) => paths,
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(actual(&client, "/"), ["/a", "/ab", "/b"]);
    assert_eq!(actual(&client, ""), ["/a", "/ab", "/b"]);
    assert_eq!(actual(&client, " / "), ["/a", "/ab", "/b"]);
    assert_eq!(actual(&client, "/a"), ["/a", "/ab"]);
    assert_eq!(actual(&other, "/"), [""; 0]);
}

#[test]
fn get_all_children_number_counts_all_descendants() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    for (xid, at) in (1..).zip(["/a", "/a/b", "/a/b/c", "/ab"]) {
        assert!(
            harness
                .call(&client, xid, create(at, CreateMode::Persistent))
                .is_ok()
        );
    }
    // The root also has /zookeeper with its children config and quota.
    for (at, count) in [
        ("/a", 2),
        ("/a/b", 1),
        ("/a/b/c", 0),
        ("/zookeeper", 2),
        ("/", 7),
    ] {
        let requested = Request::GetAllChildrenNumber { path: at.into() };
        assert_eq!(
            harness.call(&client, 5, requested),
            Ok(Response::Count(count)),
            "{at}"
        );
    }
    let hides_nothing = Tree::default();
    assert_eq!(
        crate::requests::visible::descendants(&hides_nothing, "/"),
        Some(3)
    );
    let requested = Request::GetAllChildrenNumber { path: "/no".into() };
    assert_eq!(harness.call(&client, 6, requested), Err(ErrorCode::NoNode));
}

#[test]
fn empty_path_means_the_root() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let read: [fn(String) -> Request; 6] = [
        |path| Request::Exists { path, watch: false },
        |path| Request::GetData { path, watch: false },
        |path| Request::GetAcl { path },
        |path| Request::GetAllChildrenNumber { path },
        |path| children(&path, true),
        |path| keeper_list(&path, KeeperList::Filtered(Kinds::All)),
    ];
    for read in read {
        let of_root = harness.call(&client, 1, read("/".to_owned()));
        assert!(of_root.is_ok());
        assert_eq!(harness.call(&client, 1, read(String::new())), of_root);
    }
}

#[test]
fn long_listing_shows_the_tree_at_the_time_of_the_request() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let names: Vec<String> = (0..2_100).map(|n| format!("{n:04}")).collect();
    let creates = names
        .iter()
        .map(|name| create(&format!("/{name}"), CreateMode::Persistent));
    assert!(
        harness
            .call(&client, 1, Request::Multi(creates.collect()))
            .is_ok()
    );
    let list = Request::GetChildren {
        path: "/".into(),
        watch: true,
        with_stat: false,
    };
    harness.send(client.id, 2, list);
    harness.send(client.id, 3, create("/a", CreateMode::Persistent));
    harness.settle();
    let received = harness.receive(client.id);
    let [
        ClientOutput::LongRead(list),
        ClientOutput::Events(events),
        ClientOutput::Reply { .. },
    ] = &received[..]
    else {
        panic!("{received:?}");
    };
    assert_eq!(events.as_slice()[0].kind, EventType::ChildrenChanged);
    let all = names.into_iter().chain(["zookeeper".to_owned()]).collect();
    assert_eq!(
        ClientOutput::Reply {
            session: list.session,
            reply: list.respond()
        },
        client.reply(2, 2, Ok(Response::Children(all)))
    );
}

#[test]
fn who_am_i_omits_passwords() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    harness.authenticate(&client, "bob:secret");
    let info = |scheme: &str, user: &str| ClientInfo {
        scheme: scheme.into(),
        user: user.into(),
    };
    let all = vec![info("digest", "bob"), info("ip", "127.0.0.1")];
    assert_eq!(
        harness.call(&client, 1, Request::WhoAmI),
        Ok(Response::WhoAmI(all))
    );
}

/// A client can authenticate while its earlier requests are pending.
#[test]
fn read_uses_the_identities_from_when_it_was_sent() {
    let bob = AuthId::digest(b"bob:secret");
    for through_quorum in [false, true] {
        let mut harness = Harness::new(2);
        let owner = harness.connect(1, 1);
        harness.authenticate(&owner, "bob:secret");
        let mut secret = create("/secret", CreateMode::Persistent);
        if let Request::Create { acl, .. } = &mut secret {
            *acl = vec![Acl {
                perms: Perms::ALL,
                who: AuthId {
                    scheme: "auth".into(),
                    id: String::new(),
                },
            }];
        }
        assert!(harness.call(&owner, 1, secret).is_ok());
        let open = create("/open", CreateMode::Persistent);
        assert!(harness.call(&owner, 2, open).is_ok());
        for (config, _) in harness.servers.values_mut() {
            config.reads_through_quorum = through_quorum;
        }
        let client = harness.connect(2, 2);
        let secret = |watch| Request::GetData {
            path: "/secret".into(),
            watch,
        };
        harness.send(client.id, 1, set("/open", "x", -1));
        harness.send(client.id, 2, secret(true));
        harness.send(client.id, 3, Request::MultiRead(vec![secret(false)]));
        harness.send(client.id, 4, Request::WhoAmI);
        harness.send_auth_result(client.id, vec![bob.clone()], Ok(Response::Empty));
        harness.send(client.id, 5, secret(false));
        harness.settle();
        let actual = harness.receive(client.id);
        let result = |xid| {
            let reply = |output: &ClientOutput| match output {
                ClientOutput::Reply { reply, .. } if reply.xid == xid => Some(reply.result.clone()),
                _ => None,
            };
            actual
                .iter()
                .find_map(reply)
                .expect("the request has a response")
        };
        assert_eq!(result(2), Err(ErrorCode::NoAuth));
        let rejected = MultiResult::Error(Some(ErrorCode::NoAuth));
        assert_eq!(result(3), Ok(Response::Multi(vec![rejected])));
        let Ok(Response::WhoAmI(who)) = result(4) else {
            panic!("whoAmI failed");
        };
        assert_eq!(who.len(), 1, "{who:?}");
        assert_matches!(result(5), Ok(Response::Data(..)));
    }
}

#[test]
fn oversized_multi_read_fails_for_the_remaining_reads() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let mut large = create("/a", CreateMode::Persistent);
    if let Request::Create { data, .. } = &mut large {
        *data = vec![7; 1 << 20].into();
    }
    assert!(harness.call(&client, 1, large).is_ok());
    // The names of these children have the same total size as that data.
    for number in 0..16 {
        let name = format!("/b/{number:065535}x");
        if number == 0 {
            assert!(
                harness
                    .call(&client, 1, create("/b", CreateMode::Persistent))
                    .is_ok()
            );
        }
        assert!(
            harness
                .call(&client, 1, create(&name, CreateMode::Persistent))
                .is_ok()
        );
    }
    let with_data = KeeperList::WithStatsAndData {
        kinds: Kinds::All,
        stats: false,
        data: true,
    };
    for read in [
        get("/a", false),
        children("/b", false),
        keeper_list("/b", with_data),
    ] {
        let reads = Request::MultiRead(vec![read; 100]);
        let Ok(Response::Multi(results)) = harness.call(&client, 2, reads) else {
            panic!("no results");
        };
        let succeeded = |result: &&MultiResult| !matches!(result, MultiResult::Error(_));
        assert_eq!(results.iter().take_while(succeeded).count(), 64);
        let error = MultiResult::Error(Some(ErrorCode::MarshallingError));
        assert_eq!(results[64..], vec![error; 36]);
    }
}

#[test]
fn response_size_is_estimated_before_the_read() {
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    for i in 0..100 {
        let path = format!("/{i}");
        let created = harness.call(&client, i, create(&path, CreateMode::Persistent));
        assert!(created.is_ok());
    }
    let size = |request| harness.service(1).response_size(&request);
    assert_eq!(size(get("/1", false)), 1);
    assert_eq!(size(get("/none", false)), 0);
    let listing = size(children("/", true));
    assert!((1000..10_000).contains(&listing), "{listing}");
    let both = vec![get("/1", false), children("/", false)];
    assert_eq!(size(Request::MultiRead(both)), listing + 1);
    let of_one_kind = KeeperList::Filtered(Kinds::Persistent);
    assert_eq!(size(keeper_list("/", of_one_kind)), listing);
    assert_eq!(size(Request::Ping), 0);
    let ephemerals = Request::GetEphemerals { prefix: "/".into() };
    assert_eq!(size(ephemerals), usize::MAX, "the size is unknown");
}
