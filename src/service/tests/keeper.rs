//! ClickHouse Keeper's operations.

use super::*;
use jute::{KeeperList, KeeperRead, KeeperWrite, Kinds, Listed, opcode};
use znode::Stat;

const PERSISTENT: CreateMode = CreateMode::Persistent;
const OWNER: &str = "bob:secret";

/// A server whose clients may use them.
fn keeper() -> Bench {
    let mut bench = Bench::new(1);
    let (config, _) = bench.servers.get_mut(&1).unwrap();
    config.keeper_operations = true;
    bench
}

fn write(asked: KeeperWrite) -> Request {
    Request::KeeperWrite(asked)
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

/// A client, and some znodes.
fn with_znodes(bench: &mut Bench, paths: &[&str]) -> Client {
    let client = bench.connect(1, 1);
    for path in paths {
        let created = bench.ask(&client, 1, create(path, PERSISTENT));
        assert!(created.is_ok(), "{path}: {created:?}");
    }
    client
}

/// Every path of the tree but ZooKeeper's own.
fn paths(bench: &Bench) -> Vec<String> {
    let tree = bench.service(1).tree().walk();
    let paths = tree.map(|(path, _)| path);
    paths
        .filter(|path| !path.starts_with("/zookeeper"))
        .collect()
}

/// The owner may do everything.
fn owners() -> Acl {
    Acl {
        perms: Perms::ALL,
        who: AuthId::digest(OWNER.as_bytes()),
    }
}

/// Closes a znode to everybody but its owner.
fn close(bench: &mut Bench, path: &str) -> Client {
    let owner = bench.connect(1, 9);
    bench.authenticate(&owner, OWNER);
    let request = Request::SetAcl {
        path: path.into(),
        acl: vec![owners()],
        version: -1,
    };
    assert!(bench.ask(&owner, 1, request).is_ok());
    owner
}

#[test]
fn what_cannot_be_done_is_no_error_where_the_client_has_said_so() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b"]);
    let empty = Ok(Response::Empty);
    for (asked, answer) in [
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
        let context = format!("{asked:?}");
        assert_eq!(bench.ask(&client, 2, asked), answer, "{context}");
    }
    assert_eq!(paths(&bench), ["/", "/a", "/a/b", "/c"]);
    assert_eq!(bench.ask(&client, 3, try_remove("/c", 0)), empty);
    assert_eq!(paths(&bench), ["/", "/a", "/a/b"]);
}

#[test]
fn a_check_of_a_stat_compares_what_is_not_minus_one() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b"]);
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
        let (path, version) = ("/a".into(), -1);
        let check = KeeperWrite::CheckStat {
            path,
            version,
            stat,
        };
        bench.ask(&client, 2, write(check))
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
fn all_below_a_znode_goes_with_it_or_nothing_does() {
    let mut bench = keeper();
    let all = ["/a", "/a/b", "/a/b/c", "/a/d", "/e"];
    let client = with_znodes(&mut bench, &all);
    let refused = Err(ErrorCode::NotEmpty);
    assert_eq!(bench.ask(&client, 2, remove_all("/a", 3)), refused);
    for path in ["/", "/zookeeper"] {
        let refused = Err(ErrorCode::BadArguments);
        assert_eq!(bench.ask(&client, 2, remove_all(path, 99)), refused);
    }
    assert_eq!(paths(&bench).len(), 6);
    let none = remove_all("/none", 0);
    assert_eq!(bench.ask(&client, 3, none), Ok(Response::Empty));
    // In a multi the operations before and behind it have answers of their own.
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
    assert_eq!(bench.ask(&client, 4, multi), Ok(Response::Multi(results)));
    assert_eq!(paths(&bench), ["/", "/a", "/a/new", "/e", "/f"]);
}

