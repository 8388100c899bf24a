//! Generates the variants of each family of scenarios as a product of lists.
//!
//! No variant states an expected result. The sequential specification determines each result and
//! each watch event, so a new entry in a list is checked in every combination.
//!
//! Every variant starts with the znodes `/a` and `/a/b`. The znode `/a/n` does not exist yet.
//!
//! Spec: `spec/verification/service-model.md`.

use crate::service::scenario::{EMPTY, Scenario};
use crate::service::script::Access::{Public, Restricted};
use crate::service::script::Op::{
    Authenticate, Check, Children, Close, Create, Delete, Exists, Get, Multi, Permit, Set, Sync,
    Watch,
};
use crate::service::script::WatchKind::{Persistent, Recursive};
use crate::service::script::{
    EPHEMERAL, Feature, Op, PERSISTENT, SEQUENTIAL, Script, Sessions, client, privileged,
    privileged_id, without_reconnect,
};
use keepright_data::jute::{CreateMode, KeeperList, KeeperRead, KeeperWrite, Kinds, Request};
use keepright_data::znode::{Acl, AuthId, Data, Perms, SessionId, Stat};
use keepright_types::Zxid;

/// The smallest number of children whose listing is a long read.
pub const LONG_LISTING: usize = 2049;

/// A znode with a child, a leaf, and a znode that does not exist.
const PATHS: [&str; 3] = ["/a", "/a/b", "/a/n"];

const SESSIONS: [Sessions; 3] = [Sessions::Global, Sessions::Local, Sessions::Upgraded];

/// The watcher type of checkWatches and removeWatches that includes all kinds.
const ANY_WATCH: i32 = 3;

/// Tests each write on each prepared tree.
pub fn writes() -> Vec<Scenario> {
    let mut writes = product!(path in PATHS, write in writes_to(path) => write);
    writes.extend(product!(path in ["/a/b/n", "/a/n/n"], write in creates(path) => write));
    product!(first in preparations(), &write in &writes => alone(&[first, write]))
}

/// Tests each read on each prepared tree. checkWatches then shows which watch the read has set.
pub fn reads() -> Vec<Scenario> {
    let reads = product!(path in PATHS, read in reads_of(path, true) => {
        let [data, children] = [2, 1].map(|kind| check_watches(path, kind));
        [read, data, children]
    });
    product!(first in preparations(), &[read, data, children] in &reads => {
        alone(&[first, read, data, children])
    })
}

/// Tests requests whose arguments are invalid or need a server option.
pub fn arguments() -> Vec<Scenario> {
    let mut all = odd_paths();
    all.extend(odd_acls());
    all.extend(quotas());
    let modes = [
        EPHEMERAL,
        CreateMode::EphemeralSequential,
        CreateMode::SequentialContainer,
        CreateMode::Ttl(0),
        CreateMode::Ttl(5),
        CreateMode::SequentialTtl(5),
        CreateMode::Other(9),
    ];
    all.extend(product!(
        mode in modes,
        create in [
            Create("/a/n", mode),
            multi(&[Set("/a", -1), Create("/a/n", mode)]),
            create_missing("/a/n", mode),
        ],
        sessions in SESSIONS,
        feature in [None, Some(Feature::Ttl)]
        => Scenario { sessions, feature, ..alone(&[create, Close]) }
    ));
    let path = || "/a".to_owned();
    let watch = Watch("/a", Persistent);
    let mut requests = vec![
        Request::WhoAmI,
        Request::Malformed(1),
        Request::Unimplemented(20),
        Request::Sync { path: None },
        Request::Multi(Vec::new()),
        Request::AddWatch {
            path: path(),
            mode: 2,
        },
        Request::RemoveWatches {
            path: path(),
            kind: 6,
        },
        Check("/a", 0).request(0),
        multi(&[Set("/a", -1), Get("/a", false)]).request(0),
        set_data("/a", Data::NULL).request(0),
    ];
    requests.extend((0..=6).map(|kind| check_watches("/a", kind).request(0)));
    all.extend(
        product!(request in requests, script in [client(1, 1), privileged(1, 1)] => {
            of([sending(script, &[watch, other(request.clone()), Get("/a", false)])])
        }),
    );
    let ephemerals = Multi(&[Create("/a/n", EPHEMERAL), Create("/e", EPHEMERAL)]);
    all.extend(product!(prefix in ["", "/", " ", "/a", "/e", "/x"] => {
        let prefix = prefix.to_owned();
        alone(&[ephemerals, other(Request::GetEphemerals { prefix })])
    }));
    all.extend(product!(stat in stats(), version in [-1, 1] => {
        alone(&[keeper(KeeperWrite::CheckStat { path: path(), version, stat })])
    }));
    all
}

