//! Tests of ClickHouse Keeper's operations.

use super::*;
use keepright_data::jute::{KeeperList, KeeperRead, KeeperWrite, Kinds, Listed, opcode};
use keepright_data::znode::Stat;
use std::assert_matches;

const PERSISTENT: CreateMode = CreateMode::Persistent;
const OWNER: &str = "bob:secret";

/// Returns one server with Keeper's operations enabled.
fn keeper() -> Harness {
    let mut harness = Harness::new(1);
    let (config, _) = harness.servers.get_mut(&1).unwrap();
    config.keeper_operations = true;
    harness
}

fn write(requested: KeeperWrite) -> Request {
    Request::KeeperWrite(requested)
}

fn create_missing(path: &str, mode: CreateMode) -> Request {
    write(KeeperWrite::CreateIfNotExists {
        path: path.into(),
        data: b"new".as_slice().into(),
        acl: acl::open_unsafe().to_vec(),
        mode,
    })
}

fn check_missing(path: &str, version: i32) -> Request {
    let path = path.into();
    write(KeeperWrite::CheckNotExists { path, version })
}

fn try_remove(path: &str, version: i32) -> Request {
    let path = path.into();
    write(KeeperWrite::TryRemove { path, version })
}

fn remove_all(path: &str, limit: u32) -> Request {
    let path = path.into();
    write(KeeperWrite::RemoveRecursive { path, limit })
}

fn list(path: &str, watch: bool, list: KeeperList) -> Request {
    let path = path.into();
    Request::KeeperRead(KeeperRead { path, watch, list })
}

fn with_data(kinds: Kinds) -> KeeperList {
    KeeperList::WithStatsAndData {
        kinds,
        stats: true,
        data: true,
    }
}

/// Connects a client and creates znodes at `paths`.
fn with_znodes(harness: &mut Harness, paths: &[&str]) -> Client {
    let client = harness.connect(1, 1);
    for path in paths {
        let created = harness.call(&client, 1, create(path, PERSISTENT));
        assert!(created.is_ok(), "{path}: {created:?}");
    }
    client
}

/// Returns all paths in the tree outside `/zookeeper`.
fn paths(harness: &Harness) -> Vec<String> {
    let tree = harness.service(1).tree().walk();
    let paths = tree.map(|(path, _)| path);
    paths
        .filter(|path| !path.starts_with("/zookeeper"))
        .collect()
}

/// Returns an ACL entry that gives the owner all permissions.
fn owners() -> Acl {
    Acl {
        perms: Perms::ALL,
        who: AuthId::digest(OWNER.as_bytes()),
    }
}

/// Restricts a znode to its owner and returns the owner's client.
fn close(harness: &mut Harness, path: &str) -> Client {
    let owner = harness.connect(1, 9);
    harness.authenticate(&owner, OWNER);
    let request = Request::SetAcl {
        path: path.into(),
        acl: vec![owners()],
        version: -1,
    };
    assert!(harness.call(&owner, 1, request).is_ok());
    owner
}

#[test]
fn conditional_operations_ignore_the_expected_errors() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b"]);
    let empty = Ok(Response::Empty);
    for (requested, response) in [
        (create_missing("/a", PERSISTENT), path("/a")),
        (create_missing("/c", PERSISTENT), path("/c")),
        (
            create_missing("/none/c", PERSISTENT),
            Err(ErrorCode::NoNode),
        ),
        (
            create_missing("/c", CreateMode::PersistentSequential),
            Err(ErrorCode::BadArguments),
        ),
        (check_missing("/d", -1), empty.clone()),
        (check_missing("/a", 7), empty.clone()),
        (check_missing("/a", 0), Err(ErrorCode::NodeExists)),
        (try_remove("/d", -1), empty.clone()),
        (try_remove("/a", -1), empty.clone()),
        (try_remove("/c", 7), empty.clone()),
    ] {
        let context = format!("{requested:?}");
        assert_eq!(harness.call(&client, 2, requested), response, "{context}");
    }
    assert_eq!(paths(&harness), ["/", "/a", "/a/b", "/c"]);
    assert_eq!(harness.call(&client, 3, try_remove("/c", 0)), empty);
    assert_eq!(paths(&harness), ["/", "/a", "/a/b"]);
}

