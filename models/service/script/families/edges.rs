//! The families that leave the common paths: several timeouts, the superuser, closed sessions,
//! large requests and held connections.
//!
//! Spec: `spec/service/service.md`.

use super::super::Access::{Public, Restricted};
use super::super::Op::{self, Children, Close, Create, Delete, Exists, Get, Permit, Set, Sync};
use super::super::{
    EPHEMERAL, Feature, PERSISTENT, SEQUENTIAL, Scenario, Script, Sessions, client,
    without_reconnect,
};
use super::{
    SESSIONS, changes, multi, of, other, reads_of, remove_all, requests, sending, set_data,
    watches_on, watching, writes_to,
};
use jute::Request;

/// The smallest number of children whose listing is a long read.
pub const LONG_LISTING: usize = 2049;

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
    let (add, delete) = (|path| Create(path, PERSISTENT), |path| Delete(path, -1));
    let (hide, show) = (Permit("/a/b", Restricted), Permit("/a/b", Public));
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
    let (set, ephemeral) = (Set("/a", -1), Create("/a/n", EPHEMERAL));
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
    let (set, ephemeral) = (Set("/a", -1), Create("/a/n", EPHEMERAL));
    product!(sessions in SESSIONS, ops in [[ephemeral, set], [Get("/a", true), set]] => {
        let scripts = [&ops[..], &[set]].map(|ops| sending(without_reconnect(2, 1), ops));
        held(Scenario { sessions, ..of(scripts) })
    })
}

fn held(scenario: Scenario) -> Scenario {
    Scenario {
        feature: Some(Feature::HeldConnections),
        ..scenario
    }
}