fn odd_paths() -> Vec<Scenario> {
    let malformed = [
        "", "a", "a/b", "/a/", "//", "/a/.", "/a/..", "/a//b", "/a\0", "/x/\0", "/a\n",
    ];
    let special = [
        "/",
        "/zookeeper",
        "/zookeeper/config",
        "/zookeeper/quota",
        "/zookeeper/keepright",
    ];
    let mut all = Vec::new();
    for path in malformed.into_iter().chain(special) {
        let writes = [
            Create(path, PERSISTENT),
            Create(path, SEQUENTIAL),
            Delete(path, -1),
            Set(path, -1),
            Permit(path, Public),
            multi(&[Set(path, -1), Check(path, -1)]),
            multi(&[Check(path, -1)]),
            remove_all(path, 9),
        ];
        all.extend(writes.map(|write| alone(&[write])));
        // None of these reads may set a watch.
        let unwatched = check_watches(path, ANY_WATCH);
        all.extend(
            reads_of(path, false)
                .into_iter()
                .map(|read| alone(&[read, unwatched])),
        );
    }
    all
}

fn odd_acls() -> Vec<Scenario> {
    let entry = |scheme, id| grant(Perms::ALL, AuthId::new(scheme, id));
    let acls = [
        vec![],
        vec![entry("auth", "")],
        vec![entry("world", "someone")],
        vec![entry("digest", "no-hash")],
        vec![entry("sasl", "bob")],
        vec![entry("ip", "127.0.0.1"), entry("ip", "127.0.0.1")],
        vec![entry("ip", "10.0.0.1")],
    ];
    product!(
        acl in &acls,
        path in ["/a/b", "/a/n", "/x/n", "x", "/a/."],
        write in [create(path, PERSISTENT, acl, &[1]), set_acl(path, acl, -1)],
        script in [client(1, 1), privileged(1, 1)]
        => of([sending(script, &[write, Get(path, false)])])
    )
}

/// The subtree `/a` starts with two znodes and two bytes.
fn quotas() -> Vec<Scenario> {
    let open = Public.acl();
    let limits = [
        "countHardLimit=2",
        "countHardLimit=3",
        "byteHardLimit=2",
        "byteHardLimit=3",
        "count=1,bytes=1",
    ];
    let quotas = limits.map(|limits| {
        multi(&[
            Create("/zookeeper/quota/a", PERSISTENT),
            create(
                "/zookeeper/quota/a/zookeeper_limits",
                PERSISTENT,
                &open,
                limits.as_bytes(),
            ),
            Create("/zookeeper/quota/a/zookeeper_stats", PERSISTENT),
        ])
    });
    let mut writes = product!(size in 0..4, write in [
        create("/a/n", PERSISTENT, &open, &vec![1; size]),
        set_data("/a/b", vec![1; size].into()),
    ] => write);
    let twice = Multi(&[Create("/a/m", PERSISTENT), Create("/a/n", PERSISTENT)]);
    writes.extend([twice, Create("/n", PERSISTENT), Create("/a/b", PERSISTENT)]);
    product!(quota in quotas, &write in &writes, feature in [None, Some(Feature::Quotas)] => {
        Scenario { feature, ..alone(&[quota, write]) }
    })
}