#[test]
fn a_removal_is_refused_if_the_log_would_need_more_than_a_mebibyte_to_name_what_goes() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a"]);
    // The log has 16 bytes for each path, beside the path.
    let last = 65_536 - "/a".len() - 16;
    for (number, length) in [65_536; 15].into_iter().chain([last]).enumerate() {
        let digits = length - "/a/".len() - 16;
        let path = format!("/a/{number:0digits$}");
        assert!(bench.ask(&client, 2, create(&path, PERSISTENT)).is_ok());
    }
    let one_more = "/a/b";
    assert!(bench.ask(&client, 2, create(one_more, PERSISTENT)).is_ok());
    let mut remove = || bench.ask(&client, 3, remove_all("/a", 99));
    assert_eq!(remove(), Err(ErrorCode::NotEmpty));
    assert!(bench.ask(&client, 4, delete(one_more)).is_ok());
    let removed = bench.ask(&client, 5, remove_all("/a", 99));
    assert_eq!(removed, Ok(Response::Empty));
}

#[test]
fn a_multi_that_fails_says_which_operation_did_whatever_was_deleted_before() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b", "/a/c"]);
    let multi = Request::Multi(vec![remove_all("/a", 9), check_missing("/zookeeper", -1)]);
    let results = [None, Some(ErrorCode::NodeExists)].map(MultiResult::Error);
    let results = Ok(Response::Multi(results.to_vec()));
    assert_eq!(bench.ask(&client, 2, multi), results);
    assert_eq!(paths(&bench).len(), 4);
}

#[test]
fn nobody_deletes_or_learns_what_an_access_control_list_forbids() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b", "/a/b/c", "/a/d"]);
    let owner = close(&mut bench, "/a/b");
    let refused = Err(ErrorCode::NoAuth);
    let all = Kinds::All;
    for asked in [
        remove_all("/a", 99),
        // Nor how much there is below it.
        remove_all("/a/b", 0),
        check_missing("/a/b", -1),
        list("/a/b", false, KeeperList::Filtered(all)),
        list("/a", false, KeeperList::Filtered(Kinds::Ephemeral)),
        list("/a", false, with_data(all)),
    ] {
        let context = format!("{asked:?}");
        assert_eq!(bench.ask(&client, 2, asked), refused, "{context}");
    }
    let below = list("/a", false, KeeperList::Recursive { limit: 99 });
    let seen = Response::Children(vec!["/a/d".into()]);
    assert_eq!(bench.ask(&client, 3, below), Ok(seen));
    assert_eq!(paths(&bench).len(), 5);
    let removed = bench.ask(&owner, 2, remove_all("/a", 99));
    assert_eq!(removed, Ok(Response::Empty));
    assert_eq!(paths(&bench), ["/"]);
}

#[test]
fn a_removal_needs_the_permission_of_each_znode_that_loses_a_child_and_of_no_other() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b"]);
    close(&mut bench, "/a/b");
    let removed = bench.ask(&client, 2, remove_all("/a", 99));
    assert_eq!(removed, Ok(Response::Empty));
}

#[test]
fn lists_have_the_kinds_the_stats_and_the_data_that_were_asked_for() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b", "/a/b/c"]);
    let ephemeral = create("/a/e", CreateMode::Ephemeral);
    assert!(bench.ask(&client, 2, ephemeral).is_ok());
    let stat = |path| bench.service(1).tree().stat(path).unwrap();
    let (above, b, e) = (stat("/a"), stat("/a/b"), stat("/a/e"));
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
    for (asked, answer) in [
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
        let context = format!("{asked:?}");
        assert_eq!(bench.ask(&client, 3, asked), Ok(answer), "{context}");
    }
}

