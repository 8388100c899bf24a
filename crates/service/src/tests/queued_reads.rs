//! Tests of reads whose responses become large while they wait for an earlier request.

use super::*;
use keepright_data::jute;
use keepright_data::jute::{KeeperList, KeeperRead};
use std::assert_matches;

const LARGE: usize = 20_000;

/// Queues `read` behind a sync, while another session makes its response large. A write follows the
/// read, and later writes fire its watches. Returns all outputs after the response to the sync.
fn outputs(read: &Request, configure: impl Fn(&mut Config)) -> Vec<ClientOutput> {
    let mut harness = Harness::new(1);
    let config = &mut harness.servers.get_mut(&1).unwrap().0;
    config.keeper_operations = true;
    configure(config);
    let reader = harness.connect(1, 1);
    let writer = harness.connect(1, 2);
    let persistent = |path: &str| create(path, CreateMode::Persistent);
    assert!(harness.call(&writer, 1, persistent("/a")).is_ok());
    harness.commits = false;
    let mut acl = acl::open_unsafe().to_vec();
    acl.push(Acl {
        perms: Perms::ALL,
        who: AuthId::new("digest", format!("{}:x", "u".repeat(LARGE))),
    });
    let path = "/a".to_owned();
    let version = -1;
    let writes = [
        with_data(set("/a", "", -1), vec![0; LARGE].into()),
        persistent(&format!("/a/{}", "n".repeat(LARGE))),
        Request::SetAcl { path, acl, version },
    ];
    for (xid, write) in (2..).zip(writes) {
        harness.send(writer.id, xid, write);
    }
    harness.settle();
    let requests = [
        sync("/"),
        read.clone(),
        set("/a", "", -1),
        persistent("/a/b"),
    ];
    for (xid, request) in (1..).zip(requests) {
        harness.send(reader.id, xid, request);
    }
    harness.commits = true;
    harness.settle();
    harness.receive(reader.id).split_off(1)
}

#[test]
fn response_that_grew_is_deferred_and_otherwise_unchanged() {
    let path = || "/a".to_owned();
    let watch = true;
    let children = Request::GetChildren {
        path: path(),
        watch,
        with_stat: true,
    };
    let keeper = Request::KeeperRead(KeeperRead {
        path: path(),
        watch,
        list: KeeperList::Filtered(jute::Kinds::Persistent),
    });
    for read in [
        get("/a", watch),
        Request::GetAcl { path: path() },
        Request::MultiRead(vec![get("/missing", false), children.clone()]),
        Request::MultiRead(vec![get("/a", watch)]),
        children,
        keeper,
    ] {
        for through_quorum in [false, true] {
            let mode = |config: &mut Config| config.reads_through_quorum = through_quorum;
            let mut deferred = outputs(&read, mode);
            let ClientOutput::LongRead(long) = &deferred[0] else {
                panic!("{read:?} is not deferred");
            };
            let session = long.session;
            let reply = long.respond();
            assert!(long.size().abs_diff(jute::encode_reply(&reply).len()) < 200);
            deferred[0] = ClientOutput::Reply { session, reply };
            let immediate = outputs(&read, |config| {
                mode(config);
                config.max_queued_response_bytes = usize::MAX;
            });
            assert!(deferred == immediate, "{read:?}");
        }
    }
}

#[test]
fn small_response_is_not_deferred() {
    let outputs = outputs(&get("/", false), |_| {});
    assert_matches!(outputs[0], ClientOutput::Reply { .. });
}