/// Returns a stat that matches every znode, and for each field a stat that differs from `/a` in it.
fn stats() -> Vec<Stat> {
    product!(wrong in 0..=11 => {
        let field = |index| if index == wrong { 7 } else { -1 };
        let zxid = |index| Zxid(i64::from(field(index)).cast_unsigned());
        Stat {
            czxid: zxid(1),
            mzxid: zxid(2),
            ctime: field(3).into(),
            mtime: field(4).into(),
            version: field(5),
            cversion: field(6),
            aversion: field(7),
            ephemeral_owner: SessionId(field(8).into()),
            data_length: field(9),
            num_children: field(10),
            pzxid: zxid(11),
        }
    })
}

/// Tests each pair of operations in one multi, followed by an operation that always succeeds.
pub fn batches() -> Vec<Scenario> {
    let operations = [
        create("/a/n", PERSISTENT, &Public.acl(), &[1]),
        create("/a/n", PERSISTENT, &Restricted.acl(), &[1]),
        Create("/a/n", EPHEMERAL),
        Create("/a/n/n", PERSISTENT),
        Create("/a/n", SEQUENTIAL),
        Delete("/a/b", 0),
        Delete("/a", -1),
        Set("/a/b", 0),
        Set("/a/n", -1),
        Check("/a/b", 1),
        create_missing("/a/b", PERSISTENT),
        try_delete("/a/n", 0),
        remove_all("/a", 1),
        remove_all("/a", 2),
    ];
    product!(one in operations, two in operations => {
        alone(&[multi(&[one, two, Create("/z", PERSISTENT)])])
    })
}

/// One write of each kind, and a sync. Any two of them conflict or depend on their order.
const WRITES: [Op; 8] = [
    Create("/a/n", PERSISTENT),
    Create("/a/n", CreateMode::EphemeralSequential),
    Create("/a/b/n", EPHEMERAL),
    Set("/a/b", 0),
    Delete("/a/b", -1),
    Permit("/a/b", Restricted),
    Multi(&[Create("/a/n", PERSISTENT), Set("/a/b", 0), Check("/a/b", 1)]),
    Sync("/a"),
];

/// Returns one request of each kind.
fn requests() -> Vec<Op> {
    let others = [
        Get("/a/b", true),
        Exists("/a/n", true),
        Children("/a", true),
        Watch("/a", Recursive),
        other(Request::Ping),
        Close,
    ];
    [&WRITES[..], &others].concat()
}

/// Tests each write that a client of a follower sends together with each request.
pub fn pairs() -> Vec<Scenario> {
    product!(first in WRITES, second in requests() => Scenario {
        zab_proposes: true,
        ..of([sending(client(2, 2), &[first, second])])
    })
}

/// Tests three pipelined requests with each option that changes the path of a request.
pub fn options() -> Vec<Scenario> {
    let options = [
        (Sessions::Local, None),
        (Sessions::Upgraded, None),
        (Sessions::Global, Some(Feature::QuorumReads)),
        (Sessions::Global, Some(Feature::LongReads)),
    ];
    let mut requests = requests();
    requests.extend(reads_of("/a", true));
    let mut all = product!(
        (sessions, feature) in options,
        first in [Set("/a/b", 0), Create("/a/n", EPHEMERAL)],
        &second in &requests
        => {
            let script = sending(client(2, 3), &[first, second, Delete("/a/b", -1)]);
            Scenario { sessions, feature, ..of([script]) }
        }
    );
    // The write can be committed while the requests before it wait for two different rounds.
    all.extend(product!(
        (sessions, feature) in options,
        ops in [Sync("/a"), Get("/a", false)].map(|second| [Sync("/a"), second, Set("/a", -1)])
        => Scenario { sessions, feature, ..of([sending(client(2, 3), &ops)]) }
    ));
    all
}

