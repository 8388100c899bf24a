//! Draws a plan for real processes of keepright and of ZooKeeper, with default settings.
//!
//! The sites and the faults come from the generators of the simulation. The plan has only faults
//! that both systems tolerate, and that a program can inject from outside a server.

use crate::plan::RECURRING_MS;
use crate::promises::faults::{Aim, Fault, FaultKind, Generator};
use crate::sites::Sites;
use keepright_types::rng::Rng;
use serde_json::{Value, json};
use std::time::Duration;

const KINDS: [FaultKind; 9] = [
    FaultKind::Pause,
    FaultKind::Kill,
    FaultKind::Restart,
    FaultKind::Isolation,
    FaultKind::SlowDisk,
    FaultKind::HungDisk,
    FaultKind::DegradedNetwork,
    FaultKind::Connections,
    FaultKind::LossyLinks,
];

/// Returns the plan of a seed. `docs/src/protocol/simulation.md` describes its fields.
pub fn plan(seed: u64) -> Value {
    let rng = &mut Rng::new(seed);
    let (voters, count) = rng.pick(&[(3, 3), (3, 3), (3, 3), (3, 3), (3, 4), (5, 5)]);
    let latency = Duration::from_millis(1);
    let sites = if rng.one_in(3) {
        Sites::single(count, latency)
    } else {
        Sites::draw(rng, count, latency)
    };
    let kinds = Vec::from_iter((0..=rng.below(3)).map(|_| rng.pick(&KINDS)));
    let generator = Generator {
        kinds: &kinds,
        duration_ms: RECURRING_MS * 3 / 4,
        interval_ms: rng.pick(&[8000, 16_000]),
    };
    let mut faults = generator.draw(rng);
    if rng.one_in(2) {
        faults.push(Generator::draw_recurring(rng, RECURRING_MS));
    }
    let mut faults = Vec::from_iter(faults.into_iter().flat_map(Fault::occurrences));
    faults.retain(|it| it.at_ms + it.lasts_ms <= RECURRING_MS);
    faults.sort_by_key(|it| it.at_ms);

    let servers = (1..)
        .zip(&sites.of_machine)
        .map(|(id, site)| json!({"id": id, "observer": id > voters, "site": site}));
    let pairs = (0..count).flat_map(|other| (0..other).map(move |one| (one, other)));
    let links = pairs.map(|(one, other)| {
        let path = sites.path(one, other);
        json!({
            "servers": [one + 1, other + 1],
            "round_trip_ms": 2 * path.latency.as_millis(),
            "mbit": path.mbit.unwrap_or(1000),
            "reorder": path.reorder_percent as f64 / 100.0,
            "late_ms": path.late.as_millis(),
        })
    });
    json!({
        "seed": seed,
        "duration_ms": RECURRING_MS,
        "tree_bytes": sites.tree_bytes,
        "servers": Value::from_iter(servers),
        "links": Value::from_iter(links),
        "faults": Value::from_iter(faults.into_iter().map(|it| resolve(it, count))),
    })
}

/// Describes one occurrence with the details that its seed selects.
fn resolve(fault: Fault, servers: usize) -> Value {
    let rng = &mut Rng::new(fault.seed);
    let mut value = json!({
        "at_ms": fault.at_ms,
        "lasts_ms": fault.lasts_ms,
        "kind": format!("{:?}", fault.kind),
        "server": 1 + rng.below(servers as u64),
        "target": match fault.aim {
            Aim::Any => "any",
            Aim::Leader | Aim::Site => "leader",
            Aim::Follower | Aim::Farthest => "follower",
        },
    });
    match fault.kind {
        FaultKind::SlowDisk => value["flush_ms"] = FaultKind::draw_flush_ms(rng).into(),
        FaultKind::Isolation => {
            let (sends, receives) = FaultKind::draw_directions(rng);
            value["sends"] = sends.into();
            value["receives"] = receives.into();
        }
        FaultKind::LossyLinks => {
            let (outgoing, incoming) = FaultKind::draw_heavy_loss(rng);
            value["outgoing_percent"] = outgoing.into();
            value["incoming_percent"] = incoming.into();
        }
        FaultKind::DegradedNetwork => {
            let (loss_percent, jitter_ms) = FaultKind::draw_degradation(rng);
            value["loss_percent"] = loss_percent.into();
            value["jitter_ms"] = jitter_ms.into();
        }
        _ => {}
    }
    value
}
