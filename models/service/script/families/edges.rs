//! The families that leave the common paths: several timeouts, the superuser, closed sessions and
//! large requests.
//!
//! Spec: `spec/5-service.md`.

use super::super::Access::{Public, Restricted};
use super::super::Op::{self, Children, Close, Create, Delete, Get, Permit, Set};
use super::super::{
    EPHEMERAL, Feature, PERSISTENT, SEQUENTIAL, Scenario, Script, Sessions, Ticks, client,
    without_reconnect,
};
use super::{
    SESSIONS, multi, of, other, reads_of, remove_all, requests, sending, set_data, watches_on,
    writes_to,
};
use jute::Request;

/// The smallest number of children whose listing is a long read.
const LONG_LISTING: usize = 2049;

/// Tests that the timeouts of two sessions are independent. The second session opens at any tick.
pub fn crowds() -> Vec<Scenario> {
    product!(
        (sessions, server) in [(Sessions::Global, 1), (Sessions::Global, 2), (Sessions::Local, 2)],
        (first, second) in [(5, 8), (8, 5)] => {
            let asks = |server, ms| Script { timeouts_ms: [ms; 2], ..without_reconnect(server, 1) };
            let scripts = [sending(asks(server, first), &[other(Request::Ping)]), asks(0, second)];
            Scenario { sessions, ticks: Some(Ticks::Reliable), ..of(scripts) }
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