/// Tests that authentication applies to later requests and events, and not to earlier requests.
pub fn logins() -> Vec<Scenario> {
    let requests = [Get("/a", true), Watch("/a", Persistent), Set("/a", -1)];
    product!(before in requests, after in [Get("/a", true), Set("/a", -1)] => {
        of([sending(client(2, 3), &[Permit("/a", Restricted), before, Authenticate, after])])
    })
}

/// Tests each pair of writes by a client of a follower and a client of the leader.
pub fn races() -> Vec<Scenario> {
    product!(one in WRITES, two in WRITES => {
        of([sending(client(2, 1), &[one]), sending(without_reconnect(1, 1), &[two])])
    })
}

/// Returns the requests that set each kind of watch on `path`.
fn watches_on(path: &'static str) -> [Op; 6] {
    let contents = KeeperList::WithStatsAndData {
        kinds: Kinds::All,
        stats: false,
        data: true,
    };
    [
        Exists(path, true),
        Children(path, true),
        list(path, contents, true),
        Watch(path, Persistent),
        Watch(path, Recursive),
        Get(path, true),
    ]
}

/// Returns sequences of changes to watched znodes and their ACLs.
fn changes() -> Vec<Vec<Op>> {
    let hide = |path| Permit(path, Restricted);
    let show = |path| Permit(path, Public);
    let set = Set("/a/b", -1);
    let add = Create("/a/n", PERSISTENT);
    let delete = Delete("/a/b", -1);
    vec![
        vec![set, set],
        vec![add],
        vec![delete],
        vec![Create("/a/b/n", PERSISTENT)],
        vec![Create("/a/bb", PERSISTENT)],
        vec![multi(&[Set("/a", -1), set, Set("/a", -1)])],
        vec![multi(&[add, delete, Delete("/a/n", -1)])],
        vec![multi(&[delete, Create("/a/b", PERSISTENT)])],
        vec![multi(&[set, add, Check("/a", 7)])],
        vec![remove_all("/a", 2)],
        vec![Create("/a/n", EPHEMERAL), Close],
        vec![create("/a/n", PERSISTENT, &Restricted.acl(), &[1])],
        vec![hide("/a/b"), delete],
        vec![hide("/a"), multi(&[set, add])],
        vec![
            hide("/a/b"),
            multi(&[set, Create("/a/b/n", PERSISTENT)]),
            show("/a/b"),
            remove_all("/a/b", 2),
        ],
    ]
}

/// Tests each watch with each sequence of changes by a privileged client.
pub fn watchers() -> Vec<Scenario> {
    watching(&changes(), &[])
}

/// Combines each of `changes` with each watch, including those in `more`. The ping shows whether an
/// event is missing.
fn watching(changes: &[Vec<Op>], more: &[Op]) -> Vec<Scenario> {
    let mut watches = product!(path in PATHS, watch in watches_on(path) => watch);
    // A failed read sets no watch, which the family `reads` tests.
    watches.retain(|watch| ![Get("/a/n", true), Children("/a/n", true)].contains(watch));
    watches.push(Watch("/", Recursive));
    watches.extend(more);
    let ping = other(Request::Ping);
    product!(watch in watches, change in changes => {
        of([sending(client(2, 1), &[watch, ping]), sending(privileged(1, 1), change)])
    })
}

/// Tests each kind of watch with one change, in scripts that are short enough for several faults.
/// The response to setWatches shows whether an event is missing.
pub fn failovers() -> Vec<Scenario> {
    let mut watches = watches_on("/a")[..5].to_vec();
    watches.push(Exists("/a/n", true));
    let changes = [
        Multi(&[Create("/a/n", PERSISTENT), Set("/a", -1)]),
        remove_all("/a", 2),
    ];
    product!(watch in watches, change in changes => {
        Scenario {
            feature: Some(Feature::HeldConnections),
            ..of([sending(client(2, 1), &[watch]), sending(privileged(1, 1), &[change])])
        }
    })
}