#[test]
fn check_stat_ignores_fields_set_to_minus_one() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b"]);
    let any = Stat {
        czxid: Zxid(u64::MAX),
        mzxid: Zxid(u64::MAX),
        ctime: -1,
        mtime: -1,
        version: -1,
        cversion: -1,
        aversion: -1,
        ephemeral_owner: SessionId(-1),
        data_length: -1,
        num_children: -1,
        pzxid: Zxid(u64::MAX),
    };
    let mut check = |stat| {
        let path = "/a".into();
        let version = -1;
        let check = KeeperWrite::CheckStat {
            path,
            version,
            stat,
        };
        harness.call(&client, 2, write(check))
    };
    let with_children = |num_children| Stat {
        num_children,
        ..any
    };
    assert_eq!(check(any), Ok(Response::Empty));
    assert_eq!(check(with_children(1)), Ok(Response::Empty));
    assert_eq!(check(with_children(2)), Err(ErrorCode::BadVersion));
}

#[test]
fn recursive_removal_is_atomic() {
    let mut harness = keeper();
    let all = ["/a", "/a/b", "/a/b/c", "/a/d", "/e"];
    let client = with_znodes(&mut harness, &all);
    let rejected = Err(ErrorCode::NotEmpty);
    assert_eq!(harness.call(&client, 2, remove_all("/a", 3)), rejected);
    for path in ["/", "/zookeeper"] {
        let rejected = Err(ErrorCode::BadArguments);
        assert_eq!(harness.call(&client, 2, remove_all(path, 99)), rejected);
    }
    assert_eq!(paths(&harness).len(), 6);
    let none = remove_all("/none", 0);
    assert_eq!(harness.call(&client, 3, none), Ok(Response::Empty));
    // In a multi, the operations before and after the removal get their own results.
    let multi = Request::Multi(vec![
        create("/f", PERSISTENT),
        remove_all("/a", 4),
        create_missing("/a", PERSISTENT),
        create("/a/new", PERSISTENT),
        try_remove("/none", -1),
    ]);
    let results = vec![
        MultiResult::Create("/f".into()),
        MultiResult::Done(opcode::REMOVE_RECURSIVE),
        MultiResult::CreateIfNotExists("/a".into()),
        MultiResult::Create("/a/new".into()),
        MultiResult::Done(opcode::TRY_REMOVE),
    ];
    assert_eq!(
        harness.call(&client, 4, multi),
        Ok(Response::Multi(results))
    );
    assert_eq!(paths(&harness), ["/", "/a", "/a/new", "/e", "/f"]);
}

#[test]
fn recursive_removal_is_limited_to_one_mebibyte_of_log() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a"]);
    // Each deletion takes 16 bytes in the log, plus its path.
    let last = 65_536 - "/a".len() - 16;
    for (number, length) in [65_536; 15].into_iter().chain([last]).enumerate() {
        let digits = length - "/a/".len() - 16;
        let path = format!("/a/{number:0digits$}");
        assert!(harness.call(&client, 2, create(&path, PERSISTENT)).is_ok());
    }
    let one_more = "/a/b";
    assert!(
        harness
            .call(&client, 2, create(one_more, PERSISTENT))
            .is_ok()
    );
    let mut remove = || harness.call(&client, 3, remove_all("/a", 99));
    assert_eq!(remove(), Err(ErrorCode::NotEmpty));
    assert!(harness.call(&client, 4, delete(one_more)).is_ok());
    let removed = harness.call(&client, 5, remove_all("/a", 99));
    assert_eq!(removed, Ok(Response::Empty));
}

#[test]
fn failed_multi_reports_the_operation_after_a_recursive_removal() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b", "/a/c"]);
    let multi = Request::Multi(vec![remove_all("/a", 9), check_missing("/zookeeper", -1)]);
    let results = [None, Some(ErrorCode::NodeExists)].map(MultiResult::Error);
    let results = Ok(Response::Multi(results.to_vec()));
    assert_eq!(harness.call(&client, 2, multi), results);
    assert_eq!(paths(&harness).len(), 4);
}

