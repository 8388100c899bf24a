//! Explores each kind of write followed immediately by each kind of request, once with a leader
//! change and once with a reconnect.
//!
//! Spec: `spec/5-service.md`.

use crate::service::bounds::Bounds;
use crate::service::hooks::Mutant;
use crate::service::script::WatchKind;
use crate::service::script::{Access, EMPTY, Op, Scenario, Script};
use crate::service::{Model, invariants};
use console::outln;
use jute::CreateMode;
use search::engine::{self, End, Limits, Progress};

/// The requests that become transactions.
const WRITES: &[Op] = &[
    Op::Create("/a/b", CreateMode::Persistent),
    Op::Create("/a/e", CreateMode::Ephemeral),
    Op::Set("/a", -1),
    Op::Delete("/a", -1),
    Op::Permit("/a", Access::Restricted),
    Op::Multi(&[
        Op::Create("/a/m", CreateMode::Persistent),
        Op::Set("/a", 0),
        Op::Check("/a", 1),
    ]),
    Op::Sync("/a"),
];

/// The requests that can come second, in addition to the writes.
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
        is_privileged: false,
    };
    Box::leak(Box::new(Scenario {
        name: "pair",
        clients: Vec::leak(vec![script]),
        ..EMPTY
    }))
}

#[test]
fn request_after_a_write_waits_for_it_and_sees_it() {
    let ids: Vec<_> = invariants::ALL.iter().map(|i| i.id).collect();
    let mut states = 0;
    for first in WRITES {
        for second in WRITES.iter().chain(OTHERS) {
            let bounds = Bounds::new(scenario([*first, *second]));
            for bounds in [bounds.with(1, 0, 0, 0), bounds.with(0, 0, 1, 0)] {
                let model = Model::new(bounds, Mutant::Unmodified, &ids, false);
                let limits = Limits::none_in_tests(1);
                let outcome = engine::search(&model, limits, &Progress::default());
                let violated: Vec<_> = outcome.discoveries.iter().map(|d| d.property).collect();
                let context = format!("{first:?}, then {second:?}, {bounds}: {violated:?}");
                assert_eq!(outcome.end, End::Complete, "{context}");
                states += outcome.distinct;
            }
        }
    }
    outln!("{states} states in all");
}