/// Tests each pair of watches of one client with each removal and each change. The last change
/// fires all the watches that are left.
pub fn overlaps() -> Vec<Scenario> {
    let mut watches = watches_on("/a")[..5].to_vec();
    watches.extend([Watch("/", Recursive), Get("/a/b", true)]);
    let mut removals = product!(kind in 1..=5 => remove_watches("/a", kind));
    removals.push(check_watches("/a", ANY_WATCH));
    let changes = [Set("/a", -1), Set("/a/b", -1), Delete("/a/b", -1)];
    let last = remove_all("/a", 2);
    product!(
        (index, &one) in watches.iter().enumerate(),
        &two in &watches[index..],
        &removal in &removals,
        change in changes
        => alone(&[one, two, removal, change, last])
    )
}

/// Tests that the watches of two connections to one server do not affect each other.
pub fn neighbors() -> Vec<Scenario> {
    let watches = &[&watches_on("/a")[..5], &[Watch("/", Recursive)]].concat();
    let change = Multi(&[Set("/a", -1), Create("/a/n", PERSISTENT)]);
    let endings = [
        remove_watches("/a", ANY_WATCH),
        Close,
        Permit("/a", Restricted),
    ];
    product!(&one in watches, &two in watches, ending in endings, is_swapped in [false, true] => {
        let first = sending(client(1, 1), &[one, ending]);
        let mut scripts = [first, sending(privileged(1, 1), &[two, change])];
        scripts.rotate_left(usize::from(is_swapped));
        of(scripts)
    })
}

/// Tests three forwarded writes with each limit. The leader queues a large write separately.
pub fn windows() -> Vec<Scenario> {
    let small = Set("/a", -1);
    let large = set_data("/a", vec![1; (64 << 10) + 1].into());
    let forwarding = |feature, ops: &[Op]| Scenario {
        streams: true,
        feature,
        ..of([sending(client(2, 3), ops)])
    };
    let features = [
        None,
        Some(Feature::FewForwards),
        Some(Feature::SmallForwards),
    ];
    let mut all = product!(feature in features => forwarding(feature, &[small; 3]));
    all.extend([[large, small], [small, large]].map(|ops| forwarding(None, &ops)));
    all
}

/// Tests that each kind of request keeps each kind of session alive, on a leader and on a follower.
pub fn timeouts() -> Vec<Scenario> {
    let ping = other(Request::Ping);
    let requests = [ping, Get("/a", false), Sync("/a"), Authenticate];
    let timed = |sessions, server, ops: &[Op]| Scenario {
        sessions,
        has_ticks: true,
        ..of([sending(client(server, 1), ops)])
    };
    let mut all = product!(
        request in requests,
        server in [1, 2],
        sessions in [Sessions::Global, Sessions::Local]
        => timed(sessions, server, &[request, request])
    );
    let upgrade = [Create("/a/n", EPHEMERAL), ping];
    all.extend([1, 2].map(|server| timed(Sessions::Upgraded, server, &upgrade)));
    all
}

/// Tests a session that is resumed with the same timeout, a longer one and a shorter one. An
/// upgrade can come before or after the resumption.
pub fn renewals() -> Vec<Scenario> {
    product!(
        timeouts_ms in [[5, 5], [1, 99], [8, 5]],
        server in [1, 2],
        sessions in SESSIONS
        => {
            let upgrade = (sessions == Sessions::Upgraded).then_some(Create("/a/n", EPHEMERAL));
            let script = sending(Script { timeouts_ms, ..client(server, 1) }, upgrade.as_slice());
            Scenario { sessions, has_ticks: true, ..of([script]) }
        }
    )
}