#[test]
fn keeper_operations_respect_acls() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b", "/a/b/c", "/a/d"]);
    let owner = close(&mut harness, "/a/b");
    let rejected = Err(ErrorCode::NoAuth);
    let all = Kinds::All;
    for requested in [
        remove_all("/a", 99),
        // The error does not reveal the size of the subtree either.
        remove_all("/a/b", 0),
        check_missing("/a/b", -1),
        list("/a/b", false, KeeperList::Filtered(all)),
        list("/a", false, KeeperList::Filtered(Kinds::Ephemeral)),
        list("/a", false, with_data(all)),
    ] {
        let context = format!("{requested:?}");
        assert_eq!(harness.call(&client, 2, requested), rejected, "{context}");
    }
    let below = list("/a", false, KeeperList::Recursive { limit: 99 });
    let seen = Response::Children(vec!["/a/d".into()]);
    assert_eq!(harness.call(&client, 3, below), Ok(seen));
    assert_eq!(paths(&harness).len(), 5);
    let removed = harness.call(&owner, 2, remove_all("/a", 99));
    assert_eq!(removed, Ok(Response::Empty));
    assert_eq!(paths(&harness), ["/"]);
}

#[test]
fn recursive_removal_needs_permission_only_on_parents() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b"]);
    close(&mut harness, "/a/b");
    let removed = harness.call(&client, 2, remove_all("/a", 99));
    assert_eq!(removed, Ok(Response::Empty));
}

#[test]
fn listings_return_the_requested_kinds_stats_and_data() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b", "/a/b/c"]);
    let ephemeral = create("/a/e", CreateMode::Ephemeral);
    assert!(harness.call(&client, 2, ephemeral).is_ok());
    let stat = |path| harness.service(1).tree().stat(path).unwrap();
    let above = stat("/a");
    let b = stat("/a/b");
    let e = stat("/a/e");
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let filtered = |kinds| list("/a", false, KeeperList::Filtered(kinds));
    let listed = |all: &[&str], stats: &[Stat], data: usize| {
        Response::Listed(Box::new(Listed {
            names: names(all),
            stat: above,
            stats: stats.to_vec(),
            data: vec![b"x".as_slice().into(); data],
        }))
    };
    let with_one = |stats| KeeperList::WithStatsAndData {
        kinds: Kinds::All,
        stats,
        data: !stats,
    };
    let below = |limit| list("/a", false, KeeperList::Recursive { limit });
    for (requested, response) in [
        (
            filtered(Kinds::All),
            Response::ChildrenAndStat(names(&["b", "e"]), above),
        ),
        (
            filtered(Kinds::Persistent),
            Response::ChildrenAndStat(names(&["b"]), above),
        ),
        (
            list("/a", false, with_data(Kinds::All)),
            listed(&["b", "e"], &[b, e], 2),
        ),
        (
            list("/a", false, with_data(Kinds::Ephemeral)),
            listed(&["e"], &[e], 1),
        ),
        (
            list("/a", false, with_one(true)),
            listed(&["b", "e"], &[b, e], 0),
        ),
        (
            list("/a", false, with_one(false)),
            listed(&["b", "e"], &[], 2),
        ),
        (
            below(99),
            Response::Children(names(&["/a/b", "/a/e", "/a/b/c"])),
        ),
        (below(2), Response::Children(names(&["/a/b", "/a/e"]))),
    ] {
        let context = format!("{requested:?}");
        assert_eq!(
            harness.call(&client, 3, requested),
            Ok(response),
            "{context}"
        );
    }
}

#[test]
fn listing_with_data_watches_the_data_of_children() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b"]);
    let other = harness.connect(1, 2);
    for requested in [
        list("/a", true, with_data(Kinds::All)),
        list("/", true, KeeperList::Filtered(Kinds::All)),
    ] {
        assert!(harness.call(&client, 2, requested).is_ok());
    }
    for request in [
        set("/a/b", "1", -1),
        set("/a/b", "2", -1),
        set("/a", "3", -1),
    ] {
        assert!(harness.call(&other, 2, request).is_ok());
    }
    let set = harness.log.len() as u32 - 2;
    let event = event(EventType::ChildrenChanged, "/a", set);
    assert_eq!(harness.receive(client.id), [event], "exactly one event");
    // Grandchildren are not part of the listing.
    let again = list("/", true, with_data(Kinds::All));
    assert!(harness.call(&client, 3, again).is_ok());
    assert!(harness.call(&other, 3, create("/a/c", PERSISTENT)).is_ok());
    assert_eq!(harness.receive(client.id), []);
}