#[test]
fn a_watch_of_a_list_with_data_tells_of_a_child_that_is_set() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b"]);
    let other = bench.connect(1, 2);
    for asked in [
        list("/a", true, with_data(Kinds::All)),
        list("/", true, KeeperList::Filtered(Kinds::All)),
    ] {
        assert!(bench.ask(&client, 2, asked).is_ok());
    }
    for request in [
        set("/a/b", "1", -1),
        set("/a/b", "2", -1),
        set("/a", "3", -1),
    ] {
        assert!(bench.ask(&other, 2, request).is_ok());
    }
    let set = bench.log.len() as u32 - 2;
    let event = event(EventType::ChildrenChanged, "/a", set);
    assert_eq!(bench.hear(client.id), [event], "once, and only that");
    // The children of a child are not in the list.
    let again = list("/", true, with_data(Kinds::All));
    assert!(bench.ask(&client, 3, again).is_ok());
    assert!(bench.ask(&other, 3, create("/a/c", PERSISTENT)).is_ok());
    assert_eq!(bench.hear(client.id), []);
}

#[test]
fn a_watch_of_a_list_with_data_tells_of_no_child_that_its_client_may_not_read() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a", "/a/b"]);
    let asked = list("/a", true, with_data(Kinds::All));
    assert!(bench.ask(&client, 2, asked).is_ok());
    let owner = close(&mut bench, "/a/b");
    assert!(bench.ask(&owner, 2, set("/a/b", "1", -1)).is_ok());
    assert_eq!(bench.hear(client.id), []);
    // Everybody may read it now, though its list is not that of the znode above it.
    let mut acl = acl::read_unsafe().to_vec();
    acl.push(owners());
    let open = Request::SetAcl {
        path: "/a/b".into(),
        acl,
        version: -1,
    };
    assert!(bench.ask(&owner, 3, open).is_ok());
    assert!(bench.ask(&owner, 4, set("/a/b", "2", -1)).is_ok());
    let set = bench.log.len() as u32;
    let event = event(EventType::ChildrenChanged, "/a", set);
    assert_eq!(bench.hear(client.id), [event]);
}

#[test]
fn a_list_sets_a_watch_if_one_is_asked_for_and_there_is_an_answer() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a"]);
    let names = KeeperList::Filtered(Kinds::All);
    for (path, watch, watches) in [("/a", false, 0), ("/none", true, 0), ("/a", true, 1)] {
        let answer = bench.ask(&client, 2, list(path, watch, names));
        assert_eq!(answer.is_ok(), path == "/a");
        assert_eq!(bench.service(1).watch_count(), watches, "{path} {watch}");
    }
}

#[test]
fn clients_are_told_which_operations_there_are_if_there_are_any() {
    let mut bench = keeper();
    let client = bench.connect(1, 1);
    let version = bench.ask(&client, 1, get("/keeper/api_version", false));
    assert!(matches!(version, Ok(Response::Data(data, _)) if *data == *b"3"));
    for (extended_types, flags) in [(false, 0b1111_0100), (true, 0b1111_1100)] {
        bench.servers.get_mut(&1).unwrap().0.extended_types = extended_types;
        let told = bench.ask(&client, 2, get("/keeper/feature_flags", false));
        assert!(
            matches!(&told, Ok(Response::Data(data, _)) if **data == [0b1111_1111, flags]),
            "{told:?}"
        );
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
    for (asked, answer) in [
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
        let context = format!("{asked:?}");
        assert_eq!(bench.ask(&client, 3, asked), Ok(answer), "{context}");
    }
    // Whoever walks through the tree does not meet them.
    assert_eq!(paths(&bench), ["/"]);
    let mut bench = Bench::new(1);
    let client = bench.connect(1, 1);
    let told = bench.ask(&client, 1, get("/keeper/feature_flags", false));
    assert_eq!(told, Err(ErrorCode::NoNode));
}

#[test]
fn a_read_that_fails_in_a_multi_read_has_its_own_opcode() {
    let mut bench = keeper();
    let client = with_znodes(&mut bench, &["/a"]);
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
    let answer = bench.ask(&client, 2, Request::MultiRead(reads));
    assert_eq!(answer, Ok(Response::Multi(failed)));
    let there = Request::MultiRead(vec![exists("/a", false)]);
    let answer = bench.ask(&client, 3, there);
    assert!(
        matches!(&answer, Ok(Response::Multi(all)) if matches!(all[..], [MultiResult::Stat(_)]))
    );
}