/// Tests that the timeouts of two sessions are independent. The second session opens at any tick.
pub fn crowds() -> Vec<Scenario> {
    product!(
        (sessions, server) in [(Sessions::Global, 1), (Sessions::Global, 2), (Sessions::Local, 2)],
        (first, second) in [(5, 8), (8, 5)] => {
            let asks = |server, ms| Script { timeouts_ms: [ms; 2], ..without_reconnect(server, 1) };
            let scripts = [sending(asks(server, first), &[other(Request::Ping)]), asks(0, second)];
            Scenario { sessions, has_ticks: true, ..of(scripts) }
        }
    )
}

/// Tests that no ACL stops the superuser, and that the rules for built-in znodes still apply.
pub fn superuser() -> Vec<Scenario> {
    let script = || Script {
        is_superuser: true,
        ..client(1, 1)
    };
    let deny = multi(&[Permit("/a", Restricted), Permit("/a/b", Restricted)]);
    let paths = [
        "/a",
        "/a/b",
        "/a/n",
        "/zookeeper",
        "/zookeeper/config",
        "/zookeeper/keepright",
    ];
    let mut all = product!(
        path in paths,
        request in [reads_of(path, true), writes_to(path), vec![Permit(path, Public)]].concat()
        => of([sending(script(), &[deny, request])])
    );
    all.extend(product!(
        watch in watches_on("/a"),
        change in [Set("/a/b", -1), Create("/a/n", PERSISTENT), remove_all("/a", 2)]
        => of([sending(script(), &[deny, watch, change])])
    ));
    all
}

/// Tests that closeSession waits for earlier requests, and that later ones have no effect.
pub fn closings() -> Vec<Scenario> {
    product!(
        sessions in SESSIONS,
        first in [Set("/a", -1), Create("/a/n", EPHEMERAL)],
        last in requests()
        => Scenario { sessions, ..of([sending(client(2, 3), &[first, Close, last])]) }
    )
}

/// Tests writes that exceed the windows of the leader's queue, and listings that are long reads.
pub fn sizes() -> Vec<Scenario> {
    let [large, huge] = [1 << 20, 8 << 20].map(|size| set_data("/a", vec![1; size + 1].into()));
    let small = Set("/a/b", -1);
    let pair =
        |one: &[Op], two: &[Op]| of([sending(client(1, 3), one), sending(client(1, 1), two)]);
    let mut all = vec![pair(&[large, small, large], &[small]), pair(&[huge], &[])];
    let fill = multi(&[Create("/a/n", SEQUENTIAL); LONG_LISTING]);
    let list = [
        fill,
        Children("/a", true),
        Delete("/a/b", -1),
        Get("/a", false),
    ];
    all.extend([None, Some(Feature::LongReads)].map(|feature| Scenario {
        feature,
        ..pair(&list, &[])
    }));
    all
}

/// Tests each watch of a held connection with changes that a snapshot skips. The further changes
/// undo or hide each other, or are far from the watched znode, so a comparison of trees can
/// overlook them.
pub fn skips() -> Vec<Scenario> {
    let add = |path| Create(path, PERSISTENT);
    let delete = |path| Delete(path, -1);
    let hide = Permit("/a/b", Restricted);
    let show = Permit("/a/b", Public);
    let branch = multi(&[add("/a/b/n"), add("/a/b/n/n")]);
    let mut changes = changes();
    changes.extend([
        vec![multi(&[remove_all("/a", 2), add("/a"), add("/a/b")])],
        vec![multi(&[add("/a/b/n"), delete("/a/b/n")])],
        vec![multi(&[add("/a/n"), add("/a/n/n"), remove_all("/a/n", 2)])],
        vec![multi(&[Set("/a", -1), add("/a/n")])],
        vec![branch, Set("/a/b/n/n", -1)],
        vec![hide, Set("/a/b", -1), show],
        vec![hide, show, delete("/a/b")],
    ]);
    let all = watching(&changes, &[Exists("/a/n/n", true)]).into_iter();
    all.map(held).collect()
}