#[test]
fn listing_watch_ignores_unreadable_children() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a", "/a/b"]);
    let requested = list("/a", true, with_data(Kinds::All));
    assert!(harness.call(&client, 2, requested).is_ok());
    let owner = close(&mut harness, "/a/b");
    assert!(harness.call(&owner, 2, set("/a/b", "1", -1)).is_ok());
    assert_eq!(harness.receive(client.id), []);
    // Make the child readable again, with an ACL that differs from its parent's.
    let mut acl = acl::read_unsafe().to_vec();
    acl.push(owners());
    let open = Request::SetAcl {
        path: "/a/b".into(),
        acl,
        version: -1,
    };
    assert!(harness.call(&owner, 3, open).is_ok());
    assert!(harness.call(&owner, 4, set("/a/b", "2", -1)).is_ok());
    let set = harness.log.len() as u32;
    let event = event(EventType::ChildrenChanged, "/a", set);
    assert_eq!(harness.receive(client.id), [event]);
}

#[test]
fn listing_sets_a_watch_only_if_requested_and_successful() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a"]);
    let names = KeeperList::Filtered(Kinds::All);
    for (path, watch, watches) in [("/a", false, 0), ("/none", true, 0), ("/a", true, 1)] {
        let response = harness.call(&client, 2, list(path, watch, names));
        assert_eq!(response.is_ok(), path == "/a");
        assert_eq!(harness.service(1).watch_count(), watches, "{path} {watch}");
    }
}

#[test]
fn feature_znodes_exist_only_if_keeper_operations_are_enabled() {
    let mut harness = keeper();
    let client = harness.connect(1, 1);
    for (extended_types, batch_reads, version, flags) in [
        (false, false, b"1", [0b1011_1111, 0b1101_0100]),
        (false, true, b"3", [0b1111_1111, 0b1111_0100]),
        (true, true, b"3", [0b1111_1111, 0b1111_1100]),
    ] {
        let config = &mut harness.servers.get_mut(&1).unwrap().0;
        (config.extended_types, config.keeper_batch_reads) = (extended_types, batch_reads);
        for (name, expected) in [("api_version", &version[..]), ("feature_flags", &flags)] {
            let actual = harness.call(&client, 2, get(&format!("/keeper/{name}"), false));
            assert!(
                matches!(&actual, Ok(Response::Data(data, _)) if **data == *expected),
                "{actual:?}"
            );
        }
    }
    let names = || vec!["api_version".to_owned(), "feature_flags".to_owned()];
    let above = Stat {
        num_children: 2,
        ..Stat::default()
    };
    let version = Stat {
        data_length: 1,
        ..Stat::default()
    };
    let children = |with_stat| Request::GetChildren {
        path: "/keeper".into(),
        watch: false,
        with_stat,
    };
    for (requested, response) in [
        (exists("/keeper", false), Response::Stat(above)),
        (
            exists("/keeper/api_version", false),
            Response::Stat(version),
        ),
        (children(false), Response::Children(names())),
        (children(true), Response::ChildrenAndStat(names(), above)),
        (
            get("/keeper", false),
            Response::Data(Data::default(), above),
        ),
    ] {
        let context = format!("{requested:?}");
        assert_eq!(
            harness.call(&client, 3, requested),
            Ok(response),
            "{context}"
        );
    }
    // The feature znodes are not in the tree.
    assert_eq!(paths(&harness), ["/"]);
    let mut harness = Harness::new(1);
    let client = harness.connect(1, 1);
    let actual = harness.call(&client, 1, get("/keeper/feature_flags", false));
    assert_eq!(actual, Err(ErrorCode::NoNode));
}

#[test]
fn failed_read_in_a_multi_read_keeps_its_opcode() {
    let mut harness = keeper();
    let client = with_znodes(&mut harness, &["/a"]);
    let children = |with_stat| Request::GetChildren {
        path: "/none".into(),
        watch: false,
        with_stat,
    };
    let (reads, opcodes): (Vec<_>, Vec<_>) = [
        (exists("/none", false), opcode::EXISTS),
        (get("/none", false), opcode::GET_DATA),
        (children(false), opcode::GET_CHILDREN),
        (children(true), opcode::GET_CHILDREN2),
        (
            list("/none", false, KeeperList::Filtered(Kinds::All)),
            opcode::FILTERED_LIST,
        ),
    ]
    .into_iter()
    .unzip();
    let failed = |opcode| MultiResult::Failed(opcode, ErrorCode::NoNode);
    let failed = opcodes.into_iter().map(failed).collect();
    let response = harness.call(&client, 2, Request::MultiRead(reads));
    assert_eq!(response, Ok(Response::Multi(failed)));
    let there = Request::MultiRead(vec![exists("/a", false)]);
    let response = harness.call(&client, 3, there);
    assert_matches!(&response, Ok(Response::Multi(all)) if matches!(all[..], [MultiResult::Stat(_)]));
}
