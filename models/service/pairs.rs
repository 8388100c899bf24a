//! Each kind of write with each kind of request right behind it: a scenario for every pair, explored with a change of
//! leaders and with a lost connection.
//!
//! Spec: `spec/5-service.md`, "The order of answers".

use super::bounds::Bounds;
use super::script::{Access, EMPTY, Op, Scenario, Script};
use super::state::WatchKind;
use super::{Model, invariants};
use console::outln;
use jute::CreateMode;
use search::engine::{self, End, Limits, Progress};
use service::variant::Variant;

/// What takes a place in the order of transactions.
const WRITES: &[Op] = &[
    Op::Create("/a/b", CreateMode::Persistent),
    Op::Create("/a/e", CreateMode::Ephemeral),
    Op::Set("/a", -1),
    Op::Delete("/a", -1),
    Op::Permit("/a", Access::Insiders),
    Op::Multi(&[
        Op::Create("/a/m", CreateMode::Persistent),
        Op::Set("/a", 0),
        Op::Check("/a", 1),
    ]),
    Op::Sync("/a"),
];

/// What may stand behind it beside another write.
const OTHERS: &[Op] = &[
    Op::Get("/a", true),
    Op::Exists("/a", true),
    Op::Children("/a", true),
    Op::Watch("/a", WatchKind::Recursive),
    Op::Unwatch("/a", WatchKind::Persistent),
    Op::Close,
];

fn scenario(pair: [Op; 2]) -> &'static Scenario {
    let script = Script {
        server: 2,
        ops: Vec::leak(pair.to_vec()),
        window: 2,
        returns: true,
        is_insider: false,
    };
    Box::leak(Box::new(Scenario {
        name: "pair",
        clients: Vec::leak(vec![script]),
        ..EMPTY
    }))
}

#[test]
fn whatever_follows_a_write_sees_it_and_waits_for_it() {
    let ids: Vec<_> = invariants::ALL.iter().map(|i| i.id).collect();
    let mut states = 0;
    for first in WRITES {
        for second in WRITES.iter().chain(OTHERS) {
            let bounds = Bounds::new(scenario([*first, *second]));
            for bounds in [bounds.with(1, 0, 0, 0), bounds.with(0, 0, 1, 0)] {
                let model = Model::new(bounds, Variant::Unmodified, &ids, false);
                let limits = Limits::none_in_tests(2);
                let outcome = engine::search(&model, limits, &Progress::default());
                let fallen: Vec<_> = outcome.discoveries.iter().map(|d| d.property).collect();
                let context = format!("{first:?}, then {second:?}, {bounds}: {fallen:?}");
                assert_eq!(outcome.end, End::Complete, "{context}");
                states += outcome.distinct;
            }
        }
    }
    outln!("{states} states in all");
}