/// Tests the requests of a held connection with each kind of session. They are in flight when the
/// hold begins, or arrive during it.
pub fn holds() -> Vec<Scenario> {
    let set = Set("/a", -1);
    let ephemeral = Create("/a/n", EPHEMERAL);
    let scripts: [&[Op]; 5] = [
        &[set, Get("/a", true)],
        &[set, ephemeral],
        &[ephemeral, Close],
        &[Sync("/a"), set],
        &[Get("/a", false)], // Outside a hold, the view can serve this read.
    ];
    product!(sessions in SESSIONS, ops in scripts => {
        held(Scenario { sessions, ..of([sending(client(2, 2), ops)]) })
    })
}

/// Tests that a hold leaves no trace on either of two connections. The first client waits for each
/// response, so the hold can come before, during or between its requests.
pub fn detours() -> Vec<Scenario> {
    let set = Set("/a", -1);
    let ephemeral = Create("/a/n", EPHEMERAL);
    product!(sessions in SESSIONS, ops in [[ephemeral, set], [Get("/a", true), set]] => {
        let scripts = [&ops[..], &[set]].map(|ops| sending(without_reconnect(2, 1), ops));
        held(Scenario { sessions, ..of(scripts) })
    })
}

/// Tests that any input can occur between two items of a job. Both clients use the same server.
pub fn slices() -> Vec<Scenario> {
    let set = Set("/a", -1);
    let watch = Get("/a", true);
    let pairs: [[&[Op]; 2]; 3] = [
        [&[watch, set], &[watch, Get("/a", false)]],
        [&[Sync("/a"), Sync("/a")], &[Sync("/a"), set]],
        [
            &[Create("/a/n", EPHEMERAL), Close],
            &[Watch("/a", Recursive), Children("/a", false)],
        ],
    ];
    product!(pair in pairs => {
        let scripts = pair.map(|ops| sending(without_reconnect(2, 2), ops));
        Scenario { feature: Some(Feature::Slices), ..of(scripts) }
    })
}

fn held(scenario: Scenario) -> Scenario {
    Scenario {
        feature: Some(Feature::HeldConnections),
        ..scenario
    }
}

/// Returns the requests that prepare a tree. Each changes a version, an ACL or the set of znodes.
fn preparations() -> Vec<Op> {
    let mut all = vec![
        Set("/a/b", -1),
        Permit("/a/b", Public),
        Create("/a/n", EPHEMERAL),
        Create("/a/b/n", PERSISTENT),
        Delete("/a/b", -1),
    ];
    let denied = [
        Perms::READ,
        Perms::WRITE,
        Perms::CREATE,
        Perms::DELETE,
        Perms::ADMIN,
        Perms::ALL,
    ];
    let acl = |denied: Perms| {
        let others = Perms(Perms::ALL.0 & !denied.0);
        [
            grant(others, AuthId::anyone()),
            grant(Perms::ALL, privileged_id()),
        ]
    };
    all.extend(
        product!(path in ["/a", "/a/b"], denied in denied => set_acl(path, &acl(denied), -1)),
    );
    all
}

fn creates(path: &'static str) -> Vec<Op> {
    let modes = [EPHEMERAL, SEQUENTIAL, CreateMode::Container];
    let mut all = product!(mode in modes => create(path, mode, &Public.acl(), &[1, 2]));
    all.extend([Create(path, PERSISTENT), create_missing(path, PERSISTENT)]);
    all
}

fn writes_to(path: &'static str) -> Vec<Op> {
    let mut all = creates(path);
    all.extend((1..=3).map(|limit| remove_all(path, limit)));
    for version in [-1, 0, 1] {
        all.extend([
            // With `Other`, `conditional_once` ignores the version. A znode may be created again.
            other(Delete(path, version).request(0)),
            other(Set(path, version).request(9)),
            set_acl(path, &Restricted.acl(), version),
            multi(&[Check(path, version)]),
            try_delete(path, version),
            keeper(KeeperWrite::CheckNotExists {
                path: path.into(),
                version,
            }),
        ]);
    }
    all
}

fn reads_of(path: &'static str, watch: bool) -> Vec<Op> {
    let kinds = Kinds::All;
    let owned = || path.to_owned();
    let parts = [Get(path, watch), Children(path, watch), Get("/a/b", false)];
    let lists = [
        KeeperList::Filtered(Kinds::Persistent),
        KeeperList::Filtered(Kinds::Ephemeral),
        KeeperList::WithStatsAndData {
            kinds,
            stats: true,
            data: false,
        },
        KeeperList::WithStatsAndData {
            kinds,
            stats: false,
            data: true,
        },
    ];
    let mut all = vec![
        Get(path, watch),
        Exists(path, watch),
        Children(path, watch),
        other(Request::GetChildren {
            path: owned(),
            watch,
            with_stat: true,
        }),
        other(Request::GetAcl { path: owned() }),
        other(Request::GetAllChildrenNumber { path: owned() }),
        other(Request::MultiRead(
            parts.iter().map(|part| part.request(0)).collect(),
        )),
    ];
    all.extend(lists.map(|kind| list(path, kind, watch)));
    all.extend([1, 9].map(|limit| list(path, KeeperList::Recursive { limit }, false)));
    all
}

fn of<const N: usize>(scripts: [Script; N]) -> Scenario {
    Scenario {
        clients: Vec::from(scripts).leak(),
        znodes: &["/a", "/a/b"],
        ..EMPTY
    }
}

/// Returns a variant with one client, which waits for each response.
fn alone(ops: &[Op]) -> Scenario {
    of([sending(client(1, 1), ops)])
}

fn sending(script: Script, ops: &[Op]) -> Script {
    script.sends(ops.to_vec().leak())
}

fn other(request: Request) -> Op {
    Op::Other(Box::leak(Box::new(request)))
}

fn multi(ops: &[Op]) -> Op {
    Multi(ops.to_vec().leak())
}

fn grant(perms: Perms, who: AuthId) -> Acl {
    Acl { perms, who }
}

/// Returns a create whose response includes the stat.
fn create(path: &str, mode: CreateMode, acl: &[Acl], data: &[u8]) -> Op {
    let path = path.into();
    let data = data.to_vec().into();
    let acl = acl.to_vec();
    other(Request::Create {
        path,
        data,
        acl,
        mode,
        with_stat: true,
    })
}

fn set_data(path: &str, data: Data) -> Op {
    let path = path.into();
    let version = -1;
    other(Request::SetData {
        path,
        data,
        version,
    })
}

fn set_acl(path: &str, acl: &[Acl], version: i32) -> Op {
    let path = path.into();
    let acl = acl.to_vec();
    other(Request::SetAcl { path, acl, version })
}

fn check_watches(path: &str, kind: i32) -> Op {
    let path = path.into();
    other(Request::CheckWatches { path, kind })
}

fn remove_watches(path: &str, kind: i32) -> Op {
    let path = path.into();
    other(Request::RemoveWatches { path, kind })
}

fn list(path: &str, list: KeeperList, watch: bool) -> Op {
    let path = path.into();
    other(Request::KeeperRead(KeeperRead { path, watch, list }))
}

fn keeper(write: KeeperWrite) -> Op {
    other(Request::KeeperWrite(write))
}

fn create_missing(path: &str, mode: CreateMode) -> Op {
    let path = path.into();
    let data = vec![9].into();
    let acl = Public.acl().to_vec();
    keeper(KeeperWrite::CreateIfNotExists {
        path,
        data,
        acl,
        mode,
    })
}

fn try_delete(path: &str, version: i32) -> Op {
    let path = path.into();
    keeper(KeeperWrite::TryRemove { path, version })
}

fn remove_all(path: &str, limit: u32) -> Op {
    let path = path.into();
    keeper(KeeperWrite::RemoveRecursive { path, limit })
}
